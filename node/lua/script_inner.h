/* script_inner.h - what the sources of a machine share.
 *
 * A run may end at any allocation of Lua, by an error or because the host never comes back. So all that it holds is in
 * the box or in a buffer of the machine. */
#ifndef KV_LUA_SCRIPT_INNER_H
#define KV_LUA_SCRIPT_INNER_H

#include "client/resp/resp.h"
#include "node/lua/sandbox.h"
#include "node/lua/script.h"

#define SCRIPT_BUCKET_COUNT 1024u
#define SCRIPT_BYTES_PER_UNIT 256u /* that are copied in a unit of work */

/* Something that is compiled. */
struct script_entry {
    char sha[SHA1_TEXT_SIZE];
    bool is_library;
    uint32_t flags;
    int reference; /* in the registry: the function of a script; the table of a library */
    uint16_t next; /* in its bucket: an index plus one, or 0 */
    uint64_t size; /* of its source */
    uint64_t used; /* by the clock of the cache */
};

struct script_cache {
    struct script_entry entries[SCRIPT_CACHE_COUNT_MAX];
    uint16_t buckets[SCRIPT_BUCKET_COUNT]; /* an index plus one, or 0 */
    uint32_t count;
    uint64_t size; /* of all entries */
    uint64_t clock;
};

struct script_machine {
    struct sandbox *sandbox; /* NULL: nothing is compiled */
    struct script_cache cache;
    int handler;        /* in the registry: what sees an error before the stack unwinds */
    int loading_api;    /* in the registry: the table `redis` of a library that loads */
    int library;        /* in the registry: the table of the library that loads, or did last */
    bool has_arguments; /* KEYS and ARGV are globals. */

    /* ---- of the run ---- */
    const struct script_host *host;
    enum script_end end; /* what the run says of itself, unless the box knows better */
    char sha[SHA1_TEXT_SIZE + 1];
    int protocol;              /* of redis.call() */
    int client_protocol;       /* of the reply */
    bool is_loading;           /* a library */
    struct resp_parser header; /* the words of a shebang line */
    struct buf text;           /* the source; later any text that is being put together */
    struct buf place;          /* where an error was raised: "@user_script:1" */
    struct buf reply;          /* or the outline of a library */
    struct buf args;           /* of a command: slices, then the digits of its numbers */
    struct buf levels;         /* of the tables within each other that become the reply */
};

/* Of a function that script_push_function() made. */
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
/* A string, or a number, which becomes one. Of anything else data is NULL. */
static inline struct slice script_string(lua_State *lua, int index)
{
    size_t size = 0;
    const char *data = lua_tolstring(lua, index, &size);
    return slice_of(data, size);
}
/* Redis takes messages and names for strings of C. */
static inline struct slice script_before_zero(struct slice text)
{
    return slice_of(text.data, text.size > 0 ? strnlen((const char *)text.data, text.size) : 0);
}

/* ---- script_cache.c ---- */

struct script_entry *script_cache_find(struct script_cache *cache, const char *sha,
                                       bool is_library);
/* Pops the value of @entry. Forgets what has its name, and what was not used for longest until it fits. */
void script_cache_add(struct script_cache *cache, lua_State *lua, const struct script_entry *entry);
void script_cache_clear(struct script_cache *cache);

/* ---- script_header.c: false with the error as the reply. @text loses its shebang line ---- */

bool script_header_read(struct script_machine *machine, struct slice *text, uint32_t *flags);
/* @name lies in the header of the machine. */
bool script_header_read_library(struct script_machine *machine, struct slice *text,
                                struct slice *name);
/* 0: there is none of that name. */
uint32_t script_flag_of(struct slice name, bool is_any_case);
/* NULL, or why that is no name of a library or a function. */
const char *script_name_fault(struct slice name);

/* ---- script_api.c ---- */

/* Sets the globals `redis` and `server`, and loading_api. */
void script_api_open(struct script_machine *machine, lua_State *lua);
/* Raises {err = "ERR @text"}. */
int script_raise(lua_State *lua, const char *text);

/* ---- script_library.c ---- */

/* Runs the compiled library on the top, and replaces it by its table. False with the error as the reply. */
bool script_library_run(struct script_machine *machine, lua_State *lua);
int script_library_register(lua_State *lua); /* redis.register_function() */
/* Replaces the table of a library on the top by the registered name of a function and the function. False: none. */
bool script_library_find(lua_State *lua, struct slice name);

/* ---- script_value.c: from RESP to Lua ---- */

void script_value_push(lua_State *lua, struct slice reply, int protocol);
/* The table of an error whose @text begins with its code, or is a single word. */
void script_value_push_error(lua_State *lua, struct slice text);

/* ---- script_reply.c: from Lua to RESP ---- */

/* Appends the value on the top to the reply, and pops it. */
void script_reply_value(struct script_machine *machine, lua_State *lua);
/* Makes an error of @count @parts the whole reply, and SCRIPT_FAILED the end. Does not call the host. */
void script_reply_failure(struct script_machine *machine, const struct slice *parts,
                          uint32_t count);
/* The same with the error "ERR @text@detail". */
void script_reply_refusal(struct script_machine *machine, const char *text, struct slice detail);
/* Counts @size bytes that the reply is about to grow by, and stops the run if it would be too long. */
void script_reply_reserve(struct script_machine *machine, lua_State *lua, uint64_t size);
/* The message of the error on the top, which is a table. It stays on the stack, above the table. */
struct slice script_reply_message(lua_State *lua);

#endif
