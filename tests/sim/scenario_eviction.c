/* Eviction under crashes, power cuts, pauses and partitions.
 *
 * Each key is written once. The checker requires that a key that was acknowledged and then found missing is never
 * found again, on any node, and that a lock is never evicted. */
#include "tests/sim/scenario.h"

#include "node/shard/shard.h"
#include "node/util/context.h"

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
