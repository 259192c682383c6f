#include "node/engine/run/shard_run.h"

#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/gc/block_writer.h"
#include "node/engine/gc/gc_turn.h"
#include "node/engine/gc/ownership_split.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/locks/lock_queue.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/memory/cache_limit.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/memory/memory_check.h"
#include "node/engine/run/backups.h"
#include "node/engine/run/downtime.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/unlogged_time.h"
#include "node/engine/view.h"
#include "node/lua/script.h"
#include "node/runtime/context.h"
#include "node/runtime/errors.h"
#include "node/runtime/logger.h"
#include "node/runtime/sharding.h"
#include "node/session/session_unsaved.h"
#include "raft/replica_suspend.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/store_reopen.h"
#include "storage/store_resync.h"
#include "storage/store_disk.h"
#include "storage/store_space.h"

#define REST_TURN_MS_MAX 1000u
#define LARGE_BATCH_SIZE (8u * MIB)
#define FULL_RETRY_MS 5000u /* between attempts to hand over because of a full disk */

enum err shard_start(struct shard *shard, bool has_lost, uint64_t now_ms, char *message)
{
    const struct config *config = shard->config;
    const struct replica_config replica_config = {
        .id = shard->peers->self.node_id,
        .address = shard->peers->self.peer_address,
        .election_timeout_ms = config->election_timeout_ms,
        .heartbeat_ms = config->heartbeat_ms,
        .ship_rate = config->ship_rate,
        .buffer_size = &shard->memory.log_buffer_size,
        .index_size_max = ceiling_apply_size(shard),
        .random_seed = (uint32_t)shard_random(shard),
        .guards = GUARD_ALL,
        .has_lost = has_lost,
        .notes_changes = true,
        .shard = 0,
        .clock = shard->clock,
        .boot_ms = shard->core->net->boot_ms,
        .boot_context = shard->core->net->context,
    };
    return replica_create(&replica_config, shard->store, shard->peers, now_ms, &shard->replica,
                          message);
}

enum err shard_bootstrap(struct shard *shard, const struct replica_member *members, uint32_t count,
                         char *message)
{
    struct buf record = {0};
    replica_encode_bootstrap(members, count, 0, &record);
    const enum err err = store_bootstrap(shard->store, buf_slice(&record));
    buf_close(&record);
    if (err != OK) {
        (void)snprintf(message, 512, "the first log entry could not be written: %s", err_name(err));
    }
    return err;
}

/* What the leader keeps for collections and scripts. */
static COLD void forget_leading(struct shard *shard)
{
    if (shard->ownership != NULL) ownership_step_down(shard);
    downtime_close(shard);
    jobs_close(shard);
    distributed_close(&shard->distributed);
    intents_close(&shard->intents);
    roll_forward_close(&shard->roll_forward);
    memory_forget_transactions(&shard->memory);
    outbox_close(&shard->outbox);
    gc_close(&shard->gc);
    block_writer_close(&shard->block_writer);
    block_cache_close(&shard->block_cache);
    shard->eviction.has_waiters = false;
    order_close(&shard->order);
    mem_free(shard->ties.slots);
    shard->ties = (struct order_ties){0};
    mem_free(shard->busy_keys);
    shard->busy_keys = NULL;
    buf_close(&shard->element_key);
    buf_close(&shard->name_record);
}

/* These describe the open store. */
static void drop_caches(struct shard *shard)
{
    mem_free(shard->cache_warming);
    shard->cache_warming = NULL;
    mem_free(shard->hll_counts);
    shard->hll_counts = NULL;
    idle_forget(shard);
}

void shard_close(struct shard *shard)
{
    drop_caches(shard);
    forget_leading(shard);
    if (shard->replica != NULL) replica_destroy(shard->replica);
    if (shard->store != NULL) store_close(shard->store);
    if (shard->batches.open != NULL) {
        batches_close(&shard->batches);
        fetches_close(&shard->fetches);
    }
    memory_close(&shard->memory);
    idle_close(&shard->idle);
    touches_close(&shard->touches);
    notices_close(&shard->notices);
    if (shard->ownership != NULL) ownership_close(shard);
    script_destroy(shard->machine);
    shard->machine = NULL;
    buf_close(&shard->packed);
    buf_close(&shard->unpacked);
    shard->replica = NULL;
    shard->store = NULL;
}

