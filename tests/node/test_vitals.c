/* Tests of the overview: vitals, history and events among three nodes, and how they are told. */
#include "node/monitoring/events.h"
#include "node/monitoring/history.h"
#include "node/monitoring/overview.h"
#include "node/monitoring/vitals.h"
#include "tests/node/trio.h"

static struct core *core_of(struct trio *trio, int at)
{
    return trio->members[at].core;
}

/* Member @whom as node @at knows it. */
static const struct vitals_member *seen(struct trio *trio, int at, int whom)
{
    const struct vitals_member *members[VITALS_MEMBERS_MAX];
    EXPECT_EQ(vitals_members(core_of(trio, at), members), NODES);
    return members[whom];
}

static const char *page(struct core *core, const char *path)
{
    static char text[65536];
    struct buf body = {0};
    const char *type = NULL;
    EXPECT_EQ(core_http(core, NULL, path, &body, &type), 200);
    EXPECT_TEXT(type, "application/json");
    (void)snprintf(text, sizeof text, "%.*s", (int)body.size, (const char *)body.data);
    buf_close(&body);
    return text;
}

#define EXPECT_HAS(text, part) EXPECT_TRUE(strstr(text, part) != NULL)

static uint32_t count_events(const struct core *core, const char *member, const char *text)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < core->events->count; i++) {
        const struct event *event = &core->events->list[i];
        count += strcmp(event->member, member) == 0 && strstr(event->text, text) != NULL;
    }
    return count;
}

static enum err hear(struct trio *trio, uint8_t type, const struct buf *body)
{
    const struct wire_frame frame = {
        .type = type, .from = core_of(trio, 1)->identity->node_id, .body = buf_slice(body)};
    return vitals_receive(core_of(trio, 0), &frame);
}

static void put_field(struct buf *body, uint16_t tag, struct slice bytes)
{
    buf_u16(body, tag);
    buf_sized(body, bytes);
}

TEST(vitals, each_node_knows_all_and_lists_once_what_all_have_seen_whatever_their_clocks_say)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].ahead_ms = 3600000;
    EXPECT_TEXT(trio_ask(&trio, 1, "SET k v\r\n", 2200), "+OK\r\n");
    for (int at = 0; at < NODES; at++) {
        EXPECT_HAS(page(core_of(&trio, at), "/overview"), "\"leader\":\"a\"");
        for (int whom = 0; whom < NODES; whom++) {
            const struct vitals_member *member = seen(&trio, at, whom);
            EXPECT_EQ(member->state, VITALS_UP);
            EXPECT_EQ(member->report.numbers.keys, 1);
            EXPECT_EQ(member->report.numbers.clients, whom == 1);
            EXPECT_EQ(member->lag_entries, 0);
        }
    }
    trio_stop_first(&trio);
    EXPECT_HAS(page(core_of(&trio, 1), "/overview"), "\"leader\":null");
    EXPECT_TRUE(trio_second_leads(&trio));
    EXPECT_TEXT(trio_ask(&trio, 1, "SET k w\r\n", 4000), "+OK\r\n");
    for (int at = 1; at < NODES; at++) {
        const struct core *core = core_of(&trio, at);
        EXPECT_EQ(seen(&trio, at, 0)->state, VITALS_UNREACHABLE);
        EXPECT_EQ(seen(&trio, at, 0)->report.numbers.keys, 1);
        EXPECT_LT(0, seen(&trio, at, 0)->lag_entries);
        EXPECT_EQ(count_events(core, "a", "starts"), 1);
        EXPECT_EQ(count_events(core, "a", "leads"), 1);
        EXPECT_EQ(count_events(core, "a", "is unreachable"), 1);
        EXPECT_EQ(count_events(core, "b", "leads"), 1);
    }
    trio_close(&trio);
}

TEST(vitals, who_hangs_is_unreachable_and_does_not_blame_the_others_when_it_wakes)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].is_frozen = true;
    trio_run(&trio, VITALS_SILENT_MS + 10000);
    EXPECT_EQ(seen(&trio, 1, 2)->state, VITALS_UNREACHABLE);
    EXPECT_HAS(page(core_of(&trio, 1), "/overview"), "\"severity\":\"");
    trio.members[2].is_frozen = false;
    trio_run(&trio, 2200);
    for (int at = 0; at < NODES; at++) {
        EXPECT_EQ(seen(&trio, at, 2)->state, VITALS_UP);
        EXPECT_EQ(count_events(core_of(&trio, at), "c", "is unreachable"), 1);
        EXPECT_EQ(count_events(core_of(&trio, at), "c", "is reachable again"), 1);
        EXPECT_EQ(count_events(core_of(&trio, at), "a", "reach"), 0);
    }
    trio_close(&trio);
}

