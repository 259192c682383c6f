/* A key whose TTL runs out while a transaction that renews it is on its way. */
#include "tests/sim/scenario_twopc.h"

#define TTL_MS 120u
#define RENEW "EVAL \"redis.call('incr', 'c') return redis.call('pexpire', 'p', 600000)\" 1 c"
#define RENEW_STAGED                                                                               \
    "EVAL \"redis.call('incr', 'c') redis.call('set', '{p}1', 1) redis.call('set', '{p}2', 2) "    \
    "return redis.call('pexpire', 'p', 600000)\" 1 c"

static void stall(struct sim *sim, uint32_t shard, uint64_t ms)
{
    for (uint32_t i = 0; i < sim->node_count; i++)
        sim_core(sim, shard, i)->disk.stalled_until = sim->now + ms * SIM_MS;
}

static void set_expiring(struct sim *sim)
{
    struct sim_session *client = scenario_connect(sim, 0);
    sim_session_send(client, "SET p 0 PX %u", TTL_MS);
    EXPECT_TEXT(receive(client), OK_REPLY);
    sim_session_close(client);
}

static void expect_renewed(struct sim_session *client)
{
    EXPECT_TEXT(receive(client), ":1\r\n");
    EXPECT_TEXT(scenario_call(client, "GET p"), ONE(0));
}

/* A scan waits only for the intents that precede it, and then meets the key of a later one. */
TEST(twopc_expiry, scans_neither_delete_nor_miss_a_key_with_a_later_intent)
{
    static const char *const scans[][2] = {
        {"SCAN 0 COUNT 1000", ONE(p)}, {"KEYS *", ONE(p)}, {"DBSIZE", ":4\r\n"}};
    for (uint32_t i = 0; i < sizeof scans / sizeof scans[0]; i++) {
        struct sim *sim = begin(41);
        struct sim_session *earlier = scenario_connect(sim, 0);
        struct sim_session *reader = scenario_connect(sim, PARTICIPANT);
        struct sim_session *client = scenario_connect(sim, 0);
        set_expiring(sim);
        stall(sim, BYSTANDER, TTL_MS + 40);
        send_until(earlier, "MSET b 1 {p}other 1", PREPARED);
        sim_run_for(sim, 10);
        sim_session_send(reader, "%s", scans[i][0]);
        sim_run_for(sim, 20);
        stall(sim, COORDINATOR, TTL_MS + 100);
        sim_session_send(client, "MULTI\r\nSET c 1\r\nPEXPIRE p 600000\r\nEXEC");
        const char *reply = receive(reader);
        if (strstr(reply, scans[i][1]) == NULL) fail_msg("%s: %s", scans[i][0], reply);
        for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
        EXPECT_TEXT(receive(client), "*2\r\n+OK\r\n:1\r\n");
        EXPECT_TEXT(scenario_call(client, "GET p"), ONE(0));
        scenario_end(sim);
    }
}

/* The scan waits for one write to be applied. The resolution follows that write, and is still in flight. */
TEST(twopc_expiry, scan_sees_a_key_whose_renewal_is_being_resolved)
{
    struct sim *sim = begin(48);
    struct sim_session *earlier = scenario_connect(sim, 0);
    struct sim_session *reader = scenario_connect(sim, PARTICIPANT);
    struct sim_session *writer = scenario_connect(sim, PARTICIPANT);
    struct sim_session *client = scenario_connect(sim, 0);
    set_expiring(sim);
    stall(sim, BYSTANDER, TTL_MS + 40);
    send_until(earlier, "MSET b 1 {p}other 1", PREPARED);
    sim_run_for(sim, 10);
    sim_session_send(reader, "SCAN 0 COUNT 1000");
    sim_run_for(sim, 20);
    stall(sim, COORDINATOR, TTL_MS + 100);
    sim_session_send(client, "MULTI\r\nSET c 1\r\nPEXPIRE p 600000\r\nEXEC");
    sim_run_for(sim, TTL_MS + 70);
    stall(sim, PARTICIPANT, 80);
    sim_session_send(writer, "SET {p}1 1");
    const char *reply = receive(reader);
    if (strstr(reply, ONE(p)) == NULL) fail_msg("%s", reply);
    for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
    EXPECT_TEXT(receive(client), "*2\r\n+OK\r\n:1\r\n");
    scenario_end(sim);
}

/* The locks of a staged write set are in the log, but the intent that makes them count is not yet. */
static struct sim_session *prepare_staged(struct sim *sim, const char *line)
{
    struct sim_session *client = scenario_connect(sim, 0);
    sim_shard_leader(sim, PARTICIPANT)->config.entry_effects_max = 2;
    send_until(client, line, PREPARING);
    stall(sim, PARTICIPANT, TTL_MS + 120);
    return client;
}

TEST(twopc_expiry, active_expiry_spares_a_key_whose_wide_lock_is_in_flight)
{
    struct sim *sim = begin(42);
    set_expiring(sim);
    expect_renewed(prepare_staged(sim, RENEW_STAGED));
    scenario_end(sim);
}

