/* What scripts see in a box, that they change nothing of it, and the bounds of their work and memory. */
#include <pthread.h>

#include "node/lua/sandbox_heap.h"
#include "storage/base/prng.h"
#include "tests/node/sandbox_fixture.h"

#define READ_ONLY "Attempt to modify a readonly table"
#define NO_GLOBAL "script:1: Script attempted to access nonexistent global variable "
#define STOPPED "(stopped)"
#define NO_MEMORY "(no memory)"

/* ---- what scripts see ---------------------------------------------------------------------------------- */

TEST(sandbox, scripts_have_these_names_and_no_others)
{
    static const struct example examples[] = {
        {"local t = {} for name in pairs(_G) do t[#t + 1] = name end table.sort(t) return "
         "unpack(t)",
         "_G _VERSION assert collectgarbage coroutine error gcinfo getfenv getmetatable ipairs "
         "load "
         "loadstring math next os pairs pcall rawequal rawget rawset select setfenv setmetatable "
         "string table tonumber tostring type unpack xpcall"},
        {"return next(os), next(os, 'clock')", "clock nil"},
        {"return x", NO_GLOBAL "'x'"},
        {"return _G[1]", NO_GLOBAL "'1'"},
        {"return rawget(_G, 'x'), string.x, rawget(_G, 'string') == string", "nil nil true"},
        {"return getmetatable(string), getmetatable('').__index == string", "nil true"},
        {"return getfenv() == _G, getfenv(0) == _G, getfenv(pcall) == _G", "true true true"},
        {"return pcall(error, {err = 'ERR of a command'})", "false ERR of a command"},
        {"return setmetatable({}, {__index = math}).pi == math.pi", "true"},
    };
    struct boxed boxed = boxed_open();
    EXPECT_EXAMPLES(&boxed, examples);
    boxed_close(&boxed);
}

TEST(sandbox, no_way_of_writing_reaches_what_scripts_share)
{
    static const struct example examples[] = {
        {"x = 1", "script:1: " READ_ONLY},
        {"string = nil", "script:1: " READ_ONLY},
        {"string.len = nil", "script:1: " READ_ONLY},
        {"getmetatable(_G).__index = {}", "script:1: " READ_ONLY},
        {"getfenv(tostring).x = 1", "script:1: " READ_ONLY},
        {"setmetatable({}, {__newindex = math}).pi = 3", "script:1: " READ_ONLY},
        {"local _, t = pairs(math) t.pi = 3", "script:1: " READ_ONLY},
        {"table.foreach(_G, function(_, t) if type(t) == 'table' then t.x = 1 end end)",
         "script:1: " READ_ONLY},
        {"loadstring('x = 1', '=inner')()", "inner:1: " READ_ONLY},
        {"rawset(_G, 'x', 1)", READ_ONLY},
        {"rawset(getmetatable(''), '__index', 1)", READ_ONLY},
        {"table.insert(math, 1)", READ_ONLY},
        {"table.insert(math, 1, 1)", READ_ONLY},
        {"setmetatable(_G, nil)", READ_ONLY},
        {"setmetatable(table, {})", READ_ONLY},
        {"table.sort(math) return table.remove(math), #math, math[1], math.pi > 3.1",
         "nil 0 nil true"},
    };
    struct boxed boxed = boxed_open();
    EXPECT_EXAMPLES(&boxed, examples);
    boxed_close(&boxed);
}

TEST(sandbox, environments_and_settings_end_with_the_run)
{
    static const struct example examples[] = {
        {"function kept.f() return type(string) end "
         "function kept.own() setfenv(1, {}) end "
         "kept.thread = coroutine.wrap(function() setfenv(0, {}) coroutine.yield() "
         "  return getfenv(0) == _G end) "
         "setfenv(kept.f, {}) setfenv(kept.f, {type = type}) kept.own() kept.thread() "
         "setfenv(0, {}) return kept.f(), loadstring('return string')()",
         "nil nil"},
        {"return kept.f(), getfenv(kept.own) == _G, getfenv(0) == _G, kept.thread()",
         "table true true true"},
        {"setfenv(kept.f, {}) setfenv(0, {}) while true do end", STOPPED},
        {"return kept.f()", "table"},
        {"collectgarbage('stop') collectgarbage('setstepmul', 1) "
         "return collectgarbage('setpause', 1e6), collectgarbage('setpause', 1e6)",
         "200 1000000"},
        {"for i = 1, 3e4 do local _ = {} end "
         "return gcinfo() < 500, collectgarbage('setpause'), collectgarbage('setstepmul')",
         "true 200 200"},
    };
    struct boxed boxed = boxed_open();
    boxed.units_max = 200000;
    boxed_add_kept(&boxed);
    EXPECT_EXAMPLES(&boxed, examples);
    boxed_close(&boxed);
}

