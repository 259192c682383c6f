/* Resuming coroutines: the hook moves to the coroutine, and the end of the run propagates out of it. */
#include <string.h>

#include "node/lua/sandbox_inner.h"

/* Resumes argument 1, which stays on the stack. Returns the number of results, or -1 with an error on top. */
static int resume(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    lua_State *coroutine = lua_tothread(lua, 1);
    const int count = lua_gettop(lua) - 1;
    (void)sandbox->coroutine_status(lua); /* Pushes the status string. */
    if (strcmp(lua_tostring(lua, -1), "suspended") != 0) {
        lua_pushfstring(lua, "cannot resume %s coroutine", lua_tostring(lua, -1));
        return -1;
    }
    lua_pop(lua, 1);
    /* An error in a coroutine that is not running would terminate the process. */
    sandbox->is_unprotected = true;
    const bool has_space = lua_checkstack(coroutine, count);
    sandbox->is_unprotected = false;
    if (sandbox_is_ending(sandbox)) sandbox_stop(lua);
    if (!has_space) return luaL_error(lua, "too many arguments to resume");
    lua_xmove(lua, coroutine, count);
    lua_setlevel(lua, coroutine);

    sandbox->running = coroutine;
    sandbox_set_hook(sandbox);
    const int status = lua_resume(coroutine, count);
    sandbox->running = lua;
    sandbox_set_hook(sandbox);
    if (sandbox_is_ending(sandbox)) sandbox_stop(lua);

    const bool is_error = status != 0 && status != LUA_YIELD;
    const int result_count = is_error ? 1 : lua_gettop(coroutine);
    if (!lua_checkstack(lua, result_count + 1))
        return luaL_error(lua, "too many results to resume");
    lua_xmove(coroutine, lua, result_count);
    /* A finished coroutine costs more, to cover the instructions that its hook has not counted yet. */
    sandbox_charge(sandbox, lua,
                   (status == LUA_YIELD ? 96u : 256u) + (uint64_t)(count + result_count));
    return is_error ? -1 : result_count;
}

static int coroutine_resume(lua_State *lua)
{
    luaL_argcheck(lua, lua_isthread(lua, 1), 1, "coroutine expected");
    const int count = resume(lua);
    const int returned = 1 + (count < 0 ? 1 : count);
    lua_pushboolean(lua, count >= 0);
    lua_insert(lua, -returned);
    return returned;
}

static int call_wrapped(lua_State *lua)
{
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    const int count = resume(lua);
    if (count >= 0) return count;
    if (lua_isstring(lua, -1)) {
        luaL_where(lua, 1);
        lua_insert(lua, -2);
        lua_concat(lua, 2);
    }
    return lua_error(lua);
}

static int coroutine_wrap(lua_State *lua)
{
    luaL_argcheck(lua, lua_isfunction(lua, 1) && !lua_iscfunction(lua, 1), 1,
                  "Lua function expected");
    lua_State *coroutine = lua_newthread(lua);
    lua_pushvalue(lua, 1);
    lua_xmove(lua, coroutine, 1);
    lua_pushcclosure(lua, call_wrapped, 1);
    return 1;
}

void sandbox_open_coroutine(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"resume", coroutine_resume}, {"wrap", coroutine_wrap}, {NULL, NULL}};
    sandbox_of(lua)->coroutine_status = sandbox_original(lua, "status");
    luaL_register(lua, NULL, functions);
}
