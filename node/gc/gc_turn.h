/* gc_turn.h - the leader's garbage collector, which works off the tasks of node/shard/gc.h in slices. */
#ifndef KV_GC_GC_TURN_H
#define KV_GC_GC_TURN_H

#include "node/shard/gc.h"

/* Leader: call after commands have run. */
void gc_turn(struct shard *shard, uint64_t now_ms);
uint64_t gc_deadline(const struct shard *shard);

#endif
