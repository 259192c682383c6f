#include "node/engine/kvlock.h"

#include "node/engine/eval.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_record.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

void kvlock_init(struct kvlocks *locks)
{
    *locks = (struct kvlocks){.deadline_ms = UINT64_MAX};
    list_init(&locks->all);
}

/* The first that waits for @name; NULL: nobody does. */
static struct kvlock_waiter *first_of(const struct kvlocks *locks, uint8_t database,
                                      struct slice name)
{
    const uint64_t hash = hash64(name.data, name.size);
    HASHTABLE_EACH(struct kvlock_waiter, wait, &locks->firsts, hash, link) {
        if (wait->database == database && slice_equal(buf_slice(&wait->name), name)) return wait;
    }
    return NULL;
}

bool kvlock_waited(const struct eval *eval, struct slice name)
{
    struct kvlocks *locks = eval->core->kvlocks;
    return locks->count > 0 && first_of(locks, eval->selected, name) != NULL;
}

static uint64_t ticket_hash(const struct eval *eval, struct slice name, struct slice owner)
{
    return hash64_seeded(owner.data, owner.size,
                         hash64_seeded(name.data, name.size, eval->selected));
}

void kvlock_keep_place(const struct eval *eval, struct slice name, struct slice owner)
{
    struct kvlocks *locks = eval->core->kvlocks;
    locks->tickets[locks->ticket_count++ % KVLOCK_TICKETS] = (struct kvlock_ticket){
        .hash = ticket_hash(eval, name, owner),
        .number = eval->session->head.lock->number,
        .until_ms = eval->core->now_ms + KVLOCK_TICKET_MS};
}

static uint64_t take_number(struct kvlocks *locks, uint64_t hash, uint64_t now_ms)
{
    for (uint32_t i = 1; i <= KVLOCK_TICKETS; i++) {
        struct kvlock_ticket *ticket = &locks->tickets[(locks->ticket_count - i) % KVLOCK_TICKETS];
        if (now_ms >= ticket->until_ms) break;
        if (ticket->hash != hash) continue;
        ticket->hash = ~hash; /* An owner that has had the lock starts at the back again. */
        return ticket->number;
    }
    return ++locks->last_number;
}

/* @first is NULL if nobody waits for the key. */
static void enqueue(struct kvlock_waiter *wait, struct kvlock_waiter *first)
{
    struct kvlocks *locks = wait->locks;
    list_init(&wait->queue);
    wait->is_first = first == NULL || wait->number < first->number;
    if (wait->is_first)
        hashtable_insert(&locks->firsts, &wait->link, hash64(wait->name.data, wait->name.size));
    if (first == NULL) return;

    struct list *behind = &first->queue;
    if (wait->is_first) {
        hashtable_remove(&locks->firsts, &first->link);
        first->is_first = false;
    } else {
        while (LIST_ITEM(behind->prev, struct kvlock_waiter, queue)->number > wait->number)
            behind = behind->prev;
    }
    list_append(behind, &wait->queue);
}

bool kvlock_wait(const struct eval *eval, struct slice name, struct slice owner, uint64_t until_ms)
{
    struct kvlocks *locks = eval->core->kvlocks;
    struct session *session = eval->session;
    struct kvlock_waiter *wait = session->head.lock;
    bool has_passed = false;
    lock_waiter_leave(session); /* A claim would keep a long script from releasing the lock. */
    if (wait == NULL) {
        if (locks->count >= KVLOCK_WAITERS_MAX) return false;
        struct kvlock_waiter *first = first_of(locks, eval->selected, name);
        wait = mem_zero(sizeof *wait);
        wait->locks = locks;
        wait->session = session;
        wait->until_ms = until_ms;
        wait->database = eval->selected;
        wait->number = take_number(locks, ticket_hash(eval, name, owner), eval->core->now_ms);
        buf_append(&wait->name, name.data, name.size);
        list_append(&locks->all, &wait->all);
        enqueue(wait, first);
        has_passed = first != NULL && wait->is_first;
        locks->count++;
        if (until_ms < locks->deadline_ms) locks->deadline_ms = until_ms;
        session->head.lock = wait;
    }
    wait->is_woken = false;
    wait->space = eval_space(eval, name);
    wait->since = eval->shard->batches.change_count;
    /* The lock may be free, and the command has only deferred to the waiter that is now behind it. */
    if (has_passed) wait->since = locks->deadline_ms = 0;
    return true;
}

