#include "tests/test.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/filter.h>
#include <linux/seccomp.h>

#include "node/server/host/host_disk.h"
#include "node/server/host/host_ring.h"
#include "storage/base/mem.h"

#define BLOCK UINT64_C(4096)
#define FILE_SIZE (320 * BLOCK)

static char path[32];
static uv_loop_t loop;
static struct host_disk host;
static struct disk *const disk = &host.disk;
static disk_file file;
static uint8_t bytes[64 * KIB];
static uint32_t done_count;
static struct disk_op *done_order[8];

static void open_folder(void)
{
    char message[ERR_MESSAGE_SIZE];
    memcpy(path, "/tmp/kv_append_XXXXXX", sizeof "/tmp/kv_append_XXXXXX");
    EXPECT_TRUE(mkdtemp(path) != NULL);
    EXPECT_EQ(host_disk_open(&host, path, message), OK);
}

static void close_folder(void)
{
    (void)disk->remove(disk->context, "log");
    EXPECT_EQ(disk->remove(disk->context, "LOCK"), OK);
    host_disk_close(&host);
    EXPECT_EQ(rmdir(path), 0);
}

/* The file is full of 'x', so that zeros show. */
static void start(bool is_prewriting)
{
    uint8_t *content = mem_alloc(FILE_SIZE);
    memset(content, 'x', FILE_SIZE);
    memset(bytes, 'g', sizeof bytes);
    open_folder();
    EXPECT_EQ(uv_loop_init(&loop), 0);
    EXPECT_EQ(host_disk_start(&host, &loop, is_prewriting), OK);
    if (is_prewriting) host.append.is_prewriting = true; /* on whatever file system */
    EXPECT_EQ(disk->create(disk->context, "log", 0, slice_of(content, FILE_SIZE), &file), OK);
    mem_free(content);
    done_count = 0;
}

static void stop(void)
{
    close_folder();
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT_EQ(uv_loop_close(&loop), 0);
}

static void note_done(struct disk_op *op)
{
    done_order[done_count++ % 8] = op;
}

static void submit(struct disk_op *op, uint64_t offset, struct slice data, uint64_t unused)
{
    *op = (struct disk_op){.kind = DISK_WRITE,
                           .lane = DISK_LANE_LOG,
                           .file = file,
                           .sync = true,
                           .offset = offset,
                           .data = data,
                           .unused = unused,
                           .result = ERR_CLOSED,
                           .done = note_done};
    disk->submit(disk->context, op);
}

static enum err append(uint64_t offset, uint64_t size, uint64_t unused)
{
    struct disk_op op;
    submit(&op, offset, slice_of(bytes, size), unused);
    disk->wait(disk->context, &op);
    return op.result;
}

static uint8_t byte_at(uint64_t offset)
{
    uint8_t byte = 1;
    EXPECT_EQ(disk->read(disk->context, file, offset, &byte, 1), OK);
    return byte;
}

TEST(host_append, writes_keep_their_order)
{
    struct disk_op ops[4];
    start(false);
    for (uint32_t round = 0; round < 2; round++) {
        done_count = 0;
        for (uint32_t i = 0; i < 4; i++) submit(&ops[i], round, slice_of(&"abcd"[i], 1), BLOCK);
        if (round == 0) disk->wait(disk->context, &ops[2]);
        if (round == 0) EXPECT_TRUE(done_count >= 3);
        while (done_count < 4) (void)uv_run(&loop, UV_RUN_ONCE);
        for (uint32_t i = 0; i < 4; i++) {
            EXPECT_TRUE(done_order[i] == &ops[i]);
            EXPECT_EQ(ops[i].result, OK);
            EXPECT_TRUE(ops[i].sync_us <= ops[i].elapsed_us);
        }
        EXPECT_EQ(byte_at(round), 'd');
    }
    /* The end finishes what is under way, and what waits behind it. */
    done_count = 0;
    for (uint32_t i = 0; i < 2; i++) submit(&ops[i], 0, slice_of(bytes, 1), BLOCK);
    stop();
    EXPECT_EQ(done_count, 2);
}

