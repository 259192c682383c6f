#include "client/kvctl/backup/commit_steps.h"

#include <stdlib.h>

#include "node/pubsub/feeds/commit.h"
#include "storage/base/hash.h"
#include "storage/intent_parse.h"
#include "storage/store_space.h"

#define LIST_SIZE_MAX (1024u * MIB)
#define SKEW_MS 1000u /* The assumed difference between clocks, where a log begins or ends. */

enum phase { PREPARE, DECIDE, RESOLVE, FORGET, PHASE_COUNT };

struct step {
    uint64_t index, wall_ms;
    uint64_t partners; /* A bit for each shard that logs the previous and the next phase. */
    /* Of the first effect that it prepares, or of the effect that follows a resolution. 0: there is none. */
    uint64_t first_hash;
    struct intent_id id;
    uint8_t phase, shard;
    bool is_flush;   /* It prepares one. */
    bool is_commit;  /* It is a resolution that flushes, or has the time of a decision. */
    bool is_refused; /* It is a resolution, and the point lies between it and its first change. */
};

/* The steps of one transaction. */
struct transaction {
    const struct step *begin, *end;
    uint64_t shards[PHASE_COUNT]; /* Those on which the phase was seen. */
    uint64_t all_shards;
};

/* ---- reading --------------------------------------------------------------------------------- */

uint64_t commit_steps_effect_hash(const struct effect *effect)
{
    struct prewrite prewrite;
    if (prewrite_is_commit(effect) && prewrite_decode(effect->value, &prewrite))
        return hash64(prewrite.id.bytes, ELEMENT_ID_SIZE);
    return hash64_seeded(effect->key.data, effect->key.size,
                         hash64(effect->value.data, effect->value.size) + effect->kind);
}

uint64_t commit_steps_first_hash(const struct intent *intent)
{
    struct effect first;
    uint64_t size = 0;
    if (intent->prewrite.size > 0) return hash64(intent->prewrite.id.bytes, ELEMENT_ID_SIZE);
    if (effect_decode_trusted(intent->effects, &first, &size) != OK) return 0;
    return commit_steps_effect_hash(&first);
}

static bool read_step(const struct effect *effect, struct step *step)
{
    const bool is_put = effect->kind == EFFECT_PUT;
    if (!is_put && effect->kind != EFFECT_DELETE) return false;
    if (intent_is_decision(effect->space, effect->key, &step->id)) {
        step->phase = is_put ? DECIDE : FORGET;
        step->partners = effect->value.size == sizeof(uint64_t) ? get_u64(effect->value.data) : 0;
        return true;
    }
    if (!intent_is_record(effect->space, effect->key, &step->id)) return false;
    step->phase = is_put ? PREPARE : RESOLVE;
    return true;
}

bool commit_steps_has_outcome(const struct record *record)
{
    struct effect_walk walk;
    struct step step;
    if (record->type != RECORD_COMMAND) return false;
    effect_walk_open(&walk, record->payload);
    for (struct effect effect; effect_walk_next(&walk, &effect) == OK;) {
        if (effect.kind == EFFECT_FLUSH || (read_step(&effect, &step) && step.phase != PREPARE))
            return true;
    }
    return false;
}

/* Like read_step(), and also recognizes the resolution of a flush. */
static bool track_step(struct commit_steps_log *log, const struct effect *effect, struct step *step)
{
    const uint32_t database = space_database(effect->space);
    const bool is_flushing = (log->flushing >> database & 1) != 0;
    struct intent intent;
    if (effect->kind == EFFECT_FLUSH && is_flushing) {
        step->id = log->flushes[database];
        step->phase = RESOLVE;
    } else if (!read_step(effect, step)) {
        return false;
    }
    if (step->phase == PREPARE && intent_decode(effect->value, &intent)) {
        step->is_flush = intent.flushed_databases != 0;
        step->first_hash = commit_steps_first_hash(&intent);
    }
    if (step->is_flush) {
        log->flushes[database] = step->id;
        log->flushing |= 1u << database;
    } else if (step->phase == RESOLVE &&
               memcmp(&step->id, &log->flushes[database], sizeof step->id) == 0) {
        log->flushing &= ~(1u << database);
    }
    return true;
}

/* True if @record changes keys on behalf of a transaction that no earlier step has committed. */
static bool commits_changes(const struct record *record)
{
    struct commit_cursor cursor = {0};
    struct effect_walk walk;
    struct step step;
    if (record->type != RECORD_COMMAND) return false;
    effect_walk_open(&walk, record->payload);
    for (struct effect effect; effect_walk_next(&walk, &effect) == OK;) {
        if (!effect_is_change(effect.kind) || space_has_elements(effect.space) ||
            (effect.flags & EFFECT_FLAG_ROLLED) != 0 || slice_equal(effect.key, STORE_GRACE_KEY) ||
            (read_step(&effect, &step) && step.phase == FORGET))
            continue;
        commit_seek(&cursor, record, walk.ordinal);
        if (!cursor.is_resolution) return true;
    }
    return false;
}

