/* cmd_function.c - FCALL, and FUNCTION, which runs as a task. */
#include "node/commands/script_cache/libraries.h"
#include "node/commands/script_cache/scripts.h"
#include "node/engine/jobs/job.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/shard.h"
#include "node/runtime/glob.h"
#include "node/transactions/scripting/cmd_script.h"
#include "node/transactions/scripting/eval_script.h"
#include "node/types/rdb_function.h"

#define ENGINE "LUA"
#define TEXT(slice) (int)((slice).size < 128 ? (slice).size : 128), (const char *)(slice).data

void cmd_fcall(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    int64_t key_count = 0;
    struct eval_script script = {.call = {.sha = sha, .function = eval->args[1]}};
    if (eval_script_resume_job(eval)) return;
    if (!libraries_find_function(eval, eval->args[1], sha, &script.flags)) {
        eval_error(eval, "ERR Function not found");
    } else if (!slice_int64(eval->args[2], &key_count)) {
        eval_error(eval, "ERR Bad number of keys provided");
    } else if (cmd_script_arguments(eval, key_count, &script.call)) {
        eval_script_run(eval, &script);
    }
}

/* ---- changes --------------------------------------------------------------------------------------------- */

/* From here on the task must not pause. */
static struct libraries begin_loading(struct eval *eval)
{
    const struct libraries libraries = libraries_read(eval);
    if (eval->whole == NULL || eval->write_set != NULL)
        eval->shard->work.work_left = WORK_TRANSACTION_UNITS;
    return libraries;
}

/* @library borrows @code. False after an error reply, or if eval.overflows is set. */
static bool load(struct eval *eval, struct slice code, struct buf *outline, struct library *library)
{
    char sha[SHA1_TEXT_SIZE + 1];
    if (!cmd_script_text_fits(eval, code.size)) return false;
    sha1_text(code, sha);
    outline->size = 0;
    if (!eval_script_load(eval, sha, code, outline)) return false;
    *library = libraries_make(sha, code, task_copy(eval, buf_slice(outline)));
    return true;
}

static void drop_all(const struct libraries *libraries)
{
    for (uint64_t at = 0; libraries_at(libraries, at) != NULL; at++)
        libraries_at(libraries, at)->is_dropped = true;
}

static void reply_arity_error(struct eval *eval)
{
    eval_errorf(
        eval, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try FUNCTION HELP.",
        TEXT(eval->args[1]));
}

/* Cluster clients send a library to every master, and all masters share one set of libraries. */
static bool is_repeated(const struct eval *eval, const struct library *old,
                        const struct library *library)
{
    return eval->shard->is_sharded && old != NULL && strcmp(old->sha, library->sha) == 0;
}

void cmd_function_load(struct eval *eval)
{
    struct library library;
    for (uint32_t at = 2; at + 1 < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "replace")) continue;
        eval_errorf(eval, "ERR Unknown option given: %.*s", TEXT(eval->args[at]));
        return;
    }
    struct libraries libraries = begin_loading(eval);
    if (!load(eval, eval->args[eval->count - 1], task_buf(eval), &library)) return;
    struct library *old = libraries_find(&libraries, library.name);
    if (old != NULL && eval->count == 3 && !is_repeated(eval, old, &library)) {
        eval_errorf(eval, "ERR Library '%.*s' already exists", TEXT(library.name));
        return;
    }
    /* Applications reload their libraries at every start, so identical code is not written again. */
    if (old == NULL || strcmp(old->sha, library.sha) != 0) {
        if (old != NULL) old->is_dropped = true;
        libraries_add(&libraries, &library);
        libraries_write(eval, &libraries);
    }
    resp_put_bulk(eval->out, library.name);
}

void cmd_function_delete(struct eval *eval)
{
    const struct libraries libraries = libraries_read(eval);
    struct library *library = libraries_find(&libraries, eval->args[2]);
    if (library == NULL) task_fail(eval, "ERR Library not found");
    library->is_dropped = true;
    libraries_write(eval, &libraries);
    eval_ok(eval);
}

