/* Letters between threads, and a worker with this test in place of the thread that decides. */
#include "node/server/host/host_io_thread.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/config_memory.h"
#include "node/server/host/host_io_threads.h"
#include "node/server/host/host_memory.h"
#include "node/server/host/host_process.h"
#include "storage/base/mem.h"
#include "tests/test.h"

#define WAIT_MS 60000
#define LETTERS 50000u

/* ---- letters -------------------------------------------------------------------------------------------- */

struct desk {
    uv_loop_t loop;
    struct host_wakeup wakeup;
};

static void desk_open(struct desk *desk)
{
    EXPECT_EQ(uv_loop_init(&desk->loop), 0);
    EXPECT_EQ(host_wakeup_open(&desk->wakeup, &desk->loop), 0);
}

static void desk_close(struct desk *desk)
{
    host_wakeup_close(&desk->wakeup);
    EXPECT_EQ(uv_run(&desk->loop, UV_RUN_DEFAULT), 0);
    EXPECT_EQ(uv_loop_close(&desk->loop), 0);
}

static bool is_ready(int file, short events, int wait_ms)
{
    return poll(&(struct pollfd){.fd = file, .events = events}, 1, wait_ms) == 1;
}

/* Sleeps as a loop does: a wake-up that is lost fails the test. */
static struct host_io_message next_letter(struct desk *desk, struct host_io_queue *queue)
{
    struct host_io_message message;
    while (!host_io_queue_read(queue, &message)) {
        if (host_io_queue_sleep(queue)) {
            EXPECT_TRUE(is_ready(desk->wakeup.file, POLLIN, WAIT_MS));
            (void)uv_run(&desk->loop, UV_RUN_NOWAIT);
        }
        host_io_queue_take(queue);
    }
    return message;
}

static bool post_one(struct host_io_queue *queue, uint64_t number)
{
    host_io_queue_write(queue, (struct host_io_message){.number = number});
    return host_io_queue_post(queue);
}

TEST(host_io_queue, only_the_first_post_rings_and_only_for_who_sleeps)
{
    struct desk desk;
    struct host_io_queue queue;
    desk_open(&desk);
    host_io_queue_init(&queue, &desk.wakeup);
    EXPECT_FALSE(post_one(&queue, 0));
    EXPECT_FALSE(host_io_queue_sleep(&queue));
    EXPECT_EQ(next_letter(&desk, &queue).number, 0);
    EXPECT_TRUE(host_io_queue_sleep(&queue));
    host_io_queue_wake(&queue);
    EXPECT_FALSE(post_one(&queue, 1));
    EXPECT_EQ(next_letter(&desk, &queue).number, 1);
    EXPECT_TRUE(host_io_queue_sleep(&queue));
    EXPECT_FALSE(host_io_queue_post(&queue));
    EXPECT_FALSE(is_ready(desk.wakeup.file, POLLIN, 0));
    EXPECT_TRUE(post_one(&queue, 2));
    EXPECT_FALSE(post_one(&queue, 3));
    EXPECT_TRUE(is_ready(desk.wakeup.file, POLLIN, 0));
    EXPECT_EQ(next_letter(&desk, &queue).number, 2);
    EXPECT_EQ(next_letter(&desk, &queue).number, 3);
    host_io_queue_close(&queue);
    desk_close(&desk);
}

static const char text[] = "the quick brown fox jumps over the lazy dog";

static void write_letters(void *queue)
{
    for (uint64_t i = 0; i < LETTERS; i++) {
        host_io_queue_write(
            queue, (struct host_io_message){.number = i, .bytes = slice_of(text, i % sizeof text)});
        if (i % 7 < 3) (void)host_io_queue_post(queue);
    }
    (void)host_io_queue_post(queue);
}

TEST(host_io_queue, letters_of_another_thread_come_whole_and_in_order)
{
    struct desk desk;
    struct host_io_queue queue;
    uv_thread_t thread;
    desk_open(&desk);
    host_io_queue_init(&queue, &desk.wakeup);
    EXPECT_EQ(uv_thread_create(&thread, write_letters, &queue), 0);
    for (uint64_t i = 0; i < LETTERS; i++) {
        const struct host_io_message message = next_letter(&desk, &queue);
        EXPECT_EQ(message.number, i);
        EXPECT_TRUE(slice_equal(message.bytes, slice_of(text, i % sizeof text)));
    }
    EXPECT_EQ(uv_thread_join(&thread), 0);
    host_io_queue_close(&queue);
    desk_close(&desk);
}

