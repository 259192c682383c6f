/* Tests of the archive's format, merging, pruning and reading, on a directory. */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_log.h"
#include "client/kvctl/backup/archive_prune.h"
#include "client/kvctl/backup/archive_snapshot.h"
#include "client/kvctl/backup/source_archive.h"
#include "storage/format/effect.h"
#include "storage/offsets.h"
#include "tests/test.h"

static char directory[32];
static char message[ERR_MESSAGE_SIZE];
static struct archive archive;
static struct archive_catalog catalog;
static struct archive_log writer;
static struct archive_head head;
static const atomic_bool never;

static void begin(void)
{
    (void)snprintf(directory, sizeof directory, "archive-test-XXXXXX");
    EXPECT_TRUE(mkdtemp(directory) != NULL);
    EXPECT_EQ(archive_open(&archive, &(struct source_options){.location = directory}, message), OK);
    archive.cluster_id = 7;
    writer = (struct archive_log){0};
    head = (struct archive_head){0};
    EXPECT_EQ(archive_put_head(&archive, &head, message), OK);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status, (void)type, (void)walk;
    return remove(path);
}

static void end(void)
{
    archive_catalog_close(&catalog);
    archive_close(&archive);
    buf_close(&writer.records);
    EXPECT_EQ(nftw(directory, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
}

#define PUT(...)                                                                                   \
    EXPECT_EQ(archive_put_marker(&archive,                                                         \
                                 &(struct archive_object){.cluster_id = 7, .kind = __VA_ARGS__},   \
                                 message),                                                         \
              OK)

static uint64_t count_of(enum archive_kind kind)
{
    struct archive_objects objects = {0};
    EXPECT_EQ(archive_find(&archive, kind, 0, &objects, message), OK);
    const uint64_t count = objects.count;
    archive_objects_close(&objects);
    return count;
}

static enum err check(void)
{
    EXPECT_EQ(archive_catalog_load(&archive, 0, &catalog, message), OK);
    return archive_catalog_check(&catalog, message);
}

/* Ships the next entry in an object of its own. Entry n has the time n seconds. */
static void ship(void)
{
    const uint64_t index = ++head.log_index;
    record_encode(
        &(struct record){
            .index = index, .term = 1, .stamp_ms = 1000 * index, .type = RECORD_BARRIER},
        &writer.records);
    archive_log_appended(&writer, 0, 0);
    EXPECT_EQ(archive_log_flush(&writer, &archive, &head.log, message), OK);
}

static void put_snapshot_at_2(void)
{
    const struct archive_object snapshot = {.kind = ARCHIVE_SNAPSHOT, .cluster_id = 7, .index = 2};
    const struct log_file file = {
        .number = 1, .file_id = 1, .first_index = 1, .last_index = 2, .used = 65536};
    const struct archive_object part = archive_format_part(&snapshot, &file, 0);
    struct manifest manifest = {
        .number = 1, .base_index = 2, .base_term = 1, .change_index = 1, .has_state_hash = true};
    struct buf bytes = {0};
    buf_u64(&manifest.change, 1);
    manifest_add(&manifest, &file);
    manifest_encode(&manifest, &bytes);
    EXPECT_EQ(archive_put_marker(&archive, &part, message), OK);
    EXPECT_EQ(archive_put(&archive, &snapshot, buf_slice(&bytes), 0, message), OK);
    manifest_close(&manifest);
    buf_close(&bytes);
}

TEST(archive, every_byte_and_the_name_are_covered_by_the_checksum)
{
    struct archive_object object = {.kind = ARCHIVE_PART, .cluster_id = 7};
    struct buf bytes = {0};
    struct buf payload = {0};
    uint64_t hash = 0;
    archive_format_encode(&object, slice_text("some payload"), 42, &bytes);
    for (uint64_t at = 0; at < bytes.size; at++) {
        bytes.data[at] ^= 1;
        EXPECT_EQ(archive_format_decode(&object, buf_slice(&bytes), &payload, &hash), ERR_CORRUPT);
        bytes.data[at] ^= 1;
        EXPECT_EQ(archive_format_decode(&object, slice_of(bytes.data, at), &payload, &hash),
                  ERR_CORRUPT);
    }
    EXPECT_EQ(archive_format_decode(&object, buf_slice(&bytes), &payload, &hash), OK);
    EXPECT_EQ(hash, 42);
    object.cluster_id++;
    EXPECT_EQ(archive_format_decode(&object, buf_slice(&bytes), &payload, &hash), ERR_CORRUPT);
    buf_close(&bytes);
    buf_close(&payload);
}

TEST(archive, a_reader_survives_a_merge_follows_the_head_and_stops_at_a_lost_object)
{
    struct ctl ctl = {0};
    struct source *source = NULL;
    struct buf records = {0};
    begin();
    put_snapshot_at_2();
    while (head.log_index < ARCHIVE_LOG_MERGE_COUNT - 1) ship();
    EXPECT_EQ(source_archive_open(&ctl, &(struct source_options){.location = directory}, &source,
                                  message),
              OK);
    EXPECT_EQ(source->last_index, head.log_index);
    ship();
    EXPECT_EQ(writer.merged_index, 1);
    EXPECT_EQ(archive_prune_merged(&archive, 1, &never, message), OK);
    EXPECT_EQ(count_of(ARCHIVE_LOG), 1);
    EXPECT_EQ(source->read_log(source, 5, &records, message), OK);
    EXPECT_EQ(records.size, (head.log_index - 4) * RECORD_HEADER_SIZE);
    EXPECT_EQ(source->read_log(source, head.log_index + 1, &records, message), OK);
    EXPECT_EQ(records.size, 0);
    head.wall_ms = 77;
    ship();
    EXPECT_EQ(archive_put_head(&archive, &head, message), OK);
    EXPECT_EQ(source->read_log(source, head.log_index, &records, message), OK);
    EXPECT_EQ(records.size, RECORD_HEADER_SIZE);
    EXPECT_EQ(archive_delete(&archive, &head.log, message), OK);
    EXPECT_EQ(source->read_log(source, head.log_index, &records, message), ERR_NOT_FOUND);
    EXPECT_EQ(source_archive_current_ms(source), 77);
    ship(); /* The archiver crashes before it writes the head. */
    EXPECT_EQ(source->refresh(source, message), OK);
    EXPECT_EQ(source->last_index, head.log_index);
    source->close(source);
    buf_close(&records);
    end();
}

TEST(archive, only_objects_within_a_larger_one_of_the_same_recipients_are_redundant)
{
    begin();
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 5);
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 5, .wall_ms = 1);
    PUT(ARCHIVE_LOG, .first_index = 4, .index = 8);
    PUT(ARCHIVE_LOG, .first_index = 6, .index = 8);
    const struct archive_object other = {
        .kind = ARCHIVE_LOG, .cluster_id = 7, .first_index = 1, .index = 9, .key_id = 1};
    char name[OBJECT_NAME_SIZE];
    EXPECT_EQ(object_store_put(archive.store, archive_format_name(&other, name), slice_text("x"),
                               message),
              OK);
    EXPECT_EQ(archive_prune_merged(&archive, 1, &never, message), OK);
    EXPECT_EQ(count_of(ARCHIVE_LOG), 4);
    PUT(ARCHIVE_LOG, .first_index = 12, .index = 13);
    EXPECT_EQ(check(), ERR_CORRUPT);
    EXPECT_TEXT(message, "an object for the log entries 10 to 11 is missing");
    PUT(ARCHIVE_GAP, .first_index = 9, .index = 11);
    EXPECT_EQ(check(), OK);
    end();
}

