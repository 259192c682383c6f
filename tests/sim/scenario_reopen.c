/* scenario_reopen.c - a node keeps running while one of its replicas reopens its store. */
#include "node/engine/shard.h"
#include "node/monitoring/readiness.h"
#include "node/replication/peering.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u
#define CALL_MS 2000u /* Of each step that blocks: closing the store, and loading it. */
#define ONE "$1\r\n1\r\n"
#define TWO "$1\r\n2\r\n"

static const struct damage_fault fault = {.kind = DAMAGE_STATE, .file = "any", .what = "test"};

static bool is_ready(struct sim *sim, uint32_t node)
{
    char reason[READINESS_REASON_SIZE];
    return readiness_is_ready(sim->nodes[node].core, reason);
}

static bool is_reopening(struct sim *sim, uint32_t node)
{
    return core_reopening(sim->nodes[node].core);
}

static void run_while(struct sim *sim, uint32_t node, bool reopens)
{
    for (uint32_t i = 0; is_reopening(sim, node) == reopens; i++) {
        EXPECT_LE(i, 20000);
        sim_run_for(sim, 1);
        scenario_healthy(sim);
    }
}

/* Database 0 is in shard 0, and database 1 in shard 1. Returns a follower of shard 0. */
static uint32_t begin(struct sim **sim, uint64_t seed)
{
    *sim = scenario_shard_begin(NODES, 2, seed);
    scenario_shard_run(*sim, "MOVE 1 1");
    scenario_set(*sim, NOBODY, "k", 1);
    sim_run_for(*sim, 500);
    return (sim_leader(*sim) + 1) % NODES;
}

/* Runs until @node has received a snapshot of shard 0, in which k is 2, and begins to reopen. */
static void send_snapshot(struct sim *sim, uint32_t node)
{
    sim_crash(sim, node, false);
    scenario_set(sim, node, "k", 2);
    scenario_fill(sim, 80);
    sim->nodes[node].disk.call_delay = CALL_MS * SIM_MS;
    EXPECT_TRUE(sim_start(sim, node));
    run_while(sim, node, false);
}

static void restart_replica(struct sim *sim, uint32_t node)
{
    sim->nodes[node].disk.call_delay = CALL_MS * SIM_MS;
    replica_restart(core_replica(sim->nodes[node].core));
    run_while(sim, node, false);
}

static void end(struct sim *sim, uint32_t node, uint64_t value)
{
    sim->nodes[node].disk.call_delay = 0;
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), value);
    scenario_end(sim);
}

TEST(reopen, the_node_serves_its_clients_but_is_not_ready)
{
    struct sim *sim;
    const uint32_t node = begin(&sim, 1);
    send_snapshot(sim, node);
    sim_run_for(sim, CALL_MS);
    struct sim_session *client = scenario_connect(sim, node);
    EXPECT_TEXT(scenario_call(client, "PING"), "+PONG\r\n");
    EXPECT_EQ(scenario_call(client, "INFO")[0], '$');
    EXPECT_TEXT(scenario_call(client, "GET k"), TWO);
    EXPECT_TEXT(scenario_call(client, "SELECT 1"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(client, "INCR n"), ":1\r\n");
    EXPECT_TRUE(is_reopening(sim, node));
    EXPECT_FALSE(is_ready(sim, node));

    run_while(sim, node, true);
    sim_run_for(sim, 3000);
    EXPECT_EQ(sim->counts.installs, 1);
    EXPECT_TRUE(is_ready(sim, node));
    end(sim, node, 2);
}

TEST(reopen, a_local_read_never_sees_the_placeholder)
{
    for (uint32_t is_local = 0; is_local < 2; is_local++) {
        struct sim *sim;
        const uint32_t node = begin(&sim, 2);
        if (is_local) sim->nodes[node].config.reads = CONFIG_READS_LOCAL;
        struct sim_session *client = scenario_connect(sim, node);
        restart_replica(sim, node);
        EXPECT_TEXT(scenario_call(client, "GET k"), ONE);
        sim_run_for(sim, 2 * CALL_MS - 500);
        sim_session_send(client, "KEYS k");
        EXPECT_TEXT(sim_session_receive(client, 300), "*1\r\n$1\r\nk\r\n");
        EXPECT_TRUE(is_reopening(sim, node));
        end(sim, node, 1);
    }
}

TEST(reopen, a_history_in_progress_waits_for_the_loaded_store)
{
    struct sim *sim = scenario_begin(NODES, NODES, 7);
    scenario_set(sim, NOBODY, "k", 1);
    scenario_fill(sim, 80);
    scenario_set(sim, NOBODY, "k", 2);
    const uint32_t node = (sim_leader(sim) + 1) % NODES;
    sim_run_for(sim, 500);
    sim_crash(sim, node, false);
    EXPECT_TRUE(sim_start(sim, node));
    sim_run_for(sim, 3000);

    sim->nodes[node].disk.cold_percent = 100;
    sim->nodes[node].disk.read_delay = 300 * SIM_MS;
    struct sim_session *client = scenario_connect(sim, node);
    sim_session_send(client, "KV.HISTORY k COUNT 1");
    EXPECT_TEXT(sim_session_receive(client, 100), "");
    sim->nodes[node].disk.call_delay = 100 * SIM_MS;
    replica_restart(core_replica(sim->nodes[node].core));
    run_while(sim, node, false);
    sim->nodes[node].disk.read_delay = 0;
    EXPECT_TRUE(strstr(sim_session_receive(client, 3000), TWO) != NULL);
    end(sim, node, 2);
}

TEST(reopen, a_blocking_pop_reaches_a_later_leader)
{
    struct sim *sim = scenario_begin(NODES, NODES, 8);
    scenario_set(sim, NOBODY, "k", 1);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "RPUSH list 2"), ":1\r\n");
    const uint32_t leader = sim_leader(sim), node = (leader + 1) % NODES;
    restart_replica(sim, node);
    sim_run_for(sim, 1500);

    /* The leader must not choose the node that is reopening, whose log is as long. */
    EXPECT_EQ(replica_transfer(core_replica(sim->nodes[leader].core), 0,
                               sim_node_now_ms(&sim->nodes[leader])),
              OK);
    sim_wake(sim, leader);
    sim_run_for(sim, 500);
    EXPECT_EQ(sim_leader(sim), (leader + 2) % NODES);
    EXPECT_TEXT(sim_ask(sim, node, 500, "BLPOP list 0"), "*2\r\n$4\r\nlist\r\n" TWO);
    EXPECT_TRUE(is_reopening(sim, node));
    end(sim, node, 1);
}

