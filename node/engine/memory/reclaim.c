#include "node/engine/memory/reclaim.h"

#include "node/engine/blocking.h"
#include "node/engine/databases.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/memory/budget_size.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/memory/packable.h"
#include "node/engine/slots/ownership_budget.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"

#define STEPS_MAX 1024u /* Of one scan. A key is one step. */
#define COLLECTION_STEPS 16u
#define UNLIMITED_SIZE (UINT64_C(1) << 48)
#define WORTHWHILE_SIZE (64u * KIB) /* Writes wait for this much even if it seems too little. */
/* Other members report the memory that a shard has freed a little later than this node sees it. */
#define REPORT_DELAY_MS 200u
#define NEAR_DIVISOR 4u      /* Shards report within this part of a shared limit. */
#define CRITICAL_DIVISOR 64u /* Within this part, another shard's writes may be waiting. */
#define DEFRAG_WAIT_MS 1500u /* A replica defragments within this time after it has shrunk. */

/* The sum of one kind of data in one database. */
struct scan {
    struct shard *shard;
    uint32_t database;
    struct eviction_cost cost;
    uint64_t front; /* The revision of the first item. */
    uint32_t steps;
};

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

/* ---- measuring ------------------------------------------------------------------------------- */

static void add(struct scan *scan, const struct keydir_entry *first, struct eviction_cost cost)
{
    if (scan->front == 0) scan->front = first->revision;
    scan->cost.size += cost.size;
    scan->cost.memory += cost.memory;
}

static bool may_expire(const struct scan *scan, struct slice key, uint64_t expiry_ms)
{
    const struct lock_request request = {
        .access = LOCK_EXPIRE, .database = scan->database, .key = key, .expiry_ms = expiry_ms};
    if (reserved_key(key) || !ownership_is_active(scan->shard, scan->database, key)) return false;
    return !scan->shard->was_ready || lock_check(scan->shard, &request) == 0;
}

static bool has_subkeys(const struct keydir_entry *entry, struct metadata *metadata)
{
    const struct item item = view_item(entry);
    return key_type_is_collection(item.type) && item.has_value &&
           metadata_decode(item.value, metadata) && (metadata->flags & METADATA_SUBKEYS) != 0;
}

static void scan_keys(struct scan *scan, const struct keydir *keys)
{
    const struct moment now = scan->shard->now;
    struct keydir_cursor cursor;
    for (const struct keydir_entry *entry = keydir_expired(keys, now, &cursor);
         entry != NULL && scan->steps++ < STEPS_MAX;
         entry = keydir_expired_next(keys, now, &cursor)) {
        struct metadata metadata;
        if (!may_expire(scan, keydir_entry_key(entry), keydir_entry_expiry(entry))) continue;
        const bool is_large = has_subkeys(entry, &metadata);
        if (is_large) scan->steps += COLLECTION_STEPS;
        add(scan, entry,
            budget_key_cost(scan->shard, scan->database, entry, is_large ? &metadata.id : NULL));
    }
}

/* The expired fields of a hash are assumed to have its average size. */
static void add_fields(struct scan *scan, const struct keydir_entry *hash, uint64_t from,
                       uint64_t to)
{
    struct metadata metadata;
    struct keydir_cursor cursor;
    if (hash == NULL || !has_subkeys(hash, &metadata) || metadata.count == 0) return;
    const struct keydir *subkeys = store_keydir(scan->shard->store,
                                                space_of_elements(scan->database));
    const struct slice name = {0};
    struct buf key = {0};
    const uint64_t first = keydir_rank(subkeys,
                                       element_key(&key, &metadata.id, ELEMENT_DUE, from, name));
    const uint64_t end = keydir_rank(subkeys,
                                     element_key(&key, &metadata.id, ELEMENT_DUE, to + 1, name));
    buf_close(&key);
    if (first == end) return;

    const struct eviction_cost all = budget_key_cost(scan->shard, scan->database, hash,
                                                     &metadata.id);
    add(scan, keydir_at(subkeys, first, &cursor),
        (struct eviction_cost){.size = all.size / metadata.count * (end - first),
                               .memory = all.memory / metadata.count * (end - first)});
}

/* Scans the timers of one clock, whose expiries run from @from to the present, @to. */
static void scan_fields(struct scan *scan, const struct keydir *keys, uint64_t from, uint64_t to)
{
    struct gc_timer timer = {.due = from};
    while (scan->steps < STEPS_MAX && gc_timer_next(scan->shard, scan->database, &timer) &&
           timer.due <= to) {
        scan->steps += COLLECTION_STEPS;
        if (scan->shard->was_ready && gc_timer_is_locked(scan->shard, scan->database, &timer))
            continue;
        if (may_expire(scan, timer.key, timer.due))
            add_fields(scan, keydir_find(keys, timer.key), from, to);
    }
}

