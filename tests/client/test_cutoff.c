/* Tests of cutoff.c and timestamp.c: how --rev and --at name a point. */
#include "client/kvctl/backup/cutoff.h"

#include <ctype.h>
#include <stdlib.h>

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

/* @expected is NULL if @text must be rejected. The current time is 2026-03-15T14:30:00Z. */
static void expect_time(const char *text, const char *expected)
{
    char result[TIMESTAMP_SIZE] = "rejected";
    uint64_t ms = 0;
    if (timestamp_parse(text, 1773585000000, &ms)) (void)timestamp_format(ms, result);
    if (expected == NULL) expected = "rejected";
    if (strcmp(result, expected) != 0) print_message("%s\n", text);
    EXPECT_TEXT(result, expected);
}

TEST(timestamp, accepts_what_other_programs_print)
{
    static const char *const seconds[] = {"2026-03-01 14:30:00+00",
                                          "2026-03-01 20:00:00+05:30",
                                          "2026-03-01 11:30:00-03",
                                          "2026-03-01 14:30:00 GMT",
                                          "2026-03-01 18:30:00 +0400 +04",
                                          "2026/03/01 14:30:00 UTC",
                                          "2026-03-01 14:30 UTC",
                                          "Sun Mar  1 14:30:00 UTC 2026",
                                          "Sun Mar  1 02:30:00 PM UTC 2026",
                                          "Sun 01 Mar 2026 02:30:00 PM UTC",
                                          "Mon Mar  2 12:30:00 AM AEST 2026",
                                          "Sun Mar  1 12:30:00 PM -02 2026",
                                          "Sun Mar  1 15:30:00 CET 2026",
                                          "Sun Mar  1 20:15:00 +0545 2026",
                                          "Sun, 01 Mar 2026 09:30:00 -0500",
                                          "Sun Mar 1 15:30:00 2026 +0100",
                                          "Sun 2026-03-01 14:30:00 UTC",
                                          "Sunday, March 1, 2026 9:30 am EST",
                                          "20260301T143000Z",
                                          "20260301T1530+0100",
                                          "@1772375400",
                                          "1772375400",
                                          "2w",
                                          "2 weeks ago",
                                          "1w 6d 23h 60m"};
    static const char *const fractions[] = {"2026-03-01 14:30:00.123456+00",
                                            "2026-03-01 14:30:00.123456789 +0000 UTC m=+0.001",
                                            "2026-03-01 22:30:00.123 +0800 CST m=-12.5",
                                            "2026-03-01T15:30:00,123456789+01:00",
                                            "\"2026-03-01T14:30:00.123Z\"",
                                            "20260301T143000.123Z",
                                            "@1772375400.123456789",
                                            "1772375400123",
                                            "1772375400123456",
                                            "@1772375400123456789"};
    EXPECT_EQ(setenv("TZ", "CST6", 1), 0);
    for (size_t i = 0; i < sizeof seconds / sizeof seconds[0]; i++)
        expect_time(seconds[i], "2026-03-01T14:30:00.000Z");
    for (size_t i = 0; i < sizeof fractions / sizeof fractions[0]; i++)
        expect_time(fractions[i], "2026-03-01T14:30:00.123Z");
    expect_time("@1000000000", "2001-09-09T01:46:40.000Z");
}

TEST(timestamp, rejects_what_is_in_doubt)
{
    static const char *const texts[] = {"2026-03-01 14:30:00",
                                        "Sun Mar  1 14:30:00 2026",
                                        "20260301T143000",
                                        "14:30:00 UTC",
                                        "Mar 1 14:30:00 UTC",
                                        "2026-03-01 UTC",
                                        "2026-03-01-05",
                                        "2026-03-01 14:30:00 CST",
                                        "2026-03-01 14:30:00 IST",
                                        "2026-03-01 14:30:00 BST",
                                        "2026-03-01 14:30:00 PST",
                                        "Mon Mar  1 14:30:00 UTC 2026",
                                        "2026-03-01 14:30:00 +0100 UTC",
                                        "2026-03-01 14:30:00 UTC+01",
                                        "2026-03-01 14:30:00 01:00",
                                        "2026-03-01 14:30:00+1",
                                        "2026-03-01 14:30:00+010",
                                        "2026-03-01 14:30:00+01001",
                                        "2026-03-01 14:30:00 PM UTC",
                                        "2026-03-01 14:30:00+00 BC",
                                        "Mar 2026 14:30:001 UTC",
                                        "03/01/2026 14:30:00 UTC",
                                        "01.03.2026 14:30 UTC",
                                        "1 Mar 26 14:30 UTC",
                                        "Mar 0 14:30:00 UTC 2026",
                                        "Feb 29 14:30:00 UTC 2026",
                                        "6M",
                                        "6M ago",
                                        "10 ago",
                                        "851967",
                                        "1000000000",
                                        "6553600001",
                                        "20260301",
                                        "20260301143000",
                                        "@",
                                        "@0",
                                        "@-5",
                                        "@177237540012",
                                        "\"\""};
    EXPECT_EQ(setenv("TZ", "UTC0", 1), 0);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) expect_time(texts[i], NULL);
}

TEST(timestamp, abbreviation_of_the_local_zone_means_that_zone)
{
    static const char chicago[] = "CST6CDT,M3.2.0,M11.1.0";
    static const char *const cases[][3] = {
        {"CST-8", "Sun Mar  1 22:30:00 CST 2026", "2026-03-01T14:30:00.000Z"},
        {"IST-5:30", "2026-03-01 20:00:00 IST", "2026-03-01T14:30:00.000Z"},
        {"IST-5:30", "2026-03-01 20:00:00", NULL},
        {chicago, "Sun Mar  1 08:30:00 CST 2026", "2026-03-01T14:30:00.000Z"},
        /* This hour occurs twice, and the next one never. */
        {chicago, "2025-11-02 01:30 CDT", "2025-11-02T06:30:00.000Z"},
        {chicago, "2025-11-02 01:30 CST", "2025-11-02T07:30:00.000Z"},
        {chicago, "2026-03-08 02:30 CST", NULL},
        {"CET-1CEST,M3.5.0,M10.5.0/3", "2025-07-01 14:30 CET", NULL},
        {"GMT0BST,M3.5.0/1,M10.5.0", "2025-07-01 14:30 GMT", "2025-07-01T14:30:00.000Z"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        EXPECT_EQ(setenv("TZ", cases[i][0], 1), 0);
        expect_time(cases[i][1], cases[i][2]);
    }
}
