/* Tests of transactions and commands that exceed one log entry, one iteration or one request. */
#include "node/server/commands/cmd_discovery.h"
#include "tests/node/trio.h"
#include "tests/node/turn_fixture.h"

#include "node/commands/multi/txn.h"
#include "node/engine/jobs/uploads.h"
#include "storage/base/mem.h"

#define ENTRY_MAX 64u /* config.entry_effects_max */
#define MANY 3000u
#define PAIRS 40000u /* A job needs several iterations to copy them. */

static struct buf text;

static void open_small(void)
{
    begin();
    fixture.config.entry_effects_max = ENTRY_MAX;
}

static void close_small(void)
{
    UNTIL(shard()->jobs.roll_forward == NULL)
    EXPECT_EQ(shard()->jobs.queued_size, 0);
    EXPECT_EQ(shard()->jobs.script_count, 0);
    buf_close(&text);
    end();
}

/* Appends @before, a number and @after for each number below @count. */
static void repeat(const char *before, uint32_t count, const char *after)
{
    for (uint32_t i = 0; i < count; i++) buf_printf(&text, "%s%u%s", before, i, after);
}

static void send_text(int at)
{
    core_client_bytes(fixture.core, fixture_client(&fixture, at)->session, text.data, text.size);
    text.size = 0;
}

static void post_multi(const char *first, uint32_t count, const char *last)
{
    buf_printf(&text, "MULTI\r\n%s", first);
    repeat("SET k", count, " v\r\n");
    buf_printf(&text, "%sEXEC\r\n", last);
    send_text(0);
}

static const char *ask_keys(const char *first, const char *each, uint32_t count, const char *last)
{
    buf_text(&text, first);
    repeat(each, count, last);
    buf_text(&text, "\r\n");
    send_text(0);
    return answer(0);
}

/* All that client 0 receives, as it was sent. */
static const char *raw_answer(void)
{
    struct buf *out = &fixture_client(&fixture, 0)->out;
    UNTIL(is_answered(0))
    buf_u8(out, 0);
    out->size = 0;
    return (const char *)out->data;
}

static void expect_end(const char *all, const char *last)
{
    const size_t size = strlen(all);
    EXPECT_TEXT(all + (size > strlen(last) ? size - strlen(last) : 0), last);
}

static const char *raw(const char *line)
{
    post(0, line);
    return raw_answer();
}

TEST(txn_large, exec_is_invisible_until_it_commits)
{
    open_small();
    post_multi("RPUSH list a b\r\n", MANY, "SELECT 3\r\nSET far 1\r\nSELECT 0\r\nLLEN list\r\n");
    UNTIL(shard()->jobs.write_set_count > 0)
    while (!is_answered(0)) {
        post(1, "EXISTS k0 k2999 list");
        const char *count = answer(1);
        EXPECT_TRUE(strchr(count, '0') != NULL || strchr(count, '3') != NULL);
    }
    expect_end(raw_answer(), "+OK\r\n+OK\r\n:2\r\n");
    EXPECT_TEXT(raw("DBSIZE\r\nSELECT 3\r\nDBSIZE"), ":3001\r\n+OK\r\n:1\r\n");
    close_small();
}

TEST(txn_large, commands_with_many_keys_are_sliced)
{
    open_small();
    (void)ask_keys("MSET", " k", MANY, " v");
    EXPECT_TEXT(raw("DBSIZE"), ":3000\r\n");
    (void)ask_keys("MSETNX k2999 w", " n", MANY, " v");
    EXPECT_TEXT(raw("DBSIZE"), ":3000\r\n");
    buf_text(&text, "MULTI\r\nSET k1 w\r\nUNLINK k1 k1");
    repeat(" k", MANY / 2, "");
    buf_text(&text, "\r\nEXEC\r\nDEL");
    repeat(" k", MANY, "");
    buf_text(&text, "\r\nDBSIZE\r\n");
    send_text(0);
    expect_end(raw_answer(), "*2\r\n+OK\r\n:1500\r\n:1500\r\n:0\r\n");
    close_small();
}

