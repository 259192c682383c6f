#include "storage/index/hashdir.h"

#include <stddef.h>
#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/index/keydir_entry.h"

#define POSITIONS (1ull << 32)
#define TAGS (1u << 16)
#define CACHE_LINE 64u
#define SHRINK_MOVES 4u                       /* Buckets per removal. */
#define SCAN_SHIFT (HASHDIR_CURSOR_BITS - 32) /* from our positions to those of cursors */

STATIC_CHECK(sizeof(struct hashdir_bucket) == CACHE_LINE, "a bucket is a cache line");
STATIC_CHECK(sizeof(struct hashdir_further) == CACHE_LINE / 2, "a further one is half of it");

/* ---- tables ---------------------------------------------------------------------------------- */

static inline uint64_t bucket_of(const struct hashdir_table *table, uint64_t position)
{
    return position * table->bucket_count >> 32;
}
/* The first position of bucket @index; POSITIONS for the one behind the last. */
static inline uint64_t bucket_start(const struct hashdir_table *table, uint64_t index)
{
    return ((index << 32) + table->bucket_count - 1) / table->bucket_count;
}
static inline struct hashdir_bucket *bucket_at(const struct hashdir_table *table, uint64_t index)
{
    return table->segments[index / HASHDIR_SEGMENT_BUCKETS].buckets +
           index % HASHDIR_SEGMENT_BUCKETS;
}

/* The table and bucket where @position belongs now. */
static inline struct hashdir_bucket *locate(const struct hashdir *dir, uint64_t position)
{
    if (dir->old.segments != NULL) {
        const uint64_t index = bucket_of(&dir->old, position);
        if (index >= dir->old_moved) return bucket_at(&dir->old, index);
    }
    return bucket_at(&dir->table, bucket_of(&dir->table, position));
}

static uint64_t table_segments(const struct hashdir_table *table)
{
    return (table->bucket_count + HASHDIR_SEGMENT_BUCKETS - 1) / HASHDIR_SEGMENT_BUCKETS;
}
static uint64_t segment_size(const struct hashdir_table *table, uint64_t index)
{
    const uint64_t rest = table->bucket_count - index * HASHDIR_SEGMENT_BUCKETS;
    const uint64_t count = rest < HASHDIR_SEGMENT_BUCKETS ? rest : HASHDIR_SEGMENT_BUCKETS;
    return count * sizeof(struct hashdir_bucket) + CACHE_LINE;
}

/* Allocates segments until bucket @index is there. */
static void table_reach(struct hashdir *dir, struct hashdir_table *table, uint64_t index)
{
    CHECK(index < table->bucket_count);
    for (; table->segments_ready <= index / HASHDIR_SEGMENT_BUCKETS; table->segments_ready++) {
        struct hashdir_segment *segment = &table->segments[table->segments_ready];
        const uint64_t size = segment_size(table, table->segments_ready);
        segment->memory = mem_zero(size);
        segment->buckets = (struct hashdir_bucket *)align_up((uintptr_t)segment->memory,
                                                             CACHE_LINE);
        dir->memory += size;
    }
}

/* Frees the segments that lie wholly before bucket @index. */
static void table_leave(struct hashdir *dir, struct hashdir_table *table, uint64_t index)
{
    const uint64_t end = index == table->bucket_count ? table_segments(table)
                                                      : index / HASHDIR_SEGMENT_BUCKETS;
    for (; table->segments_freed < end; table->segments_freed++) {
        if (table->segments_freed >= table->segments_ready) continue;
        mem_free(table->segments[table->segments_freed].memory);
        dir->memory -= segment_size(table, table->segments_freed);
    }
}

static struct hashdir_table table_open(struct hashdir *dir, uint64_t bucket_count)
{
    struct hashdir_table table = {.bucket_count = bucket_count};
    const uint64_t size = table_segments(&table) * sizeof(struct hashdir_segment);
    CHECK(bucket_count < POSITIONS);
    table.segments = mem_zero(size);
    dir->memory += size;
    return table;
}

