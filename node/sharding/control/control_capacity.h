/* control_capacity.h - what the capacity of the nodes means for membership changes. */
#ifndef KV_SHARDING_CONTROL_CONTROL_CAPACITY_H
#define KV_SHARDING_CONTROL_CONTROL_CAPACITY_H

#include "storage/base/bytes.h"

struct core;

/* Returns false, with what is missing in @text, if the replicas of @node do not fit on the other nodes. */
bool control_capacity_may_remove(struct core *core, uint64_t node, struct buf *text);

#endif
