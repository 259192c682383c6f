/* Who has lost entries that it acknowledged elects nobody, and what it acknowledges then is true. */
#include "tests/raft/cluster.h"

/* Everything but the vote. */
static void lose_all(struct sim_disk *disk)
{
    struct buf names = {0};
    sim_disk_names(disk, &names);
    for (uint64_t at = 0; at < names.size; at += strlen((const char *)names.data + at) + 1) {
        const char *name = (const char *)names.data + at;
        if (strstr(name, "/vote") == NULL) EXPECT_TRUE(sim_disk_drop(disk, name));
    }
    buf_close(&names);
}

/* An entry is committed by two of three; one of the two loses it, and the other is away. Who leads then? */
static void elect_after_loss(bool guarded)
{
    struct cluster *cluster = cluster_start(3, 3, 77);
    const uint32_t leader = cluster_elect(cluster);
    const uint32_t behind = (leader + 1) % 3;
    const uint32_t patient = (leader + 2) % 3;
    cluster_write(cluster, leader, 5, 100);
    EXPECT_TRUE(cluster_converge(cluster, 2000));
    cluster_down(cluster, behind, false);
    cluster_write(cluster, leader, 5, 100);
    const uint64_t committed = replica_committed(cluster->nodes[leader].replica);
    cluster_down(cluster, leader, false);
    cluster_down(cluster, patient, false);
    lose_all(&cluster->nodes[patient].disk);
    cluster->nodes[patient].has_lost = true;
    if (!guarded) cluster->nodes[patient].guards = GUARD_ALL & ~(1u << GUARD_LOSS);
    if (!guarded)
        memset(cluster->hashes, 0, sizeof cluster->hashes); /* it will contradict itself */
    cluster_up(cluster, patient);
    cluster_up(cluster, behind);
    cluster_run(cluster, 5000);
    if (guarded) {
        EXPECT_EQ(cluster_leader(cluster), 3);
        cluster_up(cluster, leader);
        cluster_elect(cluster);
        EXPECT_TRUE(cluster_converge(cluster, 5000));
        EXPECT_TRUE(store_last_index(cluster->nodes[patient].store) >= committed);
    } else {
        /* What was committed is gone. */
        EXPECT_EQ(cluster_leader(cluster), behind);
        EXPECT_NE(store_term_at(cluster->nodes[behind].store, committed), 2);
    }
    cluster_end(cluster);
}

TEST(guard, f06_who_has_lost_entries_elects_nobody)
{
    elect_after_loss(true);
    elect_after_loss(false);
}

/* The library goes on from what a follower once acknowledged, and ignores that it holds less. */
TEST(guard, a_leader_knows_of_a_follower_that_holds_less_than_it_acknowledged)
{
    struct cluster *cluster = cluster_start(3, 3, 78);
    const uint32_t leader = cluster_elect(cluster);
    const uint32_t patient = (leader + 1) % 3;
    cluster_write(cluster, leader, 5, 100);
    EXPECT_TRUE(cluster_converge(cluster, 2000));
    EXPECT_FALSE(replica_has_regressed(cluster->nodes[leader].replica));
    cluster_down(cluster, patient, false);
    lose_all(&cluster->nodes[patient].disk);
    cluster->nodes[patient].has_lost = true;
    cluster_up(cluster, patient);
    cluster_run(cluster, 3000);
    EXPECT_EQ(cluster_leader(cluster), leader);
    EXPECT_EQ(store_last_index(cluster->nodes[patient].store), 0);
    EXPECT_TRUE(replica_has_regressed(cluster->nodes[leader].replica));
    /* Never to the one that cannot take it. */
    EXPECT_EQ(replica_transfer(cluster->nodes[leader].replica, cluster_id(patient), cluster->now),
              ERR_NOT_FOUND);
    EXPECT_EQ(replica_transfer(cluster->nodes[leader].replica, 0, cluster->now), OK);
    cluster_run(cluster, 3000);
    EXPECT_NE(cluster_leader(cluster), leader);
    EXPECT_TRUE(cluster_converge(cluster, 5000));
    EXPECT_TRUE(store_last_index(cluster->nodes[patient].store) > 5);
    cluster_end(cluster);
}

/* Another one may have been removed, and not know it: with this vote it would lead without what is committed. */
TEST(guard, who_has_lost_entries_votes_for_the_other_one_of_a_pair_alone)
{
    struct guard_view view = {.bits = GUARD_ALL, .self = 1, .term = 4, .has_lost = true};
    EXPECT_FALSE(guard_loss_votes(&view, 2));
    view.pair = 2;
    EXPECT_TRUE(guard_loss_votes(&view, 2));
    EXPECT_FALSE(guard_loss_votes(&view, 3));
    EXPECT_FALSE(guard_loss_elects(&view));
    view.has_lost = false;
    EXPECT_TRUE(guard_loss_votes(&view, 3));
}

/* A node that then loses its log would not know by which members it had acknowledged what is gone. */
TEST(guard, nothing_from_a_change_on_is_acknowledged_before_its_owner_has_noted_it)
{
    struct cluster *cluster = cluster_start(3, 3, 41);
    const uint32_t leader = cluster_elect(cluster);
    EXPECT_TRUE(cluster_converge(cluster, 2000));
    const uint64_t before = replica_committed(cluster->nodes[leader].replica);
    for (uint32_t i = 0; i < 3; i++) {
        struct replica *replica = cluster->nodes[i].replica;
        if (i != leader) replica->config.notes_changes = true;
        replica_changes_noted(replica);
    }
    EXPECT_EQ(cluster_change(cluster, leader, 3, GUARD_STANDBY), OK);
    cluster_run(cluster, 500);
    EXPECT_EQ(replica_committed(cluster->nodes[leader].replica), before);
    replica_changes_noted(cluster->nodes[(leader + 1) % 3].replica);
    cluster_run(cluster, 500);
    EXPECT_EQ(replica_committed(cluster->nodes[leader].replica), before + 1);
    cluster_end(cluster);
}

/* The leader of four voters demotes one, reaches only that one, and fails for good. Is there a leader afterwards? */
static bool elects_after_demotion(bool is_guarded)
{
    struct cluster *cluster = cluster_start(4, 4, 78);
    const uint32_t leader = cluster_elect(cluster);
    cluster_write(cluster, leader, 5, 100);
    EXPECT_TRUE(cluster_converge(cluster, 2000));
    if (!is_guarded) cluster->nodes[leader].replica->config.guards &= ~(1u << GUARD_DEMOTION);
    cluster->cut[leader][(leader + 2) % 4] = cluster->cut[leader][(leader + 3) % 4] = true;
    EXPECT_EQ(cluster_change(cluster, leader, (leader + 1) % 4, GUARD_STANDBY), OK);
    cluster_run(cluster, 100);
    cluster_down(cluster, leader, false);
    cluster_run(cluster, 5000);
    const bool has_leader = cluster_has_ready(cluster);
    cluster_end(cluster);
    return has_leader;
}

TEST(guard, an_uncommitted_demotion_blocks_no_election)
{
    EXPECT_TRUE(elects_after_demotion(true));
    EXPECT_FALSE(elects_after_demotion(false));
}
