#include "node/engine/jobs/replay.h"

#include "node/engine/blocking.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/view.h"

#define ENTRY_UNITS 6u

struct effect replay_effect_of(struct shard *shard, uint16_t space, const struct keydir_info *info,
                               struct slice value, const struct element_id *target)
{
    struct buf *key = &shard->gc.key;
    const bool is_put = value.data[0] == EFFECT_PUT;
    key->size = 0;
    buf_append(key, info->key.data, info->key.size);
    memcpy(key->data, target->bytes, ELEMENT_ID_SIZE);
    return (struct effect){
        .kind = is_put ? EFFECT_PUT : EFFECT_DELETE,
        .flags = EFFECT_FLAGS_OF(info->type),
        .space = space,
        .expiry_ms = info->expiry_ms,
        .previous_revision = view_find(shard, space, buf_slice(key), false).previous,
        .key = buf_slice(key),
        .value = slice_of(value.data + 1, is_put ? value.size - 1 : 0)};
}

/* A follower does not know how much of its reserve the leader has left. */
static bool may_leader_be_full(const struct shard *shard)
{
    const struct peer *leader = peers_find(shard->peers, replica_leader(shard->replica));
    return leader != NULL && leader->nospace;
}

COLD bool replay_is_needed(const struct eval *eval)
{
    const struct shard *shard = eval->shard;
    if ((eval->command->flags & CMD_WRITE) != 0 || eval->is_applied) return false;
    if (eval->whole != NULL && eval->write_set == NULL && !write_set_may_promote(eval))
        return false;
    return shard->was_ready ? !shard_may_delete_elements(shard) : may_leader_be_full(shard);
}

COLD void replay_begin(struct eval *eval)
{
    struct write_set *write_set = eval->write_set;
    /* The undo map of a snapshot takes the place of a write set's ranks (order.h). */
    if (job_snapshot_require_locks(eval->shard)) task_exit(eval, TASK_WAITS);
    if (write_set == NULL && eval->whole == NULL) task_require_write_set(eval);
    if (write_set == NULL) {
        eval->overflows = true;
        task_abort(eval);
    }

    /* The write set is entered, so its own field has the shared batches. */
    if (eval->shard->gc.batch > write_set->batches.retired_number) {
        write_set->is_stale = true;
        if (eval->shard->gc.batch > write_set->due_batch)
            write_set->due_batch = eval->shard->gc.batch;
    }
    if (write_set->is_stale) task_exit(eval, TASK_WAITS);
    write_set->has_replay = true;
}

static void add_effect(struct eval *part, struct effect effect)
{
    const struct batches *batches = &part->shard->batches;
    if (!write_set_grow(part->write_set, batches->open->effect_count + 1,
                        batches_open_size(batches) + effect_size(&effect)))
        task_fail(part, part->write_set->error);
    effect.flags |= EFFECT_FLAG_ROLLED;
    view_add(part->shard, &effect);
}

/* False if the value is still being read. It is no part of the reply, so it does not count toward output-limit. */
static bool add_entry(struct eval *part, uint16_t space, const struct keydir_entry *entry,
                      const struct element_id *target)
{
    struct shard *shard = part->shard;
    const uint64_t value_left = shard->work.value_left;
    const struct keydir_info info = keydir_info(entry);
    struct item item = view_item(entry);
    struct slice value;
    if (!eval_any_value(part, &item, &value)) return false;
    shard->work.value_left = value_left;
    if (value.size == 0)
        task_fail_broken(part, "ERR a pending change of this key is corrupt: run `kvctl check`");

    const struct effect effect = replay_effect_of(shard, space, &info, value, target);
    if (effect.kind == EFFECT_PUT || effect.previous_revision != 0) add_effect(part, effect);
    task_release_values(part);
    return true;
}

/* The last effect rewrites the collector's task. It shows later parts that the replay is complete, and is rolled back
 * with it. A write still finds the task, and waits. */
COLD void replay_merge(struct eval *part, const struct metadata *metadata)
{
    struct shard *shard = part->shard;
    const uint16_t space = space_of_elements(part->database);
    const struct slice prefix = slice_of(metadata->delta.bytes, ELEMENT_ID_SIZE);
    const struct slice gc_task = task_copy(
        part, element_key_gc_task(&shard->gc.key, ELEMENT_MERGE, &metadata->delta));
    CHECK(part->write_set->has_replay);
    if (batches_find(&shard->batches, space, gc_task).is_in_flight) return;

    struct buf *next = task_buf(part);
    buf_append(next, prefix.data, prefix.size);
    for (struct keydir_cursor cursor;;) {
        task_work(part, ENTRY_UNITS);
        const struct keydir_entry *entry = keydir_seek(store_keydir(shard->store, space),
                                                       buf_slice(next), &cursor);
        if (entry == NULL || !slice_has_prefix(keydir_entry_key(entry), prefix)) break;
        if (!add_entry(part, space, entry, &metadata->id)) {
            task_await(part);
            continue;
        }
        next->size = 0;
        buf_append(next, keydir_entry_key(entry).data, keydir_entry_key(entry).size);
        buf_u8(next, 0);
    }

    add_effect(
        part, (struct effect){.kind = EFFECT_PUT,
                              .space = space,
                              .previous_revision = view_find(shard, space, gc_task, false).previous,
                              .key = gc_task,
                              .value = slice_of(metadata->id.bytes, ELEMENT_ID_SIZE)});
}

void replay_block(struct eval *eval, const struct blocking_request *request)
{
    struct write_set *write_set = eval->write_set;
    if (write_set == NULL || write_set->job->command != eval->command ||
        (eval->command->flags & CMD_WRITE) != 0 || job_is_distributed(write_set->job->job)) {
        blocking_wait(eval, request);
        return;
    }

    /* If the client blocks, the job ends here, and task_exit() frees the part. */
    if (write_set->is_stale) task_exit(eval, TASK_WAITS);
    write_set->part = eval->task;
    write_set_leave(write_set);
    job_exit_if_aborted(write_set->job->job);
    blocking_wait(write_set->job, request);
    write_set_enter(write_set);
    write_set->part = NULL;
}

void replay_abort_all(struct shard *shard)
{
    const struct jobs *jobs = &shard->jobs;
    for (uint32_t i = 0; jobs->write_set_count > 0 && i < jobs->count; i++) {
        const struct write_set *write_set = jobs->list[i]->write_set;
        if (write_set == NULL || !write_set->has_replay) continue;
        job_abort(jobs->list[i]);
        shard->core->more = true;
    }
}
