/* Large transactions (storage/prewrite.h) as feeds, historical reads and notifications see them. */
#include <inttypes.h>
#include <stdarg.h>

#include "storage/prewrite.h"
#include "storage/store_inner.h"
#include "tests/node/trio.h"
#include "tests/test.h"

enum { WRITER, OTHER, READER, FEED, SECOND_FEED, THIRD_FEED, SCRIPTER };

#define KEYS 300
#define TURNS_MAX 20000

/* Sets KEYS keys t:1001 ... to ARGV[1], repeated ARGV[2] times, and as many fields of the hash t:hash. */
#define SCRIPT                                                                                     \
    "EVAL \"for i = 1001, 1300 do redis.call('SET', 't:' .. i, ARGV[1]:rep(ARGV[2])) "             \
    "redis.call('HSET', 't:hash', i, ARGV[1]) end\" 0"

static struct fixture fixture;

static __attribute__((format(printf, 2, 3))) void send_line(int at, const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    fixture_put(&fixture, at, line);
    fixture_put(&fixture, at, "\r\n");
}

static bool has_output(int at)
{
    return fixture_client(&fixture, at)->out.size > 0;
}

/* Runs until client @at has a whole reply, and returns its output on one line. */
static const char *await(int at)
{
    struct resp_reply reply = {0};
    const struct buf *out = &fixture_client(&fixture, at)->out;
    for (int i = 0; i < TURNS_MAX; i++) {
        resp_reply_close(&reply);
        reply = (struct resp_reply){0};
        if (out->size > 0 && resp_read(&reply, buf_slice(out)) == RESP_OK) break;
        fixture_run(&fixture, 1);
    }
    resp_reply_close(&reply);
    return fixture_got_flat(&fixture, at);
}

#define ASK(at, ...) (send_line(at, __VA_ARGS__), await(at))

static uint64_t count_of(const char *text, const char *part)
{
    uint64_t count = 0;
    for (const char *at = strstr(text, part); at != NULL; at = strstr(at + 1, part)) count++;
    return count;
}

static struct store *store(void)
{
    return fixture.core->shard->store;
}

static void open_node(uint64_t segment_size)
{
    fixture_open_sized(&fixture, segment_size);
    fixture.config.entry_effects_max = 64;
    fixture_run(&fixture, 500);
}

/* Runs the script up to its commit point. Returns the revision of the commit record. */
static uint64_t commit(const char *value, int repeats)
{
    send_line(SCRIPTER, SCRIPT " %s %d", value, repeats);
    for (int i = 0; i < TURNS_MAX && !store_has_commit_record(store()); i++)
        fixture_run(&fixture, 1);
    const struct keydir_entry *record = keydir_find(store_keys(store()), prewrite_key());
    CHECK(record != NULL);
    const uint64_t revision = keydir_info(record).revision;
    return revision;
}

static void roll_forward(void)
{
    for (int i = 0; i < TURNS_MAX && store_has_commit_record(store()); i++)
        fixture_run(&fixture, 1);
    EXPECT_TRUE(!store_has_commit_record(store()));
    fixture_run(&fixture, 100);
}

/* ---- feeds ----------------------------------------------------------------------------------- */

/* What a feed has sent. */
struct events {
    char row_counts[1024]; /* Of each message, separated by spaces. */
    char closed[16];       /* The code of kv.closed. */
    uint64_t first;        /* Revision of the first message. */
    uint64_t last;         /* Revision of the last message or progress mark. */
    uint64_t row_max;      /* The greatest revision of a row. */
    uint64_t previous_count;
};

static void note_message(struct events *events, const struct resp_node *nodes)
{
    if (slice_equal(nodes[1].text, slice_text("kv.closed"))) {
        (void)snprintf(events->closed, sizeof events->closed, "%.*s", (int)nodes[3].text.size,
                       (const char *)nodes[3].text.data);
        events->last = (uint64_t)nodes[5].integer;
        return;
    }
    const bool is_progress = slice_equal(nodes[1].text, slice_text("kv.progress"));
    EXPECT_TRUE((uint64_t)nodes[3].integer + is_progress > events->last);
    events->last = (uint64_t)nodes[3].integer;
    if (is_progress) return;
    if (events->first == 0) events->first = events->last;
    const size_t used = strlen(events->row_counts);
    (void)snprintf(events->row_counts + used, sizeof events->row_counts - used, "%d ",
                   (int)nodes[4].count);
    const struct resp_node *row = &nodes[5];
    for (uint64_t i = 0; i < nodes[4].count; i++, row += row->span) {
        if ((uint64_t)row[4].integer > events->row_max) events->row_max = (uint64_t)row[4].integer;
        events->previous_count += slice_equal(row[5].text, slice_text("old"));
    }
}