/* True if @revision lies between the intent deletion @walk and the next change of a key. */
static bool precedes_changes(struct effect_walk walk, uint64_t index, uint64_t revision)
{
    if (revision_index(revision) != index || revision < revision_of(index, walk.ordinal))
        return false;
    for (struct effect effect; effect_walk_next(&walk, &effect) == OK;) {
        if (!space_has_elements(effect.space)) return revision < revision_of(index, walk.ordinal);
    }
    return false;
}

static void note_outcome(struct step *resolution, const struct effect *effect,
                         struct effect_walk rest)
{
    struct effect next;
    resolution->is_commit = effect->kind == EFFECT_FLUSH || effect->expiry_ms != 0;
    if (resolution->is_commit || effect_walk_next(&rest, &next) != OK) return;
    resolution->first_hash = commit_steps_effect_hash(&next);
}

bool commit_steps_add(struct commit_steps *steps, uint8_t shard, const struct record *record,
                      uint64_t wall_ms)
{
    struct commit_steps_log *log = &steps->logs[shard];
    struct effect_walk walk;
    if (log->revision == 0 &&
        (record->index == log->limit || (log->reach != 0 && record->index == log->reach + 1)) &&
        !commits_changes(record))
        log->reach = record->index;
    if (record->type != RECORD_COMMAND) return true;
    effect_walk_open(&walk, record->payload);
    for (struct effect effect; effect_walk_next(&walk, &effect) == OK;) {
        struct step step = {.index = record->index, .wall_ms = wall_ms, .shard = shard};
        if (!track_step(log, &effect, &step)) continue;
        if (step.phase == PREPARE || step.phase == RESOLVE)
            step.partners = UINT64_C(1) << intent_id_shard(&step.id) % SHARDS_MAX;
        step.is_refused = step.phase == RESOLVE && effect.kind == EFFECT_DELETE &&
                          precedes_changes(walk, record->index, log->revision);
        if (step.phase == RESOLVE) note_outcome(&step, &effect, walk);
        buf_append(&steps->list, &step, sizeof step);
    }
    return steps->list.size <= LIST_SIZE_MAX;
}

/* ---- aligning -------------------------------------------------------------------------------- */

static int compare_steps(const void *left, const void *right)
{
    const struct step *a = left;
    const struct step *b = right;
    const int order = memcmp(&a->id, &b->id, sizeof a->id);
    if (order != 0) return order;
    if (a->phase != b->phase) return a->phase - b->phase;
    return (a->index > b->index) - (a->index < b->index);
}

/* @transaction starts zero-initialized. */
static bool next_transaction(const struct commit_steps *steps, struct transaction *transaction)
{
    const struct step *first = (const void *)steps->list.data;
    const struct step *end = first + steps->list.size / sizeof *first;
    const struct step *at = transaction->end != NULL ? transaction->end : first;
    *transaction = (struct transaction){.begin = at};
    for (; at < end && memcmp(&at->id, &transaction->begin->id, sizeof at->id) == 0; at++) {
        transaction->shards[at->phase] |= UINT64_C(1) << at->shard;
        transaction->all_shards |= UINT64_C(1) << at->shard;
    }
    transaction->end = at;
    return at != transaction->begin;
}

static bool is_restored(const struct commit_steps *steps, const struct step *step)
{
    return step->index < steps->logs[step->shard].limit;
}

/* A flush of database 0 puts the decisions again. */
static bool is_repeated(const struct transaction *transaction, const struct step *step)
{
    return step->phase == DECIDE && step != transaction->begin && step[-1].phase == DECIDE;
}

/* A resolution without changes needs no decision. Release 0.3 logs no time, so only the write set shows a commit. */
static bool may_change_keys(const struct transaction *transaction, const struct step *resolution)
{
    if (resolution->is_commit || resolution->first_hash == 0) return resolution->is_commit;
    for (const struct step *step = transaction->begin; step->phase == PREPARE; step++) {
        if (step->shard == resolution->shard)
            return step->is_flush || step->first_hash == resolution->first_hash;
    }
    return true;
}

/* True if a step that precedes @step may lie beyond the end of its log. */
static bool may_lack_cause(const struct commit_steps *steps, const struct transaction *transaction,
                           const struct step *step)
{
    if (step->phase == PREPARE || (step->phase == RESOLVE && !may_change_keys(transaction, step)))
        return false;
    const uint64_t partners = step->phase == FORGET ? transaction->shards[PREPARE] : step->partners;
    for (uint64_t left = partners & ~transaction->shards[step->phase - 1]; left != 0;
         left &= left - 1) {
        const struct commit_steps_log *log = &steps->logs[__builtin_ctzll(left)];
        if (log->limit != 0 && log->end_ms < step->wall_ms + SKEW_MS) return true;
    }
    return false;
}

