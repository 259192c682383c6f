/* search_terms.h - the dictionary of a search index.
 *
 * A term is a word, a tag or a number of one field. The dictionary is ordered, so prefixes and numeric ranges are
 * ranges of terms. Documents refer to terms by their ids. A term that has lost its last posting is retired: it keeps
 * its id and stays in the dictionary while the history has a document with it. */
#ifndef KV_SEARCH_SEARCH_TERMS_H
#define KV_SEARCH_SEARCH_TERMS_H

#include "node/search/id_pool.h"
#include "node/search/postings.h"
#include "node/search/search_history.h"
#include "node/search/search_stems.h"

#define SEARCH_TERM_SIZE_MAX 1024u /* The rest of a longer term is replaced by a hash. */
#define SEARCH_GAP 0u              /* In place of an id: between two values. No phrase spans it. */

struct search_term {
    /* While it is retired, `spare` is the position in the history that follows that change; else it is 0. */
    struct postings postings;
    uint32_t id : 31;
    uint32_t is_inflected : 1; /* See search_stems.h. */
    uint32_t number;           /* In a checkpoint (checkpoint_format.h). */
    uint32_t tally : 21;       /* Its frequency in the document that is being added; else 0. */
    uint32_t size : 11;
    uint8_t bytes[]; /* See search_term_begin(). */
};

/* Zero-initialized. The dictionary itself is search_index.terms. */
struct search_terms {
    struct id_pool ids;
    struct search_term **by_id; /* From id 1 on; NULL: that is free. */
    uint32_t capacity;
    uint32_t retired_count;
    uint64_t retired_size; /* What those take in the dictionary and in the stems. */
    uint64_t version;      /* Changes when cursors into either become invalid. */
};

/* A term is a byte for its field, and then the text or an order-preserving form of the number. The caller appends the
 * text between these two calls. The first returns the offset that the second takes. */
uint64_t search_term_begin(struct buf *out, uint32_t field);
void search_term_end(struct buf *out, uint64_t begin);
void search_term_number(struct buf *out, uint32_t field, double number);
/* The number in a term of a GEO field. */
double search_term_geo_score(struct slice bytes);

static inline struct slice search_term_bytes(const struct search_term *term)
{
    return slice_of(term->bytes, term->size);
}
static inline struct slice search_term_text(struct slice bytes)
{
    return slice_of(bytes.data + 1, bytes.size - 1);
}
/* The term of an @entry of the dictionary. */
static inline struct search_term *search_term_of(const struct keydir_entry *entry)
{
    const struct slice key = keydir_entry_key(entry);
    struct search_term *term = NULL;
    memcpy(&term, key.data + key.size, sizeof(void *));
    return term;
}
static inline bool search_term_is_retired(const struct search_term *term)
{
    return term->postings.count == 0 && term->postings.spare != 0;
}
/* NULL if the dictionary lacks it. */
struct search_term *search_term_find(const struct search_index *index, struct slice bytes);
/* Its part of search_index.size, without its postings. */
uint64_t search_term_size(const struct search_term *term);

/* Finds or adds a term that is about to get a posting. Sets @is_new. */
struct search_term *search_terms_use(struct search_index *index, struct slice bytes, bool *is_new);
/* Call when @term has lost its last posting. */
void search_terms_retire(struct search_index *index, struct search_term *term);
/* Call when the history has dropped that change. Frees @term unless it has been used since. */
void search_terms_drop(struct search_index *index, struct search_term *term);

/* The number of terms that are not retired, and the memory of the dictionary and the stems for these. */
uint64_t search_terms_count(const struct search_index *index);
uint64_t search_terms_size(const struct search_index *index);
/* Frees up to @count terms of an index without documents and history. True: only index.terms is left. */
bool search_terms_free_some(struct search_index *index, uint64_t count);

#endif
