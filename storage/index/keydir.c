#include "storage/index/keydir.h"

#include <stddef.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"
#include "storage/format/reserved.h"
#include "storage/index/btree.h"
#include "storage/index/due.h"
#include "storage/index/hashdir.h"
#include "storage/index/keydir_blocks.h"
#include "storage/index/keydir_entry.h"
#include "storage/index/keydir_inner.h"
#include "storage/index/keysort.h"
#include "storage/index/slab.h"

/* An update leaves at most this much of an allocation unused before it makes a smaller one. */
#define SLACK_MAX 4u
#define BURY_NODES 128u    /* of a tree in one step, */
#define BURY_SEGMENTS 16u  /* of the table, */
#define BURY_REGIONS 1u    /* and of the slab */
#define CLEAR_NOW_SIZE MIB /* So much memory is given back at once. */
#define ORDERS 2u          /* enum btree_order */
/* Entries from which on the table grows without reading them: to expect more brings nothing. */
#define EXPECTED_MAX (1u << 19)

/* What was cleared and is not given back yet. */
struct grave {
    struct hashdir dir;
    struct btree by_key;
    struct btree by_expiry;
    struct slab slab;
    struct btree_node *below; /* In the tree that is being freed: see btree_close_some. */
    struct grave *next;
};

/* What a bulk load needs for its end: the entries in the order of each tree, in some lists, and the leaves of both
 * trees, in some shares. */
struct bulk {
    struct keysort_list lists[ORDERS][KEYSORT_LISTS_MAX];
    uint32_t list_count;
    struct btree leaves[ORDERS][KEYSORT_LISTS_MAX];
};

struct keydir *keydir_create(uint64_t hash_seed)
{
    struct keydir *keydir = mem_zero(sizeof *keydir);
    slab_init(&keydir->slab);
    hashdir_init(&keydir->dir, &keydir->slab, hash_seed);
    btree_init(&keydir->by_key, &keydir->slab, BTREE_BY_KEY);
    btree_init(&keydir->by_expiry, &keydir->slab, BTREE_BY_EXPIRY);
    return keydir;
}

static void close_all(struct keydir *keydir)
{
    hashdir_close(&keydir->dir);
    btree_close(&keydir->by_key);
    btree_close(&keydir->by_expiry);
    slab_close(&keydir->slab);
}

static void bulk_free(struct keydir *keydir)
{
    struct bulk *bulk = keydir->bulk;
    if (bulk == NULL) return;
    for (uint32_t i = 0; i < KEYSORT_LISTS_MAX; i++) {
        for (uint32_t order = 0; order < ORDERS; order++) mem_free(bulk->lists[order][i].refs);
    }
    mem_free(bulk);
    keydir->bulk = NULL;
}

static uint64_t own_memory(const struct keydir *keydir)
{
    return keydir->dir.memory + keydir->by_key.memory + keydir->by_expiry.memory +
           keydir->slab.memory;
}

static uint64_t grave_memory(const struct grave *grave)
{
    return sizeof *grave + grave->dir.memory + grave->by_key.memory + grave->by_expiry.memory +
           grave->slab.memory;
}

/* False: all of it is given back. */
static bool grave_step(struct grave *grave)
{
    if (hashdir_close_some(&grave->dir, BURY_SEGMENTS)) return true;
    if (btree_close_some(&grave->by_key, &grave->below, BURY_NODES)) return true;
    if (btree_close_some(&grave->by_expiry, &grave->below, BURY_NODES)) return true;
    return slab_close_some(&grave->slab, BURY_REGIONS);
}

NOINLINE bool keydir_bury(struct keydir *keydir, uint32_t steps)
{
    for (uint32_t i = 0; i < steps && keydir->graves != NULL; i++) {
        struct grave *grave = keydir->graves;
        if (grave_step(grave)) continue;
        keydir->graves = grave->next;
        mem_free(grave);
    }
    return keydir->graves != NULL;
}

void keydir_destroy(struct keydir *keydir)
{
    if (keydir == NULL) return;
    while (keydir_bury(keydir, UINT32_MAX)) {}
    close_all(keydir);
    bulk_free(keydir);
    mem_free(keydir);
}

