/* planner_keyspace.c - commands on all keys of a database, which lock it in every shard. See planner.h. */
#include <stdio.h>

#include "node/acl/login.h"
#include "node/commands/index_admission.h"
#include "node/commands/manual.h"
#include "node/commands/ranges/query.h"
#include "node/engine/databases.h"
#include "node/metrics/slowlog.h"
#include "node/replication/discovery/slot_share.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "node/session/user.h"
#include "node/transactions/planner/planner_inner.h"
#include "node/transactions/twopc/operation_run.h"
#include "storage/base/hash.h"
#include "storage/index/hashdir.h"

#define ALL_DATABASES ((1u << SPACE_DATABASES) - 1)
#define RESTORES_AT_ONCE 256u
#define LONG_WAIT_DOUBLINGS_MAX 10u
#define ROUND_MS_MAX 250u /* Limits how long a stall can make the next cut block writes. */

/* Every shard reports a flush or a SWAPDB with its own revision (node/commands/flushes.h). */
static const char *reported_name(const struct planner *planner)
{
    const struct command *command = planner->part->command;
    if (command->plan == PLAN_SWAPDB) return eval_job_of(planner->part)->flushes.swap;
    return command->databases == USES_ALL_DBS ? "FLUSHALL" : "FLUSHDB";
}

/* Sends @operation to the @shards, and returns the number of slots that they have locked. */
static uint64_t lock_shards(struct planner *planner, uint64_t shards, struct operation operation)
{
    const enum command_plan plan = planner->part->command->plan;
    uint64_t slot_count = 0;
    TWOPC_EACH(shard, shards) {
        if (plan == PLAN_FLUSH || plan == PLAN_SWAPDB) {
            planner_add_text(planner, reported_name(planner));
            planner_add_text(planner, login_name(planner->job->session));
            planner_add_text(planner, sessions_address(planner->job->core, planner->job->session));
        }
        planner->coordinator.locking_shard = shard;
        planner_send(planner, shard, operation);
    }
    TWOPC_EACH(shard, shards) {
        planner->coordinator.locking_shard = shard;
        const struct operation_result result = planner_receive(planner, shard);
        struct reader reply = reader_of(result.reply);
        planner->is_contended |= (result.flags & OPERATION_CONTENDED) != 0;
        const uint64_t count = reply_read_number(&reply, RESP_ARRAY) == 3
                                   ? reply_read_number(&reply, RESP_INT)
                                   : 0;
        if (count == 0) continue;
        slot_count += count;
        if ((planner->job->session->head.slots.skipped_shards & TWOPC_BIT(shard)) == 0)
            planner->share_size += count;
        planner->shards |= TWOPC_BIT(shard);
        resp_put_int(&planner->items, (int64_t)shard);
        buf_append(&planner->items, reply.at, (uint64_t)(reply.end - reply.at));
    }
    return slot_count;
}

/* The limit doubles with each restart, for slow disks and networks. */
static uint64_t lock_timeout_ms(const struct eval *job)
{
    const uint32_t count = job->session->head.task.restart->long_wait_count;
    return DISTRIBUTED_LONG_WAIT_MS
           << (count < LONG_WAIT_DOUBLINGS_MAX ? count : LONG_WAIT_DOUBLINGS_MAX);
}

/* Otherwise each attempt would block the available shards while it waits for one that is not. */
static void confirm_quorums(struct planner *planner, uint64_t shards)
{
    const uint64_t unconfirmed = shards & ~planner->confirmed & ~TWOPC_BIT(planner->job->shard->id);
    TWOPC_EACH(shard, unconfirmed)
        planner_send(planner, shard, (struct operation){.kind = OPERATION_CONFIRM});
    TWOPC_EACH(shard, unconfirmed) (void)planner_receive(planner, shard); /* It is always OK. */
    planner->confirmed |= shards;
}

/* Locks the databases, and sets planner.shards to those that own their slots. planner.items gets the reply to
 * TWOPC_SNAPSHOT_COMMAND, without its header.
 *
 * These locks stop all writes, so none is held during a long wait for another. The transaction restarts instead, and
 * then waits for the slow shard before it asks the others. */
