/* Deterministic randomness and time: random numbers come from the run's seed, and time from its work count. */
#include <math.h>

#include "node/lua/sandbox_inner.h"

#define UNIT_SECONDS 250e-9

/* The lrand48() generator, as in Redis: after math.randomseed() both produce the same numbers. */
static lua_Number next_fraction(struct sandbox *sandbox)
{
    sandbox->random = (sandbox->random * UINT64_C(0x5deece66d) + 11) & ((UINT64_C(1) << 48) - 1);
    return (lua_Number)((sandbox->random >> 17) % INT32_MAX) / INT32_MAX;
}

static int math_random(lua_State *lua)
{
    const lua_Number fraction = next_fraction(sandbox_of(lua));
    const int count = lua_gettop(lua);
    if (count > 2) return luaL_error(lua, "wrong number of arguments");
    if (count == 0) {
        lua_pushnumber(lua, fraction);
        return 1;
    }
    const lua_Number low = count == 2 ? luaL_checkint(lua, 1) : 1;
    const lua_Number high = luaL_checkint(lua, count);
    luaL_argcheck(lua, low <= high, count, "interval is empty");
    lua_pushnumber(lua, low + floor(fraction * (high - low + 1)));
    return 1;
}

static int math_randomseed(lua_State *lua)
{
    sandbox_of(lua)->random = (uint64_t)(uint32_t)luaL_checkint(lua, 1) << 16 | 0x330e;
    return 0;
}

static int os_clock(lua_State *lua)
{
    const struct sandbox *sandbox = sandbox_of(lua);
    const lua_Number units = (lua_Number)sandbox->reported_units +
                             (lua_Number)sandbox->ticks / SANDBOX_UNIT_TICKS;
    lua_pushnumber(lua, units * UNIT_SECONDS);
    return 1;
}

void sandbox_open_math(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"random", math_random}, {"randomseed", math_randomseed}, {NULL, NULL}};
    luaL_register(lua, NULL, functions);
}

void sandbox_open_os(lua_State *lua)
{
    lua_pushcfunction(lua, os_clock);
    lua_setfield(lua, -2, "clock");
}
