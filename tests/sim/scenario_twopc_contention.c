/* Cross-shard transactions that wait: whom they delay, and in which order they get their locks. */
#include "node/engine/eval.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/replication/bus/bus.h"
#include "node/replication/membership/member_reconcile.h"
#include "node/session/sessions.h"
#include "tests/sim/scenario_twopc.h"

#define COUNT(items) (sizeof(items) / sizeof((items)[0]))
#define HOUR_MS 3600000
#define PROMPT_MS 100u /* Several commits on the simulated disks. */

static void expect_promptly(struct sim_session *client, const char *line, const char *reply)
{
    const uint64_t sent_at = client->sim->now;
    EXPECT_TEXT(scenario_call(client, line), reply);
    if (client->sim->now > sent_at + PROMPT_MS * SIM_MS) fail_msg("%s was delayed", line);
}

/* The script holds the participant's @key for about a second. */
static struct sim_session *begin_script_on(struct sim *sim, const char *key)
{
    struct sim_session *script = scenario_connect(sim, PARTICIPANT);
    sim_shard_leader(sim, PARTICIPANT)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(script, "EVAL \"redis.call('get', KEYS[1]) for _ = 1, 2500000 do end\" 1 %s",
                     key);
    sim_run_for(sim, 20);
    return script;
}

static struct sim_session *begin_script(struct sim *sim)
{
    return begin_script_on(sim, "p");
}

static void end_script(struct sim_session *script)
{
    EXPECT_TEXT(sim_session_receive(script, 0), "");
    EXPECT_TEXT(receive(script), NIL);
}

TEST(twopc_contention, database_lock_behind_a_long_script_delays_no_other_key)
{
    static const char *const commands[] = {"KV.RANGE a d KEYS", "FLUSHALL", "SWAPDB 0 1",
                                           "EVAL \"return redis.call('dbsize')\" 1 {c}1"};
    for (uint32_t i = 0; i < COUNT(commands); i++) {
        struct sim *sim = begin(51);
        struct sim_session *locker = scenario_connect(sim, 0);
        struct sim_session *writer = scenario_connect(sim, 0);
        struct sim_session *script = begin_script(sim);
        sim_session_send(locker, "%s", commands[i]);
        sim_run_for(sim, 300);
        expect_promptly(writer, "SET b 1", OK_REPLY);
        expect_promptly(writer, "SET c 1", OK_REPLY);
        expect_promptly(writer, "SET {p}other 1", OK_REPLY);
        expect_promptly(writer, "MSET c 2 {p}other 2", OK_REPLY);
        EXPECT_TEXT(sim_session_receive(locker, 0), "");
        end_script(script);
        const char *reply = receive(locker);
        if (reply[0] == '-' || reply[0] == 0) fail_msg("%s: %s", commands[i], reply);
        scenario_end(sim);
    }
}

TEST(twopc_contention, database_lock_behind_a_waiting_transaction_delays_no_other_key)
{
    struct sim *sim = begin(51);
    struct sim_session *waiter = scenario_connect(sim, 0);
    struct sim_session *locker = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_session *script = begin_script(sim);
    sim_session_send(waiter, "MSET c 1 p 1");
    sim_run_for(sim, 10);
    sim_session_send(locker, "KV.RANGE a d KEYS");
    sim_run_for(sim, 200);
    /* Both restart, so the transaction's job is no older than that of the range query. */
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        const struct jobs *jobs = &leader_of(sim, shard)->jobs;
        for (uint32_t i = 0; i < jobs->count; i++) {
            if (job_is_distributed(jobs->list[i])) job_abort(jobs->list[i]);
        }
        sim_wake(sim, sim_shard_leader(sim, shard)->id);
    }
    for (uint32_t i = 0; i < 4; i++) {
        sim_run_for(sim, 60);
        expect_promptly(writer, "MSET {c}other 1 b 1", OK_REPLY);
    }
    end_script(script);
    EXPECT_TEXT(receive(waiter), OK_REPLY);
    EXPECT_EQ(receive(locker)[0], '*');
    scenario_end(sim);
}

