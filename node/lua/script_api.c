/* script_api.c - the table `redis`. */
#include "node/config/redis_renames.h"
#include "node/lua/script_inner.h"

#include <stdlib.h>

#include <lauxlib.h>

#include "node/config/version.h"
#include "storage/base/decimal.h"

#define LOG_LEVEL_MAX 3
#define REPL_ALL 3
#define HASH_PIECE_SIZE (64u * SHA1_BLOCK_SIZE)

static void push_error(lua_State *lua, const char *text)
{
    lua_createtable(lua, 0, 1);
    (void)lua_pushfstring(lua, "ERR %s", text);
    lua_setfield(lua, -2, "err");
}

int script_raise(lua_State *lua, const char *text)
{
    push_error(lua, text);
    return lua_error(lua);
}

/* Returns the argument truncated to an integer, or -1 if that is outside 0 to @max. A non-number counts as 0. */
static int small_number(lua_State *lua, int index, int max)
{
    if (lua_type(lua, index) == LUA_TSTRING) sandbox_work(lua, lua_objlen(lua, index) / 64);
    const lua_Number number = lua_tonumber(lua, index);
    return number > -1 && number < max + 1 ? (int)number : -1;
}

/* Returns the arguments as slices that borrow from the stack. On failure, pushes an error and returns NULL. */
static const struct slice *collect_args(struct script_machine *machine, lua_State *lua, int count)
{
    if (count == 0) {
        push_error(lua, "Please specify at least one argument for this redis lib call");
        return NULL;
    }
    const uint64_t space = (uint64_t)count * (sizeof(struct slice) + DECIMAL_TEXT_SIZE);
    if (space > machine->args.capacity) (void)buf_reserve(&machine->args, space);
    struct slice *args = (struct slice *)machine->args.data;
    char *digits = (char *)(args + count);
    uint64_t size = 0;
    for (int i = 0; i < count; i++) {
        const int type = lua_type(lua, i + 1);
        if (type == LUA_TSTRING) {
            args[i] = script_string(lua, i + 1);
        } else if (type == LUA_TNUMBER) {
            const lua_Number number = lua_tonumber(lua, i + 1);
            args[i] = slice_of(digits, decimal_text(number == 0 ? 0 : number, digits));
            digits += args[i].size;
        } else {
            push_error(lua, "Lua redis lib command arguments must be strings or integers");
            return NULL;
        }
        size += args[i].size;
    }
    args[0] = redis_renames_resolve(machine->host->renames, args[0]);
    sandbox_work(lua, 1 + (uint64_t)count / 4 + size / SCRIPT_BYTES_PER_UNIT);
    return args;
}

/* Pushes the command's result. Returns false if the result is an error. */
static bool run_command(lua_State *lua)
{
    struct script_machine *machine = script_machine_of(lua);
    const int count = lua_gettop(lua);
    const struct slice *args = collect_args(machine, lua, count);
    if (args == NULL) return false;
    const struct script_host *host = machine->host;
    struct slice reply = {0};
    if (!host->call(host->context, args, (uint32_t)count, machine->protocol, &reply))
        sandbox_stop(lua);
    const bool is_error = reply.data[0] == RESP_ERROR;
    lua_settop(lua, 0);
    script_value_push(lua, reply, machine->protocol);
    return !is_error;
}

static int api_call(lua_State *lua)
{
    return run_command(lua) ? 1 : lua_error(lua);
}

static int api_pcall(lua_State *lua)
{
    (void)run_command(lua); /* An error is returned as a value. */
    return 1;
}

static int api_acl_check_cmd(lua_State *lua)
{
    struct script_machine *machine = script_machine_of(lua);
    const int count = lua_gettop(lua);
    const struct slice *args = collect_args(machine, lua, count);
    if (args == NULL) return lua_error(lua);
    bool is_allowed = false;
    const char *error = machine->host->check(machine->host->context, args, (uint32_t)count,
                                             &is_allowed);
    if (error != NULL) return script_raise(lua, strncmp(error, "ERR ", 4) == 0 ? error + 4 : error);
    lua_settop(lua, 0);
    lua_pushboolean(lua, is_allowed);
    return 1;
}

static int api_setresp(lua_State *lua)
{
    if (lua_gettop(lua) != 1) return script_raise(lua, "redis.setresp() requires one argument.");
    const int protocol = small_number(lua, 1, 3);
    if (protocol < 2) return script_raise(lua, "RESP version must be 2 or 3.");
    script_machine_of(lua)->protocol = protocol;
    return 0;
}

/* On failure, pushes an error and returns false. */
static bool has_one_string(lua_State *lua)
{
    if (lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING) return true;
    push_error(lua, "wrong number or type of arguments");
    return false;
}

static int api_error_reply(lua_State *lua)
{
    if (!has_one_string(lua)) return 1;
    const struct slice text = script_string(lua, 1);
    const bool has_prefix = text.data[0] == RESP_ERROR;
    sandbox_work(lua, 1 + text.size / (SCRIPT_BYTES_PER_UNIT / 2));
    script_value_push_error(lua, slice_of(text.data + has_prefix, text.size - has_prefix));
    return 1;
}

static int api_status_reply(lua_State *lua)
{
    if (!has_one_string(lua)) return 1;
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, 1);
    lua_setfield(lua, -2, "ok");
    return 1;
}

