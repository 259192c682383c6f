/* cmd_zset.h - what the commands of sorted sets, and those of places, share. All of it runs in a task. */
#ifndef KV_COMMANDS_DATA_CMD_ZSET_H
#define KV_COMMANDS_DATA_CMD_ZSET_H

#include "node/types/collection.h"

#define ZSET_NO_FLOAT "ERR value is not a valid float"

struct zset_member {
    struct slice name;
    double score;
};

enum zadd_flag { ZADD_NX = 1, ZADD_XX = 2, ZADD_CH = 4, ZADD_GT = 8, ZADD_LT = 16, ZADD_INCR = 32 };

/* The argument @at as a number. If it is none, the task ends with @error. */
double cmd_zset_number(struct eval *eval, uint32_t at, const char *error);
/* Reads those of the @allowed flags that follow the key. *@next is the argument behind them. */
uint32_t cmd_zset_flags(struct eval *eval, uint32_t allowed, uint32_t *next);
/* What ZADD does with the key of the command, and its reply. */
void cmd_zset_add(struct eval *eval, uint32_t flags, const struct zset_member *members,
                  uint32_t count);

/* An empty sorted set that replaces @key, for a command that stores its result. */
struct collection *cmd_zset_destination(struct eval *eval, struct slice key,
                                        enum metadata_event event);
void cmd_zset_put(struct collection *zset, struct slice name, double score);

/* A reply of @count members, and each of them. */
void cmd_zset_reply_begin(struct eval *eval, uint64_t count, bool with_scores);
void cmd_zset_reply_member(struct eval *eval, struct slice name, double score, bool with_scores);

#endif
