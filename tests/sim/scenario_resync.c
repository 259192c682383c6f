/* A member that returns after more than `retention` of writes gets what it missed, and no snapshot. */
#include "tests/sim/scenario.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/readiness.h"
#include "storage/store_inner.h"

#define VALUE_SIZE 6000u
#define KEYS 240u
#define MISSED 120u

static struct store *store_of(const struct sim *sim, uint32_t node)
{
    return core_store(sim->nodes[node].core);
}

/* Writes @count values, which cycle through @key_count keys. */
static void write_values(struct sim *sim, uint32_t count, uint32_t key_count)
{
    static char line[VALUE_SIZE + 100];
    for (uint32_t i = 0; i < count; i++) {
        const int size = snprintf(line, sizeof line, "SET key%u ", i % key_count);
        scenario_noise(line + size, VALUE_SIZE, sim->now);
        line[(uint32_t)size + VALUE_SIZE] = 0;
        EXPECT_TEXT(sim_ask(sim, sim_leader(sim), 2000, line), "+OK\r\n");
        sim_run_for(sim, 20);
    }
}

static struct sim *begin(uint64_t seed)
{
    struct sim *sim = scenario_begin(3, 3, seed);
    sim->always_resyncs = true;
    write_values(sim, KEYS, KEYS);
    sim_run_for(sim, 2000);
    return sim;
}

/* Overwrites a few keys, so that compaction could drop nearly all of these segments. */
static void miss(struct sim *sim, uint32_t count)
{
    write_values(sim, count, 5);
    sim_run_for(sim, 3000);
}

static uint32_t stop_follower(struct sim *sim)
{
    const uint32_t away = (sim_leader(sim) + 1) % 3;
    sim_crash(sim, away, true);
    return away;
}

static uint64_t sent_size(const struct sim *sim)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < 3; i++)
        size += shard_stats(sim->nodes[i].core->shard).resync_sent_size;
    return size;
}

static void expect_return(struct sim *sim, uint32_t away, bool needs_snapshot)
{
    const uint64_t index = store_applied_index(store_of(sim, sim_leader(sim)));
    EXPECT_TRUE(sim_start(sim, away));
    const uint64_t before = sent_size(sim);
    for (uint32_t i = 0; i < 300 && store_applied_index(store_of(sim, away)) < index; i++)
        sim_run_for(sim, 10);
    EXPECT_LE(index, store_applied_index(store_of(sim, away)));
    EXPECT_EQ(shard_stats(sim->nodes[away].core->shard).snapshots_installed, needs_snapshot);
    if (!needs_snapshot)
        assert_in_range(sent_size(sim) - before, MISSED * VALUE_SIZE / 2,
                        MISSED * VALUE_SIZE * 5 / 4);

    sim_run_for(sim, 5000);
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(store_of(sim, i)->resync.held_index, 0);
    scenario_end(sim);
}

TEST(resync, compaction_spares_what_an_absent_member_needs)
{
    struct sim *sim = begin(7600);
    const uint32_t away = stop_follower(sim);
    miss(sim, MISSED);
    EXPECT_LT(MISSED * VALUE_SIZE / 2, store_resync_held_size(store_of(sim, sim_leader(sim))));
    expect_return(sim, away, false);
}

TEST(resync, the_other_members_may_restart_meanwhile)
{
    struct sim *sim = begin(7601);
    const uint32_t away = stop_follower(sim);
    for (uint32_t i = 1; i < 3; i++) {
        miss(sim, MISSED / 2);
        sim_crash(sim, (away + i) % 3, true);
        EXPECT_TRUE(sim_start(sim, (away + i) % 3));
        sim_run_for(sim, 3000);
        EXPECT_TRUE(sim_wait_leader(sim, 5000));
    }
    expect_return(sim, away, false);
}

