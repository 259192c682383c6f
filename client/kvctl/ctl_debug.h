/* ctl_debug.h - kvctl debug: the bundle for a bug report, and the end of the blocks that crashes have caused. */
#ifndef KV_KVCTL_CTL_DEBUG_H
#define KV_KVCTL_CTL_DEBUG_H

#include "client/kvctl/ctl.h"

enum ctl_exit ctl_debug_bundle(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_debug_unblock(struct ctl *ctl, const struct ctl_args *args);

#endif
