/* ctl_live.h - kvctl import from a running server.
 *
 * The import subscribes to the server's keyspace notifications, walks all keys, then copies each notified key again. A
 * notification only marks a key as dirty, and a copy replaces the whole key. So neither order nor duplicates matter: a
 * key is correct once it has been copied after its last notification.
 *
 * A gap is a period for which notifications may be missing: between two runs, after a lost connection, or at a FLUSHDB,
 * SWAPDB or reload. After a gap the import compares all keys, and deletes the keys in the ledger (ctl_import.h) that
 * the source no longer has.
 *
 * Notifications only keep the copy close to the source, because some writes produce none. Success depends on
 * verification alone. A pass compares every source key with the cluster, looks up every ledger key in the source, and
 * repairs the differences, except those that a client of the cluster has made (guard.h). The import succeeds after a
 * pass that found no difference and observed no write. */
#ifndef KV_KVCTL_COPY_CTL_LIVE_H
#define KV_KVCTL_COPY_CTL_LIVE_H

#include "client/kvctl/copy/guard.h"
#include "client/kvctl/copy/room.h"

#define CTL_NO_WORD ((struct slice){0})
#define CTL_LIVE_SLOTS_MOVE                                                                        \
    "slots of its cluster are moving or have moved; wait until the resharding has ended, then "    \
    "import each primary again"

/* A set of keys, ordered by database. All zero: empty. */
struct ctl_keyset {
    void *root;
    uint64_t count;
    uint64_t size; /* bytes of memory */
};

/* Counters from INFO. */
struct ctl_live_counters {
    uint64_t history; /* A hash of the replication ID, which a promotion changes. */
    uint64_t flush_count, debug_count; /* calls of commands that can cause a gap */
    uint64_t function_count;           /* calls of commands that change libraries */
    uint64_t change_count;             /* key changes since the server's last save */
    uint64_t evicted_count;
    uint64_t memory_size;
    bool is_primary; /* A replica also counts the keys that its primary expires as changes. */
};

struct ctl_live {
    struct ctl_import *import;
    struct ctl_redis_url url;
    struct ctl_redis data, events;
    struct target target;
    struct guard guard;
    struct verifier verifier; /* Only its settings are used. */
    struct room room;
    uint32_t ledgers; /* A bit for each database of the cluster that may have one. */
    int64_t committed_ms;
    /* The same as in the marker, until the option is restored. */
    struct target_checkpoint saved;
    bool listens;
    bool configures; /* The import manages the server's notify-keyspace-events. */
    int64_t idle_ms; /* The import ends after this long without a write; -1: only on a signal. */

    uint64_t selected;    /* database selected on the data connection */
    bool has_expiry_time; /* The server supports PEXPIRETIME. */
    uint64_t run_id;      /* hash of the server's run id; 0: not connected yet */
    bool has_slots;       /* The server is a Redis Cluster node and has listed its slots. */
    struct buf slots;     /* the slots listed at the start */
    struct ctl_live_counters counters; /* at the last inspection */
    int64_t inspected_ms;
    /* The server counts a library change as a change, but sends no notification. */
    bool has_changed_libraries;
    /* The server has had keys that are not imported, so its change count is unusable. */
    bool has_other_keys;
    bool has_evicted; /* Eviction has been reported. */
    bool has_heard;   /* A notification has arrived. */
    /* Hash of the last notification's key if the event was "hexpired"; otherwise 0. */
    uint64_t expired_hash;
    const char *gap;      /* cause of a gap since the walk began, or NULL */
    int64_t written_ms;   /* time of the last observed client write */
    uint64_t write_count; /* number of observed client writes */
    uint64_t walked_count, total_count;
    struct ctl_keyset changed, skipped;
    struct ctl_keyset
        silent;           /* Streams and Bloom filters, which can change without a notification. */
    bool tolerates_moved; /* A ledger key whose slot has moved is not a failure. */
    uint64_t moved_count;

    uint32_t pass_count; /* verification passes, including the current one */
    bool is_verifying;
    bool reports_differences;
    struct ctl_keyset differing; /* in this pass, by the cluster's databases */
    uint64_t difference_count;   /* those that are not conflicts */
};

