#include "node/engine/jobs/task.h"

#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/task_timer.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"

#define MEMORY_MAX (1024u * MIB)
#define STACK_ARENA_SIZE 3072u   /* Stack arena; most tasks allocate nothing else. */
#define UNPAUSED_UNITS_MAX 24576 /* Work allowed beyond the slice once a task has written. */
#define EFFECT_UNITS 4
#define COPY_STEP_SIZE (256u * KIB)
#define FETCHES_MAX 4u /* Each fetch restarts the task; a job resumes instead. */

/* ---- completion ------------------------------------------------------------------------------ */

[[noreturn]] void task_exit(struct eval *eval, enum task_end end)
{
    if (eval->job != NULL) write_set_drop_part(eval->job);
    eval->task->end = end;
    longjmp(*eval->task->exit, 1);
}

[[noreturn]] void task_require_write_set(struct eval *eval)
{
    eval->session->head.task.needs_write_set = true;
    task_exit(eval, TASK_LARGE);
}

[[noreturn]] NOINLINE void task_abort(struct eval *eval)
{
    task_exit(eval, eval->waits || eval->overflows ? TASK_WAITS : TASK_FAILED);
}

[[noreturn]] COLD void task_fail(struct eval *eval, const char *text)
{
    eval->waits = false;
    eval_error(eval, text);
    task_exit(eval, TASK_FAILED);
}

[[noreturn]] COLD void task_fail_broken(struct eval *eval, const char *text)
{
    eval->waits = false;
    eval_error_broken(eval, text);
    task_exit(eval, TASK_FAILED);
}

static void check_reply(struct eval *eval)
{
    const struct config *config = eval->shard->config;
    const uint64_t size = eval->out->size - eval->task->reply_begin;
    /* A reply to a script goes into the script's memory and not to the client. */
    if (eval->is_scripted && size <= config->script_memory_size) return;
    if (size > shard_reply_limit(eval->shard) && size > config->max_value_size + 2 * KEY_SIZE_MAX) {
        if (eval->is_scripted)
            task_fail(eval, "TOOBIG the reply would exceed script-memory-limit: request a range");
        task_fail(eval, "TOOBIG the reply would be longer than output-limit: request a range, or "
                        "use HSCAN, SSCAN or ZSCAN");
    }
    if (size > shard_forward_reply_size_max(eval->shard, eval->session)) {
        task_fail(eval, "TOOBIG the reply exceeds the forwarding limit: request less at once");
    }
}

/* Rolls back the task. An error reply still depends on the batches that the task read, and waits for them. */
static void roll_back(struct eval *eval)
{
    const struct task *task = eval->task;
    struct buf *out = eval->out;
    const uint64_t seen = eval->batch;
    const uint64_t error_size = task->end == TASK_FAILED ? out->size - eval->shard->error_offset
                                                         : 0;
    if (eval->wrote) {
        eval_rollback(eval, &task->mark);
        eval->batch = seen < view_newest_batch(eval->shard) ? seen : view_newest_batch(eval->shard);
    }
    if (error_size > 0)
        memmove(out->data + task->reply_begin, out->data + out->size - error_size, error_size);
    out->size = task->reply_begin + error_size;
}

void task_keep_expiries(struct eval *eval)
{
    CHECK(!eval->wrote);
    eval->task->mark = eval_here(eval);
}

static NOINLINE void check_growth(struct eval *eval)
{
    if (growth_must_wait(eval)) {
        growth_defer(eval);
        task_abort(eval);
    }
    const char *rejection = growth_settle(eval->shard);
    if (rejection != NULL) task_fail(eval, rejection);
}

static void execute(struct eval *eval)
{
    struct task *task = eval->task;
    task->function(eval);
    if (eval->waits || eval->overflows) task_abort(eval);
    if (task->is_committed) return;
    if (eval->out->size > task->reply_begin && eval->out->data[task->reply_begin] == '-') {
        eval->shard->error_offset = task->reply_begin;
        task_abort(eval);
    }
    check_reply(eval);
    if (task->finish != NULL) task->finish(eval);
    if (eval->shard->measures_growth && eval->whole == NULL) check_growth(eval);
}

enum task_end task_attempt(struct eval *eval)
{
    jmp_buf exit;
    struct task *task = eval->task;
    task->exit = &exit;
    if (setjmp(exit) == 0) {
        execute(eval);
    } else {
        roll_back(eval);
        if (eval->whole == NULL) eval->shard->growth = (struct growth){0};
    }
    task->exit = NULL;
    return task->end;
}

/* An inline transaction may take many slices, so that it can write atomically. One that searches gets only one. */
static int64_t inline_units(const struct eval *eval)
{
    const int64_t slice = eval->shard->config->slice_units;
    const int64_t left = eval->shard->work.work_left;
    if (eval->whole == NULL) return slice;
    return eval->command->plan == PLAN_SEARCH && left > slice ? slice : left;
}

