#include "client/kvctl/backup/archive_shards.h"

#include <pthread.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_retry.h"
#include "client/kvctl/backup/fetch_node.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"

#define POLL_MS 50
#define CUT_INTERVAL_MS 1000
#define PENDING_MAX 16u

struct runner {
    struct archive_stream *stream; /* NULL: there is no thread. */
    uint64_t cluster_id;
    struct ctl ctl;
    pthread_t thread;
    atomic_bool has_ended; /* The thread has set the result. */
    enum err result;
    char message[ERR_MESSAGE_SIZE];
};

struct archiver {
    struct ctl *ctl;
    const struct archive_stream_options *options;
    struct archive *archive;
    struct runner runners[SHARDS_MAX]; /* By shard id. */
    atomic_bool are_runners_stopping;
    struct cut pending[PENDING_MAX]; /* Not restorable yet; the oldest is first. */
    uint32_t pending_count;
    struct cut newest, archived;
    struct cut final; /* The first one after the signal. */
    struct archive_cuts cuts;
    struct archive_retry cutting, writing;
    int64_t cut_ms, report_ms; /* When the next of each is due. */
    bool is_current;
};

/* ---- the shards' threads --------------------------------------------------------------------- */

static void *run_stream(void *argument)
{
    struct runner *runner = argument;
    uint64_t index = 0;
    runner->result = archive_stream_run(runner->stream, &index, runner->message);
    runner->has_ended = true;
    return NULL;
}

static void close_runner(struct runner *runner)
{
    if (runner->stream != NULL) archive_stream_destroy(runner->stream);
    runner->stream = NULL;
    kv_close(runner->ctl.kv);
}

static enum err start_runner(struct archiver *archiver, const struct cut_shard *shard,
                             char *message)
{
    struct runner *runner = &archiver->runners[shard->id];
    runner->cluster_id = shard->cluster_id;
    runner->has_ended = false;
    enum err err = archive_stream_connect(archiver->ctl, &runner->ctl, message);
    if (err == OK) {
        runner->stream = archive_stream_create(&runner->ctl, archiver->options, shard,
                                               archiver->archive->cluster_id,
                                               &archiver->are_runners_stopping);
        if (pthread_create(&runner->thread, NULL, run_stream, runner) != 0)
            err = err_say(ERR_FULL, message, "cannot start a thread");
    }
    if (err != OK) close_runner(runner);
    return err;
}

static void join_runner(struct runner *runner)
{
    (void)pthread_join(runner->thread, NULL);
    close_runner(runner);
}

/* Makes the threads match the newest cut. A stream that could not start is retried at the next cut. */
static enum err update_runners(struct archiver *archiver, char *message)
{
    enum err result = OK;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct cut_shard *shard = cut_find(&archiver->newest, id);
        struct runner *runner = &archiver->runners[id];
        const bool is_wanted = shard != NULL && shard->cluster_id == runner->cluster_id;
        if (runner->stream != NULL && !is_wanted) archive_stream_cancel(runner->stream);
        if (runner->stream != NULL && runner->has_ended) {
            join_runner(runner);
            if (is_wanted)
                result = err_say(runner->result, message, "shard %u: %s", id, runner->message);
        }
        const enum err err = runner->stream == NULL && shard != NULL
                                 ? start_runner(archiver, shard, message)
                                 : OK;
        if (err != OK) return err;
    }
    return result;
}

/* Waits for all threads. After the error @err, they are cancelled first. */
static enum err stop_runners(struct archiver *archiver, enum err err, char *message)
{
    archiver->are_runners_stopping = err == OK;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct runner *runner = &archiver->runners[id];
        const bool is_needed = err == OK && cut_find(&archiver->newest, id) != NULL;
        if (runner->stream == NULL) continue;
        if (!is_needed) archive_stream_cancel(runner->stream);
        join_runner(runner);
        if (is_needed && runner->result != OK)
            err = err_say(runner->result, message, "shard %u: %s", id, runner->message);
    }
    return err;
}

/* ---- cuts ------------------------------------------------------------------------------------ */

static enum err take_cut(struct archiver *archiver, bool is_stopping, char *message)
{
    const bool is_first = archiver->newest.count == 0;
    struct cut cut;
    const enum err err = fetch_node_cut(
        archiver->ctl, is_first ? FETCH_NODE_CUT_MS : CUT_INTERVAL_MS, &cut, message);
    archiver->cut_ms = ctl_now_ms() + CUT_INTERVAL_MS;
    if (err != OK) return err;
    if (is_first) archiver->archive->cluster_id = cut.shards[0].cluster_id;
    if (cut.shards[0].cluster_id != archiver->archive->cluster_id ||
        cut.shards[0].index < archiver->newest.shards[0].index)
        return err_say(ERR_FOREIGN, message,
                       "the cluster was restored or created again: run the command again to use "
                       "the new cluster");
    /* Streams that lag far behind must still reach the oldest cuts. */
    if (archiver->pending_count < PENDING_MAX) archiver->pending_count++;
    archiver->pending[archiver->pending_count - 1] = archiver->newest = cut;
    if (is_stopping && archiver->final.count == 0) archiver->final = cut;
    return update_runners(archiver, message);
}

/* Like archive_stream_covers(), for all shards. */
static enum err check_cut(const struct archiver *archiver, const struct cut *cut)
{
    enum err result = OK;
    for (const struct cut_shard *shard = cut->shards; shard < cut->shards + cut->count; shard++) {
        const struct runner *runner = &archiver->runners[shard->id];
        if (runner->stream == NULL || runner->cluster_id != shard->cluster_id) return ERR_NOT_FOUND;
        const enum err err = archive_stream_covers(runner->stream, shard->index);
        if (err == ERR_NOT_FOUND) return err;
        if (err != OK) result = err;
    }
    return result;
}

