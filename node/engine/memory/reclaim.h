/* reclaim.h - lets expired data and packing make room before a write is rejected or a live key is evicted.
 *
 * Expired keys and fields, and the elements of deleted collections, take memory until the leader has deleted them
 * through the log. If that brings usage below a limit, writes wait, and the deletion runs at full speed. The shards
 * of a node share the index limit, so each replica also reports its amount to the others. Data that is locked or in an
 * inactive slot, or whose deletion makes no progress, does not count.
 *
 * If that is not enough for the index limit, writes wait in the same way for collections to be packed (packable.h). */
#ifndef KV_ENGINE_MEMORY_RECLAIM_H
#define KV_ENGINE_MEMORY_RECLAIM_H

#include "node/engine/eviction_state.h"
#include "storage/format/moment.h"

#define RECLAIM_STUCK_MS 3000u /* Nobody waits longer for work that makes no progress. */
/* Smaller writes may keep taking the room that a large one waits for, so that one gives up after this time. */
#define RECLAIM_LARGE_WAIT_MS 10000u

struct eval;
struct shard;

/* Zero-initialized. An amount that is too large to measure counts as unlimited. */
struct reclaim {
    uint64_t index;     /* The amounts were measured at this applied index, */
    struct moment time; /* and time. */
    struct eviction_cost expired[SPACE_DATABASES];
    uint64_t garbage_size;    /* Index memory of the elements of deleted collections. */
    uint64_t front, front_ms; /* Identifies what is to be deleted next; when that last changed. */
    uint64_t waited_index, waited_ms; /* When a write last waited for index memory. */
    uint64_t reported_ms;             /* When the other shards were last told an amount. */
    uint64_t packable_ms;             /* When this replica last had something to pack. */
    /* While writes wait for other shards to pack: the lowest size of the index, and when it was reached. */
    uint64_t lowest_size, lowest_ms;
    uint64_t futile_size; /* What those shards reported when such a wait made no progress. */
};

/* Leader: true if the index lacks room for @size more bytes, but will have it soon. */
bool reclaim_frees_index(struct shard *shard, uint64_t size);
/* Leader: true if a write that adds @size bytes to the index should wait, instead of being rejected for that or for the
 * budget of the stored @database. */
bool reclaim_frees_room(struct shard *shard, uint8_t database, uint64_t size);
/* Leader, if shard.measures_growth, before a command runs: true if the command was deferred. */
bool reclaim_defers(struct eval *eval);
/* Leader: returns what can be freed of the exceeded limit @at without eviction, and hastens that. */
uint64_t reclaim_for_limit(struct shard *shard, uint32_t at);
/* Call every 50 ms on each replica. */
void reclaim_tick(struct shard *shard);

#endif
