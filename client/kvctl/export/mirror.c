#include "client/kvctl/export/mirror.h"

#include <inttypes.h>

#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/hash.h"
#include "storage/base/list.h"
#include "storage/effect.h"

#define RELOAD_MS 1000

void mirror_init(struct mirror *mirror, struct ctl_import *import, const struct ctl_args *args)
{
    *mirror = (struct mirror){.import = import,
                              .follows = ctl_is_given(args, CTL_FOLLOW),
                              .prunes = ctl_is_given(args, CTL_PRUNE),
                              .resumes_ttls = ctl_is_given(args, CTL_RESUME_TTLS),
                              .encoder.dataset = &mirror->dataset,
                              .target.import = import};
    import->is_from_flashkv = true;
    if (import->only_database >= (int64_t)SPACE_DATABASES)
        ctl_import_fail(import, CTL_USAGE, "usage", "--source-db takes a number from 0 to 15");
}

bool mirror_is_ok(struct mirror *mirror)
{
    if (mirror->dataset.error != NULL) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "source",
                        "cannot read the source's data: %s; check the source with kvctl %s",
                        mirror->dataset.error,
                        mirror->options.location != NULL ? "backup verify" : "check");
    }
    if (mirror->encoder.error != 0) {
        const bool is_output = mirror->encoder.file != NULL && !mirror->encoder.owns_file;
        ctl_import_fail(mirror->import, CTL_REFUSED, "file", "cannot write %s: %s",
                        is_output ? "the RDB file" : "a temporary file in TMPDIR",
                        strerror(mirror->encoder.error));
    }
    return target_is_ok(&mirror->target);
}

void mirror_commit(struct mirror *mirror)
{
    struct store *store = mirror->dataset.store;
    const struct target_checkpoint checkpoint = {
        store_applied_index(store), store_moment(store).wall_ms, mirror->dataset.offset_ms,
        spaces_hash(store_spaces(store))};
    if (mirror_is_ok(mirror)) target_commit(&mirror->target, &checkpoint);
    if (!mirror_is_ok(mirror)) return;
    mirror->import->revision = replay_revision(mirror->replay);
    mirror->import->time_ms = checkpoint.time_ms;
}

/* ---- the source ------------------------------------------------------------------------------ */

static void unload(struct mirror *mirror)
{
    journal_close(&mirror->journal);
    dataset_close(&mirror->dataset);
    if (mirror->replay != NULL) replay_close(mirror->replay);
    if (mirror->source != NULL) mirror->source->close(mirror->source);
    mirror->replay = NULL;
    mirror->source = NULL;
}

void mirror_close(struct mirror *mirror)
{
    encoder_close(&mirror->encoder);
    target_close(&mirror->target);
    unload(mirror);
}

static enum err open_source(struct mirror *mirror, struct source_point point, char *message)
{
    struct source_options options = mirror->options;
    struct source *source = NULL;
    char cluster[sizeof mirror->cluster];
    if (mirror->source != NULL) return OK;
    options.point = point;
    const enum err err = source_open(mirror->import->ctl, &options, &source, message);
    if (err != OK) return err;
    mirror->source = source;
    (void)snprintf(cluster, sizeof cluster, "%016" PRIx64, source->cluster_id);
    if (mirror->cluster[0] != 0 && !streq(cluster, mirror->cluster))
        return err_say(ERR_FOREIGN, message, "the source is now another cluster");
    mirror->options.cluster = memcpy(mirror->cluster, cluster, sizeof cluster);
    return OK;
}

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    const struct mirror *mirror = LIST_ITEM(source, struct mirror, interruptible);
    if (!ctl_import_is_running(mirror->import)) return err_say(ERR_CLOSED, message, "interrupted");
    return mirror->source->read_file(mirror->source, file_id, offset, data, size, message);
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    const struct mirror *mirror = LIST_ITEM(source, struct mirror, interruptible);
    if (!ctl_import_is_running(mirror->import)) return err_say(ERR_CLOSED, message, "interrupted");
    const enum err err = mirror->source->read_log(mirror->source, index, records, message);
    source->state_hash = mirror->source->state_hash;
    return err;
}

static enum err open_replay(struct mirror *mirror, struct source_point point, char *message)
{
    struct replay *replay = NULL;
    ctl_progress_end(&mirror->import->progress);
    enum err err = open_source(mirror, point, message);
    if (err != OK) return err;
    mirror->interruptible = *mirror->source;
    mirror->interruptible.read_file = read_file;
    mirror->interruptible.read_log = read_log;
    err = replay_open(mirror->import->ctl, &mirror->interruptible, point, &replay, message);
    if (err == OK) mirror->replay = replay;
    return err;
}

