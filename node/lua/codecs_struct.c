/* codecs_struct.c - struct: packs and unpacks binary data by a format string, as Redis does on 64-bit CPUs.
 *
 *   > <       switch to big or little endian          ![n]      align to at most n bytes (default 8)
 *   b h l     signed, 1, 2 and 8 bytes                B H L T   unsigned
 *   i[n] I[n] integer of n bytes (default 4)          f d       float, double
 *   c[n]      n bytes (default 1); c0 packs the whole string, and unpacks as many bytes as the previous number
 *   s         zero-terminated string                  x         a zero byte; spaces are ignored */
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
    uint64_t padding; /* bytes before the field */
};

/* ---- formats -------------------------------------------------------------------------------------------- */

static struct format format_of(lua_State *lua)
{
    sandbox_work(lua, 2);
    return (struct format){.lua = lua, .rest = luaL_checkstring(lua, 1), .alignment = 1};
}

static uint64_t parse_count(struct format *format, uint64_t fallback)
{
    if (!is_digit(*format->rest)) return fallback;
    uint64_t count = 0;
    while (is_digit(*format->rest)) {
        count = 10 * count + (uint64_t)(*format->rest++ - '0');
        if (count > INT_MAX) (void)luaL_error(format->lua, "integral size overflow");
        codecs_step(format->lua, &format->steps);
    }
    return count;
}

static uint64_t parse_integer_size(struct format *format)
{
    const uint64_t size = parse_count(format, 4);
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
    case 'i': return (struct field){.kind = KIND_SIGNED, .size = parse_integer_size(format)};
    case 'B': return (struct field){.kind = KIND_UNSIGNED, .size = 1};
    case 'H': return (struct field){.kind = KIND_UNSIGNED, .size = 2};
    case 'L':
    case 'T': return (struct field){.kind = KIND_UNSIGNED, .size = 8};
    case 'I': return (struct field){.kind = KIND_UNSIGNED, .size = parse_integer_size(format)};
    case 'f': return (struct field){.kind = KIND_REAL, .size = sizeof(float)};
    case 'd': return (struct field){.kind = KIND_REAL, .size = sizeof(double)};
    case 'c': return (struct field){.kind = KIND_BYTES, .size = parse_count(format, 1)};
    case 's': return (struct field){.kind = KIND_TEXT};
    case 'x': return (struct field){.kind = KIND_ZERO, .size = 1};
    default: return (struct field){.kind = KIND_CONTROL};
    }
}

/* Parses the next field, given that the previous one ends at @offset. Returns false at the end of the format. */
static bool next_field(struct format *format, uint64_t offset, struct field *field)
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

static void apply_control(struct format *format, char letter)
{
    lua_State *lua = format->lua;
    if (letter == '>' || letter == '<') {
        format->is_big_endian = letter == '>';
    } else if (letter == '!') {
        const uint64_t alignment = parse_count(format, ALIGNMENT_DEFAULT);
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
    for (struct field field; next_field(&format, size, &field);
         size += field.padding + field.size) {
        luaL_argcheck(lua, field.kind != KIND_TEXT, 1, "option 's' has no fixed size");
        luaL_argcheck(lua, field.kind != KIND_BYTES || field.size > 0, 1,
                      "option 'c0' has no fixed size");
        /* In struct.size(), Redis skips unknown letters and digits. */
        const int lower = field.letter | 0x20;
        if (!is_digit(field.letter) && (lower < 'a' || lower > 'z'))
            apply_control(&format, field.letter);
    }
    lua_pushnumber(lua, (lua_Number)size);
    return 1;
}

/* ---- packing -------------------------------------------------------------------------------------------- */

/* Converts a number to 64 bits. An out-of-range number gives the same bits as in Redis on x86-64. */
static uint64_t integer_bits(lua_Number number)
{
    if (isnan(number) || number < -0x1p63) return UINT64_C(1) << 63;
    if (number < 0) return (uint64_t)(int64_t)number;
    return number < 0x1p64 ? (uint64_t)number : 0;
}

static void put_number(struct codecs_buffer *out, const struct format *format,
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
    uint8_t *at = codecs_buffer_extend(out, field->size);
    for (uint64_t i = 0; i < field->size; i++, bits >>= 8) {
        at[format->is_big_endian ? field->size - 1 - i : i] = (uint8_t)bits;
    }
}

static void put_string(struct codecs_buffer *out, const struct field *field, int index)
{
    size_t size = 0;
    const char *bytes = luaL_checklstring(out->lua, index, &size);
    /* Redis reports the index of the next argument. */
    luaL_argcheck(out->lua, size >= field->size, index + 1, "string too short");
    codecs_buffer_append(out, bytes, field->size > 0 ? field->size : size);
    if (field->kind == KIND_TEXT) *codecs_buffer_extend(out, 1) = 0;
}

static int struct_pack(lua_State *lua)
{
    struct format format = format_of(lua);
    struct codecs_buffer out;
    lua_pushnil(lua); /* The first missing argument reads this nil. */
    codecs_buffer_init(&out, lua);
    int index = 2;
    for (struct field field; next_field(&format, out.size, &field);) {
        memset(codecs_buffer_extend(&out, field.padding), 0, field.padding);
        switch (field.kind) {
        case KIND_CONTROL: apply_control(&format, field.letter); break;
        case KIND_ZERO: *codecs_buffer_extend(&out, 1) = 0; break;
        case KIND_BYTES:
        case KIND_TEXT: put_string(&out, &field, index++); break;
        default: put_number(&out, &format, &field, index++);
        }
    }
    codecs_buffer_push(&out);
    return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------------------ */

/* An integer wider than 8 bytes is truncated to its lowest 8. */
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

/* Pops the previous result, which is the size of a c0 field. */
static uint64_t pop_size(lua_State *lua, bool has_result, uint64_t max)
{
    if (!has_result || !lua_isnumber(lua, -1)) {
        (void)luaL_error(lua, "format 'c0' needs a previous size");
    }
    const lua_Number size = lua_tonumber(lua, -1);
    lua_pop(lua, 1);
    luaL_argcheck(lua, size > -1 && size < (lua_Number)max + 1, 2, "data string too short");
    return size < 0 ? 0 : (uint64_t)size;
}

/* Returns the number of bytes consumed from @rest. */
static uint64_t push_string(lua_State *lua, const struct field *field, struct slice rest,
                            bool has_result)
{
    uint64_t size = field->size;
    if (field->kind == KIND_TEXT) {
        size = strnlen((const char *)rest.data, rest.size);
        if (size == rest.size) (void)luaL_error(lua, "unfinished string in data");
    } else if (size == 0) {
        size = pop_size(lua, has_result, rest.size);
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
    /* A negative position wraps around to an offset past the end. */
    uint64_t offset = (uint64_t)first - 1;
    for (struct field field; next_field(&format, offset, &field);) {
        luaL_argcheck(lua, offset <= size && field.padding + field.size <= size - offset, 2,
                      "data string too short");
        luaL_checkstack(lua, 2, "too many results");
        offset += field.padding;
        if (field.kind == KIND_CONTROL) {
            apply_control(&format, field.letter);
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
