#include "node/engine/hot_keys.h"

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"

#define HALF_LIFE_MS 5000u
#define TICK_SAMPLES_MAX 64u /* Each time a tick has this many samples, the interval doubles. */
#define INTERVAL_MAX (1u << 20)
#define SAMPLES_MIN 3u

struct counter {
    uint64_t hash;
    uint64_t count;     /* An upper bound on the accesses. */
    uint64_t own_count; /* The part of it since the key took this counter: a lower bound. */
    uint32_t sample_count;
    uint8_t database, size;
    bool is_truncated;
    uint8_t name[HOT_KEYS_NAME_SIZE];
};

struct hot_keys {
    struct prng prng;
    uint32_t interval;     /* On average, one in this many accesses is counted. */
    uint32_t sample_count; /* In this tick. */
    uint64_t since_ms;     /* The counts correspond to the time since then. */
    struct counter counters[HOT_KEYS_COUNTERS];
};

void hot_keys_tick(struct core *core)
{
    if (core->hot_keys == NULL) {
        core->hot_keys = mem_zero(sizeof *core->hot_keys);
        core->hot_keys->prng = prng_seed(core->seed ^ core->now_ms);
        core->hot_keys->interval = 1;
        core->hot_keys->since_ms = core->now_ms;
    }
    struct hot_keys *hot = core->hot_keys;
    if (hot->sample_count < TICK_SAMPLES_MAX / 4 && hot->interval > 1) hot->interval /= 2;
    hot->sample_count = 0;
    if (core->shard->touches.countdown == 0) core->shard->touches.countdown = 1;
    if (core->now_ms - hot->since_ms < 2 * HALF_LIFE_MS) return;
    hot->since_ms += (core->now_ms - hot->since_ms) / 2;
    for (uint32_t i = 0; i < HOT_KEYS_COUNTERS; i++) {
        hot->counters[i].count /= 2;
        hot->counters[i].own_count /= 2;
        hot->counters[i].sample_count /= 2;
    }
}

/* The countdown runs out by itself. */
void hot_keys_close(struct core *core)
{
    mem_free(core->hot_keys);
    core->hot_keys = NULL;
}

/* A key without a counter takes the lowest one. */
static struct counter *counter_of(struct hot_keys *hot, uint8_t database, struct slice key)
{
    const uint64_t hash = hash64_seeded(key.data, key.size, database);
    struct counter *lowest = hot->counters;
    for (struct counter *counter = lowest; counter < hot->counters + HOT_KEYS_COUNTERS; counter++) {
        if (counter->hash == hash) return counter;
        if (counter->count < lowest->count) lowest = counter;
    }
    const bool is_truncated = key.size > HOT_KEYS_NAME_SIZE;
    *lowest = (struct counter){.hash = hash,
                               .count = lowest->count,
                               .database = database,
                               .size = (uint8_t)(is_truncated ? HOT_KEYS_NAME_SIZE : key.size),
                               .is_truncated = is_truncated};
    memcpy(lowest->name, key.data, lowest->size);
    return lowest;
}

void hot_keys_record(const struct eval *eval, struct slice key, uint32_t interval)
{
    struct hot_keys *hot = eval->core->hot_keys;
    const bool sets_countdown = interval == 0;
    if (!sets_countdown && prng_below(&hot->prng, hot->interval) >= interval) return;
    if (!reserved_key(key)) {
        struct counter *counter = counter_of(hot, (uint8_t)eval->database, key);
        const uint32_t weight = interval > hot->interval ? interval : hot->interval;
        counter->count += weight;
        counter->own_count += weight;
        counter->sample_count++;
    }
    if (++hot->sample_count % TICK_SAMPLES_MAX == 0 && hot->interval < INTERVAL_MAX)
        hot->interval *= 2;
    /* The distance is random, because a fixed one would always miss the same keys of a periodic workload. */
    if (sets_countdown)
        eval->shard->touches.countdown = 1 +
                                         (uint32_t)prng_below(&hot->prng, 2 * hot->interval - 1);
}

bool hot_keys_get(const struct core *core, uint32_t at, struct hot_key *key)
{
    const struct hot_keys *hot = core->hot_keys;
    if (hot == NULL || core->now_ms == hot->since_ms) return false;
    const struct counter *counter = &hot->counters[at];
    const uint64_t elapsed_ms = core->now_ms - hot->since_ms;
    *key = (struct hot_key){.name = slice_of(counter->name, counter->size),
                            .is_truncated = counter->is_truncated,
                            .database = counter->database,
                            .accesses_s = (counter->own_count * 1000 + elapsed_ms / 2) /
                                          elapsed_ms};
    return counter->sample_count >= SAMPLES_MIN && key->accesses_s > 0;
}
