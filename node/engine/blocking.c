#include "node/engine/blocking.h"

#include "node/engine/databases.h"
#include "node/engine/distributed.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_record.h"
#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DRAINED_COUNT 4u
#define ONCE_DATABASE SPACE_DATABASES /* For queues without a key; see join_retries(). */

/* The wait queue of one key. Never empty. */
struct blocking_queue {
    struct hashtable_node link;
    struct list state;              /* In blocking.quiet or blocking.signalled. */
    struct list for_list, for_zset; /* struct blocking_waiter, in arrival order. */
    /* Stream readers that the current pass has visited, and those still to visit. */
    struct list for_stream, due;
    uint64_t drained[DRAINED_COUNT]; /* Cache of consumer groups that found nothing in this pass. */
    uint64_t retry_ms[DRAINED_COUNT]; /* For the readers that are therefore skipped. */
    uint32_t grouped_count;           /* Waiters that belong to a consumer group. */
    bool is_signalled;
    uint32_t database; /* The number that clients use; waiters keep it across SWAPDB. */
    uint32_t key_size;
    uint8_t key[];
};

struct blocking_waiter {
    struct list in_queue;
    struct blocking_queue *queue;
    struct blocked *blocked;
    uint64_t group; /* Hash of the consumer group's name and the CLAIM option; 0: none. */
};

void blocking_init(struct blocking *blocking)
{
    *blocking = (struct blocking){0};
    list_init(&blocking->quiet);
    list_init(&blocking->signalled);
    list_init(&blocking->queued);
}

void blocking_close(struct blocking *blocking)
{
    CHECK(blocking->place_count == 0);
}

/* ---- wait queues ----------------------------------------------------------------------------- */

static struct slice key_of(const struct blocking_queue *queue)
{
    return slice_of(queue->key, queue->key_size);
}

static uint64_t hash_of(const struct core *core, uint32_t database, struct slice key)
{
    return hash64_seeded(key.data, key.size, core->seed + database);
}

static struct blocking_queue *find(struct core *core, uint32_t database, struct slice key)
{
    const uint64_t hash = hash_of(core, database, key);
    HASHTABLE_EACH(struct blocking_queue, queue, &core->blocking->queues, hash, link) {
        if (queue->database == database && slice_equal(key_of(queue), key)) return queue;
    }
    return NULL;
}

static void set_signal(struct blocking *blocking, struct blocking_queue *queue, bool is_signalled)
{
    if (queue->is_signalled == is_signalled) return;
    queue->is_signalled = is_signalled;
    list_remove(&queue->state);
    list_append(is_signalled ? &blocking->signalled : &blocking->quiet, &queue->state);
}

/* Returns the stored database number, taking a SWAPDB in flight into account. */
static uint32_t stored_of(struct shard *shard, uint32_t name)
{
    return databases_resolve(&(struct eval){.shard = shard}, name);
}

static void begin_pass(struct blocking *blocking, struct blocking_queue *queue)
{
    struct list *passed = &queue->for_stream;
    if (!list_empty(passed)) { /* Moves the visited readers in front of the unvisited ones. */
        passed->prev->next = queue->due.next;
        queue->due.next->prev = passed->prev;
        queue->due.next = passed->next;
        passed->next->prev = &queue->due;
        list_init(passed);
    }
    memset(queue->drained, 0, sizeof queue->drained);
    set_signal(blocking, queue, true);
}

void blocking_signal(struct shard *shard, uint32_t database, struct slice key)
{
    struct core *core = shard->core;
    if (core->blocking->place_count == 0 && shard->distributed.waiters == NULL) return;
    uint32_t name = database;
    while (stored_of(shard, name) != database) name = stored_of(shard, name); /* A permutation. */
    if (shard->distributed.waiters != NULL) distributed_signal(shard, name, key);
    blocking_signal_named(core, name, key);
}

void blocking_signal_named(struct core *core, uint32_t name, struct slice key)
{
    struct blocking_queue *queue = find(core, name, key);
    if (queue != NULL) begin_pass(core->blocking, queue);
}

