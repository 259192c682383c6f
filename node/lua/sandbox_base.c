/* The base library functions that catch errors, load code, run for long or would reveal an address. */
#include <stdio.h>

#include "node/lua/sandbox_inner.h"

#define SOURCE_SIZE_MAX (512u * 1024u * 1024u) /* The lexer counts in an int (CVE-2025-46819). */
/* Compile time per byte grows with the length of an `or` or `elseif` chain, so work is reported often. */
#define SOURCE_PIECE_SIZE 64u
#define SOURCE_BYTE_TICKS 6u

struct source {
    struct sandbox *sandbox;
    struct slice rest;
    bool is_started;
};

static const char *read_source(lua_State *lua, void *context, size_t *size)
{
    struct source *source = context;
    if (!source->is_started) {
        /* Lua detects bytecode by its first byte. After a leading space, bytecode is text that fails to compile. */
        source->is_started = true;
        *size = 1;
        return " ";
    }
    const char *piece = (const char *)source->rest.data;
    *size = source->rest.size < SOURCE_PIECE_SIZE ? source->rest.size : SOURCE_PIECE_SIZE;
    if (*size == 0) return NULL;
    source->rest = (struct slice){source->rest.data + *size, source->rest.size - *size};
    sandbox_safepoint(source->sandbox, lua, *size * SOURCE_BYTE_TICKS);
    return piece;
}

int sandbox_load(lua_State *lua, struct slice text, const char *name)
{
    struct source source = {.sandbox = sandbox_of(lua), .rest = text};
    if (text.size > SOURCE_SIZE_MAX) {
        lua_pushliteral(lua, "the source of a script is longer than 512 MiB");
        return LUA_ERRSYNTAX;
    }
    /* The parser creates a string for the name and does not protect it from the GC (CVE-2025-49844). Strings are
     * interned, so pushing the name anchors the same object. */
    lua_pushstring(lua, name);
    const int status = lua_load(lua, read_source, &source, name);
    if (sandbox_is_ending(source.sandbox)) sandbox_stop(lua);
    lua_remove(lua, -2);
    return status;
}

static int nil_and_error(lua_State *lua)
{
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

static int load_string_at(lua_State *lua, int index, const char *name)
{
    size_t size;
    const char *text = lua_tolstring(lua, index, &size);
    const int status = sandbox_load(lua, slice_of(text, size), name);
    return status == 0 ? 1 : nil_and_error(lua);
}

static int base_loadstring(lua_State *lua)
{
    const char *text = luaL_checkstring(lua, 1);
    return load_string_at(lua, 1, luaL_optstring(lua, 2, text));
}

static int read_chunks(lua_State *lua)
{
    struct sandbox_text text;
    sandbox_text_init(&text, lua);
    for (;;) {
        lua_pushvalue(lua, 1);
        lua_call(lua, 0, 1);
        if (lua_isnil(lua, -1)) break;
        if (!lua_isstring(lua, -1)) {
            luaL_where(lua, 2);
            lua_pushliteral(lua, "reader function must return a string");
            lua_concat(lua, 2);
            return lua_error(lua);
        }
        if (lua_objlen(lua, -1) == 0) break;
        sandbox_text_add_top(&text);
        sandbox_charge(text.sandbox, lua, 16);
    }
    sandbox_text_push(&text);
    return 1;
}

/* Like lua_pcall(), but does not catch the end of the run. */
static bool try_call(lua_State *lua, int argument_count, int result_count, int handler)
{
    struct sandbox *sandbox = sandbox_of(lua);
    const int status = lua_pcall(lua, argument_count, result_count, handler);
    if (sandbox_is_ending(sandbox)) sandbox_stop(lua);
    sandbox_charge(sandbox, lua, status == 0 ? 16 : 128);
    return status == 0;
}

/* Reads all chunks first, so that no script code runs during parsing. */
static int base_load(lua_State *lua)
{
    const char *name = luaL_optstring(lua, 2, "=(load)");
    luaL_checktype(lua, 1, LUA_TFUNCTION);
    lua_pushcfunction(lua, read_chunks);
    lua_pushvalue(lua, 1);
    return try_call(lua, 1, 1, 0) ? load_string_at(lua, -1, name) : nil_and_error(lua);
}

/* As in Redis, an error table with an err field is returned as that field's text. */
static int base_pcall(lua_State *lua)
{
    luaL_checkany(lua, 1);
    lua_pushboolean(lua, true);
    lua_insert(lua, 1);
    if (try_call(lua, lua_gettop(lua) - 2, LUA_MULTRET, 0)) return lua_gettop(lua);
    lua_pushboolean(lua, false);
    lua_replace(lua, 1);
    if (lua_istable(lua, 2)) {
        lua_getfield(lua, 2, "err");
        if (lua_isstring(lua, 3)) lua_replace(lua, 2);
    }
    return lua_gettop(lua);
}

/* An error handler runs on top of the failed function, and recursively if the handler fails too. Lua allows 225 nested
 * C calls, and some of its functions use 9 KiB of stack. This wrapper makes each handler count as two calls. */
static int call_handler(lua_State *lua)
{
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, lua_gettop(lua) - 1, 1);
    return 1;
}

