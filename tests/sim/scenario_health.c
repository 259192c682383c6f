/* scenario_health.c - the cluster routes around one sick node or link, and leaves a healthy one alone. */
#include "node/acl/users.h"
#include "node/engine/shard.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/health_inner.h"
#include "node/monitoring/readiness.h"
#include "node/replication/bus/bus.h"
#include "node/runtime/context.h"
#include "node/runtime/exit_history.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u
#define RECOVERY_MS 15000u
#define WATCH_MS 30000u
#define FAST_MS 30u
#define HUNG (UINT64_C(3600) * SIM_SECOND)

static struct sim *sim;
static uint32_t shard_count;

static bool is_ready(uint32_t node)
{
    char reason[READINESS_REASON_SIZE];
    return readiness_is_ready(sim->nodes[node].core, reason);
}

/* Of the last shard, which has the data. */
static uint32_t leader(void)
{
    const struct sim_node *node = sim_shard_leader(sim, shard_count - 1);
    EXPECT_TRUE(node != NULL);
    return node->number;
}

static uint32_t begin(uint32_t shards)
{
    shard_count = shards;
    sim = scenario_shard_begin(NODES, shards, 1);
    if (shards > 1) scenario_shard_run(sim, "MOVE 0 1");
    scenario_fill(sim, 7);
    sim_run_for(sim, 10000);
    return leader();
}

static void delay_reads(uint32_t node, uint64_t delay)
{
    for (uint32_t id = 0; id < shard_count; id++) sim_core(sim, id, node)->disk.read_delay = delay;
}

static void delay_link(uint32_t a, uint32_t b, uint32_t ms)
{
    for (uint32_t id = 0; id < shard_count; id++)
        sim->net.link_delay[id][a][b] = sim->net.link_delay[id][b][a] = ms * SIM_MS;
}

static void delay_node(uint32_t node, uint32_t ms)
{
    for (uint32_t i = 1; i < NODES; i++) delay_link(node, (node + i) % NODES, ms);
}

static bool has_finding(const char *code, uint32_t node)
{
    return findings_find(doctor_findings(sim->nodes[(node + 1) % NODES].core), code,
                         sim->nodes[node].config.name) != NULL;
}

static void expect_avoided(uint32_t sick, bool stays_ready)
{
    for (uint32_t id = 0; id < shard_count; id++)
        EXPECT_TRUE(sim_shard_leader(sim, id)->number != sick);
    for (uint32_t i = 0; i < NODES; i++) {
        EXPECT_EQ(is_ready(i), i != sick || stays_ready);
        if (is_ready(i)) EXPECT_TEXT(sim_ask(sim, i, FAST_MS, "SET k 1"), "+OK\r\n");
    }
}

static void expect_no_reaction(void)
{
    for (uint32_t ms = 0; ms < WATCH_MS; ms += 250) {
        sim_run_for(sim, 250);
        for (uint32_t i = 0; i < NODES; i++) {
            EXPECT_TRUE(is_ready(i));
            EXPECT_EQ(health_stats(sim->nodes[i].core).transfer_count, 0);
        }
    }
}

static void heal_and_end(void)
{
    for (uint32_t i = 0; i < NODES; i++) {
        delay_reads(i, 0);
        delay_node(i, 0);
    }
    sim_net_heal(sim);
    sim_run_for(sim, 2 * RECOVERY_MS);
    for (uint32_t i = 0; i < NODES; i++) {
        EXPECT_TRUE(is_ready(i));
        EXPECT_LE(health_verdict(sim->nodes[i].core).level, HEALTH_PROBATION);
    }
    scenario_end(sim);
}

