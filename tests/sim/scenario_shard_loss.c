/* Forced removal of a shard at each stage of a migration. */
#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "tests/sim/scenario_shard.h"

#define STEP_US 10u
#define KEPT "$1\r\n1\r\n"
#define NIL "$-1\r\n"

enum { SOURCE = 1, TARGET = 2 }; /* Each has its only replica on the node with that number. */

static void step(struct sim *sim)
{
    sim_run_until(sim, sim->now + STEP_US);
    scenario_healthy(sim);
    EXPECT_LE(sim->now, 100 * SIM_SECOND);
}

/* Runs until @shard has committed @state in a migration of database 0. */
static struct sim *migrate_until(uint32_t nodes, uint32_t shard, enum migration_state state)
{
    struct sim *sim = scenario_shard_begin(nodes, 1, state);
    sim->net.delay_rare = 0;
    scenario_shard_run(sim, "ADD REPLICAS n2");
    scenario_shard_run(sim, "ADD REPLICAS n3");
    scenario_shard_run(sim, "MOVE 0 1");
    scenario_set(sim, NOBODY, "key", 1);
    EXPECT_LE(1, scenario_shard_submit(sim, "MOVE 0 2"));
    while (sim->shards[shard].owner.migration.state != state) step(sim);
    return sim;
}

/* The checkers forget the slots and revisions of the lost shard. */
static void lose(struct sim *sim, uint32_t shard)
{
    sim_crash(sim, shard, false);
    sim->shards[shard].owner.states[0].record = (struct ownership_record){0};
    sim->owners.released_revision = 0;
}

static void force_removal(struct sim *sim, const char *arguments, const char *value)
{
    sim_run_for(sim, 5000);
    scenario_shard_run(sim, arguments);
    EXPECT_TEXT(scenario_ask(sim, 0, "GET key"), value);
    scenario_set(sim, 0, "key", 2);
    scenario_shard_run(sim, "MOVE 0 0");
    EXPECT_EQ(scenario_get(sim, 0, "key"), 2);
    scenario_healthy(sim);
}

TEST(shard_loss, source_keeps_its_keys_when_the_target_is_lost)
{
    for (uint32_t state = MIGRATION_OUTGOING; state <= MIGRATION_RELEASED; state++) {
        struct sim *sim = migrate_until(3, SOURCE, state);
        lose(sim, TARGET);
        force_removal(sim, "REMOVE 2 FORCE", KEPT);
        sim_destroy(sim);
    }
}

TEST(shard_loss, target_keeps_only_a_copy_that_it_owns)
{
    for (uint32_t state = MIGRATION_INCOMING; state <= MIGRATION_OWNED; state++) {
        struct sim *sim = migrate_until(3, TARGET, state);
        lose(sim, SOURCE);
        force_removal(sim, "REMOVE 1 FORCE", state == MIGRATION_OWNED ? KEPT : NIL);
        sim_destroy(sim);
    }
}

TEST(shard_loss, both_shards_of_a_migration_are_lost)
{
    struct sim *sim = migrate_until(5, TARGET, MIGRATION_INCOMING);
    lose(sim, SOURCE);
    lose(sim, TARGET);
    sim_run_for(sim, 5000);
    EXPECT_LE(1, scenario_shard_submit(sim, "REMOVE 1 FORCE"));
    force_removal(sim, "REMOVE 2 FORCE", NIL);
    EXPECT_EQ(sim_shard_map(sim)->shards[SOURCE].state, SHARD_ABSENT);
    sim_destroy(sim);
}

TEST(shard_loss, returning_replica_does_not_serve_before_its_node_has_the_new_map)
{
    struct sim *sim = migrate_until(3, TARGET, MIGRATION_INCOMING);
    lose(sim, SOURCE);
    force_removal(sim, "REMOVE 1 FORCE", NIL);
    sim_freeze(sim, 0, 2000);
    sim_freeze(sim, TARGET, 2000);
    EXPECT_TRUE(sim_start(sim, SOURCE));
    sim_run_for(sim, 500);
    EXPECT_TRUE(sim_shard_leader(sim, SOURCE) != NULL);
    EXPECT_NE(sim_ask(sim, SOURCE, 1000, "GET key")[0], '$');
    sim_run_for(sim, 3000);
    EXPECT_TEXT(sim_ask(sim, SOURCE, 1000, "GET key"), "$1\r\n2\r\n");
    EXPECT_FALSE(sim_core(sim, SOURCE, SOURCE)->host.has_directory);
    sim_destroy(sim);
}

