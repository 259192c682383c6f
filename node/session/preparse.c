#include "node/session/preparse.h"

#include "storage/base/check.h"

#define START_SIZE 2u /* size of the first word, the start offset */

/* ---- the I/O thread's side ------------------------------------------------------------------- */

/* Finds the first request, since a read may start in the middle of one. Returns NULL if none starts soon. */
static const uint8_t *first_request(struct slice bytes)
{
    if (bytes.size == 0) return NULL;
    if (bytes.data[0] == '*') return bytes.data;
    const uint8_t *line = memmem(
        bytes.data, bytes.size < PREPARSE_SEARCH_MAX ? bytes.size : PREPARSE_SEARCH_MAX, "\n*", 2);
    return line != NULL ? line + 1 : NULL;
}

/* Adds the command at the start of @rest. Returns its size, or 0 if there is none or it does not fit. */
static uint64_t add_command(struct resp_parser *parser, struct slice rest, struct buf *words)
{
    static const struct resp_limits limits = {.args_max = PREPARSE_ARGS_MAX,
                                              .bulk_max = UINT16_MAX,
                                              .request_max = UINT16_MAX,
                                              .inline_max = RESP_PLACES_LINE_MAX};
    if (rest.size == 0 || rest.data[0] != '*') return 0;
    if (resp_parse(parser, &limits, rest) != RESP_OK || parser->arg_count == 0) return 0;
    const uint64_t size = PREPARSE_HEAD_SIZE + (uint64_t)parser->arg_count * RESP_PLACE_SIZE;
    if (parser->position > UINT16_MAX || words->size + size > PREPARSE_SIZE_MAX) return 0;
    uint8_t *command = buf_extend(words, size);
    put_u16(command, (uint16_t)parser->position);
    put_u16(command + 2, (uint16_t)parser->arg_count);
    resp_write_places(parser, command + PREPARSE_HEAD_SIZE);
    return parser->position;
}

void preparse_make(struct resp_parser *parser, struct slice bytes, struct buf *words)
{
    const uint8_t *first = first_request(bytes);
    words->size = 0;
    if (first == NULL) return;
    uint64_t at = (uint64_t)(first - bytes.data);
    buf_u16(words, (uint16_t)at);
    for (uint64_t size = 1; size > 0; at += size) {
        size = add_command(parser, slice_of(bytes.data + at, bytes.size - at), words);
        resp_parser_next(parser);
    }
    if (words->size == START_SIZE) words->size = 0;
}

/* ---- the session's side --------------------------------------------------------------------------------- */

/* Skips the commands whose first byte has been consumed. */
static void skip_consumed(struct preparse *preparse, uint64_t input_size)
{
    while (preparse->left > input_size) {
        const uint8_t *command = preparse->words.data + preparse->at;
        preparse->at = (uint32_t)(preparse_next_command(command) - preparse->words.data);
        preparse->left -= preparse_command_size(command);
        if (preparse->at == preparse->words.size) preparse->left = 0;
    }
}

void preparse_add(struct preparse *preparse, uint64_t input_size, uint64_t size, struct slice words)
{
    skip_consumed(preparse, input_size);
    if (preparse->left > 0) {
        preparse->left += size;
    } else if (words.size > 0) {
        CHECK(get_u16(words.data) < size);
        preparse->words.size = 0;
        buf_append(&preparse->words, words.data, words.size);
        preparse->at = START_SIZE;
        preparse->left = size - get_u16(words.data);
    }
}

struct slice preparse_find(struct preparse *preparse, uint64_t input_size)
{
    skip_consumed(preparse, input_size);
    if (preparse->left == 0 || preparse->left != input_size) return (struct slice){0};
    return slice_of(preparse->words.data + preparse->at, preparse->words.size - preparse->at);
}

bool preparse_take(struct preparse *preparse, struct resp_parser *parser,
                   const struct resp_limits *limits, struct slice input)
{
    const struct slice words = preparse_find(preparse, input.size);
    if (words.size == 0) return false;
    CHECK(preparse_command_size(words.data) <= input.size);
    return resp_take_places(parser, limits, slice_of(input.data, preparse_command_size(words.data)),
                            words.data + PREPARSE_HEAD_SIZE, preparse_arg_count(words.data));
}
