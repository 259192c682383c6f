/* aggregate_groups.h - the groups of one GROUPBY, in a hash table. Rows may be added within a scope of the task.
 *
 *   encoded   u64 count; for each group: its keys as sized cells (cell_codec.h), and the state of each reducer */
#ifndef KV_SEARCH_AGGREGATE_GROUPS_H
#define KV_SEARCH_AGGREGATE_GROUPS_H

#include "node/search/aggregate.h"

struct aggregate_groups *aggregate_groups_create(struct eval *eval,
                                                 const struct aggregate_step *step);
/* A row joins one group for each combination of the items of its keys. @position: see reducer_add(). */
void aggregate_groups_add(struct aggregate_groups *groups, const struct cell *row,
                          struct slice position);

void aggregate_groups_encode(const struct aggregate_groups *groups, struct buf *out);
/* Adds the groups of another shard. False if they are malformed. */
bool aggregate_groups_merge(struct aggregate_groups *groups, struct slice bytes);

/* Returns a row of @cell_count cells for each group, in the order of their keys. */
struct aggregate_table aggregate_groups_finish(struct aggregate_groups *groups,
                                               uint32_t cell_count);

#endif
