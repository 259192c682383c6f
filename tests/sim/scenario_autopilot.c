/* Scenarios of the autopilot and of the capacity checks. */
#include "node/replication/bus/shard_status.h"
#include "node/replication/membership/autopilot_state.h"
#include "node/replication/membership/conf_change.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "raft/replica.h"
#include "tests/sim/scenario_shard.h"

#define DEAD_AFTER_MS 4000u
#define ACT_MS 40000u   /* More than any repair needs. */
#define STILL_MS 12000u /* More than dead-after and the settling time together. */

static void enable(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->node_count; i++) {
        sim->nodes[i].config.autopilot = CONFIG_AUTOPILOT_ON;
        sim->nodes[i].config.dead_after_ms = DEAD_AFTER_MS;
    }
}

/* Database 0 is in the added shards. */
static struct sim *begin(uint32_t nodes, uint32_t shards, const char *zones)
{
    struct sim *sim = scenario_shard_begin(nodes, 1, 1);
    for (uint32_t i = 0; zones[i] != 0; i++) sim->nodes[i].config.zone[0] = zones[i];
    for (uint32_t i = 0; i < shards; i++) scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, shards > 1 ? "SPLIT 0 SHARDS 1,2" : "MOVE 0 1");
    enable(sim);
    return sim;
}

static struct core *controller(struct sim *sim)
{
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    return sim->nodes[sim_leader(sim)].core;
}

static uint64_t action_count(struct sim *sim)
{
    struct autopilot_action actions[AUTOPILOT_ACTIONS_MAX];
    const uint32_t count = autopilot_state_actions(controller(sim), actions);
    return count > 0 ? actions[count - 1].number : 0;
}

static bool lists(struct sim *sim, const char *text)
{
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    return strstr(sim_ask(sim, sim_leader(sim), 2000, "KV.SHARD LIST"), text) != NULL;
}

/* Waits until KV.SHARD LIST contains @text. */
static void await_text(struct sim *sim, const char *text)
{
    for (uint32_t ms = 0; ms < ACT_MS && !lists(sim, text); ms += 200) sim_run_for(sim, 200);
    scenario_healthy(sim);
    if (!lists(sim, text))
        EXPECT_TEXT(strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), "\"autopilot\""), text);
}

static bool has_finding(struct sim *sim, const char *code)
{
    return strstr(sim_ask(sim, sim_leader(sim), 2000, "KV.DOCTOR"), code) != NULL;
}

static void await_idle(struct sim *sim)
{
    sim_run_for(sim, 2500);
    await_text(sim, "\"status\":\"nothing to do");
}

static void expect_still(struct sim *sim)
{
    const uint64_t count = action_count(sim);
    sim_run_for(sim, STILL_MS);
    EXPECT_EQ(action_count(sim), count);
}

static uint32_t replica_count(struct sim *sim, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t id = 1; sim_core(sim, id, node) != NULL; id++)
        count += sim_core(sim, id, node)->host.has_directory;
    return count;
}

static uint32_t leader_count(struct sim *sim, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t id = 0; sim_core(sim, id, 0) != NULL; id++)
        count += sim_shard_leader(sim, id) != NULL && sim_shard_leader(sim, id)->number == node;
    return count;
}

/* Counts the voters of @shard, all of which must be running. */
static uint32_t voter_count(struct sim *sim, uint32_t shard)
{
    struct replica_member members[SHARD_NODES_MAX];
    struct core *leader = sim_shard_leader(sim, shard)->core;
    const uint32_t count = replica_members(core_replica(leader), members, SHARD_NODES_MAX);
    uint32_t voters = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!members[i].is_voter) continue;
        EXPECT_TRUE(members[i].id == leader->peers->self.node_id ||
                    peers_find(leader->peers, members[i].id)->is_connected);
        voters++;
    }
    return voters;
}

