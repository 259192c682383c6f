/* scenario_split_feed.c - ranges and feeds of a split database while slots move and replicas fail. */
#include "tests/sim/scenario_shard.h"

#define NODES 4u
#define KEYS 24u
#define TOKEN_SIZE 512u

/* Follows the counters k0, k1 and so on. */
struct follower {
    struct sim_session *session;
    char token[TOKEN_SIZE];
    uint64_t counts[KEYS];
};

static const char *after(const char *text, const char *part)
{
    const char *found = strstr(text, part);
    EXPECT_TEXT(found != NULL ? part : text, part);
    return found != NULL ? found + strlen(part) : "";
}

static void take_token(struct follower *follower, const char *message)
{
    const char *token = after(message, "\r\nt");
    (void)snprintf(follower->token, TOKEN_SIZE, "t%.*s", (int)strcspn(token, "\r"), token);
}

static const char *call_with_token(struct sim_session *session, const char *line, const char *token)
{
    sim_session_send(session, "%s %s", line, token);
    return sim_session_receive(session, SCENARIO_REPLY_MS);
}

static void resume(struct follower *follower, uint32_t node)
{
    EXPECT_TRUE(sim_session_connect(follower->session, node));
    take_token(follower,
               call_with_token(follower->session, "KV.WATCH PREFIX k FROM", follower->token));
}

static void expect_changes(struct follower *follower, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const char *message = sim_session_receive(follower->session, 3 * SCENARIO_REPLY_MS);
        const char *key = after(after(message, "\r\nput\r\n"), "k");
        EXPECT_EQ(strtoull(after(after(key, "$"), "\n"), NULL, 10),
                  ++follower->counts[strtoul(key, NULL, 10) % KEYS]);
        take_token(follower, message);
    }
}

/* A batch of pipelined commands would be one message. */
static void increment_all(struct sim_session *writer)
{
    EXPECT_TEXT(scenario_call(writer, "CONFIG SET pipeline-order key"), "+OK\r\n");
    for (uint32_t i = 0; i < KEYS; i++) sim_session_send(writer, "INCR k%u", i);
    for (uint32_t i = 0; i < KEYS; i++)
        EXPECT_EQ(sim_session_receive(writer, SCENARIO_REPLY_MS)[0], ':');
}

static struct follower follower_from_now(struct sim *sim)
{
    struct follower follower = {.session = scenario_connect(sim, 0)};
    take_token(&follower, scenario_call(follower.session, "KV.RANGE k l COUNT REVISION"));
    return follower;
}

static struct sim *begin_with_empty_shard(void)
{
    struct sim *sim = scenario_shard_begin(NODES, 3, 1);
    for (uint32_t i = 0; i < NODES; i++)
        EXPECT_TEXT(sim_ask(sim, i, 1000, "CONFIG SET retention 64mb"), "+OK\r\n");
    scenario_shard_run(sim, "SPLIT 0 SHARDS 0,1");
    return sim;
}

/* Both shards give slots to the third. The replay of one is slow, because it has many other changes to skip. */
TEST(split_feed, a_replay_enters_a_new_shard_at_its_first_migration)
{
    for (int key = 'a'; key <= 'b'; key++) {
        struct sim *sim = begin_with_empty_shard();
        struct sim_session *writer = scenario_connect(sim, 1);
        struct follower late = follower_from_now(sim);
        for (uint32_t i = 0; i < 20; i++) {
            sim_session_send(writer, "EVAL \"for i=1,1500 do redis.call('INCR',KEYS[1]) end\" 1 %c",
                             key);
            EXPECT_TEXT(sim_session_receive(writer, SCENARIO_REPLY_MS), "$-1\r\n");
        }
        scenario_shard_run(sim, "SPLIT 0 SHARDS 0,1,2");
        increment_all(writer);
        resume(&late, 2);
        expect_changes(&late, KEYS);
        scenario_end(sim);
    }
}

/* Slots leave and return, and shards lose all of their slots and get others from several sources. */
TEST(split_feed, each_key_stays_in_order_through_any_migrations)
{
    static const char *const steps[] = {
        "SPLIT 0 SHARDS 0,1,2", "SPLIT 0 SHARDS 0,1", "SPLIT 0 SHARDS 1,2", "MERGE 0 0", "MOVE 0 2",
        "SPLIT 0 SHARDS 0,1,2"};
    const uint32_t count = sizeof steps / sizeof steps[0];
    struct sim *sim = begin_with_empty_shard();
    struct sim_session *writer = scenario_connect(sim, 1);
    struct follower live = follower_from_now(sim);
    struct follower late = follower_from_now(sim);
    struct follower hopping = follower_from_now(sim);
    resume(&live, 3);
    increment_all(writer);
    expect_changes(&live, KEYS);
    const struct follower first = live;
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t operation = scenario_shard_submit(sim, steps[i]);
        increment_all(writer);
        for (uint32_t j = 0; j < 30; j++)
            EXPECT_TEXT(scenario_call(writer, "KV.RANGE k l COUNT"), ":24\r\n");
        scenario_shard_wait(sim, operation);
        increment_all(writer);
        expect_changes(&live, 2 * KEYS);
        EXPECT_TEXT(call_with_token(writer, "KV.RANGE k l COUNT AT", first.token), ":24\r\n");
        (void)after(call_with_token(writer, "KV.GET k0 AT", first.token), "$1\r\n1\r\n");
        (void)after(call_with_token(writer, "KV.GET k2 AT", first.token), "$1\r\n1\r\n");
    }
    resume(&late, 2);
    expect_changes(&late, (2 * count + 1) * KEYS);
    for (uint32_t i = 0; i < (2 * count + 1) * KEYS / 8; i++) {
        resume(&hopping, i % NODES);
        expect_changes(&hopping, 8);
    }
    EXPECT_TEXT(sim_session_receive(live.session, 1000), "");
    EXPECT_TEXT(sim_session_receive(late.session, 0), "");
    scenario_end(sim);
}

TEST(split_feed, a_feed_outlives_replicas_and_shards_but_an_old_token_does_not)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, 2);
    uint32_t outsider = 0;
    scenario_shard_run(sim, "SPLIT 0 SHARDS 0,1");
    while (sim_core(sim, 1, outsider)->core != NULL) EXPECT_LT(++outsider, NODES);
    struct sim_session *writer = scenario_connect(sim, outsider);
    struct follower live = follower_from_now(sim);
    const struct follower old = live;
    resume(&live, outsider);
    increment_all(writer);
    const uint32_t leader = sim_shard_leader(sim, 1)->number;
    sim_crash(sim, leader, false);
    sim_run_for(sim, 5000);
    increment_all(writer);
    expect_changes(&live, 2 * KEYS);
    EXPECT_TRUE(sim_start(sim, leader));
    sim_run_for(sim, 2000);
    scenario_shard_run(sim, "REMOVE 1");
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "SPLIT 0 SHARDS 0,1");
    increment_all(writer);
    expect_changes(&live, KEYS);
    (void)after(call_with_token(writer, "KV.WATCH PREFIX k FROM", old.token), "-COMPACTED ");
    (void)after(call_with_token(writer, "KV.RANGE k l AT", old.token), "-COMPACTED ");
    scenario_end(sim);
}
