/* The client library in a sharded cluster. The key "foo" has slot 12182, and "bar" has slot 5061. */
#include "tests/client/kv_tools.h"

#define PATIENCE_MS 30000

/* @fake leads shard 0. @rows has @count rows of the slot table. */
static void say_slots(struct fake *fake, int count, const char *rows)
{
    (void)pthread_mutex_lock(&fake->mutex);
    const int size = snprintf(fake->leader, sizeof fake->leader, "*3\r\n+a\r\n+%s\r\n*%d\r\n%s",
                              fake->address, count, rows);
    (void)pthread_mutex_unlock(&fake->mutex);
    EXPECT_LT(size, (int)sizeof fake->leader);
}

static bool take_log(struct fake *fake)
{
    (void)pthread_mutex_lock(&fake->mutex);
    const bool has_commands = fake->log.size > 0;
    fake->log.size = 0;
    (void)pthread_mutex_unlock(&fake->mutex);
    return has_commands;
}

/* Returns a client that sends the upper half of the slots directly to @other. */
static struct kv *connect_to_both(struct fake *first, struct fake *other)
{
    char row[128];
    fake_start(first);
    fake_start(other);
    (void)snprintf(row, sizeof row, "*4\r\n:0\r\n:8192\r\n:16383\r\n+%s\r\n", other->address);
    say_slots(first, 1, row);
    struct kv *kv = connect_to(first->address, PATIENCE_MS);
    for (const int64_t until_ms = now_ms() + PATIENCE_MS; !take_log(other);) {
        EXPECT_EQ(set(kv, "foo", "v"), KV_OK);
        EXPECT_LT(now_ms(), until_ms);
    }
    EXPECT_TRUE(take_log(first)); /* No call waited for the direct connection. */
    return kv;
}

static enum kv_err command(struct kv *kv, const char *line)
{
    struct kv_bytes words[8];
    size_t count = 0;
    for (; *line != 0; line += strspn(line, " ")) {
        words[count] = kv_bytes_of(line, strcspn(line, " "));
        line += words[count++].size;
    }
    return kv_command(kv, KV_WRITE, words, count, NULL);
}

TEST(kv_slots, commands_go_to_the_leader_of_their_key)
{
    static const char *const direct[] = {"hset {foo}1 a b", "EVAL x 1 foo",
                                         "KV.TXN IF 1 EXISTS foo", "KV.TXN THEN 1 2 DEL foo"};
    static const char *const others[] = {"SET bar v", "INFO foo", "LATENCY foo", "GET",
                                         "EVAL foo 0"};
    struct fake first = {0};
    struct fake other = {0};
    struct kv *kv = connect_to_both(&first, &other);
    for (size_t i = 0; i < sizeof direct / sizeof direct[0]; i++)
        EXPECT_EQ(command(kv, direct[i]), KV_OK);
    EXPECT_FALSE(take_log(&first));
    EXPECT_TRUE(take_log(&other));
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
        EXPECT_EQ(command(kv, others[i]), KV_OK);
    EXPECT_FALSE(take_log(&other));
    kv_close(kv);
    fake_stop(&other);
    fake_stop(&first);
}

TEST(kv_slots, a_rejected_write_is_retried_on_the_main_connection_and_a_lost_one_is_not)
{
    for (int is_lost = 0; is_lost < 2; is_lost++) {
        struct fake first = {0};
        struct fake other = {0};
        struct kv *kv = connect_to_both(&first, &other);
        fake_step(&other, is_lost ? FAKE_CLOSE : FAKE_REPLY,
                  is_lost ? "" : "-CLUSTERDOWN no leader\r\n");
        EXPECT_EQ(set(kv, "foo", "1"), is_lost ? KV_ERR_UNKNOWN : KV_OK);
        EXPECT_EQ(set(kv, "foo", "2"), KV_OK);
        expect_log(&other, "SET foo 1\n");
        expect_log(&first, is_lost ? "SET foo 2\n" : "SET foo 1\nSET foo 2\n");
        kv_close(kv);
        fake_stop(&other);
        fake_stop(&first);
    }
}

TEST(kv_slots, invalid_rows_are_ignored)
{
    struct fake fake = {0};
    fake_start(&fake);
    say_slots(&fake, 5,
              "*4\r\n:0\r\n:0\r\n:99999999\r\n+:\r\n*4\r\n:0\r\n:9\r\n:1\r\n+:\r\n"
              "*4\r\n:0\r\n:-99999999\r\n:1\r\n+:\r\n*4\r\n:0\r\n:0\r\n:1\r\n:5\r\n:1\r\n");
    struct kv *kv = connect_to(fake.address, PATIENCE_MS);
    EXPECT_EQ(set(kv, "foo", "v"), KV_OK);
    expect_log(&fake, "SET foo v\n");
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_slots, a_route_is_repeated_until_a_new_connection_accepts_it)
{
    struct fake fake = {0};
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, PATIENCE_MS);
    EXPECT_EQ(command(kv, "KV.ROUTE 3"), KV_OK);
    fake_hang_up(&fake);
    fake_step(&fake, FAKE_REPLY, "-CLUSTERDOWN no replica is up\r\n");
    EXPECT_EQ(command(kv, "KV.COMPACT"), KV_OK);
    expect_log(&fake, "KV.ROUTE 3\nKV.ROUTE 3\nKV.ROUTE 3\nKV.COMPACT\n");
    kv_close(kv);
    fake_stop(&fake);
}
