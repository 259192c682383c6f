#include "node/engine/batch/batch.h"

#include "node/engine/batch/recent_keys.h"
#include "node/runtime/arena.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/format/moment.h"

#define BUCKET_COUNT_MIN 1024u
#define PRIVATE_BUCKET_COUNT_MIN 32u
/* The table of a write set grows from the first size to the second in one step, and no further: rehashing a million
 * nodes would stall the event loop. */
#define BUCKET_COUNT_DOUBLED_MAX 32768u
#define BUCKET_COUNT_MAX (2u * 1024 * 1024)
#define POOL_NODES 256u
#define PRUNE_EFFECTS_MAX 256u
#define SPARE_BUFFER_MAX (4u * MIB)

struct batch_node {
    struct hashtable_node link; /* Must be first: see node_of(). */
    struct hashtable_node **at; /* What points to it, in the bucket or the node before it. */
    struct batch *batch;
    uint64_t offset;               /* Of the effect in the batch's record. */
    struct batch_node *batch_next; /* In its batch, or in the free list. */
    /* Who has the key's value: the node itself, or, when it changes the expiry alone, an older one, which is gone once
     * its batch is retired. NULL: the keydir. */
    const struct batch_node *value;
    uint64_t value_number; /* Its batch. */
    uint64_t change; /* Its place among all changes: a later FLUSH of its database hides it. */
    uint64_t touched_before; /* What the key's place in batches.touched held. */
    uint32_t ordinal;        /* Among the effects of its batch. */
    bool is_watchable;       /* Its key is not a subkey. */
    bool is_reserved;        /* Its key is the server's own. */
    bool is_walled;          /* It lets the key expire by the wall clock. */
};

/* Nodes are allocated together, so that those of one batch are mostly adjacent in memory. */
struct batch_node_pool {
    struct batch_node_pool *next;
    struct batch_node nodes[POOL_NODES];
};

struct flush_undo {
    uint64_t offset; /* Of the FLUSH in the open batch's record. */
    uint32_t database;
    struct batch_flush before;
};

static struct batch *batch_create(struct batches *batches, uint64_t number)
{
    struct batch *batch = batches->spare;
    if (batch != NULL) {
        batches->spare = NULL;
    } else {
        batch = mem_zero(sizeof *batch);
    }
    batches->flush_undos.size = 0;
    list_init(&batch->all);
    batch->number = number;
    batch->index = 0;
    batch->effect_count = 0;
    batch->has_expiry = false;
    batch->nodes = NULL;
    batch->record.size = 0;
    memset(buf_extend(&batch->record, RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE), 0,
           RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE);
    return batch;
}

static void batch_free(struct batches *batches, struct batch *batch)
{
    batch->is_stub = false;
    if (batches->spare == NULL && batch->record.capacity <= SPARE_BUFFER_MAX) {
        batches->spare = batch;
        return;
    }
    buf_close(&batch->record);
    buf_close(&batch->stub);
    mem_free(batch);
}

void batches_init_private(struct batches *batches, struct arena *arena, uint64_t *touched)
{
    const uint64_t count = arena != NULL ? PRIVATE_BUCKET_COUNT_MIN : BUCKET_COUNT_MIN;
    *batches = (struct batches){.arena = arena};
    list_init(&batches->in_flight);
    batches->view = hashtable_of(mem_zero(count * sizeof(void *)), count);
    batches->touched = touched;
    batches->open = batch_create(batches, 1);
}

void batches_init(struct batches *batches)
{
    batches_init_private(batches, NULL, mem_zero(BATCH_TOUCHED_COUNT * sizeof(uint64_t)));
}

static struct batch_node *node_of(struct hashtable_node *link)
{
    return (struct batch_node *)link;
}

/* The first node of @batch leaves the view. */
static void release_node(struct batches *batches, struct batch *batch)
{
    struct batch_node *node = batch->nodes;
    batch->nodes = node->batch_next;
    /* Without a search: thousands of changes of one key may be in flight, and the oldest is the last of its bucket. */
    *node->at = node->link.next;
    if (node->link.next != NULL) node_of(node->link.next)->at = node->at;
    batches->node_count--;
    batches->reserved_count -= node->is_reserved;
    batches->wall_count -= node->is_walled;
    node->batch_next = batches->free_nodes;
    batches->free_nodes = node;
}

