/* Tests of skew.c: a node whose wall clock is wrong, as follower and as leader. */
#include "node/metrics/status.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

#define HOUR_MS 3600000

static const char *health(struct trio *trio, int at)
{
    static struct status status;
    status_of(trio->members[at].core, &status);
    return status.health;
}

TEST(skew, a_clock_that_is_wrong_for_long_is_reported_by_its_node)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].ahead_ms = HOUR_MS;
    trio_run(&trio, 5000);
    EXPECT_TEXT(health(&trio, 2), "ok");
    trio_run(&trio, 8000);
    EXPECT_TEXT(health(&trio, 2), "its clock is 3600 s ahead of that of the leader, a");
    EXPECT_TEXT(health(&trio, 1), "ok");
    trio.members[2].ahead_ms = 0;
    trio_run(&trio, 1500);
    EXPECT_TEXT(health(&trio, 2), "ok");

    trio.members[0].ahead_ms = HOUR_MS;
    trio_run(&trio, 13000);
    EXPECT_TEXT(health(&trio, 0), "its clock is 3600 s ahead of that of the other members");
    EXPECT_TEXT(health(&trio, 1), "ok");
    EXPECT_TEXT(health(&trio, 2), "ok");
    trio_close(&trio);
}

TEST(skew, clocks_that_differ_little_or_change_together_are_no_trouble)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[1].ahead_ms = 1500;
    trio.members[2].ahead_ms = -1500;
    trio_run(&trio, 13000);
    for (int at = 0; at < NODES; at++) EXPECT_TEXT(health(&trio, at), "ok");
    for (int at = 0; at < NODES; at++) trio.members[at].ahead_ms = HOUR_MS;
    trio_run(&trio, 13000);
    for (int at = 0; at < NODES; at++) EXPECT_TEXT(health(&trio, at), "ok");
    trio_close(&trio);
}
