/* tracking_log.c - finds the keys that applied entries changed and their writers, and detects missed entries. */
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_record.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "storage/base/mem.h"
#include "storage/intent_parse.h"
#include "storage/prewrite.h"
#include "storage/store_past.h"

#define OWNS_MAX 65536u /* Above this count, NOLOOP clients are notified of their own writes. */

/* Effects of one command of a client with NOLOOP. */
struct tracking_own {
    uint64_t session;
    uint64_t batch;
    uint64_t term, index; /* These identify an entry permanently. */
    uint32_t first, end;  /* The range of effect ordinals in the entry. */
};

static void skip_applied(struct core *core)
{
    core->tracking->next = store_applied_index(core->shard->store) + 1;
    core->tracking->ordinal = 0;
}

void tracking_log_begin(struct core *core)
{
    skip_applied(core);
    core->tracking->probe_ms = core->now_ms;
    core->tracking->ticket = 0;
}

void tracking_log_end(struct tracking *tracking)
{
    mem_free(tracking->owns);
    tracking->owns = NULL;
    tracking->own_capacity = tracking->own_first = tracking->own_count = tracking->own_open = 0;
}

/* ---- own writes ---------------------------------------------------------------------------------------------- */

static struct tracking_own *own_at(const struct tracking *tracking, uint32_t at)
{
    return &tracking->owns[(tracking->own_first + at) & (tracking->own_capacity - 1)];
}

void tracking_wrote(struct core *core, const struct session *session, uint64_t batch,
                    uint32_t effect_count)
{
    struct tracking *tracking = core->tracking;
    const struct tracker *tracker = tracking_of(session);
    const struct batch *open = core->shard->batches.open;
    const uint32_t first = open->number == batch ? effect_count : 0;
    if (tracker == NULL || (tracker->flags & TRACKING_NOLOOP) == 0) return;
    if (first >= open->effect_count || tracking->own_count == OWNS_MAX) return;
    if (tracking->own_count == tracking->own_capacity) {
        tracking->owns = mem_ring_grow(tracking->owns, &tracking->own_capacity,
                                       &tracking->own_first, sizeof *tracking->owns);
    }
    *own_at(tracking, tracking->own_count++) = (struct tracking_own){.session = session->id,
                                                                     .batch = open->number,
                                                                     .term = core->shard->term,
                                                                     .first = first,
                                                                     .end = open->effect_count};
    tracking->own_open++;
}

void tracking_proposed(struct core *core)
{
    struct tracking *tracking = core->tracking;
    const struct batches *batches = &core->shard->batches;
    for (; tracking->own_open > 0; tracking->own_open--) {
        struct tracking_own *own = own_at(tracking, tracking->own_count - tracking->own_open);
        if (own->batch == batches->open->number) return;
        /* A batch that was dropped on loss of leadership keeps index 0. */
        LIST_EACH(const struct batch, batch, &batches->in_flight, all) {
            if (batch->number == own->batch) own->index = batch->index;
        }
    }
}

/* Returns the NOLOOP session that wrote this effect, or 0. Calls must be in log order. */
static uint64_t writer_of(struct tracking *tracking, const struct record *record, uint32_t ordinal)
{
    for (; tracking->own_count > tracking->own_open; tracking->own_count--) {
        const struct tracking_own *own = own_at(tracking, 0);
        if (own->index > record->index) return 0;
        if (own->index == record->index && own->term == record->term && ordinal < own->end)
            return ordinal >= own->first ? own->session : 0;
        tracking->own_first = (tracking->own_first + 1) & (tracking->own_capacity - 1);
    }
    return 0;
}

/* ---- entries ------------------------------------------------------------------------------------------------- */

/* A transaction across shards may be acknowledged before its effects appear in this log. Its keys cannot be read until
 * they do, so no client caches an old value after this. */
static void process_intent(struct core *core, const struct effect *effect)
{
    struct intent_id id;
    struct intent intent;
    struct slice key;
    if (intent_is_lock(effect->key, &key)) {
        if (intent_reader_count(effect->value) == 0 && !reserved_key(key))
            tracking_changed(core, key, 0);
    } else if (intent_is_record(effect->space, effect->key, &id) &&
               intent_decode(effect->value, &intent) &&
               (intent.flushed_databases != 0 || intent.prewrite.size > 0)) {
        tracking_changed_all(core);
    }
}