static void close_table(struct hashdir *dir, struct hashdir_table *table)
{
    if (table->segments == NULL) return;
    table_leave(dir, table, table->bucket_count);
    dir->memory -= table_segments(table) * sizeof(struct hashdir_segment);
    mem_free(table->segments);
    *table = (struct hashdir_table){0};
}

/* ---- buckets --------------------------------------------------------------------------------- */

/* The slots of a bucket or of a further one. */
struct node {
    uint32_t *ref;
    uint16_t *tag;
    uint32_t *further;
    uint32_t count;
};

static inline struct node node_of(struct hashdir_bucket *bucket)
{
    return (struct node){.ref = bucket->ref,
                         .tag = bucket->tag,
                         .further = &bucket->further,
                         .count = HASHDIR_SLOTS};
}
/* False: there is none. */
static inline bool node_next(const struct hashdir *dir, struct node *node)
{
    if (*node->further == 0) return false;
    struct hashdir_further *further = slab_at(dir->slab, *node->further);
    *node = (struct node){.ref = further->ref,
                          .tag = further->tag,
                          .further = &further->further,
                          .count = HASHDIR_FURTHER_SLOTS};
    return true;
}

/* Bit i: slot i has this tag. Empty slots have the tag 0. */
static inline uint32_t slots_with(const struct hashdir_bucket *bucket, uint16_t tag)
{
#ifdef __SSE2__
    STATIC_CHECK(HASHDIR_SLOTS == 10, "the first eight tags and the last eight are all");
    const __m128i wanted = _mm_set1_epi16((short)tag);
    const __m128i first = _mm_cmpeq_epi16(_mm_loadu_si128((const void *)bucket->tag), wanted);
    const __m128i last = _mm_cmpeq_epi16(_mm_loadu_si128((const void *)(bucket->tag + 2)), wanted);
    const uint32_t both = (uint32_t)_mm_movemask_epi8(_mm_packs_epi16(first, last));
    return (both & 0xFFu) | (both >> 6 & 0x300u);
#else
    uint32_t slots = 0;
    for (uint32_t i = 0; i < HASHDIR_SLOTS; i++) slots |= (uint32_t)(bucket->tag[i] == tag) << i;
    return slots;
#endif
}

static inline void warm_further(const struct hashdir *dir, const struct hashdir_bucket *bucket)
{
    if (bucket->further != 0) __builtin_prefetch(slab_at(dir->slab, bucket->further));
}

static void further_free(struct hashdir *dir, uint32_t ref)
{
    slab_free(dir->slab, ref, sizeof(struct hashdir_further));
    dir->further_count--;
}

static NOINLINE void further_add(struct hashdir *dir, struct hashdir_bucket *bucket, uint32_t ref,
                                 uint16_t tag)
{
    struct node node = node_of(bucket);
    while (node_next(dir, &node)) continue;
    if (node.ref[node.count - 1] != 0) {
        const uint32_t further = slab_alloc(dir->slab, sizeof(struct hashdir_further));
        memset(slab_at(dir->slab, further), 0, sizeof(struct hashdir_further));
        dir->further_count++;
        *node.further = further;
        (void)node_next(dir, &node);
    }
    uint32_t at = 0;
    while (node.ref[at] != 0) at++;
    node.ref[at] = ref;
    node.tag[at] = tag;
}

static inline void bucket_add(struct hashdir *dir, struct hashdir_bucket *bucket, uint32_t ref,
                              uint16_t tag)
{
    if (bucket->ref[HASHDIR_SLOTS - 1] != 0) {
        further_add(dir, bucket, ref, tag);
        return;
    }
    uint32_t at = (uint32_t)__builtin_ctz(slots_with(bucket, 0));
    while (bucket->ref[at] != 0) at++; /* A slot in use may have the tag 0 too. */
    bucket->ref[at] = ref;
    bucket->tag[at] = tag;
}

