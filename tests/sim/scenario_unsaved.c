/* No client waits for what a full disk does not take (node/server/unsaved.h). */
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "raft/floor.h"
#include "storage/ballot.h"
#include "storage/format/reserved.h"
#include "storage/store_ballot.h"
#include "storage/store_disk.h"
#include "storage/store_inner.h"
#include "tests/sim/scenario_downtime.h"

#define EXPECT_ERROR(reply, code) expect_error(reply, "-" code " ", __LINE__)

static void expect_error(const char *reply, const char *code, int line)
{
    if (!starts_with(reply, code)) fail_msg("line %d: not %s: %s", line, code, reply);
}

static struct sim *begin_live(uint32_t node_count)
{
    struct sim *sim = scenario_begin(node_count, node_count, 95);
    sim->net.delay_rare = 0;
    EXPECT_TEXT(ask(sim, "SET live 1"), "+OK\r\n");
    return sim;
}

/* Bit 0 of @refusing is the leader. Those disks refuse the vote file's copies from @copy on. */
static void expire_on_full_disks(struct sim *sim, uint32_t refusing, uint32_t copy)
{
    EXPECT_TEXT(ask(sim, "SET key 1 PX 60000"), "+OK\r\n");
    fill_disks(sim, 0, 'p');
    for (uint32_t i = 0; i < sim->node_count; i++) {
        struct sim_disk *disk = &sim->nodes[(sim_leader(sim) + i) % sim->node_count].disk;
        if ((refusing >> i & 1) != 0) disk->refused_from = 1 + copy * BALLOT_COPY_SIZE;
    }
    sim_run_for(sim, 60000);
}

static void check_refused_floor(uint32_t node_count, uint32_t refusing, uint32_t copy)
{
    static const char *const needy[] = {"GET key", "DBSIZE", "KEYS k*", "KV.RANGE k l", "SCAN 0"};
    struct sim *sim = begin_live(node_count);
    expire_on_full_disks(sim, refusing, copy);
    const uint32_t leader = sim_leader(sim);
    const uint64_t term = leader_of(sim, 0)->term;
    for (uint32_t i = 0; i < 30; i++) {
        const uint32_t node = i % node_count;
        EXPECT_ERROR(sim_ask(sim, node, 500, needy[i % 5]), "NOSPACE");
        EXPECT_TEXT(sim_ask(sim, node, 500, "GET live"), "$1\r\n1\r\n");
        EXPECT_TEXT(sim_ask(sim, node, 500, "KEYS l*"), "*1\r\n$4\r\nlive\r\n");
        sim_run_for(sim, 900); /* In all, longer than a fatal stall. */
    }
    EXPECT_EQ(leader_of(sim, 0)->term, term);

    for (uint32_t i = 0; i < node_count; i++) sim->nodes[i].disk.refused_from = 0;
    sim_run_for(sim, 1000);
    EXPECT_TEXT(sim_ask(sim, leader, 500, "GET key"), NIL);
    EXPECT_TRUE(store_saved_floor(leader_of(sim, 0)->store).term != 0);
    end_with_space(sim, 0);
}

TEST(unsaved, a_refused_floor_fails_only_the_reads_that_need_it)
{
    check_refused_floor(1, 1, 0);
    check_refused_floor(3, 7, 1);
    check_refused_floor(3, 6, 0);
}

TEST(unsaved, a_minority_may_refuse_the_floor)
{
    struct sim *sim = begin_live(3);
    expire_on_full_disks(sim, 2, 0);
    EXPECT_TEXT(ask(sim, "GET key"), NIL);
    for (uint32_t i = 0; i < 3; i++) sim->nodes[i].disk.refused_from = 0;
    end_with_space(sim, 0);
}

