/* A cross-shard transaction has one time: for its TTLs, for the keys that it copies, and for TIME. */
#include <stdlib.h>

#include "node/engine/eval.h"
#include "tests/sim/scenario_twopc.h"

#define COUNT(items) (sizeof(items) / sizeof((items)[0]))
#define HOUR_MS 3600000
#define TOGETHER_MS 25 /* Includes the time between two reads. */
#define NOW "local time = redis.call('time') local now = time[1] * 1000 + time[2] / 1000 "

/* The script holds the key {@tag}n for about a second. */
static struct sim_session *hold(struct sim *sim, uint32_t shard)
{
    struct sim_session *script = scenario_connect(sim, shard);
    sim_shard_leader(sim, shard)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(script, "EVAL \"for _ = 1, 2500000 do end\" 1 {%c}n", "bcp"[shard]);
    sim_run_for(sim, 20);
    return script;
}

static void await_holder(struct sim_session *script)
{
    EXPECT_TEXT(sim_session_receive(script, 300), "");
    EXPECT_TEXT(receive(script), NIL);
}

static int64_t call_number(struct sim_session *client, const char *line)
{
    EXPECT_NE(scenario_call(client, line)[0], '-');
    return client->reply.nodes[client->reply.count - 1].integer;
}

/* The simulated time at which the TTL that @line reads runs out, at the latest. */
static int64_t expiry_of(struct sim_session *client, const char *line)
{
    const int64_t left_ms = call_number(client, line);
    EXPECT_LT(0, left_ms);
    return left_ms + (int64_t)(client->sim->now / SIM_MS);
}

TEST(twopc_time, equal_ttls_expire_together_and_begin_after_the_wait)
{
    static const struct {
        uint32_t holder, reply_count;
        const char *line, *first, *second;
    } cases[] = {{PARTICIPANT, 5, "MULTI\r\nSET c 1 EX 60\r\nINCR {p}n\r\nSET p 1 EX 60\r\nEXEC",
                  "PTTL c", "PTTL p"},
                 {COORDINATOR, 6,
                  "MULTI\r\nSET c 1 EX 60\r\nSET p 1 EX 60\r\nINCR {c}n\r\nINCR {c}n\r\nEXEC",
                  "PTTL c", "PTTL p"},
                 {PARTICIPANT, 6,
                  "MULTI\r\nGET c\r\nSET b 1 EX 60\r\nINCR {p}n\r\nEXPIRE p 60\r\nEXEC", "PTTL b",
                  "PTTL p"},
                 {BYSTANDER, 1,
                  "EVAL \"redis.call('set', 'c', 1, 'ex', 60) redis.call('incr', '{b}n') "
                  "redis.call('hsetex', '{p}h', 'ex', 60, 'fields', 1, 'f', 1)\" 1 c",
                  "PTTL c", "HPTTL {p}h FIELDS 1 f"}};
    for (uint32_t i = 0; i < COUNT(cases); i++) {
        struct sim *sim = begin(60 + i);
        struct sim_session *client = scenario_connect(sim, 0);
        /* Relative TTLs ignore wall clocks. */
        for (uint32_t k = 0; k < 3; k++) sim_core(sim, PARTICIPANT, k)->wall_offset_ms = HOUR_MS;
        sim_run_for(sim, 1500);
        EXPECT_LT(leader_of(sim, COORDINATOR)->now.wall_ms + HOUR_MS / 2,
                  leader_of(sim, PARTICIPANT)->now.wall_ms);
        struct sim_session *holder = hold(sim, cases[i].holder);
        sim_session_send(client, "%s", cases[i].line);
        await_holder(holder);
        const int64_t expected = (int64_t)(sim->now / SIM_MS) + 60000;
        for (uint32_t k = 0; k < cases[i].reply_count; k++) EXPECT_NE(receive(client)[0], '-');
        const int64_t first = expiry_of(client, cases[i].first);
        assert_in_range(first, expected - TOGETHER_MS, expected + 200);
        assert_in_range(expiry_of(client, cases[i].second), first - TOGETHER_MS,
                        first + TOGETHER_MS);
        scenario_end(sim);
    }
}

