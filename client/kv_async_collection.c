/* Collection commands of the asynchronous client. */
#include "client/kv_engine_inner.h"

static enum kv_err submit(struct kv_async *async, const struct kv_callback *then, enum kv_verb verb,
                          ...)
{
    struct kv_op *op = kv_op_create(async, KV_OP_VERB);
    va_list arguments;
    if (op == NULL) return KV_ERR_NOMEM;
    op->verb = verb;
    va_start(arguments, verb);
    const enum kv_err err = kv_verb_add(&async->once, &op->batch, verb, arguments);
    va_end(arguments);
    if (err == KV_OK) return kv_op_start(op, then);
    kv_op_discard(op);
    return err;
}

enum kv_err kv_async_read(struct kv_async *async, struct kv_bytes key, uint64_t revision,
                          const struct kv_callback *then)
{
    return submit(async, then, revision > 0 ? KV_DO_READ_AT : KV_DO_READ, key, (int64_t)revision);
}

enum kv_err kv_async_read_at(struct kv_async *async, struct kv_bytes key, const char *token,
                             const struct kv_callback *then)
{
    return submit(async, then, KV_DO_READ_TOKEN, key, kv_text(token != NULL ? token : ""));
}

enum kv_err kv_async_pexpire(struct kv_async *async, struct kv_bytes key, int64_t ttl_ms,
                             const struct kv_callback *then)
{
    return submit(async, then, KV_DO_PEXPIRE, key, ttl_ms);
}

enum kv_err kv_async_hset(struct kv_async *async, struct kv_bytes key,
                          const struct kv_element *fields, size_t count,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HSET, key, fields, count);
}

enum kv_err kv_async_hget(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HGET, key, name);
}

enum kv_err kv_async_hgetall(struct kv_async *async, struct kv_bytes key,
                             const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HGETALL, key);
}

enum kv_err kv_async_hdel(struct kv_async *async, struct kv_bytes key, const struct kv_bytes *names,
                          size_t count, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HDEL, key, names, count);
}

enum kv_err kv_async_hincrby(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                             int64_t by, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HINCRBY, key, name, by);
}

enum kv_err kv_async_hlen(struct kv_async *async, struct kv_bytes key,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_HLEN, key);
}

enum kv_err kv_async_lpush(struct kv_async *async, struct kv_bytes key,
                           const struct kv_bytes *values, size_t count,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LPUSH, key, values, count);
}

enum kv_err kv_async_rpush(struct kv_async *async, struct kv_bytes key,
                           const struct kv_bytes *values, size_t count,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_RPUSH, key, values, count);
}

enum kv_err kv_async_lpop(struct kv_async *async, struct kv_bytes key,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LPOP, key);
}

enum kv_err kv_async_rpop(struct kv_async *async, struct kv_bytes key,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_RPOP, key);
}

enum kv_err kv_async_blpop(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                           int64_t wait_ms, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_BLPOP, keys, count, wait_ms);
}

enum kv_err kv_async_brpop(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                           int64_t wait_ms, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_BRPOP, keys, count, wait_ms);
}

enum kv_err kv_async_lmove(struct kv_async *async, struct kv_bytes source,
                           struct kv_bytes destination, enum kv_end from, enum kv_end to,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LMOVE, source, destination, from, to);
}

enum kv_err kv_async_blmove(struct kv_async *async, struct kv_bytes source,
                            struct kv_bytes destination, enum kv_end from, enum kv_end to,
                            int64_t wait_ms, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_BLMOVE, source, destination, from, to, wait_ms);
}

enum kv_err kv_async_lrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                            int64_t stop, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LRANGE, key, start, stop);
}

enum kv_err kv_async_ltrim(struct kv_async *async, struct kv_bytes key, int64_t start, int64_t stop,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LTRIM, key, start, stop);
}

enum kv_err kv_async_lrem(struct kv_async *async, struct kv_bytes key, int64_t most,
                          struct kv_bytes value, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LREM, key, most, value);
}

enum kv_err kv_async_llen(struct kv_async *async, struct kv_bytes key,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_LLEN, key);
}

enum kv_err kv_async_sadd(struct kv_async *async, struct kv_bytes key, const struct kv_bytes *names,
                          size_t count, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_SADD, key, names, count);
}

enum kv_err kv_async_srem(struct kv_async *async, struct kv_bytes key, const struct kv_bytes *names,
                          size_t count, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_SREM, key, names, count);
}

enum kv_err kv_async_sismember(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                               const struct kv_callback *then)
{
    return submit(async, then, KV_DO_SISMEMBER, key, name);
}

enum kv_err kv_async_smembers(struct kv_async *async, struct kv_bytes key,
                              const struct kv_callback *then)
{
    return submit(async, then, KV_DO_SMEMBERS, key);
}

enum kv_err kv_async_scard(struct kv_async *async, struct kv_bytes key,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_SCARD, key);
}

enum kv_err kv_async_zadd(struct kv_async *async, struct kv_bytes key,
                          const struct kv_element *members, size_t count,
                          const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZADD, key, members, count);
}

enum kv_err kv_async_zrem(struct kv_async *async, struct kv_bytes key, const struct kv_bytes *names,
                          size_t count, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZREM, key, names, count);
}

enum kv_err kv_async_zscore(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                            const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZSCORE, key, name);
}

enum kv_err kv_async_zincrby(struct kv_async *async, struct kv_bytes key, double by,
                             struct kv_bytes name, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZINCRBY, key, by, name);
}

enum kv_err kv_async_zrank(struct kv_async *async, struct kv_bytes key, struct kv_bytes name,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZRANK, key, name);
}

enum kv_err kv_async_zrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                            int64_t stop, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZRANGE, key, start, stop);
}

enum kv_err kv_async_zrevrange(struct kv_async *async, struct kv_bytes key, int64_t start,
                               int64_t stop, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZREVRANGE, key, start, stop);
}

enum kv_err kv_async_zrangebyscore(struct kv_async *async, struct kv_bytes key, double least,
                                   double most, int64_t limit, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZRANGEBYSCORE, key, least, most, limit);
}

enum kv_err kv_async_zpopmin(struct kv_async *async, struct kv_bytes key,
                             const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZPOPMIN, key);
}

enum kv_err kv_async_bzpopmin(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                              int64_t wait_ms, const struct kv_callback *then)
{
    return submit(async, then, KV_DO_BZPOPMIN, keys, count, wait_ms);
}

enum kv_err kv_async_zcard(struct kv_async *async, struct kv_bytes key,
                           const struct kv_callback *then)
{
    return submit(async, then, KV_DO_ZCARD, key);
}
