/* Tests of node/server/host/host_poll.c: when a loop polls, and that it then misses nothing. */
#include "tests/test.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "node/server/host/host_poll.h"

#define WINDOW_US UINT64_C(200)
#define WINDOW_NS (WINDOW_US * 1000)
#define MS_NS UINT64_C(1000000)
#define START_NS (3600000 * MS_NS)

static void wait_times(struct host_poll_rule *rule, uint32_t count, uint64_t ns)
{
    for (uint32_t i = 0; i < count; i++) host_poll_waited(rule, ns);
}

static struct host_poll_rule busy_rule(void)
{
    struct host_poll_rule rule = {.window_ns = WINDOW_NS};
    wait_times(&rule, HOST_POLL_WAITS, 0);
    return rule;
}

TEST(host_poll, it_pays_only_while_most_waits_are_short)
{
    struct host_poll_rule rule = {.window_ns = WINDOW_NS};
    wait_times(&rule, HOST_POLL_SHORT_MIN - 1, WINDOW_NS);
    EXPECT_FALSE(host_poll_is_worthwhile(&rule, START_NS));
    wait_times(&rule, 1, WINDOW_NS);
    EXPECT_TRUE(host_poll_is_worthwhile(&rule, START_NS));
    wait_times(&rule, 1000, 1);
    wait_times(&rule, HOST_POLL_WAITS - HOST_POLL_SHORT_MIN, WINDOW_NS + 1);
    EXPECT_TRUE(host_poll_is_worthwhile(&rule, START_NS));
    wait_times(&rule, 1, WINDOW_NS + 1);
    EXPECT_FALSE(host_poll_is_worthwhile(&rule, START_NS));
}

/* As of a leader with a read now and then, or with heartbeats: a long wait, then one for each of two answers. */
TEST(host_poll, quick_answers_to_rare_requests_never_make_it_poll)
{
    struct host_poll_rule rule = {.window_ns = WINDOW_NS};
    for (uint32_t i = 0; i < 100; i++) {
        host_poll_waited(&rule, i % 3 == 0 ? 10 * MS_NS : 1);
        EXPECT_FALSE(host_poll_is_worthwhile(&rule, START_NS));
    }
}

TEST(host_poll, pauses_double_beside_a_process_that_keeps_the_processor)
{
    struct host_poll_rule rule = busy_rule();
    uint64_t now_ns = START_NS;
    uint64_t pause_ms = HOST_POLL_PAUSE_MS_MIN;
    for (uint32_t i = 0; i < 100; i++) {
        host_poll_preempted(&rule, now_ns, HOST_POLL_SLICE_NS - 1);
        now_ns += pause_ms * MS_NS;
        EXPECT_FALSE(host_poll_is_worthwhile(&rule, now_ns - 1));
        EXPECT_TRUE(host_poll_is_worthwhile(&rule, now_ns));
        now_ns += 5 * MS_NS;
        if (pause_ms < HOST_POLL_PAUSE_MS_MAX) pause_ms *= 2;
    }
    /* It has gone, and what comes much later is another one. */
    now_ns += HOST_POLL_REPEAT_MS * MS_NS;
    host_poll_preempted(&rule, now_ns, HOST_POLL_PREEMPTED_NS);
    EXPECT_TRUE(host_poll_is_worthwhile(&rule, now_ns + HOST_POLL_PAUSE_MS_MIN * MS_NS));
}

/* A quota stops the node once in each period, which is too seldom for the pause to double. */
TEST(host_poll, a_time_slice_or_a_quota_brings_a_long_pause_at_once)
{
    const uint64_t taken_ms[] = {2, 30};
    const uint64_t pause_ms[] = {UINT64_C(2) * HOST_POLL_PAUSE_FACTOR, HOST_POLL_PAUSE_MS_MAX};
    for (uint32_t i = 0; i < 2; i++) {
        struct host_poll_rule rule = busy_rule();
        host_poll_preempted(&rule, START_NS, taken_ms[i] * MS_NS);
        EXPECT_FALSE(host_poll_is_worthwhile(&rule, START_NS + pause_ms[i] * MS_NS - 1));
        EXPECT_TRUE(host_poll_is_worthwhile(&rule, START_NS + pause_ms[i] * MS_NS));
    }
}

