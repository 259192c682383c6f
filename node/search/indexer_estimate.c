/* indexer_estimate.c - bounds the memory that a write will take in the search indexes, before the leader accepts it.
 *
 * A rough bound follows from the size of the value. If that is more than a small part of the free memory, the document
 * is extracted as the indexer will do it. This cannot pause, so its work is limited. */
#include <setjmp.h>

#include "node/engine/view.h"
#include "node/search/index_filter.h"
#include "node/search/indexer_inner.h"
#include "storage/format/compress.h"
#include "storage/base/hash.h"
#include "storage/format/keyed_block.h"

#define TEXT_FACTOR 96u /* Every third byte may begin a new term. */
#define FIELD_SIZE 320u /* With one new term. */
#define DIMENSION_SIZE 6u
#define ROUGH_SHARE 16u  /* Of memory_search_window(), for one command. */
#define UNITS_MAX 400000 /* About 100 ms for one key. */

struct estimate {
    struct indexer *indexer;
    const struct search_index *index;
    const struct effect *effect;
    struct search_counted counted;
    struct hash_source hash;
    bool is_new; /* The fields that this command has not written may not be in the index either. */
    uint64_t
        unread_size; /* The stored size of the last field that was not in memory; 0: it is unchanged. */
    struct arena arena;
    struct document_context context;
    int64_t units;
    jmp_buf exit;
};

static void charge(void *argument, uint64_t units)
{
    struct estimate *estimate = argument;
    estimate->units -= (int64_t)units;
    if (estimate->units < 0) longjmp(estimate->exit, 1);
}

/* ---- values ---------------------------------------------------------------------------------- */

static enum err unpack(const struct estimate *estimate, bool is_packed, struct slice *value)
{
    struct buf *raw = &estimate->indexer->estimate.value;
    if (!is_packed) return OK;
    raw->size = 0;
    const enum err err = compress_unpack(*value, raw);
    *value = buf_slice(raw);
    return err;
}

/* ERR_AGAIN: see estimate.unread_size. A read of the store would invalidate values that the command has borrowed. */
static enum err get_subkey(void *owner, struct slice subkey, struct element *element)
{
    struct estimate *estimate = owner;
    const struct shard *shard = estimate->indexer->core->shard;
    const struct item item = view_find(
        shard, space_of_elements(space_database(estimate->effect->space)), subkey, false);
    if (!item.exists) return ERR_NOT_FOUND;
    estimate->unread_size = 0;
    if (!estimate->is_new && item.flight != shard->batches.open->number) return ERR_AGAIN;
    element->value = item.value;
    if (item.has_value) return unpack(estimate, item.is_packed, &element->value);
    estimate->unread_size = item.entry != NULL ? keydir_info(item.entry).value_size
                                               : shard->batches.in_flight_size;
    return ERR_AGAIN;
}

/* The command has not written a field that is in a block. Its size is unknown. */
static enum err get_packed(const struct hash_source *hash, struct slice subkey,
                           struct element *element)
{
    struct estimate *estimate = hash->owner;
    struct keyed_block_key key;
    const struct slice marker = keyed_block_key_make(&key, subkey.data, ELEMENT_MASK,
                                                     slice_text(""));
    (void)element;
    if (!view_find(estimate->indexer->core->shard,
                   space_of_elements(space_database(estimate->effect->space)), marker, false)
             .exists)
        return ERR_NOT_FOUND;
    estimate->unread_size = estimate->is_new ? KEYED_BLOCK_FIELD_SIZE_MAX : 0;
    return ERR_AGAIN;
}

/* ---- the rough bound ------------------------------------------------------------------------- */

static uint64_t text_bound(uint64_t size)
{
    const uint64_t most = (uint64_t)SEARCH_OCCURRENCES_MAX * FIELD_SIZE + DIMENSION_SIZE * size;
    return TEXT_FACTOR * size < most ? TEXT_FACTOR * size : most;
}

static uint64_t field_bound(const struct schema_field *field, uint64_t size)
{
    if (size == 0 || schema_has(field, SCHEMA_NOINDEX)) return 0;
    return field->kind == SCHEMA_VECTOR ? (uint64_t)DIMENSION_SIZE * field->vector.dimensions
                                        : text_bound(size);
}