TEST(txn_large, a_busy_key_that_it_reaches_last_does_not_starve_it)
{
    static const char busy[] = "redis.call('incr', 'busy') for _ = 1, 100 do" SPIN "end";
    open_small();
    begin_long(1, busy);
    post_script(2, busy);
    resp_put_array(&text, 1 + 2 * PAIRS);
    resp_put_text(&text, "MSET");
    for (uint32_t i = 1; i <= PAIRS; i++) {
        resp_put_text(&text, i < PAIRS ? "k" : "busy");
        resp_put_text(&text, "0");
    }
    send_text(0);
    for (uint32_t i = 0; !is_answered(0); i++) {
        const int at = 1 + (int)(i % 2);
        assert_true(i < 10);
        (void)answer(at);
        post_script(at, busy);
    }
    EXPECT_TEXT(raw_answer(), "+OK\r\n");
    UNTIL(is_answered(1) && is_answered(2))
    close_small();
}

TEST(txn_large, only_data_commands_take_very_many_arguments)
{
    static const char *const names[] = {"EXISTS", "SUBSCRIBE"};
    static const char *const replies[] = {":0\r\n", "-TOOBIG the command exceeds"};
    begin();
    for (uint32_t i = 0; i < 2; i++) {
        resp_put_array(&text, 140001);
        resp_put_text(&text, names[i]);
        for (uint32_t at = 0; at < 140000; at++) resp_put_text(&text, "k");
        send_text(0);
        EXPECT_BYTES(raw_answer(), replies[i], strlen(replies[i]));
        EXPECT_TEXT(raw("PING"), "+PONG\r\n");
    }
    EXPECT_EQ(shard()->jobs.created_count, 1);
    close_small();
}

TEST(txn_large, a_watched_key_fails_it_or_waits_for_it)
{
    open_small();
    EXPECT_TEXT(raw("WATCH w\r\nSET w 1"), "+OK\r\n+OK\r\n");
    post_multi("", 3 * MANY, "");
    expect_end(raw_answer(), "+QUEUED\r\n*-1\r\n");
    /* The write comes at each point from before the job's start to after its first slices. */
    for (uint32_t delay = 0; delay < 12; delay++) {
        EXPECT_TEXT(raw("SET w 1\r\nWATCH w"), "+OK\r\n+OK\r\n");
        post_multi("", MANY, "GET w\r\n");
        UNTIL(fixture.clients[0].session->head.task.is_long)
        pass(delay);
        post(1, "SET w 2");
        const char *all = raw_answer();
        if (strstr(all, "*-1\r\n") == NULL) expect_end(all, "$1\r\n1\r\n");
        (void)answer(1);
    }
    close_small();
}

TEST(txn_large, a_rejected_command_or_the_memory_limit_discards_all)
{
    open_small();
    fixture.config.max_value_size = 32 * MIB;
    post_multi("", MANY, "SETRANGE big 100000000 x\r\nSET after 1\r\n");
    EXPECT_TRUE(strstr(raw_answer(), "-EXECABORT Transaction discarded because of: TOOBIG"));
    post_multi("", MANY, "KV.TXN THEN 2 3 SET a 1 4 SETRANGE big 100000000 x\r\n");
    EXPECT_TRUE(strstr(raw_answer(), "-EXECABORT Transaction discarded because of: TOOBIG"));
    fixture.config.transaction_memory_size = 512 * KIB;
    post_multi("", MANY, "");
    EXPECT_TRUE(strstr(raw_answer(), "+QUEUED\r\n-OOM the changes need more memory"));
    EXPECT_TRUE(strstr(ask_keys("MSET", " k", MANY, " v"), "OOM the changes need more memory"));
    post_multi("", 5 * MANY, "");
    EXPECT_TRUE(strstr(raw_answer(), "-OOM the queued commands need more memory"));
    EXPECT_TEXT(raw("DBSIZE"), ":0\r\n");
    close_small();
}

TEST(txn_large, kv_txn_and_kv_once_run_as_jobs)
{
    open_small();
    EXPECT_TEXT(raw("SET owner me"), "+OK\r\n");
    (void)ask_keys("KV.TXN IF 1 VALUE owner = me THEN 3000", " 3 SET k", MANY, " v");
    EXPECT_TEXT(raw("DBSIZE"), ":3001\r\n");
    for (int attempt = 0; attempt < 2; attempt++) {
        EXPECT_TRUE(strstr(ask_keys("KV.ONCE c 1 DEL", " k", MANY, ""), "3000"));
        (void)ask_keys("KV.ONCE c 2 KV.TXN THEN 500", " 3 INCRBY n ", 500, "");
        EXPECT_TEXT(raw("KV.ONCE c 3 EVAL \"for i = 1, 500 do redis.call('incr', 'm') end "
                        "return redis.call('get', 'm')\" 0"),
                    "$3\r\n500\r\n");
    }
    EXPECT_TEXT(raw("MGET n m\r\nDBSIZE"), "*2\r\n$6\r\n124750\r\n$3\r\n500\r\n:3\r\n");
    /* A reply that cannot be stored discards the changes. */
    EXPECT_TRUE(strstr(ask_keys("KV.ONCE c 4 KV.TXN THEN 3500", " 3 SET ", 3500, " v"), "TOOBIG"));
    EXPECT_TEXT(raw("DBSIZE"), ":3\r\n");
    close_small();
}

