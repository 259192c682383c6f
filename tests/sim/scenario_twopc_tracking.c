/* A write across shards is acknowledged only after its node has sent the invalidations. */
#include "node/commands/ranges/query_inner.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/replication/bus/bus.h"
#include "node/session/session.h"
#include "tests/sim/scenario_routing.h"
#include "tests/sim/scenario_twopc.h"

#define INVALIDATE ">2\r\n$10\r\ninvalidate\r\n"

static struct sim_session *connect_cache(struct sim *sim, uint32_t node, const char *tracking)
{
    struct sim_session *cache = scenario_connect(sim, node);
    EXPECT_EQ(scenario_call(cache, "HELLO 3")[0], '%');
    EXPECT_TEXT(scenario_call(cache, tracking), OK_REPLY);
    return cache;
}

static void fill(struct sim_session *cache)
{
    while (sim_session_receive(cache, 300)[0] != 0) continue;
    EXPECT_TRUE(scenario_call(cache, "GET p")[0] != '>');
}

static void expect_invalidated(struct sim_session *cache, const char *cause)
{
    const char *message = scenario_call(cache, "PING");
    if (!starts_with(message, INVALIDATE)) fail_msg("%s: %s", cause, message);
}

TEST(twopc_tracking, invalidation_precedes_the_reply_on_another_connection)
{
    static const struct {
        const char *line;
        uint32_t reply_count;
    } writes[] = {{"SET c 1\r\nSET p 1", 2},
                  {"GET b\r\nINCR p", 2},
                  {"MSET c 1 p 1", 1},
                  {"MSET b 1 p 1", 1},
                  {"MULTI\r\nSET c 1\r\nSET p 1\r\nEXEC", 4},
                  {"WATCH b\r\nMULTI\r\nSET p 1\r\nEXEC", 4},
                  {"EVAL \"redis.call('set', 'p', 1)\" 1 c", 1},
                  {"RENAME c p", 1},
                  {"FLUSHDB", 1}};
    for (uint32_t node = 0; node < 3; node++) {
        struct sim *sim = begin(70 + node);
        struct sim_session *plain = connect_cache(sim, node, "CLIENT TRACKING ON");
        struct sim_session *broadcast = connect_cache(sim, node,
                                                      "CLIENT TRACKING ON BCAST PREFIX p");
        struct sim_session *writer = scenario_connect(sim, node);
        sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 30 * SIM_MS;
        for (uint32_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
            fill(plain);
            fill(broadcast);
            sim_session_send(writer, "%s", writes[i].line);
            for (uint32_t k = 0; k < writes[i].reply_count; k++) {
                const char *reply = receive(writer);
                if (reply[0] == '-' || reply[0] == 0) fail_msg("%s: %s", writes[i].line, reply);
            }
            expect_invalidated(plain, writes[i].line);
            expect_invalidated(broadcast, writes[i].line);
        }
        EXPECT_EQ(sim->nodes[node].core->tracking->doubts_total, 0);
        EXPECT_TRUE(list_empty(&sim->nodes[node].core->sessions->holding));
        scenario_end(sim);
    }
}

TEST(twopc_tracking, key_that_is_only_read_stays_cached)
{
    struct sim *sim = begin(73);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    fill(cache);
    EXPECT_TEXT(scenario_call(scenario_connect(sim, 0), "SET c 1\r\nGET p"), OK_REPLY);
    EXPECT_TEXT(sim_session_receive(cache, 300), "");
    scenario_end(sim);
}

