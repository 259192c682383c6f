#include "node/types/names.h"

#include "node/engine/shard.h"
#include "storage/base/hash.h"

#define SLOTS_PER_UNIT 32u     /* Slots cleared per work unit; also the initial table size. */
#define SLOTS_PER_MOVE_UNIT 4u /* Slots rehashed per work unit. */

struct name {
    uint32_t hash;
    uint32_t size;
    uint8_t bytes[];
};

static uint32_t hash_of(const struct names *names, struct slice bytes)
{
    task_work(names->eval, 1 + bytes.size / KIB);
    return (uint32_t)hash64_seeded(bytes.data, bytes.size, names->seed);
}

/* Returns the slot that holds @bytes, or the empty slot for inserting them. */
static const struct name **slot_of(const struct names *names, uint32_t hash, struct slice bytes)
{
    for (uint64_t at = hash;; at++) {
        const struct name **slot = &names->slots[at & (names->slot_count - 1)];
        const struct name *name = *slot;
        if (name == NULL) return slot;
        if (name->hash == hash && slice_equal(slice_of(name->bytes, name->size), bytes)) {
            return slot;
        }
    }
}

static void grow(struct names *names)
{
    const struct names old = *names;
    if (old.slot_count == 0) names->seed = shard_random(names->eval->shard);
    names->slot_count = old.slot_count > 0 ? 2 * old.slot_count : SLOTS_PER_UNIT;
    names->slots = task_alloc(names->eval, names->slot_count * sizeof *names->slots);
    for (uint64_t at = 0; at < names->slot_count; at += SLOTS_PER_UNIT) {
        task_work(names->eval, 1);
        memset(names->slots + at, 0, SLOTS_PER_UNIT * sizeof *names->slots);
    }
    for (uint64_t at = 0; at < old.slot_count; at++) {
        const struct name *name = old.slots[at];
        if (at % SLOTS_PER_MOVE_UNIT == 0) task_work(names->eval, 1);
        if (name == NULL) continue;
        *slot_of(names, name->hash, slice_of(name->bytes, name->size)) = name;
    }
}

bool names_add(struct names *names, struct slice bytes)
{
    if (2 * names->count == names->slot_count) grow(names);
    const uint32_t hash = hash_of(names, bytes);
    const struct name **slot = slot_of(names, hash, bytes);
    if (*slot != NULL) return false;
    struct name *name = task_alloc(names->eval, sizeof *name + bytes.size);
    *name = (struct name){.hash = hash, .size = (uint32_t)bytes.size};
    if (bytes.size > 0) memcpy(name->bytes, bytes.data, bytes.size);
    *slot = name;
    names->count++;
    return true;
}

bool names_have(const struct names *names, struct slice bytes)
{
    return names->count > 0 && *slot_of(names, hash_of(names, bytes), bytes) != NULL;
}
