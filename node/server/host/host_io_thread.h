/* host_io_thread.h - an I/O thread: an event loop that reads, decrypts, parses, encrypts and writes for clients.
 *
 * An I/O thread shares only two message queues (host_io_queue.h) with the main thread, and uses neither the core nor
 * the log. host_io_threads.h is the main thread's side.
 *
 * Input backpressure. Input that the main thread has not acknowledged is limited to the thread's budget plus one
 * read, and per client to HOST_IO_THREAD_AHEAD_SIZE plus one read. Above the budget, a client with no input in
 * flight still gets one small read, so that every client makes progress.
 *
 * Output backpressure. The thread accepts all output and reports how much of it the kernel has taken: with each
 * HOST_IO_EVENT_BYTES, and whenever HOST_IO_THREAD_REPORT_SIZE bytes are unreported.
 * The main thread limits the rest. */
#ifndef KV_SERVER_HOST_HOST_IO_THREAD_H
#define KV_SERVER_HOST_HOST_IO_THREAD_H

#include "node/resp/resp.h"
#include "node/server/host/host_io_queue.h"
#include "node/server/host/host_socket.h"
#include "storage/base/list.h"

#define HOST_IO_THREAD_AHEAD_SIZE (128u * KIB)
#define HOST_IO_THREAD_REPORT_SIZE (32u * KIB)
/* File descriptors per thread: its wakeup, and libuv's epoll, eventfd, signal pipe and (since 1.45) io_uring. */
#define HOST_IO_THREAD_FILES 6u

/* Messages to an I/O thread. All but the last three refer to a client returned by host_io_thread_adopt(). */
enum host_io_request {
    HOST_IO_REQUEST_ADOPT,
    HOST_IO_REQUEST_SEND,  /* send the message's bytes */
    HOST_IO_REQUEST_PAUSE, /* number: 1 pauses reading, 0 resumes it */
    HOST_IO_REQUEST_CORK,  /* call host_socket_cork() */
    HOST_IO_REQUEST_LIMIT, /* call host_buffers_limit() with the number */
    /* Send the remaining output and a FIN, then discard input until the client closes. */
    HOST_IO_REQUEST_FINISH,
    /* Once all output is sent, close the client but keep its socket for host_io_thread_take_socket(). */
    HOST_IO_REQUEST_RETURN,
    HOST_IO_REQUEST_DROP,   /* close at once; number: 1 resets the connection */
    HOST_IO_REQUEST_FORGET, /* reply to HOST_IO_EVENT_CLOSED; the last message about the client */
    HOST_IO_REQUEST_ACK,    /* number: total bytes of HOST_IO_EVENT_BYTES processed so far */
    HOST_IO_REQUEST_ECHO,
    HOST_IO_REQUEST_END,
};

/* Messages from an I/O thread. All but the last two refer to the owner of a client. Their number is the total output
 * for that client that the kernel has taken. */
enum host_io_event {
    HOST_IO_EVENT_BYTES, /* input; note: the commands in it (node/session/preparse.h) */
    HOST_IO_EVENT_WRITTEN,
    HOST_IO_EVENT_EOF,    /* the client has finished sending */
    HOST_IO_EVENT_FAILED, /* the client's TLS has failed */
    HOST_IO_EVENT_KEPT,   /* HOST_IO_REQUEST_RETURN has failed for lack of a descriptor */
    HOST_IO_EVENT_CLOSED, /* the client is closed; the last message about the client */
    HOST_IO_EVENT_WAITS,  /* a client is not read until HOST_IO_REQUEST_ACK arrives */
    HOST_IO_EVENT_ECHO,   /* number: the thread's total CPU time in nanoseconds */
};

struct host_client;

struct host_io_thread {
    struct host_io_queue requests; /* messages to the I/O thread */
    struct host_io_queue event;    /* messages from the I/O thread */
    uv_thread_t thread;
    /* The remaining fields belong to the I/O thread. */
    uv_loop_t loop;
    struct host_wakeup wakeup;
    uv_timer_t watchdog_timer;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle; /* active while messages are pending */
    struct list clients;
    struct list stalled; /* clients that wait for HOST_IO_REQUEST_ACK */
    uint8_t *read_buffer;
    struct resp_parser parser;
    struct buf preparse;
    uint64_t budget_size;
    uint64_t read_size;          /* total input passed to the main thread */
    uint64_t taken_size;         /* part of read_size that the main thread has processed */
    uint64_t ack_requested_size; /* read_size at the last HOST_IO_EVENT_WAITS */
    uint32_t unposted_count;
};

/* Keeps @wakeup, which the thread signals when it posts messages. Returns 0 or a libuv error. After an error there
 * is nothing to stop. */
int host_io_thread_start(struct host_io_thread *thread, struct host_wakeup *wakeup,
                         uint64_t budget_size);
/* Writes HOST_IO_REQUEST_ADOPT. Takes @file and @tls. @tls is NULL or has completed its handshake. */
struct host_client *host_io_thread_adopt(struct host_io_thread *thread, void *owner, int file,
                                         struct host_tls *tls, bool is_paused);
/* Call between HOST_IO_EVENT_CLOSED and HOST_IO_REQUEST_FORGET. Gives the descriptor and *@tls of a returned socket, or
 * returns -1 if the socket is closed. */
int host_io_thread_take_socket(struct host_client *client, struct host_tls **tls);
/* Waits until the thread has processed all messages and closed all sockets. Its own messages are dropped. */
void host_io_thread_stop(struct host_io_thread *thread);

#endif