static void lock_all(struct planner *planner, struct operation operation, uint64_t timeout_ms)
{
    const uint32_t databases = (uint32_t)operation.number;
    const uint64_t shards = coordinator_owners(&planner->coordinator, databases);
    const uint64_t slow = shards & planner->job->session->head.task.restart->slow_shard;
    confirm_quorums(planner, shards);
    planner->shards = planner->share_size = planner->items.size = 0;
    /* A long script gets as long as it has run. */
    if (planner->cuts == NULL && !planner->locks_for_read)
        timeout_ms += job_age_ms(planner->job->job);
    uint64_t slot_count = lock_shards(planner, slow, operation);
    planner->locked_since_ms = planner->job->core->now_ms;
    planner->coordinator.lock_deadline_ms = planner->job->core->now_ms + timeout_ms;
    slot_count += lock_shards(planner, shards & ~slow, operation);
    planner->coordinator.lock_deadline_ms = 0;
    /* During a cutover, no shard owns the slots. */
    if (slot_count != (uint64_t)__builtin_popcount(databases) * SLOT_COUNT)
        operation_give_up(planner->job, planner->job->shard->id);
}

static void lock_databases(struct planner *planner, uint32_t databases, enum operation_kind kind)
{
    const struct operation operation = {
        .kind = kind, .database = planner->part->selected, .number = databases};
    lock_all(planner, operation, lock_timeout_ms(planner->job));
}

/* A cut between distant shards would time out several times without an estimate of its duration. */
static uint64_t estimate_cut_ms(struct planner *planner)
{
    const struct core *core = planner->job->core;
    const uint64_t begin_ms = core->now_ms;
    confirm_quorums(planner,
                    coordinator_owners(&planner->coordinator, 1u << planner->part->selected));
    /* The check of a quorum would have taken another round trip. */
    const uint64_t round_ms = core->now_ms - begin_ms + 2 * planner->asked_ms;
    if (round_ms <= ROUND_MS_MAX) return 2 * round_ms;

    /* One long round may be a stall. After a missed deadline, it is more likely to be latency. */
    const bool has_timed_out = planner->job->session->head.task.restart->long_wait_count > 0;
    return has_timed_out ? 2 * ROUND_MS_MAX : 0;
}

/* The coordinator allows one timeout for the locks and one for their release. It may stall itself, so the participants
 * get a limit too. */
void planner_lock_briefly(struct planner *planner, uint64_t expected_ms)
{
    /* The last cut may have involved other shards, or only one. */
    const uint64_t estimate_ms = estimate_cut_ms(planner);
    if (expected_ms < estimate_ms) expected_ms = estimate_ms;
    const uint64_t timeout_ms = expected_ms + lock_timeout_ms(planner->job);
    uint8_t lease[sizeof(uint64_t)];
    put_u64(lease, 3 * timeout_ms);
    const struct operation operation = {.kind = OPERATION_LOCK,
                                        .database = planner->part->selected,
                                        .number = 1u << planner->part->selected,
                                        .data = slice_of(lease, sizeof lease)};
    lock_all(planner, operation, timeout_ms);
    planner->coordinator.lock_deadline_ms = planner->job->core->now_ms + timeout_ms;
}

/* Leaves in planner.shards all owners, or those in a Cluster client's share. */
static void lock_owners(struct planner *planner, uint32_t databases)
{
    const struct eval *part = planner->part;
    const struct head_slots *slots = &planner->job->session->head.slots;
    const enum merge_kind merge = part->command->merge;
    const bool is_on_share = slots->is_limited && merge != MERGE_NONE && merge != MERGE_FLUSHALL;
    if (is_on_share && slots->has_no_share) task_fail(planner->job, SLOT_SHARE_STALE_TEXT);
    lock_databases(planner, databases, OPERATION_LOCK);
    if (is_on_share && slots->share_size != UINT16_MAX && slots->share_size != planner->share_size)
        task_fail(planner->job, SLOT_SHARE_STALE_TEXT);
    const uint64_t shards = planner->shards & ~(is_on_share ? slots->skipped_shards : 0);
    /* A node that is no master answers as it does outside a script or transaction. */
    if (shards != 0 || merge == MERGE_DBSIZE) {
        planner->shards = shards;
    } else if (merge != MERGE_RANDOMKEY) {
        task_fail(planner->job, SLOT_SHARE_REPLICA_TEXT);
    }
    planner->items.size = 0;
}