TEST(health, reads_that_hang_on_the_leader_continue_on_the_next_one)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        const uint32_t sick = begin(shards);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "RENAME fill0 cold"), "+OK\r\n");
        scenario_fill(sim, 100);
        struct sim_session *clients[] = {scenario_connect(sim, sick),
                                         scenario_connect(sim, (sick + 1) % NODES)};
        sim_core(sim, shards - 1, sick)->disk.cold_percent = 100;
        delay_reads(sick, HUNG);
        for (uint32_t i = 0; i < 2; i++) sim_session_send(clients[i], "GET cold");
        EXPECT_TEXT(sim_session_receive(clients[0], 1000), "");

        sim_run_for(sim, RECOVERY_MS - 1000);
        for (uint32_t i = 0; i < 2; i++)
            EXPECT_TRUE(strncmp(sim_session_receive(clients[i], 1), "$6000", 5) == 0);
        expect_avoided(sick, false);
        EXPECT_TRUE(has_finding("disk_reads_hang", sick));
        heal_and_end();
    }
}

TEST(health, slow_reads_cost_the_leadership_and_very_slow_ones_readiness)
{
    for (uint32_t ms = 20; ms <= 200; ms *= 10) {
        const uint32_t sick = begin(2);
        delay_reads(sick, ms * SIM_MS);
        sim_run_for(sim, RECOVERY_MS);
        expect_avoided(sick, ms == 20);
        EXPECT_TRUE(has_finding("disk_reads_slow", sick));
        heal_and_end();
    }
}

TEST(health, a_node_with_a_slow_network_is_avoided)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        const uint32_t sick = begin(shards);
        delay_node(sick, shards == 1 ? 5 : 50);
        sim_run_for(sim, RECOVERY_MS);
        expect_avoided(sick, false);
        EXPECT_TRUE(has_finding("network_slow", sick));
        heal_and_end();
    }
}

TEST(health, leaders_leave_both_ends_of_a_slow_link)
{
    const uint32_t end = begin(2);
    delay_link(end, (end + 1) % NODES, 50);
    sim_run_for(sim, RECOVERY_MS);
    expect_avoided(end, true);
    expect_avoided((end + 1) % NODES, true);
    EXPECT_TRUE(has_finding("link_slow", end));
    heal_and_end();
}

TEST(health, leaders_leave_both_ends_of_a_broken_link)
{
    for (uint32_t variant = 0; variant < 6; variant++) {
        const uint32_t end = begin(1 + variant / 3);
        const uint32_t other = (end + 1) % NODES;
        if (variant % 3 != 1) sim_net_block(sim, end, other);
        if (variant % 3 != 2) sim_net_block(sim, other, end);
        for (uint32_t i = 0; i < 50; i++) scenario_set(sim, other, "missed", i);
        sim_run_for(sim, RECOVERY_MS);
        expect_avoided(end, true);
        expect_avoided(other, true);
        heal_and_end();
    }
}

TEST(health, a_node_that_misses_one_shard_is_not_ready)
{
    const uint32_t sick = (begin(2) + 1) % NODES;
    for (uint32_t i = 0; i < NODES; i++) sim->net.link_delay[1][sick][i] = 20 * SIM_SECOND;
    sim_run_for(sim, RECOVERY_MS);
    expect_avoided(sick, false);
    EXPECT_TRUE(has_finding("shard_unreachable", sick));
    sim->net.link_delay[1][sick][sick] = 0;
    heal_and_end();
}

TEST(health, a_node_with_a_stuck_shard_thread_is_avoided)
{
    const uint32_t sick = begin(2);
    sim_freeze(sim, sim_core(sim, 1, sick)->id, RECOVERY_MS + 2000);
    sim_run_for(sim, RECOVERY_MS);
    expect_avoided(sick, false);
    EXPECT_TRUE(has_finding("thread_stuck", sick));
    heal_and_end();
}

/* The threads of shard 1 on @nodes, a bit for each, run only in short bursts. */
static void throttle(uint32_t nodes, uint32_t ms)
{
    for (uint32_t passed_ms = 0; passed_ms < ms; passed_ms += 230) {
        for (uint32_t i = 0; i < NODES; i++) {
            if ((nodes >> i & 1) != 0) sim_freeze(sim, sim_core(sim, 1, i)->id, 220);
        }
        sim_run_for(sim, 230);
    }
}

