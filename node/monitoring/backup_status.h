/* backup_status.h - when the cluster was last backed up, as reported by kvctl with KV.BACKUPDONE.
 *
 * Each kind of backup has an internal key (storage/format/reserved.h), so the status is replicated and durable. Its
 * value:
 *
 *   0 u64 cluster id   8 u64 Unix time of the report in milliseconds   16 u64 last log index in the backup
 *
 * A restored cluster inherits the keys but has a new id, so it ignores them. */
#ifndef KV_MONITORING_BACKUP_STATUS_H
#define KV_MONITORING_BACKUP_STATUS_H

#include "storage/base/bytes.h"

#define BACKUP_STATUS_SIZE 24u
#define BACKUP_STATUS_NONE UINT64_MAX

struct core;

enum backup_kind {
    BACKUP_KIND_SAVE,   /* kvctl backup save */
    BACKUP_KIND_STREAM, /* kvctl backup stream */
    BACKUP_KINDS,
};

/* Both fields are BACKUP_STATUS_NONE if no backup is recorded. */
struct backup_status {
    uint64_t age_ms;
    uint64_t index;
};

struct slice backup_status_key(enum backup_kind kind);
/* Encodes a backup that includes @index and was completed now. The result points to @bytes. */
struct slice backup_status_encode(const struct core *core, uint64_t index,
                                  uint8_t bytes[BACKUP_STATUS_SIZE]);
struct backup_status backup_status_decode(const struct core *core, struct slice value);

/* Reads this node's applied state. */
struct backup_status backup_status_get(const struct core *core, enum backup_kind kind);
/* Returns the age of the newest backup of any kind, or BACKUP_STATUS_NONE. */
uint64_t backup_status_age_ms(const struct core *core);
/* Returns true if the cluster has keys and no recorded backup. */
bool backup_status_is_missing(const struct core *core);

#endif
