/* tracking_remote.h - tracking across nodes: REDIRECT to a client of another node, and the reads of forwarded scripts.
 *
 * The tracker's node sends the invalidations to the listener's node. None may be lost unnoticed, so it also sends
 * heartbeats. If they are not acknowledged, the connection breaks or its queue is full, the node disconnects those
 * tracking clients and begins a new epoch. The listener's node invalidates all keys when the epoch changes or the
 * heartbeats end. Its timeout is the longer one, so that this follows the last read.
 *
 * A TRACKING frame is a u8 kind and:
 *
 *   1 INVALIDATE  u64 client ID, sized name of the tracker's user, u32 count (0: all keys), the keys as bulk strings
 *   2 GONE        u64 client ID of a listener that does not exist
 *   3 HEARTBEAT   u64 the sender's monotonic time, u64 epoch
 *   4 ACK         u64 that time
 *   5 READ        u64 session at the origin, u64 the leader's applied index, u8 database, the key (empty: any key) */
#ifndef KV_PUBSUB_TRACKING_TRACKING_REMOTE_H
#define KV_PUBSUB_TRACKING_TRACKING_REMOTE_H

#include "raft/wire.h"
#include "storage/base/limits.h"

struct core;
struct session;
struct tracker;

/* A node with listeners of this node's trackers. */
struct tracking_target {
    uint64_t node; /* 0: none. */
    uint32_t link_count;
    uint64_t acked_ms;     /* When the newest acknowledged heartbeat was sent. */
    uint64_t heartbeat_ms; /* When the next one is due. */
    bool has_dropped;
};

/* A node with trackers of this node's listeners. */
struct tracking_source {
    uint64_t epoch;
    uint64_t until_ms; /* 0: none. */
};

/* The arrays are indexed like the peers. */
struct tracking_remote {
    uint64_t failure_count;
    struct tracking_target targets[PEERS_MAX];
    struct tracking_source sources[PEERS_MAX];
};

/* ---- the tracker's node ---- */

uint64_t tracking_remote_epoch(const struct core *core);
/* Sets tracker.redirect_node to @node, which is a peer or 0. */
void tracking_remote_redirect(struct core *core, struct tracker *tracker, uint64_t node);
/* As tracking_send(). */
void tracking_remote_send(struct core *core, const struct tracker *tracker, struct slice keys,
                          uint64_t count);

/* ---- the listener's node ---- */

void tracking_remote_listen(struct core *core, struct session *listener, uint64_t node,
                            uint64_t epoch);
/* Call when the incoming connection from @node is closed. */
void tracking_remote_lost(struct core *core, uint64_t node);

/* ---- the leader ---- */

/* Tells the origin of @proxy that its script is about to read @key. The report precedes the reply on the same link. */
void tracking_remote_report_read(struct core *core, struct session *proxy, uint8_t database,
                                 struct slice key);

/* ---- both ---- */

/* ERR_CORRUPT: malformed. */
enum err tracking_remote_receive(struct core *core, const struct wire_frame *frame);
void tracking_remote_tick(struct core *core);

#endif
