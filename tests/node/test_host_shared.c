/* What the threads of several shards share: mailboxes, and the order in which they load. */
#include "tests/test.h"

#include <fcntl.h>
#include <unistd.h>

#include "node/host/host_shared.h"

#define THREADS 3u
#define MESSAGES 20000u

static uint8_t ids[THREADS] = {1, 2, 3};
static uv_loop_t loop;
static struct host_mailbox mailbox;

static void open_mailbox(void)
{
    EXPECT_EQ(uv_loop_init(&loop), 0);
    host_mailbox_init(&mailbox);
    EXPECT_FALSE(host_mailbox_send(&mailbox, (struct host_io_message){.kind = HOST_MAIL_BUS}));
    EXPECT_EQ(host_mailbox_open(&mailbox, &loop), 0);
}

static void close_mailbox(void)
{
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT_EQ(uv_loop_close(&loop), 0);
    host_mailbox_destroy(&mailbox);
}

static void send_numbers(void *id)
{
    for (uint64_t i = 0; i < MESSAGES; i++) {
        const struct host_io_message mail = {
            .kind = HOST_MAIL_BUS, .number = i, .bytes = slice_of(id, 1)};
        if (!host_mailbox_send(&mailbox, mail)) return;
    }
}

TEST(host_mailbox, keeps_each_senders_order_and_closes_while_others_send)
{
    uv_thread_t threads[THREADS];
    uint64_t next[THREADS + 1] = {0};
    open_mailbox();
    for (uint32_t i = 0; i < THREADS; i++)
        EXPECT_EQ(uv_thread_create(&threads[i], send_numbers, &ids[i]), 0);
    while (next[2] < MESSAGES) {
        if (host_io_queue_sleep(&mailbox.queue)) (void)uv_run(&loop, UV_RUN_ONCE);
        host_io_queue_take(&mailbox.queue);
        for (struct host_io_message mail; host_mailbox_read(&mailbox, &mail);) {
            EXPECT_EQ(mail.number, next[mail.bytes.data[0]]);
            next[mail.bytes.data[0]]++;
        }
    }
    host_mailbox_close(&mailbox);
    for (uint32_t i = 0; i < THREADS; i++) EXPECT_EQ(uv_thread_join(&threads[i]), 0);
    close_mailbox();
}

TEST(host_mailbox, closes_the_sockets_that_it_rejects_or_drops)
{
    int ends[2];
    char byte;
    open_mailbox();
    EXPECT_EQ(pipe2(ends, O_NONBLOCK), 0);
    for (uint32_t i = 0; i <= HOST_MAILBOX_SOCKETS_MAX; i++) {
        const struct host_io_message mail = {.kind = HOST_MAIL_SOCKET,
                                             .number = (uint64_t)dup(ends[1])};
        EXPECT_EQ(host_mailbox_send(&mailbox, mail), i < HOST_MAILBOX_SOCKETS_MAX);
    }
    (void)close(ends[1]);
    EXPECT_EQ(read(ends[0], &byte, 1), -1);
    host_mailbox_close(&mailbox);
    EXPECT_EQ(read(ends[0], &byte, 1), 0);
    (void)close(ends[0]);
    close_mailbox();
}

static struct host_loads loads;
static uint32_t load_order;

static void load(void *argument)
{
    static const uint64_t shrinkages[] = {[1] = 0, [2] = 9 * MIB, [3] = MIB};
    const uint8_t id = *(const uint8_t *)argument;
    host_loads_begin(&loads, id, shrinkages[id]);
    load_order = 10 * load_order + id;
    host_loads_end(&loads);
}

TEST(host_loads, the_shard_that_shrank_most_loads_first)
{
    uv_thread_t threads[THREADS];
    host_loads_init(&loads, 1);
    host_loads_expect(&loads, 0, true);
    for (uint32_t i = 0; i < THREADS; i++) {
        host_loads_expect(&loads, ids[i], true);
        EXPECT_EQ(uv_thread_create(&threads[i], load, &ids[i]), 0);
    }
    host_loads_expect(&loads, 0, false);
    for (uint32_t i = 0; i < THREADS; i++) EXPECT_EQ(uv_thread_join(&threads[i]), 0);
    EXPECT_EQ(load_order, 231);
    host_loads_close(&loads);
}
