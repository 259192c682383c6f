/* bloom_key.h - the Bloom filter (bloom.h) at a key.
 *
 * Its stored form is in chunks (string_key.h), so a command reads and logs only those that it probes, and the bits
 * that were never set take no space. The caller is a task (node/engine/jobs/task.h), and any function may pause or end
 * it. A task changes at most one filter, and calls bloom_key_commit() last. */
#ifndef KV_TYPES_BLOOM_KEY_H
#define KV_TYPES_BLOOM_KEY_H

#include "node/types/bloom.h"
#include "node/types/collection.h"
#include "node/types/rdb_sparse.h"

struct bloom_key {
    struct eval *eval;
    struct collection *collection;
    struct string_key *string;
    struct bloom bloom;
};

/* The items that a command has left. A read from disk for the first includes the chunks of some others. */
struct bloom_items {
    const struct slice *next;
    uint32_t count;
};

enum bloom_add {
    BLOOM_ADD_PRESENT,
    BLOOM_ADD_NEW,
    BLOOM_ADD_FULL,      /* It does not scale. */
    BLOOM_ADD_EXHAUSTED, /* The error rate cannot be halved again. */
};

/* NULL if @key does not exist. Another type ends the task with WRONGTYPE. */
struct bloom_key *bloom_key_open(struct eval *eval, struct slice key);
/* Like BF.CARD: the number of items, without a read of chunks. */
uint64_t bloom_key_count(struct eval *eval, struct slice key);
/* Ends the task unless @status is BLOOM_OK. @invalid is the error for BLOOM_INVALID. */
void bloom_key_require(struct eval *eval, enum bloom_status status, const char *invalid);
/* Creates a filter without set bits that replaces @key. Keeps the layers of @bloom. */
struct bloom_key *bloom_key_create(struct eval *eval, struct slice key, const struct bloom *bloom,
                                   uint64_t expiry_ms);

/* These are for the first of the @items. */
bool bloom_key_has(struct bloom_key *filter, struct bloom_items items);
enum bloom_add bloom_key_add(struct bloom_key *filter, struct bloom_items items);

/* ---- the bit arrays as bytes, with the offsets of struct bloom_layer --------------------------- */

/* For a filter that the task has not changed. As string_key_next(), but the offset of @extent counts within @layer. */
bool bloom_key_next(struct bloom_key *filter, const struct bloom_layer *layer,
                    struct rdb_extent *extent);
void bloom_key_reply(struct bloom_key *filter, uint64_t offset, uint64_t size);
/* @bytes must stay valid across a pause. */
void bloom_key_write(struct bloom_key *filter, uint64_t offset, struct slice bytes);
/* Replaces the parameters and counts with those of @later, for which bloom_precedes() holds. Keeps its layers. */
void bloom_key_advance(struct bloom_key *filter, const struct bloom *later);

/* RedisBloom's own commands send no notification, so their @event is EVENT_SILENT. */
void bloom_key_commit(struct bloom_key *filter, enum metadata_event event);

#endif
