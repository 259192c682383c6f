/* scenario_search.c - searches of a split database without locks (docs/internals/validated-reads.md). */
#include <stdio.h>
#include <stdlib.h>

#include "node/engine/slots/ownership.h"
#include "node/runtime/sharding.h"
#include "node/search/indexer.h"
#include "node/sharding/router/router_inner.h"
#include "tests/sim/scenario_twopc.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/sharding/migration/migration_inner.h"

#define DELAY_MS 100u
#define SEARCH "FT.SEARCH i @g:{x} NOCONTENT"
#define NONE "*1\r\n:0\r\n"
#define ONLY_C "*2\r\n:1\r\n$4\r\nd{c}\r\n"
#define ONLY_P "*2\r\n:1\r\n$4\r\nd{p}\r\n"
#define BOTH "*3\r\n:2\r\n$4\r\nd{c}\r\n$4\r\nd{p}\r\n"
#define LAST_PAGE "FT.SEARCH i * SORTBY g LIMIT 2 2 RETURN 1 f"
#define ROW_WITH(key, f) "$4\r\n" key "\r\n*2\r\n$1\r\nf\r\n$1\r\n" f "\r\n"
#define PAGE_WITH(f) "*5\r\n:4\r\n" ROW_WITH("d{c}", f) ROW_WITH("d{p}", f)

static const struct distributed_stats *router_stats(struct sim *sim)
{
    return &sim_core(sim, 0, 0)->core->shard->distributed.stats;
}

static void run(struct sim_session *client, const char *line)
{
    const char *reply = scenario_call(client, line);
    if (reply[0] == '-' || reply[0] == 0) EXPECT_TEXT(reply, line);
}

static struct sim *begin_with_index(uint64_t seed)
{
    struct sim *sim = begin(seed);
    run(scenario_connect(sim, 0), "FT.CREATE i PREFIX 1 d SCHEMA g TAG");
    sim_run_for(sim, 100);
    return sim;
}

static void end_without_locks(struct sim *sim)
{
    EXPECT_EQ(sim_core(sim, 0, 0)->core->shard->snapshots.fallback_count, 0);
    scenario_end(sim);
}

/* The number of shards that have yet to answer the current round of node 0. */
static int pending_count(struct sim *sim)
{
    const struct router *router = sim_core(sim, 0, 0)->core->sharding->router;
    LIST_EACH(const struct router_client, client, &router->clients, all) {
        if (client->round != NULL) return __builtin_popcountll(client->round->pending);
    }
    return 0;
}

static struct sim *awaiting_round;
static int awaited_count; /* The shards that the round goes to. */

/* This follows every event, because the replica may request its read index within a step of RUN_UNTIL. */
static void freeze_if_round_is_sent(enum sim_event_kind kind)
{
    struct sim *sim = awaiting_round;
    (void)kind; /* Any event may send the round. */
    if (pending_count(sim) != awaited_count) return;
    sim_freeze(sim, sim_core(sim, PARTICIPANT, 0)->id, DELAY_MS);
    sim->on_event = NULL;
}

/* Runs until the round after the present one has been sent, and then holds up the participant's replica. */
static void delay_round_of(struct sim *sim, int shard_count)
{
    RUN_UNTIL(sim, pending_count(sim) > 0 && pending_count(sim) < shard_count)
    awaited_count = shard_count;
    awaiting_round = sim;
    sim->on_event = freeze_if_round_is_sent;
    RUN_UNTIL(sim, sim->on_event == NULL)
    sim_run_for(sim, 10);
}

static void delay_next_round(struct sim *sim)
{
    delay_round_of(sim, SHARD_COUNT);
}

