/* mixed_order.c - observes the commit order of the workload's writes, and of expiry and eviction.
 *
 * The log holds effects and not commands. So the linker wraps two functions of the server: one shows where in a batch
 * a command's effects end, and the other which entry that batch becomes. An operation is committed with that entry. The
 * entries of all shards are ordered by the simulated time of their commit. */
#include <sodium.h>

#include "node/engine/blocking.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/format/long_name.h"
#include "storage/format/metadata.h"
#include "tests/sim/mixed/mixed_inner.h"

#define MARKER "op#"
#define PIPELINE_FIRST_ARG 3u /* After the name, the slot key and the number of watched keys. */

/* A write that a leader has executed, and that is not yet committed. */
struct execution {
    struct mixed_op *op;
    const struct sim_node *node;
    const struct sim_shard *group;
    uint64_t life, term, batch, time;
    uint64_t index; /* 0: the batch is still open. */
    uint32_t begin; /* Its effects begin at this ordinal, */
    uint32_t end;   /* and precede this one. */
    struct buf reply;
    bool blocks; /* See struct mixed_event. */
};

static struct mixed *observed;
static uint32_t ordinal; /* Of the next committed effect in its entry. */

static uint64_t execution_count(const struct mixed *mixed)
{
    return mixed->executions.size / sizeof(struct execution);
}

static struct execution *execution_at(const struct mixed *mixed, uint64_t at)
{
    return (struct execution *)mixed->executions.data + at;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* Transactions and scripts carry the id of their operation. The server passes other commands on unchanged. */
uint64_t mixed_order_identity(uint32_t database, const struct slice *args, uint32_t count)
{
    uint64_t identity = database;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *at = args[i].size > 0
                                ? memmem(args[i].data, args[i].size, MARKER, strlen(MARKER))
                                : NULL;
        if (at == NULL) {
            identity = hash64_seeded(args[i].data, args[i].size, identity);
            continue;
        }
        uint64_t id = 0;
        for (at += strlen(MARKER); at < args[i].data + args[i].size && *at >= '0' && *at <= '9';
             at++)
            id = id * 10 + (uint64_t)(*at - '0');
        return id;
    }
    return identity;
}

static struct mixed_op **find_candidate(const struct mixed *mixed, uint64_t identity)
{
    struct mixed_op **ops = (struct mixed_op **)mixed->candidates.data;
    for (uint64_t i = 0; i < mixed->candidates.size / sizeof(void *); i++) {
        if (ops[i]->identity == identity) return &ops[i];
    }
    return NULL;
}

bool mixed_order_is_unique(const struct mixed *mixed, uint64_t identity)
{
    return find_candidate(mixed, identity) == NULL;
}

void mixed_order_sent(struct mixed *mixed, struct mixed_op *op)
{
    buf_append(&mixed->candidates, &op, sizeof(void *));
}

void mixed_order_answered(struct mixed *mixed, const struct mixed_op *op)
{
    struct mixed_op **place = find_candidate(mixed, op->identity);
    if (place == NULL || *place != op) return;
    mixed->candidates.size -= sizeof(void *);
    memcpy(place, mixed->candidates.data + mixed->candidates.size, sizeof(void *));
}

/* ---- the leaders ----------------------------------------------------------------------------- */

/* @reply is empty if @op has blocked. */
static void add_execution(struct mixed *mixed, const struct shard *shard, struct mixed_op *op,
                          uint32_t begin, struct slice reply)
{
    const struct sim_node *node = mixed->sim->nodes;
    while (node->core != shard->core) node++;
    struct execution execution = {.op = op,
                                  .node = node,
                                  .group = node->shard,
                                  .life = node->life,
                                  .term = shard->term,
                                  .time = mixed->sim->now,
                                  .batch = shard->batches.open->number,
                                  .begin = begin,
                                  .end = shard->batches.open->effect_count,
                                  .blocks = reply.size == 0};
    buf_append(&execution.reply, reply.data, reply.size);
    buf_append(&mixed->executions, &execution, sizeof execution);
}

static bool is_null(struct slice reply)
{
    return slice_equal(reply, slice_text("*-1\r\n")) || slice_equal(reply, slice_text("_\r\n"));
}