/* Returns true after a pause if the attempt that gave @err should be repeated. Other errors fail the import. */
static bool should_retry(struct mirror *mirror, enum err err, const char *message)
{
    struct ctl_import *import = mirror->import;
    if (err == OK) return false;
    unload(mirror);
    /* After a gap, the archive's next snapshot may not be complete yet. */
    const bool is_temporary = err == ERR_AGAIN || (err == ERR_NOT_FOUND && import->ends_at_signal);
    if (!is_temporary || !mirror->follows || ctl_import_is_signalled()) {
        ctl_import_fail(import, err == ERR_AGAIN ? CTL_NO_ANSWER : CTL_REFUSED, "source", "%s",
                        message);
        return false;
    }
    ctl_note(import->ctl, &import->progress, "the source is unreachable, retrying: %s", message);
    ctl_sleep_ms(RELOAD_MS);
    return true;
}

static void open_dataset(struct mirror *mirror)
{
    struct store *store = replay_store(mirror->replay);
    const uint64_t then_ms = store_moment(store).wall_ms;
    /* The cluster's clock decides what has expired. A wrong local clock must not drop keys. */
    const uint64_t now_ms = mirror->target.is_cluster ? target_now_ms(&mirror->target) : then_ms;
    dataset_init(&mirror->dataset, store, now_ms);
    if (mirror->resumes_ttls && now_ms > then_ms) mirror->dataset.shift_ms = now_ms - then_ms;
    if (mirror->follows) journal_init(&mirror->journal, &mirror->dataset);
}

bool mirror_load(struct mirror *mirror)
{
    char message[ERR_MESSAGE_SIZE];
    while (mirror->replay == NULL && ctl_import_is_running(mirror->import)) {
        const enum err err = open_replay(mirror, mirror->options.point, message);
        if (should_retry(mirror, err, message) || err != OK) continue;
        if (mirror->follows && !mirror_settle(mirror)) {
            unload(mirror);
            ctl_sleep_ms(RELOAD_MS);
        } else {
            open_dataset(mirror);
        }
    }
    return mirror_is_ok(mirror);
}

/* Rebuilds the state that a standby already has, if the archive still covers it. */
static bool resume(struct mirror *mirror, const struct target_checkpoint *checkpoint)
{
    char message[ERR_MESSAGE_SIZE];
    const struct source_point point = {.revision = revision_of(checkpoint->index, UINT16_MAX)};
    if (checkpoint->index > mirror->source->last_index) {
        ctl_import_fail(
            mirror->import, CTL_REFUSED, "source",
            "the standby is ahead of this archive; give --prune to discard its newer data");
        return false;
    }
    unload(mirror);
    enum err err = open_replay(mirror, point, message);
    while (err == ERR_AGAIN && should_retry(mirror, err, message))
        err = open_replay(mirror, point, message);
    if (err != OK || store_applied_index(replay_store(mirror->replay)) != checkpoint->index ||
        spaces_hash(store_spaces(replay_store(mirror->replay))) != checkpoint->state_hash) {
        if (mirror->import->exit == CTL_DONE)
            ctl_note(mirror->import->ctl, &mirror->import->progress,
                     "the archive does not have the standby's state; copying all keys again");
        unload(mirror);
        return false;
    }
    open_dataset(mirror);
    mirror->dataset.offset_ms = checkpoint->offset_ms;
    mirror->import->is_resumed = true;
    mirror->import->revision = point.revision;
    mirror->import->time_ms = checkpoint->time_ms;
    return true;
}

/* ---- the phases ------------------------------------------------------------------------------ */

/* With --prune, a mistyped selection would delete keys and restore none. */
static void require_selected_key(struct mirror *mirror)
{
    struct mirror_walk walk = {.mirror = mirror, .activity = "inspecting"};
    if (mirror_selects_all(mirror) || mirror_next(&walk) || !mirror_is_ok(mirror)) return;
    ctl_import_fail(mirror->import, CTL_REFUSED, "source",
                    "no key matches at revision %" PRIu64
                    ", so nothing was changed; check the point in time, "
                    "--source-db and --prefix (a literal prefix, not a pattern)",
                    replay_revision(mirror->replay));
}

/* Makes the target equal to some state of the source. */
static void synchronize(struct mirror *mirror, bool is_first)
{
    struct target *target = &mirror->target;
    struct target_checkpoint checkpoint;
    /* Only a one-time import shares the selected keys with other data. */
    const bool is_exclusive = mirror->follows || !target->is_cluster;
    const bool has_marker = target_claim(target, &checkpoint);
    const bool prunes = (mirror->prunes && is_first) || (is_exclusive && has_marker);
    if (is_exclusive && !prunes) mirror_require_empty(mirror);
    if (!mirror_is_ok(mirror)) return;
    if (is_first && mirror->follows && target->is_cluster && !mirror->prunes &&
        checkpoint.index != 0 && resume(mirror, &checkpoint))
        return;
    /* A follower may wait for its first key. */
    if (mirror_load(mirror) && (!mirror->follows || (mirror->prunes && !has_marker && is_first)))
        require_selected_key(mirror);
    if (mirror_is_ok(mirror)) mirror_copy(mirror, prunes);
}

