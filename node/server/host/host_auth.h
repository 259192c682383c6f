/* host_auth.h - operating system support for authentication: the ACL file, password hashing, random numbers, the
 * audit log and protection of secrets in the process.
 *
 * This module also refuses to start a node with exposed listeners (node/config/exposure.h). Its state is
 * process-wide. */
#ifndef KV_SERVER_HOST_HOST_AUTH_H
#define KV_SERVER_HOST_HOST_AUTH_H

#include "node/server/core.h"
#include "node/server/host/host_options.h"

/* Gives a copy of the command line, and blanks the passwords in the original, which other processes can read. */
char **host_auth_mask_secrets(int argc, char **argv);
/* Keeps @lines, which replace the contents of aclfile. Call before host_auth_check(). */
void host_auth_set_users(struct slice lines);
/* In redis-server mode, call before a dump replaces the data directory @path, and with it the users that it stores.
 * @lines are as above. ERR_INVALID: that would remove the password of the user default; see @message. */
enum err host_auth_check_replacement(struct config *config, struct slice lines, const char *path,
                                     char *message);
/* Call before anything is created or opened. Keeps @config. ERR_INVALID: @message explains why the node cannot
 * start. */
enum err host_auth_check(struct config *config, char *message);
/* Repeats the check once the listeners are open and it is known which of them other machines can reach. */
enum err host_auth_listen(uint32_t public_listeners, char *message);
/* Sets the authentication callbacks of @net. Call before the core is created. */
void host_auth_bind(struct net *net);
/* Call after @core has started. Keeps @core. Returns ERR_INVALID as above, or ERR_IO. */
enum err host_auth_start(struct core *core, struct disk *disk, char *message);
/* Call every few seconds. Wipes the passwords that were read for an ACL LOAD that no longer waits. */
void host_auth_tick(void);

/* One read or write of aclfile. */
struct host_auth_file {
    char path[sizeof((struct config *)0)->acl_file];
    uint64_t number; /* Orders the reads, so that a slow one does not undo a later one. */
    struct buf text;
    enum err err;
    char reason[HOST_OPTIONS_MESSAGE_SIZE];
};
/* The first function runs on the main thread, and the second on any. */
void host_auth_prepare_file(struct host_auth_file *file);
void host_auth_read_file(struct host_auth_file *file);
/* Handles SIGHUP: reloads the users defined by options. Takes the text of @file. @fresh is NULL if the options are
 * unchanged. Returns false after logging why the users are unchanged. */
bool host_auth_reload(const struct config *fresh, struct host_auth_file *file);

#endif
