#include "node/engine/batch/fetch.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/format/compress.h"
#include "storage/store_value.h"

#define CHECKSUM_SPEEDUP 4u /* Verifying bytes is this much faster than decompressing them. */
#define VALUE_COST 512u     /* The fixed cost of a value, in decompressed bytes. */
#define INLINE_CAPACITY 4u

/* A value has at most one holder of each kind. Without any, it is freed when its read completes. */
enum holder { BY_COMMAND, BY_PREFETCH, HOLDER_COUNT };

enum stage {
    STAGE_READING,  /* In the store's list, then in fetches.completed. */
    STAGE_VERIFIED, /* In fetches.completed, like the next stage. */
    STAGE_DECOMPRESSING,
    STAGE_POSTPONED, /* Its prefetch has no room for the decompressed value. */
    STAGE_READY,
};

struct fetched {
    struct store_read read;
    struct compress_undo undo;
    struct fetch *holders[HOLDER_COUNT];
    struct slice value; /* As stored, until it is ready. */
    uint64_t size;      /* Stored plus decompressed. */
    enum stage stage;
    enum err result;
    bool is_evictable; /* A command has used it, or it came from the page cache. */
};

struct fetch {
    struct fetches *owner;
    enum holder kind;
    bool has_missed, is_full; /* See fetch_take_miss() and fetch_is_full(). */
    uint64_t epoch;
    struct fetched **values; /* A hash table by place, with linear probing; NULL: a free slot. */
    uint32_t count;
    uint32_t capacity; /* A power of two, at least twice the count. */
    uint64_t missing_count, missing_size;
    uint64_t kept_size;
    struct fetch_limits limits;  /* Of a command's fetch, only value_max is set. */
    uint64_t progress;           /* See fetch_note_progress(). */
    const struct fetch *awaited; /* See fetch_await(). */
    struct fetched *inline_values[INLINE_CAPACITY];
};

/* ---- values and their holders ----------------------------------------------------------------- */

/* Adds @value to all totals that include it, or with a @sign of -1 subtracts it. */
static void account(struct fetches *fetches, const struct fetched *value, int64_t sign)
{
    const uint64_t size = (uint64_t)sign * value->size;
    fetches->size += size;
    if (value->holders[BY_PREFETCH] != NULL) {
        fetches->prefetch_size += size;
        if (value->holders[BY_COMMAND] == NULL) fetches->idle_size += size;
    }
    for (uint32_t i = 0; i < HOLDER_COUNT; i++) {
        struct fetch *holder = value->holders[i];
        if (holder == NULL) continue;
        holder->kept_size += size;
        if (value->stage >= STAGE_POSTPONED) continue;
        holder->missing_count += (uint64_t)sign;
        holder->missing_size += size;
    }
}

static void set_stage(struct fetches *fetches, struct fetched *value, enum stage stage)
{
    account(fetches, value, -1);
    if (stage == STAGE_DECOMPRESSING) value->size += compress_raw_size(value->value);
    value->stage = stage;
    account(fetches, value, 1);
    list_remove(&value->read.link);
    if (stage < STAGE_POSTPONED) list_append(&fetches->completed, &value->read.link);
}

/* Returns true if it has freed @value. */
static bool free_if_orphaned(struct fetches *fetches, struct fetched *value)
{
    if (value->holders[BY_COMMAND] != NULL || value->holders[BY_PREFETCH] != NULL ||
        !value->read.is_done)
        return false;
    fetches->size -= value->size;
    list_remove(&value->read.link);
    store_read_close(&value->read);
    buf_close(&value->undo.out);
    mem_free(value);
    return true;
}

/* Where the value at @place is in the table, or would be. */
static uint32_t slot_of(const struct fetch *fetch, struct place place)
{
    const uint64_t mixed = ((uint64_t)place.file << 32 | place.offset) * 0x9e3779b97f4a7c15u;
    uint32_t slot = (uint32_t)(mixed >> 32) & (fetch->capacity - 1);
    for (;;) {
        const struct fetched *value = fetch->values[slot];
        if (value == NULL) return slot;
        if (value->read.place.file == place.file && value->read.place.offset == place.offset) {
            return slot;
        }
        slot = (slot + 1) & (fetch->capacity - 1);
    }
}

static struct fetched *find(const struct fetch *fetch, struct place place)
{
    if (fetch == NULL || fetch->epoch != fetch->owner->epoch) return NULL;
    return fetch->values[slot_of(fetch, place)];
}

static void rehash(struct fetch *fetch, uint32_t capacity)
{
    struct fetched **old = fetch->values;
    const uint32_t old_capacity = fetch->capacity;
    fetch->capacity = capacity;
    fetch->values = mem_zero(capacity * sizeof(struct fetched *));
    for (uint32_t i = 0; i < old_capacity; i++) {
        if (old[i] != NULL) fetch->values[slot_of(fetch, old[i]->read.place)] = old[i];
    }
    if (old != fetch->inline_values) mem_free(old);
}

