#include "node/scripting/eval_script.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/resp/slot.h"
#include "node/commands/command.h"
#include "node/core_inner.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/metrics/slowlog.h"
#include "node/monitoring/stalls.h"
#include "node/scripting/eval_script_inner.h"
#include "node/scripting/libraries.h"
#include "node/scripting/scripts.h"
#include "node/shard/task_run.h"
#include "node/shard/write_set.h"

#define INLINE_UNITS (2 * BUDGET_SLICE_UNITS)
#define WARN_AFTER_MS 1000u
#define FETCHES_MAX 4u /* Each fetch restarts the script. */

static bool is_library(const struct eval_script *script)
{
    return script->call.function.data != NULL;
}

static struct script_machine *machine_of(struct shard *shard)
{
    if (shard->machine == NULL) shard->machine = script_create();
    return shard->machine;
}

/* Throttles back-to-back long scripts that cannot be time-sliced. */
static bool is_throttled(struct eval *eval)
{
    eval->waits = eval->session->head.task.is_heavy && eval->shard->rest_ms != 0;
    return eval->waits;
}

static void report_to_doctor(const struct eval *eval, bool is_ended)
{
    const struct session *session = eval->session;
    const struct stalls_command script = {.name = eval->command->name,
                                          .client = slowlog_address(eval->core, session),
                                          .client_name = session->name != NULL ? session->name
                                                                               : ""};
    doctor_record_slow_script(eval->core, &script, is_ended);
}

/* Logs a warning that identifies the script and its client. @what describes the event. */
static void log_warning(const struct eval *eval, const char *what)
{
    const struct session *session = eval->session;
    const bool is_proxy = session_is_proxy(session);
    logger_write(
        eval->core, CONFIG_WARN, "script_limit", "a script %s: %s %.*s, from a client %s %s", what,
        eval->command->name, eval->args[1].size < 64 ? (int)eval->args[1].size : 64,
        (const char *)eval->args[1].data, is_proxy ? "of" : "at",
        is_proxy ? peers_name(&eval->core->peers, session->origin_node) : session->address);
}

static void report_limit(const struct eval *eval, const char *what)
{
    log_warning(eval, what);
    report_to_doctor(eval, true);
}

/* ---- completion ------------------------------------------------------------------------------ */

/* The script's reply starts at @begin, and may be an error that no command has counted. */
static void note_error(struct eval *eval, const struct eval_script_run *run, uint64_t begin)
{
    char code[sizeof eval->core->errors.codes[0].code];
    const struct buf *out = eval->out;
    if (out->size == begin || out->data[begin] != '-') return;
    if (run->reply.size > 0 && run->reply.data[0] == '-') {
        if (eval->whole == NULL) eval->core->commandstats.seen |= COMMANDSTATS_FAILED;
        return;
    }
    const uint64_t size = out->size - begin - 1;
    (void)snprintf(code, sizeof code, "%.*s", size < sizeof code ? (int)size : (int)sizeof code,
                   (const char *)out->data + begin + 1);
    errors_note(eval->core, code, eval->whole == NULL);
}

/* Replies with the reason why the script had no effect. */
static void reply_aborted(struct eval *eval, const struct eval_script_run *run, enum script_end end)
{
    const struct config *config = eval->shard->config;
    eval->overflows = false;
    if (run->refusal != NULL) {
        eval_error(eval, run->refusal);
    } else if (end == SCRIPT_NO_MEMORY) {
        eval_errorf(eval,
                    "TOOBIG the script needs more than %" PRIu64
                    " bytes of memory (script-memory-limit): nothing was changed",
                    config->script_memory_size);
    } else if (end == SCRIPT_TOO_LONG) {
        eval_error(eval, "TOOBIG the reply of the script would be longer than output-limit: "
                         "nothing was changed");
    } else if (run->write_set == NULL && budget_work_is_exceeded(&eval->shard->budget)) {
        eval_error(eval, "TOOBIG a script that calls FLUSHALL, FLUSHDB or SWAPDB may run for about "
                         "100 ms: nothing was changed");
    } else if (run->write_set != NULL && run->write_set->error != NULL) {
        eval_error(eval, run->write_set->error);
    } else {
        eval_errorf(eval,
                    "TOOBIG a script that calls FLUSHALL, FLUSHDB or SWAPDB may make at most %u "
                    "changes of %u bytes: nothing was changed",
                    COMMAND_EFFECTS_MAX, COMMAND_SIZE_MAX);
    }
}

