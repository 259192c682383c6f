/* migration.h - moves a range of hash slots from one shard to another. */
#ifndef KV_SHARDING_MIGRATION_MIGRATION_H
#define KV_SHARDING_MIGRATION_MIGRATION_H

#include "node/replication/bus/bus.h"
#include "storage/base/err.h"

/* After a migration of more slots has run out of memory, the controller retries with fewer. Every migration scans the
 * whole database, so there is a minimum. */
#define MIGRATION_SLOTS_MIN 256u

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t migration_turn(struct core *core);
void migration_close(struct core *core);
/* Verifies the leader's volatile state against the migration record. Call between event loop iterations. */
void migration_check(const struct core *core);

#endif
