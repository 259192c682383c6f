/* Tests of stages.c and of the metrics with labels: a delay that is caused shows where it is. */
#include "node/commands/command.h"
#include "node/metrics/metrics.h"
#include "node/monitoring/stages.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

static uint64_t last_ms(const struct core *core, enum stages_stage stage)
{
    EXPECT_TRUE(stages_of(core, stage)->count > 0);
    return stages_of(core, stage)->last_us / 1000;
}

static void slow_down(struct member *member, uint64_t ms)
{
    member->disk.latency_min = member->disk.latency_max = ms;
}

/* The value of the line of /metrics that begins with @name; -1: there is none. */
static double metric(struct core *core, const char *name)
{
    char text[160];
    struct buf body = {0};
    metrics_prometheus(core, &body);
    buf_u8(&body, 0);
    const int size = snprintf(text, sizeof text, "\nflashkv_%s ", name);
    const char *at = strstr((const char *)body.data, text);
    const double value = at != NULL ? strtod(at + size, NULL) : -1;
    buf_close(&body);
    return value;
}

TEST(stages, slow_followers_show_in_replicate_and_a_slow_leader_in_commit_alone)
{
    struct trio trio;
    trio_open(&trio);
    struct core *leader = trio.members[0].core;
    slow_down(&trio.members[1], 40);
    slow_down(&trio.members[2], 80);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 200), "+OK\r\n");
    EXPECT_EQ(last_ms(leader, STAGE_REPLICATE) / 10, 4);
    EXPECT_EQ(last_ms(leader, STAGE_COMMIT) / 10, 4);
    EXPECT_EQ(leader->stages->requests[STAGES_WRITE].last_us / 10000, 4);
    slow_down(&trio.members[0], 70);
    slow_down(&trio.members[1], 0);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 200), "+OK\r\n");
    EXPECT_TRUE(last_ms(leader, STAGE_REPLICATE) < 10);
    EXPECT_EQ(last_ms(leader, STAGE_COMMIT) / 10, 7);
    EXPECT_EQ(leader->stages->requests[STAGES_WRITE].count, 2);
    EXPECT_EQ(leader->stages->requests[STAGES_READ].count, 0);
    EXPECT_TRUE(stages_of(leader, STAGE_APPLY)->count > 0);
    /* Two quick followers do without the leader's disk. */
    slow_down(&trio.members[2], 0);
    trio_run(&trio, 300);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 200), "+OK\r\n");
    EXPECT_TRUE(last_ms(leader, STAGE_COMMIT) < 10);
    trio_close(&trio);
}

TEST(stages, a_forwarded_request_is_timed_where_its_client_is_and_evaluated_at_the_leader)
{
    struct trio trio;
    trio_open(&trio);
    const struct stages *origin = trio.members[1].core->stages;
    const struct stages *leader = trio.members[0].core->stages;
    for (int at = 0; at < NODES; at++) slow_down(&trio.members[at], 30);
    EXPECT_TEXT(trio_ask(&trio, 1, "SET k v\r\n", 200), "+OK\r\n");
    EXPECT_TEXT(trio_ask(&trio, 1, "GET k\r\n", 200), "$1\r\nv\r\n");
    EXPECT_EQ(origin->requests[STAGES_WRITE].count, 1);
    EXPECT_EQ(origin->requests[STAGES_WRITE].last_us / 10000, 3);
    EXPECT_EQ(origin->requests[STAGES_READ].count, 1);
    EXPECT_TRUE(origin->requests[STAGES_READ].last_us < 10000);
    EXPECT_EQ(origin->of[STAGE_EVALUATE].count, 0);
    EXPECT_EQ(leader->of[STAGE_EVALUATE].count, 2);
    EXPECT_EQ(leader->requests[STAGES_WRITE].count, 0);
    trio_close(&trio);
}

TEST(stages, a_command_in_slices_shows_in_evaluate_through_any_node)
{
    struct trio trio;
    trio_open(&trio);
    struct core *leader = trio.members[0].core;
    for (int at = 0; at < 2; at++) {
        const struct core *core = trio.members[at].core;
        stages_reset(leader->stages);
        EXPECT_TEXT(trio_ask(&trio, at, "EVAL \"for i = 1, 1e7 do end return 1\" 0\r\n", 1500),
                    ":1\r\n");
        const struct latency *requests = core->stages->requests;
        const uint64_t whole_us = requests[STAGES_READ].sum_us + requests[STAGES_WRITE].sum_us;
        EXPECT_LT(20000, whole_us);
        EXPECT_TRUE(stages_of(leader, STAGE_EVALUATE)->sum_us > whole_us / 10 * 7);
        EXPECT_LT(last_ms(core, STAGE_QUEUE), 2);
        EXPECT_EQ(leader->stages->sampled_request_count, 0);
    }
    trio_close(&trio);
}

TEST(stages, a_pause_shows_in_queue_and_a_full_socket_in_reply)
{
    struct fixture fixture;
    fixture_open(&fixture);
    struct core *core = fixture.core;
    EXPECT_TEXT(fixture_say(&fixture, "CLIENT PAUSE 320 WRITE"), "+OK\r\n");
    fixture_put(&fixture, 1, "SET k v\r\n");
    fixture_run(&fixture, 400);
    EXPECT_TRUE(last_ms(core, STAGE_QUEUE) >= 300 && last_ms(core, STAGE_QUEUE) < 320);
    EXPECT_EQ(last_ms(core, STAGE_REPLY), 0);
    fixture.clients[2].take_max = 1;
    fixture_put(&fixture, 2, "GET k\r\n");
    fixture_run(&fixture, 205);
    fixture.clients[2].take_max = UINT64_MAX;
    core_client_writable(core, fixture.clients[2].session);
    fixture_run(&fixture, 1);
    EXPECT_EQ(last_ms(core, STAGE_REPLY) / 10, 20);
    EXPECT_EQ(core->stages->sampled_request_count, 0);
    fixture_close(&fixture);
}

