/* cmd_budget.h - the commands for budgets and eviction policies (node/engine/memory/budget.h).
 *
 * CONFIG SET is a local command. It passes the options of cluster_options.h to the leader as the internal command
 * CONFIG_CHANGE, which has the same syntax, and replies once this node has applied the change (barrier.h). */
#ifndef KV_COMMANDS_SERVER_CMD_BUDGET_H
#define KV_COMMANDS_SERVER_CMD_BUDGET_H

#include "storage/base/bytes.h"

struct eval;

/* Validates one such option of CONFIG SET. Returns why it cannot be set, or NULL. */
const char *cmd_budget_check_option(const struct eval *eval, struct slice name, struct slice value);
/* Continues a valid CONFIG SET on the leader, by appending requests to @successor. Returns false if there is
 * nothing to replicate; the caller then replies. */
bool cmd_budget_forward(struct eval *eval, struct buf *successor);

#endif
