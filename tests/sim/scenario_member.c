/* Members come and go while the worst happens: what was acknowledged stays, and who is no member elects nobody. */
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/removal.h"
#include "node/replication/claim.h"
#include "node/replication/membership/conf_change.h"
#include "node/server/core_inner.h"
#include "raft/floor.h"
#include "raft/guard.h"
#include "raft/replica.h"
#include "storage/store.h"
#include "storage/store_ballot.h"
#include "tests/sim/scenario.h"
#include "tests/sim/sim_decay.h"

#define SETTLE_MS 30000u

/* The first @count nodes are the members, and one of them leads. */
static struct sim *begin(uint32_t count, uint64_t seed)
{
    const struct sim_options options = {.seed = seed,
                                        .nodes = count,
                                        .clients = 1,
                                        .members = true,
                                        .verbose = getenv("VERBOSE") != NULL};
    struct sim *sim = sim_create(&options);
    sim_member_finish(sim); /* Only what the scenario wishes happens. */
    for (uint32_t i = 0; i < sim->node_count; i++) {
        sim->nodes[i].mono_drift_ppm = 0;
        if (i < count) EXPECT_TRUE(sim_start(sim, i));
    }
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    sim_run_for(sim, 1000); /* They know each other. */
    return sim;
}

static void settle(struct sim *sim)
{
    if (sim_run_until_true(sim, SETTLE_MS, sim_member_settled)) return;
    if (!sim->has_failed) sim_member_fail(sim);
    scenario_healthy(sim);
}

static void add(struct sim *sim, uint32_t node, enum sim_wish wish)
{
    sim_machine_join(sim, node, 0);
    sim_member_wish(sim, SIM_DEED_ADD, node, wish);
    settle(sim);
}

static void remove_one(struct sim *sim, uint32_t node)
{
    sim_member_wish(sim, SIM_DEED_REMOVE, node, SIM_WISH_OUT);
    settle(sim);
}

static bool is_answered(struct sim *sim)
{
    return sim->members.deed == SIM_DEED_NONE;
}

/* Wishes without waiting for more than the answer. */
static void wish(struct sim *sim, enum sim_deed deed, uint32_t node, enum sim_wish wanted)
{
    sim_member_wish(sim, deed, node, wanted);
    EXPECT_TRUE(sim_run_until_true(sim, SETTLE_MS, is_answered));
}

/* Nothing passes between the nodes of @side, by bits, and the others. */
static void part(struct sim *sim, uint32_t side)
{
    sim_net_heal(sim);
    for (uint32_t i = 0; i < sim->node_count; i++) {
        for (uint32_t k = 0; k < sim->node_count; k++) {
            sim->net.is_blocked[i][k] = (side >> i & 1) != (side >> k & 1);
        }
    }
}

static void start(struct sim *sim, uint32_t node)
{
    sim->nodes[node].machine.is_there = true;
    (void)sim_start(sim, node);
}

static bool is_removed(const struct sim *sim, uint32_t node)
{
    return sim_disk_exists(&sim->nodes[node].disk, REMOVAL_FILE) &&
           !sim_disk_exists(&sim->nodes[node].disk, IDENTITY_FILE);
}

TEST(member, a_new_voter_gets_the_time_floor)
{
    struct sim *sim = begin(3, 1);
    add(sim, 3, SIM_WISH_LEARNER);
    const uint32_t leader = sim_leader(sim);
    const struct shard *shard = sim->nodes[leader].core->shard;
    floor_raise(shard->replica, store_last_stamp(shard->store) + 1);
    (void)sim_ask(sim, leader, 1000, "DBSIZE");
    sim_run_for(sim, 500);
    const uint64_t saved_ms = store_saved_floor(shard->store).log_ms;
    EXPECT_TRUE(saved_ms != 0);
    EXPECT_EQ(store_saved_floor(core_store(sim->nodes[3].core)).log_ms, 0);

    sim_member_wish(sim, SIM_DEED_PROMOTE, 3, SIM_WISH_VOTER);
    settle(sim);
    add(sim, 4, SIM_WISH_VOTER);
    sim_run_for(sim, 500);
    for (uint32_t i = 3; i < 5; i++)
        EXPECT_EQ(store_saved_floor(core_store(sim->nodes[i].core)).log_ms, saved_ms);
    scenario_end(sim);
}

