/* What KV.GET, KV.RANGE, KV.WATCH, KV.HISTORY, KV.TXN and KV.ONCE say of collections and databases. */
#include <fnmatch.h>
#include <inttypes.h>

#include "storage/store_inner.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

enum { WRITER, READER };

/* Replies are patterns of fnmatch(), with a space for each end of a line. */
#define EXPECT_LIKE(text, pattern)                                                                 \
    do {                                                                                           \
        const char *got_ = (text);                                                                 \
        if (fnmatch((pattern), got_, 0) != 0) EXPECT_TEXT(got_, (pattern));                        \
    } while (0)

static const char *say(struct fixture *f, int at, const char *line)
{
    (void)fixture_say_as(f, at, line);
    return fixture_got_flat(f, at);
}

/* Without core_check(), which takes long with many keys. */
static void turn(struct fixture *f)
{
    (void)sim_disk_turn(&f->disk, ++f->now_ms);
    core_turn(f->core, f->now_ms, ++f->wall_ms);
}

/* Until client @at has a whole reply. */
static struct slice await(struct fixture *f, int at)
{
    const struct buf *out = &fixture_client(f, at)->out;
    uint64_t size = 0;
    for (uint32_t i = 0; out->size == 0 || resp_skip(buf_slice(out), &size) != RESP_OK; i++) {
        CHECK(i < 1000);
        for (uint32_t k = 0; k < 20; k++) turn(f);
    }
    return buf_slice(out);
}

/* @command with the key h and the fields @first to below @end; @value NULL: without values. */
static void fields(struct fixture *f, const char *command, uint32_t first, uint32_t end,
                   const char *value)
{
    struct buf text = {0};
    resp_put_array(&text, 2 + (end - first) * (value != NULL ? 2ull : 1ull));
    resp_put_text(&text, command);
    resp_put_text(&text, "h");
    for (uint32_t i = first; i < end; i++) {
        buf_printf(&text, "$5\r\n%05u\r\n", i);
        if (value != NULL) resp_put_text(&text, value);
    }
    (void)fixture_got(f, WRITER);
    core_client_bytes(f->core, f->clients[WRITER].session, text.data, text.size);
    CHECK(await(f, WRITER).data[0] == ':');
    buf_close(&text);
}

static uint64_t revision_of_h(const struct fixture *f)
{
    return keydir_info(keydir_find(store_keydir(f->core->shard->store, 0), slice_text("h")))
        .revision;
}

static struct slice get_at(struct fixture *f, uint64_t revision)
{
    char line[64];
    (void)snprintf(line, sizeof line, "KV.GET h AT %" PRIu64 "\r\n", revision);
    (void)fixture_got(f, READER);
    fixture_put(f, READER, line);
    return await(f, READER);
}

static uint32_t count_of(struct slice reply, const char *text)
{
    const uint64_t size = strlen(text);
    uint32_t count = 0;
    for (uint64_t at = 0; at + size <= reply.size; at++)
        count += reply.data[at] == (uint8_t)text[0] && memcmp(reply.data + at, text, size) == 0;
    return count;
}