TEST(twopc_tracking, stalled_replica_delays_one_reply_and_empties_the_caches)
{
    struct sim *sim = begin(74);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct sim_session *writer = scenario_connect(sim, 0);
    fill(cache);
    sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 800 * SIM_MS;
    EXPECT_TEXT(scenario_call(writer, "MSET c 1 p 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(cache, "PING"), INVALIDATE "_\r\n");
    sim_session_send(writer, "MSET c 2 p 2");
    EXPECT_TEXT(sim_session_receive(writer, 100), OK_REPLY);
    sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 0;
    scenario_end(sim);
}

TEST(twopc_tracking, node_stops_while_replies_are_held)
{
    struct sim *sim = begin(75);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    fill(cache);
    sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 200 * SIM_MS;
    sim_session_send(cache, "MSET c 1 p 1");
    RUN_UNTIL(sim, replies_await_invalidations(sim_core(sim, PARTICIPANT, 0)->core))
    sim_crash(sim, 0, false);
    sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 0;
    scenario_end(sim);
}

TEST(twopc_tracking, key_without_broadcasts_is_not_cached)
{
    struct sim *sim = begin(76);
    struct sim_session *cache = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(cache, "ACL SETUSER writer on nopass +@all %W~*"), OK_REPLY);
    EXPECT_EQ(scenario_call(cache, "HELLO 3 AUTH writer x")[0], '%');
    EXPECT_TEXT(scenario_call(cache, "CLIENT TRACKING ON BCAST"), OK_REPLY);
    EXPECT_TEXT(scenario_call(cache, "EXISTS p"), ":1\r\n");
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(p));
    scenario_end(sim);
}

static void write_at_once(struct sim *sim, const char *line)
{
    struct sim_session *writer = scenario_connect(sim, 0);
    sim_session_send(writer, "%s", line);
    EXPECT_TEXT(sim_session_receive(writer, 100), OK_REPLY);
}

static void expect_next_reply(struct sim_session *cache, const char *expected)
{
    const char *reply = receive(cache);
    while (starts_with(reply, INVALIDATE)) reply = receive(cache);
    EXPECT_TEXT(reply, expected);
}

/* The first of @lines is a write that waits for its quorum. */
static void expect_overtaken(const char *lines)
{
    struct sim *sim = begin(77);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    fill(cache);
    for (uint32_t to = 1; to < 3; to++) sim->net.link_delay[BYSTANDER][0][to] = 120 * SIM_MS;
    sim_session_send(cache, "%s", lines);
    write_at_once(sim, "SET p 1");
    EXPECT_TEXT(sim_session_receive(cache, 1), INVALIDATE "*1\r\n" ONE(p));
    EXPECT_TEXT(receive(cache), OK_REPLY);
    memset(sim->net.link_delay, 0, sizeof sim->net.link_delay);
    scenario_end(sim);
}

TEST(twopc_tracking, invalidation_overtakes_a_reply_that_waits_for_a_quorum)
{
    expect_overtaken("SET b 1");
}

TEST(twopc_tracking, invalidation_overtakes_the_last_replies_of_a_connection)
{
    expect_overtaken("SET b 1\r\nQUIT");
    expect_overtaken("SET b 1\r\n*x");
}

TEST(twopc_tracking, invalidation_overtakes_a_stale_reply_and_follows_it_too)
{
    struct sim *sim = begin(78);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    EXPECT_TEXT(scenario_call(cache, "CONFIG SET pipeline-order key"), OK_REPLY);
    fill(cache);
    sim_freeze(sim, sim_core(sim, COORDINATOR, 0)->id, 150);
    sim_session_send(cache, "SET c 1\r\nGET p");
    sim_run_for(sim, 20);
    write_at_once(sim, "SET p 1");
    EXPECT_TEXT(sim_session_receive(cache, 1), INVALIDATE "*1\r\n" ONE(p));
    expect_next_reply(cache, OK_REPLY);
    expect_next_reply(cache, ONE(0));
    EXPECT_TEXT(sim_session_receive(cache, 1), INVALIDATE "*1\r\n" ONE(p));
    scenario_end(sim);
}

static bool has_session(const struct core *core, bool (*matches)(const struct session *))
{
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (matches(session)) return true;
    }
    return false;
}

