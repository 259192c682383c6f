/* fuzz_slot_rules.c - any bytes as encoded placement rules, and as lines that are both patterns and keys. */
#include "node/resp/slot.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The filter must not hide the first rule that matches by itself. */
static void check_key(const struct slot_rules *rules, struct slice key)
{
    static struct slot_rules one = {.count = 1};
    const struct slot_rule *expected = NULL;
    for (uint32_t at = 0; at < SLOT_RULES_PROBES; at++)
        for (uint32_t i = 0; i < SLOT_RULES_CLASSES; i++) one.candidates[at][i] = 1;
    for (uint32_t i = 0; i < rules->count && expected == NULL; i++) {
        one.list[0] = rules->list[i];
        if (slot_rules_match(&one, key) != NULL) expected = &rules->list[i];
    }
    CHECK(slot_rules_match(rules, key) == expected);
    if (expected != NULL) CHECK(memcmp(key.data, expected->pattern, expected->prefix_size) == 0);
    CHECK(slot_rules_place(rules, key) < SLOT_COUNT);
    if (expected == NULL || expected->is_spread)
        CHECK(slot_rules_place(rules, key) == slot_of_key(key));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct slot_rules rules;
    static struct slot_rules decoded;
    struct buf bytes = {0};
    if (size == 0) return 0;
    if (slot_rules_decode(slice_of(data, size), &rules)) {
        slot_rules_encode(&rules, &bytes);
        CHECK(slice_equal(buf_slice(&bytes), slice_of(data, size)));
    }
    for (size_t first = 0, end = 0, count = 0; first < size && count < 40; first = ++end, count++) {
        while (end < size && data[end] != '\n') end++;
        const struct slice line = slice_of(data + first, end - first);
        check_key(&rules, line);
        if (slot_rules_add(&rules, line, slice_text(count % 4 == 1 ? "name" : ""),
                           count % 4 == 2) == NULL)
            CHECK(slot_rules_match(&rules, line) != NULL);
    }
    bytes.size = 0;
    slot_rules_encode(&rules, &bytes);
    CHECK(slot_rules_decode(buf_slice(&bytes), &decoded));
    CHECK(slot_rules_equal(&rules, &decoded));
    CHECK(rules.hash == decoded.hash);
    buf_close(&bytes);
    return 0;
}