NOINLINE void keydir_clear(struct keydir *keydir)
{
    keydir->hash = 0;
    keydir->data_size = keydir->removed_size = 0;
    keydir->rehash_sum = 0; /* Wherever its cursor stands, nothing is before it. */
    keydir->reserved = (struct keydir_reserved){0};
    keydir->due = (struct due){0};
    if (keydir->bulk != NULL) {
        /* Nobody is served meanwhile, and a log may have many of these. */
        close_all(keydir);
        hashdir_init(&keydir->dir, &keydir->slab, keydir->dir.seed);
        return;
    }
    if (own_memory(keydir) <= CLEAR_NOW_SIZE) {
        /* Neither may thousands in a row, of which each leaves little, gather what is to be given back. */
        close_all(keydir);
        hashdir_init(&keydir->dir, &keydir->slab, keydir->dir.seed);
        btree_init(&keydir->by_key, &keydir->slab, BTREE_BY_KEY);
        btree_init(&keydir->by_expiry, &keydir->slab, BTREE_BY_EXPIRY);
        return;
    }
    struct grave *grave = mem_alloc(sizeof *grave);
    *grave = (struct grave){.dir = keydir->dir,
                            .by_key = keydir->by_key,
                            .by_expiry = keydir->by_expiry,
                            .next = keydir->graves};
    slab_move(&grave->slab, &keydir->slab);
    grave->dir.slab = &grave->slab;
    grave->by_key.slab = &grave->slab;
    grave->by_expiry.slab = &grave->slab;
    keydir->graves = grave;
    hashdir_init(&keydir->dir, &keydir->slab, grave->dir.seed);
    btree_init(&keydir->by_key, &keydir->slab, BTREE_BY_KEY);
    btree_init(&keydir->by_expiry, &keydir->slab, BTREE_BY_EXPIRY);
}

uint64_t keydir_count(const struct keydir *keydir)
{
    return keydir->dir.count;
}

uint64_t keydir_visible(const struct keydir *keydir)
{
    return keydir->dir.count - keydir->reserved.count;
}

struct keydir_reserved keydir_reserved(const struct keydir *keydir)
{
    return keydir->reserved;
}

uint64_t keydir_data_size(const struct keydir *keydir)
{
    return keydir->data_size;
}

uint64_t keydir_removed_size(const struct keydir *keydir)
{
    return keydir->removed_size;
}

uint64_t keydir_memory(const struct keydir *keydir)
{
    uint64_t memory = sizeof *keydir + own_memory(keydir);
    for (const struct grave *grave = keydir->graves; grave != NULL; grave = grave->next) {
        memory += grave_memory(grave);
    }
    return memory;
}

uint64_t keydir_used(const struct keydir *keydir)
{
    return sizeof *keydir + keydir->dir.memory + keydir->by_key.memory + keydir->by_expiry.memory +
           keydir->slab.used;
}

bool keydir_full(const struct keydir *keydir)
{
    return slab_full(&keydir->slab);
}

uint64_t keydir_cost(const struct keydir *keydir, uint64_t key_size, uint64_t value_size,
                     bool has_expiry)
{
    const uint64_t count = keydir_count(keydir);
    const uint64_t tables = keydir->dir.memory + keydir->by_key.memory;
    const uint64_t expiring = keydir->by_expiry.count;
    const uint64_t tail_size = keydir_entry_tail_size(value_size, false);
    uint64_t cost = align_up(keydir_entry_size(key_size, tail_size, has_expiry), KEYDIR_ENTRY_UNIT);
    if (count > 0) cost += tables / count;
    if (has_expiry && expiring > 0) cost += keydir->by_expiry.memory / expiring;
    return cost;
}

uint64_t keydir_expiring(const struct keydir *keydir)
{
    return keydir->by_expiry.count;
}

FLATTEN NOINLINE const struct keydir_entry *keydir_find(const struct keydir *keydir,
                                                        struct slice key)
{
    const uint32_t *slot = hashdir_find(&keydir->dir, hashdir_hash(&keydir->dir, key), key);
    return slot != NULL ? slab_at(&keydir->slab, *slot) : NULL;
}

