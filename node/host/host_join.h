/* host_join.h - before a node starts: does its data directory belong to a member?
 *
 * With the option join an empty one is taken to a running cluster, which is asked once a second until somebody has let
 * the node in (node/commands/server/cmd_member.c). The directory of a node that was removed is left alone. */
#ifndef KV_HOST_HOST_JOIN_H
#define KV_HOST_HOST_JOIN_H

#include <stdbool.h>
#include <stdint.h>

#include "node/setup/config.h"

struct disk;

/* Returns the exit code, 0 if the node may start, and one line in @message (ERR_MESSAGE_SIZE). @is_over: it was
 * removed from its cluster, so that there is nothing to start. */
int host_join_run(const struct config *config, uint64_t random, bool *is_over, char *message);
/* The node was removed while it ran: its data are set aside. */
void host_join_leave(struct disk *disk, const char *name);

#endif