TEST(reopen, the_quorum_cannot_be_left_to_it)
{
    char line[64];
    struct sim *sim = scenario_begin(NODES, NODES, 9);
    scenario_set(sim, NOBODY, "k", 1);
    sim_run_for(sim, 5000);
    const uint32_t leader = sim_leader(sim), node = (leader + 1) % NODES;
    restart_replica(sim, node);
    for (uint32_t i = 0; i < 15; i++) {
        sim_run_for(sim, 100);
        EXPECT_TEXT(sim_ask(sim, node, 100, "GET k"), ONE); /* So the node is not silent. */
    }
    (void)snprintf(line, sizeof line, "KV.MEMBER REMOVE %s",
                   sim->nodes[(leader + 2) % NODES].config.name);
    EXPECT_TRUE(strstr(sim_ask(sim, leader, 1000, line), "-REFUSED would_stop") != NULL);
    EXPECT_TRUE(is_reopening(sim, node));
    end(sim, node, 1);
}

TEST(reopen, a_quarantine_is_noted_on_a_full_disk)
{
    struct sim *sim = scenario_begin(NODES, NODES, 40);
    scenario_set(sim, NOBODY, "k", 1);
    sim_run_for(sim, 500);
    const uint32_t node = (sim_leader(sim) + 1) % NODES;
    struct sim_node *victim = &sim->nodes[node];
    victim->disk.capacity = sim_disk_used(&victim->disk);
    victim->disk.latency_min = victim->disk.latency_max = 10 * SIM_MS;
    loss_enter(victim->core->shard, &fault, sim_node_now_ms(victim));
    sim_wake(sim, node);
    for (uint32_t i = 0; !sim_disk_exists(&victim->disk, "shard-0000/QUARANTINE"); i++) {
        EXPECT_LE(i, 100000);
        sim_run_until(sim, sim->now + 10);
        scenario_healthy(sim);
    }
    victim->disk.capacity = UINT64_MAX;
    end(sim, node, 1);
}

TEST(reopen, a_long_load_is_no_stuck_search_rebuild)
{
    struct sim *sim;
    const uint32_t node = begin(&sim, 41);
    restart_replica(sim, node);
    sim->nodes[node].disk.call_delay = 12000 * SIM_MS;
    for (uint32_t i = 0; i < 120; i++) {
        sim_run_for(sim, 100);
        EXPECT_TRUE(is_reopening(sim, node));
        EXPECT_TRUE(sim->nodes[node].core->peers->self_search != PEER_SEARCH_UNUSABLE);
    }
    end(sim, node, 1);
}

TEST(reopen, users_stay_in_force)
{
    struct sim *sim;
    const uint32_t node = begin(&sim, 3);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "ACL SETUSER app on nopass ~k +get"), "+OK\r\n");
    sim_run_for(sim, 500);
    struct sim_session *client = scenario_connect(sim, node);
    restart_replica(sim, node);
    EXPECT_TEXT(scenario_call(client, "AUTH app any"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(client, "GET k"), ONE);
    EXPECT_TRUE(is_reopening(sim, node));
    EXPECT_EQ(strncmp(scenario_call(client, "GET other"), "-NOPERM", 7), 0);
    end(sim, node, 1);
}