/* Fills the hole at @slot with the last slot in use, and frees a further bucket left empty. */
static void bucket_drop(struct hashdir *dir, struct hashdir_bucket *bucket, const uint32_t *slot)
{
    uint32_t *hole_ref = NULL;
    uint16_t *hole_tag = NULL;
    uint32_t *link = NULL; /* To the last node. */
    struct node node = node_of(bucket);
    for (;;) {
        const uintptr_t i = ((uintptr_t)slot - (uintptr_t)node.ref) / sizeof *slot;
        if (i < node.count) {
            hole_ref = &node.ref[i];
            hole_tag = &node.tag[i];
        }
        uint32_t *next = node.further;
        if (!node_next(dir, &node)) break;
        link = next;
    }
    CHECK(hole_ref != NULL);
    CHECK(node.ref[0] != 0);
    uint32_t last = node.count - 1;
    while (node.ref[last] == 0) last--;
    *hole_ref = node.ref[last];
    *hole_tag = node.tag[last];
    node.ref[last] = 0;
    node.tag[last] = 0;
    if (last > 0 || link == NULL) return;
    further_free(dir, *link);
    *link = 0;
}

/* A walk over the slots in use of a bucket and those behind it. */
struct walk {
    struct node node;
    uint32_t at;
};
static struct walk walk_of(struct hashdir_bucket *bucket) /* Before the first slot. */
{
    return (struct walk){.node = node_of(bucket), .at = UINT32_MAX};
}
static bool walk_next(const struct hashdir *dir, struct walk *walk)
{
    walk->at++;
    if (walk->at == walk->node.count) {
        if (!node_next(dir, &walk->node)) return false;
        walk->at = 0;
    }
    return walk->node.ref[walk->at] != 0;
}
static const struct keydir_entry *walk_entry(const struct hashdir *dir, const struct walk *walk)
{
    return slab_at(dir->slab, walk->node.ref[walk->at]);
}

/* ---- growth ---------------------------------------------------------------------------------- */

uint64_t hashdir_hash(const struct hashdir *dir, struct slice key)
{
    return hash64_seeded(key.data, key.size, dir->seed);
}

/* The position of the entry where @walk stands, in the bucket of @table that begins at @start. */
static uint64_t walk_position(const struct hashdir *dir, const struct hashdir_table *table,
                              uint64_t start, const struct walk *walk)
{
    /* No bucket of so large a table spans more positions than there are tags. */
    if (table->bucket_count >= POSITIONS / TAGS) {
        return start + ((walk->node.tag[walk->at] - start) & (TAGS - 1));
    }
    return hashdir_hash(dir, keydir_entry_key(walk_entry(dir, walk))) >> 32;
}

static FLATTEN NOINLINE void move_bucket(struct hashdir *dir)
{
    const uint64_t start = bucket_start(&dir->old, dir->old_moved);
    const uint64_t end = bucket_start(&dir->old, dir->old_moved + 1);
    struct hashdir_bucket *bucket = bucket_at(&dir->old, dir->old_moved);
    if (end > start) table_reach(dir, &dir->table, bucket_of(&dir->table, end - 1));
    struct walk walk = walk_of(bucket);
    while (walk_next(dir, &walk)) {
        const uint64_t position = walk_position(dir, &dir->old, start, &walk);
        CHECK(position >= start);
        CHECK(position < end);
        bucket_add(dir, bucket_at(&dir->table, bucket_of(&dir->table, position)),
                   walk.node.ref[walk.at], walk.node.tag[walk.at]);
    }
    for (uint32_t ref = bucket->further; ref != 0;) {
        const struct hashdir_further *further = slab_at(dir->slab, ref);
        const uint32_t next = further->further;
        further_free(dir, ref);
        ref = next;
    }
    dir->old_moved++;
    table_leave(dir, &dir->old, dir->old_moved);
}

