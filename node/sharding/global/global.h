/* global.h - state that is common to all shards.
 *
 * Users, loaded scripts, function libraries, budgets, the definitions of search indexes and a finalized cluster version
 * are written in shard 0, and copied into the log of every other shard. The node that receives such a command copies
 * the change before it replies. The leader of shard 0 copies in the background, in case that node fails.
 * Options and MONITOR are shared among the cores of one node. */
#ifndef KV_SHARDING_GLOBAL_GLOBAL_H
#define KV_SHARDING_GLOBAL_GLOBAL_H

#include "node/replication/bus/bus.h"

struct call;
struct command;
struct session;

/* Leader of shard 0: returns true once @shard has a copy of the replicated state. */
bool global_is_synced(struct core *core, uint32_t shard);

/* True if the command changes the replicated state. The second also looks into transactions, KV.TXN and KV.ONCE. */
bool global_is_change(const struct command *command, const struct slice *args, uint32_t count);
bool global_contains_change(const struct command *command, const struct slice *args,
                            uint32_t count);
/* True for an EXEC, KV.TXN or KV.ONCE that shard 0 executes wherever its keys are, because it changes scripts or
 * functions. From WIRE_LEVEL_FINALIZE on. */
bool global_is_transaction(const struct core *core, const struct call *call);
/* Returns true if this is a client's command that changes the replicated state of a sharded cluster. */
bool global_change_matches(const struct core *core, const struct session *session,
                           const struct call *call);
/* Executes such a command, and adds its reply when all shards have the change. Call again while it returns false. */
bool global_change_run(struct core *core, struct session *session, const struct call *call);

/* Core 0: repeats CONFIG SET or CONFIG RESETSTAT in the other cores of this node. */
void global_share_options(struct core *core);
void global_reset_stats(struct core *core);

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t global_turn(struct core *core);
void global_receive(struct core *core, const struct bus_message *message);
void global_close(struct core *core);

#endif
