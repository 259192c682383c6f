/* eval_nested.c - see eval_nested.h. */
#include "node/replication/forwarding/poison.h"
#include "node/transactions/eval_nested.h"

#include <stdio.h>

#include "node/commands/access.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "node/commands/subcommand.h"
#include "node/engine/databases.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/key_samples.h"
#include "node/runtime/context.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/twopc/protocol/operation.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"

#define DEPTH_MAX 2u /* KV.ONCE of KV.TXN of commands, inside MULTI or not. */
#define INLINE_SLICES 16u
#define PART_UNITS 4u

void eval_mark_transaction(struct eval *eval, struct eval_mark *mark)
{
    const bool is_outermost = eval->root == NULL;
    eval_mark(eval, mark);
    if (!is_outermost || !write_set_may_promote(eval)) return;
    const uint32_t units = INLINE_SLICES * eval->shard->config->slice_units;
    eval->shard->work.work_left = units;
    eval->shard->work.digest_left = (uint64_t)units * WORK_DIGEST_BYTES_PER_UNIT;
}

static uint32_t depth_of(const struct eval *eval)
{
    uint32_t depth = 0;
    for (const struct eval *at = eval->whole; at != NULL; at = at->whole)
        depth += at->command->kind != COMMAND_TRANSACTION;
    return depth;
}

/* A walk looks at the applied keys alone: the whole must do so too, or it would show two moments. */
static bool is_at_one_moment(struct eval *part)
{
    if ((part->command->flags & CMD_SCANS) == 0 || part->is_applied || part->is_local) return true;
    if (part->is_scripted) return true; /* Those see what is in flight. */
    return eval_errorf(part,
                       "ERR '%s' scans all keys: it is not allowed in a transaction that may write",
                       part->command->name);
}

struct eval eval_part(struct eval *eval, const struct command *command, const struct slice *args,
                      uint32_t count, struct buf *out)
{
    CHECK(eval->root != NULL);
    /* Only the operations of a cross-shard plan may nest an internal command. */
    if (command != NULL && traits_is_internal(command)) CHECK(eval->command == &operation_command);
    eval->part = command;
    struct eval part = eval_begin(eval->shard, eval->session, command, args, count);
    part.out = out;
    part.protocol = eval->protocol;
    part.now = eval->now;
    part.gone = eval->gone;
    part.is_local = eval->is_local;
    part.is_applied = eval->is_applied;
    part.whole = eval;
    part.root = eval->root;
    part.write_set = eval->write_set;
    part.overflows = eval->overflows;
    databases_select(&part, eval->selected);
    return part;
}

void eval_part_run(struct eval *part)
{
    const struct jobs *jobs = &part->shard->jobs;
    if (part->shard->ownership != NULL && part->write_set == NULL && !ownership_admits(part))
        return;
    if (!is_at_one_moment(part) || !shard_admits(part) || lock_blocks_scan(part)) return;

    struct core *core = part->core;
    if ((core->filters & FILTER_POISON) != 0 &&
        poison_blocks(core, part->command, part->args, part->count)) {
        eval_error(part, POISON_TEXT);
        return;
    }
    /* A script in a transaction is blamed as a whole, and not the call that it happens to make. */
    const struct eval *outer = core->serving_part;
    if (outer == NULL) core->serving_part = part;
    task_call(part);
    core->serving_part = outer;

    /* It saw a locked key as absent, and nothing may act on its reply. */
    if (jobs->roll_forward != NULL && jobs->is_hit) eval_defer(part, WAIT_LOCK);
    if (part->notice_size != 0 && part->write_set == NULL) notices_finish(part);
}

static NOINLINE void tally_part(const struct eval *eval, const struct eval *part, uint64_t begin)
{
    struct commandstats_tally *tally = &eval_job_of(eval)->tally;
    const uint32_t row = commandstats_row_index(eval->core->commandstats, part->command, part->args,
                                                part->count);
    commandstats_tally_call(tally, row);
    if (part->out->size <= begin) return; /* Another shard replies later. */
    commandstats_tally_reply(tally, row, slice_of(part->out->data + begin, part->out->size - begin),
                             eval->command->kind == COMMAND_TRANSACTION);
}

bool eval_part_end(struct eval *eval, const struct eval *part, uint64_t begin)
{
    if (!part->waits) {
        const bool has_failed = part->out->size > begin && part->out->data[begin] == '-';
        commandstats_part(eval->core, part->command, part->args, part->count, has_failed);
        key_samples_note_part(part);
        if (eval->write_set != NULL) tally_part(eval, part, begin);
    }
    eval->hits += part->hits;
    eval->misses += part->misses;
    if (part->batch > eval->batch) eval->batch = part->batch;
    eval->wrote = eval->wrote || part->wrote;
    eval->waits = eval->waits || part->waits;
    eval->overflows = part->overflows;
    if (part->failure > eval->failure) eval->failure = part->failure;
    if (part->failure != EVAL_NO_FAILURE && (part->command->flags & CMD_WRITE) != 0)
        eval->has_failed_write = true;
    return !part->waits && !part->overflows;
}

static NOINLINE void run_in_job(struct eval *eval, struct eval *part)
{
    const uint64_t begin = part->out->size;
    write_set_leave(eval->write_set);
    eval_job_run_part(part);
    write_set_enter(eval->write_set);
    write_set_set_time(eval->write_set, eval);
    write_set_work(eval, PART_UNITS + part->count / WORK_ARGS_PER_COMMAND +
                             (part->out->size - begin) / WORK_CALL_BYTES_PER_UNIT);
}

bool eval_nested(struct eval *eval, const struct slice *args, uint32_t count, struct buf *out)
{
    char text[ACCESS_TEXT_SIZE];
    CHECK(count > 0);
    const struct command *command = command_find_again(args[0], eval->part);
    struct eval part = eval_part(eval, command, args, count, out);
    const char *unfit = cmd_parts_unfit(command, args, count, text, sizeof text);
    if (unfit == NULL && depth_of(&part) > DEPTH_MAX) {
        unfit = "ERR transactions within transactions are not allowed";
    }
    if (unfit == NULL)
        unfit = access_check_part(eval->core, eval->session, eval->selected, args, count, "multi",
                                  NULL, text);
    if (unfit != NULL) {
        eval_error(&part, unfit);
        return true;
    }
    /* Beside a write, a scan must see the effects in flight, as it does in a script. */
    part.is_scripted = (command->flags & CMD_SCANS) != 0 && traits_has(command, TRAIT_SCRIPTABLE) &&
                       (eval->command->flags & CMD_WRITE) != 0;
    const uint64_t begin = out->size;
    if (eval->write_set != NULL) {
        run_in_job(eval, &part);
    } else {
        eval_part_run(&part);
    }
    return eval_part_end(eval, &part, begin);
}

bool eval_is_split(const struct eval *eval)
{
    return eval->failure != EVAL_NO_FAILURE && (eval->wrote || eval->has_failed_write);
}

void eval_error_split(struct eval *eval)
{
    const char *failure = eval->write_set != NULL ? eval->write_set->failure : eval->shard->failure;
    if (eval->command->kind == COMMAND_TRANSACTION) {
        eval_errorf(eval, "EXECABORT Transaction discarded because of: %s", failure);
    } else {
        eval_error(eval, failure);
    }
}

void eval_overflow(struct eval *eval)
{
    if (eval->whole != NULL) return; /* That is undone, too. */
    if (eval->write_set == NULL) {
        write_set_promote(eval);
    } else {
        CHECK(eval->write_set->error != NULL);
        eval_error(eval, eval->write_set->error);
    }
}
