/* Counting what has expired. */
#include "tests/test.h"

#include <stdio.h>
#include <string.h>

#include "storage/base/prng.h"
#include "storage/format/reserved.h"
#include "storage/index/keydir.h"

/* The server's own are counted by nobody, whether a few or many keys fell due. */
TEST(due, keys_that_are_due_are_counted_at_any_moment)
{
    struct keydir *keydir = keydir_create(1);
    struct prng prng = prng_seed(2);
    static uint64_t expiries[5000];
    for (uint32_t step = 0; step < 20000; step++) {
        char name[32];
        const uint32_t i = (uint32_t)prng_below(&prng, 5000);
        const bool is_reserved = i % 10 == 0;
        const int size = snprintf(name, sizeof name, "%s%u", is_reserved ? "...." : "key", i);
        if (is_reserved) memcpy(name, RESERVED_PREFIX, RESERVED_PREFIX_SIZE);
        const struct slice key = slice_of(name, (uint64_t)size);
        const struct moment now = {
            .log_ms = prng_below(&prng, step % 50 == 0 ? 1200 : 20) + step / 20,
            .wall_ms = prng_below(&prng, step % 50 == 0 ? 1200 : 20) + step / 25,
        };
        expiries[i] = prng_below(&prng, 4) == 0 ? 0 : 1 + prng_below(&prng, 1000);
        if (expiries[i] > 0 && prng_below(&prng, 2) == 0) expiries[i] |= EXPIRY_WALL;
        if (prng_below(&prng, 4) == 0) {
            (void)keydir_remove(keydir, key, NULL);
            expiries[i] = 0;
        } else {
            keydir_put(keydir, key, key, 0, step + 1, expiries[i], (struct place){0}, NULL);
        }
        if (step % 7 != 0) continue;
        uint64_t due = 0;
        for (uint32_t k = 0; k < 5000; k++) {
            due += k % 10 != 0 && moment_passed(now, expiries[k]);
        }
        EXPECT_EQ(keydir_due(keydir, now), due);
    }
    keydir_destroy(keydir);
}
