#include "node/engine/jobs/write_set.h"

#include "node/engine/expired_fields.h"
#include <inttypes.h>

#include "node/engine/cluster_version.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/locks/lock_queue.h"
#include "node/engine/unlogged_time.h"
#include "node/engine/view.h"
#include "node/runtime/logger.h"
#include "storage/base/mem.h"

/* Memory per effect beyond its bytes: its node in the view, its rank (order.h) and the lock of its key. */
#define EFFECT_OVERHEAD_SIZE 256u
#define KEY_UNITS 6u    /* To lock, find and change a key. */
#define TIMERS_MAX 256u /* Timers fired in one attempt. */
#define BATCH_READ_SLICES 2u

STATIC_CHECK(WRITE_SET_ORDINAL_FIRST > SHARD_BATCH_EFFECTS_SOFT + COMMAND_EFFECTS_MAX + 1024,
             "a command begins in a batch that is not full, and is bounded");

static void swap_batches(struct write_set *write_set)
{
    struct shard *shard = write_set->job->shard;
    const struct batches batches = shard->batches;
    const struct order order = shard->order;
    shard->batches = write_set->batches;
    shard->order = write_set->order;
    write_set->batches = batches;
    write_set->order = order;
}

/* The part of jobs.write_set_count that includes @job, or NULL. */
static uint32_t *count_of(const struct job *job)
{
    struct shard *shard = job->eval.shard;
    if (job_is_distributed(job)) return &shard->distributed.write_set_count;
    if (job->is_search) return &shard->jobs.search_write_set_count;
    return job->reads_snapshot ? &shard->jobs.snapshot_write_set_count : NULL;
}

/* List nodes point to their head, so the batches are initialized and closed while swapped into the shard. */
void write_set_open(struct write_set *write_set, struct eval *job)
{
    struct shard *shard = job->shard;
    CHECK(job->job->write_set == NULL);

    *write_set = (struct write_set){.job = job};
    job->job->write_set = write_set;
    /* Numbers given to write sets that never committed can be reused. */
    if (shard->jobs.write_set_count++ == 0 && batches_open_empty(&shard->batches))
        shard->jobs.write_set_id = 0;
    uint32_t *count = count_of(job->job);
    if (count != NULL) ++*count;
    if (shard->jobs.untouched == NULL)
        shard->jobs.untouched = mem_zero(BATCH_TOUCHED_COUNT * sizeof(uint64_t));
    write_set->arena = (struct arena){.room = (uint8_t *)write_set->room,
                                      .room_size = sizeof write_set->room};
    swap_batches(write_set);
    batches_init_private(&shard->batches, &write_set->arena, shard->jobs.untouched);
    swap_batches(write_set);
}

void write_set_drop_part(struct job *job)
{
    struct write_set *write_set = job->write_set;
    if (write_set == NULL || write_set->part == NULL) return;
    arena_close(&write_set->part->arena, &job->eval.shard->jobs.to_free);
    write_set->part = NULL;
}

void write_set_close(struct write_set *write_set)
{
    struct shard *shard = write_set->job->shard;
    CHECK(write_set->batches.arena == &write_set->arena); /* It is not entered. */
    CHECK(write_set->job->job->write_set == write_set);
    CHECK(shard->jobs.write_set_count > 0);
    CHECK(shard->jobs.write_set_size >= write_set->memory_size);

    write_set_drop_part(write_set->job->job);
    swap_batches(write_set);
    order_discard(shard);
    batches_close(&shard->batches);
    swap_batches(write_set);
    arena_close(&write_set->arena, &shard->jobs.to_free);
    buf_close(&write_set->notices);

    if (write_set->holds_promise)
        memory_release(shard, prewrite_name(&write_set->prewrite), UINT64_MAX);
    shard->jobs.write_set_size -= write_set->memory_size;
    shard->jobs.write_set_count--;
    uint32_t *count = count_of(write_set->job->job);
    if (count != NULL) --*count;
    write_set->job->job->write_set = NULL;
}

