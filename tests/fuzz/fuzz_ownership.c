/* fuzz_ownership.c - any bytes as the record of a shard's slots. */
#include "node/engine/slots/ownership_record.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A successor of a valid record is valid, and never lowers the revisions of a slot. */
static void check_successor(const struct ownership_state *before)
{
    struct ownership_state next;
    struct ownership_state decoded;
    struct ownership_record record = before->record;
    struct buf key = {0};
    record.slots[before->version % (SLOT_COUNT / 64)] ^= before->version;
    ownership_state_next(before, &record, 1000, &next);
    ownership_state_encode(&next, &key);
    CHECK(key.size <= KEY_SIZE_MAX);
    CHECK(ownership_state_decode(buf_slice(&key), 0, 0, &decoded));
    CHECK(ownership_is_release_key(buf_slice(&key)) == next.is_release);
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot += 61) {
        const struct ownership_segment *segment = ownership_state_segment(&decoded, slot);
        CHECK(segment->first <= slot);
        CHECK(segment->revision_offset >= ownership_state_segment(before, slot)->revision_offset);
    }
    ownership_state_close(&next);
    ownership_state_close(&decoded);
    buf_close(&key);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ownership_state state;
    struct buf key = {0};
    if (!ownership_state_decode(slice_of(data, size), 0, 0, &state)) {
        CHECK(state.slot_count == 0);
    } else if (size > 0) {
        ownership_state_encode(&state, &key);
        CHECK(slice_equal(buf_slice(&key), slice_of(data, size)));
        check_successor(&state);
    }
    ownership_state_close(&state);
    buf_close(&key);
    return 0;
}
