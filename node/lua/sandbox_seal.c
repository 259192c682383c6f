/* Read-only tables, and replacements for every Lua function that could bypass them.
 *
 * A read-only table is always empty. Its metatable, which scripts cannot obtain, redirects reads to the backing
 * table and rejects writes. */
#include "node/lua/sandbox_inner.h"
#include "storage/base/check.h"

/* Array slots of a read-only table's metatable. */
enum {
    SEAL_MARK = 1, /* the address of the sandbox, which no script can forge */
    SEAL_FIELDS,
    SEAL_VISIBLE, /* the result of getmetatable() */
};

#define READ_ONLY "Attempt to modify a readonly table"

/* Pushes slot @part of the metatable if the value is sealed. Otherwise returns false. */
static bool push_seal_field(lua_State *lua, int index, int part)
{
    if (!lua_getmetatable(lua, index)) return false;
    lua_rawgeti(lua, -1, SEAL_MARK);
    if (lua_touserdata(lua, -1) != sandbox_of(lua)) {
        lua_pop(lua, 2);
        return false;
    }
    lua_rawgeti(lua, -2, part);
    lua_replace(lua, -3);
    lua_pop(lua, 1);
    return true;
}

bool sandbox_is_sealed(lua_State *lua, int index)
{
    if (!push_seal_field(lua, index, SEAL_MARK)) return false;
    lua_pop(lua, 1);
    return true;
}

void sandbox_check_readable(lua_State *lua, int argument)
{
    luaL_checktype(lua, argument, LUA_TTABLE);
    if (push_seal_field(lua, argument, SEAL_FIELDS)) lua_replace(lua, argument);
}

void sandbox_check_writable(lua_State *lua, int argument)
{
    luaL_checktype(lua, argument, LUA_TTABLE);
    if (!sandbox_is_sealed(lua, argument)) return;
    lua_pushliteral(lua, READ_ONLY); /* Redis reports no line number here. */
    lua_error(lua);
}

static int reject_write(lua_State *lua)
{
    return luaL_error(lua, READ_ONLY);
}

static int reject_read(lua_State *lua)
{
    if (lua_gettop(lua) != 2) {
        return luaL_error(lua, "Wrong number of arguments to luaProtectedTableError");
    }
    if (!lua_isstring(lua, 2)) {
        return luaL_error(lua,
                          "Second argument to luaProtectedTableError must be a string or number");
    }
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                      lua_tostring(lua, 2));
}

void sandbox_seal(lua_State *lua)
{
    luaL_checkstack(lua, 3, "sealing a table");
    lua_newtable(lua);
    lua_createtable(lua, SEAL_VISIBLE, 2);
    lua_pushlightuserdata(lua, sandbox_of(lua));
    lua_rawseti(lua, -2, SEAL_MARK);
    lua_pushvalue(lua, -3);
    lua_rawseti(lua, -2, SEAL_FIELDS);
    lua_pushvalue(lua, -3);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, reject_write);
    lua_setfield(lua, -2, "__newindex");
    lua_setmetatable(lua, -2);
    lua_replace(lua, -2);
}

void sandbox_seal_environment(lua_State *lua)
{
    luaL_checkstack(lua, 4, "sealing a table");
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, reject_read);
    lua_setfield(lua, -2, "__index");
    lua_pushvalue(lua, -1);
    lua_setmetatable(lua, -3);
    sandbox_seal(lua);
    lua_insert(lua, -2);
    sandbox_seal(lua);
    (void)lua_getmetatable(lua, -1); /* sandbox_seal() has just set it. */
    lua_pushvalue(lua, -3);
    lua_rawseti(lua, -2, SEAL_VISIBLE);
    lua_pop(lua, 1);
    lua_replace(lua, -2);
}

void sandbox_open_environment(lua_State *lua, int index)
{
    luaL_checkstack(lua, 3, "opening an environment");
    CHECK(sandbox_is_sealed(lua, index));
    (void)lua_getmetatable(lua, index); /* A sealed table has one. */
    lua_rawgeti(lua, LUA_REGISTRYINDEX, sandbox_of(lua)->globals);
    lua_pushvalue(lua, -1);
    lua_rawseti(lua, -3, SEAL_FIELDS);
    lua_setfield(lua, -2, "__index");
    lua_pop(lua, 1);
}

void sandbox_set_global(lua_State *lua, const char *name)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, sandbox_of(lua)->globals);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
    lua_pop(lua, 1);
}

