/* stream_entries.h - the interface through which commands access a stream's entries. The rules of collection.h
 * apply.
 *
 * A stream is always stored as subkeys, and can exist without entries. */
#ifndef KV_TYPES_STREAM_ENTRIES_H
#define KV_TYPES_STREAM_ENTRIES_H

#include "node/types/collection_raw.h"

struct entries {
    struct eval *eval;
    struct collection *collection;
    struct metadata *metadata; /* count, last and added_count */
};

struct stream_entries_entry {
    struct stream_id id;
    struct slice value; /* storage/format/stream.h */
};

/* As collection_open() and collection_create(). */
struct entries stream_entries_open(struct eval *eval, struct slice key);
struct entries stream_entries_create(struct eval *eval, struct slice key, uint64_t expiry_ms);
static inline bool stream_entries_exist(const struct entries *stream)
{
    return (stream->metadata->flags & METADATA_STREAM) != 0;
}
/* Announces a change to the metadata, caused by @event. Creates the stream if it does not exist. */
void stream_entries_change(const struct entries *stream, enum metadata_event event);
/* Whether all members can read the subkeys of storage/format/stream_notes.h. The second ends the task otherwise. */
bool stream_entries_may_extend(struct eval *eval);
void stream_entries_require_extensions(struct eval *eval);

/* ---- reading -------------------------------------------------------------------------------------------- */

/* As collection_raw_get(). */
bool stream_entries_get(const struct entries *stream, struct stream_id id, struct slice *value);
/* Iterates over the entries from @low to @high inclusive; otherwise like collection_raw_walk(). */
struct collection_raw_walk *stream_entries_walk(const struct entries *stream, struct stream_id low,
                                                struct stream_id high, uint64_t limit,
                                                uint32_t flags, uint64_t *count);
bool stream_entries_next(struct collection_raw_walk *walk, struct stream_entries_entry *entry);
/* Returns the id of the first entry, or of the last with WALK_REVERSE; 0-0 if the stream is empty. */
struct stream_id stream_entries_edge(const struct entries *stream, uint32_t flags);
uint64_t stream_entries_count_before(const struct entries *stream, struct stream_id id);
/* Returns the highest id deleted by XDEL; 0-0: none. */
struct stream_id stream_entries_deleted(const struct entries *stream);

/* ---- changing, after stream_entries_change() ------------------------------------------------------------------- */

/* @entry must have the highest id. This and the next two functions do not update last and added_count. */
void stream_entries_append(const struct entries *stream, const struct stream_entries_entry *entry);
/* The entry must exist. */
void stream_entries_remove(const struct entries *stream, struct stream_id id);
void stream_entries_note_deleted(const struct entries *stream, struct stream_id id);
/* Allocates a number for a group or a consumer. */
uint64_t stream_entries_new_number(const struct entries *stream);

#endif
