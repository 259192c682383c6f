#include "node/shard/touches.h"

#include "node/shard/eval.h"
#include "node/shard/hot_keys.h"
#include "node/shard/shard.h"
#include "node/util/context.h"
#include "node/util/sketch.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"

#define PREFETCH_REPORTS 16u
#define TIMELINE_MAX 1024u
#define QUEUED_SIZE_MAX (4u * MIB) /* A peer with a longer send queue gets no reports. */
#define SAMPLED_COUNT 4096u        /* Sampling aims at this many reports per tick. */

/* The entries up to index were applied by time_ms. */
struct point {
    uint64_t index;
    uint64_t time_ms;
};

struct touches_state {
    struct sketch *sketches[SPACE_DATABASES]; /* By stored database; NULL: not tracked. */
    struct prng prng;
    uint32_t interval; /* On average, one in this many accesses is recorded. */
    uint32_t load;     /* Moving average of the accesses per tick. */
    uint32_t
        sampled_count; /* Accesses sampled in this tick, including those that did not fit in reports. */
    uint32_t applied_count; /* Reports of this tick that are in the sketches. */
    uint32_t point_count;
    struct point timeline[TIMELINE_MAX]; /* Oldest first. */
    uint8_t
        reports[TOUCHES_REPORTS_MAX * TOUCHES_REPORT_SIZE + 2]; /* A report is written as a u64. */
};

/* ---- the timeline ---------------------------------------------------------------------------- */

/* Keeps enough points to know every age to one sixteenth. That is less than 900 points for a century. */
static void thin_timeline(struct touches_state *state, uint64_t now_ms)
{
    struct point *points = state->timeline;
    uint32_t count = 1;
    for (uint32_t i = 1; i + 1 < state->point_count; i++) {
        const uint64_t next_ms = points[i + 1].time_ms;
        if (next_ms - points[count - 1].time_ms > (now_ms - next_ms) / 16)
            points[count++] = points[i];
    }
    points[count++] = points[state->point_count - 1];
    state->point_count = count;
}

static void extend_timeline(const struct shard *shard)
{
    struct touches_state *state = shard->touches.state;
    const struct point now = {.index = store_applied_index(shard->store),
                              .time_ms = shard->core->now_ms};
    if (state->point_count > 0 && state->timeline[state->point_count - 1].index >= now.index)
        return;
    if (state->point_count == TIMELINE_MAX) thin_timeline(state, now.time_ms);
    CHECK(state->point_count < TIMELINE_MAX);
    state->timeline[state->point_count++] = now;
}

static uint64_t age_of_entry(const struct touches_state *state, uint64_t index, uint64_t now_ms)
{
    uint32_t low = 0;
    for (uint32_t high = state->point_count; low < high;) {
        const uint32_t middle = (low + high) / 2;
        if (state->timeline[middle].index < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < state->point_count ? now_ms - state->timeline[low].time_ms : 0;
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
        extend_timeline(shard);
    }
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        struct sketch **sketch = &touches->state->sketches[i];
        const bool is_tracked = policies[i] != BUDGET_NOEVICTION &&
                                store_spaces(shard->store)->keydirs[space_of_keys(i)] != NULL;
        const bool is_lfu = budget_is_lfu(policies[i]);
        if (*sketch != NULL && is_tracked && sketch_is_lfu(*sketch) == is_lfu) continue;
        sketch_destroy(*sketch);
        *sketch = is_tracked ? sketch_create(is_lfu, shard_random(shard), shard->core->now_ms)
                             : NULL;
    }
}

void touches_close(struct touches *touches)
{
    if (touches->state == NULL) return;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) sketch_destroy(touches->state->sketches[i]);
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

void touches_tick(struct shard *shard)
{
    struct touches_state *state = shard->touches.state;
    if (state == NULL) return;
    apply_own_reports(state);
    send_reports(shard);
    adjust_interval(&shard->touches);
    extend_timeline(shard);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        const struct keydir *keys = store_spaces(shard->store)->keydirs[space_of_keys(i)];
        if (state->sketches[i] != NULL && keys != NULL)
            sketch_maintain(state->sketches[i], keydir_visible(keys), shard->core->now_ms);
    }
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

struct touches_key touches_find(const struct shard *shard, uint32_t database, struct slice key,
                                uint64_t revision)
{
    const struct touches_state *state = shard->touches.state;
    const struct sketch *sketch = state != NULL ? state->sketches[database] : NULL;
    const uint64_t now_ms = shard->core->now_ms;
    if (sketch == NULL) return (struct touches_key){0};
    apply_own_reports(shard->touches.state);
    const uint64_t age_ms = revision != 0 ? age_of_entry(state, revision_index(revision), now_ms)
                                          : 0;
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
    }
    return size;
}
