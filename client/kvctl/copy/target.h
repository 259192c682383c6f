/* target.h - exactly-once transactions on the server that receives a dataset: Redis, Valkey or a FlashKV cluster.
 *
 * Each batch of commands is one MULTI that watches and rewrites the marker, the key import.name. After a lost
 * connection or a leader change, the marker shows whether the batch was executed. It also reveals another kvctl, and a
 * target that has lost data. Its value is six decimal numbers: run id, batch number, and struct target_checkpoint.
 *
 * The connection is a struct ctl_redis, because libkvclient has no transactions across databases. */
#ifndef KV_KVCTL_COPY_TARGET_H
#define KV_KVCTL_COPY_TARGET_H

#include "client/kvctl/copy/ctl_import.h"
#include "client/kvctl/ctl_redis.h"

/* The state of the source that the target equals. All zero: none, because a copy is in progress. */
struct target_checkpoint {
    uint64_t index, time_ms;
    int64_t offset_ms; /* dataset.offset_ms */
    uint64_t
        state_hash; /* A cluster that was created again has the same id, but another history. */
};

struct target_batch {
    struct buf commands; /* RESP */
    uint64_t count;
    uint64_t database; /* Selected by the commands so far. */
};

/* To initialize, set import, and either is_cluster or url. */
struct target {
    struct ctl_import *import; /* Holds the sticky failure. */
    bool is_cluster;
    struct ctl_redis_url url;
    struct ctl_redis redis;
    uint16_t version; /* RDB version */
    uint64_t database_count;
    int64_t skew_ms; /* The target's clock minus the local clock. */
    /* Why the target no longer matches the commands sent. Until target_claim(), all commands are dropped. */
    char diverged[CTL_IMPORT_WHY_SIZE];
    bool has_lost_data; /* That is the reason, rather than a rejected command. */

    char marker[CTL_IMPORT_TEXT_SIZE]; /* As stored; empty: absent. */
    uint64_t run, batch_number;
    bool is_claiming;
    char sentinel[64]; /* A random string that no data equals. */

    uint64_t database; /* Receives the next commands. */
    /* A large value is built under a temporary name by earlier transactions, and renamed by the batch. */
    struct target_batch batch, staging;
    uint64_t staged_count;
    bool is_staging;
    bool has_flush; /* The batch flushes or swaps databases, so nothing can be staged before it. */
    bool avoids_restore; /* The current key must be built by commands. */
};

/* ---- target_connect.c ------------------------------------------------------------------------ */

/* Connects, and rejects a server that cannot hold a copy. */
bool target_open(struct target *target);
void target_close(struct target *target);
/* Call after each exchange. Returns true after reconnecting: repeat the exchange. A permanent error, or the timeout,
 * fails the import. *@since_ms is 0 before the first attempt. */
bool target_retry(struct target *target, int64_t *since_ms);
/* Whether the error @reply is temporary. If so, the connection counts as lost. */
bool target_is_unavailable(struct target *target, const struct resp_node *reply);
/* Like ctl_redis_expect(), but temporary errors can be retried. */
const struct resp_node *target_expect(struct target *target, const char *name);
/* Executes an idempotent command in @database. The reply is valid until the next one, and null after a failure. */
const struct resp_node *target_call(struct target *target, uint64_t database,
                                    const struct slice *args, uint32_t count);
void target_put_select(struct buf *out, uint64_t database);
uint64_t target_now_ms(const struct target *target);

/* Expands to an array of slices and its length. */
#define TARGET_ARGS(...)                                                                           \
    (const struct slice[]){__VA_ARGS__},                                                           \
        (uint32_t)(sizeof((const struct slice[]){__VA_ARGS__}) / sizeof(struct slice))

/* ---- target.c -------------------------------------------------------------------------------- */

bool target_is_ok(struct target *target); /* neither failed, interrupted nor diverged */
/* Keeps the first reason. */
void target_diverge(struct target *target, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Discards queued commands and takes over the marker. False: there is none. */
bool target_claim(struct target *target, struct target_checkpoint *checkpoint);
/* Fails the import if the target lacks @database. */
bool target_use(struct target *target, uint64_t database);

void target_add(struct target *target, const struct slice *args, uint32_t count);
/* The same for a caller that appends the @count arguments to the result as bulk strings. */
struct buf *target_begin_command(struct target *target, uint64_t count);
/* Sets the expiry of @key; 0 removes it. */
void target_add_expiry(struct target *target, struct slice key, uint64_t expiry_ms);
void target_add_element(struct target *target, struct slice key, enum key_type type,
                        const struct element *element);
/* Call before adding FLUSHDB or SWAPDB. */
void target_begin_flush(struct target *target);
/* The commands between these two calls build import.partial, which then replaces the key of @entry. */
void target_stage(struct target *target, struct slice key);
void target_publish(struct target *target, const struct rdb_entry *entry, enum key_type type);

/* Executes the batch atomically. A NULL @checkpoint deletes the marker. */
void target_commit(struct target *target, const struct target_checkpoint *checkpoint);
void target_commit_if_full(struct target *target);
/* Fails the import because the target cannot store the field expiries of @key. */
void target_reject_field_ttls(struct target *target, struct slice key);

#endif