/* Returns a client whose cached @key is invalidated while the same @shard reads a set for it in slices. */
static struct sim_session *invalidate_during_query(struct sim *sim, uint32_t shard, const char *key,
                                                   uint32_t member_count,
                                                   bool (*is_due)(const struct session *))
{
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct core *core = sim_core(sim, shard, 0)->core;
    sim_session_send(cache, "EVAL \"for i=1,%u do redis.call('sadd',KEYS[1],i) end\" 1 {%s}s",
                     member_count, key);
    expect_next_reply(cache, "_\r\n");
    fill(cache);
    sim_session_send(cache, "GET %s", key);
    EXPECT_TEXT(receive(cache), ONE(0));

    core->queries->count += 1000; /* Slices are small when many queries share the budget. */
    sim_session_send(cache, "KV.GET {%s}s", key);
    RUN_UNTIL(sim, has_session(core, is_due))
    tracking_changed(core, slice_text(key), 0);
    /* A real change is noticed after an iteration's commands, so the reply cannot end in the same one. */
    const uint64_t turn = core->stats.turns_total;
    RUN_UNTIL(sim, core->stats.turns_total > turn)
    /* A router that wakes late would find the reply complete, and have nothing to overtake. */
    sim_freeze(sim, sim_core(sim, shard, 0)->id, 5);
    core->queries->count -= 1000;
    return cache;
}

static bool has_first_rows(const struct session *session)
{
    return session->head.query != NULL && session->head.query->has_header;
}

/* The first reply stays with its query until it is complete, so the invalidation precedes it and is not repeated. The
 * second is too long for that. */
TEST(twopc_tracking, invalidation_overtakes_a_short_reply_in_slices)
{
    struct sim *sim = begin(81);
    struct sim_session *cache = invalidate_during_query(sim, PARTICIPANT, "p", 2500,
                                                        has_first_rows);
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(p));
    EXPECT_TRUE(starts_with(receive(cache), "*5\r\n"));
    EXPECT_TEXT(scenario_call(cache, "PING"), "+PONG\r\n");

    cache = invalidate_during_query(sim, BYSTANDER, "b", 5000, query_has_begun);
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(b));
    EXPECT_TRUE(starts_with(receive(cache), "*5\r\n"));
    scenario_end(sim);
}

static bool is_inside_reply(const struct session *session)
{
    return session->replies.is_inside_reply;
}

TEST(twopc_tracking, invalidation_overtakes_a_long_reply_in_slices)
{
    struct sim *sim = begin(82);
    struct sim_session *cache = invalidate_during_query(sim, PARTICIPANT, "p", 16000,
                                                        is_inside_reply);
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(p));
    EXPECT_TRUE(starts_with(receive(cache), "*5\r\n"));
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(p));
    scenario_end(sim);
}

/* Returns whether a routed reply of @size bytes follows an invalidation of all keys. */
static bool empties_cache(struct sim_session *cache, uint32_t size)
{
    bool is_emptied = false;
    fill(cache);
    sim_session_send(cache, "EVAL_RO \"return ('x'):rep(%u)\" 1 p", size);
    const char *reply = receive(cache);
    for (; starts_with(reply, INVALIDATE); reply = receive(cache))
        is_emptied |= starts_with(reply, INVALIDATE "_");
    EXPECT_LT(size, strlen(reply));
    return is_emptied;
}

TEST(twopc_tracking, routed_reply_empties_the_cache_only_if_it_is_too_long_to_hold)
{
    struct sim *sim = begin(83);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct core *core = sim->nodes[0].core;
    EXPECT_FALSE(empties_cache(cache, 3000000));
    core->sessions->output_limits.messages += output_limit_max(core) / 2; /* As if for others. */
    EXPECT_TRUE(empties_cache(cache, 1500000));
    core->sessions->output_limits.messages -= output_limit_max(core) / 2;
    scenario_end(sim);
}

static bool is_write_blocked(const struct session *session)
{
    return session->write_blocked;
}

