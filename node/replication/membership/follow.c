#include "node/replication/membership/follow.h"

#include <stdio.h>
#include <string.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/listed.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/replication/membership/addresses.h"
#include "node/replication/membership/conf_change.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/readindex.h"
#include "node/replication/repair/integrity.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/sessions.h"
#include "raft/guard.h"
#include "storage/base/check.h"

/* ---- peer slots ----------------------------------------------------------------------------------------- */

/* Clears all per-slot state, so that the slot's next peer is not mistaken for the previous one. */
static void remove_peer(struct core *core, struct peer *peer)
{
    struct integrity *integrity = core->integrity;
    const uint64_t node_id = peer->identity.node_id;
    const uint32_t slot = (uint32_t)(peer - core->peers->list);
    logger_write(core, CONFIG_INFO, "member_gone", "%s is no longer a member", peer->identity.name);
    if (peer->is_connected) core->net->peer_close(core->net->context, node_id);
    peering_lost(core, node_id);
    replica_forget(core->shard->replica, peer);
    repair_values_forget(core->shard, slot);
    memset(&integrity->loss.present[slot], 0, sizeof integrity->loss.present[slot]);
    memset(&integrity->audit.asked[slot], 0, sizeof integrity->audit.asked[slot]);
    integrity->records.peers[slot] = (struct repair_peer){.state = REPAIR_PEER_UNKNOWN};
    core->readindex->asks[slot] = (struct readindex_ask){0};
    core->outage->members[slot] = (struct outage_member){0};
    core->peering->link_logged[slot] = (struct peering_logged){0};
    core->peering->dial_logged[slot] = (struct peering_logged){0};
    core->peering->claims[slot] = (struct claims){0};
    core->proxies->load[slot] = 0;
    core->proxies->size[slot] = 0;
    core->proxies->unread[slot] = 0;
    state_files_change(&core->peering->files, STATE_FILE_PEERS);
    peers_remove(core->peers, peer);
}

static struct identity_member member_of(const struct core *core, const struct guard_member *from)
{
    struct identity_member member = {.id = from->id};
    const struct roster_node *node = roster_find(core->roster, from->id);
    struct conf_change row;
    if (node != NULL) {
        (void)snprintf(member.name, sizeof member.name, "%s", node->name);
    } else if (conf_change_find(core, from->id, &row)) {
        (void)snprintf(member.name, sizeof member.name, "%s", row.name);
    }
    (void)snprintf(member.address, sizeof member.address, "%s", from->address);
    return member;
}

/* Returns the id of the data directory that the node joined with, or 0 if unknown. No other directory is accepted
 * under that node id. */
static uint64_t directory_of(const struct core *core, uint64_t node_id)
{
    const struct roster_node *node = roster_find(core->roster, node_id);
    struct conf_change row;
    /* Older versions drop all but the initial members from the file `peers`. */
    if (node != NULL && node->directory_id != 0) return node->directory_id;
    return conf_change_find(core, node_id, &row) ? row.directory_id : 0;
}

static void add_member(struct core *core, const struct guard_member *from)
{
    const struct identity_member member = member_of(core, from);
    const bool is_new = peers_find(core->peers, from->id) == NULL;
    /* FULL: this node was itself removed, and there is one more peer than it has slots for. */
    if (is_new && peers_add(core->peers, from->id, member.name, member.address) != OK) return;
    struct peer *peer = peers_find(core->peers, from->id);
    const char *address = addresses_choose(core, &member, &peer->overridden);
    (void)snprintf(peer->listed_address, sizeof peer->listed_address, "%s", address);
    if (!is_new) return;

    memcpy(peer->identity.peer_address, peer->listed_address, sizeof peer->listed_address);
    peer->identity.directory_id = directory_of(core, from->id);
    if (!core->started) return;
    logger_write(core, CONFIG_INFO, "member_added", "%s at %s is a member now",
                 member.name[0] != 0 ? member.name : "a node", address);
}

/* Peers dial @listed. If the listener has another address, this node announces it, and peers try that too. */
static void advertise_self(struct core *core, const struct guard_member *from)
{
    char *address = core->peers->self.peer_address;
    const uint64_t size = sizeof core->peers->self.peer_address;
    const struct identity_member self = member_of(core, from);
    const char *listed = addresses_choose(core, &self, &core->peering->overridden);
    (void)snprintf(core->peering->listed_address, sizeof core->peering->listed_address, "%s",
                   listed);
    if (core->started && strcmp(listed, address) == 0) return;
    if (peers_others(core->peers) == 0 || !listed_elsewhere(core->config, listed)) {
        (void)snprintf(address, size, "%s", listed);
        return;
    }
    listed_own_address(core->config, listed, address, size);
    logger_write(
        core, CONFIG_WARN, "own_address_differs",
        "peer: the other nodes know this one at %s, and its listener is at %s: if it has moved, "
        "run `kvctl member address %s %s`; if it is a copy, stop it; otherwise correct peer here",
        listed, address, core->identity->name, address);
}

