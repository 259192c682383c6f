/* host_io_threads.h - the main thread's side of the I/O threads (host_io_thread.h); option io-threads.
 *
 * The main thread accepts connections and performs TLS handshakes. Before it next sleeps, it assigns each new client
 * to the I/O thread with the fewest clients. The struct host_connection stays on the main thread, so listing,
 * closing and lingering work the same with and without I/O threads. Messages are taken before each event loop
 * iteration and posted after it. Only the main thread lends sockets to shards, so it first recalls them from here.
 *
 * Output accepted by client_send is in flight until the I/O thread reports that the kernel has taken it. Each client
 * may have HOST_COPY_CLIENT_SIZE in flight. A client can borrow more, up to HOST_IO_THREADS_WINDOW_SIZE, and all
 * clients together up to HOST_IO_THREADS_LENT_SIZE. The tail of the offered output is never accepted on loan. The
 * core may close a connection once all output is accepted, and no more output should then depend on the linger time
 * than without I/O threads. */
#ifndef KV_SERVER_HOST_HOST_IO_THREADS_H
#define KV_SERVER_HOST_HOST_IO_THREADS_H

#include "node/server/host/host_io_thread.h"
#include "node/server/host/host_net.h"

#define HOST_IO_THREADS_WINDOW_SIZE (1u * MIB)
#define HOST_IO_THREADS_LENT_SIZE (16u * MIB)
#define HOST_IO_THREADS_AUTO_MAX 8u /* threads, including the main thread */
/* With `auto`, the main thread keeps this many clients. For so few, an I/O thread would only add two wakeups. */
#define HOST_IO_THREADS_KEPT_MAX 4u
/* A client that may soon be lent to a shard stays on the main thread for this long. */
#define HOST_IO_THREADS_DEFER_MS 1000u
/* Each additional I/O thread requires this much of the open file limit. */
#define HOST_IO_THREADS_FILES_EACH 128u

struct host_connection;

/* An I/O thread and the main thread's accounting for it. */
struct host_io_handle {
    struct host_io_thread thread;
    uint8_t padding[HOST_IO_QUEUE_PADDING_SIZE];
    uint32_t client_count;
    uint64_t taken_size; /* input from the thread that has been processed */
    uint64_t acked_size; /* taken_size as last reported to the thread */
    uint64_t echo_ns;    /* when the pending echo was requested; 0: none is */
    uint64_t busy_ns;    /* the thread's CPU time at the last echo */
    bool is_waiting;     /* the thread waits for HOST_IO_REQUEST_ACK */
};

/* Per-connection state for I/O threads. */
struct host_remote {
    struct list all; /* in the list deferred, pending or assigned of struct host_io_threads */
    struct host_io_handle *handle; /* NULL: the main thread owns the socket */
    struct host_client *client;    /* only identifies the client in messages */
    uint64_t deferred_ms;          /* when it entered the list deferred */
    uint64_t given_size;           /* total output accepted for the client */
    uint64_t written_size;         /* part of given_size that the kernel has taken */
    int file;
    bool is_recalled; /* no output is accepted until the socket is back */
    bool is_write_blocked;
    bool is_kept; /* counts toward HOST_IO_THREADS_KEPT_MAX */
};

struct host_io_threads {
    struct host_net *net;
    struct net local; /* callbacks for connections that the main thread owns */
    struct host_io_handle *handles;
    uint32_t count;
    uint32_t keep_count;    /* how many more clients the main thread would keep */
    uint32_t dropped_count; /* dropped clients whose descriptors an I/O thread has yet to close */
    uint64_t lent_size;
    struct list deferred; /* oldest first */
    struct list pending;
    struct list assigned;
    struct host_wakeup wakeup;
    uv_idle_t idle;        /* active while messages are pending */
    const uv_idle_t *busy; /* active while the event loop stays awake for other reasons */
};

/* Returns the thread count for `auto`, including the main thread, given the number of usable CPUs. */
uint32_t host_io_threads_auto(uint32_t cpu_count);
/* Starts the configured I/O threads, or as many as the system allows, and writes the actual thread count to the
 * options. If any thread starts, registers @io_threads in @net and replaces its client_send callback. Keeps @net and
 * @busy. */
void host_io_threads_start(struct host_io_threads *io_threads, struct host_net *net,
                           const uv_idle_t *busy, uint64_t file_limit);
/* Passes the I/O threads' messages to the core. Call before each event loop iteration. */
void host_io_threads_take(struct host_io_threads *io_threads);
/* Posts the queued messages to the I/O threads. Call before the event loop waits. */
void host_io_threads_post(struct host_io_threads *io_threads);
/* The I/O threads write as much pending output as the kernel accepts, close their sockets and exit. The core is not
 * notified. */
void host_io_threads_stop(struct host_io_threads *io_threads);

/* For host_connection.c. The first function registers a new client; the second closes any client at once. */
void host_io_threads_enter(struct host_io_threads *io_threads, struct host_connection *connection);
void host_io_threads_drop(struct host_io_threads *io_threads, struct host_connection *connection);
/* Requests the socket back from the I/O thread that serves @connection. */
void host_io_threads_recall(struct host_connection *connection);
/* Assigns a client of the main thread to an I/O thread after HOST_IO_THREADS_DEFER_MS. */
void host_io_threads_defer(struct host_io_threads *io_threads, struct host_connection *connection);
/* Queues a request for the I/O thread that serves @connection. */
void host_io_threads_request(struct host_connection *connection, enum host_io_request kind,
                             uint64_t number);
/* True if the I/O threads have yet to close many descriptors of dropped clients, which already count as free. No
 * client is accepted meanwhile. @io_threads may be NULL. */
bool host_io_threads_is_behind(const struct host_io_threads *io_threads);
/* Returns how many of @size bytes to accept for a client with @unwritten_size in flight, when @lent_size is on loan. */
uint64_t host_io_threads_share(uint64_t size, uint64_t unwritten_size, uint64_t lent_size);

#endif
