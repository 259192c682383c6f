#include "node/server/upstream.h"

#include "node/acl/login.h"
#include "node/commands/access.h"
#include "node/replication/bus/channel.h"
#include "node/server/abandon.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/server/core.h"
#include "node/session/probe.h"
#include "node/session/session.h"
#include "node/session/sessions.h"

static struct session *open_session(struct core *core, const struct channel_event *event)
{
    struct session *session = event->login.size > 0 ? core_upstream_open(core, event->channel)
                                                    : NULL;
    if (session == NULL) {
        channel_refuse(event->channel);
        return NULL;
    }
    session->mode = event->options.face;
    session->protocol = event->options.protocol;
    session->database = event->options.database;
    session->is_tls = event->options.is_tls;
    channel_accept(event->channel, session);
    return session;
}

static bool update_login(struct core *core, struct session *session, struct slice login)
{
    const uint64_t rules_hash = session->login->rules_hash;
    if (login.size == 0) return true;
    if (!login_decode_upstream(core, session, login)) return false;
    access_follow_user(core, session, rules_hash);
    return true;
}

static void serve(struct core *core, struct session *session, const struct channel_event *event)
{
    struct channel *channel = event->channel;
    if (channel_state(channel) != CHANNEL_OPEN ||
        !update_login(core, session, buf_slice(&event->login))) {
        cmd_client_close(core, session);
        return;
    }
    if (session->write_blocked) core_client_writable(core, session);
    if (event->cancel != DEPARTURE_NONE) abandon_cancel_upstream(core, session, event->cancel);
    if (session->paused) return;
    const struct slice input = channel_input(channel);
    if (input.size > 0) {
        if (probe_owns(session)) { /* Counted bytes would keep an idle shard awake. */
            buf_append(&session->in, input.data, input.size);
            sessions_mark_ready(core, session);
        } else {
            core_client_bytes(core, session, input.data, input.size);
        }
        channel_consume(channel, input.size);
    }
    if (event->is_eof && !session->is_eof) core_client_eof(core, session);
}

void upstream_turn(struct core *core)
{
    struct channel_event event;
    while (channel_next_event(core, &event)) {
        struct session *session = event.session != NULL ? event.session
                                                        : open_session(core, &event);
        if (session != NULL) serve(core, session, &event);
        buf_close(&event.login);
    }
}
