/* Sorted sets and places. The replies in the tables are those of Redis 7.2, without the sizes of bulk strings. */
#include "node/types/score.h"
#include "tests/node/trio.h"

#define FOLLOWER 1
#define SIX "ZADD z -inf low 1 a 2 b 2 c 3.5 d inf high"

struct row {
    const char *command;
    const char *reply; /* NULL: any */
};

/* Its lines between spaces. */
static void flatten(const char *reply, struct buf *flat)
{
    for (uint64_t size = 0; *reply != 0; reply += size + 2) {
        size = strcspn(reply, "\r");
        if (reply[0] == '$' && reply[1] != '-') continue;
        if (flat->size > 0) buf_u8(flat, ' ');
        buf_append(flat, reply, size);
    }
    buf_u8(flat, 0);
}

static void expect_reply(struct trio *trio, const char *expected)
{
    const struct buf *out = &trio->members[FOLLOWER].client.out;
    uint64_t size = 0;
    for (int i = 0; i < 2000 && (out->size == 0 || resp_skip(buf_slice(out), &size) != RESP_OK);
         i++) {
        trio_run(trio, 1);
    }
    struct buf flat = {0};
    flatten(heard(trio, FOLLOWER), &flat);
    if (expected != NULL) EXPECT_TEXT((const char *)flat.data, expected);
    buf_close(&flat);
}

static void expect_rows(struct trio *trio, const struct row *rows)
{
    for (; rows->command != NULL; rows++) {
        say(trio, FOLLOWER, rows->command);
        say(trio, FOLLOWER, "\r\n");
        expect_reply(trio, rows->reply);
    }
}

/* Once with z embedded, once spread by a long member that goes again. */
static void expect_of_both(const char *fill, const struct row *rows)
{
    struct trio trio;
    trio_open(&trio);
    for (int has_subkeys = 0; has_subkeys <= 1; has_subkeys++) {
        char add[2100];
        (void)snprintf(add, sizeof add, "ZADD z -5 %0*d", has_subkeys ? 2000 : 1, 0);
        const struct row start[] = {
            {"FLUSHALL", "+OK"},
            {fill, NULL},
            {add, ":1"},
            {"ZREMRANGEBYSCORE z -5 -5", ":1"},
            {"OBJECT ENCODING z", has_subkeys ? "skiplist" : "listpack"},
            {0},
        };
        expect_rows(&trio, start);
        expect_rows(&trio, rows);
    }
    trio_close(&trio);
}

TEST(zset, flags_of_zadd_decide_what_changes)
{
    static const struct row rows[] = {
        {"ZADD z 5 a 6 e 7 e", ":1"},
        {"ZADD z NX CH 9 a 9 f", ":1"},
        {"ZADD z XX CH 5 a 3 b 1 g", ":1"},
        {"ZADD z GT CH 4 a 4 b", ":1"},
        {"ZADD z LT INCR 0 a", "$-1"},
        {"ZINCRBY z 0.1 a", "5.1"},
        {"ZINCRBY z -inf high", "-ERR resulting score is not a number (NaN)"},
        {"ZADD z 1 g nan h", "-ERR value is not a valid float"},
        {"ZADD z NX XX 1 a", "-ERR XX and NX options at the same time are not compatible"},
        {"ZADD z GT LT 1 a", "-ERR GT, LT, and/or NX options at the same time are not compatible"},
        {"ZADD z INCR 1 a 1 b", "-ERR INCR option supports a single increment-element pair"},
        {"ZADD z CH 1", "-ERR syntax error"},
        {"ZADD none XX 1 a", ":0"},
        {"EXISTS none", ":0"},
        {"ZADD z -0 c", ":0"},
        {"ZMSCORE z a b c e g", "*5 5.1 4 0 7 $-1"},
        {"ZREM z a a g", ":1"},
        {"ZCARD z", ":7"},
        {0},
    };
    expect_of_both(SIX, rows);
}

