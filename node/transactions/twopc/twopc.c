#include "node/transactions/twopc/twopc.h"

#include "node/engine/blocking.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/metadata/map/shard_loss.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/twopc/coordinator.h"
#include "node/transactions/twopc/participant.h"
#include "node/transactions/twopc/protocol/decisions.h"
#include "raft/lease.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define TICK_MS 10u
#define SPARES_MS 5000u /* Unused jobs and Lua machines are kept this long. */
#define NUMBER_TIME_SHIFT 20u

/* ---- state ----------------------------------------------------------------------------------- */

static COLD struct twopc *create(struct core *core)
{
    struct twopc *twopc = mem_zero(sizeof *twopc);
    twopc->core = core;
    twopc->shard = core->shard;
    twopc->shard->distributed.run = eval_job_resume;
    read_admission_init(&twopc->shard->distributed.reads);
    list_init(&twopc->coordinators.all);
    list_init(&twopc->participants.all);
    list_init(&twopc->decisions.all);
    list_init(&twopc->unadmitted);
    list_init(&twopc->run_queue);
    user_cache_init(&twopc->users);
    return twopc;
}

/* The coordinators have ended with their jobs. */
static COLD void begin_term(struct twopc *twopc, uint64_t term)
{
    CHECK(list_empty(&twopc->coordinators.all));
    participant_close_all(twopc);
    decisions_close(twopc);
    buf_close(&twopc->answers);
    twopc->term = term;
    twopc->is_active = term != 0;
    if (term == 0) return;
    /* A restored cluster may repeat a term. */
    twopc->last_number = twopc->core->wall_ms << NUMBER_TIME_SHIFT;
    participant_recover_all(twopc);
    decisions_recover(twopc);
}

struct twopc *twopc_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    const struct shard *shard = core->shard;
    const uint64_t term = shard->was_ready ? shard->term : 0;
    if (sharding->twopc == NULL) sharding->twopc = create(core);
    if (sharding->twopc->term != term) begin_term(sharding->twopc, term);
    return sharding->twopc;
}

void twopc_close(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->twopc == NULL) return;
    begin_term(sharding->twopc, 0);
    user_cache_close(&sharding->twopc->users);
    mem_free(sharding->twopc);
    sharding->twopc = NULL;
}

/* ---- messages -------------------------------------------------------------------------------- */

static void send_answers(struct twopc *twopc)
{
    struct twopc_queued_answer answer;
    uint64_t at = 0;
    for (; at < twopc->answers.size; at += sizeof answer) {
        memcpy(&answer, twopc->answers.data + at, sizeof answer);
        if (answer.round > twopc->shard->confirmed_seen) break;
        twopc_link_notify(twopc->core, answer.to, answer.type, &answer.id);
    }
    if (at > 0) buf_shift(&twopc->answers, at);
}

static NOINLINE void send_wakeups(struct twopc *twopc)
{
    struct buf *wakeups = &twopc->shard->distributed.wakeups;
    for (struct reader reader = reader_of(buf_slice(wakeups)); reader.at != reader.end;) {
        const uint64_t shards = reader_u64(&reader);
        struct twopc_message message = {.type = TWOPC_WAKE, .code = reader_u8(&reader)};
        message.data = reader_sized(&reader);
        TWOPC_EACH(shard, shards) {
            message.peer = twopc_leader(twopc, shard);
            twopc_link_send(twopc->core, &message);
        }
    }
    buf_close(wakeups);
}

static void receive_as_leader(struct twopc *twopc, const struct twopc_message *message)
{
    twopc->is_active = true;
    switch (message->type) {
    case TWOPC_REQUEST: participant_receive(twopc, message); break;
    case TWOPC_COMMIT:
    case TWOPC_ABORT: participant_learn_outcome(twopc, message); break;
    case TWOPC_RESULTS:
    case TWOPC_PREPARED:
    case TWOPC_VALIDATED:
    case TWOPC_FAILED: coordinator_deliver(twopc, message); break;
    case TWOPC_QUERY:
        if (intent_id_shard(&message->id) != twopc->shard->id) break;
        coordinator_cancel(twopc, &message->id);
        decisions_answer(twopc, message);
        break;
    case TWOPC_COMMITTED: decisions_acknowledge(twopc, message); break;
    case TWOPC_CONTENDED: twopc->contended_ms = twopc->core->now_ms; break;
    case TWOPC_CLOCK: (void)distributed_clock_ms(twopc->shard, message->offset); break;
    case TWOPC_WAKE:
        if (message->code < SPACE_DATABASES)
            blocking_signal_named(twopc->core, message->code, message->data);
        break;
    }
}

