#include "node/replication/ping.h"

#include "node/engine/shard.h"
#include "node/replication/claim.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/membership/addresses.h"
#include "node/runtime/context.h"

#define BODY_SIZE 12u
#define REPORT_SIZE 20u
#define POLL_SIZE 28u
#define FLAG 1u
#define FLAG_OUTDATED 2u
#define FLAG_MOVED 16u
#define FLAG_WELCOMED 32u
#define OPINION_SHIFT 2u
#define OPINION_MASK 3u
#define OVERDUE_MS 3000u
#define STOPPING_MS 2u       /* PING interval while the node is stopping */
#define SHARD_PING_MS 30000u /* Shard 0 measures the round trips between the same nodes. */
#define LOST_MS 10000u       /* a PONG is dropped while the peer's own connection is down */

static uint64_t clock_ns(const struct core *core)
{
    const struct net *net = core->net;
    return net->clock_ns != NULL ? net->clock_ns(net->context) : core->now_ms * 1000000;
}

static void put_body(const struct core *core, uint8_t *body, uint64_t number, uint32_t flags)
{
    put_u64(body, number);
    put_u32(body + 8, flags | (core->peers->self_refused ? FLAG_OUTDATED : 0));
}

static bool send(struct core *core, struct peer *peer, uint8_t type, uint64_t number,
                 uint32_t flags)
{
    uint8_t body[BODY_SIZE];
    put_body(core, body, number, flags);
    return peer_send(core->peers, peer, type, slice_of(body, sizeof body));
}

bool ping_send(struct core *core, struct peer *peer, uint64_t number)
{
    CHECK((number & WALL_CLOCK_REQUEST) == 0);
    return peer->is_connected && peer->level >= WIRE_LEVEL_TYPES &&
           core->peers->self_level >= WIRE_LEVEL_TYPES && send(core, peer, WIRE_PING, number, 0);
}

bool ping_poll(struct core *core, struct peer *peer, uint64_t number, uint64_t node_id,
               uint64_t process)
{
    if (peer->level < WIRE_LEVEL_FINALIZE) return ping_send(core, peer, number);
    uint8_t body[POLL_SIZE];
    put_body(core, body, number, 0);
    put_u64(body + BODY_SIZE, node_id);
    put_u64(body + BODY_SIZE + 8, process);
    return peer_send(core->peers, peer, WIRE_PING, slice_of(body, sizeof body));
}

static uint32_t opinion_flags(const struct core *core, struct slice ping)
{
    if (ping.size < POLL_SIZE || (get_u32(ping.data + 8) & FLAG_MOVED) != 0) return 0;
    const uint8_t *poll = ping.data + BODY_SIZE;
    return (uint32_t)claim_poll_opinion(core, get_u64(poll), get_u64(poll + 8)) << OPINION_SHIFT;
}

static void report(struct core *core, struct peer *to, uint32_t flag, uint64_t node_id,
                   struct slice text)
{
    if (!to->is_connected || to->level < WIRE_LEVEL_FINALIZE ||
        core->peers->self_level < WIRE_LEVEL_FINALIZE)
        return;
    struct buf body = {0};
    put_body(core, buf_extend(&body, BODY_SIZE), 0, flag);
    buf_u64(&body, node_id);
    buf_append(&body, text.data, text.size);
    (void)peer_send(core->peers, to, WIRE_PING,
                    buf_slice(&body)); /* A loss only prolongs a hold. */
    buf_close(&body);
}

static void report_welcome(struct core *core, struct peer *to, const struct peer *by)
{
    if (by->is_connected && by->level < WIRE_LEVEL_FINALIZE)
        report(core, to, FLAG_WELCOMED, by->identity.node_id, slice_text(""));
}

void ping_introduce(struct core *core, struct peer *peer)
{
    if (core->peers->self_refused) (void)ping_send(core, peer, 0); /* Reports just that. */
    for (uint32_t i = 0; i < core->peers->count; i++) {
        report_welcome(core, peer, &core->peers->list[i]);
        report_welcome(core, &core->peers->list[i], peer);
    }
}