TEST(vitals, when_two_hang_health_counts_who_answers_and_they_date_what_they_have_missed)
{
    struct trio trio;
    trio_open(&trio);
    trio_run(&trio, 4000);
    const int64_t begin_ms = (int64_t)trio.now_ms;
    trio.members[0].is_frozen = trio.members[1].is_frozen = true;
    trio_run(&trio, 15000);
    EXPECT_HAS(page(core_of(&trio, 2), "/overview"),
               "no leader is known: 1 of 3 nodes reachable, 2 needed; a is missing for ");
    trio.members[0].is_frozen = trio.members[1].is_frozen = false;
    trio_run(&trio, 2200);
    for (int at = 0; at < NODES; at++) {
        const struct events *events = core_of(&trio, at)->events;
        EXPECT_EQ(count_events(core_of(&trio, at), "a", "is unreachable"), 1);
        EXPECT_EQ(count_events(core_of(&trio, at), "b", "is unreachable"), 1);
        for (uint32_t i = 0; i < events->count; i++) {
            if (strstr(events->list[i].text, "is unreachable") == NULL) continue;
            EXPECT_TRUE(llabs(events->list[i].at_ms - begin_ms - VITALS_SILENT_MS) <= 2000);
        }
    }
    trio_close(&trio);
}

TEST(vitals, a_node_that_has_forgotten_takes_history_and_events_from_a_peer)
{
    struct trio trio;
    trio_open(&trio);
    struct core *first = core_of(&trio, 0);
    struct core *third = core_of(&trio, 2);
    const struct history_point point = {.values = {7, 1, 300, 900, 4096, 8192}};
    for (uint32_t back = 1; back < HISTORY_POINTS; back++) {
        history_import(first->history, back, &point);
    }
    events_add(first, EVENT_STALL, "stood still");
    trio_run(&trio, 1200);
    vitals_close(third);
    vitals_open(third);
    trio_run(&trio, 1200);
    EXPECT_LE(HISTORY_POINTS - 1, third->history->count);
    EXPECT_HAS(page(third, "/overview/history"), "\"p99_us\":[900,900,");
    EXPECT_EQ(count_events(third, "a", "stood still"), 1);
    EXPECT_EQ(count_events(third, "a", "leads"), 1);
    trio_close(&trio);
}

TEST(vitals, percentiles_of_the_cluster_weigh_members_by_their_commands)
{
    struct trio trio;
    trio_open(&trio);
    /* Both have timed as many, but one has served a thousand times more. */
    for (int i = 0; i < 100; i++) {
        latency_add(&core_of(&trio, 1)->stages->requests[STAGES_READ], 200);
        latency_add(&core_of(&trio, 2)->stages->requests[STAGES_WRITE], 80000);
    }
    core_of(&trio, 1)->stats.commands_total += 100000;
    core_of(&trio, 2)->stats.commands_total += 100;
    trio_run(&trio, 1200);
    const struct vitals_total total = vitals_total(core_of(&trio, 0));
    EXPECT_LT(100, histogram_percentile_us(&total.requests, 50));
    EXPECT_LE(histogram_percentile_us(&total.requests, 99), 250);
    EXPECT_EQ(histogram_percentile_us(&total.requests, 100), 100000);
    EXPECT_HAS(page(core_of(&trio, 0), "/overview"), "\"p50_us\":75000,\"p99_us\":99500");
    /* Counters that begin again give no huge rate. */
    EXPECT_TEXT(trio_ask(&trio, 1, "CONFIG RESETSTAT\r\n", 1200), "+OK\r\n");
    EXPECT_LE(vitals_total(core_of(&trio, 0)).commands_s, 1);
    trio_close(&trio);
}

