/* codecs_msgpack.c - cmsgpack: MessagePack (https://github.com/msgpack/msgpack/blob/master/spec.md) as in Redis.
 *
 * The types bin and ext are not supported. A table with the keys 1 to n, or none, is an array. */
#include "node/lua/codecs_inner.h"

#include <float.h>
#include <limits.h>
#include <math.h>

#define PACK_DEPTH_MAX 16u /* A table nested more deeply is packed as nil. */

/* The first byte of a value. In a run of sized tags, each tag doubles the size of the previous one. */
enum tag {
    TAG_SMALL_MAP = 0x80,
    TAG_SMALL_ARRAY = 0x90,
    TAG_SMALL_STRING = 0xA0,
    TAG_NIL = 0xC0,
    TAG_FALSE = 0xC2,
    TAG_TRUE = 0xC3,
    TAG_FLOAT = 0xCA,
    TAG_DOUBLE = 0xCB,
    TAG_UINT_8 = 0xCC,
    TAG_INT_8 = 0xD0,
    TAG_INT_64 = 0xD3,
    TAG_STRING_8 = 0xD9,
    TAG_ARRAY_16 = 0xDC,
    TAG_MAP_16 = 0xDE,
    TAG_SMALL_NEGATIVE = 0xE0,
};

/* A table on the stack whose elements are being packed or unpacked. */
struct level {
    bool is_map;
    /* The GC has removed entries from a weak table since they were counted. */
    bool is_exhausted;
    uint64_t count; /* Elements; a map has two per pair. */
    uint64_t done;
};

/* ---- packing -------------------------------------------------------------------------------------------- */

/* Writes @tag, then the lowest @size bytes of @value in big-endian order. */
static void put_tag(struct codecs_buffer *out, uint32_t tag, uint64_t value, uint32_t size)
{
    uint8_t *at = codecs_buffer_extend(out, 1 + size);
    at[0] = (uint8_t)tag;
    for (uint32_t i = size; i > 0; i--, value >>= 8) at[i] = (uint8_t)value;
}

/* Writes @value in the fewest bytes, at least @size, that can hold @span. @tag is the tag for @size bytes. */
static void put_shortest(struct codecs_buffer *out, uint32_t tag, uint32_t size, uint64_t value,
                         uint64_t span)
{
    for (; size < 8 && span >> (8 * size) != 0; size *= 2) tag++;
    put_tag(out, tag, value, size);
}

static void put_number(struct codecs_buffer *out, double number)
{
    if (number >= -0x1p63 && number < 0x1p63 && (double)(int64_t)number == number) {
        const int64_t value = (int64_t)number;
        const uint64_t bits = (uint64_t)value;
        if (value >= -32 && value < 128) {
            put_tag(out, (uint8_t)bits, 0, 0);
        } else if (value > 0) {
            put_shortest(out, TAG_UINT_8, 1, bits, bits);
        } else {
            put_shortest(out, TAG_INT_8, 1, bits, ~bits << 1);
        }
    } else if (isinf(number) || (fabs(number) <= FLT_MAX && (double)(float)number == number)) {
        const float single = (float)number;
        put_tag(out, TAG_FLOAT, get_u32((const uint8_t *)&single), sizeof single);
    } else {
        put_tag(out, TAG_DOUBLE, get_u64((const uint8_t *)&number), sizeof number);
    }
}

/* Packs the top value. An unsupported type is packed as nil. */
static void put_scalar(struct codecs_buffer *out, lua_State *lua, int type)
{
    if (type == LUA_TSTRING) {
        size_t size = 0;
        const char *bytes = lua_tolstring(lua, -1, &size);
        if (size > UINT32_MAX) (void)luaL_error(lua, "MessagePack strings must be below 4 GiB.");
        if (size < 32) {
            put_tag(out, TAG_SMALL_STRING + (uint32_t)size, 0, 0);
        } else {
            put_shortest(out, TAG_STRING_8, 1, size, size);
        }
        codecs_buffer_append(out, bytes, size);
    } else if (type == LUA_TNUMBER) {
        put_number(out, lua_tonumber(lua, -1));
    } else if (type == LUA_TBOOLEAN) {
        put_tag(out, lua_toboolean(lua, -1) ? TAG_TRUE : TAG_FALSE, 0, 0);
    } else {
        put_tag(out, TAG_NIL, 0, 0);
    }
}

