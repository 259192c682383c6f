/* search_stems.h - finds the inflected words of a search index by their stem.
 *
 * Documents have only their words. A word is stemmed when it enters the dictionary and when it leaves, and a query
 * expands a stem to the words that have it. As in Redis, a word is inflected if it has at least four bytes and differs
 * from its stem. */
#ifndef KV_SEARCH_SEARCH_STEMS_H
#define KV_SEARCH_SEARCH_STEMS_H

#include "node/search/schema.h"
#include "node/search/stemmer.h"
#include "storage/index/keydir.h"

#define SEARCH_STEMS_KEY_SIZE_MAX (2 + 2 * STEMMER_WORD_SIZE_MAX)

struct search_index;
struct search_term;

/* Zero-initialized. Both members are created on demand. */
struct search_stems {
    struct sb_stemmer *stemmer;
    /* A key is the byte of the field, the size of the stem, the stem and the word. Values are as in the dictionary. */
    struct keydir *words;
};

/* Returns true if @term is inflected. */
bool search_stems_add(struct search_index *index, const struct search_term *term);
void search_stems_remove(struct search_index *index, const struct search_term *term);
/* Requires that all terms have been removed. */
void search_stems_close(struct search_stems *stems);

uint64_t search_stems_size(const struct search_stems *stems);
/* An upper bound on the growth of that size by @count new terms with @size bytes in all. */
uint64_t search_stems_cost_max(uint64_t count, uint64_t size);
/* False if the term with these @bytes cannot be inflected. */
bool search_stems_may_have(const struct schema *schema, struct slice bytes);

/* Sets the inclusive and the exclusive bound of the keys of the words with @stem, which has the form of a term. They
 * borrow from @room. False if it is too long. */
bool search_stems_bounds(struct slice stem, uint8_t room[SEARCH_STEMS_KEY_SIZE_MAX],
                         struct slice bounds[2]);

/* Verifies that exactly the inflected words of the dictionary are listed. */
void search_stems_check(const struct search_index *index);

#endif
