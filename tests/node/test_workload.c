/* Tests of the workload: what is sampled, when, and who may see it. */
#include "node/acl/login.h"
#include "node/metrics/workload.h"
#include "node/metrics/workload_report.h"
#include "tests/node/trio.h"

#define EXPECT_HAS(text, part) EXPECT_TRUE(strstr(text, part) != NULL)
#define EXPECT_LACKS(text, part) EXPECT_TRUE(strstr(text, part) == NULL)

static const char *workload_for(struct core *core, const char *user)
{
    static char text[65536];
    struct buf body = {0};
    workload_put(core, user != NULL ? login_find_enabled(core, user) : NULL, JSON_AS_TEXT, &body);
    (void)snprintf(text, sizeof text, "%.*s", (int)body.size, (const char *)body.data);
    buf_close(&body);
    return text;
}

TEST(workload, all_nodes_sample_while_one_is_asked_and_no_longer)
{
    struct trio trio;
    trio_open(&trio);
    struct core *asked = trio.members[2].core;
    (void)trio_ask(&trio, 0, "SET hot 1\r\nSET cold 1\r\nSET large 0123456789\r\n", 30);
    EXPECT_EQ(trio.members[0].core->shard->touches.countdown, 0);
    EXPECT_HAS(workload_for(asked, "default"), "\"nodes\":0");
    for (int i = 0; i < 100; i++) {
        (void)trio_ask(&trio, i % 2, i == 50 ? "GET cold\r\n" : "GET hot\r\nGET missing\r\n", 5);
        trio_run(&trio, 30);
    }
    const char *text = workload_for(asked, "default");
    EXPECT_HAS(text, "\"nodes\":3");
    EXPECT_HAS(text, "\"commands\":[{\"command\":\"get\"");
    EXPECT_HAS(text, "\"large_keys\":[{\"key\":\"large\",\"truncated\":false,\"db\":0,\"shard\":0,"
                     "\"bytes\":15,\"type\":\"string\",\"elements\":null}");
    const char *hot = strstr(text, "\"hot_keys\":[{\"key\":\"hot\"");
    EXPECT_TRUE(hot != NULL);
    char *end = NULL;
    assert_in_range(strtoul(strstr(hot, "accesses_s\":") + 12, &end, 10), 20, 35);
    EXPECT_EQ(strncmp(end, "}]", 2), 0);

    trio_run(&trio, 16000);
    for (int at = 0; at < NODES; at++) {
        EXPECT_TRUE(trio.members[at].core->workload == NULL);
    }
    (void)trio_ask(&trio, 0, "GET hot\r\n", 5);
    EXPECT_EQ(trio.members[0].core->shard->touches.countdown, 0);
    trio_close(&trio);
}

static uint64_t read_clock(void *context)
{
    static uint64_t ns;
    (void)context;
    return ns += 1000;
}

static void access_often(struct fixture *fixture, const char *line)
{
    (void)workload_for(fixture->core, "default");
    for (int i = 0; i < 60; i++) (void)fixture_say(fixture, line);
}

TEST(workload, keys_and_arguments_are_shown_only_to_users_who_may_read_them)
{
    struct fixture fixture;
    char line[300];
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "ACL SETUSER app on nopass ~app:* +@all");
    (void)fixture_say(&fixture, "ACL SETUSER suffix on nopass ~*x +@all");
    (void)fixture_say(&fixture, "ACL SETUSER writer on nopass %W~* +@all");
    (void)fixture_say(&fixture, "ACL SETUSER blind on nopass ~* +@all -scan");
    (void)fixture_say(&fixture, "ACL SETUSER reader on nopass ~* +@read");
    (void)fixture_say(&fixture, "MSET app:1 v secret v \"\\x1b<\\\\\" v");
    /* Its first 128 bytes match the pattern *x, but the key does not. */
    (void)snprintf(line, sizeof line, "SET %0128dy v", 0);
    memset(line + 4, 'x', 128);
    (void)fixture_say(&fixture, line);
    fixture.net.clock_ns = read_clock;
    (void)fixture_say(&fixture, "CONFIG SET slowlog-log-slower-than 0");
    access_often(&fixture, "MGET secret app:1");

    const char *text = workload_for(fixture.core, "default");
    EXPECT_HAS(text, "\"visible_keys\":\"all\"");
    EXPECT_HAS(text, "\"command\":\"MGET\",\"arguments\":\"secret app:1\"");
    EXPECT_HAS(text, "xxx\",\"truncated\":true");
    EXPECT_HAS(text, "\"key\":\"\\\\x1b\\u003c\\\\x5c\"");
    text = workload_for(fixture.core, "app");
    EXPECT_HAS(text, "\"hot_keys\":[{\"key\":\"app:1\"");
    EXPECT_HAS(text, "\"large_keys\":[{\"key\":\"app:1\"");
    EXPECT_LACKS(text, "secret");
    text = workload_for(fixture.core, "reader");
    EXPECT_HAS(text, "\"key\":\"secret\"");
    EXPECT_HAS(text, "\"command\":\"MGET\",\"arguments\":null");
    const char *const others[] = {"suffix", "writer", "blind", NULL};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        text = workload_for(fixture.core, others[i]);
        EXPECT_HAS(text, "\"hot_keys\":[],\"large_keys\":[]");
        EXPECT_LACKS(text, "secret");
    }
    fixture_close(&fixture);
}