/* Other element effects are skipped, because every change to a collection also changes its key. */
static void process_effect(struct core *core, const struct effect *effect, uint64_t writer)
{
    if (effect->kind == EFFECT_PUT && space_has_elements(effect->space))
        process_intent(core, effect);
    if (!effect_is_change(effect->kind) || space_has_elements(effect->space)) return;
    /* The new owner of a released slot does not know who has cached its keys. */
    const bool is_release = effect->kind == EFFECT_PUT && ownership_is_release_key(effect->key);
    if (effect->kind == EFFECT_FLUSH || is_release) {
        tracking_changed_all(core);
    } else if (!effect_is_internal(effect)) {
        const bool has_expired = (effect->flags & EFFECT_FLAG_EXPIRED) != 0;
        tracking_changed(core, effect->key, has_expired ? 0 : writer);
    } else if (slice_equal(effect->key, reserved_databases()) || prewrite_is_commit(effect)) {
        /* A large transaction may be acknowledged before its effects appear in the log. */
        tracking_changed_all(core);
    }
}

/* Returns false if the budget is used up. */
static bool process_entry(struct core *core, const struct record *record)
{
    struct tracking *tracking = core->tracking;
    struct effect_walk walk;
    struct effect effect;
    if (record->type != RECORD_COMMAND) return true;
    effect_walk_resume(&walk, record->payload, tracking->position, tracking->ordinal);
    while (effect_walk_next(&walk, &effect) == OK) {
        if (!ownership_hides(core->shard, &effect, record->index))
            process_effect(core, &effect, writer_of(tracking, record, walk.ordinal));
        if (--tracking->left > 0) continue;
        tracking->position = walk.position;
        tracking->ordinal = walk.ordinal + 1;
        return false;
    }
    return true;
}

static void assume_all_changed(struct core *core)
{
    core->tracking->doubts_total++;
    tracking_changed_all(core);
    skip_applied(core);
}

static void process_entries(struct core *core)
{
    struct tracking *tracking = core->tracking;
    struct store *store = core->shard->store;
    const uint64_t applied = store_applied_index(store);
    if (tracking->next > applied + 1)
        assume_all_changed(core); /* The store was reopened at a lower index. */
    for (; tracking->next <= applied; tracking->next++, tracking->ordinal = 0) {
        struct store_records records = {0}; /* Stays zero for an entry that is in memory. */
        struct record record;
        struct place place;
        if (!store_records_near(store, tracking->next) ||
            store_records_read(store, &records, tracking->next, tracking->next, &record, &place) !=
                OK) {
            assume_all_changed(core);
            return;
        }
        if (!process_entry(core, &record)) {
            core->more = true;
            return;
        }
    }
}

/* A partitioned, deposed or slow node applies nothing, just like a node of an idle cluster. A read index request
 * distinguishes the two cases. */
static void probe(struct core *core)
{
    struct tracking *tracking = core->tracking;
    uint64_t index = 0;
    if (tracking->ticket != 0 && tracking->probe_index == 0) {
        const enum readindex_state state = readindex_get(core, tracking->ticket, &index);
        if (state == READINDEX_OK) tracking->probe_index = index;
        if (state == READINDEX_FAILED) tracking->ticket = readindex_want(core);
    }
    if (tracking->probe_index != 0 && tracking->probe_index < tracking->next) tracking->ticket = 0;
    const uint64_t age_ms = core->now_ms - tracking->probe_ms;
    if (age_ms < (tracking->ticket != 0 ? TRACKING_PROBE_TIMEOUT_MS : TRACKING_PROBE_MS)) return;
    if (tracking->ticket != 0) assume_all_changed(core);
    tracking->ticket = readindex_want(core);
    tracking->probe_index = 0;
    tracking->probe_ms = core->now_ms;
}

void tracking_log_turn(struct core *core)
{
    process_entries(core);
    probe(core);
}
