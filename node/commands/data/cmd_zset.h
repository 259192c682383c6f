/* cmd_zset.h - helpers shared by the sorted set and geospatial commands. All of them run within a task. */
#ifndef KV_COMMANDS_DATA_CMD_ZSET_H
#define KV_COMMANDS_DATA_CMD_ZSET_H

#include "node/types/collection.h"

#define ZSET_NO_FLOAT "ERR value is not a valid float"

struct zset_member {
    struct slice name;
    double score;
};

enum zadd_flag { ZADD_NX = 1, ZADD_XX = 2, ZADD_CH = 4, ZADD_GT = 8, ZADD_LT = 16, ZADD_INCR = 32 };

/* Parses argument @at as a number, or aborts the task with @error. */
double cmd_zset_number(struct eval *eval, uint32_t at, const char *error);
/* Parses the @allowed flags that follow the key. Sets *@next to the first argument after them. */
uint32_t cmd_zset_flags(struct eval *eval, uint32_t allowed, uint32_t *next);
/* Executes ZADD on the command's key and writes the reply. May reorder @members. */
void cmd_zset_add(struct eval *eval, uint32_t flags, struct zset_member *members, uint32_t count);

/* Returns an empty sorted set that replaces @key, for a command that stores its result. */
struct collection *cmd_zset_destination(struct eval *eval, struct slice key,
                                        enum metadata_event event);
void cmd_zset_put(struct collection *zset, struct slice name, double score);

/* Write the header of a reply with @count members, and one member. */
void cmd_zset_reply_begin(struct eval *eval, uint64_t count, bool with_scores);
void cmd_zset_reply_member(struct eval *eval, struct slice name, double score, bool with_scores);

#endif
