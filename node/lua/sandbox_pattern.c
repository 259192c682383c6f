/* string.find(), match(), gmatch() and gsub(), on the matcher of sandbox_match.h. */
#include <string.h>

#include "node/lua/sandbox_inner.h"
#include "node/lua/sandbox_match.h"

/* Pushes all captures, or the whole match if there are none. */
static int push_captures(struct sandbox_match *match, const char *begin, const char *end)
{
    const uint32_t count = match->capture_count > 0 ? match->capture_count : 1;
    luaL_checkstack(match->lua, (int)count, "too many captures");
    for (uint32_t i = 0; i < count; i++) sandbox_match_push(match, i, begin, end);
    return (int)count;
}

/* memmem() runs in linear time. The subject is searched in windows that overlap by the needle's size. */
static int find_plain(lua_State *lua, const char *subject, size_t size, size_t offset)
{
    size_t needle_size;
    const char *needle = lua_tolstring(lua, 2, &needle_size);
    const size_t stride = needle_size > SANDBOX_PIECE_SIZE ? needle_size : SANDBOX_PIECE_SIZE;
    for (; offset + needle_size <= size; offset += stride) {
        const size_t rest = size - offset;
        const size_t window = rest < stride + needle_size ? rest : stride + needle_size;
        const char *found = memmem(subject + offset, window, needle, needle_size);
        const size_t seen = found != NULL ? (size_t)(found - subject) - offset + needle_size
                                          : window;
        sandbox_charge(sandbox_of(lua), lua, seen / 2);
        if (found == NULL) continue;
        lua_pushinteger(lua, found - subject + 1);
        lua_pushinteger(lua, found - subject + (lua_Integer)needle_size);
        return 2;
    }
    lua_pushnil(lua);
    return 1;
}

static int search(lua_State *lua, bool wants_position)
{
    size_t size, pattern_size;
    const char *subject = luaL_checklstring(lua, 1, &size);
    const char *pattern = luaL_checklstring(lua, 2, &pattern_size);
    lua_Integer start = luaL_optinteger(lua, 3, 1);
    if (start < 0) start += (lua_Integer)size + 1;
    size_t offset = start > 0 ? (size_t)start - 1 : 0;
    if (offset > size) offset = size;
    sandbox_charge(sandbox_of(lua), lua, 8 + pattern_size / 4);
    if (wants_position && (lua_toboolean(lua, 4) || strpbrk(pattern, "^$*+?.([%-") == NULL)) {
        return find_plain(lua, subject, size, offset);
    }
    const bool is_anchored = *pattern == '^';
    struct sandbox_match match;
    sandbox_match_init(&match, lua, subject, size);
    for (const size_t last = is_anchored ? offset : size; offset <= last; offset++) {
        const char *end = sandbox_match_at(&match, subject + offset, pattern + is_anchored);
        if (end == NULL) continue;
        if (!wants_position) return push_captures(&match, subject + offset, end);
        lua_pushinteger(lua, (lua_Integer)offset + 1);
        lua_pushinteger(lua, end - subject);
        return 2 + (match.capture_count > 0 ? push_captures(&match, subject + offset, end) : 0);
    }
    lua_pushnil(lua);
    return 1;
}

static int string_find(lua_State *lua)
{
    return search(lua, true);
}

static int string_match(lua_State *lua)
{
    return search(lua, false);
}

/* The gmatch() iterator. Its upvalues are the subject, the pattern and the offset at which to resume. */
static int next_match(lua_State *lua)
{
    size_t size;
    const char *subject = lua_tolstring(lua, lua_upvalueindex(1), &size);
    const char *pattern = lua_tostring(lua, lua_upvalueindex(2));
    struct sandbox_match match;
    sandbox_match_init(&match, lua, subject, size);
    for (size_t offset = (size_t)lua_tointeger(lua, lua_upvalueindex(3)); offset <= size;
         offset++) {
        const char *end = sandbox_match_at(&match, subject + offset, pattern);
        if (end == NULL) continue;
        lua_pushinteger(lua, end - subject + (end == subject + offset));
        lua_replace(lua, lua_upvalueindex(3));
        return push_captures(&match, subject + offset, end);
    }
    return 0;
}

