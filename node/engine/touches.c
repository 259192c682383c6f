#include "node/engine/touches.h"

#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/engine/hot_keys.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/touches_history.h"
#include "node/runtime/context.h"
#include "node/runtime/sketch.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"

#define PREFETCH_REPORTS 16u
#define QUEUED_SIZE_MAX (4u * MIB) /* A peer with a longer send queue gets no reports. */
#define SAMPLED_COUNT 4096u        /* Sampling aims at this many reports per tick. */
#define IMPORT_MS 5000u            /* After this silence, a migration brings no more keys. */
#define IMPORT_KEYS_MAX (1u << 25) /* For which a sketch grows in advance. */
#define GROUP_SLOTS 64u
/* Turns the hash of a key into that of the cell with its last write in another shard. */
#define WRITE_HASH_MASK UINT64_C(0x9E3779B97F)

/* The history that migrations have brought into a database. */
struct imported {
    struct slot_range range; /* Of the last one. */
    bool is_open;            /* That range has not arrived yet. */
    /* A sketch that grows has stale copies of its cells. So it grows in advance, to key_count keys until until_ms. */
    uint64_t key_count, until_ms;
    uint64_t oldest_ms; /* The earliest use of a key, which stands for those that were forgotten. */
    /* No later entry has imported a key into each group of slots. A whole database has only one arrival index. */
    uint64_t indexes[SLOT_COUNT / GROUP_SLOTS];
};

struct touches_state {
    struct imported *imports[SPACE_DATABASES]; /* By stored database; NULL: none. */
    struct sketch *sketches[SPACE_DATABASES];  /* By stored database; NULL: not tracked. */
    struct prng prng;
    uint32_t interval; /* On average, one in this many accesses is recorded. */
    uint32_t load;     /* Moving average of the accesses per tick. */
    uint32_t
        sampled_count; /* Accesses sampled in this tick, including those that did not fit in reports. */
    uint32_t applied_count; /* Reports of this tick that are in the sketches. */
    uint8_t
        reports[TOUCHES_REPORTS_MAX * TOUCHES_REPORT_SIZE + 2]; /* A report is written as a u64. */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- tracking -------------------------------------------------------------------------------- */

void touches_configure(struct shard *shard, const enum budget_policy *policies)
{
    struct touches *touches = &shard->touches;
    bool is_wanted = false;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) is_wanted |= policies[i] != BUDGET_NOEVICTION;
    if (!is_wanted) {
        touches_close(touches);
        return;
    }
    if (touches->state == NULL) {
        *touches = (struct touches){.countdown = 1, .state = mem_zero(sizeof *touches->state)};
        touches->state->interval = 1;
        touches->state->prng = prng_seed(shard_random(shard));
    }
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        struct sketch **sketch = &touches->state->sketches[i];
        const bool is_tracked = policies[i] != BUDGET_NOEVICTION &&
                                store_spaces(shard->store)->keydirs[space_of_keys(i)] != NULL;
        const bool is_lfu = budget_is_lfu(policies[i]);
        if (*sketch != NULL && is_tracked && sketch_is_lfu(*sketch) == is_lfu) continue;
        sketch_destroy(*sketch);
        mem_free(touches->state->imports[i]);
        touches->state->imports[i] = NULL;
        *sketch = is_tracked ? sketch_create(is_lfu, shard_random(shard), shard->core->now_ms)
                             : NULL;
    }
}

void touches_close(struct touches *touches)
{
    if (touches->state == NULL) return;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        sketch_destroy(touches->state->sketches[i]);
        mem_free(touches->state->imports[i]);
    }
    mem_free(touches->state);
    *touches = (struct touches){0};
}

static uint64_t hash_of(const struct shard *shard, struct slice key)
{
    return hash64_seeded(key.data, key.size, shard->storage_id) % (UINT64_C(1) << SKETCH_HASH_BITS);
}

static uint64_t hash_in(const uint8_t *report)
{
    return get_u32(report) | (uint64_t)report[4] << 32;
}

