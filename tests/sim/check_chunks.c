#include "tests/sim/check_chunks.h"

#include "storage/base/check.h"
#include "storage/format/compress.h"
#include "storage/format/keyed_block.h"
#include "storage/format/string_chunk.h"
#include "storage/index/keydir.h"

/* A chunk keeps the value that its command wrote, wherever the packer moves it. A migration or a split copies blocks
 * whose chunks this log has never had, so such a string is assembled from its stored subkeys instead. These two
 * sections exist only in the model. */
#define WRITTEN_SECTION 0xFE
#define COPIED_SECTION 0xFF /* Has one key without a name if the string is such a copy. */

static void set(struct check_chunks *chunks, struct slice key, uint64_t offset)
{
    keydir_put(chunks->offsets, key, slice_of(&offset, sizeof offset), 0, 1, 0,
               (struct place){.file = 1}, NULL);
}

static struct slice value_of(const struct check_chunks *chunks, const struct keydir_entry *entry)
{
    if (entry == NULL) return slice_text("");
    const struct keydir_info info = keydir_info(entry);
    CHECK(info.is_inline);
    const uint8_t *sized = chunks->bytes.data + get_u64(info.inline_value.data);
    return slice_of(sized + 4, get_u32(sized));
}

void check_chunks_note(struct check_chunks *chunks, const struct effect *effect)
{
    struct keyed_block_key key;
    if (chunks->offsets == NULL) chunks->offsets = keydir_create(1);
    if (effect->space != space_of_elements(0) || effect->key.size != STRING_CHUNK_KEY_SIZE) return;
    const uint8_t section = effect->key.data[ELEMENT_ID_SIZE];
    if (section != ELEMENT_POSITION && section != ELEMENT_POSITION_BLOCK &&
        section != ELEMENT_POSITION_MASK)
        return;

    const uint64_t offset = chunks->bytes.size;
    buf_sized(&chunks->bytes, check_chunks_value(chunks, effect)); /* A deleted subkey is empty. */
    set(chunks, effect->key, offset);
    if (keyed_block_is_move(effect)) return;
    if (section == ELEMENT_POSITION)
        set(chunks, keyed_block_key_copy(&key, effect->key, WRITTEN_SECTION), offset);

    /* The packer joins a mask to its block, and a command joins it to its chunk. */
    if (section == ELEMENT_POSITION_MASK && (effect->flags & EFFECT_FLAG_JOINED) == 0)
        set(chunks, keyed_block_key_make(&key, effect->key.data, COPIED_SECTION, slice_text("")),
            offset);
}

static void copy_chunk(struct check_chunks *chunks, const struct metadata *metadata,
                       struct slice name, struct slice value)
{
    struct keyed_block_key key;
    uint64_t at = 0;
    if (string_chunk_offset(metadata,
                            keyed_block_key_make(&key, metadata->id.bytes, ELEMENT_POSITION, name),
                            value.size, &at))
        memcpy(chunks->value.data + at, value.data, value.size);
}

/* The block or its mask is missing while a migration is incomplete. */
static void copy_block(struct check_chunks *chunks, const struct metadata *metadata,
                       struct slice subkey, struct slice value)
{
    struct keyed_block_key key;
    struct keyed_block_mask mask;
    struct block block = {0};
    const struct keydir_entry *entry = keydir_find(
        chunks->offsets, keyed_block_key_copy(&key, subkey, ELEMENT_POSITION_MASK));
    if (value.size == 0 || !keyed_block_mask_decode(value_of(chunks, entry), &mask)) return;
    CHECK(keyed_block_decode(&block, subkey, value));
    for (uint32_t at = 0; at < block.key.count; at++) {
        const struct element chunk = block_entry(&block, at);
        if (!block_mask_has(&mask.removed, at))
            copy_chunk(chunks, metadata, chunk.name, chunk.value);
    }
    block_close(&block);
}

static void assemble(struct check_chunks *chunks, const struct metadata *metadata)
{
    const struct slice id = slice_of(metadata->id.bytes, ELEMENT_ID_SIZE);
    struct keyed_block_key key;
    struct keydir_cursor cursor;
    const bool is_copied = keydir_find(chunks->offsets,
                                       keyed_block_key_make(&key, id.data, COPIED_SECTION,
                                                            slice_text(""))) != NULL;
    memset(buf_extend(&chunks->value, metadata->string_size), 0, metadata->string_size);
    for (const struct keydir_entry *entry = keydir_seek(chunks->offsets, id, &cursor);
         entry != NULL && slice_has_prefix(keydir_entry_key(entry), id);
         entry = keydir_next(&cursor)) {
        const struct slice subkey = keydir_entry_key(entry);
        const uint8_t section = subkey.data[ELEMENT_ID_SIZE];
        if (section == (is_copied ? ELEMENT_POSITION : WRITTEN_SECTION))
            copy_chunk(chunks, metadata, keyed_block_name(subkey), value_of(chunks, entry));
        if (is_copied && section == ELEMENT_POSITION_BLOCK)
            copy_block(chunks, metadata, subkey, value_of(chunks, entry));
    }
}

struct slice check_chunks_value(struct check_chunks *chunks, const struct effect *effect)
{
    struct metadata metadata;
    chunks->value.size = 0;
    if ((effect->flags & EFFECT_FLAG_LZ4) != 0) {
        CHECK(compress_unpack(effect->value, &chunks->value) == OK);
        return buf_slice(&chunks->value);
    }
    if (effect->space != 0 || effect->kind != EFFECT_PUT ||
        effect_type(effect) != KEY_CHUNKED_STRING)
        return effect->value;
    CHECK(string_chunk_metadata(effect->value, &metadata));
    if (metadata.string_size > VALUE_SIZE_MAX)
        return slice_text(""); /* Feeds and queries omit it. */
    assemble(chunks, &metadata);
    return buf_slice(&chunks->value);
}

void check_chunks_close(struct check_chunks *chunks)
{
    keydir_destroy(chunks->offsets);
    buf_close(&chunks->bytes);
    buf_close(&chunks->value);
    chunks->offsets = NULL;
}