void ping_announce_move(struct core *core, uint64_t node_id, struct slice address)
{
    for (uint32_t i = 0; i < core->peers->count; i++)
        report(core, &core->peers->list[i], FLAG_MOVED, node_id, address);
}

/* Returns the member that @ping reports on with @flag, or NULL. */
static const struct peer *subject_of(struct core *core, struct slice ping, uint32_t flag)
{
    if (ping.size < REPORT_SIZE || (get_u32(ping.data + 8) & flag) == 0) return NULL;
    return peers_find(core->peers, get_u64(ping.data + BODY_SIZE));
}

static void receive_move(struct core *core, struct slice ping)
{
    const struct peer *moved = subject_of(core, ping, FLAG_MOVED);
    if (moved == NULL || core->shard->id != 0) return;
    addresses_anticipate(core, moved->identity.node_id,
                         slice_of(ping.data + REPORT_SIZE, ping.size - REPORT_SIZE));
}

void ping_preview(struct core *core, const struct wire_frame *frame, struct claim_hold *hold)
{
    const struct slice ping = frame->body;
    if (frame->type != WIRE_PING || ping.size < BODY_SIZE ||
        (get_u64(ping.data) & WALL_CLOCK_REQUEST) != 0)
        return;
    const struct peer *older = subject_of(core, ping, FLAG_WELCOMED);
    if (older != NULL) hold->welcomed_by |= 1u << (older - core->peers->list);
    hold->was_refused |= (get_u32(ping.data + 8) & FLAG_OUTDATED) != 0;
    if (!hold->was_refused) receive_move(core, ping);
}

static void ping_if_due(struct core *core, struct peer *peer, struct ping_row *row)
{
    const bool is_parting = core->stage >= CORE_DRAINING && core->led_ms != 0 &&
                            !row->has_stopped_forwarding;
    const uint64_t interval_ms = core->shard->id == 0 ? PING_MS : SHARD_PING_MS;
    const uint64_t waited_ms = core->now_ms - row->sent_ms;
    if (!peer->is_connected || row->link_count != peer->link_count) {
        *row = (struct ping_row){.link_count = peer->link_count, .lacks_ms = row->lacks_ms};
    } else if (row->number != 0 ? waited_ms < LOST_MS && is_parting == row->is_parting
                                : waited_ms < (is_parting ? STOPPING_MS : interval_ms)) {
        return;
    }
    if (!peer->is_connected || peer->level < WIRE_LEVEL_TYPES ||
        core->peers->self_level < WIRE_LEVEL_TYPES)
        return;
    if (!send(core, peer, WIRE_PING, ++core->pings->count, is_parting ? FLAG : 0)) return;
    row->number = core->pings->count;
    row->sent_ms = core->now_ms;
    row->sent_ns = clock_ns(core);
    row->is_parting = is_parting;
}

bool ping_is_overdue(const struct core *core, const struct peer *peer)
{
    const struct ping_row *row = &core->pings->rows[peer - core->peers->list];
    const uint64_t silent_ms = core->now_ms - row->heard_ms;
    return row->number != 0 && row->frame_count == peer->received_count &&
           silent_ms >= OVERDUE_MS && silent_ms >= core->config->election_timeout_ms;
}

static uint64_t match_of(const struct core *core, const struct peer *peer)
{
    const uint64_t match = replica_match(core->shard->replica, peer->identity.node_id);
    const bool is_heard = peer->heard_ms > core->pings->led_ms && core->pings->mark_count > 0;
    if (match != 0 || is_heard) return match;
    return core->pings->mark_count > 0 ? core->pings->led_index
                                       : store_applied_index(core->shard->store);
}

/* A peer that lacks an entry present at a mark lags by at least the age of that mark. For lag beyond the ring
 * buffer, it is only known that the peer has not caught up since. */
static void note_lag(const struct core *core, const struct peer *peer, struct ping_row *row)
{
    const struct pings *pings = core->pings;
    const uint64_t match = match_of(core, peer);
    const uint64_t first = pings->mark_count > PING_MARKS ? pings->mark_count - PING_MARKS : 0;
    uint64_t at = pings->mark_count;
    while (at > first && pings->marks[(at - 1) % PING_MARKS].index > match) at--;
    if (at == pings->mark_count) {
        row->lacks_ms = 0;
    } else if (at > first || row->lacks_ms == 0) {
        row->lacks_ms = pings->marks[at % PING_MARKS].ms;
    }
}

