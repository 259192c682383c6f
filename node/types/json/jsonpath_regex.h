/* jsonpath_regex.h - the regular expressions of the operator =~.
 *
 * RedisJSON's syntax, that of Rust's regex crate, is compiled to a Thompson automaton, which matches in time linear in
 * the subject. PCRE2 only decides whether a character is in a class, since it has the Unicode tables.
 *
 * Release 0.5 accepted most of PCRE2's syntax, and stored index definitions may use it. A pattern that the automaton's
 * parser rejects is therefore compiled as in that release, and matched by backtracking.
 *
 * All memory is in the arena, and work is reported in portions, so a match may pause or be abandoned. */
#ifndef KV_TYPES_JSON_JSONPATH_REGEX_H
#define KV_TYPES_JSON_JSONPATH_REGEX_H

#include "node/types/json/document.h"

#define JSONPATH_REGEX_SIZE_MAX 1024u

struct jsonpath_regex;        /* Immutable. */
struct jsonpath_regex_engine; /* Memory that successive calls reuse. */

/* Keeps both arguments. A call that exceeds a limit sets the flag, and a match ends as soon as the flag is set. */
struct jsonpath_regex_engine *jsonpath_regex_engine(const struct document_context *context,
                                                    bool *exceeds_limit);
/* The result is in the arena. NULL: @problem says why.
 *
 * Unless @cost is NULL, this adds the cost of compiling to it, and fails if the sum is too much for a caller that
 * cannot pause. The cost does not depend on the version of PCRE2, so all replicas agree. */
const struct jsonpath_regex *jsonpath_regex_compile(struct jsonpath_regex_engine *engine,
                                                    struct slice pattern, uint64_t *cost,
                                                    const char **problem);
/* True if release 0.5 rejects the pattern of @regex. This takes as long as compiling it. */
bool jsonpath_regex_needs_release_0_6(struct jsonpath_regex_engine *engine,
                                      const struct jsonpath_regex *regex);
/* Like jsonpath_regex_compile(), for a JSON @string in a document. The result is valid until the next call. */
const struct jsonpath_regex *jsonpath_regex_of(struct jsonpath_regex_engine *engine,
                                               struct slice string);
/* True if @regex matches anywhere in the JSON @string. */
bool jsonpath_regex_matches(struct jsonpath_regex_engine *engine,
                            const struct jsonpath_regex *regex, struct slice string);

#endif
