/* sandbox_inner.h - what the sources of a box share. */
#ifndef KV_LUA_SANDBOX_INNER_H
#define KV_LUA_SANDBOX_INNER_H

#include <lauxlib.h>

#include "node/lua/sandbox.h"
#include "node/lua/sandbox_heap.h"

/* Work is kept in ticks. One is a plain instruction of Lua, or a byte that a loop looks at. */
#define SANDBOX_UNIT_TICKS 64u
#define SANDBOX_COPY_BYTES 8u    /* that memcpy() or memcmp() get through in a tick */
#define SANDBOX_PIECE_SIZE 4096u /* of a string, between two looks at the work */

/* Tables that last for one run. They are made when needed, and their keys are weak. */
enum sandbox_note {
    SANDBOX_NOTE_ENVIRONMENTS, /* function or coroutine: what it had before setfenv() */
    SANDBOX_NOTE_NUMBERS,      /* object: what tostring() shows for its address */
    SANDBOX_NOTE_COUNT,
};

struct sandbox {
    struct sandbox_heap heap;
    lua_State *lua;
    int entry, globals, notes[SANDBOX_NOTE_COUNT]; /* in the registry; LUA_NOREF: none */
    /* Lua's own, where ours look at the arguments and then call them. */
    lua_CFunction format, sort, setfenv, tonumber, byte, coroutine_status;
    uint64_t settled_size; /* used after the last whole collection */
    const void *canary;    /* Garbage whose end tells that a cycle of the collector is over. */

    /* Of the run: */
    struct sandbox_run run; /* work is NULL between runs */
    lua_CFunction function;
    lua_State *running;      /* the coroutine */
    enum sandbox_end ending; /* SANDBOX_DONE: it is not */
    uint64_t ticks;          /* not told yet */
    uint64_t told_units;
    uint64_t live_max;           /* used, after a collection */
    uint64_t collect_size;       /* used, beyond which one is due */
    uint64_t used_max, held_max; /* beyond which the allocator refuses */
    uint64_t paced_bits;         /* large_bits of the heap when the hook was set */
    bool is_collection_due;
    bool is_unprotected;  /* Nobody would catch an error: the allocator must not refuse. */
    bool may_be_resizing; /* The last allocation may have been the array of a table. */
    uint64_t random;
    uint32_t number_count;
    int pause, step_factor; /* What collectgarbage() was told. It has no effect. */
};

/* ---- sandbox.c ---- */

void sandbox_tell(struct sandbox *sandbox); /* the work so far, to who runs it; raises nothing */
void sandbox_attend(struct sandbox *sandbox,
                    lua_State *lua); /* tells, collects if that is due, and ends if it has to */
void sandbox_set_hook(struct sandbox *sandbox); /* of the coroutine that runs */
void sandbox_end_with(struct sandbox *sandbox,
                      enum sandbox_end end); /* at the next instruction; raises nothing */
void sandbox_push_note(lua_State *lua, enum sandbox_note note);
lua_CFunction sandbox_original(lua_State *lua, const char *name); /* from the table on the top */

/* sandbox_work() in ticks. */
static inline void sandbox_spend(struct sandbox *sandbox, lua_State *lua, uint64_t ticks)
{
    sandbox->ticks += ticks;
    if (sandbox->ticks >= 64 * SANDBOX_UNIT_TICKS) sandbox_attend(sandbox, lua);
}

/* ---- sandbox_memory.c ---- */

void *sandbox_allocate(void *context, void *block, size_t old_size, size_t size);
void sandbox_bound_memory(struct sandbox *sandbox); /* from what it has now */
void sandbox_settle(struct sandbox *sandbox,
                    lua_State *lua); /* Collects, if earlier runs may have left much garbage. */
void sandbox_collect(struct sandbox *sandbox, lua_State *lua);
int sandbox_collectgarbage(lua_State *lua);

/* ---- sandbox_seal.c ---- */

/* Checks that the argument is a table, and replaces a read-only one by its fields. No script may get hold of those. */
void sandbox_check_readable(lua_State *lua, int argument);
void sandbox_check_writable(lua_State *lua, int argument);
void sandbox_restore_environments(struct sandbox *sandbox, lua_State *lua);

/* Each changes the library on the top of the stack. */
void sandbox_open_seal(struct sandbox *sandbox, lua_State *lua); /* the globals */
void sandbox_open_base(struct sandbox *sandbox, lua_State *lua); /* the globals */
void sandbox_open_coroutine(struct sandbox *sandbox, lua_State *lua);
void sandbox_open_math(struct sandbox *sandbox, lua_State *lua);
void sandbox_open_os(struct sandbox *sandbox, lua_State *lua);
void sandbox_open_string(struct sandbox *sandbox, lua_State *lua);
void sandbox_open_patterns(lua_State *lua); /* string */
void sandbox_open_table(struct sandbox *sandbox, lua_State *lua);

/* ---- sandbox_text.c: a string in the making ---- */

/* luaL_Buffer takes 8 KiB of the C stack, counts nothing, and makes garbage of many times the size of its result. */
struct sandbox_text {
    struct sandbox *sandbox;
    lua_State *lua;
    int slot; /* of the stack: holds the bytes once they outgrow @first */
    char *data;
    size_t size, capacity;
    char first[256];
};

void sandbox_text_init(struct sandbox_text *text, lua_State *lua);   /* pushes its slot */
void sandbox_text_reserve(struct sandbox_text *text, uint64_t size); /* so many bytes more */
/* A script must still reach @data, or it may be collected meanwhile. */
void sandbox_text_add(struct sandbox_text *text, const char *data, size_t size);
void sandbox_text_add_top(struct sandbox_text *text); /* pops a string or a number */
void sandbox_text_push(struct sandbox_text *text);

#endif
