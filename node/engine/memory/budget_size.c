#include "node/engine/memory/budget_size.h"

#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "storage/index/keydir_blocks.h"
#include "storage/prewrite.h"

#define TASK_SAMPLES 16u    /* GC tasks of one kind, or range tombstones of one sorted set. */
#define RANGE_SAMPLES 16u   /* Subkeys of one range. */
#define SUBKEY_SAMPLES 256u /* All subkeys of a database. */
#define SLOT_SAMPLES 1024u  /* Keys, and subkeys, from which the owned part is estimated. */
#define OUTLIER_SAMPLES 8u  /* The largest entries of a sample stand only for themselves. */
#define OUTLIER_FACTOR 16u  /* Hidden subkeys may have this many times their share of outliers. */
#define ERROR_DIVISOR 8u    /* The error of a sample without outliers. */
#define SCORE_EXTRA_SIZE 4u /* A member's NAME subkey is larger than its SCORE subkey. */

/* The subkeys of a database that clients cannot see. */
struct tally {
    const struct keydir *subkeys;
    struct eviction_cost cost;
    uint64_t sampled_count; /* Subkeys in the cost that were not examined themselves. */
    struct buf key;
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t size_of(const struct keydir_entry *entry)
{
    return keydir_entry_key(entry).size + keydir_entry_value_size(entry);
}

static uint64_t size_of_subkey(const struct keydir *subkeys, const struct keydir_entry *entry)
{
    return size_of(entry) - keydir_blocks_removed_size(subkeys, keydir_entry_key(entry));
}

static uint64_t size_of_space(const struct shard *shard, uint16_t space)
{
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space];
    if (keys == NULL) return 0;
    const uint64_t removed_size = space_has_elements(space) ? keydir_removed_size(keys) : 0;
    return keydir_data_size(keys) - smaller(removed_size, keydir_data_size(keys));
}

/* The number of the @count items that sample @i of @samples stands for. It is the last of them, at *@rank. */
static uint64_t weight_of(uint64_t count, uint64_t samples, uint64_t i, uint64_t *rank)
{
    const uint64_t end = count * (i + 1) / samples;
    *rank = end - 1;
    return end - count * i / samples;
}

static uint64_t section_rank(const struct keydir *subkeys, const uint8_t *id, uint8_t section)
{
    uint8_t prefix[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = section};
    memcpy(prefix, id, ELEMENT_ID_SIZE);
    return keydir_rank(subkeys, slice_of(prefix, sizeof prefix));
}

static bool is_garbage(const struct keydir *subkeys, const uint8_t *id)
{
    uint8_t gc_task[1 + ELEMENT_ID_SIZE] = {ELEMENT_GARBAGE};
    memcpy(gc_task + 1, id, ELEMENT_ID_SIZE);
    return keydir_find(subkeys, slice_of(gc_task, sizeof gc_task)) != NULL;
}

static bool is_local(const uint8_t *id)
{
    return __builtin_bswap16(get_u16(id)) == OWNERSHIP_LOCAL_SLOT;
}

/* ---- ranges of subkeys. Each counts @weight times -------------------------------------------- */

static void add_entry(struct tally *tally, const struct keydir_entry *entry, uint64_t weight)
{
    const struct keydir_info info = keydir_info(entry);
    tally->cost.size += weight * size_of_subkey(tally->subkeys, entry);
    tally->cost.memory += weight * keydir_cost(tally->subkeys, info.key.size, info.value_size,
                                               info.expiry_ms != 0);
    tally->sampled_count += weight - 1;
}

/* Calls @add for a sample of the subkeys with ranks from @first to @end. */
static void add_range(struct tally *tally, uint64_t first, uint64_t end, uint64_t weight,
                      void (*add)(struct tally *, const struct keydir_entry *, uint64_t))
{
    struct keydir_cursor cursor;
    for (uint64_t i = 0, rank = 0; i < RANGE_SAMPLES && first < end; i++) {
        const uint64_t count = weight_of(end - first, RANGE_SAMPLES, i, &rank);
        if (count > 0) add(tally, keydir_at(tally->subkeys, first + rank, &cursor), weight * count);
    }
}

/* A prewrite has few large chunks and many small locks, so they are sampled separately. */
static void add_collection(struct tally *tally, const uint8_t *id, uint64_t weight)
{
    const uint64_t locks = section_rank(tally->subkeys, id, ELEMENT_LOCK);
    add_range(tally, section_rank(tally->subkeys, id, 0), locks, weight, add_entry);
    add_range(tally, locks, section_rank(tally->subkeys, id, UINT8_MAX), weight, add_entry);
}