/* The other shards execute first. Then d{c} begins to match, and then d{p} changes. */
TEST(search, a_result_with_a_change_has_the_writes_before_it)
{
    static const struct {
        const char *setup[2], *changes[2], *reply;
    } cases[] = {
        {{NULL}, {"HSET d{p} g x"}, BOTH},
        {{"HSET d{p} g x"}, {"DEL d{p}"}, ONLY_C},
        {{"HSET d{p} g x"}, {"HSET d{p} g y"}, ONLY_C},
        {{"HSET d{p} g x", "PEXPIRE d{p} 70"}, {NULL}, ONLY_C},
        {{"HSET d{p} g x f 0", "HPEXPIRE d{p} 70 FIELDS 1 g"}, {NULL}, ONLY_C},
        /* The frozen replica never indexes the version in between. */
        {{NULL}, {"HSET d{p} g x", "DEL d{p}"}, ONLY_C},
        /* A document that does not match is no conflict. */
        {{"HSET d{p} g x"}, {"HSET d{p}2 g y"}, ONLY_P},
    };
    struct sim *sim = begin_with_index(1);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        run(writer, "DEL d{c} d{p}");
        for (uint32_t at = 0; at < 2 && cases[i].setup[at] != NULL; at++)
            run(writer, cases[i].setup[at]);
        sim_session_send(reader, SEARCH);
        delay_next_round(sim);
        run(writer, "HSET d{c} g x");
        for (uint32_t at = 0; at < 2 && cases[i].changes[at] != NULL; at++)
            run(writer, cases[i].changes[at]);
        EXPECT_TEXT(receive(reader), cases[i].reply);
    }
    EXPECT_EQ(router_stats(sim)->fallback_count, 0);
    end_without_locks(sim);
}

TEST(search, it_waits_for_the_intent_of_an_acknowledged_transaction)
{
    struct sim *sim = begin_with_index(2);
    struct sim_session *writer = scenario_connect(sim, 1);
    run(writer, "HSET d{c} g x");
    run(writer, "HSET d{p} g x");
    send_until(writer, "DEL d{c} d{p}", DECIDING);
    /* This replica relays the decision. */
    sim_freeze(sim, sim_core(sim, COORDINATOR, PARTICIPANT)->id, 2 * DELAY_MS);
    EXPECT_TEXT(receive(writer), ":2\r\n");
    EXPECT_TEXT(scenario_call(scenario_connect(sim, 0), SEARCH), NONE);
    end_without_locks(sim);
}

/* Creates @key in the participant, and returns while that shard has yet to read its snapshot. */
static void search_until_cut(struct sim *sim, struct sim_session *reader,
                             struct sim_session *writer, const char *key)
{
    const uint64_t conflict_count = router_stats(sim)->conflict_count;
    sim_session_send(reader, SEARCH);
    for (uint32_t i = 1; i <= 2; i++) {
        delay_next_round(sim);
        sim_session_send(writer, "HSET %s %s", key, i == 1 ? "g x" : "f 1");
        EXPECT_TEXT(receive(writer), ":1\r\n");
        RUN_UNTIL(sim, router_stats(sim)->conflict_count == conflict_count + i)
    }
    delay_next_round(sim);
}

TEST(search, after_two_conflicts_it_reads_a_cut_while_writes_continue)
{
    struct sim *sim = begin_with_index(3);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    search_until_cut(sim, reader, writer, "d{p}");
    run(writer, "HSET d{c} g x");
    run(writer, "DEL d{p}");
    EXPECT_EQ(pending_count(sim), 1);
    EXPECT_TEXT(receive(reader), ONLY_P);
    EXPECT_EQ(router_stats(sim)->fallback_count, 1);

    sim_run_for(sim, 4000);
    assert_null(leader_of(sim, PARTICIPANT)->snapshots.oldest);
    end_without_locks(sim);
}

static bool is_cheap_to_pause(struct sim *sim)
{
    return ownership_pause_is_cheap(leader_of(sim, COORDINATOR),
                                    (struct slot_range){.last = SLOT_COUNT - 1});
}

/* Returns the snapshot that the coordinator's shard retains for a search. */
static struct read_snapshot *retain_cut(struct sim *sim)
{
    struct sim_session *reader = scenario_connect(sim, 0);
    search_until_cut(sim, reader, scenario_connect(sim, 1), "d{p}");
    EXPECT_TEXT(receive(reader), ONLY_P);
    assert_non_null(leader_of(sim, COORDINATOR)->snapshots.oldest);
    return leader_of(sim, COORDINATOR)->snapshots.oldest;
}

