/* planner_txn.c - WATCH, EXEC, KV.ONCE and KV.TXN across shards. See planner.h. */
#include "node/commands/multi/txn.h"
#include "node/transactions/cmd_watch.h"
#include "node/transactions/planner/planner_inner.h"

#define UNSETTLED_COUNT_MAX 1024u
#define UNSENT_SIZE_MAX MIB

struct deferred {
    uint64_t offset; /* Where its reply belongs in the output of EXEC. */
    uint64_t size;
    uint32_t number; /* As eval_job.part_number. */
    uint32_t row;    /* Of its command in the statistics. */
    uint8_t shard;
    bool is_write;
};

/* ---- WATCH ----------------------------------------------------------------------------------- */

void planner_watch(struct planner *planner)
{
    struct eval *part = planner->part;
    uint64_t revision = 0;
    for (uint32_t i = 0; i < planner->key_count; i++) {
        planner_send(planner, planner->keys[i].shard,
                     (struct operation){.kind = OPERATION_WATCH,
                                        .database = part->selected,
                                        .data = part->args[planner->keys[i].at]});
    }
    planner_finish_early(planner);
    for (uint32_t i = 0; i < planner->key_count; i++) {
        if (!planner_take_number(planner, planner->keys[i].shard, &revision)) return;
        buf_u64(&planner->data, revision);
    }
    /* The session keeps the tokens even if the command is restarted. */
    coordinator_prepare(&planner->coordinator);
    cmd_watch_reply(part, (struct txn_token){.database = part->selected},
                    buf_slice(&planner->data));
}

bool planner_check_watches(struct eval *exec, const struct slice *watched, uint32_t count)
{
    bool holds = true;
    write_set_leave(exec->write_set);
    struct planner *planner = planner_begin(exec);
    for (const struct slice *key = watched; key < watched + 2 * (uint64_t)count; key += 2) {
        struct txn_token token = {0};
        (void)txn_token_get(key[1], &token); /* EXEC has checked it. */
        const uint64_t shard = coordinator_owner(&planner->coordinator, token.database, *key);
        planner_add_args(planner, key + 1, 1);
        planner_send(planner, shard,
                     (struct operation){
                         .kind = OPERATION_UNCHANGED, .database = token.database, .data = *key});
        planner->shards |= TWOPC_BIT(shard);
    }
    TWOPC_EACH(shard, planner->shards) {
        while (planner->pending[shard] > 0)
            holds &= slice_equal(planner_receive(planner, shard).reply, slice_text(":1\r\n"));
    }
    write_set_enter(exec->write_set);
    return holds;
}

/* ---- EXEC ------------------------------------------------------------------------------------ */

static uint64_t deferred_count(const struct planner *planner)
{
    return planner->deferred.size / sizeof(struct deferred);
}

static struct deferred *deferred_at(const struct planner *planner, uint64_t at)
{
    return (struct deferred *)(void *)planner->deferred.data + at;
}

bool planner_is_settled(const struct planner *planner)
{
    return planner->settled_count == deferred_count(planner);
}

void planner_settle(struct planner *planner)
{
    struct eval *exec = &planner->coordinator.write_set->whole;
    for (; planner->settled_count < deferred_count(planner); planner->settled_count++) {
        struct deferred *deferred = deferred_at(planner, planner->settled_count);
        const struct operation_result result = coordinator_receive(&planner->coordinator,
                                                                   deferred->shard);
        planner_account(exec, &result);
        exec->has_failed_write |= deferred->is_write && result.failure != EVAL_NO_FAILURE;
        eval_job_set_part_time(eval_job_of(exec), deferred->number, result.work_ns);
        commandstats_tally_reply(&eval_job_of(exec)->tally, deferred->row, result.reply, true);
        deferred->size = result.reply.size;
        planner_check_reply_size(planner, planner->replies.size + deferred->size);
        buf_append(&planner->replies, result.reply.data, deferred->size);
        twopc_link_release(planner->coordinator.links[deferred->shard]);
    }
}