static struct events events_of(int at)
{
    struct events events = {0};
    struct resp_reply reply = {0};
    struct buf *out = &fixture_client(&fixture, at)->out;
    uint64_t position = 0;
    while (position < out->size &&
           resp_read(&reply, slice_of(out->data + position, out->size - position)) == RESP_OK) {
        if (reply.nodes->count > 2) note_message(&events, reply.nodes);
        position += reply.size;
    }
    EXPECT_EQ(position, out->size);
    out->size = 0;
    resp_reply_close(&reply);
    return events;
}

static struct events resume_from(uint64_t revision)
{
    (void)fixture_say_as(&fixture, THIRD_FEED, "RESET");
    (void)fixture_got(&fixture, THIRD_FEED);
    send_line(THIRD_FEED, "KV.WATCH PREFIX t: FROM %" PRIu64, revision);
    fixture_run(&fixture, 300);
    return events_of(THIRD_FEED);
}

TEST(large_history, a_feed_gets_one_message_at_the_commit_revision)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    (void)ASK(OTHER, "SET t:1300 old");
    /* The previous value is then too many changes away, and a past has to find it. */
    for (int i = 0; i < 70; i++) (void)ASK(OTHER, "EXPIRE t:1300 %d", 1000 + i);
    (void)ASK(FEED, "KV.WATCH PREFIX t: PREV PROGRESS 10");
    (void)ASK(SECOND_FEED, "KV.WATCH KEY t:other");
    const uint64_t revision = commit("new", 1);
    (void)events_of(FEED);
    EXPECT_TEXT(ASK(OTHER, "SET t:other 1"), "+OK ");
    const uint64_t middle = store_newest_revision(store());
    EXPECT_TEXT(ASK(OTHER, "MSET t:other 2 t:more 3"), "+OK ");
    for (int i = 0; i < TURNS_MAX && !has_output(FEED); i++) fixture_run(&fixture, 1);
    EXPECT_TRUE(store_has_commit_record(store()));
    struct events events = events_of(FEED);
    EXPECT_TEXT(events.row_counts, "");
    EXPECT_EQ(events.last, revision - 1);
    events = events_of(SECOND_FEED);
    EXPECT_TEXT(events.row_counts, "1 1 ");

    roll_forward();
    events = events_of(FEED);
    EXPECT_TEXT(events.row_counts, "600 1 2 ");
    EXPECT_EQ(events.first, revision);
    EXPECT_EQ(events.previous_count, 1);
    EXPECT_TRUE(events.row_max > middle);
    EXPECT_TRUE(!has_output(SECOND_FEED));

    events = resume_from(revision - 1);
    EXPECT_TEXT(events.row_counts, "600 1 2 ");
    events = resume_from(revision);
    EXPECT_TEXT(events.row_counts, "1 2 ");
    events = resume_from(middle);
    EXPECT_TEXT(events.row_counts, "2 ");
    fixture_close(&fixture);
}

TEST(large_history, a_feed_that_starts_during_the_roll_forward_gets_all_or_nothing)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    const uint64_t revision = commit("one", 1);
    fixture_run(&fixture, 20);
    (void)ASK(FEED, "KV.WATCH PREFIX t: FROM %" PRIu64, revision - 1);
    (void)ASK(SECOND_FEED, "KV.WATCH PREFIX t:");
    EXPECT_TRUE(store_has_commit_record(store()));
    roll_forward();
    const uint64_t next = commit("two", 1);
    struct events events = resume_from(revision - 1);
    roll_forward();
    EXPECT_EQ(events.first, revision);
    events = events_of(FEED);
    EXPECT_TEXT(events.row_counts, "600 600 ");
    events = events_of(SECOND_FEED);
    EXPECT_TEXT(events.row_counts, "600 ");
    EXPECT_EQ(events.first, next);
    fixture_close(&fixture);
}