TEST(twopc_time, transaction_that_does_not_wait_sets_its_ttls_in_one_attempt)
{
    struct sim *sim = begin(64);
    struct sim_session *client = scenario_connect(sim, 0);
    const uint64_t count = leader_of(sim, COORDINATOR)->distributed.stats.restart_count;
    sim_session_send(client, "MULTI\r\nSETEX c 9 1\r\nSETEX p 9 1\r\nSETEX b 9 1\r\nEXEC");
    for (uint32_t k = 0; k < 5; k++) EXPECT_NE(receive(client)[0], '-');
    EXPECT_EQ(leader_of(sim, COORDINATOR)->distributed.stats.restart_count, count);
    scenario_end(sim);
}

/* The destination's shard has read its clock long before the copy. */
TEST(twopc_time, copy_does_not_shorten_a_ttl)
{
    static const char *const copies[] = {"'rename', '{p}h', '{c}h'", "'copy', '{p}h', '{c}h'"};
    for (uint32_t i = 0; i < COUNT(copies); i++) {
        struct sim *sim = begin(65);
        struct sim_session *client = scenario_connect(sim, 0);
        EXPECT_EQ(call_number(client, "HSETEX {p}h EX 30 FIELDS 1 f 1"), 1);
        EXPECT_EQ(call_number(client, "EXPIRE {p}h 60"), 1);
        const int64_t key = expiry_of(client, "PTTL {p}h");
        const int64_t field = expiry_of(client, "HPTTL {p}h FIELDS 1 f");
        struct sim_session *holder = hold(sim, BYSTANDER);
        sim_session_send(client, "EVAL \"" NOW "redis.call('incr', '{b}n') redis.call(%s)\" 1 c",
                         copies[i]);
        await_holder(holder);
        EXPECT_TEXT(receive(client), NIL);
        assert_in_range(expiry_of(client, "PTTL {c}h"), key - TOGETHER_MS, key + 100);
        assert_in_range(expiry_of(client, "HPTTL {c}h FIELDS 1 f"), field - TOGETHER_MS,
                        field + 100);
        scenario_end(sim);
    }
}

/* The first script reads the clock and waits. The second one, with another first key, overtakes it. */
TEST(twopc_time, time_does_not_go_back_for_an_undeclared_key)
{
    static const char *const keys[] = {"{c}time", "{p}time"};
    static const char *const script = "EVAL \"" NOW "redis.call('incr', ARGV[2]) "
                                      "return now >= tonumber(redis.call('set', ARGV[1], "
                                      "string.format('%d', now), 'get') or 0)\"";
    for (uint32_t i = 0; i < 2 * COUNT(keys); i++) {
        struct sim *sim = begin(66);
        struct sim_session *first = scenario_connect(sim, 0);
        struct sim_session *second = scenario_connect(sim, 0);
        struct sim_session *holder = hold(sim, BYSTANDER);
        const bool is_in_exec = i >= COUNT(keys);
        sim_session_send(first, "%s%s 1 {c}1 %s {b}n%s",
                         is_in_exec ? "MULTI\r\nSETEX c 9 1\r\n" : "", script, keys[i % 2],
                         is_in_exec ? "\r\nEXEC" : "");
        sim_run_for(sim, 50);
        sim_session_send(second, "%s 1 {c}2 %s {c}2", script, keys[i % 2]);
        EXPECT_TEXT(receive(second), ":1\r\n");
        await_holder(holder);
        for (uint32_t k = 0; is_in_exec && k < 3; k++) EXPECT_EQ(receive(first)[0], '+');
        EXPECT_TEXT(receive(first), is_in_exec ? "*2\r\n" OK_REPLY ":1\r\n" : ":1\r\n");
        scenario_end(sim);
    }
}

/* Stores the time in the key ARGV[1], and returns by how much that has advanced. */
#define STAMP                                                                                      \
    "EVAL \"" NOW "return now - tonumber(redis.call('set', ARGV[1], string.format('%d', now), "    \
    "'get'))\" 1 "

static void set_ahead(struct sim *sim, uint32_t shard, int64_t offset_ms)
{
    for (uint32_t k = 0; k < 3; k++) sim_core(sim, shard, k)->wall_offset_ms = offset_ms;
    sim_run_for(sim, 1500);
    EXPECT_LT(leader_of(sim, BYSTANDER)->now.wall_ms + (uint64_t)offset_ms / 2,
              leader_of(sim, shard)->now.wall_ms);
}

