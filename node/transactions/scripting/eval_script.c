#include "node/transactions/scripting/eval_script.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/commands/command.h"
#include "node/commands/script_cache/libraries.h"
#include "node/commands/script_cache/scripts.h"
#include "node/commands/subcommand.h"
#include "node/engine/jobs/job_admission.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/view.h"
#include "node/metrics/slowlog.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/stalls.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/sessions.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/scripting/cmd_script.h"
#include "node/transactions/scripting/cmd_script.h"
#include "node/transactions/scripting/eval_script_inner.h"

#define INLINE_SLICES 2u
#define INLINE_ARGS_MAX 131072u /* With more, creating KEYS and ARGV alone exceeds that budget. */
#define WARN_AFTER_MS 1000u
#define PENDING_COUNT_MAX 256u /* Scripts that one job stores. */
#define PENDING_SIZE_MAX (4u * MIB)
#define SPARE_SIZE_MAX (2u * MIB) /* Of a machine that is kept for the next distributed job. */
#define FETCHES_MAX 4u            /* Restarts that are expensive or get no further. */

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
    if (eval->session->head.task.is_heavy && eval->shard->rest_ms != 0 && eval->write_set == NULL)
        eval_defer(eval, WAIT_ADMISSION);
    return eval->waits;
}

static void report_to_doctor(const struct eval *eval, bool is_ended)
{
    const struct session *session = eval->session;
    const struct stalls_command script = {.name = eval->command->name,
                                          .client = sessions_address(eval->core, session),
                                          .client_name = session->name != NULL ? session->name
                                                                               : ""};
    doctor_record_slow_script(eval->core, &script, is_ended);
}

/* Logs a warning that identifies the script and its client. @what describes the event. */
static void log_warning(const struct eval *eval, const char *what)
{
    const struct session *session = eval->session;
    const bool is_proxy = session_is_proxy(session);
    logger_write(eval->core, CONFIG_WARN, "script_limit",
                 "a script %s: %s %.*s, from a client%s%s at %s", what, eval->command->name,
                 eval->args[1].size < 64 ? (int)eval->args[1].size : 64,
                 (const char *)eval->args[1].data, is_proxy ? " of " : "",
                 is_proxy ? peers_name(eval->core->peers, session->proxy.origin_node) : "",
                 sessions_address(eval->core, session));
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
        if (eval->whole == NULL) eval->core->outcome |= OUTCOME_FAILED;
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
    } else {
        CHECK(run->write_set != NULL); /* An inline script that overflows becomes a job. */
        CHECK(run->write_set->error != NULL);
        eval_error(eval, run->write_set->error);
    }
}

/* Only shard 0 decides which scripts are loaded, and copies those (node/sharding/global/global.h). A global change
 * lacks the script of an EVAL only if it has flushed it, and that flush is about to reach the other shards. */
static enum scripts_queue queue_of(const struct eval *eval, enum scripts_queue wanted)
{
    if (eval->shard->id != 0) return SCRIPTS_SEEN;
    return eval->session->head.slots.is_global ? SCRIPTS_LOADED : wanted;
}

/* Stores the script for EVALSHA. For a read-only command, this does not count as a write. */
static void store_script(struct eval *eval, enum scripts_queue which,
                         const struct eval_script *script)
{
    struct shard *shard = eval->shard;
    if (script->text.data == NULL || script->is_builtin || eval->is_local || eval->is_applied)
        return;
    if (which == SCRIPTS_SEEN && scripts_find(eval, script->call.sha).exists) return;
    const bool writes = (eval->command->flags & CMD_WRITE) != 0;
    if (replica_nospace(shard->replica) || (!writes && shard_is_full(shard))) return;
    struct eval writer = *eval;
    writer.command = command_find(slice_text("eval"));
    /* On failure, EVALSHA returns NOSCRIPT. */
    (void)scripts_add(&writer, queue_of(eval, which), script->call.sha, script->text);
    eval->batch = writer.batch;
    eval->overflows = writer.overflows;
    if (writes) eval->wrote = writer.wrote;
}

