/* Applies the rules of node/types/consistency.h to a dataset. */
#include "client/kvctl/backup/dataset.h"

#include "client/kvctl/copy/dataset_bloom.h"
#include "client/kvctl/copy/entries.h"
#include "node/types/consistency.h"

static uint64_t count_section(const struct dataset_collection *collection, uint8_t section)
{
    struct dataset_cursor cursor = dataset_subkeys(collection, section, NULL);
    cursor.bounds = NULL; /* Members under range tombstones still have both subkeys. */
    return dataset_count(cursor);
}

static void count_notes(const struct dataset_collection *stream, struct consistency_counts *counts)
{
    struct dataset_cursor cursor = dataset_subkeys(stream, ELEMENT_NOTES, NULL);
    for (struct dataset_item item; dataset_next(&cursor, &item);) {
        const uint64_t number = stream_notes_number(item.key);
        if (number == 0 || number > STREAM_TAG_QUEUE) continue;
        counts->sections[ELEMENT_NOTES]--;
        if (number < STREAM_TAG_SETTINGS) counts->indexed_count++;
        if (number >= STREAM_TAG_SETTINGS) counts->tagged[number - STREAM_TAG_SETTINGS]++;
    }
}

static bool has_parameters(const struct dataset_collection *filter)
{
    struct buf layers = {0};
    const bool is_valid = dataset_bloom_parameters(filter, &(struct bloom){.layers = &layers});
    buf_close(&layers);
    return is_valid || filter->dataset->error != NULL;
}

/* A garbage mark does not matter while all elements can be read. */
const char *dataset_corruption(struct dataset *dataset, uint32_t database,
                               const struct dataset_item *item)
{
    struct dataset_collection collection;
    struct consistency_counts counts = {0};
    const enum key_type type = item->type;
    /* The metadata of a collection with subkeys is in the index, so this spares the others a disk read. */
    if (!key_type_is_collection(type) || dataset_is_expired(dataset, item->expiry_ms) ||
        keydir_entry_value_size(item->entry) > VALUE_INLINE_MAX ||
        !dataset_collection(dataset, database, item, &collection) ||
        (collection.metadata.flags & METADATA_SUBKEYS) == 0)
        return NULL;
    counts.live_min = counts.live_max = type == KEY_LIST || type == KEY_STREAM
                                            ? entries_count(&collection)
                                            : (int64_t)dataset_count(dataset_subkeys(
                                                  &collection, element_section_of(type), NULL));
    for (uint8_t at = ELEMENT_NAME; type == KEY_ZSET && at <= (uint8_t)ELEMENT_SCORE; at++)
        counts.sections[at] = count_section(&collection, at);
    for (uint8_t at = ELEMENT_NOTES; type == KEY_STREAM && at <= (uint8_t)ELEMENT_OWNED; at++)
        counts.sections[at] = count_section(&collection, at);
    if (type == KEY_BLOOM && !has_parameters(&collection)) return "its parameters are lost";
    if (type == KEY_STREAM) count_notes(&collection, &counts);
    return dataset->error == NULL ? consistency_error(type, &collection.metadata, &counts) : NULL;
}