static void scan_garbage(struct scan *scan, const struct keydir *subkeys)
{
    static const uint8_t prefix = ELEMENT_GARBAGE;
    struct keydir_cursor cursor, elements;
    for (const struct keydir_entry *task = keydir_seek(subkeys, slice_of(&prefix, 1), &cursor);
         task != NULL && scan->steps < STEPS_MAX; task = keydir_next(&cursor)) {
        task = gc_skip_inactive(scan->shard, scan->database, task, &cursor);
        if (task == NULL) return;
        const struct slice key = keydir_entry_key(task);
        if (key.data[0] != prefix || key.size != 1 + ELEMENT_ID_SIZE) return;
        const struct element_id id = element_id_at(key.data + 1);
        scan->steps += COLLECTION_STEPS;
        if (jobs_shadow(&scan->shard->jobs, &id)) continue;

        /* The elements that one entry has written have distinct revisions, so each slice changes the front. */
        const struct keydir_entry *first = keydir_seek(subkeys, slice_of(id.bytes, ELEMENT_ID_SIZE),
                                                       &elements);
        add(scan, first != NULL ? first : task,
            budget_key_cost(scan->shard, scan->database, task, &id));
    }
}

static struct eviction_cost total_of(const struct scan *scan)
{
    if (scan->steps < STEPS_MAX || scan->front == 0) return scan->cost;
    return (struct eviction_cost){.size = UNLIMITED_SIZE, .memory = UNLIMITED_SIZE};
}

/* Returns the database's part of reclaim.front. */
static uint64_t measure_database(struct shard *shard, struct reclaim *reclaim, uint32_t database)
{
    struct keydir *const *keydirs = store_spaces(shard->store)->keydirs;
    const struct keydir *keys = keydirs[space_of_keys(database)];
    const struct keydir *subkeys = keydirs[space_of_elements(database)];
    struct scan expired = {.shard = shard, .database = database}, garbage = expired;
    if (keys != NULL) scan_keys(&expired, keys);
    if (keys != NULL && subkeys != NULL) {
        scan_fields(&expired, keys, 0, shard->now.log_ms);
        scan_fields(&expired, keys, EXPIRY_WALL, EXPIRY_WALL | shard->now.wall_ms);
        scan_garbage(&garbage, subkeys);
    }
    reclaim->expired[database] = total_of(&expired);
    reclaim->garbage_size += total_of(&garbage).memory;
    return expired.front + garbage.front;
}

static struct reclaim *measure(struct shard *shard)
{
    struct reclaim *reclaim = &shard->expiry.reclaim;
    const uint64_t index = store_applied_index(shard->store);
    if (reclaim->index == index && reclaim->time.log_ms == shard->now.log_ms &&
        reclaim->time.wall_ms == shard->now.wall_ms)
        return reclaim;
    reclaim->index = index;
    reclaim->time = shard->now;
    reclaim->garbage_size = 0;
    uint64_t front = 0;
    /* The deletion runs outside any job, so a job that asks holds it back like any other. */
    struct job *const running = shard->jobs.running;
    shard->jobs.running = NULL;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) front += measure_database(shard, reclaim, i);
    shard->jobs.running = running;

    if (front != reclaim->front) reclaim->front_ms = shard->core->now_ms;
    reclaim->front = front;
    if (shard->core->now_ms >= reclaim->front_ms + RECLAIM_STUCK_MS || !shard_may_delete(shard)) {
        memset(reclaim->expired, 0, sizeof reclaim->expired);
        reclaim->garbage_size = 0;
    }
    return reclaim;
}

static struct eviction_cost all_expired(const struct reclaim *reclaim)
{
    struct eviction_cost sum = {0};
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        sum.size += reclaim->expired[i].size;
        sum.memory += reclaim->expired[i].memory;
    }
    return sum;
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void hasten(struct shard *shard)
{
    if (!shard->was_ready) return;
    expiry_hasten(shard, shard->core->now_ms);
    shard->gc.next_ms = shard->core->now_ms;
}

/* Returns what the other shards are about to free of the limit @at. */
static uint64_t other_shards_size(const struct shard *shard, uint32_t at)
{
    if (at == EVICTION_INDEX) return ceiling_other_reclaimable(shard);
    for (uint32_t name = 0; name < SPACE_DATABASES && shard->ownership != NULL; name++) {
        if (databases_stored(shard, name) == at) return ownership_budget_other_expired(shard, name);
    }
    return 0;
}