TEST(host_append, failed_and_short_writes_are_never_taken_for_done)
{
    struct rlimit before;
    start(false);
    EXPECT_EQ(getrlimit(RLIMIT_FSIZE, &before), 0);
    const struct rlimit small = {.rlim_cur = 2 * BLOCK, .rlim_max = before.rlim_max};
    void (*handler)(int) = signal(SIGXFSZ, SIG_IGN);
    EXPECT_EQ(setrlimit(RLIMIT_FSIZE, &small), 0);
    const enum err cut = append(0, 3 * BLOCK, BLOCK);
    const enum err refused = append(4 * BLOCK, BLOCK, BLOCK);
    EXPECT_EQ(setrlimit(RLIMIT_FSIZE, &before), 0);
    (void)signal(SIGXFSZ, handler);
    EXPECT_EQ(cut, ERR_IO);
    EXPECT_EQ(refused, ERR_IO);
    EXPECT_EQ(byte_at(2 * BLOCK - 1), 'g');
    EXPECT_EQ(byte_at(2 * BLOCK), 'x');
    stop();
}

TEST(host_append, zeros_go_ahead_of_small_groups_once_and_only_over_what_is_unused)
{
    const uint64_t end = 13 * BLOCK + HOST_APPEND_ZEROS_SIZE;
    start(true);
    for (uint64_t at = 0; at < 13 * BLOCK; at += BLOCK) {
        EXPECT_EQ(byte_at(at), 'x'); /* not before it is seen that groups are small */
        EXPECT_EQ(append(at, BLOCK, FILE_SIZE - at - BLOCK), OK);
    }
    EXPECT_EQ(byte_at(13 * BLOCK - 1), 'g');
    EXPECT_EQ(byte_at(13 * BLOCK), 0);
    EXPECT_EQ(byte_at(end - 1), 0);
    EXPECT_EQ(append(13 * BLOCK, BLOCK, FILE_SIZE - 14 * BLOCK), OK);
    EXPECT_EQ(byte_at(end), 'x');
    /* As in another file, which is almost full. */
    EXPECT_EQ(append(end, BLOCK, 2 * BLOCK), OK);
    EXPECT_EQ(byte_at(end + 3 * BLOCK - 1), 0);
    EXPECT_EQ(byte_at(end + 3 * BLOCK), 'x');
    /* The group that uses them up brings the next ones. */
    EXPECT_EQ(append(end + BLOCK, 2 * BLOCK, BLOCK), OK);
    EXPECT_EQ(byte_at(end + 3 * BLOCK), 0);
    stop();
}

TEST(host_append, no_zeros_go_ahead_of_large_groups_or_when_they_are_not_wanted)
{
    for (uint32_t is_wanted = 0; is_wanted < 2; is_wanted++) {
        start(is_wanted);
        for (uint64_t i = 0, at = 0; i < 16; i++) {
            const uint64_t size = is_wanted && i % 4 != 3 ? sizeof bytes : BLOCK;
            EXPECT_EQ(append(at, size, FILE_SIZE - at - size), OK);
            at += size;
            EXPECT_EQ(byte_at(at), 'x');
        }
        stop();
    }
}

/* Bypasses the disk's interface to fill the spare with 'x', so that zeros show. */
static disk_file create_spare(void)
{
    static uint8_t marks[FILE_SIZE - BLOCK];
    struct disk_op op = {.kind = DISK_CREATE,
                         .lane = DISK_LANE_BACKGROUND,
                         .name = "spare",
                         .size = FILE_SIZE,
                         .data = slice_of(bytes, BLOCK),
                         .unused = sizeof marks,
                         .done = note_done};
    disk->submit(disk->context, &op);
    disk->wait(disk->context, &op);
    EXPECT_EQ(op.result, OK);
    memset(marks, 'x', sizeof marks);
    EXPECT_EQ(pwrite(host.files.list[op.file].handle, marks, sizeof marks, BLOCK), sizeof marks);
    return op.file;
}

static void await_zeros(void)
{
    if (host.spare.handle >= 0) disk->wait(disk->context, &host.spare.op);
}