static int run_in_environment(lua_State *lua)
{
    lua_newtable(lua);
    lua_pushinteger(lua, 7);
    lua_setfield(lua, -2, "own");
    sandbox_seal_environment(lua);
    EXPECT_TRUE(sandbox_is_sealed(lua, 2));
    static const char source[] = "local own = own return function() return own, _VERSION end";
    EXPECT_EQ(sandbox_load(lua, slice_of(source, strlen(source)), "@script"), 0);
    lua_pushvalue(lua, 2);
    lua_setfenv(lua, 3);
    lua_call(lua, 0, 1);
    lua_pushvalue(lua, 3);
    EXPECT_EQ(lua_pcall(lua, 0, 0, 0), LUA_ERRRUN);
    lua_insert(lua, 3);
    sandbox_open_environment(lua, 2);
    lua_call(lua, 0, 2);
    show_values(lua, 3, lua_touserdata(lua, 1));
    return 0;
}

TEST(sandbox, an_environment_has_its_own_fields_until_it_is_opened)
{
    struct boxed boxed = boxed_open();
    EXPECT_TEXT(boxed_call(&boxed, run_in_environment, &boxed.text),
                NO_GLOBAL "'_VERSION' 7 Lua 5.1");
    boxed_close(&boxed);
}

TEST(sandbox, chance_time_and_names_of_objects_depend_on_the_run_alone)
{
    static const char source[] = "local t = {} return tostring(t), tostring(type), tostring(t), "
                                 "math.random(1e9), math.random(1e9)";
    struct boxed boxed = boxed_open();
    char first[200];
    snprintf(first, sizeof(first), "%s", boxed_run(&boxed, source));
    static const char names[] = "table: 0x000000000001 function: 0x000000000002 "
                                "table: 0x000000000001 ";
    EXPECT_BYTES(first, names, strlen(names));
    /* What Redis answers. */
    EXPECT_TEXT(boxed_run(&boxed, "math.randomseed(10) return math.random(), math.random(-5, 500)"),
                "0.87885112309775 397");
    EXPECT_TEXT(boxed_run(&boxed, source), first);
    boxed.seed = 1;
    EXPECT_NE(strcmp(boxed_run(&boxed, source), first), 0);
    EXPECT_TEXT(boxed_run(&boxed, "while os.clock() < 0.01 do end"), "");
    EXPECT_LE(39900, boxed.units);
    EXPECT_LE(boxed.units, 40100);
    boxed_close(&boxed);
}

/* ---- work ---------------------------------------------------------------------------------------------- */

/* The end comes from @cause, and each of these tries to go on after it. */
static void expect_no_catch(const char *cause, const char *end)
{
    static const char *const catchers[] = {
        "pcall(f)",
        "pcall(pcall, pcall, f)",
        "xpcall(f, function() kept.after = 1 while true do end end)",
        "xpcall(error, f)",
        "coroutine.resume(coroutine.create(f))",
        "pcall(coroutine.wrap(function() pcall(coroutine.wrap(f)) kept.after = 1 end))",
        "load(f)",
        "pcall(table.sort, {1, 2}, f)",
        "pcall(string.gsub, 'a', 'a', f)",
        "pcall(tostring, setmetatable({}, {__tostring = f}))",
    };
    struct boxed boxed = boxed_open();
    boxed.units_max = 100000;
    boxed.memory_max = MIB / 8;
    boxed_add_kept(&boxed);
    for (size_t i = 0; i < sizeof(catchers) / sizeof(catchers[0]); i++) {
        char source[300];
        snprintf(source, sizeof(source), "local function f() %s end %s kept.after = 1", cause,
                 catchers[i]);
        EXPECT_TEXT(boxed_run(&boxed, source), end);
        EXPECT_TEXT(boxed_run(&boxed, "return kept.after"), "nil");
    }
    boxed_close(&boxed);
}

TEST(sandbox, nothing_catches_a_stop)
{
    expect_no_catch("while true do end", STOPPED);
}

TEST(sandbox, nothing_catches_the_end_of_memory)
{
    expect_no_catch("local t while true do t = {t} end", NO_MEMORY);
    expect_no_catch("local _ = ('x'):rep(1e9)", NO_MEMORY);
}