/* Writes the header of the top table. For a map, also pushes nil as the first iteration key. */
static struct level put_table_header(struct codecs_buffer *out, lua_State *lua, uint32_t *steps)
{
    uint64_t count = 0;
    lua_Number highest = 0;
    bool is_map = false;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), count++) {
        const lua_Number key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        is_map = is_map || key < 1 || key > INT_MAX || (lua_Number)(int)key != key;
        if (key > highest) highest = key;
        codecs_step(lua, steps);
    }
    is_map = is_map || highest != (lua_Number)count;
    if (count < 16) {
        put_tag(out, (is_map ? TAG_SMALL_MAP : TAG_SMALL_ARRAY) + (uint32_t)count, 0, 0);
    } else {
        put_shortest(out, is_map ? TAG_MAP_16 : TAG_ARRAY_16, 2, count, count);
    }
    if (is_map) lua_pushnil(lua);
    return (struct level){.is_map = is_map, .count = is_map ? 2 * count : count};
}

/* Pushes the next element of @level. The value of a pair stays below a copy of its key. */
static void push_element(lua_State *lua, struct level *level)
{
    const uint64_t at = level->done++;
    if (!level->is_map) {
        lua_rawgeti(lua, -1, (int)at + 1);
    } else if (at % 2 == 0) {
        if (level->is_exhausted) lua_pop(lua, 1);
        if (level->is_exhausted || !lua_next(lua, -2)) {
            level->is_exhausted = true;
            lua_pushnil(lua);
            lua_pushnil(lua);
        }
        lua_pushvalue(lua, -2);
    }
}

/* Packs and pops the top value. */
static void put_value(struct codecs_buffer *out, lua_State *lua, uint32_t *steps)
{
    struct level levels[PACK_DEPTH_MAX];
    uint32_t depth = 0;
    do {
        const int type = lua_type(lua, -1);
        if (type == LUA_TTABLE && depth < PACK_DEPTH_MAX) {
            luaL_checkstack(lua, 5, "too many nested tables");
            levels[depth++] = put_table_header(out, lua, steps);
        } else {
            put_scalar(out, lua, type);
            lua_pop(lua, 1);
        }
        codecs_step(lua, steps);
        for (; depth > 0 && levels[depth - 1].done == levels[depth - 1].count; depth--) {
            lua_pop(lua, levels[depth - 1].is_map ? 2 : 1);
        }
        if (depth > 0) push_element(lua, &levels[depth - 1]);
    } while (depth > 0);
}

static int msgpack_pack(lua_State *lua)
{
    const int count = lua_gettop(lua);
    if (count == 0) return luaL_argerror(lua, 0, "MessagePack pack needs input.");
    if (!lua_checkstack(lua, count)) {
        return luaL_argerror(lua, 0, "Too many arguments for MessagePack pack.");
    }
    struct codecs_buffer out;
    uint32_t steps = 0;
    codecs_buffer_init(&out, lua);
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(lua, i);
        put_value(&out, lua, &steps);
    }
    sandbox_work(lua, steps % CODECS_STEPS_PER_CHARGE / 2);
    codecs_buffer_push(&out);
    return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------------------ */

struct input {
    lua_State *lua;
    struct slice rest;
    struct codecs_buffer levels;
    uint32_t steps;
};

static const uint8_t *read_bytes(struct input *in, uint64_t size)
{
    if (size > in->rest.size) (void)luaL_error(in->lua, "Missing bytes in input.");
    const uint8_t *bytes = in->rest.data;
    in->rest = slice_of(bytes + size, in->rest.size - size);
    return bytes;
}

static uint64_t read_unsigned(struct input *in, uint32_t size)
{
    const uint8_t *bytes = read_bytes(in, size);
    uint64_t value = 0;
    for (uint32_t i = 0; i < size; i++) value = value << 8 | bytes[i];
    return value;
}

/* @tag is from TAG_FLOAT to TAG_INT_64. As in Redis, an unsigned number of 2^63 or more becomes negative. */
static lua_Number read_number(struct input *in, uint32_t tag)
{
    if (tag == TAG_FLOAT) {
        float single = 0;
        put_u32((uint8_t *)&single, (uint32_t)read_unsigned(in, sizeof single));
        return single;
    }
    if (tag == TAG_DOUBLE) {
        double number = 0;
        put_u64((uint8_t *)&number, read_unsigned(in, sizeof number));
        return number;
    }
    const uint32_t size = 1u << ((tag - TAG_UINT_8) % 4);
    const uint64_t sign = tag >= TAG_INT_8 ? UINT64_C(1) << (8 * size - 1) : 0;
    return (lua_Number)(int64_t)((read_unsigned(in, size) ^ sign) - sign);
}

static void read_string(struct input *in, uint64_t size)
{
    const uint8_t *bytes = read_bytes(in, size);
    if (size >= CODECS_BYTES_PER_UNIT) sandbox_work(in->lua, size / CODECS_BYTES_PER_UNIT);
    lua_pushlstring(in->lua, (const char *)bytes, size);
}

/* @count is untrusted input, so no memory is reserved for the elements. */
static void open_table(struct input *in, bool is_map, uint64_t count)
{
    const struct level level = {.is_map = is_map, .count = is_map ? 2 * count : count};
    codecs_buffer_append(&in->levels, &level, sizeof level);
    lua_newtable(in->lua);
}

