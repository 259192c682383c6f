#include "node/server/where.h"

#include "node/commands/command.h"
#include "node/commands/multi/txn.h"
#include "storage/base/bytes.h"

#include "tests/test.h"

static enum where where(const char *name, struct where_state state)
{
    return where_runs(command_find_trusted(slice_text(name)), &state);
}

static const struct where_state leader = {.leads = true};
static const struct where_state follower = {.has_leader = true};

/* ---- on the node that leads ------------------------------------------------------------------------------ */

TEST(where, the_leader_carries_out_what_needs_one)
{
    EXPECT_EQ(where("set", leader), WHERE_LEADER);
    EXPECT_EQ(where("get", leader), WHERE_LEADER);
    EXPECT_EQ(where("scan", leader), WHERE_LEADER);
    EXPECT_EQ(where("wait", leader), WHERE_LEADER);
    EXPECT_EQ(where(TXN_EXEC_WRITE, leader), WHERE_LEADER);
}

TEST(where, the_leader_serves_other_nodes_and_eager_readers_alike)
{
    const struct where_state state = {
        .leads = true, .is_proxy = true, .reads_old = true, .reads_here = true};
    EXPECT_EQ(where("get", state), WHERE_LEADER);
    EXPECT_EQ(where("set", state), WHERE_LEADER);
}

/* ---- on any node ------------------------------------------------------------------------------------------- */

TEST(where, what_is_about_the_node_or_the_connection_runs_where_it_is_asked)
{
    EXPECT_EQ(where("ping", leader), WHERE_LOCAL);
    EXPECT_EQ(where("ping", follower), WHERE_LOCAL);
    EXPECT_EQ(where("info", (struct where_state){0}), WHERE_LOCAL);
    EXPECT_EQ(where("multi", (struct where_state){.is_proxy = true}), WHERE_LOCAL);
}

TEST(where, what_takes_many_turns_runs_where_it_is_asked)
{
    EXPECT_EQ(where("kv.range", (struct where_state){.leads = true, .is_sliced = true}),
              WHERE_SLICES);
    EXPECT_EQ(where("kv.range", (struct where_state){.is_sliced = true}), WHERE_SLICES);
    /* CLUSTER GETKEYSINSLOT looks at keys, although CLUSTER is about the node. */
    EXPECT_EQ(where("cluster", (struct where_state){.is_sliced = true}), WHERE_SLICES);
}

TEST(where, a_replica_that_lags_leaves_its_reads_to_the_leader)
{
    struct where_state state = {.is_sliced = true, .is_lagging = true, .redirects = true};
    EXPECT_EQ(where("keys", state), WHERE_FORWARDED);
    state.is_proxy = true;
    EXPECT_EQ(where("keys", state), WHERE_RETURNED);
}

TEST(where, a_map_of_the_cluster_waits_for_a_leader)
{
    EXPECT_EQ(where("cluster", (struct where_state){.is_lost = true}), WHERE_PARKED);
    EXPECT_EQ(where("sentinel", (struct where_state){.is_lost = true}), WHERE_PARKED);
    EXPECT_EQ(where("cluster", follower), WHERE_LOCAL);
}

/* ---- on a node that does not lead --------------------------------------------------------------------------- */

TEST(where, a_follower_passes_on_what_needs_the_leader)
{
    EXPECT_EQ(where("set", follower), WHERE_FORWARDED);
    EXPECT_EQ(where("get", follower), WHERE_FORWARDED);
    EXPECT_EQ(where("scan", follower), WHERE_FORWARDED);
}

TEST(where, a_client_that_can_go_to_the_leader_is_told_where_it_is)
{
    const struct where_state state = {.has_leader = true, .redirects = true};
    EXPECT_EQ(where("set", state), WHERE_REDIRECTED);
    EXPECT_EQ(where("get", state), WHERE_REDIRECTED);
}

TEST(where, without_a_leader_commands_wait)
{
    EXPECT_EQ(where("set", (struct where_state){0}), WHERE_PARKED);
    EXPECT_EQ(where("get", (struct where_state){0}), WHERE_PARKED);
}

TEST(where, what_another_node_took_to_the_wrong_one_goes_back)
{
    /* Whatever clients of this node may do: the other one decides for its own. */
    const struct where_state state = {
        .is_proxy = true, .has_leader = true, .reads_old = true, .reads_here = true};
    EXPECT_EQ(where("set", state), WHERE_RETURNED);
    EXPECT_EQ(where("get", state), WHERE_RETURNED);
    EXPECT_EQ(where("kv.get", state), WHERE_RETURNED);
}

TEST(where, option_reads_lets_applied_keys_answer_at_once)
{
    const struct where_state state = {
        .has_leader = true, .redirects = true, .reads_old = true, .reads_here = true};
    EXPECT_EQ(where("get", state), WHERE_APPLIED);
    EXPECT_EQ(where("scan", state), WHERE_APPLIED);
    EXPECT_EQ(where("kv.get", state), WHERE_APPLIED);
    EXPECT_EQ(where("set", state), WHERE_REDIRECTED);
    /* Followers know nothing of what the leader counts, nor may one read of several in a transaction be old. */
    EXPECT_EQ(where("wait", state), WHERE_REDIRECTED);
    EXPECT_EQ(where("watch", state), WHERE_REDIRECTED);
    EXPECT_EQ(where(TXN_EXEC_READ, state), WHERE_REDIRECTED);
}

TEST(where, a_reader_of_followers_is_served_once_they_have_caught_up)
{
    const struct where_state state = {.has_leader = true, .redirects = true, .reads_here = true};
    EXPECT_EQ(where("get", state), WHERE_INDEXED);
    EXPECT_EQ(where("set", state), WHERE_REDIRECTED);
    EXPECT_EQ(where("wait", state), WHERE_REDIRECTED);
    EXPECT_EQ(where("kv.transfer", state), WHERE_REDIRECTED);
    EXPECT_EQ(where(TXN_EXEC_READ, state), WHERE_REDIRECTED);
}

TEST(where, any_node_answers_the_newest_value_with_its_revision)
{
    EXPECT_EQ(where("kv.get", follower), WHERE_INDEXED);
    EXPECT_EQ(where("kv.get", (struct where_state){0}), WHERE_INDEXED);
}
