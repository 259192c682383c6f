/* write_set.h - a batch of its own for a job (job.h) whose parts read and write in turn: a long script.
 *
 * Its parts see the applied keys under their own effects, and nobody else sees those before write_set_commit(). Each
 * key that they look at is held first. A part that meets one with a change in flight has seen what is old: it is
 * undone, and run again once that change is applied.
 *
 * While a part runs, the scratch's batches and order stand in the shard, in the place of the shared ones. */
#ifndef KV_SHARD_WRITE_SET_H
#define KV_SHARD_WRITE_SET_H

#include "node/shard/batch.h"
#include "node/shard/order.h"
#include "storage/index/keydir.h"

struct eval;
struct shard;
struct task;

/* The places in an entry from here on begin no collection, so that scratches can name theirs by them. */
#define WRITE_SET_ORDINAL_FIRST 40960u

struct write_set {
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

void write_set_open(struct write_set *write_set, struct eval *job);
void write_set_close(struct write_set *write_set); /* in any pause of the job */

/* Gives @eval the time of the job, which may advance in each pause. */
void write_set_set_time(const struct write_set *write_set, struct eval *eval);
/* Evaluates @part, which has eval.scratch, by @function. The job pauses until that could be done, or ends. */
void write_set_run(struct eval *part, void (*function)(struct eval *part));
/* The effects join the open batch, which is not full. The job does not pause afterwards. */
void write_set_commit(struct write_set *write_set);

/* ---- from within a part ------------------------------------------------------------------------------ */

/* It is about to look at @key; at all keys of its database. */
void write_set_look(const struct eval *part, struct slice key);
void write_set_look_all(const struct eval *part);
/* As eval_note_expired(). */
void write_set_note_expired(const struct eval *part, const struct keydir_info *info);
/* Its task has used up the slice. It ends the task if the part does not count. */
void write_set_pause(struct eval *part);
/* The number for the id of a new collection. */
uint64_t write_set_id(struct eval *part);

#endif