static void fill_log(uint64_t end, uint64_t group_size)
{
    for (uint64_t at = 0; at < end; at += group_size) {
        EXPECT_EQ(append(at, group_size, FILE_SIZE - at - group_size), OK);
        await_zeros();
    }
}

static void remove_spare(disk_file spare)
{
    EXPECT_EQ(disk->remove(disk->context, "spare"), OK);
    disk->close(disk->context, spare);
}

TEST(host_spare, is_zeroed_as_the_log_fills_unless_groups_are_large)
{
    static const struct {
        bool is_wanted;
        uint64_t end, group_size;
        uint8_t expected;
    } cases[] = {{true, FILE_SIZE, 2 * BLOCK, 0},
                 {true, FILE_SIZE / 8, BLOCK, 'x'},
                 {true, FILE_SIZE, sizeof bytes, 'x'},
                 {false, FILE_SIZE, 2 * BLOCK, 'x'}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        start(cases[i].is_wanted);
        const disk_file spare = create_spare();
        fill_log(cases[i].end, cases[i].group_size);
        file = spare;
        EXPECT_EQ(byte_at(BLOCK - 1), 'g');
        EXPECT_EQ(byte_at(BLOCK), cases[i].expected);
        EXPECT_EQ(byte_at(FILE_SIZE - 1), cases[i].expected);
        EXPECT_EQ(disk->read(disk->context, file, FILE_SIZE, bytes, 1), ERR_CORRUPT);
        remove_spare(spare);
        stop();
    }
}

TEST(host_spare, zeros_never_overwrite_a_group)
{
    start(true);
    for (uint64_t round = 0; round < 32; round++) {
        const uint64_t offset = BLOCK + round / 2 * sizeof bytes;
        file = create_spare();
        host_spare_advance(&host.spare, BLOCK, BLOCK);
        EXPECT_TRUE(host.spare.handle >= 0);
        if (round % 2 == 1) {
            disk->close(disk->context, file);
            EXPECT_EQ(disk->open(disk->context, "spare", true, &file), OK);
        }
        EXPECT_EQ(append(offset, BLOCK, 0), OK);
        await_zeros();
        EXPECT_EQ(byte_at(offset), 'g');
        remove_spare(file);
    }
    stop();
}

TEST(host_spare, a_failed_write_of_zeros_fails_the_log)
{
    start(true);
    const disk_file spare = create_spare();
    const int read_only = openat(host.folder, "spare", O_RDONLY);
    EXPECT_TRUE(dup2(read_only, host.files.list[spare].handle) >= 0);
    EXPECT_EQ(close(read_only), 0);
    host_spare_advance(&host.spare, BLOCK, BLOCK);
    await_zeros();
    EXPECT_EQ(append(0, BLOCK, 0), ERR_IO);
    remove_spare(spare);
    stop();
}

/* In a child. Its exit code is 0 if it gets along without io_uring. */
static int start_filtered(uint32_t verdict)
{
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, verdict),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog filter = {.len = 4, .filter = steps};
    /* Before the filter: libuv 1.50 itself sets up an io_uring here, which nothing can turn off. */
    if (uv_loop_init(&loop) != 0) return 3;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return 1;
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) return 2;
    if (host_ring_create(2) != NULL) return 4;
    if (errno != EPERM) return 5;
    if (host_disk_start(&host, &loop, true) != OK) return 6;
    return strcmp(disk->io, "thread") == 0 ? 0 : 7;
}

TEST(host_append, filter_that_refuses_io_uring_or_kills_for_it_leaves_the_thread)
{
    const uint32_t verdicts[] = {SECCOMP_RET_ERRNO | EPERM, SECCOMP_RET_KILL_PROCESS};
    open_folder();
    for (uint32_t i = 0; i < 2; i++) {
        int status = -1;
        const pid_t child = fork();
        if (child == 0) _exit(start_filtered(verdicts[i]));
        EXPECT_EQ(waitpid(child, &status, 0), child);
        EXPECT_EQ(status, 0);
    }
    close_folder();
}