/* KV.ONCE stores the timeout of a blocked command without looking at its keys again. */
static bool is_timeout(const struct mixed_op *op, struct slice reply)
{
    return op->wrapper == MIXED_ONCE && op->parts[0].may_block && reply.size == strlen("*-1\r\n") &&
           reply.data[1] == '-';
}

/* A request that has added effects to the open batch, from the ordinal @begin on. */
struct evaluation {
    const struct shard *shard;
    uint32_t database, begin;
};

static void take_command(const struct evaluation *evaluation, const struct slice *args,
                         uint32_t count, struct slice reply)
{
    struct mixed_op **op = find_candidate(observed,
                                          mixed_order_identity(evaluation->database, args, count));
    if (op != NULL && !is_timeout(*op, reply))
        add_execution(observed, evaluation->shard, *op, evaluation->begin, reply);
}

/* The server does not count the creation of a consumer as a write if the read finds no entry. */
static void take_blocked(const struct evaluation *evaluation, const struct slice *args,
                         uint32_t count)
{
    struct mixed_op **op = find_candidate(observed,
                                          mixed_order_identity(evaluation->database, args, count));
    if (op != NULL && (*op)->wrapper == MIXED_ALONE && (*op)->parts[0].may_block &&
        (*op)->parts[0].check == CHECK_UPKEEP)
        add_execution(observed, evaluation->shard, *op, evaluation->begin, (struct slice){0});
}

static bool is_blocked(struct shard *shard, struct session *session)
{
    return blocking_is_queued(&(struct eval){.shard = shard, .session = session});
}

/* A router has combined pipelined commands into one transaction (node/sharding/router/router_batch.c). Each of them
 * that may write becomes an event, in their order. */
static void take_pipeline(const struct evaluation *evaluation, const struct slice *args,
                          uint32_t count, struct slice replies)
{
    CHECK(replies.data[0] == '*');
    const uint8_t *next = (const uint8_t *)memchr(replies.data, '\n', replies.size) + 1;
    for (uint32_t at = PIPELINE_FIRST_ARG; at < count;) {
        int64_t arg_count = 0;
        uint64_t size = 0;
        CHECK(slice_int64(args[at], &arg_count));
        CHECK(resp_skip(slice_of(next, (uint64_t)(replies.data + replies.size - next)), &size) ==
              RESP_OK);
        take_command(evaluation, args + at + 1, (uint32_t)arg_count, slice_of(next, size));
        at += 1 + (uint32_t)arg_count;
        next += size;
    }
}

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp): the linker defines these names. */
bool __real_shard_evaluate(struct shard *shard, struct session *session,
                           const struct command *command, const struct slice *args, uint32_t count);
void __real_batches_launch(struct batches *batches, uint64_t index);

bool __wrap_shard_evaluate(struct shard *shard, struct session *session,
                           const struct command *command, const struct slice *args, uint32_t count)
{
    const uint64_t write_count = shard->write_count;
    const struct batches_mark before = batches_mark(&shard->batches);
    const uint64_t begin = session->out.size;
    const bool was_job = session->head.task.job != NULL;
    const bool was_blocked = is_blocked(shard, session);
    const bool is_done = __real_shard_evaluate(shard, session, command, args, count);
    if (observed == NULL) return is_done;
    const struct batches_mark after = batches_mark(&shard->batches);
    observed->sim->counts.mixed_jobs += was_job && is_done;
    if ((command->flags & CMD_INTERNAL) != 0 ||
        (after.number == before.number && after.effect_count == before.effect_count))
        return is_done;
    const struct evaluation evaluation = {
        .shard = shard,
        .database = session->database,
        .begin = after.number == before.number ? before.effect_count : 0};
    const struct slice reply = slice_of(session->out.data + begin, session->out.size - begin);
    if (!is_done || shard->write_count == write_count) {
        if (!was_blocked && (is_done ? is_null(reply) : is_blocked(shard, session)))
            take_blocked(&evaluation, args, count);
        return is_done;
    }
    (traits_has(command, TRAIT_BATCH) ? take_pipeline : take_command)(&evaluation, args, count,
                                                                      reply);
    return true;
}

