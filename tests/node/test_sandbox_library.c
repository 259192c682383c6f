/* The functions that a box has of its own give the results and the errors of Lua's: one script runs in both. */
#include "tests/node/sandbox_fixture.h"

/* try() notes what a call gave, as one line. The call has a name, which errors tell. */
static const char prelude[] =
    "local lines, state = {}, 1 "
    "local function below(n) state = state * 16807 % 2147483647 return state % n end "
    "local function pick(t) return t[below(t.n or #t) + 1] end "
    "local function some(t, n) local s = '' for i = 1, below(n + 1) do s = s .. pick(t) end "
    "  return s end "
    "local function show(...) local s = '' for i = 1, select('#', ...) do "
    "  local v = select(i, ...) local kind = type(v) "
    "  s = s .. (kind == 'string' and ('%q'):format(v):gsub('\\n', 'n') or (kind == 'number' or "
    "    kind == 'boolean') and tostring(v) or kind) .. ' ' end return s end "
    "local function all(...) return ... end "
    "local function try(f, ...) lines[#lines + 1] = show(...) .. '-> ' .. "
    "  show(pcall(function(...) return all(f(...)) end, ...)) end\n";

static void expect_same(const char *body, uint64_t line_count_min)
{
    char source[5000];
    EXPECT_LT(snprintf(source, sizeof(source), "%s%s return table.concat(lines, '\\n') .. '\\n'",
                       prelude, body),
              (int)sizeof(source));
    struct buf plain = {0};
    plain_run(luaL_newstate(), source, &plain);
    struct boxed boxed = boxed_open();
    boxed.memory_max = 64 * MIB;
    const char *ours = boxed_run(&boxed, source), *theirs = (const char *)plain.data;
    uint64_t count = 0;
    for (; *theirs != '\0'; count++) {
        const int size = (int)strcspn(theirs, "\n") + 1;
        if (strncmp(ours, theirs, (size_t)size) != 0 || theirs[size - 1] != '\n') {
            fail_msg("Lua: %.*s\nbox: %.*s", size, theirs, (int)strcspn(ours, "\n"), ours);
        }
        ours += size;
        theirs += size;
    }
    EXPECT_TEXT(ours, "");
    EXPECT_LE(line_count_min, count);
    boxed_close(&boxed);
    buf_close(&plain);
}

#define TRY_PATTERN                                                                                \
    "local function every(s, p) local r = '' local f = s:gmatch(p) "                               \
    "  for i = 1, #s + 2 do r = r .. show(f()) .. ',' end return r end "                           \
    "local with = {'', 'x', '%0', '<%1>', '%2%1', '%%', '%', '%x', 7, {a = 'A', b = false, "       \
    "  ab = {}, [1] = 1}, function(a, b) return b or a == 'a' and 5 end} "                         \
    "local function try_pattern(s, p) local at = below(3) == 0 and below(24) - 12 or nil "         \
    "  try(string.find, s, p, at, below(8) == 0) try(string.match, s, p, at) try(every, s, p) "    \
    "  try(string.gsub, s, p, pick(with), below(4) == 0 and below(4) - 1 or nil) end "

TEST(sandbox_library, patterns_of_any_bytes)
{
    expect_same(
        TRY_PATTERN
        "local bytes = {'a', 'a', 'b', '1', ' ', '(', ')', ']', '-', '^', '%', '\\0', '\\200'} "
        "local signs = {'a', 'b', 'f', 'z', 'A', '1', '0', '.', '%', '%', '[', '[', ']', ']', "
        "  '^', '$', '(', ')', '*', '+', '-', '?', '\\0', '\\200'} "
        "for i = 1, 2000 do try_pattern(some(bytes, 8), some(signs, 7)) end",
        8000);
}

TEST(sandbox_library, patterns_that_go_back_and_capture)
{
    expect_same(
        TRY_PATTERN
        "local bytes = {'a', 'a', 'a', 'b', 'b', '1', '(', ')'} "
        "local items = {'a', 'b', '.', '%a', '%D', '[ab]', '[^a]', '[%d(-)]', '[]a-]'} "
        "local others = {'()', '%1', '%2', '%b()', '%baa', '%f[a]', '%f[^a]', '%f[%z]'} "
        "local function part(depth) local s = '' for i = 0, below(3) do local n = below(10) "
        "  s = s .. (n < 2 and depth < 3 and '(' .. part(depth + 1) .. ')' or n == 2 and "
        "    pick(others) or pick(items) .. pick({'', '*', '+', '-', '?'})) end return s end "
        "for i = 1, 2000 do "
        "  try_pattern(some(bytes, 12), some({'^'}, 1) .. part(0) .. some({'$'}, 1)) end "
        "for n = 31, 33 do try_pattern(('a'):rep(40), ('(a)'):rep(n)) end "
        "try_pattern(('ab'):rep(40) .. 'c', ('a?b?'):rep(40) .. 'c')",
        8000);
}

