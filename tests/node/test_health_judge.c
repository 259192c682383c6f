/* test_health_judge.c - verdicts from given measurements. tests/sim/scenario_health.c has whole clusters. */
#include "node/monitoring/health_judge.h"
#include "tests/test.h"

#define USUAL_US 300u

static struct health_report reports[PEERS_MAX + 1];
static uint32_t node_count;

static struct health_latency latency(uint32_t us)
{
    return (struct health_latency){.sustained_us = us, .peak_us = us, .baseline_us = USUAL_US};
}

static struct health_link *link_of(uint32_t from, uint32_t to)
{
    return &reports[from].links[to - (to > from)];
}

static void begin(uint32_t count)
{
    node_count = count;
    for (uint32_t i = 0; i < count; i++) {
        reports[i] = (struct health_report){.node = i + 1, .served = 1, .link_count = count - 1};
        reports[i].reads = reports[i].writes = latency(USUAL_US);
        for (uint32_t k = 0; k < count; k++) {
            if (k != i) *link_of(i, k) = (struct health_link){k + 1, 0, latency(USUAL_US)};
        }
    }
}

static void delay_echoes_to(uint32_t node, uint32_t us)
{
    for (uint32_t i = 0; i < node_count; i++) {
        if (i != node) link_of(i, node)->round_trip = latency(us);
    }
}

static struct health_evidence seen_by(uint32_t node)
{
    struct health_evidence evidence = {.count = node_count};
    for (uint32_t i = 0; i < node_count; i++)
        evidence.reports[i] = &reports[(node + i) % node_count];
    return evidence;
}

static enum health_level level_of(uint32_t node)
{
    const struct health_evidence evidence = seen_by(node);
    return health_judge(&evidence).level;
}

TEST(health_judge, only_the_slow_node_is_blamed_and_none_of_a_pair)
{
    for (uint32_t count = 2; count <= PEERS_MAX + 1; count++) {
        begin(count);
        delay_echoes_to(1, 8000);
        for (uint32_t i = 0; i < count; i++)
            EXPECT_EQ(level_of(i), i == 1 && count > 2 ? HEALTH_SICK : HEALTH_GOOD);
    }
}

TEST(health_judge, a_delay_is_due_to_the_network_the_cpu_or_load)
{
    begin(3);
    delay_echoes_to(0, 50000);
    struct health_evidence evidence = seen_by(0);
    EXPECT_EQ(health_judge(&evidence).cause, HEALTH_NETWORK_SLOW);
    reports[0].wait_us = 90000;
    EXPECT_EQ(health_judge(&evidence).cause, HEALTH_CPU_STARVED);
    reports[0].work_us = 50000;
    EXPECT_EQ(health_judge(&evidence).cause, HEALTH_NO_CAUSE);
}

TEST(health_judge, waits_for_a_cpu_at_the_other_end_are_no_network_delay)
{
    begin(3);
    link_of(0, 1)->round_trip = latency(50000);
    link_of(0, 2)->round_trip.peak_us = 50000;
    EXPECT_EQ(level_of(0), HEALTH_SICK);
    reports[2].wait_us = 50000;
    EXPECT_EQ(level_of(0), HEALTH_IMPAIRED);
    reports[1].wait_us = 50000;
    EXPECT_EQ(level_of(0), HEALTH_GOOD);
}

TEST(health_judge, unanswered_commands_blame_a_minority_or_an_idle_leader_but_no_overload)
{
    const struct health_verdict good = {0};
    begin(3);
    struct health_evidence leader = seen_by(0);
    const struct health_evidence follower = seen_by(1);
    for (uint32_t count = 1; count <= 3; count++) {
        reports[count % 3].unanswered = 4;
        EXPECT_EQ(health_judge_unanswered(&follower, &good), count == 1 ? 4 : 0);
        leader.led_idle = 0;
        EXPECT_EQ(health_judge_unanswered(&leader, &good), 0);
        leader.led_idle = 4;
        EXPECT_EQ(health_judge_unanswered(&leader, &good), count > 1 ? 4 : 0);
    }
}

TEST(health_judge, a_node_that_most_cannot_reach_impairs_no_other)
{
    begin(5);
    link_of(0, 4)->silent_count = HEALTH_DOWN_ROUNDS;
    EXPECT_EQ(level_of(0), HEALTH_IMPAIRED);
    link_of(1, 4)->silent_count = link_of(2, 4)->silent_count = HEALTH_DOWN_ROUNDS;
    EXPECT_EQ(level_of(0), HEALTH_GOOD);
}

TEST(health_judge, a_disk_that_was_always_slow_stays_ready)
{
    begin(3);
    reports[0].reads = latency(60000);
    EXPECT_EQ(level_of(0), HEALTH_SICK);
    reports[0].reads.baseline_us = 40000;
    EXPECT_EQ(level_of(0), HEALTH_IMPAIRED);
}

TEST(health_judge, writes_are_not_compared_with_idle_nodes)
{
    begin(3);
    reports[0].writes = latency(25000);
    EXPECT_EQ(level_of(0), HEALTH_IMPAIRED);
    reports[1].writes = reports[2].writes = (struct health_latency){0};
    EXPECT_EQ(level_of(0), HEALTH_GOOD);
}