/* Prefetches what the next moves read: overflow buckets, and in a small table the entries too. */
static FLATTEN void warm_next_buckets(const struct hashdir *dir)
{
    if (dir->old_moved + 4 >= dir->old.bucket_count) return;
    warm_further(dir, bucket_at(&dir->old, dir->old_moved + 4));
    if (dir->old.bucket_count >= POSITIONS / TAGS) return; /* walk_position() reads no entry. */
    struct walk walk = walk_of(bucket_at(&dir->old, dir->old_moved + 1));
    while (walk_next(dir, &walk)) {
        const uintptr_t entry = (uintptr_t)walk_entry(dir, &walk);
        __builtin_prefetch((const void *)entry);
        __builtin_prefetch((const void *)(entry + CACHE_LINE));
    }
}

static void grow(struct hashdir *dir)
{
    if (dir->old.segments == NULL) {
        if (dir->count < dir->table.bucket_count * HASHDIR_LOAD_MAX) return;
        dir->old = dir->table;
        dir->old_moved = 0;
        dir->insertions = 0;
        dir->table = table_open(dir, dir->old.bucket_count + dir->old.bucket_count / 3);
    }
    /* Rehashing runs at the slowest rate that finishes before the next growth, so that an event loop iteration with
     * thousands of insertions stays short. */
    STATIC_CHECK(HASHDIR_MOVE_EVERY <= HASHDIR_LOAD_MAX / 3, "moving ends before the next growth");
    if (++dir->insertions % HASHDIR_MOVE_EVERY != 0) {
        warm_next_buckets(dir);
        return;
    }
    move_bucket(dir);
    if (dir->old_moved == dir->old.bucket_count) close_table(dir, &dir->old);
}

/* ---- use ------------------------------------------------------------------------------------- */

void hashdir_init(struct hashdir *dir, struct slab *slab, uint64_t seed)
{
    *dir = (struct hashdir){.slab = slab, .seed = seed};
    dir->table = table_open(dir, HASHDIR_BUCKETS_MIN);
    table_reach(dir, &dir->table, HASHDIR_BUCKETS_MIN - 1);
}

/* False: there was nothing to do. */
static bool close_table_some(struct hashdir *dir, struct hashdir_table *table, uint32_t count)
{
    if (table->segments == NULL) return false;
    const uint64_t next = (table->segments_freed + count) * HASHDIR_SEGMENT_BUCKETS;
    if (next < table->bucket_count && table->segments_freed + count < table->segments_ready) {
        table_leave(dir, table, next);
    } else {
        close_table(dir, table);
    }
    return true;
}

bool hashdir_close_some(struct hashdir *dir, uint32_t count)
{
    return close_table_some(dir, &dir->old, count) || close_table_some(dir, &dir->table, count);
}

void hashdir_close(struct hashdir *dir)
{
    close_table(dir, &dir->old);
    close_table(dir, &dir->table);
    CHECK(dir->memory == 0);
    *dir = (struct hashdir){.slab = dir->slab, .seed = dir->seed};
}

static inline bool holds(const struct hashdir *dir, uint32_t ref, struct slice key)
{
    if (ref == 0) return false;
    return slice_equal_short(keydir_entry_key(slab_at(dir->slab, ref)), key);
}

static NOINLINE uint32_t *find_further(const struct hashdir *dir, struct hashdir_bucket *bucket,
                                       uint16_t tag, struct slice key)
{
    for (struct node node = node_of(bucket); node_next(dir, &node);) {
        for (uint32_t i = 0; i < node.count; i++) {
            if (node.tag[i] == tag && holds(dir, node.ref[i], key)) return &node.ref[i];
        }
    }
    return NULL;
}

uint32_t *hashdir_find(const struct hashdir *dir, uint64_t hash, struct slice key)
{
    const uint16_t tag = (uint16_t)(hash >> 32);
    struct hashdir_bucket *bucket = locate(dir, hash >> 32);
    for (uint32_t slots = slots_with(bucket, tag); slots != 0; slots &= slots - 1) {
        uint32_t *slot = &bucket->ref[__builtin_ctz(slots)];
        if (holds(dir, *slot, key)) return slot;
    }
    return bucket->further != 0 ? find_further(dir, bucket, tag, key) : NULL;
}

