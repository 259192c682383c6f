/* ctl_live.h - kvctl import of a server that runs.
 *
 * The import listens to the server's keyspace notifications, then walks all keys, then copies each key again that was
 * named. A notification says only "look again", and a copy replaces the whole key. So neither their order nor copying
 * twice matters: a key is right once it was copied after its last notification.
 *
 * A gap is a time of which notifications may be missing: between two runs, after a lost connection, at a FLUSHDB, a
 * SWAPDB or a reload. After one all keys are compared, and those of the ledger (ctl_import.h) that are gone are
 * deleted.
 *
 * Notifications only keep the copy close to the source: some writes have none. Success rests on the verification alone.
 * A pass compares every key of the source with the cluster, looks every key of the ledger up in the source, and repairs
 * what differs. The import succeeds after a pass that found no difference and during which no write was observed. */
#ifndef KV_KVCTL_CTL_LIVE_H
#define KV_KVCTL_CTL_LIVE_H

#include "client/kvctl/ctl_import.h"
#include "client/kvctl/ctl_redis.h"

#define CTL_NO_WORD ((struct slice){0})
#define CTL_LIVE_SLOTS_MOVE                                                                        \
    "slots of its cluster are moving or have moved; wait until the resharding has ended, then "    \
    "import each primary again"

/* A set of keys, ordered by database. All zero: an empty one. */
struct ctl_names {
    void *root;
    uint64_t count;
    uint64_t size; /* of its memory */
};

/* Of INFO. */
struct ctl_live_counters {
    uint64_t history; /* A hash of the replication ID, which a promotion changes. */
    uint64_t flush_count, debug_count; /* calls of commands that can make a gap */
    uint64_t function_count;           /* calls of commands that change libraries */
    uint64_t change_count;             /* of its keys since it last saved */
    uint64_t evicted_count;
    bool is_primary; /* A replica also counts the keys that its primary expires as changes. */
};

struct ctl_live {
    struct ctl_import *import;
    struct ctl_redis_url url;
    struct ctl_redis data, events;
    bool listens;
    bool configures; /* It sees to the server's notify-keyspace-events. */
    int64_t idle_ms; /* without a write, after which it ends; -1: only at a signal */

    uint64_t selected;                 /* database of data */
    bool has_expiry_time;              /* The server knows PEXPIRETIME. */
    uint64_t run_id;                   /* A hash of the server's; 0: it was not reached yet. */
    bool has_slots;                    /* It is a node of a Redis Cluster and has listed */
    struct buf slots;                  /* these at the beginning. */
    struct ctl_live_counters counters; /* at the last inspection */
    int64_t inspected_ms;
    bool has_changed_libraries; /* The server counts that as a change, and does not notify of it. */
    bool
        has_other_keys; /* It has had keys that are not imported, so its count of changes is of no use. */
    bool has_evicted; /* That was reported. */
    bool has_heard;   /* A notification has come. */
    uint64_t
        expired_hash;     /* Of the key of the last notification, if that was "hexpired"; else 0. */
    const char *gap;      /* What made one since the walk began; NULL: nothing. */
    int64_t written_ms;   /* When a client's write was observed last, */
    uint64_t write_count; /* and how often. */
    uint64_t walked_count, total_count;
    struct ctl_names changed, skipped, streams;
    bool forgets_moved; /* A key of the ledger whose slot has moved is no failure. */
    uint64_t moved_count;

    uint32_t pass_count; /* of the verification, including the current one */
    bool is_verifying;
    bool names_differences;
    uint64_t difference_count; /* in this pass */
};

/* ---- ctl_live_source.c ----------------------------------------------------------------------- */

/* Opens live.data, which fails if the server cannot be imported. */
void ctl_live_connect(struct ctl_live *live);
/* What has happened on the server until now is no gap: a walk follows. */
void ctl_live_mark(struct ctl_live *live);
/* Checks the server as at connecting, and looks for a gap and for writes since the last call or mark. True: it has
 * counted changes in any database. */
bool ctl_live_inspect(struct ctl_live *live);
/* As ctl_import_wants(), for a key or database that the server has shown. */
bool ctl_live_wants(struct ctl_live *live, uint64_t database, struct slice key);
void ctl_live_note_write(struct ctl_live *live);
bool ctl_live_is_redirect(const struct resp_node *reply); /* MOVED or ASK */
/* The rest of the line of INFO that has @name; empty: there is none. And the number with which a text begins. */
struct slice ctl_live_field(struct slice info, const char *name);
uint64_t ctl_live_number(struct slice text);
/* Takes the next line "db3:keys=12,…" off @info, and gives it from the number on; empty: there is none. */
struct slice ctl_live_next_database(struct slice *info);

/* ---- ctl_live_copy.c ------------------------------------------------------------------------- */

bool ctl_names_add(struct ctl_names *names, uint64_t database,
                   struct slice key); /* false: it was there */
void ctl_names_add_all(struct ctl_names *names, const struct ctl_names *others);
void ctl_names_close(struct ctl_names *names);

/* Neither the import nor a connection has failed, and there is no gap. */
bool ctl_live_is_well(struct ctl_live *live);
void ctl_live_select(struct ctl_live *live, uint64_t database);

/* Each deletes the keys that the server does not have. */
enum ctl_live_mode {
    CTL_LIVE_COPY,
    CTL_LIVE_COMPARE, /* Copies those that differ. */
    CTL_LIVE_PRUNE,   /* Copies none. */
};
/* Takes the keys out of @names. */
void ctl_live_visit(struct ctl_live *live, struct ctl_names *names, enum ctl_live_mode mode);

/* ---- ctl_live_library.c ---------------------------------------------------------------------- */

/* Gives the cluster the function libraries that the server has now. */
void ctl_live_copy_libraries(struct ctl_live *live);

/* ---- ctl_live_listen.c ----------------------------------------------------------------------- */

/* Turns the notifications on, and subscribes. */
void ctl_live_listen(struct ctl_live *live);
/* Puts the keys of the notifications that are here into live.changed; @context is the live. */
void ctl_live_hear(void *context);
/* The same for all writes that the server has answered by now, if the import listens; and inspects the server. */
void ctl_live_catch_up(struct ctl_live *live);
/* Puts back what this run or an earlier one changed on the server, also after a failure. */
void ctl_live_leave(struct ctl_live *live);

#endif
