/* cmd_client.c - CLIENT: the connections of this node, and what one wants to be different for it. */
#include <inttypes.h>

#include "node/commands/cmd_client_info.h"
#include "node/commands/server/cmd_discovery.h"
#include "node/engine/eval.h"
#include "node/engine/ranges/query.h"
#include "node/engine/session_head.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/replication/forwarding/forward.h"
#include "node/server/acl/login.h"
#include "node/server/acl/users.h"
#include "node/server/session/sessions.h"
#include "node/server/session/traceparent.h"
#include "node/server/util/context.h"
#include "node/sharding/bus/channel.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/router.h"
#include "node/transactions/multi/txn.h"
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
    core->sessions->count--;
    core->sessions->upstream_count -= session_is_upstream(session);
    core->sessions->request_size -= session->request_counted;
    core->sessions->backlog_size -= session->backlog_size;
    forward_forget(core, session);
    if (session->route != NULL) router_drop(session);
    txn_drop(core, session);
    push_drop(core, session);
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

/* ---- LIST, INFO, KILL -------------------------------------------------------------------------------------- */

/* Which connections are meant. */
struct chosen {
    const struct slice *ids; /* NULL: any */
    uint32_t id_count;
    struct slice address, listener, user; /* data NULL: any */
    const char *type;                     /* NULL: any */
    uint64_t age_min_s;                   /* 0: any */
    bool skips_self;
};

static bool is_chosen(const struct core *core, const struct session *session,
                      const struct chosen *chosen)
{
    if (session_is_upstream(session) && core->shard->id == 0) return false;
    bool found = chosen->ids == NULL;
    for (uint32_t i = 0; i < chosen->id_count && !found; i++) {
        int64_t id = 0;
        found = slice_int64(chosen->ids[i], &id) && (uint64_t)id == session->id;
    }
    if ((core->now_ms - session->opened_ms) / 1000 < chosen->age_min_s) return false;
    if (chosen->type != NULL &&
        strcmp(chosen->type, push_is_used(session) ? "pubsub" : "normal") != 0) {
        return false;
    }
    if (chosen->address.data != NULL &&
        !slice_equal(chosen->address, slice_text(session->address))) {
        return false;
    }
    if (chosen->listener.data != NULL &&
        !slice_equal(chosen->listener, slice_text(cmd_client_listener(core, session)))) {
        return false;
    }
    return found && (chosen->user.data == NULL ||
                     slice_equal(chosen->user, slice_text(login_name(session))));
}

static void put_list(struct eval *eval, const struct chosen *chosen)
{
    struct buf text = {0};
    LIST_EACH(const struct session, session, &eval->core->sessions->all, all) {
        if (is_chosen(eval->core, session, chosen)) cmd_client_describe(eval->core, session, &text);
    }
    eval_page(eval, &text);
}

void cmd_client_info(struct eval *eval)
{
    struct buf text = {0};
    cmd_client_describe(eval->core, eval->session, &text);
    eval_page(eval, &text);
}

static bool parse_type(struct eval *eval, struct slice name, struct chosen *chosen)
{
    /* Other nodes are no clients, so there are no masters and replicas among them. */
    static const char *const types[] = {"normal", "pubsub", "master", "replica", "slave"};
    bool found = false;
    for (uint32_t i = 0; i < sizeof types / sizeof types[0] && !found; i++) {
        found = slice_equal_fold(name, types[i]);
        chosen->type = types[i];
    }
    if (found) return true;
    return eval_errorf(eval, "ERR Unknown client type '%.*s'", name.size < 32 ? (int)name.size : 32,
                       (const char *)name.data);
}

static bool parse_ids(struct eval *eval, uint32_t first, uint32_t count, int64_t least,
                      struct chosen *chosen, const char *error)
{
    for (uint32_t i = first; i < first + count; i++) {
        int64_t id = 0;
        if (slice_int64(eval->args[i], &id) && id >= least) continue;
        return eval_error(eval, error);
    }
    chosen->ids = &eval->args[first];
    chosen->id_count = count;
    return true;
}

