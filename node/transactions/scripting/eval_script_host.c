/* eval_script_host.c - redis.call() and the other callbacks of a script. See eval_script.h. */
#include "node/commands/access.h"
#include "node/commands/cmd_monitor.h"
#include "node/commands/cmd_push.h"
#include "node/commands/cmd_tracking.h"
#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/engine/databases.h"
#include "node/engine/jobs/job.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/scripting/eval_script_inner.h"
#include "node/transactions/scripting/node_call.h"

#define CALL_UNITS 4u
#define SLOW_CALL_UNITS 256u       /* For a slow local command, such as INFO. */
#define COUNT_STEPS_MAX (1u * MIB) /* For matching channels against patterns. */
#define INLINE_NODE_CALLS 4u       /* Each one restarts a script that is not a job. */
#define TIMED_NS 500000u
#define UNIT_NS 250u
#define HEAVY_UNITS 80000 /* About 20 ms. */
#define LINES_MAX 100u
#define LINE_SIZE_MAX 900u

/* The limits of a script that is a part. eval_script_resume_job() enforces those of any other. */
static bool may_continue(struct eval_script_run *run)
{
    const struct shard *shard = run->whole->shard;
    if (run->kill_count != shard->jobs.kill_count) {
        run->refusal = EVAL_SCRIPT_KILLED_TEXT;
    } else if (job_age_ms(run->write_set->job->job) >
               run->begun_ms + shard->config->script_time_ms) {
        run->refusal =
            "TOOBIG the script ran for longer than script-time-limit: nothing was changed";
    }
    return run->refusal == NULL;
}

static bool work(struct eval_script_run *run, uint64_t units)
{
    struct shard *shard = run->whole->shard;
    run->units += units;
    if (run->write_set != NULL) {
        task_work(run->write_set->job, units);
        return run->whole->whole == NULL || may_continue(run);
    }
    work_charge_units(&shard->work, units < INT32_MAX ? units : INT32_MAX);
    if (run->is_unsliced && run->whole->write_set == NULL &&
        shard->work.work_left < WORK_TRANSACTION_UNITS - HEAVY_UNITS) {
        if (shard->rest_ms == 0) shard->heavy_ms = run->whole->core->now_ms;
        if (shard->rest_ms != 0) {
            run->whole->session->head.task.is_heavy = true;
            eval_defer(run->whole, WAIT_ADMISSION);
        }
    }
    if (work_is_exceeded(&shard->work) && !run->whole->waits) run->whole->overflows = true;
    return !run->whole->overflows && !run->whole->waits;
}

/* One Lua instruction may compare megabytes and still counts as one, so CPU time is charged if it is higher. */
static uint64_t uncounted_units(struct eval_script_run *run)
{
    const struct core *core = run->whole->core;
    const struct net *net = core->net;
    if (net->clock_ns == NULL || net->busy_ns == NULL) return 0;
    const uint64_t now_ns = net->clock_ns(net->context);
    if (run->timed_turn != core->stats.turns_total) {
        run->timed_turn = core->stats.turns_total;
        run->timed_ns = now_ns;
        run->timed_busy_ns = 0;
    }
    if (now_ns - run->timed_ns < TIMED_NS) return 0;
    /* Reading CPU time costs a system call, but excludes time that the kernel gave to other threads. */
    const uint64_t busy_ns = net->busy_ns(net->context);
    const uint64_t spent = run->timed_busy_ns != 0 ? (busy_ns - run->timed_busy_ns) / UNIT_NS : 0;
    const uint64_t counted = run->units - run->timed_units;
    const uint64_t more = spent > counted ? spent - counted : 0;
    run->timed_ns = now_ns;
    run->timed_busy_ns = busy_ns;
    run->timed_units = run->units + more;
    return more;
}

static bool charge_lua(void *context, uint64_t units)
{
    return work(context, units + uncounted_units(context));
}

static bool has_memory(void *context, uint64_t size)
{
    struct eval_script_run *run = context;
    if (memory_is_available(run->whole->shard, size)) return true;
    run->refusal = MEMORY_OOM_TEXT;
    return false;
}

/* ---- call checks ----------------------------------------------------------------------------- */

/* Returns @unknown or @bad_arity for an invalid call, otherwise NULL. */
static const char *call_error(const struct command *command, const struct slice *args,
                              uint32_t count, const char *unknown, const char *bad_arity)
{
    char text[192];
    if (command == NULL) return unknown;
    if (!command_arity_fits(command, count)) return bad_arity;
    if ((command->flags & CMD_SUBCOMMANDS) == 0 || count < 2) return NULL;
    if (subcommand_find(command, args[1]) == NULL) return unknown;
    return subcommand_refusal(command, args, count, text, sizeof text) != NULL ? bad_arity : NULL;
}

