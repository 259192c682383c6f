/* Tests of node/session/preparse.c: what a worker has parsed is used where it fits, and changes no answer. */
#include "tests/test.h"

#include "node/engine/session_head.h"
#include "node/session/preparse.h"
#include "tests/node/core_fixture.h"

#define PING "*1\r\n$4\r\nPING\r\n"
#define GET_K "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"
#define DEL_K "*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n"
#define SET_K "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"

static struct fixture f;
static struct resp_parser parser;
static struct buf words;

static void start(void)
{
    fixture_open(&f);
    resp_parser_init(&parser);
    EXPECT_TEXT(fixture_ask(&f, 0, SET_K, strlen(SET_K)), "+OK\r\n");
    (void)fixture_got(&f, 0);
}

static void stop(void)
{
    resp_parser_close(&parser);
    buf_close(&words);
    fixture_close(&f);
}

/* One read of a worker. */
static void put_bytes(struct slice bytes)
{
    preparse_make(&parser, bytes, &words);
    core_client_commands(f.core, fixture_client(&f, 0)->session, bytes, buf_slice(&words));
}

static void put(const char *text)
{
    put_bytes(slice_text(text));
}

/* The replies since the last look, of whose commands @outlined were not parsed again. */
static void expect(const char *replies, uint64_t outlined)
{
    fixture_run(&f, 20);
    EXPECT_TEXT(fixture_got_flat(&f, 0), replies);
    EXPECT_EQ(f.core->stats.preparsed_total, outlined);
    f.core->stats.preparsed_total = 0;
}

TEST(preparse, whole_commands_are_not_parsed_again)
{
    start();
    put(GET_K PING SET_K);
    expect("$1 v +PONG +OK ", 3);
    put(DEL_K GET_K);
    expect(":1 $-1 ", 2);
    stop();
}

TEST(preparse, command_that_is_cut_is_parsed_by_the_session_and_those_behind_it_are_not)
{
    start();
    for (uint64_t cut = 1; cut < strlen(GET_K) - 1; cut++) {
        put_bytes(slice_of(PING GET_K, strlen(PING) + cut));
        expect("+PONG ", 1);
        put(&(GET_K PING PING)[cut]);
        expect("$1 v +PONG +PONG ", 2);
    }
    stop();
}

TEST(preparse, value_that_looks_like_commands_stays_a_value)
{
    start();
    put("*2\r\n$4\r\nECHO\r\n$40\r\n");
    expect("", 0);
    put(DEL_K DEL_K "\r\n" GET_K);
    EXPECT_TRUE(words.size > 0);
    expect("$40 *2 $3 DEL $1 k *2 $3 DEL $1 k  $1 v ", 0);
    stop();
}

TEST(preparse, reads_that_gather_keep_the_first_preparse_in_its_place)
{
    start();
    put(GET_K GET_K);
    put(DEL_K);
    fixture_put(&f, 0, GET_K);
    expect("$1 v $1 v :1 $-1 ", 2);
    stop();
}

TEST(preparse, inline_and_empty_requests_end_it)
{
    start();
    put(PING "PING\r\n" PING);
    expect("+PONG +PONG +PONG ", 1);
    put(PING "*0\r\n" PING);
    expect("+PONG +PONG ", 1);
    stop();
}

TEST(preparse, requests_that_are_put_back_are_not_taken_for_those_that_were_there)
{
    struct buf other = {0};
    start();
    put(GET_K PING);
    struct session *session = fixture_client(&f, 0)->session;
    session_consume(session, strlen(GET_K));
    buf_text(&other, "*2\r\n$4\r\nECHO\r\n$0\r\n\r\n");
    EXPECT_EQ(other.size, strlen(GET_K));
    session_unread(session, &other);
    expect("$0  +PONG ", 0);
    stop();
}

TEST(preparse, it_ends_at_its_size_and_the_rest_is_parsed)
{
    const uint64_t count = PREPARSE_SIZE_MAX / (PREPARSE_HEAD_SIZE + RESP_PLACE_SIZE);
    struct buf many = {0};
    start();
    for (uint64_t i = 0; i < 2 * count; i++) buf_text(&many, PING);
    put_bytes(buf_slice(&many));
    fixture_run(&f, 20);
    EXPECT_EQ(strlen(fixture_got(&f, 0)), 2 * count * strlen("+PONG\r\n"));
    EXPECT_EQ(f.core->stats.preparsed_total, count - 1);
    buf_close(&many);
    stop();
}

TEST(preparse, command_beyond_sixteen_bits_has_none)
{
    static uint8_t value[UINT16_MAX];
    struct buf request = {0};
    resp_parser_init(&parser);
    for (uint64_t size = sizeof value - 40; size <= sizeof value; size++) {
        const struct slice args[] = {slice_text("ECHO"), slice_of(value, size)};
        request.size = 0;
        resp_put_command(&request, args, 2);
        preparse_make(&parser, buf_slice(&request), &words);
        EXPECT_EQ(words.size > 0, request.size <= UINT16_MAX);
    }
    resp_parser_close(&parser);
    buf_close(&words);
    buf_close(&request);
}

/* A stranger has small ones. */
TEST(preparse, limits_of_the_session_decide)
{
    const uint64_t size = strlen(SET_K);
    const struct resp_limits enough = {
        .args_max = 3, .bulk_max = size, .request_max = size, .inline_max = RESP_PLACES_LINE_MAX};
    struct resp_limits limits[] = {enough, enough, enough, enough};
    struct preparse preparse = {0};
    limits[0].args_max = 2;
    limits[1].bulk_max = 2;
    limits[2].request_max = size - 3;
    limits[3].inline_max = 1;
    resp_parser_init(&parser);
    preparse_make(&parser, slice_text(SET_K), &words);
    preparse_add(&preparse, 0, size, buf_slice(&words));
    for (uint32_t i = 0; i < 4; i++)
        EXPECT_FALSE(preparse_take(&preparse, &parser, &limits[i], slice_text(SET_K)));
    EXPECT_TRUE(preparse_take(&preparse, &parser, &enough, slice_text(SET_K)));
    EXPECT_EQ(parser.position, size);
    EXPECT_EQ(parser.arg_count, 3);
    EXPECT_TRUE(slice_equal(parser.args[2], slice_text("v")));
    resp_parser_close(&parser);
    buf_close(&words);
    buf_close(&preparse.words);
}