/* Returns a node that has a replica of shard 1, other than the controller. */
static uint32_t some_replica(struct sim *sim)
{
    uint32_t node = 0;
    while (sim_core(sim, 1, node)->core == NULL || node == sim_leader(sim)) node++;
    return node;
}

static const char *ask(struct sim *sim, const char *format, uint32_t node)
{
    char line[96];
    (void)snprintf(line, sizeof line, "%s n%u", format, node + 1);
    return sim_ask(sim, sim_leader(sim), 2000, line);
}

/* Writes to both shards for @ms. Each write must succeed within a few election timeouts. */
static void write_for(struct sim *sim, uint32_t ms, uint64_t *value)
{
    for (const uint64_t end = sim->now + (uint64_t)ms * SIM_MS; sim->now < end;
         sim_run_for(sim, 100)) {
        const uint64_t start = sim->now;
        char line[64];
        uint32_t node = 0;
        while (sim->nodes[node].core == NULL) node++;
        ++*value;
        for (const char *key = "ab"; *key != 0; key++) {
            (void)snprintf(line, sizeof line, "SET %c %llu", *key, (unsigned long long)*value);
            while (strcmp(sim_ask(sim, node, 1000, line), "+OK\r\n") != 0)
                EXPECT_LT(sim->now - start, 1500 * SIM_MS);
        }
        EXPECT_LT(sim->now - start, 1500 * SIM_MS);
    }
}

TEST(autopilot, nodes_die_one_after_another_and_writes_go_on)
{
    static const uint32_t voters[] = {6, 5, 4, 3};
    struct sim *sim = begin(7, 2, "");
    uint64_t value = 0;
    await_idle(sim);
    for (uint32_t round = 0; round < 4; round++) {
        const uint32_t victim = sim_shard_leader(sim, round % 3)->number;
        sim_crash(sim, victim, true);
        write_for(sim, 12000, &value);
        for (uint32_t ms = 0; !lists(sim, "\"status\":\"nothing to do"); ms += 1000) {
            EXPECT_LT(ms, ACT_MS);
            write_for(sim, 1000, &value);
        }
        EXPECT_EQ(voter_count(sim, 0), voters[round]);
        EXPECT_EQ(voter_count(sim, 1), 3);
        EXPECT_EQ(voter_count(sim, 2), 3);
        EXPECT_TRUE(lists(sim, "\"fault_tolerance\":1"));
        EXPECT_EQ(scenario_get(sim, NOBODY, "a"), value);
        EXPECT_EQ(scenario_get(sim, NOBODY, "b"), value);
    }
    EXPECT_EQ(sim_shard_map(sim)->shards[0].replica_count, 7);
    for (uint32_t i = 0; i < 7; i++)
        if (sim->nodes[i].core == NULL) EXPECT_TRUE(sim_start(sim, i));
    await_idle(sim);
    for (uint32_t i = 0; i < 7; i++) EXPECT_LT(replica_count(sim, i), 2);
    EXPECT_EQ(voter_count(sim, 0), 7);
    expect_still(sim);
    scenario_end(sim);
}

TEST(autopilot, a_replica_is_rebuilt_in_its_zone_and_not_before_dead_after)
{
    struct sim *sim = begin(6, 1, "abcabc");
    await_idle(sim);
    EXPECT_EQ(voter_count(sim, 0), 6);
    const uint32_t victim = some_replica(sim);
    const uint64_t count = action_count(sim);
    sim_crash(sim, victim, false);
    sim_run_for(sim, DEAD_AFTER_MS - 1100);
    EXPECT_EQ(action_count(sim), count);
    await_text(sim, "is dead");
    await_idle(sim);
    EXPECT_EQ(replica_count(sim, (victim + 3) % 6), 1);
    EXPECT_TRUE(sim_start(sim, victim));
    await_idle(sim);
    EXPECT_EQ(replica_count(sim, victim), 0);
    scenario_end(sim);
}

