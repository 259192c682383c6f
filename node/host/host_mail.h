/* host_mail.h - letters from one thread to another, in their order and in batches.
 *
 * The sender writes letters into memory of its own and posts them together. The receiver takes all that was posted at
 * once. Each of the two holds the lock for the exchange of two buffers, or for one copy when the receiver is behind.
 * Neither ever waits for the other one's work. A post wakes the receiver only when that has said that it sleeps.
 *
 * The queue has no bound of its own: those who use it count what is under way (host_worker.h). */
#ifndef KV_HOST_HOST_MAIL_H
#define KV_HOST_HOST_MAIL_H

#include <uv.h>

#include "storage/base/bytes.h"

#define HOST_MAIL_APART_SIZE 64u /* a line of the processor's cache */

/* Ends the sleep of a loop, and does nothing else. Not a uv_async_t: with that the loop spins for as long as the one
 * who rings is held up in ringing. */
struct host_bell {
    uv_poll_t poll;
    int file;
};

struct host_letter {
    uint32_t kind;
    void *about;
    uint64_t number;
    struct slice bytes;
    struct slice note; /* on the bytes */
};

struct host_mail {
    struct buf written; /* the sender's */
    uint8_t apart_sender[HOST_MAIL_APART_SIZE];
    uv_mutex_t mutex;
    struct buf posted; /* under the mutex, */
    bool is_asleep;    /* and so is this */
    struct host_bell *bell;
    uint8_t apart_receiver[HOST_MAIL_APART_SIZE];
    struct buf taken;     /* the receiver's, */
    uint64_t read_offset; /* and how far it has read them */
    bool may_be_asleep;   /* It has said so, and not taken it back. */
    uint8_t apart_next[HOST_MAIL_APART_SIZE];
};

/* Gives libuv's error, with nothing to close, or 0. */
int host_bell_open(struct host_bell *bell, uv_loop_t *loop);
/* When nobody rings any more. The loop has to run until its handle is gone. */
void host_bell_close(struct host_bell *bell);

/* Keeps @bell, a handle of the receiver's loop. */
void host_mail_init(struct host_mail *mail, struct host_bell *bell);
/* When neither thread uses it any more. Letters that were not read are dropped. */
void host_mail_close(struct host_mail *mail);

/* The sender. Writing copies bytes and note. Posting says whether it rang. */
void host_mail_write(struct host_mail *mail, struct host_letter letter);
bool host_mail_post(struct host_mail *mail);

/* The receiver, before its loop sleeps. False: it must not, there are letters. */
bool host_mail_sleep(struct host_mail *mail);
/* It is awake, and will take letters or call host_mail_sleep() before it sleeps again. */
void host_mail_wake(struct host_mail *mail);
/* Takes what was posted, and is awake. All letters taken before must have been read. */
void host_mail_take(struct host_mail *mail);
/* The next one of those. Its bytes and note are borrowed until the next take. False: there is none. */
bool host_mail_read(struct host_mail *mail, struct host_letter *letter);

#endif
