/* overdue.h - finds the keys that have expired by the leader's clock, but not yet by the log.
 *
 * A replica's own reads judge expiry by the applied entries, so that no later leader can revive a key. The leader
 * normally logs its time before it gives a read index (node/replication/readindex.h). It cannot while a job pauses
 * expiry, and then reports its time with the index. A key or hash field that expires between the two times is
 * overdue. It must not be returned. Nor may it be omitted, because the job may renew it. A read that could meet one
 * therefore waits for the log, or goes to the leader. */
#ifndef KV_ENGINE_OVERDUE_H
#define KV_ENGINE_OVERDUE_H

#include "storage/base/bytes.h"

struct shard;

/* The keys that a read may meet. With only the database set, that is all of its keys. */
struct overdue_scope {
    uint32_t database;      /* As stored. */
    struct slice from, end; /* An empty end is unbounded. */
    struct slice prefix;
    struct slice pattern; /* A glob. */
    bool ignores_fields;
};

/* True if an applied key in @scope, or one of its fields, may be overdue at the log time @log_ms. */
bool overdue_exists(struct shard *shard, uint64_t log_ms, const struct overdue_scope *scope);
/* The same for all databases. */
bool overdue_exists_anywhere(struct shard *shard, uint64_t log_ms);

#endif