/* ---- a part ---------------------------------------------------------------------------------------------- */

static bool is_valid(const struct write_set *write_set)
{
    return !write_set->is_stale && !job_is_aborted(write_set->job->job);
}

void write_set_set_time(const struct write_set *write_set, struct eval *eval)
{
    eval->now = write_set->job->now;
    eval->gone = write_set->job->gone;
}

void write_set_enter(struct write_set *write_set)
{
    struct shard *shard = write_set->job->shard;
    shard->work.work_left = write_set->job->task->units;
    shard->work.value_left = shard_value_size_max(shard);
    write_set->is_stale = false;
    swap_batches(write_set);
}

void write_set_leave(struct write_set *write_set)
{
    struct shard *shard = write_set->job->shard;
    const uint64_t max = shard_value_size_max(shard);
    const uint64_t read_size = shard->work.value_left < max ? max - shard->work.value_left : 0;
    swap_batches(write_set);
    work_charge_units(&shard->work,
                      read_size / WORK_VALUE_BYTES_PER_COMMAND * WORK_UNITS_PER_COMMAND);
    write_set->job->task->units = shard->work.work_left;
}

/* False if the part was rolled back. */
static bool attempt(struct eval *part, void (*function)(struct eval *part))
{
    struct write_set *write_set = part->write_set;
    struct shard *shard = part->shard;
    const uint64_t begin = part->out->size;
    write_set->job->job->part_units = 0;
    write_set_set_time(write_set, part);
    write_set_enter(write_set);
    const struct eval_mark mark = eval_here(part);
    const struct growth growth = write_set->growth;
    if (write_set->missing != NULL) write_set->missing->size = 0;
    function(part);
    const bool is_done = part->overflows || (is_valid(write_set) && !part->waits);
    if (!is_done || (write_set->missing != NULL && write_set->missing->size > 0))
        eval_rollback(part, &mark);
    if (is_done && part->notice_size != 0) notices_finish(part);
    if (!part->wrote) write_set->growth = growth;
    if (is_done) batches_prune(&shard->batches, &mark.batches);
    write_set_leave(write_set);
    part->session->head.applied_batch = 0; /* That number referred to the write set's batches. */
    if (!is_done) part->out->size = begin;
    return is_done;
}

/* An idle cluster has no next entry unless something is written, and the GC removes this mark again. */
static void await_next_entry(struct write_set *write_set)
{
    struct shard *shard = write_set->job->shard;
    if (batches_open_empty(&shard->batches)) (void)gc_new_garbage(shard, write_set->job->database);
    write_set->due_batch = shard->batches.open->number;
    write_set->needs_ids = false;
}

/* Pauses until what made a read stale may have passed. It also waits for the disk reads of the last attempt, which
 * would otherwise pile up. */
static void await_retry(struct write_set *write_set)
{
    struct eval *job = write_set->job;
    job_exit_if_aborted(job->job);
    if (write_set->needs_ids) await_next_entry(write_set);
    do {
        job_pause(job->job, fetch_waits(job->session->head.fetch) ? WAIT_DISK_READ : WAIT_APPLY);
    } while (job->shard->batches.retired_number < write_set->due_batch ||
             fetch_waits(job->session->head.fetch));
}

void write_set_run(struct eval *part, void (*function)(struct eval *part))
{
    const struct eval fresh = *part;
    while (!attempt(part, function)) {
        await_retry(part->write_set);
        *part = fresh;
    }
    task_release_values(part->write_set->job);
}

void write_set_call(struct eval *eval, void (*function)(struct eval *eval))
{
    struct write_set *write_set = eval->write_set;
    const uint64_t begin = eval->out->size;
    eval->is_outer = eval->is_sliced = true;
    const struct eval fresh = *eval;
    for (;;) {
        write_set_set_time(write_set, eval);
        function(eval);
        if (!eval->waits && eval->notice_size != 0) notices_finish(eval);
        if (!eval->waits) return;
        CHECK(!eval->wrote); /* It reads its own values before its first part. */
        eval->session->head.applied_batch = 0;
        eval->out->size = begin;
        write_set_leave(write_set);
        await_retry(write_set);
        write_set_enter(write_set);
        *eval = fresh;
    }
}

