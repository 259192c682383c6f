/* cmd_acl_change.c - ACL SETUSER, DELUSER, LOAD and SAVE. See cmd_acl.h. */
#include "node/commands/access.h"
#include "node/commands/cmd_acl.h"
#include "node/commands/txn.h"
#include "node/core_inner.h"
#include "node/shard/eval.h"
#include "node/shard/level.h"
#include "storage/base/mem.h"

#define NAMES_MAX 1024u                    /* of one DELUSER */
#define PLAIN_MAX (2 * USER_PASSWORDS_MAX) /* passwords given and taken by one SETUSER */

/* ---- where the client is ---------------------------------------------------------------------------------- */

static bool may_change(struct eval *eval, struct slice name)
{
    const struct user *user = users_find(&eval->core->users, name);
    if (user == NULL || !user->is_configured) return true;
    return eval_errorf(eval,
                       "ERR the user '%.64s' comes from the option requirepass or aclfile: change "
                       "it there, on each node, and send SIGHUP",
                       user->name);
}

static bool is_plain(struct slice rule)
{
    return rule.size > 0 && (rule.data[0] == '>' || rule.data[0] == '<');
}

/* False: an error was replied, or it comes back. */
static bool hash(struct eval *eval, struct slice plain, struct password *password)
{
    const enum passwords_state state = passwords_hash(&eval->core->passwords, plain,
                                                      eval->core->now_ms, password);
    eval->is_later = state == PASSWORDS_WAITS;
    return state == PASSWORDS_FULL ? eval_error(eval, PASSWORDS_FULL_TEXT)
                                   : state == PASSWORDS_DONE;
}

/* How @plain is kept for @user: as it is already, or with the salt of its other passwords. False as above. */
static bool kept_as(struct eval *eval, const struct user *user, struct slice name,
                    struct slice plain, struct password *password)
{
    struct password sha;
    password_sha256(plain, &sha);
    *password = (struct password){0};
    for (uint32_t i = 0; user != NULL && i < user->password_count; i++) {
        const struct password *has = &user->passwords[i];
        if (!has->is_argon && !password_equal(has, &sha)) continue;
        *password = *has;
        if (has->is_argon && !hash(eval, plain, password)) return false;
        if (password_equal(has, password)) return true;
    }
    if (password->is_argon) return true;
    passwords_salt(&eval->core->passwords, name, password->salt);
    return hash(eval, plain, password);
}

/* Appends the rules, sized, with hashes in place of passwords. False as above. */
static bool hash_rules(struct eval *eval, const struct user *user, struct slice name,
                       const struct slice *rules, uint32_t count, struct buf *out)
{
    uint32_t plain_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct password password;
        struct buf text = {0};
        if (i == RULES_COUNT_MAX || out->size + rules[i].size > 2 * RULES_SIZE_MAX) {
            return eval_error(eval, "ERR A user has at most 1024 rules, of 16384 bytes together");
        }
        if (!is_plain(rules[i]) || rules[i].size > RULES_PASSWORD_SIZE_MAX + 1) {
            buf_sized(out, rules[i]); /* One that is too long is refused before it leaves. */
            continue;
        }
        if (++plain_count > PLAIN_MAX)
            return eval_error(eval, "ERR A user has at most 8 passwords");
        if (!kept_as(eval, user, name, slice_of(rules[i].data + 1, rules[i].size - 1), &password))
            return false;
        buf_u8(&text, rules[i].data[0] == '>' ? '#' : '!');
        password_print(&password, &text);
        buf_sized(out, buf_slice(&text));
        buf_close(&text);
    }
    return true;
}

/* Who closes the door is not shut out by that, as in Redis. But not on the word of a node that lags. */
static void stay_in(struct eval *eval, struct slice name)
{
    struct session *session = eval->session;
    if (session->head.access.is_current && slice_equal(name, slice_text(session->user->name))) {
        login_set(eval->core, session, session->user, LOGIN_PROVEN);
    }
}

