/* Tests of member_check_collect.c: what a leader of three knows of the others, and what member_check.c makes of it. */
#include "node/engine/cluster_version.h"
#include "node/replication/membership/member_check.h"
#include "node/replication/membership/member_check_collect.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

/* All of them know changes of members, and the log says so. */
static void trio_open_new(struct trio *trio)
{
    trio_open(trio);
    for (int at = 0; at < NODES; at++) {
        trio->members[at].core->peers->self_level = WIRE_LEVEL_MEMBERS;
    }
    trio_run(trio, 200);
    EXPECT_TRUE(cluster_version_has(trio->members[0].core->shard, WIRE_LEVEL_MEMBERS));
    trio_run(trio, 500);
}

/* What @at says to the wish to remove @other. */
static enum member_check_answer ask_removal(const struct trio *trio, int at, int other,
                                            struct buf *text)
{
    struct guard_configuration from;
    struct member_check_view view;
    const uint64_t id = trio->members[other].core->identity->node_id;
    member_check_collect(trio->members[at].core, &from, &view);
    struct guard_configuration to = {0};
    for (uint32_t i = 0; i < from.count; i++) {
        if (from.members[i].id != id) to.members[to.count++] = from.members[i];
    }
    text->size = 0;
    const enum member_check_answer answer = member_check_decide(&view, &from, &to, text);
    buf_u8(text, 0);
    return answer;
}

TEST(member_check_collect, a_leader_knows_how_the_members_are)
{
    struct trio trio;
    struct guard_configuration members;
    struct member_check_view view;
    trio_open_new(&trio);
    (void)trio_ask(&trio, 1, "SET a 1\r\n", 500);
    member_check_collect(trio.members[0].core, &members, &view);
    EXPECT_EQ(members.count, NODES);
    EXPECT_EQ(view.count, NODES);
    EXPECT_EQ(view.leader, view.self);
    EXPECT_EQ(view.level, WIRE_LEVEL_MEMBERS);
    EXPECT_EQ(view.last_before, view.last);
    EXPECT_TRUE(view.is_ready);
    for (uint32_t i = 0; i < NODES; i++) {
        const struct core *core = trio.members[i].core;
        const struct member_check_node *node = &view.nodes[i];
        EXPECT_EQ(members.members[i].id, core->identity->node_id);
        EXPECT_EQ(members.members[i].role, GUARD_VOTER);
        EXPECT_EQ(node->id, core->identity->node_id);
        EXPECT_TEXT(node->name, core->config->name);
        EXPECT_TRUE(node->is_connected);
        EXPECT_LE(node->silent_ms, 2 * core->config->heartbeat_ms);
        EXPECT_EQ(node->match, view.last);
        EXPECT_EQ(node->level, WIRE_LEVEL_MEMBERS);
        EXPECT_FALSE(node->nospace || node->quarantined);
    }
    trio_close(&trio);
}

TEST(member_check_collect, a_leader_refuses_to_remove_whom_it_needs)
{
    struct trio trio;
    struct buf text = {0};
    trio_open_new(&trio);
    EXPECT_EQ(ask_removal(&trio, 0, 2, &text), MEMBER_CHECK_OK);
    EXPECT_TRUE(strstr((const char *)text.data, "two voters: ") != NULL);
    EXPECT_EQ(ask_removal(&trio, 0, 0, &text), MEMBER_CHECK_TRANSFER);
    EXPECT_EQ(ask_removal(&trio, 1, 2, &text), MEMBER_CHECK_NO_LEADER);
    EXPECT_TEXT((const char *)text.data,
                "a is the leader: only the leader can change the membership");
    trio.members[2].is_frozen = true;
    trio_run(&trio, 1500);
    EXPECT_EQ(ask_removal(&trio, 0, 2, &text), MEMBER_CHECK_OK);
    EXPECT_EQ(ask_removal(&trio, 0, 1, &text), MEMBER_CHECK_WOULD_STOP);
    EXPECT_TEXT((const char *)text.data, "removing b leaves a and c, and c has not answered for 1 "
                                         "s: writes would stop. Bring c back, or replace it first");
    buf_close(&text);
    trio_close(&trio);
}