TEST(health_judge, slow_nodes_leave_half_of_the_cluster_ready_and_broken_ones_one_node)
{
    const struct health_verdict slow = {.cause = HEALTH_CPU_STARVED};
    const struct health_verdict broken = {.cause = HEALTH_READS_HANG};
    begin(5);
    const struct health_evidence evidence = seen_by(0);
    for (uint32_t i = 1; i < 5; i++) {
        reports[i].level = HEALTH_SICK;
        EXPECT_EQ(health_judge_may_withdraw(&evidence, &slow), i < 2);
        EXPECT_EQ(health_judge_may_withdraw(&evidence, &broken), i < 4);
    }
}

TEST(health_judge, an_intermittent_symptom_does_not_make_the_verdict_flap)
{
    struct health_state state = {0};
    begin(3);
    const struct health_evidence evidence = seen_by(0);
    for (uint32_t round = 0; round < 100; round++) {
        delay_echoes_to(0, round % 7 < 2 ? 50000 : USUAL_US);
        health_judge_advance(&state, &evidence);
        EXPECT_EQ(state.verdict.level, round > 0 ? HEALTH_SICK : HEALTH_GOOD);
    }

    delay_echoes_to(0, USUAL_US);
    for (uint32_t round = 0; round < HEALTH_HOLD_ROUNDS + HEALTH_PROBATION_ROUNDS; round++) {
        health_judge_advance(&state, &evidence);
        EXPECT_EQ(state.verdict.level, round < HEALTH_HOLD_ROUNDS ? HEALTH_SICK : HEALTH_PROBATION);
    }
    health_judge_advance(&state, &evidence);
    EXPECT_EQ(state.verdict.level, HEALTH_GOOD);
}

static uint32_t rounds_until(enum health_level level, struct health_state *state,
                             const struct health_evidence *evidence)
{
    uint32_t count = 0;
    for (; count < 100 && state->verdict.level != level; count++)
        health_judge_advance(state, evidence);
    return count;
}

TEST(health_judge, a_node_is_not_blamed_for_loss_that_shows_on_its_link_first)
{
    struct health_state state = {0};
    begin(3);
    const struct health_evidence evidence = seen_by(0);
    link_of(0, 1)->round_trip = latency(50000);
    for (uint32_t round = 0; round < 20; round++) {
        if (round == 4) link_of(2, 1)->round_trip.peak_us = 50000;
        health_judge_advance(&state, &evidence);
        EXPECT_EQ(state.verdict.level, HEALTH_GOOD);
    }
}

TEST(health_judge, a_failed_probe_counts_once_idle_replicas_have_probed_again)
{
    begin(3);
    struct health_evidence evidence = seen_by(0);
    evidence.failing = 1;
    EXPECT_EQ(rounds_until(HEALTH_SICK, &(struct health_state){0}, &evidence), 6);
}

TEST(health_judge, a_sick_node_is_not_ready_as_soon_as_one_link_recovers)
{
    struct health_state state = {0};
    begin(3);
    const struct health_evidence evidence = seen_by(0);
    delay_echoes_to(0, 50000);
    for (uint32_t round = 0; round < 10; round++) health_judge_advance(&state, &evidence);
    link_of(1, 0)->round_trip = latency(USUAL_US);
    link_of(1, 0)->round_trip.peak_us = 50000;
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(level_of(i), i == 0 ? HEALTH_SICK : HEALTH_GOOD);
    EXPECT_EQ(rounds_until(HEALTH_IMPAIRED, &state, &evidence), 100);
    link_of(1, 0)->round_trip.peak_us = USUAL_US;
    EXPECT_EQ(rounds_until(HEALTH_IMPAIRED, &state, &evidence), HEALTH_HOLD_ROUNDS + 1);
}

TEST(health_judge, nodes_with_the_same_symptom_cannot_take_the_clients)
{
    const struct health_verdict broken = {.cause = HEALTH_READS_HANG};
    begin(3);
    const struct health_evidence evidence = seen_by(0);
    reports[1].cause = reports[2].cause = broken.cause;
    EXPECT_FALSE(health_judge_may_withdraw(&evidence, &broken));
}

TEST(health_series, a_change_becomes_the_peak_then_sustained_and_then_the_baseline)
{
    struct health_series series = {0};
    health_series_add(&series, USUAL_US, USUAL_US);
    for (uint32_t count = 1; count <= 2 * HEALTH_BASELINE_SAMPLES; count++) {
        health_series_add(&series, 9000, 9000);
        const struct health_latency result = health_series_get(&series);
        EXPECT_EQ(result.peak_us == 9000, count >= 3);
        EXPECT_EQ(result.sustained_us == 9000, count >= 5);
        EXPECT_EQ(result.baseline_us, count < 2 * HEALTH_BASELINE_SAMPLES ? USUAL_US : 9000);
    }
}

TEST(health_report, it_survives_encoding_and_no_prefix_is_accepted)
{
    struct buf bytes = {0};
    struct health_report decoded;
    begin(PEERS_MAX + 1);
    link_of(0, PEERS_MAX)->round_trip.peak_us = 77;
    health_report_encode(&reports[0], &bytes);
    for (uint64_t size = 0; size <= bytes.size; size++) {
        struct reader reader = reader_of(slice_of(bytes.data, size));
        EXPECT_EQ(health_report_decode(&reader, &decoded), size == bytes.size);
    }
    EXPECT_EQ(decoded.links[PEERS_MAX - 1].round_trip.peak_us, 77);
    buf_close(&bytes);
}
