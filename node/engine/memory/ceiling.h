/* ceiling.h - keeps the indexes of a node's replicas, together, below what its memory can hold.
 *
 * Leaders limit what enters the log (memory.h). That does not protect a node which gets another replica, has its limit
 * lowered, or replays the logs of several shards out of step. So each replica reserves its share of the free memory
 * before it loads or applies anything:
 *
 *   waiting   It has run ahead of a replica that is catching up, and whose keys it may have replaced.
 *   stuck     The node has reached its ceiling.
 *   stopped   Core 0 has ended it to free its memory (node/sharding/control/control_replicas.c), or it could not start.
 *
 * A waiting or stuck replica is paused: it still stores entries and votes, but applies none. A joining replica has the
 * lowest ceiling, so it is stuck first. */
#ifndef KV_ENGINE_MEMORY_CEILING_H
#define KV_ENGINE_MEMORY_CEILING_H

#include "node/config/config.h"
#include "node/engine/memory/packable.h"
#include "node/metadata/map/shard_map.h"
#include "storage/store_memory.h"

struct core;
struct shard;

enum ceiling_pause { CEILING_APPLYING, CEILING_WAITING, CEILING_STUCK };

enum ceiling_stop {
    CEILING_NOT_STOPPED,
    CEILING_OUTGROWN,     /* It was running, so it could load again and vote. */
    CEILING_TOO_BIG,      /* Its index could not be loaded. */
    CEILING_NO_RESOURCES, /* Threads or file descriptors. */
};

#define CEILING_STARTING UINT64_MAX /* The lag of a replica that has not loaded its index yet. */

struct ceiling_replica {
    /* Written by the replica's core while it runs, and otherwise by core 0. */
    _Atomic uint64_t lag_ms; /* While it catches up: higher if its state is older. Otherwise 0. */
    _Atomic uint64_t uncounted_size;   /* See ceiling_note_uncounted(). */
    _Atomic uint64_t reclaimable_size; /* See ceiling_note_reclaimable(). */
    _Atomic uint64_t packable_sizes[PACKABLE_SCOPES];
    _Atomic bool is_voter;
    _Atomic uint8_t pause; /* enum ceiling_pause */
    /* Written by whoever stops it. */
    _Atomic uint8_t stop;         /* enum ceiling_stop */
    _Atomic uint64_t needed_size; /* What its index takes at least. */
    _Atomic uint64_t retry_size;  /* The free memory with which another start is worthwhile. */
    uint64_t stopped_ms;          /* When core 0 noticed the stop; 0: not yet. */

    /* Private to the replica's core. */
    uint64_t apply_size;            /* See replica_config.index_size_max. */
    uint64_t granted_size;          /* The same, if it need not wait for another replica. */
    uint64_t in_step_size;          /* Its index when it was last not ahead of another replica. */
    uint64_t progress, progress_ms; /* Changes when it applies or receives anything; and when. */
    bool is_behind;
    uint64_t peak_size; /* Of its index, since it last sealed a segment early. */
    uint64_t transfer_ms;
    uint32_t transfer_count;
};

/* Shared by the cores of a node. The host provides it, zero-initialized. */
struct ceiling {
    _Atomic uint64_t sizes[SHARDS_MAX]; /* Of each index, also while it loads. */
    struct ceiling_replica replicas[SHARDS_MAX];
    _Atomic uint8_t victim; /* The replica that core 0 is about to stop; 0: none. */
    uint64_t victim_ms;     /* Since when. */
    uint64_t look_ms;       /* The next check by core 0. */
};

/* ---- the replica's core ---------------------------------------------------------------------- */

/* Call before each attempt to open the store, and pass it the result. */
struct store_startup ceiling_begin_load(struct shard *shard);
/* Takes the result @err of that attempt. Returns ERR_AGAIN if shard 0 has stopped another replica to make space for
 * itself; otherwise @err, with @message for ERR_TOO_BIG. */
enum err ceiling_end_load(struct shard *shard, const struct store_startup *startup, enum err err,
                          char *message);
/* For replica_config.index_size_max. */
const uint64_t *ceiling_apply_size(const struct shard *shard);
/* Call every 50 ms. ERR_TOO_BIG: shard 0 does not fit, and neither a pause nor a stop would help. */
enum err ceiling_tick(struct shard *shard, char *message);
/* Reports the @size that this replica's search indexes take beyond what counts. Returns the sum for the node. */
uint64_t ceiling_note_uncounted(const struct shard *shard, uint64_t size);
/* Reports the @size of index memory that this replica is about to free (reclaim.h). */
void ceiling_note_reclaimable(const struct shard *shard, uint64_t size);
/* The sum of what the node's other replicas have reported. */
uint64_t ceiling_other_reclaimable(const struct shard *shard);
/* The same for packable_size(). */
void ceiling_note_packable(const struct shard *shard, enum packable_scope scope, uint64_t size);
uint64_t ceiling_other_packable(const struct shard *shard, enum packable_scope scope);
/* True if the replica is paused or about to be stopped, so that nobody should count on it. */
bool ceiling_holds_back(const struct shard *shard);
/* True if the replica has failed in a way that must not end the process. */
bool ceiling_is_stopped(const struct shard *shard);

/* ---- core 0 and the host --------------------------------------------------------------------- */

/* Call before replica @id is started. */
void ceiling_expect(struct ceiling *ceiling, uint32_t id);
/* Call when the core of replica @id has ended, or waits without an index. */
void ceiling_release(struct ceiling *ceiling, uint32_t id);
uint64_t ceiling_total_size(const struct ceiling *ceiling);
/* True if the indexes exceed even the heap, because the limit was lowered. */
bool ceiling_is_exceeded(const struct core *core);
/* True if a replica is loading or catching up, and may therefore still free memory. */
bool ceiling_is_settling(const struct ceiling *ceiling);
/* The opposite, also for a host that sets no limit. */
bool ceiling_is_settled(const struct core *core);
/* What the indexes of the other replicas of this node take, without what they have promised. */
uint64_t ceiling_other_size(const struct shard *shard);
/* Of the running replicas in the bit mask @candidates, the largest one that does not vote, or else the largest one.
 * 0: none. */
uint8_t ceiling_choose_victim(const struct ceiling *ceiling, uint64_t candidates);
/* Stops the running replica @id; see net.shard_stop. */
void ceiling_stop(struct core *core, uint8_t id);
/* True while a replica that was stopped still holds its memory. */
bool ceiling_is_stopping(const struct core *core);
/* True if enough memory has been freed or added since replica @id was stopped. */
bool ceiling_may_retry(const struct core *core, uint32_t id);
/* If replica @id is paused or stopped, writes why and what to do, and returns true. */
bool ceiling_describe(const struct core *core, uint32_t id, char *text, uint64_t size);

#endif
