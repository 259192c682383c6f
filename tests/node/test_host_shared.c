/* What the threads of several shards share: mailboxes, the order in which they load, and disk space. */
#include "tests/test.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/server/host/host_disk.h"
#include "node/server/host/host_shard_folder.h"
#include "node/server/host/host_shared.h"
#include "storage/reserve.h"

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

static char data[32], paths[2][CONFIG_PATH_MAX], message[ERR_MESSAGE_SIZE];
static struct host_disk disks[2];

static void open_disks(void)
{
    (void)snprintf(data, sizeof data, "/tmp/kv_shards_XXXXXX");
    EXPECT_TRUE(mkdtemp(data) != NULL);
    EXPECT_EQ(uv_loop_init(&loop), 0);
    for (uint32_t i = 0; i < 2; i++) {
        EXPECT_EQ(host_shard_folder_prepare(data, message), OK);
        EXPECT_TRUE(host_shard_folder_path(data, ids[i], paths[i]));
        EXPECT_EQ(host_disk_open(&disks[i], paths[i], message), OK);
        EXPECT_EQ(host_disk_start(&disks[i], &loop, false), OK);
    }
}

/* Deletes one directory, and leaves the other as a crash during its deletion would. */
static void delete_disks(void)
{
    char path[64];
    uint64_t found = 0;
    for (uint32_t i = 0; i < 2; i++) host_disk_close(&disks[i]);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT_EQ(uv_loop_close(&loop), 0);
    (void)snprintf(path, sizeof path, "%s/shards/1.deleted", data);
    EXPECT_EQ(rename(paths[0], path), 0);
    EXPECT_EQ(host_shard_folder_scan(data, &found, message), OK);
    EXPECT_EQ(found, 1u << 2);
    EXPECT_EQ(host_shard_folder_delete(data, 2, message), OK);
    *strrchr(path, '/') = 0;
    EXPECT_EQ(rmdir(path), 0);
    EXPECT_EQ(rmdir(data), 0);
}

TEST(host_loads, shrinkage_lasts_across_restarts_until_the_index_grows)
{
    open_disks();
    struct disk *disk = &disks[0].disk;
    struct host_shrinkage shrinkage = host_shrinkage_read(disk);
    host_shrinkage_update(&shrinkage, disk, 100, 10);
    host_shrinkage_update(&shrinkage, disk, 30, 10);
    file_saver_wait(&shrinkage.saver);
    shrinkage = host_shrinkage_read(disk);
    host_shrinkage_update(&shrinkage, disk, 30, 10);
    host_shrinkage_update(&shrinkage, disk, 35, 10);
    file_saver_wait(&shrinkage.saver);
    EXPECT_EQ(host_shrinkage_read(disk).saved_size, 70);
    host_shrinkage_update(&shrinkage, disk, 200, 10);
    file_saver_wait(&shrinkage.saver);
    EXPECT_EQ(host_shrinkage_read(disk).saved_size, 0);
    delete_disks();
}

static bool make_reserve(struct host_disk *disk, struct reserve *reserve)
{
    reserve_init(reserve, &disk->disk, ".", MIB);
    reserve_turn(reserve, true, 0);
    reserve_settle(reserve);
    return reserve_whole(reserve);
}

TEST(host_disk, a_released_reserve_is_not_taken_by_another_shard)
{
    struct reserve reserve;
    static _Atomic uint64_t claim_ms;
    open_disks();
    disks[0].shared_claim_ms = disks[1].shared_claim_ms = &claim_ms;
    EXPECT_TRUE(make_reserve(&disks[0], &reserve));
    EXPECT_TRUE(reserve_release(&reserve));
    reserve_settle(&reserve);
    EXPECT_TRUE(claim_ms != 0 && claim_ms == disks[0].claim_ms);
    claim_ms = disks[0].claim_ms = UINT64_MAX; /* The claim must outlast a slow test. */
    EXPECT_FALSE(make_reserve(&disks[1], &reserve));
    EXPECT_TRUE(make_reserve(&disks[0], &reserve));
    claim_ms = 1;
    EXPECT_TRUE(make_reserve(&disks[1], &reserve));
    delete_disks();
}