TEST(txn_large, scripts_in_it_pause_publish_and_are_stored)
{
    open_small();
    post(2, "SUBSCRIBE news");
    (void)answer(2);
    post_multi("EVAL \"return 1\" 0\r\nSCRIPT LOAD \"return 2\"\r\n", MANY,
               "EVAL \"redis.call('publish', 'news', 'hot')" SPIN
               "return redis.call('dbsize')\" 0\r\n"
               "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0\r\n"
               "EVALSHA 7f923f79fe76194c868d7e1d0820de36700eb649 0\r\n");
    expect_end(raw_answer(), ":3000\r\n:1\r\n:2\r\n");
    EXPECT_TEXT(raw("SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db "
                    "7f923f79fe76194c868d7e1d0820de36700eb649"),
                "*2\r\n:1\r\n:1\r\n");
    pass(20);
    EXPECT_TRUE(strstr(answer(2), "hot"));

    post_multi("DEL k0\r\n", 0, "EVAL \"" FOR_EVER "\" 0\r\n");
    UNTIL(shard()->jobs.script_count > 0)
    post(1, "SET other 1\r\nSCRIPT KILL");
    EXPECT_TRUE(
        strstr(raw_answer(), "-EXECABORT Transaction discarded because of: ERR Script kil"));
    fixture.config.script_time_ms = 20;
    post_multi("DEL k0\r\n", 0, "EVAL \"" FOR_EVER "\" 0\r\n");
    EXPECT_TRUE(strstr(raw_answer(), "script-time-limit"));
    EXPECT_TEXT(raw("EXISTS k0"), ":1\r\n");
    close_small();
}

TEST(txn_large, a_flush_in_it_deletes_each_key)
{
    open_small();
    (void)ask_keys("MSET", " old", 500, " v");
    EXPECT_TEXT(raw("SELECT 1\r\nSET far 1\r\nSELECT 0"), "+OK\r\n+OK\r\n+OK\r\n");
    post_multi("SET early 1\r\nFLUSHDB\r\n", MANY, "EXISTS early old1\r\n");
    expect_end(raw_answer(), ":0\r\n");
    EXPECT_TEXT(raw("DBSIZE\r\nSELECT 1\r\nDBSIZE\r\nSELECT 0"), ":3000\r\n+OK\r\n:1\r\n+OK\r\n");
    EXPECT_TEXT(
        raw("EVAL \"redis.call('flushall') for i = 1, 100 do redis.call('set', i, i) end\" 0"),
        "$-1\r\n");
    EXPECT_TEXT(raw("DBSIZE\r\nSELECT 1\r\nDBSIZE\r\nSELECT 0"), ":100\r\n+OK\r\n:0\r\n+OK\r\n");
    post_multi("SWAPDB 0 1\r\n", MANY, "");
    EXPECT_TRUE(strstr(raw_answer(), "-TOOBIG a transaction or script with 'swapdb'"));
    EXPECT_TEXT(raw("DBSIZE"), ":100\r\n");
    close_small();
}

TEST(txn_large, a_read_only_one_scans_any_number_of_keys)
{
    begin();
    post_multi("", 12000, "");
    (void)raw_answer();
    expect_end(raw("MULTI\r\nKEYS k11999\r\nDBSIZE\r\nKV.RANGE k0 k1 KEYS\r\nEXEC"),
               "*3\r\n*1\r\n$6\r\nk11999\r\n:12000\r\n*1\r\n$2\r\nk0\r\n");
    close_small();
}

TEST(txn_large, a_client_that_leaves_changes_nothing)
{
    open_small();
    post_multi("KV.ONCE c 1 EVAL \"redis.call('set', 'a', 1)" FOR_EVER "\" 0\r\n", MANY, "");
    UNTIL(shard()->jobs.script_count > 0)
    pass(5);
    post(1, "CLIENT KILL TYPE normal");
    (void)answer(1);
    UNTIL(shard()->jobs.count == 0)
    post(1, "DBSIZE");
    EXPECT_TRUE(strchr(answer(1), '0') != NULL);
    close_small();
}

