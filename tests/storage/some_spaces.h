/* some_spaces.h - the spaces over which models spread their keys, which are called key-00, key-01 and so on.
 *
 * Keys whose numbers differ only modulo SOME_SPACES have one name, each in another space. */
#ifndef KV_TESTS_STORAGE_SOME_SPACES_H
#define KV_TESTS_STORAGE_SOME_SPACES_H

#include "storage/format/effect.h"

#define SOME_SPACES 3u

/* The keys of the first database, and both spaces of the last. */
static inline uint16_t some_space(uint64_t number)
{
    static const uint16_t spaces[SOME_SPACES] = {0, SPACE_COUNT - 2, SPACE_COUNT - 1};
    return spaces[number % SOME_SPACES];
}

/* The number in the name of that key. */
static inline uint32_t some_name(uint64_t number)
{
    return (uint32_t)(number - number % SOME_SPACES);
}

static inline uint32_t some_number(uint16_t space, struct slice key)
{
    uint32_t at = 0;
    while (some_space(at) != space) at++;
    return (uint32_t)(10 * (key.data[4] - '0') + key.data[5] - '0') + at;
}

/* Lets @effect be of the space of that key, and of any type. */
static inline void some_place(struct effect *effect, uint64_t number, uint64_t dice)
{
    effect->space = some_space(number);
    if (effect->kind == EFFECT_FLUSH) effect->space = space_of_keys(space_database(effect->space));
    if (effect->kind <= EFFECT_DELETE) effect->flags |= EFFECT_FLAGS_OF(dice % KEY_STORED_TYPES);
}

#endif
