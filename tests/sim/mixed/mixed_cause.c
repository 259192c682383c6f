#include "tests/sim/mixed/mixed_cause.h"

#include "node/engine/memory/budget_size.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_search.h"
#include "raft/replica.h"
#include "storage/base/mem.h"
#include "storage/store_past.h"
#include "tests/sim/mixed/mixed_inner.h"
#include "node/runtime/sharding.h"

#define SAMPLE_MS 2u
/* After a fault: 250 ms to reconnect, and the election timeout plus one second of docs/using/guarantees.md. */
#define RECOVERY_MS 1550u
#define MAP_WAIT_MS 3000u
#define USAGE_REPORT_MS 1000u /* For this long, a shard may act on another's earlier usage. */
#define HEALTHY_DELAY (5u * SIM_MS)
#define HEALTHY_DELAY_RARE (20u * SIM_MS)
#define REPLY_TRAVEL_MS 500u
#define ALL_SHARDS ((1u << SIM_SHARDS_MAX) - 1)

/* Each time in these structs is when the condition last held; 0: never. */
struct core_history {
    uint64_t faulty_ms, leading_ms, full_disk_ms;
    uint64_t life;
    uint64_t own_life, starting_ms; /* Unlike its node, a core also starts when a replica moves. */
    uint64_t map_due_ms; /* After a restart, it may wait for the current shard map until then. */
};

/* All running replicas of a shard have applied so much. */
struct applied {
    uint64_t time_ms, index;
};

struct shard_history {
    const struct sim_node *leader; /* The last one, even if it is down. */
    uint64_t term, elected_ms;
    uint64_t
        fragile_ms; /* It needed every voter: it had fewer than three, or was electing a leader. */
    uint64_t full_disk_ms;
    uint64_t migrating_ms, paced_ms;
    uint64_t compacted_index; /* The highest of any leader. */
    struct buf applied;       /* struct applied, whenever the index has changed. */
    uint64_t owning_ms[MIXED_KEYS];
    uint64_t owning_empty_ms[MIXED_DATABASES];
};

/* A period in which disks of these shards were reading. */
struct reading {
    uint64_t end_ms;
    uint32_t duration_ms, shards;
};

struct mixed_monitor {
    uint64_t sampled_ms;
    struct buf readings;
    int64_t clock_ahead_ms, clock_behind_ms;
    uint64_t reopen_count, reopened_ms; /* Of stores, after a snapshot transfer. */
    uint64_t fault_count;
    struct buf fault_times;
    uint64_t bad_network_ms;
    uint64_t cut_ms[SIM_NODES_MAX][SIM_NODES_MAX];
    uint64_t client_reset_ms[SIM_NODES_MAX];
    uint64_t full_index_ms, full_budget_ms[MIXED_DATABASES];
    uint64_t moved_ms[MIXED_KEYS];
    struct core_history cores[SIM_CORES_MAX];
    struct shard_history shards[SIM_SHARDS_MAX];
    /* By Raft group: the keys that it owns, and the versions of its ownership that they were computed from. */
    uint64_t owned[SIM_GROUPS_MAX];
    uint64_t versions[SIM_GROUPS_MAX][MIXED_DATABASES];
    bool is_split[SIM_GROUPS_MAX][MIXED_DATABASES];
    bool is_starting_split[SIM_GROUPS_MAX][MIXED_DATABASES];
};

static struct mixed *observed;

/* ---- sampling -------------------------------------------------------------------------------- */

static void sample_network(const struct sim *sim, struct mixed_monitor *monitor, uint64_t now_ms)
{
    const struct sim_net *net = &sim->net;
    if (net->drop_share > 0 || net->swap_share > 0 || net->delay_max > HEALTHY_DELAY ||
        net->delay_rare > HEALTHY_DELAY_RARE)
        monitor->bad_network_ms = now_ms;

    for (uint32_t from = 0; from < sim->node_count; from++) {
        for (uint32_t to = 0; to < sim->node_count; to++) {
            if (net->is_blocked[from][to]) monitor->cut_ms[from][to] = now_ms;
        }
    }

    /* A half-open connection loses everything until its other end notices. */
    for (const struct sim_conn *conn = net->conns; conn < net->conns + SIM_CONNS_MAX; conn++) {
        if (conn->kind == SIM_CONN_PEER && conn->is_reset)
            monitor->cut_ms[conn->from % sim->node_count][conn->to] = now_ms;
        if (conn->kind == SIM_CONN_CLIENT && conn->is_reset)
            monitor->client_reset_ms[conn->to] = now_ms;
    }
}

