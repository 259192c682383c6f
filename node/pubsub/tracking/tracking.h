/* tracking.h - client-side caching: tracks the keys that this node's clients may have cached, and sends invalidations.
 *
 * No cached copy stays stale forever; a redundant invalidation is harmless. Each node notifies its own clients, based
 * on the entries that it applies. Keys are tracked by name, regardless of database.
 *
 *   - A read is recorded before it is evaluated or forwarded. Any write that the read misses is applied here later.
 *     Only the leader knows what a forwarded script reads, and reports that before the reply (tracking_remote.h).
 *   - The read's reply may still be in flight at that point, and the client would cache a reply that arrived after the
 *     invalidation. So commands are numbered, and the invalidation is deferred until the read has been answered.
 *   - When keys cannot be invalidated individually, clients must drop their whole cache. This happens after a flush,
 *     after SWAPDB, when this node has missed entries, and every TRACKING_PROBE_TIMEOUT_MS while it cannot prove that
 *     it has seen everything the leader has committed.
 *   - A client never reads a cached value that it has overwritten through this node, on any connection. While the node
 *     has tracking clients, it holds the reply to a write until it has processed the write's entry (tracking_hold.c).
 *     A follower learns how far to go from the leader's reply (node/replication/forwarding/forward.h), or else from a
 *     read index.
 *   - A shard does not see the changes of other shards' keys. If it coordinates a command on such keys, it invalidates
 *     them right after the reply to a read, and before the reply to a write. For the node's other clients, see
 *     node/sharding/router/router_fence.h. */
#ifndef KV_PUBSUB_TRACKING_TRACKING_H
#define KV_PUBSUB_TRACKING_TRACKING_H

#include "node/pubsub/span.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "storage/base/hashtable.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define TRACKING_CHANNEL "__redis__:invalidate"
#define TRACKING_PROBE_MS 500u          /* Interval between freshness probes. */
#define TRACKING_PROBE_TIMEOUT_MS 2000u /* Timeout of one probe. */
/* The longest wait of a reply for its invalidations. Then all keys are invalidated instead. */
#define TRACKING_HOLD_TIMEOUT_MS 500u
/* Table size limit; above it the oldest keys are invalidated. */
#define TRACKING_SIZE_MAX (256u * MIB)
#define TRACKING_PREFIXES_MAX 256u     /* Prefixes per client. */
#define TRACKING_PREFIX_SIZE_MAX 1024u /* Bytes per prefix. */

struct core;
struct session;

enum tracking_flag {
    TRACKING_BCAST = 1, /* Invalidate all keys with the client's prefixes, read or not. */
    TRACKING_OPTIN = 2,
    TRACKING_OPTOUT = 4,
    TRACKING_NOLOOP = 8, /* Skip the client's own writes where they are known: on the leader. */
};

/* A client with tracking enabled. After tracking stops, the tracker lives until its reads have left the table. */
struct tracker {
    struct session *session; /* NULL: tracking is off. */
    uint64_t serial;
    uint32_t flags;
    uint64_t redirect;      /* ID of the client that receives the invalidations instead; 0: none. */
    uint64_t redirect_node; /* The node of that client (tracking_remote.h); 0: this one. */
    bool is_broken;         /* The redirect target no longer exists. */
    struct list all;
    struct list busy;     /* In tracking.busy while the tracker may have pending work. */
    struct list prefixes; /* struct tracking_prefix */
    uint32_t prefix_count;
    /* The numbers below are command numbers from tracking_number(). */
    struct list reads;    /* struct tracking_read, by number */
    uint64_t void_number; /* Reads up to this number are obsolete. */
    /* Deferred invalidations: two command numbers and a length-prefixed key each. */
    struct buf due;
    uint64_t due_number; /* The lowest number in `due`. */
    uint64_t all_number; /* Invalidate everything once this command is answered; 0: none. */
    uint64_t all_last;   /* And after each later command up to this one. */
    /* The last write that may invalidate a key of this client; 0: later commands need not wait. */
    uint64_t write_number;
    uint64_t
        write_batch; /* The batch of the first write whose reply is held, if this node executed it. */
    uint64_t script_number; /* The last tracked script that awaits the leader's reply; 0: none. */
    /* Used by node/server/commands/cmd_tracking.c. */
    /* 2 * the number of the last command examined, plus 1 if it was forwarded. */
    uint64_t noted;
    uint64_t caching_number; /* The command that CLIENT CACHING applies to. */
    bool is_caching_queued;  /* CLIENT CACHING belongs to the open transaction. */
};

struct tracking_prefix {
    struct span span; /* Starts at the prefix. */
    struct list of_tracker;
    struct list gathering;
    struct tracker *tracker;
    struct buf keys; /* The keys changed in this event loop iteration, as bulk strings. */
    uint64_t key_count;
};

