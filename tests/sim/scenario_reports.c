/* scenario_reports.c - what core 0 reports about the other shards. */
#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/events.h"
#include "node/monitoring/stalls.h"
#include "node/monitoring/vitals_inner.h"
#include "node/server/core_inner.h"
#include "storage/store_space.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u

static bool has_finding(struct sim *sim, const char *code, const char *words)
{
    const struct findings *findings = doctor_findings(sim_core(sim, 0, 0)->core);
    for (uint32_t i = 0; i < findings->count; i++)
        if (strcmp(findings->list[i].code, code) == 0)
            return strstr(findings->list[i].what, words) != NULL;
    return false;
}

/* Sums the number after @field in the replies of all nodes to @line. */
static uint64_t total(struct sim_session **sessions, const char *line, const char *field)
{
    uint64_t sum = 0;
    for (uint32_t node = 0; node < NODES; node++) {
        const char *found = strstr(scenario_call(sessions[node], line), field);
        if (found != NULL) sum += strtoull(found + strlen(field), NULL, 10);
    }
    return sum;
}

TEST(reports, a_routed_command_counts_once)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, 1);
    struct sim_session *sessions[NODES];
    scenario_shard_run(sim, "MOVE 0 1");
    for (uint32_t node = 0; node < NODES; node++) {
        sessions[node] = scenario_connect(sim, node);
        (void)scenario_call(sessions[node], "APPEND k v");
        (void)scenario_call(sessions[node], "LPUSH k v");
        (void)scenario_call(sessions[node], "GET missing");
    }
    sim_run_for(sim, 3000);
    EXPECT_EQ(total(sessions, "INFO commandstats", "cmdstat_append:calls="), NODES);
    EXPECT_EQ(total(sessions, "INFO commandstats", "cmdstat_exec:calls="), 0);
    EXPECT_EQ(total(sessions, "INFO errorstats", "errorstat_WRONGTYPE:count="), NODES);
    EXPECT_EQ(total(sessions, "INFO stats", "keyspace_misses:"), NODES);
    EXPECT_EQ(total(sessions, "INFO keyspace", "db0:keys="), NODES);
    for (uint32_t node = 0; node < NODES; node++)
        (void)scenario_call(sessions[node], "CONFIG RESETSTAT");
    sim_run_for(sim, 3000);
    EXPECT_EQ(total(sessions, "INFO stats", "keyspace_misses:"), 0);
    (void)scenario_call(sessions[0], "FLUSHDB");
    sim_run_for(sim, 3000);
    EXPECT_EQ(total(sessions, "KV.DOCTOR", "(shard "), NODES);
    EXPECT_EQ(total(sessions, "INFO keyspace", "db0:keys="), 0);
    scenario_end(sim);
}

TEST(reports, a_finding_of_a_shard_reaches_other_nodes)
{
    const struct stalls_command script = {
        .name = "eval", .client = "", .client_name = "", .trace = ""};
    struct sim *sim = scenario_shard_begin(NODES, 2, 2);
    sim_run_for(sim, 8000);
    EXPECT_FALSE(has_finding(sim, "shard_under_replicated", ""));
    /* No script really runs, so the shard is idle and checks less than once per second. */
    for (uint32_t i = 0; i < 20; i++) {
        doctor_record_slow_script(sim_core(sim, 1, 2)->core, &script, true);
        sim_run_for(sim, 1000);
    }
    EXPECT_TRUE(has_finding(sim, "slow_scripts", "Shard 1: "));
    scenario_end(sim);
}

TEST(reports, an_operation_without_progress_is_found)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, 3);
    for (uint32_t node = 0; node < NODES; node++)
        sim_freeze(sim, sim_core(sim, 1, node)->id, 20000);
    /* The reply waits for the frozen shard's size for longer than scenario_shard_submit() would. */
    const char *reply = scenario_call(scenario_connect(sim, 0), "KV.SHARD MOVE 0 1");
    const uint64_t id = sim_shard_number(reply, "operation");
    sim_run_for(sim, 3000);
    sim_shard_leader(sim, 0)->core->doctor->step_ms += 590000;
    sim_run_for(sim, 4000);
    EXPECT_FALSE(has_finding(sim, "shard_operation_stuck", ""));
    sim_run_for(sim, 9000);
    EXPECT_TRUE(has_finding(sim, "shard_operation_stuck", "for 10 min"));
    scenario_shard_wait(sim, id);
    sim_run_for(sim, 4000);
    EXPECT_FALSE(has_finding(sim, "shard_operation_stuck", ""));
    scenario_end(sim);
}

