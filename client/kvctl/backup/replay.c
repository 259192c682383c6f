#include "client/kvctl/backup/replay.h"

#include <errno.h>
#include <execinfo.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/backup/cutoff.h"
#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/ctl_files.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "node/metadata/bootstrap/restore.h"
#include "storage/base/mem.h"
#include "storage/store_disk.h"
#include "storage/store_memory.h"
#include "storage/store_space.h"

#define GROUP_SIZE (4u * MIB) /* Bytes of records per write. */
#define GROUP_MS 100u         /* How far the store's clock advances with each group. */
#define COMPACTION_RATE (UINT64_C(1) << 40) /* Unthrottled. */
#define SUBSET_SEGMENT_SIZE (8u * MIB)      /* The hint of a segment is built in memory. */
#define SEAL_ATTEMPTS 100u
#define RETRY_MS 50
#define STALL_MS 30000 /* How long a source may fail to return an entry that it has. */

struct replay {
    const struct ctl *ctl;
    struct replay *older; /* In the list of open replays. */
    struct source *source;
    const struct store_subset *subset; /* NULL: all keys. */
    struct temporary_store temporary;
    struct ctl_files temporary_files;
    struct ctl_files *files;
    struct restore restore;
    struct buf records; /* From the source. */
    uint64_t position;  /* Of the next record in them. */
    struct slice next;  /* The record that replay_peek() returned. */
    uint64_t pending_size;
    uint64_t clock_ms;
    uint64_t
        expected_index; /* An appended entry after which the cluster had expected_hash; or 0. */
    uint64_t expected_hash;
    uint64_t cut_revision; /* Of the last effect, if the last entry was shortened; or 0. */
};

struct store *replay_store(struct replay *replay)
{
    return replay->restore.store;
}

uint64_t replay_revision(const struct replay *replay)
{
    if (replay->cut_revision != 0) return replay->cut_revision;
    return revision_of(store_applied_index(replay->restore.store), UINT16_MAX);
}

/* ---- writing --------------------------------------------------------------------------------- */

static enum err store_failed(const struct replay *replay, enum err err, char *message)
{
    if (replay->temporary.path[0] == 0)
        return err_say(err, message, "cannot write the data directory: %s", err_name(err));
    return err_say(err, message,
                   "cannot write a temporary copy of the data in %s: %s; set TMPDIR to another "
                   "directory",
                   temporary_root(), err_name(err));
}

static struct replay *active; /* The newest open replay, for report_fatal(). */

/* The store ends the process after a failed write, with a message and an exit code that are meant for a node. */
static void report_fatal(const char *event, const char *text, void *const *stack, int depth)
{
    const bool is_temporary = active->temporary.path[0] != 0;
    for (struct replay *replay = active; replay != NULL; replay = replay->older)
        temporary_store_remove(&replay->temporary);
    if (streq(event, "bug")) {
        (void)fprintf(stderr, "kvctl: bug: %s\n", text);
        backtrace_symbols_fd(stack, depth, STDERR_FILENO);
        return;
    }
    _exit((int)ctl_complain(
        active->ctl, CTL_REFUSED, "file",
        "cannot rebuild the data in %s: %.*s; check this machine's disk and memory, and retry",
        is_temporary ? "TMPDIR" : "the --data directory", (int)strcspn(text, ";"), text));
}

/* Applies the appended entries, and compares the result with the cluster's state hash where that is known. */
static enum err apply(struct replay *replay, char *message)
{
    struct store *store = replay->restore.store;
    const uint64_t index = replay->expected_index;
    enum err err = index != 0 ? store_apply(store, index) : OK;
    if (err == OK && index != 0 && spaces_hash(store_spaces(store)) != replay->expected_hash) {
        return err_say(ERR_CORRUPT, message,
                       "the state hash at revision %" PRIu64
                       " differs from the cluster's; choose an earlier point, and run kvctl check "
                       "on that cluster",
                       revision_of(index, UINT16_MAX));
    }
    replay->expected_index = 0;
    if (err == OK) err = store_apply(store, store_last_index(store));
    return err == OK ? OK : store_failed(replay, err, message);
}

