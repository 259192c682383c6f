/* task_scope.h - lets a task read many keys with the memory of one.
 *
 * The end of a scope frees all task memory that was allocated within it, and closes the collections that were opened.
 * Results go into a buffer from before the scope, or into an attached arena (node/runtime/arena.h). Within a scope,
 * a task may pause or end, but must not change a collection. */
#ifndef KV_ENGINE_JOBS_TASK_SCOPE_H
#define KV_ENGINE_JOBS_TASK_SCOPE_H

#include "node/engine/jobs/task_run.h"

struct task_scope {
    struct arena mark;
    struct collections *collections;
    void (*finish)(struct eval *eval);
};

static inline struct task_scope task_scope_begin(struct eval *eval)
{
    struct task *task = eval->task;
    const struct task_scope scope = {
        .mark = task->arena, .collections = task->collections, .finish = task->finish};
    task->collections = NULL;
    return scope;
}

static inline void task_scope_end(struct eval *eval, const struct task_scope *scope)
{
    arena_rewind(&eval->task->arena, &scope->mark);
    eval->task->collections = scope->collections;
    eval->task->finish = scope->finish;
}

#endif
