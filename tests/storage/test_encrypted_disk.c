/* An encrypted disk behaves like a plain one, and stores no plaintext. */
#include "storage/encrypted_disk.h"
#include "storage/encrypted_file.h"
#include "storage/segment.h"
#include "tests/sim/sim_disk.h"
#include "tests/storage/crash_world.h"
#include "tests/test.h"

#define TEXT "a value that nobody may read"

static struct sim_disk sim;
static struct disk *const disk = &sim.disk;

static void begin(void)
{
    sim_disk_init(&sim, 1);
    sim_disk_encrypt(&sim);
    EXPECT_EQ(disk->replace(disk->context, "file", slice_text(TEXT)), OK);
}

static enum err run(struct disk_op op)
{
    disk->submit(disk->context, &op);
    disk->wait(disk->context, &op);
    return op.result;
}

static enum err read_text(void)
{
    struct buf bytes = {0};
    const enum err err = disk_read_whole(disk, "file", 100, &bytes);
    if (err == OK) EXPECT_TRUE(slice_equal(buf_slice(&bytes), slice_text(TEXT)));
    buf_close(&bytes);
    return err;
}

TEST(encrypted_disk, equal_files_differ_on_disk_and_keep_their_size)
{
    begin();
    EXPECT_EQ(run((struct disk_op){.kind = DISK_REPLACE, .name = "twin", .data = slice_text(TEXT)}),
              OK);
    const uint8_t *stored = sim_disk_file(&sim, "file").data + ENCRYPTED_HEADER_SIZE;
    EXPECT_NE(memcmp(stored, TEXT, 8), 0);
    EXPECT_NE(memcmp(stored, sim_disk_file(&sim, "twin").data + ENCRYPTED_HEADER_SIZE, 8), 0);
    sim_disk_crash(&sim);
    EXPECT_EQ(read_text(), OK);
    sim_disk_close(&sim);
}

TEST(encrypted_disk, reads_and_extending_writes_work_at_any_alignment)
{
    static uint8_t model[40000], found[sizeof model];
    struct prng prng = prng_seed(2);
    disk_file file = -1;
    uint64_t end = 12;
    begin();
    EXPECT_EQ(disk->create(disk->context, "log", end, slice_text(""), &file), OK);
    for (uint32_t i = 0; i < 600; i++) {
        const uint64_t size = 1 + prng_below(&prng, i % 20 == 19 ? 9000 : 40);
        const uint64_t offset = (i % 2 == 0 ? end : prng_below(&prng, end + 50)) %
                                (sizeof model - size);
        for (uint64_t k = 0; k < size; k++) model[offset + k] = (uint8_t)prng_below(&prng, 256);
        EXPECT_EQ(run((struct disk_op){.kind = DISK_WRITE,
                                       .file = file,
                                       .offset = offset,
                                       .data = slice_of(model + offset, size)}),
                  OK);
        if (offset + size > end) end = offset + size;

        const uint64_t from = prng_below(&prng, end);
        EXPECT_EQ(run((struct disk_op){
                      .kind = DISK_READ, .file = -1, .name = "log", .size = end, .into = found}),
                  OK);
        EXPECT_EQ(memcmp(found, model, end), 0);
        EXPECT_EQ(disk->read_now(disk->context, file, from, found, end - from), OK);
        EXPECT_EQ(memcmp(found, model + from, end - from), 0);
    }
    EXPECT_EQ(run((struct disk_op){.kind = DISK_TRIM, .file = file, .size = 4096}), OK);
    EXPECT_EQ(disk->read(disk->context, file, 4000, found, 96), OK);
    EXPECT_EQ(disk->read(disk->context, file, 4000, found, 97), ERR_CORRUPT);
    sim_disk_close(&sim);
}

TEST(encrypted_disk, f07_either_copy_of_the_header_is_enough)
{
    begin();
    for (uint64_t bit = 0; bit < 56 * 8; bit++) {
        for (uint32_t step = 0; step < 4; step++) {
            sim_disk_flip(&sim, "file", bit + step % 2 * 8 * ENCRYPTED_HEADER_SIZE / 2);
            EXPECT_EQ(read_text(), step == 1 ? ERR_CORRUPT : OK);
        }
    }
    sim_disk_close(&sim);
}

TEST(encrypted_disk, f10_an_unreadable_header_is_tried_again)
{
    disk_file file = -1;
    char byte = 0;
    begin();
    memcpy(sim.read_error, "file", sizeof "file");
    sim.read_error_end = ENCRYPTED_HEADER_SIZE / 2;
    EXPECT_EQ(read_text(), OK);
    sim.read_error_end = ENCRYPTED_HEADER_SIZE;
    EXPECT_EQ(disk->open(disk->context, "file", true, &file), OK);
    EXPECT_EQ(disk->read(disk->context, file, 0, &byte, 1), ERR_IO);
    EXPECT_EQ(disk->write_sync(disk->context, file, 0, slice_text("x")), ERR_IO);
    sim.read_error[0] = 0;
    EXPECT_EQ(disk->read(disk->context, file, 0, &byte, 1), OK);
    EXPECT_EQ(byte, 'a');
    sim_disk_close(&sim);
}

TEST(encrypted_disk, a_file_of_another_keyring_is_foreign_and_not_corrupt)
{
    begin();
    encrypted_disk_unwrap(disk);
    keyring_close(&sim.keyring);
    sim_disk_encrypt(&sim);
    EXPECT_EQ(read_text(), ERR_FOREIGN);
    sim_disk_close(&sim);
}

/* Without the later group as a proof, the lost one would pass for a torn write. */
TEST(encrypted_disk, f06_f07_a_lost_group_is_noticed_although_the_next_header_rots)
{
    static struct world world;
    static const uint8_t zeros[SECTOR_SIZE];
    const char *name = WORLD_FOLDER "/00000001.log";
    const uint64_t lost = ENCRYPTED_HEADER_SIZE + 2 * SEGMENT_BLOCK_SIZE;
    for (uint64_t i = 0; i < 2 * GROUP_HEADER_SIZE; i++) {
        world_init(&world, 1);
        world.config.segment_size = 8 * SEGMENT_BLOCK_SIZE;
        sim_disk_encrypt(&world.disk);
        EXPECT_EQ(world_open(&world), OK);
        EXPECT_TRUE(world_bootstrap(&world) && world_group(&world, 1));
        EXPECT_TRUE(i % 2 == 0 ? world_group(&world, 1) : world_idle(&world));
        world_crash(&world, false);
        EXPECT_EQ(get_u64(sim_disk_file(&world.disk, name).data + lost + 2 * SEGMENT_BLOCK_SIZE),
                  0);
        sim_disk_spoil(&world.disk, name, lost, slice_of(zeros, sizeof zeros));
        sim_disk_flip(&world.disk, name, 8 * (lost + SEGMENT_BLOCK_SIZE + i / 2));
        EXPECT_EQ(world_judge(&world), WORLD_REFUSED);
        world_end(&world);
    }
}
