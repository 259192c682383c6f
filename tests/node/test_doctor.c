/* Tests of the doctor: each finding is caused, and ends when its cause does. Those that need files, TLS or other
 * programs are in tests/cluster/test_doctor.py, which also sees to it that none is without a test. */
#include "node/monitoring/doctor.h"

#include "node/engine/jobs/write_set.h"
#include "node/monitoring/stalls.h"
#include "node/monitoring/undo_status.h"
#include "storage/format/standby_status.h"
#include "tests/node/trio.h"

#define HOUR_MS 3600000
#define STEP_MS 10u

static struct buf lines; /* of the log, about findings */

static void keep_line(void *context, const struct net_line *line)
{
    if (strncmp(line->event, "finding", 7) == 0) buf_printf(&lines, "%s\n", line->text);
    fixture_log(context, line);
}

/* Since the last time. */
static const char *logged(void)
{
    static char text[2048];
    finding_copy(text, sizeof text, buf_slice(&lines));
    buf_close(&lines);
    return text;
}

/* "disk_full:b no_leader:", the worst first. */
static const char *found(const struct core *core)
{
    static char text[512];
    const struct findings *findings = doctor_findings(core);
    text[0] = 0;
    for (uint32_t i = 0; i < findings->count; i++) {
        const size_t size = strlen(text);
        (void)snprintf(text + size, sizeof text - size, "%s%s:%s", i > 0 ? " " : "",
                       findings->list[i].code, findings->list[i].member);
    }
    return text;
}

static const struct finding *worst(const struct core *core)
{
    return &doctor_findings(core)->list[0];
}

#define EXPECT_FOUND(core, text) EXPECT_TEXT(found(core), text)
#define EXPECT_SAYS(core, words) EXPECT_TRUE(strstr(worst(core)->what, words) != NULL)
#define EXPECT_ADVISES(core, words) EXPECT_TRUE(strstr(worst(core)->advice, words) != NULL)
#define EXPECT_ALL_FOUND(trio, text)                                                               \
    for (int each = 0; each < NODES; each++) EXPECT_FOUND((trio)->members[each].core, text)

/* The nodes of a trio have the default listener: these are where the others have them listed. */
static void open_listed(struct trio *trio)
{
    trio_open_without_baselines(trio);
    for (int at = 0; at < NODES; at++) {
        struct peers *peers = trio->members[at].core->peers;
        trio->members[at].config.peer.port = (uint16_t)(7101 + at);
        (void)snprintf(peers->self.peer_address, sizeof peers->self.peer_address, "127.0.0.1:%d",
                       7101 + at);
        for (uint32_t i = 0; i < peers->count; i++) {
            struct peer *peer = &peers->list[i];
            memcpy(peer->identity.peer_address, peer->listed_address, sizeof peer->listed_address);
        }
    }
}

/* Findings take seconds: a turn in each STEP_MS will do. */
static void run(struct trio *trio, uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += STEP_MS) {
        trio->now_ms += STEP_MS - trio->now_ms % STEP_MS - 1;
        trio_run(trio, 1);
    }
}

static const char *ask(struct trio *trio, int at, const char *text, uint64_t ms)
{
    say(trio, at, text);
    run(trio, ms);
    return heard(trio, at);
}

/* A client of node @at writes five times a second. */
static void run_writing(struct trio *trio, int at, uint64_t ms)
{
    for (uint64_t i = 0; i < ms / 200; i++) (void)ask(trio, at, "INCR n\r\n", 200);
}

static void cut(struct trio *trio, int one, int other, bool is_held)
{
    const int ends[2] = {one, other};
    for (int i = 0; i < 2; i++) {
        trio->members[ends[i]].to[ends[1 - i]].is_held = is_held;
        if (!is_held) continue;
        cut_near(trio, ends[i], ends[1 - i]);
        cut_far(trio, ends[i], ends[1 - i]);
    }
}

static void isolate(struct trio *trio, int at, bool is_held)
{
    cut(trio, at, (at + 1) % NODES, is_held);
    cut(trio, at, (at + 2) % NODES, is_held);
}

static void restart(struct trio *trio, int at, bool is_planned)
{
    struct member *member = &trio->members[at];
    char message[512] = "";
    int code = 0;
    if (is_planned) core_stop(member->core, trio->now_ms);
    for (int i = 0; is_planned && i < 1000 && !core_stopped(member->core); i++) run(trio, 10);
    run(trio, STEP_MS); /* What it has sent arrives. */
    isolate(trio, at, true);
    sim_disk_settle(&member->disk);
    core_destroy(member->core);
    member->client.session = NULL;
    member->core = core_create(&member->config, &member->disk.disk, &member->net, trio->now_ms);
    CHECK(core_start(member->core, trio->now_ms, 1700000000000 + trio->now_ms, message, &code) ==
          OK);
    isolate(trio, at, false);
    run(trio, 1200);
}