static int64_t advance_of(struct sim *sim, const char *line)
{
    struct sim_session *client = scenario_connect(sim, 0);
    const int64_t advance_ms = call_number(client, line);
    sim_session_close(client);
    return advance_ms;
}

TEST(twopc_time, time_does_not_go_back_between_shards_with_different_clocks)
{
    static const char *const lines[] = {STAMP "c p", STAMP "p p", STAMP "b p"};
    for (uint32_t shard = COORDINATOR; shard <= PARTICIPANT; shard++) {
        struct sim *sim = begin(67);
        set_ahead(sim, shard, 60000);
        for (uint32_t i = 0; i < 2 * COUNT(lines); i++)
            EXPECT_TRUE(advance_of(sim, lines[i % COUNT(lines)]) >= 0);
        scenario_end(sim);
    }
}

TEST(twopc_time, time_from_another_shard_survives_a_failover_and_a_migration)
{
    struct sim *sim = begin(68);
    set_ahead(sim, COORDINATOR, 60000);
    EXPECT_TRUE(advance_of(sim, STAMP "c p") >= 0);
    transfer(sim, PARTICIPANT, 0);
    EXPECT_EQ(advance_of(sim, STAMP "p p"), 0);

    scenario_shard_run(sim, "MERGE 0 0");
    EXPECT_TRUE(advance_of(sim, STAMP "p p") >= 0);

    /* TIME runs again once the clock has caught up. */
    sim_run_for(sim, 61000);
    EXPECT_TRUE(advance_of(sim, STAMP "p p") > 0);
    scenario_end(sim);
}

TEST(twopc_time, script_that_a_full_shard_rejects_logs_nothing_there)
{
    struct sim *sim = begin(71);
    set_ahead(sim, COORDINATOR, 60000);
    fill_disks(sim, PARTICIPANT, 'p');
    const uint64_t index = last_index(sim, PARTICIPANT);
    for (uint32_t i = 0; i < 20; i++)
        EXPECT_EQ(advance_of(sim, "EVAL \"" NOW "redis.pcall('del', 'p') "
                                  "return redis.call('incr', 'c')\" 1 c"),
                  i + 1);
    EXPECT_EQ(last_index(sim, PARTICIPANT), index);
    end_with_space(sim, PARTICIPANT);
}

TEST(twopc_time, wrong_clock_does_not_stop_the_time_of_other_shards)
{
    struct sim *sim = begin(69);
    set_ahead(sim, COORDINATOR, HOUR_MS);
    EXPECT_TRUE(advance_of(sim, STAMP "c p") >= 0);
    EXPECT_TRUE(advance_of(sim, STAMP "p p") < -HOUR_MS / 2);
    EXPECT_TRUE(advance_of(sim, STAMP "c c") >= 0);
    EXPECT_TRUE(advance_of(sim, STAMP "p c") < -HOUR_MS / 2);
    scenario_end(sim);
}

/* Each attempt of the script uses another key, which a script of the key's own shard has used since. */
TEST(twopc_time, script_with_ever_new_keys_of_a_participant_completes)
{
    struct sim *sim = begin(70);
    struct sim_session *script = scenario_connect(sim, 0);
    struct sim_session *rival = scenario_connect(sim, PARTICIPANT);
    sim_shard_leader(sim, COORDINATOR)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(script, "%s",
                     "EVAL \"redis.call('get', 'p') " NOW "for _ = 1, 250000 do end "
                     "local last = redis.call('get', '{p}' .. math.floor(now)) "
                     "redis.call('set', 'p', 1) return now - (last or now)\" 1 c");
    const uint64_t count = leader_of(sim, COORDINATOR)->distributed.stats.restart_count;
    const char *reply = "";
    for (uint32_t i = 0; i < 500 && reply[0] == 0; i++) {
        (void)call_number(rival,
                          "EVAL \"" NOW "for key = now - 120, now do redis.call('set', '{p}' "
                          ".. key, now) end return 0\" 1 {p}");
        reply = sim_session_receive(script, 10);
    }
    EXPECT_TRUE(reply[0] == ':' && reply[1] != '-');
    EXPECT_LT(count + 3, leader_of(sim, COORDINATOR)->distributed.stats.restart_count);
    scenario_end(sim);
}

static void step_clocks(struct sim *sim, int64_t offset_ms)
{
    for (uint32_t id = 0; id < sim->node_count; id++) sim->nodes[id].wall_offset_ms += offset_ms;
}

