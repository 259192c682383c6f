/* collection.h - hashes, lists, sets and sorted sets, as the function of a command sees them. It runs as a task
 * (node/shard/task.h): nothing here returns an error, and nothing is closed.
 *
 * Elements have ranks from 0: in a list its order, in a sorted set that of score and name. In a small hash or set it is
 * the order of their arrival, but integers in a set of integers ascend; in a large one it is arbitrary. Access by name
 * takes constant time, by rank logarithmic time. Fields that have expired are not there.
 *
 * Changes are written when the task ends, in the order in which their events were named; a collection without elements
 * is deleted. One rule lets a job keep a large change aside until then: once a collection that existed was changed, it
 * is read and changed by name only, and a list is only pushed to. So find out everything first.
 *
 * A stream is opened, renamed, copied and deleted here; what is in it is reached through stream_entries.h. */
#ifndef KV_TYPES_COLLECTION_H
#define KV_TYPES_COLLECTION_H

#include "node/shard/task.h"
#include "storage/metadata.h"

struct collection;
struct collection_walk;

/* The collection of @key, which is borrowed until the task ends; an empty one when there is no such key, and the same
 * one when it is open already. Another type ends the task with WRONGTYPE. */
struct collection *collection_open(struct eval *eval, struct slice key, enum key_type type);
/* An empty one that takes the place of whatever @key holds when the task ends. Until then that can be read. */
struct collection *collection_create(struct eval *eval, struct slice key, enum key_type type,
                                     uint64_t expiry_ms);
/* KEY_STRING when there is no such key. */
enum key_type collection_type(struct eval *eval, struct slice key);
bool collection_exists(const struct collection *collection);
uint64_t collection_count(const struct collection *collection);
bool collection_is_embedded(const struct collection *collection);
/* What those who listen are told if it is changed; at most two. */
void collection_event(struct collection *collection, enum metadata_event event);
/* It is about to be changed. The functions below say so themselves. */
void collection_change(struct collection *collection);
/* The task may wait from now on, and what it has changed stays, unless it is a part of another command.
 * False: it may not, but has to return; it is undone then, and run anew. */
bool collection_settle(struct eval *eval);

/* ---- by name: hashes, sets, sorted sets ----------------------------------------------------------------- */

/* False: there is none. @element is borrowed until the next get or at of this collection. */
bool collection_get(struct collection *collection, struct slice name, struct element *element);
/* The same without the value of a field, which may be on the disk. @element may be NULL. */
bool collection_has(struct collection *collection, struct slice name, struct element *element);
/* Adds (true), or replaces value, score and expiry. A member that is there as it is to be is no change. Names and
 * values beyond their limits end the task. */
bool collection_put(struct collection *collection, const struct element *element);
bool collection_remove(struct collection *collection, struct slice name); /* false: there is none */

/* ---- by rank -------------------------------------------------------------------------------------------- */

/* @rank is below the count. Borrowed as by collection_get(). */
struct element collection_at(struct collection *collection, uint64_t rank);
/* Of a sorted set: how many come before @name with @score, which need not be there. */
uint64_t collection_rank(struct collection *collection, double score, struct slice name);
/* Removes @count elements from @rank on; all that lie outside of them; those at @ranks, which ascend. */
void collection_remove_range(struct collection *collection, uint64_t rank, uint64_t count);
void collection_keep_range(struct collection *collection, uint64_t rank, uint64_t count);
void collection_remove_ranks(struct collection *collection, const uint64_t *ranks, uint64_t count);

/* Of a list. The new element gets @rank: 0 or the count is a push. */
void collection_insert(struct collection *collection, uint64_t rank, struct slice value);
void collection_set(struct collection *collection, uint64_t rank, struct slice value);

enum collection_walk_flag {
    WALK_REVERSE = 1, /* @rank is the highest. */
    WALK_NAMES = 2,   /* Values are not needed. */
};
/* At most @count elements from @rank on. Each is borrowed until the next. */
struct collection_walk *collection_walk(struct collection *collection, uint64_t rank,
                                        uint64_t count, uint32_t flags);
/* About @count of them from @cursor on, with the guarantee of SCAN; *@next is 0 at the end. Not of a list. */
struct collection_walk *collection_scan(struct collection *collection, uint64_t cursor,
                                        uint64_t count, uint32_t flags, uint64_t *next);
bool collection_next(struct collection_walk *walk, struct element *element);

/* ---- as a whole ----------------------------------------------------------------------------------------- */

/* It is to be under @key, with its expiry, in the place of whatever is there. The result is for its event alone. */
struct collection *collection_rename(struct collection *collection, struct slice key);
/* So is a copy, in the stored @database. */
struct collection *collection_copy(struct collection *collection, uint32_t database,
                                   struct slice key);
void collection_delete(struct collection *collection);

#endif
