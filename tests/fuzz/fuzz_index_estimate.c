/* fuzz_index_estimate.c - any bytes as a request or a report. What is accepted encodes to the same bytes. */
#include "node/commands/index_estimate.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice bytes = slice_of(data, size);
    struct index_estimate_request request;
    struct index_estimate_report report;
    struct buf again = {0};
    if (index_estimate_decode_request(bytes, &request)) {
        index_estimate_encode_request(&request, &again);
        CHECK(slice_equal(buf_slice(&again), bytes));
    }

    again.size = 0;
    if (index_estimate_decode_report(bytes, &report)) {
        index_estimate_encode_report(&report, &again);
        CHECK(slice_equal(buf_slice(&again), bytes));
    }
    buf_close(&again);
    return 0;
}