/* ---- more than one request holds ------------------------------------------------------------- */

#define QUEUED (TXN_COMMANDS_MAX + 1000u)
#define PADDING "0123456789012345678901234567890123456789012345678901234567890123456789"

TEST(txn_large, local_commands_select_and_publish_work_in_a_large_queue)
{
    begin();
    post(2, "SUBSCRIBE news");
    (void)answer(2);
    buf_text(&text, "MULTI\r\nUNWATCH\r\nSELECT 2\r\n");
    repeat("PUBLISH news ", 2500, "\r\n");
    repeat("SET k", QUEUED, " v\r\n");
    buf_text(&text, "ECHO last\r\nEXEC\r\nDBSIZE\r\n");
    send_text(0);
    expect_end(raw_answer(), "+OK\r\n$4\r\nlast\r\n:33768\r\n");
    pass(50);
    expect_end(answer(2), "$4 2498 *3 $7 message $4 news $4 2499 ");
    /* Without its commit, nothing is published and no database is selected. */
    EXPECT_TEXT(raw("WATCH k0\r\nDEL k0"), "+OK\r\n:1\r\n");
    post_multi("SELECT 0\r\nPUBLISH news lost\r\n", QUEUED, "");
    expect_end(raw_answer(), "*-1\r\n");
    EXPECT_TEXT(raw("DBSIZE"), ":33767\r\n");
    pass(50);
    EXPECT_TEXT(answer(2), "");
    close_small();
}

TEST(txn_large, permissions_are_checked_at_exec)
{
    static const char *const rules[] = {"ACL SETUSER u +@all -echo", "ACL SETUSER u +@all -set"};
    begin();
    for (uint32_t i = 0; i < 2; i++) {
        post(1, "ACL SETUSER u on nopass ~* +@all");
        (void)answer(1);
        buf_text(&text, "AUTH u any\r\nMULTI\r\n");
        repeat("SET k", QUEUED, " v\r\n");
        buf_text(&text, "ECHO last\r\n");
        send_text(0);
        (void)raw_answer();
        post(1, rules[i]);
        (void)answer(1);
        const char *reply = raw("EXEC\r\nDBSIZE");
        EXPECT_BEGINS(reply, "-EXECABORT Transaction discarded because of: NOPERM");
        expect_end(reply, "\r\n:0\r\n");
    }
    close_small();
}

TEST(txn_large, a_client_that_tracks_its_reads_is_notified)
{
    begin();
    (void)raw("HELLO 3\r\nCLIENT TRACKING ON");
    /* The commit of a large transaction invalidates everything after its reply, which includes its own reads. */
    post_multi("GET seen\r\n", QUEUED, "");
    expect_end(raw_answer(), "+OK\r\n>2\r\n$10\r\ninvalidate\r\n_\r\n");
    buf_text(&text, "MULTI\r\nGET seen\r\n");
    repeat("GET k", QUEUED, "\r\n");
    buf_text(&text, "EXEC\r\n");
    send_text(0);
    (void)raw_answer();
    post(1, "SET seen 1");
    (void)answer(1);
    pass(20);
    EXPECT_TRUE(strstr(raw_answer(), "invalidate\r\n*1\r\n$4\r\nseen\r\n"));
    close_small();
}

/* Node @at has queued more than two pieces of an upload. */
static void queue_on(struct trio *trio, int at)
{
    buf_text(&text, "MULTI\r\nINCR n\r\n");
    for (uint32_t i = 0; i < QUEUED; i++) buf_text(&text, "EXISTS " PADDING PADDING "\r\n");
    buf_text(&text, "INCR n\r\n");
    say_bytes(trio, at, text.data, text.size);
    buf_close(&text);
    for (int i = 0; i < 2000 && session_input(trio->members[at].client.session) > 0; i++)
        trio_run(trio, 1);
    trio_run(trio, 5);
    expect_end(heard(trio, at), "+QUEUED\r\n");
}

static void expect_executed_once(struct trio *trio, int at)
{
    const struct session *session = trio->members[at].client.session;
    for (int i = 0; i < 1000 && session->txn != NULL; i++) trio_run(trio, 10);
    trio_run(trio, 100);
    const char *all = heard(trio, at);
    EXPECT_BEGINS(all, "*33770\r\n:1\r\n:0\r\n");
    expect_end(all, ":0\r\n:2\r\n$1\r\n2\r\n");
    EXPECT_EQ(trio->members[at].core->shard->jobs.queued_size, 0);
}

