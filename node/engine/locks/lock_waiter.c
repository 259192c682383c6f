#include "node/engine/locks/lock_waiter.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "storage/base/mem.h"

#define TICK_MS 100u
/* A client that is paused or does not read its replies must not keep others from its keys. This counts ticks instead of
 * time, so that a stall of the whole node costs nobody a place. */
#define ABSENT_TICKS_MAX 10u

/* ---- state ----------------------------------------------------------------------------------- */

struct lock_waiters *lock_waiter_lists(struct shard *shard)
{
    if (shard->jobs.waiters != NULL) return shard->jobs.waiters;
    struct lock_waiters *waiters = mem_zero(sizeof *waiters);
    list_init(&waiters->all);
    list_init(&waiters->for_log);
    list_init(&waiters->parked);
    list_init(&waiters->heads);
    for (uint32_t i = 0; i < JOB_POOLS; i++) list_init(&waiters->pools[i]);
    return shard->jobs.waiters = waiters;
}

struct lock_waiter *lock_waiter_find(const struct session *session)
{
    return session->head.task.restart != NULL ? session->head.task.restart->waiter : NULL;
}

static void init_place(struct lock_place *place, struct lock_waiter *waiter)
{
    list_init(&place->link);
    place->waiter = waiter;
}

struct lock_waiter *lock_waiter_of(const struct eval *eval)
{
    struct head_restart *restart = distributed_restart_of(eval->session);
    if (restart->waiter != NULL) return restart->waiter;

    struct lock_waiter *waiter = mem_zero(sizeof *waiter);
    waiter->shard = eval->shard;
    waiter->owner.session = eval->session;
    list_init(&waiter->owner.followers);
    init_place(&waiter->in_all, waiter);
    init_place(&waiter->in_wait, waiter);
    for (uint32_t i = 0; i < JOB_POOLS; i++) init_place(&waiter->in_pools[i], waiter);
    return restart->waiter = waiter;
}

static struct lock_waiter *waiter_at(struct list *node)
{
    return LIST_ITEM(node, struct lock_place, link)->waiter;
}

/* Does nothing if @place is in a list already. */
static void insert_by_age(struct list *list, struct lock_place *place)
{
    struct list *behind = list;
    if (!list_empty(&place->link)) return;
    while (behind->prev != list && waiter_at(behind->prev)->owner.age > place->waiter->owner.age)
        behind = behind->prev;
    list_append(behind, &place->link);
}

static void join(struct lock_waiter *waiter)
{
    struct shard *shard = waiter->shard;
    if (waiter->owner.age != 0) return;
    waiter->owner.age = distributed_age(shard, waiter->owner.session);
    const uint64_t promoted_ms = waiter->owner.session->head.task.restart->promoted_ms;
    waiter->since_ms = promoted_ms != 0 ? promoted_ms : shard->core->now_ms;
    insert_by_age(&lock_waiter_lists(shard)->all, &waiter->in_all);
}

static void set_state(struct lock_waiter *waiter, enum lock_waiter_state state,
                      struct lock_owner *blocker)
{
    struct lock_waiters *waiters = waiter->shard->jobs.waiters;
    CHECK((state == WAITER_BEHIND) == (blocker != NULL));
    if (state == waiter->state && blocker == waiter->blocker) return;

    waiters->behind_count -= waiter->blocker != NULL;
    waiters->behind_count += blocker != NULL;
    waiter->state = state;
    waiter->blocker = blocker;
    list_remove(&waiter->in_wait.link);
    if (blocker != NULL) insert_by_age(&blocker->followers, &waiter->in_wait);
    if (state == WAITER_INTENT || state == WAITER_ROLL_FORWARD)
        insert_by_age(&waiters->for_log, &waiter->in_wait);
}

bool lock_waiter_awaits_lock(const struct session *session)
{
    const struct lock_waiter *waiter = lock_waiter_find(session);
    return waiter != NULL && waiter->state != WAITER_AWAKE && waiter->state != WAITER_ADMISSION;
}

bool lock_waiter_awaits_admission(const struct session *session)
{
    const struct lock_waiter *waiter = lock_waiter_find(session);
    return waiter != NULL && waiter->state == WAITER_ADMISSION;
}

