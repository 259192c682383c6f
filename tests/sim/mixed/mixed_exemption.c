#include "tests/sim/mixed/mixed_exemption.h"

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/mixed/mixed_inner.h"

#define OPEN_BATCH_MS 100u /* How long a change waits for the log on a slow disk. */
#define ARRIVAL_MS 200u /* Requests that are sent this far apart reach a lock in the same order. */
#define BATCH_WAIT_MS 500u
#define CACHE_RESET_MS 2900 /* 2.5 s on a clock that is 10% slow, and the way to the client. */
#define SEARCHES "ft.search ft.aggregate ft.hybrid ft.tagvals"
#define SEARCH_CUTS_MAX 4u /* Two of the router, and two of the planner. */
#define CUT_PAUSE_MS 1000u
#define LCS_PRODUCT_MAX 134217728u
#define ROUNDING_MS 3
#define WALL_CLOCK_MS 60
#define EQUAL_TTLS_MS 40 /* 20 ms, and the longest delay of a fast link. */
#define DRIFT_MS 1000
#define LATE_MS 1500 /* A TTL also grows with each copy to another shard. */

/* ---- operations ------------------------------------------------------------------------------ */

static bool may_write(const struct mixed_part *part)
{
    return (part->command->flags & CMD_WRITE) != 0;
}

static uint64_t used_keys(const struct mixed_op *op)
{
    return op->keys | (op->watch != NULL ? op->watch->keys : 0);
}

/* Returns the keys to which the failed command, or else any command of the request, might add data. */
static uint64_t grown_keys(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    uint64_t keys = 0;
    for (const struct mixed_part *part = op->parts; part < op->parts + op->part_count; part++) {
        if (!may_write(part) || (anomaly->part != NULL && anomaly->part != part)) continue;
        if (!mixed_form_is(part, "del unlink getdel flushdb flushall expire pexpire expireat "
                                 "pexpireat persist lpop rpop blpop brpop spop zpopmin zpopmax "
                                 "hdel srem zrem kv.unlock kv.renew"))
            keys |= part->keys;
    }
    return keys;
}

static bool has_form(const struct mixed_op *op, const char *names)
{
    for (uint32_t i = 0; i < op->part_count; i++) {
        if (mixed_form_is(&op->parts[i], names)) return true;
    }
    return false;
}

static bool has_keys(const struct mixed_anomaly *anomaly)
{
    return anomaly->keys != 0;
}

/* ---- availability and waits ------------------------------------------------------------------ */

static bool has_outage(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.has_outage;
}

/* The leader's clock may run fast. */
static bool reaches_queue_timeout(const struct mixed *mixed, uint64_t waited_ms)
{
    const uint64_t timeout_ms = mixed->sim->nodes[0].config.queue_timeout_ms;
    return timeout_ms != 0 && waited_ms >= timeout_ms - timeout_ms / 10;
}

static bool has_outlasted_queue_timeout(const struct mixed_anomaly *anomaly)
{
    return reaches_queue_timeout(anomaly->mixed, anomaly->op->answered_ms - anomaly->op->sent_ms);
}

static bool has_slow_reads(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.has_slow_reads;
}

static bool has_any_outage(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.has_any_outage;
}

/* All simulated nodes run one release, so a quorum is enough for every feature. */
static bool is_about_outage(const struct mixed_anomaly *anomaly)
{
    return has_outage(anomaly) && !mixed_has_text(anomaly->text, "release");
}

static bool began_at_0_5(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->is_upgraded;
}

static bool is_read(const struct mixed_op *op)
{
    return op->wrapper == MIXED_ALONE && op->keys != 0 && !may_write(op->parts);
}

static bool writes_in_outage(const struct mixed_anomaly *anomaly)
{
    return has_outage(anomaly) && !is_read(anomaly->op);
}

/* Returns the shards of @op, and of the operations with which a router may have combined it. */
static uint32_t batch_shards(const struct mixed *mixed, const struct mixed_op *op)
{
    uint32_t shards = mixed_cause_shards(mixed, op);
    if (!mixed->features.is_ordered || op->wrapper > MIXED_ONCE) return shards;
    for (uint32_t id = op->pipeline_first; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (other->pipeline_first != op->pipeline_first) break;
        if (other->wrapper <= MIXED_ONCE && other->keys != 0)
            shards |= mixed_cause_shards(mixed, other);
    }
    return shards;
}

