/* fuzz_json.c - any bytes as JSON text. What the parser accepts has one canonical form, which keeps the value. The
 * other functions stay within any bytes. */
#include <stdlib.h>

#include "node/types/json/document.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_parses_to(const struct document_context *context, struct slice text,
                            struct slice canonical)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct buf *out = arena_buf(context->arena);
    CHECK(document_parse(context, text, out, error));
    CHECK(slice_equal(buf_slice(out), canonical));
}

/* Arithmetic spells its result with the C library, and so checks the parser's fast paths. */
static void check_double(const struct document_context *context, struct slice source,
                         struct slice canonical)
{
    char text[DOCUMENT_NUMBER_SIZE];
    struct buf *copy = arena_buf(context->arena);
    buf_append(copy, source.data, source.size);
    buf_u8(copy, 0);
    CHECK(document_number(canonical) == strtod((const char *)copy->data, NULL));
    CHECK(slice_equal(canonical, document_calculate(context, canonical, DOCUMENT_MULTIPLY,
                                                    slice_text("1"), text)));
}

static void check_document(const struct document_context *context, struct slice document)
{
    const struct document_style style = {slice_text("\t"), slice_text("\n"), slice_text(" ")};
    struct buf *formatted = arena_buf(context->arena);
    struct buf *once = arena_buf(context->arena);
    struct buf *twice = arena_buf(context->arena);
    CHECK(document_depth(context, document) <= DOCUMENT_DEPTH_MAX);
    check_parses_to(context, document, document);
    document_format(context, document, &style, formatted);
    check_parses_to(context, buf_slice(formatted), document);
    document_merge(context, slice_text("{\"a\":{\"b\":1},\"c\":2}"), document, once);
    check_parses_to(context, buf_slice(once), buf_slice(once));
    document_merge(context, buf_slice(once), document, twice);
    CHECK(slice_equal(buf_slice(once), buf_slice(twice)));
}

static void navigate(const struct document_context *context, struct slice bytes)
{
    struct document_iterator items = document_iterate(bytes);
    struct slice name, value, previous = bytes;
    struct buf *out = arena_buf(context->arena);
    while (document_next(context, &items, &name, &value)) {
        CHECK(name.data > bytes.data);
        CHECK(value.data + value.size <= bytes.data + bytes.size);
        CHECK(document_string(context, value).size <= value.size);
        (void)document_number(value);
        (void)document_equal(context, value, previous);
        previous = value;
    }
    document_merge(context, bytes, bytes, out);
    document_fill_holes(context, bytes, out);
    document_format(context, bytes, &(struct document_style){0}, out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[DOCUMENT_ERROR_SIZE] = "";
    struct arena arena = {0};
    struct arena_block *blocks = NULL;
    const struct document_context context = {.arena = &arena};
    const struct slice text = slice_of(data, size);
    struct buf *out = arena_buf(&arena);
    if (document_parse(&context, text, out, error)) {
        check_document(&context, buf_slice(out));
        if (document_kind_of(buf_slice(out)) == DOCUMENT_NUMBER)
            check_double(&context, text, buf_slice(out));
    } else {
        CHECK(out->size == 0);
        CHECK(error[0] != 0);
    }
    navigate(&context, text);
    for (arena_close(&arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
    return 0;
}
