/* collection_expired.c - reads a hash whose expired fields cannot be deleted, because the disk is full
 * (node/engine/expired_fields.h). */
#include "node/engine/expired_fields.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/unlogged_time.h"
#include "node/types/collection_inner.h"
#include "storage/base/check.h"

bool collection_expired_must_stay(const struct collection *hash)
{
    const struct eval *eval = hash->eval;
    const struct shard *shard = eval->shard;
    if ((eval->command->flags & CMD_WRITE) != 0) return false;
    /* A write set has checked only the hashes that it has not changed (write_set.c). */
    if (eval->write_set != NULL &&
        batches_find(&shard->batches, space_of_keys(hash->database), hash->key).is_in_flight)
        return false;
    /* A follower does not know how much of its reserve the leader has left. */
    return eval->is_local ? replica_nospace(shard->replica) : !shard_may_delete_elements(shard);
}

static struct expired_fields find_fields(const struct collection *hash)
{
    const struct order_range dues = collection_subkeys_range(hash, ELEMENT_DUE);
    return expired_fields_find(hash->eval->shard, &dues, &hash->metadata.id, hash->eval->gone);
}

/* A local read goes by the log's time, and a write set has taken these steps when it locked the key. */
static bool decides_expiry(const struct eval *eval)
{
    return !eval->is_local && eval->write_set == NULL;
}

bool collection_expired_need_entry(const struct collection *hash)
{
    const struct expired_fields fields = find_fields(hash);
    return decides_expiry(hash->eval) && expired_fields_need_entry(hash->eval->shard, &fields);
}

bool collection_expired_hide(struct collection *hash)
{
    struct eval *eval = hash->eval;
    if (!collection_has_subkeys(hash)) return true;
    const struct expired_fields fields = find_fields(hash);
    if (fields.count > hash->metadata.count) task_fail_broken(eval, COLLECTION_CORRUPT_TEXT);
    if (decides_expiry(eval)) expired_fields_observe(eval, hash->key, &fields);
    for (uint32_t i = 0; i < 2 && job_snapshot_is_unlogged(eval->shard->jobs.running); i++) {
        if (fields.latest[i] != 0) unlogged_time_note(eval->shard, fields.latest[i]);
    }
    if (fields.count == hash->metadata.count) return false;
    if (fields.count == 0) return true;

    struct collection_expired *expired = task_alloc(eval, sizeof *expired);
    *expired = (struct collection_expired){.stored = *hash, .time = eval->gone};
    expired->stored.metadata.delta = (struct element_id){0}; /* It has been merged. */
    hash->expired = expired;
    hash->metadata.count -= fields.count;
    return true;
}

/* The fields are in the order of their hashes, so this reads the names of all. */
static void list_gaps(struct collection *hash, uint64_t count)
{
    struct collection_expired *expired = hash->expired;
    struct element run[COLLECTION_RUN_MAX];
    struct element field;
    struct collection_walk walk = collection_walk_with(&expired->stored, 0, UINT64_MAX, WALK_NAMES,
                                                       run);
    expired->gaps = task_alloc(hash->eval, count * sizeof *expired->gaps);
    for (uint64_t found = 0, live_count = 0; found < count;) {
        if (!collection_next(&walk, &field)) task_fail_broken(hash->eval, COLLECTION_CORRUPT_TEXT);
        if (collection_is_expired(hash, field.expiry_ms)) {
            expired->gaps[found++] = live_count;
        } else {
            live_count++;
        }
    }
}

uint64_t collection_expired_stored_rank(struct collection *hash, uint64_t rank)
{
    const struct collection_expired *expired = hash->expired;
    uint64_t low = 0;
    uint64_t high = expired->stored.metadata.count - hash->metadata.count;
    if (expired->gaps == NULL) list_gaps(hash, high);
    if (high > 0) CHECK(expired->gaps != NULL);
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        if (expired->gaps[middle] <= rank) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return rank + low;
}
