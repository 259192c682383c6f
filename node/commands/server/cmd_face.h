/* cmd_face.h - the commands with which clients find their way: cmd_client.c, cmd_cluster.c, cmd_sentinel.c. */
#ifndef KV_COMMANDS_SERVER_CMD_FACE_H
#define KV_COMMANDS_SERVER_CMD_FACE_H

#include <stdbool.h>
#include <stdint.h>

#include "node/clients/advertise.h"
#include "storage/base/bytes.h"
#include "storage/base/limits.h"

struct core;
struct eval;
struct peer_identity;
struct session;

/* A name or another text that a client gives itself: false when it is too long or holds spaces (an error was
 * replied). */
bool cmd_client_text_fits(struct eval *eval, struct slice value, const char *what);
/* Keeps a copy of @value in @text, one of the three such texts of a session; an empty one is none. */
void cmd_client_set_text(char **text, struct slice value);
/* Its line of CLIENT LIST. */
void cmd_client_describe(const struct core *core, const struct session *session, struct buf *out);
/* Closes the connection at once, and frees the session. */
void cmd_client_close(struct core *core, struct session *session);
/* The connection is closed: frees the session. */
void cmd_client_gone(struct core *core, struct session *session);

/* 40 hexadecimal digits, the same on every node and as long as it is a member. */
#define CMD_NODE_ID_SIZE 41u
void cmd_node_id(const struct core *core, uint64_t node_id, char *text);
/* A member as clients find it. */
struct cmd_node {
    const struct peer_identity *identity;
    char host[ADDRESS_SIZE_MAX + 1];
    uint16_t port;
    char id[CMD_NODE_ID_SIZE];
    bool is_up; /* connected */
    bool leads;
};
/* Node @at of all, as a client sees it: 0 is this one. False: it has no listener for such clients, or has not
 * introduced itself yet. */
bool cmd_node_at(const struct core *core, uint32_t at, struct advertise advertise,
                 struct cmd_node *node);
/* Once a turn: tells who listens to +switch-master when another node leads. */
void cmd_sentinel_turn(struct core *core);

#endif
