#include "storage/store_value.h"

#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/format/compress.h"
#include "storage/store_inner.h"

#define REPLY_END_SIZE 8u
#define TAIL_SAMPLE_BITS 4u

/* The put that a key's entry speaks of. */
struct wanted {
    struct slice key;
    uint32_t value_size;
    bool is_packed;
};

/* The stored value in the effect at @bytes, if that is the put which is @wanted. */
static enum err value_of(struct slice bytes, const struct wanted *wanted, bool verify,
                         struct slice *stored)
{
    const uint64_t head = EFFECT_HEADER_SIZE + wanted->key.size;
    if (!effect_is_put(bytes, wanted->key, wanted->value_size, wanted->is_packed, verify)) {
        return ERR_CORRUPT;
    }
    *stored = slice_of(bytes.data + head, wanted->value_size);
    return OK;
}

static struct wanted wanted_of(const struct keydir_info *info)
{
    return (struct wanted){
        .key = info->key, .value_size = info->value_size, .is_packed = info->is_packed};
}

/* The open file in which @place lies. ERR_CORRUPT: no file that we know reaches so far. */
static NOINLINE enum err file_of(struct store *store, struct place place, uint64_t size,
                                 disk_file *file)
{
    uint64_t used = 0;
    if (store_file_handle(store, place.file, file, &used) != OK) return ERR_CORRUPT;
    if (place.offset > used || size > used - place.offset) return ERR_CORRUPT;
    return OK;
}

/* One in 16 reads of the tail's older half counts for the cache, so that a hot value is there before it leaves the
 * tail. A fixed distance would always miss the same keys of a periodic workload. */
static bool is_sampled(const struct store *store, struct place place)
{
    return (uint32_t)store->tail_hits * 0x9E3779B9u < 1u << (32 - TAIL_SAMPLE_BITS) &&
           tail_is_old(&store->log.tail, place.file, place.offset);
}

/* From the entry or from memory. ERR_AGAIN: it has to be read; the store's scratch has room for its @size. */
static enum err from_memory(struct store *store, const struct keydir_info *info,
                            struct slice *stored, uint64_t *size)
{
    *stored = info->inline_value;
    if (info->is_inline) return OK;
    const struct wanted wanted = wanted_of(info);
    *size = keydir_size_on_disk(info);
    const struct slice memory = log_memory(&store->log, info->place, *size);
    if (memory.data == NULL) return ERR_AGAIN;
    store->tail_hits++;
    const enum err err = value_of(memory, &wanted, false, stored);
    if (err == OK && is_sampled(store, info->place)) store_cache_offer(store, info->place, memory);
    return err;
}

static NOINLINE enum err from_cache(struct store *store, const struct keydir_entry *entry,
                                    struct slice *stored)
{
    const struct keydir_info info = keydir_info(entry);
    *stored = value_cache_get(&store->cache, value_cache_key_of(VALUE_CACHE_STORED, info.place));
    return stored->data != NULL && stored->size == info.value_size ? OK : ERR_AGAIN;
}

enum read_mode { READ_AND_CACHE, READ_ONCE, READ_WAITING };

static FLATTEN NOINLINE enum err from_disk(struct store *store, const struct keydir_entry *entry,
                                           uint64_t size, enum read_mode mode, struct slice *stored)
{
    const struct keydir_info info = keydir_info(entry);
    disk_file file = -1;
    struct disk *disk = store->config.disk;
    enum err err = file_of(store, info.place, size, &file);
    if (err != OK) store_note_damage(store, info.place.file, info.place.offset, size);
    if (err != OK) return err;
    store->scratch.size = 0;
    buf_trim(&store->scratch, MIB);
    uint8_t *at = buf_extend(&store->scratch, size);
    err = mode == READ_WAITING ? disk->read(disk->context, file, info.place.offset, at, size)
                               : disk->read_now(disk->context, file, info.place.offset, at, size);
    if (err == ERR_AGAIN) return err;
    store->tail_misses++;
    const struct wanted wanted = wanted_of(&info);
    if (err == OK) err = value_of(slice_of(at, size), &wanted, true, stored);
    if (err != OK) store_note_damage(store, info.place.file, info.place.offset, size);
    if (err == OK && mode == READ_AND_CACHE)
        store_cache_offer(store, info.place, slice_of(at, size));
    return err == OK || err == ERR_IO ? err : ERR_CORRUPT;
}

