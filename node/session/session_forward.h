/* session_forward.h - what a session remembers of a request that went to the leader (node/cluster/forward.h). */
#ifndef KV_SESSION_SESSION_FORWARD_H
#define KV_SESSION_SESSION_FORWARD_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

struct core;
struct session;

enum session_answer {
    SESSION_ASK,       /* The leader's. */
    SESSION_UNCERTAIN, /* A write that was sent, then the connection broke. */
    SESSION_TRY_AGAIN, /* A read that was sent before such a write: asked again it could see that write. */
    SESSION_LONG_ARG, /* A command beyond a limit, which was not kept: enum resp_too_big. */
    SESSION_MANY_ARGS,
    SESSION_LONG_REQUEST,
};

/* A request that was forwarded and not answered yet. */
struct session_forward {
    uint64_t size; /* Of its bytes in forwarded. */
    /* Takes what the leader replies to @request and appends what the client is told. False: nonsense. NULL: the client
     * is told all of it. */
    bool (*take)(struct core *core, struct session *session, struct slice request,
                 struct slice reply, struct buf *out);
    bool is_write;
    bool is_exec;    /* What the leader replies decides what is published. */
    bool is_again;   /* A write that is asked again when its answer is lost (KV.LOCK). */
    bool is_patient; /* A command that may wait for long (CMD_BLOCKS). */
    bool is_mute;    /* CLIENT REPLY: the client is not told what the leader replies. */
    uint8_t answer;  /* enum session_answer: what it gets in its turn instead of being sent. */
};

#endif
