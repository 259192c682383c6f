/* session_route.h - the part of a client's routing state (node/sharding/router/router.h) that other modules read. */
#ifndef KV_SESSION_SESSION_ROUTE_H
#define KV_SESSION_SESSION_ROUTE_H

#include "node/session/session.h"

/* Before a client authenticates: the limit of an argument, of waiting input and of unread replies. */
#define UNAUTHENTICATED_SIZE OUTPUT_SMALL_SIZE

/* What the only pending command may wait for. */
enum route_wait { ROUTE_RUNS, ROUTE_POPS, ROUTE_LOCKS, ROUTE_REPLICATES };

struct route {
    struct pending_queue queue; /* The commands that each go to one shard. */
    uint32_t pending_count; /* Routed commands without a complete reply. A handoff counts as one. */
    enum route_wait wait;
    uint64_t since_ms; /* When that wait began. */
    bool is_streaming; /* A part of the first pending reply has been passed on. */
    bool is_stalled;   /* The router waits for the client to read its output. */
    bool is_pipe;      /* During a handoff, this core parses no input. */
};

static inline bool session_is_routing(const struct session *session)
{
    return session->route != NULL && session->route->pending_count > 0;
}

/* True while a reply from another node or shard must precede any that this core makes. */
static inline bool session_awaits_replies(const struct session *session)
{
    return session_is_forwarding(session) || session_is_routing(session);
}

/* The commands that have left the input, and are not pending in another core. */
static inline uint64_t session_completed_count(const struct session *session)
{
    const uint64_t routed_count = session->route != NULL ? session->route->pending_count : 0;
    /* A relayed command is still in the input, and has not been counted. */
    const uint64_t forwarded_count = session->head.blocked == NULL ? session->forward.queue.count
                                                                   : 0;
    return session->command_count - forwarded_count - routed_count - session->local_replies.count;
}

/* True if the session runs no command until its client has read some replies. */
static inline bool session_is_output_full(const struct session *session)
{
    const uint64_t size = session_end(session) - session->sent;
    /* The origin reports how much its client has read, so that a slow client is felt here too. */
    if (session_is_proxy(session))
        return session->proxy.answered_bytes + size >= session->proxy.credit + OUTPUT_PAUSE_SIZE;
    return size >= OUTPUT_SMALL_SIZE &&
           (session->user == NULL || size >= session->unread.room || session->unread.is_throttled);
}

static inline enum route_wait session_route_wait(const struct session *session)
{
    return session->route != NULL ? session->route->wait : ROUTE_RUNS;
}

#endif