static bool is_faulty(const struct sim *sim, const struct sim_node *node)
{
    if (node->core == NULL) return sim_member_is(sim, node->id);
    const struct sim_disk *disk = &node->disk;
    return (sim->net.cut_shards >> node->shard_id & 1) != 0 || sim_node_frozen(node) ||
           node->host.is_stopping || disk->stalled_until > sim->now ||
           disk->capacity != UINT64_MAX ||
           (disk->latency_max > sim->disk_latency_max && disk->latency_max > 10 * SIM_MS);
}

/* See "Outdated shard maps" in docs/reference/routing.md. */
static bool has_outdated_map(const struct sim *sim, const struct sim_node *node)
{
    const struct shard_map *map = sim_shard_map(sim);
    if (map == NULL || node->shard_id != 0 || node->core == NULL) return false;
    const struct shard_map *own = node->core->sharding->map;
    return own == NULL || own->version < map->version;
}

static void sample_cores(const struct sim *sim, struct mixed_monitor *monitor, uint64_t now_ms)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        struct core_history *core = &monitor->cores[node->id];
        const uint64_t life = sim->nodes[node->number].life;
        const bool has_restarted = core->life != 0 && core->life != life;
        core->life = life;

        if (has_restarted || node->core == NULL) core->map_due_ms = now_ms + MAP_WAIT_MS;
        if (node->core != NULL && !has_outdated_map(sim, node)) core->map_due_ms = 0;
        if (has_restarted || is_faulty(sim, node) ||
            (node->core != NULL && now_ms < core->map_due_ms))
            core->faulty_ms = now_ms;
        /* A replica accepts writes once it has rewritten its reserve, which further faults delay. */
        const bool is_delayed = core->faulty_ms == now_ms && core->full_disk_ms != 0 &&
                                now_ms < core->full_disk_ms + RECOVERY_MS;
        if (node->disk.capacity != UINT64_MAX || is_delayed)
            monitor->shards[node->shard_id].full_disk_ms = core->full_disk_ms = now_ms;
    }
}

static uint32_t voter_count(const struct replica *replica)
{
    struct replica_member members[SIM_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = replica_members(replica, members, SIM_NODES_MAX); i-- > 0;)
        count += members[i].is_voter;
    return count;
}

static void sample_log(struct sim *sim, uint32_t id, struct shard_history *shard, uint64_t now_ms)
{
    struct applied applied = {.time_ms = now_ms, .index = UINT64_MAX};
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const struct sim_node *node = sim_core(sim, id, i);
        const struct store *store = node->core != NULL ? core_store(node->core) : NULL;
        if (store == NULL) continue;
        if (store_applied_index(store) < applied.index) applied.index = store_applied_index(store);
        if (node == shard->leader && store_compacted_index(store) > shard->compacted_index)
            shard->compacted_index = store_compacted_index(store);
    }

    const struct applied *list = (const struct applied *)shard->applied.data;
    const uint64_t count = shard->applied.size / sizeof applied;
    if (applied.index != UINT64_MAX && (count == 0 || list[count - 1].index != applied.index))
        buf_append(&shard->applied, &applied, sizeof applied);
}

static void sample_leaders(struct sim *sim, struct mixed_monitor *monitor, uint64_t now_ms)
{
    for (uint32_t id = 0; id < sim->core_count / sim->node_count; id++) {
        struct shard_history *shard = &monitor->shards[id];
        const struct sim_node *leader = sim_shard_leader(sim, id);
        if (leader != NULL) {
            const struct replica *replica = core_replica(leader->core);
            if (replica_term(replica) != shard->term) shard->elected_ms = now_ms;
            if (voter_count(replica) < 3) shard->fragile_ms = now_ms;
            if (leader->core->now_ms < leader->core->shard->distributed.contended_until_ms)
                shard->paced_ms = now_ms;
            shard->term = replica_term(replica);
            shard->leader = leader;
        } else {
            shard->fragile_ms = now_ms;
        }
        if (shard->leader != NULL) monitor->cores[shard->leader->id].leading_ms = now_ms;
        sample_log(sim, id, shard, now_ms);
    }
}