/* One node alone has nobody who would miss it: time passes in leaps. */
static void pass(struct fixture *fixture, uint32_t seconds)
{
    for (uint32_t i = 0; i < seconds; i++) {
        fixture->now_ms += 998;
        fixture->wall_ms += 998;
        fixture_run(fixture, 2);
    }
}

/* ---- members -------------------------------------------------------------------------------------------- */

TEST(doctor, a_start_work_and_planned_restarts_are_no_findings)
{
    struct trio trio;
    open_listed(&trio);
    trio.members[1].net.log = keep_line;
    run_writing(&trio, 0, 7000);
    for (int i = 0; i < 4; i++) {
        restart(&trio, 0, true);
        restart(&trio, 2, true);
    }
    run(&trio, 7000);
    EXPECT_ALL_FOUND(&trio, "");
    EXPECT_TEXT(logged(), "");
    trio_close(&trio);
}

TEST(doctor, a_member_that_hangs_is_one_finding_with_one_time_and_two_lines)
{
    struct trio trio;
    open_listed(&trio);
    struct core *core = trio.members[1].core;
    trio.members[1].net.log = keep_line;
    run(&trio, 2000);
    const uint64_t begin_ms = core->wall_ms;
    trio.members[2].is_frozen = true;
    run_writing(&trio, 0, 10000);
    EXPECT_FOUND(core, "member_unreachable:c");
    EXPECT_SAYS(core, "not responding");
    EXPECT_ADVISES(core, "`kvctl member replace c`");
    const uint64_t since_ms = worst(core)->since_ms;
    EXPECT_TRUE(since_ms + 1100 >= begin_ms && since_ms <= begin_ms + 100);
    run(&trio, 3000);
    EXPECT_EQ(worst(core)->since_ms, since_ms);
    const char *reply = ask(&trio, 1, "KV.DOCTOR\r\n", STEP_MS);
    EXPECT_TRUE(strstr(reply, "member_unreachable\r\n$8\r\nseverity\r\n$7\r\nwarning") != NULL);
    EXPECT_TRUE(strstr(ask(&trio, 1, "KV.OVERVIEW\r\n", STEP_MS), "member_unreachable") != NULL);
    struct buf metrics = {0};
    const char *type = NULL;
    EXPECT_EQ(core_http(core, NULL, "/metrics", &metrics, &type), 200);
    buf_u8(&metrics, 0);
    EXPECT_TRUE(strstr((char *)metrics.data, "_findings{severity=\"warning\"} 1\n") != NULL);
    EXPECT_TRUE(strstr((char *)metrics.data, "_findings{severity=\"critical\"} 0\n") != NULL);
    buf_close(&metrics);
    const char *line = logged();
    EXPECT_TRUE(strncmp(line, "finding member_unreachable of c (warning): ", 43) == 0);
    EXPECT_TRUE(strstr(line + 1, "finding ") == NULL);

    trio.members[2].is_frozen = false;
    run(&trio, 6000);
    EXPECT_ALL_FOUND(&trio, "");
    EXPECT_TRUE(strncmp(logged(), "finding member_unreachable of c has ended after ", 48) == 0);
    trio_close(&trio);
}

TEST(doctor, each_side_of_a_split_tells_what_it_sees)
{
    struct trio trio;
    open_listed(&trio);
    isolate(&trio, 2, true);
    run(&trio, 10000);
    EXPECT_FOUND(trio.members[0].core, "member_unreachable:c");
    EXPECT_FOUND(trio.members[2].core, "no_majority:");
    EXPECT_SAYS(trio.members[2].core, "1 of 3 voters");
    EXPECT_EQ(worst(trio.members[2].core)->severity, FINDING_CRITICAL);
    isolate(&trio, 2, false);
    run(&trio, 5000);
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, two_that_do_not_reach_each_other_are_one_finding)
{
    struct trio trio;
    open_listed(&trio);
    cut(&trio, 1, 2, true);
    run(&trio, 11000);
    EXPECT_ALL_FOUND(&trio, "link_down:c");
    trio_close(&trio);
}

