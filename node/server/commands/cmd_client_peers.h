/* cmd_client_peers.h - the parts of CLIENT subcommands that run on the other nodes (node/replication/fanout.h).
 *
 *   LIST, KILL  u8 type (0: any), u64 least age in seconds, sized array of u64 client IDs (empty: any), and for each of
 *               address, listener and user: u8 1 if it is given, sized text
 *   UNBLOCK     u64 client ID, u8 1: with an error
 *   PAUSE       u64 milliseconds, u8 1: all commands
 *   UNPAUSE     nothing
 *   REDIRECT    u64 client ID, u64 epoch (tracking_remote.h), u8 1: an unrestricted user, sized name of the user
 *
 * The client's node has checked its permissions. A malformed request has no effect. */
#ifndef KV_SERVER_COMMANDS_CMD_CLIENT_PEERS_H
#define KV_SERVER_COMMANDS_CMD_CLIENT_PEERS_H

#include "node/replication/fanout.h"

/* False for a client that addresses single nodes: on the Cluster port, and after KV.ROUTE. */
bool cmd_client_sees_one_server(const struct eval *eval);
/* True if a command that disrupts clients without naming them applies to all nodes: see the option client-scope. */
bool cmd_client_disrupts_all_nodes(const struct eval *eval);
/* Replies with an error and returns false if a node has not replied. */
bool cmd_client_all_replied(struct eval *eval, const struct fanout_reply *others);

void cmd_client_serve_list(struct core *core, struct reader *body, struct fanout_reply *reply);
void cmd_client_serve_kill(struct core *core, struct reader *body, struct fanout_reply *reply);
/* False: call again in a later event loop iteration. */
bool cmd_client_serve_unblock(struct core *core, struct reader *body, struct fanout_reply *reply);
void cmd_client_serve_pause(struct core *core, struct reader *body);
void cmd_client_serve_unpause(struct core *core);
void cmd_client_serve_redirect(struct core *core, uint64_t node, struct reader *body,
                               struct fanout_reply *reply);

#endif