static void batch_release(struct batches *batches, struct batch *batch)
{
    while (batch->nodes != NULL) release_node(batches, batch);
    if (batches->node_count == 0) batches->spaces = 0;
    batch_free(batches, batch);
}

void batches_close(struct batches *batches)
{
    if (batches->arena != NULL) { /* The arena frees its memory incrementally. */
        *arena_buf(batches->arena) = batches->open->record;
        batches->open->record = (struct buf){0};
        batches->open->effect_count = 0;
        batches->open->nodes = batches->free_nodes = NULL;
    }
    batches_drop(batches);
    batch_release(batches, batches->open);
    if (batches->spare != NULL) {
        buf_close(&batches->spare->record);
        buf_close(&batches->spare->stub);
        mem_free(batches->spare);
    }
    while (batches->pools != NULL) {
        struct batch_node_pool *next = batches->pools->next;
        mem_free(batches->pools);
        batches->pools = next;
    }
    mem_free(batches->view.buckets);
    if (batches->arena == NULL) mem_free(batches->touched);
    buf_close(&batches->flush_undos);
    *batches = (struct batches){0};
}

/* The effect was validated when it was encoded. */
static struct effect node_effect(const struct batch_node *node)
{
    const struct buf *record = &node->batch->record;
    struct effect effect = effect_head(
        slice_of(record->data + node->offset, record->size - node->offset));
    if (!node->batch->is_stub) effect.value.data = effect.key.data + effect.key.size;
    return effect;
}

/* One key has another one in each space. */
static uint64_t hash_of(uint16_t space, struct slice key)
{
    return hash64(key.data, key.size) + space * UINT64_C(0x9E3779B97F4A7C15);
}

/* The newest effect of @key in flight that no FLUSH hid; NULL: there is none. */
static const struct batch_node *newest(const struct batches *batches, uint16_t space,
                                       struct slice key, uint64_t hash, struct effect *effect)
{
    const struct batch_node *node = node_of(batches->view.buckets[hash & batches->view.mask]);
    const struct batch_flush *flush = &batches->flushes[space_database(space)];
    /* Newest first: behind one that is older than the FLUSH there are only such. */
    for (; node != NULL && node->change > flush->change; node = node_of(node->link.next)) {
        if (node->link.hash != hash) continue;
        *effect = node_effect(node);
        if (slice_equal_short(effect->key, key)) return node;
    }
    return NULL;
}

struct batch_hit batches_find(const struct batches *batches, uint16_t space, struct slice key)
{
    struct batch_hit hit = {0};
    struct effect effect;
    if (!batches_may_have(batches, space)) return hit;
    const struct batch_node *node = newest(batches, space, key, hash_of(space, key), &effect);
    if (node == NULL) {
        hit.number = batches_flushed(batches, space);
        hit.is_hidden = hit.number != 0;
        return hit;
    }
    hit.is_in_flight = true;
    hit.number = node->batch->number;
    hit.index = node->batch->index;
    hit.ordinal = node->ordinal;
    hit.expiry_ms = effect.expiry_ms;
    hit.exists = effect.kind != EFFECT_DELETE;
    hit.is_expiry_only = node->value == NULL || node->value_number <= batches->retired_number;
    if (hit.is_expiry_only) return hit;
    if (node->value != node) effect = node_effect(node->value);
    hit.type = (uint8_t)effect_type(&effect);
    hit.value = effect.value;
    hit.is_absent = node->value->batch->is_stub;
    hit.is_packed = (effect.flags & EFFECT_FLAG_LZ4) != 0;
    return hit;
}

static COLD void buckets_grow(struct batches *batches)
{
    const struct hashtable before = batches->view;
    const bool is_last = batches->arena != NULL && before.used >= BUCKET_COUNT_DOUBLED_MAX;
    const uint64_t count = is_last ? BUCKET_COUNT_MAX : 2 * before.used;
    if (count == before.used) return;
    /* The table grows at once, so that the hot path finds a bucket with the mask alone. */
    batches->view = hashtable_of(mem_zero(count * sizeof(void *)), count);
    for (uint64_t i = 0; i < before.used; i++) {
        struct hashtable_node *oldest = NULL;
        for (struct hashtable_node *link = before.buckets[i], *next; link != NULL; link = next) {
            next = link->next;
            link->next = oldest;
            oldest = link;
        }
        for (struct hashtable_node *link = oldest, *next; link != NULL; link = next) {
            next = link->next;
            hashtable_link(&batches->view, link, link->hash);
            node_of(link)->at = hashtable_bucket(&batches->view, link->hash);
            if (link->next != NULL) node_of(link->next)->at = &link->next;
        }
    }
    mem_free(before.buckets);
}

