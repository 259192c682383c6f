/* kv_async.h - libkvclient: the asynchronous client for libuv, and change feeds. client/kv.h includes this header.
 *
 *     static void got(void *context, const struct kv_result *result)
 *     {
 *         if (result->err == KV_OK) printf("%s\n", result->value.data);
 *         kv_async_close(context, NULL, NULL);
 *     }
 *     …
 *     kv_async_create(&options, uv_default_loop(), &async);
 *     struct kv_callback then = {.done = got, .context = async};
 *     kv_async_get(async, kv_text("greeting"), &then);
 *     uv_run(uv_default_loop(), UV_RUN_DEFAULT);
 *
 * Linking. Also link libuv (pkg-config --libs kvclient libuv); in a static link, put it after libkvclient. A program
 * that does not call kv_async_create() does not need libuv.
 *
 * Starting an operation. The function copies its arguments and returns immediately, without I/O. After KV_OK, the
 * loop calls the callback exactly once, and never from inside a library function that the program called. After
 * KV_ERR_INVALID or KV_ERR_NOMEM, nothing was started and the callback is not called.
 *
 * Results. A callback's arguments are valid until it returns. It may call any function of the asynchronous client.
 *
 * Order. Concurrent operations are pipelined, and can take effect in any order because of retries and shards. If
 * order matters, start an operation in the callback of the previous one, or put both in a batch.
 *
 * Deadlines, retries and options.once work as described in kv.h.
 *
 * Threads. A client belongs to the thread that runs its loop: call its functions only on that thread, which also
 * runs the callbacks. Clients on different loops are independent. */
#ifndef KV_CLIENT_KV_ASYNC_H
#define KV_CLIENT_KV_ASYNC_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

struct uv_loop_s; /* libuv's uv_loop_t */

/* ---- client ---------------------------------------------------------------------------------- */

struct kv_async;

/* Creates a client on @loop, which the caller runs. The first operation connects. The client keeps the loop alive
 * until it is closed.
 *   KV_ERR_INVALID  The options are invalid (kv_options_check() gives the reason), @loop is
 *                   NULL, or libuv is not linked.
 *   KV_ERR_NOMEM    An allocation failed.
 * After an error, *@async is NULL. */
KV_API enum kv_err kv_async_create(const struct kv_options *options, struct uv_loop_s *loop,
                                   struct kv_async **async);

/* Cancels all operations as kv_async_cancel() does, closes all feeds and frees the client. The loop calls their
 * callbacks first, and then @closed (may be NULL) once it holds nothing of the client. Do not start anything after
 * this call. */
KV_API void kv_async_close(struct kv_async *async, void (*closed)(void *context), void *context);

/* Returns the "host:port" of the client's main connection, or "" if it is not connected. */
KV_API const char *kv_async_address(const struct kv_async *async);

/* ---- operations ------------------------------------------------------------------------------ */

struct kv_result {
    enum kv_err err;
    const char *message;   /* a one-line description of the error; "" with KV_OK */
    struct kv_value value; /* get, read: the value; set with want_previous: the old value */
    /* del: the number of keys that existed; incr: the sum; ttl: milliseconds, or -1 without a TTL; txn: 1 or 0 */
    int64_t integer;
    /* command, txn: the reply, which can be a KV_ERROR; NULL if none arrived */
    const struct kv_reply *reply;
    const struct kv_entry *entries;          /* scan: the page */
    size_t count;                            /* number of entries, or of commands in a batch */
    struct kv_op *op;                        /* private */
    struct kv_elements elements;             /* see kv_async_collection.h */
    const struct kv_collection *collections; /* scan: one for each entry; read: one */
    uint64_t revision;                       /* scan: the revision of its snapshot */
};

/* The callback of an operation. @result is valid until the callback returns. */
typedef void kv_done(void *context, const struct kv_result *result);

/* The callback and settings of one operation. The function that starts the operation copies this struct. */
struct kv_callback {
    size_t struct_size; /* the size of this struct, or 0 */
    kv_done *done;      /* NULL: discard the result */
    void *context;
    int64_t timeout_ms; /* for this operation; 0: options.timeout_ms */
    uint64_t *id;       /* if not NULL, receives an id for kv_async_cancel() */
};

/* Cancels the operation @id. Its callback gets KV_ERR_CANCELLED, or KV_ERR_UNKNOWN for a write that was at least
 * partly sent, or the actual result if that has already arrived. The id of a finished operation is ignored. */
KV_API void kv_async_cancel(struct kv_async *async, uint64_t id);

/* The asynchronous forms of kv_get(), kv_set(), kv_del(), kv_incr() and kv_ttl(). In all calls, @then may be NULL to
 * discard the result. */
KV_API enum kv_err kv_async_get(struct kv_async *async, struct kv_bytes key,
                                const struct kv_callback *then);
