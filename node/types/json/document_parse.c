/* document_parse.c - validates JSON text (RFC 8259) and converts it to the canonical form.
 *
 * Most input is already canonical, so the parser copies it in runs, which end only where something has to change. A
 * canonical string escapes only quotes, backslashes and control characters, in the shortest way. */
#include "node/types/json/document_inner.h"

#include <inttypes.h>
#include <stdio.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/utf8.h"

/* The canonical form is less than five times as long as the input, so offsets fit in a u32. */
#define TEXT_SIZE_MAX (512u * MIB)
#define NAMES_MAX                                                                                  \
    256u /* Of all open objects. An object with further names is checked by sorting. */
#define HASHED_SIZE_MAX 128u
#define FILTER_WORDS 16u
#define SHORT_RUN_SIZE 32u

STATIC_CHECK(DOCUMENT_DEPTH_MAX == 128, "an error message states the limit");

struct level {
    uint32_t offset; /* Of its opening bracket in the output. */
    uint32_t first_name;
    bool is_object;
};

struct name {
    uint32_t offset, size; /* In the output. */
};

struct parser {
    struct document_scanner in;
    const uint8_t *run; /* The input from here on is not in the output yet. */
    struct buf *out;
    uint64_t base; /* Offsets in the output count from here. */
    const char *problem;
    uint64_t line;
    const uint8_t *line_begin;
    struct level *levels;
    uint32_t depth;
    struct name *names;
    uint32_t name_count; /* Only the first NAMES_MAX are stored. */
    struct document_index index;
    struct buf *scratch; /* NULL until it is needed. */
};

static bool fail(struct parser *parser, const char *problem)
{
    parser->problem = parser->in.at == parser->in.end ? "unexpected end of text" : problem;
    return false;
}

static uint32_t output_offset(const struct parser *parser)
{
    return (uint32_t)(parser->out->size - parser->base + (uint64_t)(parser->in.at - parser->run));
}

static inline void flush(struct parser *parser)
{
    const struct slice run = document_between(parser->run, parser->in.at);
    struct buf *out = parser->out;
    /* With a space after each comma and colon, most runs are short. A copy of fixed size needs no call. */
    if (run.size <= SHORT_RUN_SIZE && parser->in.end - run.data >= SHORT_RUN_SIZE &&
        out->capacity - out->size >= SHORT_RUN_SIZE) {
        memcpy(out->data + out->size, run.data, SHORT_RUN_SIZE);
        out->size += run.size;
    } else {
        document_append(parser->in.context, out, run);
    }
    parser->run = parser->in.at;
}

/* Consumes @size bytes of input, and outputs @text for them. */
static void replace(struct parser *parser, uint32_t size, struct slice text)
{
    if (slice_equal_short(slice_of(parser->in.at, size), text)) {
        parser->in.at += size;
        return;
    }
    flush(parser);
    buf_append(parser->out, text.data, text.size);
    parser->run = parser->in.at += size;
}

static bool is_space(uint8_t byte)
{
    return byte == ' ' || byte == '\n' || byte == '\r' || byte == '\t';
}

static void skip_space(struct parser *parser)
{
    struct document_scanner *in = &parser->in;
    flush(parser);
    while (in->at < in->end && is_space(*in->at)) {
        if (*in->at++ == '\n') {
            parser->line++;
            parser->line_begin = in->at;
        }
        document_scanner_charge(in);
    }
    parser->run = in->at;
}

/* Returns the first byte of the next token; 0 at the end. */
static inline uint8_t peek(struct parser *parser)
{
    const struct document_scanner *in = &parser->in;
    if (in->at < in->end && *in->at <= ' ') skip_space(parser);
    return in->at < in->end ? *in->at : 0;
}

/* ---- scalars --------------------------------------------------------------------------------- */