TEST(large_history, feeds_take_turns_when_they_exceed_their_memory)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    fixture.config.output_limit_size = MIB;
    for (int at = READER; at <= THIRD_FEED; at++) (void)ASK(at, "KV.WATCH PREFIX t:");
    (void)commit("x", 2000);
    uint64_t peak_size = 0;
    for (int i = 0; i < TURNS_MAX && store_has_commit_record(store()); i++) {
        if (i == 10 || i == 150) send_line(OTHER, "SET t:other %d", i);
        if (i == 160) send_line(OTHER, "MSET t:other 1 t:more 2");
        fixture_run(&fixture, 1);
        const uint64_t size = fixture.core->feeds->gathered_size;
        if (size > peak_size) peak_size = size;
    }
    fixture_run(&fixture, 500);
    EXPECT_TRUE(peak_size > MIB / 2 && peak_size < 2ull * MIB);
    EXPECT_EQ(fixture.core->feeds->gathered_size, 0);
    for (int at = READER; at <= THIRD_FEED; at++) {
        const struct events events = events_of(at);
        EXPECT_TEXT(events.row_counts, "600 1 1 2 ");
    }
    fixture_close(&fixture);
}

TEST(large_history, a_message_that_is_too_long_ends_the_feed_before_the_transaction)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    fixture.config.output_limit_size = MIB;
    fixture.config.max_value_size = 64ull * KIB;
    (void)ASK(FEED, "KV.WATCH PREFIX t:");
    const uint64_t revision = commit("x", 4000);
    roll_forward();
    const struct events events = events_of(FEED);
    EXPECT_TEXT(events.row_counts, "");
    EXPECT_TEXT(events.closed, "TOOBIG");
    EXPECT_EQ(events.last, revision - 1);
    fixture_close(&fixture);
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Expects that all keys and fields have @value, which has three bytes, at @revision. */
static void expect_at(uint64_t revision, const char *value)
{
    char part[16];
    (void)snprintf(part, sizeof part, " $3 %s ", value);
    EXPECT_EQ(count_of(ASK(READER, "KV.RANGE t:1 t:2 AT %" PRIu64, revision), part), KEYS);
    EXPECT_EQ(count_of(ASK(READER, "KV.GET t:hash AT %" PRIu64, revision), part), KEYS);
}

TEST(large_history, a_read_sees_the_whole_transaction_from_its_commit_revision_on)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    const uint64_t first = commit("one", 1);
    roll_forward();
    const uint64_t second = commit("two", 1);
    roll_forward();
    const uint64_t end = store_newest_revision(store());
    (void)commit("new", 1);
    expect_at(second, "two");
    roll_forward();
    EXPECT_TEXT(ASK(OTHER, "DEL t:1300 t:hash"), ":2 ");
    /* With a small undo map, a past restarts many times. */
    for (uint64_t size_max = 0; size_max <= 4096; size_max += 4096) {
        store()->past_size_max = size_max;
        EXPECT_TEXT(ASK(READER, "KV.RANGE t: t; COUNT AT %" PRIu64, first - 1), ":0 ");
        expect_at(first, "one");
        expect_at(second - 1, "one");
        for (uint64_t at = second; at < end; at += revision_of(41, 1)) expect_at(at, "two");
        expect_at(end, "two");
    }
    fixture_close(&fixture);
}

TEST(large_history, only_queries_of_locked_keys_wait_for_the_roll_forward)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    (void)ASK(OTHER, "MSET t:1300 old u 1");
    const uint64_t revision = commit("new", 1);
    const uint64_t passes = store()->past_passes;
    EXPECT_TEXT(ASK(OTHER, "KV.RANGE u v KEYS"), "*1 $1 u ");
    EXPECT_EQ(count_of(ASK(OTHER, "KV.HISTORY u"), "put"), 1);
    EXPECT_EQ(store()->past_passes, passes);
    EXPECT_EQ(count_of(ASK(OTHER, "KV.GET t:1300 AT %" PRIu64, revision - 1), "old"), 1);
    send_line(WRITER, "KEYS t:*");
    send_line(READER, "KV.RANGE t:1 t:2");
    send_line(FEED, "KV.HISTORY t:1300");
    send_line(SECOND_FEED, "KV.GET t:hash AT %" PRIu64, revision);
    fixture_run(&fixture, 20);
    EXPECT_TRUE(store_has_commit_record(store()));
    EXPECT_EQ(store()->past_count, 0);
    EXPECT_EQ(count_of(await(WRITER), " t:"), KEYS + 1);
    EXPECT_EQ(count_of(await(READER), " new "), KEYS);
    EXPECT_EQ(count_of(await(FEED), "put"), 2);
    EXPECT_EQ(count_of(await(SECOND_FEED), " new "), KEYS);
    fixture_close(&fixture);
}