static bool is_batched_in_outage(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    const struct mixed *mixed = anomaly->mixed;
    const bool has_successor = op->id + 1 < mixed_op_count(mixed) &&
                               mixed_op_at(mixed, op->id + 1)->pipeline_first == op->pipeline_first;
    return mixed->sim->options.shards && mixed->features.is_ordered &&
           (op->id > op->pipeline_first || has_successor) &&
           mixed_cause_has_outage(op, batch_shards(mixed, op));
}

static bool has_outage_in_batch(const struct mixed_anomaly *anomaly)
{
    return has_outage(anomaly) || is_batched_in_outage(anomaly);
}

static bool writes_in_lost_batch(const struct mixed_anomaly *anomaly)
{
    return is_batched_in_outage(anomaly) && !is_read(anomaly->op);
}

static bool reads_in_lost_batch(const struct mixed_anomaly *anomaly)
{
    return is_batched_in_outage(anomaly) && is_read(anomaly->op);
}

/* KV.ONCE is a write, whatever its command is. A transaction that writes locks all of a database that it scans. */
static uint64_t exclusive_keys(const struct mixed_op *op)
{
    uint64_t keys = op->wrapper == MIXED_ONCE ? op->keys : mixed_request_written_keys(op);
    for (uint32_t i = 0; i < op->part_count && keys != 0; i++) {
        if (mixed_form_is(&op->parts[i], "scan keys dbsize randomkey")) keys |= op->parts[i].keys;
    }
    return keys;
}

/* Returns @keys, which may have a short TTL, and those to which @op may give one. */
static uint64_t add_expiring(uint64_t keys, const struct mixed_op *op)
{
    for (const struct mixed_part *part = op->parts; part < op->parts + op->part_count; part++) {
        if (part->timer_arg != 0 ||
            ((part->keys & keys) != 0 && mixed_form_is(part, "rename renamenx copy move swapdb")))
            keys |= part->keys;
    }
    return keys;
}

/* An outage has begun so soon after the reply to @op that a participant may not know its outcome. */
static bool was_resolving(const struct mixed *mixed, const struct mixed_op *op)
{
    return mixed_cause_fault_began(mixed, op->answered_ms, op->answered_ms + OPEN_BATCH_MS);
}

/* Another transaction needs a shard that has an outage, and uses the same key. One of the two writes that key, or it
 * expires. Locks can outlast a reply. */
static bool may_be_locked_by_outage(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const struct mixed_op *op = anomaly->op;
    uint64_t expiring = 0;
    if (!has_any_outage(anomaly)) return false;

    for (uint32_t id = 0; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (other->sent_ms > op->answered_ms) break;
        expiring = add_expiring(expiring, other);
        const uint64_t changing = expiring | exclusive_keys(op) | exclusive_keys(other);
        if (other == op || (used_keys(op) & used_keys(other) & changing) == 0) continue;
        if (other->answered_ms < op->sent_ms && !other->causes.has_any_outage &&
            !was_resolving(mixed, other))
            continue;
        if (mixed_cause_has_outage(op, batch_shards(mixed, other) | op->causes.shards)) return true;
    }
    return false;
}

static bool shares_outage(const struct mixed_anomaly *anomaly)
{
    return is_batched_in_outage(anomaly) || may_be_locked_by_outage(anomaly);
}

static bool may_make_worker(const struct mixed_part *part)
{
    return (part->command->flags & CMD_BLOCKS) != 0 ||
           mixed_has_text(buf_slice(&part->args), "bull:");
}

static bool shares_outage_as_worker(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    for (uint32_t id = op->connection; id <= op->id; id++) {
        const struct mixed_op *other = mixed_op_at(anomaly->mixed, id);
        for (uint32_t i = 0; i < other->part_count && other->connection == op->connection; i++) {
            if (may_make_worker(&other->parts[i])) return shares_outage(anomaly);
        }
    }
    return false;
}

static bool is_reset(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.is_reset;
}

