#include "storage/value_cache.h"

#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem_cache.h"

#define UNIT_SIZE 4096u /* Of all allocations. */
#define EXTENT_SIZE_USUAL (256u * KIB)
#define EXTENT_SIZE_MAX (16u * MIB)
#define BUCKETS_MIN (UNIT_SIZE / sizeof(void *))
#define FREQUENCY_MAX 3u
#define STEP_SIZE (256u * KIB) /* Scanned in one step. */
#define SCAN_FACTOR 8u         /* Bytes that eviction may scan for each byte that is put. */
#define GHOSTS_MIN 1024u
#define GHOST_WAYS 4u
#define GHOST_SPACING 256u /* Bytes of the cache for each ghost. */
#define GHOST_TICKS 16u    /* Of the ghosts' clock, while misses add up to the limit. */

struct cached {
    struct hashtable_node link; /* Its hash is a bijection of the location. */
    uint64_t tag;
    uint32_t size;
    uint8_t kind; /* VALUE_CACHE_KINDS: it was removed. */
    uint8_t frequency;
    uint8_t write_count; /* Since the last hit. */
    uint8_t round;       /* Of its last report; 0: none. */
    uint8_t bytes[];
};

/* Its items follow. */
struct value_cache_extent {
    struct list link;
    uint64_t size;
    uint64_t begin, end; /* The offsets of the items that eviction has not passed. */
    bool is_single;      /* It has one large item, which is never copied. */
    bool is_cleared;
};

struct value_cache_ghost {
    uint16_t fingerprint; /* 0: unused */
    uint16_t clock;
};

/* This lock is taken before that of a cache. Nothing uses the heap while it holds either. */
static pthread_mutex_t caches_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list caches = {&caches, &caches};

static void lock(pthread_mutex_t *mutex)
{
    CHECK(pthread_mutex_lock(mutex) == 0);
}

