/* Tests of key_samples.h: which keys a sample has, its bounds, and who may see it. */
#include "node/metrics/key_samples.h"

#include "node/acl/login.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define EXPECT_HAS(text, part) EXPECT_TRUE(strstr(text, part) != NULL)
#define EXPECT_LACKS(text, part) EXPECT_TRUE(strstr(text, part) == NULL)

static struct fixture fixture;

static uint64_t read_clock(void *context)
{
    static uint64_t ns;
    (void)context;
    return ns += 10;
}

static void begin(void)
{
    fixture_open(&fixture);
    fixture.net.clock_ns = read_clock;
}

static const char *samples_for(const char *user)
{
    static char text[4 * KEY_SAMPLES_SIZE_MAX];
    struct buf body = {0};
    key_samples_put(fixture.core, login_find_enabled(fixture.core, user), JSON_AS_TEXT, &body);
    (void)snprintf(text, sizeof text, "%.*s", (int)body.size, (const char *)body.data);
    buf_close(&body);
    return text;
}

TEST(key_samples, scripts_transactions_pops_and_pipelines_have_all_their_keys)
{
    begin();
    (void)fixture_say(&fixture, "LPUSH second job");
    (void)fixture_say(&fixture, "BRPOP first second 0");
    (void)fixture_say(&fixture, "EVAL \"redis.call('incr', KEYS[1] .. ':id')\" 1 declared");
    (void)fixture_say(&fixture, "MGET r1 r2 r1");
    (void)fixture_ask_lines(&fixture, "MULTI\r\nINCR m1\r\nINCR m2\r\nEXEC\r\n");
    (void)fixture_ask_lines(&fixture, "*2\r\n$4\r\nDECR\r\n$2\r\np0\r\n"
                                      "*2\r\n$4\r\nDECR\r\n$2\r\np1\r\n"
                                      "*2\r\n$4\r\nDECR\r\n$2\r\np2\r\n");
    const char *text = samples_for("default");
    EXPECT_HAS(text, "true,\"keys\":[\"first\",\"second\"]");
    EXPECT_HAS(text, "true,\"keys\":[\"declared:id\",\"declared\"]");
    EXPECT_HAS(text, "false,\"keys\":[\"r1\",\"r2\"]");
    EXPECT_HAS(text, "true,\"keys\":[\"m1\",\"m2\"]");
    EXPECT_HAS(text, "true,\"keys\":[\"p1\",\"p2\"]");
    EXPECT_HAS(text, "true,\"keys\":[\"p0\"]");
    fixture_close(&fixture);
}

TEST(key_samples, a_busy_command_is_thinned_and_old_samples_expire)
{
    char line[400];
    uint64_t calls = 0;
    begin();
    (void)fixture_say(&fixture, "MSET rare 1 pair 2");
    for (int i = 0; i < 3000; i++) {
        (void)snprintf(line, sizeof line, "EVAL return 2 a%0170d b%0170d", i, i);
        (void)fixture_say(&fixture, line);
    }
    const char *text = samples_for("default");
    EXPECT_HAS(text, "[\"rare\",\"pair\"]");
    EXPECT_LT(strlen(text), KEY_SAMPLES_SIZE_MAX);
    for (const char *at = text; (at = strstr(at, "\"calls\":")) != NULL;)
        calls += strtoull(at += strlen("\"calls\":"), NULL, 10);
    assert_in_range(calls, 2200, 3800);
    fixture.core->now_ms += KEY_SAMPLES_AGE_MAX_MS;
    key_samples_tick(fixture.core);
    fixture.core->now_ms -= KEY_SAMPLES_AGE_MAX_MS;
    EXPECT_HAS(samples_for("default"), "\"samples\":[]");
    fixture_close(&fixture);
}

TEST(key_samples, only_users_who_may_list_all_keys_see_them)
{
    static const char *const users[] = {"app", "writer", "blind"};
    begin();
    (void)fixture_say(&fixture, "ACL SETUSER app on nopass ~app:* +@all");
    (void)fixture_say(&fixture, "ACL SETUSER writer on nopass %W~* +@all");
    (void)fixture_say(&fixture, "ACL SETUSER blind on nopass ~* +@all -scan");
    (void)fixture_say(&fixture, "MSET app:1 v secret v");
    EXPECT_HAS(samples_for("default"), "secret");
    for (size_t i = 0; i < 3; i++) {
        EXPECT_HAS(samples_for(users[i]), "\"hidden_databases\":[0,");
        EXPECT_LACKS(samples_for(users[i]), "secret");
    }
    fixture_close(&fixture);
}
