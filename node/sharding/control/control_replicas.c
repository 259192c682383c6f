/* control_replicas.c - creates, starts and deletes the replicas of this node according to the map.
 *
 * A replica that lost its directory has forgotten its votes, and must not be created again under the same id. The map
 * therefore names the run of the process that may create it. To any later run, a missing directory is a lost member.
 *
 * A replica that does not fit in the node (node/engine/memory/ceiling.h) is stopped, reported and retried.
 *
 *   setup   u8 enum setup_kind, u64 replica id; SETUP_FOUND: u64 cluster id, u64 storage id, sized address;
 *           SETUP_JOIN: sized admission; SETUP_OPEN: an empty text, then the sized name and address of each
 *           moved node */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/memory/ceiling.h"
#include "node/metadata/bootstrap/admission.h"
#include "node/metadata/bootstrap/sealed.h"
#include "node/replication/peering.h"
#include "node/resp/resp.h"
#include "node/runtime/logger.h"
#include "node/runtime/net.h"
#include "node/sharding/control/control_inner.h"

#define LOOK_MS 200u
#define JOINER_STOP_MS 1000u
#define VOTER_STOP_MS 5000u  /* By then, the other nodes know that it is paused, and vice versa. */
#define SETTLE_MS_MAX 60000u /* For replicas that catch up, and may free memory. */
#define RETRY_MS 2000u
#define RESOURCES_RETRY_MS 10000u

enum setup_kind { SETUP_OPEN, SETUP_FOUND, SETUP_JOIN };

static enum err create_founder(struct disk *disk, const struct config *config, uint64_t id,
                               struct reader *setup)
{
    struct identity identity = {
        .node_id = id, .directory_id = id, .member_count = 1, .members = {{.id = id}}};
    identity.cluster_id = reader_u64(setup);
    identity.storage_id = reader_u64(setup);
    CHECK(sealed_text(setup, identity.members[0].address, sizeof identity.members[0].address));
    memcpy(identity.name, config->name, sizeof identity.name);
    memcpy(identity.members[0].name, config->name, sizeof identity.name);
    return identity_save(disk, &identity);
}

/* After this node has moved by the option `cluster`, the map is outdated until shard 0 has a leader. Replicas must not
 * dial its addresses meanwhile: if this node is a copy, the originals are there. */
static void put_moved_nodes(struct core *core, struct buf *setup)
{
    const struct shard_map *map = core->sharding->map;
    const struct shard_node *self = shard_map_node(map, core->identity->node_id);
    const char *own = core->peering->listed_address;
    if (self == NULL || core->peering->overridden == 0 || strcmp(self->address, own) == 0) return;
    for (const struct shard_node *node = map->nodes; node < map->nodes + map->node_count; node++) {
        const struct peer *peer = peers_find(core->peers, node->id);
        if (peer == NULL && node != self) continue;
        const char *address = peer != NULL ? peer->listed_address : own;
        if (strcmp(address, node->address) == 0) continue;
        buf_sized(setup, slice_text(node->name));
        buf_sized(setup, slice_text(address));
    }
}

static void take_moved_nodes(struct reader *setup, struct config *config)
{
    (void)reader_sized(setup); /* The empty text. */
    while (setup->at != setup->end) {
        CHECK(config->member_count < sizeof config->members / sizeof config->members[0]);
        struct config_member *member = &config->members[config->member_count++];
        CHECK(sealed_text(setup, member->name, sizeof member->name));
        CHECK(sealed_text(setup, member->address, sizeof member->address));
    }
}

enum err control_prepare(struct core *core, struct disk *disk, struct slice setup, char *message)
{
    struct config *config = core->config;
    struct identity identity;
    struct reader reader = reader_of(setup);
    const uint8_t kind = reader_u8(&reader);
    const uint64_t id = reader_u64(&reader);
    config->member_count = 0; /* The option `cluster` describes shard 0. */
    if (kind == SETUP_OPEN) take_moved_nodes(&reader, config);
    const enum err err = identity_read(disk, &identity, message);
    if (err == OK && identity.node_id != id)
        return err_say(ERR_NOT_FOUND, message, "the directory belongs to a former replica");
    if (err != ERR_NOT_FOUND) return err;
    if (kind == SETUP_FOUND) return create_founder(disk, config, id, &reader);
    if (kind == SETUP_JOIN) return admission_apply(disk, config->name, id, reader_sized(&reader));
    return err_say(ERR_NOT_FOUND, message, "the directory has no file identity");
}

