/* cmd_connection.c - commands about the connection itself; answered by the node that the client talks to. */
#include <inttypes.h>

#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/commands/multi/txn.h"
#include "node/config/version.h"
#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/pubsub/push.h"
#include "node/replication/role.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_acl.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/session/traceparent.h"

void cmd_ping(struct eval *eval)
{
    if (eval->count > 2) {
        eval_error(eval, "ERR wrong number of arguments for 'ping' command");
    } else if (eval->protocol == 2 && push_is_used(eval->session)) {
        resp_put_array(eval->out, 2); /* It looks like a message. */
        resp_put_text(eval->out, "pong");
        resp_put_bulk(eval->out, eval->count == 2 ? eval->args[1] : slice_of("", 0));
    } else if (eval->count == 2) {
        resp_put_bulk(eval->out, eval->args[1]);
    } else {
        resp_put_simple(eval->out, "PONG");
    }
}

void cmd_echo(struct eval *eval)
{
    resp_put_bulk(eval->out, eval->args[1]);
}

/* ---- HELLO ------------------------------------------------------------------------------------------------ */

static void reply_hello(struct eval *eval)
{
    struct core *core = eval->core;
    struct session *session = eval->session;
    const bool is_cluster = session->mode == CLIENT_MODE_CLUSTER;
    resp_put_map(eval->out, 7, session->protocol);
    eval_field(eval, "server", "redis");
    eval_field(eval, "version", KV_REDIS_VERSION);
    eval_field_int(eval, "proto", session->protocol);
    eval_field_int(eval, "id", session->client.id);
    eval_field(eval, "mode", is_cluster ? "cluster" : "standalone");
    resp_put_text(eval->out, "role");
    resp_put_text(eval->out, role_is_replica(core, session) ? "replica" : "master");
    resp_put_text(eval->out, "modules");
    resp_put_array(eval->out, 0);
}

void cmd_hello(struct eval *eval)
{
    int64_t version = eval->session->protocol;
    struct slice name = {0};
    const struct slice *login = NULL;
    if (eval->count > 1) {
        if (!slice_int64(eval->args[1], &version)) {
            eval_error(eval, "ERR Protocol version is not an integer or out of range");
            return;
        }
        if (version != 2 && version != 3) {
            eval_error(eval, "NOPROTO unsupported protocol version");
            return;
        }
        const struct push *push = eval->session->push;
        if (push != NULL && push->watch_count > 0 && version != eval->session->protocol) {
            /* A message that is being made could not be read in either. */
            eval_error(eval, "ERR the protocol cannot change while the connection has watches");
            return;
        }
    }
    for (uint32_t i = 2; i < eval->count; i++) {
        const uint32_t more = eval->count - i - 1;
        if (slice_equal_fold(eval->args[i], "auth") && more >= 2) {
            login = &eval->args[i + 1];
            i += 2;
        } else if (slice_equal_fold(eval->args[i], "setname") && more >= 1) {
            name = eval->args[i + 1];
            if (!cmd_client_text_fits(eval, name, "Client names")) return;
            i += 1;
        } else {
            eval_errorf(eval, "ERR Syntax error in HELLO option '%.*s'",
                        eval->args[i].size < 32 ? (int)eval->args[i].size : 32,
                        (const char *)eval->args[i].data);
            return;
        }
    }
    if (login != NULL && !cmd_auth_login(eval, login[0], login[1])) return;
    if (eval->session->user == NULL) {
        eval_error(
            eval,
            users_are_unknown(eval->core->users)
                ? ACCESS_BEHIND_TEXT
                : "NOAUTH HELLO must be called with the client already authenticated, otherwise "
                  "the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the "
                  "client and select the RESP protocol version at the same time");
        return;
    }
    if (name.data != NULL) session_set_text(&eval->session->name, name);
    eval->session->login->is_sent = false;
    const bool changes = eval->session->protocol != version;
    eval->session->protocol = (uint8_t)version;
    reply_hello(eval);
    if (changes) eval->session->client.protocol_position = session_end(eval->session);
}

void cmd_select(struct eval *eval)
{
    uint8_t *count = &eval->session->client.probed_count;
    if (*count < SPACE_DATABASES)
        *count = slice_equal(eval->args[1], slice_text(databases_text(*count))) ? *count + 1
                                                                                : UINT8_MAX;
    if (databases_read_name(eval, 1, "SELECT", &eval->session->database)) eval_ok(eval);
}

void cmd_quit(struct eval *eval)
{
    eval_ok(eval);
    eval->session->closing = true;
}

void cmd_reset(struct eval *eval)
{
    txn_drop(eval->core, eval->session);
    push_drop(eval->core, eval->session);
    eval->session->protocol = 2;
    eval->session->database = 0;
    session_set_text(&eval->session->name, slice_of("", 0));
    traceparent_drop(eval->session);
    eval->session->no_evict = eval->session->no_touch = false;
    eval->session->login->is_sent = false;
    eval->session->is_readonly = false;
    eval->session->redirects = false;
    eval->session->debugs = false;
    eval->session->mute = SESSION_REPLIES;
    login_set(eval->core, eval->session, NULL, LOGIN_NOPASS);
    resp_put_simple(eval->out, "RESET");
}
