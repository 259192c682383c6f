/* Tests of what a node says of the commands that it carried out, with clocks that the test sets. */
#include "node/server/core_inner.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define MS 1000000ull

/* What the next commands take: each question for the time lets so much pass. */
static uint64_t clock_ns, busy_ns, step_ns;

static uint64_t tell_clock(void *context)
{
    (void)context;
    clock_ns += step_ns;
    return clock_ns;
}

static uint64_t tell_busy(void *context)
{
    (void)context;
    return busy_ns;
}

static void open_timed(struct fixture *fixture)
{
    clock_ns = MS;
    busy_ns = 0;
    step_ns = 1000;
    fixture_open(fixture);
    fixture->net.clock_ns = tell_clock;
    fixture->net.busy_ns = tell_busy;
    (void)fixture_say(fixture, "CONFIG RESETSTAT");
}

/* One command that takes @us of its own. */
static const char *say_slow(struct fixture *fixture, int at, const char *line, uint64_t us)
{
    step_ns = us * 1000;
    busy_ns += us * 1000;
    const char *answer = fixture_say_as(fixture, at, line);
    step_ns = 1000;
    return answer;
}

static bool info_has(struct fixture *fixture, const char *section, const char *line)
{
    char text[160];
    (void)snprintf(text, sizeof text, "INFO %s", section);
    const char *answer = fixture_say_as(fixture, 7, text);
    (void)snprintf(text, sizeof text, "\r\n%s\r\n", line);
    if (strstr(answer, text) != NULL) return true;
    fprintf(stderr, "%s is not in %s", line, answer);
    return false;
}

#define SAYS(line, reply) EXPECT_TEXT(fixture_say(&fixture, line), reply)

/* ---- SLOWLOG ----------------------------------------------------------------------------------------------- */

TEST(slowlog, tells_the_commands_whose_own_work_took_long_the_newest_first)
{
    struct fixture fixture;
    open_timed(&fixture);
    SAYS("CLIENT SETNAME me", "+OK\r\n");
    (void)say_slow(&fixture, 0, "SET a 1", 9999);
    (void)say_slow(&fixture, 0, "SET b 2", 10000);
    (void)say_slow(&fixture, 0, "KEYS *", 20000);
    SAYS("SLOWLOG LEN", ":2\r\n");
    SAYS("SLOWLOG GET 1",
         "*1\r\n*6\r\n:1\r\n:1700000000\r\n:20000\r\n*2\r\n$4\r\nKEYS\r\n$1\r\n*\r\n"
         "$11\r\n127.0.0.1:1\r\n$2\r\nme\r\n");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "SLOWLOG GET -1"), "$3\r\nSET\r\n$1\r\nb\r\n") !=
                NULL);
    SAYS("SLOWLOG GET -2", "-ERR count should be greater than or equal to -1\r\n");
    SAYS("SLOWLOG GET x", "-ERR count should be greater than or equal to -1\r\n");
    SAYS("SLOWLOG RESET", "+OK\r\n");
    SAYS("SLOWLOG GET", "*0\r\n");
    fixture_close(&fixture);
}

TEST(slowlog, a_command_that_only_waited_for_a_processor_is_not_slow)
{
    struct fixture fixture;
    open_timed(&fixture);
    step_ns = 50 * MS; /* while the thread itself was busy for a millisecond */
    busy_ns += MS;
    (void)fixture_say(&fixture, "KEYS *");
    step_ns = 1000;
    SAYS("SLOWLOG LEN", ":0\r\n");
    fixture_close(&fixture);
}

TEST(slowlog, options_say_what_is_slow_and_how_much_is_kept)
{
    struct fixture fixture;
    open_timed(&fixture);
    SAYS("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3", "+OK\r\n");
    for (int i = 0; i < 300; i++) SAYS("SET a 1", "+OK\r\n");
    SAYS("SLOWLOG LEN", ":3\r\n");
    SAYS("CONFIG SET slowlog-max-len 1", "+OK\r\n");
    SAYS("SLOWLOG LEN", ":1\r\n");
    SAYS("CONFIG SET slowlog-log-slower-than 10ms", "+OK\r\n");
    EXPECT_EQ(fixture.config.slowlog_us, 10000);
    SAYS("CONFIG SET slowlog-log-slower-than -1", "+OK\r\n");
    SAYS("SLOWLOG RESET", "+OK\r\n");
    (void)say_slow(&fixture, 0, "KEYS *", 5000000);
    SAYS("SLOWLOG LEN", ":0\r\n");
    SAYS("CONFIG GET slowlog-log-slower-than",
         "*2\r\n$23\r\nslowlog-log-slower-than\r\n$2\r\n-1\r\n");
    fixture_close(&fixture);
}