/* ---- others than it knew ------------------------------------------------------------------------------------ */

/* A learner: while a voter is away nobody else gets a vote. */
TEST(member, who_slept_while_all_others_were_replaced_finds_the_new_ones)
{
    struct sim *sim = begin(3, 1);
    add(sim, 3, SIM_WISH_LEARNER);
    sim_machine_stop(sim, 3);
    for (uint32_t i = 0; i < 3; i++) {
        wish(sim, SIM_DEED_ADD, 4 + i, SIM_WISH_VOTER);
        sim_machine_join(sim, 4 + i, 0);
        sim_run_for(sim, 6000);
        wish(sim, SIM_DEED_REMOVE, i, SIM_WISH_OUT);
        sim_run_for(sim, 3000);
        EXPECT_TRUE(is_removed(sim, i));
    }
    scenario_set(sim, NOBODY, "k", 7);
    start(sim, 3);
    /* They might be copies, so it first waits for the members that it knows. */
    sim_run_for(sim, 2500);
    EXPECT_TRUE(peers_find(sim->nodes[3].core->peers, sim->nodes[4].core->identity->node_id) ==
                NULL);
    settle(sim);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 7);
    scenario_end(sim);
}

static bool is_recorded_as_removed(struct sim *sim, const char *name)
{
    struct conf_change rows[CONF_CHANGE_MAX];
    const uint32_t count = conf_change_list(sim->nodes[sim_leader(sim)].core, rows);
    for (uint32_t i = 0; i < count; i++) {
        if (rows[i].state == CONF_CHANGE_GONE && strcmp(rows[i].name, name) == 0) return true;
    }
    return false;
}

TEST(member, a_name_is_reserved_at_every_step_of_its_removal)
{
    struct sim *sim = begin(3, 1);
    add(sim, 3, SIM_WISH_VOTER);
    wish(sim, SIM_DEED_REMOVE, 3, SIM_WISH_OUT);
    for (uint32_t i = 0; !is_recorded_as_removed(sim, "n4"); i++) {
        EXPECT_LT(i, 4000);
        const char *reply = scenario_ask(sim, NOBODY, "KV.MEMBER ADD n4 n4:1 LEARNER");
        if (reply[0] != '-') fail_msg("%s", reply);
        sim_run_for(sim, 5);
    }
    scenario_end(sim);
}

TEST(member, non_members_are_believed_only_after_a_lasting_outage)
{
    struct sim *sim = begin(3, 1);
    const uint32_t follower = (sim_leader(sim) + 1) % 3;
    const struct core *core = sim->nodes[follower].core;
    sim_run_for(sim, 20000);
    part(sim, 1u << follower);
    sim_run_for(sim, 2500);
    EXPECT_EQ(replica_leader(core->shard->replica), 0);
    EXPECT_TRUE(core->peers->expects_leader);
    sim_run_for(sim, 10000);
    EXPECT_FALSE(core->peers->expects_leader);

    sim_net_heal(sim);
    sim_run_for(sim, 10000);
    EXPECT_TRUE(core->peers->expects_leader);
    scenario_end(sim);
}

/* The option cluster of the first node still has the old address of the second. */
TEST(member, a_joining_node_prefers_the_log_to_an_outdated_option)
{
    struct sim *sim = begin(2, 3);
    remove_one(sim, 0);
    sim_machine_move(sim, 1);
    wish(sim, SIM_DEED_MOVE, 1, SIM_WISH_VOTER);
    sim_machine_wipe(sim, 0);
    sim_machine_join(sim, 0, 0);
    wish(sim, SIM_DEED_RETURN, 0, SIM_WISH_VOTER);
    settle(sim);
    scenario_end(sim);
}

