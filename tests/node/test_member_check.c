/* Tests of member_check.c: each refusal with its sentence, and random wishes beside a plain model. */
#include "node/replication/membership/member_check.h"
#include "raft/wire.h"
#include "storage/base/prng.h"
#include "tests/test.h"

#define NODES_MAX 20u /* ids from 1 on */

/* What a healthy leader, node1, is asked. */
struct scene {
    struct guard_configuration from;
    struct guard_configuration to;
    struct member_check_view view;
    struct buf text;
};

static const char *const names[NODES_MAX] = {"node0",  "node1",  "node2",  "node3",  "node4",
                                             "node5",  "node6",  "node7",  "node8",  "node9",
                                             "node10", "node11", "node12", "node13", "node14",
                                             "node15", "node16", "node17", "node18", "node19"};
static const char *const addresses[NODES_MAX] = {"a0",  "a1",  "a2",  "a3",  "a4",  "a5",  "a6",
                                                 "a7",  "a8",  "a9",  "a10", "a11", "a12", "a13",
                                                 "a14", "a15", "a16", "a17", "a18", "a19"};

static void know(struct scene *scene, uint64_t id)
{
    scene->view.nodes[scene->view.count++] = (struct member_check_node){.id = id,
                                                                        .name = names[id],
                                                                        .why = "",
                                                                        .is_connected = true,
                                                                        .level = WIRE_LEVEL_MEMBERS,
                                                                        .match = 50000,
                                                                        .near_ms = 60000,
                                                                        .has_reported_reach = true,
                                                                        .reach = UINT32_MAX};
}

static void scene_open(struct scene *scene, uint32_t voters, uint32_t learners)
{
    *scene = (struct scene){.view = {.self = 1,
                                     .leader = 1,
                                     .is_ready = true,
                                     .level = WIRE_LEVEL_MEMBERS,
                                     .last = 50000,
                                     .last_before = 49990,
                                     .election_ms = 1000}};
    for (uint32_t id = 1; id <= voters + learners; id++) {
        const uint8_t role = id <= voters ? GUARD_VOTER : GUARD_STANDBY;
        scene->from.members[scene->from.count++] = (struct guard_member){id, addresses[id], role};
        know(scene, id);
    }
    scene->to = scene->from;
}

static struct member_check_node *node(struct scene *scene, uint64_t id)
{
    for (uint32_t i = 0; i < scene->view.count; i++) {
        if (scene->view.nodes[i].id == id) return &scene->view.nodes[i];
    }
    CHECK(false);
    return NULL;
}

static void away(struct scene *scene, uint64_t id)
{
    node(scene, id)->is_connected = false;
    node(scene, id)->silent_ms = 12000;
}

/* ---- wishes ---------------------------------------------------------------------------------------------- */

static struct member_check_node *add(struct scene *scene, uint64_t id)
{
    scene->to.members[scene->to.count++] = (struct guard_member){id, addresses[id], GUARD_STANDBY};
    know(scene, id);
    *node(scene, id) = (struct member_check_node){.id = id,
                                                  .name = names[id],
                                                  .why = "",
                                                  .level = WIRE_LEVEL_MEMBERS,
                                                  .silent_ms = UINT64_MAX};
    return node(scene, id);
}

static void take_out(struct guard_configuration *members, uint32_t place)
{
    members->count--;
    for (uint32_t i = place; i < members->count; i++) members->members[i] = members->members[i + 1];
}

static void remove_node(struct scene *scene, uint64_t id)
{
    for (uint32_t i = 0; i < scene->to.count; i++) {
        if (scene->to.members[i].id == id) take_out(&scene->to, i);
    }
}

static void set_role(struct scene *scene, uint64_t id, enum guard_role role)
{
    scene->to.members[id - 1].role = (uint8_t)role;
}

/* The newest member stands before the one that was last. */
static void swap_last(struct scene *scene)
{
    const uint32_t last = scene->to.count - 1;
    const struct guard_member newest = scene->to.members[last];
    scene->to.members[last] = scene->to.members[last - 1];
    scene->to.members[last - 1] = newest;
}