void hashdir_replace_further(struct hashdir *dir, uint32_t from, uint32_t to)
{
    const struct hashdir_further *further = slab_at(dir->slab, from);
    const struct slice key = keydir_entry_key(slab_at(dir->slab, further->ref[0]));
    struct node node = node_of(locate(dir, hashdir_hash(dir, key) >> 32));
    while (*node.further != from) CHECK(node_next(dir, &node));
    *node.further = to;
}

/* The first reference with @tag, or 0. Two keys with one tag in a bucket are rare. */
static inline uint32_t guess(const struct hashdir *dir, struct hashdir_bucket *bucket, uint16_t tag)
{
    const uint32_t slots = slots_with(bucket, tag);
    if (slots != 0) return bucket->ref[__builtin_ctz(slots)];
    for (struct node node = node_of(bucket); node_next(dir, &node);) {
        for (uint32_t i = 0; i < node.count; i++) {
            if (node.tag[i] == tag) return node.ref[i];
        }
    }
    return 0;
}

FLATTEN NOINLINE void hashdir_warm(const struct hashdir *dir, const struct slice *keys,
                                   uint32_t count, const struct keydir_entry **guesses,
                                   uint64_t *hashes)
{
    struct hashdir_bucket *buckets[KEYDIR_WARM_MAX];
    CHECK(count <= KEYDIR_WARM_MAX);
    for (uint32_t i = 0; i < count; i++) {
        hashes[i] = hashdir_hash(dir, keys[i]);
        buckets[i] = locate(dir, hashes[i] >> 32);
    }
    /* All buckets first, then the entries they point at: in tight loops, so that they are on their way together. */
    for (uint32_t i = 0; i < count; i++) __builtin_prefetch(buckets[i]);
    for (uint32_t i = 0; i < count; i++) warm_further(dir, buckets[i]);
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t ref = guess(dir, buckets[i], (uint16_t)(hashes[i] >> 32));
        guesses[i] = ref != 0 ? slab_at(dir->slab, ref) : NULL;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (guesses[i] == NULL) continue;
        const uintptr_t begin = (uintptr_t)guesses[i];
        __builtin_prefetch(guesses[i]);
        /* Every other entry lies in two lines. */
        __builtin_prefetch((const void *)(begin + keydir_entry_size(keys[i].size, 0, false) - 1));
    }
}

NOINLINE void hashdir_insert(struct hashdir *dir, uint64_t hash, uint32_t ref)
{
    grow(dir);
    dir->count++;
    bucket_add(dir, locate(dir, hash >> 32), ref, (uint16_t)(hash >> 32));
}

/* Both tables are in the order of the hash, so this goes through memory from one end to the other. */
static void join_table(struct hashdir *dir, struct hashdir *from, struct hashdir_table *table,
                       uint64_t first, const struct slab_shift *shift)
{
    for (uint64_t i = first; i < table->bucket_count; i++) {
        if (i / HASHDIR_SEGMENT_BUCKETS >= table->segments_ready) break;
        struct hashdir_bucket *bucket = bucket_at(table, i);
        struct walk walk = walk_of(bucket);
        while (walk_next(from, &walk)) {
            const uint64_t position = walk_position(from, table, bucket_start(table, i), &walk);
            hashdir_insert(dir, position << 32, slab_shifted(shift, walk.node.ref[walk.at]));
        }
        for (uint32_t ref = bucket->further; ref != 0;) {
            const struct hashdir_further *further = slab_at(from->slab, ref);
            const uint32_t next = further->further;
            slab_free(dir->slab, slab_shifted(shift, ref), sizeof *further);
            ref = next;
        }
        table_leave(from, table, i);
    }
}

void hashdir_reserve(struct hashdir *dir, uint64_t count)
{
    const struct slab_shift none = {0};
    const uint64_t buckets = count / (HASHDIR_LOAD_MAX - 1);
    struct hashdir next = {.slab = dir->slab, .seed = dir->seed};
    next.table = table_open(&next, buckets > HASHDIR_BUCKETS_MIN ? buckets : HASHDIR_BUCKETS_MIN);
    table_reach(&next, &next.table, next.table.bucket_count - 1);
    hashdir_join(&next, dir, &none);
    *dir = next;
}