TEST(search, a_cutover_waits_for_the_readers_of_a_cut)
{
    struct sim *sim = begin_with_index(20);
    (void)retain_cut(sim);
    sim_run_for(sim, 2000);
    EXPECT_FALSE(is_cheap_to_pause(sim));
    sim_run_for(sim, 2000);
    EXPECT_TRUE(is_cheap_to_pause(sim));
    scenario_end(sim);
}

/* Overwrites a key until compactions have replaced more than the retention. */
static void churn(struct sim_session *writer)
{
    static char line[6000] = "SET c ";
    scenario_noise(line + 6, sizeof line - 7, 1);
    for (uint32_t i = 0; i < 200; i++) run(writer, line);
    sim_run_for(writer->sim, 500);
}

TEST(search, compactions_spare_its_snapshot_for_a_while)
{
    struct sim *sim = begin_with_index(21);
    struct shard *shard = leader_of(sim, COORDINATOR);
    struct read_snapshot *snapshot = retain_cut(sim);
    snapshot->retained_ms = UINT64_MAX; /* As if a reader had it. */
    churn(scenario_connect(sim, 1));
    assert_ptr_equal(shard->snapshots.oldest, snapshot);

    sim_run_for(sim, 10000);
    assert_null(shard->snapshots.oldest);
    scenario_end(sim);
}

TEST(search, locks_between_distant_shards_succeed_at_the_first_attempt)
{
    struct sim *sim = begin_with_index(22);
    struct sim_session *reader = scenario_connect(sim, 0);
    run(reader, "KV.RANGE a z");
    delay_links(sim, 30);
    const uint64_t count = router_stats(sim)->restart_count;
    run(reader, "KV.RANGE a z");
    EXPECT_EQ(router_stats(sim)->restart_count, count);

    run(reader, "MULTI");
    run(reader, SEARCH);
    run(reader, "EXEC");
    EXPECT_EQ(router_stats(sim)->restart_count, count);
    scenario_end(sim);
}

TEST(search, a_cut_between_very_distant_shards_succeeds_at_the_second_attempt)
{
    struct sim *sim = begin_with_index(22);
    struct sim_session *reader = scenario_connect(sim, 0);
    run(reader, "KV.RANGE a z");
    delay_links(sim, 70);
    const uint64_t count = router_stats(sim)->restart_count;
    run(reader, "KV.RANGE a z");
    EXPECT_EQ(router_stats(sim)->restart_count, count + 1);
    scenario_end(sim);
}

/* The last page has one row of each of two shards, which both have too many to send their fields at once. */
static struct sim *begin_with_pages(uint64_t seed)
{
    struct sim *sim = begin_with_index(seed);
    struct sim_session *writer = scenario_connect(sim, 1);
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        sim_core(sim, shard, 0)->config.slice_units = 100;
        sim_shard_leader(sim, shard)->config.slice_units = 100;
    }
    run(writer, "HSET d{c}0 g a");
    run(writer, "HSET d{p}1 g a");
    run(writer, "HSET d{c} g x f 0");
    run(writer, "HSET d{p} g x f 0");
    return sim;
}

/* Call during the round that selects. Returns once the other shard has sent its fields. */
static void delay_fetch(struct sim *sim)
{
    delay_round_of(sim, 2);
}

TEST(search, a_late_page_restarts_only_if_one_of_its_keys_changes_before_the_fetch)
{
    struct sim *sim = begin_with_pages(7);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    for (uint32_t i = 0; i < 2; i++) {
        sim_session_send(reader, LAST_PAGE);
        delay_next_round(sim);
        delay_fetch(sim);
        run(writer, i == 0 ? "HSET d{c}0 f 1" : "HSET d{c} f 1");
        run(writer, i == 0 ? "HSET d{p}1 f 1" : "HSET d{p} f 1");
        EXPECT_TEXT(receive(reader), i == 0 ? PAGE_WITH("0") : PAGE_WITH("1"));
        EXPECT_EQ(router_stats(sim)->conflict_count, i);
    }
    end_without_locks(sim);
}

