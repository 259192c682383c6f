/* Tests of client-side caching: what is told, to whom, in which order, and that no copy stays stale. */
#include "node/monitoring/wait_view.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/pubsub/tracking/tracking_remote.h"
#include "storage/base/prng.h"
#include "tests/node/comers.h"

#define SAYS(at, line, reply) EXPECT_TEXT(fixture_say_as(&fixture, at, line), reply)
#define GOT(at, text) EXPECT_TEXT(fixture_got(&fixture, at), text)
#define OK_TEXT "+OK\r\n"
#define INVALIDATE ">2\r\n$10\r\ninvalidate\r\n"
#define DROP(key) INVALIDATE "*1\r\n$1\r\n" key "\r\n"
#define DROP_ALL INVALIDATE "_\r\n"
#define MESSAGE "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"

/* Client @at says @line; what it is answered does not matter. */
static void does(struct fixture *fixture, int at, const char *line)
{
    if (fixture_say_as(fixture, at, line)[0] == '-') fail_msg("%s is refused", line);
    (void)fixture_got(fixture, at);
}

/* Client 1 tracks; client 0 is for writes. */
static void open_tracking(struct fixture *fixture, const char *line)
{
    fixture_open(fixture);
    does(fixture, 0, "PING");
    does(fixture, 1, "HELLO 3");
    does(fixture, 1, line);
}

TEST(tracking, a_key_is_told_once_for_each_time_that_it_was_read)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    does(&fixture, 1, "MGET a b");
    does(&fixture, 0, "MSET a 1 c 1");
    GOT(1, DROP("a"));
    does(&fixture, 0, "SET a 2");
    GOT(1, "");
    does(&fixture, 1, "GET a");
    does(&fixture, 0, "PEXPIRE a 100");
    GOT(1, DROP("a"));
    does(&fixture, 1, "GET a");
    fixture_run(&fixture, 400);
    GOT(1, DROP("a"));
    SAYS(1, "SET b 1", OK_TEXT DROP("b"));
    does(&fixture, 1, "GET b");
    does(&fixture, 1, "CLIENT TRACKING OFF");
    does(&fixture, 0, "DEL b");
    GOT(1, "");
    EXPECT_EQ(fixture.core->tracking->size, 0);
    fixture_close(&fixture);
}

TEST(tracking, elements_of_a_large_collection_and_their_expiry_change_its_key)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    does(&fixture, 0, "EVAL \"for i=1,2000 do redis.call('hset','h',i,i) end\" 0");
    fixture_run(&fixture, 200);
    does(&fixture, 1, "HGET h 7");
    does(&fixture, 0, "HSET h 7 8");
    GOT(1, DROP("h"));
    does(&fixture, 0, "HPEXPIRE h 100 FIELDS 1 7");
    does(&fixture, 1, "HGET h 7");
    fixture_run(&fixture, 1000);
    GOT(1, DROP("h"));
    fixture_close(&fixture);
}

TEST(tracking, reads_within_transactions_and_scripts_count)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    does(&fixture, 1, "WATCH w\r\nMULTI\r\nGET a\r\nSET b 1\r\nEXEC");
    does(&fixture, 1, "KV.TXN THEN 1 2 GET c");
    does(&fixture, 1, "EVAL \"return redis.call('get','d')\" 1 e");
    does(&fixture, 1, "MULTI\r\nGET f\r\nDISCARD");
    does(&fixture, 0, "MSET a 2 b 2 c 2 d 2 e 2 f 2 w 2");
    GOT(1, DROP("a") DROP("c") DROP("d"));
    fixture_close(&fixture);
}