static bool outbox_is_full(const struct shard *shard)
{
    return outbox_size(&shard->outbox) >= output_limit_max(shard->core);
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
    struct eval_script_run run = {
        .whole = eval, .is_unsliced = eval->whole == NULL || !write_set_may_promote(eval)};
    const uint64_t begin = eval->out->size;
    if (is_throttled(eval)) return false;
    const enum script_end end = compile(machine_of(eval->shard), &run, sha, text, outline,
                                        eval->out);
    work_charge(&eval->shard->work, (run.units + text.size / 16) / WORK_UNITS_PER_COMMAND);
    if (eval->task != NULL && eval->whole != NULL) eval->task->units -= (int64_t)run.units;
    note_error(eval, &run, begin);
    if (end == SCRIPT_STOPPED && (eval->whole == NULL || eval->write_set != NULL) && !eval->waits) {
        if (eval->write_set != NULL) eval->overflows = false;
        run.refusal = outline != NULL ? "ERR Error registering functions: FUNCTION LOAD timeout: a "
                                        "library may load for about 100 ms"
                                      : "TOOBIG the script takes too long to compile";
    }
    if (end == SCRIPT_NO_MEMORY || run.refusal != NULL) reply_aborted(eval, &run, end);
    eval_script_close(&run, !eval->waits);
    return end == SCRIPT_DONE && !eval->waits && !eval->overflows;
}