/* ---- with a loop ---------------------------------------------------------------------------------------- */

static uv_loop_t loop;
static struct host_poll polling;
static uv_prepare_t prepare;
static uv_timer_t timer;
static uv_poll_t reader;
static int wakeup;
static uint32_t timer_count;
static uint32_t ring_count;

static void on_prepare(uv_prepare_t *handle)
{
    host_poll_wait(&polling, handle->loop);
}

static void on_timer(uv_timer_t *handle)
{
    (void)handle;
    timer_count++;
}

static void on_ring(uv_poll_t *handle, int status, int events)
{
    eventfd_t count = 0;
    (void)handle;
    (void)events;
    EXPECT_EQ(status, 0);
    EXPECT_EQ(eventfd_read(wakeup, &count), 0);
    ring_count++;
}

/* A loop that has just had short waits. */
static void start(uint64_t window_us)
{
    timer_count = ring_count = 0;
    wakeup = eventfd(0, EFD_NONBLOCK);
    EXPECT_EQ(uv_loop_init(&loop), 0);
    EXPECT_EQ(uv_timer_init(&loop, &timer), 0);
    EXPECT_EQ(uv_poll_init(&loop, &reader, wakeup), 0);
    EXPECT_EQ(uv_poll_start(&reader, UV_READABLE, on_ring), 0);
    EXPECT_EQ(uv_prepare_init(&loop, &prepare), 0);
    EXPECT_EQ(uv_prepare_start(&prepare, on_prepare), 0);
    polling = (struct host_poll){.rule.window_ns = window_us * 1000};
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    wait_times(&polling.rule, HOST_POLL_WAITS, 0);
}

static void run_round(void)
{
    (void)uv_run(&loop, UV_RUN_ONCE);
    host_poll_woken(&polling);
}

static void sleep_round(void)
{
    uv_update_time(&loop);
    EXPECT_EQ(uv_timer_start(&timer, on_timer, 20, 20), 0);
    run_round();
}

static void stop(void)
{
    uv_close((uv_handle_t *)&prepare, NULL);
    uv_close((uv_handle_t *)&timer, NULL);
    uv_close((uv_handle_t *)&reader, NULL);
    EXPECT_EQ(uv_run(&loop, UV_RUN_DEFAULT), 0);
    EXPECT_EQ(uv_loop_close(&loop), 0);
    EXPECT_EQ(close(wakeup), 0);
}

TEST(host_poll, loop_that_has_become_idle_polls_a_few_windows_and_then_sleeps)
{
    start(WINDOW_US);
    for (uint32_t i = 0; i < HOST_POLL_WAITS; i++) sleep_round();
    EXPECT_TRUE(timer_count > 0);
    EXPECT_LT(0, polling.poll_count);
    EXPECT_LE(polling.poll_count, HOST_POLL_WAITS - HOST_POLL_SHORT_MIN + 1);
    stop();
}

TEST(host_poll, event_that_is_there_ends_the_polling_and_is_left_to_the_loop)
{
    start(WINDOW_US);
    for (uint32_t i = 1; i <= 100; i++) {
        EXPECT_EQ(eventfd_write(wakeup, 1), 0);
        run_round();
        EXPECT_EQ(ring_count, i);
    }
    EXPECT_EQ(polling.poll_count, 0);
    stop();
}

static void on_idle(uv_idle_t *handle)
{
    (void)handle;
}

TEST(host_poll, loop_that_has_work_does_not_poll)
{
    uv_idle_t idle;
    start(WINDOW_US);
    EXPECT_EQ(uv_idle_init(&loop, &idle), 0);
    EXPECT_EQ(uv_idle_start(&idle, on_idle), 0);
    run_round();
    EXPECT_EQ(polling.poll_count, 0);
    uv_close((uv_handle_t *)&idle, NULL);
    stop();
}

TEST(host_poll, without_a_window_it_never_polls)
{
    start(0);
    sleep_round();
    EXPECT_EQ(polling.poll_count, 0);
    stop();
}
