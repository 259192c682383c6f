/* cmd_acl_change.c - ACL SETUSER and DELUSER. See cmd_acl.h. */
#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/commands/barrier.h"
#include "node/commands/command.h"
#include "node/commands/multi/txn.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_acl.h"
#include "storage/base/mem.h"

#define NAMES_MAX 1024u                    /* The most users in one DELUSER. */
#define PLAIN_MAX (2 * USER_PASSWORDS_MAX) /* Passwords added or removed by one SETUSER. */

/* ---- on the client's node -------------------------------------------------------------------------------- */

static bool may_change(struct eval *eval, struct slice name)
{
    const struct user *user = users_find(eval->core->users, name);
    if (user == NULL || !user->is_configured) return true;
    return eval_errorf(eval,
                       "ERR the user '%.64s' comes from the option requirepass or aclfile: change "
                       "it there, on each node, and send SIGHUP",
                       user->name);
}

static bool is_plaintext(struct slice rule)
{
    return rule.size > 0 && (rule.data[0] == '>' || rule.data[0] == '<');
}

/* Returns false after an error reply, or if the command will be retried. */
static bool hash(struct eval *eval, struct slice plain, struct password *password)
{
    const enum passwords_state state = passwords_hash(eval->core->passwords, plain,
                                                      eval->core->now_ms, password);
    eval_defer_local(eval, state == PASSWORDS_WAITS, WAIT_AUTH);
    return state == PASSWORDS_FULL ? eval_error(eval, PASSWORDS_FULL_TEXT)
                                   : state == PASSWORDS_DONE;
}

/* A SETUSER whose passwords are being hashed. */
struct change {
    struct eval *eval;
    struct slice name;
    const struct user *user; /* NULL for a new user. */
    struct buf rules;        /* Length-prefixed rules. */
    uint32_t count;
    bool has_added;
    struct password added; /* The last password added. */
};

static void put_hash(struct change *change, bool is_added, const struct password *password)
{
    struct buf text = {0};
    buf_u8(&text, is_added ? '#' : '!');
    password_print(password, &text);
    buf_sized(&change->rules, buf_slice(&text));
    buf_close(&text);
    change->count++;
    change->has_added |= is_added;
    if (is_added) change->added = *password;
}

/* Emits one rule for each stored hash of this password: two nodes may have salted it concurrently. A new password
 * reuses the salt of the user's other passwords. Returns false like hash(). */
static bool hash_rule(struct change *change, struct slice rule)
{
    const struct slice plain = slice_of(rule.data + 1, rule.size - 1);
    const uint32_t count = change->count;
    struct password argon = {0};
    struct password sha;
    password_sha256(plain, &sha);
    passwords_salt(change->eval->core->passwords, change->name, argon.salt);
    for (uint32_t i = 0; change->user != NULL && i < change->user->password_count; i++) {
        const struct password *has = &change->user->passwords[i];
        if (has->is_argon) argon = *has;
        if (has->is_argon && !hash(change->eval, plain, &argon)) return false;
        if (password_equal(has, has->is_argon ? &argon : &sha))
            put_hash(change, rule.data[0] == '>', has);
    }
    if (change->count > count) return true;
    if (!hash(change->eval, plain, &argon)) return false;
    put_hash(change, rule.data[0] == '>', &argon);
    return true;
}

static bool hash_rules(struct change *change, const struct slice *rules, uint32_t count)
{
    uint32_t plain_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (i == RULES_COUNT_MAX || change->rules.size + rules[i].size > 2 * RULES_SIZE_MAX) {
            return eval_error(change->eval,
                              "ERR A user must not exceed 1024 rules or 16384 bytes of rules");
        }
        if (!is_plaintext(rules[i]) || rules[i].size > RULES_PASSWORD_SIZE_MAX + 1) {
            /* An overlong password is rejected before the command is forwarded. */
            buf_sized(&change->rules, rules[i]);
            change->count++;
        } else if (++plain_count > PLAIN_MAX) {
            return eval_error(change->eval, "ERR A user must not exceed 8 passwords");
        } else if (!hash_rule(change, rules[i])) {
            return false;
        }
    }
    return true;
}

