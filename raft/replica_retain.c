/* What a leader retains for peers that were offered a snapshot: the snapshot's files, and the log after it. Without
 * that log, a peer would need snapshot after snapshot. The retained data grows with every write, so an offer that
 * is not accepted expires after an election timeout: a peer that is out of disk space would never catch up with the
 * growth. */
#include "raft/replica_inner.h"
#include "storage/store_space.h"

#define RETAIN_MS 60000u
/* After this many ignored offers, the leader ends its grace period, and then also drops its retained log. The peer
 * gives up its own optional data first. */
#define GRACE_OFFERS 3u
#define LOG_OFFERS 6u
#define RETAIN_ENTRIES_MAX (16u * 1024u * 1024u)

static struct replica_retained *retain_of(struct replica *replica, const struct peer *peer)
{
    return &replica->retained[peer - replica->peers->list];
}

/* Returns the index of the snapshot that the peer has or is receiving. */
static uint64_t snapshot_index_of(const struct replica_retained *retained)
{
    return retained->taken != 0 && retained->taken < retained->offered ? retained->taken
                                                                       : retained->offered;
}

static void retain_begin(struct replica *replica, struct replica_retained *retained)
{
    retained->index = snapshot_index_of(retained);
    retained->ms = replica->now_ms;
    retained->begin_ms = replica->now_ms;
    retained->pin = store_pin_manifest(replica->store);
}

static void retain_end(struct replica *replica, struct replica_retained *retained)
{
    store_unpin(replica->store, retained->pin);
    retained->index = 0;
    retained->pin = 0;
    retained->is_abandoned = true;
}

static bool is_offer_expired(const struct replica *replica, const struct replica_retained *retained)
{
    return retained->is_abandoned &&
           replica->now_ms - retained->offer_ms >= replica->config.election_timeout_ms;
}

bool replica_retain_may_offer(struct replica *replica, const struct peer *peer)
{
    const struct replica_retained *retained = retain_of(replica, peer);
    return !retained->is_abandoned || is_offer_expired(replica, retained);
}

/* A peer without room for the snapshot ignores it. Such offers are an election timeout apart. */
static void note_ignored(struct replica *replica, struct replica_retained *retained)
{
    struct store *store = replica->store;
    const uint64_t count = ++retained->ignored_count;
    if (count < GRACE_OFFERS ||
        !store_yield(store, count < LOG_OFFERS ? 0 : count + 1 - LOG_OFFERS))
        return;
    if (store_base(store).index == store_last_index(store) && !store_nospace(store))
        replica->barrier_wanted = replica->needs_entry = true;
}

void replica_retain_offered(struct replica *replica, const struct peer *peer, uint64_t base)
{
    struct replica_retained *retained = retain_of(replica, peer);
    retained->offered = base;
    retained->offer_ms = replica->now_ms;
    if (retained->is_abandoned) retain_end(replica, retained);
    if (!peer->is_connected) return;
    if (retained->is_abandoned) note_ignored(replica, retained);
    /* A peer that is still receiving an older snapshot drops this offer, and will need the log after the older one. */
    if (retained->index == 0 && (!retained->is_abandoned || retained->taken == 0))
        retain_begin(replica, retained);
}

void replica_retain_requested(struct replica *replica, const struct peer *peer)
{
    struct replica_retained *retained = retain_of(replica, peer);
    const uint64_t last = store_last_index(replica->store);
    retained->ms = replica->now_ms;
    retained->ignored_count = 0;
    if (retained->index != 0) retained->is_abandoned = false;
    if (retained->index != 0 || retained->offered == 0) return;
    /* The log after the snapshot is gone, so the peer will need another snapshot. */
    if (snapshot_index_of(retained) + 1 < store_first_index(replica->store)) return;
    if (last - snapshot_index_of(retained) > RETAIN_ENTRIES_MAX) return;
    retained->is_abandoned = false;
    retain_begin(replica, retained);
}

bool replica_retain_rejected(struct replica *replica, const struct peer *peer,
                             const struct message *message)
{
    struct replica_retained *retained = retain_of(replica, peer);
    const uint64_t base = retained->index != 0 ? retained->index : retained->offered;
    /* While a peer receives a snapshot, its held_index is 0 and its log starts after that snapshot. Once the
     * snapshot is installed, held_index covers it. */
    retained->taken = message->held_index == 0 ? message->last_index : 0;
    if (retained->taken != 0) {
        retained->ignored_count = 0;
        const bool is_in_log = retained->taken + 1 >= store_first_index(replica->store);
        if (retained->index > retained->taken && is_in_log) retained->index = retained->taken;
        return false;
    }
    if (base == 0 || message->held_index >= base) return false;
    if (retained->index == 0) return true;
    /* The peer may have sent this before the latest offer arrived, so what that offer needs stays until it expires.
     * Offers of the same time count as one, because the leader can send several at once. */
    retained->is_abandoned = true;
    if (retained->begin_ms != retained->offer_ms) retain_end(replica, retained);
    return true;
}

void replica_retain_drop(struct replica *replica, uint32_t place)
{
    struct replica_retained *retained = &replica->retained[place];
    store_unpin(replica->store, retained->pin);
    *retained = (struct replica_retained){0};
}

/* Tracks the progress of the peer at @place, which was offered a snapshot. */
static COLD void track_progress(struct replica *replica, uint32_t place)
{
    struct replica_retained *retained = &replica->retained[place];
    const uint64_t match = replica_match(replica, replica->peers->list[place].identity.node_id);
    if (retained->index != 0 && match > retained->index) {
        store_unpin(replica->store, retained->pin); /* The snapshot is installed. */
        retained->pin = 0;
        retained->is_abandoned = false;
        retained->index = match;
        retained->ms = replica->now_ms;
    }
    const bool is_expired = is_offer_expired(replica, retained) ||
                            replica->now_ms - retained->ms >= RETAIN_MS ||
                            store_last_index(replica->store) - retained->index > RETAIN_ENTRIES_MAX;
    if (retained->index != 0 && is_expired) retain_end(replica, retained);
    if (replica_role(replica) != REPLICA_LEADER || match >= store_base(replica->store).index) {
        replica_retain_drop(replica, place);
    }
}

void replica_retain_turn(struct replica *replica)
{
    uint64_t lowest = UINT64_MAX;
    for (uint32_t i = 0; i < replica->peers->count; i++) {
        const struct replica_retained *retained = &replica->retained[i];
        if (retained->offered == 0) continue;
        track_progress(replica, i);
        if (retained->index != 0 && retained->index < lowest) lowest = retained->index;
    }
    store_retain(replica->store, lowest);
}
