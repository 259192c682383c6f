/* An exemption must excuse what the manual permits, and nothing else. */
#include "tests/sim/mixed/mixed_exemption.h"

#include "tests/sim/mixed/mixed_inner.h"
#include "tests/test.h"

#define SENT_MS 5000u
#define NOW_MS 10000u
#define OPS_MAX 4u
#define KEY_A (UINT64_C(1) << MIXED_NAMES) /* In database 1. */
#define KEY_B (KEY_A << 1)
#define KEY_OF_DATABASE_0 UINT64_C(1)
#define SHARD_0 1u
#define SHARD_1 2u
#define IS_EXEMPT(kind, ...) MIXED_IS_EXEMPT(&mixed, ANOMALY_##kind, __VA_ARGS__)

/* A history that the tests write, on one node with two shards. No core runs. */
static struct sim sim;
static struct mixed mixed;
static struct mixed_op ops[OPS_MAX];
static struct mixed_part parts[OPS_MAX];

static void reset(void)
{
    if (mixed.sim != NULL) mixed_cause_close(&mixed);
    for (uint32_t id = 0; id < mixed_op_count(&mixed); id++) buf_close(&parts[id].args);
    buf_close(&mixed.ops);
    buf_close(&mixed.events);

    memset(&sim, 0, sizeof sim);
    sim.now = NOW_MS * SIM_MS;
    sim.options.shards = true;
    sim.node_count = 1;
    sim.core_count = 2;
    for (uint32_t id = 0; id < sim.core_count; id++) {
        sim.nodes[id].sim = &sim;
        sim.nodes[id].id = sim.nodes[id].shard_id = id;
    }
    mixed = (struct mixed){.sim = &sim};
    mixed_cause_start(&mixed);
}

static void observe_for(uint64_t ms)
{
    sim.now += ms * SIM_MS;
    sim.on_event(SIM_EVENT_FAULT);
}

/* Adds a request on a connection of its own. @text is in lower case, or mixed_search_vary() would replace it. */
static struct mixed_op *add(const char *text, uint64_t keys, uint32_t shards)
{
    const uint32_t id = mixed_op_count(&mixed);
    assert_true(id < OPS_MAX);
    parts[id] = (struct mixed_part){.database = 1};
    mixed_form_expand(&mixed, &parts[id], text, 0);
    parts[id].keys |= keys;

    struct mixed_op *op = &ops[id];
    *op = (struct mixed_op){.id = id,
                            .pipeline_first = id,
                            .connection = id,
                            .parts = &parts[id],
                            .part_count = 1,
                            .database = 1,
                            .keys = parts[id].keys,
                            .sent_ms = SENT_MS,
                            .answered_ms = NOW_MS,
                            .committed_ms = MIXED_NEVER,
                            .causes.shards = shards};
    buf_append(&mixed.ops, &op, sizeof(void *));
    return op;
}

static struct mixed_op *add_commit(uint64_t keys, uint64_t sent_ms)
{
    struct mixed_op *op = add("set k v", keys, SHARD_0);
    op->sent_ms = sent_ms;
    op->committed_ms = NOW_MS;
    return op;
}

static void lose_shard_1(struct mixed_op *op)
{
    op->causes.has_any_outage = true;
    op->causes.outages[1] = SHARD_1;
}

static bool is_error_excused(const struct mixed_op *op, const char *error)
{
    return IS_EXEMPT(ERROR, .op = op, .part = op->parts, .text = slice_text(error));
}

/* ---- waits ----------------------------------------------------------------------------------- */

/* Returns true if an older write to @database, committed @age_ms ago, excuses a delay of @text in database 1. */
static bool is_delay_excused(const char *text, uint32_t database, uint64_t age_ms)
{
    reset();
    add_commit(UINT64_C(1) << database * MIXED_NAMES, SENT_MS)->committed_ms = NOW_MS - age_ms;
    return IS_EXEMPT(DELAY, .op = add(text, 0, SHARD_0 | SHARD_1));
}

TEST(mixed_exemption, a_database_lock_may_wait_only_while_its_queue_moves)
{
    static const char *const texts[] = {"kv.range a z",        "ft.search docs *",
                                        "ft.aggregate docs *", "ft.tagvals docs tag",
                                        "ft.hybrid docs",      "ft.dropindex spare DD"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_true(is_delay_excused(texts[i], 1, MIXED_WAIT_MS));
        assert_false(is_delay_excused(texts[i], 1, MIXED_WAIT_MS + 1));
        assert_false(is_delay_excused(texts[i], 0, 0));
    }
}

