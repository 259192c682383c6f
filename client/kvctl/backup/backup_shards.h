/* backup_shards.h - what a backup file of a sharded cluster has beyond shard 0's snapshot.
 *
 * Each shard has a snapshot, and the log from there to a consistent cut (node/metadata/map/cut.h). The cut, the
 * manifests and the logs are stored as files with reserved ids. A log is a series of {u64 state hash or 0, u32 size,
 * records}. */
#ifndef KV_KVCTL_BACKUP_BACKUP_SHARDS_H
#define KV_KVCTL_BACKUP_BACKUP_SHARDS_H

#include "node/metadata/map/cut.h"
#include "storage/backup.h"

#define BACKUP_SHARDS_CUT 1u
#define BACKUP_SHARDS_MANIFEST(shard) (0x100u + (shard))
#define BACKUP_SHARDS_LOG(shard) (0x200u + (shard))

/* The position of a sequential reader in a shard's log. */
struct backup_shards_log {
    uint8_t shard;
    uint64_t offset;
    uint64_t last_index; /* Of the records before it. */
    uint64_t state_hash; /* After the records that were read last; 0: unknown. */
};

/* These fail with ERR_CORRUPT, ERR_NEWER or an error of the disk. */
enum err backup_shards_cut(struct backup *backup, struct cut *cut);
enum err backup_shards_manifest(struct backup *backup, const struct cut_shard *shard,
                                struct manifest *manifest);
/* Replaces the contents of @records with some verified ones from @index on. Sequential reads are fastest. */
enum err backup_shards_read_log(struct backup *backup, struct backup_shards_log *log,
                                uint64_t index, struct buf *records);

#endif
