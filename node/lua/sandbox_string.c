/* String library functions whose running time grows with their arguments. Patterns are in sandbox_pattern.c. */
#include <ctype.h>

#include "node/lua/sandbox_inner.h"

static int string_rep(lua_State *lua)
{
    size_t size;
    const char *data = luaL_checklstring(lua, 1, &size);
    const int count = luaL_checkint(lua, 2);
    const uint64_t total = count > 0 ? (uint64_t)count * size : 0;
    struct sandbox_text text;
    sandbox_text_init(&text, lua);
    sandbox_text_reserve(&text, total);
    if (total > 0) sandbox_text_add(&text, data, size);
    while (text.size < total) {
        const size_t missing = total - text.size;
        sandbox_text_add(&text, text.data, missing < text.size ? missing : text.size);
    }
    sandbox_text_push(&text);
    return 1;
}

enum transform { LOWER, UPPER, REVERSE };

static int transform_bytes(lua_State *lua, enum transform transform)
{
    size_t size;
    const uint8_t *data = (const uint8_t *)luaL_checklstring(lua, 1, &size);
    struct sandbox_text text;
    sandbox_text_init(&text, lua);
    sandbox_text_reserve(&text, size);
    for (size_t at = 0; at < size; at++) {
        text.data[at] = (char)(transform == LOWER   ? tolower(data[at])
                               : transform == UPPER ? toupper(data[at])
                                                    : data[size - 1 - at]);
        if (at % 256 == 255) sandbox_charge(text.sandbox, lua, 128);
    }
    text.size = size;
    sandbox_text_push(&text);
    return 1;
}

static int string_lower(lua_State *lua)
{
    return transform_bytes(lua, LOWER);
}

static int string_upper(lua_State *lua)
{
    return transform_bytes(lua, UPPER);
}

static int string_reverse(lua_State *lua)
{
    return transform_bytes(lua, REVERSE);
}

static int string_byte(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    const int count = sandbox->byte(lua);
    sandbox_charge(sandbox, lua, 2 * (uint64_t)count);
    return count;
}

static int string_format(lua_State *lua)
{
    struct sandbox *sandbox = sandbox_of(lua);
    uint64_t ticks = 0;
    for (int i = lua_gettop(lua); i > 0; i--) {
        ticks += SANDBOX_UNIT_TICKS +
                 (lua_type(lua, i) == LUA_TSTRING ? lua_objlen(lua, i) / 2 : 0);
    }
    sandbox_charge(sandbox, lua, ticks);
    return sandbox->format(lua);
}

void sandbox_open_string(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"byte", string_byte}, {"format", string_format},   {"lower", string_lower},
        {"rep", string_rep},   {"reverse", string_reverse}, {"upper", string_upper},
        {NULL, NULL}};
    sandbox_of(lua)->byte = sandbox_original(lua, "byte");
    sandbox_of(lua)->format = sandbox_original(lua, "format");
    luaL_register(lua, NULL, functions);
    sandbox_open_patterns(lua);
}
