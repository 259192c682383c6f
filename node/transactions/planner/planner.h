/* planner.h - executes the parts of a command (node/transactions/eval_nested.h) on the shards that own their keys.
 *
 * A part whose keys have one owner runs there. Any other is divided into calls on each owner, or runs on one shard
 * with copies of the other keys. The coordinator has checked the client's permissions by then. */
#ifndef KV_TRANSACTIONS_PLANNER_PLANNER_H
#define KV_TRANSACTIONS_PLANNER_PLANNER_H

#include "node/engine/jobs/write_set.h"

struct planner;

/* ---- for the coordinator's job (node/transactions/eval_job.h), in this order ---------------------- */

struct planner *planner_open(struct write_set *write_set);
void planner_synchronize(struct planner *planner); /* As coordinator_synchronize(). */
/* Replaces the function of a command that has no parts, and makes it its own only part. */
void planner_run_command(struct eval *whole);
/* False if @part needs only this shard, and is left to the caller. The write set is not entered. */
bool planner_run_part(struct eval *part);
/* As coordinator_prepare() and coordinator_commit(). */
void planner_prepare(struct planner *planner);
void planner_commit(struct planner *planner);
void planner_close(struct planner *planner);

/* ---- for outer commands, whose write set is entered ------------------------------------------ */

/* The other functions require this. */
bool planner_is_active(const struct eval *eval);
/* EXEC: true if none of the @count watched keys, each followed by its token, has changed. */
bool planner_check_watches(struct eval *exec, const struct slice *watched, uint32_t count);
/* EXEC does not wait for each part. This inserts the replies that are missing from its output. */
void planner_complete_exec(struct eval *exec);
/* KV.ONCE: executes @args in the shard of @key. Returns true if that replies with the boolean true. Any other reply is
 * left in the output of @eval. */
bool planner_call_owner(struct eval *eval, struct slice key, const struct slice *args,
                        uint32_t count);
/* KV.TXN: evaluates the condition @args. False after an error reply. */
bool planner_check_condition(struct eval *eval, const struct slice *args, uint32_t count,
                             bool *holds);

#endif