void keydir_guess(const struct keydir *keydir, const struct slice *keys, uint32_t count,
                  const struct keydir_entry **guesses)
{
    uint64_t hashes[KEYDIR_WARM_MAX];
    hashdir_warm(&keydir->dir, keys, count, guesses, hashes);
}

void keydir_warm(const struct keydir *keydir, const struct slice *keys, const bool *will_exist,
                 uint32_t count, uint64_t *hashes)
{
    const struct keydir_entry *guesses[KEYDIR_WARM_MAX];
    const struct btree *tree = &keydir->by_key;
    hashdir_warm(&keydir->dir, keys, count, guesses, hashes);
    if (will_exist == NULL || tree->count < BTREE_WARM_COUNT_MIN || tree->is_sequential) return;
    struct slice changed[KEYDIR_WARM_MAX];
    uint32_t changed_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (will_exist[i] == (guesses[i] == NULL)) changed[changed_count++] = keys[i];
    }
    if (changed_count > 1) btree_warm(tree, changed, changed_count);
}

static uint64_t put_size(uint64_t key_size, uint64_t value_size)
{
    return align_up(EFFECT_HEADER_SIZE + key_size + value_size, PLACE_UNIT);
}

uint64_t keydir_size_on_disk(const struct keydir_info *info)
{
    return put_size(info->key.size, info->value_size);
}

/* ---- state hash ------------------------------------------------------------------------------ */

/* A bijection in which every bit of @value changes about half of the result's. */
static inline uint64_t mix(uint64_t value)
{
    value = (value ^ value >> 32) * 0xD6E8FEB86659FD93u;
    value = (value ^ value >> 32) * 0xD6E8FEB86659FD93u;
    return value ^ value >> 32;
}

/* What @entry adds to the state hash. @key_hash: hash64 of its key. Changes are made all the time, so this is
 * a chain of bijections instead of one hash over all: entries that differ in one part never agree. */
static uint64_t digest(const struct keydir_entry *entry, uint64_t key_hash)
{
    const uint64_t flags = keydir_flags(entry->type, entry->is_packed);
    uint64_t sum = mix(key_hash ^ entry->revision);
    sum = mix(sum ^ keydir_entry_expiry(entry));
    sum = mix(sum ^ (flags << 32 | keydir_entry_value_size(entry)));
    if (!keydir_entry_inline(entry)) return sum;
    const struct slice key = keydir_entry_key(entry);
    return mix(sum ^ hash64(key.data + key.size, keydir_entry_value_size(entry)));
}

static uint64_t digest_key(struct slice key)
{
    return hash64(key.data, key.size);
}

/* After the entry at @hash of the table changed what it adds by @difference. */
static void digest_changed(struct keydir *keydir, uint64_t hash, uint64_t difference)
{
    keydir->hash += difference;
    if (keydir->is_rehashing && hash >> (64 - HASHDIR_CURSOR_BITS) < keydir->rehash_cursor) {
        keydir->rehash_sum += difference;
    }
}

uint64_t keydir_hash(const struct keydir *keydir)
{
    return keydir->hash;
}

void keydir_rehash_begin(struct keydir *keydir)
{
    keydir->is_rehashing = true;
    keydir->rehash_cursor = 0;
    keydir->rehash_sum = 0;
}

static void rehash_visit(void *context, const struct keydir_entry *entry)
{
    struct keydir *keydir = context;
    keydir->rehash_sum += digest(entry, digest_key(keydir_entry_key(entry)));
}

bool keydir_rehash(struct keydir *keydir, uint64_t count, uint64_t *hash)
{
    CHECK(keydir->is_rehashing);
    keydir->rehash_cursor = hashdir_scan(&keydir->dir, keydir->rehash_cursor, count, rehash_visit,
                                         keydir);
    if (keydir->rehash_cursor != 0) return false;
    keydir->is_rehashing = false;
    *hash = keydir->rehash_sum;
    return true;
}

/* ---- change ---------------------------------------------------------------------------------- */

/* What an entry is to hold. The slices may borrow from the very entry that is overwritten. */
struct content {
    struct slice key;
    struct slice value; /* data is not read when it is not inline. */
    uint8_t type;
    bool is_packed;
    uint64_t revision;
    uint64_t expiry_ms;
    struct place place;
};

