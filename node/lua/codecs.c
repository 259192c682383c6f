/* codecs.c - see codecs.h. Also contains the guard around `bit`. */
#include "node/lua/codecs.h"

#include "node/lua/codecs_inner.h"

int luaopen_bit(lua_State *lua);

/* ---- buffers --------------------------------------------------------------------------------- */

void codecs_buffer_init(struct codecs_buffer *buffer, lua_State *lua)
{
    lua_pushnil(lua);
    buffer->lua = lua;
    buffer->slot = lua_gettop(lua);
    buffer->data = buffer->first;
    buffer->size = 0;
    buffer->capacity = sizeof buffer->first;
}

uint8_t *codecs_buffer_extend(struct codecs_buffer *buffer, uint64_t more)
{
    if (more > buffer->capacity - buffer->size) {
        const uint64_t capacity = buffer->size + more + buffer->size / 2 + sizeof buffer->first;
        luaL_checkstack(buffer->lua, 1, "cannot allocate a buffer");
        uint8_t *data = lua_newuserdata(buffer->lua, capacity);
        memcpy(data, buffer->data, buffer->size);
        lua_replace(buffer->lua, buffer->slot);
        buffer->data = data;
        buffer->capacity = capacity;
    }
    buffer->size += more;
    return buffer->data + buffer->size - more;
}

void codecs_buffer_append(struct codecs_buffer *buffer, const void *data, uint64_t size)
{
    memcpy(codecs_buffer_extend(buffer, size), data, size);
    if (size >= CODECS_BYTES_PER_UNIT) sandbox_work(buffer->lua, size / CODECS_BYTES_PER_UNIT);
}

void codecs_buffer_push(const struct codecs_buffer *buffer)
{
    sandbox_work(buffer->lua, 1 + buffer->size / CODECS_BYTES_PER_UNIT);
    lua_pushlstring(buffer->lua, (const char *)buffer->data, buffer->size);
}

/* ---- bit ------------------------------------------------------------------------------------------------ */

/* Calls the wrapped function in this frame, so that errors carry its name. String arguments may be long, so they are
 * first converted to numbers one by one, and the work is counted. */
static int guard_bit(lua_State *lua)
{
    const int count = lua_gettop(lua);
    for (int i = 1; i <= count; i++) {
        if (lua_type(lua, i) != LUA_TSTRING) continue;
        sandbox_work(lua, 1 + lua_objlen(lua, i) / 16);
        if (!lua_isnumber(lua, i)) continue;
        lua_pushnumber(lua, lua_tonumber(lua, i));
        lua_replace(lua, i);
    }
    if (count >= (int)CODECS_STEPS_PER_CHARGE) sandbox_work(lua, (uint64_t)count / 8);
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

/* bit.tohex() negates a negative digit count and then trusts it, but INT32_MIN stays negative (CVE-2024-31449). */
static int guard_tohex(lua_State *lua)
{
    if (lua_type(lua, 2) == LUA_TSTRING) sandbox_work(lua, 1 + lua_objlen(lua, 2) / 16);
    /* Convert the number to 32 bits as the library does. */
    const double shifted = lua_tonumber(lua, 2) + 0x1.8p52;
    if (get_u32((const uint8_t *)&shifted) == UINT32_C(1) << 31) {
        lua_pushinteger(lua, -8);
        lua_replace(lua, 2);
    }
    return guard_bit(lua);
}

static void open_bit(lua_State *lua)
{
    /* luaopen_bit() assigns a global unless it finds its table among the loaded modules. */
    (void)luaL_findtable(lua, LUA_REGISTRYINDEX, "_LOADED.bit", 0);
    lua_pushcfunction(lua, luaopen_bit);
    lua_call(lua, 0, 0);
    lua_newtable(lua);
    for (lua_pushnil(lua); lua_next(lua, -3);) {
        const char *name = lua_tostring(lua, -2);
        lua_pushcclosure(lua, strcmp(name, "tohex") == 0 ? guard_tohex : guard_bit, 1);
        lua_setfield(lua, -3, name);
    }
    lua_remove(lua, -2);
}

void codecs_open(lua_State *lua)
{
    static const struct {
        const char *name;
        void (*open)(lua_State *lua);
    } libraries[] = {{"bit", open_bit},
                     {"cjson", codecs_json_open},
                     {"cmsgpack", codecs_msgpack_open},
                     {"struct", codecs_struct_open}};
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        libraries[i].open(lua);
        sandbox_seal(lua);
        sandbox_set_global(lua, libraries[i].name);
    }
}
