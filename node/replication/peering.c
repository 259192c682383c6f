#include "node/replication/peering.h"

#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/bus/bus.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/leader.h"
#include "node/replication/membership/follow.h"
#include "node/replication/outage.h"
#include "node/replication/ping.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/store_ballot.h"
#include "storage/store_reopen.h"

#define RECONNECT_MS 3000u /* Ample time for the members to dial a node that has restarted. */

enum err peering_save(struct core *core)
{
    state_files_change(&core->peering->files, STATE_FILE_IDENTITY);
    state_files_wait(core);
    return state_files_status(&core->peering->files, STATE_FILE_IDENTITY);
}

/* Saves a change of the identity that must be durable before a peer hears anything else from this node. */
static void promise_identity(struct core *core)
{
    struct state_files *files = &core->peering->files;
    state_files_change(files, STATE_FILE_IDENTITY);
    files->promised_version = files->list[STATE_FILE_IDENTITY].version;
    state_files_poll(core);
}

bool peering_holds_output(const struct core *core)
{
    const struct store *store = core->shard->store;
    return core->peering->files.holds_output || (store != NULL && store_is_saving_ballot(store));
}

void peering_record_version(struct core *core)
{
    struct identity *identity = core->identity;
    const uint8_t level = cluster_version_logged(core->shard);
    if (identity->is_new_cluster) {
        if (level >= WIRE_LEVEL_FINALIZE || cluster_version_is_new(core->shard)) return;
        identity->is_new_cluster = false;
    } else {
        bool *flag = level >= WIRE_LEVEL_FINALIZE ? &identity->has_cluster_version_9
                                                  : &identity->has_cluster_version_8;
        if (*flag || level < WIRE_LEVEL_CHUNKS) return;
        *flag = true;
    }

    state_files_change(&core->peering->files, STATE_FILE_IDENTITY);
    state_files_poll(core);
}

uint64_t peering_known(const struct core *core)
{
    uint64_t known = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer_identity *identity = &core->peers->list[i].identity;
        known = known * 31 + identity->directory_id + 7 * identity->incarnation;
        known = known * 31 + identity->start_id + core->peers->list[i].is_unlisted;
        known = known * 31 + core->peers->list[i].is_pending;
    }
    return known;
}

enum err peering_remember(struct core *core, uint64_t before)
{
    if (peering_known(core) != before) {
        state_files_change(&core->peering->files, STATE_FILE_PEERS);
        follow_record_peers(core);
    }
    state_files_poll(core);
    return state_files_status(&core->peering->files, STATE_FILE_PEERS);
}

enum err peering_accepted(struct core *core)
{
    const struct state_files *files = &core->peering->files;
    if (!core->identity->is_accepted) {
        core->identity->is_accepted = true;
        promise_identity(core);
    }
    if (!files->holds_output) return OK;
    return state_files_status(files, STATE_FILE_IDENTITY) == ERR_NOSPACE ? ERR_NOSPACE : OK;
}

static void announce_outdated(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++)
        (void)ping_send(core, &core->peers->list[i], 0); /* A new connection repeats it. */
}

void peering_outdated(struct core *core)
{
    if (!core->peers->self_refused || core->identity->is_outdated) return;
    core->identity->is_outdated = true;
    promise_identity(core);
    announce_outdated(core);

    /* The refusing member may have formed a quorum with a copy, and would overwrite this log once it leads. Its term
     * never reaches this node, and libraft has no call to step down. */
    struct replica *replica = core->shard->replica;
    if (replica != NULL && replica_role(replica) != REPLICA_FOLLOWER &&
        peers_other_voters(core->peers) > 0)
        replica_restart(replica);
}

void peering_clear_outdated(struct core *core)
{
    core->identity->is_outdated = core->peers->self_refused = false;
    promise_identity(core);
    announce_outdated(core);
}

void peering_announce_start(struct core *core)
{
    struct peers *peers = core->peers;
    const struct identity *identity = core->identity;
    peers->self.incarnation = identity->incarnation;
    peers->self.start_id = identity->start_id;
    peers->self_past_count = identity->past_count;
    memcpy(peers->self_past, identity->past, sizeof peers->self_past);
}

