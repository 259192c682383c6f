#include "storage/index/spaces.h"

#include "storage/base/check.h"
#include "storage/base/limits.h"

#define MEMORY_STEP (2u * MIB) /* Slabs grow in steps of up to half of this (slab.h). */

STATIC_CHECK(SPACE_COUNT == 32, "a mask has a bit for each space");

void spaces_init(struct spaces *spaces, uint64_t hash_seed)
{
    *spaces = (struct spaces){.hash_seed = hash_seed};
    (void)spaces_make(spaces, RESERVED_SPACE);
}

void spaces_close(struct spaces *spaces)
{
    SPACES_EACH(space, spaces->made) keydir_destroy(spaces->keydirs[space]);
    *spaces = (struct spaces){0};
}

COLD struct keydir *spaces_make(struct spaces *spaces, uint16_t space)
{
    CHECK(spaces->keydirs[space] == NULL);
    spaces->keydirs[space] = keydir_create(spaces->hash_seed);
    spaces->made |= 1u << space;
    if (spaces->is_loading) keydir_bulk_begin(spaces->keydirs[space], 0);
    return spaces->keydirs[space];
}

void spaces_bulk_begin(struct spaces *spaces, uint64_t expected)
{
    SPACES_EACH(space, spaces->made) keydir_bulk_begin(spaces->keydirs[space], expected);
    spaces->is_loading = true;
}

void spaces_bulk_end(struct spaces *spaces)
{
    SPACES_EACH(space, spaces->made) keydir_bulk_end(spaces->keydirs[space]);
    spaces->is_loading = false;
}

const struct keydir_entry *spaces_find(const struct spaces *spaces, uint16_t space,
                                       struct slice key)
{
    return spaces->keydirs[space] != NULL ? keydir_find(spaces->keydirs[space], key) : NULL;
}

void spaces_warm(struct spaces *spaces, struct hint_entry *entries, uint32_t count, bool will_apply)
{
    CHECK(count <= KEYDIR_WARM_MAX);
    uint32_t wanted = count > 0 ? 1u << entries[0].space : 0;
    for (uint32_t done = 0; done != wanted;) {
        struct slice keys[KEYDIR_WARM_MAX];
        uint64_t hashes[KEYDIR_WARM_MAX];
        bool will_exist[KEYDIR_WARM_MAX];
        uint32_t key_count = 0;
        const uint16_t space = spaces_from(wanted & ~done, 0);
        for (uint32_t i = 0; i < count; i++) {
            if (entries[i].space == space) {
                will_exist[key_count] = entries[i].kind != EFFECT_DELETE;
                keys[key_count++] = entries[i].key;
            } else {
                wanted |= 1u << entries[i].space;
            }
        }
        keydir_warm(spaces_keydir(spaces, space), keys, will_apply ? will_exist : NULL, key_count,
                    hashes);
        for (uint32_t i = 0, k = 0; k < key_count; i++) {
            if (entries[i].space == space) entries[i].hash = hashes[k++];
        }
        done |= 1u << space;
    }
}

COLD void spaces_flush(struct spaces *spaces, uint32_t database)
{
    const uint32_t both = 1u << space_of_keys(database) | 1u << space_of_elements(database);
    SPACES_EACH(space, spaces->made & both) keydir_clear(spaces->keydirs[space]);
}

NOINLINE bool spaces_bury(struct spaces *spaces, uint32_t steps)
{
    SPACES_EACH(space, spaces->made) {
        if (!keydir_bury(spaces->keydirs[space], 0)) continue;
        if (keydir_bury(spaces->keydirs[space], steps)) return true;
        steps = 0;
    }
    return false;
}

/* ---- statistics ------------------------------------------------------------------------------ */

static uint64_t sum_of(const struct spaces *spaces, uint32_t mask,
                       uint64_t (*metric)(const struct keydir *))
{
    uint64_t sum = 0;
    SPACES_EACH(space, mask) sum += metric(spaces->keydirs[space]);
    return sum;
}

uint64_t spaces_sum(const struct spaces *spaces, uint64_t (*metric)(const struct keydir *))
{
    return sum_of(spaces, spaces->made, metric);
}

uint64_t spaces_sum_keys(const struct spaces *spaces, uint64_t (*metric)(const struct keydir *))
{
    return sum_of(spaces, spaces->made & SPACES_OF_KEYS, metric);
}

bool spaces_have_expiry(const struct spaces *spaces)
{
    for (uint32_t rest = spaces->made; rest != 0; rest &= rest - 1) {
        if (keydir_expiring(spaces->keydirs[__builtin_ctz(rest)]) > 0) return true;
    }
    return false;
}

uint64_t spaces_key_count(struct spaces *spaces, struct moment now)
{
    uint64_t count = spaces_sum_keys(spaces, keydir_visible);
    SPACES_EACH(space, spaces->made & SPACES_OF_KEYS)
        count -= keydir_due(spaces->keydirs[space], now);
    return count;
}

NOINLINE void spaces_measure(const struct spaces *spaces, struct spaces_memory *memory)
{
    struct spaces_memory sum = {0};
    uint64_t beyond_step = 0;
    SPACES_EACH(space, spaces->made) {
        const struct keydir *keydir = spaces->keydirs[space];
        const uint64_t size = keydir_memory(keydir);
        if (keydir_full(keydir)) sum.load = UINT64_MAX;
        sum.used_size += keydir_used(keydir);
        sum.allocated_size += size;
        if (size > MEMORY_STEP) beyond_step += size - MEMORY_STEP;
    }
    if (sum.load == 0)
        sum.load = sum.used_size > beyond_step / 3 * 2 ? sum.used_size : beyond_step / 3 * 2;
    *memory = sum;
}

/* ---- state hash ------------------------------------------------------------------------------ */

static uint64_t factor_of(uint16_t space)
{
    return 1 + space * UINT64_C(0x3C6EF372FE94F82A);
}

uint64_t spaces_hash(const struct spaces *spaces)
{
    uint64_t hash = 0;
    SPACES_EACH(space, spaces->made) hash += factor_of(space) * keydir_hash(spaces->keydirs[space]);
    return hash;
}

void spaces_rehash_begin(struct spaces *spaces)
{
    spaces->rehash_left = spaces->made;
    spaces->rehash_error = 0;
    SPACES_EACH(space, spaces->made) keydir_rehash_begin(spaces->keydirs[space]);
}

bool spaces_rehash(struct spaces *spaces, uint64_t count, uint64_t *hash)
{
    CHECK(spaces->rehash_left != 0);
    const uint16_t space = spaces_from(spaces->rehash_left, 0);
    uint64_t found = 0;
    if (!keydir_rehash(spaces->keydirs[space], count, &found)) return false;
    /* The space keeps changing while the next ones are rehashed; the difference does not. */
    spaces->rehash_error += factor_of(space) * (found - keydir_hash(spaces->keydirs[space]));
    spaces->rehash_left &= ~(1u << space);
    *hash = spaces_hash(spaces) + spaces->rehash_error;
    return spaces->rehash_left == 0;
}

void spaces_check(const struct spaces *spaces)
{
    SPACES_EACH(space, spaces->made) keydir_check(spaces->keydirs[space]);
}
