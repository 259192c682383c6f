/* scenario_handover.c - how long a migration makes writers wait, and how it copes with slow or full shards. */
#include "node/engine/shard.h"
#include "node/engine/slots/migration_record.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "raft/capacity.h"
#include "tests/sim/scenario_shard.h"
#include "storage/store_disk.h"

#define NODES 3u
#define PAUSE_MS_MAX 100u

/* A client that sends one script after another. Each returns the number of its runs. */
struct writer {
    const char *script;
    uint64_t count, sent, longest_ms;
    struct sim_session *session;
};

static void write_next(struct sim_session *session, bool is_timer)
{
    struct writer *writer = session->context;
    struct sim *sim = session->sim;
    if (!is_timer) {
        const char *reply = sim_session_receive(session, 0);
        if (reply[0] == 0) return;
        if (reply[0] != ':' || strtoull(reply + 1, NULL, 10) != ++writer->count)
            sim_fail(sim, "the writer got %s", reply);
        const uint64_t took_ms = (sim->now - writer->sent) / SIM_MS;
        if (took_ms > writer->longest_ms) writer->longest_ms = took_ms;
    }
    writer->sent = writer->script != NULL ? sim->now : 0;
    if (writer->script != NULL)
        sim_session_send(session, "EVAL \"local n = redis.call('INCR', 'n') %s return n\" 1 n",
                         writer->script);
}

static void start_writer(struct sim *sim, struct writer *writer, const char *script)
{
    *writer = (struct writer){.script = script, .session = scenario_connect(sim, sim_leader(sim))};
    writer->session->context = writer;
    writer->session->wake = write_next;
    write_next(writer->session, true);
}

static void stop_writer(struct sim *sim, struct writer *writer)
{
    writer->script = NULL;
    for (int i = 0; i < 1000 && writer->sent != 0; i++) sim_run_for(sim, 10);
    sim_session_close(writer->session);
    EXPECT_EQ(scenario_get(sim, NOBODY, "n"), writer->count);
}

static struct shard *leader_of(struct sim *sim, uint32_t shard)
{
    const struct sim_node *node = sim_shard_leader(sim, shard);
    CHECK(node != NULL);
    return node->core->shard;
}

static void set_latency(struct sim *sim, uint32_t shard, uint64_t ms)
{
    for (uint32_t i = 0; i < NODES; i++) {
        struct sim_disk *disk = &sim_core(sim, shard, i)->disk;
        disk->latency_min = disk->latency_max = ms * SIM_MS;
    }
}

static struct sim *begin(uint64_t seed)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, seed);
    set_latency(sim, 0, 1);
    set_latency(sim, 1, 1);
    return sim;
}

/* Creates the keys 1 to @count, with @value as an expression of i. */
static void fill(struct sim *sim, uint32_t count, const char *value)
{
    char line[256];
    for (uint32_t i = 0; i < count; i += 100) {
        (void)snprintf(line, sizeof line,
                       "EVAL \"for i = %u, %u do redis.call('SET', i, %s) end return 1\" 0", i + 1,
                       i + 100, value);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, line), ":1\r\n");
    }
}

static uint64_t stored_count(struct sim *sim, uint32_t shard)
{
    return keydir_visible(store_keys(leader_of(sim, shard)->store));
}

static bool is_copying(struct sim *sim)
{
    return stored_count(sim, 1) > 0;
}

static bool is_ready(struct sim *sim)
{
    return migration_record_get(leader_of(sim, 1)).state == MIGRATION_READY;
}

static bool is_clean(struct sim *sim)
{
    const struct migration_record record = migration_record_get(leader_of(sim, 0));
    return record.id != 0 && record.is_clean && migration_record_get(leader_of(sim, 1)).is_clean;
}

static void run_until(struct sim *sim, bool (*condition)(struct sim *sim))
{
    for (int i = 0; i < 200000 && !sim->has_failed && !condition(sim); i++)
        sim_run_until(sim, sim->now + SIM_MS / 10);
    scenario_healthy(sim);
    EXPECT_TRUE(condition(sim));
}

