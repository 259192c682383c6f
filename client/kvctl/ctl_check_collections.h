/* ctl_check_collections.h - the part of kvctl check that finds and repairs corrupt collections in one shard. */
#ifndef KV_KVCTL_CTL_CHECK_COLLECTIONS_H
#define KV_KVCTL_CTL_CHECK_COLLECTIONS_H

#include "client/kvctl/ctl.h"
#include "client/kvctl/ctl_table.h"
#include "storage/base/bytes.h"

/* The comparison of the replicas as text. */
struct ctl_check_report {
    struct buf headline;
    struct ctl_table table;
};

/* Prints @report and frees its headline. Does nothing if it has none. */
void ctl_check_put_report(const struct ctl *ctl, struct ctl_check_report *report);

/* Prints @report and the findings as text, or the findings as the field "collections" of the open JSON object. Waits up
 * to @wait_ms for a key that a large write is changing, and for each repair. */
enum ctl_exit ctl_check_collections(const struct ctl *ctl, struct ctl_check_report *report,
                                    bool repairs, int64_t wait_ms);

#endif