void cmd_function_flush(struct eval *eval)
{
    if (eval->count > 3) {
        reply_arity_error(eval);
    } else if (cmd_script_flush_fits(eval, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option")) {
        const struct libraries libraries = libraries_read(eval);
        drop_all(&libraries);
        libraries_write(eval, &libraries);
        eval_ok(eval);
    }
}

void cmd_function_restore(struct eval *eval)
{
    const struct slice policy = eval->count > 3 ? eval->args[3] : slice_text("append");
    const bool replaces = slice_equal_fold(policy, "replace");
    const struct rdb_scratch room = {.value = task_buf(eval), .size_max = SCRIPTS_TEXT_SIZE_MAX};
    struct rdb_functions payload;
    struct library library;
    struct slice code;
    if (eval->count > 4) {
        reply_arity_error(eval);
        return;
    }
    if (!replaces && !slice_equal_fold(policy, "append") && !slice_equal_fold(policy, "flush")) {
        task_fail(eval, "ERR Wrong restore policy given, value should be either FLUSH, APPEND or "
                        "REPLACE.");
    }
    if (eval->args[2].size > LIBRARIES_SIZE_MAX + 64 * KIB)
        task_fail(eval, "TOOBIG the code of all libraries must not exceed 2 MiB");
    struct libraries libraries = begin_loading(eval);
    struct buf *outline = task_buf(eval);
    if (slice_equal_fold(policy, "flush")) drop_all(&libraries);
    for (rdb_function_begin(&payload, eval->args[2]); rdb_function_next(&payload, &room, &code);) {
        if (!load(eval, task_copy(eval, code), outline, &library)) return;
        struct library *old = libraries_find(&libraries, library.name);
        if (is_repeated(eval, old, &library)) continue;
        if (old != NULL && (!replaces || old->code.data != NULL)) {
            eval_errorf(eval, "ERR Library %.*s already exists", TEXT(library.name));
            return;
        }
        if (old != NULL) old->is_dropped = true;
        libraries_add(&libraries, &library);
    }
    if (payload.error != NULL) task_fail(eval, payload.error);
    libraries_write(eval, &libraries);
    eval_ok(eval);
}

/* ---- introspection --------------------------------------------------------------------------- */

void cmd_function_dump(struct eval *eval)
{
    const struct libraries libraries = libraries_read(eval);
    struct buf *payload = task_buf(eval);
    for (uint64_t at = 0; libraries_at(&libraries, at) != NULL; at++)
        rdb_function_write(payload, libraries_code(eval, libraries_at(&libraries, at)));
    rdb_function_seal(payload);
    resp_put_bulk(eval->out, buf_slice(payload));
}

static void put_function(struct eval *eval, const struct library_function *function)
{
    resp_put_map(eval->out, 3, eval->protocol);
    resp_put_text(eval->out, "name");
    resp_put_bulk(eval->out, function->name);
    resp_put_text(eval->out, "description");
    if (function->description.data != NULL) {
        resp_put_bulk(eval->out, function->description);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
    resp_put_text(eval->out, "flags");
    const uint32_t flags = function->flags % SCRIPT_UNDECLARED;
    resp_put_set(eval->out, (uint64_t)__builtin_popcount(flags), eval->protocol);
    for (uint32_t flag = 1; flag <= flags; flag *= 2) {
        if ((flags & flag) != 0) resp_put_simple(eval->out, script_flag_name(flag));
    }
}

static void put_library(struct eval *eval, const struct library *library, bool with_code)
{
    struct library_function function;
    resp_put_map(eval->out, with_code ? 4 : 3, eval->protocol);
    resp_put_text(eval->out, "library_name");
    resp_put_bulk(eval->out, library->name);
    eval_field(eval, "engine", ENGINE);
    resp_put_text(eval->out, "functions");
    resp_put_array(eval->out, libraries_function_count(library));
    for (struct slice rest = library->functions; libraries_next_function(&rest, &function);)
        put_function(eval, &function);
    task_work(eval, library->outline.size / 8);
    if (!with_code) return;
    const struct slice code = libraries_code(eval, library);
    resp_put_text(eval->out, "library_code");
    resp_put_bulk(eval->out, code);
}

/* Marks libraries whose name does not match @pattern (case-insensitive) as dropped. Returns how many remain. */
static uint64_t filter_libraries(struct eval *eval, const struct libraries *libraries,
                                 const struct slice *pattern)
{
    struct buf *name = task_buf(eval);
    struct library *library = NULL;
    uint64_t count = 0;
    for (uint64_t at = 0; (library = libraries_at(libraries, at)) != NULL; at++) {
        name->size = 0;
        for (uint64_t i = 0; pattern != NULL && i < library->name.size; i++) {
            const uint8_t byte = library->name.data[i];
            buf_u8(name, byte >= 'A' && byte <= 'Z' ? byte | 32 : byte);
        }
        buf_u8(name, 0);
        library->is_dropped = pattern != NULL && !glob_match_fold(*pattern, (char *)name->data);
        count += !library->is_dropped;
        task_work(eval, pattern != NULL ? pattern->size : 1);
    }
    return count;
}

void cmd_function_list(struct eval *eval)
{
    bool with_code = false;
    const struct slice *pattern = NULL;
    for (uint32_t at = 2; at < eval->count; at++) {
        if (!with_code && slice_equal_fold(eval->args[at], "withcode")) {
            with_code = true;
        } else if (pattern == NULL && slice_equal_fold(eval->args[at], "libraryname")) {
            if (++at == eval->count) task_fail(eval, "ERR library name argument was not given");
            pattern = &eval->args[at];
            if (!eval_pattern_fits(eval, *pattern)) return;
        } else {
            eval_errorf(eval, "ERR Unknown argument %.*s", TEXT(eval->args[at]));
            return;
        }
    }
    const struct libraries libraries = libraries_read(eval);
    resp_put_array(eval->out, filter_libraries(eval, &libraries, pattern));
    for (uint64_t at = 0; libraries_at(&libraries, at) != NULL; at++) {
        const struct library *library = libraries_at(&libraries, at);
        if (!library->is_dropped) put_library(eval, library, with_code);
    }
}

/* Replies with the longest-running function. */
static void put_running(struct eval *eval)
{
    const struct jobs *jobs = &eval->shard->jobs;
    const struct job *oldest = NULL;
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (job_eval(jobs->list[i])->command->function == cmd_fcall &&
            (oldest == NULL || job_age_ms(jobs->list[i]) > job_age_ms(oldest)))
            oldest = jobs->list[i];
    }
    if (oldest == NULL) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    const struct eval *call = job_eval(oldest);
    /* A restricted user must not see the keys and arguments of the call. */
    const uint32_t count = eval->session->is_unrestricted ? call->count : 2;
    resp_put_map(eval->out, 3, eval->protocol);
    resp_put_text(eval->out, "name");
    resp_put_bulk(eval->out, call->args[1]);
    resp_put_text(eval->out, "command");
    resp_put_command(eval->out, call->args, count);
    eval_field_int(eval, "duration_ms", job_age_ms(oldest));
}

void cmd_function_stats(struct eval *eval)
{
    const struct libraries libraries = libraries_read(eval);
    uint64_t count = 0;
    uint64_t functions = 0;
    for (; libraries_at(&libraries, count) != NULL; count++)
        functions += libraries_function_count(libraries_at(&libraries, count));
    resp_put_map(eval->out, 2, eval->protocol);
    resp_put_text(eval->out, "running_script");
    put_running(eval);
    resp_put_text(eval->out, "engines");
    resp_put_map(eval->out, 1, eval->protocol);
    resp_put_text(eval->out, ENGINE);
    resp_put_map(eval->out, 2, eval->protocol);
    eval_field_int(eval, "libraries_count", count);
    eval_field_int(eval, "functions_count", functions);
}