static void end_moved(struct sim *sim, uint64_t key_count)
{
    run_until(sim, is_clean);
    EXPECT_EQ(stored_count(sim, 0), 0);
    EXPECT_EQ(stored_count(sim, 1), key_count);
    scenario_end(sim);
}

TEST(handover, writers_resume_while_the_target_stalls_in_the_pause)
{
    struct writer writer;
    struct sim *sim = begin(1);
    start_writer(sim, &writer, "");
    const uint64_t id = scenario_shard_submit(sim, "MOVE 0 1");
    run_until(sim, is_ready);
    for (uint32_t i = 0; i < NODES; i++)
        sim_core(sim, 1, i)->disk.stalled_until = sim->now + 250 * SIM_MS;
    scenario_shard_wait(sim, id);
    stop_writer(sim, &writer);
    EXPECT_LE(40, writer.longest_ms);
    EXPECT_LE(writer.longest_ms, PAUSE_MS_MAX);
    end_moved(sim, 1);
}

TEST(handover, a_target_that_never_commits_within_the_pause_still_gets_the_slots)
{
    struct writer writer;
    struct sim *sim = begin(2);
    set_latency(sim, 0, 10);
    set_latency(sim, 1, 70);
    start_writer(sim, &writer, "");
    scenario_shard_run(sim, "MOVE 0 1");
    stop_writer(sim, &writer);
    set_latency(sim, 1, 1);
    end_moved(sim, 1);
}

TEST(handover, uncached_values_are_copied_while_they_change)
{
    struct writer writer;
    struct sim *sim = begin(3);
    fill(sim, 1000, "string.rep('x', 70)");
    scenario_fill(sim, 40);
    for (uint32_t i = 0; i < NODES; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < NODES; i++) EXPECT_TRUE(sim_start(sim, i));
    sim_run_for(sim, 3000);
    for (uint32_t i = 0; i < NODES; i++) sim->nodes[i].disk.cold_percent = 100;
    start_writer(sim, &writer, "redis.call('APPEND', 1 + n * 37 % 1000, 'y')");
    scenario_shard_run(sim, "MOVE 0 1");
    stop_writer(sim, &writer);
    const char *sum = scenario_ask(
        sim, NOBODY,
        "EVAL \"local n = 0 for i = 1, 1000 do n = n + redis.call('STRLEN', i) end return n\" 0");
    EXPECT_EQ(strtoull(sum + 1, NULL, 10), 70000 + writer.count);
    end_moved(sim, 1008);
}

TEST(handover, the_writer_of_a_large_collection_does_not_wait_for_its_copy)
{
    struct writer writer;
    struct sim *sim = begin(13);
    for (uint32_t i = 0; i < 200; i++)
        EXPECT_TEXT(scenario_ask(sim, NOBODY,
                                 "EVAL \"local n = redis.call('HLEN', 'h') for i = 1, 150 do "
                                 "redis.call('HSET', 'h', n + i, i) end return 1\" 0"),
                    ":1\r\n");
    start_writer(sim, &writer, "redis.call('HSET', 'h', -n, n)");
    const uint64_t id = scenario_shard_submit(sim, "MOVE 0 1");
    const uint64_t begun = sim->now;
    run_until(sim, is_ready);
    EXPECT_TRUE(sim->now - begun > PAUSE_MS_MAX * SIM_MS);
    scenario_shard_wait(sim, id);
    stop_writer(sim, &writer);
    assert_in_range(writer.longest_ms, 1, PAUSE_MS_MAX / 2);
    EXPECT_EQ(strtoull(scenario_ask(sim, NOBODY, "HLEN h") + 1, NULL, 10), 30000 + writer.count);
    end_moved(sim, 2);
}

TEST(handover, a_flush_or_swap_during_the_copy_leaves_no_old_key)
{
    static const char *const commands[] = {"FLUSHALL", "SWAPDB 0 1"};
    for (uint32_t i = 0; i < 2; i++) {
        struct sim *sim = begin(4);
        fill(sim, 12000, "i"); /* Enough for the command to arrive before the cutover. */
        const uint64_t id = scenario_shard_submit(sim, "MOVE 0 1");
        run_until(sim, is_copying);
        EXPECT_TEXT(sim_ask(sim, sim_leader(sim), 5000, commands[i]), "+OK\r\n");
        scenario_set(sim, NOBODY, "new", 7);
        scenario_shard_wait(sim, id);
        run_until(sim, is_clean);
        EXPECT_EQ(scenario_get(sim, NOBODY, "new"), 7);
        EXPECT_EQ(stored_count(sim, 0), i * 12000);
        EXPECT_EQ(stored_count(sim, 1), 1);
        scenario_end(sim);
    }
}