void __wrap_batches_launch(struct batches *batches, uint64_t index)
{
    const struct shard *shard = LIST_ITEM(batches, struct shard, batches);
    for (uint64_t i = 0; observed != NULL && i < execution_count(observed); i++) {
        struct execution *execution = execution_at(observed, i);
        if (execution->node->core == shard->core && execution->node->life == execution->life &&
            execution->term == shard->term && execution->batch == batches->open->number)
            execution->index = index;
    }
    __real_batches_launch(batches, index);
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

/* ---- committed entries ----------------------------------------------------------------------- */

static void add_event(struct mixed *mixed, struct mixed_event event)
{
    event.time_ms = mixed_now_ms(mixed);
    sim_note(mixed->sim, "position %llu: event %u of operation %d, key %u",
             (unsigned long long)mixed_position(mixed), event.kind,
             event.op != NULL ? (int)event.op->id : -1, event.key);
    buf_append(event.is_inner ? &mixed->inner_events : &mixed->events, &event, sizeof event);
}

/* Commits the executions of @record whose effects end at or before @end. Those of an earlier term are lost.
 * Returns true if the effect at @end is one of a transaction. */
static bool commit_executions(struct mixed *mixed, const struct sim_shard *group,
                              const struct record *record, uint32_t end)
{
    uint64_t kept = 0;
    bool is_inner = false;
    for (uint64_t i = 0; i < execution_count(mixed); i++) {
        struct execution execution = *execution_at(mixed, i);
        if (execution.group == group && execution.term < record->term) {
            buf_close(&execution.reply);
        } else if (execution.group == group && execution.term == record->term &&
                   execution.index == record->index && execution.end <= end) {
            if (!execution.blocks) {
                execution.op->committed_ms = mixed_now_ms(mixed);
                execution.op->executed_at = execution.time;
                if (execution.op->answered_ms == MIXED_NEVER)
                    mixed_cause_collect(mixed, execution.op);
            }
            add_event(mixed, (struct mixed_event){.kind = MIXED_WRITE,
                                                  .op = execution.op,
                                                  .reply = execution.reply,
                                                  .blocks = execution.blocks});
            buf_append(&mixed->events, mixed->inner_events.data, mixed->inner_events.size);
            mixed->inner_events.size = 0;
        } else {
            is_inner |= execution.group == group && execution.index == record->index &&
                        execution.begin <= end && execution.op->part_count > 1;
            *execution_at(mixed, kept++) = execution;
        }
    }
    mixed->executions.size = kept * sizeof(struct execution);
    return is_inner;
}

/* @name is the stored form of a field: its name, or a digest of it. */
static uint32_t member_of(const struct mixed *mixed, struct slice name)
{
    struct buf text = {0};
    uint8_t digest[LONG_NAME_REFERENCE_SIZE] = LONG_NAME_MAGIC;
    uint32_t member = 0;
    for (; member < MIXED_MEMBERS_MAX; member++) {
        text.size = 0;
        mixed_form_member(mixed, member, &text);
        if (slice_equal(name, buf_slice(&text))) break;
        if (!long_name_is_reference(name)) continue;
        CHECK(crypto_generichash_blake2b(digest + LONG_NAME_MAGIC_SIZE,
                                         sizeof digest - LONG_NAME_MAGIC_SIZE, text.data, text.size,
                                         NULL, 0) == 0);
        if (slice_equal(name, slice_of(digest, sizeof digest))) break;
    }
    buf_close(&text);
    return member;
}

static bool is_field_expiry(const struct effect *effect)
{
    struct metadata metadata;
    if (effect_type(effect) != KEY_HASH) return false;
    if (effect->kind == EFFECT_DELETE) return effect->expiry_ms == EVENT_HEXPIRED;
    return metadata_decode(effect->value, &metadata) && metadata.events[0] == EVENT_HEXPIRED;
}

/* The deletes of the expired fields directly precede the change of their hash. */
static void take_subkey(struct mixed *mixed, const struct effect *effect)
{
    struct buf *dues = &mixed->due_fields;
    if (effect->kind != EFFECT_DELETE || effect->key.size <= ELEMENT_PREFIX_SIZE ||
        effect->key.data[0] >= ELEMENT_MERGE || effect->key.data[ELEMENT_ID_SIZE] != ELEMENT_DUE)
        return;
    if (dues->size > 0 &&
        memcmp(dues->data + sizeof(uint32_t), effect->key.data, ELEMENT_ID_SIZE) != 0)
        dues->size = 0;
    buf_sized(dues, effect->key);
}

static void take_key(struct mixed *mixed, uint32_t key, const struct effect *effect, bool is_inner)
{
    struct element field;
    /* Few flat collections last until the end of a run. */
    mixed->sim->counts.flat += effect->kind != EFFECT_DELETE &&
                               key_type_is_collection(effect_type(effect)) &&
                               effect->value.size > 0 && effect->value.data[0] == METADATA_FLAT;
    if (effect->kind == EFFECT_DELETE && (effect->flags & EFFECT_FLAG_EXPIRED) != 0) {
        add_event(mixed, (struct mixed_event){.kind = MIXED_EXPIRY, .key = key});
    } else if (effect->kind == EFFECT_DELETE && effect->expiry_ms == EVENT_EVICTED) {
        add_event(mixed, (struct mixed_event){.kind = MIXED_EVICTION, .key = key});
    } else if (is_field_expiry(effect)) {
        for (struct reader dues = reader_of(buf_slice(&mixed->due_fields)); dues.at != dues.end;) {
            CHECK(element_decode(KEY_HASH, reader_sized(&dues), (struct slice){0}, &field));
            add_event(mixed, (struct mixed_event){.kind = MIXED_FIELD_EXPIRY,
                                                  .key = key,
                                                  .member = member_of(mixed, field.name),
                                                  .is_inner = is_inner});
        }
    }
}

/* A deadline that has passed when its command is executed is never stored. */
static void take_deadline(struct mixed *mixed, uint64_t wall_ms)
{
    const uint64_t time_ms = wall_ms - sim_right_ms(mixed->sim) + mixed_now_ms(mixed);
    if (time_ms > mixed_now_ms(mixed) + MIXED_LONG_TTL_S * 1000 / 2) return;
    for (uint32_t i = mixed_form_timer_count(mixed); i-- > 0;) {
        struct mixed_timer *timer = mixed_form_timer(mixed, i);
        if (timer->unit != 'a' || timer->ms != time_ms) continue;
        timer->is_logged = true;
        return;
    }
}

static void on_commit(struct sim *sim, struct sim_shard *shard, const struct record *record,
                      const struct effect *effect, bool is_deferred)
{
    struct mixed *mixed = observed;
    (void)sim;
    const bool is_inner = commit_executions(mixed, shard, record,
                                            effect != NULL ? ordinal : UINT32_MAX);
    ordinal = effect != NULL ? ordinal + 1 : 0;
    if (effect != NULL && effect->kind != EFFECT_DELETE && (effect->expiry_ms & EXPIRY_WALL) != 0)
        take_deadline(mixed, effect->expiry_ms & ~EXPIRY_WALL);
    if (effect != NULL && space_has_elements(effect->space)) {
        take_subkey(mixed, effect);
        return;
    }
    if (effect != NULL && !is_deferred && effect->kind <= EFFECT_DELETE &&
        check_owner_shows(shard, effect)) {
        const uint32_t key = mixed_form_key(
            mixed, shard->owner.names[space_database(effect->space)], effect->key);
        if (key < MIXED_KEYS) take_key(mixed, key, effect, is_inner);
    }
    mixed->due_fields.size = 0;
}

void mixed_order_start(struct mixed *mixed)
{
    observed = mixed;
    ordinal = 0;
    mixed->sim->on_commit = on_commit;
}

void mixed_order_close(struct mixed *mixed)
{
    observed = NULL;
    mixed->sim->on_commit = NULL;
    for (uint64_t i = 0; i < execution_count(mixed); i++) buf_close(&execution_at(mixed, i)->reply);
    for (uint64_t i = 0; i < mixed_position(mixed); i++)
        buf_close(&((struct mixed_event *)mixed->events.data)[i].reply);
    buf_close(&mixed->executions);
    buf_close(&mixed->candidates);
    buf_close(&mixed->due_fields);
    buf_close(&mixed->inner_events);
    buf_close(&mixed->events);
}
