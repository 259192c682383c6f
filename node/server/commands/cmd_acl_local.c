/* cmd_acl_local.c - changes of the users that stay on this node: ACL LOAD and SAVE, and in redis-server mode all
 * others. See node/acl/users.h. */
#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/engine/eval.h"
#include "node/replication/bus/channel.h"
#include "node/replication/forwarding/proxy.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_acl.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router.h"

#define TIMEOUT_MS 30000u
#define NO_FILE_TEXT                                                                               \
    "ERR This Redis instance is not configured to use an ACL file. Start it with aclfile, or add " \
    "user directives to redis.conf"

void cmd_acl_resolve_sessions(struct core *core)
{
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        (void)login_resolve(core, proxy); /* The origin node closes the connection. */
    }
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        const uint64_t rules_hash = session->login->rules_hash;
        if (!login_resolve(core, session)) access_disconnect(core, session);
        access_follow_user(core, session, rules_hash);
    }
    channel_refresh_logins(core);
    router_recall(core);
    core->more = true;
}

/* ---- stored users ---------------------------------------------------------------------------------------- */

/* False if the command waits, or has failed. Call after the change, which a retry must not repeat. */
static bool are_drops_durable(struct eval *eval)
{
    const struct core *core = eval->core;
    const struct users *users = core->users;
    struct head_acks *wait = &eval->session->head.acks;
    if (!users->is_single || (!users->has_drops && users->saved == users->version)) return true;
    if (!wait->is_begun) wait->until_ms = core->now_ms + TIMEOUT_MS;
    wait->is_begun = true;
    if (eval_defer_local(eval, core->now_ms < wait->until_ms, WAIT_COMMIT)) return false;
    return eval_error(eval, "UNCERTAIN the change is in force, but a restart may bring back users "
                            "that the data directory has stored: check the disk");
}

static bool is_applied(const struct eval *eval)
{
    return eval->session->head.acks.is_begun;
}

/* ---- SETUSER and DELUSER in redis-server mode ------------------------------------------------------------ */

struct user *cmd_acl_local_prepare(struct eval *eval, struct slice name, const struct slice *rules,
                                   uint32_t count)
{
    char message[RULES_MESSAGE_SIZE];
    const struct users *users = eval->core->users;
    const struct user *before = users_find(users, name);
    struct user *after = rules_apply(users->words, name, before, rules, count, message);
    if (after == NULL) {
        eval_errorf(eval, "ERR %s", message);
    } else if (!users_have_capacity(users, before, after)) {
        eval_error(eval, "TOOBIG a server must not exceed 4096 users or 3 MiB of rules in total");
        user_destroy(after);
        after = NULL;
    }
    return after;
}

void cmd_acl_local_put(struct eval *eval, struct user *user, struct slice plain)
{
    struct core *core = eval->core;
    /* As in Redis, a client that sets its own user's password stays authenticated. */
    if (plain.data != NULL &&
        users_find(core->users, slice_text(user->name)) == eval->session->user) {
        struct password password;
        password_sha256(plain, &password);
        login_claim(eval->session, &password);
    }
    /* The user default cannot be deleted, so this is how its stored password is removed. */
    if (strcmp(user->name, USER_DEFAULT) == 0 &&
        slice_equal(buf_slice(&user->rules), buf_slice(&core->users->open->rules)))
        users_drop_stored(core->users, USER_DEFAULT);

    if (core->net->keep_secret != NULL) core->net->keep_secret(core->net->context);
    users_put(core->users, user);
    cmd_acl_resolve_sessions(core);
}

void cmd_acl_local_setuser(struct eval *eval)
{
    if (!is_applied(eval)) {
        struct slice plain = {0};
        struct user *user = cmd_acl_local_prepare(eval, eval->args[2], eval->args + 3,
                                                  eval->count - 3);
        if (user == NULL) return;
        for (uint32_t i = 3; i < eval->count; i++) {
            const struct slice rule = eval->args[i];
            if (rule.size > 0 && rule.data[0] == '>')
                plain = slice_of(rule.data + 1, rule.size - 1);
        }
        cmd_acl_local_put(eval, user, plain);
    }
    if (are_drops_durable(eval)) eval_ok(eval);
}

void cmd_acl_local_deluser(struct eval *eval)
{
    uint64_t *count = &eval->session->head.acks.index;
    if (!is_applied(eval)) {
        for (uint32_t at = 2; at < eval->count; at++) {
            if (!slice_equal(eval->args[at], slice_text(USER_DEFAULT))) continue;
            eval_error(eval, ACL_KEEPS_DEFAULT_TEXT);
            return;
        }
        *count = 0;
        for (uint32_t at = 2; at < eval->count; at++)
            *count += users_remove(eval->core->users, eval->args[at]);
        cmd_acl_resolve_sessions(eval->core);
    }
    if (are_drops_durable(eval)) resp_put_int(eval->out, (int64_t)*count);
}

/* ---- LOAD and SAVE --------------------------------------------------------------------------------------- */

enum err cmd_acl_apply_file(struct core *core, struct slice file, char *message)
{
    const enum err err = users_load(core->users, file, core->config->requirepass, message);
    if (err == OK) cmd_acl_resolve_sessions(core);
    return err;
}

/* Returns true once the host has read or written the file. */
static bool use_file(struct eval *eval, bool is_save)
{
    char message[ERR_MESSAGE_SIZE];
    const struct core *core = eval->core;
    const struct net *net = core->net;
    struct head_acks *wait = &eval->session->head.acks;
    if (is_applied(eval)) return true;
    if (core->config->acl_file[0] == 0 || (is_save ? net->save_users : net->load_users) == NULL) {
        return eval_error(eval,
                          core->users->is_single
                              ? NO_FILE_TEXT
                              : "ERR this node has no option aclfile: its users are in the log");
    }
    if (core->users->is_single && !cmd_acl_is_ready(eval)) return false;

    if (wait->until_ms == 0) wait->until_ms = core->now_ms + TIMEOUT_MS;
    const enum err err = (is_save ? net->save_users : net->load_users)(net->context, &wait->ticket,
                                                                       message);
    if (err != ERR_AGAIN) return err == OK || eval_errorf(eval, "ERR %s", message);
    if (eval_defer_local(eval, core->now_ms < wait->until_ms, WAIT_DISK_READ)) return false;
    return eval_errorf(eval,
                       "ERR aclfile could not be %s within %u s, so %s: check its file system, and "
                       "retry",
                       is_save ? "written" : "read", TIMEOUT_MS / 1000,
                       is_save ? "it may have the old users or the new ones"
                               : "the users are unchanged");
}

void cmd_acl_load(struct eval *eval)
{
    if (use_file(eval, false) && are_drops_durable(eval)) eval_ok(eval);
}

void cmd_acl_save(struct eval *eval)
{
    struct users *users = eval->core->users;
    if (!users->is_single && eval->core->config->acl_file[0] == 0) {
        eval_ok(eval); /* Every change was durable when it was acknowledged. */
    } else if (!users->is_single) {
        eval_error(eval, "ERR aclfile was not written: users from ACL SETUSER are replicated and "
                         "already durable, and kvctl doctor lists those that the file lacks");
    } else if (use_file(eval, true)) {
        users_drop_stored(users, NULL); /* The file has them now. */
        if (are_drops_durable(eval)) eval_ok(eval);
    }
}