/* Writes and applies the appended entries, then seals and compacts. */
static enum err write_group(struct replay *replay, char *message)
{
    struct store *store = replay->restore.store;
    enum err err = store_flush_wait(store);
    err = err == OK ? apply(replay, message) : store_failed(replay, err, message);
    if (err != OK) return err;
    replay->pending_size = 0;
    replay->clock_ms += GROUP_MS;
    do {
        store_turn(store, replay->clock_ms);
    } while (ctl_files_drain(replay->files) || store_deadline(store) == 0);
    return OK;
}

static enum err append_next(struct replay *replay, char *message)
{
    CHECK(replay->next.size > 0);
    store_append(replay->restore.store, replay->next);
    replay->position += replay->next.size;
    replay->pending_size += replay->next.size;
    replay->next = (struct slice){0};
    if (replay->position == replay->records.size && replay->source->state_hash != 0 &&
        replay->subset == NULL) {
        replay->expected_index = store_last_index(replay->restore.store);
        replay->expected_hash = replay->source->state_hash;
    }
    return replay->pending_size >= GROUP_SIZE ? write_group(replay, message) : OK;
}

enum err replay_apply(struct replay *replay, char *message)
{
    struct store *store = replay->restore.store;
    enum err err = append_next(replay, message);
    if (err != OK) return err;
    if (store_placeable_index(store) < store_last_index(store)) err = store_flush_wait(store);
    return err == OK ? apply(replay, message) : store_failed(replay, err, message);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* The store asserts these properties. */
static enum err validate(const struct store *store, const struct record *record)
{
    const uint64_t last = store_last_index(store);
    if (record->index != last + 1 || record->shard != 0 || record->type > RECORD_CHANGE)
        return ERR_CORRUPT;
    if (record->term == 0 || record->term < store_term_at(store, last)) return ERR_CORRUPT;
    if (last == 0 && record->type != RECORD_CHANGE) return ERR_CORRUPT;
    return record->type == RECORD_COMMAND ? effect_body_check(record->payload) : OK;
}

enum err replay_peek(struct replay *replay, struct record *record, char *message)
{
    struct buf *records = &replay->records;
    const uint64_t index = store_last_index(replay->restore.store) + 1;
    uint64_t size = 0;
    if (replay->cut_revision != 0) return ERR_MORE;
    if (replay->position == records->size) {
        replay->position = 0;
        const enum err err = replay->source->read_log(replay->source, index, records, message);
        if (err != OK) records->size = 0;
        if (records->size == 0) return err != OK ? err : ERR_MORE;
    }
    const uint8_t *at = records->data + replay->position;
    enum err err = record_decode_trusted(slice_of(at, records->size - replay->position), record,
                                         &size);
    if (err == OK) err = validate(replay->restore.store, record);
    if (err == ERR_NEWER)
        return err_say(err, message, "log entry %" PRIu64 " needs a newer kvctl", index);
    if (err != OK) return err_say(ERR_CORRUPT, message, "log entry %" PRIu64 " is corrupt", index);
    replay->next = slice_of(at, size);
    return OK;
}

/* Like replay_peek(), for an entry that is known to exist. */
static enum err await_entry(struct replay *replay, struct record *record, char *message)
{
    if (replay->position < replay->records.size && replay->cut_revision == 0)
        return replay_peek(replay, record, message);
    const int64_t deadline_ms = ctl_now_ms() +
                                (replay->ctl->has_timeout ? replay->ctl->timeout_ms : STALL_MS);
    for (;; ctl_sleep_ms(RETRY_MS)) {
        const enum err err = replay_peek(replay, record, message);
        if (err != ERR_MORE && err != ERR_AGAIN) return err;
        if (ctl_now_ms() < deadline_ms) continue;
        if (err == ERR_AGAIN) return err;
        return err_say(ERR_AGAIN, message, "the source did not return log entry %" PRIu64,
                       store_last_index(replay->restore.store) + 1);
    }
}

/* ---- reaching the point ---------------------------------------------------------------------- */

static enum err install_snapshot(struct replay *replay, const struct ctl *ctl, char *message)
{
    struct restore *restore = &replay->restore;
    struct ctl_progress progress;
    struct restore_piece piece;
    enum err err = OK;
    ctl_progress_begin(&progress, ctl, replay->temporary.path[0] != 0 ? "loading" : "restoring");
    while (err == OK && restore_want(restore, &piece)) {
        err = replay->source->read_file(replay->source, piece.file_id, piece.offset, piece.data,
                                        piece.size, message);
        if (err != OK) break;
        err = restore_put(restore, &piece, message);
        if (err == ERR_IO) err = store_failed(replay, err, message);
        ctl_progress_show(&progress, restore->done_size, restore->file_size);
    }
    if (err == OK) err = restore_load(restore, message);
    ctl_progress_end(&progress);
    return err;
}

static enum err too_early(uint64_t index, uint64_t wall_ms, char *message)
{
    char time[TIMESTAMP_SIZE];
    return err_say(ERR_NOT_FOUND, message,
                   "cannot restore that point: the next one that can be restored is revision "
                   "%" PRIu64 " (%s)",
                   revision_of(index, UINT16_MAX), timestamp_format(wall_ms, time));
}

/* True if the snapshot includes a transaction after @point. */
static bool is_snapshot_after(struct store *store, struct source_point point)
{
    const uint64_t index = store_applied_index(store);
    struct buf bytes = {0};
    struct record record;
    uint32_t count = 0;
    uint64_t size = 0;
    if (point.wall_ms != 0) return store_moment(store).wall_ms > point.wall_ms;
    if (point.revision == 0 || point.revision >= revision_of(index, UINT16_MAX)) return false;
    const bool is_exact = revision_index(point.revision) == index &&
                          store_read(store, index, index, 0, &bytes, &count) == OK &&
                          record_decode(buf_slice(&bytes), &record, &size) == OK &&
                          cutoff_count(&record, point.revision) == CUTOFF_ALL;
    buf_close(&bytes);
    return !is_exact;
}

static void append_shortened(struct replay *replay, const struct record *record, uint32_t count)
{
    struct buf bytes = {0};
    cutoff_encode(record, count, &bytes);
    store_append(replay->restore.store, buf_slice(&bytes));
    buf_close(&bytes);
    replay->cut_revision = revision_of(record->index, count - 1);
}

static void show_progress(struct ctl_progress *progress, uint64_t index, uint64_t last)
{
    char text[64];
    (void)snprintf(text, sizeof text, "log entry %" PRIu64 " of %" PRIu64, index, last);
    ctl_progress_say(progress, text);
}

static enum err append_log(struct replay *replay, struct source_point point,
                           struct ctl_progress *progress, char *message)
{
    struct store *store = replay->restore.store;
    const uint64_t last = point.revision != 0 ? revision_index(point.revision)
                                              : replay->source->last_index;
    int64_t offset_ms = store_offset(store, UINT64_MAX);
    if (last > replay->source->last_index) {
        return err_say(ERR_NOT_FOUND, message,
                       "cannot restore that revision: the newest one is %" PRIu64,
                       revision_of(replay->source->last_index, UINT16_MAX));
    }
    while (store_last_index(store) < last) {
        struct record record = {0};
        enum err err = await_entry(replay, &record, message);
        if (err != OK) return err;
        if (point.wall_ms != 0) {
            const uint64_t wall_ms = cutoff_wall_ms(&record, offset_ms);
            if (wall_ms > point.wall_ms)
                return store_last_stamp(store) > 0 ? OK : too_early(record.index, wall_ms, message);
            offset_ms = (int64_t)(wall_ms - record.stamp_ms);
        } else if (point.revision != 0 && record.index == last) {
            const uint32_t count = cutoff_count(&record, point.revision);
            if (cutoff_is_inside(&record, point.revision))
                ctl_note(replay->ctl, progress,
                         "revision %" PRIu64 " is inside a transaction, which is restored whole; "
                         "`kvctl history` prints the position before it",
                         point.revision);
            if (count != CUTOFF_ALL && count > 0) append_shortened(replay, &record, count);
            if (count != CUTOFF_ALL) return OK;
        }
        err = append_next(replay, message);
        if (err != OK) return err;
        if (replay->pending_size == 0) show_progress(progress, record.index, last);
    }
    return OK;
}

enum err replay_advance(struct replay *replay, uint64_t revision, char *message)
{
    const struct source_point point = {.revision = revision};
    const uint64_t index = revision_index(revision);
    if (replay->source->last_index < index) replay->source->last_index = index;
    const enum err err = append_log(replay, point, &(struct ctl_progress){.is_silent = true},
                                    message);
    return err == OK ? write_group(replay, message) : err;
}

static enum err rebuild(struct replay *replay, const struct ctl *ctl, const struct config *config,
                        struct source_point point, char *message)
{
    const struct source *source = replay->source;
    struct ctl_progress progress;
    uint64_t random = 0;
    replay->ctl = ctl;
    replay->older = active;
    active = replay;
    check_set_reporter(report_fatal);
    if (!ctl_random(&random))
        return err_say(ERR_IO, message, "no random number: %s", strerror(errno));
    enum err err = restore_begin(&replay->restore, &replay->files->disk, &source->manifest,
                                 source->cluster_id, config, random, message);
    replay->restore.store_config.subset = replay->subset;
    if (err == OK) err = install_snapshot(replay, ctl, message);
    /* Without a snapshot, the store has not been opened again. */
    if (err == OK && replay->subset != NULL && replay->restore.file_size == 0)
        err = restore_reopen(&replay->restore, message);
    if (err != OK) return err;
    struct store *store = replay->restore.store;
    if (is_snapshot_after(store, point))
        return too_early(store_applied_index(store), store_moment(store).wall_ms, message);
    store_set_rates(store, &(struct store_rates){.retention_size = config->retention_size,
                                                 .compaction_rate = COMPACTION_RATE});
    ctl_progress_begin(&progress, ctl, "replaying");
    err = append_log(replay, point, &progress, message);
    if (err == OK && store_applied_index(store) < store_last_index(store))
        err = write_group(replay, message);
    ctl_progress_end(&progress);
    return err;
}

/* ---- a temporary store ----------------------------------------------------------------------- */

static enum err open_temporary(struct replay *replay, struct config *config, char *message)
{
    bool is_restoring = false;
    bool is_empty = false;
    config_defaults(config, "replay");
    config->retention_size = 0;
    enum err err = temporary_store_create(&replay->temporary, message);
    if (err != OK) return err;
    replay->files = &replay->temporary_files;
    err = ctl_files_open(replay->files, replay->temporary.path, &is_restoring, &is_empty, message);
    if (err == OK) ctl_files_make_temporary(replay->files);
    return err;
}

enum err replay_open(struct ctl *ctl, struct source *source, struct source_point point,
                     struct replay **replay, char *message)
{
    return replay_open_subset(ctl, source, point, NULL, replay, message);
}

enum err replay_open_subset(struct ctl *ctl, struct source *source, struct source_point point,
                            const struct store_subset *subset, struct replay **replay,
                            char *message)
{
    struct config *config = mem_zero(sizeof *config);
    struct replay *opened = mem_zero(sizeof *opened);
    opened->source = source;
    opened->subset = subset;
    enum err err = open_temporary(opened, config, message);
    if (subset != NULL) config->segment_size = SUBSET_SEGMENT_SIZE;
    if (err == OK) err = rebuild(opened, ctl, config, point, message);
    if (err == ERR_NOSPACE) err = store_failed(opened, err, message);
    mem_free(config);
    if (err != OK) replay_close(opened);
    *replay = err == OK ? opened : NULL;
    return err;
}

void replay_unload(struct replay *replay)
{
    CHECK(replay->subset != NULL);
    CHECK(replay->pending_size == 0);
    restore_close(&replay->restore);
}

enum err replay_reload(struct replay *replay, uint64_t size_max, char *message)
{
    struct restore *restore = &replay->restore;
    struct store_startup startup = {.size_max = size_max};
    CHECK(restore->store == NULL);