void write_set_await_values(struct eval *eval)
{
    struct write_set *write_set = eval->write_set;
    CHECK(eval->is_sliced);
    eval->waits = false;
    write_set_leave(write_set);
    await_retry(write_set);
    write_set_enter(write_set);
    write_set_set_time(write_set, eval);
}

void write_set_work(struct eval *eval, uint64_t units)
{
    struct write_set *write_set = eval->write_set;
    struct work_budget *budget = &eval->shard->work;
    work_charge_units(budget, units);
    if (!work_is_exceeded(budget)) return;
    write_set_leave(write_set);
    job_exit_if_aborted(write_set->job->job);
    job_pause(write_set->job->job, WAIT_RUNNING);
    write_set_enter(write_set);
    write_set_set_time(write_set, eval);
}

/* A router's batch would hold all its locks during a long read. Sent alone, that read runs on a snapshot. */
static void limit_batched_read(struct eval *part)
{
    struct job *job = part->write_set->job->job;
    if (!job_is_distributed(job) || !traits_has(job->eval.command, TRAIT_BATCH) ||
        (part->command->flags & CMD_WRITE) != 0)
        return;
    job->part_units += (uint64_t)job->task.units;
    if (job->part_units <= BATCH_READ_SLICES * (uint64_t)part->shard->config->slice_units) return;
    part->session->head.task.restart->long_wait_count++;
    job_abort(job);
    task_exit(part, TASK_WAITS);
}

void write_set_pause(struct eval *part, enum wait_reason reason)
{
    struct write_set *write_set = part->write_set;
    /* The data that the part read may change. */
    if (!is_valid(write_set)) task_exit(part, TASK_WAITS);
    write_set->part = part->task;
    swap_batches(write_set);
    job_pause(write_set->job->job, reason);
    swap_batches(write_set);
    write_set->part = NULL;
    part->shard->work.value_left = shard_value_size_max(part->shard);
    write_set_set_time(write_set, part);
    part->task->units = write_set->job->task->units;
    if (reason == WAIT_RUNNING) limit_batched_read(part);
}

/* Returns a copy of the job's eval for reading shared state. Its job is NULL so that no read ends the task: the part
 * must be rolled back first. */
static struct eval shared_eval(const struct eval *part)
{
    struct eval look = *part->write_set->job;
    look.database = part->database;
    look.batch = 0;
    look.job = NULL;
    return look;
}

static void wait_for(struct write_set *write_set, uint64_t batch)
{
    if (batch <= write_set->job->shard->batches.retired_number) return;
    write_set->is_stale = true;
    if (batch > write_set->due_batch) write_set->due_batch = batch;
}

/* False if the part must wait, or the job is aborted. */
static bool acquire(struct write_set *write_set, uint32_t database, struct slice key,
                    enum lock_mode mode)
{
    struct job *job = write_set->job->job;
    if (job_is_distributed(job) && !job->reads_snapshot &&
        !lock_queue_request(job, database, key, mode)) {
        write_set->is_stale = true;
        return false;
    }
    return job_lock_key_as(job, database, key, mode);
}

/* The garbage collector skips a locked hash. Fields expired at the script's time are deleted before the script sees
 * the rest. */
