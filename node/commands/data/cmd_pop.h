/* cmd_pop.h - helpers for commands that work on the ends of lists and sorted sets. Any of them may abort the task. */
#ifndef KV_COMMANDS_DATA_CMD_POP_H
#define KV_COMMANDS_DATA_CMD_POP_H

#include "node/types/collection.h"

enum pop_end {
    POP_FRONT, /* LEFT, MIN */
    POP_BACK,  /* RIGHT, MAX */
};

/* Iterates over at most @count elements, starting at @end. */
struct collection_walk *cmd_pop_walk(struct collection *collection, enum pop_end end,
                                     uint64_t count);
void cmd_pop_push(struct collection *list, enum pop_end end, const struct slice *values,
                  uint32_t count);

#endif
