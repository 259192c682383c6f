/* Tests of the archive's format, merging, pruning and reading, on a directory. */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_prune.h"
#include "client/kvctl/backup/archive_snapshot.h"
#include "client/kvctl/backup/archive_stream_inner.h"
#include "client/kvctl/backup/source_archive.h"
#include "storage/format/effect.h"
#include "storage/offsets.h"
#include "tests/test.h"

static char directory[32];
static char message[ERR_MESSAGE_SIZE];
static struct archive archive;
static struct archive_catalog catalog;
static struct archive_head head;
static const atomic_bool never;

/* Writes the head as release 0.3 did. */
static void put_head(const struct archive_head *value)
{
    const struct archive_object object = {.kind = ARCHIVE_HEAD,
                                          .cluster_id = archive.cluster_id,
                                          .version = value->is_sharded ? 2 : 1};
    struct buf payload = {0};
    archive_format_encode_head(value, &payload);
    EXPECT_EQ(archive_put(&archive, &object, buf_slice(&payload), 0, message), OK);
    buf_close(&payload);
}

static void begin(void)
{
    (void)snprintf(directory, sizeof directory, "archive-test-XXXXXX");
    EXPECT_TRUE(mkdtemp(directory) != NULL);
    EXPECT_EQ(archive_open(&archive, &(struct source_options){.location = directory}, message), OK);
    archive.cluster_id = 7;
    head = (struct archive_head){0};
    put_head(&head);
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

/* Entry n has the time n seconds. */
static struct archive_object encode_entries(uint64_t first, uint64_t last, struct buf *records)
{
    struct archive_object object = {0};
    for (uint64_t index = first; index <= last; index++)
        record_encode(
            &(struct record){
                .index = index, .term = 1, .stamp_ms = 1000 * index, .type = RECORD_BARRIER},
            records);
    archive_shard_describe(&object, buf_slice(records), 0);
    object.cluster_id = 7;
    return object;
}

static void put_log(uint64_t first, uint64_t last)
{
    struct buf records = {0};
    head.log = encode_entries(first, last, &records);
    head.log_index = last;
    EXPECT_EQ(archive_put(&archive, &head.log, buf_slice(&records), 0, message), OK);
    buf_close(&records);
}

/* Ships the next entry in an object of its own. */
static void ship(void)
{
    put_log(head.log_index + 1, head.log_index + 1);
}

/* Ships the next entry in the journal, after @last. */
static void append(struct archive_object *last)
{
    struct buf records = {0};
    struct buf sealed = {0};
    struct buf payload = {0};
    head.log_index++;
    const struct archive_object object = encode_entries(head.log_index, head.log_index, &records);
    archive_seal(&archive, &object, buf_slice(&records), head.log_index, &sealed);
    archive_format_add_item(&object, buf_slice(&sealed), &payload);
    archive_format_add_head(7, &head, &payload);
    EXPECT_EQ(archive_journal_append(&archive, last, &payload, message), OK);
    buf_close(&records);
    buf_close(&sealed);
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
    while (head.log_index < 31) ship();
    EXPECT_EQ(source_archive_open(&ctl, &(struct source_options){.location = directory}, &source,
                                  message),
              OK);
    EXPECT_EQ(source->last_index, head.log_index);
    EXPECT_EQ(check(), OK);
    put_log(1, 32);
    for (uint64_t i = 0; i < catalog.logs.count; i++)
        EXPECT_EQ(archive_delete(&archive, &catalog.logs.items[i], message), OK);
    EXPECT_EQ(count_of(ARCHIVE_LOG), 1);
    EXPECT_EQ(source->read_log(source, 5, &records, message), OK);
    EXPECT_EQ(records.size, (head.log_index - 4) * RECORD_HEADER_SIZE);
    EXPECT_EQ(source->read_log(source, head.log_index + 1, &records, message), OK);
    EXPECT_EQ(records.size, 0);
    head.wall_ms = 77;
    ship();
    put_head(&head);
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

TEST(archive, overlapping_objects_and_gaps_must_cover_the_log)
{
    begin();
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 5);
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 5, .wall_ms = 1);
    PUT(ARCHIVE_LOG, .first_index = 4, .index = 8);
    PUT(ARCHIVE_LOG, .first_index = 6, .index = 8);
    PUT(ARCHIVE_LOG, .first_index = 1, .index = 9);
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
    struct buf records = {0};
    struct archive_object object = {0};
    begin();
    buf_u64(&body, 1);
    effect_encode(&effect, &body);
    record_encode(&(struct record){.index = 1, .term = 1, .stamp_ms = 9000, .type = RECORD_BARRIER},
                  &records);
    record_encode(&(struct record){.index = 2,
                                   .term = 1,
                                   .stamp_ms = 9500,
                                   .type = RECORD_COMMAND,
                                   .payload = buf_slice(&body)},
                  &records);
    record_encode(&(struct record){.index = 3, .term = 1, .stamp_ms = 9900, .type = RECORD_BARRIER},
                  &records);
    archive_shard_describe(&object, buf_slice(&records), 100);
    EXPECT_EQ(object.wall_min_ms, 4500);
    EXPECT_EQ(object.wall_ms, 9100);
    buf_close(&body);
    buf_close(&records);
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
        if (second == first || cut.wall_ms - cuts.object.wall_ms >= ARCHIVE_CUTS_SPAN_MS) {
            cuts.object = (struct archive_object){
                .kind = ARCHIVE_CUTS, .cluster_id = 7, .index = second, .wall_ms = cut.wall_ms};
            cuts.payload.size = 0;
        }
        cut_encode(&cut, &cuts.payload);
        EXPECT_EQ(archive_put(&archive, &cuts.object, buf_slice(&cuts.payload), 0, message), OK);
    }
    head = (struct archive_head){.is_sharded = true, .cut_index = last, .cut_sum = 2 * last};
    put_head(&head);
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
    put_head(&head);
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
        put_head(&(struct archive_head){.wall_ms = 100000});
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

