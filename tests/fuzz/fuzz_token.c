/* fuzz_token.c - revision tokens. One that is accepted has an owner for each slot, and survives encoding. */
#include <stddef.h>

#include "node/pubsub/feeds/token.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct token token;
    struct token again;
    struct buf text = {0};
    if (token_decode(slice_of(data, size), &token)) {
        CHECK(token_is_complete(&token));
        CHECK(token_owner(&token, SLOT_COUNT - 1) < SHARDS_MAX);
        token_encode(&token, &text);
        CHECK(token_decode(buf_slice(&text), &again));
        CHECK(slice_equal(buf_slice(&token.runs), buf_slice(&again.runs)));
        CHECK(memcmp(token.revisions, again.revisions, sizeof token.revisions) == 0);
        token_close(&again);
    }
    token_close(&token);
    buf_close(&text);
    return 0;
}
