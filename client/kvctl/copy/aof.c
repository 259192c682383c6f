#include "client/kvctl/copy/aof.h"

#define LINE_SIZE_MAX 4096u

static const struct resp_limits limits = {.args_max = INT32_MAX,
                                          .bulk_max = RESP_BULK_MAX,
                                          .request_max = UINT32_MAX,
                                          .inline_max = LINE_SIZE_MAX};

static void advance(struct aof_reader *reader, uint64_t size)
{
    reader->rest = slice_of(reader->rest.data + size, reader->rest.size - size);
}

/* Manifests have lines of quoted words, like inline commands. In both kinds of file, # begins a comment. */
static enum aof_status next(struct aof_reader *reader, bool is_inline)
{
    while (reader->rest.size > 0 && reader->rest.data[0] == '#') {
        const uint8_t *end = memchr(reader->rest.data, '\n', reader->rest.size);
        if (end == NULL) return AOF_TRUNCATED;
        advance(reader, (uint64_t)(end + 1 - reader->rest.data));
    }
    if (reader->rest.size == 0) return AOF_END;
    if ((reader->rest.data[0] != '*') != is_inline) return AOF_BAD;

    resp_parser_next(&reader->parser);
    const enum resp_status status = resp_parse(&reader->parser, &limits, reader->rest);
    if (status == RESP_MORE) return AOF_TRUNCATED;
    if (status != RESP_OK || reader->parser.arg_count == 0) return AOF_BAD;
    reader->command = slice_of(reader->rest.data, reader->parser.position);
    advance(reader, reader->command.size);
    return AOF_OK;
}

enum aof_status aof_next_part(struct aof_reader *reader, struct aof_part *part)
{
    const enum aof_status status = next(reader, true);
    if (status != AOF_OK) return status;
    *part = (struct aof_part){0};
    for (uint32_t i = 0; i + 1 < reader->parser.arg_count; i += 2) {
        const struct slice key = reader->parser.args[i], value = reader->parser.args[i + 1];
        if (slice_equal_fold(key, "file")) part->name = value;
        if (slice_equal_fold(key, "type") && value.size == 1) part->type = (char)value.data[0];
    }
    const struct slice name = part->name;
    if (name.size == 0 || memchr(name.data, '/', name.size) != NULL ||
        memchr(name.data, 0, name.size) != NULL)
        return AOF_BAD;
    return part->type == 'b' || part->type == 'i' || part->type == 'h' ? AOF_OK : AOF_BAD;
}

enum aof_status aof_next_command(struct aof_reader *reader)
{
    return next(reader, false);
}

bool aof_is_delimiter(const struct aof_reader *reader)
{
    const struct slice name = reader->parser.args[0];
    return slice_equal_fold(name, "multi") || slice_equal_fold(name, "exec");
}

enum aof_status aof_measure(struct slice bytes, uint64_t *size)
{
    struct aof_reader reader = {.rest = bytes};
    enum aof_status status;
    bool is_in_transaction = false;
    resp_parser_init(&reader.parser);
    *size = 0;
    while ((status = aof_next_command(&reader)) == AOF_OK) {
        if (aof_is_delimiter(&reader))
            is_in_transaction = slice_equal_fold(reader.parser.args[0], "multi");
        if (!is_in_transaction) *size = bytes.size - reader.rest.size;
    }
    resp_parser_close(&reader.parser);
    return status == AOF_END && is_in_transaction ? AOF_TRUNCATED : status;
}