TEST(resync, a_former_leader_loses_its_uncommitted_entries)
{
    struct sim *sim = begin(7602);
    const uint32_t away = sim_leader(sim);
    scenario_isolate(sim, away, true, true);
    for (uint32_t i = 0; i < 3; i++) (void)sim_ask(sim, away, 20, "SET uncommitted 1");
    EXPECT_LT(store_applied_index(store_of(sim, away)), store_last_index(store_of(sim, away)));
    sim_crash(sim, away, false);
    sim_net_heal(sim);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    miss(sim, MISSED);
    expect_return(sim, away, false);
}

static void await_transfer(struct sim *sim)
{
    const uint64_t before = sent_size(sim);
    for (uint32_t i = 0; i < 50000 && sent_size(sim) == before; i++)
        sim_run_until(sim, sim->now + 100);
    EXPECT_LT(before, sent_size(sim));
}

static void limit_rate(struct sim *sim, uint64_t rate)
{
    replica_set_ship_rate(sim->nodes[sim_leader(sim)].core->shard->replica, rate);
}

TEST(resync, the_ship_rate_applies)
{
    struct sim *sim = begin(7607);
    const uint32_t away = stop_follower(sim);
    miss(sim, MISSED);
    limit_rate(sim, 256 * KIB);
    EXPECT_TRUE(sim_start(sim, away));
    await_transfer(sim);
    sim_run_for(sim, 1000);
    assert_in_range(sent_size(sim), 200 * KIB, 560 * KIB);

    /* Clients that write faster than that do not keep the node behind. */
    write_values(sim, 2 * MISSED, 5);
    EXPECT_LE(store_last_index(store_of(sim, sim_leader(sim))),
              store_last_index(store_of(sim, away)) + 5);
    EXPECT_EQ(shard_stats(sim->nodes[away].core->shard).snapshots_installed, 0);
    scenario_end(sim);
}

TEST(resync, the_receiver_is_not_ready_and_forwards_local_reads)
{
    char reason[READINESS_REASON_SIZE];
    struct sim *sim = begin(7608);
    const uint32_t away = (sim_leader(sim) + 1) % 3;
    sim->nodes[away].config.reads = CONFIG_READS_LOCAL;
    scenario_isolate(sim, away, true, true);
    miss(sim, MISSED);
    scenario_set(sim, away, "last", 1);
    limit_rate(sim, 256 * KIB);
    sim_net_heal(sim);
    await_transfer(sim);
    sim_run_for(sim, 500);
    EXPECT_TEXT(sim_ask(sim, away, 500, "EXISTS last"), ":1\r\n");
    EXPECT_FALSE(readiness_is_ready(sim->nodes[away].core, reason));

    sim_run_for(sim, 5000);
    EXPECT_TRUE(readiness_is_ready(sim->nodes[away].core, reason));
    scenario_end(sim);
}

TEST(resync, a_member_of_an_older_release_gets_a_snapshot)
{
    struct sim *sim = scenario_begin(3, 3, 7610);
    sim->always_resyncs = sim->is_upgraded = true;
    for (uint32_t i = 0; i < 3; i++) sim->nodes[i].core->identity->is_new_cluster = false;
    write_values(sim, KEYS, KEYS);
    sim_run_for(sim, 2000);

    const uint32_t away = stop_follower(sim);
    miss(sim, MISSED);
    EXPECT_LT(0, store_resync_held_size(store_of(sim, sim_leader(sim))));
    EXPECT_TRUE(sim_start(sim, away));
    sim->nodes[away].core->peers->self_level = WIRE_LEVEL_CHUNKS;
    const uint64_t before = sent_size(sim);
    sim_run_for(sim, 5000);
    EXPECT_EQ(sent_size(sim), before);
    EXPECT_EQ(shard_stats(sim->nodes[away].core->shard).snapshots_installed, 1);
    scenario_end(sim);
}

/* Returns whether the next read of the leader is background I/O. */
static bool is_paced(struct sim *sim, uint32_t leader)
{
    const struct sim_lane *reads = &sim->nodes[leader].disk.lanes[DISK_LANE_READ];
    for (uint32_t i = 0; i < 100000 && (reads->first == NULL || reads->last->is_probe); i++)
        sim_run_until(sim, sim->now + 10);
    CHECK(reads->first != NULL);
    return reads->last->flow.is_background;
}

