/* cmd_auth.c - authentication.
 *
 * A password that this node has already verified needs no hash. Any other password costs a hash, whether or not the
 * user exists, and counts as a failure until it proves correct. Two rate limits apply. Failures per address and name
 * delay all attempts from that address for that name; otherwise the fast reply to a correct password would allow
 * guessing without waiting. Failures per address, for any name, delay that address's hashes. */
#include "node/commands/access.h"
#include "node/commands/barrier.h"
#include "node/commands/server/cmd_acl.h"
#include "node/engine/eval.h"
#include "node/server/acl/audit_log.h"
#include "node/server/acl/login.h"
#include "node/server/acl/throttle.h"
#include "node/server/acl/users.h"
#include "node/server/util/context.h"
#include "node/transactions/multi/txn.h"
#include "storage/base/hash.h"

#define THROTTLE_WAIT_MS_MAX 3000u

struct attempt {
    struct eval *eval;
    struct slice name, plain;
    struct user *user; /* NULL if the user is missing or disabled. */
    /* The times until which failures are charged: per address and name, and per address. */
    uint64_t *throttles[2];
};

static bool retry_later(struct eval *eval)
{
    eval->is_later = true;
    return false;
}

/* Checks the next rate limit. Returns false if the command must be retried, or after an error reply. */
static bool passes_throttle(const struct attempt *attempt)
{
    struct eval *eval = attempt->eval;
    struct head_access *head = &eval->session->head.access;
    const uint64_t now_ms = eval->core->now_ms;
    if (throttle_allows(*attempt->throttles[head->paid], now_ms)) return true;
    if (head->since_ms == 0) head->since_ms = now_ms;
    if (now_ms - head->since_ms < THROTTLE_WAIT_MS_MAX) return retry_later(eval);
    return eval_error(
        eval,
        "TRYAGAIN too many failed authentication attempts from this address: try again later");
}

static void charge_failure(const struct attempt *attempt)
{
    const uint64_t now_ms = attempt->eval->core->now_ms;
    throttle_charge(attempt->throttles[attempt->eval->session->head.access.paid++], now_ms);
}

static bool admit(const struct attempt *attempt, enum login_method way)
{
    struct core *core = attempt->eval->core;
    struct session *session = attempt->eval->session;
    for (uint32_t i = 0; i < 2 && i < session->head.access.paid; i++) {
        *attempt->throttles[i] -= THROTTLE_FAILURE_MS;
        core->more = true; /* The refund may unblock other attempts. */
    }
    login_set(core, session, attempt->user, way);
    audit_log_login(core, session, attempt->name, way == LOGIN_NOPASS ? "nopass" : "password",
                    "ok");
    if (!access_may_listen(session)) access_disconnect(core, session);
    return true;
}

static bool reject(const struct attempt *attempt)
{
    struct eval *eval = attempt->eval;
    struct core *core = eval->core;
    const struct access_verdict verdict = {.reason = DENIAL_AUTH, .object = slice_text("AUTH")};
    if (attempt->user == NULL && users_are_unknown(core->users))
        return eval_error(eval, ACCESS_BEHIND_TEXT);
    access_log_denial(core, eval->session, verdict, "toplevel", attempt->name);
    audit_log_login(core, eval->session, attempt->name, "password", "WRONGPASS");
    return eval_error(eval, "WRONGPASS invalid username-password pair or user is disabled.");
}

static bool is_verified(const struct attempt *attempt)
{
    const struct user *user = attempt->user;
    bool matches = false;
    for (uint32_t i = 0; user != NULL && i < user->password_count; i++) {
        matches |= passwords_verify_fast(attempt->eval->core->passwords, &user->passwords[i],
                                         attempt->plain);
    }
    return matches;
}

/* Hashes the password. On PASSWORDS_DONE, a matching password of the user has received its proof. A user's passwords
 * share one salt, and so one hash, unless they came from different sources. */