/* No other voter can confirm the move, or report the new address. */
TEST(member, a_learner_follows_the_move_of_the_only_voter)
{
    struct sim *sim = begin(1, 3);
    add(sim, 1, SIM_WISH_LEARNER);
    sim_machine_move(sim, 0);
    sim_run_for(sim, 6000);
    const struct core *learner = sim->nodes[1].core;
    EXPECT_TRUE(claim_is_held(learner, &learner->peers->list[0]));
    wish(sim, SIM_DEED_MOVE, 0, SIM_WISH_VOTER);
    sim_run_for(sim, 5000);
    EXPECT_TRUE(learner->peers->list[0].is_connected);
    scenario_end(sim);
}

TEST(member, the_old_disk_of_a_replaced_node_is_set_aside)
{
    struct sim *sim = begin(3, 2);
    struct sim_image old = {0};
    scenario_set(sim, NOBODY, "k", 1);
    sim_machine_stop(sim, 2);
    sim_disk_take_image(&sim->nodes[2].disk, &old);
    sim_machine_wipe(sim, 2);
    wish(sim, SIM_DEED_REPLACE, 2, SIM_WISH_VOTER);
    settle(sim);
    scenario_set(sim, NOBODY, "k", 2);
    sim_machine_stop(sim, 2);
    sim_disk_put_image(&sim->nodes[2].disk, &old);
    sim->nodes[2].durable = (struct check_durable){0};
    sim->nodes[2].machine.joins = false;
    start(sim, 2);
    sim_run_for(sim, 10000);
    EXPECT_TRUE(sim->nodes[2].core == NULL);
    EXPECT_TRUE(is_removed(sim, 2));
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 2);
    sim_image_close(&old);
    scenario_healthy(sim);
    sim_destroy(sim);
}

TEST(member, who_was_removed_while_its_log_was_damaged_ends)
{
    struct sim *sim = begin(3, 7);
    scenario_fill(sim, 4);
    sim_machine_stop(sim, 2);
    sim->patient = 2;
    sim_decay_rot_log(sim);
    remove_one(sim, 2);
    start(sim, 2);
    EXPECT_TRUE(core_repairing(sim->nodes[2].core));
    sim_run_for(sim, 5000);
    EXPECT_TRUE(is_removed(sim, 2));
    scenario_end(sim);
}

TEST(member, a_removed_leader_that_wakes_up_acknowledges_nothing_and_ends)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct sim *sim = begin(3, seed);
        const uint32_t old = sim_leader(sim);
        scenario_set(sim, NOBODY, "k", 1);
        /* Everybody has shown what it understands, or nobody could be removed while it is away. */
        scenario_isolate(sim, old, true, true);
        sim_run_for(sim, 3000);
        wish(sim, SIM_DEED_REMOVE, old, SIM_WISH_OUT);
        sim_run_for(sim, 3000);
        scenario_set(sim, old, "k", 2);
        const char *answer = sim_ask(sim, old, 1000, "SET k 3");
        EXPECT_NE(answer[0], '+');
        sim_net_heal(sim);
        settle(sim);
        EXPECT_TRUE(is_removed(sim, old));
        EXPECT_EQ(scenario_get(sim, old, "k"), 2);
        scenario_end(sim);
    }
}

/* ---- more or fewer than there were -------------------------------------------------------------------------- */