TEST(reopen, the_replica_neither_acknowledges_nor_votes)
{
    struct sim *sim = scenario_begin(NODES, NODES, 4);
    scenario_set(sim, NOBODY, "k", 1);
    const uint32_t leader = sim_leader(sim);
    const uint32_t node = (leader + 1) % NODES;
    const uint64_t term = replica_term(core_replica(sim->nodes[leader].core));
    restart_replica(sim, node);
    sim_crash(sim, (leader + 2) % NODES, false);
    EXPECT_NE(sim_ask(sim, leader, CALL_MS, "SET other 1")[0], '+');
    sim_run_for(sim, CALL_MS / 2);
    EXPECT_TRUE(is_reopening(sim, node));
    EXPECT_EQ(replica_term(core_replica(sim->nodes[leader].core)), term);
    EXPECT_EQ(sim_leader(sim), NOBODY);

    EXPECT_TRUE(sim_wait_leader(sim, 5 * CALL_MS));
    EXPECT_TRUE(sim_start(sim, (leader + 2) % NODES));
    end(sim, node, 1);
}

/* A peer takes a node whose log has shrunk for an older copy. */
TEST(reopen, a_peer_accepts_its_handshake)
{
    struct sim *sim = scenario_begin(NODES, NODES, 5);
    scenario_set(sim, NOBODY, "k", 1);
    sim_run_for(sim, 500);
    const uint32_t node = (sim_leader(sim) + 1) % NODES;
    restart_replica(sim, node);
    peering_reconnect(sim->nodes[node].core);
    sim_run_for(sim, CALL_MS);
    EXPECT_FALSE(core_refused(sim->nodes[node].core));
    end(sim, node, 1);
}

TEST(reopen, the_end_of_a_quarantine_does_not_wait_for_the_disk)
{
    struct sim *sim = scenario_begin(NODES, NODES, 6);
    scenario_set(sim, NOBODY, "k", 1);
    const uint32_t node = (sim_leader(sim) + 1) % NODES;
    struct sim_node *victim = &sim->nodes[node];
    victim->disk.call_delay = CALL_MS * SIM_MS;
    loss_enter(victim->core->shard, &fault, sim_node_now_ms(victim));
    for (uint32_t i = 0; core_quarantined(victim->core); i++) {
        EXPECT_LE(i, 10 * CALL_MS);
        sim_run_for(sim, 1);
    }

    sim_run_for(sim, CALL_MS / 2);
    EXPECT_TEXT(sim_ask(sim, node, 100, "KEYS k"), "*1\r\n$1\r\nk\r\n");
    EXPECT_TRUE(sim_disk_exists(&victim->disk, "shard-0000/QUARANTINE"));
    sim_run_for(sim, CALL_MS);
    EXPECT_FALSE(sim_disk_exists(&victim->disk, "shard-0000/QUARANTINE"));
    end(sim, node, 1);
}

TEST(reopen, a_crash_or_a_stop_in_any_step_loses_nothing)
{
    for (uint32_t i = 0; i < 24; i++) {
        const bool stops = i % 2 == 0;
        const bool is_quarantine = i >= 8;
        const uint32_t step = (is_quarantine ? i - 8 : i) / 2;
        struct sim *sim = scenario_begin(NODES, NODES, 10 + i);
        const uint32_t node = (sim_leader(sim) + 1) % NODES;
        struct sim_node *victim = &sim->nodes[node];
        if (is_quarantine) {
            scenario_set(sim, NOBODY, "k", 2);
            victim->disk.call_delay = CALL_MS * SIM_MS;
            loss_enter(victim->core->shard, &fault, sim_node_now_ms(victim));
        } else {
            send_snapshot(sim, node);
        }
        sim_run_for(sim, step * (CALL_MS - 100) / 2);
        EXPECT_TRUE(step == 0 || is_reopening(sim, node));

        const uint64_t life = victim->life;
        if (stops) {
            victim->config.drain_ms = 0;
            core_stop(victim->core, sim_node_now_ms(victim));
            sim_wake(sim, node);
            for (uint32_t ms = 0; victim->life == life; ms++) {
                EXPECT_LE(ms, CALL_MS / 4);
                sim_run_for(sim, 1);
            }
            EXPECT_EQ(sim_disk_exists(&victim->disk, "shard-0000/QUARANTINE"), is_quarantine);
        } else {
            sim_crash(sim, node, true);
        }
        victim->disk.call_delay = 0;
        EXPECT_TRUE(sim_start(sim, node));
        end(sim, node, 2);
    }
}
