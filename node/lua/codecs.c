/* codecs.c - see codecs.h. Also contains the guard around `bit`. */
#include "node/lua/codecs.h"

#include "node/lua/codecs_inner.h"

int luaopen_bit(lua_State *lua);

/* ---- buffers --------------------------------------------------------------------------------- */

void codecs_room_init(struct codecs_room *room, lua_State *lua)
{
    lua_pushnil(lua);
    room->lua = lua;
    room->slot = lua_gettop(lua);
    room->data = room->first;
    room->size = 0;
    room->capacity = sizeof room->first;
}

uint8_t *codecs_room_extend(struct codecs_room *room, uint64_t more)
{
    if (more > room->capacity - room->size) {
        const uint64_t capacity = room->size + more + room->size / 2 + sizeof room->first;
        luaL_checkstack(room->lua, 1, "no room for a buffer");
        uint8_t *data = lua_newuserdata(room->lua, capacity);
        memcpy(data, room->data, room->size);
        lua_replace(room->lua, room->slot);
        room->data = data;
        room->capacity = capacity;
    }
    room->size += more;
    return room->data + room->size - more;
}

void codecs_room_append(struct codecs_room *room, const void *data, uint64_t size)
{
    memcpy(codecs_room_extend(room, size), data, size);
    if (size >= CODECS_BYTES_PER_UNIT) sandbox_work(room->lua, size / CODECS_BYTES_PER_UNIT);
}

void codecs_room_push(const struct codecs_room *room)
{
    sandbox_work(room->lua, 1 + room->size / CODECS_BYTES_PER_UNIT);
    lua_pushlstring(room->lua, (const char *)room->data, room->size);
}

/* ---- bit ------------------------------------------------------------------------------------------------ */

/* Calls the function that it guards within its own frame, so that errors have its name. Strings become numbers
 * before that, one by one: they may be long. */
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

/* The library negates a count of digits, and then trusts it: the least integer stays negative (CVE-2024-31449). */
static int guard_tohex(lua_State *lua)
{
    if (lua_type(lua, 2) == LUA_TSTRING) sandbox_work(lua, 1 + lua_objlen(lua, 2) / 16);
    /* As it makes 32 bits of a number. */
    const double shifted = lua_tonumber(lua, 2) + 0x1.8p52;
    if (get_u32((const uint8_t *)&shifted) == UINT32_C(1) << 31) {
        lua_pushinteger(lua, -8);
        lua_replace(lua, 2);
    }
    return guard_bit(lua);
}

static void open_bit(lua_State *lua)
{
    /* Unless it finds its table among the loaded modules, it assigns a global. */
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
