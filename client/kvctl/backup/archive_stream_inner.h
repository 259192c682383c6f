/* archive_stream_inner.h - the archiver's threads, and the state that they share.
 *
 *   main (archive_stream.c)       takes a cut every second, and starts and stops the shards' threads
 *   shards (archive_shard.c)      each reads one log, and adds it to the outbox when it reaches a cut
 *   writer (archive_stream.c)     writes the outbox, the heads and the cut as one journal object
 *   worker (archive_worker.c)     uploads snapshots and prunes, for one shard at a time
 *   compactor (archive_worker.c)  runs archive_compact.h
 *
 * An unsharded cluster is shard 0. Its cuts are the leader's index, and are not written. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_STREAM_INNER_H
#define KV_KVCTL_BACKUP_ARCHIVE_STREAM_INNER_H

#include <pthread.h>

#include "client/kvctl/backup/archive_compact.h"
#include "client/kvctl/backup/archive_legacy.h"
#include "client/kvctl/backup/archive_retry.h"
#include "client/kvctl/backup/archive_stream.h"
#include "client/kvctl/backup/fetch_log.h"

#define ARCHIVE_STREAM_POLL_MS 50
#define ARCHIVE_STREAM_FLUSH_MS 1200 /* The log waits at most this long for a cut. */
#define ARCHIVE_STREAM_PENDING_MAX 16u
#define ARCHIVE_STREAM_LANE_COUNT 4u

struct archive_shard {
    struct archiver *archiver;
    struct cut_shard id; /* Without an index. */
    struct ctl ctl;      /* With a connection of its own. */
    pthread_t thread;

    /* The thread's own. */
    struct fetch_log fetch;
    struct buf records;            /* Read, but not sealed yet. */
    struct archive_object pending; /* Describes them. */
    uint64_t state_hash;           /* After them, or 0. */
    uint64_t large_size;           /* Their part of archiver.large_size. */
    int64_t flush_ms;              /* When they stop waiting for a cut. */
    uint64_t next_index;           /* To read. */
    bool has_gap;                  /* That entry is gone. */
    char activities[2][48];
    struct archive_retry reading, writing;
    enum err result; /* With reading.message, once has_ended. */

    /* The worker's own. */
    struct archive_retry uploading, pruning;
    int64_t check_ms;      /* When to list the shard's objects again. */
    uint64_t pruned_index; /* Everything before it is deleted. */

    atomic_bool is_resumed, is_cancelled, has_ended;
    _Atomic uint64_t goal_index;   /* In the newest cut. */
    _Atomic uint64_t cut_index;    /* In the newest archived cut, which must stay restorable. */
    _Atomic uint64_t leader_index; /* No new snapshot can be older. */
    _Atomic uint64_t gap_index;    /* The log is complete only after this entry. */
    _Atomic uint64_t
        snapshot_index; /* Of the newest snapshot from which the log is complete, or 0. */
    _Atomic uint64_t unchecked_size; /* Of the log since the worker's last listing. */

    /* Under the archiver's lock. */
    struct archive_head head;  /* It holds once the outbox is written. */
    uint64_t sealed_index;     /* The last entry in the outbox, in an object or in a gap. */
    uint64_t sending_index;    /* The same at the writer's last attempt. */
    uint64_t durable_index;    /* The same without the outbox. */
    uint64_t restorable_index; /* Of the first snapshot since the last gap, or 0. */
};

struct archiver {
    struct ctl *ctl;
    const struct archive_stream_options *options;
    struct archive *archive; /* The writer's. */
    uint64_t cluster_id;
    struct archive_object keep;
    /* The shards' threads share these connections, which bounds the memory for encoding too. */
    struct archive_lane {
        pthread_mutex_t lock;
        struct archive archive;
    } lanes[ARCHIVE_STREAM_LANE_COUNT];
    struct ctl worker_ctl;
    struct archive worker_archive, compactor_archive;
    struct archive_compact compact;