void planner_lock_database(struct planner *planner)
{
    lock_owners(planner, 1u << planner->part->selected);
}

/* Only the form for scripts sees a write set. */
static void send_part(struct planner *planner, uint64_t shards)
{
    const struct eval *part = planner->part;
    TWOPC_EACH(shard, shards) {
        planner_add_args(planner, part->args, part->count);
        planner_send(planner, shard,
                     (struct operation){
                         .flags = part->command->query != QUERY_RANGE ? OPERATION_SCRIPTED : 0,
                         .database = part->selected});
    }
}

static void broadcast(struct planner *planner, uint32_t databases)
{
    lock_owners(planner, databases);
    send_part(planner, planner->shards);
}

/* ---- scans ----------------------------------------------------------------------------------- */

static bool is_visible(struct planner *planner, struct slice key)
{
    uint64_t steps = 0;
    const bool sees = user_sees_key(planner->job->session->user, planner->part->selected, key,
                                    &steps);
    task_work(planner->job, 1 + steps / WORK_STEPS_PER_UNIT);
    return sees;
}

void planner_dbsize(struct planner *planner)
{
    uint64_t sum = 0;
    uint64_t count = 0;
    broadcast(planner, 1u << planner->part->selected);
    TWOPC_EACH(shard, planner->shards) {
        if (!planner_take_number(planner, shard, &count)) return;
        sum += count;
    }
    resp_put_int(planner->part->out, (int64_t)sum);
}

void planner_randomkey(struct planner *planner)
{
    struct eval *part = planner->part;
    struct slice reply;
    uint64_t count = 0;
    broadcast(planner, 1u << part->selected);
    resp_put_null(part->out, part->protocol);
    TWOPC_EACH(shard, planner->shards) {
        if (!planner_take(planner, shard, &reply)) return;
        struct reader reader = reader_of(reply);
        const struct slice key = reply_read_string(&reader, RESP_BULK);
        if (reader.bad || !is_visible(planner, key) || shard_random(part->shard) % ++count != 0)
            continue;
        part->out->size = planner->begin;
        planner_reply(planner, reply);
    }
}

/* Adds the keys in the array @reply that precede the cursor @end to planner.items, and returns their number. */
static uint64_t add_keys(struct planner *planner, struct reader reply, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t left = reply_read_number(&reply, RESP_ARRAY); left > 0; left--) {
        const struct slice key = reply_read_string(&reply, RESP_BULK);
        if (reply.bad) break;
        const uint64_t hash = hash64_seeded(key.data, key.size, planner->job->shard->storage_id);
        if (!is_visible(planner, key) || hash >> (64 - HASHDIR_CURSOR_BITS) >= end) continue;
        resp_put_bulk(&planner->items, key);
        count++;
    }
    planner_check_reply_size(planner, planner->items.size);
    return count;
}

/* A SCAN from cursor 0 also returns all keys that the transaction has created, and no later call does. */
static bool may_list_new_keys(const struct eval *part)
{
    bool wrote = false;
    for (const struct eval *at = part->whole; at != NULL; at = at->whole) wrote |= at->wrote;
    return wrote && slice_equal(part->args[1], slice_text("0"));
}

