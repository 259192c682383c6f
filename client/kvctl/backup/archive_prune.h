/* archive_prune.h - deletes the objects that an archive no longer needs.
 *
 * Pruning has two steps. A floor marker first hides old snapshots from new restores and uploads. Their objects are
 * deleted after a grace period, in which running restores finish. Once *@is_cancelled, deleting stops early. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_PRUNE_H
#define KV_KVCTL_BACKUP_ARCHIVE_PRUNE_H

#include <stdatomic.h>

#include "client/kvctl/backup/archive_catalog.h"

/* Raises the floor to the newest snapshot that is at least @keep_ms old, both at @wall_ms and by the cluster's clock.
 * @expired_index receives the highest floor whose grace period has passed, or 0. */
enum err archive_prune_mark(struct archive *archive, const struct archive_catalog *catalog,
                            uint64_t keep_ms, uint64_t wall_ms, uint64_t *expired_index,
                            char *message);
/* Deletes everything that only states before that floor need. */
enum err archive_prune_expired(struct archive *archive, uint64_t expired_index,
                               const atomic_bool *is_cancelled, char *message);
/* Deletes the cuts before @wall_ms, and the histories that end before it, of shards that @newest does not have. */
enum err archive_prune_shards(struct archive *archive, const struct cut *newest, uint64_t wall_ms,
                              const atomic_bool *is_cancelled, char *message);
/* Records the option --keep, 0 for none, and returns in @keep when it takes effect. A shorter one than before waits a
 * day, unless @is_confirmed, and a warning states what it will delete. */
enum err archive_prune_configure(struct archive *archive, const struct ctl *ctl, uint64_t keep_ms,
                                 bool is_confirmed, struct archive_object *keep, char *message);
/* The retention at this time; 0: forever. */
uint64_t archive_prune_keep_ms(const struct archive_object *keep);

#endif
