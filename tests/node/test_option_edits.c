/* An edited option replaces an older CONFIG SET at a restart, and nothing else does. */
#include "node/config/config_memory.h"
#include "node/metadata/bootstrap/sealed.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define DAY_MS 86400000u

static struct fixture fixture;
static struct config configured;

static void open_with_override(void)
{
    fixture_open(&fixture);
    configured = fixture.config;
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET maxclients 50"), "+OK\r\n");
}

/* Returns the limit in force after a restart with the configured options. */
static uint64_t restart(void)
{
    fixture_stop(&fixture);
    fixture.config = configured;
    fixture_start(&fixture);
    fixture_run(&fixture, 300);
    return fixture.config.max_connections;
}

TEST(option_edits, the_later_change_wins_even_if_the_clock_goes_back)
{
    open_with_override();
    EXPECT_EQ(restart(), 50);
    fixture.wall_ms -= DAY_MS;
    configured.max_connections = 200;
    EXPECT_EQ(restart(), 200);
    EXPECT_EQ(restart(), 200);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET maxclients 60"), "+OK\r\n");
    EXPECT_EQ(restart(), 60);
    configured.max_connections = 10000; /* The line is deleted. */
    EXPECT_EQ(restart(), 10000);
    fixture_close(&fixture);
}

TEST(option_edits, setting_an_option_to_its_default_is_an_edit)
{
    char message[CONFIG_MESSAGE_SIZE];
    open_with_override();
    EXPECT_EQ(config_set(&configured, "max-connections", "10000", message), OK);
    EXPECT_EQ(restart(), 10000);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET maxclients 60 timeout 9"), "+OK\r\n");
    EXPECT_EQ(restart(), 60);

    EXPECT_EQ(config_set(&configured, "idle-timeout", "0", message), OK);
    core_reload(fixture.core, &configured);
    EXPECT_EQ(fixture.config.idle_timeout_ms, 0);
    EXPECT_EQ(fixture.config.max_connections, 60);
    fixture_close(&fixture);
}

TEST(option_edits, a_default_that_follows_the_memory_limit_is_no_edit)
{
    open_with_override();
    config_refit_memory(&configured, 256 * MIB);
    EXPECT_TRUE(configured.max_connections < 10000);
    EXPECT_EQ(restart(), 50);
    fixture_close(&fixture);
}

TEST(option_edits, a_start_that_ends_before_it_has_a_leader_loses_no_edit)
{
    char message[512];
    int code = 0;
    open_with_override();
    configured.max_connections = 200;
    fixture_stop(&fixture);
    fixture.config = configured;
    fixture.core = core_create(&fixture.config, &fixture.disk.disk, &fixture.net, 42);
    EXPECT_EQ(core_start(fixture.core, fixture.now_ms, fixture.wall_ms, message, &code), OK);
    EXPECT_EQ(restart(), 200);
    fixture_close(&fixture);
}

TEST(option_edits, a_reload_is_recorded_once_the_disk_has_space)
{
    open_with_override();
    fixture.disk.capacity = 0;
    configured.max_connections = 200;
    core_reload(fixture.core, &configured);
    fixture_run(&fixture, 300);
    EXPECT_EQ(fixture.config.max_connections, 200);
    fixture.disk.capacity = UINT64_MAX;
    fixture_run(&fixture, 11000);
    EXPECT_TEXT(fixture_say(&fixture, "CONFIG SET maxclients 60"), "+OK\r\n");
    EXPECT_EQ(restart(), 60);
    fixture_close(&fixture);
}

TEST(option_edits, a_corrupt_file_is_rewritten)
{
    open_with_override();
    struct disk *disk = &fixture.disk.disk;
    EXPECT_EQ(disk->replace(disk->context, SEALED_OPTIONS_FILE, slice_text("corrupt")), OK);
    EXPECT_EQ(restart(), 50);
    configured.max_connections = 200;
    EXPECT_EQ(restart(), 200);
    fixture_close(&fixture);
}
