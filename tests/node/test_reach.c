/* Tests of reach.c: what a leader is told of who reaches whom, and what member_check.c makes of it. */
#include "node/engine/cluster_version.h"
#include "node/replication/membership/member_check.h"
#include "node/replication/membership/member_check_collect.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

static void set_levels(struct trio *trio, uint8_t level)
{
    for (int at = 0; at < NODES; at++) trio->members[at].core->peers->self_level = level;
    trio_run(trio, 500);
}

/* Does the leader @at know that @from reaches @to? */
static bool knows(const struct trio *trio, int at, int from, int to)
{
    const struct core *core = trio->members[at].core;
    for (uint32_t place = 0; place < core->peers->count; place++) {
        if (core->peers->list[place].identity.node_id !=
            trio->members[from].core->identity->node_id)
            continue;
        const struct reach_row *row = reach_report(core, place);
        return row != NULL && reach_has(row, trio->members[to].core->identity->node_id);
    }
    return false;
}

static void hold(struct trio *trio, int from, int to, bool is_held)
{
    trio->members[from].to[to].is_held = is_held;
    if (is_held) cut_near(trio, from, to);
    trio_run(trio, 500);
}

TEST(reach, a_leader_is_told_when_a_connection_breaks_and_is_back)
{
    struct trio trio;
    trio_open(&trio);
    set_levels(&trio, WIRE_LEVEL_MEMBERS);
    EXPECT_TRUE(knows(&trio, 0, 1, 2));
    EXPECT_TRUE(knows(&trio, 0, 2, 1));
    hold(&trio, 1, 2, true);
    EXPECT_FALSE(knows(&trio, 0, 1, 2));
    EXPECT_TRUE(knows(&trio, 0, 2, 1));
    hold(&trio, 1, 2, false);
    EXPECT_TRUE(knows(&trio, 0, 1, 2));
    trio_close(&trio);
}

TEST(reach, a_new_leader_is_told_anew)
{
    struct trio trio;
    trio_open(&trio);
    set_levels(&trio, WIRE_LEVEL_MEMBERS);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    trio_run(&trio, 500);
    EXPECT_TRUE(knows(&trio, 1, 2, 1));
    EXPECT_FALSE(knows(&trio, 1, 2, 0));
    trio_close(&trio);
}

TEST(reach, an_older_program_is_told_nothing)
{
    struct trio trio;
    trio_open(&trio);
    set_levels(&trio, WIRE_LEVEL_MEMBERS - 1);
    hold(&trio, 1, 2, true);
    EXPECT_TRUE(knows(&trio, 0, 1, 2)); /* As it was before. */
    trio_close(&trio);
}

TEST(reach, who_is_to_vote_is_reached_by_every_voter)
{
    struct trio trio;
    struct guard_configuration from;
    struct member_check_view view;
    struct buf text = {0};
    trio_open(&trio);
    set_levels(&trio, WIRE_LEVEL_MEMBERS);
    EXPECT_TRUE(cluster_version_has(trio.members[0].core->shard, WIRE_LEVEL_MEMBERS));
    trio_run(&trio, MEMBER_CHECK_NEAR_MS);
    for (int is_cut = 0; is_cut < 2; is_cut++) {
        if (is_cut) hold(&trio, 1, 2, true);
        member_check_collect(trio.members[0].core, &from, &view);
        const struct guard_configuration to = from;
        from.members[2].role = GUARD_STANDBY; /* As if c were a learner. */
        EXPECT_EQ(member_check_decide(&view, &from, &to, &text),
                  is_cut ? MEMBER_CHECK_UNREACHABLE : MEMBER_CHECK_OK);
    }
    buf_u8(&text, 0);
    EXPECT_TEXT(
        (const char *)text.data,
        "c is a learner; b cannot reach it at 127.0.0.1:7103. Promote it once all voters reach it");
    buf_close(&text);
    trio_close(&trio);
}

TEST(reach, malformed_frames_are_corrupt)
{
    struct trio trio;
    uint8_t body[8 + 8 * (PEERS_MAX + 1)] = {0};
    trio_open(&trio);
    struct core *core = trio.members[0].core;
    struct wire_frame frame = {.type = WIRE_REACH, .from = trio.members[1].core->identity->node_id};
    static const struct {
        uint8_t count;
        uint64_t size;
        enum err err;
    } cases[] = {{0, 0, ERR_CORRUPT},
                 {0, 7, ERR_CORRUPT},
                 {0, 8, OK},
                 {0, 9, ERR_CORRUPT},
                 {2, 23, ERR_CORRUPT},
                 {2, 24, OK},
                 {2, 25, ERR_CORRUPT},
                 {PEERS_MAX, 8 + 8 * PEERS_MAX, OK},
                 {PEERS_MAX + 1, sizeof body, ERR_CORRUPT}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        body[4] = cases[i].count;
        frame.body = slice_of(body, cases[i].size);
        EXPECT_EQ(reach_receive(core, &frame), cases[i].err);
    }
    frame.from = 12345; /* of nobody we know */
    frame.body = slice_of(body, 8 + 8 * PEERS_MAX);
    body[4] = PEERS_MAX;
    EXPECT_EQ(reach_receive(core, &frame), OK);
    trio_close(&trio);
}
