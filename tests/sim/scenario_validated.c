/* scenario_validated.c - reads across shards without locks (docs/internals/validated-reads.md). */
#include "tests/sim/scenario_twopc.h"

#define DELAY_MS 100u

static const struct distributed_stats *router_stats(struct sim *sim)
{
    return &sim_core(sim, 0, 0)->core->shard->distributed.stats;
}

/* Delays what the router of node 0 sends to @shard. The shard keeps its quorum. */
static void delay(struct sim *sim, uint32_t shard, uint64_t ms)
{
    sim_freeze(sim, sim_core(sim, shard, 0)->id, ms);
}

/* Returns a client of node 0, whose router then has current floors. */
static struct sim_session *connect_reader(struct sim *sim)
{
    struct sim_session *reader = scenario_connect(sim, 0);
    EXPECT_EQ(scenario_call(reader, "EXISTS b c p")[0], ':');
    return reader;
}

static void run(struct sim_session *writer, const char *line)
{
    const char *reply = scenario_call(writer, line);
    if (reply[0] == '-' || reply[0] == 0) EXPECT_TEXT(reply, line);
}

TEST(validated, a_waiting_read_holds_no_locks)
{
    struct sim *sim = begin(1);
    struct sim_session *reader = connect_reader(sim);
    struct sim_session *writer = scenario_connect(sim, 1);
    const struct distributed_stats before = *router_stats(sim);
    sim_freeze(sim, sim_core(sim, PARTICIPANT, PARTICIPANT)->id, DELAY_MS);
    sim_session_send(reader, "MGET c p");
    sim_run_for(sim, 10);
    sim_session_send(writer, "SET c 1");
    EXPECT_TEXT(sim_session_receive(writer, 40), OK_REPLY);
    EXPECT_TEXT(receive(reader), TWO(0, 0));
    EXPECT_EQ(router_stats(sim)->validated_count, before.validated_count + 1);
    EXPECT_EQ(router_stats(sim)->conflict_count, before.conflict_count);
    scenario_end(sim);
}

/* The second read executes first. Then c changes, and then p. */
TEST(validated, a_read_that_follows_a_change_sees_the_writes_before_it)
{
    static const struct {
        const char *setup[3], *change, *read, *reply;
    } cases[] = {
        {{"SET p 0"}, "SET p 1", "GET p", ONE(1)},
        {{"SET p 0"}, "DEL p", "GET p", NIL},
        {{NULL}, "SET p 1", "GET p", ONE(1)},
        {{"SET p 0 EX 100"}, "PERSIST p", "TTL p", ":-1"},
        {{"SET p 0 PX 70"}, "PING", "GET p", NIL},
        {{"HSET p f 0 g 0", "HPEXPIRE p 70 FIELDS 1 f"}, "PING", "HLEN p", ":1"},
        {{"HSET p f 0", "HEXPIRE p 70 FIELDS 1 f"}, "HINCRBY p f 1", "HGET p f", ONE(1)},
        {{"SETBIT p 120000 1"}, "SETBIT p 1 1", "GETBIT p 1", ":1"},
        {{"XADD p 1 f v", "XGROUP CREATE p g 0"},
         "XREADGROUP GROUP g a STREAMS p >",
         "XPENDING p g",
         "*4\r\n:1"},
        {{"XADD p 1 f v", "XGROUP CREATE p g 0", "XREADGROUP GROUP g a STREAMS p >"},
         "XACK p g 1",
         "XPENDING p g",
         "*4\r\n:0"},
    };
    struct sim *sim = begin(2);
    struct sim_session *writer = scenario_connect(sim, 1);
    sim_core(sim, PARTICIPANT, PARTICIPANT)->config.sweep_interval_ms = 60000;
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        reset(sim);
        run(writer, "DEL p");
        for (uint32_t at = 0; at < 3 && cases[i].setup[at] != NULL; at++)
            run(writer, cases[i].setup[at]);
        struct sim_session *reader = connect_reader(sim);
        delay(sim, PARTICIPANT, DELAY_MS);
        sim_session_send(reader, "%s\r\nGET c", cases[i].read);
        sim_run_for(sim, 10);
        run(writer, "SET c 1");
        run(writer, cases[i].change);
        EXPECT_TRUE(starts_with(receive(reader), cases[i].reply));
        if (strcmp(receive(reader), ONE(1)) != 0) EXPECT_TEXT(cases[i].change, "a conflict");
        sim_session_close(reader);
    }
    EXPECT_EQ(router_stats(sim)->fallback_count, 0);
    scenario_end(sim);
}

