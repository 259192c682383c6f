/* gc_turn.h - the leader's garbage collector, which works off the tasks of node/engine/gc.h in slices. */
#ifndef KV_ENGINE_GC_GC_TURN_H
#define KV_ENGINE_GC_GC_TURN_H

#include "node/engine/gc.h"

/* Leader: call after commands have run. */
void gc_turn(struct shard *shard, uint64_t now_ms);
uint64_t gc_deadline(const struct shard *shard);

#endif
