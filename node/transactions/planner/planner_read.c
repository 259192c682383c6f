/* planner_read.c - opens the snapshots for an MGET, EXISTS, TOUCH or search that could not be validated.
 *
 * Once all shards hold their locks, each replaces them with a snapshot, so that no write waits for the execution. See
 * docs/internals/validated-reads.md. */
#include "node/engine/jobs/task_run.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/transactions/planner/planner_inner.h"
#include "raft/peer.h"
#include "storage/base/check.h"

#define ATTEMPTS_MAX 6u
#define LONG_WAITS_MAX 2u
/* A shard that has dropped a snapshot is likely to drop the next one too, and each costs a pause. */
#define SNAPSHOTS_MAX 2u
#define REFUSALS_MAX 4u /* Then a search keeps its locks. */

/* ---- pacing ---------------------------------------------------------------------------------- */

/* The reads that have waited together hold their shared locks at the same time. A job that pauses expiry does so from
 * its start, so it has waited before that. */
static void await_next_lock(const struct eval *job)
{
    const struct read_admission *reads = &job->shard->distributed.reads;
    struct sharding *sharding = job->core->sharding;
    while (!job->session->head.task.pauses_expiry && job->core->now_ms < reads->next_lock_ms) {
        if (reads->next_lock_ms < sharding->deadline_ms)
            sharding->deadline_ms = reads->next_lock_ms;
        job_pause(job->job, WAIT_SHARD);
    }
}

void planner_end_read_lock(struct planner *planner)
{
    struct read_admission *reads = &planner->job->shard->distributed.reads;
    struct head_restart *restart = planner->job->session->head.task.restart;
    const uint64_t next_ms = planner->job->core->now_ms + planner_pause_ms(planner);
    planner->locks_for_read = false;
    if (planner->locked_since_ms != 0 && next_ms > reads->next_lock_ms)
        reads->next_lock_ms = next_ms;
    if (restart->retry_ms < reads->next_lock_ms) restart->retry_ms = reads->next_lock_ms;
}

/* ---- locks ----------------------------------------------------------------------------------- */

static bool receive_integers(struct planner *planner)
{
    bool has_all = true;
    TWOPC_EACH(shard, planner->shards)
        has_all &= planner_receive(planner, shard).reply.data[0] == RESP_INT;
    return has_all;
}

/* Two-phase locking: a read releases no lock until its earlier parts have theirs in all shards, and the earlier
 * commands of its connection are committed. */
static void end_growing_phase(struct planner *planner)
{
    planner_settle(planner);
    coordinator_await_earlier_commands(&planner->coordinator);
}

/* False if some shard keeps its locks. */
static bool replace_locks(struct planner *planner)
{
    const bool is_search = planner->part->command->plan == PLAN_SEARCH;
    const struct operation operation = {.kind = OPERATION_CONFIRM,
                                        .database = planner->part->selected,
                                        .number = is_search ? OPERATION_CONFIRM_SEARCH
                                                            : OPERATION_CONFIRM_LOCKS};
    struct head_restart *restart = planner->job->session->head.task.restart;
    CHECK(planner_is_settled(planner));
    restart->snapshot_count += restart->read.is_admitted;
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

static void open_under_database_lock(struct planner *planner)
{
    struct eval *job = planner->job;
    struct head_restart *restart = job->session->head.task.restart;
    const uint64_t shards = planner->shards;
    await_next_lock(job);
    planner->locks_for_read = true;
    restart->slow_shard = 0; /* It would be awaited without a deadline. */
    planner_lock_briefly(planner, 0);
    if (planner->shards != shards || !replace_locks(planner)) {
        restart->long_wait_count++;
        task_exit(job, TASK_WAITS);
    }
    planner->coordinator.lock_deadline_ms = 0;
    planner_end_read_lock(planner);
}

static void open_under_key_locks(struct planner *planner)
{
    planner->is_probing = true;
    planner_call_owners(planner, "exists");
    planner->is_probing = false;
    /* An error may have left a key unlocked. A shard without a snapshot executes under its locks. */
    if (receive_integers(planner)) (void)replace_locks(planner);
}

void planner_open_snapshots(struct planner *planner)
{
    struct shard *shard = planner->job->shard;
    struct head_restart *restart = planner->job->session->head.task.restart;
    struct read_ticket *ticket = &restart->read;
    /* The other commands take no longer than locking their keys does. */
    const bool reads_values = planner->part->command->plan == PLAN_MGET;
    if (!restart->is_shared || !planner_is_outermost(planner) ||
        !(ticket->has_many_keys || reads_values) ||
        peers_level(shard->peers, shard->version.assumed, 0) < WIRE_LEVEL_CHUNKS)
        return;
    CHECK(ticket->is_admitted || !(ticket->has_many_keys || restart->is_serial));
    /* With larger results, it restarts as a serial read. */
    if (!ticket->is_admitted) planner->result_size_max = MEMORY_SMALL_SIZE;
    if (restart->attempt_count > ATTEMPTS_MAX || restart->snapshot_count >= SNAPSHOTS_MAX) {
        shard->snapshots.fallback_count += !restart->keeps_locks;
        restart->keeps_locks = true;
        return;
    }

    end_growing_phase(planner);
    if (ticket->has_many_keys && may_lock_database(planner)) {
        open_under_database_lock(planner);
    } else {
        shard->snapshots.fallback_count += ticket->has_many_keys;
        if (!reads_values) return;
        open_under_key_locks(planner);
    }
    ticket->is_executing = true;
}

/* ---- searches -------------------------------------------------------------------------------- */

static bool may_search_snapshots(const struct planner *planner)
{
    const struct shard *shard = planner->job->shard;
    const struct head_restart *restart = planner->job->session->head.task.restart;
    return restart->is_shared && restart->refusal_count < REFUSALS_MAX &&
           eval_job_only_searches(planner->part) &&
           peers_level(shard->peers, shard->version.assumed, 0) >= WIRE_LEVEL_FINALIZE;
}

void planner_lock_for_search(struct planner *planner)
{
    struct eval *job = planner->job;
    if (planner->searched_shards != 0) {
        planner->shards = planner->searched_shards;
        return;
    }
    if (!may_search_snapshots(planner)) {
        planner_lock_database(planner);
        return;
    }

    end_growing_phase(planner);
    /* Writers may be waiting for the keys of an earlier command. */
    if (eval_job_of(planner->part)->part_number == 0) await_next_lock(job);
    planner->locks_for_read = true;
    planner_lock_briefly(planner, 0);
    planner->items.size = 0;
    if (!replace_locks(planner)) {
        job->session->head.task.restart->refusal_count++;
        task_exit(job, TASK_WAITS);
    }
    planner->coordinator.lock_deadline_ms = 0;
    planner_end_read_lock(planner);
    planner->searched_shards = planner->shards;
}