static uint64_t expired_size(struct shard *shard, uint32_t at)
{
    const struct reclaim *reclaim = measure(shard);
    const struct eviction_cost cost = at < SPACE_DATABASES ? reclaim->expired[at]
                                                           : all_expired(reclaim);
    if (cost.memory > 0) hasten(shard);
    return (at == EVICTION_INDEX ? cost.memory : cost.size) + other_shards_size(shard, at);
}

/* Returns what packing may free in this shard, and starts it. */
static uint64_t start_packing(struct shard *shard, enum packable_scope scope)
{
    const uint64_t size = packable_size(shard, scope);
    if (size > 0) packable_request(shard, scope);
    return size;
}

/* Hot collections stay loose in a cache. It is always full, and would keep rewriting their blocks. */
uint64_t reclaim_for_limit(struct shard *shard, uint32_t at)
{
    const uint64_t size = expired_size(shard, at);
    if (at != EVICTION_INDEX) return size;
    return size + start_packing(shard, PACKABLE_COLD) +
           ceiling_other_packable(shard, PACKABLE_COLD);
}

/* Returns what must be freed before the index admits @size more bytes. */
static uint64_t index_excess(const struct shard *shard, uint64_t size)
{
    const struct memory *memory = &shard->memory;
    const uint64_t excess = minus(memory_index_bound(shard) + size + 1, memory->index_size_max);
    const uint64_t limit = memory_keys_limit(shard);
    const uint64_t load = store_memory(shard->store)->load;
    return limit != 0 && load >= limit + excess ? load - limit + 1 : excess;
}

/* Whether the other shards pack all that they can. */
static bool is_critical(const struct shard *shard)
{
    const uint64_t limit = memory_index_limit(shard);
    return memory_index_size(shard) > limit - limit / CRITICAL_DIVISOR ||
           index_excess(shard, 0) > 0;
}

/* Returns what the other shards are about to free by packing. A follower cannot tell whether its leader does that, so
 * an amount that has not shrunk the index stops counting. */
static uint64_t other_packable_size(const struct shard *shard, struct reclaim *reclaim)
{
    if (!is_critical(shard)) return ceiling_other_packable(shard, PACKABLE_COLD);
    const uint64_t size = ceiling_other_packable(shard, PACKABLE_ALL);
    const uint64_t now_ms = shard->core->now_ms;
    /* Samples vary, which must not start the wait again. */
    if (size <= reclaim->futile_size + reclaim->futile_size / 8) return 0;

    if (memory_index_size(shard) < reclaim->lowest_size ||
        now_ms >= reclaim->waited_ms + RECLAIM_STUCK_MS) {
        reclaim->lowest_size = memory_index_size(shard);
        reclaim->lowest_ms = now_ms;
    }
    if (now_ms < reclaim->lowest_ms + RECLAIM_STUCK_MS) return size;
    reclaim->futile_size = size;
    reclaim->lowest_size = UINT64_MAX;
    return 0;
}

/* Overwrites of packed elements need the reserve, so writes also wait for a pass that only frees some of that. */
static bool packing_frees(struct shard *shard, struct reclaim *reclaim, uint64_t excess)
{
    const uint64_t size = start_packing(shard, PACKABLE_ALL) + other_packable_size(shard, reclaim);
    return size > 0 && 2 * size + shard->memory.reserve_size >= excess;
}

/* Scattered deletions free memory only with the next defragmentation. */
static bool awaits_defrag(struct shard *shard, const struct reclaim *reclaim, uint64_t excess)
{
    struct memory *memory = &shard->memory;
    if (reclaim->waited_index == 0 ||
        shard->core->now_ms >= reclaim->waited_ms + RECLAIM_STUCK_MS ||
        memory_own_size(shard) - store_memory(shard->store)->used_size < excess)
        return false;
    if (memory->defrag_index >= reclaim->waited_index) return memory->is_defragmenting;
    memory->defrag_ms = 0;
    return true;
}

static bool frees_excess(struct shard *shard, uint64_t excess)
{
    struct reclaim *reclaim = measure(shard);
    /* The estimates omit the nodes of trees, search indexes, and the regions that the data keeps allocated. */
    const uint64_t estimate = expired_size(shard, EVICTION_INDEX) + reclaim->garbage_size;
    if (2 * estimate >= excess || estimate >= WORTHWHILE_SIZE) {
        hasten(shard);
    } else if (!packing_frees(shard, reclaim, excess)) {
        return awaits_defrag(shard, reclaim, excess);
    }

    reclaim->waited_index = reclaim->index;
    reclaim->waited_ms = shard->core->now_ms;
    return true;
}

NOINLINE bool reclaim_frees_index(struct shard *shard, uint64_t size)
{
    const uint64_t excess = index_excess(shard, size);
    if (excess > 0 && frees_excess(shard, excess)) return true;
    shard->block_writer.packable.pass.has_admitted = true;
    if (excess == 0) shard->expiry.reclaim.lowest_size = UINT64_MAX;
    return false;
}

