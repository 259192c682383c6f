/* test_cmd_elements.c - commands on hashes and sets, and on strings as bitmaps, HyperLogLogs and counters.
 *
 * The replies in tables, and the counts and digests of HyperLogLogs, were given by Redis 7.2 or 8.8. */
#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "tests/node/core_fixture.h"
#include "tests/node/trio.h"
#include "tests/test.h"

#define WRONGTYPE "-WRONGTYPE Operation against a key holding the wrong kind of value"

/* A reply has a space between its lines. */
struct row {
    const char *ask, *reply;
};

/* Each table begins with these keys. */
static const char *const keys[] = {"FLUSHALL", "HSET h a 1 b two", "SADD s a b c", "SADD t b c d",
                                   "SET k foobar"};

static const struct row hashes[] = {
    {"HSET h a 5 c 3 c 4", ":1"},
    {"HSET h a 1 b", "-ERR wrong number of arguments for 'hset' command"},
    {"HMSET h \"\" \"\"", "+OK"},
    {"HSETNX h a 6", ":0"},
    {"HSETNX h d 6", ":1"},
    {"HMGET h a x c \"\"", "*4 $1 5 $-1 $1 4 $0 "},
    {"HGET none a", "$-1"},
    {"HLEN h", ":5"},
    {"HSTRLEN h b", ":3"},
    {"HEXISTS h b", ":1"},
    {"HINCRBY h a -7", ":-2"},
    {"HINCRBY h b 1", "-ERR hash value is not an integer"},
    {"HINCRBY h c 9223372036854775807", "-ERR increment or decrement would overflow"},
    {"HINCRBYFLOAT h e 0.1", "$3 0.1"},
    {"HINCRBYFLOAT h e 1e2", "$5 100.1"},
    {"HINCRBYFLOAT h b 1", "-ERR hash value is not a float"},
    {"HINCRBYFLOAT none a inf", "-ERR value is NaN or Infinity"},
    {"HSCAN h 0 MATCH [bx] COUNT 99", "*2 $1 0 *2 $1 b $3 two"},
    {"HSCAN h 0 COUNT 0", "-ERR syntax error"},
    {"HSCAN h 18446744073709551616", "-ERR invalid cursor"},
    {"HSCAN none -1 x", "*2 $1 0 *0"},
    {"HDEL h a a c d e \"\" x", ":5"},
    {"HGETALL h", "*2 $1 b $3 two"},
    {"HKEYS h", "*1 $1 b"},
    {"HVALS h", "*1 $3 two"},
    {"HRANDFIELD h", "$1 b"},
    {"HRANDFIELD h -2 WITHVALUES", "*4 $1 b $3 two $1 b $3 two"},
    {"HRANDFIELD h 2 WITHSCORES", "-ERR syntax error"},
    {"HRANDFIELD none -2", "*0"},
    {"HDEL h b", ":1"},
    {"EXISTS h none", ":0"},
    {0},
};

