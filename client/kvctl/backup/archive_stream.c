#include "client/kvctl/backup/archive_stream.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_prune.h"
#include "client/kvctl/backup/archive_stream_inner.h"
#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"

#define CUT_MS 1000
#define HEARTBEAT_MS_MIN 3000
#define REPORT_MS 5000 /* Between reports to the cluster's monitoring. */
#define STOP_MS 20000  /* After a signal, the archiver gives up if it fails for this long. */
#define THREAD_COUNT 3u

/* ---- the writer ------------------------------------------------------------------------------ */

/* OK: @cut can be restored once the outbox is written. ERR_MORE: not yet. ERR_NOT_FOUND: never. */
static enum err check_cut(const struct archiver *archiver, const struct cut *cut)
{
    enum err result = OK;
    for (const struct cut_shard *goal = cut->shards; goal < cut->shards + cut->count; goal++) {
        struct archive_shard *shard = archiver->shards[goal->id];
        if (shard == NULL || shard->id.cluster_id != goal->cluster_id) return ERR_NOT_FOUND;
        const uint64_t snapshot_index = shard->snapshot_index;
        const uint64_t gap_index = shard->gap_index;
        if (snapshot_index == 0 || shard->restorable_index == 0 ||
            shard->restorable_index < gap_index)
            shard->restorable_index = snapshot_index >= gap_index ? snapshot_index : 0;
        if (goal->index < shard->restorable_index) return ERR_NOT_FOUND;
        if (shard->restorable_index == 0 || goal->index > shard->sealed_index) result = ERR_MORE;
    }
    return result;
}

/* Takes the newest cut that can be restored, and drops those before it. */
static void choose_cut(struct archiver *archiver)
{
    struct cut *pending = archiver->pending;
    uint32_t count = archiver->pending_count;
    if (archiver->has_shards != archiver->is_sharded) return;
    while (count > 0 && check_cut(archiver, &pending[count - 1]) != OK) count--;
    if (count > 0) {
        archiver->ready = pending[count - 1];
        archiver->is_ready_sharded = archiver->has_shards;
        archiver->is_ready_final = archiver->is_final;
    }
    while (count < archiver->pending_count && check_cut(archiver, &pending[count]) == ERR_NOT_FOUND)
        count++;
    archiver->pending_count -= count;
    memmove(pending, pending + count, archiver->pending_count * sizeof *pending);
}

/* Brings the heads up to date with the outbox. */
static void update_heads(struct archiver *archiver)
{
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct archive_shard *shard = archiver->shards[id];
        if (shard == NULL || !shard->is_resumed) continue;
        struct archive_head *head = &shard->head;
        const uint64_t snapshot_index = shard->snapshot_index;
        archiver->is_dirty |= shard->sealed_index > shard->sending_index ||
                              snapshot_index > head->snapshot_index;
        if (shard->sealed_index > head->log_index) head->log_index = shard->sealed_index;
        if (snapshot_index > head->snapshot_index) head->snapshot_index = snapshot_index;
        if (head->log.index <= shard->sending_index) head->log.index = 0;
        head->is_sharded |= id == 0 && archiver->is_sharded;
    }
}

static void build_payload(struct archiver *archiver, struct buf *payload)
{
    const struct cut *cut = &archiver->ready;
    buf_append(payload, archiver->outbox.data, archiver->outbox.size);
    if (cut->count > 0 && archiver->is_ready_sharded) {
        const struct archive_object object = {.kind = ARCHIVE_CUTS,
                                              .cluster_id = archiver->cluster_id,
                                              .index = cut->shards[0].index,
                                              .wall_ms = cut->wall_ms};
        struct buf bytes = {0};
        cut_encode(cut, &bytes);
        archive_format_add_item(&object, buf_slice(&bytes), payload);
        buf_close(&bytes);
        archiver->shards[0]->head.cut_index = object.index;
        archiver->shards[0]->head.cut_sum = archive_cuts_sum(cut);
    }
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct archive_shard *shard = archiver->shards[id];
        if (shard == NULL || !shard->is_resumed) continue;
        if (cut_find(cut, id) != NULL && cut->wall_ms > shard->head.wall_ms)
            shard->head.wall_ms = cut->wall_ms;
        shard->sending_index = shard->sealed_index;
        archive_format_add_head(shard->id.cluster_id, &shard->head, payload);
    }
}

