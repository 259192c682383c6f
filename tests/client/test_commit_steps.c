/* Restore points in the logs of interleaved two-phase commits. */
#include "client/kvctl/backup/commit_steps.h"
#include "storage/base/prng.h"
#include "tests/test.h"

enum { SHARDS = 3, TRANSACTIONS = 12, NOW_MS = 50000 };
/* The steps of a transaction. The participants are the two shards after the coordinator. */
enum { PREPARE_1, PREPARE_2, DECIDE, RESOLVE_1, RESOLVE_2, FORGET, STEPS };

static struct commit_steps steps;
static uint64_t last_indexes[SHARDS];
static uint64_t indexes[TRANSACTIONS][STEPS];
static char message[ERR_MESSAGE_SIZE];

static bool adds_change;         /* A change of a key follows each effect. */
static const char *prepared_key; /* The write set of each intent deletes it. */
static uint64_t decided_ms;

static void reset(void)
{
    commit_steps_close(&steps);
    adds_change = false;
    prepared_key = "k";
    decided_ms = 0;
    memset(&steps, 0, sizeof steps);
    memset(last_indexes, 0, sizeof last_indexes);
    for (uint32_t shard = 0; shard < SHARDS; shard++) steps.logs[shard].end_ms = UINT64_MAX;
}

static uint8_t shard_of(uint32_t transaction, uint32_t step)
{
    return (uint8_t)((transaction + step + 1) % SHARDS);
}

static void log_effect(uint8_t shard, const struct effect *effect, bool has_outcome)
{
    struct buf body = {0};
    buf_u64(&body, 1 + adds_change);
    effect_encode(effect, &body);
    if (adds_change)
        effect_encode(&(struct effect){.kind = EFFECT_DELETE, .key = slice_text("k")}, &body);
    const struct record record = {
        .index = ++last_indexes[shard], .type = RECORD_COMMAND, .payload = buf_slice(&body)};
    EXPECT_EQ(commit_steps_has_outcome(&record), has_outcome);
    EXPECT_TRUE(commit_steps_add(&steps, shard, &record, NOW_MS));
    buf_close(&body);
}

static void log_step(uint32_t transaction, uint32_t step, uint16_t flushed)
{
    const struct intent_id id = intent_id_make(shard_of(transaction, DECIDE), 1, 1, transaction);
    const uint8_t shard = shard_of(transaction, step);
    const bool is_decision = step == DECIDE || step == FORGET;
    struct buf key = {0};
    struct buf value = {0};
    struct buf writes = {0};
    effect_encode(&(struct effect){.kind = EFFECT_DELETE, .key = slice_text(prepared_key)},
                  &writes);
    if (step < DECIDE)
        intent_encode(&(struct intent){.flushed_databases = flushed, .effects = buf_slice(&writes)},
                      &value);
    if (step == DECIDE) buf_u64(&value, 7u & ~(1u << shard));
    const struct effect effect = {.kind = step <= DECIDE ? EFFECT_PUT : EFFECT_DELETE,
                                  .space = is_decision ? RESERVED_SPACE : space_of_elements(0),
                                  .key = is_decision ? intent_decision_key(&key, &id)
                                                     : intent_key(&key, ELEMENT_INTENT, &id),
                                  .expiry_ms = step > DECIDE ? decided_ms : 0,
                                  .value = buf_slice(&value)};
    log_effect(shard, &effect, step >= DECIDE);
    indexes[transaction][step] = last_indexes[shard];
    buf_close(&writes);
    buf_close(&key);
    buf_close(&value);
}

static bool has(uint32_t transaction, uint32_t step)
{
    return indexes[transaction][step] < steps.logs[shard_of(transaction, step)].limit;
}

/* Whether a restored cluster would apply some transaction on only some of its shards. */
static bool is_torn(void)
{
    for (uint32_t i = 0; i < 2 * TRANSACTIONS; i++) {
        const uint32_t number = i / 2;
        const bool recovers = has(number, PREPARE_1 + i % 2) && has(number, DECIDE) &&
                              !has(number, FORGET);
        if ((recovers || has(number, RESOLVE_1 + i % 2)) != has(number, DECIDE)) return true;
    }
    return false;
}

/* Each shard stops at a time of its own. @floors receives the cut at the earliest of them. */
static void log_history(struct prng *prng, uint64_t *floors)
{
    uint32_t next[TRANSACTIONS] = {0};
    uint64_t stops[SHARDS];
    for (uint32_t i = 0; i < SHARDS; i++) stops[i] = prng_below(prng, TRANSACTIONS * STEPS);
    for (uint32_t time = 0; time < TRANSACTIONS * STEPS; time++) {
        uint32_t number = (uint32_t)prng_below(prng, TRANSACTIONS);
        for (uint32_t i = 0; i < SHARDS; i++) {
            if (time <= stops[0] && time <= stops[1] && time <= stops[2])
                floors[i] = last_indexes[i];
            if (time == stops[i]) steps.logs[i].limit = last_indexes[i] + 1;
        }
        while (next[number] == STEPS) number = (number + 1) % TRANSACTIONS;
        log_step(number, next[number]++, 0);
    }
}