static bool scans_on_cluster_port(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->uses_cluster_port && has_form(anomaly->op, "scan dbsize");
}

/* FT.DROPINDEX DD locks its database. Unlike a scan or a flush, it has no keys: its index matches none. */
static uint64_t awaited_keys(const struct mixed_op *op)
{
    const bool drops_documents = mixed_form_is(op->parts, "ft.dropindex") &&
                                 op->parts[0].arg_count == 3;
    return used_keys(op) | (drops_documents ? mixed_form_database_keys(op->database) : 0);
}

static bool may_span_shards(const struct mixed *mixed, const struct mixed_op *op)
{
    return mixed->sim->options.shards && __builtin_popcount(batch_shards(mixed, op)) > 1;
}

/* Returns when the wait began that has just ended without a reply. */
static uint64_t wait_start_ms(const struct mixed *mixed)
{
    return mixed_now_ms(mixed) - MIXED_WAIT_MS;
}

/* @other uses a key that @op needs, and may have locked it during the last wait. An operation is its own rival. */
static bool is_rival(const struct mixed *mixed, const struct mixed_op *op,
                     const struct mixed_op *other)
{
    const uint64_t end_ms = other->committed_ms != MIXED_NEVER ? other->committed_ms
                                                               : other->answered_ms;
    return other == op ||
           ((awaited_keys(op) & awaited_keys(other)) != 0 && end_ms >= wait_start_ms(mixed));
}

/* Returns a time by which @op had its current place in the lock queues. */
static uint64_t arrival_ms(const struct mixed *mixed, const struct mixed_op *op)
{
    uint64_t time_ms = op->sent_ms;
    for (uint32_t id = 0; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        /* A command starts after its predecessors, and starts again if its batch is dissolved. */
        if (other != op && other->pipeline_first == op->pipeline_first) {
            const uint64_t turn_ms = id < op->id ? other->answered_ms : op->sent_ms;
            if (turn_ms + BATCH_WAIT_MS > time_ms) time_ms = turn_ms + BATCH_WAIT_MS;
        }
        /* When a client times out, commands that have waited about as long go to the back of their queues. */
        if (other->has_timed_out && other->abandoned_ms > time_ms) time_ms = other->abandoned_ms;
    }
    return time_ms + ARRIVAL_MS;
}

/* An older rival has committed during the last wait. */
static bool has_older_rival_committed(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const uint64_t arrived_ms = arrival_ms(mixed, anomaly->op);
    for (uint32_t id = 0; id < mixed_op_count(mixed) && mixed->sim->options.shards; id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (other->committed_ms == MIXED_NEVER || other->committed_ms < wait_start_ms(mixed))
            continue;
        if (is_rival(mixed, anomaly->op, other) && other->sent_ms <= arrived_ms) return true;
    }
    return false;
}

/* A write takes its turn in the queue even if it then changes nothing. */
static bool is_queue_moving(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    for (uint32_t id = 0; id < anomaly->op->pipeline_first; id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (other->answered_ms != MIXED_NEVER && is_rival(mixed, anomaly->op, other) &&
            (exclusive_keys(other) & awaited_keys(anomaly->op)) != 0 &&
            may_span_shards(mixed, other))
            return true;
    }
    return has_older_rival_committed(anomaly);
}

static bool has_control_flow(const struct mixed_op *op)
{
    return op->wrapper == MIXED_SCRIPT || op->wrapper == MIXED_TXN;
}

/* The keys that other transactions may have read and then written while @reader was waiting for them. */
static uint64_t upgraded_keys(const struct mixed *mixed, const struct mixed_op *reader)
{
    uint64_t keys = 0;
    for (uint32_t id = 0; id < reader->id; id++) {
        const struct mixed_op *writer = mixed_op_at(mixed, id);
        if (writer->wrapper != MIXED_ALONE && writer->committed_ms != MIXED_NEVER &&
            writer->committed_ms >= reader->sent_ms)
            keys |= mixed_request_written_keys(writer);
    }
    return keys & reader->keys;
}

