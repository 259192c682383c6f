/* Collection commands of the synchronous client. */
#include "client/kv_handle.h"

static struct kv_result run(struct kv *kv, enum kv_verb verb, ...)
{
    struct kv_op *op = &kv->op;
    struct kv_result result = {.value = {.ttl_ms = -1}};
    va_list arguments;
    kv_batch_clear(&op->batch);
    va_start(arguments, verb);
    const enum kv_err added = kv_verb_add(&kv->async->once, &op->batch, verb, arguments);
    va_end(arguments);
    result.err = kv_run(kv, added, &result.reply);
    if (result.err != KV_OK) return result;
    result.err = kv_verb_read(&kv->async->told, verb, &result, kv->message);
    return result;
}

static enum kv_err return_integer(struct kv_result result, int64_t *number)
{
    if (number != NULL) *number = result.integer;
    return result.err;
}

static enum kv_err return_element(struct kv_result result, struct kv_element *element)
{
    const struct kv_element none = {.score = 0};
    if (element != NULL) *element = result.elements.count > 0 ? result.elements.items[0] : none;
    return result.err;
}

static enum kv_err return_elements(struct kv_result result, struct kv_elements *elements)
{
    if (elements != NULL) *elements = result.elements;
    return result.err;
}

static enum kv_err give_key(struct kv_result result, struct kv_value *value,
                            struct kv_collection *collection)
{
    const struct kv_collection none = {.count = 0};
    if (value != NULL) *value = result.value;
    if (collection != NULL) *collection = result.collections != NULL ? *result.collections : none;
    return result.err;
}

enum kv_err kv_read(struct kv *kv, struct kv_bytes key, uint64_t revision, struct kv_value *value,
                    struct kv_collection *collection)
{
    return give_key(run(kv, revision > 0 ? KV_DO_READ_AT : KV_DO_READ, key, (int64_t)revision),
                    value, collection);
}

enum kv_err kv_read_at(struct kv *kv, struct kv_bytes key, const char *token,
                       struct kv_value *value, struct kv_collection *collection)
{
    return give_key(run(kv, KV_DO_READ_TOKEN, key, kv_text(token != NULL ? token : "")), value,
                    collection);
}

enum kv_err kv_history_collection(struct kv *kv, const struct kv_reply *row,
                                  struct kv_collection *collection)
{
    struct kv_told *told = &kv->async->told;
    const enum kv_err err = kv_told_rows(told, row, 1, KV_ROW_HISTORY);
    if (err == KV_ERR_NOMEM) return kv_say(kv, err, "no memory for the elements");
    if (err != KV_OK) return kv_strange(kv, true);
    if (collection != NULL) *collection = told->collections[0];
    return KV_OK;
}

enum kv_err kv_pexpire(struct kv *kv, struct kv_bytes key, int64_t ttl_ms)
{
    return run(kv, KV_DO_PEXPIRE, key, ttl_ms).err;
}

enum kv_err kv_hset(struct kv *kv, struct kv_bytes key, const struct kv_element *fields,
                    size_t count, int64_t *added)
{
    return return_integer(run(kv, KV_DO_HSET, key, fields, count), added);
}

enum kv_err kv_hget(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                    struct kv_element *field)
{
    return return_element(run(kv, KV_DO_HGET, key, name), field);
}

enum kv_err kv_hgetall(struct kv *kv, struct kv_bytes key, struct kv_elements *fields)
{
    return return_elements(run(kv, KV_DO_HGETALL, key), fields);
}

enum kv_err kv_hdel(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names, size_t count,
                    int64_t *removed)
{
    return return_integer(run(kv, KV_DO_HDEL, key, names, count), removed);
}

enum kv_err kv_hincrby(struct kv *kv, struct kv_bytes key, struct kv_bytes name, int64_t by,
                       int64_t *sum)
{
    return return_integer(run(kv, KV_DO_HINCRBY, key, name, by), sum);
}

enum kv_err kv_hlen(struct kv *kv, struct kv_bytes key, int64_t *count)
{
    return return_integer(run(kv, KV_DO_HLEN, key), count);
}

enum kv_err kv_lpush(struct kv *kv, struct kv_bytes key, const struct kv_bytes *values,
                     size_t count, int64_t *length)
{
    return return_integer(run(kv, KV_DO_LPUSH, key, values, count), length);
}

enum kv_err kv_rpush(struct kv *kv, struct kv_bytes key, const struct kv_bytes *values,
                     size_t count, int64_t *length)
{
    return return_integer(run(kv, KV_DO_RPUSH, key, values, count), length);
}

enum kv_err kv_lpop(struct kv *kv, struct kv_bytes key, struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_LPOP, key), taken);
}

enum kv_err kv_rpop(struct kv *kv, struct kv_bytes key, struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_RPOP, key), taken);
}

