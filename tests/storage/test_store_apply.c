/* Tests of storage/store_apply.c: entries that change one key many times. */
#include "tests/storage/store_model.h"

#include "storage/store_inner.h"

#define HOT_KEYS 6u /* Two names in three spaces. */

static struct model model;

/* Appends an entry and returns the size of its effects. Unless @is_linked, their previous revisions are arbitrary. */
static uint64_t append_entry(bool is_linked)
{
    static const uint8_t kinds[] = {EFFECT_PUT, EFFECT_PUT, EFFECT_PUT, EFFECT_DELETE,
                                    EFFECT_EXPIRE_AT};
    struct prng *prng = &model.prng;
    const uint32_t count = 1 + (uint32_t)prng_below(prng, 150);
    uint64_t previous[MODEL_KEYS] = {0};
    struct buf body = {0};
    buf_u32(&body, count);
    buf_u32(&body, 0);
    for (uint32_t i = 0; i < count; i++) {
        char name[400];
        const uint64_t value[16] = {prng_next(prng)};
        const uint32_t number = (uint32_t)prng_below(prng, i % 3 == 0 ? MODEL_KEYS : HOT_KEYS);
        model_key_name(number, name);
        struct effect effect = {.kind = kinds[prng_below(prng, sizeof kinds)],
                                .previous_revision = is_linked ? previous[number]
                                                               : prng_below(prng, i + 3),
                                .key = slice_text(name)};
        if (effect.kind != EFFECT_DELETE) effect.expiry_ms = 1000 * prng_below(prng, 3);
        if (effect.kind == EFFECT_PUT)
            effect.value = slice_of(value, prng_below(prng, sizeof value));
        some_place(&effect, number, prng_next(prng));
        effect_encode(&effect, &body);
        previous[number] = effect.kind == EFFECT_DELETE ? 0 : i + 1;
    }
    model_add(&model, RECORD_COMMAND, buf_slice(&body));
    store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
    const uint64_t size = body.size - EFFECT_BODY_HEADER_SIZE;
    buf_close(&body);
    return size;
}

static void apply_all(void)
{
    model_settle(&model);
    model_idle(&model);
    model_compare(&model);
}

static uint64_t accounted_size(void)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < model.store->catalog.count; i++)
        size += model.store->catalog.files[i]->told;
    return size;
}

static void run(bool is_linked)
{
    uint64_t size = 0;
    model_init(&model, 1);
    model.config.retention_size = 100 * MODEL_SEGMENT_SIZE; /* No compaction. */
    model_bootstrap(&model);
    for (uint32_t i = 0; i < 100; i++) {
        size += append_entry(is_linked);
        apply_all();
    }
    EXPECT_EQ(accounted_size(), size);
    EXPECT_LT(50, store_base(model.store).index);

    /* Startup applies every effect of the hints. */
    const uint64_t hash = spaces_hash(&model.store->spaces);
    model_restart(&model);
    apply_all();
    EXPECT_EQ(spaces_hash(&model.store->spaces), hash);
    EXPECT_EQ(accounted_size(), size);
    store_close(model.store);
    model_close(&model);
}

TEST(store_apply, skipping_superseded_puts_gives_the_same_keys_hash_and_hints)
{
    run(true);
}

TEST(store_apply, a_wrong_previous_revision_skips_no_other_key)
{
    run(false);
}
