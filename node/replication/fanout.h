/* fanout.h - sends a request to all other nodes and merges their replies, for CONFIG SET and CLIENT.
 *
 * This needs no leader. Nodes that are disconnected or below WIRE_LEVEL_CHUNKS are left out. After a timeout, calls do
 * not wait for that node until it replies again, if only to a probe.
 *
 *   FANOUT        0 u64 call (0: no reply is wanted)   8 u8 enum fanout_kind   9 body
 *   FANOUT_REPLY  0 u64 call   8 u8 1: the last frame of this reply   9 u32 count   13 data
 *
 * A reply that needs several frames consists of lines of text. */
#ifndef KV_REPLICATION_FANOUT_H
#define KV_REPLICATION_FANOUT_H

#include "raft/wire.h"
#include "storage/base/hashtable.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define FANOUT_BODY_SIZE_MAX (256u * KIB)

struct core;
struct eval;

/* The values are part of the wire format. node/server/core_fanout.c names the module that defines each body. */
enum fanout_kind {
    FANOUT_PROBE, /* The request and the reply are empty. */
    FANOUT_OPTIONS,
    FANOUT_LIST,
    FANOUT_KILL,
    FANOUT_UNBLOCK,
    FANOUT_PAUSE,
    FANOUT_UNPAUSE,
    FANOUT_REDIRECT,
    FANOUT_GET_OPTIONS,
    FANOUT_WORKERS,
};

/* The reply of one node, or the sum of all. */
struct fanout_reply {
    uint64_t count;
    struct buf text;
    uint64_t node; /* In a sum: a node whose count is not 0. */
    uint64_t
        missing_node; /* In a sum: a node that got the request, but has not replied; 0: none. */
};

struct fanout_request {
    struct list all;
    uint64_t node, call, until_ms;
    uint8_t kind;
    struct buf body;
};

struct fanout {
    bool is_busy;              /* There may be calls, requests or silent peers. */
    struct list calls;         /* Of this node's clients. */
    struct hashtable table;    /* The same, by number. */
    uint32_t number;           /* Of the newest call. */
    struct list requests;      /* From other nodes, oldest first. */
    uint32_t list_count;       /* FANOUT_LIST calls in progress. */
    bool is_silent[PEERS_MAX]; /* The peer has not replied since a call timed out. */
    uint64_t probe_ms;         /* When the silent peers are probed next. */
};

void fanout_init(struct fanout *fanout);
void fanout_close(struct fanout *fanout);

/* Sends a request that gets no reply. */
void fanout_send(struct core *core, enum fanout_kind kind, struct slice body);
/* False inside a transaction. */
bool fanout_may_wait(const struct eval *eval);
/* True if an earlier evaluation of this command has sent its request. */
bool fanout_has_begun(const struct eval *eval);
/* Sends the request of a local command once. Returns NULL and sets eval.is_later until the replies have arrived. The
 * result is valid until the command returns, and empty if the command may not wait. */
const struct fanout_reply *fanout_call(struct eval *eval, enum fanout_kind kind, struct slice body);
/* Discards the result, so that the command can make another call. */
void fanout_end(struct eval *eval);

/* Handles both frames. ERR_CORRUPT: malformed. */
enum err fanout_receive(struct core *core, const struct wire_frame *frame);
/* False while the reply to @request would crowd out other frames. */
bool fanout_may_reply(struct core *core, const struct fanout_request *request);
/* Frees @request. */
void fanout_reply(struct core *core, struct fanout_request *request,
                  const struct fanout_reply *reply);
/* Frees the calls of finished commands, and the requests that have timed out. Probes the silent peers. */
void fanout_reap(struct core *core);

#endif
