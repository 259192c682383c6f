/* stream_groups.h - the consumer groups of a stream (stream_entries.h), their consumers, and their pending entries.
 *
 * The structs are copies: call the matching put function to store a change. Names are borrowed, and sort bytewise. */
#ifndef KV_TYPES_STREAM_GROUPS_H
#define KV_TYPES_STREAM_GROUPS_H

#include "node/types/stream_entries.h"

struct group {
    const struct entries *stream;
    struct slice name;
    struct stream_group is;
    uint64_t has_index; /* 1: it has a delivery index (storage/format/stream_notes.h). */
};

struct consumer {
    const struct group *group;
    struct slice name;
    struct stream_consumer is;
};

struct pending {
    struct stream_id id;
    struct stream_pending is;
    uint64_t sequence; /* In the delivery index; 0: it is not there. */
};

/* ---- groups --------------------------------------------------------------------------------------------- */

/* False if not found; @group then has its name and is ready for stream_groups_add(). */
bool stream_groups_find(const struct entries *stream, struct slice name, struct group *group);
void stream_groups_add(struct group *group); /* A name that is too long ends the task. */
void stream_groups_put(const struct group *group);
/* Also removes the group's consumers and pending entries. */
void stream_groups_remove(const struct group *group);
uint64_t stream_groups_count(const struct entries *stream);
struct collection_raw_walk *stream_groups_walk(const struct entries *stream, uint64_t *count);
bool stream_groups_next(const struct entries *stream, struct collection_raw_walk *walk,
                        struct group *group);

/* Records the delivery of @id, the group's next entry. @deleted is stream_entries_deleted(). Unless this @is_first
 * delivery of the command, the group's last entry exists. */
void stream_groups_advance(struct group *group, struct stream_id id, struct stream_id deleted,
                           bool is_first);
/* Returns the number of entries added up to @id, or STREAM_READ_UNKNOWN if deletions hide it. */
int64_t stream_groups_entries_read_at(const struct entries *stream, struct stream_id id);
/* Computes the number of entries that the group has yet to read. False if unknown. */
bool stream_groups_lag(const struct group *group, int64_t *lag);

/* ---- consumers: likewise -------------------------------------------------------------------------------- */

bool stream_groups_find_consumer(const struct group *group, struct slice name,
                                 struct consumer *consumer);
void stream_groups_add_consumer(struct consumer *consumer);
void stream_groups_put_consumer(const struct consumer *consumer);
/* Returns the number of entries that were pending for the consumer. */
uint64_t stream_groups_remove_consumer(const struct consumer *consumer);
uint64_t stream_groups_count_consumers(const struct group *group);
struct collection_raw_walk *stream_groups_walk_consumers(const struct group *group,
                                                         uint64_t *count);
bool stream_groups_next_consumer(const struct group *group, struct collection_raw_walk *walk,
                                 struct consumer *consumer);
/* Returns the name of consumer @number, borrowed as in collection_raw_get(). It is empty for a released entry. */
struct slice stream_groups_consumer_name(const struct group *group, uint64_t number);

/* ---- pending entries ------------------------------------------------------------------------------------ */

/* False if the entry is not pending; @pending then has the id and consumer 0. */
bool stream_groups_find_pending(const struct group *group, struct stream_id id,
                                struct pending *pending);
/* Replaces the state of @pending, which is as it was found, with @state. */
void stream_groups_assign(const struct group *group, struct pending *pending,
                          struct stream_pending state);
/* Leaves @pending without a consumer, behind the other released entries. The group must have an index. */
void stream_groups_release(const struct group *group, struct pending *pending,
                           uint64_t delivery_count);
static inline bool stream_groups_is_released(const struct pending *pending)
{
    return pending->is.delivered_ms == STREAM_NEVER;
}
/* The delivery count after one more delivery. It saturates at the count with which XNACK FATAL marks an entry. */
static inline uint64_t stream_groups_next_count(const struct pending *pending)
{
    return pending->is.delivery_count + (pending->is.delivery_count != INT64_MAX);
}
void stream_groups_remove_pending(const struct group *group, const struct pending *pending);

/* A group's pending entries from low to high inclusive. */
struct stream_groups_range {
    const struct group *group;
    uint64_t consumer; /* Restricts the range to this consumer; 0: all consumers. */
    struct stream_id low, high;
};
static inline struct stream_groups_range stream_groups_all_pending(const struct group *group,
                                                                   uint64_t consumer)
{
    return (struct stream_groups_range){
        .group = group, .consumer = consumer, .high = STREAM_ID_MAX};
}
uint64_t stream_groups_count_pending(struct stream_groups_range range);
struct collection_raw_walk *stream_groups_walk_pending(struct stream_groups_range range,
                                                       uint64_t limit, uint32_t flags,
                                                       uint64_t *count);
bool stream_groups_next_pending(const struct group *group, struct collection_raw_walk *walk,
                                struct pending *pending);
uint64_t stream_groups_count_released(const struct group *group);

/* ---- the delivery index --------------------------------------------------------------------------------- */

/* Gives the group an index unless it has one. Ends the task if a member is too old. */
void stream_groups_index(struct group *group);
/* Takes the pending entry @id out of the index, so that CLAIM no longer visits it. Its stream entry is deleted, its id
 * is not above the stream's last id, and it is not released. */
void stream_groups_unindex(const struct group *group, struct stream_id id);
/* Reverses that in all groups for the ids from @low on, which may be added again. */
void stream_groups_reindex(const struct entries *stream, struct stream_id low);

/* Iterates over a group's index: the released entries, then the others by descending idle time. Without an index, it
 * sorts the pending entries first. */
struct stream_groups_deliveries {
    const struct group *group;
    struct collection_raw_walk *walk; /* NULL: there is no index. */
    struct pending *sorted;
    uint64_t at, count;
};
struct stream_groups_deliveries stream_groups_deliveries(const struct group *group);
bool stream_groups_next_delivery(struct stream_groups_deliveries *deliveries,
                                 struct pending *pending);

#endif