static void expect_all_good(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        EXPECT_EQ(health_verdict(sim->nodes[i].core).level, HEALTH_GOOD);
}

TEST(health, a_node_with_a_slow_shard_thread_is_avoided)
{
    for (uint32_t offset = 0; offset < 2; offset++) {
        const uint32_t sick = (begin(2) + offset) % NODES;
        throttle(1u << sick, RECOVERY_MS);
        expect_avoided(sick, false);
        EXPECT_TRUE(has_finding("cpu_starved", sick));
        heal_and_end();
    }
}

/* A round that began with a message from a throttled thread would find that thread running. */
TEST(health, a_round_begins_on_its_own_timer)
{
    (void)begin(2);
    const struct sim_node *node = &sim->nodes[0];
    const struct health_node *health = node->core->health->node;
    for (uint32_t i = 0; i < 10; i++) {
        const uint64_t due_ms = health->round_ms;
        sim_run_for(sim, due_ms + 2 - sim_node_now_ms(node));
        EXPECT_LT(due_ms, health->round_ms);
    }
    scenario_end(sim);
}

TEST(health, idle_threads_are_sampled_as_often_as_a_slow_one_elsewhere)
{
    const uint32_t sick = begin(2);
    const struct health_node *other = sim->nodes[(sick + 1) % NODES].core->health->node;
    throttle(1u << sick, RECOVERY_MS);

    const uint64_t count = other->routes[1].delays.count;
    throttle(1u << sick, 2 * HEALTH_IDLE_PROBE_MS);
    EXPECT_LT(count + 4, other->routes[1].delays.count);
    heal_and_end();
}

TEST(health, threads_that_are_busy_or_all_slow_are_healthy)
{
    const uint32_t busy = begin(2);
    for (uint32_t i = 0; i < 100; i++) {
        core_note_busy(sim_core(sim, 1, busy)->core, 220000);
        throttle(1u << busy, 1);
    }
    expect_all_good(NODES);
    sim_run_for(sim, 5000);
    for (uint32_t phase = 0; phase < 8; phase++) {
        throttle((1u << NODES) - 1, WATCH_MS);
        sim_run_for(sim, RECOVERY_MS + 130 * phase);
        expect_all_good(NODES);
    }
    scenario_end(sim);
}

