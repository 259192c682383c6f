/* script.c - see script.h. */
#include "node/lua/script.h"

#include <lauxlib.h>

#include "node/lua/codecs.h"
#include "node/lua/script_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define BUFFER_KEEP_SIZE (64u * 1024u)
#define SOURCE_NAME_SIZE_MAX 4096u
#define ARGS_PER_CHARGE 64u

STATIC_CHECK(SCRIPT_STACK_SIZE >= SANDBOX_STACK_SIZE, "a script runs in a sandbox");

/* The argument of a function that the sandbox calls. */
struct request {
    struct script_machine *machine;
    struct script_entry *entry;
    const struct script_call *call;
};

/* ---- errors --------------------------------------------------------------------------------------------- */

/* Records where an error was raised. For a C function, that is the location of its caller. */
static void record_location(struct script_machine *machine, lua_State *lua)
{
    machine->place.size = 0;
    lua_Debug frame;
    for (int level = 1; level <= 2; level++) {
        if (!lua_getstack(lua, level, &frame) || !lua_getinfo(lua, "Sl", &frame)) return;
        if (strcmp(frame.what, "C") != 0) break;
    }
    /* The source name of a loadstring() chunk is its whole text. */
    buf_append(&machine->place, frame.source, strnlen(frame.source, SOURCE_NAME_SIZE_MAX));
    buf_printf(&machine->place, ":%d", frame.currentline);
}

/* Runs before the stack unwinds, and converts the error to a table or a string. */
static int error_handler(lua_State *lua)
{
    lua_settop(lua, 1);
    if (sandbox_is_ending(sandbox_of(lua))) return 1;
    record_location(script_machine_of(lua), lua);
    if (lua_istable(lua, 1) || lua_isstring(lua, 1)) return 1;
    lua_getglobal(lua, "tostring");
    lua_insert(lua, 1);
    lua_call(lua, 1, 1);
    return 1;
}

/* Replies with the error on top of the stack, which the script or function @name raised. */
static void reply_runtime_error(struct script_machine *machine, lua_State *lua, struct slice name)
{
    struct slice parts[] = {
        {0}, {0}, slice_text(" script: "), name, slice_text(", on "), {0}, slice_text(".")};
    script_reply_message(lua, parts);
    parts[5] = buf_slice(&machine->place);
    script_reply_failure(machine, parts, machine->place.size > 0 ? 7 : 2);
}

/* ---- the sandbox ----------------------------------------------------------------------------- */

static bool ignore_work(void *context, uint64_t units)
{
    (void)context;
    (void)units;
    return true;
}

static int install_libraries(lua_State *lua)
{
    struct script_machine *machine = lua_touserdata(lua, 1);
    codecs_open(lua);
    script_api_open(machine, lua);
    script_push_function(machine, lua, error_handler);
    machine->handler = luaL_ref(lua, LUA_REGISTRYINDEX);
    lua_newtable(lua);
    machine->library = luaL_ref(lua, LUA_REGISTRYINDEX);
    return 0;
}

static void drop_sandbox_if_large(struct script_machine *machine)
{
    const uint64_t size_max = machine->end == SCRIPT_NO_MEMORY ? SANDBOX_INTACT_SIZE
                                                               : SCRIPT_IDLE_SIZE_MAX;
    if (machine->sandbox == NULL || sandbox_size(machine->sandbox) <= size_max) return;
    sandbox_destroy(machine->sandbox);
    machine->sandbox = NULL;
    script_cache_clear(&machine->cache);
}

static void ensure_sandbox(struct script_machine *machine)
{
    static const struct sandbox_run unbounded = {.work = ignore_work,
                                                 .memory_max = SCRIPT_IDLE_SIZE_MAX};
    drop_sandbox_if_large(machine);
    if (machine->sandbox != NULL) return;
    machine->sandbox = sandbox_create();
    machine->has_arguments = false;
    CHECK(sandbox_call(machine->sandbox, &unbounded, install_libraries, machine) == SANDBOX_DONE);
}

struct script_machine *script_create(void)
{
    struct script_machine *machine = mem_zero(sizeof *machine);
    resp_parser_init(&machine->header);
    return machine;
}

void script_destroy(struct script_machine *machine)
{
    if (machine == NULL) return;
    sandbox_destroy(machine->sandbox);
    resp_parser_close(&machine->header);
    buf_close(&machine->text);
    buf_close(&machine->place);
    buf_close(&machine->reply);
    buf_close(&machine->args);
    buf_close(&machine->levels);
    mem_free(machine);
}

