/* rdb_stream.h - streams in the RDB format; the rules of rdb.h apply. The Redis 7.2 layout, in the notation of
 * rdb_inner.h:
 *
 *   (id, pack)   count, last id, first id, highest deleted id, count of all that were added
 *   (name, last id, entries read, (id, time, deliveries), (name, seen, active, (id)))
 *
 * Redis 8.8 ends each group with its released entries, (id). Since 8.6, the stream ends with:
 *
 *   duration, records per producer, (producer id, (idempotent id, id)), records added, duplicates
 *
 * A copy between shards then has each group with a delivery index, which Redis does not store. The ids are those that
 * must move to the end of their millisecond, in that order. Releases before 0.6 do not read this far:
 *
 *   name, (id)
 *
 * A pack is a listpack: entry count, deleted count, (field), 0. Then for each entry: flags, the offsets of both
 * halves of its id from the pack's id, (field, value) or only values for the pack's fields, and the number of these
 * items. Times are Unix times, and -1 means never. */
#ifndef KV_TYPES_RDB_STREAM_H
#define KV_TYPES_RDB_STREAM_H

#include "node/types/rdb.h"
#include "storage/format/stream_notes.h"

/* Items come in this order: all entries, the head, then each group with its consumers and their pending entries,
 * and its released entries. In Redis 8, the settings, each producer with its records, and the counters follow.
 * A copy ends with each index and its deliveries. */
enum rdb_stream_kind {
    RDB_STREAM_ENTRY,
    RDB_STREAM_HEAD,
    RDB_STREAM_GROUP,
    RDB_STREAM_CONSUMER,
    RDB_STREAM_PENDING,
    RDB_STREAM_RELEASED,
    RDB_STREAM_SETTINGS,
    RDB_STREAM_PRODUCER,
    RDB_STREAM_RECORD,
    RDB_STREAM_COUNTERS,
    RDB_STREAM_INDEX,
    RDB_STREAM_DELIVERY,
};

/* Fields that do not apply to the kind are zero. */
struct rdb_stream_item {
    enum rdb_stream_kind kind;
    struct stream_id id; /* For the head and for a group: the last id. */
    struct slice bytes;  /* The value of an entry (storage/format/stream.h), or a name. */
    /* Entries added, entries read by a group, deliveries, or a producer's records. */
    uint64_t count;
    struct stream_id deleted;
    int64_t time_ms, active_ms;
    struct stream_settings settings;
    struct stream_counters counters;
};

/* ---- reading -------------------------------------------------------------------------------------------- */

/* To initialize, set the first three fields and zero the rest. */
struct rdb_stream {
    struct rdb_reader *reader; /* A started reader whose type is KEY_STREAM. */
    struct buf *index;         /* The caller's buffer for the pending entries of one group. */
    bool is_copy;              /* The payload comes from another shard. */
    bool has_head, is_in_group, has_settings, has_counters, is_over;
    /* Within a pack. */
    struct stream_id base;
    struct rdb_pack fields;
    uint64_t field_count, live_left, size_left;
    uint64_t entry_count;
    struct stream_id top;
    /* After the head. */
    struct slice groups; /* The range after the head. */
    uint64_t groups_left, consumers_left, owned_left, released_left, unowned_count;
    uint64_t producers_left, records_left, deliveries_left;
};

/* Like rdb_read(). Entry ids ascend, and each pending entry has one consumer or is released. Names may repeat. */
bool rdb_stream_read(struct rdb_stream *stream, struct rdb_stream_item *item);
/* True if the encoding does not store how many entries each group has read. */
bool rdb_stream_is_old(const struct rdb_reader *reader);
/* Appends the body of a stream, in the same encoding, that has @groups and never had an entry. */
void rdb_stream_put_groups(const struct rdb_reader *reader, struct slice groups, struct buf *out);

/* ---- writing -------------------------------------------------------------------------------------------- */

/* To initialize, set the first two fields and zero the rest. */
struct rdb_stream_writer {
    struct rdb_writer to;
    struct buf *pack;      /* The caller's buffer. */
    bool has_active_times; /* The encoding of Redis 7.2 instead of 7.0. */
    bool is_extended;      /* That of Redis 8.8. The caller sets it before the first call. */
    /* Redis 8.8 and Valkey 9.1 use one byte less for the backlen of an item of 2^14 - 1 or 2^21 - 1 bytes. */
    bool has_short_backlen;
    uint64_t left, pack_left, item_count;
    struct stream_id base;
};

void rdb_stream_write_begin(struct rdb_stream_writer *writer, uint64_t entry_count,
                            bool has_active_times);
/* False: @value is malformed. */
bool rdb_stream_write_entry(struct rdb_stream_writer *writer, struct stream_id id,
                            struct slice value);
void rdb_stream_write_head(const struct rdb_stream_writer *writer, uint64_t entry_count,
                           struct stream_id first, const struct rdb_stream_item *head);
/* Each list starts with its count: the groups, each group's pending entries and consumers, and each consumer's ids. */
void rdb_stream_write_count(const struct rdb_stream_writer *writer, uint64_t count);
void rdb_stream_write(const struct rdb_stream_writer *writer, const struct rdb_stream_item *item);
void rdb_stream_write_id(const struct rdb_stream_writer *writer, struct stream_id id);
void rdb_stream_write_end(const struct rdb_stream_writer *writer);

#endif
