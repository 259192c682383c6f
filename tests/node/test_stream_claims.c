/* XREADGROUP CLAIM, XNACK and XADD IDMP: what depends on time, on waiting readers, or on the stored form. */
#include "tests/node/stage.h"

#define EXPECT_BEGINS(text, prefix) EXPECT_BYTES(text, prefix, strlen(prefix))
#define CLAIM(consumer, idle) "XREADGROUP GROUP g " consumer " BLOCK 0 CLAIM " idle " STREAMS s >"
#define FIRST "*1 *2 s *1 *4 1-0 *2 f a :"
#define DELIVERED "XADD s 1 f a\nXGROUP CREATE s g 0\nXREADGROUP GROUP g c STREAMS s >"

TEST(stream_claims, a_reader_wakes_when_an_entry_has_become_idle_even_after_a_failure)
{
    for (uint32_t i = 0; i < COUNT_OF(failures); i++) {
        struct stage stage;
        stage_open(&stage, failures[i].node);
        (void)ask(&stage, 0, DELIVERED);
        EXPECT_TEXT(ask(&stage, 1, CLAIM("d", "5000")), "");
        failures[i].happen(&stage.trio);
        EXPECT_BEGINS(await(&stage, 1), FIRST "50");
        stage_close(&stage);
    }
}