TEST(reports, the_reach_of_an_undo_is_unknown_while_a_shard_has_no_leader)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, 4);
    scenario_shard_run(sim, "MOVE 0 1");
    for (uint32_t node = 0; node < NODES; node++)
        store_set_flush_grace(sim_core(sim, 1, node)->core->shard->store, 60000);
    struct sim_session *session = scenario_connect(sim, 0);
    (void)scenario_call(session, "SET k v");
    (void)scenario_call(session, "FLUSHDB");
    sim_run_for(sim, 4000);
    const uint64_t since_ms = undo_status_get(sim_core(sim, 0, 0)->core).since_ms;
    for (uint32_t node = 0; node < NODES; node++) {
        const struct undo_status status = undo_status_get(sim_core(sim, 0, node)->core);
        EXPECT_EQ(status.since_ms, since_ms);
        EXPECT_TRUE(since_ms != 0 && since_ms <= status.flush->flush.time_ms);
        EXPECT_EQ(status.flush_status.state, UNDO_FLUSH_PROTECTED);
    }
    for (uint32_t node = 0; node < NODES; node++) {
        /* Another leader of shard 0 may have sampled the end of the migration at another entry. */
        sim_core(sim, 0, node)->config.avoid_sick_nodes = false;
        sim_freeze(sim, sim_core(sim, 1, node)->id, 15000);
    }
    sim_run_for(sim, 12000);
    EXPECT_EQ(undo_status_get(sim_core(sim, 0, 0)->core).since_ms, 0);
    EXPECT_EQ(undo_status_get(sim_core(sim, 0, 0)->core).flush_status.state, UNDO_FLUSH_UNKNOWN);
    sim_run_for(sim, 15000);
    EXPECT_EQ(undo_status_get(sim_core(sim, 0, 0)->core).since_ms, since_ms);
    scenario_end(sim);
}

static struct sim *begin_idle(void)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, 3);
    scenario_shard_run(sim, "MOVE 0 1");
    for (uint32_t node = 0; node < NODES; node++)
        for (uint32_t shard = 0; shard < 2; shard++)
            sim_core(sim, shard, node)->config.check_interval_ms = 0; /* Checks write entries. */
    sim_run_for(sim, 10000);
    return sim;
}

/* Counts the vitals of a replica of shard 1 over 30 s, while a client repeats @line, which may be NULL. */
static uint32_t count_vitals(struct sim *sim, const char *line)
{
    const struct vitals *vitals = sim_core(sim, 1, 0)->core->vitals;
    uint32_t count = 0;
    for (const uint64_t end = sim->now + 30000 * SIM_MS; sim->now < end && !sim->has_failed;) {
        const uint64_t sample_ms = vitals->sample_ms;
        if (line != NULL) (void)scenario_ask(sim, NOBODY, line);
        sim_run_for(sim, 250);
        count += vitals->sample_ms != sample_ms;
    }
    return count;
}

TEST(reports, an_idle_shard_reports_less_often_and_stays_reachable)
{
    struct sim *sim = begin_idle();
    const struct events *events = sim_core(sim, 1, 0)->core->events;
    const uint64_t event_count = events->own_count;
    assert_in_range(count_vitals(sim, NULL), 9, 13);
    assert_in_range(count_vitals(sim, "INCR n"), 27, 31);
    EXPECT_EQ(events->own_count, event_count);
    scenario_end(sim);
}

static void expect_prompt_writes(struct sim *sim)
{
    for (uint32_t i = 0; i < 6; i++) {
        sim_run_for(sim, 1700 + 137 * i);
        EXPECT_TEXT(sim_ask(sim, 0, 12, "SET k v"), "+OK\r\n");
    }
}

TEST(reports, a_write_to_an_idle_shard_does_not_wait_for_a_heartbeat)
{
    struct sim *sim = begin_idle();
    sim->net.delay_rare = 0;
    expect_prompt_writes(sim);
    for (uint32_t i = 0; i < 4; i++) {
        const uint32_t follower = (sim_shard_leader(sim, 1)->number + 1 + i % 2) % NODES;
        sim_crash(sim, follower, false);
        EXPECT_TEXT(scenario_ask(sim, follower, "SET k v"), "+OK\r\n");
        EXPECT_TRUE(sim_start(sim, follower));
        sim_run_for(sim, 2000);
        expect_prompt_writes(sim);
    }
    scenario_end(sim);
}

TEST(reports, the_slow_heartbeats_of_an_idle_shard_are_not_stalls)
{
    struct sim *sim = begin_idle();
    struct sim_node *follower = sim_core(sim, 1, (sim_shard_leader(sim, 1)->number + 1) % NODES);
    const uint64_t *stall_count = &follower->core->stalls->counts[STALL_NO_LEADER];
    const uint64_t before = *stall_count;
    follower->config.stall_threshold_ms = 30;
    /* Other wakeups make some ticks fall just before a heartbeat. */
    for (uint32_t i = 0; i < 300; i++) {
        sim_wake(sim, follower->id);
        sim_run_for(sim, 173);
    }
    EXPECT_EQ(*stall_count, before);
    sim_crash(sim, sim_shard_leader(sim, 1)->number, false);
    sim_run_for(sim, 10000);
    EXPECT_TRUE(*stall_count > before);
    scenario_end(sim);
}
