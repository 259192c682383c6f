#include "tests/sim/check_chunks.h"

#include "storage/base/check.h"
#include "storage/format/compress.h"
#include "storage/format/keyed_block.h"
#include "storage/format/string_chunk.h"
#include "storage/index/keydir.h"

void check_chunks_note(struct check_chunks *chunks, const struct effect *effect)
{
    uint8_t offset[8];
    if (chunks->offsets == NULL) chunks->offsets = keydir_create(1);
    if (effect->space != space_of_elements(0) || effect->key.size != STRING_CHUNK_KEY_SIZE ||
        effect->key.data[ELEMENT_ID_SIZE] != ELEMENT_POSITION || keyed_block_is_move(effect))
        return;
    put_u64(offset, chunks->bytes.size);
    buf_sized(&chunks->bytes, check_chunks_value(chunks, effect)); /* A deleted chunk is empty. */
    keydir_put(chunks->offsets, effect->key, slice_of(offset, sizeof offset), 0, 1, 0,
               (struct place){.file = 1}, NULL);
}

static void assemble(struct check_chunks *chunks, const struct metadata *metadata)
{
    const struct slice id = slice_of(metadata->id.bytes, ELEMENT_ID_SIZE);
    struct keydir_cursor cursor;
    memset(buf_extend(&chunks->value, metadata->string_size), 0, metadata->string_size);
    const struct keydir_entry *entry = keydir_seek(chunks->offsets, id, &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        const uint8_t *sized = chunks->bytes.data + get_u64(info.inline_value.data);
        uint64_t at = 0;
        if (!string_chunk_offset(metadata, info.key, get_u32(sized), &at)) break;
        memcpy(chunks->value.data + at, sized + 4, get_u32(sized));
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
