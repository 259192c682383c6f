/* host_io_thread.h - a thread with a loop of its own that reads, decrypts, parses, encrypts and writes for clients.
 *
 * It shares nothing with the thread that decides but two queues of letters (host_io_queue.h), and it knows neither the
 * core nor the log. host_io_threads.h is the other side.
 *
 * In. Of the bytes that it has sent and was not told to be taken, a worker has at most its budget and one read, and a
 * client HOST_IO_THREAD_AHEAD_SIZE and one read. Beyond the budget a client that has nothing under way is read once,
 * and little of it, so that each gets on.
 *
 * Out. It takes all that it is sent, and says how much of that the system has: with each HOST_SAID_BYTES, and when
 * HOST_IO_THREAD_TELL_SIZE are untold. The sender bounds the rest. */
#ifndef KV_HOST_HOST_IO_THREAD_H
#define KV_HOST_HOST_IO_THREAD_H

#include "client/resp/resp.h"
#include "node/host/host_io_queue.h"
#include "node/host/host_socket.h"
#include "storage/base/list.h"

#define HOST_IO_THREAD_AHEAD_SIZE (128u * KIB)
#define HOST_IO_THREAD_TELL_SIZE (32u * KIB)
#define HOST_IO_THREAD_FILES                                                                       \
    6u /* handles: its bell, and libuv's epoll, eventfd, pipe for signals and, since 1.45, io_uring */

/* Letters to a worker. They are about what host_io_thread_adopt() gave, but for the last two. */
enum host_order {
    HOST_ORDER_ADOPT,
    HOST_ORDER_SEND,  /* the bytes */
    HOST_ORDER_PAUSE, /* number: 1 stops reading, 0 goes on */
    HOST_ORDER_CORK,  /* host_socket_cork() */
    HOST_ORDER_FINISH, /* Sends the rest, then the end, and throws away what comes until the client closes. */
    HOST_ORDER_DROP,   /* Closes at once. */
    HOST_ORDER_FORGET, /* The answer to HOST_SAID_GONE, and the last letter about that client. */
    HOST_ORDER_TAKEN,  /* number: all bytes of HOST_SAID_BYTES so far that were dealt with */
    HOST_ORDER_END,
};

/* Letters of a worker. They are about the owner of a client, but for the last one. Their number is how many of the
 * bytes for that client the system has by now. */
enum host_said {
    HOST_SAID_BYTES, /* note: the commands in them (node/session/preparse.h) */
    HOST_SAID_WRITTEN,
    HOST_SAID_EOF,    /* The client sends nothing more. */
    HOST_SAID_FAILED, /* Its TLS has. */
    HOST_SAID_GONE,   /* Its socket is closed: the last letter about it. */
    HOST_SAID_WAITS,  /* Somebody is not read until HOST_ORDER_TAKEN. */
};

struct host_client;

struct host_io_thread {
    struct host_io_queue orders; /* to it */
    struct host_io_queue said;   /* from it */
    uv_thread_t thread;
    /* The rest is the thread's. */
    uv_loop_t loop;
    struct host_wakeup wakeup;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle; /* Runs while orders wait. */
    struct list clients;
    struct list stalled; /* who waits for HOST_ORDER_TAKEN */
    uint8_t *read_buffer;
    struct resp_parser parser;
    struct buf preparse;
    uint64_t budget_size;
    uint64_t read_size;  /* All bytes that it has sent on, */
    uint64_t taken_size; /* how many of them were dealt with, */
    uint64_t asked_size; /* and how many there were at the last HOST_SAID_WAITS. */
    uint32_t unposted_count;
};

/* Keeps @wakeup, which it rings for its letters. Gives libuv's error, with nothing to stop, or 0. */
int host_io_thread_start(struct host_io_thread *worker, struct host_wakeup *wakeup,
                         uint64_t budget_size);
/* Writes HOST_ORDER_ADOPT. Takes @file and @tls, which may be NULL and has done its handshake. */
struct host_client *host_io_thread_adopt(struct host_io_thread *worker, void *owner, int file,
                                         struct host_tls *tls, bool is_paused);
/* Waits until it has carried out all orders and closed all sockets. What it has said is dropped. */
void host_io_thread_stop(struct host_io_thread *worker);

#endif