TEST(validated, a_write_in_flight_is_a_change)
{
    struct sim *sim = begin(12);
    struct sim_session *reader = connect_reader(sim);
    struct sim_session *writer = scenario_connect(sim, 1);
    delay(sim, PARTICIPANT, DELAY_MS);
    sim_session_send(reader, "MGET c p");
    sim_run_for(sim, 10);
    run(writer, "SET c 1");
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, PARTICIPANT, node)->disk.stalled_until = sim->now + (DELAY_MS + 20) * SIM_MS;
    sim_session_send(writer, "SET p 1");
    EXPECT_TEXT(receive(reader), TWO(1, 1));
    scenario_end(sim);
}

/* The floor of the participant is older than its slots. Its log has no trace of a key that was deleted before they
 * arrived, and the router cannot know when that was. */
TEST(validated, a_delete_in_another_log_is_not_excluded_by_an_old_floor)
{
    struct sim *sim = begin(13);
    struct sim_session *reader = connect_reader(sim);
    scenario_shard_run(sim, "SPLIT 1");
    sim_run_for(sim, 200);
    const uint64_t conflict_count = router_stats(sim)->conflict_count;
    run(reader, "SELECT 1");
    EXPECT_TEXT(scenario_call(reader, "EXISTS b c p"), ":0\r\n");
    EXPECT_EQ(router_stats(sim)->conflict_count, conflict_count + 1);
    scenario_end(sim);
}

TEST(validated, a_read_sees_all_or_nothing_of_a_flush_or_swap)
{
    for (uint32_t is_swap = 0; is_swap < 2; is_swap++) {
        struct sim *sim = begin(3);
        transfer(sim, BYSTANDER, 1); /* Its messages must not pass the delayed replica. */
        struct sim_session *reader = connect_reader(sim);
        delay(sim, PARTICIPANT, 2 * DELAY_MS);
        sim_session_send(reader, "EXISTS c p");
        sim_run_for(sim, 10);
        run(scenario_connect(sim, 1), is_swap ? "SWAPDB 0 1" : "FLUSHDB");
        EXPECT_TEXT(receive(reader), ":0\r\n");
        scenario_end(sim);
    }
}

/* The participant is read before the transaction, and the coordinator after its decision. */
TEST(validated, the_check_after_the_anchor_waits_for_intents)
{
    struct sim *sim = begin(4);
    struct sim_session *reader = connect_reader(sim);
    delay(sim, COORDINATOR, DELAY_MS);
    sim_session_send(reader, "MGET c p");
    sim_run_for(sim, 10);
    send_until(scenario_connect(sim, 1), "MSET c 1 p 1", DECIDING);
    /* This replica relays the decision. */
    sim_freeze(sim, sim_core(sim, COORDINATOR, PARTICIPANT)->id, 2 * DELAY_MS);
    EXPECT_TEXT(receive(reader), TWO(1, 1));
    scenario_end(sim);
}

TEST(validated, a_stalled_transaction_delays_only_the_readers_of_its_keys)
{
    struct sim *sim = begin(5);
    struct sim_session *reader = connect_reader(sim);
    struct sim_session *pipeline = connect_reader(sim);
    struct sim_session *writer = scenario_connect(sim, 0);
    send_until(scenario_connect(sim, 1), "MSET c 1 p 1", DECIDING);
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_freeze(sim, sim_core(sim, COORDINATOR, node)->id, 250);
    sim_session_send(reader, "MGET b p");
    sim_session_send(pipeline, "GET {p}other\r\nGET b\r\nGET p");
    sim_run_for(sim, DELAY_MS);
    EXPECT_TEXT(sim_session_receive(pipeline, 1), NIL);
    EXPECT_TEXT(sim_session_receive(pipeline, 1), ONE(0));
    sim_session_send(writer, "SET b 2");
    EXPECT_TEXT(sim_session_receive(writer, 40), OK_REPLY);
    EXPECT_TEXT(receive(reader), TWO(2, 1));
    EXPECT_TEXT(receive(pipeline), ONE(1));
    scenario_end(sim);
}

static void repeat_line(struct sim_session *session, bool is_timer)
{
    if (is_timer) sim_session_send(session, "%s", (const char *)session->context);
    while (sim_session_receive(session, 0)[0] != 0)
        sim_session_send(session, "%s", (const char *)session->context);
}

/* Two clients of @node repeat @line. */
static void repeat(struct sim *sim, uint32_t node, char *line)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct sim_session *session = scenario_connect(sim, node);
        session->wake = repeat_line;
        session->context = line;
        sim_session_wake_in(session, 1 + i);
    }
    sim_run_for(sim, 20);
}

