#include "tests/sim/check_majority.h"

#include "node/engine/shard.h"
#include "raft/guard.h"
#include "storage/base/check.h"
#include "storage/store.h"
#include "tests/sim/sim.h"

static void note_synced(struct check_log *log, const struct store *store, uint32_t number)
{
    for (uint64_t index = store_persisted_index(store); index > log->applied; index--) {
        const uint32_t term = (uint32_t)store_term_at(store, index);
        uint32_t *noted = &check_log_entry(log, index)->synced_terms[number];
        if (*noted == term) return; /* Then so are all entries before it. */
        *noted = term;
    }
}

static uint32_t voters_at(const struct store *store, uint64_t index)
{
    struct guard_configuration members;
    struct slice payload;
    uint64_t found = 0;
    uint32_t count = 0;
    CHECK(store_change_at(store, index, &found, &payload));
    CHECK(guard_decode_configuration(payload, &members) == OK);
    for (uint32_t i = 0; i < members.count; i++) count += members.members[i].role == GUARD_VOTER;
    return count;
}

void check_majority_turn(struct sim *sim, const struct sim_node *node)
{
    const struct store *store = core_store(node->core);
    struct check_log *log = &node->shard->log;
    if (store == NULL || node->has_stranger) return;
    note_synced(log, store, node->number);
    const uint64_t index = store_applied_index(store);
    if (index <= log->applied) return;
    log->applied = index;
    /* Each of the first members writes entry 1 by itself. */
    if (index == 1 || index == store_base(store).index) return;

    const uint32_t then = voters_at(store, index);
    const uint32_t now = voters_at(store, store_last_index(store));
    uint32_t voters = then < now ? then : now;
    /* The leader may have counted by a change that this node has not got. */
    if (sim_node_is_dynamic(node) && voters > 1) voters--;
    const struct check_log_entry *entry = check_log_entry(log, index);
    uint32_t disks = 0;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        disks += entry->synced_terms[i] == store_term_at(store, index);
    }
    if (disks > voters / 2) return;
    sim_fail(sim, "n%u applied entry %llu, which only %u of %u voters have synced",
             node->number + 1, (unsigned long long)index, disks, voters);
}
