/* host_auth.h - operating system support for authentication: the ACL file, password hashing, random numbers, the
 * audit log and protection of secrets in the process.
 *
 * This module also refuses to start a node with exposed listeners (node/config/exposure.h). Its state is
 * process-wide. */
#ifndef KV_SERVER_HOST_HOST_AUTH_H
#define KV_SERVER_HOST_HOST_AUTH_H

#include "node/server/core.h"

/* Gives a copy of the command line, and blanks the passwords in the original, which other processes can read. */
char **host_auth_mask_secrets(int argc, char **argv);
/* Keeps @lines, which replace the contents of aclfile. Call before host_auth_check(). */
void host_auth_set_users(struct slice lines);
/* Call before anything is created or opened. Keeps @config. ERR_INVALID: @message explains why the node cannot
 * start. */
enum err host_auth_check(struct config *config, char *message);
/* Repeats the check once the listeners are open and it is known which of them other machines can reach. */
enum err host_auth_listen(uint32_t public_listeners, char *message);
/* Sets the authentication callbacks of @net. Call before the core is created. */
void host_auth_bind(struct net *net);
/* Call after @core has started. Keeps @core. Returns ERR_INVALID as above, or ERR_IO. */
enum err host_auth_start(struct core *core, struct disk *disk, char *message);
/* Handles SIGHUP: reloads the users defined by options and reopens the audit log. @fresh is NULL if the options are
 * unchanged. */
void host_auth_reload(const struct config *fresh);

#endif