static inline enum err read_now(struct store *store, const struct keydir_entry *entry,
                                enum read_mode mode, struct slice *stored)
{
    uint64_t size = 0;
    const struct keydir_info info = keydir_info(entry);
    const enum err err = from_memory(store, &info, stored, &size);
    if (err != ERR_AGAIN || size > STORE_READ_NOW_MAX) return err;
    return from_cache(store, entry, stored) == OK ? OK
                                                  : from_disk(store, entry, size, mode, stored);
}

enum err store_value_now(struct store *store, const struct keydir_entry *entry,
                         struct slice *stored)
{
    return read_now(store, entry, READ_AND_CACHE, stored);
}

enum err store_value_once(struct store *store, const struct keydir_entry *entry,
                          struct slice *stored)
{
    return read_now(store, entry, READ_ONCE, stored);
}

NOINLINE enum err store_value_in_memory(struct store *store, const struct keydir_entry *entry,
                                        struct slice *stored)
{
    uint64_t size = 0;
    const struct keydir_info info = keydir_info(entry);
    const enum err err = from_memory(store, &info, stored, &size);
    return err != ERR_AGAIN || size > STORE_READ_NOW_MAX ? err : from_cache(store, entry, stored);
}

bool store_value_is_in_memory(struct store *store, const struct keydir_entry *entry)
{
    const struct keydir_info info = keydir_info(entry);
    return info.is_inline ||
           log_memory(&store->log, info.place, keydir_size_on_disk(&info)).data != NULL ||
           value_cache_has(&store->cache, value_cache_key_of(VALUE_CACHE_STORED, info.place)) ||
           value_cache_has(&store->cache, value_cache_key_of(VALUE_CACHE_DECODED, info.place));
}

enum err store_value_stored(struct store *store, const struct keydir_entry *entry,
                            struct slice *stored)
{
    uint64_t size = 0;
    const struct keydir_info info = keydir_info(entry);
    const enum err err = from_memory(store, &info, stored, &size);
    return err == ERR_AGAIN ? from_disk(store, entry, size, READ_WAITING, stored) : err;
}

enum err store_value(struct store *store, const struct keydir_entry *entry, struct slice *value)
{
    const struct keydir_info info = keydir_info(entry);
    enum err err = store_value_stored(store, entry, value);
    if (err != OK || !info.is_packed) return err;
    store->unpacked.size = 0;
    buf_trim(&store->unpacked, MIB);
    err = compress_unpack(*value, &store->unpacked);
    *value = buf_slice(&store->unpacked);
    return err;
}

uint64_t store_read_count(const struct store *store)
{
    return store->tail_misses;
}

/* ---- in the background ----------------------------------------------------------------------------- */

static void store_read_done(struct disk_op *op)
{
    struct store_read *read = op->owner;
    read->is_done = true;
    list_remove(&read->link);
    if (read->completed != NULL) list_append(read->completed, &read->link);

    struct slice stored;
    if (!op->flow.is_background && read->bytes.size <= STORE_READ_NOW_MAX &&
        store_read_value(read, &stored) == OK)
        store_cache_offer(read->store, read->place, buf_slice(&read->bytes));
}