static uint64_t content_tail_size(const struct content *content)
{
    return keydir_entry_tail_size(content->value.size, content->is_packed);
}

static uint64_t content_units(const struct content *content)
{
    const uint64_t size = keydir_entry_size(content->key.size, content_tail_size(content),
                                            content->expiry_ms > 0);
    return align_up(size, KEYDIR_ENTRY_UNIT) / KEYDIR_ENTRY_UNIT;
}

/* The part of @content whose size is always the same. */
static void entry_fix(struct keydir_entry *entry, const struct content *content)
{
    entry->revision = content->revision;
    entry->file = content->place.file;
    entry->offset = (content->place.offset / PLACE_UNIT) & 0x1FFFFFFFu;
    entry->is_packed = content->is_packed;
    entry->short_size = (content->value.size < KEYDIR_LARGE_VALUE ? content->value.size
                                                                  : KEYDIR_LARGE_VALUE) &
                        KEYDIR_LARGE_VALUE;
    entry->type = KEY_TYPE_STORED(content->type) & 7u;
}

static void entry_fill(struct keydir_entry *entry, uint64_t units, const struct content *content)
{
    uint8_t tail[VALUE_INLINE_MAX];
    const uint64_t tail_size = content_tail_size(content);
    if (content->value.size >= KEYDIR_LARGE_VALUE) {
        put_u32(tail, (uint32_t)content->value.size);
    } else if (tail_size > 0) {
        memcpy(tail, content->value.data, tail_size);
    }
    entry_fix(entry, content);
    entry->has_expiry = content->expiry_ms > 0;
    entry->slack = (units - content_units(content)) & 7u;
    entry->access = 0;
    /* The key first: the expiry may take the place where it stood so far. */
    uint8_t *at = keydir_entry_set_key(entry, content->key);
    if (entry->has_expiry) put_u64(entry->bytes, content->expiry_ms);
    if (tail_size > 0) memcpy(at, tail, tail_size);
}

static uint32_t entry_create(struct keydir *keydir, const struct content *content)
{
    const uint64_t units = content_units(content);
    const uint32_t ref = slab_alloc(&keydir->slab, units * KEYDIR_ENTRY_UNIT);
    entry_fill(slab_at(&keydir->slab, ref), units, content);
    return ref;
}

static void entry_free(struct keydir *keydir, uint32_t ref)
{
    slab_free(&keydir->slab, ref, keydir_entry_capacity(slab_at(&keydir->slab, ref)));
}

/* The most frequent change: a longer value takes the place of another one. True: done, nothing had to move. */
static bool update_fixed(struct keydir_entry *entry, const struct content *content)
{
    if (content_tail_size(content) > 0) return false;
    if (keydir_entry_tail_size(entry->short_size, entry->is_packed) > 0) return false;
    if (keydir_entry_expiry(entry) != content->expiry_ms) return false;
    entry_fix(entry, content);
    return true;
}

/* Lets the entry in @slot hold @content, in another allocation if this one does not suit. */
static NOINLINE void update_all(struct keydir *keydir, uint32_t *slot,
                                const struct content *content)
{
    const uint32_t before = *slot;
    struct keydir_entry *entry = slab_at(&keydir->slab, before);
    const uint64_t old_units = keydir_entry_capacity(entry) / KEYDIR_ENTRY_UNIT;
    const uint64_t units = content_units(content);
    const uint64_t old_expiry = keydir_entry_expiry(entry);
    const bool same_expiry = old_expiry == content->expiry_ms;
    const bool is_ordered = keydir->bulk == NULL;
    if (!same_expiry) {
        due_changed(&keydir->due, content->key, old_expiry, -1);
        due_changed(&keydir->due, content->key, content->expiry_ms, 1);
    }
    if (is_ordered && old_expiry > 0 && !same_expiry) btree_remove(&keydir->by_expiry, before);
    if (units <= old_units && old_units - units <= SLACK_MAX) {
        entry_fill(entry, old_units, content);
    } else {
        *slot = entry_create(keydir, content);
        if (is_ordered) btree_replace(&keydir->by_key, before, *slot);
        if (is_ordered && old_expiry > 0 && same_expiry) {
            btree_replace(&keydir->by_expiry, before, *slot);
        }
    }
    if (is_ordered && content->expiry_ms > 0 && !same_expiry) {
        btree_insert(&keydir->by_expiry, *slot);
    }
    if (*slot != before) entry_free(keydir, before);
}

