/* blocks.h - how tasks access a list or stream that has blocks (storage/format/block.h). Only collection*.c use this.
 *
 *   blocks.c          single blocks, and entries by name
 *   blocks_cursor.c   iteration over loose entries and blocks together
 *   blocks_rank.c     counting and skipping entries
 *   blocks_change.c   removing and copying entries
 *
 * As in collection_raw.h, access by name sees the task's own changes, but a cursor may not. Any function may pause. */
#ifndef KV_TYPES_BLOCKS_H
#define KV_TYPES_BLOCKS_H

#include "node/types/collection_inner.h"

/* A copy of a name, or of a name and a zero byte, which is its immediate successor. */
struct blocks_bound {
    uint16_t size;
    uint8_t bytes[COLLECTION_POSITION_SIZE_MAX + 2];
};

/* The names in [low, end), in one direction. */
struct blocks_span {
    struct blocks_bound low, end;
    bool is_reverse;
};

/* A block. Unlike its contents, this stays valid during a pause. */
struct blocks_ref {
    struct block_key key; /* Its count is 0 if there is no block. */
    struct block_mask mask;
    const struct block_cache_slot *slot; /* Holds the contents while slot.filled is `filled`. */
    uint64_t filled;
    uint32_t ahead_count; /* Further blocks to request if this one is on disk. */
    bool is_reverse;      /* They precede it. */
};

/* What a task remembers about such a collection. */
struct blocks {
    struct blocks_ref named; /* The block last accessed by name. */
    bool is_dirty;           /* Its mask is yet to be written. */
    uint64_t dropped_count;  /* Blocks deleted in the delta. */
    /* Lists: exactly `count` entries precede `end`, and the task has not changed them. */
    uint64_t count;
    struct blocks_bound end;
};

struct blocks_cursor {
    struct collection *collection;
    bool wants_values;
    bool drops_blocks; /* Blocks that lie entirely in the span are deleted instead of returned. */
    bool is_dense;     /* The names are consecutive numbers, from `position` on. */
    uint64_t position;
    uint64_t left;
    /* The next loose names, each after its u16 size, and the span that follows them. */
    uint32_t names_at, names_size;
    bool has_more_names;
    uint8_t names[1024];
    struct blocks_span loose;
    /* The current block with its remaining entries [low, end), and the span that follows it. */
    struct blocks_ref block;
    uint32_t low, end;
    bool has_more_blocks;
    struct blocks_span blocks;
};

/* ---- blocks.c -------------------------------------------------------------------------------- */

/* Call when any collection is opened while the block writer is active. May end the task to wait. */
void blocks_join_writer(struct collection *collection);
void blocks_open(struct collection *collection);
/* Whether @collection may have blocks. The other functions require that. Does not pause. */
static inline bool blocks_exist(struct collection *collection)
{
    if ((collection->type != KEY_LIST && collection->type != KEY_STREAM) ||
        !collection_has_subkeys(collection) || collection->is_fresh)
        return false;
    if (!collection->knows_blocks) blocks_open(collection);
    return collection->blocks != NULL;
}
/* These build a subkey in shard.element_key. */
struct slice blocks_loose_key(const struct collection *collection, struct slice name);
struct slice blocks_key(const struct collection *collection, uint8_t section,
                        const struct block_key *key);
struct block_key blocks_key_at(const struct collection *collection, const struct order_range *range,
                               uint64_t rank);
/* Finds the first block that overlaps @span, and its *@rank in @range, the section of blocks. */
bool blocks_seek(const struct collection *collection, const struct order_range *range,
                 const struct blocks_span *span, struct block_key *key, uint64_t *rank);
/* Like blocks_seek(), but tries the cache first. This and the next function ignore the delta. */
bool blocks_first(const struct collection *collection, const struct blocks_span *span,
                  struct blocks_ref *ref);
