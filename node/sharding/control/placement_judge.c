#include "node/sharding/control/placement_judge.h"

#include "node/sharding/control/placement_inner.h"
#include "storage/base/check.h"

#define NODES_MAX 32u
#define SHARD_COUNT_MAX 64u

/* A set of nodes has a bit for each. */
struct comparison {
    const struct placement *before, *after;
    struct placement_verdict *verdict;
    uint32_t candidates; /* The nodes that could vote. */
    uint32_t healthy;    /* The nodes that can acknowledge a write now. */
};

enum domain { DOMAIN_NODE, DOMAIN_ZONE };

static void report(const struct comparison *comparison, enum placement_severity severity,
                   enum placement_problem_kind kind, uint32_t subject, uint64_t amount)
{
    struct placement_problem *problem = &comparison->verdict->problems[severity][kind];
    problem->subjects |= 1ull << subject;
    if (amount > problem->amount) problem->amount = amount;
}

static uint32_t count_of(uint32_t nodes)
{
    return (uint32_t)__builtin_popcount(nodes);
}

static uint32_t smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* ---- fault tolerance ------------------------------------------------------------------------- */

/* A node that is being removed counts as gone. */
static uint32_t voters_of(const struct placement *placement, uint32_t shard)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < placement->node_count; i++) {
        const struct placement_node *node = &placement->nodes[i];
        const bool votes = shard == 0 ? !node->is_learner && (node->is_up || !node->is_standby)
                                      : placement_has_replica(placement, shard, i);
        voters |= (uint32_t)(votes && !node->is_draining) << i;
    }
    return voters;
}

/* Returns the nodes that fail together with @node. */
static uint32_t domain_of(const struct placement *placement, enum domain domain, uint32_t node)
{
    const uint64_t zone = domain == DOMAIN_ZONE ? placement->nodes[node].zone : 0;
    uint32_t nodes = 1u << node;
    for (uint32_t i = 0; zone != 0 && i < placement->node_count; i++)
        nodes |= (uint32_t)(placement->nodes[i].zone == zone) << i;
    return nodes;
}

/* Returns how many domains may fail if the @live nodes are among @voter_count voters; -1 if they are no quorum. */
static int32_t tolerance(const struct placement *placement, enum domain domain, uint32_t live,
                         uint32_t voter_count)
{
    int32_t count = -1;
    for (; count_of(live) > voter_count / 2; count++) {
        uint32_t largest = 0;
        for (uint32_t left = live; left != 0; left &= left - 1) {
            const uint32_t nodes = live &
                                   domain_of(placement, domain, (uint32_t)__builtin_ctz(left));
            if (count_of(nodes) > count_of(largest)) largest = nodes;
        }
        live &= ~largest;
    }
    return count;
}

/* Returns the tolerance of the best @voter_count voters, which are those @live nodes that are spread most evenly. */
static int32_t best_tolerance(const struct placement *placement, enum domain domain, uint32_t live,
                              uint32_t voter_count)
{
    uint32_t chosen = 0;
    for (uint32_t level = 0; chosen != live && count_of(chosen) < voter_count; level++) {
        for (uint32_t left = live & ~chosen; left != 0; left &= left - 1) {
            const uint32_t node = (uint32_t)__builtin_ctz(left);
            if (count_of(chosen) < voter_count &&
                count_of(chosen & domain_of(placement, domain, node)) <= level)
                chosen |= 1u << node;
        }
    }
    return tolerance(placement, domain, chosen, voter_count);
}

static uint32_t zone_count(const struct placement *placement, uint32_t nodes)
{
    uint32_t count = 0;
    for (; nodes != 0; count++)
        nodes &= ~domain_of(placement, DOMAIN_ZONE, (uint32_t)__builtin_ctz(nodes));
    return count;
}

static bool has_zones(const struct placement *placement)
{
    for (uint32_t i = 0; i < placement->node_count; i++)
        if (placement->nodes[i].zone != 0) return true;
    return false;
}

