/* fuzz_floor.c - a shard's reply to a validated read. An accepted floor survives encoding, and each accepted result
 * lies within the input. */
#include <stddef.h>

#include "node/runtime/reply_scan.h"
#include "node/transactions/validation/floor.h"
#include "node/transactions/validation/validated_keys.h"
#include "storage/base/check.h"
#include "node/transactions/validation/validated_search.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A plan can be added to itself, and keeps its definition. */
static void add_plans(struct slice plan)
{
    struct buf sum = {0};
    if (validated_search_add_plan(&sum, plan)) {
        CHECK(validated_search_add_plan(&sum, plan));
        CHECK(!validated_search_add_plan(&sum, slice_of(plan.data, plan.size / 2)));
        CHECK(slice_equal(validated_search_definition(buf_slice(&sum)),
                          validated_search_definition(plan)));
    }
    buf_close(&sum);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct floor_reply reply;
    struct floor again;
    struct validated_keys_result result;
    struct buf encoded = {0};
    if (!floor_decode_reply(slice_of(data, size), &reply)) return 0;

    floor_put(&reply.floor, &encoded);
    struct reader reader = reader_of(buf_slice(&encoded));
    CHECK(floor_decode(reply_read_string(&reader, RESP_BULK), &again));
    CHECK(memcmp(&again, &reply.floor, sizeof again) == 0);
    buf_close(&encoded);

    uint64_t work_ns = 0;
    struct slice plan;
    if (validated_search_decode(reply.body, &work_ns, &plan)) add_plans(plan);
    CHECK(validated_search_timer_of(reply.body).timeout_ms <= INT64_MAX);

    reader = reader_of(reply.body);
    reader = reader_of(reply_read_string(&reader, RESP_BULK));
    while (validated_keys_next(&reader, &result))
        CHECK(result.reply.data + result.reply.size <= data + size);
    return 0;
}