static bool is_target_full(struct sim *sim)
{
    const enum migration_reason reason = migration_record_get(leader_of(sim, 0)).reason;
    return reason == MIGRATION_OOM || reason == MIGRATION_NOSPACE;
}

static void limit_target(struct sim *sim, enum migration_reason reason)
{
    const uint64_t size = memory_index_size(leader_of(sim, 1));
    for (uint32_t i = 0; i < NODES; i++) {
        struct sim_node *node = sim_core(sim, 1, i);
        node->disk.capacity = reason == MIGRATION_NOSPACE ? sim_image_used(&node->disk.image)
                                                          : UINT64_MAX;
        node->config.max_index_memory = reason == MIGRATION_OOM ? size : 0;
    }
}

TEST(handover, a_full_target_fails_the_operation_and_keeps_nothing)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct sim *sim = begin(5);
        fill(sim, 6000, "i");
        EXPECT_NE(scenario_shard_submit(sim, "MOVE 0 1"), 0);
        run_until(sim, is_copying);
        limit_target(sim, i == 0 ? MIGRATION_OOM : MIGRATION_NOSPACE);
        run_until(sim, is_target_full);
        sim_run_for(sim, 1000);
        EXPECT_TRUE(
            strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), i == 0 ? "OOM" : "NOSPACE") != NULL);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "DEL 1"), ":1\r\n");
        limit_target(sim, MIGRATION_NO_REASON);
        sim_run_for(sim, 5000);
        EXPECT_EQ(stored_count(sim, 1), 0);
        scenario_shard_run(sim, "MOVE 0 1");
        end_moved(sim, 5999);
    }
}

static bool has_operation_failed(struct sim *sim)
{
    return strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), "\"state\":\"failed\"") != NULL;
}

/* The target has no key to evict. Its wait for that is longer than clients may wait. */
TEST(handover, a_full_cache_fails_the_operation_despite_a_short_queue_timeout)
{
    struct sim *sim = begin(14);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.BUDGET 0 POLICY allkeys-lru"), "+OK\r\n");
    fill(sim, 1000, "i");
    EXPECT_NE(scenario_shard_submit(sim, "SPLIT 0"), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        sim_core(sim, 1, i)->config.max_index_memory = 1;
        sim_core(sim, 1, i)->config.queue_timeout_ms = 200;
    }

    for (int i = 0; i < 30 && !has_operation_failed(sim); i++) sim_run_for(sim, 1000);
    EXPECT_TRUE(has_operation_failed(sim));
    EXPECT_EQ(migration_record_get(leader_of(sim, 0)).reason, MIGRATION_OOM);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "DBSIZE"), ":1000\r\n");
    scenario_end(sim);
}

/* Fills the disks of shard 1 until @has_room is false. */
static void fill_disk(struct sim *sim, bool (*has_room)(const struct shard *shard))
{
    static const uint8_t value[2000] = {0}; /* One block, so that it stops close to the limit. */
    limit_target(sim, MIGRATION_NOSPACE);
    for (uint32_t i = 0;
         i < 200 && (sim_shard_leader(sim, 1) == NULL || has_room(leader_of(sim, 1))); i++) {
        const struct sim_node *leader = sim_shard_leader(sim, 1);
        uint8_t key[] = RESERVED_PREFIX "filler";
        key[sizeof key - 1] = (uint8_t)i;
        if (leader != NULL && shard_ready(leader_of(sim, 1))) {
            shard_put_own(leader_of(sim, 1), slice_of(key, sizeof key),
                          slice_of(value, sizeof value));
            sim_wake(sim, leader->id);
        }
        sim_run_for(sim, 10);
    }
}