    /* The main thread's own. */
    struct archive_retry cutting;
    struct cut newest;
    int64_t cut_ms, report_ms; /* When the next of each is due. */
    uint32_t
        reported_count; /* The shards of the archive that was reported as current; 0: it is not. */

    /* The writer's own. */
    struct archive_retry writing;
    struct archive_object last; /* Its newest journal object. */
    struct cut ready;           /* Restorable with the outbox; count 0: none. */
    struct cut archived;
    struct archive_legacy legacy;
    bool is_registered;
    bool is_ready_sharded, is_ready_final, is_dirty;
    int64_t written_ms, changed_ms;

    atomic_bool is_sharded;   /* A node has reported it. */
    atomic_bool is_legacy;    /* The archive has no journal, so the outbox stays empty. */
    atomic_bool is_fenced;    /* Release 0.3 rejects the head. */
    atomic_bool is_done;      /* A cut from after the signal is archived. */
    atomic_bool is_ending;    /* Ends the threads other than the shards'. */
    atomic_bool is_preempted; /* Cancels the worker's upload. */
    _Atomic uint32_t shard_count;
    _Atomic uint64_t large_size;   /* Of buffered records that exceed one reply. */
    _Atomic uint64_t journal_size; /* See archive_compact_size(). */

    pthread_mutex_t lock;                           /* Protects the remaining fields. */
    struct archive_shard *shards[SHARDS_MAX];       /* By id. Only the main thread changes them. */
    struct archive_shard *working;                  /* The worker's shard, or NULL. */
    struct buf outbox;                              /* Items for the journal. */
    struct cut pending[ARCHIVE_STREAM_PENDING_MAX]; /* Not restorable yet; the oldest is first. */
    uint32_t pending_count;
    bool has_shards, is_final; /* These cuts are real ones; they were taken after the signal. */
    struct cut current;        /* The newest cut that can be restored. */
    bool is_current_sharded;
};

static inline void archiver_lock(struct archiver *archiver)
{
    (void)pthread_mutex_lock(&archiver->lock);
}

static inline void archiver_unlock(struct archiver *archiver)
{
    (void)pthread_mutex_unlock(&archiver->lock);
}

/* The size at which the journal is compacted. It grows with the shards, so that the objects per byte do not. */
static inline uint64_t archiver_journal_size(const struct archiver *archiver)
{
    return (archiver->shard_count > 4 ? archiver->shard_count : 4) * (uint64_t)MIB;
}

/* True if the end of the log can be restored. */
static inline bool archiver_has_snapshot(const struct archive_shard *shard)
{
    const uint64_t index = shard->snapshot_index;
    return index > 0 && index >= shard->gap_index;
}

/* Selects the history of @shard. */
static inline void archiver_select(struct archive *archive, const struct archive_shard *shard)
{
    archive_select(archive, shard->id.id != 0 ? shard->archiver->cluster_id : 0,
                   shard->id.cluster_id);
}

/* archive_shard.c. A cluster id of 0 stands for that of shard 0, whatever it is. */
struct archive_shard *archive_shard_create(struct archiver *archiver, struct cut_shard id);
/* Continues after the archive's last log object or gap. The shard's ctl is connected. */
enum err archive_shard_resume(struct archive_shard *shard, char *message);
/* The thread's function. It resumes first if necessary. */
void *archive_shard_run(void *argument);
void archive_shard_destroy(struct archive_shard *shard);
/* Appends verified records to the description @object. @clock_offset_ms applies before the first of them. */
void archive_shard_describe(struct archive_object *object, struct slice records,
                            int64_t clock_offset_ms);

/* archive_worker.c. @argument is the archiver. */
void *archive_worker_run(void *argument);
void *archive_worker_compact(void *argument);
/* Call after the threads have ended. Takes a snapshot if the archive can no longer restore the shard's newest state. */
enum err archive_worker_finish(struct archive_shard *shard, char *message);

#endif