TEST(mixed_exemption, a_change_of_a_definition_may_not_wait_for_writes)
{
    assert_false(is_delay_excused("ft.dropindex spare", 1, 0));
    assert_false(is_delay_excused("ft.aliasadd added docs", 1, 0));
}

TEST(mixed_exemption, a_younger_command_does_not_move_the_queue)
{
    reset();
    const struct mixed_op *waiter = add("del k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    struct mixed_op *rival = add_commit(KEY_A, SENT_MS + 1000);
    assert_false(IS_EXEMPT(DELAY, .op = waiter));

    rival->sent_ms = SENT_MS;
    assert_true(IS_EXEMPT(DELAY, .op = waiter));
}

TEST(mixed_exemption, an_older_write_across_shards_moves_the_queue_without_a_commit)
{
    reset();
    struct mixed_op *older = add("del k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    (void)add("mget k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    const struct mixed_op *waiter = add("del k", KEY_A, SHARD_0);
    assert_true(IS_EXEMPT(DELAY, .op = waiter));

    older->answered_ms = MIXED_NEVER;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));
    older->answered_ms = NOW_MS - MIXED_WAIT_MS - 1;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));
}

TEST(mixed_exemption, an_older_script_that_reads_moves_the_queue_only_after_an_upgrade)
{
    reset();
    struct mixed_op *writer = add_commit(KEY_A, 1);
    struct mixed_op *script = add("mget k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    const struct mixed_op *waiter = add("mget k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    script->sent_ms = writer->committed_ms = writer->answered_ms = 2;
    script->wrapper = MIXED_SCRIPT;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));

    writer->wrapper = MIXED_MULTI;
    assert_true(IS_EXEMPT(DELAY, .op = waiter));
    script->wrapper = MIXED_MULTI;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));
}

TEST(mixed_exemption, a_pipelined_command_arrives_after_its_predecessor)
{
    reset();
    struct mixed_op *first = add("get k", KEY_B, SHARD_0);
    struct mixed_op *waiter = add("del k", KEY_A, SHARD_0);
    waiter->pipeline_first = first->id;
    first->answered_ms = add_commit(KEY_A, SENT_MS + 1000)->sent_ms;
    assert_true(IS_EXEMPT(DELAY, .op = waiter));

    first->answered_ms = SENT_MS;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));
}

TEST(mixed_exemption, no_command_within_a_shard_may_wait_for_a_younger_one)
{
    reset();
    struct mixed_op *several = add("del k", KEY_A | KEY_B, SHARD_0);
    struct mixed_op *single = add("del k", KEY_A, SHARD_0);
    struct mixed_op *read = add("mget k", KEY_A | KEY_B, SHARD_0);
    assert_false(IS_EXEMPT(DELAY, .op = several));

    (void)add_commit(KEY_A, SENT_MS + 1000);
    assert_false(IS_EXEMPT(DELAY, .op = several));
    assert_false(IS_EXEMPT(DELAY, .op = single));
    assert_false(IS_EXEMPT(DELAY, .op = read));
}

