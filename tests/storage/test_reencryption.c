/* After a rotation, the log leaves its data key, files are re-encrypted, and unused keys are dropped. */
#include "storage/encrypted_disk.h"
#include "storage/encrypted_file.h"
#include "storage/key_usage.h"
#include "storage/log_index.h"
#include "tests/storage/log_fixture.h"

#define SIZE (DISK_UNSYNCED_MAX + 1001u)
#define STEP_COUNT 8u /* More than one file takes. */

static struct sim_disk sim;
static struct disk *const disk = &sim.disk;
static uint8_t contents[SIZE], found[SIZE];
static disk_file handle;
static uint64_t now_ms;

static void begin(uint64_t seed)
{
    for (uint32_t i = 0; i < SIZE; i++) contents[i] = (uint8_t)(i % 251);
    sim_disk_init(&sim, seed);
    sim_disk_encrypt(&sim);
    EXPECT_EQ(disk->create(disk->context, "file", 0, slice_of(contents, SIZE), &handle), OK);
    keyring_add_ephemeral(&sim.keyring);
}

static void start_pass(uint64_t rate)
{
    const struct encrypted_disk_rewrite options = {
        .folder = "store", .rate = rate, .free_size_min = MIB};
    for (uint32_t i = 0; i < 2; i++) encrypted_disk_rewrite_tick(disk, &options, now_ms += 60000);
}

static void finish(void)
{
    sim_disk_settle(&sim);
    start_pass(64 * MIB);
    sim_disk_settle(&sim);
}

static void begin_and_step(uint32_t count)
{
    begin(count);
    start_pass(64 * MIB);
    while (count-- > 0) (void)sim_disk_step(&sim);
}

static bool is_current(void)
{
    return get_u64(sim_disk_file(&sim, "file").data + 16) == sim.keyring.newest->id;
}

static void expect_file(const char *name, struct slice expected)
{
    struct buf bytes = {0};
    EXPECT_EQ(disk_read_whole(disk, name, SIZE, &bytes), OK);
    EXPECT_TRUE(slice_equal(buf_slice(&bytes), expected));
    buf_close(&bytes);
}

TEST(reencryption, a_handle_and_its_pending_read_outlive_the_original)
{
    begin_and_step(0);
    struct disk_op read = {
        .kind = DISK_READ, .lane = DISK_LANE_READ, .file = handle, .size = SIZE, .into = found};
    disk->submit(disk->context, &read);
    while (sim.lanes[DISK_LANE_BULK].first != NULL) (void)sim_disk_step(&sim);
    EXPECT_TRUE(is_current() && sim.lanes[DISK_LANE_READ].first != NULL);
    EXPECT_TRUE(sim_disk_used(&sim) > 2 * SIZE);

    disk->wait(disk->context, &read);
    EXPECT_EQ(memcmp(found, contents, SIZE), 0);
    EXPECT_TRUE(sim_disk_used(&sim) < 2 * SIZE);
    EXPECT_TRUE(!encrypted_disk_is_retired(disk, handle));
    EXPECT_EQ(disk->read_now(disk->context, handle, 7, found, 100), OK);
    EXPECT_EQ(memcmp(found, contents + 7, 100), 0);
    sim_disk_close(&sim);
}

TEST(reencryption, a_write_at_any_step_is_kept)
{
    for (uint32_t i = 0; i < 3 * STEP_COUNT; i++) {
        begin_and_step(i / 3);
        /* The event loop has not seen the completion of this step. */
        struct disk_op *step = sim.lanes[DISK_LANE_BULK].first;
        if (i % 3 == 2 && step != NULL) {
            (void)step->prepare(step);
            step->prepare = NULL;
        }

        contents[5] ^= 1;
        struct disk_op write = {.kind = DISK_WRITE,
                                .lane = DISK_LANE_READ,
                                .file = handle,
                                .data = slice_of(contents, 16)};
        disk->submit(disk->context, &write);
        if (i % 3 > 0) disk->wait(disk->context, &write);
        finish();
        EXPECT_TRUE(is_current());
        expect_file("file", slice_of(contents, SIZE));
        sim_disk_close(&sim);
    }
}

