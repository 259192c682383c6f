/* Cross-shard transactions under faults. tests/mutants_sharding.py has bugs that these scenarios must find. */
#include "node/transactions/twopc/protocol/twopc_link.h"
#include "tests/sim/check_elements.h"
#include "tests/sim/scenario_twopc.h"

#define WRITE "EVAL \"redis.call('incr', 'c') return redis.call('incr', 'p')\" 1 c"
#define LARGE_WRITE                                                                                \
    "EVAL \"redis.call('incr', 'c') for i = 1, 12 do redis.call('set', '{p}' .. i, i) end "        \
    "return redis.call('incr', 'p')\" 1 c"
#define RESOLUTION_MS 1000u
#define PROMPT_MS 50u

/* ---- the loss of a leader -------------------------------------------------------------------- */

struct trial {
    const char *write, *reply;
    const char *written; /* The reply to "MGET p c" afterwards. */
    uint32_t victim;
    bool is_partition;
};

/* Both shards keep their quorum, so the time limit starts with the fault. */
static void lose_leader(struct sim *sim, const struct trial *trial, enum phase phase)
{
    struct sim_session *writer = scenario_connect(sim, 0);
    const uint64_t decision_count = sim->counts.decisions;
    sim_note(sim, "trial: node %u fails in phase %u", trial->victim, phase);
    send_until(writer, trial->write, phase);
    if (trial->is_partition) {
        scenario_isolate(sim, trial->victim, true, true);
    } else {
        sim_crash(sim, trial->victim, true);
    }
    sim_run_for(sim, sim->nodes[0].config.election_timeout_ms + RESOLUTION_MS);
    scenario_healthy(sim);
    assert_null(sim->twopc.intents);
    const bool is_committed = sim->counts.decisions > decision_count;
    const char *state = is_committed ? trial->written : TWO(0, 0);
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MGET p c"), state);
    /* A coordinator that survives knows the outcome, and retries by itself. */
    const char *reply = receive(writer);
    if (trial->victim != COORDINATOR || !starts_with(reply, "-UNCERTAIN")) {
        EXPECT_TEXT(reply, trial->reply);
        EXPECT_TRUE(is_committed);
    }
    sim_net_heal(sim);
    if (!trial->is_partition) EXPECT_TRUE(sim_start(sim, trial->victim));
    EXPECT_TRUE(sim_run_until_true(sim, SCENARIO_REPLY_MS, is_connected));
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET p c"), state);
    sim_session_close(writer);
    reset(sim);
}

static void lose_leader_in_each_phase(struct sim *sim, struct trial trial)
{
    for (enum phase phase = LOCKED; phase < PHASE_COUNT; phase++) lose_leader(sim, &trial, phase);
}

TEST(twopc, crash_of_a_leader_is_settled_in_time)
{
    struct sim *sim = begin(1);
    for (uint32_t victim = COORDINATOR; victim <= PARTICIPANT; victim++)
        lose_leader_in_each_phase(sim, (struct trial){WRITE, ":1\r\n", TWO(1, 1), victim, false});
    EXPECT_LE(1, sim->counts.intents_aborted);
    scenario_end(sim);
}

TEST(twopc, partition_of_a_leader_is_settled_in_time)
{
    struct sim *sim = begin(2);
    /* The partitions delay the health probes, and a verdict would move the leaders between the trials. */
    for (uint32_t id = 0; id < sim->core_count; id++)
        sim->nodes[id].config.avoid_sick_nodes = false;
    for (uint32_t victim = COORDINATOR; victim <= PARTICIPANT; victim++)
        lose_leader_in_each_phase(sim, (struct trial){WRITE, ":1\r\n", TWO(1, 1), victim, true});
    EXPECT_LE(1, sim->counts.intents_aborted);
    scenario_end(sim);
}

TEST(twopc, large_write_set_is_atomic_across_a_crash)
{
    struct sim *sim = begin(3);
    for (uint32_t id = 0; id < sim->core_count; id++) sim->nodes[id].config.entry_effects_max = 4;
    for (uint32_t victim = COORDINATOR; victim <= PARTICIPANT; victim++)
        lose_leader_in_each_phase(sim,
                                  (struct trial){LARGE_WRITE, ":1\r\n", TWO(1, 1), victim, false});
    check_large_finish(sim);
    EXPECT_LE(PHASE_COUNT, sim->counts.intents_large);
    EXPECT_LE(1, sim->counts.large_aborted);
    scenario_end(sim);
}

