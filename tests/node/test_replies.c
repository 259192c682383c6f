/* The reply queue: the order of replies and messages, their conditions, and their share of the output limits. */
#include "node/pubsub/push.h"
#include "storage/base/prng.h"
#include "tests/node/comers.h"

#define DROP_ALL ">2\r\n$10\r\ninvalidate\r\n_\r\n"

static struct fixture fixture;
static struct session *client;

static void open_client(void)
{
    fixture_open(&fixture);
    client = fixture_client(&fixture, 0)->session;
}

static void close_client(void)
{
    EXPECT_EQ(client->replies.mode, REPLIES_DIRECT);
    EXPECT_EQ(output_limit_all(fixture.core), 0);
    list_remove(&client->waiting);
    fixture_close(&fixture);
}

static void add_reply(const char *text, uint64_t batch)
{
    buf_text(&client->out, text);
    session_add_wait(client, (struct session_wait){.batch = batch, .wrote = batch != 0});
}

static void add_part(const char *text, bool is_last, bool is_held)
{
    buf_text(&client->out, text);
    replies_add_part(fixture.core, client, is_last, is_held);
}

static void add_message(const char *bytes, bool is_urgent)
{
    struct push_text *text = push_make(fixture.core, slice_text(bytes));
    text->is_invalidation = text->is_urgent = is_urgent;
    push_send(fixture.core, push_of(client), text);
    replies_unref(fixture.core, text);
}

/* Returns what the client gets once @batch is applied. */
static const char *sent_at(uint64_t batch)
{
    (void)session_release(client, batch, 0);
    sessions_mark_dirty(fixture.core, client);
    core_flush_clients(fixture.core);
    if (!client->replies.is_open) session_check(client);
    return fixture_got(&fixture, 0);
}

static void set_socket(uint64_t take_max)
{
    fixture.clients[0].take_max = take_max;
    core_client_writable(fixture.core, client);
}

TEST(replies, an_urgent_copy_follows_each_released_reply_once)
{
    open_client();
    add_reply("a", 0);
    add_reply("b", 1);
    add_message("X", true);
    add_reply("c", 2);
    EXPECT_TEXT(sent_at(0), "aX");
    EXPECT_TEXT(sent_at(0), "");
    add_message("m", false);
    add_message("Y", true);
    EXPECT_TEXT(sent_at(0), "Y");
    EXPECT_TEXT(sent_at(1), "bXY");
    EXPECT_TEXT(sent_at(2), "cmY");
    close_client();
}

TEST(replies, no_copy_interrupts_a_reply_or_precedes_hello)
{
    open_client();
    add_part("a", false, false);
    add_message("W", true);
    EXPECT_TEXT(sent_at(0), "a");
    add_part("b", true, false);
    add_reply("hello", 1);
    client->client.protocol_position = session_end(client);
    add_reply("c", 2);
    add_message("X", true);
    EXPECT_TEXT(sent_at(0), "bW");
    EXPECT_TEXT(sent_at(1), "helloX");
    EXPECT_TEXT(sent_at(2), "cX");
    close_client();
}

TEST(replies, too_many_copies_become_an_invalidation_of_all_keys)
{
    static char large[100 * KIB];
    memset(large, 'X', sizeof large - 1);
    open_client();
    add_reply("a", 1);
    for (int i = 0; i < 3; i++) add_message(large, true);
    EXPECT_TEXT(sent_at(0), DROP_ALL);
    for (int i = 0; i < 20000; i++) add_message("X", true);
    EXPECT_TEXT(sent_at(0), DROP_ALL);
    for (int i = 0; i < 20000; i++) add_message("*", true);
    EXPECT_TEXT(sent_at(0), "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n");
    replies_drop_messages(fixture.core, client);
    EXPECT_TEXT(sent_at(1), "a");
    close_client();
}

TEST(replies, an_invalidation_overtakes_a_backlog_of_messages)
{
    static char large[200 * KIB];
    memset(large, 'm', sizeof large - 1);
    open_client();
    set_socket(0);
    add_reply("a", 0);
    EXPECT_TEXT(sent_at(0), "");
    add_message(large, false);
    add_message("n", false);
    add_message("X", true);

    set_socket(UINT64_MAX);
    EXPECT_TEXT(sent_at(0) + sizeof large, "X");
    EXPECT_TEXT(sent_at(0), "nX");
    close_client();
}

TEST(replies, an_incomplete_reply_is_held_or_follows_an_invalidation_of_all_keys)
{
    open_client();
    add_part("a", false, true);
    add_message("X", true);
    EXPECT_TEXT(sent_at(0), "X");
    EXPECT_EQ(replies_oldest_condition(client, 0, 0), REPLY_INCOMPLETE);
    add_part("b", true, true);
    EXPECT_TEXT(sent_at(0), "abX");

    static char large[MIB];
    memset(large, 'd', sizeof large - 1);
    fixture.config.output_limit_size = 2 * MIB;
    add_reply("c", 1);
    add_part(large, false, true);
    EXPECT_TEXT(sent_at(1), "c");
    EXPECT_TEXT(sent_at(1), "");
    EXPECT_LT(MIB, client->unread.room);
    EXPECT_LT(MIB, output_limit_all(fixture.core));
    add_part(large, false, true);
    add_part("ef", false, true);
    EXPECT_EQ(strncmp(sent_at(1), DROP_ALL "d", sizeof DROP_ALL), 0);
    EXPECT_EQ(fixture.core->sessions->output_limits.reserved, 0);
    add_message("Y", true);
    add_part("g", true, true);
    EXPECT_TEXT(sent_at(1), "gY");
    close_client();
}

