#include "node/search/pattern.h"

#include "node/search/words.h"

bool pattern_fuzzy_init(struct pattern_fuzzy *fuzzy, struct slice word, uint32_t distance)
{
    fuzzy->distance = distance;
    fuzzy->length = 0;
    while (word.size > 0 && fuzzy->length < PATTERN_FUZZY_LENGTH_MAX)
        fuzzy->characters[fuzzy->length++] = words_take_character(&word);
    return word.size == 0;
}

static uint32_t lesser(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* Computes the next @row of Levenshtein's matrix, and returns its minimum. */
static uint32_t advance_row(const struct pattern_fuzzy *fuzzy, int32_t character, uint32_t *row)
{
    uint32_t diagonal = row[0]++;
    uint32_t least = row[0];
    for (uint32_t i = 1; i <= fuzzy->length; i++) {
        const uint32_t substituted = diagonal + (fuzzy->characters[i - 1] != character);
        diagonal = row[i];
        row[i] = lesser(substituted, 1 + lesser(row[i], row[i - 1]));
        least = lesser(least, row[i]);
    }
    return least;
}

bool pattern_fuzzy_matches(const struct pattern_fuzzy *fuzzy, struct slice word,
                           uint64_t *dead_size, uint64_t *steps)
{
    uint32_t row[PATTERN_FUZZY_LENGTH_MAX + 1];
    bool is_utf8 = true;
    *dead_size = 0;
    for (uint32_t i = 0; i <= fuzzy->length; i++) row[i] = i;
    for (struct slice rest = word; rest.size > 0;) {
        const int32_t character = words_take_character(&rest);
        is_utf8 &= character >= 0;
        *steps += fuzzy->length;
        if (advance_row(fuzzy, character, row) <= fuzzy->distance) continue;
        if (is_utf8) *dead_size = word.size - rest.size;
        return false;
    }
    /* The empty term stands for an empty text, and is not a word. */
    return word.size > 0 && row[fuzzy->length] <= fuzzy->distance;
}

struct slice pattern_wildcard_prefix(struct slice pattern)
{
    uint64_t size = 0;
    while (size < pattern.size && strchr("*?\\", pattern.data[size]) == NULL) size++;
    return slice_of(pattern.data, size);
}

/* Consumes one character of both. False if they differ, or one has ended. */
static bool take_equal(struct slice *pattern, struct slice *word)
{
    if (pattern->size == 0 || word->size == 0) return false;
    const int32_t wanted = words_take_character(pattern);
    const int32_t found = words_take_character(word);
    if (wanted == '\\' && pattern->size > 0) return words_take_character(pattern) == found;
    return wanted == '?' || wanted == found;
}

bool pattern_wildcard_matches(struct slice pattern, struct slice word, uint64_t *steps)
{
    /* After a mismatch, only the last * needs to take another character. */
    struct slice pattern_after_star = {0};
    struct slice word_after_star = {0};
    for (; pattern.size > 0 || word.size > 0; ++*steps) {
        if (pattern.size > 0 && pattern.data[0] == '*') {
            pattern_after_star = pattern = slice_of(pattern.data + 1, pattern.size - 1);
            word_after_star = word;
        } else if (!take_equal(&pattern, &word)) {
            if (word_after_star.size == 0) return false;
            (void)words_take_character(&word_after_star); /* Any will do. */
            pattern = pattern_after_star;
            word = word_after_star;
        }
    }
    return true;
}