TEST(twopc, flush_is_atomic_across_a_crash)
{
    struct sim *sim = begin(4);
    for (uint32_t i = 0; i < 2 * SHARD_COUNT; i++) {
        struct sim_session *client = scenario_connect(sim, 0);
        const uint64_t decision_count = sim->counts.decisions;
        send_until(client, i % 2 == 0 ? "FLUSHDB" : "FLUSHALL",
                   i < SHARD_COUNT ? PREPARED : DECIDED);
        sim_crash(sim, i % SHARD_COUNT, true);
        sim_run_for(sim, sim->nodes[0].config.election_timeout_ms + RESOLUTION_MS);
        const bool is_committed = sim->counts.decisions > decision_count;
        EXPECT_TEXT(sim_ask(sim, (i + 1) % SHARD_COUNT, PROMPT_MS, "EXISTS b c p"),
                    is_committed ? ":0\r\n" : ":3\r\n");
        EXPECT_TRUE(sim_start(sim, i % SHARD_COUNT));
        sim_session_close(client);
        reset(sim);
    }
    scenario_end(sim);
}

/* ---- routes ---------------------------------------------------------------------------------- */

TEST(twopc, messages_bypass_core_0)
{
    struct sim *sim = begin(41);
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].host.lost_types = 1u << BUS_TWOPC;
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, WRITE), ":1\r\n");
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MGET p c"), TWO(1, 1));
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].host.lost_types = 0;
    scenario_end(sim);
}

/* When the follower resumes, it delivers the stale messages. */
static void stall_relay(struct sim *sim, uint32_t shard, enum phase phase)
{
    const uint32_t node = shard == COORDINATOR ? PARTICIPANT : COORDINATOR;
    const uint64_t limit_ms = sim->nodes[0].config.election_timeout_ms + RESOLUTION_MS;
    struct sim_session *writer = scenario_connect(sim, 0);
    send_until(writer, WRITE, phase);
    sim_freeze(sim, sim_core(sim, shard, node)->id, limit_ms + 2 * PROMPT_MS);
    sim_run_for(sim, limit_ms);
    EXPECT_TEXT(sim_session_receive(writer, 0), ":1\r\n");
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, WRITE), ":2\r\n");
    sim_run_for(sim, 4 * PROMPT_MS);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET p c"), TWO(2, 2));
    sim_session_close(writer);
    /* After stalls in quick succession, the node would count as unhealthy and give up its leaderships. */
    sim_run_for(sim, 3000);
    reset(sim);
}

TEST(twopc, stalled_follower_is_bypassed_in_time)
{
    struct sim *sim = begin(42);
    for (uint32_t shard = COORDINATOR; shard <= PARTICIPANT; shard++)
        for (enum phase phase = LOCKED; phase < RESOLVED; phase++) stall_relay(sim, shard, phase);
    scenario_end(sim);
}

/* ---- intents in doubt ------------------------------------------------------------------------ */

static void freeze_shard(struct sim *sim, uint32_t shard, uint64_t ms)
{
    for (uint32_t i = 0; i < sim->node_count; i++) sim_freeze(sim, sim_core(sim, shard, i)->id, ms);
}

/* The write @line is acknowledged, but its COMMIT is lost, and the coordinator is unavailable for @ms. */
static void leave_in_doubt(struct sim_session *client, const char *line, uint64_t ms)
{
    struct sim *sim = client->sim;
    struct sim_host *host = &sim_shard_leader(sim, PARTICIPANT)->host;
    send_until(client, line, DECIDED);
    host->lost_types |= 1u << BUS_TWOPC;
    EXPECT_TRUE(starts_with(receive(client), ":"));
    freeze_shard(sim, COORDINATOR, ms);
    sim_run_for(sim, 10);
    host->lost_types &= ~(1u << BUS_TWOPC);
    assert_non_null(sim->twopc.intents);
}