static void check_node_without_a_replica(bool has_old_node)
{
    const uint32_t outsider = NODES;
    shard_count = 2;
    sim = scenario_shard_begin(NODES + 1 + has_old_node, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    scenario_shard_run(sim, "MOVE 0 1");
    sim_run_for(sim, RECOVERY_MS);
    sim->net.cut_shards = 1u << 1;
    sim_run_for(sim, RECOVERY_MS);
    sim_net_heal(sim);
    sim_run_for(sim, RECOVERY_MS);
    expect_all_good(NODES + 1);

    /* Without a link to the leader, it uses a follower, which then loses its shard. */
    sim_core(sim, 1, leader())->core->health->transfer_ms = UINT64_MAX;
    sim_net_block(sim, outsider, leader());
    sim_net_block(sim, leader(), outsider);
    sim_run_for(sim, RECOVERY_MS);
    EXPECT_TRUE(is_ready(outsider));
    EXPECT_TEXT(sim_ask(sim, outsider, 1000, "SET k 1"), "+OK\r\n");
    uint32_t relay = 0;
    while (relay < NODES && sim->nodes[relay].core->peers->self.node_id !=
                                router_node_of(sim->nodes[outsider].core, 1))
        relay++;
    for (uint32_t i = 1; i < NODES; i++)
        sim->net.link_delay[1][relay][(relay + i) % NODES] = 20 * SIM_SECOND;

    /* A node of release 0.5 turns the probe commands off. */
    if (has_old_node) sim->nodes[NODES + 1].core->peers->self_level = WIRE_LEVEL_FINALIZE - 1;
    sim_run_for(sim, RECOVERY_MS);
    EXPECT_FALSE(is_ready(outsider));
    EXPECT_EQ(health_verdict(sim->nodes[outsider].core).cause, HEALTH_SHARD_UNREACHABLE);
    heal_and_end();
}

TEST(health, a_node_without_a_replica_is_sick_only_if_its_own_route_fails)
{
    check_node_without_a_replica(false);
    check_node_without_a_replica(true);
}

/* ---- faults that only commands meet ----------------------------------------------------------- */

static struct net intact;

static uint64_t lose_forwards(void *context, uint64_t node_id, const uint8_t *data, uint64_t size)
{
    for (uint64_t at = 0, frame_size = 0; at < size; at += frame_size) {
        frame_size = WIRE_HEADER_SIZE + get_u32(data + at + 8);
        if (wire_type(data + at) != WIRE_FORWARD)
            CHECK(intact.peer_send(context, node_id, data + at, frame_size) == frame_size);
    }
    return size;
}

static bool lose_channels(void *context, uint8_t id, const uint8_t *data, uint64_t size)
{
    struct reader reader = reader_of(slice_of(data, size));
    for (struct bus_message message; bus_next(&reader, &message); data = reader.at) {
        if (message.type != BUS_CHANNEL)
            CHECK(intact.shard_send(context, id, data, (uint64_t)(reader.at - data)));
    }
    return true;
}

static void expect_wedged_until_restart(uint32_t sick, struct net *net)
{
    sim_run_for(sim, RECOVERY_MS);
    for (uint32_t i = 0; i < 20; i++) {
        expect_avoided(sick, false);
        sim_run_for(sim, 500);
    }
    EXPECT_TRUE(has_finding("shard_unreachable", sick));
    if (net != NULL) *net = intact;
    sim_crash(sim, sick, false);
    EXPECT_TRUE(sim_start(sim, sick));
    heal_and_end();
}

TEST(health, wedged_forwarding_makes_a_follower_sick)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        const uint32_t sick = (begin(shards) + 1) % NODES;
        struct net *net = &sim_core(sim, shards - 1, sick)->net;
        intact = *net;
        net->peer_send = lose_forwards;
        EXPECT_TEXT(sim_ask(sim, sick, 100, "GET k"), "");
        expect_wedged_until_restart(sick, net);
    }
}

TEST(health, wedged_routing_makes_a_node_sick)
{
    for (uint32_t offset = 0; offset < 2; offset++) {
        const uint32_t sick = (begin(2) + offset) % NODES;
        struct net *net = &sim->nodes[sick].net;
        intact = *net;
        net->shard_send = lose_channels;
        EXPECT_TEXT(sim_ask(sim, sick, 100, "GET k"), "");
        expect_wedged_until_restart(sick, net);
    }
}

TEST(health, wedged_execution_costs_the_leadership)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        const uint32_t sick = begin(shards);
        /* With this corruption, the dispatcher rejects every command. */
        sim_core(sim, shards - 1, sick)->core->users->open->is_on = false;
        expect_wedged_until_restart(sick, NULL);
    }
}

/* Returns the number of sessions that core 0 of all nodes opens meanwhile. */
static uint64_t expect_probes_to_pass(void)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < NODES; i++) count -= sim->nodes[i].core->sessions->next_id;
    for (uint32_t ms = 0; ms < 10000; ms += 500) {
        sim_run_for(sim, 500);
        for (uint32_t i = 0; i < NODES; i++)
            EXPECT_EQ(health_stats(sim->nodes[i].core).failing_count, 0);
    }
    for (uint32_t i = 0; i < NODES; i++) count += sim->nodes[i].core->sessions->next_id;
    return count;
}

