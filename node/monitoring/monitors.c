#include "node/monitoring/monitors.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/replication/bus/bus.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "storage/base/mem.h"

#define RENEW_MS 500u
#define CHUNK_SIZE (128u * KIB) /* bytes of lines per frame, plus at most one line */
/* a larger offset from the iteration's time means that the wall clock was set back */
#define AHEAD_US 1000000u
#define LONGEST_SIZE (MONITORS_LINE_SIZE + KIB)

STATIC_CHECK(CHUNK_SIZE + LONGEST_SIZE + KIB <= PEER_WHOLE_SIZE_MAX,
             "a chunk of lines fits in one frame");

/* ---- lines ---------------------------------------------------------------------------------------------------- */

bool monitors_begin(struct monitors_lines *lines, uint8_t database, const char *source)
{
    if (lines->text.size >= MONITORS_NESTED_SIZE) {
        lines->lost_count++;
        return false;
    }
    buf_printf(&lines->text, "[%u ", database);
    for (; *source != 0; source++)
        buf_u8(&lines->text, *source > ' ' && *source <= '~' ? (uint8_t)*source : '?');
    buf_u8(&lines->text, ']');
    return true;
}

static void put_byte(struct buf *text, uint8_t byte)
{
    static const char special[] = "\\\"\n\r\t\a\b";
    static const char digits[] = "0123456789abcdef";
    const char *at = memchr(special, byte, sizeof special - 1);
    if (at != NULL) {
        const char escaped[] = {'\\', "\\\"nrtab"[at - special]};
        buf_append(text, escaped, sizeof escaped);
    } else if (byte < ' ' || byte > '~') {
        const char escaped[] = {'\\', 'x', digits[byte >> 4], digits[byte & 15]};
        buf_append(text, escaped, sizeof escaped);
    } else {
        buf_u8(text, byte);
    }
}

bool monitors_put(struct monitors_lines *lines, uint64_t start, struct slice arg, uint32_t left)
{
    struct buf *text = &lines->text;
    uint64_t at = 0;
    buf_text(text, " \"");
    while (at < arg.size && text->size - start < MONITORS_LINE_SIZE) put_byte(text, arg.data[at++]);
    if (at < arg.size) buf_printf(text, "... (%" PRIu64 " more bytes)", arg.size - at);
    buf_u8(text, '"');
    if (text->size - start < MONITORS_LINE_SIZE) return true;
    if (left > 0) buf_printf(text, " \"... (%u more arguments)\"", left);
    return false;
}

void monitors_end(struct monitors_lines *lines)
{
    buf_u8(&lines->text, '\n');
}

void monitors_move(struct monitors_lines *to, struct monitors_lines *from)
{
    if (to->text.size < MONITORS_NESTED_SIZE) {
        buf_append(&to->text, from->text.data, from->text.size);
    } else {
        for (uint64_t i = 0; i < from->text.size; i++) to->lost_count += from->text.data[i] == '\n';
    }
    to->lost_count += from->lost_count;
    buf_close(&from->text);
    from->lost_count = 0;
}

/* Formats a line's timestamp. The wall clock gives milliseconds; the high-resolution clock adds the rest. */
static void format_timestamp(struct core *core, char stamp[32])
{
    struct monitors *monitors = core->monitors;
    const struct net *net = core->net;
    const uint64_t turn_us = core->wall_ms * 1000;
    const uint64_t clock_us = net->clock_ns != NULL ? net->clock_ns(net->context) / 1000 : 0;
    uint64_t us = clock_us + monitors->offset_us;
    if (us < turn_us || us > turn_us + AHEAD_US) us = turn_us;
    monitors->offset_us = us - clock_us;
    (void)snprintf(stamp, 32, "+%" PRIu64 ".%06u ", us / 1000000, (unsigned)(us % 1000000));
}

