/* Tests of the readers of whole segments (the scrubber and store_replay.h), and of a segment size that is lowered. */
#include "tests/storage/store_model.h"

#include "storage/store_inner.h"
#include "storage/store_memory.h"
#include "storage/store_replay.h"

static struct model model;

static void begin(uint64_t segment_size)
{
    model_init(&model, 5);
    model.config.segment_size = segment_size;
    model_bootstrap(&model);
}

static void end(void)
{
    store_close(model.store);
    model_close(&model);
}

/* Appends an entry of 48 KiB, whose hint is almost as large. */
static void append_small_puts(void)
{
    struct buf body = {0};
    buf_u32(&body, 1024);
    buf_u32(&body, 0);
    const struct effect put = {
        .kind = EFFECT_PUT, .key = slice_text("key-00"), .value = slice_text("value")};
    for (uint32_t i = 0; i < 1024; i++) effect_encode(&put, &body);
    model_add(&model, RECORD_COMMAND, buf_slice(&body));
    buf_close(&body);
    store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
    EXPECT_EQ(store_flush_wait(model.store), OK);
}

static void seal(void)
{
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    EXPECT_TRUE(store_seal_early(model.store));
    model_idle(&model);
}

/* Runs one pass, and returns the most memory that it took. */
static uint64_t scrub(void)
{
    const uint64_t before = mem_used(), passes = store_stats(model.store).scrub_passes;
    uint64_t peak = before;
    model.store->config.scrub_rate = 100 * MIB;
    for (uint32_t i = 0; store_stats(model.store).scrub_passes == passes; i++) {
        EXPECT_LT(i, 10000);
        model.now_ms += 100;
        store_turn(model.store, model.now_ms);
        sim_disk_settle(&model.disk);
        if (mem_used() > peak) peak = mem_used();
    }
    EXPECT_EQ(store_damage(model.store)->count, 0);
    return peak - before;
}

TEST(store_scrub, memory_does_not_depend_on_the_size_of_a_file)
{
    begin(8 * MIB);
    for (uint32_t i = 0; i < 128; i++) append_small_puts();
    seal();
    const struct file_info *file = model.store->catalog.order[0];
    EXPECT_LT(5 * MIB, file->hint_size);
    EXPECT_LT(scrub(), 2 * MIB);
    EXPECT_EQ(store_stats(model.store).scrub_hints, 0);
    EXPECT_LT(store_stats(model.store).scrub_bytes, file->file.used + file->hint_size / 4 * 5);
    end();
}

TEST(store_scrub, truncated_entries_do_not_make_a_hint_look_wrong)
{
    begin(MIB);
    for (uint32_t i = 0; i < 8; i++) append_small_puts();
    model_cut(&model, 5);
    append_small_puts();
    seal();
    (void)scrub();
    EXPECT_EQ(store_stats(model.store).scrub_hints, 0);
    end();
}

/* Replaces the hint @name with one that has valid checksums, but another expiry in its first entry. */
static void falsify(const char *name, const struct log_file *file)
{
    const struct hint_segment segment = hint_build_segment(model.config.cluster_id, file);
    struct hint_reader reader;
    struct hint hint;
    hint_init(&hint, file->file_id);
    EXPECT_EQ(hint_reader_open(&reader, model.config.disk, name, &segment), OK);
    for (struct hint_entry entry; hint_reader_next(&reader, &entry) == OK;) {
        entry.expiry_ms += hint.entry_count == 0;
        hint_add(&hint, &entry);
    }
    hint_reader_close(&reader);
    sim_disk_put(&model.disk, name, hint_finish(&hint, &segment));
    hint_close(&hint);
}

TEST(store_scrub, a_bad_hint_is_rebuilt)
{
    char name[HINT_NAME_SIZE];
    begin(MIB);
    for (uint32_t i = 0; i < 16; i++) append_small_puts();
    seal();
    const struct log_file *file = &model.store->manifest.files[0];
    hint_name(name, model.config.folder, file->number);
    const uint64_t size = sim_disk_file(&model.disk, name).size;
    const uint64_t hash = hash64(sim_disk_file(&model.disk, name).data, size);

    for (uint32_t fault = 0; fault < 5; fault++) {
        if (fault < 2) sim_disk_flip(&model.disk, name, fault * (8 * size - 1));
        if (fault == 2) sim_disk_truncate(&model.disk, name, size - 1);
        if (fault == 3) EXPECT_TRUE(sim_disk_drop(&model.disk, name));
        if (fault == 4) falsify(name, file);
        (void)scrub();
        EXPECT_EQ(store_stats(model.store).scrub_hints, fault + 1);
        EXPECT_EQ(hash64(sim_disk_file(&model.disk, name).data, size), hash);
    }
    end();
}

TEST(store_replay, truncated_entries_are_skipped)
{
    begin(256 * KIB);
    /* Some entries are truncated within their segment, and some from the next one. */
    for (uint32_t round = 0; round < 6; round++) {
        for (uint32_t i = 0; i < 4; i++) append_small_puts();
        model_cut(&model, model.last_index - 1);
    }
    append_small_puts();
    seal();

    struct store_replay replay = {.next_index = 3};
    enum err err = OK;
    for (uint32_t i = 0; i < 1000 && err == OK; i++) {
        err = store_replay_turn(model.store, &replay, UINT64_MAX);
        sim_disk_settle(&model.disk);
    }
    EXPECT_EQ(err, ERR_NOT_FOUND);
    struct reader reader = reader_of(buf_slice(&replay.records));
    for (uint64_t index = 3; index <= model.last_index; index++) {
        const struct slice record = buf_slice(&model.entries[index]->record);
        EXPECT_TRUE(slice_equal(reader_bytes(&reader, record.size), record));
    }
    EXPECT_TRUE(reader.at == reader.end);
    store_replay_close(&replay);
    end();
}

TEST(store_memory, a_lower_segment_size_applies_to_segments_that_exist_already)
{
    begin(2 * MIB);
    model_idle(&model);
    for (uint32_t i = 0; i < 40; i++) {
        store_limit_segments(model.store, 128 * KIB);
        append_small_puts();
    }
    seal();
    for (uint32_t i = 0; i < model.store->manifest.file_count; i++)
        EXPECT_LT(model.store->manifest.files[i].used, 192 * KIB);

    store_close(model.store);
    model_open(&model);
    EXPECT_EQ(store_applied_index(model.store), model.last_index);
    end();
}
