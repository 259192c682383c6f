/* The audit log omits only recent repetitions of a read. */
#include "node/commands/audited.h"
#include "tests/test.h"

TEST(audited_reads, a_continuous_reader_is_recorded_periodically)
{
    struct audited_reads reads = {0};
    for (uint64_t now_ms = 0; now_ms < 3 * AUDITED_REPEAT_MS; now_ms += 1000) {
        EXPECT_EQ(audited_is_repeated(&reads, 1, now_ms), now_ms % AUDITED_REPEAT_MS != 0);
        EXPECT_EQ(audited_is_repeated(&reads, 2, now_ms), now_ms % AUDITED_REPEAT_MS != 0);
    }
    audited_close(&reads);
}

TEST(audited_reads, many_readers_are_all_recorded_in_bounded_memory)
{
    struct audited_reads reads = {0};
    for (uint64_t hash = 0; hash < 10000; hash++)
        EXPECT_TRUE(!audited_is_repeated(&reads, hash, 0));
    EXPECT_TRUE(audited_is_repeated(&reads, 9000, 0));
    EXPECT_TRUE(reads.recent.size < 65536);
    audited_close(&reads);
}
