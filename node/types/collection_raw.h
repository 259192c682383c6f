/* collection_raw.h - a stream as the keys that it is made of (storage/stream.h), for stream_entries.h and
 * stream_groups.h.
 *
 * A key is given without the id of its collection: it begins with its section. As in collection.h, what a task has
 * changed is found by its key, but a walk or a count need not see it. */
#ifndef KV_TYPES_COLLECTION_RAW_H
#define KV_TYPES_COLLECTION_RAW_H

#include "node/types/collection.h"

struct collection_pair {
    struct slice key, value;
};

/* The keys from low on and before end, which are of one section, unless end is the next section alone. */
struct collection_span {
    struct slice low, end;
};

struct collection_raw_walk;

/* Whoever changes it names an event, too: else it is not written. */
struct metadata *collection_raw_metadata(struct collection *collection);
/* It does not exist: from now on it does, and is empty. */
void collection_raw_begin(struct collection *collection);
/* Ends the task: keys are not as they have to be. */
_Noreturn void collection_raw_fail(const struct collection *collection);

/* False: there is none. @value may be NULL, and is borrowed until the next get. */
bool collection_raw_get(struct collection *collection, struct slice key, struct slice *value);
/* The same of a value that has @size bytes, which are copied. */
bool collection_raw_read(struct collection *collection, struct slice key, void *value,
                         uint64_t size);
/* @is_new: it is known not to be there. */
void collection_raw_put(struct collection *collection, struct slice key, struct slice value,
                        bool is_new);
void collection_raw_delete(struct collection *collection, struct slice key); /* It is there. */

uint64_t collection_raw_count(struct collection *collection, struct collection_span span);
/* At most @limit keys, with the flags of collection_walk(). *@count says how many; it may be NULL. The key that it has
 * given last may be changed or deleted. */
struct collection_raw_walk *collection_raw_walk(struct collection *collection,
                                                struct collection_span span, uint64_t limit,
                                                uint32_t flags, uint64_t *count);
/* @pair is borrowed until the next. */
bool collection_raw_next(struct collection_raw_walk *walk, struct collection_pair *pair);

/* Deletes the first @count entries. Nothing else was changed before. */
void collection_raw_trim(struct collection *collection, uint64_t count);

#endif