/* tally.key begins with the id of the delta's target. */
static void add_change(struct tally *tally, const struct keydir_entry *entry, uint64_t weight)
{
    const struct keydir_info info = keydir_info(entry);
    if (info.inline_value.size > 0 && info.inline_value.data[0] == EFFECT_DELETE)
        add_entry(tally, entry, weight);
    tally->key.size = ELEMENT_ID_SIZE;
    buf_append(&tally->key, info.key.data + ELEMENT_ID_SIZE, info.key.size - ELEMENT_ID_SIZE);
    const struct keydir_entry *replaced = keydir_find(tally->subkeys, buf_slice(&tally->key));
    if (replaced != NULL) add_entry(tally, replaced, weight);
}

static void add_delta(struct tally *tally, const uint8_t *id, struct slice target, uint64_t weight)
{
    if (target.size != ELEMENT_ID_SIZE || is_garbage(tally->subkeys, target.data)) {
        add_collection(tally, id, weight);
        return;
    }
    tally->key.size = 0;
    buf_append(&tally->key, target.data, ELEMENT_ID_SIZE);
    add_range(tally, section_rank(tally->subkeys, id, 0),
              section_rank(tally->subkeys, id, UINT8_MAX), weight, add_change);
}

static void add_member(struct tally *tally, const struct keydir_entry *score, uint64_t weight)
{
    add_entry(tally, score, weight);
    add_entry(tally, score, weight);
    tally->cost.size += weight * SCORE_EXTRA_SIZE;
}

static uint64_t rank_of_bound(struct tally *tally, uint64_t bound_rank, uint8_t section)
{
    struct keydir_cursor cursor;
    const struct slice bound = keydir_entry_key(keydir_at(tally->subkeys, bound_rank, &cursor));
    return keydir_rank(tally->subkeys, element_key_in(&tally->key, bound, section));
}

static void add_tombstone(struct tally *tally, uint64_t bound_rank, uint64_t weight)
{
    static const uint8_t sections[] = {ELEMENT_SCORE, ELEMENT_SCORE_BLOCK};
    for (uint32_t i = 0; i < sizeof sections; i++) {
        const uint64_t low = rank_of_bound(tally, bound_rank, sections[i]);
        const uint64_t high = rank_of_bound(tally, bound_rank + 1, sections[i]);
        add_range(tally, low, high, weight, add_member);
    }
}

static void add_tombstones(struct tally *tally, const uint8_t *id, uint64_t weight)
{
    if (is_garbage(tally->subkeys, id)) return;
    const uint64_t first = section_rank(tally->subkeys, id, ELEMENT_BOUND);
    const uint64_t end = section_rank(tally->subkeys, id, ELEMENT_BOUND + 1);
    add_range(tally, first, end, weight, add_entry);
    for (uint64_t i = 0, pair = 0; i < TASK_SAMPLES; i++) {
        const uint64_t count = weight_of((end - first) / 2, TASK_SAMPLES, i, &pair);
        if (count > 0) add_tombstone(tally, first + 2 * pair, weight * count);
    }
}

/* ---- hidden subkeys -------------------------------------------------------------------------- */

static bool is_foreign(const struct shard *shard, uint16_t space, struct slice key)
{
    return shard->ownership != NULL &&
           ownership_is_foreign_effect(shard, &(struct effect){.space = space, .key = key});
}

/* Adds what the GC tasks of one @kind hide. Returns their number. */
static uint64_t add_tasks(struct tally *tally, const struct shard *shard, uint16_t space,
                          enum element_gc_task kind)
{
    struct keydir_cursor cursor;
    const uint8_t bounds[] = {(uint8_t)kind, (uint8_t)(kind + 1)};
    const uint64_t first = keydir_rank(tally->subkeys, slice_of(bounds, 1));
    const uint64_t count = keydir_rank(tally->subkeys, slice_of(bounds + 1, 1)) - first;
    for (uint64_t i = 0, rank = 0; i < TASK_SAMPLES && count > 0; i++) {
        const uint64_t weight = weight_of(count, TASK_SAMPLES, i, &rank);
        if (weight == 0) continue;
        const struct keydir_entry *entry = keydir_at(tally->subkeys, first + rank, &cursor);
        const struct keydir_info task = keydir_info(entry);
        if (task.key.size != 1 + ELEMENT_ID_SIZE || is_foreign(shard, space, task.key)) continue;
        const uint8_t *id = task.key.data + 1;
        add_entry(tally, entry, weight);
        if (kind == ELEMENT_MERGE) add_delta(tally, id, task.inline_value, weight);
        if (kind == ELEMENT_PURGE) add_tombstones(tally, id, weight);
        if (kind == ELEMENT_GARBAGE && !is_local(id)) add_collection(tally, id, weight);
    }
    return count;
}

