/* A read of keys that cannot be validated holds its locks only until its shards have opened snapshots. */
#include "node/engine/jobs/job_inner.h"
#include "tests/sim/scenario_twopc.h"

#define LARGE_SIZE 5000000u /* More than a shard returns for a validated read. */

/* With small slices, five keys are enough for a database lock. */
static struct sim *begin_with_large_value(uint64_t seed, bool locks_database)
{
    struct sim *sim = begin(seed);
    struct sim_session *writer = scenario_connect(sim, 0);
    for (uint32_t i = 0; i < sim->core_count; i++)
        sim->nodes[i].config.max_value_size = 2 * LARGE_SIZE;
    sim_session_send(writer, "SETRANGE {c}large %u x", LARGE_SIZE);
    EXPECT_EQ(receive(writer)[0], ':');
    for (uint32_t i = 0; i < sim->core_count && locks_database; i++)
        sim->nodes[i].config.slice_units = 8;
    return sim;
}

static struct sim_session *send_read(struct sim *sim)
{
    struct sim_session *reader = scenario_connect(sim, 0);
    sim_session_send(reader, "MGET c p b absent {c}large");
    return reader;
}

static const struct jobs *jobs_of(struct sim *sim, uint32_t shard)
{
    return &leader_of(sim, shard)->jobs;
}

/* The coordinator stalls when the participant has its snapshot, but has read nothing yet. */
static void stall_coordinator(struct sim *sim)
{
    RUN_UNTIL(sim, jobs_of(sim, PARTICIPANT)->distributed_snapshot_count > 0)
    sim_freeze(sim, sim_core(sim, COORDINATOR, COORDINATOR)->id, 100);
}

static void expect_values(struct sim_session *reader, const char *prefix)
{
    const char *reply = receive(reader);
    if (!starts_with(reply, prefix)) fail_msg("%.80s", reply);
}

TEST(fallback, a_write_neither_waits_for_the_read_nor_appears_in_it)
{
    for (uint32_t locks_database = 0; locks_database < 2; locks_database++) {
        struct sim *sim = begin_with_large_value(1, locks_database);
        struct sim_session *reader = send_read(sim);
        struct sim_session *writer = scenario_connect(sim, PARTICIPANT);
        stall_coordinator(sim);
        sim_session_send(writer, "SET p 1");
        EXPECT_TEXT(sim_session_receive(writer, 50), OK_REPLY);
        expect_values(reader, "*5\r\n" ONE(0) ONE(0) ONE(0) NIL);
        EXPECT_EQ(leader_of(sim, COORDINATOR)->distributed.reads.next_lock_ms != 0, locks_database);
        scenario_end(sim);
    }
}

/* Each result takes more than one step to become a frame. */
TEST(fallback, large_results_arrive_intact)
{
    enum { PIECE_SIZE = 5003, REPEAT_COUNT = 900 };
    static char pieces[2][PIECE_SIZE + 1];
    struct sim *sim = begin(7);
    struct sim_session *client = scenario_connect(sim, 0);
    struct buf keys = {0};
    struct buf expected = {0};
    scenario_noise(pieces[0], PIECE_SIZE, 1);
    scenario_noise(pieces[1], PIECE_SIZE, 2);
    for (uint32_t i = 0; i < 2; i++) {
        sim_session_send(client, "SET %c %s", "cp"[i], pieces[i]);
        EXPECT_TEXT(receive(client), OK_REPLY);
    }

    resp_put_array(&expected, 2 * REPEAT_COUNT);
    for (uint32_t i = 0; i < 2 * REPEAT_COUNT; i++) {
        buf_text(&keys, i % 2 == 0 ? " c" : " p");
        resp_put_text(&expected, pieces[i % 2]);
    }
    sim_session_send(client, "MGET%.*s", (int)keys.size, (const char *)keys.data);
    EXPECT_TRUE(slice_equal(slice_text(receive(client)), buf_slice(&expected)));
    EXPECT_EQ(leader_of(sim, BYSTANDER)->distributed.stats.fallback_count, 1);
    buf_close(&keys);
    buf_close(&expected);
    scenario_end(sim);
}

TEST(fallback, no_snapshot_opens_until_all_shards_are_locked)
{
    struct sim *sim = begin_with_large_value(2, false);
    struct sim_session *reader = send_read(sim);
    struct sim_session *writer = scenario_connect(sim, COORDINATOR);
    RUN_UNTIL(sim, jobs_of(sim, COORDINATOR)->distributed_count > 0)
    sim_freeze(sim, sim_core(sim, PARTICIPANT, PARTICIPANT)->id, 100);
    sim_run_for(sim, 10);
    sim_session_send(writer, "SET c 1");
    EXPECT_TEXT(sim_session_receive(writer, 50), "");
    expect_values(reader, "*5\r\n" ONE(0));
    EXPECT_TEXT(receive(writer), OK_REPLY);
    scenario_end(sim);
}

