#include "node/server/output_stall.h"

#include <inttypes.h>

#include "node/pubsub/push.h"
#include "node/replication/forwarding/forward.h"
#include "node/server/client_eviction.h"
#include "node/server/core_inner.h"
#include "storage/base/check.h"

#define GROWTH_FACTOR 8u       /* growth factor of a client's allowance */
#define STALL_MS 20u           /* time without reading before the allowance grows */
#define TIMEOUT_MS 10000u      /* timeout of a client whose allowance is at the maximum */
#define WAIT_TIMEOUT_MS 30000u /* timeout of a client that waits for a larger allowance */

/* Returns true if the client's commands wait until it reads. Half of the allowance counts as full: queries pause
 * there, and a leader lags by at most that much. */
static bool is_not_reading(const struct core *core, const struct session *session)
{
    return !list_empty(&session->unread.all) && session->sent < session->released &&
           2 * (session_end(session) - session->sent) >= session->unread.room &&
           core->now_ms - session->unread.taken_ms >= STALL_MS;
}

bool output_stall_is_full(const struct core *core, const struct session *session)
{
    return session->unread.room >= core->config->output_limit_size && is_not_reading(core, session);
}

static void close_stalled(struct core *core, struct session *session)
{
    core->stats.output_limit_closed++;
    logger_write(core, CONFIG_WARN, "client_closed",
                 "client %s keeps sending commands and does not read its replies, of which %" PRIu64
                 " bytes are pending: closed at output-limit",
                 session->address, session_end(session) - session->sent);
    client_eviction_close(core, session);
}

void output_stall_close_over(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->holding, replies.holding) {
        if (session->replies.blocks_redirect) {
            logger_write(core, CONFIG_WARN, "client_closed",
                         "client %s is the target of REDIRECT, and a reply that could not be "
                         "buffered delays its invalidations: closed; send long reads on another "
                         "connection, or raise output-limit",
                         session->address);
        } else if (session->replies.is_over) {
            logger_write(core, CONFIG_WARN, "client_closed",
                         "client %s does not read its messages: closed at output-limit%s",
                         session->address, push_is_monitor(session->push) ? " (MONITOR)" : "");
        } else {
            continue;
        }
        core->stats.output_limit_closed++;
        client_eviction_close(core, session);
    }
}

/* Allowances grow in steps and leave enough for one client to get the maximum. If each held only a part, clients
 * could deadlock. Returns false if no space is available now. */
static bool grow_allowance(struct core *core, struct unread *unread, bool is_first)
{
    struct output_limits *output_limits = &core->sessions->output_limits;
    const uint64_t room_max = core->config->output_limit_size;
    const uint64_t wanted = GROWTH_FACTOR * unread->room;
    const uint64_t room = wanted < room_max ? wanted : room_max;
    const uint64_t promised = (uint64_t)output_limits->count * OUTPUT_PAUSE_SIZE +
                              output_limits->reserved;
    const uint64_t more = room - unread->room;
    if (output_limits->reserved + more <= output_limit_max(core) / 2 &&
        promised + more + room_max <= output_limit_max(core)) {
        output_limit_set_room(core, unread, room);
        return true;
    }
    if (!is_first) return false;
    if (output_limits->favoured == NULL) output_limits->favoured = unread;
    if (output_limits->favoured != unread && promised + room_max > output_limit_max(core))
        return false;
    output_limit_set_room(core, unread, room_max);
    return true;
}

void output_stall_tick(struct core *core, struct session *session, bool *first)
{
    struct unread *unread = &session->unread;
    if (session->wait_count > 0) output_limit_count(core, session, 0);
    const bool is_full = output_stall_is_full(core, session);
    if (!session->paused && !(is_full && session->backlog_size > 0)) return;
    if (!is_not_reading(core, session)) return;
    const uint64_t stalled_ms = core->now_ms - unread->taken_ms;
    if (is_full) {
        if (stalled_ms >= TIMEOUT_MS) {
            close_stalled(core, session);
        } else if (session->paused) {
            sessions_mark_ready(core, session); /* Reading resumes if its backlog may grow. */
        }
        return;
    }
    if (grow_allowance(core, unread, *first)) {
        forward_credit(core, session);
        sessions_mark_ready(core, session);
        core->more = true;
    } else if (stalled_ms >= WAIT_TIMEOUT_MS) {
        close_stalled(core, session);
        return;
    }
    *first = false;
}

void output_stall_turn(struct core *core)
{
    CHECK(core->sessions->output_limits.count > 0);
    struct output_limits *output_limits = &core->sessions->output_limits;
    const bool is_wanted = output_limits->wanted_ms == core->now_ms;
    const uint64_t replies = 2 * shard_reply_limit(core->shard);
    const uint64_t max = replies > output_limit_max(core) ? replies : output_limit_max(core);
    const bool is_over = output_limit_all(core) > max;
    const uint64_t limit = is_over ? max : output_limits->wanted_size;
    if (!is_over && !is_wanted) return;
    const uint64_t share = limit / output_limits->count;
    LIST_EACH(struct session, session, &output_limits->clients, unread.all) {
        if (output_limit_all(core) <= limit) return;
        if (!is_over && core->now_ms - session->unread.taken_ms < TIMEOUT_MS) return;
        /* A client that has read all it could is not to blame for the replies that are held. */
        const uint64_t end = session->sent < session->released ? session_end(session)
                                                               : session->sent;
        const uint64_t size = end - session->sent + session->replies.message_size;
        if (size <= share) continue;
        core->stats.max_output_closed++;
        logger_write(core, CONFIG_WARN, "client_closed",
                     "client %s has not read for %" PRIu64 " ms and leaves %" PRIu64
                     " bytes unread: closed to free output buffer space (max-output)",
                     session->address, core->now_ms - session->unread.taken_ms, size);
        client_eviction_close(core, session);
    }
}
