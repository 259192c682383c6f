#include "node/types/rdb_module.h"

#include "node/types/rdb_inner.h"

void rdb_module_init(struct rdb_module *module, struct slice data)
{
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    *module = (struct rdb_module){.reader = rdb_input_of(NULL, data)};
    const uint64_t id = rdb_length(&module->reader);
    module->version = (uint32_t)(id % RDB_MODULE_VERSIONS);
    for (uint32_t i = 0; i < RDB_MODULE_NAME_SIZE; i++)
        module->name[i] = letters[id >> (58 - 6 * i) & 63];
}

void rdb_module_close(struct rdb_module *module)
{
    struct arena_block *blocks = NULL;
    for (arena_close(&module->arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
}

uint64_t rdb_module_number(struct rdb_module *module)
{
    rdb_expect_part(&module->reader, RDB_MODULE_UNSIGNED);
    return rdb_length(&module->reader);
}

double rdb_module_double(struct rdb_module *module)
{
    double number = 0;
    rdb_expect_part(&module->reader, RDB_MODULE_DOUBLE);
    memcpy(&number, &(uint64_t){rdb_input_u64(&module->reader)}, sizeof number);
    return number;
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
