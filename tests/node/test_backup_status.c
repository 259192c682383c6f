/* Tests of KV.BACKUPDONE and the status that it records. The findings are tested in test_doctor.c. */
#include "node/monitoring/backup_status.h"

#include "tests/node/trio.h"

static void skip_ms(struct fixture *f, uint64_t ms)
{
    f->now_ms += ms;
    f->wall_ms += ms;
    fixture_run(f, 20);
}

static uint64_t index_of(const struct fixture *f, enum backup_kind kind)
{
    return backup_status_get(f->core, kind).index;
}

TEST(backup_status, survives_a_flush_and_counts_downtime)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_FALSE(backup_status_is_missing(f.core));
    EXPECT_TEXT(fixture_say(&f, "SET k v"), "+OK\r\n");
    EXPECT_TRUE(backup_status_is_missing(f.core));
    EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE SAVE 2"), "+OK\r\n");
    EXPECT_FALSE(backup_status_is_missing(f.core));
    EXPECT_TEXT(fixture_say(&f, "FLUSHALL"), "+OK\r\n");
    EXPECT_TEXT(fixture_say(&f, "DBSIZE"), ":0\r\n");
    fixture_stop(&f);
    f.wall_ms += 3600000;
    fixture_start(&f);
    fixture_run(&f, 2000);
    EXPECT_EQ(backup_status_age_ms(f.core) / 60000, 60);
    EXPECT_EQ(index_of(&f, BACKUP_KIND_SAVE), 2);
    EXPECT_EQ(index_of(&f, BACKUP_KIND_STREAM), BACKUP_STATUS_NONE);
    fixture_close(&f);
}

TEST(backup_status, an_archiver_causes_one_entry_a_minute)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE STREAM 1"), "+OK\r\n");
    const uint64_t last = store_last_index(f.core->shard->store);
    for (int i = 0; i < 30; i++) {
        skip_ms(&f, 5000);
        EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE STREAM 2"), "+OK\r\n");
        EXPECT_LT(backup_status_age_ms(f.core), 61000);
    }
    EXPECT_EQ(store_last_index(f.core->shard->store), last + 2);
    EXPECT_EQ(index_of(&f, BACKUP_KIND_STREAM), 2);
    fixture_close(&f);
}

TEST(backup_status, invalid_reports_are_rejected)
{
    static const char *const lines[] = {"KV.BACKUPDONE COPY 1", "KV.BACKUPDONE SAVE -1",
                                        "KV.BACKUPDONE SAVE x", "KV.BACKUPDONE STREAM 99999",
                                        "KV.BACKUPDONE CLEAR 1"};
    struct fixture f;
    fixture_open(&f);
    for (uint32_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        EXPECT_BYTES(fixture_say(&f, lines[i]), "-ERR ", 5);
    EXPECT_EQ(backup_status_age_ms(f.core), BACKUP_STATUS_NONE);
    fixture_close(&f);
}

TEST(backup_status, is_recorded_when_memory_is_full)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(fixture_say(&f, "SET key value"), "+OK\r\n");
    EXPECT_TEXT(fixture_say(&f, "CONFIG SET maxmemory 1"), "+OK\r\n");
    f.config.max_index_memory = 1;
    EXPECT_BYTES(fixture_say(&f, "SET more value"), "-OOM ", 5);
    EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE SAVE 1"), "+OK\r\n");
    EXPECT_EQ(index_of(&f, BACKUP_KIND_SAVE), 1);
    fixture_close(&f);
}

TEST(backup_status, is_recorded_when_the_disk_is_full)
{
    static char line[30000];
    struct fixture f;
    fixture_open_sized(&f, MIB);
    fixture_run(&f, 500);
    f.disk.capacity = sim_disk_used(&f.disk) + MIB / 2;
    for (int i = 0; i < 300 && !store_nospace(f.core->shard->store); i++) {
        for (size_t at = (size_t)snprintf(line, sizeof line, "SET k%d ", i); at < sizeof line - 3;
             at++)
            line[at] = (char)('a' + shard_random(f.core->shard) % 26);
        memcpy(line + sizeof line - 3, "\r\n", 3);
        (void)fixture_ask_lines(&f, line);
    }
    EXPECT_BYTES(fixture_say(&f, "SET more value"), "-NOSPACE ", 9);
    EXPECT_TEXT(fixture_say(&f, "KV.BACKUPDONE STREAM 1"), "+OK\r\n");
    EXPECT_EQ(index_of(&f, BACKUP_KIND_STREAM), 1);
    fixture_close(&f);
}

TEST(backup_status, needs_the_permissions_of_kv_backup)
{
    static const char *const cases[][2] = {{"%R~* +kv.backup", "+OK\r\n"},
                                           {"~* +@all -kv.backup", "-NOPERM"},
                                           {"~* +@read +@write", "-NOPERM"},
                                           {"~app:* +@all", "-NOPERM"}};
    struct trio trio;
    char line[128];
    trio_open(&trio);
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        (void)snprintf(line, sizeof line, "ACL SETUSER app reset on nopass %s\r\n", cases[i][0]);
        EXPECT_TEXT(trio_ask(&trio, 0, line, 200), "+OK\r\n");
        EXPECT_TEXT(trio_ask(&trio, 1, "AUTH app any\r\n", 100), "+OK\r\n");
        EXPECT_BYTES(trio_ask(&trio, 1, "KV.BACKUPDONE SAVE 1\r\n", 100), cases[i][1],
                     strlen(cases[i][1]));
    }
    trio_close(&trio);
}
