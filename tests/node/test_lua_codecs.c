/* cjson, cmsgpack, struct and bit: their guards and bounds, and a sample of their results.
 * tests/compat/test_scripts_like_redis.py compares many more with Redis. */
#include "node/lua/script_inner.h"
#include "tests/node/script_fixture.h"

#define HEX                                                                                        \
    "local function hex(s) return (s:gsub('.', function(c) return bit.tohex(c:byte(), 2) end)) "   \
    "end "

static void expect_texts(const char *const cases[][2], size_t count)
{
    bench_open();
    for (size_t i = 0; i < count; i++) EXPECT_TEXT(eval_text(cases[i][0]), cases[i][1]);
    bench_close();
}

static void expect_errors(const char *const cases[][2], size_t count)
{
    bench_open();
    for (size_t i = 0; i < count; i++) {
        EXPECT_PART(eval(cases[i][0]), cases[i][1]);
        EXPECT_EQ(bench.end, SCRIPT_FAILED);
    }
    bench_close();
}
#define EXPECT_ALL(expect, ...)                                                                    \
    static const char *const cases[][2] = {__VA_ARGS__};                                           \
    expect(cases, sizeof cases / sizeof cases[0])

/* ---- cjson ---------------------------------------------------------------------------------------------- */

/* Lua hashes other keys by their address, which would make the garbage collector's order differ between processes. */
TEST(json, no_key_of_the_registry_is_an_address)
{
    bench_open();
    EXPECT_TEXT(eval_text("return cjson.encode(1)"), "1");
    lua_State *lua = sandbox_state(bench.machine->sandbox);
    for (lua_pushnil(lua); lua_next(lua, LUA_REGISTRYINDEX) != 0; lua_pop(lua, 1))
        EXPECT_TRUE(lua_isstring(lua, -2));
    bench_close();
}

TEST(json, values_go_there_and_back)
{
    EXPECT_ALL(expect_texts,
               {"return cjson.encode({1, 'a/\\n', {b = {}}, true, nil, cjson.null})",
                "[1,\"a\\/\\n\",{\"b\":{}},true,null,null]"},
               {"return cjson.decode('{\"a\": [null, \"\\\\u0041\"]}').a[2]", "A"},
               {"return select(2, pcall(function() cjson.decode('[') end))",
                "user_script:1: Expected value but found T_END at character 2"});
}

TEST(json, settings_last_for_one_run_and_one_instance)
{
    EXPECT_ALL(expect_texts, {"cjson.encode_number_precision(3) return cjson.encode(1/3)", "0.333"},
               {"return cjson.encode(1/3)", "0.33333333333333"},
               {"local own = cjson.new() own.encode_invalid_numbers('null') "
                "return own.encode(1/0) .. tostring(pcall(cjson.encode, 1/0)) .. own.encode(1/0)",
                "nullfalsenull"},
               {"cjson.encode_sparse_array(true) return cjson.encode({[100] = 1})", "{\"100\":1}"},
               {"return tostring(cjson.encode_sparse_array())", "false"});
}

TEST(json, depth_is_bounded_whatever_is_set)
{
    EXPECT_ALL(
        expect_errors, {"local t = {} t[1] = t cjson.encode(t)", "excessive nesting (1001)"},
        {"cjson.encode_max_depth(1e9) local t = {} t.a = t cjson.encode(t)", "excessive nesting"},
        {"cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e5))",
         "too many nested data structures"});
}

/* lua-cjson counted bytes in an int, and wrote behind its buffer from 2 GiB on. */
TEST(json, cve_2022_24834_output_of_any_size_meets_the_bound_on_memory)
{
    static const char *const texts[] = {
        "cjson.encode(('\\0'):rep(2e5))",
        "local s, t = ('x'):rep(1e5), {} for i = 1, 3e4 do t[i] = s end cjson.encode(t)",
        "local t = {} for i = 1, 60 do t = {t, t} end cjson.encode(t)",
        "cjson.encode_sparse_array(false, 0) cjson.encode({[2^31 - 1] = 1})",
        "cjson.decode('[' .. ('{},'):rep(5e4) .. '1]')",
    };
    bench_open();
    bench.host.memory_max = MIB;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        (void)eval(texts[i]);
        EXPECT_EQ(bench.end, SCRIPT_NO_MEMORY);
    }
    bench_close();
}

TEST(json, a_large_document_can_be_stopped_anywhere)
{
    static const char *const text =
        "local s = '[' .. ('{\"a\":[0.5]},'):rep(5e3) .. '\"' .. ('a\\\\n'):rep(2e4) .. '\"]' "
        "return cjson.encode(cjson.decode(s)) == s";
    bench_open();
    EXPECT_TEXT(eval(text), ":1\r\n");
    const uint64_t units = bench.units;
    for (uint64_t part = 2; part < 8; part++) {
        bench.units_max = units * part / 10;
        (void)eval(text);
        EXPECT_EQ(bench.end, SCRIPT_STOPPED);
        EXPECT_LT(bench.units, bench.units_max + units / 20);
    }
    bench_close();
}

/* ---- cmsgpack ------------------------------------------------------------------------------------------- */