void blocking_signal_all(struct shard *shard)
{
    struct blocking *blocking = shard->core->blocking;
    LIST_EACH(struct blocking_queue, queue, &blocking->signalled, state)
        begin_pass(blocking, queue);
    LIST_EACH(struct blocking_queue, queue, &blocking->quiet, state) begin_pass(blocking, queue);
}

static void join(struct blocked *blocked, uint32_t database, struct slice key, enum key_type type,
                 uint64_t group)
{
    struct blocking *blocking = blocked->core->blocking;
    struct blocking_queue *queue = find(blocked->core, database, key);
    if (queue == NULL) {
        queue = mem_zero(sizeof *queue + key.size);
        hashtable_insert(&blocking->queues, &queue->link, hash_of(blocked->core, database, key));
        queue->database = database;
        queue->key_size = (uint32_t)key.size;
        memcpy(queue->key, key.data, key.size);
        list_init(&queue->for_list);
        list_init(&queue->for_zset);
        list_init(&queue->for_stream);
        list_init(&queue->due);
        list_append(&blocking->quiet, &queue->state);
        blocking->key_count += database != ONCE_DATABASE;
    }
    struct blocking_waiter *waiter = &blocked->places[blocked->place_count++];
    *waiter = (struct blocking_waiter){.blocked = blocked, .queue = queue, .group = group};
    if (group != 0 && queue->grouped_count++ == 0) blocking->grouped_count++;
    struct list *places = type == KEY_LIST ? &queue->for_list : &queue->for_zset;
    if (type == KEY_STREAM) places = list_empty(&queue->due) ? &queue->for_stream : &queue->due;
    list_append(places, &waiter->in_queue);
    blocking->place_count++;
}

static struct blocked *first_of(const struct list *places)
{
    return list_empty(places) ? NULL
                              : LIST_ITEM(places->next, struct blocking_waiter, in_queue)->blocked;
}

static void wake(struct blocked *blocked)
{
    blocked->is_asleep = false;
    sessions_mark_ready(blocked->core, blocked->session);
    blocked->core->more = true;
}

static void leave(struct blocking_waiter *waiter)
{
    struct core *core = waiter->blocked->core;
    struct blocking_queue *queue = waiter->queue;
    list_remove(&waiter->in_queue);
    core->blocking->place_count--;
    if (waiter->group != 0 && --queue->grouped_count == 0) core->blocking->grouped_count--;
    if (list_empty(&queue->for_list) && list_empty(&queue->for_zset) &&
        list_empty(&queue->for_stream) && list_empty(&queue->due)) {
        hashtable_remove(&core->blocking->queues, &queue->link);
        list_remove(&queue->state);
        core->blocking->key_count -= queue->database != ONCE_DATABASE;
        mem_free(queue);
    } else if (queue->database == ONCE_DATABASE) {
        wake(first_of(&queue->for_list));
    } else if (!waiter->blocked->is_asleep) {
        set_signal(core->blocking, queue, true); /* This waiter may have held up the next one. */
    }
}

void blocking_dequeue(struct blocked *blocked)
{
    struct blocking_marks *marks = &blocked->marks;
    const struct shard *shard = blocked->core->shard;
    /* A command that is still queued has seen no leader change since it saved its marks. */
    if (blocked->place_count > 0 && marks->bytes.size > 0 && shard->retired_seen >= marks->batch &&
        shard->confirmed_seen >= marks->read)
        marks->is_sure = true;
    for (uint32_t i = 0; i < blocked->place_count; i++) leave(&blocked->places[i]);
    mem_free(blocked->places);
    blocked->places = NULL;
    blocked->place_count = 0;
    blocked->is_asleep = false;
    list_remove(&blocked->queued);
}

/* ---- blocked commands ------------------------------------------------------------------------ */

bool blocking_is_pop(const struct command *command)
{
    const uint32_t flags = CMD_BLOCKS | CMD_TASK;
    return command != NULL && (command->flags & flags) == flags;
}

bool blocking_is_allowed(const struct eval *eval)
{
    const struct eval *whole = eval->whole;
    return whole == NULL || (whole->command->kind == COMMAND_KV_ONCE && whole->whole == NULL);
}