/* ---- each refusal ---------------------------------------------------------------------------------------- */

static void add_one(struct scene *scene)
{
    scene_open(scene, 3, 0);
    add(scene, 4);
}
static void add_second(struct scene *scene)
{
    scene_open(scene, 1, 0);
    add(scene, 2)->auto_promote = true;
}
static void add_second_for_reads(struct scene *scene)
{
    scene_open(scene, 1, 0);
    add(scene, 2);
}
static void remove_dead(struct scene *scene)
{
    scene_open(scene, 3, 1);
    away(scene, 2);
    node(scene, 4)->auto_promote = true;
    remove_node(scene, 2);
}
static void remove_third(struct scene *scene)
{
    scene_open(scene, 3, 0);
    remove_node(scene, 3);
}
static void remove_leader(struct scene *scene)
{
    scene_open(scene, 4, 0);
    remove_node(scene, 1);
}
static void move_one(struct scene *scene)
{
    scene_open(scene, 3, 0);
    scene->to.members[1].address = "elsewhere";
}
static void follower(struct scene *scene)
{
    add_one(scene);
    scene->view.leader = 2;
}
static void election(struct scene *scene)
{
    add_one(scene);
    scene->view.leader = 0;
}
static void pair_without_leader(struct scene *scene)
{
    scene_open(scene, 2, 1);
    remove_node(scene, 2);
    away(scene, 2);
    scene->view.leader = 0;
}
static void three_without_leader(struct scene *scene)
{
    scene_open(scene, 3, 0);
    remove_node(scene, 2);
    away(scene, 2);
    away(scene, 3);
    scene->view.leader = 0;
}
static void five_without_leader(struct scene *scene)
{
    scene_open(scene, 5, 0);
    for (uint32_t id = 2; id <= 4; id++) away(scene, id);
    scene->view.leader = 0;
}
static void no_log(struct scene *scene)
{
    *scene = (struct scene){.view = {.self = 1}};
}
static void fresh_leader(struct scene *scene)
{
    add_one(scene);
    scene->view.is_ready = false;
}
static void unmeasured_leader(struct scene *scene)
{
    add_one(scene);
    scene->view.last_before = 0;
}
static void handing_over(struct scene *scene)
{
    add_one(scene);
    scene->view.is_transferring = true;
}
static void deaf_leader(struct scene *scene)
{
    add_one(scene);
    scene->view.has_regressed = true;
}
static void hanging_disk(struct scene *scene)
{
    add_one(scene);
    scene->view.stalled_ms = 3500;
}
static void other_intent(struct scene *scene)
{
    add_one(scene);
    scene->view.intent = "node3 is being replaced";
}
static void uncommitted(struct scene *scene)
{
    add_one(scene);
    scene->view.is_changing = true;
}
static void old_member(struct scene *scene)
{
    add_one(scene);
    node(scene, 2)->level = WIRE_LEVEL_MEMBERS - 1;
}
static void silent_newcomer(struct scene *scene)
{
    add_one(scene);
    node(scene, 4)->level = 0;
}
static void old_log(struct scene *scene)
{
    add_one(scene);
    scene->view.level = WIRE_LEVEL_MEMBERS - 1;
}
static void seventeenth(struct scene *scene)
{
    scene_open(scene, 5, 11);
    add(scene, 17);
}
static void taken_address(struct scene *scene)
{
    add_one(scene);
    scene->to.members[3].address = addresses[2];
}
static void move_to_taken_address(struct scene *scene)
{
    scene_open(scene, 3, 0);
    scene->to.members[2].address = addresses[2];
}
static void taken_name(struct scene *scene)
{
    add_one(scene);
    node(scene, 4)->name = "node3";
}
static void removed_name(struct scene *scene)
{
    add_one(scene);
    node(scene, 4)->removed = "2026-12-02";
}
static void replacement(struct scene *scene)
{
    add_one(scene);
    *node(scene, 4) = (struct member_check_node){.id = 4,
                                                 .name = "node3",
                                                 .why = "",
                                                 .level = WIRE_LEVEL_MEMBERS,
                                                 .auto_promote = true,
                                                 .replaces = 3,
                                                 .removed = "2026-12-02"};
}
static void nothing(struct scene *scene)
{
    scene_open(scene, 3, 0);
}
static void two_steps(struct scene *scene)
{
    scene_open(scene, 4, 0);
    remove_node(scene, 3);
    add(scene, 5);
}
static void new_in_the_middle(struct scene *scene)
{
    add_one(scene);
    swap_last(scene);
}
static void new_voter(struct scene *scene)
{
    add_one(scene);
    set_role(scene, 4, GUARD_VOTER);
}
static void demotion(struct scene *scene)
{
    scene_open(scene, 3, 0);
    set_role(scene, 3, GUARD_STANDBY);
}
static void quarantined_voter(struct scene *scene)
{
    add_one(scene);
    node(scene, 3)->quarantined = true;
}
static void quarantined_voter_goes(struct scene *scene)
{
    scene_open(scene, 4, 0);
    node(scene, 3)->quarantined = true;
    remove_node(scene, 3);
}
static void quarantined_voter_and_lost_disk(struct scene *scene)
{
    scene_open(scene, 3, 0);
    node(scene, 3)->quarantined = true;
    away(scene, 2);
    remove_node(scene, 2);
}
static void remove_one_of_two_left(struct scene *scene)
{
    scene_open(scene, 3, 0);
    away(scene, 3);
    node(scene, 3)->why = "connection refused";
    remove_node(scene, 2);
}
static void remove_one_beside_full_disk(struct scene *scene)
{
    scene_open(scene, 3, 0);
    node(scene, 3)->nospace = true;
    remove_node(scene, 2);
}
static void remove_one_beside_laggard(struct scene *scene)
{
    scene_open(scene, 3, 0);
    node(scene, 3)->match = 1789;
    remove_node(scene, 2);
}
static void promotion_makes_four(struct scene *scene)
{
    scene_open(scene, 3, 1);
    node(scene, 2)->nospace = true;
    node(scene, 3)->match = 49989;
    set_role(scene, 4, GUARD_VOTER);
}
static void remove_only_voter(struct scene *scene)
{
    scene_open(scene, 1, 1);
    remove_node(scene, 1);
}
static void promote(struct scene *scene)
{
    scene_open(scene, 2, 1);
    node(scene, 3)->auto_promote = true;
    set_role(scene, 3, GUARD_VOTER);
}
static void promote_out_of_leaders_reach(struct scene *scene)
{
    promote(scene);
    away(scene, 3);
    node(scene, 3)->why = "connection refused";
}
static void promote_out_of_voters_reach(struct scene *scene)
{
    promote(scene);
    node(scene, 2)->reach = 3;
}
static void promote_unknown_reach(struct scene *scene)
{
    promote(scene);
    node(scene, 2)->has_reported_reach = false;
    node(scene, 2)->reach = 0;
    node(scene, 3)->auto_promote = false;
}
static void promote_beside_dead_voter(struct scene *scene)
{
    scene_open(scene, 3, 1);
    away(scene, 3);
    node(scene, 3)->reach = 0;
    set_role(scene, 4, GUARD_VOTER);
}
static void promote_laggard(struct scene *scene)
{
    promote(scene);
    node(scene, 3)->match = 1789;
    node(scene, 3)->near_ms = 0;
    node(scene, 3)->left_ms = 39500;
}
static void promote_too_early(struct scene *scene)
{
    promote(scene);
    node(scene, 3)->near_ms = MEMBER_CHECK_NEAR_MS - 1;
}
static void promote_quarantined(struct scene *scene)
{
    promote(scene);
    node(scene, 3)->quarantined = true;
}
static void promote_full(struct scene *scene)
{
    promote(scene);
    node(scene, 3)->nospace = true;
}
static void promote_second(struct scene *scene)
{
    scene_open(scene, 1, 1);
    node(scene, 2)->auto_promote = true;
    set_role(scene, 2, GUARD_VOTER);
}
static void promote_second_under_load(struct scene *scene)
{
    promote_second(scene);
    node(scene, 2)->match--;
}