/* Returns the first phase that must not be restored on any shard. */
static uint32_t first_barred(const struct commit_steps *steps,
                             const struct transaction *transaction)
{
    uint32_t barred = PHASE_COUNT;
    uint64_t unflushed = 0;
    bool is_refused = false;
    /* The participants of an aborted transaction are independent. */
    if ((transaction->shards[DECIDE] | transaction->shards[FORGET]) == 0) return barred;
    for (const struct step *step = transaction->begin; step < transaction->end; step++) {
        const uint64_t bit = UINT64_C(1) << step->shard;
        is_refused |= step->is_refused;
        if (step->is_flush) unflushed |= bit;
        if (step->phase == RESOLVE && is_restored(steps, step)) unflushed &= ~bit;
        if (is_restored(steps, step) || is_repeated(transaction, step)) continue;
        if (step->phase < barred) barred = step->phase + 1u;
    }
    return is_refused || (steps->undoes_flushes && unflushed != 0) ? DECIDE : barred;
}

/* The time of a transaction is that of its decision. A participant whose clock is ahead may have prepared it later. */
static void extend(struct commit_steps *steps, const struct transaction *transaction)
{
    const struct step *decision = transaction->begin;
    while (decision < transaction->end && decision->phase == PREPARE) decision++;
    if (decision == transaction->end || decision->phase != DECIDE || !is_restored(steps, decision))
        return;
    for (const struct step *step = transaction->begin; step < decision; step++) {
        struct commit_steps_log *log = &steps->logs[step->shard];
        if (is_restored(steps, step) || step->index > log->reach) continue;
        log->limit = step->index + 1;
        log->is_moved = true;
    }
}

/* Returns true if it has lowered a limit. */
static bool shorten(struct commit_steps *steps, const struct transaction *transaction)
{
    const uint32_t barred = first_barred(steps, transaction);
    bool has_changed = false;
    for (const struct step *step = transaction->begin; step < transaction->end; step++) {
        struct commit_steps_log *log = &steps->logs[step->shard];
        const bool is_partial = log->is_partial && step->index == log->limit;
        if (!is_restored(steps, step) && !is_partial) continue;
        const bool is_allowed = step->phase < barred && !may_lack_cause(steps, transaction, step);
        /* An entry with a step is never restored in part, unless that step has no successor. */
        if (is_allowed && (!is_partial || step->phase == FORGET)) continue;
        has_changed |= step->index < log->limit;
        log->limit = step->index;
        log->is_partial = false;
        log->is_moved = true;
        log->omits_transaction = step->phase != FORGET && !is_repeated(transaction, step) &&
                                 (step->phase != RESOLVE || !is_allowed);
    }
    return has_changed;
}

/* Returns a shard whose snapshot may have a step that must not be restored, or SHARD_NONE. */
static uint8_t find_late_snapshot(const struct commit_steps *steps,
                                  const struct transaction *transaction)
{
    if (transaction->shards[DECIDE] == 0 && first_barred(steps, transaction) == DECIDE)
        return intent_id_shard(&transaction->begin->id);
    for (const struct step *step = transaction->begin; step < transaction->end; step++) {
        if (is_restored(steps, step) || is_repeated(transaction, step)) continue;
        for (uint64_t left = step->partners & ~transaction->all_shards; left != 0;
             left &= left - 1) {
            const uint8_t shard = (uint8_t)__builtin_ctzll(left);
            const uint64_t begin_ms = steps->logs[shard].begin_ms;
            if (begin_ms != 0 && step->wall_ms < begin_ms + SKEW_MS) return shard;
        }
    }
    return SHARD_NONE;
}

enum err commit_steps_align(struct commit_steps *steps, char *message)
{
    if (steps->list.size == 0) return OK;
    qsort(steps->list.data, steps->list.size / sizeof(struct step), sizeof(struct step),
          compare_steps);
    for (struct transaction transaction = {0}; next_transaction(steps, &transaction);)
        extend(steps, &transaction);
    /* From here on, the limits only decrease, and never below a consistent cut. */
    for (bool has_changed = true; has_changed;) {
        has_changed = false;
        for (struct transaction transaction = {0}; next_transaction(steps, &transaction);)
            has_changed |= shorten(steps, &transaction);
    }
    for (struct transaction transaction = {0}; next_transaction(steps, &transaction);) {
        const uint8_t shard = find_late_snapshot(steps, &transaction);
        if (shard == SHARD_NONE) continue;
        return err_say(ERR_NOT_FOUND, message,
                       "cannot restore that point: the snapshot of shard %u may have a part of a "
                       "later transaction; choose a later point, or an older backup",
                       shard);
    }
    return OK;
}

void commit_steps_close(struct commit_steps *steps)
{
    buf_close(&steps->list);
}
