/* cmd_config_cluster.h - the part of CONFIG that involves other nodes (node/engine/cluster_options.h).
 *
 * CONFIG SET is a local command. It first waits until the other nodes have its shared options, and these are stored. It
 * then passes its committed options to the leader as the internal command CONFIG_CHANGE, which has the same syntax, and
 * replies once this node has applied the change (barrier.h). */
#ifndef KV_SERVER_COMMANDS_CMD_CONFIG_CLUSTER_H
#define KV_SERVER_COMMANDS_CMD_CONFIG_CLUSTER_H

#include "storage/base/bytes.h"

struct cluster_option;
struct eval;

/* Both reply that CONFIG SET has failed, and return false. The second lists the allowed values. */
bool cmd_config_reject(struct eval *eval, struct slice name, const char *why);
bool cmd_config_reject_value(struct eval *eval, struct slice name,
                             const struct cluster_option *option);

/* Returns the name in argument @at of CONFIG SET, or the option that it stands for. */
struct slice cmd_config_name(const struct eval *eval, uint32_t at);

/* Waits, for a bounded time, until this node has the cluster's options. False: eval.is_later is set. */
bool cmd_config_catch_up(struct eval *eval);
/* The same, but also asks the reachable nodes, since this node's log may lag or have no leader. */
bool cmd_config_collect(struct eval *eval);
/* Validates a committed option. False: an error was replied. */
bool cmd_config_check_committed(struct eval *eval, struct slice name, struct slice value);
/* Completes a CONFIG SET of cluster options that this node has applied. Call again while it sets eval.is_later. */
void cmd_config_replicate(struct eval *eval);
/* True if an earlier evaluation of this command has called cmd_config_replicate(). */
bool cmd_config_is_replicating(const struct eval *eval);

#endif
