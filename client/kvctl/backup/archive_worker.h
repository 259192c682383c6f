/* archive_worker.h - the archiver's second thread. It uploads snapshots and deletes objects, so that neither delays
 * the log. Only the atomic fields are shared while it runs. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_WORKER_H
#define KV_KVCTL_BACKUP_ARCHIVE_WORKER_H

#include <stdatomic.h>

#include "client/kvctl/backup/archive.h"

struct archive_worker {
    struct ctl ctl; /* With a connection of its own. */
    struct archive archive;
    const struct cut_shard *shard; /* NULL: the cluster is not sharded. */
    uint64_t keep_ms;              /* 0: forever. */
    uint64_t snapshot_interval_ms;
    uint64_t pruned_index; /* Everything before it is deleted. */

    _Atomic uint64_t leader_index; /* Set by the caller: no new snapshot can be older. */
    _Atomic uint64_t
        cut_index; /* Set by the caller for a shard: this entry must stay restorable. */
    _Atomic uint64_t gap_index; /* Set by the caller: the log is complete only after this entry. */
    _Atomic uint64_t
        snapshot_index; /* Of the newest snapshot from which the log is complete, or 0. */
    _Atomic uint64_t merged_index; /* See archive_worker_note_merge(); 0: nothing to do. */
    atomic_bool is_failing;        /* Its last attempt at a snapshot failed. */
    atomic_bool is_cancelled;      /* Set by the caller to end the thread. */
};

/* The thread's function. @argument is the struct archive_worker. */
void *archive_worker_run(void *argument);
/* Call after the thread has ended. Takes a snapshot if the archive can no longer restore its newest state. */
enum err archive_worker_finish(struct archive_worker *worker, char *message);
/* Requests the deletion of redundant log objects from @index on. */
void archive_worker_note_merge(struct archive_worker *worker, uint64_t index);
/* True if the end of the log can be restored. */
bool archive_worker_has_snapshot(const struct archive_worker *worker);

#endif
