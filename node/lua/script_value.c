/* script_value.c - converts a command's reply to a Lua value. */
#include "node/lua/script_inner.h"

#include <lauxlib.h>

#include "storage/base/check.h"

#define ELEMENTS_PER_CHARGE 64u

/* An aggregate whose table is on the stack. */
struct level {
    uint8_t kind;   /* enum resp_kind */
    uint64_t count; /* Elements; a map has two per pair. */
    uint64_t stored;
};

static bool is_line_end(uint8_t byte)
{
    return byte == '\r' || byte == '\n';
}

static void push_slice(lua_State *lua, struct slice text)
{
    lua_pushlstring(lua, (const char *)text.data, text.size);
}

/* Replaces the top value with a table that holds it in the field @name. */
static void wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

void script_value_push_error(lua_State *lua, struct slice text)
{
    text = script_until_nul(text);
    const uint8_t *space = memchr(text.data, ' ', text.size);
    const uint8_t *first = space != NULL ? space + 1 : text.data;
    const uint8_t *end = text.data + text.size;
    push_slice(lua, space != NULL ? slice_of(text.data, (uint64_t)(first - text.data))
                                  : slice_text("ERR "));
    while (first < end && is_line_end(*first)) first++;
    while (first < end && is_line_end(end[-1])) end--;
    push_slice(lua, slice_of(first, (uint64_t)(end - first)));
    lua_concat(lua, 2);
    wrap(lua, "err");
}

/* The node itself produced the reply, so it is complete and well-formed. */
static struct slice read_line(struct reader *reader)
{
    const uint8_t *first = reader->at;
    const uint8_t *end = first;
    while (end < reader->end && *end != '\r') end++;
    CHECK(reader->end - end >= 2);
    reader->at = end + 2;
    return slice_of(first, (uint64_t)(end - first));
}

static struct slice read_bytes(struct reader *reader, int64_t size)
{
    CHECK(size >= 0 && reader->end - reader->at >= size + 2);
    const struct slice bytes = slice_of(reader->at, (uint64_t)size);
    reader->at += size + 2;
    return bytes;
}

static int64_t integer_of(struct slice line)
{
    if (line.size == 1) return line.data[0] - '0';
    int64_t value = 0;
    CHECK(slice_int64(line, &value));
    return value;
}

static void push_verbatim(lua_State *lua, struct slice bytes)
{
    CHECK(bytes.size >= 4);
    push_slice(lua, slice_of(bytes.data + 4, bytes.size - 4));
    wrap(lua, "string");
    push_slice(lua, slice_of(bytes.data, 3));
    lua_setfield(lua, -2, "format");
    wrap(lua, "verbatim_string");
}

static void push_double(lua_State *lua, struct slice line)
{
    double number = 0;
    CHECK(resp_double(line, &number));
    lua_pushnumber(lua, number);
    wrap(lua, "double");
}

static void push_scalar(lua_State *lua, struct reader *reader, uint8_t kind, struct slice line)
{
    switch (kind) {
    case RESP_BULK: push_slice(lua, read_bytes(reader, integer_of(line))); break;
    case RESP_INT: lua_pushnumber(lua, (lua_Number)integer_of(line)); break;
    case RESP_NULL: lua_pushnil(lua); break;
    case RESP_BOOL: lua_pushboolean(lua, line.data[0] == 't'); break;
    case RESP_DOUBLE: push_double(lua, line); break;
    case RESP_VERBATIM: push_verbatim(lua, read_bytes(reader, integer_of(line))); break;
    case RESP_ERROR:
        script_value_push_error(lua, line);
        /* Unused here, but scripts that print the table see this field in Redis. */
        lua_pushboolean(lua, true);
        lua_setfield(lua, -2, "ignore_error_stats_update");
        break;
    default:
        CHECK(kind == RESP_SIMPLE || kind == RESP_BIG);
        push_slice(lua, line);
        wrap(lua, kind == RESP_SIMPLE ? "ok" : "big_number");
    }
}

static struct level open_level(lua_State *lua, uint8_t kind, struct slice line, int protocol)
{
    const uint64_t count = (uint64_t)integer_of(line);
    luaL_checkstack(lua, 8, "a reply is nested too deeply");
    /* The order of pairs(), and the length of an array with holes, depend on how a table grew. */
    const bool is_dense = protocol == 2 && kind == RESP_ARRAY && count <= INT32_MAX;
    lua_createtable(lua, is_dense ? (int)count : 0, 0);
    return (struct level){.kind = kind, .count = kind == RESP_MAP ? 2 * count : count};
}

/* Moves the top value into the table of @level. A map key stays on the stack until its value is read. */
static void store(lua_State *lua, struct level *level)
{
    level->stored++;
    if (level->kind == RESP_SET) {
        lua_pushboolean(lua, true);
        lua_rawset(lua, -3);
    } else if (level->kind != RESP_MAP) {
        lua_rawseti(lua, -2, (int)level->stored);
    } else if (level->stored % 2 == 0) {
        lua_rawset(lua, -3);
    }
}

void script_value_push(lua_State *lua, struct slice reply, int protocol)
{
    struct level levels[RESP_DEPTH_MAX];
    uint32_t depth = 0;
    struct reader reader = reader_of(reply);
    for (uint64_t count = 1;; count++) {
        if (count % ELEMENTS_PER_CHARGE == 0) sandbox_work(lua, ELEMENTS_PER_CHARGE / 2);
        CHECK(reader.at < reader.end);
        const uint8_t kind = *reader.at++;
        const struct slice line = read_line(&reader);
        bool is_complete = true;
        if ((kind == RESP_BULK || kind == RESP_ARRAY) && line.data[0] == '-') {
            lua_pushboolean(lua, false);
        } else if (kind == RESP_ARRAY || kind == RESP_MAP || kind == RESP_SET ||
                   kind == RESP_PUSH) {
            if (depth == RESP_DEPTH_MAX) (void)script_raise(lua, "The reply is nested too deeply");
            levels[depth++] = open_level(lua, kind, line, protocol);
            is_complete = false;
        } else {
            push_scalar(lua, &reader, kind, line);
        }
        for (; depth > 0; depth--, is_complete = true) {
            struct level *level = &levels[depth - 1];
            if (is_complete) store(lua, level);
            if (level->stored < level->count) break;
            if (level->kind == RESP_MAP) wrap(lua, "map");
            if (level->kind == RESP_SET) wrap(lua, "set");
        }
        if (depth == 0) return;
    }
}