/* @entry is that of @slot. Returns where it is afterwards. */
static struct keydir_entry *update(struct keydir *keydir, uint64_t hash, uint32_t *slot,
                                   struct keydir_entry *entry, struct content *content)
{
    content->key = keydir_entry_key(entry); /* The same bytes, and surely ours. */
    const uint64_t key_hash = digest_key(content->key);
    const uint64_t old_digest = digest(entry, key_hash);
    if (!update_fixed(entry, content)) {
        const struct content copy = *content; /* The other way keeps it in registers. */
        update_all(keydir, slot, &copy);
        entry = slab_at(&keydir->slab, *slot);
    }
    digest_changed(keydir, hash, digest(entry, key_hash) - old_digest);
    return entry;
}

static void tell_dead(struct keydir_dead *dead, const struct keydir_entry *entry)
{
    if (dead == NULL) return;
    *dead = (struct keydir_dead){
        .file = entry->file,
        .offset = entry->offset * PLACE_UNIT,
        .size = (uint32_t)put_size(keydir_entry_key(entry).size, keydir_entry_value_size(entry)),
        .revision = entry->revision,
    };
}

/* An entry of the server's own comes (1) or goes (-1). */
static void count_reserved(struct keydir *keydir, const struct keydir_entry *entry, int sign)
{
    const bool is_new = sign > 0;
    keydir->reserved.count += is_new ? 1 : UINT64_MAX;
    if (reserved_is_pin(keydir_entry_key(entry)))
        keydir->reserved.pin_count += is_new ? 1 : UINT64_MAX;
    keydir->reserved.size += is_new ? keydir_entry_value_size(entry)
                                    : 0 - (uint64_t)keydir_entry_value_size(entry);
}

/* Call with a @sign of -1 before @entry is changed or removed, and with 1 after it is changed or added. */
static NOINLINE void count_removed(struct keydir *keydir, const struct keydir_entry *entry,
                                   int sign)
{
    struct keyed_block_key copy;
    const uint64_t size = keydir_blocks_removed_size(
        keydir, keydir_blocks_block_key(keydir_entry_key(entry), &copy));
    keydir->removed_size += sign > 0 ? size : 0 - size;
}

static FLATTEN NOINLINE void insert(struct keydir *keydir, uint64_t hash,
                                    const struct content *content)
{
    const struct slice key = content->key;
    const uint32_t ref = entry_create(keydir, content);
    hashdir_insert(&keydir->dir, hash, ref);
    digest_changed(keydir, hash, digest(slab_at(&keydir->slab, ref), digest_key(key)));
    if (reserved_key(key)) {
        count_reserved(keydir, slab_at(&keydir->slab, ref), 1);
    } else {
        keydir->data_size += key.size + content->value.size;
    }
    if (keydir_blocks_may_pair(key)) count_removed(keydir, slab_at(&keydir->slab, ref), 1);
    due_changed(&keydir->due, key, content->expiry_ms, 1);
    if (keydir->bulk != NULL) return;
    btree_insert(&keydir->by_key, ref);
    if (content->expiry_ms > 0) btree_insert(&keydir->by_expiry, ref);
}