static uint64_t *touched_at(const struct batches *batches, uint64_t hash)
{
    return &batches->touched[(hash >> 32) % BATCH_TOUCHED_COUNT];
}

/* Says of @node, which changes an expiry and is not in its bucket yet, who has the value of its key. */
static NOINLINE void find_value(const struct batches *batches, struct batch_node *node,
                                const struct effect *effect)
{
    struct effect older;
    const struct batch_node *before = newest(batches, effect->space, effect->key, node->link.hash,
                                             &older);
    node->value = before != NULL ? before->value : NULL;
    node->value_number = before != NULL ? before->value_number : 0;
}

static COLD void note_recent(struct batches *batches, const struct effect *effect)
{
    if (space_has_elements(effect->space) || effect_is_internal(effect)) return;
    recent_keys_add(batches->recent, space_database(effect->space), effect->key,
                    batches->change_count);
}

static COLD void add_pool(struct batches *batches)
{
    struct batch_node_pool *pool = mem_alloc(sizeof *pool);
    pool->next = batches->pools;
    batches->pools = pool;
    for (uint32_t i = POOL_NODES; i-- > 0;) {
        pool->nodes[i].batch_next = batches->free_nodes;
        batches->free_nodes = &pool->nodes[i];
    }
}

static struct batch_node *allocate_node(struct batches *batches)
{
    if (batches->free_nodes == NULL) {
        if (batches->arena != NULL) return arena_alloc(batches->arena, sizeof(struct batch_node));
        add_pool(batches);
    }
    struct batch_node *node = batches->free_nodes;
    batches->free_nodes = node->batch_next;
    __builtin_prefetch(node->batch_next);
    return node;
}

/* The effect at @offset of the open batch's record becomes the newest of its key. */
static void view_add(struct batches *batches, const struct effect *effect, uint64_t offset)
{
    struct batch *batch = batches->open;
    struct batch_node *node = allocate_node(batches);
    if (batches->node_count > (uint32_t)batches->view.mask) buckets_grow(batches);
    const uint64_t hash = hash_of(effect->space, effect->key);
    struct hashtable_node **bucket = &batches->view.buckets[hash & batches->view.mask];
    *node = (struct batch_node){.link = {.next = *bucket, .hash = hash},
                                .at = bucket,
                                .batch = batch,
                                .offset = offset,
                                .batch_next = batch->nodes,
                                .value = node,
                                .value_number = batch->number,
                                .change = ++batches->change_count,
                                .is_watchable = !space_has_elements(effect->space),
                                .ordinal = batch->effect_count - 1,
                                .is_reserved = effect_is_internal(effect),
                                .is_walled = effect->kind != EFFECT_DELETE &&
                                             (effect->expiry_ms & EXPIRY_WALL) != 0 &&
                                             !space_has_elements(effect->space)};
    batch->has_expiry |= effect->kind != EFFECT_DELETE && effect->expiry_ms != 0;
    batches->reserved_count += node->is_reserved;
    batches->wall_count += node->is_walled;
    if (effect->kind == EFFECT_EXPIRE_AT) find_value(batches, node, effect);
    if (node->link.next != NULL) node_of(node->link.next)->at = &node->link.next;
    *bucket = &node->link;
    if (node->is_watchable) {
        uint64_t *touched = touched_at(batches, hash);
        node->touched_before = *touched;
        *touched = node->change;
    }
    batches->spaces |= 1u << effect->space;
    batch->nodes = node;
    batches->node_count++;
    if (batches->recent != NULL) note_recent(batches, effect);
}

static COLD void flush_add(struct batches *batches, uint32_t database, uint64_t offset)
{
    struct batch_flush *flush = &batches->flushes[database];
    const struct flush_undo undo = {.offset = offset, .database = database, .before = *flush};
    buf_append(&batches->flush_undos, &undo, sizeof undo);
    *flush = (struct batch_flush){.number = batches->open->number,
                                  .change = ++batches->change_count};
}

