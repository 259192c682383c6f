/* Fingerprints tell a client's write from expiry. */
#include "client/kvctl/copy/fingerprint.h"

#include "client/kvctl/copy/inventory.h"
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
    return fingerprint_of_digest(&digest);
}

TEST(fingerprint, a_key_may_vanish_only_when_it_is_due)
{
    const struct fingerprint written = hash_of("v", DUE_MS, 0);
    EXPECT_TRUE(fingerprint_is_unchanged(written, written, EARLY_MS));
    EXPECT_TRUE(fingerprint_is_unchanged(written, absent, DUE_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, absent, EARLY_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, hash_of("v", DUE_MS + 1, 0), EARLY_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, hash_of("v", 0, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, hash_of("v", 2 * DUE_MS, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(absent, written, DUE_MS));
}

TEST(fingerprint, an_expired_field_hides_no_change_to_the_others)
{
    const struct fingerprint written = hash_of("v", 0, DUE_MS);
    EXPECT_TRUE(fingerprint_is_unchanged(written, hash_of("v", 0, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, hash_of("v", 0, 0), EARLY_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, hash_of("w", 0, 0), DUE_MS));
    EXPECT_FALSE(fingerprint_is_unchanged(written, (struct fingerprint){0}, DUE_MS));
}

/* Compares two inventories that also have a key which expires early, and is gone from the second. */
static bool is_intact(struct fingerprint written, struct fingerprint found, uint64_t now_ms)
{
    struct inventory before = {0};
    struct inventory after = {0};
    inventory_add(&before, (struct fingerprint_id){0, 1}, hash_of("v", EARLY_MS, 0));
    inventory_add(&before, (struct fingerprint_id){0, 2}, written);
    if (found.stable != FINGERPRINT_ABSENT)
        inventory_add(&after, (struct fingerprint_id){0, 2}, found);
    return inventory_matches(&before, &after, now_ms);
}

TEST(fingerprint, an_inventory_allows_only_for_expiry)
{
    const struct fingerprint written = hash_of("v", DUE_MS, 0);
    EXPECT_TRUE(is_intact(written, written, EARLY_MS));
    EXPECT_TRUE(is_intact(written, absent, DUE_MS));
    EXPECT_FALSE(is_intact(written, absent, EARLY_MS));
    EXPECT_FALSE(is_intact(written, hash_of("w", DUE_MS, 0), EARLY_MS));
    EXPECT_FALSE(is_intact(written, hash_of("v", DUE_MS - 1000, 0), EARLY_MS));
    EXPECT_FALSE(is_intact(written, hash_of("v", 2 * DUE_MS, 0), DUE_MS));
    EXPECT_FALSE(is_intact(written, hash_of("v", 0, 0), DUE_MS));
}

TEST(fingerprint, an_inventory_follows_a_hash_whose_field_expires)
{
    const struct fingerprint written = hash_of("v", 0, DUE_MS);
    EXPECT_TRUE(is_intact(written, hash_of("v", 0, 0), DUE_MS));
    EXPECT_FALSE(is_intact(written, hash_of("v", 0, 0), EARLY_MS));
    EXPECT_FALSE(is_intact(written, absent, DUE_MS));
}

TEST(fingerprint, the_last_stored_record_counts)
{
    static const char stored[] = "\3"
                                 "\1\0\0\0\0\0\0\0"
                                 "\7\0\0\0\0\0\0\0"
                                 "\4\0\0\0"
                                 "\5\0\0\0"
                                 "\6\0\0\0"
                                 "\10\0\0\0";
    const struct fingerprint_id id = {3, 1};
    struct fingerprint_table table = {0};
    struct buf records = {0};
    fingerprint_encode(&records, id, (struct fingerprint){7, 4, 5, 6, 8});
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
