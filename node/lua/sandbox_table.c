/* The table library: every loop counts its work, and no function writes to a read-only table. */
#include <string.h>

#include "node/lua/sandbox_inner.h"

#define ELEMENT_TICKS 6u
#define CALL_TICKS 16u

static int64_t length_of(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    return (int)lua_objlen(lua, 1);
}

static void move(struct sandbox *sandbox, lua_State *lua, int64_t from, int64_t to)
{
    lua_rawgeti(lua, 1, (int)from);
    lua_rawseti(lua, 1, (int)to);
    sandbox_charge(sandbox, lua, ELEMENT_TICKS);
}

static int table_insert(lua_State *lua)
{
    sandbox_check_writable(lua, 1);
    const int64_t end = length_of(lua) + 1;
    int64_t position = end;
    if (lua_gettop(lua) == 3) {
        struct sandbox *sandbox = sandbox_of(lua);
        position = luaL_checkint(lua, 2);
        for (int64_t i = end; i > position; i--) move(sandbox, lua, i - 1, i);
    } else if (lua_gettop(lua) != 2) {
        return luaL_error(lua, "wrong number of arguments to 'insert'");
    }
    lua_rawseti(lua, 1, (int)position);
    return 0;
}

/* A read-only table has length 0, so this function and table_sort() never write to one. */
static int table_remove(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    const int64_t last = length_of(lua);
    const int64_t position = luaL_optint(lua, 2, (int)last);
    if (position < 1 || position > last) return 0;
    lua_rawgeti(lua, 1, (int)position);
    for (int64_t i = position; i < last; i++) move(sandbox, lua, i + 1, i);
    lua_pushnil(lua);
    lua_rawseti(lua, 1, (int)last);
    return 1;
}

static int table_concat(lua_State *lua)
{
    size_t separator_size;
    const char *separator = luaL_optlstring(lua, 2, "", &separator_size);
    const int64_t length = length_of(lua);
    const int64_t first = luaL_optint(lua, 3, 1);
    const int64_t last = luaL_optint(lua, 4, (int)length);
    struct sandbox_text text;
    sandbox_text_init(&text, lua);
    for (int64_t i = first; i <= last; i++) {
        lua_rawgeti(lua, 1, (int)i);
        if (!lua_isstring(lua, -1)) {
            return luaL_error(lua, "invalid value (%s) at index %d in table for 'concat'",
                              luaL_typename(lua, -1), (int)i);
        }
        sandbox_text_add_top(&text);
        if (i < last) sandbox_text_add(&text, separator, separator_size);
        sandbox_charge(text.sandbox, lua, ELEMENT_TICKS);
    }
    sandbox_text_push(&text);
    return 1;
}

static int table_maxn(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    lua_Number max = 0;
    sandbox_check_readable(lua, 1);
    for (lua_pushnil(lua); lua_next(lua, 1); lua_pop(lua, 1)) {
        if (lua_type(lua, -2) == LUA_TNUMBER && lua_tonumber(lua, -2) > max) {
            max = lua_tonumber(lua, -2);
        }
        sandbox_charge(sandbox, lua, ELEMENT_TICKS);
    }
    lua_pushnumber(lua, max);
    return 1;
}

/* Calls argument 2 with the key and value on top of the stack, which stay there. Pushes a non-nil result and returns
 * true. */
static bool visit(lua_State *lua)
{
    lua_pushvalue(lua, 2);
    lua_pushvalue(lua, -3);
    lua_pushvalue(lua, -3);
    lua_call(lua, 2, 1);
    /* The hook does not fire in a C function, which may have scanned a long string. */
    sandbox_safepoint(sandbox_of(lua), lua, CALL_TICKS);
    if (!lua_isnil(lua, -1)) return true;
    lua_pop(lua, 1);
    return false;
}

static int table_foreach(lua_State *lua)
{
    sandbox_check_readable(lua, 1);
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    for (lua_pushnil(lua); lua_next(lua, 1); lua_pop(lua, 1)) {
        if (visit(lua)) return 1;
    }
    return 0;
}

static int table_foreachi(lua_State *lua)
{
    const int64_t length = length_of(lua);
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    for (int64_t i = 1; i <= length; i++) {
        lua_pushinteger(lua, i);
        lua_rawgeti(lua, 1, (int)i);
        if (visit(lua)) return 1;
        lua_pop(lua, 2);
    }
    return 0;
}

/* The < operator. Strings compare bytewise, as Lua does in the "C" locale, which the node always uses. */
static int is_less(lua_State *lua)
{
    uint64_t ticks = CALL_TICKS;
    if (lua_type(lua, 1) == LUA_TSTRING && lua_type(lua, 2) == LUA_TSTRING) {
        size_t left_size, right_size;
        const char *left = lua_tolstring(lua, 1, &left_size);
        const char *right = lua_tolstring(lua, 2, &right_size);
        const size_t size = left_size < right_size ? left_size : right_size;
        const int order = memcmp(left, right, size);
        lua_pushboolean(lua, order != 0 ? order < 0 : left_size < right_size);
        ticks += size / SANDBOX_COPY_BYTES;
    } else {
        lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
        /* The table's __lt may be a C function. */
        if (lua_istable(lua, 1)) sandbox_safepoint(sandbox_of(lua), lua, 0);
    }
    sandbox_charge(sandbox_of(lua), lua, ticks);
    return 1;
}

static int call_c_comparator(lua_State *lua)
{
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, 2, 1);
    sandbox_safepoint(sandbox_of(lua), lua, 2 * CALL_TICKS);
    return 1;
}

/* Uses Lua's sort, so that equal elements end up in the order that scripts expect. Every comparison is counted, by the
 * hook or by a comparator above. */
static int table_sort(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_settop(lua, 2);
    if (lua_isnil(lua, 2)) {
        lua_pushcfunction(lua, is_less);
        lua_replace(lua, 2);
    } else if (lua_iscfunction(lua, 2)) {
        lua_pushcclosure(lua, call_c_comparator, 1);
    }
    return sandbox_of(lua)->sort(lua);
}

void sandbox_open_table(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"concat", table_concat},     {"foreach", table_foreach},
                                         {"foreachi", table_foreachi}, {"insert", table_insert},
                                         {"maxn", table_maxn},         {"remove", table_remove},
                                         {"sort", table_sort},         {NULL, NULL}};
    sandbox_of(lua)->sort = sandbox_original(lua, "sort");
    luaL_register(lua, NULL, functions);
}