static void forget_store(struct shard *shard)
{
    backups_close(shard->core->backups, shard->store);
    forget_leading(shard);
    fetches_void(&shard->fetches);
    drop_caches(shard);
}

COLD struct store *shard_suspend(struct shard *shard)
{
    struct store *store = shard->store;
    forget_store(shard);
    shard->store = store_detach(store);
    replica_suspend(shard->replica, shard->store);
    return store;
}

static void drop_placeholder(struct shard *shard)
{
    CHECK(store_is_placeholder(shard->store));
    forget_store(shard);
    shard->past = shard_stats(shard);
    shard->no_room_count = 0;
    shard->clock = *replica_clock(shard->replica);
    replica_destroy(shard->replica);
    shard->replica = NULL;
    store_close(shard->store);
}

void shard_begin_load(struct shard *shard, struct shard_load *load)
{
    const struct config *config = shard->config;
    load->config = (struct store_config){
        .disk = shard->disk,
        .folder = "shard-0000",
        .shard = 0,
        .cluster_id = shard->storage_id,
        .node_id = shard->peers->self.node_id,
        .hash_seed = shard->storage_id,
        .random_seed = shard_random(shard),
        .segment_size = config->segment_size,
        .retention_size = config->retention_size,
        .compaction_rate = config->compaction_rate,
        .tail_size = memory_tail_size(config),
        .reserve_size = config->segment_size * 2 + RESERVE_REST,
        .scrub_rate = config->scrub_rate,
        .fault = &load->fault,
        .startup = &load->startup,
    };
    if (shard->memory.least_size == 0)
        memory_set_least(shard, shard->peers->self.node_id, config_usable_memory(config));
    load->startup = ceiling_begin_load(shard);
}

enum err shard_end_load(struct shard *shard, struct shard_load *load, enum err err, char *message)
{
    const struct config *config = shard->config;
    if (err == OK && shard->store != NULL) drop_placeholder(shard);
    if (err == OK) shard->store = load->store;
    err = ceiling_end_load(shard, &load->startup, err, message);
    shard->ownership_index = UINT64_MAX;
    if (err != OK) return err;
    store_set_flush_grace(shard->store, config->flush_grace_ms);
    cache_limit_tick(shard);
    /* Compaction may begin before the first tick reports the members. */
    store_resync_set_members(shard->store, &(uint64_t){RESYNC_UNKNOWN}, 1);
    return OK;
}

/* Updates shard.now. Until a leader's clock has been received, the shard uses the local wall clock. */
static void tell_time(struct shard *shard, uint64_t now_ms, uint64_t wall_ms)
{
    struct clock *clock = replica_clock(shard->replica);
    const uint64_t log_ms = clock_now(clock, store_last_stamp(shard->store), now_ms);
    if (!shard->was_ready) shard->expiry.offset_ms = store_offset(shard->store, UINT64_MAX);
    shard->now = moment_of(log_ms, shard->expiry.offset_ms);
    if (shard->was_ready) return;
    const struct peer *leader = peers_find(shard->peers, replica_leader(shard->replica));
    const bool is_known = clock->term > 0 && !clock->is_resumed &&
                          (leader == NULL || leader->level >= WIRE_LEVEL_CLOCK);
    if (is_known) return;
    const uint64_t estimate_ms = clock_is_reported(clock) ? 0
                                                          : downtime_estimate_ms(shard, wall_ms);
    if (estimate_ms > log_ms) shard->now.log_ms = estimate_ms;
    shard->now.wall_ms = wall_ms;
}

/* Notices gain and loss of leadership. */
static void follow_role(struct shard *shard, uint64_t now_ms, uint64_t wall_ms)
{
    struct replica *replica = shard->replica;
    const bool ready = replica_ready(replica);
    const uint64_t term = replica_term(replica);
    if (shard->was_ready && (!ready || term != shard->term)) {
        shard->lost = true; /* The core resolves the replies that wait, then drops the batches. */
        shard->was_ready = false;
        forget_leading(shard);
        shard->transfer_wanted = false;
        shard->read_awaited = 0;
        shard->unsaved = (struct unsaved){0};
    }
    tell_time(shard, now_ms, wall_ms);
    if (ready && !shard->was_ready && !shard->lost) {
        shard->was_ready = true;
        expiry_become_leader(shard, now_ms);
        cluster_version_tick(shard);
        intents_inherit_promises(shard);
        eviction_refresh(shard);
        downtime_become_leader(shard, term, now_ms, wall_ms);
        tell_time(shard, now_ms, wall_ms);
    }
    shard->term = term;
    shard_log_leader(shard);
    if (replica_leader(replica) != 0) {
        shard->leaderless_ms = 0;
    } else if (shard->leaderless_ms == 0) {
        shard->leaderless_ms = now_ms;
    }
}

