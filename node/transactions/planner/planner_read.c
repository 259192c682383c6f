/* planner_read.c - opens the snapshots for an MGET, EXISTS or TOUCH that could not be validated.
 *
 * Once all shards hold their locks, each replaces them with a snapshot, so that no write waits for the execution. See
 * docs/internals/validated-reads.md. */
#include "node/engine/jobs/task_run.h"
#include "node/server/util/context.h"
#include "node/server/util/sharding.h"
#include "node/transactions/planner/planner_inner.h"
#include "raft/peer.h"

#define ATTEMPTS_MAX 6u
#define LONG_WAITS_MAX 2u
#define KEY_LOCK_UNITS 2u /* A read locks its database if its keys would take more than a slice. */
#define RUNNING_MAX 16u
#define RUNNING_MANY_KEYS_MAX 4u
#define READ_MEMORY_SIZE                                                                           \
    (64u * MIB) /* The share of memory-limit that each running read is given. */
#define STALL_MS 500u

/* ---- admission ------------------------------------------------------------------------------- */

static void wait_until(const struct eval *job, uint64_t time_ms)
{
    struct sharding *sharding = job->core->sharding;
    if (time_ms < sharding->deadline_ms) sharding->deadline_ms = time_ms;
    job_pause(job->job, true);
}

static bool is_full(const struct shard *shard, bool has_many_keys)
{
    const uint32_t count = shard->distributed.reads.running_count;
    return count >= (has_many_keys ? RUNNING_MANY_KEYS_MAX : RUNNING_MAX) ||
           count > shard->config->memory_size / READ_MEMORY_SIZE;
}

/* Reads take turns, because snapshots and the memory for results are limited. They hold no locks meanwhile. */
static void await_admission(struct planner *planner, bool has_many_keys)
{
    const struct eval *job = planner->job;
    struct distributed_reads *reads = &job->shard->distributed.reads;
    uint64_t progress_ms = job->core->now_ms;
    while (is_full(job->shard, has_many_keys)) {
        /* The running reads may wait for a key or a shard that this one does not need. */
        if (reads->executing_count > 0 || job->core->now_ms < reads->next_lock_ms)
            progress_ms = job->core->now_ms;
        if (job->core->now_ms >= progress_ms + STALL_MS) break;
        wait_until(job, progress_ms + STALL_MS);
    }
}

static void pause_database_locks(const struct planner *planner)
{
    struct distributed_reads *reads = &planner->job->shard->distributed.reads;
    const uint64_t next_ms = planner->job->core->now_ms + planner_pause_ms(planner);
    if (planner->locked_since_ms != 0 && next_ms > reads->next_lock_ms)
        reads->next_lock_ms = next_ms;
}

void planner_end_read(struct planner *planner)
{
    struct distributed_reads *reads = &planner->job->shard->distributed.reads;
    CHECK(reads->running_count > 0);
    reads->running_count--;
    if (planner->read_stage == PLANNER_READ_EXECUTING) {
        reads->executing_count--;
    } else {
        pause_database_locks(planner);
    }
}

/* ---- locks ----------------------------------------------------------------------------------- */

static bool receive_integers(struct planner *planner)
{
    bool has_all = true;
    TWOPC_EACH(shard, planner->shards)
        has_all &= planner_receive(planner, shard).reply.data[0] == RESP_INT;
    return has_all;
}

/* False if some shard keeps its locks. */
static bool replace_locks(struct planner *planner)
{
    const struct operation operation = {.kind = OPERATION_CONFIRM,
                                        .database = planner->part->selected,
                                        .number = OPERATION_CONFIRM_LOCKS};
    TWOPC_EACH(shard, planner->shards) planner_send(planner, shard, operation);
    return receive_integers(planner);
}

/* That lock must not make the read depend on other shards, nor on long commands and stalled transactions. */
static bool may_lock_database(struct planner *planner)
{
    const struct head_restart *restart = planner->job->session->head.task.restart;
    return restart->long_wait_count < LONG_WAITS_MAX && restart->last_failure_ms == 0 &&
           planner->shards ==
               coordinator_owners(&planner->coordinator, 1u << planner->part->selected);
}

/* The reads that have waited for a pause together hold their shared locks at the same time. */
static void open_under_database_lock(struct planner *planner)
{
    struct eval *job = planner->job;
    struct head_restart *restart = job->session->head.task.restart;
    const uint64_t shards = planner->shards;
    restart->slow_shard = 0; /* It would be awaited without a deadline. */
    planner_lock_briefly(planner, 0);
    if (planner->shards != shards || !replace_locks(planner)) {
        restart->long_wait_count++;
        task_exit(job, TASK_WAITS);
    }
    planner->coordinator.lock_deadline_ms = 0;
    pause_database_locks(planner);
}

static void open_under_key_locks(struct planner *planner)
{
    planner_call_owners(planner, "exists");
    /* An error may have left a key unlocked. A shard without a snapshot executes under its locks. */
    if (receive_integers(planner)) (void)replace_locks(planner);
}

void planner_open_snapshots(struct planner *planner)
{
    const struct eval *job = planner->job;
    struct shard *shard = job->shard;
    struct distributed_reads *reads = &shard->distributed.reads;
    const struct head_restart *restart = job->session->head.task.restart;
    const bool has_many_keys = planner->key_count > shard->config->slice_units / KEY_LOCK_UNITS;
    /* The other commands take no longer than locking their keys does. */
    const bool reads_values = planner->part->command->plan == PLAN_MGET;
    if (!restart->is_shared || !planner_is_outermost(planner) || !(has_many_keys || reads_values) ||
        peers_level(shard->peers, shard->level_supported, 0) < WIRE_LEVEL_CHUNKS)
        return;
    if (restart->attempt_count > ATTEMPTS_MAX) {
        shard->snapshots.fallback_count += restart->attempt_count == ATTEMPTS_MAX + 1;
        return;
    }

    /* A job that pauses expiry does so from its start, so it must not wait. */
    const bool may_wait = !job->session->head.task.pauses_expiry;
    coordinator_await_earlier_commands(&planner->coordinator);
    /* A small read skips the queue. If its results exceed the limit, it restarts as a serial one. */
    if (!has_many_keys && !restart->is_serial && is_full(shard, false)) {
        planner->result_size_max = MEMORY_SMALL_SIZE;
        open_under_key_locks(planner);
        return;
    }
    if (may_wait) await_admission(planner, has_many_keys);
    reads->running_count++;
    planner->read_stage = PLANNER_READ_LOCKING;
    if (has_many_keys && may_lock_database(planner)) {
        while (may_wait && job->core->now_ms < reads->next_lock_ms)
            wait_until(job, reads->next_lock_ms);
        open_under_database_lock(planner);
    } else {
        shard->snapshots.fallback_count += has_many_keys;
        if (!reads_values) return;
        open_under_key_locks(planner);
    }
    reads->executing_count++;
    planner->read_stage = PLANNER_READ_EXECUTING;
}
