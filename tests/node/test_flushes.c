/* Tests of node/commands/flushes.c: which flushes are reported, and with which revisions. */
#include <stdlib.h>

#include "node/monitoring/events.h"
#include "tests/node/trio.h"

#define KEYS 300 /* More than fit in an entry after open_audited(). */

static struct recorded {
    uint32_t count;
    bool is_queued; /* The test calls core_note_audited(). */
    char last[512];
} audit;

static uint64_t keep_audit_line(void *context, const char *line)
{
    (void)context;
    if (strstr(line, "\"flush\"") == NULL) return 0;
    audit.count++;
    (void)snprintf(audit.last, sizeof audit.last, "%s", line);
    return audit.is_queued ? audit.count : 0;
}

static uint64_t number_after(const char *text, const char *prefix)
{
    const char *at = strstr(text, prefix);
    CHECK(at != NULL);
    return strtoull(at + strlen(prefix), NULL, 10);
}

static uint64_t revision_before(void)
{
    return number_after(audit.last, "\"revision_before\":");
}

static uint32_t flush_event_count(const struct core *core)
{
    const struct events *events = events_of(core);
    uint32_t count = 0;
    for (uint32_t i = 0; i < events->count; i++) count += events->list[i].kind == EVENT_FLUSH;
    return count;
}

static void open_audited(struct trio *trio)
{
    trio_open(trio);
    audit = (struct recorded){0};
    for (int at = 0; at < NODES; at++) {
        trio->members[at].net.audit_log = keep_audit_line;
        trio->members[at].config.entry_effects_max = 100;
    }
}

TEST(flushes, reply_waits_for_the_audit_record)
{
    struct trio trio;
    open_audited(&trio);
    audit.is_queued = true;
    for (int at = 0; at < 2; at++) {
        EXPECT_TEXT(trio_ask(&trio, 2, "SET k 1\r\n", 100), "+OK\r\n");
        EXPECT_TEXT(trio_ask(&trio, at, "FLUSHALL\r\nPING\r\n", 100), "");
        core_note_audited(trio.members[0].core, audit.count - 1);
        EXPECT_TEXT(trio_ask(&trio, 2, "EXISTS k\r\n", 15000), ":0\r\n");
        EXPECT_TEXT(heard(&trio, at), "");

        core_note_audited(trio.members[0].core, audit.count);
        trio_run(&trio, 100);
        EXPECT_TEXT(heard(&trio, at), "+OK\r\n+PONG\r\n");
    }
    trio_close(&trio);
}

TEST(flushes, revision_before_precedes_the_whole_transaction)
{
    static const char *const commands[] = {
        "MULTI\r\nSET first 1\r\nFLUSHDB\r\nEXEC\r\n",
        "EVAL \"redis.call('SET', 'first', 1) redis.call('FLUSHALL')\" 0\r\n",
        "KV.TXN THEN 2 3 SET first 1 1 FLUSHDB\r\n",
        "KV.ONCE id 1 KV.TXN THEN 2 3 SET first 1 1 FLUSHDB\r\n",
    };
    struct trio trio;
    open_audited(&trio);
    (void)trio_ask(&trio, 2, "KV.WATCH KEY first\r\n", 100);
    for (uint32_t i = 0; i < 4; i++) {
        say(&trio, 1, "SET other 1\r\n");
        (void)trio_ask(&trio, 1, commands[i], 300);
        EXPECT_EQ(audit.count, i + 1);
        EXPECT_EQ(revision_before() + 1, number_after(heard(&trio, 2), "first\r\n$1\r\n1\r\n:"));
        EXPECT_TRUE(strstr(audit.last, "\"address\":\"127.0.0.1:1\",\"through\":\"b\"") != NULL);
    }
    (void)trio_ask(&trio, 1, commands[3], 2500); /* A retry of KV.ONCE does not execute again. */
    EXPECT_EQ(audit.count, 4);
    for (int at = 0; at < NODES; at++) EXPECT_EQ(flush_event_count(trio.members[at].core), 4);
    trio_close(&trio);
}

static const char *run_large(struct trio *trio, const char *flush)
{
    char line[32];
    say(trio, 1, "MULTI\r\n");
    say(trio, 1, flush);
    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(line, sizeof line, "SET k%d v\r\n", i);
        say(trio, 1, line);
    }
    return trio_ask(trio, 1, "EXEC\r\n", 1000);
}

