/* collection.h - the interface through which commands access hashes, lists, sets and sorted sets. A command runs as
 * a task (node/engine/jobs/task.h), so no function here returns an error and nothing needs closing.
 *
 * Elements are ranked from 0: a list by position, a sorted set by score and name. A small hash or set uses insertion
 * order, except that a set of integers is ascending. The order in a large one is arbitrary. Access by name takes
 * constant time, and by rank logarithmic time. Expired fields are invisible.
 *
 * Changes are written when the task ends, in the order in which their events were named. An empty collection is
 * deleted. One rule lets a job buffer a large change until then: once an existing collection has been modified, it
 * may be accessed only by name, and a list may only be pushed to. Do all other reads first.
 *
 * Streams and chunked strings are opened, renamed, copied and deleted here. Their contents are accessed through
 * stream_entries.h and string_key.h. */
#ifndef KV_TYPES_COLLECTION_H
#define KV_TYPES_COLLECTION_H

#include "node/engine/jobs/task.h"
#include "storage/format/metadata.h"

#define COLLECTION_CORRUPT_TEXT                                                                    \
    "ERR the collection stored at this key is corrupt: run kvctl check --repair to keep the "      \
    "elements that are left, or delete the key"

struct collection;
struct collection_walk;

/* Opens the collection at @key, which is borrowed until the task ends. A missing key gives an empty collection, and
 * a key that is already open gives the same object. Another type ends the task with WRONGTYPE. */
struct collection *collection_open(struct eval *eval, struct slice key, enum key_type type);
/* The same for a key that is only read. Each call counts as a hit or a miss, also in a write command. */
struct collection *collection_open_source(struct eval *eval, struct slice key, enum key_type type);
/* Creates an empty collection that replaces @key when the task ends. The old value stays readable until then. */
struct collection *collection_create(struct eval *eval, struct slice key, enum key_type type,
                                     uint64_t expiry_ms);
/* Like collection_create(), for the list, set or sorted set that a command stores as its result. The task may only
 * append to it or put members, and must not give one member two scores. */
struct collection *collection_create_result(struct eval *eval, struct slice key,
                                            enum key_type type);
/* Promises that each name that is put into the created @collection is new, which saves a lookup. */
void collection_expect_new_names(struct collection *collection);
/* KEY_STRING when there is no such key. */
enum key_type collection_type(struct eval *eval, struct slice key);
bool collection_exists(const struct collection *collection);
uint64_t collection_count(const struct collection *collection);
/* True if it is embedded, or is presented as if it were (collection_small.c). */
bool collection_is_small(const struct collection *collection);
/* True if Redis would have a hash with field expiries, or a stored result, in a compact encoding. Reads it. */
bool collection_is_compact_in_redis(struct collection *collection);
/* Names the event that subscribers receive if the collection is modified. At most two events. */
void collection_event(struct collection *collection, enum metadata_event event);
/* Announces a modification. The functions below call this themselves. */
void collection_change(struct collection *collection);
/* Lets the task block from here on and keep its changes, unless it is part of another command. On false, the task
 * must return instead; it is then rolled back and restarted. */
bool collection_settle(struct eval *eval);

/* ---- by name: hashes, sets, sorted sets ----------------------------------------------------------------- */

/* False if not found. @element is borrowed until the next collection_get() or collection_at() on this collection. */
bool collection_get(struct collection *collection, struct slice name, struct element *element);
/* Like collection_get(), but omits a field's value, which may need a disk read. @element may be NULL. */
bool collection_has(struct collection *collection, struct slice name, struct element *element);
/* The size of a field's value, or 0. Reads the value only if it is compressed or the name is long. */
uint64_t collection_field_size(struct collection *hash, struct slice name);
/* True if a large collection would keep @name on disk (storage/format/long_name.h). */
bool collection_is_long_name(const struct collection *collection, struct slice name);
/* Adds an element (returns true), or replaces its value, score and expiry. Putting an identical member is not a
 * change. A name or value above its limit ends the task. */
bool collection_put(struct collection *collection, const struct element *element);
bool collection_remove(struct collection *collection, struct slice name); /* False if not found. */

/* ---- by rank -------------------------------------------------------------------------------------------- */

/* @rank must be below the count. The result is borrowed as in collection_get(). In a hash or set, this function and
 * the removals agree on the ranks, but a walk may have another order. */
struct element collection_at(struct collection *collection, uint64_t rank);
/* Like collection_at(), but may omit the value. */
struct element collection_name_at(struct collection *collection, uint64_t rank);
/* Sorted sets: returns the number of members before (@score, @name), which need not exist. */
uint64_t collection_rank(struct collection *collection, double score, struct slice name);
/* These remove @count elements from @rank on, all elements outside that range, and the elements at the ascending
 * @ranks. */
void collection_remove_range(struct collection *collection, uint64_t rank, uint64_t count);
void collection_keep_range(struct collection *collection, uint64_t rank, uint64_t count);
void collection_remove_ranks(struct collection *collection, const uint64_t *ranks, uint64_t count);

/* Removes the first or last element of a nonempty list or sorted set. It is borrowed as in collection_get(). */
struct element collection_pop(struct collection *collection, bool is_front);
/* Lists only. The new element gets @rank; inserting at 0 or at the count is a push. */
void collection_insert(struct collection *collection, uint64_t rank, struct slice value);
void collection_set(struct collection *collection, uint64_t rank, struct slice value);

enum collection_walk_flag {
    WALK_REVERSE = 1, /* @rank is the highest rank. */
    WALK_NAMES = 2,   /* Values are not needed. */
};
/* Iterates over at most @count elements from @rank on. Each element is borrowed until the next. */
struct collection_walk *collection_walk(struct collection *collection, uint64_t rank,
                                        uint64_t count, uint32_t flags);
/* Iterates over about @count elements from @cursor on, with the guarantees of SCAN. *@next is 0 at the end. Not for
 * lists. */
struct collection_walk *collection_scan(struct collection *collection, uint64_t cursor,
                                        uint64_t count, uint32_t flags, uint64_t *next);
bool collection_next(struct collection_walk *walk, struct element *element);

/* A merge join, which replaces the lookups in the set @other of the names from a walk over @set. NULL if the two have
 * different orders, or lookups are cheaper. */
struct collection_join *collection_join(const struct collection *set, struct collection *other);
/* Like collection_has(). The names must come in the order of that walk. */
bool collection_join_has(struct collection_join *join, struct slice name);

/* ---- as a whole ----------------------------------------------------------------------------------------- */

/* Moves the collection and its expiry to @key, replacing any value there. Use the result only to name its event. */
struct collection *collection_rename(struct collection *collection, struct slice key);
/* Like collection_rename(), but makes a copy in the stored @database. */
struct collection *collection_copy(struct collection *collection, uint32_t database,
                                   struct slice key);
void collection_delete(struct collection *collection);

#endif