/* Long turns back to back would cost the leadership: others get twice as long as the last one took. */
static void rest(struct shard *shard, uint64_t now_ms)
{
    if (shard->heavy_ms != 0) {
        const uint64_t took_ms = now_ms - shard->heavy_ms;
        shard->rest_ms = now_ms + 1 + 2 * (took_ms < REST_TURN_MS_MAX ? took_ms : REST_TURN_MS_MAX);
        shard->heavy_ms = 0;
    }
    if (now_ms >= shard->rest_ms) shard->rest_ms = 0;
}

static NOINLINE void turn_fetches(struct shard *shard)
{
    fetches_turn(&shard->fetches);
}

static void refresh_ownership(struct shard *shard)
{
    if (shard->ownership_index != store_applied_index(shard->store)) ownership_refresh(shard);
}

void shard_begin(struct shard *shard, uint64_t now_ms, uint64_t wall_ms)
{
    refresh_ownership(shard);
    rest(shard, now_ms);
    shard->retired_effects = 0;
    follow_role(shard, now_ms, wall_ms);
    /* A new leader must know the locks of a large transaction before it deletes anything. */
    if (shard->jobs.roll_forward != NULL || store_has_commit_record(shard->store))
        roll_forward_refresh(shard);
    if (wall_clock_is_due(&shard->expiry.wall_clock, now_ms, wall_ms))
        wall_clock_turn(shard, now_ms, wall_ms);
    if (shard->expiry.downtime != NULL) {
        shard->unsaved.is_watched |= replica_nospace(shard->replica);
        downtime_turn(shard, now_ms, wall_ms);
    }
    if (shard->was_ready && shard->expiry.downtime == NULL) {
        expiry_begin(shard, now_ms, wall_ms);
        if (replica_nospace(shard->replica)) unlogged_time_begin(shard);
    }
    work_begin_iteration(&shard->work);
    if (shard->memory.is_defragmenting) memory_defrag(shard, now_ms);
    if (shard->was_ready)
        shard->measures_growth = store_memory(shard->store)->allocated_size >=
                                     shard->memory.watch_size ||
                                 shard->eviction.full != 0 || shard->memory.estimate_search != NULL;
    if (fetches_are_due(&shard->fetches)) turn_fetches(shard);
    if (shard->snapshots.oldest != NULL) read_snapshots_turn(shard);
    if (shard->jobs.count > 0 || jobs_have_memory_to_free(&shard->jobs)) jobs_turn(shard);
}

static void propose(struct shard *shard, bool at_once, uint64_t now_ms)
{
    struct batches *batches = &shard->batches;
    uint64_t index = 0;
    if (batches_open_empty(batches)) return;
    if (shard->is_sharded && now_ms < shard->core->sharding->hold_until_ms) return;
    /* The batch gathers until our own disk or a majority has the entry before it, unless it is big enough. */
    if (!at_once && store_flushing(shard->store) > 0 &&
        replica_committed(shard->replica) < store_last_index(shard->store) &&
        batches_open_size(batches) < BATCH_SIZE_SOFT &&
        batches->open->effect_count < SHARD_BATCH_EFFECTS_SOFT) {
        return;
    }
    /* Large values were made part of the batch in this turn; to seal it and give it to the log is as much again. */
    if (!at_once && batches_open_size(batches) >= LARGE_BATCH_SIZE &&
        shard->large_number != batches->open->number) {
        shard->large_number = batches->open->number;
        shard->core->more = true;
        return;
    }
    expiry_mark(shard, false);
    if (shard->ownership != NULL) ownership_split_observe(shard);
    const uint32_t effects = batches->open->effect_count;
    bool is_given = false;
    struct buf *record = batches_seal(batches, &is_given);
    const enum err err = replica_submit(shard->replica, record, is_given,
                                        jobs_stamp_ms(&shard->jobs, shard->now), now_ms, &index);
    if (err == ERR_FULL) shard->refused_number = batches->open->number;
    if (err != OK)
        return; /* Too much uncommitted, or not the leader any more: shard_begin sees to that. */
    batches_launch(batches, index);
    shard->batch_count++;
    shard->effect_count += effects;
}