KV_API enum kv_err kv_async_set(struct kv_async *async, struct kv_bytes key, struct kv_bytes value,
                                const struct kv_set_options *options, int want_previous,
                                const struct kv_callback *then);
KV_API enum kv_err kv_async_del(struct kv_async *async, const struct kv_bytes *keys, size_t count,
                                const struct kv_callback *then);
KV_API enum kv_err kv_async_incr(struct kv_async *async, struct kv_bytes key, int64_t by,
                                 const struct kv_callback *then);
KV_API enum kv_err kv_async_ttl(struct kv_async *async, struct kv_bytes key,
                                const struct kv_callback *then);
/* Like kv_command(), except that KV.ROUTE returns KV_ERR_INVALID. */
KV_API enum kv_err kv_async_command(struct kv_async *async, unsigned flags,
                                    const struct kv_bytes *args, size_t count,
                                    const struct kv_callback *then);

/* Like kv_txn(). The result's integer is 1 if all conditions were true, otherwise 0. Its reply is the array of the
 * branch's replies. */
KV_API enum kv_err kv_async_txn(struct kv_async *async, const struct kv_txn *txn,
                                const struct kv_callback *then);

/* Executes @count commands as a pipeline, with one callback. Order and retries are as for kv_pipeline_execute(). The
 * result's err is that of the first command that failed. With options.once, a batch may have at most 256 writes. */
KV_API enum kv_err kv_async_batch(struct kv_async *async, const struct kv_words *commands,
                                  size_t count, const struct kv_callback *then);
/* In the callback of a batch, returns the result of command @at (from 0). *@reply (may be NULL) is valid until the
 * next call of this function or the end of the callback. */
KV_API enum kv_err kv_result_at(const struct kv_result *result, size_t at,
                                const struct kv_reply **reply);

/* ---- ordered scan ---------------------------------------------------------------------------- */

struct kv_async_scan;

/* Like kv_scan_open(). The scan holds at most one page in memory. */
KV_API enum kv_err kv_async_scan_open(struct kv_async *async, const struct kv_scan_options *options,
                                      struct kv_async_scan **scan);
/* Requests the next page, which the callback gets in the result's entries. The result's err is as for
 * kv_scan_next(). Returns KV_ERR_INVALID while the previous request is in flight. */
KV_API enum kv_err kv_async_scan_next(struct kv_async_scan *scan, const struct kv_callback *then);
/* Frees the scan, which must not be NULL. The callback of a request in flight gets KV_ERR_CANCELLED. Closing the
 * client frees its remaining scans. */
KV_API void kv_async_scan_close(struct kv_async_scan *scan);
/* Like kv_scan_token(). */
KV_API const char *kv_async_scan_token(const struct kv_async_scan *scan);

/* ---- change feed ----------------------------------------------------------------------------- */

/* A feed delivers every change of its keys exactly once and in order, one transaction per callback. It has its own
 * connection. If its node fails, it resumes on another node after the last delivered change. In a split database,
 * the order holds for each key, and a transaction takes one callback for each shard. */
struct kv_feed;

struct kv_feed_options {
    size_t struct_size; /* the size of this struct, or 0 */
    /* Set at most one of prefix, key and the range from/to. With none, the feed covers all keys. */
    struct kv_bytes prefix;
    struct kv_bytes key;    /* a single key */
    struct kv_bytes from;   /* inclusive lower bound */
    struct kv_bytes to;     /* exclusive upper bound; empty: none */
    uint64_t from_revision; /* start after this revision; 0: start now */
    int previous;           /* nonzero: include the value before each change */
    /* The interval of KV_FEED_PROGRESS on an idle feed, from 10 ms to one day; 0: 2000. After three intervals
     * without a message, the feed reconnects. */
    int64_t progress_ms;
    /* The feed ends with KV_ERR_TIMEOUT if no node has served it for this long; 0: never. */
    int64_t silence_ms;
    int with_time;          /* nonzero: fill in kv_feed_news.time_ms; needs struct_size */
    const char *from_token; /* if not NULL, replaces from_revision; needs struct_size */
    /* Nonzero: the program applies a flush with kv_event_flushes(); needs struct_size. Otherwise the flush of a
     * split database ends the feed with KV_ERR_COMPACTED, as it always does in a database with placement rules. */
    int partial_flushes;
    /* Nonzero: fill in the time and the restore points of kv_feed_news; needs struct_size. */
    int64_t with_commit;
};

enum kv_event_kind {
    KV_EVENT_PUT,
    KV_EVENT_DELETED,
    KV_EVENT_EXPIRED,
    KV_EVENT_FLUSHED, /* The database was flushed; see kv_event_flushes(). key is NULL. */
    KV_EVENT_EXPIRY,  /* Only the expiry time changed. */
};

