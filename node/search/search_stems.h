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

struct search_index;
struct search_term;

/* Zero-initialized. Both members are created on demand. */
struct search_stems {
    struct sb_stemmer *stemmer;
    /* A key is the byte of the field, the size of the stem, the stem and the word. Values are as in the dictionary. */
    struct keydir *words;
};

void search_stems_add(struct search_index *index, const struct search_term *term);
void search_stems_remove(struct search_index *index, const struct search_term *term);
/* Requires that all terms have been removed. */
void search_stems_close(struct search_stems *stems);

uint64_t search_stems_size(const struct search_stems *stems);
/* An upper bound on the growth of that size by @count new terms with @size bytes in all. */
uint64_t search_stems_cost_max(uint64_t count, uint64_t size);
/* False if the term with these @bytes cannot be inflected. */
bool search_stems_may_have(const struct schema *schema, struct slice bytes);

/* In these, @stem has the form of a term. The first returns the number of words that have it, which are the entries
 * from @first on. The second also works for a @term that has left the dictionary. */
uint64_t search_stems_find(const struct search_index *index, struct slice stem,
                           const struct keydir_entry **first, struct keydir_cursor *cursor);
bool search_stems_is_inflection(const struct search_index *index, const struct search_term *term,
                                struct slice stem);

/* Verifies that exactly the inflected words of the dictionary are listed. */
void search_stems_check(const struct search_index *index);

#endif
