/* codecs.h - the libraries cjson, cmsgpack, struct and bit, as the scripts of Redis have them.
 *
 * bit is the system's, behind a guard. The others count their work, keep all in the box, and do not recurse. */
#ifndef KV_LUA_CODECS_H
#define KV_LUA_CODECS_H

#include <lua.h>

/* Makes them globals of the box (sandbox.h). From within sandbox_call(). */
void codecs_open(lua_State *lua);
/* Before each run: no setting of the run before is left. Next to free when there was none. */
void codecs_reset(lua_State *lua);

#endif
