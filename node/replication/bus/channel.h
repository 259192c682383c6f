/* channel.h - client connections from one core to another, multiplexed over the bus.
 *
 * A channel is an ordered byte stream with flow control. Its far end is an ordinary session with `is_upstream` set,
 * which speaks RESP and forwards commands to its shard's leader as for any client. */
#ifndef KV_REPLICATION_BUS_CHANNEL_H
#define KV_REPLICATION_BUS_CHANNEL_H

#include "node/replication/bus/bus.h"

struct channel;
struct session;

enum channel_state {
    CHANNEL_OPEN,
    CHANNEL_REFUSED, /* The session was never created, so nothing was executed. */
    CHANNEL_CLOSED,  /* The far end closed the session, after sending all of its output. */
    CHANNEL_LOST,    /* The far end is unreachable. Unanswered commands may have been executed. */
};

/* Opens a session with the user, address, database, protocol and client mode that @client has now. @client is marked
 * ready whenever the channel gains input, drains its backlog or leaves CHANNEL_OPEN, and must outlive the channel.
 * With NULL, the session uses RESP2 and the system user, who may execute CMD_INTERNAL commands. */
struct channel *channel_open(struct core *core, struct bus_address to, struct session *client);
/* Ends the wakeups of the client, which need not outlive the channel any more. */
void channel_forget_client(struct channel *channel);
/* Frees the channel. The far end sees a closed connection; the backlog is discarded. */
void channel_close(struct channel *channel);
enum channel_state channel_state(const struct channel *channel);

/* Copies all of @bytes. The caller bounds memory by waiting while channel_backlog() exceeds a limit of at least
 * CHANNEL_BACKLOG_MIN. */
#define CHANNEL_BACKLOG_MIN (16u * KIB)
void channel_write(struct channel *channel, struct slice bytes);
uint64_t channel_backlog(const struct channel *channel); /* Bytes written but not yet sent. */
/* Half-closes the channel after the backlog. */
void channel_shutdown(struct channel *channel);
/* Sends a cancellation (node/server/abandon.h) ahead of the backlog. @kind: enum departure_kind. */
void channel_cancel(struct channel *channel, uint8_t kind);
/* Sends the client's current user again. No request may be outstanding. */
void channel_update_login(struct channel *channel);

/* Names a channel from core 0 to a local core, for channel_session_of(). False unless it is open and idle, and has sent
 * the client's current user. */
bool channel_ticket(struct channel *channel, uint64_t *ticket);

/* The received bytes, valid until channel_consume() or the end of the iteration, in any state. The far end stops
 * sending when CHANNEL_WINDOW_SIZE bytes are unconsumed, so a larger reply must be consumed in pieces. */
#define CHANNEL_WINDOW_SIZE (256u * KIB)
struct slice channel_input(const struct channel *channel);
void channel_consume(struct channel *channel, uint64_t size);
/* Gives the @keys of all calls of channel_invalidate() that have arrived. False: there are none. */
bool channel_take_invalidation(struct channel *channel, struct buf *keys);

/* ---- the far end (node/server/upstream.h) ---- */

struct channel_options {
    uint8_t face, protocol, database;
    bool is_tls;
};

/* The current state of an accepted channel. */
struct channel_event {
    struct channel *channel;
    struct session *session; /* NULL: call channel_accept() or channel_refuse(). */
    struct channel_options options;
    struct buf login; /* Given to the caller; empty if unchanged. */
    bool is_eof;      /* No bytes follow channel_input(). */
    uint8_t cancel;   /* The argument of a new channel_cancel(); 0: none. */
};

/* Returns the next accepted channel that is new, has input, has drained its backlog or has ended. */
bool channel_next_event(struct core *core, struct channel_event *event);
void channel_accept(struct channel *channel, struct session *session);
/* Returns NULL if that channel has ended. */
struct session *channel_session_of(struct core *core, uint64_t ticket);
/* Returns the node at the other end, or 0 once the channel has ended. */
uint64_t channel_peer_node(const struct channel *channel);
void channel_refuse(struct channel *channel); /* Frees it. */
/* Writes as much of @bytes as keeps the backlog small, and returns that size. channel_close() sends the backlog. */
uint64_t channel_offer(struct channel *channel, struct slice bytes);
/* Sends what the session waits for (node/session/wait_state.h), ahead of the backlog. */
void channel_report_wait(struct channel *channel, struct slice report);
/* False if the channel has ended, or if its opener runs release 0.5 or older. */
bool channel_can_invalidate(const struct channel *channel);
/* True if a message of @size bytes, behind the backlog and @ahead_size more, must wait for credit or other channels. */
bool channel_would_delay(const struct channel *channel, uint64_t ahead_size, uint64_t size);
/* Invalidates @keys in the client's cache, ahead of the backlog. They are bulk strings; empty: all keys. */
void channel_invalidate(struct channel *channel, struct slice keys);
/* Makes channel_next_event() return the channel, or wakes its client. */
void channel_notify(struct channel *channel);

/* ---- for the event loop ---- */

/* Handles BUS_CHANNEL and BUS_UNREACHABLE. */
void channel_receive(struct core *core, const struct bus_message *message);
/* Call after users have changed. Sends the users that differ from what the far ends have, so that a blocked command
 * does not keep permissions that a local user has lost. */
void channel_refresh_logins(struct core *core);
/* Passes what can be sent to the bus, and handles timeouts. Returns the next deadline. */
uint64_t channel_flush(struct core *core);
/* Resets all muxes when the core has stopped. */
void channel_reset_all(struct core *core);
/* Call after the owners have closed their channels. */
void channel_close_all(struct core *core);

#endif
