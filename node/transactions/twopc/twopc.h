/* twopc.h - transactions across shards: two-phase locking and two-phase commit (docs/internals/two-phase-commit.md).
 *
 *   planner.h       turns a command into operations on the shards that own its keys
 *   operation.h     those operations, and how a shard executes them
 *   coordinator.h   sends them, collects the votes and decides
 *   participant.h   the other side, up to the resolution of its intent
 *   decisions.h     delivers the outcome
 *   twopc_link.h    the messages
 *
 * Only leaders take part. A new leader rebuilds its state from the intents and decisions in its store. */
#ifndef KV_TRANSACTIONS_TWOPC_TWOPC_H
#define KV_TRANSACTIONS_TWOPC_TWOPC_H

#include "node/replication/bus/bus.h"

/* Takes a database, and replies with three integers for each shard that owns slots of it: the shard, its newest stored
 * revision and its ownership version. The revisions form a consistent snapshot. */

/* For BUS_TWOPC and BUS_UNREACHABLE. */
void twopc_receive(struct core *core, const struct bus_message *message);
/* Call before and after sessions run. The second returns false if it had nothing to do. */
void twopc_turn(struct core *core);
bool twopc_serve(struct core *core);
/* Call before the bus is flushed. Returns the time of the next iteration that is needed. */
uint64_t twopc_flush(struct core *core);
void twopc_close(struct core *core); /* Call after the sessions are closed. */
struct twopc *twopc_of(struct core *core);
/* Verifies the invariants of all transactions. Call between event loop iterations. */
void twopc_check(const struct core *core);

#endif