/* Stores the script for EVALSHA. For a read-only command, this does not count as a write. */
static void store_script(struct eval *eval, const struct eval_script *script)
{
    struct shard *shard = eval->shard;
    if (script->text.data == NULL || eval->is_local || eval->is_applied) return;
    if (scripts_find(eval, script->call.sha).exists) return;
    const bool writes = (eval->command->flags & CMD_WRITE) != 0;
    if (replica_nospace(shard->replica) || (!writes && shard_is_full(shard))) return;
    struct eval writer = *eval;
    writer.command = command_find(slice_text("eval"));
    /* On failure, EVALSHA returns NOSCRIPT. */
    (void)scripts_add(&writer, SCRIPTS_SEEN, script->call.sha, script->text);
    eval->batch = writer.batch;
    eval->overflows = writer.overflows;
    if (writes) eval->wrote = writer.wrote;
}

static bool outbox_is_full(const struct shard *shard)
{
    return shard->outbox.bytes.size - shard->outbox.start >= output_limit_max(shard->core);
}

/* ---- compilation and admission --------------------------------------------------------------- */

/* False: as eval_value(). */
static bool stored_text(struct eval *eval, const struct eval_script *script, struct slice *text)
{
    struct item item = is_library(script) ? libraries_find_code(eval, script->call.sha)
                                          : scripts_find(eval, script->call.sha);
    return item.exists ? eval_value(eval, &item, text) : eval_error(eval, SCRIPTS_UNKNOWN_TEXT);
}

static enum script_end compile(struct script_machine *machine, struct eval_script_run *run,
                               const char *sha, struct slice text, struct buf *outline,
                               struct buf *out)
{
    const struct script_host host = eval_script_host(run);
    if (outline == NULL) return script_compile(machine, &host, sha, text, out);
    return script_load_library(machine, &host, sha, text, outline, out);
}

bool eval_script_load(struct eval *eval, const char *sha, struct slice text, struct buf *outline)
{
    struct eval_script_run run = {.whole = eval, .is_unsliced = true};
    const uint64_t begin = eval->out->size;
    if (is_throttled(eval)) return false;
    const enum script_end end = compile(machine_of(eval->shard), &run, sha, text, outline,
                                        eval->out);
    budget_charge(&eval->shard->budget, (run.units + text.size / 16) / BUDGET_UNITS_PER_COMMAND);
    if (eval->task != NULL && eval->whole != NULL) eval->task->units -= (int64_t)run.units;
    note_error(eval, &run, begin);
    if (end == SCRIPT_STOPPED && eval->whole == NULL && !eval->waits) {
        run.refusal = outline != NULL ? "ERR Error registering functions: FUNCTION LOAD timeout: a "
                                        "library may load for about 100 ms"
                                      : "TOOBIG the script takes too long to compile";
    }
    if (end == SCRIPT_NO_MEMORY || run.refusal != NULL) reply_aborted(eval, &run, end);
    eval_script_close(&run, !eval->waits);
    return end == SCRIPT_DONE && !eval->waits && !eval->overflows;
}

/* Enforces the script's flags. False after an error reply. */
static bool admit(struct eval *eval, struct eval_script_run *run, const struct eval_script *script,
                  uint32_t flags)
{
    const bool may_write = (eval->command->flags & CMD_WRITE) != 0;
    const bool is_cluster = eval->session->face == CORE_FACE_CLUSTER;
    run->is_read_only = !may_write || (flags & SCRIPT_NO_WRITES) != 0;
    if ((flags & SCRIPT_UNDECLARED) != 0) return true;
    run->has_one_slot = is_cluster && (flags & SCRIPT_CROSS_SLOT) == 0;
    run->slot = is_cluster && script->call.key_count > 0 ? slot_of_key(script->call.keys[0])
                                                         : EVAL_SCRIPT_NO_SLOT;
    if (is_cluster && (flags & SCRIPT_NO_CLUSTER) != 0)
        return eval_error(eval, "ERR Can not run script on cluster, 'no-cluster' flag is set.");
    if ((flags & SCRIPT_NO_WRITES) != 0) return true;
    if (!may_write)
        return eval_error(eval, "ERR Can not execute a script with write flag using *_ro command.");
    const char *refusal = (flags & SCRIPT_ALLOW_OOM) == 0 ? shard_refusal(eval->shard, CMD_WRITE)
                                                          : NULL;
    return refusal == NULL || eval_error(eval, refusal);
}

