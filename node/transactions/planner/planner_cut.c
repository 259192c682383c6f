/* planner_cut.c - consistent cuts of a split database (TWOPC_SNAPSHOT_COMMAND).
 *
 * A cut stops the writes of its database in all shards. All requests go to one leader, which takes one cut at a time,
 * gives it to all that were waiting when it began, and pauses between cuts if they delay other commands. */
#include "node/engine/databases.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/runtime/sharding.h"
#include "node/transactions/planner/planner_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define PAUSE_FACTOR 9u /* Cuts take a tenth of the time. */
#define PAUSE_MS_MAX 1000u
#define REPLY_SIZE_MAX (SHARDS_MAX * 64u)

/* Of one database, in the current term. Attempts are numbered from 1. */
struct planner_cuts {
    uint64_t begun_count;
    bool is_running;
    uint64_t next_ms; /* No attempt begins before. */
    /* What the failed attempts have learned, as in head_restart. Any request may make the next one. */
    uint32_t long_wait_count;
    uint64_t slow_shard;
    bool pauses_expiry;
    uint64_t failed_number; /* The last one that found failed_shard unavailable. */
    uint8_t failed_shard;
    /* The last complete cut. */
    uint64_t number, locked_ms;
    uint32_t reply_size;
    uint8_t reply[REPLY_SIZE_MAX];
};

static struct planner_cuts *cuts_of(struct shard *shard, uint8_t database)
{
    struct distributed *distributed = &shard->distributed;
    if (distributed->cuts == NULL)
        distributed->cuts = mem_zero(SPACE_DATABASES * sizeof *distributed->cuts);
    return &distributed->cuts[database];
}

static bool may_begin(struct core *core, const struct planner_cuts *cuts)
{
    if (core->now_ms >= cuts->next_ms) return !cuts->is_running;
    if (cuts->next_ms < core->sharding->deadline_ms) core->sharding->deadline_ms = cuts->next_ms;
    return false;
}

/* Requests wait here and not in a job, where they would take the places of other coordinators. */
void planner_snapshot_command(struct eval *eval)
{
    struct shard *shard = eval->shard;
    uint8_t database = 0;
    if (!databases_read_name(eval, 1, "SELECT", &database)) return;
    if (shard->ownership == NULL) {
        eval_error(eval, "ERR the cluster has only one shard");
        return;
    }
    const struct planner_cuts *cuts = cuts_of(shard, database);
    struct head_restart *restart = distributed_restart_of(eval->session);
    /* A cut that has begun already may miss a write that was acknowledged before this request. */
    if (restart->cut_number == 0) restart->cut_number = cuts->begun_count + 1;

    /* The quorum check of this reply shows that the cut's lock in this shard was valid. */
    if (cuts->number >= restart->cut_number) {
        buf_append(eval->out, cuts->reply, cuts->reply_size);
        return;
    }
    /* All requests wait for an outage together. */
    if (cuts->failed_number >= restart->cut_number) {
        restart->cut_number = cuts->failed_number + 1;
        distributed_back_off(shard, eval->session, cuts->failed_shard);
    }
    eval_defer(eval, WAIT_SHARD);
    if (!may_begin(eval->core, cuts)) return;
    restart->long_wait_count = cuts->long_wait_count;
    restart->slow_shard = cuts->slow_shard;
    eval->session->head.task.pauses_expiry = cuts->pauses_expiry;
    ownership_distribute(eval);
}

void planner_snapshot(struct planner *planner)
{
    struct eval *part = planner->part;
    if (!databases_read_name(part, 1, "SELECT", &part->selected)) return;
    struct planner_cuts *cuts = cuts_of(part->shard, part->selected);
    if (!may_begin(part->core, cuts)) task_exit(planner->job, TASK_WAITS);
    cuts->is_running = true;
    cuts->begun_count++;
    planner->cuts = cuts;

    planner_lock_briefly(planner, cuts->locked_ms);
    resp_put_array(&planner->data, 3 * (uint64_t)__builtin_popcountll(planner->shards));
    buf_append(&planner->data, planner->items.data, planner->items.size);
    planner_reply(planner, buf_slice(&planner->data));
}

static uint64_t locked_ms(const struct planner *planner)
{
    if (planner->locked_since_ms == 0) return 0;
    return planner->job->core->now_ms - planner->locked_since_ms + 1;
}

uint64_t planner_pause_ms(const struct planner *planner)
{
    const uint64_t pause_ms = planner->is_contended ? PAUSE_FACTOR * locked_ms(planner) : 0;
    return pause_ms < PAUSE_MS_MAX ? pause_ms : PAUSE_MS_MAX;
}

void planner_end_cut(struct planner *planner)
{
    struct planner_cuts *cuts = planner->cuts;
    const struct eval *job = planner->job;
    const struct head_task *head = &job->session->head.task;
    const uint64_t now_ms = job->core->now_ms;
    CHECK(cuts->is_running);
    cuts->is_running = false;
    cuts->next_ms = now_ms + planner_pause_ms(planner);

    const bool is_complete = job_is_complete(job->job) && job->task->end == TASK_DONE;
    cuts->long_wait_count = is_complete ? 0 : head->restart->long_wait_count;
    cuts->slow_shard = is_complete ? 0 : head->restart->slow_shard;
    cuts->pauses_expiry = !is_complete && head->pauses_expiry;
    if (is_complete && planner->data.size <= sizeof cuts->reply) {
        cuts->number = cuts->begun_count;
        cuts->locked_ms = locked_ms(planner);
        cuts->reply_size = (uint32_t)planner->data.size;
        memcpy(cuts->reply, planner->data.data, planner->data.size);
    } else if (head->restart->last_failure_ms == now_ms) {
        cuts->failed_number = cuts->begun_count;
        cuts->failed_shard = head->restart->failed_shard;
    }
}
