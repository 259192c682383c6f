#include "client/kvctl/ctl_keys.h"

#include "tests/client/kv_tools.h"

/* SCAN returns the keys "00" to "99" out of order, in two replies. */
static bool answer_scan(const struct slice *args, uint32_t count, struct buf *out)
{
    const int first = count > 1 && args[1].data[0] == '0' ? 0 : 50;
    buf_printf(out, "*2\r\n+%d\r\n*50\r\n", first == 0 ? 7 : 0);
    for (int i = first; i < first + 50; i++) buf_printf(out, "$2\r\n%02d\r\n", i * 37 % 100);
    return true;
}

TEST(ctl_keys, keys_are_sorted_within_any_memory_limit)
{
    static const uint64_t limits[] = {64, 500, 100000};
    struct fake fake = {.handler = answer_scan};
    fake_start(&fake);
    struct kv *kv = connect_to(fake.address, 30000);
    for (int run = 0; run < 6; run++) {
        struct ctl_keys keys = {
            .options = {.from = kv_text("10"), .to = kv_text("90"), .reverse = run % 2},
            .size_max = limits[run / 2]};
        struct kv_bytes key;
        for (int i = 0; i < 80; i++) {
            EXPECT_EQ(ctl_keys_next(kv, &keys, &key), KV_OK);
            EXPECT_EQ(strtol(key.data, NULL, 10), run % 2 == 0 ? 10 + i : 89 - i);
            EXPECT_LE(keys.size, keys.size_max);
        }
        EXPECT_EQ(ctl_keys_next(kv, &keys, &key), KV_ERR_NOT_FOUND);
        ctl_keys_close(&keys);
    }
    kv_close(kv);
    fake_stop(&fake);
}
