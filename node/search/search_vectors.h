/* search_vectors.h - keeps the vector tables of a search index (vector_table.h) in step with its documents.
 *
 * The tables only accelerate scans: without them, a search reads the floats of each document. So they can be dropped,
 * and filled again, both in steps and at any pause of a change. indexer_vectors.c decides when. */
#ifndef KV_SEARCH_SEARCH_VECTORS_H
#define KV_SEARCH_SEARCH_VECTORS_H

#include "node/search/schema.h"
#include "node/search/vector_table.h"

struct search_document;
struct search_index;

enum search_vectors_state {
    SEARCH_VECTORS_COMPLETE, /* Only in this state may a scan begin. */
    SEARCH_VECTORS_DROPPED,  /* Rows that are not freed yet may point to freed documents. */
    SEARCH_VECTORS_FILLING,
};

/* Zero-initialized. */
struct search_vectors {
    struct vector_table *tables; /* One for each field; NULL: there never was a vector. */
    enum search_vectors_state state;
    uint32_t
        unfilled_count;  /* While filling: the documents in the slots below this may lack rows. */
    uint64_t drop_count; /* A scan that sees this change must end. */
    uint64_t removal_count; /* Of rows. */
    uint64_t needed_size;   /* About what complete tables take. */
    uint64_t excess_size;   /* What they took beyond that when they were last complete. */
};

/* Call when @document joins or leaves the index. Both may pause. */
void search_vectors_add(const struct document_context *context, struct search_index *index,
                        struct search_document *document);
void search_vectors_remove(const struct document_context *context, struct search_index *index,
                           struct search_document *document);
/* Call when the schema has new fields, from @first on. The tables may move. */
void search_vectors_extend(struct search_index *index, uint32_t first);
/* The memory of the tables. */
uint64_t search_vectors_size(const struct search_index *index);

/* Drops the tables, and frees up to @count blocks of each. True if all are empty. */
bool search_vectors_drop(struct search_index *index, uint64_t count);
/* Begins or continues to fill tables that were empty, with about @units of work. */
void search_vectors_fill(struct search_index *index, int64_t units);

/* Verifies an index that is between two changes. */
void search_vectors_check(const struct search_index *index);

#endif