/* Each is a few instructions, and makes next to nothing: only the function itself can count its work. */
TEST(sandbox, one_long_call_of_a_library_is_stopped)
{
    static const char *const sources[] = {
        "('a'):rep(40):find(('a*'):rep(40) .. 'b')",
        "('a'):rep(40):match(('a-'):rep(40) .. 'b')",
        "('a'):rep(40):gmatch(('a?'):rep(40) .. 'b')()",
        "('a'):rep(40):gsub(('a+'):rep(20) .. 'b', '')",
        "kept.text:find('^a*')",
        "kept.text:find('^%bab')",
        "kept.text:find('b', 1, true)",
        "kept.text:gsub('', '')",
        "kept.text:gsub('a', {a = ''})",
        "('b'):gmatch(kept.set)()",
        "('b'):gsub('', kept.escapes)",
        "tonumber(kept.text)",
        "string.format('%.1s', kept.text)",
        "loadstring(kept.comment, 'name')",
        "table.insert({}, -2^31, 1)",
        "table.remove(kept.list, 1)",
        "table.concat(kept.list)",
        "table.maxn(kept.list)",
        "table.foreach(kept.list, none)",
        "table.foreachi(kept.list, none)",
        "table.sort(kept.list)",
        "table.sort(kept.list, none)",
        "table.sort({kept.text, kept.text, kept.text, kept.text})",
        "collectgarbage()",
        "collectgarbage('step', 2^30)",
    };
    struct boxed boxed = boxed_open();
    boxed_add_kept(&boxed);
    EXPECT_TEXT(boxed_run(&boxed, "kept.text = ('a'):rep(4e5) kept.set = '[' .. kept.text .. ']' "
                                  "kept.comment = '--' .. kept.text "
                                  "kept.escapes = ('%0'):rep(1e5) "
                                  "kept.list = {} "
                                  "for i = 1, 5e4 do kept.list[i] = '' end"),
                "");
    for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++) {
        char source[200];
        snprintf(source, sizeof(source), "local none = (''):gmatch('x') return %s", sources[i]);
        boxed.units_max = 40000000;
        EXPECT_TEXT(boxed_run(&boxed, ""), "");
        boxed.units_max = 2000;
        EXPECT_EXAMPLES(&boxed, ((struct example[]){{source, STOPPED}}));
    }
    boxed_close(&boxed);
}

TEST(sandbox, coroutines_that_each_do_little_are_counted)
{
    struct boxed boxed = boxed_open();
    EXPECT_TEXT(boxed_run(&boxed, "local f = coroutine.wrap(function() while true do "
                                  "  for i = 1, 200 do end coroutine.yield() end end) "
                                  "for i = 1, 1000 do f() end"),
                "");
    EXPECT_LE(1000 * 200 / 64, boxed.units);
    boxed_close(&boxed);
}

TEST(sandbox, beside_a_long_string_work_is_told_after_few_instructions)
{
    struct boxed boxed = boxed_open();
    boxed_add_kept(&boxed);
    EXPECT_TEXT(boxed_run(&boxed,
                          "kept.loop = coroutine.wrap(function() for i = 1, 1e4 do end end) "
                          "for i = 1, 1e4 do end"),
                "");
    EXPECT_LT(boxed.calls, 60);
    EXPECT_TEXT(boxed_run(&boxed, "kept.text = ('x'):rep(2^22)"), "");
    EXPECT_TEXT(boxed_run(&boxed, "kept.loop() for i = 1, 1e4 do end"), "");
    EXPECT_LE(2 * 10000 / 4, boxed.calls);
    boxed_close(&boxed);
}

/* ---- the stack of C ------------------------------------------------------------------------------------ */

static void *run_deep_scripts(void *context)
{
    static const char *const sources[] = {
        "local function f() return (('a'):gsub('a', f)) end f()",
        "local function f() table.sort({1, 2, 3}, f) end f()",
        "local function f() coroutine.wrap(f)() end f()",
        "local function f() load(f) end f()",
        "local function f() ('%d'):format({}) end xpcall(f, f)",
        "local function f() string.char(-1) end xpcall(f, f)",
        "local function f() loadstring(('return function() '):rep(300)) pcall(f) end f()",
        "local function f() return 1 + f() end xpcall(f, f)",
        "local a = ('a'):rep(1e5) assert(#a:match(('a?'):rep(1e5)) == 1e5)",
    };
    struct boxed *boxed = context;
    for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++) {
        if (boxed_run(boxed, sources[i])[0] == '(') return NULL;
    }
    return boxed;
}