static void expire_fields(const struct eval *part, struct eval *look, struct slice key)
{
    struct metadata metadata;
    if (view_subkeys(part->shard, eval_space(part, key), key, &metadata) != KEY_HASH) return;
    if (!moment_passed(part->gone, metadata.dues[0]) &&
        !moment_passed(part->gone, metadata.dues[1]))
        return;
    if (!shard_may_delete_elements(part->shard)) {
        /* A read skips the fields, and a write reports the error. */
        const struct order_range dues = order_range(part->shard, space_of_elements(part->database),
                                                    &metadata.id, ELEMENT_DUE, false);
        const struct expired_fields fields = expired_fields_find(part->shard, &dues, &metadata.id,
                                                                 part->gone);
        /* No field can be deleted before a delta is merged. The time floor then serves instead. */
        if (!element_id_is_none(&metadata.delta) ||
            !expired_fields_need_entry(part->shard, &fields)) {
            expired_fields_observe(look, key, &fields);
            return;
        }
    }
    part->write_set->is_stale = true;
    /* Two readers would otherwise wait for each other. */
    const bool has_database = (job_locked_databases(part->write_set->job->job) >> part->database &
                               1) != 0;
    if (!has_database && !acquire(part->write_set, part->database, key, LOCK_EXCLUSIVE)) return;
    if (eval_expire_fields(look, key)) wait_for(part->write_set, view_newest_batch(part->shard));
}

static void lock_key(const struct eval *part, uint32_t database, struct slice key)
{
    struct write_set *write_set = part->write_set;
    struct job *job = write_set->job->job;
    const bool is_new = !job_holds(job, database, key);
    const bool may_write = (part->command->flags & CMD_WRITE) != 0;
    if (!acquire(write_set, database, key,
                 may_write ? job_default_mode(job) : lock_queue_read_mode(job, key)))
        return;
    if (job->reads_snapshot) return;
    struct eval look = shared_eval(part);
    const struct command *whole = look.command;
    if ((part->command->flags & CMD_NO_TOUCH) != 0) look.command = part->command;
    const struct item item = eval_peek(&look, key);
    look.command = whole;
    job_observe(job, &item);
    /* The groups of a stream may be in flight without its key. */
    if (item.type == KEY_STREAM && is_new) look.batch = view_newest_batch(part->shard);
    wait_for(write_set, look.batch);
    if (is_valid(write_set)) expire_fields(part, &look, key);
}

void write_set_lock_key(struct eval *part, struct slice key)
{
    struct write_set *write_set = part->write_set;
    const uint16_t space = eval_space(part, key);
    if (part->is_sliced) write_set_work(part, KEY_UNITS + key.size / WORK_BYTES_PER_UNIT);
    if (batches_find(&part->shard->batches, space, key).is_in_flight) return;
    for (;;) {
        swap_batches(write_set);
        lock_key(part, space_database(space), key);
        swap_batches(write_set);
        if (!part->is_sliced || is_valid(write_set)) return;
        write_set_leave(write_set);
        await_retry(write_set);
        write_set_enter(write_set);
        write_set_set_time(write_set, part);
    }
}

/* Hashes whose last field has expired must be gone before keys are listed or counted. @from: as gc_timer.due. */
static void expire_all_fields(const struct eval *part, uint64_t from)
{
    struct eval look = shared_eval(part);
    struct gc_timer timer = {.due = from};
    for (uint32_t i = 0; i < TIMERS_MAX && gc_timer_next(part->shard, part->database, &timer);
         i++) {
        if (!moment_passed(part->gone, timer.due)) return;
        /* The script's own change of a key names the revision that it saw. */
        if (!batches_find(&part->write_set->batches, eval_space(part, timer.key), timer.key)
                 .is_in_flight)
            expire_fields(part, &look, timer.key);
    }
}

static void lock_database(const struct eval *part)
{
    struct write_set *write_set = part->write_set;
    const uint32_t database = part->database;
    struct job *job = write_set->job->job;
    const uint32_t bit = 1u << database;
    if (!job_lock_database(job, database)) {
        write_set->is_stale = true;
        return;
    }
    if ((write_set->walked & bit) == 0)
        wait_for(write_set, view_newest_batch(write_set->job->shard));
    write_set->walked |= bit;
    if (write_set->is_stale) return;
    job_observe_all(job, database);
    expire_all_fields(part, 0);
    expire_all_fields(part, EXPIRY_WALL);
    if (!write_set->is_stale) write_set->observed |= bit;
}