/* It is undone, and waits, if it changed a key that a job holds, or else got in the way of one (job.h). */
static NOINLINE void run_beside_jobs(struct eval *eval)
{
    struct jobs *jobs = &eval->shard->jobs;
    const struct eval_mark mark = eval_here(eval);
    const char *error = lock_waiter_awaits_lock(eval->session) ? roll_forward_error(eval->shard)
                                                               : NULL;
    if (error != NULL) {
        eval_error(eval, error);
        return;
    }
    /* A long script first checks for SCRIPT KILL, and then keeps waiting in job_admission_request(). */
    if (!eval->session->head.task.is_long && lock_waiter_keeps_waiting(eval)) return;

    jobs->writes.size = 0;
    if (eval_is_admitted_job(eval) && eval->command->kind == COMMAND_ORDINARY &&
        (eval->command->flags & CMD_TASK) == 0) {
        job_run(eval, NULL);
    } else if (!lock_blocks_scan(eval)) {
        task_call(eval);
    }
    jobs_order_reads(eval);
    if (!jobs->is_hit) return;
    jobs->is_hit = false;
    work_charge(&eval->shard->work, eval->count / WORK_ARGS_PER_COMMAND);
    eval_rollback(eval, &mark);
    lock_waiter_defer(eval);
}

static void call(struct eval *eval)
{
    if (eval->shard->jobs.count > 0 || eval->shard->jobs.roll_forward != NULL) {
        run_beside_jobs(eval);
    } else {
        task_call(eval);
    }
}

/* Rolls the command back if it grows the data too much. Tasks and write sets have checked that themselves. */
static NOINLINE void call_measured(struct eval *eval, uint64_t begin)
{
    if (reclaim_defers(eval)) return;
    const struct eval_mark mark = eval_here(eval);
    eval->shard->growth = (struct growth){0};
    call(eval);
    if (eval->wrote && growth_must_wait(eval)) {
        eval_rollback(eval, &mark);
        growth_defer(eval);
    }
    const char *rejection = eval->wrote ? growth_settle(eval->shard) : NULL;
    /* If the command was rolled back, its growth would count for the next job or local read. */
    eval->shard->growth = (struct growth){0};
    if (rejection == NULL) return;
    eval_rollback(eval, &mark);
    eval->out->size = begin;
    growth_reject(eval, rejection);
}

/* The keys of XREADGROUP are otherwise checked only when it executes. */
static COLD void check_first_stream(struct eval *eval)
{
    uint32_t at = 4; /* After GROUP and its two names. */
    if (eval->command->plan != PLAN_XREAD || (eval->command->flags & CMD_WRITE) == 0 ||
        distributed_is_promoted(&eval->session->head))
        return;
    while (at < eval->count && !slice_equal_fold(eval->args[at], "streams")) at++;
    const struct slice key = at + 1 < eval->count ? eval->args[at + 1] : slice_text("");
    if (key.size > 0 && key.size <= KEY_SIZE_MAX)
        (void)ownership_admits_key(eval, key); /* It sets the verdict. */
}

/* Ends a coordinator that waits for a stalled roll forward in its own shard. */
static COLD bool fails_by_stall(struct eval *eval)
{
    struct job *job = eval->session->head.task.job;
    const char *error = job != NULL ? lock_queue_stall_error(job) : NULL;
    if (error == NULL) return false;
    job_drop(job);
    eval_error(eval, error);
    return true;
}

/* A command of another shard is redirected even if this one has not admitted it. */
static NOINLINE void call_guarded(struct eval *eval, bool is_admitted, uint64_t begin)
{
    const struct eval_mark mark = eval_here(eval);
    const bool may_run = ownership_begin(eval) && is_admitted &&
                         (eval->shard->jobs.roll_forward == NULL || !fails_by_stall(eval));
    const enum command_kind kind = eval->command->kind;
    if (may_run && distributed_is_promoted(&eval->session->head) &&
        (kind == COMMAND_ORDINARY || kind == COMMAND_WATCH)) {
        CHECK(eval->shard->distributed.run(eval));
    } else if (may_run && eval->shard->measures_growth) {
        call_measured(eval, begin);
    } else if (may_run) {
        call(eval);
    } else if (!is_admitted) {
        check_first_stream(eval);
    }
    ownership_end(eval, &mark, begin);
}