/* Records that the first @size bytes of the outbox, and the cut, are in the archive. */
static void note_written(struct archiver *archiver, uint64_t size)
{
    buf_shift(&archiver->outbox, size);
    buf_trim(&archiver->outbox, 0);
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct archive_shard *shard = archiver->shards[id];
        const struct cut_shard *goal = cut_find(&archiver->ready, id);
        if (shard == NULL) continue;
        if (shard->sending_index > shard->durable_index)
            shard->durable_index = shard->sending_index;
        if (goal != NULL && goal->cluster_id == shard->id.cluster_id)
            shard->cut_index = goal->index;
    }
    archiver->is_dirty = false;
    if (archiver->ready.count == 0) return;
    archiver->current = archiver->archived = archiver->ready;
    archiver->is_current_sharded = archiver->is_ready_sharded;
    archiver->is_done |= archiver->is_ready_final;
    archiver->ready.count = 0;
}

/* Makes release 0.3 reject the archive, because it would miss the journal. */
static enum err fence(struct archiver *archiver, char *message)
{
    const enum err err = archive_register(archiver->archive, true, message);
    archiver->is_fenced = err == OK;
    archiver->is_registered = err == OK || err == ERR_EXISTS;
    if (err != ERR_EXISTS) return err;
    ctl_note(archiver->ctl, &(struct ctl_progress){0},
             "warning: the store does not allow replacing the head of release 0.3; upgrade every "
             "kvctl that reads this archive");
    return OK;
}

/* Takes @payload. */
static enum err write_payload(struct archiver *archiver, struct buf *payload, char *message)
{
    struct archive *archive = archiver->archive;
    if (archiver->is_legacy) {
        const enum err err = archive_legacy_append(archive, &archiver->legacy, buf_slice(payload),
                                                   message);
        if (err != ERR_EXISTS) {
            buf_close(payload);
            return err;
        }
        archiver->is_legacy = false;
        ctl_note(archiver->ctl, &(struct ctl_progress){0},
                 "continuing in format 3: another archiver has converted the archive, or the store "
                 "does not allow overwrites");
    }

    /* The journal must have the head before the marker replaces that of release 0.3. */
    const enum err err = archive_journal_append(archive, &archiver->last, payload, message);
    return err == OK && !archiver->is_registered ? fence(archiver, message) : err;
}

/* Writes for each cut that has changes, for a log that has waited too long, and as a heartbeat. */
static enum err write_step(struct archiver *archiver, bool is_forced, char *message)
{
    const int64_t now_ms = ctl_now_ms();
    const int64_t quiet_ms = now_ms - archiver->written_ms;
    const struct cut *cut = &archiver->ready;
    struct buf payload = {0};
    archiver_lock(archiver);
    choose_cut(archiver);
    update_heads(archiver);
    const bool is_new = cut->count > 0 &&
                        (cut_follows(cut, &archiver->archived) || archiver->is_ready_final ||
                         archiver->is_ready_sharded != archiver->is_current_sharded);
    if (is_new || archiver->is_dirty) archiver->changed_ms = now_ms;
    /* A heartbeat extends the restorable time. They become rarer while the cluster stays idle. */
    const bool is_heartbeat = quiet_ms >= ARCHIVE_HEARTBEAT_MS ||
                              (quiet_ms >= HEARTBEAT_MS_MIN &&
                               quiet_ms >= archiver->written_ms - archiver->changed_ms);
    const bool is_due = is_forced || is_new || is_heartbeat ||
                        (archiver->is_dirty && quiet_ms >= ARCHIVE_STREAM_FLUSH_MS);
    if (is_due) build_payload(archiver, &payload);
    if (!is_due && cut->count > 0) archiver->current = *cut;
    const uint64_t size = archiver->outbox.size;
    archiver_unlock(archiver);
    const enum err err = is_due ? write_payload(archiver, &payload, message) : OK;
    archiver->journal_size = archive_compact_size(archiver->archive, archiver->last.writer_id);
    if (!is_due) return OK;
    archiver_lock(archiver);
    archiver->is_dirty = true;
    if (err == OK) archiver->written_ms = now_ms;
    if (err == OK) note_written(archiver, size);
    archiver_unlock(archiver);
    return err;
}

