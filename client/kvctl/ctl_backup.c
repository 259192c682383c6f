/* kvctl backup save: writes a snapshot of the running cluster as a backup file (storage/backup.h).
 *
 * Files are verified as they arrive and the trailer comes last, so a failed save never yields a valid backup. */
#include "client/kvctl/ctl.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>

#include "client/kvctl/backup/fetch_snapshot.h"
#include "client/kvctl/backup/save_output.h"
#include "client/kvctl/ctl_util.h"
#include "storage/backup.h"
#include "storage/base/json.h"
#include "storage/base/mem.h"

struct save {
    struct fetch_snapshot snapshot;
    struct age_keys recipients;
    struct save_output output;
    bool has_output_failed;
    struct backup backup;
    struct buf pending;
    struct ctl_progress progress;
};

static enum err flush(struct save *save, bool is_last, char *message)
{
    const enum err err = save_output_write(&save->output, buf_slice(&save->pending), is_last,
                                           message);
    save->pending.size = 0;
    save->has_output_failed = err != OK;
    return err;
}

/* After a change of node, a file starts over. A stream keeps the old node's pieces, which readers ignore. */
static enum err write_header(struct save *save, char *message)
{
    const struct fetch_snapshot *snapshot = &save->snapshot;
    struct backup_header header = {.storage_id = snapshot->manifest.cluster_id,
                                   .cluster_id = snapshot->node.cluster_id,
                                   .node_id = snapshot->node_id,
                                   .made_ms = snapshot->requested_ms};
    if (save->backup.size > 0) {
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

static enum err write_chunk(struct save *save, uint64_t file_id, char *message)
{
    const struct buf *chunk = &save->snapshot.chunk;
    for (uint64_t at = 0; at < chunk->size; at += BACKUP_PIECE_SIZE_MAX) {
        struct slice piece = slice_of(chunk->data + at, chunk->size - at);
        if (piece.size > BACKUP_PIECE_SIZE_MAX) piece.size = BACKUP_PIECE_SIZE_MAX;
        backup_put_piece(&save->backup, file_id, save->snapshot.chunk_offset + at, piece,
                         &save->pending);
    }
    return flush(save, false, message);
}

/* Writes the files that earlier attempts have not completed, and the trailer. */
static enum err write_snapshot(struct save *save, char *message)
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
            if (err == OK) err = write_chunk(save, file->file_id, message);
            ctl_progress_show(&save->progress,
                              done + backup_file_size(&save->backup, file->file_id), total);
        }
        done += file->used;
    }
    if (err != OK) return err;
    backup_put_end(&save->backup, manifest, &save->pending);
    return flush(save, true, message);
}

static void print_summary(const struct ctl *ctl, const struct save *save)
{
    const struct manifest *manifest = &save->snapshot.manifest;
    const uint64_t revision = revision_of(manifest->base_index, BATCH_EFFECTS_MAX);
    const char *node = fetch_node_name(&save->snapshot.node);
    struct buf line = {0};
    char size[CTL_SIZE_TEXT];
    char id[20];
    (void)snprintf(id, sizeof id, "%016" PRIx64, save->snapshot.node.cluster_id);
    if (ctl->json) {
        struct json json = {.out = &line, .style = JSON_STYLE_CLI};
        json_map(&json, NULL);
        json_text(&json, "file", save->output.path);
        json_text(&json, "cluster", id);
        json_text(&json, "node", node);
        json_number(&json, "index", manifest->base_index);
        json_number(&json, "revision", revision);
        json_number(&json, "stamp_ms", manifest->stamp_ms);
        json_number(&json, "files", manifest->file_count);
        json_number(&json, "bytes", save->output.size);
        json_end(&json);
    } else {
        buf_printf(&line,
                   "%s: cluster %s, from %s, up to index %" PRIu64 " (revision %" PRIu64
                   "), %u file%s, %s\n",
                   save->output.is_stdout ? "standard output" : save->output.path, id, node,
                   manifest->base_index, revision, manifest->file_count,
                   manifest->file_count == 1 ? "" : "s", ctl_size_text(save->output.size, size));
    }
    (void)fprintf(save->output.is_stdout ? stderr : stdout, "%.*s", (int)line.size,
                  (const char *)line.data);
    buf_close(&line);
}

static enum ctl_exit run(struct ctl *ctl, struct save *save, const char *path)
{
    char message[ERR_MESSAGE_SIZE];
    enum err err = save_output_open(&save->output, path, &save->recipients, message);
    if (err == ERR_INVALID) return ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
    if (err != OK) return ctl_complain(ctl, CTL_REFUSED, "file", "%s", message);
    ctl_progress_begin(&save->progress, ctl, "saving");
    err = fetch_snapshot_begin(&save->snapshot, message);
    while (err == OK) {
        err = write_snapshot(save, message);
        if (err == OK || save->has_output_failed) break;
        err = fetch_snapshot_retry(&save->snapshot, err, message);
    }
    ctl_progress_end(&save->progress);
    if (save->has_output_failed) return ctl_complain(ctl, CTL_REFUSED, "file", "%s", message);
    if (err != OK) {
        return ctl_complain(ctl, err == ERR_AGAIN ? CTL_NO_ANSWER : CTL_REFUSED,
                            err == ERR_NOT_FOUND ? "not_found" : "backup", "%s", message);
    }
    fetch_node_report(&save->snapshot.node, "SAVE", save->snapshot.manifest.base_index);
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
    save->snapshot.node.ctl = ctl;
    save->snapshot.node.wanted = args->options[CTL_NODE].data;
    save->snapshot.progress = &save->progress;
    void (*const handler)(int) = signal(SIGPIPE, SIG_IGN);
    const enum ctl_exit exit = run(ctl, save, path);
    (void)signal(SIGPIPE, handler);
    save_output_close(&save->output);
    fetch_snapshot_close(&save->snapshot);
    backup_close(&save->backup);
    buf_close(&save->pending);
    mem_free(save);
    return exit;
}