/* Those from @offset of the open batch's record on. */
static void flushes_undo(struct batches *batches, uint64_t offset)
{
    struct flush_undo undo;
    for (struct buf *undos = &batches->flush_undos; undos->size > 0; undos->size -= sizeof undo) {
        memcpy(&undo, undos->data + undos->size - sizeof undo, sizeof undo);
        if (undo.offset < offset) return;
        batches->flushes[undo.database] = undo.before;
    }
}

FLATTEN NOINLINE void batches_add(struct batches *batches, const struct effect *effect)
{
    struct batch *batch = batches->open;
    if (batch->effect_count >= BATCH_EFFECTS_MAX ||
        batch->record.size + effect_size(effect) > RECORD_SIZE_MAX)
        CHECK(batches->arena != NULL);
    const uint64_t offset = batch->record.size;
    effect_encode(effect, &batch->record);
    batch->effect_count++;
    if (effect->kind == EFFECT_FLUSH) {
        flush_add(batches, space_database(effect->space), offset);
        return;
    }
    view_add(batches, effect, offset);
}

NOINLINE void batches_add_built(struct batches *batches, const struct effect *effect,
                                struct buf *built)
{
    struct batch *batch = batches->open;
    const uint64_t offset = RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE;
    const uint64_t size = offset + effect_size(effect);
    CHECK(batch->effect_count == 0);
    CHECK(effect->kind == EFFECT_PUT);
    CHECK(built->size == BATCH_BUILT_SIZE + effect->key.size + effect->value.size);
    CHECK(size <= RECORD_SIZE_MAX);
    (void)buf_reserve(built, size - built->size);
    built->size = size;
    memcpy(built->data, batch->record.data, offset);
    /* They may have moved. */
    struct effect there = *effect;
    there.key.data = built->data + BATCH_BUILT_SIZE;
    there.value.data = there.key.data + there.key.size;
    effect_finish(&there, built->data + offset);
    buf_close(&batch->record);
    batch->record = *built;
    *built = (struct buf){0};
    batch->effect_count = 1;
    view_add(batches, &there, offset);
}

struct batches_mark batches_mark(const struct batches *batches)
{
    const struct batch *batch = batches->open;
    return (struct batches_mark){
        .number = batch->number, .size = batch->record.size, .effect_count = batch->effect_count};
}

void batches_rollback(struct batches *batches, const struct batches_mark *mark)
{
    struct batch *batch = batches->open;
    CHECK(mark->number == batch->number);
    CHECK(mark->effect_count <= batch->effect_count);
    CHECK(mark->size <= batch->record.size);
    /* Newest first, so that what a key's place held before the first of them is there again. */
    while (batch->nodes != NULL && batch->nodes->offset >= mark->size) {
        if (batch->nodes->is_watchable)
            *touched_at(batches, batch->nodes->link.hash) = batch->nodes->touched_before;
        release_node(batches, batch);
    }
    batch->record.size = mark->size;
    batch->effect_count = mark->effect_count;
    flushes_undo(batches, mark->size);
}

void batches_prune(struct batches *batches, const struct batches_mark *mark)
{
    const struct batch *batch = batches->open;
    CHECK(batches->arena != NULL);
    if (batch->effect_count - mark->effect_count > PRUNE_EFFECTS_MAX) return;
    for (struct batch_node *node = batch->nodes; node != NULL && node->offset >= mark->size;
         node = node->batch_next) {
        if (node->at == NULL) continue;
        for (struct hashtable_node *link = node->link.next; link != NULL; link = link->next) {
            struct batch_node *older = node_of(link);
            if (link->hash != node->link.hash ||
                !slice_equal(node_effect(older).key, node_effect(node).key))
                continue;
            *older->at = link->next;
            if (link->next != NULL) node_of(link->next)->at = older->at;
            older->at = NULL;
        }
    }
}

bool batches_touched(const struct batches *batches, uint16_t space, struct slice key,
                     uint64_t since, bool existed)
{
    if (existed && batches->flushes[space_database(space)].change > since) return true;
    if (existed && batches->swap_changes[space_database(space)] > since) return true;
    return *touched_at(batches, hash_of(space, key)) > since;
}

