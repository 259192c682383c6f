/* search_open.h - how the commands that manage an index find it by a name or an alias. */
#ifndef KV_SEARCH_SEARCH_OPEN_H
#define KV_SEARCH_SEARCH_OPEN_H

#include "node/search/search.h"

/* Redis' errors for a missing index differ by command, and libraries compare them exactly. */
#define SEARCH_UNKNOWN_TEXT "Unknown index name"
#define SEARCH_UNKNOWN_DROP_TEXT "Unknown Index name"
#define SEARCH_UNREADABLE_TEXT                                                                     \
    "ERR the definition of a search index cannot be read on this node: see its log and kvctl "     \
    "doctor"
#define SEARCH_NO_ROOM_TEXT                                                                        \
    "TOOBIG scripts, functions, users and search indexes take too much space: delete some of them"

/* Like search_open(), with the error of FT.INFO. */
bool search_open_for_info(struct search *search, struct eval *eval, uint8_t database,
                          struct slice name);
/* For a write in shard 0: returns the definition that @name stands for, and overwrites @key with its key. */
struct item search_open_definition(struct eval *eval, struct slice name, struct buf *key);

#endif