/* One access at a time would miss the CPU cache twice. In a batch, the misses overlap. */
static void apply_reports(const struct touches_state *state, const uint8_t *reports, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++, reports += TOUCHES_REPORT_SIZE) {
        const uint8_t *ahead = i + PREFETCH_REPORTS < count
                                   ? reports + PREFETCH_REPORTS * TOUCHES_REPORT_SIZE
                                   : reports;
        if (state->sketches[ahead[5]] != NULL)
            sketch_prefetch(state->sketches[ahead[5]], hash_in(ahead));
        if (state->sketches[reports[5]] != NULL)
            sketch_touch(state->sketches[reports[5]], hash_in(reports));
    }
}

static uint32_t report_count(const struct touches_state *state)
{
    return state->sampled_count < TOUCHES_REPORTS_MAX ? state->sampled_count : TOUCHES_REPORTS_MAX;
}

static void apply_own_reports(struct touches_state *state)
{
    apply_reports(state, state->reports + (uint64_t)state->applied_count * TOUCHES_REPORT_SIZE,
                  report_count(state) - state->applied_count);
    state->applied_count = report_count(state);
}

NOINLINE void touches_record(const struct eval *eval, struct slice key)
{
    struct touches *touches = &eval->shard->touches;
    struct touches_state *state = touches->state;
    if (eval->core->hot_keys != NULL)
        hot_keys_record(eval, key, state != NULL ? state->interval : 0);
    if (state == NULL) return;
    struct sketch *sketch = state->sketches[eval->database];
    /* The distance is random, because a fixed one would always miss the same keys of a periodic workload. */
    touches->countdown = state->interval == 1
                             ? 1
                             : 1 + (uint32_t)prng_below(&state->prng, 2 * state->interval - 1);
    if (sketch == NULL || (eval->command->flags & CMD_NO_TOUCH) != 0 || reserved_key(key)) return;
    if (eval->session->no_touch && !traits_has(eval->command, TRAIT_TOUCHES)) return;
    const uint64_t hash = hash_of(eval->shard, key);
    const uint64_t at = state->sampled_count++;
    if (at < TOUCHES_REPORTS_MAX) {
        put_u64(state->reports + at * TOUCHES_REPORT_SIZE,
                hash | (uint64_t)eval->database << SKETCH_HASH_BITS);
    } else {
        sketch_touch(sketch, hash);
    }
}

static void send_reports(const struct shard *shard)
{
    const struct touches_state *state = shard->touches.state;
    const uint64_t count = report_count(state);
    for (uint32_t i = 0; i < shard->peers->count && count > 0; i++) {
        struct peer *peer = &shard->peers->list[i];
        if (!peer->is_connected || peer->level < WIRE_LEVEL_LARGE ||
            peer_queued(peer) > QUEUED_SIZE_MAX)
            continue;
        /* Reports may be lost. */
        (void)peer_send(shard->peers, peer, WIRE_TOUCHES,
                        slice_of(state->reports, count * TOUCHES_REPORT_SIZE));
    }
}

/* Only a sustained load is sampled: the average rises slowly and falls at once. */
static void adjust_interval(struct touches *touches)
{
    struct touches_state *state = touches->state;
    const uint32_t count = state->sampled_count * state->interval;
    state->load = count < state->load ? count : state->load + (count - state->load) / 4;
    state->interval = 1 + state->load / SAMPLED_COUNT;
    state->sampled_count = state->applied_count = 0;
    touches->countdown = 1;
}

static void set_import_index(struct imported *imported, uint64_t index)
{
    const struct slot_range range = imported->range;
    for (uint32_t i = range.first / GROUP_SLOTS; i <= range.last / GROUP_SLOTS; i++)
        imported->indexes[i] = index;
    imported->is_open = index == UINT64_MAX;
}