static enum task_end run_inline(struct eval *eval, void (*function)(struct eval *eval))
{
    struct shard *shard = eval->shard;
    uint64_t room[STACK_ARENA_SIZE / sizeof(uint64_t)];
    const int64_t units = inline_units(eval);
    struct task task = {.function = function,
                        .arena = {.room = (uint8_t *)room, .room_size = sizeof room},
                        .mark = eval_here(eval),
                        .units = units,
                        .reply_begin = eval->out->size};
    eval->task = &task;
    const enum task_end end = task_attempt(eval);
    eval->task = NULL;
    arena_close(&task.arena, &shard->jobs.to_free);
    if (eval->whole != NULL) shard->work.work_left = task.units;
    if (eval->write_set != NULL) return end;
    /* The last charge may be for work that the task never did. */
    work_charge(&eval->shard->work, (uint64_t)((end == TASK_LONG ? units : units - task.units) /
                                               WORK_UNITS_PER_COMMAND));
    return end;
}

NOINLINE void task_run(struct eval *eval, void (*function)(struct eval *eval))
{
    struct head_task *head = &eval->session->head.task;
    if (eval->shard->gc.stalls_writes &&
        (eval->command->flags & (CMD_WRITE | CMD_FREES)) == CMD_WRITE) {
        eval_defer(eval, WAIT_WRITE_STALL);
        return;
    }
    if (head->is_long && (!eval->is_local || traits_is_search(eval->command)) &&
        eval->whole == NULL) {
        if (eval->is_local && head->job == NULL && !job_snapshot_is_wanted(eval)) {
            write_set_promote(eval);
        } else if (head->needs_write_set) {
            write_set_run_task(eval);
        } else {
            job_run(eval, function);
        }
        return;
    }
    const enum task_end end = run_inline(eval, function);
    if (end != TASK_LONG && end != TASK_LARGE) return;
    head->is_long = true;
    head->is_large = end == TASK_LARGE;
    eval_defer(eval, WAIT_RUNNING);
    eval->core->more = true;
}

/* ---- work ------------------------------------------------------------------------------------------------ */

static NOINLINE void check_large_memory(struct eval *eval, uint64_t used, uint64_t more)
{
    if (more > MEMORY_MAX || used + more > MEMORY_MAX)
        task_fail(eval, "TOOBIG the command would need more than 1 GiB of memory: split it into "
                        "smaller commands");
    if (!memory_is_available(eval->shard, more)) task_fail(eval, MEMORY_OOM_TEXT);
}

static void check_memory(struct eval *eval, uint64_t used, uint64_t more)
{
    if (more > MEMORY_SMALL_SIZE || used + more > MEMORY_SMALL_SIZE)
        check_large_memory(eval, used, more);
}

/* Call before each pause: a task that keeps waiting for the disk never uses up a slice. */
static void check_limits(struct eval *eval)
{
    const struct task *task = eval->task;
    task_timer_check(eval);
    check_reply(eval);
    check_memory(eval, arena_size(&task->arena), 0);
    if (eval->out->size - task->reply_begin > MEMORY_SMALL_SIZE &&
        !memory_is_available(eval->shard, 0))
        task_fail(eval, MEMORY_OOM_TEXT);
}

static NOINLINE void end_slice(struct eval *eval)
{
    const struct task *task = eval->task;
    check_limits(eval);
    if (eval->write_set != NULL) {
        write_set_pause(eval, WAIT_RUNNING);
        return;
    }
    if (eval->whole != NULL) {
        eval->overflows = true;
        task_abort(eval);
    }
    if (eval->wrote) {
        /* No command may see a partial result. */
        if (task->units < -UNPAUSED_UNITS_MAX && !task->uses_delta) task_exit(eval, TASK_LARGE);
        return;
    }
    if (eval->job == NULL) task_exit(eval, TASK_LONG);
    job_pause(eval->job, WAIT_RUNNING);
}

void task_work(struct eval *eval, uint64_t units)
{
    eval->task->units -= (int64_t)(units < INT32_MAX ? units : INT32_MAX);
    if (eval->task->units < 0) end_slice(eval);
}

void task_expect(struct eval *eval, uint64_t units)
{
    if (eval->job == NULL && eval->whole == NULL && eval->write_set == NULL && !eval->wrote &&
        (int64_t)units > eval->task->units)
        task_exit(eval, TASK_LONG);
}

NOINLINE void task_await(struct eval *eval)
{
    struct head *head = &eval->session->head;
    if (eval->waits && eval->write_set != NULL && fetch_waits(head->fetch)) {
        /* Restarting for every uncached value would make a script's long read quadratic. */
        eval->waits = false;
        check_limits(eval);
        write_set_pause(eval, WAIT_DISK_READ);
        return;
    }
    if (!eval->waits || eval->whole != NULL) task_abort(eval);
    if (eval->job == NULL) {
        task_exit(eval, fetch_waits(head->fetch) && ++head->task.fetches > FETCHES_MAX
                            ? TASK_LONG
                            : TASK_WAITS);
    }
    if (eval->wrote) task_exit(eval, eval->task->uses_delta ? TASK_WAITS : TASK_LARGE);
    eval->waits = false;
    check_limits(eval);
    job_pause(eval->job, WAIT_DISK_READ);
}