TEST(twopc_contention, transaction_that_waits_leaves_its_keys_readable)
{
    struct sim *sim = begin(52);
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *script = begin_script(sim);
    sim->slice_time = 4000; /* The forwarding node needs keepalives for such a wait. */
    sim_session_send(writer, "MSET c 1 b 1 p 1");
    sim_run_for(sim, 200);
    expect_promptly(reader, "GET b", ONE(0));
    expect_promptly(reader, "GET c", ONE(0));
    expect_promptly(reader, "DBSIZE", ":3\r\n");
    end_script(script);
    EXPECT_TEXT(receive(writer), OK_REPLY);
    scenario_end(sim);
}

TEST(twopc_contention, pipeline_that_waits_releases_its_other_keys)
{
    struct sim *sim = begin(58);
    struct sim_session *pipeline = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_session *script = begin_script(sim);
    sim->slice_time = 4000;
    sim_session_send(pipeline, "INCR c\r\nINCR b\r\nINCR p");
    sim_run_for(sim, 700);
    expect_promptly(writer, "INCR b", ":2\r\n");
    expect_promptly(writer, "INCR c", ":2\r\n");
    end_script(script);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(receive(pipeline), ":1\r\n");
    scenario_end(sim);
}

TEST(twopc_contention, waiter_does_not_pile_up_disk_reads)
{
    struct sim *sim = begin(57);
    struct sim_session *waiter = scenario_connect(sim, 0);
    const struct shard *participant = leader_of(sim, PARTICIPANT);
    EXPECT_TEXT(
        scenario_call(waiter,
                      "EVAL \"redis.call('del', 'p') for i = 1, 20 do redis.call('hset', 'p', i, "
                      "string.rep(redis.sha1hex(i), 250)) end\" 1 p"),
        NIL);
    /* These push the hash out of the cached tail of the log. */
    for (uint32_t i = 0; i < 100; i++)
        EXPECT_TEXT(scenario_call(
                        waiter,
                        "EVAL \"local parts = {} for i = 1, 100 do parts[i] = redis.sha1hex(i) end "
                        "redis.call('set', KEYS[1], table.concat(parts))\" 1 {p}filler"),
                    NIL);
    struct sim_session *script = scenario_connect(sim, PARTICIPANT);
    sim_shard_leader(sim, PARTICIPANT)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(script, "EVAL \"redis.call('hlen', 'p') for _ = 1, 2500000 do end\" 1 p");
    sim_run_for(sim, 20);
    sim_shard_leader(sim, PARTICIPANT)->disk.cold_percent = 100;
    sim_shard_leader(sim, PARTICIPANT)->disk.latency_max = 30 * SIM_MS;
    sim_session_send(waiter, "EVAL \"return #redis.call('hvals', 'p')\" 1 c");
    sim_run_for(sim, 500);
    EXPECT_LT(participant->fetches.count, 200);
    end_script(script);
    scenario_end(sim);
}

TEST(twopc_contention, waiters_get_a_key_in_order_and_only_the_head_is_awake)
{
    struct sim *sim = begin(53);
    struct sim_session *clients[8];
    struct sim_session *script = begin_script(sim);
    const struct shard *participant = leader_of(sim, PARTICIPANT);
    for (uint32_t i = 0; i < COUNT(clients); i++) {
        clients[i] = scenario_connect(sim, 0);
        sim_session_send(clients[i], "EVAL \"return redis.call('incr', 'p')\" 1 {%c}%u",
                         i % 2 == 0 ? 'b' : 'c', i);
        sim_run_for(sim, 20);
    }
    uint32_t parked_count = 0;
    for (struct list *at = participant->jobs.parked.next; at != &participant->jobs.parked;
         at = at->next)
        parked_count++;
    EXPECT_EQ(parked_count, COUNT(clients) - 1);
    end_script(script);
    for (uint32_t i = 0; i < COUNT(clients); i++)
        EXPECT_EQ(strtoul(receive(clients[i]) + 1, NULL, 10), i + 1);
    scenario_end(sim);
}

