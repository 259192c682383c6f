/* index_filter.h - the FILTER of FT.CREATE: an expression that decides whether a key is indexed.
 *
 * A property is @__key, a field of the schema, or any other field of the hash or member of the document's root. */
#ifndef KV_SEARCH_INDEX_FILTER_H
#define KV_SEARCH_INDEX_FILTER_H

#include "node/search/hash_source.h"
#include "node/search/schema.h"

/* Parses schema.filter, once the fields are known. NULL: @error has the reply. */
const struct index_filter *index_filter_parse(const struct document_context *context,
                                              const struct schema *schema,
                                              char error[ARGUMENTS_ERROR_SIZE]);
/* Tests @key, whose value is @hash, or the JSON @text if that is NULL. ERR_NOT_FOUND: it does not pass. Other errors
 * are those of hash_source_get(). */
enum err index_filter_test(const struct document_context *context,
                           const struct index_filter *filter, struct slice key,
                           const struct hash_source *hash, struct slice text);
/* For two parses of one expression, or NULLs: true if its names stand for the same values. */
bool index_filter_is_same(const struct index_filter *a, const struct index_filter *b);

#endif
