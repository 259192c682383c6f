/* fuzz_eviction.c - any bytes as a TOUCHES or ACCESSES frame, the history of a migration, a report of usage, as
 * stored eviction settings, and as the values of CONFIG SET. */
#include "node/engine/cluster_options.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_budget.h"
#include "node/engine/touches_history.h"
#include "node/sharding/control/control_budget.h"
#include "node/sharding/control/control_inner.h"
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void receive_usage(struct core *core, struct slice report)
{
    static struct shard_map map;
    struct shard *shard = core->shard;
    core->sharding->map = &map;
    ownership_budget_of(shard)->poll_ms = 1;
    CHECK(control_budget_receive(core, (struct bus_address){2, 1}, CONTROL_BUDGET, report));
    core->sharding->map = NULL;

    static struct control_root root = {.usage_round = UINT64_MAX};
    struct control *own = core->sharding->control;
    struct reader reader = reader_of(report);
    core->sharding->control = &(struct control){.root = &root};
    root.usage[1].round = 0;
    control_usage_receive(core, 1, &reader);
    CHECK(root.usage[1].flush_spare_size <= INT64_MAX);
    core->sharding->control = own;

    ownership_budget_note(shard, 0, MIB, (struct ownership_usage){.slot_count = 1});
    const uint64_t limit = ownership_budget_limit(shard, 0,
                                                  (struct budget){BUDGET_ALLKEYS_LRU, MIB});
    CHECK(limit > 0);
    CHECK(limit <= MIB);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* One node serves all inputs, because starting it takes far longer than an input does. */
    static struct fixture fixture;
    const struct slice input = slice_of(data, size);
    if (fixture.core == NULL) {
        fixture_open_sized(&fixture, MIB);
        CHECK(fixture_say(&fixture, "KV.BUDGET 0 POLICY allkeys-lru")[0] == '+');
        CHECK(fixture_say(&fixture, "KV.BUDGET 1 POLICY allkeys-lfu")[0] == '+');
        ownership_put(fixture.core->shard, 2, &(struct ownership_record){.released_to = 1});
        fixture_run(&fixture, 10);
    }
    struct shard *shard = fixture.core->shard;
    const enum err err = touches_receive(shard, input);
    CHECK(err == OK || err == ERR_CORRUPT);
    if (err == OK) CHECK(size % TOUCHES_REPORT_SIZE == 0);
    const enum err idle_err = idle_receive(shard, 2, input);
    CHECK(idle_err == OK || idle_err == ERR_CORRUPT);
    touches_import(shard, input);
    receive_usage(fixture.core, input);
    fixture_run(&fixture, 1);

    const struct budget quota = budget_decode(input);
    CHECK(quota.policy < BUDGET_POLICIES);
    CHECK(quota.size_max <= BUDGET_SIZE_MAX);

    struct cluster_committed values = {0};
    const bool is_size = cluster_options_parse(cluster_options_find(slice_text("maxmemory")), input,
                                               &values);
    const bool is_policy = cluster_options_parse(
        cluster_options_find(slice_text("maxmemory-policy")), input, &values);
    if (is_size) CHECK(!is_policy);
    return 0;
}