/* Returns the nodes that are healthy, or that keep their vote in @shard and are thus expected back. A short outage must
 * not hide what a plan loses for good. */
static uint32_t lasting_nodes(const struct comparison *comparison, uint32_t shard)
{
    return comparison->healthy | voters_of(comparison->after, shard);
}

static void judge_shard_tolerance(const struct comparison *comparison, uint32_t shard,
                                  enum domain domain)
{
    const struct placement *nodes = comparison->before;
    const uint32_t before = voters_of(comparison->before, shard);
    const uint32_t after = voters_of(comparison->after, shard);
    const uint32_t live = domain == DOMAIN_NODE ? comparison->healthy
                                                : lasting_nodes(comparison, shard);
    const int32_t left = tolerance(nodes, domain, after & live, count_of(after));
    if (left >= tolerance(nodes, domain, before & live, count_of(before))) return;

    /* A shard has to shrink only if too few nodes stay. */
    uint32_t count = smaller(count_of(before), placement_staying_count(comparison->after));
    if (shard == 0 || count < count_of(after)) count = count_of(after);
    const uint32_t choices = (comparison->candidates | before) & live;
    /* Four voters in three zones tolerate no zone failure, but only those in two cannot regain that by shrinking. */
    const bool gives_up_zone = domain == DOMAIN_ZONE && count >= PLACEMENT_REPLICAS &&
                               zone_count(nodes, after) < PLACEMENT_REPLICAS;
    const bool is_avoidable = gives_up_zone || left < best_tolerance(nodes, domain, choices, count);
    report(comparison, is_avoidable ? PLACEMENT_HARMFUL : PLACEMENT_WARNING,
           domain == DOMAIN_NODE ? PROBLEM_NODES : PROBLEM_ZONES, shard, 0);
}

/* A shard commits only as fast and as reliably as the worst voter that its quorum needs. */
static void judge_impaired(const struct comparison *comparison, uint32_t before, uint32_t after)
{
    uint32_t impaired = 0;
    for (uint32_t i = 0; i < comparison->before->node_count; i++)
        impaired |= (uint32_t)comparison->before->nodes[i].is_impaired << i;
    const uint32_t sound = comparison->healthy & ~impaired;
    if (count_of(after & sound) >= count_of(before & sound) ||
        count_of(after & sound) > count_of(after) / 2)
        return;

    for (uint32_t left = after & impaired & comparison->healthy; left != 0; left &= left - 1)
        report(comparison, PLACEMENT_HARMFUL, PROBLEM_IMPAIRED, (uint32_t)__builtin_ctz(left), 0);
}

/* Returns the zone tolerance of @voters if @node were in @zone. */
static int32_t tolerance_in(const struct placement *placement, uint32_t voters, uint32_t node,
                            uint64_t zone)
{
    struct placement_node nodes[NODES_MAX];
    const struct placement moved = {.node_count = placement->node_count, .nodes = nodes};
    for (uint32_t i = 0; i < placement->node_count; i++) nodes[i] = placement->nodes[i];
    nodes[node].zone = zone;
    return tolerance(&moved, DOMAIN_ZONE, voters, count_of(voters));
}

/* A loss is avoidable if @node would not cause it in the zone of another voter. The member that a successor replaces
 * is gone, so that may have had any zone. */
static void judge_promotion(const struct comparison *comparison, uint32_t node)
{
    const struct placement *nodes = comparison->before;
    const uint32_t before = voters_of(nodes, 0);
    const uint32_t after = before | 1u << node;
    const int32_t present = tolerance(nodes, DOMAIN_ZONE, before, count_of(before));
    const int32_t left = tolerance(nodes, DOMAIN_ZONE, after, count_of(after));
    bool is_avoidable = false;
    for (uint32_t i = 0; left < present && i < nodes->node_count; i++)
        is_avoidable |= (before >> i & 1) != 0 && nodes->nodes[i].zone != 0 &&
                        tolerance_in(nodes, after, node, nodes->nodes[i].zone) > left;

    if (left < present ||
        (nodes->nodes[node].is_successor && left < tolerance_in(nodes, after, node, 0)))
        report(comparison, is_avoidable ? PLACEMENT_HARMFUL : PLACEMENT_WARNING, PROBLEM_VOTER_ZONE,
               node, 0);
}

