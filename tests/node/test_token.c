#include "node/pubsub/feeds/token.h"

#include "tests/test.h"

#define TWO_SHARDS "tBCDAJC__PEFGgB"

static bool is_valid(struct slice text)
{
    struct token token;
    const bool result = token_decode(text, &token);
    token_close(&token);
    return result;
}

TEST(token, the_format_is_stable)
{
    struct token token;
    struct buf text = {0};
    EXPECT_TRUE(token_decode(slice_text(TWO_SHARDS), &token));
    EXPECT_EQ(token.database, 1);
    EXPECT_EQ(token.map_version, 3);
    EXPECT_EQ(token_owner(&token, 9), 0);
    EXPECT_EQ(token_owner(&token, 10), 2);
    EXPECT_EQ(token.revisions[0], 5);
    EXPECT_EQ(token.revisions[2], 32);
    token_encode(&token, &text);
    EXPECT_TRUE(slice_equal(buf_slice(&text), slice_text(TWO_SHARDS)));
    buf_close(&text);
    token_close(&token);
}

TEST(token, malformed_text_is_rejected)
{
    for (size_t size = 0; size < strlen(TWO_SHARDS); size++)
        EXPECT_TRUE(!is_valid(slice_of(TWO_SHARDS, size)));
    EXPECT_TRUE(!is_valid(slice_text(TWO_SHARDS "A")));
    EXPECT_TRUE(!is_valid(slice_text("tQCDA__PEF")));             /* Database 16. */
    EXPECT_TRUE(!is_valid(slice_text("tBCDgC__PEF")));            /* Shard 64. */
    EXPECT_TRUE(!is_valid(slice_text("tBCDAggQEF")));             /* Slot 16384. */
    EXPECT_TRUE(!is_valid(slice_text("tBCDAJAJA__PEF")));         /* An empty run. */
    EXPECT_TRUE(!is_valid(slice_text("tBCDA__PE____________B"))); /* 61 bits. */
    EXPECT_TRUE(!is_valid(slice_text("tBCDA__PE!")));
}

TEST(token, assigning_slots_changes_only_those)
{
    struct token token = {0};
    uint8_t owners[12];
    memset(owners, SHARD_NONE, sizeof owners);
    for (uint32_t i = 0; i < 500; i++) {
        const uint16_t first = (uint16_t)(i * 3 % 7);
        const uint16_t last = (uint16_t)(first + i % 5);
        uint64_t shards = 0;
        token_assign(&token, (struct slot_range){.first = first, .last = last}, (uint8_t)(i % 6));
        memset(owners + first, (int)(i % 6), last + 1u - first);
        for (uint32_t slot = 0; slot < sizeof owners; slot++) {
            EXPECT_EQ(token_owner(&token, slot), owners[slot]);
            if (owners[slot] != SHARD_NONE) shards |= UINT64_C(1) << owners[slot];
        }
        EXPECT_EQ(token.shards, shards);
        EXPECT_TRUE(!token_is_complete(&token));
    }
    token_assign(&token, (struct slot_range){.first = 11, .last = SLOT_COUNT - 1}, 0);
    EXPECT_TRUE(token_is_complete(&token));
    token_close(&token);
}
