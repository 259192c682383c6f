#include "node/transactions/eval_job.h"

#include "node/commands/index_flushes.h"
#include "node/commands/manual.h"
#include "node/commands/subcommand.h"
#include "node/engine/blocking.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/keys_in_flight.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/view.h"
#include "node/metrics/commandstats.h"
#include "node/runtime/context.h"
#include "node/transactions/cmd_txn.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/planner/planner.h"
#include "node/transactions/scripting/eval_script.h"

#define PART_UNITS 4u
#define FLUSH_STEP 64u

struct buf *eval_job_buf(const struct eval *eval, struct buf *local)
{
    struct eval_job *state = eval_job_of(eval);
    if (state == NULL) return local;
    CHECK(state->buf_count < sizeof state->bufs / sizeof state->bufs[0]);
    struct buf **buf = &state->bufs[state->buf_count++];
    if (*buf == NULL) *buf = task_buf(state->write_set.job);
    (*buf)->size = 0;
    return *buf;
}

void eval_job_buf_close(const struct eval *eval, struct buf *buf)
{
    struct eval_job *state = eval_job_of(eval);
    if (state == NULL) {
        buf_close(buf);
    } else {
        CHECK(state->bufs[--state->buf_count] == buf);
    }
}

/* ---- flushes --------------------------------------------------------------------------------- */

/* Deletes the listed @keys, and empties the list. */
static void delete_keys(struct eval *eval, struct buf *keys)
{
    for (struct reader reader = reader_of(buf_slice(keys)); reader.at != reader.end;) {
        const struct slice key = reader_sized(&reader);
        task_work(eval, 2 * PART_UNITS + key.size / WORK_BYTES_PER_UNIT);
        const struct item item = eval_peek(eval, key);
        if (item.exists) eval_delete(eval, key, &item);
        if (eval->overflows) task_abort(eval);
    }
    keys->size = 0;
}

static void flush_by_key(struct eval *eval)
{
    const bool is_all = eval->command->databases == USES_ALL_DBS;
    const uint8_t first = is_all ? 0 : eval->database;
    const uint8_t last = is_all ? SPACE_DATABASES - 1 : eval->database;
    struct buf *keys = task_buf(eval);
    for (eval->database = first; eval->database <= last; eval->database++) {
        if (ownership_slot_count(eval->shard, eval->database) > 0) write_set_lock_database(eval);
    }
    if (eval->write_set->is_stale) task_exit(eval, TASK_WAITS);
    for (eval->database = first; eval->database <= last; eval->database++) {
        uint64_t cursor = 0;
        do {
            task_work(eval, PART_UNITS);
            cursor = keys_in_flight_list(eval, cursor, FLUSH_STEP, keys);
            delete_keys(eval, keys);
        } while (cursor != 0);
    }
    eval->database = first;
    eval_ok(eval);
}

static void run_flush(struct eval *part)
{
    if (part->count > 2 || (part->count == 2 && !manual_lists("async sync", part->args[1]))) {
        eval_syntax_error(part);
    } else if (shard_admits(part)) {
        task_run(part, flush_by_key);
    }
}

static void run_and_note_flush(struct eval *part)
{
    struct flushes_by_key *flushes = &eval_job_of(part)->flushes;
    const bool is_all = part->command->databases == USES_ALL_DBS;
    const uint64_t begin = part->out->size;
    write_set_run(part, run_flush);
    if (part->out->size == begin || part->out->data[begin] == '-') return;
    *(is_all ? &flushes->flushall : &flushes->flushdb) |= 1u << part->selected;
    if (part->wrote)
        flushes->stored |= (uint16_t)(is_all ? part->write_set->walked : 1u << part->database);
}

/* ---- parts ----------------------------------------------------------------------------------- */

/* A pop that blocks would keep its key locked against the push that it waits for. */
static bool needs_shared_batch(const struct eval *part)
{
    if (blocking_is_pop(part->command)) return blocking_is_allowed(part);
    return (part->command->plan == PLAN_FLUSH || part->command->plan == PLAN_SWAPDB ||
            traits_has(part->command, TRAIT_MANAGES_SCRIPTS)) &&
           cmd_kv_txn_may_write(part->command, part->args, part->count);
}