TEST(twopc_contention, commands_within_a_shard_and_across_shards_share_one_queue)
{
    static const char *const commands[] = {
        "EVAL \"redis.call('incr', 'p') return redis.call('incr', '{p}n')\" 2 p {p}n",
        "EVAL \"return redis.call('incr', '{p}n')\" 1 c",
        "EVAL \"for _ = 1, 50000 do end return redis.call('incr', '{p}n')\" 1 {p}n",
        "EVAL \"return redis.call('incr', '{p}n')\" 1 b"};
    struct sim *sim = begin(53);
    struct sim_session *clients[COUNT(commands)];
    struct sim_session *script = begin_script(sim);
    for (uint32_t i = 0; i < COUNT(commands); i++) {
        clients[i] = scenario_connect(sim, 0);
        sim_session_send(clients[i], "%s", commands[i]);
        sim_run_for(sim, 50);
    }
    const struct jobs *jobs = &leader_of(sim, PARTICIPANT)->jobs;
    EXPECT_EQ(jobs->distributed_count, 2);
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct session *blocker = lock_waiter_blocker(job_eval(jobs->list[i])->session);
        EXPECT_EQ(blocker != NULL && lock_waiter_awaits_lock(blocker),
                  job_is_distributed(jobs->list[i]));
    }

    end_script(script);
    for (uint32_t i = 0; i < COUNT(commands); i++)
        EXPECT_EQ(strtoul(receive(clients[i]) + 1, NULL, 10), i + 1);
    scenario_end(sim);
}

/* The waiter finds out only in its second attempt that it needs the key of the transaction behind it. */
TEST(twopc_contention, waiter_wounds_a_younger_transaction_that_waits_for_its_claim)
{
    struct sim *sim = begin(53);
    struct sim_session *older = scenario_connect(sim, 0);
    struct sim_session *younger = scenario_connect(sim, 0);
    struct sim_session *script = begin_script(sim);
    sim_session_send(older,
                     "EVAL \"for _ = 1, 50000 do end return redis.call('incr', '{p}n')\" 1 p");
    sim_run_for(sim, 50);
    sim_session_send(younger,
                     "EVAL \"return redis.call('incr', '{p}n') + redis.call('incr', 'p')\" 1 c");
    sim_run_for(sim, 50);
    end_script(script);
    EXPECT_TEXT(receive(older), ":1\r\n");
    EXPECT_TEXT(receive(younger), ":3\r\n");
    scenario_end(sim);
}

/* The other clients keep the key busy, and never use the shard whose clock is or was ahead. */
TEST(twopc_contention, clock_that_is_ahead_starves_nobody)
{
    for (uint32_t is_corrected = 0; is_corrected < 2; is_corrected++) {
        struct sim *sim = begin(54);
        struct sim_session *victim = scenario_connect(sim, 0);
        struct sim_session *others[6];
        sim->nodes[COORDINATOR].wall_offset_ms = HOUR_MS;
        EXPECT_TEXT(scenario_call(victim, "MSET c 1 p 1"), OK_REPLY);
        if (is_corrected) sim->nodes[COORDINATOR].wall_offset_ms = 0;
        for (uint32_t i = 0; i < COUNT(others); i++) {
            others[i] = scenario_connect(sim, 0);
            sim_session_send(others[i], "MSET {b}%u 1 p 1", i);
        }
        sim_run_for(sim, 5);
        sim_session_send(victim, "MSET c 2 p 2");
        for (uint32_t ms = 0; sim_session_receive(victim, 1)[0] != '+'; ms++) {
            EXPECT_LT(ms, 10 * PROMPT_MS);
            for (uint32_t i = 0; i < COUNT(others); i++) {
                if (sim_session_receive(others[i], 0)[0] != 0)
                    sim_session_send(others[i], "MSET {b}%u 1 p 1", i);
            }
        }
        scenario_end(sim);
    }
}

