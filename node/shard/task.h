/* task.h - the run of a command with CMD_TASK: it takes place wholly or not at all, and may take many turns.
 *
 * Its function is written as if everything were in memory and nobody else there. Any function here or in
 * node/types/collection.h may end the task instead of returning: effects and reply are undone, and the command is
 * answered with an error, or run anew later. So it holds no memory but that of task_alloc() and task_buf(), and
 * changes nothing but keys. A function that returns with an error as its reply has its effects undone, too.
 *
 * A task that has more work than fits in a turn is run anew as a job (job.h), which pauses within these functions.
 * What eval_find() and eval_value() gave is void after any of them; arguments stay. A part of a transaction cannot
 * pause: it has a bound, and is refused beyond it. That of a long script can (write_set.h). */
#ifndef KV_SHARD_TASK_H
#define KV_SHARD_TASK_H

#include "node/shard/eval.h"

/* For a command without CMD_TASK that needs a task only at times. While eval.waits it has to call this again. */
void task_run(struct eval *eval, void (*function)(struct eval *eval));

/* Ends it; the reply is this error alone. */
_Noreturn void task_fail(struct eval *eval, const char *text);
/* The same for stored data that makes no sense: see eval_error_broken(). */
_Noreturn void task_fail_broken(struct eval *eval, const char *text);
/* Ends it after a function of eval.h returned false, or eval.waits was set. */
_Noreturn void task_abort(struct eval *eval);
/* It is about to do so much work of its own. A unit is some 250 ns: an element that is replied, or 256 bytes that are
 * looked at one by one. The functions of collections count theirs. Long work comes before the first eval_put(). */
void task_work(struct eval *eval, uint64_t units);

/* Memory until the task ends, aligned to 8 and not cleared. Too much ends it with TOOBIG. */
void *task_alloc(struct eval *eval, uint64_t size);
struct slice task_copy(struct eval *eval, struct slice bytes);
struct buf *task_buf(struct eval *eval); /* an empty one; few for each task */

/* The value of the string @key, in memory of the task. False: there is no such key. Another type ends the task. */
bool task_string(struct eval *eval, struct slice key, struct slice *value);
/* Appends @bytes, which may be very many, to @out. */
void task_append(struct eval *eval, struct buf *out, struct slice bytes);
/* A stable sort. */
void task_sort(struct eval *eval, void *items, uint64_t count, uint64_t size,
               int (*compare)(const void *a, const void *b, void *context), void *context);

#endif
