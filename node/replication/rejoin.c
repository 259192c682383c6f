#include "node/replication/rejoin.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/peering.h"
#include "node/replication/repair/integrity.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/guard.h"
#include "storage/store_ballot.h"
#include "storage/store_disk.h"
#include "storage/store_reopen.h"

#define FAULT_TEXT "another copy of this directory may have acted as this member"

struct consent {
    uint64_t term;        /* The highest of all members. */
    uint64_t incarnation; /* The highest that a member has seen under this replica's id. */
    bool has_offer;
    bool has_source; /* The members with intact data can elect a leader. */
};

/* Returns false unless all other members consent. */
static bool collect(const struct core *core, struct consent *consent)
{
    const struct peers *peers = core->peers;
    uint32_t sound = 0;
    *consent = (struct consent){.term = store_term(core->shard->store)};
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        const struct peer_offer *offer = &peer->offer_received;
        if (!peer_exists(peer)) continue;
        /* A member also welcomes a process that it holds (claim.h), but dials only the one that it accepts. */
        if (offer->term == 0 && !(peer->is_connected && peer->has_pinged &&
                                  peering_linked(core, peer->identity.node_id)))
            return false;
        /* The term of a member that repairs its log is unknown. */
        const uint64_t term = offer->term != 0 ? offer->term : peer->memory.term;
        if (term == 0 && peer->votes != 0) return false;

        if (term > consent->term) consent->term = term;
        if (offer->incarnation > consent->incarnation) consent->incarnation = offer->incarnation;
        consent->has_offer |= offer->term != 0;
        if (offer->term == 0 && !peer_is_sound(peer)) continue;
        sound |= 1u << i;
        consent->has_source |= peers_pair(peers) == peer->identity.node_id;
    }
    consent->has_source |= peers_suffice(peers, sound);
    return consent->term - store_term(core->shard->store) < GUARD_TERM_JUMP_MAX;
}

static void begin(struct core *core, const struct consent *consent)
{
    static const struct damage_fault fault = {
        .kind = DAMAGE_STATE, .file = "identity", .what = FAULT_TEXT};
    CHECK(core->peers->self_refused);
    for (uint32_t i = 0; i < core->peers->count; i++)
        core->peers->list[i].offer_received = (struct peer_offer){0};
    core->peering->is_rejoining = true;
    store_set_ballot(core->shard->store, consent->term + 1, 0);
    peering_skip_incarnations(core, consent->incarnation);
    loss_start_over(core->shard, &fault, core->now_ms);
}

static void finish(struct core *core)
{
    CHECK(loss_quarantined(core->shard));
    peering_clear_outdated(core);
    core->peering->is_rejoining = false;
    logger_write(core, CONFIG_INFO, "directory_accepted",
                 "all members accept this node again: it votes once it has resynced");
}

bool rejoin_is_cause(const struct damage_fault *fault)
{
    return strcmp(fault->what, FAULT_TEXT) == 0;
}

/* A crash may have lost the incarnation in which the quarantine began. No peer has heard of it, and no earlier one can
 * end the quarantine. */
static void restore_incarnation(struct core *core)
{
    const uint64_t incarnation = core->integrity->loss.quarantine.incarnation;
    if (incarnation <= core->identity->incarnation) return;
    peering_skip_incarnations(core, incarnation - 1);
    peering_reincarnate(core);
}

void rejoin_tick(struct core *core)
{
    const struct shard *shard = core->shard;
    struct consent consent;
    if (loss_quarantined(shard)) restore_incarnation(core);
    if (!core->peers->self_refused || core->stage != CORE_RUNNING || shard->replica == NULL ||
        store_is_placeholder(shard->store) || shard->stalled_ms > 0 ||
        store_nospace(shard->store) || !collect(core, &consent))
        return;
    if (core->peering->is_rejoining && !consent.has_offer) {
        finish(core);
    } else if (consent.has_source && peers_other_voters(core->peers) > 0 &&
               !replica_installing(shard->replica)) {
        begin(core, &consent);
    }
}