#define TWO_VOTERS                                                                                 \
    "two voters: if either stops, nothing is served until it is back. Add a third node to "        \
    "tolerate a failure"
#define ONE_STEP "this is not a single change: add a learner, promote, move or remove one member"

static const struct {
    void (*make)(struct scene *scene);
    enum member_check_answer answer;
    const char *text;
} cases[] = {
    {add_one, MEMBER_CHECK_OK, ""},
    {add_second, MEMBER_CHECK_OK, TWO_VOTERS},
    {add_second_for_reads, MEMBER_CHECK_OK, ""},
    {remove_dead, MEMBER_CHECK_OK, ""},
    {remove_third, MEMBER_CHECK_OK, TWO_VOTERS},
    {remove_leader, MEMBER_CHECK_TRANSFER, "node1 is the leader: it transfers leadership first"},
    {move_one, MEMBER_CHECK_OK, ""},
    {replacement, MEMBER_CHECK_OK, ""},
    {promote, MEMBER_CHECK_OK, ""},
    {promote_second, MEMBER_CHECK_OK, ""},
    {promote_second_under_load, MEMBER_CHECK_OK, ""},
    {quarantined_voter_goes, MEMBER_CHECK_OK, ""},

    {follower, MEMBER_CHECK_NO_LEADER,
     "node2 is the leader: only the leader can change the membership"},
    {election, MEMBER_CHECK_NO_LEADER, "no leader is known yet: try again in a moment"},
    {no_log, MEMBER_CHECK_NO_LEADER, "this node does not know the members yet: ask another one"},
    {pair_without_leader, MEMBER_CHECK_NO_LEADER,
     "a quorum needs both voters, and node2 is unreachable. Start it; if its disk is lost: `kvnode "
     "recover --force` on node1"},
    {three_without_leader, MEMBER_CHECK_NO_LEADER,
     "of 3 voters a quorum needs 2, and node2 and node3 are unreachable. Start them; if their "
     "disks are lost: `kvnode recover --force` on node1"},
    {five_without_leader, MEMBER_CHECK_NO_LEADER,
     "of 5 voters a quorum needs 3, and node2, node3 and node4 are unreachable. Start them; if "
     "their disks are lost: `kvnode recover --force` on the voter whose log is the newest"},

    {fresh_leader, MEMBER_CHECK_BUSY,
     "node1 has only just become the leader: try again in a moment"},
    {unmeasured_leader, MEMBER_CHECK_BUSY,
     "node1 has only just become the leader: try again in a moment"},
    {handing_over, MEMBER_CHECK_BUSY, "node1 is transferring leadership: try again in a moment"},
    {deaf_leader, MEMBER_CHECK_BUSY,
     "node1 depends on entries that another voter has lost: try again when another node leads, in "
     "a moment"},
    {hanging_disk, MEMBER_CHECK_BUSY,
     "the disk of node1, the leader, has hung for 3 s: try again when it works, or another node "
     "leads"},
    {other_intent, MEMBER_CHECK_BUSY,
     "node3 is being replaced: one change at a time, `kvctl member list` shows it"},
    {uncommitted, MEMBER_CHECK_BUSY,
     "a membership change is not committed yet: one change at a time, `kvctl member list` shows "
     "it"},
    {old_log, MEMBER_CHECK_TOO_OLD,
     "membership changes require cluster version 2: upgrade all nodes, then run kvctl upgrade "
     "finalize"},

    {old_member, MEMBER_CHECK_TOO_OLD,
     "node2 runs a version that does not support membership changes: upgrade it"},
    {silent_newcomer, MEMBER_CHECK_TOO_OLD,
     "node4 has not yet reported whether it supports membership changes: start it"},

    {seventeenth, MEMBER_CHECK_FULL, "a cluster cannot exceed 16 members: remove one first"},
    {taken_address, MEMBER_CHECK_ADDRESS_USED, "a2 is the address of node2: change that first"},
    {move_to_taken_address, MEMBER_CHECK_ADDRESS_USED,
     "a2 is the address of node2: change that first"},
    {taken_name, MEMBER_CHECK_NAME_USED,
     "node3 is a member: choose another name, or `kvctl member replace node3`"},
    {removed_name, MEMBER_CHECK_NAME_USED,
     "node4 was removed on 2026-12-02: choose another name, or `kvctl member replace node4`"},

    {nothing, MEMBER_CHECK_INVALID, "nothing would change: the membership is already as requested"},
    {two_steps, MEMBER_CHECK_INVALID, ONE_STEP},
    {new_in_the_middle, MEMBER_CHECK_INVALID, ONE_STEP},
    {new_voter, MEMBER_CHECK_INVALID, ONE_STEP},
    {demotion, MEMBER_CHECK_INVALID, ONE_STEP},

    {quarantined_voter, MEMBER_CHECK_QUARANTINED,
     "node3 is in quarantine: try again when `kvctl status` shows ok"},
    {quarantined_voter_and_lost_disk, MEMBER_CHECK_QUARANTINED,
     "node3 is in quarantine, and its recovery needs node2, which is unreachable. Start it; if its "
     "disk is lost: `kvnode recover --force` on node1, which has all data"},

    {remove_one_of_two_left, MEMBER_CHECK_WOULD_STOP,
     "removing node2 leaves node1 and node3, and node3 has not answered for 12 s (connection "
     "refused): writes would stop. Bring node3 back, or replace it first"},
    {remove_one_beside_full_disk, MEMBER_CHECK_WOULD_STOP,
     "removing node2 leaves node1 and node3, and the disk of node3 is full: writes would stop. "
     "Free disk space on node3 first"},
    {remove_one_beside_laggard, MEMBER_CHECK_WOULD_STOP,
     "removing node2 leaves node1 and node3, and node3 is 48,211 entries behind: writes would "
     "stop. Try again when node3 has caught up"},
    {promotion_makes_four, MEMBER_CHECK_WOULD_STOP,
     "with node4 the voters are node1, node2, node3 and node4, of which a quorum needs 3, and the "
     "disk of node2 is full and node3 is 11 entries behind: writes would stop. Free disk space on "
     "node2 first"},
    {remove_only_voter, MEMBER_CHECK_WOULD_STOP,
     "node1 is the only voter: promote another member first"},

    {promote_out_of_leaders_reach, MEMBER_CHECK_UNREACHABLE,
     "node3 is a learner; node1 cannot reach it at a3 (connection refused). It is promoted "
     "automatically once all voters reach it"},
    {promote_out_of_voters_reach, MEMBER_CHECK_UNREACHABLE,
     "node3 is a learner; node2 cannot reach it at a3. It is promoted automatically once all "
     "voters reach it"},
    {promote_unknown_reach, MEMBER_CHECK_UNREACHABLE,
     "node3 is a learner; node2 has not yet reported whether it can reach it. Promote it once all "
     "voters reach it"},
    {promote_beside_dead_voter, MEMBER_CHECK_UNREACHABLE,
     "node4 is a learner; node3 has not answered for 12 s. Promote it once all voters reach it"},
    {promote_quarantined, MEMBER_CHECK_QUARANTINED,
     "node3 is in quarantine. It is promoted automatically when `kvctl status` shows ok"},
    {promote_laggard, MEMBER_CHECK_LAGS,
     "node3 is 48,211 entries behind, about 40 s. It is promoted automatically then"},
    {promote_too_early, MEMBER_CHECK_LAGS,
     "node3 has only just caught up. It is promoted automatically in a few seconds"},
    {promote_full, MEMBER_CHECK_LAGS,
     "the disk of node3 is full: free some space. It is promoted automatically then"},
};

