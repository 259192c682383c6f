/* Tests of cutoff.c and timestamp.c: how --rev and --at name a point. */
#include "client/kvctl/backup/cutoff.h"

#include <ctype.h>

#include "client/kvctl/timestamp.h"
#include "storage/format/effect.h"
#include "storage/offsets.h"
#include "tests/test.h"

/* One letter per effect, in upper case if it begins a transaction: key, subkey, flush, clock. */
static struct record make_record(const char *letters, struct buf *payload)
{
    buf_u64(payload, strlen(letters));
    for (const char *at = letters; *at != 0; at++) {
        struct effect effect = {
            .kind = EFFECT_PUT, .key = slice_text("k"), .value = slice_text("500 0")};
        if (tolower(*at) == 's') effect.space = space_of_elements(0);
        if (tolower(*at) == 'c') effect.key = slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE);
        if (tolower(*at) == 'f') effect = (struct effect){.kind = EFFECT_FLUSH};
        effect.flags = islower(*at) ? EFFECT_FLAG_JOINED : 0;
        effect_encode(&effect, payload);
    }
    return (struct record){
        .index = 9, .stamp_ms = 1000, .type = RECORD_COMMAND, .payload = buf_slice(payload)};
}

TEST(cutoff, an_entry_is_cut_between_transactions)
{
    /* The effects, and how many are kept for the revision of each. */
    static const char *const cases[][2] = {
        {"KKK", "12*"},     {"KKkkK", "1444*"}, {"KSskK", "1114*"},
        {"KKfkK", "1144*"}, {"KFffc", "111**"}, {"KSSSK", "1111*"},
        {"KSF", "12*"},     {"Kkf", "00*"},     {"CkCsK", "0244*"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf payload = {0};
        char kept[8] = "";
        const struct record record = make_record(cases[i][0], &payload);
        for (uint32_t k = 0; cases[i][0][k] != 0; k++) {
            const uint32_t count = cutoff_count(&record, revision_of(record.index, k));
            kept[k] = (char)(count == CUTOFF_ALL ? '*' : '0' + count);
        }
        EXPECT_TEXT(kept, cases[i][1]);
        buf_close(&payload);
    }
}

TEST(cutoff, a_revision_is_inside_a_transaction_if_later_keys_are_kept)
{
    struct buf payload = {0};
    char inside[8] = "";
    const struct record record = make_record("KSkksK", &payload);
    for (uint32_t k = 0; k < 6; k++)
        inside[k] = cutoff_is_inside(&record, revision_of(record.index, k)) ? 'i' : '-';
    EXPECT_TEXT(inside, "--i---");
    buf_close(&payload);
}

TEST(cutoff, an_entry_that_corrects_the_clock_has_the_corrected_time)
{
    struct buf payload = {0};
    struct record record = make_record("K", &payload);
    EXPECT_EQ(cutoff_wall_ms(&record, -20), 980);
    payload.size = 0;
    record = make_record("CK", &payload);
    EXPECT_EQ(cutoff_wall_ms(&record, -20), 1500);
    buf_close(&payload);
}

TEST(timestamp, accepts_rfc_3339_and_ages)
{
    static const char *const accepted[] = {"2024-02-29T23:30:00.25Z",
                                           " 2024-02-29 23:30:00.250999 UTC\r\n",
                                           "2024-03-01t05:00:00.250+05:30",
                                           "2024-02-29 15:30:00,25 -0800",
                                           "1d",
                                           "24 hours ago",
                                           "23h60m"};
    static const char *const rejected[] = {"",
                                           "600",
                                           "-1d",
                                           "99999d",
                                           "2024-02-29",
                                           "2024-02-29T23:30:00",
                                           "2023-02-29T23:30:00Z",
                                           "2024-00-10T23:30:00Z",
                                           "2024-02-29T24:00:00Z",
                                           "2024-02-29T23:30:00Zx",
                                           "1970-01-01T00:00:00Z"};
    const uint64_t now_ms = 1709335800250;
    char text[TIMESTAMP_SIZE];
    uint64_t ms = 0;
    for (size_t i = 0; i < sizeof accepted / sizeof accepted[0]; i++) {
        EXPECT_TRUE(timestamp_parse(accepted[i], now_ms, &ms));
        EXPECT_TEXT(timestamp_format(ms, text), "2024-02-29T23:30:00.250Z");
    }
    EXPECT_TRUE(timestamp_parse("2024-02-29T23:30Z", now_ms, &ms));
    EXPECT_TEXT(timestamp_format(ms, text), "2024-02-29T23:30:00.000Z");
    for (size_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++)
        EXPECT_FALSE(timestamp_parse(rejected[i], now_ms, &ms));
}
