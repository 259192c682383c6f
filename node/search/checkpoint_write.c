/* checkpoint_write.c - see checkpoint.h. */
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/runtime/logger.h"
#include "node/search/indexer_inner.h"
#include "storage/store_past.h"

#define SEGMENT_SHARE 8u /* A smaller index is rebuilt faster than the log is replayed. */
#define SPARE_SEGMENTS 8u
#define CHANGED_SHARE 4u /* Of the documents. */
#define PAUSE_MS 10000u
#define PAUSE_FACTOR 20u    /* Times the duration of the last checkpoint. */
#define AGE_MS_MAX 3600000u /* Bounds the time for which deleted text stays in the file. */
#define STOP_MS 3000u
#define BYTES_PER_UNIT 128u

/* Checkpoints never take the space that the log needs. */
static bool has_disk_space(const struct shard *shard, uint64_t size)
{
    uint64_t available = 0;
    return !store_nospace(shard->store) &&
           shard->disk->space(shard->disk->context, &available) == OK &&
           available >= size + SPARE_SEGMENTS * shard->config->segment_size;
}

static void submit(struct indexer *indexer, enum checkpoint_stage stage, struct disk_op op)
{
    indexer->writer.stage = stage;
    checkpoint_file_submit(&indexer->writer.file, indexer->core->shard->disk, op);
}

void checkpoint_discard(struct indexer *indexer, struct indexer_index *index)
{
    if (indexer->writer.index == index) indexer->writer.index = NULL;
    if (index->checkpoint.exists) indexer->writer.is_swept = false;
    index->checkpoint.exists = false;
}