/* A full shard cannot log `keymiss`. The script begins inline, and runs again as a job. */
TEST(twopc, a_full_shard_sends_the_events_of_a_restarted_script_once)
{
    struct sim *sim = begin(48);
    struct sim_session *client = scenario_connect(sim, PARTICIPANT);
    EXPECT_TEXT(scenario_call(client, "CONFIG SET notify-keyspace-events Km"), OK_REPLY);
    fill_disks(sim, PARTICIPANT, 'p');
    struct sim_session *listener = scenario_connect(sim,
                                                    sim_shard_leader(sim, PARTICIPANT)->number);
    (void)scenario_call(listener, "PSUBSCRIBE *");
    const uint64_t job_count = leader_of(sim, PARTICIPANT)->jobs.created_count;
    EXPECT_TEXT(scenario_call(client, "EVAL_RO \"redis.call('get', KEYS[1]) "
                                      "for i = 1, 20000 do redis.call('ping') end\" 1 {p}missing"),
                NIL);
    EXPECT_LT(job_count, leader_of(sim, PARTICIPANT)->jobs.created_count);
    EXPECT_TRUE(strstr(receive(listener), "keymiss") != NULL);
    EXPECT_TEXT(sim_session_receive(listener, 500), "");
    end_with_space(sim, PARTICIPANT);
}

TEST(twopc, intent_outlasts_an_outage_and_blocks_only_its_keys)
{
    struct sim *sim = begin(5);
    leave_in_doubt(scenario_connect(sim, 0), WRITE, 20000);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_session_send(client, "MSET b 7 p 7");
    sim_run_for(sim, 1000);
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MSET {p}2 2 {b}2 2"), OK_REPLY);
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MGET {b}2 {p}2"), TWO(2, 2));
    EXPECT_TEXT(sim_ask(sim, 0, 4 * PROMPT_MS, "INCR b"), ":1\r\n");
    EXPECT_TRUE(starts_with(receive(client), "-CLUSTERDOWN"));
    EXPECT_TRUE(starts_with(scenario_call(client, "SET p 7"), "-CLUSTERDOWN"));
    sim_run_for(sim, 20000);
    EXPECT_TEXT(scenario_call(client, "MGET b c p"), "*3\r\n" ONE(1) ONE(1) ONE(1));
    scenario_end(sim);
}

TEST(twopc, unavailable_participant_means_not_executed)
{
    struct sim *sim = begin(6);
    struct sim_session *client = scenario_connect(sim, 0);
    freeze_shard(sim, PARTICIPANT, 6000);
    sim_session_send(client, "MSET c 1 b 1 p 1");
    sim_run_for(sim, 100);
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MSET {c}2 2 {b}2 2"), OK_REPLY);
    EXPECT_TRUE(starts_with(receive(client), "-CLUSTERDOWN"));
    EXPECT_TEXT(sim_ask(sim, 0, PROMPT_MS, "MGET b c"), TWO(0, 0));
    sim_run_for(sim, 6000);
    EXPECT_TEXT(scenario_call(client, "MGET p c"), TWO(0, 0));
    scenario_end(sim);
}

/* The clients use the coordinator's leader or a follower, in shard 0 or another one. */
TEST(twopc, worker_is_disconnected_if_the_shard_of_a_later_key_is_unavailable)
{
    static const char *const lines[] = {"BRPOP {b}list {p}list 0",
                                        "BRPOP {c}list {p}list 0",
                                        "MGET b p",
                                        "MGET c p",
                                        "MSET b 1 p 1",
                                        "MSET c 1 p 1"};
    enum { LINE_COUNT = sizeof lines / sizeof lines[0] };
    struct sim *sim = begin(15);
    struct sim_session *workers[2 * LINE_COUNT];
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++)
        node->config.park_ms = 100;
    for (uint32_t i = 0; i < 2 * LINE_COUNT; i++) {
        workers[i] = scenario_connect(sim, i % 2);
        EXPECT_TEXT(scenario_call(workers[i], "BRPOP {b}list 0.001"), "*-1\r\n");
    }
    freeze_shard(sim, PARTICIPANT, 25000);
    for (uint32_t i = 0; i < 2 * LINE_COUNT; i++) sim_session_send(workers[i], "%s", lines[i / 2]);
    sim_run_for(sim, 24000);
    for (uint32_t i = 0; i < 2 * LINE_COUNT; i++) {
        EXPECT_TEXT(sim_session_receive(workers[i], 0), "");
        assert_null(workers[i]->conn);
    }
    sim_run_for(sim, 3000);
    scenario_end(sim);
}

TEST(twopc, no_replica_reads_past_an_intent)
{
    static const char *const reads[][2] = {
        {"GET p", ONE(1)},
        {"KV.GET p", "*3\r\n" ONE(1)},
        {"MGET b p", TWO(0, 1)},
        {"EVAL_RO \"return redis.call('get', 'p')\" 1 {p}2", ONE(1)}};
    struct sim *sim = begin(7);
    struct sim_session *readers[4 * SHARD_COUNT];
    leave_in_doubt(scenario_connect(sim, 0), WRITE, 200);
    for (uint32_t i = 0; i < 4 * SHARD_COUNT; i++) {
        readers[i] = scenario_connect(sim, i / 4);
        sim_session_send(readers[i], "%s", reads[i % 4][0]);
    }
    for (uint32_t i = 0; i < 4 * SHARD_COUNT; i++) {
        const char *reply = receive(readers[i]);
        if (!starts_with(reply, reads[i % 4][1])) fail_msg("%s: %s", reads[i % 4][0], reply);
    }
    scenario_end(sim);
}