/* Enforces the script's flags. False after an error reply. */
static bool admit(struct eval *eval, struct eval_script_run *run, uint32_t flags)
{
    const bool may_write = (eval->command->flags & CMD_WRITE) != 0;
    const bool is_cluster = eval->session->mode == CLIENT_MODE_CLUSTER;
    run->is_read_only = !may_write || (flags & SCRIPT_NO_WRITES) != 0;
    if ((flags & SCRIPT_UNDECLARED) != 0) return true;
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
    if (!admit(eval, run, is_library(script) ? script->flags : flags)) return SCRIPT_DONE;
    run->keeps_lock = script->keeps_lock;
    run->is_authorized = script->is_authorized;
    struct script_host host = eval_script_host(run);
    host.keeps_heap = run->write_set != NULL;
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

/* Each miss restarts the script. Few scripts can run as jobs at once, so restarts continue as long as they are cheap
 * and get further. A script that reads random keys may never do so. */
static bool has_restarted_enough(const struct eval *eval, const struct eval_script_run *run)
{
    struct head *head = &eval->session->head;
    const int64_t slice_units = eval->shard->config->slice_units;
    const int64_t units = INLINE_SLICES * slice_units - eval->shard->work.work_left;
    if (!fetch_waits(head->fetch)) return false;
    if (units < slice_units / 2 && fetch_note_progress(head->fetch, run->call_count)) return false;
    return ++head->task.fetches > FETCHES_MAX;
}

/* Call after a rollback. True if the script will be restarted as a job. */
static bool promote_to_job(struct eval *eval, const struct eval_script_run *run)
{
    struct head *head = &eval->session->head;
    const bool is_long = eval->waits ? has_restarted_enough(eval, run)
                                     : eval->overflows || work_is_exceeded(&eval->shard->work);
    if (!is_long || (eval->waits && head->task.is_unsliced)) return false;
    write_set_promote(eval);
    return true;
}

/* Rejects the script before it is stored, because a client sends EVALSHA next even after an error. */
static NOINLINE void check_growth(struct eval *eval, struct eval_script_run *run,
                                  const struct eval_mark *mark, uint64_t begin)
{
    if (eval->wrote && growth_must_wait(eval)) return; /* The caller rolls the command back. */
    const char *rejection = growth_settle(eval->shard);
    if (rejection == NULL || !eval->wrote) return;
    eval_rollback(eval, mark);
    eval->out->size = begin;
    run->messages.size = 0;
    growth_reject(eval, rejection);
}

static void run_inline(struct eval *eval, const struct eval_script *script)
{
    struct shard *shard = eval->shard;
    struct eval_mark mark;
    const bool is_top_level = eval->whole == NULL;
    struct eval_script_run run = {.whole = eval, .is_unsliced = !write_set_may_promote(eval)};
    const uint64_t begin = eval->out->size;
    if (is_throttled(eval)) return;
    eval_mark(eval, &mark);
    enum script_end end = SCRIPT_DONE;
    if (ensure_compiled(eval, script)) {
        if (is_top_level && !run.is_unsliced)
            shard->work.work_left = INLINE_SLICES * shard->config->slice_units;
        end = execute(shard->machine, eval, &run, script);
        work_charge(&eval->shard->work, run.units / WORK_UNITS_PER_COMMAND);
        if (end <= SCRIPT_FAILED && run.messages.size > 0 && outbox_is_full(shard)) {
            if (is_top_level) eval_defer(eval, WAIT_PUBSUB);
            run.refusal = "TRYAGAIN the script publish queue is full: nothing was changed";
            end = SCRIPT_STOPPED;
        }
        if (is_top_level && shard->measures_growth && end <= SCRIPT_FAILED)
            check_growth(eval, &run, &mark, begin);
        /* Storing the script is not one of the script's own changes. */
        if (is_top_level) eval->root = NULL;
        if (end <= SCRIPT_FAILED) store_script(eval, SCRIPTS_SEEN, script);
    }
    if (end <= SCRIPT_FAILED) {
        buf_append(&shard->outbox.bytes, run.messages.data, run.messages.size);
    } else {
        eval_rollback(eval, &mark);
        eval->out->size = begin;
        const bool will_retry = (is_top_level && promote_to_job(eval, &run)) || eval->waits;
        /* A transaction that exceeds its limits is rolled back as a whole. */
        if (!will_retry && (is_top_level || !eval->overflows)) reply_aborted(eval, &run, end);
    }
    eval_script_close(&run, !eval->waits);
}

/* ---- as a job -------------------------------------------------------------------------------------------- */

/* A script that the job stores, or a function that it has called. */
struct used_script {
    char sha[SHA1_TEXT_SIZE + 1];
    struct slice function, text; /* One of them has data. Both last as long as the job. */
    enum scripts_queue which;
};

struct eval_script_job {
    struct script_machine *machine;
    struct eval_script_run run;
    struct eval whole; /* A copy of the running script's command, which outlives the job's stack. */
    struct buf *used;  /* struct used_script */
    uint64_t text_count, text_size;
    struct buf *text, *outline;
};

static struct eval_script_job *scripts_of(struct eval_job *state)
{
    struct eval *job = state->write_set.job;
    if (state->scripts != NULL) return state->scripts;
    /* task_alloc() could end the job, which must not happen while its write set is entered. */
    struct eval_script_job *scripts = arena_alloc(&job->task->arena, sizeof *scripts);
    struct script_machine *spare = distributed_take_spare(&job->shard->distributed.spare_machines);
    *scripts = (struct eval_script_job){.machine = spare != NULL ? spare : script_create(),
                                        .used = task_buf(job),
                                        .text = task_buf(job),
                                        .outline = task_buf(job)};
    job->shard->jobs.script_count++;
    job->shard->distributed.script_count += state->planner != NULL;
    state->scripts = scripts;
    /* A participant runs only lock scripts (operation_run.c), which do not call TIME, and it could not restart. */
    if (job->session->kind != SESSION_PARTICIPANT) job_order_time(job->job);
    return scripts;
}

void eval_script_close_job(struct eval_job *state, bool is_final)
{
    struct eval_script_job *scripts = state->scripts;
    if (scripts == NULL) return;
    struct jobs *jobs = &state->write_set.job->shard->jobs;
    struct distributed *distributed = &state->write_set.job->shard->distributed;
    if (state->planner != NULL && scripts->run.whole == NULL &&
        script_size(scripts->machine) <= SPARE_SIZE_MAX) {
        buf_append(&distributed->spare_machines, &scripts->machine, sizeof(void *));
    } else {
        for (void *memory; (memory = script_detach(scripts->machine)) != NULL;)
            arena_free_later(memory, &jobs->to_free);
        script_destroy(scripts->machine);
    }
    distributed->script_count -= state->planner != NULL;
    if (scripts->run.whole != NULL) eval_script_close(&scripts->run, is_final);
    jobs->script_count--;
}

void eval_script_open_job(struct eval_job *state)
{
    struct eval *job = state->write_set.job;
    int64_t key_count = 0;
    (void)scripts_of(state); /* SCRIPT KILL applies from now on. */
    /* The script reports a wrong count. */
    if (!slice_int64(job->args[2], &key_count) || key_count > job->count - 3) key_count = 0;
    /* Locking the declared keys from the start spares most scripts a conflict. It also orders the script's time after
     * all changes of these keys. */
    for (int64_t i = 0; i < key_count; i++) {
        job_declare(job->job, job->database, job->args[3 + i]);
        job_exit_if_aborted(job->job);
        task_work(job, 1);
    }
}

static struct used_script *used_at(const struct eval_script_job *scripts, uint64_t at)
{
    if (scripts == NULL || at >= scripts->used->size / sizeof(struct used_script)) return NULL;
    return (struct used_script *)(void *)scripts->used->data + at;
}

static struct used_script *find_used(const struct eval_script_job *scripts, const char *sha,
                                     struct slice function)
{
    struct used_script *used = NULL;
    for (uint64_t at = 0; (used = used_at(scripts, at)) != NULL; at++) {
        if (strcmp(used->sha, sha) == 0 && slice_equal(used->function, function)) break;
    }
    return used;
}

static void note_used(struct eval_script_job *scripts, const struct eval_script *script,
                      enum scripts_queue which)
{
    struct used_script used = {
        .function = script->call.function, .text = script->text, .which = which};
    struct used_script *known = find_used(scripts, script->call.sha, used.function);
    if (known != NULL && which == SCRIPTS_LOADED) known->which = which;
    if (known != NULL) return;
    if (!is_library(script)) {
        if (used.text.data == NULL || scripts->text_count == PENDING_COUNT_MAX ||
            scripts->text_size >= PENDING_SIZE_MAX)
            return;
        scripts->text_count++;
        scripts->text_size += used.text.size;
    }
    memcpy(used.sha, script->call.sha, sizeof used.sha);
    buf_append(scripts->used, &used, sizeof used);
}

/* Once FUNCTION LOAD or DELETE is acknowledged, the old code must not change anything. */
bool eval_script_is_replaced(struct eval_job *state)
{
    const struct used_script *used = NULL;
    if (state->changes_libraries) return false; /* Since then, it has had the lock of their list. */
    for (uint64_t at = 0; (used = used_at(state->scripts, at)) != NULL; at++) {
        char sha[SHA1_TEXT_SIZE + 1];
        uint32_t flags = 0;
        if (used->function.data != NULL &&
            (!libraries_find_function(state->write_set.job, used->function, sha, &flags) ||
             strcmp(sha, used->sha) != 0))
            return true;
    }
    return false;
}

static void note_flush(struct eval *part)
{
    struct eval_job *state = eval_job_of(part);
    struct eval_script_job *scripts = state->scripts;
    const struct used_script *used = NULL;
    uint64_t count = 0;
    if (!cmd_script_flush_fits(part, "ERR SCRIPT FLUSH only support SYNC|ASYNC option")) return;
    state->flushes_scripts = true;
    eval_ok(part);
    if (scripts == NULL) return;

    for (uint64_t at = 0; (used = used_at(scripts, at)) != NULL; at++) {
        if (used->function.data != NULL) *used_at(scripts, count++) = *used;
    }
    scripts->used->size = count * sizeof *used;
    scripts->text_count = scripts->text_size = 0;
}

void eval_script_change_in_job(struct eval *part)
{
    struct eval_job *state = eval_job_of(part);
    if ((subcommand_flags(part->command, part->args, part->count) & SUBCOMMAND_FLUSHES_SCRIPTS) !=
        0) {
        note_flush(part);
        return;
    }
    write_set_run(part, eval_part_run);
    /* The functions that have run so far must still be those of the shard. Later ones may be the job's own. */
    if (eval_script_is_replaced(state)) task_exit(state->write_set.job, TASK_WAITS);
    state->changes_libraries |= part->wrote;
}

void eval_script_check_size(const struct eval_job *state)
{
    /* A flush needs room in the job's log entry, and a roll forward would show half of a library. */
    if ((state->flushes_scripts || state->changes_libraries) &&
        (state->write_set.is_large || state->write_set.effect_count > COMMAND_EFFECTS_MAX / 2))
        task_fail(
            state->write_set.job,
            "TOOBIG a transaction across shards that changes functions or flushes scripts "
            "makes too many changes in shard 0: nothing was changed, send that command separately");
}

bool eval_script_exists(struct eval *eval, const char *sha)
{
    if (eval->write_set != NULL) {
        const struct eval_job *state = eval_job_of(eval);
        if (find_used(state->scripts, sha, (struct slice){0}) != NULL) return true;
        if (state->flushes_scripts) return false;
    }
    return scripts_find(eval, sha).exists;
}

bool eval_script_changes_at_commit(const struct eval_job *state)
{
    const struct used_script *used = NULL;
    for (uint64_t at = 0; (used = used_at(state->scripts, at)) != NULL; at++) {
        if (used->which == SCRIPTS_LOADED) return true;
    }
    return state->flushes_scripts;
}

void eval_script_store_all(struct eval_job *state)
{
    const struct used_script *used = NULL;
    if (state->flushes_scripts) scripts_flush(state->write_set.job);
    for (uint64_t at = 0; (used = used_at(state->scripts, at)) != NULL; at++) {
        store_script(state->write_set.job, used->which,
                     &(struct eval_script){.call.sha = used->sha, .text = used->text});
    }
}

/* Copies the source, which a pause would invalidate. False: as eval_value(). */
static bool read_text(struct eval *eval, struct eval_script_job *scripts,
                      const struct eval_script *script)
{
    struct slice text = script->text;
    const struct used_script *pending = find_used(scripts, script->call.sha, (struct slice){0});
    if (text.data == NULL && pending != NULL && !is_library(script)) text = pending->text;
    if (text.data == NULL && !stored_text(eval, script, &text)) return false;
    scripts->text->size = scripts->outline->size = 0;
    buf_append(scripts->text, text.data, text.size);
    task_release_values(eval);
    return true;
}

/* Compiles @script in the job's machine, and runs it if @which is SCRIPTS_SEEN. True if it compiles. */
static bool run_in_job(struct eval *eval, const struct eval_script *script,
                       enum scripts_queue which)
{
    struct eval_job *state = eval_job_of(eval);
    struct eval_script_job *scripts = scripts_of(state);
    struct eval_script_run *run = &scripts->run;
    struct eval *whole = &scripts->whole;
    const struct eval_mark mark = eval_here(eval);
    uint32_t flags = 0;
    enum script_end end = SCRIPT_DONE;
    bool is_compiled = script_is_compiled(scripts->machine, script->call.sha, is_library(script),
                                          &flags);
    if (!is_compiled && !read_text(eval, scripts, script)) return false;
    *whole = *eval;
    *run = (struct eval_script_run){.whole = whole,
                                    .write_set = eval->write_set,
                                    .begun_ms = job_age_ms(eval->write_set->job->job),
                                    .kill_count = eval->shard->jobs.kill_count};
    write_set_leave(eval->write_set);
    if (!is_compiled) {
        end = compile(scripts->machine, run, script->call.sha, buf_slice(scripts->text),
                      is_library(script) ? scripts->outline : NULL, eval->out);
        is_compiled = end == SCRIPT_DONE;
    }
    if (is_compiled && which == SCRIPTS_SEEN) end = execute(scripts->machine, whole, run, script);
    write_set_enter(eval->write_set);
    *eval = *whole;
    if (end <= SCRIPT_FAILED) {
        buf_append(&state->messages, run->messages.data, run->messages.size);
        if (is_compiled && !script->is_builtin) note_used(scripts, script, which);
    } else {
        if (end == SCRIPT_NO_MEMORY)
            report_limit(eval, run->refusal != NULL ? "was ended by memory-limit"
                                                    : "was ended by script-memory-limit");
        eval_rollback(eval, &mark);
        if (eval->whole == NULL || !eval->overflows) reply_aborted(eval, run, end);
        /* Any reason to stop a script also fails a transaction that writes. */
        if (eval->whole != NULL && eval->failure == EVAL_NO_FAILURE && run->refusal != NULL) {
            eval->failure = EVAL_REJECTED;
            (void)snprintf(state->write_set.failure, sizeof state->write_set.failure, "%s",
                           run->refusal);
        }
    }
    eval_script_close(run, true);
    run->whole = NULL;
    return is_compiled;
}

void eval_script_load_at_commit(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    const struct eval_script script = {.call.sha = sha, .text = eval->args[2]};
    if (!cmd_script_text_fits(eval, script.text.size)) return;
    sha1_text(script.text, sha);
    if (run_in_job(eval, &script, SCRIPTS_LOADED)) resp_put_text(eval->out, sha);
}

void eval_script_run(struct eval *eval, const struct eval_script *script)
{
    if (eval->write_set != NULL) {
        (void)run_in_job(eval, script, SCRIPTS_SEEN); /* Any error is in the reply. */
    } else if (eval->count > INLINE_ARGS_MAX && eval->whole == NULL &&
               write_set_may_promote(eval)) {
        write_set_promote(eval);
    } else {
        run_inline(eval, script);
    }
}

static void run_slice(struct eval *eval)
{
    struct head_task *head = &eval->session->head.task;
    CHECK(eval_job_resume(eval));
    if (head->job == NULL || job_age_ms(head->job) <= WARN_AFTER_MS) return;
    if (!head->is_logged)
        log_warning(eval, "has been running for a second (use SCRIPT KILL to stop it)");
    head->is_logged = true;
    report_to_doctor(eval, false);
}

static bool may_begin_job(struct eval *eval)
{
    const bool is_distributed = distributed_is_promoted(&eval->session->head);
    return job_admission_request(eval,
                                 is_distributed ? JOB_POOL_DISTRIBUTED_SCRIPTS : JOB_POOL_SCRIPTS);
}

bool eval_script_resume_job(struct eval *eval)
{
    const struct head_task *head = &eval->session->head.task;
    const struct shard *shard = eval->shard;
    if (!write_set_is_promoted(eval)) return false;
    const uint64_t limit_ms = shard->config->script_time_ms;
    if (head->kill_count != shard->jobs.kill_count) {
        job_drop(head->job);
        eval_error(eval, EVAL_SCRIPT_KILLED_TEXT);
    } else if (head->job != NULL && job_age_ms(head->job) > limit_ms) {
        job_drop(head->job);
        report_limit(eval, "was ended by script-time-limit");
        eval_errorf(eval,
                    "TOOBIG the script ran for more than %" PRIu64
                    " ms (script-time-limit): nothing was changed",
                    limit_ms);
    } else if (head->job != NULL || may_begin_job(eval)) {
        run_slice(eval);
    }
    return true;
}

bool eval_script_kill(struct shard *shard)
{
    if (shard->jobs.script_count == 0) return false;
    shard->jobs.kill_count++;
    lock_waiter_dispatch_all(shard);
    shard->core->more = true;
    return true;
}
