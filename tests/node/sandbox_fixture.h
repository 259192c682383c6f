/* sandbox_fixture.h - runs scripts in a box, and in a plain state of Lua to compare with. */
#ifndef KV_TESTS_BOX_FIXTURE_H
#define KV_TESTS_BOX_FIXTURE_H

#include <lauxlib.h>
#include <lualib.h>
#include <stdio.h>

#include "node/lua/sandbox.h"
#include "storage/base/mem.h"
#include "tests/test.h"

#define MIB (UINT64_C(1) << 20)

struct boxed {
    struct sandbox *sandbox;
    uint64_t units_max, calls_max, memory_max, seed; /* of each run */
    jmp_buf *exit; /* Instead of stopping, it does not come back. */
    /* Of the last run: */
    uint64_t units, calls, size_peak;
    struct buf text; /* what it returned, with blanks between, or how it ended */
};

static inline struct boxed boxed_open(void)
{
    return (struct boxed){.sandbox = sandbox_create(),
                          .units_max = 40000000,
                          .calls_max = UINT64_MAX,
                          .memory_max = 16 * MIB};
}

static inline void boxed_close(struct boxed *boxed)
{
    sandbox_destroy(boxed->sandbox);
    buf_close(&boxed->text);
}

static inline bool boxed_work(void *context, uint64_t units)
{
    struct boxed *boxed = context;
    EXPECT_TRUE(boxed->units <= boxed->units_max && boxed->calls <= boxed->calls_max);
    boxed->units += units;
    boxed->calls++;
    if (sandbox_size(boxed->sandbox) > boxed->size_peak)
        boxed->size_peak = sandbox_size(boxed->sandbox);
    if (boxed->units <= boxed->units_max && boxed->calls <= boxed->calls_max) return true;
    if (boxed->exit != NULL) longjmp(*boxed->exit, 1);
    return false;
}

/* The values from @first on, with a zero byte behind them. */
static inline void show_values(lua_State *lua, int first, struct buf *text)
{
    text->size = 0;
    for (int i = first; i <= lua_gettop(lua); i++) {
        size_t size;
        const char *word = lua_tolstring(lua, i, &size);
        if (word == NULL) {
            word = !lua_isboolean(lua, i)  ? luaL_typename(lua, i)
                   : lua_toboolean(lua, i) ? "true"
                                           : "false";
            size = strlen(word);
        }
        if (i > first) buf_append(text, " ", 1);
        buf_append(text, word, size);
    }
    buf_append(text, "", 1);
}

struct boxed_script {
    struct boxed *boxed;
    struct slice source;
};

static inline int boxed_script(lua_State *lua)
{
    const struct boxed_script *script = lua_touserdata(lua, 1);
    if (sandbox_load(lua, script->source, "@script") != 0) return lua_error(lua);
    lua_call(lua, 0, LUA_MULTRET);
    show_values(lua, 2, &script->boxed->text);
    return 0;
}

static inline const char *boxed_call(struct boxed *boxed, lua_CFunction function, void *argument)
{
    const struct sandbox_run run = {boxed_work, NULL, boxed, boxed->memory_max, boxed->seed};
    boxed->units = boxed->calls = boxed->size_peak = 0;
    show_values(sandbox_state(boxed->sandbox), INT32_MAX, &boxed->text);
    const enum sandbox_end end = sandbox_call(boxed->sandbox, &run, function, argument);
    if (end == SANDBOX_STOPPED) return "(stopped)";
    if (end == SANDBOX_NO_MEMORY) return "(no memory)";
    if (end == SANDBOX_FAILED) show_values(sandbox_state(boxed->sandbox), 1, &boxed->text);
    return (const char *)boxed->text.data;
}

static inline const char *boxed_run(struct boxed *boxed, const char *source)
{
    struct boxed_script script = {boxed, slice_of(source, strlen(source))};
    return boxed_call(boxed, boxed_script, &script);
}

static inline int boxed_keep(lua_State *lua)
{
    lua_newtable(lua);
    sandbox_set_global(lua, "kept");
    return 0;
}

/* Gives scripts the table `kept`, which outlives them, as the upvalues of a library of functions do. */
static inline void boxed_add_kept(struct boxed *boxed)
{
    EXPECT_TEXT(boxed_call(boxed, boxed_keep, NULL), "");
}

/* Closes @lua. */
static inline void plain_run(lua_State *lua, const char *source, struct buf *text)
{
    luaL_openlibs(lua);
    if (luaL_loadbuffer(lua, source, strlen(source), "@script") == 0) {
        (void)lua_pcall(lua, 0, LUA_MULTRET, 0); /* An error is shown as results are. */
    }
    show_values(lua, 1, text);
    lua_close(lua);
}

struct example {
    const char *source, *result;
};

#define EXPECT_EXAMPLES(boxed, examples)                                                           \
    expect_examples(boxed, examples, sizeof(examples) / sizeof((examples)[0]))

static inline void expect_examples(struct boxed *boxed, const struct example *examples,
                                   size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const char *result = boxed_run(boxed, examples[i].source);
        if (strcmp(result, examples[i].result) != 0) fprintf(stderr, "%s\n", examples[i].source);
        EXPECT_TEXT(result, examples[i].result);
    }
}

#endif