TEST(archive, names_have_the_wall_clock_range_when_the_clock_steps_back)
{
    const struct effect effect = {.kind = EFFECT_PUT,
                                  .key = slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE),
                                  .value = slice_text("-5000 100")};
    struct buf body = {0};
    begin();
    buf_u64(&body, 1);
    effect_encode(&effect, &body);
    record_encode(&(struct record){.index = 1, .term = 1, .stamp_ms = 9000, .type = RECORD_BARRIER},
                  &writer.records);
    record_encode(&(struct record){.index = 2,
                                   .term = 1,
                                   .stamp_ms = 9500,
                                   .type = RECORD_COMMAND,
                                   .payload = buf_slice(&body)},
                  &writer.records);
    record_encode(&(struct record){.index = 3, .term = 1, .stamp_ms = 9900, .type = RECORD_BARRIER},
                  &writer.records);
    archive_log_appended(&writer, 100, 0);
    EXPECT_EQ(writer.pending.wall_min_ms, 4500);
    EXPECT_EQ(writer.pending.wall_ms, 9100);
    buf_close(&body);
    end();
}

static uint64_t mark(uint64_t keep_ms, uint64_t wall_ms)
{
    uint64_t expired_index = 0;
    EXPECT_EQ(check(), OK);
    EXPECT_EQ(archive_prune_mark(&archive, &catalog, keep_ms, wall_ms, &expired_index, message),
              OK);
    EXPECT_EQ(check(), OK);
    return expired_index;
}

TEST(archive, pruning_waits_for_restores_and_spares_the_window_and_uploads)
{
    begin();
    while (head.log_index < 6) ship();
    for (uint64_t i = 1; i <= 5; i++) {
        PUT(ARCHIVE_PART, .generation = i);
        PUT(ARCHIVE_SNAPSHOT, .index = i, .previous_index = i - 1, .wall_ms = 1000 * i,
            .generation = i);
    }
    PUT(ARCHIVE_UPLOAD, .index = 2, .generation = 2); /* Abandoned. */
    PUT(ARCHIVE_UPLOAD, .index = 6, .generation = 1);
    EXPECT_EQ(mark(2500, 4000), 0);
    EXPECT_EQ(catalog.floor_index, 0);
    EXPECT_EQ(mark(2500, 100000), 0); /* The local clock is far ahead. */
    EXPECT_EQ(catalog.floor_index, 3);
    EXPECT_EQ(mark(2500, 102499), 0);
    EXPECT_EQ(mark(2500, 102500), 3);
    EXPECT_EQ(archive_prune_expired(&archive, 3, &never, message), OK);
    EXPECT_EQ(count_of(ARCHIVE_SNAPSHOT), 3);
    EXPECT_EQ(count_of(ARCHIVE_PART), 4);
    EXPECT_EQ(count_of(ARCHIVE_LOG), 4);
    EXPECT_EQ(check(), OK);
    EXPECT_EQ(archive_delete(&archive, &catalog.snapshots.items[0], message), OK);
    EXPECT_EQ(check(), ERR_CORRUPT);
    end();
}