static const struct row fields[] = {
    {"HPEXPIREAT h 4000000000001 FIELDS 2 a x", "*2 :1 :-2"},
    {"HEXPIRETIME h FIELDS 3 a b x", "*3 :4000000001 :-1 :-2"},
    {"HEXPIRE h 100 GT FIELDS 2 a b", "*2 :0 :0"},
    {"HEXPIREAT h 5000000000 FIELDS 2 a b LT", "*2 :0 :1"},
    {"HINCRBY h a 1", ":2"},
    {"HSET h b 2", ":0"},
    {"HPEXPIRETIME h FIELDS 2 a b", "*2 :4000000000001 :-1"},
    {"HSETEX h FXX KEEPTTL FIELDS 2 a 3 b 4", ":1"},
    {"HSETEX h FNX FIELDS 2 c 3 b 5", ":0"},
    {"HPERSIST h FIELDS 3 a b c", "*3 :1 :-1 :-2"},
    {"HGETEX h EX 100 FIELDS 2 b c", "*2 $1 4 $-1"},
    {"HGETEX h FIELDS 1 b", "*1 $1 4"},
    {"HTTL h FIELDS 1 b", "*1 :100"},
    {"HGETEX h PERSIST FIELDS 1 b", "*1 $1 4"},
    {"HPTTL h FIELDS 1 b", "*1 :-1"},
    {"HPEXPIRE h -1 FIELDS 1 a", "-ERR invalid expire time, must be >= 0"},
    {"HEXPIRE h 70368744177 FIELDS 1 a", "-ERR invalid expire time in 'hexpire' command"},
    {"HEXPIRE h 1 NX XX FIELDS 1 a", "-ERR Multiple condition flags specified"},
    {"HSETEX h FIELDS 2 a 1", "-ERR wrong number of arguments"},
    {"HGETEX h FIELDS 1 a EX", "-ERR missing expire time"},
    {"HGETEX h FIELDS 1 a b", "-ERR unknown argument: b"},
    {"HTTL h FIELDS 2 a", "-ERR The `numfields` parameter must match the number of arguments"},
    {"HEXPIRE h 0 FIELDS 2 a a", "*2 :2 :-2"},
    {"HSCAN h 0 NOVALUES", "*2 $1 0 *1 $1 b"},
    {"HSETEX none PXAT 1 FIELDS 1 a 1", ":1"},
    {"HGETDEL h FIELDS 2 b b", "*2 $1 4 $-1"},
    {"EXISTS h none", ":0"},
    {0},
};

static const struct row sets[] = {
    {"SADD s a e e", ":1"},
    {"SREM s e x", ":1"},
    {"SMISMEMBER s a e", "*2 :1 :0"},
    {"SINTERCARD 2 s t", ":2"},
    {"SINTERCARD 2 s s LIMIT 1", ":1"},
    {"SINTERCARD 3 s t", "-ERR Number of keys can't be greater than number of args"},
    {"SINTERCARD 1 s LIMIT -1", "-ERR LIMIT can't be negative"},
    {"SINTER none k", WRONGTYPE},
    {"SDIFF s none t", "*1 $1 a"},
    {"SDIFF s s", "*0"},
    {"SMOVE none k a", ":0"},
    {"SMOVE s k a", WRONGTYPE},
    {"SMOVE s s a", ":1"},
    {"SMOVE s t b", ":1"},
    {"SINTER s t", "*1 $1 c"},
    {"SUNIONSTORE k s t", ":4"},
    {"SCARD k", ":4"},
    {"SDIFFSTORE s s t", ":1"},
    {"SISMEMBER s c", ":0"},
    {"SUNION s none s", "*1 $1 a"},
    {"SSCAN s 0", "*2 $1 0 *1 $1 a"},
    {"SSCAN s 0 NOVALUES", "-ERR NOVALUES option can only be used in HSCAN"},
    {"SRANDMEMBER s -2", "*2 $1 a $1 a"},
    {"SINTERSTORE h s t", ":0"},
    {"SPOP s -1", "-ERR value is out of range, must be positive"},
    {"SPOP s 0", "*0"},
    {"SPOP s", "$1 a"},
    {"SPOP s", "$-1"},
    {"EXISTS s h", ":0"},
    {0},
};