static void update_owned(const struct mixed *mixed, uint32_t group, uint32_t database)
{
    struct mixed_monitor *monitor = mixed->monitor;
    const struct ownership_state *state = &mixed->sim->shards[group].owner.states[database];
    if (monitor->versions[group][database] == state->version + 1) return;
    monitor->versions[group][database] = state->version + 1;

    /* The start of a split and the end of a merge change the revisions of all keys. */
    const bool moves_all = state->slot_count == SLOT_COUNT &&
                           state->record.is_split != monitor->is_split[group][database];
    monitor->is_split[group][database] = state->record.is_split;

    for (uint32_t name = 0; name < MIXED_NAMES; name++) {
        const uint32_t key = database * MIXED_NAMES + name;
        const bool owns = ownership_has_key(&state->record,
                                            slice_text(mixed->generator.names[name]));
        if (moves_all) monitor->moved_ms[key] = mixed_now_ms(mixed);
        if (owns == ((monitor->owned[group] >> key & 1) != 0)) continue;
        monitor->owned[group] ^= UINT64_C(1) << key;
        monitor->moved_ms[key] = mixed_now_ms(mixed);
    }
}

/* The start of a split lasts until the source has rewritten its misplaced collections (ownership_split.h). */
static void sample_split(const struct mixed *mixed, uint32_t group, uint32_t database)
{
    const struct check_owner *owner = &mixed->sim->shards[group].owner;
    const struct ownership_state *state = &owner->states[database];
    bool *is_starting = &mixed->monitor->is_starting_split[group][database];
    const bool was_starting = *is_starting;
    *is_starting = state->record.is_split && !state->is_aligned &&
                   state->slot_count == SLOT_COUNT && !owner->migration.is_clean &&
                   owner->migration.range.database == database;
    if (!was_starting && !*is_starting) return;

    for (uint32_t name = 0; name < MIXED_NAMES; name++)
        mixed->monitor->moved_ms[database * MIXED_NAMES + name] = mixed_now_ms(mixed);
}

static void sample_owners(const struct mixed *mixed, uint64_t now_ms)
{
    struct mixed_monitor *monitor = mixed->monitor;
    for (uint32_t group = 0; group < mixed->sim->shard_count; group++) {
        const struct sim_shard *owner = &mixed->sim->shards[group];
        struct shard_history *shard = &monitor->shards[owner->id];
        for (uint32_t database = 0; database < MIXED_DATABASES; database++) {
            update_owned(mixed, group, database);
            sample_split(mixed, group, database);
            if (ownership_has_key(&owner->owner.states[database].record, slice_text("")))
                shard->owning_empty_ms[database] = now_ms;
        }

        for (uint64_t keys = monitor->owned[group]; keys != 0; keys &= keys - 1)
            shard->owning_ms[__builtin_ctzll(keys)] = now_ms;
        if (!owner->owner.migration.is_clean) shard->migrating_ms = now_ms;
    }
}

/* Returns the sum of each shard's largest replica: its bytes in @database, or with MIXED_DATABASES in the index. */
static uint64_t usage_of(const struct sim *sim, uint32_t database)
{
    uint64_t largest[SIM_SHARDS_MAX] = {0};
    uint64_t sum = 0;
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (node->core == NULL || core_store(node->core) == NULL) continue;
        const struct shard *shard = node->core->shard;
        const uint64_t size = database < MIXED_DATABASES
                                  ? budget_stored_size(shard,
                                                       store_databases(shard->store)[database])
                                  : memory_own_size(shard);
        if (size <= largest[node->shard_id]) continue;
        sum += size - largest[node->shard_id];
        largest[node->shard_id] = size;
    }
    return sum;
}

static void sample_limits(const struct mixed *mixed, uint64_t now_ms)
{
    const uint64_t index_max = mixed->sim->nodes[0].config.max_index_memory;
    /* Eviction keeps the index at 15/16 of its limit. */
    if (index_max != 0 && usage_of(mixed->sim, MIXED_DATABASES) >= index_max / 16 * 15)
        mixed->monitor->full_index_ms = now_ms;

    for (uint32_t i = 0; i < MIXED_DATABASES; i++) {
        const uint64_t budget = mixed->features.budgets[i];
        if (budget != 0 && usage_of(mixed->sim, i) >= budget)
            mixed->monitor->full_budget_ms[i] = now_ms;
    }
}