static void allocate(void *pointer)
{
    mem_free(mem_alloc(1)); /* A thread publishes its first allocation at once. */
    *(void **)pointer = mem_alloc(100);
}

TEST(mem, a_thread_that_exits_publishes_its_small_allocations)
{
    void *pointer = NULL;
    uv_thread_t thread;
    const uint64_t used = mem_used();
    EXPECT_EQ(uv_thread_create(&thread, allocate, (void *)&pointer), 0);
    EXPECT_EQ(uv_thread_join(&thread), 0);
    EXPECT_EQ(mem_used(), used + mem_size(pointer));
    mem_free(pointer);
    EXPECT_EQ(mem_used(), used);
}

/* ---- a worker ------------------------------------------------------------------------------------------- */

struct end {
    int file; /* the client's own */
    struct host_client *client;
};

static struct {
    struct desk desk;
    struct host_io_thread worker;
    uint64_t used_size;
} bench;

static void begin(uint64_t budget_size)
{
    (void)signal(SIGPIPE, SIG_IGN);
    bench.used_size = mem_used();
    desk_open(&bench.desk);
    EXPECT_EQ(host_io_thread_start(&bench.worker, &bench.desk.wakeup, budget_size), 0);
}

static void finish(void)
{
    host_io_thread_stop(&bench.worker);
    desk_close(&bench.desk);
    EXPECT_EQ(mem_used(), bench.used_size);
}

static void connect_end(struct end *end, bool is_paused)
{
    int files[2];
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, files), 0);
    end->file = files[0];
    end->client = host_io_thread_adopt(&bench.worker, end, files[1], NULL, is_paused);
    (void)host_io_queue_post(&bench.worker.requests);
}

static void order(const struct end *end, enum host_io_request kind, uint64_t number,
                  struct slice bytes)
{
    host_io_queue_write(&bench.worker.requests,
                        (struct host_io_message){
                            .kind = kind, .about = end->client, .number = number, .bytes = bytes});
    (void)host_io_queue_post(&bench.worker.requests);
}

static struct host_io_message hear(void)
{
    return next_letter(&bench.desk, &bench.worker.event);
}

static struct host_io_message expect_said(const struct end *end, enum host_io_event kind)
{
    const struct host_io_message message = hear();
    EXPECT_EQ(message.kind, kind);
    EXPECT_TRUE(message.about == end);
    return message;
}

/* As much as its socket takes now. */
static uint64_t flood(const struct end *end)
{
    static const uint8_t zeros[16 * KIB];
    uint64_t total = 0;
    for (ssize_t size; total < 4 * MIB && (size = write(end->file, zeros, sizeof zeros)) > 0;) {
        total += (uint64_t)size;
    }
    return total;
}

/* Until the end. */
static void read_all(const struct end *end, struct buf *bytes)
{
    for (ssize_t size = 1; size > 0; bytes->size += (uint64_t)size) {
        EXPECT_TRUE(is_ready(end->file, POLLIN, WAIT_MS));
        size = read(end->file, buf_reserve(bytes, 64 * KIB), 64 * KIB);
        EXPECT_LE(0, size);
    }
}

TEST(host_io_thread, a_socket_is_returned_after_its_output_and_stays_open)
{
    struct end end;
    struct buf reply = {0};
    struct host_tls *tls = NULL;
    uint8_t bytes[16 * KIB];
    begin(MIB);
    for (uint64_t i = 0; i < MIB / 8; i++) buf_u64(&reply, i);
    connect_end(&end, false);
    order(&end, HOST_IO_REQUEST_SEND, 0, buf_slice(&reply));
    order(&end, HOST_IO_REQUEST_RETURN, 0, (struct slice){0});
    for (uint64_t total = 0; total < MIB;) {
        EXPECT_TRUE(is_ready(end.file, POLLIN, WAIT_MS));
        const ssize_t size = read(end.file, bytes, sizeof bytes);
        EXPECT_LE(1, size);
        total += (uint64_t)size;
    }
    while (hear().kind != HOST_IO_EVENT_CLOSED) continue;
    const int file = host_io_thread_take_socket(end.client, &tls);
    order(&end, HOST_IO_REQUEST_FORGET, 0, (struct slice){0});
    buf_close(&reply);
    finish();
    EXPECT_EQ(write(end.file, "ask", 3), 3);
    EXPECT_EQ(read(file, bytes, sizeof bytes), 3);
    EXPECT_EQ(close(file), 0);
    EXPECT_EQ(close(end.file), 0);
}

