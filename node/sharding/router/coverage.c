#include "node/sharding/router/coverage.h"

#define RULES_MARK 0xFFu
#define RULES_SIZE 5u /* As a range. */

/* Returns the first slot from @slot on whose membership is @is_member, or SLOT_COUNT. */
static uint32_t find(const uint64_t *slots, uint32_t slot, bool is_member)
{
    for (; slot < SLOT_COUNT; slot = (slot | 63) + 1) {
        const uint64_t word = (is_member ? slots[slot / 64] : ~slots[slot / 64]) >> slot % 64;
        if (word != 0) return slot + (uint32_t)__builtin_ctzll(word);
    }
    return SLOT_COUNT;
}

void coverage_encode(const uint64_t slots[COVERAGE_WORDS], uint32_t database, struct buf *out)
{
    for (uint32_t first = find(slots, 0, true); first < SLOT_COUNT;) {
        const uint32_t end = find(slots, first, false);
        buf_u8(out, (uint8_t)database);
        buf_u16(out, (uint16_t)first);
        buf_u16(out, (uint16_t)(end - 1));
        first = find(slots, end, true);
    }
}

void coverage_put_rules(const struct slot_rules *rules, struct buf *out)
{
    if (rules->count == 0) return;
    buf_u8(out, RULES_MARK);
    buf_u32(out, rules->hash);
}

uint32_t coverage_take_rules(struct slice *proof)
{
    if (proof->size < RULES_SIZE || proof->data[proof->size - RULES_SIZE] != RULES_MARK) return 0;
    proof->size -= RULES_SIZE;
    return get_u32(proof->data + proof->size + 1);
}

bool coverage_next(struct reader *ranges, struct slot_range *range)
{
    if (ranges->at == ranges->end) return false;
    range->database = reader_u8(ranges);
    range->first = reader_u16(ranges);
    range->last = reader_u16(ranges);
    if (range->database >= SPACE_DATABASES || range->first > range->last ||
        range->last >= SLOT_COUNT)
        ranges->bad = true;
    return !ranges->bad;
}

static uint64_t mask_of(struct slot_range range, uint32_t word)
{
    uint64_t mask = UINT64_MAX;
    if (word == range.first / 64u) mask <<= range.first % 64;
    if (word == range.last / 64u) mask &= UINT64_MAX >> (63 - range.last % 64);
    return mask;
}

uint32_t coverage_count(const uint64_t slots[COVERAGE_WORDS], struct slot_range range)
{
    uint32_t count = 0;
    for (uint32_t word = range.first / 64u; word <= range.last / 64u; word++)
        count += (uint32_t)__builtin_popcountll(slots[word] & mask_of(range, word));
    return count;
}

void coverage_set(uint64_t slots[COVERAGE_WORDS], struct slot_range range, bool is_member)
{
    for (uint32_t word = range.first / 64u; word <= range.last / 64u; word++) {
        const uint64_t mask = mask_of(range, word);
        slots[word] = is_member ? slots[word] | mask : slots[word] & ~mask;
    }
}