static void stop_and_end(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_SESSIONS_MAX; i++) sim->sessions[i].wake = NULL;
    scenario_end(sim);
}

TEST(validated, one_busy_shard_is_no_conflict_and_two_fall_back_to_locks)
{
    char lines[][8] = {"SET c 1", "SET p 1"};
    struct sim *sim = begin(6);
    struct sim_session *reader = connect_reader(sim);
    const uint64_t conflict_count = router_stats(sim)->conflict_count;
    repeat(sim, 1, lines[0]);
    for (uint32_t i = 0; i < 20; i++) EXPECT_TEXT(scenario_call(reader, "MGET p c"), TWO(0, 1));
    EXPECT_EQ(router_stats(sim)->conflict_count, conflict_count);
    EXPECT_EQ(router_stats(sim)->fallback_count, 0);

    repeat(sim, 2, lines[1]);
    for (uint32_t i = 0; i < 20; i++) EXPECT_TEXT(scenario_call(reader, "MGET p c"), TWO(1, 1));
    EXPECT_LT(0, router_stats(sim)->fallback_count);
    stop_and_end(sim);
}

/* Node 0 leads both shards, and cannot learn that it has been replaced. */
TEST(validated, a_deposed_leader_does_not_validate)
{
    struct sim *sim = begin(11);
    for (uint32_t shard = COORDINATOR; shard <= PARTICIPANT; shard++) transfer(sim, shard, 0);
    struct sim_session *reader = connect_reader(sim);
    scenario_isolate(sim, 0, true, true);
    sim_session_send(reader, "MGET c p");
    EXPECT_TRUE(starts_with(receive(reader), "-CLUSTERDOWN"));
    sim_net_heal(sim);
    scenario_end(sim);
}

TEST(validated, a_read_survives_the_loss_of_a_leader)
{
    struct sim *sim = begin(7);
    struct sim_session *reader = connect_reader(sim);
    sim_freeze(sim, sim_core(sim, PARTICIPANT, PARTICIPANT)->id, DELAY_MS);
    sim_session_send(reader, "GET b\r\nMGET c p\r\nSET c 1");
    EXPECT_TEXT(sim_session_receive(reader, 20), ONE(0));
    sim_crash(sim, PARTICIPANT, false);
    EXPECT_TEXT(receive(reader), TWO(0, 0));
    EXPECT_TEXT(receive(reader), OK_REPLY);
    EXPECT_EQ(router_stats(sim)->fallback_count, 0);
    scenario_end(sim);
}

/* ---- cuts ------------------------------------------------------------------------------------ */

#define RANGE "KV.RANGE a z COUNT"

static bool is_locked(struct sim *sim, uint32_t shard)
{
    const struct jobs *jobs = &leader_of(sim, shard)->jobs;
    return jobs->count > 0 && job_locked_databases(jobs->list[0]) != 0;
}

TEST(cuts, waiting_readers_share_a_cut_that_began_after_they_arrived)
{
    struct sim *sim = begin(8);
    struct sim_session *first = scenario_connect(sim, 0);
    struct sim_session *later[8];
    const uint64_t cut_count = router_stats(sim)->read_count;
    sim_session_send(first, RANGE);
    RUN_UNTIL(sim, is_locked(sim, COORDINATOR) && is_locked(sim, PARTICIPANT))
    RUN_UNTIL(sim, is_locked(sim, COORDINATOR) != is_locked(sim, PARTICIPANT))
    /* The cut awaits one shard, while the other has released its lock and accepts a write. */
    const uint32_t slow = is_locked(sim, COORDINATOR) ? COORDINATOR : PARTICIPANT;
    sim_freeze(sim, sim_core(sim, slow, slow)->id, 35);
    run(scenario_connect(sim, 1), slow == PARTICIPANT ? "SET {c}new 1" : "SET {p}new 1");
    for (uint32_t i = 0; i < 8; i++) {
        later[i] = scenario_connect(sim, i % 3);
        sim_session_send(later[i], "KV.RANGE a ~ COUNT");
    }
    EXPECT_TEXT(receive(first), ":3\r\n");
    for (uint32_t i = 0; i < 8; i++) EXPECT_TEXT(receive(later[i]), ":4\r\n");
    EXPECT_LE(router_stats(sim)->read_count, cut_count + 2);
    scenario_end(sim);
}

/* Returns the milliseconds of the next second in which the participant is locked. */
static uint32_t locked_ms(struct sim *sim)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < 10000; i++) {
        sim_run_until(sim, sim->now + SIM_MS / 10);
        count += is_locked(sim, PARTICIPANT);
    }
    return count / 10;
}

