/* cmd_acl.h - helpers shared by the ACL and authentication commands.
 *
 * ACL SETUSER and DELUSER start on the client's node, which hashes the passwords. That node then sends the leader the
 * internal command ACL_CHANGE, with the same arguments but # and ! in place of > and <. */
#ifndef KV_SERVER_COMMANDS_CMD_ACL_H
#define KV_SERVER_COMMANDS_CMD_ACL_H

#include <stdbool.h>

#include "node/engine/cluster_version.h"
#include "storage/base/bytes.h"

#define ACL_TOO_OLD_TEXT                                                                           \
    "ERR users require all members to run version 0.2 or newer: " CLUSTER_VERSION_ADVICE

struct eval;

/* Authenticates for AUTH and HELLO. False: an error reply was written, or the command will be retried
 * (eval.is_later). */
bool cmd_auth_login(struct eval *eval, struct slice name, struct slice plain);
/* CONFIG SET requirepass: sets the only password of the default user. An empty @plain removes it. */
void cmd_acl_set_requirepass(struct eval *eval, struct slice plain);
/* Returns true once this node's users are as current as possible. False: as for cmd_auth_login(). */
bool cmd_acl_is_ready(struct eval *eval);

#endif