void peering_watch_leader(struct core *core)
{
    uint64_t *until_ms = &core->peering->leader_due_ms;
    if (*until_ms == 0 || (core->shard->replica != NULL && leader_in_reach(core)))
        *until_ms = core->now_ms + RECONNECT_MS + 4 * core->config->election_timeout_ms;
    core->peers->expects_leader = core->now_ms < *until_ms;
}

void peering_prepare_handshake(struct core *core)
{
    struct store *store = core->shard->store;
    struct peer_promise *promise = &core->peers->self_promise;
    peering_watch_leader(core);
    if (store != NULL && store_is_placeholder(store)) return; /* The old promise still holds. */
    *promise = (struct peer_promise){0};
    if (store == NULL) return;
    const uint8_t level = cluster_version_logged(core->shard);
    core->peers->level_needed = level >= WIRE_LEVEL_MEMBERS ? level : 0;
    promise->term = store_term(store);
    promise->vote = store_voted_for(store);
    promise->last_index = store_last_index(store);
}

bool peering_is_refused_by(const struct core *core, const struct peer *peer)
{
    uint32_t agreeing = 1;
    uint32_t refusing = 0;
    if (peer->refusal[0] == 0) return false;
    if (!peering_is_disagreement(peer->refusal)) return true;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        agreeing += core->peers->list[i].is_connected;
        refusing += core->peers->list[i].refusal[0] != 0;
    }
    return agreeing <= refusing;
}

uint32_t peering_refusal(const struct core *core, char *text, uint64_t size)
{
    uint32_t count = 0;
    const char *why = "";
    struct buf names = {0};
    text[0] = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peering_is_refused_by(core, peer)) continue;
        buf_printf(&names, "%s%s", count > 0 ? ", " : "", peer->identity.name);
        const char *reason = strstr(peer->refusal, "): ");
        why = reason != NULL ? reason + 3 : peer->refusal;
        count++;
    }
    if (count > 0) {
        (void)snprintf(text, size, "refused by %.*s: %s", (int)names.size, (const char *)names.data,
                       why);
    } else if (core->peers->self_refused) {
        (void)snprintf(text, size,
                       "refused before: its data directory is an older copy or a duplicate, so it "
                       "does not vote");
    }
    buf_close(&names);
    /* Sanitize the peer's text, which ends up in JSON and HTML. */
    for (char *at = text; *at != 0; at++) {
        if (strchr("\"\\<>&", *at) != NULL) *at = '\'';
    }
    return count;
}

static const struct core_link *find_link(const struct core *core, uint64_t node_id)
{
    LIST_EACH(const struct core_link, link, &core->peering->links, all) {
        if (link->link.from == node_id) return link;
    }
    return NULL;
}

bool peering_linked(const struct core *core, uint64_t node_id)
{
    return find_link(core, node_id) != NULL;
}

void *peering_connection(const struct core *core, uint64_t node_id)
{
    const struct core_link *link = find_link(core, node_id);
    return link != NULL ? link->connection : NULL;
}

void peering_lost(struct core *core, uint64_t node_id)
{
    struct peer *peer = peers_find(core->peers, node_id);
    if (peer == NULL) return;
    if (peer->is_connected) {
        logger_write(core, CONFIG_INFO, "peer_lost", "connection to %s lost", peer->identity.name);
        outage_note(core, node_id, "the connection broke");
        bus_peer_lost(core, node_id);
    }
    peer_down(peer);
    forward_lost(core, node_id);
    readindex_lost(core, node_id);
}

void peering_reincarnate(struct core *core)
{
    identity_reincarnate(core->identity, hash64_seeded("renew", 5, core->seed));
    promise_identity(core);
    peering_announce_start(core);
    peering_reconnect(core);
}

void peering_skip_incarnations(struct core *core, uint64_t incarnation)
{
    struct identity *identity = core->identity;
    /* Peers look up the start that they know by its distance, as far as the list of past starts reaches. */
    if (incarnation > identity->incarnation + PEER_STARTS_MAX)
        identity->incarnation = incarnation - PEER_STARTS_MAX;
    while (identity->incarnation < incarnation)
        identity_reincarnate(identity, hash64_seeded("renew", 5, core->seed));
}

void peering_redial(struct core *core, uint64_t node_id)
{
    peering_lost(core, node_id);
    core->net->peer_close(core->net->context, node_id);
}

void peering_reconnect(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const uint64_t node_id = core->peers->list[i].identity.node_id;
        if (node_id != 0) peering_redial(core, node_id);
    }
}