TEST(mixed_exemption, a_busy_disk_delays_only_those_who_depend_on_its_shard)
{
    static struct disk_op read;
    reset();
    const struct mixed_op *reader = add("get k", KEY_A, SHARD_1);
    const struct mixed_op *bystander = add("del k", KEY_B, SHARD_0);
    sim.nodes[1].disk.lanes[DISK_LANE_READ].first = &read;
    observe_for(MIXED_WAIT_MS / 2);
    assert_true(IS_EXEMPT(DELAY, .op = reader));
    assert_false(IS_EXEMPT(DELAY, .op = bystander));

    (void)add("copy k l", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    assert_true(IS_EXEMPT(DELAY, .op = bystander));

    sim.nodes[1].disk.lanes[DISK_LANE_READ].first = NULL;
    observe_for(MIXED_WAIT_MS);
    assert_false(IS_EXEMPT(DELAY, .op = reader));
}

TEST(mixed_exemption, slow_links_excuse_no_wait_for_a_transaction)
{
    reset();
    mixed.features.links = LINKS_DISTANT;
    mixed.features.has_drift = true;
    struct mixed_op *waiter = add("del k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    waiter->causes.paced_ms = waiter->causes.cut_ms = NOW_MS;
    assert_false(IS_EXEMPT(DELAY, .op = waiter));
}

/* ---- errors and outages ---------------------------------------------------------------------- */

TEST(mixed_exemption, a_limit_excuses_only_the_commands_that_it_concerns)
{
    reset();
    struct mixed_op *read = add("get k", KEY_A, SHARD_0);
    struct mixed_op *write = add("set k v", KEY_A, SHARD_0);
    struct mixed_op *search = add("ft.search docs *", 0, SHARD_0);
    read->causes.has_full_disk = write->causes.has_full_disk = true;
    assert_true(is_error_excused(write, "NOSPACE"));
    assert_false(is_error_excused(read, "NOSPACE"));
    assert_true(is_error_excused(read, "NOSPACE the disk is full, and a large transaction"));
    assert_false(is_error_excused(search, "NOSPACE the disk is full, and a large transaction"));
    assert_false(is_error_excused(read, "NOSPACE the disk is full, and an earlier change"));
    const char *in_doubt = "NOSPACE a transaction whose outcome must be written first";
    assert_false(is_error_excused(read, in_doubt));
    read->causes.has_outage = true;
    assert_true(is_error_excused(read, in_doubt));
    read->causes.has_outage = false;

    read->causes.has_full_index = search->causes.has_full_index = true;
    assert_true(is_error_excused(search, "OOM the search index"));
    assert_false(is_error_excused(read, "OOM the search index"));
}

TEST(mixed_exemption, only_a_scan_needs_the_current_topology)
{
    reset();
    struct mixed_op *scan = add("dbsize", 0, SHARD_0);
    struct mixed_op *reload = add("cluster slots", 0, SHARD_0);
    scan->uses_cluster_port = reload->uses_cluster_port = true;
    assert_true(is_error_excused(scan, "reload the topology"));
    assert_false(is_error_excused(reload, "reload the topology"));
}

TEST(mixed_exemption, once_in_a_transaction_may_fail_only_across_shards_of_an_upgraded_cluster)
{
    reset();
    sim.is_upgraded = true;
    struct mixed_op *op = add("kv.once client 1 incr k", KEY_A, SHARD_0);
    op->wrapper = MIXED_MULTI;
    assert_false(is_error_excused(op, "ERR KV.ONCE inside a transaction"));

    op->causes.shards |= SHARD_1;
    assert_true(is_error_excused(op, "ERR KV.ONCE inside a transaction"));

    sim.is_upgraded = false;
    assert_false(is_error_excused(op, "ERR KV.ONCE inside a transaction"));
}

TEST(mixed_exemption, the_empty_key_may_be_in_another_shard)
{
    reset();
    sim.is_upgraded = true;
    struct mixed_op *op = add("blpop $_ k 0", KEY_A, SHARD_0);
    const struct mixed_part *once = add("kv.once client 1 incr k", KEY_A, SHARD_0)->parts;
    const struct slice error = slice_text("ERR KV.ONCE inside a transaction");
    op->wrapper = MIXED_MULTI;
    op->part_count = 2;
    for (uint32_t name = 0; name < MIXED_NAMES; name++) mixed.generator.names[name][0] = 'k';
    sim.shard_count = 2;
    sim.shards[1].id = 1;
    sim.shards[0].owner.migration.is_clean = sim.shards[1].owner.migration.is_clean = true;
    struct ownership_record *record = &sim.shards[0].owner.states[1].record;
    memset(record->slots, 0xff, sizeof record->slots);
    mixed_cause_collect(&mixed, op);
    assert_false(IS_EXEMPT(ERROR, .op = op, .part = once, .text = error));

    record->slots[0] &= ~UINT64_C(1);
    sim.shards[1].owner.states[1].record.slots[0] = 1;
    mixed_cause_collect(&mixed, op);
    assert_true(IS_EXEMPT(ERROR, .op = op, .part = once, .text = error));
}

TEST(mixed_exemption, the_locks_of_a_lost_shard_disconnect_only_workers)
{
    reset();
    (void)add("del k", KEY_A | KEY_B, SHARD_0 | SHARD_1);
    const struct mixed_op *pop = add("blpop k 0", KEY_OF_DATABASE_0, SHARD_0);
    struct mixed_op *op = add("get k", KEY_A, SHARD_0);
    lose_shard_1(op);
    assert_false(IS_EXEMPT(DISCONNECT, .op = op));

    op->connection = pop->connection;
    assert_true(IS_EXEMPT(DISCONNECT, .op = op));
}

TEST(mixed_exemption, a_skipped_write_needs_a_cause_of_its_own)
{
    reset();
    mixed.features.is_ordered = true;
    struct mixed_op *skipped = add("set k v", KEY_A, SHARD_0);
    struct mixed_op *op = add("set k v", KEY_B, SHARD_0);
    lose_shard_1(op);
    op->causes.full_budgets = 1u << 0;
    assert_false(IS_EXEMPT(SKIPS, .op = op, .earlier = skipped));

    op->causes.full_budgets = 1u << 1;
    assert_true(IS_EXEMPT(SKIPS, .op = op, .earlier = skipped));

    op->causes.full_budgets = 0;
    skipped->causes.shards = SHARD_1;
    assert_true(IS_EXEMPT(SKIPS, .op = op, .earlier = skipped));
}

TEST(mixed_exemption, a_write_can_time_out_after_its_client_has_left)
{
    reset();
    mixed.features.is_ordered = true;
    sim.nodes[0].config.queue_timeout_ms = 200;
    const struct mixed_op *skipped = add("set k v", KEY_A, SHARD_0);
    struct mixed_op *op = add("set k v", KEY_B, SHARD_0);
    op->executed_at = (SENT_MS + 100) * SIM_MS;
    assert_false(IS_EXEMPT(SKIPS, .op = op, .earlier = skipped));

    op->executed_at = (SENT_MS + 200) * SIM_MS;
    assert_true(IS_EXEMPT(SKIPS, .op = op, .earlier = skipped));
}

TEST(mixed_exemption, a_search_times_out_only_late_and_with_the_shortest_slices)
{
    reset();
    struct config *config = &sim.nodes[0].config;
    const struct mixed_op *op = add("ft.search docs *", 0, SHARD_0);
    const struct slice error = slice_text("-ERR Timeout limit was reached");
    config->slice_units = MIXED_SLICE_UNITS_MIN;
    config->search_timeout_ms = NOW_MS - SENT_MS;
    assert_true(IS_EXEMPT(ERROR, .op = op, .text = error));

    config->search_timeout_ms *= 2;
    assert_false(IS_EXEMPT(ERROR, .op = op, .text = error));
    config->search_timeout_ms /= 2;
    config->slice_units++;
    assert_false(IS_EXEMPT(ERROR, .op = op, .text = error));
}

TEST(mixed_exemption, a_search_times_out_on_cuts_only_with_tiny_snapshots_and_slow_links)
{
    reset();
    struct config *config = &sim.nodes[0].config;
    struct mixed_op *op = add("ft.search docs *", 0, SHARD_0 | SHARD_1);
    const struct slice error = slice_text("-ERR Timeout limit was reached");
    config->slice_units = MIXED_SLICE_UNITS_MIN + 1;
    config->search_timeout_ms = NOW_MS - SENT_MS;
    config->snapshot_size_max = 1;
    op->causes.cut_ms = op->causes.paced_ms = SENT_MS;
    assert_false(IS_EXEMPT(ERROR, .op = op, .text = error));
    mixed.features.links = LINKS_DISTANT;
    assert_true(IS_EXEMPT(ERROR, .op = op, .text = error));

    config->search_timeout_ms *= 2;
    assert_false(IS_EXEMPT(ERROR, .op = op, .text = error));
    config->search_timeout_ms /= 2;
    config->snapshot_size_max = 0;
    assert_false(IS_EXEMPT(ERROR, .op = op, .text = error));
}

TEST(mixed_exemption, an_ordinary_failover_aborts_no_transaction)
{
    reset();
    const struct mixed_op *watch = add("watch k", KEY_A, SHARD_0);
    struct mixed_op *op = add("set k v", KEY_A, SHARD_0);
    op->watch = watch;
    op->causes.failed_over = KEY_A;
    assert_false(IS_EXEMPT(ABORT, .op = op, .keys = KEY_A));

    op->causes.forgotten = KEY_A;
    assert_true(IS_EXEMPT(ABORT, .op = op, .keys = KEY_A));
    assert_false(IS_EXEMPT(ABORT, .op = op, .keys = 0));
}

TEST(mixed_exemption, an_outage_leaves_a_cache_stale_only_until_its_reset)
{
    const int64_t due_ms = NOW_MS + MIXED_STALE_MS;
    reset();
    struct mixed_op *read = add("get k", KEY_A, SHARD_0);
    read->causes.has_outage = true;
    assert_true(
        IS_EXEMPT(STALE_CACHE, .op = read, .ms = due_ms, .end_at = (NOW_MS + 2500) * SIM_MS));
    assert_false(
        IS_EXEMPT(STALE_CACHE, .op = read, .ms = due_ms, .end_at = (NOW_MS + 3000) * SIM_MS));
}

TEST(mixed_exemption, a_transaction_that_writes_locks_the_database_that_it_scans)
{
    reset();
    struct mixed_op *script = add("dbsize", 0, SHARD_0 | SHARD_1);
    (void)add("set k v", KEY_B, SHARD_0);
    struct mixed_op *read = add("get k", KEY_A, SHARD_0);
    script->wrapper = MIXED_SCRIPT;
    lose_shard_1(read);
    assert_false(IS_EXEMPT(TIMEOUT, .op = read));

    script->part_count = 2; /* The write becomes its second command. */
    assert_true(IS_EXEMPT(TIMEOUT, .op = read));
}

TEST(mixed_exemption, lcs_may_fail_only_above_its_limit)
{
    reset();
    const struct mixed_op *op = add("lcs k l", KEY_A | KEY_B, SHARD_0);
    assert_false(is_error_excused(op, "; the values have 16384 and 8192 bytes"));
    assert_true(is_error_excused(op, "; the values have 16384 and 8193 bytes"));
}

TEST(mixed_exemption, a_search_may_wait_only_for_paced_cuts_between_distant_shards)
{
    reset();
    struct mixed_op *search = add("ft.search docs *", 0, SHARD_0 | SHARD_1);
    search->causes.paced_ms = search->causes.cut_ms = NOW_MS;
    assert_false(IS_EXEMPT(DELAY, .op = search));

    mixed.features.links = LINKS_DISTANT;
    assert_true(IS_EXEMPT(DELAY, .op = search));

    search->causes.cut_ms = 0;
    assert_false(IS_EXEMPT(DELAY, .op = search));
    search->causes.cut_ms = NOW_MS - 4000 - MIXED_WAIT_MS;
    assert_false(IS_EXEMPT(DELAY, .op = search));
    search->causes.cut_ms++;
    assert_true(IS_EXEMPT(DELAY, .op = search));

    search->causes.paced_ms = NOW_MS - MIXED_WAIT_MS - 1;
    assert_false(IS_EXEMPT(DELAY, .op = search));

    sim.nodes[0].config.snapshot_size_max = 1;
    assert_true(IS_EXEMPT(DELAY, .op = search));

    search->causes.paced_ms = NOW_MS;
    sim.options.shards = false;
    assert_false(IS_EXEMPT(DELAY, .op = search));
}

TEST(mixed_exemption, a_search_may_be_any_command_of_its_transaction)
{
    reset();
    mixed.features.links = LINKS_DISTANT;
    sim.nodes[0].config.snapshot_size_max = 1;
    struct mixed_op *transaction = add("get k", KEY_A, SHARD_0 | SHARD_1);
    transaction->wrapper = MIXED_MULTI;
    transaction->causes.cut_ms = SENT_MS;
    (void)add("ft.search docs *", 0, SHARD_0 | SHARD_1);
    assert_false(IS_EXEMPT(DELAY, .op = transaction));

    transaction->part_count = 2; /* The search becomes its second command. */
    assert_true(IS_EXEMPT(DELAY, .op = transaction));
}

TEST(mixed_exemption, the_slowest_disks_excuse_only_the_paced_cuts_of_a_search)
{
    reset();
    struct mixed_op *search = add("ft.search docs *", 0, SHARD_0 | SHARD_1);
    struct mixed_op *range = add("kv.range a z", 0, SHARD_0 | SHARD_1);
    search->causes.paced_ms = search->causes.cut_ms = NOW_MS;
    range->causes = search->causes;
    sim.disk_latency_max = 10 * SIM_MS;
    assert_false(IS_EXEMPT(DELAY, .op = search));

    sim.disk_latency_max = 30 * SIM_MS;
    assert_true(IS_EXEMPT(DELAY, .op = search));
    assert_false(IS_EXEMPT(DELAY, .op = range));

    sim.nodes[0].config.snapshot_size_max = 1;
    search->causes.cut_ms = NOW_MS - 4000 - MIXED_WAIT_MS;
    assert_false(IS_EXEMPT(DELAY, .op = search));

    mixed.features.links = LINKS_DISTANT;
    assert_true(IS_EXEMPT(DELAY, .op = range));
}

/* ---- time ------------------------------------------------------------------------------------ */

TEST(mixed_exemption, a_wrong_clock_excuses_only_its_error_and_only_for_absolute_times)
{
    const int64_t error_ms = 60000;
    reset();
    assert_false(IS_EXEMPT(TIME_GOES_BACK, .ms = 1));

    mixed.features.has_faults = true;
    sim.nodes[0].wall_offset_ms = error_ms;
    observe_for(1);
    assert_true(IS_EXEMPT(EARLY_DEADLINE, .ms = error_ms));
    assert_true(IS_EXEMPT(TIME_GOES_BACK, .ms = error_ms));
    assert_true(IS_EXEMPT(LATE_EXPIRY, .ms = error_ms, .is_absolute = true));

    assert_false(IS_EXEMPT(EARLY_DEADLINE, .ms = 2 * error_ms));
    assert_false(IS_EXEMPT(TIME_GOES_BACK, .ms = 2 * error_ms));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 2 * error_ms, .is_absolute = true));

    assert_false(IS_EXEMPT(EARLY_TTL, .ms = error_ms));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = error_ms));
    assert_false(IS_EXEMPT(UNEQUAL_TTLS, .ms = error_ms));
}