static uint64_t rough_bound(struct estimate *estimate)
{
    const struct schema *schema = &estimate->index->schema;
    const struct effect *effect = estimate->effect;
    uint64_t size = 2 * effect->key.size + (schema->field_count + 1ull) * FIELD_SIZE;
    /* The window leaves enough memory for a few paths that match the same text. */
    if (schema->type == KEY_JSON)
        return size + text_bound((effect->flags & EFFECT_FLAG_LZ4) != 0
                                     ? compress_raw_size(effect->value)
                                     : effect->value.size);

    for (const struct schema_field *field = schema->fields;
         field < schema->fields + schema->field_count; field++) {
        struct element element;
        const enum err err = hash_source_get(&estimate->hash, field->identifier, &element);
        if (err != ERR_NOT_FOUND)
            size += field_bound(field, err == OK ? element.value.size : estimate->unread_size);
    }
    return size;
}

/* ---- the close bound ------------------------------------------------------------------------- */

/* Returns a bound for the fields that are not in memory. */
static uint64_t extract_hash(struct estimate *estimate, struct extract *extract)
{
    const struct schema *schema = extract->schema;
    uint64_t size = 0;
    for (uint32_t i = 0; i < schema->field_count && extract->failure == NULL; i++) {
        struct element element;
        const enum err err = hash_source_get(&estimate->hash, schema->fields[i].identifier,
                                             &element);
        if (err == OK) extract_hash_field(extract, i, element.value, 0);
        if (err != ERR_AGAIN) continue;
        extract_unchanged_field(extract, i);
        size += field_bound(&schema->fields[i], estimate->unread_size);
    }
    return size;
}

static struct slice json_text(struct estimate *estimate)
{
    const bool is_packed = (estimate->effect->flags & EFFECT_FLAG_LZ4) != 0;
    struct slice text = estimate->effect->value;
    if (is_packed) charge(estimate, compress_raw_size(text) / WORK_BYTES_PER_UNIT);
    if (unpack(estimate, is_packed, &text) != OK) longjmp(estimate->exit, 1);
    return text;
}

/* False if that is unknown. The filter has one stack, which the paused fiber may be using. */
static bool is_excluded(struct estimate *estimate, struct slice text)
{
    const struct schema *schema = &estimate->index->schema;
    return schema->parsed_filter != NULL &&
           (estimate->indexer->reading == NULL ||
            &estimate->indexer->current->contents != estimate->index) &&
           index_filter_test(&estimate->context, schema->parsed_filter, estimate->effect->key,
                             schema->type == KEY_HASH ? &estimate->hash : NULL,
                             text) == ERR_NOT_FOUND;
}

/* Only the last version that a transaction gives a key is indexed, so it pays for the largest. */
static uint64_t unpaid_part(const struct estimate *estimate, uint64_t size)
{
    const struct slice key = estimate->effect->key;
    const uint64_t id = hash64_seeded(key.data, key.size, estimate->counted.seed);
    struct indexer_charge *paid = &estimate->indexer->estimate.documents[id % INDEXER_CHARGES];
    if (paid->id != id) *paid = (struct indexer_charge){.id = id};
    const uint64_t part = size > paid->size ? size - paid->size : 0;
    paid->size += part;
    return part;
}

static NOINLINE uint64_t close_bound(struct estimate *estimate)
{
    struct indexer_estimate *state = &estimate->indexer->estimate;
    const struct slice key = estimate->effect->key;
    struct extract extract = {.context = &estimate->context,
                              .schema = &estimate->index->schema,
                              .draft = &state->draft,
                              .previous = search_index_find(estimate->index, key)};
    uint64_t size = 0;
    const struct slice text = extract.schema->type == KEY_JSON ? json_text(estimate)
                                                               : slice_text("");
    if (is_excluded(estimate, text)) return 0;

    extract_begin(&extract, 0);
    if (extract.schema->type == KEY_HASH) {
        size = extract_hash(estimate, &extract);
    } else {
        for (uint32_t i = 0; i < extract.schema->field_count && extract.failure == NULL; i++)
            extract_json_field(&extract, i, text);
    }
    if (extract.failure != NULL) return FIELD_SIZE + key.size;
    size += search_index_cost(&estimate->context, estimate->index, key, &state->draft,
                              &estimate->counted);
    return unpaid_part(estimate, size) + estimate->counted.size;
}

