#include "node/runtime/sketch.h"

#include "storage/base/bytes.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"

#define SEGMENTS 256u
#define WAYS 8u
#define BUCKETS_MIN 4u /* Per segment. */
#define POSITION_BITS 24u
#define RANK_MAX 255u /* For LRU: accessed since the segment was last aged. */
#define AGE_UNIT_MS 8u
#define LOG_FACTOR 10u         /* lfu-log-factor in Redis. */
#define MAINTAIN_BUCKETS 4096u /* Aged or resized per call, but at least one segment. */
#define EACH_BYTE UINT64_C(0x0101010101010101)

struct bucket {
    uint8_t fingerprints[WAYS];
    uint8_t ranks[WAYS]; /* 0: the cell is empty. */
};

struct segment {
    struct bucket *buckets;
    uint32_t bucket_count;
    bool is_touched;  /* Accessed since aged_ms. */
    uint64_t aged_ms; /* The time that the ranks refer to. */
};

struct sketch {
    bool is_lfu;
    uint32_t next; /* The segment that sketch_maintain() visits next. */
    struct prng prng;
    struct segment segments[SEGMENTS];
};

/* Caches the translation of LRU ranks that refer to from_ms into ranks that refer to the present. */
struct aging {
    uint64_t from_ms;
    uint8_t ranks[RANK_MAX + 1]; /* 0: not computed yet. */
};

struct sketch *sketch_create(bool is_lfu, uint64_t seed, uint64_t now_ms)
{
    struct sketch *sketch = mem_zero(sizeof *sketch);
    sketch->is_lfu = is_lfu;
    sketch->prng = prng_seed(seed);
    for (uint32_t i = 0; i < SEGMENTS; i++) {
        sketch->segments[i] = (struct segment){
            .buckets = mem_zero(BUCKETS_MIN * sizeof(struct bucket)),
            .bucket_count = BUCKETS_MIN,
            .aged_ms = now_ms};
    }
    return sketch;
}

void sketch_destroy(struct sketch *sketch)
{
    if (sketch == NULL) return;
    for (uint32_t i = 0; i < SEGMENTS; i++) mem_free(sketch->segments[i].buckets);
    mem_free(sketch);
}

bool sketch_is_lfu(const struct sketch *sketch)
{
    return sketch->is_lfu;
}

uint64_t sketch_memory(const struct sketch *sketch)
{
    uint64_t size = sizeof *sketch;
    for (uint32_t i = 0; i < SEGMENTS; i++)
        size += sketch->segments[i].bucket_count * sizeof(struct bucket);
    return size;
}

/* ---- cells ----------------------------------------------------------------------------------- */

/* From its lowest bit up, a hash consists of the fingerprint, the segment and the position in that segment. */
static uint32_t segment_of(uint64_t hash)
{
    return (hash >> 8) % SEGMENTS;
}

static struct bucket *bucket_of(const struct segment *segment, uint64_t hash)
{
    const uint64_t position = (hash >> 16) % (1u << POSITION_BITS);
    return &segment->buckets[position * segment->bucket_count >> POSITION_BITS];
}

/* Returns the first cell with @fingerprint, or WAYS. Compares all cells at once. */
static uint32_t find_way(const struct bucket *bucket, uint8_t fingerprint)
{
    const uint64_t difference = get_u64(bucket->fingerprints) ^ fingerprint * EACH_BYTE;
    const uint64_t zeros = (difference - EACH_BYTE) & ~difference & EACH_BYTE << 7;
    return zeros != 0 ? (uint32_t)__builtin_ctzll(zeros) / 8 : WAYS;
}

static uint32_t lowest_way(const struct bucket *bucket)
{
    uint32_t lowest = 0;
    for (uint32_t way = 1; way < WAYS; way++) {
        if (bucket->ranks[way] < bucket->ranks[lowest]) lowest = way;
    }
    return lowest;
}