static void add_members(struct core *core, const struct guard_configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct guard_member *member = &members->members[i];
        if (member->id != core->identity->node_id) add_member(core, member);
    }
}

/* Makes handshakes carry the newest committed change, unless the cluster still has its initial members. */
static void announce_change(struct core *core)
{
    struct peer_change *announced = &core->peers->self_change;
    const struct roster_change *change = roster_committed(core->roster);
    if (!core->roster->is_kept || announced->index == change->index) return;
    announced->index = change->index;
    announced->payload.size = 0;
    buf_append(&announced->payload, change->payload.data, change->payload.size);
}

void follow_list(struct core *core)
{
    struct guard_configuration newest;
    struct guard_configuration committed;
    roster_members(core->roster, &newest, &committed);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        const uint64_t node_id = peer->identity.node_id;
        if (!peer_exists(peer) || guard_role(&newest, node_id) != GUARD_NO_MEMBER) continue;
        if (guard_role(&committed, node_id) == GUARD_NO_MEMBER) remove_peer(core, peer);
    }
    add_members(core, &committed);
    add_members(core, &newest);
    peers_set_votes(core->peers, &newest, &committed);
    const struct guard_member *self = guard_find(&newest, core->identity->node_id);
    if (self != NULL) advertise_self(core, self);
    announce_change(core);
}

void follow_check(const struct core *core)
{
    struct guard_configuration newest;
    struct guard_configuration committed;
    uint32_t known = 0;
    roster_members(core->roster, &newest, &committed);
    CHECK(core->roster->committed.index <= core->roster->newest.index);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const uint64_t node_id = core->peers->list[i].identity.node_id;
        known += node_id != 0 && guard_role(&newest, node_id) != GUARD_NO_MEMBER;
    }
    /* A node that was itself removed may not have a slot for every member. */
    if (guard_role(&newest, core->identity->node_id) != GUARD_NO_MEMBER) {
        CHECK(known + 1 == newest.count);
    }
}

/* ---- the file ------------------------------------------------------------------------------------------- */

static bool is_saved(const struct core *core)
{
    return state_files_is_saved(&core->peering->files, STATE_FILE_MEMBERS);
}

/* `identity` must record first that the membership has changed and that a log exists. */
static void save(struct core *core)
{
    struct identity *identity = core->identity;
    const bool is_begun = identity->is_begun || core->roster->newest.index > 0;
    if (!identity->has_changed || is_begun != identity->is_begun)
        state_files_change(&core->peering->files, STATE_FILE_IDENTITY);
    identity->has_changed = true;
    identity->is_begun = is_begun;
    state_files_change(&core->peering->files, STATE_FILE_MEMBERS);
}

void follow_record_peers(struct core *core)
{
    bool is_new = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer_identity *peer = &core->peers->list[i].identity;
        if (peer->directory_id == 0) continue;
        is_new |= roster_record_node(core->roster, peer->node_id, peer->directory_id, peer->name);
    }
    if (is_new && core->roster->is_kept) save(core);
}

/* Adopts a membership that a peer reported and that is newer than the local log's. */
static void adopt_peer_membership(struct core *core)
{
    struct peer_change *heard = &core->peers->heard;
    if (roster_record_reported(core->roster, heard->index, buf_slice(&heard->payload))) {
        logger_write(core, CONFIG_INFO, "members_caught_up",
                     "the membership has changed since this node last saw it");
        save(core);
        follow_list(core);
    }
    heard->index = 0;
}

/* True in the common case. */
static bool is_settled(const struct core *core)
{
    const struct roster *roster = core->roster;
    return replica_has_noted(core->shard->replica) && is_saved(core) &&
           core->peers->heard.index == 0 && roster->newest.index == roster->committed.index &&
           !loss_quarantined(core->shard);
}

static COLD void follow_changes(struct core *core)
{
    struct replica *replica = core->shard->replica;
    if (core->peers->heard.index > 0) adopt_peer_membership(core);
    struct replica_change newest;
    struct replica_change committed;
    if (replica_changes(replica, &newest, &committed) &&
        roster_follow(core->roster, &newest, &committed, replica_committed(replica),
                      loss_quarantined(core->shard))) {
        save(core);
        follow_list(core);
    }
    state_files_poll(core);
    if (is_saved(core)) replica_changes_noted(replica);
}

void follow_turn(struct core *core)
{
    if (!is_settled(core)) follow_changes(core);
}

bool follow_is_active(const struct core *core)
{
    return core->stage == CORE_RUNNING && !core->peers->self_quarantined &&
           !core->peers->self_refused && !replica_installing(core->shard->replica);
}
