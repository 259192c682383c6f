/* Tests of changes of the members: replica_submit_change(), and what the library makes of them. */
#include "tests/raft/cluster.h"

static struct replica *replica_of(const struct cluster *cluster, uint32_t place)
{
    return cluster->nodes[place].replica;
}

static struct store *store_of(const struct cluster *cluster, uint32_t place)
{
    return cluster->nodes[place].store;
}

TEST(change, a_blank_node_joins_as_stand_by_and_becomes_a_voter)
{
    struct cluster *cluster = cluster_make(4, 3, 14);
    for (uint32_t i = 0; i < 3; i++) cluster_up(cluster, i);
    uint32_t leader = cluster_elect(cluster);
    cluster_write(cluster, leader, 300, 3000);
    cluster_run(cluster,
                200); /* until everything is sealed: the base stays the same from here on */
    cluster_up(cluster, 3);
    EXPECT_EQ(cluster_change(cluster, leader, 3, GUARD_STANDBY), OK);
    EXPECT_EQ(cluster_change(cluster, leader, 3, GUARD_VOTER), ERR_AGAIN); /* one at a time */
    EXPECT_TRUE(cluster_converge(cluster, 10000));
    EXPECT_EQ(cluster->installs, 1);
    EXPECT_EQ(cluster_change(cluster, leader, 3, GUARD_VOTER), OK);
    EXPECT_TRUE(cluster_converge(cluster, 2000));
    for (uint32_t i = 0; i < 4; i++) {
        struct guard_configuration members;
        replica_newest_members(replica_of(cluster, i), &members);
        EXPECT_EQ(members.count, 4);
        EXPECT_EQ(guard_role(&members, 4), GUARD_VOTER);
        EXPECT_EQ(replica_of(cluster, i)->raft.configuration_uncommitted_index, 0);
    }
    /* Its vote counts: two of four are no majority. */
    cluster_down(cluster, (leader + 1) % 3, false);
    cluster_write(cluster, leader, 10, 10);
    cluster_down(cluster, leader, false);
    cluster_run(cluster, 3000);
    EXPECT_FALSE(cluster_has_ready(cluster));
    cluster_up(cluster, leader);
    leader = cluster_elect(cluster);
    EXPECT_EQ(cluster_change(cluster, leader, (leader + 1) % 4, GUARD_NO_MEMBER), OK);
    cluster_end(cluster);
}

TEST(change, a_leader_without_log_space_does_not_append_it)
{
    struct cluster *cluster = cluster_start(3, 3, 32);
    const uint32_t leader = cluster_elect(cluster);
    struct node *node = &cluster->nodes[leader];
    uint64_t index = 0;
    node->disk.capacity = 0;
    for (uint32_t i = 0; cluster_submit(cluster, leader, 8, &index) == OK; i++) {
        EXPECT_LT(i, 1000);
        cluster_run(cluster, 20);
    }
    EXPECT_TRUE(store_nospace(node->store));

    EXPECT_EQ(cluster_change(cluster, leader, (leader + 1) % 3, GUARD_STANDBY), ERR_AGAIN);
    EXPECT_EQ(store_last_index(node->store), index);
    node->disk.capacity = UINT64_MAX;
    cluster_run(cluster, 3000);
    EXPECT_EQ(cluster_change(cluster, leader, (leader + 1) % 3, GUARD_STANDBY), OK);
    cluster_end(cluster);
}

/* Adds @member to the members that @leader knows. */
static enum err submit_with(struct cluster *cluster, uint32_t leader, struct guard_member member)
{
    struct guard_configuration next;
    struct replica *replica = replica_of(cluster, leader);
    replica_newest_members(replica, &next);
    next.members[next.count++] = member;
    return replica_submit_change(replica, &next, cluster->now);
}

