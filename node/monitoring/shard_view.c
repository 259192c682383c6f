#include "node/monitoring/shard_view.h"

#include <stdio.h>

#include "node/engine/databases.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/pins.h"
#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "storage/base/mem.h"

#define EXPIRY_SAMPLES 16u
#define REPORT_TTL_MS 10000u
#define HOT_KEY_TTL_MS 60000u
#define HEALTH_SIZE_MAX 180u

struct shard_view *shard_view_get(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->view == NULL) sharding->view = mem_zero(sizeof *sharding->view);
    return sharding->view;
}

void shard_view_close(struct core *core)
{
    struct shard_view *view = core->sharding->view;
    for (uint32_t id = 0; view != NULL && id < SHARDS_MAX; id++) {
        findings_close(&view->shards[id].findings);
        buf_close(&view->shards[id].indexes);
    }
    mem_free(view);
    core->sharding->view = NULL;
}

/* Returns false for a report of an earlier shard with the same id. */
static bool is_current(const struct core *core, uint32_t shard, const struct shard_report *report)
{
    const struct shard_map *map = topology_map(core);
    return map != NULL && report->received_ms != 0 && map->shards[shard].state != SHARD_ABSENT &&
           report->numbers[SHARD_GENERATION] == map->shards[shard].generation;
}

const struct shard_view_entry *shard_view_local(const struct core *core, uint32_t shard)
{
    const struct sharding *sharding = core->sharding;
    if (sharding->view == NULL) return NULL;
    const struct shard_view_entry *entry = &sharding->view->shards[shard];
    if (!is_current(core, shard, &entry->local)) return NULL;
    const struct shard_entry *placed = &sharding->map->shards[shard];
    if (shard != 0 && shard_map_replica(placed, sharding->node_id) == placed->replica_count)
        return NULL;
    return core->now_ms < entry->local.received_ms + REPORT_TTL_MS ? entry : NULL;
}

const struct shard_report *shard_view_leader(const struct core *core, uint32_t shard)
{
    const struct shard_view *view = core->sharding->view;
    return view != NULL && is_current(core, shard, &view->shards[shard].leader)
               ? &view->shards[shard].leader
               : NULL;
}

void shard_view_hot_keys(const struct core *core, uint32_t shard,
                         struct distributed_hot_key keys[DISTRIBUTED_HOT_KEYS])
{
    const struct shard *own = core->shard;
    memset(keys, 0, DISTRIBUTED_HOT_KEYS * sizeof *keys);
    if (shard != own->id) {
        const struct shard_view_entry *entry = shard_view_local(core, shard);
        if (entry != NULL) memcpy(keys, entry->hot_keys, sizeof entry->hot_keys);
        return;
    }
    for (uint32_t i = 0; i < DISTRIBUTED_HOT_KEYS; i++) {
        const struct distributed_hot_key *hot = &own->distributed.stats.hot_keys[i];
        if (hot->count == 0 || core->now_ms - hot->last_ms > HOT_KEY_TTL_MS) continue;
        keys[i] = *hot;
        for (uint32_t name = 0; name < SPACE_DATABASES; name++)
            if (databases_stored(own, name) == hot->database) keys[i].database = (uint8_t)name;
    }
}

const char *shard_view_leader_name(const struct core *core, uint32_t shard)
{
    const uint64_t leader = shard_status_leader(core, shard);
    return leader != 0 ? peers_name(core->peers, leader) : NULL;
}

uint64_t shard_view_pack_lag(struct shard_lag lag)
{
    return (lag.entry_count < UINT32_MAX ? lag.entry_count + 1 : UINT32_MAX) << 32 |
           (lag.ms < UINT32_MAX ? lag.ms : UINT32_MAX);
}

struct shard_lag shard_view_lag(const struct core *core, uint32_t shard, uint32_t at)
{
    const struct shard_report *report = shard_view_leader(core, shard);
    const uint64_t packed = report != NULL ? report->numbers[SHARD_LAGS + at] : 0;
    if (packed >> 32 == 0 || shard_status_leader(core, shard) == 0)
        return (struct shard_lag){UINT64_MAX, UINT64_MAX};
    return (struct shard_lag){(packed >> 32) - 1, packed & UINT32_MAX};
}

