/* The judge foresees the memory limit and the quorum that a plan leads to. */
#include "node/sharding/control/placement_judge.h"

#include "storage/base/limits.h"
#include "tests/test.h"

#define LIMIT (160ull * MIB) /* Eviction begins at 150 MiB. */

static struct placement before, after;

static void open_cluster(uint32_t node_count)
{
    placement_init(&before, node_count, 3, 0);
    for (uint32_t i = 0; i < node_count; i++)
        before.nodes[i] = (struct placement_node){.is_up = true,
                                                  .capacity = {.memory_size = 1024 * MIB,
                                                               .index_size_max = LIMIT,
                                                               .disk_size = INT32_MAX,
                                                               .file_count = 1000}};
}

/* Returns the subjects of a harmful problem, and closes both states. */
static uint64_t harmed(enum placement_problem_kind kind)
{
    struct placement_verdict verdict = {0};
    placement_judge(&before, &after, &verdict);
    placement_close(&before);
    placement_close(&after);
    return verdict.problems[PLACEMENT_HARMFUL][kind].subjects;
}

TEST(placement_limits, a_promotion_is_harmful_only_if_it_shrinks_the_data)
{
    static const struct {
        uint64_t index_mib, limit_mib;
        bool evicts, is_harmful;
    } cases[] = {{75, 80, true, false},  {76, 80, true, true},    {80, 80, false, false},
                 {81, 80, false, true},  {155, 160, true, false}, {150, 159, true, false},
                 {150, 150, true, true}, {165, 160, false, false}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        open_cluster(3);
        before.evicts = cases[i].evicts;
        before.shards[0].index_size = cases[i].index_mib * MIB;
        /* Another small member, which waits for its vote too, excuses nothing. */
        before.nodes[1].is_standby = true;
        before.nodes[1].capacity.index_size_max = cases[i].limit_mib * MIB;
        before.nodes[2] = before.nodes[1];
        placement_copy(&before, &after);
        before.nodes[2].is_learner = true;
        EXPECT_EQ(harmed(PROBLEM_MEMORY), cases[i].is_harmful ? 4 : 0);
    }
}

TEST(placement_limits, a_shard_that_has_outgrown_a_dead_node_evicts_nothing_elsewhere)
{
    for (uint64_t limit = 100; limit <= 120; limit += 20) {
        open_cluster(4);
        before.evicts = true;
        before.shards[1] = (struct placement_shard){
            .exists = true, .replica_count = 3, .replicas = {0, 1, 2}, .index_size = 105 * MIB};
        before.nodes[2].is_up = false;
        before.nodes[2].capacity.index_size_max = 100 * MIB;
        before.nodes[3].capacity.index_size_max = limit * MIB;
        struct placement_step step;
        EXPECT_EQ(placement_replace(&before, 1, 2, &step), PLACEMENT_STEP);
        placement_copy(&before, &after);
        placement_apply(&after, &step);
        EXPECT_EQ(harmed(PROBLEM_MEMORY), limit == 100 ? 8 : 0);
    }
}

TEST(placement_limits, a_removal_is_harmful_if_a_quorum_then_needs_an_impaired_node)
{
    static const struct {
        uint32_t node_count, impaired, harmed;
    } cases[] = {{3, 2, 2}, {3, 1, 0}, {3, 7, 0}, {2, 2, 2}, {4, 2, 0}, {5, 2, 0}, {5, 6, 6}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        open_cluster(cases[i].node_count);
        for (uint32_t node = 0; node < before.node_count; node++)
            before.nodes[node].is_impaired = (cases[i].impaired >> node & 1) != 0;
        placement_copy(&before, &after);
        placement_remove_node(&after, 0);
        EXPECT_EQ(harmed(PROBLEM_IMPAIRED), cases[i].harmed);
    }
}