TEST(twopc_expiry, read_waits_for_an_expired_key_whose_wide_lock_is_in_flight)
{
    struct sim *sim = begin(43);
    set_expiring(sim);
    struct sim_session *client = prepare_staged(sim, RENEW_STAGED);
    leader_of(sim, PARTICIPANT)->expiry.sweep_ms += 10 * TTL_MS;
    sim_run_for(sim, TTL_MS + 10);
    EXPECT_TEXT(scenario_call(scenario_connect(sim, PARTICIPANT), "GET p"), ONE(0));
    expect_renewed(client);
    scenario_end(sim);
}

TEST(twopc_expiry, fields_do_not_expire_while_a_wide_lock_is_in_flight)
{
    struct sim *sim = begin(44);
    struct sim_session *reader = scenario_connect(sim, PARTICIPANT);
    sim_session_send(reader, "HSETEX {p}h PX %u FIELDS 2 f 1 g 2", TTL_MS);
    EXPECT_TEXT(receive(reader), ":1\r\n");
    struct sim_session *client = prepare_staged(
        sim, "EVAL \"redis.call('incr', 'c') return redis.call('hpersist', '{p}h', 'fields', 1, "
             "'f')[1]\" 1 c");
    sim_run_for(sim, TTL_MS + 10);
    EXPECT_TEXT(scenario_call(reader, "HGETALL {p}h"), TWO(f, 1));
    EXPECT_TEXT(receive(client), ":1\r\n");
    scenario_end(sim);
}

/* The first read is ordered before the write, so it must see the key that the write has found. */
TEST(twopc_expiry, applied_read_sees_a_key_that_a_write_in_flight_has_found)
{
    struct sim *sim = begin(45);
    struct sim_session *reader = scenario_connect(sim, PARTICIPANT);
    struct sim_session *writer = scenario_connect(sim, PARTICIPANT);
    const struct shard *participant = leader_of(sim, PARTICIPANT);
    EXPECT_TEXT(scenario_call(reader, "SELECT 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(writer, "SELECT 1"), OK_REPLY);
    scenario_shard_run(sim, "MOVE 1 2");
    sim_session_send(writer, "SET p 0 PX %u", TTL_MS);
    EXPECT_TEXT(receive(writer), OK_REPLY);
    stall(sim, PARTICIPANT, TTL_MS + 40);
    sim_session_send(writer, "SET other 1");
    sim_run_for(sim, 10);
    const uint64_t first = participant->batches.open->number - 1;
    sim_session_send(reader, "MULTI\r\nDBSIZE\r\nEXISTS p q\r\nEXEC");
    sim_run_for(sim, 10);
    sim_session_send(writer, "RENAME p q\r\nPERSIST q");
    RUN_UNTIL(sim, participant->batches.retired_number >= first)
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(receive(reader)[0], '+');
    EXPECT_TEXT(receive(reader), "*2\r\n:2\r\n:1\r\n");
    scenario_end(sim);
}

/* The range cannot lock the participant for a while. Meanwhile a key expires, and a write depends on that. */
TEST(twopc_expiry, range_does_not_show_an_expired_key_next_to_a_later_write)
{
    struct sim *sim = begin(46);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, PARTICIPANT);
    sim_session_send(writer, "SET c 0 PX %u", TTL_MS);
    EXPECT_TEXT(receive(writer), OK_REPLY);
    sim_shard_leader(sim, PARTICIPANT)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(writer, "EVAL \"redis.call('set', 'p', 1) for _ = 1, 600000 do end\" 1 p");
    sim_run_for(sim, 20);
    const uint64_t sent_at = sim->now;
    sim_session_send(reader, "KV.RANGE a z KEYS");
    EXPECT_TEXT(receive(reader), TWO(b, p));
    EXPECT_LT(sent_at + TTL_MS * SIM_MS, sim->now);
    scenario_end(sim);
}

TEST(twopc_expiry, resolution_reports_a_key_that_has_disappeared)
{
    struct sim *sim = begin(47);
    struct sim_session *client = scenario_connect(sim, 0);
    struct shard *participant = leader_of(sim, PARTICIPANT);
    stall(sim, COORDINATOR, 50);
    send_until(client, RENEW, PREPARED);
    /* This is what a leader of version 0.3.0 could do. */
    const struct keydir_entry *entry = keydir_find(store_keys(participant->store), slice_text("p"));
    batches_add(&participant->batches,
                &(struct effect){.kind = EFFECT_DELETE,
                                 .previous_revision = keydir_info(entry).revision,
                                 .key = slice_text("p")});
    sim->shards[PARTICIPANT].past.has_gap = true; /* The log's checkers would stop the run. */
    sim_run_for(sim, 500);
    assert_non_null(
        strstr(sim->failure, "was deleted while a committed transaction had locked it"));
    EXPECT_EQ(participant->distributed.stats.violation_count, 1);
    sim_destroy(sim);
}
