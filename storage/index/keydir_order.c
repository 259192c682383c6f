/* keydir_order.c - reads a keydir in the order of keys, hashes or expiry times. See keydir.h. */
#include "storage/base/check.h"
#include "storage/base/prng.h"
#include "storage/index/keydir_inner.h"

const struct keydir_entry *keydir_seek(const struct keydir *keydir, struct slice from,
                                       struct keydir_cursor *cursor)
{
    CHECK(keydir->bulk == NULL);
    if (from.size == 0) return btree_first(&keydir->by_key, cursor);
    return btree_seek(&keydir->by_key, from, cursor);
}

const struct keydir_entry *keydir_next(struct keydir_cursor *cursor)
{
    return btree_next(cursor);
}

const struct keydir_entry *keydir_seek_last(const struct keydir *keydir, struct slice before,
                                            struct keydir_cursor *cursor)
{
    CHECK(keydir->bulk == NULL);
    if (before.size == 0) return btree_last(&keydir->by_key, cursor);
    return btree_seek_before(&keydir->by_key, before, cursor);
}

const struct keydir_entry *keydir_previous(struct keydir_cursor *cursor)
{
    return btree_previous(cursor);
}

bool keydir_has_prefix(const struct keydir *keydir, struct slice prefix)
{
    CHECK(keydir->bulk == NULL);
    return btree_has_prefix(&keydir->by_key, prefix);
}

uint64_t keydir_rank(const struct keydir *keydir, struct slice key)
{
    return key.size > 0 ? btree_rank(&keydir->by_key, key) : 0;
}

const struct keydir_entry *keydir_at(const struct keydir *keydir, uint64_t rank,
                                     struct keydir_cursor *cursor)
{
    return btree_at(&keydir->by_key, rank, cursor);
}

uint64_t keydir_scan(const struct keydir *keydir, uint64_t cursor, uint64_t count,
                     void (*visit)(void *context, const struct keydir_entry *entry), void *context)
{
    return hashdir_scan(&keydir->dir, cursor, count, visit, context);
}

/* @entry if it is gone, else the first one behind it that is. */
static const struct keydir_entry *expired_from(const struct keydir *keydir,
                                               const struct keydir_entry *entry, struct moment now,
                                               struct keydir_cursor *cursor)
{
    if (entry == NULL || moment_passed(now, keydir_entry_expiry(entry))) return entry;
    if ((keydir_entry_expiry(entry) & EXPIRY_WALL) != 0) return NULL;
    entry = btree_seek_expiry(&keydir->by_expiry, EXPIRY_WALL, cursor);
    return entry != NULL && moment_passed(now, keydir_entry_expiry(entry)) ? entry : NULL;
}

const struct keydir_entry *keydir_expired(const struct keydir *keydir, struct moment now,
                                          struct keydir_cursor *cursor)
{
    return expired_from(keydir, btree_first(&keydir->by_expiry, cursor), now, cursor);
}

const struct keydir_entry *keydir_expired_next(const struct keydir *keydir, struct moment now,
                                               struct keydir_cursor *cursor)
{
    return expired_from(keydir, btree_next(cursor), now, cursor);
}

uint64_t keydir_expiry_first(const struct keydir *keydir, bool by_wall)
{
    struct keydir_cursor cursor;
    const struct btree *tree = &keydir->by_expiry;
    const struct keydir_entry *entry = by_wall ? btree_seek_expiry(tree, EXPIRY_WALL, &cursor)
                                               : btree_first(tree, &cursor);
    const uint64_t expiry = entry != NULL ? keydir_entry_expiry(entry) : 0;
    return by_wall || (expiry & EXPIRY_WALL) == 0 ? expiry : 0;
}

uint64_t keydir_expiry_after(const struct keydir *keydir, uint64_t expiry)
{
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = btree_seek_expiry(&keydir->by_expiry, expiry + 1, &cursor);
    const uint64_t next = entry != NULL ? keydir_entry_expiry(entry) : 0;
    return ((next ^ expiry) & EXPIRY_WALL) == 0 ? next : 0;
}

uint64_t keydir_due(struct keydir *keydir, struct moment now)
{
    return due_count(&keydir->due, &keydir->by_expiry, &keydir->by_key, keydir->reserved.count,
                     now);
}

const struct keydir_entry *keydir_random(const struct keydir *keydir, uint64_t random)
{
    struct keydir_cursor cursor;
    struct prng prng = prng_seed(random);
    if (keydir_count(keydir) == 0) return NULL;
    return keydir_at(keydir, prng_below(&prng, keydir_count(keydir)), &cursor);
}

const struct keydir_entry *keydir_expiring_at(const struct keydir *keydir, uint64_t rank)
{
    struct keydir_cursor cursor;
    return btree_at(&keydir->by_expiry, rank, &cursor);
}