static void run_unsliceable(struct eval *part)
{
    struct head_task *head = &part->session->head.task;
    struct eval *job = part->write_set->job;
    if (!head->is_oversized && !job_is_distributed(job->job)) {
        head->is_unsliced = true;
        task_exit(job, TASK_WAITS);
    }
    if (part->command->plan == PLAN_FLUSH) {
        run_and_note_flush(part);
        return;
    }
    if (job_is_distributed(job->job) && job->session->head.slots.is_global) {
        eval_script_change_in_job(part);
        return;
    }
    if (!head->is_oversized)
        task_fail(job, "ERR a transaction across shards cannot change functions or flush scripts: "
                       "nothing was changed, send that command separately");
    eval_errorf(
        job,
        "TOOBIG a transaction or script with '%s' may make at most %u changes totalling %u bytes, "
        "and run for about 100 ms: nothing was changed",
        part->command->name, COMMAND_EFFECTS_MAX, COMMAND_SIZE_MAX);
    task_abort(job);
}

/* The transaction does not write, so the applied keys of a locked database are all that there is to see. */
static void run_applied_scan(struct eval *part)
{
    write_set_lock_database(part);
    part->shard->work.walk_left = WRITE_SET_WALK_KEYS;
    if (!part->write_set->is_stale) eval_part_run(part);
}

static void run_outer(struct eval *part, void (*function)(struct eval *part))
{
    write_set_enter(part->write_set);
    write_set_call(part, function);
    write_set_leave(part->write_set);
}

/* Such a command reads the store or the leader's state directly. */
static bool bypasses_snapshot(const struct eval *part)
{
    const struct command *command = part->command;
    if (traits_has(command, TRAIT_SHARD_PART) && job_is_search(part->write_set->job->job))
        return false;
    return command->plan != PLAN_SEARCH &&
           (command->query != QUERY_NONE ||
            (command->flags & (CMD_SCANS | CMD_APPLIED | CMD_LEADER)) != 0);
}

bool eval_job_only_searches(const struct eval *part)
{
    const struct eval_job *state = eval_job_of(part);
    return state->write_set.job->command->plan == PLAN_SEARCH || state->only_searches;
}

/* Writers must not wait while the search @part executes. */
static void replace_locks(struct eval *part)
{
    const struct eval *job = part->write_set->job;
    if (job_reads_snapshot(job->job) || job_is_distributed(job->job) ||
        !eval_job_only_searches(part))
        return;
    if (job_snapshot_lock_briefly(job->job, part->database))
        part->is_local = part->write_set->whole.is_local = true;
}

void eval_job_run_local(struct eval *part)
{
    const struct command *command = part->command;
    const struct eval *job = part->write_set->job;
    if (bypasses_snapshot(part) && job_snapshot_require_locks(part->shard))
        job_exit_if_aborted(job->job);
    if (command->plan == PLAN_SEARCH) replace_locks(part);
    if (command->kind != COMMAND_ORDINARY) {
        run_outer(part, eval_part_run);
    } else if ((subcommand_flags(command, part->args, part->count) & SUBCOMMAND_LOADS_SCRIPT) !=
               0) {
        run_outer(part, eval_script_load_at_commit);
    } else if (needs_shared_batch(part)) {
        run_unsliceable(part);
    } else if ((command->flags & CMD_SCANS) == 0 || part->is_scripted ||
               job_reads_snapshot(job->job) ||
               ((job->command->flags & CMD_APPLIED) == 0 && !part->is_applied)) {
        write_set_run(part, eval_part_run);
    } else {
        /* These scans have a sliced form for scripts. */
        part->is_scripted = traits_has(command, TRAIT_SCRIPTABLE);
        part->is_applied = !part->is_scripted;
        write_set_run(part, part->is_scripted ? eval_part_run : run_applied_scan);
    }
}

void eval_job_set_part_time(struct eval_job *state, uint32_t number, uint64_t ns)
{
    if (ns == 0) return;
    while (state->part_times.size <= number * sizeof ns) buf_u64(&state->part_times, 0);
    put_u64(state->part_times.data + number * sizeof ns, ns);
}

bool eval_job_times_part(const struct eval *part)
{
    return traits_has(part->write_set->job->command, TRAIT_BATCH) &&
           commandstats_times_part(part->core, part->session, part->command, part->args,
                                   part->count);
}

void eval_job_run_part(struct eval *part)
{
    struct eval_job *state = eval_job_of(part);
    if (state->planner != NULL) {
        if (planner_run_part(part)) return;
    } else if (part->session->kind != SESSION_PARTICIPANT && part->shard->ownership != NULL &&
               !ownership_admits(part)) {
        job_exit_if_aborted(part->write_set->job->job);
    }
    const struct commandstats_timer timer = commandstats_timer_start(part->core, part->session,
                                                                     eval_job_times_part(part));
    eval_job_run_local(part);
    eval_job_set_part_time(state, state->part_number,
                           commandstats_timer_read(part->core, part->session, timer));
}