/* Estimates the garbage from a sample of all subkeys, which cannot miss one huge collection among many small ones. */
static struct tally garbage_by_subkeys(const struct shard *shard, uint16_t space)
{
    struct tally tally = {.subkeys = store_spaces(shard->store)->keydirs[space]};
    struct keydir_cursor cursor;
    for (uint64_t i = 0, rank = 0; i < SUBKEY_SAMPLES; i++) {
        const uint64_t weight = weight_of(keydir_count(tally.subkeys), SUBKEY_SAMPLES, i, &rank);
        if (weight == 0) continue;
        const struct keydir_entry *entry = keydir_at(tally.subkeys, rank, &cursor);
        const struct slice key = keydir_entry_key(entry);
        if (key.size >= ELEMENT_ID_SIZE && !is_local(key.data) &&
            is_garbage(tally.subkeys, key.data) && !is_foreign(shard, space, key))
            add_entry(&tally, entry, weight);
    }
    return tally;
}

/* The slot that belongs to no key has the intents and, in a sharded cluster, the prewrites. */
static void add_local(struct tally *tally)
{
    struct keydir_cursor cursor;
    const uint8_t bounds[] = {OWNERSHIP_LOCAL_SLOT >> 8, (OWNERSHIP_LOCAL_SLOT >> 8) + 1};
    const uint64_t end = keydir_rank(tally->subkeys, slice_of(bounds + 1, 1));
    uint64_t rank = keydir_rank(tally->subkeys, slice_of(bounds, 1));
    for (uint32_t i = 0; i < TASK_SAMPLES && rank < end; i++) {
        const struct slice key = keydir_entry_key(keydir_at(tally->subkeys, rank, &cursor));
        if (key.size < ELEMENT_ID_SIZE) break;
        add_collection(tally, key.data, 1);
        rank = section_rank(tally->subkeys, key.data, UINT8_MAX);
    }
    add_range(tally, rank, end, 1, add_entry);
}

static struct tally tally_hidden(const struct shard *shard, uint32_t database,
                                 const struct prewrite *committed)
{
    const uint16_t space = space_of_elements(database);
    struct tally tally = {.subkeys = store_spaces(shard->store)->keydirs[space]};
    if (tally.subkeys == NULL) return tally;
    if (add_tasks(&tally, shard, space, ELEMENT_GARBAGE) > TASK_SAMPLES) {
        /* Too high an estimate delays eviction until the garbage is collected. Too low a one would cost keys. */
        const struct tally other = garbage_by_subkeys(shard, space);
        if (other.cost.size > tally.cost.size) tally = other;
    }
    (void)add_tasks(&tally, shard, space, ELEMENT_MERGE); /* Only garbage has a second estimate. */
    (void)add_tasks(&tally, shard, space, ELEMENT_PURGE); /* Likewise. */
    add_local(&tally);
    if (committed != NULL && committed->database == database && !is_local(committed->id.bytes))
        add_collection(&tally, committed->id.bytes, 1);
    buf_close(&tally.key);
    return tally;
}

/* ---- samples of a whole space ---------------------------------------------------------------- */

/* A few huge values may hold most of the bytes. A sample misses them or overrates them, so they are kept apart. */
struct sample {
    uint64_t sizes[2];     /* Of the owned (0) and the foreign (1) entries, without outliers. */
    uint64_t outlier_size; /* The bytes that those do not explain. */
};

/* Keeps the OUTLIER_SAMPLES largest sizes, with the smallest of them first. */
static void keep_largest(uint64_t *largest, uint64_t size)
{
    if (size <= largest[0]) return;
    uint32_t at = 0;
    for (; at + 1 < OUTLIER_SAMPLES && largest[at + 1] < size; at++) largest[at] = largest[at + 1];
    largest[at] = size;
}

