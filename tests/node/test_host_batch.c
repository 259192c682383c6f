#include "tests/test.h"

#include <errno.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/filter.h>
#include <linux/seccomp.h>

#include "node/server/host/host_batch.h"
#include "storage/base/limits.h"

static struct host_batch batch;
static int pairs[HOST_BATCH_MAX][2];
static uint8_t got[HOST_BATCH_MAX][8];
static uint8_t large[4 * MIB];

static void start(bool has_ring)
{
    batch = (struct host_batch){0};
    if (has_ring) host_batch_open(&batch);
    if (has_ring && batch.ring == NULL)
        print_message("not done with io_uring: this system has none\n");
    /* They block, so that a transfer which waits would show. */
    for (uint32_t i = 0; i < HOST_BATCH_MAX; i++)
        EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, pairs[i]), 0);
}

static void stop(void)
{
    host_batch_close(&batch);
    for (uint32_t i = 0; i < HOST_BATCH_MAX; i++) {
        (void)close(pairs[i][0]);
        if (pairs[i][1] >= 0) (void)close(pairs[i][1]);
    }
}

static void hang_up(uint32_t at)
{
    EXPECT_EQ(close(pairs[at][1]), 0);
    pairs[at][1] = -1;
}

static void list_all(void)
{
    for (uint32_t i = 0; i < HOST_BATCH_MAX; i++) {
        batch.list[i] = (struct host_transfer){
            .handle = pairs[i][0], .data = got[i], .size = sizeof got[i], .result = INT32_MIN};
    }
    batch.count = HOST_BATCH_MAX;
}

TEST(host_batch, each_read_has_its_own_result_and_none_waits)
{
    for (uint32_t way = 0; way < 2; way++) {
        start(way == 1);
        hang_up(1);
        EXPECT_EQ(write(pairs[2][0], "unread", 6), 6);
        hang_up(2);
        for (uint8_t i = 3; i < HOST_BATCH_MAX; i++) EXPECT_EQ(write(pairs[i][1], &i, 1), 1);
        list_all();
        host_batch_run(&batch, HOST_BATCH_READ);
        EXPECT_TRUE(batch.list[0].result == -EAGAIN);
        EXPECT_EQ(batch.list[1].result, 0);
        EXPECT_TRUE(batch.list[2].result == -ECONNRESET);
        for (uint32_t i = 3; i < HOST_BATCH_MAX; i++) {
            EXPECT_EQ(batch.list[i].result, 1);
            EXPECT_EQ(got[i][0], i);
        }
        /* The read that found nothing does not take what comes later. */
        EXPECT_EQ(write(pairs[0][1], "late", 4), 4);
        EXPECT_EQ(recv(pairs[0][0], got[0], sizeof got[0], MSG_DONTWAIT), 4);
        stop();
    }
}

TEST(host_batch, each_write_has_its_own_result_and_none_waits)
{
    for (uint32_t way = 0; way < 2; way++) {
        start(way == 1);
        while (send(pairs[0][0], large, sizeof large, MSG_DONTWAIT) > 0) continue;
        hang_up(1);
        list_all();
        batch.list[2].data = large;
        batch.list[2].size = sizeof large;
        for (uint8_t i = 3; i < HOST_BATCH_MAX; i++) got[i][0] = i;
        host_batch_run(&batch, HOST_BATCH_WRITE);
        EXPECT_TRUE(batch.list[0].result == -EAGAIN);
        EXPECT_TRUE(batch.list[1].result == -EPIPE);
        EXPECT_TRUE(batch.list[2].result > 0 && batch.list[2].result < (int32_t)sizeof large);
        EXPECT_EQ(recv(pairs[2][1], large, sizeof large, MSG_DONTWAIT), batch.list[2].result);
        for (uint32_t i = 3; i < HOST_BATCH_MAX; i++) {
            EXPECT_EQ(batch.list[i].result, sizeof got[i]);
            EXPECT_EQ(read(pairs[i][1], got[0], sizeof got[0]), sizeof got[0]);
            EXPECT_EQ(got[0][0], i);
        }
        stop();
    }
}

/* In a child, whose kernel takes no more work for a ring. Its exit code is 0 if each write left once. */
static int write_refused(void)
{
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_enter, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAGAIN),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog filter = {.len = 4, .filter = steps};
    host_batch_open(&batch);
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return 1;
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) return 2;
    for (uint32_t round = 0; round < 2; round++) {
        list_all();
        host_batch_run(&batch, HOST_BATCH_WRITE);
        if (batch.ring != NULL) return 3;
        for (uint32_t i = 0; i < HOST_BATCH_MAX; i++) {
            if (batch.list[i].result != sizeof got[i]) return 4;
            if (recv(pairs[i][1], large, sizeof large, MSG_DONTWAIT) != sizeof got[i]) return 5;
        }
    }
    return 0;
}

TEST(host_batch, ring_that_refuses_work_is_given_up_and_nothing_is_lost)
{
    int status = -1;
    start(false);
    const pid_t child = fork();
    if (child == 0) _exit(write_refused());
    EXPECT_EQ(waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    stop();
}
