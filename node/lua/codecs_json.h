/* codecs_json.h - cjson: JSON (RFC 8259), compatible with lua-cjson 2.1.0, including its error messages.
 *
 * lua-cjson itself is not usable here: its calls cannot be interrupted, and it allocates outside the sandbox. */
#ifndef KV_LUA_CODECS_JSON_H
#define KV_LUA_CODECS_JSON_H

#include "node/lua/codecs_inner.h"

enum json_setting {
    JSON_SPARSE_CONVERT,
    JSON_SPARSE_RATIO,
    JSON_SPARSE_SAFE,
    JSON_ENCODE_DEPTH,
    JSON_DECODE_DEPTH,
    JSON_PRECISION,
    JSON_ENCODE_INVALID, /* NaN and infinity: 0 rejects them, 1 writes them, 2 writes null. */
    JSON_DECODE_INVALID,
    JSON_KEEP_BUFFER, /* has no effect */
    JSON_SETTING_COUNT,
};

struct json_settings {
    int values[JSON_SETTING_COUNT];
};

/* The first upvalue of each function holds the settings of its cjson instance. */
static inline int *codecs_json_settings(lua_State *lua)
{
    return ((struct json_settings *)lua_touserdata(lua, lua_upvalueindex(1)))->values;
}

int codecs_json_encode(lua_State *lua);
int codecs_json_decode(lua_State *lua);

#endif
