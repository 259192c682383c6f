/* An exemption must excuse what the manual permits, and nothing else. */
#include "tests/sim/mixed/mixed_exemption.h"

#include "tests/sim/mixed/mixed_inner.h"
#include "tests/test.h"

#define NOW_MS 10000u

/* Returns true if a write to @database, committed @age_ms ago, excuses a delay of @text in database 1. The command
 * is in lower case, so that mixed_search_vary() does not replace it. */
static bool is_delay_excused(const char *text, uint32_t database, uint64_t age_ms)
{
    static struct sim sim;
    sim.now = NOW_MS * SIM_MS;
    sim.options.shards = true;
    struct mixed mixed = {.sim = &sim};
    struct mixed_part part = {.database = 1};
    mixed_form_expand(&mixed, &part, text, 0);

    const struct mixed_op waiter = {
        .parts = &part, .part_count = 1, .database = part.database, .keys = part.keys};
    const struct mixed_op writer = {.keys = UINT64_C(1) << database * MIXED_NAMES,
                                    .committed_ms = NOW_MS - age_ms};
    const struct mixed_op *ops[] = {&writer};
    buf_append(&mixed.ops, ops, sizeof ops);

    const bool is_excused = MIXED_IS_EXEMPT(&mixed, ANOMALY_DELAY, .op = &waiter);
    buf_close(&mixed.ops);
    buf_close(&part.args);
    return is_excused;
}

TEST(mixed_exemption, a_database_lock_may_wait_only_while_its_queue_moves)
{
    static const char *const texts[] = {"kv.range a z",        "ft.search docs *",
                                        "ft.aggregate docs *", "ft.tagvals docs tag",
                                        "ft.hybrid docs",      "ft.dropindex spare DD"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_true(is_delay_excused(texts[i], 1, MIXED_WAIT_MS));
        assert_false(is_delay_excused(texts[i], 1, MIXED_WAIT_MS + 1));
        assert_false(is_delay_excused(texts[i], 0, 0));
    }
}

TEST(mixed_exemption, a_change_of_a_definition_may_not_wait_for_writes)
{
    assert_false(is_delay_excused("ft.dropindex spare", 1, 0));
    assert_false(is_delay_excused("ft.aliasadd added docs", 1, 0));
}
