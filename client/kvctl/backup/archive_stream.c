#include "client/kvctl/backup/archive_stream.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_catalog.h"
#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_log.h"
#include "client/kvctl/backup/archive_retry.h"
#include "client/kvctl/backup/archive_worker.h"
#include "client/kvctl/backup/fetch_log.h"
#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"

#define POLL_MS 50
#define FLUSH_MS 1000
#define APPLY_MS 3000 /* A follower may apply an entry this much earlier than the leader. */

/* The writes that were acknowledged before a time end at an index. */
struct watermark {
    uint64_t index;
    uint64_t wall_ms;
};

struct archive_stream {
    struct ctl *ctl;
    const struct archive_stream_options *options;
    const atomic_bool *is_stopping;
    struct cut_shard shard;
    uint64_t parent_id; /* See archive_select(). */
    char activities[2][48];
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

    atomic_bool is_failing;
    pthread_mutex_t lock;                       /* Protects the remaining fields. */
    uint64_t restorable_first, restorable_last; /* Log indexes; 0: there is no snapshot. */
    uint64_t cut_index, cut_sum;                /* For the head. */
};

static struct watermark leader_watermark(const struct archive_stream *stream)
{
    return (struct watermark){stream->fetch.leader_index, stream->fetch.leader_wall_ms};
}

/* ---- shipping -------------------------------------------------------------------------------- */

/* Records that the log resumes after @index. */
static enum err write_gap(struct archive_stream *stream, uint64_t index, char *message)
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
static enum err skip_lost_entries(struct archive_stream *stream, char *message)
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
static enum err write_head(struct archive_stream *stream, char *message)
{
    struct archive_head *head = &stream->head;
    const uint64_t snapshot_index = stream->worker.snapshot_index;
    stream->is_head_dirty |= stream->archived_index > head->log_index ||
                             snapshot_index > head->snapshot_index;
    const bool is_complete = stream->archived_index >= stream->fetch.leader_index;
    stream->is_head_dirty |= is_complete && stream->fetch.leader_wall_ms != head->wall_ms &&
                             ctl_now_ms() >= stream->heartbeat_ms;
    if (!stream->is_head_dirty) return OK;
    (void)pthread_mutex_lock(&stream->lock);
    if (stream->cut_index != 0) {
        head->cut_index = stream->cut_index;
        head->cut_sum = stream->cut_sum;
    }
    (void)pthread_mutex_unlock(&stream->lock);
    if (stream->archived_index > head->log_index) head->log_index = stream->archived_index;
    if (snapshot_index > head->snapshot_index) head->snapshot_index = snapshot_index;
    if (is_complete) head->wall_ms = stream->fetch.leader_wall_ms;
    const enum err err = archive_put_head(&stream->archive, head, message);
    stream->is_head_dirty = err != OK;
    stream->heartbeat_ms = ctl_now_ms() + ARCHIVE_HEARTBEAT_MS;
    return err;
}

