#include "tests/test.h"

#include "node/server/host/host_congestion.h"
#include "node/server/host/host_flows.h"
#include "node/server/host/host_lanes.h"

#define OP_COUNT 200u

static uv_loop_t loop;
static struct host_lanes shards[2];
static struct disk_op ops[OP_COUNT];
static uint32_t op_count, done_count;
static sem_t held;
static _Atomic uint32_t request_count, overlap_count;

/* An operation with an owner hangs until the test ends. A write makes one slow request, and the offset of a
 * read is its latency in ms. */
static enum err run_op(void *context, struct disk_op *op)
{
    (void)context;
    if (op->kind == DISK_WRITE) {
        op->size = host_scheduler_begin_request(op->size);
        if (++request_count > 1) overlap_count++;
        uv_sleep(2);
    }
    if (op->kind == DISK_READ && op->offset > 0) {
        (void)host_scheduler_begin_request(op->size);
        uv_sleep((unsigned)op->offset);
        host_scheduler_end_request();
    }
    if (op->owner != NULL) (void)sem_wait(&held);
    if (op->kind == DISK_WRITE) {
        request_count--;
        host_scheduler_end_request();
    }
    return OK;
}

static void count_done(struct disk_op *op)
{
    (void)op;
    done_count++;
}

static void start(void)
{
    op_count = done_count = 0;
    overlap_count = 0;
    EXPECT_EQ(sem_init(&held, 0, 0), 0);
    EXPECT_EQ(uv_loop_init(&loop), 0);
    for (uint32_t i = 0; i < 2; i++) EXPECT_TRUE(host_lanes_start(&shards[i], &loop, run_op, NULL));
}

static void stop(void)
{
    for (uint32_t i = 0; i < op_count; i++) EXPECT_EQ(sem_post(&held), 0);
    for (uint32_t i = 0; i < 2; i++) host_lanes_stop(&shards[i]);
    EXPECT_EQ(done_count, op_count);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT_EQ(uv_loop_close(&loop), 0);
}

static struct disk_op *submit(uint32_t shard, struct disk_op op)
{
    op.lane = op.kind == DISK_READ ? DISK_LANE_READ : DISK_LANE_BULK;
    op.done = count_done;
    ops[op_count] = op;
    host_lanes_submit(&shards[shard], &ops[op_count]);
    return &ops[op_count++];
}

/* Submits 50 hanging reads to the two shards, and returns how many have begun. */
static uint64_t begin_reads(uint64_t size, bool is_background)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < 50; i++) {
        const struct disk_op op = {
            .kind = DISK_READ, .size = size, .flow.is_background = is_background, .owner = &held};
        count += !host_lanes_is_queued(&shards[i % 2], submit(i % 2, op));
    }
    return count;
}

TEST(host_scheduler, all_shards_share_one_bound)
{
    start();
    EXPECT_EQ(begin_reads(100, false), HOST_SCHEDULER_READERS_MAX);
    EXPECT_EQ(host_scheduler_stats()->queued_count, 50 - HOST_SCHEDULER_READERS_MAX);
    stop();
}

TEST(host_scheduler, a_loop_that_takes_its_reads_late_narrows_the_window)
{
    const struct disk_op read = {.kind = DISK_READ, .size = 100, .offset = 1};
    start();
    /* The first reads measure the baseline, for which the window is minimal too. */
    for (uint32_t i = 0; i < 20; i++) host_lanes_wait(&shards[0], submit(0, read));

    for (uint32_t i = 0; host_scheduler_stats()->window != HOST_CONGESTION_WINDOW_MIN; i++) {
        EXPECT_LT(i, 20);
        const struct disk_op *op = submit(0, read);
        uv_sleep(50);
        host_lanes_wait(&shards[0], op);
    }
    stop();
}

TEST(host_scheduler, larger_reads_fill_the_window_sooner_and_the_probe_passes_them)
{
    start();
    EXPECT_EQ(begin_reads(7 * HOST_CONGESTION_UNIT_SIZE, false), HOST_CONGESTION_WINDOW_MAX / 8);
    host_lanes_wait(&shards[0], submit(0, (struct disk_op){.kind = DISK_READ, .is_probe = true}));
    EXPECT_EQ(done_count, 1);
    stop();
}

TEST(host_scheduler, long_background_and_hung_reads_delay_no_short_one)
{
    start();
    EXPECT_EQ(begin_reads(8 * MIB, false), 4);
    EXPECT_EQ(begin_reads(100, true), 4);
    (void)submit(0, (struct disk_op){.kind = DISK_READ, .size = 100, .owner = &held});
    for (uint32_t i = 0; i < 50; i++)
        host_lanes_wait(&shards[0], submit(0, (struct disk_op){.kind = DISK_READ, .size = 100}));
    EXPECT_EQ(done_count, 50);
    stop();
}

TEST(host_scheduler, bulk_requests_of_all_shards_take_turns_beside_the_log)
{
    start();
    for (uint32_t i = 0; i < 20; i++) {
        struct disk_op *pair[2];
        host_scheduler_note_log_write(4096, 1000);
        for (uint32_t k = 0; k < 2; k++)
            pair[k] = submit(k, (struct disk_op){.kind = DISK_WRITE, .size = MIB});
        for (uint32_t k = 0; k < 2; k++) host_lanes_wait(&shards[k], pair[k]);
    }
    EXPECT_EQ(ops[0].size, HOST_CONGESTION_PIECE_SIZE);
    EXPECT_LT(overlap_count, 5); /* A thread that gets no CPU for long loses its turn. */

    /* So does one that hangs. */
    (void)submit(0, (struct disk_op){.kind = DISK_WRITE, .size = MIB, .owner = &held});
    for (uint32_t i = 0; i < 10000 && request_count == 0; i++) uv_sleep(1);
    host_lanes_wait(&shards[1], submit(1, (struct disk_op){.kind = DISK_WRITE, .size = MIB}));
    EXPECT_EQ(request_count, 1);
    stop();
}

TEST(host_flows, flows_take_turns_and_keep_their_order)
{
    static struct host_flows flows;
    static const uint32_t order[] = {0, 4, 6, 1, 5, 2, 3};
    host_flows_init(&flows);
    for (uint32_t i = 0; i < 7; i++) {
        ops[i] = (struct disk_op){.flow.id = i < 4 ? &flows : NULL};
        host_flows_push(&flows, &shards[i == 6], &ops[i]);
    }
    for (uint32_t i = 0; i < 7; i++) {
        const struct disk_op *op = &ops[order[i]];
        void *owner = NULL;
        EXPECT_TRUE(host_flows_peek(&flows) == op);
        EXPECT_TRUE(host_flows_contains(&flows, &shards[0], &ops[3]));
        EXPECT_TRUE(host_flows_pop(&flows, &owner) == op);
        EXPECT_TRUE(owner == &shards[order[i] == 6]);
        EXPECT_FALSE(host_flows_contains(&flows, owner, op));
    }
    EXPECT_TRUE(host_flows_peek(&flows) == NULL);
}
