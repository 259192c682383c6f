/* A backup file as a source (source.h). */
#include "client/kvctl/backup/source.h"

#include <inttypes.h>

#include "client/kvctl/backup/backup_shards.h"
#include "client/kvctl/backup/rewind.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

struct source_file {
    struct source source;
    struct backup_input *input;
    struct backup_shards_log log; /* After the manifest. Only a sharded backup has one. */
    struct manifest manifest;     /* Of the whole snapshot. */
};

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    struct backup *backup = &((struct source_file *)source)->input->backup;
    uint64_t at = 0;
    const enum err err = backup_read(backup, backup_handle(backup, file_id), offset, data, size,
                                     &at);
    if (err == OK) return OK;
    return err_say(err == ERR_NOT_FOUND ? ERR_CORRUPT : err, message,
                   "the backup is corrupt: offset %" PRIu64 ": file %016" PRIx64
                   " does not match the manifest: %s",
                   at, file_id, err_name(err));
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    struct source_file *file = (struct source_file *)source;
    records->size = source->state_hash = 0;
    if (index > source->last_index) return OK;
    if (index > file->manifest.base_index) {
        const enum err err = backup_shards_read_log(&file->input->backup, &file->log, index,
                                                    records);
        source->state_hash = file->log.state_hash;
        if (err == OK) return OK;
        return backup_input_corrupt(file->input, err, BACKUP_SHARDS_LOG(file->log.shard),
                                    file->log.offset, "a shard's log cannot be read", message);
    }
    for (uint32_t i = source->manifest.file_count; i < file->manifest.file_count; i++) {
        const struct log_file *segment = &file->manifest.files[i];
        if (index >= segment->first_index && index <= segment->last_index)
            return rewind_read(file->input, segment, index, records, message);
    }
    return err_say(ERR_NOT_FOUND, message, "the backup has no log entry %" PRIu64, index);
}

/* A file does not grow. */
static enum err refresh(struct source *source, char *message)
{
    (void)source;
    message[0] = 0;
    return OK;
}

static void close_file(struct source *source)
{
    struct source_file *file = (struct source_file *)source;
    manifest_close(&source->manifest);
    manifest_close(&file->manifest);
    mem_free(file);
}

static enum err load(struct source_file *file, const struct cut_shard *shard,
                     struct source_point point, char *message)
{
    struct backup *backup = &file->input->backup;
    struct source *source = &file->source;
    const char *reason = "a shard's manifest is missing or corrupt";
    uint64_t offset = 0;
    enum err err = shard != NULL ? backup_shards_manifest(backup, shard, &file->manifest)
                                 : backup_manifest(backup, &file->manifest, &reason, &offset);
    if (err != OK) return backup_input_corrupt(file->input, err, 0, offset, reason, message);
    source->cluster_id = shard != NULL ? shard->cluster_id : backup->header.cluster_id;
    const uint64_t newest = revision_of(file->manifest.base_index, UINT16_MAX);
    const bool is_in_log = shard != NULL && point.revision > newest;
    if ((point.revision != 0 && point.revision != newest && !is_in_log) || point.wall_ms != 0) {
        err = rewind_plan(file->input, shard != NULL ? shard->id : 0, &file->manifest, point,
                          source, message);
    } else {
        manifest_copy(&source->manifest, &file->manifest);
        source->last_index = file->manifest.base_index;
        source->saved_ms = backup->header.made_ms;
    }
    if (shard != NULL && source->last_index == file->manifest.base_index) {
        source->last_index = shard->index;
        file->log.shard = shard->id;
    }
    return err;
}

enum err source_file_open(struct backup_input *input, const struct cut_shard *shard,
                          struct source_point point, struct source **source, char *message)
{
    struct source_file *file = mem_zero(sizeof *file);
    file->source = (struct source){
        .read_file = read_file, .read_log = read_log, .refresh = refresh, .close = close_file};
    file->input = input;
    const enum err err = load(file, shard, point, message);
    if (err != OK) {
        close_file(&file->source);
        return err;
    }
    *source = &file->source;
    return OK;
}
