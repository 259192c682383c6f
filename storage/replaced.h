/* replaced.h - the effects of one data file that recent entries have replaced, and that compaction must keep for now
 * (store_history.h).
 *
 * Applying an entry appends a 4-byte id for each effect that it replaces. The ids are grouped in blocks by the segment
 * of that entry, so that they can be dropped when the segment leaves the retained log. Nothing is stored: startup
 * replays the same effects and builds the same lists. */
#ifndef KV_STORAGE_REPLACED_H
#define KV_STORAGE_REPLACED_H

#include "storage/keyset.h"
#include "storage/log.h"

#define REPLACED_BLOCK_IDS_MAX 1024u

/* The id of a put is its offset, which is even. The keydir does not know the offset of an expiry change, so its id is
 * an odd hash of its revision. A collision keeps an outdated expiry change, which a later effect overrides. */
static inline uint32_t replaced_expiry_id(uint64_t revision)
{
    return (uint32_t)(revision * 0x9E3779B97F4A7C15u >> 32) | 1u;
}
static inline bool replaced_is_put(uint32_t id)
{
    return (id & 1u) == 0;
}

struct replaced_block {
    struct replaced_block *next;
    uint64_t index; /* An entry of the segment that replaced the effects. */
    uint64_t size;  /* Their bytes, including those of flushed effects, which have no ids. */
    uint32_t count, capacity;
    uint32_t loaded_count; /* The first ids, which the current replaced_set has. */
    uint32_t ids[];
};

/* Zero-initialize. Functions with a @memory add what they allocate to it, and subtract what they free. */
struct replaced {
    struct replaced_block *first;
    uint64_t size;           /* Of all blocks. */
    uint64_t unloaded_count; /* Ids that the current replaced_set lacks. */
};

/* Records that the last entry of the segment @by has replaced the effect @id of @size bytes. */
void replaced_add(struct replaced *list, const struct log_file *by, uint32_t id, uint64_t size,
                  uint64_t *memory);
/* Records that the entry @index has replaced @size bytes of effects, without naming them. */
void replaced_add_size(struct replaced *list, uint64_t index, uint64_t size, uint64_t *memory);
/* Drops what the entries up to @index have replaced. That is the last entry of a segment, or the last one applied. */
void replaced_drop(struct replaced *list, uint64_t index, uint64_t *memory);
/* Moves the first block of @from, which must have one, to @to and returns it. */
struct replaced_block *replaced_move(struct replaced *from, struct replaced *to);
/* Returns the memory of the list, all of whose blocks must be newer than @index. */
uint64_t replaced_check(const struct replaced *list, uint64_t index);

/* The ids of one list, for lookups. Dropped ids remain in it. Zero-initialize. */
struct replaced_set {
    struct buf puts; /* A bitmap of offsets. */
    struct keyset expiries;
};

/* Empties @set, and prepares it for the @list of a file with @file_size bytes. */
void replaced_set_begin(struct replaced_set *set, struct replaced *list, uint64_t file_size);
/* Adds a bounded number of the ids that @set lacks. Returns true if it has all, until @list grows again. */
bool replaced_set_load(struct replaced_set *set, struct replaced *list);
bool replaced_set_has(const struct replaced_set *set, uint32_t id);
void replaced_set_close(struct replaced_set *set);

#endif