static void keys_of(const struct batch *batch, bool by_wall, struct buf *keys)
{
    for (const struct batch_node *node = batch->nodes; node != NULL; node = node->batch_next) {
        const bool is_wanted = by_wall ? node->is_walled : node->is_reserved;
        if (!is_wanted) continue;
        const struct effect effect = node_effect(node);
        buf_sized(keys, effect.key);
        if (by_wall) buf_u16(keys, effect.space);
    }
}

void batches_keys(const struct batches *batches, bool by_wall, struct buf *keys)
{
    if ((by_wall ? batches->wall_count : batches->reserved_count) == 0) return;
    LIST_EACH(const struct batch, batch, &batches->in_flight, all) keys_of(batch, by_wall, keys);
    keys_of(batches->open, by_wall, keys);
}

static void each_of(const struct batches *batches, const struct batch *batch, uint16_t space,
                    void (*visit)(void *context, struct slice key), void *context)
{
    for (const struct batch_node *node = batch->nodes; node != NULL; node = node->batch_next) {
        struct effect later;
        if (node->at == NULL) continue; /* pruned */
        const struct effect effect = node_effect(node);
        if (effect.space == space &&
            newest(batches, space, effect.key, node->link.hash, &later) == node)
            visit(context, effect.key);
    }
}

void batches_each(const struct batches *batches, uint16_t space,
                  void (*visit)(void *context, struct slice key), void *context)
{
    if ((batches->spaces & 1u << space) == 0) return;
    LIST_EACH(const struct batch, batch, &batches->in_flight, all)
        each_of(batches, batch, space, visit, context);
    each_of(batches, batches->open, space, visit, context);
}

struct buf *batches_seal(struct batches *batches, bool *is_given)
{
    struct batch *batch = batches->open;
    CHECK(batch->effect_count > 0);
    put_u32(batch->record.data + RECORD_HEADER_SIZE, batch->effect_count);
    *is_given = batch->effect_count == 1 && batch->record.size >= LOG_TAKE_SIZE;
    if (*is_given) {
        const uint64_t offset = RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE;
        const struct effect effect = effect_head(
            slice_of(batch->record.data + offset, batch->record.size - offset));
        batch->stub.size = 0;
        buf_append(&batch->stub, batch->record.data, BATCH_BUILT_SIZE + effect.key.size);
    }
    batch->size = batch->record.size;
    return &batch->record;
}

void batches_launch(struct batches *batches, uint64_t index)
{
    struct batch *batch = batches->open;
    CHECK(index > 0);
    batch->index = index;
    if (batch->record.data == NULL) { /* The log took it. */
        batch->record = batch->stub;
        batch->stub = (struct buf){0};
        batch->is_stub = true;
    }
    list_append(&batches->in_flight, &batch->all);
    batches->in_flight_count++;
    batches->in_flight_size += batch->size;
    batches->open = batch_create(batches, batch->number + 1);
}

static void retire_first(struct batches *batches)
{
    struct batch *batch = LIST_ITEM(batches->in_flight.next, struct batch, all);
    list_remove(&batch->all);
    batches->in_flight_count--;
    batches->in_flight_size -= batch->size;
    batches->retired_number = batch->number;
    batch_release(batches, batch);
}

bool batches_retire(struct batches *batches, uint64_t applied)
{
    bool any = false;
    while (!list_empty(&batches->in_flight)) {
        if (LIST_ITEM(batches->in_flight.next, struct batch, all)->index > applied) break;
        retire_first(batches);
        any = true;
    }
    return any;
}

void batches_drop(struct batches *batches)
{
    while (!list_empty(&batches->in_flight)) retire_first(batches);
    if (batches_open_empty(batches)) return;
    const uint64_t number = batches->open->number;
    batch_release(batches, batches->open);
    batches->retired_number = number;
    batches->open = batch_create(batches, number + 1);
}

void batches_check(const struct batches *batches)
{
    uint64_t count = 0;
    uint64_t size = 0;
    uint64_t number = batches->retired_number;
    uint64_t index = 0;
    LIST_EACH(const struct batch, batch, &batches->in_flight, all) {
        CHECK(batch->number == number + 1);
        CHECK(batch->index > index);
        number = batch->number;
        index = batch->index;
        size += batch->size;
        count++;
    }
    CHECK(batches->open->number == number + 1);
    CHECK(count == batches->in_flight_count);
    CHECK(size == batches->in_flight_size);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        CHECK(batches->flushes[i].number <= batches->open->number);
    }
}
