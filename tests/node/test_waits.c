/* Wait reasons: their finding, and the reports of other cores. */
#include "node/monitoring/doctor.h"
#include "node/session/wait_state.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

static void pass(struct fixture *fixture, uint32_t seconds)
{
    for (uint32_t i = 0; i < seconds; i++) {
        fixture->now_ms += 998;
        fixture->wall_ms += 998;
        fixture_run(fixture, 2);
    }
}

static const char *finding_of(const struct fixture *fixture)
{
    const struct findings *findings = doctor_findings(fixture->core);
    for (uint32_t i = 0; i < findings->count; i++) {
        if (strcmp(findings->list[i].code, "long_waits") == 0) return findings->list[i].what;
    }
    return "";
}

TEST(waits, doctor_reports_a_long_wait_with_its_reason)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.script_time_ms = 3600000;
    fixture_put(&fixture, 1, "BLPOP list 0\r\nINCR k\r\n");
    pass(&fixture, 10);
    EXPECT_TEXT(finding_of(&fixture), "");

    fixture_put(&fixture, 0, "EVAL \"redis.call('incr',KEYS[1]) while true do end\" 1 k\r\n");
    pass(&fixture, 1);
    fixture_put(&fixture, 2, "RPUSH list x\r\n");
    pass(&fixture, 3);
    EXPECT_TEXT(finding_of(&fixture), ""); /* The time in BLPOP does not count. */
    pass(&fixture, 4);
    assert_non_null(strstr(finding_of(&fixture), "2 clients have waited more than 5 s"));
    assert_non_null(strstr(finding_of(&fixture), "is `lock`"));

    fixture_put(&fixture, 2, "SCRIPT KILL\r\n");
    pass(&fixture, 25);
    EXPECT_TEXT(finding_of(&fixture), "");
    fixture_close(&fixture);
}

TEST(waits, report_ends_with_its_command_or_its_sender)
{
    struct session *session = session_create(SESSION_CLIENT, 1, NULL, 0);
    struct wait_event event = {.reason = WAIT_LOCK, .age_ms = 300, .blocker = "10.0.0.7:1"};
    struct buf report = {0};
    wait_state_encode(&event, &report);
    EXPECT_FALSE(wait_state_receive(session, slice_of(report.data, 8), 1000));
    EXPECT_FALSE(wait_state_reported(session, 1000, &event));

    EXPECT_TRUE(wait_state_receive(session, buf_slice(&report), 1000));
    event = (struct wait_event){0};
    EXPECT_TRUE(wait_state_reported(session, 3000, &event));
    EXPECT_EQ(event.age_ms, 2300);
    EXPECT_TEXT(event.blocker, "10.0.0.7:1");
    EXPECT_FALSE(wait_state_reported(session, 4000, &event));
    session->command_count++;
    EXPECT_FALSE(wait_state_reported(session, 1000, &event));

    report.data[0] = WAIT_REASON_COUNT; /* A reason of a later release. */
    EXPECT_TRUE(wait_state_receive(session, buf_slice(&report), 1000));
    EXPECT_FALSE(wait_state_reported(session, 1000, &event));
    buf_close(&report);
    session_free(session);
}

TEST(waits, command_keeps_its_age_until_it_is_answered)
{
    struct session *session = session_create(SESSION_CLIENT, 1, NULL, 0);
    (void)pending_push(&session->forward.queue, slice_text("INCR k"));
    session->command_count++;
    wait_state_sample(session, WAIT_FORWARDED, 1000, 50);

    /* This node becomes the leader, and takes the command back. */
    pending_pop(&session->forward.queue);
    session->returned_count++;
    EXPECT_EQ(wait_state_age_ms(session, WAIT_LOCK, 3000), 2000);
    session->command_count++;
    session_add_wait(session, (struct session_wait){.batch = 1});
    EXPECT_EQ(wait_state_age_ms(session, WAIT_COMMIT, 4000), 3000);

    (void)session_release(session, 1, 0);
    EXPECT_EQ(wait_state_age_ms(session, WAIT_LOCK, 4000), 0);
    session_free(session);
}

TEST(waits, command_keeps_its_age_while_its_reply_is_held)
{
    struct session *session = session_create(SESSION_CLIENT, 1, NULL, 0);
    wait_state_sample(session, WAIT_LOCK, 1000, 50);
    session->command_count++;
    session->replies.held_count = 1;
    wait_state_sample(session, WAIT_INVALIDATION, 2000, 50);
    EXPECT_EQ(wait_state_age_ms(session, WAIT_INVALIDATION, 3000), 2000);

    session->replies.held_count = 0;
    EXPECT_EQ(wait_state_age_ms(session, WAIT_LOCK, 3000), 0);
    session_free(session);
}

/* Consumes the output of @client. */
static bool has_received(struct fixture *fixture, uint32_t client, const char *text)
{
    struct buf *out = &fixture->clients[client].out;
    buf_u8(out, 0);
    out->size = 0;
    return strstr((const char *)out->data, text) != NULL;
}

TEST(waits, overview_lists_clients_only_to_users_of_client_list)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.script_time_ms = 3600000;
    fixture_put(&fixture, 0, "EVAL \"while true do end\" 0\r\n");
    pass(&fixture, 3);
    fixture_put(&fixture, 1, "KV.OVERVIEW\r\nACL SETUSER default -client|list\r\n");
    pass(&fixture, 3);
    EXPECT_TRUE(has_received(&fixture, 1, "$5\r\nwaits\r\n*1\r\n"));

    fixture_put(&fixture, 1, "KV.OVERVIEW\r\n");
    pass(&fixture, 1);
    EXPECT_TRUE(has_received(&fixture, 1, "$5\r\nwaits\r\n*0\r\n$10\r\nwait_count\r\n:1\r\n"));
    fixture_close(&fixture);
}

TEST(waits, queue_timeout_ends_a_wait_for_admission)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.script_time_ms = 3600000;
    fixture.config.queue_timeout_ms = 300;
    for (int i = 0; i < 5; i++) {
        fixture_put(&fixture, i, "EVAL \"while true do end\" 0\r\n");
        pass(&fixture, 1);
    }
    pass(&fixture, 10);
    EXPECT_TRUE(has_received(&fixture, 4, "queue-timeout (wait=admission)"));
    for (uint32_t i = 0; i < 4; i++) EXPECT_EQ(fixture.clients[i].out.size, 0);
    fixture_close(&fixture);
}
