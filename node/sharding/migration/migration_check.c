/* migration_check.c - verifies the volatile state of a migration (migration_inner.h). It changes nothing.
 *
 * ownership_check() verifies the durable state, which every replica has. */
#include "node/sharding/migration/migration.h"
#include "node/sharding/migration/migration_inner.h"
#include "storage/base/check.h"

/* The source releases the slots when the count is 0. Anything that is left in the chunk then is lost. */
static void check_chunk(const struct migration_chunk *chunk)
{
    CHECK(chunk->read_count <= MIGRATION_CHUNK_READS_MAX);
    CHECK(chunk->read_count <= chunk->count);
    CHECK(chunk->large_offset <= chunk->large.size);
    if (chunk->count > 0) return;

    CHECK(chunk->size == 0);
    CHECK(chunk->bytes.size == 0);
    CHECK(chunk->large.size == 0);
}

/* What was sent or received in an earlier term may not be in the log, so no work may continue from there. */
static void check_follower(const struct migration *migration)
{
    CHECK(migration->copy == NULL);
    CHECK(migration->rpc.channel == NULL);
    CHECK(migration->import.id == 0);
    CHECK(migration->cleanup.scan.stage == MIGRATION_SCAN_ONCE);
    CHECK(migration->batch == 0);
    CHECK(!migration->is_idle);
}

static void check_ingest(const struct migration_ingest *import,
                         const struct migration_record *record)
{
    /* The next migration would reject its first chunk, or append to the pieces of another value. */
    if (import->id == 0) {
        CHECK(import->sequence == 0);
        CHECK(import->large.size == 0);
        return;
    }

    /* A delayed chunk is accepted as long as the id is set. It would overwrite owned keys, or escape the cleanup. */
    CHECK(import->id == record->id);
    if (record->state != MIGRATION_READY) CHECK(record->state == MIGRATION_INCOMING);
}

/* A cleanup that began at the position of an earlier one would leave keys behind. */
static void check_cleanup(const struct migration_cleanup *cleanup,
                          const struct migration_record *record)
{
    if (cleanup->scan.stage == MIGRATION_SCAN_ONCE) return;
    CHECK(!record->is_clean);
    if (record->state != MIGRATION_DONE) CHECK(record->state == MIGRATION_DISCARDED);
}

static void check_leader(const struct migration *migration)
{
    const struct migration_record record = migration_record_get(migration->shard);
    check_ingest(&migration->import, &record);
    check_cleanup(&migration->cleanup, &record);

    if (migration->copy != NULL) {
        migration_copy_check(migration, &record);
    } else if (record.state != MIGRATION_NONE) {
        /* Only the copy resumes the clients of a range. */
        CHECK(ownership_held(migration->shard) == NULL);
    }

    /* Only a request ends the idle state. The other shard would wait forever for a decision or an abort. */
    if (!migration->is_idle) return;
    CHECK(migration->copy == NULL);
    CHECK(record.state != MIGRATION_OUTGOING);
    CHECK(record.state != MIGRATION_RELEASED);
    CHECK(record.state != MIGRATION_ABORTING);
    if (record.state == MIGRATION_INCOMING) CHECK(migration->import.id == record.id);
}

void migration_check(const struct core *core)
{
    const struct shard *shard = core->shard;
    const struct migration *migration = shard->migration;
    if (migration == NULL) return;

    /* Without a copy, a chunk exists only until its reads are done. */
    check_chunk(&migration->chunk);
    if (migration->copy == NULL && migration->chunk.read_count == 0)
        CHECK(migration->chunk.count == 0);

    /* In any other case, the next migration_of() drops the state. */
    if (migration->term == 0) {
        check_follower(migration);
    } else if (shard->was_ready && !shard->lost && migration->term == shard->term) {
        check_leader(migration);
    }
}