TEST(host_io_thread, a_client_that_has_sent_its_end_gets_all_and_then_ours)
{
    struct end end;
    struct buf reply = {0};
    struct buf got = {0};
    begin(MIB);
    for (uint64_t i = 0; i < MIB / 8; i++) buf_u64(&reply, i);
    connect_end(&end, false);
    EXPECT_EQ(write(end.file, "ask", 3), 3);
    EXPECT_EQ(shutdown(end.file, SHUT_WR), 0);
    EXPECT_TRUE(slice_equal(expect_said(&end, HOST_IO_EVENT_BYTES).bytes, slice_text("ask")));
    (void)expect_said(&end, HOST_IO_EVENT_EOF);
    for (uint64_t at = 0; at < MIB; at += MIB / 4) {
        order(&end, HOST_IO_REQUEST_SEND, 0, slice_of(reply.data + at, MIB / 4));
    }
    order(&end, HOST_IO_REQUEST_FINISH, 0, (struct slice){0});
    read_all(&end, &got);
    EXPECT_TRUE(slice_equal(buf_slice(&got), buf_slice(&reply)));
    for (uint64_t written = 0; written < MIB;)
        written = expect_said(&end, HOST_IO_EVENT_WRITTEN).number;
    EXPECT_EQ(expect_said(&end, HOST_IO_EVENT_CLOSED).number, MIB);
    order(&end, HOST_IO_REQUEST_SEND, 0, slice_text("crossed"));
    order(&end, HOST_IO_REQUEST_FORGET, 0, (struct slice){0});
    buf_close(&reply);
    buf_close(&got);
    finish();
    (void)close(end.file);
}

TEST(host_io_thread, the_last_reply_arrives_though_the_client_was_not_read)
{
    struct end end;
    struct buf got = {0};
    begin(MIB);
    connect_end(&end, true);
    EXPECT_LT(0, flood(&end));
    order(&end, HOST_IO_REQUEST_SEND, 0, slice_text("-ERR"));
    order(&end, HOST_IO_REQUEST_FINISH, 0, (struct slice){0});
    read_all(&end, &got);
    EXPECT_TRUE(slice_equal(buf_slice(&got), slice_text("-ERR")));
    EXPECT_EQ(expect_said(&end, HOST_IO_EVENT_WRITTEN).number, 4);
    EXPECT_TRUE(is_ready(end.file, POLLOUT, WAIT_MS)); /* What it sent is thrown away. */
    (void)close(end.file);
    (void)expect_said(&end, HOST_IO_EVENT_CLOSED);
    buf_close(&got);
    finish();
}

/* Bytes of @end until the worker waits. */
static uint64_t flood_until_it_waits(const struct end *end)
{
    uint64_t total = 0;
    for (;;) {
        (void)flood(end);
        const struct host_io_message message = hear();
        if (message.kind == HOST_IO_EVENT_WAITS) return total;
        EXPECT_TRUE(message.about == end);
        total += message.bytes.size;
        EXPECT_LE(total, HOST_IO_THREAD_AHEAD_SIZE + HOST_READ_CLIENT_SIZE);
    }
}

TEST(host_io_thread, a_flood_stops_until_it_is_taken_and_others_get_on)
{
    struct end ends[2];
    begin(HOST_IO_THREAD_AHEAD_SIZE);
    connect_end(&ends[0], false);
    connect_end(&ends[1], false);
    const uint64_t first = flood_until_it_waits(&ends[0]);
    EXPECT_LE(HOST_IO_THREAD_AHEAD_SIZE, first);
    EXPECT_EQ(flood_until_it_waits(&ends[1]), HOST_READ_LATE_SIZE);
    order(&ends[0], HOST_IO_REQUEST_PAUSE, 1, (struct slice){0});
    order(&ends[0], HOST_IO_REQUEST_ACK, first + HOST_READ_LATE_SIZE, (struct slice){0});
    const uint64_t second = flood_until_it_waits(&ends[1]);
    EXPECT_LE(HOST_IO_THREAD_AHEAD_SIZE, second);
    order(&ends[1], HOST_IO_REQUEST_DROP, 0, (struct slice){0});
    (void)expect_said(&ends[1], HOST_IO_EVENT_CLOSED);
    order(&ends[0], HOST_IO_REQUEST_ACK, first + HOST_READ_LATE_SIZE + second, (struct slice){0});
    order(&ends[0], HOST_IO_REQUEST_PAUSE, 0, (struct slice){0});
    EXPECT_LE(HOST_IO_THREAD_AHEAD_SIZE, flood_until_it_waits(&ends[0]));
    finish();
    for (uint32_t i = 0; i < 2; i++) (void)close(ends[i].file);
}