#define SPIN "for _ = 1, 10000000 do end "

/* The script runs for about four seconds. */
static struct sim_session *start_long_script(struct sim *sim, const char *before, const char *after)
{
    struct sim_session *script = scenario_connect(sim, 0);
    sim_shard_leader(sim, COORDINATOR)->config.slice_units = 64;
    sim_shard_leader(sim, COORDINATOR)->config.script_time_ms = 60000;
    sim->slice_time = 1000;
    sim_session_send(script, "EVAL \"%s " SPIN "%s\" 1 c", before, after);
    EXPECT_TEXT(sim_session_receive(script, 300), "");
    return script;
}

static int64_t offset_of(struct sim *sim, uint32_t shard)
{
    return leader_of(sim, shard)->expiry.offset_ms;
}

TEST(twopc_time, only_a_large_correction_of_the_clock_restarts_a_script)
{
    static const int64_t steps_ms[] = {200, -200, 5000, -5000};
    for (uint32_t i = 0; i < COUNT(steps_ms); i++) {
        struct sim *sim = begin(80 + i);
        const struct distributed_stats *stats = &leader_of(sim, COORDINATOR)->distributed.stats;
        const int64_t offset_ms = offset_of(sim, COORDINATOR);
        struct sim_session *script = start_long_script(
            sim, "redis.call('set', 'p', 1, 'ex', 60) redis.call('set', 'c', 1, 'ex', 60) " NOW,
            "return redis.call('pexpiretime', 'c') - now");
        const uint64_t count = stats->restart_count;
        step_clocks(sim, steps_ms[i]);
        RUN_UNTIL(sim, offset_of(sim, COORDINATOR) != offset_ms)

        EXPECT_TEXT(receive(script), ":60000\r\n");
        EXPECT_EQ(stats->restart_count > count, llabs(steps_ms[i]) > 1000);
        scenario_end(sim);
    }
}

/* A slice of the script could otherwise take a key for expired that other clients still see. */
TEST(twopc_time, script_waits_while_its_time_is_ahead_of_the_corrected_clock)
{
    struct sim *sim = begin(84);
    struct shard *shard = leader_of(sim, COORDINATOR);
    struct sim_session *script = scenario_connect(sim, 0);
    const int64_t offset_ms = offset_of(sim, COORDINATOR);
    sim_shard_leader(sim, COORDINATOR)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(script, "EVAL \"" NOW "for _ = 1, 500000 do end return now\" 1 c");
    sim_run_for(sim, 50);
    step_clocks(sim, -450);

    RUN_UNTIL(sim, offset_of(sim, COORDINATOR) < offset_ms)
    sim_run_for(sim, 10);
    EXPECT_EQ(shard->jobs.count, 1);
    const struct job *job = shard->jobs.list[0];
    EXPECT_LT(shard->now.wall_ms, job_eval(job)->now.wall_ms);
    EXPECT_EQ(job_wait(job), WAIT_CLOCK);

    RUN_UNTIL(sim, job_wait(job) != WAIT_CLOCK)
    EXPECT_LE(job_eval(job)->now.wall_ms, shard->now.wall_ms);
    EXPECT_LE(shard->now.wall_ms, job_eval(job)->now.wall_ms + 5);
    EXPECT_EQ(receive(script)[0], ':');
    scenario_end(sim);
}

/* With the new offset, followers would expire keys that the script keeps alive. */
TEST(twopc_time, small_step_forward_waits_for_a_script_that_pauses_expiry)
{
    struct sim *sim = begin(85);
    const struct shard *shard = leader_of(sim, COORDINATOR);
    const int64_t offset_ms = offset_of(sim, COORDINATOR);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "SET c 1 PX 1800"), OK_REPLY);
    struct sim_session *script = start_long_script(sim, "redis.call('mget', 'c', 'p')", "return 1");
    RUN_UNTIL(sim, shard->jobs.paused_ms != 0)
    step_clocks(sim, 200);
    RUN_UNTIL(sim, shard->jobs.paused_ms == 0 || offset_of(sim, COORDINATOR) != offset_ms)
    EXPECT_EQ(shard->jobs.paused_ms, 0);
    EXPECT_TEXT(receive(script), ":1\r\n");
    RUN_UNTIL(sim, offset_of(sim, COORDINATOR) != offset_ms)
    scenario_end(sim);
}
