/* What a replica may write while its term and vote are being saved. */
#include "storage/store_ballot.h"
#include "tests/raft/lone.h"

static const struct lone_entry of_term_6 = {6, RECORD_COMMAND, NULL};
static struct lone lone;

static void begin(void)
{
    lone_open(&lone, 0);
    lone_run(&lone, 50);
}

/* The second ballot waits in memory for the first, so the order of the disk's lane alone would not protect it. */
TEST(ballot_saves, no_crash_leaves_an_entry_without_its_term)
{
    bool has_stopped = true;
    for (uint64_t changes = 1; has_stopped; changes++) {
        begin();
        sim_disk_stop_after(&lone.node->disk, changes);
        EXPECT_EQ(lone_append(&lone, 2, 5, 1, 1, 1, NULL, 0), OK);
        EXPECT_EQ(lone_append(&lone, 3, 6, 1, 1, 1, &of_term_6, 1), OK);
        lone_run(&lone, 50);
        has_stopped = sim_disk_stopped(&lone.node->disk);
        lone_restart(&lone);

        const struct store *store = lone.node->store;
        EXPECT_LE(store_term_at(store, store_last_index(store)), store_term(store));
        if (!has_stopped) EXPECT_EQ(store_term_at(store, 2), 6);
        lone_close(&lone);
    }
}

TEST(ballot_saves, a_clean_stop_saves_the_last_ballot_and_then_the_log)
{
    begin();
    EXPECT_EQ(lone_append(&lone, 2, 5, 1, 1, 1, NULL, 0), OK);
    EXPECT_EQ(lone_append(&lone, 3, 6, 1, 1, 1, &of_term_6, 1), OK);
    cluster_down(lone.cluster, 0, false);
    cluster_up(lone.cluster, 0);
    EXPECT_EQ(store_term(lone.node->store), 6);
    EXPECT_EQ(store_term_at(lone.node->store, 2), 6);
    lone_close(&lone);
}

TEST(ballot_saves, a_hung_save_is_a_disk_stall)
{
    begin();
    lone.node->disk.stalled_until = UINT64_MAX - 1;
    EXPECT_EQ(lone_append(&lone, 2, 5, 1, 1, 1, NULL, 0), OK);
    lone_run(&lone, REPLICA_STALL_FATAL_MS);
    EXPECT_LT(REPLICA_STALL_SILENT_MS, replica_stalled_ms(lone.replica));
    EXPECT_EQ(replica_turn(lone.replica, lone.cluster->now + 100), ERR_IO);
    lone_close(&lone);
}

/* Node 2 needs a snapshot. */
static struct cluster *begin_with_late_node(void)
{
    struct cluster *cluster = cluster_make(3, 3, 1);
    cluster_up(cluster, 0);
    cluster_up(cluster, 1);
    cluster_write(cluster, cluster_elect(cluster), 200, 4000);
    cluster_run(cluster, 500);
    cluster_up(cluster, 2);
    return cluster;
}

TEST(ballot_saves, no_snapshot_is_installed_during_a_save)
{
    struct cluster *cluster = begin_with_late_node();
    struct node *late = &cluster->nodes[2];
    for (uint32_t i = 0; i < 5000 && cluster->installs == 0; i++) {
        cluster_tick(cluster);
        if (!replica_installing(late->replica)) continue;
        sim_disk_settle(&late->disk);
        store_set_ballot(late->store, store_term(late->store), store_voted_for(late->store));
        EXPECT_EQ(replica_turn(late->replica, cluster->now), OK);
        sim_disk_settle(&late->disk);
    }
    EXPECT_EQ(cluster->installs, 1);
    cluster_end(cluster);
}

TEST(ballot_saves, a_transfer_that_waits_for_a_save_leaves_the_loop_idle)
{
    struct cluster *cluster = begin_with_late_node();
    struct node *late = &cluster->nodes[2];
    for (uint32_t i = 0; !replica_installing(late->replica); i++) {
        EXPECT_LT(i, 5000);
        cluster_tick(cluster);
    }
    sim_disk_settle(&late->disk);
    store_set_ballot(late->store, store_term(late->store), store_voted_for(late->store));

    for (uint32_t i = 0; i < 100; i++) {
        cluster->now += 10;
        EXPECT_EQ(replica_turn(late->replica, cluster->now), OK);
        EXPECT_LT(cluster->now, replica_deadline(late->replica));
    }
    cluster_run(cluster, 5000);
    EXPECT_EQ(cluster->installs, 1);
    cluster_end(cluster);
}