const struct session *lock_waiter_blocker(const struct session *session)
{
    const struct lock_waiter *waiter = lock_waiter_find(session);
    const struct lock_owner *blocker = waiter != NULL ? waiter->blocker : NULL;
    if (session->head.task.job != NULL) {
        blocker = lock_queue_blocker(session->head.task.job);
    } else if (waiter != NULL && waiter->state == WAITER_INTENT) {
        const struct lock_request *request = &waiter->conflict.request;
        blocker = lock_find_holder(waiter->shard, &(struct lock_request){
                                                      .access = LOCK_WRITE,
                                                      .scope = request->scope,
                                                      .database = request->database,
                                                      .key = request->key,
                                                  });
    }
    return blocker != NULL ? blocker->session : NULL;
}

bool lock_waiter_exists(const struct shard *shard)
{
    return shard->jobs.waiters != NULL && !list_empty(&shard->jobs.waiters->all);
}

/* ---- parking --------------------------------------------------------------------------------- */

static enum wait_reason reason_of(const struct lock_waiter *waiter)
{
    if (waiter->state == WAITER_ADMISSION) return WAIT_ADMISSION;
    return (waiter->conflict.holders & LOCK_IN_DOUBT) != 0 ? WAIT_IN_DOUBT : WAIT_LOCK;
}

static void park(struct eval *eval, enum lock_waiter_state state, struct lock_owner *blocker)
{
    struct lock_waiter *waiter = lock_waiter_find(eval->session);
    const struct head_task *head = &eval->session->head.task;
    CHECK(state != WAITER_AWAKE);
    CHECK(waiter->owner.age != 0);

    set_state(waiter, state, blocker);
    waiter->absent_count = 0;
    eval_defer(eval, reason_of(waiter));
    /* The next dispatch replies with that error. */
    if (state != WAITER_ADMISSION && roll_forward_error(eval->shard) != NULL) return;
    /* A scan keeps its job during a roll forward. */
    if (head->job == NULL) sessions_park(&eval->shard->jobs.waiters->parked, eval->session);
}

void lock_waiter_park_in_pool(struct eval *eval, enum job_pool pool)
{
    struct lock_waiter *waiter = lock_waiter_of(eval);
    join(waiter);
    insert_by_age(&eval->shard->jobs.waiters->pools[pool], &waiter->in_pools[pool]);
    waiter->pool = pool;
    park(eval, WAITER_ADMISSION, NULL);
}

bool lock_waiter_keeps_waiting(struct eval *eval)
{
    const struct lock_waiter *waiter = lock_waiter_find(eval->session);
    /* A wait for an intent has a timeout, which only another attempt checks. */
    if (waiter == NULL || (waiter->state != WAITER_BEHIND && waiter->state != WAITER_ROLL_FORWARD))
        return false;
    park(eval, waiter->state, waiter->blocker);
    return true;
}

COLD void lock_waiter_defer(struct eval *eval)
{
    struct jobs *jobs = &eval->shard->jobs;
    struct lock_waiter *waiter = lock_waiter_find(eval->session);
    const uint32_t holders = waiter != NULL ? waiter->conflict.holders : 0;
    eval_defer(eval, WAIT_LOCK);
    if (waiter != NULL) buf_append(&waiter->conflict.used, jobs->writes.data, jobs->writes.size);
    jobs->writes.size = 0;

    if (jobs->distributed_count > 0 || (holders & LOCK_BY_INTENT) != 0)
        ownership_note_locked(eval, (holders & LOCK_IN_DOUBT) != 0);
    if (eval->session->head.slots.verdict == 0) lock_waiter_park(eval);
}

static bool may_claim(const struct lock_waiter *waiter, const struct eval *eval)
{
    const struct lock_conflict *conflict = &waiter->conflict;
    const struct head_task *head = &eval->session->head.task;
    /* Only the leader has queues, and a scan does not wait for later intents anyway. */
    if (eval->is_local || head->job != NULL || conflict->request.revision != 0) return false;
    if ((conflict->holders & LOCK_IN_DOUBT) == 0 || !eval->shard->intents.is_stalled) return true;
    /* The last intents of a database also have no job while their resolutions are in flight. */
    return conflict->key.size == 0 &&
           eval->core->now_ms - head->restart->in_doubt_ms < LOCK_IN_DOUBT_MS;
}

