/* stream_groups.h - the groups of a stream (stream_entries.h), their consumers, and the entries that are pending for
 * those.
 *
 * The structs are copies: what is changed in one is kept by its put. Names are borrowed, and ordered by their bytes. */
#ifndef KV_TYPES_STREAM_GROUPS_H
#define KV_TYPES_STREAM_GROUPS_H

#include "node/types/stream_entries.h"

struct group {
    const struct entries *stream;
    struct slice name;
    struct stream_group is;
};

struct consumer {
    const struct group *group;
    struct slice name;
    struct stream_consumer is;
};

struct pending {
    struct stream_id id;
    struct stream_pending is;
};

/* ---- groups --------------------------------------------------------------------------------------------- */

/* False: there is none; @group has its name, and is ready for stream_groups_add(). */
bool stream_groups_find(const struct entries *stream, struct slice name, struct group *group);
void stream_groups_add(struct group *group); /* A name that is too long ends the task. */
void stream_groups_put(const struct group *group);
void stream_groups_remove(const struct group *group); /* with all that it has */
uint64_t stream_groups_count(const struct entries *stream);
struct collection_raw_walk *stream_groups_walk(const struct entries *stream, uint64_t *count);
bool stream_groups_next(const struct entries *stream, struct collection_raw_walk *walk,
                        struct group *group);

/* The entry @id, the next one of the group, is delivered. @deleted is stream_entries_deleted(). Unless it @is_first of
 * those of a command, the last one of the group is there. */
void stream_groups_advance(struct group *group, struct stream_id id, struct stream_id deleted,
                           bool is_first);
/* How many entries were added up to @id; STREAM_READ_UNKNOWN: deletions hide it. */
int64_t stream_groups_place_of(const struct entries *stream, struct stream_id id);
/* How many it has yet to read. False: that is not known. */
bool stream_groups_lag(const struct group *group, int64_t *lag);

/* ---- consumers: likewise -------------------------------------------------------------------------------- */

bool stream_groups_find_consumer(const struct group *group, struct slice name,
                                 struct consumer *consumer);
void stream_groups_add_consumer(struct consumer *consumer);
void stream_groups_put_consumer(const struct consumer *consumer);
/* Returns how many entries were pending for it. */
uint64_t stream_groups_remove_consumer(const struct consumer *consumer);
uint64_t stream_groups_count_consumers(const struct group *group);
struct collection_raw_walk *stream_groups_walk_consumers(const struct group *group,
                                                         uint64_t *count);
bool stream_groups_next_consumer(const struct group *group, struct collection_raw_walk *walk,
                                 struct consumer *consumer);
/* Of the consumer that has @number; borrowed as by collection_raw_get(). */
struct slice stream_groups_consumer_name(const struct group *group, uint64_t number);

/* ---- pending entries ------------------------------------------------------------------------------------ */

/* False: it is not pending; @pending has its id and the consumer 0. */
bool stream_groups_find_pending(const struct group *group, struct stream_id id,
                                struct pending *pending);
/* It is kept, and is that of the consumer @number from now on. */
void stream_groups_assign(const struct group *group, struct pending *pending, uint64_t number);
void stream_groups_remove_pending(const struct group *group, const struct pending *pending);

/* Those of a group from low to high, both included. */
struct stream_groups_range {
    const struct group *group;
    uint64_t consumer; /* Only those of the one with this number; 0: of all. */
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

#endif
