/* memory.h - keeps a shard within the option memory-limit (docs/internals/decisions/0023-memory-limit.md).
 *
 * Every replica must apply what is committed, so the index is limited before the log, by the leader, for the voter with
 * the least memory. Every writer of the log calls memory_admits() before it adds keys, or memory_promise() if it must
 * be able to add them later. ceiling.h protects a node from its own replicas. Everything else is local and temporary,
 * and may use whatever the heap has left (memory_is_available()). */
#ifndef KV_ENGINE_MEMORY_MEMORY_H
#define KV_ENGINE_MEMORY_MEMORY_H

#include "node/config/config_memory.h"
#include "node/engine/batch/fetch.h"
#include "node/engine/memory/conversion.h"
#include "raft/peer.h"
#include "storage/store_memory.h"

#define MEMORY_SMALL_SIZE (256u * KIB) /* A command may always use this much. */
#define MEMORY_OOM_TEXT                                                                            \
    "OOM the command needs more memory than memory-limit leaves: nothing was changed; retry "      \
    "later, or split it into smaller commands"

struct effect;
struct growth;
struct shard;

/* How much of the index a writer may fill, from the least to the most. */
enum memory_use {
    MEMORY_BULK,           /* A migration or a copy, which fails before clients would. */
    MEMORY_CACHE_BULK,     /* The same, while eviction makes space. */
    MEMORY_WRITE,          /* A command that grows the data. */
    MEMORY_DRAIN,          /* One that also removes something, or that eviction makes space for. */
    MEMORY_STAGED_REMOVAL, /* A removal that is too large for one entry, or a plain pop. */
};

/* Memory that the index will take later. The first two kinds count as its size. The others are upper bounds, so they
 * only reject writes, and cause no eviction. */
enum promise_kind {
    PROMISE_TRANSACTION, /* This leader has admitted it. */
    PROMISE_REBUILD,     /* What the search indexes that are being rebuilt have yet to take. */
    PROMISE_INHERITED,   /* An earlier leader has admitted the transaction. */
    PROMISE_INDEXING,    /* For accepted writes that the search indexes have yet to follow. */
    PROMISE_KINDS,
};

/* The id of the promise to which memory_reserve_for_search() adds. */
#define MEMORY_INDEXING_ID "indexing"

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
    uint64_t
        own_size_max; /* For this shard's index, while another replica of the node has yet to load. */
    struct buf promises; /* Only a leader has those of transactions. */
    uint64_t promised_sizes[PROMISE_KINDS];
    bool is_paused; /* The replica applies no entries (ceiling.h). */
    /* Adds to @growth what @effect may take in the search indexes. NULL: there are none. */
    void (*estimate_search)(struct shard *shard, const struct effect *effect,
                            struct growth *growth);
    bool is_search_stalled; /* One of them waits for eviction. */
    bool
        is_search_paused; /* One of them loads a checkpoint, so writes would wait for it in vain. */
    bool is_defragmenting;
    struct store_defrag defrag;
    uint64_t defrag_ms;              /* No pass starts before this time. */
    uint64_t defrag_index;           /* The applied index when the last pass began. */
    uint64_t peak_size;              /* Of the used index, since it last shrank. */
    uint64_t steady_size, steady_ms; /* The used index has had that size since that time. */
    struct conversions conversions;
};

/* For store_config.tail_size. */
uint64_t memory_tail_size(const struct config *config);
/* The voter @node_id has the lowest memory limit, of @size bytes. */
void memory_set_least(struct shard *shard, uint64_t node_id, uint64_t size);
/* The peer at @place has a memory limit of @size bytes; 0: unknown. */
void memory_set_peer(struct shard *shard, uint32_t place, uint64_t size);
/* What this shard's index takes now. */
uint64_t memory_own_size(const struct shard *shard);
/* The size that counts toward index_size_max: that, the promises, and the other shards. */
uint64_t memory_index_size(const struct shard *shard);
/* That size with the promises that are upper bounds. Writes must fit beside this. */
uint64_t memory_index_bound(const struct shard *shard);
/* The part of that size that belongs to other shards. */
uint64_t memory_other_size(const struct shard *shard);
/* What the other shards leave of max-index-memory, for store_keys_full(); 0: no limit. */
uint64_t memory_keys_limit(const struct shard *shard);
/* The lower one of index_size_max and the option max-index-memory. */
uint64_t memory_index_limit(const struct shard *shard);
bool memory_is_full(const struct shard *shard);
/* True if the leader may add @size bytes to the index for @use. */
bool memory_admits(const struct shard *shard, enum memory_use use, uint64_t size);
/* Holds @size bytes for @id until memory_release(). A transaction or prewrite uses its own id. Only promises of
 * PROMISE_INDEXING add up: any other must be released before it is renewed. */
void memory_promise(struct shard *shard, struct slice id, uint64_t size, enum promise_kind kind);
/* Releases @size bytes of that promise, or all of it with UINT64_MAX. Returns how many there were. */
uint64_t memory_release(struct shard *shard, struct slice id, uint64_t size);
/* What is left of the promise for @id. */
uint64_t memory_promised(const struct shard *shard, struct slice id);
/* Holds @size admitted bytes until the search indexes have followed the open batch. */
void memory_reserve_for_search(struct shard *shard, uint64_t size);
/* The sum of the promises of that kind. */
uint64_t memory_search_reserved(const struct shard *shard);
/* Writes of documents wait while more than this is reserved, so that high estimates do not reject them. */
uint64_t memory_search_window(const struct shard *shard);
/* True if they wait now. Other writes do not: see growth_awaits_indexer(). */
bool memory_throttles_documents(const struct shard *shard);
/* The most that keys and search indexes may take on this node. Its margin absorbs the errors of estimates. */
uint64_t memory_search_limit(const struct shard *shard);
/* What is left of that. */
uint64_t memory_search_room(const struct shard *shard);
/* Drops the promises of transactions. Call when leadership ends. */
void memory_forget_transactions(struct memory *memory);
void memory_close(struct memory *memory);
/* True if writes must wait: those in flight could fill the rest of the index, or hints pile up. */
bool memory_throttles_writes(const struct shard *shard);
/* True if a command, script or transaction may allocate @size more bytes. All of them share this budget. */
bool memory_is_available(const struct shard *shard, uint64_t size);
/* The limits of fetch_value() for the current command. */
struct fetch_limits memory_fetch_limits(const struct shard *shard);

/* Call every 50 ms, after memory_set_least(). Errors as ceiling_tick(). */
enum err memory_tick(struct shard *shard, uint64_t now_ms, char *message);
/* Runs a slice of the defragmentation. Call before commands run. */
void memory_defrag(struct shard *shard, uint64_t now_ms);

#endif
