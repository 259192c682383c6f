#include "node/eviction/victims.h"

#include "node/eviction/pins.h"
#include "node/shard/lock_manager.h"
#include "node/shard/ownership_filter.h"
#include "node/shard/view.h"

#define SAMPLES 64u /* Keys examined to choose VICTIMS_MAX. */
/* For LRU, a key that was never accessed after its creation ages this much faster, so a scan displaces little. */
#define UNUSED_AGE_FACTOR 4u
#define LFU_AGE_BITS 48u
#define SUBKEY_SAMPLES 16u  /* Subkeys from which the size of a collection is estimated. */
#define GARBAGE_SAMPLES 16u /* Collections from which the size of all garbage is estimated. */

/* ---- sizes ----------------------------------------------------------------------------------- */

static void add_entry(struct eviction_cost *cost, const struct keydir *keydir,
                      const struct keydir_entry *entry, uint64_t count)
{
    const struct keydir_info info = keydir_info(entry);
    cost->size += count * (info.key.size + info.value_size);
    cost->memory += count *
                    keydir_cost(keydir, info.key.size, info.value_size, info.expiry_ms != 0);
}

/* Adds the @count subkeys from rank @first on, @weight times. */
static void add_range(struct eviction_cost *cost, const struct keydir *subkeys, uint64_t first,
                      uint64_t count, uint64_t weight)
{
    struct keydir_cursor cursor;
    for (uint64_t i = 0; i < SUBKEY_SAMPLES; i++) {
        const uint64_t from = count * i / SUBKEY_SAMPLES;
        const uint64_t to = count * (i + 1) / SUBKEY_SAMPLES;
        if (from < to)
            add_entry(cost, subkeys, keydir_at(subkeys, first + from, &cursor),
                      weight * (to - from));
    }
}

static uint64_t section_rank(const struct keydir *subkeys, const uint8_t *id, uint8_t section)
{
    uint8_t prefix[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = section};
    memcpy(prefix, id, ELEMENT_ID_SIZE);
    return keydir_rank(subkeys, slice_of(prefix, sizeof prefix));
}

/* Adds the applied subkeys of the collection or prewrite @id, @weight times. A prewrite has few large chunks and many
 * small locks, so they are sampled separately. */
static void add_subkeys(struct eviction_cost *cost, const struct keydir *subkeys, const uint8_t *id,
                        uint64_t weight)
{
    const uint64_t first = section_rank(subkeys, id, 0);
    const uint64_t locks = section_rank(subkeys, id, ELEMENT_LOCK);
    add_range(cost, subkeys, first, locks - first, weight);
    add_range(cost, subkeys, locks, section_rank(subkeys, id, UINT8_MAX) - locks, weight);
}

struct eviction_cost victims_subkeys(const struct shard *shard, uint32_t database,
                                     const uint8_t *id)
{
    struct eviction_cost cost = {0};
    const struct keydir *subkeys = store_spaces(shard->store)->keydirs[space_of_elements(database)];
    if (subkeys != NULL) add_subkeys(&cost, subkeys, id, 1);
    return cost;
}

/* Estimates the garbage from a sample of all subkeys, which cannot miss one huge collection among many small ones. */
static struct eviction_cost garbage_by_subkeys(const struct keydir *subkeys)
{
    struct eviction_cost cost = {0};
    struct keydir_cursor cursor;
    const uint64_t stride = keydir_count(subkeys) / SAMPLES;
    for (uint64_t i = 0; i < SAMPLES; i++) {
        const struct keydir_entry *entry = keydir_at(subkeys, i * stride, &cursor);
        uint8_t gc_task[1 + ELEMENT_ID_SIZE] = {ELEMENT_GARBAGE};
        if (keydir_entry_key(entry).size < ELEMENT_ID_SIZE) continue;
        memcpy(gc_task + 1, keydir_entry_key(entry).data, ELEMENT_ID_SIZE);
        if (keydir_find(subkeys, slice_of(gc_task, sizeof gc_task)) != NULL)
            add_entry(&cost, subkeys, entry, stride);
    }
    return cost;
}