/* Returns the first quote, backslash, control character or non-ASCII byte, or @end. */
static inline const uint8_t *skip_plain(const uint8_t *at, const uint8_t *end)
{
    for (; end - at >= 8; at += 8) {
        /* A subtraction borrows only at a byte that is looked for, so the lowest bit is exact. */
        const uint64_t word = get_u64(at);
        const uint64_t found = (((word ^ DOCUMENT_EACH_BYTE('"')) - DOCUMENT_EACH_BYTE(1)) |
                                ((word ^ DOCUMENT_EACH_BYTE('\\')) - DOCUMENT_EACH_BYTE(1)) |
                                (word - DOCUMENT_EACH_BYTE(' ')) | word) &
                               DOCUMENT_EACH_BYTE(0x80);
        if (found != 0) return at + __builtin_ctzll(found) / 8;
    }
    while (at < end && *at != '"' && *at != '\\' && *at >= ' ' && *at < 0x80) at++;
    return at;
}

static bool parse_escape(struct parser *parser)
{
    static const char meanings[] = "\"\\\b\f\n\r\t";
    static const char letters[] = "\"\\bfnrt";
    static const char hex[] = "0123456789abcdef";
    uint8_t text[] = "\\u00XX";
    uint32_t point = 0;
    const uint32_t size = document_unescape(document_between(parser->in.at, parser->in.end),
                                            &point);
    if (size == 0) return fail(parser, "invalid escape or unpaired surrogate");
    if (size == 2 && point != '/') {
        parser->in.at += size;
        return true;
    }
    const char *meaning = point < 0x80 ? memchr(meanings, (int)point, sizeof meanings - 1) : NULL;
    if (meaning != NULL) {
        text[1] = (uint8_t)letters[meaning - meanings];
        replace(parser, size, slice_of(text, 2));
    } else if (point < ' ') {
        text[4] = (uint8_t)hex[point / 16];
        text[5] = (uint8_t)hex[point % 16];
        replace(parser, size, slice_of(text, 6));
    } else {
        replace(parser, size, slice_of(text, document_put_utf8(text, point)));
    }
    return true;
}

static bool parse_string(struct parser *parser)
{
    struct document_scanner *in = &parser->in;
    for (in->at++;; document_scanner_charge(in)) {
        uint32_t point = 0;
        in->at = skip_plain(in->at, document_scanner_window(in));
        if (in->at == in->end || *in->at < ' ')
            return fail(parser, "unescaped control character in a string");
        if (*in->at == '"') break;
        if (*in->at == '\\') {
            if (!parse_escape(parser)) return false;
            continue;
        }
        const uint32_t size = utf8_decode(in->at, document_scanner_left(in), &point);
        if (size == 0) return fail(parser, "invalid UTF-8");
        in->at += size;
    }
    in->at++;
    return true;
}

static bool parse_number(struct parser *parser)
{
    struct document_scanner *in = &parser->in;
    struct document_spelling spelling;
    const char *problem = document_spell_number(in->context, document_between(in->at, in->end),
                                                &spelling);
    if (problem != NULL) return fail(parser, problem);
    if (spelling.size == 0) {
        in->at += spelling.source_size;
    } else {
        replace(parser, spelling.source_size, slice_of(spelling.text, spelling.size));
    }
    return true;
}

static bool parse_word(struct parser *parser, struct slice word)
{
    if (document_scanner_left(&parser->in) < word.size ||
        memcmp(parser->in.at, word.data, word.size) != 0)
        return fail(parser, "expected value");
    parser->in.at += word.size;
    return true;
}

/* ---- containers ------------------------------------------------------------------------------ */

static bool parse_name(struct parser *parser)
{
    if (peek(parser) != '"') return fail(parser, "key must be a string");
    const uint32_t offset = output_offset(parser);
    if (!parse_string(parser)) return false;
    if (parser->name_count < NAMES_MAX)
        parser->names[parser->name_count] = (struct name){offset, output_offset(parser) - offset};
    parser->name_count++;
    if (peek(parser) != ':') return fail(parser, "expected `:`");
    parser->in.at++;
    return true;
}

/* A quick test, by hashes, of the names from @first on. */
static bool may_have_duplicates(const struct parser *parser, uint32_t first)
{
    uint64_t filter[FILTER_WORDS] = {0};
    uint64_t hashes[NAMES_MAX];
    if (parser->name_count > NAMES_MAX) return true;
    for (uint32_t i = first; i < parser->name_count; i++) {
        const struct name name = parser->names[i];
        hashes[i] = hash64(parser->out->data + parser->base + name.offset,
                           name.size < HASHED_SIZE_MAX ? name.size : HASHED_SIZE_MAX);
        uint64_t *word = &filter[hashes[i] / 64 % FILTER_WORDS];
        const uint64_t bit = UINT64_C(1) << hashes[i] % 64;
        for (uint32_t other = (*word & bit) != 0 ? first : i; other < i; other++) {
            if (hashes[other] == hashes[i]) return true;
        }
        *word |= bit;
    }
    return false;
}

