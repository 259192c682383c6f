/* kv_collection.h - libkvclient: hashes, lists, sets and sorted sets. client/kv.h includes this header.
 *
 *     struct kv_element job;
 *     enum kv_err err = kv_blmove(kv, kv_text("jobs"), kv_text("taken"), KV_LEFT, KV_RIGHT, 30000, &job);
 *     if (err == KV_OK) work(job.value);
 *     if (err == KV_OK) err = kv_lrem(kv, kv_text("taken"), 1, job.value, NULL);
 *
 * The calls have the names and argument order of the Redis commands; use kv_command() for all other commands. A missing
 * key is an empty collection. A key of another type gives KV_ERR_FAILED. Every result pointer may be NULL. Retries and
 * limits are as described in kv.h; its limit on the items of a reply allows at least a million elements. With
 * options.once, a non-blocking pop of more than 16 KiB fails with KV_ERR_FAILED and leaves the element in place.
 *
 * Blocking calls. A call with @wait_ms waits that long for an element (0: no wait; INT64_MAX: forever), then returns
 * KV_ERR_NOT_FOUND. Its deadline is extended by @wait_ms. options.once does not cover blocking calls, so after
 * KV_ERR_UNKNOWN an element may have been popped; kv_blmove() keeps that element in the destination list. A blocking
 * pop sent with kv_command() has the usual deadline. */
#ifndef KV_CLIENT_KV_COLLECTION_H
#define KV_CLIENT_KV_COLLECTION_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

enum kv_key_type {
    KV_KEY_STRING,
    KV_KEY_LIST,
    KV_KEY_SET,
    KV_KEY_ZSET,
    KV_KEY_HASH,
    KV_KEY_STREAM,
    KV_KEY_JSON, /* Not a collection: the kv_value has the document's text. */
    KV_KEY_BLOOM /* A Bloom filter. Its value is empty, and the count of a row is that of its items. */
};
enum kv_end { KV_LEFT, KV_RIGHT };

/* Fields that the type lacks, or that the call does not return, are zero. */
struct kv_element {
    struct kv_bytes name;  /* field or member name */
    struct kv_bytes value; /* field value, list value, or sorted set score as text */
    double score;
    int64_t expiry_ms;   /* In a kv_collection: the Unix time at which a field expires; 0: never. */
    struct kv_bytes key; /* the key that a blocking pop popped from */
};

struct kv_elements {
    const struct kv_element *items;
    size_t count;
};

/* ---- any key --------------------------------------------------------------------------------- */

enum kv_extent {
    KV_UNTOLD,  /* No elements are included; kv_read() at this revision returns them. */
    KV_WHOLE,   /* Empty the key, then apply the elements in order. */
    KV_CHANGES, /* Apply the elements to the key's previous contents. */
};

/* The collection data that a read, scan, feed or history returns in addition to the kv_value, which is empty for a
 * collection. All zero for a string; only the type is set for a JSON document. An element whose value.data is NULL was
 * removed. List elements are named by positions, which sort bytewise in list order. Stream entries are named by their
 * ids, and each value is a RESP array of the entry's fields and values.
 *
 * A string with a count is omitted from a scan, feed or history because it is too long, such as a bitmap beyond the
 * option max-value. The count is then its size in bytes, and the kv_value has none of them. */
struct kv_collection {
    enum kv_key_type type;
    enum kv_extent extent;
    uint64_t count; /* total number of elements */
    /* Events that changed the key, such as "lpush"; unused slots are NULL. */
    const char *events[2];
    struct kv_elements elements;
};

/* Returns the name that TYPE uses: "string", "list", "set", "zset", "hash", "stream", "ReJSON-RL" or "MBbloom--";
 * never NULL. */
KV_API const char *kv_key_type_name(enum kv_key_type type);
/* Like kv_get(), but reads a key of any type with all its elements, as of @revision (0: now).
 * KV_ERR_NOT_FOUND: the key did not exist then. KV_ERR_COMPACTED: the revision is no longer retained. */
