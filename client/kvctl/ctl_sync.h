/* ctl_sync.h - read-your-writes for state that each node answers from its own copy: members, users, the leader.
 *
 * A follower applies an entry up to one heartbeat after the leader has acknowledged it, and a node without a quorum
 * keeps its last state indefinitely. So a read first passes a barrier, and a change waits for the followers. */
#ifndef KV_KVCTL_CTL_SYNC_H
#define KV_KVCTL_CTL_SYNC_H

#include "client/kvctl/ctl.h"
#include "storage/base/limits.h"

/* Waits until the connected node has applied everything that was acknowledged before this call.
 * KV_ERR_FAILED: the user may not run KV.INDEX, and the node is not the leader. Other errors: no quorum answered. */
enum kv_err ctl_sync_barrier(struct ctl *ctl);
/* Reports that the @what ("member list") just printed may be stale, because reading it failed with @err. */
enum ctl_exit ctl_sync_report_stale(const struct ctl *ctl, enum kv_err err, const char *what);

/* One connection to each reachable member. */
struct ctl_sync {
    struct ctl_sync_member {
        char name[NAME_SIZE_MAX + 1];
        struct kv *kv;
    } members[PEERS_MAX + 1];
    size_t count;
};

/* Call this before a change that may invalidate kvctl's own credentials. Unreachable members are skipped. */
void ctl_sync_open(struct ctl *ctl, struct ctl_sync *sync);
/* Waits until those members have applied what is committed now. The wait is bounded, and a member that still lags gets
 * a note, not an error: the change is durable either way. */
void ctl_sync_wait(const struct ctl *ctl, struct ctl_sync *sync);
void ctl_sync_close(struct ctl_sync *sync);

#endif