TEST(reencryption, a_replacement_removal_or_rename_at_any_step_is_kept)
{
    for (uint32_t i = 0; i < 3 * STEP_COUNT; i++) {
        begin_and_step(i / 3);
        disk->close(disk->context, handle);
        if (i % 3 == 0) EXPECT_EQ(disk->replace(disk->context, "file", slice_text("new")), OK);
        if (i % 3 == 1) EXPECT_EQ(disk->remove(disk->context, "file"), OK);
        if (i % 3 == 2) EXPECT_EQ(disk->rename(disk->context, "file", "moved"), OK);
        finish();

        EXPECT_EQ(sim_disk_exists(&sim, "file"), i % 3 == 0);
        EXPECT_TRUE(!sim_disk_exists(&sim, "rewrite.tmp"));
        if (i % 3 == 0) expect_file("file", slice_text("new"));
        if (i % 3 == 2) expect_file("moved", slice_of(contents, SIZE));
        sim_disk_close(&sim);
    }
}

TEST(reencryption, canceling_at_any_step_never_blocks_and_leaves_no_copy)
{
    for (uint32_t count = 0; count < 8; count++) {
        begin_and_step(count);
        sim.is_serving = true;
        for (uint32_t i = 0; i < 3; i++) {
            encrypted_disk_rewrite_cancel(disk);
            sim_disk_settle(&sim);
        }
        encrypted_disk_rewrite_stop(disk); /* It has nothing left to remove. */
        sim.is_serving = false;

        disk_file copy = -1;
        EXPECT_EQ(disk->open(disk->context, "rewrite.tmp", false, &copy), ERR_NOT_FOUND);
        expect_file("file", slice_of(contents, SIZE));
        sim_disk_close(&sim);
    }
}

TEST(reencryption, canceling_does_not_wait_for_the_delay_that_compaction_causes)
{
    const struct encrypted_disk_rewrite options = {
        .folder = "store", .rate = 64 * MIB, .is_compacting = true};
    begin_and_step(1);
    encrypted_disk_rewrite_tick(disk, &options, now_ms += 1000);
    sim_disk_settle(&sim);
    EXPECT_TRUE(sim_disk_exists(&sim, "rewrite.tmp") && !is_current());

    sim.is_serving = true;
    encrypted_disk_rewrite_cancel(disk);
    sim_disk_settle(&sim);
    sim.is_serving = false;
    EXPECT_TRUE(!sim_disk_exists(&sim, "rewrite.tmp"));
    expect_file("file", slice_of(contents, SIZE));
    sim_disk_close(&sim);
}

TEST(reencryption, a_power_cut_at_any_change_keeps_the_contents)
{
    for (uint32_t i = 0; i < 24; i++) {
        begin(i);
        sim_disk_stop_after(&sim, 1 + i % 4);
        finish();
        EXPECT_TRUE(sim_disk_stopped(&sim));
        sim_disk_crash(&sim);
        finish();
        EXPECT_TRUE(is_current());
        expect_file("file", slice_of(contents, SIZE));
        sim_disk_close(&sim);
    }
}

TEST(reencryption, waits_for_space_for_a_readable_file_and_for_its_rate)
{
    begin(1);
    sim.capacity = 2 * SIZE + MIB / 2;
    finish();
    EXPECT_TRUE(!is_current());

    sim.capacity = UINT64_MAX;
    memcpy(sim.read_error, "file", sizeof "file");
    sim.read_error_start = ENCRYPTED_HEADER_SIZE + DISK_UNSYNCED_MAX;
    finish();
    EXPECT_TRUE(!is_current());

    sim.read_error[0] = 0;
    start_pass(100 * KIB);
    sim_disk_settle(&sim);
    EXPECT_TRUE(!is_current());
    finish();
    EXPECT_TRUE(is_current());
    sim_disk_close(&sim);
}

