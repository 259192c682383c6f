/* cmd_client.c - CLIENT: the subcommands for a client's own connection. */
#include <inttypes.h>

#include "node/acl/login.h"
#include "node/commands/cmd_client_info.h"
#include "node/commands/multi/txn.h"
#include "node/commands/ranges/query.h"
#include "node/engine/eval.h"
#include "node/engine/session_head.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/replication/bus/channel.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/session/client_id.h"
#include "node/session/sessions.h"
#include "node/session/traceparent.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/router.h"
#include "storage/base/mem.h"

/* ---- names ---------------------------------------------------------------------------------------------- */

static bool is_printable(struct slice text)
{
    for (uint64_t i = 0; i < text.size; i++) {
        if (text.data[i] < '!' || text.data[i] > '~') return false;
    }
    return true;
}

bool cmd_client_text_fits(struct eval *eval, struct slice value, const char *what)
{
    if (!is_printable(value)) {
        return eval_errorf(eval, "ERR %s cannot contain spaces, newlines or special characters.",
                           what);
    }
    if (value.size <= CLIENT_TEXT_SIZE_MAX) return true;
    return eval_errorf(eval, "ERR %s cannot be longer than %u bytes", what, CLIENT_TEXT_SIZE_MAX);
}

void cmd_client_setname(struct eval *eval)
{
    if (!cmd_client_text_fits(eval, eval->args[2], "Client names")) return;
    session_set_text(&eval->session->name, eval->args[2]);
    eval->session->login->is_sent = false; /* The leader learns the name with that. */
    eval_ok(eval);
}

void cmd_client_getname(struct eval *eval)
{
    if (eval->session->name != NULL) {
        resp_put_text(eval->out, eval->session->name);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

static void set_trace(struct eval *eval)
{
    eval->session->login->is_sent = false; /* Also by a wrong one the one before ends. */
    if (!traceparent_set(eval->session, eval->args[3], txn_is_open(eval->session))) {
        eval_error(eval, "ERR traceparent must be in W3C Trace Context format, such as "
                         "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01, or empty");
        return;
    }
    eval_ok(eval);
}

void cmd_client_setinfo(struct eval *eval)
{
    struct session *session = eval->session;
    if (slice_equal_fold(eval->args[2], "traceparent")) {
        set_trace(eval);
        return;
    }
    const bool is_name = slice_equal_fold(eval->args[2], "lib-name");
    if (!is_name && !slice_equal_fold(eval->args[2], "lib-ver")) {
        eval_errorf(eval, "ERR Unrecognized option '%.*s'",
                    eval->args[2].size < 32 ? (int)eval->args[2].size : 32,
                    (const char *)eval->args[2].data);
        return;
    }
    if (!cmd_client_text_fits(eval, eval->args[3], is_name ? "lib-name" : "lib-ver")) return;
    session_set_text(is_name ? &session->library : &session->library_version, eval->args[3]);
    eval_ok(eval);
}

/* ---- the end of a connection --------------------------------------------------------------------------------- */

void cmd_client_gone(struct core *core, struct session *session)
{
    departure_demote_others(core, session);
    hashtable_remove(&core->sessions->table, &session->link);
    if (!list_empty(&session->all)) { /* A probe is not listed (node/server/probe_client.h). */
        client_id_unregister(core, session);
        core->sessions->count--;
    }
    core->sessions->upstream_count -= session_is_upstream(session);
    core->sessions->request_size -= session->request_counted;
    core->sessions->backlog_size -= session->backlog_size;
    forward_forget(core, session);
    if (session->route != NULL) router_drop(session);
    txn_drop(core, session);
    push_drop(core, session);
    replies_drop_messages(core, session);
    query_drop(session);
    output_limit_drop(core, session);
    login_close(core, session);
    session_destroy(session);
}

void cmd_client_close(struct core *core, struct session *session)
{
    if (session_is_upstream(session)) {
        if (session->client.handoff != NULL) handoff_drop(core, session);
        channel_close(session->connection);
    } else if (!session->departure.is_reset) {
        core->net->client_close(core->net->context, session->connection);
    }
    cmd_client_gone(core, session);
}

/* ---- what a connection wants ---------------------------------------------------------------------------------- */

void cmd_client_reply(struct eval *eval)
{
    struct session *session = eval->session;
    const struct slice how = eval->args[2];
    if (slice_equal_fold(how, "on")) {
        session->mute = SESSION_REPLIES;
        eval_ok(eval);
    } else if (slice_equal_fold(how, "off")) {
        session->mute = SESSION_MUTE;
    } else if (slice_equal_fold(how, "skip")) {
        if (session->mute != SESSION_MUTE) session->mute = SESSION_SKIPS_NEXT;
    } else {
        eval_syntax_error(eval);
    }
}

void cmd_client_switch(struct eval *eval)
{
    struct session *session = eval->session;
    const bool is_on = slice_equal_fold(eval->args[2], "on");
    if (is_on || slice_equal_fold(eval->args[2], "off")) {
        *(slice_equal_fold(eval->args[1], "no-evict") ? &session->no_evict
                                                      : &session->no_touch) = is_on;
        session->login->is_sent = false; /* The leader gets NO-TOUCH with the login. */
        eval_ok(eval);
    } else {
        eval_syntax_error(eval);
    }
}

/* Capabilities that we do not know are taken too, as Valkey does. */
void cmd_client_capa(struct eval *eval)
{
    for (uint32_t i = 2; i < eval->count; i++) {
        if (slice_equal_fold(eval->args[i], "redirect")) eval->session->redirects = true;
    }
    eval_ok(eval);
}

void cmd_client_id(struct eval *eval)
{
    resp_put_int(eval->out, (int64_t)eval->session->client.id);
}

void cmd_client_info(struct eval *eval)
{
    struct buf text = {0};
    cmd_client_describe(eval->core, eval->session, &text);
    eval_page(eval, &text);
}