/* The notice is formatted as a command of this node, so that MONITOR parsers accept it. */
static void put_lost(struct core *core, struct buf *out, uint64_t count)
{
    char stamp[32];
    struct monitors_lines line = {0};
    format_timestamp(core, stamp);
    (void)monitors_begin(&line, 0, core->peers->self.peer_address); /* This is the first line. */
    buf_printf(out, "%s%.*s \"KV.LOST\" \"%" PRIu64 "\"\r\n", stamp, (int)line.text.size,
               (const char *)line.text.data, count);
    buf_close(&line.text);
}

/* ---- delivery -------------------------------------------------------------------------------------------------- */

static bool is_subscribed(const struct core *core, uint32_t slot)
{
    return core->now_ms < core->monitors->peers[slot].until_ms &&
           peer_exists(&core->peers->list[slot]);
}

static void send_to_clients(struct core *core, struct slice lines)
{
    if (list_empty(&core->monitors->clients)) return;
    struct push_text *text = push_make(core, lines);
    LIST_EACH(struct push, push, &core->monitors->clients, monitor) {
        if (!push->session->replies.is_over) push_send(core, push, text);
        work_charge(&core->shard->work, lines.size / WORK_MONITOR_BYTES_PER_COMMAND);
    }
    replies_unref(core, text);
}

/* Returns false if the lines cannot be sent now. */
static bool send_lines(struct core *core, struct peer *peer, bool should_relay, struct slice lines)
{
    uint64_t start = 0;
    if (peer_queued(peer) >= MONITORS_BACKLOG_SIZE) return false;
    struct buf *out = peer_frame_begin(core->peers, peer, WIRE_MONITOR_LINES, &start);
    if (out == NULL) return false;
    buf_u8(out, should_relay);
    buf_append(out, lines.data, lines.size);
    return peer_frame_end(peer, start);
}

/* Sends lines to the nodes with monitors, except @from. */
static void send_to_peers(struct core *core, struct slice lines, uint64_t from)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        if (!is_subscribed(core, i) || peer->identity.node_id == from) continue;
        if (send_lines(core, peer, false, lines)) continue;
        for (uint64_t at = 0; at < lines.size; at++)
            core->monitors->peers[i].lost_count += lines.data[at] == '\n';
    }
}

static void broadcast(struct core *core, struct slice lines)
{
    bool is_wanted = false;
    if (core->shard->id != 0) {
        bus_send(core, (struct bus_address){.node = bus_self(core).node}, BUS_GLOBAL, lines);
        return;
    }
    send_to_clients(core, lines);
    for (uint32_t i = 0; i < core->peers->count; i++)
        is_wanted = is_wanted || is_subscribed(core, i);
    if (!is_wanted) return;
    const struct peer *leader = core->shard->replica != NULL ? leader_peer(core) : NULL;
    if (leader != NULL && leader->level >= WIRE_LEVEL_TYPES &&
        send_lines(core, peers_find(core->peers, leader->identity.node_id), true, lines))
        return;
    send_to_peers(core, lines, 0);
}

void monitors_publish(struct core *core, struct monitors_lines *lines)
{
    char stamp[32];
    struct buf out = {0};
    format_timestamp(core, stamp);
    for (uint64_t at = 0; at < lines->text.size;) {
        const uint8_t *line = lines->text.data + at;
        const uint8_t *end = memchr(line, '\n', lines->text.size - at);
        if (out.size >= CHUNK_SIZE) {
            broadcast(core, buf_slice(&out));
            out.size = 0;
        }
        buf_text(&out, stamp);
        buf_append(&out, line, (uint64_t)(end - line));
        buf_text(&out, "\r\n");
        at += (uint64_t)(end - line) + 1;
    }
    if (lines->lost_count > 0) put_lost(core, &out, lines->lost_count);
    if (out.size > 0) broadcast(core, buf_slice(&out));
    work_charge(&core->shard->work, lines->text.size / WORK_MONITOR_BYTES_PER_COMMAND);
    buf_close(&out);
    buf_close(&lines->text);
    lines->lost_count = 0;
}

