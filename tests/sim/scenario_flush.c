/* Flushes and their grace period (storage/store_grace.h). */
#include "tests/sim/scenario_shard.h"

#include "storage/manifest.h"
#include "storage/store_snapshot.h"
#include "storage/store_space.h"

#define NODES 3u
#define GRACE_MS 30000u

static struct store *store_of(struct sim *sim, uint32_t node)
{
    return core_store(sim->nodes[node].core);
}

static struct sim *begin(uint64_t seed)
{
    struct sim *sim = scenario_begin(NODES, NODES, seed);
    for (uint32_t i = 0; i < NODES; i++) {
        sim->nodes[i].config.flush_grace_ms = GRACE_MS;
        store_set_flush_grace(store_of(sim, i), GRACE_MS);
    }
    scenario_set(sim, NOBODY, "old", 1);
    scenario_fill(sim, 40);
    return sim;
}

/* Flushes, writes more than the retention, and returns the index before the flush. */
static uint64_t flush(struct sim *sim)
{
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FLUSHALL"), "+OK\r\n");
    const uint64_t index = store_applied_index(store_of(sim, sim_leader(sim))) - 1;
    scenario_fill(sim, 40);
    sim_run_for(sim, 1500);
    return index;
}

static bool can_rewind(struct sim *sim, uint32_t node, uint64_t index)
{
    struct buf bytes = {0};
    struct manifest manifest = {0};
    struct manifest_range ranges[MANIFEST_RANGES_MAX];
    const char *reason = NULL;
    bool is_covered = false;
    store_snapshot_manifest(store_of(sim, node), &bytes);
    EXPECT_EQ(manifest_decode(buf_slice(&bytes), &manifest, &reason), OK);
    for (uint32_t i = manifest_ranges(&manifest, ranges); i-- > 0;) {
        is_covered |= manifest_index_at(&manifest, ranges[i].begin) <= index &&
                      manifest_index_at(&manifest, ranges[i].end) >= index;
    }
    manifest_close(&manifest);
    buf_close(&bytes);
    return is_covered;
}

TEST(flush, two_flushes_survive_compaction_and_power_loss_until_the_period_ends)
{
    struct sim *sim = begin(1);
    const uint64_t first = flush(sim);
    const uint64_t second = flush(sim);
    for (uint32_t i = 0; i < NODES; i++) {
        sim_crash(sim, i, true);
        EXPECT_TRUE(sim_start(sim, i));
    }
    scenario_fill(sim, 60);
    for (uint32_t i = 0; i < NODES; i++) {
        EXPECT_LT(0, store_compaction(store_of(sim, i)).jobs);
        EXPECT_TRUE(can_rewind(sim, i, first));
        EXPECT_TRUE(can_rewind(sim, i, second));
    }
    sim_run_for(sim, GRACE_MS + 3000);
    for (uint32_t i = 0; i < NODES; i++) EXPECT_FALSE(can_rewind(sim, i, first));
    scenario_end(sim);
}

TEST(flush, a_node_that_runs_low_on_space_releases_its_files)
{
    struct sim *sim = begin(2);
    const uint64_t index = flush(sim);
    const uint64_t used = sim_disk_used(&sim->nodes[0].disk);
    sim->nodes[0].disk.capacity = used + 3 * sim->nodes[0].config.segment_size;
    sim_run_for(sim, 3000);
    EXPECT_LT(sim_disk_used(&sim->nodes[0].disk), used);
    EXPECT_FALSE(can_rewind(sim, 0, index));
    EXPECT_TRUE(can_rewind(sim, 1, index));
    sim->nodes[0].disk.capacity = UINT64_MAX;
    sim_run_for(sim, GRACE_MS);
    scenario_end(sim);
}