void write_set_lock_database(const struct eval *part)
{
    unlogged_time_note_count(part->shard);
    if ((part->write_set->observed & 1u << part->database) != 0) return;
    swap_batches(part->write_set);
    lock_database(part);
    swap_batches(part->write_set);
}

void write_set_note_expired(const struct eval *part, const struct keydir_info *info)
{
    struct write_set *write_set = part->write_set;
    struct eval look = shared_eval(part);
    if (!is_valid(write_set)) return; /* It has no lock on the database, and runs again. */
    swap_batches(write_set);
    eval_note_expired(&look, info);
    swap_batches(write_set);
    if (look.batch > write_set->job->batch) write_set->job->batch = look.batch;
}

static uint64_t memory_limit(const struct config *config)
{
    return config->transaction_memory_size != 0 ? config->transaction_memory_size
                                                : config->memory_size / 2;
}

static bool is_within_limit(const struct shard *shard, uint64_t size)
{
    return shard->jobs.write_set_size + shard->jobs.queued_size + size <=
           memory_limit(shard->config);
}

bool write_set_has_memory(const struct shard *shard, uint64_t size)
{
    return is_within_limit(shard, size) && memory_is_available(shard, size);
}

static COLD void log_out_of_memory(const struct write_set *write_set, uint64_t effect_count)
{
    const struct eval *job = write_set->job;
    logger_write(job->core, CONFIG_WARN, "transaction_memory",
                 "%s was aborted after %" PRIu64 " changes: they take %" PRIu64
                 " MiB, and transaction-memory-limit allows %" PRIu64 " MiB for all transactions",
                 job->command->kind == COMMAND_TRANSACTION ? "exec" : job->command->name,
                 effect_count, write_set->memory_size / MIB,
                 memory_limit(job->shard->config) / MIB);
}

bool write_set_grow(struct write_set *write_set, uint64_t effect_count, uint64_t size)
{
    struct shard *shard = write_set->job->shard;
    const struct config *config = shard->config;
    const uint64_t memory_size = size + effect_count * EFFECT_OVERHEAD_SIZE;
    if (memory_size > write_set->memory_size)
        work_charge_units(&shard->work, (memory_size - write_set->memory_size) / KIB);
    shard->jobs.write_set_size += memory_size - write_set->memory_size;
    write_set->memory_size = memory_size;
    if (!is_within_limit(shard, 0) || effect_count >= INT32_MAX) {
        if (write_set->error == NULL) log_out_of_memory(write_set, effect_count);
        write_set->error = "OOM the changes need more memory than transaction-memory-limit allows: "
                           "nothing was changed";
    } else if (memory_size > MEMORY_SMALL_SIZE && !memory_is_available(shard, size)) {
        write_set->error = MEMORY_OOM_TEXT; /* The buffer of the effects could not double. */
    } else if ((effect_count > config->entry_effects_max || size > COMMAND_SIZE_MAX) &&
               !write_set->may_be_large) {
        write_set->may_be_large = cluster_version_use(shard, WIRE_LEVEL_LARGE);
        if (write_set->may_be_large) return true;
        write_set->error =
            "TOOBIG more than 32768 changes or 15 MiB at once require that all members run version "
            "0.3 or newer, so nothing was changed: " CLUSTER_VERSION_ADVICE;
    }
    return write_set->error == NULL;
}

/* The write set's entry has this index or a higher one, and any later leader starts after it. */
uint64_t write_set_id(struct eval *part)
{
    struct jobs *jobs = &part->shard->jobs;
    const uint64_t index = store_last_index(part->shard->store) + 1;
    if (revision_index(jobs->write_set_id) != index)
        jobs->write_set_id = revision_of(index, WRITE_SET_ORDINAL_FIRST);
    if (jobs->write_set_id == revision_of(index, BATCH_EFFECTS_MAX)) {
        part->write_set->needs_ids = part->write_set->is_stale = true;
        task_exit(part, TASK_WAITS);
    }
    return jobs->write_set_id++;
}