TEST(doctor, a_majority_that_cannot_elect_has_no_leader)
{
    struct trio trio;
    open_listed(&trio);
    trio.members[1].disk.stalled_until = UINT64_MAX - 1;
    (void)ask(&trio, 0, "SET k v\r\n", 100);
    trio_stop_first(&trio);
    run(&trio, 9000);
    EXPECT_FOUND(trio.members[2].core, "disk_hangs:b no_leader: member_unreachable:a");
    EXPECT_TRUE(strstr(doctor_findings(trio.members[2].core)->list[2].advice, "replace") == NULL);
    trio.members[1].disk.stalled_until = 0;
    trio_close(&trio);
}

TEST(doctor, a_member_that_crashes_again_and_again_flaps)
{
    struct trio trio;
    open_listed(&trio);
    run(&trio, 1000);
    for (int i = 0; i < 3; i++) restart(&trio, 2, false);
    run(&trio, 3000);
    EXPECT_ALL_FOUND(&trio, "");
    restart(&trio, 2, false);
    run(&trio, 4000);
    EXPECT_ALL_FOUND(&trio, "member_flaps:c");
    for (int i = 0; i < 280000 / 50; i++) {
        trio.now_ms += 50 - STEP_MS;
        run(&trio, STEP_MS);
    }
    EXPECT_ALL_FOUND(&trio, "member_flaps:c");
    run(&trio, 22000);
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, a_node_whose_own_network_flaps_does_not_blame_the_others)
{
    struct trio trio;
    open_listed(&trio);
    for (int i = 0; i < 4; i++) {
        run(&trio, 1500);
        isolate(&trio, 2, true);
        run(&trio, 500);
        isolate(&trio, 2, false);
    }
    run(&trio, 4000);
    EXPECT_ALL_FOUND(&trio, "member_flaps:c");
    trio_close(&trio);
}

TEST(doctor, leaders_that_fall_silent_are_frequent_elections)
{
    struct trio trio;
    open_listed(&trio);
    for (int i = 0; i < 3; i++) {
        EXPECT_ALL_FOUND(&trio, "");
        struct core *next = trio.members[1 - i % 2].core;
        trio.members[i % 2].is_frozen = true;
        for (int k = 0; k < 100 && !shard_ready(next->shard); k++) run(&trio, 100);
        trio.members[i % 2].is_frozen = false;
        run(&trio, 4000);
    }
    EXPECT_ALL_FOUND(&trio, "frequent_elections:");
    trio_close(&trio);
}

TEST(doctor, a_member_behind_a_thin_line_lags_and_its_clock_is_not_blamed)
{
    static char command[4200];
    struct trio trio;
    open_listed(&trio);
    trio.members[0].to[2].rate = 4 * STEP_MS;
    for (uint32_t i = 0; i < 70; i++) {
        int size = snprintf(command, sizeof command, "SET k ");
        for (uint32_t k = 0; k < 250; k++) {
            size += snprintf(command + size, sizeof command - (size_t)size, "%016llx",
                             (unsigned long long)shard_random(trio.members[1].core->shard));
        }
        (void)snprintf(command + size, sizeof command - (size_t)size, "\r\n");
        (void)ask(&trio, 0, command, 200);
    }
    EXPECT_FOUND(trio.members[1].core, "member_lags:c shard_unreachable:c");
    trio.members[0].to[2].rate = 1000000;
    run(&trio, 20000); /* The link was slow, too. */
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, the_clock_that_differs_from_the_others_is_named_also_if_it_leads)
{
    struct trio trio;
    open_listed(&trio);
    trio.members[0].ahead_ms = HOUR_MS;
    run(&trio, 10000);
    EXPECT_ALL_FOUND(&trio, "clocks_apart:a");
    for (int at = 0; at < NODES; at++) {
        const struct core *core = trio.members[at].core;
        EXPECT_SAYS(core, "60 min ahead of that of the others");
        EXPECT_LT(core->wall_ms - worst(core)->since_ms, 10000); /* by each one's own clock */
    }
    trio.members[0].ahead_ms = -1500; /* Too little to begin with, too much to end. */
    run(&trio, 7000);
    EXPECT_ALL_FOUND(&trio, "clocks_apart:a");
    EXPECT_SAYS(trio.members[1].core, "behind");
    trio.members[0].ahead_ms = 0;
    run(&trio, 8000);
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, a_member_that_was_replaced_is_expected_until_that_is_called_off)
{
    struct trio trio;
    open_listed(&trio);
    trio.members[2].is_frozen = true;
    isolate(&trio, 2, true);
    run(&trio, 4000);
    (void)ask(&trio, 0, "KV.MEMBER REPLACE c\r\n", 6000);
    for (int at = 0; at < 2; at++) {
        const struct core *core = trio.members[at].core;
        EXPECT_FOUND(core, "member_expected:c");
        EXPECT_EQ(worst(core)->severity, FINDING_WARNING);
        EXPECT_SAYS(core, "expected at 127.0.0.1:7103");
        EXPECT_ADVISES(core, "--join");
    }
    (void)ask(&trio, 0, "KV.MEMBER REMOVE c\r\n", 5000);
    EXPECT_FOUND(trio.members[1].core, "even_voters:");
    EXPECT_SAYS(trio.members[1].core, "needs both");
    trio_close(&trio);
}

