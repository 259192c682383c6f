/* cmd_pop.h - helpers for commands that work on the ends of lists and sorted sets. Any of them may abort the task. */
#ifndef KV_COMMANDS_DATA_CMD_POP_H
#define KV_COMMANDS_DATA_CMD_POP_H

#include "node/types/collection.h"

enum pop_end {
    POP_FRONT, /* LEFT, MIN */
    POP_BACK,  /* RIGHT, MAX */
};

/* Reads the seconds in argument @at. Needs no task, and returns false after an error reply. */
bool cmd_pop_read_timeout(struct eval *eval, uint32_t at, uint64_t *timeout_ms);
void cmd_pop_push(struct collection *list, enum pop_end end, const struct slice *values,
                  uint32_t count);

#endif