TEST(autopilot, leaders_spread_after_a_rolling_restart)
{
    struct sim *sim = begin(3, 5, "");
    for (uint32_t i = 0; i < 3; i++) {
        sim_crash(sim, i, false);
        sim_run_for(sim, 1200);
        EXPECT_TRUE(sim_start(sim, i));
        sim_run_for(sim, 1200);
    }
    EXPECT_EQ(leader_count(sim, 2), 0);
    EXPECT_EQ(action_count(sim), 0);
    await_idle(sim);
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(leader_count(sim, i), 2);
    expect_still(sim);
    scenario_end(sim);
}

TEST(autopilot, it_keeps_the_choices_of_an_operator_until_a_rebalance)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    const uint32_t chosen = sim_shard_leader(sim, 1)->number;
    const uint32_t other = sim_shard_leader(sim, 2)->number;
    struct sim_session *session = scenario_connect(sim, other);
    char line[32];
    (void)snprintf(line, sizeof line, "KV.TRANSFER n%u", chosen + 1);
    EXPECT_TEXT(scenario_call(session, "KV.ROUTE 2"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(session, line), "+OK\r\n");
    sim_run_for(sim, 2000);
    sim_crash(sim, other, false); /* The choice outlasts the node that knew of it. */
    EXPECT_TRUE(sim_start(sim, other));
    enable(sim);
    await_idle(sim);
    EXPECT_EQ(sim_shard_leader(sim, 2)->number, chosen);
    EXPECT_NE(sim_shard_leader(sim, 1)->number, chosen);
    EXPECT_EQ(replica_count(sim, 3) + replica_count(sim, 4), 0);
    EXPECT_TRUE(lists(sim, "until `kvctl rebalance`"));
    scenario_shard_run(sim, "REBALANCE");
    await_idle(sim);
    EXPECT_FALSE(lists(sim, "until `kvctl rebalance`"));
    scenario_end(sim);
}

/* Crashes one of four voters, and returns it once it is a standby. */
static uint32_t make_standby(struct sim *sim, struct conf_change *row)
{
    await_idle(sim);
    expect_still(sim);
    EXPECT_EQ(voter_count(sim, 0), 4);

    const uint32_t victim = some_replica(sim);
    const uint64_t id = sim->nodes[victim].core->peers->self.node_id;
    sim_crash(sim, victim, false);
    await_text(sim, "a standby of shard 0, because it is dead");
    await_idle(sim);
    EXPECT_EQ(voter_count(sim, 0), 3);
    EXPECT_TRUE(conf_change_find(controller(sim), id, row));
    EXPECT_TRUE(row->is_standby);
    return victim;
}

TEST(autopilot, only_a_dead_voter_is_demoted_and_it_votes_again_even_in_a_pause)
{
    struct conf_change row;
    struct sim *sim = begin(4, 1, "");
    const uint32_t standby = make_standby(sim, &row);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.SHARD PAUSE"), "+OK\r\n");
    EXPECT_TRUE(sim_start(sim, standby));
    expect_still(sim);
    EXPECT_EQ(voter_count(sim, 0), 4);
    EXPECT_TRUE(conf_change_find(controller(sim), row.id, &row));
    EXPECT_FALSE(row.is_standby);

    EXPECT_TEXT(ask(sim, "KV.TRANSFER", standby), "+OK\r\n");
    sim_run_for(sim, 2000);
    EXPECT_EQ(sim_leader(sim), standby);
    scenario_end(sim);
}

TEST(autopilot, the_return_of_a_standby_does_not_overwrite_its_removal)
{
    struct conf_change row;
    struct sim *sim = begin(4, 1, "");
    (void)make_standby(sim, &row); /* The row identifies it. */
    struct core *core = controller(sim);
    struct conf_change leaving = row;
    leaving.state = CONF_CHANGE_LEAVING;
    conf_change_put(core, &leaving);
    EXPECT_FALSE(conf_change_set_standby(core, &row, false));

    sim_run_for(sim, STILL_MS);
    EXPECT_EQ(sim_shard_map(sim)->shards[0].replica_count, 3);
    scenario_healthy(sim);
    sim_destroy(sim);
}

