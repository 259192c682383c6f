#include "storage/store_changes.h"

#include "storage/format/reserved.h"
#include "storage/store_inner.h"
#include "storage/store_value.h"

static bool has_checkpoints(const struct store *store)
{
    struct disk *disk = store->config.disk;
    struct buf names = {0};
    const bool has_files = disk->list(disk->context, store->config.folder, &names) == OK &&
                           names.size > 0 &&
                           memmem(names.data, names.size, STORE_CHECKPOINT_SUFFIX,
                                  sizeof STORE_CHECKPOINT_SUFFIX - 1) != NULL;
    buf_close(&names);
    return has_files;
}

COLD void store_changes_prepare(struct store *store)
{
    struct keydir_cursor cursor;
    store->changes.has_checkpoints = has_checkpoints(store);

    const struct keydir_entry *entry = keydir_seek(
        store_keys(store), slice_of(RESERVED_INDEX, sizeof RESERVED_INDEX - 1), &cursor);
    for (; entry != NULL && reserved_is_index(keydir_entry_key(entry));
         entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        struct slice value;
        if (!info.is_inline && store_value_stored(store, entry, &value) == OK)
            store_poll_keep(store, info.revision, value);
    }
}
