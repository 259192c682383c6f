/* Tests of prefetching (node/commands/prefetch.h). They count rounds: the disk holds back all reads until the node is
 * idle, and then completes them together. Nothing is cached. */
#include <inttypes.h>

#include "tests/node/core_fixture.h"
#include "tests/test.h"

#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "node/commands/prefetch.h"

#define HELD_MS 1000000u
#define DEPTH 8u
#define GET_ALL                                                                                    \
    "\"local n = 0 for _, k in ipairs(KEYS) do n = n + #redis.call('GET', k) end return n\""

static struct fixture node;
static struct buf input;

struct cost {
    uint64_t rounds, reads;
    uint64_t burst;         /* The most reads that one iteration has begun. */
    uint64_t prefetch_size; /* The peak. */
};

static const struct fetches *fetches(void)
{
    return &node.core->shard->fetches;
}

/* Appends @text for each number from @first to before @end, which replaces "%". "~" becomes 100 random letters. */
static void repeat(uint32_t first, uint32_t end, const char *text)
{
    for (uint32_t i = first; i < end; i++) {
        struct prng prng = prng_seed(i);
        for (const char *at = text; *at != 0; at++) {
            if (*at == '%') buf_printf(&input, "%u", i);
            for (uint32_t j = 0; *at == '~' && j < 100; j++)
                buf_u8(&input, (uint8_t)('a' + prng_below(&prng, 26)));
            if (*at != '%' && *at != '~') buf_u8(&input, (uint8_t)*at);
        }
    }
}

static void add(const char *text)
{
    repeat(0, 1, text);
}

static struct session *send_input(void)
{
    struct session *session = fixture_client(&node, 0)->session;
    node.clients[0].out.size = 0;
    core_client_bytes(node.core, session, input.data, input.size);
    buf_close(&input);
    return session;
}

static void complete_reads(void)
{
    node.disk.read_delay = 0;
    sim_disk_settle(&node.disk);
}

static struct cost run(void)
{
    struct cost cost = {0};
    const struct session *session = send_input();
    for (uint32_t i = 0; session_input(session) + session->wait_count > 0; i++) {
        const uint64_t before = fetches()->count;
        EXPECT_LT(i, 20000);
        node.disk.read_delay = HELD_MS;
        fixture_run(&node, 1);
        cost.reads += fetches()->count - before;
        if (fetches()->count - before > cost.burst) cost.burst = fetches()->count - before;
        if (fetches()->prefetch_size > cost.prefetch_size)
            cost.prefetch_size = fetches()->prefetch_size;
        const struct disk_op *read = node.disk.lanes[DISK_LANE_READ].first;
        if (read == NULL || node.core->more) continue;
        cost.rounds += fetch_waits(session->head.fetch);
        complete_reads();
    }
    complete_reads();
    return cost;
}

/* Executes the input, and leaves its values only on the disk. */
static void begin(void)
{
    fixture_open_sized(&node, input.size > 256 * KIB ? MIB : 64 * KIB);
    add("SET first ~\n");
    (void)run();
    const char *replies = fixture_got(&node, 0);
    if (replies[0] == '-' || strstr(replies, "\n-") != NULL) fail_msg("%.300s", replies);
    node.config.max_cache_memory = 0;
    fixture_restart(&node);
    node.disk.cold_percent = 100;
}

static void expect_cost(uint64_t rounds_max, uint64_t reads)
{
    const struct cost cost = run();
    EXPECT_LE(cost.rounds, rounds_max);
    EXPECT_EQ(cost.reads, reads);
    EXPECT_EQ(fetches()->size, 0);
}

/* Compares the replies with what was added to the input. */
static void expect_replies(void)
{
    EXPECT_EQ(node.clients[0].out.size, input.size);
    EXPECT_BYTES(node.clients[0].out.data, input.data, input.size);
    buf_close(&input);
}

