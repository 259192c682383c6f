#include "storage/keyset.h"

#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define MARK UINT64_C(1)
#define DELETED UINT64_C(2)
#define FLAGS (MARK | DELETED)

static uint64_t hash_of(uint16_t space, struct slice key)
{
    const uint64_t hash = hash64_seeded(key.data, key.size, space) & ~FLAGS;
    return hash != 0 ? hash : FLAGS + 1;
}

static uint32_t part_of(uint64_t hash)
{
    return (uint32_t)(hash >> 56) % KEYSET_PARTS;
}

/* The slot of @hash, or the free one where it would be. */
static uint64_t *slot_of(const struct keyset_part *part, uint64_t hash)
{
    uint64_t at = (hash >> 2) & (part->capacity - 1);
    while (part->slots[at] != 0 && (part->slots[at] & ~FLAGS) != hash) {
        at = (at + 1) & (part->capacity - 1);
    }
    return &part->slots[at];
}

/* NULL: the key is not in the set. */
static uint64_t *find(const struct keyset *set, uint16_t space, struct slice key)
{
    const uint64_t hash = hash_of(space, key);
    const struct keyset_part *part = &set->parts[part_of(hash)];
    if (part->count == 0) return NULL;
    uint64_t *slot = slot_of(part, hash);
    return *slot != 0 ? slot : NULL;
}

void keyset_close(struct keyset *set)
{
    for (uint32_t i = 0; i < KEYSET_PARTS; i++) mem_free(set->parts[i].slots);
    *set = (struct keyset){0};
}

static void grow(struct keyset_part *part)
{
    const struct keyset_part before = *part;
    part->capacity = before.capacity > 0 ? before.capacity * 2 : 8;
    part->slots = mem_zero(part->capacity * sizeof *part->slots);
    for (uint64_t i = 0; i < before.capacity; i++) {
        if (before.slots[i] != 0) *slot_of(part, before.slots[i] & ~FLAGS) = before.slots[i];
    }
    mem_free(before.slots);
}

void keyset_add(struct keyset *set, uint16_t space, struct slice key)
{
    const uint64_t hash = hash_of(space, key);
    struct keyset_part *part = &set->parts[part_of(hash)];
    /* Between half and three quarters full, so that not all grow at the same time. */
    if (part->count * 4 * KEYSET_PARTS >= part->capacity * (2 * KEYSET_PARTS + part_of(hash)))
        grow(part);
    uint64_t *slot = slot_of(part, hash);
    if (*slot != 0) return;
    *slot = hash;
    part->count++;
    set->count++;
}

bool keyset_has(const struct keyset *set, uint16_t space, struct slice key)
{
    return find(set, space, key) != NULL;
}

void keyset_mark(struct keyset *set, uint16_t space, struct slice key)
{
    uint64_t *slot = find(set, space, key);
    if (slot != NULL) *slot = (*slot | MARK) & ~DELETED;
}

bool keyset_marked(const struct keyset *set, uint16_t space, struct slice key)
{
    const uint64_t *slot = find(set, space, key);
    return slot != NULL && (*slot & MARK) != 0;
}

bool keyset_note_delete(struct keyset *set, uint16_t space, struct slice key)
{
    uint64_t *slot = find(set, space, key);
    if (slot == NULL) return false;
    const bool was_deleted = (*slot & DELETED) != 0;
    *slot |= DELETED;
    return was_deleted;
}
