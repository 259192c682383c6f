#include "storage/format/block.h"

#include "storage/base/check.h"
#include "storage/base/limits.h"

#define NUMBERS_SIZE 14u /* Count, serial and base. */

STATIC_CHECK(sizeof(struct block_mask) < VALUE_INLINE_MAX, "a mask is in memory, even in a delta");

bool block_covers(const struct block_key *key, struct slice name)
{
    return slice_compare(block_first(key), name) <= 0 && slice_compare(name, block_last(key)) <= 0;
}

struct slice block_key_encode(struct buf *out, const struct element_id *id, uint8_t section,
                              const struct block_key *key)
{
    const uint64_t size = key->name_size;
    (void)element_prefix(out, id, section);
    uint8_t *at = buf_extend(out, 2 * size + NUMBERS_SIZE);
    memcpy(at, key->last, size);
    memcpy(at + size, key->first, size);
    put_u16(at + 2 * size, key->count);
    put_u32(at + 2 * size + 2, key->serial);
    put_u64(at + 2 * size + 6, key->base);
    return buf_slice(out);
}

bool block_key_decode(struct slice subkey, struct block_key *key)
{
    const uint64_t names_size = subkey.size - ELEMENT_PREFIX_SIZE - NUMBERS_SIZE;
    *key = (struct block_key){0};
    if (names_size != 2ull * block_name_size(KEY_LIST) &&
        names_size != 2ull * block_name_size(KEY_STREAM))
        return false;
    const uint8_t *at = subkey.data + ELEMENT_PREFIX_SIZE;
    key->name_size = (uint16_t)(names_size / 2);
    memcpy(key->last, at, key->name_size);
    memcpy(key->first, at + key->name_size, key->name_size);
    key->count = get_u16(at + names_size);
    key->serial = get_u32(at + names_size + 2);
    key->base = get_u64(at + names_size + 6);
    return key->count > 0 && key->count <= BLOCK_COUNT_MAX;
}

struct slice block_key_probe(struct buf *out, const struct element_id *id, enum key_type type,
                             struct slice name)
{
    const uint64_t size = block_name_size(type);
    (void)element_prefix(out, id, ELEMENT_BLOCK);
    buf_append(out, name.data, name.size < size ? name.size : size);
    /* A longer name follows the block that ends with its prefix. */
    if (name.size > size) memset(buf_extend(out, size + NUMBERS_SIZE), 0xFF, size + NUMBERS_SIZE);
    return buf_slice(out);
}

uint32_t block_mask_count(const struct block_mask *mask)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < sizeof mask->bits; i += 8)
        count += (uint32_t)__builtin_popcountll(get_u64(mask->bits + i));
    return count;
}

bool block_mask_decode(struct slice value, struct block_mask *mask)
{
    if (value.size != sizeof mask->bits) return false;
    memcpy(mask->bits, value.data, value.size);
    return true;
}

void block_encode(const struct block_key *key, const struct element *entries, struct buf *out)
{
    for (uint32_t i = 0; i < key->count; i++) {
        CHECK(entries[i].name.size == key->name_size);
        CHECK(entries[i].value.size <= BLOCK_VALUE_SIZE_MAX);
        buf_append(out, entries[i].name.data, key->name_size);
    }
    for (uint32_t i = 0; i < key->count; i++) buf_u16(out, (uint16_t)entries[i].value.size);
    for (uint32_t i = 0; i < key->count; i++)
        buf_append(out, entries[i].value.data, entries[i].value.size);
}

bool block_decode(struct block *block, const struct block_key *key, struct slice value)
{
    const uint64_t size = key->name_size;
    block->key = (struct block_key){0};
    block->offsets[0] = key->count * (key->name_size + 2u);
    if (value.size < block->offsets[0]) return false;
    const uint8_t *sizes = value.data + key->count * size;
    for (uint64_t i = 0; i < key->count; i++) {
        const uint8_t *name = value.data + i * size;
        if (i > 0 && memcmp(name - size, name, size) >= 0) return false;
        if (get_u16(sizes + 2 * i) > BLOCK_VALUE_SIZE_MAX) return false;
        block->offsets[i + 1] = block->offsets[i] + get_u16(sizes + 2 * i);
    }
    if (block->offsets[key->count] != value.size || memcmp(value.data, key->first, size) != 0 ||
        memcmp(sizes - size, key->last, size) != 0)
        return false;
    block->bytes.size = 0;
    (void)buf_reserve_exact(&block->bytes, value.size);
    buf_append(&block->bytes, value.data, value.size);
    block->key = *key;
    return true;
}

void block_close(struct block *block)
{
    buf_close(&block->bytes);
    block->key = (struct block_key){0};
}

/* Every name in a keyed block begins with a number of at least 4 bytes, which nearly always decides. */
static uint32_t keyed_rank(const struct block *block, struct slice name)
{
    const uint32_t number = __builtin_bswap32(get_u32(name.data));
    const uint8_t *bytes = block->bytes.data;
    uint32_t low = 0;
    for (uint32_t end = block->key.count; low < end;) {
        const uint32_t middle = (low + end) / 2;
        const uint8_t *other = bytes + block->offsets[middle];
        const uint32_t other_number = __builtin_bswap32(get_u32(other));
        if (other_number != number ? other_number < number
                                   : slice_compare(slice_of(other, bytes[2 + middle]), name) < 0) {
            low = middle + 1;
        } else {
            end = middle;
        }
    }
    return low;
}

uint32_t block_rank(const struct block *block, struct slice name)
{
    uint32_t low = 0;
    if (block->key.name_size == 0 && name.size >= sizeof(uint32_t)) return keyed_rank(block, name);
    if (block->key.name_size == 8 && name.size == 8) {
        /* List positions are nearly always consecutive. */
        const uint64_t at = element_number(name.data) - element_number(block->key.first);
        if (at < block->key.count && get_u64(block->bytes.data + 8 * at) == get_u64(name.data))
            return (uint32_t)at;
    }
    for (uint32_t end = block->key.count; low < end;) {
        const uint32_t middle = (low + end) / 2;
        if (slice_compare(block_entry(block, middle).name, name) < 0) {
            low = middle + 1;
        } else {
            end = middle;
        }
    }
    return low;
}

bool block_find(const struct block *block, const struct block_mask *mask, struct slice name,
                uint32_t *at)
{
    *at = block_rank(block, name);
    return *at < block->key.count && !block_mask_has(mask, *at) &&
           slice_equal(block_entry(block, *at).name, name);
}