struct blocked *blocking_begin(struct core *core, struct session *session)
{
    if (session->head.blocked != NULL) return session->head.blocked;
    struct blocked *blocked = mem_zero(sizeof *blocked);
    blocked->core = core;
    blocked->session = session;
    blocked->since_ms = core->now_ms;
    list_init(&blocked->queued);
    list_init(&blocked->asked);
    session->head.blocked = blocked;
    session->begun_ms = 0; /* The command has been received in full. */
    return blocked;
}

void blocking_end(struct blocked *blocked)
{
    blocking_dequeue(blocked);
    list_remove(&blocked->asked);
    buf_close(&blocked->reply);
    buf_close(&blocked->marks.bytes);
    mem_free(blocked);
}

static bool is_timed_out(const struct blocked *blocked)
{
    const uint64_t earlier_ms = blocked->is_relayed ? blocked->order.waited_ms : 0;
    const uint64_t waited_ms = earlier_ms + blocked->core->now_ms - blocked->since_ms;
    return blocked->timeout_ms > 0 && waited_ms > blocked->timeout_ms;
}

/* A client may retry a KV.ONCE while its old connection still seems alive. Once one attempt is served, the retry has
 * a reply too, so they share a queue. */
static void join_retries(struct blocked *blocked, const struct eval *once)
{
    const struct slice id = once->args[1];
    const struct slice sequence = once->args[2];
    const uint64_t name = hash64_seeded(id.data, id.size, hash64(sequence.data, sequence.size));
    join(blocked, ONCE_DATABASE, slice_of(&name, sizeof name), KEY_LIST, 0);
}

static void enqueue(struct eval *eval, const struct blocking_request *request)
{
    const uint32_t count = request->key_count;
    const struct slice *name = request->group;
    const uint64_t group = name != NULL ? hash64_seeded(name->data, name->size,
                                                        eval->core->seed + request->claim) |
                                              1
                                        : 0;
    struct blocked *blocked = eval->session->head.blocked;
    struct blocking *blocking = eval->core->blocking;
    if (blocking->place_count + count >= BLOCKING_WAITERS_MAX) {
        task_fail(eval, "TRYAGAIN clients are blocked on too many keys: nothing was changed");
    }
    blocked->places = mem_alloc((count + 1) * sizeof *blocked->places);
    for (uint32_t i = 0; i < count; i++)
        join(blocked, eval->selected, request->keys[i], request->type, group);
    if (eval->whole != NULL) join_retries(blocked, eval->whole);
    list_append(&blocking->queued, &blocked->queued);
}

bool blocking_is_queued(const struct eval *eval)
{
    const struct blocked *blocked = eval->session->head.blocked;
    return blocked != NULL && blocked->places != NULL;
}

struct slice blocking_marks(const struct eval *eval)
{
    const struct blocked *blocked = eval->session->head.blocked;
    if (blocked == NULL) return (struct slice){0};
    const struct blocking_marks *marks = &blocked->marks;
    const bool holds = marks->is_sure || (!eval->is_local && marks->term == eval->shard->term);
    return holds ? buf_slice(&marks->bytes) : (struct slice){0};
}

static void save_marks(struct eval *eval, struct slice bytes)
{
    struct blocking_marks *marks = &eval->session->head.blocked->marks;
    if (bytes.size == 0 || blocking_marks(eval).size > 0) return;
    marks->bytes.size = 0;
    buf_append(&marks->bytes, bytes.data, bytes.size);
    marks->term = eval->shard->term;
    marks->batch = eval->batch;
    marks->read = replica_read_request(eval->shard->replica);
}

void blocking_wait(struct eval *eval, const struct blocking_request *request)
{
    if (!blocking_is_allowed(eval)) return;
    if (eval->is_local) task_exit(eval, TASK_LONG); /* Only the leader has wait queues. */
    struct blocked *blocked = blocking_begin(eval->core, eval->session);
    blocked->timeout_ms = request->timeout_ms;
    if (is_timed_out(blocked)) return;
    if (blocked->places == NULL) enqueue(eval, request);
    save_marks(eval, request->marks);
    blocked->retry_ms = request->retry_after_ms != 0 ? eval->core->now_ms + request->retry_after_ms
                                                     : 0;
    for (uint32_t i = 0; i < blocked->place_count; i++) {
        struct blocking_queue *queue = blocked->places[i].queue;
        const uint64_t group = blocked->places[i].group;
        if (group != 0) {
            queue->drained[group / 2 % DRAINED_COUNT] = group;
            queue->retry_ms[group / 2 % DRAINED_COUNT] = blocked->retry_ms;
        }
        set_signal(eval->core->blocking, queue, !list_empty(&queue->due));
    }
    blocked->has_waited = true;
    blocked->is_asleep = true;
    blocked->is_distributed = distributed_is_promoted(&eval->session->head);
    if (eval->session->head.task.restart != NULL) distributed_forget(eval->session);
    if (blocking_is_cancelled(blocked)) wake(blocked);
    work_charge(&eval->shard->work, request->key_count);
    eval_defer(eval, WAIT_BLOCKED);
    task_abort(eval);
}

