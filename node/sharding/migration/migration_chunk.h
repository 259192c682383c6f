/* migration_chunk.h - builds the payloads of a migration from applied keys, reading values in the background.
 *
 * A chunk is filled in one event loop iteration and sent before the next one is filled. The target therefore receives
 * the versions of a key in order. */
#ifndef KV_SHARDING_MIGRATION_MIGRATION_CHUNK_H
#define KV_SHARDING_MIGRATION_MIGRATION_CHUNK_H

#include "node/sharding/migration/migration_keys.h"
#include "node/sharding/migration/migration_wire.h"
#include "storage/store_value.h"

#define MIGRATION_CHUNK_READS_MAX 32u

/* Zero-initialized. Must not move while values are being read. */
struct migration_chunk {
    bool is_background; /* During the bulk copy. The catch-up must keep pace with the clients. */
    struct migration_shift shift;
    struct buf bytes;   /* Encoded effects. */
    struct buf history; /* Records of touches_history.h for its keys. */
    uint32_t count;     /* Effects, including those being read. */
    uint64_t size;      /* Their bytes. */
    bool has_failed;    /* A value is unreadable. */
    uint32_t read_count;
    struct migration_read {
        struct store_read read;
        struct effect effect; /* Without key and value. */
    } reads[MIGRATION_CHUNK_READS_MAX];
    struct buf large;      /* An encoded put that is sent in pieces, after `bytes`. */
    uint64_t large_offset; /* Of its next piece. */
};

/* The estimated cost of moving @count keys of @size bytes in total. */
static inline uint64_t migration_chunk_cost(uint64_t count, uint64_t size)
{
    return 64 * count + size / 8;
}

bool migration_chunk_is_full(const struct migration_chunk *chunk);
/* Adds @effect, which has the source's space and times. */
void migration_chunk_add(struct migration_chunk *chunk, struct effect effect);
/* Adds a put of @entry. The chunk must not be full. */
void migration_chunk_add_entry(struct migration_chunk *chunk, struct shard *shard, uint16_t space,
                               const struct keydir_entry *entry);
/* Adds the fencing token counter and the KV.ONCE floor. False: the floor is being read, and nothing was added. */
bool migration_chunk_add_counters(struct migration_chunk *chunk, struct shard *shard);

/* Sets the kind, number and payload of the next request. False while values are being read, or if has_failed is set. */
bool migration_chunk_peek(struct migration_chunk *chunk, struct shard *shard,
                          struct migration_request *request);
/* Removes the payload of that @request and returns its cost. The count is 0 after the last one. */
uint64_t migration_chunk_consume(struct migration_chunk *chunk,
                                 const struct migration_request *request);

/* Resets @chunk. While values are being read, waits for @disk, or returns false if that is NULL. */
bool migration_chunk_close(struct migration_chunk *chunk, struct disk *disk);

#endif
