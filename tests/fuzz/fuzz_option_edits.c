/* fuzz_option_edits.c - any bytes as the file of configured options, and as its body. */
#include "node/metadata/bootstrap/sealed.h"
#include "node/sharding/global/option_edits.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void decode(struct slice bytes)
{
    struct cluster_configured configured = {0};
    const enum err err = option_edits_decode(bytes, &configured);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        CHECK(memchr(configured.values[at].text, 0, CLUSTER_OPTIONS_TEXT_SIZE) != NULL);
        if (err != OK) CHECK(configured.values[at].text[0] == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf file = {0};
    decode(slice_of(data, size));
    sealed_begin(&file, get_u64((const uint8_t *)"kOptions"), 1);
    buf_append(&file, data, size);
    sealed_end(&file);
    decode(buf_slice(&file));
    buf_close(&file);
    return 0;
}