static void sample_packing(struct sim *sim)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (node->core == NULL) continue;
        const struct shard *shard = node->core->shard;
        const struct packable *packable = &shard->block_writer.packable;
        const uint64_t waited_ms = shard->expiry.reclaim.waited_ms;
        /* A short pass may begin and end between two samples. */
        const bool is_recent = packable->pass.state != PACKABLE_NO_PASS ||
                               packable->ended_ms + SAMPLE_MS >= node->core->now_ms;
        sim->counts.mixed_packing_waits += is_recent && packable->pass.scope == PACKABLE_ALL &&
                                           waited_ms + SAMPLE_MS >= node->core->now_ms;
    }
}

static void sample_reads(const struct sim *sim, struct mixed_monitor *monitor, uint64_t now_ms)
{
    struct reading reading = {.end_ms = now_ms,
                              .duration_ms = (uint32_t)(now_ms - monitor->sampled_ms)};
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        const struct disk_op *op = node->disk.lanes[DISK_LANE_READ].first;
        /* A probe alone delays no client. */
        if (op != NULL && (!op->is_probe || op->next != NULL))
            reading.shards |= 1u << node->shard_id;
    }
    if (reading.shards != 0 && reading.duration_ms != 0)
        buf_append(&monitor->readings, &reading, sizeof reading);
}

static void sample_clocks(const struct sim *sim, struct mixed_monitor *monitor)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->node_count; node++) {
        const int64_t ahead_ms = (int64_t)sim_node_wall_ms(node) - (int64_t)sim_right_ms(sim);
        if (ahead_ms > monitor->clock_ahead_ms) monitor->clock_ahead_ms = ahead_ms;
        if (-ahead_ms > monitor->clock_behind_ms) monitor->clock_behind_ms = -ahead_ms;
    }
}

static void sample_starts(const struct sim *sim, struct mixed_monitor *monitor, uint64_t now_ms)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        struct core_history *core = &monitor->cores[node->id];
        if (core->own_life != node->life) core->starting_ms = now_ms;
        core->own_life = node->life;
    }

    if (monitor->reopen_count != sim->counts.reopens) monitor->reopened_ms = now_ms;
    monitor->reopen_count = sim->counts.reopens;
}

bool mixed_cause_has_slow_cuts(const struct mixed *mixed)
{
    return mixed->features.links != LINKS_FAST || mixed->sim->disk_latency_max > 10 * SIM_MS;
}

static void sample_cut(const struct mixed *mixed, const struct mixed_client *client)
{
    const struct core *core = mixed->sim->nodes[client->node].core;
    if (client->next == client->end || client->session->conn == NULL || core == NULL) return;
    struct mixed_op *op = mixed_op_at(mixed, client->next);
    struct mixed_causes *causes = &op->causes;
    /* A transaction goes straight to the planner, whose lock for a search is paced like a cut. */
    if (causes->cut_ms == 0 && op->wrapper != MIXED_ALONE) causes->cut_ms = mixed_now_ms(mixed);
    if (causes->cut_ms == 0 && mixed_form_is(op->parts, "kv.range"))
        causes->cut_ms = mixed_now_ms(mixed); /* It begins with a cut. */
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (session == client->session->conn->handle && causes->cut_ms == 0 &&
            router_search_awaits_cut(session))
            causes->cut_ms = mixed_now_ms(mixed);
    }
}

static void sample(const struct mixed *mixed)
{
    struct sim *sim = mixed->sim;
    struct mixed_monitor *monitor = mixed->monitor;
    const uint64_t now_ms = mixed_now_ms(mixed);
    sample_reads(sim, monitor, now_ms);
    monitor->sampled_ms = now_ms;

    if (mixed->features.has_faults) {
        const uint64_t fault_count = sim->counts.faults + sim->counts.freezes + sim->counts.crashes;
        if (fault_count != monitor->fault_count) buf_u64(&monitor->fault_times, now_ms);
        monitor->fault_count = fault_count;
        sample_network(sim, monitor, now_ms);
        sample_cores(sim, monitor, now_ms);
        sample_clocks(sim, monitor);
    } else if (mixed->features.sickens && sim->counts.freezes > 0) {
        sample_cores(sim, monitor, now_ms); /* See mixed_trouble_throttle(). */
    }
    sample_starts(sim, monitor, now_ms);
    sample_leaders(sim, monitor, now_ms);
    sample_owners(mixed, now_ms);
    sample_limits(mixed, now_ms);
    sample_packing(mixed->sim);
    for (uint32_t i = 0; i < mixed->client_count && mixed_cause_has_slow_cuts(mixed); i++)
        sample_cut(mixed, &mixed->clients[i]);
}