static int api_sha1hex(lua_State *lua)
{
    if (lua_gettop(lua) != 1) return script_raise(lua, "wrong number of arguments");
    struct slice rest = script_string(lua, 1);
    struct sha1 sha1;
    sha1_init(&sha1);
    for (; rest.size > HASH_PIECE_SIZE;
         rest.data += HASH_PIECE_SIZE, rest.size -= HASH_PIECE_SIZE) {
        sha1_add(&sha1, slice_of(rest.data, HASH_PIECE_SIZE));
        sandbox_work(lua, 2 * HASH_PIECE_SIZE / SHA1_BLOCK_SIZE);
    }
    char text[SHA1_TEXT_SIZE + 1];
    sha1_end(&sha1, rest, text);
    sandbox_work(lua, 2 + 2 * rest.size / SHA1_BLOCK_SIZE);
    lua_pushlstring(lua, text, SHA1_TEXT_SIZE);
    return 1;
}

static int api_log(lua_State *lua)
{
    struct script_machine *machine = script_machine_of(lua);
    const int count = lua_gettop(lua);
    if (count < 2) return script_raise(lua, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1)) {
        return script_raise(lua, "First argument must be a number (log level).");
    }
    const int level = small_number(lua, 1, LOG_LEVEL_MAX);
    if (level < 0) return script_raise(lua, "Invalid debug level.");
    struct buf *text = &machine->text;
    text->size = 0;
    for (int i = 2; i <= count && text->size < SCRIPT_LOG_SIZE_MAX; i++) {
        const struct slice word = script_string(lua, i);
        if (word.data == NULL) continue;
        if (i > 2) buf_u8(text, ' ');
        const uint64_t space = SCRIPT_LOG_SIZE_MAX - text->size;
        buf_append(text, word.data, word.size < space ? word.size : space);
    }
    sandbox_work(lua, 8 + (uint64_t)count);
    machine->host->log(machine->host->context, level, buf_slice(text));
    return 0;
}

/* Only validates the flags. Every write goes through the Raft log, so it is always replicated. */
static int api_set_repl(lua_State *lua)
{
    if (lua_gettop(lua) != 1) return script_raise(lua, "redis.set_repl() requires one argument.");
    if (small_number(lua, 1, REPL_ALL) >= 0) return 0;
    return script_raise(
        lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
}

static int api_replicate_commands(lua_State *lua)
{
    lua_pushboolean(lua, true);
    return 1;
}

/* redis.breakpoint() and redis.debug() behave as in Redis outside its debugger. */
static int api_breakpoint(lua_State *lua)
{
    lua_pushboolean(lua, false);
    return 1;
}

static int api_debug(lua_State *lua)
{
    (void)lua;
    return 0;
}

enum { AT_RUN = 1, AT_LOAD = 2, ALWAYS = AT_RUN | AT_LOAD };

static const struct field {
    const char *name;
    int when;
    int number; /* used if function is NULL */
    lua_CFunction function;
} fields[] = {
    {"call", AT_RUN, 0, api_call},
    {"pcall", AT_RUN, 0, api_pcall},
    {"acl_check_cmd", AT_RUN, 0, api_acl_check_cmd},
    {"setresp", AT_RUN, 0, api_setresp},
    {"error_reply", AT_RUN, 0, api_error_reply},
    {"status_reply", AT_RUN, 0, api_status_reply},
    {"sha1hex", AT_RUN, 0, api_sha1hex},
    {"set_repl", AT_RUN, 0, api_set_repl},
    {"replicate_commands", AT_RUN, 0, api_replicate_commands},
    {"breakpoint", AT_RUN, 0, api_breakpoint},
    {"debug", AT_RUN, 0, api_debug},
    {"REPL_NONE", AT_RUN, 0, NULL},
    {"REPL_AOF", AT_RUN, 1, NULL},
    {"REPL_SLAVE", AT_RUN, 2, NULL},
    {"REPL_REPLICA", AT_RUN, 2, NULL},
    {"REPL_ALL", AT_RUN, REPL_ALL, NULL},
    {"log", ALWAYS, 0, api_log},
    {"LOG_DEBUG", ALWAYS, 0, NULL},
    {"LOG_VERBOSE", ALWAYS, 1, NULL},
    {"LOG_NOTICE", ALWAYS, 2, NULL},
    {"LOG_WARNING", ALWAYS, LOG_LEVEL_MAX, NULL},
    {"register_function", AT_LOAD, 0, script_library_register},
};

/* Encodes the Redis version with one byte each for major, minor and patch. */
static long version_number(void)
{
    char *end = NULL;
    long number = strtol(KV_REDIS_VERSION, &end, 10);
    while (*end == '.') number = number << 8 | strtol(end + 1, &end, 10);
    return number;
}

static void push_table(struct script_machine *machine, lua_State *lua, int when)
{
    lua_newtable(lua);
    for (uint64_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        if ((fields[i].when & when) == 0) continue;
        if (fields[i].function != NULL) {
            script_push_function(machine, lua, fields[i].function);
        } else {
            lua_pushinteger(lua, fields[i].number);
        }
        lua_setfield(lua, -2, fields[i].name);
    }
    lua_pushliteral(lua, KV_REDIS_VERSION);
    lua_setfield(lua, -2, "REDIS_VERSION");
    lua_pushinteger(lua, version_number());
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
}

void script_api_open(struct script_machine *machine, lua_State *lua)
{
    push_table(machine, lua, AT_RUN);
    sandbox_seal(lua);
    lua_pushvalue(lua, -1);
    sandbox_set_global(lua, "redis");
    sandbox_set_global(lua, "server");
    push_table(machine, lua, AT_LOAD);
    sandbox_seal_environment(lua);
    machine->loading_api = luaL_ref(lua, LUA_REGISTRYINDEX);
}