/* Also KEYS. The cursors are combined as in node/sharding/router/merge.h. */
void planner_scan(struct planner *planner)
{
    const struct eval *part = planner->part;
    const bool has_cursor = part->command->query != QUERY_KEYS;
    struct reader replies[SHARDS_MAX] = {0};
    struct slice reply;
    uint64_t next = UINT64_MAX;
    uint64_t count = 0;
    broadcast(planner, 1u << part->selected);
    TWOPC_EACH(shard, planner->shards) {
        int64_t cursor = 0;
        if (!planner_take(planner, shard, &reply)) return;
        replies[shard] = reader_of(reply);
        if (has_cursor && reply_read_number(&replies[shard], RESP_ARRAY) == 2 &&
            slice_int64(reply_read_string(&replies[shard], RESP_BULK), &cursor) && cursor != 0 &&
            (uint64_t)cursor < next)
            next = (uint64_t)cursor;
    }
    TWOPC_EACH(shard, planner->shards)
        count += add_keys(planner, replies[shard], may_list_new_keys(part) ? UINT64_MAX : next);
    if (has_cursor) {
        resp_put_array(part->out, 2);
        resp_put_decimal(part->out, next == UINT64_MAX ? 0 : next);
    }
    resp_put_array(part->out, count);
    planner_reply_items(planner);
}

/* A row is a key, or an array that begins with one. */
static struct slice key_of_row(struct reader rows)
{
    if (*rows.at == RESP_ARRAY) (void)reply_read_number(&rows, RESP_ARRAY);
    return reply_read_string(&rows, RESP_BULK);
}

/* Merges the rows of @reply into planner.items, and returns how many that then has. */
static uint64_t merge_rows(struct planner *planner, struct slice reply,
                           const struct query_options *options)
{
    const struct buf earlier = planner->items;
    struct reader old = reader_of(earlier.size > 0 ? buf_slice(&earlier) : slice_text(""));
    struct reader added = reader_of(reply);
    uint64_t count = 0;
    planner->items = planner->data;
    planner->data = earlier;
    planner->items.size = 0;
    (void)reply_read_number(&added, RESP_ARRAY); /* The rows end with the reply. */
    for (; count < options->limit && (old.at != old.end || added.at != added.end); count++) {
        const bool is_added = old.at == old.end ||
                              (added.at != added.end &&
                               (slice_compare(key_of_row(added), key_of_row(old)) > 0) ==
                                   options->is_reverse);
        const struct slice row = planner_next_value(planner, is_added ? &added : &old);
        planner_check_reply_size(planner, planner->items.size + row.size);
        buf_append(&planner->items, row.data, row.size);
    }
    coordinator_release(&planner->coordinator);
    jobs_discard_buf(&planner->job->shard->jobs, &planner->data);
    return count;
}

/* With LIMIT, each shard may return as much as the whole reply. So a serial transaction merges after each call. */
void planner_range(struct planner *planner)
{
    struct eval *part = planner->part;
    struct query_options options = {.limit = UINT64_MAX};
    const bool is_serial = coordinator_is_serial(&planner->coordinator);
    struct slice reply;
    uint64_t count = 0;
    if (!query_read_options(part, true, &options)) return;
    lock_owners(planner, 1u << part->selected);
    if (!is_serial) send_part(planner, planner->shards);
    TWOPC_EACH(shard, planner->shards) {
        if (is_serial) send_part(planner, TWOPC_BIT(shard));
        if (!planner_take(planner, shard, &reply)) return;
        count = merge_rows(planner, reply, &options);
        if (options.limit == UINT64_MAX) planner->kept_size = planner->items.size;
    }
    resp_put_array(part->out, count);
    planner_reply_items(planner);
}

/* ---- flushes and SWAPDB ---------------------------------------------------------------------- */

void planner_flush(struct planner *planner)
{
    struct eval *part = planner->part;
    struct flushes_by_key *flushes = &eval_job_of(part)->flushes;
    const bool is_all = part->command->databases == USES_ALL_DBS;
    const uint32_t databases = is_all ? ALL_DATABASES : 1u << part->selected;
    if (part->count > 2 || (part->count == 2 && !manual_lists("async sync", part->args[1]))) {
        eval_syntax_error(part);
        return;
    }
    if (part->command == planner->job->command) {
        /* Only an intent can hold a flush, so this shard becomes a participant too. */
        planner->coordinator.local = SHARD_NONE;
        lock_databases(planner, databases, OPERATION_FLUSH);
        part->wrote = true;
    } else {
        broadcast(planner, databases);
        *(is_all ? &flushes->flushall : &flushes->flushdb) |= 1u << part->selected;
    }
    eval_ok(part);
}

