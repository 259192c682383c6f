#include "storage/store_poll.h"

#include "storage/base/mem.h"
#include "storage/format/compress.h"
#include "storage/store_inner.h"

enum poll_kind { POLL_VALUE, POLL_KEPT, POLL_STAMP };

struct store_poll {
    struct list link; /* In store.polls. */
    enum poll_kind kind;
    uint64_t id;        /* The revision of a value, or the index of an entry. */
    uint64_t expiry_ms; /* 0 until the read is complete. */
    struct store_read read;
    struct buf kept;
    struct store_records records;
};

static struct store_poll *find(const struct store *store, enum poll_kind kind, uint64_t id)
{
    LIST_EACH(struct store_poll, poll, &store->polls, link) {
        if (poll->kind == kind && poll->id == id) return poll;
    }
    return NULL;
}

static struct store_poll *create(struct store *store, enum poll_kind kind, uint64_t id)
{
    struct store_poll *poll = mem_zero(sizeof *poll);
    poll->kind = kind;
    poll->id = id;
    list_init(&poll->link);
    list_append(&store->polls, &poll->link);
    return poll;
}

static void destroy(struct store *store, struct store_poll *poll)
{
    list_remove(&poll->link);
    store_read_close(&poll->read);
    buf_close(&poll->kept);
    store_records_close(store, &poll->records);
    mem_free(poll);
}

static enum err read_stored(struct store *store, const struct keydir_entry *entry,
                            struct slice *stored)
{
    const uint64_t revision = keydir_info(entry).revision;
    struct store_poll *poll = find(store, POLL_KEPT, revision);
    if (poll != NULL) {
        *stored = buf_slice(&poll->kept);
        return OK;
    }

    poll = find(store, POLL_VALUE, revision);
    if (poll == NULL) {
        const enum err err = store_value_now(store, entry, stored);
        if (err != ERR_AGAIN) return err;
        poll = create(store, POLL_VALUE, revision);
        store_read_begin(store, entry, (struct disk_flow){.id = &store->polls}, &poll->read);
    }
    struct store_read *read = &poll->read;
    if (!read->is_done) return ERR_AGAIN;

    const enum err err = store_read_value(read, stored);
    if (err != OK) {
        store_note_damage(store, read->place.file, read->place.offset, read->op.size);
        destroy(store, poll);
    }
    return err;
}

enum err store_poll_value(struct store *store, const struct keydir_entry *entry,
                          struct slice *value)
{
    enum err err = read_stored(store, entry, value);
    if (err != OK || !keydir_info(entry).is_packed) return err;
    store->unpacked.size = 0;
    buf_trim(&store->unpacked, MIB);
    err = compress_unpack(*value, &store->unpacked);
    *value = buf_slice(&store->unpacked);
    return err;
}

enum err store_poll_stamp(struct store *store, uint64_t index, uint64_t *stamp_ms)
{
    struct store_records unused = {0};
    struct record record;
    struct place place;
    struct store_poll *poll = find(store, POLL_STAMP, index);
    if (poll == NULL && !store_records_near(store, index)) poll = create(store, POLL_STAMP, index);
    const enum err err = store_records_read(store, poll != NULL ? &poll->records : &unused, index,
                                            index, &record, &place);
    if (err == OK) *stamp_ms = record.stamp_ms;
    return err;
}

void store_poll_keep(struct store *store, uint64_t revision, struct slice stored)
{
    buf_append(&create(store, POLL_KEPT, revision)->kept, stored.data, stored.size);
}

NOINLINE void store_poll_turn(struct store *store, uint64_t now_ms)
{
    LIST_EACH(struct store_poll, poll, &store->polls, link) {
        if ((poll->kind == POLL_VALUE && !poll->read.is_done) ||
            store_records_waits(&poll->records))
            continue;
        if (poll->expiry_ms == 0) poll->expiry_ms = now_ms + STORE_POLL_KEEP_MS;
        if (now_ms >= poll->expiry_ms) destroy(store, poll);
    }
}

void store_poll_close(struct store *store)
{
    LIST_EACH(struct store_poll, poll, &store->polls, link) destroy(store, poll);
}
