/* index_aux.h - carries the search indexes in the RDB files that a node writes, so that loading one restores them.
 *
 * They are an auxiliary field, which Redis ignores. It directly follows the header:
 *
 *     0xFA    15, "flashkv-indexes"    0x80, u32 size (big-endian), a list as in index_list.h */
#ifndef KV_KVCTL_COPY_INDEX_AUX_H
#define KV_KVCTL_COPY_INDEX_AUX_H

#include "node/types/rdb_input.h"

void index_aux_write(struct buf *out, struct slice list);
/* Appends the indexes of the RDB @file, if it has any, to @list. Returns false if they are malformed. */
bool index_aux_read(struct rdb_input file, struct buf *list);

#endif
