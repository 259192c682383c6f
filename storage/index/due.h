/* due.h - how many keys are gone that the sweeper has not deleted yet.
 *
 * It remembers the moment it was asked for last, and counts only those that fell due since. The server's own keys
 * (reserved.h) are not counted. All zero is the state of an empty keydir. */
#ifndef KV_INDEX_DUE_H
#define KV_INDEX_DUE_H

#include "storage/base/bytes.h"
#include "storage/index/btree.h"
#include "storage/moment.h"

struct due {
    struct {
        uint64_t ms;    /* What it was asked for last, */
        uint64_t count; /* and how many have an expiry up to it. */
    } kind[2];          /* By the log's time, by the wall clock. */
};

/* @key gets @expiry (@sign is 1), or loses it (-1); 0 is none. */
void due_changed(struct due *due, struct slice key, uint64_t expiry, int sign);
/* Those that are gone at @now. The trees hold what due_changed() was told of; @reserved of the keys are
 * the server's own. */
uint64_t due_count(struct due *due, const struct btree *by_expiry, const struct btree *by_key,
                   uint64_t reserved, struct moment now);

#endif
