/* script_inner.h - internals shared by the source files of script.h.
 *
 * A run may end at any Lua allocation, through an error or because the host never returns. Everything that a run
 * holds must therefore be in the sandbox or in a buffer of the machine. */
#ifndef KV_LUA_SCRIPT_INNER_H
#define KV_LUA_SCRIPT_INNER_H

#include "node/lua/sandbox.h"
#include "node/lua/script.h"
#include "node/resp/resp.h"

#define SCRIPT_BUCKET_COUNT 1024u
#define SCRIPT_BYTES_PER_UNIT 256u /* Bytes copied per unit of work. */

/* A compiled script or library. */
struct script_entry {
    char sha[SHA1_TEXT_SIZE];
    bool is_library;
    uint32_t flags;
    int reference; /* Registry reference to the script's function or the library's table. */
    uint16_t next; /* Next entry in the bucket: an index plus one, or 0. */
    uint64_t size; /* Size of the source. */
    uint64_t used; /* Cache clock at the last use. */
};

struct script_cache {
    struct script_entry entries[SCRIPT_CACHE_COUNT_MAX];
    uint16_t buckets[SCRIPT_BUCKET_COUNT]; /* an index plus one, or 0 */
    uint32_t count;
    uint64_t size; /* Total size of all entries. */
    uint64_t clock;
};

struct script_machine {
    struct sandbox *sandbox; /* NULL: nothing is compiled */
    struct script_cache cache;
    int handler; /* Registry reference to the error handler, which runs before the stack unwinds. */
    /* Registry reference to the `redis` table that a library sees while it loads. */
    int loading_api;
    int library; /* Registry reference to the table of the library being loaded, or loaded last. */
    bool has_arguments; /* KEYS and ARGV are globals. */

    /* ---- state of the current run ---------------------------------------------------------------- */
    const struct script_host *host;
    enum script_end end; /* Outcome of the run, unless the sandbox reports another. */
    char sha[SHA1_TEXT_SIZE + 1];
    int protocol;              /* RESP version of redis.call(). */
    int client_protocol;       /* RESP version of the reply. */
    bool is_loading;           /* A library is being loaded. */
    struct resp_parser header; /* Splits a shebang line into words. */
    struct buf text;           /* The source; later a buffer for building any text. */
    struct buf place;          /* Where an error was raised: "@user_script:1". */
    struct buf reply;          /* The reply, or the outline of a library. */
    struct buf args;   /* Command arguments: slices, then the digits of numeric arguments. */
    struct buf levels; /* Stack of the nested tables being converted to the reply. */
};

/* Returns the machine of a function created by script_push_function(). */
static inline struct script_machine *script_machine_of(lua_State *lua)
{
    return lua_touserdata(lua, lua_upvalueindex(1));
}
static inline void script_push_function(struct script_machine *machine, lua_State *lua,
                                        lua_CFunction function)
{
    lua_pushlightuserdata(lua, machine);
    lua_pushcclosure(lua, function, 1);
}
/* Returns a string, or converts a number to one. For any other type, data is NULL. */
static inline struct slice script_string(lua_State *lua, int index)
{
    size_t size = 0;
    const char *data = lua_tolstring(lua, index, &size);
    return slice_of(data, size);
}
/* Redis treats messages and names as C strings. */
static inline struct slice script_until_nul(struct slice text)
{
    return slice_of(text.data, text.size > 0 ? strnlen((const char *)text.data, text.size) : 0);
}

/* ---- script_cache.c ---- */

struct script_entry *script_cache_find(struct script_cache *cache, const char *sha,
                                       bool is_library);
/* Pops the value of @entry and caches it. Evicts an entry of the same name, then the least recently used entries
 * until @entry fits. */
void script_cache_add(struct script_cache *cache, lua_State *lua, const struct script_entry *entry);
void script_cache_clear(struct script_cache *cache);

/* script_header.c. These strip the shebang line from @text. On false, the reply holds the error. */

bool script_header_read(struct script_machine *machine, struct slice *text, uint32_t *flags);
/* @name points into machine.header. */
bool script_header_read_library(struct script_machine *machine, struct slice *text,
                                struct slice *name);
/* Returns 0 for an unknown name. */
uint32_t script_flag_of(struct slice name, bool is_any_case);
/* Returns NULL, or the reason why @name is not a valid library or function name. */
const char *script_name_error(struct slice name);

/* ---- script_api.c ---- */

/* Sets the globals `redis` and `server`, and loading_api. */
void script_api_open(struct script_machine *machine, lua_State *lua);
/* Raises {err = "ERR @text"}. */
int script_raise(lua_State *lua, const char *text);

/* ---- script_library.c ---- */

/* Runs the compiled library on top of the stack and replaces it with its table. On false, the reply holds the error. */
bool script_library_run(struct script_machine *machine, lua_State *lua);
int script_library_register(lua_State *lua); /* redis.register_function() */
/* Replaces the library table on top of the stack with a function's registered name and the function itself. False if
 * not found. */
bool script_library_find(lua_State *lua, struct slice name);

/* ---- script_value.c: from RESP to Lua ---- */

void script_value_push(lua_State *lua, struct slice reply, int protocol);
/* Pushes an error table. @text starts with the error code, or is a single word. */
void script_value_push_error(lua_State *lua, struct slice text);

/* ---- script_reply.c: from Lua to RESP ---- */

/* Pops the top value and appends it to the reply. */
void script_reply_value(struct script_machine *machine, lua_State *lua);
/* Replaces the reply with an error made of @count @parts, and sets SCRIPT_FAILED. Does not call the host. */
void script_reply_failure(struct script_machine *machine, const struct slice *parts,
                          uint32_t count);
/* Like script_reply_failure(), with the error "ERR @text@detail", up to a zero byte. Returns false. */
bool script_reply_error(struct script_machine *machine, const char *text, struct slice detail);
/* Accounts for @size more bytes of reply, and stops the run if the reply would be too long. */
void script_reply_reserve(struct script_machine *machine, lua_State *lua, uint64_t size);
/* Sets two @parts from the error on top of the stack: a prefix ("ERR " or empty) and the message. The message of an
 * error table stays on the stack, above the table. */
void script_reply_message(lua_State *lua, struct slice *parts);

#endif
