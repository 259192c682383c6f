/* indexer_sizes.c - logs the size of each search index, so that a replica knows it before it has built the index.
 *
 *   key     RESERVED_PREFIX "index-size:", u8 database, the name of the index
 *   value   0 u64 schema.created_index   8 u64 size in this shard; 0: the index has never been complete
 *           16 u32 the number of fields that all documents have, only during a backfill
 *
 * Indexes that are too small to matter need no record. */
#include "node/engine/shard.h"
#include "node/search/indexer_inner.h"

#define PREFIX RESERVED_PREFIX "index-size:"
#define PREFIX_SIZE (sizeof PREFIX - 1)
#define RECORD_SIZE 16u
#define BACKFILL_RECORD_SIZE 20u /* Release 0.5 ignores such a record. */
#define RECORDS_MAX 1024u
#define ERROR_SHARE                                                                                \
    256u /* Of the limit: by this much the records of a node may be outdated in total. */
#define NO_RECORD UINT64_MAX

static struct slice record_key(struct indexer *indexer, const struct indexer_index *index)
{
    struct buf *key = &indexer->record_key;
    const struct slice name = schema_key_name(index->key);
    key->size = 0;
    buf_append(key, PREFIX, PREFIX_SIZE);
    buf_u8(key, (uint8_t)schema_key_database(index->key));
    buf_append(key, name.data, name.size);
    return buf_slice(key);
}

static const struct keydir_entry *find_entry(struct indexer *indexer,
                                             const struct indexer_index *index)
{
    return keydir_find(store_keys(indexer->core->shard->store), record_key(indexer, index));
}

/* Empty if there is none. */
static struct slice find_record(struct indexer *indexer, const struct indexer_index *index)
{
    const struct keydir_entry *entry = find_entry(indexer, index);
    const struct slice value = entry != NULL ? keydir_info(entry).inline_value : slice_text("");
    const bool is_valid = (value.size == RECORD_SIZE || value.size == BACKFILL_RECORD_SIZE) &&
                          get_u64(value.data) == index->contents.schema.created_index;
    return is_valid ? value : slice_text("");
}

static uint64_t logged_size(struct indexer *indexer, const struct indexer_index *index)
{
    const struct slice record = find_record(indexer, index);
    return record.size > 0 ? get_u64(record.data + 8) : NO_RECORD;
}

uint32_t indexer_logged_field_count(struct indexer *indexer, const struct indexer_index *index)
{
    const struct slice record = find_record(indexer, index);
    const uint32_t declared = schema_declared_count(&index->contents.schema);
    const uint32_t count = record.size == BACKFILL_RECORD_SIZE ? get_u32(record.data + RECORD_SIZE)
                                                               : declared;
    return count > 0 && count < declared ? count : declared;
}

/* True if the record describes a complete index with this definition. */
static bool is_logged(struct indexer *indexer, const struct indexer_index *index)
{
    const uint64_t size = logged_size(indexer, index);
    return size != NO_RECORD && size > 0 &&
           keydir_info(find_entry(indexer, index)).revision > index->definition_revision;
}

bool indexer_lacks_logged_fields(struct indexer *indexer, const struct indexer_index *index)
{
    return indexer_is_backfilling(index) && is_logged(indexer, index) &&
           logged_size(indexer, index) <= memory_search_limit(indexer->core->shard) &&
           indexer_logged_field_count(indexer, index) > index->backfill.complete_count;
}

uint64_t indexer_missing_size(struct indexer *indexer, struct indexer_index *index)
{
    const uint64_t size = logged_size(indexer, index);
    if (size == NO_RECORD) return 0;
    /* It cannot fit if the node has much less memory than before. */
    index->is_new = size == 0 || size > memory_search_limit(indexer->core->shard);
    if (indexer_is_optional(index) || size < index->measured_size) return 0;
    return size - index->measured_size;
}

/* Returns the number of records that remain. */
static uint32_t delete_orphans(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    const struct keydir *keys = store_keys(shard->store);
    const struct slice prefix = slice_of(PREFIX, PREFIX_SIZE);
    struct keydir_cursor cursor;
    uint32_t count = 0;
    for (const struct keydir_entry *entry = keydir_seek(keys, prefix, &cursor); entry != NULL;
         entry = keydir_next(&cursor)) {
        const struct slice key = keydir_entry_key(entry);
        if (key.size <= PREFIX_SIZE || !slice_has_prefix(key, prefix)) break;
        const struct slice name = slice_of(key.data + PREFIX_SIZE + 1, key.size - PREFIX_SIZE - 1);
        if (keydir_find(keys, schema_key(&indexer->record_key, key.data[PREFIX_SIZE], name)) !=
            NULL) {
            count++;
        } else {
            shard_drop_own(shard, key);
        }
    }
    return count;
}

static bool is_outdated(const struct indexer_index *index, uint64_t logged, uint64_t tolerance)
{
    const uint64_t size = index->measured_size;
    if (index->is_building)
        return logged == NO_RECORD && indexer_is_optional(index) &&
               (size > tolerance || index->stall == INDEXER_NO_MEMORY);
    if (logged == NO_RECORD) return size > tolerance;
    return logged == 0 || size > logged + tolerance || size + tolerance < logged;
}

/* The end of a backfill is logged even if it was too short to be seen. */
static bool has_other_fields(struct indexer *indexer, const struct indexer_index *index)
{
    const struct indexer_backfill *backfill = &index->backfill;
    if (index->is_building) return false;
    return indexer_logged_field_count(indexer, index) != backfill->complete_count ||
           (backfill->built_count < backfill->complete_count && !is_logged(indexer, index));
}

void indexer_log_sizes(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    uint64_t index_count = 0;
    if (!shard_ready(shard) || replica_nospace(shard->replica) ||
        shard->own_number > shard->batches.retired_number ||
        batches_open_size(&shard->batches) >= BATCH_SIZE_SOFT)
        return;
    uint32_t record_count = delete_orphans(indexer);
    INDEXER_EACH(index, &indexer->indexes) index_count += shard->config->other_shard_count + 1;

    INDEXER_EACH(index, &indexer->indexes)
    {
        const uint64_t logged = logged_size(indexer, index);
        uint8_t value[BACKFILL_RECORD_SIZE];
        CHECK(index_count > 0);
        /* The record holds the memory for those fields. */
        if (indexer_lacks_logged_fields(indexer, index)) continue;
        if (!has_other_fields(indexer, index) &&
            !is_outdated(index, logged, memory_index_limit(shard) / ERROR_SHARE / index_count))
            continue;
        if (logged == NO_RECORD && ++record_count > RECORDS_MAX) continue;
        put_u64(value, index->contents.schema.created_index);
        put_u64(value + 8, index->is_building ? 0 : index->measured_size + 1);
        put_u32(value + RECORD_SIZE, index->backfill.complete_count);
        shard_put_own(
            shard, record_key(indexer, index),
            slice_of(value, indexer_is_backfilling(index) ? BACKFILL_RECORD_SIZE : RECORD_SIZE));
    }
    indexer->core->more |= shard->own_number == shard->batches.open->number;
}
