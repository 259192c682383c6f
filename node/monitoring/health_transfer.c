/* health_transfer.c - a replica on a sick node transfers its leadership. */
#include "node/engine/shard.h"
#include "node/monitoring/health_inner.h"
#include "node/replication/bus/bus.h"
#include "node/replication/leader.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"

#define BACKOFF_TIMEOUTS 3u /* Writes wait during an attempt, for up to two election timeouts. */
#define BACKOFF_DOUBLINGS_MAX 6u

/* Excludes the voters that would return the leadership, or could not take it in time. */
static bool can_lead(const struct core *core, const struct peer *peer)
{
    if (peer == NULL || peer->votes != PEER_VOTES_BOTH || !peer_is_sound(peer)) return false;
    if (peer->damaged || peer->nospace || peer->search == PEER_SEARCH_UNUSABLE) return false;
    return !leader_should_await_index(core, peer->identity.node_id) &&
           core->now_ms < peer->heard_ms + core->config->election_timeout_ms &&
           ping_lag_ms(core, peer) == 0;
}

/* The rotation spreads the shards over the nodes, and makes a retry choose another one. */
static const struct peer *choose_target(struct core *core, const struct health_order *order)
{
    const struct peer *best = NULL;
    uint64_t best_level = UINT64_MAX;
    for (uint32_t i = 0; i < order->count; i++) {
        const uint32_t at = (i + core->shard->id + core->health->attempt_count) % order->count;
        const struct peer *peer = bus_peer_on(core, order->nodes[at]);
        if (order->levels[at] >= best_level || !can_lead(core, peer)) continue;
        best = peer;
        best_level = order->levels[at];
    }
    return best;
}

void health_transfer(struct core *core, const struct health_order *order)
{
    struct health *health = core->health;
    struct shard *shard = core->shard;
    if (!shard_ready(shard) || core->now_ms < health->transfer_ms) return;
    if (health->transfer_term != shard->term) health->attempt_count = 0;
    const struct peer *target = choose_target(core, order);
    if (target == NULL) return;

    const uint32_t doublings = health->attempt_count < BACKOFF_DOUBLINGS_MAX
                                   ? health->attempt_count
                                   : BACKOFF_DOUBLINGS_MAX;
    health->transfer_ms = core->now_ms +
                          (BACKOFF_TIMEOUTS * core->config->election_timeout_ms << doublings);
    health->transfer_term = shard->term;
    health->attempt_count++;
    health->transfer_count++;

    logger_write(core, CONFIG_WARN, "transfer_for_health", "transferring leadership to %s: %s",
                 target->identity.name, health_cause_text(order->cause));
    shard_want_transfer(shard, target->identity.node_id, core->now_ms);
    core->more = true;
}