/* Pushes a value, or opens a table. */
static void read_item(struct input *in)
{
    lua_State *lua = in->lua;
    const uint32_t tag = *read_bytes(in, 1);
    luaL_checkstack(lua, 2,
                    "too many return values at once; use unpack_one or unpack_limit instead.");
    if (tag < TAG_SMALL_MAP || tag >= TAG_SMALL_NEGATIVE) {
        lua_pushinteger(lua, (int8_t)tag);
    } else if (tag < TAG_SMALL_STRING) {
        open_table(in, tag < TAG_SMALL_ARRAY, tag % 16);
    } else if (tag < TAG_NIL) {
        read_string(in, tag % 32);
    } else if (tag == TAG_NIL) {
        lua_pushnil(lua);
    } else if (tag == TAG_FALSE || tag == TAG_TRUE) {
        lua_pushboolean(lua, tag == TAG_TRUE);
    } else if (tag >= TAG_FLOAT && tag <= TAG_INT_64) {
        lua_pushnumber(lua, read_number(in, tag));
    } else if (tag >= TAG_ARRAY_16) {
        open_table(in, tag >= TAG_MAP_16, read_unsigned(in, 2u << (tag % 2)));
    } else if (tag >= TAG_STRING_8) {
        read_string(in, read_unsigned(in, 1u << (tag - TAG_STRING_8)));
    } else {
        (void)luaL_error(lua, "Bad data format in input.");
    }
}

/* Moves the top value into the table of @level. A map key stays on the stack until its value is read. */
static void store(lua_State *lua, struct level *level)
{
    level->done++;
    if (!level->is_map) {
        lua_rawseti(lua, -2, (int)level->done);
    } else if (level->done % 2 == 0) {
        lua_rawset(lua, -3);
    }
}

static void read_value(struct input *in)
{
    struct codecs_buffer *levels = &in->levels;
    do {
        const uint64_t open_size = levels->size;
        read_item(in);
        codecs_step(in->lua, &in->steps);
        bool is_complete = levels->size == open_size;
        for (; levels->size > 0; levels->size -= sizeof(struct level), is_complete = true) {
            struct level *level = (struct level *)(levels->data + levels->size) - 1;
            if (is_complete) store(in->lua, level);
            if (level->done < level->count) break;
        }
    } while (levels->size > 0);
}

/* Returns all values if @limit and @offset are 0. Otherwise returns the next offset, or -1, followed by the values. */
static int unpack_from(lua_State *lua, lua_Integer limit, lua_Integer offset)
{
    size_t size = 0;
    const char *bytes = luaL_checklstring(lua, 1, &size);
    if (offset < 0 || limit < 0) {
        /* Redis also prints the size in place of the limit. */
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.",
                          (int)offset, (int)size);
    }
    if ((uint64_t)offset > size) {
        return luaL_error(lua, "Start offset %d greater than input length %d.", (int)offset,
                          (int)size);
    }
    const bool is_all = limit == 0 && offset == 0;
    struct input in;
    in.lua = lua;
    in.rest = slice_of(bytes + offset, size - (uint64_t)offset);
    in.steps = 0;
    lua_settop(lua, 1);
    codecs_buffer_init(&in.levels, lua);
    int count = 0;
    for (; in.rest.size > 0 && (is_all || count < limit); count++) read_value(&in);
    sandbox_work(lua, 1 + in.steps % CODECS_STEPS_PER_CHARGE / 2);
    if (is_all) return count;
    lua_pushinteger(lua, in.rest.size == 0 ? -1 : (lua_Integer)(size - in.rest.size));
    lua_replace(lua, in.levels.slot);
    return count + 1;
}

static int msgpack_unpack(lua_State *lua)
{
    return unpack_from(lua, 0, 0);
}

static int msgpack_unpack_one(lua_State *lua)
{
    return unpack_from(lua, 1, luaL_optinteger(lua, 2, 0));
}

static int msgpack_unpack_limit(lua_State *lua)
{
    const lua_Integer limit = luaL_checkinteger(lua, 2);
    return unpack_from(lua, limit, luaL_optinteger(lua, 3, 0));
}

void codecs_msgpack_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pack", msgpack_pack},
                                         {"unpack", msgpack_unpack},
                                         {"unpack_one", msgpack_unpack_one},
                                         {"unpack_limit", msgpack_unpack_limit},
                                         {NULL, NULL}};
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
    lua_pushliteral(lua, "cmsgpack");
    lua_setfield(lua, -2, "_NAME");
    lua_pushliteral(lua, "lua-cmsgpack 0.4.0"); /* the emulated version */
    lua_setfield(lua, -2, "_VERSION");
}
