/* String interning: similar strings, the garbage collector, and resizing the string table. */
#include "tests/node/sandbox_fixture.h"

static void expect_result(const char *source, const char *result)
{
    struct boxed boxed = boxed_open();
    EXPECT_TEXT(boxed_run(&boxed, source), result);
    boxed_close(&boxed);
}

/* pairs() returns keys with one hash in reverse order of insertion, so nearly all of them follow a neighbor. */
TEST(sandbox_intern, every_byte_of_a_long_string_affects_its_hash)
{
    expect_result("for _, size in ipairs({65, 208, 300}) do for at = 0, size - 1 do "
                  "  local before, after, t = ('x'):rep(at), ('x'):rep(size - at - 1), {} "
                  "  for i = 1, 64 do t[before .. string.char(i) .. after] = i end "
                  "  local last, neighbors = 0, 0 "
                  "  for _, i in pairs(t) do "
                  "    if math.abs(i - last) == 1 then neighbors = neighbors + 1 end last = i end "
                  "  if neighbors > 24 then return size, at end "
                  "end end return 'spread'",
                  "spread");
}

TEST(sandbox_intern, keys_of_up_to_64_bytes_have_the_order_of_redis)
{
    expect_result("local t, order = {}, '' "
                  "for i = 1, 16 do t[('%02d'):format(i) .. ('x'):rep(4 * i - 2)] = i end "
                  "for _, i in pairs(t) do order = order .. i .. ',' end return order",
                  "16,7,15,14,4,3,5,8,6,10,2,11,12,1,9,13,");
}

/* Each round creates the garbage of the previous round again, at a later step of the GC cycle. */
TEST(sandbox_intern, a_dead_string_that_is_created_again_survives_the_sweep)
{
    expect_result("local pad = ('x'):rep(100) "
                  "local function fill(tag) "
                  "  local t = {} for i = 1, 300 do t[i] = tag .. i .. pad end return t end "
                  "for steps = 0, 60 do "
                  "  collectgarbage() fill('a') "
                  "  for _ = 1, steps do collectgarbage('step') end "
                  "  local kept = fill('a') collectgarbage() local other = fill('b') "
                  "  for i, text in ipairs(fill('a')) do "
                  "    if kept[i] ~= text or text == other[i] then return steps, i end end "
                  "end return 'kept'",
                  "kept");
}

enum { STRING_COUNT = 70000 };

/* Returns the most work reports that one new string caused. */
static int create_strings(lua_State *lua)
{
    struct boxed *boxed = lua_touserdata(lua, 1);
    uint64_t most = 0;
    lua_createtable(lua, STRING_COUNT, 0);
    for (int i = 1; i <= STRING_COUNT; i++) {
        const uint64_t calls = boxed->calls;
        lua_pushlstring(lua, (const char *)&i, sizeof(i));
        if (boxed->calls - calls > most) most = boxed->calls - calls;
        lua_rawseti(lua, -2, i);
    }
    lua_pushboolean(lua, most > STRING_COUNT / 500);
    show_values(lua, 3, &boxed->text);
    return 0;
}

TEST(sandbox_intern, a_run_can_pause_while_the_string_table_grows)
{
    struct boxed boxed = boxed_open();
    EXPECT_TEXT(boxed_call(&boxed, create_strings, &boxed), "true");
    boxed_close(&boxed);
}

TEST(sandbox_intern, strings_stay_unique_wherever_a_run_is_stopped)
{
    static const char fill[] = "for i = 1, 2500 do kept[i] = i .. ('x'):rep(i % 90) end";
    static const char compare[] = "for i, text in ipairs(kept) do "
                                  "  if text ~= i .. ('x'):rep(i % 90) then return i end end "
                                  "return 'unique'";
    bool is_stopped = true;
    for (uint64_t calls = 1; is_stopped; calls += 3) {
        struct boxed boxed = boxed_open();
        boxed_add_kept(&boxed);
        boxed.calls_max = calls;
        is_stopped = strcmp(boxed_run(&boxed, fill), "(stopped)") == 0;
        boxed.calls_max = UINT64_MAX;
        EXPECT_TEXT(boxed_run(&boxed, compare), "unique");
        boxed_close(&boxed);
    }
}
