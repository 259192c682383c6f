#include "node/engine/session_head.h"

#include "node/engine/batch/fetch.h"
#include "node/engine/batch/prepare.h"
#include "node/engine/blocking.h"
#include "node/engine/distributed.h"
#include "node/engine/jobs/job.h"
#include "node/engine/kvlock.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/prefetch_window.h"
#include "node/session/buffers.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

void session_head_end_scan(struct session *session)
{
    if (session->head.scan != NULL) buf_close(&session->head.scan->keys);
    mem_free(session->head.scan);
    session->head.scan = NULL;
}

static NOINLINE void release_head(struct session *session)
{
    struct head *head = &session->head;
    if (head->task.restart != NULL && head->task.restart->end != NULL)
        head->task.restart->end(session);
    if (head->task.job != NULL) distributed_note_abandoned(head->task.job);
    job_drop(head->task.job);
    if (head->task.restart != NULL) {
        lock_waiter_end(session);
        read_admission_release(&head->task.restart->read);
        buf_close(&head->task.restart->contended);
    }
    mem_free(head->task.restart);
    session_head_end_scan(session);
    if (head->estimate != NULL) head->estimate->end(head->estimate);
    fetch_end(head->fetch);
    prepare_end(head->prepare);
    if (head->lock != NULL) kvlock_leave(head->lock);
    if (head->blocked != NULL) blocking_end(head->blocked);
}

/* The first command is over. A query is ended by who runs it. */
static void end_head(struct session *session)
{
    struct head *head = &session->head;
    CHECK(head->query == NULL);
    /* One branch instead of eight, since this runs for every command. */
    if (((uintptr_t)head->task.job | (uintptr_t)head->fetch | (uintptr_t)head->prepare |
         (uintptr_t)head->lock | (uintptr_t)head->blocked | (uintptr_t)head->task.restart |
         (uintptr_t)head->scan | (uintptr_t)head->estimate) != 0)
        release_head(session);
    /* The compiler clears these two parts inline, but would call memset() for the whole. */
    STATIC_CHECK(offsetof(struct head, slots) + sizeof head->slots == sizeof *head, "it is last");
    memset(head, 0, offsetof(struct head, slots));
    head->slots = (struct head_slots){0};
}

void session_consume(struct session *session, uint64_t size)
{
    end_head(session);
    resp_parser_detach(&session->parser);
    session->indexed_size -= size < session->indexed_size ? size : session->indexed_size;
    if (session->trusted_size > 0)
        session->trusted_size -= size < session->trusted_size ? size : session->trusted_size;
    session->in_start += size;
    CHECK(session->in_start <= session->in.size);
    if (session->in_start == session->in.size) {
        session->in_start = 0;
        session->in.size = 0;
        buf_trim(&session->in, 64 * KIB);
    } else if (session->in_start > 8 * KIB && session->in_start > session->in.size / 2) {
        buffers_shift(&session->in, session->in_start);
        session->in_start = 0;
    }
}

void session_discard_input(struct session *session)
{
    session_consume(session, session_input(session));
    resp_parser_close(&session->parser);
    preparse_forget(&session->preparse);
    session->begun_ms = session->work_ns = 0;
}

void session_destroy(struct session *session)
{
    lock_waiter_end(session);
    list_remove(&session->ready);
    session->is_parked = false;
    end_head(session);
    prefetch_window_close(session);
    session_free(session);
}