static const struct row bits[] = {
    {"BITCOUNT k", ":26"},
    {"BITCOUNT k 5 30 BIT", ":17"},
    {"BITCOUNT k -7 -8", ":0"},
    {"BITCOUNT k 0", "-ERR syntax error"},
    {"BITPOS k 1 -2", ":33"},
    {"BITPOS none 0", ":0"},
    {"SETBIT b 199 0", ":0"},
    {"BITOP NOT b b", ":25"},
    {"BITPOS b 0", ":200"},
    {"BITPOS b 0 0 -1", ":-1"},
    {"SETBIT b 170 0", ":1"},
    {"BITPOS b 0 3 -1 BIT", ":170"},
    {"GETBIT b 171", ":1"},
    {"GETBIT b 4294967295", ":0"},
    {"GETBIT b 4294967296", "-ERR bit offset is not an integer or out of range"},
    {"BITOP AND h b k", ":25"},
    {"BITCOUNT h", ":26"},
    {"BITOP XOR h k b none", ":25"},
    {"BITCOUNT h", ":173"},
    {"BITOP OR h none", ":0"},
    {"EXISTS h", ":0"},
    {"BITFIELD k SET u8 #1 65 GET i64 15 GET u4 900", "*3 :111 :-5210329722763870208 :0"},
    {"GET k", "$6 fAobar"},
    {"BITFIELD f INCRBY i5 99 17 OVERFLOW SAT INCRBY i5 99 -9 SET u2 0 -1 GET u2 0",
     "*4 :-15 :-16 :0 :3"},
    {"BITFIELD f OVERFLOW FAIL INCRBY u1 800 2", "*1 $-1"},
    {"STRLEN f", ":101"},
    {"BITFIELD_RO f SET u1 0 1", "-ERR BITFIELD_RO only supports the GET subcommand"},
    {0},
};

static const struct row strings[] = {
    {"SET l boofoar", "+OK"},
    {"LCS k l", "$4 ooar"},
    {"LCS l k LEN", ":4"},
    {"LCS k none", "$0 "},
    {"LCS l k IDX MINMATCHLEN 2 WITHMATCHLEN",
     "*4 $7 matches *1 *3 *2 :5 :6 *2 :4 :5 :2 $3 len :4"},
    {"LCS k h", "-ERR The specified keys must contain string values"},
    {"MGET h k", "*2 $-1 $6 foobar"},
    {"SET h v GET", WRONGTYPE},
    {"SET h v IFNE x", WRONGTYPE},
    {"SET h v NX", "$-1"},
    {"GETEX h EX 0", WRONGTYPE},
    {"INCREX n LBOUND 5", "*2 :0 :0"},
    {"EXISTS n", ":0"},
    {"INCREX n BYINT 9 UBOUND 5 SATURATE EXAT 4000000000", "*2 :5 :5"},
    {"INCREX n BYINT 9223372036854775807 PERSIST", "*2 :5 :0"},
    {"INCREX n BYFLOAT .5 EX 1 ENX", "*2 $3 5.5 $3 0.5"},
    {"EXPIRETIME n", ":4000000000"},
    {"INCREX n", "-ERR value is not an integer or out of range"},
    {"INCREX n ENX", "-ERR ENX flag requires an expiration"},
    {"INCREX n BYFLOAT 1 PXAT 1", "*2 $3 6.5 $1 1"},
    {"EXISTS n", ":0"},
    {0},
};

static const struct row hyperloglogs[] = {
    {"PFADD p", ":1"},
    {"PFCOUNT p none", ":0"},
    {"PFADD p a b c \"more than eight\"", ":1"},
    {"PFADD p a", ":0"},
    {"DIGEST p", "$16 972b8f0caae12030"},
    {"PFADD q c d", ":1"},
    {"PFMERGE q p none", "+OK"},
    {"DIGEST q", "$16 3bd0421f77bf8378"},
    {"PFCOUNT q", ":5"},
    {"PFADD k a", "-WRONGTYPE Key is not a valid HyperLogLog string value."},
    {"APPEND p x", ":30"},
    {"PFCOUNT p", "-INVALIDOBJ Corrupted HLL object detected"},
    {"SETRANGE p 8 \"\\x07\\x00\\x00\\x00\\x00\\x00\\x00\\x00\"", ":30"},
    {"PFCOUNT p", ":7"},
    {0},
};

