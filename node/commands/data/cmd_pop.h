/* cmd_pop.h - what commands share that work at the ends of lists and sorted sets. All of it may end the task. */
#ifndef KV_COMMANDS_DATA_CMD_POP_H
#define KV_COMMANDS_DATA_CMD_POP_H

#include "node/types/collection.h"

enum pop_end {
    POP_FRONT, /* LEFT, MIN */
    POP_BACK,  /* RIGHT, MAX */
};

/* At most @count elements, from @end inwards. */
struct collection_walk *cmd_pop_walk(struct collection *collection, enum pop_end end,
                                     uint64_t count);
void cmd_pop_push(struct collection *list, enum pop_end end, const struct slice *values,
                  uint32_t count);

#endif