TEST(cuts, are_paced_only_while_writers_wait)
{
    char lines[][24] = {RANGE, "SET p 1"};
    struct sim *sim = begin(9);
    sim_run_for(sim, DISTRIBUTED_CONTENDED_MS);
    for (uint32_t node = 0; node < sim->node_count; node++) repeat(sim, node, lines[0]);
    EXPECT_LT(200, locked_ms(sim));
    repeat(sim, 2, lines[1]);
    const uint32_t paced_ms = locked_ms(sim);
    EXPECT_LT(10, paced_ms);
    EXPECT_LE(paced_ms, 110);
    stop_and_end(sim);
}

TEST(cuts, the_first_between_distant_shards_takes_one_attempt)
{
    struct sim *sim = begin(11);
    struct sim_session *reader = scenario_connect(sim, 0);
    const uint64_t cut_count = router_stats(sim)->read_count;
    for (uint32_t i = 0; i < SHARD_COUNT * 9; i++)
        sim->net.link_delay[i / 9][i / 3 % 3][i % 3] = 40 * SIM_MS;
    sim_session_send(reader, RANGE);
    RUN_UNTIL(sim, is_locked(sim, COORDINATOR))
    RUN_UNTIL(sim, !is_locked(sim, COORDINATOR))
    RUN_UNTIL(sim, is_locked(sim, COORDINATOR) || router_stats(sim)->read_count > cut_count)
    EXPECT_EQ(router_stats(sim)->read_count, cut_count + 1);
    EXPECT_TEXT(receive(reader), ":3\r\n");
    memset(sim->net.link_delay, 0, sizeof sim->net.link_delay);
    scenario_end(sim);
}

/* Shard 0 coordinates cuts. The stall begins at each point of one. */
TEST(cuts, a_stalled_shard_does_not_stall_the_writes_of_others)
{
    struct sim *sim = begin(10);
    struct sim_session *reader = scenario_connect(sim, 1);
    struct sim_session *writer = scenario_connect(sim, 1);
    for (uint32_t i = 0; i < 16; i++) {
        const uint32_t stalled = i % 2 == 0 ? BYSTANDER : PARTICIPANT;
        reset(sim);
        sim_session_send(reader, RANGE);
        RUN_UNTIL(sim, is_locked(sim, COORDINATOR))
        sim_run_until(sim, sim->now + i / 2 * sim->net.delay_max / 2);
        sim_freeze(sim, sim_core(sim, stalled, stalled)->id, 600);
        sim_session_send(writer, stalled == BYSTANDER ? "SET c 1" : "SET b 1");
        EXPECT_TEXT(sim_session_receive(writer, stalled == BYSTANDER ? 220 : 100), OK_REPLY);
        EXPECT_TEXT(receive(reader), ":3\r\n");
        sim_run_for(sim, 600);
    }
    scenario_end(sim);
}

/* All reads become complete with one message of the stalled shard. */
TEST(validated, large_replies_are_merged_over_several_iterations)
{
    enum { READER_COUNT = 12 };
    struct sim *sim = begin(1);
    struct sim_session *readers[READER_COUNT];
    const struct distributed_stats *stats = &leader_of(sim, BYSTANDER)->distributed.stats;
    for (uint32_t i = 0; i < READER_COUNT; i++) readers[i] = scenario_connect(sim, 0);
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.max_value_size = 64 * KIB;
    EXPECT_TEXT(scenario_call(readers[0], "SETRANGE b 59999 x"), ":60000\r\n");
    EXPECT_EQ(scenario_call(readers[0], "MGET b p")[0], '*'); /* Refreshes the floors. */

    const uint64_t end = stats->validated_count + READER_COUNT;
    sim_freeze(sim, sim_core(sim, PARTICIPANT, PARTICIPANT)->id, 100);
    for (uint32_t i = 0; i < READER_COUNT; i++) sim_session_send(readers[i], "MGET p b b b b b");
    for (const uint64_t limit = sim->now + SIM_SECOND; stats->validated_count < end;) {
        const uint64_t before = stats->validated_count;
        sim_run_until(sim, sim->now + 1);
        EXPECT_LE(stats->validated_count - before, 4);
        EXPECT_LT(sim->now, limit);
    }
    for (uint32_t i = 0; i < READER_COUNT; i++)
        EXPECT_TRUE(starts_with(receive(readers[i]), "*6\r\n" ONE(0) "$60000\r\n"));
    scenario_end(sim);
}
