/* fuzz_index_list.c - any bytes as an FT.INFO reply, and as RediSearch's data in an RDB file. Each definition consists
 * of whole arguments, and its command is printable. */
#include "client/kvctl/copy/index_list.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_definition(const struct index_definition *index)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct buf command = {0};
    struct reader in = index_list_arguments(index->stored);
    while (!in.bad && in.at != in.end) (void)reader_sized(&in);
    CHECK(!in.bad);
    CHECK(index_list_validate(index->stored, error) ==
          index_list_are_equivalent(index->stored, index->stored));
    index_list_describe(index, &command);
    for (uint64_t i = 0; i < command.size; i++) CHECK(command.data[i] >= ' ');
    buf_close(&command);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct resp_reply reply = {0};
    struct buf out = {0};
    if (resp_read(&reply, slice_of(data, size)) == RESP_OK) {
        (void)index_list_read_info(reply.nodes, &out);
        check_definition(&(struct index_definition){.stored = buf_slice(&out)});
    }
    resp_reply_close(&reply);

    struct rdb_module module;
    struct index_definition index;
    out.size = 0;
    rdb_module_init(&module, slice_of(data, size));
    (void)index_list_read_rdb(&module, &out);
    rdb_module_close(&module);
    for (struct reader in = reader_of(buf_slice(&out)); index_list_next(&in, &index);)
        check_definition(&index);
    buf_close(&out);
    return 0;
}
