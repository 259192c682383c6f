/* archive_legacy.h - continues an archive of release 0.3 in its format, so that the kvctl of that release can still
 * restore and follow it (docs/internals/archive-format.md#versions-1-and-2).
 *
 * That format has no journal. The log goes directly to log/, and the heads and the newest cuts are overwritten. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_LEGACY_H
#define KV_KVCTL_BACKUP_ARCHIVE_LEGACY_H

#include "client/kvctl/backup/archive_cuts.h"

/* Zero-initialize. Close cuts.payload at the end. */
struct archive_legacy {
    struct archive_cuts cuts; /* The object that receives the next cut. */
    int64_t listing_ms;       /* When to look for a journal again. */
};

/* Finds out whether the history has that format. In both functions, @archive selects shard 0. */
enum err archive_legacy_detect(struct archive *archive, bool *is_legacy, char *message);
/* Writes the cut and the heads in the journal @payload as objects. ERR_EXISTS: the journal must be used from now on,
 * because another archiver has converted the archive, or because the store does not allow overwrites. */
enum err archive_legacy_append(struct archive *archive, struct archive_legacy *legacy,
                               struct slice payload, char *message);

#endif