static enum member_check_answer ask(struct scene *scene)
{
    const enum member_check_answer answer = member_check_decide(&scene->view, &scene->from,
                                                                &scene->to, &scene->text);
    buf_u8(&scene->text, 0);
    return answer;
}

TEST(member_check, each_refusal_says_why_and_what_to_do)
{
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct scene scene;
        cases[i].make(&scene);
        const enum member_check_answer answer = ask(&scene);
        EXPECT_TEXT((const char *)scene.text.data, cases[i].text);
        EXPECT_TEXT(member_check_code(answer), member_check_code(cases[i].answer));
        buf_close(&scene.text);
    }
}

TEST(member_check, each_answer_is_in_the_table)
{
    for (enum member_check_answer answer = MEMBER_CHECK_OK; answer <= MEMBER_CHECK_LAGS; answer++) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
            count += cases[i].answer == answer;
        }
        EXPECT_LT(0, count);
    }
}

/* ---- a plain model --------------------------------------------------------------------------------------- */

static bool is_fit(const struct scene *scene, uint64_t id)
{
    for (uint32_t i = 0; i < scene->view.count; i++) {
        const struct member_check_node *node = &scene->view.nodes[i];
        if (node->id == id) {
            return node->is_connected && node->silent_ms <= 1000 && !node->nospace &&
                   node->match >= scene->view.last_before;
        }
    }
    return false;
}