static bool scan_finds_unused_key(void)
{
    struct disk *inner = encrypted_disk_inner(disk);
    struct key_usage usage = key_usage_begin(&sim.keyring);
    disk_file file = -1;
    EXPECT_EQ(inner->open(inner->context, "file", false, &file), OK);
    (void)key_usage_add(&usage, inner, file, SIZE);
    inner->close(inner->context, file);
    return key_usage_end(&usage);
}

TEST(reencryption, a_key_stays_while_a_file_has_it_or_is_unreadable)
{
    begin(1);
    EXPECT_TRUE(!scan_finds_unused_key());
    EXPECT_EQ(sim.keyring.retired_size, SIZE);
    memcpy(sim.read_error, "file", sizeof "file");
    EXPECT_TRUE(!scan_finds_unused_key());

    sim.read_error[0] = 0;
    finish();
    EXPECT_TRUE(scan_finds_unused_key());
    EXPECT_EQ(sim.keyring.retired_size, 0);
    sim_disk_close(&sim);
}

TEST(reencryption, a_key_stays_if_the_scan_may_have_missed_a_file)
{
    begin(1);
    struct disk_op create = {.kind = DISK_REPLACE, .name = "new", .data = slice_text("new")};
    disk->submit(disk->context, &create);
    keyring_add_ephemeral(&sim.keyring);
    EXPECT_TRUE(!scan_finds_unused_key());
    disk->wait(disk->context, &create);
    EXPECT_TRUE(scan_finds_unused_key());

    struct key_usage usage = key_usage_begin(&sim.keyring);
    EXPECT_EQ(disk->rename(disk->context, "file", "moved"), OK);
    EXPECT_TRUE(!key_usage_end(&usage));
    sim_disk_close(&sim);
}

TEST(reencryption, no_write_waits_for_the_segment_with_the_new_key)
{
    static struct fixture f;
    fixture_init(&f, 1);
    sim_disk_encrypt(&f.disk);
    fixture_open(&f);
    fixture_append(&f, 1, 10);
    fixture_sync(&f);
    log_turn(&f.log, 0);
    sim_disk_settle(&f.disk);

    f.disk.keyring.outgoing = f.disk.keyring.newest;
    keyring_add_ephemeral(&f.disk.keyring);
    for (uint32_t i = 0; i < 3; i++) {
        log_follow_key(&f.log);
        fixture_append(&f, 1, 10);
        fixture_flush(&f);
        EXPECT_TRUE(f.log.write_pending);
        log_turn(&f.log, 0);
        sim_disk_settle(&f.disk);
    }
    EXPECT_TRUE(!encrypted_disk_is_outdated(&f.disk.disk, f.log.active->handle));
    fixture_verify(&f);
    fixture_end(&f);
}

TEST(reencryption, no_entry_after_a_rotation_has_the_retired_key)
{
    static struct fixture f;
    for (uint32_t state = 0; state < 4; state++) {
        fixture_init(&f, state);
        sim_disk_encrypt(&f.disk);
        fixture_open(&f);
        fixture_append(&f, 1, 10);
        fixture_sync(&f);
        log_turn(&f.log, 0);
        sim_disk_settle(&f.disk);

        /* The log is idle, has a pending entry, writes it, or has placed the next one too. */
        if (state >= 1) fixture_append(&f, 1, 10);
        if (state >= 2) fixture_flush(&f);
        if (state >= 3) fixture_append(&f, 1, 10);
        if (state >= 3) log_place(&f.log, f.log.last_index);
        keyring_add_ephemeral(&f.disk.keyring);
        fixture_append(&f, 1, 10);
        fixture_sync(&f);

        struct place place;
        struct slice bytes;
        EXPECT_EQ(log_entry(&f.log, f.log.last_index, &place, &bytes), OK);
        EXPECT_TRUE(
            !encrypted_disk_is_retired(&f.disk.disk, log_segment_find(&f.log, place.file)->handle));
        fixture_verify(&f);
        fixture_end(&f);
    }
}