TEST(flushes, large_transaction_is_reported_once_at_its_commit)
{
    struct trio trio;
    open_audited(&trio);
    (void)trio_ask(&trio, 1, "SELECT 2\r\nSET old 1\r\n", 100);
    (void)trio_ask(&trio, 2, "SELECT 2\r\nKV.WATCH KEY old\r\n", 100);
    EXPECT_TRUE(strstr(run_large(&trio, "FLUSHDB wrong\r\n"), "-ERR syntax") != NULL);
    EXPECT_EQ(audit.count, 0);
    EXPECT_TRUE(strchr(run_large(&trio, "FLUSHDB\r\n"), '-') == NULL);
    EXPECT_EQ(audit.count, 1);
    EXPECT_TRUE(strstr(audit.last, "[\"FLUSHDB\"],\"database\":2") != NULL);
    const char *message = heard(&trio, 2);
    EXPECT_TRUE(strstr(message, "delete") != NULL);
    EXPECT_EQ(revision_before() + 1, number_after(message, "kv.watch\r\n:1\r\n:"));
    trio_close(&trio);
}

TEST(flushes, routine_flushes_do_not_evict_those_of_other_databases)
{
    struct trio trio;
    open_audited(&trio);
    (void)trio_ask(&trio, 0, "SELECT 1\r\nFLUSHDB\r\nSELECT 9\r\n", 100);
    for (uint32_t i = 0; i < 2 * EVENTS_MAX; i++) (void)trio_ask(&trio, 0, "FLUSHDB\r\n", 30);
    for (int at = 0; at < NODES; at++) {
        const struct events *events = events_of(trio.members[at].core);
        uint32_t count = 0;
        for (uint32_t i = 0; i < events->count; i++)
            count += events->list[i].flush.databases == 1u << 1;
        EXPECT_EQ(events->count, EVENTS_MAX);
        EXPECT_EQ(count, 1);
    }
    trio_close(&trio);
}

TEST(flushes, aborted_transaction_is_not_reported)
{
    struct trio trio;
    open_audited(&trio);
    (void)trio_ask(&trio, 1, "SET old 1\r\n", 100);
    trio.members[0].config.transaction_memory_size = 50 * KIB;
    EXPECT_TRUE(strstr(run_large(&trio, "FLUSHALL\r\n"), "OOM") != NULL);
    EXPECT_TEXT(trio_ask(&trio, 1, "INCR old\r\n", 100), ":2\r\n");
    EXPECT_EQ(audit.count, 0);
    EXPECT_EQ(flush_event_count(trio.members[0].core), 0);
    trio_close(&trio);
}

TEST(flushes, deposed_leader_reports_what_its_successor_commits)
{
    struct trio trio;
    open_audited(&trio);
    (void)trio_ask(&trio, 0, "SET old 1\r\n", 100);
    trio.members[1].to[0].is_swallowed = trio.members[2].to[0].is_swallowed = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "FLUSHALL\r\n", 100), "");
    EXPECT_TRUE(trio_second_leads(&trio));
    EXPECT_EQ(audit.count, 0);
    trio.members[1].to[0].is_swallowed = trio.members[2].to[0].is_swallowed = false;
    EXPECT_TEXT(trio_ask(&trio, 1, "EXISTS old\r\n", 5000), ":0\r\n");
    EXPECT_EQ(audit.count, 1);
    EXPECT_TRUE(strstr(audit.last, "\"outcome\":\"ok\"") != NULL);
    trio_close(&trio);
}

TEST(flushes, outcome_is_uncertain_if_a_snapshot_replaces_the_entry)
{
    static char line[60000] = "SET k ";
    struct trio trio;
    open_audited(&trio);
    trio.members[0].to[1].is_swallowed = trio.members[0].to[2].is_swallowed = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "FLUSHALL\r\n", 100), "");
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    struct shard *leader = trio.members[1].core->shard;
    for (size_t i = 6; i < sizeof line - 3; i++) line[i] = (char)('a' + shard_random(leader) % 26);
    memcpy(line + sizeof line - 3, "\r\n", 3);
    EXPECT_TEXT(trio_ask(&trio, 1, "CONFIG SET retention 1mb\r\n", 100), "+OK\r\n");
    for (uint64_t round = 0, index = 10; round < 2; round++) {
        for (int i = 0; i < 300 && store_first_index(leader->store) <= index; i++)
            (void)trio_ask(&trio, 1, line, 50);
        index = store_first_index(leader->store);
    }
    /* The first segment has a live internal key, and would be part of the snapshot. */
    EXPECT_NE(trio_ask(&trio, 1, "KV.COMPACT\r\n", 2000)[0], '-');
    trio.members[0].to[1].is_swallowed = trio.members[0].to[2].is_swallowed = false;
    trio.members[0].is_frozen = false;
    for (int i = 0; i < 100 && audit.count == 0; i++) trio_run(&trio, 100);
    EXPECT_EQ(audit.count, 1);
    EXPECT_TRUE(strstr(audit.last, "\"outcome\":\"UNCERTAIN\"") != NULL);
    EXPECT_TRUE(strstr(audit.last, "\"revision\"") == NULL);
    trio_close(&trio);
}