/* Executes the command if @is_admitted; else an error was replied. False: deferred, output is reset to @begin. */
static bool run(struct eval *eval, bool is_admitted, uint64_t begin)
{
    struct core *core = eval->core;
    if (eval->shard->ownership != NULL) {
        call_guarded(eval, is_admitted, begin);
    } else if (is_admitted && eval->shard->measures_growth) {
        call_measured(eval, begin);
    } else if (is_admitted) {
        call(eval);
    }
    if (eval->waits) {
        CHECK(!eval->wrote);
        eval->session->out.size = begin;
        return false;
    }
    if (is_admitted) core->outcome |= OUTCOME_RAN;
    if (eval->notice_size != 0) notices_finish(eval);
    core->stats.keyspace_hits += eval->hits;
    core->stats.keyspace_misses += eval->misses;
    return true;
}

/* Empties the open batch for a command of @count arguments. False: not now. */
static NOINLINE bool make_alone(struct shard *shard, uint32_t count)
{
    if (count > 3) expiry_mark(shard, true); /* SET k v says nothing of an expiry. */
    if (shard->version.is_unlogged) cluster_version_turn(shard);
    if (!batches_open_empty(&shard->batches)) propose(shard, true, shard->core->now_ms);
    return batches_open_empty(&shard->batches);
}

/* A write that the old rules allowed must not follow an ACL change in the log, so writes wait until that is applied.
 * They then come before the next change, or a series of changes would starve them. */
static NOINLINE bool waits_for_acl(struct shard *shard, const struct command *command)
{
    const uint64_t turn = shard->core->stats.turns_total;
    const bool is_in_flight = shard->acl_number > shard->batches.retired_number;
    if ((command->flags & CMD_WRITE) == 0) return false;
    if (command->kind != COMMAND_ACL_CHANGE) {
        if (is_in_flight) shard->acl_turn = turn + 2;
        if (!is_in_flight && turn >= shard->acl_turn) shard->acl_number = 0;
        return is_in_flight;
    }
    if (!is_in_flight && turn < shard->acl_turn) shard->core->more = true;
    return is_in_flight || turn < shard->acl_turn;
}

/* The origin's term proves leadership only for the time at which it sent the read. That is not enough for commands
 * that wait, or that compare keys with the current time without logging it, such as TTL and DBSIZE. */
static bool is_confirmed_by_origin(const struct eval *eval)
{
    const struct session *session = eval->session;
    const struct command *command = eval->command;
    if (session->proxy.origin_term == 0 || session->head.task.is_long ||
        eval->shard->has_read_clock)
        return false;
    if ((command->flags & (CMD_READ | CMD_WRITE | CMD_BLOCKS)) != CMD_READ) return false;
    return command->kind == COMMAND_ORDINARY &&
           (command->key_first != 0 || traits_has(command, TRAIT_ROUND)) &&
           replica_read_has_quorum(eval->shard->replica, session->proxy.origin_node,
                                   session->proxy.origin_term);
}

/* Chooses the batch that must be applied before a command reads only applied keys. */
static void choose_applied_batch(const struct shard *shard, struct head *head)
{
    const struct batches *batches = &shard->batches;
    if (job_reads_snapshot(head->task.job)) return;
    /* A command that comes back with its values, or for its next slice, has waited for this already. */
    if (head->applied_batch == 0 && head->fetch == NULL && head->scan == NULL) {
        head->applied_batch = batches->open->number - (batches_open_empty(batches) ? 1 : 0);
        head->applied_ms = shard->now.log_ms;
    }
    /* A job that paused expiry has run at an earlier time, and may have renewed keys that now seem expired. */
    if (head->applied_batch < shard->jobs.paused_batch)
        head->applied_batch = shard->jobs.paused_batch;
}

/* A command that reads only applied keys is ordered before the writes in flight, so no key that one of them has found
 * alive may have expired for it. They were all executed after it arrived, and after the last applied entry. A step of
 * the wall clock that is in flight comes after it too. */
