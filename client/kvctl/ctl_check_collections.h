/* ctl_check_collections.h - the part of kvctl check that finds and repairs corrupt collections in one shard. */
#ifndef KV_KVCTL_CTL_CHECK_COLLECTIONS_H
#define KV_KVCTL_CTL_CHECK_COLLECTIONS_H

#include "client/kvctl/ctl.h"

/* Prints the findings as text, or as the field "collections" of the open JSON object. Waits up to @wait_ms for a key
 * that a large write is changing, and for each repair. */
enum ctl_exit ctl_check_collections(const struct ctl *ctl, bool repairs, int64_t wait_ms);

#endif
