/* handoff.h - connection handoff: a shard's thread serves a client's socket directly, bypassing the router.
 *
 * The router (router_handoff.h) lends the socket to the client's idle upstream session on the local leader. Core 0
 * keeps the client's session, but neither reads nor writes. The upstream session executes commands on its own slots,
 * transactions of such commands, and commands that have the same reply anywhere. For anything else it waits for its
 * pending replies, and returns the socket with the open transaction, the unread input and the unsent output. A command
 * that has begun, such as a blocked pop, stays in the upstream session, and becomes an ordinary routed one. The shard
 * never waits for the client, and no command is executed twice.
 *
 * Meanwhile the channel carries only reports to the router. The first one confirms the handoff. */
#ifndef KV_SHARDING_ROUTER_HANDOFF_H
#define KV_SHARDING_ROUTER_HANDOFF_H

#include "node/commands/call.h"
#include "node/session/session.h"
#include "node/session/traits.h"

#define HANDOFF_MARK 'H' /* No reply starts with it. */

/* Never leaves the process. It has no padding. */
struct handoff_report {
    uint8_t mark;
    bool is_last;
    bool
        is_eof; /* No input follows the last report's. With TLS, core 0 could not read that again. */
    bool is_closing;        /* The client is to be disconnected after the last report's output. */
    uint32_t command;       /* The latest one, as its position in the command table. */
    uint64_t command_count; /* Since the previous report. */
    uint64_t request_count; /* Those of them that the client has sent: an EXEC runs as two. */
    uint64_t received_size, sent_size; /* Likewise. */
    /* The bytes that follow the last report. */
    uint64_t txn_size, input_size, output_size;
    uint64_t trusted_size; /* As in struct session, of that input. */
    /* The size of the input's first command if the upstream session goes on with it, and how long it has blocked. */
    uint64_t begun_size, waited_ms;
    /* As in struct departure. */
    uint16_t departure_kind, is_reset;
    uint32_t stalled_ms;
};

struct handoff {
    struct list all;
    struct session *session;
    void *connection; /* The host's; NULL if it broke. */
    bool is_ending, is_eof;
    uint64_t received_size, request_count; /* Not reported yet. */
    uint64_t command_count, sent;          /* Of the session, as last reported. */
    uint64_t reported_ms;
};

/* True if @call has a key, needs nothing from the router but its shard, and leaves the state of @session unchanged. */
bool handoff_is_simple(const struct session *session, const struct call *call);

/* Implements core_client_adopt(). */
struct session *handoff_begin(struct core *core, void *connection, uint64_t ticket,
                              struct slice input);
/* Call with each result of the parser. If it returns false, the request is left to the router. */
bool handoff_admits(struct core *core, struct session *session, enum resp_status status);
/* Stops executing commands. handoff_flush() returns the socket once no reply waits. */
void handoff_end(struct core *core, struct session *session);
void handoff_end_all(struct core *core);
bool handoff_is_idle(const struct core *core); /* True if all sockets are returned. */
/* Like net.client_send() and net.client_pause(). */
uint64_t handoff_send(struct core *core, struct session *session, struct slice bytes);
void handoff_pause(struct core *core, struct session *session, bool is_paused);
/* Call before the channels are flushed. */
void handoff_flush(struct core *core);
/* Call when the session is closed. The router then disconnects the client. */
void handoff_drop(struct core *core, struct session *session);
/* Frees all state without calling the host. */
void handoff_close(struct core *core);

#endif
