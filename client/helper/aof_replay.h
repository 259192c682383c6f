/* aof_replay.h - loads Redis' append-only file into the empty node of the helper process.
 *
 * The node's clock must be set back, so that no key expires before a later command extends its life. No other client
 * sees the node meanwhile, so transactions are sent as their commands. */
#ifndef KV_HELPER_AOF_REPLAY_H
#define KV_HELPER_AOF_REPLAY_H

#include "client/kvctl/ctl.h"

/* Loads the parts that @directory/@name.manifest lists, or else the file @name. As in Redis, an incomplete command or
 * transaction at the very end is dropped. Any other problem is an error, which is reported. Changes @args.
 * @renames has pairs of a command and its new name, and ends with NULL. */
enum ctl_exit aof_replay(struct ctl *ctl, struct ctl_args *args, const char *directory,
                         const char *name, char *const *renames);

#endif
