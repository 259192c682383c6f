/* kvctl member, against a node whose members are what the test says. */
#include "tests/client/ctl_tools.h"

#define ROW(name, id, role, note)                                                                  \
    "*7\r\n+" name "\r\n+" id "\r\n+" name ":2\r\n+" name ":1\r\n+" role "\r\n:1\r\n+" note "\r\n"
#define TWO "*2\r\n" ROW("a", "1", "voter", "") ROW("b", "2", "voter", "")
#define ANSWER(code, text) "*2\r\n+" code "\r\n+" text "\r\n"

TEST(kvctl, members_are_told_as_the_leader_knows_them)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_say_leader(&fake, "a", fake.address);
    const char *members = "*2\r\n" ROW("a", "1", "voter", "") ROW("c", "3", "expected", "start it");
    fake_step(&fake, FAKE_REPLY, members);
    struct result result = RUN(&fake, "-o", "json", "member", "list");
    expect(&result, 0,
           "{\"members\":[{\"name\":\"a\",\"id\":\"1\",\"peer\":\"a:2\",\"client\":\"a:1\","
           "\"role\":\"voter\",\"connected\":true,\"note\":\"\"}],"
           "\"expected\":[{\"name\":\"c\",\"id\":\"3\",\"peer\":\"c:2\",\"note\":\"start it\"}]}\n",
           "");
    fake_step(&fake, FAKE_REPLY, members);
    result = RUN(&fake, "member", "list");
    EXPECT_TRUE(strstr(result.out, "c     3   expected") != NULL);
    EXPECT_TRUE(strstr(result.out, "\nc: start it\n") != NULL);
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER LIST\n");
    /* Two wide characters take four columns, as the heading does. */
    fake_step(&fake, FAKE_REPLY, "*1\r\n" ROW("\xe5\xb1\xb1\xe7\x94\xb0", "1", "voter", ""));
    result = RUN(&fake, "member", "list");
    EXPECT_TRUE(strstr(result.out, "NAME  ID  ROLE") == result.out);
    EXPECT_TRUE(strstr(result.out, "\xe7\x94\xb0  1   voter") != NULL);
    fake_stop(&fake);
}

/* 0.1.0 knows KV.MEMBERS and nothing else. */
TEST(kvctl, members_of_an_older_node)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_say_leader(&fake, "a", fake.address);
    (void)snprintf(fake.members, sizeof fake.members,
                   "*1\r\n*6\r\n+a\r\n+1\r\n+a:2\r\n+a:1\r\n+voter\r\n:1\r\n");
    const char *unknown = "-ERR unknown command 'KV.MEMBER', with args beginning with: \r\n";
    fake_step(&fake, FAKE_REPLY, unknown);
    struct result result = RUN(&fake, "member", "list");
    EXPECT_EQ(result.code, 0);
    EXPECT_TRUE(strstr(result.out, "a     1   voter  a:1") != NULL);
    fake_step(&fake, FAKE_REPLY, unknown);
    result = RUN(&fake, "-o", "json", "member", "remove", "a");
    EXPECT_EQ(result.code, 1);
    EXPECT_TRUE(strstr(result.err, "{\"error\":{\"code\":\"too_old\",") == result.err);
    fake_stop(&fake);
}

TEST(kvctl, a_removal_is_awaited)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", ""));
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, "-CLUSTERDOWN nobody leads\r\n");
    fake_step(&fake, FAKE_REPLY, "*1\r\n" ROW("a", "1", "voter", ""));
    struct result result = RUN(&fake, "member", "remove", "B");
    expect(&result, 0, "b is no longer a member; now it sets its data aside and exits\n", "");
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER REMOVE b\nKV.MEMBER LIST\nKV.MEMBER LIST\n"
                      "KV.MEMBER LIST\n");
    fake_stop(&fake);
}

TEST(kvctl, what_is_awaited_at_the_deadline_is_told)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("lags", "b is 7 entries behind"));
    for (int i = 0; i < 20; i++) {
        fake_step(&fake, FAKE_REPLY, "*1\r\n" ROW("b", "2", "learner", "it is behind"));
    }
    const struct result result = RUN(&fake, "-o", "json", "--timeout", "2000", "member", "promote",
                                     "b");
    expect(&result, 4, "",
           "{\"error\":{\"code\":\"pending\",\"message\":\"b does not vote yet: it is behind. The "
           "change continues in the background: `kvctl member list` shows its progress\"}}\n");
    fake_stop(&fake);
}

TEST(kvctl, a_refusal_has_a_code_and_a_sentence)
{
    const char *refusal = "-REFUSED would_stop removing b leaves a: bring c back\r\n";
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, refusal);
    struct result result = RUN(&fake, "-o", "json", "member", "remove", "b");
    expect(&result, 1, "",
           "{\"error\":{\"code\":\"would_stop\",\"message\":\"removing b leaves a: bring c "
           "back\"}}\n");
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, refusal);
    result = RUN(&fake, "member", "remove", "b");
    expect(&result, 1, "", "kvctl: removing b leaves a: bring c back\n");
    fake_stop(&fake);
}

