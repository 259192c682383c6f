/* cmd_auth.c - AUTH, and the authentication in HELLO. */
#include "node/acl/audit_log.h"
#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/commands/authenticate.h"
#include "node/commands/barrier.h"
#include "node/commands/multi/txn.h"
#include "node/engine/eval.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_acl.h"

static bool retry_later(struct eval *eval)
{
    eval_defer_local(eval, true, WAIT_AUTH);
    return false;
}

static bool admit(struct eval *eval, const struct user *user, enum login_method way)
{
    struct core *core = eval->core;
    struct session *session = eval->session;
    login_set(core, session, user, way);
    audit_log_login(core, session, slice_text(user->name),
                    way == LOGIN_NOPASS ? "nopass" : "password", "ok");
    if (!access_may_listen(session)) access_disconnect(core, session);
    return true;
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
    const struct user *user = users_find(core->users, name);
    const bool is_open = user != NULL && user->is_on && login_is_open(core, session, user);
    if (is_open && !is_current(eval)) return false;
    if (is_open && user == session->user) return true;
    if (txn_is_open(session) || session_is_proxy(session))
        return eval_error(eval, "ERR the user cannot change inside a transaction");
    if (is_open) return admit(eval, user, LOGIN_NOPASS);

    const enum authenticate_result result = authenticate_password(core, session, name, plain,
                                                                  "password", &user);
    if (result == AUTHENTICATE_OK) return admit(eval, user, LOGIN_AUTHENTICATED);
    if (result == AUTHENTICATE_LATER) return retry_later(eval);
    return eval_error(eval, authenticate_error(result));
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