TEST(search, a_late_page_is_fetched_from_its_cut_while_its_keys_change)
{
    struct sim *sim = begin_with_pages(8);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    sim_session_send(reader, LAST_PAGE);
    for (uint32_t i = 1; i <= 2; i++) {
        delay_next_round(sim);
        run(writer, "HINCRBY d{p}1 f 1");
        RUN_UNTIL(sim, router_stats(sim)->conflict_count == i)
    }
    delay_next_round(sim);
    run(writer, "HSET d{c} f 1");
    run(writer, "DEL d{p}");
    EXPECT_TEXT(receive(reader), PAGE_WITH("0"));
    EXPECT_EQ(router_stats(sim)->conflict_count, 2);
    end_without_locks(sim);
}

#define CURSOR "FT.AGGREGATE i * LOAD 1 f WITHCURSOR"
#define CURSOR_WITH(value) "*2\r\n*3\r\n:2\r\n" TWO(f, value) TWO(f, value) ":0\r\n"

TEST(search, the_fixed_rows_of_a_cursor_are_of_one_instant)
{
    struct sim *sim = begin_with_index(17);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    run(writer, "HSET d{c} f 0");
    run(writer, "HSET d{p} f 0");
    sim_session_send(reader, CURSOR);
    delay_next_round(sim);
    delay_next_round(sim); /* The other shards have loaded their rows. */
    run(writer, "HSET d{c} f 1");
    run(writer, "HSET d{p} f 1");
    EXPECT_TEXT(receive(reader), CURSOR_WITH(1));
    EXPECT_EQ(router_stats(sim)->conflict_count, 1);
    end_without_locks(sim);
}

#define EXPORT_COUNT 120u
#define EIGHT_TIMES "\"format('%s%s%s%s%s%s%s%s',@t,@t,@t,@t,@t,@t,@t,@t)\" AS t"

