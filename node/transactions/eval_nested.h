/* eval_nested.h - commands within commands: transactions and whatever else carries out several commands at one moment.
 *
 * Each part is evaluated like any other command, against the same view, which shows it what the parts before it did.
 * All effects go into the open batch, hence into one entry, behind a savepoint: when a part has to wait for a value, or
 * all together change too much, everything since the savepoint is undone, so nobody ever sees a piece of it.
 * A command that changed too much is then restarted as a job (eval_job.h). */
#ifndef KV_TRANSACTIONS_EVAL_NESTED_H
#define KV_TRANSACTIONS_EVAL_NESTED_H

#include "node/engine/eval.h"

/* Like eval_mark(), for a transaction. */
void eval_mark_transaction(struct eval *eval, struct eval_mark *mark);
/* Evaluates the command @args as a part of @eval and appends its reply to @out; an error of the command is a reply
 * like any other, and so is that it is unknown, has too few arguments or is not for transactions. It goes to the
 * leader's view (or the applied keys if @eval does), all its effects into the same entry. The caller marked before the
 * first part. False: eval->waits or eval->overflows, in which case everything must be undone; it may go on with further
 * parts while eval_wants_more(), so that all values are fetched together. */
bool eval_nested(struct eval *eval, const struct slice *args, uint32_t count, struct buf *out);
/* Its three steps, for who judges commands by other rules. The second appends the reply. */
struct eval eval_part(struct eval *eval, const struct command *command, const struct slice *args,
                      uint32_t count, struct buf *out);
void eval_part_run(struct eval *part);
bool eval_part_end(struct eval *eval, const struct eval *part, uint64_t begin);
/* A part failed through the server's doing (enum eval_failure), and the whole writes: everything must be undone, since
 * a client cannot expect that. The error to reply after the rollback. */
bool eval_is_split(const struct eval *eval);
void eval_error_split(struct eval *eval);
/* Call after the rollback if eval.overflows is set. Restarts the outermost command as a job, or fails that job. */
void eval_overflow(struct eval *eval);

#endif