/* The participant learns late that @write is committed. Meanwhile, @command runs and @operation starts. */
static void migrate_in_doubt(struct sim_session *client, const char *write, const char *command,
                             const char *operation)
{
    struct sim *sim = client->sim;
    struct sim_host *host = &sim_shard_leader(sim, PARTICIPANT)->host;
    send_until(client, write, DECIDED);
    host->lost_types = 1u << BUS_TWOPC;
    EXPECT_NE(receive(client)[0], '-');
    EXPECT_EQ(scenario_call(client, command)[0], '+');
    const uint64_t id = scenario_shard_submit(sim, operation);
    sim_run_for(sim, 2000);
    scenario_healthy(sim);
    assert_non_null(sim->twopc.intents);
    host->lost_types = 0;
    scenario_shard_wait(sim, id);
}

TEST(twopc, migration_waits_for_an_intent)
{
    struct sim *sim = begin(8);
    struct sim_session *client = scenario_connect(sim, 0);
    scenario_shard_run(sim, "MOVE 1 2");
    migrate_in_doubt(client, "MOVE c 1", "PING", "MOVE 1 0");
    EXPECT_TEXT(scenario_call(client, "GET c"), NIL);
    EXPECT_TEXT(scenario_call(client, "SELECT 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "GET c"), ONE(0));
    scenario_end(sim);
}

TEST(twopc, key_with_an_intent_expires_only_after_its_resolution)
{
    struct sim *sim = begin(9);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "SET p 5 PX 1500"), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "SET {p}2 5 PX 1500"), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "HSETEX {p}h PX 1500 FIELDS 2 kept 5 lost 5"), ":1\r\n");
    leave_in_doubt(client,
                   "EVAL \"redis.call('incr', 'c') redis.call('persist', 'p') "
                   "redis.call('hpersist', '{p}h', 'fields', 1, 'kept') "
                   "return redis.call('incr', '{p}2')\" 1 c",
                   3000);
    sim_run_for(sim, 4000);
    EXPECT_TEXT(scenario_call(client, "MGET p {p}2"), "*2\r\n" ONE(5) NIL);
    EXPECT_TEXT(scenario_call(client, "HMGET {p}h kept lost"), "*2\r\n" ONE(5) NIL);
    check_elements(sim);
    scenario_end(sim);
}

TEST(twopc, late_flush_spares_keys_that_migrate_to_its_shard)
{
    struct sim *sim = begin(10);
    struct sim_session *client = scenario_connect(sim, 0);
    migrate_in_doubt(client, "FLUSHDB", "MSET b 1 c 1", "MERGE 0 2");
    EXPECT_TEXT(scenario_call(client, "MGET b c p"), "*3\r\n" ONE(1) ONE(1) NIL);
    scenario_end(sim);
}

/* The source learns late that its copy has begun, so it does not count the flush as a change. */
TEST(twopc, late_flush_spares_keys_whose_migration_had_begun)
{
    struct sim *sim = begin(10);
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_host *target = &sim_shard_leader(sim, PARTICIPANT)->host;
    const uint64_t id = scenario_shard_submit(sim, "MERGE 0 2");
    RUN_UNTIL(sim, migration_record_get(leader_of(sim, PARTICIPANT)).state == MIGRATION_INCOMING)
    target->held_types = 1u << BUS_CHANNEL;
    send_until(client, "FLUSHDB", DECIDED);
    target->lost_types = 1u << BUS_TWOPC;
    EXPECT_TEXT(receive(client), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "MSET b 1 c 1"), OK_REPLY);
    sim_host_deliver_held(target);
    sim_run_for(sim, 2000);
    assert_non_null(sim->twopc.intents);
    target->lost_types = 0;
    scenario_shard_wait(sim, id);
    EXPECT_TEXT(scenario_call(client, "MGET b c p"), "*3\r\n" ONE(1) ONE(1) NIL);
    scenario_end(sim);
}