static bool is_scriptable(const struct eval *part)
{
    const struct command *command = part->command;
    const uint32_t flags = command->flags;
    if ((flags & CMD_SUBCOMMANDS) != 0 && part->count > 1 &&
        (subcommand_find(command, part->args[1])->flags & SUBCOMMAND_REFUSED) != 0)
        return false;
    if ((flags & (CMD_LOCAL | CMD_SCANS)) != 0) return traits_has(command, TRAIT_SCRIPTABLE);
    return (flags & (CMD_ALONE | CMD_FORWARDED)) == 0 && command->kind == COMMAND_ORDINARY;
}

/* False after an error reply. */
static bool may_call(struct eval_script_run *run, struct eval *part, uint64_t *steps)
{
    char text[ACCESS_TEXT_SIZE];
    const struct command *command = part->command;
    const char *error = call_error(command, part->args, part->count,
                                   "ERR Unknown Redis command called from script",
                                   "ERR Wrong number of args calling Redis command from script");
    if (error != NULL) return eval_error(part, error);
    if (!is_scriptable(part))
        return eval_error(part, "ERR This Redis command is not allowed from script");
    if (!run->is_authorized)
        error = access_check_part(part->core, part->session, part->selected, part->args,
                                  part->count, "lua", steps, text);
    if (error != NULL)
        return eval_errorf(part, "ERR ACL failure in script: %s", strchr(error, ' ') + 1);
    if (run->is_read_only &&
        ((command->flags & CMD_WRITE) != 0 || command->kind == COMMAND_PUBLISH))
        return eval_error(part, "ERR Write commands are not allowed from read-only scripts.");
    return true;
}

/* ---- calls ----------------------------------------------------------------------------------------------- */

static bool counts_subscribers(const struct command *command)
{
    return strcmp(command->group, "pubsub") == 0;
}

static void publish(struct eval_script_run *run, struct eval *part)
{
    const uint64_t steps = run->steps;
    struct pubsub_message message;
    if (!cmd_publish_parse(part, &message)) return;
    outbox_encode(&run->messages,
                  &(struct outbox_message){.is_sharded = message.kind == PUBSUB_SHARD,
                                           .channel = message.channel,
                                           .text = message.text});
    const uint64_t earlier_size = run->write_set != NULL ? eval_job_of(part)->messages.size : 0;
    if (earlier_size + run->messages.size > output_limit_max(part->core))
        run->refusal = "TOOBIG the messages of the script exceed max-output: nothing was changed";
    resp_put_int(part->out, (int64_t)pubsub_receivers(part->core, part->session, &message,
                                                      COUNT_STEPS_MAX, &run->steps));
    /* call() charges more work afterwards and checks the result. */
    (void)work(run, (run->steps - steps) / WORK_STEPS_PER_UNIT);
}

/* Waits for a message from core 0. Returns false if the script is to be rolled back and restarted for that. */
static bool await_core_0(struct eval_script_run *run, struct eval *part, enum wait_reason reason)
{
    if (run->write_set == NULL) return eval_defer(part, reason);
    job_pause(run->write_set->job->job, reason);
    return true;
}

static void call_node(struct eval_script_run *run, struct eval *part)
{
    const bool is_inline = run->write_set == NULL;
    const uint32_t number = ++run->node_call_count;
    const bool diverges = is_inline && node_call_diverges(part, number);
    if ((number > INLINE_NODE_CALLS || diverges) && is_inline && !run->is_unsliced) {
        part->overflows = true;
        return;
    }
    if (diverges) {
        eval_errorf(part,
                    "ERR this script cannot pause, so the arguments of '%s' must be the same each "
                    "time it runs",
                    part->command->name);
        return;
    }
    while (!node_call_run(part, number, is_inline) && await_core_0(run, part, WAIT_SHARD)) continue;
}

static void run_local(struct eval_script_run *run, struct eval *part)
{
    uint8_t name = 0;
    if (traits_has(part->command, TRAIT_RETURNS_TIME)) jobs_note_time(&part->shard->jobs);
    while (counts_subscribers(part->command) && !pubsub_mirror_await(part->core)) {
        if (!await_core_0(run, part, WAIT_PUBSUB)) return;
    }
    if (part->command->kind == COMMAND_PUBLISH) {
        publish(run, part);
    } else if (node_call_is_needed(part)) {
        call_node(run, part);
    } else if (part->command->scope != SCOPE_DATABASE) {
        part->command->function(part);
    } else if (databases_read_name(part, 1, "SELECT", &name)) {
        run->whole->selected = name;
        eval_ok(part);
    }
    CHECK(!part->is_later);
}

/* A rejection promises that nothing was changed, so it stops and rolls back a script that has written. Corruption
 * stops any script: a script that caught the error would continue as if the key had no value. */
static void note_rejection(struct eval_script_run *run, const struct eval *part)
{
    const struct buf *reply = &run->reply;
    if (part->failure == EVAL_NO_FAILURE || reply->size == 0 || reply->data[0] != '-') return;
    if (part->failure == EVAL_REJECTED && !run->whole->wrote) return;
    reply->data[reply->size - 2] = 0;
    run->refusal = (const char *)reply->data + 1;
}