static bool votes_in(const struct core *core, const struct shard_entry *entry, uint32_t shard,
                     uint32_t at)
{
    if (shard != 0) return entry->members[at].state == SHARD_REPLICA_VOTER;
    const struct peer *peer = peers_find(core->peers, entry->replicas[at]);
    const uint32_t own = entry->replicas[at] == core->peers->self.node_id ? core->peers->self_votes
                                                                          : 0;
    return ((peer != NULL ? peer->votes : own) & PEER_VOTES_NEWEST) != 0;
}

int32_t shard_view_fault_tolerance(const struct core *core)
{
    const struct shard_map *map = topology_map(core);
    int32_t least = INT32_MAX;
    for (uint32_t id = 0; map != NULL && id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        int32_t voters = 0;
        int32_t up = 0;
        if (entry->state != SHARD_ACTIVE) continue;
        for (uint32_t i = 0; i < entry->replica_count; i++) {
            if (!votes_in(core, entry, id, i)) continue;
            voters++;
            up += shard_status_is_up(core, id, entry->replicas[i]);
        }
        if (up - (voters / 2 + 1) < least) least = up - (voters / 2 + 1);
    }
    return least < 0 ? -1 : least;
}

uint64_t shard_view_local_sum(const struct core *core, enum shard_number number)
{
    uint64_t sum = 0;
    for (uint32_t id = 1; topology_map(core) != NULL && id < SHARDS_MAX; id++) {
        const struct shard_view_entry *entry = shard_view_local(core, id);
        if (entry != NULL) sum += entry->local.numbers[number];
    }
    return sum;
}

/* Samples at equal distances in the order of expiry, so the result changes only with the keys. That order has the keys
 * that expire by the log's time, and then those that do by the wall clock. Each part begins with its expired keys. */
static uint64_t mean_expiry_ms(const struct shard *shard, const struct keydir *keys)
{
    const uint64_t first = expiry_rank_after(keys, shard->now.log_ms);
    const uint64_t first_count = expiry_rank_after(keys, EXPIRY_WALL - 1) - first;
    const uint64_t second = expiry_rank_after(keys, EXPIRY_WALL | shard->now.wall_ms);
    const uint64_t all = first_count + keydir_expiring(keys) - second;
    const uint64_t samples = all < EXPIRY_SAMPLES ? all : EXPIRY_SAMPLES;
    double sum = 0;
    uint32_t count = 0;
    for (uint64_t i = 0; i < samples; i++) {
        const uint64_t at = all * (2 * i + 1) / (2 * samples);
        const struct keydir_info info = keydir_info(
            keydir_expiring_at(keys, at < first_count ? first + at : second + at - first_count));
        if (reserved_key(info.key)) continue;
        sum += (double)moment_unix(shard->expiry.offset_ms, info.expiry_ms);
        count++;
    }
    return count > 0 ? (uint64_t)(sum / count) : 0;
}

static uint64_t timer_count(const struct shard *shard, uint32_t stored)
{
    static const uint8_t bounds[] = {ELEMENT_TIMER, ELEMENT_TIMER + 1};
    const struct keydir *subkeys = store_spaces(shard->store)->keydirs[space_of_elements(stored)];
    if (subkeys == NULL) return 0;
    return keydir_rank(subkeys, slice_of(bounds + 1, 1)) -
           keydir_rank(subkeys, slice_of(bounds, 1));
}

static struct shard_usage own_usage(struct shard *shard, uint32_t database)
{
    if (shard->store == NULL) return (struct shard_usage){0};
    struct keydir *keys =
        store_spaces(shard->store)->keydirs[space_of_keys(databases_stored(shard, database))];
    if (keys == NULL) return (struct shard_usage){0};
    const struct budget_usage owned = budget_usage(shard, database);
    const uint64_t due = keydir_due(keys, shard->now);
    const uint64_t stored = keydir_visible(keys) - due;
    uint64_t expiring = keydir_expiring(keys) - due;
    if (keys == store_keys(shard->store)) expiring -= pins_count(shard);
    if (owned.key_count < stored) /* A migration is running, so this is an estimate. */
        expiring = (uint64_t)((double)expiring * (double)owned.key_count / (double)stored);
    if (owned.key_count == 0) return (struct shard_usage){.size = owned.size};
    return (struct shard_usage){
        .key_count = owned.key_count,
        .expiring_count = expiring,
        .size = owned.size,
        .mean_expiry_ms = mean_expiry_ms(shard, keys),
        .timer_count = timer_count(shard, databases_stored(shard, database))};
}