/* ---- disks ---------------------------------------------------------------------------------------------- */

TEST(doctor, a_disk_fills_and_that_its_member_lags_is_not_told_as_well)
{
    static char command[60000] = "SET k ";
    struct trio trio;
    open_listed(&trio);
    struct sim_disk *disk = &trio.members[2].disk;
    disk->capacity = sim_disk_used(disk) + MIB / 2;
    trio.members[2].net.log = keep_line;
    run(&trio, 4000);
    EXPECT_ALL_FOUND(&trio, "disk_nearly_full:c");
    EXPECT_SAYS(trio.members[0].core, "512.0 KiB free");
    for (size_t i = 6; i < sizeof command - 3; i++) {
        command[i] = (char)('a' + shard_random(trio.members[1].core->shard) % 26);
    }
    memcpy(command + sizeof command - 3, "\r\n", 3);
    for (int i = 0; i < 100; i++) (void)ask(&trio, 0, command, 40);
    run_writing(&trio, 0, 10000);
    EXPECT_ALL_FOUND(&trio, "disk_full:c");
    EXPECT_ADVISES(trio.members[0].core, "Do not restart the node");
    EXPECT_ADVISES(trio.members[0].core, "CONFIG SET retention");
    EXPECT_TRUE(strstr(logged(), "disk_nearly_full of c has become disk_full after") != NULL);
    trio.members[2].net.log = fixture_log;
    disk->capacity = UINT64_MAX;
    run(&trio, 12000);
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, a_disk_hangs_and_works_again)
{
    struct trio trio;
    open_listed(&trio);
    struct sim_disk *disk = &trio.members[2].disk;
    disk->stalled_until = trio.now_ms + 10000;
    run_writing(&trio, 0, 9800);
    EXPECT_ALL_FOUND(&trio, "disk_hangs:c");
    run_writing(&trio, 0, 8000);
    EXPECT_ALL_FOUND(&trio, "");
    trio_close(&trio);
}

TEST(doctor, a_disk_that_stands_still_now_and_then_is_slow)
{
    struct trio trio;
    open_listed(&trio);
    for (int i = 0; i < 3; i++) {
        EXPECT_ALL_FOUND(&trio, "");
        trio.members[2].disk.stalled_until = trio.now_ms + 1600;
        run_writing(&trio, 0, 5000);
    }
    EXPECT_ALL_FOUND(&trio, "disk_slow:c");
    trio_close(&trio);
}

TEST(doctor, damage_is_a_loss_for_a_node_alone_and_is_remembered_for_a_day)
{
    struct fixture fixture;
    fixture_open(&fixture);
    struct damage *damage = (struct damage *)store_damage(core_store(fixture.core));
    pass(&fixture, 2);
    (void)damage_note(damage, 77, 0, 1);
    damage_repaired(damage, 77); /* No look has seen it. */
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "was_damaged:alone");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_NOTE);
    fixture.now_ms += UINT64_C(23) * HOUR_MS;
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "was_damaged:alone");
    fixture.now_ms += HOUR_MS;
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "");
    (void)damage_note(damage, 77, 0, 1);
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "damaged:alone");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_CRITICAL);
    EXPECT_SAYS(fixture.core, "are lost");
    EXPECT_ADVISES(fixture.core, "docs/operating/backup.md");
    fixture_close(&fixture);
}

/* ---- one node and its clients --------------------------------------------------------------------------- */

TEST(doctor, stalls_that_keep_coming_are_told_with_cause_and_client)
{
    const struct stalls_command command = {"sort", "10.0.0.7:4711", "shop", ""};
    struct fixture fixture;
    fixture_open(&fixture);
    for (int i = 0; i < 5; i++) {
        EXPECT_FOUND(fixture.core, "");
        stalls_command(fixture.core, 900, &command);
        pass(&fixture, 4);
    }
    EXPECT_FOUND(fixture.core, "frequent_stalls:alone");
    EXPECT_SAYS(fixture.core, "sort of client 10.0.0.7:4711 (shop) ran for 900 ms");
    pass(&fixture, 20);
    for (int i = 0; i < 6; i++) { /* too rare */
        core_note_blocked(fixture.core, 700, false);
        pass(&fixture, 20);
        EXPECT_FOUND(fixture.core, "");
    }
    pass(&fixture, 60);
    for (int i = 0; i < 12; i++) { /* so close that they are one line of the log */
        core_note_blocked(fixture.core, 700, false);
        pass(&fixture, 1);
    }
    EXPECT_EQ(fixture.core->stalls->counts[STALL_CPU], 6 + 1);
    EXPECT_FOUND(fixture.core, "frequent_stalls:alone");
    EXPECT_SAYS(fixture.core, "no CPU time or was stopped for 700 ms");
    fixture_close(&fixture);
}