/* Reports to the cluster's monitoring, but only while recent writes can be restored. */
static void report(struct archiver *archiver)
{
    const struct cut *cut = &archiver->archived;
    const bool was_current = archiver->is_current;
    char time[TIMESTAMP_SIZE];
    archiver->is_current = archiver->newest.wall_ms - cut->wall_ms <= 2 * ARCHIVE_STREAM_REPORT_MS;
    if (!archiver->is_current) return;
    if (ctl_now_ms() >= archiver->report_ms) {
        fetch_node_report(archiver->ctl, "STREAM", cut->shards[0].index);
        archiver->report_ms = ctl_now_ms() + ARCHIVE_STREAM_REPORT_MS;
    }
    if (!was_current)
        ctl_note(archiver->ctl, &(struct ctl_progress){0},
                 "the archive is current at %s, with %u shard%s",
                 timestamp_format(cut->wall_ms, time), cut->count, cut->count == 1 ? "" : "s");
}

static enum err write_cut(struct archiver *archiver, const struct cut *cut, char *message)
{
    if (!cut_follows(cut, &archiver->archived) &&
        cut->wall_ms - archiver->archived.wall_ms < ARCHIVE_HEARTBEAT_MS)
        return OK;
    const enum err err = archive_cuts_append(archiver->archive, &archiver->cuts, cut, message);
    if (err != OK) return err;
    if (cut->count != archiver->archived.count) archiver->is_current = false;
    archiver->archived = *cut;
    for (uint32_t i = 0; i < cut->count; i++)
        archive_stream_note_cut(archiver->runners[cut->shards[i].id].stream, cut);
    report(archiver);
    return OK;
}

/* Writes the newest cut that can be restored, and drops those before it. */
static enum err write_pending(struct archiver *archiver, char *message)
{
    struct cut *pending = archiver->pending;
    uint32_t count = archiver->pending_count;
    while (count > 0 && check_cut(archiver, &pending[count - 1]) != OK) count--;
    const enum err err = count > 0 ? write_cut(archiver, &pending[count - 1], message) : OK;
    if (err != OK) return err;
    while (count < archiver->pending_count && check_cut(archiver, &pending[count]) == ERR_NOT_FOUND)
        count++;
    archiver->pending_count -= count;
    memmove(pending, pending + count, archiver->pending_count * sizeof *pending);
    return OK;
}

/* Returns why the archiver makes no progress, or NULL. */
static const char *obstacle(const struct archiver *archiver)
{
    if (archiver->cutting.failed_ms != 0) return archiver->cutting.message;
    if (archiver->writing.failed_ms != 0) return archiver->writing.message;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct archive_stream *stream = archiver->runners[id].stream;
        if (stream != NULL && archive_stream_is_failing(stream))
            return "a shard cannot be archived; see the earlier messages";
    }
    return NULL;
}

static enum err ship(struct archiver *archiver, const atomic_bool *is_signalled, char *message)
{
    const struct ctl *ctl = archiver->ctl;
    struct archive_retry *cutting = &archiver->cutting;
    struct archive_retry *writing = &archiver->writing;
    int64_t healthy_ms = ctl_now_ms();
    while (archiver->final.count == 0 || cut_follows(&archiver->final, &archiver->archived)) {
        const bool is_stopping = *is_signalled;
        if (ctl_now_ms() >= archiver->cut_ms || (is_stopping && archiver->final.count == 0)) {
            const enum err err = take_cut(archiver, is_stopping, cutting->message);
            const bool is_unusable = err != OK && archiver->archived.count == 0 &&
                                     (err != ERR_AGAIN || archiver->newest.count == 0);
            if (err == ERR_FOREIGN || is_unusable)
                return err_say(err, message, "%s", cutting->message);
            archive_retry_note(cutting, ctl, err);
        }
        if (ctl_now_ms() >= writing->next_ms)
            archive_retry_note(writing, ctl, write_pending(archiver, writing->message));
        const char *reason = is_stopping ? obstacle(archiver) : NULL;
        if (reason == NULL) {
            healthy_ms = ctl_now_ms();
        } else if (ctl_now_ms() - healthy_ms >=
                   (ctl->has_timeout ? ctl->timeout_ms : ARCHIVE_STREAM_STOP_MS)) {
            return err_say(ERR_AGAIN, message,
                           "stopped, and the newest writes may not be archived: %s", reason);
        }
        ctl_sleep_ms(POLL_MS);
    }
    return OK;
}

enum err archive_shards_run(struct ctl *ctl, const struct archive_stream_options *options,
                            struct archive *archive, const atomic_bool *is_stopping,
                            struct cut *cut, char *message)
{
    struct archiver *archiver = mem_zero(sizeof *archiver);
    archiver->ctl = ctl;
    archiver->options = options;
    archiver->archive = archive;
    archiver->cutting.activity = "following the shards";
    archiver->writing = (struct archive_retry){.activity = "archiving a cut", .delay_max_ms = 2000};
    enum err err = stop_runners(archiver, ship(archiver, is_stopping, message), message);
    /* Objects may have disappeared. A stream then takes a final snapshot, but that is newer than the cut. */
    if (err == OK) err = archive_cuts_newest(archive, cut, message);
    if (err == OK) err = archive_cuts_check(archive, cut, message);
    buf_close(&archiver->cuts.payload);
    mem_free(archiver);
    return err;
}
