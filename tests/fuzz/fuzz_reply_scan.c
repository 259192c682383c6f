/* fuzz_reply_scan.c - the replies of upstream sessions. The scanner must agree with resp_skip() however the bytes are
 * cut, and merging any reply must give a well-formed one. */
#include <stddef.h>

#include "node/runtime/reply_scan.h"
#include "node/sharding/router/merge.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum resp_status scan_in_pieces(struct slice bytes, uint64_t step, uint64_t *end)
{
    struct reply_scan scan = {0};
    enum resp_status status = RESP_MORE;
    for (*end = 0; *end < bytes.size && status == RESP_MORE;) {
        uint64_t size = bytes.size - *end < step ? bytes.size - *end : step;
        status = reply_scan(&scan, slice_of(bytes.data + *end, size), &size);
        *end += size;
    }
    return status;
}

static void check_merge(enum merge_kind kind, struct slice reply)
{
    struct merge merge = {.kind = kind};
    struct buf out = {0};
    uint64_t size = 0;
    merge_want(&merge, (struct slot_range){.first = 100, .last = SLOT_COUNT - 1});
    merge_add(&merge, reply);
    CHECK(merge.missing_count ==
          coverage_count(merge.missing[0], (struct slot_range){.last = SLOT_COUNT - 1}));
    merge_reply(&merge, 2, &out);
    CHECK(scan_in_pieces(buf_slice(&out), UINT64_MAX, &size) == RESP_OK);
    CHECK(size == out.size);
    merge_reset(&merge);
    buf_close(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t whole = 0;
    uint64_t cut = 0;
    uint64_t expected = 0;
    if (size < 2) return 0;
    const struct slice bytes = slice_of(data + 1, size - 1);
    const enum resp_status status = scan_in_pieces(bytes, UINT64_MAX, &whole);
    CHECK(scan_in_pieces(bytes, 1u + data[0] / 16, &cut) == status);
    if (resp_skip(bytes, &expected) == RESP_OK) {
        CHECK(status == RESP_OK);
        CHECK(whole == expected);
    }
    if (reply_count_strings(bytes) > 0) CHECK(bytes.data[0] == RESP_BULK);
    if (status != RESP_OK) return 0;
    CHECK(whole == cut);
    check_merge(MERGE_SCAN + data[0] % MERGE_SYNC, slice_of(bytes.data, whole));
    return 0;
}
