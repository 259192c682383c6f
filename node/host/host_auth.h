/* host_auth.h - what users need of the system: their file, hashes, chance, the audit log, a process that keeps its
 * secrets. And the refusal to start exposed (node/setup/exposure.h). One for each process. */
#ifndef KV_HOST_HOST_AUTH_H
#define KV_HOST_HOST_AUTH_H

#include "node/core.h"

/* Gives a copy of the command line, and blanks the passwords in the one that others see. */
char **host_auth_hide(int argc, char **argv);
/* Before anything is made or opened. Keeps @config. ERR_INVALID: @message says why the node does not start. */
enum err host_auth_check(struct config *config, char *message);
/* Likewise when the listeners are open, and it is known which of them other machines reach. */
enum err host_auth_listen(uint32_t public_listeners, char *message);
/* Before there is a core. */
void host_auth_bind(struct net *net);
/* When @core (keeps) has started. ERR_INVALID as above; ERR_IO. */
enum err host_auth_start(struct core *core, struct disk *disk, char *message);
/* SIGHUP: the users of the options, and the file of the audit log. @fresh NULL: the options are as they were. */
void host_auth_reload(const struct config *fresh);

#endif