TEST(zset, ranges_by_rank_and_score_have_their_ends)
{
    static const struct row rows[] = {
        {"ZRANGE z -100 1 WITHSCORES", "*4 low -inf a 1"},
        {"ZRANGE z 0 -100", "*0"},
        {"ZREVRANGE z 1 2", "*2 d c"},
        {"ZRANGE z -2 9223372036854775807 REV", "*2 a low"},
        {"ZRANGE z 0 1 LIMIT 0 1",
         "-ERR syntax error, LIMIT is only supported in combination with either "
         "BYSCORE or BYLEX"},
        {"ZRANGEBYSCORE z (1 2", "*2 b c"},
        {"ZRANGEBYSCORE z (-inf (inf LIMIT 1 -1", "*3 b c d"},
        {"ZRANGEBYSCORE z -inf inf LIMIT -1 1", "*0"},
        {"ZREVRANGEBYSCORE z inf 2 LIMIT 1 2", "*2 d c"},
        {"ZRANGEBYSCORE z 1 2 REV", "-ERR syntax error"},
        {"ZCOUNT z -inf 1e999", ":6"},
        {"ZCOUNT z (2 2", ":0"},
        {"ZCOUNT z x 2", "-ERR min or max is not a float"},
        {"ZRANK z c", ":3"},
        {"ZREVRANK z d WITHSCORE", "*2 :1 3.5"},
        {"ZRANK z x WITHSCORE", "*-1"},
        {"ZSCAN z 0 MATCH d", "*2 0 *2 d 3.5"},
        {"ZREMRANGEBYSCORE z 2 (3.5", ":2"},
        {"ZREMRANGEBYRANK z -1 -1", ":1"},
        {"ZRANGESTORE z z inf 0 BYSCORE REV LIMIT 0 1", ":1"},
        {"ZRANDMEMBER z -2 WITHSCORES", "*4 d 3.5 d 3.5"},
        {"ZRANGESTORE z none 0 -1", ":0"},
        {"EXISTS z", ":0"},
        {0},
    };
    expect_of_both(SIX, rows);
}

TEST(zset, ranges_by_name_have_their_ends)
{
    static const struct row rows[] = {
        {"ZRANGEBYLEX z (a [b", "*2 aa b"},
        {"ZRANGEBYLEX z [a (b", "*2 a aa"},
        {"ZREVRANGEBYLEX z + - LIMIT 1 2", "*2 c b"},
        {"ZLEXCOUNT z + -", ":0"},
        {"ZLEXCOUNT z (ab [bb", ":1"},
        {"ZLEXCOUNT z a +", "-ERR min or max not valid string range item"},
        {"ZRANGE z - + BYLEX WITHSCORES",
         "-ERR syntax error, WITHSCORES not supported in combination with BYLEX"},
        {"ZADD z 8 e", ":1"},
        {"ZRANGE z (b [e BYLEX", "*3 c d e"},
        {"ZREMRANGEBYLEX z - +", ":6"},
        {"EXISTS z", ":0"},
        {0},
    };
    expect_of_both("ZADD z 7 a 7 aa 7 b 7 c 7 d", rows);
}

TEST(zset, sets_and_sorted_sets_are_combined)
{
    static const struct row rows[] = {
        {"SADD s a d x", ":3"},
        {"ZUNION 2 z s WEIGHTS 0 2 WITHSCORES", "*14 b 0 c 0 high 0 low 0 a 2 d 2 x 2"},
        {"ZINTER 2 z s WITHSCORES", "*4 a 2 d 4.5"},
        {"ZINTER 2 z s AGGREGATE MIN WITHSCORES", "*4 a 1 d 1"},
        {"ZUNION 2 z z WEIGHTS 1 -1", "*6 a b c d high low"},
        {"ZDIFF 3 z none s", "*4 low b c high"},
        {"ZDIFF 20 z s n n n n n n n n n n n n n n n n n n", "*4 low b c high"},
        {"ZINTERCARD 2 z z LIMIT 4", ":4"},
        {"ZINTERCARD 2 z none", ":0"},
        {"ZUNION 0 z", "-ERR at least 1 input key is needed for 'zunion' command"},
        {"ZUNION 2 z", "-ERR syntax error"},
        {"ZDIFF 1 z WEIGHTS 1", "-ERR syntax error"},
        {"SET text 1 EX 100", "+OK"},
        {"ZINTER 2 none text",
         "-WRONGTYPE Operation against a key holding the wrong kind of value"},
        {"ZDIFFSTORE text 2 s z", ":1"},
        {"TTL text", ":-1"},
        {"ZUNIONSTORE s 2 s z AGGREGATE MAX", ":7"},
        {"ZINTERSTORE z 2 z s", ":6"},
        {"ZSCORE z d", "7"},
        {0},
    };
    expect_of_both(SIX, rows);
}

TEST(zset, resp3_has_doubles_and_pairs)
{
    static const struct row rows[] = {
        {"HELLO 3", NULL},
        {"ZRANGE z 0 1 WITHSCORES", "*2 *2 low ,-inf *2 a ,1"},
        {"ZMSCORE z d x", "*2 ,3.5 _"},
        {"ZRANK z x WITHSCORE", "_"},
        {"MULTI", "+OK"},
        {"ZINCRBY z 9 a", "+QUEUED"},
        {"ZRANK z a WITHSCORE", "+QUEUED"},
        {"EXEC", "*2 ,10 *2 :4 ,10"},
        {0},
    };
    expect_of_both(SIX, rows);
}

