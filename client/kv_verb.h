/* kv_verb.h - collection commands and their replies, shared by the synchronous and asynchronous clients. Not installed,
 * not exported. */
#ifndef KV_CLIENT_KV_VERB_H
#define KV_CLIENT_KV_VERB_H

#include <stdarg.h>

#include "client/kv_inner.h"

/* ---- kv_told.c: decoding elements from replies ----------------------------------------------- */

/* The elements most recently returned to the application. They borrow from the replies. */
struct kv_told {
    const struct kv_allocator *allocator;
    struct kv_buffer memory;
    struct kv_collection *collections; /* This array and elements point into memory. */
    struct kv_element *elements;
};
void kv_told_close(struct kv_told *told);

/* These functions return KV_ERR_NOMEM, or KV_ERR_INVALID for a malformed reply. */

/* Decodes elements. @parts has one letter for each part of an element: key, name, value, score, expiry. */
enum kv_err kv_told_elements(struct kv_told *told, const struct kv_reply *reply, const char *parts,
                             struct kv_elements *elements);
/* The position of the type in a row that describes a collection. */
enum kv_row { KV_ROW_RANGE = 3, KV_ROW_HISTORY = 4, KV_ROW_FEED = 6 };
/* Fills one entry of told.collections for each of the @count @rows. */
enum kv_err kv_told_rows(struct kv_told *told, const struct kv_reply *rows, size_t count,
                         enum kv_row at);
/* Decodes the KV.GET reply in @result. May also return KV_ERR_NOT_FOUND or KV_ERR_COMPACTED. */
enum kv_err kv_told_key(struct kv_told *told, struct kv_result *result);

/* ---- kv_verb.c: the table of commands -------------------------------------------------------- */

enum kv_verb {
    KV_DO_READ,
    KV_DO_READ_AT,
    KV_DO_READ_TOKEN,
    KV_DO_PEXPIRE,
    KV_DO_HSET,
    KV_DO_HGET,
    KV_DO_HGETALL,
    KV_DO_HDEL,
    KV_DO_HINCRBY,
    KV_DO_HLEN,
    KV_DO_LPUSH,
    KV_DO_RPUSH,
    KV_DO_LPOP,
    KV_DO_RPOP,
    KV_DO_BLPOP,
    KV_DO_BRPOP,
    KV_DO_LMOVE,
    KV_DO_BLMOVE,
    KV_DO_LRANGE,
    KV_DO_LTRIM,
    KV_DO_LREM,
    KV_DO_LLEN,
    KV_DO_SADD,
    KV_DO_SREM,
    KV_DO_SISMEMBER,
    KV_DO_SMEMBERS,
    KV_DO_SCARD,
    KV_DO_ZADD,
    KV_DO_ZREM,
    KV_DO_ZSCORE,
    KV_DO_ZINCRBY,
    KV_DO_ZRANK,
    KV_DO_ZRANGE,
    KV_DO_ZREVRANGE,
    KV_DO_ZRANGEBYSCORE,
    KV_DO_ZPOPMIN,
    KV_DO_BZPOPMIN,
    KV_DO_ZCARD,
};

/* Adds the command, like kv_once_add(). @arguments are the arguments of the public call. */
enum kv_err kv_verb_add(const struct kv_once *once, struct kv_batch *batch, enum kv_verb verb,
                        va_list arguments);
/* Sets the timeout of a blocking pop to the time left until batch.wait_end_ms. Call before each attempt. */
void kv_verb_update_timeout(struct kv_batch *batch, int64_t now);
/* Fills in @result from its reply. On an error, also fills @message (KV_MESSAGE_SIZE bytes). */
enum kv_err kv_verb_read(struct kv_told *told, enum kv_verb verb, struct kv_result *result,
                         char *message);

#endif
