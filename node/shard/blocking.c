#include "node/shard/blocking.h"

#include "node/core_inner.h"
#include "node/shard/databases.h"
#include "node/shard/task_run.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DRY_COUNT 4u
#define ONCE_DATABASE SPACE_DATABASES /* of lines that are for no key: join_repetitions() */

/* The clients that wait for one key. Never empty. */
struct blocking_line {
    struct hashtable_node link;
    struct list state;              /* In blocking.quiet or blocking.signalled. */
    struct list for_list, for_zset; /* struct blocking_place, in the order of their arrival */
    struct list for_stream, due;    /* The same: those that the round has passed, and the others. */
    uint64_t dry[DRY_COUNT];        /* Some groups that have nothing to read since it began. */
    uint32_t grouped_count;         /* of places */
    bool is_signalled;
    uint32_t database; /* As clients name it: they stay with it through SWAPDB. */
    uint32_t key_size;
    uint8_t key[];
};

struct blocking_place {
    struct list in_line;
    struct blocking_line *line;
    struct blocked *blocked;
    uint64_t group; /* A hash of its name; 0: none. */
};

void blocking_init(struct blocking *blocking)
{
    *blocking = (struct blocking){0};
    list_init(&blocking->quiet);
    list_init(&blocking->signalled);
    list_init(&blocking->lined_up);
}

void blocking_close(struct blocking *blocking)
{
    CHECK(blocking->place_count == 0);
}

/* ---- lines ---------------------------------------------------------------------------------------------- */

static struct slice key_of(const struct blocking_line *line)
{
    return slice_of(line->key, line->key_size);
}

static uint64_t hash_of(const struct core *core, uint32_t database, struct slice key)
{
    return hash64_seeded(key.data, key.size, core->seed + database);
}

static struct blocking_line *find(struct core *core, uint32_t database, struct slice key)
{
    const uint64_t hash = hash_of(core, database, key);
    HASHTABLE_EACH(struct blocking_line, line, &core->blocking.lines, hash, link) {
        if (line->database == database && slice_equal(key_of(line), key)) return line;
    }
    return NULL;
}

static void set_signal(struct blocking *blocking, struct blocking_line *line, bool is_signalled)
{
    if (line->is_signalled == is_signalled) return;
    line->is_signalled = is_signalled;
    list_remove(&line->state);
    list_append(is_signalled ? &blocking->signalled : &blocking->quiet, &line->state);
}

/* With a SWAPDB that is on its way. */
static uint32_t stored_of(struct shard *shard, uint32_t name)
{
    return databases_resolve(&(struct eval){.shard = shard}, name);
}

static void begin_round(struct blocking *blocking, struct blocking_line *line)
{
    struct list *passed = &line->for_stream;
    if (!list_empty(passed)) { /* All of them go in front of those that are due. */
        passed->prev->next = line->due.next;
        line->due.next->prev = passed->prev;
        line->due.next = passed->next;
        passed->next->prev = &line->due;
        list_init(passed);
    }
    memset(line->dry, 0, sizeof line->dry);
    set_signal(blocking, line, true);
}

void blocking_signal(struct shard *shard, uint32_t database, struct slice key)
{
    struct core *core = shard->core;
    if (core->blocking.place_count == 0) return;
    uint32_t name = database;
    while (stored_of(shard, name) != database) name = stored_of(shard, name); /* A permutation. */
    struct blocking_line *line = find(core, name, key);
    if (line != NULL) begin_round(&core->blocking, line);
}

void blocking_signal_all(struct shard *shard)
{
    struct blocking *blocking = &shard->core->blocking;
    LIST_EACH(struct blocking_line, line, &blocking->signalled, state) begin_round(blocking, line);
    LIST_EACH(struct blocking_line, line, &blocking->quiet, state) begin_round(blocking, line);
}

static void join(struct blocked *blocked, uint32_t database, struct slice key, enum key_type type,
                 uint64_t group)
{
    struct blocking *blocking = &blocked->core->blocking;
    struct blocking_line *line = find(blocked->core, database, key);
    if (line == NULL) {
        line = mem_zero(sizeof *line + key.size);
        hashtable_insert(&blocking->lines, &line->link, hash_of(blocked->core, database, key));
        line->database = database;
        line->key_size = (uint32_t)key.size;
        memcpy(line->key, key.data, key.size);
        list_init(&line->for_list);
        list_init(&line->for_zset);
        list_init(&line->for_stream);
        list_init(&line->due);
        list_append(&blocking->quiet, &line->state);
        blocking->key_count += database != ONCE_DATABASE;
    }
    struct blocking_place *place = &blocked->places[blocked->place_count++];
    *place = (struct blocking_place){.blocked = blocked, .line = line, .group = group};
    if (group != 0 && line->grouped_count++ == 0) blocking->grouped_count++;
    struct list *places = type == KEY_LIST ? &line->for_list : &line->for_zset;
    if (type == KEY_STREAM) places = list_empty(&line->due) ? &line->for_stream : &line->due;
    list_append(places, &place->in_line);
    blocking->place_count++;
}

