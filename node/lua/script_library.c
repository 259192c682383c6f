/* script_library.c - function registration while a library loads.
 *
 * A library's table maps each lowercase name to the pair {name as registered, function}. */
#include "node/lua/script_inner.h"

#include <ctype.h>

/* Stack slots of the arguments of redis.register_function() after parsing. */
enum { AT_NAME = 1, AT_CALLBACK, AT_DESCRIPTION, AT_NAMED };

static void push_lowercase(lua_State *lua, struct slice name)
{
    char lower[SCRIPT_NAME_SIZE_MAX];
    for (uint64_t i = 0; i < name.size; i++) lower[i] = (char)tolower(name.data[i]);
    lua_pushlstring(lua, lower, name.size);
}

/* Reads the flags from the top table. Returns false for an unknown flag. */
static bool read_flags(lua_State *lua, uint32_t *flags)
{
    *flags = 0;
    for (lua_Integer at = 1;; at++) {
        sandbox_work(lua, 1);
        lua_pushinteger(lua, at);
        lua_gettable(lua, -2);
        const bool is_end = lua_isnil(lua, -1);
        const uint32_t flag = script_flag_of(script_until_nul(script_string(lua, -1)), true);
        lua_pop(lua, 1);
        if (flag == 0) return is_end;
        *flags |= flag;
    }
}

/* Consumes the top value as the named argument @key. Returns an error message, or NULL. */
static const char *read_named(lua_State *lua, struct slice key, uint32_t *flags)
{
    if (slice_equal_fold(key, "function_name")) {
        lua_replace(lua, AT_NAME);
        if (lua_isstring(lua, AT_NAME)) return NULL;
        return "function_name argument given to redis.register_function must be a string";
    }
    if (slice_equal_fold(key, "description")) {
        lua_replace(lua, AT_DESCRIPTION);
        if (lua_isstring(lua, AT_DESCRIPTION)) return NULL;
        return "description argument given to redis.register_function must be a string";
    }
    if (slice_equal_fold(key, "callback")) {
        lua_replace(lua, AT_CALLBACK);
        if (lua_isfunction(lua, AT_CALLBACK)) return NULL;
        return "callback argument given to redis.register_function must be a function";
    }
    if (!slice_equal_fold(key, "flags")) return "unknown argument given to redis.register_function";
    if (!lua_istable(lua, -1)) {
        return "flags argument to redis.register_function must be a table representing function "
               "flags";
    }
    if (!read_flags(lua, flags)) return "unknown flag given";
    lua_pop(lua, 1);
    return NULL;
}

static const char *read_table(lua_State *lua, uint32_t *flags)
{
    if (!lua_istable(lua, 1)) {
        return "calling redis.register_function with a single argument is only applicable to Lua "
               "table (representing named arguments).";
    }
    lua_settop(lua, AT_NAMED);
    lua_pushvalue(lua, 1);
    lua_replace(lua, AT_NAMED);
    lua_pushnil(lua);
    lua_replace(lua, AT_NAME);
    for (lua_pushnil(lua); lua_next(lua, AT_NAMED);) {
        sandbox_work(lua, 1);
        if (!lua_isstring(lua, -2)) {
            return "named argument key given to redis.register_function is not a string";
        }
        const char *error = read_named(lua, script_until_nul(script_string(lua, -2)), flags);
        if (error != NULL) return error;
    }
    if (lua_isnil(lua, AT_NAME)) return "redis.register_function must get a function name argument";
    if (lua_isnil(lua, AT_CALLBACK)) return "redis.register_function must get a callback argument";
    return NULL;
}

static const char *read_arguments(lua_State *lua, uint32_t *flags)
{
    if (lua_gettop(lua) == 1) return read_table(lua, flags);
    if (lua_gettop(lua) != 2) return "wrong number of arguments to redis.register_function";
    if (!lua_isstring(lua, AT_NAME)) {
        return "first argument to redis.register_function must be a string";
    }
    if (!lua_isfunction(lua, AT_CALLBACK)) {
        return "second argument to redis.register_function must be a function";
    }
    lua_pushnil(lua);
    return NULL;
}

int script_library_register(lua_State *lua)
{
    struct script_machine *machine = script_machine_of(lua);
    if (!machine->is_loading) {
        return script_raise(lua,
                            "redis.register_function can only be called on FUNCTION LOAD command");
    }
    uint32_t flags = 0;
    const char *error = read_arguments(lua, &flags);
    if (error != NULL) return script_raise(lua, error);
    const struct slice name = script_string(lua, AT_NAME);
    const struct slice description = script_string(lua, AT_DESCRIPTION);
    error = script_name_error(name);
    if (error != NULL) return script_raise(lua, error);
    sandbox_work(lua, 4 + name.size / 64);
    script_reply_reserve(machine, lua, name.size + description.size);

    lua_rawgeti(lua, LUA_REGISTRYINDEX, machine->library);
    push_lowercase(lua, name);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, -3);
    if (!lua_isnil(lua, -1)) return script_raise(lua, "Function already exists in the library");
    lua_pop(lua, 1);
    lua_createtable(lua, 2, 0);
    lua_pushvalue(lua, AT_NAME);
    lua_rawseti(lua, -2, AT_NAME);
    lua_pushvalue(lua, AT_CALLBACK);
    lua_rawseti(lua, -2, AT_CALLBACK);
    lua_rawset(lua, -3);

    buf_sized(&machine->reply, name);
    buf_u32(&machine->reply, flags);
    buf_u8(&machine->reply, description.data != NULL);
    buf_sized(&machine->reply, description);
    return 0;
}

bool script_library_run(struct script_machine *machine, lua_State *lua)
{
    const int code = lua_gettop(lua);
    const int environment = code + 1;
    const uint64_t outline_size = machine->reply.size;
    lua_createtable(lua, 0, 2);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, machine->loading_api);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, environment, "redis");
    lua_setfield(lua, environment, "server");
    sandbox_seal_environment(lua);
    lua_pushvalue(lua, environment);
    (void)lua_setfenv(lua, code);
    lua_newtable(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, machine->library);

    lua_pushvalue(lua, code);
    machine->is_loading = true;
    const bool is_done = lua_pcall(lua, 0, 0, 0) == 0;
    machine->is_loading = false;
    if (!is_done && sandbox_is_ending(sandbox_of(lua))) (void)lua_error(lua);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, machine->library);
    lua_replace(lua, code);
    if (!is_done) {
        struct slice parts[3] = {slice_text("ERR Error registering functions: ")};
        script_reply_message(lua, parts + 1);
        script_reply_failure(machine, parts, 3);
    } else if (machine->reply.size == outline_size) {
        script_reply_error(machine, "No functions registered", (struct slice){0});
    } else {
        sandbox_open_environment(lua, environment);
    }
    lua_settop(lua, code);
    return machine->end == SCRIPT_DONE;
}

bool script_library_find(lua_State *lua, struct slice name)
{
    if (name.size > SCRIPT_NAME_SIZE_MAX) return false;
    push_lowercase(lua, name);
    lua_rawget(lua, -2);
    if (lua_isnil(lua, -1)) return false;
    lua_rawgeti(lua, -1, AT_NAME);
    lua_replace(lua, -3);
    lua_rawgeti(lua, -1, AT_CALLBACK);
    lua_replace(lua, -2);
    return true;
}