/* An invalid rule may be a mistyped password, so it is rejected here and never sent to the leader. */
static void forward_to_leader(const struct change *change)
{
    struct eval *eval = change->eval;
    const struct slice name = change->name;
    const uint32_t count = change->count;
    char message[RULES_MESSAGE_SIZE];
    struct slice *args = mem_alloc((count + 3) * sizeof *args);
    struct reader reader = reader_of(buf_slice(&change->rules));
    args[0] = slice_text(ACL_CHANGE);
    args[1] = slice_text("SETUSER");
    args[2] = name;
    for (uint32_t i = 0; i < count; i++) args[3 + i] = reader_sized(&reader);
    struct user *after = rules_apply(eval->core->users->words, name, change->user, args + 3, count,
                                     message);
    if (after == NULL) {
        eval_errorf(eval, "ERR %s", message);
    } else {
        /* As in Redis, a client that sets its own user's password stays authenticated. */
        if (change->has_added && change->user == eval->session->user)
            login_claim(eval->session, &change->added);
        resp_put_command(&eval->core->successor, args, count + 3);
        barrier_add(eval->session, &eval->core->successor);
    }
    user_destroy(after);
    mem_free(args);
}

static bool is_ready(struct eval *eval)
{
    if (txn_is_open(eval->session) || session_is_proxy(eval->session)) {
        return eval_error(eval, "ERR users cannot change inside a transaction");
    }
    return cmd_acl_is_ready(eval);
}

static void set_user(struct eval *eval, struct slice name, const struct slice *rules,
                     uint32_t count)
{

    if (rules_name_error(name) != NULL) {
        eval_errorf(eval, "ERR %s", rules_name_error(name));
        return;
    }
    if (!is_ready(eval) || !may_change(eval, name)) return;
    struct change change = {
        .eval = eval, .name = name, .user = users_find(eval->core->users, name)};
    (void)buf_reserve(&change.rules, 1); /* Avoids a NULL buffer if there are no rules. */
    if (hash_rules(&change, rules, count)) forward_to_leader(&change);
    buf_close(&change.rules);
}

void cmd_acl_setuser(struct eval *eval)
{
    if (!eval->core->users->is_single) {
        set_user(eval, eval->args[2], eval->args + 3, eval->count - 3);
    } else if (is_ready(eval)) {
        cmd_acl_local_setuser(eval);
    }
}

static void put_password_rule(struct slice plain, struct buf *rule)
{
    buf_text(rule, plain.size > 0 ? ">" : "nopass");
    buf_append(rule, plain.data, plain.size);
}

void cmd_acl_set_requirepass(struct eval *eval, struct slice plain)
{
    struct buf rule = {0};
    put_password_rule(plain, &rule);
    const struct slice rules[] = {slice_text("resetpass"), buf_slice(&rule)};
    set_user(eval, slice_text(USER_DEFAULT), rules, 2);
    password_wipe(rules[1]);
    buf_close(&rule);
}

/* Whoever sets this password gains the permissions of the user default. */
static bool may_set_users(struct eval *eval)
{
    char text[ACCESS_TEXT_SIZE];
    const struct slice args[] = {slice_text("acl"), slice_text("setuser"),
                                 slice_text(USER_DEFAULT)};
    const struct access_verdict verdict = access_check(eval->core->catalog, eval->session->user,
                                                       eval->selected, command_find(args[0]), args,
                                                       3, &(uint64_t){0});
    return verdict.reason == DENIAL_NONE ||
           eval_error(eval, access_deny(eval->core, eval->session, verdict, "toplevel", text));
}

struct user *cmd_acl_prepare_requirepass(struct eval *eval, struct slice plain)
{
    struct buf rule = {0};
    if (!is_ready(eval) || !may_set_users(eval)) return NULL;
    put_password_rule(plain, &rule);
    const struct slice rules[] = {slice_text("resetpass"), buf_slice(&rule)};
    struct user *user = cmd_acl_local_prepare(eval, slice_text(USER_DEFAULT), rules, 2);
    password_wipe(rules[1]);
    buf_close(&rule);
    return user;
}