    restore->store_config.startup = size_max > 0 ? &startup : NULL;
    enum err err = restore_reopen(restore, message);
    restore->store_config.startup = NULL;
    if (err == ERR_TOO_BIG) return err_say(err, message, "the key index does not fit in memory");
    return err == OK ? apply(replay, message) : err;
}

/* Appends and applies @record, which gets its index and term here. */
static enum err put_record(struct replay *replay, struct record record, char *message)
{
    record.index = store_last_index(replay->restore.store) + 1;
    record.term = 1;
    replay->records.size = replay->position = 0;
    record_encode(&record, &replay->records);
    replay->next = buf_slice(&replay->records);
    return replay_apply(replay, message);
}

enum err replay_open_empty(struct ctl *ctl, struct replay **replay, char *message)
{
    static struct source empty = {.cluster_id = 1, .manifest.cluster_id = 1};
    const enum err err = replay_open(ctl, &empty, (struct source_point){0}, replay, message);
    /* A log begins with a membership change. */
    const struct record first = {.type = RECORD_CHANGE, .payload = slice_text("no members")};
    return err == OK ? put_record(*replay, first, message) : err;
}

enum err replay_put(struct replay *replay, struct slice effects, char *message)
{
    return put_record(replay, (struct record){.type = RECORD_COMMAND, .payload = effects}, message);
}

void replay_close(struct replay *replay)
{
    if (replay == NULL) return;
    restore_close(&replay->restore);
    struct replay **link = &active;
    while (*link != NULL && *link != replay) link = &(*link)->older;
    if (*link != NULL) *link = replay->older;
    if (active == NULL) check_set_reporter(NULL);
    if (replay->files == &replay->temporary_files) ctl_files_close(replay->files);
    temporary_store_remove(&replay->temporary);
    buf_close(&replay->records);
    mem_free(replay);
}

/* ---- a data directory ------------------------------------------------------------------------ */

/* Moves the replayed entries into the snapshot, so that the new node never acts on old membership changes. */
static enum err seal(struct replay *replay, char *message)
{
    struct store *store = replay->restore.store;
    if (store_applied_index(store) < 2)
        return err_say(ERR_NOT_FOUND, message, "that point is before the cluster's first write");
    store_set_rates(store, &(struct store_rates){.retention_size = UINT64_MAX});
    for (uint32_t i = 0; i < SEAL_ATTEMPTS; i++) {
        if (store_seal_upto(store, store_applied_index(store))) return OK;
        const enum err err = write_group(replay, message);
        if (err != OK) return err;
    }
    return store_failed(replay, ERR_NOSPACE, message);
}

enum err replay_open_directory(struct ctl *ctl, struct source *source, struct source_point point,
                               struct ctl_files *files, const struct config *config,
                               struct replay **replay, char *message)
{
    struct replay *opened = mem_zero(sizeof *opened);
    opened->source = source;
    opened->files = files;
    enum err err = rebuild(opened, ctl, config, point, message);
    if (err == OK) err = seal(opened, message);
    if (err != OK) replay_close(opened);
    *replay = err == OK ? opened : NULL;
    return err;
}

struct restore *replay_restore(struct replay *replay)
{
    return &replay->restore;
}
