/* Key files, and the keyring through crashes, corruption and a full disk. */
#include "node/metadata/bootstrap/encryption.h"
#include "tests/sim/sim_disk.h"
#include "tests/test.h"

#define OLD "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
#define OLD_UPPER "00112233445566778899AABBCCDDEEFF00112233445566778899AABBCCDDEEFF"
#define NEW "eec66fbdca56a2c45408fbb196b31153c45b27c8f5a3f5a1384c1d49c3960165"
#define OTHER "5a4bdd6b3adf10273042b098ef57b0432e87ba8a06bee02f93dff80b74e85ce4"
#define FOUR_TIMES(text) text text text text
#define ZEROS FOUR_TIMES("0000000000000000")

static struct sim_disk sim;
static struct keyring keyring;
static struct master_keys masters;
static char message[ERR_MESSAGE_SIZE];

static enum err parse(const char *text)
{
    return master_key_parse(slice_text(text), "path", &masters, message);
}

static enum err start(const char *keys)
{
    EXPECT_EQ(parse(keys), OK);
    return encryption_open(&sim.disk, &keyring, &masters, message);
}

static void crash(void)
{
    encrypted_disk_unwrap(&sim.disk);
    keyring_close(&keyring);
    sim_disk_crash(&sim);
}

/* True if the file became durable. */
static bool put(const char *name)
{
    EXPECT_EQ(sim.disk.replace(sim.disk.context, name, slice_text(name)), OK);
    return !sim_disk_stopped(&sim);
}

static void expect_file(const char *name)
{
    struct buf bytes = {0};
    EXPECT_EQ(disk_read_whole(&sim.disk, name, 100, &bytes), OK);
    EXPECT_TRUE(slice_equal(buf_slice(&bytes), slice_text(name)));
    buf_close(&bytes);
}

TEST(keyring, a_key_file_is_accepted_as_people_save_it)
{
    const char *const forms[] = {OLD "\n", "\xef\xbb\xbf" OLD "\r\n", OLD_UPPER, " \"" OLD "\"\t",
                                 "# new\n\n" OLD " # today\n" NEW};
    uint8_t wide[2 * sizeof OLD] = {0xff, 0xfe};
    for (size_t i = 0; OLD[i] != 0; i++) wide[2 + 2 * i] = (uint8_t)OLD[i];
    EXPECT_EQ(master_key_parse(slice_of(wide, sizeof wide), "path", &masters, message), OK);
    const struct master_key expected = masters.list[0];
    EXPECT_EQ(expected.secret[30], 0xee);
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        EXPECT_EQ(parse(forms[i]), OK);
        EXPECT_BYTES(&masters.list[0], &expected, sizeof expected);
    }
}

TEST(keyring, a_bad_key_file_is_rejected_and_never_quoted)
{
    const char *const forms[] = {"", "# " OLD, OLD "0", &OLD[1], &(OLD "g")[1], OLD "\nx", OLD NEW};
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        EXPECT_EQ(parse(forms[i]), ERR_INVALID);
        EXPECT_EQ(masters.count, 0);
        EXPECT_TRUE(strstr(message, "2233") == NULL);
    }
}

/* Checks that @key alone opens "file" after a crash, and ends the test's disk. */
static void expect_master_key(const char *key)
{
    crash();
    EXPECT_EQ(start(key), OK);
    expect_file("file");
    crash();
    sim_disk_close(&sim);
}

TEST(keyring, a_rotation_needs_the_current_key_and_a_random_new_one)
{
    static const struct {
        const char *file;
        enum keyring_problem problem;
    } cases[] = {
        {NEW, KEYRING_KEY_MISSING},
        {ZEROS, KEYRING_KEY_MISSING},
        {NEW "\n" OTHER, KEYRING_KEY_MISSING},
        {NEW "\n" NEW, KEYRING_KEY_MISSING},
        {NEW "\n# " OLD, KEYRING_KEY_MISSING},
        {ZEROS "\n" OLD, KEYRING_KEY_WEAK},
        {ZEROS "\n" NEW "\n" OLD, KEYRING_KEY_WEAK},
        {NEW "\n" OTHER "\n" OLD, KEYRING_NO_PROBLEM},
        {NEW "\n\xef\xbb\xbf" OLD_UPPER "\r\n", KEYRING_NO_PROBLEM},
        {"# new\r" NEW "\r\r '" OLD "' # old", KEYRING_NO_PROBLEM},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const bool rotates = cases[i].problem == KEYRING_NO_PROBLEM;
        sim_disk_init(&sim, i);
        EXPECT_EQ(start(OLD), OK);
        EXPECT_TRUE(put("file"));
        const uint64_t change_count = sim.change_count;

        EXPECT_EQ(parse(cases[i].file), OK);
        EXPECT_EQ(keyring_check_rotation(&keyring, &masters), cases[i].problem);
        EXPECT_EQ(keyring_rotate(&keyring, &sim.disk, &masters), rotates ? OK : ERR_INVALID);
        EXPECT_EQ(sim.change_count > change_count, rotates);
        expect_master_key(rotates ? NEW : OLD);
    }
}