TEST(doctor, scripts_that_keep_running_into_their_limit_are_told_with_their_client)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.script_time_ms = 5000;
    fixture_put(&fixture, 0, "CLIENT SETNAME shop\r\n");
    for (int i = 0; i < 3; i++) {
        if (i < 2) EXPECT_FOUND(fixture.core, "");
        fixture_put(&fixture, 0, "EVAL \"redis.call('incr',KEYS[1]) while true do end\" 1 k\r\n");
        pass(&fixture, 8);
        EXPECT_TRUE(strstr(fixture_got(&fixture, 0), "script-time-limit") != NULL);
    }
    EXPECT_FOUND(fixture.core, "slow_scripts:alone");
    EXPECT_SAYS(fixture.core, "hit their limits");
    EXPECT_SAYS(fixture.core, "eval of client 127.0.0.1:");
    EXPECT_SAYS(fixture.core, "(shop)");
    pass(&fixture, 22);
    EXPECT_FOUND(fixture.core, "");
    fixture.config.script_time_ms = HOUR_MS; /* Now one is enough. */
    fixture_put(&fixture, 0, "EVAL \"while true do end\" 0\r\n");
    pass(&fixture, 12);
    EXPECT_FOUND(fixture.core, "slow_scripts:alone");
    EXPECT_SAYS(fixture.core, "for more than a second");
    fixture_close(&fixture);
}

TEST(doctor, the_index_nears_its_limit_and_reaches_it)
{
    struct fixture fixture;
    char command[64];
    uint32_t count = 0;
    fixture_open(&fixture);
    fixture.config.max_index_memory = 256 * KIB;
    while (!store_keys_full(core_store(fixture.core), 240 * KIB)) {
        for (int i = 0; i < 20; i++) {
            (void)snprintf(command, sizeof command, "SET key:%040u v\r\n", count++);
            fixture_put(&fixture, 0, command);
        }
        fixture_run(&fixture, 4);
    }
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "index_nearly_full:");
    fixture.config.max_index_memory = 200 * KIB;
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "index_full:");
    fixture.config.max_index_memory = MIB;
    pass(&fixture, 6);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, a_search_index_that_does_not_fit_is_reported)
{
    struct fixture fixture;
    char command[96];
    fixture_open(&fixture);
    for (int i = 0; i < 300; i++) {
        (void)snprintf(command, sizeof command, "HSET k%d t a%d,b%d,c%d,d%d,e%d", i, i, i, i, i, i);
        EXPECT_TEXT(fixture_say(&fixture, command), ":1\r\n");
    }
    fixture.config.max_index_memory = store_memory(core_store(fixture.core))->load + 64 * KIB;
    EXPECT_TEXT(fixture_say(&fixture, "FT.CREATE i SCHEMA t TEXT"), "+OK\r\n");
    pass(&fixture, 6);
    EXPECT_FOUND(fixture.core, "search_index_stalled:alone index_nearly_full:");
    EXPECT_TEXT(fixture_say(&fixture, "FT.DROPINDEX i"), "+OK\r\n");
    pass(&fixture, 8);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, a_budget_that_rejects_writes_is_reported)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "SET key value\r\nKV.BUDGET 0 MAXBYTES 4");
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "budget_full:");
    (void)fixture_say(&fixture, "KV.BUDGET 0 POLICY allkeys-lru");
    pass(&fixture, 7);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, who_has_most_of_too_many_connections_is_named)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.max_connections = 8;
    for (int i = 0; i < 7; i++) fixture_put(&fixture, i, "CLIENT SETNAME leak\r\n");
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "");
    fixture_put(&fixture, 7, "PING\r\n");
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "many_connections:alone");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_CRITICAL);
    EXPECT_SAYS(fixture.core, "7 of them are from 127.0.0.1 (name leak, user default)");
    EXPECT_ADVISES(fixture.core, "SIGHUP");
    core_client_closed(fixture.core, fixture.clients[7].session);
    pass(&fixture, 10);
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_WARNING);
    core_client_closed(fixture.core, fixture.clients[6].session);
    pass(&fixture, 6);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

