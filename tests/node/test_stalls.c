/* Tests of the line that names the cause of a stall. Disk and processor: also tests/cluster/test_logs.py. */
#include "node/monitoring/stalls.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

static char said[2048];

static void note(void *context, const struct net_line *line)
{
    const size_t size = strlen(said);
    (void)context;
    if (strcmp(line->event, "stall") != 0) return;
    (void)snprintf(said + size, sizeof said - size, "%s: %s\n", line->fields[0].text, line->text);
}

static void open_watched(struct trio *trio, int at)
{
    trio_open(trio);
    trio->members[at].net.log = note;
    said[0] = 0;
}

static void expect_one_line(const char *begin, const char *part)
{
    if (strncmp(said, begin, strlen(begin)) != 0 || strstr(said, part) == NULL)
        EXPECT_TEXT(said, begin);
    EXPECT_TRUE(strchr(said, '\n') == said + strlen(said) - 1);
}

TEST(stalls, a_cluster_that_is_well_has_none)
{
    struct trio trio;
    open_watched(&trio, 0);
    trio.members[1].net.log = note;
    for (int i = 0; i < 20; i++) (void)trio_ask(&trio, i % NODES, "INCR n\r\nGET n\r\n", 30);
    trio_run(&trio, 3000);
    EXPECT_TEXT(said, "");
    trio_close(&trio);
}

TEST(stalls, continuous_writes_are_no_stall_at_a_threshold_below_the_tick)
{
    struct trio trio;
    open_watched(&trio, 0);
    trio.members[0].config.stall_threshold_ms = 30;
    for (int i = 0; i < 300; i++) (void)trio_ask(&trio, 0, "INCR n\r\n", 1);
    trio_run(&trio, 3000);
    EXPECT_TEXT(said, "");
    trio_close(&trio);
}

TEST(stalls, a_majority_that_answers_a_write_or_a_read_late)
{
    static const char *const commands[] = {"SET k v\r\n", "GET k\r\n"};
    for (int i = 0; i < 2; i++) {
        struct trio trio;
        open_watched(&trio, 0);
        trio.members[0].config.stall_threshold_ms = 100;
        trio.members[1].is_frozen = trio.members[2].is_frozen = true;
        EXPECT_TEXT(trio_ask(&trio, 0, commands[i], 190), "");
        trio.members[1].is_frozen = trio.members[2].is_frozen = false;
        trio_run(&trio, 3000);
        expect_one_line("majority: stall: no quorum responded for ", " (late: b, c), the election");
        trio_close(&trio);
    }
}

TEST(stalls, a_leader_that_hangs_is_missed_from_its_last_word_on)
{
    struct trio trio;
    open_watched(&trio, 2);
    trio.members[2].config.stall_threshold_ms = 100;
    trio.members[0].is_frozen = true;
    for (int i = 0; i < 200 && !shard_ready(trio.members[1].core->shard); i++) trio_run(&trio, 50);
    trio_run(&trio, 1500);
    expect_one_line("no_leader: stall: no contact with a leader for ", " for a leader (park)");
    EXPECT_EQ(trio.members[2].core->stalls->counts[STALL_NO_LEADER], 1);
    trio_close(&trio);
}

static uint64_t step_ns;

static uint64_t tell_clock(void *context)
{
    static uint64_t ns;
    (void)context;
    return ns += step_ns;
}

TEST(stalls, a_slow_command_is_named_with_its_client_and_explains_its_turn)
{
    struct trio trio;
    open_watched(&trio, 0);
    (void)trio_ask(&trio, 1,
                   "CLIENT SETNAME shop\r\nCLIENT SETINFO TRACEPARENT "
                   "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\n",
                   5);
    trio.members[0].net.clock_ns = tell_clock;
    step_ns = 1250000000;
    (void)trio_ask(&trio, 1, "SORT secret\r\n", 20);
    step_ns = 1;
    core_note_busy(trio.members[0].core, 1300000);
    trio_run(&trio, 1000);
    expect_one_line("command: stall: the command sort of client 127.0.0.1:1 (shop) in trace "
                    "4bf92f3577b34da6a3ce929d0e0e4736 ran for 1.2 s, the election timeout is ",
                    "");
    trio_close(&trio);
}

TEST(stalls, the_cause_is_what_explains_the_other_signs)
{
    struct fixture f;
    struct buf page = {0};
    const char *type = NULL;
    fixture_open(&f);
    f.net.log = note;
    said[0] = 0;
    stalls_fsync(f.core, 2100);
    core_note_blocked(f.core, 2000, false);
    fixture_run(&f, 1000);
    core_note_blocked(f.core, 600, false); /* That does not. */
    core_note_blocked(f.core, 3000, true);
    fixture_run(&f, 1000);
    core_note_busy(f.core, 700000);
    fixture_run(&f, 1000);
    core_note_blocked(f.core, 499, false);
    fixture_run(&f, 1000);
    (void)fixture_say(&f, "CONFIG SET stall-threshold 0");
    core_note_blocked(f.core, 5000, false);
    fixture_run(&f, 1000);
    EXPECT_TEXT(
        said,
        "processor: stall: the process got no CPU time or was stopped for 2 s, the election "
        "timeout is 1 s\n"
        "disk: stall: the disk took 3 s for blocking calls, the election timeout is 1 s\n"
        "work: stall: one event loop iteration ran for 700 ms, the election timeout is 1 s\n");
    EXPECT_EQ(core_http(f.core, NULL, "/metrics", &page, &type), 200);
    EXPECT_EQ(core_http(f.core, NULL, "/overview", &page, &type), 200);
    buf_u8(&page, 0);
    EXPECT_TRUE(strstr((const char *)page.data, "flashkv_stalls_total{cause=\"disk\"} 1\n") !=
                NULL);
    EXPECT_TRUE(strstr((const char *)page.data, "stalled: the disk took 3 s") != NULL);
    buf_close(&page);
    fixture_close(&f);
}

static bool info_has(struct fixture *f, const char *field)
{
    return strstr(fixture_say(f, "INFO everything"), field) != NULL;
}

TEST(stalls, cpu_waits_within_one_second_set_short_of_processors_for_a_minute)
{
    struct fixture f;
    fixture_open(&f);
    core_note_blocked(f.core, STALLS_CPU_WAIT_MS, true); /* Disk waits do not count. */
    core_note_blocked(f.core, STALLS_CPU_WAIT_MS - 1, false);
    fixture_run(&f, 1100);
    core_note_blocked(f.core, STALLS_CPU_WAIT_MS - 1, false);
    EXPECT_TRUE(info_has(&f, "short_of_processors:0"));
    core_note_blocked(f.core, 1, false);
    EXPECT_TRUE(info_has(&f, "short_of_processors:1"));
    EXPECT_TRUE(info_has(&f, "entries_gathered:0") && info_has(&f, "entries_held:0"));
    f.now_ms += STALLS_STARVED_MS;
    f.wall_ms += STALLS_STARVED_MS;
    fixture_run(&f, 50);
    EXPECT_TRUE(info_has(&f, "short_of_processors:0"));
    fixture_close(&f);
}
