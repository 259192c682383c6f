/* Which script the cluster evicts: the least recently used one, wherever it was used and whoever leads. */
#include "node/commands/script_cache/scripts.h"
#include "storage/base/sha1.h"
#include "tests/node/stage.h"

#define PADDING_LARGE (600u * KIB) /* Three such scripts fit. */

static struct stage stage;
static uint64_t padding;

static struct slice text_of(uint32_t number)
{
    static char text[PADDING_LARGE + 32];
    const int size = snprintf(text, sizeof text, "return %u --", number);
    memset(text + size, '-', padding);
    return slice_of(text, (uint64_t)size + padding);
}

/* Sends @line, in which the SHA-1 of script @number stands between @before and @after. */
static const char *ask_about(const char *before, uint32_t number, const char *after)
{
    char sha[SHA1_TEXT_SIZE + 1];
    char line[128];
    sha1_text(text_of(number), sha);
    (void)snprintf(line, sizeof line, "%s %s %s", before, sha, after);
    return ask(&stage, 0, line);
}

static bool is_kept(uint32_t number)
{
    return strcmp(ask_about("SCRIPT EXISTS", number, ""), "*1 :1") == 0;
}

static void add(enum scripts_queue queue, uint32_t first, uint32_t count)
{
    struct buf commands = {0};
    struct session *session = stage.clients[1].session;
    for (uint32_t i = first; i < first + count; i++) {
        const struct slice load[] = {slice_text("SCRIPT"), slice_text("LOAD"), text_of(i)};
        const struct slice eval[] = {slice_text("EVAL"), load[2], slice_text("0")};
        resp_put_command(&commands, queue == SCRIPTS_LOADED ? load : eval, 3);
    }
    core_client_bytes(core_of(&stage, stage.node), session, commands.data, commands.size);
    buf_close(&commands);
    for (int i = 0; session_input(session) + session->wait_count + session->forward.queue.count > 0;
         i++) {
        assert_true(i < 20000);
        trio_run(&stage.trio, 1);
    }
    EXPECT_TRUE(strchr(got(&stage, 1), '-') == NULL);
}

static void begin(int node, uint64_t script_padding)
{
    stage_open(&stage, node);
    for (int at = 0; at < NODES; at++) core_of(&stage, at)->config->max_value_size = MIB;
    padding = script_padding;
}

/* The order in the log stays as it is: only the leader's memory knows of calls. */
static void stop_sorting(void)
{
    core_of(&stage, 0)->scripts->sort_ms = UINT64_MAX;
}

TEST(scripts, the_least_recently_used_is_evicted_at_the_count_limit)
{
    for (enum scripts_queue queue = 0; queue < SCRIPTS_QUEUES; queue++) {
        begin(0, 0);
        if (queue == SCRIPTS_SEEN) stop_sorting();
        add(queue, 0, SCRIPTS_COUNT_MAX);
        EXPECT_TEXT(ask_about("EVALSHA", 0, "0"), ":0");
        EXPECT_TEXT(ask_about("MULTI\nEVALSHA_RO", 1, "0\nEXEC"), "+OK +QUEUED *1 :1");
        add(queue, 3, 1);
        add(queue, SCRIPTS_COUNT_MAX, 2);
        EXPECT_TRUE(is_kept(0) && is_kept(1) && is_kept(3) && is_kept(5));
        EXPECT_TRUE(!is_kept(2) && !is_kept(4));
        EXPECT_EQ(scripts_count(core_of(&stage, 0)->shard), SCRIPTS_COUNT_MAX);
        EXPECT_TEXT(ask(&stage, 0, "SCRIPT FLUSH"), "+OK");
        EXPECT_TRUE(!is_kept(0) && !is_kept(1) && !is_kept(3));
        stage_close(&stage);
    }
}

