/* kvlock.h - the clients that wait in KV.LOCK at the leader, in the order in which they came.
 *
 * A lock is an ordinary key (cmd_lock.c); what is here is the leader's memory only. The first that waits for a key is
 * woken when the key is changed, and asks again; the others when they become the first. Whoever leads next is asked
 * anew: then the order is that in which the sessions come to it. */
#ifndef KV_ENGINE_KVLOCK_H
#define KV_ENGINE_KVLOCK_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/hashtable.h"
#include "storage/base/list.h"

#define KVLOCK_WAITERS_MAX 4096u /* clients that wait at a time */

struct core;
struct eval;
struct ownership_record;
struct session;

struct kvlocks {
    struct list all;         /* struct kvlock_waiter, in the order of their arrival */
    struct hashtable firsts; /* the first that waits for each key, by hash of the key */
    uint32_t count;
    uint64_t change_count; /* of the batches, when the waits were last looked at */
    uint64_t deadline_ms;  /* Not before then has one of them waited long enough. */
};

struct kvlock_waiter {
    struct list all;
    struct list queue;          /* ring of the waits for this key, in the order of their arrival */
    struct hashtable_node link; /* in locks.firsts while is_first */
    struct kvlocks *locks;
    struct session *session;
    struct buf name;
    uint8_t database; /* as clients name it */
    uint16_t space;   /* in which it last looked at the key */
    uint64_t until_ms;
    uint64_t since; /* change_count of the batches when it last looked at the key */
    bool is_first;  /* of those that wait for this key */
    bool is_woken;
};

void kvlock_init(struct kvlocks *locks);
/* Nobody waits any more: leadership is lost, or will be. Their sessions go on. */
void kvlock_drop(struct core *core);
/* Before sessions run: wakes whoever may have its lock now, or has waited long enough. */
void kvlock_turn(struct core *core);
/* Wakes the clients that wait for a key of @database whose slot is not in @owned. */
void kvlock_wake_foreign(struct core *core, uint32_t database,
                         const struct ownership_record *owned);
uint64_t kvlock_deadline(const struct core *core);

/* Does anybody wait for @name in the database of @eval? */
bool kvlock_waited(const struct eval *eval, struct slice name);
/* The command waits (again). False: too many do. */
bool kvlock_wait(const struct eval *eval, struct slice name, uint64_t until_ms);
/* The session sleeps: there is no use in running it. */
bool kvlock_sleeps(const struct session *session);
/* The command is answered, or the session gone. */
void kvlock_leave(struct kvlock_waiter *wait);

#endif