COLD void lock_waiter_park(struct eval *eval)
{
    struct lock_waiter *waiter = lock_waiter_find(eval->session);
    /* The command has blocked or was promoted after the conflict. */
    if (waiter == NULL || !waiter->conflict.is_new) return;
    struct lock_conflict *conflict = &waiter->conflict;
    const bool has_intent = (conflict->holders & LOCK_BY_INTENT) != 0;
    conflict->is_new = false;
    /* A local read goes to the leader instead. A validated read promises to delay no write, and has its own way into
     * the queues (validated_keys.c). */
    if (has_intent && (eval->is_local || traits_has(eval->command, TRAIT_ROUND))) return;
    if ((conflict->holders & LOCK_IN_DOUBT) == 0 && lock_waiter_keeps_waiting(eval)) return;

    join(waiter);
    job_admission_leave(eval->session, JOB_POOL_FIRST);
    if (may_claim(waiter, eval)) {
        lock_claims_add(waiter, eval);
    } else {
        lock_claims_drop(waiter);
    }

    if (conflict->blocker != NULL) {
        park(eval, WAITER_BEHIND, conflict->blocker);
    } else if (has_intent) {
        park(eval, WAITER_INTENT, NULL);
    } else if ((conflict->holders & LOCK_BY_ROLL_FORWARD) != 0) {
        park(eval, WAITER_ROLL_FORWARD, NULL);
    } else {
        /* A wounded job still holds back the log's time, and is dropped in the next iteration. */
        set_state(waiter, WAITER_AWAKE, NULL);
    }
}

/* ---- waking ---------------------------------------------------------------------------------- */

/* The session runs before the other ready ones, so callers wake the youngest waiter first. */
void lock_waiter_wake(struct lock_waiter *waiter)
{
    struct core *core = waiter->shard->core;
    struct session *session = waiter->owner.session;
    if (waiter->state == WAITER_AWAKE) return;
    set_state(waiter, WAITER_AWAKE, NULL);
    core->more = true;
    if (!session->is_parked) return;

    session->is_parked = false;
    list_remove(&session->ready);
    list_append(core->sessions->ready.next, &session->ready);
}

static void wake_list(struct list *list)
{
    while (!list_empty(list)) lock_waiter_wake(waiter_at(list->prev));
}

static void wake_heads(struct shard *shard)
{
    struct list *heads = &shard->jobs.waiters->heads;
    if (!list_empty(heads)) shard->core->more = true;
    while (!list_empty(heads)) list_remove(heads->next);
}

void lock_waiter_release(struct shard *shard, struct lock_owner *owner)
{
    if (shard->jobs.waiters == NULL) return;
    wake_list(&owner->followers);
    wake_heads(shard);
}

void lock_waiter_note_rolled_forward(struct shard *shard)
{
    if (shard->jobs.waiters == NULL) return;
    wake_list(&shard->jobs.waiters->for_log);
    wake_heads(shard);
}

void lock_waiter_note_resolution(struct shard *shard)
{
    if (shard->intents.has_waiters) shard->core->more = true;
    if (shard->jobs.waiters == NULL) return;
    shard->jobs.waiters->has_resolution = true;
    wake_heads(shard);
}

NOINLINE bool lock_waiter_turn(struct shard *shard)
{
    struct lock_waiters *waiters = shard->jobs.waiters;
    for (struct list *at = waiters->for_log.prev;
         waiters->has_resolution && at != &waiters->for_log;) {
        struct lock_waiter *waiter = waiter_at(at);
        at = at->prev;
        if (waiter->state == WAITER_INTENT &&
            (lock_check(shard, &waiter->conflict.request) & LOCK_BY_INTENT) == 0)
            lock_waiter_wake(waiter);
    }
    waiters->has_resolution = false;
    return !list_empty(&waiters->for_log) ||
           (waiters->behind_count > 0 && shard->jobs.distributed_count > 0);
}

void lock_waiter_dispatch_all(struct shard *shard)
{
    if (shard->jobs.waiters == NULL) return;
    LIST_EACH(struct lock_place, place, &shard->jobs.waiters->all, link) {
        if (place->waiter->state == WAITER_AWAKE) continue;
        distributed_unpark(shard->core, place->waiter->owner.session);
        shard->core->more = true;
    }
}

/* ---- leaving --------------------------------------------------------------------------------- */

