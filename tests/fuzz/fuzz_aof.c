/* fuzz_aof.c - any bytes as the manifest and the commands of an append-only file, and as the indexes in an RDB file. */
#include <stddef.h>

#include "client/kvctl/copy/aof.h"
#include "client/kvctl/copy/index_aux.h"
#include "client/kvctl/copy/index_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_manifest(struct slice bytes)
{
    struct aof_reader reader = {.rest = bytes};
    resp_parser_init(&reader.parser);
    for (struct aof_part part; aof_next_part(&reader, &part) == AOF_OK;)
        CHECK(memchr(part.name.data, '/', part.name.size) == NULL);
    resp_parser_close(&reader.parser);
}

static void as_commands(struct slice bytes)
{
    uint64_t size = 0, again = 0;
    (void)aof_measure(bytes, &size);
    CHECK(size <= bytes.size);
    CHECK(aof_measure(slice_of(bytes.data, size), &again) == AOF_END);
    CHECK(again == size);

    struct aof_reader reader = {.rest = bytes};
    resp_parser_init(&reader.parser);
    while (aof_next_command(&reader) == AOF_OK)
        CHECK(aof_translate(reader.parser.args, reader.parser.arg_count) <=
              reader.parser.arg_count);
    resp_parser_close(&reader.parser);
}

static void as_indexes(struct slice bytes)
{
    struct buf file = {0}, list = {0}, text = {0};
    struct index_definition index;
    char error[ARGUMENTS_ERROR_SIZE];
    buf_text(&file, "REDIS0008");
    index_aux_write(&file, bytes);
    if (index_aux_read(rdb_input_of(NULL, buf_slice(&file)), &list)) CHECK(list.size == bytes.size);
    for (struct reader in = reader_of(buf_slice(&list)); index_list_next(&in, &index);) {
        (void)index_list_validate(index.stored, error);
        index_list_describe(&index, &text);
    }
    buf_close(&file);
    buf_close(&list);
    buf_close(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    as_manifest(slice_of(data, size));
    as_commands(slice_of(data, size));
    as_indexes(slice_of(data, size));
    return 0;
}
