#include "tests/sim/check_state.h"

#include "storage/base/hash.h"
#include "storage/store.h"
#include "tests/sim/sim.h"

/* False: a value cannot be read. */
static bool hash_space(struct sim *sim, struct sim_node *node, uint16_t space, uint64_t *sum)
{
    struct store *store = core_store(node->core);
    const struct keydir *keys = store_keydir(store, space);
    struct keydir_cursor cursor;
    uint64_t hash = *sum;
    const struct keydir_entry *entry = keydir_seek(keys, (struct slice){0}, &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        struct slice value = {0};
        const enum err err = store_value(store, entry, &value);
        if (err != OK && node->is_decayed) return false;
        if (err != OK) {
            sim_fail(sim, "n%u cannot read the value of %.*s: %s", node->number + 1,
                     (int)info.key.size, (const char *)info.key.data, err_name(err));
            return false;
        }
        const uint64_t fields[] = {hash,          space,          info.type,
                                   info.revision, info.expiry_ms, info.value_size};
        hash = hash64(fields, sizeof fields);
        hash = hash64_seeded(info.key.data, info.key.size, hash);
        hash = hash64_seeded(value.data, value.size, hash);
    }
    *sum = hash;
    return true;
}

uint64_t check_state_hash(struct sim *sim, struct sim_node *node)
{
    uint64_t hash = 0;
    SPACES_EACH(space, store_spaces(core_store(node->core))->made) {
        if (!hash_space(sim, node, space, &hash)) return 0;
    }
    return hash;
}

static uint32_t compare_shard(struct sim *sim, const struct sim_shard *shard)
{
    const struct sim_node *first = NULL;
    uint64_t first_hash = 0;
    uint32_t agreed = 0;
    for (uint32_t i = 0; i < sim->node_count && !sim->has_failed; i++) {
        struct sim_node *node = sim_core(sim, shard->id, i);
        if (node->shard != shard) continue;
        if (node->core == NULL || core_store(node->core) == NULL || node->has_stranger) continue;
        if (core_reopening(node->core)) continue;
        const uint64_t applied = store_applied_index(core_store(node->core));
        if (first != NULL && applied != store_applied_index(core_store(first->core))) continue;
        const uint64_t hash = check_state_hash(sim, node);
        if (hash == 0 && node->is_decayed)
            continue; /* Something cannot be read: not yet repaired. */
        if (first == NULL) {
            first = node;
            first_hash = hash;
        } else if (hash != first_hash) {
            sim_fail(sim, "n%u and n%u differ in their keys at index %llu", first->number + 1,
                     node->number + 1, (unsigned long long)applied);
        }
        agreed += sim_member_is(sim, node->id);
    }
    return agreed;
}

uint32_t check_state_compare(struct sim *sim)
{
    uint32_t agreed = 0;
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        sim->noted_shard = sim->shards[i].id;
        agreed += compare_shard(sim, &sim->shards[i]);
    }
    sim->noted_shard = 0;
    return agreed;
}
