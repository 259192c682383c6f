/* Tests of storage/store_value.c: values at once or in the background, and what a disk that lies does to them. */
#include "tests/storage/store_model.h"

#include "storage/segment.h"
#include "storage/store_cache.h"
#include "storage/store_poll.h"
#include "storage/store_probe.h"

static struct model model; /* too big for the stack */

/* A store whose memory holds no values, with one key of @size bytes of value, packed if @is_packed. */
static const struct keydir_entry *begin(uint64_t size, bool is_packed, uint8_t **value)
{
    struct buf body = {0};
    struct buf packed = {0};
    model_init(&model, 7);
    model.config.tail_size = 0;
    model_bootstrap(&model);
    *value = mem_alloc(size);
    for (uint64_t i = 0; i < size; i++) {
        (*value)[i] = is_packed ? (uint8_t)(i / 100) : (uint8_t)prng_next(&model.prng);
    }
    struct effect effect = {
        .kind = EFFECT_PUT, .key = slice_text("key-00"), .value = slice_of(*value, size)};
    if (is_packed) {
        EXPECT_TRUE(compress_pack(effect.value, &packed));
        effect.flags = EFFECT_FLAG_LZ4;
        effect.value = buf_slice(&packed);
    }
    buf_u32(&body, 1);
    buf_u32(&body, 0);
    effect_encode(&effect, &body);
    model_add(&model, RECORD_COMMAND, buf_slice(&body));
    store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
    model_settle(&model);
    /* The newest group stays in memory: another one takes its place. */
    for (uint32_t i = 0; i < 3; i++) {
        model_add(&model, RECORD_BARRIER, (struct slice){0});
        store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
        model_settle(&model);
    }
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    buf_close(&packed);
    buf_close(&body);
    return keydir_find(store_keys(model.store), slice_text("key-00"));
}

static void end(uint8_t *value)
{
    mem_free(value);
    store_close(model.store);
    model_close(&model);
}

static void expect_stored(struct slice stored, bool is_packed, const uint8_t *value, uint64_t size)
{
    struct buf raw = {0};
    if (is_packed) {
        EXPECT_EQ(compress_unpack(stored, &raw), OK);
        stored = buf_slice(&raw);
    }
    EXPECT_TRUE(slice_equal(stored, slice_of(value, size)));
    buf_close(&raw);
}

TEST(store_value, cached_values_are_there_at_once_and_others_are_read)
{
    for (uint32_t i = 0; i < 2; i++) {
        const bool is_packed = i == 1;
        const uint64_t size = 5000;
        uint8_t *value;
        struct slice stored;
        struct store_read read = {0};
        const struct keydir_entry *entry = begin(size, is_packed, &value);
        EXPECT_EQ(keydir_info(entry).is_packed, is_packed);
        EXPECT_EQ(store_value_now(model.store, entry, &stored), OK);
        expect_stored(stored, is_packed, value, size);

        model.disk.cold_percent = 100;
        EXPECT_EQ(store_value_now(model.store, entry, &stored), ERR_AGAIN);
        store_read_begin(model.store, entry, (struct disk_flow){0}, &read);
        EXPECT_FALSE(read.is_done);
        sim_disk_settle(&model.disk);
        EXPECT_TRUE(read.is_done);
        EXPECT_EQ(store_read_value(&read, &stored), OK);
        expect_stored(stored, is_packed, value, size);
        EXPECT_EQ(store_read_value(&read, &stored), OK);
        store_read_close(&read);
        /* Who can wait needs no such thing. */
        EXPECT_EQ(store_value(model.store, entry, &stored), OK);
        EXPECT_TRUE(slice_equal(stored, slice_of(value, size)));
        end(value);
    }
}

TEST(store_value, a_finished_read_is_cached_unless_no_client_has_waited_for_it)
{
    uint8_t *value;
    struct slice stored;
    const struct keydir_entry *entry = begin(5000, false, &value);
    value_cache_set_limit(store_cache(model.store), MIB);
    for (uint32_t i = 0; i < 2; i++) {
        struct store_read read = {0};
        EXPECT_FALSE(store_value_is_in_memory(model.store, entry));
        store_read_begin(model.store, entry, (struct disk_flow){.is_background = i == 0}, &read);
        model.disk.disk.wait(model.disk.disk.context, &read.op);
        store_read_close(&read);
    }
    EXPECT_TRUE(store_value_is_in_memory(model.store, entry));
    EXPECT_EQ(store_value_in_memory(model.store, entry, &stored), OK);
    expect_stored(stored, false, value, 5000);
    end(value);
}

TEST(store_value, a_large_value_is_never_copied_in_a_turn)
{
    uint8_t *value;
    struct slice stored;
    struct store_read read = {0};
    const struct keydir_entry *entry = begin(STORE_READ_NOW_MAX, false, &value);
    EXPECT_EQ(store_value_now(model.store, entry, &stored), ERR_AGAIN);
    store_read_begin(model.store, entry, (struct disk_flow){0}, &read);
    sim_disk_settle(&model.disk);
    EXPECT_EQ(store_read_value(&read, &stored), OK);
    expect_stored(stored, false, value, STORE_READ_NOW_MAX);
    store_read_close(&read);
    end(value);
}