/* A plan that moves keys to a full disk is refused, so the key is written after the plan is accepted. */
static void move_to_full_shard(struct sim *sim)
{
    EXPECT_NE(scenario_shard_submit(sim, "MOVE 0 1"), 0);
    scenario_set(sim, NOBODY, "k", 1);
}

TEST(handover, a_target_that_cannot_even_log_the_abort_fails_the_operation)
{
    struct sim *sim = begin(7);
    fill_disk(sim, shard_may_delete);
    move_to_full_shard(sim);
    sim_run_for(sim, 3000);
    EXPECT_TRUE(strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), "NOSPACE") != NULL);
    EXPECT_EQ(migration_record_get(leader_of(sim, 0)).state, MIGRATION_ABORTING);
    /* The next migration waits for that abort, but can be cancelled. */
    EXPECT_NE(scenario_shard_submit(sim, "MOVE 1 1"), 0);
    sim_run_for(sim, 1000);
    EXPECT_TRUE(strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), "shard 1 must confirm") != NULL);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.SHARD CANCEL"), "+OK\r\n");
    sim_run_for(sim, 2000);
    EXPECT_TRUE(strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), "\"failed\"") != NULL);
    limit_target(sim, MIGRATION_NO_REASON);
    sim_run_for(sim, 5000);
    scenario_shard_run(sim, "MOVE 0 1");
    end_moved(sim, 1);
}

/* The record of stall_cleanup() takes the room below the limit for deleting elements. */
static bool has_room_beyond_record(const struct shard *shard)
{
    return capacity_room(shard->replica) >= shard->config->segment_size / 2 * 3 + 8 * KIB;
}

/* Leaves shard 1 with the unfinished cleanup of database 1, and with room for a record but not for deletes. */
static void stall_cleanup(struct sim *sim, enum migration_state state)
{
    struct buf value = {0};
    scenario_shard_run(sim, "MOVE 1 1");
    scenario_shard_run(sim, "MOVE 1 0");
    run_until(sim, is_clean);
    fill_disk(sim, has_room_beyond_record);
    struct migration_record record = migration_record_get(leader_of(sim, 1));
    record.state = state;
    record.is_clean = false;
    migration_record_encode(&record, &value);
    shard_put_own(leader_of(sim, 1), migration_record_key(), buf_slice(&value));
    buf_close(&value);
    sim_wake(sim, sim_shard_leader(sim, 1)->id);
    sim_run_for(sim, 100);
    EXPECT_TRUE(shard_may_delete(leader_of(sim, 1)));
    EXPECT_FALSE(shard_may_delete_elements(leader_of(sim, 1)));
}

static bool is_listed(struct sim *sim, const char *text)
{
    return strstr(scenario_ask(sim, NOBODY, "KV.SHARD LIST"), text) != NULL;
}

TEST(handover, a_target_that_waits_for_a_full_third_shard_fails_the_operation)
{
    struct sim *sim = begin(7);
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "MOVE 2 2");
    fill_disk(sim, shard_may_delete);
    move_to_full_shard(sim);
    sim_run_for(sim, 3000);
    EXPECT_NE(scenario_shard_submit(sim, "MOVE 2 0"), 0);
    sim_run_for(sim, 3000);
    EXPECT_TRUE(is_listed(sim, "\"failed\""));
    EXPECT_TRUE(is_listed(sim, "waits for a full shard"));
    EXPECT_TRUE(is_listed(sim, "(see kvctl disk)"));
    EXPECT_EQ(migration_record_get(leader_of(sim, 0)).state, MIGRATION_ABORTING);
    EXPECT_EQ(migration_record_get(leader_of(sim, 2)).state, MIGRATION_ABORTED);
    limit_target(sim, MIGRATION_NO_REASON);
    sim_run_for(sim, 5000);
    scenario_shard_run(sim, "MOVE 2 0");
    scenario_shard_run(sim, "MOVE 0 1");
    end_moved(sim, 1);
}