/* ---- the job --------------------------------------------------------------------------------- */

static void close_job(void *context)
{
    struct eval_job *state = context;
    struct eval *job = state->write_set.job;
    const bool is_final = job_is_distributed(job->job)
                              ? job_is_complete(job->job)
                              : job->task->end == TASK_DONE || job->task->end == TASK_FAILED;
    if (state->planner != NULL) planner_close(state->planner);
    eval_script_close_job(state, is_final);
    if (is_final) cmd_parts_show(job->core, &state->lines);
    /* The commands of a router's batch are counted from its reply. */
    commandstats_tally_close(job->core, &state->tally,
                             is_final && !traits_has(job->command, TRAIT_BATCH));
    write_set_close(&state->write_set);
    resp_parser_close(&state->parser);
    buf_close(&state->lines.text);
    buf_close(&state->messages);
    buf_close(&state->part_times);
}

struct eval_job *eval_job_open(struct eval *job)
{
    struct eval_job *state = task_alloc(job, sizeof *state);
    *state = (struct eval_job){0};
    resp_parser_init(&state->parser);
    write_set_open(&state->write_set, job);
    job_set_cleanup(job->job, close_job, state);
    return state;
}

/* Returns a bit for the name of each database that the job flushes. */
static uint32_t flushed_databases(const struct eval *job, struct flushes_by_key flushes)
{
    if (job->command->plan == PLAN_FLUSH && job->out->data[0] != RESP_ERROR)
        return job->command->databases == USES_ALL_DBS ? UINT32_MAX : 1u << job->selected;
    return flushes.flushall != 0 ? UINT32_MAX : flushes.flushdb;
}

static void run_job(struct eval *job)
{
    const enum command_kind kind = job->command->kind;
    const bool has_parts = kind != COMMAND_ORDINARY && kind != COMMAND_WATCH;
    struct outbox *outbox = &job->shard->outbox;
    struct eval_job *state = eval_job_open(job);
    if (job_is_distributed(job->job)) state->planner = planner_open(&state->write_set);
    if (kind == COMMAND_SCRIPT) eval_script_open_job(state);
    if (state->planner != NULL && job->session->head.task.restart->is_synchronized) {
        planner_synchronize(state->planner);
    } else if (kind == COMMAND_SCRIPT) {
        job_prepare(job->job);
    }
    if (!write_set_execute(&state->write_set,
                           has_parts ? job->command->function : planner_run_command))
        return;
    eval_script_check_size(state);
    /* Without a write, the participants would release their read locks before the scripts change. */
    if (state->planner != NULL && eval_script_changes_at_commit(state))
        state->write_set.whole.wrote = true;
    if (state->planner != NULL) planner_prepare(state->planner);
    while (!write_set_may_commit(&state->write_set) ||
           (state->messages.size > 0 && outbox_size(outbox) >= output_limit_max(job->core)))
        job_pause(job->job, WAIT_ROLL_FORWARD);
    if (eval_script_is_replaced(state)) task_exit(job, TASK_WAITS);
    const bool has_marked = index_flushes_note_job(job, flushed_databases(job, state->flushes));
    flushes_begin_grace(job, state->flushes);
    const uint32_t ordinal = job->shard->batches.open->effect_count;
    write_set_commit(&state->write_set);
    if (state->planner != NULL) planner_commit(state->planner);
    if (has_marked && !job->wrote) { /* The database was empty. */
        job->wrote = true;
        job->batch = job->shard->batches.open->number;
    }
    flushes_confirm_job(job, state->flushes, ordinal);
    buf_append(&outbox->bytes, state->messages.data, state->messages.size);
    eval_script_store_all(state);
    if (state->dropped_key.size > 0) {
        const struct item item = eval_reserved_find(job, state->dropped_key);
        eval_delete(job, state->dropped_key, &item);
    }
    buf_append(&job->core->commandstats->part_times, state->part_times.data,
               state->part_times.size);
}

bool eval_job_resume(struct eval *eval)
{
    if (!write_set_is_promoted(eval)) return false;
    eval->core->outcome |= OUTCOME_JOB;
    if (traits_has(eval->command, TRAIT_BATCH)) commandstats_slice_begin(eval->core);
    write_set_run_job(eval, run_job);
    return true;
}