/* Admits and runs a compiled script. A run that is stopped leaves no reply. */
static enum script_end execute(struct script_machine *machine, struct eval *eval,
                               struct eval_script_run *run, const struct eval_script *script)
{
    uint32_t flags = 0;
    const uint64_t begin = eval->out->size;
    CHECK(script_is_compiled(machine, script->call.sha, is_library(script), &flags));
    if (!admit(eval, run, script, is_library(script) ? script->flags : flags)) return SCRIPT_DONE;
    const struct script_host host = eval_script_host(run);
    const enum script_end end = script_run(machine, &host, &script->call, eval->out);
    if (eval->out->size - begin > host.reply_size_max) {
        eval->out->size = begin;
        return SCRIPT_TOO_LONG;
    }
    if (end <= SCRIPT_FAILED &&
        (run->whole->overflows || run->whole->waits || run->refusal != NULL)) {
        eval->out->size = begin;
        return SCRIPT_STOPPED;
    }
    note_error(eval, run, begin);
    return end;
}

/* ---- inline execution ------------------------------------------------------------------------ */

/* Compiles the script if needed. False if the command must wait, or after an error reply. */
static bool ensure_compiled(struct eval *eval, const struct eval_script *script)
{
    uint32_t flags = 0;
    struct slice text = script->text;
    struct buf outline = {0};
    if (script_is_compiled(machine_of(eval->shard), script->call.sha, is_library(script), &flags))
        return true;
    if (text.data == NULL && !stored_text(eval, script, &text)) return false;
    const bool ok = eval_script_load(eval, script->call.sha, text,
                                     is_library(script) ? &outline : NULL);
    buf_close(&outline);
    return ok;
}

/* Call after a rollback. True if the script will be restarted as a job. */
static bool promote_to_job(struct eval *eval)
{
    struct head *head = &eval->session->head;
    const bool is_long = eval->waits
                             ? fetch_waits(head->fetch) && ++head->task.fetches > FETCHES_MAX
                             : eval->overflows || budget_work_is_exceeded(&eval->shard->budget);
    if (!is_long) return false;
    head->task.is_long = true;
    head->task.kill_count = eval->shard->jobs.kill_count;
    eval->overflows = false;
    eval->waits = eval->core->more = true;
    return true;
}

static void run_inline(struct eval *eval, const struct eval_script *script)
{
    struct shard *shard = eval->shard;
    const struct head_task *head = &eval->session->head.task;
    struct eval_mark mark;
    const bool is_top_level = eval->whole == NULL;
    const bool may_become_job = is_top_level && !head->is_unsliced;
    struct eval_script_run run = {.whole = eval, .is_unsliced = !may_become_job};
    const uint64_t begin = eval->out->size;
    if (is_throttled(eval)) return;
    eval_mark(eval, &mark);
    enum script_end end = SCRIPT_DONE;
    if (ensure_compiled(eval, script)) {
        if (!run.is_unsliced) shard->budget.work_left = INLINE_UNITS;
        end = execute(shard->machine, eval, &run, script);
        budget_charge(&eval->shard->budget, run.units / BUDGET_UNITS_PER_COMMAND);
        if (end <= SCRIPT_FAILED && run.messages.size > 0 && outbox_is_full(shard)) {
            eval->waits = is_top_level;
            run.refusal = "TRYAGAIN the script publish queue is full: nothing was changed";
            end = SCRIPT_STOPPED;
        }
        /* Storing the script is not one of the script's own changes. */
        if (is_top_level) eval->root = NULL;
        if (end <= SCRIPT_FAILED) store_script(eval, script);
    }
    if (end <= SCRIPT_FAILED) {
        buf_append(&shard->outbox.bytes, run.messages.data, run.messages.size);
    } else {
        eval_rollback(eval, &mark);
        eval->out->size = begin;
        const bool will_retry = (may_become_job && promote_to_job(eval)) || eval->waits;
        if (!will_retry && budget_work_is_exceeded(&shard->budget))
            report_limit(eval, "that cannot be time-sliced took too long");
        /* A transaction that exceeds its limits is rolled back as a whole. */
        if (!will_retry && (is_top_level || !eval->overflows)) reply_aborted(eval, &run, end);
    }
    eval_script_close(&run, !eval->waits);
}

/* ---- as a job -------------------------------------------------------------------------------------------- */

struct script_job {
    struct eval_script_run run;
    struct eval whole;
    struct eval_mark root;
    struct write_set write_set;
    struct script_machine *machine;
};

static void close_job(void *context)
{
    struct script_job *state = context;
    const enum task_end end = state->write_set.job->task->end;
    script_destroy(state->machine);
    write_set_close(&state->write_set);
    eval_script_close(&state->run, end == TASK_DONE || end == TASK_FAILED);
}