TEST(tracking, caching_is_meant_for_one_command_or_transaction)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON OPTIN");
    does(&fixture, 1, "GET a\r\nCLIENT CACHING YES\r\nCLIENT ID\r\nGET b\r\nGET c");
    does(&fixture, 1, "CLIENT CACHING YES\r\nMULTI\r\nPTTL d\r\nGET e\r\nEXEC\r\nGET f");
    does(&fixture, 0, "MSET a 1 b 1 c 1 d 1 e 1 f 1");
    GOT(1, DROP("b") DROP("d") DROP("e"));
    SAYS(1, "CLIENT CACHING NO",
         "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.\r\n");
    does(&fixture, 1, "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTOUT");
    does(&fixture, 1, "CLIENT CACHING NO\r\nGET a\r\nGET b");
    does(&fixture, 1, "CLIENT CACHING NO\r\nMULTI\r\nDISCARD\r\nGET c");
    does(&fixture, 1, "MULTI\r\nGET d\r\nCLIENT CACHING NO\r\nEXEC\r\nGET e");
    does(&fixture, 0, "DEL a b c d e");
    GOT(1, DROP("b") DROP("c") DROP("d") DROP("e"));
    fixture_close(&fixture);
}

TEST(tracking, noloop_spares_own_writes_and_no_other_in_the_same_entry)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON NOLOOP");
    does(&fixture, 1, "MGET a b c");
    fixture_put(&fixture, 0, "SET a 1\r\n");
    fixture_put(&fixture, 1, "SET b 1\r\n");
    fixture_put(&fixture, 2, "SET c 1\r\n");
    fixture_run(&fixture, 20);
    GOT(1, OK_TEXT DROP("a") DROP("c"));
    SAYS(1, "SET b 2 PX 100", OK_TEXT);
    (void)fixture_got(&fixture, 1);
    fixture_run(&fixture, 400);
    GOT(1, DROP("b"));
    fixture_close(&fixture);
}

TEST(tracking, a_flush_and_a_swap_drop_everything)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    does(&fixture, 0, "SET a 1");
    does(&fixture, 1, "GET a");
    does(&fixture, 0, "SWAPDB 0 1");
    GOT(1, DROP_ALL);
    EXPECT_EQ(fixture.core->tracking->keys.count, 0);
    does(&fixture, 0, "FLUSHALL");
    GOT(1, DROP_ALL);
    fixture_close(&fixture);
}

TEST(tracking, prefixes_tell_what_the_user_may_read)
{
    struct fixture fixture;
    open_tracking(&fixture, "ACL SETUSER u on nopass ~a* ~b +@all");
    does(&fixture, 1, "AUTH u x");
    fixture_run(&fixture, 500);
    does(&fixture, 1, "CLIENT TRACKING ON BCAST PREFIX a PREFIX b");
    does(&fixture, 0, "MSET a 1 ax 1 b 1 bx 1 c 1");
    GOT(1, INVALIDATE "*2\r\n$1\r\na\r\n$2\r\nax\r\n" DROP("b"));
    does(&fixture, 1, "GET a");
    EXPECT_EQ(fixture.core->tracking->keys.count, 0);
    does(&fixture, 0, "ACL SETUSER u resetkeys ~b");
    GOT(1, DROP_ALL);
    SAYS(1, "CLIENT TRACKING ON BCAST PREFIX ab",
         "-ERR Prefix 'ab' overlaps with an existing prefix 'a'. Prefixes for a single client must "
         "not overlap.\r\n");
    SAYS(1, "CLIENT TRACKING ON BCAST REDIRECT 1",
         "-NOPERM invalidations can go only to a connection of this user\r\n");
    fixture_close(&fixture);
}

TEST(tracking, another_connection_is_told_until_it_is_gone)
{
    struct fixture fixture;
    open_tracking(&fixture, "PING");
    does(&fixture, 2, "SUBSCRIBE __redis__:invalidate");
    does(&fixture, 1, "CLIENT TRACKING ON REDIRECT 3\r\nMGET a b");
    does(&fixture, 0, "SET a 1");
    GOT(2, MESSAGE "*1\r\n$1\r\na\r\n");
    does(&fixture, 0, "CLIENT KILL ID 3");
    does(&fixture, 0, "SET b 1");
    GOT(1, ">2\r\n$21\r\ntracking-redir-broken\r\n:3\r\n");
    const char *line = fixture_say_as(&fixture, 0, "CLIENT LIST ID 2");
    EXPECT_TRUE(strstr(line, " flags=tR ") != NULL && strstr(line, " redir=3 ") != NULL);
    fixture_close(&fixture);
}

