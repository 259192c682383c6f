/* fuzz_cluster_slots.c - feeds kvbench a reply to CLUSTER SLOTS. If it is accepted, every slot has a master. */
#include "storage/base/check.h"
#include "tests/bench/bench_cluster.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bench_options options = {.targets = {{.host = "seed"}}, .target_count = 1};
    struct resp_reply reply = {0};
    uint8_t masters[SLOT_COUNT];
    if (resp_read(&reply, slice_of(data, size)) == RESP_OK &&
        bench_cluster_parse(&reply, &options, masters) == NULL) {
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            CHECK(masters[slot] < options.target_count);
            CHECK(options.targets[masters[slot]].host[0] != 0);
        }
    }
    resp_reply_close(&reply);
    return 0;
}