TEST(zset, places_have_the_digits_and_the_order_of_redis)
{
    static const struct row rows[] = {
        {"ZSCORE z berlin", "3673983950397063"},
        {"GEOPOS z paris x", "*2 *2 2.35219806432723999 48.8565995303492997 *-1"},
        {"GEOHASH z vienna x", "*2 u2edk851150 $-1"},
        {"GEODIST z berlin paris mi", "545.3858"},
        {"GEODIST z east west", "2133.3369"},
        {"GEOADD z 0 86 pole", "-ERR invalid longitude,latitude pair 0.000000,86.000000"},
        {"GEOADD z XX CH 1 1 x", ":0"},
        {"GEORADIUS z 10 50 900 km", "*3 paris vienna berlin"},
        {"GEORADIUS_RO z 10 50 900 km COUNT 2 WITHDIST",
         "*2 *2 berlin 366.9756 *2 vienna 504.8964"},
        {"GEORADIUS_RO z 10 50 900 km STORE x", "-ERR syntax error"},
        {"GEORADIUSBYMEMBER z east 3 km DESC WITHHASH",
         "*2 *2 west :353287978054848 *2 east :3355687724113514"},
        {"GEORADIUSBYMEMBER z x 3 km", "-ERR could not decode requested zset member"},
        {"GEOSEARCH z FROMLONLAT 10 48 BYBOX 1200 300 km ASC", "*2 vienna paris"},
        {"GEOSEARCH z FROMMEMBER west BYRADIUS 30000 km", "*5 west east paris vienna berlin"},
        {"GEOSEARCH z FROMLONLAT 3 48 BYRADIUS 2000 km COUNT 1 ANY", "*1 paris"},
        {"GEOSEARCH z FROMLONLAT 3 48 ASC WITHDIST",
         "-ERR exactly one of BYRADIUS and BYBOX can be specified for GEOSEARCH"},
        {"GEOSEARCHSTORE near z FROMMEMBER berlin BYRADIUS 600 km STOREDIST", ":2"},
        {"ZRANGEBYSCORE near 523 524", "*1 vienna"},
        {"GEORADIUS z 0 0 1 m STORE near", ":0"},
        {"EXISTS near", ":0"},
        {0},
    };
    expect_of_both("GEOADD z 13.405 52.52 berlin 2.3522 48.8566 paris 16.3738 48.2082 vienna "
                   "179.99 -16.5 east -179.99 -16.5 west",
                   rows);
}

TEST(zset, scores_have_the_digits_of_redis)
{
    static const char *const texts[][2] = {
        {"0.1", "0.1"},
        {"-17", "-17"},
        {"+3.0", "3"},
        {"0x10", "16"},
        {"1e18", "1000000000000000000"},
        {"1e19", "1e+19"},
        {"4611686018427387904", "4611686018427387904"},
        {"9223372036854775807", "9223372036854776000"},
        {"1e23", "99999999999999990000000"},
        {"0.000001", "0.000001"},
        {"1e-7", "1e-7"},
        {"0.00123456789", "0.00123456789"},
        {"0.000123456789", "1.23456789e-4"},
        {"1700000000.123456", "1700000000.123456"},
        {"12345.6789012", "1.23456789012e+4"},
        {"5e-324", "5e-324"},
        {"1.7976931348623157e308", "1.7976931348623157e+308"},
        {"-Infinity", "-inf"},
    };
    for (uint32_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        char text[SCORE_TEXT_SIZE] = "";
        double score = 0;
        EXPECT_TRUE(score_parse(slice_text(texts[i][0]), &score));
        (void)score_text(score, text);
        EXPECT_TEXT(text, texts[i][1]);
    }
}

TEST(zset, an_end_of_a_range_may_be_what_no_score_may)
{
    static const char *const texts[] = {"", " 1", "1e999", "1e-999"};
    double score = 0;
    for (uint32_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        EXPECT_FALSE(score_parse(slice_text(texts[i]), &score));
        EXPECT_TRUE(score_parse_bound(slice_text(texts[i]), &score));
    }
    EXPECT_FALSE(score_parse_bound(slice_text("nan"), &score));
    EXPECT_FALSE(score_parse_bound(slice_text("1 "), &score));
}

TEST(cmd_zset, plain_decimal_scores_are_read_exactly_like_strtod)
{
    static const char *const rejected[] = {"-", ".", "-.", "1..2", "1.2.3", "1-2", "--1"};
    struct prng prng = prng_seed(1);
    double score = 0;
    for (uint32_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++)
        EXPECT_TRUE(!score_parse(slice_text(rejected[i]), &score));
    for (uint32_t i = 0; i < 100000; i++) {
        char text[24] = {0};
        const uint64_t size = 3 + prng_below(&prng, 19);
        for (uint64_t at = 0; at < size; at++) text[at] = (char)('0' + prng_below(&prng, 10));
        if (i % 4 != 0) text[prng_below(&prng, size)] = '.';
        if (i % 3 == 0) text[0] = '-';
        const double expected = strtod(text, NULL);
        EXPECT_TRUE(score_parse(slice_text(text), &score));
        assert_memory_equal(&score, &expected, sizeof score);
    }
}
