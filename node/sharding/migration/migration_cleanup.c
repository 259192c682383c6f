/* migration_cleanup.c - deletes the copy that a migration leaves behind: the source's, or after an abort the target's.
 *
 * Nothing else writes to slots that the shard does not own, so one scan finds all keys. A new leader starts again. */
#include "node/engine/pins.h"
#include "node/sharding/migration/migration_inner.h"
#include "storage/base/check.h"

#define SLICE_KEYS 2048u
#define SLICE_DELETES 256u /* One slice per millisecond while clients are active. */
#define IN_FLIGHT_DELETES 4096u
#define BUSY_IN_FLIGHT_DELETES 512u

void migration_cleanup_close(struct migration_cleanup *cleanup)
{
    buf_close(&cleanup->scan.next);
    *cleanup = (struct migration_cleanup){0};
}

static bool delete_entry(void *context, uint16_t space, const struct keydir_entry *entry)
{
    struct migration *migration = context;
    struct shard *shard = migration->shard;
    const struct keydir_info info = keydir_info(entry);
    batches_add(&shard->batches, &(struct effect){.kind = EFFECT_DELETE,
                                                  .space = space,
                                                  .previous_revision = info.revision,
                                                  .key = info.key});
    if (info.expiry_ms != 0 && !space_has_elements(space))
        pins_drop(shard, space_database(space), info.key);
    return ++migration->cleanup.count % SLICE_DELETES != 0 &&
           batches_open_size(&shard->batches) < BATCH_SIZE_SOFT;
}

static void finish(struct migration *migration, struct migration_record *record)
{
    /* The flag is what hides the keys, so their deletes must have been applied. */
    CHECK(migration->cleanup.scan.stage == MIGRATION_SCAN_END);
    CHECK(migration->cleanup.batch <= migration->shard->batches.retired_number);

    struct ownership_record ownership = *ownership_get(migration->shard, record->range.database);
    ownership.has_foreign_keys = false;
    ownership_put(migration->shard, record->range.database, &ownership);
    record->is_clean = true;
    migration_log(migration, record);
    migration_cleanup_close(&migration->cleanup);
}

uint64_t migration_cleanup_turn(struct migration *migration, struct migration_record *record)
{
    struct migration_cleanup *cleanup = &migration->cleanup;
    struct shard *shard = migration->shard;
    const uint64_t now_ms = shard->core->now_ms;
    CHECK(!record->is_clean);
    CHECK(migration_is_settled(migration));

    /* The deletes name applied revisions, so no extension of a lock may be in flight. */
    if (shard->expiry.downtime != NULL) return now_ms + MIGRATION_RETRY_MS;
    if (!shard_may_delete_elements(shard)) return now_ms + MIGRATION_RETRY_MS;
    if (now_ms < cleanup->next_ms || cleanup->batch > shard->batches.retired_number ||
        shard_is_full(shard) ||
        batches_flushed(&shard->batches, space_of_keys(record->stored_database)) != 0)
        return now_ms + 1;
    if (cleanup->scan.stage == MIGRATION_SCAN_END) {
        finish(migration, record);
        return now_ms;
    }
    if (cleanup->scan.stage == MIGRATION_SCAN_ONCE) {
        CHECK(migration_owned_count(shard, record->range) == 0);
        cleanup->scan.stage = MIGRATION_SCAN_SUBKEYS;
    }
    (void)migration_keys_scan(&cleanup->scan, shard, record, SLICE_KEYS, delete_entry,
                              migration); /* The pace is per slice. */
    const bool is_busy = migration_is_busy(migration);
    if (cleanup->count >= (is_busy ? BUSY_IN_FLIGHT_DELETES : IN_FLIGHT_DELETES) ||
        cleanup->scan.stage == MIGRATION_SCAN_END) {
        cleanup->batch = view_newest_batch(shard);
        cleanup->count = 0;
    }
    cleanup->next_ms = now_ms + is_busy;
    return cleanup->next_ms;
}