static uint64_t sum_of_statistics(void)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < NODES * shard_count; i++) {
        const struct core *core = sim_core(sim, i / NODES, i % NODES)->core;
        const struct core_stats *stats = &core->stats;
        sum += stats->connections_total + stats->commands_total + stats->errors_total +
               stats->forwarded_total + stats->forwarded_in_total + stats->bytes_in_total +
               core->shard->read_count + store_applied_index(core->shard->store);
    }
    return sum;
}

TEST(health, probe_commands_are_not_counted_and_pass_a_pause)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        (void)begin(shards);
        const uint64_t sum = sum_of_statistics();
        EXPECT_TRUE(expect_probes_to_pass() > 0);
        EXPECT_EQ(sum_of_statistics(), sum);

        EXPECT_TEXT(sim_ask(sim, 0, 1000, "CLIENT PAUSE 10000 ALL"), "+OK\r\n");
        EXPECT_TRUE(expect_probes_to_pass() > 0);
        scenario_end(sim);
    }
}

TEST(health, probe_commands_need_no_password_on_a_public_listener)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        (void)begin(shards);
        for (uint32_t i = 0; i < NODES; i++) sim->nodes[i].config.public_listeners = UINT8_MAX;
        EXPECT_EQ(strncmp(sim_ask(sim, 0, 1000, "GET k"), "-NOAUTH", 7), 0);
        EXPECT_TRUE(expect_probes_to_pass() > 0);
        expect_no_reaction();
        for (uint32_t i = 0; i < NODES; i++) sim->nodes[i].config.public_listeners = 0;
        scenario_end(sim);
    }
}

TEST(health, probe_commands_pass_a_full_disk)
{
    static char line[6000] = "SET big ";
    const char *reply = "";
    (void)begin(1);
    scenario_noise(line + 8, sizeof line - 9, 1);
    for (uint32_t i = 0; i < NODES; i++)
        sim->nodes[i].disk.capacity = sim_disk_used(&sim->nodes[i].disk);
    for (uint32_t i = 0; i < 200 && strncmp(reply, "-NOSPACE", 8) != 0; i++) {
        line[4] = (char)('a' + i % 26);
        reply = sim_ask(sim, i % NODES, 1000, line);
    }
    EXPECT_EQ(strncmp(reply, "-NOSPACE", 8), 0);
    sim_run_for(sim, 3000);
    EXPECT_TRUE(expect_probes_to_pass() > 0);
    for (uint32_t i = 0; i < NODES; i++) sim->nodes[i].disk.capacity = UINT64_MAX;
    heal_and_end();
}

/* ---- busy event loops ------------------------------------------------------------------------- */

/* The main thread of @node does not poll for 200 ms, of which it works @work_ms and else waits for a CPU. */
static void occupy(uint32_t node, uint64_t work_ms)
{
    core_note_busy(sim->nodes[node].core, work_ms * 1000);
    core_note_blocked(sim->nodes[node].core, 200 - work_ms, false);
    sim_freeze(sim, node, 200);
    sim_run_for(sim, 213);
}

static void expect_no_network_symptom(void)
{
    for (uint32_t i = 0; i < NODES; i++) {
        const struct health_node *node = sim->nodes[i].core->health->node;
        EXPECT_TRUE(node->state.symptom != HEALTH_NETWORK_SLOW);
        EXPECT_TRUE(node->state.symptom != HEALTH_LINK_SLOW);
    }
}

TEST(health, a_busy_loop_is_no_slow_network_on_a_shared_cpu)
{
    const uint32_t busy = (begin(1) + 1) % NODES;
    for (uint32_t i = 0; i < 600; i++) {
        occupy(busy, i / 60 % 2 == 0 ? 2 : 10);
        if (i % 7 == 0) sim_run_for(sim, 100 * (uint64_t)(i % 31));
        expect_no_network_symptom();
    }
    heal_and_end();
}

