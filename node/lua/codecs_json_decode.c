/* codecs_json_decode.c - cjson.decode(). The input ends at its first zero byte; Lua terminates every string with
 * one. */
#include "node/lua/codecs_json.h"

#include <stdlib.h>
#include <strings.h>

#define CHUNK_SIZE 4096 /* Bytes of a string or of whitespace between two work charges. */
#define EXACT_DIGITS_MAX 15

enum token {
    TOKEN_OBJECT,
    TOKEN_OBJECT_END,
    TOKEN_ARRAY,
    TOKEN_ARRAY_END,
    TOKEN_COLON,
    TOKEN_COMMA,
    TOKEN_END,
    TOKEN_STRING, /* This token and the following ones push their value. */
    TOKEN_NUMBER,
    TOKEN_BOOLEAN,
    TOKEN_NULL,
};

static const char *const token_names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END",
                                          "T_COLON",     "T_COMMA",   "T_END",       "T_STRING",
                                          "T_NUMBER",    "T_BOOLEAN", "T_NULL"};

/* A table on the stack that is being filled. For an object, the pending key is above the table. */
struct level {
    bool is_object;
    int count;
};

struct decoder {
    lua_State *lua;
    const int *settings;
    const char *text, *at;
    const char *token_start;
    const char *expected; /* for error messages */
    struct codecs_buffer string, levels;
    uint32_t steps;
};

static void syntax_error(const struct decoder *decoder, const char *found, const char *where)
{
    (void)luaL_error(decoder->lua, "Expected %s but found %s at character %d", decoder->expected,
                     found, (int)(where - decoder->text + 1));
}

/* ---- strings -------------------------------------------------------------------------------------------- */

/* Parses \uXXXX. Returns -1 if the escape is invalid. */
static int32_t code_unit(const char *at)
{
    if (at[0] != '\\' || at[1] != 'u') return -1;
    int32_t unit = 0;
    for (int i = 2; i < 6; i++) {
        const int lower = at[i] | 0x20;
        if (!is_digit(at[i]) && (lower < 'a' || lower > 'f')) return -1;
        unit = 16 * unit + (is_digit(at[i]) ? at[i] - '0' : lower - 'a' + 10);
    }
    return unit;
}

static void parse_code_point(struct decoder *decoder)
{
    int32_t point = code_unit(decoder->at);
    const bool is_pair = point >= 0xD800 && point < 0xE000;
    if (is_pair) {
        const int32_t low = point < 0xDC00 ? code_unit(decoder->at + 6) : -1;
        point = low >= 0xDC00 && low < 0xE000 ? 0x10000 + (point - 0xD800) * 0x400 + low - 0xDC00
                                              : -1;
    }
    if (point < 0) syntax_error(decoder, "invalid unicode escape code", decoder->at);
    decoder->at += is_pair ? 12 : 6;
    static const uint8_t leads[] = {0, 0xC0, 0xE0, 0xF0};
    const uint32_t more = (uint32_t)((point >= 0x80) + (point >= 0x800) + is_pair);
    uint8_t *bytes = codecs_buffer_extend(&decoder->string, 1 + more);
    for (uint32_t i = more; i > 0; i--, point /= 64) bytes[i] = (uint8_t)(0x80 + point % 64);
    bytes[0] = (uint8_t)(leads[more] + point);
}

