/* codecs_json_decode.c - cjson.decode(). The input ends at its first zero byte; Lua terminates every string with
 * one. */
#include "node/lua/codecs_json.h"

#include <stdlib.h>
#include <strings.h>

#define PIECE_SIZE 4096 /* of a string or of blanks, between two counts of work */
#define EXACT_DIGITS_MAX 15

enum token {
    TOKEN_OBJECT,
    TOKEN_OBJECT_END,
    TOKEN_ARRAY,
    TOKEN_ARRAY_END,
    TOKEN_COLON,
    TOKEN_COMMA,
    TOKEN_END,
    TOKEN_STRING, /* This one and those below have pushed their value. */
    TOKEN_NUMBER,
    TOKEN_BOOLEAN,
    TOKEN_NULL,
};

static const char *const token_names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END",
                                          "T_COLON",     "T_COMMA",   "T_END",       "T_STRING",
                                          "T_NUMBER",    "T_BOOLEAN", "T_NULL"};

/* A table on the stack that is being filled. Above an object is the key that waits for its value. */
struct level {
    bool is_object;
    int count;
};

struct decoder {
    lua_State *lua;
    const int *settings;
    const char *text, *at;
    const char *token_start;
    const char *expected; /* as errors name it */
    struct codecs_room string, levels;
    uint32_t steps;
};

static void refuse(const struct decoder *decoder, const char *found, const char *where)
{
    (void)luaL_error(decoder->lua, "Expected %s but found %s at character %d", decoder->expected,
                     found, (int)(where - decoder->text + 1));
}

/* ---- strings -------------------------------------------------------------------------------------------- */

/* Of \uXXXX. -1: it is none. */
static int32_t code_unit(const char *at)
{
    if (at[0] != '\\' || at[1] != 'u') return -1;
    int32_t unit = 0;
    for (int i = 2; i < 6; i++) {
        const int small = at[i] | 0x20;
        if (!is_digit(at[i]) && (small < 'a' || small > 'f')) return -1;
        unit = 16 * unit + (is_digit(at[i]) ? at[i] - '0' : small - 'a' + 10);
    }
    return unit;
}

static void take_code_point(struct decoder *decoder)
{
    int32_t point = code_unit(decoder->at);
    const bool is_pair = point >= 0xD800 && point < 0xE000;
    if (is_pair) {
        const int32_t low = point < 0xDC00 ? code_unit(decoder->at + 6) : -1;
        point = low >= 0xDC00 && low < 0xE000 ? 0x10000 + (point - 0xD800) * 0x400 + low - 0xDC00
                                              : -1;
    }
    if (point < 0) refuse(decoder, "invalid unicode escape code", decoder->at);
    decoder->at += is_pair ? 12 : 6;
    static const uint8_t leads[] = {0, 0xC0, 0xE0, 0xF0};
    const uint32_t more = (uint32_t)((point >= 0x80) + (point >= 0x800) + is_pair);
    uint8_t *bytes = codecs_room_extend(&decoder->string, 1 + more);
    for (uint32_t i = more; i > 0; i--, point /= 64) bytes[i] = (uint8_t)(0x80 + point % 64);
    bytes[0] = (uint8_t)(leads[more] + point);
}