static struct script_job *open_job(struct eval *eval, const struct script_call *call)
{
    struct script_job *state = task_alloc(eval, sizeof *state);
    *state = (struct script_job){.run = {.whole = &state->whole, .write_set = &state->write_set},
                                 .machine = script_create()};
    job_set_cleanup(eval->job, close_job, state);
    state->whole = *eval;
    write_set_open(&state->write_set, eval);
    /* Locking the declared keys from the start spares most scripts a conflict. */
    for (uint32_t i = 0; i < call->key_count; i++) {
        job_declare(eval->job, eval->database, call->keys[i]);
        job_exit_if_aborted(eval->job);
        task_work(eval, 1);
    }
    job_prepare(eval->job);
    /* A flush or SWAPDB in flight may affect keys that the script has not named yet. */
    job_await_applied(eval->job);
    state->whole = *eval;
    state->whole.task = NULL;
    state->whole.job = NULL;
    state->whole.root = &state->root;
    state->root.batches = batches_mark(&state->write_set.batches);
    return state;
}

/* Once FUNCTION LOAD or DELETE is acknowledged, the old code must not change anything. */
static bool is_replaced(struct eval *eval, const struct eval_script *script)
{
    char sha[SHA1_TEXT_SIZE + 1];
    uint32_t flags = 0;
    if (!is_library(script)) return false;
    return !libraries_find_function(eval, script->call.function, sha, &flags) ||
           strcmp(sha, script->call.sha) != 0;
}

static void run_as_job(struct eval *eval, const struct eval_script *script)
{
    struct shard *shard = eval->shard;
    struct slice text = script->text;
    while (script->text.data == NULL && !stored_text(eval, script, &text)) {
        task_await(eval);
        if (is_replaced(eval, script)) task_exit(eval, TASK_WAITS);
    }
    text = task_copy(eval, text);
    task_release_values(eval);
    struct script_job *state = open_job(eval, &script->call);
    struct eval_script_run *run = &state->run;
    enum script_end end = compile(state->machine, run, script->call.sha, text,
                                  is_library(script) ? task_buf(eval) : NULL, eval->out);
    if (end == SCRIPT_DONE) end = execute(state->machine, eval, run, script);
    if (run->flushes) {
        eval->session->head.task.is_unsliced = true;
        task_exit(eval, TASK_WAITS);
    }
    if (end > SCRIPT_FAILED) {
        if (end == SCRIPT_NO_MEMORY) report_limit(eval, "was ended by script-memory-limit");
        reply_aborted(eval, run, end);
        return;
    }
    write_set_prepare(&state->write_set);
    while (!write_set_may_commit(&state->write_set) ||
           (run->messages.size > 0 && outbox_is_full(shard)))
        job_pause(eval->job, true);
    if (is_replaced(eval, script)) task_exit(eval, TASK_WAITS);
    write_set_commit(&state->write_set);
    eval->task->is_script = true;
    eval->wrote = state->whole.wrote;
    eval->hits = state->whole.hits;
    eval->misses = state->whole.misses;
    buf_append(&shard->outbox.bytes, run->messages.data, run->messages.size);
    store_script(eval, script);
}

void eval_script_run(struct eval *eval, const struct eval_script *script)
{
    if (eval->job != NULL) {
        run_as_job(eval, script);
    } else {
        run_inline(eval, script);
    }
}

static void run_slice(struct eval *eval)
{
    struct head_task *head = &eval->session->head.task;
    job_run(eval, eval->command->function);
    if (head->job == NULL || job_age_ms(head->job) <= WARN_AFTER_MS) return;
    if (!head->is_told)
        log_warning(eval, "has been running for a second (use SCRIPT KILL to stop it)");
    head->is_told = true;
    report_to_doctor(eval, false);
}

bool eval_script_resume_job(struct eval *eval)
{
    const struct head_task *head = &eval->session->head.task;
    const struct shard *shard = eval->shard;
    if (!head->is_long || eval->job != NULL || eval->whole != NULL || eval->is_local) return false;
    const uint64_t limit_ms = shard->config->script_time_ms;
    if (head->kill_count != shard->jobs.kill_count) {
        job_drop(head->job);
        eval_error(eval, "ERR Script killed by user with SCRIPT KILL: nothing was changed");
    } else if (head->job != NULL && job_age_ms(head->job) > limit_ms) {
        job_drop(head->job);
        report_limit(eval, "was ended by script-time-limit");
        eval_errorf(eval,
                    "TOOBIG the script ran for more than %" PRIu64
                    " ms (script-time-limit): nothing was changed",
                    limit_ms);
    } else if (head->job == NULL && shard->jobs.write_set_count >= EVAL_SCRIPT_JOBS_MAX) {
        eval->waits = true;
    } else {
        run_slice(eval);
    }
    return true;
}

bool eval_script_kill(struct shard *shard)
{
    if (shard->jobs.write_set_count == 0) return false;
    shard->jobs.kill_count++;
    shard->core->more = true;
    return true;
}