static void remove_duplicates(struct parser *parser, const struct level *level)
{
    const struct document_context *context = parser->in.context;
    struct buf *out = parser->out;
    const uint64_t begin = parser->base + level->offset;
    flush(parser);
    if (!may_have_duplicates(parser, level->first_name) ||
        !document_has_duplicates(context, &parser->index,
                                 slice_of(out->data + begin, out->size - begin)))
        return;
    if (parser->scratch == NULL) parser->scratch = arena_buf(context->arena);
    parser->scratch->size = 0;
    document_deduplicate(context, &parser->index, parser->scratch);
    out->size = begin;
    document_append(context, out, buf_slice(parser->scratch));
}

static bool open_container(struct parser *parser, bool is_object)
{
    if (parser->depth == DOCUMENT_DEPTH_MAX)
        return fail(parser, "recursion limit exceeded (128 levels)");
    parser->levels[parser->depth++] = (struct level){output_offset(parser), parser->name_count,
                                                     is_object};
    parser->in.at++;
    return true;
}

static void close_container(struct parser *parser)
{
    const struct level *level = &parser->levels[--parser->depth];
    parser->in.at++;
    if (parser->name_count - level->first_name > 1) remove_duplicates(parser, level);
    parser->name_count = level->first_name;
}

/* Parses a scalar, or the opening bracket of a container. */
static bool begin_value(struct parser *parser)
{
    const uint8_t byte = peek(parser);
    switch (byte) {
    case '"': return parse_string(parser);
    case '[':
    case '{': return open_container(parser, byte == '{');
    case 't': return parse_word(parser, slice_text("true"));
    case 'f': return parse_word(parser, slice_text("false"));
    case 'n': return parse_word(parser, slice_text("null"));
    default: break;
    }
    if (byte != '-' && (byte < '0' || byte > '9')) return fail(parser, "expected value");
    return parse_number(parser);
}

static bool parse(struct parser *parser)
{
    for (;; document_scanner_charge(&parser->in)) {
        const uint32_t depth = parser->depth;
        if (!begin_value(parser)) return false;
        bool needs_comma = parser->depth == depth;
        uint8_t byte = peek(parser);
        while (parser->depth > 0 &&
               byte == (parser->levels[parser->depth - 1].is_object ? '}' : ']')) {
            close_container(parser);
            needs_comma = true;
            byte = peek(parser);
        }
        if (parser->depth == 0)
            return parser->in.at == parser->in.end || fail(parser, "trailing characters");
        const bool is_object = parser->levels[parser->depth - 1].is_object;
        if (needs_comma && byte != ',')
            return fail(parser, is_object ? "expected `,` or `}`" : "expected `,` or `]`");
        parser->in.at += needs_comma;
        if (is_object && !parse_name(parser)) return false;
    }
}

bool document_parse(const struct document_context *context, struct slice text, struct buf *out,
                    char error[DOCUMENT_ERROR_SIZE])
{
    struct level levels[DOCUMENT_DEPTH_MAX];
    struct name names[NAMES_MAX];
    const struct document_scanner in = document_scanner_of(context, text);
    struct parser parser = {.in = in,
                            .run = in.at,
                            .out = out,
                            .base = out->size,
                            .problem = "text is longer than 512 MiB",
                            .line = 1,
                            .line_begin = in.at,
                            .levels = levels,
                            .names = names};
    if (text.size > 0 && text.size <= TEXT_SIZE_MAX) (void)buf_reserve(out, text.size);
    if (text.size <= TEXT_SIZE_MAX && parse(&parser)) {
        flush(&parser);
        return true;
    }
    out->size = parser.base;
    (void)snprintf(error, DOCUMENT_ERROR_SIZE,
                   "invalid JSON: %s at line %" PRIu64 " column %" PRIu64, parser.problem,
                   parser.line, (uint64_t)(parser.in.at - parser.line_begin) + 1);
    return false;
}
