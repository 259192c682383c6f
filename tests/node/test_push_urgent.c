/* The order in which sessions send their output, and the copies of urgent messages. */
#include "node/pubsub/push.h"
#include "node/session/session.h"
#include "tests/test.h"

static struct session *session_with(struct push *push, const char *released)
{
    struct session *session = session_create(SESSION_CLIENT, 1, NULL, 0);
    *push = (struct push){.session = session};
    session->push = push;
    buf_text(&session->out, released);
    session_add_wait(session, (struct session_wait){0});
    return session;
}

static void close_session(struct session *session)
{
    buf_close(&session->push->urgent.records);
    session->push = NULL;
    session_free(session);
}

static void add_reply(struct session *session, const char *text, uint64_t batch)
{
    buf_text(&session->out, text);
    session_add_wait(session, (struct session_wait){.batch = batch});
}

static void add_urgent(struct session *session, const char *text)
{
    add_reply(session, text, 0);
    push_urgent_add(session->push, slice_text(text));
}

static void expect_sent(struct session *session, uint64_t batch, const char *expected)
{
    (void)session_release(session, batch, 0);
    (void)push_urgent_insert(session->push, session->released, true);
    const struct slice sent = slice_of(session->out.data + (session->sent - session->out_base),
                                       session->released - session->sent);
    EXPECT_TRUE(slice_equal(sent, slice_text(expected)));
    session_sent(session, sent.size);
    session_check(session);
}

TEST(push_urgent, a_copy_follows_each_released_reply_once)
{
    struct push push;
    struct session *session = session_with(&push, "a");
    add_reply(session, "b", 1);
    add_urgent(session, "X");
    add_reply(session, "c", 2);
    expect_sent(session, 0, "aX");
    expect_sent(session, 0, "");
    add_urgent(session, "Y");
    expect_sent(session, 0, "Y");
    expect_sent(session, 1, "bXY");
    expect_sent(session, 2, "cY");
    EXPECT_EQ(push.urgent.records.size, 0);
    close_session(session);
}

TEST(push_urgent, no_copy_interrupts_a_reply_or_precedes_hello)
{
    struct push push;
    struct session *session = session_with(&push, "a");
    add_reply(session, "hello", 1);
    const uint64_t hello_end = session_end(session);
    add_reply(session, "b", 2);
    add_urgent(session, "X");
    EXPECT_EQ(push_urgent_insert(&push, session->released, false), 0);
    session->client.protocol_position = hello_end;
    expect_sent(session, 0, "a");
    expect_sent(session, 1, "helloX");
    close_session(session);
}

TEST(push_urgent, too_many_copies_become_an_invalidation_of_all_keys)
{
    struct push push;
    struct session *session = session_with(&push, "a");
    add_reply(session, "b", 1);
    for (uint64_t i = 0, size = 0; i < MIB && size <= push.urgent.records.size; i++) {
        size = push.urgent.records.size;
        add_urgent(session, "X");
    }
    expect_sent(session, 0, "a>2\r\n$10\r\ninvalidate\r\n_\r\n");
    close_session(session);
}

TEST(push_urgent, invalidations_are_sent_before_replies)
{
    struct push pushes[3];
    struct list dirty;
    list_init(&dirty);
    for (uint32_t i = 0; i < 3; i++) {
        list_append(&dirty, &session_with(&pushes[i], "ab")->dirty);
        pushes[i].urgent.new_size = i;
    }
    push_urgent_sort(&dirty);
    for (uint32_t i = 3; i-- > 0;) {
        EXPECT_TRUE(dirty.next == &pushes[i].session->dirty);
        close_session(pushes[i].session);
    }
}
