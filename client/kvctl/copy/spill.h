/* spill.h - RDB data in an encrypted temporary file, as a source for the RDB readers (node/types/rdb_input.h).
 *
 * A failed read ends the process, because a caller may have queued part of a value that it validated earlier. */
#ifndef KV_KVCTL_COPY_SPILL_H
#define KV_KVCTL_COPY_SPILL_H

#include "client/kvctl/backup/temporary_file.h"
#include "node/types/rdb_input.h"

#define SPILL_WINDOW_SIZE                                                                          \
    (256u * KIB) /* Bytes that are decrypted at once, unless a view is larger. */

/* All zeros is an empty spill. */
struct spill {
    struct rdb_source source;
    struct temporary_file *file; /* NULL while it is empty. */
    uint8_t *addresses;          /* Inaccessible, so a read that bypasses the source crashes. */
    struct buf window;
    uint64_t window_offset;
};

/* False: see errno. */
bool spill_append(struct spill *spill, struct slice bytes);
/* Ends the writing of a spill that is not empty. Returns the address of its first byte, or NULL with errno. */
uint8_t *spill_finish(struct spill *spill);
/* Leaves @spill empty. */
void spill_close(struct spill *spill);

#endif
