/* pattern.h - compares a word with a fuzzy word or a wildcard, character by character. */
#ifndef KV_SEARCH_PATTERN_H
#define KV_SEARCH_PATTERN_H

#include "storage/base/bytes.h"

#define PATTERN_DISTANCE_MAX 3u
#define PATTERN_FUZZY_LENGTH_MAX 128u

struct pattern_fuzzy {
    uint32_t
        distance; /* The number of insertions, deletions and substitutions that a match may need. */
    uint32_t length;
    int32_t characters[PATTERN_FUZZY_LENGTH_MAX];
};

/* False if @word is too long. */
bool pattern_fuzzy_init(struct pattern_fuzzy *fuzzy, struct slice word, uint32_t distance);
/* Bytes with which all matches of the wildcard @pattern begin. */
struct slice pattern_wildcard_prefix(struct slice pattern);

/* Both add the number of their comparisons to @steps. */

/* Unless @dead_size is 0, no word matches that begins with that many bytes of @word. These are UTF-8. */
bool pattern_fuzzy_matches(const struct pattern_fuzzy *fuzzy, struct slice word,
                           uint64_t *dead_size, uint64_t *steps);
/* A * stands for any characters and a ? for one, unless a backslash precedes it. */
bool pattern_wildcard_matches(struct slice pattern, struct slice word, uint64_t *steps);

#endif
