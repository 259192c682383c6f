/* KV.BACKUP LOG returns only committed records, whichever node serves it. */
#include "storage/base/hash.h"
#include "storage/format/record.h"
#include "tests/sim/scenario.h"

/* Reads from @index to the end of the node's log, and returns the next index. */
static uint64_t follow(struct sim *sim, uint32_t node, uint64_t index)
{
    for (;;) {
        char line[64];
        char *data = NULL;
        (void)snprintf(line, sizeof line, "KV.BACKUP LOG %llu", (unsigned long long)index);
        const char *field = strstr(sim_ask(sim, node, 3000, line), "records\r\n$");
        if (field == NULL) return index;
        const uint64_t total = strtoull(field + 10, &data, 10);
        if (total == 0) return index;
        for (uint64_t at = 0, size = 0; at < total; at += size, index++) {
            const struct slice bytes = slice_of(data + 2 + at, total - at);
            struct record record;
            EXPECT_EQ(record_decode(bytes, &record, &size), OK);
            EXPECT_EQ(record.index, index);
            EXPECT_LE(index, sim->shards[0].log.last);
            EXPECT_EQ(hash64(bytes.data, size) | 1,
                      check_log_entry(&sim->shards[0].log, index)->checksum);
        }
    }
}

TEST(backup, an_isolated_leader_does_not_return_its_uncommitted_entries)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        const uint32_t old = sim_leader(sim);
        scenario_set(sim, NOBODY, "k", 1);
        scenario_isolate(sim, old, true, true);
        EXPECT_NE(sim_ask(sim, old, 50, "SET k lost")[0], '+');
        const uint64_t next = follow(sim, old, 1);
        EXPECT_LT(2, next);
        scenario_set(sim, old, "k", 2);
        const uint64_t committed = sim->shards[0].log.last;
        EXPECT_EQ(follow(sim, old, next), next);
        sim_crash(sim, old, true);
        sim_net_heal(sim);
        EXPECT_TRUE(sim_start(sim, old));
        sim_run_for(sim, 3000);
        for (uint32_t node = 0; node < 3; node++) EXPECT_LT(committed, follow(sim, node, next));
        scenario_end(sim);
    }
}

TEST(backup, a_reader_that_falls_behind_does_not_retain_the_log)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    EXPECT_LT(1, follow(sim, sim_leader(sim), 1));
    for (uint32_t i = 0; i < 100 && sim_ask(sim, 0, 3000, "KV.BACKUP LOG 1")[0] != '-'; i++)
        scenario_fill(sim, 20);
    EXPECT_EQ(strncmp(sim_ask(sim, 0, 3000, "KV.BACKUP LOG 1"), "-COMPACTED", 10), 0);
    scenario_end(sim);
}