static void launch(struct core *core, uint8_t shard)
{
    const struct net *net = core->net;
    const struct buf *setup = &control_of(core)->root->replicas[shard].setup;
    ceiling_expect(net->ceiling, shard);
    net->shard_start(net->context, &(struct net_shard){.id = shard,
                                                       .node_id = bus_self(core).node,
                                                       .setup = setup->data,
                                                       .setup_size = setup->size});
}

/* @text is the founder's address, or the admission. */
static void start(struct core *core, uint8_t shard, enum setup_kind kind, uint64_t id,
                  struct slice text)
{
    struct control_replica *local = &control_of(core)->root->replicas[shard];
    struct buf *setup = &local->setup;
    setup->size = 0;
    buf_u8(setup, (uint8_t)kind);
    buf_u64(setup, id);
    if (kind == SETUP_FOUND) {
        buf_u64(setup, core->sharding->map->shards[shard].cluster_id);
        buf_u64(setup, core->identity->storage_id);
    }
    buf_sized(setup, text);
    if (kind == SETUP_OPEN) put_moved_nodes(core, setup);
    local->id = id;
    core->net->ceiling->replicas[shard].is_voter = kind == SETUP_OPEN; /* Until it knows better. */
    if (kind != SETUP_OPEN)
        logger_write(core, CONFIG_INFO, "replica_created", "creating a replica of shard %u", shard);
    launch(core, shard);
}

/* Requests the admission, which the shard's leader grants once it has seen the replica in the map. */
static void join(struct core *core, uint8_t shard, uint64_t id, const struct shard_node *self)
{
    struct rpc *rpc = &control_of(core)->root->replicas[shard].join;
    const struct bus_address to = shard_status_address(core, shard);
    struct slice bytes;
    struct admission admission;
    struct resp_reply reply = {0};
    if (rpc_poll(core, rpc, CONTROL_RPC_TIMEOUT_MS, &bytes) == RPC_REPLY &&
        resp_read(&reply, bytes) == RESP_OK && reply.nodes[0].kind == RESP_BULK &&
        admission_decode(reply.nodes[0].text, &admission) == OK && admission.node_id == id) {
        start(core, shard, SETUP_JOIN, id, reply.nodes[0].text);
        rpc_close(rpc);
    } else if (rpc->pending_count == 0 && to.node != 0) {
        char directory[24];
        char level[8];
        (void)snprintf(directory, sizeof directory, "%" PRIu64, id);
        (void)snprintf(level, sizeof level, "%u", core->peers->self_level);
        const struct slice args[] = {slice_text("kv.join"), slice_text(self->name),
                                     slice_text(self->address), slice_text(directory),
                                     slice_text(level)};
        rpc_send(core, rpc, to, args, 5);
    }
    resp_reply_close(&reply);
}

static void forget(struct core *core, uint8_t shard)
{
    struct control_replica *local = &control_of(core)->root->replicas[shard];
    rpc_close(&local->join);
    buf_close(&local->setup);
    core->net->ceiling->replicas[shard].stop = CEILING_NOT_STOPPED;
    *local = (struct control_replica){0};
    control_status_set(core, shard, (struct gossip_replica){0});
}

static void delete_directory(struct core *core, uint8_t shard)
{
    struct control_root *root = control_of(core)->root;
    const struct net *net = core->net;
    /* A node that lost the map's file replays old versions, which lack its newer replicas. */
    if (!root->is_confirmed) return;
    logger_write(core, CONFIG_INFO, "replica_deleted", "deleting the former replica of shard %u",
                 shard);
    forget(core, shard);
    root->replicas[shard].is_deleting = true;
    net->shard_delete(net->context, shard);
}

/* Returns true once the replica has reported, or is known to be stopped or missing. */
static bool await_start(struct core *core, uint8_t shard, enum net_shard_state state)
{
    const struct control_root *root = control_of(core)->root;
    if (root->nodes[0].report.replicas[shard].id != 0 ||
        core->net->ceiling->replicas[shard].stop != CEILING_NOT_STOPPED)
        return true;
    if (state == NET_SHARD_RUNNING || !root->is_confirmed ||
        !shard_status_is_up(core, 0, root->nodes[0].id))
        return false;
    logger_write(
        core, CONFIG_WARN, "replica_missing",
        "the replica in shards/%u is missing: it is rebuilt once the other replicas have a quorum",
        shard);
    control_status_set(
        core, shard,
        (struct gossip_replica){.id = root->replicas[shard].id, .flags = GOSSIP_MISSING});
    return true;
}