void checkpoint_close_writer(struct indexer *indexer)
{
    struct checkpoint_writer *writer = &indexer->writer;
    struct disk *disk = indexer->core->shard->disk;
    checkpoint_file_close(&writer->file, disk);
    if (writer->stage == CHECKPOINT_WRITING ||
        (writer->stage == CHECKPOINT_CREATING && writer->file.op.result == OK))
        disk->close(disk->context, writer->file.op.file);
    *writer = (struct checkpoint_writer){.is_swept = writer->is_swept, .stop_ms = writer->stop_ms};
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Returns true when the chunk is complete. It lacks documents that have changed since the checkpoint began, so that no
 * key appears twice. */
static bool fill_chunk(struct checkpoint_writer *writer, uint64_t units)
{
    const struct search_index *contents = &writer->index->contents;
    struct buf *chunk = &writer->file.chunk;
    if (chunk->size == 0) (void)buf_extend(chunk, CHECKPOINT_HEADER_SIZE);
    const uint64_t end = chunk->size + units * BYTES_PER_UNIT;
    for (; writer->slot < contents->slot_count && chunk->size < DISK_UNSYNCED_MAX; writer->slot++) {
        const struct search_slot slot = contents->slots[writer->slot];
        if (units-- == 0 || chunk->size >= end) return false;
        if (slot.document != NULL && slot.document->revision <= writer->revision)
            checkpoint_encode(&writer->file.stream, contents, slot.document, chunk);
    }
    return true;
}

static void write_chunk(struct indexer *indexer)
{
    struct checkpoint_file *file = &indexer->writer.file;
    checkpoint_seal(&file->stream, &file->chunk);
    submit(indexer, CHECKPOINT_WRITING,
           (struct disk_op){.kind = DISK_WRITE,
                            .file = file->op.file,
                            .offset = file->offset,
                            .data = buf_slice(&file->chunk),
                            .sync = true});
    file->offset += file->chunk.size;
    file->chunk.size = 0;
}

static void finish(struct indexer *indexer, enum err err)
{
    struct indexer_index *index = indexer->writer.index;
    struct checkpoint *checkpoint = &index->checkpoint;
    const uint64_t now_ms = indexer->core->now_ms;
    const struct slice name = schema_key_name(index->key);
    checkpoint->next_ms = now_ms + PAUSE_MS + PAUSE_FACTOR * (now_ms - checkpoint->written_ms);
    checkpoint_close_writer(indexer);
    if (err == OK) return;
    logger_write(indexer->core, CONFIG_WARN, "search_checkpoint_failed",
                 "the checkpoint of the search index '%.*s' cannot be written (%s), so a restart "
                 "takes longer: check the disk",
                 ARGUMENTS_SHOW(name), err_name(err));
    checkpoint_discard(indexer, index);
}

void checkpoint_turn(struct indexer *indexer)
{
    struct checkpoint_writer *writer = &indexer->writer;
    const struct disk_op *last = &writer->file.op;
    if (writer->stage == CHECKPOINT_IDLE || writer->file.is_busy) return;

    if (writer->index == NULL) {
        checkpoint_close_writer(indexer);
    } else if (writer->stage == CHECKPOINT_REMOVING) {
        submit(indexer, CHECKPOINT_CREATING,
               (struct disk_op){.kind = DISK_CREATE, .file = -1, .size = CHECKPOINT_HEADER_SIZE});
    } else if (last->result != OK || last->data.size == CHECKPOINT_HEADER_SIZE) {
        finish(indexer, last->result);
    } else if (fill_chunk(writer, indexer->core->config->slice_units)) {
        write_chunk(indexer);
    } else {
        indexer->core->more = true;
    }
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static bool has_owner(const struct indexer *indexer, const char *name)
{
    INDEXER_EACH(index, &indexer->indexes)
    {
        struct checkpoint_file file;
        if (!index->checkpoint.exists) continue;
        checkpoint_file_open(&file, index);
        if (strcmp(file.name, name) == 0) return true;
    }
    return false;
}

/* Begins to remove one file that belongs to no index. The writer uses the same lane, so it cannot overtake that. */
static void remove_orphan(struct indexer *indexer)
{
    struct file_sweep *sweep = &indexer->orphans;
    if (!sweep->is_active && !indexer->writer.is_swept) {
        indexer->writer.is_swept = true;
        file_sweep_begin(sweep, indexer->core->shard->disk, CHECKPOINT_FOLDER);
    }
    for (const char *name; (name = file_sweep_next(sweep)) != NULL;) {
        if (strstr(name, CHECKPOINT_SUFFIX) != NULL && !has_owner(indexer, sweep->path))
            file_sweep_remove(sweep);
    }
}

static bool is_due(const struct indexer_index *index, uint64_t now_ms)
{
    const struct checkpoint *checkpoint = &index->checkpoint;
    if (index->is_building || indexer_is_backfilling(index) || now_ms < checkpoint->next_ms)
        return false;
    return !checkpoint->exists ||
           checkpoint->change_count > index->contents.document_count / CHANGED_SHARE ||
           (checkpoint->change_count > 0 && now_ms >= checkpoint->written_ms + AGE_MS_MAX);
}

/* The old file goes first, so that an index never takes twice the space. */
static void begin(struct indexer *indexer, struct indexer_index *index)
{
    const struct shard *shard = indexer->core->shard;
    struct checkpoint_writer *writer = &indexer->writer;
    const bool is_large = index->measured_size >= shard->config->segment_size / SEGMENT_SHARE;
    if (is_large) index->checkpoint.next_ms = indexer->core->now_ms + PAUSE_MS;
    if (!is_large || !has_disk_space(shard, 2 * index->measured_size)) {
        checkpoint_discard(indexer, index);
        return;
    }
    index->checkpoint = (struct checkpoint){.exists = true, .written_ms = indexer->core->now_ms};
    writer->index = index;
    writer->revision = store_newest_revision(shard->store);
    checkpoint_file_open(&writer->file, index);
    submit(indexer, CHECKPOINT_REMOVING, (struct disk_op){.kind = DISK_REMOVE, .file = -1});
}

static void yield_disk_space(struct indexer *indexer)
{
    bool has_files = false;
    INDEXER_EACH(index, &indexer->indexes) has_files |= index->checkpoint.exists;
    if (!has_files || has_disk_space(indexer->core->shard, 0)) return;
    INDEXER_EACH(index, &indexer->indexes) checkpoint_discard(indexer, index);
}

void checkpoint_tick(struct indexer *indexer)
{
    struct core *core = indexer->core;
    struct checkpoint_writer *writer = &indexer->writer;
    const bool has_caught_up = store_changes(core->shard->store)->rebuild.has_caught_up;
    yield_disk_space(indexer);
    /* The definition of a file may be in entries that have yet to be applied. */
    if (writer->stage != CHECKPOINT_IDLE || (!has_caught_up && !store_nospace(core->shard->store)))
        return;
    remove_orphan(indexer);
    if (indexer->orphans.is_active) return;
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (writer->stage == CHECKPOINT_IDLE && core->stage == CORE_RUNNING &&
            is_due(index, core->now_ms))
            begin(indexer, index);
    }
}

bool checkpoint_delays_stop(struct core *core)
{
    if (core->indexer == NULL || core->indexer->writer.index == NULL) return false;
    struct checkpoint_writer *writer = &core->indexer->writer;
    if (writer->stop_ms == 0) writer->stop_ms = core->now_ms + STOP_MS;
    return core->now_ms < writer->stop_ms;
}
