/* search_keys.h - selects and orders the keys of an export (search_export.h), and keeps none of their values.
 *
 * A shard evaluates all stages of the pipeline (aggregate.h) for each match, and sorts by the first. The merged pairs
 * then pass the limit of each stage, and are sorted by the next. All lists are those of pair_list.h.
 *
 *   encoded   u64 matches that have passed the first stage   a sorted list
 *   name      the sort key of the current stage   the key
 *   value     varint size of the key   numbers   results
 *   results   for each later stage: u8 enum aggregate_verdict   sized sort key or error
 *   numbers   double score   double distance; each only if a column has it
 *
 * In the final list, the name is the key, and the value has only the numbers. All functions use the task of the search,
 * and end it if the bytes of another shard are malformed. */
#ifndef KV_SEARCH_SEARCH_KEYS_H
#define KV_SEARCH_SEARCH_KEYS_H

#include "node/search/pair_list.h"
#include "node/search/search.h"

struct search_keys *search_keys_create(struct search *search);
/* Adds the match @row. For KNN, only the nearest ones need to be added. */
void search_keys_add(struct search_keys *keys, const struct search_row *row);

void search_keys_encode(struct search_keys *keys, struct buf *out);
/* Borrows from @bytes. */
void search_keys_merge(struct search_keys *keys, struct slice bytes);

/* Appends the final list, and returns its length. @total is that of the reply. */
uint64_t search_keys_finish(struct search_keys *keys, uint64_t *total, struct buf *out);
/* Returns the row of a @pair in the final list, and borrows from it. */
struct search_row search_keys_row(const struct search *search, struct pair pair);

#endif