TEST(scripts, at_the_byte_limit_the_order_of_calls_decides_when_all_were_called)
{
    begin(1, PADDING_LARGE);
    stop_sorting();
    add(SCRIPTS_LOADED, 0, 3);
    EXPECT_TEXT(ask_about("EVALSHA", 2, "0"), ":2");
    EXPECT_TEXT(ask_about("EVALSHA", 1, "0"), ":1");
    EXPECT_TEXT(ask_about("EVALSHA", 0, "0"), ":0");
    add(SCRIPTS_LOADED, 3, 1);
    EXPECT_TRUE(is_kept(0) && is_kept(1) && !is_kept(2));
    add(SCRIPTS_LOADED, 4, 1);
    EXPECT_TRUE(is_kept(0) && !is_kept(1) && is_kept(3));
    stage_close(&stage);
}

TEST(scripts, a_call_that_a_follower_serves_counts)
{
    begin(1, PADDING_LARGE);
    struct core *follower = core_of(&stage, 1);
    follower->config->reads = CONFIG_READS_LOCAL;
    add(SCRIPTS_LOADED, 0, 3);
    for (uint32_t i = 3; i < 6; i++) {
        trio_run(&stage.trio, 80);
        const uint64_t forwarded = follower->stats.forwarded_total;
        EXPECT_TEXT(ask_about("EVALSHA_RO", 0, "0"), ":0");
        EXPECT_EQ(follower->stats.forwarded_total, forwarded);
        add(SCRIPTS_LOADED, i, 1);
    }
    EXPECT_TRUE(is_kept(0) && !is_kept(3));
    stage_close(&stage);
}

TEST(scripts, the_next_leader_knows_what_was_used_and_further_calls_write_nothing)
{
    begin(2, 0);
    add(SCRIPTS_SEEN, 0, SCRIPTS_COUNT_MAX);
    EXPECT_TEXT(ask_about("EVALSHA", 0, "0"), ":0");
    const uint64_t effects = core_of(&stage, 0)->shard->effect_count;
    for (int i = 0; i < 5; i++) EXPECT_TEXT(ask_about("EVALSHA", 0, "0"), ":0");
    EXPECT_EQ(core_of(&stage, 0)->shard->effect_count, effects);
    trio_stop_first(&stage.trio);
    EXPECT_TRUE(trio_second_leads(&stage.trio));
    add(SCRIPTS_SEEN, SCRIPTS_COUNT_MAX, 10);
    EXPECT_TRUE(is_kept(0) && !is_kept(10) && is_kept(11));
    stage_close(&stage);
}

TEST(scripts, only_a_well_formed_report_is_taken)
{
    uint8_t body[47] = {11, 0, SHA1_TEXT_SIZE};
    begin(0, 0);
    struct core *core = core_of(&stage, 0);
    for (uint64_t size = 0; size <= sizeof body; size++) {
        const struct wire_frame frame = {.body = slice_of(body, size)};
        EXPECT_EQ(scripts_handle_report(core, &frame), size == 46);
    }
    EXPECT_EQ(core->scripts->recency[SCRIPTS_LOADED].count, 0); /* No such script is kept. */
    body[0] = 2;
    EXPECT_TRUE(!scripts_handle_report(core, &(struct wire_frame){.body = slice_of(body, 46)}));
    stage_close(&stage);
}

TEST(recency, a_full_table_drops_the_least_recently_used)
{
    struct recency recency = {0};
    char sha[SHA1_TEXT_SIZE + 1];
    for (uint32_t i = 0; i <= RECENCY_COUNT_MAX; i++) {
        (void)snprintf(sha, sizeof sha, "%040u", i);
        (void)recency_use(&recency, sha);
        (void)snprintf(sha, sizeof sha, "%040u", 0u);
        (void)recency_use(&recency, sha);
    }
    for (uint32_t i = 0; i <= RECENCY_COUNT_MAX; i++) {
        (void)snprintf(sha, sizeof sha, "%040u", i);
        EXPECT_EQ(recency_find(&recency, sha) != NULL, i != 1);
    }
    recency_close(&recency);
}
