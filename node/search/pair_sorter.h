/* pair_sorter.h - sorts pairs by the bytes of their names, in little more memory than their list takes
 * (pair_list.h). It is a merge sort whose runs are such lists.
 *
 * All functions use the task of the sorter. None may be called within a scope (node/engine/jobs/task_scope.h). */
#ifndef KV_SEARCH_PAIR_SORTER_H
#define KV_SEARCH_PAIR_SORTER_H

#include "node/search/pair_list.h"

struct eval;
struct pair_sorter;

/* Only the first @count_max pairs of the order are kept. */
struct pair_sorter *pair_sorter_create(struct eval *eval, uint64_t count_max);
void pair_sorter_add(struct pair_sorter *sorter, struct pair pair);
/* Adds a sorted @list, and borrows from it. Reading ends the task if it is malformed. */
void pair_sorter_add_list(struct pair_sorter *sorter, struct slice list);

/* Returns the next @pair, which is valid until the next call. Nothing may be added afterwards. False at the end,
 * where the memory of the pairs is freed. */
bool pair_sorter_next(struct pair_sorter *sorter, struct pair *pair);
/* Appends the remaining pairs as a list. */
void pair_sorter_put_all(struct pair_sorter *sorter, struct buf *out);

#endif
