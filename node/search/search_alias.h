/* search_alias.h - the aliases of search indexes (RESERVED_ALIAS in storage/format/reserved.h).
 *
 * An alias refers to one incarnation of an index. It therefore ends when that is dropped or replaced, although its key
 * stays until another alias is added. An index hides an alias with the same name. */
#ifndef KV_SEARCH_SEARCH_ALIAS_H
#define KV_SEARCH_SEARCH_ALIAS_H

#include "storage/base/bytes.h"

#define SEARCH_ALIAS_VALUE_SIZE 16u /* Small enough to stay in the keydir. */

struct eval;
struct indexer_index;

/* Overwrites @key with the reserved key of the alias @name, in @database as clients name it. */
struct slice search_alias_key(struct buf *key, uint8_t database, struct slice name);
struct slice search_alias_name(struct slice key);
/* Returns the value, in @room, of all aliases of the index @name that has the stored @definition. */
struct slice search_alias_value(struct slice name, struct slice definition,
                                uint8_t room[SEARCH_ALIAS_VALUE_SIZE]);
/* Returns the applied index for which the alias with the reserved @key stands, as indexer_find() does. */
const struct indexer_index *search_alias_target(struct eval *eval, struct slice key);
/* Appends the sized keys of the applied aliases of @database, including those that have ended. */
void search_alias_list(struct eval *eval, uint8_t database, struct buf *keys);

#endif
