/* Eviction under crashes, power cuts, pauses and partitions.
 *
 * Each key is written once. The checker requires that a key that was acknowledged and then found missing is never
 * found again, on any node, and that a lock is never evicted. */
#include "tests/sim/scenario_shard.h"

#include "node/engine/shard.h"
#include "node/runtime/context.h"

#define KEYS 250u
#define BUDGET_KEYS 12u /* A key and its value have 10 bytes. */
#define ASK_MS 150u

enum key_state { KEY_UNCERTAIN, KEY_WRITTEN, KEY_EVICTED };

static void check_read(struct sim *sim, enum key_state *states, uint32_t node, uint32_t key,
                       uint64_t ms)
{
    char line[32];
    (void)snprintf(line, sizeof line, "%s k%04u", sim_chance(sim, 500) ? "GET" : "KV.GET", key);
    const char *reply = sim_ask(sim, node, ms, line);
    if (reply[0] == 0 || reply[0] == '-') return;
    if (strstr(reply, "hello") != NULL) {
        if (states[key] == KEY_EVICTED)
            sim_fail(sim, "the evicted key k%04u came back on node %u", key, node);
        states[key] = KEY_WRITTEN;
    } else if (states[key] == KEY_WRITTEN) {
        states[key] = KEY_EVICTED;
    }
}

/* Silences the leader once a follower has received a write. That write commits, but its eviction cannot. */
static void disturb(struct sim *sim, enum key_state *states, uint32_t newest)
{
    const uint32_t leader = sim_leader(sim);
    const uint64_t kind = sim_below(sim, 4);
    if (leader == NOBODY) return;
    const struct core *follower = sim->nodes[(leader + 1) % 3].core;
    char line[64];
    sim_run_for(sim, 100);
    const uint64_t index = store_last_index(follower->shard->store);
    (void)snprintf(line, sizeof line, "SET x%04u hello EX 7200", newest);
    (void)sim_ask(sim, leader, 1, line);
    for (int i = 0; i < 1000 && store_last_index(follower->shard->store) == index; i++)
        sim_run_until(sim, sim->now + 20);
    scenario_isolate(sim, leader, true, false);
    sim_run_for(sim, 30);
    for (uint32_t i = 0; i < 2 * BUDGET_KEYS; i++) check_read(sim, states, leader, newest - i, 5);
    if (kind == 1) sim_freeze(sim, leader, 1000);
    if (kind > 1) {
        sim_crash(sim, leader, kind == 3);
        sim_restart_later(sim, leader, 500);
    }
    sim_run_for(sim, 1200);
    sim_net_heal(sim);
    sim_run_for(sim, 300);
    for (uint32_t i = 0; i < 2 * BUDGET_KEYS; i++)
        check_read(sim, states, i % 3, newest - i, ASK_MS);
}

static void run_policy(const char *policy, uint64_t seed)
{
    char line[80];
    enum key_state states[KEYS] = {0};
    uint32_t counts[3] = {0};
    struct sim *sim = scenario_begin(3, 3, seed);
    (void)snprintf(line, sizeof line, "CONFIG SET maxmemory %u maxmemory-policy %s",
                   10 * BUDGET_KEYS + 6, policy);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, line), "+OK\r\n");
    EXPECT_EQ(scenario_ask(sim, NOBODY, "KV.LOCK lock 3600000 me")[0], ':');
    for (uint32_t key = 0; key < KEYS && !sim->has_failed; key++) {
        (void)snprintf(line, sizeof line, "SET k%04u hello EX 7200", key);
        const char *reply = sim_ask(sim, (uint32_t)sim_below(sim, 3), ASK_MS, line);
        if (strncmp(reply, "-OOM", 4) == 0) sim_fail(sim, "a write to a cache was rejected");
        if (reply[0] == '+') states[key] = KEY_WRITTEN;
        if (key < 2 * BUDGET_KEYS) continue;
        if (sim_chance(sim, 40)) disturb(sim, states, key);
        for (uint32_t i = 0; i < 4; i++)
            check_read(sim, states, (uint32_t)sim_below(sim, 3),
                       key - (uint32_t)sim_below(sim, 2 * BUDGET_KEYS), ASK_MS);
    }
    sim_run_converge(sim);
    for (uint32_t key = 0; key < KEYS; key++) {
        for (uint32_t node = 0; node < 3; node++) check_read(sim, states, node, key, ASK_MS);
        counts[states[key]]++;
    }
    scenario_healthy(sim);
    assert_in_range(counts[KEY_WRITTEN], BUDGET_KEYS / 2, BUDGET_KEYS);
    EXPECT_TRUE(counts[KEY_EVICTED] > KEYS / 2);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "GET lock"), "$2\r\nme\r\n");
    scenario_end(sim);
}

TEST(eviction, an_evicted_key_never_comes_back)
{
    static const char *const policies[] = {"allkeys-lru",  "allkeys-lfu",  "allkeys-random",
                                           "volatile-lru", "volatile-lfu", "volatile-random",
                                           "volatile-ttl"};
    for (uint32_t i = 0; i < sizeof policies / sizeof policies[0]; i++)
        run_policy(policies[i], 2400 + i);
}