TEST(contents, replies_and_messages_have_their_shapes)
{
    static const struct {
        const char *line, *reply, *told;
    } steps[] = {
        {"RPUSH l a b", ":2 ",
         ">4 *1 *11 $3 put $1 l $0  :* _ :-1 $4 list :2 ?1 $5 rpush $5 whole ?2 ?3 $2 00 $1 a :-1 "
         "?3 $2 01 $1 b :-1 "},
        {"KV.RANGE a z", "?1 ?5 $1 l $0  :* $4 list :2 ", ""},
        {"MULTI\r\nKV.RANGE a z\r\nEXEC", "+OK +QUEUED ?1 ?1 ?5 $1 l $0  :* $4 list :2 ", ""},
        {"KV.TXN IF 1 VALUE l = a THEN 1 2 DEL l", "-WRONGTYPE *", ""},
        {"KV.TXN IF 2 EXISTS l REVISION l > 0 THEN 1 2 LPOP l", "?2 :1 ?1 $1 a ", "* lpop *"},
        {"KV.ONCE me 1 LPOP l", "$1 b ", "* ?6 $6 delete $1 l _ :* _ :-1 "},
        {"KV.ONCE me 1 LPOP l", "$1 b ", ""},
        {"ZADD z 1.5 m", ":1 ", "* whole ?1 ?3 $1 m $3 1.5 :-1 "},
        {"KV.GET z", "?5 $-1 :* :-1 $4 zset ?1 ?3 $1 m $3 1.5 :-1 ", ""},
        {"SET z v", "+OK ", "* ?6 $3 put $1 z $1 v :* _ :-1 "},
        {"HSET h a 1 b 2", ":2 ", "* hset *"},
        {"HPEXPIREAT h 1800000000000 FIELDS 1 a", "?1 :1 ",
         "* hexpire * $1 a $1 1 :1800000000000 *"},
        {"HPEXPIRE h 200 FIELDS 1 b", "?1 :1 ", "* $8 hexpired $7 changes ?1 ?3 $1 b _ :-1 "},
        {"KV.GET h", "?5 $-1 :* :-1 $4 hash ?1 ?3 $1 a $1 1 :1800000000000 ", ""},
        {"KV.TXN THEN 1 2 KV.GET h",
         "?2 :1 ?1 ?5 $-1 :* :-1 $4 hash ?1 ?3 $1 a $1 1 :1800000000000 ", ""},
        {"KV.HISTORY h COUNT 1",
         "?1 ?9 :* $3 put $0  :-1 $4 hash :1 ?1 $8 hexpired $7 changes ?1 ?3 $1 b $-1 :-1 ", ""},
        {"SELECT 1\r\nKV.HISTORY h\r\nKV.RANGE a z\r\nKV.GET h", "+OK ?0 ?0 ?-1 ", ""},
        {"SADD s a\r\nFLUSHDB\r\nSWAPDB 1 2\r\nSELECT 0", ":1 +OK +OK +OK ", ""},
        {"FLUSHDB", "+OK ", "* ?1 ?6 $5 flush _ _ :* _ :-1 "},
        {"SWAPDB 0 1\r\nSET a 1", "+OK +OK ",
         ">5 $9 kv.closed :1 $9 COMPACTED * precedes a SWAPDB*"},
        {"KV.WATCH KEY a FROM 0", "-COMPACTED *", ""},
    };
    struct fixture f;
    fixture_open(&f);
    (void)say(&f, READER, "HELLO 3\r\nKV.WATCH PREFIX \"\" PREV");
    for (uint32_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        (void)fixture_say(&f, steps[i].line);
        fixture_run(&f, 500);
        EXPECT_LIKE(fixture_got_flat(&f, WRITER), steps[i].reply);
        EXPECT_LIKE(fixture_got_flat(&f, READER), steps[i].told);
    }
    fixture_close(&f);
}

TEST(contents, every_revision_shows_whole_commands_also_while_a_stage_is_merged)
{
    struct fixture f;
    fixture_open(&f);
    fields(&f, "HSET", 0, 7000, "old");
    fields(&f, "HSET", 1000, 9000, "new");
    const uint64_t changed = revision_of_h(&f);
    fields(&f, "HDEL", 500, 8500, NULL);
    const uint64_t removed = revision_of_h(&f);
    fields(&f, "HSET", 0, 3, "new");
    const struct {
        uint64_t revision;
        uint32_t old_count, new_count;
    } cases[] = {
        {changed - 1, 7000, 0},
        {changed, 1000, 8000},
        {changed + revision_of(2, 7), 1000, 8000},
        {removed, 500, 500},
        {revision_of_h(&f) - 1, 500, 500},
        {revision_of_h(&f), 497, 503},
    };
    f.core->shard->store->past_size_max = 256 * KIB; /* Several windows. */
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct slice reply = get_at(&f, cases[i].revision);
        EXPECT_EQ(count_of(reply, "old"), cases[i].old_count);
        EXPECT_EQ(count_of(reply, "\nnew"), cases[i].new_count);
    }
    fixture_close(&f);
}

static void stall(struct fixture *f)
{
    (void)fixture_got(f, READER);
    f->clients[READER].take_max = 0;
    fixture_put(f, READER, "KV.GET h\r\n");
    for (uint32_t i = 0; i < 200; i++) turn(f);
}

static struct slice resume(struct fixture *f)
{
    f->clients[READER].take_max = UINT64_MAX;
    core_client_writable(f->core, f->clients[READER].session);
    return await(f, READER);
}

TEST(contents, slow_reader_gets_one_revision_and_costs_little)
{
    char value[4096] = "old";
    struct fixture f;
    memset(value + 3, '.', sizeof value - 4);
    fixture_open(&f);
    fields(&f, "HSET", 0, 600, value);
    stall(&f);
    EXPECT_LT(f.clients[READER].session->out.size, MIB);
    EXPECT_TEXT(say(&f, WRITER, "DEL h"), ":1 ");
    fields(&f, "HSET", 0, 600, value + 3);
    EXPECT_EQ(count_of(resume(&f), "old"), 600);

    stall(&f);
    EXPECT_TEXT(say(&f, WRITER, "FLUSHDB"), "+OK ");
    EXPECT_EQ(count_of(resume(&f), "-COMPACTED"), 1);
    fixture_close(&f);
}

TEST(contents, large_elements_are_told_over_several_turns)
{
    static char value[3 * MIB] = "old";
    struct fixture f;
    memset(value + 3, '.', sizeof value - 4);
    fixture_open(&f);
    fields(&f, "HSET", 0, 200, "small");
    fields(&f, "HSET", 0, 2, value);
    fixture_restart(&f);
    EXPECT_EQ(count_of(get_at(&f, revision_of_h(&f)), "\nold"), 2);
    fixture_close(&f);
}