static uint8_t incremented(struct prng *prng, uint8_t counter)
{
    if (counter <= SKETCH_COUNTER_INITIAL) return SKETCH_COUNTER_INITIAL + 1;
    const uint64_t odds = (counter - SKETCH_COUNTER_INITIAL) * LOG_FACTOR + 1;
    return counter < RANK_MAX && prng_below(prng, odds) == 0 ? (uint8_t)(counter + 1) : counter;
}

void sketch_prefetch(const struct sketch *sketch, uint64_t hash)
{
    __builtin_prefetch(bucket_of(&sketch->segments[segment_of(hash)], hash));
}

void sketch_touch(struct sketch *sketch, uint64_t hash)
{
    struct segment *segment = &sketch->segments[segment_of(hash)];
    struct bucket *bucket = bucket_of(segment, hash);
    uint32_t way = find_way(bucket, (uint8_t)hash);
    if (way == WAYS) {
        way = lowest_way(bucket);
        bucket->fingerprints[way] = (uint8_t)hash;
        bucket->ranks[way] = 0;
    }
    bucket->ranks[way] = sketch->is_lfu ? incremented(&sketch->prng, bucket->ranks[way]) : RANK_MAX;
    segment->is_touched = true;
}

static uint32_t rank_of(const struct sketch *sketch, uint64_t hash)
{
    const struct bucket *bucket = bucket_of(&sketch->segments[segment_of(hash)], hash);
    const uint32_t way = find_way(bucket, (uint8_t)hash);
    return way < WAYS ? bucket->ranks[way] : 0;
}

uint32_t sketch_counter(const struct sketch *sketch, uint64_t hash)
{
    return rank_of(sketch, hash);
}

/* ---- ages ------------------------------------------------------------------------------------ */

/* Both times are rounded down to a power of two, not their difference, so repeated aging accumulates no error. */
static uint8_t rank_of_time(uint64_t time_ms, uint64_t now_ms)
{
    uint64_t time = time_ms / AGE_UNIT_MS;
    uint64_t now = now_ms / AGE_UNIT_MS;
    uint64_t age = 0;
    for (; now - time >= 16; now /= 2, time /= 2) age += 8;
    age += now - time;
    return age < RANK_MAX - 1 ? (uint8_t)(RANK_MAX - 1 - age) : 1;
}

static uint64_t time_of_rank(uint32_t rank, uint64_t aged_ms)
{
    const uint32_t age = RANK_MAX - 1 - rank;
    const uint32_t exponent = age < 16 ? 0 : age / 8 - 1;
    const uint64_t steps = age - 8 * exponent;
    const uint64_t now = aged_ms / AGE_UNIT_MS >> exponent;
    return now > steps ? ((now - steps) << exponent) * AGE_UNIT_MS : 0;
}

uint64_t sketch_idle_ms(const struct sketch *sketch, uint64_t hash, uint64_t now_ms)
{
    const uint32_t rank = rank_of(sketch, hash);
    if (rank == 0) return UINT64_MAX;
    if (rank == RANK_MAX) return 0;
    return now_ms - time_of_rank(rank, sketch->segments[segment_of(hash)].aged_ms);
}

static uint64_t decay_between(uint64_t from_ms, uint64_t now_ms)
{
    return now_ms / SKETCH_DECAY_MS - from_ms / SKETCH_DECAY_MS;
}

static void decay_segment(struct segment *segment, uint64_t decay)
{
    for (uint32_t i = 0; i < segment->bucket_count; i++) {
        uint8_t *ranks = segment->buckets[i].ranks;
        for (uint32_t way = 0; way < WAYS; way++)
            ranks[way] = ranks[way] > decay ? (uint8_t)(ranks[way] - decay) : 0;
    }
}

static void age_segment(struct segment *segment, struct aging *aging, uint64_t now_ms)
{
    if (aging->from_ms != segment->aged_ms)
        *aging = (struct aging){.from_ms = segment->aged_ms, .ranks[RANK_MAX] = RANK_MAX - 1};
    for (uint32_t i = 0; i < segment->bucket_count; i++) {
        uint8_t *ranks = segment->buckets[i].ranks;
        /* LRU cells fill from the first way on, and never become empty again. */
        for (uint32_t way = 0; way < WAYS && ranks[way] != 0; way++) {
            uint8_t *aged = &aging->ranks[ranks[way]];
            if (*aged == 0) *aged = rank_of_time(time_of_rank(ranks[way], aging->from_ms), now_ms);
            ranks[way] = *aged;
        }
    }
}