TEST(unsaved, a_refused_floor_fails_a_read_across_shards)
{
    static const char *const needy[] = {
        "MGET b {p}key", "EVAL \"return redis.call('get', KEYS[2])\" 2 b {p}key", "DBSIZE"};
    struct sim *sim = begin(97);
    EXPECT_TEXT(ask(sim, "MSET b 1 {p}live 2"), OK_REPLY);
    EXPECT_TEXT(ask(sim, "SET {p}key 1 PX 60000"), OK_REPLY);
    fill_disks(sim, PARTICIPANT, 'p');
    for (uint32_t i = 0; i < 3; i++) sim_core(sim, PARTICIPANT, i)->disk.refused_from = 1;
    sim_run_for(sim, 60000);
    for (uint32_t i = 0; i < 3; i++) {
        EXPECT_ERROR(sim_ask(sim, 0, 2000, needy[i]), "NOSPACE");
        EXPECT_TEXT(sim_ask(sim, 0, 2000, "MGET b {p}live"), TWO(1, 2));
    }
    for (uint32_t i = 0; i < 3; i++) sim_core(sim, PARTICIPANT, i)->disk.refused_from = 0;
    end_with_space(sim, PARTICIPANT);
}

/* With no capacity at all, the space of the released reserve is gone too. Bit 0 of @blocked is the leader.
 * Returns the DEL that does not fit. */
static const char *block_logs(struct sim *sim, uint32_t blocked)
{
    static char line[32];
    for (uint32_t i = 0; i < 200; i++) {
        (void)snprintf(line, sizeof line, "SET k%u 1", i);
        EXPECT_TEXT(ask(sim, line), "+OK\r\n");
    }
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if ((blocked >> i & 1) != 0)
            sim->nodes[(sim_leader(sim) + i) % sim->node_count].disk.capacity = 0;
    }
    for (uint32_t i = 0;; i++) {
        EXPECT_LT(i, 200);
        (void)snprintf(line, sizeof line, "DEL k%u", i);
        const char *reply = sim_ask(sim, sim_leader(sim), 4000, line);
        if (strcmp(reply, ":1\r\n") == 0) continue;
        EXPECT_ERROR(reply, "UNCERTAIN");
        return line;
    }
}

static void end_blocked(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].disk.capacity = UINT64_MAX;
    sim_run_for(sim, 5000);
    EXPECT_EQ(ask(sim, "DBSIZE")[0], ':');
    scenario_end(sim);
}

TEST(unsaved, an_entry_without_space_fails_the_commands_that_wait_for_it)
{
    for (uint32_t node_count = 1; node_count <= 3; node_count += 2) {
        char get[32];
        struct sim *sim = begin_live(node_count);
        (void)snprintf(get, sizeof get, "GET %s", block_logs(sim, 7) + 4);
        for (uint32_t i = 0; i < node_count; i++) {
            EXPECT_ERROR(sim_ask(sim, i, 500, get), "NOSPACE");
            EXPECT_ERROR(sim_ask(sim, i, 500, "DBSIZE"), "NOSPACE");
            EXPECT_ERROR(sim_ask(sim, i, 500, "SCAN 0"), "NOSPACE");
            EXPECT_TEXT(sim_ask(sim, i, 500, "GET live"), "$1\r\n1\r\n");
            EXPECT_TEXT(sim_ask(sim, i, 500, "KEYS l*"), "*1\r\n$4\r\nlive\r\n");
        }
        end_blocked(sim);
    }
}

TEST(unsaved, a_leader_without_space_for_its_first_entry_leaves_no_client_waiting)
{
    struct sim *sim = begin_live(3);
    (void)block_logs(sim, 7);
    const uint32_t leader = sim_leader(sim);
    sim_crash(sim, leader, true);
    sim_run_for(sim, 5000);
    for (uint32_t i = 0; i < 6; i++) {
        const uint32_t node = (leader + 1 + i % 2) % 3;
        const uint64_t patience_ms = sim->nodes[node].config.park_ms + 1000;
        EXPECT_ERROR(sim_ask(sim, node, patience_ms, i < 4 ? "GET live" : "DEL live"),
                     "CLUSTERDOWN");
    }
    sim->nodes[leader].disk.capacity = UINT64_MAX;
    start_all(sim);
    end_blocked(sim);
}