/* Returns true if there is nothing more to do for this version of the map. */
static bool reconcile(struct core *core, struct control_root *root, uint8_t shard)
{
    const struct net *net = core->net;
    const struct shard_map *map = core->sharding->map;
    const struct shard_entry *entry = &map->shards[shard];
    const struct shard_node *self = shard_map_node(map, root->nodes[0].id);
    const uint32_t at = shard_map_replica(entry, root->nodes[0].id);
    const struct shard_replica wanted = at < entry->replica_count ? entry->members[at]
                                                                  : (struct shard_replica){0};
    const bool may_create = self != NULL && wanted.run_id == root->nodes[0].report.run_id;
    const enum net_shard_state state = net->shard_state(net->context, shard);
    struct control_replica *local = &root->replicas[shard];
    /* After a forced recovery, a directory that the map does not list may be the last copy. */
    if (entry->state == SHARD_ACTIVE && entry->replica_count == 0) return true;
    if (local->is_deleting && state == NET_SHARD_RUNNING) return false;
    local->is_deleting = false;
    if (wanted.id != 0 && wanted.id == local->id) return await_start(core, shard, state);
    if (state == NET_SHARD_RUNNING ||
        (state == NET_SHARD_STOPPED && (wanted.id == 0 || may_create))) {
        delete_directory(core, shard);
        return false;
    }
    if (local->id != 0 || !may_create) forget(core, shard);
    if (wanted.id == 0) return true;
    if (state == NET_SHARD_STOPPED) {
        start(core, shard, SETUP_OPEN, wanted.id, slice_text(""));
    } else if (may_create && wanted.state == SHARD_REPLICA_FOUNDING) {
        start(core, shard, SETUP_FOUND, wanted.id, slice_text(self->address));
    } else if (may_create && wanted.state == SHARD_REPLICA_JOINING) {
        join(core, shard, wanted.id, self);
    } else {
        local->id = wanted.id;
    }
    return false;
}

/* ---- replicas that do not fit ---------------------------------------------------------------- */

/* True if the shard's quorum does not depend on this node. A sole voter has no quorum to keep once it cannot serve. */
static bool is_dispensable(struct core *core, uint32_t shard, bool can_serve)
{
    const struct shard_entry *entry = &core->sharding->map->shards[shard];
    uint32_t voter_count = 1;
    uint32_t up_count = 0;
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        if (entry->replicas[i] == bus_self(core).node) continue;
        const bool is_up = shard_status_is_up(core, shard, entry->replicas[i]);
        voter_count += is_up || entry->members[i].state == SHARD_REPLICA_VOTER;
        up_count += is_up;
    }
    return up_count > voter_count / 2 || (voter_count == 1 && !can_serve);
}

static uint8_t choose_victim(struct core *core, const struct ceiling *ceiling)
{
    if (ceiling_is_stopping(core)) return 0; /* The last victim may free enough. */
    const bool is_first_stuck = ceiling->replicas[0].pause == CEILING_STUCK;
    const bool is_forced = ceiling_is_exceeded(core) ||
                           (is_first_stuck && peers_other_voters(core->peers) == 0);
    bool is_short = is_forced || is_first_stuck;
    uint64_t candidates = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        const struct ceiling_replica *replica = &ceiling->replicas[id];
        const bool is_stuck = replica->pause == CEILING_STUCK;
        is_short |= is_stuck;
        if (is_forced || !replica->is_voter ||
            ((is_stuck || is_first_stuck) && is_dispensable(core, id, !is_stuck)))
            candidates |= UINT64_C(1) << id;
    }
    return is_short ? ceiling_choose_victim(ceiling, candidates) : 0;
}

