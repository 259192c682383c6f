/* kv_engine.h - what runs operations, for programs with a loop and for those that wait. Not installed, not exported.
 *
 * An operation (kv_op) is a batch of commands and where it stands; a connection (kv_conn) is a queue of commands that
 * were given to one node, answered in order. kv_turn() is the only place where things move on: it lets time pass,
 * gives pending operations to the connection, sends, and at its end calls back. Everything else only notes what
 * happened and asks for a turn, so that no callback comes from inside a call of the program.
 *
 * With a loop (kv_async_uv.c, the only source that knows libuv) turns come from there. Without one they come from
 * kv_loop_run(), while a call waits. Then there is one operation at a time, and what is to be done for the next one,
 * such as going to the leader, is done before this one is sent: it waits for that a quarter of its time at most.
 *
 * Commands are sent from the memory of their operation. What the kernel has not accepted can be cancelled without a
 * trace; a command that was begun is sent to its end, from a copy of the rest. A node that says nothing while a read
 * waits for half its time is left; writes that it was given stay with it until their deadline. */
#ifndef KV_CLIENT_KV_ENGINE_H
#define KV_CLIENT_KV_ENGINE_H

#include <netdb.h>

#include "client/kv_access.h"
#include "client/kv_verb.h"

/* ---- operations ------------------------------------------------------------------------------ */

enum kv_op_state {
    KV_OP_PENDING, /* waits for a connection */
    KV_OP_WAITING, /* was turned down, waits before it is tried again */
    KV_OP_SENT,    /* is in the queue of a connection */
    KV_OP_DONE,    /* waits to be called back */
};

enum kv_op_kind {
    KV_OP_GET,
    KV_OP_SET,
    KV_OP_DEL,
    KV_OP_INCR,
    KV_OP_TTL,
    KV_OP_COMMAND,
    KV_OP_TXN,
    KV_OP_VERB,
    KV_OP_BATCH,    /* one without commands wants a connection, see kv_ensure_connected() */
    KV_OP_PAGE,     /* of a scan */
    KV_OP_GREETING, /* our own: said on a new connection, and where the leader is */
    KV_OP_WATCH,    /* our own: begins a feed */
};

struct kv_op {
    struct kv_async *async;
    struct kv_op *next; /* in the one list that it is in */
    struct kv_op *previous;
    enum kv_op_state state;
    enum kv_op_kind kind;
    struct kv_batch batch;
    size_t first;     /* items before it are settled */
    size_t end;       /* items from it on were not tried yet */
    size_t awaited;   /* the item whose answer comes next */
    size_t unsent;    /* the first item that was not wholly given to the system */
    size_t sent_size; /* bytes of the commands that were */
    uint32_t try;
    int64_t deadline_ms;
    int64_t try_until_ms; /* then another node is asked */
    int64_t ready_ms;     /* of KV_OP_WAITING */
    int64_t begin_ms;     /* of this try */
    int64_t refused_ms;   /* how long the last node took to say that nobody leads */
    int64_t timeout_ms;
    size_t heap_at; /* its place among those that time will wake */
    int64_t wake_ms;
    struct kv_conn *conn; /* of KV_OP_SENT */
    uint64_t entry;       /* its place in the queue of conn */
    enum kv_socket_status status;
    uint64_t id;
    uint32_t slot_count; /* of kv_once.c, that writes before end hold */
    bool is_ours;        /* no id and no callback, its memory is the owner's */
    bool is_over;        /* the owner may look */
    enum kv_err err;     /* how one without commands ended */
    enum kv_verb verb;
    bool want_previous;
    struct kv_set_options set;
    struct kv_async_scan *scan;
    kv_done *done;
    void *context;
    char message[KV_MESSAGE_SIZE];
};

struct kv_op_list {
    struct kv_op *first;
    struct kv_op *last;
};

/* ---- connections ----------------------------------------------------------------------------- */

enum kv_conn_state {
    KV_CONN_RESOLVING,
    KV_CONN_DIALING,
    KV_CONN_SHAKING, /* the handshake of TLS */
    KV_CONN_GREETING,
    KV_CONN_READY,
    KV_CONN_CLOSED,
};

/* One operation in the queue of a connection. */
struct kv_asked {
    struct kv_op *op; /* NULL: nobody waits for its answers any more */
    size_t owed;      /* this many of them come all the same */
};