TEST(prefetch, the_blocks_of_packed_collections_are_read_together)
{
    repeat(0, 1024, "HSET h f% ~\n");
    begin();
    node.config.block_entry_count = 64;
    node.config.block_after_ms = 0;
    fixture_run(&node, 500);
    EXPECT_EQ(node.core->stats.blocks_written, 16);

    static const char *const cases[][2] = {
        {"HMGET h", " f%"}, {"", "HEXISTS h f%\n"}, {"HGETALL h", ""}, {"HSET h", " f% v"}};
    node.config.block_entry_count = 0;
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        fixture_restart(&node);
        node.disk.cold_percent = 100;
        add(cases[i][0]);
        repeat(0, 200, cases[i][1]);
        add("\n");
        expect_cost(2, 16);
    }
    fixture_close(&node);
}

/* ---- every row of the command table ----------------------------------------------------------- */

/* For each group, a key with one value and a key with subkeys. */
static const struct {
    const char *groups, *forms[2];
} keys[] = {
    {"hash", {"HSET k% f ~ g 1\n", "HSET k% f ~~~~ g ~~~~ h ~~~~\n"}},
    {"list", {"RPUSH k% ~ ~ ~\n", "RPUSH k% ~~~~ ~~~~ ~~~~\n"}},
    {"set", {"SADD k% f ~ ~\n", "SADD k% f ~~~~ ~~~~ ~~~~\n"}},
    {"sorted-set geo", {"ZADD k% 1 f 2 ~\n", "ZADD k% 1 f 0 ~~~~ 2 ~~~~ 3 ~~~~\n"}},
    {"stream", {NULL, "XADD k% 1 f ~\nXADD k% 2 f ~\nXGROUP CREATE k% f 0\n"}},
    {"json", {"JSON.SET k% $ '[\"~\"]'\n", NULL}},
    {"bloom", {NULL, "BF.INSERT k% CAPACITY 30 ITEMS 0 1 2 3 4 5 6 7 8 9\n"}},
    {"hyperloglog", {"PFADD k% ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~ ~\n", NULL}},
    {NULL, {"SET k% ~\n", "SETRANGE k% 40000 ~\nSETRANGE k% 0 ~\n"}},
};

/* The arguments of the commands whose syntax does not lead to a useful call. */
static const struct {
    const char *names, *arguments;
} examples[] = {
    {"eval eval_ro", "\"return redis.call('GET', KEYS[1])\" 1 k%"},
    {"set", "k% 1 GET"},
    {"delex", "k% IFDEQ 0123456789abcdef"},
    {"copy renamenx", "k% new%"},
    {"zlexcount zrangebylex zremrangebylex", "k% - +"},
    {"zrevrangebylex", "k% + -"},
    {"geohash geopos", "k% f"},
    {"geosearch", "k% FROMMEMBER f BYRADIUS 1 M"},
    {"geosearchstore", "k% k1% FROMMEMBER f BYRADIUS 1 M"},
    {"bf.reserve", "new% 0.1 1"},
    {"bf.loadchunk", "k% 2 x"},
    {"json.mset", "k% $[0] 1 k1% $ 1"},
    {"json.strappend", "k% $[0] '\"x\"'"},
    {"delifeq kv.unlock", "k% ~"},
    {"bitfield bitfield_ro", "k% GET u8 8"},
    {"memory", "USAGE k%"},
    {"object", "ENCODING k%"},
    {"xinfo", "STREAM k%"},
    {"xgroup", "CREATECONSUMER k% f c"},
    {"kv.txn", "IF 1 VALUE k% = ~ THEN 1 2 GET k1%"},
    {"kv.once", "client% 1 GETDEL k%"},
};

/* Only the keys' own values are prefetched for these. Which subkeys they read depends on chance, on a script, on the
 * log, or on a search that a write makes. */
static const char unpredictable[] =
    "hrandfield spop srandmember zrandmember eval eval_ro kv.history georadiusbymember "
    "geosearchstore zremrangebylex zremrangebyrank zremrangebyscore";

