#include "node/engine/read_admission.h"

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "storage/base/check.h"

#define KEY_LOCK_UNITS 2u
#define ADMITTED_MAX 16u
#define ADMITTED_MANY_KEYS_MAX 4u
/* The share of memory-limit that each admitted read is given. */
#define READ_MEMORY_SIZE (64u * MIB)
#define STALL_MS 500u

void read_admission_init(struct read_admission *admission)
{
    list_init(&admission->queue);
    list_init(&admission->admitted);
}

static bool has_capacity(const struct shard *shard, const struct read_ticket *ticket)
{
    const uint32_t count_max = ticket->has_many_keys ? ADMITTED_MANY_KEYS_MAX : ADMITTED_MAX;
    uint32_t count = 0;
    LIST_EACH(const struct read_ticket, other, &shard->distributed.reads.admitted, link) {
        if (++count == count_max) return false;
    }
    return count <= shard->config->memory_size / READ_MEMORY_SIZE;
}

static void admit(struct shard *shard, struct read_ticket *ticket)
{
    CHECK(!ticket->is_admitted);
    ticket->is_admitted = true;
    list_append(&shard->distributed.reads.admitted, &ticket->link);
    shard->distributed.reads.progress_ms = shard->core->now_ms;
}

bool read_admission_request(struct eval *eval)
{
    struct shard *shard = eval->shard;
    struct read_admission *admission = &shard->distributed.reads;
    struct head_restart *restart = eval->session->head.task.restart;
    struct read_ticket *ticket = &restart->read;
    const bool reads_values = eval->command->plan == PLAN_MGET;
    if (ticket->is_admitted || !restart->is_shared ||
        !(reads_values || eval->command->plan == PLAN_SUM))
        return true;

    ticket->has_many_keys = eval->count - 1 > shard->config->slice_units / KEY_LOCK_UNITS;
    if (!ticket->has_many_keys && !reads_values) return true;
    if (list_empty(&admission->queue) && has_capacity(shard, ticket)) {
        admit(shard, ticket);
        return true;
    }
    if (!ticket->has_many_keys && !restart->is_serial) return true;
    if (list_empty(&admission->queue)) admission->progress_ms = eval->core->now_ms;
    distributed_park(&admission->queue, eval->session);
    return false;
}

void read_admission_release(struct read_ticket *ticket)
{
    if (ticket->is_admitted) list_remove(&ticket->link);
    *ticket = (struct read_ticket){0};
}

static bool is_any_executing(const struct read_admission *admission)
{
    LIST_EACH(const struct read_ticket, ticket, &admission->admitted, link) {
        if (ticket->is_executing) return true;
    }
    return false;
}

uint64_t read_admission_turn(struct shard *shard)
{
    struct read_admission *admission = &shard->distributed.reads;
    struct core *core = shard->core;
    if (list_empty(&admission->queue)) return UINT64_MAX;
    if (is_any_executing(admission) || core->now_ms < admission->next_lock_ms)
        admission->progress_ms = core->now_ms;

    /* The admitted reads may wait for a key or a shard that the others do not need. */
    const bool is_stalled = core->now_ms >= admission->progress_ms + STALL_MS;
    LIST_EACH(struct session, session, &admission->queue, ready) {
        struct read_ticket *ticket = &session->head.task.restart->read;
        if (!is_stalled && !has_capacity(shard, ticket)) break;
        admit(shard, ticket);
        distributed_unpark(core, session);
        core->more = true;
    }
    return admission->progress_ms + STALL_MS;
}

void read_admission_check(const struct read_admission *admission)
{
    uint64_t priority = 0;
    LIST_EACH(const struct session, session, &admission->queue, ready) {
        const struct head_restart *restart = session->head.task.restart;
        CHECK(session->is_parked);
        CHECK(session->head.task.job == NULL);
        CHECK(!restart->read.is_admitted);
        CHECK(restart->priority >= priority);
        priority = restart->priority;
    }
    LIST_EACH(const struct read_ticket, ticket, &admission->admitted, link)
        CHECK(ticket->is_admitted);
}