/* The reply to the final chunk is late, so the source resumes its writers. It has no changes to send. */
TEST(twopc, abandoned_cutover_does_not_block_a_flush)
{
    struct sim *sim = begin(12);
    struct sim_session *client = scenario_connect(sim, PARTICIPANT);
    scenario_shard_run(sim, "SPLIT 0 SHARDS 1,2");
    sim_run_for(sim, 500);
    struct sim_host *source = &sim_shard_leader(sim, COORDINATOR)->host;
    const uint64_t id = scenario_shard_submit(sim, "MERGE 0 2");
    RUN_UNTIL(sim, migration_record_get(leader_of(sim, PARTICIPANT)).state == MIGRATION_READY)
    source->held_types = 1u << BUS_CHANNEL;
    sim_run_for(sim, 100);
    EXPECT_EQ(migration_record_get(leader_of(sim, COORDINATOR)).state, MIGRATION_OUTGOING);

    sim_session_send(client, "FLUSHDB");
    EXPECT_TEXT(sim_session_receive(client, 500), OK_REPLY);
    sim_host_deliver_held(source);
    scenario_shard_wait(sim, id);
    EXPECT_TEXT(scenario_call(client, "DBSIZE"), ":0\r\n");
    scenario_end(sim);
}

/* ---- deposed leaders ------------------------------------------------------------------------- */

/* Pauses the thread of the leader of @shard, which node 0 then replaces. */
static struct sim_node *depose(struct sim *sim, uint32_t shard)
{
    struct sim_node *deposed = sim_shard_leader(sim, shard);
    sim_freeze(sim, deposed->id, 60000);
    RUN_UNTIL(sim, sim_shard_leader(sim, shard) != deposed)
    transfer(sim, shard, 0);
    sim_run_for(sim, PROMPT_MS);
    return deposed;
}

static bool has_message(const struct sim_node *node, enum twopc_type type)
{
    struct bus_message raw;
    struct twopc_message message;
    if (node->host.inbox.size == 0) return false;
    for (struct reader inbox = reader_of(buf_slice(&node->host.inbox)); bus_next(&inbox, &raw);) {
        if (raw.type == BUS_TWOPC && twopc_link_decode(&raw, &message) && message.type == type)
            return true;
    }
    return false;
}

/* @deposed handles a message of @type before it learns of its successor. */
static void resume_with(struct sim *sim, struct sim_node *deposed, enum twopc_type type)
{
    RUN_UNTIL(sim, has_message(deposed, type))
    /* scenario_isolate() might reset the connection that carries its answer. */
    for (uint32_t from = 0; from < sim->node_count; from++)
        sim->net.is_blocked[from][deposed->number] = from != deposed->number;
    deposed->frozen_until = sim->now;
    sim_schedule(sim, sim->now, SIM_EVENT_THAW, deposed->id, 0);
    sim_run_for(sim, PROMPT_MS);
    scenario_healthy(sim);
    EXPECT_TRUE(shard_ready(deposed->core->shard));
    sim_net_heal(sim);
}

TEST(twopc, deposed_coordinator_does_not_presume_an_abort)
{
    struct sim *sim = begin(11);
    struct sim_host *participant = &sim_shard_leader(sim, PARTICIPANT)->host;
    participant->lost_types = 1u << BUS_CONTROL; /* It will query the old leader. */
    struct sim_node *deposed = depose(sim, COORDINATOR);
    leave_in_doubt(scenario_connect(sim, 0), WRITE, 2000);
    resume_with(sim, deposed, TWOPC_QUERY);
    participant->lost_types = 0;
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p"), TWO(1, 1));
    scenario_end(sim);
}

TEST(twopc, deposed_participant_does_not_validate_a_read)
{
    struct sim *sim = begin(12);
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_host *coordinator = &sim_shard_leader(sim, COORDINATOR)->host;
    coordinator->lost_types = 1u << BUS_CONTROL; /* It will lock the key on the old leader. */
    struct sim_node *deposed = depose(sim, PARTICIPANT);
    EXPECT_TEXT(scenario_call(client, "MSET p 1 b 1"), OK_REPLY);
    /* A plain MGET would take no locks. */
    sim_session_send(client, "MULTI\r\nGET c\r\nGET p\r\nEXEC");
    resume_with(sim, deposed, TWOPC_REQUEST);
    coordinator->lost_types = 0;
    transfer(sim, COORDINATOR, 0);
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(receive(client)[0], '+');
    EXPECT_TEXT(receive(client), TWO(0, 1));
    scenario_end(sim);
}