TEST(change, a_leader_refuses_members_that_nobody_could_decode)
{
    char long_address[ADDRESS_SIZE_MAX + 2] = "";
    struct cluster *cluster = cluster_start(3, 3, 31);
    const uint32_t leader = cluster_elect(cluster);
    const uint64_t last = store_last_index(store_of(cluster, leader));
    memset(long_address, 'a', sizeof long_address - 1);
    const struct guard_member refused[] = {
        {9, "host1:7000", GUARD_STANDBY}, /* the address of another member */
        {9, "", GUARD_STANDBY},           {9, long_address, GUARD_STANDBY},
        {0, "host9:7000", GUARD_STANDBY}, {9, "host9:7000", GUARD_NO_MEMBER},
    };
    for (uint32_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        EXPECT_EQ(submit_with(cluster, leader, refused[i]), ERR_INVALID);
    }
    EXPECT_EQ(store_last_index(store_of(cluster, leader)), last);
    EXPECT_EQ(replica_role(replica_of(cluster, leader)), REPLICA_LEADER);
    cluster_write(cluster, leader, 10, 100);
    cluster_end(cluster);
}

TEST(change, a_leader_refuses_a_17th_member)
{
    char address[32];
    struct cluster *cluster = cluster_start(1, 1, 32);
    const uint32_t leader = cluster_elect(cluster);
    for (uint32_t id = 2; id <= GUARD_MEMBERS_MAX + 1; id++) {
        (void)snprintf(address, sizeof address, "host%u:7000", id);
        EXPECT_EQ(submit_with(cluster, leader, (struct guard_member){id, address, GUARD_STANDBY}),
                  id <= GUARD_MEMBERS_MAX ? OK : ERR_INVALID);
        cluster_run(cluster, 100);
    }
    struct guard_configuration members;
    replica_newest_members(replica_of(cluster, leader), &members);
    EXPECT_EQ(members.count, GUARD_MEMBERS_MAX);
    cluster_write(cluster, leader, 10, 100);
    cluster_end(cluster);
}

TEST(change, a_member_gets_another_address)
{
    struct guard_configuration members;
    struct cluster *cluster = cluster_start(3, 3, 34);
    const uint32_t leader = cluster_elect(cluster);
    const uint32_t moved = (leader + 1) % 3;
    replica_newest_members(replica_of(cluster, leader), &members);
    members.members[moved].address = "elsewhere:7000";
    EXPECT_EQ(replica_submit_change(replica_of(cluster, leader), &members, cluster->now), OK);
    cluster_write(cluster, leader, 10, 10);
    EXPECT_TRUE(cluster_converge(cluster, 1000));
    for (uint32_t i = 0; i < 3; i++) {
        replica_newest_members(replica_of(cluster, i), &members);
        EXPECT_TEXT(members.members[moved].address, "elsewhere:7000");
        EXPECT_EQ(replica_of(cluster, i)->raft.configuration_uncommitted_index, 0);
    }
    cluster_end(cluster);
}

TEST(change, a_change_whose_voters_cannot_answer_stops_all_writes_for_good)
{
    /* Why node/replication/membership/member_check.h asks first: the library takes such a change, and no other one
     * after it. */
    uint64_t index = 0;
    struct cluster *cluster = cluster_start(3, 3, 33);
    const uint32_t leader = cluster_elect(cluster);
    const uint32_t other = (leader + 1) % 3;
    cluster_down(cluster, (leader + 2) % 3, false);
    cluster_write(cluster, leader, 10, 10);
    EXPECT_EQ(cluster_change(cluster, leader, other, GUARD_NO_MEMBER), OK);
    EXPECT_EQ(cluster_submit(cluster, leader, 10, &index), OK);
    EXPECT_EQ(cluster_change(cluster, leader, other, GUARD_VOTER), ERR_AGAIN);
    cluster_run(cluster, 5000);
    for (uint32_t i = 0; i < 3; i++) {
        if (cluster->nodes[i].is_up) EXPECT_LT(replica_committed(replica_of(cluster, i)), index);
    }
    EXPECT_FALSE(cluster_has_ready(cluster));
    cluster_end(cluster);
}