TEST(tracking, the_oldest_keys_make_room_and_no_turn_frees_all)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    const struct tracking *tracking = fixture.core->tracking;
    does(&fixture, 1, "MGET a b c\r\nGET a");
    does(&fixture, 0, "CONFIG SET tracking-table-max-keys 1");
    GOT(1, DROP("b") DROP("c"));
    does(&fixture, 0, "CONFIG SET tracking-table-max-keys 0");
    does(&fixture, 1, "EVAL \"for i=1,20000 do redis.call('get',i) end\" 0");
    for (int i = 0; i < 1000 && fixture.core->shard->jobs.count > 0; i++) fixture_run(&fixture, 1);
    fixture_run(&fixture, 20);
    (void)fixture_got(&fixture, 1);
    EXPECT_EQ(tracking->keys.count, 20001);
    does(&fixture, 0, "SET 7 x");
    GOT(1, DROP("7"));
    fixture_put(&fixture, 1, "RESET\r\n");
    fixture_run(&fixture, 1);
    EXPECT_TRUE(tracking->keys.count > 0 && tracking->keys.count < 20000);
    fixture_run(&fixture, 5);
    EXPECT_EQ(tracking->size, 0);
    fixture_close(&fixture);
}

TEST(tracking, an_entry_that_only_the_disk_has_drops_everything)
{
    struct fixture fixture;
    fixture_open_sized(&fixture, MIB);
    does(&fixture, 0, "SET a 1");
    const uint64_t index = store_applied_index(fixture.core->shard->store);
    fixture_restart(&fixture);
    does(&fixture, 1, "HELLO 3\r\nCLIENT TRACKING ON\r\nGET b");
    EXPECT_TRUE(!store_records_near(fixture.core->shard->store, index));
    fixture.core->tracking->next = index; /* As if it had fallen so far behind. */
    fixture_run(&fixture, 1);
    GOT(1, DROP_ALL);
    fixture_close(&fixture);
}

TEST(tracking, a_transaction_whose_commands_are_packed_is_tracked)
{
    struct fixture fixture;
    struct buf lines = {0};
    open_tracking(&fixture, "CLIENT TRACKING ON\r\nMULTI\r\nGET a");
    for (uint32_t i = 0; i < 131072; i++) buf_text(&lines, i % 1024 == 0 ? "\r\nEXISTS b" : " b");
    buf_text(&lines, "\r\nEXEC\r\n");
    (void)fixture_ask(&fixture, 1, lines.data, lines.size);
    fixture_run(&fixture, 200);
    EXPECT_TRUE(strstr(fixture_got(&fixture, 1), "*129\r\n") != NULL);
    does(&fixture, 0, "MSET a 1 b 1");
    GOT(1, DROP("a") DROP("b"));
    buf_close(&lines);
    fixture_close(&fixture);
}

TEST(tracking, an_invalidation_overtakes_a_scan_that_has_no_output_yet)
{
    struct fixture fixture;
    open_tracking(&fixture, "CLIENT TRACKING ON");
    does(&fixture, 0, "EVAL \"for i=1,50000 do redis.call('set',i,i) end\" 0");
    fixture_run(&fixture, 1000);
    does(&fixture, 1, "GET a");
    fixture_put(&fixture, 1, "KEYS *x\r\n");
    fixture_put(&fixture, 0, "SET a 1\r\n");
    fixture_run(&fixture, 500);
    GOT(1, DROP("a") "*0\r\n");
    fixture_close(&fixture);
}

/* ---- three nodes ------------------------------------------------------------------------------------------------- */

static void open_follower(struct trio *trio, const char *line)
{
    trio_open(trio);
    (void)trio_ask(trio, 1, "HELLO 3\r\n", 10);
    EXPECT_TEXT(trio_ask(trio, 1, line, 10), OK_TEXT);
}