static const struct row in_resp3[] = {
    {"HDEL h a", ":1"},
    {"HGETALL h", "%1 $1 b $3 two"},
    {"HMGET h a", "*1 _"},
    {"HRANDFIELD h 5 WITHVALUES", "*1 *2 $1 b $3 two"},
    {"HSCAN h 0", "*2 $1 0 *2 $1 b $3 two"},
    {"SDIFF s t", "~1 $1 a"},
    {"SMEMBERS none", "~0"},
    {"SPOP none 1", "~0"},
    {"SRANDMEMBER none 1", "*0"},
    {"INCREX n BYFLOAT 1.5", "*2 ,1.5 ,1.5"},
    {"LCS k none IDX", "%2 $7 matches *0 $3 len :0"},
    {0},
};

static const struct row *const tables[] = {hashes, fields, sets, bits, strings, hyperloglogs};

#define COUNT_OF(array) (sizeof(array) / sizeof(array)[0])
#define SAYS(line, reply) EXPECT_TEXT(ask(line), reply)
#define SAYS_NUMBERS(words, first, end, reply) EXPECT_TEXT(ask_numbers(words, first, end), reply)
#define BEGINS(text, start) EXPECT_BYTES(text, start, strlen(start))

static struct fixture fixture;

static bool is_whole(const struct buf *out)
{
    uint64_t size = 0;
    return resp_skip(buf_slice(out), &size) == RESP_OK;
}

/* Empties @out. */
static const char *flat(struct buf *out)
{
    uint64_t size = 0;
    EXPECT_TRUE(is_whole(out));
    for (uint64_t i = 0; i + 2 < out->size; i++) {
        if (out->data[i] != '\n') out->data[size++] = out->data[i] == '\r' ? ' ' : out->data[i];
    }
    out->data[size] = 0;
    out->size = 0;
    return (const char *)out->data;
}

static const char *ask(const char *line)
{
    struct buf *out = &fixture.clients[0].out;
    fixture_put(&fixture, 0, line);
    fixture_put(&fixture, 0, "\r\n");
    for (int i = 0; i < 5000 && !is_whole(out); i++) fixture_run(&fixture, 1);
    return flat(out);
}

/* Two @words, then the numbers from @first to below @end. */
static const char *ask_numbers(const char *words, uint32_t first, uint32_t end)
{
    struct buf request = {0};
    resp_put_array(&request, 2 + end - first);
    resp_put_bulk(&request, slice_of(words, strcspn(words, " ")));
    resp_put_text(&request, words + strcspn(words, " ") + 1);
    for (uint32_t i = first; i < end; i++) resp_put_decimal(&request, i);
    request.data[request.size - 2] = 0;
    const char *reply = ask((const char *)request.data);
    buf_close(&request);
    return reply;
}

static void make_keys(void)
{
    for (size_t i = 0; i < COUNT_OF(keys); i++) EXPECT_NE(ask(keys[i])[0], '-');
}

static void expect_reply(const char *line, const char *reply, const char *wanted)
{
    char *location = strstr(reply, " script: "); /* Of an error in Lua. */
    if (location != NULL) *location = 0;
    if (strcmp(reply, wanted) != 0) printf("at %s\n", line);
    EXPECT_TEXT(reply, wanted);
}

static void walk(const struct row *row)
{
    for (; row->ask != NULL; row++) expect_reply(row->ask, ask(row->ask), row->reply);
}

TEST(cmd_elements, replies_are_those_of_redis)
{
    fixture_open(&fixture);
    for (size_t i = 0; i < COUNT_OF(tables); i++) {
        make_keys();
        walk(tables[i]);
    }
    make_keys();
    BEGINS(ask("HELLO 3"), "%");
    walk(in_resp3);
    fixture_close(&fixture);
}

TEST(cmd_elements, so_they_are_of_subkeys_collections)
{
    static const char *const detour[] = {"HSET h", "HDEL h", "SADD s",
                                         "SREM s", "SADD t", "SREM t"};
    fixture_open(&fixture);
    for (size_t i = 0; i < COUNT_OF(tables); i++) {
        make_keys();
        for (size_t k = 0; k < COUNT_OF(detour); k++) BEGINS(ask_numbers(detour[k], 0, 300), ":");
        walk(tables[i]);
    }
    fixture_close(&fixture);
}