static void refuse_floors(struct sim *sim, bool is_refused)
{
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].disk.refused_from = is_refused;
}

TEST(unsaved, a_later_refusal_spares_a_reply_that_is_leaving)
{
    struct sim *sim = begin_live(3);
    EXPECT_EQ(number(sim, "HSETEX h PX 60000 FIELDS 1 field 1"), 1);
    EXPECT_EQ(number(sim, "HSET h kept 1"), 1);
    expire_on_full_disks(sim, 0, 0);
    const uint32_t leader = sim_leader(sim);
    const struct list *waiting = &sim->nodes[leader].core->sessions->waiting;
    struct sim_session *client = scenario_connect(sim, (leader + 1) % 3);
    sim_session_send(client, "EVAL_RO \"redis.call('dbsize') return string.rep('x', 4000000)\" 0");
    RUN_UNTIL(sim, !list_empty(waiting))
    const struct session *proxy = LIST_ITEM(waiting->next, struct session, waiting);
    EXPECT_TRUE(session_wait_at(proxy, 0)->needs_floor);
    sim_net_block(sim, leader, (leader + 1) % 3);
    RUN_UNTIL(sim, leader_of(sim, 0)->confirmed_seen >= session_wait_at(proxy, 0)->read)

    refuse_floors(sim, true);
    sim_run_for(sim, 2);
    EXPECT_ERROR(sim_ask(sim, leader, 500, "DBSIZE"), "NOSPACE");
    EXPECT_EQ(proxy->wait_count, 1);
    sim_net_heal(sim);
    EXPECT_TRUE(starts_with(receive(client), "$4000000\r\n"));
    sim_session_close(client);
    refuse_floors(sim, false);
    end_with_space(sim, 0);
}

TEST(unsaved, a_leader_that_cannot_store_a_committed_entry_hands_over)
{
    struct sim *sim = begin_live(3);
    const uint32_t leader = sim_leader(sim);
    leader_of(sim, 0)->full_ms = UINT64_MAX; /* The disk fills before the usual transfer. */
    (void)block_logs(sim, 1);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(sim_ask(sim, i, 2000, "GET live"), ONE(1));
    EXPECT_TRUE(sim_leader(sim) != leader);
    EXPECT_TEXT(sim_ask(sim, leader, 2000, "SET live 2"), OK_REPLY);
    end_blocked(sim);
}

TEST(unsaved, a_leader_whose_open_batch_has_no_space_hands_over)
{
    struct sim *sim = begin_live(3);
    const uint32_t leader = sim_leader(sim);
    struct shard *shard = leader_of(sim, 0);
    shard->full_ms = UINT64_MAX; /* No follower can take over yet. */
    sim->nodes[leader].disk.capacity = 0;
    for (uint32_t i = 0; !store_nospace(shard->store); i++) {
        EXPECT_LT(i, 200);
        (void)sim_ask(sim, leader, 500, "SET live 1");
    }

    /* Clients cannot fill the log this far. */
    static const char key[] = RESERVED_PREFIX "filler";
    static const uint8_t value[KIB];
    while (batches_open_size(&shard->batches) < store_room(shard->store))
        shard_put_own(shard, slice_of(key, sizeof key - 1), slice_of(value, sizeof value));
    sim_run_for(sim, 1000);
    EXPECT_TRUE(!batches_open_empty(&shard->batches) && shard->batches.in_flight_count == 0);

    shard->full_ms = 0;
    sim_run_for(sim, 1000);
    EXPECT_TRUE(sim_leader(sim) != leader);
    EXPECT_TEXT(sim_ask(sim, leader, 2000, "SET live 2"), OK_REPLY);
    end_blocked(sim);
}