static const char *example_of_word(struct slice word, uint32_t *key_count)
{
    if (manual_lists("key key1 key2 newkey source destination destkey sourcekey dst src", word))
        return (*key_count)++ == 0 ? "k%" : "k1%";
    if (manual_lists("field member member1 member2 group consumer", word)) return "f";
    if (manual_lists("cursor start", word)) return "0";
    if (manual_lists("seconds milliseconds unix-time-seconds unix-time-milliseconds", word))
        return word.size > strlen("unix-time-seconds") ? "9000000000000" : "9000000000";
    return manual_lists("path", word) ? "$" : "1";
}

/* Makes a call from the syntax, without options and with the first of each choice. */
static void make_example(const struct command *command, struct buf *line)
{
    uint32_t key_count = 0;
    int depth = 0;
    bool is_alternative = false;
    for (uint32_t i = 0; i < sizeof examples / sizeof examples[0]; i++) {
        if (!manual_lists(examples[i].names, slice_text(command->name))) continue;
        buf_printf(line, "%s %s", command->name, examples[i].arguments);
        return;
    }
    for (const char *at = command->syntax; *at != 0;) {
        const struct slice word = slice_of(at, strcspn(at, " []<>()|"));
        depth += (*at == '[') - (*at == ']');
        is_alternative |= depth == 0 && *at == '|';
        if (word.size > 0 && depth == 0 && !is_alternative) {
            const struct slice arg = *at < 'a' ? word
                                               : slice_text(example_of_word(word, &key_count));
            buf_printf(line, "%.*s ", (int)arg.size, (const char *)arg.data);
        }
        is_alternative &= word.size == 0;
        at += word.size > 0 ? word.size : 1;
    }
}

/* A pipeline must take no more rounds than one command, and read no more than its commands do one by one. */
static bool is_predicted(const struct command *command, const char *line, const char *key,
                         bool has_subkeys)
{
    repeat(10, 11 + DEPTH, key);
    repeat(110, 111 + DEPTH, key);
    begin();
    repeat(10, 11, line);
    const struct cost single = run();
    const char *reply = fixture_got(&node, 0);
    const bool is_valid = strstr(reply, "syntax") == NULL && strstr(reply, "wrong number") == NULL;
    if (getenv("VERBOSE") != NULL && reply[0] == '-') print_message("%s  %s", line, reply);

    add("GET first\n");
    repeat(11, 11 + DEPTH, line);
    const struct cost all = run();
    fixture_close(&node);
    if (has_subkeys && manual_lists(unpredictable, slice_text(command->name))) return is_valid;
    if (is_valid && all.rounds <= 1 + single.rounds && all.reads <= 1 + DEPTH * single.reads)
        return true;
    print_error("%s, %s: %" PRIu64 " rounds and %" PRIu64 " reads alone, %" PRIu64 " and %" PRIu64
                " in a pipeline: %s",
                is_valid ? "wrong .reads" : "invalid example",
                has_subkeys ? "subkeys" : "one value", single.rounds, single.reads, all.rounds,
                all.reads - 1, line);
    return false;
}

TEST(prefetch, the_table_predicts_what_each_command_reads)
{
    uint32_t failure_count = 0;
    for (uint32_t at = 0; at < command_count(); at++) {
        const struct command *command = command_at(at);
        struct buf line = {0};
        uint32_t row = 0;
        if ((command->flags & CMD_LOCAL) != 0 || command->script > SCRIPT_BY_TEXT ||
            (command->key_first == 0 && !getkeys_moves(command)))
            continue;
        while (keys[row].groups != NULL &&
               !manual_lists(keys[row].groups,
                             slice_text(command->plan == PLAN_SORT ? "list" : command->group)))
            row++;
        make_example(command, &line);
        buf_append(&line, "\n", sizeof "\n");
        for (uint32_t form = 0; form < 2; form++) {
            if (keys[row].forms[form] != NULL)
                failure_count += !is_predicted(command, (const char *)line.data,
                                               keys[row].forms[form], form == 1);
        }
        buf_close(&line);
    }
    EXPECT_EQ(failure_count, 0);
}