static void hold(struct fetch *fetch, struct fetched *value)
{
    CHECK(value->holders[fetch->kind] == NULL);
    if (2 * (fetch->count + 1) > fetch->capacity) rehash(fetch, 4 * fetch->capacity);
    fetch->values[slot_of(fetch, value->read.place)] = value;
    fetch->count++;

    account(fetch->owner, value, -1);
    value->holders[fetch->kind] = fetch;
    account(fetch->owner, value, 1);
    if (fetch->kind == BY_PREFETCH) return;
    value->is_evictable = true;
    if (value->stage == STAGE_POSTPONED) set_stage(fetch->owner, value, STAGE_VERIFIED);
}

/* The table must be rehashed before the next lookup. */
static void release(struct fetch *fetch, uint32_t slot)
{
    struct fetched *value = fetch->values[slot];
    fetch->values[slot] = NULL;
    fetch->count--;
    account(fetch->owner, value, -1);
    value->holders[fetch->kind] = NULL;
    account(fetch->owner, value, 1);
    (void)free_if_orphaned(fetch->owner, value); /* Otherwise fetches_turn() or a holder does. */
}

static struct fetched *create_value(struct fetches *fetches, uint64_t size)
{
    struct fetched *value = mem_alloc(sizeof *value);
    *value = (struct fetched){.size = size};
    fetches->size += size;
    return value;
}

static struct fetched *begin_read(struct fetch *fetch, struct store *store,
                                  const struct keydir_entry *entry, struct disk_flow flow)
{
    struct fetches *fetches = fetch->owner;
    const struct keydir_info info = keydir_info(entry);
    struct fetched *value = create_value(fetches, keydir_size_on_disk(&info));
    fetches->count++;
    fetch->has_missed = true;
    if (flow.id == NULL) flow.id = fetch;
    store_read_begin(store, entry, flow, &value->read);
    value->read.completed = &fetches->completed;
    if (value->read.is_done) list_append(&fetches->completed, &value->read.link);
    return value;
}

static bool prefetch_has_room(const struct fetch *prefetch, uint64_t size)
{
    const struct fetches *fetches = prefetch->owner;
    /* The total includes the reads of clients that have left, which cannot be canceled. */
    return prefetch->kept_size + size <= prefetch->limits.kept_max &&
           fetches->prefetch_size + size <= prefetch->limits.total_max / 2 &&
           fetches->size + size <= prefetch->limits.total_max;
}

/* ---- all fetches ------------------------------------------------------------------------------ */

void fetches_init(struct fetches *fetches)
{
    *fetches = (struct fetches){.epoch = 1};
    list_init(&fetches->completed);
}

static void finish(struct fetches *fetches, struct fetched *value, enum err result)
{
    value->result = result;
    set_stage(fetches, value, STAGE_READY);
}

void fetches_void(struct fetches *fetches)
{
    fetches->epoch++;
    LIST_EACH(struct fetched, value, &fetches->completed, read.link) {
        if (!free_if_orphaned(fetches, value)) finish(fetches, value, ERR_AGAIN);
    }
}

void fetches_close(struct fetches *fetches)
{
    fetches_void(fetches);
    CHECK(fetches->size == 0);
    CHECK(fetches->prefetch_size == 0);
    CHECK(fetches->idle_size == 0);
}

static bool is_too_big(uint64_t size, uint64_t max)
{
    return max != 0 && size > max;
}

static void begin_decompressing(struct fetches *fetches, struct fetched *value)
{
    const struct fetch *command = value->holders[BY_COMMAND];
    const uint64_t raw_size = compress_raw_size(value->value);
    struct fetch *prefetch = value->holders[BY_PREFETCH];
    if (prefetch != NULL &&
        (raw_size > FETCH_UNPACK_NOW_MAX || !prefetch_has_room(prefetch, raw_size))) {
        if (command == NULL) {
            set_stage(fetches, value, STAGE_POSTPONED);
            return;
        }
        release(prefetch, slot_of(prefetch, value->read.place));
        rehash(prefetch, prefetch->capacity);
    }
    if (command != NULL && is_too_big(value->size + raw_size, command->limits.value_max)) {
        finish(fetches, value, ERR_TOO_BIG);
        return;
    }
    (void)buf_extend(&value->undo.out, FETCH_FRONT_SIZE);
    set_stage(fetches, value, STAGE_DECOMPRESSING);
}