TEST(autopilot, without_added_shards_it_does_nothing)
{
    struct sim *sim = scenario_shard_begin(4, 1, 1);
    const uint32_t victim = (sim_leader(sim) + 1) % 4;
    enable(sim);
    sim_crash(sim, victim, false);
    expect_still(sim);
    EXPECT_EQ(peers_voters(controller(sim)->peers), 4);
    EXPECT_TRUE(sim_start(sim, victim));
    scenario_end(sim);
}

TEST(autopilot, it_stays_still_in_a_mass_failure_a_partition_and_a_pause)
{
    struct sim *sim = begin(5, 1, "");
    await_idle(sim);
    const uint32_t victim = some_replica(sim);
    uint32_t spare = 0;
    while (replica_count(sim, spare) > 0 || spare == sim_leader(sim)) spare++;
    sim_crash(sim, victim, false);
    sim_crash(sim, spare, false);
    expect_still(sim);
    EXPECT_TRUE(lists(sim, "2 of 5 nodes have failed together"));
    EXPECT_TRUE(sim_start(sim, victim));
    EXPECT_TRUE(sim_start(sim, spare));
    await_idle(sim);

    sim_net_block(sim, victim, sim_leader(sim));
    sim_net_block(sim, sim_leader(sim), victim);
    expect_still(sim);
    EXPECT_TRUE(lists(sim, "disagree on whether"));
    sim_net_heal(sim);
    await_idle(sim);

    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.SHARD PAUSE"), "+OK\r\n");
    const uint32_t old = sim_leader(sim);
    sim_crash(sim, old, false); /* The pause is replicated. */
    sim_run_for(sim, 2000);
    expect_still(sim);
    EXPECT_TRUE(has_finding(sim, "autopilot_paused"));
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.SHARD RESUME"), "+OK\r\n");
    await_text(sim, "as dead");
    EXPECT_TRUE(sim_start(sim, old));
    await_idle(sim);
    scenario_end(sim);
}

TEST(autopilot, leaders_leave_a_slow_disk)
{
    struct sim *sim = begin(3, 2, "");
    await_idle(sim);
    const uint32_t slow = sim_shard_leader(sim, 1)->number;
    for (uint32_t id = 0; id < 3; id++) {
        sim_core(sim, id, slow)->disk.latency_min = 60 * SIM_MS;
        sim_core(sim, id, slow)->disk.latency_max = 80 * SIM_MS;
    }
    uint64_t value = 0;
    write_for(sim, 3000, &value);
    EXPECT_EQ(leader_count(sim, slow), 1);
    write_for(sim, 12000, &value);
    /* Balancing does not bring them back. */
    for (uint32_t i = 0; i < 100; i++) {
        EXPECT_EQ(leader_count(sim, slow), 0);
        write_for(sim, 250, &value);
    }
    scenario_end(sim);
}

/* Adds 180 KB of keys. */
static void fill(struct sim *sim)
{
    char line[3100];
    for (uint32_t i = 0; i < 60; i++) {
        (void)snprintf(line, sizeof line, "SET %03000u 1", i);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, line), "+OK\r\n");
    }
}

/* Returns a cluster whose shard 1 on n1 to n3 is too large for n4 and n5. */
static struct sim *begin_unequal(void)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    scenario_shard_run(sim, "MOVE 0 1");
    fill(sim);
    sim->nodes[3].config.max_index_memory = sim->nodes[4].config.max_index_memory = 100 * KIB;
    sim_run_for(sim, 2500);
    return sim;
}