void keydir_put_hashed(struct keydir *keydir, uint64_t hash, struct slice key, struct slice value,
                       uint32_t flags, uint64_t revision, uint64_t expiry_ms, struct place place,
                       struct keydir_dead *dead)
{
    CHECK(key.size > 0);
    CHECK(key.size <= KEY_SIZE_MAX);
    CHECK(value.size <= VALUE_SIZE_MAX);
    CHECK(place.offset % PLACE_UNIT == 0);
    CHECK((flags & ~KEYDIR_FLAGS) == 0);
    struct content content = {.key = key,
                              .value = value,
                              .type = (uint8_t)(flags >> KEYDIR_TYPE_SHIFT),
                              .is_packed = (flags & KEYDIR_PACKED) != 0,
                              .revision = revision,
                              .expiry_ms = expiry_ms,
                              .place = place};
    if (dead != NULL) *dead = (struct keydir_dead){0};
    if (hash == 0) hash = hashdir_hash(&keydir->dir, key);
    uint32_t *slot = hashdir_find(&keydir->dir, hash, key);
    if (slot == NULL) {
        const struct content copy = content; /* The other way keeps it in registers. */
        insert(keydir, hash, &copy);
        return;
    }
    struct keydir_entry *entry = slab_at(&keydir->slab, *slot);
    tell_dead(dead, entry);
    const bool is_reserved = reserved_key(key); /* It may borrow from the entry. */
    if (is_reserved) count_reserved(keydir, entry, -1);
    if (!is_reserved) keydir->data_size += value.size - keydir_entry_value_size(entry);
    const bool may_pair = keydir_blocks_may_pair(key);
    if (may_pair) count_removed(keydir, entry, -1);
    entry = update(keydir, hash, slot, entry, &content);
    if (may_pair) count_removed(keydir, entry, 1);
    if (is_reserved) count_reserved(keydir, entry, 1);
}

void keydir_put(struct keydir *keydir, struct slice key, struct slice value, uint32_t flags,
                uint64_t revision, uint64_t expiry_ms, struct place place, struct keydir_dead *dead)
{
    keydir_put_hashed(keydir, 0, key, value, flags, revision, expiry_ms, place, dead);
}

NOINLINE bool keydir_expire(struct keydir *keydir, struct slice key, uint64_t revision,
                            uint64_t expiry_ms)
{
    const uint64_t hash = hashdir_hash(&keydir->dir, key);
    uint32_t *slot = hashdir_find(&keydir->dir, hash, key);
    if (slot == NULL) return false;
    struct keydir_entry *entry = slab_at(&keydir->slab, *slot);
    const struct keydir_info info = keydir_info(entry);
    struct content content = {.value = slice_of(info.inline_value.data, info.value_size),
                              .type = info.type,
                              .is_packed = info.is_packed,
                              .key = info.key,
                              .revision = revision,
                              .expiry_ms = expiry_ms,
                              .place = info.place};
    (void)update(keydir, hash, slot, entry, &content);
    return true;
}

bool keydir_remove(struct keydir *keydir, struct slice key, struct keydir_dead *dead)
{
    return keydir_remove_hashed(keydir, 0, key, dead);
}

FLATTEN NOINLINE bool keydir_remove_hashed(struct keydir *keydir, uint64_t hash, struct slice key,
                                           struct keydir_dead *dead)
{
    if (hash == 0) hash = hashdir_hash(&keydir->dir, key);
    uint32_t *slot = hashdir_find(&keydir->dir, hash, key);
    if (dead != NULL) *dead = (struct keydir_dead){0};
    if (slot == NULL) return false;
    const uint32_t ref = *slot;
    const struct keydir_entry *entry = slab_at(&keydir->slab, ref);
    tell_dead(dead, entry);
    digest_changed(keydir, hash, 0 - digest(entry, digest_key(key)));
    if (reserved_key(key)) {
        count_reserved(keydir, entry, -1);
    } else {
        keydir->data_size -= key.size + keydir_entry_value_size(entry);
    }
    if (keydir_blocks_may_pair(key)) count_removed(keydir, entry, -1);
    due_changed(&keydir->due, key, keydir_entry_expiry(entry), -1);
    hashdir_remove(&keydir->dir, hash, slot);
    if (keydir->bulk == NULL) hashdir_trim(&keydir->dir);
    if (keydir->bulk == NULL) btree_remove(&keydir->by_key, ref);
    if (keydir->bulk == NULL && entry->has_expiry) btree_remove(&keydir->by_expiry, ref);
    entry_free(keydir, ref); /* The last step: @key may borrow from it. */
    return true;
}