static bool has_fit_majority(const struct scene *scene)
{
    int balance = 0;
    for (uint32_t i = 0; i < scene->to.count; i++) {
        if (scene->to.members[i].role != GUARD_VOTER) continue;
        balance += is_fit(scene, scene->to.members[i].id) ? 1 : -1;
    }
    return balance > 0;
}

/* What one step can lead to, all of it: is the wish among that? */
static bool is_one_step(const struct scene *scene)
{
    const struct guard_configuration *to = &scene->to;
    for (uint32_t i = 0; i <= scene->from.count; i++) {
        for (int kind = 0; kind < 4; kind++) {
            struct guard_configuration next = scene->from;
            struct guard_member *member = &next.members[i];
            if ((kind == 0) != (i == scene->from.count) || to->count == 0) continue;
            if (kind == 0) next.members[next.count++] = to->members[to->count - 1];
            if (kind == 0 && member->role != GUARD_STANDBY) continue;
            if (kind == 1) take_out(&next, i);
            if (kind == 2 && member->role != GUARD_STANDBY) continue;
            if (kind == 2) member->role = GUARD_VOTER;
            if (kind == 3 && i < to->count) member->address = to->members[i].address;
            bool is_same = next.count == to->count;
            for (uint32_t k = 0; is_same && k < to->count; k++) {
                is_same = next.members[k].id == to->members[k].id &&
                          next.members[k].role == to->members[k].role &&
                          next.members[k].address == to->members[k].address;
            }
            if (is_same) return true;
        }
    }
    return false;
}

