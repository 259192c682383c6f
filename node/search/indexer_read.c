/* indexer_read.c - see indexer_inner.h.
 *
 * Commands read keys through eval.h, which needs a session and a leader, and hides what has expired. This reads the
 * applied state as it is. The key may change at any pause. It is then queued again, so a mixed result is never used. */
#include "node/engine/eval_blocks.h"
#include "node/engine/shard.h"
#include "node/runtime/fiber.h"
#include "node/search/indexer_inner.h"
#include "storage/format/compress.h"
#include "storage/format/keyed_block.h"
#include "storage/store_value.h"
#include "storage/store_past.h"
#include "node/search/index_filter.h"

/* Makes @value one that stays valid across pauses. ERR_AGAIN: it is being read. */
static enum err load(struct indexer *indexer, const struct keydir_entry *entry, struct slice *value)
{
    struct shard *shard = indexer->core->shard;
    const bool is_packed = keydir_info(entry).is_packed;
    const enum err err = indexer->fetch == NULL || keydir_entry_inline(entry)
                             ? store_value_once(shard->store, entry, value)
                             : ERR_AGAIN;
    if (err != OK && err != ERR_AGAIN) return err;
    if (err == ERR_AGAIN ||
        (is_packed ? compress_raw_size(*value) : value->size) > FETCH_UNPACK_NOW_MAX) {
        fetch_keep_only(&indexer->fetch, entry);
        return fetch_value(&shard->fetches, &indexer->fetch, shard->store, entry, FETCH_BACKGROUND,
                           value);
    }
    const struct slice stored = *value;
    indexer->value.size = 0;
    if (!is_packed) buf_append(&indexer->value, stored.data, stored.size);
    const enum err unpacked = is_packed ? compress_unpack(stored, &indexer->value) : OK;
    *value = buf_slice(&indexer->value);
    return unpacked;
}

/* The lookup of the key itself, unlike those of its elements, dates the document. */
static const struct keydir_entry *find(struct indexer *indexer, uint16_t space, struct slice key)
{
    struct store *store = indexer->core->shard->store;
    const struct read_snapshot *snapshot = indexer_pending_snapshot(indexer->core,
                                                                    indexer->current);
    const struct keydir_entry *entry = snapshot != NULL
                                           ? read_snapshot_find(snapshot, space, key)
                                           : keydir_find(store_keydir(store, space), key);
    if (space_has_elements(space)) return entry;
    indexer->current->contents.revision = snapshot != NULL ? snapshot->revision
                                                           : store_newest_revision(store);
    indexer->key_revision = entry != NULL ? entry->revision : 0;
    return entry;
}

/* The @value is valid until the next call. */
static enum err get(struct indexer *indexer, uint16_t space, struct slice key, enum key_type type,
                    struct slice *value, uint64_t *expiry_ms)
{
    fetch_end(indexer->fetch);
    indexer->fetch = NULL;
    for (;; fiber_pause(indexer->fiber)) {
        const struct keydir_entry *entry = find(indexer, space, key);
        if (entry == NULL || (!space_has_elements(space) && keydir_info(entry).type != type))
            return ERR_NOT_FOUND;
        *expiry_ms = keydir_info(entry).expiry_ms;
        const enum err err = load(indexer, entry, value);
        if (err == OK) document_charge(&indexer->context, 1 + value->size / KIB);
        if (err != ERR_AGAIN) return err;
    }
}

/* ---- hashes ---------------------------------------------------------------------------------- */

static enum err get_subkey(void *owner, struct slice subkey, struct element *element)
{
    struct indexer *indexer = owner;
    return get(indexer, space_of_elements(indexer->current->stored), subkey, KEY_HASH,
               &element->value, &element->expiry_ms);
}

/* The first subkey from @probe on in its section that is not newer than @revision, or NULL. */
static const struct keydir_entry *seek(const struct keydir *keys, struct slice probe,
                                       uint64_t revision)
{
    struct keydir_cursor cursor;
    const struct slice prefix = slice_of(probe.data, ELEMENT_PREFIX_SIZE);
    for (const struct keydir_entry *entry = keydir_seek(keys, probe, &cursor);
         entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix);
         entry = keydir_next(&cursor)) {
        if (entry->revision <= revision) return entry;
    }
    return NULL;
}

/* The mask of the block that may hold @subkey, or NULL. */
static const struct keydir_entry *find_mask(const struct indexer *indexer, struct slice subkey)
{
    struct keyed_block_key key;
    const uint16_t space = space_of_elements(indexer->current->stored);
    const struct keydir *present = store_keydir(indexer->core->shard->store, space);
    const struct slice probe = keyed_block_key_copy(&key, subkey, ELEMENT_NAME_MASK);
    const struct read_snapshot *snapshot = indexer_pending_snapshot(indexer->core,
                                                                    indexer->current);
    if (snapshot == NULL) return seek(present, probe, UINT64_MAX);

    const struct keydir_entry *kept = seek(present, probe, snapshot->revision);
    const struct keydir_entry *old = seek(read_snapshot_past(snapshot, space, probe)->undo, probe,
                                          snapshot->revision);
    if (kept == NULL || old == NULL) return kept != NULL ? kept : old;
    return slice_compare(keydir_entry_key(old), keydir_entry_key(kept)) < 0 ? old : kept;
}

