/* kvctl backup save: writes a snapshot of the running cluster as a backup file (storage/backup.h).
 *
 * Files are verified as they arrive and the trailer comes last, so a failed save never yields a valid backup. */
#include "client/kvctl/ctl.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>

#include "client/kvctl/backup/backup_shards.h"
#include "client/kvctl/backup/fetch_log.h"
#include "client/kvctl/backup/fetch_snapshot.h"
#include "client/kvctl/backup/save_output.h"
#include "client/kvctl/backup/source.h"
#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/backup/temporary_file.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "storage/backup.h"
#include "storage/base/json.h"
#include "storage/base/mem.h"

#define POLL_MS 10
#define PASSES_MAX 8u

struct save {
    struct fetch_snapshot snapshot;
    struct age_keys recipients;
    struct save_output output;
    struct temporary_file *temporary; /* Replaces the output, unless NULL. */
    bool has_output_failed;
    struct backup backup;
    struct buf pending;
    struct ctl_progress progress;
    struct cut cut; /* Of a sharded cluster; otherwise it has no shards. */
    struct saved_shard {
        uint64_t cluster_id;
        struct manifest manifest;
    } shards[SHARDS_MAX]; /* The snapshots written so far, by shard id. */
};

static enum err flush(struct save *save, bool is_last, char *message)
{
    const struct slice data = buf_slice(&save->pending);
    enum err err = OK;
    if (save->temporary == NULL) {
        err = save_output_write(&save->output, data, is_last, message);
    } else if (!temporary_file_append(save->temporary, data)) {
        err = err_say(ERR_IO, message,
                      "cannot write a temporary file in %s: %s; set TMPDIR to another directory",
                      temporary_root(), strerror(errno));
    }
    save->pending.size = 0;
    save->has_output_failed = err != OK;
    return err;
}

/* After a change of node, a file starts over. A stream or a sharded backup keeps the old pieces, unused. */
static enum err write_header(struct save *save, char *message)
{
    const struct fetch_snapshot *snapshot = &save->snapshot;
    struct backup_header header = {.storage_id = snapshot->manifest.cluster_id,
                                   .cluster_id = snapshot->node.cluster_id,
                                   .node_id = snapshot->node_id,
                                   .made_ms = snapshot->requested_ms,
                                   .is_sharded = snapshot->node.is_sharded};
    if (save->backup.size > 0) {
        if (header.is_sharded) return OK;
        if (save->backup.header.node_id == header.node_id || !save->output.has_partial) return OK;
        save->has_output_failed = save_output_truncate(&save->output, message) != OK;
        if (save->has_output_failed) return ERR_IO;
        backup_close(&save->backup);
    }
    backup_init(&save->backup, NULL, -1);
    if (!ctl_random(&header.backup_id)) return err_say(ERR_IO, message, "no random number");
    backup_put_header(&save->backup, &header, &save->pending);
    return flush(save, false, message);
}

static enum err write_chunk(struct save *save, uint64_t file_id, uint64_t offset,
                            const struct buf *chunk, char *message)
{
    for (uint64_t at = 0; at < chunk->size; at += BACKUP_PIECE_SIZE_MAX) {
        struct slice piece = slice_of(chunk->data + at, chunk->size - at);
        if (piece.size > BACKUP_PIECE_SIZE_MAX) piece.size = BACKUP_PIECE_SIZE_MAX;
        backup_put_piece(&save->backup, file_id, offset + at, piece, &save->pending);
    }
    return flush(save, false, message);
}

/* Writes the files that earlier attempts have not completed. */
static enum err write_files(struct save *save, char *message)
{
    const struct manifest *manifest = &save->snapshot.manifest;
    const uint64_t total = manifest_files_size(manifest);
    uint64_t done = 0;
    enum err err = write_header(save, message);
    for (uint32_t i = 0; i < manifest->file_count && err == OK; i++) {
        const struct log_file *file = &manifest->files[i];
        bool is_complete = backup_file_size(&save->backup, file->file_id) == file->used;
        while (!is_complete && err == OK) {
            err = fetch_snapshot_next(&save->snapshot, file, &is_complete, message);
            if (err == OK)
                err = write_chunk(save, file->file_id, save->snapshot.chunk_offset,
                                  &save->snapshot.chunk, message);
            ctl_progress_show(&save->progress,
                              done + backup_file_size(&save->backup, file->file_id), total);
        }
        done += file->used;
    }
    return err;
}

static enum err write_snapshot(struct save *save, char *message)
{
    enum err err = fetch_snapshot_begin(&save->snapshot, message);
    while (err == OK) {
        err = write_files(save, message);
        if (err == OK || save->has_output_failed) break;
        err = fetch_snapshot_retry(&save->snapshot, err, message);
    }
    return err;
}

/* ---- several shards (backup_shards.h) -------------------------------------------------------- */