TEST(flush, routine_flushes_use_bounded_space_and_a_large_one_is_still_protected)
{
    struct sim *sim = begin(3);
    char key[16];
    for (uint32_t i = 0; i < 50; i++) { /* 12 MB of values, in more than two periods. */
        (void)flush(sim);
        EXPECT_LT(sim_disk_used(&sim->nodes[0].disk), 3 * MIB);
    }
    for (uint32_t i = 0; i < 40; i++) {
        (void)snprintf(key, sizeof key, "order%u", i);
        scenario_set(sim, NOBODY, key, i);
    }
    const uint64_t index = flush(sim);
    for (uint32_t i = 0; i < 6; i++) (void)flush(sim);
    for (uint32_t i = 0; i < NODES; i++) EXPECT_TRUE(can_rewind(sim, i, index));
    sim_run_for(sim, GRACE_MS);
    scenario_end(sim);
}

static bool has_installed(struct sim *sim)
{
    return sim->counts.installs > 0;
}

/* The late node has room for the live data, but not for the leader's flushed data or its retained log. */
TEST(flush, optional_data_yields_to_a_snapshot_that_does_not_fit)
{
    for (uint32_t is_flushed = 0; is_flushed < 2; is_flushed++) {
        struct sim *sim = scenario_begin(NODES, 2, 4 + is_flushed);
        const struct store_rates rates = {.retention_size = MIB, .compaction_rate = 64 * MIB};
        scenario_fill(sim, 80);
        for (uint32_t i = 0; i < 2; i++) {
            store_set_flush_grace(store_of(sim, i), 100 * GRACE_MS);
            if (!is_flushed) store_set_rates(store_of(sim, i), &rates);
        }
        scenario_fill(sim, 200);
        for (uint32_t i = 0; i < 2 && is_flushed; i++) store_set_rates(store_of(sim, i), &rates);
        if (is_flushed) scenario_fill(sim, 200);
        const uint64_t index = is_flushed ? flush(sim) : 0;
        const uint32_t leader = sim_leader(sim);
        EXPECT_TRUE(sim_start(sim, 2));
        struct sim_disk *disk = &sim->nodes[2].disk;
        disk->capacity = sim_disk_used(disk) + MIB + 700 * KIB; /* A snapshot needs 1 MiB more. */
        EXPECT_TRUE(sim_run_until_true(sim, 20000, has_installed));
        if (is_flushed) EXPECT_FALSE(can_rewind(sim, leader, index));
        if (is_flushed) EXPECT_TRUE(can_rewind(sim, 1 - leader, index));
        store_set_flush_grace(store_of(sim, 1 - leader), 0);
        for (uint32_t i = 0; i < 2; i++)
            store_set_rates(
                store_of(sim, i),
                &(struct store_rates){sim->nodes[i].config.retention_size, 64 * MIB, 0});
        scenario_fill(sim, 40);
        disk->capacity = UINT64_MAX;
        scenario_end(sim);
    }
}

/* KV.BUDGET waits for the write before it, and the flush passes it. The simulator checks each previous revision. */
TEST(flush, a_change_of_a_reserved_key_follows_the_copy_that_is_in_flight)
{
    static const char *const lines[] = {"SET k 1", "KV.BUDGET 1 MAXBYTES 2000000", "FLUSHALL"};
    struct sim *sim = scenario_begin(1, 1, 9);
    struct sim_session *clients[3];
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.BUDGET 1 MAXBYTES 1000000"), "+OK\r\n");
    sim->net.delay_rare = 0;
    sim->nodes[0].disk.latency_min = sim->nodes[0].disk.latency_max = 30 * SIM_MS;
    for (uint32_t i = 0; i < 3; i++) {
        clients[i] = scenario_connect(sim, 0);
        sim_session_send(clients[i], "%s", lines[i]);
        sim_run_for(sim, 5);
    }
    for (uint32_t i = 0; i < 3; i++)
        EXPECT_TEXT(sim_session_receive(clients[i], SCENARIO_REPLY_MS), "+OK\r\n");
    scenario_end(sim);
}
