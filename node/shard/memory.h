/* memory.h - keeps a shard within the option memory-limit (docs/internals/decisions/0023-memory-limit.md).
 *
 * Every replica must apply what is committed, so the index is limited before the log, by the leader, for the voter with
 * the least memory (growth.h). Everything else is local and temporary, and may use whatever the heap has left. */
#ifndef KV_SHARD_MEMORY_H
#define KV_SHARD_MEMORY_H

#include "node/batch/fetch.h"
#include "node/setup/config_memory.h"
#include "raft/peer.h"
#include "storage/store_memory.h"

#define MEMORY_SMALL_SIZE (256u * KIB) /* A command may always use this much. */
#define MEMORY_OOM_TEXT                                                                            \
    "OOM the command needs more memory than memory-limit leaves: nothing was changed; retry "      \
    "later, or split it into smaller commands"

struct shard;

struct memory {
    uint64_t least_size;     /* The lowest config_usable_memory() among the voters. */
    uint64_t least_id;       /* The voter that has it. */
    uint64_t index_size_max; /* config_index_limit() of that limit. */
    /* Beyond index_size_max, for consumers that write while they drain a queue. */
    uint64_t reserve_size;
    uint64_t slack_size; /* Fragmentation that does not count toward index_size_max. */
    /* From this size of the index on, the growth of each command is measured. */
    uint64_t watch_size;
    uint64_t value_size_max; /* Stands in for the max-value of a voter that has much less memory. */
    /* What other shards take of index_size_max, on the fullest remote voter. */
    uint64_t other_size;
    uint64_t other_size_max;   /* The largest config.other_index_size among the remote voters. */
    uint64_t inflight_size;    /* This shard's part of max-inflight. */
    uint64_t log_buffer_size;  /* replica_config.buffer_size */
    uint64_t reply_extra_size; /* By this much a reply may exceed output-limit. */
    uint64_t peer_reply_sizes[PEERS_MAX]; /* The largest reply for a smaller peer; else 0. */
    bool is_defragmenting;
    struct store_defrag defrag;
    uint64_t defrag_ms;    /* No pass starts before this time. */
    uint64_t defrag_index; /* The applied index when the last pass began. */
};

/* For store_config.tail_size. */
uint64_t memory_tail_size(const struct config *config);
/* The voter @node_id has the lowest memory limit, of @size bytes. */
void memory_set_least(struct shard *shard, uint64_t node_id, uint64_t size);
/* The peer at @place has a memory limit of @size bytes; 0: unknown. */
void memory_set_peer(struct shard *shard, uint32_t place, uint64_t size);
/* The size of the index as it counts toward index_size_max. */
uint64_t memory_index_size(const struct shard *shard);
/* The part of that size that belongs to other shards. */
uint64_t memory_other_size(const struct shard *shard);
/* What the other shards leave of max-index-memory, for store_keys_full(); 0: no limit. */
uint64_t memory_keys_limit(const struct shard *shard);
/* The lower one of index_size_max and the option max-index-memory. */
uint64_t memory_index_limit(const struct shard *shard);
bool memory_is_full(const struct shard *shard);
/* True if writes must wait: those in flight could fill the rest of the index, or hints pile up. */
bool memory_throttles_writes(const struct shard *shard);
/* True if a command, script or transaction may allocate @size more bytes. All of them share this budget. */
bool memory_is_available(const struct shard *shard, uint64_t size);
/* The limits of fetch_value() for the current command. */
struct fetch_limits memory_fetch_limits(const struct shard *shard);

/* Call every 50 ms, after memory_set_least(). ERR_TOO_BIG: the index no longer fits in this node. */
enum err memory_tick(struct shard *shard, uint64_t now_ms, char *message);
/* Runs a slice of the defragmentation. Call before commands run. */
void memory_defrag(struct shard *shard, uint64_t now_ms);
/* The most that the index may take in this node, at startup or later, before the node gives up. */
uint64_t memory_index_ceiling(const struct config *config);
/* Writes to @message how much memory an index of @index_size bytes needs, and returns ERR_TOO_BIG. */
enum err memory_explain(const struct config *config, uint64_t index_size, char *message);

#endif
