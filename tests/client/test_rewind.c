/* Tests of rewind.c and replay.c: a backup of a store with a random history restores exactly the states that the store
 * had, or rejects the point. */
#include "tests/storage/store_model.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/kvctl/backup/replay.h"
#include "client/kvctl/backup/source_set.h"
#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/ctl_files.h"
#include "storage/backup.h"
#include "storage/store_space.h"

#define STAMP_BASE 1000000u /* See model_add(). */

static struct model model;
static uint64_t hashes[MODEL_ENTRIES_MAX + 1];
static struct ctl ctl = {.json = true};

static void apply_to(uint64_t index)
{
    while (model.applied_index < index) {
        model_apply(&model, model.applied_index + 1);
        EXPECT_EQ(store_apply(model.store, model.applied_index), OK);
        hashes[model.applied_index] = spaces_hash(store_spaces(model.store));
    }
}

static void step(uint64_t grace_ms)
{
    const uint64_t dice = prng_below(&model.prng, 1000);
    store_set_flush_grace(model.store, grace_ms);
    if (dice < 150) {
        model_append(&model);
    } else if (dice < 220) {
        store_flush(model.store);
    } else if (dice < 560) {
        (void)sim_disk_step(&model.disk);
    } else if (dice < 620) {
        apply_to(store_persisted_index(model.store));
    } else if (dice < 990) {
        store_turn(model.store, model.now_ms += 20);
    } else if (dice == 999) {
        model_crash(&model, true);
    } else if (model.applied_index > 0 && model.applied_index < model.last_index) {
        model_cut(&model, model.applied_index + 1);
    }
}

static void start(uint64_t seed)
{
    model_init(&model, seed);
    model.config.segment_size = 16 * KIB;
    model.config.retention_size = seed % 3 * 32 * KIB;
    model.config.compaction_rate = 1u << 30;
    model_bootstrap(&model);
}

/* Returns a backup of the sealed files. */
static int save(bool has_markers)
{
    struct buf bytes = {0};
    struct buf data = {0};
    struct manifest manifest = {0};
    struct backup backup;
    const char *reason = NULL;
    const int file = memfd_create("backup", 0);
    store_snapshot_manifest(model.store, &data);
    EXPECT_EQ(manifest_decode(buf_slice(&data), &manifest, &reason), OK);
    if (!has_markers) memset(manifest.markers, 0, sizeof manifest.markers);
    backup_init(&backup, NULL, -1);
    backup_put_header(&backup, &(struct backup_header){.storage_id = manifest.cluster_id}, &bytes);
    for (uint32_t i = 0; i < manifest.file_count; i++) {
        data.size = 0;
        EXPECT_EQ(model_ship_read(&model, manifest.files[i].file_id, 0, MIB, &data), OK);
        backup_put_piece(&backup, manifest.files[i].file_id, 0, buf_slice(&data), &bytes);
    }
    backup_put_end(&backup, &manifest, &bytes);
    EXPECT_EQ(ctl_files_write(file, 0, buf_slice(&bytes)), OK);
    backup_close(&backup);
    manifest_close(&manifest);
    buf_close(&bytes);
    buf_close(&data);
    return file;
}

/* Restores entry @index, and then follows the log to the end of its range. Returns the number of states compared. */
static uint64_t compare_from(int file, uint64_t index)
{
    char path[32];
    char message[ERR_MESSAGE_SIZE];
    struct source_options options = {.location = path};
    struct source_set *set = NULL;
    struct replay *replay = NULL;
    struct record record;
    uint64_t count = 0;
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    if (prng_below(&model.prng, 2) == 0) {
        options.point.revision = revision_of(index, UINT16_MAX);
    } else {
        options.point.wall_ms = STAMP_BASE + index;
    }
    enum err err = source_set_open(&ctl, &options, &set, message);
    if (err == ERR_NOT_FOUND) return 0;
    EXPECT_EQ(err, OK);
    EXPECT_EQ(replay_open(&ctl, set->sources[0], options.point, &replay, message), OK);
    for (; err == OK; count++) {
        EXPECT_EQ(replay_revision(replay), revision_of(index + count, UINT16_MAX));
        EXPECT_EQ(spaces_hash(store_spaces(replay_store(replay))), hashes[index + count]);
        err = replay_peek(replay, &record, message);
        if (err == OK) EXPECT_EQ(replay_apply(replay, message), OK);
    }
    EXPECT_EQ(err, ERR_MORE);
    replay_close(replay);
    source_set_close(set);
    return count;
}

