/* sandbox_inner.h - internals shared by the source files of the sandbox. */
#ifndef KV_LUA_SANDBOX_INNER_H
#define KV_LUA_SANDBOX_INNER_H

#include <lauxlib.h>

#include "node/lua/sandbox.h"
#include "node/lua/sandbox_heap.h"

/* Work is counted in ticks. A tick is one simple Lua instruction, or one byte examined by a loop. */
#define SANDBOX_UNIT_TICKS 64u
#define SANDBOX_COPY_BYTES 8u    /* Bytes that memcpy() or memcmp() process per tick. */
#define SANDBOX_PIECE_SIZE 4096u /* Bytes of a string processed between two work checks. */

/* Weak-keyed tables that are created on demand and last for one run. */
enum sandbox_weak_table {
    SANDBOX_WEAK_ENVIRONMENTS, /* Function or coroutine -> its environment before setfenv(). */
    SANDBOX_WEAK_NUMBERS, /* Object -> the number that tostring() shows instead of its address. */
    SANDBOX_WEAK_COUNT,
};

struct sandbox {
    struct sandbox_heap heap;
    lua_State *lua;
    int entry, globals, notes[SANDBOX_WEAK_COUNT]; /* Registry references; LUA_NOREF: none. */
    /* The original Lua functions, which our wrappers call after checking the arguments. */
    lua_CFunction format, sort, setfenv, tonumber, byte, coroutine_status;
    uint64_t settled_size; /* Bytes in use after the last full collection. */
    const void *canary;    /* A garbage object; its collection signals the end of a GC cycle. */

    /* State of the current run. */
    struct sandbox_run run; /* work is NULL between runs */
    lua_CFunction function;
    lua_State *running;      /* The running coroutine. */
    enum sandbox_end ending; /* SANDBOX_DONE: the run is not ending. */
    uint64_t ticks;          /* Work not yet reported. */
    uint64_t reported_units;
    uint64_t live_max;           /* Limit on the bytes in use after a collection. */
    uint64_t collect_size;       /* Bytes in use above which a collection is due. */
    uint64_t used_max, held_max; /* Limits above which allocations fail. */
    uint64_t hook_large_bits;    /* The heap's large_bits when the hook was set. */
    bool is_collection_due;
    bool is_unprotected;  /* No handler would catch an error, so allocations must not fail. */
    bool may_be_resizing; /* The last allocation may have been the array of a table. */
    uint64_t random;
    uint32_t number_count;
    int pause, step_factor; /* Values passed to collectgarbage(); they have no effect. */
};

/* ---- sandbox.c ---- */

/* Reports the work so far to the caller. Never raises. */
void sandbox_report_work(struct sandbox *sandbox);
/* Counts @ticks, reports work, collects garbage if due, and ends the run if required. */
void sandbox_safepoint(struct sandbox *sandbox, lua_State *lua, uint64_t ticks);
void sandbox_set_hook(struct sandbox *sandbox); /* Sets the hook of the running coroutine. */
/* Ends the run at the next instruction. Never raises. */
void sandbox_abort(struct sandbox *sandbox, enum sandbox_end end);
void sandbox_push_weak_table(lua_State *lua, enum sandbox_weak_table note);
/* Looks up @name in the table on top of the stack. */
lua_CFunction sandbox_original(lua_State *lua, const char *name);

/* sandbox_work() in ticks. */
static inline void sandbox_charge(struct sandbox *sandbox, lua_State *lua, uint64_t ticks)
{
    sandbox->ticks += ticks;
    if (sandbox->ticks >= 64 * SANDBOX_UNIT_TICKS) sandbox_safepoint(sandbox, lua, 0);
}

/* ---- sandbox_memory.c ---- */

void *sandbox_allocate(void *context, void *block, size_t old_size, size_t size);
/* Sets the memory limits relative to the current usage. */
void sandbox_set_limits(struct sandbox *sandbox);
/* Collects garbage if earlier runs may have left a lot. */
void sandbox_collect_stale(struct sandbox *sandbox, lua_State *lua);
void sandbox_collect(struct sandbox *sandbox, lua_State *lua);
int sandbox_collectgarbage(lua_State *lua);

/* ---- sandbox_intern.c ---- */

/* Verifies, on a new state, that the linked Lua has the expected layout and uses our string interning. */
void sandbox_intern_check(lua_State *lua);

/* ---- sandbox_seal.c ---- */

/* Checks that the argument is a table, and replaces a read-only table with its backing table. A script must never
 * obtain a backing table. */
void sandbox_check_readable(lua_State *lua, int argument);
void sandbox_check_writable(lua_State *lua, int argument);
void sandbox_restore_environments(struct sandbox *sandbox, lua_State *lua);

/* Each function modifies the library on top of the stack. */
void sandbox_open_seal(lua_State *lua); /* the globals */
void sandbox_open_base(lua_State *lua); /* the globals */
void sandbox_open_coroutine(lua_State *lua);
void sandbox_open_math(lua_State *lua);
void sandbox_open_os(lua_State *lua);
void sandbox_open_string(lua_State *lua);
void sandbox_open_patterns(lua_State *lua); /* string */
void sandbox_open_table(lua_State *lua);

/* ---- sandbox_text.c: string builder ---------------------------------------------------------- */

/* Replaces luaL_Buffer, which takes 8 KiB of C stack, counts no work, and creates garbage many times the size of its
 * result. */
struct sandbox_text {
    struct sandbox *sandbox;
    lua_State *lua;
    int slot; /* Stack slot that holds the bytes once they outgrow @first. */
    char *data;
    size_t size, capacity;
    char first[256];
};

/* Pushes the builder's stack slot. */
void sandbox_text_init(struct sandbox_text *text, lua_State *lua);
/* Reserves @size more bytes. */
void sandbox_text_reserve(struct sandbox_text *text, uint64_t size);
/* @data must stay reachable from Lua, or it may be collected during the call. */
void sandbox_text_add(struct sandbox_text *text, const char *data, size_t size);
void sandbox_text_add_top(struct sandbox_text *text); /* pops a string or a number */
void sandbox_text_push(struct sandbox_text *text);

#endif