static void read_applied(struct eval *eval)
{
    const struct shard *shard = eval->shard;
    const uint64_t arrival_ms = eval->session->head.applied_ms;
    const uint64_t stamp_ms = store_moment(shard->store).log_ms;
    const uint64_t log_ms = arrival_ms > stamp_ms ? arrival_ms : stamp_ms;
    eval->is_applied = true;
    if (log_ms <= eval->now.log_ms && (eval->command->flags & CMD_WRITE) == 0 &&
        view_newest_batch(shard) > shard->batches.retired_number)
        eval->gone = moment_of(log_ms, store_offset(shard->store, UINT64_MAX));
}

bool shard_holds_back(const struct shard *shard, const struct session *session)
{
    return shard_is_full(shard) ||
           (session->head.task.is_throttled && memory_throttles_documents(shard));
}

/* Defers a command that waits for an entry, unless the disk has no space for that. Returns as shard_evaluate(). */
static NOINLINE bool await_log(struct shard *shard, struct session *session,
                               enum wait_reason reason)
{
    if (!shard->unsaved.is_log_blocked || session->head.task.job != NULL)
        return session_defer(session, reason);
    session->head.applied_batch = 0;
    errors_note(shard->core, SESSION_UNLOGGED_TEXT, true);
    resp_put_error(&session->out, SESSION_UNLOGGED_TEXT);
    session_add_wait(session, (struct session_wait){0});
    return true;
}

bool shard_evaluate(struct shard *shard, struct session *session, const struct command *command,
                    const struct slice *args, uint32_t count)
{
    struct batches *batches = &shard->batches;
    if (shard->expiry.downtime != NULL) return await_log(shard, session, WAIT_CLOCK);
    if ((command->flags & CMD_APPLIED) != 0) choose_applied_batch(shard, &session->head);
    /* It writes what the next one of its kind has to see, though both came together. */
    const bool is_own = (command->flags & CMD_APPLIED) != 0 && (command->flags & CMD_WRITE) != 0;
    if (is_own && session->head.applied_batch < shard->own_number) {
        session->head.applied_batch = shard->own_number;
    }
    if (batches->retired_number < session->head.applied_batch)
        return await_log(shard, session, WAIT_APPLY);
    if (shard->acl_number != 0 && waits_for_acl(shard, command))
        return await_log(shard, session, WAIT_APPLY);
    session->head.applied_batch = 0;
    /* A large value that is laid out becomes an entry of its own, without a copy. */
    const bool is_large = session->head.wants_alone || prepare_is_built(session->head.prepare);
    if (is_large && !make_alone(shard, count)) return session_defer(session, WAIT_APPLY);
    struct eval eval = eval_begin(shard, session, command, args, count);
    if ((command->flags & CMD_APPLIED) != 0) read_applied(&eval);
    if (shard->swap_number > batches->retired_number) databases_select(&eval, eval.selected);
    const uint64_t begin = session->out.size;
    shard->work.value_left = shard_value_size_max(shard);
    shard->has_read_clock = false;
    /* A job counts its earlier lookups again when it ends, and a SCAN ends with such a lookup. */
    const uint64_t relied_count = shard->unsaved.relied_count;
    if (!run(&eval, shard_admits(&eval), begin)) return false;
    /* The reply to a write is at most one value, which always fits in a frame. */
    if (session_is_proxy(session) && session->out.size - begin > MIB && !eval.wrote &&
        session->out.size - begin > shard_forward_reply_size_max(shard, session)) {
        session->out.size = begin;
        eval_error(&eval, "TOOBIG the reply exceeds the forwarding limit: request less at once");
    }
    struct session_wait wait = {.wrote = eval.wrote,
                                .needs_floor = shard->unsaved.relied_count != relied_count};
    if (eval.batch > batches->retired_number) wait.batch = eval.batch;
    /* An entry that is proposed after the command came proves that we still lead; anything else needs a round. */
    const bool needs_round = eval.batch != batches->open->number && !eval.promises_nothing &&
                             !is_confirmed_by_origin(&eval);
    if (needs_round) wait.read = shard->read_awaited = replica_read_request(shard->replica);
    if (shard->outbox.sealed < shard->outbox.bytes.size) {
        outbox_seal(&shard->outbox, wait.batch, wait.read);
        /* An earlier reply would let the client's next PUBLISH overtake these messages. */
        if (shard->outbox.batch > batches->retired_number) wait.batch = shard->outbox.batch;
        wait.read = shard->outbox.round;
        wait.publishes = true;
        /* See node/pubsub/pubsub_order.h. */
        if (shard->is_sharded || session_is_proxy(session)) {
            wait.change = shard->outbox.sealed_count;
            shard->outbox.held_count = wait.change - shard->outbox.taken_count;
        }
    }
    if (is_own && eval.wrote) {
        shard->own_number = eval.batch;
        if (command->kind == COMMAND_ACL_CHANGE) shard->acl_number = eval.batch;
    }
    if (eval.wrote) shard->write_count++;
    if (!eval.wrote) shard->read_count++;
    session_add_wait(session, wait);
    return true;
}