static bool frees_budget(struct shard *shard, uint32_t at)
{
    const struct eviction_limit *limit = &shard->eviction.limits[at];
    return limit->max != 0 && limit->used > limit->max &&
           expired_size(shard, at) >= limit->used - limit->max;
}

bool reclaim_frees_room(struct shard *shard, uint8_t database, uint64_t size)
{
    const struct eviction *eviction = &shard->eviction;
    if (eviction_is_full(eviction, database))
        return frees_budget(shard, database) || frees_budget(shard, EVICTION_CLUSTER);
    /* Otherwise writes wait for eviction. */
    return !eviction_frees_index(eviction) && reclaim_frees_index(shard, size);
}

NOINLINE bool reclaim_defers(struct eval *eval)
{
    const struct head *head = &eval->session->head;
    if ((eval->command->flags & CMD_WRITE) == 0 || !growth_is_possible(eval->command)) return false;
    /* Blocked pops are served in order, as soon as their element arrives. */
    if (eval->is_local || (head->blocked != NULL && head->blocked->has_waited)) return false;

    /* A job comes here before each of its slices. */
    const bool needs_margin = head->task.is_long &&
                              eval->session->wait.queued_ms < RECLAIM_LARGE_WAIT_MS;
    const uint64_t size = needs_margin ? eval->shard->memory.reserve_size / 4 : 0;
    if (!reclaim_frees_room(eval->shard, eval->database, size)) return false;
    eval_defer(eval, WAIT_EVICTION);
    return true;
}

/* Tells the other leaders of each split database that is near its budget how much has expired here. */
static void report_budgets(struct shard *shard)
{
    struct budgets budgets;
    (void)budget_load(shard, &budgets); /* A database without a budget is not shared. */
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        const uint32_t database = databases_stored(shard, name);
        const bool is_shared = shard->was_ready && shard->eviction.is_enabled &&
                               (ownership_budget_of(shard)->shared >> name & 1) != 0;
        const uint64_t max = budgets.scopes[name].size_max;
        const bool is_near = is_shared &&
                             ownership_budget_total(shard, name) > max - max / NEAR_DIVISOR;
        const uint64_t size = is_near ? measure(shard)->expired[database].size : 0;
        if (size > 0) hasten(shard);
        ownership_budget_note_expired(shard, name, size);
    }
}

/* Packs what is not hot before writes must wait for it, and all else once those of another shard may be waiting. */
static void tick_packing(struct shard *shard, struct reclaim *reclaim, bool is_near)
{
    const uint64_t now_ms = shard->core->now_ms;
    packable_tick(shard, is_near);
    const uint64_t cold_size = is_near ? start_packing(shard, PACKABLE_COLD) : 0;
    if (!shard->is_sharded) return;

    uint64_t size = cold_size;
    if (is_near && !eviction_frees_index(&shard->eviction))
        size = is_critical(shard) ? start_packing(shard, PACKABLE_ALL)
                                  : packable_size(shard, PACKABLE_ALL);
    if (size > 0) reclaim->packable_ms = now_ms;
    if (now_ms < reclaim->packable_ms + DEFRAG_WAIT_MS)
        size += memory_own_size(shard) - store_memory(shard->store)->used_size;
    if (size > 0 || now_ms >= reclaim->packable_ms + REPORT_DELAY_MS) {
        ceiling_note_packable(shard, PACKABLE_COLD, cold_size);
        ceiling_note_packable(shard, PACKABLE_ALL, size);
    }
    if (ceiling_other_packable(shard, PACKABLE_ALL) < reclaim->futile_size / 2)
        reclaim->futile_size = 0;
}

void reclaim_tick(struct shard *shard)
{
    struct reclaim *reclaim = &shard->expiry.reclaim;
    const uint64_t limit = memory_index_limit(shard);
    const bool is_near = memory_index_size(shard) > limit - limit / NEAR_DIVISOR &&
                         replica_leader(shard->replica) != 0;
    uint64_t size = 0;
    tick_packing(shard, reclaim, is_near);
    if (!shard->is_sharded) return;
    if (shard->ownership != NULL) report_budgets(shard);
    if (is_near) {
        size = all_expired(measure(shard)).memory;
        size += reclaim->garbage_size;
    }

    if (size > 0) {
        hasten(shard);
        reclaim->reported_ms = shard->core->now_ms;
    }
    if (size > 0 || shard->core->now_ms >= reclaim->reported_ms + REPORT_DELAY_MS)
        ceiling_note_reclaimable(shard, size);
}
