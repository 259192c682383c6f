/* expiry.h - the leader's part in time: it deletes what is gone, and keeps the log informed.
 *
 * What is gone at the moment in shard.now (storage/moment.h) is gone for every command at once; the sweeper deletes
 * it in bounded batches. The log has to say two things that followers and later leaders decide by:
 *
 *   - the offset of the wall clock, whenever it moved: OFFSETS_KEY. A wall clock that goes back could make keys that
 *     were gone come back, so these are deleted before, in the same entry at the latest.
 *   - the time, now and then, when nobody writes and keys expire: a start of all nodes goes on from there. */
#ifndef KV_SHARD_EXPIRY_H
#define KV_SHARD_EXPIRY_H

#include <stdbool.h>
#include <stdint.h>

struct shard;

struct expiry {
    int64_t offset_ms; /* In force: as the log says, or will. */
    bool
        is_logged; /* The log says it: time goes on from its newest stamp whenever all nodes were down. */
    uint64_t noted_ms;    /* When this leader last logged it; 0: not yet. */
    uint64_t sweep_ms;    /* Next run of the sweeper. */
    uint16_t swept_space; /* Where it had to stop last. */
    uint64_t swept_asked; /* Commands evaluated before its last run, */
    uint64_t asked_ms;    /* and when their number was last seen to grow. */
};

/* This node begins to lead; what leaders before it logged is applied. */
void expiry_lead(struct shard *shard, uint64_t now_ms);
/* Leader, before commands are evaluated: the log is told what time it is, if need be. */
void expiry_begin(struct shard *shard, uint64_t now_ms, uint64_t wall_ms);
/* Leader, before an entry is made of the open batch, or of one value alone: when it is the first in which something
 * expires, the log says by which time. */
void expiry_mark(struct shard *shard, bool is_alone);
/* Leader, after them and from expiry.sweep_ms on: deletes what is gone, in bounded batches. */
void expiry_sweep(struct shard *shard, uint64_t now_ms);
/* Leader: lets the log say what its clock says: after the batch that is returned (0: it does already) every key that is
 * gone now is gone by the log. Looks at most at @keys_max keys. */
uint64_t expiry_log(struct shard *shard, uint32_t keys_max);
/* How long ago the key expired that has waited longest to be deleted; 0: there is none. */
uint64_t expiry_lag(const struct shard *shard);
uint64_t expiry_deadline(const struct shard *shard, uint64_t now_ms);

#endif
