#include "client/kvctl/backup/backup_shards.h"

#include "storage/format/record.h"

#define BATCH_HEADER_SIZE 12u

static enum err read_range(struct backup *backup, uint64_t file_id, uint64_t offset, uint64_t size,
                           struct buf *bytes)
{
    uint64_t at = 0;
    bytes->size = 0;
    if (size == 0 || size > RECORD_SIZE_MAX + MIB ||
        offset + size > backup_file_size(backup, file_id))
        return ERR_CORRUPT;
    return backup_read(backup, backup_handle(backup, file_id), offset, buf_extend(bytes, size),
                       size, &at);
}

static enum err read_whole(struct backup *backup, uint64_t file_id, struct buf *bytes)
{
    return read_range(backup, file_id, 0, backup_file_size(backup, file_id), bytes);
}

enum err backup_shards_cut(struct backup *backup, struct cut *cut)
{
    struct buf bytes = {0};
    enum err err = read_whole(backup, BACKUP_SHARDS_CUT, &bytes);
    if (err == OK) {
        struct reader reader = reader_of(buf_slice(&bytes));
        if (!cut_decode(&reader, cut) || cut->shards[0].cluster_id != backup->header.cluster_id)
            err = ERR_CORRUPT;
    }
    buf_close(&bytes);
    return err;
}

enum err backup_shards_manifest(struct backup *backup, const struct cut_shard *shard,
                                struct manifest *manifest)
{
    struct buf bytes = {0};
    const char *reason = NULL;
    enum err err = read_whole(backup, BACKUP_SHARDS_MANIFEST(shard->id), &bytes);
    if (err == OK) err = manifest_decode(buf_slice(&bytes), manifest, &reason);
    buf_close(&bytes);
    if (err != OK) return err;
    const bool is_valid = manifest->has_state_hash && manifest->base_index <= shard->index &&
                          manifest->cluster_id == backup->header.storage_id;
    return is_valid ? OK : ERR_CORRUPT;
}

/* Omits the records before @index. */
static enum err read_batch(struct backup *backup, struct backup_shards_log *log, uint64_t index,
                           struct buf *records)
{
    const uint64_t file_id = BACKUP_SHARDS_LOG(log->shard);
    struct record record;
    enum err err = read_range(backup, file_id, log->offset, BATCH_HEADER_SIZE, records);
    if (err != OK) return err;
    log->state_hash = get_u64(records->data);
    err = read_range(backup, file_id, log->offset + BATCH_HEADER_SIZE, get_u32(records->data + 8),
                     records);
    uint64_t skipped_size = 0;
    for (uint64_t at = 0, size = 0; err == OK && at < records->size; at += size) {
        err = record_decode(slice_of(records->data + at, records->size - at), &record, &size);
        if (err == OK) log->last_index = record.index;
        if (err == OK && record.index < index) skipped_size = at + size;
    }
    log->offset += BATCH_HEADER_SIZE + records->size;
    if (skipped_size > 0) buf_shift(records, skipped_size);
    return err == ERR_MORE ? ERR_CORRUPT : err;
}

enum err backup_shards_read_log(struct backup *backup, struct backup_shards_log *log,
                                uint64_t index, struct buf *records)
{
    enum err err = OK;
    if (index <= log->last_index) log->offset = 0;
    for (records->size = 0; err == OK && records->size == 0;)
        err = read_batch(backup, log, index, records);
    return err;
}
