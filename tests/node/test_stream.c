/* Streams: what Redis cannot be asked for comparison, and readers that wait, also while nodes fail. */
#include "storage/format/element.h"
#include "tests/node/stage.h"

#define ENTRY(id, value) "*2 " id " *2 f " value
#define ONLY(key, id, value) "*1 *2 " key " *1 " ENTRY(id, value)
#define NOGROUP "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option"
#define WAIT_IN(group, consumer)                                                                   \
    "XREADGROUP GROUP " group " " consumer " COUNT 1 BLOCK 0 STREAMS s >"

/* ---- commands --------------------------------------------------------------------------------------------- */

TEST(stream, an_empty_one_is_a_key_like_any_other)
{
    static const struct step steps[] = {
        {0, "XADD s MAXLEN 0 5-5 f v\nTYPE s\nXLEN s\nOBJECT ENCODING s", "5-5 +stream :0 stream"},
        {0, "EXPIRE s 1000\nRENAME s t\nCOPY t u\nMOVE t 1\nKEYS *", ":1 +OK :1 :1 *1 u"},
        {0, "XADD u 5-* f v\nPERSIST u\nSCAN 0 TYPE stream", "5-6 :1 *2 0 *1 u"},
        {0, "SELECT 1\nXADD t 5-* f v\nPEXPIRE t 10", "+OK 5-6 :1"},
        {0, "XADD t 5-* f v", "5-0"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, plus_reads_the_last_entry_and_waits_if_there_is_none)
{
    static const struct step steps[] = {
        {0, "XREAD BLOCK 0 STREAMS s +", ""},
        {1, "XADD s 1-1 f a", "1-1"},
        {0, NULL, ONLY("s", "1-1", "a")},
        {0, "XADD s 2-0 f b\nXADD s 3-0 f c\nXDEL s 3", "2-0 3-0 :1"},
        {0, "XREAD COUNT 5 BLOCK 0 STREAMS s +", ONLY("s", "2-0", "b")},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, acked_deletes_an_entry_once_the_last_group_has_acknowledged_it)
{
    static const struct step steps[] = {
        {0, "XADD s 1 f a\nXGROUP CREATE s g 0\nXGROUP CREATE s h 0", "1-0 +OK +OK"},
        {0, "XREADGROUP GROUP g c STREAMS s >", ONLY("s", "1-0", "a")},
        {0, "XACKDEL s g ACKED IDS 2 1 1\nXTRIM s MAXLEN 0 ACKED", "*2 :2 :-1 :0"},
        {0, "XREADGROUP GROUP h c STREAMS s >", ONLY("s", "1-0", "a")},
        {0, "XDELEX s ACKED IDS 1 1\nXADD s ACKED MAXLEN 0 2 f b\nXLEN s", "*1 :2 2-0 :2"},
        {0, "XACKDEL s h ACKED IDS 1 1\nXRANGE s - +", "*1 :1 *1 " ENTRY("2-0", "b")},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, kv_get_tells_its_entries_or_that_there_are_none)
{
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "XADD s 5-5 f v"), "5-5");
    assert_non_null(strstr(ask(&stage, 0, "KV.GET s"), " :-1 stream *1 *3 5-5 *2 f v :-1"));
    EXPECT_TEXT(ask(&stage, 0, "XDEL s 5-5"), ":1");
    assert_non_null(strstr(ask(&stage, 0, "KV.GET s"), " :-1 stream *0"));
    assert_non_null(strstr(ask(&stage, 0, "KV.TXN THEN 1 2 KV.GET s"), " :-1 stream *0"));
    stage_close(&stage);
}

TEST(stream, watch_notices_entries_but_no_deliveries)
{
    static const struct step steps[] = {
        {0, "XGROUP CREATE s g 0 MKSTREAM\nXGROUP CREATECONSUMER s g c\nXADD s 1 f a",
         "+OK :1 1-0"},
        {1, "WATCH s", "+OK"},
        {0, "XREADGROUP GROUP g c STREAMS s >\nXACK s g 1", ONLY("s", "1-0", "a") " :1"},
        {1, "MULTI\nXLEN s\nEXEC\nWATCH s", "+OK +QUEUED *1 :1 +OK"},
        {0, "XADD s 2 f b", "2-0"},
        {1, "MULTI\nXLEN s\nEXEC", "+OK +QUEUED *-1"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, once_and_conditions_add_and_deliver_only_once)
{
    static const struct step steps[] = {
        {0, "KV.ONCE p 1 XADD s 1-* f a\nKV.ONCE p 1 XADD s 1-* f a\nXLEN s", "1-0 1-0 :1"},
        {0, "KV.TXN IF 1 EXISTS s THEN 1 5 XGROUP CREATE s g 0", "*2 :1 *1 +OK"},
        {0, "KV.ONCE w 1 " WAIT_IN("g", "c"), ONLY("s", "1-0", "a")},
        {0, "KV.ONCE w 1 " WAIT_IN("g", "c"), ONLY("s", "1-0", "a")},
        {1, "KV.ONCE w 2 " WAIT_IN("g", "c"), ""},
        {2, "KV.ONCE r 1 XREAD BLOCK 0 STREAMS s $", ""},
        {0, "XADD s 2 f b", "2-0"},
        {1, NULL, ONLY("s", "2-0", "b")},
        {2, NULL, ONLY("s", "2-0", "b")},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, what_is_too_long_is_refused_and_leaves_nothing)
{
    struct stage stage;
    stage_open(&stage, 0);
    put(&stage, 0, "XGROUP CREATE s ");
    for (uint32_t i = 0; i <= ELEMENT_NAME_SIZE_MAX; i++) put(&stage, 0, "g");
    EXPECT_TEXT(ask(&stage, 0, " 0 MKSTREAM"),
                "-TOOBIG a group or consumer name must not exceed 65500 bytes, got 65501");
    core_of(&stage, 0)->config->max_value_size = 8;
    EXPECT_TEXT(ask(&stage, 0, "XADD s * one 1 two 22\nEXISTS s"),
                "-TOOBIG a value must not exceed 8 bytes (max-value), got 9: string exceeds "
                "maximum allowed size :0");
    stage_close(&stage);
}

TEST(stream, who_polls_in_vain_writes_next_to_nothing)
{
    struct stage stage;
    stage_open(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "XGROUP CREATE s g 0 MKSTREAM\nXGROUP CREATECONSUMER s g c"),
                "+OK :1");
    const uint64_t before = core_of(&stage, 0)->shard->effect_count;
    for (int i = 0; i < 100; i++) {
        put(&stage, 0, "XREADGROUP GROUP g c STREAMS s >\n");
        trio_run(&stage.trio, 2);
    }
    assert_in_range(core_of(&stage, 0)->shard->effect_count - before, 3, 6);
    stage_close(&stage);
}

/* ---- waiting ---------------------------------------------------------------------------------------------- */

TEST(stream, an_entry_is_for_all_who_wait_but_for_one_of_a_group)
{
    static const struct step steps[] = {
        {0, "XGROUP CREATE s g 0 MKSTREAM\nXGROUP CREATE s h 0", "+OK +OK"},
        {1, WAIT_IN("g", "one"), ""},
        {2, WAIT_IN("g", "two"), ""},
        {3, "XREAD BLOCK 0 STREAMS other s $ $\n" WAIT_IN("h", "three") "\n" WAIT_IN("h", "three"),
         ""},
        {0, "XGROUP CREATECONSUMER s g two\nXADD s 1 f a", ":0 1-0"},
        {1, NULL, ONLY("s", "1-0", "a")},
        {2, NULL, ""},
        {3, NULL, ONLY("s", "1-0", "a") " " ONLY("s", "1-0", "a")},
        {1, WAIT_IN("g", "one"), ""},
        {0, "XADD s 2 f b", "2-0"},
        {1, NULL, ""},
        {2, NULL, ONLY("s", "2-0", "b")},
        {3, NULL, ONLY("s", "2-0", "b")},
        {0, "XGROUP SETID s g 0", "+OK"},
        {1, NULL, ONLY("s", "1-0", "a")},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, a_group_that_goes_ends_the_wait_of_its_readers_alone)
{
    static const char *const ways[] = {"XGROUP DESTROY s g", "DEL s",   "RENAME s t", "MOVE s 1",
                                       "PEXPIRE s 1",        "FLUSHDB", "SWAPDB 0 1"};
    for (uint32_t i = 0; i < COUNT_OF(ways); i++) {
        const struct step steps[] = {
            {0, "XGROUP CREATE s g 0 MKSTREAM", "+OK"},
            {1, WAIT_IN("g", "c"), ""},
            {2, "XREAD BLOCK 0 STREAMS s 0", ""},
            {0, ways[i], strstr(ways[i], "DB") != NULL || ways[i][0] == 'R' ? "+OK" : ":1"},
            {0, "PING", "+PONG"},
            {1, NULL, NOGROUP},
            {0, "SET s x", "+OK"},
            {0, "DEL s\nXADD s 1 f a", ":1 1-0"},
            {2, NULL, ONLY("s", "1-0", "a")},
        };
        play(steps, COUNT_OF(steps));
    }
}

TEST(stream, a_wait_ends_by_time_or_unblock_and_never_begins_in_a_transaction)
{
    static const struct step steps[] = {
        {0, "XGROUP CREATE s g 0 MKSTREAM", "+OK"},
        {0, "MULTI\n" WAIT_IN("g", "c") "\nXREAD BLOCK 0 STREAMS s $\nEXEC",
         "+OK +QUEUED +QUEUED *2 *-1 *-1"},
        {1, WAIT_IN("g", "c"), ""},
        {2, "XREAD BLOCK 0 STREAMS s $", ""},
        {3, "XREAD BLOCK 90 STREAMS s $", ""},
        {0, "CLIENT UNBLOCK 2\nCLIENT UNBLOCK 3 ERROR", ":1 :1"},
        {1, NULL, "*-1"},
        {2, NULL, "-UNBLOCKED client unblocked via CLIENT UNBLOCK"},
        {3, NULL, "*-1"},
        {0, "XADD s 1 f a\nXPENDING s g", "1-0 *4 :0 $-1 $-1 *-1"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(stream, a_reader_of_old_keys_waits_at_the_leader)
{
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "CONFIG SET reads local"), "+OK");
    EXPECT_TEXT(ask(&stage, 1, "XREAD BLOCK 0 STREAMS s $"), "");
    EXPECT_TEXT(ask(&stage, 0, "XADD s 1 f a"), "1-0");
    EXPECT_TEXT(got(&stage, 1), ONLY("s", "1-0", "a"));
    stage_close(&stage);
}

/* ---- failures --------------------------------------------------------------------------------------------- */

/* The entry is added while the reader's node is away, so it is there when the read is asked again. */
TEST(stream, a_dollar_means_the_same_entry_to_the_next_leader)
{
    for (int node = 0; node < NODES; node += 2) {
        struct stage stage;
        stage_open(&stage, node);
        EXPECT_TEXT(ask(&stage, 0, "XADD s 1 f a"), "1-0");
        EXPECT_TEXT(ask(&stage, 1, "XREAD BLOCK 0 STREAMS s $"), "");
        hand_over(&stage.trio);
        for (int ms = 0; ms < 2000 && !shard_ready(core_of(&stage, 1)->shard); ms++)
            trio_run(&stage.trio, 1);
        stage.trio.members[node].is_frozen = true;
        EXPECT_TEXT(trio_ask(&stage.trio, 1, "XADD s 2 f b\n", 80), "$3\r\n2-0\r\n");
        stage.trio.members[node].is_frozen = false;
        EXPECT_TEXT(await(&stage, 1), ONLY("s", "2-0", "b"));
        stage_close(&stage);
    }
}

/* The leader is alone, and its last id is one that the others never hear of. */
TEST(stream, a_dollar_does_not_stand_for_an_entry_that_is_lost)
{
    struct stage stage;
    stage_open(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "XADD s 1 f a"), "1-0");
    for (int to = 1; to < NODES; to++) stage.trio.members[0].to[to].is_swallowed = true;
    put(&stage, 0, "XADD s 9 f lost\n");
    EXPECT_TEXT(ask(&stage, 1, "XREAD BLOCK 0 STREAMS s $"), "");
    trio_stop_first(&stage.trio);
    assert_true(trio_second_leads(&stage.trio));
    for (int to = 1; to < NODES; to++) stage.trio.members[0].to[to].is_swallowed = false;
    stage.trio.members[0].is_frozen = false;
    trio_run(&stage.trio, 1000);
    EXPECT_TEXT(trio_ask(&stage.trio, 1, "XADD s 2 f b\n", 80), "$3\r\n2-0\r\n");
    EXPECT_TEXT(await(&stage, 1), ONLY("s", "2-0", "b"));
    stage_close(&stage);
}

/* Whenever between request and reply the failure comes. */
TEST(stream, a_delivery_through_a_follower_happens_exactly_once_and_a_read_is_asked_again)
{
    for (uint32_t i = 0; i < COUNT_OF(failures); i++) {
        for (uint64_t ms = 1; ms < 9; ms++) {
            struct stage stage;
            stage_open(&stage, failures[i].node);
            EXPECT_TEXT(ask(&stage, 0, "XADD s 1 f a\nXADD s 2 f b\nXGROUP CREATE s g 0"),
                        "1-0 2-0 +OK");
            put(&stage, 0, WAIT_IN("g", "c") "\n");
            put(&stage, 1, "XREAD BLOCK 0 STREAMS s 1\n");
            trio_run(&stage.trio, ms);
            failures[i].happen(&stage.trio);
            EXPECT_TEXT(await(&stage, 0), ONLY("s", "1-0", "a"));
            EXPECT_TEXT(await(&stage, 1), ONLY("s", "2-0", "b"));
            put(&stage, 0, "XPENDING s g\n");
            EXPECT_TEXT(await(&stage, 0), "*4 :1 1-0 1-0 *1 *2 c 1");
            stage_close(&stage);
        }
    }
}
