/* migration.h - moves a range of hash slots from one shard to another. */
#ifndef KV_MIGRATION_MIGRATION_H
#define KV_MIGRATION_MIGRATION_H

#include "node/bus/bus.h"
#include "storage/base/err.h"

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t migration_turn(struct core *core);
void migration_close(struct core *core);

#endif
