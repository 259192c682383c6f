/* Tests of WATCH where the leader's change counter proves nothing: under another leader, and on a busy one. */
#include "tests/node/comers.h"

#define RUN "MULTI\r\nEXEC\r\n"
#define RAN "+OK\r\n*0\r\n"
#define ABORTED "+OK\r\n*-1\r\n"

/* The watching client is on node 2. Leadership moves between the other two. */
static void transfer(struct trio *trio, int to)
{
    shard_want_transfer(core_at(trio, 1 - to)->shard, core_at(trio, to)->identity->node_id,
                        trio->now_ms);
    EXPECT_TRUE(runs_until_it_leads(trio, to, 5000));
    trio_run(trio, 200);
}

static void does(struct trio *trio, int at, const char *lines)
{
    const char *replies = trio_ask(trio, at, lines, 200);
    if (replies[0] == 0 || strchr(replies, '-') != NULL) fail_msg("%s: %s", lines, replies);
}

/* Touches nearly every slot of the change counter. */
static void write_other_keys(struct trio *trio)
{
    for (int i = 0; i < 8; i++) {
        char line[128];
        (void)snprintf(line, sizeof line,
                       "EVAL \"for i=1,12000 do redis.call('set','%d:'..i,1) end\" 0\r\n", i);
        say(trio, 0, line);
    }
    say(trio, 0, "PING\r\n");
    for (int i = 0; i < 500 && strstr(heard(trio, 0), "PONG") == NULL; i++) trio_run(trio, 10);
    EXPECT_TRUE(batches_touched(&core_at(trio, 0)->shard->batches, 0, slice_text("k"), 10, false));
}

TEST(watch, an_absent_key_is_changed_only_by_writes_across_leader_changes)
{
    static const struct {
        const char *lines, *outcome;
    } cases[] = {
        {"PING\r\n", RAN},
        {"SET other 1\r\nDEL other k\r\n", RAN},
        {"SELECT 1\r\nSET k 1\r\nDEL k\r\nSET k 1\r\nFLUSHDB\r\nSWAPDB 1 2\r\nSELECT 0\r\n", RAN},
        {"SET k 1\r\n", ABORTED},
        {"SET k 1\r\nDEL k\r\n", ABORTED},
        {"MULTI\r\nRPUSH k 1\r\nLPOP k\r\nEXEC\r\n", ABORTED},
        {"SET k 1\r\nRENAME k other\r\n", ABORTED},
        {"SET k 1 PX 20\r\n", ABORTED},
        {"SET k 1\r\nFLUSHALL\r\n", ABORTED},
        {"SELECT 1\r\nSET k 1\r\nSELECT 0\r\nSWAPDB 0 1\r\n", ABORTED},
        {"SELECT 1\r\nSET k 1\r\nSELECT 0\r\nSWAPDB 0 1\r\nSWAPDB 0 1\r\n", ABORTED},
    };
    struct trio trio;
    trio_open(&trio);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        for (int when = 0; when < 3; when++) {
            does(&trio, 2, "FLUSHALL\r\nSET k 0\r\nDEL k\r\nWATCH k\r\n");
            if (when == 0) does(&trio, 0, cases[i].lines);
            transfer(&trio, 1);
            if (when == 1) does(&trio, 0, cases[i].lines);
            transfer(&trio, 0);
            if (when == 2) does(&trio, 0, cases[i].lines);
            EXPECT_TEXT(trio_ask(&trio, 2, RUN, 100), cases[i].outcome);
        }
    }
    trio_close(&trio);
}

TEST(watch, a_change_in_flight_at_watch_is_no_change_under_the_next_leader)
{
    static const char *const lines[] = {"SET k 1\r\nWATCH k\r\n", "PEXPIRE k 900000\r\nWATCH k\r\n",
                                        "DEL k\r\nWATCH k\r\n"};
    struct trio trio;
    trio_open(&trio);
    for (int i = 0; i < 6; i++) {
        const bool is_changed = i >= 3;
        does(&trio, 0, "SET k 0\r\n");
        does(&trio, 0, lines[i % 3]);
        if (is_changed) does(&trio, 2, i == 5 ? "SET k 1\r\nDEL k\r\n" : "SET k 1\r\n");
        transfer(&trio, 1);
        EXPECT_TEXT(trio_ask(&trio, 0, RUN, 100), is_changed ? ABORTED : RAN);
        transfer(&trio, 0);
    }
    trio_close(&trio);
}

TEST(watch, writes_of_other_keys_abort_nothing)
{
    struct trio trio;
    trio_open(&trio);
    does(&trio, 2, "WATCH k\r\n");
    does(&trio, 1, "SET a 1\r\nSET b 1\r\nDEL b\r\nWATCH a b\r\n");
    write_other_keys(&trio);
    EXPECT_TEXT(trio_ask(&trio, 2, RUN, 500), RAN);
    EXPECT_TEXT(trio_ask(&trio, 1, RUN, 500), RAN);
    trio_close(&trio);
}

TEST(watch, a_restarted_leader_misses_no_delete)
{
    for (int i = 0; i < 3; i++) {
        struct trio trio;
        trio_open(&trio);
        does(&trio, 2, "WATCH k\r\n");
        does(&trio, 0, i == 0 ? "SET other 1\r\nDEL other\r\n" : "SET k 1\r\nDEL k\r\n");
        if (i == 2) { /* The restart does not apply the delete again. */
            struct store *store = core_at(&trio, 1)->shard->store;
            const uint64_t index = store_applied_index(store);
            for (int j = 0; j < 100 && !store_seal_upto(store, index); j++) trio_run(&trio, 10);
            EXPECT_TRUE(store_base(store).index >= index);
        }
        start_member(&trio, 1);
        trio_run(&trio, 1500);
        transfer(&trio, 1);
        EXPECT_TEXT(trio_ask(&trio, 2, RUN, 100), i == 0 ? RAN : ABORTED);
        trio_close(&trio);
    }
}