static void maintain(struct shard *shard, uint32_t database)
{
    const struct touches_state *state = shard->touches.state;
    struct imported *imported = state->imports[database];
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space_of_keys(database)];
    if (state->sketches[database] == NULL || keys == NULL) return;
    uint64_t count = keydir_visible(keys);
    if (imported != NULL && shard->core->now_ms < imported->until_ms && imported->key_count > count)
        count = imported->key_count;
    if (imported != NULL && imported->is_open &&
        ownership_owns(shard, imported->range.database, imported->range.first))
        set_import_index(imported, store_applied_index(shard->store));
    sketch_maintain(state->sketches[database], count, shard->core->now_ms);
}

void touches_tick(struct shard *shard)
{
    struct touches_state *state = shard->touches.state;
    if (state == NULL) return;
    apply_own_reports(state);
    send_reports(shard);
    adjust_interval(&shard->touches);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) maintain(shard, i);
}

NOINLINE enum err touches_receive(struct shard *shard, struct slice body)
{
    const struct touches_state *state = shard->touches.state;
    if (body.size % TOUCHES_REPORT_SIZE != 0 ||
        body.size / TOUCHES_REPORT_SIZE > TOUCHES_REPORTS_MAX)
        return ERR_CORRUPT;
    for (uint64_t at = 0; at < body.size; at += TOUCHES_REPORT_SIZE) {
        if (body.data[at + 5] >= SPACE_DATABASES) return ERR_CORRUPT;
    }
    if (state != NULL) apply_reports(state, body.data, body.size / TOUCHES_REPORT_SIZE);
    return OK;
}

/* Returns the time since the last write of @key, whose revision may be that of an import. */
static uint64_t age_of_key(const struct shard *shard, uint32_t database, struct slice key,
                           uint64_t revision)
{
    const struct touches_state *state = shard->touches.state;
    const struct sketch *sketch = state->sketches[database];
    const struct imported *imported = state->imports[database];
    const uint64_t index = revision_index(revision);
    const struct effect put = {.space = space_of_keys(database), .key = key};
    const uint64_t now_ms = shard->core->now_ms;
    if (revision == 0) return 0;
    if (imported == NULL ||
        index > imported->indexes[ownership_slot_of(shard, database, key) / GROUP_SLOTS] ||
        !ownership_hides(shard, &put, index))
        return idle_entry_age_ms(shard, index);
    const uint64_t oldest_age_ms = now_ms - imported->oldest_ms;
    if (sketch_is_lfu(sketch)) return oldest_age_ms;
    const uint64_t age_ms = sketch_idle_ms(sketch, hash_of(shard, key) ^ WRITE_HASH_MASK, now_ms);
    return age_ms < oldest_age_ms ? age_ms : oldest_age_ms;
}

struct touches_key touches_find(const struct shard *shard, uint32_t database, struct slice key,
                                uint64_t revision)
{
    const struct touches_state *state = shard->touches.state;
    const struct sketch *sketch = state != NULL ? state->sketches[database] : NULL;
    const uint64_t now_ms = shard->core->now_ms;
    if (sketch == NULL) return (struct touches_key){0};
    apply_own_reports(shard->touches.state);
    const uint64_t age_ms = age_of_key(shard, database, key, revision);
    if (!sketch_is_lfu(sketch)) {
        const uint64_t idle_ms = sketch_idle_ms(sketch, hash_of(shard, key), now_ms);
        return (struct touches_key){.idle_ms = idle_ms < age_ms ? idle_ms : age_ms,
                                    .is_reused = idle_ms != UINT64_MAX};
    }
    const uint64_t decay = age_ms / SKETCH_DECAY_MS;
    const uint32_t initial = decay < SKETCH_COUNTER_INITIAL
                                 ? SKETCH_COUNTER_INITIAL - (uint32_t)decay
                                 : 0;
    const uint32_t counter = sketch_counter(sketch, hash_of(shard, key));
    return (struct touches_key){.idle_ms = age_ms,
                                .counter = counter > initial ? counter : initial,
                                .is_reused = counter > 0};
}

uint64_t touches_memory(const struct touches *touches)
{
    const struct touches_state *state = touches->state;
    if (state == NULL) return 0;
    uint64_t size = sizeof *state;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (state->sketches[i] != NULL) size += sketch_memory(state->sketches[i]);
        if (state->imports[i] != NULL) size += sizeof(struct imported);
    }
    return size;
}