/* The server cannot know that a script will only read. */
static bool has_older_update_lock_ended(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const uint32_t older_count = anomaly->op->pipeline_first;
    for (uint32_t id = 0; id < older_count; id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (has_control_flow(other) && other->answered_ms != MIXED_NEVER &&
            may_span_shards(mixed, other) && is_rival(mixed, anomaly->op, other) &&
            (upgraded_keys(mixed, other) & awaited_keys(anomaly->op)) != 0)
            return true;
    }
    return false;
}

static bool searches_several_shards(const struct mixed *mixed, const struct mixed_op *op)
{
    return has_form(op, SEARCHES) && may_span_shards(mixed, op);
}

/* Over slow links, or behind commits on the slowest disks, a cut takes so long that the longest pause follows it. From
 * its first request for a cut, a search gets those pauses, plus the usual time. Over slow links, a range gets one: it
 * needs one cut, after the one that is running. */
static bool awaits_paced_cut(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const struct mixed_causes *causes = &anomaly->op->causes;
    const bool is_range = mixed_form_is(anomaly->op->parts, "kv.range");
    const uint64_t pauses_ms = (is_range ? 1 : SEARCH_CUTS_MAX) * CUT_PAUSE_MS;
    if (causes->cut_ms == 0 || causes->paced_ms < wait_start_ms(mixed) ||
        mixed_now_ms(mixed) - causes->cut_ms >= pauses_ms + MIXED_WAIT_MS)
        return false;

    if (is_range) return mixed->features.links != LINKS_FAST;
    return mixed_cause_has_slow_cuts(mixed) && searches_several_shards(mixed, anomaly->op);
}

/* Under such a limit, almost any write discards the snapshots, so a search may need all its attempts. The client's
 * patience still bounds the wait. */
static bool loses_tiny_snapshots(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    return mixed->sim->nodes[0].config.snapshot_size_max != 0 && anomaly->op->causes.cut_ms != 0 &&
           mixed->features.links != LINKS_FAST && searches_several_shards(mixed, anomaly->op);
}

/* A simulated disk serves one read at a time, and a command may read hundreds of elements while it holds its locks. */
static bool are_disks_reading(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    uint32_t shards = 0;
    for (uint32_t id = 0; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        if (is_rival(mixed, anomaly->op, other)) shards |= batch_shards(mixed, other);
    }
    return mixed_cause_reading_ms(mixed, shards, wait_start_ms(mixed)) >= MIXED_WAIT_MS / 2;
}

/* ---- limits ---------------------------------------------------------------------------------- */

static bool has_full_disk(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.has_full_disk;
}

static bool writes_to_full_disk(const struct mixed_anomaly *anomaly)
{
    return has_full_disk(anomaly) && !is_read(anomaly->op);
}

/* A follower uses up its reserve only while the others form a quorum, so it takes a second fault to need it. */
static bool has_full_disk_in_outage(const struct mixed_anomaly *anomaly)
{
    return has_full_disk(anomaly) && has_outage(anomaly);
}

static bool lacks_quorum_with_space(const struct mixed_anomaly *anomaly)
{
    return has_full_disk(anomaly) && anomaly->op->causes.lacks_quorum_with_space;
}

static bool has_full_index(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->causes.has_full_index;
}

static bool searches_full_index(const struct mixed_anomaly *anomaly)
{
    return has_full_index(anomaly) && has_form(anomaly->op, SEARCHES " ft.dropindex");
}

static bool searches_with_tiny_snapshots(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->nodes[0].config.snapshot_size_max != 0 &&
           has_form(anomaly->op, SEARCHES);
}

/* Such a limit holds only a few documents. */
static bool swaps_with_tiny_index(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->nodes[0].config.max_index_memory != 0 &&
           has_form(anomaly->op, "swapdb");
}

static bool reaches_search_timeout(const struct mixed_anomaly *anomaly)
{
    const struct config *config = &anomaly->mixed->sim->nodes[0].config;
    const uint64_t waited_ms = anomaly->op->answered_ms - anomaly->op->sent_ms;
    return waited_ms >= config->search_timeout_ms - config->search_timeout_ms / 10;
}

