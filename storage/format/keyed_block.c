#include "storage/format/keyed_block.h"

#include "storage/base/check.h"

STATIC_CHECK(sizeof(struct keyed_block_mask) == 38,
             "a mask has no padding, and is in memory even in a delta");
STATIC_CHECK(KEYED_BLOCK_NAME_SIZE_MAX <= UINT8_MAX, "the size of a name fits in a byte");

bool keyed_block_may_hold(struct slice key)
{
    return key.size > ELEMENT_PREFIX_SIZE && key.size <= KEYED_BLOCK_KEY_SIZE_MAX &&
           key.data[0] < ELEMENT_MERGE && key.data[ELEMENT_ID_SIZE] >= ELEMENT_NAME &&
           key.data[ELEMENT_ID_SIZE] <= ELEMENT_POSITION;
}

struct slice keyed_block_key_make(struct keyed_block_key *key, const uint8_t *id, uint8_t section,
                                  struct slice name)
{
    if (name.size > KEYED_BLOCK_NAME_SIZE_MAX) name.size = KEYED_BLOCK_NAME_SIZE_MAX + 1;
    memmove(key->bytes, id, ELEMENT_ID_SIZE);
    memmove(key->bytes + ELEMENT_PREFIX_SIZE, name.data, name.size);
    key->size = ELEMENT_PREFIX_SIZE + (uint32_t)name.size;
    return keyed_block_key_in(key, section);
}

bool keyed_block_mask_decode(struct slice value, struct keyed_block_mask *mask)
{
    if (value.size != sizeof *mask) return false;
    memcpy(mask, value.data, sizeof *mask);
    return mask->count <= BLOCK_COUNT_MAX && mask->live_count > 0 &&
           mask->live_count + block_mask_count(&mask->removed) == mask->count;
}

uint16_t keyed_block_share(const struct block *block, uint32_t at)
{
    const uint64_t size = sizeof(uint8_t) + sizeof(uint16_t) + block->offsets[at + 1] -
                          block->offsets[at];
    return (uint16_t)(size * KEYED_BLOCK_SHARES / block->bytes.size);
}

void keyed_block_mask_remove(struct keyed_block_mask *mask, uint32_t at, uint16_t share)
{
    block_mask_set(&mask->removed, at);
    mask->live_count--;
    mask->removed_share = (uint16_t)(mask->removed_share + share);
}

void keyed_block_encode(const struct element *entries, uint32_t count, struct buf *out)
{
    CHECK(count > 0);
    CHECK(count <= BLOCK_COUNT_MAX);
    buf_u16(out, (uint16_t)count);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) CHECK(slice_compare(entries[i - 1].name, entries[i].name) < 0);
        CHECK(entries[i].name.size <= KEYED_BLOCK_NAME_SIZE_MAX);
        CHECK(entries[i].value.size <= BLOCK_VALUE_SIZE_MAX);
        buf_u8(out, (uint8_t)entries[i].name.size);
    }
    for (uint32_t i = 0; i < count; i++) buf_u16(out, (uint16_t)entries[i].value.size);
    for (uint32_t i = 0; i < count; i++) {
        buf_append(out, entries[i].name.data, entries[i].name.size);
        buf_append(out, entries[i].value.data, entries[i].value.size);
    }
}

/* Every name begins with a number of at least 4 bytes, which nearly always decides. */
static bool precedes(struct slice a, struct slice b)
{
    return __builtin_bswap32(get_u32(a.data)) < __builtin_bswap32(get_u32(b.data)) ||
           slice_compare(a, b) < 0;
}

bool keyed_block_decode(struct block *block, struct slice subkey, struct slice value)
{
    struct block_key key;
    block->key = (struct block_key){0};
    if (subkey.data[ELEMENT_ID_SIZE] == ELEMENT_BLOCK)
        return block_key_decode(subkey, &key) && block_decode(block, &key, value);

    const uint64_t count = value.size >= 2 ? get_u16(value.data) : 0;
    uint64_t offset = 2 + 3 * count;
    if (count == 0 || count > BLOCK_COUNT_MAX || value.size < offset) return false;

    struct slice last = {0};
    for (uint64_t i = 0; i < count; i++) {
        const struct slice name = slice_of(value.data + offset, value.data[2 + i]);
        const uint64_t value_size = get_u16(value.data + 2 + count + 2 * i);
        block->offsets[i] = (uint32_t)offset;
        offset += name.size + value_size;
        if (name.size < sizeof(uint32_t) || name.size > KEYED_BLOCK_NAME_SIZE_MAX ||
            value_size > BLOCK_VALUE_SIZE_MAX || offset > value.size ||
            (i > 0 && !precedes(last, name)))
            return false;
        last = name;
    }
    if (offset != value.size || !slice_equal(last, keyed_block_name(subkey))) return false;

    block->offsets[count] = (uint32_t)offset;
    block->bytes.size = 0;
    (void)buf_reserve_exact(&block->bytes, value.size);
    buf_append(&block->bytes, value.data, value.size);
    block->key.count = (uint16_t)count;
    return true;
}