/* ---- pipelines -------------------------------------------------------------------------------- */

TEST(prefetch, a_long_pipeline_reads_each_value_once)
{
    repeat(0, 1000, "SET k% ~\n");
    begin();
    repeat(0, 1000, "GET k%\nGET k%\n");
    expect_cost(5, 1000);
    for (uint32_t i = 0; i < 2000; i++) repeat(i / 2, i / 2 + 1, "$100\r\n~\r\n");
    expect_replies();
    fixture_close(&node);
}

TEST(prefetch, cold_writes_share_one_commit_although_their_values_arrive_one_by_one)
{
    repeat(0, 20, "SET k% ~\n");
    begin();
    const uint64_t batch_count = node.core->shard->batch_count;
    node.disk.latency_min = node.disk.latency_max = 2;
    repeat(0, 20, "APPEND k% x\n");
    (void)send_input();
    fixture_run(&node, 100);
    repeat(0, 20, ":101\r\n");
    expect_replies();
    EXPECT_EQ(node.core->shard->batch_count, batch_count + 1);
    fixture_close(&node);
}

TEST(prefetch, commands_that_need_no_value_read_none)
{
    repeat(0, 20, "SET k% ~\nSET j% ~\n");
    begin();
    add("GET first\n");
    repeat(0, 20, "EXISTS k%\nTTL k%\nSTRLEN k%\nTYPE k%\nDEL k%\nSET j% get\n");
    expect_cost(1, 1);
    fixture_close(&node);
}

TEST(prefetch, it_follows_select_and_transactions)
{
    repeat(0, 40, "SELECT 1\nSET k% ~\nSELECT 0\nSET k% ~~\n");
    begin();
    add("GET first\nSELECT 1\n");
    repeat(0, 40, "MULTI\nGETDEL k%\nEXEC\n");
    expect_cost(1, 41);
    fixture_close(&node);
}

TEST(prefetch, consecutive_pops_get_consecutive_elements)
{
    repeat(0, 100, "RPUSH list ~\n");
    begin();
    repeat(0, 50, "LPOP list\n");
    expect_cost(2, 50);
    fixture_close(&node);
}

TEST(prefetch, later_input_joins_the_reads_in_flight_and_their_flow)
{
    repeat(0, 20, "SET k% ~\n");
    begin();
    node.disk.read_delay = HELD_MS;
    for (uint32_t i = 0; i < 20; i++) {
        repeat(i, i + 1, "GET k%\n");
        const struct session *session = send_input();
        fixture_run(&node, 1);
        EXPECT_EQ(fetches()->count, i + 1);
        EXPECT_TRUE(node.disk.lanes[DISK_LANE_READ].last->flow.id == session);
    }
    core_client_closed(node.core, node.clients[0].session);
    complete_reads();
    fixture_run(&node, 1);
    EXPECT_EQ(fetches()->size, 0);
    fixture_close(&node);
}

TEST(prefetch, a_prefetched_value_that_has_changed_is_not_returned)
{
    add("SET a ~\nSET b ~\n");
    begin();
    node.disk.read_delay = HELD_MS;
    EXPECT_TEXT(fixture_say(&node, "GETRANGE first 0 0\nGET a\nDEL b\nGET b"), "");
    EXPECT_EQ(fetches()->count, 3);
    EXPECT_TEXT(fixture_say_as(&node, 1, "MSET first x a new"), "+OK\r\n");
    complete_reads();
    fixture_run(&node, 20);
    EXPECT_TEXT(fixture_got_flat(&node, 0), "$1 x $3 new :1 $-1 ");
    fixture_close(&node);
}

TEST(prefetch, it_reads_nothing_that_the_user_may_not)
{
    repeat(0, 10, "SET k% ~\nSET f% ~\n");
    begin();
    EXPECT_TEXT(fixture_say(&node, "ACL SETUSER u on nopass +get ~f*"), "+OK\r\n");
    add("GET first\nAUTH u x\nGET k0\nGET f0\n");
    repeat(1, 10, "GET k%\nGETDEL f%\n");
    add("GET f1\n");
    expect_cost(2, 3);
    fixture_close(&node);
}