/* Adds @samples entries of @space, at most SLOT_SAMPLES, to @sample. */
static void sample_space(const struct shard *shard, uint16_t space, uint32_t samples,
                         struct sample *sample)
{
    struct keydir_cursor cursor;
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space];
    uint64_t largest[OUTLIER_SAMPLES] = {0};
    uint64_t rank = 0;
    uint64_t sum = 0;
    uint32_t sizes[SLOT_SAMPLES] = {0};
    bool are_foreign[SLOT_SAMPLES] = {0};
    if (keys == NULL) return;
    for (uint32_t i = 0; i < samples; i++) {
        if (weight_of(keydir_count(keys), samples, i, &rank) == 0) continue;
        const struct keydir_entry *entry = keydir_at(keys, rank, &cursor);
        if (reserved_in(space, keydir_entry_key(entry))) continue;
        sizes[i] = (uint32_t)(space_has_elements(space) ? size_of_subkey(keys, entry)
                                                        : size_of(entry));
        are_foreign[i] = is_foreign(shard, space, keydir_entry_key(entry));
        keep_largest(largest, sizes[i]);
    }
    for (uint32_t i = 0; i < samples; i++) {
        if (sizes[i] == 0) continue;
        const uint64_t weight = weight_of(keydir_count(keys), samples, i, &rank);
        const uint64_t size = sizes[i] + (weight - 1) * smaller(sizes[i], largest[0]);
        sample->sizes[are_foreign[i]] += size;
        sum += size;
    }
    const uint64_t total = size_of_space(shard, space);
    sample->outlier_size += total - smaller(sum, total);
}

static uint64_t hidden_error(const struct shard *shard, uint32_t database,
                             const struct tally *hidden)
{
    struct sample sample = {0};
    if (hidden->sampled_count == 0) return 0;
    sample_space(shard, space_of_elements(database), SUBKEY_SAMPLES, &sample);
    const double share = (double)(OUTLIER_FACTOR * hidden->sampled_count) /
                         (double)keydir_count(hidden->subkeys);
    return hidden->cost.size / ERROR_DIVISOR +
           (uint64_t)((double)sample.outlier_size * (share < 1 ? share : 1));
}

/* Deducts the foreign keys from a @measurement of all stored keys. */
static void deduct_foreign(const struct shard *shard, uint32_t database,
                           struct budget_measurement *measurement)
{
    struct sample sample = {0};
    const struct spaces *spaces = store_spaces(shard->store);
    const uint16_t both[] = {space_of_keys(database), space_of_elements(database)};
    bool is_exact = true;
    for (uint32_t i = 0; i < 2; i++) {
        sample_space(shard, both[i], SLOT_SAMPLES, &sample);
        is_exact &= spaces->keydirs[both[i]] == NULL ||
                    keydir_count(spaces->keydirs[both[i]]) <= SLOT_SAMPLES;
    }
    const uint64_t sum = sample.sizes[0] + sample.sizes[1];
    const double share = sum > 0 ? (double)sample.sizes[0] / (double)sum : 1;
    const uint64_t owned = is_exact ? sample.sizes[0]
                                    : (uint64_t)((double)measurement->size * share);
    if (!is_exact) {
        measurement->error_size = (measurement->size - sample.outlier_size) / ERROR_DIVISOR +
                                  (uint64_t)((double)sample.outlier_size * share);
    }
    measurement->size = owned;
}

/* ---- measurements ---------------------------------------------------------------------------- */

uint64_t budget_stored_size(const struct shard *shard, uint32_t database)
{
    return size_of_space(shard, space_of_keys(database)) +
           size_of_space(shard, space_of_elements(database));
}

struct budget_measurement budget_measure(const struct shard *shard, uint32_t database)
{
    struct prewrite committed;
    struct budget_measurement measurement = {.size = budget_stored_size(shard, database)};
    if (measurement.size == 0 || ownership_slot_count(shard, database) == 0)
        return (struct budget_measurement){0};
    if (ownership_has_foreign_keys(shard, database)) deduct_foreign(shard, database, &measurement);
    const bool is_rolling = prewrite_applied(shard->store, &committed);
    const struct tally hidden = tally_hidden(shard, database, is_rolling ? &committed : NULL);
    measurement.size -= smaller(measurement.size, hidden.cost.size);
    measurement.error_size += hidden_error(shard, database, &hidden);
    measurement.hidden_memory = hidden.cost.memory;
    /* The rest of a large transaction may delete as much as its roll forward has added. */
    if (is_rolling && (committed.databases >> database & 1) != 0)
        measurement.error_size += committed.offset;
    measurement.error_size = smaller(measurement.error_size, measurement.size);
    return measurement;
}

struct eviction_cost budget_key_cost(const struct shard *shard, uint32_t database,
                                     const struct keydir_entry *entry, const struct element_id *id)
{
    const struct keydir_info info = keydir_info(entry);
    const struct spaces *spaces = store_spaces(shard->store);
    struct tally tally = {
        .subkeys = spaces->keydirs[space_of_elements(database)],
        .cost = {.size = size_of(entry),
                 .memory = keydir_cost(spaces->keydirs[space_of_keys(database)], info.key.size,
                                       info.value_size, info.expiry_ms != 0)}};
    if (id != NULL && tally.subkeys != NULL) add_collection(&tally, id->bytes, 1);
    return tally.cost;
}