static void mark_log(struct core *core)
{
    struct pings *pings = core->pings;
    if (replica_role(core->shard->replica) != REPLICA_LEADER) {
        pings->mark_count = 0;
        /* By its first tick, a new leader may already have applied its own entries. */
        pings->led_index = store_applied_index(core->shard->store);
        return;
    }
    if (pings->mark_count == 0) pings->led_ms = core->now_ms;
    const uint64_t last_ms = pings->marks[(pings->mark_count - 1) % PING_MARKS].ms;
    if (pings->mark_count > 0 && core->now_ms - last_ms < PING_MS) return;
    pings->marks[pings->mark_count % PING_MARKS].index = store_last_index(core->shard->store);
    pings->marks[pings->mark_count++ % PING_MARKS].ms = core->now_ms;
}

void ping_tick(struct core *core)
{
    mark_log(core);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        struct ping_row *row = &core->pings->rows[i];
        if (!peer_exists(peer)) {
            *row = (struct ping_row){.number = 0};
            continue;
        }
        note_lag(core, peer, row);
        ping_if_due(core, peer, row);
        if (row->frame_count != peer->received_count) row->heard_ms = core->now_ms;
        row->frame_count = peer->received_count;
    }
}

/* A relayed pop does not count, because it determines its own outcome (relay.h). */
static bool forwards_nothing_to(const struct core *core, uint64_t node_id)
{
    LIST_EACH(const struct session, session, &core->forwarding->sessions, waiting) {
        if (session->forward.node == node_id && session->forward.retry_ms == 0) return false;
    }
    return replica_leader(core->shard->replica) != node_id;
}

enum err ping_receive(struct core *core, const struct wire_frame *frame)
{
    struct peer *peer = peers_find(core->peers, frame->from);
    if (frame->body.size < BODY_SIZE) return ERR_CORRUPT;
    if (peer == NULL) return OK;
    struct ping_row *row = &core->pings->rows[peer - core->peers->list];
    const uint64_t number = get_u64(frame->body.data);
    if ((number & WALL_CLOCK_REQUEST) != 0) return wall_clock_receive(core->shard, frame);
    const uint32_t flags = get_u32(frame->body.data + 8);
    const bool flag = (flags & FLAG) != 0;
    if (frame->type == WIRE_PING) {
        peer->has_pinged = true;
        peer->is_outdated = (flags & FLAG_OUTDATED) != 0;
        receive_move(core, frame->body);
        const bool is_done = flag && forwards_nothing_to(core, frame->from);
        (void)send(core, peer, WIRE_PONG, number,
                   (is_done ? FLAG : 0) | opinion_flags(core, frame->body));
    } else if (number == row->number && number != 0) {
        row->number = 0;
        row->round_trip_us = (clock_ns(core) - row->sent_ns) / 1000 + 1;
        if (row->is_parting) row->has_stopped_forwarding = flag;
    } else {
        claim_answered(core, peer, number);
        claim_poll_answered(core, peer, number,
                            (enum claim_opinion)(flags >> OPINION_SHIFT & OPINION_MASK));
    }
    return OK;
}

uint64_t ping_lag_entries(const struct core *core, const struct peer *peer)
{
    const uint64_t last = store_last_index(core->shard->store);
    const uint64_t match = match_of(core, peer);
    return last > match ? last - match : 0;
}

uint64_t ping_lag_ms(const struct core *core, const struct peer *peer)
{
    const uint64_t since_ms = core->pings->rows[peer - core->peers->list].lacks_ms;
    return since_ms != 0 && core->now_ms >= since_ms + PING_MS ? core->now_ms - since_ms : 0;
}

bool ping_none_forwarding(const struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        /* An older version does not answer this request, so it gets the full timeout. */
        if (peer_exists(peer) && peer->is_connected && !core->pings->rows[i].has_stopped_forwarding)
            return false;
    }
    return true;
}