TEST(tracking, a_change_that_comes_before_a_forwarded_reply_is_told_behind_it)
{
    static const char *const modes[] = {"CLIENT TRACKING ON\r\n", "CLIENT TRACKING ON BCAST\r\n"};
    for (int mode = 0; mode < 2; mode++) {
        struct trio trio;
        open_follower(&trio, modes[mode]);
        (void)trio_ask(&trio, 1, "GET a\r\n", 50);
        /* WAIT keeps the read behind it from being answered; the copy of a does not wait for that. */
        EXPECT_TEXT(trio_ask(&trio, 1, "WAIT 9 500\r\nGET a\r\n", 50), "");
        EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 150), OK_TEXT);
        EXPECT_TEXT(heard(&trio, 1), DROP("a"));
        trio_run(&trio, 500);
        EXPECT_TEXT(heard(&trio, 1), ":2\r\n$1\r\n1\r\n" DROP("a"));
        trio_close(&trio);
    }
}

TEST(tracking, a_blocked_client_is_told_at_once_and_a_forwarded_script_by_its_keys)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    (void)trio_ask(&trio, 1, "EVAL \"return redis.call('get',KEYS[1])\" 1 a\r\nBLPOP q 0\r\n", 100);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 150), OK_TEXT);
    EXPECT_TEXT(heard(&trio, 1), DROP("a"));
    trio_close(&trio);
}

#define READ_A "EVAL_RO \"return redis.call('exists','a')\" 0\r\n"

TEST(tracking, a_forwarded_script_stays_cached_until_an_undeclared_key_changes)
{
    struct trio trio;
    open_follower(&trio, "SET c 1\r\n"); /* The leader first knows the client without tracking. */
    EXPECT_TEXT(trio_ask(&trio, 1, "CLIENT TRACKING ON\r\n" READ_A "EXISTS b\r\n", 200),
                OK_TEXT ":0\r\n:0\r\n");
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 150), OK_TEXT);
    EXPECT_TEXT(heard(&trio, 1), DROP("a"));

    (void)trio_ask(&trio, 1, "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTIN\r\n" READ_A, 200);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 2\r\n", 150), OK_TEXT);
    EXPECT_TEXT(heard(&trio, 1), "");
    trio_close(&trio);
}

TEST(tracking, a_read_that_is_reported_late_is_invalidated_after_its_reply)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    struct core *core = core_at(&trio, 1);
    trio.members[0].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 1, READ_A, 5), "");
    tracking_script_read(core, tracking_of(trio.members[1].client.session),
                         core->tracking->next - 2, 0, slice_text("b"));
    thaw(&trio, 0);
    trio_run(&trio, 100);
    EXPECT_TEXT(heard(&trio, 1), ":0\r\n" DROP("b"));
    trio_close(&trio);
}

TEST(tracking, a_script_whose_reads_are_not_all_reported_empties_the_cache)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    EXPECT_TEXT(trio_ask(&trio, 1,
                         "EVAL_RO \"for i=1,600 do redis.call('get',('k'):rep(500)..i) end\" 0\r\n",
                         300),
                "_\r\n" DROP_ALL);
    EXPECT_TEXT(trio_ask(&trio, 1, READ_A, 100), ":0\r\n");

    core_at(&trio, 0)->peers->self_level = WIRE_LEVEL_CHUNKS;
    trio_run(&trio, 300);
    EXPECT_TEXT(trio_ask(&trio, 1, READ_A, 100), ":0\r\n" DROP_ALL);
    trio_close(&trio);
}

