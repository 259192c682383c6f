/* source_set.h - the sources (source.h) of all shards of a backup file, an archive or a running cluster, and the point
 * to which each is replayed. Without shards, the set has one source. */
#ifndef KV_KVCTL_BACKUP_SOURCE_SET_H
#define KV_KVCTL_BACKUP_SOURCE_SET_H

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/backup_input.h"
#include "node/engine/slots/slot_owners.h"

struct source_set {
    struct ctl *ctl;
    struct source_options options;
    bool is_sharded;
    /* The shards. Unless is_consistent, each stops at a time or revision of its own, and may not exist at that point.
     * The cut's time is then that of the nearest earlier one, or 0. A running cluster's snapshots are newer than it. */
    struct cut cut;
    bool is_consistent;
    struct source *sources
        [SHARDS_MAX]; /* In the order of the cut; NULL: not opened. The first is always open. */

    char skipped[ERR_MESSAGE_SIZE]; /* Why a shard was left out; empty: none was. */
    struct backup_input *input;     /* NULL unless the source is a file. */
    struct archive archive;
    struct archive_cuts cuts;
};

enum err source_set_open(struct ctl *ctl, const struct source_options *options,
                         struct source_set **set, char *message);
/* Opens sources[@at] unless it is open. A source is read once; to read it again, release it first. */
enum err source_set_acquire(struct source_set *set, uint32_t at, char *message);
/* Gives another source of shard @at. */
enum err source_set_open_at(struct source_set *set, uint32_t at, struct source_point point,
                            struct source **source, char *message);
/* The same for any @shard, and regardless of options.is_live. An archive may have shards that the cut lacks. */
enum err source_set_open_saved(struct source_set *set, const struct cut_shard *shard,
                               struct source_point point, struct source **source, char *message);
/* Part of source_set_open(): moves options.shard_revisions until no distributed transaction is torn. */
enum err source_set_align(struct source_set *set, char *message);
void source_set_release(struct source_set *set, uint32_t at);
struct source_point source_set_point(const struct source_set *set, uint32_t at);
/* Call with the result of opening and replaying shard @at. Returns OK if the shard may not have existed at the point;
 * source_set_check() then shows whether it is needed. */
enum err source_set_tolerate(struct source_set *set, uint32_t at, enum err err, char *message);
/* Checks that each slot of @databases, a bit for each, comes from exactly one shard. @first is the store of shard 0. */
enum err source_set_check(const struct source_set *set, struct store *first,
                          const struct slot_owners *owners, uint32_t databases, char *message);
/* Returns a later cut of a sharded archive or cluster: the next one, or with @is_newest the last. If there is none, it
 * returns one that does not follow set.cut. ERR_AGAIN: the source is unreachable for now. */
enum err source_set_poll(struct source_set *set, bool is_newest, struct cut *cut, char *message);
void source_set_close(struct source_set *set);

#endif