/* UINT64_MAX: it takes too long. */
static NOINLINE uint64_t try_close_bound(struct estimate *estimate)
{
    if (setjmp(estimate->exit) != 0) return UINT64_MAX;
    return close_bound(estimate);
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* One field can make a key valid, or pass the filter, and so bring all others into the index. */
static bool may_be_unindexed(const struct search_index *index, struct slice key)
{
    return (index->failure_count > 0 || index->schema.filter.size > 0) &&
           search_index_find(index, key) == NULL;
}

static uint64_t estimate_in(struct indexer *indexer, const struct indexer_index *owner,
                            const struct effect *effect, const struct growth *growth,
                            int64_t *units)
{
    const struct search_index *index = &owner->contents;
    struct shard *shard = indexer->core->shard;
    struct estimate estimate = {.indexer = indexer,
                                .index = index,
                                .effect = effect,
                                .counted = {&indexer->counted_hashes, growth->search_id ^ owner->id,
                                            0, indexer_counts_all(indexer, owner)},
                                .units = *units};
    estimate.context = (struct document_context){&estimate.arena, charge, &estimate};
    estimate.hash = (struct hash_source){.storage_id = shard->storage_id,
                                         .subkey = &indexer->estimate.subkey,
                                         .get_subkey = get_subkey,
                                         .get_packed = get_packed,
                                         .owner = &estimate};
    if (index->schema.type == KEY_HASH && !metadata_decode(effect->value, &estimate.hash.metadata))
        return 0;
    estimate.is_new = effect->previous_revision == 0 ||
                      (estimate.hash.metadata.flags & (METADATA_FRESH | METADATA_UNTOLD)) != 0 ||
                      may_be_unindexed(index, effect->key);

    const uint64_t rough = rough_bound(&estimate);
    const uint64_t window = memory_search_window(shard);
    if (growth->search_size + rough <= window / ROUGH_SHARE &&
        memory_search_reserved(shard) <= window && !memory_is_full(shard))
        return rough;
    const uint64_t close = try_close_bound(&estimate);
    arena_close(&estimate.arena, &shard->jobs.to_free);
    *units = estimate.units;
    return close != UINT64_MAX ? close : rough;
}

/* As in Redis, a cache accepts a write that exceeds its free memory. Any of its keys can be evicted, and meanwhile one
 * document of this @size fits in the margin of memory_search_limit(). */
static bool evicts_afterwards(const struct shard *shard, const struct indexer_index *index,
                              const struct growth *growth, uint64_t size)
{
    const enum budget_policy policy = shard->eviction.policies[index->stored];
    return shard->eviction.is_enabled && policy > BUDGET_NOEVICTION &&
           !budget_is_volatile(policy) && size <= 4 * shard->memory.reserve_size &&
           growth->search_size + size > memory_search_window(shard);
}

void indexer_estimate(struct shard *shard, const struct effect *effect, struct growth *growth)
{
    struct indexer *indexer = shard->core->indexer;
    const enum key_type type = effect_type(effect);
    if (effect->kind != EFFECT_PUT || space_has_elements(effect->space) ||
        (type != KEY_HASH && type != KEY_JSON))
        return;

    /* The documents of a transaction share their new terms. A part that was rolled back has not paid for any. */
    struct indexer_charge *commands = indexer->estimate.commands;
    const struct indexer_charge last = commands[growth->search_id % INDEXER_CHARGES];
    int64_t units = UNITS_MAX;
    if (growth->search_id == 0 || last.id != growth->search_id || last.size != growth->search_size)
        growth->search_id = ++indexer->counted_seed;
    LIST_EACH(const struct indexer_index, index, &indexer->indexes, link) {
        const struct schema *schema = &index->contents.schema;
        if (index->stored != space_database(effect->space) || schema->type != type ||
            (indexer_is_optional(index) && index->stall != INDEXER_RUNNING) ||
            !schema_covers(schema, effect->key))
            continue;
        const uint64_t size = estimate_in(indexer, index, effect, growth, &units);
        if (!evicts_afterwards(shard, index, growth, size)) growth->index_size += (int64_t)size;
        growth->search_size += size;
    }
    commands[growth->search_id % INDEXER_CHARGES] = (struct indexer_charge){growth->search_id,
                                                                            growth->search_size};
    work_charge(&shard->work, (uint64_t)(UNITS_MAX - units) / WORK_UNITS_PER_COMMAND);
}

void indexer_estimate_close(struct indexer_estimate *estimate)
{
    search_draft_close(&estimate->draft);
    buf_close(&estimate->value);
    buf_close(&estimate->subkey);
}