/* Forgets the cached journal, like a new process. */
static void restart(void)
{
    archive_journal_detach(&archive);
    EXPECT_EQ(check(), OK);
}

static void compact_once(struct archive_compact *compact, bool deletes)
{
    EXPECT_EQ(archive_compact_step(&archive, compact, message), OK);
    if (deletes) EXPECT_EQ(archive_compact_delete(&archive, compact, message), OK);
    archive_objects_close(&compact->covers);
    archive_objects_close(&compact->superseded);
}

TEST(archive, a_reader_survives_merging_and_compaction_of_the_journal)
{
    struct archive_compact compact = {.writer_id = 1, .size_max = MIB, .age_ms = UINT32_MAX};
    struct archive_object last = {.writer_id = 1};
    struct ctl ctl = {0};
    struct source *source = NULL;
    struct buf records = {0};
    begin();
    put_snapshot_at_2();
    while (head.log_index < ARCHIVE_COMPACT_MERGE_COUNT) append(&last);
    EXPECT_EQ(source_archive_open(&ctl, &(struct source_options){.location = directory}, &source,
                                  message),
              OK);
    for (uint64_t is_large = 0; is_large < 2; is_large++) {
        compact_once(&compact, true);
        EXPECT_EQ(count_of(ARCHIVE_JOURNAL), 1);
        EXPECT_EQ(count_of(ARCHIVE_LOG), is_large);
        EXPECT_EQ(source->read_log(source, 5, &records, message), OK);
        EXPECT_EQ(source->state_hash, is_large ? head.log_index : 5);
        EXPECT_EQ(records.size, (source->state_hash - 4) * RECORD_HEADER_SIZE);
        compact.size_max = 1;
    }
    source->close(source);
    buf_close(&records);
    end();
}

