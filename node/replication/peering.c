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
#include "storage/disk_blocking.h"
#include "storage/store_ballot.h"
#include "storage/store_disk.h"

#define RECONNECT_MS 3000u /* Ample time for the members to dial a node that has restarted. */

/* A full disk must not prevent startup: the log reserves space for this write. */
enum err peering_save(struct core *core)
{
    enum err err = identity_save(core->disk, core->identity);
    const bool has_store = core->shard->store != NULL;
    if (err == ERR_NOSPACE && has_store && store_spend_reserve(core->shard->store)) {
        err = identity_save(core->disk, core->identity);
    }
    return err;
}

void peering_record_version(struct core *core)
{
    DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_RECONFIGURATION);
    struct identity *identity = core->identity;
    const uint8_t level = cluster_version_logged(core->shard);
    bool *flag = NULL;
    if (identity->is_new_cluster) {
        if (level >= WIRE_LEVEL_FINALIZE || cluster_version_is_new(core->shard)) return;
        flag = &identity->is_new_cluster;
    } else {
        flag = level >= WIRE_LEVEL_FINALIZE ? &identity->has_cluster_version_9
                                            : &identity->has_cluster_version_8;
        if (*flag || level < WIRE_LEVEL_CHUNKS) return;
    }

    *flag = !*flag;
    const enum err err = identity_save(core->disk, identity);
    if (err == ERR_IO || err == ERR_READ_ONLY)
        fatal(EXIT_DISK, "file " IDENTITY_FILE ": %s", err_name(err));
    if (err != OK) *flag = !*flag;
}

bool peering_holds_output(const struct core *core)
{
    const struct store *store = core->shard->store;
    return store != NULL && store_is_saving_ballot(store);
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
        core->peering->peers_unsaved = true;
        follow_record_peers(core);
    }
    if (core->peering->peers_unsaved) {
        core->peering->peers_unsaved = false;
        core->peering->saver.wakeup_ms = &core->tick_ms;
        identity_save_peers(&core->peering->saver, core->disk, core->peers);
    }
    return peering_poll_save(core);
}

enum err peering_poll_save(struct core *core)
{
    struct file_saver *saver = &core->peering->saver;
    if (saver->is_busy) return ERR_AGAIN;
    enum err err = file_saver_take_error(saver);
    if (err == ERR_NOSPACE && core->shard->store != NULL) {
        DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_DISK_FULL);
        if (store_spend_reserve(core->shard->store)) {
            identity_save_peers(saver, core->disk, core->peers);
            file_saver_wait(saver);
            err = file_saver_take_error(saver);
        }
    }
    if (err == ERR_IO || err == ERR_READ_ONLY) fatal(EXIT_DISK, "file peers: %s", err_name(err));
    core->peering->peers_unsaved |= err != OK;
    return err;
}

enum err peering_remember_now(struct core *core, uint64_t before)
{
    DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_RECONFIGURATION);
    const enum err err = peering_remember(core, before);
    if (err != ERR_AGAIN) return err;
    file_saver_wait(&core->peering->saver);
    return peering_poll_save(core);
}

/* Persists @flag about this node before it promises anything that an earlier copy of the directory would not know. */
static enum err persist_flag(struct core *core, bool *flag)
{
    if (*flag) return OK;
    DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_STARTUP);
    *flag = true;
    const enum err err = peering_save(core);
    if (err == ERR_IO || err == ERR_READ_ONLY) {
        fatal(EXIT_DISK, "file identity: %s", err_name(err));
    }
    *flag = err == OK;
    return err;
}

enum err peering_accepted(struct core *core)
{
    return persist_flag(core, &core->identity->is_accepted);
}

static void announce_outdated(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++)
        (void)ping_send(core, &core->peers->list[i], 0); /* A new connection repeats it. */
}

void peering_outdated(struct core *core)
{
    if (!core->peers->self_refused || core->identity->is_outdated) return;
    (void)persist_flag(core, &core->identity->is_outdated); /* The next refusal retries. */
    announce_outdated(core);

    /* The refusing member may have formed a quorum with a copy, and would overwrite this log once it leads. Its term
     * never reaches this node, and libraft has no call to step down. */
    struct replica *replica = core->shard->replica;
    if (replica != NULL && replica_role(replica) != REPLICA_FOLLOWER &&
        peers_other_voters(core->peers) > 0)
        replica_restart(replica);
}

enum err peering_clear_outdated(struct core *core)
{
    DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_RESYNC);
    core->identity->is_outdated = false;
    const enum err err = peering_save(core);
    if (err == ERR_IO || err == ERR_READ_ONLY) fatal(EXIT_DISK, "file identity: %s", err_name(err));
    core->identity->is_outdated = core->peers->self_refused = err != OK;
    announce_outdated(core);
    return err;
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

enum err peering_reincarnate(struct core *core)
{
    DISK_MAY_BLOCK(core->disk, DISK_BLOCKING_STARTUP);
    identity_reincarnate(core->identity, hash64_seeded("renew", 5, core->seed));
    const enum err err = peering_save(core);
    if (err != OK) return err;
    peering_announce_start(core);
    peering_reconnect(core);
    return OK;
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
