#include "storage/file_catalog.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"
#include "storage/log_index.h"

void file_catalog_close(struct file_catalog *catalog)
{
    file_catalog_advance(catalog, UINT64_MAX);
    for (uint32_t i = 0; i < catalog->count; i++) mem_free(catalog->files[i]);
    mem_free(catalog->files);
    mem_free(catalog->order);
    *catalog = (struct file_catalog){0};
}

/* Position of the first file whose number is not below @number. */
static NOINLINE uint32_t position_of(const struct file_catalog *catalog, uint32_t number)
{
    uint32_t low = 0;
    uint32_t high = catalog->count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (catalog->files[middle]->file.number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct file_info *file_catalog_find(struct file_catalog *catalog, uint32_t number)
{
    struct file_info **recent = &catalog->recent[number % FILE_RECENT];
    if (*recent != NULL && (*recent)->file.number == number) return *recent;
    const uint32_t at = position_of(catalog, number);
    if (at == catalog->count || catalog->files[at]->file.number != number) return NULL;
    *recent = catalog->files[at];
    return *recent;
}

struct file_info *file_catalog_add_aside(struct file_catalog *catalog, const struct log_file *file)
{
    const uint32_t at = position_of(catalog, file->number);
    CHECK(file->number > 0);
    if (at < catalog->count) CHECK(catalog->files[at]->file.number != file->number);
    catalog->files = log_index_grow(catalog->files, catalog->count, &catalog->capacity,
                                    sizeof(struct file_info *));
    memmove(&catalog->files[at + 1], &catalog->files[at],
            (catalog->count - at) * sizeof(struct file_info *));
    catalog->count++;
    struct file_info *added = mem_alloc(sizeof *added);
    *added = (struct file_info){.file = *file, .handle = -1};
    catalog->files[at] = added;
    return added;
}

struct file_info *file_catalog_add(struct file_catalog *catalog, const struct log_file *file)
{
    struct file_info *added = file_catalog_add_aside(catalog, file);
    if (file->first_index > file->last_index) return added;
    catalog->order = log_index_grow(catalog->order, catalog->order_count, &catalog->order_capacity,
                                    sizeof(struct file_info *));
    catalog->order[catalog->order_count++] = added;
    return added;
}

NOINLINE struct file_info *file_catalog_of_index(const struct file_catalog *catalog, uint64_t index)
{
    uint32_t low = 0; /* the first file that reaches @index */
    uint32_t high = catalog->order_count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (catalog->order[middle]->file.last_index < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == catalog->order_count || catalog->order[low]->file.first_index > index) return NULL;
    return catalog->order[low];
}

void file_catalog_replace(struct file_catalog *catalog, const uint32_t *numbers, uint32_t count,
                          struct file_info *table)
{
    uint32_t kept = 0;
    bool is_placed = table == NULL;
    for (uint32_t at = 0; at < catalog->order_count; at++) {
        struct file_info *file = catalog->order[at];
        bool is_replaced = false;
        for (uint32_t i = 0; i < count; i++) {
            if (file->file.number == numbers[i]) is_replaced = true;
        }
        if (!is_replaced) {
            catalog->order[kept++] = file;
        } else if (!is_placed) {
            catalog->order[kept++] = table;
            is_placed = true;
        }
    }
    CHECK(is_placed);
    catalog->order_count = kept;
}

void file_catalog_drop(struct file_catalog *catalog, struct file_info *file)
{
    const uint32_t at = position_of(catalog, file->file.number);
    CHECK(at < catalog->count);
    CHECK(catalog->files[at] == file);
    catalog->count--;
    memmove(&catalog->files[at], &catalog->files[at + 1],
            (catalog->count - at) * sizeof(struct file_info *));
    catalog->recent[file->file.number % FILE_RECENT] = NULL;
    replaced_drop(&file->replaced, UINT64_MAX, &catalog->replaced_memory);
    mem_free(file);
}

/* ---- what lives ----------------------------------------------------------------------------------- */

static bool stands_for(const struct file_info *file, uint64_t index)
{
    return index >= file->file.first_index && index <= file->file.last_index;
}

static uint64_t expiry_size(uint64_t key_size)
{
    return align_up(EFFECT_HEADER_SIZE + key_size, 8);
}

/* A file is compacted only when the horizon has passed its end, so what its own entries replace needs no record. */
static inline void note_replaced(struct file_catalog *catalog, struct file_info *file,
                                 const struct file_info *by, uint32_t id, uint64_t size)
{
    if (file != by && by->file.last_index > catalog->horizon)
        replaced_add(&file->replaced, &by->file, id, size, &catalog->replaced_memory);
}

/* An effect that set the expiry of a key is not in force any more. It counted only if it lies in another file
 * than the put: in the same one, compaction makes one item of both. */
static inline void expiry_dead(struct file_catalog *catalog, const struct file_info *by,
                               struct file_info *put, uint16_t space, uint64_t revision,
                               uint64_t key_size)
{
    const uint64_t index = revision_index(revision);
    if (stands_for(put, index)) {
        /* The keydir does not know whether the revision is that of the put itself. */
        if (put->has_expiry_changes)
            note_replaced(catalog, put, by, replaced_expiry_id(revision), 0);
        return;
    }

    struct file_info *file = file_catalog_of_index(catalog, index);
    if (file == NULL) return;
    file_catalog_live_take(file, space, expiry_size(key_size));
    note_replaced(catalog, file, by, replaced_expiry_id(revision), expiry_size(key_size));
}

void file_catalog_dead(struct file_catalog *catalog, const struct file_info *file, uint16_t space,
                       const struct keydir_dead *dead, uint64_t key_size)
{
    if (dead->size == 0) return;
    struct file_info *put = file_catalog_find(catalog, dead->file);
    CHECK(put != NULL);
    file_catalog_live_take(put, space, dead->size);
    note_replaced(catalog, put, file, dead->offset, dead->size);
    expiry_dead(catalog, file, put, space, dead->revision, key_size);
}

NOINLINE void file_catalog_expiry(struct file_catalog *catalog, struct file_info *file,
                                  uint16_t space, const struct keydir_info *before)
{
    struct file_info *put = file_catalog_find(catalog, before->place.file);
    CHECK(put != NULL);
    expiry_dead(catalog, file, put, space, before->revision, before->key.size);
    file->has_expiry_changes = true;
    if (put != file) file_catalog_live_add(file, space, expiry_size(before->key.size));
}

NOINLINE void file_catalog_flush(struct file_catalog *catalog, uint32_t database, uint64_t index)
{
    /* A table that is not in the order yet will inherit the lists of its inputs. */
    for (uint32_t i = 0; i < catalog->order_count; i++) {
        struct file_info *file = catalog->order[i];
        file_catalog_replaced(catalog, file, index, file->unflushed_of[database]);
    }

    for (uint32_t i = 0; i < catalog->count; i++) {
        file_catalog_live_take(catalog->files[i], space_of_keys(database), UINT64_MAX);
        catalog->files[i]->unflushed_of[database] = 0;
    }
}

void file_catalog_replaced(struct file_catalog *catalog, struct file_info *file, uint64_t index,
                           uint64_t size)
{
    if (size > 0 && index > catalog->horizon && index > file->file.last_index)
        replaced_add_size(&file->replaced, index, size, &catalog->replaced_memory);
}

uint64_t file_catalog_replaced_size(const struct file_info *file)
{
    /* A flush counts again what earlier entries have replaced. */
    const uint64_t dead_size = file->told > file->live ? file->told - file->live : 0;
    return file->replaced.size < dead_size ? file->replaced.size : dead_size;
}

void file_catalog_advance(struct file_catalog *catalog, uint64_t horizon)
{
    CHECK(horizon >= catalog->horizon);
    catalog->horizon = horizon;
    for (uint32_t i = 0; i < catalog->count; i++)
        replaced_drop(&catalog->files[i]->replaced, horizon, &catalog->replaced_memory);
}

uint64_t file_catalog_live(const struct file_catalog *catalog)
{
    uint64_t live = 0;
    for (uint32_t i = 0; i < catalog->count; i++) {
        const struct file_info *file = catalog->files[i];
        const bool counts = file->state == FILE_GROWING || file->state == FILE_SEALED;
        if (counts) live += file->live;
    }
    return live;
}

void file_catalog_check(const struct file_catalog *catalog)
{
    for (uint32_t i = 1; i < catalog->count; i++) {
        CHECK(catalog->files[i - 1]->file.number < catalog->files[i]->file.number);
    }
    uint64_t last_index = 0;
    for (uint32_t i = 0; i < catalog->order_count; i++) {
        const struct log_file *file = &catalog->order[i]->file;
        CHECK(file->first_index > last_index);
        CHECK(file->last_index + 1 >= file->first_index);
        last_index = file->last_index;
    }

    uint64_t memory = 0;
    for (uint32_t i = 0; i < catalog->count; i++)
        memory += replaced_check(&catalog->files[i]->replaced, catalog->horizon);
    CHECK(memory == catalog->replaced_memory);
}
