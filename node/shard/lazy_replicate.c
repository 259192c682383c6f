#include "node/shard/lazy_replicate.h"

#include "node/core_inner.h"

void lazy_replicate_turn(struct shard *shard)
{
    if (!shard_ready(shard)) return;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        struct lazy_replicate_peer *state = &shard->lazy_replicate.peers[i];
        if (!peer_exists(peer)) continue;
        const uint64_t match = replica_match(shard->replica, peer->identity.node_id);
        if (match != state->match) state->turn = shard->core->stats.turns_total;
        state->match = match;
    }
}

static bool is_faster(const struct lazy_replicate_peer *one,
                      const struct lazy_replicate_peer *other)
{
    if (one->match != other->match) return one->match > other->match;
    return one->turn != other->turn ? one->turn < other->turn : one < other;
}

/* True if the leader and the peers faster than the one at @place form a quorum. */
static bool is_outside_quorum(const struct shard *shard, uint64_t place)
{
    uint32_t voter_count = 1;
    uint32_t faster_count = 0;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if (!peer_exists(peer) || peer->votes == 0) continue;
        voter_count++;
        if (peer->is_connected &&
            is_faster(&shard->lazy_replicate.peers[i], &shard->lazy_replicate.peers[place]))
            faster_count++;
    }
    return faster_count >= voter_count / 2;
}

static bool may_delay(const struct shard *shard, const struct peer *peer)
{
    if (peer->entries_size != peer->out.size || peer->out.size > LAZY_REPLICATE_SIZE_MAX)
        return false;
    if (!commit_delay_is_cpu_starved(&shard->commit_delay, shard->core->now_ms)) return false;
    if (shard->core->stage != CORE_RUNNING || shard->replica == NULL || !shard_ready(shard))
        return false;
    return store_persisted_index(shard->store) >= replica_committed(shard->replica) &&
           is_outside_quorum(shard, (uint64_t)(peer - shard->peers->list));
}

bool lazy_replicate_holds(struct shard *shard, struct peer *peer)
{
    struct lazy_replicate *lazy_replicate = &shard->lazy_replicate;
    struct lazy_replicate_peer *state = &lazy_replicate->peers[peer - shard->peers->list];
    if ((state->until_ms != 0 && shard->core->now_ms >= state->until_ms) ||
        !may_delay(shard, peer)) {
        state->until_ms = 0;
        return false;
    }
    if (state->until_ms == 0) lazy_replicate->held_count++;
    state->until_ms = lazy_replicate->until_ms = (shard->core->now_ms / LAZY_REPLICATE_MS + 1) *
                                                 LAZY_REPLICATE_MS;
    return true;
}
