/* task_run.h - a task (task.h) for those who run it, and for node/types/collection.h, which is built on it. */
#ifndef KV_SHARD_TASK_RUN_H
#define KV_SHARD_TASK_RUN_H

#include <setjmp.h>

#include "node/util/arena.h"
#include "node/shard/task.h"

#define TASK_SLICE_UNITS 4096   /* of work in one turn, */
#define TASK_WHOLE_UNITS 500000 /* and of all parts of a transaction */
#define TASK_EFFECTS_MAX 4096u  /* A larger change goes through a draft. */

enum task_end {
    TASK_DONE,
    TASK_FAILED, /* Its reply is an error. */
    TASK_WAITS,
    TASK_LONG,     /* It has to be a job, */
    TASK_LARGE,    /* and one that stages its changes. */
    TASK_HELD,     /* Another job has one of its keys. */
    TASK_CONFLICT, /* What the job observed has changed (job.h). */
};

struct task {
    void (*function)(struct eval *eval);
    struct arena arena;
    struct eval_mark mark; /* Since its last pause, */
    int64_t units;         /* and what it may still do until the next. */
    uint64_t reply_begin;
    bool uses_delta;
    bool is_script; /* An error as its reply undoes nothing. */
    enum task_end end;
    jmp_buf *exit;
    struct collections *collections;   /* Those that it has opened, */
    void (*finish)(struct eval *eval); /* and what writes them; NULL: none. */
};

/* Runs the function of any command. */
static inline void task_call(struct eval *eval)
{
    if ((eval->command->flags & CMD_TASK) != 0) {
        task_run(eval, eval->command->function);
    } else {
        eval->command->function(eval);
    }
}
/* One attempt, with eval.task. Unless it is done, the effects since the mark are undone. */
enum task_end task_attempt(struct eval *eval);
_Noreturn void task_exit(struct eval *eval, enum task_end end);

/* After a value was not to be had. When this returns, all is to be looked up again. */
void task_await(struct eval *eval);
/* The values that it asked for are copied. */
void task_release_values(struct eval *eval);
/* Adds an effect on an element, and does not pause. One of a draft is seen by nobody. */
void task_add(struct eval *eval, struct effect effect, bool is_shadow);

#endif
