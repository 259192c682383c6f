/* JSON text, paths and commands. A single quote in a document or reply of these tables stands for a double quote. */
#include <float.h>
#include <math.h>

#include "node/engine/shard.h"
#include "node/types/json/jsonpath.h"
#include "storage/base/prng.h"
#include "tests/node/core_fixture.h"
#include "tests/node/document_fixture.h"
#include "tests/test.h"

#define SHOP                                                                                       \
    "{'max':2,'items':[{'n':1,'s':'a','t':[1]},{'n':2.0,'s':'b\\n'},{'n':3,'s':'b!','t':null}],"   \
    "'a b':{'n':9},'q\\'':7,'$x':8}"

struct row {
    const char *input, *expected;
};

/* ---- the library ----------------------------------------------------------------------------- */

static struct slice quoted(const char *text)
{
    const size_t size = strlen(text);
    char *copy = arena_alloc(&arena, size + 1);
    for (size_t i = 0; i <= size; i++) copy[i] = text[i] == '\'' ? '"' : text[i];
    return slice_of(copy, size);
}

static void expect_text(struct buf *actual, const char *expected)
{
    buf_u8(actual, 0);
    EXPECT_TEXT((const char *)actual->data, (const char *)quoted(expected).data);
}

/* The canonical form, or the error. */
static struct buf *parsed(struct slice text)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct buf *out = arena_buf(&arena);
    if (!document_parse(&context, text, out, error))
        buf_text(out, error + strlen("invalid JSON: "));
    return out;
}

static struct buf *repeated(const char *begin, const char *middle, uint32_t count, const char *end)
{
    struct buf *text = arena_buf(&arena);
    buf_text(text, begin);
    for (uint32_t i = 0; i < count; i++) buf_text(text, middle);
    buf_text(text, end);
    return text;
}

static struct buf *nested(uint32_t depth)
{
    struct buf *text = repeated("", "[", depth, "");
    memset(buf_extend(text, depth), ']', depth);
    return text;
}

static void expect_parsed(const struct row *rows)
{
    for (; rows->input != NULL; rows++) expect_text(parsed(quoted(rows->input)), rows->expected);
    release();
}

TEST(document, text_has_one_canonical_form)
{
    static const struct row rows[] = {
        {" { 'a' : [ 1 , true,null ] , 'b':{ } } ", "{'a':[1,true,null],'b':{}}"},
        {"'\\u0041\\/\\u00e9\\uD83D\\ude00\\u000A\\u001F\\u0022\\u005c\\t'",
         "'A/é😀\\n\\u001f\\'\\\\\\t'"},
        {"{'a':1,'b':2,'\\u0061':{'c':1, 'c':[]},'b':3}", "{'a':{'c':[]},'b':3}"},
        {"[3,3.0,3e0,30E-1,-0,0.00,0e99,1.50]", "[3,3.0,3.0,3.0,-0.0,0.0,0.0,1.5]"},
        {"[-9223372036854775808,18446744073709551615]",
         "[-9223372036854775808,18446744073709551615]"},
        {"[-9223372036854775809,18446744073709551616]",
         "[-9.223372036854776e18,1.8446744073709552e19]"},
        {"[1e15,1e16,0.00001,0.000001,1.5e+300,1e-999]",
         "[1000000000000000.0,1e16,0.00001,1e-6,1.5e300,0.0]"},
        {"[0.10000000000000001,4.9e-324,9007199254740993.0]", "[0.1,5e-324,9007199254740992.0]"},
        {"[5.6843418860808015e-14,0.30000000000000004]",
         "[5.684341886080802e-14,0.30000000000000004]"},
        {NULL, NULL}};
    expect_parsed(rows);
}

