/* Tests of SAVE, BGSAVE and SYNC against a host that the test plays. */
#include "node/runtime/saves.h"

#include "node/monitoring/save_status.h"
#include "node/server/commands/cmd_sync.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

static void send_line(struct fixture *f, const char *line)
{
    f->clients[0].out.size = 0;
    fixture_put(f, 0, line);
    fixture_run(f, 20);
}

static bool has_output(const struct fixture *f, const char *text)
{
    return slice_equal(buf_slice(&f->clients[0].out), slice_text(text));
}

static void end_save(struct fixture *f, struct saves *saves, const char *error)
{
    saves->ended_number = ++saves->begun_count;
    saves->requested = SAVES_NONE;
    (void)snprintf(saves->error, sizeof saves->error, "%s", error);
    fixture_run(f, 20);
}

TEST(saves, save_waits_for_a_save_that_begins_after_it)
{
    struct fixture f;
    struct saves saves = {.running = SAVES_AUTOMATIC, .begun_count = 1};
    fixture_open(&f);
    f.net.saves = &saves;
    f.config.idle_timeout_ms = 1000;
    send_line(&f, "SET a 1\r\nSAVE\r\nPING\r\n");
    EXPECT_EQ(saves.requested, SAVES_FOREGROUND);
    saves.ended_number = 1;
    fixture_run(&f, 5000); /* A client that waits is not idle. */
    EXPECT_TRUE(has_output(&f, "+OK\r\n"));
    end_save(&f, &saves, "");
    EXPECT_TRUE(has_output(&f, "+OK\r\n+OK\r\n+PONG\r\n"));

    send_line(&f, "SAVE\r\n");
    end_save(&f, &saves, "no space");
    EXPECT_TRUE(has_output(&f, "-ERR no space\r\n"));
    EXPECT_TRUE(save_status_get(f.core).has_failed);
    fixture_close(&f);
}

TEST(saves, bgsave_is_in_progress_from_its_reply_on)
{
    struct fixture f;
    struct saves saves = {.saved_s = 7};
    fixture_open(&f);
    f.net.saves = &saves;
    EXPECT_TEXT(fixture_say(&f, "SET a 0"), "+OK\r\n");
    saves.saved_effect_count = save_status_get(f.core).change_count;
    EXPECT_TEXT(fixture_say(&f, "MSET a 1 b 2"), "+OK\r\n");
    EXPECT_EQ(save_status_get(f.core).change_count, 2);
    EXPECT_TEXT(fixture_say(&f, "BGSAVE"), "+Background saving started\r\n");
    EXPECT_TRUE(save_status_get(f.core).is_in_progress);
    EXPECT_TEXT(fixture_say(&f, "BGSAVE SCHEDULE"), "-ERR Background save already in progress\r\n");
    EXPECT_TEXT(fixture_say(&f, "LASTSAVE"), ":7\r\n");
    fixture_close(&f);
}

TEST(saves, the_last_save_of_a_cluster_is_its_last_backup)
{
    struct fixture f;
    fixture_open(&f);
    const uint64_t started_s = save_status_get(f.core).saved_s;
    fixture_run(&f, 3000);
    EXPECT_TEXT(fixture_say(&f, "SAVE"), "+OK\r\n");
    EXPECT_EQ(save_status_get(f.core).saved_s, started_s);
    EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE SAVE 1"), "+OK\r\n");
    const uint64_t saved_s = save_status_get(f.core).saved_s;
    EXPECT_LE(started_s + 2, saved_s);
    fixture_run(&f, 3000);
    EXPECT_EQ(save_status_get(f.core).saved_s, saved_s);
    fixture_close(&f);
}

/* ---- SYNC ----------------------------------------------------------------------------------------------- */

static uint64_t chunks_left;
static enum err last_result;

static enum err read_export(void *context, uint64_t id, uint8_t options, uint64_t *ticket,
                            struct slice *bytes, char *message)
{
    static const uint8_t chunk[64 * KIB];
    (void)context;
    (void)id;
    (void)options;
    *ticket = 1;
    if (chunks_left == 0) return err_say(last_result, message, "it broke");
    chunks_left--;
    *bytes = slice_of(chunk, sizeof chunk);
    return ERR_MORE;
}

static void begin_sync(struct fixture *f, uint64_t count, enum err result)
{
    chunks_left = count;
    last_result = result;
    f->net.export_read = read_export;
    send_line(f, "SYNC\r\n");
}

TEST(saves, sync_reads_only_what_its_client_takes)
{
    struct fixture f;
    fixture_open(&f);
    struct fixture_client *client = &f.clients[0];
    EXPECT_TEXT(fixture_say(&f, "REPLCONF capa eof"), "+OK\r\n");
    client->take_max = 0;
    begin_sync(&f, 100, OK);
    EXPECT_LT(90, chunks_left);
    EXPECT_TRUE(cmd_sync_confirm(f.core, client->session->id, 1));

    client->take_max = UINT64_MAX;
    core_client_writable(f.core, client->session);
    fixture_run(&f, 1000);
    EXPECT_TRUE(client->is_closed);
    EXPECT_EQ(client->out.size, strlen("$EOF:\r\n") + 2 * 40 + 100 * 64 * KIB);
    EXPECT_BYTES(client->out.data + 5, client->out.data + client->out.size - 40, 40);
    fixture_close(&f);
}

TEST(saves, a_failed_sync_has_an_error_or_lacks_its_end)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(fixture_say(&f, "REPLCONF capa eof"), "+OK\r\n");
    begin_sync(&f, 0, ERR_IO);
    EXPECT_TRUE(has_output(&f, "-ERR cannot make the RDB file: it broke\r\n"));
    begin_sync(&f, 1, ERR_IO);
    EXPECT_TRUE(f.clients[0].is_closed);
    EXPECT_EQ(f.clients[0].out.size, strlen("$EOF:\r\n") + 40 + 64 * KIB);
    fixture_close(&f);
}
