/* stream_dedup.h - the records with which XADD IDMP recognizes a retry (storage/format/stream_notes.h).
 *
 * A record maps a producer id and an idempotent id to the id of the entry that they added. It is written atomically
 * with the entry, and outlives a trim. Each producer keeps its newest records, up to the stream's limits. Expired
 * records are invisible, and each new record deletes a few of them. */
#ifndef KV_TYPES_STREAM_DEDUP_H
#define KV_TYPES_STREAM_DEDUP_H

#include "node/types/stream_entries.h"
#include "storage/format/stream_notes.h"

struct stream_dedup {
    const struct entries *stream;
    bool exists; /* The stream has its own settings, or has had a record. */
    struct stream_settings settings;
    struct stream_counters counters;
    struct stream_id oldest; /* Records with a lower id have expired. */
};

/* The identity of a record. It lives as long as the task. */
struct stream_dedup_name {
    uint64_t producer;
    uint8_t digest[STREAM_DIGEST_SIZE];
    struct slice value;
};

struct stream_dedup stream_dedup_open(const struct entries *stream);
/* An id that is too long ends the task. */
struct stream_dedup_name stream_dedup_name(struct eval *eval, struct slice producer,
                                           struct slice idempotent_id);
/* The idempotent id that IDMPAUTO derives from the @count fields and values of an entry. */
struct slice stream_dedup_content_id(struct eval *eval, const struct slice *strings,
                                     uint32_t count);
/* False if there is no live record. */
bool stream_dedup_find(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                       struct stream_id *id);

/* ---- changing: the stream must exist, and a member that is too old ends the task ------------------------- */

/* Adds and counts a record that stream_dedup_find() has not found. Call it at most once per task. */
void stream_dedup_add(struct stream_dedup *dedup, const struct stream_dedup_name *name,
                      struct stream_id id);
/* Adds a record to a stream that this task has created, unless it has expired or exists. */
void stream_dedup_load(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                       struct stream_id id);
void stream_dedup_put_counters(const struct stream_dedup *dedup);
/* As in Redis, a change of the settings deletes all records. */
void stream_dedup_configure(struct stream_dedup *dedup, struct stream_settings settings);

/* ---- listing the live records --------------------------------------------------------------------------- */

/* To begin, set all fields to zero. */
struct stream_dedup_producer {
    uint64_t number, record_count;
};
bool stream_dedup_next_producer(const struct stream_dedup *dedup,
                                struct stream_dedup_producer *producer);
/* Returns the number of producers. */
uint64_t stream_dedup_count(const struct stream_dedup *dedup, uint64_t *record_count);

struct stream_dedup_record {
    struct slice producer, idempotent_id; /* Borrowed until the next record. */
    struct stream_id id;
};
/* Iterates over the records of a producer, from the oldest. */
struct collection_raw_walk *stream_dedup_walk(const struct stream_dedup *dedup, uint64_t producer);
bool stream_dedup_next(const struct stream_dedup *dedup, struct collection_raw_walk *walk,
                       struct stream_dedup_record *record);

#endif