TEST(txn_large, a_follower_uploads_again_if_the_leader_lacks_the_commands)
{
    struct trio trio;
    trio_open(&trio);
    struct jobs *jobs = &trio.members[0].core->shard->jobs;
    queue_on(&trio, 1);
    say(&trio, 1, "EXEC\r\nGET n\r\n");
    for (int i = 0; i < 2000 && jobs->uploads == NULL; i++) trio_run(&trio, 1);
    uploads_drop(jobs, jobs->uploads->session_id);
    expect_executed_once(&trio, 1);
    EXPECT_EQ(jobs->queued_size, 0);
    trio_close(&trio);
}

/* Node 1 becomes the leader itself, and node 2 turns to it. */
TEST(txn_large, an_upload_survives_a_leader_change)
{
    for (int at = 1; at <= 2; at++) {
        struct trio trio;
        trio_open(&trio);
        trio.members[at].config.park_ms = 60000; /* longer than the election */
        queue_on(&trio, at);
        say(&trio, at, "EXEC\r\nGET n\r\n");
        for (int i = 0; i < 2000 && trio.members[0].core->shard->jobs.uploads == NULL; i++)
            trio_run(&trio, 1);
        trio_stop_first(&trio);
        EXPECT_TRUE(trio_second_leads(&trio));
        expect_executed_once(&trio, at);
        trio_close(&trio);
    }
}

TEST(txn_large, a_worker_keeps_its_connection_if_a_piece_is_lost)
{
    for (int at = 1; at <= 2; at++) {
        struct trio trio;
        trio_open(&trio);
        trio.members[at].config.park_ms = 60000; /* longer than the election */
        (void)trio_ask(&trio, at, "BLPOP none 0.01\r\n", 300);
        queue_on(&trio, at);
        const struct session *session = trio.members[at].client.session;
        EXPECT_TRUE(session->client.is_worker);
        say(&trio, at, "EXEC\r\nGET n\r\n");
        for (int i = 0; i < 2000 && trio.members[0].core->shard->jobs.uploads == NULL; i++)
            trio_run(&trio, 1);
        trio_stop_first(&trio);
        EXPECT_TRUE(trio_second_leads(&trio));
        EXPECT_EQ(trio.members[at].core->stats.uncertain_total, 0);
        expect_executed_once(&trio, at);
        trio_close(&trio);
    }
}

/* The follower knows no leader when its upload is due, so its EXEC arrives first. */
TEST(txn_large, the_upload_of_an_earlier_transaction_is_not_executed)
{
    static const char parts[] = "*3\r\n$1\r\n2\r\n$4\r\nINCR\r\n$3\r\nold\r\n";
    struct trio trio;
    trio_open(&trio);
    struct member *origin = &trio.members[1];
    origin->config.park_ms = 60000;
    const struct slice args[] = {slice_text(TXN_EXEC_WRITE), slice_text(""),  slice_text("0"),
                                 slice_text(TXN_UPLOAD),     slice_text("0"), slice_text("30"),
                                 slice_text(parts)};
    resp_put_command(&text, args, 7);
    say(&trio, 1, "");
    session_unread(trio.members[1].client.session, &text);
    trio_run(&trio, 20);
    queue_on(&trio, 1);
    const struct upload *upload = trio.members[0].core->shard->jobs.uploads;
    EXPECT_TRUE(upload != NULL && upload->bytes.size == upload->size);
    struct peer *leader = peers_find(origin->core->peers,
                                     leader_peer(origin->core)->identity.node_id);
    say(&trio, 1, "EXEC\r\nGET n\r\n");
    leader->is_connected = false;
    for (int i = 0; i < 200 && origin->client.session->parked_ms == 0; i++) trio_run(&trio, 1);
    EXPECT_TRUE(origin->client.session->parked_ms != 0);
    leader->is_connected = true;
    expect_executed_once(&trio, 1);
    EXPECT_TEXT(trio_ask(&trio, 1, "EXISTS old\r\n", 100), ":0\r\n");
    trio_close(&trio);
}