TEST(health, a_busy_loop_is_no_slow_network_after_a_restart)
{
    const uint32_t busy = (begin(1) + 1) % NODES;
    for (uint32_t i = 0; i < 50; i++) occupy(busy, 200);
    sim_crash(sim, busy, false);
    EXPECT_TRUE(sim_start(sim, busy));
    for (uint32_t i = 0; i < 20; i++) {
        sim_run_for(sim, 500);
        expect_no_network_symptom();
    }
    expect_all_good(NODES);
    scenario_end(sim);
}

/* ---- other faults, and overreaction ----------------------------------------------------------- */

static uint32_t one_stuck_thread(void)
{
    return 1;
}

TEST(health, a_node_whose_watchdog_reports_a_stuck_thread_is_avoided)
{
    const uint32_t sick = begin(1);
    sim->nodes[sick].net.stuck_thread_count = one_stuck_thread;
    sim_run_for(sim, RECOVERY_MS / 3);
    expect_avoided(sick, false);
    EXPECT_TRUE(has_finding("thread_stuck", sick));
    sim->nodes[sick].net.stuck_thread_count = NULL;
    heal_and_end();
}

TEST(health, a_node_in_a_crash_loop_must_prove_stable)
{
    static struct exit_history exits = {.streak = 2, .count = 2};
    const uint32_t sick = begin(2);
    for (uint32_t i = 0; i < exits.count; i++) {
        exits.list[i].kind = EXIT_KIND_CRASH;
        exits.list[i].restart_ms = sim_node_wall_ms(&sim->nodes[sick]);
    }
    sim_crash(sim, sick, false);
    EXPECT_TRUE(sim_start(sim, sick));
    sim->nodes[sick].net.exits = &exits;
    for (uint32_t ms = 0; ms < 55000; ms += 50) {
        EXPECT_FALSE(is_ready(sick));
        sim_run_for(sim, 50);
    }
    expect_avoided(sick, false);
    EXPECT_TRUE(has_finding("crash_loop", sick));
    heal_and_end();
}

TEST(health, nothing_moves_if_all_nodes_are_equally_sick)
{
    for (uint32_t variant = 0; variant < 3; variant++) {
        (void)begin(2);
        for (uint32_t i = 0; i < NODES; i++) {
            if (variant == 0) delay_node(i, 40);
            if (variant > 0) delay_reads(i, variant == 1 ? 200 * SIM_MS : HUNG);
        }
        expect_no_reaction();
        for (uint32_t i = 0; i < NODES; i++) {
            delay_node(i, 0);
            delay_reads(i, 0);
        }
        expect_no_reaction();
        scenario_end(sim);
    }
}

TEST(health, nothing_moves_to_nodes_that_are_sick_in_another_way)
{
    const uint32_t first = begin(1);
    for (uint32_t i = 1; i < NODES; i++) delay_reads((first + i) % NODES, HUNG);
    sim_run_for(sim, RECOVERY_MS);
    sim->nodes[first].net.stuck_thread_count = one_stuck_thread;
    sim_run_for(sim, 5000);
    expect_no_reaction();
    sim->nodes[first].net.stuck_thread_count = NULL;
    heal_and_end();
}

TEST(health, a_shard_without_a_quorum_makes_no_node_unready)
{
    (void)begin(2);
    sim->net.cut_shards = 1u << 1;
    expect_no_reaction();
    for (uint32_t i = 0; i < NODES; i++)
        EXPECT_EQ(health_verdict(sim->nodes[i].core).level, HEALTH_GOOD);
    sim_net_heal(sim);
    expect_no_reaction();
    scenario_end(sim);
}

TEST(health, a_quorum_that_comes_and_goes_makes_no_node_sick)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        (void)begin(shards);
        for (uint32_t round = 0; round < 100; round++) {
            for (uint32_t i = 0; i < NODES; i++)
                sim_core(sim, shards - 1, i)->disk.stalled_until = sim->now + 1500 * SIM_MS;
            (void)sim_ask(sim, 0, 10, "SET k 1");
            sim_run_for(sim, 1500);
            EXPECT_TEXT(scenario_ask(sim, NOBODY, "SET k 2"), "+OK\r\n");
            for (uint32_t i = 0; i < NODES; i++)
                EXPECT_LT(health_verdict(sim->nodes[i].core).level, HEALTH_SICK);
        }
        heal_and_end();
    }
}

