/* cmd_acl.h - what the commands about users share with others.
 *
 * ACL SETUSER and DELUSER begin on the node that the client talks to, which hashes the passwords. Then they become the
 * internal command ACL_CHANGE, with the same arguments but # and ! in place of > and <, for the leader. */
#ifndef KV_COMMANDS_SERVER_CMD_ACL_H
#define KV_COMMANDS_SERVER_CMD_ACL_H

#include <stdbool.h>

#include "storage/base/bytes.h"

#define ACL_CHANGE "\r\nacl"
#define ACL_TOO_OLD_TEXT                                                                           \
    "ERR users need all members to run version 0.2 or newer, and to have been in reach with it: "  \
    "see kvctl status"

struct eval;

/* AUTH and HELLO. False: an error was replied, or it comes back (eval.is_later). */
bool cmd_auth_login(struct eval *eval, struct slice name, struct slice plain);
/* CONFIG SET requirepass: the one password of default; empty: none. */
void cmd_acl_require(struct eval *eval, struct slice plain);
/* The users are as new as they can be had. False as above. */
bool cmd_acl_is_ready(struct eval *eval);

#endif