/* All rows in one write; their replies end what is heard. */
static void walk_at_once(struct trio *trio, const struct row *row, bool is_transaction)
{
    struct buf lines = {0};
    struct buf wanted = {0};
    struct buf got = {0};
    for (size_t i = 0; i < COUNT_OF(keys); i++) buf_printf(&lines, "%s\r\n", keys[i]);
    if (is_transaction) buf_text(&lines, "MULTI\r\n");
    for (; row->ask != NULL; row++) {
        buf_printf(&lines, "%s\r\n", row->ask);
        buf_printf(&wanted, " %s", row->reply);
    }
    if (is_transaction) buf_text(&lines, "EXEC\r\n");
    buf_u8(&wanted, 0);
    say_bytes(trio, 1, lines.data, lines.size);
    trio_run(trio, 200);
    buf_text(&got, heard(trio, 1));
    const char *text = flat(&got);
    EXPECT_LT(wanted.size, strlen(text));
    EXPECT_TEXT(text + strlen(text) + 1 - wanted.size, (const char *)wanted.data);
    buf_close(&lines);
    buf_close(&wanted);
    buf_close(&got);
}

TEST(cmd_elements, so_they_are_in_pipelines_and_transactions_through_a_follower)
{
    static struct trio trio;
    trio_open(&trio);
    for (size_t i = 0; i < COUNT_OF(tables); i++) {
        walk_at_once(&trio, tables[i], false);
        walk_at_once(&trio, tables[i], true);
    }
    trio_close(&trio);
}

/* Counts each number among the strings of @reply; returns how many were met for the first time. */
static uint32_t histogram(const char *reply, uint32_t *counts)
{
    uint32_t new_count = 0;
    for (const char *at = strchr(reply, '$'); at != NULL; at = strchr(at + 1, '$')) {
        new_count += counts[strtoul(at + strcspn(at, " "), NULL, 10)]++ == 0;
    }
    return new_count;
}

TEST(cmd_elements, chance_prefers_no_member)
{
    static const char *const lines[] = {"SRANDMEMBER s 3", "SRANDMEMBER s -3", "SPOP s 3"};
    fixture_open(&fixture);
    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        uint32_t counts[6] = {0};
        for (int round = 0; round < 400; round++) {
            BEGINS(ask_numbers("SADD s", 0, 6), ":");
            (void)histogram(ask(lines[i]), counts);
        }
        for (size_t k = 0; k < COUNT_OF(counts); k++) EXPECT_LT(abs((int)counts[k] - 200), 60);
    }
    BEGINS(ask("SRANDMEMBER s -9223372036854775807"), "-TOOBIG");
    fixture_close(&fixture);
}

TEST(cmd_elements, large_sets_are_combined_and_popped)
{
    static uint32_t united[9000], popped[9000];
    fixture_open(&fixture);
    SAYS_NUMBERS("SADD s", 0, 6000, ":6000");
    SAYS_NUMBERS("SADD t", 4000, 9000, ":5000");
    SAYS_NUMBERS("SADD small", 3900, 4100, ":200");
    SAYS("SINTERCARD 3 s t small", ":100");
    BEGINS(ask("SDIFF s small t"), "*3900 ");
    const char *reply = ask("SUNION s t small");
    BEGINS(reply, "*9000 ");
    EXPECT_EQ(histogram(reply, united), 9000);
    SAYS("SUNIONSTORE t s t", ":9000");
    EXPECT_EQ(histogram(ask("SPOP t 5000"), popped), 5000);
    EXPECT_EQ(histogram(ask("SPOP t 5000"), popped), 4000);
    SAYS("EXISTS t", ":0");
    fixture_close(&fixture);
}