TEST(tracking, a_script_whose_report_was_dropped_is_repeated_before_its_reply)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    struct core *core = core_at(&trio, 0);
    struct peer *origin = peers_find(core->peers, trio.members[1].core->peers->self.node_id);
    EXPECT_TEXT(trio_ask(&trio, 1, READ_A, 100), ":0\r\n");
    struct session *proxy = LIST_ITEM(core->proxies->all.next, struct session, all);

    /* The send queue is full for a report, and has drained by the time of the reply. */
    const uint64_t size = origin->out.size;
    (void)buf_extend(&origin->out, PEER_QUEUE_SIZE_MAX + 1);
    tracking_remote_report_read(core, proxy, 0, slice_text("b"));
    origin->out.size = size;
    const uint64_t forwarded_count = core->stats.forwarded_in_total;
    const uint64_t close_count = trio.closes;
    say(&trio, 1, READ_A);
    for (int i = 0; i < 100 && trio.closes == close_count; i++) trio_run(&trio, 1);
    EXPECT_TEXT(heard(&trio, 1), "");

    /* The origin repeats the script, which reports its reads again. */
    cut_far(&trio, 0, 1);
    trio_run(&trio, 1000);
    EXPECT_TEXT(heard(&trio, 1), ":0\r\n");
    EXPECT_EQ(core->stats.forwarded_in_total, forwarded_count + 2);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 150), OK_TEXT);
    EXPECT_TEXT(heard(&trio, 1), DROP("a"));
    trio_close(&trio);
}

TEST(tracking, a_resp2_invalidation_overtakes_each_confirmation_but_the_first)
{
    struct trio trio;
    trio_open(&trio);
    (void)trio_ask(&trio, 0, "PING\r\n", 5);
    for (int i = 0; i < 2; i++) {
        trio.members[2].is_frozen = true;
        EXPECT_TEXT(trio_ask(&trio, 0, i == 0 ? "SUBSCRIBE a\r\n" : "SUBSCRIBE b\r\n", 5), "");
        tracking_deliver(core_at(&trio, 0), trio.members[0].client.session, slice_text(""), 0);
        trio_run(&trio, 5);
        EXPECT_TEXT(heard(&trio, 0), i == 0 ? "" : MESSAGE "$-1\r\n");
        thaw(&trio, 2);
        trio_run(&trio, 50);
        EXPECT_TRUE(strstr(heard(&trio, 0), "\r\n" MESSAGE) != NULL);
    }
    trio_close(&trio);
}

/* Returns the first output that the client of @at gets for @lines, in a single event loop iteration. */
static const char *first_output(struct trio *trio, int at, const char *lines)
{
    say(trio, at, lines);
    for (int i = 0; i < 2000 && trio->members[at].client.out.size == 0; i++) trio_run(trio, 1);
    return heard(trio, at);
}

TEST(tracking, an_own_write_is_invalidated_with_its_reply_and_before_the_next)
{
    static const struct {
        const char *lines, *output;
    } writes[] = {
        {"SET a 1\r\n", OK_TEXT DROP("a")},
        {"SET b 1\r\nDEL a\r\n", OK_TEXT ":1\r\n" DROP("a")},
        {"BLPOP a 0\r\n", "*2\r\n$1\r\na\r\n$1\r\nx\r\n" DROP("a")},
        {"EVAL \"return redis.call('del','a')\" 0\r\n", ":1\r\n" DROP("a")},
        {"EXEC\r\n", "*1\r\n:1\r\n" DROP("a")},
        {"FLUSHDB\r\n", OK_TEXT DROP_ALL},
        {"SWAPDB 0 1\r\n", OK_TEXT DROP_ALL},
    };
    for (int round = 0; round < 4; round++) {
        struct trio trio;
        const int at = round % 2;
        trio_open(&trio);
        (void)trio_ask(&trio, at,
                       round < 2 ? "HELLO 3\r\nCLIENT TRACKING ON\r\n"
                                 : "HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX a\r\n",
                       10);
        for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
            char lines[128];
            (void)trio_ask(&trio, at, "DEL a\r\nRPUSH a x\r\n", 200);
            (void)trio_ask(&trio, at, "LLEN a\r\n", 50);
            if (strcmp(writes[i].lines, "EXEC\r\n") == 0)
                (void)trio_ask(&trio, at, "MULTI\r\nDEL a\r\n", 10);
            (void)snprintf(lines, sizeof lines, "%sPING\r\n", writes[i].lines);
            EXPECT_TEXT(first_output(&trio, at, lines), writes[i].output);
            trio_run(&trio, 5);
            EXPECT_TEXT(heard(&trio, at), "+PONG\r\n");
        }
        EXPECT_EQ(core_at(&trio, at)->tracking->doubts_total, 0);
        trio_close(&trio);
    }
}