/* ---- migrations ------------------------------------------------------------------------------ */

void touches_export(const struct shard *shard, uint32_t database, struct slice key,
                    uint64_t revision, struct buf *records)
{
    const struct touches_state *state = shard->touches.state;
    if (state == NULL || state->sketches[database] == NULL || reserved_key(key)) return;
    const struct touches_key use = touches_find(shard, database, key, revision);
    uint8_t *record = buf_extend(records, TOUCHES_RECORD_SIZE);
    put_u64(record, hash_of(shard, key));
    record[5] = sketch_is_lfu(state->sketches[database]) ? (uint8_t)use.counter : use.is_reused;
    put_u32(record + 6, use.idle_ms < UINT32_MAX ? (uint32_t)use.idle_ms : UINT32_MAX);
}

void touches_encode_history(const struct shard *shard, struct slot_range range, uint64_t left_count,
                            struct slice records, struct buf *out)
{
    buf_u8(out, range.database);
    buf_u16(out, range.first);
    buf_u16(out, range.last);
    buf_u8(out, budget_is_lfu(shard->eviction.policies[databases_stored(shard, range.database)]));
    buf_u64(out, left_count);
    buf_append(out, records.data, records.size);
}

/* Makes room for @left_count more keys of @range. Returns NULL if the stored @database is not tracked. */
static struct imported *prepare_import(struct shard *shard, uint32_t database,
                                       struct slot_range range, uint64_t left_count)
{
    /* The history may arrive before the database's first key. */
    const struct keydir *keys = store_keydir(shard->store, space_of_keys(database));
    const uint64_t now_ms = shard->core->now_ms;
    touches_configure(shard, shard->eviction.policies);
    struct touches_state *state = shard->touches.state;
    if (state == NULL || state->sketches[database] == NULL) return NULL;
    if (state->imports[database] == NULL) {
        state->imports[database] = mem_zero(sizeof(struct imported));
        state->imports[database]->oldest_ms = now_ms;
    }
    struct imported *imported = state->imports[database];
    const uint64_t count_max = smaller(memory_index_limit(shard) / GROWTH_KEY_SIZE,
                                       IMPORT_KEYS_MAX);
    const uint64_t count = keydir_visible(keys) + smaller(left_count, count_max);
    if (now_ms >= imported->until_ms || count > imported->key_count) imported->key_count = count;
    imported->until_ms = now_ms + IMPORT_MS;
    maintain(shard, database);
    imported->range = range;
    set_import_index(imported, UINT64_MAX);
    return imported;
}

void touches_import(struct shard *shard, struct slice message)
{
    const uint64_t now_ms = shard->core->now_ms;
    struct reader reader = reader_of(message);
    struct slot_range range = {.database = reader_u8(&reader)};
    range.first = reader_u16(&reader);
    range.last = reader_u16(&reader);
    const bool is_lfu = reader_u8(&reader) != 0;
    const uint64_t left_count = reader_u64(&reader);
    if (shard->touches.state == NULL || shard->store == NULL || reader.bad ||
        range.database >= SPACE_DATABASES || range.first > range.last || range.last >= SLOT_COUNT)
        return;
    const uint32_t database = databases_stored(shard, range.database);
    if (budget_is_lfu(shard->eviction.policies[database]) != is_lfu) return;
    struct imported *imported = prepare_import(shard, database, range, left_count);
    while (imported != NULL && (uint64_t)(reader.end - reader.at) >= TOUCHES_RECORD_SIZE) {
        const uint8_t *record = reader_bytes(&reader, TOUCHES_RECORD_SIZE).data;
        const uint64_t time_ms = now_ms - smaller(get_u32(record + 6), now_ms);
        const uint64_t mask = is_lfu || record[5] != 0 ? 0 : WRITE_HASH_MASK;
        imported->oldest_ms = smaller(imported->oldest_ms, time_ms);
        sketch_restore(shard->touches.state->sketches[database], hash_in(record) ^ mask,
                       is_lfu ? record[5] : time_ms, now_ms);
    }
}