KV_API enum kv_err kv_read(struct kv *kv, struct kv_bytes key, uint64_t revision,
                           struct kv_value *value, struct kv_collection *collection);
/* Like kv_read(), as of the revision token @token. */
KV_API enum kv_err kv_read_at(struct kv *kv, struct kv_bytes key, const char *token,
                              struct kv_value *value, struct kv_collection *collection);
/* Returns the type and count of the key that kv_scan_next() returned last; all zero with keys_only. */
KV_API const struct kv_collection *kv_scan_collection(const struct kv_scan *scan);
/* A split database has no revision for all keys. Its scans and feeds report this number, which nodes reject, and an
 * opaque text to use instead: a revision token. */
#define KV_REVISION_SPLIT ((uint64_t)INT64_MAX)
/* Returns the revision at which the scan reads. Valid once the scan has returned a key. */
KV_API uint64_t kv_scan_revision(const struct kv_scan *scan);
/* Returns the scan's revision token, which is valid as long as the scan. NULL if the scan has an integer revision, or
 * no revision yet. */
KV_API const char *kv_scan_token(const struct kv_scan *scan);
/* Decodes a @row of the reply to KV.HISTORY. The reply stays valid. */
KV_API enum kv_err kv_history_collection(struct kv *kv, const struct kv_reply *row,
                                         struct kv_collection *collection);
/* Makes @key expire in @ttl_ms; 0 or less deletes it. KV_ERR_NOT_FOUND: the key does not exist. */
KV_API enum kv_err kv_pexpire(struct kv *kv, struct kv_bytes key, int64_t ttl_ms);

/* ---- hashes ---------------------------------------------------------------------------------- */

/* Sets @count fields, each with a name and a value. *@added is the number of new fields. */
KV_API enum kv_err kv_hset(struct kv *kv, struct kv_bytes key, const struct kv_element *fields,
                           size_t count, int64_t *added);
/* Returns the value of a field, or KV_ERR_NOT_FOUND. */
KV_API enum kv_err kv_hget(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                           struct kv_element *field);
/* Returns all fields with their values. */
KV_API enum kv_err kv_hgetall(struct kv *kv, struct kv_bytes key, struct kv_elements *fields);
/* Removes fields. *@removed is the number of fields that existed. */
KV_API enum kv_err kv_hdel(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names,
                           size_t count, int64_t *removed);
/* Like kv_incr(), for a field. */
KV_API enum kv_err kv_hincrby(struct kv *kv, struct kv_bytes key, struct kv_bytes name, int64_t by,
                              int64_t *sum);
/* Returns the number of fields. */
KV_API enum kv_err kv_hlen(struct kv *kv, struct kv_bytes key, int64_t *count);

/* ---- lists ----------------------------------------------------------------------------------- */

/* Push values at the left end (the head) or the right end. *@length is the new length of the list. */
KV_API enum kv_err kv_lpush(struct kv *kv, struct kv_bytes key, const struct kv_bytes *values,
                            size_t count, int64_t *length);
KV_API enum kv_err kv_rpush(struct kv *kv, struct kv_bytes key, const struct kv_bytes *values,
                            size_t count, int64_t *length);
/* Pop a value from the left or right end, or return KV_ERR_NOT_FOUND. */
KV_API enum kv_err kv_lpop(struct kv *kv, struct kv_bytes key, struct kv_element *taken);
KV_API enum kv_err kv_rpop(struct kv *kv, struct kv_bytes key, struct kv_element *taken);
/* Pop from the first non-empty list among @keys, waiting up to @wait_ms. taken->key names that list. */
KV_API enum kv_err kv_blpop(struct kv *kv, const struct kv_bytes *keys, size_t count,
                            int64_t wait_ms, struct kv_element *taken);
KV_API enum kv_err kv_brpop(struct kv *kv, const struct kv_bytes *keys, size_t count,
                            int64_t wait_ms, struct kv_element *taken);
/* Atomically pop a value and push it onto another list, or return KV_ERR_NOT_FOUND. */
KV_API enum kv_err kv_lmove(struct kv *kv, struct kv_bytes source, struct kv_bytes destination,
                            enum kv_end from, enum kv_end to, struct kv_element *moved);