TEST(vitals, a_forwarded_command_counts_once)
{
    struct trio trio;
    trio_open(&trio);
    for (int i = 0; i < 300; i++) (void)trio_ask(&trio, 1, "SET k v\r\n", 10);
    const uint64_t commands = vitals_total(core_of(&trio, 2)).commands_s;
    const uint64_t writes = vitals_total(core_of(&trio, 2)).writes_s;
    EXPECT_TRUE(commands >= 98 && commands <= 102);
    EXPECT_TRUE(writes >= 98 && writes <= 102);
    trio_close(&trio);
}

TEST(vitals, an_older_release_is_sent_nothing_and_is_listed_as_old)
{
    struct trio trio;
    trio_open(&trio);
    core_of(&trio, 2)->peers->self_level = 0;
    trio_run(&trio, 1200);
    const uint64_t count = core_of(&trio, 2)->events->count;
    events_add(core_of(&trio, 0), EVENT_STALL, "stood still");
    trio_run(&trio, VITALS_SILENT_MS + 1000);
    EXPECT_EQ(core_of(&trio, 2)->events->count, count);
    EXPECT_HAS(page(core_of(&trio, 0), "/overview"),
               "\"name\":\"c\",\"role\":\"follower\",\"voter\":true,\"state\":\"old\"");
    EXPECT_EQ(seen(&trio, 0, 2)->report.numbers.keys, VITALS_UNKNOWN);
    /* That it hangs a follower hears from the leader. */
    peers_find(core_of(&trio, 1)->peers, core_of(&trio, 2)->identity->node_id)->level = 0;
    EXPECT_EQ(seen(&trio, 1, 2)->state, VITALS_OLD);
    trio.members[2].is_frozen = true;
    trio_run(&trio, 11000);
    EXPECT_EQ(seen(&trio, 1, 2)->state, VITALS_UNREACHABLE);
    trio.members[2].is_frozen = false;
    trio_run(&trio, 5000);
    EXPECT_EQ(seen(&trio, 1, 2)->state, VITALS_OLD);
    trio_close(&trio);
}

TEST(vitals, the_leader_tells_of_members_that_come_and_go_and_a_place_forgets_its_former_one)
{
    struct fixture f;
    const struct vitals_member *members[VITALS_MEMBERS_MAX];
    fixture_open(&f);
    fixture_run(&f, 100);
    EXPECT_EQ(peers_add(f.core->peers, 77, "late", "host:1"), OK);
    EXPECT_EQ(vitals_members(f.core, members), 2);
    peers_find(f.core->peers, 77)->votes = PEER_VOTES_BOTH;
    EXPECT_EQ(vitals_members(f.core, members), 2);
    peers_remove(f.core->peers, peers_find(f.core->peers, 77));
    EXPECT_EQ(vitals_members(f.core, members), 1);
    EXPECT_EQ(count_events(f.core, "late", "joins as a learner"), 1);
    EXPECT_EQ(count_events(f.core, "late", "becomes a voter"), 1);
    EXPECT_EQ(count_events(f.core, "late", "no longer a member"), 1);
    fixture_close(&f);
}

TEST(vitals, a_later_release_may_add_and_a_broken_frame_changes_nothing)
{
    struct trio trio;
    struct buf body = {0};
    uint64_t numbers[64] = {42};
    trio_open(&trio);
    put_field(&body, 999, slice_text("of the future"));
    put_field(&body, 1, slice_of(numbers, sizeof numbers));
    put_field(&body, 3, slice_text("\"\\\n<\xff\xed\xa0\x80\xc2\x9b\xc3\xa4\xe2\x82"));
    EXPECT_EQ(hear(&trio, WIRE_VITALS, &body), OK);
    EXPECT_EQ(seen(&trio, 0, 1)->report.numbers.uptime_s, 42);
    EXPECT_HAS(page(core_of(&trio, 0), "/overview"),
               "\"health\":\"\\\"\\\\\\u000a\\u003c\\ufffd\\ufffd\\ufffd\\ufffd\\u009b\xc3\xa4"
               "\\ufffd\\ufffd\",");
    numbers[0] = 43;
    for (uint16_t tag = 4; tag <= 7; tag++) {
        body.size = 0;
        put_field(&body, 1, slice_of(numbers, sizeof numbers[0]));
        put_field(&body, tag, slice_text("short"));
        EXPECT_EQ(hear(&trio, WIRE_VITALS, &body), ERR_CORRUPT);
        EXPECT_EQ(seen(&trio, 0, 1)->report.numbers.uptime_s, 42);
    }
    body.size = 6 + sizeof numbers[0];
    EXPECT_EQ(hear(&trio, WIRE_VITALS, &body), OK);
    EXPECT_EQ(seen(&trio, 0, 1)->report.numbers.uptime_s, 43);
    EXPECT_EQ(seen(&trio, 0, 1)->report.numbers.keys, VITALS_UNKNOWN);
    body.size--;
    EXPECT_EQ(hear(&trio, WIRE_HISTORY, &body), ERR_CORRUPT);
    buf_close(&body);
    trio_close(&trio);
}

