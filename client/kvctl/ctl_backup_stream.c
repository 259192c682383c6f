/* kvctl backup stream: ships the committed log to an archive until it is stopped.
 *
 * The archiver keeps no state outside the archive, and takes no lock: committed records are the same everywhere, so
 * overlapping objects are harmless. */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_catalog.h"
#include "client/kvctl/backup/archive_log.h"
#include "client/kvctl/backup/archive_retry.h"
#include "client/kvctl/backup/archive_worker.h"
#include "client/kvctl/backup/fetch_log.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"
#include "storage/effect.h"

#define POLL_MS 50
#define FLUSH_MS 1000
#define REPORT_MS 5000
#define STOP_MS 20000 /* After a signal, the archiver gives up if it fails for this long. */
#define APPLY_MS 3000 /* A follower may apply an entry this much earlier than the leader. */
#define SNAPSHOT_INTERVAL_MS 86400000u
#define DURATION_MIN_MS 1000u
#define SIGNAL_COUNT 3u

/* The writes that were acknowledged before a time end at an index. */
struct watermark {
    uint64_t index;
    uint64_t wall_ms;
};

struct stream {
    struct ctl *ctl;
    struct archive archive;
    struct archive_worker worker;
    struct fetch_log fetch;
    struct archive_log log;
    struct archive_head head;
    bool is_head_dirty;
    uint64_t next_index;     /* To read. */
    uint64_t archived_index; /* The last entry that is in a log object or a gap. */
    bool has_gap;            /* The entry next_index is gone. */
    struct watermark
        goal; /* The archive is current when it reaches this, unless that takes long. */
    struct watermark stop; /* Taken after the signal; index 0: not yet. */
    bool is_current;
    int64_t flush_ms; /* When the next log object may be written. */
    int64_t report_ms;
    int64_t heartbeat_ms;
    struct archive_retry reading;
    struct archive_retry writing;
    struct ctl_progress no_progress;
};

static const int signals[SIGNAL_COUNT] = {SIGINT, SIGTERM, SIGPIPE};
static atomic_bool is_stopping;

