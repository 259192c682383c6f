/* fuzz_cbor.c - any bytes as a JSON document of Redis 8.8. The text is JSON unless a string is not UTF-8, and no
 * document is a prefix of another. */
#include "node/types/json/document.h"
#include "node/types/rdb_inner.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct arena arena = {0};
    struct arena_block *blocks = NULL;
    struct buf *text = arena_buf(&arena);
    const struct rdb_scratch room = {.value = text, .size_max = 4 * KIB};
    if (rdb_cbor_to_json(slice_of(data, size), &room) == RDB_OK) {
        for (uint64_t i = 0; i < text->size; i++) {
            if (text->data[i] >= 0x80) text->data[i] = '?';
        }
        CHECK(document_parse(&(struct document_context){.arena = &arena}, buf_slice(text),
                             arena_buf(&arena), error));
        CHECK(rdb_cbor_to_json(slice_of(data, size - 1), &room) == RDB_BAD);
    }
    CHECK(text->size < room.size_max + 64);
    for (arena_close(&arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
    return 0;
}