TEST(large_history, pages_at_a_revision_inside_the_roll_forward_are_complete)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    const uint64_t revision = commit("one", 1);
    roll_forward();
    EXPECT_EQ(count_of(ASK(READER, "KV.RANGE t:1 t:2 LIMIT 100 AT %" PRIu64, revision), "one"),
              100);
    (void)commit("two", 1);
    const uint64_t passes = store()->past_passes;
    fixture_run(&fixture, 100);
    const char *page = ASK(READER, "KV.RANGE \"t:1100\\x00\" t:2 LIMIT 200 AT %" PRIu64, revision);
    EXPECT_EQ(count_of(page, "one"), 200);
    EXPECT_EQ(store()->past_passes, passes);
    fixture_close(&fixture);
}

TEST(large_history, a_roll_forward_may_be_longer_than_the_retained_log)
{
    open_node(256ull * KIB);
    EXPECT_TEXT(ASK(OTHER, "CONFIG SET retention 256kb"), "+OK ");
    fixture.config.compress_above_size = 0;
    (void)ASK(FEED, "KV.WATCH RANGE t:0 t:1003");
    const uint64_t revision = commit("x", 8000);
    EXPECT_TEXT(ASK(OTHER, "SET t:0 1"), "+OK ");
    roll_forward();
    EXPECT_TRUE(store_first_index(store()) > revision_index(revision) + 10);
    const struct events events = events_of(FEED);
    EXPECT_TEXT(events.closed, "");
    EXPECT_TEXT(events.row_counts, "2 1 ");
    EXPECT_EQ(count_of(ASK(READER, "KV.RANGE t:1 t:2 AT %" PRIu64, revision), "-COMPACTED"), 1);
    const uint64_t oldest = store_oldest_revision(store(), 0);
    EXPECT_TEXT(ASK(READER, "KV.RANGE t:1 t:2 COUNT AT %" PRIu64, oldest), ":300 ");
    fixture_close(&fixture);
}

TEST(large_history, a_waiting_query_fails_without_a_leader)
{
    struct trio trio;
    trio_open(&trio);
    trio_run(&trio, 2000);
    trio.members[0].config.entry_effects_max = 64;
    trio.members[1].config.reads = CONFIG_READS_LOCAL;
    const struct store *follower = trio.members[1].core->shard->store;
    say(&trio, 0, SCRIPT " new 1\r\n");
    for (int i = 0; i < TURNS_MAX && !store_has_commit_record(follower); i++) trio_run(&trio, 1);
    trio_stop_first(&trio);
    trio.members[2].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 1, "KV.RANGE u v COUNT\r\n", 10), ":0\r\n");
    EXPECT_TEXT(trio_ask(&trio, 1, "KV.RANGE t: t; COUNT\r\n", 100), "");
    trio_run(&trio, 3000 + trio.members[1].config.park_ms);
    EXPECT_TEXT(heard(&trio, 1), "-" READINDEX_FAILED_TEXT "\r\n");
    trio.members[2].is_frozen = false;
    EXPECT_TRUE(trio_second_leads(&trio));
    EXPECT_TEXT(trio_ask(&trio, 1, "KV.RANGE t: t; COUNT\r\n", 2000), ":301\r\n");
    trio_close(&trio);
}

/* ---- notifications --------------------------------------------------------------------------- */

TEST(large_history, notifications_and_invalidations_name_only_the_keys)
{
    open_node(SEGMENT_SIZE_DEFAULT);
    EXPECT_TEXT(ASK(OTHER, "CONFIG SET notify-keyspace-events EA"), "+OK ");
    (void)ASK(FEED, "PSUBSCRIBE *");
    (void)ASK(READER, "HELLO 3");
    EXPECT_TEXT(ASK(READER, "CLIENT TRACKING ON BCAST"), "+OK ");
    (void)commit("new", 1);
    roll_forward();
    const char *text = fixture_got_flat(&fixture, FEED);
    EXPECT_EQ(count_of(text, "pmessage"), 2 * KEYS);
    EXPECT_EQ(count_of(text, ":set $6 t:1"), KEYS);
    EXPECT_EQ(count_of(text, ":hset $6 t:hash"), KEYS);
    text = fixture_got_flat(&fixture, READER);
    EXPECT_EQ(count_of(text, "$6 t:1"), KEYS);
    EXPECT_EQ(count_of(text, "$"), count_of(text, "$6 t:") + count_of(text, "$10 invalidate"));
    fixture_close(&fixture);
}
