/* blocking.h - clients blocked on a list, sorted set or stream: BLPOP and similar commands.
 *
 * A blocked command stays at the head of its session's input, and is evaluated again when woken, with the
 * permissions, keys and leader of that moment. The leader keeps an in-memory wait queue for each key.
 * When a key receives elements, its queue is served from the front, one client at a time, before any other command
 * runs. Clients further back cost nothing. A follower relays the command for its client
 * (node/replication/forwarding/relay.h).
 *
 * A stream entry goes to every waiting reader, but to only one reader per consumer group. Every change to a stream
 * therefore starts a pass over its queue, which skips a group's readers once one of them has found nothing. */
#ifndef KV_ENGINE_BLOCKING_H
#define KV_ENGINE_BLOCKING_H

#include "storage/base/bytes.h"
#include "storage/base/hashtable.h"
#include "storage/base/list.h"
#include "storage/format/space.h"

#define BLOCKING_KEYS_MAX 4096u       /* Keys per command. */
#define BLOCKING_WAITERS_MAX 1048576u /* Queue places of all commands. */

struct command;
struct core;
struct eval;
struct ownership_record;
struct session;
struct shard;

struct blocking {
    struct hashtable queues; /* Queues by database and key. */
    struct list quiet;       /* Queues that are not signalled. */
    struct list signalled;   /* Queues whose key may have elements. */
    struct list queued;      /* Each struct blocked that has queue places, in arrival order. */
    uint64_t place_count;
    /* Number of key queues, and of those in which a consumer group waits. */
    uint64_t key_count, grouped_count;
    uint64_t poll_ms; /* When the keys of other shards are checked next. */
};

/* Why a wait ends before its timeout: CLIENT UNBLOCK, or too much input (node/server/backlog.h). */
enum blocking_cancel {
    BLOCKING_NOT_CANCELLED,
    BLOCKING_AS_TIMEOUT,
    BLOCKING_AS_ERROR,
    BLOCKING_AS_OVERFLOW
};

/* Identifies a command uniquely across all nodes and restarts. */
struct blocking_ticket {
    uint64_t run, session, command;
};

/* Sent to the leader with a relayed command. */
struct blocking_order {
    struct blocking_ticket ticket;
    uint64_t term;
    uint64_t waited_ms;
};

enum blocking_outcome {
    BLOCKING_NOT_EXECUTED, /* No other node has executed the command, or will. */
    BLOCKING_IN_DOUBT,     /* Another node may execute the command. */
    BLOCKING_EXECUTED,     /* The log has the command's receipt. */
    BLOCKING_REPLIED,      /* The client has the reply. */
};

/* What the client's node knows about its last request to a leader. */
struct blocking_remote {
    enum blocking_outcome fate;
    uint64_t gap_count;     /* relay.gap_count at the time of the request. */
    uint64_t settled_index; /* No receipt can follow this index; UINT64_MAX: unknown. */
    /* The entry in which this node, now deposed, proposed the command; 0: none. */
    uint64_t own_index;
    uint64_t lost_ms;  /* When the reply became known to be lost; 0: not lost. */
    uint64_t again_ms; /* Earliest time of the next request. */
};

/* State that a command captured when it began to wait and uses from then on: the ids that $ stands for. A deposed
 * leader may lose its writes in flight, so marks are valid under another leader only once they are confirmed
 * (is_sure). */
struct blocking_marks {
    struct buf bytes; /* Empty: no marks. */
    bool is_sure;
    /* The marks are confirmed when this batch and read round complete in this term. */
    uint64_t term, batch, read;
};

/* A blocked command, from its first wait until it completes, across leader changes. */
struct blocked {
    struct core *core;
    struct session *session;
    uint64_t since_ms;
    enum blocking_cancel cancel;
    bool has_waited; /* The command cannot be cancelled until this is set. */
    bool is_read;    /* The command is read-only, wherever it runs. */
    /* The command never blocks, and is only relayed (node/replication/forwarding/relay.h); it may be an EXEC. */
    bool is_ordinary, is_exec;
    struct blocking_marks marks;
    /* State while the command is in this node's wait queues. */
    bool is_asleep;
    bool is_distributed; /* It may wait for keys of other shards. */
    struct list queued;
    struct blocking_waiter *places;
    uint32_t place_count;
    uint64_t timeout_ms; /* 0: none */
    uint64_t retry_ms;   /* When it runs again without a signal; 0: never. */
                         /* State of relaying between nodes. */
    bool is_relayed;     /* The command came from another node, with an order. */
    struct blocking_order order;
    struct blocking_remote away;
    struct list asked;
    struct buf reply; /* The reply stored in the receipt. */
};

