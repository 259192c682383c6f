/* Reads of a follower's own replica go to the leader while that replica lags (readindex_defer_to_leader()). */
#include "node/commands/ranges/query_inner.h"
#include "node/replication/forwarding/proxy.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "tests/sim/scenario_twopc.h"

#define STALL_MS 600000u
#define KEY_COUNT 3000u

static uint32_t follower_of(struct sim *sim, uint32_t shard)
{
    return (sim_shard_leader(sim, shard)->number + 1) % sim->node_count;
}

/* The replica on @node will not apply the write to @key. */
static void stall(struct sim *sim, uint32_t shard, uint32_t node, const char *key)
{
    sim_run_for(sim, 500);
    sim_core(sim, shard, node)->disk.stalled_until = sim->now + STALL_MS * SIM_MS;
    scenario_set(sim, node, key, 7);
}

static void end(struct sim *sim)
{
    uint32_t node = NOBODY;
    for (uint32_t i = 0; i < sim->core_count; i++) {
        if (sim->nodes[i].disk.stalled_until > sim->now) node = sim->nodes[i].number;
        sim->nodes[i].disk.stalled_until = 0;
    }
    if (node != NOBODY) {
        sim_crash(sim, node, true);
        EXPECT_TRUE(sim_start(sim, node));
    }
    scenario_end(sim);
}

static void expect_same(struct sim_session *lagging, struct sim_session *current, const char *line)
{
    const char *reply = scenario_call(current, line);
    if (reply[0] == '-' || reply[0] == 0) fail_msg("%s: %s", line, reply);
    EXPECT_TEXT(scenario_call(lagging, line), reply);
}

/* Enough keys for several slices. */
static void fill(struct sim *sim)
{
    char line[128];
    (void)snprintf(line, sizeof line,
                   "EVAL \"for i = 1, %u do redis.call('set', 'f' .. i, i) end return 1\" 0",
                   KEY_COUNT);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, line), ":1\r\n");
}

TEST(lagging_reads, each_kind_gets_the_answer_of_the_leader)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        char at[64];
        struct sim *sim = scenario_shard_begin(3, 1 + shard, 1);
        if (shard == 1) scenario_shard_run(sim, "MOVE 0 1");
        fill(sim);
        const uint32_t node = follower_of(sim, shard);
        struct sim_session *lagging = scenario_connect(sim, node);
        struct sim_session *current = scenario_connect(sim, sim_shard_leader(sim, shard)->number);
        stall(sim, shard, node, "k");
        const char *revision = strchr(scenario_call(current, "KV.GET k"), ':') + 1;
        (void)snprintf(at, sizeof at, "KV.GET k AT %llu", strtoull(revision, NULL, 10));

        const char *const lines[] = {
            "KEYS k*",  "KEYS *", "KV.RANGE a z", "KV.RANGE a z COUNT", "KV.HISTORY k",
            "KV.GET k", at};
        for (uint32_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
            expect_same(lagging, current, lines[i]);

        const uint64_t begun = sim->now; /* Only the first read has waited for the replica. */
        sim_session_send(lagging, "SET n 1\r\nKEYS n\r\nDEL n\r\nKEYS n");
        const char *const replies[] = {OK_REPLY, "*1\r\n" ONE(n), ":1\r\n", "*0\r\n"};
        for (uint32_t i = 0; i < sizeof replies / sizeof replies[0]; i++)
            EXPECT_TEXT(receive(lagging), replies[i]);
        EXPECT_LT(sim->now - begun, sim->nodes[node].config.park_ms * SIM_MS);
        end(sim);
    }
}

TEST(lagging_reads, a_split_database_combines_local_and_forwarded_parts)
{
    struct sim *sim = begin(2);
    struct sim_session *lagging = scenario_connect(sim, 0);
    struct sim_session *current = scenario_connect(sim, 1);
    stall(sim, PARTICIPANT, 0, "p");
    expect_same(lagging, current, "KV.RANGE a z");
    EXPECT_TRUE(starts_with(scenario_call(lagging, "KEYS *"), "*3\r\n"));
    end(sim);
}

TEST(lagging_reads, a_revocation_applies_to_an_old_token)
{
    char line[512];
    struct sim *sim = begin(5);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *admin = scenario_connect(sim, 1);
    transfer(sim, BYSTANDER, 1);
    EXPECT_TEXT(scenario_call(admin, "ACL SETUSER app on >secret ~* +@all"), OK_REPLY);
    EXPECT_TEXT(scenario_call(reader, "AUTH app secret"), OK_REPLY);
    const char *token = strchr(scenario_call(reader, "KV.RANGE a z REVISION") + strlen("*2\r\n"),
                               '\n') +
                        1;
    (void)snprintf(line, sizeof line, "KV.GET b AT %.*s", (int)strcspn(token, "\r"), token);
    EXPECT_TRUE(starts_with(scenario_call(reader, line), "*3"));

    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++)
        sim_core(sim, shard, 0)->disk.stalled_until = sim->now + STALL_MS * SIM_MS;
    EXPECT_TEXT(scenario_call(admin, "ACL SETUSER app resetkeys"), OK_REPLY);
    EXPECT_TRUE(starts_with(scenario_call(reader, line), "-NOPERM"));
    end(sim);
}

static struct sim *begin_with_large_range(void)
{
    struct sim *sim = scenario_begin(3, 3, 3);
    char line[4200] =
        "EVAL \"for i = 1, 300 do redis.call('set', 'f' .. i, ARGV[1]) end return 1\" 0 ";
    scenario_noise(line + strlen(line), 4000, 1);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, line), ":1\r\n");
    return sim;
}