struct eviction_cost victims_garbage(const struct shard *shard, uint32_t database)
{
    static const uint8_t bounds[] = {ELEMENT_GARBAGE, ELEMENT_GARBAGE + 1};
    struct eviction_cost cost = {0};
    struct keydir_cursor cursor;
    const struct keydir *subkeys = store_spaces(shard->store)->keydirs[space_of_elements(database)];
    if (subkeys == NULL) return cost;
    const uint64_t first = keydir_rank(subkeys, slice_of(bounds, 1));
    const uint64_t count = keydir_rank(subkeys, slice_of(bounds + 1, 1)) - first;
    for (uint64_t i = 0; i < GARBAGE_SAMPLES; i++) {
        const uint64_t from = count * i / GARBAGE_SAMPLES;
        const uint64_t to = count * (i + 1) / GARBAGE_SAMPLES;
        if (from == to) continue;
        /* The first collection is not representative, because it is partly collected. */
        const struct keydir_entry *gc_task = keydir_at(subkeys, first + to - 1, &cursor);
        const struct slice key = keydir_entry_key(gc_task);
        add_entry(&cost, subkeys, gc_task, to - from);
        if (key.size == 1 + ELEMENT_ID_SIZE) add_subkeys(&cost, subkeys, key.data + 1, to - from);
    }
    /* Too high an estimate delays eviction until the garbage is collected. Too low a one would cost keys. */
    const struct eviction_cost other = count > GARBAGE_SAMPLES ? garbage_by_subkeys(subkeys) : cost;
    if (other.size > cost.size) cost = other;
    struct prewrite prewrite;
    if (prewrite_applied(shard->store, &prewrite) && prewrite.database == database)
        add_subkeys(&cost, subkeys, prewrite.id.bytes, 1);
    return cost;
}

/* ---- sampling -------------------------------------------------------------------------------- */

static bool is_volatile(const struct shard *shard, uint32_t database)
{
    return shard->eviction.policies[database] >= BUDGET_VOLATILE_LRU;
}

uint64_t victims_population(const struct shard *shard, uint32_t database)
{
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space_of_keys(database)];
    if (keys == NULL || shard->eviction.policies[database] == BUDGET_NOEVICTION ||
        keydir_visible(keys) == 0 || ownership_slot_count(shard, database) == 0)
        return 0;
    return is_volatile(shard, database) ? keydir_expiring(keys) : keydir_visible(keys);
}