/* Ranks cannot express a time after aged_ms. Aging for each such key would cost too much in a large segment. */
static uint8_t restored_rank(struct segment *segment, uint64_t time_ms, uint64_t now_ms)
{
    if (time_ms > segment->aged_ms && now_ms - segment->aged_ms > segment->bucket_count) {
        struct aging aging = {.from_ms = UINT64_MAX};
        age_segment(segment, &aging, now_ms);
        segment->aged_ms = now_ms;
    }
    if (time_ms <= segment->aged_ms) return rank_of_time(time_ms, segment->aged_ms);
    segment->is_touched = true;
    return RANK_MAX;
}

static void merge_cell(struct bucket *bucket, uint8_t fingerprint, uint8_t rank)
{
    uint32_t way = find_way(bucket, fingerprint);
    if (way == WAYS) way = lowest_way(bucket);
    if (bucket->ranks[way] >= rank) return;
    bucket->fingerprints[way] = fingerprint;
    bucket->ranks[way] = rank;
}

void sketch_restore(struct sketch *sketch, uint64_t hash, uint64_t value, uint64_t now_ms)
{
    struct segment *segment = &sketch->segments[segment_of(hash)];
    merge_cell(bucket_of(segment, hash), (uint8_t)hash,
               sketch->is_lfu ? (uint8_t)value : restored_rank(segment, value, now_ms));
}

/* ---- size ------------------------------------------------------------------------------------ */

static void merge_bucket(struct bucket *to, const struct bucket *from)
{
    for (uint32_t i = 0; i < WAYS; i++) {
        if (from->ranks[i] != 0) merge_cell(to, from->fingerprints[i], from->ranks[i]);
    }
}

/* A cell does not hold its exact position, so a new bucket gets the highest ranks of all buckets that it overlaps. */
static void resize_segment(struct segment *segment, uint32_t count)
{
    struct bucket *buckets = mem_alloc(count * sizeof *buckets);
    for (uint64_t i = 0; i < count; i++) {
        const uint64_t first = i * segment->bucket_count / count;
        const uint64_t last = ((i + 1) * segment->bucket_count - 1) / count;
        buckets[i] = segment->buckets[first];
        for (uint64_t at = first + 1; at <= last; at++)
            merge_bucket(&buckets[i], &segment->buckets[at]);
    }
    mem_free(segment->buckets);
    segment->buckets = buckets;
    segment->bucket_count = count;
}

/* Keeps between 0.7 and 1 cell per key, and resizes rarely because that loses cells. */
static uint32_t wanted_buckets(uint32_t count, uint64_t key_count)
{
    const uint64_t most = key_count / SEGMENTS / WAYS;
    if (count <= most && count >= most * 7 / 10) return count;
    return most * 9 / 10 > BUCKETS_MIN ? (uint32_t)(most * 9 / 10) : BUCKETS_MIN;
}

void sketch_maintain(struct sketch *sketch, uint64_t key_count, uint64_t now_ms)
{
    struct aging aging = {.from_ms = UINT64_MAX};
    for (uint32_t i = 0, work = 0; i < SEGMENTS && work < MAINTAIN_BUCKETS; i++) {
        struct segment *segment = &sketch->segments[sketch->next++ % SEGMENTS];
        const uint32_t count = wanted_buckets(segment->bucket_count, key_count);
        if (count != segment->bucket_count) {
            work += segment->bucket_count + count / WAYS;
            resize_segment(segment, count);
        }
        if (sketch->is_lfu) {
            if (decay_between(segment->aged_ms, now_ms) == 0) continue;
            decay_segment(segment, decay_between(segment->aged_ms, now_ms));
        } else {
            if (!segment->is_touched) continue;
            age_segment(segment, &aging, now_ms);
        }
        segment->aged_ms = now_ms;
        segment->is_touched = false;
        work += count;
    }
}