struct block_mask blocks_mask(const struct collection *collection, const struct block_key *key);
/* The contents of a block, borrowed until the next pause or load. */
const struct block *blocks_load(const struct collection *collection, struct blocks_ref *ref);
/* Whether @name is live in a block, which becomes blocks.named. *@at receives its rank there. */
bool blocks_find(struct collection *collection, struct slice name, uint32_t *at);
/* Like blocks_find(). @value may be NULL, and is borrowed like a block. */
bool blocks_get(struct collection *collection, struct slice name, struct slice *value);
/* Like blocks_get() for an unchanged list, but false also if the cache does not know the block. Does not pause. */
bool blocks_get_cached(const struct collection *list, struct slice name, struct slice *value);

/* ---- blocks_cursor.c ------------------------------------------------------------------------- */

static inline struct slice blocks_slice(const struct blocks_bound *bound)
{
    return slice_of(bound->bytes, bound->size);
}
/* Sets @bound to @name, or with @is_after to its successor. */
void blocks_bound_set(struct blocks_bound *bound, struct slice name, bool is_after);
void blocks_span_all(struct blocks_span *span, bool is_reverse);
/* Drops all names up to and including @name from the start of @span. */
void blocks_span_pass(struct blocks_span *span, struct slice name);
/* Returns the start of @span, up to @name, and including it if @is_included. */
struct blocks_span blocks_span_until(const struct blocks_span *span, struct slice name,
                                     bool is_included);
bool blocks_span_contains(const struct blocks_span *span, const struct block_key *key);
/* Returns the number of loose entries in @span, and the *@rank of the lowest in *@range. */
uint64_t blocks_locate_loose(const struct collection *collection, const struct blocks_span *span,
                             struct order_range *range, uint64_t *rank);
/* Starts an iteration over at most @limit entries. */
void blocks_cursor_init(struct blocks_cursor *cursor, struct collection *collection,
                        const struct blocks_span *span, uint64_t limit, bool wants_values);
/* @element is borrowed until the next call of any function here. */
bool blocks_next(struct blocks_cursor *cursor, struct element *element);
/* Skips entries of the current block, but leaves one for blocks_next() to return. Returns their number. */
uint32_t blocks_fast_forward(struct blocks_cursor *cursor);
/* Like blocks_next(), but @element replaces the contents of @room. */
bool blocks_next_copy(struct blocks_cursor *cursor, struct collection_buffer *room,
                      struct element *element);

/* ---- blocks_rank.c --------------------------------------------------------------------------- */

/* Drops up to @limit entries from the start of @span, and returns their number. */
uint64_t blocks_skip(struct collection *collection, struct blocks_span *span, uint64_t limit);
/* Finds a @bound that has @rank entries before it. */
void blocks_bound_at(struct collection *collection, uint64_t rank, struct blocks_bound *bound);
/* Like blocks_cursor_init(), with the arguments of collection_walk(). The entries must exist. */
void blocks_cursor_at(struct blocks_cursor *cursor, struct collection *collection, uint64_t rank,
                      uint64_t count, uint32_t flags);
/* The number of loose entries and blocks. */
uint64_t blocks_key_count(const struct collection *collection);

/* ---- blocks_change.c: these do not update the count in the metadata -------------------------- */

/* Writes the mask of blocks.named if it is dirty. */
void blocks_flush(struct collection *collection);
/* Deletes a block and its mask. */
void blocks_drop(struct collection *collection, const struct block_key *key);
/* Removes @name from its block, if it is in one. The caller then puts or deletes the loose subkey. */
void blocks_release(struct collection *collection, struct slice name);
/* Removes @count entries from @rank on. For a list, @ends receives the lowest and the highest position. */
void blocks_remove(struct collection *collection, uint64_t rank, uint64_t count, uint64_t ends[2]);
/* Whether a change of @count entries works on whole blocks. Change feeds then do not list the entries. */
bool blocks_is_bulk(const struct collection *collection, uint64_t count);
/* Copies the loose entries and blocks of @from to the new collection @to, which has an id. */
void blocks_copy(struct collection *to, struct collection *from);

#endif