void planner_defer(struct planner *planner, uint64_t shard)
{
    const struct eval *part = planner->part;
    const uint32_t row = commandstats_row_index(part->core->commandstats, part->command, part->args,
                                                part->count);
    const struct deferred deferred = {.offset = planner->begin,
                                      .row = row,
                                      .number = eval_job_of(part)->part_number,
                                      .shard = (uint8_t)shard,
                                      .is_write = (part->command->flags & CMD_WRITE) != 0};
    planner_add_args(planner, part->args, part->count);
    planner_send(
        planner, shard,
        (struct operation){.database = part->selected, .number = eval_job_times_part(part)});
    planner->pending[shard]--;
    buf_append(&planner->deferred, &deferred, sizeof deferred);
    if (deferred_count(planner) - planner->settled_count >= UNSETTLED_COUNT_MAX ||
        planner->coordinator.links[shard]->out.size >= UNSENT_SIZE_MAX ||
        coordinator_is_serial(&planner->coordinator))
        planner_settle(planner);
}

static void insert_replies(struct planner *planner, struct buf *out)
{
    uint64_t end = out->size;
    uint64_t shift = planner->replies.size;
    if (shift > MIB) (void)buf_reserve_exact(out, shift);
    (void)buf_extend(out, shift);
    for (uint64_t i = deferred_count(planner); i-- > 0;) {
        const struct deferred *deferred = deferred_at(planner, i);
        uint8_t *at = out->data + deferred->offset;
        memmove(at + shift, at, end - deferred->offset);
        shift -= deferred->size;
        memcpy(at + shift, planner->replies.data + shift, deferred->size);
        end = deferred->offset;
        task_work(planner->job, 1);
    }
}

void planner_complete_exec(struct eval *exec)
{
    struct planner *planner = eval_job_of(exec)->planner;
    bool may_write = exec->wrote || (exec->command->flags & CMD_WRITE) == 0;
    write_set_leave(exec->write_set);
    for (uint64_t i = planner->settled_count; i < deferred_count(planner); i++)
        may_write |= deferred_at(planner, i)->is_write;
    /* An EXEC whose scripts have only read must not log intents. */
    if (may_write && exec->failure == EVAL_NO_FAILURE)
        coordinator_finish_early(&planner->coordinator);
    planner_settle(planner);
    insert_replies(planner, exec->out);
    if (planner->replies.capacity >= MIB) jobs_discard_buf(&exec->shard->jobs, &planner->replies);
    write_set_enter(exec->write_set);
}

/* ---- KV.ONCE --------------------------------------------------------------------------------- */

bool planner_call_owner(struct eval *eval, struct slice key, const struct slice *args,
                        uint32_t count)
{
    struct slice reply;
    write_set_leave(eval->write_set);
    struct planner *planner = planner_begin(eval);
    const uint64_t shard = coordinator_owner(&planner->coordinator, eval->selected, key);
    planner_add_args(planner, args, count);
    planner_call(planner, shard);
    const bool ok = planner_take(planner, shard, &reply);
    const bool is_true = slice_equal(reply, slice_text("#t\r\n"));
    if (ok && !is_true) planner_reply(planner, reply);
    coordinator_release(&planner->coordinator);
    write_set_enter(eval->write_set);
    return is_true;
}

/* ---- KV.TXN ---------------------------------------------------------------------------------- */

bool planner_check_condition(struct eval *eval, const struct slice *args, uint32_t count,
                             bool *holds)
{
    const struct slice head[] = {eval->args[0], slice_text("if"), slice_text("1")};
    struct slice reply;
    write_set_leave(eval->write_set);
    struct planner *planner = planner_begin(eval);
    const uint64_t shard = coordinator_owner(&planner->coordinator, eval->selected, args[1]);
    planner_add_args(planner, head, sizeof head / sizeof head[0]);
    planner_add_args(planner, args, count);
    planner_call(planner, shard);
    const bool ok = planner_take(planner, shard, &reply);
    struct reader reader = reader_of(reply);
    *holds = reply_read_number(&reader, RESP_ARRAY) == 2 &&
             reply_read_number(&reader, RESP_INT) == 1;
    write_set_enter(eval->write_set);
    return ok;
}