TEST(sandbox, the_deepest_scripts_fit_into_its_stack)
{
    struct boxed boxed = boxed_open();
    pthread_attr_t attributes;
    pthread_t thread;
    void *result;
    EXPECT_EQ(pthread_attr_init(&attributes), 0);
    EXPECT_EQ(pthread_attr_setstacksize(&attributes, SANDBOX_STACK_SIZE * 3 / 4), 0);
    EXPECT_EQ(pthread_create(&thread, &attributes, run_deep_scripts, &boxed), 0);
    EXPECT_EQ(pthread_join(thread, &result), 0);
    EXPECT_EQ(pthread_attr_destroy(&attributes), 0);
    EXPECT_TRUE(result != NULL);
    EXPECT_TEXT((const char *)boxed.text.data, "");
    boxed_close(&boxed);
}

/* ---- memory -------------------------------------------------------------------------------------------- */

TEST(sandbox, garbage_does_not_count_and_what_lives_does)
{
    static const struct example examples[] = {
        /* Lua's collector takes a small step for each of these strings, and has many tables to mark. */
        {"local t = {} for i = 1, 4000 do t[i] = {} end "
         "local s = ('x'):rep(1e5) for i = 1, 200 do local _ = s .. i end",
         ""},
        {"local t = {} for i = 1, 4000 do t[i] = {} end "
         "local s = ('x'):rep(1e5) s:sub(1, 100):gsub('.', function() s:upper() end)",
         ""},
        {"for i = 1, 20 do local t = {} for j = 1, 6000 do t[j] = {} end end", ""},
        {"return #('x'):rep(8e5)", "800000"},
        {"local t = {} for i = 1, 15 do t[i] = ('x'):rep(1e5 + i) end", NO_MEMORY},
        {"local t = {} for i = 1, 1e9 do t[i] = i end", NO_MEMORY},
        {"local s = 'x' while true do s = s .. s end", NO_MEMORY},
        {"return ('x'):rep(1e4):rep(2^31 - 1)", NO_MEMORY},
        {"local function f(...) return 1 + f(1, ...) end f()", NO_MEMORY},
        {"local t = {} while true do t[#t + 1] = coroutine.create(function() end) end", NO_MEMORY},
        {"load(function() return ('-'):rep(1000) end)", NO_MEMORY},
    };
    for (size_t i = 0; i < sizeof(examples) / sizeof(examples[0]); i++) {
        struct boxed boxed = boxed_open();
        boxed.memory_max = MIB;
        const uint64_t size = sandbox_size(boxed.sandbox);
        expect_examples(&boxed, &examples[i], 1);
        EXPECT_LE(boxed.size_peak, size + 4 * MIB);
        boxed_close(&boxed);
    }
}

TEST(sandbox, garbage_of_earlier_runs_does_not_add_up_and_goes_back)
{
    struct boxed boxed = boxed_open();
    boxed.memory_max = MIB;
    for (int i = 0; i < 12; i++) {
        EXPECT_TEXT(boxed_run(&boxed, "local t while true do t = {t} end"), NO_MEMORY);
        EXPECT_LE(boxed.size_peak, 5 * MIB);
    }
    EXPECT_TEXT(boxed_run(&boxed, "collectgarbage()"), "");
    EXPECT_LE(sandbox_size(boxed.sandbox), 2 * MIB);
    boxed_close(&boxed);
}

TEST(sandbox, a_stop_while_a_coroutine_gets_room_for_its_arguments_ends_only_the_run)
{
    uint64_t calls = 0;
    for (bool is_stopped = true; is_stopped; calls++) {
        struct boxed boxed = boxed_open();
        boxed.calls_max = calls;
        is_stopped = boxed_run(&boxed, "coroutine.wrap(function() end)(unpack({}, 1, 7000))")[0] !=
                     0;
        boxed_close(&boxed);
    }
    EXPECT_LT(3, calls);
}

TEST(sandbox, a_table_that_grows_when_the_run_is_stopped_loses_no_key)
{
    uint64_t calls = 0;
    for (bool is_done = false; !is_done; calls++) {
        struct boxed boxed = boxed_open();
        boxed_add_kept(&boxed);
        EXPECT_TEXT(boxed_run(&boxed, "for i = 1, 512 do kept[-i] = i kept[513 - i] = i end"), "");
        boxed.calls_max = calls;
        is_done = strcmp(boxed_run(&boxed, "for i = 1024, 513, -1 do kept[-i] = i kept[i] = i end "
                                           "kept.x = 1"),
                         STOPPED) != 0;
        boxed.calls_max = UINT64_MAX;
        EXPECT_TEXT(boxed_run(&boxed, "for key, value in pairs(kept) do "
                                      "assert(kept[key] == value) end"),
                    "");
        boxed_close(&boxed);
    }
    EXPECT_LT(5, calls);
}

