/* script_reply.c - converts a script's return value or error to a reply. */
#include "node/lua/script_inner.h"

#include <math.h>

#include "storage/base/decimal.h"

#define STEPS_PER_CHARGE 64u
#define CHUNK_SIZE (64u * 1024u)

enum shape { SHAPE_ARRAY, SHAPE_MAP, SHAPE_SET };

/* A table whose elements are being written. The stack holds the table and, for a map or set, also the inner table and
 * the iteration key. */
struct level {
    enum shape shape;
    /* The GC has removed entries from a weak table since they were counted. */
    bool is_exhausted;
    uint64_t count; /* Elements; a map has two per pair. */
    uint64_t written;
};

/* ---- bytes ---------------------------------------------------------------------------------------------- */

void script_reply_reserve(struct script_machine *machine, lua_State *lua, uint64_t size)
{
    if (machine->reply.size + size > machine->host->reply_size_max) {
        machine->end = SCRIPT_TOO_LONG;
        sandbox_stop(lua);
    }
    if (size >= SCRIPT_BYTES_PER_UNIT) sandbox_work(lua, size / SCRIPT_BYTES_PER_UNIT);
}

static struct slice truncate_line(struct slice text)
{
    return slice_of(text.data, text.size < SCRIPT_LINE_SIZE_MAX ? text.size : SCRIPT_LINE_SIZE_MAX);
}

static void put_sanitized(struct buf *out, struct slice text)
{
    if (text.size == 0) return;
    uint8_t *at = buf_extend(out, text.size);
    for (uint64_t i = 0; i < text.size; i++) {
        at[i] = text.data[i] == '\r' || text.data[i] == '\n' ? ' ' : text.data[i];
    }
}

/* Appends @text with CR and LF replaced by spaces, followed by CRLF. */
static void put_rest_of_line(struct script_machine *machine, lua_State *lua, struct slice text)
{
    script_reply_reserve(machine, lua, text.size);
    for (; text.size > CHUNK_SIZE; text.data += CHUNK_SIZE, text.size -= CHUNK_SIZE) {
        put_sanitized(&machine->reply, slice_of(text.data, CHUNK_SIZE));
        sandbox_work(lua, CHUNK_SIZE / SCRIPT_BYTES_PER_UNIT);
    }
    put_sanitized(&machine->reply, text);
    buf_append(&machine->reply, "\r\n", 2);
}

void script_reply_failure(struct script_machine *machine, const struct slice *parts, uint32_t count)
{
    machine->end = SCRIPT_FAILED;
    machine->reply.size = 0;
    buf_u8(&machine->reply, RESP_ERROR);
    for (uint32_t i = 0; i < count; i++) put_sanitized(&machine->reply, truncate_line(parts[i]));
    buf_text(&machine->reply, "\r\n");
}

bool script_reply_error(struct script_machine *machine, const char *text, struct slice detail)
{
    const struct slice parts[] = {slice_text("ERR "), slice_text(text), script_until_nul(detail)};
    script_reply_failure(machine, parts, 3);
    return false;
}

void script_reply_message(lua_State *lua, struct slice *parts)
{
    const bool is_table = lua_istable(lua, -1);
    if (is_table) lua_getfield(lua, -1, "err");
    const struct slice message = script_string(lua, -1);
    parts[0] = slice_text(is_table && message.data != NULL ? "" : "ERR ");
    parts[1] = message.data != NULL ? script_until_nul(message) : slice_text("unknown error");
}

/* ---- tables that encode a single value; the field is on top of the stack -------------------------------- */

static void put_error(struct script_machine *machine, lua_State *lua)
{
    struct slice text = script_until_nul(truncate_line(script_string(lua, -1)));
    while (text.size > 0 &&
           (text.data[text.size - 1] == '\r' || text.data[text.size - 1] == '\n')) {
        text.size--;
    }
    buf_u8(&machine->reply, RESP_ERROR);
    put_rest_of_line(machine, lua, text);
}