enum kv_err kv_blpop(struct kv *kv, const struct kv_bytes *keys, size_t count, int64_t wait_ms,
                     struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_BLPOP, keys, count, wait_ms), taken);
}

enum kv_err kv_brpop(struct kv *kv, const struct kv_bytes *keys, size_t count, int64_t wait_ms,
                     struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_BRPOP, keys, count, wait_ms), taken);
}

enum kv_err kv_lmove(struct kv *kv, struct kv_bytes source, struct kv_bytes destination,
                     enum kv_end from, enum kv_end to, struct kv_element *moved)
{
    return return_element(run(kv, KV_DO_LMOVE, source, destination, from, to), moved);
}

enum kv_err kv_blmove(struct kv *kv, struct kv_bytes source, struct kv_bytes destination,
                      enum kv_end from, enum kv_end to, int64_t wait_ms, struct kv_element *moved)
{
    return return_element(run(kv, KV_DO_BLMOVE, source, destination, from, to, wait_ms), moved);
}

enum kv_err kv_lrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                      struct kv_elements *values)
{
    return return_elements(run(kv, KV_DO_LRANGE, key, start, stop), values);
}

enum kv_err kv_ltrim(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop)
{
    return run(kv, KV_DO_LTRIM, key, start, stop).err;
}

enum kv_err kv_lrem(struct kv *kv, struct kv_bytes key, int64_t most, struct kv_bytes value,
                    int64_t *removed)
{
    return return_integer(run(kv, KV_DO_LREM, key, most, value), removed);
}

enum kv_err kv_llen(struct kv *kv, struct kv_bytes key, int64_t *length)
{
    return return_integer(run(kv, KV_DO_LLEN, key), length);
}

enum kv_err kv_sadd(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names, size_t count,
                    int64_t *changed)
{
    return return_integer(run(kv, KV_DO_SADD, key, names, count), changed);
}

enum kv_err kv_srem(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names, size_t count,
                    int64_t *changed)
{
    return return_integer(run(kv, KV_DO_SREM, key, names, count), changed);
}

enum kv_err kv_sismember(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                         int64_t *is_member)
{
    return return_integer(run(kv, KV_DO_SISMEMBER, key, name), is_member);
}

enum kv_err kv_smembers(struct kv *kv, struct kv_bytes key, struct kv_elements *members)
{
    return return_elements(run(kv, KV_DO_SMEMBERS, key), members);
}

enum kv_err kv_scard(struct kv *kv, struct kv_bytes key, int64_t *count)
{
    return return_integer(run(kv, KV_DO_SCARD, key), count);
}

enum kv_err kv_zadd(struct kv *kv, struct kv_bytes key, const struct kv_element *members,
                    size_t count, int64_t *added)
{
    return return_integer(run(kv, KV_DO_ZADD, key, members, count), added);
}

enum kv_err kv_zrem(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names, size_t count,
                    int64_t *removed)
{
    return return_integer(run(kv, KV_DO_ZREM, key, names, count), removed);
}

enum kv_err kv_zscore(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                      struct kv_element *member)
{
    return return_element(run(kv, KV_DO_ZSCORE, key, name), member);
}

enum kv_err kv_zincrby(struct kv *kv, struct kv_bytes key, double by, struct kv_bytes name,
                       struct kv_element *member)
{
    return return_element(run(kv, KV_DO_ZINCRBY, key, by, name), member);
}

enum kv_err kv_zrank(struct kv *kv, struct kv_bytes key, struct kv_bytes name, int64_t *rank)
{
    return return_integer(run(kv, KV_DO_ZRANK, key, name), rank);
}

enum kv_err kv_zrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                      struct kv_elements *members)
{
    return return_elements(run(kv, KV_DO_ZRANGE, key, start, stop), members);
}

enum kv_err kv_zrevrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                         struct kv_elements *members)
{
    return return_elements(run(kv, KV_DO_ZREVRANGE, key, start, stop), members);
}

enum kv_err kv_zrangebyscore(struct kv *kv, struct kv_bytes key, double least, double most,
                             int64_t limit, struct kv_elements *members)
{
    return return_elements(run(kv, KV_DO_ZRANGEBYSCORE, key, least, most, limit), members);
}

enum kv_err kv_zpopmin(struct kv *kv, struct kv_bytes key, struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_ZPOPMIN, key), taken);
}

enum kv_err kv_bzpopmin(struct kv *kv, const struct kv_bytes *keys, size_t count, int64_t wait_ms,
                        struct kv_element *taken)
{
    return return_element(run(kv, KV_DO_BZPOPMIN, keys, count, wait_ms), taken);
}

enum kv_err kv_zcard(struct kv *kv, struct kv_bytes key, int64_t *count)
{
    return return_integer(run(kv, KV_DO_ZCARD, key), count);
}