static void on_event(enum sim_event_kind kind)
{
    if (kind == SIM_EVENT_FAULT ||
        mixed_now_ms(observed) >= observed->monitor->sampled_ms + SAMPLE_MS)
        sample(observed);
}

void mixed_cause_start(struct mixed *mixed)
{
    observed = mixed;
    mixed->monitor = mem_zero(sizeof *mixed->monitor);
    mixed->sim->on_event = on_event;
    sample(mixed);
}

void mixed_cause_close(struct mixed *mixed)
{
    observed = NULL;
    mixed->sim->on_event = NULL;
    if (mixed->monitor == NULL) return;
    buf_close(&mixed->monitor->fault_times);
    buf_close(&mixed->monitor->readings);
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) buf_close(&mixed->monitor->shards[id].applied);
    mem_free(mixed->monitor);
}

/* ---- what concerns an operation -------------------------------------------------------------- */

static uint64_t before(uint64_t time_ms, uint64_t span_ms)
{
    return time_ms > span_ms ? time_ms - span_ms : 1;
}

uint64_t mixed_cause_reading_ms(const struct mixed *mixed, uint32_t shards, uint64_t since_ms)
{
    const struct reading *readings = (const struct reading *)mixed->monitor->readings.data;
    uint64_t sum_ms = 0;
    for (uint64_t i = 0; i < mixed->monitor->readings.size / sizeof *readings; i++) {
        if (readings[i].end_ms > since_ms && (readings[i].shards & shards) != 0)
            sum_ms += readings[i].duration_ms;
    }
    return sum_ms;
}

int64_t mixed_cause_clock_error_ms(const struct mixed *mixed)
{
    return mixed->monitor->clock_ahead_ms + mixed->monitor->clock_behind_ms;
}

bool mixed_cause_fault_began(const struct mixed *mixed, uint64_t from_ms, uint64_t to_ms)
{
    const struct buf *times = &mixed->monitor->fault_times;
    for (uint64_t at = 0; at < times->size; at += sizeof(uint64_t)) {
        if (get_u64(times->data + at) >= from_ms) return get_u64(times->data + at) <= to_ms;
    }
    return false;
}

/* Returns true if the link between two nodes has had a fault since @since_ms. */
static bool was_cut(const struct mixed *mixed, uint32_t from, uint32_t to, uint64_t since_ms)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    return monitor->cut_ms[from][to] >= since_ms || monitor->cut_ms[to][from] >= since_ms;
}

static uint32_t owners_of(const struct mixed_monitor *monitor, uint32_t key, uint64_t since_ms)
{
    uint32_t shards = 0;
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++)
        shards |= (uint32_t)(monitor->shards[id].owning_ms[key] >= since_ms) << id;
    return shards;
}

/* The empty name has a slot too, but no bit among the keys of a request. */
static uint32_t owners_of_empty_key(const struct mixed *mixed, const struct mixed_part *part,
                                    uint64_t since_ms)
{
    struct slice args[MIXED_ARGS_MAX];
    bool is_named = false;
    if (!mixed->sim->options.shards || !mixed_form_is(part, "mget del sunionstore blpop")) return 0;
    const uint32_t count = mixed_form_args(part, args);
    for (uint32_t i = 1; i < count; i++) is_named |= args[i].size == 0;
    if (!is_named) return 0;

    uint32_t shards = 0;
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++)
        shards |= (uint32_t)(mixed->monitor->shards[id].owning_empty_ms[part->database] >= since_ms)
                  << id;
    return shards != 0 ? shards : ALL_SHARDS;
}

