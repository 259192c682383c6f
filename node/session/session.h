/* session.h - one client connection: bytes in, replies out in the order of the requests.
 *
 * A reply's bytes are made when its command is evaluated, but they may leave only when what they
 * promise holds: the batch they wait for is applied, and a read round that began after the command arrived has
 * confirmed our leadership. Each such reply is a wait; waits are released strictly in order. A session runs
 * its commands either here (we lead) or at the leader (forwarded), never both at once: it changes over only
 * when nothing is outstanding. */
#ifndef KV_SESSION_SESSION_H
#define KV_SESSION_SESSION_H

#include <stdbool.h>
#include <stdint.h>

#include "client/resp/resp.h"
#include "node/session/head.h"
#include "node/session/output_limit.h"
#include "node/session/preparse.h"
#include "node/session/session_forward.h"
#include "storage/base/bytes.h"
#include "storage/base/hashtable.h"
#include "storage/base/limits.h"

struct core;
struct session;

/* A reply that may not leave yet. */
struct session_wait {
    uint64_t end;    /* Position in the output behind the reply's last byte. */
    uint64_t batch;  /* Batch that must be applied; 0: none. */
    uint64_t read;   /* Read round that must be confirmed; 0: none. */
    bool wrote;      /* It put something into that batch: lost leadership makes it UNCERTAIN. */
    bool moved;      /* Proxy only: not executed here, the origin must take it elsewhere. */
    bool publishes;  /* `change` is instead outbox.sealed_count after the messages of a script. */
    uint32_t change; /* Subscription change that the peers must acknowledge; 0: none. */
};

/* What came of the last EXEC: what it was to publish waits for that. */
struct session_exec {
    bool is_done;   /* It answered what its commands did, once */
    uint64_t batch; /* this batch is applied */
    uint64_t read;  /* and this read round is confirmed. */
};

/* CLIENT REPLY */
enum session_mute {
    SESSION_REPLIES,
    SESSION_SKIPS_NEXT, /* not the next one, */
    SESSION_SKIPS_THIS, /* which is being carried out */
    SESSION_MUTE,
};

enum session_kind {
    SESSION_CLIENT,   /* A socket of this node. */
    SESSION_UPSTREAM, /* A channel from another core (node/bus/channel.h). */
    SESSION_PROXY,    /* The leader's side of a session of another node (node/cluster/proxy.h). */
    SESSION_PARTICIPANT, /* This shard's part of a transaction that another shard coordinates. */
};

/* Zero in all sessions but proxies. */
struct session_proxy {
    uint64_t origin_node;
    uint64_t origin_session;
    uint64_t origin_incarnation;
    uint64_t origin_slow_us; /* The option slowlog-log-slower-than of that node. */
    uint64_t origin_term;    /* FORWARD_HAS_TERM of the last request; 0: none. */
    uint32_t origin_epoch;
    bool moved; /* A request of this epoch was not executed, so neither are the following ones. */
    bool wants_index;        /* FORWARD_WANTS_INDEX (node/cluster/forward.h). */
    uint64_t received; /* Requests of this epoch that have arrived. */
    uint64_t answered;       /* Replies of this epoch that were sent back. */
    uint64_t answered_bytes; /* Their size. */
    uint64_t credit;         /* How many of those bytes the client has read. */
    uint64_t probe_ms;       /* When the leader first examined its probe (node/cluster/role.h). */
};

struct session {
    struct list all;     /* In core.sessions, or the proxies of a peer. */
    struct list ready;   /* In core.ready while it has something to do. */
    struct list dirty;   /* In core.dirty while replies can leave. */
    struct list waiting; /* In core.waiting while waits is not empty, or core.forwarding. */
    struct list
        large_input;      /* In sessions.large_inputs while it holds much of what clients sent. */
    struct unread unread; /* What its client has not taken. */
    struct hashtable_node link; /* In core.session_table or core.proxy_table. */
    uint64_t id;
    void *connection; /* The host's socket, a channel or a participant, by kind. */
    char address[64]; /* Of the client, as text. */
    char *name, *library, *library_version;     /* CLIENT SETNAME, SETINFO; NULL: not said */
    char *trace;                                /* CLIENT SETINFO TRACEPARENT; NULL: none. */
    bool is_trace_for_exec, no_evict, no_touch; /* That ends with a transaction; CLIENT NO-*. */
    char *certified;         /* The name in its verified certificate (owned); NULL: none. */
    struct login *login;     /* node/users/login.h */
    const struct user *user; /* NULL: not authenticated */
    bool is_unrestricted;    /* as its user is */
    bool is_tls;
    uint8_t kind;       /* enum session_kind */
    bool is_followed;   /* One of its requests is timed (node/monitoring/stages.h). */
    bool is_internal;   /* It stands where members reach each other (node/clients/advertise.h). */
    uint8_t protocol;   /* 2 or 3 */
    uint8_t database;   /* SELECT: as the client names it (databases.h) */
    uint8_t mode;       /* enum client_mode */
    uint8_t mute;       /* enum session_mute */
    bool is_readonly;   /* READONLY: a node that does not lead reads for it. */
    bool debugs;        /* SCRIPT DEBUG: it expects that scripts change nothing. */
    bool redirects;     /* CLIENT CAPA redirect: it would rather be sent to the leader. */
    bool closing;       /* Close once everything is sent; no more commands. */
    bool is_eof;        /* The client sends nothing more: close once all is answered. */
    bool is_parked;     /* Its ready node is in a list of sessions_park(). */
    bool write_blocked; /* The socket took less than offered. */
    bool paused;        /* We asked the host to stop reading. */
    uint64_t opened_ms, active_ms; /* Since when; last byte in or out. */
    const struct command *guess;   /* What came last, for command_find_again(). */
    uint64_t command_count;
    uint64_t returned_count; /* Of those, forwarded ones that were put back into the input. */
    uint64_t work_ns; /* What the head command took in former turns (commandstats.h); 0: none. */
    const char *last_command, *last_part; /* Its name, and its subcommand's; NULL: none. */

