/* codecs_json.c - instances of cjson, and their settings. */
#include "node/lua/codecs_json.h"

#include <limits.h>

static const struct json_settings defaults = {{[JSON_SPARSE_RATIO] = 2,
                                               [JSON_SPARSE_SAFE] = 10,
                                               [JSON_ENCODE_DEPTH] = 1000,
                                               [JSON_DECODE_DEPTH] = 1000,
                                               [JSON_PRECISION] = 14,
                                               [JSON_DECODE_INVALID] = 1,
                                               [JSON_KEEP_BUFFER] = 1}};

static const char *const off_on[] = {"off", "on", NULL};
static const char *const off_on_null[] = {"off", "on", "null", NULL};

static const struct range {
    const char *const *words; /* NULL for a numeric setting */
    int min, max;
} ranges[JSON_SETTING_COUNT] = {
    [JSON_SPARSE_CONVERT] = {.words = off_on},
    [JSON_SPARSE_RATIO] = {.min = 0, .max = INT_MAX},
    [JSON_SPARSE_SAFE] = {.min = 0, .max = INT_MAX},
    [JSON_ENCODE_DEPTH] = {.min = 1, .max = INT_MAX},
    [JSON_DECODE_DEPTH] = {.min = 1, .max = INT_MAX},
    [JSON_PRECISION] = {.min = 1, .max = 14},
    [JSON_ENCODE_INVALID] = {.words = off_on_null},
    [JSON_DECODE_INVALID] = {.words = off_on},
    [JSON_KEEP_BUFFER] = {.words = off_on},
};

/* The functions that get and set the settings. */
static const struct setter {
    const char *name;
    int first, count;
} setters[] = {
    {"encode_sparse_array", JSON_SPARSE_CONVERT, 3},
    {"encode_max_depth", JSON_ENCODE_DEPTH, 1},
    {"decode_max_depth", JSON_DECODE_DEPTH, 1},
    {"encode_number_precision", JSON_PRECISION, 1},
    {"encode_invalid_numbers", JSON_ENCODE_INVALID, 1},
    {"decode_invalid_numbers", JSON_DECODE_INVALID, 1},
    {"encode_keep_buffer", JSON_KEEP_BUFFER, 1},
};
#define SETTER_COUNT ((int)(sizeof setters / sizeof setters[0]))

static void push_setting(lua_State *lua, int setting, int value)
{
    if (ranges[setting].words == NULL) {
        lua_pushinteger(lua, value);
    } else if (value <= 1) {
        lua_pushboolean(lua, value);
    } else {
        lua_pushstring(lua, ranges[setting].words[value]);
    }
}

static int read_setting(lua_State *lua, int index, const struct range *range)
{
    if (range->words != NULL) {
        return lua_isboolean(lua, index) ? lua_toboolean(lua, index)
                                         : luaL_checkoption(lua, index, NULL, range->words);
    }
    const int value = luaL_checkint(lua, index);
    if (value >= range->min && value <= range->max) return value;
    return luaL_argerror(
        lua, 1, lua_pushfstring(lua, "expected integer between %d and %d", range->min, range->max));
}

static int json_set(lua_State *lua)
{
    int *settings = codecs_json_settings(lua);
    const struct setter *setter = &setters[lua_tointeger(lua, lua_upvalueindex(2))];
    luaL_argcheck(lua, lua_gettop(lua) <= setter->count, setter->count + 1,
                  "found too many arguments");
    lua_settop(lua, setter->count);
    for (int i = 0; i < setter->count; i++) {
        const int setting = setter->first + i;
        if (!lua_isnil(lua, i + 1)) settings[setting] = read_setting(lua, i + 1, &ranges[setting]);
        push_setting(lua, setting, settings[setting]);
    }
    return setter->count;
}

/* The registry key of the `cjson` settings, which luaL_ref() never returns. An address as a key would make the order of
 * garbage collection, and so the points at which a script pauses, differ from one process to the next. */
#define SETTINGS_KEY (-1)

/* Pushes the settings of a new instance, then its table, and returns the table. */
static int json_new(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"encode", codecs_json_encode}, {"decode", codecs_json_decode}, {"new", json_new}};
    sandbox_work(lua, 16);
    *(struct json_settings *)lua_newuserdata(lua, sizeof defaults) = defaults;
    lua_newtable(lua);
    for (uint64_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        lua_pushvalue(lua, -2);
        lua_pushcclosure(lua, functions[i].func, 1);
        lua_setfield(lua, -2, functions[i].name);
    }
    for (int i = 0; i < SETTER_COUNT; i++) {
        lua_pushvalue(lua, -2);
        lua_pushinteger(lua, i);
        lua_pushcclosure(lua, json_set, 2);
        lua_setfield(lua, -2, setters[i].name);
    }
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
    lua_pushliteral(lua, "cjson");
    lua_setfield(lua, -2, "_NAME");
    lua_pushliteral(lua, "2.1.0"); /* the emulated version */
    lua_setfield(lua, -2, "_VERSION");
    return 1;
}

void codecs_json_open(lua_State *lua)
{
    (void)json_new(lua); /* Pushes two values. */
    lua_insert(lua, -2);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SETTINGS_KEY);
}

void codecs_reset(lua_State *lua)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SETTINGS_KEY);
    *(struct json_settings *)lua_touserdata(lua, -1) = defaults;
    lua_pop(lua, 1);
}