/* An added shard tolerates one failure, so data is not expected to keep more, even if shard 0 gave it more. */
static void judge_database_tolerance(const struct comparison *comparison, uint32_t database,
                                     enum domain domain, uint64_t owners, uint64_t receivers)
{
    const struct placement *nodes = comparison->before;
    bool is_lost = false;
    for (uint32_t id = 0; id < nodes->shard_count; id++) {
        const uint32_t before = voters_of(comparison->before, id);
        const uint32_t after = voters_of(comparison->after, id);
        const uint32_t live = before & (comparison->healthy | voters_of(comparison->after, 0));
        if ((owners >> id & 1) != 0 && tolerance(nodes, domain, live, count_of(before)) < 1) return;
        is_lost |= (receivers >> id & 1) != 0 &&
                   tolerance(nodes, domain, after, count_of(after)) < 1;
    }
    if (!is_lost) return;

    const bool is_asked = comparison->after->databases[database].has_named_shards ||
                          placement_staying_count(comparison->after) < PLACEMENT_REPLICAS;
    report(comparison, is_asked ? PLACEMENT_WARNING : PLACEMENT_HARMFUL,
           domain == DOMAIN_NODE ? PROBLEM_DATABASE_NODES : PROBLEM_DATABASE_ZONES, database, 0);
}

/* ---- data ------------------------------------------------------------------------------------ */

static uint64_t excess_of(uint64_t size, uint64_t size_max)
{
    return size_max != 0 && size > size_max ? size - size_max : 0;
}

/* For new settings that @database exceeds. A rejected write can be retried, but an evicted key is lost. */
static enum placement_severity severity_for(const struct placement_database *database)
{
    return database->has_victims ? PLACEMENT_HARMFUL : PLACEMENT_WARNING;
}

/* True if shard @id is empty, and never gets more than a part of the data of one other shard. */
static bool inherits(const struct comparison *comparison, uint32_t id)
{
    const struct placement *before = comparison->before;
    uint64_t sources = 0;
    if (placement_data_size(&before->shards[id]) > 0) return false;
    for (uint32_t i = 0; i < before->database_count; i++) {
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            const uint32_t from = before->databases[i].owners[slot];
            if (comparison->after->databases[i].owners[slot] == id &&
                before->shards[from].data_sizes[i] > 0)
                sources |= 1ull << from;
        }
    }
    return __builtin_popcountll(sources) == 1 &&
           comparison->after->shards[id].peak_data_size <=
               placement_data_size(&before->shards[__builtin_ctzll(sources)]);
}

/* A full cache is often slightly above maxmemory, and is no worse off in an empty shard. In any other, its excess
 * would cost keys that are safe now. */
static void judge_maxmemory(const struct comparison *comparison, uint32_t id)
{
    const struct placement *after = comparison->after;
    const struct placement_shard *shard = &after->shards[id];
    const uint64_t present = placement_data_size(&comparison->before->shards[id]);
    const uint64_t excess = excess_of(shard->peak_data_size, after->data_size_max);
    if (shard->peak_data_size > present && excess > 0 && !inherits(comparison, id))
        report(comparison, PLACEMENT_HARMFUL, PROBLEM_MAXMEMORY, id, excess);

    const uint64_t present_excess = excess_of(present, after->data_size_max);
    for (uint32_t i = 0; present_excess > 0 && i < after->database_count; i++)
        if (after->databases[i].evicts_more && shard->data_sizes[i] > 0)
            report(comparison, severity_for(&after->databases[i]), PROBLEM_MAXMEMORY, id,
                   present_excess);
}

