/* F13: a call of the disk that never returns ends the process, and its connections before it. */
#include "tests/test.h"

#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/server/host/host_thread.h"
#include "storage/base/check.h"

#define LIMIT_MS 1000u
#define LONG_MS (LIMIT_MS * HOST_WATCHDOG_LONG_FACTOR)
#define ABORTED 100

static void sleep_ms(uint32_t ms)
{
    (void)usleep(ms * 1000);
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* What the child does in the test; it ends with 0 unless the watch ends it. */
typedef void (*life)(void);

struct ending {
    int code;
    uint64_t ms;    /* how long the child lived, */
    char said[512]; /* and what it wrote to its standard error */
    pid_t pid;
};

static void exit_with_verdict(int number)
{
    (void)number;
    /* NOLINTNEXTLINE(bugprone-signal-handler): it only loads an atomic variable. */
    _exit(ABORTED + (int)host_watchdog_verdict());
}

static void start_thread(uv_thread_cb work)
{
    uv_thread_t thread;
    if (host_thread_create(&thread, "other", HOST_THREAD_STACK_SIZE, work, NULL) != 0) _exit(99);
    (void)pthread_detach(thread);
}

static pid_t spawn(life what, int *connection, int *errors)
{
    int pair[2];
    int ends[2];
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    EXPECT_EQ(pipe(ends), 0);
    const pid_t child = fork();
    EXPECT_TRUE(child >= 0);
    if (child == 0) {
        host_thread_adopt_main();
        (void)signal(SIGABRT, exit_with_verdict);
        (void)dup2(ends[1], STDERR_FILENO);
        if (!host_watchdog_start(LIMIT_MS)) _exit(99);
        what();
        _exit(0);
    }
    (void)close(pair[1]);
    (void)close(ends[1]);
    *connection = pair[0];
    *errors = ends[0];
    return child;
}

static struct ending run(life what)
{
    struct ending ending = {0};
    int connection;
    int errors;
    int status = 0;
    char byte;
    const uint64_t begin = now_ms();
    ending.pid = spawn(what, &connection, &errors);
    EXPECT_EQ(read(connection, &byte, 1), 0);
    EXPECT_EQ(waitpid(ending.pid, &status, 0), ending.pid);
    ending.ms = now_ms() - begin;
    EXPECT_TRUE(read(errors, ending.said, sizeof ending.said - 1) >= 0);
    (void)close(connection);
    (void)close(errors);
    EXPECT_TRUE(WIFEXITED(status));
    ending.code = WEXITSTATUS(status);
    return ending;
}

static void hang_on_the_loop(void)
{
    host_watchdog_begin_disk("/the/directory", "a vote");
    sleep_ms(60000);
}

static void write_the_log(void *unused)
{
    (void)unused;
    for (uint32_t i = 0; i < 500; i++) {
        host_watchdog_begin_disk("/the/directory", "a short one");
        host_watchdog_end_disk();
    }
    host_watchdog_begin_disk("/the/directory", "a write of the log");
    sleep_ms(60000);
}

static void hang_in_the_log(void)
{
    start_thread(write_the_log);
    for (;;) {
        /* That the loop works is no excuse. */
        host_watchdog_begin_disk("/the/directory", "a read");
        host_watchdog_end_disk();
        sleep_ms(10);
    }
}

static void be_slow(void)
{
    for (uint32_t i = 0; i < 3; i++) {
        host_watchdog_begin_disk("/the/directory", "a slow write");
        sleep_ms(LIMIT_MS * 6 / 10);
        host_watchdog_end_disk();
    }
}

TEST(host_watchdog, f13_a_call_that_hangs_ends_the_process_and_its_connections)
{
    struct ending ending = run(hang_on_the_loop);
    EXPECT_EQ(ending.code, EXIT_DISK);
    EXPECT_TRUE(ending.ms >= LIMIT_MS && ending.ms < LIMIT_MS + 10000);
    EXPECT_TRUE(strstr(ending.said, "a vote") != NULL);
    EXPECT_TRUE(strstr(ending.said, "/the/directory") != NULL);
    ending = run(hang_in_the_log);
    EXPECT_EQ(ending.code, EXIT_DISK);
    EXPECT_TRUE(ending.ms >= LIMIT_MS && ending.ms < LIMIT_MS + 10000);
    EXPECT_TRUE(strstr(ending.said, "a write of the log") != NULL);
}

TEST(host_watchdog, f13_slow_calls_that_end_are_none)
{
    const struct ending ending = run(be_slow);
    EXPECT_EQ(ending.code, 0);
    EXPECT_TRUE(ending.ms >= LIMIT_MS * 18 / 10);
}

static void hang_for_a_while(void)
{
    host_watchdog_begin_disk("/the/directory", "a write");
    sleep_ms(LIMIT_MS / 2);
    host_watchdog_end_disk();
}

/* F15: while a process is stopped nothing of it can make progress, its disk is not to blame. */
TEST(host_watchdog, f15_a_process_that_was_stopped_does_not_blame_the_disk)
{
    int connection;
    int errors;
    int status = 0;
    const pid_t child = spawn(hang_for_a_while, &connection, &errors);
    sleep_ms(100);
    EXPECT_EQ(kill(child, SIGSTOP), 0);
    sleep_ms(LIMIT_MS * 2);
    EXPECT_EQ(kill(child, SIGCONT), 0);
    EXPECT_EQ(waitpid(child, &status, 0), child);
    EXPECT_TRUE(WIFEXITED(status));
    EXPECT_EQ(WEXITSTATUS(status), 0);
    (void)close(connection);
    (void)close(errors);
}

static void compute(uint64_t ms)
{
    for (const uint64_t end_ms = now_ms() + ms; now_ms() < end_ms;) continue;
}

static void block(void)
{
    host_watchdog_set(HOST_SERVING);
    sleep_ms(60000);
}

static void spin(void)
{
    host_watchdog_set(HOST_SERVING);
    compute(60000);
}

static void block_without_signals(void)
{
    (void)signal(SIGABRT, SIG_IGN);
    block();
}

TEST(host_watchdog, a_blocked_thread_is_aborted)
{
    const struct ending ending = run(block);
    EXPECT_EQ(ending.code, ABORTED + HOST_VERDICT_BLOCKED);
    EXPECT_TRUE(ending.ms >= LIMIT_MS);
    EXPECT_TRUE(strstr(ending.said, "'main' has made no progress") != NULL);
    EXPECT_EQ(run(block_without_signals).code, EXIT_BUG);
}

TEST(host_watchdog, a_spinning_thread_has_the_long_limit)
{
    const struct ending ending = run(spin);
    EXPECT_EQ(ending.code, ABORTED + HOST_VERDICT_SPINNING);
    EXPECT_TRUE(ending.ms >= LONG_MS);
}

static void hang_optionally(void *unused)
{
    (void)unused;
    host_watchdog_set(HOST_OPTIONAL);
    sleep_ms(60000);
}

static void run_idle_loop(void *unused)
{
    uv_loop_t loop;
    uv_timer_t timer;
    (void)unused;
    if (uv_loop_init(&loop) != 0 || uv_timer_init(&loop, &timer) != 0) _exit(99);
    host_watchdog_run_loop(&loop, &timer);
}

static void load(void)
{
    start_thread(hang_optionally);
    start_thread(run_idle_loop);
    host_watchdog_set(HOST_LOADING);
    compute(LONG_MS + LIMIT_MS);
}

TEST(host_watchdog, loading_idle_loops_and_optional_work_have_no_limit)
{
    const struct ending ending = run(load);
    EXPECT_EQ(ending.code, 0);
    EXPECT_TRUE(strstr(ending.said, "'other' has made no progress") != NULL);
}

static void recover(void)
{
    host_watchdog_set(HOST_BACKGROUND);
    while (host_watchdog_stuck_count() == 0) sleep_ms(10); /* Or the watchdog aborts it. */
    host_watchdog_set(HOST_IDLE);
    for (uint32_t i = 0; i < 1000 && host_watchdog_stuck_count() > 0; i++) sleep_ms(10);
    _exit((int)host_watchdog_stuck_count());
}

TEST(host_watchdog, a_thread_counts_as_stuck_until_it_continues)
{
    const struct ending ending = run(recover);
    EXPECT_EQ(ending.code, 0);
    EXPECT_TRUE(ending.ms > LIMIT_MS);
}

TEST(host_watchdog, short_disk_calls_add_up)
{
    for (uint32_t i = 0; i < 5; i++) {
        EXPECT_TRUE(host_watchdog_begin_disk("data", "a read"));
        sleep_ms(2);
        host_watchdog_end_disk();
    }
    EXPECT_LT(9, host_watchdog_take_disk_wait_ms());
    sleep_ms(2);
    EXPECT_EQ(host_watchdog_take_disk_wait_ms(), 0);
}
