#include "node/session/sessions.h"

#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/session/session.h"

void sessions_mark_ready(struct core *core, struct session *session)
{
    if (!list_empty(&session->ready)) {
        if (!session->is_parked) return;
        session->is_parked = false;
        list_remove(&session->ready);
    }
    list_append(&core->sessions->ready, &session->ready);
}

void sessions_park(struct list *list, struct session *session)
{
    list_remove(&session->ready);
    list_append(list, &session->ready);
    session->is_parked = true;
}

void sessions_mark_dirty(struct core *core, struct session *session)
{
    if (session_is_proxy(session)) return;
    if (list_empty(&session->dirty)) list_append(&core->sessions->dirty, &session->dirty);
}

void sessions_mark_waiting(struct core *core, struct session *session)
{
    if (session->wait_count > 0 && list_empty(&session->waiting)) {
        list_append(&core->sessions->waiting, &session->waiting);
    }
}

struct session *sessions_find(struct core *core, uint64_t id)
{
    HASHTABLE_EACH(struct session, session, &core->sessions->table, id, link) return session;
    return NULL;
}

uint64_t sessions_max(const struct core *core)
{
    const uint64_t wanted = core->config->max_connections;
    return core->sessions->connection_room < wanted ? core->sessions->connection_room : wanted;
}

bool sessions_crowd(const struct core *core, const struct session *session)
{
    /* Buffers take several times what is in them. */
    return core->sessions->request_size - session->request_counted >
           core->config->max_inflight_size / 4;
}

const char *sessions_address(struct core *core, const struct session *session)
{
    if (!session_is_proxy(session) || session->address[0] != 0) return session->address;
    const struct peer *peer = peers_find(core->peers, session->proxy.origin_node);
    return peer != NULL ? peer->identity.client_address : "";
}
