/* codecs_json_encode.c - cjson.encode(). */
#include "node/lua/codecs_json.h"

#include <limits.h>
#include <math.h>
#include <stdio.h>

#include "storage/base/decimal.h"

#define CHUNK_SIZE 4096u /* Bytes of a string between two work charges. */
#define FRACTION_UNITS 4u

/* A table on the stack that is being encoded. For an object, the iteration key is above the table. */
struct level {
    uint32_t length; /* 0 for an object */
    uint32_t written;
};

struct encoder {
    lua_State *lua;
    const int *settings;
    struct codecs_buffer out, levels;
    uint32_t steps;
};

static void encode_error(lua_State *lua, int index, const char *reason)
{
    (void)luaL_error(lua, "Cannot serialise %s: %s", luaL_typename(lua, index), reason);
}

static void put_byte(struct encoder *encoder, char byte)
{
    *codecs_buffer_extend(&encoder->out, 1) = (uint8_t)byte;
}

static void put_word(struct encoder *encoder, const char *word)
{
    codecs_buffer_append(&encoder->out, word, strlen(word));
}

/* ---- scalars -------------------------------------------------------------------------------------------- */

/* The character after the backslash, or 0 for a byte that needs no escape. */
static const char escapes[256] = {
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'b',         't',         'n',           'u',
    'f', 'r', 'u', 'u', 'u', 'u', 'u', 'u', 'u',         'u',         'u',           'u',
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', ['"'] = '"', ['/'] = '/', ['\\'] = '\\', [0x7F] = 'u'};

static void put_escape(struct encoder *encoder, uint8_t byte)
{
    static const char digits[] = "0123456789abcdef";
    const char text[] = {'\\', escapes[byte], '0', '0', digits[byte >> 4], digits[byte & 15]};
    codecs_buffer_append(&encoder->out, text, escapes[byte] == 'u' ? sizeof text : 2);
    codecs_step(encoder->lua, &encoder->steps);
}

static void put_string(struct encoder *encoder, int index)
{
    size_t size = 0;
    const uint8_t *at = (const uint8_t *)lua_tolstring(encoder->lua, index, &size);
    const uint8_t *end = at + size;
    put_byte(encoder, '"');
    while (at < end) {
        const uint8_t *first = at;
        const uint8_t *chunk_end = end - at > CHUNK_SIZE ? at + CHUNK_SIZE : end;
        while (at < chunk_end && escapes[*at] == 0) at++;
        codecs_buffer_append(&encoder->out, first, (uint64_t)(at - first));
        if (at < chunk_end) put_escape(encoder, *at++);
    }
    put_byte(encoder, '"');
}

static void put_number(struct encoder *encoder, int index)
{
    const double number = lua_tonumber(encoder->lua, index);
    const int precision = encoder->settings[JSON_PRECISION];
    const int invalid = encoder->settings[JSON_ENCODE_INVALID];
    if (!isfinite(number) && invalid == 0)
        encode_error(encoder->lua, index, "must not be NaN or Inf");
    if (isnan(number) || (isinf(number) && invalid == 2)) {
        put_word(encoder, invalid == 2 ? "null" : "nan");
        return;
    }
    /* Fast path: a short integer gives the same text in a tenth of the time. */
    char text[DECIMAL_TEXT_SIZE];
    const bool is_integer = fabs(number) < 1e14 && number == (double)(int64_t)number;
    int size = is_integer ? (int)decimal_text(number, text) : INT_MAX;
    if (size > precision) {
        size = snprintf(text, sizeof text, "%.*g", precision, number);
        sandbox_work(encoder->lua, FRACTION_UNITS);
    }
    codecs_buffer_append(&encoder->out, text, (uint64_t)size);
}

/* Encodes the top value. */
static void put_scalar(struct encoder *encoder, int type)
{
    lua_State *lua = encoder->lua;
    if (type == LUA_TSTRING) {
        put_string(encoder, -1);
    } else if (type == LUA_TNUMBER) {
        put_number(encoder, -1);
    } else if (type == LUA_TBOOLEAN) {
        put_word(encoder, lua_toboolean(lua, -1) ? "true" : "false");
    } else if (type == LUA_TNIL || (type == LUA_TLIGHTUSERDATA && !lua_touserdata(lua, -1))) {
        put_word(encoder, "null");
    } else {
        encode_error(lua, -1, "type not supported");
    }
}

/* ---- tables --------------------------------------------------------------------------------------------- */

/* Returns the array length of the top table, including holes, or 0 if the table is an object. */
static uint32_t array_length(struct encoder *encoder)
{
    lua_State *lua = encoder->lua;
    int64_t count = 0;
    int highest = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), count++) {
        const lua_Number key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        if (key < 1 || key > INT_MAX || (lua_Number)(int)key != key) {
            lua_pop(lua, 2);
            return 0;
        }
        if (key > highest) highest = (int)key;
        codecs_step(lua, &encoder->steps);
    }
    const int *settings = encoder->settings;
    const int ratio = settings[JSON_SPARSE_RATIO];
    if (ratio == 0 || highest <= count * ratio || highest <= settings[JSON_SPARSE_SAFE]) {
        return (uint32_t)highest;
    }
    if (!settings[JSON_SPARSE_CONVERT]) encode_error(lua, -1, "excessively sparse array");
    return 0;
}

