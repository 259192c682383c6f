#include "node/shard/scratch.h"

#include "node/core_inner.h"
#include "node/shard/task_run.h"
#include "node/shard/view.h"

#define TIMERS_MAX 256u /* fired in one attempt */

STATIC_CHECK(SCRATCH_ORDINAL_FIRST > SHARD_BATCH_EFFECTS_SOFT + COMMAND_EFFECTS_MAX + 1024,
             "a command begins in a batch that is not full, and is bounded");

static void change_places(struct scratch *scratch)
{
    struct shard *shard = scratch->job->shard;
    const struct batches batches = shard->batches;
    const struct order order = shard->order;
    shard->batches = scratch->batches;
    shard->order = scratch->order;
    scratch->batches = batches;
    scratch->order = order;
}

/* A list knows the address of its head: so the batches are made and closed where they are used. */
void scratch_open(struct scratch *scratch, struct eval *job)
{
    struct shard *shard = job->shard;
    *scratch = (struct scratch){.job = job};
    /* Numbers that were given to scratches which came to nothing can be given again. */
    if (shard->jobs.scratch_count++ == 0 && batches_open_empty(&shard->batches))
        shard->jobs.scratch_id = 0;
    change_places(scratch);
    batches_init(&shard->batches);
    change_places(scratch);
}

void scratch_close(struct scratch *scratch)
{
    struct shard *shard = scratch->job->shard;
    if (scratch->part != NULL) arena_close(&scratch->part->arena, &shard->jobs.litter);
    change_places(scratch);
    order_close(&shard->order);
    batches_close(&shard->batches);
    change_places(scratch);
    shard->jobs.scratch_count--;
}

/* ---- a part ---------------------------------------------------------------------------------------------- */

static bool counts(const struct scratch *scratch)
{
    return !scratch->is_stale && !job_is_aborted(scratch->job->job);
}

void scratch_set_time(const struct scratch *scratch, struct eval *eval)
{
    eval->now = scratch->job->now;
    eval->gone = scratch->job->gone;
}

/* False: it is undone. */
static bool attempt(struct eval *part, void (*function)(struct eval *part))
{
    struct scratch *scratch = part->scratch;
    struct shard *shard = part->shard;
    struct task *whole = scratch->job->task;
    const uint64_t begin = part->out->size;
    scratch->is_stale = false;
    scratch_set_time(scratch, part);
    shard->work_left = whole->units;
    shard->value_left = shard_value_size_max(shard);
    change_places(scratch);
    const struct eval_mark mark = eval_here(part);
    function(part);
    const bool is_done = counts(scratch) && !part->waits;
    if (!is_done) eval_rollback(part, &mark);
    change_places(scratch);
    whole->units = shard->work_left;
    part->session->head.applied_batch = 0; /* It was a number among its own batches. */
    if (!is_done) part->out->size = begin;
    return is_done;
}

void scratch_run(struct eval *part, void (*function)(struct eval *part))
{
    const struct eval fresh = *part;
    struct scratch *scratch = part->scratch;
    struct eval *job = scratch->job;
    while (!attempt(part, function)) {
        job_exit_if_aborted(job->job);
        do {
            job_pause(job->job, true);
        } while (job->shard->batches.retired_number < scratch->due_batch);
        *part = fresh;
    }
    task_release_values(job);
}

void scratch_pause(struct eval *part)
{
    struct scratch *scratch = part->scratch;
    const uint64_t value_left = part->shard->value_left;
    if (!counts(scratch)) task_exit(part, TASK_WAITS); /* What it has seen may change. */
    scratch->part = part->task;
    change_places(scratch);
    job_pause(scratch->job->job, false);
    change_places(scratch);
    scratch->part = NULL;
    scratch_set_time(scratch, part);
    part->task->units = scratch->job->task->units;
    part->shard->value_left = value_left;
}

/* The job itself, as it looks at what all share. Nothing ends its task there: the part has to be undone first. */
static struct eval looker(const struct eval *part)
{
    struct eval look = *part->scratch->job;
    look.database = part->database;
    look.batch = 0;
    look.job = NULL;
    return look;
}

static void wait_for(struct scratch *scratch, uint64_t batch)
{
    if (batch <= scratch->job->shard->batches.retired_number) return;
    scratch->is_stale = true;
    if (batch > scratch->due_batch) scratch->due_batch = batch;
}

/* The sweeper leaves a hash alone that is held. What has expired at the script's time goes before it sees the rest. */
static void expire_fields(const struct eval *part, struct eval *look, struct slice key)
{
    struct anchor anchor;
    if (view_spread(part->shard, eval_space(part, key), key, &anchor) != KEY_HASH) return;
    if (!moment_passed(part->gone, anchor.dues[0]) && !moment_passed(part->gone, anchor.dues[1]))
        return;
    if (!shard_may_delete_elements(part->shard)) return; /* Its command says so. */
    part->scratch->is_stale = true;
    if (eval_expire_fields(look, key)) wait_for(part->scratch, view_newest_batch(part->shard));
}