TEST(stream_claims, a_reader_claims_what_was_delivered_while_it_waited)
{
    struct stage stage;
    stage_open(&stage, 0);
    (void)ask(&stage, 0, "XGROUP CREATE s g 0 MKSTREAM\nXREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    EXPECT_TEXT(ask(&stage, 1, CLAIM("d", "2000")), "");
    EXPECT_TEXT(ask(&stage, 2, "XADD s 1 f a"), "1-0");
    EXPECT_BEGINS(await(&stage, 1), FIRST "20");
    stage_close(&stage);
}

TEST(stream_claims, a_release_wakes_one_claiming_reader_behind_an_ordinary_one)
{
    struct stage stage;
    stage_open(&stage, 1);
    (void)ask(&stage, 0, DELIVERED);
    EXPECT_TEXT(ask(&stage, 1, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"), "");
    EXPECT_TEXT(ask(&stage, 2, CLAIM("d", "900000")), "");
    EXPECT_TEXT(ask(&stage, 3, CLAIM("e", "900000")), "");
    EXPECT_TEXT(ask(&stage, 0, "XNACK s g FAIL IDS 1 1"), ":1");
    EXPECT_BEGINS(got(&stage, 2), FIRST);
    EXPECT_TEXT(got(&stage, 1), "");
    EXPECT_TEXT(got(&stage, 3), "");
    stage_close(&stage);
}

TEST(stream_claims, a_backdated_entry_reaches_the_second_reader_after_the_first_has_left)
{
    struct stage stage;
    stage_open(&stage, 0);
    (void)ask(&stage, 0, DELIVERED);
    EXPECT_TEXT(ask(&stage, 1, "XREADGROUP GROUP g d BLOCK 500 CLAIM 900000 STREAMS s >"), "");
    EXPECT_TEXT(ask(&stage, 2, CLAIM("e", "900000")), "");
    EXPECT_TEXT(ask(&stage, 0, "XCLAIM s g c 0 1 IDLE 899000 JUSTID"), "*1 1-0");
    EXPECT_BEGINS(await(&stage, 2), FIRST "9000");
    stage_close(&stage);
}

TEST(stream_claims, a_backdated_entry_reaches_a_reader_behind_one_with_a_longer_idle_time)
{
    struct stage stage;
    stage_open(&stage, 0);
    (void)ask(&stage, 0, DELIVERED);
    EXPECT_TEXT(ask(&stage, 1, CLAIM("d", "900000")), "");
    EXPECT_TEXT(ask(&stage, 2, CLAIM("e", "60000")), "");
    EXPECT_TEXT(ask(&stage, 0, "XCLAIM s g c 0 1 IDLE 70000 JUSTID"), "*1 1-0");
    EXPECT_BEGINS(got(&stage, 2), FIRST "700");
    EXPECT_TEXT(got(&stage, 1), "");
    stage_close(&stage);
}

static uint64_t subkey_count(struct stage *stage)
{
    return keydir_count(store_keydir(core_of(stage, 2)->shard->store, space_of_elements(0)));
}

TEST(stream_claims, a_destroyed_group_leaves_no_released_entry)
{
    struct stage stage;
    stage_open(&stage, 0);
    (void)ask(&stage, 0, DELIVERED "\nXNACK s g FAIL IDS 1 1\nXGROUP DESTROY s g");
    trio_run(&stage.trio, 300);
    EXPECT_EQ(subkey_count(&stage), 2); /* The entry and the notes. */
    stage_close(&stage);
}

/* Sends @lines, and returns the number of subkeys once all work has ended. */
static uint64_t subkeys_after(struct stage *stage, int client, const char *lines)
{
    (void)ask(stage, client, lines);
    trio_run(&stage->trio, 3000);
    return subkey_count(stage);
}

static const uint32_t backlogs[] = {40, 3000}; /* The second needs jobs. */

/* Leaves @count entries pending, and trims them. Returns the number of subkeys. */
static uint64_t trim_backlog(struct stage *stage, uint32_t count)
{
    struct buf lines = {0};
    for (uint32_t i = 1; i <= count; i++) buf_printf(&lines, "XADD s %u f a\n", i);
    buf_printf(&lines, "XGROUP CREATE s g 0\nXREADGROUP GROUP g c STREAMS s >\nXTRIM s MAXLEN 0");
    buf_u8(&lines, 0);
    const uint64_t subkeys = subkeys_after(stage, 0, (const char *)lines.data);
    buf_close(&lines);
    return subkeys;
}

TEST(stream_claims, a_reader_that_blocks_builds_the_index)
{
    for (uint32_t i = 0; i < COUNT_OF(backlogs); i++) {
        struct stage stage;
        stage_open(&stage, 0);
        const uint64_t before = trim_backlog(&stage, backlogs[i]);
        EXPECT_EQ(subkeys_after(&stage, 1, CLAIM("c", "900000")), before + backlogs[i]);
        EXPECT_TEXT(ask(&stage, 2, "XADD s 9000 f a"), "9000-0");
        EXPECT_BEGINS(await(&stage, 1), "*1 *2 s *1 *4 9000-0");
        stage_close(&stage);
    }
}

TEST(stream_claims, trimmed_entries_leave_the_index_until_their_ids_can_be_added_again)
{
    for (uint32_t i = 0; i < COUNT_OF(backlogs); i++) {
        struct stage stage;
        stage_open(&stage, 0);
        const uint64_t before = trim_backlog(&stage, backlogs[i]);
        EXPECT_EQ(subkeys_after(&stage, 2, "XNACK s g FAIL IDS 1 2"), before + backlogs[i]);
        EXPECT_EQ(subkeys_after(&stage, 1, CLAIM("c", "1000")), before + 1); /* The released one. */
        EXPECT_EQ(subkeys_after(&stage, 2, "XSETID s 0"), before + backlogs[i]);
        (void)subkeys_after(&stage, 2, "XADD s 1 f a");
        EXPECT_BEGINS(await(&stage, 1), FIRST);
        stage_close(&stage);
    }
}

/* Adds @count entries and trims them. Each has its own producer, unless @producer is given. */
static void produce(struct stage *stage, const char *producer, uint32_t count)
{
    struct buf lines = {0};
    for (uint32_t i = 0; i < count; i++) {
        if (producer != NULL) buf_printf(&lines, "XADD s MAXLEN 0 IDMP %s %u * f v\n", producer, i);
        if (producer == NULL) buf_printf(&lines, "XADD s MAXLEN 0 IDMP %u i * f v\n", i);
    }
    buf_u8(&lines, 0);
    (void)ask(stage, 0, (const char *)lines.data);
    trio_run(&stage->trio, 300);
    buf_close(&lines);
}

static const char *producer_fields(struct stage *stage)
{
    const char *fields = strstr(ask(stage, 0, "XINFO STREAM s"), "pids-tracked");
    return fields != NULL ? fields : "";
}

TEST(stream_claims, records_are_bounded_expire_and_are_reclaimed)
{
    struct stage stage;
    stage_open(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "XADD s 1 f a"), "1-0");
    EXPECT_TEXT(producer_fields(&stage), "");
    EXPECT_TEXT(ask(&stage, 0, "XCFGSET s IDMP-DURATION 2 IDMP-MAXSIZE 3"), "+OK");
    produce(&stage, NULL, 40);
    produce(&stage, NULL, 40);
    EXPECT_TEXT(producer_fields(&stage),
                "pids-tracked :40 iids-tracked :40 iids-added :40 iids-duplicates :40");

    trio_run(&stage.trio, 2000);
    EXPECT_BEGINS(producer_fields(&stage), "pids-tracked :0 iids-tracked :0 ");
    produce(&stage, NULL, 1);
    produce(&stage, "busy", 40);
    EXPECT_TEXT(producer_fields(&stage),
                "pids-tracked :2 iids-tracked :4 iids-added :81 iids-duplicates :40");
    EXPECT_EQ(subkey_count(&stage), 2 + 2 * 4); /* With the settings and the counters. */
    stage_close(&stage);
}