NOINLINE bool shard_evaluate_local(struct shard *shard, struct session *session,
                                   const struct command *command, const struct slice *args,
                                   uint32_t count, bool is_indexed)
{
    struct eval eval = eval_begin(shard, session, command, args, count);
    eval.is_local = true;
    if (session->head.task.restart != NULL) session->head.task.restart->is_distributed = false;
    if (is_indexed) eval.gone = store_moment(shard->store);
    shard->work.value_left = shard_value_size_max(shard);
    const uint64_t begin = session->out.size;
    if (!run(&eval, shard_keys_fit(&eval), begin)) return false;
    /* The leader may have more memory, or an intact copy of a value. */
    if (eval.failure != EVAL_NO_FAILURE && traits_is_search(command) && !shard_ready(shard)) {
        session->out.size = begin;
        session->head.task.needs_leader = shard->core->more = true;
        return session_defer(session, WAIT_RUNNING);
    }
    shard->read_count++;
    session_add_wait(session, (struct session_wait){0});
    return true;
}

/* The followers have committed an entry that this node cannot store, perhaps the first of its term. It can confirm no
 * read, and shard_want_transfer() would wait for that entry. */
static COLD void hand_over_refused(struct shard *shard, uint64_t now_ms)
{
    struct replica *replica = shard->replica;
    if (replica_committed(replica) <= store_placeable_index(shard->store) ||
        replica_transferring(replica) ||
        replica_transfer(replica, replica_roomier(replica), now_ms) != OK)
        return;
    logger_write(shard->core, CONFIG_WARN, "transfer_disk_full",
                 "the disk is full: transferring leadership to a node that has stored the log");
    shard->core->more = true;
}

/* Only this node's disk is full: one that has room leads on, and writes are taken there. */
static COLD void hand_over_when_full(struct shard *shard, uint64_t now_ms)
{
    if (now_ms < shard->full_ms) return;
    const uint64_t target = replica_roomier(shard->replica);
    if (target == 0) return;
    shard->full_ms = now_ms + FULL_RETRY_MS;
    logger_write(shard->core, CONFIG_WARN, "transfer_disk_full",
                 "the disk is full: transferring leadership to a node with free space");
    shard_want_transfer(shard, target, now_ms);
}

/* A batch for which this disk has no space would keep the leadership here. It is dropped with the leadership. */
static bool is_log_settled(const struct shard *shard)
{
    const struct batches *batches = &shard->batches;
    return batches->in_flight_count == 0 &&
           (batches_open_empty(batches) ||
            (shard->refused_number == batches->open->number && store_nospace(shard->store)));
}

static COLD void transfer(struct shard *shard, uint64_t now_ms)
{
    if (now_ms >= shard->transfer_until_ms) {
        shard->transfer_wanted = false;
        logger_write(shard->core, CONFIG_WARN, "transfer_late",
                     "leadership transfer timed out: the target node is unreachable or lagging");
        return;
    }
    if (replica_transferring(shard->replica)) return;
    if (!is_log_settled(shard)) return;
    if (replica_read_confirmed(shard->replica) < shard->read_awaited) return;
    const enum err err = replica_transfer(shard->replica, shard->transfer_target, now_ms);
    if (err == OK || err == ERR_AGAIN) return;
    shard->transfer_wanted = false;
    logger_write(shard->core, CONFIG_WARN, "transfer_failed",
                 "leadership cannot be transferred: %s", err_name(err));
}

static NOINLINE void propose_gathered(struct shard *shard, uint64_t now_ms)
{
    propose(shard, false, now_ms);
}