/* Verifies @value and decompresses some of it. Returns the part of @budget that it has used. */
static uint64_t advance(struct fetches *fetches, struct fetched *value, uint64_t budget)
{
    uint64_t cost = VALUE_COST;
    if (value->stage == STAGE_READING) {
        cost += value->size / CHECKSUM_SPEEDUP;
        const enum err err = store_read_value(&value->read, &value->value);
        if (err != OK || !value->read.is_packed) finish(fetches, value, err);
    }
    if (value->stage <= STAGE_VERIFIED) begin_decompressing(fetches, value);
    if (value->stage != STAGE_DECOMPRESSING) return cost;

    const struct buf *out = &value->undo.out;
    const uint64_t before = out->size;
    const enum err err = compress_undo_step(&value->undo, value->value, budget);
    if (err == ERR_MORE) { /* Small values do not wait for the rest of it. */
        list_remove(&value->read.link);
        list_append(&fetches->completed, &value->read.link);
        return budget;
    }
    value->value = slice_of(out->data + value->undo.base, out->size - value->undo.base);
    finish(fetches, value, err);
    return cost + out->size - before;
}

void fetches_turn(struct fetches *fetches)
{
    for (uint64_t used = 0; used < FETCH_SLICE_SIZE && fetches_are_due(fetches);) {
        struct fetched *value = LIST_ITEM(fetches->completed.next, struct fetched, read.link);
        if (!free_if_orphaned(fetches, value))
            used += advance(fetches, value, FETCH_SLICE_SIZE - used);
    }
}

/* ---- one command ------------------------------------------------------------------------------ */

static struct fetch *create(struct fetches *fetches, enum holder kind)
{
    struct fetch *fetch = mem_alloc(sizeof *fetch);
    *fetch = (struct fetch){.owner = fetches,
                            .kind = kind,
                            .epoch = fetches->epoch,
                            .values = fetch->inline_values,
                            .capacity = INLINE_CAPACITY};
    return fetch;
}

bool fetch_has(const struct fetches *fetches, const struct fetch *fetch,
               const struct keydir_entry *entry, struct slice *value)
{
    const struct fetched *found = find(fetch, keydir_info(entry).place);
    if (found == NULL || found->stage != STAGE_READY || found->result != OK) return false;
    CHECK(fetch->owner == fetches);
    *value = found->value;
    return true;
}

bool fetch_includes(const struct fetch *fetch, const struct keydir_entry *entry)
{
    return find(fetch, keydir_info(entry).place) != NULL;
}

bool fetch_take(struct fetch *fetch, struct slice value, struct buf *bytes, uint64_t *offset)
{
    if (fetch == NULL || value.size <= FETCH_UNPACK_NOW_MAX) return false;
    for (uint32_t i = 0; i < fetch->capacity; i++) {
        struct fetched *found = fetch->values[i];
        if (found == NULL || found->stage != STAGE_READY || found->value.data != value.data)
            continue;
        CHECK(found->holders[BY_PREFETCH] == NULL); /* It holds no value of this size. */
        struct buf *owner = found->read.is_packed ? &found->undo.out : &found->read.bytes;
        *offset = (uint64_t)(value.data - owner->data);
        *bytes = *owner;
        *owner = (struct buf){0};
        found->value = (struct slice){0};
        return true;
    }
    return false;
}

bool fetch_is_full(const struct fetch *fetch)
{
    return fetch == NULL || fetch->is_full || fetch->missing_count >= FETCH_COUNT_MAX ||
           fetch->missing_size >= FETCH_AHEAD_SIZE;
}

/* Returns OK if *@of, which this may create, can hold another value of @size bytes. */
static enum err admit(struct fetches *fetches, struct fetch **of, uint64_t size,
                      const struct fetch_limits *limits)
{
    if (*of != NULL && (*of)->epoch != fetches->epoch) {
        fetch_end(*of);
        *of = NULL;
    }
    if (*of == NULL) {
        /* No command waits for prefetched values to go, because their sessions may be blocked. */
        const uint64_t used = fetches->size - fetches->idle_size;
        if (used > 0 && used + size > limits->total_max) return ERR_AGAIN;
        *of = create(fetches, BY_COMMAND);
    }
    struct fetch *fetch = *of;
    fetch->limits.value_max = limits->value_max;
    if (fetch->kept_size > limits->kept_max) return ERR_TOO_BIG;
    const bool is_far = fetch->missing_count >= FETCH_COUNT_MAX ||
                        fetch->missing_size + size > FETCH_AHEAD_SIZE;
    return is_far && fetch->missing_count > 0 ? ERR_AGAIN : OK;
}

enum err fetch_value(struct fetches *fetches, struct fetch **of, struct store *store,
                     const struct keydir_entry *entry, struct fetch_limits limits,
                     struct slice *value)
{
    if (*of != NULL && (*of)->kind == BY_PREFETCH) {
        fetch_prefetch(*of, limits.shared, store, entry);
        return fetch_has(fetches, *of, entry, value) ? OK : ERR_AGAIN;
    }
    const struct keydir_info info = keydir_info(entry);
    const uint64_t size = keydir_size_on_disk(&info);
    if (is_too_big(size, limits.value_max)) return ERR_TOO_BIG;