/* What happens to a head command when it is examined again. */
enum blocking_step {
    BLOCKING_RUNS, /* Runs as if it had just arrived. */
    BLOCKING_WAITS,
    BLOCKING_DONE,
    BLOCKING_RETURNS, /* Goes back, unexecuted, to the node that sent it. */
};

void blocking_init(struct blocking *blocking);
void blocking_close(struct blocking *blocking); /* Call after closing all sessions. */

/* ---- for commands ----------------------------------------------------------------------------------------- */

/* NULL is allowed. */
bool blocking_is_pop(const struct command *command);
/* True unless the command is part of a transaction. */
bool blocking_is_allowed(const struct eval *eval);

struct blocking_request {
    enum key_type type;
    const struct slice *keys;
    uint32_t key_count;
    uint64_t timeout_ms; /* 0: none */
    /* Consumer group that reads the streams; NULL: none. Deleting a stream also wakes its readers. */
    const struct slice *group;
    struct slice marks; /* Saved unless the command already has marks. */
    /* XREADGROUP CLAIM: 1 + its min-idle-time, and the time until a pending entry may reach that. 0: none. */
    uint64_t claim, retry_after_ms;
};
/* Call when none of the keys has data. Ends the task (task.h) until a key may have some. Returns if the command must
 * not block, or has timed out. */
void blocking_wait(struct eval *eval, const struct blocking_request *request);
/* True if the command has waited on this node and is being evaluated again. */
bool blocking_is_queued(const struct eval *eval);
/* Returns the command's saved marks; empty if there are none or they are no longer valid. */
struct slice blocking_marks(const struct eval *eval);
/* Signals that @key in the stored @database may have new elements or, for a stream, any change. */
void blocking_signal(struct shard *shard, uint32_t database, struct slice key);
/* The same for the database that clients call @name, in any shard. */
void blocking_signal_named(struct core *core, uint32_t name, struct slice key);
/* Signals all keys. */
void blocking_signal_all(struct shard *shard);
/* False if @session is not blocked on a key. */
bool blocking_cancel(struct session *session, enum blocking_cancel how);
/* True if the session waits for an element, a lock or followers, on any node. */
bool blocking_is_blocked(const struct session *session);

/* ---- for the event loop ---------------------------------------------------------------------- */

/* Returns the blocking state of the head command, creating it if needed. */
struct blocked *blocking_begin(struct core *core, struct session *session);
/* Also true if the client has disconnected. */
bool blocking_is_cancelled(const struct blocked *blocked);
/* Resumes the command of a local client. No other node may have the command. */
enum blocking_step blocking_resume(struct blocked *blocked);
/* True if running the session is pointless until it is marked ready. */
bool blocking_sleeps(const struct session *session);
bool blocking_has_waiters(const struct core *core);
/* True if queues are signalled and writes are accepted. */
bool blocking_is_due(const struct core *core);
/* Wakes the first client that has an element available; the caller must run it now. NULL if there is none in this
 * iteration. */
struct session *blocking_next(struct core *core);
/* Call when the command cannot run now, so that the clients behind it go first. */
void blocking_dequeue(struct blocked *blocked);
/* Call before sessions run. Clears the queues if this node is not the leader. */
void blocking_turn(struct core *core);
/* Wakes the clients that wait for a key of @database whose slot is not in @owned. */
void blocking_wake_foreign(struct core *core, uint32_t database,
                           const struct ownership_record *owned);
/* Wakes clients that have timed out, or may now claim a pending entry. */
void blocking_tick(struct core *core);
/* Call when the command is answered or the session closes. */
void blocking_end(struct blocked *blocked);

#endif
