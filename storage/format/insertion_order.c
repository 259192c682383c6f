#include "storage/format/insertion_order.h"

#include <stdlib.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"

#define TAG_SIZE 3u
#define LONG_SIZE 9u
#define TAG_COUNT_MAX (INSERTION_ORDER_SIZE_MAX / TAG_SIZE)
#define SLOT_COUNT 1024u

STATIC_CHECK(TAG_COUNT_MAX < SLOT_COUNT, "a search ends at a free slot");

/* The long form of a name's entry. It begins with the short form. */
struct entry {
    uint8_t bytes[LONG_SIZE];
};

static struct entry entry_of(struct slice name)
{
    struct entry entry = {0};
    put_u64(entry.bytes, hash64(name.data, name.size));
    return entry;
}

static bool is_at(const struct insertion_order *order, uint32_t offset, const struct entry *entry,
                  uint32_t size)
{
    return offset + size <= order->size && memcmp(order->bytes + offset, entry->bytes, size) == 0;
}

/* Returns the offset of the first tag of @entry from @offset on, or the record's size. */
static uint32_t find_tag(const struct insertion_order *order, const struct entry *entry,
                         uint32_t offset)
{
    for (; offset < order->size; offset++) {
        const uint8_t *found = memchr(order->bytes + offset, entry->bytes[0], order->size - offset);
        if (found == NULL) break;
        offset = (uint32_t)(found - order->bytes);
        if (offset % TAG_SIZE == 0 && is_at(order, offset, entry, TAG_SIZE)) return offset;
    }
    return order->size;
}

void insertion_order_decode(struct insertion_order *order, struct slice value)
{
    const bool is_valid = value.size <= INSERTION_ORDER_SIZE_MAX && value.size % TAG_SIZE == 0;
    order->size = is_valid ? (uint32_t)value.size : 0;
    if (order->size > 0) memcpy(order->bytes, value.data, order->size);
}

bool insertion_order_append(struct insertion_order *order, struct slice name)
{
    const struct entry entry = entry_of(name);
    const uint32_t size = find_tag(order, &entry, 0) < order->size ? LONG_SIZE : TAG_SIZE;
    if (order->size + size > INSERTION_ORDER_SIZE_MAX) return false;
    memcpy(order->bytes + order->size, entry.bytes, size);
    order->size += size;
    return true;
}

/* A short entry had no equal tag before it, and entries are only appended. It is thus the first match. */
bool insertion_order_remove(struct insertion_order *order, struct slice name)
{
    const struct entry entry = entry_of(name);
    const uint32_t first = find_tag(order, &entry, 0);
    if (first == order->size) return false;

    uint32_t offset = first;
    while (offset < order->size && !is_at(order, offset, &entry, LONG_SIZE))
        offset = find_tag(order, &entry, offset + TAG_SIZE);
    const uint32_t size = offset < order->size ? LONG_SIZE : TAG_SIZE;
    if (size == TAG_SIZE) offset = first;
    order->size -= size;
    memmove(order->bytes + offset, order->bytes + offset + size, order->size - offset);
    return true;
}

/* ---- sorting --------------------------------------------------------------------------------- */

struct integer {
    int64_t value;
    uint16_t rank;
};

static int compare_integers(const void *a, const void *b)
{
    const int64_t left = ((const struct integer *)a)->value;
    const int64_t right = ((const struct integer *)b)->value;
    return (left > right) - (left < right);
}

static uint32_t first_slot(const uint8_t *tag)
{
    return get_u16(tag) % SLOT_COUNT;
}

/* A hash table of each tag's position plus 1. Linear probing finds equal tags in the order of the record. */
static void index_tags(const struct insertion_order *order, uint16_t slots[SLOT_COUNT])
{
    for (uint32_t offset = 0; offset < order->size; offset += TAG_SIZE) {
        uint32_t slot = first_slot(order->bytes + offset);
        while (slots[slot] != 0) slot = (slot + 1) % SLOT_COUNT;
        slots[slot] = (uint16_t)(offset / TAG_SIZE + 1);
    }
}

/* The position of the entry of @name, plus 1; 0: it has none. */
static uint32_t look_up(const struct insertion_order *order, const uint16_t slots[SLOT_COUNT],
                        struct slice name)
{
    const struct entry entry = entry_of(name);
    uint32_t first = 0;
    for (uint32_t slot = first_slot(entry.bytes); slots[slot] != 0;
         slot = (slot + 1) % SLOT_COUNT) {
        const uint32_t offset = (slots[slot] - 1u) * TAG_SIZE;
        if (!is_at(order, offset, &entry, TAG_SIZE)) continue;
        if (is_at(order, offset, &entry, LONG_SIZE)) return slots[slot];
        if (first == 0) first = slots[slot];
    }
    return first;
}

/* Fills @ranks with the integers that have no entry, in ascending order. Marks them in @is_placed. */
static uint32_t sort_integers(const struct insertion_order *order, const uint16_t slots[SLOT_COUNT],
                              const struct element *elements, uint32_t count, bool is_whole,
                              uint16_t *ranks, bool *is_placed)
{
    struct integer integers[INSERTION_ORDER_COUNT_MAX];
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        integers[found].rank = (uint16_t)i;
        found += slice_int64(elements[i].name, &integers[found].value);
    }

    uint32_t kept = 0;
    for (uint32_t i = 0; i < found; i++) {
        if ((is_whole && found == count) ||
            look_up(order, slots, elements[integers[i].rank].name) == 0)
            integers[kept++] = integers[i];
    }
    qsort(integers, kept, sizeof *integers, compare_integers);
    for (uint32_t i = 0; i < kept; i++) {
        ranks[i] = integers[i].rank;
        is_placed[ranks[i]] = true;
    }
    return kept;
}

void insertion_order_sort(const struct insertion_order *order, enum key_type type,
                          const struct element *elements, uint32_t count, bool is_whole,
                          uint16_t *ranks)
{
    uint16_t slots[SLOT_COUNT] = {0};
    uint16_t owners[1 + TAG_COUNT_MAX] = {0}; /* By the result of look_up(): a rank plus 1. */
    bool is_placed[INSERTION_ORDER_COUNT_MAX] = {0};
    CHECK(count <= INSERTION_ORDER_COUNT_MAX);
    index_tags(order, slots);
    uint32_t done = type == KEY_SET
                        ? sort_integers(order, slots, elements, count, is_whole, ranks, is_placed)
                        : 0;

    for (uint32_t i = 0; i < count; i++) {
        const uint32_t position = is_placed[i] ? 0 : look_up(order, slots, elements[i].name);
        if (position == 0 || owners[position] != 0) continue;
        owners[position] = (uint16_t)(i + 1);
        is_placed[i] = true;
    }
    for (uint32_t position = 1; position <= order->size / TAG_SIZE; position++) {
        if (owners[position] != 0) ranks[done++] = owners[position] - 1;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!is_placed[i]) ranks[done++] = (uint16_t)i;
    }
    CHECK(done == count);
}