void hashdir_join(struct hashdir *dir, struct hashdir *from, const struct slab_shift *shift)
{
    if (from->old.segments != NULL) join_table(dir, from, &from->old, from->old_moved, shift);
    join_table(dir, from, &from->table, 0, shift);
    hashdir_close(from);
}

/* A rehash into a quarter of the buckets, which is complete before half of the entries are removed. */
static NOINLINE void shrink(struct hashdir *dir)
{
    if (dir->old.segments == NULL) {
        dir->old = dir->table;
        dir->table = table_open(dir, dir->old.bucket_count / 4);
        dir->old_moved = 0;
    }
    for (uint32_t i = 0; i < SHRINK_MOVES && dir->old.segments != NULL; i++) {
        move_bucket(dir);
        if (dir->old_moved == dir->old.bucket_count) close_table(dir, &dir->old);
    }
}

NOINLINE void hashdir_remove(struct hashdir *dir, uint64_t hash, const uint32_t *slot)
{
    CHECK(dir->count > 0);
    CHECK(*slot != 0);
    dir->count--;
    bucket_drop(dir, locate(dir, hash >> 32), slot);
}

static uint64_t larger_bucket_count(const struct hashdir *dir)
{
    return dir->old.bucket_count > dir->table.bucket_count ? dir->old.bucket_count
                                                           : dir->table.bucket_count;
}

void hashdir_trim(struct hashdir *dir)
{
    /* Moving the buckets of a smaller table would read its entries, and free little. */
    const uint64_t bucket_count = larger_bucket_count(dir);
    if (bucket_count >= POSITIONS / TAGS && dir->count < bucket_count) shrink(dir);
}

bool hashdir_defrag(struct hashdir *dir)
{
    for (uint32_t moved = 0; moved < HASHDIR_SEGMENT_BUCKETS; moved += SHRINK_MOVES) {
        const uint64_t bucket_count = larger_bucket_count(dir);
        if (bucket_count <= HASHDIR_SEGMENT_BUCKETS || dir->count >= bucket_count) return false;
        shrink(dir);
    }
    return true;
}

/* Entries lie anywhere in memory: a scan requests them some buckets ahead. */
static void warm_bucket(const struct hashdir *dir, const struct hashdir_table *table,
                        uint64_t index)
{
    if (index >= table->bucket_count || index / HASHDIR_SEGMENT_BUCKETS >= table->segments_ready)
        return;
    struct walk walk = walk_of(bucket_at(table, index));
    while (walk_next(dir, &walk)) __builtin_prefetch(walk_entry(dir, &walk));
}

uint64_t hashdir_scan(const struct hashdir *dir, uint64_t cursor, uint64_t count,
                      void (*visit)(void *context, const struct keydir_entry *entry), void *context)
{
    uint64_t position = cursor >> SCAN_SHIFT;
    uint64_t visited = 0;
    uint64_t passed = 0;
    if (cursor >> HASHDIR_CURSOR_BITS != 0) return 0; /* Not one of ours: behind every position. */
    /* Always whole buckets, so that a cursor given out is where a bucket of now begins or where
     * the moved part ends. In another table it may lie within a bucket: what is before it was
     * visited. */
    const uint64_t boundary = dir->old.segments != NULL ? bucket_start(&dir->old, dir->old_moved)
                                                        : 0;
    while (position < POSITIONS && (visited < count || visited == 0)) {
        if (passed >= HASHDIR_SCAN_BUCKETS && passed - HASHDIR_SCAN_BUCKETS >= count) break;
        passed++;
        const bool moved = dir->old.segments == NULL || position < boundary;
        const struct hashdir_table *table = moved ? &dir->table : &dir->old;
        const uint64_t index = bucket_of(table, position);
        const bool whole = bucket_start(table, index) << SCAN_SHIFT >= cursor;
        warm_bucket(dir, table, index + 2);
        struct walk walk = walk_of(bucket_at(table, index));
        while (walk_next(dir, &walk)) {
            const struct keydir_entry *entry = walk_entry(dir, &walk);
            const uint64_t shift = 64 - HASHDIR_CURSOR_BITS;
            if (!whole && hashdir_hash(dir, keydir_entry_key(entry)) >> shift < cursor) continue;
            visit(context, entry);
            visited++;
        }
        position = bucket_start(table, index + 1);
        if (moved && dir->old.segments != NULL && position > boundary) position = boundary;
    }
    return position < POSITIONS ? position << SCAN_SHIFT : 0;
}

