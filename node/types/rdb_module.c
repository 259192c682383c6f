#include "node/types/rdb_module.h"

#include <stdio.h>

#include "node/types/rdb_inner.h"

void rdb_module_name(uint64_t id, char name[RDB_MODULE_NAME_SIZE + 1])
{
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    for (uint32_t i = 0; i < RDB_MODULE_NAME_SIZE; i++) name[i] = letters[id >> (58 - 6 * i) & 63];
    name[RDB_MODULE_NAME_SIZE] = 0;
}

const char *rdb_module_describe(struct slice name, char *text, uint64_t size)
{
    static const struct {
        const char *name, *text;
    } known[] = {
        {"TSDB-TYPE", "a time series"},
        {"MBbloomCF", "a cuckoo filter"},
        {"TopK-TYPE", "a top-k sketch"},
        {"CMSk-TYPE", "a count-min sketch"},
        {"TDIS-TYPE", "a t-digest sketch"},
        {"vectorset", "a vector set"},
        {"bloomfltr", "a Bloom filter of Valkey"},
    };
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (!slice_equal(name, slice_text(known[i].name))) continue;
        (void)snprintf(text, size, "%s (%s)", known[i].text, known[i].name);
        return text;
    }
    (void)snprintf(text, size, "a value of the type %.*s", (int)name.size, (const char *)name.data);
    return text;
}

void rdb_module_init(struct rdb_module *module, struct slice data)
{
    *module = (struct rdb_module){.reader = rdb_input_of(NULL, data)};
    const uint64_t id = rdb_length(&module->reader);
    module->version = (uint32_t)(id % RDB_MODULE_VERSIONS);
    rdb_module_name(id, module->name);
}

void rdb_module_close(struct rdb_module *module)
{
    struct arena_block *blocks = NULL;
    for (arena_close(&module->arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
}

uint64_t rdb_module_number(struct rdb_module *module)
{
    return rdb_part_number(&module->reader);
}

double rdb_module_double(struct rdb_module *module)
{
    return rdb_part_double(&module->reader);
}

struct slice rdb_module_string(struct rdb_module *module)
{
    char digits[RDB_DIGITS_SIZE];
    struct rdb_input *in = &module->reader;
    struct buf decompressed = {0};
    rdb_expect_part(in, RDB_MODULE_STRING);
    struct rdb_string string = rdb_string_read(in);
    in->bad = in->bad || string.bytes.size > MIB ||
              rdb_string_decode(&string, &(struct rdb_scratch){.size_max = MIB}, &decompressed,
                                digits) != RDB_OK;
    const struct slice text = in->bad ? slice_text("") : arena_copy(&module->arena, string.bytes);
    buf_close(&decompressed);
    return text;
}

bool rdb_module_is_at_end(const struct rdb_module *module)
{
    struct rdb_input in = module->reader;
    rdb_expect_part(&in, RDB_MODULE_EOF);
    return !in.bad;
}
