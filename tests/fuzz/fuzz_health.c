/* fuzz_health.c - a sequence of health reports. Each accepted one survives encoding, and any set can be judged. */
#include <stddef.h>

#include "node/monitoring/health_judge.h"
#include "storage/base/check.h"

#define AT_LINK_COUNT 3u /* Unknown causes before it are not preserved. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct health_report reports[PEERS_MAX + 1];
    struct health_evidence evidence = {.failing = 2};
    struct health_state state = {0};
    if (size == 0) return 0;

    struct reader reader = reader_of(slice_of(data, size));
    for (uint32_t i = 0; i <= PEERS_MAX && health_report_decode(&reader, &reports[i]); i++) {
        struct buf bytes = {0};
        health_report_encode(&reports[i], &bytes);
        CHECK(memcmp(bytes.data + AT_LINK_COUNT, data + AT_LINK_COUNT,
                     bytes.size - AT_LINK_COUNT) == 0);
        data += bytes.size;
        buf_close(&bytes);

        reports[i].node = i + 1;
        evidence.reports[evidence.count++] = &reports[i];
        evidence.failing |= health_judge_unanswered(&evidence, &state.verdict);
        health_judge_advance(&state, &evidence);
        CHECK((state.verdict.level >= HEALTH_IMPAIRED) == (state.verdict.cause != HEALTH_NO_CAUSE));
    }
    return 0;
}