TEST(document, an_error_says_what_is_wrong_and_where)
{
    static const struct row rows[] = {
        {" ", "unexpected end of text at line 1 column 2"},
        {"[1,]", "expected value at line 1 column 4"},
        {"[1 2]", "expected `,` or `]` at line 1 column 4"},
        {"{'a':1]", "expected `,` or `}` at line 1 column 7"},
        {"{'a':1,}", "key must be a string at line 1 column 8"},
        {"{'a' 1}", "expected `:` at line 1 column 6"},
        {"1 1", "trailing characters at line 1 column 3"},
        {"'abc", "unexpected end of text at line 1 column 5"},
        {"nul", "expected value at line 1 column 1"},
        {"01", "invalid number at line 1 column 1"},
        {"1.", "invalid number at line 1 column 1"},
        {"-e", "invalid number at line 1 column 1"},
        {"1e+", "invalid number at line 1 column 1"},
        {"1e999", "number out of range at line 1 column 1"},
        {"'\\x'", "invalid escape or unpaired surrogate at line 1 column 2"},
        {"'\\ud83d.'", "invalid escape or unpaired surrogate at line 1 column 2"},
        {"'\\ude00'", "invalid escape or unpaired surrogate at line 1 column 2"},
        {"[\n\n 'a\tb']", "unescaped control character in a string at line 3 column 4"},
        {"'12345678\xc0\xaf'", "invalid UTF-8 at line 1 column 10"},
        {NULL, NULL}};
    expect_parsed(rows);
}

TEST(document, nesting_and_numbers_are_limited)
{
    EXPECT_EQ(document_depth(&context, buf_slice(parsed(buf_slice(nested(128))))), 128);
    expect_text(parsed(buf_slice(nested(129))),
                "recursion limit exceeded (128 levels) at line 1 column 129");
    expect_text(parsed(buf_slice(repeated("0.", "3", 2046, ""))), "0.3333333333333333");
    expect_text(parsed(buf_slice(repeated("0.", "3", 2047, ""))),
                "number is too long at line 1 column 1");
    release();
}

/* The C library is the reference for the parser's own arithmetic. */
TEST(document, every_spelling_of_a_double_has_the_same_shortest_form)
{
    struct prng prng = prng_seed(48);
    for (uint32_t i = 0; i < 20000; i++) {
        char text[64];
        const double fraction = (double)(prng_next(&prng) >> 11 | 1);
        const double exact = ldexp(fraction, (int)prng_below(&prng, 100) - 95);
        const double value = i % 2 == 0 ? exact : (double)(float)exact;
        (void)snprintf(text, sizeof text, "%.30e", value);
        const struct slice canonical = buf_slice(parsed(slice_text(text)));
        EXPECT_TRUE(document_number(canonical) == value);
        for (int count = DBL_DIG; count <= 19; count++) {
            (void)snprintf(text, sizeof text, "%.*e", count - 1, value);
            const struct slice other = buf_slice(parsed(slice_text(text)));
            EXPECT_TRUE(document_number(other) == strtod(text, NULL));
            EXPECT_EQ(slice_equal(other, canonical), strtod(text, NULL) == value);
        }
        if (i % 100 == 99) release();
    }
}

TEST(document, duplicates_in_a_large_object_take_bounded_work)
{
    struct buf *text = arena_buf(&arena);
    struct buf *expected = arena_buf(&arena);
    for (uint32_t i = 0; i < 40000; i++) {
        buf_printf(text, "%c\"%u\":%u", i == 0 ? '{' : ',', i % 20000, i);
        if (i >= 20000) buf_printf(expected, "%c\"%u\":%u", i == 20000 ? '{' : ',', i - 20000, i);
    }
    buf_u8(text, '}');
    buf_u8(expected, '}');
    EXPECT_TRUE(slice_equal(buf_slice(parsed(buf_slice(text))), buf_slice(expected)));
    EXPECT_LT(units, 10 * 40000);
    release();
}

TEST(document, long_text_is_charged_in_portions)
{
    static const char *const forms[][3] = {{"\"", "abcd", "\""}, {"\"", "\\n\\\"", "\""},
                                           {"[", "[1],", "1]"},  {"[", "1.5,", "1]"},
                                           {"[", "    ", "1]"},  {"\"", "éé", "\""}};
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        const struct slice text = buf_slice(
            repeated(forms[i][0], forms[i][1], 250000, forms[i][2]));
        const struct slice document = buf_slice(parsed(text));
        EXPECT_LE(text.size / 256, units);
        units = 0;
        EXPECT_LE(document_depth(&context, document), 2);
        EXPECT_LE(document.size / 256, units);
        EXPECT_LE(units_at_once_max, 512);
        release();
    }
}