static uint64_t dead_id;

/* The simulated network gives no reason for a failed connection attempt. */
static void report_refused_connections(void)
{
    for (uint32_t i = 0; i < 2; i++)
        core_peer_missed(sim->nodes[i].core, dead_id, "n3: connection refused");
}

/* Of five nodes, the first two are a quorum of shard 1, but not of shards 0 and 2. */
static void lose_shard_0(const char *first_move, const char *second_move)
{
    sim = scenario_shard_begin(5, 1, 1);
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    scenario_shard_run(sim, "ADD REPLICAS n3,n4,n5");
    if (first_move != NULL) scenario_shard_run(sim, first_move);
    if (second_move != NULL) scenario_shard_run(sim, second_move);
    sim_run_for(sim, 5000);
    dead_id = sim->nodes[2].core->peers->self.node_id;
    sim_crash(sim, 2, false);
    sim_run_for(sim, 5000);
    for (uint32_t i = 3; i < 5; i++) sim_crash(sim, i, false);
    report_refused_connections();
}

static void restore_shard_0_and_end(void)
{
    for (uint32_t i = 2; i < 5; i++) EXPECT_TRUE(sim_start(sim, i));
    sim_run_for(sim, RECOVERY_MS);
    for (uint32_t i = 0; i < 5; i++) EXPECT_TRUE(is_ready(i));
    scenario_end(sim);
}

TEST(health, without_shard_0_nodes_stay_ready_unless_sick_or_restarted)
{
    lose_shard_0("MOVE 0 1", NULL);
    for (uint32_t i = 0; i < WATCH_MS / 100; i++) {
        sim_run_for(sim, 100);
        EXPECT_TRUE(is_ready(i % 2));
        EXPECT_TEXT(sim_ask(sim, i % 2, 1000, "SET k 1"), "+OK\r\n");
    }

    sim->nodes[0].net.stuck_thread_count = one_stuck_thread;
    /* If the other node's probe meets the leadership transfer, this one stays ready for two more rounds. */
    sim_run_for(sim, 7000);
    EXPECT_FALSE(is_ready(0));
    sim->nodes[0].net.stuck_thread_count = NULL;

    sim_crash(sim, 1, false);
    EXPECT_TRUE(sim_start(sim, 1));
    sim_run_for(sim, RECOVERY_MS);
    report_refused_connections();
    EXPECT_TRUE(is_ready(0));
    EXPECT_FALSE(is_ready(1));

    core_stop(sim->nodes[0].core, sim->nodes[0].core->now_ms);
    EXPECT_FALSE(is_ready(0));
    sim_crash(sim, 0, false);
    EXPECT_TRUE(sim_start(sim, 0));
    sim_run_for(sim, RECOVERY_MS);
    EXPECT_FALSE(is_ready(0) || is_ready(1));
    restore_shard_0_and_end();
}

TEST(health, without_shard_0_a_node_needs_half_of_the_shards_with_slots)
{
    for (uint32_t moves = 0; moves < 2; moves++) {
        lose_shard_0(moves ? "MOVE 0 1" : NULL, moves ? "MOVE 1 2" : NULL);
        sim_run_for(sim, 5000);
        EXPECT_FALSE(is_ready(0) || is_ready(1));
        restore_shard_0_and_end();
    }
}