TEST(host_io_thread, one_client_does_not_get_the_whole_budget)
{
    struct end end;
    begin(MIB);
    connect_end(&end, false);
    EXPECT_LE(HOST_IO_THREAD_AHEAD_SIZE, flood_until_it_waits(&end));
    finish();
    (void)close(end.file);
}

TEST(host_io_thread, a_stop_sends_what_was_ordered_before_it)
{
    struct end end;
    struct buf got = {0};
    begin(MIB);
    connect_end(&end, false);
    host_io_queue_write(&bench.worker.requests,
                        (struct host_io_message){.kind = HOST_IO_REQUEST_SEND,
                                                 .about = end.client,
                                                 .bytes = slice_text("+OK")});
    finish();
    read_all(&end, &got);
    EXPECT_TRUE(slice_equal(buf_slice(&got), slice_text("+OK")));
    buf_close(&got);
    (void)close(end.file);
}

/* ---- the other side ------------------------------------------------------------------------------------- */

TEST(host_io_threads, what_is_accepted_is_bounded_and_its_end_is_not_lent)
{
    static const uint64_t sizes[] = {0,        1,         32 * KIB, 64 * KIB - 1,
                                     64 * KIB, 100 * KIB, MIB - 1,  MIB};
    const uint64_t own = HOST_COPY_CLIENT_SIZE;
    for (uint32_t i = 0; i < 8 * 8 * 8; i++) {
        const uint64_t size = sizes[i % 8] * 2;
        const uint64_t unwritten = sizes[i / 8 % 8];
        const uint64_t free_size = sizes[i / 64];
        const uint64_t share = host_io_threads_share(size, unwritten,
                                                     HOST_IO_THREADS_LENT_SIZE - free_size);
        const uint64_t after = unwritten + share;
        EXPECT_LE(share, size);
        EXPECT_LE(after, HOST_IO_THREADS_WINDOW_SIZE);
        EXPECT_LE(after, (unwritten > own ? unwritten : own) + free_size);
        if (share == size && size > 0) EXPECT_LE(after, own);
        if (share < size) EXPECT_LE(HOST_IO_THREAD_REPORT_SIZE, after);
    }
    EXPECT_EQ(host_io_threads_share(8 * MIB, 0, 0), HOST_IO_THREADS_WINDOW_SIZE);
    EXPECT_EQ(host_io_threads_share(8 * MIB, 0, HOST_IO_THREADS_LENT_SIZE), own);
}

TEST(host_io_threads, auto_leaves_small_machines_to_the_loop)
{
    static const uint32_t threads[] = {1, 1, 1, 3, 3, 4, 4, 5};
    for (uint32_t i = 0; i < 8; i++) EXPECT_EQ(host_io_threads_auto(i + 1), threads[i]);
    EXPECT_EQ(host_io_threads_auto(192), HOST_IO_THREADS_AUTO_MAX);
}

static char root[16];
static char made[32][96];
static uint32_t made_count;

static void make_root(void)
{
    (void)snprintf(root, sizeof root, "cgroup-XXXXXX");
    EXPECT_TRUE(mkdtemp(root) != NULL);
}

static void remove_root(void)
{
    while (made_count > 0) EXPECT_EQ(remove(made[--made_count]), 0);
    EXPECT_EQ(remove(root), 0);
}

static void put_file(const char *name, const char *content)
{
    char path[sizeof made[0]];
    (void)snprintf(path, sizeof path, "%s/%s", root, name);
    for (char *at = strchr(path, '/'); at != NULL; at = strchr(at + 1, '/')) {
        *at = 0;
        if (mkdir(path, 0700) == 0) memcpy(made[made_count++], path, sizeof path);
        *at = '/';
    }
    if (access(path, F_OK) != 0) memcpy(made[made_count++], path, sizeof path);
    FILE *file = fopen(path, "w");
    EXPECT_LE(0, fputs(content, file));
    EXPECT_EQ(fclose(file), 0);
}

