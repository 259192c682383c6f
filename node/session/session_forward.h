/* session_forward.h - a session's record of a request forwarded to the leader (node/cluster/forward.h). */
#ifndef KV_SESSION_SESSION_FORWARD_H
#define KV_SESSION_SESSION_FORWARD_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

struct core;
struct session;

enum session_answer {
    SESSION_ASK,       /* Use the leader's reply. */
    SESSION_UNCERTAIN, /* A write was sent, and then the connection broke. */
    SESSION_TRY_AGAIN, /* A read sent before such a write: a retry could observe that write. */
    SESSION_LONG_ARG,  /* The command exceeded a limit and was discarded: enum resp_too_big. */
    SESSION_MANY_ARGS,
    SESSION_LONG_REQUEST,
};

/* What decides whether a command is retried if its reply is lost. */
enum session_retry {
    SESSION_RETRY_READS,   /* It is retried only if it is a read. */
    SESSION_RETRY_KEYED,   /* A write that is retried: KV.LOCK. */
    SESSION_RETRY_SCRIPTS, /* It uses the script cache, and changes nothing else. */
};

/* A request that was forwarded and not answered yet. */
struct session_forward {
    uint64_t size; /* Size of the request in session.forwarded. */
    /* Converts the leader's @reply to @request and appends the client's reply to @out. Returns false if @reply is
     * malformed. NULL: the reply is passed on unchanged. */
    bool (*take)(struct core *core, struct session *session, struct slice request,
                 struct slice reply, struct buf *out);
    bool is_write;
    bool is_exec;   /* The leader's reply decides which messages are published. */
    uint8_t retry;  /* enum session_retry */
    bool may_block; /* A command that may block for a long time (CMD_BLOCKS). */
    bool is_mute;   /* CLIENT REPLY: the leader's reply is not sent to the client. */
    /* enum session_answer: the reply given, in order, instead of sending the request. */
    uint8_t answer;
};

/* A worker's latest request that this node executed as the leader, kept in case the node is deposed before it replies
 * (node/cluster/relay.h). */
struct session_retained {
    struct buf request;
    uint64_t reply_begin; /* Position of its reply in the output. */
    uint64_t term;
    bool is_ordinary, is_exec; /* As in struct blocked. */
};

/* What the node has learned about the client, which decides how its commands are forwarded. */
struct session_client {
    bool is_worker;               /* It waits out a loss of quorum (node/cluster/workers.h). */
    bool may_be_worker;           /* is_worker is set, or the connection has named its library. */
    bool is_probed, knows_leader; /* The probe is sent, and its result (node/cluster/role.h). */
    bool is_routed;      /* An upstream session that serves a router (node/router/routed.h). */
    uint32_t job_credit; /* Bytes that it may write to a full database (node/shard/growth.h). */
    uint64_t workers_version; /* workers.version when it was last found not to be a worker. */
    struct handoff *handoff;  /* It has its client's socket (node/router/handoff.h); NULL: no. */
    struct session_retained retained;
};

#endif