/* The first script reads the clock, and then waits for another shard. */
TEST(twopc_contention, time_of_scripts_does_not_go_back_for_their_first_key)
{
    static const char *const script =
        "EVAL \"local time = redis.call('time') local now = time[1] * 1000 + time[2] / 1000 "
        "redis.call('incr', KEYS[2]) "
        "return now >= tonumber(redis.call('set', 'c', string.format('%d', now), 'get'))\" 2 c";
    struct sim *sim = begin(55);
    struct sim_session *first = scenario_connect(sim, 0);
    struct sim_session *second = scenario_connect(sim, 0);
    struct sim_session *holder = begin_script(sim);
    sim_session_send(first, "%s p", script);
    sim_run_for(sim, 50);
    sim_session_send(second, "%s {c}2", script);
    sim_run_for(sim, 50);
    end_script(holder);
    EXPECT_TEXT(receive(first), ":1\r\n");
    EXPECT_TEXT(receive(second), ":1\r\n");
    scenario_end(sim);
}

TEST(twopc_contention, once_inside_a_transaction_keeps_its_record_in_the_shard_of_its_key)
{
    static const char *const users[] = {"AUTH default any", "AUTH app secret"};
    struct sim *sim = begin(56);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "ACL SETUSER app on >secret ~c ~p +@all"), "+OK\r\n");
    for (uint32_t i = 0; i < 2; i++) {
        char number[8], both[32];
        (void)snprintf(number, sizeof number, ":%u\r\n", i + 1);
        (void)snprintf(both, sizeof both, "*2\r\n+OK\r\n%s", number);
        EXPECT_TEXT(scenario_call(client, users[i]), "+OK\r\n");
        for (uint32_t attempt = 0; attempt < 2; attempt++) {
            sim_session_send(client, "MULTI\r\nSET c 1\r\nKV.ONCE id 1 INCR p\r\nEXEC");
            for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
            EXPECT_TEXT(receive(client), both);
            EXPECT_TEXT(scenario_call(client, "KV.ONCE id 1 INCR p"), number);
        }
    }

    /* An error is stored like any reply, and does not abort the transaction. */
    sim_session_send(client, "MULTI\r\nSET c 2\r\nKV.ONCE id 2 LPUSH p x\r\nEXEC");
    for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
    EXPECT_TRUE(starts_with(receive(client), "*2\r\n+OK\r\n-WRONGTYPE"));
    EXPECT_TEXT(scenario_call(client, "DEL p"), ":1\r\n");
    EXPECT_TRUE(starts_with(scenario_call(client, "KV.ONCE id 2 LPUSH p x"), "-WRONGTYPE"));
    scenario_end(sim);
}

TEST(twopc_contention, once_across_shards_inside_a_transaction_is_not_repeated)
{
    struct sim *sim = begin(56);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "SET p 1"), "+OK\r\n");
    for (uint32_t attempt = 0; attempt < 2; attempt++) {
        sim_session_send(client, "MULTI\r\nSET c 1\r\nKV.ONCE id 1 DEL p c\r\nEXEC");
        for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
        EXPECT_TEXT(receive(client), "*2\r\n+OK\r\n:2\r\n");
        EXPECT_TEXT(scenario_call(client, "KV.ONCE id 1 DEL p c"), ":2\r\n");
    }
    EXPECT_TEXT(scenario_call(client, "GET c"), "$1\r\n1\r\n");
    scenario_end(sim);
}

TEST(twopc_contention, once_on_another_shard_inside_a_transaction_needs_a_finalized_upgrade)
{
    struct sim *sim = begin_cluster(56, true);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_session_send(client, "MULTI\r\nSET c 1\r\nKV.ONCE id 1 DEL p c\r\nEXEC");
    for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
    EXPECT_TRUE(starts_with(receive(client), "*2\r\n+OK\r\n-ERR KV.ONCE inside a transaction"));
    EXPECT_TEXT(scenario_call(client, "KV.ONCE id 1 KV.TXN THEN 2 3 SET c 2 2 INCR p"),
                "*2\r\n:1\r\n*2\r\n+OK\r\n:1\r\n");
    scenario_end(sim);
}

/* The second script shares the key with the first one, and so precedes its write. */
TEST(twopc_contention, script_that_upgrades_is_not_earlier_than_a_reader)
{
    struct sim *sim = begin(59);
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *holder = begin_script(sim);
    sim_session_send(writer,
                     "EVAL \"local time = redis.call('time') redis.call('incr', 'p') "
                     "redis.call('incr', 'c') return time[1] * 1000 + time[2] / 1000\" 1 c");
    sim_run_for(sim, 50);
    const char *reply = scenario_call(
        reader, "EVAL \"redis.call('incr', 'b') local time = redis.call('time') "
                "return redis.call('get', 'c') == '0' and time[1] * 1000 + time[2] / 1000\" 1 c");
    EXPECT_EQ(reply[0], ':');
    end_script(holder);
    EXPECT_LE(strtoull(reply + 1, NULL, 10), strtoull(receive(writer) + 1, NULL, 10));
    scenario_end(sim);
}