    struct push *push;   /* What it is told unasked (node/clients/push.h); NULL: nothing */
    struct txn *txn;     /* MULTI and WATCH (node/commands/txn.h); NULL: neither */
    struct route *route; /* node/router/router.h; NULL: it uses only shard 0, directly. */
    /* In. */
    struct buf in;
    uint64_t in_start;                      /* Where the next request begins. */
    uint64_t request_counted, backlog_size; /* Its part of core.request_size; of backlog_size. */
    uint64_t begun_ms;                      /* Since when an incomplete request waits; 0: none. */
    struct resp_parser parser;
    struct preparse preparse;

    /* Out: out.data[0] is position out_base; up to `released` may leave. */
    struct buf out;
    uint64_t out_base;
    uint64_t sent; /* Up to here the host took them. */
    uint64_t released;
    struct session_wait *waits; /* A ring. */
    uint32_t wait_capacity, wait_first, wait_count;
    struct head head; /* What the first command waits for. */
    struct session_exec exec;
    bool exec_selects; /* That EXEC had a SELECT, which holds if it is done: */
    uint8_t exec_database;
    uint64_t indexed; /* What was applied here when a read last waited for that: it will do for */
    uint64_t indexed_size; /* so many bytes of input, which had come before it began. */
    uint64_t parked_ms;    /* Since when its commands wait for a leader; 0: not. */
    struct session_client client;

    struct session_forwarding forward;
    struct session_proxy proxy;
};

/* Fast commands are assumed to take less than this, so only a sample of them is timed. */
#define SESSION_FAST_US 1000u
/* Where the output begins: what stands before a value that is taken as a whole is counted as sent. */
#define SESSION_OUT_START (1u * MIB)
struct session *session_create(enum session_kind kind, uint64_t id, void *connection,
                               uint64_t now_ms);
/* The last step of session_destroy(), when the head command has ended. */
void session_free(struct session *session);

/* Position in the output behind the last byte made so far. */
static inline uint64_t session_end(const struct session *session)
{
    return session->out_base + session->out.size;
}
static inline uint64_t session_input(const struct session *session)
{
    return session->in.size - session->in_start;
}
/* The input that is not consumed yet. Never NULL, also when there is none. */
static inline struct slice session_input_bytes(const struct session *session)
{
    const uint64_t size = session_input(session);
    if (size == 0) return slice_of("", 0);
    return slice_of(session->in.data + session->in_start, size);
}
/* True while a forwarded request is not answered. */
static inline bool session_is_forwarding(const struct session *session)
{
    return session->forward.queue.count > 0;
}
/* That of its next command. */
static inline uint8_t session_database(const struct session *session)
{
    return session->exec_selects && session->exec.is_done ? session->exec_database
                                                          : session->database;
}
static inline bool session_is_proxy(const struct session *session)
{
    return session->kind == SESSION_PROXY;
}
static inline bool session_is_upstream(const struct session *session)
{
    return session->kind == SESSION_UPSTREAM;
}

/* Appends a bulk string to out: the @size bytes at @offset of @bytes (taken, empty afterwards). They become out, in
 * place, if what is there fits in front of them; former pointers into out are invalid. False: nothing happened. */
bool session_take_bulk(struct session *session, struct buf *bytes, uint64_t offset, uint64_t size);
/* Forgets replies that did not leave: those behind position @end, with their waits, down to @wait_count. */
void session_drop_replies(struct session *session, uint64_t end, uint32_t wait_count);
/* The reply whose bytes were just appended to out waits for @wait (end is filled in). */
void session_add_wait(struct session *session, struct session_wait wait);
struct session_wait *session_wait_at(const struct session *session, uint32_t at);
const struct session_wait *session_last_wait(const struct session *session);
/* EXEC was answered: an array, or nothing happened. @wait: what that waits for; NULL: nothing. */
void session_note_exec(struct session *session, struct slice reply,
                       const struct session_wait *wait);
/* Releases waits that hold, in order. True when any bytes became free. */
bool session_release(struct session *session, uint64_t retired_batch, uint64_t confirmed_read);
/* Leadership is lost: replies whose conditions do not hold yet are replaced: those that wrote into a proposed
 * batch (number below @open_batch) by UNCERTAIN, the others by CLUSTERDOWN, or for a proxy by moved. */
void session_fail_waits(struct session *session, uint64_t retired_batch, uint64_t confirmed_read,
                        uint64_t open_batch);

/* Puts @requests (taken, empty afterwards) in front of the input. */
void session_unread(struct session *session, struct buf *requests);
/* The host took @size more bytes of what is released. */
void session_sent(struct session *session, uint64_t size);
void session_check(const struct session *session);
/* Stores a copy of @value in @text, one of the session's three attributes. An empty value clears the attribute. */
void session_set_text(char **text, struct slice value);

#endif