TEST(sandbox_library, every_class_and_every_byte)
{
    expect_same("local s = '' for i = 0, 255 do s = s .. string.char(i) end "
                "for i = 1, 255 do try(string.gsub, s, '%' .. string.char(i), '') "
                "  try(string.gsub, s, '[%' .. string.char(i) .. ']', '') end "
                "try(string.upper, s) try(string.lower, s) try(string.reverse, s)",
                513);
}

TEST(sandbox_library, long_strings)
{
    expect_same(
        "for _, n in ipairs({255, 256, 257, 4094, 4095, 4096, 4097, 8192, 33000}) do "
        "  local s = ('a'):rep(n) .. 'bc' try(function() return s:find('abc', 1, true) end) "
        "  try(function() return (s .. s):find(s, 2, true) end) "
        "  try(function() return s:gsub('a', '%0x'), s:upper():reverse(), s:rep(3), "
        "    table.concat({s, 1, s}, s) end) end",
        27);
}

TEST(sandbox_library, any_arguments)
{
    expect_same(
        "local function values() return {n = 18, nil, true, false, 0, 1, 2, -1, 3, 2.5, '2', '', "
        "'ab', "
        "  '%d', {}, {3, 1, 2}, {'b', 'a\\0b', 'a', 'a\\0a'}, {1, 'a', {}, [9] = 1}, "
        "  function(a, b) if a == 2 then return b end end} end "
        "for _, f in ipairs({string.rep, string.lower, string.upper, string.reverse, string.byte, "
        "  string.format, string.find, string.match, string.gmatch, string.gfind, string.gsub, "
        "  table.concat, table.insert, table.remove, table.maxn, table.foreach, table.foreachi, "
        "  table.sort, unpack, tonumber, rawget, rawset, next, pairs, setmetatable, xpcall, "
        "  loadstring, coroutine.wrap, coroutine.resume}) do for i = 1, 250 do "
        "  local v = values() local first = below(2) == 0 and v[14 + below(4)] or pick(v) "
        "  try(f, unpack({first, pick(v), pick(v), pick(v)}, 1, below(5))) "
        "  if type(first) == 'table' then try(unpack, first, -1, 9) end end end",
        7000);
}

TEST(sandbox_library, sorting_leaves_equal_elements_in_the_same_order)
{
    expect_same("local order = {__lt = function(a, b) return a[1] < b[1] end} "
                "for n = 0, 60 do local t, u = {}, {} "
                "  for i = 1, n do t[i] = setmetatable({below(5), i}, order) u[i] = below(9) end "
                "  try(table.sort, t) for i = 1, n do t[i] = t[i][2] end try(table.concat, t, ' ') "
                "  try(table.sort, u, math.max) try(table.concat, u, ' ') end",
                240);
}

TEST(sandbox_library, coroutines_errors_and_loading)
{
    expect_same(
        "local c c = coroutine.create(function(...) try(coroutine.resume, c) "
        "  try(coroutine.wrap(function() return coroutine.resume(c) end)) try(coroutine.yield) "
        "  error(show(coroutine.yield(...))) end) "
        "for i = 1, 3 do try(coroutine.resume, c, i, nil) try(coroutine.status, c) end "
        "local w = coroutine.wrap(function(a) error(coroutine.yield(a)) end) "
        "try(w, 1) try(w, 'text') try(w) "
        "try(xpcall, function() error('a') end, function(e) return e .. '!', 2 end) "
        "try(xpcall, function() return 1, 2 end, error) try(xpcall, error, error) try(pcall) "
        "local function reader(...) local t, i = {...}, 0 return function() i = i + 1 "
        "  return t[i] end end "
        "try(function() return load(reader('ret', 'urn ', 4, '2', '', '1'))() end) "
        "try(load, reader('x ='), '=name') try(load, reader({})) try(load, error) try(load, 1) "
        "try(loadstring, 'x =\\n=') try(loadstring, '#!x') try(loadstring, 'x', '@name') "
        "try(tostring) try(tostring, nil) try(tostring, 1e100) try(tostring, false) "
        "try(tostring, setmetatable({}, {__tostring = function() return 1 end})) "
        "local locked = setmetatable({}, {__metatable = 'no', 1}) try(getmetatable, locked) "
        "try(setmetatable, locked, {}) try(getmetatable, 1) try(getmetatable) "
        "try(setfenv, -1, {}) try(setfenv, 99, {}) try(setfenv, type, {}) try(setfenv, {}, {}) "
        "try(setfenv, 1) try(collectgarbage, 'x') try(collectgarbage) "
        "try(math.random, 0) try(math.random, 2, 1) try(math.random, 1, 2, 3) try(math.random, 1)",
        41);
}