struct tracking {
    struct list trackers; /* The active trackers. */
    struct list busy;
    uint64_t prefix_count, serial;
    struct hashtable keys, reads;
    struct list ages; /* struct tracking_key, least recently read first */
    uint64_t size;    /* Bytes used by both tables. */
    struct spans prefixes;
    struct list gathering; /* Prefixes that have pending keys. */
    int64_t left;          /* Remaining work budget of this event loop iteration. */
    /* Reads added since the last iteration, which the budget must keep up with. */
    uint64_t added;
    /* Position in the log (tracking_log.c). */
    uint64_t next;     /* The next log entry to read. */
    uint64_t position; /* Position within that entry, as in effect_walk. */
    uint32_t ordinal;
    bool is_all_invalidated;   /* All clients got a full invalidation in this iteration. */
    bool is_relaying;          /* This iteration sent an invalidation to this core's own router. */
    uint64_t queued_next;      /* The replies to the entries before this one may be sent. */
    struct tracking_own *owns; /* Ring buffer of writes by NOLOOP clients, in log order. */
    uint32_t own_capacity, own_first, own_count;
    uint32_t own_open; /* How many of the newest writes have no log index yet. */
    uint64_t probe_ms; /* When the last probe started. */
    uint64_t ticket;   /* Ticket of the pending probe (node/replication/readindex.h); 0: none. */
    uint64_t probe_index;

    uint64_t evicted_total, doubts_total;
};

void tracking_init(struct tracking *tracking);
void tracking_close(struct core *core); /* Call after all sessions are closed. */

/* Returns NULL if tracking is off. */
struct tracker *tracking_of(const struct session *session);
/* True if the session gets invalidations, and a partly sent reply would delay them. */
bool tracking_is_listening(const struct session *session);
/* Enables tracking if it is off. */
struct tracker *tracking_start(struct core *core, struct session *session);
void tracking_stop(struct core *core, struct session *session);
/* Copies @prefix, which must not overlap another prefix of @tracker. */
void tracking_add_prefix(struct core *core, struct tracker *tracker, struct slice prefix);
/* Replaces the tracker's prefixes with the empty prefix. */
void tracking_match_all_keys(struct core *core, struct tracker *tracker);

/* Returns the number of the head command. A command that another node sends back keeps its number. */
uint64_t tracking_number(const struct session *session);
/* These record that the head command of the tracker's session will read or write @key in one of the @databases, a
 * bit for each. */
void tracking_read(struct core *core, struct tracker *tracker, uint32_t databases,
                   struct slice key);
void tracking_write(struct core *core, struct tracker *tracker, uint32_t databases,
                    struct slice key);
/* The head command reads keys that nobody will report, so all are invalidated after its reply. */
void tracking_read_unknown(struct core *core, struct tracker *tracker);
/* The head command is a script that is forwarded. The leader reports what it reads besides its KEYS. */
void tracking_forward_script(struct core *core, struct tracker *tracker);
/* Leader only. Records that a command of @session has just added effects to the open batch: those after the first
 * @effect_count if the open batch is still @batch, otherwise all of them. */
void tracking_wrote(struct core *core, const struct session *session, uint64_t batch,
                    uint32_t effect_count);
/* Leader only, while the node has tracking clients. Holds the newest reply if its command wrote. */
void tracking_executed(struct core *core, struct session *session);
/* Queues the reply that was just appended, and holds it until the invalidations for all committed entries are queued.
 * The session must have no waits. */
void tracking_hold_until_current(struct core *core, struct session *session);
/* Invalidates all keys instead of waiting. Call during or right after tracking_turn(). */
void tracking_reset(struct core *core);
/* Returns whether a change of @key may cause an invalidation. */
bool tracking_has_key(struct core *core, struct slice key);
/* Sends an invalidation. @keys holds @count bulk strings; a count of 0 invalidates all keys. */
void tracking_send(struct core *core, struct tracker *tracker, struct slice keys, uint64_t count);
/* Returns whether the head command must wait, so that the invalidations of the client's own writes precede its reply.
 * Consecutive writes stay pipelined: their replies are sent together with their invalidations. */
bool tracking_delays(struct core *core, struct tracker *tracker, bool is_write);
/* Call when the rules of the session's user change. The client may have cached keys whose changes it must no longer
 * see, so its whole cache is invalidated. */
void tracking_follow_user(struct core *core, const struct session *session);

static inline bool tracking_is_used(const struct core *core)
{
    return core->sessions->tracking_count > 0 || !list_empty(&core->tracking->busy) ||
           !list_empty(&core->sessions->holding);
}
/* Call each once per event loop iteration: the first after the open batch may have been proposed, the second after
 * entries were applied and replies released. */
void tracking_proposed(struct core *core);
void tracking_turn(struct core *core);

#endif