TEST(unsaved, a_leader_that_cannot_store_its_first_entry_hands_over)
{
    struct sim *sim = begin_live(3);
    const uint32_t full = (sim_leader(sim) + 1) % 3;
    const struct shard *shard = sim->nodes[full].core->shard;
    sim->nodes[full].disk.capacity = 0;
    for (uint32_t i = 0; store_room(shard->store) != 2 * (shard->config->segment_size - 4096);
         i++) {
        EXPECT_LT(i, 200);
        EXPECT_TEXT(ask(sim, "SET live 1"), OK_REPLY);
        sim_run_for(sim, 5);
    }

    /* Its segments are full, and the reserve will be taken. */
    const uint64_t id = shard->peers->self.node_id;
    EXPECT_EQ(replica_transfer(leader_of(sim, 0)->replica, id, leader_of(sim, 0)->core->now_ms),
              OK);
    RUN_UNTIL(sim, replica_leader(shard->replica) == id)
    sim_run_for(sim, 1000);
    EXPECT_TRUE(store_is_log_refused(shard->store));
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(sim_ask(sim, i, 2000, "SET live 2"), OK_REPLY);
    end_blocked(sim);
}

TEST(unsaved, a_transaction_without_its_floor_has_no_effect)
{
    static const char *const queued[] = {"GET key", "PUBLISH channel text", "SELECT 1"};
    struct sim *sim = begin_live(1);
    expire_on_full_disks(sim, 1, 0);
    struct sim_session *subscriber = scenario_connect(sim, 0);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_EQ(scenario_call(subscriber, "SUBSCRIBE channel")[0], '*');
    EXPECT_TEXT(scenario_call(client, "MULTI"), OK_REPLY);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(scenario_call(client, queued[i]), "+QUEUED\r\n");
    EXPECT_ERROR(scenario_call(client, "EXEC"), "NOSPACE");

    EXPECT_TEXT(scenario_call(client, "GET live"), ONE(1));
    EXPECT_TEXT(sim_session_receive(subscriber, 1000), "");
    sim_session_close(client);
    sim_session_close(subscriber);
    refuse_floors(sim, false);
    end_with_space(sim, 0);
}

TEST(unsaved, a_leader_saves_its_refused_floor_when_space_returns)
{
    struct sim *sim = begin_live(1);
    expire_on_full_disks(sim, 1, 0);
    struct shard *shard = leader_of(sim, 0);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_run_for(sim, 2000);
    sim_session_send(client, "GET key");
    RUN_UNTIL(sim, store_is_floor_refused(shard->store))

    /* Space returns before the round gives up its floor. */
    refuse_floors(sim, false);
    sim->nodes[0].disk.capacity = UINT64_MAX;
    shard->store->log.spare_retry_ms = shard->store->log.reserve.retry_ms = 0;
    RUN_UNTIL(sim, !store_nospace(shard->store))
    EXPECT_TEXT(sim_session_receive(client, 1000), NIL);
    EXPECT_TEXT(sim_ask(sim, 0, 1000, "GET live"), ONE(1));
    sim_session_close(client);
    end_with_space(sim, 0);
}

/* It arrives before the followers report that the DEL has no space. */
TEST(unsaved, a_script_that_has_published_is_uncertain)
{
    for (uint32_t node = 0; node < 2; node++) {
        struct sim *sim = begin_live(3);
        const uint32_t leader = sim_leader(sim);
        struct sim_session *writer = scenario_connect(sim, leader);
        EXPECT_TEXT(ask(sim, "EVAL \"for i = 0, 199 do redis.call('set', i, 1) end\" 0"), NIL);
        for (uint32_t i = 1; i < 3; i++) sim->nodes[(leader + i) % 3].disk.capacity = 0;
        for (uint32_t i = 0;; i++) {
            EXPECT_LT(i, 200);
            sim_session_send(writer, "DEL %u", i);
            sim_run_for(sim, 1);
            char line[128];
            (void)snprintf(line, sizeof line,
                           "EVAL \"redis.call('get', KEYS[1]) redis.call('publish', 'c', 1)\" 1 %u",
                           i);
            const char *reply = sim_ask(sim, (leader + node) % 3, 4000, line);
            if (strcmp(reply, NIL) == 0) {
                EXPECT_TEXT(receive(writer), ":1\r\n");
                continue;
            }
            EXPECT_ERROR(reply, "UNCERTAIN");
            break;
        }
        sim_session_close(writer);
        end_blocked(sim);
    }
}