/* True if the plan exposes keys on @node to eviction that are safe now. */
static bool exposes_keys(const struct placement *after, uint32_t node)
{
    for (uint32_t i = 0; i < after->database_count; i++) {
        if (!after->databases[i].evicts_more || !after->databases[i].has_victims) continue;
        for (uint32_t id = 0; id < after->shard_count; id++)
            if (after->shards[id].data_sizes[i] > 0 && placement_has_replica(after, id, node))
                return true;
    }
    return false;
}

/* The leaders apply the lowest memory limit among their replicas, so one small node evicts on all of them. */
static void judge_memory(const struct comparison *comparison, uint32_t node)
{
    const struct placement *before = comparison->before;
    const struct placement *after = comparison->after;
    const bool is_promoted = before->nodes[node].is_learner && !after->nodes[node].is_learner;
    const int64_t excess = placement_index_excess(after, node);
    if (excess <= 0 || !(is_promoted || placement_sets_limit(after, node))) return;
    if (exposes_keys(after, node)) {
        report(comparison, PLACEMENT_HARMFUL, PROBLEM_MEMORY, node, (uint64_t)excess);
        return;
    }

    /* Without eviction, placement_check() decides what a voter may receive. */
    const bool is_new = !placement_sets_limit(before, node);
    const bool shrinks = placement_free_memory(after, node) < placement_free_memory(before, node);
    if (!(is_new || (after->evicts && shrinks)) || placement_added_excess(before, after, node) == 0)
        return;

    /* A full cache has to make room for an empty replica, or it could never grow. */
    const bool is_evicting = !is_new && placement_is_full(before, node);
    report(comparison, is_evicting ? PLACEMENT_WARNING : PLACEMENT_HARMFUL, PROBLEM_MEMORY, node,
           (uint64_t)excess);
}

/* The size of a slot is unknown. At worst, as with one hash tag, a shard gets all data of each shard that gives it a
 * slot. */
static void judge_skew(const struct comparison *comparison)
{
    const struct placement *before = comparison->before;
    const struct placement *after = comparison->after;
    uint64_t worst_sizes[SHARD_COUNT_MAX] = {0};
    if (after->data_size_max == 0) return;
    for (uint32_t i = 0; i < after->database_count; i++) {
        uint64_t sources[SHARD_COUNT_MAX] = {0};
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            const uint32_t from = before->databases[i].owners[slot];
            const uint32_t to = after->databases[i].owners[slot];
            if ((sources[to] >> from & 1) == 0)
                worst_sizes[to] += before->shards[from].data_sizes[i];
            sources[to] |= 1ull << from;
        }
    }

    for (uint32_t id = 0; id < after->shard_count; id++)
        if (worst_sizes[id] > after->data_size_max &&
            worst_sizes[id] > placement_data_size(&before->shards[id]) &&
            placement_data_size(&after->shards[id]) <= after->data_size_max)
            report(comparison, PLACEMENT_WARNING, PROBLEM_SKEW, id, 0);
}

static void judge_database(const struct comparison *comparison, uint32_t database)
{
    const struct placement_database *before = &comparison->before->databases[database];
    const struct placement_database *after = &comparison->after->databases[database];
    /* A budget covers all shards together, so only new settings change this. */
    const uint64_t excess = excess_of(after->data_size, after->size_max);
    if (excess > (after->evicts_more ? 0 : excess_of(before->data_size, before->size_max)))
        report(comparison, severity_for(after), PROBLEM_BUDGET, database, excess);
    if (after->is_split && !before->is_split)
        report(comparison, PLACEMENT_WARNING, PROBLEM_SPLIT, database, after->crossing_count);

    uint64_t owners = 0;
    uint64_t receivers = 0;
    for (uint32_t slot = 0; slot < SLOT_COUNT && before->data_size > 0; slot++) {
        owners |= 1ull << before->owners[slot];
        if (after->owners[slot] != before->owners[slot]) receivers |= 1ull << after->owners[slot];
    }
    if (receivers == 0) return;
    judge_database_tolerance(comparison, database, DOMAIN_NODE, owners, receivers);
    if (has_zones(comparison->before))
        judge_database_tolerance(comparison, database, DOMAIN_ZONE, owners, receivers);
}

