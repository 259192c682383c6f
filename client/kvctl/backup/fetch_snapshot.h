/* fetch_snapshot.h - fetches and verifies the sealed files of one node while the cluster runs.
 *
 * After a failure, fetch_snapshot_retry() begins a new snapshot. On the same node it has mostly the same files, so the
 * caller skips those that it has, and an interrupted file is resumed. Errors are those of fetch_node.h. */
#ifndef KV_KVCTL_BACKUP_FETCH_SNAPSHOT_H
#define KV_KVCTL_BACKUP_FETCH_SNAPSHOT_H

#include <stdatomic.h>

#include "client/kvctl/backup/fetch_node.h"
#include "storage/hint_build.h"
#include "storage/manifest.h"

#define FETCH_SNAPSHOT_CHUNK_SIZE (4u * MIB)

/* Initialize node, and optionally progress and is_cancelled. */
struct fetch_snapshot {
    struct fetch_node node;
    struct ctl_progress *progress;   /* If set, retries are reported in text mode. */
    const atomic_bool *is_cancelled; /* If set, ends the retries when it becomes true. */
    struct manifest manifest;
    uint64_t node_id;
    uint64_t wall_ms;      /* Of the snapshot's last entry. */
    uint64_t requested_ms; /* Unix time. The snapshot has every write acknowledged before it. */
    uint64_t backup_id;    /* On the node; 0: released. */
    uint32_t failure_count;
    struct buf chunk;      /* The bytes that were read last. */
    uint64_t chunk_offset; /* In their file. */
    struct hint_build verifier;
    uint64_t verified_size; /* Of verifier.file; 0: the verifier is closed. */
};

/* Begins a snapshot that includes all acknowledged writes, on the best node that can serve it. */
enum err fetch_snapshot_begin(struct fetch_snapshot *snapshot, char *message);
/* Begins again after the error @err, which @message describes. Fails once the attempts or nodes are used up. */
enum err fetch_snapshot_retry(struct fetch_snapshot *snapshot, enum err err, char *message);
/* Reads the chunk of @file at @offset, without verifying it. */
enum err fetch_snapshot_read(struct fetch_snapshot *snapshot, const struct log_file *file,
                             uint64_t offset, char *message);
/* Reads the next chunk of @file. Returns the last one, with @is_last, only if the whole file is valid. */
enum err fetch_snapshot_next(struct fetch_snapshot *snapshot, const struct log_file *file,
                             bool *is_last, char *message);
/* Makes fetch_snapshot_next() restart an interrupted file. */
void fetch_snapshot_rewind(struct fetch_snapshot *snapshot);
/* Releases the files on the node, and all memory. May be called repeatedly. */
void fetch_snapshot_close(struct fetch_snapshot *snapshot);

#endif
