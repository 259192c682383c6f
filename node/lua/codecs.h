/* codecs.h - the Lua libraries cjson, cmsgpack, struct and bit, as Redis provides them to scripts.
 *
 * bit is the system library, wrapped in a guard. The other three count their work, allocate only inside the sandbox,
 * and do not recurse. */
#ifndef KV_LUA_CODECS_H
#define KV_LUA_CODECS_H

#include <lua.h>

/* Installs the libraries as globals of the sandbox (sandbox.h). Call within sandbox_call(). */
void codecs_open(lua_State *lua);
/* Resets the settings that the previous run changed. Call before each run; nearly free if nothing changed. */
void codecs_reset(lua_State *lua);

#endif