/* For @seconds clients 0 and 1 send 3,000 commands a second each, and client 2 @others. The node never rests. */
static void flood(struct fixture *fixture, uint32_t seconds, uint32_t others)
{
    for (uint32_t second = 0; second < seconds; second++) {
        for (uint32_t i = 0; i < 6000; i++) fixture_put(fixture, (int)(i % 2), "PING\r\n");
        for (uint32_t i = 0; i < others; i++) fixture_put(fixture, 2, "PING\r\n");
        fixture_run(fixture, 10);
        for (int i = 0; i < 3; i++) (void)fixture_got(fixture, i);
        for (int i = 0; i < 10; i++) core_note_busy(fixture->core, 100000); /* None is a stall. */
        pass(fixture, 1);
    }
}

TEST(doctor, a_client_that_floods_is_a_warning_only_when_others_wait)
{
    struct fixture fixture;
    fixture_open(&fixture);
    for (int i = 0; i < 2; i++) fixture_put(&fixture, i, "CLIENT SETNAME batch\r\n");
    flood(&fixture, 8, 1);
    EXPECT_FOUND(fixture.core, "client_floods:alone");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_NOTE);
    EXPECT_SAYS(fixture.core, "127.0.0.1 (name batch, user default)");
    EXPECT_SAYS(fixture.core, "over 2 connections");
    const uint64_t since_ms = worst(fixture.core)->since_ms;
    flood(&fixture, 2, 50);
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_WARNING);
    EXPECT_EQ(worst(fixture.core)->since_ms, since_ms);
    flood(&fixture, 7, 3000); /* A busy node, and nobody to blame. */
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, commands_of_other_nodes_do_not_hide_a_flood_and_are_those_that_wait)
{
    struct fixture fixture;
    fixture_open(&fixture);
    for (int i = 0; i < 8; i++) {
        fixture.core->stats.commands_total += 6000;
        fixture.core->stats.forwarded_in_total += 6000;
        flood(&fixture, 1, 0);
    }
    EXPECT_FOUND(fixture.core, "client_floods:alone");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_WARNING);
    EXPECT_SAYS(fixture.core, "100 %");
    fixture_close(&fixture);
}

/* ---- lists ---------------------------------------------------------------------------------------------- */

TEST(doctor, what_a_member_tells_becomes_plain_text_or_is_refused_as_a_whole)
{
    const struct finding finding = {"newer", FINDING_WARNING, "a", 7, "x\033[2J\xc2\x9by", "z"};
    struct findings findings = {0};
    struct buf bytes = {0};
    findings_add(&findings, &finding);
    findings_encode(&findings, &bytes);
    for (uint64_t size = 0; size <= bytes.size; size++) {
        struct reader reader = reader_of(slice_of(bytes.data, size));
        EXPECT_EQ(findings_decode(&findings, &reader), size == bytes.size ? OK : ERR_CORRUPT);
        EXPECT_EQ(findings.count, size == bytes.size);
    }
    EXPECT_TEXT(findings.list[0].what, "x?[2J??y");
    EXPECT_EQ(findings.list[0].since_ms, 7);
    buf_close(&bytes);
    findings_close(&findings);
}

TEST(doctor, in_a_full_list_the_mildest_give_way)
{
    struct finding finding = {.code = "any"};
    struct findings findings = {0};
    for (uint32_t i = 0; i < 2 * FINDINGS_MAX; i++) {
        finding.severity = i == FINDINGS_MAX + 3 ? FINDING_CRITICAL : FINDING_NOTE;
        (void)snprintf(finding.member, sizeof finding.member, "%u", i);
        findings_add(&findings, &finding);
    }
    findings_filter_and_sort(&findings);
    EXPECT_EQ(findings.count, FINDINGS_MAX);
    EXPECT_EQ(findings.list[0].severity, FINDING_CRITICAL);
    findings_close(&findings);
}

/* ---- backups -------------------------------------------------------------------------------------------- */

static void pass_minutes(struct fixture *fixture, uint64_t minutes)
{
    fixture->now_ms += minutes * 60000;
    fixture->wall_ms += minutes * 60000;
    pass(fixture, 12);
}

