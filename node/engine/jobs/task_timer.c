#include "node/engine/jobs/task_timer.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

uint64_t task_timer_age_ms(const struct session *session, uint64_t now_ms)
{
    const struct head_restart *restart = session->head.task.restart;
    uint64_t begun_ms = session->head.begun_ms;
    if (begun_ms == 0) return 0;
    if (restart != NULL) {
        begun_ms += restart->excluded_ms;
        if (restart->paused_ms != 0) now_ms = restart->paused_ms;
    }
    return now_ms > begun_ms ? now_ms - begun_ms : 0;
}

void task_timer_set_age(struct session *session, uint64_t now_ms, uint64_t age_ms)
{
    session->head.begun_ms = now_ms > age_ms ? now_ms - age_ms : 1;
}

/* A client may send any number of searches in one transaction, each with its own timeout. */
static uint64_t age_of(const struct eval *eval)
{
    const struct job *job = eval->write_set != NULL ? eval->write_set->job->job : eval->job;
    const bool has_parts = job != NULL && job->eval.command->kind != COMMAND_ORDINARY;
    return task_timer_age_ms(eval->session, has_parts ? job->created_ms : eval->core->now_ms);
}

/* The timeout of a part ends only that part. After an inline attempt, it ends the transaction's wait for a job. */
static void set_deadline(struct eval *eval, uint64_t deadline_ms)
{
    eval->task->deadline_ms = deadline_ms;
    struct head *head = &eval->session->head;
    if (eval->whole == NULL || (eval->write_set == NULL && head->task.has_search))
        head->deadline_ms = deadline_ms;
}

void task_timer_begin_job(const struct eval *eval)
{
    if (eval->session->head.task.has_search) eval->session->head.deadline_ms = 0;
}

void task_timer_start(struct eval *eval, uint64_t timeout_ms)
{
    struct head_restart *restart = eval->session->head.task.restart;
    const uint64_t now_ms = eval->core->now_ms;
    if (timeout_ms == 0 || eval->task->deadline_ms != 0) return;
    if (restart != NULL && restart->paused_ms != 0) {
        restart->excluded_ms += now_ms - restart->paused_ms;
        restart->paused_ms = 0;
    }

    set_deadline(eval, now_ms - age_of(eval) + timeout_ms);
}

void task_timer_stop(struct eval *eval)
{
    set_deadline(eval, 0);
}

void task_timer_pause(struct eval *eval)
{
    struct head_restart *restart = distributed_restart_of(eval->session);
    if (restart->paused_ms == 0) restart->paused_ms = eval->core->now_ms;
    set_deadline(eval, 0);
}

static bool has_passed(const struct eval *eval, uint64_t deadline_ms)
{
    return deadline_ms != 0 && eval->core->now_ms > deadline_ms;
}

void task_timer_check(struct eval *eval)
{
    if (has_passed(eval, eval->task->deadline_ms)) task_fail(eval, TASK_TIMER_TEXT);
}

bool task_timer_expires(struct eval *eval)
{
    struct head *head = &eval->session->head;
    if (!has_passed(eval, head->deadline_ms)) return false;

    job_drop(head->task.job);
    eval->waits = false;
    eval_error(eval, TASK_TIMER_TEXT);
    return true;
}
