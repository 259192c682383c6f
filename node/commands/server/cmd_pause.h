/* cmd_pause.h - CLIENT PAUSE: commands of this node's own clients wait before they begin.
 *
 * All else goes on: what has begun, what other nodes forward, Raft, expiry. A node that stops holds nothing. */
#ifndef KV_COMMANDS_SERVER_CMD_PAUSE_H
#define KV_COMMANDS_SERVER_CMD_PAUSE_H

#include <stdbool.h>
#include <stdint.h>

struct command;
struct core;
struct session;
struct slice;

struct cmd_pause {
    uint64_t until_ms; /* 0: there is none. */
    bool is_all;       /* Else only of what may write. */
    /* Who asked for it last, and its count of commands then: a transaction does not wait for its own pause. */
    uint64_t session, command_count;
};

/* During a pause: the head command of @session has to wait, and head.is_paused says so. */
bool cmd_pause_holds(struct core *core, struct session *session, const struct command *command,
                     const struct slice *args, uint32_t count);
/* Before sessions run: ends it when it is time. */
void cmd_pause_turn(struct core *core);

#endif