TEST(slowlog, arguments_are_cut_as_in_redis_but_never_within_a_character)
{
    struct fixture fixture;
    struct slice args[40] = {slice_text("exists")};
    char text[201] = "a";
    char long_text[200];
    open_timed(&fixture);
    SAYS("CONFIG SET slowlog-log-slower-than 0", "+OK\r\n");
    memset(long_text, 'x', sizeof long_text);
    for (int i = 0; i < 100; i++) memcpy(text + 1 + 2 * i, "\xc3\xbc", 2);
    args[1] = slice_of(long_text, sizeof long_text);
    args[2] = slice_of(text, 200); /* byte 128 is in the middle of one */
    for (uint32_t i = 3; i < 40; i++) args[i] = slice_text("a");
    EXPECT_TEXT(fixture_ask_args(&fixture, 0, 40, args), ":0\r\n");
    const char *entry = fixture_say(&fixture, "SLOWLOG GET 1");
    EXPECT_TRUE(strstr(entry, "x... (72 more bytes)\r\n") != NULL);
    EXPECT_TRUE(strstr(entry, "\xc3\xbc... (73 more bytes)\r\n") != NULL);
    EXPECT_TRUE(strstr(entry, "\r\n*32\r\n") != NULL);
    EXPECT_TRUE(strstr(entry, "... (9 more arguments)\r\n") != NULL);
    fixture_close(&fixture);
}

TEST(slowlog, passwords_are_not_kept)
{
    struct fixture fixture;
    open_timed(&fixture);
    SAYS("CONFIG SET slowlog-log-slower-than 0", "+OK\r\n");
    (void)fixture_say(&fixture, "AUTH default secret");
    (void)fixture_say(&fixture, "HELLO 2 AUTH default secret SETNAME me");
    const char *all = fixture_say(&fixture, "SLOWLOG GET -1");
    EXPECT_TRUE(strstr(all, "secret") == NULL);
    EXPECT_TRUE(strstr(all, "(redacted)") != NULL);
    EXPECT_TRUE(strstr(all, "SETNAME\r\n$2\r\nme\r\n") != NULL);
    fixture_close(&fixture);
}

TEST(slowlog, a_transaction_is_told_with_the_names_of_its_commands)
{
    struct fixture fixture;
    open_timed(&fixture);
    (void)fixture_say(&fixture, "MULTI");
    (void)fixture_say(&fixture, "SET a 1");
    (void)fixture_say(&fixture, "OBJECT ENCODING a");
    (void)say_slow(&fixture, 0, "EXEC", 30000);
    EXPECT_TRUE(strstr(fixture_say(&fixture, "SLOWLOG GET"),
                       "*3\r\n$4\r\nEXEC\r\n$3\r\nset\r\n$15\r\nobject|encoding\r\n") != NULL);
    fixture_close(&fixture);
}

/* ---- INFO --------------------------------------------------------------------------------------------------- */

TEST(commandstats, count_what_was_carried_out_what_failed_and_what_was_refused)
{
    struct fixture fixture;
    open_timed(&fixture);
    for (int i = 0; i < 1000; i++) SAYS("SET a x", "+OK\r\n");
    (void)fixture_say(&fixture, "INCR a");
    (void)fixture_say(&fixture, "INCR a b");
    (void)fixture_say(&fixture, "NOSUCH");
    (void)fixture_say(&fixture, "CONFIG GET park");
    (void)fixture_say(&fixture, "MULTI");
    (void)fixture_say(&fixture, "GET a");
    (void)fixture_say(&fixture, "INCR a");
    (void)fixture_say(&fixture, "EXEC");
    /* Each takes a microsecond here: those that are not timed count like those that are. */
    EXPECT_TRUE(info_has(&fixture, "commandstats",
                         "cmdstat_set:calls=1000,usec=1000,usec_per_call=1.00,rejected_calls=0,"
                         "failed_calls=0"));
    EXPECT_TRUE(info_has(&fixture, "commandstats",
                         "cmdstat_incr:calls=2,usec=1,usec_per_call=0.50,rejected_calls=1,"
                         "failed_calls=2"));
    EXPECT_TRUE(info_has(&fixture, "commandstats",
                         "cmdstat_config|get:calls=1,usec=1,usec_per_call=1.00,rejected_calls=0,"
                         "failed_calls=0"));
    EXPECT_TRUE(strstr(fixture_say(&fixture, "INFO commandstats"), "cmdstat_exec:calls=1,") !=
                NULL);
    EXPECT_TRUE(info_has(&fixture, "errorstats", "errorstat_ERR:count=4"));
    EXPECT_TRUE(info_has(&fixture, "stats", "total_error_replies:4"));
    EXPECT_TRUE(info_has(&fixture, "latencystats",
                         "latency_percentiles_usec_set:p50=1.024,p99=1.024,p99.9=1.024"));
    SAYS("CONFIG RESETSTAT", "+OK\r\n");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "INFO commandstats"), "cmdstat_set") == NULL);
    EXPECT_TRUE(info_has(&fixture, "stats", "total_error_replies:0"));
    fixture_close(&fixture);
}

