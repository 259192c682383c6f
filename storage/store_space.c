#include "storage/store_space.h"

#include "storage/base/check.h"
#include "storage/store_inner.h"

/* ---- compaction ----------------------------------------------------------------------------------- */

static uint64_t flush_held(struct store *store)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < store->manifest.file_count; i++) {
        const struct log_file *file = &store->manifest.files[i];
        if (!store_grace_holds(&store->compact.grace, file)) break;
        const struct file_info *info = file_catalog_find(&store->catalog, file->number);
        const uint64_t live = info->live + file_catalog_replaced_size(info);
        if (file->last_index < store->log.first_index && live < file->used)
            size += file->used - live;
    }
    return size;
}

struct store_compaction store_compaction(struct store *store)
{
    const struct store_compact *job = &store->compact;
    const struct store_compaction stats = {
        .is_running = job->state != COMPACT_IDLE,
        .is_forced = job->is_forced,
        .jobs = job->jobs,
        .durations = job->durations,
        .given_up = job->given_up,
        .bytes_read = job->bytes_read,
        .bytes_written = job->bytes_written,
        .bytes_freed = job->bytes_freed,
        .total_written = store->log.bytes_written + job->bytes_written + store->seal.bytes_written,
        .user_written = store->user_written,
        .live = file_catalog_live(&store->catalog),
        .garbage = store_compact_garbage(store),
        .flush_held = flush_held(store),
        .history = store_history_size(store),
    };
    return stats;
}

struct store_held_flushes store_held_flushes(const struct store *store)
{
    const struct store_grace *grace = &store->compact.grace;
    if (grace->period_ms == 0 || grace->index == 0) return (struct store_held_flushes){0};

    const uint64_t now_ms = store->compact.now_ms;
    const uint64_t age_ms = now_ms > grace->begin_ms ? now_ms - grace->begin_ms : 0;
    return (struct store_held_flushes){
        .databases = grace->databases,
        .spare_size = store_grace_spare_size(store),
        .left_ms = age_ms < grace->period_ms ? grace->period_ms - age_ms : 0};
}

bool store_yield(struct store *store, uint64_t count)
{
    const uint64_t size = manifest_files_size(&store->manifest);
    store_grace_release(&store->compact.grace);
    store_history_release_all(store);
    store->compact.looked_count = UINT64_MAX;
    /* Change feeds and archivers need the log, and the receiver's disk may be full for good. */
    if (count == 0 || (count & (count - 1)) != 0 ||
        file_catalog_live(&store->catalog) >= size - size / 4)
        return false;
    store->compact.drops_window = store->is_released = true;
    store_compact(store);
    return true;
}

uint64_t store_amplification(const struct store_compaction *stats)
{
    return stats->user_written > 0 ? stats->total_written * 100 / stats->user_written : 0;
}

/* ---- files ---------------------------------------------------------------------------------------- */

static enum store_file_state state_of(const struct file_info *file)
{
    switch (file->state) {
    case FILE_GROWING: return STORE_FILE_ACTIVE;
    case FILE_SEALED: return STORE_FILE_SEALED;
    case FILE_MAKING: return STORE_FILE_MAKING;
    case FILE_RETIRED: return STORE_FILE_RETIRED;
    }
    UNREACHABLE();
}

static void visit_cataloged(struct store *store, const struct file_info *file,
                            void (*visit)(void *context, const struct store_file *file),
                            void *context)
{
    const struct log_segment *segment = log_segment_find(&store->log, file->file.number);
    const struct log_file *known = segment != NULL ? &segment->file : &file->file;
    const struct store_file shown = {
        .number = known->number,
        .file_id = known->file_id,
        .is_table = known->is_table,
        .state = state_of(file),
        .size = segment != NULL ? segment->size : file->size,
        .used = known->used,
        .hint_size = file->hint_size,
        .live = file->live,
        .first_index = known->first_index,
        .last_index = known->last_index,
        .is_in_window = segment != NULL && known->last_index >= store->log.first_index,
        .is_damaged = file->is_blocked || damage_has(&store->damage, known->number),
    };
    visit(context, &shown);
}

/* A file that has no part in the order of entries. */
static bool is_aside(const struct file_catalog *catalog, const struct file_info *file)
{
    for (uint32_t i = 0; i < catalog->order_count; i++) {
        if (catalog->order[i] == file) return false;
    }
    return true;
}

void store_files(struct store *store, void (*visit)(void *context, const struct store_file *file),
                 void *context)
{
    const struct file_catalog *catalog = &store->catalog;
    const struct log *log = &store->log;
    for (uint32_t i = 0; i < catalog->order_count; i++) {
        visit_cataloged(store, catalog->order[i], visit, context);
    }
    for (uint32_t i = 0; i < catalog->count; i++) {
        if (is_aside(catalog, catalog->files[i]))
            visit_cataloged(store, catalog->files[i], visit, context);
    }
    for (uint32_t i = 0; i < log->segments_count; i++) {
        const struct log_segment *segment = log->segments[i];
        if (file_catalog_find(&store->catalog, segment->file.number) != NULL) continue;
        const struct file_info unknown = {.file = segment->file, .state = FILE_GROWING};
        visit_cataloged(store, &unknown, visit, context);
    }
    if (log->spare == NULL || log->spare->handle < 0) return;
    const struct store_file spare = {
        .number = log->spare->file.number,
        .file_id = log->spare->file.file_id,
        .state = STORE_FILE_SPARE,
        .size = log->spare->size,
        .used = log->spare->file.used,
        .first_index = log->last_index + 1,
        .last_index = log->last_index,
    };
    visit(context, &spare);
}

bool store_is_space_low(const struct store *store)
{
    struct disk *disk = store->config.disk;
    uint64_t available = 0;
    if (log_nospace(&store->log)) return true;
    if (disk->space(disk->context, &available) != OK) return false;
    const uint64_t spare = STORE_FREE_SEGMENTS * store->config.segment_size;
    const uint64_t files = manifest_files_size(&store->manifest);
    const uint64_t live = file_catalog_live(&store->catalog);
    /* A replica that is behind may be unable to compact, so it keeps room for a snapshot if the disk allows that. */
    const bool blocks_snapshot = available < spare + live && available + files >= spare + 2 * live;
    return blocks_snapshot || available < spare + files / STORE_FREE_SHARE;
}

/* ---- rates ---------------------------------------------------------------------------------------- */

void store_set_rates(struct store *store, const struct store_rates *rates)
{
    /* What was kept goes at once, as when a peer no longer needs it: a full disk may be waiting for that space. */
    if (rates->retention_size < store->config.retention_size) {
        store->is_released = true;
        store->compact.looked_count = UINT64_MAX;
    }
    store->config.retention_size = rates->retention_size;
    store->config.compaction_rate = rates->compaction_rate;
    if (store->config.scrub_rate == rates->scrub_rate) return;
    store->config.scrub_rate = rates->scrub_rate;
    store->scrub.next_ms = 0; /* What was waited for at the old rate may be long. */
}

void store_set_flush_grace(struct store *store, uint64_t period_ms)
{
    store->compact.grace.period_ms = period_ms;
}