/* Reads the block at @key through the cache, since the other fields are likely to be there too. */
static enum err get_block(struct indexer *indexer, struct slice key,
                          const struct block_cache_slot **slot)
{
    struct shard *shard = indexer->core->shard;
    const uint16_t space = space_of_elements(indexer->current->stored);
    const struct keydir_entry *entry = find(indexer, space, key);
    if (entry == NULL) return ERR_NOT_FOUND;
    const uint64_t revision = entry->revision;
    *slot = block_cache_find(&shard->block_cache, revision);
    if (*slot != NULL) return OK;

    struct element block;
    const enum err err = get_subkey(indexer, key, &block);
    entry = find(indexer, space, key);
    if (entry == NULL || entry->revision != revision) return ERR_MORE;
    if (err != OK) return err;
    *slot = eval_blocks_cache(shard, key, revision, block.value);
    return *slot != NULL ? OK : ERR_CORRUPT;
}

/* Packing does not queue the key again, so a block that is replaced during a pause restarts the lookup. */
static enum err get_packed(const struct hash_source *hash, struct slice subkey,
                           struct element *element)
{
    struct indexer *indexer = hash->owner;
    struct keyed_block_key key;
    struct keyed_block_mask mask;
    const struct keydir_entry *entry = find_mask(indexer, subkey);
    if (entry == NULL) return ERR_NOT_FOUND;

    /* A delta merges its masks after the fields that it deletes. */
    const struct keydir_entry *newer = find(
        indexer, space_of_elements(indexer->current->stored),
        keyed_block_key_make(&key, hash->metadata.delta.bytes, ELEMENT_NAME_MASK,
                             keyed_block_name(keydir_entry_key(entry))));
    struct slice stored = keydir_info(newer != NULL ? newer : entry).inline_value;
    if (newer != NULL && stored.size <= 1) return ERR_NOT_FOUND;
    if (newer != NULL) stored = slice_of(stored.data + 1, stored.size - 1);
    if (!keyed_block_mask_decode(stored, &mask)) return ERR_CORRUPT;

    const struct block_cache_slot *slot = NULL;
    uint32_t at = 0;
    const enum err err = get_block(
        indexer, keyed_block_key_copy(&key, keydir_entry_key(entry), ELEMENT_NAME_BLOCK), &slot);
    if (err != OK) return err;
    if (!block_find(&slot->block, &mask.removed, keyed_block_name(subkey), &at))
        return ERR_NOT_FOUND;

    const struct slice value = block_entry(&slot->block, at).value;
    indexer->value.size = 0;
    buf_append(&indexer->value, value.data, value.size);
    *element = (struct element){.value = buf_slice(&indexer->value)};
    return OK;
}

static enum err read_hash(struct indexer *indexer, const struct hash_source *hash,
                          struct extract *extract)
{
    const struct schema *schema = extract->schema;
    if ((hash->metadata.flags & METADATA_SUBKEYS) != 0)
        memcpy(extract->draft->head->field_dues, hash->metadata.dues, sizeof hash->metadata.dues);
    for (uint32_t i = 0; i < schema->field_count && extract->failure == NULL; i++) {
        struct element element;
        if (extract_omits(extract, i)) continue;
        const enum err err = hash_source_get(hash, schema->fields[i].identifier, &element);
        if (err != OK && err != ERR_NOT_FOUND) return err;
        if (err == OK) extract_hash_field(extract, i, element.value, element.expiry_ms);
        document_charge(&indexer->context, 1);
    }
    return OK;
}

enum err indexer_read(struct indexer *indexer, uint32_t database, struct slice key,
                      struct extract *extract)
{
    struct slice value = {0};
    uint64_t expiry_ms = 0;
    const enum key_type type = extract->schema->type;
    const struct index_filter *filter = extract->schema->parsed_filter;
    struct hash_source hash = {.storage_id = indexer->core->shard->storage_id,
                               .subkey = &indexer->subkey,
                               .get_subkey = get_subkey,
                               .get_packed = get_packed,
                               .owner = indexer};
    enum err err = get(indexer, space_of_keys(database), key, type, &value, &expiry_ms);
    if (err == OK && type == KEY_HASH && !metadata_decode(value, &hash.metadata)) err = ERR_CORRUPT;
    if (err == OK && filter != NULL)
        err = index_filter_test(&indexer->context, filter, key, type == KEY_HASH ? &hash : NULL,
                                value);
    if (err != OK) return err;
    extract_begin(extract, expiry_ms);
    extract->draft->head->revision = indexer->key_revision;
    if (type == KEY_HASH) return read_hash(indexer, &hash, extract);
    for (uint32_t i = 0; i < extract->schema->field_count && extract->failure == NULL; i++) {
        if (!extract_omits(extract, i)) extract_json_field(extract, i, value);
        indexer_clear_arena(indexer);
    }
    return OK;
}