/* Keys that are too long for the channel's record become an invalidation of all keys. */
TEST(twopc_tracking, invalidation_overtakes_a_complete_reply_that_fills_its_channel)
{
    struct sim *sim = begin(85);
    struct core *core = sim_core(sim, PARTICIPANT, 0)->core;
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    static const char key[70 * KIB] = "q";
    for (uint32_t i = 0; i < 2; i++) {
        struct buf keys = {0};
        fill(cache);
        sim_session_send(cache, "EVAL_RO \"return ('x'):rep(3000000)\" 1 p");
        RUN_UNTIL(sim, has_session(core, is_write_blocked))
        resp_put_bulk(&keys, slice_of(key, i == 0 ? 1 : sizeof key));
        tracking_send(core, LIST_ITEM(core->tracking->trackers.next, struct tracker, all),
                      buf_slice(&keys), 1);
        buf_close(&keys);

        /* The channel merges the invalidations that the router has yet to take. */
        bool has_overtaken = false;
        const char *reply = receive(cache);
        for (; starts_with(reply, INVALIDATE); reply = receive(cache))
            has_overtaken |= strstr(reply, i == 0 ? ONE(q) : INVALIDATE "_") != NULL;
        EXPECT_TRUE(has_overtaken);
        EXPECT_TRUE(starts_with(reply, "$3000000"));
    }
    scenario_end(sim);
}

TEST(twopc_tracking, invalidation_precedes_the_reply_to_a_script_of_another_database)
{
    struct sim *sim = begin(79);
    scenario_shard_run(sim, "MOVE 1 1");
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct sim_session *writer = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(writer, "SELECT 1"), OK_REPLY);
    /* The first call also stores the script in all shards. */
    for (uint32_t i = 0; i < 2; i++) {
        fill(cache);
        sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 60 * SIM_MS;
        EXPECT_TEXT(
            scenario_call(writer,
                          "EVAL \"redis.call('select', 0) return redis.call('set', 'p', 1)\" 1 k"),
            OK_REPLY);
        expect_invalidated(cache, "EVAL");
    }
    scenario_end(sim);
}