TEST(doctor, data_needs_a_daily_backup)
{
    struct fixture fixture;
    fixture_open(&fixture);
    pass_minutes(&fixture, 120);
    (void)fixture_say(&fixture, "SET k v");
    pass_minutes(&fixture, 59);
    EXPECT_FOUND(fixture.core, "");
    pass_minutes(&fixture, 1);
    EXPECT_FOUND(fixture.core, "no_backup:");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_NOTE);
    (void)fixture_say(&fixture, "KV.BACKUPDONE SAVE 1");
    pass_minutes(&fixture, 25 * 60);
    EXPECT_FOUND(fixture.core, "");
    pass_minutes(&fixture, 60);
    EXPECT_FOUND(fixture.core, "backup_stale:");
    (void)fixture_say(&fixture, "KV.BACKUPDONE STREAM 1");
    pass(&fixture, 5);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, stopped_archiver_is_reported_until_it_is_retired)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "KV.BACKUPDONE STREAM 1");
    pass_minutes(&fixture, 4);
    EXPECT_FOUND(fixture.core, "");
    (void)fixture_say(&fixture, "KV.BACKUPDONE SAVE 1");
    pass_minutes(&fixture, 1);
    EXPECT_FOUND(fixture.core, "archive_stale:");
    EXPECT_ADVISES(fixture.core, "KV.BACKUPDONE CLEAR STREAM");
    (void)fixture_say(&fixture, "KV.BACKUPDONE CLEAR STREAM");
    pass(&fixture, 5);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

#define UNDO_MARKER "kvctl-import:undo:0123456789abcdef"

TEST(doctor, an_undo_whose_marker_stops_changing_is_interrupted)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "SELECT 3\r\nSET " UNDO_MARKER ":7-0{1} staged\r\nSET "
                                "kvctl-import:undo:a-secret-of-16-b 1");
    pass(&fixture, 40);
    EXPECT_FOUND(fixture.core, "");
    for (int i = 0; i < 3; i++) {
        (void)fixture_say(&fixture, "INCR " UNDO_MARKER);
        pass(&fixture, 25);
        EXPECT_FOUND(fixture.core, "undo_running:");
        EXPECT_TRUE(undo_status_get(fixture.core).interrupted == NULL);
    }
    pass(&fixture, 8);
    EXPECT_FOUND(fixture.core, "undo_interrupted:");
    EXPECT_EQ(undo_status_get(fixture.core).interrupted->severity, FINDING_WARNING);
    EXPECT_ADVISES(fixture.core, "`kvctl --db 3 del " UNDO_MARKER "`");
    (void)fixture_say(&fixture, "SWAPDB 3 4");
    pass(&fixture, 2);
    EXPECT_ADVISES(fixture.core, "--db 4");
    (void)fixture_say(&fixture, "SELECT 4\r\nDEL " UNDO_MARKER);
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

#define IMPORT_MARKER "kvctl-import:0123456789abcdef"

TEST(doctor, an_import_whose_marker_stops_changing_is_interrupted)
{
    struct fixture fixture;
    char command[96];
    fixture_open(&fixture);
    for (int i = 0; i < 300; i++) { /* The staged values of another copy hide nothing. */
        (void)snprintf(command, sizeof command, "SET kvctl-import:0000000000000000:%d v", i);
        (void)fixture_say(&fixture, command);
    }
    (void)fixture_say(&fixture, "SET " IMPORT_MARKER " \"1 2 3 4 5 6\"");
    pass(&fixture, 50);
    EXPECT_FOUND(fixture.core, "");
    pass(&fixture, 20);
    EXPECT_FOUND(fixture.core, "import_interrupted:");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_NOTE);
    pass_minutes(&fixture, 10);
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_WARNING);
    (void)fixture_say(&fixture, "DEL " IMPORT_MARKER);
    pass(&fixture, 2);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

/* Writes the marker of a standby's follower each second. */
static void follow(struct fixture *fixture, enum standby_state state, uint64_t lag_ms)
{
    char command[256];
    char text[STANDBY_STATUS_SIZE];
    for (int i = 0; i < 7; i++) {
        const struct standby_status status = {
            .cluster_id = 1, .state = state, .updated_ms = fixture->wall_ms, .lag_ms = lag_ms};
        (void)snprintf(command, sizeof command, "SET " IMPORT_MARKER " \"1 2 3 4 -5 6%s\"",
                       standby_status_format(&status, text));
        EXPECT_TEXT(fixture_say(fixture, command), "+OK\r\n");
        pass(fixture, 1);
    }
}