/* Returns a bit for each shard that @op needs. */
static uint32_t shards_of(const struct mixed *mixed, const struct mixed_op *op, uint64_t since_ms)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    uint32_t shards = 0;
    uint64_t keys = op->keys | (op->watch != NULL ? op->watch->keys : 0);

    /* EVAL stores its script in all shards, and a script without keys runs in any. The patterns of SORT can name any
     * key. */
    if (op->keys == 0 || op->stores_script) return ALL_SHARDS;
    if (op->wrapper == MIXED_SCRIPT && op->first_key == 0) return ALL_SHARDS;
    for (const struct mixed_part *part = op->parts; part < op->parts + op->part_count; part++) {
        if ((part->command->flags & CMD_SCANS) != 0 || part->check == CHECK_FLUSH ||
            mixed_form_is(part, "eval script sort"))
            return ALL_SHARDS;
        shards |= owners_of_empty_key(mixed, part, since_ms);
        /* A shard of the connection's database coordinates (docs/using/transactions.md). */
        if (part->database != op->database) keys |= mixed_form_database_keys(op->database);
    }

    for (; keys != 0; keys &= keys - 1) {
        const uint32_t owners = owners_of(monitor, (uint32_t)__builtin_ctzll(keys), since_ms);
        if (owners == 0) return ALL_SHARDS; /* Its cutover has not finished. */
        shards |= owners;
    }

    /* A cutover also needs the other shard, and the map in shard 0. */
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) {
        if ((shards >> id & 1) != 0 && monitor->shards[id].migrating_ms >= since_ms)
            return ALL_SHARDS;
    }
    return shards;
}

static bool may_have_lost_quorum(const struct mixed *mixed, const struct sim_node *leader,
                                 uint64_t since_ms)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    uint32_t lost_count = 0;
    for (uint32_t i = 0; i < mixed->sim->node_count; i++) {
        const struct sim_node *replica = sim_core(mixed->sim, leader->shard_id, i);
        lost_count += monitor->cores[replica->id].faulty_ms >= since_ms ||
                      was_cut(mixed, leader->number, i, since_ms);
    }
    return lost_count > (monitor->shards[leader->shard_id].fragile_ms >= since_ms ? 0 : 1);
}

static bool lacks_quorum_with_space(const struct mixed *mixed)
{
    const struct sim *sim = mixed->sim;
    const struct mixed_monitor *monitor = mixed->monitor;
    const uint64_t since_ms = before(mixed_now_ms(mixed), REPLY_TRAVEL_MS);
    /* A full disk counts as a fault of its replica. */
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (monitor->cores[node->id].leading_ms >= since_ms &&
            monitor->shards[node->shard_id].full_disk_ms >= since_ms &&
            may_have_lost_quorum(mixed, node, since_ms))
            return true;
    }
    return false;
}

static bool has_outage(const struct mixed *mixed, uint32_t client_node, uint32_t shards,
                       uint64_t since_ms)
{
    const struct sim *sim = mixed->sim;
    const struct mixed_monitor *monitor = mixed->monitor;
    uint32_t path = 1u << client_node; /* The nodes that the request passes. */
    if (monitor->bad_network_ms >= since_ms) return true;

    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if ((shards >> node->shard_id & 1) == 0 || monitor->cores[node->id].leading_ms < since_ms)
            continue;
        if (may_have_lost_quorum(mixed, node, since_ms)) return true;
        path |= 1u << node->number;
    }

    /* On each of them, core 0 carries the messages between shards. */
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (((shards | 1) >> node->shard_id & 1) == 0 || (path >> node->number & 1) == 0) continue;
        if (monitor->cores[node->id].faulty_ms >= since_ms) return true;
        for (uint32_t other = 0; other < sim->node_count; other++) {
            if ((path >> other & 1) != 0 && was_cut(mixed, node->number, other, since_ms))
                return true;
        }
    }
    return false;
}

uint32_t mixed_cause_shards(const struct mixed *mixed, const struct mixed_op *op)
{
    if (op->answered_ms != MIXED_NEVER && op->causes.shards != 0) return op->causes.shards;
    return shards_of(mixed, op, before(op->sent_ms, RECOVERY_MS));
}

bool mixed_cause_has_outage(const struct mixed_op *op, uint32_t shards)
{
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) {
        if ((shards >> id & 1) != 0 && (op->causes.outages[id] & shards) != 0) return true;
    }
    return false;
}

uint64_t mixed_cause_keys_of(const struct mixed *mixed, uint32_t shard)
{
    uint64_t keys = 0;
    for (uint32_t key = 0; key < MIXED_KEYS; key++)
        keys |= (uint64_t)(owners_of(mixed->monitor, key, mixed->monitor->sampled_ms) >> shard & 1)
                << key;
    return keys;
}

/* No outage involves more than two shards. */
static void collect_outages(const struct mixed *mixed, struct mixed_op *op, uint64_t since_ms)
{
    for (uint32_t id = 0; id < mixed->sim->core_count / mixed->sim->node_count; id++) {
        for (uint32_t other = 0; other <= id; other++) {
            if (has_outage(mixed, op->node, 1u << id | 1u << other, since_ms))
                op->causes.outages[id] |= (uint8_t)(1u << other);
        }
    }
}