/* Appends the keys of @database to planner.data, and deletes them. False after an error reply. */
static bool take_out(struct planner *planner, uint8_t database)
{
    struct slice reply;
    lock_databases(planner, 1u << database, OPERATION_LOCK);
    TWOPC_EACH(shard, planner->shards) {
        planner_send(planner, shard,
                     (struct operation){.kind = OPERATION_LIST,
                                        .flags = OPERATION_SCRIPTED,
                                        .database = database});
        if (!planner_take(planner, shard, &reply)) return false;
        struct reader keys = reader_of(reply);
        const uint64_t size = reply_read_number(&keys, RESP_BULK);
        keys.end = keys.at + size; /* operation_decode_result() has checked it. */
        for (planner->items.size = 0; keys.at != keys.end && !keys.bad;
             task_work(planner->job, 1)) {
            buf_u8(&planner->items, database);
            buf_sized(&planner->items, reader_sized(&keys));
        }
        if (!planner_export(planner, buf_slice(&planner->items))) return false;
        planner_add_text(planner, "flushdb");
        planner_send(planner, shard, (struct operation){.database = database});
        if (!planner_take(planner, shard, &reply)) return false;
    }
    return true;
}

/* False after an error reply. The transaction restarts after an estimate, so that it holds no locks meanwhile. */
static bool admits_indexes(struct planner *planner, const uint8_t names[2])
{
    struct eval *part = planner->part;
    const struct flushes_by_key *flushes = &eval_job_of(part)->flushes;
    /* The samples would not see the keys that an earlier swap has moved. */
    if ((flushes->swapped & (1u << names[0] | 1u << names[1])) != 0) return true;
    if (index_admission_swap_across(part, names,
                                    flushes->flushall != 0 ? ALL_DATABASES : flushes->flushdb))
        return true;
    if (part->waits) task_exit(planner->job, TASK_WAITS);
    return false;
}

/* Slots stay with their shards, so the keys themselves change places. */
void planner_swapdb(struct planner *planner)
{
    struct eval *part = planner->part;
    struct flushes_by_key *flushes = &eval_job_of(part)->flushes;
    const uint32_t flushed = flushes->flushdb;
    uint8_t names[2];
    struct slice reply;
    if (!databases_read_swapped(part, names)) return;
    if (names[0] != names[1] && !admits_indexes(planner, names)) return;
    eval_ok(part);
    if (names[0] == names[1]) return;
    (void)snprintf(flushes->swap, sizeof flushes->swap, "SWAPDB %u %u", names[0], names[1]);
    if (!take_out(planner, names[0]) || !take_out(planner, names[1])) return;
    flushes->flushdb = flushed;
    flushes->swapped = (uint16_t)(1u << names[0] | 1u << names[1]);
    if (planner->data.size == 0) return;
    /* The log then names both databases, also if one was empty. */
    flushes->stored |= (uint16_t)(1u << databases_stored(part->shard, names[0]) |
                                  1u << databases_stored(part->shard, names[1]));
    struct reader flags = reader_of(buf_slice(&planner->export_flags));
    for (struct reader imports = reader_of(buf_slice(&planner->data)); imports.at != imports.end;) {
        const uint8_t database = names[reader_u8(&imports) == names[0]];
        const struct slice key = reader_sized(&imports);
        const struct slice exported = reader_sized(&imports);
        const uint64_t shard = coordinator_owner(&planner->coordinator, database, key);
        planner_add_args(planner, &exported, 1);
        planner_send(planner, shard,
                     (struct operation){.kind = OPERATION_RESTORE,
                                        .flags = reader_u8(&flags),
                                        .database = database,
                                        .data = key});
        if (planner->pending[shard] > RESTORES_AT_ONCE && !planner_take(planner, shard, &reply))
            return;
    }
    CHECK(!flags.bad && flags.at == flags.end);
}
