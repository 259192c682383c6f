#include "node/server/backlog.h"

#include <inttypes.h>

#include "node/server/commands/cmd_discovery.h"
#include "node/server/core_inner.h"
#include "node/server/output_stall.h"
#include "node/sharding/router/router.h"

/* Returns whether the session's command is blocked, and for how long. WAIT does not count: it acquires nothing for
 * its client, and bulk loads rely on backpressure behind it. */
static bool is_blocked(const struct core *core, const struct session *session, uint64_t *waited_ms)
{
    if (session->closing) return false;
    if (session->head.blocked != NULL && !session->head.blocked->is_ordinary) {
        *waited_ms = core->now_ms - session->head.blocked->since_ms;
        return true;
    }
    if (session_route_wait(session) == ROUTE_POPS || session_route_wait(session) == ROUTE_LOCKS) {
        *waited_ms = core->now_ms - session->route->since_ms;
        return true;
    }
    if (session->head.lock != NULL) { /* Another client holds the lock: not just a round trip. */
        *waited_ms = UINT64_MAX;
        return true;
    }
    if (session->forward.queue.count == session->forward.unsent) return false;
    const struct pending_request *first = pending_at(&session->forward.queue, 0);
    *waited_ms = core->now_ms - session->forward.moved_ms;
    return first->may_block && first->is_write; /* KV.LOCK with WAIT */
}

static uint64_t headroom_below(const struct core *core, uint64_t limit)
{
    return core->sessions->backlog_size < limit ? limit - core->sessions->backlog_size : 0;
}

/* Returns the bytes by which the backlog of @session may grow. */
static uint64_t growth_allowed(const struct core *core, const struct session *session)
{
    uint64_t waited_ms = 0;
    if (!is_blocked(core, session, &waited_ms)) {
        if (!output_stall_is_full(core, session)) return 0;
        return headroom_below(core, core->config->max_inflight_size / 2);
    }
    if (waited_ms >= BACKLOG_SHORT_WAIT_MS) return UINT64_MAX;
    return headroom_below(core, core->config->max_inflight_size / 4);
}

bool backlog_update(struct core *core, struct session *session)
{
    const uint64_t before = session->backlog_size;
    const uint64_t input = session_input(session);
    const uint64_t room = growth_allowed(core, session);
    const uint64_t wanted = input > SESSIONS_CROWDED_SIZE ? input - SESSIONS_CROWDED_SIZE : 0;
    const bool fits = wanted <= before || wanted - before <= room;
    session->backlog_size = fits ? wanted : before + room;
    core->sessions->backlog_size += session->backlog_size - before;
    if (room == 0 || !fits) return false;
    if (wanted == 0 || core->sessions->backlog_size <= core->config->max_inflight_size) return true;
    if (!session->paused) core->tick_ms = core->now_ms; /* Keeps this pause short. */
    return false;
}

static void disconnect(struct core *core, struct session *session)
{
    /* A pop may be pending at the leader. Recall it first, so that an element in flight is still delivered. */
    if (session->head.blocked != NULL && !blocking_cancel(session, BLOCKING_AS_OVERFLOW)) return;
    const bool is_routed = session_route_wait(session) == ROUTE_POPS;
    if (is_routed && !router_cancel(session, BLOCKING_AS_OVERFLOW)) return;
    logger_write(core, CONFIG_WARN, "client_closed", "client %s has pipelined %" PRIu64 " bytes %s",
                 session->address, session_input(session),
                 output_stall_is_full(core, session)
                     ? "without reading its replies: closed at max-inflight; use shorter pipelines"
                     : "behind a blocking command: closed at max-inflight; give blocking commands "
                       "a connection of their own");
    if (session->head.blocked == NULL && !is_routed) cmd_client_close(core, session);
}

void backlog_tick(struct core *core)
{
    const uint64_t budget = core->config->max_inflight_size;
    uint64_t total = core->sessions->backlog_size;
    uint64_t high = 0;
    if (total <= budget) return;
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (session->backlog_size > high) high = session->backlog_size;
    }
    /* Disconnect the largest backlogs first. Each pass covers sizes within an eighth of each other, which keeps the
     * number of passes small. */
    while (total > budget && high > 0) {
        const uint64_t low = high - high / 8 - 1;
        LIST_EACH(struct session, session, &core->sessions->all, all) {
            if (total <= budget) return;
            if (session->backlog_size <= low || session->backlog_size > high) continue;
            total -= session->backlog_size;
            disconnect(core, session);
        }
        high = low;
    }
}