TEST(archive, a_snapshot_is_due_by_time_or_by_bytes_of_log)
{
    struct archive_object snapshot = {.index = 1, .wall_ms = 1000};
    begin();
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 2, .wall_ms = 3000,
        .size = ARCHIVE_SNAPSHOT_LOG_SIZE);
    EXPECT_EQ(check(), OK);
    EXPECT_TRUE(archive_snapshot_is_due(&catalog, &snapshot, 2000));
    EXPECT_FALSE(archive_snapshot_is_due(&catalog, &snapshot, 2001));
    PUT(ARCHIVE_LOG, .first_index = 3, .index = 3, .wall_ms = 3000,
        .size = ARCHIVE_SNAPSHOT_LOG_SIZE / 2);
    EXPECT_EQ(check(), OK);
    EXPECT_TRUE(archive_snapshot_is_due(&catalog, &snapshot, 2001));
    snapshot.size = ARCHIVE_SNAPSHOT_LOG_SIZE + 1;
    EXPECT_FALSE(archive_snapshot_is_due(&catalog, &snapshot, 2001));
    end();
}

/* The cut at @second has that index everywhere. Its other shard is number 1 until second 100, and then number 2. */
static struct cut cut_at(uint64_t second)
{
    const uint8_t id = second <= 100 ? 1 : 2;
    return (struct cut){second * 1000, 0, 2, {{0, 7, second}, {id, 7u + id, second}}};
}

static void write_cuts(uint64_t first, uint64_t last, uint64_t step)
{
    struct archive_cuts cuts = {0};
    for (uint64_t second = first; second <= last; second += step) {
        const struct cut cut = cut_at(second);
        EXPECT_EQ(archive_cuts_append(&archive, &cuts, &cut, message), OK);
    }
    head = (struct archive_head){.is_sharded = true, .cut_index = last, .cut_sum = 2 * last};
    EXPECT_EQ(archive_put_head(&archive, &head, message), OK);
    buf_close(&cuts.payload);
}

TEST(archive, cuts_are_found_among_the_objects_of_two_archivers)
{
    struct archive_cuts cache = {0};
    struct cut cut;
    begin();
    write_cuts(20, 180, 20);
    write_cuts(145, 145, 1);
    EXPECT_EQ(archive_cuts_newest(&archive, &cut, message), OK);
    EXPECT_EQ(cut.wall_ms, 180000);
    for (uint64_t extra = 0; extra < 2; extra++) {
        EXPECT_EQ(archive_cuts_at(&archive, 100000 + extra, &cut, message), OK);
        EXPECT_EQ(cut.wall_ms, 100000);
        EXPECT_EQ(cut.count, 2 + extra);
    }
    for (uint64_t second = 20; second <= 180; second += 20) {
        const struct cut current = cut_at(second);
        EXPECT_EQ(archive_cuts_next(&archive, &cache, &current, &cut, message), OK);
        EXPECT_EQ(cut_follows(&cut, &current), second < 180);
        if (second < 180) EXPECT_EQ(cut.shards[0].index, second + 20);
    }
    head.cut_index = 181;
    EXPECT_EQ(archive_put_head(&archive, &head, message), OK);
    EXPECT_EQ(archive_cuts_newest(&archive, &cut, message), ERR_CORRUPT);
    buf_close(&cache.payload);
    end();
}

TEST(archive, a_removed_shard_is_pruned_only_after_its_cuts)
{
    const struct cut newest = cut_at(500);
    struct cut cut;
    begin();
    write_cuts(50, 500, 50);
    for (uint64_t id = 8; id <= 9; id++) {
        archive_select(&archive, 7, id);
        EXPECT_EQ(archive_put_head(&archive, &(struct archive_head){.wall_ms = 100000}, message),
                  OK);
    }
    for (uint64_t is_late = 0; is_late < 2; is_late++) {
        archive_select(&archive, 0, 7);
        EXPECT_EQ(
            archive_prune_shards(&archive, &newest, is_late ? 400000 : 200000, &never, message),
            OK);
        EXPECT_EQ(archive_cuts_at(&archive, 100000, &cut, message), OK);
        EXPECT_EQ(cut_find(&cut, 1) == NULL, is_late);
        archive_select(&archive, 7, 8);
        EXPECT_EQ(archive_get_head(&archive, &head, message), is_late ? ERR_NOT_FOUND : OK);
        archive_select(&archive, 7, 9);
        EXPECT_EQ(archive_get_head(&archive, &head, message), OK);
    }
    end();
}
