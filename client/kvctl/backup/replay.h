/* replay.h - rebuilds a source's state in a temporary store under $TMPDIR, and keeps it up to date.
 *
 * After an error, @message (ERR_MESSAGE_SIZE) says what happened and what to do. */
#ifndef KV_KVCTL_BACKUP_REPLAY_H
#define KV_KVCTL_BACKUP_REPLAY_H

#include "client/kvctl/backup/source.h"
#include "storage/store.h"

struct config;
struct ctl_files;
struct replay;
struct restore;

/* Installs the snapshot and applies the log up to @point, or else to source.last_index. Shows progress. Keeps @source.
 * A large transaction may be committed but not yet rolled forward (storage/prewrite.h). */
enum err replay_open(struct ctl *ctl, struct source *source, struct source_point point,
                     struct replay **replay, char *message);
/* The same with an index of only a @subset of the keys, unless that is NULL. Keeps @subset. */
enum err replay_open_subset(struct ctl *ctl, struct source *source, struct source_point point,
                            const struct store_subset *subset, struct replay **replay,
                            char *message);
/* Frees that index, so that the subset may change. replay_store() is NULL until a reload succeeds. */
void replay_unload(struct replay *replay);
/* ERR_TOO_BIG: the index takes more than @size_max bytes, unless that is 0. */
enum err replay_reload(struct replay *replay, uint64_t size_max, char *message);
struct store *replay_store(struct replay *replay);
/* The revision of the last effect that the state includes. */
uint64_t replay_revision(const struct replay *replay);
/* Returns the next entry without applying it; borrowed until the next replay_peek(). ERR_MORE: there is none yet. Other
 * errors are those of source.read_log(). */
enum err replay_peek(struct replay *replay, struct record *record, char *message);
/* Applies that entry. The store is compacted as it grows. */
enum err replay_apply(struct replay *replay, char *message);
/* Applies the transactions up to @revision, which the source is known to have. */
enum err replay_advance(struct replay *replay, uint64_t revision, char *message);
/* Opens a temporary store without a source, and without keys. */
enum err replay_open_empty(struct ctl *ctl, struct replay **replay, char *message);
/* Applies an entry with the valid command body @effects to such a store. */
enum err replay_put(struct replay *replay, struct slice effects, char *message);
/* Deletes the temporary store. */
void replay_close(struct replay *replay);

/* Like replay_open(), but in the new data directory @files, with the @config of restore_begin(). The caller completes
 * the directory through replay_restore(). */
enum err replay_open_directory(struct ctl *ctl, struct source *source, struct source_point point,
                               struct ctl_files *files, const struct config *config,
                               struct replay **replay, char *message);
struct restore *replay_restore(struct replay *replay);

#endif