TEST(doctor, a_standby_that_lags_or_has_stopped_is_reported)
{
    struct fixture fixture;
    fixture_open(&fixture);
    follow(&fixture, STANDBY_COPYING, 0);
    EXPECT_FOUND(fixture.core, "standby_lags:");
    EXPECT_EQ(worst(fixture.core)->severity, FINDING_NOTE);
    follow(&fixture, STANDBY_CAUGHT_UP, 59000);
    EXPECT_FOUND(fixture.core, "standby_running:");
    EXPECT_SAYS(fixture.core, "state caught-up, lag 59 s");
    follow(&fixture, STANDBY_CATCHING_UP, 360000);
    EXPECT_SAYS(fixture.core, "by 6 min");
    for (enum standby_state state = STANDBY_UNREACHABLE; state < STANDBY_STATE_COUNT; state++) {
        follow(&fixture, state, 1000);
        EXPECT_FOUND(fixture.core,
                     standby_has_exited(state) ? "standby_stopped:" : "standby_lags:");
        EXPECT_EQ(worst(fixture.core)->severity, FINDING_WARNING);
        if (state == STANDBY_AMBIGUOUS || state == STANDBY_SUPERSEDED)
            EXPECT_ADVISES(fixture.core, "--source-cluster");
        if (standby_has_exited(state)) EXPECT_ADVISES(fixture.core, IMPORT_MARKER "`.");
    }
    follow(&fixture, STANDBY_CAUGHT_UP, 1000);
    pass(&fixture, 50);
    EXPECT_FOUND(fixture.core, "standby_running:");
    pass(&fixture, 15);
    EXPECT_FOUND(fixture.core, "standby_stopped:");
    EXPECT_SAYS(fixture.core, "dead or stuck");
    fixture_close(&fixture);
}

/* Eleven seconds with these counts in each. */
static void pass_crossing(struct fixture *fixture, uint64_t all, uint64_t crossing, uint64_t waits)
{
    struct shard *shard = fixture->core->shard;
    for (int i = 0; i < 11; i++) {
        shard->write_count += all;
        shard->distributed.stats.write_count += crossing;
        for (uint64_t j = 0; j < waits; j++) distributed_note_conflict(shard, 0, slice_text("k"));
        pass(fixture, 1);
    }
}

TEST(doctor, frequent_or_contended_cross_shard_commands_are_noted)
{
    struct fixture fixture;
    fixture_open(&fixture);
    pass_crossing(&fixture, 1000, 100, 5);
    EXPECT_FOUND(fixture.core, "");
    pass_crossing(&fixture, 200, 100, 5);
    EXPECT_FOUND(fixture.core, "cross_shard_commands:alone");
    EXPECT_SAYS(fixture.core, "50 %");
    EXPECT_ADVISES(fixture.core, "hash tag");
    pass_crossing(&fixture, 10, 10, 40);
    EXPECT_FOUND(fixture.core, "contended_keys:alone");
    pass_crossing(&fixture, 0, 0, 0);
    EXPECT_FOUND(fixture.core, "");
    fixture_close(&fixture);
}

TEST(doctor, a_key_that_changed_under_a_transaction_is_reported)
{
    struct fixture fixture;
    struct buf effects = {0};
    fixture_open(&fixture);
    EXPECT_TEXT(fixture_say(&fixture, "SET key 1"), "+OK\r\n");
    effect_encode(&(struct effect){.kind = EFFECT_PUT, .key = slice_text("new")}, &effects);
    write_set_apply(fixture.core->shard, buf_slice(&effects));
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "");
    effects.size = 0;
    effect_encode(&(struct effect){.kind = EFFECT_EXPIRE_AT,
                                   .previous_revision = revision_of(1, 0),
                                   .key = slice_text("key")},
                  &effects);
    write_set_apply(fixture.core->shard, buf_slice(&effects));
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "locked_key_changed:alone");
    EXPECT_ADVISES(fixture.core, "kvctl check");
    buf_close(&effects);
    fixture_close(&fixture);
}

TEST(doctor, only_an_intent_that_stays_is_reported)
{
    struct fixture fixture;
    const struct intent intent = {0};
    struct intent_id id = {{0}};
    struct buf record = {0};
    fixture_open(&fixture);
    struct shard *shard = fixture.core->shard;
    intent_encode(&intent, &record);
    for (uint64_t number = 0; number < 8; number++) {
        if (number > 0) intents_resolve(shard, &id, &intent, false, 0);
        id = intent_id_make(3, 1, 1, number);
        intents_put(shard, &id, buf_slice(&record), 0, 0);
        pass(&fixture, 3);
        EXPECT_FOUND(fixture.core, "");
    }
    pass(&fixture, 10);
    EXPECT_FOUND(fixture.core, "transaction_unresolved:alone");
    EXPECT_SAYS(fixture.core, "shard 3 coordinates");
    intents_resolve(shard, &id, &intent, false, 0);
    pass(&fixture, 3);
    EXPECT_FOUND(fixture.core, "");
    buf_close(&record);
    fixture_close(&fixture);
}
