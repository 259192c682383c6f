/* The faults that Redis had through Lua 5.1 and its own sandbox. Those of the codecs are with the codecs. */
#include "tests/node/sandbox_fixture.h"

#define NO_GLOBAL "script:1: Script attempted to access nonexistent global variable "
#define READ_ONLY "script:1: Attempt to modify a readonly table"

#define EXPECT_IN_A_BOX(examples)                                                                  \
    do {                                                                                           \
        struct boxed boxed = boxed_open();                                                         \
        EXPECT_EXAMPLES(&boxed, examples);                                                         \
        boxed_close(&boxed);                                                                       \
    } while (0)

/* Lua asks a reader again after its end, while the name of the chunk is nowhere that the collector looks. Here the name
 * is on the stack, and no reader of a script runs within the parser: either would do. */
TEST(sandbox_faults, cve_2025_49844_the_name_of_a_chunk_outlives_collections)
{
    static const struct example examples[] = {
        {"local calls = 0 local f = load(function() calls = calls + 1 collectgarbage() end) "
         "return calls, type(f)",
         "1 function"},
        {"local text = '' for i = 1, 2000 do text = text .. ' x = \"' .. i .. '\"' end "
         "for i = 1, 10 do local _, why = loadstring(text .. ' =', '=name' .. i .. '\\0cut') "
         "  assert(why == 'name' .. i .. ':1: unexpected symbol near \\'=\\'', why) end",
         ""},
    };
    EXPECT_IN_A_BOX(examples);
}

TEST(sandbox_faults, cve_2025_46817_unpack_refuses_ranges_that_overflow)
{
    static const struct example examples[] = {
        {"unpack({1, 2, 3}, -2^31, 2^31 - 1)", "script:1: too many results to unpack"},
        {"unpack({1, 2, 3}, 0, 2^31 - 1)", "script:1: too many results to unpack"},
        {"unpack({1, 2, 3}, -2^31, -1)", "script:1: too many results to unpack"},
        {"unpack({}, 1, 8000)", "script:1: too many results to unpack"},
        {"return unpack({[2^31 - 1] = 7}, 2^31 - 2, 2^31 - 1)", "nil 7"},
        {"return unpack({[-2^31] = 7}, -2^31, -2^31 + 1)", "7 nil"},
        {"return select('#', unpack({}, 2^31 - 1, -2^31))", "0"},
    };
    EXPECT_IN_A_BOX(examples);
}

TEST(sandbox_faults, cve_2025_46818_metatables_of_basic_types_are_out_of_reach)
{
    static const struct example examples[] = {
        {"getmetatable('').__index = type", READ_ONLY},
        {"getmetatable('').__index.len = type", READ_ONLY},
        {"return getmetatable(nil), getmetatable(1), getmetatable(true), getmetatable(type), "
         "getmetatable(coroutine.create(function() end))",
         "nil nil nil nil nil"},
        {"setmetatable('', {})",
         "script:1: bad argument #1 to 'setmetatable' (table expected, got string)"},
        {"newproxy(true)", NO_GLOBAL "'newproxy'"},
        {"setfenv(0, {})", ""},
        {"return ('abc'):len()", "3"},
    };
    EXPECT_IN_A_BOX(examples);
}

/* The lexer counts the signs of a delimiter in an int. No source is long enough to overflow that. */
TEST(sandbox_faults, cve_2025_46819_a_delimiter_cannot_be_as_long_as_2_gib)
{
    static const struct example examples[] = {
        {"local signs = ('='):rep(1e5) "
         "return loadstring('return [' .. signs .. '[a]=]b]' .. signs .. ']')()",
         "a]=]b"},
        {"return (loadstring('return [' .. ('='):rep(1e5)))", "nil"},
        {"return ('='):rep(2^30 + 1)", "(no memory)"},
    };
    struct boxed boxed = boxed_open();
    boxed.memory_max = UINT64_MAX;
    EXPECT_EXAMPLES(&boxed, examples);
    struct boxed_script script = {&boxed, {(const uint8_t *)"[=", UINT64_C(1) << 31}};
    EXPECT_TEXT(boxed_call(&boxed, boxed_script, &script),
                "the source of a script is longer than 512 MiB");
    boxed_close(&boxed);
}

