/* archive_cuts.h - the consistent cuts (node/metadata/map/cut.h) in the archive of a sharded cluster.
 *
 * A cut is written once every shard can be restored to it. An object holds one archiver's consecutive cuts for up to a
 * minute, and the journal has the newest ones. A cut without shards means that there is none. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_CUTS_H
#define KV_KVCTL_BACKUP_ARCHIVE_CUTS_H

#include "client/kvctl/backup/archive.h"

#define ARCHIVE_CUTS_SPAN_MS 60000u

/* One object. Zero-initialized: none. Close the payload at the end. */
struct archive_cuts {
    struct archive_object object;
    struct buf payload;
};

/* Returns the value for archive_head.cut_sum. */
uint64_t archive_cuts_sum(const struct cut *cut);

/* Reads and validates @object. */
enum err archive_cuts_get(struct archive *archive, const struct archive_object *object,
                          struct buf *payload, char *message);
/* ERR_CORRUPT: the head shows that there was a newer one. */
enum err archive_cuts_newest(struct archive *archive, struct cut *cut, char *message);
/* ERR_CORRUPT: a shard cannot be restored to @cut, judging by the names of its objects. */
enum err archive_cuts_check(struct archive *archive, const struct cut *cut, char *message);
/* Returns the last cut before the time first passed @wall_ms. Unless it has exactly that time, the shards of the next
 * cut are added. */
enum err archive_cuts_at(struct archive *archive, uint64_t wall_ms, struct cut *cut, char *message);
/* Returns a cut that closely follows @current, or else the newest one. @cache saves a sequential reader requests.
 * From the first call on, @archive no longer waits for an outage to end, because a follower must report it. */
enum err archive_cuts_next(struct archive *archive, struct archive_cuts *cache,
                           const struct cut *current, struct cut *cut, char *message);

#endif