struct kv_event {
    enum kv_event_kind kind;
    const char *key;
    size_t key_size;
    /* revision is that of the change. data and size are the new value of a put, which is empty for a collection, or
     * the slots of a partial flush. Otherwise data is NULL, also for an omitted string (struct kv_collection). ttl_ms
     * is always -1. */
    struct kv_value value;
    /* For a put or a changed expiry time: the Unix time at which the key expires; -1: never. */
    int64_t expiry_ms;
    /* With options.previous: the old string or JSON text. data is NULL if there was none, or if it is omitted or
     * no longer retained. */
    struct kv_value previous;
};

/* Returns 1 if @event is a flush that deletes @key, otherwise 0. In a split database, each shard reports the flush of
 * its own hash slots, which the event's value lists. */
KV_API int kv_event_flushes(const struct kv_event *event, struct kv_bytes key);

enum kv_feed_state {
    KV_FEED_STARTED,  /* The feed has started, or resumed after a failure, at revision. */
    KV_FEED_EVENTS,   /* events holds the changes of one transaction. */
    KV_FEED_PROGRESS, /* All changes up to revision have been delivered. */
    KV_FEED_ENDED,    /* The last callback of the feed; err has the reason. */
};

struct kv_feed_news {
    enum kv_feed_state state;
    /* A new feed with this from_revision continues without gaps or duplicates. */
    uint64_t revision;
    const struct kv_event *events;
    size_t count;
    /* With KV_FEED_ENDED: KV_ERR_CANCELLED, KV_ERR_COMPACTED, KV_ERR_FAILED, KV_ERR_TIMEOUT or KV_ERR_NOMEM. message
     * describes it. */
    enum kv_err err;
    const char *message;
    /* With KV_ERR_COMPACTED: the oldest revision from which a feed can start; 0: unknown. */
    uint64_t oldest_revision;
    const struct kv_collection *collections; /* one for each event */
    /* With options.with_time: the Unix time of the events. 0: unknown, as with nodes before version 0.3. */
    int64_t time_ms;
    const char *token; /* if revision is KV_REVISION_SPLIT: for from_token; otherwise NULL */
    /* With options.with_commit: the positions at which kvctl restores a backup with and without the events'
     * transaction, and the Unix time for the latter. NULL and 0: unknown, as with nodes before version 0.4. */
    const char *commit;
    const char *before;
    int64_t before_time_ms;
};

/* The callback of a feed. @news is valid until the callback returns. */
typedef void kv_heard(void *context, const struct kv_feed_news *news);

/* Starts a feed. If @options is NULL, it covers all keys from now on. *@feed is valid until the callback with
 * KV_FEED_ENDED returns. After KV_ERR_INVALID or KV_ERR_NOMEM, *@feed is NULL and @heard is not called. */
KV_API enum kv_err kv_feed_open(struct kv_async *async, const struct kv_feed_options *options,
                                kv_heard *heard, void *context, struct kv_feed **feed);
/* Suspend and resume delivery, for a program that cannot keep up. A paused feed uses bounded memory. The node does
 * not retain its log for it, so after a long pause the feed can end with KV_ERR_COMPACTED. */
KV_API void kv_feed_pause(struct kv_feed *feed);
KV_API void kv_feed_resume(struct kv_feed *feed);
/* Ends the feed. It delivers no more changes, and its last callback has KV_FEED_ENDED and KV_ERR_CANCELLED. */
KV_API void kv_feed_close(struct kv_feed *feed);

/* ---- blocking change feed -------------------------------------------------------------------- */

/* A change feed with a blocking interface, which does not need libuv. Only one thread at a time may use it. */
struct kv_watch;

/* Like kv_feed_open(). The feed copies the nodes and options of @kv, and is then independent of that handle.
 * kv_message(kv) describes an error. */
KV_API enum kv_err kv_watch_open(struct kv *kv, const struct kv_feed_options *options,
                                 struct kv_watch **watch);
/* Waits up to @timeout_ms for the next message. *@news is valid until the next call. If nothing arrives, it returns
 * KV_ERR_TIMEOUT with *@news NULL. Once the feed has ended, every call returns its error, and *@news has the state
 * KV_FEED_ENDED. */
KV_API enum kv_err kv_watch_next(struct kv_watch *watch, int64_t timeout_ms,
                                 const struct kv_feed_news **news);
/* Makes the kv_watch_next() in progress, or else the next one, return immediately with KV_ERR_CANCELLED and *@news
 * NULL. The feed continues and loses no events. Any thread or signal handler may call this function. */
KV_API void kv_watch_wake(struct kv_watch *watch);
/* Closes the feed and frees @watch; NULL is allowed. */
KV_API void kv_watch_close(struct kv_watch *watch);

#ifdef __cplusplus
}
#endif

#endif