/* Of a pair the other one has everything. Of three it may be the one that lacks what was acknowledged. */
TEST(member, who_lost_its_log_votes_for_nobody_once_a_pair_is_three)
{
    struct sim *sim = begin(2, 3);
    add(sim, 2, SIM_WISH_VOTER);
    scenario_fill(sim, 30);
    const uint32_t leader = sim_leader(sim);
    const uint32_t patient = leader == 0 ? 1 : 0;
    const uint32_t other = 3 - leader - patient;
    scenario_isolate(sim, other, true, true);
    scenario_set(sim, other, "k", 5);
    sim_machine_stop(sim, leader);
    sim_machine_stop(sim, patient);
    sim_disk_flip(&sim->nodes[patient].disk, "shard-0000/MANIFEST", 333);
    sim->nodes[patient].is_decayed = true;
    sim->nodes[patient].durable.has_promises = false;
    sim_net_heal(sim);
    start(sim, patient);
    EXPECT_TRUE(core_quarantined(sim->nodes[patient].core));
    EXPECT_FALSE(sim_wait_leader(sim, 8000));
    start(sim, leader);
    EXPECT_TRUE(sim_wait_leader(sim, 10000));
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 5);
    scenario_end(sim);
}

TEST(member, who_is_alone_after_a_while_does_not_set_the_only_copy_aside)
{
    struct sim *sim = begin(3, 4);
    struct sim_node *node = &sim->nodes[0];
    scenario_fill(sim, 30);
    scenario_set(sim, NOBODY, "k", 9);
    remove_one(sim, 1);
    remove_one(sim, 2);
    sim_machine_stop(sim, 0);
    sim_disk_flip(&node->disk, "shard-0000/MANIFEST", 333);
    node->may_refuse = true;
    const uint64_t changes = node->disk.change_count;
    start(sim, 0);
    EXPECT_TRUE(node->core == NULL);
    EXPECT_EQ(node->disk.change_count, changes);
    sim_disk_flip(&node->disk, "shard-0000/MANIFEST", 333);
    start(sim, 0);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 9);
    scenario_end(sim);
}

TEST(member, learners_beside_one_voter_elect_nobody)
{
    struct sim *sim = begin(1, 5);
    for (uint32_t i = 1; i <= 3; i++) add(sim, i, SIM_WISH_LEARNER);
    scenario_set(sim, NOBODY, "k", 1);
    sim_machine_stop(sim, 0);
    EXPECT_FALSE(sim_wait_leader(sim, 5000));
    start(sim, 0);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    /* It needs none of them. */
    for (uint32_t i = 1; i <= 3; i++) sim_machine_stop(sim, i);
    scenario_set(sim, NOBODY, "k", 2);
    for (uint32_t i = 1; i <= 3; i++) start(sim, i);
    scenario_end(sim);
}

/* The leader needs a new term to replicate to it again, and has nobody to transfer leadership to. */
TEST(member, the_learner_of_a_single_voter_resyncs_after_a_loss)
{
    struct sim *sim = begin(1, 5);
    add(sim, 1, SIM_WISH_LEARNER);
    scenario_fill(sim, 30);
    sim_run_for(sim, 500);
    sim_machine_stop(sim, 1);
    sim_disk_flip(&sim->nodes[1].disk, "shard-0000/MANIFEST", 333);
    sim->nodes[1].is_decayed = true;
    sim->nodes[1].durable.has_promises = false;
    start(sim, 1);
    EXPECT_TRUE(core_quarantined(sim->nodes[1].core));

    sim_run_for(sim, 10000);
    EXPECT_FALSE(core_quarantined(sim->nodes[1].core));
    add(sim, 2, SIM_WISH_VOTER);
    scenario_end(sim);
}

/* One has lost its log, and the disk of another one is gone: only the leader has everything. */
TEST(member, a_lost_disk_is_not_replaced_while_another_node_recovers)
{
    struct sim *sim = begin(3, 8);
    const uint32_t leader = sim_leader(sim);
    const uint32_t patient = leader == 0 ? 1 : 0;
    const uint32_t lost = 3 - leader - patient;
    char line[32];
    scenario_fill(sim, 30);
    scenario_set(sim, NOBODY, "k", 3);
    sim_machine_stop(sim, patient);
    sim_disk_flip(&sim->nodes[patient].disk, "shard-0000/MANIFEST", 333);
    sim->nodes[patient].durable.has_promises = false;
    /* It cannot get its state back from the leader alone. */
    sim_machine_stop(sim, lost);
    start(sim, patient);
    sim_run_for(sim, 3000);
    (void)snprintf(line, sizeof line, "KV.MEMBER REPLACE n%u", lost + 1);
    for (uint32_t i = 0; i < 20; i++) {
        const char *answer = sim_ask(sim, leader, 1000, line);
        EXPECT_EQ(answer[0], '-');
        sim_run_for(sim, 100);
    }
    start(sim, lost);
    EXPECT_TRUE(sim_wait_leader(sim, 10000));
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 3);
    scenario_end(sim);
}