static void unlock(pthread_mutex_t *mutex)
{
    CHECK(pthread_mutex_unlock(mutex) == 0);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void *allocate(struct value_cache *cache, uint64_t size)
{
    void *pointer = mem_cache_alloc(size);
    if (pointer != NULL) cache->size += size;
    return pointer;
}

static void release(struct value_cache *cache, void *pointer, uint64_t size)
{
    if (pointer != NULL) cache->size -= size;
    mem_cache_free(pointer, size);
}

/* ---- the hash table --------------------------------------------------------------------------- */

static uint64_t hash_of(uint64_t location)
{
    location *= UINT64_C(0x9E3779B97F4A7C15);
    location = (location ^ location >> 32) * UINT64_C(0xD6E8FEB86659FD93);
    return location ^ location >> 32;
}

static uint64_t hash_of_place(struct place place)
{
    return hash_of(value_cache_key_of(VALUE_CACHE_STORED, place).location);
}

static inline struct cached *find_hashed(const struct value_cache *cache, uint64_t hash,
                                         enum value_cache_kind kind, uint64_t tag)
{
    HASHTABLE_EACH(struct cached, item, &cache->items, hash, link) {
        if (item->kind == kind && (kind != VALUE_CACHE_RUN || item->tag == tag)) return item;
    }
    return NULL;
}

static inline struct cached *find(const struct value_cache *cache, struct value_cache_key key)
{
    return find_hashed(cache, hash_of(key.location), key.kind, key.tag);
}

static uint64_t table_size(const struct hashtable *table)
{
    return table->buckets != NULL ? (table->mask + 1) * sizeof(void *) : 0;
}

static bool resize_table(struct value_cache *cache, uint64_t size)
{
    struct hashtable *table = &cache->items;
    void *buckets = mem_cache_resize(table->buckets, table_size(table), size);
    if (buckets == NULL) return false;
    cache->size = cache->size - table_size(table) + size;
    table->buckets = buckets;
    table->mask = size / sizeof(void *) - 1;
    return true;
}

/* Each further item in a chain is a CPU cache miss, so there are two buckets per item. False: there is no table. */
static bool grow_table(struct value_cache *cache)
{
    struct hashtable *table = &cache->items;
    if (table->buckets == NULL) {
        void *buckets = allocate(cache, UNIT_SIZE);
        if (buckets == NULL) return false;
        *table = hashtable_of(buckets, BUCKETS_MIN);
    }
    for (uint32_t i = 0; i < 3 && table->used < 2 * table->count; i++) {
        /* hashtable_split() would take a larger array from the heap. */
        if (table->used > table->mask && (cache->size + table_size(table) > cache->size_max ||
                                          !resize_table(cache, 2 * table_size(table))))
            break;
        hashtable_split(table);
    }
    return true;
}

/* The inverse of hashtable_split(). */
static void shrink_table(struct value_cache *cache)
{
    struct hashtable *table = &cache->items;
    while (table->used > BUCKETS_MIN && table->used > 4 * table->count) {
        if (table->used == (table->mask + 1) / 2 && !resize_table(cache, table_size(table) / 2))
            return;
        struct hashtable_node *node = table->buckets[--table->used];
        while (node != NULL) {
            struct hashtable_node *next = node->next;
            hashtable_link(table, node, node->hash);
            node = next;
        }
    }
}

/* ---- extents ---------------------------------------------------------------------------------- */

static uint64_t footprint(uint64_t value_size)
{
    return align_up(sizeof(struct cached) + value_size, 8);
}

static struct cached *item_at(struct value_cache_extent *extent, uint64_t offset)
{
    return (void *)((uint8_t *)extent + offset);
}

static bool is_live(const struct cached *item)
{
    return item->kind != VALUE_CACHE_KINDS;
}

/* Extents grow with the cache, because the kernel limits the number of mappings. */
static uint64_t extent_size(const struct value_cache *cache)
{
    const uint64_t size = smaller(EXTENT_SIZE_USUAL + cache->size / 128, EXTENT_SIZE_MAX);
    return align_up(smaller(size, cache->size_max / 64 + 1), UNIT_SIZE);
}

/* Returns @size bytes at the end of the queue, or NULL if the cache would exceed @size_max. */
static struct cached *reserve(struct value_cache *cache, uint64_t size, uint64_t size_max)
{
    const bool is_single = size > UNIT_SIZE / 2 && size > extent_size(cache) / 8;
    struct value_cache_extent *extent = cache->open;
    if (is_single || extent == NULL || extent->end + size > extent->size) {
        const uint64_t whole = is_single ? align_up(sizeof *extent + size, UNIT_SIZE)
                                         : extent_size(cache);
        extent = cache->size + whole <= size_max ? allocate(cache, whole) : NULL;
        if (extent == NULL) return NULL;
        *extent = (struct value_cache_extent){
            .size = whole, .begin = sizeof *extent, .end = sizeof *extent, .is_single = is_single};
        list_init(&extent->link);
        list_append(&cache->extents, &extent->link);
        if (!is_single) cache->open = extent;
    }
    extent->end += size;
    return item_at(extent, extent->end - size);
}

/* Adds an item with the fields of @header. NULL: there is no room. */
static struct cached *append(struct value_cache *cache, const struct cached *header,
                             const uint8_t *bytes, uint64_t size_max)
{
    struct cached *item = reserve(cache, footprint(header->size), size_max);
    if (item == NULL) return NULL;
    *item = *header;
    memcpy(item->bytes, bytes, header->size);
    hashtable_link(&cache->items, &item->link, header->link.hash);
    cache->items.count++;
    return item;
}

static void remove_item(struct value_cache *cache, struct cached *item)
{
    hashtable_unlink(&cache->items, &item->link);
    cache->items.count--;
    cache->dead_size += footprint(item->size);
    item->kind = VALUE_CACHE_KINDS;
    shrink_table(cache);
}

/* Evicts the first item of @extent. False: it was the last one, and the extent is freed. */
static bool pop_item(struct value_cache *cache, struct value_cache_extent *extent)
{
    struct cached *item = item_at(extent, extent->begin);
    if (is_live(item)) {
        remove_item(cache, item);
        cache->eviction_count++;
    }
    cache->dead_size -= footprint(item->size);
    extent->begin += footprint(item->size);
    if (extent->begin < extent->end) return true;

    if (cache->open == extent) cache->open = NULL;
    list_remove(&extent->link);
    release(cache, extent, extent->size);
    return false;
}

static void free_ghosts(struct value_cache *cache)
{
    release(cache, cache->ghosts, cache->ghost_count * sizeof *cache->ghosts);
    cache->ghosts = NULL;
    cache->ghost_count = 0;
}

/* Resizing forgets all misses, so a small cache has ghosts for its growth. */
static uint64_t wanted_ghost_count(const struct value_cache *cache)
{
    return align_up((cache->size + smaller(cache->size_max, 8 * MIB)) / GHOST_SPACING + 1,
                    GHOSTS_MIN);
}

/* Frees the tables that the remaining items do not justify. */
static void trim_tables(struct value_cache *cache)
{
    if (cache->ghost_count > 2 * wanted_ghost_count(cache)) free_ghosts(cache);
    if (!list_empty(&cache->extents)) return;
    free_ghosts(cache);
    release(cache, cache->items.buckets, table_size(&cache->items));
    cache->items = (struct hashtable){0};
    CHECK(cache->size == 0);
}

/* ---- eviction --------------------------------------------------------------------------------- */

/* Eviction stops above this level, so the room that it makes is not given to first reads. */
static bool has_free_room(const struct value_cache *cache, uint64_t size)
{
    return cache->size + size <= cache->size_max - cache->size_max / 8;
}

/* A part of the limit stays free for the puts until the next step. */
static bool lacks_room(const struct value_cache *cache)
{
    return cache->size + cache->wanted_size > cache->size_max - cache->size_max / 16;
}

static struct value_cache_extent *oldest_extent(const struct value_cache *cache)
{
    return LIST_ITEM(cache->extents.next, struct value_cache_extent, link);
}

static bool has_work(const struct value_cache *cache)
{
    if (cache->size > cache->size_max) return true;
    if (list_empty(&cache->extents)) return false;
    return (lacks_room(cache) && cache->credit_size > 0) || cache->dead_size > cache->size / 2 ||
           oldest_extent(cache)->is_cleared;
}

/* Decides whether the oldest @item goes to the end of the queue, and ages it. */
static bool survives(struct value_cache *cache, struct cached *item)
{
    if (!lacks_room(cache)) return true; /* Only removed items are being collected. */
    if (item->frequency == 0) return false;
    item->frequency--;
    if (cache->size <= cache->size_max) return true;

    /* Hits could keep every item alive, but the cache has to shrink. */
    cache->overrun_size += footprint(item->size);
    return cache->overrun_size <= cache->size_max;
}

/* Evicts or requeues the oldest item, and returns its size. */
static uint64_t scan_item(struct value_cache *cache)
{
    struct value_cache_extent *extent = oldest_extent(cache);
    struct cached *item = item_at(extent, extent->begin);
    const uint64_t size = footprint(item->size);
    const bool is_kept = is_live(item) && !extent->is_cleared && survives(cache, item);
    if (cache->open == extent) cache->open = NULL;
    if (is_kept && extent->is_single) {
        list_remove(&extent->link);
        list_append(&cache->extents, &extent->link);
        return size;
    }

    /* The copy may exceed the limit until this extent is freed. */
    if (is_kept && append(cache, item, item->bytes, UINT64_MAX) != NULL) remove_item(cache, item);
    (void)pop_item(cache, extent); /* The next call finds the oldest extent again. */
    return size;
}

NOINLINE void value_cache_step(struct value_cache *cache)
{
    lock(&cache->lock);
    memset(cache->borrowed, 0, sizeof cache->borrowed);
    for (uint64_t done = 0; done < STEP_SIZE && !list_empty(&cache->extents) && has_work(cache);) {
        const uint64_t size = scan_item(cache);
        cache->credit_size -= smaller(size, cache->credit_size);
        done += size;
    }
    trim_tables(cache);

    if (cache->size <= cache->size_max) cache->overrun_size = 0;
    cache->is_used = cache->items.count > 0;
    cache->is_due = has_work(cache);
    if (!cache->is_due) cache->credit_size = cache->wanted_size = 0;
    unlock(&cache->lock);
}

void value_cache_set_limit(struct value_cache *cache, uint64_t size_max)
{
    lock(&cache->lock);
    memset(cache->borrowed, 0, sizeof cache->borrowed);
    cache->size_max = size_max;
    cache->is_due = has_work(cache);
    unlock(&cache->lock);
}

void value_cache_clear(struct value_cache *cache)
{
    lock(&cache->lock);
    LIST_EACH(struct value_cache_extent, extent, &cache->extents, link) extent->is_cleared = true;
    cache->open = NULL;
    cache->is_due = has_work(cache);
    unlock(&cache->lock);
}

/* ---- all caches of the process ---------------------------------------------------------------- */

void value_cache_init(struct value_cache *cache)
{
    *cache = (struct value_cache){.round = 1};
    CHECK(pthread_mutex_init(&cache->lock, NULL) == 0);
    list_init(&cache->extents);
    list_init(&cache->link);
    lock(&caches_lock);
    list_append(&caches, &cache->link);
    unlock(&caches_lock);
}

void value_cache_close(struct value_cache *cache)
{
    lock(&caches_lock);
    list_remove(&cache->link);
    unlock(&caches_lock);
    LIST_EACH(struct value_cache_extent, extent, &cache->extents, link) {
        list_remove(&extent->link);
        release(cache, extent, extent->size);
    }
    trim_tables(cache);
    CHECK(pthread_mutex_destroy(&cache->lock) == 0);
}

/* Returns the oldest extent from which the owner borrows nothing, or NULL. */
static struct value_cache_extent *reclaimable_extent(struct value_cache *cache)
{
    LIST_EACH(struct value_cache_extent, extent, &cache->extents, link) {
        bool is_borrowed = false;
        for (uint32_t kind = 0; kind < VALUE_CACHE_KINDS; kind++)
            is_borrowed |= (uintptr_t)cache->borrowed[kind] - (uintptr_t)extent < extent->size;
        if (!is_borrowed) return extent;
    }
    return NULL;
}

bool value_cache_reclaim(void)
{
    struct value_cache *largest = NULL;
    uint64_t largest_size = 0;
    lock(&caches_lock);
    LIST_EACH(struct value_cache, cache, &caches, link) {
        lock(&cache->lock);
        if (cache->size > largest_size && reclaimable_extent(cache) != NULL) {
            largest = cache;
            largest_size = cache->size;
        }
        unlock(&cache->lock);
    }

    if (largest != NULL) {
        lock(&largest->lock);
        struct value_cache_extent *extent = reclaimable_extent(largest);
        while (extent != NULL && pop_item(largest, extent)) continue;
        trim_tables(largest);
        unlock(&largest->lock);
    }
    unlock(&caches_lock);
    return largest != NULL;
}

/* ---- lookups ---------------------------------------------------------------------------------- */

static inline void note_hit(struct value_cache *cache, struct cached *item)
{
    if (item->frequency < FREQUENCY_MAX) item->frequency++;
    item->write_count = 0;
    if (item->round == cache->round || cache->report_count >= cache->report_count_max) return;

    /* In a full cache, even uniform reads of cold data have single hits. */
    if (item->kind != VALUE_CACHE_STORED || (item->frequency < 2 && !has_free_room(cache, 0)))
        return;
    item->round = cache->round;
    cache->reports[cache->report_count++] = item->tag;
}

static struct slice borrow(struct value_cache *cache, const struct cached *item)
{
    cache->borrowed[item->kind] = item;
    return slice_of(item->bytes, item->size);
}

struct slice value_cache_get(struct value_cache *cache, struct value_cache_key key)
{
    struct slice value = {0};
    if (!cache->is_used) return value;
    lock(&cache->lock);
    struct cached *item = find(cache, key);
    if (item != NULL) {
        cache->hit_count++;
        note_hit(cache, item);
        value = borrow(cache, item);
    }
    if (item != NULL && key.kind == VALUE_CACHE_DECODED) {
        struct cached *stored = find_hashed(cache, item->link.hash, VALUE_CACHE_STORED, 0);
        if (stored != NULL) note_hit(cache, stored);
    }
    unlock(&cache->lock);
    return value;
}

bool value_cache_has(struct value_cache *cache, struct value_cache_key key)
{
    if (!cache->is_used) return false;
    lock(&cache->lock);
    const bool is_found = find(cache, key) != NULL;
    unlock(&cache->lock);
    return is_found;
}

bool value_cache_touch(struct value_cache *cache, struct value_cache_key key)
{
    lock(&cache->lock);
    struct cached *item = find(cache, key);
    if (item != NULL) note_hit(cache, item);
    unlock(&cache->lock);
    return item != NULL;
}

NOINLINE void value_cache_locate(struct value_cache *cache, const struct place *places,
                                 uint32_t count, struct slice *values)
{
    uint64_t hashes[KEYDIR_WARM_MAX];
    struct hashtable_node **buckets[KEYDIR_WARM_MAX];
    CHECK(count <= KEYDIR_WARM_MAX);
    memset(values, 0, count * sizeof *values);
    lock(&cache->lock);
    if (cache->items.count == 0) count = 0;
    for (uint32_t i = 0; i < count; i++) {
        hashes[i] = hash_of_place(places[i]);
        buckets[i] = hashtable_bucket(&cache->items, hashes[i]);
        __builtin_prefetch(buckets[i]);
    }
    for (uint32_t i = 0; i < count; i++) __builtin_prefetch(*buckets[i]);
    for (uint32_t i = 0; i < count; i++) {
        const struct hashtable_node *first = *buckets[i];
        if (first != NULL) __builtin_prefetch(first->hash != hashes[i] ? first->next : first + 1);
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct cached *item = find_hashed(cache, hashes[i], VALUE_CACHE_STORED, 0);
        if (item != NULL) values[i] = slice_of(item->bytes, item->size);
    }
    unlock(&cache->lock);
}

/* ---- admission -------------------------------------------------------------------------------- */

static bool is_recent(const struct value_cache *cache, struct value_cache_ghost ghost)
{
    return ghost.fingerprint != 0 && (uint16_t)(cache->ghost_clock - ghost.clock) <= GHOST_TICKS;
}

/* Returns whether the last miss of @hash was so recent that the cache could have kept the value since. */
static bool note_miss(struct value_cache *cache, uint64_t hash, uint64_t size)
{
    const uint64_t wanted_count = wanted_ghost_count(cache);
    if (2 * cache->ghost_count < wanted_count) {
        free_ghosts(cache);
        cache->ghosts = allocate(cache, wanted_count * sizeof *cache->ghosts);
        if (cache->ghosts == NULL) return false;
        cache->ghost_count = wanted_count;
        cache->is_due = cache->is_due || cache->size > cache->size_max;
    }
    const uint64_t tick_size = cache->size_max / GHOST_TICKS;
    cache->missed_size += size;
    cache->ghost_clock += (uint16_t)(cache->missed_size / tick_size);
    cache->missed_size %= tick_size;

    /* The victim is random, because the keys of a cycle would otherwise keep each other out forever. */
    struct value_cache_ghost *set =
        &cache->ghosts[hash % (cache->ghost_count / GHOST_WAYS) * GHOST_WAYS];
    struct value_cache_ghost *slot = &set[hash_of(++cache->miss_count) % GHOST_WAYS];
    const uint16_t fingerprint = (uint16_t)(hash >> 48 | 1);
    for (uint32_t i = 0; i < GHOST_WAYS && slot->fingerprint != fingerprint; i++) {
        if (set[i].fingerprint == fingerprint || !is_recent(cache, set[i])) slot = &set[i];
    }
    const bool is_repeated = slot->fingerprint == fingerprint && is_recent(cache, *slot);
    *slot = (struct value_cache_ghost){.fingerprint = fingerprint, .clock = cache->ghost_clock};
    return is_repeated;
}

static bool can_hold(const struct value_cache *cache, uint64_t size)
{
    return size + UNIT_SIZE <= cache->size_max / 2;
}

bool value_cache_admits(struct value_cache *cache, struct value_cache_key key, uint64_t size)
{
    if (!can_hold(cache, size)) return false;
    const uint64_t salt = key.kind == VALUE_CACHE_RUN ? key.tag : key.kind;
    lock(&cache->lock);
    const bool is_admitted = (key.kind == VALUE_CACHE_STORED && has_free_room(cache, size)) ||
                             note_miss(cache, hash_of(key.location ^ hash_of(salt)),
                                       footprint(size));
    unlock(&cache->lock);
    return is_admitted;
}

/* Like append(), within the limit. Each put pays for some eviction, so hot items are not copied in circles. */
static struct cached *insert(struct value_cache *cache, const struct cached *header,
                             const uint8_t *bytes)
{
    if (!can_hold(cache, header->size) || !grow_table(cache)) return NULL;
    const uint64_t size = footprint(header->size);
    struct cached *item = append(cache, header, bytes, cache->size_max);
    if (item == NULL && size + UNIT_SIZE > cache->wanted_size)
        cache->wanted_size = size + UNIT_SIZE;
    if (lacks_room(cache)) {
        cache->credit_size += SCAN_FACTOR * size;
        cache->is_due = true;
    }
    cache->is_used |= item != NULL;
    cache->had_short_item |= header->size <= VALUE_INLINE_MAX;
    return item;
}

bool value_cache_put(struct value_cache *cache, struct value_cache_key key, struct slice value,
                     struct slice *copy)
{
    CHECK(value.size <= UINT32_MAX);
    const struct cached header = {.link.hash = hash_of(key.location),
                                  .tag = key.tag,
                                  .size = (uint32_t)value.size,
                                  .kind = (uint8_t)key.kind};
    lock(&cache->lock);
    const struct cached *item = find(cache, key);
    if (item == NULL) item = insert(cache, &header, value.data);
    if (item != NULL && copy != NULL) *copy = borrow(cache, item);
    unlock(&cache->lock);
    return item != NULL;
}

/* ---- following the store ---------------------------------------------------------------------- */

static void relink(struct value_cache *cache, struct cached *item, struct place to)
{
    hashtable_unlink(&cache->items, &item->link);
    hashtable_link(&cache->items, &item->link, hash_of_place(to));
}

void value_cache_move(struct value_cache *cache, struct place from, struct place to)
{
    if (!cache->is_used) return;
    lock(&cache->lock);
    for (uint32_t kind = VALUE_CACHE_STORED; kind <= VALUE_CACHE_DECODED; kind++) {
        struct cached *item = find(cache, value_cache_key_of(kind, from));
        /* A read of a past revision may have found the new place first. */
        if (item != NULL && find(cache, value_cache_key_of(kind, to)) == NULL)
            relink(cache, item, to);
    }
    unlock(&cache->lock);
}

static void overwrite(struct value_cache *cache, struct cached *item, struct place to,
                      struct slice value)
{
    const bool is_kept = value.size > 0 && item->write_count++ < VALUE_CACHE_WRITES_MAX;
    if (is_kept && footprint(value.size) == footprint(item->size)) {
        item->size = (uint32_t)value.size;
        memcpy(item->bytes, value.data, value.size);
        cache->had_short_item |= value.size <= VALUE_INLINE_MAX;
        relink(cache, item, to);
        return;
    }

    struct cached header = *item;
    header.link.hash = hash_of_place(to);
    header.size = (uint32_t)value.size;
    remove_item(cache, item);
    if (is_kept)
        (void)insert(cache, &header, value.data); /* Without room, a read loads it again. */
}

void value_cache_replace(struct value_cache *cache, struct place from, struct place to,
                         struct slice value)
{
    lock(&cache->lock);
    struct cached *item = find(cache, value_cache_key_of(VALUE_CACHE_DECODED, from));
    if (item != NULL) remove_item(cache, item);
    item = find(cache, value_cache_key_of(VALUE_CACHE_STORED, from));
    if (item != NULL) overwrite(cache, item, to, value);
    cache->is_used = cache->items.count > 0;
    cache->is_due = has_work(cache);
    unlock(&cache->lock);
}

/* ---- reports and statistics ------------------------------------------------------------------- */

void value_cache_take_reports(struct value_cache *cache, struct buf *tags, uint32_t next_count_max)
{
    CHECK(next_count_max <= VALUE_CACHE_REPORTS_MAX);
    for (uint32_t i = 0; i < cache->report_count; i++) buf_u64(tags, cache->reports[i]);
    cache->report_count = 0;
    cache->report_count_max = next_count_max;
}

void value_cache_next_round(struct value_cache *cache)
{
    cache->round = (uint8_t)(cache->round % UINT8_MAX + 1);
}

struct value_cache_stats value_cache_stats(struct value_cache *cache)
{
    lock(&cache->lock);
    const struct value_cache_stats stats = {.size = cache->size,
                                            .size_max = cache->size_max,
                                            .item_count = cache->items.count,
                                            .hit_count = cache->hit_count,
                                            .eviction_count = cache->eviction_count};
    unlock(&cache->lock);
    return stats;
}

void value_cache_check(struct value_cache *cache)
{
    lock(&cache->lock);
    uint64_t size = table_size(&cache->items) + cache->ghost_count * sizeof *cache->ghosts;
    uint64_t dead_size = 0;
    uint64_t count = 0;
    LIST_EACH(struct value_cache_extent, extent, &cache->extents, link) {
        CHECK(extent->begin < extent->end);
        CHECK(extent->end <= extent->size);
        size += extent->size;
        for (uint64_t at = extent->begin; at < extent->end;) {
            const struct cached *item = item_at(extent, at);
            if (is_live(item))
                CHECK(find_hashed(cache, item->link.hash, item->kind, item->tag) == item);
            count += is_live(item);
            dead_size += is_live(item) ? 0 : footprint(item->size);
            at += footprint(item->size);
        }
    }
    CHECK(size == cache->size);
    CHECK(dead_size == cache->dead_size);
    CHECK(count == cache->items.count);
    if (count > 0) CHECK(cache->is_used);
    unlock(&cache->lock);
}
