/* codecs_struct.c - struct: packs and unpacks binary data by a format string, as Redis does on 64-bit CPUs.
 *
 *   > <       big and little endian from here on      ![n]      align to at most n bytes, or 8
 *   b h l     signed, of 1, 2 and 8 bytes             B H L T   unsigned
 *   i[n] I[n] of n bytes, or 4                        f d       float, double
 *   c[n]      n bytes, or 1; with 0 the whole string, or as many as the number before says
 *   s         a string and a zero                     x         a zero; a blank is nothing */
#include "node/lua/codecs_inner.h"

#include <limits.h>
#include <math.h>

#define INTEGER_SIZE_MAX 32
#define ALIGNMENT_DEFAULT 8

enum kind { KIND_CONTROL, KIND_SIGNED, KIND_UNSIGNED, KIND_REAL, KIND_BYTES, KIND_TEXT, KIND_ZERO };

struct format {
    lua_State *lua;
    const char *rest;
    bool is_big_endian;
    uint64_t alignment;
    uint32_t steps;
};

struct field {
    char letter;
    enum kind kind;
    uint64_t size;
    uint64_t padding; /* before it */
};

/* ---- formats -------------------------------------------------------------------------------------------- */

static struct format format_of(lua_State *lua)
{
    sandbox_work(lua, 2);
    return (struct format){.lua = lua, .rest = luaL_checkstring(lua, 1), .alignment = 1};
}

static uint64_t take_count(struct format *format, uint64_t otherwise)
{
    if (!is_digit(*format->rest)) return otherwise;
    uint64_t count = 0;
    while (is_digit(*format->rest)) {
        count = 10 * count + (uint64_t)(*format->rest++ - '0');
        if (count > INT_MAX) (void)luaL_error(format->lua, "integral size overflow");
        codecs_step(format->lua, &format->steps);
    }
    return count;
}

static uint64_t take_integer_size(struct format *format)
{
    const uint64_t size = take_count(format, 4);
    if (size > INTEGER_SIZE_MAX) {
        (void)luaL_error(format->lua, "integral size %d is larger than limit of %d", (int)size,
                         INTEGER_SIZE_MAX);
    }
    return size;
}

static struct field field_of(struct format *format, char letter)
{
    switch (letter) {
    case 'b': return (struct field){.kind = KIND_SIGNED, .size = 1};
    case 'h': return (struct field){.kind = KIND_SIGNED, .size = 2};
    case 'l': return (struct field){.kind = KIND_SIGNED, .size = 8};
    case 'i': return (struct field){.kind = KIND_SIGNED, .size = take_integer_size(format)};
    case 'B': return (struct field){.kind = KIND_UNSIGNED, .size = 1};
    case 'H': return (struct field){.kind = KIND_UNSIGNED, .size = 2};
    case 'L':
    case 'T': return (struct field){.kind = KIND_UNSIGNED, .size = 8};
    case 'I': return (struct field){.kind = KIND_UNSIGNED, .size = take_integer_size(format)};
    case 'f': return (struct field){.kind = KIND_REAL, .size = sizeof(float)};
    case 'd': return (struct field){.kind = KIND_REAL, .size = sizeof(double)};
    case 'c': return (struct field){.kind = KIND_BYTES, .size = take_count(format, 1)};
    case 's': return (struct field){.kind = KIND_TEXT};
    case 'x': return (struct field){.kind = KIND_ZERO, .size = 1};
    default: return (struct field){.kind = KIND_CONTROL};
    }
}

/* The next field, if the one before ends at @offset. False: there is none. */
static bool take_field(struct format *format, uint64_t offset, struct field *field)
{
    if (*format->rest == 0) return false;
    codecs_step(format->lua, &format->steps);
    const char letter = *format->rest++;
    *field = field_of(format, letter);
    field->letter = letter;
    if (field->size > 0 && field->kind != KIND_BYTES) {
        const uint64_t unit = field->size < format->alignment ? field->size : format->alignment;
        field->padding = (unit - (offset & (unit - 1))) & (unit - 1);
    }
    return true;
}

static void obey(struct format *format, char letter)
{
    lua_State *lua = format->lua;
    if (letter == '>' || letter == '<') {
        format->is_big_endian = letter == '>';
    } else if (letter == '!') {
        const uint64_t alignment = take_count(format, ALIGNMENT_DEFAULT);
        if (alignment == 0 || (alignment & (alignment - 1)) != 0) {
            (void)luaL_error(lua, "alignment %d is not a power of 2", (int)alignment);
        }
        format->alignment = alignment;
    } else if (letter != ' ') {
        (void)luaL_argerror(lua, 1, lua_pushfstring(lua, "invalid format option '%c'", letter));
    }
}

static int struct_size(lua_State *lua)
{
    struct format format = format_of(lua);
    uint64_t size = 0;
    for (struct field field; take_field(&format, size, &field);
         size += field.padding + field.size) {
        luaL_argcheck(lua, field.kind != KIND_TEXT, 1, "option 's' has no fixed size");
        luaL_argcheck(lua, field.kind != KIND_BYTES || field.size > 0, 1,
                      "option 'c0' has no fixed size");
        /* Here Redis passes over letters and digits that it does not know. */
        const int small = field.letter | 0x20;
        if (!is_digit(field.letter) && (small < 'a' || small > 'z')) obey(&format, field.letter);
    }
    lua_pushnumber(lua, (lua_Number)size);
    return 1;
}

/* ---- packing -------------------------------------------------------------------------------------------- */

/* Of a number that no integer holds, those that Redis has on x86-64. */
static uint64_t integer_bits(lua_Number number)
{
    if (isnan(number) || number < -0x1p63) return UINT64_C(1) << 63;
    if (number < 0) return (uint64_t)(int64_t)number;
    return number < 0x1p64 ? (uint64_t)number : 0;
}