static enum passwords_state verify_by_hash(const struct attempt *attempt)
{
    struct core *core = attempt->eval->core;
    struct user *user = attempt->user;
    struct password given = {0};
    for (uint32_t i = 0; user != NULL && i < user->password_count; i++) {
        if (!user->passwords[i].is_argon) continue;
        given = user->passwords[i];
        const enum passwords_state state = passwords_hash(core->passwords, attempt->plain,
                                                          core->now_ms, &given);
        if (state != PASSWORDS_DONE) return state;
        if (password_equal(&given, &user->passwords[i])) user->passwords[i] = given;
    }
    if (given.is_argon) return PASSWORDS_DONE;
    passwords_salt(core->passwords, attempt->name, given.salt);
    return passwords_hash(core->passwords, attempt->plain, core->now_ms, &given);
}

/* Waits for recent changes to the user. Returns false if the command will be retried. */
static bool is_current(struct eval *eval)
{
    return txn_is_open(eval->session) || barrier_login(eval->core, eval->session) ||
           retry_later(eval);
}

bool cmd_auth_login(struct eval *eval, struct slice name, struct slice plain)
{
    struct core *core = eval->core;
    struct session *session = eval->session;
    /* Truncation bounds the cost; an overlong value still fails to match. */
    if (name.size > USER_NAME_MAX) name.size = USER_NAME_MAX + 1;
    if (plain.size > RULES_SIZE_MAX) plain.size = RULES_SIZE_MAX + 1;
    const uint64_t host = session->login->host;
    struct user *user = users_find(core->users, name);
    const struct attempt attempt = {
        .eval = eval,
        .name = name,
        .plain = plain,
        .user = user != NULL && user->is_on ? user : NULL,
        .throttles = {
            &core->logins->failed_ms[0][hash64_seeded(name.data, name.size, host) % LOGIN_SLOTS],
            &core->logins->failed_ms[1][host % LOGIN_SLOTS]}};
    const bool is_open = attempt.user != NULL && login_is_open(core, session, user);
    if (is_open && !is_current(eval)) return false;
    if (is_open && user == session->user) return true;
    if (txn_is_open(session) || session_is_proxy(session))
        return eval_error(eval, "ERR the user cannot change inside a transaction");
    if (is_open) return admit(&attempt, LOGIN_NOPASS);
    const uint8_t *paid = &session->head.access.paid;
    if (*paid == 0 && !passes_throttle(&attempt)) return false;
    if (is_verified(&attempt)) return is_current(eval) && admit(&attempt, LOGIN_AUTHENTICATED);
    if (*paid == 0) charge_failure(&attempt);
    if (*paid == 1 && !passes_throttle(&attempt)) return false;
    if (*paid == 1) charge_failure(&attempt);
    if (!is_current(eval)) return false;
    const enum passwords_state state = verify_by_hash(&attempt);
    if (state == PASSWORDS_WAITS) return retry_later(eval);
    if (state == PASSWORDS_FULL) return eval_error(eval, PASSWORDS_FULL_TEXT);
    if (is_verified(&attempt)) return admit(&attempt, LOGIN_AUTHENTICATED);
    /* The user or the password may be newer than what this node has applied, so a rejection waits longer. */
    return access_catch_up(core, session) ? reject(&attempt) : retry_later(eval);
}

void cmd_auth(struct eval *eval)
{
    const struct slice name = eval->count == 2 ? slice_text(USER_DEFAULT) : eval->args[1];
    const struct user *user = users_find(eval->core->users, name);
    const bool is_nopass = user != NULL && user->is_nopass;
    if (eval->count > 3) {
        eval_syntax_error(eval);
    } else if (is_nopass && eval->count == 2) {
        if (!is_current(eval)) return;
        eval_error(eval, "ERR AUTH <password> called without any password configured for the "
                         "default user. Are you sure your configuration is correct?");
    } else if (cmd_auth_login(eval, name, eval->args[eval->count - 1])) {
        eval_ok(eval);
    }
}