static void mark_table(const struct hashdir *dir, const struct hashdir_table *table, uint64_t first,
                       uint64_t *marks)
{
    for (uint64_t i = first; i < table->bucket_count; i++) {
        if (i / HASHDIR_SEGMENT_BUCKETS >= table->segments_ready) break;
        struct walk walk = walk_of(bucket_at(table, i));
        while (walk_next(dir, &walk)) {
            const uint32_t rank = slab_rank(dir->slab, walk.node.ref[walk.at]);
            marks[rank / 64] |= 1ull << rank % 64;
        }
    }
}

void hashdir_list(const struct hashdir *dir, uint32_t *refs)
{
    /* A bit for each reference that there may be sorts them faster than comparing does. */
    const uint64_t words = slab_ranks(dir->slab) / 64 + 1;
    uint64_t *marks = mem_zero(words * sizeof *marks);
    if (dir->old.segments != NULL) mark_table(dir, &dir->old, dir->old_moved, marks);
    mark_table(dir, &dir->table, 0, marks);
    uint64_t count = 0;
    for (uint64_t i = 0; i < words; i++) {
        for (uint64_t rest = marks[i]; rest != 0; rest &= rest - 1) {
            const uint64_t rank = i * 64 + (uint64_t)__builtin_ctzll(rest);
            refs[count++] = slab_ref(dir->slab, (uint32_t)rank);
        }
    }
    CHECK(count == dir->count);
    mem_free(marks);
}

/* ---- check ----------------------------------------------------------------------------------- */

/* Verifies the buckets of @table from @first on up to position @end, which is where its part
 * ends. */
static uint64_t check_table(const struct hashdir *dir, const struct hashdir_table *table,
                            uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t i = first; i < table->bucket_count; i++) {
        if (i / HASHDIR_SEGMENT_BUCKETS >= table->segments_ready) break;
        struct walk walk = walk_of(bucket_at(table, i));
        while (walk_next(dir, &walk)) {
            const struct slice key = keydir_entry_key(walk_entry(dir, &walk));
            const uint64_t hash = hashdir_hash(dir, key);
            CHECK(bucket_of(table, hash >> 32) == i);
            CHECK(hash >> 32 < end);
            CHECK(walk_position(dir, table, bucket_start(table, i), &walk) == hash >> 32);
            CHECK(walk.node.tag[walk.at] == ((hash >> 32) & (TAGS - 1)));
            CHECK(hashdir_find(dir, hash, key) == &walk.node.ref[walk.at]);
            count++;
        }
        /* What is behind the last slot in use must be empty, and a further bucket is not. */
        if (*node_of(bucket_at(table, i)).further != 0) CHECK(walk.at > 0);
        for (uint32_t k = walk.at; k < walk.node.count; k++) CHECK(walk.node.ref[k] == 0);
        if (walk.at < walk.node.count) CHECK(*walk.node.further == 0);
    }
    return count;
}

void hashdir_check(const struct hashdir *dir)
{
    uint64_t count = 0;
    uint64_t end = POSITIONS;
    CHECK(dir->table.segments_freed == 0);
    if (dir->old.segments != NULL) {
        CHECK(dir->old_moved < dir->old.bucket_count);
        count += check_table(dir, &dir->old, dir->old_moved, POSITIONS);
        end = bucket_start(&dir->old, dir->old_moved);
    }
    count += check_table(dir, &dir->table, 0, end);
    CHECK(count == dir->count);
}
