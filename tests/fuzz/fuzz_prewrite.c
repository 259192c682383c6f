/* fuzz_prewrite.c - any bytes as the commit record of a large transaction, and as its write set. */
#include "storage/base/check.h"
#include "storage/prewrite.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct prewrite prewrite;
    uint8_t bytes[PREWRITE_RECORD_SIZE];
    const struct slice record = slice_of(data, size < sizeof bytes ? size : sizeof bytes);
    if (prewrite_decode(record, &prewrite)) {
        CHECK(prewrite.database < SPACE_DATABASES);
        CHECK(slice_equal(prewrite_encode(&prewrite, bytes), record));
    }
    /* The roll forward reads ahead by the size in a header, and then encodes the effect again. */
    struct effect effect;
    struct buf encoded = {0};
    uint64_t taken = 0;
    for (uint64_t at = 0;
         at < size && effect_decode_trusted(slice_of(data + at, size - at), &effect, &taken) == OK;
         at += taken) {
        CHECK(effect_size_in(data + at) == taken);
        if (effect.kind > EFFECT_EXPIRE_AT) break;
        effect.flags |= EFFECT_FLAG_ROLLED;
        effect_encode(&effect, &encoded);
        CHECK(encoded.size == at + taken);
    }
    buf_close(&encoded);
    return 0;
}