/* What is no rule may be a mistyped password: it is refused here, and travels nowhere. */
static void send_on(struct eval *eval, const struct user *user, struct slice name,
                    struct slice hashed, uint32_t count)
{
    char message[RULES_MESSAGE_SIZE];
    struct slice *args = mem_alloc((count + 3) * sizeof *args);
    struct reader reader = reader_of(hashed);
    args[0] = slice_text(ACL_CHANGE);
    args[1] = slice_text("SETUSER");
    args[2] = name;
    for (uint32_t i = 0; i < count; i++) args[3 + i] = reader_sized(&reader);
    struct user *after = rules_apply(eval->core->users.words, name, user, args + 3, count, message);
    if (after == NULL) {
        eval_errorf(eval, "ERR %s", message);
    } else {
        if (!after->is_nopass) stay_in(eval, name);
        resp_put_command(&eval->core->successor, args, count + 3);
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
    struct buf hashed = {0};
    if (rules_name_refusal(name) != NULL) {
        eval_errorf(eval, "ERR %s", rules_name_refusal(name));
        return;
    }
    if (!is_ready(eval) || !may_change(eval, name)) return;
    const struct user *user = users_find(&eval->core->users, name);
    (void)buf_reserve(&hashed, 1); /* Also no rules lie somewhere. */
    if (hash_rules(eval, user, name, rules, count, &hashed))
        send_on(eval, user, name, buf_slice(&hashed), count);
    buf_close(&hashed);
}

void cmd_acl_setuser(struct eval *eval)
{
    set_user(eval, eval->args[2], eval->args + 3, eval->count - 3);
}

void cmd_acl_require(struct eval *eval, struct slice plain)
{
    struct buf rule = {0};
    buf_text(&rule, plain.size > 0 ? ">" : "nopass");
    buf_append(&rule, plain.data, plain.size);
    const struct slice rules[] = {slice_text("resetpass"), buf_slice(&rule)};
    set_user(eval, slice_text(USER_DEFAULT), rules, 2);
    password_wipe(rules[1]);
    buf_close(&rule);
}

void cmd_acl_deluser(struct eval *eval)
{
    struct buf *successor = &eval->core->successor;
    if (!is_ready(eval)) return;
    for (uint32_t at = 2; at < eval->count; at++) {
        if (!slice_equal(eval->args[at], slice_text(USER_DEFAULT)) &&
            !may_change(eval, eval->args[at]))
            return;
    }
    resp_put_array(successor, eval->count);
    resp_put_text(successor, ACL_CHANGE);
    for (uint32_t at = 1; at < eval->count; at++) resp_put_bulk(successor, eval->args[at]);
}

void cmd_acl_load(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    const struct net *net = eval->core->net;
    if (eval->core->config->acl_file[0] == 0 || net->load_users == NULL) {
        eval_error(eval, "ERR this node has no option aclfile: its users are in the log");
    } else if (net->load_users(net->context, message)) {
        eval_ok(eval);
    } else {
        eval_errorf(eval, "ERR %s", message);
    }
}

/* Every change was durable when it was acknowledged. */
void cmd_acl_save(struct eval *eval)
{
    eval_ok(eval);
}

/* ---- at the leader ---------------------------------------------------------------------------------------- */

/* A program that knows no users would serve everybody. */
static bool is_understood(struct eval *eval)
{
    return level_has(eval->shard, WIRE_LEVEL_USERS) || eval_error(eval, ACL_TOO_OLD_TEXT);
}

static void count_change(struct eval *eval)
{
    users_count_change(&eval->core->users, eval->shard);
    eval->wrote = true;
    eval->batch = eval->shard->batches.open->number;
}

static void lead_setuser(struct eval *eval)
{
    char message[RULES_MESSAGE_SIZE];
    const struct users *users = &eval->core->users;
    const struct user *before = users_find_logged(users, eval->args[2]);
    struct user *after = rules_apply(users->words, eval->args[2], before, eval->args + 3,
                                     eval->count - 3, message);
    if (after == NULL) {
        eval_errorf(eval, "ERR %s", message);
    } else if (before != NULL && slice_equal(buf_slice(&before->rules), buf_slice(&after->rules))) {
        eval_ok(eval);
    } else if (!users_have_room(users, before, after)) {
        eval_error(eval, "TOOBIG a cluster has at most 4096 users, with 4 MiB of rules together");
    } else if (is_understood(eval)) {
        users_propose(users, eval->shard, before, after);
        count_change(eval);
        eval_ok(eval);
    }
    user_destroy(after);
}

static void lead_deluser(struct eval *eval)
{
    const struct users *users = &eval->core->users;
    const struct user *found[NAMES_MAX];
    uint32_t count = 0;
    if (eval->count - 2 > NAMES_MAX) {
        eval_error(eval, "TOOBIG one command removes at most 1024 users");
        return;
    }
    for (uint32_t at = 2; at < eval->count; at++) {
        if (slice_equal(eval->args[at], slice_text(USER_DEFAULT))) {
            eval_error(eval, "ERR The 'default' user cannot be removed");
            return;
        }
        const struct user *user = users_find_logged(users, eval->args[at]);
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
    if (users_are_behind(&eval->core->users)) {
        eval_error(eval, ACCESS_BEHIND_TEXT);
    } else if (slice_equal_fold(eval->args[1], "setuser")) {
        lead_setuser(eval);
    } else if (slice_equal_fold(eval->args[1], "deluser")) {
        lead_deluser(eval);
    } else {
        eval_syntax_error(eval);
    }
}
