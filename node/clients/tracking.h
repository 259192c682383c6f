/* tracking.h - client-side caching: what clients of this node may hold copies of, and telling them to drop these.
 *
 * No copy stays stale for good; an invalidation too many does no harm. Each node tells its own clients, from the
 * entries that it applies. Keys are tracked by name, whatever their database.
 *
 *   - A read is noted before it is evaluated or forwarded. What it does not see is applied here later than that.
 *   - Its reply may still be on its way then, and would be kept if it came behind the invalidation. So commands have
 *     numbers, and a key whose read is not answered yet is told once it is.
 *   - What cannot be told key by key is told as "drop everything": a flush, SWAPDB, entries that this node has missed,
 *     and each TRACKING_PATIENCE_MS in which it cannot prove that it has seen what the leader has committed. */
#ifndef KV_CLIENTS_TRACKING_H
#define KV_CLIENTS_TRACKING_H

#include "node/clients/span.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define TRACKING_CHANNEL "__redis__:invalidate"
#define TRACKING_PROBE_MS 500u         /* between such proofs */
#define TRACKING_PATIENCE_MS 2000u     /* for one */
#define TRACKING_SIZE_MAX (256u * MIB) /* of the table: beyond it the oldest keys are invalidated */
#define TRACKING_PREFIXES_MAX 256u     /* of one client, */
#define TRACKING_PREFIX_SIZE_MAX 1024u /* and bytes of one */

struct core;
struct session;

enum tracking_flag {
    TRACKING_BCAST = 1, /* It is told of all keys with its prefixes, read or not. */
    TRACKING_OPTIN = 2,
    TRACKING_OPTOUT = 4,
    TRACKING_NOLOOP = 8, /* Not of its own writes, where these are known: on the leader. */
};

/* A client with tracking on. It outlives that until its reads are out of the table. */
struct tracker {
    struct session *session; /* NULL: it is off. */
    uint64_t serial;
    uint32_t flags;
    uint64_t redirect; /* Id of the session that is told in its place; 0: none. */
    bool is_broken;    /* That one was found gone. */
    struct list all;
    struct list busy;     /* In tracking.busy while a turn may have something to do for it. */
    struct list prefixes; /* struct tracking_prefix */
    uint32_t prefix_count;
    /* These are numbers of its commands: tracking_number(). */
    struct list reads;    /* struct tracking_read, by number */
    uint64_t void_number; /* Reads up to it mean nothing any more. */
    struct buf due;       /* Keys to tell once a command is answered: its number, the sized key. */
    uint64_t due_number;  /* The least of those. */
    uint64_t all_number;  /* Once it is answered, everything is to be dropped; 0: no. */
    uint64_t all_last;    /* And again after this one. */
    /* For node/commands/server/cmd_tracking.c. */
    uint64_t noted;          /* Twice the newest that was looked at, and 1 if it was forwarded. */
    uint64_t caching_number; /* CLIENT CACHING is meant for it, */
    bool is_caching_queued;  /* if it belongs to the transaction that is open. */
};

struct tracking_prefix {
    struct span span; /* It begins with the prefix. */
    struct list of_tracker;
    struct list gathering;
    struct tracker *tracker;
    struct buf keys; /* As bulk strings: those that were changed in this turn. */
    uint64_t key_count;
};

/* Chains by hash, which grow by one bucket at a time: no turn pays for all of them. All zero: empty. */
struct tracking_table {
    struct tracking_link **buckets;
    uint64_t round; /* A power of two: buckets below `used - round` are split already. */
    uint64_t used;
    uint64_t count;
};

struct tracking {
    struct list trackers; /* that are on */
    struct list busy;
    uint64_t client_count, prefix_count, serial;
    struct tracking_table keys, reads;
    struct list ages; /* struct tracking_key, the one that was read longest ago first */
    uint64_t size;    /* Bytes of both. */
    struct spans prefixes;
    struct list gathering; /* Prefixes with keys. */
    int64_t left;          /* Work that this turn may still do. */
    uint64_t added;        /* Reads since the last turn: it has to keep up with them. */
    /* Where it is in the log: tracking_log.c. */
    uint64_t next;     /* The entry to look at next, */
    uint64_t position; /* and the place in it, as in effect_walk. */
    uint32_t ordinal;
    bool is_all_told;          /* In this turn all were told to drop everything. */
    struct tracking_own *owns; /* A ring: writes of clients with NOLOOP, in the order of the log. */
    uint32_t own_capacity, own_first, own_count;
    uint32_t own_open; /* The last so many have no index yet. */
    uint64_t probe_ms; /* When the last proof was asked for. */
    uint64_t ticket;   /* Of the one under way (node/cluster/readindex.h); 0: none is. */
    uint64_t probe_index;
    uint64_t evicted_total, doubts_total;
};

void tracking_init(struct tracking *tracking);
void tracking_close(struct core *core); /* after all sessions */

/* NULL: tracking is off. */
struct tracker *tracking_of(const struct session *session);
/* Turns it on, if it is not. */
struct tracker *tracking_start(struct core *core, struct session *session);
void tracking_stop(struct core *core, struct session *session);
/* Copies @prefix, which overlaps with none that @tracker has. */
void tracking_add_prefix(struct core *core, struct tracker *tracker, struct slice prefix);
/* The empty prefix takes the place of those that it has. */
void tracking_take_all_keys(struct core *core, struct tracker *tracker);

/* That of the head command. One that comes back from another node has the number that it had. */
uint64_t tracking_number(const struct session *session);
/* The head command of its session is going to read @key. */
void tracking_read(struct core *core, struct tracker *tracker, struct slice key);
/* Leader: a command of @session has just added what the open batch holds beyond its first @effect_count effects, if
 * that still is @batch; else all that it holds. */
void tracking_wrote(struct core *core, const struct session *session, uint64_t batch,
                    uint32_t effect_count);
/* The rules of its user have changed. It may cache keys whose changes it must not learn of, so it drops all. */
void tracking_follow_user(struct core *core, const struct session *session);

static inline bool tracking_is_used(const struct tracking *tracking)
{
    return tracking->client_count > 0 || !list_empty(&tracking->busy);
}
/* Once a turn each: when the open batch may have been proposed; when entries were applied and replies released. */
void tracking_proposed(struct core *core);
void tracking_turn(struct core *core);

#endif
