/* router_inner.h - internals shared by the source files of router.h. Sets of shards are bit masks. */
#ifndef KV_SHARDING_ROUTER_ROUTER_INNER_H
#define KV_SHARDING_ROUTER_ROUTER_INNER_H

#include "node/replication/bus/channel.h"
#include "node/replication/bus/rpc.h"
#include "node/runtime/reply_scan.h"
#include "node/sharding/router/routed.h"
#include "node/sharding/router/router.h"
#include "node/sharding/router/router_batch.h"
#include "node/sharding/router/router_handoff.h"
#include "node/sharding/router/router_pin.h"
#include "node/sharding/router/router_reads.h"
#include "node/sharding/router/router_round.h"
#include "node/sharding/router/router_scripts.h"
#include "node/sharding/router/router_stale.h"
#include "node/sharding/router/target.h"

#define ROUTER_DOWN_TEXT                                                                           \
    "CLUSTERDOWN the shard is not available: the command was not executed, try again later"
#define ROUTER_BIT(shard) (UINT64_C(1) << (shard))
/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define ROUTER_EACH(shard, shards)                                                                 \
    for (uint64_t shard##s_left = (shards), shard = 0;                                             \
         shard##s_left != 0 && (shard = (uint64_t)__builtin_ctzll(shard##s_left), true);           \
         shard##s_left &= shard##s_left - 1)
/* NOLINTEND(bugprone-macro-parentheses) */

struct router_replica {
    uint64_t node, chosen_ms;           /* The cached result of router_replica(). */
    uint64_t avoided, avoided_until_ms; /* A node that has just failed. */
};

struct router {
    struct core *core;
    struct list clients;
    uint64_t tick_ms;
    /* The routing table: the shard map, corrected by what shards have replied since. */
    uint8_t owners[SPACE_DATABASES][SLOT_COUNT];
    uint64_t shards_of[SPACE_DATABASES]; /* Includes all owners. */
    const struct slot_rules
        *rules[SPACE_DATABASES]; /* Those of the map, if the database is split. */
    uint32_t rules_hashes[SPACE_DATABASES];
    uint64_t version; /* Increases when an owner or a rule changes. */
    uint64_t map_version;
    uint64_t shards;         /* Those that accept commands. */
    uint32_t home_databases; /* A bit for each database that is whole in shard 0. */
    struct router_replica replicas[SHARDS_MAX];
    uint64_t handoff_shards; /* Those that may have sockets, and have not been recalled. */
    struct router_changes changes;
    struct router_scripts *scripts;
    struct router_fences *fences; /* NULL: the node has no tracking clients. */
    struct buf scratch;
    const struct router_search *large_search; /* It is being retried for lack of memory. */
    struct floor floors[SHARDS_MAX];          /* router_round.h */
};

struct router_upstream {
    struct channel *channel;
    struct bus_address to;
    uint32_t pending_count;
    uint32_t batch_count;   /* Requests of a batch whose reply has not begun. */
    uint32_t state_version; /* The last client state that it was sent. */
    bool is_feed;
    /* The message that is being read. */
    uint8_t kind; /* Its first byte; 0: none has begun. */
    struct reply_scan scan;
    struct buf collected;
    uint64_t taken_size;  /* Bytes of the channel's input that the reader has borrowed. */
    uint64_t peeked_size; /* Those that router_upstream_peek() has examined. */
};

enum router_request_kind {
    REQUEST_PLAIN,
    REQUEST_WATCH,
    REQUEST_EXEC,
    REQUEST_FEED,
    REQUEST_POP,
    REQUEST_DIAGNOSTIC, /* Its reply goes into the open transaction (router_pin.h). */
};

/* Consecutive failures. They delay the next attempt, and end with an error after the option park. */
struct router_backoff {
    uint64_t first_ms, last_ms, retry_ms;
};

/* The search for the owner of slots that a shard has returned. */
struct router_detour {
    bool is_active;
    struct slot_range range;
    uint8_t shard;              /* The one being tried. */
    uint64_t candidates, tried; /* Shards. */
    uint64_t version;           /* Of the routing table. */
};

struct router_client {
    struct route route; /* First: session.route points here. */
    struct router *router;
    struct session *session;
    struct list all;
    /* Precedes the commands in route.queue, if there is one. */
    struct router_gather *gather;
    struct router_split *split; /* Likewise (router_split.h). */
    uint64_t version;           /* The routing table by which they were sent. */
    bool is_exclusive;          /* No command may join them. */
    bool is_ordered;            /* They may be in only one upstream session at a time. */
    bool is_stopping, is_recalled;
    enum blocking_cancel cancel;
    struct buf marks; /* Of the pending pop (node/engine/blocking.h). */
    struct router_backoff backoff;
    uint8_t backoff_shard;
    struct router_detour detour;
    /* An upstream session that is not in this table is closed when it has nothing pending. */
    struct router_upstream *upstreams[SHARDS_MAX];
    uint64_t connected, written; /* Shards in the table, and shards that have been sent a write. */
    struct bus_address pin;      /* The replica that KV.ROUTE chose; node 0: none. */
    struct router_handoff handoff;
    struct list feeds;
    uint64_t feed_rules_hash; /* The permissions with which the pending KV.WATCH was sent. */
    /* The connection state for upstream sessions, and what it was made from. */
    struct buf state;
    uint32_t state_version;
    bool is_state_stale, is_worker;
    uint8_t database;
    uint64_t tracker_serial; /* 0: the client gets no invalidations. */
    /* CLIENT TRACKING waits for the shards, so no broadcast has been missed. */
    bool is_subscribing;
    struct router_scripts_wait scripts;
    struct router_reads *reads;   /* The attempt at the first requests of the queue, or NULL. */
    struct router_search *search; /* Of the head command, or NULL. */
    struct rpc cursor;            /* For the head command (router_cursor.h). */
    struct router_round *round;   /* Of the pending validated read, or NULL. */
    uint32_t conflict_count;      /* Of that read. */
    uint64_t first_round_ms;      /* When it began. */
};

static inline struct pending_request *router_request_at(const struct router_client *client,
                                                        uint32_t at)
{
    return pending_at(&client->route.queue, at);
}

/* router.c. The first returns NULL in other cores, and while the node has no shard map. */
struct router *router_of(struct core *core);
struct router_client *router_client_of(struct router *router, struct session *session);
/* Drops all pending commands, and closes the connection after the output so far. */
void router_disconnect(struct router_client *client);
/* Disconnects a worker, and returns true, if it must not get @reply (pending_withhold()). */
bool router_withholds(struct router_client *client, struct slice reply);
/* True if the client must read before it gets more output. */
bool router_is_stalled(struct router_client *client, uint64_t room);
/* Call after a part of a reply was appended to the output, or was dropped because it @is_mute. */
void router_add_part(struct router_client *client, bool is_last, bool is_mute);
/* Passes on the invalidations that have arrived. Call before output is sent. */
void router_relay_invalidations(struct core *core);

/* router_table.c */
void router_table_load(struct router *router, const struct shard_map *map);
void router_table_learn(struct router *router, struct slot_range range, uint8_t shard);
/* The node whose replica new commands go to, or 0. */
uint64_t router_replica(struct router *router, uint64_t shard);
void router_avoid(struct router *router, struct bus_address address);

/* router_upstream.c. These return NULL if no replica is up; the second also if the session must be replaced and
 * still has requests pending. */
struct router_upstream *router_upstream_open(struct router_client *client, uint64_t shard);
struct router_upstream *router_upstream_get(struct router_client *client, uint64_t shard);
/* True if it is on another node that no longer leads, and which may therefore be frozen. */
bool router_upstream_is_superseded(struct router_client *client,
                                   const struct router_upstream *upstream);
/* Takes it out of the table. */
void router_upstream_retire(struct router_client *client, const struct router_upstream *upstream);
void router_upstream_close(struct router_client *client, struct router_upstream *upstream);
/* Closes the idle sessions on replicas that @map no longer has. A deleted replica does not close them, and its
 * successor would reset the channel, which makes the next write uncertain. */
void router_upstream_close_absent(struct router *router, const struct shard_map *map);
void router_upstream_message(struct router_client *client, struct router_upstream *upstream,
                             struct slice message);
/* Sends the client's connection state if that has changed. */
void router_upstream_sync(struct router_client *client, struct router_upstream *upstream);

/* READ_HEADER is like READ_WHOLE, but takes only the first line of an array. */
enum router_read { READ_PUSHES, READ_WHOLE, READ_PIECES, READ_HEADER };
enum router_input {
    INPUT_NONE,
    INPUT_PIECE,
    INPUT_REPLY,       /* A whole reply, or its last piece. */
    INPUT_WRONG_SHARD, /* The bytes are the hint. No pending command was executed. */
    INPUT_RETURNED,    /* Likewise, for another reason. */
    INPUT_LOST,
};
/* Passes on copies of the invalidations behind replies that wait for their turn, once after each consumed reply. */
void router_upstream_peek(struct router_client *client, struct router_upstream *upstream);
/* Passes invalidations on, and reads the next reply. Call router_upstream_consume() after using @bytes. */
enum router_input router_upstream_read(struct router_client *client,
                                       struct router_upstream *upstream, enum router_read mode,
                                       struct slice *bytes);
void router_upstream_consume(struct router_upstream *upstream);

/* router_queue.c. Returns false if the command must wait. */
bool router_queue_add(struct router_client *client, const struct call *call, struct target target);
/* Adds the request @bytes, which @upstream has been executing for @waited_ms. No other one may be pending. */
void router_queue_adopt(struct router_client *client, struct router_upstream *upstream,
                        struct slice bytes, uint64_t waited_ms);
void router_queue_send(struct router_client *client, struct pending_request *request,
                       struct slice bytes);
void router_queue_pop(struct router_client *client); /* The first request has been answered. */
/* Ends the first request as pending_fail() does. */
void router_queue_reject(struct router_client *client, const char *error);
void router_queue_serve(struct router_client *client);
void router_queue_clear(struct router_client *client);
/* Parses a stored request. The result borrows from @parser, which the caller closes. */
struct call router_parse(struct resp_parser *parser, struct slice request);
/* The same with the memory of an initialized @parser. */
struct call router_parse_next(struct resp_parser *parser, struct slice request);

/* router_retry.c. The first returns false once the failures have lasted too long. */
bool router_backoff(struct router_client *client, struct router_backoff *backoff);
/* If it returns false, the client is served again in time. */
bool router_backoff_is_over(struct router_client *client, const struct router_backoff *backoff);
void router_retry_postpone(struct router_client *client); /* Delays or fails the first request. */
void router_retry_elsewhere(struct router_client *client, uint8_t shard, uint8_t hint);
/* The upstream session of the first request has ended with @input. */
void router_retry_after(struct router_client *client, enum router_input input, struct slice bytes);
/* Sends all unsent requests. Returns false if the first one must wait. */
bool router_retry_send(struct router_client *client);
void router_retry_succeeded(struct router_client *client, struct slice reply);

/* router_gather.c. The first returns the shards that a command goes to. */
uint64_t router_gather_shards(const struct router *router, const struct session *session,
                              enum merge_kind kind);
void router_gather_begin(struct router_client *client, const struct call *call,
                         enum merge_kind kind);
void router_gather_serve(struct router_client *client);
bool router_gather_is_read(const struct router_client *client);
void router_gather_end(struct router_client *client);
/* Part of router_check(). Returns the shards whose reply the command awaits. */
uint64_t router_gather_check(const struct router_client *client);

/* router_feed.c */
void router_feed_send(struct router_client *client, const struct pending_request *request,
                      struct slice bytes);
/* If @reply has started a feed, takes the request's upstream session. */
void router_feed_adopt(struct router_client *client, struct pending_request *request,
                       struct slice bytes, struct slice reply);
bool router_feed_unwatch(struct router_client *client, struct slice id);
void router_feeds_serve(struct router_client *client);
void router_feeds_close(struct router_client *client);
/* Part of router_check(). */
void router_feeds_check(const struct router_client *client);

#endif
