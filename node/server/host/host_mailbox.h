/* host_mailbox.h - the inbox of one core's thread, to which the other cores of the process send.
 *
 * A mailbox exists for the life of the process, and is open while its core exists. A send takes one copy, and one
 * system call if the receiver sleeps. The bus applies backpressure; only peer sockets are limited here. */
#ifndef KV_SERVER_HOST_HOST_MAILBOX_H
#define KV_SERVER_HOST_HOST_MAILBOX_H

#include <stdatomic.h>

#include "node/server/host/host_io_queue.h"

#define HOST_MAILBOX_SOCKETS_MAX 32u

enum host_mail {
    HOST_MAIL_BUS,    /* bytes: for core_bus_bytes() */
    HOST_MAIL_SOCKET, /* number: the descriptor of a peer connection; bytes: its input so far */
    HOST_MAIL_CLIENT, /* likewise for a lent client; note: its u64 ticket; about: its host_loan or NULL */
    HOST_MAIL_TRUST,     /* about: an allocated struct host_trust with the new peer certificates */
    HOST_MAIL_HAND_OVER, /* call core_hand_over() */
    HOST_MAIL_STOP,      /* call core_stop() */
    HOST_MAIL_ABORT,     /* leave the event loop at once */
};

struct host_mailbox {
    uv_rwlock_t lock; /* Held for reading during a send, and for writing to change is_open. */
    bool is_open;
    _Atomic uint32_t socket_count;
    struct host_wakeup wakeup;
    struct host_io_queue queue; /* The receiver sleeps and takes messages through it. */
};

void host_mailbox_init(struct host_mailbox *mailbox);
void host_mailbox_destroy(struct host_mailbox *mailbox);
/* From now on, messages wake @loop. Returns 0 or a libuv error. */
int host_mailbox_open(struct host_mailbox *mailbox, uv_loop_t *loop);
/* Drops the unread messages. The event loop must then run once more. */
void host_mailbox_close(struct host_mailbox *mailbox);

/* Thread-safe. Takes what @message owns. Returns false if the message was dropped. */
bool host_mailbox_send(struct host_mailbox *mailbox, struct host_io_message message);
/* Like host_io_queue_read(). Gives what the message owns. */
bool host_mailbox_read(struct host_mailbox *mailbox, struct host_io_message *message);
/* Frees what an unhandled @message owns. */
void host_mailbox_drop(const struct host_io_message *message);

#endif
