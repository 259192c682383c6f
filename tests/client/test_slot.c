/* Key slots. The expected numbers are those that CLUSTER KEYSLOT of a Redis 7.0.15 server gives. */
#include "node/resp/slot.h"

#include "tests/test.h"

static void expect_slot(const char *key, uint32_t slot)
{
    EXPECT_EQ(slot_of_key(slice_text(key)), slot);
}

TEST(slot, keys_without_tag)
{
    expect_slot("", 0);
    expect_slot("123456789", 12739);
    expect_slot("foo", 12182);
    expect_slot("user:1000", 1649);
    expect_slot("a", 15495);
    expect_slot("The quick brown fox jumps over the lazy dog", 12488);
}

TEST(slot, bytes_that_are_no_text)
{
    EXPECT_EQ(slot_of_key(slice_of("\0\xff\x80{", 4)), 6919);
}

TEST(slot, only_the_tag_counts)
{
    expect_slot("{user1000}.following", 3443);
    expect_slot("{user1000}.followers", 3443);
    expect_slot("user1000", 3443);
    expect_slot("foo{bar}{zap}", 5061);
    expect_slot("bar", 5061);
    expect_slot("a{b}", 3300);
    expect_slot("foo{{bar}}zap", 4015);
}

TEST(slot, empty_and_open_tags_do_not_count)
{
    expect_slot("foo{}{bar}", 8363);
    expect_slot("{}", 15257);
    expect_slot("{}a", 10875);
    expect_slot("a{b", 13340);
    expect_slot("}a{", 11710);
    expect_slot("a}b{c}", 7365);
    expect_slot("{", 4092);
}

TEST(slot, every_slot_is_in_range)
{
    for (uint32_t i = 0; i < 65536; i++) {
        const uint8_t key[2] = {(uint8_t)i, (uint8_t)(i >> 8)};
        EXPECT_LT(slot_of_key(slice_of(key, 2)), SLOT_COUNT);
    }
}

TEST(slot, the_checksum_equals_polynomial_division_bit_by_bit)
{
    for (uint32_t i = 0; i < 65536; i++) {
        const uint8_t key[2] = {(uint8_t)(i >> 8), (uint8_t)i};
        uint32_t crc = i;
        for (uint32_t bit = 0; bit < 16; bit++)
            crc = (crc & 0x8000) != 0 ? (crc << 1) ^ 0x11021 : crc << 1;
        EXPECT_EQ(slot_of_key(slice_of(key, 2)), crc % SLOT_COUNT);
    }
}

TEST(slot, keys_of_any_length_have_that_checksum)
{
    uint8_t key[200];
    uint32_t crc = 0;
    for (uint32_t i = 0; i < sizeof key; i++) {
        key[i] = (uint8_t)(crc * 31 + i + 1);
        if (key[i] == '{') key[i]++;
        crc ^= (uint32_t)key[i] << 8;
        for (uint32_t bit = 0; bit < 8; bit++)
            crc = (crc & 0x8000) != 0 ? (crc << 1) ^ 0x11021 : crc << 1;
        EXPECT_EQ(slot_of_key(slice_of(key, i + 1)), crc % SLOT_COUNT);
    }
}

TEST(slot, the_rule_with_the_longest_prefix_places_a_key_without_a_tag)
{
    static const char *const patterns[][2] = {{"", "rest"},
                                              {"bull:*:", ""},
                                              {"bull:mail:", ""},
                                              {"q*", ""},
                                              {"a-long-prefix/*/x*-", ""},
                                              {"celery", "jobs"}};
    /* A key, and the text whose standard slot it has. */
    static const char *const keys[][2] = {
        {"bull:a:1", "bull:a"},
        {"bull:a", "bull:a"},
        {"bull:a-rather-long-name:wait:list", "bull:a-rather-long-name"},
        {"bull:mail:1", "bull:mail:"},
        {"bull:{t}:1", "t"},
        {"bull:{}:1", "bull:{}"},
        {"bull", "rest"},
        {"bulk:a:1234", "rest"},
        {"q1:2", "q1"},
        {"a-long-prefix/1/x2-3", "a-long-prefix/1/x2"},
        {"a-long-prefix/1/y", "rest"},
        {"a-long-prefiy/1/x2-3", "rest"},
        {"celery-task", "jobs"},
        {"cache:1", "cache:1"}};
    static struct slot_rules rules;
    for (uint32_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++)
        EXPECT_TRUE(slot_rules_add(&rules, slice_text(patterns[i][0]), slice_text(patterns[i][1]),
                                   false) == NULL);
    EXPECT_TRUE(slot_rules_add(&rules, slice_text("cache:"), slice_text(""), true) == NULL);
    for (uint32_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        EXPECT_EQ(slot_rules_place(&rules, slice_text(keys[i][0])),
                  slot_of_key(slice_text(keys[i][1])));
}