static bool has_database_lock_or_snapshot(const struct jobs *jobs)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (jobs->list[i]->held_all != 0) return true;
    }
    return jobs->distributed_snapshot_count > 0;
}

/* The participant stalls after it has confirmed its quorum, and for less than the deadline of the lock. */
TEST(fallback, no_snapshot_of_many_keys_opens_until_the_database_is_locked)
{
    struct sim *sim = begin_with_large_value(2, true);
    struct sim_session *reader = send_read(sim);
    struct sim_session *writer = scenario_connect(sim, COORDINATOR);
    RUN_UNTIL(sim, has_database_lock_or_snapshot(jobs_of(sim, COORDINATOR)))
    sim_freeze(sim, sim_core(sim, PARTICIPANT, PARTICIPANT)->id, 30);
    sim_run_for(sim, 5);
    sim_session_send(writer, "SET c 1");
    EXPECT_TEXT(sim_session_receive(writer, 15), "");
    expect_values(reader, "*5\r\n" ONE(0));
    EXPECT_TEXT(receive(writer), OK_REPLY);
    scenario_end(sim);
}

TEST(fallback, reads_of_many_keys_take_turns)
{
    struct sim *sim = begin_with_large_value(5, true);
    const struct shard *shard = leader_of(sim, COORDINATOR);
    struct sim_session *readers[6];
    for (uint32_t i = 0; i < 6; i++) readers[i] = send_read(sim);
    RUN_UNTIL(sim, !list_empty(&shard->distributed.reads.queue))
    EXPECT_EQ(shard->distributed.coordinator_count, 4);
    for (uint32_t i = 0; i < 6; i++) expect_values(readers[i], "*5\r\n" ONE(0));
    EXPECT_TRUE(list_empty(&shard->distributed.reads.admitted));
    EXPECT_EQ(shard->snapshots.fallback_count, 0);
    scenario_end(sim);
}

static bool drop_snapshots(struct sim *sim, uint32_t shard)
{
    const struct jobs *jobs = jobs_of(sim, shard);
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (jobs->list[i]->snapshot != NULL)
            jobs->list[i]->snapshot->loss = READ_SNAPSHOT_TOO_LARGE;
    }
    return leader_of(sim, COORDINATOR)->snapshots.fallback_count > 0;
}

TEST(fallback, a_read_keeps_its_locks_after_two_dropped_snapshots)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct sim *sim = begin_with_large_value(6, true);
        const uint32_t shard = i == 0 ? COORDINATOR : PARTICIPANT;
        const uint64_t read_count = leader_of(sim, shard)->snapshots.read_count;
        struct sim_session *reader = send_read(sim);
        RUN_UNTIL(sim, drop_snapshots(sim, shard))
        expect_values(reader, "*5\r\n" ONE(0) ONE(0) ONE(0) NIL);
        EXPECT_EQ(leader_of(sim, shard)->snapshots.read_count - read_count, 2);
        scenario_end(sim);
    }
}

/* The @tickets stand for reads that do not end. */
static void occupy(struct sim *sim, struct read_ticket *tickets, uint32_t count, bool is_executing)
{
    for (uint32_t i = 0; i < count; i++) {
        tickets[i] = (struct read_ticket){.is_admitted = true, .is_executing = is_executing};
        list_append(&leader_of(sim, COORDINATOR)->distributed.reads.admitted, &tickets[i].link);
    }
}

static void release(struct read_ticket *tickets, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) read_admission_release(&tickets[i]);
}

TEST(fallback, only_a_small_read_overtakes_a_waiting_one)
{
    struct read_ticket tickets[4];
    struct sim *sim = begin_with_large_value(6, true);
    const struct distributed *distributed = &leader_of(sim, COORDINATOR)->distributed;
    const uint64_t read_count = distributed->stats.read_count;
    occupy(sim, tickets, 4, true);
    struct sim_session *many = send_read(sim);
    RUN_UNTIL(sim, !list_empty(&distributed->reads.queue))

    struct sim_session *few = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(few, "KV.ROUTE 1"), OK_REPLY); /* Such a read is not validated. */
    EXPECT_TEXT(scenario_call(few, "MGET c p"), TWO(0, 0));
    sim_session_send(few, "MGET c p {c}large");
    EXPECT_TEXT(sim_session_receive(few, 1000), "");
    EXPECT_EQ(distributed->stats.read_count, read_count + 1);
    EXPECT_EQ(distributed->coordinator_count, 0);

    release(tickets, 4);
    expect_values(many, "*5\r\n" ONE(0));
    expect_values(few, "*3\r\n" ONE(0));
    scenario_end(sim);
}