/* The rows are too large for the cursor when it is opened, and small when they are read. Returns its id. */
static unsigned long long open_export(struct sim *sim, struct sim_session *client)
{
    char line[256];
    struct config *config = &sim_core(sim, 0, 0)->config;
    const uint64_t memory_size = config->memory_size;
    for (uint32_t i = 0; i < EXPORT_COUNT; i++) {
        (void)snprintf(line, sizeof line, "HSET d%03u n %u t %s", i, i,
                       i == 0 ? "x" : "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
        run(client, line);
    }
    config->memory_size = 64 * MIB;
    const char *reply = scenario_call(client, "FT.AGGREGATE i * LOAD 2 n t APPLY " EIGHT_TIMES
                                              " APPLY " EIGHT_TIMES " APPLY " EIGHT_TIMES
                                              " APPLY " EIGHT_TIMES
                                              " APPLY substr(@t,4096,-1) AS t WITHCURSOR COUNT 1");
    config->memory_size = memory_size;
    EXPECT_TRUE(starts_with(reply, "*2\r\n*2\r\n:120\r\n"));
    const unsigned long long id = strtoull(strrchr(reply, ':') + 1, NULL, 10);
    for (uint32_t i = 0; i < EXPORT_COUNT; i++) {
        (void)snprintf(line, sizeof line, "HSET d%03u t x", i);
        run(client, line);
    }
    return id;
}

TEST(search, an_export_skips_no_key_while_slots_move_and_a_leader_stalls)
{
    struct sim *sim = begin_with_index(18);
    struct sim_session *client = scenario_connect(sim, 0);
    const unsigned long long id = open_export(sim, client);
    uint64_t operation = scenario_shard_submit(sim, "MERGE 0 2");
    for (uint32_t i = 1; i < EXPORT_COUNT; i++) {
        char row[64];
        if (i == EXPORT_COUNT / 2) {
            scenario_shard_wait(sim, operation);
            operation = scenario_shard_submit(sim, "SPLIT 0");
        }
        if (i == EXPORT_COUNT - 5) sim_freeze(sim, sim_shard_leader(sim, PARTICIPANT)->id, 2000);
        sim_session_send(client, "FT.CURSOR READ i %llu", id);
        (void)snprintf(row, sizeof row, "\r\n%u\r\n$1\r\nt\r\n$0\r\n", i);
        const char *reply = receive(client);
        if (strstr(reply, row) == NULL) EXPECT_TEXT(reply, row);
    }
    scenario_shard_wait(sim, operation);
    scenario_end(sim);
}

TEST(search, a_change_that_only_the_vector_subquery_sees_is_a_conflict)
{
    struct sim *sim = begin(9);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    run(reader, "FT.CREATE i SCHEMA t TEXT v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2");
    sim_run_for(sim, 100);
    sim_session_send(reader, "FT.HYBRID i SEARCH fox VSIM @v $q PARAMS 2 q aa");
    delay_next_round(sim);
    run(writer, "HSET d{c} t fox");
    run(writer, "HSET d{p} v ab");
    EXPECT_TRUE(starts_with(receive(reader), "*8\r\n+total_results\r\n:2\r\n"));
    end_without_locks(sim);
}

TEST(search, a_cut_omits_the_moved_keys_that_a_cleanup_has_deleted_since)
{
    struct sim *sim = begin_with_index(6);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 1);
    run(writer, "HSET d{p} g x");
    run(writer, "HSET d{c} g x");
    scenario_shard_run(sim, "MERGE 0 2");
    struct shard *source = leader_of(sim, PARTICIPANT);
    const uint64_t split = scenario_shard_submit(sim, "SPLIT 0");
    RUN_UNTIL(sim, ownership_slot_count(source, 0) < SLOT_COUNT / 2)
    source->migration->cleanup.next_ms = UINT64_MAX;
    sim_run_for(sim, 300);

    search_until_cut(sim, reader, writer, "d{b}");
    EXPECT_TRUE(ownership_has_foreign_keys(source, 0));
    source->migration->cleanup.next_ms = 0;
    RUN_UNTIL(sim, !ownership_has_foreign_keys(source, 0))
    EXPECT_EQ(pending_count(sim), 1);
    EXPECT_TRUE(starts_with(receive(reader), "*4\r\n:3\r\n"));
    scenario_shard_wait(sim, split);
    end_without_locks(sim);
}

TEST(search, a_replica_without_a_complete_index_passes_it_on)
{
    struct sim *sim = begin_with_index(4);
    struct sim_session *client = scenario_connect(sim, 0);
    struct core *replica = sim_core(sim, PARTICIPANT, 0)->core;
    run(client, "HSET d{p} g x");
    uint64_t read_count = leader_of(sim, PARTICIPANT)->read_count;
    EXPECT_TEXT(scenario_call(client, SEARCH), ONLY_P);
    EXPECT_EQ(leader_of(sim, PARTICIPANT)->read_count, read_count);

    struct indexer_index *index = indexer_find(replica, indexer_next(replica, NULL)->key);
    store_changes(replica->shard->store)->is_due = index->is_building = true;
    index->retry_ms = UINT64_MAX;
    EXPECT_TEXT(scenario_call(client, SEARCH), ONLY_P);
    EXPECT_EQ(leader_of(sim, PARTICIPANT)->read_count, read_count + 2);
    end_without_locks(sim);
}

TEST(search, it_ends_with_its_client_or_its_permission)
{
    struct sim *sim = begin_with_index(5);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *admin = scenario_connect(sim, 1);
    run(admin, "ACL SETUSER app on nopass ~* +@all");
    run(reader, "AUTH app any");
    sim_session_send(reader, SEARCH "\r\nGET p");
    delay_next_round(sim);
    sim_session_send(admin, "ACL SETUSER app -ft.search");
    EXPECT_TRUE(starts_with(receive(reader), "-NOPERM"));
    EXPECT_TEXT(receive(reader), ONE(0));

    reader = scenario_connect(sim, 0);
    sim_session_send(reader, SEARCH);
    delay_next_round(sim);
    sim_session_close(reader);
    sim_run_for(sim, 20);
    EXPECT_EQ(pending_count(sim), 0);
    end_without_locks(sim);
}