static void expect_selected(const char *document, const struct row *rows)
{
    for (; rows->input != NULL; rows++) {
        char error[DOCUMENT_ERROR_SIZE];
        struct buf *out = arena_buf(&arena);
        const struct jsonpath *path = jsonpath_parse(&context, slice_text(rows->input), error);
        struct jsonpath_matches matches = {0};
        if (path == NULL) buf_text(out, error + strlen("invalid path: "));
        if (path != NULL) matches = jsonpath_select(&context, path, quoted(document));
        for (uint64_t i = 0; i < matches.count; i++)
            buf_printf(out, "%.*s;", (int)matches.values[i].size, matches.values[i].data);
        expect_text(out,
                    out->size == 0 && strcmp(rows->expected, "none") == 0 ? "" : rows->expected);
    }
    release();
}

TEST(jsonpath, steps_select_in_document_order)
{
    static const struct row rows[] = {{"max", "2;"},
                                      {".items[0].t", "[1];"},
                                      {"[\"a b\"].n", "9;"},
                                      {"$x", "8;"},
                                      {"$['q\"',\"q\\\"\",'m\\u0061x']", "7;7;2;"},
                                      {"$.items.[-1].n", "3;"},
                                      {"$.items[ 2, 0 ,3,-4].n", "3;1;"},
                                      {"$.items[1:].n", "2.0;3;"},
                                      {"$.items[:-1].n", "1;2.0;"},
                                      {"$.items[-9:99999999999999999999:2].n", "1;3;"},
                                      {"$.items[0].*", "1;'a';[1];"},
                                      {"$..n", "1;2.0;3;9;"},
                                      {"$..[0]..*", "1;'a';[1];1;"},
                                      {"$.max.*", "none"},
                                      {"$[0]", "none"},
                                      {"$.items.n", "none"},
                                      {NULL, NULL}};
    expect_selected(SHOP, rows);
}

TEST(jsonpath, filters_compare_and_combine)
{
    static const struct row rows[] = {{"$.items[?(@.n==2)].n", "2.0;"},
                                      {"$.items[?@.n != 2].n", "1;3;"},
                                      {"$.items[?(@.n<=$.max)].n", "1;2.0;"},
                                      {"$.items[?(1.5<@.n&&@.n>=3e0)].n", "3;"},
                                      {"$.items[?(@.s>'b' && @.s<\"b!\")].n", "2.0;"},
                                      {"$.items[?(@.t)].n", "1;3;"},
                                      {"$.items[?(!@.t)].n", "2.0;"},
                                      {"$.items[?(@.t==null)].n", "3;"},
                                      {"$.items[?(@.t==$.items[0].t)].n", "1;"},
                                      {"$.items[?(@.s<5)].n", "none"},
                                      {"$.items[?(@.n==1 || @.n==2 && @.n==3)].n", "1;"},
                                      {"$.items[?(@.n==1 && @.n==2 || @.n==3)].n", "3;"},
                                      {"$.items[?(!(@.n==1 || @.n==2) && @.t)].n", "3;"},
                                      {"$..[?(@ > 7)]", "8;9;"},
                                      {NULL, NULL}};
    expect_selected(SHOP, rows);
}