static void collect_node_faults(const struct mixed *mixed, struct mixed_op *op, uint64_t since_ms)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    op->causes.is_node_faulty |= monitor->bad_network_ms >= since_ms;
    for (uint32_t id = 0; id < mixed->sim->core_count; id++) {
        if (mixed->sim->nodes[id].number == op->node)
            op->causes.is_node_faulty |= monitor->cores[id].faulty_ms >= since_ms;
    }
}

/* A replica remembers deletions only from the time at which it has opened its store and caught up. */
static bool may_leader_have_reopened(const struct mixed *mixed, uint32_t shard, uint64_t since_ms)
{
    const uint64_t opened_ms = before(since_ms, RECOVERY_MS);
    for (uint32_t i = 0; i < mixed->sim->node_count; i++) {
        const struct core_history *core =
            &mixed->monitor->cores[sim_core(mixed->sim, shard, i)->id];
        if (core->leading_ms >= since_ms && core->starting_ms >= opened_ms) return true;
    }
    return mixed->monitor->reopened_ms >= opened_ms;
}

static bool has_compacted_since(const struct shard_history *shard, uint64_t since_ms)
{
    const struct applied *list = (const struct applied *)shard->applied.data;
    uint64_t count = shard->applied.size / sizeof *list;
    while (count > 0 && list[count - 1].time_ms >= since_ms) count--;
    return shard->compacted_index > (count > 0 ? list[count - 1].index : 0);
}

static void collect_watch(const struct mixed *mixed, struct mixed_op *op)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    const uint64_t since_ms = op->watch->sent_ms;
    for (uint64_t keys = op->watch->keys; keys != 0; keys &= keys - 1) {
        const uint32_t key = (uint32_t)__builtin_ctzll(keys);
        const uint32_t owners = owners_of(monitor, key, since_ms);
        if (monitor->moved_ms[key] >= since_ms) op->causes.moved |= UINT64_C(1) << key;
        for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) {
            if ((owners >> id & 1) == 0 || monitor->shards[id].elected_ms < since_ms) continue;
            op->causes.failed_over |= UINT64_C(1) << key;
            if (may_leader_have_reopened(mixed, id, since_ms) &&
                has_compacted_since(&monitor->shards[id], since_ms))
                op->causes.forgotten |= UINT64_C(1) << key;
        }
    }
}

void mixed_cause_collect(struct mixed *mixed, struct mixed_op *op)
{
    const struct mixed_monitor *monitor = mixed->monitor;
    struct mixed_causes *causes = &op->causes;
    const uint64_t since_ms = before(op->sent_ms, RECOVERY_MS);
    sample(mixed);

    const uint32_t shards = shards_of(mixed, op, since_ms);
    causes->has_outage |= has_outage(mixed, op->node, shards, since_ms);
    causes->is_reset |= monitor->client_reset_ms[op->node] >= before(op->sent_ms, SAMPLE_MS);
    causes->has_any_outage |= has_outage(mixed, op->node, ALL_SHARDS, since_ms);
    causes->has_slow_reads |= sim_reshard_has_slow_reads(mixed->sim);
    if (op->answered_ms >= mixed_now_ms(mixed))
        causes->lacks_quorum_with_space = lacks_quorum_with_space(mixed);
    causes->shards |= shards;
    if (causes->has_any_outage) collect_outages(mixed, op, since_ms);
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) {
        if ((shards >> id & 1) == 0) continue;
        causes->has_full_disk |= monitor->shards[id].full_disk_ms >= since_ms;
        if (monitor->shards[id].paced_ms > causes->paced_ms)
            causes->paced_ms = monitor->shards[id].paced_ms;
    }

    /* During an outage, the last report of a shard's usage can be of any age. */
    const uint64_t reported_ms = causes->has_any_outage ? 1 : before(op->sent_ms, USAGE_REPORT_MS);
    causes->has_full_index |= monitor->full_index_ms >= reported_ms;
    for (uint32_t i = 0; i < MIXED_DATABASES; i++)
        causes->full_budgets |= (uint32_t)(monitor->full_budget_ms[i] >= reported_ms) << i;

    collect_node_faults(mixed, op, since_ms);
    if (op->watch != NULL) collect_watch(mixed, op);
}
