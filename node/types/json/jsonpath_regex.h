/* jsonpath_regex.h - the regular expressions of the operator =~, on PCRE2.
 *
 * PCRE2 allocates from the arena, so a match may be abandoned. It reports its work before each item of a pattern, such
 * as `[a-z]+`. The size of the subject is limited so that one item takes only milliseconds. Constructs that RedisJSON
 * lacks, such as backreferences and lookaround, are rejected, because their work would go unreported. */
#ifndef KV_TYPES_JSON_JSONPATH_REGEX_H
#define KV_TYPES_JSON_JSONPATH_REGEX_H

#include "node/types/json/document.h"

#define JSONPATH_REGEX_SIZE_MAX 1024u

struct jsonpath_regex;        /* Immutable. */
struct jsonpath_regex_engine; /* Memory that successive calls reuse. */

/* Keeps both arguments. A call that exceeds a limit sets the flag, and a match ends as soon as the flag is set. */
struct jsonpath_regex_engine *jsonpath_regex_engine(const struct document_context *context,
                                                    bool *exceeds_limit);
/* Adds the cost of compiling @pattern to @cost. False if the sum is too much for a caller that cannot pause. The cost
 * does not depend on the version of PCRE2, so all replicas agree. */
bool jsonpath_regex_add_cost(struct slice pattern, uint64_t *cost);
/* The result is in the arena. NULL: @problem says why. */
const struct jsonpath_regex *jsonpath_regex_compile(struct jsonpath_regex_engine *engine,
                                                    struct slice pattern, const char **problem);
/* Like jsonpath_regex_compile(), for a JSON @string in a document. The result is valid until the next call. */
const struct jsonpath_regex *jsonpath_regex_of(struct jsonpath_regex_engine *engine,
                                               struct slice string);
/* True if @regex matches anywhere in the JSON @string. */
bool jsonpath_regex_matches(struct jsonpath_regex_engine *engine,
                            const struct jsonpath_regex *regex, struct slice string);

#endif