NOINLINE void twopc_receive(struct core *core, const struct bus_message *message)
{
    struct twopc *twopc = twopc_of(core);
    struct twopc_message decoded;
    if (message->type == BUS_UNREACHABLE) {
        if (message->body.size > 0 || twopc->term == 0) return;
        coordinator_tick_all(twopc, message->from.node);
        participant_tick_all(twopc, message->from.node);
        return;
    }
    if (!twopc_link_decode(message, &decoded)) return;
    if (twopc->term != 0) {
        receive_as_leader(twopc, &decoded);
    } else if (decoded.type == TWOPC_REQUEST) {
        twopc_link_notify(core, decoded.peer, TWOPC_FAILED, &decoded.id);
    }
}

/* ---- the event loop -------------------------------------------------------------------------- */

void twopc_turn(struct core *core)
{
    struct twopc *twopc = twopc_of(core);
    twopc->had_waiters = twopc->shard->intents.has_waiters;
    if (twopc->is_active && twopc->had_waiters) {
        twopc->shard->distributed.contended_until_ms = core->now_ms + DISTRIBUTED_CONTENDED_MS;
        participant_resolve_all(twopc);
    }
    twopc->shard->intents.has_waiters = twopc->shard->jobs.waiters != NULL &&
                                        lock_waiter_turn(twopc->shard);
}

static bool awaits_log(const struct twopc *twopc)
{
    return twopc->participants.by_id.used + twopc->decisions.by_id.used + twopc->answers.size > 0;
}

static NOINLINE void serve(struct twopc *twopc)
{
    struct shard *shard = twopc->shard;
    const uint64_t now_ms = twopc->core->now_ms;
    twopc->deadline_ms = UINT64_MAX;
    twopc->retired = shard->batches.retired_number;
    twopc->confirmed = shard->confirmed_seen;
    if (now_ms >= twopc->tick_ms) {
        twopc->tick_ms = now_ms + TICK_MS;
        coordinator_tick_all(twopc, 0);
        participant_tick_all(twopc, 0);
    }
    /* New participants need the time. Those of earlier terms must be resolved before it is set. */
    if (shard->expiry.downtime == NULL) participant_run_all(twopc);
    participant_resolve_all(twopc);
    decisions_turn(twopc);
    twopc->contacted = 0;
    send_answers(twopc);
    if (twopc->coordinators.by_id.used + twopc->participants.by_id.used > 0) {
        twopc->busy_ms = now_ms;
        (void)twopc_is_due(twopc, twopc->tick_ms); /* Only schedules it. */
    } else if (twopc_is_due(twopc, twopc->busy_ms + SPARES_MS) && !awaits_log(twopc)) {
        distributed_free_spares(&shard->distributed);
        twopc->is_active = false;
    }
}

/* True if nothing is left but to free the spares later. */
static bool is_idle(const struct twopc *twopc)
{
    return twopc->coordinators.by_id.used == 0 && !awaits_log(twopc) &&
           twopc->deadline_ms == twopc->busy_ms + SPARES_MS &&
           twopc->core->now_ms < twopc->deadline_ms;
}

bool twopc_serve(struct core *core)
{
    struct twopc *twopc = core->sharding->twopc;
    if (twopc == NULL || !twopc->is_active || is_idle(twopc)) return false;
    serve(twopc);
    return true;
}

uint64_t twopc_flush(struct core *core)
{
    struct twopc *twopc = core->sharding->twopc;
    if (twopc == NULL) return UINT64_MAX;
    const uint64_t admission_ms = read_admission_turn(twopc->shard);
    if (!twopc->is_active) return admission_ms;
    const struct shard *shard = twopc->shard;
    if (shard->distributed.wakeups.size > 0) send_wakeups(twopc);
    const bool has_new_waiters = shard->intents.has_waiters && !twopc->had_waiters;
    if (awaits_log(twopc) && (has_new_waiters || twopc->retired != shard->batches.retired_number ||
                              twopc->confirmed != shard->confirmed_seen))
        core->more = true;
    return admission_ms < twopc->deadline_ms ? admission_ms : twopc->deadline_ms;
}