TEST(mixed_exemption, downtime_excuses_a_ttl_only_if_it_could_not_be_measured)
{
    struct sim_downtime *downtime = &sim.lives.downtime;
    reset();
    mixed.features.has_faults = true;
    sim_downtime_note_clock(downtime, 0, 20000);
    sim_downtime_note_restart(downtime, NOW_MS, 3, false);
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 5000));
    assert_false(IS_EXEMPT(EARLY_TTL, .ms = 5000));

    sim_downtime_note_restart(downtime, NOW_MS, 3, true);
    assert_true(IS_EXEMPT(LATE_EXPIRY, .ms = 10000));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 15000));
    assert_false(IS_EXEMPT(EARLY_TTL, .ms = 5000));

    sim_downtime_note_restart(downtime, NOW_MS, 1, false);
    assert_true(IS_EXEMPT(EARLY_TTL, .ms = 20000));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 5000, .set_ms = NOW_MS));
    assert_false(IS_EXEMPT(EARLY_TTL, .ms = 5000, .set_ms = NOW_MS));
}

TEST(mixed_exemption, known_issues_of_downtime_need_their_causes)
{
    struct sim_downtime *downtime = &sim.lives.downtime;
    reset();
    sim_downtime_note_clock(downtime, 0, -20000);
    sim_downtime_note_restart(downtime, 1, 3, true);
    assert_false(IS_EXEMPT(EARLY_TTL, .ms = 20000));
    sim_downtime_note_restart(downtime, NOW_MS, 3, false);
    assert_false(IS_EXEMPT(EARLY_TTL, .ms = 20000));

    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 10000));
    downtime->blocked_ms = NOW_MS;
    assert_true(IS_EXEMPT(LATE_EXPIRY, .ms = 10000));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 15000));
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 5000, .set_ms = NOW_MS));
}

TEST(mixed_exemption, ttls_are_exact_under_one_leader)
{
    reset();
    assert_true(IS_EXEMPT(LATE_EXPIRY, .ms = 20));
    assert_true(IS_EXEMPT(UNEQUAL_TTLS, .ms = 20));

    sim.options.shards = false;
    assert_false(IS_EXEMPT(LATE_EXPIRY, .ms = 20));
    assert_false(IS_EXEMPT(UNEQUAL_TTLS, .ms = 20));
}