/* With the shortest slices, any command can take seconds. The leader's clock may run fast. */
static bool has_outlasted_search_timeout(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->nodes[0].config.slice_units <= MIXED_SLICE_UNITS_MIN &&
           has_form(anomaly->op, SEARCHES) && reaches_search_timeout(anomaly);
}

/* Over slow links, each contended cut takes half a second, and is followed by the longest pause. */
static bool times_out_with_tiny_snapshots(const struct mixed_anomaly *anomaly)
{
    return loses_tiny_snapshots(anomaly) && reaches_search_timeout(anomaly);
}

static bool grows_full_index(const struct mixed_anomaly *anomaly)
{
    return has_full_index(anomaly) && grown_keys(anomaly) != 0;
}

static bool starts_function_with_full_index(const struct mixed_anomaly *anomaly)
{
    return has_full_index(anomaly) && anomaly->op->is_writing_function && anomaly->part == NULL;
}

static bool grows_full_database(const struct mixed_anomaly *anomaly)
{
    for (uint32_t i = 0; i < MIXED_DATABASES; i++) {
        if ((anomaly->op->causes.full_budgets >> i & 1) != 0 &&
            (grown_keys(anomaly) & mixed_form_database_keys(i)) != 0)
            return true;
    }
    return false;
}

static bool swaps_in_transaction(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->wrapper != MIXED_ALONE && has_form(anomaly->op, "swapdb");
}

static bool exceeds_lcs_limit(const struct mixed_anomaly *anomaly)
{
    char text[256];
    char *end = NULL;
    (void)snprintf(text, sizeof text, "%.*s", (int)anomaly->text.size, anomaly->text.data);
    const uint64_t size = strtoull(strstr(text, "values have") + strlen("values have"), &end, 10);
    return size * strtoull(end + strlen(" and"), NULL, 10) > LCS_PRODUCT_MAX;
}

static bool is_once(const struct mixed_anomaly *anomaly)
{
    return anomaly->op->wrapper == MIXED_ONCE;
}

static bool is_blocking_once(const struct mixed_anomaly *anomaly)
{
    return is_once(anomaly) && (anomaly->op->parts[0].command->flags & CMD_BLOCKS) != 0;
}

static bool is_once_among_shards(const struct mixed_anomaly *anomaly)
{
    return began_at_0_5(anomaly) && anomaly->op->wrapper > MIXED_ONCE &&
           may_span_shards(anomaly->mixed, anomaly->op) && anomaly->part != NULL &&
           mixed_form_is(anomaly->part, "kv.once");
}

/* ---- WATCH ----------------------------------------------------------------------------------- */

static bool has_moved_key_failed_over(const struct mixed_anomaly *anomaly)
{
    return (anomaly->op->causes.moved & anomaly->op->causes.failed_over) != 0;
}

static bool has_absent_key_failed_over(const struct mixed_anomaly *anomaly)
{
    return (anomaly->op->causes.forgotten & anomaly->keys) != 0;
}

static bool is_watched_key_written(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    for (uint32_t id = 0; id < mixed_op_count(anomaly->mixed); id++) {
        const struct mixed_op *other = mixed_op_at(anomaly->mixed, id);
        const uint64_t keys = mixed_request_written_keys(other) & op->watch->keys;
        if (other->sent_ms > op->answered_ms) break;
        if (other == op || keys == 0) continue;

        if (other->committed_ms != MIXED_NEVER) {
            if (other->committed_ms >= op->watch->sent_ms) return true;
        } else if (other->answered_ms >= op->watch->sent_ms) {
            /* It was lost with its leader, has only created a consumer, or is a SWAPDB that was rolled back. */
            if ((keys & op->causes.failed_over) != 0 || mixed_op_has_check(other, CHECK_UPKEEP) ||
                mixed_has_text(buf_slice(&other->reply), "with 'swapdb'"))
                return true;
        }
    }
    return false;
}

static bool is_watched_key_being_removed(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    const struct mixed_event *events = (const struct mixed_event *)anomaly->mixed->events.data;
    for (uint64_t at = op->answered_position; at < mixed_position(anomaly->mixed); at++) {
        if (events[at].time_ms > op->answered_ms + OPEN_BATCH_MS && !has_outage(anomaly)) break;
        if (events[at].kind != MIXED_WRITE && (op->watch->keys >> events[at].key & 1) != 0)
            return true;
    }
    return false;
}