static enum err write_shard_snapshot(struct save *save, const struct cut_shard *shard,
                                     char *message)
{
    struct saved_shard *saved = &save->shards[shard->id];
    struct buf bytes = {0};
    fetch_node_select_shard(&save->snapshot.node, shard);
    save->snapshot.failure_count = 0;
    enum err err = write_snapshot(save, message);
    if (err == OK) {
        saved->cluster_id = shard->cluster_id;
        manifest_close(&saved->manifest);
        manifest_copy(&saved->manifest, &save->snapshot.manifest);
        manifest_encode(&saved->manifest, &bytes);
        err = write_chunk(save, BACKUP_SHARDS_MANIFEST(shard->id), 0, &bytes, message);
    }
    fetch_snapshot_close(&save->snapshot);
    buf_close(&bytes);
    return err;
}

static enum err write_shard_log(struct save *save, const struct cut_shard *shard, char *message)
{
    const struct saved_shard *saved = &save->shards[shard->id];
    if (saved->cluster_id != shard->cluster_id)
        return err_say(ERR_AGAIN, message, "shard %u was added during the backup", shard->id);
    struct fetch_log *log = mem_zero(sizeof *log);
    struct buf records = {0};
    struct buf batch = {0};
    enum err err = OK;
    log->node.ctl = save->snapshot.node.ctl;
    fetch_node_select_shard(&log->node, shard);
    for (uint64_t index = saved->manifest.base_index, offset = 0;
         index < shard->index && err == OK;) {
        records.size = batch.size = 0;
        err = fetch_log_read(log, index + 1, &records, message);
        if (records.size == 0) {
            ctl_sleep_ms(POLL_MS);
            continue;
        }
        buf_u64(&batch, log->state_hash);
        buf_sized(&batch, buf_slice(&records));
        err = write_chunk(save, BACKUP_SHARDS_LOG(shard->id), offset, &batch, message);
        offset += batch.size;
        index = log->last_index;
    }
    fetch_node_disconnect(&log->node);
    mem_free(log);
    buf_close(&records);
    buf_close(&batch);
    return err;
}

static enum err take_cut(struct ctl *ctl, struct save *save, char *message)
{
    const enum err err = fetch_node_cut(ctl, ctl->has_timeout ? ctl->timeout_ms : FETCH_NODE_CUT_MS,
                                        &save->cut, message);
    if (err != OK || save->backup.size == 0 ||
        save->cut.shards[0].cluster_id == save->backup.header.cluster_id)
        return err;
    return err_say(ERR_FOREIGN, message,
                   "the nodes now belong to another cluster: run the command again");
}

/* The cut comes after the snapshots, because a snapshot cannot be rewound reliably. If the nodes no longer retain the
 * log up to it, or the shards have changed, another pass is needed. That one is faster: it fetches only new files. */
static enum err write_shards(struct ctl *ctl, struct save *save, char *message)
{
    const struct cut *cut = &save->cut;
    struct buf bytes = {0};
    if (save->backup.size > 0)
        return err_say(ERR_AGAIN, message,
                       "the first shard was added during the backup: run the command again");
    for (uint32_t pass = 1;; pass++) {
        enum err err = take_cut(ctl, save, message);
        if (err != OK) return err;
        for (uint32_t i = 0; i < cut->count && err == OK; i++)
            err = write_shard_snapshot(save, &cut->shards[i], message);
        if (err == OK) err = take_cut(ctl, save, message);
        for (uint32_t i = 0; i < cut->count && err == OK; i++)
            err = write_shard_log(save, &cut->shards[i], message);
        if (err == OK) break;
        if (pass == PASSES_MAX || save->has_output_failed ||
            (err != ERR_AGAIN && err != ERR_NOT_FOUND))
            return err;
        if (!ctl->json)
            ctl_note(ctl, &save->progress, "retrying with newer snapshots (%s)", message);
    }
    cut_encode(cut, &bytes);
    const enum err err = write_chunk(save, BACKUP_SHARDS_CUT, 0, &bytes, message);
    buf_close(&bytes);
    manifest_copy(&save->snapshot.manifest, &save->shards[0].manifest);
    return err;
}

/* ---- the command ----------------------------------------------------------------------------- */