TEST(twopc_contention, pipeline_that_waits_splits_only_one_batch)
{
    struct sim *sim = begin(60);
    struct sim_session *pipeline = scenario_connect(sim, 0);
    struct sim_session *script = begin_script(sim);
    const uint64_t count = sim->counts.decisions;
    sim_session_send(pipeline, "INCR c\r\nINCR p");
    sim_run_for(sim, 50);
    sim_session_send(pipeline, "INCR {c}2\r\nINCR b");
    EXPECT_TEXT(receive(pipeline), ":1\r\n");
    end_script(script);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(receive(pipeline), ":1\r\n");
    EXPECT_EQ(sim->counts.decisions, count + 1);
    scenario_end(sim);
}

TEST(twopc_contention, pipeline_outlives_a_reset_unless_it_stalls)
{
    static const struct {
        uint32_t slice_time, reset_ms;
        const char *value;
    } cases[] = {{1000, 20, ONE(1)}, {1000, 400, ONE(0)}, {20000, 20, ONE(0)}};
    for (uint32_t i = 0; i < COUNT(cases); i++) {
        struct sim *sim = begin(60);
        struct sim_session *pipeline = scenario_connect(sim, 0);
        struct sim_session *script = begin_script(sim);
        const struct sessions *sessions = sim->nodes[0].core->sessions;
        const uint64_t count = sessions->count - sessions->upstream_count;
        sim_shard_leader(sim, PARTICIPANT)->config.script_time_ms = 60000;
        sim->slice_time = cases[i].slice_time;
        sim_session_send(pipeline, "INCR c\r\nINCR p\r\nINCR b");
        sim_run_for(sim, cases[i].reset_ms);
        sim_session_close(pipeline);
        EXPECT_TEXT(sim_session_receive(script, 30000), NIL);
        sim_run_for(sim, 500);
        EXPECT_EQ(sessions->count - sessions->upstream_count, count - 1);
        EXPECT_TEXT(scenario_call(script, "GET b"), cases[i].value);
        scenario_end(sim);
    }
}

/* The older transaction reaches the key when the younger one has voted, and the outcome takes a long round trip. */
TEST(twopc_contention, wounding_a_distant_transaction_causes_no_restart)
{
    struct sim *sim = begin(60);
    struct sim_session *older = scenario_connect(sim, BYSTANDER);
    struct sim_session *younger = scenario_connect(sim, COORDINATOR);
    const uint64_t count = leader_of(sim, BYSTANDER)->distributed.stats.restart_count;
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        sim->net.link_delay[shard][BYSTANDER][PARTICIPANT] = 250 * SIM_MS;
        sim->net.link_delay[shard][PARTICIPANT][COORDINATOR] = 150 * SIM_MS;
    }
    sim_session_send(older, "MSET b 1 p 1");
    sim_run_for(sim, 80);
    sim_session_send(younger, "MSET c 2 p 2");
    EXPECT_TEXT(receive(older), OK_REPLY);
    EXPECT_TEXT(receive(younger), OK_REPLY);
    EXPECT_EQ(leader_of(sim, BYSTANDER)->distributed.stats.restart_count, count);
    memset(sim->net.link_delay, 0, sizeof sim->net.link_delay);
    scenario_end(sim);
}

