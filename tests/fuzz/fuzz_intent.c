/* fuzz_intent.c - any bytes as an intent record, and as the key of an intent or a decision. */
#include "storage/base/check.h"
#include "storage/intent_parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A leader resolves a decoded intent without further checks. */
static void check_resolvable(const struct intent *intent)
{
    struct effect effect;
    CHECK(intent->prewrite.database < SPACE_DATABASES);
    for (struct reader locks = reader_of(intent->locks); locks.at != locks.end;) {
        CHECK(reader_u8(&locks) < SPACE_DATABASES);
        CHECK(reader_sized(&locks).size > 0);
    }
    for (uint64_t at = 0, size = 0; at < intent->effects.size; at += size) {
        const struct slice rest = slice_of(intent->effects.data + at, intent->effects.size - at);
        CHECK(effect_decode_trusted(rest, &effect, &size) == OK);
        CHECK(effect.kind <= EFFECT_EXPIRE_AT);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of(data, size);
    struct buf bytes = {0};
    struct intent intent;
    struct intent_id id;
    if (intent_decode(input, &intent)) {
        check_resolvable(&intent);
        intent_encode(&intent, &bytes);
        CHECK(slice_equal(buf_slice(&bytes), input));
    }
    if (intent_is_record(space_of_elements(0), input, &id))
        CHECK(slice_equal(intent_key(&bytes, ELEMENT_INTENT, &id), input));
    if (intent_is_decision(RESERVED_SPACE, input, &id))
        CHECK(slice_equal(intent_decision_key(&bytes, &id), input));
    struct slice key;
    if (intent_is_lock(input, &key) && key.size <= ELEMENT_NAME_SIZE_MAX) {
        const struct prewrite locks = intent_key_locks(0);
        CHECK(slice_equal(prewrite_lock_key(&bytes, &locks.id, data[ELEMENT_PREFIX_SIZE], key),
                          input));
    }
    buf_close(&bytes);
    return 0;
}
