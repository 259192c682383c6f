/* Lists, SORT, and clients that wait for elements: at the leader, through a follower, and while either fails. */
#include "tests/node/stage.h"

#define WRONGTYPE "-WRONGTYPE Operation against a key holding the wrong kind of value"
#define UNCERTAIN                                                                                  \
    "-UNCERTAIN the connection to the leader was lost, the write may or may not have happened"

/* ---- commands --------------------------------------------------------------------------------------------- */

TEST(list, commands_answer_as_redis_does)
{
    static const struct step steps[] = {
        {0, "LPUSHX l a\nRPUSH l c d\nLPUSH l b a\nRPUSHX l a\nLLEN l", ":0 :2 :4 :5 :5"},
        {0, "LRANGE l -100 1\nLRANGE l -2 100\nLRANGE l 3 2", "*2 a b *2 d a *0"},
        {0, "LINDEX l -2\nLINDEX l 5\nLINDEX l -6\nLINDEX none x", "d $-1 $-1 $-1"},
        {0, "LSET l 2 a\nLSET l 5 a\nLSET none 0 a",
         "+OK -ERR index out of range -ERR no such key"},
        {0, "LPOS l a RANK -2 COUNT 0\nLPOS l a RANK 2\nLPOS l d MAXLEN 3", "*2 :2 :0 :2 $-1"},
        {0, "LINSERT l AFTER d e\nLINSERT l BEFORE x e\nLINSERT none AFTER d e", ":6 :-1 :0"},
        {0, "LREM l -2 a\nLRANGE l 0 -1", ":2 *4 a b d e"},
        {0, "RPOPLPUSH l l\nLMOVE l m LEFT RIGHT\nLMOVE none m LEFT LEFT", "e e $-1"},
        {0, "SET s v\nRPOPLPUSH l s\nLLEN l", "+OK " WRONGTYPE " :3"},
        {0, "LPOP l 0\nLPOP none 0\nLPOP none\nRPOP l 2", "*0 *-1 $-1 *2 d b"},
        {0, "LMPOP 3 none m s LEFT COUNT 9\nLMPOP 2 m LEFT", "*2 m *1 e -ERR syntax error"},
        {0, "LTRIM l 1 0\nEXISTS l m", "+OK :0"},
        {0, "BLPOP l -1\nBLPOP l 1e17", "-ERR timeout is negative -ERR timeout is out of range"},
        {0, "ZADD z 1 a 2 b 3 c 4 d\nZPOPMAX z 2\nZPOPMIN none", ":4 *4 d 4 c 3 *0"},
        {0, "ZMPOP 2 none z MIN\nBZPOPMAX z 0", "*2 z *1 *2 a 1 *3 z b 2"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(list, resp3_has_its_own_nulls_and_pairs)
{
    struct stage stage;
    stage_open(&stage, 1);
    (void)ask(&stage, 0, "HELLO 3\nZADD z 1 a 2 b 3 c");
    EXPECT_TEXT(ask(&stage, 0, "ZPOPMIN z\nZPOPMIN z 1\nBZPOPMIN z 0\nLPOP l 1"),
                "*2 a ,1 *1 *2 b ,2 *3 z c ,3 _");
    stage_close(&stage);
}

TEST(list, sort_looks_at_other_keys_only_for_who_may_read_them)
{
    static const struct step steps[] = {
        {0, "RPUSH l 10 9 2\nMSET w10 1 w9 3\nHSET h9 f nine\nSADD s b a", ":3 +OK :1 :2"},
        {0, "SORT l\nSORT_RO l ALPHA DESC LIMIT 1 5", "*3 2 9 10 *2 2 10"},
        {0, "SORT l BY w* GET # GET h*->f", "*6 2 $-1 10 $-1 9 nine"},
        {0, "SORT l BY none DESC LIMIT 0 2 GET h*\nSORT l BY none DESC", "*2 $-1 $-1 *3 2 9 10"},
        {0, "SORT s BY none STORE s\nLRANGE s 0 -1", ":2 *2 a b"},
        {0, "SORT s", "-ERR One or more scores can't be converted into double"},
        {0, "SORT none STORE s\nEXISTS s\nSORT_RO l STORE s", ":0 :0 -ERR syntax error"},
        {0, "KV.ONCE 2 1 INCR n\nSORT l LIMIT 0 0", ":1 *0"},
        {0, "RPUSH own \"\\x00kv\\x00once:2\"\nSORT own BY none GET *", ":1 *1 $-1"},
        {0, "ACL SETUSER u on nopass ~l ~w* +@all", "+OK"},
        {1, "AUTH u x\nSORT l BY none", "+OK *3 10 9 2"},
        {1, "SORT l BY w*", "-ERR BY option of SORT denied due to insufficient ACL permissions."},
    };
    play(steps, COUNT_OF(steps));
}

TEST(list, sort_has_no_patterns_at_the_cluster_face)
{
    struct stage stage;
    stage_open(&stage, 0);
    stage.clients[0].session->mode = CLIENT_MODE_CLUSTER;
    EXPECT_TEXT(ask(&stage, 0, "SORT l BY none\nSORT l GET #"),
                "*0 -ERR GET option of SORT denied in Cluster mode.");
    stage_close(&stage);
}

TEST(list, one_that_takes_many_turns_behaves_the_same)
{
    static const struct step steps[] = {
        {0, "LPOS l 9 RANK 1000\n", ":9999"},    {0, "SORT l DESC STORE m\n", ":10000"},
        {0, "LRANGE m 999 1000\n", "*2 9 8"},    {0, "LINSERT m BEFORE 4 x\n", ":10001"},
        {0, "LRANGE m 4999 5001\n", "*3 5 x 4"}, {0, "LREM l -999 0\n", ":999"},
        {0, "LRANGE l 9 10\n", "*2 9 1"},        {0, "LTRIM m 5000 -2\n", "+OK"},
        {0, "BLMOVE m l LEFT RIGHT 0\n", "x"},   {0, "LLEN m\n", ":4999"},
    };
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 1, "BLMPOP 0 1 n LEFT COUNT 9000"), "");
    put(&stage, 0, "RPUSH l");
    for (int i = 0; i < 1000; i++) put(&stage, 0, " 0 1 2 3 4 5 6 7 8 9");
    put(&stage, 0, "\n");
    EXPECT_TEXT(await(&stage, 0), ":10000");
    for (uint32_t i = 0; i < COUNT_OF(steps); i++) {
        put(&stage, 0, steps[i].lines);
        EXPECT_TEXT(await(&stage, 0), steps[i].replies);
    }
    put(&stage, 0, "RENAME l n\n");
    EXPECT_BYTES(await(&stage, 1), "*2 n *9000 0 1 2", 16);
    put(&stage, 1, "LRANGE n 0 -1\n");
    EXPECT_TEXT(await(&stage, 1), "*2 9 x");
    stage_close(&stage);
}

/* ---- waiting ---------------------------------------------------------------------------------------------- */

TEST(blocking, clients_are_served_in_order_before_the_next_command)
{
    static const struct step steps[] = {
        {2, "BLPOP p q q 0\nPING", ""},
        {1, "BLMOVE q r LEFT LEFT 0", ""},
        {3, "BLMPOP 0 1 r LEFT COUNT 5", ""},
        {0, "RPUSH q a\nLPOP q", ":1 $-1"},
        {2, NULL, "*2 q a +PONG"},
        {1, NULL, ""},
        {0, "RPUSH q b c\nLPOP r\nLPOP q", ":2 $-1 c"},
        {1, NULL, "b"},
        {3, NULL, "*2 r *1 b"},
        {1, "SET s v\nBRPOPLPUSH q s 0", "+OK"},
        {2, "CLIENT REPLY SKIP\nBLPOP q 0\nBLPOP q 0", ""},
        {0, "RPUSH q d e", ":2"},
        {1, NULL, WRONGTYPE},
        {2, NULL, "*2 q e"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(blocking, only_its_type_in_its_database_wakes_a_client)
{
    static const struct step steps[] = {
        {1, "BLPOP q 0", ""},
        {2, "BZPOPMIN q 0", ""},
        {0, "SET q v\nFLUSHALL\nZADD q 1 a 2 b", "+OK +OK :2"},
        {2, NULL, "*3 q a 1"},
        {0, "SELECT 1\nRPUSH q x", "+OK :1"},
        {1, NULL, ""},
        {2, "BLPOP q2 0", ""},
        {3, "SWAPDB 0 1\nRPUSH q2 y", "+OK :1"},
        {1, NULL, "*2 q x"},
        {2, NULL, "*2 q2 y"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(blocking, a_transaction_never_waits_and_is_seen_as_a_whole)
{
    static const struct step steps[] = {
        {0, "MULTI\nBLPOP q 0\nBRPOPLPUSH q r 0\nEXEC", "+OK +QUEUED +QUEUED *2 *-1 $-1"},
        {1, "BLPOP q 0", ""},
        {0, "MULTI\nLPUSH q a\nDEL q\nEXEC", "+OK +QUEUED +QUEUED *2 :1 :1"},
        {0, "MULTI\nLPUSH q b\nLPUSH q c\nEXEC", "+OK +QUEUED +QUEUED *2 :1 :2"},
        {1, NULL, "*2 q c"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(blocking, repetitions_of_once_get_the_same_element)
{
    static const struct step steps[] = {
        {1, "KV.ONCE w 1 BLPOP q 0", ""},
        {2, "KV.ONCE w 1 BLPOP q 0", ""},
        {0, "RPUSH q a", ":1"},
        {1, NULL, "*2 q a"},
        {2, NULL, "*2 q a"},
        {0, "RPUSH q b\nKV.ONCE w 1 BLPOP q 0\nLLEN q", ":1 *2 q a :1"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(blocking, who_is_unblocked_or_has_lost_the_right_takes_nothing)
{
    static const struct step steps[] = {
        {0, "ACL SETUSER u on nopass ~* +@all", "+OK"},
        {1, "BLPOP q 0", ""},
        {2, "BLPOP q 0", ""},
        {3, "AUTH u x\nBLPOP q 0", "+OK"},
        {0, "CLIENT UNBLOCK 2\nCLIENT UNBLOCK 3 ERROR\nCLIENT UNBLOCK 1", ":1 :1 :0"},
        {1, NULL, "*-1"},
        {2, NULL, "-UNBLOCKED client unblocked via CLIENT UNBLOCK"},
        {0, "ACL SETUSER u resetkeys", "+OK"},
        {1, "BLPOP q 0", ""},
        {0, "RPUSH q a", ":1"},
        {3, NULL, "-NOPERM No permissions to access a key"},
        {1, NULL, "*2 q a"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(blocking, who_has_gone_is_not_counted_and_takes_nothing)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        stage_open(&stage, node);
        EXPECT_TEXT(ask(&stage, 3, "ACL SETUSER u on nopass ~* +@all\nAUTH u x"), "+OK +OK");
        for (int i = 1; i < 4; i++) EXPECT_TEXT(ask(&stage, i, "BLPOP q 0"), "");
        EXPECT_TRUE(strstr(ask(&stage, 0, "INFO clients"), " blocked_clients:3 ") != NULL);
        EXPECT_TRUE(strstr(ask(&stage, 0, "CLIENT LIST ID 2"), " flags=b ") != NULL);
        EXPECT_TRUE(strstr(trio_ask(&stage.trio, 1 - node, "INFO clients\n", 5),
                           "blocked_clients:0") != NULL);
        EXPECT_TEXT(ask(&stage, 0, "ACL DELUSER u"), ":1");
        core_client_eof(core_of(&stage, node), stage.clients[1].session);
        core_client_closed(core_of(&stage, node), stage.clients[2].session);
        EXPECT_TEXT(ask(&stage, 0, "RPUSH q a\nLLEN q"), ":1 :1");
        EXPECT_TRUE(stage.clients[1].is_closed && stage.clients[3].is_closed);
        EXPECT_EQ(core_of(&stage, 0)->blocking->place_count, 0);
        /* Who has only ended its side still gets what is there. */
        put(&stage, 0, "BLPOP q 0\n");
        core_client_eof(core_of(&stage, node), stage.clients[0].session);
        EXPECT_TEXT(await(&stage, 0), "*2 q a");
        stage_close(&stage);
    }
}

TEST(blocking, sleepers_are_in_no_list_that_a_turn_walks_and_share_the_entry_of_the_push)
{
    struct stage stage;
    stage_open(&stage, 1);
    struct core *leader = core_of(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "RPUSH other a"), ":1");
    for (int i = 1; i < 4; i++) EXPECT_TEXT(ask(&stage, i, "BLPOP q 0"), "");
    for (int node = 0; node < 2; node++) {
        const struct core *core = core_of(&stage, node);
        EXPECT_TRUE(list_empty(&core->sessions->ready) && list_empty(&core->sessions->waiting) &&
                    list_empty(&core->forwarding->sessions));
    }
    const uint64_t entries = leader->shard->batch_count;
    EXPECT_TEXT(ask(&stage, 0, "RPUSH q a b"), ":2");
    EXPECT_TEXT(got(&stage, 2), "*2 q b");
    EXPECT_EQ(leader->shard->batch_count, entries + 1);
    stage_close(&stage);
}

/* ---- failures --------------------------------------------------------------------------------------------- */

TEST(blocking, an_idle_client_notices_no_failure_and_its_time_runs_on)
{
    for (uint32_t i = 0; i < COUNT_OF(failures); i++) {
        struct stage stage;
        stage_open(&stage, failures[i].node);
        const uint64_t begin_ms = stage.trio.now_ms;
        EXPECT_TEXT(ask(&stage, 1, "BLPOP q 7"), "");
        EXPECT_TEXT(ask(&stage, 3, "BLPOP q 0"), "");
        EXPECT_TEXT(ask(&stage, 2, "BLPOP q 0"), "");
        failures[i].happen(&stage.trio);
        EXPECT_TEXT(await(&stage, 1), "*-1");
        assert_in_range(stage.trio.now_ms - begin_ms, 7000, 7070);
        EXPECT_TEXT(ask(&stage, 0, "RPUSH q a b c\nLLEN q"), ":3 :1");
        EXPECT_TEXT(got(&stage, 3), "*2 q a");
        EXPECT_TEXT(got(&stage, 2), "*2 q b");
        stage_close(&stage);
    }
}

/* Whenever between request and reply the failure comes, the client gets the first element, and no other one is gone. */
TEST(blocking, a_pop_through_a_follower_happens_exactly_once)
{
    for (uint32_t i = 0; i < COUNT_OF(failures); i++) {
        for (uint64_t ms = 1; ms < 9; ms++) {
            struct stage stage;
            stage_open(&stage, failures[i].node);
            EXPECT_TEXT(ask(&stage, 0, "RPUSH q a b"), ":2");
            put(&stage, 0, "BLPOP q 0\n");
            trio_run(&stage.trio, ms);
            failures[i].happen(&stage.trio);
            EXPECT_TEXT(await(&stage, 0), "*2 q a");
            put(&stage, 0, "LRANGE q 0 -1\n");
            EXPECT_TEXT(await(&stage, 0), "*1 b");
            stage_close(&stage);
        }
    }
}

TEST(blocking, an_unknown_outcome_closes_the_connection)
{
    struct stage stage;
    stage_open(&stage, 1);
    put(&stage, 0, "RPUSH q ");
    for (uint32_t i = 0; i < RELAY_REPLY_SIZE_MAX / 8; i++) put(&stage, 0, "too-long");
    EXPECT_TEXT(ask(&stage, 0, " b"), ":2");
    put(&stage, 0, "BLPOP q 0\n");
    trio_lose_answers(&stage.trio, 2);
    EXPECT_TEXT(await(&stage, 0), "");
    EXPECT_TRUE(stage.clients[0].is_closed);
    EXPECT_TEXT(ask(&stage, 1, "LPOP q"), "b");
    stage_close(&stage);
}

TEST(blocking, what_cannot_be_known_is_uncertain_for_libkvclient)
{
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "CLIENT SETINFO LIB-NAME kvclient"), "+OK");
    put(&stage, 0, "RPUSH q ");
    for (uint32_t i = 0; i < RELAY_REPLY_SIZE_MAX / 8; i++) put(&stage, 0, "too-long");
    EXPECT_TEXT(ask(&stage, 0, " b"), ":2");
    put(&stage, 0, "BLPOP q 0\n");
    trio_lose_answers(&stage.trio, 2);
    EXPECT_TEXT(await(&stage, 0), UNCERTAIN);
    EXPECT_TEXT(ask(&stage, 0, "LPOP q\nBLPOP q 0"), "b");
    stage.trio.members[2].is_frozen = true;
    trio_stop_first(&stage.trio);
    EXPECT_TEXT(await(&stage, 0), UNCERTAIN);
    stage_close(&stage);
}

TEST(blocking, nothing_is_taken_for_a_node_that_is_silent_or_stops)
{
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "BLPOP q 0"), "");
    stage.trio.members[1].is_frozen = true;
    trio_run(&stage.trio, 300);
    EXPECT_TEXT(trio_ask(&stage.trio, 0, "RPUSH q a\nLLEN q\n", 50), ":1\r\n:1\r\n");
    stage.trio.members[1].is_frozen = false;
    EXPECT_TEXT(await(&stage, 0), "*2 q a");
    EXPECT_TEXT(ask(&stage, 0, "BLPOP q 0"), "");
    core_stop(core_of(&stage, 1), stage.trio.now_ms);
    trio_run(&stage.trio, core_of(&stage, 1)->config->drain_ms + 50);
    EXPECT_TRUE(core_stopped(core_of(&stage, 1)));
    EXPECT_EQ(core_of(&stage, 0)->blocking->place_count, 0);
    stage_close(&stage);
}

TEST(job, a_follower_does_not_take_a_long_command_for_a_lost_one)
{
    struct stage stage;
    stage_open(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "sadd s a"), ":1");
    const uint64_t losses = core_of(&stage, 1)->forwarding->losses;
    core_of(&stage, 1)->config->election_timeout_ms = 30; /* Its patience is five times that. */
    const uint64_t begun_ms = stage.trio.now_ms;
    put(&stage, 0, "srandmember s -1500000\n");
    assert_memory_equal(await(&stage, 0), "*1500000 a a", 12);
    EXPECT_TRUE(stage.trio.now_ms - begun_ms > 300);
    EXPECT_EQ(core_of(&stage, 1)->forwarding->losses, losses);
    stage_close(&stage);
}