TEST(tracking, the_reply_to_another_connection_waits_for_the_invalidation)
{
    for (int round = 0; round < 4; round++) {
        const bool redirects = round % 2 == 1;
        const bool is_endless = round >= 2;
        struct trio trio;
        struct fixture_client writer = {.take_max = UINT64_MAX};
        char line[64];
        open_follower(&trio, redirects ? "CLIENT TRACKING OFF\r\n" : "CLIENT TRACKING ON\r\n");
        struct core *core = core_at(&trio, 1);
        (void)trio_ask(&trio, 1, "GET a\r\n", 50);
        writer.session = core_client_open(core, &writer, CLIENT_MODE_STANDALONE, "127.0.0.1:2");
        (void)snprintf(line, sizeof line, "CLIENT TRACKING ON REDIRECT %llu\r\nGET a\r\n",
                       (unsigned long long)trio.members[1].client.session->client.id);
        if (redirects) core_client_bytes(core, writer.session, (const uint8_t *)line, strlen(line));
        trio_run(&trio, 50);
        writer.out.size = 0;
        /* A pipeline that never runs empty still gets replies. */
        for (int i = 0; i < 100 && writer.out.size == 0; i++) {
            if (i == 0 || is_endless)
                core_client_bytes(core, writer.session, (const uint8_t *)"SET a 1\r\n", 9);
            trio_run(&trio, 1);
        }
        EXPECT_TRUE(writer.out.size > 0);
        EXPECT_TEXT(heard(&trio, 1), DROP("a"));
        trio_close(&trio); /* Some replies may still be held. */
        buf_close(&writer.out);
    }
}

TEST(tracking, a_held_reply_is_sent_with_a_full_invalidation_when_the_leader_is_lost)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    /* Such a leader sends no index with its replies, so the follower needs a read index. */
    core_at(&trio, 0)->peers->self_level = WIRE_LEVEL_TYPES;
    (void)trio_ask(&trio, 1, "GET a\r\n", 50);
    say(&trio, 1, "SET a 1\r\n");
    for (int i = 0; i < 100 && !replies_await_invalidations(core_at(&trio, 1)); i++)
        trio_run(&trio, 1);
    EXPECT_EQ(wait_view_current(core_at(&trio, 1), trio.members[1].client.session).reason,
              WAIT_INVALIDATION);
    trio_stop_first(&trio);
    trio_run(&trio, TRACKING_HOLD_TIMEOUT_MS + 10);
    EXPECT_TEXT(heard(&trio, 1), OK_TEXT DROP_ALL);
    trio_close(&trio);
}

TEST(tracking, a_stopping_node_sends_the_invalidation_with_its_last_reply)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    struct core *core = core_at(&trio, 1);
    /* The follower holds the reply until it has a read index. */
    core_at(&trio, 0)->peers->self_level = WIRE_LEVEL_TYPES;
    (void)trio_ask(&trio, 1, "GET a\r\n", 50);
    core_stop(core, core->now_ms);
    for (int i = 0; i < 2000 && core->stage < CORE_DISMISSING; i++)
        (void)trio_ask(&trio, 1, "PING\r\n", 5);
    EXPECT_EQ(core->stage, CORE_DISMISSING);

    /* Both replies arrive together, and only the first is released at once. */
    EXPECT_TEXT(trio_ask(&trio, 1, "GET b\r\nSET a 1\r\n", 1), "");
    trio.members[1].is_frozen = true;
    trio_run(&trio, 20);
    thaw(&trio, 1);
    trio_run(&trio, 20);
    const char *last = strstr(heard(&trio, 1), OK_TEXT);
    EXPECT_TRUE(last != NULL);
    EXPECT_TEXT(last, OK_TEXT DROP("a"));
    EXPECT_EQ(core->sessions->count, 0);
    trio_close(&trio);
}

