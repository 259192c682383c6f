/* cmd_script.c - EVAL, EVALSHA and SCRIPT. */
#include "node/transactions/scripting/cmd_script.h"

#include <inttypes.h>

#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/commands/script_cache/libraries.h"
#include "node/commands/script_cache/lock_scripts.h"
#include "node/commands/script_cache/scripts.h"
#include "node/engine/shard.h"
#include "node/transactions/scripting/eval_script.h"
#include "raft/replica.h"

bool cmd_script_arguments(struct eval *eval, int64_t key_count, struct script_call *call)
{
    if (key_count < 0) return eval_error(eval, "ERR Number of keys can't be negative");
    if (key_count > (int64_t)eval->count - 3)
        return eval_error(eval, "ERR Number of keys can't be greater than number of args");
    call->keys = eval->args + 3;
    call->key_count = (uint32_t)key_count;
    call->args = call->keys + key_count;
    call->arg_count = eval->count - 3 - call->key_count;
    call->protocol = eval->protocol;
    return true;
}

bool cmd_script_flush_fits(struct eval *eval, const char *error)
{
    if (eval->count == 2) return true;
    const struct slice mode = eval->args[2];
    return (eval->count == 3 &&
            (slice_equal_fold(mode, "sync") || slice_equal_fold(mode, "async"))) ||
           eval_error(eval, error);
}

bool cmd_script_text_fits(struct eval *eval, uint64_t size)
{
    const uint64_t units = size / WORK_SHA1_BYTES_PER_UNIT;
    work_charge(&eval->shard->work, units / WORK_UNITS_PER_COMMAND);
    if (eval->whole != NULL) work_charge_units(&eval->shard->work, units);
    if (size <= SCRIPTS_TEXT_SIZE_MAX) return true;
    return eval_errorf(eval,
                       "TOOBIG a script or library must not exceed %u bytes, got %" PRIu64
                       ": pass data as arguments",
                       SCRIPTS_TEXT_SIZE_MAX, size);
}

/* Copies @given to @sha in lowercase. False if the length is wrong. */
static bool read_sha(struct slice given, char sha[SHA1_TEXT_SIZE + 1])
{
    if (given.size != SHA1_TEXT_SIZE) return false;
    for (uint32_t i = 0; i < SHA1_TEXT_SIZE; i++) {
        const uint8_t byte = given.data[i];
        sha[i] = (char)(byte >= 'A' && byte <= 'Z' ? byte + 32 : byte);
    }
    sha[SHA1_TEXT_SIZE] = 0;
    return true;
}

static bool read_call(struct eval *eval, struct script_call *call)
{
    int64_t key_count = 0;
    return eval_int(eval, 2, &key_count) && cmd_script_arguments(eval, key_count, call);
}

/* In a shebang line, this substring is either the flag or an error that prevents the script from running. */
static bool declares_no_writes(struct slice text)
{
    const char *flag = script_flag_name(SCRIPT_NO_WRITES);
    if (text.size < 2 || memcmp(text.data, "#!", 2) != 0) return false;
    const uint8_t *end = memchr(text.data, '\n', text.size);
    return end != NULL && memmem(text.data, (size_t)(end - text.data), flag, strlen(flag)) != NULL;
}

bool cmd_script_has_no_writes(struct eval *eval)
{
    struct script_machine *machine = eval->shard->machine;
    char sha[SHA1_TEXT_SIZE + 1];
    uint32_t flags = 0;
    if (eval->command->script == SCRIPT_BY_TEXT) return declares_no_writes(eval->args[1]);
    if (eval->command->script == SCRIPT_BY_FUNCTION)
        return libraries_find_function(eval, eval->args[1], sha, &flags) &&
               (flags & SCRIPT_NO_WRITES) != 0;
    if (!read_sha(eval->args[1], sha)) return false;
    if (machine != NULL && script_is_compiled(machine, sha, false, &flags))
        return (flags & SCRIPT_NO_WRITES) != 0;
    const struct item item = scripts_find(eval, sha);
    return item.has_value && !item.is_packed && declares_no_writes(item.value);
}

/* @name is GET, DEL, SET or PEXPIRE. */
static bool permits(const struct eval *eval, const char *name, struct slice key, uint64_t *steps)
{
    const struct slice args[] = {slice_text(name), key, slice_text("0")};
    const struct command *command = command_find(args[0]);
    const uint32_t count = command_arity_fits(command, 2) ? 2 : 3;
    return access_check(eval->core->catalog, eval->session->user, eval->selected, command, args,
                        count, steps)
               .reason == DENIAL_NONE;
}

static bool permits_lock_script(const struct eval *eval, const struct lock_script *lock,
                                const struct script_call *call)
{
    uint64_t steps = 0;
    for (uint32_t i = 0; i < call->key_count; i++) {
        if (!permits(eval, "get", call->keys[i], &steps)) return false;
        if (lock->write != NULL && !permits(eval, lock->write, call->keys[i], &steps)) return false;
    }
    return call->key_count > 0;
}