static bool is_during_request(const struct mixed_anomaly *anomaly)
{
    return anomaly->position > anomaly->op->sent_position;
}

/* ---- order and scans ------------------------------------------------------------------------- */

static bool locks_in_outage(const struct mixed_anomaly *anomaly)
{
    const struct mixed_op *op = anomaly->op;
    return op->wrapper == MIXED_ALONE && mixed_form_is(op->parts, "kv.lock") && has_outage(anomaly);
}

static bool may_be_in_other_shard(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->options.shards && (anomaly->earlier->keys & anomaly->op->keys) == 0;
}

/* After UNCERTAIN, a write may still be on its way. A reply that was lost may have been UNCERTAIN. */
static bool is_earlier_unknown(const struct mixed_anomaly *anomaly)
{
    return anomaly->earlier->is_uncertain ||
           (anomaly->earlier->answered_ms == MIXED_NEVER && may_be_in_other_shard(anomaly) &&
            (has_any_outage(anomaly) || anomaly->earlier->causes.has_any_outage));
}

static bool has_key_order(const struct mixed_anomaly *anomaly)
{
    return !anomaly->mixed->features.is_ordered && anomaly->earlier != anomaly->op;
}

static bool has_other_keys_in_key_order(const struct mixed_anomaly *anomaly)
{
    return has_key_order(anomaly) && may_be_in_other_shard(anomaly);
}

/* Nobody has read the reply to the earlier write, which may have been an error. Its own causes end when its client
 * left, so those of the later write stand in for them. */
static bool may_earlier_have_failed(const struct mixed_anomaly *anomaly)
{
    struct mixed_op earlier = *anomaly->earlier;
    earlier.causes = anomaly->op->causes;
    earlier.causes.shards = mixed_cause_shards(anomaly->mixed, anomaly->earlier);

    const struct mixed_anomaly error = {.mixed = anomaly->mixed, .op = &earlier};
    return mixed_cause_has_outage(&earlier, earlier.causes.shards) || shares_outage(&error) ||
           grows_full_index(&error) || grows_full_database(&error) ||
           reaches_queue_timeout(anomaly->mixed,
                                 anomaly->op->executed_at / SIM_MS - earlier.sent_ms);
}

static bool scans_shards(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->sim->options.shards && anomaly->op->wrapper == MIXED_ALONE &&
           mixed_form_is(anomaly->part, "scan keys dbsize randomkey");
}

/* A node that runs clears its clients' caches in time, even if it reaches no other. */
static bool awaits_cache_reset(const struct mixed_anomaly *anomaly)
{
    const int64_t stale_ms = (int64_t)(anomaly->end_at / SIM_MS) - anomaly->ms + MIXED_STALE_MS;
    return has_outage(anomaly) &&
           (stale_ms <= CACHE_RESET_MS || anomaly->op->causes.is_node_faulty);
}

/* ---- time ------------------------------------------------------------------------------------ */

static int64_t drift_ms(const struct mixed_anomaly *anomaly)
{
    return anomaly->mixed->features.has_drift ? DRIFT_MS : 0;
}

static int64_t clock_error_ms(const struct mixed_anomaly *anomaly)
{
    return mixed_cause_clock_error_ms(anomaly->mixed) + drift_ms(anomaly);
}

static bool is_within_drift(const struct mixed_anomaly *anomaly)
{
    return anomaly->ms <= ROUNDING_MS + drift_ms(anomaly);
}

static bool is_within_clock_error(const struct mixed_anomaly *anomaly)
{
    return anomaly->ms <= WALL_CLOCK_MS + clock_error_ms(anomaly);
}

static bool follows_wrong_clock(const struct mixed_anomaly *anomaly)
{
    return anomaly->is_absolute &&
           anomaly->ms <= LATE_MS + mixed_cause_clock_error_ms(anomaly->mixed);
}

static bool are_ttls_close(const struct mixed_anomaly *anomaly)
{
    const bool is_fast = anomaly->mixed->features.links == LINKS_FAST;
    if (!anomaly->mixed->sim->options.shards) return is_within_drift(anomaly);
    return anomaly->ms <= (is_fast ? EQUAL_TTLS_MS : WALL_CLOCK_MS) + drift_ms(anomaly);
}