TEST(tracking, a_read_that_comes_back_to_a_new_leader_is_still_tracked)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON OPTIN\r\n");
    trio.members[1].config.park_ms = 20000;
    trio.members[0].is_frozen = true;
    (void)trio_ask(&trio, 1, "CLIENT CACHING YES\r\nGET a\r\nGET b\r\n", 5);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    trio_run(&trio, 100);
    EXPECT_EQ(trio.members[1].client.session->returned_count, 2);
    EXPECT_TRUE(strstr(heard(&trio, 1), "_\r\n_\r\n") != NULL);
    EXPECT_TEXT(trio_ask(&trio, 2, "MSET a 1 b 1\r\n", 200), OK_TEXT);
    EXPECT_TEXT(heard(&trio, 1), DROP("a"));
    trio_close(&trio);
}

TEST(tracking, a_node_that_is_cut_off_has_everything_dropped)
{
    for (int at = 0; at < 2; at++) {
        struct trio trio;
        trio_open(&trio);
        (void)trio_ask(&trio, at, "HELLO 3\r\nCLIENT TRACKING ON\r\nGET a\r\n", 50);
        trio_run(&trio, 2 * TRACKING_PROBE_TIMEOUT_MS);
        EXPECT_TEXT(heard(&trio, at), "");
        for (int other = 0; other < NODES; other++) {
            trio.members[at].to[other].is_swallowed = true;
            trio.members[other].to[at].is_swallowed = true;
            trio.members[at].to[other].is_held = trio.members[other].to[at].is_held = true;
        }
        trio_run(&trio, TRACKING_PROBE_MS + TRACKING_PROBE_TIMEOUT_MS);
        EXPECT_TEXT(heard(&trio, at), DROP_ALL);
        trio_close(&trio);
    }
}

TEST(tracking, a_state_that_was_lost_drops_everything)
{
    struct trio trio;
    open_follower(&trio, "CLIENT TRACKING ON\r\n");
    (void)trio_ask(&trio, 1, "GET a\r\n", 50);
    lose(&trio, 1);
    trio.members[1].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "SET a 1\r\n", 100), OK_TEXT);
    thaw(&trio, 1);
    trio_run(&trio, 3000);
    EXPECT_TRUE(strstr(heard(&trio, 1), DROP_ALL) != NULL);
    trio_close(&trio);
}

/* ---- at random --------------------------------------------------------------------------------------------------- */

#define KEYS 6
#define ASKED_MAX 64u

/* A client that believes every reply, and every invalidation. */
struct cache {
    struct fixture_client client;
    int64_t values[KEYS]; /* -1: none is held. */
    uint8_t asked[ASKED_MAX];
    uint32_t asked_count, answered_count;
};

static void take_message(struct cache *cache, const struct resp_reply *reply)
{
    const struct resp_node *first = &reply->nodes[0];
    if (first->kind != RESP_PUSH) {
        int64_t *value = &cache->values[cache->asked[cache->answered_count++ % ASKED_MAX]];
        if (first->kind == RESP_NULL) *value = 0;
        if (first->kind == RESP_BULK) EXPECT_TRUE(slice_int64(first->text, value));
        return;
    }
    if (reply->nodes[2].kind == RESP_NULL) memset(cache->values, 0xff, sizeof cache->values);
    for (uint32_t i = 3; i < reply->count; i++)
        cache->values[reply->nodes[i].text.data[0] - 'a'] = -1;
}

static void take_messages(struct cache *cache)
{
    struct buf *out = &cache->client.out;
    for (uint64_t size = 0; out->size > 0; buf_shift(out, size)) {
        struct resp_reply reply = {0};
        EXPECT_EQ(resp_read(&reply, buf_slice(out)), RESP_OK);
        take_message(cache, &reply);
        size = reply.size;
        resp_reply_close(&reply);
    }
}

static void cache_says(struct trio *trio, int at, struct cache *cache, const char *text)
{
    core_client_bytes(core_at(trio, at), cache->client.session, (const uint8_t *)text,
                      strlen(text));
}

