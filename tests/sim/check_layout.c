#include "tests/sim/check_layout.h"

#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "raft/replica.h"
#include "storage/format/element.h"
#include "storage/store.h"
#include "tests/sim/sim.h"

#define SETTLE_MS 60000u
#define POLL_MS 200u

/* Each function returns what is wrong, or NULL. */

static const char *check_keys(struct store *store, uint16_t space,
                              const struct ownership_record *owned)
{
    struct keydir_cursor cursor;
    if (store_spaces(store)->keydirs[space] == NULL) return NULL;
    const struct keydir_entry *entry = keydir_seek(store_keydir(store, space), (struct slice){0},
                                                   &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct slice key = keydir_entry_key(entry);
        const uint32_t slot = space_has_elements(space) ? __builtin_bswap16(get_u16(key.data))
                                                        : slot_rules_place(&owned->rules, key);
        if (slot < SLOT_COUNT && !reserved_in(space, key) && !ownership_has_slot(owned, slot))
            return "a key of another shard remains";
    }
    return NULL;
}

static const char *check_database(const struct shard_map *map, const struct sim_node *leader,
                                  uint32_t stored)
{
    const uint32_t database = leader->shard->owner.names[stored];
    const struct ownership_state *state = &leader->shard->owner.states[database];
    struct store *store = core_store(leader->core);
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
        if (ownership_has_slot(&state->record, slot) !=
            (map->owners[database][slot] == leader->shard_id))
            return "the map and the log disagree about the owner of a slot";
    }
    if (state->slot_count > 0 && state->record.is_split != map->is_split[database])
        return "the map and the log disagree about whether a database is split";
    if (state->slot_count > 0 && map->is_split[database] &&
        !slot_rules_equal(&state->record.rules, &map->rules[database]))
        return "the map and the log disagree about the placement rules";
    if (state->record.has_foreign_keys) return "a cleanup is unfinished";
    const char *problem = check_keys(store, space_of_keys(stored), &state->record);
    return problem != NULL ? problem : check_keys(store, space_of_elements(stored), &state->record);
}

static const char *check_replicas(struct sim *sim, const struct shard_entry *entry, uint32_t id)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const struct sim_node *node = sim_core(sim, id, i);
        if (node == NULL || !sim_member_is(sim, node->id)) continue;
        const uint32_t at = shard_map_replica(entry, sim->nodes[i].core->sharding->node_id);
        if (at == entry->replica_count) return "the directory of a removed replica remains";
        count += node->core != NULL && entry->members[at].state == SHARD_REPLICA_VOTER;
    }
    return count == entry->replica_count ? NULL : "a replica is missing or does not vote";
}

static const char *check_shard(struct sim *sim, const struct shard_map *map, uint32_t id)
{
    struct replica_member members[SHARD_NODES_MAX];
    const struct shard_entry *entry = &map->shards[id];
    const struct sim_node *leader = sim_shard_leader(sim, id);
    const char *problem = id > 0 ? check_replicas(sim, entry, id) : NULL;
    if (problem != NULL || entry->state == SHARD_ABSENT) return problem;
    if (entry->state != SHARD_ACTIVE || leader == NULL)
        return "the shard is inactive or has no leader";
    if (replica_members(core_replica(leader->core), members, SHARD_NODES_MAX) !=
        entry->replica_count)
        return "the map and the log disagree about the replicas";
    if (!leader->shard->owner.migration.is_clean) return "a migration is unfinished";
    for (uint32_t stored = 0; stored < SPACE_DATABASES && problem == NULL; stored++)
        problem = check_database(map, leader, stored);
    return problem;
}

static const char *check_cluster(struct sim *sim, uint32_t *id)
{
    const struct shard_map *map = sim_shard_map(sim);
    if (map == NULL) return sim->shard_count > 1 ? "there is no map" : NULL;
    if (map->operation.is_running || map->migration.id != 0) return "an operation is still running";
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if (!sim_member_is(sim, i)) continue;
        if (sim->nodes[i].core == NULL) return "a node is down";
        const struct shard_map *own = sim->nodes[i].core->sharding->map;
        if (own == NULL || own->version != map->version) return "a node has an old map";
    }
    for (; *id < SIM_SHARDS_MAX; ++*id) {
        const char *problem = check_shard(sim, map, *id);
        if (problem != NULL) return problem;
    }
    return NULL;
}

/* The workload may have filled the index after a new shard was accepted. Only an operator can end that wait. */
static void cancel_without_room(struct sim *sim)
{
    if (sim->nodes[0].config.max_index_memory == 0 ||
        strstr(sim_ask(sim, 0, 1000, "KV.SHARD LIST"), "and have room") == NULL)
        return;
    sim->reshard.has_canceled = true;
    (void)sim_ask(sim, 0, 1000, "KV.SHARD CANCEL"); /* The next check shows the outcome. */
}

void check_layout(struct sim *sim)
{
    for (uint32_t ms = 0; !sim->has_failed; ms += POLL_MS) {
        uint32_t id = 0;
        const char *problem = check_cluster(sim, &id);
        if (problem == NULL) return;
        if (ms == SETTLE_MS / 2) cancel_without_room(sim);
        if (ms >= SETTLE_MS) {
            const char *list = sim_ask(sim, 0, 1000, "KV.SHARD LIST");
            const char *operation = strstr(list, "\"operation\"");
            sim_note(sim, "%s", list);
            sim_fail(sim, "shard %u: %s; %s", id, problem, operation != NULL ? operation : list);
        }
        sim_run_for(sim, POLL_MS);
    }
}