static bool is_slightly_late(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const bool may_change_leader = mixed->features.has_faults || mixed->sim->options.shards;
    return may_change_leader ? anomaly->ms <= LATE_MS : is_within_drift(anomaly);
}

static const struct sim_downtime *downtime_of(const struct mixed_anomaly *anomaly)
{
    return &anomaly->mixed->sim->lives.downtime;
}

static bool is_downtime_overrated(const struct mixed_anomaly *anomaly)
{
    const int64_t early_ms = sim_downtime_early_ms(downtime_of(anomaly), anomaly->set_ms);
    return early_ms > 0 && anomaly->ms <= early_ms + drift_ms(anomaly);
}

/* Adds the errors that apply without downtime. */
static bool is_extended_by(const struct mixed_anomaly *anomaly, int64_t extension_ms)
{
    const int64_t error_ms = anomaly->is_absolute ? mixed_cause_clock_error_ms(anomaly->mixed) : 0;
    return extension_ms > 0 && anomaly->ms <= extension_ms + LATE_MS + error_ms;
}

static bool is_downtime_underrated(const struct mixed_anomaly *anomaly)
{
    return is_extended_by(anomaly, sim_downtime_late_ms(downtime_of(anomaly), anomaly->set_ms));
}

static bool is_downtime_blocked(const struct mixed_anomaly *anomaly)
{
    const int64_t late_ms = sim_downtime_late_ms(downtime_of(anomaly), anomaly->set_ms);
    const int64_t blocked_ms = sim_downtime_blocked_ms(downtime_of(anomaly), anomaly->set_ms);
    return blocked_ms > 0 && is_extended_by(anomaly, late_ms + blocked_ms);
}

static bool is_paused_lock(const struct mixed_anomaly *anomaly)
{
    const struct mixed *mixed = anomaly->mixed;
    const struct mixed_event *events = (const struct mixed_event *)mixed->events.data;
    uint64_t locks = 0;
    if (!is_extended_by(anomaly, sim_downtime_pause_ms(downtime_of(anomaly), anomaly->set_ms)))
        return false;

    for (uint64_t at = 0; at < mixed_position(mixed); at++) {
        const struct mixed_op *op = events[at].op;
        if (events[at].kind != MIXED_WRITE || op->committed_ms >= downtime_of(anomaly)->resumed_ms)
            continue;
        /* A key may also be moved or copied onto a lock. */
        if (has_form(op, "kv.lock kv.renew") ||
            ((op->keys & locks) != 0 && has_form(op, "rename renamenx move copy swapdb")))
            locks |= op->keys;
    }
    return (locks & anomaly->keys) != 0;
}

static bool may_clock_be_wrong(const struct mixed_anomaly *anomaly)
{
    return clock_error_ms(anomaly) > 0 && is_within_clock_error(anomaly);
}

/* ---- the table ------------------------------------------------------------------------------- */

static const struct exemption {
    enum mixed_anomaly_kind kind;
    const char *text;
    bool (*condition)(const struct mixed_anomaly *anomaly);
} exemptions[] = {
#define EXEMPTION(kind, text, condition, page, quotation) {ANOMALY_##kind, text, condition},
#include "tests/sim/mixed/mixed_exemptions.def"
#undef EXEMPTION
#define KNOWN_ISSUE(kind, text, condition, entry) {ANOMALY_##kind, text, condition},
#include "tests/sim/mixed/mixed_known_issues.def"
#undef KNOWN_ISSUE
};

bool mixed_exemption_applies(const struct mixed *mixed, struct mixed_anomaly anomaly)
{
    anomaly.mixed = mixed;
    for (size_t i = 0; i < sizeof exemptions / sizeof exemptions[0]; i++) {
        const struct exemption *row = &exemptions[i];
        if (row->kind != anomaly.kind) continue;
        if (row->text[0] != 0 && !mixed_has_text(anomaly.text, row->text)) continue;
        if (row->condition(&anomaly)) return true;
    }
    return false;
}