static void *run_writer(void *argument)
{
    struct archiver *archiver = argument;
    struct archive_retry *writing = &archiver->writing;
    for (; !archiver->is_ending; ctl_sleep_ms(ARCHIVE_STREAM_POLL_MS / 2)) {
        if (ctl_now_ms() >= writing->next_ms && !archiver->is_done)
            archive_retry_note(writing, archiver->ctl,
                               write_step(archiver, writing->failed_ms != 0, writing->message));
    }
    return NULL;
}

/* ---- the shards' threads --------------------------------------------------------------------- */

/* Makes @copy like @ctl, with a connection of its own for another thread. Close that also after an error. */
static enum err connect_copy(const struct ctl *ctl, struct ctl *copy, char *message)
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

static enum err start_shard(struct archiver *archiver, struct cut_shard id, char *message)
{
    struct archive_shard *shard = archive_shard_create(archiver, id);
    enum err err = connect_copy(archiver->ctl, &shard->ctl, message);
    /* Shard 0 identifies the cluster, so it resumes before anything else runs. */
    if (err == OK && id.id == 0) err = archive_shard_resume(shard, message);
    if (err == OK && pthread_create(&shard->thread, NULL, archive_shard_run, shard) != 0)
        err = err_say(ERR_FULL, message, "cannot start a thread");
    if (err != OK) archive_shard_destroy(shard);
    archiver_lock(archiver);
    if (err == OK) archiver->shards[id.id] = shard;
    archiver_unlock(archiver);
    return err;
}

/* Makes the threads match the newest cut. A shard that could not start is retried at the next cut. */
static enum err update_shards(struct archiver *archiver, char *message)
{
    enum err result = OK;
    for (uint32_t id = 1; id < SHARDS_MAX && result != ERR_FOREIGN; id++) {
        const struct cut_shard *goal = cut_find(&archiver->newest, id);
        struct archive_shard *shard = archiver->shards[id];
        if (shard != NULL) {
            const bool is_wanted = goal != NULL && goal->cluster_id == shard->id.cluster_id;
            archiver_lock(archiver);
            if (!is_wanted || shard->has_ended) shard->is_cancelled = true;
            if (shard->has_ended && archiver->working != shard) archiver->shards[id] = NULL;
            archiver_unlock(archiver);
            if (archiver->shards[id] != NULL) continue;
            (void)pthread_join(shard->thread, NULL);
            if (is_wanted && shard->result != OK)
                result = err_say(shard->result, message, "shard %u: %s", id,
                                 shard->reading.message);
            archive_shard_destroy(shard);
        }
        const enum err err = goal != NULL && result != ERR_FOREIGN
                                 ? start_shard(archiver, *goal, message)
                                 : OK;
        if (err != OK) return err;
    }
    return result;
}

/* Interrupts the worker for a shard that prevents cuts. An interrupted upload resumes later. */
static void preempt(struct archiver *archiver)
{
    archiver_lock(archiver);
    const struct archive_shard *working = archiver->working;
    for (uint32_t id = 0; id < SHARDS_MAX && working != NULL; id++) {
        const struct archive_shard *shard = archiver->shards[id];
        const bool is_waiting = shard != NULL && shard->is_resumed && !shard->is_cancelled &&
                                !archiver_has_snapshot(shard) && shard->uploading.failed_ms == 0;
        if (working->is_cancelled ||
            (is_waiting && shard != working && archiver_has_snapshot(working)))
            archiver->is_preempted = true;
    }
    archiver_unlock(archiver);
}

