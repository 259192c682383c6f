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

/* Redis logs the exact trim that it did and the id that it generated. But it keeps LIMIT and IDMP, which clients may
 * give only without those. */
static uint32_t drop_stream_options(struct slice *args, uint32_t count)
{
    static const char *const flags[] = {"nomkstream", "keepref", "delref", "acked"};
    bool is_idempotent = false;
    for (uint32_t at = 2; at + 1 < count;) {
        const struct slice word = args[at];
        const bool is_pair = slice_equal_fold(word, "limit") || slice_equal_fold(word, "idmpauto");
        const uint32_t dropped = is_pair ? 2 : slice_equal_fold(word, "idmp") ? 3 : 0;
        bool is_flag = false;
        for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
            is_flag = is_flag || slice_equal_fold(word, flags[i]);
        if (is_flag) {
            at++;
        } else if (slice_equal_fold(word, "maxlen") || slice_equal_fold(word, "minid")) {
            const struct slice sign = args[at + 1];
            at += slice_equal_fold(sign, "=") || slice_equal_fold(sign, "~") ? 3 : 2;
        } else if (dropped > 0 && at + dropped <= count) {
            is_idempotent = is_idempotent || !slice_equal_fold(word, "limit");
            count -= dropped;
            memmove(args + at, args + at + dropped, (count - at) * sizeof *args);
        } else {
            /* This is the id. Redis has generated none for a duplicate, which it logs nevertheless. */
            return is_idempotent && slice_equal_fold(word, "*") ? 0 : count;
        }
    }
    return count;
}

uint32_t aof_translate(struct slice *args, uint32_t count)
{
    /* The names under which RediSearch logs its commands. Its older releases add an alias with the name of an index,
     * as FT.ALIASUPDATE does. */
    static const char *const renamed[][2] = {
        {"ft._createifnx", "FT.CREATE"},      {"ft._alterifnx", "FT.ALTER"},
        {"ft._dropindexifx", "FT.DROPINDEX"}, {"ft._aliasaddifnx", "FT.ALIASUPDATE"},
        {"ft._aliasdelifx", "FT.ALIASDEL"},
    };
    for (size_t i = 0; i < sizeof renamed / sizeof renamed[0]; i++) {
        if (slice_equal_fold(args[0], renamed[i][0])) args[0] = slice_text(renamed[i][1]);
    }
    const bool trims = slice_equal_fold(args[0], "xadd") || slice_equal_fold(args[0], "xtrim");
    return trims ? drop_stream_options(args, count) : count;
}
