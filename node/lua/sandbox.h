/* sandbox.h - one state of Lua 5.1 that a script cannot leave, change for others, or keep for ever.
 *
 * Its memory is counted and bounded. Its work is counted, that of library functions too, and told to whoever runs it,
 * who may stop it; no pcall() catches that. Globals, libraries and the metatables of basic types are read-only, so
 * nothing that a script does outlives it. It knows no clock, file or address: the same calls give the same results,
 * but for the order of pairs() over keys that are tables or functions. */
#ifndef KV_LUA_SANDBOX_H
#define KV_LUA_SANDBOX_H

#include <stdbool.h>
#include <stdint.h>

#include <lua.h>

#include "storage/base/bytes.h"

#define SANDBOX_STACK_SIZE (2u * 1024u * 1024u) /* of the C stack: no script takes more */

struct sandbox;

/* Who runs a script. A unit of work is some 250 ns. @work is called after each 64 units or so, also from within the
 * allocator; false stops the script. It may switch to another stack and never come back, as long as nobody uses the box
 * meanwhile but sandbox_destroy(). What is left at the end of a run is not told.
 *
 * An instruction that walks a long string, or keys that collide, counts as any other. So @work is also called after at
 * most 256 instructions, and after fewer while the box has large objects, even with 0 units: who has a clock should
 * look at it there. docs/internals/decisions/0010-lua-in-a-box.md says what nothing interrupts. */
struct sandbox_run {
    bool (*work)(void *context, uint64_t units);
    void *context;
    uint64_t
        memory_max; /* bytes that it may grow by; with garbage twice, in sandbox_size() three times that */
    uint64_t seed; /* of math.random() */
};

enum sandbox_end {
    SANDBOX_DONE,
    SANDBOX_FAILED,    /* by an error of Lua, which is on the top of the stack */
    SANDBOX_STOPPED,   /* by sandbox_stop(), or because @work said so */
    SANDBOX_NO_MEMORY, /* beyond memory_max */
};

/* With Lua's own libraries, as far as scripts have them. */
struct sandbox *sandbox_create(void);
/* At any time, also in the middle of a run. It visits no object of less than 2 KiB. NULL is allowed. */
void sandbox_destroy(struct sandbox *sandbox);
struct sandbox *sandbox_of(lua_State *lua); /* of any coroutine, in constant time */
uint64_t sandbox_size(const struct sandbox *sandbox);

/* Calls @function, protected, with @argument as a light userdata. All use of the state happens within this. The
 * stack is empty again at the next call. However it ends, the box is as usable as ever. Garbage stays until later
 * runs collect it, as part of their work: replace a box that has grown large. */
enum sandbox_end sandbox_call(struct sandbox *sandbox, const struct sandbox_run *run,
                              lua_CFunction function, void *argument);
lua_State *
sandbox_state(const struct sandbox *sandbox); /* to read the error after SANDBOX_FAILED */

/* ---- from within sandbox_call(); all but sandbox_is_ending() may raise an error ------------------------------ */

/* Counts the work of a C function. It may collect garbage, as lua_pushstring() may. */
void sandbox_work(lua_State *lua, uint64_t units);
/* Ends the run with SANDBOX_STOPPED. */
_Noreturn void sandbox_stop(lua_State *lua);
/* It was stopped, or is out of memory: whoever caught an error has to raise it again. */
bool sandbox_is_ending(const struct sandbox *sandbox);
/* As lua_load(), of source text alone. @text is read between calls of @work. */
int sandbox_load(lua_State *lua, struct slice text, const char *name);
/* Replaces the table on the top by a read-only one with the same fields, which pairs(), next() and rawget() see.
 * Tables among them have to be sealed by themselves. */
void sandbox_seal(lua_State *lua);
/* To lua_next() and lua_rawget() such a table is empty. Ask before a lua_rawset() or lua_setmetatable() on a table that
 * came from a script: they would change it for all runs to come. */
bool sandbox_is_sealed(lua_State *lua, int index);
/* Pops a value and makes it a global of scripts; nil removes one. Cheap enough for KEYS and ARGV. */
void sandbox_set_global(lua_State *lua, const char *name);
/* Replaces the table on the top by an environment with its fields, for lua_setfenv(): read-only, and what it lacks is
 * an error, as with the globals. */
void sandbox_seal_environment(lua_State *lua);
/* The environment at @index shows the globals from now on, instead of its own fields. */
void sandbox_open_environment(lua_State *lua, int index);

#endif