/* ---- cuts ------------------------------------------------------------------------------------ */

static enum err take_cut(struct archiver *archiver, char *message)
{
    struct ctl *ctl = archiver->ctl;
    struct cut cut = {.wall_ms = (uint64_t)ctl_wall_ms(),
                      .count = 1,
                      .shards = {{.cluster_id = archiver->cluster_id}}};
    enum err err = archiver->has_shards
                       ? fetch_node_cut(ctl,
                                        archiver->newest.count == 0 ? FETCH_NODE_CUT_MS : CUT_MS,
                                        &cut, message)
                       : fetch_node_leader_index(&(struct fetch_node){.ctl = ctl}, ctl->timeout_ms,
                                                 &cut.shards[0].index, message);
    archiver->cut_ms = ctl_now_ms() + CUT_MS;
    if (err != OK) return err;
    if (cut.shards[0].cluster_id != archiver->cluster_id ||
        cut.shards[0].index < archiver->newest.shards[0].index)
        return err_say(ERR_FOREIGN, message,
                       "the cluster was restored or created again: run the command again to use "
                       "the new cluster");
    archiver->newest = cut;
    archiver->shard_count = cut.count;
    err = update_shards(archiver, message);
    archiver_lock(archiver);
    /* Shards that lag far behind must still reach the oldest cuts. */
    if (archiver->pending_count < ARCHIVE_STREAM_PENDING_MAX) archiver->pending_count++;
    archiver->pending[archiver->pending_count - 1] = cut;
    for (const struct cut_shard *goal = cut.shards; goal < cut.shards + cut.count; goal++) {
        if (archiver->shards[goal->id] != NULL)
            archiver->shards[goal->id]->goal_index = goal->index;
    }
    archiver_unlock(archiver);
    return err;
}

/* Reports to the cluster's monitoring, but only while recent writes can be restored. False: none ever could. */
static bool report(struct archiver *archiver)
{
    char time[TIMESTAMP_SIZE];
    archiver_lock(archiver);
    const struct cut cut = archiver->current;
    const bool is_sharded = archiver->is_current_sharded;
    archiver_unlock(archiver);
    const uint32_t before = archiver->reported_count;
    const bool is_current = archiver->cutting.failed_ms == 0 && cut.count > 0 &&
                            archiver->newest.wall_ms - cut.wall_ms <= 2 * (uint64_t)REPORT_MS;
    archiver->reported_count = is_current ? cut.count + is_sharded : 0;
    if (!is_current || archiver->is_final) return cut.count > 0;
    if (ctl_now_ms() >= archiver->report_ms) {
        fetch_node_report(archiver->ctl, "STREAM", cut.shards[0].index);
        archiver->report_ms = ctl_now_ms() + REPORT_MS;
    }
    if (archiver->reported_count != before && is_sharded) {
        ctl_note(archiver->ctl, &(struct ctl_progress){0},
                 "the archive is current at %s, with %u shard%s",
                 timestamp_format(cut.wall_ms, time), cut.count, cut.count == 1 ? "" : "s");
    } else if (archiver->reported_count != before) {
        ctl_note(archiver->ctl, &(struct ctl_progress){0},
                 "the archive is current at index %" PRIu64, cut.shards[0].index);
    }
    return true;
}