TEST(cmd_elements, a_large_hash_is_scanned_to_its_end)
{
    static uint32_t counts[10000];
    char line[64];
    unsigned long cursor = 0;
    uint32_t count = 0;
    uint32_t steps = 0;
    fixture_open(&fixture);
    SAYS_NUMBERS("HSET h", 0, 10000, ":5000");
    BEGINS(ask("HGETALL h"), "*10000 ");
    do {
        char *rest = NULL;
        (void)snprintf(line, sizeof line, "HSCAN h %lu COUNT 500", cursor);
        const char *reply = ask(line) + strlen("*2 $");
        cursor = strtoul(reply + strcspn(reply, " "), &rest, 10);
        count += histogram(rest, counts);
        EXPECT_LT(++steps, 20);
    } while (cursor != 0);
    EXPECT_LT(5, steps);
    EXPECT_EQ(count, 10000);
    fixture_close(&fixture);
}

TEST(cmd_elements, fields_go_when_their_time_is_over_and_the_key_with_the_last)
{
    fixture_open(&fixture);
    SAYS("HSETEX h PX 100 FIELDS 2 a 1 b 2", ":1");
    SAYS("HPEXPIRE h 300 FIELDS 1 b", "*1 :1");
    fixture_run(&fixture, 150);
    SAYS("HGETALL h", "*2 $1 b $1 2");
    fixture_run(&fixture, 500);
    SAYS("EXISTS h", ":0");
    fixture_close(&fixture);
}

TEST(cmd_elements, hyperloglogs_have_the_bytes_of_redis_sparse_and_dense)
{
    fixture_open(&fixture);
    SAYS_NUMBERS("PFADD p", 0, 1500, ":1");
    SAYS("DIGEST p", "$16 7c6819077e21984a");
    SAYS("PFCOUNT p", ":1512");
    SAYS_NUMBERS("PFADD p", 1500, 2000, ":1");
    SAYS("DIGEST p", "$16 fccdad8f88877dfc");
    SAYS("PFCOUNT p", ":2007");
    SAYS_NUMBERS("PFADD p", 2000, 60000, ":1");
    SAYS("DIGEST p", "$16 a07e275a9272931c");
    SAYS("PFCOUNT p", ":60453");
    SAYS("PFMERGE q p", "+OK");
    SAYS("DIGEST q", "$16 a07e275a9272931c");
    fixture_close(&fixture);
}

TEST(cmd_elements, large_strings_are_worked_on_up_to_their_limits)
{
    fixture_open(&fixture);
    SAYS("SETBIT a 40000001 1", ":0");
    SAYS("BITPOS a 1", ":40000001");
    SAYS("BITOP NOT b a", ":5000001");
    SAYS("BITFIELD b SET u2 0 0 INCRBY u2 40000000 1", "*2 :3 :3");
    SAYS("BITCOUNT b 1 -2 BIT", ":40000005");
    BEGINS(ask("LCS a b"), "-TOOBIG");
    SAYS("SETBIT a 4294967295 1", ":0");
    SAYS("BITFIELD a SET u1 4294967295 1", "*1 :1");
    SAYS("SETRANGE c 1500 abc", ":1503");
    SAYS("SETRANGE d 1000 cbc", ":1003");
    SAYS("LCS c d LEN", ":1002");
    fixture_close(&fixture);
}

TEST(cmd_elements, what_changes_nothing_writes_nothing_and_a_change_keeps_the_expiry)
{
    static const struct row rows[] = {
        {"PFADD p a", ":1"},
        {"EXPIREAT p 4000000000", ":1"},
        {"EXPIREAT k 4000000000", ":1"},
        {"WATCH h s k p", "+OK"},
        {"SETBIT k 1 1", ":1"},
        {"BITFIELD k SET u8 0 102", "*1 :102"},
        {"PFADD p a", ":0"},
        {"PFCOUNT p", ":1"},
        {"PFMERGE p p", "+OK"},
        {"SADD s a", ":0"},
        {"HDEL h x", ":0"},
        {"HGETEX h PERSIST FIELDS 1 a", "*1 $1 1"},
        {"MULTI", "+OK"},
        {"EXEC", "*0"},
        {"SETBIT k 1 0", ":1"},
        {"PFADD p b", ":1"},
        {"EXPIRETIME k", ":4000000000"},
        {"EXPIRETIME p", ":4000000000"},
        {0},
    };
    fixture_open(&fixture);
    make_keys();
    walk(rows);
    fixture_close(&fixture);
}

