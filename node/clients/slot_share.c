#include "node/clients/slot_share.h"

#include "node/bus/shard_status.h"
#include "node/bus/topology.h"
#include "node/cluster/workers.h"
#include "node/session/session.h"
#include "node/util/context.h"
#include "node/util/sharding.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

/* Both tables are direct-mapped. After a collision, a session gets another error, and a host counts as unknown. */
#define SESSION_COUNT 4096u
#define HOST_COUNT 4096u
#define MESSAGE_SIZE 16u

struct client_host {
    uint64_t hash, share_hash;
};

struct slot_shares {
    struct slot_share own;
    uint64_t changed_ms; /* When own.hash last changed; 0: never. */
    uint64_t map_version;
    uint64_t shards;                  /* Those with slots of database 0. */
    uint64_t slot_hashes[SHARDS_MAX]; /* The sum over the shard's slots. */
    uint64_t masters[SHARDS_MAX];
    uint64_t leaders[SHARDS_MAX]; /* The last known ones, which a stand-in does not replace. */
    uint64_t informed
        [SESSION_COUNT]; /* Sessions that have had an error or the topology since changed_ms. */
    struct client_host hosts[HOST_COUNT];
};

static void load_map(struct slot_shares *state, const struct shard_map *map)
{
    state->map_version = map->version;
    state->own.is_partial = map->is_split[0];
    state->shards = 0;
    memset(state->slot_hashes, 0, sizeof state->slot_hashes);
    for (uint32_t slot = 0; slot < SLOT_COUNT && map->is_split[0]; slot++) {
        state->shards |= UINT64_C(1) << map->owners[0][slot];
        state->slot_hashes[map->owners[0][slot]] += hash64(&slot, sizeof slot);
    }
}

/* The hash depends only on the slots, so a migration between two shards of one node changes nothing. */
static struct slot_share share_of(const struct slot_shares *state, uint64_t node)
{
    struct slot_share share = state->own;
    share.shards = share.hash = 0;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if (state->masters[shard] == node) {
            share.shards |= UINT64_C(1) << shard;
        } else if (state->masters[shard] != 0) {
            share.hash += state->slot_hashes[shard];
        }
    }
    return share;
}

static bool has_leader(const uint64_t leaders[SHARDS_MAX], uint64_t node)
{
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++)
        if (leaders[shard] == node) return true;
    return false;
}

static void load_masters(const struct core *core, struct slot_shares *state)
{
    uint64_t before[SHARDS_MAX];
    memcpy(before, state->leaders, sizeof before);
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if ((state->shards >> shard & 1) == 0) {
            state->masters[shard] = state->leaders[shard] = 0;
            continue;
        }
        const uint64_t leader = shard_status_leader(core, shard);
        state->masters[shard] = topology_shard_master(core, shard);
        if (leader == 0 || leader == before[shard]) continue;
        state->leaders[shard] = leader;
        if (!has_leader(before, leader)) state->own.new_master_ms = core->now_ms;
    }
}

/* Returns the state, brought up to date, or NULL if this core has none. */
static struct slot_shares *state_of(struct core *core)
{
    const struct shard_map *map = topology_map(core);
    struct sharding *sharding = core->sharding;
    if (map == NULL) return NULL;
    if (sharding->shares == NULL) {
        sharding->shares = mem_zero(sizeof *sharding->shares);
        sharding->shares->map_version = UINT64_MAX;
    }
    struct slot_shares *state = sharding->shares;
    const uint64_t hash = state->own.hash;
    if (state->map_version != map->version) load_map(state, map);
    load_masters(core, state);
    state->own = share_of(state, bus_self(core).node);
    if (state->own.hash != hash) {
        state->changed_ms = core->now_ms;
        memset(state->informed, 0, sizeof state->informed);
    }
    return state;
}

struct slot_share slot_share_get(struct core *core)
{
    const struct slot_shares *state = state_of(core);
    return state != NULL ? state->own : (struct slot_share){0};
}

/* ---- what clients know ------------------------------------------------------------------------ */

static uint64_t host_of(const struct session *session)
{
    const struct slice host = workers_host(session);
    return hash64(host.data, host.size);
}

static void note_host(struct slot_shares *state, uint64_t host, uint64_t share_hash)
{
    state->hosts[host % HOST_COUNT] = (struct client_host){host, share_hash};
}

void slot_share_note_topology(struct core *core, const struct session *session)
{
    struct slot_shares *state = state_of(core);
    if (state == NULL) return;
    const struct shard_map *map = topology_map(core);
    const uint64_t host = host_of(session);
    state->informed[session->id % SESSION_COUNT] = session->id;
    note_host(state, host, state->own.hash);
    for (uint32_t i = 0; i < map->node_count; i++) {
        uint8_t body[MESSAGE_SIZE];
        const struct bus_address to = {.node = map->nodes[i].id};
        if (to.node == bus_self(core).node) continue;
        put_u64(body, host);
        put_u64(body + 8, share_of(state, to.node).hash);
        bus_send(core, to, BUS_TOPOLOGY, slice_of(body, sizeof body));
    }
}

void slot_share_receive(struct core *core, const struct bus_message *message)
{
    struct slot_shares *state = state_of(core);
    if (state != NULL && message->body.size >= MESSAGE_SIZE)
        note_host(state, get_u64(message->body.data), get_u64(message->body.data + 8));
}

bool slot_share_is_stale(struct core *core, const struct session *session)
{
    const struct slot_shares *state = state_of(core);
    if (state == NULL) return false;
    const uint64_t hash = host_of(session);
    const struct client_host *host = &state->hosts[hash % HOST_COUNT];
    if (host->hash == hash && host->share_hash != state->own.hash) return true;
    return session->opened_ms < state->changed_ms &&
           state->informed[session->id % SESSION_COUNT] != session->id;
}

void slot_share_note_error(struct core *core, const struct session *session)
{
    struct slot_shares *state = state_of(core);
    if (state != NULL) state->informed[session->id % SESSION_COUNT] = session->id;
}

void slot_share_close(struct core *core)
{
    mem_free(core->sharding->shares);
    core->sharding->shares = NULL;
}