static void disturb(struct trio *trio, struct prng *prng)
{
    const int at = (int)prng_below(prng, NODES);
    const int other = (at + 1 + (int)prng_below(prng, 2)) % NODES;
    switch (prng_below(prng, 4)) {
    case 0: break_both_ends(trio, at, other); break;
    case 1: trio->members[at].to[other].rate = 20 + prng_below(prng, 200); break;
    case 2: trio->members[at].is_frozen = true; break;
    default: (void)trio_ask(trio, at, "KV.TRANSFER\r\n", 1); break;
    }
}

static void run_round(struct trio *trio, struct cache *caches, struct prng *prng, uint64_t *value)
{
    char line[64];
    disturb(trio, prng);
    for (int step = 0; step < 60; step++) {
        const int at = (int)prng_below(prng, 2 * NODES);
        const int key = (int)prng_below(prng, KEYS);
        struct cache *cache = &caches[at];
        if (prng_below(prng, 10) == 0) {
            (void)snprintf(line, sizeof line, "SET %c %d\r\n", 'a' + key, (int)++*value);
            say(trio, at % NODES, prng_below(prng, 30) == 0 ? "FLUSHALL\r\n" : line);
        } else {
            (void)snprintf(line, sizeof line, "GET %c\r\n", 'a' + key);
            cache->asked[cache->asked_count++ % ASKED_MAX] = (uint8_t)key;
            cache_says(trio, at % NODES, cache, line);
        }
        trio_run(trio, prng_below(prng, 2));
    }
    for (int at = 0; at < NODES; at++) thaw(trio, at);
    trio_run(trio, 100);
    for (int at = 0; at < NODES * NODES; at++) trio->members[at / NODES].to[at % NODES].rate = MIB;
}

/* Returns how many copies it has compared. */
static uint64_t expect_fresh(struct trio *trio, struct cache *caches)
{
    uint64_t count = 0;
    for (int key = 0; key < KEYS; key++) {
        char line[] = "GET ?\r\n";
        line[4] = (char)('a' + key);
        const char *reply = trio_ask(trio, 0, line, 30);
        EXPECT_TRUE(reply[0] == '$');
        const int64_t value = reply[1] == '-' ? 0 : strtoll(strchr(reply, '\n') + 1, NULL, 10);
        for (int at = 0; at < 2 * NODES; at++) {
            take_messages(&caches[at]);
            if (caches[at].values[key] < 0) continue;
            EXPECT_EQ(caches[at].values[key], value);
            count++;
        }
    }
    return count;
}

TEST(tracking, no_copy_stays_stale_whatever_happens_to_connections_and_leaders)
{
    struct trio trio;
    struct cache caches[2 * NODES] = {0};
    struct prng prng = prng_seed(1);
    uint64_t value = 0;
    uint64_t compared = 0;
    trio_open(&trio);
    for (int at = 0; at < 2 * NODES; at++) {
        struct cache *cache = &caches[at];
        memset(cache->values, 0xff, sizeof cache->values);
        cache->client.take_max = UINT64_MAX;
        cache->client.session = core_client_open(core_at(&trio, at % NODES), &cache->client,
                                                 CLIENT_MODE_STANDALONE, "127.0.0.1:2");
        cache_says(&trio, at % NODES, cache, "HELLO 3\r\nCLIENT TRACKING ON");
        cache_says(&trio, at % NODES, cache, at < NODES ? "\r\n" : " BCAST\r\n");
        trio_run(&trio, 2);
        cache->client.out.size = 0;
    }
    for (int round = 0; round < 30; round++) {
        run_round(&trio, caches, &prng, &value);
        trio_run(&trio, 400);
        for (int i = 0; i < 100 && !core_serving(core_at(&trio, 0), NULL); i++)
            trio_run(&trio, 400);
        (void)heard(&trio, 0);
        compared += expect_fresh(&trio, caches);
    }
    EXPECT_TRUE(compared > 100);
    trio_close(&trio);
    for (int at = 0; at < 2 * NODES; at++) buf_close(&caches[at].client.out);
}
