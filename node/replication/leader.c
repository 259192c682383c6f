#include "node/replication/leader.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/repair/loss.h"
#include "node/replication/repair/repair_records.h"
#include "node/runtime/context.h"
#include "raft/resync.h"
#include "storage/store_reopen.h"
#include "storage/store_snapshot.h"

const struct peer *leader_peer(const struct core *core)
{
    const uint64_t leader = replica_leader(core->shard->replica);
    if (leader == 0 || leader == core->identity->node_id) return NULL;
    const struct peer *peer = peers_find(core->peers, leader);
    if (peer == NULL || !peer->is_connected) return NULL;
    /* Replies arrive on the leader's own connection to this node, so require that connection too. */
    return peering_linked(core, leader) ? peer : NULL;
}

bool leader_in_reach(struct core *core)
{
    if (replica_role(core->shard->replica) == REPLICA_LEADER) return true;
    const struct peer *leader = peers_find(core->peers, replica_leader(core->shard->replica));
    /* A killed leader disconnects long before the next election. Do not redirect clients to it meanwhile. */
    return leader != NULL && leader->is_known && leader->is_connected;
}

bool leader_should_await_index(const struct core *core, uint64_t target)
{
    const struct peer *peer = peers_find(core->peers, target);
    return peer != NULL && peer->search == PEER_SEARCH_REBUILDING &&
           core->peers->self_search == PEER_SEARCH_COMPLETE;
}

static bool serves(const struct core *core, bool needs_leader, char *reason)
{
    const struct shard *shard = core->shard;
    const char *text = "";
    if (repair_records_active(shard)) {
        text = "repairing: rebuilding the log from other members";
    } else if (core->failed != 0 || shard->replica == NULL) {
        text = "not started";
    } else if (loss_quarantined(shard)) {
        text = "quarantined: recovering lost state";
    } else if (store_is_placeholder(shard->store)) {
        text = "loading the data";
    } else if (replica_installing(shard->replica)) {
        uint64_t here = 0;
        uint64_t all = 0;
        store_install_progress(shard->store, &here, &all);
        if (reason != NULL) {
            (void)snprintf(reason, 64, "installing a snapshot: %" PRIu64 " of %" PRIu64 " MiB",
                           here / MIB, all / MIB);
        }
        return false;
    } else if (core->stage != CORE_RUNNING) {
        text = core->is_leaving ? "leaving the cluster" : "stopping";
    } else if (resync_is_receiving(shard->replica)) {
        text = store_nospace(shard->store) ? "nospace" : "the replica is catching up";
    } else if (shard->stalled_ms > 0 && replica_role(shard->replica) == REPLICA_LEADER) {
        text = "the disk hangs";
    } else if (!shard_ready(shard)) {
        const uint64_t leader = replica_leader(core->shard->replica);
        char refusal[8];
        (void)peering_refusal(core, refusal, sizeof refusal);
        if (!needs_leader) return refusal[0] == 0;
        if (leader == 0) text = "no leader is known";
        if (leader == 0 && reason != NULL && peers_others(core->peers) > 0 && refusal[0] == 0) {
            uint32_t needed = 0;
            const uint32_t count = outage_in_reach(core, &needed);
            const uint32_t all = peers_others(core->peers) + 1;
            const bool has_learners = peers_voters(core->peers) < all && needed > 1;
            (void)snprintf(reason, 64, "%s: %u of %u nodes reachable, %u%s needed", text, count,
                           all, needed, has_learners ? " voters" : "");
            return false;
        }
        if (leader == 0 && refusal[0] != 0) text = "the other nodes refuse this one, see /status";
        if (leader != 0 && leader_peer(core) == NULL)
            text = "the leader is not ready or not reachable";
    }
    if (reason != NULL) (void)snprintf(reason, 64, "%s", text);
    return text[0] == 0;
}

bool leader_serves(const struct core *core, char *reason)
{
    return serves(core, true, reason);
}

bool leader_would_serve(const struct core *core)
{
    return serves(core, false, NULL);
}