static int base_xpcall(lua_State *lua)
{
    luaL_checkany(lua, 2);
    lua_settop(lua, 2);
    if (lua_isfunction(lua, 2)) lua_pushcclosure(lua, call_handler, 1);
    lua_insert(lua, 1);
    lua_pushboolean(lua, try_call(lua, 0, LUA_MULTRET, 1));
    lua_replace(lua, 1);
    return lua_gettop(lua);
}

static int base_unpack(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    const int64_t first = luaL_optint(lua, 2, 1);
    const int64_t last = luaL_opt(lua, luaL_checkint, 3, (int)lua_objlen(lua, 1));
    const int64_t count = last - first + 1; /* Lua's unpack() overflows here (CVE-2025-46817). */
    if (count <= 0) return 0;
    if (count > LUAI_MAXCSTACK || !lua_checkstack(lua, (int)count)) {
        return luaL_error(lua, "too many results to unpack");
    }
    for (int64_t i = first; i <= last; i++) lua_rawgeti(lua, 1, (int)i);
    sandbox_charge(sandbox_of(lua), lua, 2 * (uint64_t)count);
    return (int)count;
}

static int base_tonumber(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    if (lua_type(lua, 1) == LUA_TSTRING) sandbox_charge(sandbox, lua, 32 + lua_objlen(lua, 1));
    return sandbox->tonumber(lua);
}

/* Objects are numbered in the order in which the run first converts them to strings. */
static void push_object_name(lua_State *lua)
{
    sandbox_push_weak_table(lua, SANDBOX_WEAK_NUMBERS);
    lua_pushvalue(lua, 1);
    lua_rawget(lua, -2);
    uint32_t number = (uint32_t)lua_tointeger(lua, -1);
    if (number == 0) {
        number = ++sandbox_of(lua)->number_count;
        lua_pushvalue(lua, 1);
        lua_pushinteger(lua, number);
        lua_rawset(lua, -4);
    }
    char name[32];
    snprintf(name, sizeof(name), "%s: 0x%012x", luaL_typename(lua, 1), number);
    lua_pushstring(lua, name);
}

static int base_tostring(lua_State *lua)
{
    luaL_checkany(lua, 1);
    if (luaL_callmeta(lua, 1, "__tostring")) return 1;
    lua_settop(lua, 1);
    if (lua_isstring(lua, 1)) {
        (void)lua_tostring(lua, 1); /* Converts a number in place. */
    } else if (lua_isnil(lua, 1)) {
        lua_pushliteral(lua, "nil");
    } else if (lua_isboolean(lua, 1)) {
        lua_pushstring(lua, lua_toboolean(lua, 1) ? "true" : "false");
    } else if (lua_topointer(lua, 1) == NULL) {
        lua_pushliteral(lua, "userdata: (nil)"); /* cjson.null */
    } else {
        push_object_name(lua);
    }
    sandbox_charge(sandbox_of(lua), lua, SANDBOX_UNIT_TICKS);
    return 1;
}

void sandbox_open_base(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"collectgarbage", sandbox_collectgarbage},
                                         {"load", base_load},
                                         {"loadstring", base_loadstring},
                                         {"pcall", base_pcall},
                                         {"tonumber", base_tonumber},
                                         {"tostring", base_tostring},
                                         {"unpack", base_unpack},
                                         {"xpcall", base_xpcall},
                                         {NULL, NULL}};
    sandbox_of(lua)->tonumber = sandbox_original(lua, "tonumber");
    luaL_register(lua, NULL, functions);
}
