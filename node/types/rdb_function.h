/* rdb_function.h - the payload of FUNCTION DUMP and RESTORE: for each library 0xF5 and its code as a string, then
 * version and checksum as in rdb.h. */
#ifndef KV_TYPES_RDB_FUNCTION_H
#define KV_TYPES_RDB_FUNCTION_H

#include "node/types/rdb.h"

void rdb_function_write(struct buf *out, struct slice code);
void rdb_function_seal(struct buf *out);

struct rdb_functions {
    struct rdb_input in;
    const char *error; /* The error reply; NULL: no error so far. */
    char digits[RDB_DIGITS_SIZE];
};

/* Borrows @payload. */
void rdb_function_begin(struct rdb_functions *functions, struct slice payload);
/* False at the end or on error; see functions.error. @code is borrowed until the next call. */
bool rdb_function_next(struct rdb_functions *functions, const struct rdb_scratch *room,
                       struct slice *code);
/* Returns the name in the first line of @code, "#!lua name=NAME", or an empty slice. Points into @code. */
struct slice rdb_function_name(struct slice code);

#endif
