#include "node/acl/audit_log.h"

#include "node/acl/login.h"
#include "node/acl/rules.h"
#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/runtime/net.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "raft/peer.h"
#include "storage/base/json.h"

#define TEXT_SIZE_MAX 1100u /* Limit per string; any ACL rule fits. */

/* Starts a record in @out. The record is printable ASCII, so no text can end the line or control a terminal. */
static struct json begin(struct core *core, const struct session *session, const char *event,
                         struct slice user, struct buf *out)
{
    struct json json = {.out = out, .style = JSON_STYLE_ASCII, .string_size_max = TEXT_SIZE_MAX};
    json_map(&json, NULL);
    json_text(&json, "event", event);
    json_text(&json, "node", core->config->name);
    if (session == NULL) return json;
    json_bytes(&json, "user", user);
    json_text(&json, "address", session->address);
    if (session_is_proxy(session))
        json_text(&json, "through", peers_name(core->peers, session->proxy.origin_node));
    return json;
}

static void hold(struct core *core, struct session *session, uint64_t number)
{
    if (session == NULL) return;
    session->audit_number = number;
    session->write_blocked = true;
    if (list_empty(&session->auditing)) list_append(&core->sessions->auditing, &session->auditing);
}

void audit_log_expect(struct core *core, struct session *session)
{
    if (core->net->audit_log != NULL) hold(core, session, UINT64_MAX);
}

/* Passes the fields without braces, because the host adds the time. */
static void end(struct core *core, struct session *session, struct slice outcome, struct json *json)
{
    json_bytes(json, "outcome", outcome);
    buf_u8(json->out, 0);
    const uint64_t number = core->net->audit_log(core->net->context,
                                                 (const char *)json->out->data + 1);
    if (number != 0) hold(core, session, number);
    buf_close(json->out);
}

void audit_log_login(struct core *core, struct session *session, struct slice name,
                     const char *method, const char *outcome)
{
    struct buf out = {0};
    if (core->net->audit_log == NULL) return;
    struct json json = begin(core, session, "login", name, &out);
    json_text(&json, "method", method);
    end(core, session, slice_text(outcome), &json);
}

void audit_log_command(struct core *core, struct session *session, const char *event,
                       const struct slice *args, uint32_t count, struct slice outcome)
{
    struct buf out = {0};
    if (core->net->audit_log == NULL) return;
    struct json json = begin(core, session, event,
                             slice_text(session != NULL ? login_name(session) : ""), &out);
    json_list(&json, "command");
    for (uint32_t i = 0; i < count; i++) json_bytes(&json, NULL, args[i]);
    json_end(&json);
    end(core, session, outcome, &json);
}

void audit_log_flush(struct core *core, struct session *session,
                     const struct audit_log_flush *flush, const struct audit_log_points *points)
{
    struct buf out = {0};
    struct slice word;
    if (core->net->audit_log == NULL) return;
    struct json json = begin(core, NULL, "flush", slice_text(""), &out);
    json_text(&json, "user", flush->user);
    json_text(&json, "address", flush->address);
    if (flush->through != 0) json_text(&json, "through", peers_name(core->peers, flush->through));
    json_list(&json, "command");
    for (struct slice rest = slice_text(flush->command); rules_next(&rest, &word);)
        json_bytes(&json, NULL, word);
    json_end(&json);
    json_number(&json, "database", flush->database);
    if (flush->revision != 0) json_number(&json, "revision", flush->revision);
    json_number(&json, "revision_before", flush->revision_before);
    if (points->commit[0] != 0) json_text(&json, "commit", points->commit);
    if (flush->time_ms != 0) json_text(&json, "commit_time", points->commit_time);
    json_text(&json, "before", points->before);
    if (flush->time_ms != 0) json_text(&json, "before_time", points->before_time);
    end(core, session, slice_text(flush->revision != 0 ? "ok" : "UNCERTAIN"), &json);
}