TEST(lagging_reads, a_range_above_the_reply_limit_is_a_retryable_error)
{
    struct sim *sim = begin_with_large_range();
    const uint32_t node = follower_of(sim, 0);
    struct sim_session *lagging = scenario_connect(sim, node);
    stall(sim, 0, node, "k");
    struct config *config = leader_of(sim, 0)->core->config;
    config->output_limit_size = config->max_value_size = 256 * KIB;
    EXPECT_TRUE(starts_with(scenario_call(lagging, "KV.RANGE a z"), "-CLUSTERDOWN"));
    EXPECT_TEXT(scenario_call(lagging, "KV.RANGE a z COUNT"), ":301\r\n");
    end(sim);
}

TEST(lagging_reads, a_large_value_keeps_its_place_in_the_reply)
{
    struct sim *sim = scenario_begin(3, 3, 6);
    const uint32_t node = follower_of(sim, 0);
    struct sim_session *lagging = scenario_connect(sim, node);
    struct sim_session *current = scenario_connect(sim, sim_leader(sim));
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].config.max_value_size = 8 * MIB;
    EXPECT_TEXT(
        scenario_call(current, "EVAL \"return redis.call('set', 'b', ('x'):rep(4200000))\" 0"),
        OK_REPLY);
    stall(sim, 0, node, "k");
    expect_same(lagging, current, "KV.RANGE a z");
    end(sim);
}

/* Returns whether @core has put the value of @size_min bytes into a forwarded reply, and is not done. */
static bool is_building_reply(const struct core *core, uint64_t size_min)
{
    const struct query *query = core->queries->large;
    return query != NULL && query->done < query->count && query->unsent.size >= size_min;
}

TEST(lagging_reads, a_range_that_loses_its_revision_after_a_large_value_restarts)
{
    struct sim *sim = begin_with_large_range();
    for (uint32_t i = 0; i < sim->node_count; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < sim->node_count; i++) EXPECT_TRUE(sim_start(sim, i));
    scenario_set(sim, NOBODY, "k", 1);
    const uint32_t node = follower_of(sim, 0);
    struct sim_node *leader = &sim->nodes[sim_leader(sim)];
    struct sim_session *lagging = scenario_connect(sim, node);
    struct sim_session *writer = scenario_connect(sim, leader->number);
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].config.max_value_size = 8 * MIB;
    EXPECT_TEXT(
        scenario_call(writer, "EVAL \"return redis.call('set', 'b', ('x'):rep(4200000))\" 0"),
        OK_REPLY);
    stall(sim, 0, node, "k");

    leader->disk.cold_percent = 100;
    leader->disk.read_delay = SIM_MS;
    sim_session_send(lagging, "KV.RANGE a z");
    for (const uint64_t limit = sim->now + 10 * SIM_SECOND;
         !is_building_reply(leader->core, 4 * MIB); sim_run_until(sim, sim->now + STEP_US))
        EXPECT_LT(sim->now, limit);

    /* The range pauses while another large reply is being built. */
    leader->core->queries->large = &(struct query){0};
    EXPECT_TEXT(scenario_call(writer, "FLUSHALL"), OK_REPLY);
    leader->core->queries->large = NULL;
    EXPECT_TEXT(receive(lagging), "*0\r\n");
    end(sim);
}

TEST(lagging_reads, the_leader_builds_one_large_reply_at_a_time)
{
    struct sim *sim = begin_with_large_range();
    struct sim_session *clients[4];
    const uint32_t node = follower_of(sim, 0);
    const struct core *leader = leader_of(sim, 0)->core;
    uint32_t waiting_count = 0;
    stall(sim, 0, node, "k");
    for (uint32_t i = 0; i < 4; i++) {
        clients[i] = scenario_connect(sim, node);
        sim_session_send(clients[i], "KV.RANGE a z");
    }
    for (const uint64_t limit = sim->now + 10 * SIM_SECOND; waiting_count == 0;
         sim_run_until(sim, sim->now + STEP_US)) {
        EXPECT_LT(sim->now, limit);
        LIST_EACH(const struct session, proxy, &leader->proxies->all, all)
            waiting_count += proxy->head.wait == WAIT_ADMISSION;
    }
    for (uint32_t i = 0; i < 4; i++) EXPECT_TRUE(starts_with(receive(clients[i]), "*301\r\n"));
    end(sim);
}

/* The client leaves, its node crashes, or the leader does. */
TEST(lagging_reads, a_forwarded_read_can_end_between_two_slices)
{
    for (uint32_t cause = 0; cause < 3; cause++) {
        struct sim *sim = scenario_begin(3, 3, 4);
        for (uint32_t i = 0; i < 5; i++) fill(sim);
        const uint32_t node = follower_of(sim, 0);
        const uint32_t leader = sim_leader(sim);
        const struct queries *queries = leader_of(sim, 0)->core->queries;
        struct sim_session *lagging = scenario_connect(sim, node);
        stall(sim, 0, node, "k");
        sim_session_send(lagging, "KV.RANGE a z");
        RUN_UNTIL(sim, queries->count > 0)
        sim->nodes[leader].disk.stalled_until = sim->now + 100 * SIM_MS;
        if (cause == 0) {
            sim_session_disconnect(lagging);
        } else {
            sim_crash(sim, cause == 1 ? node : leader, false);
            EXPECT_TRUE(sim_start(sim, cause == 1 ? node : leader));
        }
        if (cause < 2) RUN_UNTIL(sim, queries->count == 0)
        sim_run_for(sim, 200);
        end(sim);
    }
}
