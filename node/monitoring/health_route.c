/* health_route.c - core 0 probes each shard on the route of its clients' commands: over the bus, to the replica that
 * the router chooses. The replica replies with the state of its own probe (health_probe.c).
 *
 *   BUS_PROBE   0 u8 enum kind   1 u64 the requester's clock   9 u64 the delay that the replica's load explains */
#include "node/monitoring/health_inner.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/bus.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

#define MESSAGE_SIZE 17u
#define MISSES_MAX 4u

enum kind { REQUEST, SERVED, NOT_SERVED };

static void send_message(struct core *core, struct bus_address to, enum kind kind, uint64_t sent_us,
                         uint64_t work_us)
{
    uint8_t body[MESSAGE_SIZE] = {(uint8_t)kind};
    put_u64(body + 1, sent_us);
    put_u64(body + 9, work_us);
    bus_send(core, to, BUS_PROBE, slice_of(body, sizeof body));
}

void health_receive_probe(struct core *core, const struct bus_message *message)
{
    struct health *health = core->health;
    struct reader reader = reader_of(message->body);
    const uint8_t kind = reader_u8(&reader);
    const uint64_t sent_us = reader_u64(&reader);
    const uint64_t work_us = reader_u64(&reader);
    const bool is_local = message->from.node == bus_self(core).node;
    if (reader.bad || kind > NOT_SERVED) return;
    if (kind == REQUEST) {
        send_message(core, message->from, health->probe.is_confirmed ? SERVED : NOT_SERVED, sent_us,
                     is_local ? health_take_work_us(health) : 0);
        return;
    }

    if (health->node == NULL) return;
    struct health_route *route = &health->node->routes[message->from.shard];
    if (route->node != message->from.node) return;
    route->miss_count = kind == SERVED ? 0 : MISSES_MAX;
    /* The requests that have queued during one stall must not look like a sustained delay. */
    if (!is_local || sent_us != route->sent_us) return;
    const uint64_t us = health_clock_us(core) - sent_us;
    health_series_add(&route->delays, us > work_us ? us - work_us : 0, 0);
}

/* Idle threads are sampled at different times, so one slow sample must do to show that a fault is common. */
static struct health_latency delay_of(const struct health_series *series)
{
    struct health_latency delay = health_series_get(series);
    const uint32_t last_us =
        series->samples_us[(series->count + HEALTH_SAMPLES - 1) % HEALTH_SAMPLES];
    if (last_us > delay.peak_us) delay.peak_us = last_us;
    return delay;
}

/* A node that starts may have an outdated map. Release 0.5 does not reply. */
static bool can_probe(const struct core *core, uint32_t shard, health_router *router)
{
    const struct sharding *sharding = core->sharding;
    if (sharding->map == NULL || sharding->view == NULL || !sharding->view->is_ready ||
        sharding->map->shards[shard].state != SHARD_ACTIVE)
        return false;
    const uint64_t node = router(core, shard);
    if (node == 0 || node == sharding->node_id) return true;
    const struct peer *peer = peers_find(core->peers, node);
    return peer != NULL && health_is_known_to(core, peer);
}

/* Each probe wakes a thread, and a node may have dozens of idle ones. */
static bool is_due(const struct health_route *route)
{
    for (uint32_t i = 0; i < HEALTH_SAMPLES; i++) {
        if (route->delays.samples_us[i] >= HEALTH_THREAD_US_MIN / 2) return true;
    }
    return route->miss_count > 0 || route->age >= HEALTH_IDLE_PROBE_MS / HEALTH_ROUND_MS;
}

/* Such a node compares itself with this one, which must then have as many samples. */
static bool is_slow_elsewhere(const struct health_evidence *evidence)
{
    for (uint32_t i = 1; i < evidence->count; i++) {
        if (evidence->reports[i]->threads.peak_us >= HEALTH_THREAD_US_MIN) return true;
    }
    return false;
}

void health_route_round(struct core *core, health_router *router, struct health_evidence *evidence)
{
    struct health_node *node = core->health->node;
    health_series_add(&node->io_delays, node->io_delay_us, 0);
    node->io_delay_us = 0;
    health_keep_slower(&node->report.threads, delay_of(&node->io_delays));

    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        struct health_route *route = &node->routes[id];
        if (!can_probe(core, id, router)) {
            *route = (struct health_route){0};
            continue;
        }
        const struct bus_address to = {.node = router(core, id), .shard = (uint8_t)id};
        if (to.node != route->node)
            *route = (struct health_route){.node = to.node, .miss_count = 1};
        /* A local replica reports its own failures, with their cause. */
        if (to.node != node->report.node && route->miss_count >= MISSES_MAX)
            evidence->failing |= UINT64_C(1) << id;
        health_keep_slower(&node->report.threads, delay_of(&route->delays));

        route->age++;
        if (!is_due(route) && !(to.node == node->report.node && is_slow_elsewhere(evidence)))
            continue;
        route->age = 0;
        route->miss_count += route->miss_count < MISSES_MAX;
        route->sent_us = health_clock_us(core);
        if (to.node != 0) send_message(core, to, REQUEST, route->sent_us, 0);
    }
}