TEST(health, a_minority_that_leads_half_of_the_shards_is_not_ready)
{
    for (uint32_t minority = 1; minority <= 2; minority++) {
        sim = scenario_shard_begin(5, 1, 1);
        scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
        scenario_shard_run(sim, "MOVE 0 1");
        sim_run_for(sim, 5000);
        const uint32_t first = sim_shard_leader(sim, 1)->number;
        const uint32_t cut = 1u << first | 1u << (first + minority - 1) % 3;
        for (uint32_t i = 0; i < 25; i++) {
            if ((cut >> i / 5 & 1) != (cut >> i % 5 & 1)) sim_net_block(sim, i / 5, i % 5);
        }
        sim_run_for(sim, RECOVERY_MS);
        for (uint32_t i = 0; i < 5; i++) EXPECT_EQ(is_ready(i), (cut >> i & 1) == 0);

        sim_net_heal(sim);
        sim_run_for(sim, RECOVERY_MS);
        for (uint32_t i = 0; i < 5; i++) EXPECT_TRUE(is_ready(i));
        scenario_end(sim);
    }
}

TEST(health, a_node_that_alone_misses_shard_0_is_not_ready)
{
    const uint32_t data_leader = begin(2);
    const uint32_t cut = data_leader != sim_leader(sim) ? data_leader : (data_leader + 1) % NODES;
    for (uint32_t i = 0; i < NODES; i++) sim->nodes[i].config.avoid_sick_nodes = false;
    if (data_leader != cut)
        shard_want_transfer(sim_core(sim, 1, data_leader)->core->shard,
                            sim_core(sim, 1, cut)->core->peers->self.node_id,
                            sim_core(sim, 1, data_leader)->core->now_ms);
    sim_run_for(sim, 2000);
    sim_net_block(sim, sim_leader(sim), cut);
    sim_run_for(sim, RECOVERY_MS);
    EXPECT_EQ(leader(), cut);
    EXPECT_FALSE(is_ready(cut));
    heal_and_end();
}

TEST(health, a_distant_node_with_a_slower_disk_is_healthy)
{
    shard_count = 1;
    sim = scenario_begin(NODES, NODES - 1, 1);
    delay_node(NODES - 1, 40);
    delay_reads(NODES - 1, 15 * SIM_MS);
    EXPECT_TRUE(sim_start(sim, NODES - 1));
    sim_run_for(sim, 3000);
    expect_no_reaction();
    EXPECT_EQ(health_verdict(sim->nodes[NODES - 1].core).level, HEALTH_GOOD);
    scenario_end(sim);
}

TEST(health, a_symptom_that_follows_the_leadership_moves_it_only_once)
{
    uint64_t transfer_count = 0;
    (void)begin(1);
    for (uint32_t ms = 0; ms < 4 * WATCH_MS; ms += 100) {
        for (uint32_t i = 0; i < NODES; i++) delay_reads(i, i == sim_leader(sim) ? 80 * SIM_MS : 0);
        sim_run_for(sim, 100);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        EXPECT_TRUE(is_ready(i));
        transfer_count += health_stats(sim->nodes[i].core).transfer_count;
    }
    EXPECT_EQ(transfer_count, 1);
    scenario_end(sim);
}

TEST(health, a_sick_node_that_is_rolled_back_may_lead_again)
{
    const uint32_t sick = begin(1);
    const uint64_t id = sim->nodes[sick].core->peers->self.node_id;
    struct core *other = sim->nodes[(sick + 1) % NODES].core;
    delay_reads(sick, HUNG);
    sim_run_for(sim, RECOVERY_MS);
    EXPECT_TRUE(health_avoids(other, id));

    struct peer *peer = peers_find(other->peers, id);
    peer->level = WIRE_LEVEL_FINALIZE - 1;
    other->health->node->round_ms = 0;
    health_tick(other, router_node_of);
    EXPECT_FALSE(health_avoids(other, id));
    EXPECT_EQ(other->health->commands.enabled, 0);
    peer->level = other->peers->self_level;
    heal_and_end();
}

TEST(health, the_option_leaves_only_the_finding)
{
    const uint32_t sick = begin(1);
    sim->nodes[sick].config.avoid_sick_nodes = false;
    delay_reads(sick, HUNG);
    expect_no_reaction();
    EXPECT_TRUE(has_finding("disk_reads_hang", sick));
    heal_and_end();
}