static void look_at(const struct eval *part, uint32_t database, struct slice key)
{
    struct scratch *scratch = part->scratch;
    struct job *job = scratch->job->job;
    const bool is_new = !jobs_hold(&part->shard->jobs, NULL, database, key);
    if (!job_hold(job, database, key)) return;
    struct eval look = looker(part);
    const struct item item = eval_peek(&look, key);
    job_observe(job, &item);
    /* The groups of a stream may be in flight without its key. */
    if (item.type == KEY_STREAM && is_new) look.batch = view_newest_batch(part->shard);
    wait_for(scratch, look.batch);
    if (counts(scratch)) expire_fields(part, &look, key);
}

void scratch_look(const struct eval *part, struct slice key)
{
    const uint16_t space = eval_space(part, key);
    if (batches_find(&part->shard->batches, space, key).is_flying) return;
    change_places(part->scratch);
    look_at(part, space_database(space), key);
    change_places(part->scratch);
}

/* Hashes whose last field has expired must be gone before keys are listed or counted. @from: as sweep_timer.due. */
static void expire_all_fields(const struct eval *part, uint64_t from)
{
    struct eval look = looker(part);
    struct sweep_timer timer = {.due = from};
    for (uint32_t i = 0; i < TIMERS_MAX && sweep_timer_next(part->shard, part->database, &timer);
         i++) {
        if (!moment_passed(part->gone, timer.due)) return;
        /* The script's own change of a key names the revision that it saw. */
        if (!batches_find(&part->scratch->batches, eval_space(part, timer.key), timer.key)
                 .is_flying)
            expire_fields(part, &look, timer.key);
    }
}

static void look_at_all(const struct eval *part)
{
    struct scratch *scratch = part->scratch;
    const uint32_t database = part->database;
    struct job *job = scratch->job->job;
    const uint32_t bit = 1u << database;
    if (!job_hold_all(job, database)) {
        scratch->is_stale = true;
        return;
    }
    if ((scratch->walked & bit) == 0) wait_for(scratch, view_newest_batch(scratch->job->shard));
    scratch->walked |= bit;
    if (scratch->is_stale) return;
    job_observe_all(job, database);
    expire_all_fields(part, 0);
    expire_all_fields(part, EXPIRY_WALL);
    if (!scratch->is_stale) scratch->observed |= bit;
}

void scratch_look_all(const struct eval *part)
{
    if ((part->scratch->observed & 1u << part->database) != 0) return;
    change_places(part->scratch);
    look_at_all(part);
    change_places(part->scratch);
}

void scratch_note_expired(const struct eval *part, const struct keydir_info *info)
{
    struct scratch *scratch = part->scratch;
    struct eval look = looker(part);
    change_places(scratch);
    eval_note_expired(&look, info);
    change_places(scratch);
    if (look.batch > scratch->job->batch) scratch->job->batch = look.batch;
}

/* Its entry has this index or a higher one, and whoever leads later begins behind it. */
uint64_t scratch_id(struct eval *part)
{
    struct jobs *jobs = &part->shard->jobs;
    const uint64_t index = store_last_index(part->shard->store) + 1;
    if (revision_index(jobs->scratch_id) != index)
        jobs->scratch_id = revision_of(index, SCRATCH_ORDINAL_FIRST);
    if (jobs->scratch_id == revision_of(index, BATCH_EFFECTS_MAX)) {
        part->overflows = true;
        task_abort(part);
    }
    return jobs->scratch_id++;
}

/* ---- the end --------------------------------------------------------------------------------------------- */

void scratch_commit(struct scratch *scratch)
{
    struct eval *job = scratch->job;
    struct shard *shard = job->shard;
    const struct batch *own = scratch->batches.open;
    if (own->effect_count == 0) return;
    if (!eval_fits_disk(job, own->record.size)) task_abort(job);

    const uint32_t base = shard->batches.open->effect_count;
    for (uint64_t at = RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE, size = 0;
         at < own->record.size; at += size) {
        struct effect effect;
        CHECK(effect_decode_trusted(slice_of(own->record.data + at, own->record.size - at), &effect,
                                    &size) == OK);
        CHECK(effect.kind != EFFECT_FLUSH);
        /* It names a place in the same entry. */
        if (effect.previous_revision != 0 && revision_index(effect.previous_revision) == 0)
            effect.previous_revision += base;
        view_add(shard, &effect);
        if (!space_has_elements(effect.space))
            blocking_signal(shard, space_database(effect.space), effect.key);
    }
    job->core->turn_served += own->effect_count / 2;
    job->batch = shard->batches.open->number;
}
