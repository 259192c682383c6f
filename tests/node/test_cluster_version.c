/* Tests of the supported level: the first use of a feature needs only a quorum. */
#include "node/engine/cluster_version.h"
#include "tests/node/trio.h"
#include "tests/test.h"

static struct trio trio;

static struct core *core_of(int at)
{
    return trio.members[at].core;
}

static void set_level_of_first(uint8_t level)
{
    core_of(0)->peers->self_level = level;
    trio_run(&trio, 500);
}

/* Node 0 stops, and node 1 leads as if it had restarted since. */
static void fail_over(void)
{
    trio_stop_first(&trio);
    struct peer *peer = peers_find(core_of(1)->peers, core_of(0)->peers->self.node_id);
    peer->is_known = false;
    peer->level = 0;
    EXPECT_TRUE(trio_second_leads(&trio));
}

static void expect_error(const char *reply, const char *start)
{
    EXPECT_TRUE(slice_has_prefix(slice_text(reply), slice_text(start)));
}

static void expect_all_types(void)
{
    EXPECT_TEXT(trio_ask(&trio, 1, "HSET h f 1\r\nJSON.SET j $ 1\r\n", 200), ":1\r\n+OK\r\n");
    EXPECT_EQ(cluster_version_logged(core_of(1)->shard), WIRE_LEVEL_JSON);
}

TEST(cluster_version, a_quorum_of_an_empty_cluster_accepts_all_types)
{
    trio_open(&trio);
    fail_over();
    expect_all_types();
    trio_close(&trio);
}

TEST(cluster_version, the_supported_level_survives_a_flush_and_prevents_no_downgrade)
{
    trio_open(&trio);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 200), "+OK\r\n");
    EXPECT_TEXT(trio_ask(&trio, 0, "FLUSHALL\r\nSET a 1\r\n", 200), "+OK\r\n+OK\r\n");
    fail_over();
    EXPECT_LT(cluster_version_logged(core_of(1)->shard), WIRE_LEVEL_MEMBERS);
    expect_all_types();
    trio_close(&trio);
}

TEST(cluster_version, a_downgraded_member_is_remembered_while_it_is_down)
{
    trio_open(&trio);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 200), "+OK\r\n");
    set_level_of_first(WIRE_LEVEL_LARGE);
    expect_error(trio_ask(&trio, 0, "JSON.SET j $ 1\r\n", 200), "-ERR JSON keys");
    fail_over();
    expect_error(trio_ask(&trio, 1, "JSON.SET j $ 1\r\n", 200), "-TRYAGAIN a member");
    EXPECT_TEXT(trio_ask(&trio, 1, "HSET h f 1\r\n", 200), ":1\r\n");
    trio_close(&trio);
}

TEST(cluster_version, an_upgrade_is_logged_without_a_write)
{
    trio_open(&trio);
    set_level_of_first(WIRE_LEVEL_USERS);
    EXPECT_EQ(cluster_version_assumed(core_of(1)->shard), WIRE_LEVEL_USERS);
    set_level_of_first(WIRE_LEVEL);
    const uint64_t index = store_last_index(core_of(0)->shard->store);
    trio_run(&trio, 1000);
    EXPECT_EQ(store_last_index(core_of(0)->shard->store), index);
    fail_over();
    expect_all_types();
    trio_close(&trio);
}