void shard_end(struct shard *shard, uint64_t now_ms)
{
    if (store_is_log_refused(shard->store)) hand_over_refused(shard, now_ms);
    if (!shard->was_ready || shard->lost) return;
    if (now_ms >= shard->expiry.sweep_ms && shard_ready(shard)) expiry_sweep(shard, now_ms);
    if (shard->jobs.roll_forward != NULL && shard_ready(shard)) roll_forward_turn(shard, now_ms);
    if (shard->eviction.is_enabled) eviction_turn(shard);
    if (now_ms >= gc_deadline(shard) && shard_ready(shard)) gc_turn(shard, now_ms);
    if (now_ms >= shard->block_writer.next_ms && shard_ready(shard))
        block_writer_turn(shard, now_ms);
    if (shard->ownership != NULL && shard_ready(shard)) ownership_split_turn(shard);
    if (store_nospace(shard->store) && shard_ready(shard)) hand_over_when_full(shard, now_ms);
    if (shard->version.is_unlogged) cluster_version_turn(shard);
    if (!batches_open_empty(&shard->batches)) propose_gathered(shard, now_ms);
    if (shard->transfer_wanted) transfer(shard, now_ms);
}

static NOINLINE void retire(struct shard *shard)
{
    const uint32_t in_flight_count = shard->batches.node_count;
    if (batches_retire(&shard->batches, store_applied_index(shard->store))) {
        order_retire(shard);
        if (shard->eviction.is_enabled) eviction_refresh(shard);
        if (shard->jobs.roll_forward != NULL) shard->core->more = true;
        if (shard->ownership != NULL) ownership_split_wake(shard);
    }
    shard->retired_effects += in_flight_count - shard->batches.node_count;
}

bool shard_release(struct shard *shard, bool is_held)
{
    const struct replica *replica = shard->replica;
    refresh_ownership(shard);
    if (shard->lost || !shard->was_ready) return false;
    if (!replica_ready(replica) || replica_term(replica) != shard->term) return false;
    if (shard->batches.in_flight_count > 0) retire(shard);
    const uint64_t retired = shard->batches.retired_number;
    const uint64_t confirmed = replica_read_confirmed(replica);
    if (retired == shard->retired_seen && confirmed == shard->confirmed_seen) return false;
    if (is_held) return false;
    shard->retired_seen = retired;
    shard->confirmed_seen = confirmed;
    return true;
}

uint64_t shard_deadline(const struct shard *shard, uint64_t now_ms)
{
    uint64_t deadline = replica_deadline(shard->replica); /* and that of the store */
    /* As in shard_end(): while leadership is being handed over nothing is swept. */
    const uint64_t expiry = shard_ready(shard) ? expiry_deadline(shard, now_ms) : UINT64_MAX;
    if (expiry < deadline) deadline = expiry;
    const struct wall_clock *wall_clock = &shard->expiry.wall_clock;
    if (wall_clock->is_unsettled && wall_clock->due_ms < deadline)
        deadline = wall_clock->due_ms > now_ms ? wall_clock->due_ms : now_ms;
    if (shard->expiry.downtime != NULL && downtime_deadline(now_ms) < deadline)
        deadline = downtime_deadline(now_ms);
    const uint64_t gc = shard_ready(shard) ? gc_deadline(shard) : UINT64_MAX;
    if (gc < deadline) deadline = gc > now_ms ? gc : now_ms;
    if (shard->block_writer.has_work && shard_ready(shard)) {
        const uint64_t blocks = block_writer_deadline(shard);
        if (blocks < deadline) deadline = blocks > now_ms ? blocks : now_ms;
    }
    if (shard->eviction.is_enabled && eviction_is_due(shard)) return now_ms;
    if (shard->rest_ms != 0 && shard->rest_ms < deadline) deadline = shard->rest_ms;
    if (shard->roll_forward.retry_ms != 0 && shard_ready(shard) &&
        shard->roll_forward.retry_ms < deadline)
        deadline = shard->roll_forward.retry_ms;
    return jobs_have_memory_to_free(&shard->jobs) || shard->heavy_ms != 0 ? now_ms : deadline;
}

void shard_check(const struct shard *shard)
{
    store_check(shard->store);
    replica_check(shard->replica);
    batches_check(&shard->batches);
    jobs_check(shard);
    read_snapshots_check(shard);
    lock_manager_check(shard);
    memory_check(shard);
    if (shard->was_ready && !shard->lost) {
        CHECK(shard->batches.in_flight_count == 0 ||
              store_applied_index(shard->store) < store_last_index(shard->store));
    }
}