static void open_table(struct encoder *encoder)
{
    lua_State *lua = encoder->lua;
    const int depth = (int)(encoder->levels.size / sizeof(struct level)) + 1;
    if (depth > encoder->settings[JSON_ENCODE_DEPTH] || !lua_checkstack(lua, 4)) {
        (void)luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth);
    }
    const struct level level = {.length = array_length(encoder)};
    codecs_buffer_append(&encoder->levels, &level, sizeof level);
    put_byte(encoder, level.length > 0 ? '[' : '{');
    if (level.length == 0) lua_pushnil(lua);
}

/* Encodes the key of the pair on top of the stack. */
static void put_key(struct encoder *encoder)
{
    const int type = lua_type(encoder->lua, -2);
    if (type == LUA_TSTRING) {
        put_string(encoder, -2);
    } else if (type == LUA_TNUMBER) {
        put_byte(encoder, '"');
        put_number(encoder, -2);
        put_byte(encoder, '"');
    } else {
        encode_error(encoder->lua, -2, "table key must be a number or string");
    }
    put_byte(encoder, ':');
}

/* Closes finished tables and pushes the next value. Returns false if no value is left. */
static bool push_next(struct encoder *encoder)
{
    lua_State *lua = encoder->lua;
    struct codecs_buffer *levels = &encoder->levels;
    for (; levels->size > 0; levels->size -= sizeof(struct level)) {
        struct level *level = (struct level *)(levels->data + levels->size) - 1;
        const bool is_array = level->length > 0;
        if (is_array ? level->written < level->length : lua_next(lua, -2)) {
            if (level->written++ > 0) put_byte(encoder, ',');
            if (is_array) {
                lua_rawgeti(lua, -1, (int)level->written);
            } else {
                put_key(encoder);
            }
            return true;
        }
        put_byte(encoder, is_array ? ']' : '}');
        lua_pop(lua, 1);
    }
    return false;
}

int codecs_json_encode(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    struct encoder encoder;
    encoder.lua = lua;
    encoder.settings = codecs_json_settings(lua);
    encoder.steps = 0;
    codecs_buffer_init(&encoder.out, lua);
    codecs_buffer_init(&encoder.levels, lua);
    lua_pushvalue(lua, 1);
    do {
        const int type = lua_type(lua, -1);
        if (type == LUA_TTABLE) {
            open_table(&encoder);
        } else {
            put_scalar(&encoder, type);
            lua_pop(lua, 1);
        }
        codecs_step(lua, &encoder.steps);
    } while (push_next(&encoder));
    sandbox_work(lua, encoder.steps % CODECS_STEPS_PER_CHARGE / 2);
    codecs_buffer_push(&encoder.out);
    return 1;
}
