/* Tests of consistent cuts, and of the check that each slot comes from exactly one shard. */
#include "node/engine/slots/slot_owners.h"
#include "node/server/commands/cut_round.h"
#include "storage/base/mem.h"
#include "tests/test.h"

static char message[ERR_MESSAGE_SIZE];
static struct cut_round attempt;
static const struct cut sample = {1000, 5, 2, {{0, 7, 30}, {3, 8, 40}}};

static bool decodes(const struct cut *cut, uint64_t missing_size)
{
    struct buf bytes = {0};
    struct cut decoded;
    cut_encode(cut, &bytes);
    struct reader reader = reader_of(slice_of(bytes.data, bytes.size - missing_size));
    const bool is_valid = cut_decode(&reader, &decoded);
    if (is_valid) EXPECT_EQ(cut_find(&decoded, 3)->index, 40);
    buf_close(&bytes);
    return is_valid;
}

TEST(cut, malformed_cuts_are_rejected)
{
    static const struct cut_shard invalid[] = {
        {0, 8, 40}, {SHARDS_MAX, 8, 40}, {3, 0, 40}, {3, 8, 0}, {3, 8, UINT64_MAX}};
    struct cut cut = sample;
    for (uint64_t missing = 0; missing <= 3 * 17; missing++)
        EXPECT_EQ(decodes(&cut, missing), missing == 0);
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        cut.shards[1] = invalid[i];
        EXPECT_TRUE(!decodes(&cut, 0));
    }
}

TEST(cut, the_order_ignores_clocks)
{
    struct cut later = sample;
    later.wall_ms = 1;
    EXPECT_TRUE(!cut_follows(&later, &sample) && !cut_follows(&sample, &later));
    later.shards[1].index++;
    EXPECT_TRUE(cut_follows(&later, &sample) && !cut_follows(&sample, &later));
    later.count = 1;
    later.shards[0].index++;
    EXPECT_TRUE(cut_follows(&later, &sample) && !cut_follows(&sample, &later));
}

/* Prepares a successful round, and returns the second shard's report of @phase. */
static struct cut_round_report *report_of(enum cut_round_phase phase)
{
    static const uint64_t indexes[] = {0, 10, 12, 12, 15};
    attempt.cut = sample;
    for (uint32_t i = 0; i < 2; i++) {
        for (uint32_t at = 0; at <= CUT_ROUND_CONFIRM; at++)
            attempt.shards[i].reports[at] = (struct cut_round_report){
                7 + i, 2, indexes[at], SPACE_DATABASES * SLOT_COUNT / 2, 9};
    }
    return &attempt.shards[1].reports[phase];
}

TEST(cut, a_round_needs_an_instant_at_which_no_log_grew)
{
    report_of(CUT_ROUND_CONFIRM)->index = 12;
    EXPECT_EQ(cut_round_conclude(&attempt, message), OK);
    EXPECT_EQ(attempt.cut.shards[0].index, 12);
    report_of(CUT_ROUND_RELEASE)->index++;
    EXPECT_EQ(cut_round_conclude(&attempt, message), ERR_AGAIN);
    report_of(CUT_ROUND_CONFIRM)->index = 11;
    EXPECT_EQ(cut_round_conclude(&attempt, message), ERR_AGAIN);
    for (enum cut_round_phase phase = CUT_ROUND_PROBE; phase <= CUT_ROUND_CONFIRM; phase++) {
        report_of(phase)->term++;
        EXPECT_EQ(cut_round_conclude(&attempt, message), ERR_AGAIN);
    }
}

TEST(cut, a_round_fails_during_a_cutover)
{
    report_of(CUT_ROUND_CONFIRM)->slot_count--;
    EXPECT_EQ(cut_round_conclude(&attempt, message), ERR_AGAIN);
    report_of(CUT_ROUND_PROBE)->ownership_hash++;
    EXPECT_EQ(cut_round_conclude(&attempt, message), ERR_AGAIN);
}

/* Shard 1 has all of database 0 but its first 64 slots. */
static struct slot_owners *with_a_gap(void)
{
    struct slot_owners *owners = slot_owners_create();
    struct ownership_record record = {0};
    memset(record.slots, 0xFF, sizeof record.slots);
    record.slots[0] = 0;
    slot_owners_add_record(owners, 1, 0, &record);
    return owners;
}

TEST(slot_owners, gaps_and_overlaps_are_named)
{
    struct slot_owners *owners = with_a_gap();
    EXPECT_EQ(slot_owners_check(owners, 1, message), ERR_NOT_FOUND);
    EXPECT_EQ(strcmp(message, "no shard has slots 0-63 of database 0"), 0);
    slot_owners_add_record(owners, 2, 0, &(struct ownership_record){.slots = {UINT64_MAX}});
    EXPECT_EQ(slot_owners_check(owners, 1, message), OK);
    EXPECT_EQ(slot_owners_check(owners, 3, message), ERR_NOT_FOUND);
    slot_owners_add_record(owners, 3, 0, &(struct ownership_record){.slots = {6}});
    EXPECT_EQ(slot_owners_check(owners, 1, message), ERR_NOT_FOUND);
    EXPECT_EQ(strcmp(message, "more than one shard has slots 1-2 of database 0"), 0);
    mem_free(owners);
}

TEST(slot_owners, only_a_complete_copy_of_released_slots_counts)
{
    for (uint32_t flaw = 0; flaw < 4; flaw++) {
        struct slot_owners *owners = with_a_gap();
        owners->migrations[1] = (struct migration_record){
            .state = flaw == 1 ? MIGRATION_DONE : MIGRATION_RELEASED, .id = flaw == 2 ? 6 : 5};
        owners->migrations[2] = (struct migration_record){.state = flaw == 3 ? MIGRATION_INCOMING
                                                                             : MIGRATION_READY,
                                                          .id = 5,
                                                          .peer = 1,
                                                          .range.last = 63};
        slot_owners_finish_cutovers(owners);
        EXPECT_EQ(owners->ids[0][63], flaw == 0 ? 2 : SHARD_NONE);
        mem_free(owners);
    }
}

TEST(slot_owners, an_unfinished_migration_needs_its_target)
{
    struct slot_owners *owners = with_a_gap();
    owners->migrations[1] = (struct migration_record){.state = MIGRATION_DONE, .peer = 2};
    EXPECT_EQ(slot_owners_check_migrations(owners, message), OK);
    owners->migrations[1].state = MIGRATION_OUTGOING;
    EXPECT_EQ(slot_owners_check_migrations(owners, message), ERR_NOT_FOUND);
    slot_owners_add_record(owners, 2, 0, &(struct ownership_record){0});
    EXPECT_EQ(slot_owners_check_migrations(owners, message), OK);
    mem_free(owners);
}