/* Of its two removals the later one has the earlier date. */
TEST(member, who_comes_back_is_what_it_was_last_although_clocks_were_put_back)
{
    struct sim *sim = begin(3, 9);
    add(sim, 3, SIM_WISH_LEARNER);
    remove_one(sim, 3);
    add(sim, 3, SIM_WISH_LEARNER);
    wish(sim, SIM_DEED_PROMOTE, 3, SIM_WISH_VOTER);
    settle(sim);
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].wall_offset_ms = -3600000;
    sim_run_for(sim, 3000);
    remove_one(sim, 3);
    add(sim, 3, SIM_WISH_VOTER);
    scenario_end(sim);
}

/* ---- at each moment ------------------------------------------------------------------------------------------- */

static bool is_changing(struct sim *sim)
{
    const uint32_t leader = sim_leader(sim);
    return leader != NOBODY && replica_is_changing(core_replica(sim->nodes[leader].core));
}

/* As often as there are steps between the submit of a change and its commit. */
TEST(member, a_promotion_survives_the_death_of_the_leader_at_any_moment)
{
    uint32_t changing = 0;
    for (uint64_t step = 0; step < 24; step++) {
        struct sim *sim = begin(3, 40 + step);
        add(sim, 3, SIM_WISH_LEARNER);
        scenario_set(sim, NOBODY, "k", step);
        wish(sim, SIM_DEED_PROMOTE, 3, SIM_WISH_VOTER);
        const uint64_t end = sim->now + 10 * SIM_SECOND;
        while (!is_changing(sim) && sim->now < end) sim_run_until(sim, sim->now + 50);
        sim_run_until(sim, sim->now + step * 200);
        changing += is_changing(sim);
        const uint32_t leader = sim_leader(sim);
        sim_crash(sim, leader, true);
        EXPECT_TRUE(sim_wait_leader(sim, 10000));
        EXPECT_EQ(scenario_get(sim, leader, "k"), step);
        start(sim, leader);
        scenario_end(sim);
    }
    EXPECT_TRUE(changing > 5); /* Else nothing was tried. */
}

static bool joiner_is_dead(struct sim *sim)
{
    return sim_disk_stopped(&sim->nodes[1].disk);
}

TEST(member, a_joiner_that_dies_at_any_write_joins_all_the_same)
{
    bool has_died = true;
    for (uint32_t change = 1; has_died; change++) {
        struct sim *sim = begin(1, 80);
        struct sim_node *joiner = &sim->nodes[1];
        scenario_set(sim, NOBODY, "k", change);
        sim_disk_stop_after(&joiner->disk, change);
        sim_machine_join(sim, 1, 0);
        sim_member_wish(sim, SIM_DEED_ADD, 1, SIM_WISH_VOTER);
        has_died = sim_run_until_true(sim, 8000, joiner_is_dead);
        if (has_died && joiner->core != NULL) sim_crash(sim, 1, true);
        if (has_died) sim_restart_later(sim, 1, 10);
        settle(sim);
        EXPECT_EQ(scenario_get(sim, 0, "k"), change);
        scenario_end(sim);
    }
}