TEST(vitals, the_command_speaks_both_protocols)
{
    struct trio trio;
    trio_open(&trio);
    const char *reply = trio_ask(&trio, 1, "KV.OVERVIEW\r\n", 5);
    uint64_t size = 0;
    EXPECT_EQ(resp_skip(slice_text(reply), &size), RESP_OK);
    EXPECT_EQ(size, strlen(reply));
    EXPECT_HAS(reply, "*52\r\n$4\r\nnode\r\n$1\r\nb\r\n");
    EXPECT_HAS(reply, "voter\r\n:1\r\n");
    EXPECT_HAS(reply, "memory_bytes\r\n$-1\r\n");
    EXPECT_TEXT(trio_ask(&trio, 1, "KV.OVERVIEW HISTORY 1\r\n", 5), "-ERR syntax error\r\n");
    (void)trio_ask(&trio, 1, "HELLO 3\r\n", 5);
    reply = trio_ask(&trio, 1, "KV.OVERVIEW\r\nkv.overview history\r\n", 5);
    EXPECT_HAS(reply, "voter\r\n#t\r\n");
    EXPECT_HAS(reply, "memory_bytes\r\n_\r\n");
    EXPECT_HAS(reply, "%8\r\n$7\r\nstep_ms\r\n:5000\r\n");
    trio_close(&trio);
}

TEST(history, steps_have_means_and_those_that_were_missed_are_gaps)
{
    static struct history history;
    history_advance(&history, 1000);
    history_add(&history, &(struct history_point){.values = {100}});
    history_add(&history, &(struct history_point){.values = {300, 1}});
    history_advance(&history, 1000 + 2 * HISTORY_STEP_MS);
    EXPECT_EQ(history.count, 3);
    EXPECT_EQ(history_at(&history, 2)->values[HISTORY_COMMANDS], 200);
    EXPECT_EQ(history_at(&history, 2)->values[HISTORY_ERRORS], 1);
    EXPECT_EQ(history_at(&history, 1)->values[HISTORY_COMMANDS], HISTORY_GAP);
    history_advance(&history, UINT64_C(1) << 40);
    EXPECT_EQ(history.count, HISTORY_POINTS);
    for (uint32_t back = 0; back < HISTORY_POINTS; back++) {
        EXPECT_EQ(history_at(&history, back)->values[HISTORY_COMMANDS], HISTORY_GAP);
    }
}

TEST(events, a_link_that_flaps_is_listed_each_time_and_pushes_out_nothing_else)
{
    static struct events events;
    events_insert(&events, &(struct event){.id = 1, .kind = EVENT_REPAIR});
    for (uint32_t i = 1; i <= 2 * EVENTS_MAX; i++) {
        struct event event = {
            .id = 1000 + i, .kind = EVENT_LINK, .topic = 5, .state = i % 2, .at_ms = 1000L * i};
        events_insert(&events, &event);
        event.id += 1000;
        event.at_ms += i % 3 == 0 ? -200 : 200; /* as another node saw it */
        events_insert(&events, &event);
        EXPECT_EQ(events.count, i < EVENTS_MAX ? i + 1 : EVENTS_MAX);
    }
    EXPECT_EQ(events.list[0].kind, EVENT_REPAIR);
    EXPECT_EQ(events.list[EVENTS_MAX - 1].id, 1000 + 2 * EVENTS_MAX);
}

TEST(vitals, each_member_tells_how_long_its_syncs_take)
{
    struct trio trio;
    trio_open(&trio);
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 2100), "+OK\r\n");
    const char *overview = page(core_of(&trio, 1), "/overview");
    EXPECT_HAS(overview, "\"sync_p99_us\":");
    EXPECT_TRUE(strstr(overview, "\"sync_p99_us\":null") == NULL);
    trio_close(&trio);
}
