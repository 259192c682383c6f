/* restore.h - builds the data directory for a node of a new cluster from a snapshot.
 *
 * The snapshot is installed and verified like one from another replica. The caller may then replay log entries into
 * the store. Finally the new membership is appended, in a new term. Nodes that restore the same point with the same
 * members and options get the same log and cluster id; any other nodes reject each other.
 *
 * While it works there is DIR/RESTORING; such a directory is refused by a node, and emptied by the next restore. The
 * last step is the file `identity`. */
#ifndef KV_METADATA_BOOTSTRAP_RESTORE_H
#define KV_METADATA_BOOTSTRAP_RESTORE_H

#include <stdint.h>

#include "node/config/config.h"
#include "node/metadata/bootstrap/identity.h"
#include "storage/manifest.h"
#include "storage/store.h"
#include "storage/store_snapshot.h"

#define RESTORE_FOLDER "shard-0000"

struct restore {
    struct disk *disk;
    const struct manifest *manifest;
    struct identity identity;
    struct store *store;
    struct store_config store_config;
    uint64_t done_size; /* bytes of files that are in place */
    uint64_t file_size; /* of all */
    struct buf piece;
};

struct restore_piece {
    uint64_t file_id;
    uint64_t offset;
    uint64_t size;
    uint8_t *data; /* For the caller to fill. */
};

/* @disk: the new directory, empty or left by an interrupted restore. @manifest: a snapshot of the cluster @source_id;
 * without files, the log starts at index 1. Keeps both. @config: name, cluster_token, members or advertise_peer,
 * segment_size. @random: any number that no other directory has.
 *   ERR_EXISTS   the directory holds a node already
 *   ERR_INVALID  the members do not fit, or the backup is of another shard
 *   ERR_NOSPACE  there is not enough room; nothing is left but RESTORING
 *   ERR_CORRUPT ERR_NEWER ERR_IO and other errors of the disk
 * @message (ERR_MESSAGE_SIZE) is one line after every error. */
enum err restore_begin(struct restore *restore, struct disk *disk, const struct manifest *manifest,
                       uint64_t source_id, const struct config *config, uint64_t random,
                       char *message);
/* Names the next piece of the snapshot. False if the snapshot is complete. */
bool restore_want(struct restore *restore, struct restore_piece *piece);
enum err restore_put(struct restore *restore, const struct restore_piece *piece, char *message);
/* Opens restore.store with the snapshot's state. */
enum err restore_load(struct restore *restore, char *message);
/* Closes and opens the store, as restore.store_config now says. After an error, restore.store is NULL. */
enum err restore_reopen(struct restore *restore, char *message);
/* Completes the directory. The store has applied its whole log, which ends at @revision. With @resumes_ttls, the time
 * since then does not count against relative TTLs. */
enum err restore_finish(struct restore *restore, uint64_t revision, bool resumes_ttls,
                        char *message);
/* The two steps of restore_finish(), for a caller that sets restore.identity.cluster_id itself. */
uint64_t restore_cluster_id(const struct restore *restore, uint64_t revision, bool resumes_ttls);
enum err restore_commit(struct restore *restore, bool resumes_ttls, char *message);
/* The origin that restore_begin() passes to identity_make(). */
uint64_t restore_origin(uint64_t source_id);
/* After any of them. What is unfinished stays for the next restore to empty. */
void restore_close(struct restore *restore);

/* One entry that makes @members the configuration: index and term are those of the next entry and a new term, which is
 * saved as @store's first. Durable when it returns OK. Also for a rescue (node/metadata/bootstrap/rescue.h).
 *   ERR_NOSPACE ERR_INVALID (the members are no configuration) */
enum err restore_members(struct store *store, const struct identity_member *members,
                         uint32_t count);

#endif