static void put_number(struct codecs_room *out, const struct format *format,
                       const struct field *field, int index)
{
    if (lua_type(format->lua, index) == LUA_TSTRING) {
        sandbox_work(format->lua, lua_objlen(format->lua, index) / 16);
    }
    const lua_Number number = luaL_checknumber(format->lua, index);
    uint64_t bits = integer_bits(number);
    if (field->letter == 'd') bits = get_u64((const uint8_t *)&number);
    if (field->letter == 'f') {
        const float single = (float)number;
        bits = get_u32((const uint8_t *)&single);
    }
    uint8_t *at = codecs_room_extend(out, field->size);
    for (uint64_t i = 0; i < field->size; i++, bits >>= 8) {
        at[format->is_big_endian ? field->size - 1 - i : i] = (uint8_t)bits;
    }
}

static void put_string(struct codecs_room *out, const struct field *field, int index)
{
    size_t size = 0;
    const char *bytes = luaL_checklstring(out->lua, index, &size);
    /* Redis names the argument behind it. */
    luaL_argcheck(out->lua, size >= field->size, index + 1, "string too short");
    codecs_room_append(out, bytes, field->size > 0 ? field->size : size);
    if (field->kind == KIND_TEXT) *codecs_room_extend(out, 1) = 0;
}

static int struct_pack(lua_State *lua)
{
    struct format format = format_of(lua);
    struct codecs_room out;
    lua_pushnil(lua); /* is what the first argument that is missing finds */
    codecs_room_init(&out, lua);
    int index = 2;
    for (struct field field; take_field(&format, out.size, &field);) {
        memset(codecs_room_extend(&out, field.padding), 0, field.padding);
        switch (field.kind) {
        case KIND_CONTROL: obey(&format, field.letter); break;
        case KIND_ZERO: *codecs_room_extend(&out, 1) = 0; break;
        case KIND_BYTES:
        case KIND_TEXT: put_string(&out, &field, index++); break;
        default: put_number(&out, &format, &field, index++);
        }
    }
    codecs_room_push(&out);
    return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------------------ */

/* Of an integer of more than 8 bytes the lowest 8 count. */
static lua_Number number_at(const uint8_t *at, const struct format *format,
                            const struct field *field)
{
    uint64_t bits = 0;
    for (uint64_t i = 0; i < field->size; i++) {
        bits = bits << 8 | at[format->is_big_endian ? i : field->size - 1 - i];
    }
    if (field->kind == KIND_UNSIGNED) return (lua_Number)bits;
    if (field->kind == KIND_SIGNED) {
        const bool is_short = field->size > 0 && field->size < 8;
        const uint64_t sign = is_short ? UINT64_C(1) << (8 * field->size - 1) : 0;
        return (lua_Number)(int64_t)((bits ^ sign) - sign);
    }
    float single = 0;
    double number = 0;
    put_u32((uint8_t *)&single, (uint32_t)bits);
    put_u64((uint8_t *)&number, bits);
    return field->letter == 'f' ? single : number;
}

/* Pops the result before, which is the size of the field. */
static uint64_t take_size(lua_State *lua, bool has_result, uint64_t max)
{
    if (!has_result || !lua_isnumber(lua, -1)) {
        (void)luaL_error(lua, "format 'c0' needs a previous size");
    }
    const lua_Number size = lua_tonumber(lua, -1);
    lua_pop(lua, 1);
    luaL_argcheck(lua, size > -1 && size < (lua_Number)max + 1, 2, "data string too short");
    return size < 0 ? 0 : (uint64_t)size;
}

/* Returns how many bytes of @rest it took. */
static uint64_t push_string(lua_State *lua, const struct field *field, struct slice rest,
                            bool has_result)
{
    uint64_t size = field->size;
    if (field->kind == KIND_TEXT) {
        size = strnlen((const char *)rest.data, rest.size);
        if (size == rest.size) (void)luaL_error(lua, "unfinished string in data");
    } else if (size == 0) {
        size = take_size(lua, has_result, rest.size);
    }
    if (size >= CODECS_BYTES_PER_UNIT) sandbox_work(lua, size / CODECS_BYTES_PER_UNIT);
    lua_pushlstring(lua, (const char *)rest.data, size);
    return size + (field->kind == KIND_TEXT);
}

static int struct_unpack(lua_State *lua)
{
    struct format format = format_of(lua);
    size_t size = 0;
    const uint8_t *bytes = (const uint8_t *)luaL_checklstring(lua, 2, &size);
    const lua_Integer first = luaL_optinteger(lua, 3, 1);
    luaL_argcheck(lua, first != 0, 3, "offset must be 1 or greater");
    const int base = lua_gettop(lua);
    /* What is negative lies behind the end. */
    uint64_t offset = (uint64_t)first - 1;
    for (struct field field; take_field(&format, offset, &field);) {
        luaL_argcheck(lua, offset <= size && field.padding + field.size <= size - offset, 2,
                      "data string too short");
        luaL_checkstack(lua, 2, "too many results");
        offset += field.padding;
        if (field.kind == KIND_CONTROL) {
            obey(&format, field.letter);
        } else if (field.kind == KIND_BYTES || field.kind == KIND_TEXT) {
            const struct slice rest = slice_of(bytes + offset, size - offset);
            field.size = push_string(lua, &field, rest, lua_gettop(lua) > base);
        } else if (field.kind != KIND_ZERO) {
            lua_pushnumber(lua, number_at(bytes + offset, &format, &field));
        }
        offset += field.size;
    }
    lua_pushinteger(lua, (lua_Integer)(offset + 1));
    return lua_gettop(lua) - base;
}

void codecs_struct_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {NULL, NULL}};
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
}