static void run_on_keys(struct eval_script_run *run, struct eval *part)
{
    run->call_count++;
    if (part->session->client.is_tracking) cmd_tracking_note_script_call(run->whole, part);
    if (run->write_set == NULL) {
        eval_part_run(part);
    } else {
        eval_job_run_part(part);
    }
}

static bool call(void *context, const struct slice *args, uint32_t count, int protocol,
                 struct slice *reply)
{
    struct eval_script_run *run = context;
    const struct command *command = command_find_again(args[0], run->whole->part);
    uint64_t units = CALL_UNITS + count / 2;
    uint64_t steps = 0;
    run->reply.size = 0;
    if (run->write_set != NULL) write_set_set_time(run->write_set, run->whole);
    struct eval part = eval_part(run->whole, command, args, count, &run->reply);
    part.protocol = protocol;
    part.is_scripted = true;
    part.keeps_lock = run->keeps_lock;
    if (may_call(run, &part, &steps)) {
        if ((command->flags & CMD_LOCAL) == 0) {
            run_on_keys(run, &part);
        } else {
            run_local(run, &part);
            if ((command->flags & CMD_FAST) == 0) units += SLOW_CALL_UNITS;
        }
        if (part.core->monitors != NULL && !part.waits)
            cmd_monitor_part(part.core, &run->calls, NULL, run->whole->selected, args, count);
        if (!part.waits) note_rejection(run, &part);
        part.overflows |= run->whole->overflows;
        if (!eval_part_end(run->whole, &part, 0) || run->refusal != NULL) return false;
    }
    uint64_t size = run->reply.size;
    for (uint32_t i = 0; i < count; i++) size += args[i].size;
    *reply = buf_slice(&run->reply);
    return work(run, units + size / WORK_CALL_BYTES_PER_UNIT + steps / WORK_STEPS_PER_UNIT);
}

static const char *check(void *context, const struct slice *args, uint32_t count, bool *is_allowed)
{
    const struct eval *eval = ((struct eval_script_run *)context)->whole;
    const struct command *command = command_find(args[0]);
    uint64_t steps = 0;
    const char *error = call_error(command, args, count,
                                   "Invalid command passed to redis.acl_check_cmd()",
                                   "Wrong number of args for redis.acl_check_cmd()");
    if (error != NULL) return error;
    *is_allowed = eval->session->is_unrestricted ||
                  access_check(eval->core->catalog, eval->session->user, eval->selected, command,
                               args, count, &steps)
                          .reason == DENIAL_NONE;
    /* The next charge detects an exceeded budget. */
    (void)work(context, steps / WORK_STEPS_PER_UNIT);
    return NULL;
}

/* ---- the log --------------------------------------------------------------------------------------------- */

static void buffer_log_line(void *context, int level, struct slice text)
{
    static const uint8_t levels[] = {CONFIG_DEBUG, CONFIG_DEBUG, CONFIG_INFO, CONFIG_WARN};
    struct eval_script_run *run = context;
    if (levels[level] < run->whole->shard->config->log_level || run->line_count++ >= LINES_MAX)
        return;
    buf_u8(&run->lines, levels[level]);
    buf_sized(&run->lines,
              slice_of(text.data, text.size < LINE_SIZE_MAX ? text.size : LINE_SIZE_MAX));
}

static void write_lines(const struct eval_script_run *run)
{
    struct core *core = run->whole->core;
    for (struct reader reader = reader_of(buf_slice(&run->lines)); reader.at != reader.end;) {
        const int level = reader_u8(&reader);
        const struct slice text = reader_sized(&reader);
        logger_write(core, level, "script_says", "script log: %.*s", (int)text.size,
                     (const char *)text.data);
        work_charge(&core->shard->work, 8);
    }
    if (run->line_count > LINES_MAX)
        logger_write(core, CONFIG_WARN, "script_lines_left_out",
                     "%u more log lines of that script were dropped", run->line_count - LINES_MAX);
}

struct script_host eval_script_host(struct eval_script_run *run)
{
    struct shard *shard = run->whole->shard;
    const uint64_t limit = shard_reply_limit(shard);
    const uint64_t forward_max = shard_forward_reply_size_max(shard, run->whole->session);
    return (struct script_host){.context = run,
                                .work = charge_lua,
                                .has_memory = has_memory,
                                .call = call,
                                .check = check,
                                .log = buffer_log_line,
                                .renames = shard->config->renames,
                                .memory_max = shard->config->script_memory_size,
                                .reply_size_max = limit < forward_max ? limit : forward_max,
                                .seed = shard_random(shard)};
}

void eval_script_close(struct eval_script_run *run, bool is_final)
{
    if (is_final && run->line_count > 0) write_lines(run);
    if (is_final && run->calls.text.size > 0 && run->whole->core->monitors != NULL)
        monitors_move(run->write_set != NULL ? &eval_job_of(run->whole)->lines
                                             : &run->whole->core->monitors->within,
                      &run->calls);
    buf_close(&run->calls.text);
    buf_close(&run->reply);
    buf_close(&run->messages);
    buf_close(&run->lines);
}
