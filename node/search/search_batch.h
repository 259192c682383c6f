/* search_batch.h - requests the rows for the next keys of an export (search_export.h), and puts them in order.
 *
 * All shards get the same request, and each replies for the keys that it owns at that time. A key for which no shard
 * has replied ends the batch and is requested again, so a migration or an outage skips none.
 *
 *   request   u8 RESP version   u32 size at which a reply ends   u64 number of the first key   keys
 *   keys      a part of the final list (search_keys.h), from the block of that key on
 *   reply     for each key, in order: u64 its number   its sized row in RESP, which is empty if it has none any more */
#ifndef KV_SEARCH_SEARCH_BATCH_H
#define KV_SEARCH_SEARCH_BATCH_H

#include "node/search/pair_list.h"

#define SEARCH_BATCH_SIZE (4u * MIB) /* A batch ends with the row that reaches this. */
#define SEARCH_BATCH_KEYS_MAX 4096u  /* In one request. */

struct shard;

struct search_batch_keys {
    struct slice list;
    uint64_t count;
    struct pair_position next; /* The first key without a row. */
};

struct search_batch_request {
    uint8_t protocol;
    uint64_t size_max;
    uint64_t first_number;
    struct slice keys;
};

/* SEARCH_BATCH_SIZE, or less if the replies of @shard are small. */
uint64_t search_batch_size(const struct shard *shard);

/* Appends the request for up to @count_max keys, whose rows @shard_count shards are to send to @shard. */
void search_batch_put_request(const struct shard *shard, const struct search_batch_keys *keys,
                              uint64_t count_max, uint32_t shard_count, int protocol,
                              struct buf *out);
/* False if @bytes are malformed. @request borrows from them. */
bool search_batch_read_request(struct slice bytes, struct search_batch_request *request);
/* The caller appends the row between these two calls. The first returns the offset that the second takes. */
uint64_t search_batch_begin_row(uint64_t number, struct buf *out);
void search_batch_end_row(uint64_t begin, struct buf *out);

/* Appends the rows of up to @count_max keys from the @replies to @rows, advances keys.next, and returns the number of
 * rows. Keys before keys.next are ignored. A reply counts only up to where it is malformed. */
uint64_t search_batch_take(const struct shard *shard, struct search_batch_keys *keys,
                           uint64_t count_max, const struct slice *replies, uint32_t reply_count,
                           struct buf *rows);

#endif
