/* host_io_threads.h - the workers (host_io_thread.h), as the thread that decides has them: option io-threads.
 *
 * Accepting and the handshake of TLS stay with the loop. A client that has entered is handed to the worker that has the
 * fewest, before the loop sleeps next. Its struct host_connection stays here, so all that lists connections, closes
 * them or lets them linger does the same for both kinds. Letters are taken before each turn and posted after it.
 *
 * What client_send accepts is under way until the worker says that the system has it. Each client may have
 * HOST_COPY_CLIENT_SIZE of that. Beyond it a client borrows, up to HOST_IO_THREADS_WINDOW_SIZE, and all together
 * HOST_IO_THREADS_LENT_SIZE. The end of what is offered is never accepted on loan: the core may close a connection once
 * all is accepted, and then no more depends on the time of lingering than without workers. */
#ifndef KV_HOST_HOST_IO_THREADS_H
#define KV_HOST_HOST_IO_THREADS_H

#include "node/host/host_net.h"
#include "node/host/host_io_thread.h"

#define HOST_IO_THREADS_WINDOW_SIZE (1u * MIB)
#define HOST_IO_THREADS_LENT_SIZE (16u * MIB)
#define HOST_IO_THREADS_AUTO_MAX 8u /* threads, the loop among them */
/* Clients that the loop keeps with `auto`. So few would only wait for two wake-ups more with a worker. */
#define HOST_IO_THREADS_KEPT_MAX 4u
#define HOST_IO_THREADS_FILES_EACH                                                                 \
    128u /* of the limit of open files, without which there is no worker more */

struct host_connection;

/* A worker, and what the loop knows of it. */
struct host_io_handle {
    struct host_io_thread worker;
    uint8_t apart[HOST_IO_QUEUE_SEPARATE_SIZE];
    uint32_t client_count;
    uint64_t taken_size; /* of its bytes, */
    uint64_t told_size;  /* and what it was told of that */
    bool is_waiting;     /* to be told */
};

/* Part of each connection. */
struct host_remote {
    struct list all;               /* of crew->coming, then of crew->handed */
    struct host_io_handle *handle; /* NULL: its socket is the loop's */
    struct host_client *client;    /* only to name it in letters */
    STACK_OF(X509) * chain;        /* verified; NULL: it has shown none */
    uint64_t given_size;           /* All that was accepted for it, */
    uint64_t written_size;         /* and how much of that the system has. */
    int file;
    bool is_tls;
    bool is_clogged;
    bool is_kept; /* one of HOST_IO_THREADS_KEPT_MAX */
};

struct host_io_threads {
    struct host_net *net;
    struct net local; /* the functions for connections that are the loop's */
    struct host_io_handle *handles;
    uint32_t count;
    uint32_t keep_count;    /* clients that the loop would still keep */
    uint32_t dropped_count; /* whose handles a worker has yet to close */
    uint64_t lent_size;
    struct list coming;
    struct list handed;
    struct host_wakeup wakeup;
    uv_idle_t idle;        /* Runs while letters wait. */
    const uv_idle_t *busy; /* Runs while the loop does not sleep for reasons of its own. */
};

/* What `auto` means with so many usable processors: threads, the loop among them. */
uint32_t host_io_threads_auto(uint32_t processor_count);
/* Starts the workers that the options of @net ask for, as many as the system gives, and writes the number of threads
 * into the options. With any it sets net->crew and takes the functions for clients over. Keeps @net and @busy. */
void host_io_threads_start(struct host_io_threads *io_threads, struct host_net *net,
                           const uv_idle_t *busy, uint64_t file_limit);
/* Before each turn: tells the core what the workers have said. */
void host_io_threads_take(struct host_io_threads *io_threads);
/* Before the loop waits: the workers get their orders. */
void host_io_threads_post(struct host_io_threads *io_threads);
/* The workers give the system what it takes of the last replies, close their sockets and end. The core is not told. */
void host_io_threads_stop(struct host_io_threads *io_threads);

/* For host_connection.c. A client has entered; it is closed gently, if it was handed over; any is closed at once. */
void host_io_threads_enter(struct host_io_threads *io_threads, struct host_connection *connection);
void host_io_threads_finish(struct host_connection *connection);
void host_io_threads_drop(struct host_io_threads *io_threads, struct host_connection *connection);
/* host_socket_cork() for one that was handed over. */
void host_io_threads_cork(struct host_connection *connection);
/* Handles of those who were dropped count as free, and workers still have many: no client is accepted. Takes NULL. */
bool host_io_threads_is_behind(const struct host_io_threads *io_threads);
/* How much of @size bytes is accepted for a client with @unwritten_size under way, while @lent_size are lent. */
uint64_t host_io_threads_share(uint64_t size, uint64_t unwritten_size, uint64_t lent_size);

#endif
