/* Locks as functions, against a node that does what it is told. */
#include "tests/client/kv_tools.h"

TEST(kv_lock, is_taken_renewed_and_given_back_by_one_owner)
{
    struct fake fake = {0};
    struct kv_lock lock;
    char want[512];
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 1000);
    fake_step(&fake, FAKE_REPLY, ":42\r\n");
    fake_step(&fake, FAKE_REPLY, ":1\r\n");
    fake_step(&fake, FAKE_REPLY, ":1\r\n");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 10000, 0, &lock), KV_OK);
    EXPECT_EQ(lock.token, 42);
    const int64_t left_ms = kv_lock_left(&lock);
    EXPECT_TRUE(left_ms > 5000 && left_ms <= 10000);
    EXPECT_EQ(kv_lock_renew(kv, kv_text("l"), 20000, &lock), KV_OK);
    EXPECT_TRUE(kv_lock_left(&lock) > 10000);
    EXPECT_EQ(kv_unlock(kv, kv_text("l"), &lock), KV_OK);
    EXPECT_EQ(kv_lock_left(&lock), 0);
    (void)snprintf(want, sizeof want,
                   "KV.LOCK l 10000 %s WAIT 0\nKV.RENEW l 20000 %s\nKV.UNLOCK l %s\n", lock.owner,
                   lock.owner, lock.owner);
    expect_log(&fake, want);
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_lock, what_is_anothers_is_a_condition)
{
    struct fake fake = {0};
    struct kv_lock lock;
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 1000);
    fake_step(&fake, FAKE_REPLY, "_\r\n");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 10000, 0, &lock), KV_ERR_CONDITION);
    EXPECT_EQ(kv_lock_left(&lock), 0);
    fake_step(&fake, FAKE_REPLY, ":43\r\n");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 10000, 0, &lock), KV_OK);
    fake_step(&fake, FAKE_REPLY, ":0\r\n");
    EXPECT_EQ(kv_lock_renew(kv, kv_text("l"), 10000, &lock), KV_ERR_CONDITION);
    EXPECT_EQ(kv_lock_left(&lock), 0);
    fake_step(&fake, FAKE_REPLY, ":0\r\n");
    EXPECT_EQ(kv_unlock(kv, kv_text("l"), &lock), KV_ERR_CONDITION);
    EXPECT_TEXT(kv_message(kv), "the lock has expired and may have another owner");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 0, 0, &lock), KV_ERR_INVALID);
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_lock, the_timeout_of_the_next_call_applies)
{
    struct fake fake = {0};
    struct kv_lock lock;
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 60000);
    for (int i = 0; i < 8; i++) fake_step(&fake, FAKE_SILENT, NULL);
    const time_t begun = time(NULL);
    kv_next_timeout(kv, 300);
    assert_int_not_equal(kv_lock(kv, kv_text("l"), 10000, 0, &lock), KV_OK);
    EXPECT_LT(time(NULL) - begun, 10);
    kv_close(kv);
    fake_stop(&fake);
}

TEST(kv_lock, every_call_is_repeated_through_a_fault)
{
    struct fake fake = {0};
    struct kv_lock lock;
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 2000);
    fake_step(&fake, FAKE_CLOSE, NULL);
    fake_step(&fake, FAKE_REPLY, ":44\r\n");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 10000, 0, &lock), KV_OK);
    fake_step(&fake, FAKE_RESET, NULL);
    fake_step(&fake, FAKE_REPLY, ":1\r\n");
    EXPECT_EQ(kv_lock_renew(kv, kv_text("l"), 10000, &lock), KV_OK);
    /* The first try gave it back, its answer was lost. */
    fake_step(&fake, FAKE_CLOSE, NULL);
    fake_step(&fake, FAKE_REPLY, ":0\r\n");
    EXPECT_EQ(kv_unlock(kv, kv_text("l"), &lock), KV_OK);
    kv_close(kv);
    fake_stop(&fake);
}

/* It waited for so long that nobody knows when the lock began: a renewal tells. */
TEST(kv_lock, after_waiting_its_end_is_that_of_a_renewal)
{
    struct fake fake = {0};
    struct kv_lock lock;
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 1000);
    fake_step(&fake, FAKE_BYTES, ":1000000000000000000\r\n"); /* takes 10 ms */
    fake_step(&fake, FAKE_REPLY, ":1\r\n");
    EXPECT_EQ(kv_lock(kv, kv_text("l"), 10, 500, &lock), KV_OK);
    char log[512];
    fake_log(&fake, log, sizeof log);
    const char *wait = strstr(log, " WAIT "); /* for 500 ms, less those that have passed */
    EXPECT_TRUE(wait != NULL && strstr(wait, "\nKV.RENEW l 10 ") != NULL);
    kv_close(kv);
    fake_stop(&fake);
}
