/* Replicas that do not fit in their node (node/engine/memory/ceiling.h). Database N is in shard N. */
#include "node/engine/memory/ceiling.h"
#include "node/sharding/control/control_inner.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u
#define SMALL 2u /* The node with little memory. */
#define SMALL_SIZE (8u * MIB)
#define KEY_COUNT 2000u /* Of 1,000 bytes, which is more than that node holds. */

#define AWAIT(sim, condition)                                                                      \
    for (uint32_t waited_ms = 0; !(condition); waited_ms += 50) {                                  \
        EXPECT_LT(waited_ms, 60000);                                                               \
        sim_run_for(sim, 50);                                                                      \
        scenario_healthy(sim);                                                                     \
    }

static struct sim *begin(uint64_t seed, uint64_t retention_size)
{
    struct sim *sim = scenario_begin(NODES, NODES, seed);
    for (uint32_t i = 0; i < NODES; i++) {
        sim->nodes[i].config.retention_size = retention_size;
        sim->nodes[i].config.autopilot = CONFIG_AUTOPILOT_OFF;
    }
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "MOVE 1 1");
    scenario_shard_run(sim, "MOVE 2 2");
    return sim;
}

static void call_in(struct sim *sim, uint32_t node, uint32_t database, const char *line)
{
    char select[16];
    struct sim_session *session = scenario_connect(sim, node);
    (void)snprintf(select, sizeof select, "SELECT %u", database);
    EXPECT_TEXT(scenario_call(session, select), "+OK\r\n");
    for (uint32_t i = 0; scenario_call(session, line)[0] == '-'; i++) {
        EXPECT_LT(i, 100);
        sim_run_for(sim, 200);
    }
    sim_session_close(session);
}

static void fill(struct sim *sim, uint32_t database, uint32_t count)
{
    char line[160];
    for (uint32_t first = 0; first < count; first += 20) {
        (void)snprintf(
            line, sizeof line,
            "EVAL \"for i = %u, %u do redis.call('SET', string.rep('k', 1000) .. i, 1) end\" 0",
            first, first + 19);
        call_in(sim, 0, database, line);
    }
}

/* The leaders do not learn of the lower limit before the node returns. */
static void restart_small(struct sim *sim)
{
    sim->nodes[SMALL].config.memory_size = SMALL_SIZE;
    sim->nodes[SMALL].config.heap_size_max = UINT64_MAX / 2;
    EXPECT_TRUE(sim_start(sim, SMALL));
}

static const struct ceiling_replica *replica_of(struct sim *sim, uint32_t shard)
{
    return &sim->nodes[SMALL].net.ceiling->replicas[shard];
}

static bool reports_no_room(struct sim *sim, uint32_t shard)
{
    const uint64_t id = sim->nodes[SMALL].core->sharding->node_id;
    const struct gossip_node *report = control_status_of(sim->nodes[0].core, id);
    return report != NULL && (report->replicas[shard].flags & GOSSIP_NO_ROOM) != 0;
}

static bool is_current(struct sim *sim, uint32_t shard)
{
    struct core *core = sim_core(sim, shard, SMALL)->core;
    return core != NULL && store_applied_index(core_store(core)) ==
                               store_applied_index(core_store(sim_core(sim, shard, 0)->core));
}

static void end_with_more_memory(struct sim *sim)
{
    sim->nodes[SMALL].config.memory_size = 1024 * MIB;
    AWAIT(sim, is_current(sim, 1) && is_current(sim, 2) && !reports_no_room(sim, 1))
    scenario_end(sim);
}