static void on_signal(int number)
{
    if (!atomic_exchange(&is_stopping, true) || number != SIGINT) return;
    /* A second Ctrl-C exits at once. SIGTERM does not, because supervisors may send it twice. */
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

static struct watermark leader_watermark(const struct stream *stream)
{
    return (struct watermark){stream->fetch.leader_index, stream->fetch.leader_wall_ms};
}

/* ---- shipping -------------------------------------------------------------------------------- */

/* Records that the log resumes after @index. */
static enum err write_gap(struct stream *stream, uint64_t index, char *message)
{
    const struct archive_object gap = {.kind = ARCHIVE_GAP,
                                       .cluster_id = stream->archive.cluster_id,
                                       .first_index = stream->next_index,
                                       .index = index};
    const enum err err = archive_put_marker(&stream->archive, &gap, message);
    if (err != OK) return err;
    if (gap.first_index > 1) {
        ctl_note(stream->ctl, &stream->no_progress,
                 "recorded a gap: the entries %" PRIu64 " to %" PRIu64
                 " are not archived, because the nodes no longer retain them all; taking a new "
                 "snapshot (a higher node option retention covers longer outages)",
                 gap.first_index, index);
    }
    archive_log_reset(&stream->log);
    stream->has_gap = false;
    stream->archived_index = index;
    stream->next_index = index + 1;
    stream->worker.gap_index = index;
    return OK;
}

/* Skips what another archiver has shipped meanwhile, or else records a gap up to the leader's newest entry. */
static enum err skip_lost_entries(struct stream *stream, char *message)
{
    const struct archive_object archived = {.index = stream->archived_index};
    struct archive_catalog catalog = {0};
    enum err err = archive_catalog_load(&stream->archive, stream->next_index, &catalog, message);
    const uint64_t index = archive_catalog_range(&catalog, &archived).index;
    archive_catalog_close(&catalog);
    if (err == OK && index > archived.index) {
        archive_log_reset(&stream->log);
        stream->has_gap = false;
        stream->archived_index = index;
        stream->next_index = index + 1;
        return OK;
    }
    if (err == OK) err = fetch_log_refresh(&stream->fetch, message);
    if (err != OK) return err;
    const uint64_t newest = stream->fetch.leader_index;
    return write_gap(stream, newest > stream->next_index ? newest - 1 : stream->next_index,
                     message);
}

/* Writes the head if the archive has grown, or as a heartbeat, which extends the restorable time. */
static enum err write_head(struct stream *stream, char *message)
{
    struct archive_head *head = &stream->head;
    const uint64_t snapshot_index = stream->worker.snapshot_index;
    stream->is_head_dirty |= stream->archived_index > head->log_index ||
                             snapshot_index > head->snapshot_index;
    const bool is_complete = stream->archived_index >= stream->fetch.leader_index;
    stream->is_head_dirty |= is_complete && stream->fetch.leader_wall_ms != head->wall_ms &&
                             ctl_now_ms() >= stream->heartbeat_ms;
    if (!stream->is_head_dirty) return OK;
    if (stream->archived_index > head->log_index) head->log_index = stream->archived_index;
    if (snapshot_index > head->snapshot_index) head->snapshot_index = snapshot_index;
    if (is_complete) head->wall_ms = stream->fetch.leader_wall_ms;
    const enum err err = archive_put_head(&stream->archive, head, message);
    stream->is_head_dirty = err != OK;
    stream->heartbeat_ms = ctl_now_ms() + ARCHIVE_HEARTBEAT_MS;
    return err;
}

static enum err write_step(struct stream *stream, char *message)
{
    struct archive_log *log = &stream->log;
    const int64_t now_ms = ctl_now_ms();
    const bool is_last = stream->stop.index > stream->archived_index &&
                         stream->next_index > stream->stop.index;
    if (log->pending.size > 0 && (now_ms >= stream->flush_ms || is_last || stream->has_gap ||
                                  log->pending.size >= ARCHIVE_LOG_PENDING_SIZE_MAX)) {
        const enum err err = archive_log_flush(log, &stream->archive, &stream->head.log, message);
        if (err != OK) return err;
        stream->flush_ms = now_ms + FLUSH_MS;
        stream->archived_index = stream->head.log.index;
        if (log->merged_index != 0) archive_worker_note_merge(&stream->worker, log->merged_index);
        log->merged_index = 0;
    }
    const enum err err = stream->has_gap ? skip_lost_entries(stream, message) : OK;
    return err == OK ? write_head(stream, message) : err;
}

/* Reads until the node has no more, or the buffer is full, so that a slow store gets large objects. */
static enum err read_step(struct stream *stream, char *message)
{
    struct fetch_log *fetch = &stream->fetch;
    struct archive_log *log = &stream->log;
    const int64_t end_ms = ctl_now_ms() + FLUSH_MS / 2;
    if (is_stopping && stream->stop.index == 0) {
        const enum err err = fetch_log_refresh(fetch, message);
        if (err != OK) return err;
        stream->stop = leader_watermark(stream);
        if (!archive_worker_has_snapshot(&stream->worker))
            ctl_note(stream->ctl, &stream->no_progress, "stopping once the snapshot is complete");
    }
    while (!stream->has_gap && log->pending.size < ARCHIVE_LOG_PENDING_SIZE_MAX) {
        const enum err err = fetch_log_read(fetch, stream->next_index, &log->records, message);
        stream->has_gap = err == ERR_NOT_FOUND;
        if (err != OK && !stream->has_gap) return err;
        if (log->records.size == log->run.size) break;
        archive_log_appended(log, fetch->clock_offset_ms, fetch->state_hash);
        stream->next_index = log->run.index + 1;
        if (stream->next_index > fetch->applied_index || ctl_now_ms() >= end_ms) break;
    }
    return OK;
}

static bool can_restore(const struct stream *stream, uint64_t index)
{
    return index > 0 && stream->archived_index >= index && !stream->is_head_dirty &&
           archive_worker_has_snapshot(&stream->worker) &&
           stream->head.snapshot_index >= stream->worker.gap_index;
}

/* Reports to the cluster's monitoring, but only while recent writes can be restored. */
static void report(struct stream *stream)
{
    const bool is_recent = (uint64_t)ctl_wall_ms() - stream->goal.wall_ms <= 2 * REPORT_MS;
    if (!is_recent || !archive_worker_has_snapshot(&stream->worker)) stream->is_current = false;
    if (!can_restore(stream, stream->goal.index)) return;
    stream->goal = leader_watermark(stream);
    if (!is_recent || stream->reading.failed_ms != 0) return;
    if (ctl_now_ms() >= stream->report_ms) {
        fetch_node_report(&stream->fetch.node, "STREAM", stream->archived_index);
        stream->report_ms = ctl_now_ms() + REPORT_MS;
    }
    if (!stream->is_current)
        ctl_note(stream->ctl, &stream->no_progress, "the archive is current at index %" PRIu64,
                 stream->archived_index);
    stream->is_current = true;
}

/* Returns why the archiver makes no progress, or NULL. */
static const char *obstacle(const struct stream *stream)
{
    if (stream->writing.failed_ms != 0) return stream->writing.message;
    if (stream->reading.failed_ms != 0) return stream->reading.message;
    if (stream->worker.is_failing && !archive_worker_has_snapshot(&stream->worker))
        return "the archive needs a snapshot, and its upload failed";
    return NULL;
}

static enum err ship(struct stream *stream, char *message)
{
    int64_t healthy_ms = ctl_now_ms();
    while (!can_restore(stream, stream->stop.index)) {
        const uint64_t before = stream->next_index;
        enum err err = OK;
        if (ctl_now_ms() >= stream->reading.next_ms) {
            err = read_step(stream, stream->reading.message);
            if (err != ERR_FOREIGN) archive_retry_note(&stream->reading, stream->ctl, err);
            if (err != OK) stream->flush_ms = 0;
            stream->worker.leader_index = stream->fetch.leader_index;
        }
        /* The leader's index and time may be those of the other history. */
        if (err == ERR_FOREIGN) stream->fetch.leader_wall_ms = stream->head.wall_ms;
        if (ctl_now_ms() >= stream->writing.next_ms)
            archive_retry_note(&stream->writing, stream->ctl,
                               write_step(stream, stream->writing.message));
        if (err == ERR_FOREIGN) return err_say(err, message, "%s", stream->reading.message);
        if (!is_stopping) report(stream);
        const char *reason = is_stopping ? obstacle(stream) : NULL;
        if (reason == NULL) {
            healthy_ms = ctl_now_ms();
        } else if (ctl_now_ms() - healthy_ms >=
                   (stream->ctl->has_timeout ? stream->ctl->timeout_ms : STOP_MS)) {
            return err_say(ERR_AGAIN, message,
                           "stopped at index %" PRIu64
                           ", and the newest writes may not be archived: %s",
                           stream->archived_index, reason);
        }
        if (stream->next_index == before || stream->next_index > stream->fetch.applied_index)
            ctl_sleep_ms(POLL_MS);
    }
    return OK;
}

/* ---- startup --------------------------------------------------------------------------------- */

/* Reads the end of the log, which checks the nodes' version, the user's permissions and fetch.last_fingerprint. */
static enum err probe_cluster(struct stream *stream, char *message)
{
    struct buf records = {0};
    struct fetch_log *fetch = &stream->fetch;
    const uint64_t last_index = fetch->last_index;
    const uint64_t last_fingerprint = fetch->last_fingerprint;
    enum err err = fetch_log_refresh(fetch, message);
    fetch->refresh_ms = INT64_MAX; /* A periodic refresh has a short timeout. */
    if (err == OK) err = fetch_log_read(fetch, fetch->leader_index + 1, &records, message);
    fetch->refresh_ms = 0;
    /* The records are discarded, so they must not replace the one that is compared. */
    fetch->last_index = last_index;
    fetch->last_fingerprint = last_fingerprint;
    fetch->is_compared = false;
    buf_close(&records);
    return err;
}

/* A cluster's id derives from its configuration, so a cluster that was wiped and started again has the same one. */
static enum err check_history(struct stream *stream, const struct archive_catalog *catalog,
                              char *message)
{
    struct fetch_log *fetch = &stream->fetch;
    const int64_t end_ms = ctl_now_ms() + APPLY_MS;
    if (catalog->logs.count > 0) {
        const struct archive_object *last = &catalog->logs.items[catalog->logs.count - 1];
        if (last->key_id != 0 && stream->archive.key_id == 0)
            return err_say(ERR_INVALID, message,
                           "the archive is encrypted: give --recipient, or use another URL");
        fetch->last_index = last->index;
        fetch->last_fingerprint = last->fingerprint;
    }
    enum err err = probe_cluster(stream, message);
    while (err == OK && fetch->leader_index < catalog->last_index) {
        ctl_sleep_ms(POLL_MS);
        err = ctl_now_ms() < end_ms ? probe_cluster(stream, message) : ERR_FOREIGN;
    }
    if (err != ERR_FOREIGN) return err;
    return err_say(
        err, message,
        "the archive holds another history of cluster %016" PRIx64
        ": the cluster was created or restored again with the same id; use a new URL for it",
        stream->archive.cluster_id);
}

/* Continues after the archive's last log object or gap. */
static enum err resume(struct stream *stream, char *message)
{
    struct archive *archive = &stream->archive;
    const struct archive_object cluster = {.kind = ARCHIVE_CLUSTER,
                                           .cluster_id = archive->cluster_id};
    struct archive_catalog catalog = {0};
    enum err err = archive_catalog_load(archive, ARCHIVE_CATALOG_RECENT, &catalog, message);
    if (err == OK && catalog.logs.count == 0 && catalog.from_index > 0)
        err = archive_catalog_load(archive, 0, &catalog, message);
    if (err == OK) err = check_history(stream, &catalog, message);
    uint64_t index = archive_objects_last_index(&catalog.logs);
    if (index < archive_objects_last_index(&catalog.gaps))
        index = archive_objects_last_index(&catalog.gaps);
    if (index < catalog.floor_index) index = catalog.floor_index - 1;
    stream->archived_index = index;
    stream->next_index = index + 1;
    stream->head = catalog.head;
    stream->is_head_dirty = true;
    stream->goal = leader_watermark(stream);
    archive_catalog_close(&catalog);
    if (err == OK) err = archive_put_marker(archive, &cluster, message);
    /* A new archive's log starts before its first snapshot. */
    if (err == OK && index == 0 && stream->goal.index > 1)
        err = write_gap(stream, stream->goal.index - 1, message);
    return err == OK ? write_head(stream, message) : err;
}

static enum err parse_duration(const struct ctl_args *args, enum ctl_option option, uint64_t *ms,
                               char *message)
{
    const char *text = args->options[option].data;
    int64_t value = 0;
    if (text == NULL) return OK;
    /* The unit is required: --keep 3600 must not mean 3.6 seconds. */
    if (strpbrk(text, "smhdSMHD") != NULL &&
        ctl_ms(args->options[option], DURATION_MIN_MS, INT64_MAX / 2, &value)) {
        *ms = (uint64_t)value;
        return OK;
    }
    return err_say(ERR_INVALID, message,
                   "%s takes a duration of at least 1s with its unit, such as 90m, 12h or 7d",
                   ctl_option_name(option));
}

static enum err configure(struct stream *stream, const struct ctl_args *args, char *message)
{
    const struct source_options options = {.location = args->words[0].data,
                                           .endpoint = args->options[CTL_ENDPOINT].data};
    const char *recipient = args->options[CTL_RECIPIENT].data;
    struct archive_worker *worker = &stream->worker;
    struct age_keys recipients = {0};
    enum err err = parse_duration(args, CTL_KEEP, &worker->keep_ms, message);
    worker->snapshot_interval_ms = worker->keep_ms > 0 && worker->keep_ms < SNAPSHOT_INTERVAL_MS
                                       ? worker->keep_ms
                                       : SNAPSHOT_INTERVAL_MS;
    if (err == OK)
        err = parse_duration(args, CTL_SNAPSHOT_INTERVAL, &worker->snapshot_interval_ms, message);
    if (err == OK && recipient != NULL &&
        age_load_recipients(recipient, &recipients, message) != OK)
        err = ERR_INVALID;
    if (err == OK) err = archive_open(&stream->archive, &options, message);
    if (err == OK) err = archive_open(&worker->archive, &options, message);
    archive_set_recipients(&stream->archive, &recipients);
    archive_set_recipients(&worker->archive, &recipients);
    return err;
}

static void print_summary(const struct stream *stream)
{
    const uint64_t revision = revision_of(stream->archived_index, BATCH_EFFECTS_MAX);
    if (!stream->ctl->json) {
        (void)printf("%s: archived up to index %" PRIu64 " (revision %" PRIu64 ")\n",
                     stream->archive.url, stream->archived_index, revision);
        return;
    }
    ctl_json_begin();
    ctl_json_text("archive", stream->archive.url);
    ctl_json_uint("index", stream->archived_index);
    ctl_json_uint("revision", revision);
    ctl_json_end_line();
}

static enum ctl_exit run(struct stream *stream, const struct ctl_args *args)
{
    struct archive_worker *worker = &stream->worker;
    const char *keep = args->options[CTL_KEEP].data;
    char message[ERR_MESSAGE_SIZE];
    pthread_t thread;
    enum err err = configure(stream, args, message);
    if (err != OK) return archive_complain(stream->ctl, err, message);
    enum ctl_exit exit = ctl_connect(stream->ctl);
    if (exit == CTL_DONE) exit = ctl_connect(&worker->ctl);
    if (exit != CTL_DONE) return exit;
    err = probe_cluster(stream, message);
    stream->archive.cluster_id = stream->fetch.node.cluster_id;
    worker->archive.cluster_id = stream->archive.cluster_id;
    if (err == OK) err = resume(stream, message);
    if (err != OK) return archive_complain(stream->ctl, err, message);
    ctl_note(stream->ctl, &stream->no_progress,
             "archiving cluster %016" PRIx64 " to %s from index %" PRIu64 ", %s, keeping %s",
             stream->archive.cluster_id, stream->archive.url, stream->next_index,
             stream->archive.key_id != 0 ? "encrypted" : "not encrypted",
             keep != NULL ? keep : "everything (see --keep)");
    archive_worker_note_merge(worker, 1); /* An earlier process may have stopped during a merge. */
    if (pthread_create(&thread, NULL, archive_worker_run, worker) != 0)
        return archive_complain(stream->ctl, ERR_FULL, "cannot start a thread");
    err = ship(stream, message);
    worker->is_cancelled = true;
    (void)pthread_join(thread, NULL);
    if (err == OK) err = archive_worker_finish(worker, message);
    /* The final head extends the restorable time to the signal, even if the cluster was idle. */
    stream->head.wall_ms = stream->stop.wall_ms;
    stream->is_head_dirty = true;
    if (err == OK) err = write_head(stream, message);
    if (err != OK) return archive_complain(stream->ctl, err, message);
    print_summary(stream);
    return CTL_DONE;
}

enum ctl_exit ctl_backup_stream(struct ctl *ctl, const struct ctl_args *args)
{
    struct sigaction before[SIGNAL_COUNT];
    struct stream *stream = mem_zero(sizeof *stream);
    stream->ctl = ctl;
    stream->fetch.node.ctl = ctl;
    stream->worker.ctl = *ctl;
    stream->worker.ctl.kv = NULL;
    stream->reading = (struct archive_retry){.activity = "reading the log", .delay_max_ms = 500};
    stream->writing = (struct archive_retry){.activity = "archiving the log", .delay_max_ms = 2000};
    is_stopping = false;
    for (size_t i = 0; i < SIGNAL_COUNT; i++) {
        const struct sigaction action = {.sa_handler = signals[i] == SIGPIPE ? SIG_IGN : on_signal,
                                         .sa_flags = SA_RESTART};
        (void)sigaction(signals[i], &action, &before[i]);
    }
    const enum ctl_exit exit = run(stream, args);
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaction(signals[i], &before[i], NULL);
    fetch_node_disconnect(&stream->fetch.node);
    kv_close(stream->worker.ctl.kv);
    archive_close(&stream->worker.archive);
    archive_close(&stream->archive);
    buf_close(&stream->log.records);
    mem_free(stream);
    return exit;
}