bool keydir_move(struct keydir *keydir, struct slice key, struct place from, struct place to)
{
    CHECK(to.offset % PLACE_UNIT == 0);
    uint32_t *slot = hashdir_find(&keydir->dir, hashdir_hash(&keydir->dir, key), key);
    if (slot == NULL) return false;
    struct keydir_entry *entry = slab_at(&keydir->slab, *slot);
    const struct place place = keydir_info(entry).place;
    if (place.file != from.file || place.offset != from.offset) return false;
    entry->file = to.file;
    entry->offset = (to.offset / PLACE_UNIT) & 0x1FFFFFFFu;
    return true;
}

void keydir_bulk_begin(struct keydir *keydir, uint64_t expected)
{
    CHECK(keydir->bulk == NULL);
    keydir->bulk = mem_zero(sizeof *keydir->bulk);
    keydir->due = (struct due){0};
    btree_close(&keydir->by_key);
    btree_close(&keydir->by_expiry);
    if (expected > EXPECTED_MAX) expected = EXPECTED_MAX;
    if (expected > keydir_count(keydir)) hashdir_reserve(&keydir->dir, expected);
}

uint32_t keydir_partition(const struct keydir *keydir, struct slice key, uint32_t count)
{
    /* A mask stays with its block, for count_removed(). */
    struct keyed_block_key copy;
    if (keydir_blocks_may_pair(key)) key = keydir_blocks_block_key(key, &copy);
    /* The upper half of the hash is the place in the table, which is to be filled evenly. */
    return (uint32_t)(hashdir_hash(&keydir->dir, key) & UINT32_MAX) % count;
}

void keydir_bulk_sort(struct keydir *keydir)
{
    struct bulk *bulk = keydir->bulk;
    struct keysort_list *all = &bulk->lists[BTREE_BY_KEY][0];
    struct keysort_list *expiring = &bulk->lists[BTREE_BY_EXPIRY][0];
    CHECK(bulk->list_count == 0);
    bulk->list_count = 1;
    all->count = keydir_count(keydir);
    all->refs = mem_alloc((all->count + 1) * sizeof *all->refs);
    hashdir_list(&keydir->dir, all->refs);
    struct buf some = {0}; /* uint32_t */
    for (uint64_t i = 0; i < all->count; i++) {
        const struct keydir_entry *entry = slab_at(&keydir->slab, all->refs[i]);
        if (entry->has_expiry) buf_u32(&some, all->refs[i]);
    }
    expiring->refs = (uint32_t *)(void *)some.data;
    expiring->count = some.size / sizeof *expiring->refs;
    keysort_run(&keydir->slab, BTREE_BY_EXPIRY, expiring->refs, expiring->count);
    keysort_run(&keydir->slab, BTREE_BY_KEY, all->refs, all->count);
}

static void take_part(struct keydir *keydir, struct keydir *part)
{
    struct bulk *bulk = keydir->bulk;
    CHECK(part->dir.seed == keydir->dir.seed);
    CHECK(bulk->list_count < KEYSORT_LISTS_MAX);
    CHECK(part->bulk->list_count == 1);
    const struct slab_shift shift = slab_join(&keydir->slab, &part->slab);
    hashdir_join(&keydir->dir, &part->dir, &shift);
    for (uint32_t order = 0; order < ORDERS; order++) {
        struct keysort_list *list = &part->bulk->lists[order][0];
        for (uint64_t i = 0; i < list->count; i++) {
            list->refs[i] = slab_shifted(&shift, list->refs[i]);
        }
        bulk->lists[order][bulk->list_count] = *list;
        *list = (struct keysort_list){0};
    }
    bulk->list_count++;
    keydir->hash += part->hash;
    keydir->data_size += part->data_size;
    keydir->removed_size += part->removed_size;
    keydir->reserved.count += part->reserved.count;
    keydir->reserved.pin_count += part->reserved.pin_count;
    keydir->reserved.size += part->reserved.size;
    keydir_destroy(part);
}

void keydir_bulk_join(struct keydir *keydir, struct keydir *const *parts, uint32_t count)
{
    uint64_t total = keydir_count(keydir);
    CHECK(keydir->bulk->list_count == 1);
    for (uint32_t i = 0; i < count; i++) total += keydir_count(parts[i]);
    hashdir_reserve(&keydir->dir, total);
    for (uint32_t i = 0; i < count; i++) take_part(keydir, parts[i]);
}