TEST(txn_large, the_leader_bounds_and_drops_uploads)
{
    struct trio trio;
    trio_open(&trio);
    const struct jobs *jobs = &trio.members[0].core->shard->jobs;
    trio.members[0].config.transaction_memory_size = 3 * MIB;
    queue_on(&trio, 1);
    EXPECT_TEXT(trio_ask(&trio, 1, "EXEC\r\nGET n\r\n", 1000), "-" TXN_OOM_TEXT "\r\n$-1\r\n");
    queue_on(&trio, 1);
    say(&trio, 1, "EXEC\r\n");
    for (int i = 0; i < 2000 && jobs->uploads == NULL; i++) trio_run(&trio, 1);
    EXPECT_TRUE(jobs->queued_size > 0);
    cmd_client_close(trio.members[1].core, trio.members[1].client.session);
    trio.members[1].client.session = NULL;
    trio_run(&trio, 1500);
    EXPECT_TRUE(jobs->uploads == NULL);
    EXPECT_EQ(jobs->queued_size, 0);
    trio_close(&trio);
}

TEST(txn_large, an_upload_finishes_after_a_reset)
{
    struct trio trio;
    trio_open(&trio);
    const struct jobs *jobs = &trio.members[0].core->shard->jobs;
    queue_on(&trio, 1);
    say(&trio, 1, "EXEC\r\n");
    for (int i = 0; i < 2000 && jobs->uploads == NULL; i++) trio_run(&trio, 1);
    EXPECT_TRUE(jobs->queued_size > 0);
    core_client_closed(trio.members[1].core, trio.members[1].client.session);
    trio.members[1].client.session = NULL;
    trio_run(&trio, 3000);
    EXPECT_EQ(jobs->queued_size, 0);
    EXPECT_TEXT(trio_ask(&trio, 1, "EXISTS n\r\n", 100), ":1\r\n");
    trio_close(&trio);
}

TEST(txn_large, an_older_leader_gets_no_more_than_one_request)
{
    struct trio trio;
    trio_open(&trio);
    queue_on(&trio, 1);
    struct core *core = trio.members[1].core;
    struct peer *leader = peers_find(core->peers, leader_peer(core)->identity.node_id);
    leader->level = WIRE_LEVEL_LARGE - 1;
    say(&trio, 1, "EXEC\r\n");
    for (int i = 0; i < 200 && trio.members[1].client.session->txn != NULL; i++) {
        leader->level = WIRE_LEVEL_LARGE - 1;
        trio_run(&trio, 1);
    }
    trio_run(&trio, 5);
    EXPECT_BEGINS(heard(&trio, 1), "-TOOBIG a transaction must not exceed 32768 commands");
    EXPECT_EQ(trio.members[0].core->stats.forwarded_in_total, 0);
    trio_close(&trio);
}

TEST(txn_large, a_malformed_upload_is_refused)
{
    static const char *const uploads[] = {"x", "*0\r\n", "*2\r\n$1\r\n2\r\n$4\r\nPING\r\n",
                                          "*3\r\n$1\r\n1\r\n$4\r\nPING\r\n$1\r\n1\r\n",
                                          "*2\r\n$1\r\n1\r\n$9\r\nPING\r\n"};
    struct trio trio;
    trio_open(&trio);
    for (uint32_t i = 0; i < sizeof uploads / sizeof uploads[0]; i++) {
        char size[8];
        (void)snprintf(size, sizeof size, "%zu", strlen(uploads[i]));
        const char *const words[] = {TXN_EXEC_WRITE, "", "0", TXN_UPLOAD, "0", size, uploads[i]};
        struct slice args[7];
        for (uint32_t at = 0; at < 7; at++) args[at] = slice_text(words[at]);
        resp_put_command(&text, args, 7);
        args[3] = slice_text(TXN_STAGED);
        resp_put_command(&text, args, 4);
        resp_put_command(&text, args, 4);
        say(&trio, 1, "");
        session_unread(trio.members[1].client.session, &text);
        trio_run(&trio, 100);
        EXPECT_TEXT(heard(&trio, 1),
                    "+OK\r\n-ERR malformed transaction\r\n-" TXN_MISSING_TEXT "\r\n");
    }
    trio_close(&trio);
}

TEST(txn_large, heap_of_a_long_script_is_freed_over_several_iterations)
{
    open_small();
    const uint64_t before = mem_used();
    buf_text(&text, "EVAL \"local t, s = {}, string.rep('x', 500000) "
                    "for i = 1, 160 do t[i] = s .. i end return #t\" 0\r\n");
    send_text(0);
    UNTIL(shard()->jobs.script_count == 1)
    UNTIL(shard()->jobs.script_count == 0)
    assert_true(mem_used() > before + 32 * MIB);
    UNTIL(!jobs_have_memory_to_free(&shard()->jobs))
    assert_true(mem_used() < before + 8 * MIB);
    expect_end(raw_answer(), ":160\r\n");
    close_small();
}