static uint64_t gcd(uint64_t a, uint64_t b)
{
    while (b != 0) {
        const uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

/* Steps of this size visit each of @count ranks once, which can prove that there is no candidate. The golden ratio
 * spreads consecutive samples evenly. */
static uint64_t stride_of(uint64_t count)
{
    uint64_t stride = count * 618034 / 1000000;
    while (gcd(stride, count) != 1) stride++;
    return stride;
}

static uint64_t score_of(struct shard *shard, uint32_t database, struct slice key,
                         const struct item *item)
{
    const enum budget_policy policy = shard->eviction.policies[database];
    if (moment_passed(shard->now, item->expiry_ms)) return UINT64_MAX;
    if (policy == BUDGET_ALLKEYS_RANDOM || policy == BUDGET_VOLATILE_RANDOM)
        return shard_random(shard);
    if (policy == BUDGET_VOLATILE_TTL)
        return UINT64_MAX - (uint64_t)moment_left(shard->now, item->expiry_ms);
    const struct touches_key use = touches_find(shard, database, key, item->revision);
    if (budget_is_lfu(policy))
        return (uint64_t)(UINT8_MAX - use.counter) << LFU_AGE_BITS | use.idle_ms;
    return (use.idle_ms + 1) * (use.is_reused ? 1 : UNUSED_AGE_FACTOR);
}

static bool is_protected(const struct shard *shard, uint32_t database, struct slice key,
                         const struct item *item)
{
    if (reserved_key(key)) return true;
    if (ownership_is_foreign(shard, database, key)) return true;
    if (!item->exists) return false;
    if (item->expiry_ms == 0) return is_volatile(shard, database);
    return item->type == KEY_STRING && pins_has(shard, database, key, item);
}

/* Like keydir_at(), but skips the range of reserved keys. */
static const struct keydir_entry *visible_at(const struct keydir *keys, uint64_t rank)
{
    struct keydir_cursor cursor;
    const uint64_t reserved_count = keydir_reserved(keys).count;
    const struct keydir_entry *entry = keydir_at(keys, rank + reserved_count, &cursor);
    const struct slice key = keydir_entry_key(entry);
    const bool is_after = !reserved_key(key) &&
                          slice_compare(key, slice_of(RESERVED_PREFIX, RESERVED_PREFIX_SIZE)) > 0;
    return is_after ? entry : keydir_at(keys, rank, &cursor);
}

/* Examines the key at the cursor of @database. Returns false if that key cannot be evicted now. */
static bool examine(struct shard *shard, uint32_t database, struct victim *victim)
{
    struct eviction_cursor *cursor = &shard->eviction.cursors[database];
    const uint16_t space = space_of_keys(database);
    const struct keydir *keys = store_keydir(shard->store, space);
    const struct keydir_entry *entry = is_volatile(shard, database)
                                           ? keydir_expiring_at(keys, cursor->rank)
                                           : visible_at(keys, cursor->rank);
    const struct slice key = keydir_entry_key(entry);
    const struct batch_hit hit = batches_find(&shard->batches, space, key);
    const struct item item = hit.is_in_flight || hit.is_hidden
                                 ? view_in_flight(shard, space, key, &hit)
                                 : view_item(entry);
    if (is_protected(shard, database, key, &item)) {
        cursor->miss_count++;
        return false;
    }
    cursor->miss_count = 0;
    if (!item.exists || lock_check_write(shard, NULL, database, key) != 0) return false;
    if (!ownership_is_active(shard, database, key)) return false;
    *victim = (struct victim){
        .entry = entry, .database = database, .score = score_of(shard, database, key, &item)};
    return true;
}

static bool precedes(const struct victim *a, const struct victim *b)
{
    return a->score != b->score ? a->score > b->score : a->entry->revision < b->entry->revision;
}

/* Inserts @victim into the sorted @victims and returns their new number. */
static uint32_t insert(struct victim *victims, uint32_t count, const struct victim *victim)
{
    if (count == VICTIMS_MAX && !precedes(victim, &victims[count - 1])) return count;
    if (count < VICTIMS_MAX) count++;
    uint32_t at = count - 1;
    for (; at > 0 && precedes(victim, &victims[at - 1]); at--) victims[at] = victims[at - 1];
    victims[at] = *victim;
    return count;
}

uint32_t victims_choose(struct shard *shard, uint32_t databases, struct victim *victims)
{
    struct eviction *eviction = &shard->eviction;
    uint64_t populations[SPACE_DATABASES] = {0};
    uint64_t by_policy[BUDGET_POLICIES] = {0};
    uint64_t total = 0;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if ((databases & 1u << i) != 0) populations[i] = victims_population(shard, i);
        by_policy[eviction->policies[i]] += populations[i];
        total += populations[i];
    }
    if (total == 0) return 0;
    /* Scores are comparable only within a policy, so one policy is drawn, weighted by its number of keys. */
    uint32_t policy = 0;
    for (uint64_t draw = shard_random(shard) % total; draw >= by_policy[policy]; policy++)
        draw -= by_policy[policy];
    uint32_t count = 0;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (populations[i] == 0 || eviction->policies[i] != policy) continue;
        const uint64_t stride = stride_of(populations[i]);
        const uint64_t share = 1 + (SAMPLES - 1) * populations[i] / by_policy[policy];
        for (uint64_t done = 0; done < share && done < populations[i]; done++) {
            struct victim victim;
            eviction->cursors[i].rank = (eviction->cursors[i].rank + stride) % populations[i];
            if (examine(shard, i, &victim)) count = insert(victims, count, &victim);
        }
    }
    return count;
}

struct eviction_cost victims_evict(struct shard *shard, const struct victim *victim)
{
    struct eviction_cost cost = {0};
    struct metadata metadata;
    const uint16_t space = space_of_keys(victim->database);
    const struct slice key = keydir_entry_key(victim->entry);
    const struct item item = view_find(shard, space, key, false);
    const bool is_expired = moment_passed(shard->now, item.expiry_ms);
    CHECK(item.exists);
    add_entry(&cost, store_keydir(shard->store, space), victim->entry, 1);
    if (view_subkeys(shard, space, key, &metadata) != KEY_STRING)
        add_subkeys(&cost, store_keydir(shard->store, space_of_elements(victim->database)),
                    metadata.id.bytes, 1);
    const struct effect effect = {.kind = EFFECT_DELETE,
                                  .flags = is_expired ? EFFECT_FLAG_EXPIRED : 0,
                                  .space = space,
                                  .expiry_ms = is_expired ? item.expiry_ms : EVENT_EVICTED,
                                  .previous_revision = item.previous,
                                  .key = key};
    if (gc_remove(shard, &effect) != 0) return (struct eviction_cost){0};
    shard->expired_count += is_expired;
    shard->eviction.evicted_count += !is_expired;
    return cost;
}