static struct blocked *first_of(const struct list *places)
{
    return list_empty(places) ? NULL
                              : LIST_ITEM(places->next, struct blocking_place, in_line)->blocked;
}

static void wake(struct blocked *blocked)
{
    blocked->is_asleep = false;
    sessions_mark_ready(blocked->core, blocked->session);
    blocked->core->more = true;
}

static void leave(struct blocking_place *place)
{
    struct core *core = place->blocked->core;
    struct blocking_line *line = place->line;
    list_remove(&place->in_line);
    core->blocking.place_count--;
    if (place->group != 0 && --line->grouped_count == 0) core->blocking.grouped_count--;
    if (list_empty(&line->for_list) && list_empty(&line->for_zset) &&
        list_empty(&line->for_stream) && list_empty(&line->due)) {
        hashtable_remove(&core->blocking.lines, &line->link);
        list_remove(&line->state);
        core->blocking.key_count -= line->database != ONCE_DATABASE;
        mem_free(line);
    } else if (line->database == ONCE_DATABASE) {
        wake(first_of(&line->for_list));
    } else if (!place->blocked->is_asleep) {
        set_signal(&core->blocking, line, true); /* It may have kept the next one waiting. */
    }
}

void blocking_leave_lines(struct blocked *blocked)
{
    struct blocking_marks *marks = &blocked->marks;
    const struct shard *shard = &blocked->core->shard;
    /* With places, it has not seen another leadership than that of its marks. */
    if (blocked->place_count > 0 && marks->bytes.size > 0 && shard->retired_seen >= marks->batch &&
        shard->confirmed_seen >= marks->read)
        marks->is_sure = true;
    for (uint32_t i = 0; i < blocked->place_count; i++) leave(&blocked->places[i]);
    mem_free(blocked->places);
    blocked->places = NULL;
    blocked->place_count = 0;
    blocked->is_asleep = false;
    list_remove(&blocked->lined_up);
}

/* ---- a command that waits --------------------------------------------------------------------------------- */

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
    list_init(&blocked->lined_up);
    list_init(&blocked->asked);
    session->head.blocked = blocked;
    session->begun_ms = 0; /* All of the command has come. */
    return blocked;
}

void blocking_end(struct blocked *blocked)
{
    blocking_leave_lines(blocked);
    list_remove(&blocked->asked);
    buf_close(&blocked->reply);
    buf_close(&blocked->marks.bytes);
    mem_free(blocked);
}

static bool is_over(const struct blocked *blocked)
{
    const uint64_t earlier_ms = blocked->is_relayed ? blocked->order.waited_ms : 0;
    const uint64_t waited_ms = earlier_ms + blocked->core->now_ms - blocked->since_ms;
    return blocked->timeout_ms > 0 && waited_ms > blocked->timeout_ms;
}

/* A client may send a KV.ONCE again while its former connection seems alive. When that one is served, the repetition
 * has an answer, too: so they share a line. */
static void join_repetitions(struct blocked *blocked, const struct eval *once)
{
    const struct slice id = once->args[1];
    const struct slice sequence = once->args[2];
    const uint64_t name = hash64_seeded(id.data, id.size, hash64(sequence.data, sequence.size));
    join(blocked, ONCE_DATABASE, slice_of(&name, sizeof name), KEY_LIST, 0);
}

static void line_up(struct eval *eval, const struct blocking_request *wish)
{
    const uint32_t count = wish->key_count;
    const struct slice *name = wish->group;
    const uint64_t group = name != NULL
                               ? hash64_seeded(name->data, name->size, eval->core->seed) | 1
                               : 0;
    struct blocked *blocked = eval->session->head.blocked;
    struct blocking *blocking = &eval->core->blocking;
    if (blocking->place_count + count >= BLOCKING_PLACES_MAX) {
        task_fail(eval, "TRYAGAIN clients are blocked on too many keys: nothing was changed");
    }
    blocked->places = mem_alloc((count + 1) * sizeof *blocked->places);
    for (uint32_t i = 0; i < count; i++)
        join(blocked, eval->selected, wish->keys[i], wish->type, group);
    if (eval->whole != NULL) join_repetitions(blocked, eval->whole);
    list_append(&blocking->lined_up, &blocked->lined_up);
}

bool blocking_is_lined_up(const struct eval *eval)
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

static void keep_marks(struct eval *eval, struct slice bytes)
{
    struct blocking_marks *marks = &eval->session->head.blocked->marks;
    if (bytes.size == 0 || blocking_marks(eval).size > 0) return;
    marks->bytes.size = 0;
    buf_append(&marks->bytes, bytes.data, bytes.size);
    marks->term = eval->shard->term;
    marks->batch = eval->batch;
    marks->read = replica_read_request(eval->shard->replica);
}