TEST(capacity, plans_that_do_not_fit_are_rejected_with_the_shortage)
{
    struct sim *sim = begin_unequal();
    const uint32_t leader = sim_leader(sim);
    EXPECT_TRUE(strstr(ask(sim, "KV.MEMBER REMOVE", 2),
                       "no_room the replica of shard 1 does not fit on another node: n") != NULL);
    EXPECT_TRUE(strstr(ask(sim, "KV.SHARD PLAN SHRINK", 2), "REFUSED no_room") != NULL);
    EXPECT_TRUE(strstr(sim_ask(sim, leader, 2000, "KV.SHARD MOVE 0 0 DRYRUN"),
                       "lacks 1 MiB of memory for its index") != NULL);
    EXPECT_TRUE(strstr(sim_ask(sim, leader, 2000, "KV.SHARD REMOVE 1"), "REFUSED no_room") != NULL);
    sim->nodes[3].net.spare_file_count = 4;
    sim_run_for(sim, 4000);
    EXPECT_TRUE(strstr(sim_ask(sim, leader, 2000, "KV.SHARD ADD REPLICAS n4"),
                       "n4 lacks 20 file descriptors") != NULL);
    EXPECT_TRUE(has_finding(sim, "no_spare_capacity"));
    sim->nodes[4].config.max_index_memory = 0;
    sim_run_for(sim, 6000);
    EXPECT_FALSE(has_finding(sim, "no_spare_capacity"));
    EXPECT_EQ(ask(sim, "KV.MEMBER REMOVE", 2)[0], '*');
    sim_run_for(sim, STILL_MS);
    EXPECT_EQ(replica_count(sim, 3), 0);
    EXPECT_EQ(replica_count(sim, 4), 1);
    scenario_healthy(sim);
    sim_destroy(sim);
}

TEST(capacity, the_autopilot_waits_for_a_node_with_room)
{
    struct sim *sim = begin_unequal();
    enable(sim);
    sim_crash(sim, 2, false);
    await_text(sim, "wait for a node to take the replica of shard 1: n3 is dead, and n");
    EXPECT_EQ(replica_count(sim, 3) + replica_count(sim, 4), 0);
    sim->nodes[4].config.max_index_memory = 0;
    await_idle(sim);
    EXPECT_EQ(voter_count(sim, 1), 3);
    EXPECT_EQ(replica_count(sim, 4), 1);
    EXPECT_TRUE(sim_start(sim, 2));
    await_idle(sim);
    scenario_end(sim);
}

/* Shard 0 is almost empty, and the free space is above the minimum of eight segments. */
TEST(capacity, the_warning_of_a_nearly_full_disk_counts_all_shards)
{
    static char line[16 * KIB];
    struct sim *sim = begin(3, 1, "");
    for (uint32_t i = 0; i < 300; i++) {
        const int size = snprintf(line, sizeof line, "SET %03u ", i);
        scenario_noise(line + size, sizeof line - sizeof "SET 000 ", i + 1);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, line), "+OK\r\n");
    }
    sim_run_for(sim, 5000);

    /* Each simulated shard has its own disk. Doctor reads the free space of the first. */
    struct sim_disk *disk = &sim->nodes[0].disk;
    const uint64_t data_size = sim_disk_used(disk) + sim_disk_used(&sim_core(sim, 1, 0)->disk);
    EXPECT_LT(8 * sim->nodes[0].config.segment_size, data_size / 7);
    disk->capacity = sim_disk_used(disk) + data_size / 4;
    sim_run_for(sim, 5000);
    EXPECT_FALSE(has_finding(sim, "disk_nearly_full"));
    disk->capacity = sim_disk_used(disk) + data_size / 7;
    sim_run_for(sim, 5000);
    EXPECT_TRUE(has_finding(sim, "disk_nearly_full"));
    disk->capacity = UINT64_MAX;
    scenario_end(sim);
}

TEST(capacity, the_autopilot_moves_a_replica_off_a_nearly_full_node)
{
    struct sim *sim = begin(4, 1, "");
    fill(sim);
    await_idle(sim);
    const uint32_t small = some_replica(sim);
    sim->nodes[small].config.max_index_memory = 150 * KIB;
    await_text(sim, "because its node is nearly full");
    await_idle(sim);
    EXPECT_EQ(replica_count(sim, small), 0);
    expect_still(sim);
    scenario_end(sim);
}
