/* kv_async_collection.h - libkvclient: the calls of kv_collection.h for a program with an event loop. client/kv.h
 * includes this header.
 *
 * A numeric reply is returned in the result's integer field, and one or more elements in its elements field.
 *
 * A blocking pop uses a dedicated connection, even when kv_async_command() or a batch starts it, so other operations
 * can overtake it. The next blocking pop reuses the connection. Cancelling a pop closes the connection, so that no
 * element is popped later. */
#ifndef KV_CLIENT_KV_ASYNC_COLLECTION_H
#define KV_CLIENT_KV_ASYNC_COLLECTION_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* Keys of any type. A read sets the result's value and one entry of its collections. */
KV_API enum kv_err kv_async_read(struct kv_async *async, struct kv_bytes key, uint64_t revision,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_read_at(struct kv_async *async, struct kv_bytes key, const char *token,
                                    const struct kv_callback *then);
KV_API enum kv_err kv_async_pexpire(struct kv_async *async, struct kv_bytes key, int64_t ttl_ms,
                                    const struct kv_callback *then);

/* Hashes. */
KV_API enum kv_err kv_async_hset(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_element *fields, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_hget(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_hgetall(struct kv_async *async, struct kv_bytes key,
                                    const struct kv_callback *then);
KV_API enum kv_err kv_async_hdel(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_bytes *names, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_hincrby(struct kv_async *async, struct kv_bytes key,
                                    struct kv_bytes name, int64_t by,
                                    const struct kv_callback *then);
KV_API enum kv_err kv_async_hlen(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_callback *then);

/* Lists. */
KV_API enum kv_err kv_async_lpush(struct kv_async *async, struct kv_bytes key,
                                  const struct kv_bytes *values, size_t count,
                                  const struct kv_callback *then);
KV_API enum kv_err kv_async_rpush(struct kv_async *async, struct kv_bytes key,
                                  const struct kv_bytes *values, size_t count,
                                  const struct kv_callback *then);
KV_API enum kv_err kv_async_lpop(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_rpop(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_blpop(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                                  int64_t wait_ms, const struct kv_callback *then);
KV_API enum kv_err kv_async_brpop(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                                  int64_t wait_ms, const struct kv_callback *then);
KV_API enum kv_err kv_async_lmove(struct kv_async *async, struct kv_bytes source,
                                  struct kv_bytes destination, enum kv_end from, enum kv_end to,
                                  const struct kv_callback *then);
KV_API enum kv_err kv_async_blmove(struct kv_async *async, struct kv_bytes source,
                                   struct kv_bytes destination, enum kv_end from, enum kv_end to,
                                   int64_t wait_ms, const struct kv_callback *then);
KV_API enum kv_err kv_async_lrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                                   int64_t stop, const struct kv_callback *then);
KV_API enum kv_err kv_async_ltrim(struct kv_async *async, struct kv_bytes key, int64_t start,
                                  int64_t stop, const struct kv_callback *then);
KV_API enum kv_err kv_async_lrem(struct kv_async *async, struct kv_bytes key, int64_t most,
                                 struct kv_bytes value, const struct kv_callback *then);
KV_API enum kv_err kv_async_llen(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_callback *then);

/* Sets. */
KV_API enum kv_err kv_async_sadd(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_bytes *names, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_srem(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_bytes *names, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_sismember(struct kv_async *async, struct kv_bytes key,
                                      struct kv_bytes name, const struct kv_callback *then);
KV_API enum kv_err kv_async_smembers(struct kv_async *async, struct kv_bytes key,
                                     const struct kv_callback *then);
KV_API enum kv_err kv_async_scard(struct kv_async *async, struct kv_bytes key,
                                  const struct kv_callback *then);

/* Sorted sets. */
KV_API enum kv_err kv_async_zadd(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_element *members, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_zrem(struct kv_async *async, struct kv_bytes key,
                                 const struct kv_bytes *names, size_t count,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_zscore(struct kv_async *async, struct kv_bytes key,
                                   struct kv_bytes name, const struct kv_callback *then);
KV_API enum kv_err kv_async_zincrby(struct kv_async *async, struct kv_bytes key, double by,
                                    struct kv_bytes name, const struct kv_callback *then);
KV_API enum kv_err kv_async_zrank(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                                  const struct kv_callback *then);
KV_API enum kv_err kv_async_zrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                                   int64_t stop, const struct kv_callback *then);
KV_API enum kv_err kv_async_zrevrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                                      int64_t stop, const struct kv_callback *then);
KV_API enum kv_err kv_async_zrangebyscore(struct kv_async *async, struct kv_bytes key, double least,
                                          double most, int64_t limit,
                                          const struct kv_callback *then);
KV_API enum kv_err kv_async_zpopmin(struct kv_async *async, struct kv_bytes key,
                                    const struct kv_callback *then);
KV_API enum kv_err kv_async_bzpopmin(struct kv_async *async, const struct kv_bytes *keys,
                                     size_t count, int64_t wait_ms, const struct kv_callback *then);
KV_API enum kv_err kv_async_zcard(struct kv_async *async, struct kv_bytes key,
                                  const struct kv_callback *then);

#ifdef __cplusplus
}
#endif

#endif
