/* reclaim.h - lets expired data make room before a write is rejected or a live key is evicted.
 *
 * Expired keys and fields, and the elements of deleted collections, take memory until the leader has deleted them
 * through the log. If that brings usage below a limit, writes wait, and the deletion runs at full speed. The shards
 * of a node share the index limit, so each replica also reports its amount to the others. Data that is locked, or whose
 * deletion makes no progress, does not count. */
#ifndef KV_ENGINE_MEMORY_RECLAIM_H
#define KV_ENGINE_MEMORY_RECLAIM_H

#include "node/engine/eviction_state.h"
#include "storage/format/moment.h"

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
};

/* Leader: true if the index lacks room for @size more bytes, but will have it soon. */
bool reclaim_frees_index(struct shard *shard, uint64_t size);
/* Leader: true if a write that adds @size bytes to the index should wait, instead of being rejected for that or for the
 * budget of the stored @database. */
bool reclaim_frees_room(struct shard *shard, uint8_t database, uint64_t size);
/* Leader, if shard.measures_growth, before a command runs: true if the command was deferred. */
bool reclaim_defers(struct eval *eval);
/* Leader: returns what expired data takes of the exceeded limit @at of eviction, and hastens its deletion. */
uint64_t reclaim_for_limit(struct shard *shard, uint32_t at);
/* Call every 50 ms on each replica. */
void reclaim_tick(struct shard *shard);

#endif