/* Returns the activity whose failure prevents progress, or NULL. */
static const char *obstacle(const struct archiver *archiver)
{
    if (archiver->writing.failed_ms != 0) return archiver->writing.activity;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct archive_shard *shard = archiver->shards[id];
        if (shard == NULL) continue;
        if (shard->writing.failed_ms != 0) return shard->writing.activity;
        if (shard->reading.failed_ms != 0) return shard->reading.activity;
        if (shard->uploading.failed_ms != 0 && !archiver_has_snapshot(shard))
            return shard->uploading.activity;
    }
    return archiver->cutting.failed_ms != 0 ? archiver->cutting.activity : NULL;
}

static enum err ship(struct archiver *archiver, const atomic_bool *is_signalled, char *message)
{
    const struct ctl *ctl = archiver->ctl;
    const struct archive_shard *first = archiver->shards[0];
    struct archive_retry *cutting = &archiver->cutting;
    for (int64_t healthy_ms = ctl_now_ms(); !archiver->is_done;
         ctl_sleep_ms(ARCHIVE_STREAM_POLL_MS)) {
        if (first->has_ended) return err_say(first->result, message, "%s", first->reading.message);
        if (*is_signalled && !archiver->is_final && !archiver_has_snapshot(first))
            ctl_note(ctl, &(struct ctl_progress){0}, "stopping once the snapshot is complete");
        if (archiver->has_shards != archiver->is_sharded || archiver->is_final != *is_signalled) {
            archiver_lock(archiver);
            archiver->has_shards = archiver->is_sharded;
            archiver->is_final = *is_signalled;
            archiver->pending_count = 0;
            archiver->cut_ms = 0;
            archiver_unlock(archiver);
        }
        const bool has_started = report(archiver);
        if (ctl_now_ms() >= archiver->cut_ms) {
            const enum err err = take_cut(archiver, cutting->message);
            const bool is_unusable = err != OK && !has_started &&
                                     (err != ERR_AGAIN || archiver->newest.count == 0);
            if (err == ERR_FOREIGN || is_unusable)
                return err_say(err, message, "%s", cutting->message);
            archive_retry_note(cutting, ctl, err);
        }
        preempt(archiver);
        const char *activity = archiver->is_final ? obstacle(archiver) : NULL;
        if (activity == NULL) {
            healthy_ms = ctl_now_ms();
        } else if (ctl_now_ms() - healthy_ms >= (ctl->has_timeout ? ctl->timeout_ms : STOP_MS)) {
            return err_say(ERR_AGAIN, message,
                           "stopped, and the newest writes may not be archived: %s keeps failing; "
                           "see the earlier messages",
                           activity);
        }
    }
    return OK;
}

/* ---- starting and stopping ------------------------------------------------------------------- */

static struct archive *archive_at(struct archiver *archiver, uint32_t at)
{
    if (at < ARCHIVE_STREAM_LANE_COUNT) return &archiver->lanes[at].archive;
    return at == ARCHIVE_STREAM_LANE_COUNT ? &archiver->worker_archive
                                           : &archiver->compactor_archive;
}

static enum err start(struct archiver *archiver, char *message)
{
    const struct archive_stream_options *options = archiver->options;
    struct archive *archive = archiver->archive;
    if (!ctl_random(&archiver->last.writer_id))
        return err_say(ERR_IO, message, "no random number is available");
    archiver->compact.writer_id = archiver->last.writer_id;
    enum err err = connect_copy(archiver->ctl, &archiver->worker_ctl, message);
    for (uint32_t at = 0; at < ARCHIVE_STREAM_LANE_COUNT + 2 && err == OK; at++) {
        err = archive_open(archive_at(archiver, at), &options->archive, message);
        archive_set_recipients(archive_at(archiver, at), &options->recipients);
    }
    if (err == OK) err = start_shard(archiver, (struct cut_shard){0}, message);
    archive_select(archive, 0, archiver->cluster_id);
    if (err == OK)
        err = archive_prune_configure(archive, archiver->ctl, options->keep_ms,
                                      options->is_confirmed, &archiver->keep, message);
    return err == OK ? write_step(archiver, true, message) : err;
}