void cmd_client_list(struct eval *eval)
{
    struct chosen chosen = {0};
    if (eval->count == 4 && slice_equal_fold(eval->args[2], "type")) {
        if (!parse_type(eval, eval->args[3], &chosen)) return;
    } else if (eval->count >= 4 && slice_equal_fold(eval->args[2], "id")) {
        if (!parse_ids(eval, 3, eval->count - 3, INT64_MIN, &chosen, "ERR Invalid client ID"))
            return;
    } else if (eval->count != 2) {
        eval_syntax_error(eval);
        return;
    }
    put_list(eval, &chosen);
}

/* The filters of KILL: name, value, ... */
static bool parse_filters(struct eval *eval, struct chosen *chosen)
{
    chosen->skips_self = true;
    if (eval->count % 2 != 0) {
        return eval_syntax_error(eval);
    }
    for (uint32_t i = 2; i < eval->count; i += 2) {
        const struct slice name = eval->args[i];
        const struct slice value = eval->args[i + 1];
        if (slice_equal_fold(name, "id")) {
            if (!parse_ids(eval, i + 1, 1, 1, chosen, "ERR client-id should be greater than 0"))
                return false;
        } else if (slice_equal_fold(name, "type")) {
            if (!parse_type(eval, value, chosen)) return false;
        } else if (slice_equal_fold(name, "maxage")) {
            int64_t age_s = 0;
            if (!slice_int64(value, &age_s))
                return eval_error(eval, "ERR maxage is not an integer or out of range");
            if (age_s <= 0) return eval_error(eval, "ERR maxage should be greater than 0");
            chosen->age_min_s = (uint64_t)age_s;
        } else if (slice_equal_fold(name, "addr")) {
            chosen->address = value;
        } else if (slice_equal_fold(name, "laddr")) {
            chosen->listener = value;
        } else if (slice_equal_fold(name, "user")) {
            chosen->user = value;
            if (users_find(eval->core->users, value) != NULL) continue;
            return eval_errorf(eval, "ERR No such user '%.*s'",
                               value.size < 32 ? (int)value.size : 32, (const char *)value.data);
        } else if (slice_equal_fold(name, "skipme") && slice_equal_fold(value, "yes")) {
            chosen->skips_self = true;
        } else if (slice_equal_fold(name, "skipme") && slice_equal_fold(value, "no")) {
            chosen->skips_self = false;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

void cmd_client_kill(struct eval *eval)
{
    struct core *core = eval->core;
    struct chosen chosen = {0};
    const bool is_old = eval->count == 3; /* CLIENT KILL address */
    int64_t killed = 0;
    if (is_old) {
        chosen.address = eval->args[2];
    } else if (!parse_filters(eval, &chosen)) {
        return;
    }
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (!is_chosen(core, session, &chosen)) continue;
        if (session == eval->session && chosen.skips_self) continue;
        killed++;
        if (session == eval->session) {
            session->closing = true; /* once it has the answer */
        } else {
            cmd_client_close(core, session);
        }
    }
    if (!is_old) {
        resp_put_int(eval->out, killed);
    } else if (killed > 0) {
        eval_ok(eval);
    } else {
        eval_error(eval, "ERR No such client");
    }
}

void cmd_client_unblock(struct eval *eval)
{
    int64_t id = 0;
    const struct slice how = eval->count > 3 ? eval->args[3] : slice_text("timeout");
    const bool is_error = slice_equal_fold(how, "error");
    if (eval->count > 4) {
        eval_errorf(
            eval,
            "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try CLIENT HELP.",
            (int)eval->args[1].size, (const char *)eval->args[1].data);
    } else if (!is_error && !slice_equal_fold(how, "timeout")) {
        eval_error(eval, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (eval_int(eval, 2, &id)) {
        struct session *session = sessions_find(eval->core, (uint64_t)id);
        const enum blocking_cancel cancel = is_error ? BLOCKING_AS_ERROR : BLOCKING_AS_TIMEOUT;
        const bool is_client = session != NULL && !session->client.is_routed;
        /* Only the end of a handoff shows whether the client is blocked. EXEC cannot wait for that, and a client that
         * does not read could put it off for ever. */
        if (is_client && session->route != NULL && session->route->is_pipe &&
            !session->route->is_stalled && eval->out == &eval->session->out) {
            router_recall(eval->core);
            eval->is_later = true;
            return;
        }
        resp_put_int(eval->out,
                     is_client && (session_is_routing(session) ? router_cancel(session, cancel)
                                                               : blocking_cancel(session, cancel)));
    }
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
    resp_put_int(eval->out, (int64_t)eval->session->id);
}
