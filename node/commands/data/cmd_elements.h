/* cmd_elements.h - helpers shared by the collection commands. All of them run within a task. */
#ifndef KV_COMMANDS_DATA_CMD_ELEMENTS_H
#define KV_COMMANDS_DATA_CMD_ELEMENTS_H

#include "node/types/collection.h"

/* Defines the command handler @name as a call of @function with the eval and the remaining arguments. */
#define CMD_VARIANT(name, function, ...)                                                           \
    void name(struct eval *eval)                                                                   \
    {                                                                                              \
        function(eval, __VA_ARGS__);                                                               \
    }                                                                                              \
    struct eval

/* ---- complete commands; the first argument is the key --------------------------------------------------- */

/* HSCAN, SSCAN, ZSCAN. */
void cmd_elements_scan(struct eval *eval, enum key_type type);
/* HRANDFIELD, SRANDMEMBER, ZRANDMEMBER. */
void cmd_elements_random(struct eval *eval, enum key_type type);
/* HDEL, SREM, ZREM. */
void cmd_elements_remove(struct eval *eval, enum key_type type, enum metadata_event event);

/* ---- building blocks ------------------------------------------------------------------------------------ */

/* Parses argument @at as an integer of at least @min. Otherwise the reply is @error. */
uint64_t cmd_elements_count(struct eval *eval, uint32_t at, int64_t min, const char *error);

/* The parts of each element that a reply includes. */
enum cmd_show {
    SHOW_NAME = 1,
    SHOW_VALUE = 2,
    SHOW_SCORE = 4,
    SHOW_PAIR = 8, /* Wrap the two parts in a nested array. */
};
/* Writes all elements. The caller has written the array, set or map header. */
void cmd_elements_all(struct eval *eval, struct collection *collection, uint32_t show);
/* Replies with the value of field @name, or with null and returns false. @field is set as by collection_get(). */
bool cmd_elements_value(struct eval *eval, struct collection *hash, struct slice name,
                        struct element *field);
/* Returns a uniform random sample of @count distinct ranks below @total, in no particular order. */
uint64_t *cmd_elements_sample(struct eval *eval, uint64_t total, uint64_t count);

#endif
