#include "storage/base/check.h"
#include "storage/store_inner.h"

const struct log_file *store_file_of_id(const struct store *store, uint64_t file_id)
{
    const struct log_file *listed = manifest_find(&store->manifest, file_id);
    for (uint32_t i = 0; i < store->catalog.count && listed == NULL; i++) {
        const struct file_info *file = store->catalog.files[i];
        const bool is_kept = file->state == FILE_RETIRED && file->was_sealed && file->handle >= 0;
        if (is_kept && file->file.file_id == file_id) listed = &file->file;
    }
    return listed;
}

enum err store_file_handle(struct store *store, uint32_t number, disk_file *handle, uint64_t *used)
{
    const struct log_segment *segment = log_segment_find(&store->log, number);
    if (segment != NULL) {
        *handle = segment->handle;
        *used = segment->file.used;
        return segment->handle >= 0 ? OK : ERR_IO; /* It was gone when this start looked. */
    }
    const struct file_info *file = file_catalog_find(&store->catalog, number);
    if (file == NULL || file->handle < 0) return ERR_NOT_FOUND;
    *handle = file->handle;
    *used = file->file.used;
    return OK;
}

void store_file_acquire(struct store *store, uint32_t number)
{
    struct file_info *file = file_catalog_find(&store->catalog, number);
    CHECK(file != NULL);
    file->readers++;
}

void store_file_release(struct store *store, uint32_t number)
{
    struct file_info *file = file_catalog_find(&store->catalog, number);
    CHECK(file != NULL);
    CHECK(file->readers > 0);
    file->readers--;
}

struct file_info *store_file_growing(struct store *store, uint32_t number, uint64_t index)
{
    struct file_info *file = file_catalog_find(&store->catalog, number);
    if (file == NULL) {
        const struct log_segment *segment = log_segment_find(&store->log, number);
        CHECK(segment != NULL);
        struct log_file growing = segment->file;
        growing.first_index = index;
        growing.last_index = index;
        file = file_catalog_add(&store->catalog, &growing);
    }
    CHECK(file->state == FILE_GROWING);
    file->file.last_index = index;
    return file;
}

void store_file_sealed(struct store *store, const struct log_segment *segment)
{
    struct file_info *file = file_catalog_find(&store->catalog, segment->file.number);
    /* A segment without an entry that counts holds no effects, and so was not put here so far. */
    if (file == NULL) file = file_catalog_add(&store->catalog, &segment->file);
    CHECK(file->state == FILE_GROWING);
    file->file = segment->file;
    file->state = FILE_SEALED;
    const struct store_growth *growth = store_growth(store, segment);
    file->hint_size = growth->hint_size;
    file->items = growth->items;
    file->wants_trim = segment->size > segment->file.used;
    if (file->wants_trim) store->tidy.chores++;
}

void store_files_close(struct store *store)
{
    struct disk *disk = store->config.disk;
    for (uint32_t i = 0; i < store->catalog.count; i++) {
        const struct file_info *file = store->catalog.files[i];
        if (file->handle >= 0) disk->close(disk->context, file->handle);
    }
    file_catalog_close(&store->catalog);
}