TEST(stages, what_blocks_or_is_never_finished_is_left_out)
{
    struct fixture fixture;
    fixture_open(&fixture);
    const struct stages *stages = fixture.core->stages;
    fixture_put(&fixture, 1, "BLPOP list 0.5\r\n");
    fixture_put(&fixture, 2, "*2\r\n$3\r\nGET\r\n");
    fixture_put(&fixture, 3, "SET k v\r\n");
    core_client_closed(fixture.core, fixture.clients[3].session);
    fixture_run(&fixture, 1000);
    EXPECT_TEXT(fixture_got(&fixture, 1), "*-1\r\n");
    EXPECT_EQ(stages->requests[STAGES_READ].count + stages->requests[STAGES_WRITE].count, 0);
    EXPECT_EQ(stages->sampled_request_count, 0);
    fixture_close(&fixture);
}

static uint64_t clock_count;

static uint64_t count_clock(void *context)
{
    clock_count++;
    return ((const struct fixture *)context)->now_ms * 1000000;
}

TEST(stages, few_of_many_requests_are_timed_and_stand_for_all)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.net.clock_ns = count_clock;
    for (int ms = 0; ms < 5000; ms++) {
        if (ms == 2000) clock_count = 0;
        for (int at = 0; at < 8; at++) fixture_put(&fixture, at, "GET k\r\n");
        fixture_run(&fixture, 1);
    }
    const uint64_t count = fixture.core->stages->requests[STAGES_READ].count;
    EXPECT_TRUE(count > 34000 && count < 46000);
    EXPECT_TRUE(clock_count < 3 * 8000 / 8); /* The meter of commands asks, too. */
    fixture_close(&fixture);
}

TEST(stages, metrics_tell_families_refusals_and_memory)
{
    struct fixture fixture;
    fixture_open(&fixture);
    struct core *core = fixture.core;
    (void)fixture_ask_lines(
        &fixture, "SET k v\r\nGET k\r\nHSET k a b\r\nHGET\r\nCONFIG GET drain\r\nAUTH a b\r\n");
    EXPECT_TRUE(metric(core, "family_commands_total{family=\"string\"}") == 2);
    EXPECT_TRUE(metric(core, "family_errors_total{family=\"string\"}") == 0);
    EXPECT_TRUE(metric(core, "family_errors_total{family=\"hash\"}") == 2);
    EXPECT_TRUE(metric(core, "family_commands_total{family=\"server\"}") == 1);
    EXPECT_TRUE(metric(core, "refusals_total{reason=\"auth\"}") == 1);
    EXPECT_TRUE(metric(core, "refusals_total{reason=\"index_full\"}") == 0);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET max-index-memory 1"), "+OK\r\n");
    EXPECT_TRUE(strncmp(fixture_say(&fixture, "SET other v"), "-OOM", 4) == 0);
    EXPECT_TRUE(metric(core, "refusals_total{reason=\"index_full\"}") == 1);
    const double before = metric(core, "owner_memory_bytes{owner=\"clients\"}");
    fixture_put(&fixture, 1, "*2\r\n$3\r\nGET\r\n$60000\r\n");
    for (int i = 0; i < 5000; i++) fixture_put(&fixture, 1, "0123456789");
    EXPECT_TRUE(metric(core, "owner_memory_bytes{owner=\"clients\"}") >= before + 50000);
    EXPECT_TRUE(metric(core, "turn_max_us") >= 0);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET metrics-old-names no"), "+OK\r\n");
    EXPECT_TRUE(metric(core, "turn_max_us") == -1);
    fixture_close(&fixture);
}

/* One that has no family would be counted nowhere. */
TEST(stages, every_group_of_commands_is_a_family)
{
    struct fixture fixture;
    struct buf body = {0};
    fixture_open(&fixture);
    metrics_prometheus(fixture.core, &body);
    buf_u8(&body, 0);
    for (uint32_t i = 0; i < command_count(); i++) {
        char text[96];
        (void)snprintf(text, sizeof text, "{family=\"%s\"}", command_at(i)->group);
        if (strstr((const char *)body.data, text) == NULL) fail_msg("there is no %s", text);
    }
    buf_close(&body);
    fixture_close(&fixture);
}

TEST(stages, metrics_tell_each_member)
{
    struct trio trio;
    trio_open(&trio);
    struct core *leader = trio.members[0].core;
    struct core *follower = trio.members[1].core;
    trio.members[2].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 3000), "+OK\r\n");
    EXPECT_TRUE(metric(leader, "member_lag_entries{member=\"b\"}") == 0);
    EXPECT_TRUE(metric(leader, "member_lag_entries{member=\"c\"}") == 1);
    EXPECT_TRUE(metric(leader, "member_lag_seconds{member=\"c\"}") >= 2);
    EXPECT_TRUE(metric(follower, "member_lag_entries{member=\"c\"}") == -1);
    EXPECT_TRUE(metric(follower, "member_round_trip_seconds{member=\"a\"}") > 0);
    const double sent = metric(leader, "member_sent_bytes_total{member=\"b\"}");
    const double received = metric(follower, "member_received_bytes_total{member=\"a\"}");
    EXPECT_TRUE(received > 0.8 * sent && received <= sent);
    trio_close(&trio);
}
