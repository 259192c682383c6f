/* A leader counts the other shards of every member's node toward the limits of the index. */
#include "tests/node/trio.h"

#include "node/engine/shard.h"
#include "node/runtime/context.h"

static struct trio trio;

static void begin(void)
{
    trio_open(&trio);
    for (int at = 0; at < NODES; at++) trio.members[at].config.memory_size = 1024 * MIB;
    trio.members[2].config.memory_size *= 2;
    trio_run(&trio, 1100);
}

/* The report must not wait for the next regular VITALS frame. */
static char set_beside(int at, uint64_t other_size)
{
    trio.members[at].config.other_index_size = other_size;
    trio_run(&trio, 150);
    return trio_ask(&trio, 0, "APPEND key 12345678\r\n", 20)[0];
}

TEST(memory_shards, the_fullest_node_decides)
{
    begin();
    for (int at = 0; at < NODES; at++) {
        const uint64_t limit = config_index_limit(trio.members[at].config.memory_size);
        EXPECT_EQ(set_beside(at, limit - 8 * MIB), ':');
        EXPECT_EQ(set_beside(at, limit), '-');
        EXPECT_TRUE(memory_is_full(trio.members[0].core->shard));
        EXPECT_EQ(set_beside(at, 0), ':');
    }
    trio_close(&trio);
}

TEST(memory_shards, max_index_memory_applies_to_each_node)
{
    begin();
    for (int at = 0; at < NODES; at++) trio.members[at].config.max_index_memory = 10 * MIB;
    for (int at = 0; at < NODES; at++) {
        EXPECT_EQ(set_beside(at, 10 * MIB), '-');
        EXPECT_EQ(set_beside(at, 9 * MIB), ':');
    }
    trio_close(&trio);
}