TEST(fallback, a_read_does_not_wait_for_stalled_ones)
{
    struct read_ticket tickets[4];
    struct sim *sim = begin_with_large_value(7, true);
    occupy(sim, tickets, 4, false);
    expect_values(send_read(sim), "*5\r\n" ONE(0));
    release(tickets, 4);
    scenario_end(sim);
}

TEST(fallback, a_waiting_read_follows_its_client_and_its_leader)
{
    struct read_ticket tickets[4];
    struct sim *sim = begin_with_large_value(8, true);
    const struct list *queue = &leader_of(sim, COORDINATOR)->distributed.reads.queue;
    occupy(sim, tickets, 4, true);
    struct sim_session *reader = send_read(sim);
    RUN_UNTIL(sim, !list_empty(queue))
    sim_session_close(reader);
    RUN_UNTIL(sim, list_empty(queue))

    reader = send_read(sim);
    RUN_UNTIL(sim, !list_empty(queue))
    transfer(sim, COORDINATOR, PARTICIPANT);
    release(tickets, 4);
    expect_values(reader, "*5\r\n" ONE(0));
    scenario_end(sim);
}

TEST(fallback, a_read_restarts_if_a_leader_is_lost_with_its_snapshot)
{
    struct sim *sim = begin_with_large_value(3, true);
    struct sim_session *reader = send_read(sim);
    stall_coordinator(sim);
    sim_crash(sim, PARTICIPANT, false);
    expect_values(reader, "*5\r\n" ONE(0) ONE(0) ONE(0) NIL);
    scenario_end(sim);
}

/* Entries keep their timestamp while a script pauses expiry, so a snapshot would have these keys until a sweep. */
TEST(fallback, expired_keys_are_absent_while_a_script_pauses_expiry)
{
    struct sim *sim = begin_with_large_value(4, true);
    struct sim_session *script = scenario_connect(sim, 0);
    struct sim_session *client = scenario_connect(sim, 0);
    struct shard *shard = leader_of(sim, BYSTANDER);
    /* A shard that executed its validated part would delete the keys. */
    sim_session_send(client, "SETRANGE {b}large %u x", LARGE_SIZE);
    EXPECT_EQ(receive(client)[0], ':');
    EXPECT_TEXT(scenario_call(script, "SELECT 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(script, "SET lease 1 PX 100"), OK_REPLY);
    sim_session_send(script, "EVAL \"redis.call('get', 'lease') while true do end\" 1 lease");
    RUN_UNTIL(sim, shard->jobs.paused_ms != 0)

    shard->expiry.sweep_ms = shard->core->now_ms + 1000;
    EXPECT_TEXT(scenario_call(client, "MSETEX 3 {b}1 1 {b}2 1 {b}3 1 PX 5"), ":1\r\n");
    sim_run_for(sim, 10);
    sim_session_send(client, "MGET c p {b}1 {b}2 {b}3 {b}large");
    expect_values(client, "*6\r\n" ONE(0) ONE(0) NIL NIL NIL);
    EXPECT_TEXT(scenario_call(client, "SCRIPT KILL"), OK_REPLY);
    scenario_end(sim);
}

/* The lock could not log the time, and a shard with disk space lets its snapshots go by the log. */
TEST(fallback, expired_keys_are_absent_if_disk_space_returns_under_the_lock)
{
    struct sim *sim = begin_with_large_value(5, true);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_session_send(client, "SETRANGE {b}large %u x", LARGE_SIZE);
    EXPECT_EQ(receive(client)[0], ':');
    EXPECT_TEXT(scenario_call(client, "MSETEX 3 {b}1 1 {b}2 1 {b}3 1 PX 40000"), ":1\r\n");
    fill_disks(sim, BYSTANDER, 'b');
    sim_run_for(sim, 40000);

    struct sim_node *node = sim_shard_leader(sim, BYSTANDER);
    const struct jobs *jobs = jobs_of(sim, BYSTANDER);
    const uint64_t segment_size = node->config.segment_size;
    node->core->shard->expiry.sweep_ms = node->core->now_ms + 1000;
    sim_session_send(client, "MGET c p {b}1 {b}2 {b}3 {b}large");
    RUN_UNTIL(sim, jobs->count > 0 && jobs->list[0]->held_all != 0)
    for (uint32_t i = 0; i < 3; i++) sim_core(sim, BYSTANDER, i)->disk.capacity = UINT64_MAX;
    node->config.segment_size = 0; /* The leader notices at once. */
    expect_values(client, "*6\r\n" ONE(0) ONE(0) NIL NIL NIL);
    node->config.segment_size = segment_size;
    end_with_space(sim, BYSTANDER);
}
