/* stream_state.h - reads the groups, released entries and deduplication records of a stream in a dataset
 * (storage/format/stream_notes.h). A malformed subkey sets dataset.error.
 *
 * Only FlashKV and Redis 8.8 can store the last two. For other targets, the records are dropped, and the released
 * entries go to a placeholder consumer with the delivery time 0, so that XAUTOCLAIM takes them. */
#ifndef KV_KVCTL_COPY_STREAM_STATE_H
#define KV_KVCTL_COPY_STREAM_STATE_H

#include "client/kvctl/backup/dataset.h"
#include "storage/format/stream_notes.h"

#define STREAM_STATE_PLACEHOLDER "flashkv-released"

/* Like dataset_record(), for a GROUP or PENDING subkey. @trailer may be NULL. */
bool stream_state_read(struct dataset *dataset, const struct dataset_item *item, void *record,
                       uint64_t size, uint64_t *trailer);
struct dataset_cursor stream_state_notes(const struct dataset_collection *stream, uint64_t number);
struct stream_settings stream_state_settings(const struct dataset_collection *stream);
struct stream_counters stream_state_counters(const struct dataset_collection *stream);

struct stream_state_record {
    uint64_t producer_number;
    struct stream_id id;
    struct slice producer, idempotent_id; /* Borrowed as in dataset_value(). */
};
/* Decodes a QUEUE subkey. False if its record has expired, or after an error. */
bool stream_state_record(struct dataset *dataset, const struct dataset_item *item,
                         uint64_t duration_s, struct stream_state_record *record);
/* Returns the next live record of a cursor over the QUEUE subkeys. */
bool stream_state_next_record(struct dataset_cursor *cursor, uint64_t duration_s,
                              struct stream_state_record *record);
/* Whether the stream has a released entry, a live record, or its own settings. */
bool stream_state_is_extended(const struct dataset_collection *stream);

#endif
