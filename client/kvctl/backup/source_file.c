/* A backup file as a source (source.h). */
#include "client/kvctl/backup/source.h"

#include <inttypes.h>

#include "client/kvctl/backup/rewind.h"
#include "storage/base/mem.h"
#include "storage/effect.h"

struct source_file {
    struct source source;
    struct backup_input input;
    struct manifest manifest; /* Of the whole backup. */
};

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    struct backup *backup = &((struct source_file *)source)->input.backup;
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
    records->size = 0;
    if (index > source->last_index) return OK;
    for (uint32_t i = source->manifest.file_count; i < file->manifest.file_count; i++) {
        const struct log_file *segment = &file->manifest.files[i];
        if (index >= segment->first_index && index <= segment->last_index)
            return rewind_read(&file->input, segment, index, records, message);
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
    backup_input_close(&file->input);
    mem_free(file);
}

static enum err load(struct source_file *file, struct source_point point, char *message)
{
    const char *reason = NULL;
    uint64_t offset = 0;
    const enum err err = backup_manifest(&file->input.backup, &file->manifest, &reason, &offset);
    if (err != OK) return backup_input_corrupt(&file->input, err, 0, offset, reason, message);
    file->source.cluster_id = file->input.backup.header.cluster_id;
    const uint64_t newest = revision_of(file->manifest.base_index, UINT16_MAX);
    if ((point.revision != 0 && point.revision != newest) || point.wall_ms != 0)
        return rewind_plan(&file->input, &file->manifest, point, &file->source, message);
    manifest_copy(&file->source.manifest, &file->manifest);
    file->source.last_index = file->manifest.base_index;
    file->source.saved_ms = file->input.backup.header.made_ms;
    return OK;
}

enum err source_file_open(struct ctl *ctl, const struct source_options *options,
                          struct source **source, char *message)
{
    struct source_file *file = mem_zero(sizeof *file);
    file->source = (struct source){
        .read_file = read_file, .read_log = read_log, .refresh = refresh, .close = close_file};
    enum err err = backup_input_open(&file->input, ctl, options, message);
    if (err == OK) err = load(file, options->point, message);
    if (err != OK) {
        close_file(&file->source);
        return err;
    }
    *source = &file->source;
    return OK;
}
