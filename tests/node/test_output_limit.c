/* Tests of clients that write before they read, or never read: what they get, and what they cost. */
#include "node/session/output_limit.h"

#include "tests/node/trio.h"

#define VALUE_SIZE 50000u

static uint64_t all_unread(const struct fixture *fixture)
{
    return fixture->core->sessions->output_limits.size +
           fixture->core->sessions->output_limits.messages;
}

static char said[4096];

static void note(void *context, const struct net_line *line)
{
    const size_t size = strlen(said);
    (void)context;
    (void)snprintf(said + size, sizeof said - size, "%s\n", line->text);
}

/* A client whose socket takes nothing before all that it has to say is written. */
struct writer {
    struct buf text;
    uint64_t written;
    struct buf want; /* what it is to be answered */
};

static void put_value(struct buf *out)
{
    buf_printf(out, "$%u\r\n", VALUE_SIZE);
    memset(buf_extend(out, VALUE_SIZE), 'v', VALUE_SIZE);
    buf_text(out, "\r\n");
}

/* @pairs times GET and SET of a value, behind the first SET. */
static void writer_init(struct writer *writer, uint32_t pairs)
{
    *writer = (struct writer){0};
    for (uint32_t i = 0; i <= pairs; i++) {
        if (i > 0) buf_text(&writer->text, "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n");
        buf_text(&writer->text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n");
        put_value(&writer->text);
        if (i > 0) put_value(&writer->want);
        buf_text(&writer->want, "+OK\r\n");
    }
}

static void writer_close(struct writer *writer)
{
    buf_close(&writer->text);
    buf_close(&writer->want);
}

/* Writes as much as is taken. True: that was the last of it. */
static bool write_some(struct writer *writer, struct core *core, struct fixture_client *client)
{
    const uint64_t left = writer->text.size - writer->written;
    const uint64_t size = left < 64 * KIB ? left : 64 * KIB;
    if (client->is_paused || client->is_closed) return false;
    core_client_bytes(core, client->session, writer->text.data + writer->written, size);
    writer->written += size;
    return left == size;
}

static void begin_reading(struct core *core, struct fixture_client *client)
{
    client->take_max = UINT64_MAX;
    core_client_writable(core, client->session);
}

TEST(unread, a_pipeline_may_be_written_before_it_is_read)
{
    struct fixture f;
    struct writer writer;
    fixture_open(&f);
    writer_init(&writer, 400);
    struct fixture_client *client = fixture_client(&f, 0);
    client->take_max = 0;
    for (int i = 0; i < 3000 && !write_some(&writer, f.core, client); i++) fixture_run(&f, 1);
    EXPECT_EQ(writer.written, writer.text.size);
    begin_reading(f.core, client);
    fixture_run(&f, 1000);
    EXPECT_TRUE(slice_equal(buf_slice(&client->out), buf_slice(&writer.want)));
    EXPECT_EQ(all_unread(&f), 0);
    EXPECT_EQ(f.core->sessions->output_limits.reserved, 0);
    writer_close(&writer);
    fixture_close(&f);
}

TEST(unread, so_it_is_on_a_node_that_does_not_lead)
{
    struct trio trio;
    struct writer writer;
    trio_open(&trio);
    writer_init(&writer, 400);
    struct fixture_client *client = &trio.members[1].client;
    say_bytes(&trio, 1, "", 0);
    client->take_max = 0;
    for (int i = 0; i < 5000; i++) {
        if (write_some(&writer, trio.members[1].core, client)) break;
        trio_run(&trio, 1);
    }
    EXPECT_EQ(writer.written, writer.text.size);
    begin_reading(trio.members[1].core, client);
    trio_run(&trio, 3000);
    EXPECT_TRUE(slice_equal(buf_slice(&client->out), buf_slice(&writer.want)));
    writer_close(&writer);
    trio_close(&trio);
}

TEST(unread, replies_to_a_pipeline_may_exceed_output_limit)
{
    for (int at = 0; at < 2; at++) { /* The leader, then a follower. */
        struct trio trio;
        struct writer writer;
        trio_open(&trio);
        for (int i = 0; i < 3; i++) trio.members[i].core->config->output_limit_size = 2 * MIB;
        writer_init(&writer, 400);
        struct core *core = trio.members[at].core;
        struct fixture_client *client = &trio.members[at].client;
        say_bytes(&trio, at, "", 0);
        client->take_max = 0;
        for (int i = 0; i < 5000 && !write_some(&writer, core, client); i++) trio_run(&trio, 1);
        EXPECT_EQ(writer.written, writer.text.size);
        EXPECT_TRUE(core->sessions->output_limits.size < 4 * MIB);
        begin_reading(core, client);
        trio_run(&trio, 3000);
        EXPECT_TRUE(slice_equal(buf_slice(&client->out), buf_slice(&writer.want)));
        EXPECT_EQ(core->sessions->backlog_size, 0);
        writer_close(&writer);
        trio_close(&trio);
    }
}

TEST(unread, backlog_of_a_client_that_never_reads_is_bounded)
{
    struct fixture f;
    struct writer writer;
    fixture_open(&f);
    f.config.output_limit_size = 2 * MIB;
    f.config.max_inflight_size = 4 * MIB;
    writer_init(&writer, 200);
    struct fixture_client *client = fixture_client(&f, 0);
    client->take_max = 0;
    for (int i = 0; i < 12000 && !client->is_closed; i++) {
        (void)write_some(&writer, f.core, client);
        fixture_run(&f, 1);
    }
    EXPECT_TRUE(writer.written > 4 * MIB && writer.written < 5 * MIB);
    EXPECT_EQ(f.core->stats.output_limit_closed, 1);
    EXPECT_EQ(f.core->sessions->backlog_size, 0);
    writer_close(&writer);
    fixture_close(&f);
}

/* Each command has one reply, whatever it says. */
static uint32_t count_replies(struct slice out)
{
    uint32_t count = 0;
    uint64_t size = 0;
    for (; out.size > 0; count++) {
        EXPECT_EQ(resp_skip(out, &size), RESP_OK);
        out = slice_of(out.data + size, out.size - size);
    }
    return count;
}

TEST(unread, it_is_answered_to_its_end_when_the_leader_changes)
{
    struct trio trio;
    struct writer writer;
    trio_open(&trio);
    writer_init(&writer, 400);
    struct fixture_client *client = &trio.members[2].client;
    say_bytes(&trio, 2, "", 0);
    client->take_max = 0;
    for (int i = 0; i < 12000; i++) {
        if (write_some(&writer, trio.members[2].core, client)) break;
        if (writer.written == 100 * 64 * KIB) trio_stop_first(&trio);
        trio_run(&trio, 1);
    }
    EXPECT_EQ(writer.written, writer.text.size);
    begin_reading(trio.members[2].core, client);
    trio_run(&trio, 5000);
    EXPECT_FALSE(client->is_closed);
    EXPECT_EQ(count_replies(buf_slice(&client->out)), 801);
    writer_close(&writer);
    trio_close(&trio);
}

TEST(unread, replies_that_leave_in_slices_do_not_stop_it)
{
    struct fixture f;
    struct buf text = {0};
    fixture_open(&f);
    struct fixture_client *client = fixture_client(&f, 0);
    buf_text(&text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n");
    put_value(&text);
    EXPECT_TEXT(fixture_ask(&f, 0, text.data, text.size), "+OK\r\n");
    client->out.size = 0;
    client->take_max = 0;
    text.size = 0;
    for (int i = 0; i < 30000; i++) buf_text(&text, "KV.RANGE \"\" \"\" LIMIT 1\r\n");
    struct writer writer = {.text = text};
    for (int i = 0; i < 400; i++) {
        (void)write_some(&writer, f.core, client);
        fixture_run(&f, 1);
    }
    EXPECT_TRUE(client->is_paused);
    EXPECT_TRUE(session_end(client->session) - client->session->sent > 4 * MIB);
    buf_close(&text);
    fixture_close(&f);
}

TEST(unread, who_writes_on_and_never_reads_is_closed_and_named_in_the_log)
{
    struct fixture f;
    struct writer writer;
    fixture_open(&f);
    f.config.output_limit_size = 2 * MIB;
    f.net.log = note;
    said[0] = 0;
    writer_init(&writer, 100);
    struct fixture_client *client = fixture_client(&f, 0);
    client->take_max = 0;
    for (int i = 0; i < 12000 && !client->is_closed; i++) {
        (void)write_some(&writer, f.core, client);
        EXPECT_TRUE(all_unread(&f) < 3 * MIB);
        fixture_run(&f, 1);
    }
    EXPECT_TRUE(client->is_closed);
    EXPECT_TRUE(strstr(said, "client 127.0.0.1:1 keeps sending commands and does not read") !=
                NULL);
    EXPECT_EQ(f.core->stats.output_limit_closed, 1);
    EXPECT_EQ(all_unread(&f), 0);
    writer_close(&writer);
    fixture_close(&f);
}

TEST(unread, many_that_write_first_take_turns)
{
    struct fixture f;
    struct writer writers[8];
    uint32_t done = 0;
    fixture_open(&f);
    f.config.output_limit_size = 8 * MIB;
    f.config.max_output_size = 16 * MIB;
    for (int at = 0; at < 8; at++) {
        writer_init(&writers[at], 140);
        fixture_client(&f, at)->take_max = 0;
    }
    for (int i = 0; i < 9000 && done < 8; i++) {
        for (int at = 0; at < 8; at++) {
            struct fixture_client *client = &f.clients[at];
            if (client->take_max == 0 && write_some(&writers[at], f.core, client)) {
                begin_reading(f.core, client);
                done++;
            }
        }
        fixture_run(&f, 1);
        EXPECT_TRUE(all_unread(&f) <= f.config.max_output_size);
    }
    fixture_run(&f, 1000);
    for (int at = 0; at < 8; at++) {
        const struct buf *out = &f.clients[at].out;
        EXPECT_TRUE(slice_equal(buf_slice(out), buf_slice(&writers[at].want)));
        writer_close(&writers[at]);
    }
    fixture_close(&f);
}

/* A hundred clients that fetch a large value at the same moment take as much memory as there is room for. */
TEST(unread, large_values_are_read_for_as_many_as_there_is_room_for)
{
    struct fixture f;
    struct buf text = {0};
    const uint64_t size = 3 * MIB;
    uint32_t begun = 0;
    fixture_open(&f);
    f.config.output_limit_size = 4 * MIB;
    f.config.max_output_size = 16 * MIB;
    buf_printf(&text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%llu\r\n", (unsigned long long)size);
    for (uint64_t i = 0; i < size; i += 8) buf_u64(&text, i * 0x9e3779b97f4a7c15u);
    buf_text(&text, "\r\n");
    (void)fixture_ask(&f, 7, text.data, text.size);
    fixture_run(&f, 200);
    for (int at = 0; at < 7; at++) {
        fixture_client(&f, at)->take_max = 1000;
        fixture_put(&f, at, "GET k\r\n");
    }
    /* They read, though slowly. */
    for (int i = 0; i < 300; i++) {
        for (int at = 0; at < 7; at++) core_client_writable(f.core, f.clients[at].session);
        fixture_run(&f, 1);
        EXPECT_TRUE(all_unread(&f) <= 8 * MIB);
    }
    for (int at = 0; at < 7; at++) begun += f.clients[at].out.size > 0;
    EXPECT_EQ(begun, 2);
    EXPECT_TEXT(fixture_say_as(&f, 7, "STRLEN k"), ":3145728\r\n");
    for (int at = 0; at < 7; at++) f.clients[at].take_max = UINT64_MAX;
    for (int i = 0; i < 200; i++) {
        for (int at = 0; at < 7; at++) core_client_writable(f.core, f.clients[at].session);
        fixture_run(&f, 1);
    }
    for (int at = 0; at < 7; at++)
        EXPECT_EQ(f.clients[at].out.size, size + strlen("$3145728\r\n\r\n"));
    EXPECT_EQ(f.core->sessions->output_limits.admitted, 0);
    buf_close(&text);
    fixture_close(&f);
}

/* Seven clients ask for a value of @size bytes without end, and take nothing. */
static void never_read(struct fixture *f, uint64_t size)
{
    struct buf text = {0};
    f->config.output_limit_size = 8 * MIB;
    f->config.max_output_size = 32 * MIB;
    buf_printf(&text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%llu\r\n", (unsigned long long)size);
    for (uint64_t i = 0; i < size; i += 8) buf_u64(&text, i * 0x9e3779b97f4a7c15u);
    buf_text(&text, "\r\n");
    (void)fixture_ask(f, 7, text.data, text.size);
    fixture_run(f, 200);
    text.size = 0;
    while (text.size < 300 * KIB) buf_text(&text, "GET k\r\n");
    for (int at = 0; at < 7; at++) {
        fixture_client(f, at)->take_max = 0;
        core_client_bytes(f->core, f->clients[at].session, text.data, text.size);
    }
    buf_close(&text);
    fixture_run(f, 1000);
}

TEST(unread, f33_replies_that_gather_behind_a_full_socket_are_counted)
{
    struct fixture f;
    uint64_t waiting = 0;
    fixture_open(&f);
    never_read(&f, VALUE_SIZE);
    LIST_EACH(const struct session, session, &f.core->sessions->all, all) {
        waiting += session_end(session) - session->sent;
    }
    EXPECT_EQ(all_unread(&f), waiting);
    EXPECT_TRUE(waiting <= f.config.max_output_size);
    fixture_close(&f);
}

TEST(unread, f33_who_reads_gets_a_large_value_beside_those_who_do_not)
{
    struct fixture f;
    fixture_open(&f);
    never_read(&f, MIB);
    fixture_put(&f, 7, "GET k\r\n");
    fixture_run(&f, 100);
    EXPECT_TRUE(f.clients[7].out.size > MIB);
    fixture_close(&f);
}

TEST(unread, f33_who_holds_the_room_for_large_values_goes_after_ten_seconds)
{
    struct fixture f;
    fixture_open(&f);
    never_read(&f, MIB);
    fixture_run(&f, 8000);
    EXPECT_EQ(f.core->stats.max_output_closed, 0);
    fixture_run(&f, 2000);
    EXPECT_TRUE(f.core->stats.max_output_closed > 0);
    fixture_close(&f);
}

/* ---- messages ------------------------------------------------------------------------------------------------ */

static void publish(struct fixture *f, const char *channel, uint32_t count)
{
    struct buf text = {0};
    buf_printf(&text, "*3\r\n$7\r\nPUBLISH\r\n$1\r\n%s\r\n", channel);
    put_value(&text);
    for (uint32_t i = 0; i < count; i++) (void)fixture_ask(f, 7, text.data, text.size);
    buf_close(&text);
}

static void listen_without_reading(struct fixture *f, int at, const char *line)
{
    (void)fixture_say_as(f, at, line);
    f->clients[at].take_max = 0;
    f->clients[at].out.size = 0;
}

TEST(unread, a_message_that_waits_for_many_takes_its_memory_once)
{
    struct fixture f;
    fixture_open(&f);
    for (int at = 0; at < 6; at++) listen_without_reading(&f, at, "SUBSCRIBE a");
    publish(&f, "a", 100);
    /* The first one was offered to each socket. */
    EXPECT_TRUE(all_unread(&f) < 107ull * VALUE_SIZE);
    EXPECT_TRUE(strstr(fixture_say_as(&f, 7, "CLIENT LIST"), " oll=99 omem=50") != NULL);
    for (int at = 0; at < 6; at++) begin_reading(f.core, &f.clients[at]);
    fixture_run(&f, 200);
    for (int at = 0; at < 6; at++) {
        EXPECT_EQ(f.clients[at].out.size,
                  100 * (VALUE_SIZE + strlen("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$50000\r\n\r\n")));
    }
    EXPECT_EQ(all_unread(&f), 0);
    fixture_close(&f);
}

TEST(unread, what_was_told_before_comes_before_the_end_of_a_subscription)
{
    struct fixture f;
    fixture_open(&f);
    listen_without_reading(&f, 0, "SUBSCRIBE a");
    publish(&f, "a", 3);
    fixture_put(&f, 0, "UNSUBSCRIBE a\r\n");
    fixture_run(&f, 10);
    publish(&f, "a", 1);
    begin_reading(f.core, &f.clients[0]);
    fixture_run(&f, 50);
    const char *text = fixture_got(&f, 0);
    uint32_t count = 0;
    for (const char *at = text; (at = strstr(at, "$7\r\nmessage\r\n")) != NULL; at++) count++;
    EXPECT_EQ(count, 3);
    EXPECT_TEXT(strstr(text, "*3\r\n$11\r\n"), "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:0\r\n");
    fixture_close(&f);
}

TEST(unread, beyond_the_bound_of_all_the_slowest_goes_first)
{
    struct fixture f;
    fixture_open(&f);
    f.config.output_limit_size = 4 * MIB;
    f.config.max_output_size = 8 * MIB;
    f.net.log = note;
    said[0] = 0;
    listen_without_reading(&f, 3, "SUBSCRIBE c"); /* The slowest of all, but it has little. */
    publish(&f, "c", 1);
    listen_without_reading(&f, 0, "SUBSCRIBE a");
    publish(&f, "a", 70);
    listen_without_reading(&f, 1, "SUBSCRIBE b");
    publish(&f, "b", 70);
    EXPECT_FALSE(f.clients[0].is_closed);
    listen_without_reading(&f, 2, "SUBSCRIBE d");
    publish(&f, "d", 70);
    EXPECT_TRUE(f.clients[0].is_closed);
    EXPECT_FALSE(f.clients[1].is_closed);
    EXPECT_FALSE(f.clients[2].is_closed);
    EXPECT_FALSE(f.clients[3].is_closed);
    EXPECT_EQ(f.core->stats.max_output_closed, 1);
    EXPECT_TRUE(strstr(said, "to free output buffer space (max-output)") != NULL);
    fixture_close(&f);
}

/* A feed can tell later what happened: it goes on when there is room. */
TEST(unread, feeds_wait_while_all_leave_much_and_close_nobody)
{
    struct fixture f;
    struct buf text = {0};
    fixture_open(&f);
    f.config.output_limit_size = MIB;
    f.config.max_output_size = MIB;
    for (int at = 0; at < 7; at++) listen_without_reading(&f, at, "KV.WATCH PREFIX \"\"");
    buf_text(&text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n");
    put_value(&text);
    for (int i = 0; i < 60; i++) (void)fixture_ask(&f, 7, text.data, text.size);
    EXPECT_TRUE(all_unread(&f) < MIB + 7ull * (VALUE_SIZE + 200));
    for (int at = 0; at < 7; at++) {
        EXPECT_FALSE(f.clients[at].is_closed);
        begin_reading(f.core, &f.clients[at]);
    }
    fixture_run(&f, 1000);
    for (int at = 0; at < 7; at++) EXPECT_TRUE(f.clients[at].out.size > 60ull * VALUE_SIZE);
    buf_close(&text);
    fixture_close(&f);
}
