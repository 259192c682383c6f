#include "node/session/output_limit.h"

#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"

/* until a command that waits for output space is admitted anyway */
#define WAIT_TIMEOUT_MS 30000u

void output_limit_init(struct unread *unread)
{
    *unread = (struct unread){.room = OUTPUT_PAUSE_SIZE};
    list_init(&unread->all);
}

uint64_t output_limit_max(const struct core *core)
{
    const uint64_t least = 2 * core->config->output_limit_size;
    const uint64_t most = core->config->max_output_size;
    return most > least ? most : least;
}

uint64_t output_limit_all(const struct core *core)
{
    return core->sessions->output_limits.size + core->sessions->output_limits.messages;
}

bool output_limit_is_half_full(const struct core *core)
{
    return output_limit_all(core) > output_limit_max(core) / 2;
}

void output_limit_set_room(struct core *core, struct unread *unread, uint64_t room)
{
    core->sessions->output_limits.reserved += room - unread->room;
    unread->room = room;
    if (room == OUTPUT_PAUSE_SIZE && core->sessions->output_limits.favoured == unread)
        core->sessions->output_limits.favoured = NULL;
}

static void unlink_client(struct core *core, struct unread *unread)
{
    if (list_empty(&unread->all)) return;
    list_remove(&unread->all);
    core->sessions->output_limits.count--;
}

void output_limit_drop(struct core *core, struct session *session)
{
    struct unread *unread = &session->unread;
    unlink_client(core, unread);
    output_limit_set_room(core, unread, OUTPUT_PAUSE_SIZE);
    core->sessions->output_limits.size -= unread->counted;
    core->sessions->output_limits.admitted -= unread->admitted;
    unread->counted = 0;
    unread->admitted = 0;
}

static void update_throttle(struct core *core, struct session *session)
{
    const bool was_throttled = session->unread.is_throttled;
    session->unread.is_throttled = session->wait_count > 0 &&
                                   output_limit_all(core) > output_limit_max(core);
    if (!was_throttled || session->unread.is_throttled) return;
    sessions_mark_ready(core, session);
    core->more = true;
}

NOINLINE void output_limit_count(struct core *core, struct session *session, uint64_t taken)
{
    struct unread *unread = &session->unread;
    const uint64_t size = session_end(session) - session->sent +
                          session->replies.held_count * sizeof(struct session_wait) +
                          session->replies.message_count * sizeof(struct push_text *);
    if (size == 0 && unread->counted == 0) return;
    core->sessions->output_limits.size += size - unread->counted;
    unread->counted = size;
    update_throttle(core, session);
    if (size == 0 || taken > 0) unlink_client(core, unread);
    if (size == 0) {
        output_limit_set_room(core, unread, OUTPUT_PAUSE_SIZE);
    } else if (list_empty(&unread->all)) {
        list_append(&core->sessions->output_limits.clients, &unread->all);
        core->sessions->output_limits.count++;
        unread->taken_ms = core->now_ms;
    }
}

/* ---- large replies ------------------------------------------------------------------------------------------- */

bool output_limit_extend(struct core *core, struct session *session)
{
    const struct output_limits *limits = &core->sessions->output_limits;
    const uint64_t size = session_end(session) - session->sent;
    const uint64_t limit = core->config->output_limit_size;
    if (size < OUTPUT_PAUSE_SIZE / 2) return true; /* No producer pauses yet. */
    if (size >= limit || limit <= OUTPUT_PAUSE_SIZE) return false;
    output_limit_count(core, session, 0);
    /* The command that waits for space may be the one that produces this reply. */
    if (limits->wanted_ms == core->now_ms || output_limit_is_half_full(core)) return false;

    const uint64_t room = size + OUTPUT_PAUSE_SIZE < limit ? size + OUTPUT_PAUSE_SIZE : limit;
    if (room <= session->unread.room) return true;
    if (limits->reserved + room - session->unread.room > output_limit_max(core) / 2) return false;
    output_limit_set_room(core, &session->unread, room);
    sessions_mark_ready(core, session);
    core->more = true;
    return true;
}

/* Returns the total pending output up to which a large value is read for @session. */
static uint64_t admission_limit(const struct core *core, const struct session *session)
{
    const uint64_t half = output_limit_max(core) / 2;
    const uint64_t limit = core->config->output_limit_size;
    const uint64_t least = limit < VALUE_SIZE_MAX ? limit : VALUE_SIZE_MAX;
    if (session_end(session) == session->sent) return half;
    return half - half / 8 > least ? half - half / 8 : least;
}

bool output_limit_admits(struct core *core, struct session *session, uint64_t size)
{
    struct unread *unread = &session->unread;
    struct output_limits *output_limits = &core->sessions->output_limits;
    const uint64_t room = admission_limit(core, session);
    /* For a proxy, the pending output of all clients of its origin node counts. */
    const struct peer *origin = session_is_proxy(session)
                                    ? peers_find(core->peers, session->proxy.origin_node)
                                    : NULL;
    uint64_t *origin_size = origin != NULL ? &core->proxies->unread[origin - core->peers->list]
                                           : NULL;
    const uint64_t used = origin_size != NULL ? *origin_size
                                              : output_limits->size + output_limits->admitted;
    if (unread->admitted > 0) return true;
    /* A single large value always fits eventually. */
    const uint64_t used_max = size < room / 2 ? room - size : room / 2;
    if (used > used_max) {
        if (unread->asked_ms == 0) unread->asked_ms = core->now_ms;
        if (origin_size == NULL) {
            output_limits->wanted_ms = core->now_ms;
            output_limits->wanted_size = used_max;
        }
        if (core->now_ms - unread->asked_ms < WAIT_TIMEOUT_MS) return false;
    }
    unread->admitted = size;
    output_limits->admitted += origin_size == NULL ? size : 0;
    if (origin_size != NULL) *origin_size += size;
    return true;
}

void output_limit_replied(struct core *core, struct session *session)
{
    struct unread *unread = &session->unread;
    unread->asked_ms = 0;
    if (unread->admitted == 0) return;
    if (!session_is_proxy(session)) {
        core->sessions->output_limits.admitted -= unread->admitted;
        output_limit_count(core, session, 0);
    }
    unread->admitted = 0;
}
