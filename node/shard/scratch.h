/* scratch.h - a batch of its own for a job (job.h) whose parts read and write in turn: a long script.
 *
 * Its parts see the applied keys under their own effects, and nobody else sees those before scratch_commit(). Each key
 * that they look at is held first. A part that meets one with a change in flight has seen what is old: it is undone,
 * and run again once that change is applied.
 *
 * While a part runs, the scratch's batches and order stand in the shard, in the place of the shared ones. */
#ifndef KV_SHARD_SCRATCH_H
#define KV_SHARD_SCRATCH_H

#include "node/shard/batch.h"
#include "node/shard/order.h"
#include "storage/keydir.h"

struct eval;
struct shard;
struct task;

/* The places in an entry from here on begin no collection, so that scratches can name theirs by them. */
#define SCRATCH_ORDINAL_FIRST 40960u

struct scratch {
    struct eval *job;       /* The command, as its job has it. */
    struct batches batches; /* Whichever do not stand in the shard. */
    struct order order;
    uint32_t walked;   /* A bit for each stored database that it holds as a whole. */
    uint32_t observed; /* Likewise, once nothing was in flight there. */
    struct task *part; /* That has paused; NULL: none. */
    /* The part in hand does not count: it has to see the shared batch due_batch, or wait for other jobs. */
    bool is_stale;
    uint64_t due_batch;
};

void scratch_open(struct scratch *scratch, struct eval *job);
void scratch_close(struct scratch *scratch); /* in any pause of the job */

/* Gives @eval the time of the job, which may advance in each pause. */
void scratch_set_time(const struct scratch *scratch, struct eval *eval);
/* Evaluates @part, which has eval.scratch, by @function. The job pauses until that could be done, or ends. */
void scratch_run(struct eval *part, void (*function)(struct eval *part));
/* The effects join the open batch, which is not full. The job does not pause afterwards. */
void scratch_commit(struct scratch *scratch);

/* ---- from within a part ------------------------------------------------------------------------------ */

/* It is about to look at @key; at all keys of its database. */
void scratch_look(const struct eval *part, struct slice key);
void scratch_look_all(const struct eval *part);
/* As eval_note_expired(). */
void scratch_note_expired(const struct eval *part, const struct keydir_info *info);
/* Its task has used up the slice. It ends the task if the part does not count. */
void scratch_pause(struct eval *part);
/* The number for the id of a new collection. */
uint64_t scratch_id(struct eval *part);

#endif
