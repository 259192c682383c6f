/* The commit that KV.HISTORY shows for a transaction across shards. */
#include "tests/sim/scenario_twopc.h"

struct shown {
    int64_t time_ms;
    uint64_t shard, commit, before;
};

static uint64_t revision_in(struct slice position)
{
    int64_t revision = 0;
    EXPECT_TRUE(slice_int64(slice_of(position.data + 2, position.size - 2), &revision));
    return (uint64_t)revision;
}

static struct shown newest_change(struct sim_session *client, const char *key)
{
    for (uint32_t i = 0; i < 20; i++) {
        sim_session_send(client, "KV.HISTORY %s COUNT 1 WITHCOMMIT", key);
        if (receive(client)[0] == '*') break;
    }
    const struct resp_node *row = client->reply.nodes + 1;
    EXPECT_EQ(row->count, 5);
    const struct resp_node *points = row + 2 + row[2].span;
    EXPECT_EQ(points[2].integer, row[1].integer - 1);
    return (struct shown){.time_ms = row[1].integer,
                          .shard = (uint64_t)(points[0].text.data[0] - '0'),
                          .commit = revision_in(points[0].text),
                          .before = revision_in(points[1].text)};
}

TEST(commit, all_shards_show_the_time_of_the_decision)
{
    struct sim *sim = begin(31);
    struct sim_session *client = scenario_connect(sim, 0);
    /* After a transfer, the coordinator's next leader reads the time from its log. */
    for (uint32_t transfers = 0; transfers < 2; transfers++) {
        const int64_t earlier_ms = newest_change(client, "c").time_ms;
        send_until(client, "MSET c 1 p 1 {p}2 1", DECIDED);
        if (transfers > 0) transfer(sim, COORDINATOR, BYSTANDER);
        (void)receive(client); /* The transfer may make the outcome uncertain. */
        check_twopc_finish(sim);
        const struct shown coordinator = newest_change(client, "c");
        const struct shown first = newest_change(client, "p");
        const struct shown second = newest_change(client, "{p}2");
        EXPECT_LT(earlier_ms, coordinator.time_ms);
        EXPECT_EQ(first.time_ms, coordinator.time_ms);
        EXPECT_EQ(second.time_ms, coordinator.time_ms);
        EXPECT_EQ(coordinator.shard, COORDINATOR);
        EXPECT_EQ(first.shard, PARTICIPANT);
        EXPECT_EQ(first.before, second.before);
        EXPECT_EQ(first.commit, second.commit);
        EXPECT_LT(first.before, first.commit);
    }
    scenario_end(sim);
}
