/* cmd_elements.h - what the commands of collections share. All of it runs within a task. */
#ifndef KV_COMMANDS_DATA_CMD_ELEMENTS_H
#define KV_COMMANDS_DATA_CMD_ELEMENTS_H

#include "node/types/collection.h"

/* ---- whole commands, on the collection of their first argument ------------------------------------------ */

/* HSCAN, SSCAN, ZSCAN. */
void cmd_elements_scan(struct eval *eval, enum key_type type);
/* HRANDFIELD, SRANDMEMBER, ZRANDMEMBER. */
void cmd_elements_random(struct eval *eval, enum key_type type);
/* HDEL, SREM, ZREM. */
void cmd_elements_remove(struct eval *eval, enum key_type type, enum metadata_event event);

/* ---- their pieces --------------------------------------------------------------------------------------- */

/* The integer that argument @at is, @min at least; else the reply is @error. */
uint64_t cmd_elements_count(struct eval *eval, uint32_t at, int64_t min, const char *error);

/* What a reply shows of each element. */
enum cmd_show {
    SHOW_NAME = 1,
    SHOW_VALUE = 2,
    SHOW_SCORE = 4,
    SHOW_PAIR = 8, /* Two of those, as an array of their own. */
};
/* Replies with all elements, behind the head of an array, set or map. */
void cmd_elements_all(struct eval *eval, struct collection *collection, uint32_t show);
/* Replies with the value of the field @name, or null (false). @field is as of collection_get(). */
bool cmd_elements_value(struct eval *eval, struct collection *hash, struct slice name,
                        struct element *field);
/* @count different ranks below @total, in no order. Each such choice is as likely as any other. */
uint64_t *cmd_elements_sample(struct eval *eval, uint64_t total, uint64_t count);

#endif
