#include "node/session/sessions.h"

#include "node/core_inner.h"

void sessions_mark_ready(struct core *core, struct session *session)
{
    if (!list_empty(&session->ready)) {
        if (!session->is_parked) return;
        session->is_parked = false;
        list_remove(&session->ready);
    }
    list_append(&core->ready, &session->ready);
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
    if (list_empty(&session->dirty)) list_append(&core->dirty, &session->dirty);
}

void sessions_mark_waiting(struct core *core, struct session *session)
{
    if (session->wait_count > 0 && list_empty(&session->waiting)) {
        list_append(&core->waiting, &session->waiting);
    }
}

struct session *sessions_find(struct core *core, uint64_t id)
{
    HASHTABLE_EACH(struct session, session, &core->session_table, id, link) return session;
    return NULL;
}

uint64_t sessions_max(const struct core *core)
{
    const uint64_t wanted = core->config->max_connections;
    return core->connection_room < wanted ? core->connection_room : wanted;
}

bool sessions_crowd(const struct core *core, const struct session *session)
{
    /* Buffers take several times what is in them. */
    return core->request_size - session->request_counted > core->config->max_inflight_size / 4;
}