static bool is_like_before(const struct scene *scene)
{
    if (scene->from.count != scene->to.count) return false;
    for (uint32_t i = 0; i < scene->to.count; i++) {
        const struct guard_member *a = &scene->from.members[i];
        const struct guard_member *b = &scene->to.members[i];
        if (a->id != b->id || a->role != b->role || a->address != b->address) return false;
    }
    return true;
}

static bool is_list(const struct guard_configuration *members)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        voters += members->members[i].role == GUARD_VOTER;
        for (uint32_t k = 0; k < i; k++) {
            if (members->members[i].id == members->members[k].id) return false;
            if (members->members[i].address == members->members[k].address) return false;
        }
    }
    return voters > 0 && members->count <= 16;
}

static bool may_vote(struct scene *scene, uint64_t id)
{
    const struct member_check_node *newcomer = node(scene, id);
    const uint32_t place = (uint32_t)(newcomer - scene->view.nodes);
    if (!is_fit(scene, id) || newcomer->quarantined) return false;
    if (newcomer->near_ms < 3000) return false;
    for (uint32_t i = 0; i < scene->from.count; i++) {
        const uint64_t other = scene->from.members[i].id;
        if (scene->from.members[i].role != GUARD_VOTER || other == 1) continue;
        if ((node(scene, other)->reach >> place & 1) == 0) return false;
    }
    return true;
}

