/* rdb_module.h - reads the data that a module of Redis has saved: a sequence of numbers, doubles and strings. */
#ifndef KV_TYPES_RDB_MODULE_H
#define KV_TYPES_RDB_MODULE_H

#include "node/runtime/arena.h"
#include "node/types/rdb_input.h"

#define RDB_MODULE_NAME_SIZE 9u

struct rdb_module {
    char name[RDB_MODULE_NAME_SIZE + 1]; /* Of the module type. */
    uint32_t version;                    /* Of its encoding. */
    struct rdb_input reader;             /* Reading a part of another kind makes it bad. */
    struct arena arena;
};

/* Decodes the name in a module @id. */
void rdb_module_name(uint64_t id, char name[RDB_MODULE_NAME_SIZE + 1]);
/* What a value of the module type @name is, such as "a time series (TSDB-TYPE)". Borrows from @text. */
const char *rdb_module_describe(struct slice name, char *text, uint64_t size);

/* Keeps @data, which begins with the module id. */
void rdb_module_init(struct rdb_module *module, struct slice data);
void rdb_module_close(struct rdb_module *module);

uint64_t rdb_module_number(struct rdb_module *module);
double rdb_module_double(struct rdb_module *module);
/* The result is in the arena. */
struct slice rdb_module_string(struct rdb_module *module);
/* True if all parts have been read without an error. */
bool rdb_module_is_at_end(const struct rdb_module *module);

#endif
