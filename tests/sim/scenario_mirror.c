/* The mirrors of the subscriber counts in the shards other than 0 (node/pubsub/pubsub_mirror.h). */
#include "node/pubsub/pubsub.h"
#include "tests/sim/scenario_twopc.h"

/* It runs in the shard COORDINATOR, which node 1 leads. */
#define PUBLISH(channel) "EVAL \"return redis.call('publish', '" channel "', 1)\" 1 c"

static void freeze_shard(struct sim *sim, uint64_t ms)
{
    sim_freeze(sim, (uint32_t)(sim_core(sim, COORDINATOR, 1) - sim->nodes), ms);
}

TEST(mirror, a_subscription_on_any_node_is_confirmed_after_the_mirror_has_it)
{
    struct sim *sim = begin(71);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, PUBLISH("news")), ":0\r\n");
    for (uint32_t node = 0; node < 2; node++) {
        struct sim_session *subscriber = scenario_connect(sim, node);
        freeze_shard(sim, 100);
        sim_session_send(subscriber, "SUBSCRIBE news");
        EXPECT_TEXT(sim_session_receive(subscriber, 80), "");
        EXPECT_EQ(receive(subscriber)[0], '*');
        EXPECT_TEXT(scenario_call(client, PUBLISH("news")), node == 0 ? ":1\r\n" : ":2\r\n");
    }
    scenario_end(sim);
}

TEST(mirror, a_stalled_shard_delays_one_subscription_and_then_gets_all_counts_again)
{
    struct sim *sim = begin(72);
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_session *subscriber = scenario_connect(sim, 1);
    EXPECT_TEXT(scenario_call(client, PUBLISH("late")), ":0\r\n");
    freeze_shard(sim, 3 * PUBSUB_STALL_MS);
    sim_session_send(subscriber, "SUBSCRIBE early");
    EXPECT_EQ(sim_session_receive(subscriber, PUBSUB_STALL_MS + 300)[0], '*');
    sim_session_send(subscriber, "SUBSCRIBE late");
    EXPECT_EQ(sim_session_receive(subscriber, 100)[0], '*');
    sim_run_for(sim, 3 * PUBSUB_STALL_MS);
    transfer(sim, COORDINATOR, 1);
    EXPECT_TEXT(scenario_call(client, PUBLISH("late")), ":1\r\n");
    scenario_end(sim);
}

TEST(mirror, an_unused_mirror_is_freed_and_built_again)
{
    struct sim *sim = begin(73);
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_session *subscriber = scenario_connect(sim, 2);
    const struct pubsub *source = sim_core(sim, 0, 1)->core->pubsub;
    const struct pubsub *mirror = sim_core(sim, COORDINATOR, 1)->core->pubsub;
    EXPECT_EQ(scenario_call(subscriber, "SUBSCRIBE news")[0], '*');
    EXPECT_EQ(mirror->size, 0);
    EXPECT_TEXT(scenario_call(client, PUBLISH("news")), ":1\r\n");
    EXPECT_NE(mirror->size, 0);

    sim_run_for(sim, 61000);
    EXPECT_EQ(scenario_call(scenario_connect(sim, 0), "SUBSCRIBE news")[0], '*');
    EXPECT_EQ(mirror->size, 0);
    assert_null(source->mirrors);
    EXPECT_TEXT(scenario_call(client, PUBLISH("news")), ":2\r\n");
    scenario_end(sim);
}