static bool may_change(struct scene *scene)
{
    if (!scene->view.is_ready || scene->view.is_changing) return false;
    if (!is_list(&scene->to) || is_like_before(scene) || !is_one_step(scene)) return false;
    for (uint32_t i = 0; i < scene->to.count; i++) {
        if (node(scene, scene->to.members[i].id)->level < WIRE_LEVEL_MEMBERS) return false;
    }
    for (uint32_t i = 0; i < scene->from.count; i++) {
        const struct guard_member *before = &scene->from.members[i];
        const enum guard_role after = guard_role(&scene->to, before->id);
        if (before->role == GUARD_VOTER && after != GUARD_NO_MEMBER &&
            node(scene, before->id)->quarantined) {
            return false;
        }
        if (before->role == GUARD_STANDBY && after == GUARD_VOTER && !may_vote(scene, before->id)) {
            return false;
        }
    }
    return has_fit_majority(scene);
}

/* One of @n times. */
static bool once_in(struct prng *prng, uint64_t n)
{
    return prng_below(prng, n) == 0;
}

static void wish_at_random(struct scene *scene, struct prng *prng)
{
    const uint64_t id = 1 + prng_below(prng, scene->from.count);
    switch (prng_below(prng, 8)) {
    case 0:
    case 1: remove_node(scene, id); return;
    case 2: scene->to.members[id - 1].address = addresses[prng_below(prng, NODES_MAX)]; return;
    case 3: scene->to.members[id - 1].role = (uint8_t)prng_below(prng, GUARD_NO_MEMBER); return;
    case 4:
    case 5:
        if (scene->to.count > 0) scene->to.members[scene->to.count - 1].role = GUARD_VOTER;
        return;
    default:
        if (scene->view.count > scene->from.count) return;
        add(scene, scene->from.count + 1);
        if (scene->to.count > 1 && once_in(prng, 9)) swap_last(scene);
    }
}

static void scene_at_random(struct scene *scene, struct prng *prng)
{
    const uint32_t voters = 1 + (uint32_t)prng_below(prng, 5);
    scene_open(scene, voters, (uint32_t)prng_below(prng, once_in(prng, 9) ? 17 - voters : 3));
    const uint64_t calm = 4 + prng_below(prng, 60); /* How rare faults are. */
    scene->view.is_ready = !once_in(prng, 20);
    scene->view.is_changing = once_in(prng, 20);
    for (uint32_t i = 0; i < scene->view.count; i++) {
        struct member_check_node *node = &scene->view.nodes[i];
        if (i > 0 && once_in(prng, calm)) node->is_connected = false;
        if (i > 0 && once_in(prng, calm)) node->silent_ms = 990 + prng_below(prng, 20);
        if (once_in(prng, calm)) node->nospace = true;
        if (once_in(prng, calm)) node->match -= prng_below(prng, 200);
        if (once_in(prng, calm)) node->near_ms = 2990 + prng_below(prng, 20);
        if (once_in(prng, 2 * calm)) node->quarantined = true;
        if (once_in(prng, 4 * calm)) node->level = 0;
        if (once_in(prng, calm)) node->reach = (uint32_t)prng_next(prng);
    }
    wish_at_random(scene, prng);
    if (once_in(prng, 10)) wish_at_random(scene, prng);
}

TEST(member_check, what_it_lets_pass_is_one_step_to_a_majority_that_can_answer)
{
    struct prng prng = prng_seed(12);
    uint32_t passed = 0;
    for (uint32_t i = 0; i < 200000; i++) {
        struct scene scene;
        scene_at_random(&scene, &prng);
        const enum member_check_answer answer = ask(&scene);
        const bool is_open = answer == MEMBER_CHECK_OK || answer == MEMBER_CHECK_TRANSFER;
        if (is_open != may_change(&scene)) {
            fail_msg("case %u: %s: %s", i, member_check_code(answer),
                     (const char *)scene.text.data);
        }
        if (is_open) {
            EXPECT_TRUE(has_fit_majority(&scene));
            EXPECT_TRUE(is_one_step(&scene));
            EXPECT_EQ(answer == MEMBER_CHECK_TRANSFER, guard_role(&scene.to, 1) != GUARD_VOTER);
            passed++;
        } else {
            EXPECT_LT(1, scene.text.size);
        }
        buf_close(&scene.text);
    }
    EXPECT_LT(40000, passed);
    EXPECT_LT(passed, 160000);
}