/* ---- ctl_live_source.c ----------------------------------------------------------------------- */

/* Opens live.data. The connection fails if the server cannot be imported. */
void ctl_live_connect(struct ctl_live *live);
/* Queries the counters from which gaps and writes are detected. */
struct ctl_live_counters ctl_live_read_counters(struct ctl_live *live);
/* Repeats the checks made when connecting, and looks for a gap and for writes since live.counters was read.
 * Returns true if the server has counted changes in any database. */
bool ctl_live_inspect(struct ctl_live *live);
/* Like ctl_import_includes(), for a key or database seen on the server. */
bool ctl_live_includes(struct ctl_live *live, uint64_t database, struct slice key);
void ctl_live_note_write(struct ctl_live *live);
bool ctl_live_is_redirect(const struct resp_node *reply); /* MOVED or ASK */
/* Return the rest of the INFO line that contains @name (empty if there is none), and the number at the start of
 * @text. */
struct slice ctl_live_field(struct slice info, const char *name);
uint64_t ctl_live_number(struct slice text);
/* Consumes the next "db3:keys=12,…" line of @info and returns it from the number on; empty if there is none. */
struct slice ctl_live_next_database(struct slice *info);

/* ---- ctl_live_copy.c ------------------------------------------------------------------------- */

/* Returns false if the key was already in the set. */
bool ctl_keyset_add(struct ctl_keyset *names, uint64_t database, struct slice key);
void ctl_keyset_add_all(struct ctl_keyset *names, const struct ctl_keyset *others);
/* Empties the set, and calls @visit for each key, which may add it again. */
void ctl_keyset_drain(struct ctl_keyset *names,
                      void (*visit)(void *context, uint64_t database, struct slice key),
                      void *context);
void ctl_keyset_close(struct ctl_keyset *names);

/* Whether the import and both connections are healthy and there is no gap. */
bool ctl_live_is_healthy(struct ctl_live *live);
void ctl_live_select(struct ctl_live *live, uint64_t database);

/* Commits the queued commands, and at least once a second an empty batch, which detects a takeover. */
bool ctl_live_commit(struct ctl_live *live);
struct slice ctl_live_ledger(const struct ctl_live *live, char name[TARGET_NAME_SIZE]);

/* All modes but the last delete the keys that the server does not have. */
enum ctl_live_mode {
    CTL_LIVE_COPY,
    CTL_LIVE_COMPARE, /* Copies the keys that differ. */
    CTL_LIVE_PRUNE,   /* Copies nothing. */
    CTL_LIVE_MEASURE, /* Adds the keys to live.room. */
};
/* Processes the keys in @names and removes them from the set. */
void ctl_live_process(struct ctl_live *live, struct ctl_keyset *names, enum ctl_live_mode mode);

/* ---- ctl_live_library.c, ctl_live_index.c ---------------------------------------------------- */

/* These copy the server's current function libraries and search indexes to the cluster. */
void ctl_live_copy_libraries(struct ctl_live *live);
void ctl_live_copy_indexes(struct ctl_live *live);

/* ---- ctl_live_settings.c --------------------------------------------------------------------- */

/* Warns of settings that differ between the cluster and @redis, which is the target of an export. */
void ctl_live_compare_settings(struct ctl_import *import, struct ctl_redis *redis,
                               bool reads_config);

/* ---- ctl_live_listen.c ----------------------------------------------------------------------- */

/* Enables notifications and subscribes to them. */
void ctl_live_listen(struct ctl_live *live);
/* Adds the keys of the received notifications to live.changed. @context is the struct ctl_live. */
void ctl_live_read_events(void *context);
/* Like ctl_live_read_events(), for all writes that the server has acknowledged so far, if the import is subscribed.
 * Also inspects the server. */
void ctl_live_catch_up(struct ctl_live *live);
/* Restores the server settings that this run or an earlier one changed, even after a failure. */
void ctl_live_restore_config(struct ctl_live *live);

#endif