/* The first write is resent until its slot has an owner again. Meanwhile, the next two wait for the script. */
TEST(twopc_contention, resent_command_does_not_overtake_one_in_flight_on_its_key)
{
    struct sim *sim = begin(64);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "CONFIG SET pipeline-order key"), OK_REPLY);
    scenario_shard_run(sim, "MERGE 0 2");
    sim_run_for(sim, 500);
    const uint64_t split = scenario_shard_submit(sim, "SPLIT 0 SHARDS 1,2");
    const struct sim_shard *source = &sim->shards[PARTICIPANT];
    RUN_UNTIL(sim, check_owner_has(source, "b") != check_owner_has(source, "p"))
    const char *kept = check_owner_has(source, "p") ? "p" : "b";
    const char *moved = check_owner_has(source, "p") ? "b" : "p";

    /* The target does not learn that the source has released the slots. */
    struct sim_host *target = &sim_shard_leader(sim, COORDINATOR)->host;
    target->held_types = 1u << BUS_CHANNEL;
    struct sim_session *script = begin_script_on(sim, kept);
    sim_session_send(client, "SET %s 1\r\nSET %s 1\r\nSET {%s}k 1\r\nMSET %s 2 {%s}k 2", moved,
                     kept, kept, moved, kept);
    /* The target waits for its slots for a while before it returns the command. */
    EXPECT_TEXT(sim_session_receive(client, 300), "");
    sim_host_deliver_held(target);
    EXPECT_TEXT(receive(client), OK_REPLY);
    end_script(script);

    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(receive(client), OK_REPLY);
    sim_session_send(client, "GET {%s}k", kept);
    EXPECT_TEXT(receive(client), ONE(2));
    scenario_shard_wait(sim, split);
    scenario_end(sim);
}

/* The first write outlasts the time that a replica has to close its sessions. It never executes the second. */
TEST(twopc_contention, replica_that_moves_away_returns_the_write_behind_a_slow_one)
{
    struct sim *sim = begin(68);
    struct sim_session *client = scenario_connect(sim, 0);
    struct core *replica = sim_core(sim, PARTICIPANT, 0)->core;
    struct sim_session *script = scenario_connect(sim, PARTICIPANT);
    sim_shard_leader(sim, PARTICIPANT)->config.slice_units = 64;
    sim->slice_time = 5000;
    sim_session_send(script, "EVAL \"redis.call('get', 'p') while true do end\" 1 p");
    sim_run_for(sim, 100);
    sim_session_send(client, "INCR p");
    sim_run_for(sim, 10);

    struct sim_host *host = &sim_core(sim, PARTICIPANT, 0)->host;
    host->held_types = 1u << BUS_CHANNEL;
    sim_session_send(client, "INCR p");
    sim_run_for(sim, 10);
    replica->member_reconcile->is_leaving = true;
    replica->member_reconcile->look_ms = UINT64_MAX;
    RUN_UNTIL(sim, replica->stage == CORE_CLOSING)

    sim_host_deliver_held(host);
    EXPECT_TEXT(sim_session_receive(client, 2100), "");
    EXPECT_TEXT(scenario_call(scenario_connect(sim, PARTICIPANT), "SCRIPT KILL"), OK_REPLY);
    EXPECT_TEXT(receive(client), ":1\r\n");
    EXPECT_TEXT(receive(client), ":2\r\n");
    RUN_UNTIL(sim, replica->stage == CORE_LEFT)

    sim_crash(sim, 0, false); /* The shard map still has the replica. */
    scenario_end(sim);
}

TEST(twopc_contention, a_transaction_that_loads_a_script_keeps_its_read_locks_until_it_commits)
{
    struct sim *sim = begin(57);
    struct sim_session *loader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, PARTICIPANT);
    for (uint32_t node = 0; node < SHARD_COUNT; node++)
        sim_core(sim, BYSTANDER, node)->disk.stalled_until = sim->now + 200 * SIM_MS;
    sim_session_send(loader, "MULTI\r\nGET p\r\nSCRIPT LOAD return\r\nDEL missing{b}\r\nEXEC");
    sim_run_for(sim, 50);
    sim_session_send(writer, "SET p 1");
    EXPECT_TEXT(sim_session_receive(writer, PROMPT_MS), "");

    for (uint32_t i = 0; i < 4; i++) EXPECT_EQ(receive(loader)[0], '+');
    EXPECT_TRUE(starts_with(receive(loader), "*3\r\n" ONE(0) "$40\r\n"));
    EXPECT_TEXT(receive(writer), OK_REPLY);
    scenario_end(sim);
}