TEST(jsonpath, invalid_and_unsupported_syntax_is_rejected_by_name)
{
    static const struct row rows[] = {
        {"$.", "expected a name at column 3"},
        {"a..", "expected a name at column 4"},
        {"$.a b", "expected `.` or `[` at column 4"},
        {"$[1", "expected `,` or `]` at column 4"},
        {"$['a", "expected a closing quote at column 5"},
        {"$[a]", "expected a quoted name, an index, `*` or a filter at column 3"},
        {"$[::0]", "the step of a slice must be positive at column 6"},
        {"$[?(@.a]", "expected `)` at column 8"},
        {"$[?@.a)]", "unmatched `)` at column 8"},
        {"$[?(1)]", "expected a comparison at column 6"},
        {"$[?(@.a=~'(')]", "missing closing parenthesis at column 13"},
        {"$[?length(@)>1]", "functions are not supported at column 10"},
        {"$[?@[?@.a]]", "a filter within a filter is not supported at column 7"},
        {"$[?!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!!@]", "filter is nested too deeply at column 37"},
        {NULL, NULL}};
    expect_selected("1", rows);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Returns the lines of the reply between spaces, without the sizes of bulk strings. */
static struct buf *call(struct fixture *fixture, const struct slice *args, uint32_t count)
{
    const struct buf *out = &fixture_client(fixture, 0)->out;
    struct buf *flat = arena_buf(&arena);
    uint64_t size = 0;
    (void)fixture_ask_args(fixture, 0, count, args);
    for (int i = 0; out->size == 0 || resp_skip(buf_slice(out), &size) != RESP_OK; i++) {
        EXPECT_LT(i, 10000);
        fixture_run(fixture, 5);
    }
    for (const char *line = fixture_got(fixture, 0); *line != 0; line += size + 2) {
        size = strcspn(line, "\r");
        if (line[0] == '$' && line[1] != '-') continue;
        if (flat->size > 0) buf_u8(flat, ' ');
        buf_append(flat, line, size);
    }
    return flat;
}

/* Spaces separate the arguments. The argument % stands for @large. */
static struct buf *call_with(struct fixture *fixture, const char *line, const struct buf *large)
{
    struct slice args[16];
    uint32_t count = 0;
    for (const char *at = (const char *)quoted(line).data; *at != 0; at += strspn(at, " ")) {
        const size_t size = strcspn(at, " ");
        args[count++] = at[0] == '%' && large != NULL ? buf_slice(large) : slice_of(at, size);
        at += size;
    }
    return call(fixture, args, count);
}

static void expect_reply(struct fixture *fixture, const char *line, const struct buf *large,
                         const char *expected)
{
    struct buf *reply = call_with(fixture, line, large);
    for (uint64_t i = 0; i < reply->size && reply->data[0] == '-'; i++) {
        if (reply->data[i] == '\'') reply->data[i] = '"';
    }
    if (strcmp(expected, "any") != 0) expect_text(reply, expected);
}

static void expect_replies(const struct row *rows)
{
    struct fixture fixture;
    fixture_open(&fixture);
    for (; rows->input != NULL; rows++) expect_reply(&fixture, rows->input, NULL, rows->expected);
    fixture_close(&fixture);
    release();
}

TEST(json, set_replaces_values_and_adds_members)
{
    static const struct row rows[] = {
        {"JSON.SET k $.a 1", "-ERR new objects must be created at the root"},
        {"JSON.SET k $ {} XX", "$-1"},
        {"JSON.SET k . {} NX", "+OK"},
        {"JSON.SET k $ 1 NX", "$-1"},
        {"EXPIRE k 1000", ":1"},
        {"JSON.SET k $.a {'a':1} XX", "$-1"},
        {"JSON.SET k $.a {'a':1}", "+OK"},
        {"JSON.SET k b [1,2] NX", "+OK"},
        {"JSON.SET k b 0 NX", "$-1"},
        {"JSON.SET k $.b[-1] {'a':3}", "+OK"},
        {"JSON.SET k $..a 7", "+OK"},
        {"JSON.SET k $.x.y 1", "$-1"},
        {"JSON.SET k $.a.y 1", "$-1"},
        {"JSON.SET k $.b[2] 1", "-ERR array index out of range"},
        {"JSON.SET k $..z 1", "-ERR wrong static path: only names and indexes may lead to a new"
                              " member"},
        {"JSON.SET k $ [", "-ERR invalid JSON: unexpected end of text at line 1 column 2"},
        {"JSON.SET k $ 1 NX XX", "-ERR syntax error"},
        {"JSON.SET k $ 1 FPHA FP16", "-ERR FPHA and FORMAT are not supported: omit the option"},
        {"JSON.GET k", "{'a':7,'b':[1,{'a':7}]}"},
        {"JSON.SET k $ 1", "+OK"},
        {"PERSIST k", ":1"},
        {"SET s 1", "+OK"},
        {"JSON.SET s $ 1", "-WRONGTYPE Operation against a key holding the wrong kind of val"
                           "ue"},
        {"JSON.GET s", "-WRONGTYPE Operation against a key holding the wrong kind of val"
                       "ue"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, get_shapes_its_reply_by_the_paths)
{
    static const struct row rows[] = {
        {"JSON.GET k", "$-1"},
        {"JSON.SET k $ {'a':[1,{}],'b':{'a':',:['}}", "+OK"},
        {"JSON.GET k $..a", "[[1,{}],',:[']"},
        {"JSON.GET k NOESCAPE ..a", "[1,{}]"},
        {"JSON.GET k $.x", "[]"},
        {"JSON.GET k x", "-ERR Path '$.x' does not exist"},
        {"JSON.GET k a[0] ['b'].a a[0]", "{'a[0]':1,'[\\'b\\'].a':',:['}"},
        {"JSON.GET k a[0] $.x", "{'a[0]':[1],'$.x':[]}"},
        {"JSON.GET k INDENT - NEWLINE / SPACE _ $.*", "[/-[/--1,/--{}/-],/-{/--'a':_',:['/-}/]"},
        {"JSON.GET k INDENT", "-ERR wrong number of arguments for 'json.get' command"},
        {"RPUSH l 1", ":1"},
        {"JSON.MGET k l none k $.a[0]", "*4 [1] $-1 $-1 [1]"},
        {"JSON.MGET k .x", "*1 $-1"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, mset_is_atomic)
{
    static const struct row rows[] = {
        {"JSON.MSET a $ {} b $ 2 a $.n 1", "+OK"},
        {"JSON.MSET a $.n 5 c $.n 1", "-ERR new objects must be created at the root"},
        {"JSON.MSET a $ 5 b $ x", "-ERR invalid JSON: expected value at line 1 column 1"},
        {"JSON.MSET a $ 5 b $", "-ERR wrong number of arguments for 'json.mset' command"},
        {"JSON.MGET a b c .", "*3 {'n':1} 2 $-1"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, a_failed_mset_logs_the_expiry_that_it_reveals)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.sweep_interval_ms = 60000;
    fixture_run(&fixture, 200);
    expect_reply(&fixture, "JSON.SET b $ {}", NULL, "+OK");
    expect_reply(&fixture, "PEXPIRE b 50", NULL, ":1");
    fixture.now_ms += 50;
    fixture.wall_ms += 50;
    expect_reply(&fixture, "JSON.MSET a $ 1 b $.n 1", NULL,
                 "-ERR new objects must be created at the root");
    EXPECT_EQ(fixture.core->shard->expired_count, 1);
    expect_reply(&fixture, "EXISTS a", NULL, ":0");
    fixture_close(&fixture);
    release();
}

TEST(json, merge_follows_rfc_7396)
{
    static const struct row rows[] = {
        {"JSON.MERGE k $ {'a':{'b':1,'c':2},'d':[1],'e':3}", "+OK"},
        {"JSON.MERGE k $ {'f':{'g':null,'h':1},'e':null,'a':{'b':null,'i':"
         "4},'d':{'j':5},'z':null}",
         "+OK"},
        {"JSON.GET k", "{'a':{'c':2,'i':4},'d':{'j':5},'f':{'h':1}}"},
        {"JSON.MERGE k $.* {'c':null,'j':6}", "+OK"},
        {"JSON.MERGE k $.n [1]", "+OK"},
        {"JSON.MERGE k $.f 0", "+OK"},
        {"JSON.GET k", "{'a':{'i':4,'j':6},'d':{'j':6},'f':0,'n':[1]}"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, del_and_clear_count_outermost_values)
{
    static const struct row rows[] = {
        {"JSON.DEL k", ":0"},
        {"JSON.CLEAR k", "-ERR could not perform this operation on a key that doesn't exis"
                         "t"},
        {"JSON.SET k $ {'a':{'a':1},'\\'\\\\':2,'l':[0,1,2,3,4],'o':{'a':1,'n"
         "':1.5},'s':'x'}",
         "+OK"},
        {"JSON.DEL k $..a", ":2"},
        {"JSON.DEL k $['\\'\\\\']", ":1"},
        {"JSON.FORGET k $.l[4,0,3,3]", ":3"},
        {"JSON.DEL k $.x", ":0"},
        {"JSON.GET k", "{'s':'x','o':{'n':1.5},'l':[1,2]}"},
        {"JSON.CLEAR k $..n", ":1"},
        {"JSON.CLEAR k $..n", ":0"},
        {"JSON.CLEAR k $..*", ":2"},
        {"JSON.GET k", "{'s':'x','o':{},'l':[]}"},
        {"JSON.DEL k $.*", ":3"},
        {"JSON.GET k", "{}"},
        {"JSON.DEL k $", ":1"},
        {"EXISTS k", ":0"},
        {"JSON.SET k $ {'a':1,'b':'[}','c':[{'a':1},1,{'a':1,'d':2,'e':3}],'f':1}", "+OK"},
        {"JSON.DEL k $..[?@==1]", ":5"},
        {"JSON.GET k", "{'c':[{},{'e':3,'d':2}],'b':'[}'}"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, scalars_change_in_place)
{
    static const struct row rows[] = {
        {"JSON.NUMINCRBY k $ 1", "-ERR could not perform this operation on a key that doesn't exis"
                                 "t"},
        {"JSON.SET k $ [9007199254740992,0.1,'é\\n',true]", "+OK"},
        {"JSON.NUMINCRBY k $[*] 1", "[9007199254740993,1.1,null,null]"},
        {"JSON.NUMMULTBY k $[*] 9007199254740993", "-ERR result is not a number or out of range"},
        {"JSON.NUMMULTBY k [1] 1.7e308", "-ERR result is not a number or out of range"},
        {"JSON.NUMMULTBY k [*] -10", "-11.0"},
        {"JSON.NUMINCRBY k [2] 1", "-ERR Path '$[2]' does not exist or does not contains a number"},
        {"JSON.NUMINCRBY k [0] '1'", "-ERR bad input number: expected a JSON number"},
        {"JSON.STRAPPEND k $[*] '\\''", "*4 $-1 $-1 :4 $-1"},
        {"JSON.STRAPPEND k [2] ''", ":4"},
        {"JSON.STRAPPEND k 'a'", "-ERR Path '$' does not exist or not a string"},
        {"JSON.STRAPPEND k [2] 1",
         "-ERR the value to append must be a JSON string, with its quotes"},
        {"JSON.TOGGLE k $[2:]", "*2 $-1 :0"},
        {"JSON.GET k", "[-90071992547409930,-11.0,'é\\n\\'',false]"},
        {"JSON.TOGGLE k [3]", "true"},
        {"HELLO 3", "any"},
        {"JSON.NUMINCRBY k [:3] 1", "*3 :-90071992547409929 ,-10 _"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, arrays_grow_and_shrink)
{
    static const struct row rows[] = {
        {"JSON.SET k $ {'a':[[]],'n':1}", "+OK"},
        {"JSON.ARRAPPEND k $..* 1 2", "*3 :3 $-1 :2"},
        {"JSON.ARRINSERT k $..* 0 0", "*7 :4 $-1 :3 $-1 $-1 $-1 $-1"},
        {"JSON.ARRINSERT k a -1 {'x':1,'y':[2]} 3.0", ":6"},
        {"JSON.ARRINSERT k $..* 4 9", "-ERR index out of bounds"},
        {"JSON.GET k a", "[0,[0,1,2],1,{'x':1,'y':[2]},3.0,2]"},
        {"JSON.ARRINDEX k $.* {'y':[2],'x':1}", "*2 :3 $-1"},
        {"JSON.ARRINDEX k a {'y':[1],'x':2}", ":-1"},
        {"JSON.ARRINDEX k a 3", ":-1"},
        {"JSON.ARRINDEX k a 2 -2 0", ":5"},
        {"JSON.ARRINDEX k a 2 0 -1", ":-1"},
        {"JSON.ARRINDEX k a 0 1", ":-1"},
        {"JSON.ARRINDEX k n 0", "-WRONGTYPE wrong type of path value - expected array but found i"
                                "nteger"},
        {"JSON.ARRPOP k a", "2"},
        {"JSON.ARRPOP k $.* -99", "*2 0 $-1"},
        {"JSON.ARRTRIM k a[0] 1 99", ":2"},
        {"JSON.ARRTRIM k a 0 -3", ":2"},
        {"JSON.GET k a", "[[1,2],1]"},
        {"JSON.ARRTRIM k a[0] 1 0", ":0"},
        {"JSON.GET k a", "[[],1]"},
        {"JSON.ARRTRIM k a 2 2", ":0"},
        {"JSON.ARRPOP k a", "$-1"},
        {"JSON.ARRPOP k", "-ERR Path '$' does not exist or not an array"},
        {"JSON.GET k", "{'a':[],'n':1}"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, values_are_described)
{
    static const struct row rows[] = {
        {"JSON.STRLEN k", "$-1"},
        {"JSON.STRLEN k $", "-ERR could not perform this operation on a key that doesn't exis"
                            "t"},
        {"JSON.DEBUG MEMORY k", ":0"},
        {"JSON.SET k $ {'s':'é','a\\t':[1,2.5,null],'b':true}", "+OK"},
        {"JSON.TYPE k $..*", "*6 string array boolean integer number null"},
        {"JSON.TYPE k x", "$-1"},
        {"JSON.STRLEN k $.*", "*3 :2 $-1 $-1"},
        {"JSON.STRLEN k", "-WRONGTYPE wrong type of path value - expected string but found "
                          "object"},
        {"JSON.ARRLEN k $.*", "*3 $-1 :3 $-1"},
        {"JSON.ARRLEN k . x", "-ERR wrong number of arguments for 'json.arrlen' command"},
        {"JSON.OBJLEN k", ":3"},
        {"JSON.OBJKEYS k $", "*1 *3 s a\t b"},
        {"JSON.RESP k", "*7 +{ s é a\t *4 +[ :1 2.5 $-1 b +true"},
        {"JSON.DEBUG MEMORY k $.s", "*1 :4"},
        {"JSON.DEBUG MEMORY", "-ERR wrong number of arguments for 'json.debug' command"},
        {"JSON.DEBUG HELP", "*2 MEMORY <key> [path] - reports the size of the JSON text HELP "
                            "               - shows this help"},
        {"HELLO 3", "any"},
        {"JSON.TYPE k", "*1 object"},
        {"JSON.TYPE none $", "*1 _"},
        {"JSON.RESP k $..[1]", "*1 ,2.5"},
        {NULL, NULL}};
    expect_replies(rows);
}

TEST(json, a_change_cannot_exceed_the_limits)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.max_value_size = 1000;
    expect_reply(&fixture, "JSON.SET k $ [1,2,3,4]", NULL, "+OK");
    expect_reply(&fixture, "JSON.ARRAPPEND k $ %", nested(128),
                 "-ERR recursion limit exceeded: the document would have more than 128 levels");
    EXPECT_BYTES(call_with(&fixture, "JSON.SET k $.* %", nested(127))->data, "-TOOBIG", 7);
    expect_reply(&fixture, "JSON.GET k", NULL, "[1,2,3,4]");
    expect_reply(&fixture, "JSON.SET k $[0] %", nested(127), "+OK");
    expect_reply(
        &fixture, "JSON.DEL k $..*..*..*..*..*", NULL,
        "-TOOBIG the path has too many matches or takes too long: use a more specific path, "
        "or a simpler regular expression");
    expect_reply(&fixture, "JSON.DEBUG MEMORY k", NULL, ":262");
    fixture_close(&fixture);
    release();
}

TEST(json, other_clients_are_served_during_a_command_on_a_large_document)
{
    struct fixture fixture;
    const struct buf *large = repeated("[", "{\"n\": 1}, ", 100000, "{}]");
    fixture_open(&fixture);
    expect_reply(&fixture, "JSON.MSET small $ 1 k $ % k $[0].n 5", large, "+OK");
    fixture_put(&fixture, 1, "JSON.DEL k $[?(@.n==1)]\r\n");
    fixture_run(&fixture, 1);
    expect_reply(&fixture, "JSON.GET small", NULL, "1");
    EXPECT_EQ(fixture.clients[1].out.size, 0);
    for (int i = 0; i < 10000 && fixture.clients[1].out.size == 0; i++) fixture_run(&fixture, 1);
    EXPECT_TEXT(fixture_got(&fixture, 1), ":99999\r\n");
    expect_reply(&fixture, "JSON.GET k", NULL, "[{'n':5},{}]");
    fixture_close(&fixture);
    release();
}