bool blocking_sleeps(const struct session *session)
{
    const struct blocked *blocked = session->head.blocked;
    return blocked != NULL && (blocked->is_asleep || session_is_forwarding(session));
}

bool blocking_is_blocked(const struct session *session)
{
    const struct head *head = &session->head;
    if (head->blocked != NULL) return !head->blocked->is_ordinary;
    if (head->lock != NULL || head->acks.is_begun) return true;
    if (session_route_wait(session) != ROUTE_RUNS) return true;
    return session_is_forwarding(session) && pending_at(&session->forward.queue, 0)->may_block;
}

bool blocking_is_cancelled(const struct blocked *blocked)
{
    return blocked->cancel != BLOCKING_NOT_CANCELLED || blocked->session->is_eof;
}

bool blocking_cancel(struct session *session, enum blocking_cancel how)
{
    struct blocked *blocked = session->head.blocked;
    if (blocked == NULL || blocked->is_ordinary || blocking_is_cancelled(blocked)) return false;
    if (blocked->away.fate >= BLOCKING_EXECUTED) return false;
    blocked->cancel = how;
    wake(blocked);
    return true;
}

enum blocking_step blocking_resume(struct blocked *blocked)
{
    struct session *session = blocked->session;
    if (!blocking_is_cancelled(blocked)) return blocked->is_asleep ? BLOCKING_WAITS : BLOCKING_RUNS;
    switch (blocked->cancel) {
    case BLOCKING_AS_TIMEOUT: resp_put_null_array(&session->out, session->protocol); break;
    case BLOCKING_AS_ERROR:
        resp_put_error(&session->out, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
        break;
    case BLOCKING_AS_OVERFLOW:
        resp_put_error(&session->out,
                       "TOOBIG too much is pipelined behind this blocking command "
                       "(max-inflight): none of it was executed, the connection is closed");
        session->closing = true;
        break;
    case BLOCKING_NOT_CANCELLED: session->closing = true; break; /* The client has disconnected. */
    }
    blocked->core->outcome |= OUTCOME_RAN;
    session_add_wait(session, (struct session_wait){0});
    return BLOCKING_DONE;
}

/* ---- the event loop -------------------------------------------------------------------------- */

/* The key's type, including effects in flight. A missing key counts as a string: no client waits for either. */
static enum key_type type_of(struct shard *shard, const struct blocking_queue *queue)
{
    if (queue->database == ONCE_DATABASE) return KEY_STRING;
    const uint16_t space = space_of_keys(stored_of(shard, queue->database));
    /* Only a waiter can find out what another shard has. */
    if (ownership_is_foreign(shard, space_database(space), key_of(queue))) {
        if (!list_empty(&queue->due)) return KEY_STREAM;
        return list_empty(&queue->for_list) ? KEY_ZSET : KEY_LIST;
    }
    const struct batch_hit hit = batches_find(&shard->batches, space, key_of(queue));
    if (hit.is_hidden || (hit.is_in_flight && !hit.exists)) return KEY_STRING;
    if (hit.is_in_flight && !hit.is_expiry_only) return hit.type;
    const struct keydir_entry *entry = keydir_find(store_keydir(shard->store, space),
                                                   key_of(queue));
    return entry != NULL ? keydir_info(entry).type : KEY_STRING;
}

/* Returns the next reader in this pass for which the key, of @type, may have new data. Skips readers that are awake,
 * because they check the key anyway. */
static struct blocked *next_reader(struct core *core, struct blocking_queue *queue,
                                   enum key_type type)
{
    for (uint32_t passed = 1; !list_empty(&queue->due); passed++) {
        struct blocking_waiter *waiter = LIST_ITEM(queue->due.next, struct blocking_waiter,
                                                   in_queue);
        const uint64_t group = waiter->group;
        list_remove(&waiter->in_queue);
        list_append(&queue->for_stream, &waiter->in_queue);
        work_charge(&core->shard->work, passed % WORK_READERS_PER_COMMAND == 0);
        if (!waiter->blocked->is_asleep) continue;
        if (group == 0 ? type == KEY_STREAM : queue->drained[group / 2 % DRAINED_COUNT] != group)
            return waiter->blocked;
        const uint64_t retry_ms = queue->retry_ms[group / 2 % DRAINED_COUNT];
        if (retry_ms < waiter->blocked->retry_ms)
            waiter->blocked->retry_ms = retry_ms != 0 ? retry_ms : core->now_ms;
    }
    return NULL;
}

/* What type_of() takes for a list in another shard may be a sorted set. */
static void wake_for_foreign_zset(struct shard *shard, const struct blocking_queue *queue)
{
    struct blocked *first = first_of(&queue->for_zset);
    if (first != NULL && first->is_asleep &&
        ownership_is_foreign(shard, stored_of(shard, queue->database), key_of(queue)))
        wake(first);
}

struct session *blocking_next(struct core *core)
{
    struct blocking *blocking = core->blocking;
    if (!blocking_is_due(core)) return NULL;
    LIST_EACH(struct blocking_queue, queue, &blocking->signalled, state) {
        const bool is_spent = work_is_spent(&core->shard->work);
        work_charge(&core->shard->work, 1);
        if (is_spent) break;
        const enum key_type type = type_of(core->shard, queue);
        if (type == KEY_LIST) wake_for_foreign_zset(core->shard, queue);
        struct blocked *first = next_reader(core, queue, type);
        if (first == NULL && type == KEY_LIST) first = first_of(&queue->for_list);
        if (first == NULL && type == KEY_ZSET) first = first_of(&queue->for_zset);
        if (first != NULL && first->is_asleep) {
            first->is_asleep = false;
            return first->session;
        }
        set_signal(blocking, queue, false); /* An awake waiter signals the queue when it leaves. */
    }
    return NULL;
}

bool blocking_has_waiters(const struct core *core)
{
    return core->blocking->place_count > 0;
}

bool blocking_is_due(const struct core *core)
{
    return !list_empty(&core->blocking->signalled) && shard_ready(core->shard) &&
           !shard_is_full(core->shard);
}

void blocking_turn(struct core *core)
{
    if (core->blocking->place_count == 0 || shard_ready(core->shard)) return;
    LIST_EACH(struct blocked, blocked, &core->blocking->queued, queued) {
        blocking_dequeue(blocked);
        wake(blocked);
    }
}

void blocking_wake_foreign(struct core *core, uint32_t database,
                           const struct ownership_record *owned)
{
    if (core->blocking->place_count == 0) return;
    LIST_EACH(struct blocked, blocked, &core->blocking->queued, queued) {
        for (uint32_t i = 0; i < blocked->place_count; i++) {
            const struct blocking_queue *queue = blocked->places[i].queue;
            if (queue->database != database || ownership_has_key(owned, key_of(queue))) continue;
            blocking_dequeue(blocked);
            wake(blocked);
        }
    }
}

void blocking_tick(struct core *core)
{
    /* The signals of other shards are lost when a leader or a connection is. */
    const bool polls = core->now_ms >= core->blocking->poll_ms;
    if (polls) core->blocking->poll_ms = core->now_ms + DISTRIBUTED_POLL_MS;
    LIST_EACH(struct blocked, blocked, &core->blocking->queued, queued) {
        const bool retries = blocked->retry_ms != 0 && core->now_ms >= blocked->retry_ms;
        if (blocked->is_asleep && (retries || is_timed_out(blocked))) wake(blocked);
        for (uint32_t i = 0; polls && blocked->is_distributed && i < blocked->place_count; i++)
            begin_pass(core->blocking, blocked->places[i].queue);
    }
}