    struct fetched *found = find(*of, info.place);
    if (found == NULL) {
        const enum err err = admit(fetches, of, size, &limits);
        if (err != OK) return err;
        found = find(limits.shared, info.place);
        if (found == NULL) found = begin_read(*of, store, entry, limits.flow);
        hold(*of, found);
    }
    if (found->stage != STAGE_READY) return ERR_AGAIN;
    *value = found->value;
    if (found->result != OK && found->result != ERR_TOO_BIG) {
        store_note_damage(store, info.place.file, info.place.offset, keydir_size_on_disk(&info));
    }
    return found->result;
}

void fetch_keep_only(struct fetch **fetch, const struct keydir_entry *entry)
{
    if (*fetch == NULL || fetch_includes(*fetch, entry)) return;
    fetch_end(*fetch);
    *fetch = NULL;
}

bool fetch_waits(const struct fetch *fetch)
{
    if (fetch == NULL) return false;
    return fetch->missing_count > 0 ||
           (fetch->awaited != NULL && fetch->awaited->missing_count > 0);
}

bool fetch_take_miss(struct fetch *fetch)
{
    const bool has_missed = fetch->has_missed;
    fetch->has_missed = false;
    return has_missed;
}

bool fetch_note_progress(struct fetch *fetch, uint64_t progress)
{
    if (progress <= fetch->progress) return false;
    fetch->progress = progress;
    return true;
}

void fetch_end(struct fetch *fetch)
{
    if (fetch == NULL) return;
    for (uint32_t i = 0; fetch->count > 0; i++) {
        if (fetch->values[i] != NULL) release(fetch, i);
    }
    CHECK(fetch->kept_size == 0);
    CHECK(fetch->missing_count == 0);
    if (fetch->values != fetch->inline_values) mem_free(fetch->values);
    mem_free(fetch);
}

/* ---- prefetches ------------------------------------------------------------------------------- */

struct fetch *fetch_create_prefetch(struct fetches *fetches, struct fetch_limits limits)
{
    struct fetch *prefetch = create(fetches, BY_PREFETCH);
    prefetch->limits = limits;
    return prefetch;
}

/* A value from the page cache is kept, which saves its command the system calls. */
static struct fetched *copy_value(struct fetches *fetches, const struct keydir_info *info,
                                  struct slice stored)
{
    struct fetched *value = create_value(fetches, keydir_size_on_disk(info));
    value->read.place = info->place;
    value->read.is_packed = info->is_packed;
    value->read.is_done = value->is_evictable = true;
    list_init(&value->read.link);
    (void)buf_reserve_exact(&value->read.bytes, stored.size);
    buf_append(&value->read.bytes, stored.data, stored.size);
    value->value = buf_slice(&value->read.bytes);
    set_stage(fetches, value, info->is_packed ? STAGE_VERIFIED : STAGE_READY);
    return value;
}

void fetch_prefetch(struct fetch *prefetch, const struct fetch *command, struct store *store,
                    const struct keydir_entry *entry)
{
    const struct keydir_info info = keydir_info(entry);
    struct fetched *value = find(command, info.place);
    const uint64_t size = value != NULL ? value->size : keydir_size_on_disk(&info);
    CHECK(prefetch->kind == BY_PREFETCH);
    if (size > FETCH_UNPACK_NOW_MAX || find(prefetch, info.place) != NULL ||
        store_value_is_in_memory(store, entry))
        return;
    if (prefetch->count >= FETCH_PREFETCH_COUNT_MAX || !prefetch_has_room(prefetch, size) ||
        prefetch->epoch != prefetch->owner->epoch) {
        prefetch->is_full = true;
        return;
    }

    struct slice stored;
    if (value == NULL) {
        const enum err err = store_value_now(store, entry, &stored);
        if (err != OK && err != ERR_AGAIN) return; /* The command reports it. */
        value = err == OK ? copy_value(prefetch->owner, &info, stored)
                          : begin_read(prefetch, store, entry, prefetch->limits.flow);
    }
    hold(prefetch, value);
}

void fetch_evict_used(struct fetch *prefetch)
{
    for (uint32_t i = 0; i < prefetch->capacity; i++) {
        if (prefetch->values[i] != NULL && prefetch->values[i]->is_evictable) release(prefetch, i);
    }
    rehash(prefetch, prefetch->capacity);
    prefetch->is_full = false;
}

void fetch_await(struct fetch *fetch, const struct fetch *prefetch)
{
    if (fetch != NULL) fetch->awaited = prefetch;
}