TEST(search, after_one_slow_conflict_it_reads_a_cut)
{
    struct sim *sim = begin_with_index(10);
    struct sim_session *reader = scenario_connect(sim, 0);
    sim_session_send(reader, SEARCH);
    delay_next_round(sim);
    sim_freeze(sim, sim_core(sim, PARTICIPANT, 0)->id, 220);
    run(scenario_connect(sim, 1), "HSET d{p} g x");

    EXPECT_TEXT(receive(reader), ONLY_P);
    EXPECT_EQ(router_stats(sim)->conflict_count, 1);
    EXPECT_EQ(router_stats(sim)->fallback_count, 1);
    end_without_locks(sim);
}

/* Starts a search, and returns the host that withholds its last round from the participant. */
static struct sim_host *hold_last_round(struct sim_session *reader)
{
    struct sim *sim = reader->sim;
    struct sim_host *host = &sim_core(sim, PARTICIPANT, 0)->host;
    /* The coordinator's shard answers the first round last. */
    sim_freeze(sim, sim_core(sim, COORDINATOR, 0)->id, DELAY_MS / 2);
    sim_session_send(reader, SEARCH);
    sim_run_for(sim, DELAY_MS / 4);
    EXPECT_EQ(pending_count(sim), 1);

    host->held_types = 1u << BUS_CHANNEL;
    RUN_UNTIL(sim, host->held.size > 0 && pending_count(sim) == 1)
    host->held_types = 0;
    return host;
}

TEST(search, the_migration_of_another_database_is_no_conflict)
{
    struct sim *sim = begin_with_index(11);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_host *host = hold_last_round(reader);
    scenario_shard_run(sim, "MOVE 1 2");
    EXPECT_EQ(pending_count(sim), 1);

    sim_host_deliver_held(host);
    EXPECT_TEXT(receive(reader), NONE);
    EXPECT_EQ(router_stats(sim)->conflict_count, 0);
    end_without_locks(sim);
}

/* Core 0 rolls a write back, and then merges the rows. */
TEST(search, it_is_not_charged_for_a_write_that_was_rolled_back)
{
    struct sim *sim = begin_with_index(12);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    run(writer, "SETRANGE b 16375 x");
    run(writer, "KV.BUDGET 0 MAXBYTES 1");
    sim_run_for(sim, 1500);
    EXPECT_TRUE(starts_with(scenario_call(writer, "SET {b}new 1"), "-OOM"));

    struct sim_host *host = hold_last_round(reader);
    EXPECT_TRUE(starts_with(
        scenario_call(writer, "KV.ONCE id 1 KV.TXN THEN 2 3 SET {b}new 1 2 GET b"), "-TOOBIG"));
    sim_host_deliver_held(host);
    EXPECT_TEXT(receive(reader), NONE);
    end_without_locks(sim);
}

/* The router gets the shard's reply and the invalidation together, and the client then sends nothing. */
TEST(search, an_invalidation_behind_the_reply_of_a_shard_follows_at_once)
{
    struct sim *sim = begin_with_index(16);
    struct sim_session *cache = scenario_connect(sim, 0);
    struct sim_host *router = &sim->nodes[0].host;
    run(cache, "HELLO 3");
    run(cache, "CLIENT TRACKING ON");
    run(cache, "GET p");

    sim_host_deliver_held(hold_last_round(cache));
    router->held_types = 1u << BUS_CHANNEL;
    RUN_UNTIL(sim, router->held.size > 0)
    const uint64_t reply_size = router->held.size;
    run(scenario_connect(sim, PARTICIPANT), "SET p 1");
    RUN_UNTIL(sim, router->held.size > reply_size)
    sim_host_deliver_held(router);

    /* A copy may overtake the reply. */
    const char *reply = receive(cache);
    while (reply[0] == '>') reply = receive(cache);
    EXPECT_EQ(reply[0], '%');
    EXPECT_TEXT(sim_session_receive(cache, 5), ">2\r\n$10\r\ninvalidate\r\n*1\r\n" ONE(p));
    end_without_locks(sim);
}
