/* bench.h - a load generator for Redis and etcd servers: an epoll loop on each thread. docs/reference/kvbench.md is its
 * manual.
 *
 * Each connection keeps at most `pipeline` requests outstanding and sends the next ones when replies came. What
 * it costs matters as much as what it measures, because generator and servers share the machine: requests are
 * copied from a template, values are never copied when they come back, and the clock is read once for all that one
 * read() brought.
 *
 * With a `rate` the loop is open: requests are due by the clock, whatever was answered, and their latency counts
 * from then, also while they wait for room in a pipeline.
 *
 * A reply counts as a success only when it is the one the request asks for; everything else is an error and is
 * in neither the rate nor the latencies. */
#ifndef KV_TESTS_BENCH_H
#define KV_TESTS_BENCH_H

#include <stddef.h>
#include <sys/types.h>

#include "node/resp/slot.h"
#include "tests/bench/bench_keys.h"
#include "tests/bench/bench_options.h"
#include "tests/bench/bench_schedule.h"
#include "tests/bench/bench_tally.h"

#define BENCH_POOL_SIZE (64u * 1024u) /* values begin at any of so many places of a random text */
#define BENCH_INPUT_SIZE (256u * 1024u)
#define BENCH_ERROR_SIZE 160u
#define BENCH_DIGITS 12u
#define BENCH_KEY_SIZE (4u + BENCH_DIGITS) /* "key:" and the digits */

/* Owned bytes that are appended at the end and consumed from the start. */
struct bench_bytes {
    uint8_t *data;
    size_t start;
    size_t size; /* end of what is there; start <= size <= capacity */
    size_t capacity;
};

enum bench_phase { BENCH_WARMUP, BENCH_MEASURE, BENCH_DRAIN, BENCH_DONE };
enum bench_outcome { BENCH_SUCCESS, BENCH_MISS, BENCH_ERROR };

/* One request on its way. */
struct bench_request {
    uint64_t sent_ns; /* with a rate: when it was due */
    uint32_t key;
    uint32_t extent; /* BENCH_RANGE: how many keys; else the element of a collection */
    enum bench_kind kind;
    uint8_t expected; /* RESP: the form of its reply, see bench_resp.c */
    uint8_t replies;  /* RESP: those that are still to come */
    bool is_found;    /* RESP: one of them was a success */
    bool is_failed;   /* RESP: one of them was an error */
};

/* How far the RESP reply that is coming in has been read. */
struct bench_reply {
    uint64_t items;  /* that are still to begin; 0 between replies */
    uint32_t skip;   /* bytes of a string that are still to come */
    bool has_string; /* that is not null */
    bool has_value;  /* a string of the size of values */
};

struct bench_conn {
    int fd;
    struct ssl_st *tls;  /* NULL: plain */
    bool holds_input;    /* TLS has read more than it gave: epoll will not tell */
    bool waits_for_room; /* epoll watches for writing too */
    bool is_ready;       /* with a rate: it is in the queue of those whose pipeline has room */
    bool is_loaded; /* with a rate: it is in the list of those that got requests in this turn */
    uint32_t inflight_max; /* requests that may be outstanding */
    uint32_t inflight;
    struct bench_bytes out;
    struct bench_bytes rest;     /* the beginning of a line whose end is still to come */
    struct bench_request *queue; /* RESP: a ring of queue_size requests, oldest at queue_head */
    uint32_t queue_size;         /* a power of two */
    uint32_t queue_head;
    struct bench_reply reply;
    struct bench_etcd *etcd; /* the HTTP/2 side, see bench_etcd.c */
    struct bench_conn *next_ready, *next_loaded;
};

/* The bytes of a request or a reply that are always the same. */
struct bench_template {
    uint8_t data[64];
    uint32_t size;
};

/* One thread, with its share of the connections and of the requests. */
struct bench {
    struct bench_options options; /* without the password */
    struct bench_run *run;
    uint32_t thread;
    struct bench_conn *conns;
    uint32_t conn_count;
    int epoll_fd, timer_fd;
    enum bench_phase phase;
    uint64_t random; /* state of the generator of keys */
    struct bench_zipf zipf;
    uint64_t fill_next;  /* of all elements of all keys */
    uint64_t now_ns;     /* as of the last read, or the last time that the timer rang */
    uint64_t mark_ns;    /* when the warm-up or the interval ends */
    uint64_t stop_ns;    /* when measuring ends at the latest */
    uint64_t timeout_ns; /* when everything does */
    uint64_t timer_ns;   /* what the timer is set to */
    uint64_t end_ns, last_reply_ns;
    uint64_t quota;     /* its share of `requests`; UINT64_MAX: no limit */
    uint64_t issued;    /* of the phases so far that count towards the quota */
    uint64_t completed; /* while measuring, with errors */
    uint64_t inflight;
    bool timed_out;
    uint64_t client_cpu_us; /* when measuring began, then what it took */