/* ---- subscriptions --------------------------------------------------------------------------------------------- */

static struct monitors *monitors_of(struct core *core)
{
    if (core->monitors != NULL) return core->monitors;
    core->monitors = mem_zero(sizeof *core->monitors);
    list_init(&core->monitors->clients);
    return core->monitors;
}

bool monitors_are_used(const struct core *core)
{
    return core->monitors != NULL;
}

void monitors_enable(struct core *core)
{
    (void)monitors_of(core); /* Lines are created while it exists. */
}

void monitors_relay(struct core *core, struct slice lines)
{
    if (core->monitors != NULL) broadcast(core, lines);
}

static void send_subscription(struct core *core, bool is_wanted)
{
    const uint8_t body = is_wanted;
    core->monitors->renew_ms = is_wanted ? core->now_ms + RENEW_MS : 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        if (!peer->is_connected || peer->level < WIRE_LEVEL_TYPES) continue;
        /* A lost frame is resent, or the request expires. */
        (void)peer_send(core->peers, peer, WIRE_MONITOR_WANT, slice_of(&body, 1));
    }
}

void monitors_add(struct core *core, struct session *session)
{
    struct monitors *monitors = monitors_of(core);
    list_append(&monitors->clients, &push_of(session)->monitor);
    if (monitors->renew_ms == 0) send_subscription(core, true);
}

void monitors_tick(struct core *core)
{
    struct monitors *monitors = core->monitors;
    if (monitors == NULL || core->shard->id != 0) return;
    bool is_used = !list_empty(&monitors->clients);
    if (is_used ? core->now_ms >= monitors->renew_ms : monitors->renew_ms != 0)
        send_subscription(core, is_used);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct monitors_peer *subscriber = &monitors->peers[i];
        struct buf line = {0};
        if (!is_subscribed(core, i)) {
            *subscriber = (struct monitors_peer){0};
            continue;
        }
        is_used = true;
        if (subscriber->lost_count == 0) continue;
        put_lost(core, &line, subscriber->lost_count);
        if (send_lines(core, &core->peers->list[i], false, buf_slice(&line)))
            subscriber->lost_count = 0;
        buf_close(&line);
    }
    if (!is_used) monitors_close(core);
}

void monitors_close(struct core *core)
{
    if (core->monitors == NULL) return;
    buf_close(&core->monitors->within.text);
    mem_free(core->monitors);
    core->monitors = NULL;
}

/* Accepts only complete RESP simple strings without terminal control characters. */
static bool are_valid_lines(struct slice lines)
{
    if (lines.size == 0 || lines.size > CHUNK_SIZE + LONGEST_SIZE + KIB / 2) return false;
    for (uint64_t at = 0; at < lines.size; at += 2) {
        if (lines.data[at] != '+') return false;
        while (at < lines.size && lines.data[at] >= ' ' && lines.data[at] <= '~') at++;
        if (lines.size - at < 2 || memcmp(lines.data + at, "\r\n", 2) != 0) return false;
    }
    return true;
}

enum err monitors_receive(struct core *core, const struct wire_frame *frame)
{
    const struct peer *peer = peers_find(core->peers, frame->from);
    if (frame->body.size == 0 || frame->body.data[0] > 1) return ERR_CORRUPT;
    const bool is_set = frame->body.data[0] == 1;
    const struct slice lines = slice_of(frame->body.data + 1, frame->body.size - 1);
    if (frame->type == WIRE_MONITOR_WANT) {
        if (lines.size > 0) return ERR_CORRUPT;
        if (peer == NULL) return OK;
        monitors_of(core)->peers[peer - core->peers->list].until_ms = is_set ? core->now_ms +
                                                                                   MONITORS_HOLD_MS
                                                                             : 0;
        return OK;
    }
    if (!are_valid_lines(lines)) return ERR_CORRUPT;
    if (core->monitors == NULL) return OK;
    send_to_clients(core, lines);
    if (is_set) send_to_peers(core, lines, frame->from);
    return OK;
}