/* ---- functions that scripts call ----------------------------------------------------------------------- */

static int seal_rawget(lua_State *lua)
{
    sandbox_check_readable(lua, 1);
    luaL_checkany(lua, 2);
    lua_settop(lua, 2);
    lua_rawget(lua, 1);
    return 1;
}

static int seal_rawset(lua_State *lua)
{
    sandbox_check_writable(lua, 1);
    luaL_checkany(lua, 2);
    luaL_checkany(lua, 3);
    lua_settop(lua, 3);
    lua_rawset(lua, 1);
    return 1;
}

static int seal_next(lua_State *lua)
{
    sandbox_check_readable(lua, 1);
    lua_settop(lua, 2);
    if (lua_next(lua, 1)) return 2;
    lua_pushnil(lua);
    return 1;
}

static int seal_pairs(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

static int seal_getmetatable(lua_State *lua)
{
    luaL_checkany(lua, 1);
    if (push_seal_field(lua, 1, SEAL_VISIBLE) || luaL_getmetafield(lua, 1, "__metatable")) return 1;
    /* Hide the metatable of a userdata: it belongs to a library and holds the finalizer. */
    if (!lua_istable(lua, 1) || !lua_getmetatable(lua, 1)) lua_pushnil(lua);
    return 1;
}

static int seal_setmetatable(lua_State *lua)
{
    sandbox_check_writable(lua, 1);
    luaL_argcheck(lua, lua_isnil(lua, 2) || lua_istable(lua, 2), 2, "nil or table expected");
    if (luaL_getmetafield(lua, 1, "__metatable")) {
        return luaL_error(lua, "cannot change a protected metatable");
    }
    lua_settop(lua, 2);
    lua_setmetatable(lua, 1);
    return 1;
}

/* Pushes the function or thread that setfenv() will modify, or nil if the stack level is invalid. */
static void push_target(lua_State *lua)
{
    lua_Debug frame;
    if (lua_isfunction(lua, 1)) {
        lua_pushvalue(lua, 1);
    } else if (luaL_checknumber(lua, 1) == 0) {
        lua_pushthread(lua);
    } else if (luaL_checkint(lua, 1) < 0 || !lua_getstack(lua, luaL_checkint(lua, 1), &frame)) {
        lua_pushnil(lua);
    } else {
        (void)lua_getinfo(lua, "f", &frame); /* Fails only for invalid options. */
    }
}

static int seal_setfenv(lua_State *lua)
{
    luaL_checktype(lua, 2, LUA_TTABLE);
    lua_settop(lua, 2);
    push_target(lua);
    if (!lua_isnil(lua, 3)) {
        sandbox_push_weak_table(lua, SANDBOX_WEAK_ENVIRONMENTS);
        lua_pushvalue(lua, 3);
        lua_rawget(lua, 4);
        if (lua_isnil(lua, -1)) {
            lua_pushvalue(lua, 3);
            lua_getfenv(lua, 3);
            lua_rawset(lua, 4);
        }
    }
    lua_settop(lua, 2);
    return sandbox_of(lua)->setfenv(lua);
}

void sandbox_restore_environments(struct sandbox *sandbox, lua_State *lua)
{
    sandbox_push_weak_table(lua, SANDBOX_WEAK_ENVIRONMENTS);
    lua_pushnil(lua);
    while (lua_next(lua, -2)) {
        lua_setfenv(lua, -2);
        /* Remove the entry, so that a run that is stopped here leaves less work for the next one. */
        lua_pushvalue(lua, -1);
        lua_pushnil(lua);
        lua_rawset(lua, -4);
        sandbox_charge(sandbox, lua, 32);
    }
    lua_pop(lua, 1);
}

void sandbox_open_seal(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"getmetatable", seal_getmetatable},
                                         {"next", seal_next},
                                         {"rawget", seal_rawget},
                                         {"rawset", seal_rawset},
                                         {"setfenv", seal_setfenv},
                                         {"setmetatable", seal_setmetatable},
                                         {NULL, NULL}};
    sandbox_of(lua)->setfenv = sandbox_original(lua, "setfenv");
    luaL_register(lua, NULL, functions);
    lua_pushcfunction(lua, seal_next);
    lua_pushcclosure(lua, seal_pairs, 1);
    lua_setfield(lua, -2, "pairs");
}
