/* spaces.h - the keydirs of all spaces (space.h). Each is made when it is asked for first, and stays where it is. */
#ifndef KV_INDEX_SPACES_H
#define KV_INDEX_SPACES_H

#include "storage/hint.h"
#include "storage/index/keydir.h"
#include "storage/space.h"

struct spaces {
    struct keydir *keydirs[SPACE_COUNT]; /* NULL: not made */
    uint32_t made;                       /* A bit for each space that has one. */
    uint64_t hash_seed;
    bool is_loading;       /* They are in a bulk load (keydir.h). */
    uint32_t rehash_left;  /* A bit for each space that spaces_rehash() has not finished, */
    uint64_t rehash_error; /* and by how much the others were off. */
};

/* Goes through the spaces that have a bit in @mask. */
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
struct keydir *spaces_make(struct spaces *spaces, uint16_t space); /* which has none */
static inline struct keydir *spaces_keydir(struct spaces *spaces, uint16_t space)
{
    return spaces->keydirs[space] != NULL ? spaces->keydirs[space] : spaces_make(spaces, space);
}

/* As keydir_bulk_begin() and keydir_bulk_end(), also for the keydirs that are made in between. */
void spaces_bulk_begin(struct spaces *spaces, uint64_t expected);
void spaces_bulk_end(struct spaces *spaces);

const struct keydir_entry *spaces_find(const struct spaces *spaces, uint16_t space,
                                       struct slice key);
/* As keydir_warm(), before @entries are applied. They get their hashes. */
void spaces_warm(struct spaces *spaces, struct hint_entry *entries, uint32_t count);
/* Both spaces of @database, as keydir_clear(). */
void spaces_flush(struct spaces *spaces, uint32_t database);
/* As keydir_bury(); the steps are for all together. */
bool spaces_bury(struct spaces *spaces, uint32_t steps);

/* What @figure, such as keydir_count(), says of all spaces together; of those of keys. */
uint64_t spaces_sum(const struct spaces *spaces, uint64_t (*figure)(const struct keydir *));
uint64_t spaces_sum_keys(const struct spaces *spaces, uint64_t (*figure)(const struct keydir *));
bool spaces_have_expiry(const struct spaces *spaces); /* Any key or element has one. */
/* The keys that clients have at @now, in all databases. */
uint64_t spaces_key_count(struct spaces *spaces, struct moment now);
/* The largest limit of memory at which no key should be added: what is used, or two thirds of that with what removed
 * entries left behind. UINT64_MAX: one of them is full whatever the limit is. */
uint64_t spaces_load(const struct spaces *spaces);

/* The state hash: the sum of keydir_hash() times an odd number for each space, which is 1 for space 0. */
uint64_t spaces_hash(const struct spaces *spaces);
/* As keydir_rehash_begin() and keydir_rehash(). */
void spaces_rehash_begin(struct spaces *spaces);
bool spaces_rehash(struct spaces *spaces, uint64_t count, uint64_t *hash);

void spaces_check(const struct spaces *spaces);

#endif
