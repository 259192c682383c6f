#include "node/output_stall.h"

#include <inttypes.h>

#include "node/clients/push.h"
#include "node/cluster/forward.h"
#include "node/commands/server/cmd_face.h"
#include "node/core_inner.h"
#include "storage/base/check.h"

#define ROOM_FACTOR 8u            /* by which the room of a client grows */
#define STALL_MS 20u              /* without taking anything until it does */
#define GIVE_UP_MS 10000u         /* until a client is closed that cannot be given more, */
#define GIVE_UP_WAITING_MS 30000u /* and one that waits for the room of others */

/* Its commands wait until it takes something, and so do those that it still writes. Queries pause at half of the room
 * and a leader lags behind by as much at most. */
static bool is_stuck(const struct core *core, const struct session *session)
{
    return session->paused && !list_empty(&session->unread.all) &&
           2 * (session_end(session) - session->sent) >= session->unread.room &&
           core->now_ms - session->unread.taken_ms >= STALL_MS;
}

static void close_stuck(struct core *core, struct session *session)
{
    core->stats.output_limit_closed++;
    logger_write(core, CONFIG_WARN, "client_closed",
                 "client %s keeps sending commands and does not read its replies, of which %" PRIu64
                 " bytes are pending: closed at output-limit",
                 session->address, session_end(session) - session->sent);
    cmd_client_close(core, session);
}

void output_stall_close_over(struct core *core)
{
    LIST_EACH(const struct push, push, &core->holding, holding) {
        if (!push->is_over) continue;
        core->stats.output_limit_closed++;
        logger_write(core, CONFIG_WARN, "client_closed",
                     "client %s does not read its messages: closed at output-limit%s",
                     push->session->address, list_empty(&push->monitor) ? "" : " (MONITOR)");
        cmd_client_close(core, push->session);
    }
}

/* All get room step by step, and leave enough for one to get all that it may need: with a part each, they could wait
 * for each other for ever. False: there is none now. */
static bool give_room(struct core *core, struct unread *unread, bool is_first)
{
    struct output_limits *output_limits = &core->output_limits;
    const uint64_t room_max = core->config->output_limit_size;
    const uint64_t wanted = ROOM_FACTOR * unread->room;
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
    const uint64_t room_max = core->config->output_limit_size;
    if (!is_stuck(core, session)) return;
    const uint64_t stuck_ms = core->now_ms - unread->taken_ms;
    if (unread->room >= room_max) {
        if (stuck_ms >= GIVE_UP_MS) close_stuck(core, session);
        return;
    }
    if (give_room(core, unread, *first)) {
        forward_credit(core, session);
        sessions_mark_ready(core, session);
        core->more = true;
    } else if (stuck_ms >= GIVE_UP_WAITING_MS) {
        close_stuck(core, session);
        return;
    }
    *first = false;
}

void output_stall_turn(struct core *core)
{
    CHECK(core->output_limits.count > 0);
    struct output_limits *output_limits = &core->output_limits;
    const bool is_wanted = output_limits->wanted_ms == core->now_ms;
    const bool is_over = output_limit_all(core) > output_limit_max(core);
    const uint64_t most = is_over ? output_limit_max(core) : output_limits->wanted_size;
    if (!is_over && !is_wanted) return;
    const uint64_t share = most / output_limits->count;
    LIST_EACH(struct session, session, &output_limits->clients, unread.all) {
        if (output_limit_all(core) <= most) return;
        if (!is_over && core->now_ms - session->unread.taken_ms < GIVE_UP_MS) return;
        const uint64_t size = session_end(session) - session->sent + push_held_size(session->push);
        if (size <= share) continue;
        core->stats.max_output_closed++;
        logger_write(core, CONFIG_WARN, "client_closed",
                     "client %s has not read for %" PRIu64 " ms and leaves %" PRIu64
                     " bytes unread: closed to free output buffer space (max-output)",
                     session->address, core->now_ms - session->unread.taken_ms, size);
        cmd_client_close(core, session);
    }
}