static void stop_victim(struct core *core, struct ceiling *ceiling)
{
    const uint8_t victim = choose_victim(core, ceiling);
    if (victim != ceiling->victim) ceiling->victim_ms = core->now_ms;
    ceiling->victim = victim;
    const uint64_t wait_ms = ceiling_is_exceeded(core)            ? 0
                             : ceiling_is_settling(ceiling)       ? SETTLE_MS_MAX
                             : ceiling->replicas[victim].is_voter ? VOTER_STOP_MS
                                                                  : JOINER_STOP_MS;
    if (victim != 0 && core->now_ms >= ceiling->victim_ms + wait_ms) ceiling_stop(core, victim);
}

static bool may_restart(struct core *core, uint8_t shard, const struct ceiling_replica *replica)
{
    const uint64_t stopped_ms = core->now_ms - replica->stopped_ms;
    if (replica->stop == CEILING_NO_RESOURCES) return stopped_ms >= RESOURCES_RETRY_MS;
    /* Even a paused replica completes a quorum. */
    const bool is_needed = replica->stop == CEILING_OUTGROWN && replica->is_voter &&
                           !is_dispensable(core, shard, false);
    return stopped_ms >= RETRY_MS && (is_needed || ceiling_may_retry(core, shard));
}

static void tend_stopped(struct core *core, struct control_root *root, uint8_t shard)
{
    struct ceiling *ceiling = core->net->ceiling;
    struct ceiling_replica *replica = &ceiling->replicas[shard];
    const struct control_replica *local = &root->replicas[shard];
    char text[ERR_MESSAGE_SIZE];
    if (replica->stopped_ms == 0) {
        replica->stopped_ms = core->now_ms;
        if (ceiling_describe(core, shard, text, sizeof text))
            logger_write(core, CONFIG_ERROR, "replica_stopped", "shard %u: %s. No data was lost",
                         shard, text);
    }
    if (may_restart(core, shard, replica)) {
        logger_write(core, CONFIG_INFO, "replica_restarted",
                     "starting the stopped replica of shard %u again", shard);
        control_status_set(core, shard, (struct gossip_replica){0});
        root->unsettled |= UINT64_C(1) << shard;
        root->replicas_ms = 0;
        /* One that has run must never be created again. */
        if (replica->stop == CEILING_NO_RESOURCES && !local->has_reported) {
            launch(core, shard);
        } else {
            start(core, shard, SETUP_OPEN, local->id, slice_text(""));
        }
        return;
    }
    /* The controller would rebuild a voter that only has to wait for another replica. */
    const bool may_fit = replica->is_voter && ceiling_is_settling(ceiling) &&
                         core->now_ms < replica->stopped_ms + SETTLE_MS_MAX &&
                         (root->nodes[0].report.replicas[shard].flags & GOSSIP_NO_ROOM) == 0;
    /* Any other cluster id would announce a forced recovery. */
    control_status_set(
        core, shard,
        (struct gossip_replica){.id = local->id,
                                .cluster_id = core->sharding->map->shards[shard].cluster_id,
                                .flags = may_fit ? 0 : GOSSIP_NO_ROOM});
}

/* Has no deadline: the heartbeat of the reports wakes core 0 often enough. */
static void look_at_memory(struct core *core, struct control_root *root)
{
    const struct net *net = core->net;
    net->ceiling->look_ms = core->now_ms + LOOK_MS;
    if (core->stage != CORE_RUNNING) return;
    for (uint8_t id = 1; id < SHARDS_MAX; id++) {
        struct control_replica *local = &root->replicas[id];
        local->has_reported |= root->nodes[0].report.replicas[id].term != 0;
        if (local->id != 0 && net->ceiling->replicas[id].stop != CEILING_NOT_STOPPED &&
            net->shard_state(net->context, id) != NET_SHARD_RUNNING)
            tend_stopped(core, root, id);
    }
    stop_victim(core, net->ceiling);
}

uint64_t control_replicas_turn(struct core *core)
{
    struct control_root *root = control_of(core)->root;
    if (core->net->shard_state == NULL) return UINT64_MAX; /* The host runs one core. */
    if (core->now_ms >= core->net->ceiling->look_ms) look_at_memory(core, root);
    if (core->now_ms < root->replicas_ms) return root->replicas_ms;
    uint64_t unsettled = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++)
        if ((root->unsettled >> id & 1) != 0 && !reconcile(core, root, (uint8_t)id))
            unsettled |= 1ull << id;
    root->unsettled = unsettled;
    root->replicas_ms = unsettled != 0 ? core->now_ms + CONTROL_POLL_MS : UINT64_MAX;
    return root->replicas_ms;
}