TEST(archive, compaction_does_not_hide_an_object_that_it_has_not_seen)
{
    struct archive_compact compact = {.writer_id = 2, .is_final = true};
    struct archive_object last = {.writer_id = 1};
    struct buf payload = {0};
    begin();
    append(&last);
    append(&last);
    struct archive_object missed = last;
    append(&last);
    EXPECT_EQ(archive_get(&archive, &missed, &payload, message), OK);
    EXPECT_EQ(archive_delete(&archive, &missed, message), OK);
    EXPECT_EQ(check(), ERR_CORRUPT);
    EXPECT_TEXT(message, "an object for the log entries 2 to 2 is missing");
    compact_once(&compact, true);
    EXPECT_EQ(archive_put(&archive, &missed, buf_slice(&payload), 0, message), OK);
    restart();
    EXPECT_EQ(catalog.head.log_index, 3);
    buf_close(&payload);
    end();
}

TEST(archive, marks_hide_what_a_store_does_not_delete_until_it_does)
{
    struct archive_compact compact = {.size_max = 1};
    struct archive_object last = {0};
    begin();
    /* Each writer runs three hours after the one before. The first is compacted because it has stopped. */
    for (uint64_t writer = 1; writer <= 4; writer++) {
        const struct archive_object object = {.kind = ARCHIVE_JOURNAL,
                                              .cluster_id = 7,
                                              .version = ARCHIVE_VERSION,
                                              .writer_id = writer,
                                              .first_index = writer * 3 * ARCHIVE_COMPACT_AGE_MS,
                                              .index = writer * 3 * ARCHIVE_COMPACT_AGE_MS};
        EXPECT_EQ(archive_journal_put(&archive, &object, &(struct buf){0}, message), OK);
        last = object;
        append(&last);
        EXPECT_EQ(archive_journal_refresh(&archive, message), OK);
        compact.writer_id = writer;
        if (writer > 1) compact_once(&compact, writer == 4);
        restart();
        EXPECT_EQ(catalog.head.log_index, writer);
        if (writer == 3) EXPECT_EQ(count_of(ARCHIVE_JOURNAL), 9);
        if (writer == 3)
            EXPECT_TRUE(archive_journal_state(&archive).mark >
                        8 * (uint64_t)ARCHIVE_COMPACT_AGE_MS);
    }
    EXPECT_EQ(count_of(ARCHIVE_MARK), 1);
    EXPECT_EQ(count_of(ARCHIVE_JOURNAL),
              3); /* The range of the newest mark is deleted after the next one. */
    end();
}

static uint64_t configure(uint64_t keep_ms, bool is_confirmed)
{
    struct archive_object keep;
    EXPECT_EQ(
        archive_prune_configure(&archive, &(struct ctl){0}, keep_ms, is_confirmed, &keep, message),
        OK);
    return archive_prune_keep_ms(&keep);
}

TEST(archive, a_shorter_keep_waits_across_restarts_unless_it_is_confirmed)
{
    begin();
    EXPECT_EQ(configure(9000, false), 9000);
    EXPECT_EQ(configure(3000, false), 9000);
    EXPECT_EQ(configure(3000, false), 9000);
    EXPECT_EQ(count_of(ARCHIVE_KEEP), 2);
    EXPECT_EQ(configure(6000, false), 9000);
    EXPECT_EQ(configure(6000, true), 6000);
    EXPECT_EQ(configure(6000, false), 6000);
    EXPECT_EQ(configure(0, false), 0);
    EXPECT_EQ(configure(6000, false), 0);
    end();
    for (uint64_t is_older = 0; is_older < 2; is_older++) {
        begin(); /* Release 0.3 left no record. */
        PUT(ARCHIVE_SNAPSHOT, .index = 1, .wall_ms = (uint64_t)ctl_wall_ms() - is_older * 7200000);
        EXPECT_EQ(configure(3600000, false), is_older ? 0 : 3600000);
        end();
    }
}
