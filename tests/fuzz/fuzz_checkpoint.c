/* fuzz_checkpoint.c - the documents of an index checkpoint, as if its checksum were right. The input is XORed onto
 * valid ones. Whatever is accepted must leave the index consistent. */
#include "node/search/checkpoint_format.h"
#include "node/search/extract.h"
#include "node/search/stop_words.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void define(const struct document_context *context, struct schema *schema)
{
    static const char *const words[] = {
        "SCHEMA", "t",    "TEXT", "n", "NUMERIC",         "v", "VECTOR", "FLAT", "6",
        "TYPE",   "INT8", "DIM",  "2", "DISTANCE_METRIC", "L2"};
    char error[ARGUMENTS_ERROR_SIZE];
    struct buf *stored = arena_buf(context->arena);
    schema_encode(SCHEMA_VERSION_2, NULL, 0, 1, stored);
    for (uint32_t i = 0; i < sizeof words / sizeof words[0]; i++)
        buf_sized(stored, slice_text(words[i]));
    CHECK(schema_parse(context, buf_slice(stored), schema, error));
}

static void close_index(struct search_index *index)
{
    search_index_check(index, false);

    struct buf list = {0};
    for (uint32_t i = 0; i < index->slot_count; i++) {
        const struct search_document *document = index->slots[i].document;
        if (document == NULL) continue;
        stop_words_unpack(search_stop_words_of(document, document->values),
                          index->schema.stop_word_count, &list);
    }
    buf_close(&list);
    CHECK(search_index_free_some(index, UINT64_MAX));
    keydir_destroy(index->terms);
}

static void encode(const struct document_context *context, const struct schema *schema,
                   struct search_draft *draft, struct buf *out)
{
    static const char *const documents[2][4] = {{"a", "the red red foxes", "1", "xy"},
                                                {"b", "red dog", "2.5", "zz"}};
    struct search_index index = {.schema = *schema};
    struct checkpoint_stream stream = {0};
    struct extract extract = {.context = context, .schema = schema, .draft = draft};
    for (uint32_t i = 0; i < 2; i++) {
        const struct slice key = slice_text(documents[i][0]);
        extract_begin(&extract, 0);
        for (uint32_t field = 0; field < 3; field++)
            extract_hash_field(&extract, field, slice_text(documents[i][1 + field]), i % 2);
        search_index_put(context, &index, search_index_entry(&index, key), draft, false);
        checkpoint_encode(&stream, &index, search_index_find(&index, key), out);
    }
    buf_close(&stream.terms);
    close_index(&index);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena = {0};
    struct arena_block *to_free = NULL;
    const struct document_context context = {.arena = &arena};
    struct search_index index = {0};
    struct search_draft draft = {0};
    struct checkpoint_stream stream = {0};
    struct buf *bytes = arena_buf(&arena);
    bool is_changed = false;
    define(&context, &index.schema);
    encode(&context, &index.schema, &draft, bytes);
    /* Each change is a u16 offset and a mask. */
    for (size_t at = 0; at + 3 <= size; at += 3) {
        bytes->data[get_u16(data + at) % bytes->size] ^= data[at + 2];
        is_changed = true;
    }

    struct reader reader = reader_of(buf_slice(bytes));
    for (struct slice key; checkpoint_decode(&stream, &index.schema, &reader, &key, &draft) &&
                           search_index_find(&index, key) == NULL;) {
        search_index_put(&context, &index, search_index_entry(&index, key), &draft, false);
        checkpoint_decode_counts(&stream, &index, search_index_find(&index, key), &reader, 4096);
    }
    CHECK(is_changed || index.document_count == 2);
    close_index(&index);
    buf_close(&stream.terms);
    search_draft_close(&draft);
    arena_close(&arena, &to_free);
    while (to_free != NULL) arena_free_some(&to_free);
    return 0;
}
