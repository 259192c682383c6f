#include "storage/store_history.h"

#include "storage/base/check.h"
#include "storage/store_inner.h"

#define FLUSH_SIZE 9u /* Of an item of store_history.flushes. */

void store_history_open(struct store *store)
{
    struct manifest_range ranges[MANIFEST_RANGES_MAX];
    const uint32_t count = manifest_ranges(&store->manifest, ranges);
    CHECK(count > 0);
    store->removed_index = manifest_index_at(&store->manifest, ranges[count - 1].begin);
    store->catalog.horizon = store->removed_index;
}

void store_history_close(struct store *store)
{
    buf_close(&store->history.flushes);
}

void store_history_note_flush(struct store *store, uint32_t database, uint64_t revision)
{
    struct store_history *history = &store->history;
    if (revision_index(revision) > store->catalog.horizon) {
        buf_u64(&history->flushes, revision);
        buf_u8(&history->flushes, (uint8_t)database);
    } else if (revision > history->flush_revisions[database]) {
        history->flush_revisions[database] = revision;
    }
}

/* ---- moving the horizon -------------------------------------------------------------------------- */

static void advance(struct store *store, uint64_t index)
{
    if (index <= store->catalog.horizon) return;
    file_catalog_advance(&store->catalog, index);

    struct buf *flushes = &store->history.flushes;
    uint64_t size = 0;
    for (; size < flushes->size; size += FLUSH_SIZE) {
        const uint64_t revision = get_u64(flushes->data + size);
        if (revision_index(revision) > index) break;
        store_history_note_flush(store, flushes->data[size + sizeof revision], revision);
    }
    if (size > 0) buf_shift(flushes, size);
    if (flushes->size == 0) buf_close(flushes);
}

void store_history_follow_log(struct store *store)
{
    /* A log that is kept for a peer may start inside a segment. */
    const struct file_info *file = file_catalog_of_index(&store->catalog, store->log.first_index);
    advance(store, (file != NULL ? file->file.first_index : store->log.first_index) - 1);
}

bool store_history_release_segment(struct store *store)
{
    const struct file_info *file = file_catalog_of_index(&store->catalog,
                                                         store->catalog.horizon + 1);
    if (file == NULL) return false;
    advance(store, file->file.last_index);
    store->history.released_index = store->catalog.horizon;
    return true;
}

void store_history_release_all(struct store *store)
{
    advance(store, store->applied_index);
    store->history.released_index = store->catalog.horizon;
}

/* ---- limits -------------------------------------------------------------------------------------- */

void store_history_fit_memory(struct store *store)
{
    while (store->catalog.replaced_memory + store->history.flushes.size > store->buffer_size) {
        const bool has_moved = store_history_release_segment(store);
        CHECK(has_moved);
    }
}

void store_history_fit_disk(struct store *store)
{
    if (store_is_space_low(store)) store_history_release_all(store);
    while (store_history_size(store) > store_history_limit(store)) {
        const bool has_moved = store_history_release_segment(store);
        CHECK(has_moved);
    }
}

uint64_t store_history_size(const struct store *store)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < store->catalog.order_count; i++) {
        const struct file_info *file = store->catalog.order[i];
        if (file->file.last_index >= store->log.first_index) break;
        size += file_catalog_replaced_size(file);
    }
    return size;
}

/* The log has up to two segments more than the retention. Overwrites replace about as much as they write, so they stay
 * below this limit and leave room for deletes. */
uint64_t store_history_limit(const struct store *store)
{
    if (store->config.retention_size > UINT64_MAX / 4) return UINT64_MAX;
    return 2 * (store->config.retention_size + store->config.segment_size);
}

void store_history_check(const struct store *store)
{
    CHECK(store->removed_index <= store->catalog.horizon);
    CHECK(store->catalog.horizon <= store->applied_index);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint64_t newest = store->flush_revisions[database];
        if (revision_index(newest) <= store->catalog.horizon)
            CHECK(store->history.flush_revisions[database] == newest);
    }
}
