/* uploads.h - the commands of large MULTI blocks that followers send ahead of their EXEC
 * (node/commands/multi/txn.h).
 *
 * An upload belongs to a proxy session. It can be dropped whenever no job reads it: the EXEC then fails, and the
 * follower uploads again. Its memory counts against transaction-memory-limit. */
#ifndef KV_ENGINE_JOBS_UPLOADS_H
#define KV_ENGINE_JOBS_UPLOADS_H

#include "storage/base/bytes.h"

struct jobs;
struct shard;

struct upload {
    struct upload *next; /* In jobs.uploads. */
    uint64_t session_id;
    uint64_t id;   /* Tells the transactions of one session apart. */
    uint64_t size; /* It is complete when it has this many bytes. */
    struct buf bytes;
    bool is_refused; /* There is not enough memory for it. */
};

/* Adds @piece at @offset of @size bytes. Offset 0 starts a new upload, and a piece that does not follow is ignored. */
void uploads_add(struct shard *shard, uint64_t session_id, uint64_t id, uint64_t offset,
                 uint64_t size, struct slice piece);
/* NULL: the session has none. */
struct upload *uploads_find(const struct jobs *jobs, uint64_t session_id);
void uploads_drop(struct jobs *jobs, uint64_t session_id);

#endif