static int string_gmatch(lua_State *lua)
{
    (void)luaL_checkstring(lua, 1); /* Converts a number in place. */
    (void)luaL_checkstring(lua, 2);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 0);
    lua_pushcclosure(lua, next_match, 3);
    return 1;
}

/* Appends argument 3 with %0 to %9 expanded. A trailing % gives a zero byte, as in Lua 5.1. */
static void add_template(struct sandbox_text *text, struct sandbox_match *match, const char *begin,
                         const char *end)
{
    size_t size;
    const char *at = lua_tolstring(text->lua, 3, &size);
    for (const char *stop = at + size; at < stop; at += 2) {
        const char *escape = memchr(at, '%', (size_t)(stop - at));
        sandbox_text_add(text, at, (size_t)((escape != NULL ? escape : stop) - at));
        if (escape == NULL) return;
        at = escape;
        sandbox_charge(text->sandbox, text->lua, 4);
        if (at[1] == '0') {
            sandbox_text_add(text, begin, (size_t)(end - begin));
        } else if (at[1] >= '1' && at[1] <= '9') {
            sandbox_match_push(match, (uint32_t)(at[1] - '1'), begin, end);
            sandbox_text_add_top(text);
        } else {
            sandbox_text_add(text, at + 1, 1);
        }
    }
}

static void add_replacement(struct sandbox_text *text, struct sandbox_match *match,
                            const char *begin, const char *end)
{
    lua_State *lua = text->lua;
    if (lua_isstring(lua, 3)) {
        add_template(text, match, begin, end);
        return;
    }
    if (lua_istable(lua, 3)) {
        sandbox_match_push(match, 0, begin, end);
        lua_gettable(lua, 3);
    } else {
        lua_pushvalue(lua, 3);
        lua_call(lua, push_captures(match, begin, end), 1);
    }
    /* The hook does not fire in a C function, which may have scanned a long string. */
    sandbox_safepoint(text->sandbox, lua, 16);
    if (lua_isstring(lua, -1)) {
        sandbox_text_add_top(text);
    } else if (lua_toboolean(lua, -1)) {
        luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
    } else {
        lua_pop(lua, 1);
        sandbox_text_add(text, begin, (size_t)(end - begin));
    }
}

static int string_gsub(lua_State *lua)
{
    size_t size;
    const char *subject = luaL_checklstring(lua, 1, &size);
    const char *pattern = luaL_checkstring(lua, 2);
    const int count_max = luaL_optint(lua, 4, (int)size + 1);
    luaL_argcheck(lua, lua_isstring(lua, 3) || lua_isfunction(lua, 3) || lua_istable(lua, 3), 3,
                  "string/function/table expected");
    const bool is_anchored = *pattern == '^';
    struct sandbox_match match;
    struct sandbox_text text;
    sandbox_match_init(&match, lua, subject, size);
    sandbox_text_init(&text, lua);
    const char *pending = subject; /* Start of the input not yet copied to the result. */
    int count = 0;
    for (const char *at = subject; count < count_max && at <= match.end;) {
        const char *end = sandbox_match_at(&match, at, pattern + is_anchored);
        if (end != NULL) {
            count++;
            sandbox_text_add(&text, pending, (size_t)(at - pending));
            add_replacement(&text, &match, at, end);
            sandbox_charge(text.sandbox, lua, 4);
            pending = end;
        }
        if (is_anchored) break;
        at = end != NULL && end > at ? end : at + 1;
    }
    sandbox_text_add(&text, pending, (size_t)(match.end - pending));
    sandbox_text_push(&text);
    lua_pushinteger(lua, count);
    return 2;
}

void sandbox_open_patterns(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"find", string_find},     {"gfind", string_gmatch},
                                         {"gmatch", string_gmatch}, {"gsub", string_gsub},
                                         {"match", string_match},   {NULL, NULL}};
    luaL_register(lua, NULL, functions);
}