/* Objects may have disappeared. A final snapshot then replaces them, but it is newer than the cut. */
static enum err finish(struct archiver *archiver, char *message)
{
    bool has_changed = false;
    enum err err = OK;
    for (uint32_t i = 0; i < archiver->archived.count && err == OK; i++) {
        struct archive_shard *shard = archiver->shards[archiver->archived.shards[i].id];
        if (shard == NULL) continue;
        const uint64_t before = shard->snapshot_index;
        err = archive_worker_finish(shard, message);
        has_changed |= shard->snapshot_index != before;
    }
    if (err == OK) err = write_step(archiver, true, message);
    if (err == OK && has_changed && archiver->is_current_sharded)
        err = archive_cuts_check(archiver->archive, &archiver->archived, message);
    archiver->compact.is_final = true;
    if (err == OK)
        (void)archive_worker_compact(archiver); /* The journal stays valid if this fails. */
    return err;
}

static enum err run_threads(struct archiver *archiver, const atomic_bool *is_stopping,
                            char *message)
{
    static void *(*const functions[THREAD_COUNT])(void *) = {run_writer, archive_worker_run,
                                                             archive_worker_compact};
    char ignored[ERR_MESSAGE_SIZE];
    pthread_t threads[THREAD_COUNT];
    uint32_t count = 0;
    enum err err = start(archiver, message);
    while (err == OK && count < THREAD_COUNT) {
        if (pthread_create(&threads[count], NULL, functions[count], archiver) != 0)
            err = err_say(ERR_FULL, message, "cannot start a thread");
        count += err == OK;
    }
    if (err == OK) err = ship(archiver, is_stopping, message);
    archiver_lock(archiver);
    archiver->is_preempted = archiver->is_ending = true;
    archiver->pending_count = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (archiver->shards[id] != NULL) archiver->shards[id]->is_cancelled = true;
    }
    archiver_unlock(archiver);
    for (uint32_t i = 0; i < count; i++) (void)pthread_join(threads[i], NULL);
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (archiver->shards[id] != NULL) (void)pthread_join(archiver->shards[id]->thread, NULL);
    }
    /* The cluster that had these entries is gone, so this is their only copy. */
    if (err == ERR_FOREIGN && archiver->outbox.size > 0) (void)write_step(archiver, true, ignored);
    return err == OK ? finish(archiver, message) : err;
}

enum err archive_stream_run(struct ctl *ctl, const struct archive_stream_options *options,
                            struct archive *archive, const atomic_bool *is_stopping,
                            struct cut *cut, char *message)
{
    struct archiver *archiver = mem_zero(sizeof *archiver);
    archiver->ctl = ctl;
    archiver->options = options;
    archiver->archive = archive;
    archiver->shard_count = 1;
    archiver->cutting.activity = "following the cluster";
    archiver->writing = (struct archive_retry){.activity = "archiving the log",
                                               .delay_max_ms = 2000};
    CHECK(pthread_mutex_init(&archiver->lock, NULL) == 0);
    for (uint32_t i = 0; i < ARCHIVE_STREAM_LANE_COUNT; i++)
        CHECK(pthread_mutex_init(&archiver->lanes[i].lock, NULL) == 0);
    const enum err err = run_threads(archiver, is_stopping, message);
    *cut = archiver->archived;
    if (err == OK && !archiver->is_current_sharded)
        *cut = (struct cut){.shards = {{.index = archiver->shards[0]->sealed_index}}};
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (archiver->shards[id] != NULL) archive_shard_destroy(archiver->shards[id]);
    }
    for (uint32_t at = 0; at < ARCHIVE_STREAM_LANE_COUNT + 2; at++)
        archive_close(archive_at(archiver, at));
    kv_close(archiver->worker_ctl.kv);
    archive_objects_close(&archiver->compact.covers);
    archive_objects_close(&archiver->compact.superseded);
    buf_close(&archiver->outbox);
    buf_close(&archiver->legacy.cuts.payload);
    mem_free(archiver);
    return err;
}