static NOINLINE void end_fetch(struct eval *eval)
{
    fetch_end(eval->session->head.fetch);
    eval->session->head.fetch = NULL;
}

void task_release_values(struct eval *eval)
{
    /* Any other task may have to restart. */
    if (eval->job != NULL || eval->write_set != NULL) end_fetch(eval);
}

uint32_t task_effects_max(const struct eval *eval)
{
    return eval->shard->config->task_effects_max;
}

void task_add(struct eval *eval, struct effect effect, bool is_shadow)
{
    struct task *task = eval->task;
    const struct batch *open = eval->shard->batches.open;
    const uint64_t size = effect.key.size + effect.value.size;
    task->units -= EFFECT_UNITS + (int64_t)(size / 256);
    eval->shard->gc.made_count += effect.previous_revision == 0;
    if (size > KEY_SIZE_MAX && !eval_fits_disk(eval, size)) task_abort(eval);
    if (is_shadow && !eval->wrote) {
        if (eval->shard->measures_growth) {
            growth_add(eval, &effect);
            eval->shard->growth.is_staged = (eval->command->flags & CMD_DELIVERS) == 0;
            check_growth(eval);
        }
        view_add(eval->shard, &effect);
        eval->batch = open->number;
        return;
    }
    if (eval->whole == NULL &&
        (open->effect_count - task->mark.batches.effect_count >=
             task_effects_max(eval) + task->mask_count ||
         open->record.size - task->mark.batches.size + size > COMMAND_SIZE_MAX)) {
        CHECK(!task->uses_delta); /* Long work precedes the first visible effect. */
        task_exit(eval, TASK_LARGE);
    }
    eval_add(eval, effect, false);
    if (eval->overflows) task_abort(eval);
}

/* ---- memory ---------------------------------------------------------------------------------------------- */

void *task_alloc(struct eval *eval, uint64_t size)
{
    check_memory(eval, eval->task->arena.size, size);
    return arena_alloc(&eval->task->arena, size);
}

/* Never pauses, because @bytes may be borrowed from the store. */
struct slice task_copy(struct eval *eval, struct slice bytes)
{
    check_memory(eval, eval->task->arena.size, bytes.size);
    eval->task->units -= (int64_t)(bytes.size / KIB);
    return arena_copy(&eval->task->arena, bytes);
}

struct buf *task_buf(struct eval *eval)
{
    return arena_buf(&eval->task->arena);
}

bool task_string(struct eval *eval, struct slice key, struct slice *value)
{
    if (!eval_key_fits(eval, key)) task_abort(eval);
    task_work(eval, 2);
    for (;; task_await(eval)) {
        struct item item = eval_find(eval, key);
        if (!item.exists) return false;
        if (eval_value(eval, &item, value)) break;
    }
    *value = task_copy(eval, *value);
    task_release_values(eval);
    return true;
}

void task_append(struct eval *eval, struct buf *out, struct slice bytes)
{
    for (uint64_t at = 0; at < bytes.size; at += COPY_STEP_SIZE) {
        const uint64_t size = bytes.size - at < COPY_STEP_SIZE ? bytes.size - at : COPY_STEP_SIZE;
        task_work(eval, size / 512);
        if (at == 0) (void)buf_reserve(out, bytes.size);
        buf_append(out, bytes.data + at, size);
    }
}

/* Items are a few words long, for which a call of memcpy() costs more than the copy. */
static void copy_item(uint8_t *to, const uint8_t *from, uint64_t size)
{
    if (size < 16 || size > 32) {
        memcpy(to, from, size);
        return;
    }
    memcpy(to, from, 16);
    memcpy(to + size - 16, from + size - 16, 16);
}

/* Bottom-up merge sort between two arrays. The number of passes is even, so the result ends up in @items. */
NOINLINE void task_sort(struct eval *eval, void *items, uint64_t count, uint64_t size,
                        int (*compare)(const void *a, const void *b, void *context), void *context)
{
    if (count < 2) return;
    uint8_t *from = items;
    uint8_t *to = task_alloc(eval, count * size);
    for (uint64_t width = 1; width < count || from != items; width *= 2) {
        for (uint64_t begin = 0; begin < count; begin += 2 * width) {
            const uint64_t middle = begin + width < count ? begin + width : count;
            const uint64_t end = middle + width < count ? middle + width : count;
            /* Runs that are already in order need no further comparison. */
            const bool is_ordered = width > 2 && middle < end &&
                                    compare(from + (middle - 1) * size, from + middle * size,
                                            context) <= 0;
            for (uint64_t at = begin, left = begin, right = middle; at < end; at++) {
                if (at % 64 == 63) task_work(eval, 16);
                const bool is_left = right == end ||
                                     (left < middle &&
                                      (is_ordered || compare(from + left * size,
                                                             from + right * size, context) <= 0));
                copy_item(to + at * size, from + (is_left ? left++ : right++) * size, size);
            }
        }
        uint8_t *merged = to;
        to = from;
        from = merged;
    }
}