TEST(store_value, damage_is_found_in_the_background_too)
{
    uint8_t *value;
    struct slice stored;
    const struct keydir_entry *entry = begin(4000, true, &value);
    const struct keydir_info info = keydir_info(entry);
    char file[64];
    (void)snprintf(file, sizeof file, "shard-0000/%08u.log", info.place.file);
    model.disk.cold_percent = 100;
    for (uint64_t bit = 0; bit < 8 * (EFFECT_HEADER_SIZE + info.key.size + info.value_size);
         bit += 5) {
        struct store_read read = {0};
        sim_disk_flip(&model.disk, file, 8 * info.place.offset + bit);
        store_read_begin(model.store, entry, (struct disk_flow){0}, &read);
        sim_disk_settle(&model.disk);
        EXPECT_EQ(store_read_value(&read, &stored), ERR_CORRUPT);
        EXPECT_EQ(store_read_value(&read, &stored), ERR_CORRUPT);
        store_read_close(&read);
        sim_disk_flip(&model.disk, file, 8 * info.place.offset + bit);
    }
    struct store_read read = {0};
    memcpy(model.disk.read_error, file, strlen(file) + 1);
    store_read_begin(model.store, entry, (struct disk_flow){0}, &read);
    sim_disk_settle(&model.disk);
    EXPECT_EQ(store_read_value(&read, &stored), ERR_IO);
    store_read_close(&read);
    model.disk.read_error[0] = 0;
    end(value);
}

static bool is_always_queued(void *context, const struct disk_op *op)
{
    (void)context;
    return !op->is_probe;
}

static bool fails_within(uint64_t first_ms, uint64_t end_ms)
{
    bool has_failed = false;
    for (uint64_t now_ms = first_ms; now_ms < end_ms; now_ms += 500)
        has_failed |= store_probe_poll(model.store, now_ms).has_failed;
    return has_failed;
}

TEST(store_value, a_read_hangs_only_after_it_has_left_the_queue)
{
    uint8_t *value;
    struct store_read read = {0};
    const struct keydir_entry *entry = begin(3000, false, &value);
    model.disk.disk.is_queued = is_always_queued;
    store_read_begin(model.store, entry, (struct disk_flow){0}, &read);
    EXPECT_FALSE(fails_within(1000, 20000));

    model.disk.disk.is_queued = NULL;
    EXPECT_FALSE(fails_within(20000, 22000));
    EXPECT_TRUE(fails_within(22000, 24000));

    /* The probe finds a queue that does not move. */
    model.disk.disk.is_queued = is_always_queued;
    store_probe_begin(model.store, 24000);
    EXPECT_FALSE(fails_within(24000, 26000));
    EXPECT_TRUE(fails_within(26000, 28000));
    end(value);
    store_read_close(&read);
}

TEST(store_value, closing_waits_for_what_is_being_read)
{
    uint8_t *value;
    struct slice stored;
    struct store_read reads[3] = {0};
    const struct keydir_entry *entry = begin(3000, false, &value);
    for (uint32_t i = 0; i < 3; i++)
        store_read_begin(model.store, entry, (struct disk_flow){0}, &reads[i]);
    store_close(model.store);
    for (uint32_t i = 0; i < 3; i++) {
        EXPECT_TRUE(reads[i].is_done);
        EXPECT_EQ(store_read_value(&reads[i], &stored), OK);
        store_read_close(&reads[i]);
    }
    model_open(&model);
    end(value);
}

TEST(store_poll, a_cold_value_is_read_once_and_kept_for_a_while)
{
    uint8_t *value = NULL;
    struct slice read;
    const struct keydir_entry *entry = begin(9000, true, &value);
    model.disk.cold_percent = 100;
    model.disk.is_serving = true;
    EXPECT_EQ(store_poll_value(model.store, entry, &read), ERR_AGAIN);
    store_poll_turn(model.store, 1);
    store_poll_turn(model.store, 10000); /* A read in progress does not expire. */
    EXPECT_EQ(store_poll_value(model.store, entry, &read), ERR_AGAIN);

    sim_disk_settle(&model.disk);
    store_poll_turn(model.store, 10000);
    EXPECT_EQ(store_poll_value(model.store, entry, &read), OK);
    expect_stored(read, false, value, 9000);
    store_poll_turn(model.store, 10000 + STORE_POLL_KEEP_MS);
    EXPECT_EQ(store_poll_value(model.store, entry, &read), ERR_AGAIN);
    model.disk.is_serving = false;
    end(value);
}

TEST(store_poll, a_failed_read_is_reported_and_then_retried)
{
    uint8_t *value = NULL;
    struct slice read;
    const struct keydir_entry *entry = begin(900, false, &value);
    model.disk.cold_percent = 100;
    char name[SEGMENT_NAME_SIZE];
    segment_name(name, model.config.folder, keydir_info(entry).place.file);
    memcpy(model.disk.read_error, name, strlen(name) + 1);
    for (uint32_t i = 0; i < 2; i++) {
        EXPECT_EQ(store_poll_value(model.store, entry, &read), ERR_AGAIN);
        sim_disk_settle(&model.disk);
        EXPECT_EQ(store_poll_value(model.store, entry, &read), i == 0 ? ERR_IO : OK);
        model.disk.read_error[0] = 0;
    }
    end(value);
}

TEST(store_poll, the_timestamp_of_an_old_entry_comes_from_the_disk)
{
    uint8_t *value = NULL;
    struct record record;
    uint64_t size = 0;
    uint64_t stamp_ms = UINT64_MAX;
    const uint64_t index = revision_index(keydir_info(begin(900, false, &value)).revision);
    EXPECT_EQ(record_decode(buf_slice(&model.entries[index]->record), &record, &size), OK);
    EXPECT_EQ(store_poll_stamp(model.store, index, &stamp_ms), ERR_AGAIN);
    sim_disk_settle(&model.disk);
    EXPECT_EQ(store_poll_stamp(model.store, index, &stamp_ms), OK);
    EXPECT_EQ(stamp_ms, record.stamp_ms);
    end(value);
}