TEST(ceiling, a_replica_that_outgrows_its_node_stops_alone_and_returns)
{
    for (uint32_t has_log = 0; has_log < 2; has_log++) {
        char health[256];
        struct sim *sim = begin(1, has_log ? 64 * MIB : 64 * KIB);
        sim_crash(sim, SMALL, false);
        fill(sim, 1, KEY_COUNT);
        restart_small(sim);
        AWAIT(sim, reports_no_room(sim, 1))
        EXPECT_EQ(replica_of(sim, 1)->stop, has_log ? CEILING_OUTGROWN : CEILING_TOO_BIG);
        EXPECT_TRUE(sim_core(sim, 1, SMALL)->core == NULL);
        EXPECT_TRUE(ceiling_describe(sim->nodes[SMALL].core, 1, health, sizeof health));
        call_in(sim, SMALL, 2, "SET a b");
        call_in(sim, SMALL, 1, "DBSIZE");
        AWAIT(sim, is_current(sim, 2))

        sim_crash(sim, SMALL, false);
        restart_small(sim);
        sim_run_for(sim, 1000);
        AWAIT(sim, reports_no_room(sim, 1))
        end_with_more_memory(sim);
    }
}

TEST(ceiling, a_replica_that_the_quorum_needs_is_paused_instead)
{
    struct sim *sim = begin(2, 64 * MIB);
    sim_crash(sim, SMALL, false);
    fill(sim, 1, KEY_COUNT);
    sim_crash(sim, 1, false);
    restart_small(sim);
    AWAIT(sim, replica_of(sim, 1)->pause == CEILING_STUCK)
    sim_run_for(sim, 20000);
    EXPECT_EQ(replica_of(sim, 1)->stop, CEILING_NOT_STOPPED);
    EXPECT_LT(ceiling_total_size(sim->nodes[SMALL].net.ceiling), 2 * MIB);
    call_in(sim, SMALL, 1, "EVAL \"redis.call('DEL', string.rep('k', 1000) .. 1)\" 0");

    /* It is stopped while it can be spared, and started again when it cannot. */
    EXPECT_TRUE(sim_start(sim, 1));
    AWAIT(sim, reports_no_room(sim, 1))
    sim_crash(sim, 1, false);
    call_in(sim, 0, 1, "EVAL \"redis.call('DEL', string.rep('k', 1000) .. 2)\" 0");
    EXPECT_TRUE(sim_start(sim, 1));
    end_with_more_memory(sim);
}

TEST(ceiling, shards_that_took_turns_catch_up_in_step)
{
    struct sim *sim = begin(3, 64 * MIB);
    sim_crash(sim, SMALL, false);
    for (uint32_t i = 0; i < 3; i++) fill(sim, 1, 900);
    call_in(sim, 0, 1, "FLUSHDB");
    fill(sim, 2, 900);
    sim_run_for(sim, 2000);
    restart_small(sim);
    AWAIT(sim, is_current(sim, 1) && is_current(sim, 2))
    EXPECT_EQ(replica_of(sim, 1)->retry_size + replica_of(sim, 2)->retry_size, 0);
    end_with_more_memory(sim);
}

TEST(ceiling, shard_0_stops_another_replica_to_load_its_snapshot)
{
    struct sim *sim = begin(4, 64 * KIB);
    fill(sim, 1, 900);
    AWAIT(sim, is_current(sim, 1))
    sim_crash(sim, SMALL, false);
    fill(sim, 0, 900);
    restart_small(sim);
    AWAIT(sim, reports_no_room(sim, 1) && is_current(sim, 0))
    end_with_more_memory(sim);
}

TEST(ceiling, a_joining_replica_is_stopped_before_a_larger_voter)
{
    static struct ceiling ceiling = {.sizes = {9, 5, 1, 7},
                                     .replicas = {[1].is_voter = true, [3].is_voter = true}};
    EXPECT_EQ(ceiling_choose_victim(&ceiling, UINT64_MAX), 2);
    ceiling.replicas[2].stop = CEILING_OUTGROWN;
    EXPECT_EQ(ceiling_choose_victim(&ceiling, UINT64_MAX), 3);
    EXPECT_EQ(ceiling_choose_victim(&ceiling, 1), 0);
}