static void put_double(struct script_machine *machine, double number)
{
    char text[DECIMAL_TEXT_SIZE];
    const uint32_t size = decimal_text(isnan(number) ? fabs(number) : number, text);
    if (machine->client_protocol == 2) {
        resp_put_bulk(&machine->reply, slice_of(text, size));
        return;
    }
    buf_u8(&machine->reply, RESP_DOUBLE);
    buf_append(&machine->reply, text, size);
    buf_text(&machine->reply, "\r\n");
}

static void put_big_number(struct script_machine *machine, lua_State *lua)
{
    const struct slice digits = script_string(lua, -1);
    if (machine->client_protocol == 2 || digits.size > SCRIPT_LINE_SIZE_MAX) {
        buf_printf(&machine->reply, "$%llu\r\n", (unsigned long long)digits.size);
    } else {
        buf_u8(&machine->reply, RESP_BIG);
    }
    put_rest_of_line(machine, lua, digits);
}

/* Pushes the field @name of the top table if its type is @type. */
static inline bool has_field(lua_State *lua, const char *name, int type)
{
    lua_pushlstring(lua, name, strlen(name));
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) return true;
    lua_pop(lua, 1);
    return false;
}

/* Returns false, and pops the top table, if that table is not a valid verbatim string. */
static bool put_verbatim(struct script_machine *machine, lua_State *lua)
{
    char format[3] = {' ', ' ', ' '};
    const bool has_format = has_field(lua, "format", LUA_TSTRING);
    if (has_format) {
        memcpy(format, lua_tostring(lua, -1), strnlen(lua_tostring(lua, -1), sizeof format));
        lua_pop(lua, 1);
    }
    if (!has_format || !has_field(lua, "string", LUA_TSTRING)) {
        lua_pop(lua, 1);
        return false;
    }
    const struct slice text = script_string(lua, -1);
    struct buf *reply = &machine->reply;
    script_reply_reserve(machine, lua, text.size);
    resp_put_verbatim(reply, text, machine->client_protocol);
    if (machine->client_protocol == 3) {
        memcpy(reply->data + reply->size - text.size - strlen("txt:\r\n"), format, sizeof format);
    }
    lua_pop(lua, 1);
    return true;
}

/* Writes and pops the top table if it encodes a single value. Returns false for a collection. */
static bool put_special_table(struct script_machine *machine, lua_State *lua)
{
    if (has_field(lua, "err", LUA_TSTRING)) {
        put_error(machine, lua);
    } else if (has_field(lua, "ok", LUA_TSTRING)) {
        buf_u8(&machine->reply, RESP_SIMPLE);
        put_rest_of_line(machine, lua, script_until_nul(truncate_line(script_string(lua, -1))));
    } else if (has_field(lua, "double", LUA_TNUMBER)) {
        put_double(machine, lua_tonumber(lua, -1));
    } else if (has_field(lua, "big_number", LUA_TSTRING)) {
        put_big_number(machine, lua);
    } else if (!has_field(lua, "verbatim_string", LUA_TTABLE) || !put_verbatim(machine, lua)) {
        return false;
    }
    lua_pop(lua, 2);
    return true;
}

/* ---- collections ---------------------------------------------------------------------------------------- */

static uint64_t count_pairs(lua_State *lua)
{
    uint64_t count = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) {
        if (++count % STEPS_PER_CHARGE == 0) sandbox_work(lua, STEPS_PER_CHARGE / 4);
    }
    return count;
}

/* Counts array elements up to the first nil. */
static uint64_t count_elements(lua_State *lua)
{
    for (uint64_t count = 0;; count++) {
        lua_rawgeti(lua, -1, (int)count + 1);
        const bool is_end = lua_isnil(lua, -1);
        lua_pop(lua, 1);
        if (is_end) return count;
        if ((count + 1) % STEPS_PER_CHARGE == 0) sandbox_work(lua, STEPS_PER_CHARGE / 4);
    }
}