TEST(twopc_tracking, invalidation_precedes_the_reply_of_a_new_owner)
{
    struct sim *sim = begin(80);
    scenario_shard_run(sim, "MOVE 1 2");
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct sim_session *writer = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(cache, "SELECT 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(writer, "SELECT 1"), OK_REPLY);
    transfer(sim, BYSTANDER, 1);
    fill(cache);
    sim_freeze(sim, sim_core(sim, PARTICIPANT, 0)->id, 1500);
    scenario_shard_run(sim, "MOVE 1 1");
    EXPECT_TEXT(scenario_call(writer, "SET p 1"), OK_REPLY);
    EXPECT_TRUE(sim_node_frozen(sim_core(sim, PARTICIPANT, 0)));
    expect_invalidated(cache, "SET");
    sim_run_for(sim, 1500);
    scenario_end(sim);
}

TEST(twopc_tracking, batch_awaits_the_new_owner_of_a_key_that_moved_while_it_was_pending)
{
    struct sim *sim = begin(84);
    scenario_shard_run(sim, "SPLIT 0 SHARDS 0,1");
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_host *coordinator = &sim_core(sim, COORDINATOR, 0)->host;
    EXPECT_TEXT(scenario_call(writer, "GET c"), ONE(0));

    coordinator->held_types = 1u << BUS_CHANNEL;
    sim_session_send(writer, "SET c 1\r\nSET b 1");
    RUN_UNTIL(sim, coordinator->held.size > 0)
    coordinator->held_types = 0; /* Only the batch stays behind. */
    scenario_shard_run(sim, "SPLIT 0 SHARDS 1,2");
    EXPECT_TRUE(check_owner_has(&sim->shards[COORDINATOR], "c"));
    EXPECT_TRUE(check_owner_has(&sim->shards[PARTICIPANT], "b"));
    while (sim_session_receive(cache, 300)[0] != 0) continue;
    EXPECT_TEXT(scenario_call(cache, "GET b"), ONE(0));
    EXPECT_TEXT(sim_session_receive(cache, 100), "");

    sim->net.link_delay[PARTICIPANT][PARTICIPANT][0] = 60 * SIM_MS;
    sim_host_deliver_held(coordinator);
    for (uint32_t i = 0; i < 2; i++) EXPECT_TEXT(receive(writer), OK_REPLY);
    expect_invalidated(cache, "the batch");
    scenario_end(sim);
}

/* The pop is relayed in the iteration that answers MSET, so the session has one pending command before and after. */
TEST(twopc_tracking, reply_awaits_its_invalidation_although_a_relayed_command_follows)
{
    struct sim *sim = begin(88);
    struct sim_session *cache = connect_cache(sim, 1, "CLIENT TRACKING ON");
    struct sim_session *worker = scenario_connect(sim, 1);
    struct sim_host *participant = &sim_shard_leader(sim, PARTICIPANT)->host;
    fill(cache);
    participant->held_types = 1u << BUS_TWOPC;
    sim_session_send(worker, "SET {b}first 1\r\nMSET b 1 p 1\r\nBLPOP {b}queue 1");
    EXPECT_TEXT(receive(worker), OK_REPLY);
    EXPECT_TEXT(sim_session_receive(worker, 20), "");

    sim->net.link_delay[PARTICIPANT][PARTICIPANT][1] = 60 * SIM_MS;
    sim_host_deliver_held(participant);
    EXPECT_TEXT(receive(worker), OK_REPLY);
    expect_invalidated(cache, "MSET");
    EXPECT_TEXT(receive(worker), "*-1\r\n");
    scenario_end(sim);
}

/* An invalidation through the router takes one more iteration. The network would hide such a short delay. */
TEST(twopc_tracking, direct_reply_awaits_the_invalidation_of_a_routed_read)
{
    struct sim *sim = begin(92);
    struct sim_session *cache = connect_cache(sim, 0, "CLIENT TRACKING ON");
    struct sim_session *writer = scenario_connect(sim, 0);
    scenario_misroute(sim, "b", PARTICIPANT); /* Otherwise the read would be direct too. */
    sim_session_send(cache, "GET b");
    expect_next_reply(cache, ONE(0));
    EXPECT_TEXT(sim_session_receive(cache, 100), "");
    const struct session *to_cache = cache->conn->handle;
    const struct session *to_writer = writer->conn->handle;
    const uint64_t cache_position = to_cache->sent;
    const uint64_t writer_position = to_writer->sent;

    sim_session_send(writer, "SET b 1");
    RUN_UNTIL(sim, to_writer->sent > writer_position)
    EXPECT_LT(cache_position, to_cache->sent);
    EXPECT_TEXT(receive(cache), INVALIDATE "*1\r\n" ONE(b));
    scenario_end(sim);
}

/* The client would otherwise cache the first reply until the second arrives. */
TEST(twopc_tracking, each_pending_read_of_a_changed_key_is_followed_by_an_invalidation)
{
    struct sim *sim = begin(96);
    struct sim_session *cache = connect_cache(sim, 1, "CLIENT TRACKING ON");
    sim->net.link_delay[BYSTANDER][0][1] = 100 * SIM_MS;
    for (uint32_t i = 0; i < 2; i++) {
        sim_session_send(cache, "GET b");
        EXPECT_TEXT(sim_session_receive(cache, 30), "");
    }

    tracking_changed(sim->nodes[1].core, slice_text("b"), 0);
    for (uint32_t i = 0; i < 2; i++) {
        expect_next_reply(cache, ONE(0));
        EXPECT_TEXT(sim_session_receive(cache, 5), INVALIDATE "*1\r\n" ONE(b));
    }
    scenario_end(sim);
}