/* ---- keys of another type ------------------------------------------------------------------------------- */

/* The key is x. Commands that are not here get it and as many 1 as they need, and answer WRONGTYPE. */
static const struct row on_other_type[] = {
    {"bitop OR y x", WRONGTYPE},
    {"delex x", ":1"},
    {"delex x IFNE 1", "-ERR Key should be of string type if conditions are specified"},
    {"hsetex x FIELDS 1 a 1", WRONGTYPE},
    {"lcs x y", "-ERR The specified keys must contain string values"},
    {"mget x", "*1 $-1"},
    {"mset x 1", "+OK"},
    {"msetex 1 x 1 NX", ":0"},
    {"msetex 1 x 1 XX", ":1"},
    {"msetnx x 1", ":0"},
    {"psetex x 999 1", "+OK"},
    {"set x 1", "+OK"},
    {"setex x 1 1", "+OK"},
    {"setnx x 1", ":0"},
    {"setrange x 0 \"\"", WRONGTYPE},
    {"setrange x 999999999 1", WRONGTYPE},
    {"sdiffstore y x", WRONGTYPE},
    {"sintercard 1 x", WRONGTYPE},
    {"sinterstore y x", WRONGTYPE},
    {"sunionstore y x", WRONGTYPE},
    {"kv.lock x 1 me WAIT 100", WRONGTYPE},
    {"kv.renew x 1 me", WRONGTYPE},
    {"kv.unlock x me", WRONGTYPE},
    /* Scripts that call GET; EXISTS; MGET; GET until a key is not their own. */
    {"evalsha c3f8721cbb97f72bc19e972846bd7aaf91901658 1 x me", WRONGTYPE},
    {"evalsha 96da70f7716f27d278a5218544df37fd8b0a5e4c 1 x me 1", ":0"},
    {"evalsha 9470c810040e272ee6c579d8d4331aaf6332a7b1 1 x me", "$-1"},
    {"evalsha aed6f382e410db8ba7926d4e5e9aab410bf2a78a 2 x y me 1", WRONGTYPE},
    {"evalsha aed6f382e410db8ba7926d4e5e9aab410bf2a78a 2 y x me 1", ":0"},
};

static void try_row(const char *make, struct row row)
{
    BEGINS(ask("DEL x"), ":");
    SAYS(make, ":1");
    expect_reply(row.ask, ask(row.ask), row.reply);
    if (strcmp(row.reply, "+OK") == 0) SAYS("GET x", "$1 1");
}

static void try_command(const struct command *command, const char *make)
{
    char line[64];
    bool has_row = false;
    const int size = snprintf(line, sizeof line, "%s ", command->name);
    for (size_t i = 0; i < COUNT_OF(on_other_type); i++) {
        if (strncmp(on_other_type[i].ask, line, (size_t)size) != 0) continue;
        try_row(make, on_other_type[i]);
        has_row = true;
    }
    if (has_row || !manual_lists("string bitmap hyperloglog hash set", slice_text(command->group)))
        return;
    (void)snprintf(line, sizeof line, "%s x%.*s", command->name, 2 * (abs(command->arity) - 2),
                   " 1 1 1 1");
    try_row(make, (struct row){line, WRONGTYPE});
}

TEST(cmd_elements, each_command_treats_a_key_of_another_type_as_redis_does)
{
    fixture_open(&fixture);
    for (uint32_t i = 0; i < command_count(); i++) {
        const struct command *command = command_at(i);
        try_command(command, strcmp(command->group, "hash") == 0 ? "INCR x" : "HSET x 1 1");
        try_command(command, strcmp(command->group, "set") == 0 ? "INCR x" : "SADD x 1");
    }
    fixture_close(&fixture);
}