void *script_detach(struct script_machine *machine)
{
    return machine->sandbox != NULL ? sandbox_detach(machine->sandbox) : NULL;
}

uint64_t script_size(const struct script_machine *machine)
{
    return sizeof *machine + (machine->sandbox != NULL ? sandbox_size(machine->sandbox) : 0) +
           machine->text.capacity + machine->place.capacity + machine->reply.capacity +
           machine->args.capacity + machine->levels.capacity;
}

/* ---- a run ---------------------------------------------------------------------------------------------- */

static void begin_run(struct script_machine *machine, const struct script_host *host,
                      const char *sha)
{
    machine->host = host;
    machine->end = SCRIPT_DONE;
    machine->protocol = 2;
    machine->is_loading = false;
    memcpy(machine->sha, sha, SHA1_TEXT_SIZE);
}

static void run_in_sandbox(struct request *request, lua_CFunction function)
{
    struct script_machine *machine = request->machine;
    const struct script_host *host = machine->host;
    const struct sandbox_run run = {.work = host->work,
                                    .has_memory = host->has_memory,
                                    .context = host->context,
                                    .memory_max = host->memory_max,
                                    .seed = host->seed};
    const enum sandbox_end end = sandbox_call(machine->sandbox, &run, function, request);
    if (end == SANDBOX_DONE || machine->end == SCRIPT_TOO_LONG) return;
    if (end != SANDBOX_FAILED) {
        machine->end = end == SANDBOX_STOPPED ? SCRIPT_STOPPED : SCRIPT_NO_MEMORY;
        return;
    }
    /* An error outside the script's protected call, such as in a metamethod of the error value. */
    lua_State *lua = sandbox_state(machine->sandbox);
    const bool is_text = lua_type(lua, -1) == LUA_TSTRING;
    script_reply_error(machine, "", is_text ? script_string(lua, -1) : slice_text("unknown error"));
}

static void reset_buffer(struct buf *buf)
{
    buf->size = 0;
    buf_trim(buf, BUFFER_KEEP_SIZE);
}

/* Appends the run's output to @done, which may be NULL, or its error to @failed. */
static enum script_end finish_run(struct script_machine *machine, struct buf *done,
                                  struct buf *failed)
{
    struct buf *out = machine->end == SCRIPT_DONE ? done : NULL;
    if (machine->end == SCRIPT_FAILED) out = failed;
    if (out != NULL) buf_append(out, machine->reply.data, machine->reply.size);
    reset_buffer(&machine->text);
    reset_buffer(&machine->place);
    reset_buffer(&machine->reply);
    reset_buffer(&machine->args);
    reset_buffer(&machine->levels);
    machine->host = NULL;
    return machine->end;
}

/* ---- compiling ------------------------------------------------------------------------------------------ */

bool script_is_compiled(struct script_machine *machine, const char *sha, bool is_library,
                        uint32_t *flags)
{
    const struct script_entry *entry = script_cache_find(&machine->cache, sha, is_library);
    if (entry != NULL && flags != NULL) *flags = entry->flags;
    return entry != NULL;
}

static int compile(lua_State *lua)
{
    const struct request *request = lua_touserdata(lua, 1);
    struct script_machine *machine = request->machine;
    struct script_entry *entry = request->entry;
    const struct slice text = buf_slice(&machine->text);
    const bool is_library = entry->is_library;
    if (sandbox_load(lua, text, is_library ? "@user_function" : "@user_script") != 0) {
        if (sandbox_is_ending(sandbox_of(lua))) return lua_error(lua);
        script_reply_error(machine,
                           is_library ? "Error compiling function: "
                                      : "Error compiling script (new function): ",
                           script_string(lua, -1));
        return 0;
    }
    codecs_reset(lua);
    if (is_library && !script_library_run(machine, lua)) return 0;
    memcpy(entry->sha, machine->sha, SHA1_TEXT_SIZE);
    entry->size = text.size;
    script_cache_add(&machine->cache, lua, entry);
    return 0;
}

static void compile_text(struct script_machine *machine, struct script_entry *entry,
                         struct slice text)
{
    buf_append(&machine->text, text.data, text.size);
    ensure_sandbox(machine);
    run_in_sandbox(&(struct request){.machine = machine, .entry = entry}, compile);
    if (machine->end != SCRIPT_DONE) drop_sandbox_if_large(machine);
}