static const char busy_script[] =
    "local t = {} for i = 1, 40 do t[i] = ('ab'):rep(i * 30):gsub('(a)b', '%1', 9) end "
    "table.sort(t) collectgarbage() setfenv(1, setmetatable({}, {__index = _G})) "
    "local f = coroutine.wrap(function(...) x = select('#', coroutine.yield(...)) end) "
    "f(unpack(t)) f(unpack(t, 1, 900)) xpcall(function() error(tostring(t)) end, string.upper) "
    "return x + loadstring('return ' .. #table.concat(t))()";

TEST(sandbox, it_works_as_ever_wherever_a_run_ended)
{
    for (uint64_t i = 0, ended = 2; ended > 0; i++) {
        struct boxed boxed = boxed_open();
        boxed.calls_max = i;
        ended = strcmp(boxed_run(&boxed, busy_script), STOPPED) == 0;
        boxed.calls_max = UINT64_MAX;
        boxed.memory_max = i * 500;
        ended += strcmp(boxed_run(&boxed, busy_script), NO_MEMORY) == 0;
        boxed.memory_max = MIB;
        EXPECT_TEXT(boxed_run(&boxed, busy_script), "49740");
        boxed_close(&boxed);
    }
}

static bool is_left_at(struct boxed *boxed, uint64_t calls)
{
    jmp_buf exit;
    boxed->exit = &exit;
    boxed->calls_max = calls;
    const bool is_left = setjmp(exit) != 0 ? true : (boxed_run(boxed, busy_script), false);
    boxed->exit = NULL;
    return is_left;
}

TEST(sandbox, all_is_freed_wherever_a_run_was_left)
{
    const uint64_t used = mem_used();
    uint64_t calls = 0;
    for (bool is_left = true; is_left; calls++) {
        struct boxed boxed = boxed_open();
        is_left = is_left_at(&boxed, calls);
        boxed_close(&boxed);
        EXPECT_EQ(mem_used(), used);
    }
    EXPECT_LT(50, calls);
}

TEST(sandbox_heap, blocks_keep_their_bytes_and_empty_chunks_go_back)
{
    enum { COUNT = 4000 };
    static uint8_t *blocks[COUNT], expected[5000];
    static size_t sizes[COUNT];
    struct prng prng = prng_seed(1);
    struct sandbox_heap heap;
    sandbox_heap_init(&heap);
    uint64_t held_peak = 0;
    for (uint32_t round = 0; round < 11 * COUNT; round++) {
        const bool is_last = round >= 10 * COUNT;
        const size_t at = is_last ? round % COUNT : prng_below(&prng, COUNT);
        const size_t size = is_last ? 0
                                    : prng_below(&prng, round % 2 == 0 ? 200 : sizeof(expected));
        blocks[at] = sandbox_heap_resize(&heap, blocks[at], sizes[at], size);
        EXPECT_EQ((uintptr_t)blocks[at] % 16, 0);
        memset(expected, (int)at, size);
        if (size > 0) {
            EXPECT_EQ(memcmp(blocks[at], expected, size < sizes[at] ? size : sizes[at]), 0);
            memcpy(blocks[at], expected, size);
        }
        sizes[at] = size;
        if (heap.held_size > held_peak) held_peak = heap.held_size;
    }
    EXPECT_EQ(heap.used_size, 0);
    EXPECT_EQ(heap.large_bits, 0);
    EXPECT_LT(heap.held_size, held_peak / 2);
    sandbox_heap_close(&heap);
}

TEST(sandbox, a_run_can_pause_while_the_pages_of_a_large_string_are_touched)
{
    struct boxed boxed = boxed_open();
    boxed.memory_max = 64 * MIB;
    EXPECT_TEXT(boxed_run(&boxed, "local s = 'x' for i = 1, 19 do s = s .. s end return #s"),
                "524288");
    const uint64_t calls = boxed.calls;
    EXPECT_TEXT(boxed_run(&boxed, "local s = 'x' for i = 1, 24 do s = s .. s end return #s"),
                "16777216");
    EXPECT_TRUE(boxed.calls >= calls + 30); /* once for each MiB of the last four strings */
    boxed_close(&boxed);
}
