/* The pacer of a migration, against a model of a target that imports chunks one after another. */
#include "node/sharding/migration/migration_pacer.h"
#include "tests/test.h"

#define RUN_MS 10000u
#define CHUNK_MS 2u /* At the rate limit. */
#define CHUNK_COST ((uint64_t)CHUNK_MS * MIGRATION_PACER_COST_PER_MS)
#define WINDOW 16u

/* Returns the number of chunks copied. The first takes the target 1 ms, and each other one @import_ms. */
static uint64_t copy(uint64_t import_ms, uint64_t network_ms, bool has_clients)
{
    struct migration_pacer pacer = {0};
    uint64_t sent_ms[WINDOW], reply_ms[WINDOW];
    uint64_t sent = 0, acked = 0, free_ms = 0;
    for (uint64_t now_ms = 0; now_ms < RUN_MS; now_ms++) {
        for (; acked < sent && reply_ms[acked % WINDOW] <= now_ms; acked++)
            migration_pacer_sample(&pacer, now_ms - sent_ms[acked % WINDOW], now_ms);
        for (; sent - acked < WINDOW && migration_pacer_may_send(&pacer, has_clients, now_ms);
             sent++) {
            if (migration_pacer_is_window_full(&pacer, (sent - acked) * CHUNK_COST)) break;
            migration_pacer_charge(&pacer, CHUNK_COST);
            free_ms = (free_ms > now_ms ? free_ms : now_ms) + (sent == 0 ? 1 : import_ms);
            sent_ms[sent % WINDOW] = now_ms;
            reply_ms[sent % WINDOW] = free_ms + network_ms;
        }
    }
    return acked;
}

TEST(migration_pacer, an_uncongested_target_gets_the_full_rate_at_any_distance)
{
    for (uint64_t network_ms = 1; network_ms <= 25; network_ms *= 5)
        assert_in_range(copy(1, network_ms, true) * CHUNK_MS, RUN_MS * 98 / 100, RUN_MS + 10);
}

TEST(migration_pacer, a_congested_target_keeps_time_for_its_clients)
{
    for (uint64_t import_ms = 5; import_ms <= 40; import_ms *= 2)
        assert_in_range(copy(import_ms, 1, true) * import_ms, RUN_MS / 2, RUN_MS * 8 / 10);
}

TEST(migration_pacer, without_clients_the_target_sets_the_rate)
{
    for (uint64_t import_ms = 1; import_ms <= 25; import_ms *= 5)
        assert_in_range(copy(import_ms, 1, false) * import_ms, RUN_MS * 98 / 100, RUN_MS + 25);
}

TEST(migration_pacer, jitter_and_short_bursts_cause_no_backoff)
{
    static const uint64_t latencies_ms[] = {2, 7, 5, 30, 28, 26, 9, 6, 14};
    struct migration_pacer pacer = {0};
    for (uint64_t i = 0; i < 900; i++) {
        migration_pacer_sample(&pacer, latencies_ms[i % 9], 100 + i * CHUNK_MS);
        EXPECT_TRUE(migration_pacer_may_send(&pacer, true, 100 + i * CHUNK_MS));
        EXPECT_FALSE(migration_pacer_is_window_full(&pacer, 4 * CHUNK_COST));
    }
}

TEST(migration_pacer, the_window_shrinks_during_congestion_and_then_recovers)
{
    struct migration_pacer pacer = {0};
    uint64_t now_ms = 100;
    migration_pacer_sample(&pacer, 2, now_ms);
    for (; now_ms < 300; now_ms += 10) migration_pacer_sample(&pacer, 30, now_ms);
    EXPECT_TRUE(migration_pacer_is_window_full(&pacer, 4 * CHUNK_COST));
    for (; now_ms < 1400; now_ms += 10) migration_pacer_sample(&pacer, 7, now_ms);
    EXPECT_FALSE(migration_pacer_is_window_full(&pacer, 4 * CHUNK_COST));
}

TEST(migration_pacer, a_long_stall_causes_a_short_backoff)
{
    struct migration_pacer pacer = {0};
    migration_pacer_sample(&pacer, 2, 0);
    migration_pacer_sample(&pacer, 4000, 5000);
    EXPECT_TRUE(!migration_pacer_may_send(&pacer, true, 5001));
    EXPECT_TRUE(migration_pacer_may_send(&pacer, true, 5000 + MIGRATION_PACER_BACKOFF_MS_MAX));
}