bool kvlock_sleeps(const struct session *session)
{
    return session->head.lock != NULL && !session->head.lock->is_woken;
}

void kvlock_leave(struct kvlock_waiter *wait)
{
    struct kvlocks *locks = wait->locks;
    struct kvlock_waiter *next = LIST_NEXT(struct kvlock_waiter, &wait->queue, &wait->queue, queue);
    list_remove(&wait->all);
    list_remove(&wait->queue);
    CHECK(locks->count > 0);
    locks->count--;
    if (wait->is_first) {
        if (next != NULL) {
            hashtable_insert(&locks->firsts, &next->link, wait->link.hash);
            next->is_first = true;
            next->since = 0; /* It has not looked at the key as the first. */
            locks->change_count = 0;
        }
        hashtable_remove(&locks->firsts, &wait->link);
    }
    buf_close(&wait->name);
    mem_free(wait);
}

static void wake(struct core *core, struct kvlock_waiter *wait)
{
    if (wait->is_woken) return;
    wait->is_woken = true;
    sessions_mark_ready(core, wait->session);
}

void kvlock_drop(struct core *core)
{
    struct kvlocks *locks = core->kvlocks;
    while (!list_empty(&locks->all)) {
        struct kvlock_waiter *wait = LIST_ITEM(locks->all.next, struct kvlock_waiter, all);
        struct session *session = wait->session;
        sessions_mark_ready(core, session);
        session->head.lock = NULL;
        kvlock_leave(wait);
    }
}

void kvlock_wake_foreign(struct core *core, uint32_t database, const struct ownership_record *owned)
{
    if (core->kvlocks->count == 0) return;
    LIST_EACH(struct kvlock_waiter, wait, &core->kvlocks->all, all) {
        if (wait->database == database && !ownership_has_key(owned, buf_slice(&wait->name)))
            wake(core, wait);
    }
}

/* Whether @wait is the first in its queue, and its key may have changed since it last tried. */
static bool should_retry(const struct batches *batches, const struct kvlock_waiter *wait)
{
    return wait->is_first &&
           (wait->since == 0 ||
            batches_touched(batches, wait->space, buf_slice(&wait->name), wait->since, true));
}

void kvlock_turn(struct core *core)
{
    struct kvlocks *locks = core->kvlocks;
    const struct batches *batches = &core->shard->batches;
    if (locks->count == 0) return;
    if (!shard_ready(core->shard)) {
        kvlock_drop(core);
        return;
    }
    if (locks->change_count == batches->change_count && core->now_ms < locks->deadline_ms) return;
    locks->change_count = batches->change_count;
    locks->deadline_ms = UINT64_MAX;
    LIST_EACH(struct kvlock_waiter, wait, &locks->all, all) {
        if (core->now_ms >= wait->until_ms || should_retry(batches, wait)) {
            wake(core, wait);
        } else if (wait->until_ms < locks->deadline_ms) {
            locks->deadline_ms = wait->until_ms;
        }
    }
}

uint64_t kvlock_deadline(const struct core *core)
{
    const struct kvlocks *locks = core->kvlocks;
    const struct batches *batches = &core->shard->batches;
    if (locks->count == 0) return UINT64_MAX;
    if (locks->change_count == batches->change_count) return locks->deadline_ms;
    /* The count alone is no reason for another iteration: a transaction that waits for a key raises
     * it in every iteration, with the writes that it then rolls back. */
    LIST_EACH(struct kvlock_waiter, wait, &locks->all, all) {
        if (should_retry(batches, wait)) return core->now_ms;
    }
    return locks->deadline_ms;
}
