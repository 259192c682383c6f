/* admission.h - the admission that a joining node receives from the cluster, and the data directory created from it.
 *
 * The admission uses the framing of sealed.h, version 1:
 *
 *   16 u64 cluster id   24 u64 storage id   32 u64 node id
 *   40 the members (u32 size, then the file `members` of roster.h) */
#ifndef KV_METADATA_BOOTSTRAP_ADMISSION_H
#define KV_METADATA_BOOTSTRAP_ADMISSION_H

#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/roster.h"

/* Written before the join request. Holds the data directory's id, so that the cluster recognizes a retry. */
#define ADMISSION_FILE "JOINING"

struct admission {
    uint64_t cluster_id;
    uint64_t storage_id;
    uint64_t node_id;
    struct slice members; /* borrowed */
};

void admission_encode(const struct admission *admission, struct buf *out);
/* Fails with ERR_CORRUPT or ERR_NEWER. */
enum err admission_decode(struct slice bytes, struct admission *admission);

/* Sets @directory_id for the join request: the id in ADMISSION_FILE, or else @random, which is saved there. Returns
 * disk errors. */
enum err admission_begin(struct disk *disk, uint64_t random, uint64_t *directory_id);
/* Creates the data directory of node @name: first `members`, then `identity`. ERR_CORRUPT, ERR_NEWER: @bytes is not
 * a valid admission. Also returns disk errors. */
enum err admission_apply(struct disk *disk, const char *name, uint64_t directory_id,
                         struct slice bytes);

#endif