/* Returns true if all keys must be copied again. */
static bool follow(struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    struct target *target = &mirror->target;
    import->ends_at_signal = true;
    ctl_note(import->ctl, &import->progress, "%s; following changes until Ctrl-C or SIGTERM",
             import->copy_count > 0 ? "all keys are copied" : "resuming where the standby stopped");
    if (!mirror_follow(mirror)) {
        unload(mirror);
        return true;
    }
    /* A standby's marker is deleted to promote it. */
    if (target->diverged[0] == 0 || import->exit != CTL_DONE ||
        (target->is_cluster && target->has_lost_data))
        return false;
    ctl_note(import->ctl, &import->progress, "%s; copying all keys again", target->diverged);
    return true;
}

/* A cut-over is lossless only if the source has not changed since the verified state. */
static void finish_export(struct mirror *mirror)
{
    const uint64_t write_count = mirror->write_count;
    mirror_verify(mirror);
    if (!mirror->follows || (mirror_follow(mirror) && mirror->write_count == write_count)) return;
    ctl_import_fail(
        mirror->import, CTL_REFUSED, "busy",
        "the source is still being written to; stop all writers and run the command again");
}

/* The marker reveals neither evictions nor other writers, nor a command that failed in a transaction whose reply was
 * lost. */
static void finish_standby(struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    ctl_note(import->ctl, &import->progress,
             "all changes up to revision %" PRIu64
             " are applied; verifying the standby (repeat the signal to skip this)",
             import->revision);
    mirror_verify(mirror);
}

static void reject_own_archive(struct mirror *mirror)
{
    char message[ERR_MESSAGE_SIZE];
    struct source *own = NULL;
    if (source_cluster_open(mirror->import->ctl, &own, message) != OK) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "target",
                        "cannot read the standby's cluster id: %s", message);
        return;
    }
    if (own->cluster_id == mirror->source->cluster_id) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "target",
                        "this is the cluster's own archive (cluster id %016" PRIx64
                        "); point --nodes at the standby, which needs a cluster-token of its own",
                        own->cluster_id);
    }
    own->close(own);
}

static void name_marker(const struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    const uint64_t parts[] = {mirror->source->cluster_id, (uint64_t)import->only_database,
                              hash64(import->prefix.data, import->prefix.size),
                              mirror->follows && mirror->target.is_cluster};
    (void)snprintf(import->name, sizeof import->name, CTL_IMPORT_PREFIX "%016" PRIx64,
                   hash64(parts, sizeof parts));
}

void mirror_run(struct mirror *mirror)
{
    char message[ERR_MESSAGE_SIZE];
    struct ctl_import *import = mirror->import;
    struct target *target = &mirror->target;
    const bool is_standby = mirror->follows && target->is_cluster;
    if (!ctl_import_connect(import)) return;
    while (should_retry(mirror, open_source(mirror, mirror->options.point, message), message))
        continue;
    if (mirror->source == NULL) return;
    name_marker(mirror);
    if (is_standby) reject_own_archive(mirror);
    if (import->exit != CTL_DONE || !target_open(target)) return;
    mirror->encoder.version = target->version;
    synchronize(mirror, true);
    while (mirror->follows && mirror_is_ok(mirror) && follow(mirror)) synchronize(mirror, false);
    if (!target->is_cluster && mirror_is_ok(mirror)) finish_export(mirror);
    if (is_standby && mirror_is_ok(mirror)) finish_standby(mirror);
    if (!is_standby && mirror_is_ok(mirror)) target_commit(target, NULL);
    if (!mirror_is_ok(mirror))
        ctl_import_fail(import, CTL_REFUSED, "target", "%s; the copy is incomplete",
                        target->diverged);
    if (target->is_cluster && !is_standby && import->exit != CTL_DONE && import->copy_count > 0)
        ctl_note(import->ctl, &import->progress,
                 "the import is incomplete and may have left keys that start with %s; run it "
                 "again, or delete them",
                 import->name);
    if (is_standby && import->exit == CTL_DONE)
        ctl_note(import->ctl, &import->progress, "to promote the standby, delete its key %s",
                 import->name);
}

void mirror_import(struct ctl_import *import, const struct ctl_args *args, const char *location,
                   struct slice consumed)
{
    struct mirror mirror;
    if (!ctl_import_accepts(import, args, CTL_IMPORT_BACKUP)) return;
    mirror_init(&mirror, import, args);
    mirror.target.is_cluster = true;
    if (mirror.follows && !object_store_is_url(location))
        ctl_import_fail(import, CTL_USAGE, "usage", "--follow needs an archive, not a backup file");
    if (mirror.follows &&
        (mirror.resumes_ttls || ctl_is_given(args, CTL_AT) || ctl_is_given(args, CTL_REV)))
        ctl_import_fail(import, CTL_USAGE, "usage",
                        "--follow cannot be combined with --at, --rev or --resume-ttls");
    if (import->exit == CTL_DONE)
        import->exit = source_parse_options(import->ctl, args, location, &mirror.options);
    mirror.options.consumed = consumed;
    mirror_run(&mirror);
    mirror_close(&mirror);
}
