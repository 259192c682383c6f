/* source_cluster.c - a running cluster as a source. */
#include <inttypes.h>

#include "client/kvctl/backup/fetch_log.h"
#include "client/kvctl/backup/fetch_snapshot.h"
#include "client/kvctl/backup/source.h"
#include "storage/base/mem.h"

struct cluster_source {
    struct source source;
    struct fetch_snapshot snapshot;
    struct fetch_log log;
    uint64_t chunk_file_id; /* The file that snapshot.chunk belongs to. */
};

static enum err load_chunk(struct cluster_source *self, const struct log_file *file,
                           uint64_t offset, char *message)
{
    struct fetch_snapshot *snapshot = &self->snapshot;
    enum err err;
    self->chunk_file_id = file->file_id;
    while ((err = fetch_snapshot_read(snapshot, file, offset, message)) != OK) {
        err = fetch_snapshot_retry(snapshot, err, message);
        if (err != OK) return err;
        if (manifest_find(&snapshot->manifest, file->file_id) == NULL)
            return err_say(ERR_AGAIN, message,
                           "the node that served the snapshot failed or no longer has it: run the "
                           "command again");
    }
    return OK;
}

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    struct cluster_source *self = (struct cluster_source *)source;
    const struct fetch_snapshot *snapshot = &self->snapshot;
    const struct log_file *file = manifest_find(&source->manifest, file_id);
    if (file == NULL || offset > file->used || size > file->used - offset)
        return err_say(ERR_CORRUPT, message, "read beyond the snapshot's file %016" PRIx64,
                       file_id);
    for (uint64_t done = 0; done < size;) {
        const uint64_t at = offset + done;
        if (self->chunk_file_id != file_id || at < snapshot->chunk_offset ||
            at - snapshot->chunk_offset >= snapshot->chunk.size) {
            const enum err err = load_chunk(self, file, at, message);
            if (err != OK) return err;
        }
        const uint64_t skip = at - snapshot->chunk_offset;
        const uint64_t left = snapshot->chunk.size - skip;
        const uint64_t part = left < size - done ? left : size - done;
        memcpy((uint8_t *)data + done, snapshot->chunk.data + skip, part);
        done += part;
    }
    return OK;
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    struct cluster_source *self = (struct cluster_source *)source;
    fetch_snapshot_close(&self->snapshot); /* The node may now delete the files. */
    records->size = 0;
    const enum err err = fetch_log_read(&self->log, index, records, message);
    source->state_hash = self->log.state_hash;
    if (self->log.last_index > source->last_index) source->last_index = self->log.last_index;
    return err;
}

static enum err refresh(struct source *source, char *message)
{
    struct cluster_source *self = (struct cluster_source *)source;
    const enum err err = fetch_log_refresh(&self->log, message);
    if (self->log.leader_index > source->last_index) source->last_index = self->log.leader_index;
    return err;
}

static void close_source(struct source *source)
{
    struct cluster_source *self = (struct cluster_source *)source;
    fetch_snapshot_close(&self->snapshot);
    fetch_node_disconnect(&self->log.node);
    manifest_close(&source->manifest);
    mem_free(self);
}

enum err source_cluster_open(struct ctl *ctl, const struct cut_shard *shard, struct source **source,
                             char *message)
{
    struct cluster_source *self = mem_zero(sizeof *self);
    self->source = (struct source){
        .read_file = read_file, .read_log = read_log, .refresh = refresh, .close = close_source};
    self->snapshot.node.ctl = ctl;
    if (shard != NULL) fetch_node_select_shard(&self->snapshot.node, shard);
    const enum err err = fetch_snapshot_begin(&self->snapshot, message);
    if (err != OK) {
        close_source(&self->source);
        return err;
    }
    self->log.node = self->snapshot.node;
    self->log.node.kv = NULL;
    manifest_copy(&self->source.manifest, &self->snapshot.manifest);
    self->source.cluster_id = self->snapshot.node.cluster_id;
    self->source.last_index = self->source.manifest.base_index;
    *source = &self->source;
    return OK;
}