TEST(msgpack, values_take_their_shortest_form)
{
    EXPECT_ALL(
        expect_texts,
        {HEX "return hex(cmsgpack.pack(127, 128, 256, 65536, 2^32))",
         "7fcc80cd0100ce00010000cf0000000100000000"},
        {HEX "return hex(cmsgpack.pack(-32, -33, -128, -129, -2^31, -2^63))",
         "e0d0dfd080d1ff7fd280000000d38000000000000000"},
        {HEX "return hex(cmsgpack.pack(0.5, 0.1, 1/0))", "ca3f000000cb3fb999999999999aca7f800000"},
        {HEX "return hex(cmsgpack.pack({}, {a = {true}}, {[2] = error}, nil))",
         "9081a16191c38102c0c0"},
        {HEX "local t = {} t[1] = t return hex(cmsgpack.pack(t))",
         "91919191919191919191919191919191c0"},
        {"local t = {} for i = 1, 7e4 do t[i] = {[i] = ('x'):rep(i % 40)} end "
         "local s = cmsgpack.pack(t) return cmsgpack.pack(cmsgpack.unpack(s)) == s",
         ":1\r\n"},
        {"return table.concat({cmsgpack.unpack_limit('\\1\\2\\3\\4', 2, 1)}, ' ')", "3 2 3"},
        {"return table.concat({cmsgpack.unpack_one('\\1\\255', 1)}, ' ')", "-1 -1"});
}

/* Both directions pushed values without asking for room on the stack. */
TEST(msgpack, cve_2018_11218_the_stack_is_not_overrun)
{
    EXPECT_ALL(expect_errors,
               {"local t = {} for i = 1, 7000 do t[i] = i end cmsgpack.pack(unpack(t))",
                "Too many arguments for MessagePack pack"},
               {"cmsgpack.unpack(('\\1'):rep(1e5))", "too many return values at once"},
               {"cmsgpack.unpack(('\\145'):rep(1e5))", "stack overflow"},
               {"cmsgpack.unpack(('\\129\\1'):rep(1e5))", "stack overflow"});
}

TEST(msgpack, sizes_in_the_input_are_not_believed)
{
    EXPECT_ALL(expect_errors, {"cmsgpack.unpack('\\221\\255\\255\\255\\255\\1')", "Missing bytes"},
               {"cmsgpack.unpack('\\223\\255\\255\\255\\255')", "Missing bytes"},
               {"cmsgpack.unpack('\\219\\255\\255\\255\\255a')", "Missing bytes"},
               {"cmsgpack.unpack('\\196\\1a')", "Bad data format"},
               {"cmsgpack.unpack('\\129\\192\\1')", "table index is nil"},
               {"cmsgpack.unpack_one('a', 2^40)", "greater than input length"});
}

TEST(msgpack, packing_counts_as_work_and_as_memory)
{
    static const char *const text =
        "local t = ('x'):rep(20) for i = 1, 16 do t = {t, t, t, t, t, t} end cmsgpack.pack(t)";
    bench_open();
    bench.host.memory_max = MIB;
    (void)eval(text);
    EXPECT_EQ(bench.end, SCRIPT_NO_MEMORY);
    bench.units_max = 5000;
    (void)eval(text);
    EXPECT_EQ(bench.end, SCRIPT_STOPPED);
    bench_close();
}

/* ---- struct --------------------------------------------------------------------------------------------- */

TEST(struct, fields_have_their_sizes_orders_and_places)
{
    EXPECT_ALL(expect_texts,
               {HEX "return hex(struct.pack('>h<i3 x c2s>f', -2, 258, 'abc', 'd', 1))",
                "fffe02010000616264003f800000"},
               {HEX "return hex(struct.pack('!4 b l', 1, 2))", "010000000200000000000000"},
               {"return struct.size('!bdh')", ":18\r\n"},
               {"return table.concat({struct.unpack('Bc0sbd', "
                "struct.pack('xBc0sbd', 2, 'ab', 'c', -5, 0.1), 2)}, ' ')",
                "ab c -5 0.1 16"},
               {"return struct.unpack('>i12', struct.pack('>i12', -300))", ":-300\r\n"});
}

/* An offset before the data, and a size that wrapped round, passed the check of bounds. */
TEST(struct, cve_2018_11219_nothing_outside_of_the_data_is_read)
{
    EXPECT_ALL(expect_errors, {"struct.unpack('b', 'a', 0)", "offset must be 1 or greater"},
               {"struct.unpack('i', 'abcd', -1)", "too short"},
               {"struct.unpack('!i', 'abcd', -1)", "too short"},
               {"struct.unpack('s', 'a', 3)", "too short"},
               {"struct.unpack('s', 'a')", "unfinished string"},
               {"struct.unpack('bc0', '\\255a')", "too short"},
               {"struct.unpack('dc0', struct.pack('d', 0/0))", "too short"},
               {"struct.unpack('c0', 'abc', 1)", "needs a previous size"},
               {"struct.unpack(('b'):rep(1e4), ('a'):rep(1e4))", "too many results"});
}

/* A size in the format overflowed an int, and with it a buffer on the stack. */
TEST(struct, cve_2020_14147_sizes_in_a_format_do_not_overflow)
{
    EXPECT_ALL(expect_errors, {"struct.pack('>I2147483648', 10)", "integral size overflow"},
               {"struct.size('c4294967297')", "integral size overflow"},
               {"struct.pack('i33', 10)", "larger than limit of 32"},
               {"struct.pack('c2147483647', 'a')", "string too short"});
}

/* ---- bit ------------------------------------------------------------------------------------------------ */

TEST(bit, cve_2024_31449_the_least_count_of_digits_is_eight_capitals)
{
    EXPECT_ALL(expect_texts, {"return bit.tohex(65535, -2147483648)", "0000FFFF"},
               {"return bit.tohex(65535, '2147483648')", "0000FFFF"},
               {"return bit.tohex(65535, 3 * 2^31 + 0.25)", "0000FFFF"},
               {"return bit.tohex(bit.bor('0x10', bit.lshift(5, 1)), -2)", "1A"});
}

TEST(codecs, no_library_can_be_changed)
{
    EXPECT_ALL(expect_errors, {"bit.bor = 1", "readonly"}, {"cjson.encode = 1", "readonly"},
               {"cmsgpack.pack = 1", "readonly"}, {"struct.pack = 1", "readonly"});
}
