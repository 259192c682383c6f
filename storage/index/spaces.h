/* spaces.h - the keydirs of all spaces (space.h). A keydir is created on first use and never moves.
 *
 * Each keydir's hash table grows by incremental rehashing (hashdir.h). */
#ifndef KV_INDEX_SPACES_H
#define KV_INDEX_SPACES_H

#include "storage/format/hint_entry.h"
#include "storage/format/space.h"
#include "storage/index/keydir.h"

struct spaces {
    struct keydir *keydirs[SPACE_COUNT]; /* NULL: not created. */
    uint32_t made;                       /* Bit mask of the spaces that have a keydir. */
    uint64_t hash_seed;
    bool is_loading;       /* A bulk load is in progress (keydir.h). */
    uint32_t rehash_left;  /* Bit mask of the spaces that spaces_rehash() has not finished. */
    uint64_t rehash_error; /* Accumulated hash error of the finished spaces. */
};

/* SPACES_EACH iterates over the spaces whose bit is set in @mask. */
#define SPACES_OF_KEYS 0x55555555u
#define SPACES_EACH(space, mask)                                                                   \
    for (uint16_t space = spaces_from(mask, 0); (space) < SPACE_COUNT;                             \
         (space) = spaces_from(mask, (space) + 1u))
static inline uint16_t spaces_from(uint32_t mask, uint32_t first)
{
    return (uint16_t)(first +
                      (uint32_t)__builtin_ctzll((mask | UINT64_C(1) << SPACE_COUNT) >> first));
}

void spaces_init(struct spaces *spaces, uint64_t hash_seed);
void spaces_close(struct spaces *spaces);
/* @space must not have a keydir yet. */
struct keydir *spaces_make(struct spaces *spaces, uint16_t space);
static inline struct keydir *spaces_keydir(struct spaces *spaces, uint16_t space)
{
    return spaces->keydirs[space] != NULL ? spaces->keydirs[space] : spaces_make(spaces, space);
}

/* Like keydir_bulk_begin() and keydir_bulk_end(); also covers keydirs created in between. */
void spaces_bulk_begin(struct spaces *spaces, uint64_t expected);
void spaces_bulk_end(struct spaces *spaces);

const struct keydir_entry *spaces_find(const struct spaces *spaces, uint16_t space,
                                       struct slice key);
/* Like keydir_warm(). Call before looking up or applying @entries; fills in their hashes. */
void spaces_warm(struct spaces *spaces, struct hint_entry *entries, uint32_t count,
                 bool will_apply);
/* Clears both spaces of @database, like keydir_clear(). */
void spaces_flush(struct spaces *spaces, uint32_t database);
/* Like keydir_bury(). All spaces share the @steps. */
bool spaces_bury(struct spaces *spaces, uint32_t steps);

/* Sum @metric, such as keydir_count(), over all spaces, or over the key spaces only. */
uint64_t spaces_sum(const struct spaces *spaces, uint64_t (*metric)(const struct keydir *));
uint64_t spaces_sum_keys(const struct spaces *spaces, uint64_t (*metric)(const struct keydir *));
/* True if any key or element has an expiry. */
bool spaces_have_expiry(const struct spaces *spaces);
/* Returns the number of client-visible keys at @now, in all databases. */
uint64_t spaces_key_count(struct spaces *spaces, struct moment now);
struct spaces_memory {
    uint64_t used_size;      /* Sum of keydir_used(). */
    uint64_t allocated_size; /* Sum of keydir_memory(). */
    /* The largest max-index-memory at which no key should be added: the memory in use, or two thirds of that plus
     * the space left by removed entries. UINT64_MAX if a keydir is full regardless of the limit. */
    uint64_t load;
};
void spaces_measure(const struct spaces *spaces, struct spaces_memory *memory);

/* The state hash: the sum of keydir_hash() times an odd number for each space, which is 1 for space 0. */
uint64_t spaces_hash(const struct spaces *spaces);
/* As keydir_rehash_begin() and keydir_rehash(). */
void spaces_rehash_begin(struct spaces *spaces);
bool spaces_rehash(struct spaces *spaces, uint64_t count, uint64_t *hash);

void spaces_check(const struct spaces *spaces);

#endif
