/* checkpoint_load.c - see checkpoint.h. */
#include <inttypes.h>

#include "node/engine/shard.h"
#include "node/runtime/logger.h"
#include "node/search/indexer_inner.h"
#include "storage/base/mem.h"
#include "storage/encrypted_disk.h"
#include "storage/store_past.h"

#define CHUNK_SIZE_MAX (DISK_UNSYNCED_MAX + 3 * CHECKPOINT_DOCUMENT_SIZE_MAX)
#define SPLITS_PER_DOCUMENT 8u
#define CORRUPT_TEXT "the rest is corrupt, or has another format"

static void request(const struct indexer *indexer, struct checkpoint_file *file, uint64_t size)
{
    checkpoint_file_submit(file, indexer->core->shard->disk,
                           (struct disk_op){.kind = DISK_READ,
                                            .file = -1,
                                            .offset = file->offset,
                                            .size = size,
                                            .into = buf_extend(&file->chunk, size)});
    file->offset += size;
}

void checkpoint_begin_load(const struct indexer *indexer, struct indexer_index *index)
{
    struct disk *disk = indexer->core->shard->disk;
    struct checkpoint_file file;
    disk_file handle = -1;
    checkpoint_file_open(&file, index);
    /* The wrapper would read the header. */
    if (encrypted_disk_is_wrapper(disk)) disk = encrypted_disk_inner(disk);
    if (disk->open(disk->context, file.name, false, &handle) != OK) return;
    disk->close(disk->context, handle);
    index->checkpoint = (struct checkpoint){.exists = true,
                                            .written_ms = indexer->core->now_ms,
                                            .loading = mem_copy(&file, sizeof file)};
}

/* Until the replica has caught up, documents may be newer than their keys. */
bool checkpoint_load_waits(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct checkpoint_file *file = index->checkpoint.loading;
    return file != NULL &&
           (file->is_busy || !store_changes(indexer->core->shard->store)->rebuild.has_caught_up);
}

void checkpoint_end_load(const struct indexer *indexer, struct indexer_index *index)
{
    if (index->checkpoint.loading == NULL) return;
    checkpoint_file_close(index->checkpoint.loading, indexer->core->shard->disk);
    mem_free(index->checkpoint.loading);
    index->checkpoint.loading = NULL;
}

static void finish(const struct indexer *indexer, struct indexer_index *index, const char *reason)
{
    const struct slice name = schema_key_name(index->key);
    logger_write(indexer->core, CONFIG_INFO, "search_checkpoint_loaded",
                 "the search index '%.*s' has loaded %" PRIu64
                 " documents from its checkpoint (%s); other keys are indexed again",
                 ARGUMENTS_SHOW(name), index->contents.document_count, reason);
    checkpoint_end_load(indexer, index);
}

/* A chunk takes two reads: its header, and then its documents. An empty one ends the file. */
static void read_more(const struct indexer *indexer, struct indexer_index *index)
{
    struct checkpoint_file *file = index->checkpoint.loading;
    struct buf *chunk = &file->chunk;
    const bool is_header = chunk->size == CHECKPOINT_HEADER_SIZE;
    if (chunk->size == 0) {
        request(indexer, file, CHECKPOINT_HEADER_SIZE);
    } else if (file->op.result != OK) {
        finish(indexer, index, "the rest is missing or unreadable");
    } else if (is_header && checkpoint_chunk_size(chunk->data) > 0 &&
               checkpoint_chunk_size(chunk->data) <= CHUNK_SIZE_MAX) {
        request(indexer, file, checkpoint_chunk_size(chunk->data));
    } else if (!checkpoint_verify(&file->stream, buf_slice(chunk))) {
        finish(indexer, index, CORRUPT_TEXT);
    } else if (is_header) {
        finish(indexer, index, "complete");
    } else {
        index->checkpoint.rest = reader_of(
            slice_of(chunk->data + CHECKPOINT_HEADER_SIZE, chunk->size - CHECKPOINT_HEADER_SIZE));
        chunk->size = 0;
    }
}

/* An outdated document is loaded too, since later ones refer to its terms. Its key is queued. */
static void load_document(struct indexer *indexer, struct indexer_index *index, struct slice key)
{
    struct store *store = indexer->core->shard->store;
    struct search_index *contents = &index->contents;
    struct search_entry *entry = search_index_entry(contents, key);
    if (contents->slots[entry->slot].document != NULL) {
        finish(indexer, index, "a key is repeated"); /* Replacing it could free numbered terms. */
        return;
    }
    const struct keydir_entry *stored = keydir_find(
        store_keydir(store, space_of_keys(index->stored)), key);
    if (stored == NULL || stored->revision != indexer->draft.head->revision)
        search_index_queue_entry(contents, entry);
    contents->revision = store_newest_revision(store);
    search_index_put(&indexer->context, contents, entry, &indexer->draft, false);
    checkpoint_decode_counts(&index->checkpoint.loading->stream, contents,
                             contents->slots[entry->slot].document, &index->checkpoint.rest,
                             indexer->core->shard->memory.reserve_size);
    /* Splitting a bucket is cheap while most are empty. */
    for (uint32_t i = 0; i < SPLITS_PER_DOCUMENT && contents->entries.used < index->expected_count;
         i++)
        hashtable_split(&contents->entries);
}

/* Reservations are released only after the load. */
static bool starves_writes(const struct shard *shard)
{
    return shard->was_ready && memory_search_reserved(shard) > 3 * memory_search_window(shard);
}

void checkpoint_load_step(struct indexer *indexer, struct indexer_index *index)
{
    struct checkpoint *checkpoint = &index->checkpoint;
    struct slice key;
    if (checkpoint->rest.at == checkpoint->rest.end) {
        read_more(indexer, index);
    } else if (starves_writes(indexer->core->shard)) {
        finish(indexer, index, "new writes must be indexed first");
    } else if (!checkpoint_decode(&checkpoint->loading->stream, &index->contents.schema,
                                  &checkpoint->rest, &key, &indexer->draft) ||
               indexer->draft.head->revision > store_newest_revision(indexer->core->shard->store)) {
        finish(indexer, index, CORRUPT_TEXT);
    } else if (!indexer_draft_fits(indexer, index, key)) {
        finish(indexer, index, "the rest does not fit in memory");
    } else {
        load_document(indexer, index, key);
    }
}
