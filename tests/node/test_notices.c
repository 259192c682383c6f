/* Tests of node/engine/notices.c, and of the event that an effect records. tests/compat/test_events.py compares every
 * command with Redis. */
#include "node/engine/notices.h"
#include "node/engine/shard.h"
#include "node/pubsub/pubsub.h"
#include "tests/node/trio.h"

enum { CLIENT, LISTENER };
#define SEEN(key, event) "*4 $8 pmessage $1 * $16 __keyspace@0__:" key " " event " "

static const char *ask(struct fixture *fixture, int at, const char *line)
{
    (void)fixture_say_as(fixture, at, line);
    return fixture_got_flat(fixture, at);
}

static const char *events_after(struct fixture *fixture, const char *line)
{
    (void)ask(fixture, CLIENT, line);
    fixture_run(fixture, 20);
    return fixture_got_flat(fixture, LISTENER);
}

static void open_listening(struct fixture *fixture, const char *config)
{
    fixture_open(fixture);
    EXPECT_TEXT(ask(fixture, CLIENT, config), "+OK ");
    (void)ask(fixture, CLIENT, "RPUSH l 1 2");
    (void)ask(fixture, LISTENER, "PSUBSCRIBE *");
}

TEST(notices, cost_no_entry_unless_their_class_is_enabled)
{
    struct fixture fixture;
    open_listening(&fixture, "CONFIG SET notify-keyspace-events Kg$");
    const struct store *store = fixture.core->shard->store;
    const uint64_t index = store_last_index(store);
    EXPECT_TEXT(events_after(&fixture, "GET k\r\nLTRIM l 0 -1"), "");
    EXPECT_EQ(store_last_index(store), index);
    fixture_close(&fixture);
}

TEST(notices, leave_no_key_and_abort_no_transaction)
{
    struct fixture fixture;
    open_listening(&fixture, "CONFIG SET notify-keyspace-events KAm");
    const struct keydir *keys = store_keys(fixture.core->shard->store);
    const uint64_t count = keydir_count(keys);
    EXPECT_TEXT(events_after(&fixture, "WATCH k\r\nGET k\r\nLTRIM l 0 -1"),
                SEEN("k", "$7 keymiss") SEEN("l", "$5 ltrim"));
    EXPECT_EQ(keydir_count(keys), count);
    EXPECT_TEXT(ask(&fixture, CLIENT, "MULTI\r\nLLEN l\r\nEXEC"), "+OK +QUEUED *1 :2 ");
    fixture_close(&fixture);
}

TEST(notices, of_a_script_that_restarts_as_a_job_are_sent_once)
{
    struct fixture fixture;
    open_listening(&fixture, "CONFIG SET notify-keyspace-events Km");
    (void)ask(&fixture, CLIENT,
              "EVAL \"redis.call('get','k') for i=1,20000 do redis.call('llen','l') end\" 0");
    fixture_run(&fixture, 500);
    EXPECT_TRUE(fixture.core->shard->jobs.created_count > 0);
    EXPECT_TEXT(fixture_got_flat(&fixture, LISTENER), SEEN("k", "$7 keymiss"));
    fixture_close(&fixture);
}

TEST(notices, beyond_the_limit_of_a_command_are_counted_as_missed)
{
    struct fixture fixture;
    open_listening(&fixture, "CONFIG SET notify-keyspace-events Em");
    (void)ask(&fixture, LISTENER, "SUBSCRIBE other\r\nPUNSUBSCRIBE");
    (void)ask(&fixture, CLIENT,
              "EVAL \"local t={} for i=1,20 do t[i]=string.rep('k',60000) end "
              "return redis.call('exists',unpack(t))\" 0");
    fixture_run(&fixture, 100);
    EXPECT_EQ(fixture.core->pubsub->missed, 3);
    fixture_close(&fixture);
}

TEST(notices, that_are_malformed_end_the_list)
{
    struct notice notice;
    struct reader reader = reader_of(slice_of("\1\2\1\0\0\0k\1\20\0\0\0\0", 13));
    EXPECT_TRUE(notices_read(&reader, &notice));
    EXPECT_EQ(notice.database, 2);
    EXPECT_TRUE(!notices_read(&reader, &notice));
    reader = reader_of(slice_of("\1\2\2\0\0\0k", 7));
    EXPECT_TRUE(!notices_read(&reader, &notice));
}