/* Here the reply also waits until the other shards have the messages (node/pubsub/pubsub_order.h). */
TEST(unsaved, a_script_that_has_published_on_a_shard_is_uncertain)
{
    struct sim *sim = begin(109);
    const uint32_t leader = sim_shard_leader(sim, PARTICIPANT)->number;
    struct sim_session *writer = scenario_connect(sim, leader);
    char line[128];
    for (uint32_t i = 0; i < 200; i++) {
        (void)snprintf(line, sizeof line, "SET {p}%u 1", i);
        EXPECT_TEXT(ask(sim, line), OK_REPLY);
    }
    for (uint32_t i = 1; i < 3; i++)
        sim_core(sim, PARTICIPANT, (leader + i) % 3)->disk.capacity = 0;

    for (uint32_t i = 0;; i++) {
        EXPECT_LT(i, 200);
        sim_session_send(writer, "DEL {p}%u", i);
        sim_run_for(sim, 1);
        (void)snprintf(line, sizeof line,
                       "EVAL \"redis.call('get', KEYS[1]) redis.call('publish', 'c', 1)\" 1 {p}%u",
                       i);
        const char *reply = sim_ask(sim, leader, 4000, line);
        if (strcmp(reply, NIL) != 0) {
            EXPECT_ERROR(reply, "UNCERTAIN the disk is full,");
            break;
        }
        EXPECT_TEXT(receive(writer), ":1\r\n");
    }

    sim_session_close(writer);
    for (uint32_t i = 0; i < 3; i++) sim_core(sim, PARTICIPANT, i)->disk.capacity = UINT64_MAX;
    end_blocked(sim);
}

static void set_followers_latency(struct sim *sim, uint64_t ms)
{
    for (uint32_t i = 1; i < 3; i++) {
        struct sim_disk *disk = &sim->nodes[(sim_leader(sim) + i) % 3].disk;
        disk->latency_min = disk->latency_max = ms * SIM_MS;
    }
}

TEST(unsaved, slow_followers_with_a_short_reserve_cause_no_error)
{
    struct sim *sim = begin_live(3);
    fill_disks(sim, 0, 'p');
    for (uint32_t i = 0; i < 3; i++) sim->nodes[i].config.segment_size /= 16;
    const struct shard *shard = leader_of(sim, 0);
    struct sim_session *client = scenario_connect(sim, sim_leader(sim));
    set_followers_latency(sim, 3000);
    sim_session_send(client, "DEL live");
    sim_run_for(sim, 20);
    EXPECT_TRUE(replica_nospace(shard->replica));
    floor_raise(shard->replica, shard->now.log_ms);
    (void)replica_read_request(shard->replica);
    EXPECT_TEXT(sim_session_receive(client, 2500), "");
    EXPECT_EQ(floor_missed_read(shard->replica), 0);

    set_followers_latency(sim, 1);
    EXPECT_TEXT(receive(client), ":1\r\n");
    sim_session_close(client);
    end_blocked(sim);
}

TEST(unsaved, followers_report_an_entry_without_space)
{
    struct sim *sim = begin_live(3);
    EXPECT_TEXT(ask(sim, "SET short 1 PX 60000"), OK_REPLY);
    (void)block_logs(sim, 6);
    sim_run_for(sim, 60000);
    for (uint32_t i = 0; i < 3; i++)
        EXPECT_TEXT(sim_ask(sim, i, 1500, "KEYS l*"), "*1\r\n$4\r\nlive\r\n");
    EXPECT_ERROR(sim_ask(sim, sim_leader(sim), 500, "DBSIZE"), "NOSPACE");
    EXPECT_TEXT(sim_ask(sim, sim_leader(sim), 500, "GET live"), ONE(1));
    end_blocked(sim);
}

/* The call is in the first of several slices. */
static const char *call_in_job(struct sim *sim, const char *args)
{
    char line[128];
    (void)snprintf(line, sizeof line, "EVAL_RO \"redis.call(%s) for _ = 1, 3000000 do end\" 0",
                   args);
    return sim_ask(sim, 0, 5000, line);
}

