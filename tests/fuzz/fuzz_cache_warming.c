/* fuzz_cache_warming.c - any bytes as a HOT_KEYS or PRELOADING frame. */
#include "node/engine/shard.h"
#include "node/replication/cache_warming.h"
#include "storage/store_cache.h"
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* One node serves all inputs, because starting it takes far longer than an input does. */
    static struct fixture fixture;
    if (fixture.core == NULL) {
        fixture_open_sized(&fixture, MIB);
        CHECK(fixture_say(&fixture, "EVAL \"for i = 1, 127 do redis.call('set', string.char(i), "
                                    "string.rep('v', i * i)) end return 1\" 0")[0] == ':');
        fixture_restart(&fixture);
    }
    struct shard *shard = fixture.core->shard;
    struct wire_frame frame = {.type = WIRE_PRELOADING, .from = 2, .body = slice_of(data, size)};
    CHECK(cache_warming_receive(shard, &frame) == (size == 4 ? OK : ERR_CORRUPT));
    frame.type = WIRE_HOT_KEYS;
    const bool is_valid = size > 0 && size % 8 == 0 && size / 8 <= VALUE_CACHE_REPORTS_MAX;
    CHECK(cache_warming_receive(shard, &frame) == (is_valid ? OK : ERR_CORRUPT));

    /* A fuzzer cannot guess a hash, so the first byte also names a key. */
    if (size > 0) {
        uint8_t id[8];
        put_u64(id, store_cache_key_id(shard->store, 0, slice_of(data, 1)));
        frame.body = slice_of(id, sizeof id);
        CHECK(cache_warming_receive(shard, &frame) == OK);
        if (data[0] == 0) value_cache_clear(store_cache(shard->store));
    }
    for (uint32_t i = 0; i < 1000 && store_cache_stats(shard->store).backlog_count > 0; i++)
        fixture_run(&fixture, 1);
    CHECK(store_cache_stats(shard->store).backlog_count == 0);
    value_cache_check(store_cache(shard->store));
    return 0;
}