void store_read_begin(struct store *store, const struct keydir_entry *entry, struct disk_flow flow,
                      struct store_read *read)
{
    const struct keydir_info info = keydir_info(entry);
    const uint64_t size = keydir_size_on_disk(&info);
    CHECK(!info.is_inline);
    *read = (struct store_read){.store = store,
                                .place = info.place,
                                .value_size = info.value_size,
                                .is_packed = info.is_packed};
    /* What is read can become a reply, which has an end of its own. */
    (void)buf_reserve_exact(&read->bytes, size + REPLY_END_SIZE + info.key.size);
    read->key = slice_of(
        memcpy(read->bytes.data + size + REPLY_END_SIZE, info.key.data, info.key.size),
        info.key.size);
    list_init(&read->link);
    read->op = (struct disk_op){.kind = DISK_READ,
                                .lane = DISK_LANE_READ,
                                .flow = flow,
                                .file = -1,
                                .offset = info.place.offset,
                                .size = size,
                                .done = store_read_done,
                                .owner = read};
    /* A leader applies what its followers have committed, so its own file may not have the value yet. */
    const struct slice memory = log_memory(&store->log, info.place, size);
    if (memory.data != NULL && revision_index(info.revision) > store_persisted_index(store)) {
        buf_append(&read->bytes, memory.data, size);
        read->is_done = read->is_verified = true;
        return;
    }
    store->tail_misses++;
    const enum err err = file_of(store, info.place, size, &read->op.file);
    if (err != OK) {
        read->op.result = err;
        read->is_done = true;
        return;
    }
    read->op.into = buf_extend(&read->bytes, size);
    list_append(&store->reads, &read->link);
    store->config.disk->submit(store->config.disk->context, &read->op);
}

enum err store_read_value(struct store_read *read, struct slice *stored)
{
    CHECK(read->is_done);
    if (read->op.result != OK) return read->op.result == ERR_IO ? ERR_IO : ERR_CORRUPT;
    const struct wanted wanted = {
        .key = read->key, .value_size = read->value_size, .is_packed = read->is_packed};
    const enum err err = value_of(buf_slice(&read->bytes), &wanted, !read->is_verified, stored);
    read->is_verified = err == OK;
    return err;
}

void store_read_close(struct store_read *read)
{
    CHECK(read->is_done || read->bytes.size == 0);
    buf_close(&read->bytes);
    *read = (struct store_read){0};
}

void store_reads_settle(struct store *store)
{
    struct disk *disk = store->config.disk;
    while (!list_empty(&store->reads)) {
        struct store_read *read = LIST_ITEM(store->reads.next, struct store_read, link);
        disk->wait(disk->context, &read->op);
        CHECK(read->is_done);
    }
}

bool store_is_read(const struct store *store, uint32_t number)
{
    if (store_chunks_has(store, number)) return true;
    for (const struct list *at = store->reads.next; at != &store->reads; at = at->next) {
        if (LIST_ITEM(at, const struct store_read, link)->place.file == number) return true;
    }
    return false;
}

/* ---- looking ahead ---------------------------------------------------------------------------------- */

/* Prefetches the first cache lines of @bytes. The CPU prefetches the rest of a longer value by itself. */
static inline void prefetch_lines(struct slice bytes)
{
    const uintptr_t end = (uintptr_t)bytes.data + (bytes.size < 512 ? bytes.size : 512);
    for (uintptr_t at = (uintptr_t)bytes.data & ~(uintptr_t)63; at < end; at += 64)
        __builtin_prefetch((const void *)at);
}

FLATTEN NOINLINE void store_warm(struct store *store, uint16_t space, const struct slice *keys,
                                 const bool *values, uint32_t count,
                                 const struct keydir_entry **guesses)
{
    struct slice found[KEYDIR_WARM_MAX];
    struct place places[KEYDIR_WARM_MAX];
    uint32_t found_count = 0;
    uint32_t place_count = 0;
    keydir_guess(store_keydir(store, space), keys, count, guesses);
    for (uint32_t i = 0; i < count; i++) {
        if (!values[i] || guesses[i] == NULL) continue;
        const struct keydir_info info = keydir_info(guesses[i]);
        found[found_count] = info.is_inline
                                 ? info.inline_value
                                 : log_memory(&store->log, info.place, keydir_size_on_disk(&info));
        if (found[found_count].data != NULL) {
            found_count++;
        } else {
            places[place_count++] = info.place;
        }
    }
    if (place_count > 0) {
        value_cache_locate(&store->cache, places, place_count, found + found_count);
        found_count += place_count;
    }
    /* A prefetch waits for the address of its page. Only in a loop as tight as this do those waits overlap. */
    for (uint32_t i = 0; i < found_count; i++) __builtin_prefetch(found[i].data);
    for (uint32_t i = 0; i < found_count; i++) prefetch_lines(found[i]);
}
