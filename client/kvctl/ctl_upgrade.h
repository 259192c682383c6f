/* ctl_upgrade.h - kvctl upgrade status and kvctl upgrade finalize (node/engine/cluster_version.h). */
#ifndef KV_KVCTL_CTL_UPGRADE_H
#define KV_KVCTL_CTL_UPGRADE_H

#include "client/kvctl/ctl.h"

/* The cluster version as one node knows it. */
struct ctl_version {
    uint64_t level; /* The highest in use. */
    uint64_t active;
    uint64_t supported; /* 0: the node runs release 0.5 or older, and reports only `level`. */
    bool can_roll_back;
};

/* @version is all zero after an error. */
enum kv_err ctl_version_ask(struct kv *kv, struct ctl_version *version);
/* Adds the fields active_version, supported_version and can_roll_back to a JSON object. */
void ctl_version_put_json(const struct ctl_version *version);

enum ctl_exit ctl_upgrade_status(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_upgrade_finalize(struct ctl *ctl, const struct ctl_args *args);

#endif