void blocking_wait(struct eval *eval, const struct blocking_request *wish)
{
    if (!blocking_is_allowed(eval)) return;
    if (eval->is_local) task_exit(eval, TASK_LONG); /* Only the leader has lines. */
    struct blocked *blocked = blocking_begin(eval->core, eval->session);
    blocked->timeout_ms = wish->timeout_ms;
    if (is_over(blocked)) return;
    if (blocked->places == NULL) line_up(eval, wish);
    keep_marks(eval, wish->marks);
    for (uint32_t i = 0; i < blocked->place_count; i++) {
        struct blocking_line *line = blocked->places[i].line;
        const uint64_t group = blocked->places[i].group;
        if (group != 0) line->dry[group / 2 % DRY_COUNT] = group;
        set_signal(&eval->core->blocking, line, !list_empty(&line->due));
    }
    blocked->has_waited = true;
    blocked->is_asleep = true;
    if (blocking_is_cancelled(blocked)) wake(blocked);
    budget_charge(&eval->shard->budget, wish->key_count);
    eval->waits = true;
    task_abort(eval);
}

bool blocking_sleeps(const struct session *session)
{
    const struct blocked *blocked = session->head.blocked;
    return blocked != NULL && (blocked->is_asleep || session->forward_count > 0);
}

bool blocking_holds(const struct session *session)
{
    const struct head *head = &session->head;
    if (head->blocked != NULL || head->lock != NULL || head->acks.is_begun) return true;
    return session->forward_count > 0 && session_forward_at(session, 0)->is_patient;
}

bool blocking_is_cancelled(const struct blocked *blocked)
{
    return blocked->cancel != BLOCKING_GOES_ON || blocked->session->is_eof;
}

bool blocking_cancel(struct session *session, enum blocking_cancel how)
{
    struct blocked *blocked = session->head.blocked;
    if (blocked == NULL || blocking_is_cancelled(blocked)) return false;
    if (blocked->away.fate >= BLOCKING_HAPPENED) return false;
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
    case BLOCKING_GOES_ON: session->closing = true; break; /* It has hung up. */
    }
    blocked->core->commandstats.seen |= COMMANDSTATS_RAN;
    session_add_wait(session, (struct session_wait){0});
    return BLOCKING_DONE;
}

/* ---- the event loop -------------------------------------------------------------------------- */

/* The key's type, including effects in flight. A missing key counts as a string: no client waits for either. */
static enum key_type type_of(struct shard *shard, const struct blocking_line *line)
{
    if (line->database == ONCE_DATABASE) return KEY_STRING;
    const uint16_t space = space_of_keys(stored_of(shard, line->database));
    const struct batch_hit hit = batches_find(&shard->batches, space, key_of(line));
    if (hit.is_hidden || (hit.is_flying && !hit.exists)) return KEY_STRING;
    if (hit.is_flying && !hit.is_expiry_only) return hit.type;
    const struct keydir_entry *entry = keydir_find(store_keydir(shard->store, space), key_of(line));
    return entry != NULL ? keydir_info(entry).type : KEY_STRING;
}

/* The next of the round for whom the key, which has @type, may have news. One that is awake will look anyway. */
static struct blocked *next_reader(struct core *core, struct blocking_line *line,
                                   enum key_type type)
{
    for (uint32_t passed = 1; !list_empty(&line->due); passed++) {
        struct blocking_place *place = LIST_ITEM(line->due.next, struct blocking_place, in_line);
        const uint64_t group = place->group;
        list_remove(&place->in_line);
        list_append(&line->for_stream, &place->in_line);
        budget_charge(&core->shard.budget, passed % BUDGET_READERS_PER_COMMAND == 0);
        if (!place->blocked->is_asleep) continue;
        if (group == 0 ? type == KEY_STREAM : line->dry[group / 2 % DRY_COUNT] != group)
            return place->blocked;
    }
    return NULL;
}

struct session *blocking_next(struct core *core)
{
    struct blocking *blocking = &core->blocking;
    if (!blocking_is_due(core)) return NULL;
    LIST_EACH(struct blocking_line, line, &blocking->signalled, state) {
        const bool is_spent = budget_is_spent(&core->shard.budget);
        budget_charge(&core->shard.budget, 1);
        if (is_spent) break;
        const enum key_type type = type_of(&core->shard, line);
        struct blocked *first = next_reader(core, line, type);
        if (first == NULL && type == KEY_LIST) first = first_of(&line->for_list);
        if (first == NULL && type == KEY_ZSET) first = first_of(&line->for_zset);
        if (first != NULL && first->is_asleep) {
            first->is_asleep = false;
            return first->session;
        }
        set_signal(blocking, line, false); /* One that is awake signals when it leaves. */
    }
    return NULL;
}

bool blocking_is_due(const struct core *core)
{
    return !list_empty(&core->blocking.signalled) && shard_ready(&core->shard) &&
           !shard_is_full(&core->shard);
}

void blocking_turn(struct core *core)
{
    if (core->blocking.place_count == 0 || shard_ready(&core->shard)) return;
    LIST_EACH(struct blocked, blocked, &core->blocking.lined_up, lined_up) {
        blocking_leave_lines(blocked);
        wake(blocked);
    }
}

void blocking_tick(struct core *core)
{
    LIST_EACH(struct blocked, blocked, &core->blocking.lined_up, lined_up) {
        if (blocked->is_asleep && is_over(blocked)) wake(blocked);
    }
}
