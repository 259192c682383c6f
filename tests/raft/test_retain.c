/* What a leader keeps for a peer that receives its state, and how that peer goes on. */
#include "tests/raft/cluster.h"

/* Lets node 2, which is blank, receive the state of the others for longer than the library waits for an answer, while
 * others write. Returns how long it is behind when it has the state. @is_slow: the offer itself takes so long that it
 * is repeated, with a newer base, before it is taken. @open_ms: what it takes to open the state. */
static uint64_t behind_after_install(uint64_t seed, bool is_slow, uint64_t open_ms)
{
    struct cluster *cluster = cluster_make(3, 3, seed);
    cluster->retention_size = 500u * KIB;
    cluster_up(cluster, 0);
    cluster_up(cluster, 1);
    const uint32_t leader = cluster_elect(cluster);
    struct node *node = &cluster->nodes[2];
    cluster_write(cluster, leader, 1500, 3000);
    cluster_run(cluster, 200);
    cluster_up(cluster, 2);
    for (uint32_t i = 0; !is_slow && i < 5000 && !replica_installing(node->replica); i++) {
        cluster_tick(cluster);
    }
    cluster->rate = 900;
    while (cluster->installs == 0 && cluster->now < 60000) {
        uint64_t index = 0;
        (void)cluster_submit(cluster, leader, 3000, &index); /* It may be one too many. */
        for (uint64_t i = 0; i < 40 + seed && cluster->installs == 0; i++) cluster_tick(cluster);
    }
    cluster->rate *= 100;
    node->is_frozen = true;
    cluster_run(cluster, open_ms);
    node->is_frozen = false;
    const uint64_t begin = cluster->now;
    const uint64_t last = store_last_index(cluster->nodes[leader].store);
    while (store_applied_index(node->store) < last && cluster->now < begin + 20000) {
        cluster_tick(cluster);
    }
    const uint64_t time = cluster->now - begin;
    EXPECT_EQ(cluster->installs, 1);
    EXPECT_TRUE(cluster_converge(cluster, 30000));
    cluster_end(cluster);
    return time;
}

TEST(hold, what_came_while_the_state_travelled_follows_at_once)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        EXPECT_LT(behind_after_install(seed, false, 0), CLUSTER_ELECTION_MS);
    }
}

TEST(hold, the_log_is_kept_from_the_base_that_was_taken)
{
    EXPECT_LT(behind_after_install(1, true, 0), CLUSTER_ELECTION_MS);
}

/* Offers pile up meanwhile, all made before the leader knew that none is needed. */
TEST(hold, a_state_that_takes_long_to_open_is_not_sent_again)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        EXPECT_LT(behind_after_install(seed, false, 3 * CLUSTER_ELECTION_MS), CLUSTER_ELECTION_MS);
    }
}