/* A lock script runs wherever it did before release 0.5. See lock_script.write. */
static void admit_lock_script(const struct eval *eval, struct eval_script *script)
{
    if (eval->session->is_unrestricted && !replica_nospace(eval->shard->replica)) return;
    const struct lock_script *lock = lock_scripts_find(script->call.sha);
    if (lock == NULL) return;
    script->is_authorized = permits_lock_script(eval, lock, &script->call);
    script->keeps_lock = lock->write != NULL && strcmp(lock->write, "pexpire") == 0;
}

void cmd_eval(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    struct eval_script script = {.call.sha = sha, .text = eval->args[1]};
    if (eval_script_resume_job(eval) || !read_call(eval, &script.call)) return;
    if (!cmd_script_text_fits(eval, script.text.size)) return;
    if (script.text.size == 0) script.text = slice_text("");
    sha1_text(script.text, sha);
    admit_lock_script(eval, &script);
    scripts_use(eval->core, sha);
    eval_script_run(eval, &script);
}

void cmd_evalsha(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    struct eval_script script = {.call.sha = sha};
    if (eval_script_resume_job(eval)) return;
    const bool is_sha = read_sha(eval->args[1], sha);
    if (is_sha && !read_call(eval, &script.call)) return;
    if (is_sha) admit_lock_script(eval, &script);
    if (is_sha && eval_script_exists(eval, sha)) {
        scripts_use(eval->core, sha);
        eval_script_run(eval, &script);
    } else if (is_sha && lock_scripts_find(sha) != NULL) {
        /* It is compiled under its own SHA-1, so that it never shadows the original text. */
        script.text = slice_text(lock_scripts_find(sha)->text);
        script.is_builtin = true;
        sha1_text(script.text, sha);
        eval_script_run(eval, &script);
    } else {
        eval_error(eval, SCRIPTS_UNKNOWN_TEXT);
    }
}

static bool exists(struct eval *eval, const char *sha)
{
    return lock_scripts_find(sha) != NULL || eval_script_exists(eval, sha);
}

/* False after an error reply, or if eval.overflows is set. */
static bool load(struct eval *eval, const char *sha, struct slice text)
{
    if (eval->whole == NULL) eval->shard->work.work_left = WORK_TRANSACTION_UNITS;
    if (!eval_script_load(eval, sha, text, NULL)) return false;
    /* With a full disk, a stored script still loads, so that clients can use it to delete keys. */
    const char *rejection = replica_nospace(eval->shard->replica)
                                ? shard_refusal(eval->shard, CMD_WRITE)
                                : NULL;
    if (rejection != NULL) return exists(eval, sha) || eval_error(eval, rejection);
    /* Only shard 0 decides which scripts are loaded (node/sharding/global/global.h). */
    const enum scripts_queue queue = eval->shard->id == 0 ? SCRIPTS_LOADED : SCRIPTS_SEEN;
    return scripts_add(eval, queue, sha, text) || lock_scripts_find(sha) != NULL ||
           eval_error(eval, SCRIPTS_FULL_TEXT);
}

void cmd_script_load(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    if (!cmd_script_text_fits(eval, eval->args[2].size)) return;
    sha1_text(eval->args[2], sha);
    if (load(eval, sha, eval->args[2])) resp_put_text(eval->out, sha);
}

void cmd_script_exists(struct eval *eval)
{
    char sha[SHA1_TEXT_SIZE + 1];
    resp_put_array(eval->out, eval->count - 2);
    for (uint32_t i = 2; i < eval->count; i++) {
        resp_put_int(eval->out, read_sha(eval->args[i], sha) && exists(eval, sha));
    }
}

/* redis-cli --ldb ignores the reply, and would then run the script with permanent effects. */
void cmd_script_debug(struct eval *eval)
{
    const struct slice mode = eval->args[2];
    if (eval->whole != NULL || session_is_proxy(eval->session)) {
        eval_error(eval, "ERR SCRIPT DEBUG must be called outside a transaction");
    } else if (slice_equal_fold(mode, "no")) {
        eval->session->debugs = false;
        eval_ok(eval);
    } else if (slice_equal_fold(mode, "yes") || slice_equal_fold(mode, "sync")) {
        eval->session->debugs = true;
        eval_error(eval, CMD_SCRIPT_DEBUGGER_TEXT);
    } else {
        eval_error(eval, "ERR Use SCRIPT DEBUG YES/SYNC/NO");
    }
}

void cmd_script_kill(struct eval *eval)
{
    if (eval_script_kill(eval->shard)) {
        eval_ok(eval);
    } else {
        eval_error(eval, "NOTBUSY No scripts in execution right now.");
    }
}

void cmd_script_flush(struct eval *eval)
{
    if (!cmd_script_flush_fits(eval, "ERR SCRIPT FLUSH only support SYNC|ASYNC option")) return;
    if (eval->shard->id != 0) {
        eval_error(eval, SCRIPTS_NESTED_TEXT);
        return;
    }
    scripts_flush(eval);
    eval_ok(eval);
}