/* Without its note the next start would find an empty directory and the list of the first members. */
TEST(member, a_removed_node_that_dies_at_any_write_does_not_begin_anew)
{
    uint32_t deaths = 1;
    for (uint64_t change = 1; deaths > 0; change++) {
        struct sim *sim = begin(3, 90);
        struct sim_node *node = &sim->nodes[2];
        node->machine.dies_at = change;
        remove_one(sim, 2);
        sim_run_for(sim, 3000);
        EXPECT_TRUE(node->core == NULL);
        EXPECT_TRUE(is_removed(sim, 2));
        deaths = node->machine.deaths;
        scenario_end(sim);
    }
}

/* ---- two majorities --------------------------------------------------------------------------------------------- */

/* Of 0 to 3 all vote; 4 learns. One leader makes 4 a voter and reaches nobody else. The next one, elected by the
 * others, must not remove the first before it is sure of its log: its majority and that of the first would not meet. */
static enum err change(struct sim *sim, uint32_t leader, uint32_t node, enum guard_role role)
{
    struct replica *replica = core_replica(sim->nodes[leader].core);
    struct replica_member members[SIM_NODES_MAX];
    struct guard_configuration next = {0};
    const uint32_t count = replica_members(replica, members, SIM_NODES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const bool is_it = sim_machine_at(sim, members[i].address) == node;
        if (is_it && role == GUARD_NO_MEMBER) continue;
        const enum guard_role now = members[i].is_voter ? GUARD_VOTER : GUARD_STANDBY;
        next.members[next.count++] = (struct guard_member){.id = members[i].id,
                                                           .address = members[i].address,
                                                           .role = (uint8_t)(is_it ? role : now)};
    }
    const enum err err = replica_submit_change(replica, &next,
                                               sim_node_now_ms(&sim->nodes[leader]));
    sim_wake(sim, leader);
    return err;
}

/* Who has been given the votes of both others of 0 to 3; NOBODY: none yet. */
static uint32_t elected(const struct sim *sim, uint32_t first, uint64_t term)
{
    for (uint32_t i = 0; i < 4; i++) {
        uint32_t votes = 0;
        if (i == first) continue;
        const uint64_t id = sim->nodes[i].core->identity->node_id;
        for (uint32_t k = 0; k < 4; k++) {
            const struct store *store = core_store(sim->nodes[k].core);
            votes += k != first && store_term(store) > term && store_voted_for(store) == id;
        }
        if (votes == 3) return i;
    }
    return NOBODY;
}

TEST(member, a_new_leader_changes_nobody_before_it_is_sure_of_its_log)
{
    struct sim *sim = begin(4, 6);
    add(sim, 4, SIM_WISH_LEARNER);
    sim_run_for(sim, 500); /* Everybody knows that this is committed. */
    const uint32_t first = sim_leader(sim);
    const uint64_t term = replica_term(core_replica(sim->nodes[first].core));
    part(sim, 1u << first | 1u << 4);
    EXPECT_EQ(change(sim, first, 4, GUARD_VOTER), OK);
    sim->members.wishes[4] = SIM_WISH_VOTER;
    const uint64_t end = sim->now + 10 * SIM_SECOND;
    while (elected(sim, first, term) == NOBODY && sim->now < end) {
        sim_run_until(sim, sim->now + 50);
    }
    const uint32_t second = elected(sim, first, term);
    EXPECT_NE(second, NOBODY);
    /* One of its voters hears nothing more of it. */
    const uint32_t third = second != 0 && first != 0 ? 0 : (second != 1 && first != 1 ? 1 : 2);
    sim->net.is_blocked[second][third] = true;
    uint32_t tries = 0;
    enum err err = ERR_AGAIN;
    for (; tries < 600 && err != OK; tries++) {
        sim_run_until(sim, sim->now + 500);
        err = change(sim, second, first, GUARD_NO_MEMBER);
    }
    sim_run_for(sim, 100);
    /* The first one, the one that heard nothing and the new voter are a majority of five. */
    part(sim, 1u << first | 1u << third | 1u << 4);
    sim_run_for(sim, 5000);
    scenario_healthy(sim);
    scenario_end(sim);
}