TEST(replies, an_incomplete_reply_is_not_held_if_others_need_the_space)
{
    static char large[MIB];
    memset(large, 'a', sizeof large - 1);
    open_client();
    struct output_limits *limits = &fixture.core->sessions->output_limits;
    uint64_t *const fields[] = {&limits->messages, &limits->reserved, &limits->wanted_ms};
    for (uint32_t i = 0; i < 3; i++) {
        *fields[i] = i < 2 ? output_limit_max(fixture.core) / 2 : fixture.core->now_ms;
        add_part(large, false, true);
        EXPECT_EQ(strncmp(sent_at(0), DROP_ALL "a", sizeof DROP_ALL), 0);
        *fields[i] = 0;
        add_part("b", true, true);
        EXPECT_TEXT(sent_at(0), "b");
    }
    close_client();
}

TEST(replies, a_closing_session_does_not_wait_for_the_rest_of_a_reply)
{
    open_client();
    add_reply("a", 0);
    add_part("b", false, true);
    add_message("X", true);
    client->closing = true;
    core_flush_clients(fixture.core);
    EXPECT_EQ(fixture.core->sessions->count, 0);
    EXPECT_TRUE(slice_equal(buf_slice(&fixture.clients[0].out), slice_text("a")));
    EXPECT_EQ(output_limit_all(fixture.core), 0);
    fixture_close(&fixture);
}

TEST(replies, the_oldest_reply_names_each_of_its_conditions_in_turn)
{
    open_client();
    EXPECT_EQ(replies_oldest_condition(client, 0, 0), REPLY_READY);
    buf_text(&client->out, "a");
    session_add_wait(client, (struct session_wait){.batch = 1, .read = 1, .change = 1});
    (void)replies_hold_last(fixture.core, client, REPLY_INVALIDATION);
    struct session_wait *entry = replies_hold_last(fixture.core, client, REPLY_FENCE);
    EXPECT_EQ(replies_oldest_condition(client, 0, 0), REPLY_COMMIT);
    EXPECT_EQ(replies_oldest_condition(client, 1, 0), REPLY_READ_INDEX);
    EXPECT_EQ(replies_oldest_condition(client, 1, 1), REPLY_PEERS);
    entry->read = REPLY_ROLL_FORWARD_ROUND;
    EXPECT_EQ(replies_oldest_condition(client, 1, 1), REPLY_ROLL_FORWARD);

    entry->read = entry->change = 0;
    for (enum reply_condition hold = REPLY_INVALIDATION; hold <= REPLY_FENCE; hold++) {
        EXPECT_TEXT(sent_at(1), "");
        EXPECT_EQ(replies_oldest_condition(client, 1, 1), hold);
        EXPECT_LT(0, output_limit_all(fixture.core));
        replies_clear_hold(client, entry, hold);
    }
    EXPECT_TEXT(sent_at(1), "a");
    close_client();
}

TEST(replies, lost_leadership_spares_decided_and_muted_replies_and_messages)
{
    open_client();
    add_reply("a", 1);
    (void)replies_hold_last(fixture.core, client, REPLY_INVALIDATION);
    EXPECT_TEXT(sent_at(1), "");
    add_reply("m", 2);
    (void)replies_hold_last(fixture.core, client, REPLY_INVALIDATION);
    session_drop_replies(client, session_end(client) - 1, 0);
    add_reply("b", 2);
    add_message("X", true);
    EXPECT_EQ(session_fail_waits(client, 1, 0, 3).uncertain_count, 1);

    replies_clear_hold(client, replies_at(client, 0), REPLY_INVALIDATION);
    EXPECT_TEXT(sent_at(1), "aX");
    replies_clear_hold(client, replies_at(client, 0), REPLY_INVALIDATION);
    EXPECT_TEXT(sent_at(1),
                "-UNCERTAIN leadership was lost, the write may or may not have happened\r\nX");
    close_client();
}

TEST(replies, a_queued_message_costs_each_subscriber_about_one_pointer)
{
    open_client();
    set_socket(0);
    add_reply("a", 0);
    EXPECT_TEXT(sent_at(0), "");
    for (int i = 0; i < 1000; i++) add_message("m", false);
    add_reply("b", 0);
    EXPECT_TEXT(sent_at(0), "");
    EXPECT_EQ(replies_oldest_condition(client, 0, 0), REPLY_OUTPUT_SPACE);
    EXPECT_TRUE(client->unread.counted > 8000 && client->unread.counted < 8300);
    EXPECT_TRUE(list_empty(&fixture.core->sessions->holding));

    set_socket(UINT64_MAX);
    EXPECT_TEXT(sent_at(0) + 1000, "mb");
    close_client();
}

