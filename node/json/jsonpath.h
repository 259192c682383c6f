/* jsonpath.h - paths into a document: JSONPath, which begins with $, and RedisJSON's legacy syntax, such as .a[0]. */
#ifndef KV_JSON_JSONPATH_H
#define KV_JSON_JSONPATH_H

#include "node/json/document.h"

struct jsonpath;

struct jsonpath_matches {
    struct slice *values; /* In the arena; each borrows from the document. */
    uint64_t count;
};

/* Compiles @text into the arena, and borrows nothing from it. NULL: @error says what is wrong, without an error code. */
const struct jsonpath *jsonpath_parse(const struct document_context *context, struct slice text,
                                      char error[DOCUMENT_ERROR_SIZE]);
bool jsonpath_is_legacy(const struct jsonpath *path);
/* @context need not be the one that compiled @path. */
struct jsonpath_matches jsonpath_select(const struct document_context *context,
                                        const struct jsonpath *path, struct slice document);

#endif