static enum err write_step(struct archive_stream *stream, char *message)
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
static enum err read_step(struct archive_stream *stream, char *message)
{
    struct fetch_log *fetch = &stream->fetch;
    struct archive_log *log = &stream->log;
    const int64_t end_ms = ctl_now_ms() + FLUSH_MS / 2;
    if (*stream->is_stopping && stream->stop.index == 0) {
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

static bool can_restore(const struct archive_stream *stream, uint64_t index)
{
    return index > 0 && stream->archived_index >= index && !stream->is_head_dirty &&
           archive_worker_has_snapshot(&stream->worker) &&
           stream->head.snapshot_index >= stream->worker.gap_index;
}

/* Reports to the cluster's monitoring, but only while recent writes can be restored. */
static void report(struct archive_stream *stream)
{
    const bool is_recent = (uint64_t)ctl_wall_ms() - stream->goal.wall_ms <=
                           2 * ARCHIVE_STREAM_REPORT_MS;
    if (!is_recent || !archive_worker_has_snapshot(&stream->worker)) stream->is_current = false;
    if (!can_restore(stream, stream->goal.index)) return;
    stream->goal = leader_watermark(stream);
    if (!is_recent || stream->reading.failed_ms != 0) return;
    if (ctl_now_ms() >= stream->report_ms) {
        fetch_node_report(stream->ctl, "STREAM", stream->archived_index);
        stream->report_ms = ctl_now_ms() + ARCHIVE_STREAM_REPORT_MS;
    }
    if (!stream->is_current)
        ctl_note(stream->ctl, &stream->no_progress, "the archive is current at index %" PRIu64,
                 stream->archived_index);
    stream->is_current = true;
}

static void publish_range(struct archive_stream *stream)
{
    const uint64_t snapshot_index = stream->worker.snapshot_index;
    const uint64_t gap_index = stream->worker.gap_index;
    (void)pthread_mutex_lock(&stream->lock);
    if (snapshot_index == 0 || stream->restorable_first == 0 ||
        stream->restorable_first < gap_index)
        stream->restorable_first = snapshot_index >= gap_index ? snapshot_index : 0;
    stream->restorable_last = stream->restorable_first != 0 ? stream->archived_index : 0;
    (void)pthread_mutex_unlock(&stream->lock);
}

/* Returns why the archiver makes no progress, or NULL. */
static const char *obstacle(const struct archive_stream *stream)
{
    if (stream->writing.failed_ms != 0) return stream->writing.message;
    if (stream->reading.failed_ms != 0) return stream->reading.message;
    if (stream->worker.is_failing && !archive_worker_has_snapshot(&stream->worker))
        return "the archive needs a snapshot, and its upload failed";
    return NULL;
}

static enum err ship(struct archive_stream *stream, char *message)
{
    int64_t healthy_ms = ctl_now_ms();
    while (!can_restore(stream, stream->stop.index)) {
        const uint64_t before = stream->next_index;
        enum err err = OK;
        if (stream->worker.is_cancelled) return err_say(ERR_CLOSED, message, "cancelled");
        if (ctl_now_ms() >= stream->reading.next_ms) {
            err = read_step(stream, stream->reading.message);
            if (err != ERR_FOREIGN && err != FETCH_NODE_SHARDED)
                archive_retry_note(&stream->reading, stream->ctl, err);
            if (err != OK) stream->flush_ms = 0;
            stream->worker.leader_index = stream->fetch.leader_index;
        }
        /* The leader's index and time may be those of the other history. */
        if (err == ERR_FOREIGN) stream->fetch.leader_wall_ms = stream->head.wall_ms;
        if (ctl_now_ms() >= stream->writing.next_ms)
            archive_retry_note(&stream->writing, stream->ctl,
                               write_step(stream, stream->writing.message));
        if (err == ERR_FOREIGN || err == FETCH_NODE_SHARDED)
            return err_say(err, message, "%s", stream->reading.message);
        publish_range(stream);
        stream->is_failing = obstacle(stream) != NULL;
        if (!*stream->is_stopping && stream->worker.shard == NULL) report(stream);
        const char *reason = *stream->is_stopping ? obstacle(stream) : NULL;
        if (reason == NULL) {
            healthy_ms = ctl_now_ms();
        } else if (ctl_now_ms() - healthy_ms >=
                   (stream->ctl->has_timeout ? stream->ctl->timeout_ms : ARCHIVE_STREAM_STOP_MS)) {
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
static enum err probe_cluster(struct archive_stream *stream, char *message)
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
static enum err check_history(struct archive_stream *stream, const struct archive_catalog *catalog,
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
static enum err resume(struct archive_stream *stream, char *message)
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
    stream->head.is_sharded = stream->worker.shard != NULL && stream->shard.id == 0;
    stream->is_head_dirty = true;
    stream->goal = leader_watermark(stream);
    archive_catalog_close(&catalog);
    if (err == OK) err = archive_put_marker(archive, &cluster, message);
    /* A new archive's log starts before its first snapshot. */
    if (err == OK && index == 0 && stream->goal.index > 1)
        err = write_gap(stream, stream->goal.index - 1, message);
    return err == OK ? write_head(stream, message) : err;
}

enum err archive_stream_connect(const struct ctl *ctl, struct ctl *copy, char *message)
{
    /* The nodes on the command line may have left the cluster by now. */
    const char *address = kv_address(ctl->kv);
    struct buf nodes = {0};
    buf_text(&nodes, address[0] != 0 ? address : ctl_nodes(ctl));
    if (address[0] != 0 && ctl->nodes != NULL) buf_printf(&nodes, ",%s", ctl->nodes);
    buf_u8(&nodes, 0);
    *copy = *ctl;
    const enum kv_err err = ctl_access_connect(ctl, (const char *)nodes.data, &copy->kv);
    buf_close(&nodes);
    if (copy->kv == NULL) return err_say(ERR_FULL, message, "out of memory");
    return err == KV_OK ? OK
                        : err_say(ERR_AGAIN, message, "cannot connect: %s", kv_message(copy->kv));
}

static enum err start(struct archive_stream *stream, char *message)
{
    struct archive_worker *worker = &stream->worker;
    struct archive *archives[] = {&stream->archive, &worker->archive};
    enum err err = archive_stream_connect(stream->ctl, &worker->ctl, message);
    if (err == OK) err = probe_cluster(stream, message);
    for (size_t i = 0; i < 2 && err == OK; i++) {
        err = archive_open(archives[i], &stream->options->archive, message);
        archive_set_recipients(archives[i], &stream->options->recipients);
        archive_select(archives[i], stream->parent_id, stream->fetch.node.cluster_id);
    }
    if (err == OK) err = resume(stream, message);
    if (err != OK) return err;
    ctl_note(stream->ctl, &stream->no_progress,
             "archiving cluster %016" PRIx64 "%s%s to %s from index %" PRIu64 ", %s, keeping %s",
             stream->parent_id != 0 ? stream->parent_id : stream->archive.cluster_id,
             worker->shard != NULL ? " shard " : "", stream->fetch.node.shard_text,
             stream->archive.url, stream->next_index,
             stream->archive.key_id != 0 ? "encrypted" : "not encrypted",
             stream->options->keep != NULL ? stream->options->keep : "everything (see --keep)");
    archive_worker_note_merge(worker, 1); /* An earlier process may have stopped during a merge. */
    return OK;
}

/* ---- the interface --------------------------------------------------------------------------- */

struct archive_stream *archive_stream_create(struct ctl *ctl,
                                             const struct archive_stream_options *options,
                                             const struct cut_shard *shard, uint64_t cluster_id,
                                             const atomic_bool *is_stopping)
{
    struct archive_stream *stream = mem_zero(sizeof *stream);
    stream->ctl = ctl;
    stream->options = options;
    stream->is_stopping = is_stopping;
    stream->fetch.node.ctl = ctl;
    stream->fetch.node.cluster_id = cluster_id;
    stream->worker.keep_ms = options->keep_ms;
    stream->worker.snapshot_interval_ms = options->snapshot_interval_ms;
    if (shard != NULL) {
        stream->shard = *shard;
        stream->parent_id = shard->id != 0 ? cluster_id : 0;
        stream->worker.shard = &stream->shard;
        fetch_node_select_shard(&stream->fetch.node, shard);
    }
    for (size_t i = 0; i < 2; i++) {
        (void)snprintf(stream->activities[i], sizeof stream->activities[i], "%s the log%s%.3s",
                       i == 0 ? "reading" : "archiving", shard != NULL ? " of shard " : "",
                       stream->fetch.node.shard_text);
    }
    stream->reading = (struct archive_retry){.activity = stream->activities[0],
                                             .delay_max_ms = 500};
    stream->writing = (struct archive_retry){.activity = stream->activities[1],
                                             .delay_max_ms = 2000};
    CHECK(pthread_mutex_init(&stream->lock, NULL) == 0);
    return stream;
}

enum err archive_stream_run(struct archive_stream *stream, uint64_t *index, char *message)
{
    struct archive_worker *worker = &stream->worker;
    pthread_t thread;
    enum err err = start(stream, message);
    if (err != OK) return err;
    if (pthread_create(&thread, NULL, archive_worker_run, worker) != 0)
        return err_say(ERR_FULL, message, "cannot start a thread");
    err = ship(stream, message);
    worker->is_cancelled = true;
    (void)pthread_join(thread, NULL);
    if (err == OK) err = archive_worker_finish(worker, message);
    /* The final head extends the restorable time to the signal, even if the cluster was idle. */
    stream->head.wall_ms = stream->stop.wall_ms;
    stream->is_head_dirty = true;
    *index = stream->archived_index;
    return err == OK ? write_head(stream, message) : err;
}

void archive_stream_destroy(struct archive_stream *stream)
{
    fetch_node_disconnect(&stream->fetch.node);
    kv_close(stream->worker.ctl.kv);
    archive_close(&stream->worker.archive);
    archive_close(&stream->archive);
    buf_close(&stream->log.records);
    (void)pthread_mutex_destroy(&stream->lock);
    mem_free(stream);
}

void archive_stream_cancel(struct archive_stream *stream)
{
    stream->worker.is_cancelled = true;
}

enum err archive_stream_covers(struct archive_stream *stream, uint64_t index)
{
    (void)pthread_mutex_lock(&stream->lock);
    enum err err = index > stream->restorable_last ? ERR_MORE : OK;
    if (index < stream->restorable_first) err = ERR_NOT_FOUND;
    (void)pthread_mutex_unlock(&stream->lock);
    return err;
}

void archive_stream_note_cut(struct archive_stream *stream, const struct cut *cut)
{
    stream->worker.cut_index = cut_find(cut, stream->shard.id)->index;
    (void)pthread_mutex_lock(&stream->lock);
    stream->cut_index = cut->shards[0].index;
    stream->cut_sum = archive_cuts_sum(cut);
    (void)pthread_mutex_unlock(&stream->lock);
}

bool archive_stream_is_failing(const struct archive_stream *stream)
{
    return stream->is_failing;
}
