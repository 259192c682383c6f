/* reopen.h - closes a running shard's store and loads it again, without blocking the event loop.
 *
 * The steps run on a fiber, which pauses while the disk's thread does the work that blocks (storage/disk_call.h). The
 * rest of the core runs as usual, with a placeholder store (storage/store_reopen.h) and a suspended replica
 * (raft/replica_suspend.h). The old index is freed before the new one is loaded.
 *
 * A start uses the same steps without the fiber, and blocks. After a repair of the log, it loads on the fiber,
 * without a placeholder. */
#ifndef KV_REPLICATION_REPAIR_REOPEN_H
#define KV_REPLICATION_REPAIR_REOPEN_H

#include "storage/damage.h"
#include "storage/disk_call.h"

struct fiber;
struct shard;

/* Zero-initialized. */
struct reopen {
    struct fiber *fiber; /* NULL: no reopen is under way. */
    enum err (*steps)(struct shard *shard, char *message);
    struct disk_call call;
    _Atomic bool is_canceled; /* The core is being destroyed, so the fiber no longer pauses. */
    enum err result;
    char message[ERR_MESSAGE_SIZE];
};

static inline bool reopen_is_active(const struct reopen *reopen)
{
    return reopen->fiber != NULL;
}

/* Prepares the fiber to run @steps, which use the three functions at the end. */
void reopen_begin(struct shard *shard, enum err (*steps)(struct shard *shard, char *message));
/* Call in each iteration while it is active. ERR_AGAIN: it still is. Otherwise returns the result of the steps. */
enum err reopen_turn(struct shard *shard, char *message);
/* Blocks until the steps have ended. A load is cut short. */
void reopen_cancel(struct shard *shard);

/* Returns the result of @function, which blocks on the disk. */
enum err reopen_call(struct shard *shard, enum err (*function)(void *argument), void *argument);
/* Suspends the replica, commits a snapshot that it has received, and closes its store. */
void reopen_close_store(struct shard *shard);
/* Opens the store as it is on the disk. Errors and @fault as for store_open(); ERR_CLOSED: it was canceled. */
enum err reopen_load_store(struct shard *shard, struct damage_fault *fault, char *message);

#endif
