/* indexer_sample.h - estimates the memory that an index, or some new fields of one, would take over the applied keys.
 *
 * A sample reads keys as the indexer does, evenly spread and without locks, into a scratch index of bounded size. It
 * ends when it has read all keys, when the result clearly fits, or at a limit of memory or time. The rest is
 * extrapolated. Doubts lower the result: a build that does not fit after all only stalls. */
#ifndef KV_SEARCH_INDEXER_SAMPLE_H
#define KV_SEARCH_INDEXER_SAMPLE_H

#include "storage/base/bytes.h"

struct core;
struct indexer_sample;

struct indexer_sample_request {
    struct slice key, definition; /* Of the index, as it would be stored. */
    /* 0: the whole index. Otherwise the fields from this one on, for the documents that the index has now. */
    uint32_t first_field;
    uint8_t stored;       /* The database with the keys. */
    uint64_t budget_size; /* A result far below this need not be precise. */
    uint64_t until_ms;
};

/* What one key adds to an index, by the bounds of search_index_cost(). */
struct indexer_sample_cost {
    uint32_t document_size, terms_size;
};

struct indexer_sample *indexer_sample_create(struct core *core,
                                             const struct indexer_sample_request *request);
/* Does a slice of the work. Call between commands, in each iteration, until it returns true and sets @size. */
bool indexer_sample_run(struct indexer_sample *sample, uint64_t *size);
/* NULL is allowed. */
void indexer_sample_destroy(struct indexer_sample *sample);

/* Returns the cost of @total_count keys, divided by that of @count of them. Clears the outliers in @costs. */
double indexer_sample_factor(struct indexer_sample_cost *costs, uint64_t count, double total_count);

#endif