/* ---- shards and nodes ------------------------------------------------------------------------ */

static void judge_shard(const struct comparison *comparison, uint32_t id)
{
    const struct placement_shard *before = &comparison->before->shards[id];
    const struct placement_shard *after = &comparison->after->shards[id];
    if (before->exists && before->flushed_databases != 0 &&
        (after->flushed_databases == 0 || after->flush_spare_size < 0)) {
        report(comparison, PLACEMENT_HARMFUL, PROBLEM_FLUSH, id, before->flush_left_ms);
        comparison->verdict->flushed_databases |= before->flushed_databases;
    }
    if (!after->exists) return;

    const uint32_t old_voters = voters_of(comparison->before, id);
    const uint32_t voters = voters_of(comparison->after, id);
    for (uint32_t node = 0; node < comparison->after->node_count; node++)
        if ((voters >> node & 1) != 0 && comparison->after->nodes[node].is_learner)
            report(comparison,
                   (old_voters >> node & 1) != 0 ? PLACEMENT_WARNING : PLACEMENT_IMPOSSIBLE,
                   PROBLEM_LEARNER, node, 0);
    if (!before->exists) {
        if (count_of(voters) < PLACEMENT_REPLICAS)
            report(comparison, PLACEMENT_WARNING, PROBLEM_FEW_REPLICAS, id, 0);
        return;
    }
    if (voters == old_voters) return;
    if (placement_is_stalled(comparison->before, id))
        report(comparison, PLACEMENT_IMPOSSIBLE, PROBLEM_DISK_FULL, id, 0);
    judge_shard_tolerance(comparison, id, DOMAIN_NODE);
    judge_impaired(comparison, old_voters, voters);
    if (!has_zones(comparison->before)) return;
    if (id == 0 && (voters & old_voters) == old_voters && count_of(voters & ~old_voters) == 1) {
        judge_promotion(comparison, (uint32_t)__builtin_ctz(voters & ~old_voters));
    } else {
        judge_shard_tolerance(comparison, id, DOMAIN_ZONE);
    }
}

void placement_judge(const struct placement *before, const struct placement *after,
                     struct placement_verdict *verdict)
{
    CHECK(before->node_count <= NODES_MAX);
    CHECK(before->shard_count <= SHARD_COUNT_MAX);
    CHECK(after->node_count == before->node_count);
    CHECK(after->shard_count == before->shard_count);
    CHECK(after->database_count == before->database_count);

    struct comparison comparison = {.before = before,
                                    .after = after,
                                    .verdict = verdict,
                                    .candidates = voters_of(before, 0) | voters_of(after, 0)};
    if (after->unfit.shortage.amount != 0 && verdict->unfit.shortage.amount == 0) {
        verdict->unfit = after->unfit;
        report(&comparison, PLACEMENT_IMPOSSIBLE, PROBLEM_NO_ROOM, after->unfit.shortage.node, 0);
    }
    for (uint32_t i = 0; i < before->node_count; i++) {
        const struct placement_node *node = &before->nodes[i];
        comparison.healthy |= (uint32_t)(node->is_up && !node->is_disk_full) << i;
        if (node->is_up && !after->nodes[i].is_draining && placement_is_disk_low(after, i))
            report(&comparison, PLACEMENT_WARNING, PROBLEM_DISK_LOW, i, 0);
        judge_memory(&comparison, i);
    }
    for (uint32_t id = 0; id < before->shard_count; id++) judge_maxmemory(&comparison, id);
    judge_skew(&comparison);
    for (uint32_t id = 0; id < before->shard_count; id++) judge_shard(&comparison, id);
    for (uint32_t i = 0; i < before->database_count; i++) judge_database(&comparison, i);
}

bool placement_verdict_has(const struct placement_verdict *verdict,
                           enum placement_severity severity)
{
    for (; severity < PLACEMENT_SEVERITIES; severity++)
        for (uint32_t kind = 0; kind < PROBLEM_KINDS; kind++)
            if (verdict->problems[severity][kind].subjects != 0) return true;
    return false;
}