TEST(commit_steps, any_points_become_whole_without_passing_the_earliest)
{
    struct prng prng = prng_seed(1);
    uint32_t torn_count = 0;
    for (uint32_t round = 0; round < 1000; round++) {
        uint64_t floors[SHARDS] = {0};
        reset();
        log_history(&prng, floors);
        torn_count += is_torn();
        EXPECT_EQ(commit_steps_align(&steps, message), OK);
        EXPECT_FALSE(is_torn());
        for (uint32_t i = 0; i < SHARDS; i++) EXPECT_TRUE(steps.logs[i].limit > floors[i]);
    }
    EXPECT_TRUE(torn_count > 500);
    reset();
}

/* Takes and returns a digit for each shard: the number of its restored entries. */
static const char *align(const char *counts)
{
    static char result[SHARDS + 1];
    for (uint32_t i = 0; i < SHARDS; i++) steps.logs[i].limit = (uint64_t)(counts[i] - '0') + 1;
    if (commit_steps_align(&steps, message) != OK) return "rejected";
    for (uint32_t i = 0; i < SHARDS; i++) result[i] = (char)('0' + steps.logs[i].limit - 1);
    return result;
}

TEST(commit_steps, a_revision_before_a_flush_also_drops_its_decision)
{
    reset();
    for (uint32_t step = 0; step <= DECIDE; step++) log_step(0, step, 1);
    EXPECT_TEXT(align("111"), "111");
    steps.undoes_flushes = true;
    EXPECT_TEXT(align("111"), "011");
    log_step(0, RESOLVE_1, 1);
    log_effect(2, &(struct effect){.kind = EFFECT_FLUSH}, true);
    EXPECT_TEXT(align("121"), "011");
    EXPECT_TEXT(align("122"), "122");
    reset();
}

TEST(commit_steps, a_revision_just_before_a_resolution_drops_its_transaction)
{
    for (uint32_t ordinal = 0; ordinal < 2; ordinal++) {
        reset();
        steps.logs[1].revision = revision_of(2, ordinal);
        for (uint32_t step = 0; step < FORGET; step++) {
            adds_change = step == RESOLVE_1;
            log_step(0, step, 0);
        }
        EXPECT_TEXT(align(ordinal == 0 ? "112" : "122"), ordinal == 0 ? "011" : "122");
        EXPECT_EQ(steps.logs[0].omits_transaction, ordinal == 0);
    }
    reset();
}

TEST(commit_steps, only_a_dropped_transaction_is_reported_as_omitted)
{
    reset();
    for (uint32_t step = 0; step < STEPS; step++) log_step(0, step, 0);
    EXPECT_TEXT(align("111"), "111");
    for (uint32_t i = 0; i < SHARDS; i++) EXPECT_FALSE(steps.logs[i].is_moved);
    EXPECT_TEXT(align("211"), "111");
    EXPECT_TRUE(steps.logs[0].is_moved);
    EXPECT_FALSE(steps.logs[0].omits_transaction);
    reset();
}

TEST(commit_steps, a_time_reaches_a_late_prepare_unless_another_write_precedes_it)
{
    for (uint32_t writes = 0; writes < 2; writes++) {
        reset();
        steps.logs[1].limit = 1;
        if (writes > 0)
            log_effect(1, &(struct effect){.kind = EFFECT_DELETE, .key = slice_text("k")}, false);
        for (uint32_t step = 0; step <= DECIDE; step++) log_step(0, step, 0);
        EXPECT_TEXT(align("101"), writes == 0 ? "111" : "001");
    }
    reset();
}

TEST(commit_steps, a_decision_counts_from_its_first_put)
{
    reset();
    for (uint32_t step = 0; step < FORGET; step++) log_step(0, step, 0);
    log_step(0, DECIDE, 0);
    EXPECT_TEXT(align("122"), "122");
    reset();
}

TEST(commit_steps, a_missing_decision_is_an_abort_only_where_the_log_is_known)
{
    reset();
    log_step(0, PREPARE_1, 0);
    adds_change = true;
    log_step(0, RESOLVE_1, 0);
    log_step(0, PREPARE_2, 0);
    EXPECT_TEXT(align("020"), "020");
    steps.logs[0].end_ms = NOW_MS;
    EXPECT_TEXT(align("020"), "010");
    steps.logs[0].begin_ms = NOW_MS;
    EXPECT_TEXT(align("020"), "rejected");
    reset();
}

TEST(commit_steps, a_resolution_without_changes_needs_no_decision)
{
    enum { ALONE, BEFORE_ANOTHER_WRITE, TIMED };
    for (uint32_t kind = ALONE; kind <= TIMED; kind++) {
        reset();
        prepared_key = "other";
        log_step(0, PREPARE_1, 0);
        adds_change = kind != ALONE;
        decided_ms = kind == TIMED ? NOW_MS : 0;
        log_step(0, RESOLVE_1, 0);
        steps.logs[0].end_ms = NOW_MS;
        EXPECT_TEXT(align("020"), kind == TIMED ? "010" : "020");
    }
    reset();
}