TEST(rewind, every_accepted_point_has_the_recorded_state_hash)
{
    uint64_t compared = 0;
    uint64_t rejected = 0;
    uint64_t held = 0; /* Ranges that compaction both precedes and follows. */
    for (uint64_t seed = 1; seed <= 12; seed++) {
        start(seed);
        for (uint32_t round = 0; round < 4; round++) {
            for (uint32_t i = 0; i < 1200; i++) step(seed % 4 * 8000);
            const int file = save(round != 1);
            const uint64_t last = store_base(model.store).index;
            for (uint64_t index = 2; index <= last;) {
                const uint64_t count = compare_from(file, index);
                compared += count;
                rejected += count == 0;
                held += count > 0 && index > 2 && index + count < last;
                index += count > 0 ? count : 1 + prng_below(&model.prng, 6);
            }
            EXPECT_EQ(compare_from(file, last), 1);
            EXPECT_EQ(compare_from(file, last + 1), 0);
            (void)close(file);
        }
        store_close(model.store);
        model_close(&model);
    }
    print_message("%llu states compared, %llu rejected, %llu held ranges\n",
                  (unsigned long long)compared, (unsigned long long)rejected,
                  (unsigned long long)held);
    EXPECT_LT(200, compared);
    EXPECT_LT(200, rejected);
    EXPECT_LT(2, held);
}

TEST(rewind, a_flush_at_any_stage_of_a_compaction_can_be_undone)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct buf payload = {0};
        start(seed);
        for (uint32_t i = 0; i < 900; i++) step(0);
        EXPECT_EQ(store_flush_wait(model.store), OK);
        apply_to(model.last_index);
        const uint64_t before = model.last_index;
        buf_u64(&payload, SPACE_DATABASES);
        SPACES_EACH(space, SPACES_OF_KEYS) {
            effect_encode(&(struct effect){.kind = EFFECT_FLUSH, .space = space}, &payload);
        }
        model_add(&model, RECORD_COMMAND, buf_slice(&payload));
        buf_close(&payload);
        store_append(model.store, buf_slice(&model.entries[before + 1]->record));
        EXPECT_EQ(store_flush_wait(model.store), OK);
        apply_to(before + 1);
        /* A crash may make the store forget that the flush is committed. */
        for (uint32_t i = 0; i < 900; i++) {
            step(3600000);
            apply_to(before + 1);
        }
        const int file = save(true);
        EXPECT_LT(1, compare_from(file, before));
        (void)close(file);
        store_close(model.store);
        model_close(&model);
    }
}

/* A log in which each entry overwrites one of a few large values. */
static enum err read_overwrites(struct source *source, uint64_t index, struct buf *records,
                                char *message)
{
    static uint8_t value[256 * KIB];
    struct buf payload = {0};
    const uint64_t key = index % 50 == 2 ? index : 1;
    message[0] = 0;
    CHECK(index <= source->last_index);
    put_u64(value, index);
    buf_u64(&payload, 1);
    effect_encode(&(struct effect){.kind = EFFECT_PUT,
                                   .key = slice_of(&key, sizeof key),
                                   .value = slice_of(value, sizeof value)},
                  &payload);
    records->size = 0;
    record_encode(&(struct record){.index = index,
                                   .term = 1,
                                   .type = index == 1 ? RECORD_CHANGE : RECORD_COMMAND,
                                   .payload = buf_slice(&payload)},
                  records);
    buf_close(&payload);
    return OK;
}

TEST(replay, a_temporary_store_is_compacted)
{
    char message[ERR_MESSAGE_SIZE];
    struct source source = {
        .manifest.cluster_id = 1, .last_index = 640, .read_log = read_overwrites};
    struct replay *replay = NULL;
    struct slice value;
    const uint64_t key = 2;
    EXPECT_EQ(replay_open(&ctl, &source, (struct source_point){0}, &replay, message), OK);
    struct store *store = replay_store(replay);
    EXPECT_LT(32 * MIB, store_compaction(store).bytes_freed);
    EXPECT_EQ(
        store_value(store, keydir_find(store_keys(store), slice_of(&key, sizeof key)), &value), OK);
    EXPECT_EQ(get_u64(value.data), key);
    replay_close(replay);
}

TEST(replay, a_signal_removes_the_temporary_store)
{
    char root[PATH_MAX];
    int status = 0;
    (void)snprintf(root, sizeof root, "%s/test-rewind-XXXXXX", temporary_root());
    EXPECT_TRUE(mkdtemp(root) != NULL);
    const pid_t child = fork();
    if (child == 0) {
        char message[ERR_MESSAGE_SIZE];
        struct source source = {
            .manifest.cluster_id = 1, .last_index = 3, .read_log = read_overwrites};
        struct replay *replay = NULL;
        (void)signal(SIGTERM, SIG_DFL);
        if (setenv("TMPDIR", root, 1) == 0 &&
            replay_open(&ctl, &source, (struct source_point){0}, &replay, message) == OK)
            (void)raise(SIGTERM);
        _exit(1);
    }
    EXPECT_EQ(waitpid(child, &status, 0), child);
    EXPECT_TRUE(WIFSIGNALED(status));
    EXPECT_EQ(rmdir(root), 0);
}
