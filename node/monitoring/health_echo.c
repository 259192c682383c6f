/* health_echo.c - times round trips through the connections and event loops that forwarded commands use.
 *
 * Unlike a PING, an echo does not wait for the previous one. It thus samples the delay as arriving clients see it. */
#include "node/monitoring/health_inner.h"
#include "node/runtime/context.h"

#define ECHO_SIZE 17u
#define INTERVAL_MS 150u
#define INTERVAL_MS_PER_PEER 25u /* Bounds the cost in a large cluster. */
/* An echo queues behind other frames. That is load as long as the link has this rate. */
#define SLOWEST_BYTES_PER_US 4u
#define BUSY_SIZE (256u * KIB) /* A link that carries this much in a round is not silent. */

/* When a frame arrives, core.now_ms is still the time of the previous iteration. */
uint64_t health_clock_us(const struct core *core)
{
    const struct net *net = core->net;
    if (net->clock_ns != NULL) return net->clock_ns(net->context) / 1000;
    return 1000 * (net->boot_ms != NULL ? net->boot_ms(net->context) : core->now_ms);
}

static uint64_t traffic_of(const struct peer *peer)
{
    return peer->sent_size + peer->received_size;
}

void health_echo_tick(struct core *core)
{
    struct health_node *node = core->health->node;
    if (core->now_ms < node->echo_ms) return;
    node->echo_ms = core->now_ms + INTERVAL_MS +
                    INTERVAL_MS_PER_PEER * (uint64_t)(peers_others(core->peers) - 1);

    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        uint8_t body[ECHO_SIZE] = {HEALTH_ECHO_REQUEST};
        put_u64(body + 1, health_clock_us(core));
        put_u64(body + 9, traffic_of(peer));
        health_send(core, peer, slice_of(body, sizeof body));
    }
}

enum err health_echo_receive(struct core *core, struct peer *peer, struct slice body)
{
    if (body.size < ECHO_SIZE) return ERR_CORRUPT;
    if (body.data[0] == HEALTH_ECHO_REQUEST) {
        uint8_t reply[ECHO_SIZE] = {HEALTH_ECHO_REPLY};
        memcpy(reply + 1, body.data + 1, ECHO_SIZE - 1);
        health_send(core, peer, slice_of(reply, sizeof reply));
        return OK;
    }

    const uint64_t now_us = health_clock_us(core);
    const uint64_t sent_us = get_u64(body.data + 1);
    const uint64_t traffic_size = get_u64(body.data + 9);
    /* The request may be from before a restart. */
    if (sent_us > now_us || traffic_size > traffic_of(peer)) return OK;

    struct health_peer *state = health_peer_of(core, peer);
    const uint64_t us = now_us - sent_us;
    const uint64_t queued_us = (traffic_of(peer) - traffic_size) / SLOWEST_BYTES_PER_US;
    if (state->echo_count++ == 0 || us < state->lowest_us) state->lowest_us = us;
    state->sum_us += us > queued_us ? us - queued_us : 0;
    return OK;
}

static void end_round(const struct peer *peer, struct health_peer *state)
{
    /* A restarted node no longer reports the load that explains its earlier delays. */
    if (state->incarnation != peer->identity.incarnation)
        memset(state->round_trips.samples_us, 0, sizeof state->round_trips.samples_us);
    state->incarnation = peer->identity.incarnation;

    if (state->echo_count > 0) {
        health_series_add(&state->round_trips, state->sum_us / state->echo_count, state->lowest_us);
        state->silent_count = 0;
    } else if (traffic_of(peer) - state->traffic_size < BUSY_SIZE &&
               state->silent_count < HEALTH_DOWN_ROUNDS) {
        /* One outage must yield too few samples to look like a sustained delay. */
        if (++state->silent_count == 1 && peer->is_connected)
            health_series_add(&state->round_trips, HEALTH_ROUND_MS * UINT64_C(1000), UINT64_MAX);
    }
    state->echo_count = state->sum_us = 0;
    state->traffic_size = traffic_of(peer);
}

void health_echo_summarize(struct core *core, struct health_report *report)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer_exists(peer) || (peer->is_known && peer->level < WIRE_LEVEL_FINALIZE)) continue;
        struct health_peer *state = health_peer_of(core, peer);
        end_round(peer, state);
        report->links[report->link_count++] = (struct health_link){
            .node = state->node,
            .silent_count = state->silent_count,
            .round_trip = health_series_get(&state->round_trips)};
    }
}
