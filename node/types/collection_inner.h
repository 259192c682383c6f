/* collection_inner.h - what the sources of collection.h share.
 *
 *   collection.c            opening, and writing anchors when the task ends
 *   collection_embedded.c   a small one: an array in the memory of the task
 *   collection_subkeys.c     a large one: keys in the space of elements, in place, in a draft or in a stage
 *   collection_name.c       access by name
 *   collection_walk.c       reading by rank
 *   collection_rank.c       changing by rank
 *   collection_raw.c        the keys of a stream
 *
 * Keys of elements are made in shard.element_key, which others use while a job pauses. So each operation calls
 * task_work() first, and makes its keys afterwards. */
#ifndef KV_TYPES_COLLECTION_INNER_H
#define KV_TYPES_COLLECTION_INNER_H

#include "node/shard/task_run.h"
#include "node/shard/view.h"
#include "node/types/collection.h"

#define COLLECTION_UNKNOWN_TEXT                                                                    \
    "ERR this key is not stored as a collection must be: compare the nodes with kvctl check"

/* Memory of the task that is used again and again. What was copied to it stays until used is set to 0. */
struct collection_room {
    uint8_t *data;
    uint64_t used, size;
};

struct collection {
    struct eval *eval;
    struct slice key;
    enum key_type type;
    uint8_t database;
    bool is_changed;
    bool is_created; /* not opened */
    bool replaces;   /* What the key holds has other elements than these. */
    bool is_fresh;   /* This task gave it its id. */
    uint64_t expiry_ms;
    struct metadata
        metadata;     /* As it is to be written; it has a stage only if this task made one. */
    uint64_t dues[2]; /* Of a hash, as its timers say. */
    uint64_t flight;  /* Once this batch is applied, all its elements are. */
    /* Embedded. */
    struct element *elements;
    uint32_t capacity;
    uint64_t size; /* As they are stored. */

    struct collection_room got;
    struct collection *next_open;
    struct list listed; /* Among those that are written in the end. */
};

static inline bool collection_has_subkeys(const struct collection *collection)
{
    return (collection->metadata.flags & METADATA_SUBKEYS) != 0;
}
static inline uint16_t collection_space(const struct collection *collection)
{
    return space_of_elements(collection->database);
}
static inline bool collection_is_applied(const struct collection *collection)
{
    return collection->flight <= collection->eval->shard->batches.retired_number;
}
/* The groups of a stream change without its anchor, which so says nothing of them. */
static inline bool collection_is_applied_in(const struct collection *collection, uint8_t section)
{
    return section > ELEMENT_ENTRY ? collection->eval->is_local || collection->eval->is_applied
                                   : collection_is_applied(collection);
}

/* collection.c */
void collection_clear(struct collection *collection); /* The sweeper gets the elements. */
struct slice collection_keep(struct eval *eval, struct collection_room *room, struct slice bytes);
void collection_check_value(const struct collection *collection, struct slice value);

/* collection_embedded.c */
void collection_embedded_read(struct collection *collection);
/* The rank of @name; the count when there is none. */
uint64_t collection_embedded_find(const struct collection *collection, struct slice name);
/* The rank that a new field or member gets. */
uint64_t collection_embedded_place(const struct collection *collection,
                                   const struct element *element);
/* Copies @element. Where there is no room for it, the collection is spread from now on. */
void collection_embedded_insert(struct collection *collection, uint64_t rank,
                                const struct element *element);
void collection_embedded_remove(struct collection *collection, uint64_t rank, uint64_t count);

/* collection_subkeys.c */
/* It gets an id, and has no elements. */
void collection_subkeys_begin(struct collection *collection);
struct order_range collection_subkeys_range(const struct collection *collection, uint8_t section);
/* These are of the key in shard.element_key, and do not pause. @has_kind: the value is one of a stage. */
struct item collection_subkeys_find(const struct collection *collection, bool *has_kind);
/* @previous: as in struct item; NULL: it is looked up. */
void collection_subkeys_put(struct collection *collection, struct slice value, uint64_t expiry_ms,
                            const uint64_t *previous);
void collection_subkeys_delete(struct collection *collection, const uint64_t *previous);

/* collection_name.c, collection_rank.c: of one that is spread */
bool collection_name_put(struct collection *collection, const struct element *element);
void collection_rank_push(struct collection *list, bool is_front, struct slice value);
/* collection_rank.c: appends @count elements of @from, from @rank on. */
void collection_rank_copy(struct collection *to, struct collection *from, uint64_t rank,
                          uint64_t count);

/* collection_raw.c: @to becomes the stream @from, with the last @entry_count of its entries. */
void collection_raw_copy(struct collection *to, struct collection *from, uint64_t entry_count);

/* collection_walk.c */
#define COLLECTION_RUN_MAX 64u
struct collection_walk {
    struct collection *collection;
    uint64_t rank; /* Of the next one that is not in the run, */
    uint64_t left; /* and how many those are. */
    uint32_t flags;
    uint8_t section;
    bool is_dense; /* A list whose positions follow from the ranks. */
    /* Copies of the next few: so a walk has no place in a tree that a pause or a change would make void. */
    struct element *run;
    uint32_t run_at, run_count;
    struct collection_room room;
};
/* As collection_walk(), in the caller's memory: @run has room for @count, or for COLLECTION_RUN_MAX. */
struct collection_walk collection_walk_with(struct collection *collection, uint64_t rank,
                                            uint64_t count, uint32_t flags, struct element *run);

#endif