/* Database 0 is over its budget. The write follows the SWAPDB before that is committed. */
TEST(eviction, write_after_a_swap_in_flight_has_the_budget_of_its_new_database)
{
    static const char *const cases[][2] = {{"KV.BUDGET 1 MAXBYTES 0", "+OK"},
                                           {"KV.BUDGET 1 MAXBYTES 1000", "+OK"},
                                           {"KV.BUDGET 1 MAXBYTES 5 POLICY allkeys-lru", "+OK"},
                                           {"KV.BUDGET 1 MAXBYTES 5", "-OOM"},
                                           {"CONFIG SET maxmemory 5", "-OOM"}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct sim *sim = scenario_begin(3, 3, 2430);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "SET key 0123456789"), "+OK\r\n");
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.BUDGET 0 MAXBYTES 5"), "+OK\r\n");
        EXPECT_TEXT(scenario_ask(sim, NOBODY, cases[i][0]), "+OK\r\n");
        struct sim_session *client = scenario_connect(sim, sim_leader(sim));
        EXPECT_TEXT(scenario_call(client, "SET new 1"), "-" EVICTION_OOM_TEXT "\r\n");
        EXPECT_TEXT(scenario_call(client, "SELECT 1"), "+OK\r\n");

        EXPECT_TEXT(scenario_call(client, "SWAPDB 0 1\r\nSET new 1"), "+OK\r\n");
        const char *reply = sim_session_receive(client, SCENARIO_REPLY_MS);
        if (strstr(reply, cases[i][1]) != reply) fail_msg("%s: %s", cases[i][0], reply);
        scenario_end(sim);
    }
}

/* ---- shards ---------------------------------------------------------------------------------- */

/* Sends "@command PREFIXnnnn @rest" for @count numbers. Returns how many replies start with @expected. */
static uint32_t each(struct sim_session *client, const char *command, const char *prefix,
                     uint32_t count, const char *rest, const char *expected)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        char line[64];
        (void)snprintf(line, sizeof line, "%s %s%04u %s", command, prefix, i, rest);
        found += strncmp(scenario_call(client, line), expected, strlen(expected)) == 0;
    }
    return found;
}

static uint64_t key_count(struct sim_session *client)
{
    sim_run_for(client->sim, 300);
    return strtoull(scenario_call(client, "DBSIZE") + 1, NULL, 10);
}

/* A key and its value have 10 bytes, so the budget is 200 keys. Most of them are in one slot. */
TEST(eviction, uneven_data_shares_one_budget_through_migrations_and_elections)
{
    for (uint32_t evicts = 0; evicts < 2; evicts++) {
        struct sim *sim = scenario_shard_begin(3, 3, 2410 + evicts);
        struct sim_session *client = scenario_connect(sim, 0);
        EXPECT_TEXT(scenario_call(client, evicts ? "KV.BUDGET 0 MAXBYTES 2000 POLICY allkeys-lru"
                                                 : "KV.BUDGET 0 MAXBYTES 2000"),
                    "+OK\r\n");
        EXPECT_EQ(each(client, "SET", "{a}", 170, "123", "+OK"), 170);
        EXPECT_EQ(each(client, "SET", "key", 20, "123", "+OK"), 20);
        scenario_shard_run(sim, "SPLIT 0");
        scenario_shard_run(sim, "MERGE 0 1");
        scenario_shard_run(sim, "SPLIT 0");
        sim_freeze(sim, sim_shard_leader(sim, 2)->id, 2000);
        sim_run_for(sim, 4000);
        EXPECT_EQ(each(client, "SET", "{a}", 179, "123", "+OK"), 179);
        EXPECT_EQ(key_count(client), 199);
        const uint32_t written = each(client, "SET", "new", 150, "123", "+OK");
        assert_in_range(written, evicts ? 150 : 1, evicts ? 150 : 10);
        assert_in_range(key_count(client), 190, evicts ? 200 : 210);
        scenario_end(sim);
    }
}

TEST(eviction, access_history_and_write_order_move_to_every_replica_of_the_target)
{
    for (uint32_t is_lfu = 0; is_lfu < 2; is_lfu++) {
        struct sim *sim = scenario_shard_begin(3, 2, 2420 + is_lfu);
        struct sim_session *client = scenario_connect(sim, 0);
        EXPECT_TEXT(scenario_call(client, is_lfu ? "KV.BUDGET 0 POLICY allkeys-lfu"
                                                 : "KV.BUDGET 0 POLICY allkeys-lru"),
                    "+OK\r\n");
        scenario_shard_run(sim, "SPLIT 0");
        EXPECT_EQ(each(client, "SET", "hot", 20, "123", "+OK"), 20);
        EXPECT_EQ(each(client, "SET", "old", 100, "123", "+OK"), 100);
        sim_run_for(sim, 5000);
        EXPECT_EQ(each(client, "SET", "new", 20, "123", "+OK"), 20);
        EXPECT_EQ(each(client, "GET", "hot", 20, "", "$3"), 20);
        sim_run_for(sim, 200);
        scenario_shard_run(sim, "MERGE 0 1");
        sim_freeze(sim, sim_shard_leader(sim, 1)->id, 1500);
        sim_run_for(sim, 2500);
        EXPECT_TEXT(scenario_call(client, "KV.BUDGET 0 MAXBYTES 700"), "+OK\r\n");
        assert_in_range(key_count(client), 65, 70);
        EXPECT_EQ(each(client, "EXISTS", "hot", 20, "", ":1"), 20);
        if (!is_lfu) EXPECT_EQ(each(client, "EXISTS", "new", 20, "", ":1"), 20);
        scenario_end(sim);
    }
}