static void print_summary(const struct ctl *ctl, const struct save *save)
{
    const struct manifest *manifest = &save->snapshot.manifest;
    const struct cut *cut = &save->cut;
    const uint64_t index = cut->count > 0 ? cut->shards[0].index : manifest->base_index;
    const uint64_t revision = revision_of(index, BATCH_EFFECTS_MAX);
    const char *name = save->output.is_stdout ? "standard output" : save->output.path;
    uint32_t file_count = manifest->file_count;
    char time[TIMESTAMP_SIZE];
    const char *node = fetch_node_name(&save->snapshot.node);
    struct buf line = {0};
    char size[CTL_SIZE_TEXT];
    char id[20];
    (void)snprintf(id, sizeof id, "%016" PRIx64, save->backup.header.cluster_id);
    for (uint32_t i = 1; i < cut->count; i++)
        file_count += save->shards[cut->shards[i].id].manifest.file_count;
    if (ctl->json) {
        struct json json = {.out = &line, .style = JSON_STYLE_CLI};
        json_map(&json, NULL);
        json_text(&json, "file", save->output.path);
        json_text(&json, "cluster", id);
        json_text(&json, "node", node);
        json_number(&json, "index", index);
        json_number(&json, "revision", revision);
        json_number(&json, "stamp_ms", manifest->stamp_ms);
        json_number(&json, "files", file_count);
        json_number(&json, "bytes", save->output.size);
        if (cut->count > 0) json_number(&json, "shards", cut->count);
        if (cut->count > 0) json_number(&json, "time_ms", cut->wall_ms);
        json_end(&json);
    } else if (cut->count > 0) {
        buf_printf(&line, "%s: cluster %s, %u shard%s as of %s, %s\n", name, id, cut->count,
                   cut->count == 1 ? "" : "s", timestamp_format(cut->wall_ms, time),
                   ctl_size_text(save->output.size, size));
    } else {
        buf_printf(&line,
                   "%s: cluster %s, from %s, up to index %" PRIu64 " (revision %" PRIu64
                   "), %u file%s, %s\n",
                   name, id, node, manifest->base_index, revision, manifest->file_count,
                   manifest->file_count == 1 ? "" : "s", ctl_size_text(save->output.size, size));
    }
    (void)fprintf(save->output.is_stdout ? stderr : stdout, "%.*s", (int)line.size,
                  (const char *)line.data);
    buf_close(&line);
}

static enum err write_backup(struct ctl *ctl, struct save *save, const char *activity,
                             char *message)
{
    save->snapshot.node.ctl = ctl;
    save->snapshot.progress = &save->progress;
    ctl_progress_begin(&save->progress, ctl, activity);
    enum err err = write_snapshot(save, message);
    if (err == FETCH_NODE_SHARDED) err = write_shards(ctl, save, message);
    if (err == OK) {
        backup_put_end(&save->backup, &save->snapshot.manifest, &save->pending);
        err = flush(save, true, message);
    }
    ctl_progress_end(&save->progress);
    return err;
}

static void destroy(struct save *save)
{
    save_output_close(&save->output);
    fetch_snapshot_close(&save->snapshot);
    backup_close(&save->backup);
    buf_close(&save->pending);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) manifest_close(&save->shards[i].manifest);
    mem_free(save);
}

enum err ctl_backup_save_temporary(struct ctl *ctl, struct temporary_file **file, char *message)
{
    *file = temporary_file_create(temporary_root());
    if (*file == NULL) return temporary_file_failed(temporary_root(), message);
    struct save *save = mem_zero(sizeof *save);
    save->output.fd = -1;
    save->temporary = *file;
    const enum err err = write_backup(ctl, save, "downloading", message);
    destroy(save);
    return err;
}

static enum ctl_exit run(struct ctl *ctl, struct save *save, const char *path)
{
    char message[ERR_MESSAGE_SIZE];
    enum err err = save_output_open(&save->output, path, &save->recipients, message);
    if (err == ERR_INVALID) return ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
    if (err != OK) return ctl_complain(ctl, CTL_REFUSED, "file", "%s", message);
    err = write_backup(ctl, save, "saving", message);
    if (save->has_output_failed) return ctl_complain(ctl, CTL_REFUSED, "file", "%s", message);
    if (err != OK) {
        return ctl_complain(ctl, err == ERR_AGAIN ? CTL_NO_ANSWER : CTL_REFUSED,
                            err == ERR_NOT_FOUND ? "not_found" : "backup", "%s", message);
    }
    fetch_node_report(ctl, "SAVE", save->snapshot.manifest.base_index);
    print_summary(ctl, save);
    return CTL_DONE;
}

enum ctl_exit ctl_backup_save(struct ctl *ctl, const struct ctl_args *args)
{
    const char *path = args->words[0].data;
    const char *recipient = args->options[CTL_RECIPIENT].data;
    struct age_keys recipients = {0};
    char message[ERR_MESSAGE_SIZE];
    if (strstr(path, "://") != NULL)
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "backup save writes a file: use backup stream for an archive");
    if (recipient != NULL && age_load_recipients(recipient, &recipients, message) != OK)
        return ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
    struct save *save = mem_zero(sizeof *save);
    save->recipients = recipients;
    save->snapshot.node.wanted = args->options[CTL_NODE].data;
    void (*const handler)(int) = signal(SIGPIPE, SIG_IGN);
    ctl->lacks_recipient = ctl_encryption_lacks_recipient(args);
    const enum ctl_exit exit = run(ctl, save, path);
    ctl->lacks_recipient = false;
    (void)signal(SIGPIPE, handler);
    destroy(save);
    return exit;
}