TEST(keyring, an_import_and_a_rewrite_keep_the_master_key)
{
    struct sim_disk other;
    sim_disk_init(&other, 2);
    EXPECT_EQ(parse(OTHER), OK);
    EXPECT_EQ(keyring_rotate(&other.keyring, &other.disk, &masters), OK);
    sim_disk_init(&sim, 1);
    EXPECT_EQ(start(OLD), OK);
    EXPECT_TRUE(put("file"));

    EXPECT_EQ(parse(OTHER), OK);
    EXPECT_EQ(keyring_load(&keyring, &other.disk, KEYRING_FILE, &masters, message), OK);
    sim_disk_close(&other);
    EXPECT_EQ(keyring_rewrite(&keyring, &sim.disk, &masters), ERR_INVALID);
    EXPECT_EQ(parse(OTHER "\n" OLD), OK);
    EXPECT_EQ(keyring_rewrite(&keyring, &sim.disk, &masters), OK);
    expect_master_key(OLD);
}

TEST(keyring, placeholders_are_weak_and_random_keys_are_not)
{
    const char *const placeholders[] = {
        ZEROS,
        OLD,
        FOUR_TIMES("ffffffffffffffff"),
        FOUR_TIMES("deadbeefcafebabe"),
        FOUR_TIMES("0123456789abcdef"),
        "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f",
        "1234567890123456789012345678901234567890123456789012345678901234",
        "70617373776f7264000000000000000000000000000000000000000000000000"};
    for (size_t i = 0; i < sizeof placeholders / sizeof placeholders[0]; i++) {
        EXPECT_EQ(parse(placeholders[i]), OK);
        EXPECT_TRUE(master_key_is_weak(&masters.list[0]));
    }

    for (uint32_t i = 0; i < 10000; i++) {
        keyring_random(&keyring, masters.list[0].secret, MASTER_KEY_SIZE);
        EXPECT_FALSE(master_key_is_weak(&masters.list[0]));
    }
}

TEST(keyring, u7_a_power_cut_during_the_first_start_or_a_rotation_loses_nothing)
{
    for (uint64_t seed = 0; seed < 200; seed++) {
        sim_disk_init(&sim, seed);
        sim_disk_stop_after(&sim, 1 + seed % 5);
        EXPECT_EQ(start(OLD), OK);
        const bool has_first = put("first");
        EXPECT_EQ(parse(NEW "\n" OLD), OK);
        EXPECT_EQ(keyring_rotate(&keyring, &sim.disk, &masters), OK);
        const bool is_rotated = !sim_disk_stopped(&sim);
        const bool has_second = put("second");
        crash();
        if (is_rotated) EXPECT_EQ(start(OLD), ERR_INVALID);
        EXPECT_EQ(start(is_rotated ? NEW : NEW "\n" OLD), OK);
        if (has_first) expect_file("first");
        if (has_second) expect_file("second");
        crash();
        sim_disk_close(&sim);
    }
}

TEST(keyring, f07_corruption_is_tolerated_or_named_but_is_never_a_wrong_key)
{
    sim_disk_init(&sim, 1);
    EXPECT_EQ(start(OLD), OK);
    EXPECT_TRUE(put("file"));
    crash();
    const uint64_t change_count = sim.change_count;
    for (uint64_t bit = 0; bit < 132 * 8; bit++) {
        for (uint32_t step = 0; step < 4; step++) {
            sim_disk_flip(&sim, KEYRING_FILE, bit + step % 2 * 8 * 4096);
            EXPECT_EQ(start(OLD), step == 1 ? ERR_CORRUPT : OK);
            if (step != 1) expect_file("file");
            EXPECT_EQ(keyring_is_intact(&keyring, &sim.disk), step == 3);
            crash();
        }
    }
    EXPECT_EQ(sim.change_count, change_count);
    sim_disk_close(&sim);
}

TEST(keyring, f11_a_data_key_that_was_not_saved_is_not_used)
{
    sim_disk_init(&sim, 1);
    EXPECT_EQ(start(OLD), OK);
    for (uint32_t i = 0; i < 70; i++) /* More than one block of keys. */
        EXPECT_EQ(keyring_rotate(&keyring, &sim.disk, &masters), OK);
    sim.capacity = 0;
    EXPECT_EQ(keyring_rotate(&keyring, &sim.disk, &masters), ERR_NOSPACE);
    sim.capacity = UINT64_MAX;
    EXPECT_TRUE(put("file"));
    crash();
    sim_disk_flip(&sim, KEYRING_FILE, 0);
    EXPECT_EQ(start(OLD), OK);
    expect_file("file");
    crash();
    sim_disk_close(&sim);
}
