/* countpipe - one node whose instructions `tests/bench/commands growth` counts with callgrind.
 *
 * The disk is in memory, and the clock advances only while the node waits for it, so every run does the same. Each
 * message on standard input is a pipeline after three u32 fields: its size, the milliseconds to idle afterwards, and
 * whether to count. The replies go to standard output. A counted pipeline leaves a profile, which includes garbage
 * collection, and whose name is the number of logged bytes. */
#include <inttypes.h>
#include <stdio.h>
#include <valgrind/callgrind.h>

#include "node/engine/gc/gc_turn.h"
#include "tests/node/core_fixture.h"

#define LAST_REPLY "end-of-pipeline\r\n"
#define IDLE_STEP_MS 10u
#define TURNS_MAX 1000000u /* For one pipeline. */

static struct fixture node;

static bool has_replied(const struct buf *out)
{
    const struct slice last = slice_text(LAST_REPLY);
    return out->size >= last.size &&
           slice_equal(slice_of(out->data + out->size - last.size, last.size), last);
}

static void turn(bool is_counted)
{
    if (is_counted) CALLGRIND_TOGGLE_COLLECT;
    core_turn(node.core, node.now_ms, node.wall_ms);
    if (is_counted) CALLGRIND_TOGGLE_COLLECT;
}

static void run(const struct buf *out, uint64_t until_ms, bool is_counted)
{
    for (uint32_t turns = 0;; turns++) {
        CHECK(turns < TURNS_MAX);
        turn(is_counted);
        if (sim_disk_step(&node.disk) || core_deadline(node.core) <= node.now_ms) continue;
        const struct shard *shard = node.core->shard;
        const bool is_collected = gc_deadline(shard) == UINT64_MAX ||
                                  shard->gc.seen_index == store_applied_index(shard->store);
        if (has_replied(out) && is_collected && node.now_ms >= until_ms) return;
        const uint64_t step_ms = node.now_ms < until_ms ? IDLE_STEP_MS : 1;
        node.now_ms += step_ms;
        node.wall_ms += step_ms;
    }
}

static uint64_t logged_size(void)
{
    return store_stats(node.core->shard->store).bytes_written;
}

int main(void)
{
    uint8_t header[12];
    struct buf request = {0};
    fixture_open(&node);
    struct fixture_client *client = fixture_client(&node, 0);

    while (fread(header, sizeof header, 1, stdin) == 1) {
        const uint32_t size = get_u32(header);
        const bool is_counted = get_u32(header + 8) != 0;
        const uint64_t logged_before = logged_size();
        request.size = client->out.size = 0;
        CHECK(fread(buf_extend(&request, size), size, 1, stdin) == 1);
        core_client_bytes(node.core, client->session, request.data, size);
        run(&client->out, node.now_ms + get_u32(header + 4), is_counted);

        char name[24];
        (void)snprintf(name, sizeof name, "%" PRIu64, logged_size() - logged_before);
        if (is_counted) CALLGRIND_DUMP_STATS_AT(name);
        CHECK(fwrite(client->out.data, client->out.size, 1, stdout) == 1);
        CHECK(fflush(stdout) == 0);
    }

    buf_close(&request);
    fixture_close(&node);
    return 0;
}
