#include "storage/format/flat.h"

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/format/metadata.h"

#define HEADER_SIZE 8u
#define SLOTS_PER_NAME 2u

STATIC_CHECK(FLAT_SIZE_MAX <= UINT16_MAX, "an offset fits in 16 bits");
STATIC_CHECK(FLAT_COUNT_MAX <= UINT16_MAX / SLOTS_PER_NAME, "the count of slots fits in 16 bits");

static uint64_t offset_of_rank(uint64_t rank)
{
    return HEADER_SIZE + rank * sizeof(uint16_t);
}

static uint64_t offset_of_slot(const struct flat *flat, uint64_t slot)
{
    return offset_of_rank(flat->count + slot);
}

static uint64_t first_slot(const struct flat *flat, struct slice name)
{
    return (hash64_seeded(name.data, name.size, flat->seed) & UINT32_MAX) * flat->slot_count >> 32;
}

static uint64_t next_slot(const struct flat *flat, uint64_t slot)
{
    return slot + 1 < flat->slot_count ? slot + 1 : 0;
}

void flat_encode(enum key_type type, const struct element *elements, uint32_t count, uint32_t seed,
                 struct buf *out)
{
    const struct flat flat = {
        .count = count, .slot_count = type == KEY_LIST ? 0 : SLOTS_PER_NAME * count, .seed = seed};
    const uint64_t begin = out->size;
    const uint64_t tables_end = offset_of_slot(&flat, flat.slot_count);
    CHECK(count > 0);
    CHECK(count <= FLAT_COUNT_MAX);

    uint8_t *body = memset(buf_extend(out, tables_end), 0, tables_end);
    put_u16(body, (uint16_t)count);
    put_u16(body + 2, (uint16_t)flat.slot_count);
    put_u32(body + 4, seed);
    for (uint32_t rank = 0; flat.slot_count > 0 && rank < count; rank++) {
        uint64_t slot = first_slot(&flat, elements[rank].name);
        while (get_u16(body + offset_of_slot(&flat, slot)) != 0) slot = next_slot(&flat, slot);
        put_u16(body + offset_of_slot(&flat, slot), (uint16_t)(rank + 1));
    }

    const uint64_t first = out->size;
    for (uint32_t rank = 0; rank < count; rank++) {
        put_u16(out->data + begin + offset_of_rank(rank), (uint16_t)(out->size - first));
        metadata_element_encode(type, &elements[rank], out);
    }
    CHECK(out->size - first <= FLAT_SIZE_MAX);
}

bool flat_decode(struct slice body, struct flat *flat)
{
    if (body.size < HEADER_SIZE) return false;
    *flat = (struct flat){.body = body,
                          .count = get_u16(body.data),
                          .slot_count = get_u16(body.data + 2),
                          .seed = get_u32(body.data + 4)};
    const uint64_t tables_end = offset_of_slot(flat, flat->slot_count);
    if (body.size < tables_end) return false;
    flat->elements = slice_of(body.data + tables_end, body.size - tables_end);
    return flat->count > 0 && flat->count <= FLAT_COUNT_MAX && flat->elements.size <= FLAT_SIZE_MAX;
}

bool flat_at(const struct flat *flat, enum key_type type, uint64_t rank, struct element *element)
{
    if (rank >= flat->count) return false;
    const uint64_t offset = get_u16(flat->body.data + offset_of_rank(rank));
    if (offset > flat->elements.size) return false;
    struct slice rest = slice_of(flat->elements.data + offset, flat->elements.size - offset);
    return metadata_element_read(type, &rest, element);
}

bool flat_find(const struct flat *flat, enum key_type type, struct slice name, uint64_t *rank)
{
    uint64_t slot = first_slot(flat, name);
    for (uint32_t probes = 0; probes < flat->slot_count; probes++, slot = next_slot(flat, slot)) {
        struct element element;
        const uint32_t number = get_u16(flat->body.data + offset_of_slot(flat, slot));
        *rank = number != 0 ? number - 1 : flat->count;
        if (number == 0) return true;
        if (!flat_at(flat, type, *rank, &element)) return false;
        if (slice_equal_short(element.name, name)) return true;
    }
    return false; /* A valid table has a free slot. */
}
