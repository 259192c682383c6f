/* due.h - counts the keys that have expired but are not deleted yet.
 *
 * The counter remembers the time of the last query, and examines only keys that expired since. Reserved keys
 * (reserved.h) are not counted. All zero is the state for an empty keydir. */
#ifndef KV_INDEX_DUE_H
#define KV_INDEX_DUE_H

#include "storage/base/bytes.h"
#include "storage/format/moment.h"
#include "storage/index/btree.h"

struct due {
    struct {
        uint64_t ms;    /* Time of the last query. */
        uint64_t count; /* Keys with an expiry up to that time. */
    } kind[2];          /* By the log's time, by the wall clock. */
};

/* Records that @key gains (@sign is 1) or loses (-1) @expiry. An expiry of 0 means none. */
void due_changed(struct due *due, struct slice key, uint64_t expiry, int sign);
/* Returns the number of keys expired at @now. The trees must match the calls of due_changed(). @reserved is the
 * number of reserved keys. */
uint64_t due_count(struct due *due, const struct btree *by_expiry, const struct btree *by_key,
                   uint64_t reserved, struct moment now);

#endif