static void open_collection(struct script_machine *machine, lua_State *lua)
{
    struct level level = {.shape = SHAPE_ARRAY};
    if (has_field(lua, "map", LUA_TTABLE)) {
        level = (struct level){.shape = SHAPE_MAP, .count = 2 * count_pairs(lua)};
        resp_put_map(&machine->reply, level.count / 2, machine->client_protocol);
        lua_pushnil(lua);
    } else if (has_field(lua, "set", LUA_TTABLE)) {
        level = (struct level){.shape = SHAPE_SET, .count = count_pairs(lua)};
        resp_put_set(&machine->reply, level.count, machine->client_protocol);
        lua_pushnil(lua);
    } else {
        level.count = count_elements(lua);
        resp_put_array(&machine->reply, level.count);
    }
    buf_append(&machine->levels, &level, sizeof level);
    sandbox_work(lua, 2);
}

/* Pushes the next element of @level. */
static void push_element(lua_State *lua, struct level *level)
{
    const uint64_t at = level->written++;
    if (level->shape == SHAPE_ARRAY) {
        lua_rawgeti(lua, -1, (int)at + 1);
        return;
    }
    /* The value of a pair is already on the stack, where it was below its key. */
    if (level->shape == SHAPE_MAP && at % 2 == 1) return;
    if (level->is_exhausted) lua_pop(lua, 1);
    if (level->is_exhausted || !lua_next(lua, -2)) {
        level->is_exhausted = true;
        lua_pushnil(lua);
        lua_pushnil(lua);
    }
    if (level->shape == SHAPE_SET) lua_pop(lua, 1);
    lua_pushvalue(lua, level->shape == SHAPE_SET ? -1 : -2);
}

/* Pushes the next value to write. Returns false if no value is left. */
static bool push_next(struct script_machine *machine, lua_State *lua)
{
    struct buf *levels = &machine->levels;
    for (; levels->size > 0; levels->size -= sizeof(struct level)) {
        struct level *level = (struct level *)(levels->data + levels->size) - 1;
        if (level->written < level->count) {
            push_element(lua, level);
            return true;
        }
        lua_pop(lua, level->shape == SHAPE_ARRAY ? 1 : 3);
    }
    return false;
}

/* ---- values --------------------------------------------------------------------------------------------- */

static void put_boolean(struct script_machine *machine, bool value)
{
    struct buf *reply = &machine->reply;
    if (machine->protocol == 3 && machine->client_protocol == 3) {
        buf_text(reply, value ? "#t\r\n" : "#f\r\n");
    } else if (machine->protocol == 3 || value) {
        resp_put_int(reply, value);
    } else {
        resp_put_null(reply, machine->client_protocol);
    }
}

/* An out-of-range number becomes INT64_MIN, as in Redis on x86-64. */
static int64_t integer_of(double number)
{
    return number > -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

/* Writes and pops the top value, or opens it if it is a collection. */
static void put_value(struct script_machine *machine, lua_State *lua)
{
    const int type = lua_type(lua, -1);
    if (machine->levels.size > 0 && !lua_checkstack(lua, 4)) {
        /* The Lua stack limits the depth to about 8000 arrays, which also stops a table that contains itself. */
        resp_put_error(&machine->reply, "ERR reached lua stack limit");
    } else if (type == LUA_TSTRING) {
        const struct slice bytes = script_string(lua, -1);
        script_reply_reserve(machine, lua, bytes.size);
        resp_put_bulk(&machine->reply, bytes);
    } else if (type == LUA_TNUMBER) {
        resp_put_int(&machine->reply, integer_of(lua_tonumber(lua, -1)));
    } else if (type == LUA_TBOOLEAN) {
        put_boolean(machine, lua_toboolean(lua, -1));
    } else if (type != LUA_TTABLE) {
        resp_put_null(&machine->reply, machine->client_protocol);
    } else {
        if (!put_special_table(machine, lua)) open_collection(machine, lua);
        return;
    }
    lua_pop(lua, 1);
}

void script_reply_value(struct script_machine *machine, lua_State *lua)
{
    machine->levels.size = 0;
    uint64_t count = 0;
    do {
        put_value(machine, lua);
        if (machine->reply.size > machine->host->reply_size_max) {
            script_reply_reserve(machine, lua, 0);
        }
        if (++count % STEPS_PER_CHARGE == 0) sandbox_work(lua, STEPS_PER_CHARGE / 2);
    } while (push_next(machine, lua));
}
