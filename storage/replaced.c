#include "storage/replaced.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

/* In a large database, a segment replaces only a few effects of each file. */
#define BLOCK_IDS_MIN 4u
/* More than an iteration can apply, so that loading catches up with the writes. */
#define LOAD_STEP_IDS (16u * REPLACED_BLOCK_IDS_MAX)

static uint64_t block_memory(uint32_t capacity)
{
    return sizeof(struct replaced_block) + (uint64_t)capacity * sizeof(uint32_t);
}

static NOINLINE void add_block(struct replaced *list, uint64_t index, uint32_t capacity,
                               uint64_t *memory)
{
    if (capacity < BLOCK_IDS_MIN) capacity = BLOCK_IDS_MIN;
    if (capacity > REPLACED_BLOCK_IDS_MAX) capacity = REPLACED_BLOCK_IDS_MAX;

    struct replaced_block *block = mem_alloc(block_memory(capacity));
    *block = (struct replaced_block){.next = list->first, .index = index, .capacity = capacity};
    list->first = block;
    *memory += block_memory(capacity);
}

void replaced_add(struct replaced *list, const struct log_file *by, uint32_t id, uint64_t size,
                  uint64_t *memory)
{
    const struct replaced_block *newest = list->first;
    if (newest == NULL || newest->index < by->first_index || newest->index > by->last_index) {
        add_block(list, by->last_index, 0, memory);
    } else if (newest->count == newest->capacity) {
        add_block(list, by->last_index, 2 * newest->capacity, memory);
    }

    struct replaced_block *block = list->first;
    block->ids[block->count++] = id;
    block->size += size;
    list->size += size;
    list->unloaded_count++;
}

void replaced_add_size(struct replaced *list, uint64_t index, uint64_t size, uint64_t *memory)
{
    if (list->first == NULL || list->first->index != index) add_block(list, index, 0, memory);
    list->first->size += size;
    list->size += size;
}

static struct replaced_block *unlink_block(struct replaced *list, struct replaced_block **link)
{
    struct replaced_block *block = *link;
    CHECK(block != NULL);
    *link = block->next;
    list->size -= block->size;
    list->unloaded_count -= block->count - block->loaded_count;
    return block;
}

void replaced_drop(struct replaced *list, uint64_t index, uint64_t *memory)
{
    for (struct replaced_block **link = &list->first; *link != NULL;) {
        if ((*link)->index > index) {
            link = &(*link)->next;
            continue;
        }
        *memory -= block_memory((*link)->capacity);
        mem_free(unlink_block(list, link));
    }
}

struct replaced_block *replaced_move(struct replaced *from, struct replaced *to)
{
    struct replaced_block *block = unlink_block(from, &from->first);
    block->loaded_count = 0;
    block->next = to->first;
    to->first = block;
    to->size += block->size;
    to->unloaded_count += block->count;
    return block;
}

uint64_t replaced_check(const struct replaced *list, uint64_t index)
{
    uint64_t memory = 0, size = 0, unloaded_count = 0;
    for (const struct replaced_block *block = list->first; block != NULL; block = block->next) {
        CHECK(block->index > index);
        CHECK(block->count <= block->capacity);
        memory += block_memory(block->capacity);
        size += block->size;
        unloaded_count += block->count - block->loaded_count;
    }

    CHECK(size == list->size);
    CHECK(unloaded_count == list->unloaded_count);
    return memory;
}

/* ---- lookups ------------------------------------------------------------------------------------- */

/* No effect is shorter than its header, so each has its own bit. */
static uint64_t bit_of(uint64_t offset)
{
    return offset / EFFECT_HEADER_SIZE;
}

void replaced_set_begin(struct replaced_set *set, struct replaced *list, uint64_t file_size)
{
    const uint64_t size = bit_of(file_size) / 8 + 1;
    replaced_set_close(set);
    memset(buf_extend(&set->puts, size), 0, size);

    for (struct replaced_block *block = list->first; block != NULL; block = block->next) {
        list->unloaded_count += block->loaded_count;
        block->loaded_count = 0;
    }
}

static void set_add(struct replaced_set *set, uint32_t id)
{
    const uint64_t bit = bit_of(id);
    if (!replaced_is_put(id)) {
        keyset_add(&set->expiries, 0, slice_of(&id, sizeof id));
    } else if (bit / 8 < set->puts.size) { /* The offset may come from a corrupt hint. */
        set->puts.data[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
}

bool replaced_set_load(struct replaced_set *set, struct replaced *list)
{
    uint32_t count = 0;
    for (struct replaced_block *block = list->first;
         list->unloaded_count > 0 && count < LOAD_STEP_IDS; block = block->next) {
        CHECK(block != NULL);
        count += block->count - block->loaded_count;
        list->unloaded_count -= block->count - block->loaded_count;
        while (block->loaded_count < block->count) set_add(set, block->ids[block->loaded_count++]);
    }
    return list->unloaded_count == 0;
}

bool replaced_set_has(const struct replaced_set *set, uint32_t id)
{
    const uint64_t bit = bit_of(id);
    if (!replaced_is_put(id)) return keyset_has(&set->expiries, 0, slice_of(&id, sizeof id));
    return bit / 8 < set->puts.size && (set->puts.data[bit / 8] >> bit % 8 & 1) != 0;
}

void replaced_set_close(struct replaced_set *set)
{
    buf_close(&set->puts);
    keyset_close(&set->expiries);
}