static void parse_escape(struct decoder *decoder)
{
    static const uint8_t unescaped[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                           ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    const uint8_t letter = (uint8_t)decoder->at[1];
    codecs_step(decoder->lua, &decoder->steps);
    if (letter == 'u') {
        parse_code_point(decoder);
        return;
    }
    if (unescaped[letter] == 0) syntax_error(decoder, "invalid escape code", decoder->at);
    *codecs_buffer_extend(&decoder->string, 1) = unescaped[letter];
    decoder->at += 2;
}

/* Starts after the opening quote. */
static void parse_string(struct decoder *decoder)
{
    struct codecs_buffer *string = &decoder->string;
    for (string->size = 0;;) {
        const char *first = decoder->at;
        const char *at = first;
        while (*at != '"' && *at != '\\' && *at != 0 && at - first < CHUNK_SIZE) at++;
        decoder->at = at;
        codecs_buffer_append(string, first, (uint64_t)(at - first));
        if (*at == '"') break;
        if (*at == 0) syntax_error(decoder, "unexpected end of string", at);
        if (*at == '\\') parse_escape(decoder);
    }
    decoder->at++;
    lua_pushlstring(decoder->lua, (const char *)string->data, string->size);
}

/* ---- other tokens --------------------------------------------------------------------------------------- */

/* True if @at starts like a number that strtod() accepts but JSON does not. */
static bool is_nonstandard_number(const char *at)
{
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return at[1] == 'x' || at[1] == 'X' || is_digit(at[1]);
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

/* Fast path for a short integer, five times as fast. Returns false for any other token. */
static bool parse_integer(struct decoder *decoder)
{
    const char *at = decoder->at;
    if (*at == '0') return false;
    int64_t value = 0;
    for (; is_digit(*at) && at - decoder->at < EXACT_DIGITS_MAX; at++) {
        value = 10 * value + (*at - '0');
    }
    if (value == 0 || (*at != ',' && *at != ']' && *at != '}')) return false;
    decoder->at = at;
    lua_pushnumber(decoder->lua, (lua_Number)value);
    return true;
}

static void parse_number(struct decoder *decoder)
{
    if (parse_integer(decoder)) return;
    const char *first = decoder->at;
    const bool is_plain = *first == '-' || is_digit(*first);
    const bool is_nonstandard = is_nonstandard_number(first);
    if (is_nonstandard ? !decoder->settings[JSON_DECODE_INVALID] : !is_plain) {
        syntax_error(decoder, is_plain ? "invalid number" : "invalid token", first);
    }
    char *end = NULL;
    lua_pushnumber(decoder->lua, strtod(first, &end));
    if (end == first) syntax_error(decoder, "invalid number", first);
    decoder->at = end;
    sandbox_work(decoder->lua, 1 + (uint64_t)(end - first) / 16);
}

static bool match_keyword(struct decoder *decoder, const char *word)
{
    if (*decoder->at != *word || strncmp(decoder->at, word, strlen(word)) != 0) return false;
    decoder->at += strlen(word);
    return true;
}

static enum token next_token(struct decoder *decoder, const char *expected)
{
    lua_State *lua = decoder->lua;
    const char *at = decoder->at;
    for (; *at == ' ' || *at == '\n' || *at == '\t' || *at == '\r'; at++) {
        if ((at - decoder->text) % CHUNK_SIZE == 0) sandbox_work(lua, CHUNK_SIZE / 128);
    }
    decoder->expected = expected;
    decoder->token_start = at;
    decoder->at = at + 1;
    switch (*at) {
    case '{': return TOKEN_OBJECT;
    case '}': return TOKEN_OBJECT_END;
    case '[': return TOKEN_ARRAY;
    case ']': return TOKEN_ARRAY_END;
    case ':': return TOKEN_COLON;
    case ',': return TOKEN_COMMA;
    case '"': parse_string(decoder); return TOKEN_STRING;
    default: decoder->at = at;
    }
    if (*at == 0) return TOKEN_END;
    if (match_keyword(decoder, "true") || match_keyword(decoder, "false")) {
        lua_pushboolean(lua, *at == 't');
        return TOKEN_BOOLEAN;
    }
    if (match_keyword(decoder, "null")) {
        lua_pushlightuserdata(lua, NULL);
        return TOKEN_NULL;
    }
    parse_number(decoder);
    return TOKEN_NUMBER;
}

static void expect(const struct decoder *decoder, enum token token, enum token wanted)
{
    if (token != wanted) syntax_error(decoder, token_names[token], decoder->token_start);
}

/* ---- tables --------------------------------------------------------------------------------------------- */

static struct level *open_table(struct decoder *decoder, bool is_object)
{
    lua_State *lua = decoder->lua;
    const int depth = (int)(decoder->levels.size / sizeof(struct level)) + 1;
    if (depth > decoder->settings[JSON_DECODE_DEPTH] || !lua_checkstack(lua, 4)) {
        (void)luaL_error(lua, "Found too many nested data structures (%d) at character %d", depth,
                         (int)(decoder->at - decoder->text));
    }
    lua_newtable(lua);
    struct level *level = (struct level *)codecs_buffer_extend(&decoder->levels, sizeof *level);
    *level = (struct level){.is_object = is_object};
    return level;
}

/* Reads up to the first token of a table's next value and stores it in @token. Returns false if the table is empty. */
static bool begin_element(struct decoder *decoder, const struct level *level, enum token *token)
{
    *token = next_token(decoder, level->is_object ? "object key string" : "value");
    const enum token end = level->is_object ? TOKEN_OBJECT_END : TOKEN_ARRAY_END;
    if (level->count == 0 && *token == end) return false;
    if (level->is_object) {
        expect(decoder, *token, TOKEN_STRING);
        expect(decoder, next_token(decoder, "colon"), TOKEN_COLON);
        *token = next_token(decoder, "value");
    }
    return true;
}

/* Moves the top value into its table, then continues like begin_element(). Returns false after the outermost value. */
static bool end_value(struct decoder *decoder, enum token *token)
{
    struct codecs_buffer *levels = &decoder->levels;
    for (; levels->size > 0; levels->size -= sizeof(struct level)) {
        struct level *level = (struct level *)(levels->data + levels->size) - 1;
        level->count++;
        if (level->is_object) {
            lua_rawset(decoder->lua, -3);
        } else {
            lua_rawseti(decoder->lua, -2, level->count);
        }
        *token = next_token(decoder,
                            level->is_object ? "comma or object end" : "comma or array end");
        if (*token == TOKEN_COMMA) return begin_element(decoder, level, token);
        expect(decoder, *token, level->is_object ? TOKEN_OBJECT_END : TOKEN_ARRAY_END);
    }
    return false;
}

int codecs_json_decode(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    size_t size = 0;
    struct decoder decoder;
    decoder.text = decoder.at = luaL_checklstring(lua, 1, &size);
    if (size >= 2 && (decoder.text[0] == 0 || decoder.text[1] == 0)) {
        return luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32");
    }
    decoder.lua = lua;
    decoder.settings = codecs_json_settings(lua);
    decoder.steps = 0;
    codecs_buffer_init(&decoder.string, lua);
    codecs_buffer_init(&decoder.levels, lua);
    for (enum token token = next_token(&decoder, "value");;) {
        codecs_step(lua, &decoder.steps);
        if (token == TOKEN_OBJECT || token == TOKEN_ARRAY) {
            if (begin_element(&decoder, open_table(&decoder, token == TOKEN_OBJECT), &token))
                continue;
            decoder.levels.size -= sizeof(struct level);
        } else if (token < TOKEN_STRING) {
            syntax_error(&decoder, token_names[token], decoder.token_start);
        }
        if (!end_value(&decoder, &token)) break;
    }
    expect(&decoder, next_token(&decoder, "the end"), TOKEN_END);
    sandbox_work(lua, 1 + decoder.steps % CODECS_STEPS_PER_CHARGE / 2);
    return 1;
}
