/* fuzz_jsonpath.c - any bytes as a path, optionally followed by a newline and a document. Each match is a whole value
 * of the document, and a legacy path has the same matches as its JSONPath form. */
#include "node/types/json/jsonpath.h"
#include "storage/base/check.h"

#define DOCUMENT                                                                                   \
    "{\"a\":[1,\"x\",{\"b\":1.5,\"c\":\"y\\n\"},[[],{}]],\"b\":{\"a\":null,\"b\":true}}"
#define CHECKED_MATCHES_MAX 64u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_match(const struct document_context *context, struct slice document,
                        struct slice value)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct buf *out = arena_buf(context->arena);
    CHECK(value.data >= document.data);
    CHECK(value.data + value.size <= document.data + document.size);
    CHECK(document_parse(context, value, out, error));
    CHECK(slice_equal(buf_slice(out), value));
    if (value.size == document.size) return;
    CHECK(strchr("[:,", value.data[-1]) != NULL);
    CHECK(strchr("]},", value.data[value.size]) != NULL);
}

static void check_path(const struct document_context *context, const struct jsonpath *path,
                       struct slice document)
{
    char error[DOCUMENT_ERROR_SIZE];
    const struct jsonpath_matches matches = jsonpath_select(context, path, document);
    if (matches.exceeds_limit || jsonpath_text(path).size > JSONPATH_SIZE_MAX) return;
    const struct jsonpath *again = jsonpath_parse(context, jsonpath_text(path), error);
    CHECK(again != NULL);
    CHECK(!jsonpath_is_legacy(again));
    const struct jsonpath_matches same = jsonpath_select(context, again, document);
    CHECK(same.count == matches.count);
    for (uint64_t i = 0; i < matches.count && i < CHECKED_MATCHES_MAX; i++) {
        CHECK(same.values[i].data == matches.values[i].data);
        check_match(context, document, matches.values[i]);
    }
    struct slice name = {0};
    if (jsonpath_is_root(path) || matches.count == 0) return;
    const enum jsonpath_target target = jsonpath_split(context, path, &again, &name);
    if (target != JSONPATH_DYNAMIC) CHECK(matches.count == 1);
    if (target != JSONPATH_MEMBER) return;
    CHECK(jsonpath_select(context, again, document).count == 1);
    CHECK(slice_equal(slice_of(matches.values[0].data - 1 - name.size, name.size), name));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[DOCUMENT_ERROR_SIZE] = "";
    struct arena arena = {0};
    struct arena_block *blocks = NULL;
    const struct document_context context = {.arena = &arena};
    const uint8_t *newline = size > 0 ? memchr(data, '\n', size) : NULL;
    const uint64_t path_size = newline != NULL ? (uint64_t)(newline - data) : size;
    struct buf *document = arena_buf(&arena);
    const struct jsonpath *path = jsonpath_parse(&context, slice_of(data, path_size), error);
    CHECK((path == NULL) == (error[0] != 0));
    if (newline == NULL ||
        !document_parse(&context, slice_of(newline, size - path_size), document, error))
        buf_text(document, DOCUMENT);
    if (path != NULL) check_path(&context, path, buf_slice(document));
    for (arena_close(&arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
    return 0;
}
