/* keydir_defrag.c - active defragmentation. A freed slot serves only entries of the same size in the same keydir, so
 * scattered deletes would otherwise free no memory for other keys. */
#include "storage/base/check.h"
#include "storage/index/keydir_inner.h"

/* Returns the hash table slot that refers to @ref, or NULL if @ref is a further bucket and not an entry. */
static uint32_t *slot_of(struct keydir *keydir, uint32_t ref, uint32_t size)
{
    const void *memory = slab_at(&keydir->slab, ref);
    const struct slice key = keydir_entry_key(memory);
    if ((uint64_t)(key.data - (const uint8_t *)memory) + key.size > size) return NULL;
    uint32_t *slot = hashdir_find(&keydir->dir, hashdir_hash(&keydir->dir, key), key);
    return slot != NULL && *slot == ref ? slot : NULL;
}

static void relocate(struct keydir *keydir, uint32_t from, uint32_t size)
{
    struct slab *slab = &keydir->slab;
    uint32_t *slot = slot_of(keydir, from, size);
    const uint32_t to = slab_alloc(slab, size);
    const struct keydir_entry *entry = memcpy(slab_at(slab, to), slab_at(slab, from), size);
    if (slot == NULL) {
        CHECK(size == sizeof(struct hashdir_further));
        hashdir_replace_further(&keydir->dir, from, to);
    } else {
        *slot = to;
        keydir->move_count++;
        if (keydir->bulk == NULL) btree_replace(&keydir->by_key, from, to);
        if (keydir->bulk == NULL && entry->has_expiry) btree_replace(&keydir->by_expiry, from, to);
    }
    slab_free(slab, from, size);
}

bool keydir_defrag(struct keydir *keydir, uint32_t *cursor)
{
    uint32_t refs[SLAB_DRAIN_REFS_MAX];
    uint32_t size = 0;
    if (keydir->slab.draining == NULL) {
        if (keydir->bulk == NULL && hashdir_defrag(&keydir->dir)) return true;
        if (*cursor >= keydir->slab.base_count) return false;
        slab_drain(&keydir->slab, (*cursor)++);
        return true;
    }
    const uint32_t count = slab_drain_next(&keydir->slab, refs, &size);
    for (uint32_t i = 0; i < count; i++) relocate(keydir, refs[i], size);
    return true;
}

uint64_t keydir_move_count(const struct keydir *keydir)
{
    return keydir->move_count;
}