TEST(host_process, a_limit_is_the_least_of_a_control_group_and_those_above)
{
    make_root();
    EXPECT_EQ(host_process_quota(root), UINT32_MAX);
    put_file("proc/self/cgroup", "nonsense\n0::/a/b\n");
    put_file("sys/fs/cgroup/a/b/cpu.max", "max 100000\n");
    EXPECT_EQ(host_process_quota(root), UINT32_MAX);
    put_file("sys/fs/cgroup/a/cpu.max", "650000 100000\n");
    EXPECT_EQ(host_process_quota(root), 6);
    put_file("sys/fs/cgroup/a/b/cpu.max", "50000 100000\n");
    EXPECT_EQ(host_process_quota(root), 1);
    put_file("proc/self/cgroup", "5:cpuset:/a/b\n4:cpu,cpuacct:/docker/c\n0::/\n");
    put_file("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    put_file("sys/fs/cgroup/cpu/cpu.cfs_period_us", "50000\n");
    EXPECT_EQ(host_process_quota(root), UINT32_MAX);
    put_file("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "200000\n");
    EXPECT_EQ(host_process_quota(root), 4);
    EXPECT_EQ(host_process_memory_limit(root), UINT64_MAX);
    put_file("proc/self/cgroup", "0::/a/b\n");
    put_file("sys/fs/cgroup/a/b/memory.max", "max\n");
    put_file("sys/fs/cgroup/a/memory.max", "268435456\n");
    EXPECT_EQ(host_process_memory_limit(root), 256 * MIB);
    put_file("sys/fs/cgroup/a/b/memory.high", "209715200\n");
    EXPECT_EQ(host_process_memory_limit(root), 200 * MIB);
    put_file("proc/self/cgroup", "4:memory:/docker/c\n0::/\n");
    put_file("sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n");
    EXPECT_EQ(host_process_memory_limit(root), 128 * MIB);
    put_file("sys/fs/cgroup/memory/memory.stat", "rss 4096\nhierarchical_memory_limit 104857600\n");
    EXPECT_EQ(host_process_memory_limit(root), 100 * MIB);
    remove_root();
}

TEST(host_memory, spare_memory_is_what_other_processes_leave)
{
    make_root();
    put_file("proc/meminfo", "MemTotal: 1048576 kB\nMemFree: 1 kB\nMemAvailable: 524288 kB\n");
    EXPECT_EQ(host_process_memory_spare(root), 448 * MIB);
    put_file("proc/self/cgroup", "0::/a/b\n");
    put_file("sys/fs/cgroup/a/memory.max", "268435456\n");
    put_file("sys/fs/cgroup/a/memory.stat",
             "anon 104857600\nfile 9999999\nshmem 1048576\nanon_thp 4096\n");
    EXPECT_EQ(host_process_memory_spare(root), 139 * MIB);
    put_file("sys/fs/cgroup/a/memory.stat", "shmem 4096\ntotal_rss 262144000\n");
    EXPECT_EQ(-host_process_memory_spare(root), 10 * MIB);
    remove_root();
}

static void expect_sockets_take(const char *option, uint64_t size)
{
    static struct config config;
    char message[CONFIG_MESSAGE_SIZE];
    struct host_memory memory = {0};
    config_defaults(&config, "");
    EXPECT_EQ(config_set(&config, "memory-limit", option, message), OK);
    config_fit_memory(&config, host_memory_limit(root, config.memory_limit));
    host_memory_check(&memory, &config, root, 0);
    const uint64_t limit = config_heap_limit(config.memory_size);
    EXPECT_EQ(memory.socket_size, size);
    EXPECT_LE(config.heap_size_max, size < limit ? limit - size : 0);
}

TEST(host_memory, socket_buffers_count_against_the_limit_of_a_cgroup)
{
    make_root();
    put_file("proc/self/cgroup", "0::/a/b\n");
    put_file("sys/fs/cgroup/a/b/memory.stat", "anon 4096\nsock 1048576\n");
    expect_sockets_take("auto", 0);
    put_file("sys/fs/cgroup/a/memory.max", "536870912\n");
    put_file("sys/fs/cgroup/a/memory.stat", "anon 4096\nsock 67108864\nsock_throttled 7\n");
    expect_sockets_take("auto", 64 * MIB);
    expect_sockets_take("auto/2", 32 * MIB);
    expect_sockets_take("500mb", 52 * MIB);
    expect_sockets_take("256mb", 0);
    put_file("sys/fs/cgroup/a/memory.stat", "sock 600000000\n");
    expect_sockets_take("auto", 512 * MIB);
    put_file("sys/fs/cgroup/a/memory.stat", "cache 4096\nrss 4096\n");
    expect_sockets_take("auto", 0);
    remove_root();
}