    /* The open loop. */
    struct bench_schedule schedule;
    struct bench_pace pace;
    uint64_t next;    /* the number of the first request that is neither sent nor dropped */
    uint64_t turn_ns; /* when requests were last looked for */
    bool is_blocked;  /* one was due then, and found no room */
    struct bench_conn *ready, *ready_last, *loaded;
    uint64_t late;    /* requests that left more than BENCH_LATE_NS after their time */
    uint64_t dropped; /* requests that were due while measuring, and not sent */

    char first_error[BENCH_ERROR_SIZE];
    const uint8_t *pool; /* the run's */
    uint8_t *input;      /* where every read() goes */
    struct bench_template set_head, set_tail, get_head, value_head;
    struct bench_sheet sheet;
};

/* What the threads share. */
struct bench_run {
    struct bench_options options;
    struct bench *threads;
    struct bench_conn *conns;
    uint32_t conn_count;
    uint8_t masters[SLOT_COUNT]; /* --cluster: the target of each slot */
    struct ssl_ctx_st *tls;
    uint8_t *pool; /* BENCH_POOL_SIZE + value_size bytes to take values from */
    uint64_t begin_ns, end_ns;
    _Atomic uint64_t measure_ns; /* set by the first thread whose warm-up is over */
    double begin_unix;           /* the wall clock at begin_ns, in seconds */
    struct bench_inserts inserts;
    struct bench_tally tally;
};

/* ---- bench_run.c: connections and threads; bench_load.c: the loop of one; bench_report.c --------------------- */

void bench_run_open(struct bench_run *run);
void bench_run_measure(struct bench_run *run);
void bench_run_close(struct bench_run *run);
uint64_t bench_clock_ns(void);
uint64_t bench_ns(double seconds);
void bench_load_run(struct bench *bench);
/* A request has its last reply: counts it. */
void bench_complete(struct bench *bench, struct bench_conn *conn,
                    const struct bench_request *request, enum bench_outcome outcome);
void bench_report(const struct bench_run *run);

/* ---- bench_work.c: what is asked, in any protocol ------------------------------------------------------------- */

uint64_t bench_random(uint64_t *state);
/* Chooses kind, key and extent of the next request. */
void bench_pick(struct bench *bench, struct bench_request *request);
/* A kind alone, as often as bench_pick() chooses it. */
enum bench_kind bench_pick_kind(struct bench *bench);
/* A value of options.value_size bytes, borrowed. */
const uint8_t *bench_value(struct bench *bench);
uint32_t bench_slot(uint32_t key);
uint32_t bench_pick_in_slots(struct bench *bench, struct bench_slots slots); /* a random key */
void bench_digits(uint8_t *digits, uint32_t key); /* BENCH_DIGITS of them */
/* Keeps @text if it is the first error: also a warm-up that fails says what the rest of the run will be. */
void bench_note_error(struct bench *bench, const void *text, size_t size);
void bench_bytes_put(struct bench_bytes *bytes, const void *data, size_t size);
uint8_t *bench_bytes_reserve(struct bench_bytes *bytes, size_t size); /* the caller adds to size */

/* ---- bench_secure.c: TLS and logging in -------------------------------------------------------------------- */

void bench_secure_open(struct bench_run *run);
void bench_secure_open_conn(struct bench_run *run, struct bench_conn *conn,
                            const struct bench_target *target);
/* While the socket still blocks: sends @request, and gives the line that answers it. False: none came. */
bool bench_secure_ask(struct bench_conn *conn, const char *request, char *reply, size_t room);
/* As send() and recv(), with TLS or without. */
ssize_t bench_secure_send(struct bench_conn *conn, const void *data, size_t size);
ssize_t bench_secure_receive(struct bench_conn *conn, uint8_t *room, size_t size);
void bench_secure_close_conn(struct bench_conn *conn);
void bench_secure_close(struct bench_run *run);

/* ---- the protocols: the same three calls ------------------------------------------------------------------ */

/* How the server reads a range of keys; asked while the socket still blocks. */
enum bench_scan bench_resp_find_scan(struct bench_conn *conn);
void bench_resp_open(struct bench *bench);
void bench_resp_open_conn(struct bench *bench, struct bench_conn *conn);
void bench_resp_issue(struct bench *bench, struct bench_conn *conn, uint64_t sent_ns);
/* --cluster: uses the one of a client's @conns that serves the request's key, and returns it. */
struct bench_conn *bench_resp_route(struct bench *bench, struct bench_conn *conns);
/* Takes the replies of @data and returns the bytes used; the rest is given again with what follows it. */
size_t bench_resp_take(struct bench *bench, struct bench_conn *conn, const uint8_t *data,
                       size_t size);

bool bench_etcd_available(void); /* compiled with libnghttp2 */
void bench_etcd_open_conn(struct bench *bench, struct bench_conn *conn);
void bench_etcd_issue(struct bench *bench, struct bench_conn *conn, uint64_t sent_ns);
void bench_etcd_take(struct bench *bench, struct bench_conn *conn, const uint8_t *data,
                     size_t size);
/* Moves what HTTP/2 wants to send into conn->out. */
void bench_etcd_flush(struct bench_conn *conn);
void bench_etcd_close_conn(struct bench_conn *conn);

#endif