void keydir_bulk_build(struct keydir *keydir, uint32_t share, uint32_t share_count)
{
    struct bulk *bulk = keydir->bulk;
    CHECK(share < share_count && share_count <= KEYSORT_LISTS_MAX);
    for (uint32_t order = 0; order < ORDERS; order++) {
        struct keysort_merge merge = {.slab = &keydir->slab, .order = order};
        struct btree *leaves = &bulk->leaves[order][share];
        uint32_t refs[BTREE_BUILD_SLOTS];
        const uint64_t count = keysort_merge_begin(&merge, bulk->lists[order], bulk->list_count,
                                                   share, share_count);
        const uint64_t nodes = (count + BTREE_BUILD_SLOTS - 1) / BTREE_BUILD_SLOTS;
        btree_init(leaves, &keydir->slab, order);
        for (uint64_t i = 0; i < nodes; i++) {
            const uint32_t size = (uint32_t)(count * (i + 1) / nodes - count * i / nodes);
            keysort_merge_some(&merge, refs, size);
            btree_leaf(leaves, refs, size);
        }
    }
}

void keydir_bulk_end(struct keydir *keydir)
{
    struct bulk *bulk = keydir->bulk;
    if (bulk->list_count == 0) {
        keydir_bulk_sort(keydir);
        keydir_bulk_build(keydir, 0, 1);
    }
    btree_crown(&keydir->by_key, bulk->leaves[BTREE_BY_KEY], KEYSORT_LISTS_MAX);
    btree_crown(&keydir->by_expiry, bulk->leaves[BTREE_BY_EXPIRY], KEYSORT_LISTS_MAX);
    CHECK(keydir->by_key.count == keydir_count(keydir));
    bulk_free(keydir);
}

/* ---- check ----------------------------------------------------------------------------------- */

void keydir_check(const struct keydir *keydir)
{
    struct keydir_cursor cursor;
    uint64_t expiring = 0;
    uint64_t size = 0;
    uint64_t hash = 0;
    uint64_t data_size = 0;
    uint64_t removed_size = 0;
    struct keydir_reserved reserved = {0};
    hashdir_check(&keydir->dir);
    btree_check(&keydir->by_key);
    btree_check(&keydir->by_expiry);
    slab_check(&keydir->slab);
    CHECK(keydir->by_key.count == keydir->dir.count);
    for (const struct keydir_entry *entry = btree_first(&keydir->by_key, &cursor); entry != NULL;
         entry = btree_next(&cursor)) {
        CHECK(keydir_find(keydir, keydir_entry_key(entry)) == entry);
        CHECK(entry->slack <= SLACK_MAX);
        if (entry->has_expiry) CHECK(keydir_entry_expiry(entry) > 0);
        expiring += entry->has_expiry;
        size += keydir_entry_capacity(entry);
        hash += digest(entry, digest_key(keydir_entry_key(entry)));
        if (!reserved_key(keydir_entry_key(entry)))
            data_size += keydir_entry_key(entry).size + keydir_entry_value_size(entry);
        removed_size += keydir_blocks_removed_size(keydir, keydir_entry_key(entry));
        reserved.count += reserved_key(keydir_entry_key(entry));
        reserved.pin_count += reserved_is_pin(keydir_entry_key(entry));
        reserved.size += reserved_key(keydir_entry_key(entry)) ? keydir_entry_value_size(entry) : 0;
    }
    CHECK(reserved.count == keydir->reserved.count);
    CHECK(reserved.pin_count == keydir->reserved.pin_count);
    CHECK(reserved.size == keydir->reserved.size);
    CHECK(data_size == keydir->data_size);
    CHECK(removed_size == keydir->removed_size);
    CHECK(hash == keydir->hash);
    CHECK(expiring == keydir->by_expiry.count);
    size += keydir->dir.further_count * sizeof(struct hashdir_further);
    CHECK(size == keydir->slab.used);
    for (const struct keydir_entry *entry = btree_first(&keydir->by_expiry, &cursor); entry != NULL;
         entry = btree_next(&cursor)) {
        CHECK(keydir_find(keydir, keydir_entry_key(entry)) == entry);
    }
}