KV_API enum kv_err kv_blmove(struct kv *kv, struct kv_bytes source, struct kv_bytes destination,
                             enum kv_end from, enum kv_end to, int64_t wait_ms,
                             struct kv_element *moved);
/* Returns the values from @start to @stop, inclusive. Index 0 is the first value, -1 the last. */
KV_API enum kv_err kv_lrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                             struct kv_elements *values);
/* Keeps only the values from @start to @stop. */
KV_API enum kv_err kv_ltrim(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop);
/* Removes up to @most occurrences of @value, starting from the left. A negative @most starts from the right, and 0
 * removes all. */
KV_API enum kv_err kv_lrem(struct kv *kv, struct kv_bytes key, int64_t most, struct kv_bytes value,
                           int64_t *removed);
/* Returns the length of the list. */
KV_API enum kv_err kv_llen(struct kv *kv, struct kv_bytes key, int64_t *length);

/* ---- sets ------------------------------------------------------------------------------------ */

/* Add or remove members. *@changed is the number of members actually added or removed. */
KV_API enum kv_err kv_sadd(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names,
                           size_t count, int64_t *changed);
KV_API enum kv_err kv_srem(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names,
                           size_t count, int64_t *changed);
/* Sets *@is_member to 1 or 0. */
KV_API enum kv_err kv_sismember(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                                int64_t *is_member);
/* Returns the names of all members. */
KV_API enum kv_err kv_smembers(struct kv *kv, struct kv_bytes key, struct kv_elements *members);
/* Returns the number of members. */
KV_API enum kv_err kv_scard(struct kv *kv, struct kv_bytes key, int64_t *count);

/* ---- sorted sets ----------------------------------------------------------------------------- */

/* Sets @count members, each with a name and a score. *@added is the number of new members. */
KV_API enum kv_err kv_zadd(struct kv *kv, struct kv_bytes key, const struct kv_element *members,
                           size_t count, int64_t *added);
/* Removes members. *@removed is the number of members that existed. */
KV_API enum kv_err kv_zrem(struct kv *kv, struct kv_bytes key, const struct kv_bytes *names,
                           size_t count, int64_t *removed);
/* Returns the score of a member, or KV_ERR_NOT_FOUND. */
KV_API enum kv_err kv_zscore(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                             struct kv_element *member);
/* Adds @by to the score of a member and returns the new score. */
KV_API enum kv_err kv_zincrby(struct kv *kv, struct kv_bytes key, double by, struct kv_bytes name,
                              struct kv_element *member);
/* Returns the zero-based rank of a member, or KV_ERR_NOT_FOUND. */
KV_API enum kv_err kv_zrank(struct kv *kv, struct kv_bytes key, struct kv_bytes name,
                            int64_t *rank);
/* Return names and scores by rank, in ascending or descending score order. Indexes are as in kv_lrange(). */
KV_API enum kv_err kv_zrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                             struct kv_elements *members);
KV_API enum kv_err kv_zrevrange(struct kv *kv, struct kv_bytes key, int64_t start, int64_t stop,
                                struct kv_elements *members);
/* Returns the first @limit members (-1: all) with scores from @least to @most, inclusive. The bounds may be
 * infinite. */
KV_API enum kv_err kv_zrangebyscore(struct kv *kv, struct kv_bytes key, double least, double most,
                                    int64_t limit, struct kv_elements *members);
/* Pop the member with the lowest score, like kv_lpop() and kv_blpop(). */
KV_API enum kv_err kv_zpopmin(struct kv *kv, struct kv_bytes key, struct kv_element *taken);
KV_API enum kv_err kv_bzpopmin(struct kv *kv, const struct kv_bytes *keys, size_t count,
                               int64_t wait_ms, struct kv_element *taken);
/* Returns the number of members. */
KV_API enum kv_err kv_zcard(struct kv *kv, struct kv_bytes key, int64_t *count);

#ifdef __cplusplus
}
#endif

#endif
