#include "client/kvctl/copy/stream_state.h"

#define BAD_STREAM "a stream is malformed"
#define SUFFIX_OFFSET (ELEMENT_PREFIX_SIZE + 8u)

bool stream_state_read(struct dataset *dataset, const struct dataset_item *item, void *record,
                       uint64_t size, uint64_t *trailer)
{
    uint64_t unused = 0;
    const struct slice value = dataset_value(dataset, item);
    return dataset_require(
        dataset, stream_notes_decode(value, record, size, trailer != NULL ? trailer : &unused),
        BAD_STREAM);
}

struct dataset_cursor stream_state_notes(const struct dataset_collection *stream, uint64_t number)
{
    return dataset_subkeys(stream, ELEMENT_NOTES, &number);
}

/* Leaves @record unchanged if the subkey is absent. */
static void read_tagged(const struct dataset_collection *stream, uint64_t tag, void *record,
                        uint64_t size)
{
    struct dataset_cursor cursor = stream_state_notes(stream, tag);
    struct dataset_item item;
    if (dataset_next(&cursor, &item))
        (void)dataset_record(stream->dataset, &item, record, size); /* An error is sticky. */
}

struct stream_settings stream_state_settings(const struct dataset_collection *stream)
{
    struct stream_settings settings = STREAM_SETTINGS_DEFAULT;
    read_tagged(stream, STREAM_TAG_SETTINGS, &settings, sizeof settings);
    return settings;
}

struct stream_counters stream_state_counters(const struct dataset_collection *stream)
{
    struct stream_counters counters = {0};
    read_tagged(stream, STREAM_TAG_COUNTERS, &counters, sizeof counters);
    return counters;
}

bool stream_state_record(struct dataset *dataset, const struct dataset_item *item,
                         uint64_t duration_s, struct stream_state_record *record)
{
    if (!dataset_require(dataset, item->key.size == SUFFIX_OFFSET + STREAM_QUEUE_SUFFIX_SIZE,
                         BAD_STREAM))
        return false;
    record->producer_number = element_number(item->key.data + SUFFIX_OFFSET);
    record->id = stream_id_at(item->key.data + SUFFIX_OFFSET + 8);
    if (record->id.ms < stream_notes_oldest_live(duration_s, dataset->now_ms).ms) return false;
    struct slice value = dataset_value(dataset, item);
    return dataset_require(dataset,
                           stream_read_string(&value, &record->producer) &&
                               stream_read_string(&value, &record->idempotent_id),
                           BAD_STREAM);
}

bool stream_state_next_record(struct dataset_cursor *cursor, uint64_t duration_s,
                              struct stream_state_record *record)
{
    for (struct dataset_item item; dataset_next(cursor, &item);) {
        if (stream_state_record(cursor->dataset, &item, duration_s, record)) return true;
    }
    return false;
}

bool stream_state_is_extended(const struct dataset_collection *stream)
{
    const struct stream_settings settings = stream_state_settings(stream);
    struct dataset_cursor records = stream_state_notes(stream, STREAM_TAG_QUEUE);
    struct stream_state_record record;
    if (!stream_notes_same_settings(settings, STREAM_SETTINGS_DEFAULT) ||
        stream_state_next_record(&records, settings.duration_s, &record))
        return true;

    struct dataset_cursor groups = dataset_subkeys(stream, ELEMENT_GROUP, NULL);
    struct stream_group group = {0};
    struct dataset_item item;
    while (dataset_next(&groups, &item) &&
           stream_state_read(stream->dataset, &item, &group, sizeof group, NULL)) {
        struct dataset_cursor released = dataset_subkeys(stream, ELEMENT_OWNED, &group.number);
        if (dataset_next(&released, &item)) return true;
    }
    return false;
}