TEST(unsaved, a_long_read_fails_only_if_it_meets_an_expired_key)
{
    struct sim *sim = begin_live(1);
    EXPECT_EQ(number(sim, "HSETEX h PX 60000 FIELDS 1 field 1"), 1);
    EXPECT_EQ(number(sim, "HSET h kept 1"), 1);
    EXPECT_TEXT(ask(sim, "EVAL \"for i = 1, 5000 do redis.call('set', i, 1) end\" 0"), NIL);
    expire_on_full_disks(sim, 1, 0);
    EXPECT_ERROR(sim_ask(sim, 0, 5000, "SCAN 0 MATCH key COUNT 100000"), "NOSPACE");
    EXPECT_ERROR(call_in_job(sim, "'get', 'key'"), "NOSPACE");
    EXPECT_ERROR(call_in_job(sim, "'hget', 'h', 'field'"), "NOSPACE");
    EXPECT_ERROR(call_in_job(sim, "'keys', 'k*'"), "NOSPACE");
    EXPECT_ERROR(call_in_job(sim, "'dbsize'"), "NOSPACE");
    EXPECT_TEXT(call_in_job(sim, "'get', 'live'"), NIL);
    refuse_floors(sim, false);
    end_with_space(sim, 0);
}

TEST(unsaved, a_job_does_not_wait_for_an_entry_without_space)
{
    struct sim *sim = begin_live(1);
    (void)block_logs(sim, 1);
    EXPECT_ERROR(sim_ask(sim, 0, 5000,
                         "EVAL_RO \"for _ = 1, 3000000 do end return redis.call('dbsize')\" 0"),
                 "NOSPACE");
    EXPECT_EQ(leader_of(sim, 0)->jobs.count, 0);
    end_blocked(sim);
}

TEST(unsaved, an_intent_without_space_aborts_its_transaction)
{
    char line[64];
    struct sim *sim = begin(99);
    for (uint32_t i = 0; i < 200; i++) {
        (void)snprintf(line, sizeof line, "MSET {c}%u 1 {p}%u 1", i, i);
        EXPECT_TEXT(ask(sim, line), OK_REPLY);
    }
    for (uint32_t i = 0; i < 3; i++) sim_core(sim, PARTICIPANT, i)->disk.capacity = 0;
    uint32_t deleted = 0;
    for (;; deleted++) {
        EXPECT_LT(deleted, 200);
        (void)snprintf(line, sizeof line, "DEL {c}%u {p}%u", deleted, deleted);
        const char *reply = sim_ask(sim, 0, 4000, line);
        if (strcmp(reply, ":2\r\n") == 0) continue;
        EXPECT_ERROR(reply, "NOSPACE the disk is full, and an earlier");
        break;
    }
    EXPECT_ERROR(sim_ask(sim, 0, 1000,
                         "EVAL_RO \"redis.call('get', KEYS[1]) return redis.call('dbsize')\" 1 c"),
                 "NOSPACE");

    /* The intent still locks its key. */
    char other[64];
    for (uint32_t i = 0; i < 6; i++) {
        (void)snprintf(other, sizeof other, i < 3 ? "GET {p}%u" : "DEL {p}%u", deleted);
        EXPECT_ERROR(sim_ask(sim, i % 3, 1000, other), "NOSPACE");
    }
    (void)snprintf(other, sizeof other, "MGET c {p}%u", deleted);
    EXPECT_ERROR(sim_ask(sim, 0, sim->nodes[0].config.park_ms + 2000, other), "CLUSTERDOWN");
    EXPECT_TEXT(sim_ask(sim, 0, 1000, "GET {p}199"), ONE(1));

    for (uint32_t i = 0; i < 3; i++) sim_core(sim, PARTICIPANT, i)->disk.capacity = UINT64_MAX;
    sim_run_for(sim, 5000);
    EXPECT_EQ(number(sim, line), 2);
    scenario_end(sim);
}