TEST(commandstats, hits_and_misses_are_of_reads)
{
    struct fixture fixture;
    open_timed(&fixture);
    (void)fixture_say(&fixture, "MSET a 1 b 2");
    (void)fixture_say(&fixture, "SET a 1");
    (void)fixture_say(&fixture, "INCR a");
    EXPECT_TRUE(info_has(&fixture, "stats", "keyspace_hits:0"));
    (void)fixture_say(&fixture, "MGET a b c");
    (void)fixture_say(&fixture, "GETDEL b");
    (void)fixture_say(&fixture, "GETDEL b");
    EXPECT_TRUE(info_has(&fixture, "stats", "keyspace_hits:3"));
    EXPECT_TRUE(info_has(&fixture, "stats", "keyspace_misses:2"));
    fixture_close(&fixture);
}

/* ---- LATENCY --------------------------------------------------------------------------------------------------- */

TEST(latency, histogram_tells_how_many_took_at_most_how_long)
{
    struct fixture fixture;
    open_timed(&fixture);
    (void)say_slow(&fixture, 0, "INFO server", 3);
    (void)say_slow(&fixture, 0, "INFO server", 3);
    (void)say_slow(&fixture, 0, "INFO server", 900);
    SAYS(
        "LATENCY HISTOGRAM info nosuch",
        "*2\r\n$4\r\ninfo\r\n*4\r\n$5\r\ncalls\r\n:3\r\n$14\r\nhistogram_usec\r\n*4\r\n:4\r\n:2\r\n"
        ":1048\r\n:3\r\n");
    (void)fixture_say(&fixture, "CONFIG GET park");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "LATENCY HISTOGRAM config"), "config|get") != NULL);
    fixture_close(&fixture);
}

TEST(latency, events_that_took_the_threshold_or_longer_are_told)
{
    struct fixture fixture;
    open_timed(&fixture);
    SAYS("LATENCY LATEST", "*0\r\n");
    core_note_busy(fixture.core, 99999);
    SAYS("LATENCY LATEST", "*0\r\n");
    core_note_busy(fixture.core, 150000);
    core_note_busy(fixture.core, 120000); /* in the same second */
    core_note_blocked(fixture.core, 700, false);
    (void)say_slow(&fixture, 0, "KEYS *", 200000);
    SAYS("LATENCY LATEST", "*3\r\n*4\r\n$7\r\nblocked\r\n:1700000000\r\n:700\r\n:700\r\n"
                           "*4\r\n$7\r\ncommand\r\n:1700000000\r\n:200\r\n:200\r\n"
                           "*4\r\n$4\r\nturn\r\n:1700000000\r\n:150\r\n:150\r\n");
    SAYS("LATENCY HISTORY turn", "*1\r\n*2\r\n:1700000000\r\n:150\r\n");
    SAYS("LATENCY HISTORY nosuch", "*0\r\n");
    SAYS("LATENCY GRAPH nosuch", "-ERR No samples available for event 'nosuch'\r\n");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "LATENCY GRAPH turn"),
                       "turn - high 150 ms, low 150 ms (all time high 150 ms)\n") != NULL);
    EXPECT_TRUE(strstr(fixture_say(&fixture, "LATENCY DOCTOR"),
                       "blocked: 1 times, 700 ms on average, 700 ms at most") != NULL);
    SAYS("LATENCY RESET turn nosuch", ":1\r\n");
    SAYS("LATENCY RESET", ":2\r\n");
    SAYS("CONFIG SET latency-monitor-threshold 0", "+OK\r\n");
    core_note_busy(fixture.core, 9000000);
    SAYS("LATENCY LATEST", "*0\r\n");
    fixture_close(&fixture);
}

TEST(latency, the_last_samples_are_kept_and_the_longest_of_all)
{
    struct fixture fixture;
    open_timed(&fixture);
    for (uint64_t i = 0; i < 200; i++) {
        fixture.core->wall_ms += 1000;
        latency_monitor_add(fixture.core, SPIKE_DISK_SYNC, 1000 - i);
    }
    const struct latency_series *series = &fixture.core->latency_monitor->series[SPIKE_DISK_SYNC];
    EXPECT_EQ(series->count, LATENCY_MONITOR_SAMPLES);
    EXPECT_EQ(series->max_ms, 1000);
    EXPECT_EQ(latency_monitor_at(series, 0)->ms, 1000 - 40);
    EXPECT_EQ(latency_monitor_at(series, LATENCY_MONITOR_SAMPLES - 1)->ms, 1000 - 199);
    fixture_close(&fixture);
}
