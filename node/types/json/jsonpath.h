/* jsonpath.h - paths into a document: JSONPath, which begins with $, and RedisJSON's legacy syntax, such as .a[0]. */
#ifndef KV_TYPES_JSON_JSONPATH_H
#define KV_TYPES_JSON_JSONPATH_H

#include "node/types/json/document.h"

#define JSONPATH_SIZE_MAX 65536u
#define JSONPATH_MATCHES_MAX 4194304u /* After each step of a path. */

struct jsonpath;

struct jsonpath_matches {
    struct slice *values; /* In the arena; each borrows from the document. */
    uint64_t count;
    /* No values are given: the path has too many matches, would read the document hundreds of times, or has a
     * regular expression that exceeds a limit. */
    bool exceeds_limit;
};

/* Compiles @text into the arena, and borrows nothing from it. NULL: @error says why, without an error code. */
const struct jsonpath *jsonpath_parse(const struct document_context *context, struct slice text,
                                      char error[DOCUMENT_ERROR_SIZE]);
/* Likewise, for the paths of an index, whose regular expressions share one budget. @regex_cost is the part that
 * earlier paths have used; NULL: there is no budget. */
const struct jsonpath *jsonpath_parse_budgeted(const struct document_context *context,
                                               struct slice text, uint64_t *regex_cost,
                                               char error[DOCUMENT_ERROR_SIZE]);
bool jsonpath_is_legacy(const struct jsonpath *path);
bool jsonpath_is_root(const struct jsonpath *path);
/* True if @path uses =~, which release 0.4 cannot parse. */
bool jsonpath_has_regex(const struct jsonpath *path);
/* True if release 0.5 rejects a regular expression of @path, which was parsed with a budget. */
bool jsonpath_needs_release_0_6(const struct jsonpath *path);
/* The path in JSONPath syntax. Borrows from @path. */
struct slice jsonpath_text(const struct jsonpath *path);
/* @context need not be the one that compiled @path. */
struct jsonpath_matches jsonpath_select(const struct document_context *context,
                                        const struct jsonpath *path, struct slice document);

enum jsonpath_target {
    JSONPATH_DYNAMIC, /* The path may have several matches. */
    JSONPATH_ELEMENT,
    JSONPATH_MEMBER,
};
/* Classifies @path, which is not the root. For a member, sets the path of its object and its name as a JSON string. */
enum jsonpath_target jsonpath_split(const struct document_context *context,
                                    const struct jsonpath *path, const struct jsonpath **parent,
                                    struct slice *name);

#endif