void lock_waiter_leave(struct session *session)
{
    struct lock_waiter *waiter = lock_waiter_find(session);
    if (waiter == NULL) return;
    if (waiter->state != WAITER_AWAKE) {
        distributed_unpark(waiter->shard->core, session);
        waiter->shard->core->more = true;
    }
    set_state(waiter, WAITER_AWAKE, NULL);
    job_admission_leave(session, JOB_POOL_FIRST);
    lock_claims_drop(waiter);
    CHECK(list_empty(&waiter->owner.followers));

    list_remove(&waiter->in_all.link);
    buf_close(&waiter->conflict.key);
    buf_close(&waiter->conflict.used);
    mem_free(waiter);
    session->head.task.restart->waiter = NULL;
}

/* Returns how long the command has waited, or 0 if it cannot be demoted. */
static uint64_t demotable_age_ms(const struct lock_waiter *waiter)
{
    const struct head *head = &waiter->owner.session->head;
    if (waiter->state == WAITER_AWAKE || head->is_demoted || head->task.job != NULL ||
        head->blocked != NULL)
        return 0;
    return waiter->shard->core->now_ms - waiter->since_ms;
}

void lock_waiter_demote_all(struct shard *shard, uint64_t limit_ms)
{
    if (shard->jobs.waiters == NULL || limit_ms < DEPARTURE_STALL_MS) return;
    /* A waiter that leaves wakes its followers, so all are chosen before the first one does. */
    LIST_EACH(struct lock_place, place, &shard->jobs.waiters->all, link) {
        struct session *session = place->waiter->owner.session;
        if (!departure_is_near(demotable_age_ms(place->waiter), limit_ms)) continue;
        session->head.is_demoted = session->head.task.restart->needs_priority = true;
        (void)distributed_age(shard, session); /* It is kept for the next attempt. */
    }
    LIST_EACH(struct lock_place, place, &shard->jobs.waiters->all, link) {
        const struct lock_owner *owner = &place->waiter->owner;
        if (owner->age != owner->session->head.task.restart->priority)
            lock_waiter_leave(owner->session);
    }
}

void lock_waiter_end(struct session *session)
{
    const struct lock_waiter *waiter = lock_waiter_find(session);
    if (waiter == NULL) return;
    /* A session is in no list while it runs, so this command ends without a reply, unless it has timed out. */
    if (!list_empty(&session->ready) && !session->head.task.is_overdue)
        lock_waiter_demote_all(waiter->shard, demotable_age_ms(waiter));
    lock_waiter_leave(session);
}

static bool is_executing(const struct lock_waiter *waiter)
{
    const struct head *head = &waiter->owner.session->head;
    return head->task.job != NULL || fetch_waits(head->fetch) ||
           head->applied_batch > waiter->shard->batches.retired_number;
}

/* Under overload, a dispatch can take seconds. If that cost the waiters their places, all of them would execute again,
 * and so keep the overload going. */
static bool awaits_dispatch(const struct lock_waiter *waiter)
{
    const struct session *session = waiter->owner.session;
    return waiter->state != WAITER_AWAKE && session->head.wait == reason_of(waiter) &&
           !list_empty(&session->ready) && !session_is_output_full(session);
}

void lock_waiter_tick(struct shard *shard)
{
    struct lock_waiters *waiters = shard->jobs.waiters;
    if (waiters == NULL || shard->core->now_ms < waiters->tick_ms) return;
    waiters->tick_ms = shard->core->now_ms + TICK_MS;
    LIST_EACH(struct lock_place, place, &waiters->all, link) {
        struct lock_waiter *waiter = place->waiter;
        const bool is_present = is_executing(waiter) || awaits_dispatch(waiter);
        waiter->absent_count = is_present ? 0 : waiter->absent_count + 1;
        if (waiter->absent_count > ABSENT_TICKS_MAX) lock_waiter_leave(waiter->owner.session);
    }
    lock_waiter_dispatch_all(shard);
}

void lock_waiter_close_all(struct shard *shard)
{
    struct lock_waiters *waiters = shard->jobs.waiters;
    if (waiters == NULL) return;
    while (!list_empty(&waiters->all))
        lock_waiter_leave(waiter_at(waiters->all.next)->owner.session);
    CHECK(list_empty(&waiters->parked));
    CHECK(list_empty(&waiters->heads));
    mem_free(waiters);
    shard->jobs.waiters = NULL;
}