static void take_escape(struct decoder *decoder)
{
    static const uint8_t meanings[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                          ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    const uint8_t letter = (uint8_t)decoder->at[1];
    codecs_step(decoder->lua, &decoder->steps);
    if (letter == 'u') {
        take_code_point(decoder);
        return;
    }
    if (meanings[letter] == 0) refuse(decoder, "invalid escape code", decoder->at);
    *codecs_room_extend(&decoder->string, 1) = meanings[letter];
    decoder->at += 2;
}

/* From behind its quote. */
static void take_string(struct decoder *decoder)
{
    struct codecs_room *string = &decoder->string;
    for (string->size = 0;;) {
        const char *first = decoder->at;
        const char *at = first;
        while (*at != '"' && *at != '\\' && *at != 0 && at - first < PIECE_SIZE) at++;
        decoder->at = at;
        codecs_room_append(string, first, (uint64_t)(at - first));
        if (*at == '"') break;
        if (*at == 0) refuse(decoder, "unexpected end of string", at);
        if (*at == '\\') take_escape(decoder);
    }
    decoder->at++;
    lua_pushlstring(decoder->lua, (const char *)string->data, string->size);
}

/* ---- other tokens --------------------------------------------------------------------------------------- */

/* Whether it begins as a number that strtod() reads, and JSON does not have. */
static bool is_foreign_number(const char *at)
{
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return at[1] == 'x' || at[1] == 'X' || is_digit(at[1]);
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

/* A short integer is read in a fifth of the time. False: it is none. */
static bool take_integer(struct decoder *decoder)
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

static void take_number(struct decoder *decoder)
{
    if (take_integer(decoder)) return;
    const char *first = decoder->at;
    const bool is_plain = *first == '-' || is_digit(*first);
    const bool is_foreign = is_foreign_number(first);
    if (is_foreign ? !decoder->settings[JSON_DECODE_INVALID] : !is_plain) {
        refuse(decoder, is_plain ? "invalid number" : "invalid token", first);
    }
    char *end = NULL;
    lua_pushnumber(decoder->lua, strtod(first, &end));
    if (end == first) refuse(decoder, "invalid number", first);
    decoder->at = end;
    sandbox_work(decoder->lua, 1 + (uint64_t)(end - first) / 16);
}

static bool take_word(struct decoder *decoder, const char *word)
{
    if (*decoder->at != *word || strncmp(decoder->at, word, strlen(word)) != 0) return false;
    decoder->at += strlen(word);
    return true;
}

static enum token take_token(struct decoder *decoder, const char *expected)
{
    lua_State *lua = decoder->lua;
    const char *at = decoder->at;
    for (; *at == ' ' || *at == '\n' || *at == '\t' || *at == '\r'; at++) {
        if ((at - decoder->text) % PIECE_SIZE == 0) sandbox_work(lua, PIECE_SIZE / 128);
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
    case '"': take_string(decoder); return TOKEN_STRING;
    default: decoder->at = at;
    }
    if (*at == 0) return TOKEN_END;
    if (take_word(decoder, "true") || take_word(decoder, "false")) {
        lua_pushboolean(lua, *at == 't');
        return TOKEN_BOOLEAN;
    }
    if (take_word(decoder, "null")) {
        lua_pushlightuserdata(lua, NULL);
        return TOKEN_NULL;
    }
    take_number(decoder);
    return TOKEN_NUMBER;
}

static void expect(const struct decoder *decoder, enum token token, enum token wanted)
{
    if (token != wanted) refuse(decoder, token_names[token], decoder->token_start);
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
    struct level *level = (struct level *)codecs_room_extend(&decoder->levels, sizeof *level);
    *level = (struct level){.is_object = is_object};
    return level;
}

/* Reads up to the first token of the next value of a table, and returns that. False: the table is empty. */
static bool begin_element(struct decoder *decoder, const struct level *level, enum token *token)
{
    *token = take_token(decoder, level->is_object ? "object key string" : "value");
    const enum token end = level->is_object ? TOKEN_OBJECT_END : TOKEN_ARRAY_END;
    if (level->count == 0 && *token == end) return false;
    if (level->is_object) {
        expect(decoder, *token, TOKEN_STRING);
        expect(decoder, take_token(decoder, "colon"), TOKEN_COLON);
        *token = take_token(decoder, "value");
    }
    return true;
}

/* Moves the value on the top into its table, and goes on as begin_element(). False: it was the whole text. */
static bool end_value(struct decoder *decoder, enum token *token)
{
    struct codecs_room *levels = &decoder->levels;
    for (; levels->size > 0; levels->size -= sizeof(struct level)) {
        struct level *level = (struct level *)(levels->data + levels->size) - 1;
        level->count++;
        if (level->is_object) {
            lua_rawset(decoder->lua, -3);
        } else {
            lua_rawseti(decoder->lua, -2, level->count);
        }
        *token = take_token(decoder,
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
    codecs_room_init(&decoder.string, lua);
    codecs_room_init(&decoder.levels, lua);
    for (enum token token = take_token(&decoder, "value");;) {
        codecs_step(lua, &decoder.steps);
        if (token == TOKEN_OBJECT || token == TOKEN_ARRAY) {
            if (begin_element(&decoder, open_table(&decoder, token == TOKEN_OBJECT), &token))
                continue;
            decoder.levels.size -= sizeof(struct level);
        } else if (token < TOKEN_STRING) {
            refuse(&decoder, token_names[token], decoder.token_start);
        }
        if (!end_value(&decoder, &token)) break;
    }
    expect(&decoder, take_token(&decoder, "the end"), TOKEN_END);
    sandbox_work(lua, 1 + decoder.steps % CODECS_STEPS_PER_CHARGE / 2);
    return 1;
}
