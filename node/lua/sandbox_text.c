/* A string builder. Its bytes are a userdata, so an error leaves only garbage and leaks nothing. */
#include <string.h>

#include "node/lua/sandbox_inner.h"

void sandbox_text_init(struct sandbox_text *text, lua_State *lua)
{
    lua_pushnil(lua);
    text->sandbox = sandbox_of(lua);
    text->lua = lua;
    text->slot = lua_gettop(lua);
    text->data = text->first;
    text->size = 0;
    text->capacity = sizeof(text->first);
}

static void copy(struct sandbox_text *text, char *to, const char *from, size_t size)
{
    const size_t chunk_size = SANDBOX_PIECE_SIZE * SANDBOX_COPY_BYTES;
    for (size_t at = 0; at < size; at += chunk_size) {
        const size_t piece = size - at < chunk_size ? size - at : chunk_size;
        memcpy(to + at, from + at, piece);
        sandbox_charge(text->sandbox, text->lua, 2 + piece / SANDBOX_COPY_BYTES);
    }
}

void sandbox_text_reserve(struct sandbox_text *text, uint64_t size)
{
    if (size <= text->capacity - text->size) return;
    /* The allocator's own limit is far below INT32_MAX. */
    const size_t needed = text->size + (size < INT32_MAX ? size : INT32_MAX);
    const size_t grown = text->capacity + text->capacity / 2;
    text->capacity = needed > grown ? needed : grown;
    char *data = lua_newuserdata(text->lua, text->capacity);
    copy(text, data, text->data, text->size);
    text->data = data;
    lua_replace(text->lua, text->slot);
}

void sandbox_text_add(struct sandbox_text *text, const char *data, size_t size)
{
    sandbox_text_reserve(text, size);
    copy(text, text->data + text->size, data, size);
    text->size += size;
}

void sandbox_text_add_top(struct sandbox_text *text)
{
    size_t size;
    if (lua_type(text->lua, -1) == LUA_TNUMBER) text->sandbox->ticks += SANDBOX_UNIT_TICKS;
    const char *data = lua_tolstring(text->lua, -1, &size);
    sandbox_text_add(text, data, size);
    lua_pop(text->lua, 1);
}

void sandbox_text_push(struct sandbox_text *text)
{
    lua_pushlstring(text->lua, text->data, text->size);
    lua_pushnil(text->lua);
    lua_replace(text->lua, text->slot);
}
