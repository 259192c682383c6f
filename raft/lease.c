#include "raft/lease.h"

#include "raft/replica_inner.h"
#include "storage/store_ballot.h"

#define BODY_SIZE 24u
#define USABLE_PERCENT 80u
#define ROUNDING_MS 1u /* The follower's clock reading is rounded down. */

struct lease_message {
    uint64_t term;
    uint64_t sent_ms;
    uint64_t duration_ms;
};

static uint64_t read_clock(const struct replica *replica)
{
    const struct replica_config *config = &replica->config;
    return config->boot_ms != NULL ? config->boot_ms(config->boot_context) : replica->now_ms;
}

/* A heartbeat interval is at most the other half, so a promise ends before its node's election timer fires. */
static uint64_t duration_max_ms(const struct replica *replica)
{
    return replica->config.election_timeout_ms / 2;
}

static void send_message(struct replica *replica, struct peer *peer, uint8_t type,
                         const struct lease_message *message)
{
    uint8_t body[BODY_SIZE];
    put_u64(body, message->term);
    put_u64(body + 8, message->sent_ms);
    put_u64(body + 16, message->duration_ms);
    /* The next renewal replaces a lost message. */
    (void)peer_send(replica->peers, peer, type, slice_of(body, sizeof body));
}

/* ---- follower ------------------------------------------------------------------------------------ */

void lease_restore(struct replica *replica)
{
    const uint32_t stored_ms = store_lease_ms(replica->store);
    if (stored_ms > 0) replica->lease.promised_ms = read_clock(replica) + stored_ms;
}

bool lease_is_promised(const struct replica *replica)
{
    return replica->lease.promised_ms != 0 && read_clock(replica) < replica->lease.promised_ms;
}

static void grant(struct replica *replica, struct peer *peer, struct lease_message message)
{
    /* A candidate has no leader. It must not grant, because a late pre-vote could still start its election. */
    if (replica_leader(replica) != peer->identity.node_id) return;
    if (message.term != replica_term(replica) || replica_is_stalled(replica)) return;
    if (message.duration_ms > duration_max_ms(replica))
        message.duration_ms = duration_max_ms(replica);
    const uint64_t end_ms = read_clock(replica) + message.duration_ms;
    /* Otherwise a longer promise, which is already stored, covers this one. */
    if (end_ms > replica->lease.promised_ms) {
        replica->lease.promised_ms = end_ms;
        if (store_lease_ms(replica->store) != message.duration_ms)
            store_set_lease(replica->store, (uint32_t)message.duration_ms);
    }
    send_message(replica, peer, WIRE_LEASE_GRANT, &message);
}

static void erase_expired_promise(struct replica *replica)
{
    if (read_clock(replica) < replica->lease.promised_ms + LEASE_STORED_GRACE_MS) return;
    replica->lease.promised_ms = 0;
    store_set_lease(replica->store, 0);
}

/* ---- leader -------------------------------------------------------------------------------------- */

static void renew(struct replica *replica)
{
    const struct lease_message message = {.term = replica_term(replica),
                                          .sent_ms = read_clock(replica),
                                          .duration_ms = duration_max_ms(replica)};
    if (message.sent_ms < replica->lease.renew_ms) return;
    /* The heartbeat interval also suits followers that have a shorter election timeout and grant less. */
    const uint64_t share_ms = message.duration_ms / 5;
    const uint64_t heartbeat_ms = replica->config.heartbeat_ms;
    replica->lease.renew_ms = message.sent_ms + (share_ms < heartbeat_ms ? share_ms : heartbeat_ms);
    const struct raft_configuration *members = &replica->raft.configuration;
    for (uint32_t i = 0; i < members->n; i++) {
        struct peer *peer = peers_find(replica->peers, members->servers[i].id);
        if (peer == NULL || members->servers[i].role != RAFT_VOTER) continue;
        if (peer->level >= WIRE_LEVEL_LARGE) send_message(replica, peer, WIRE_LEASE, &message);
    }
}

static enum err accept_grant(struct replica *replica, const struct peer *peer,
                             const struct lease_message *message)
{
    if (!replica_ready(replica) || message->term != replica_term(replica)) return OK;
    if (message->sent_ms > read_clock(replica)) return ERR_CORRUPT;
    if (message->duration_ms > duration_max_ms(replica)) return ERR_CORRUPT;
    const uint64_t usable_ms = (message->duration_ms - ROUNDING_MS) * USABLE_PERCENT / 100;
    replica->lease.grants[peer - replica->peers->list] = (struct lease_grant){
        .term = message->term, .expiry_ms = message->sent_ms + usable_ms};
    return OK;
}

bool lease_is_held(const struct replica *replica)
{
    const struct lease *lease = &replica->lease;
    if (!lease->is_enabled || !replica_ready(replica)) return false;
    /* TimeoutNow overrides promises and can arrive arbitrarily late. Its target campaigns only with a log that ends
     * at transfer_index, so the target cannot win once a later entry is committed. */
    if (replica->committed <= lease->transfer_index) return false;
    /* The next leader is elected in the newest configuration or the one before, and their quorums overlap. */
    const struct raft_configuration *members = &replica->raft.configuration;
    const uint64_t now_ms = read_clock(replica);
    uint32_t voter_count = 0;
    uint32_t grant_count = 0;
    for (uint32_t i = 0; i < members->n; i++) {
        if (members->servers[i].role != RAFT_VOTER) continue;
        voter_count++;
        /* This node steps down before it votes for another. */
        if (members->servers[i].id == replica->config.id) grant_count++;
        const struct peer *peer = peers_find(replica->peers, members->servers[i].id);
        if (peer == NULL) continue;
        const struct lease_grant *granted = &lease->grants[peer - replica->peers->list];
        if (granted->term == replica_term(replica) && now_ms < granted->expiry_ms) grant_count++;
    }
    return grant_count > voter_count / 2;
}

/* ---- events -------------------------------------------------------------------------------------- */

void lease_tick(struct replica *replica, bool is_enabled)
{
    replica->lease.is_enabled = is_enabled && replica->config.boot_ms != NULL;
    /* A leader with a hung disk must let another node take over. */
    if (replica->ended != OK || replica_is_stalled(replica)) return;
    if (replica->lease.promised_ms != 0) erase_expired_promise(replica);
    if (replica->lease.is_enabled && replica_ready(replica)) renew(replica);
}

enum err lease_receive(struct replica *replica, const struct wire_frame *frame)
{
    if (frame->body.size != BODY_SIZE) return ERR_CORRUPT;
    const struct lease_message message = {.term = get_u64(frame->body.data),
                                          .sent_ms = get_u64(frame->body.data + 8),
                                          .duration_ms = get_u64(frame->body.data + 16)};
    if (message.duration_ms < ROUNDING_MS) return ERR_CORRUPT;
    struct peer *peer = peers_find(replica->peers, frame->from);
    if (frame->type == WIRE_LEASE_GRANT) return accept_grant(replica, peer, &message);
    grant(replica, peer, message);
    return OK;
}

uint64_t lease_bypass(struct replica *replica)
{
    return replica->lease.bypass_until = replica_read_request(replica);
}
