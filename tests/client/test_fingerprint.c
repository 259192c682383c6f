/* Fingerprints tell a client's write from expiry. */
#include "client/kvctl/copy/fingerprint.h"

#include "tests/test.h"

#define EARLY_MS 1000u
#define DUE_MS 100000u

static const struct fingerprint absent = {.stable = FINGERPRINT_ABSENT};

/* A hash with one field that has @value, and unless @field_ms is 0, another that expires then. */
static struct fingerprint hash_of(const char *value, uint64_t key_ms, uint64_t field_ms)
{
    struct ctl_digest digest = {.expiry_ms = key_ms};
    ctl_digest_add(&digest, KEY_HASH,
                   &(struct element){.name = slice_text("a"), .value = slice_text(value)}, 0);
    if (field_ms != 0)
        ctl_digest_add(&digest, KEY_HASH,
                       &(struct element){
                           .name = slice_text("b"), .value = slice_text(""), .expiry_ms = field_ms},
                       0);
    return fingerprint_of(&digest);
}

TEST(fingerprint, a_key_may_vanish_only_when_it_is_due)
{
    const struct fingerprint written = hash_of("v", DUE_MS, 0);
    EXPECT_TRUE(fingerprint_matches(written, written, EARLY_MS));
    EXPECT_TRUE(fingerprint_matches(written, absent, DUE_MS));
    EXPECT_FALSE(fingerprint_matches(written, absent, EARLY_MS));
    EXPECT_FALSE(fingerprint_matches(written, hash_of("v", DUE_MS + 1, 0), EARLY_MS));
    EXPECT_FALSE(fingerprint_matches(written, hash_of("v", 0, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_matches(absent, written, DUE_MS));
}

TEST(fingerprint, an_expired_field_hides_no_change_to_the_others)
{
    const struct fingerprint written = hash_of("v", 0, DUE_MS);
    EXPECT_TRUE(fingerprint_matches(written, hash_of("v", 0, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_matches(written, hash_of("v", 0, 0), EARLY_MS));
    EXPECT_FALSE(fingerprint_matches(written, hash_of("w", 0, 0), DUE_MS));
}

TEST(fingerprint, a_summary_allows_only_for_expiry)
{
    struct fingerprint_table table = {0};
    const struct fingerprint_id id = fingerprint_id_of(0, slice_text("k"));
    fingerprint_set(&table, id, hash_of("v", DUE_MS, 0));
    const uint64_t summary = fingerprint_summary(&table);

    fingerprint_set(&table, id, absent);
    EXPECT_TRUE(fingerprint_matches_summary(&table, summary));
    fingerprint_set(&table, id, hash_of("v", 2 * DUE_MS, 0));
    EXPECT_FALSE(fingerprint_matches_summary(&table, summary));
    fingerprint_set(&table, id, hash_of("v", 0, 0));
    EXPECT_FALSE(fingerprint_matches_summary(&table, summary));
    fingerprint_close(&table);
}

TEST(fingerprint, the_last_stored_record_counts)
{
    static const char stored[] = "\3"
                                 "\1\0\0\0\0\0\0\0"
                                 "\7\0\0\0\0\0\0\0"
                                 "\4\0\0\0"
                                 "\5\0\0\0"
                                 "\6\0\0\0";
    const struct fingerprint_id id = {3, 1};
    struct fingerprint_table table = {0};
    struct buf records = {0};
    fingerprint_encode(&records, id, (struct fingerprint){7, 4, 5, 6});
    EXPECT_TRUE(slice_equal(buf_slice(&records), slice_of(stored, sizeof stored - 1)));
    EXPECT_TRUE(fingerprint_decode(&table, buf_slice(&records)));
    EXPECT_EQ(fingerprint_get(&table, id).due_s, 5);

    fingerprint_encode(&records, id, absent);
    EXPECT_TRUE(fingerprint_decode(&table, buf_slice(&records)));
    EXPECT_EQ(fingerprint_count(&table), 0);

    EXPECT_FALSE(fingerprint_decode(&table, slice_of(records.data, records.size - 1)));
    records.data[0] = FINGERPRINT_SPACES;
    EXPECT_FALSE(fingerprint_decode(&table, buf_slice(&records)));
    fingerprint_close(&table);
    buf_close(&records);
}