TEST(workload, a_visitor_without_credentials_is_the_default_user_only_where_a_client_would_be)
{
    struct fixture fixture;
    fixture_open(&fixture);
    EXPECT_TRUE(login_find_anonymous(fixture.core, true) != NULL);
    EXPECT_TRUE(login_find_anonymous(fixture.core, false) == NULL);
    fixture.config.public_listeners = 1u << CONFIG_CLIENT;
    EXPECT_TRUE(login_find_anonymous(fixture.core, true) == NULL);
    fixture.config.insecure = true;
    EXPECT_TRUE(login_find_anonymous(fixture.core, false) != NULL);
    fixture.config.tls_cert_file[0] = 'c';
    fixture.config.tls_auth_clients = CONFIG_CERTIFY_YES;
    EXPECT_TRUE(login_find_anonymous(fixture.core, true) == NULL);
    fixture.config.tls_cert_file[0] = 0;
    (void)fixture_say(&fixture,
                      "ACL SETUSER default resetpass "
                      "#0000000000000000000000000000000000000000000000000000000000000000");
    EXPECT_TRUE(login_find_anonymous(fixture.core, true) == NULL);
    fixture_close(&fixture);
}

TEST(workload, hot_keys_share_the_sampling_of_eviction_and_follow_swapped_databases)
{
    struct fixture fixture;
    fixture_open(&fixture);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET maxmemory-policy allkeys-lfu"), "+OK\r\n");
    (void)fixture_ask_lines(&fixture, "SET hot v\r\nSWAPDB 0 3\r\nSELECT 3\r\n");
    access_often(&fixture, "GET hot");
    const char *text = workload_for(fixture.core, "default");
    EXPECT_HAS(text, "\"hot_keys\":[{\"key\":\"hot\",\"truncated\":false,\"db\":3");
    EXPECT_HAS(text, "\"large_keys\":[{\"key\":\"hot\",\"truncated\":false,\"db\":3");
    EXPECT_LT(5, strtoul(fixture_say(&fixture, "OBJECT FREQ hot") + 1, NULL, 10));
    fixture_close(&fixture);
}

TEST(workload, the_search_for_large_keys_takes_many_ticks_and_measures_collections)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "EVAL \"for i = 1, 9000 do redis.call('SET', i, 'v') end "
                                "for i = 1, 300 do redis.call('RPUSH', 'queue', i) end\" 0");
    fixture_run(&fixture, 2000);
    (void)workload_for(fixture.core, "default");
    fixture_run(&fixture, 60);
    const char *text = strstr(workload_for(fixture.core, "default"), "examined_percent\":");
    assert_in_range(strtoul(strchr(text, ':') + 1, NULL, 10), 10, 50);
    fixture_run(&fixture, 1100);
    text = workload_for(fixture.core, "default");
    EXPECT_HAS(text, "\"examined_percent\":100");
    EXPECT_HAS(text, "\"large_keys\":[{\"key\":\"queue\"");
    EXPECT_HAS(text, "\"type\":\"list\",\"elements\":300}");
    fixture_close(&fixture);
}

TEST(workload, merged_reports_add_rates_and_list_a_slow_command_once)
{
    struct workload_report one = {.capacity = 2};
    struct workload_report all = {.capacity = 2};
    struct buf bytes = {0};
    for (uint8_t i = 1; i <= 3; i++) {
        const struct workload_entry entry = {.value = i, .size = 1, .name = {i}};
        workload_report_add(&one, WORKLOAD_HOT, entry);
        workload_report_add(&one, WORKLOAD_SLOW, entry);
    }
    workload_report_encode(&one, &bytes);
    workload_report_merge(&all, buf_slice(&bytes));
    workload_report_merge(&all, buf_slice(&bytes));
    EXPECT_EQ(workload_report_at(&all, WORKLOAD_HOT, 0)->value, 6);
    EXPECT_EQ(workload_report_at(&all, WORKLOAD_SLOW, 0)->value, 3);
    EXPECT_EQ(workload_report_at(&all, WORKLOAD_SLOW, 1)->value, 2);
    EXPECT_TRUE(workload_report_at(&all, WORKLOAD_HOT, 2) == NULL);
    workload_report_close(&one);
    workload_report_close(&all);
    buf_close(&bytes);
}