void cmd_acl_put_requirepass(struct eval *eval, struct user *user, struct slice plain)
{
    /* ACL LOAD applies the option again, which must not bring the old password back. */
    char *option = eval->core->config->requirepass;
    memset(option, 0, CONFIG_SECRET_MAX + 1);
    if (plain.size > 0 && plain.size <= CONFIG_SECRET_MAX &&
        memchr(plain.data, 0, plain.size) == NULL)
        memcpy(option, plain.data, plain.size);
    cmd_acl_local_put(eval, user, plain);
}

void cmd_acl_deluser(struct eval *eval)
{
    struct buf *successor = &eval->core->successor;
    if (!is_ready(eval)) return;
    if (eval->core->users->is_single) {
        cmd_acl_local_deluser(eval);
        return;
    }
    for (uint32_t at = 2; at < eval->count; at++) {
        if (!slice_equal(eval->args[at], slice_text(USER_DEFAULT)) &&
            !may_change(eval, eval->args[at]))
            return;
    }
    resp_put_array(successor, eval->count);
    resp_put_text(successor, ACL_CHANGE);
    for (uint32_t at = 1; at < eval->count; at++) resp_put_bulk(successor, eval->args[at]);
    barrier_add(eval->session, successor);
}

/* ---- on the leader --------------------------------------------------------------------------------------- */

/* A version without ACL support would serve unauthenticated clients. */
static bool cluster_supports_users(struct eval *eval)
{
    return eval_requires_level(eval, WIRE_LEVEL_USERS, ACL_TOO_OLD_TEXT);
}

static bool cluster_supports_rules(struct eval *eval, const struct user *user)
{
    return !user_is_confined(user) ||
           eval_requires_level(eval, WIRE_LEVEL_LARGE,
                               "ERR database rules require that all members run a version that "
                               "supports them: " CLUSTER_VERSION_ADVICE);
}

static void count_change(struct eval *eval)
{
    users_count_change(eval->core->users, eval->shard);
    eval->wrote = true;
    eval->batch = eval->shard->batches.open->number;
}

static void leader_setuser(struct eval *eval)
{
    char message[RULES_MESSAGE_SIZE];
    const struct users *users = eval->core->users;
    const struct user *before = users_find_replicated(users, eval->args[2]);
    struct user *after = rules_apply(users->words, eval->args[2], before, eval->args + 3,
                                     eval->count - 3, message);
    if (after == NULL) {
        eval_errorf(eval, "ERR %s", message);
    } else if (before != NULL && slice_equal(buf_slice(&before->rules), buf_slice(&after->rules))) {
        eval_ok(eval);
    } else if (!users_have_capacity(users, before, after)) {
        eval_error(eval, "TOOBIG a cluster must not exceed 4096 users or 3 MiB of rules in total");
    } else if (cluster_supports_rules(eval, after) && cluster_supports_users(eval)) {
        users_propose(users, eval->shard, before, after);
        count_change(eval);
        eval_ok(eval);
    }
    user_destroy(after);
}

static void leader_deluser(struct eval *eval)
{
    const struct users *users = eval->core->users;
    const struct user *found[NAMES_MAX];
    uint32_t count = 0;
    if (eval->count - 2 > NAMES_MAX) {
        eval_error(eval, "TOOBIG one command removes at most 1024 users");
        return;
    }
    for (uint32_t at = 2; at < eval->count; at++) {
        if (slice_equal(eval->args[at], slice_text(USER_DEFAULT))) {
            eval_error(eval, ACL_KEEPS_DEFAULT_TEXT);
            return;
        }
        const struct user *user = users_find_replicated(users, eval->args[at]);
        for (uint32_t i = 0; i < count && user != NULL; i++) {
            if (found[i] == user) user = NULL;
        }
        if (user != NULL) found[count++] = user;
    }
    for (uint32_t i = 0; i < count; i++) users_propose(users, eval->shard, found[i], NULL);
    if (count > 0) count_change(eval);
    resp_put_int(eval->out, count);
}

void cmd_acl_change(struct eval *eval)
{
    if (eval->core->users->is_ahead) {
        eval_error(eval, ACCESS_BEHIND_TEXT);
    } else if (slice_equal_fold(eval->args[1], "setuser")) {
        leader_setuser(eval);
    } else if (slice_equal_fold(eval->args[1], "deluser")) {
        leader_deluser(eval);
    } else {
        eval_syntax_error(eval);
    }
}