enum script_end script_compile(struct script_machine *machine, const struct script_host *host,
                               const char *sha, struct slice text, struct buf *out)
{
    struct script_entry entry = {.is_library = false};
    begin_run(machine, host, sha);
    if (script_header_read(machine, &text, &entry.flags)) compile_text(machine, &entry, text);
    return finish_run(machine, NULL, out);
}

enum script_end script_load_library(struct script_machine *machine, const struct script_host *host,
                                    const char *sha, struct slice text, struct buf *outline,
                                    struct buf *out)
{
    struct script_entry entry = {.is_library = true};
    struct slice name = {0};
    begin_run(machine, host, sha);
    if (script_header_read_library(machine, &text, &name)) {
        buf_sized(&machine->reply, name);
        compile_text(machine, &entry, text);
    }
    return finish_run(machine, outline, out);
}

/* ---- running -------------------------------------------------------------------------------------------- */

static void push_array(lua_State *lua, const struct slice *items, uint32_t count)
{
    lua_createtable(lua, (int)count, 0);
    for (uint32_t i = 0; i < count; i++) {
        lua_pushlstring(lua, items[i].size > 0 ? (const char *)items[i].data : "", items[i].size);
        lua_rawseti(lua, -2, (int)i + 1);
        if (items[i].size >= SCRIPT_BYTES_PER_UNIT || (i + 1) % ARGS_PER_CHARGE == 0) {
            sandbox_work(lua, ARGS_PER_CHARGE / 2 + items[i].size / SCRIPT_BYTES_PER_UNIT);
        }
    }
}

/* Calls the function above the error handler on the stack, and builds the reply. */
static void call_and_reply(struct script_machine *machine, lua_State *lua, int handler,
                           struct slice name)
{
    if (lua_pcall(lua, lua_gettop(lua) - handler - 1, 1, handler) == 0) {
        /* Use two stack slots, as Redis does, because that determines the depth at which a reply is cut off. */
        lua_replace(lua, 2);
        lua_settop(lua, 2);
        script_reply_value(machine, lua);
        return;
    }
    if (sandbox_is_ending(sandbox_of(lua))) (void)lua_error(lua);
    reply_runtime_error(machine, lua, name);
}

static int run_script(lua_State *lua)
{
    const struct request *request = lua_touserdata(lua, 1);
    struct script_machine *machine = request->machine;
    codecs_reset(lua);
    machine->has_arguments = true;
    push_array(lua, request->call->keys, request->call->key_count);
    sandbox_set_global(lua, "KEYS");
    push_array(lua, request->call->args, request->call->arg_count);
    sandbox_set_global(lua, "ARGV");
    lua_rawgeti(lua, LUA_REGISTRYINDEX, machine->handler);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, request->entry->reference);
    call_and_reply(machine, lua, 2, slice_of(machine->sha, SHA1_TEXT_SIZE));
    return 0;
}

static int run_function(lua_State *lua)
{
    const struct request *request = lua_touserdata(lua, 1);
    struct script_machine *machine = request->machine;
    codecs_reset(lua);
    if (machine->has_arguments) {
        lua_pushnil(lua);
        sandbox_set_global(lua, "KEYS");
        lua_pushnil(lua);
        sandbox_set_global(lua, "ARGV");
        machine->has_arguments = false;
    }
    lua_rawgeti(lua, LUA_REGISTRYINDEX, request->entry->reference);
    if (!script_library_find(lua, request->call->function)) {
        script_reply_error(machine, "Function not found", (struct slice){0});
        return 0;
    }
    lua_rawgeti(lua, LUA_REGISTRYINDEX, machine->handler);
    lua_insert(lua, 3);
    push_array(lua, request->call->keys, request->call->key_count);
    push_array(lua, request->call->args, request->call->arg_count);
    call_and_reply(machine, lua, 3, script_string(lua, 2));
    return 0;
}

enum script_end script_run(struct script_machine *machine, const struct script_host *host,
                           const struct script_call *call, struct buf *out)
{
    const bool is_function = call->function.data != NULL;
    struct request request = {.machine = machine,
                              .entry = script_cache_find(&machine->cache, call->sha, is_function),
                              .call = call};
    CHECK(request.entry != NULL);
    begin_run(machine, host, call->sha);
    machine->client_protocol = call->protocol;
    run_in_sandbox(&request, is_function ? run_function : run_script);
    if (!host->keeps_heap || machine->end == SCRIPT_NO_MEMORY) drop_sandbox_if_large(machine);
    return finish_run(machine, out, out);
}
