/* Backpressure while hint files wait for a slow disk. */
#include "storage/store_inner.h"
#include "storage/store_memory.h"
#include "tests/node/trio.h"

#define BUFFER_SIZE (2u * MIB) /* The log buffer of a node with 64 MiB. */
#define KEYS 50u
#define WRITES_MAX 200u /* Their keys take 10 MB. */

static struct trio trio;

static struct store *store_of(int at)
{
    return trio.members[at].core->shard->store;
}

/* Node @at waits for the write of a hint file. Stalling its disk would stop the log too. */
static void open_with_stalled_sealing(int at)
{
    trio_open(&trio);
    trio.members[at].config.memory_size = 64 * MIB;
    EXPECT_EQ(store_of(at)->seal.state, STORE_SEAL_IDLE);
    store_of(at)->seal.state = STORE_SEAL_HINT;
    trio_run(&trio, 100);
    EXPECT_EQ(trio.members[at].core->shard->memory.log_buffer_size, BUFFER_SIZE);
}

static bool is_acknowledged(void)
{
    for (int i = 0; i < 100; i++) {
        trio_run(&trio, 10);
        const char *reply = heard(&trio, 0);
        if (reply[0] == 0) continue;
        EXPECT_TEXT(reply, "+OK\r\n");
        return true;
    }
    return false;
}

/* Overwrites long keys until a write waits. Returns the number of acknowledged writes. */
static uint32_t write_until_delayed(void)
{
    struct buf line = {0};
    uint32_t count = 0;
    buf_printf(&line, "MSET");
    for (uint32_t i = 0; i < KEYS; i++) buf_printf(&line, " %02u%0998u v", i, i);
    buf_printf(&line, "\r\n");
    for (; count < WRITES_MAX; count++) {
        say_bytes(&trio, 0, line.data, line.size);
        if (!is_acknowledged()) break;
    }
    buf_close(&line);
    return count;
}

TEST(hint_backlog, a_leader_delays_writes_until_its_hint_files_are_written)
{
    open_with_stalled_sealing(0);
    EXPECT_LT(write_until_delayed(), WRITES_MAX);
    assert_in_range(store_hint_backlog_size(store_of(0)), BUFFER_SIZE, BUFFER_SIZE + 2 * MIB);
    store_of(0)->seal.is_refused = true; /* On a full disk, deletes must not wait. */
    EXPECT_EQ(store_hint_backlog_size(store_of(0)), 0);
    store_of(0)->seal.is_refused = false;
    store_of(0)->seal.state = STORE_SEAL_IDLE;
    EXPECT_TRUE(is_acknowledged());
    trio_run(&trio, 200);
    EXPECT_EQ(store_hint_backlog_size(store_of(0)), 0);
    trio_close(&trio);
}

TEST(hint_backlog, a_follower_drops_entries_and_catches_up_later)
{
    open_with_stalled_sealing(2);
    EXPECT_EQ(write_until_delayed(), WRITES_MAX);
    const uint64_t index = store_applied_index(store_of(0));
    assert_in_range(store_hint_backlog_size(store_of(2)), 2 * BUFFER_SIZE,
                    2 * BUFFER_SIZE + 2 * MIB);
    store_of(2)->seal.state = STORE_SEAL_IDLE;
    for (int i = 0; i < 200 && store_applied_index(store_of(2)) < index; i++) trio_run(&trio, 50);
    EXPECT_TRUE(store_applied_index(store_of(2)) >= index);
    trio_close(&trio);
}