TEST(prefetch, memory_is_bounded_although_values_are_compressed)
{
    for (uint32_t i = 0; i < 200; i++) {
        repeat(i, i + 1, "SET k% ");
        memset(buf_extend(&input, 60000), 'x', 60000);
        add("\n");
    }
    begin();
    repeat(0, 200, "DIGEST k%\n");
    const struct cost cost = run();
    EXPECT_EQ(cost.rounds, 1);
    EXPECT_EQ(cost.reads, 200);
    EXPECT_LE(cost.prefetch_size, 4 * MIB);
    fixture_close(&node);
}

TEST(prefetch, a_blocked_client_gives_its_values_up)
{
    add("SET a ~\n");
    begin();
    (void)fixture_say(&node, "GET first\nBLPOP none 0\nGET a");
    EXPECT_TRUE(fetches()->prefetch_size > 0);
    fixture_run(&node, 1500);
    EXPECT_EQ(fetches()->size, 0);
    fixture_close(&node);
}

/* ---- single commands -------------------------------------------------------------------------- */

TEST(prefetch, fields_and_keys_of_one_command_are_read_together)
{
    static const char *const calls[][3] = {
        {"HMGET h", " %", "\n"},
        {"HGETDEL h FIELDS 100", " %", "\n"},
        {"MULTI\nHMGET h", " %", "\nEXEC\n"},
        {"SUNION", " s%", "\n"},
        {"EVAL " GET_ALL " 100", " k%", "\n"},
        {"EVAL \"return redis.call('HMGET', 'h', unpack(ARGV))\" 0", " %", "\n"},
        {"EVAL \"for _, k in ipairs(KEYS) do redis.call('HGET', k, 'f') end\" 100", " h%", "\n"},
    };
    for (uint32_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
        repeat(0, 100, "HSET h % ~\nSET k% ~\nSADD s% ~\nHSET h% f ~~~~~~ g ~~~~~~\n");
        begin();
        add(calls[i][0]);
        repeat(0, 100, calls[i][1]);
        add(calls[i][2]);
        expect_cost(2, 100);
        fixture_close(&node);
    }
}

TEST(prefetch, long_commands_are_read_in_slices)
{
    static const char *const calls[][2] = {{"MGET", " k%"}, {"HMGET h", " %"}};
    repeat(0, 5000, "SET k% ~\n");
    repeat(0, 5000, "HSET h % ~\n");
    begin();
    for (uint32_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
        add(calls[i][0]);
        repeat(0, 5000, calls[i][1]);
        add("\n");
        const struct cost cost = run();
        EXPECT_LE(cost.rounds, 30);
        EXPECT_LE(cost.burst, 2 * FETCH_PREFETCH_COUNT_MAX);
        add("*5000\r\n");
        repeat(0, 5000, "$100\r\n~\r\n");
        expect_replies();
    }
    EXPECT_EQ(node.core->stats.keyspace_hits, 5001);
    fixture_close(&node);
}

TEST(prefetch, a_cold_script_needs_a_job_only_if_its_restarts_get_no_further)
{
    repeat(0, 100, "SET k% ~\nSET j% ~\nSADD names j%\n");
    begin();
    add("EVAL \"for i = 0, 99 do redis.call('GET', 'k' .. i) end\" 0\n");
    expect_cost(100, 100);
    EXPECT_EQ(node.core->shard->jobs.created_count, 0);

    add("EVAL \"for i = 1, 5 do redis.call('GET', redis.call('SRANDMEMBER', 'names')) end\" 0\n");
    EXPECT_LE(run().reads, 25); /* Inline attempts alone would read most of the keys. */
    EXPECT_EQ(node.core->shard->jobs.created_count, 1);
    fixture_close(&node);
}
