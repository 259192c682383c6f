/* fuzz_prefetch.c - arbitrary input behind a command that waits for the disk. Prefetching for it must change nothing,
 * and must release all values when the client leaves. */
#include "tests/node/core_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Leaves keys of each layout on the disk. */
static void fill(struct fixture *fixture)
{
    static const char *const commands[] = {
        "SET first", "SET k",      "HSET e f",         "HSET h a",    "HSET h b",
        "RPUSH l",   "RPUSH l",    "SADD s",           "SADD s",      "ZADD z 1",
        "ZADD z 2",  "XADD x * f", "SETRANGE c 40000", "SETRANGE c 0"};
    struct buf lines = {0};
    for (uint32_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        buf_printf(&lines, "%s %0600u\n", commands[i], i);
    CHECK(strchr(fixture_ask(fixture, 0, lines.data, lines.size), '+') != NULL);
    buf_close(&lines);
    fixture_restart(fixture);
    fixture->disk.cold_percent = 100;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fixture fixture;
    fixture_open_sized(&fixture, 64 * KIB);
    fill(&fixture);
    const struct shard *shard = fixture.core->shard;
    fixture.disk.read_delay = 1000;
    CHECK(fixture_say(&fixture, "GET first")[0] == 0);
    const uint64_t change_count = shard->batches.change_count;

    CHECK(fixture_ask(&fixture, 0, data, size)[0] == 0);
    CHECK(shard->batches.change_count == change_count);
    core_client_closed(fixture.core, fixture.clients[0].session);
    fixture.disk.read_delay = 0;
    fixture_run(&fixture, 20);
    CHECK(shard->fetches.size == 0);
    fixture_close(&fixture);
    return 0;
}