TEST(member_check_collect, a_new_leader_measures_anew)
{
    struct trio trio;
    struct buf text = {0};
    trio_open_new(&trio);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    EXPECT_EQ(ask_removal(&trio, 1, 0, &text), MEMBER_CHECK_BUSY);
    EXPECT_TEXT((const char *)text.data,
                "b has only just become the leader: try again in a moment");
    trio_run(&trio, 1500);
    EXPECT_EQ(ask_removal(&trio, 1, 0, &text), MEMBER_CHECK_OK);
    EXPECT_EQ(ask_removal(&trio, 1, 2, &text), MEMBER_CHECK_WOULD_STOP);
    buf_close(&text);
    trio_close(&trio);
}

TEST(member_check_collect, a_node_that_is_alone_and_idle_has_measured_itself)
{
    struct fixture fixture;
    struct guard_configuration members;
    struct member_check_view view;
    fixture_open(&fixture);
    fixture.now_ms += 60000;
    fixture_run(&fixture, 1);
    member_check_collect(fixture.core, &members, &view);
    EXPECT_EQ(members.count, 1);
    EXPECT_TRUE(view.is_ready);
    EXPECT_LT(0, view.last_before);
    EXPECT_LE(view.last_before, view.nodes[0].match);
    fixture_close(&fixture);
}

/* The view of the leader of who is behind a slow line. */
static struct member_check_node look_at_third(const struct trio *trio, uint64_t *behind)
{
    struct guard_configuration members;
    struct member_check_view view;
    member_check_collect(trio->members[0].core, &members, &view);
    *behind = view.last - view.nodes[2].match;
    return view.nodes[2];
}

TEST(member_check_collect, a_leader_knows_who_lags_and_about_how_long)
{
    struct trio trio;
    uint64_t behind = 0;
    bool is_known = false;
    trio_open_new(&trio);
    trio_run(&trio, MEMBER_CHECK_NEAR_MS);
    EXPECT_LE(MEMBER_CHECK_NEAR_MS, look_at_third(&trio, &behind).near_ms);
    trio.members[0].to[2].rate = 10;
    for (int i = 0; i < 400; i++) (void)trio_ask(&trio, 0, "SET a 1\r\n", 2);
    trio_run(&trio, 100);
    EXPECT_EQ(look_at_third(&trio, &behind).near_ms, 0);
    EXPECT_LE(MEMBER_CHECK_NEAR_COUNT, behind);
    for (int i = 0; i < 600 && behind > 0; i++) {
        trio_run(&trio, 100);
        const uint64_t left_ms = look_at_third(&trio, &behind).left_ms;
        is_known |= left_ms > 0;
        EXPECT_LT(left_ms, 60000);
    }
    EXPECT_TRUE(is_known);
    EXPECT_EQ(behind, 0);
    trio_run(&trio, 100);
    EXPECT_LT(0, look_at_third(&trio, &behind).near_ms);
    trio_close(&trio);
}

TEST(member_check_collect, who_lacks_only_what_is_on_its_way_is_near_however_much_that_is)
{
    struct trio trio;
    uint64_t behind = 0;
    trio_open_new(&trio);
    trio.members[0].config.election_timeout_ms = 1000 * MEMBER_CHECK_SAMPLES_PER_TIMEOUT;
    trio_run(&trio, MEMBER_CHECK_NEAR_MS);
    const struct member_check_watch *watch = trio.members[0].core->member_check;
    trio_run(&trio, watch->look_ms - trio.now_ms);
    trio.members[0].to[2].rate = 1;
    for (int i = 0; i < 400; i++) (void)trio_ask(&trio, 0, "SET a 1\r\n", 2);
    trio_run(&trio, watch->look_ms - trio.now_ms);
    EXPECT_LE(MEMBER_CHECK_NEAR_MS, look_at_third(&trio, &behind).near_ms);
    EXPECT_LE(MEMBER_CHECK_NEAR_COUNT, behind);
    /* By the next look it should have them. */
    trio_run(&trio, watch->look_ms - trio.now_ms);
    EXPECT_EQ(look_at_third(&trio, &behind).near_ms, 0);
    trio_close(&trio);
}
