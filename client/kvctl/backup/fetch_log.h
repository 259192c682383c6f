/* fetch_log.h - reads the committed log of a running cluster with KV.BACKUP LOG.
 *
 * Prefers a follower. Moves to another node if this one fails, lags behind the leader, or lacks the entries. Errors are
 * those of fetch_node.h. */
#ifndef KV_KVCTL_BACKUP_FETCH_LOG_H
#define KV_KVCTL_BACKUP_FETCH_LOG_H

#include "client/kvctl/backup/fetch_node.h"
#include "storage/base/hash.h"
#include "storage/format/record.h"

/* Initialize node, and disconnect it at the end. */
struct fetch_log {
    struct fetch_node node;
    /* The last record that was read, or 0. A cluster that was created again can have the same id, so this record
     * is compared after each change or restart of the node. A caller that resumes sets these two fields. */
    uint64_t last_index;
    uint64_t last_fingerprint;
    uint64_t run_hash;       /* Of the node's run id, which changes when it restarts. */
    uint64_t state_hash;     /* After that record; 0: unknown. */
    int64_t clock_offset_ms; /* Before the first record of the last read (storage/offsets.h). */
    uint64_t applied_index;  /* Of the node, at the last read. */
    bool defers_large; /* Set by the caller: a read stops before a record that exceeds one reply, */
    uint64_t deferred_size; /* and sets this to its size. */

    uint64_t leader_index;   /* Covers all writes that were acknowledged before leader_wall_ms. */
    uint64_t leader_wall_ms; /* By the local clock. */
    uint64_t due_index;      /* An earlier leader_index. A node that has not applied it is stale. */
    int64_t refresh_ms;      /* When to update leader_index. */
    int64_t switch_ms;       /* When to look for a follower again. */
    bool is_compared;        /* The current node has the same last record. */
    bool is_leader;          /* The current node is the leader. */
    bool is_leaderless;      /* The last update of leader_index failed. */
    bool is_slow;            /* No node answered within the short failover timeout. */
};

/* Identifies a record by its size, index, term and time. Its checksum would reveal something about encrypted data. */
static inline uint64_t fetch_log_fingerprint(const uint8_t *record)
{
    return hash64(record + 8, RECORD_HEADER_SIZE - 8);
}

/* Updates leader_index. */
enum err fetch_log_refresh(struct fetch_log *log, char *message);
/* Appends some whole, verified records from @index on, or none if there is none yet.
 *   ERR_NOT_FOUND  no reachable node retains the entry      ERR_NEWER  the nodes' version is incompatible */
enum err fetch_log_read(struct fetch_log *log, uint64_t index, struct buf *records, char *message);

#endif