TEST(replies, messages_for_a_reset_connection_are_no_progress_and_delay_no_reply)
{
    open_client();
    void *connection = client->connection;
    departure_detach(client);
    client->active_ms = 0;
    add_message("X", true);
    EXPECT_TEXT(sent_at(0), "");
    EXPECT_EQ(client->active_ms, 0);

    add_message("m", false);
    add_reply("a", 0);
    EXPECT_TEXT(sent_at(0), "");
    EXPECT_EQ(client->sent, session_end(client));
    client->connection = connection;
    client->departure.is_reset = false;
    close_client();
}

static void clear_fences(struct prng *prng, uint64_t odds)
{
    for (uint32_t i = 0; i < session_entry_count(client); i++) {
        if (prng_below(prng, odds) == 0)
            replies_clear_hold(client, replies_at(client, i), REPLY_FENCE);
    }
}

TEST(replies, output_keeps_its_order_under_random_holds_and_a_slow_socket)
{
    struct prng prng = prng_seed(1);
    struct buf expected = {0};
    struct buf received = {0};
    open_client();
    for (uint64_t step = 100; step < 20000; step++) {
        char text[24];
        (void)snprintf(text, sizeof text, "%llu,", (unsigned long long)step);
        buf_text(&expected, text);
        const uint64_t kind = prng_below(&prng, 6);
        if (kind >= 3) add_message(text, false);
        if (kind < 3) add_reply(text, kind == 0 ? 0 : step);
        if (kind == 2) (void)replies_hold_last(fixture.core, client, REPLY_FENCE);
        if (prng_below(&prng, 20) == 0) set_socket(prng_below(&prng, 400));
        if (prng_below(&prng, 10) == 0) clear_fences(&prng, 2);
        if (prng_below(&prng, 3) == 0) buf_text(&received, sent_at(step - prng_below(&prng, 20)));
    }

    clear_fences(&prng, 1);
    set_socket(UINT64_MAX);
    buf_text(&received, sent_at(UINT64_MAX));
    EXPECT_TRUE(slice_equal(buf_slice(&received), buf_slice(&expected)));
    buf_close(&expected);
    buf_close(&received);
    close_client();
}

TEST(replies, invalidations_are_sent_before_replies)
{
    struct session *sessions[3];
    struct list dirty;
    list_init(&dirty);
    for (uint32_t i = 0; i < 3; i++) {
        client = sessions[i] = session_create(SESSION_CLIENT, 1, NULL, 0);
        add_reply("ab", 0);
        client->replies.invalidation_size = i;
        list_append(&dirty, &client->dirty);
    }
    replies_sort(&dirty);
    for (uint32_t i = 3; i-- > 0;) {
        EXPECT_TRUE(dirty.next == &sessions[i]->dirty);
        session_free(sessions[i]);
    }
}

/* ---- three nodes ----------------------------------------------------------------------------- */

TEST(replies, replies_that_await_a_quorum_count_and_pause_their_client_at_max_output)
{
    struct trio trio;
    trio_open(&trio);
    struct core *core = core_at(&trio, 0);
    (void)trio_ask(&trio, 0, "SETRANGE a 20000 x\r\n", 50);
    const struct session *session = trio.members[0].client.session;
    trio.members[1].is_frozen = trio.members[2].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "SET b 1\r\n", 110), "");
    EXPECT_EQ(output_limit_all(core), strlen("+OK\r\n"));

    core->sessions->output_limits.messages += UINT32_MAX; /* As if for other clients. */
    for (int i = 0; i < 2; i++) EXPECT_TEXT(trio_ask(&trio, 0, "GET a\r\n", 2), "");
    EXPECT_EQ(session->wait_count, 2);
    for (int at = 1; at < NODES; at++) thaw(&trio, at);
    trio_run(&trio, 50);
    EXPECT_LT(40000, trio.members[0].client.out.size);
    core->sessions->output_limits.messages -= UINT32_MAX;
    EXPECT_EQ(output_limit_all(core), 0);
    trio_close(&trio);
}

TEST(replies, an_acl_change_that_a_follower_cannot_confirm_becomes_uncertain)
{
    struct trio trio;
    trio_open(&trio);
    say(&trio, 1, "ACL SETUSER u\r\n");
    const struct session *session = trio.members[1].client.session;
    for (int i = 0; i < 100 && session->replies.held_count == 0; i++) trio_run(&trio, 1);
    EXPECT_EQ(replies_oldest_condition(session, 0, 0), REPLY_APPLY);

    trio.members[0].is_frozen = trio.members[2].is_frozen = true;
    const char *reply = trio_ask(&trio, 1, "PING\r\n", 10000);
    EXPECT_TRUE(strstr(reply, "-UNCERTAIN the change is committed") == reply);
    EXPECT_TEXT(strchr(reply, '\n') + 1, "+PONG\r\n");
    thaw(&trio, 0);
    thaw(&trio, 2);
    trio_close(&trio);
}