TEST(handover, a_target_with_a_stalled_cleanup_fails_the_operation)
{
    struct sim *sim = begin(8);
    stall_cleanup(sim, MIGRATION_DISCARDED);
    move_to_full_shard(sim);
    sim_run_for(sim, 3000);
    EXPECT_TRUE(is_listed(sim, "\"failed\""));
    EXPECT_TRUE(is_listed(sim, "NOSPACE"));
    /* The source is free to migrate to another shard. */
    EXPECT_EQ(migration_record_get(leader_of(sim, 0)).state, MIGRATION_ABORTED);
    limit_target(sim, MIGRATION_NO_REASON);
    sim_run_for(sim, 5000);
    scenario_shard_run(sim, "MOVE 0 1");
    end_moved(sim, 1);
}

TEST(handover, a_migration_that_waits_for_the_cleanup_of_its_source_can_be_cancelled)
{
    struct sim *sim = begin(9);
    scenario_shard_run(sim, "MOVE 0 1");
    stall_cleanup(sim, MIGRATION_DONE);
    EXPECT_NE(scenario_shard_submit(sim, "MOVE 0 0"), 0);
    /* With this key, the plan would have been refused. A client could not write it to the full disk. */
    shard_put_own(leader_of(sim, 1), slice_text("k"), slice_text("1"));
    sim_wake(sim, sim_shard_leader(sim, 1)->id);
    sim_run_for(sim, 2000);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "KV.SHARD CANCEL"), "+OK\r\n");
    sim_run_for(sim, 2000);
    EXPECT_TRUE(is_listed(sim, "\"failed\""));
    limit_target(sim, MIGRATION_NO_REASON);
    sim_run_for(sim, 5000);
    scenario_shard_run(sim, "MOVE 0 0");
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 1);
    scenario_end(sim);
}

TEST(handover, the_progress_names_the_full_disk_of_the_source)
{
    struct sim *sim = begin(10);
    scenario_shard_run(sim, "MOVE 0 1");
    fill_disk(sim, shard_may_delete);
    const uint64_t id = scenario_shard_submit(sim, "MOVE 0 0");
    sim_run_for(sim, 2000);
    EXPECT_TRUE(is_listed(sim, "shard 1 reports: NOSPACE"));
    limit_target(sim, MIGRATION_NO_REASON);
    scenario_shard_wait(sim, id);
    scenario_end(sim);
}

TEST(handover, the_progress_names_a_stalled_cleanup_in_the_source_or_an_adopting_shard)
{
    struct sim *sim = begin(11);
    scenario_shard_run(sim, "MOVE 0 1");
    stall_cleanup(sim, MIGRATION_DONE);
    EXPECT_NE(scenario_shard_submit(sim, "MOVE 0 0"), 0);
    sim_run_for(sim, 2000);
    EXPECT_TRUE(is_listed(sim, "shard 1 reports: NOSPACE"));
    sim_destroy(sim);

    sim = scenario_shard_begin(5, 1, 12); /* With more than three nodes, shard 0 takes no slots. */
    scenario_shard_run(sim, "ADD REPLICAS n1,n2,n3");
    scenario_shard_run(sim, "ADD REPLICAS n5");
    scenario_shard_run(sim, "SPLIT 0 SHARDS 1,2");
    sim_crash(sim, 4, false);
    sim_run_for(sim, 5000);
    stall_cleanup(sim, MIGRATION_DONE);
    EXPECT_NE(scenario_shard_submit(sim, "REMOVE 2 FORCE"), 0);
    sim_run_for(sim, 3000);
    EXPECT_TRUE(is_listed(sim, "shard 1 reports: NOSPACE"));
    sim_destroy(sim);
}

TEST(handover, ten_moves_extend_a_ttl_by_a_few_milliseconds_each)
{
    struct sim *sim = begin(6);
    const uint64_t end = sim->now + 600000 * SIM_MS;
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "SET k v PX 600000"), "+OK\r\n");
    for (int i = 0; i < 10; i++) scenario_shard_run(sim, i % 2 == 0 ? "MOVE 0 1" : "MOVE 0 0");
    const uint64_t left = strtoull(scenario_ask(sim, NOBODY, "PTTL k") + 1, NULL, 10) * SIM_MS;
    EXPECT_LE(end, sim->now + left);
    EXPECT_LE(sim->now + left, end + 100 * SIM_MS);
    scenario_end(sim);
}
