#include "node/types/type.h"

#include "node/config/config.h"

/* clang-format off */
const struct type type_table[KEY_TYPES] = {
    [KEY_STRING] = {.name = "string", .event_class = CONFIG_EVENT_STRING, .rdb_code = 0,
                    .has_value = true},
    [KEY_LIST]   = {.name = "list", .event_class = CONFIG_EVENT_LIST, .rdb_code = 1,
                    .encoding = "quicklist", .add_command = "RPUSH",
                    .has_value = true, .has_blocking_pop = true},
    [KEY_SET]    = {.name = "set", .event_class = CONFIG_EVENT_SET, .rdb_code = 2,
                    .encoding = "hashtable", .add_command = "SADD", .scan_command = "SSCAN",
                    .has_name = true},
    [KEY_ZSET]   = {.name = "zset", .event_class = CONFIG_EVENT_ZSET, .rdb_code = 3,
                    .encoding = "skiplist", .add_command = "ZADD", .scan_command = "ZSCAN",
                    .has_name = true, .has_score = true, .has_blocking_pop = true},
    [KEY_HASH]   = {.name = "hash", .event_class = CONFIG_EVENT_HASH, .rdb_code = 4,
                    .encoding = "hashtable", .add_command = "HSET", .scan_command = "HSCAN",
                    .has_name = true, .has_value = true, .has_expiry = true},
    [KEY_STREAM] = {.name = "stream", .event_class = CONFIG_EVENT_STREAM, .encoding = "stream",
                    .has_name = true, .has_value = true},
    [KEY_JSON]   = {.name = "ReJSON-RL", .event_class = CONFIG_EVENT_MODULE, .rdb_code = 7,
                    .encoding = "raw", .has_value = true},
    [KEY_CHUNKED_STRING] = {.name = "string", .event_class = CONFIG_EVENT_STRING, .rdb_code = 0,
                    .encoding = "raw", .has_value = true},
    [KEY_BLOOM]  = {.name = "MBbloom--", .event_class = CONFIG_EVENT_MODULE, .rdb_code = 7,
                    .encoding = "raw", .has_value = true},
};
/* clang-format on */

enum key_type type_find(struct slice name)
{
    enum key_type type = 0;
    while (type < KEY_TYPES && !slice_equal_fold(name, type_table[type].name)) type++;
    return type;
}