/* Returns a node other than SOURCE whose replica of that shard has a key, or NOBODY. */
static uint32_t find_copy(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const struct core *core = sim_core(sim, SOURCE, i)->core;
        if (i != SOURCE && core != NULL && keydir_visible(store_keys(core->shard->store)) > 0)
            return i;
    }
    return NOBODY;
}

TEST(shard_loss, removal_is_rejected_while_a_joining_replica_is_loading)
{
    struct sim *sim = scenario_shard_begin(3, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n2");
    scenario_shard_run(sim, "MOVE 0 1");
    scenario_set(sim, NOBODY, "key", 1);
    EXPECT_LE(1, scenario_shard_submit(sim, "REBALANCE"));
    while (find_copy(sim) == NOBODY) step(sim);
    const uint32_t node = find_copy(sim);
    struct sim_node *replica = sim_core(sim, SOURCE, node);
    sim_crash(sim, SOURCE, false);
    sim_crash(sim, node, false);
    EXPECT_TRUE(sim_start(sim, node));
    while (!replica->host.is_running) step(sim);
    replica->life++; /* Cancels the event that would complete the start. */
    sim_run_for(sim, 5000);
    EXPECT_TRUE(replica->core == NULL);
    EXPECT_EQ(sim_shard_map(sim)->shards[SOURCE].members[1].state, SHARD_REPLICA_JOINING);
    EXPECT_TRUE(
        strstr(sim_ask(sim, node, 5000, "KV.SHARD REMOVE 1 FORCE"), "still has a replica") != NULL);
    sim_destroy(sim);
}

/* Leaves two of five nodes, which is no quorum of shard 0. SOURCE starts with an old map. */
static void return_without_quorum(struct sim *sim)
{
    sim_run_for(sim, 1000);
    for (uint32_t i = TARGET; i < 5; i++) sim_crash(sim, i, false);
    sim_run_for(sim, 5000);
    EXPECT_TRUE(sim_start(sim, SOURCE));
    sim_run_for(sim, 10000);
    EXPECT_TRUE(sim_shard_leader(sim, SOURCE) != NULL);
    EXPECT_TRUE(sim->nodes[SOURCE].core->sharding->map->version < sim_shard_map(sim)->version);
}

TEST(shard_loss, node_with_an_old_map_serves_a_shard_that_the_newest_map_lists)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n2");
    scenario_shard_run(sim, "MOVE 0 1");
    scenario_set(sim, NOBODY, "key", 1);
    sim_run_for(sim, 1000);
    sim_crash(sim, SOURCE, false);
    scenario_shard_run(sim, "ADD REPLICAS n1");
    return_without_quorum(sim);
    EXPECT_TEXT(sim_ask(sim, SOURCE, 1000, "GET key"), KEPT);
    sim_destroy(sim);
}

TEST(shard_loss, node_with_an_old_map_does_not_serve_a_lost_shard_even_if_its_id_is_reused)
{
    for (uint32_t is_reused = 0; is_reused < 2; is_reused++) {
        struct sim *sim = migrate_until(5, TARGET, MIGRATION_INCOMING);
        lose(sim, SOURCE);
        force_removal(sim, "REMOVE 1 FORCE", NIL);
        if (is_reused) scenario_shard_run(sim, "ADD REPLICAS n1");
        return_without_quorum(sim);
        EXPECT_NE(sim_ask(sim, SOURCE, 1000, "GET key")[0], '$');
        EXPECT_EQ(shard_status_leader(sim->nodes[SOURCE].core, SOURCE), 0);
        sim_destroy(sim);
    }
}

TEST(shard_loss, removal_warns_that_the_database_of_a_replaced_split_stays_split)
{
    struct sim *sim = scenario_shard_begin(3, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n2");
    EXPECT_LE(1, scenario_shard_submit(sim, "SPLIT 3"));
    while (!sim_shard_map(sim)->is_split[3]) step(sim);
    lose(sim, SOURCE);
    sim_run_for(sim, 5000);
    const char *reply = scenario_ask(sim, NOBODY, "KV.SHARD REMOVE 1 FORCE");
    EXPECT_TRUE(strstr(reply, "`kvctl database merge 3 SHARD`") != NULL);
    scenario_shard_wait(sim, sim_shard_number(reply, "operation"));
    EXPECT_TRUE(sim_shard_map(sim)->is_split[3]);
    scenario_shard_run(sim, "MERGE 3 0");
    EXPECT_FALSE(sim_shard_map(sim)->is_split[3]);
    sim_destroy(sim);
}