TEST(resync, reads_are_paced_unless_the_quorum_needs_the_receiver)
{
    for (uint32_t needs_snapshot = 0; needs_snapshot < 2; needs_snapshot++) {
        struct sim *sim = begin(7609);
        const uint32_t leader = sim_leader(sim), away = stop_follower(sim);
        const struct shard *shard = sim->nodes[leader].core->shard;
        sim->always_resyncs = !needs_snapshot;
        store_of(sim, leader)->resync.saving_min = RESYNC_SAVING_MIN;
        miss(sim, KEYS * 3 / 4);
        const uint64_t before = shard_stats(shard).resync_sent_size;
        sim->nodes[leader].disk.read_delay = 20 * SIM_MS;
        EXPECT_TRUE(sim_start(sim, away));
        for (uint32_t i = 0;
             i < 500 &&
             shard_stats(shard).resync_sent_size + shard_stats(shard).shipped_size == before;
             i++)
            sim_run_for(sim, 10);
        EXPECT_TRUE(is_paced(sim, leader));

        sim_crash(sim, (leader + 2) % 3, false);
        sim_run_for(sim, 100);
        EXPECT_FALSE(is_paced(sim, leader));
        EXPECT_EQ(shard_stats(shard).shipped_size > 0, needs_snapshot);
        sim->nodes[leader].disk.read_delay = 0;
        EXPECT_TRUE(sim_start(sim, (leader + 2) % 3));
        scenario_end(sim);
    }
}

TEST(resync, a_transfer_resumes_after_a_power_failure)
{
    struct sim *sim = begin(7603);
    const uint32_t away = stop_follower(sim);
    miss(sim, MISSED);
    EXPECT_TRUE(sim_start(sim, away));
    for (uint32_t i = 0; i < 30000 && sent_size(sim) < MISSED * VALUE_SIZE / 4; i++)
        sim_run_until(sim, sim->now + 100);
    EXPECT_LT(sent_size(sim), MISSED * VALUE_SIZE / 2);
    sim_crash(sim, away, true);
    sim_run_for(sim, 3000);
    expect_return(sim, away, false);
}

TEST(resync, nothing_is_kept_once_a_snapshot_is_cheaper)
{
    struct sim *sim = begin(7604);
    const uint32_t away = stop_follower(sim);
    const struct store *store = store_of(sim, sim_leader(sim));
    const uint64_t before = store_stats(store).disk_size;
    miss(sim, 2 * KEYS);
    EXPECT_EQ(store->resync.held_index, 0);
    EXPECT_LT(store_stats(store).disk_size, before + KEYS * VALUE_SIZE / 4);
    expect_return(sim, away, true);
}

TEST(resync, the_log_gives_way_before_the_disk_is_full)
{
    struct sim *sim = begin(7605);
    const uint32_t away = stop_follower(sim);
    for (uint32_t i = 1; i < 3; i++) {
        struct sim_disk *disk = &sim->nodes[(away + i) % 3].disk;
        disk->capacity = sim_disk_used(disk) + KEYS * VALUE_SIZE * 3 / 4;
    }
    miss(sim, KEYS * 7 / 8);
    expect_return(sim, away, true);
}

TEST(resync, a_corrupt_segment_is_repaired_and_never_sent)
{
    char name[SEGMENT_NAME_SIZE];
    struct sim *sim = begin(7606);
    const uint32_t leader = sim_leader(sim), away = stop_follower(sim);
    miss(sim, MISSED);
    struct store *store = store_of(sim, leader);
    store->config.scrub_rate = 0;
    segment_name(name, store->config.folder,
                 store_resync_segment(store, store->applied_index - MISSED / 2)->number);
    sim_disk_flip(&sim->nodes[leader].disk, name, 8 * 9000);

    EXPECT_TRUE(sim_start(sim, away));
    sim_run_for(sim, 10000);
    EXPECT_LT(0, sent_size(sim));
    EXPECT_FALSE(sim_disk_exists(&sim->nodes[leader].disk, name));
    scenario_end(sim);
}
