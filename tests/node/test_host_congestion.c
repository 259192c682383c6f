#include "tests/test.h"

#include "node/server/host/host_congestion.h"

#define PIECE HOST_CONGESTION_PIECE_SIZE
#define DEPTH_MAX HOST_CONGESTION_WINDOW_MAX

/* A device that begins one read per interval, in order, and a client that always has more to read. */
struct model {
    struct host_congestion congestion;
    uint64_t now_us, free_us;
    uint64_t first, end;
    struct pending {
        uint64_t begun_us, done_us;
        uint32_t load;
    } reads[DEPTH_MAX];
};

struct outcome {
    uint64_t iops, latency_us_max;
};

static struct model model;
static struct host_congestion *const congestion = &model.congestion;

static void start(void)
{
    model = (struct model){.now_us = 10000000};
    host_congestion_init(congestion);
}

static struct outcome run(uint64_t latency_us, uint64_t iops, uint64_t count)
{
    const uint64_t begun_us = model.now_us;
    uint64_t latency_us_max = 0;
    for (uint64_t i = 0; i < count; i++) {
        while (model.end - model.first < host_congestion_window(congestion, model.now_us)) {
            if (model.free_us < model.now_us) model.free_us = model.now_us;
            model.reads[model.end % DEPTH_MAX] = (struct pending){
                model.now_us, model.free_us + latency_us, (uint32_t)(model.end - model.first + 1)};
            model.end++;
            model.free_us += 1000000 / iops;
        }
        const struct pending read = model.reads[model.first++ % DEPTH_MAX];
        if (model.now_us < read.done_us) model.now_us = read.done_us;
        const uint64_t took_us = model.now_us - read.begun_us;
        if (took_us > latency_us_max) latency_us_max = took_us;
        host_congestion_note_read(congestion, read.load, took_us, model.now_us);
    }
    return (struct outcome){count * 1000000 / (model.now_us - begun_us + 1), latency_us_max};
}

static void expect_busy_with_short_queue(uint64_t latency_us, uint64_t iops)
{
    const struct outcome outcome = run(latency_us, iops, 20000);
    EXPECT_LT(iops * 95 / 100, outcome.iops);
    EXPECT_LE(outcome.latency_us_max, 3 * latency_us + 1000);
}

TEST(host_congestion, keeps_any_device_busy_with_a_short_queue)
{
    static const uint64_t devices[][2] = {
        {1000, 3000}, {1000, 16000}, {100, 200000}, {8000, 250}, {10000, 2000}};
    for (size_t i = 0; i < sizeof devices / sizeof devices[0]; i++) {
        start();
        (void)run(devices[i][0], devices[i][1], 200);
        expect_busy_with_short_queue(devices[i][0], devices[i][1]);
    }
}

TEST(host_congestion, follows_a_latency_that_changes_under_load)
{
    start();
    (void)run(100, 3000, 1000);
    (void)run(8000, 3000, 1500);
    expect_busy_with_short_queue(8000, 3000);
    (void)run(1000, 3000, 5000);
    expect_busy_with_short_queue(1000, 3000);
}

TEST(host_congestion, a_stall_at_the_start_of_a_burst_is_soon_forgotten)
{
    start();
    model.free_us = model.now_us + 100000;
    (void)run(1000, 3000, 600);
    expect_busy_with_short_queue(1000, 3000);
}

static uint32_t window_after_lag(uint64_t lag_us)
{
    host_congestion_note_lag(congestion, lag_us, model.now_us += lag_us);
    return host_congestion_window(congestion, model.now_us);
}

TEST(host_congestion, the_window_is_minimal_while_an_event_loop_keeps_lagging)
{
    start();
    (void)run(1000, 16000, 1000);
    const uint32_t window = host_congestion_window(congestion, model.now_us);
    EXPECT_LT(8, window);
    for (uint32_t i = 0; i < 10; i++) EXPECT_EQ(window_after_lag(3000), window);
    EXPECT_EQ(window_after_lag(100000), window);
    for (uint32_t i = 0; i < 10; i++) EXPECT_EQ(window_after_lag(5000), HOST_CONGESTION_WINDOW_MIN);

    model.now_us += 250000;
    EXPECT_EQ(window_after_lag(5000), window);
}

TEST(host_congestion, a_lag_costs_no_reads_on_a_fast_device_or_a_much_slower_one)
{
    start();
    (void)run(100, 200000, 1000);
    for (uint32_t i = 0; i < 10; i++) EXPECT_LT(8, window_after_lag(9000));

    start();
    (void)run(10000, 2000, 1000);
    for (uint32_t i = 0; i < 10; i++) EXPECT_LT(8, window_after_lag(9000));
}

static void write_log(uint32_t count, uint64_t size, uint64_t latency_us)
{
    for (uint32_t i = 0; i < count; i++)
        host_congestion_note_log_write(congestion, size, latency_us, model.now_us += latency_us);
}

static uint64_t pause_after(uint64_t latency_us)
{
    return host_congestion_pause_us(congestion, PIECE, latency_us, model.now_us);
}

TEST(host_congestion, background_pauses_only_while_the_foreground_is_slow)
{
    start();
    write_log(4, 100, 1000);
    EXPECT_EQ(pause_after(2000), 0);
    write_log(4, 100, 5000);
    EXPECT_EQ(pause_after(2000), 6000);
    EXPECT_EQ(pause_after(900000), HOST_CONGESTION_PAUSE_US_MAX);
    write_log(64, 100, 1000);
    EXPECT_EQ(pause_after(2000), 0);

    write_log(4, 100, 5000);
    model.now_us += 1000000;
    EXPECT_EQ(pause_after(2000), 0);
}

TEST(host_congestion, background_keeps_pace_with_the_log)
{
    uint32_t count = 0;
    start();
    write_log(1, 100, 1000);
    write_log(4, PIECE, 9000);
    while (count < 100 && pause_after(2000) == 0) count++;
    EXPECT_EQ(count, 16);
}

TEST(host_congestion, pieces_are_small_only_beside_small_writes_on_a_slow_device)
{
    start();
    host_congestion_note_piece(congestion, PIECE, 2000);
    EXPECT_EQ(host_congestion_piece_size(congestion, model.now_us), MIB);
    write_log(1, 4096, 1000);
    EXPECT_EQ(host_congestion_piece_size(congestion, model.now_us), PIECE);
    write_log(20, MIB, 9000);
    EXPECT_EQ(host_congestion_piece_size(congestion, model.now_us), MIB);

    write_log(100, 4096, 100);
    for (uint32_t i = 0; i < 10; i++) host_congestion_note_piece(congestion, PIECE, 200);
    EXPECT_EQ(host_congestion_piece_size(congestion, model.now_us), MIB);
}