TEST(sandbox_faults, cve_2022_0543_the_library_of_the_system_brings_no_loader)
{
    static const struct example examples[] = {
        {"return package", NO_GLOBAL "'package'"},
        {"return require", NO_GLOBAL "'require'"},
        {"return module", NO_GLOBAL "'module'"},
        {"return io", NO_GLOBAL "'io'"},
        {"return debug", NO_GLOBAL "'debug'"},
        {"return dofile", NO_GLOBAL "'dofile'"},
        {"return loadfile", NO_GLOBAL "'loadfile'"},
        {"return getfenv(string.len).print", NO_GLOBAL "'print'"},
    };
    EXPECT_IN_A_BOX(examples);
}

TEST(sandbox_faults, cve_2015_4335_precompiled_chunks_do_not_load)
{
    static const struct example examples[] = {
        {"return loadstring(string.dump(function() end), '=code')",
         "nil code:1: unexpected symbol near 'char(27)'"},
        {"local code = string.dump(function() end) "
         "return load(function() local piece = code code = nil return piece end)",
         "nil (load):1: unexpected symbol near 'char(27)'"},
        {"\033Lua", "script:1: unexpected symbol near 'char(27)'"},
    };
    EXPECT_IN_A_BOX(examples);
}

/* Functions in C pushed more than they had asked room for. Here they push all that they can, near each limit. */
TEST(sandbox_faults, cve_2021_32626_functions_ask_for_the_stack_that_they_fill)
{
    static const struct example examples[] = {
        {"local text, pattern, count = ('a'):rep(32), ('(a)'):rep(32), 0 "
         "for n = 7940, 8000 do coroutine.wrap(function() "
         "  pcall(function() text:find(pattern, 1, false, unpack({}, 1, n)) count = count + 1 end) "
         "  pcall(function() text:gsub(pattern, math.max, 1, unpack({}, 1, n)) end) "
         "  pcall(function() coroutine.wrap(function(...) return 1, 2, ... end)(unpack({}, 1, n)) "
         "end) "
         "end)() end return count > 0, count < 61",
         "true true"},
        {"for n = 0, 60 do coroutine.wrap(function() "
         "  assert(select('#', ('a'):rep(32):match(('(a)'):rep(32), 1, unpack({}, 1, n))) == 32) "
         "end)() end",
         ""},
        {"('a'):rep(9000):byte(1, -1)", "script:1: stack overflow (string slice too long)"},
    };
    EXPECT_IN_A_BOX(examples);
}

enum { FENCE_SIZE = 4096 };

/* Counts the bytes behind blocks that were written to. */
static void *allocate_fenced(void *context, void *block, size_t old_size, size_t size)
{
    for (size_t i = 0; block != NULL && i < FENCE_SIZE; i++) {
        *(uint64_t *)context += ((uint8_t *)block)[old_size + i] != 0x5a;
    }
    if (size == 0) {
        mem_free(block);
        return NULL;
    }
    uint8_t *moved = mem_resize(block, size + FENCE_SIZE);
    memset(moved + size, 0x5a, FENCE_SIZE);
    return moved;
}

/* Only the library can mend this one, and Debian's has. It is not built with sanitizers, hence the fences. */
TEST(sandbox_faults, cve_2014_5461_many_parameters_before_the_dots_stay_within_the_stack)
{
    static const char source[] = "local names = 'a' for n = 1, 120 do names = names .. ', a' "
                                 "  coroutine.wrap(loadstring('local function f(' .. names .. ', "
                                 "...) return ... end f()'))() "
                                 "end return 'done'";
    uint64_t damaged_size = 0;
    struct buf text = {0};
    plain_run(lua_newstate(allocate_fenced, &damaged_size), source, &text);
    EXPECT_TEXT((const char *)text.data, "done");
    EXPECT_EQ(damaged_size, 0);
    buf_close(&text);
    EXPECT_IN_A_BOX(((struct example[]){{source, "done"}}));
}

TEST(sandbox_faults, cve_2022_24735_a_script_leaves_no_code_for_the_next)
{
    static const struct example examples[] = {
        {"local function planted() return 'planted' end "
         "for _, t in ipairs({_G, string, getmetatable(_G), getmetatable('')}) do "
         "  for _, name in ipairs({'type', 'len', 'new', '__index'}) do "
         "    pcall(function() t[name] = planted end) pcall(rawset, t, name, planted) end "
         "  pcall(setmetatable, t, {__index = planted}) end "
         "setfenv(0, {type = planted})",
         ""},
        {"return type(1), ('a'):len(), string.new, ('').new, pcall(function() return new end)",
         "number 1 nil nil false " NO_GLOBAL "'new'"},
    };
    EXPECT_IN_A_BOX(examples);
}