struct kv_conn {
    struct kv_async *async;
    struct kv_conn *next;
    int fd;             /* -1: none */
    struct kv_tls *tls; /* NULL: plain */
    char address[KV_ADDRESS_SIZE];
    enum kv_conn_state state;
    bool leaving;   /* takes nothing more; closed when nobody waits for an answer */
    bool is_aside;  /* for one pop that waits at a time: kv_route_aside() */
    bool is_direct; /* to the leader of a shard: kv_slots.h */
    bool deaf;      /* the peer takes no more, but what it said before may still be there */
    struct kv_feed *feed;
    struct addrinfo *found; /* the addresses of its name */
    bool found_is_loops;    /* the loop's resolver made it */
    uint32_t target_next;   /* for kv_socket_target() */
    uint32_t target_left;   /* targets not tried yet */
    int64_t until_ms;       /* for connecting and greeting; KV_NEVER: it may take its time */
    int64_t heard_ms;       /* when something came last */
    struct kv_buffer rest;  /* of a command that was begun and is not waited for any more */
    size_t rest_sent;
    bool is_full; /* the socket's send buffer is full */
    struct kv_buffer in;
    size_t parsed; /* bytes of in that belong to whole replies */
    size_t begin;  /* where those to the first operation begin, once there is one */
    struct resp_scan scan;
    struct kv_asked *queue; /* a ring: places taken_count … put_count - 1, modulo capacity */
    size_t queue_capacity;
    uint64_t taken_count;
    uint64_t sent_count; /* entries before it are with the system */
    uint64_t put_count;
    size_t live_count; /* entries with an op */
    struct kv_op greeting;
    void *watch;  /* of the loop */
    short events; /* of poll(), without one */
    void *lookup;
    bool is_unwelcome; /* the node does not want us */
    bool is_rejected;  /* because of our credentials, which another node may accept */
    char why[KV_MESSAGE_SIZE];
};

/* ---- the client ------------------------------------------------------------------------------ */

struct kv_async {
    struct kv_allocator allocator;
    struct kv_options options; /* without texts */
    struct kv_access *access;  /* NULL: neither TLS nor a user */
    struct kv_log log;
    struct kv_nodes nodes;
    struct kv_slots *slots; /* NULL unless the cluster is sharded */
    char shard[4];          /* Every connection begins with KV.ROUTE to this shard; empty: none. */
    bool stays;             /* kv_stay(): nobody else is asked */
    bool asks_once;         /* and that node has one try */
    struct kv_once once;
    uint32_t once_free[KV_ONCE_SLOTS];
    uint32_t once_free_count;
    uint64_t random;
    uint32_t process; /* that used it last */

    struct kv_op_list pending;
    struct kv_op_list waiting;
    struct kv_op_list done;
    struct kv_op **heap; /* by wake_ms */
    size_t heap_count;
    size_t heap_capacity;
    struct kv_op **table; /* by the lower half of an id, less one */
    uint32_t *generations;
    size_t table_capacity;
    size_t generation_capacity;
    size_t table_count; /* places that were ever used */
    size_t op_count;    /* operations of the program under way */
    struct kv_op *spare;
    uint32_t spare_count;
    uint32_t *places; /* of the table that are free */
    size_t place_capacity;
    size_t place_count;

    struct kv_conn *conns;
    struct kv_conn *main;   /* operations go here */
    struct kv_conn *dialed; /* the next main one, when it is greeted */
    struct kv_conn *asked;  /* whose answer about the leader and the members is awaited */
    struct kv_op question;
    uint32_t dial_failures; /* without a success */
    uint32_t nobody_count;  /* of them, the last ones where nobody listened */
    uint32_t slow_count;    /* log-ins that took too long, since the last one that did not */
    struct kv_distrust distrust;
    struct kv_round round;
    int64_t dial_ready_ms; /* not before */
    bool
        is_seeking; /* a main one is wanted though no operation waits, to hear who the members are */
    int64_t leader_check_ms;
    char avoid[KV_ADDRESS_SIZE]; /* a leader that could be dialled but did not answer */
    int64_t avoid_until_ms;
    char why[KV_MESSAGE_SIZE]; /* no node can be reached */

    struct kv_feed *feeds;
    struct kv_async_scan *scans;
    struct kv_entry *entries; /* of the page that is told */
    size_t entry_capacity;
    struct kv_told told;

    void *loop;       /* kv_async_uv.c; NULL: kv_loop_run() */
    bool turn_is_due; /* the rest is for kv_loop_run() */
    int waker;        /* a descriptor that ends it when it is readable; -1: none */
    bool is_woken;    /* that happened */
    bool is_over;
    int64_t timer_ms;
    bool closing;
    void (*closed)(void *context);
    void *closed_context;
};

#endif