static uint64_t merged_expiry_ms(const struct shard_usage *a, const struct shard_usage *b)
{
    if (a->mean_expiry_ms == 0 || a->expiring_count == 0) return b->mean_expiry_ms;
    if (b->mean_expiry_ms == 0) return a->mean_expiry_ms;
    const double share = (double)a->expiring_count /
                         ((double)a->expiring_count + (double)b->expiring_count);
    return (uint64_t)((double)a->mean_expiry_ms * share + (double)b->mean_expiry_ms * (1 - share));
}

struct shard_usage shard_view_usage(const struct core *core, uint32_t database, uint64_t shards)
{
    struct shard_usage usage = {0};
    if ((shards >> core->shard->id & 1) != 0) usage = own_usage(core->shard, database);
    for (uint32_t id = 1; topology_map(core) != NULL && id < SHARDS_MAX; id++) {
        const struct shard_report *report = (shards >> id & 1) != 0 ? shard_view_leader(core, id)
                                                                    : NULL;
        if (report == NULL) continue;
        usage.mean_expiry_ms = merged_expiry_ms(&usage, &report->databases[database]);
        usage.timer_count += report->databases[database].timer_count;
        usage.key_count += report->databases[database].key_count;
        usage.expiring_count += report->databases[database].expiring_count;
        usage.size += report->databases[database].size;
    }
    return usage;
}

static uint64_t key_count(const struct core *core, uint64_t shards)
{
    const struct shard *shard = core->shard;
    if (!shard->is_sharded && shard->store != NULL)
        return spaces_key_count(store_spaces(shard->store), shard->now);
    uint64_t count = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        count += shard_view_usage(core, database, shards).key_count;
    return count;
}

uint64_t shard_view_key_count(const struct core *core)
{
    return key_count(core, UINT64_MAX);
}

uint64_t shard_view_node_key_count(const struct core *core)
{
    return key_count(core, 1ull << core->shard->id) + shard_view_local_sum(core, SHARD_KEYS);
}

uint64_t shard_view_node_disk_size(const struct core *core)
{
    return store_stats(core->shard->store).disk_size + shard_view_local_sum(core, SHARD_DISK_SIZE);
}

/* Returns true if the redundancy of @shard depends on @node. It does not while the old replica of a move remains. */
static bool depends_on(const struct shard_entry *shard, uint64_t node)
{
    for (uint32_t i = 0; shard->state == SHARD_ACTIVE && i < shard->replica_count; i++) {
        const struct shard_replica *replica = &shard->members[i];
        if (replica->successor == node) return true;
        if (shard->replicas[i] != node || replica->state == SHARD_REPLICA_LEAVING) continue;
        if (replica->state == SHARD_REPLICA_VOTER || replica->replaces == 0) return true;
    }
    return false;
}

/* Describes the first replica that is unhealthy, or that lags if @must_be_ready. Returns false if there is none. */
static bool find_problem(const struct core *core, bool must_be_ready, char *reason)
{
    const struct shard_map *map = topology_map(core);
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++) {
        if (!depends_on(&map->shards[id], core->sharding->node_id)) continue;
        const struct shard_view_entry *entry = shard_view_local(core, id);
        const char *health = entry != NULL ? entry->health
                                           : "the replica is loading, or is missing and needs a "
                                             "quorum to be rebuilt: see the log";
        char held[SHARD_VIEW_HEALTH_SIZE];
        if (ceiling_describe(core, id, held, sizeof held)) health = held;
        const bool is_healthy = strcmp(health, "ok") == 0;
        if (must_be_ready ? entry != NULL && entry->local.numbers[SHARD_IS_READY] != 0 : is_healthy)
            continue;
        if (is_healthy) health = "the replica is catching up";
        /* A text that does not fit ends after its first clause, not within a word. */
        const size_t size = strlen(health) > HEALTH_SIZE_MAX ? strcspn(health, ";") : SIZE_MAX;
        (void)snprintf(reason, SHARD_VIEW_HEALTH_SIZE, "shard %u: %.*s", id,
                       (int)(size < HEALTH_SIZE_MAX ? size : HEALTH_SIZE_MAX), health);
        return true;
    }
    return false;
}

bool shard_view_is_ready(const struct core *core, char *reason)
{
    const struct shard_view *view = core->sharding->view;
    return (view != NULL && view->is_ready) || !find_problem(core, true, reason);
}

void shard_view_health(const struct core *core, char *health)
{
    if (shard_view_is_ready(core, health))
        (void)find_problem(core, false, health); /* May stay as it is. */
}
