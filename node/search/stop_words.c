#include "node/search/stop_words.h"

#include "node/search/search_index.h"
#include "storage/base/check.h"

#define NUMBER_BITS 10u
#define POSITION_MAX (UINT32_MAX >> NUMBER_BITS)

STATIC_CHECK(SCHEMA_STOP_WORDS_MAX <= 1u << NUMBER_BITS, "an entry has the word's number");
STATIC_CHECK(SEARCH_OCCURRENCES_MAX < POSITION_MAX, "an entry has the word's position");

static uint32_t entry_at(struct slice list, uint64_t at)
{
    return get_u32(list.data + at * sizeof(uint32_t));
}

void stop_words_append(struct buf *list, uint32_t position, uint32_t number)
{
    CHECK(position <= POSITION_MAX);
    CHECK(number < SCHEMA_STOP_WORDS_MAX);
    buf_u32(list, position << NUMBER_BITS | number);
}

void stop_words_pack(struct buf *packed, uint32_t word_count, uint32_t distance, uint32_t number)
{
    CHECK(distance <= POSITION_MAX);
    CHECK(number < word_count);
    uint32_t code = distance * word_count + number;
    for (; code >= 0x80; code >>= 7) buf_u8(packed, (uint8_t)(code | 0x80));
    buf_u8(packed, (uint8_t)code);
}

void stop_words_unpack(struct slice packed, uint32_t word_count, struct buf *list)
{
    uint64_t position = 0;
    uint32_t code = 0;
    uint32_t shift = 0;
    for (uint64_t at = 0; at < packed.size && word_count > 0 && shift < 32; at++) {
        code |= (packed.data[at] & 0x7Fu) << shift;
        shift += 7;
        if (packed.data[at] >= 0x80) continue;

        position += code / word_count;
        if (position > POSITION_MAX) return;
        stop_words_append(list, (uint32_t)position, code % word_count);
        code = shift = 0;
    }
}

/* The number of stop words before the occurrence at @position. */
static uint64_t count_before(struct slice list, uint32_t position)
{
    uint64_t low = 0;
    uint64_t high = stop_words_count(list);
    while (low < high) {
        const uint64_t middle = (low + high) / 2;
        if (entry_at(list, middle) >> NUMBER_BITS <= position) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static bool match_from(struct slice text, uint64_t first, struct slice phrase, uint32_t position)
{
    if (first + stop_words_count(phrase) > stop_words_count(text)) return false;
    for (uint64_t i = 0; i < stop_words_count(phrase); i++) {
        if (entry_at(text, first + i) != entry_at(phrase, i) + (position << NUMBER_BITS))
            return false;
    }
    return true;
}

bool stop_words_match_phrase(struct slice text, struct slice phrase, uint32_t position)
{
    if (phrase.size == 0) return true;
    const uint64_t leading_count = count_before(phrase, 0);
    const uint64_t end = count_before(text, position);
    return leading_count <= end && match_from(text, end - leading_count, phrase, position);
}

bool stop_words_match_alone(struct slice text, struct slice phrase, uint64_t first)
{
    CHECK(first < stop_words_count(text));
    return phrase.size > 0 && match_from(text, first, phrase, entry_at(text, first) >> NUMBER_BITS);
}