TEST(kvctl, a_busy_cluster_is_asked_again)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, "-REFUSED busy c is being removed\r\n");
    fake_step(&fake, FAKE_REPLY, "-REFUSED no_leader no leader is known yet\r\n");
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", ""));
    struct result result = RUN(&fake, "member", "remove", "b", "--dry-run");
    expect(&result, 0, "b can be removed; nothing was changed\n", "");
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER REMOVE b DRYRUN\nKV.MEMBER REMOVE b DRYRUN\n"
                      "KV.MEMBER REMOVE b DRYRUN\n");
    /* But not for ever. */
    fake_step(&fake, FAKE_REPLY, TWO);
    for (int i = 0; i < 10; i++) {
        fake_step(&fake, FAKE_REPLY, "-REFUSED busy c is being removed\r\n");
    }
    result = RUN(&fake, "--timeout", "500", "member", "remove", "b");
    expect(&result, 1, "", "kvctl: c is being removed\n");
    fake_stop(&fake);
}

TEST(kvctl, who_adds_a_node_is_told_how_to_start_it)
{
    struct fake fake = {0};
    char want[512];
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", "c is expected"));
    fake_step(&fake, FAKE_REPLY, "*0\r\n"); /* No encryption key. */
    struct result result = RUN(&fake, "member", "add", "c", "c:2", "--learner");
    (void)snprintf(want, sizeof want,
                   "c is expected:\n\n  kvnode --name c --peer c:2 --client HOST:PORT --data DIR "
                   "--join %s\n",
                   fake.address);
    expect(&result, 0, want, "");
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER ADD c c:2 LEARNER\nKV.STATUS\n");
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", "b is expected"));
    /* The one that goes has the name still. */
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, "*1\r\n" ROW("b", "9", "learner", ""));
    fake_step(&fake, FAKE_REPLY, "*1\r\n" ROW("b", "9", "voter", ""));
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", "b votes"));
    result = RUN(&fake, "-o", "json", "member", "replace", "b", "--wait");
    expect(&result, 0,
           "{\"ok\":true,\"dry_run\":false,\"code\":\"ok\",\"message\":\"b is "
           "expected\",\"problems\":[]}\n",
           "");
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER REPLACE b\nKV.MEMBER LIST\nKV.MEMBER LIST\n"
                      "KV.MEMBER LIST\nKV.MEMBER PROMOTE b PROBLEMS\n");
    fake_stop(&fake);
}

TEST(kvctl, a_replacement_waits_for_the_removal_of_the_old_member)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", "b is expected"));
    for (int i = 0; i < 20; i++) fake_step(&fake, FAKE_REPLY, TWO);
    const struct result result = RUN(&fake, "--timeout", "1000", "member", "replace", "b");
    EXPECT_EQ(result.code, 4);
    EXPECT_TEXT(result.out, "");
    EXPECT_TRUE(strstr(result.err, "b is still listed with its old id") != NULL);
    fake_stop(&fake);
}

TEST(kvctl, blanks_around_a_name_and_an_address_make_no_difference)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_step(&fake, FAKE_REPLY, TWO);
    fake_step(&fake, FAKE_REPLY, ANSWER("ok", ""));
    fake_step(&fake, FAKE_REPLY, TWO);
    struct result result = RUN(&fake, "--timeout", "2000", "member", "address", " b", "b:2 ");
    expect(&result, 0, "the other members now connect to b at b:2\n", "");
    expect_log(&fake, "KV.MEMBER LIST\nKV.MEMBER ADDRESS b b:2\nKV.MEMBER LIST\n");
    fake_stop(&fake);
}

static struct fake_step say_down(const struct slice *args, uint32_t count)
{
    (void)args;
    (void)count;
    return (struct fake_step){.action = FAKE_REPLY, .text = "-CLUSTERDOWN nobody leads\r\n"};
}

/* Either nothing comes in time, or the node has given up first. */
TEST(kvctl, without_a_leader_a_change_tells_who_is_out_of_reach)
{
    struct fake fake = {0};
    fake_start(&fake);
    fake_say_leader(&fake, NULL, NULL);
    (void)snprintf(fake.members, sizeof fake.members,
                   "*2\r\n*6\r\n+a\r\n+1\r\n+a:2\r\n+%s\r\n+voter\r\n:1\r\n"
                   "*6\r\n+b\r\n+2\r\n+b:2\r\n+\r\n+voter\r\n:0\r\n",
                   fake.address);
    fake_step(&fake, FAKE_SILENT, "");
    struct result result = RUN(&fake, "--timeout", "700", "member", "remove", "b");
    EXPECT_EQ(result.code, 3);
    EXPECT_TRUE(strstr(result.err, "unreachable: b. Start those that are down") != NULL);
    fake.chooser = say_down;
    result = RUN(&fake, "-o", "json", "--timeout", "700", "member", "remove", "b");
    EXPECT_EQ(result.code, 3);
    EXPECT_TRUE(strstr(result.err, "\"code\":\"no_leader\"") != NULL);
    fake_stop(&fake);
}
