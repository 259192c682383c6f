#include "node/engine/distributed.h"

#include "node/engine/jobs/job_admission.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/slots/ownership_inner.h"
#include "node/lua/script.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/sessions.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DELAY_MS_MAX 50u
#define RESOLUTION_MS 1000u /* After an election, for finding the leader and resolving intents. */
#define WORKER_FACTOR 15u   /* As for a leader: see node/replication/forwarding/workers.h. */
#define GROUP_SLOTS 64u     /* See struct head_uses. */
#define HOT_KEY_MS 60000u
#define WAITER_BUCKETS 1024u
#define WAITER_PERIOD_MS (4u * DISTRIBUTED_POLL_MS)

struct head_restart *distributed_restart_of(struct session *session)
{
    struct head_task *head = &session->head.task;
    if (head->restart == NULL) head->restart = mem_zero(sizeof *head->restart);
    return head->restart;
}

void distributed_forget(struct session *session)
{
    struct head_restart *restart = session->head.task.restart;
    CHECK(!restart->read.is_admitted);
    lock_waiter_leave(session);
    *restart = (struct head_restart){.contended = restart->contended};
}

/* ---- promotion ------------------------------------------------------------------------------- */

static uint64_t timeout_ms(const struct eval *eval)
{
    const struct session *session = eval->session;
    const bool is_worker = session->client.is_worker || session->head.blocked != NULL;
    return eval->shard->config->park_ms * (is_worker ? WORKER_FACTOR : 1) + RESOLUTION_MS;
}

uint64_t distributed_clock_ms(struct shard *shard, uint64_t seen_ms)
{
    const uint64_t now_ms = shard->core->wall_ms + shard->distributed.clock_offset_ms;
    /* An absurd time must not make priorities overflow. */
    if (seen_ms <= now_ms || seen_ms > INT64_MAX >> DISTRIBUTED_PRIORITY_SHIFT) return now_ms;
    shard->distributed.clock_offset_ms += seen_ms - now_ms;
    return seen_ms;
}

/* The priorities of different shards differ. */
static uint64_t next_priority(struct shard *shard)
{
    const uint64_t last_ms = shard->distributed.last_priority >> DISTRIBUTED_PRIORITY_SHIFT;
    const uint64_t now = distributed_clock_ms(shard, last_ms) << DISTRIBUTED_PRIORITY_SHIFT |
                         shard->id;
    const uint64_t next = shard->distributed.last_priority + SHARDS_MAX;
    return shard->distributed.last_priority = now > next ? now : next;
}

uint64_t distributed_age(struct shard *shard, struct session *session)
{
    struct head_restart *restart = distributed_restart_of(session);
    if (restart->priority == 0 || restart->needs_priority) restart->priority = next_priority(shard);
    restart->needs_priority = false;
    return restart->priority;
}

/* The clock has advanced to any plausible age, but does not order those within a millisecond. */
void distributed_note_age(struct shard *shard, uint64_t age)
{
    const uint64_t own = age - age % SHARDS_MAX + shard->id;
    if (own > shard->distributed.last_priority &&
        age >> DISTRIBUTED_PRIORITY_SHIFT <= distributed_clock_ms(shard, 0))
        shard->distributed.last_priority = own;
}

COLD void distributed_promote(struct eval *eval)
{
    struct shard *shard = eval->shard;
    struct head_task *head = &eval->session->head.task;
    struct head_restart *restart = distributed_restart_of(eval->session);
    job_drop(head->job);
    lock_waiter_leave(eval->session); /* Its job queues by itself, with the same age. */
    if (restart->last_failure_ms - restart->first_failure_ms >= timeout_ms(eval)) {
        shard->distributed.stats.failure_count++;
        eval->waits = false;
        eval_errorf(eval,
                    "CLUSTERDOWN keys in shard %u are not available: the command was not executed, "
                    "try again later",
                    restart->failed_shard);
        return;
    }
    if (restart->long_wait_count > 0 && traits_has(eval->command, TRAIT_BATCH)) {
        eval->waits = false;
        eval_error(eval, "TRYAGAIN the keys are locked: send the commands one by one");
        return;
    }
    head->is_unsliced = head->is_large = head->needs_write_set = false;
    head->held_databases = restart->held_databases;
    write_set_promote(eval);
    if (eval->is_local) return; /* The command now goes to the leader. */
    restart->is_distributed = true;
    restart->uses.databases |= (uint16_t)(1u << eval->selected);
    /* Its record belongs to a slot that it may never access. */
    if (eval->command->kind == COMMAND_KV_ONCE)
        restart->uses.whole_databases |= (uint16_t)(1u << eval->selected);
    restart->is_shared = (eval->command->flags & CMD_WRITE) == 0;
    restart->ownership_revision = shard->ownership->marker_revision;
    if (restart->promoted_ms == 0) restart->promoted_ms = eval->core->now_ms;
    (void)distributed_age(shard, eval->session); /* Its job reads it from the restart state. */
}

COLD void distributed_wait(struct eval *eval, bool is_in_doubt)
{
    struct shard *shard = eval->shard;
    struct head_restart *restart = distributed_restart_of(eval->session);
    const uint64_t now_ms = eval->core->now_ms;
    shard->intents.has_waiters = true;
    eval_defer(eval, is_in_doubt ? WAIT_IN_DOUBT : WAIT_LOCK);
    if (restart->locked_ms == 0) restart->locked_ms = now_ms;
    /* A follower may never see a busy key between two intents, so the read goes to the leader. */
    if (eval->is_local && (eval->command->flags & (CMD_HERE | CMD_LOCAL)) == 0)
        write_set_promote(eval);
    if (!is_in_doubt || restart->in_doubt_ms == 0) restart->in_doubt_ms = is_in_doubt ? now_ms : 0;
    if (is_in_doubt && intents_lack_space(shard)) {
        eval->waits = false;
        eval_error(eval, "NOSPACE the disk is full, and a key is locked by a transaction whose "
                         "outcome must be written first: free disk space");
    } else if (is_in_doubt && now_ms - restart->in_doubt_ms >= timeout_ms(eval)) {
        shard->distributed.stats.failure_count++;
        eval->waits = false;
        eval_error(eval, "CLUSTERDOWN a key is locked by a transaction whose coordinator shard is "
                         "not available: the command was not executed, try again later");
    } else if (!is_in_doubt && traits_has(eval->command, TRAIT_BATCH) && !eval->is_local &&
               !restart->is_distributed) {
        /* A batch spans shards anyway, and only its job gives up in time (lock_queue_is_overdue()). */
        distributed_promote(eval);
    }
}

static uint64_t priority_at(struct list *node)
{
    /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): the node is a field of the session. */
    return LIST_ITEM(node, struct session, ready)->head.task.restart->priority;
}

void distributed_park(struct list *queue, struct session *session)
{
    struct list *behind = queue;
    list_remove(&session->ready);
    while (behind->prev != queue && priority_at(behind->prev) > priority_at(&session->ready))
        behind = behind->prev;
    sessions_park(behind, session);
}

void distributed_unpark(struct core *core, struct session *session)
{
    if (!session->is_parked) return;
    struct list *run_queue = session->head.task.restart->run_queue;
    if (run_queue == NULL) {
        sessions_mark_ready(core, session);
        return;
    }
    session->is_parked = false;
    list_remove(&session->ready);
    list_append(run_queue, &session->ready);
}

/* Returns how long the command of @session has been distributed, or 0 if it cannot be demoted. */
static uint64_t demotable_age_ms(const struct shard *shard, const struct session *session)
{
    const struct head_restart *restart = session->head.task.restart;
    if (session->kind == SESSION_PARTICIPANT || !distributed_is_promoted(&session->head) ||
        session->head.is_demoted)
        return 0;
    return shard->core->now_ms - restart->promoted_ms;
}

static void demote_parked(struct shard *shard, struct list *queue, uint64_t limit_ms)
{
    LIST_EACH(struct session, session, queue, ready) {
        if (!departure_is_near(demotable_age_ms(shard, session), limit_ms)) continue;
        session->head.is_demoted = true;
        session->head.task.restart->priority = next_priority(shard);
        distributed_park(queue, session);
    }
}

COLD void distributed_note_abandoned(const struct job *job)
{
    struct shard *shard = job->eval.shard;
    const uint64_t limit_ms = demotable_age_ms(shard, job->eval.session);
    if (limit_ms < DEPARTURE_STALL_MS) return;

    for (uint32_t i = 0; i < shard->jobs.count; i++) {
        struct job *other = shard->jobs.list[i];
        struct head_restart *restart = other->eval.session->head.task.restart;
        if (!departure_is_near(demotable_age_ms(shard, other->eval.session), limit_ms) ||
            !wait_is_queued(job_wait(other)))
            continue;
        /* Wound-wait requires that a job keeps its priority. */
        other->eval.session->head.is_demoted = restart->needs_priority = true;
        job_abort(other);
    }
    demote_parked(shard, &shard->distributed.reads.queue, limit_ms);
    lock_waiter_demote_all(shard, limit_ms);
}

bool distributed_may_begin(struct eval *eval)
{
    struct shard *shard = eval->shard;
    struct sharding *sharding = eval->core->sharding;
    struct head_task *head = &eval->session->head.task;
    struct head_restart *restart = head->restart;
    if (restart->ownership_revision != shard->ownership->marker_revision) {
        restart->is_distributed = head->is_long = false;
        lock_waiter_leave(eval->session);
        eval->core->more = true;
        return eval_defer(eval, WAIT_RUNNING);
    }
    if (eval->core->now_ms < restart->retry_ms) {
        if (restart->retry_ms < sharding->deadline_ms) sharding->deadline_ms = restart->retry_ms;
        const bool has_failed = restart->last_failure_ms != 0 &&
                                restart->retry_ms <= restart->last_failure_ms + DELAY_MS_MAX;
        return eval_defer(eval, has_failed ? WAIT_SHARD_DOWN : WAIT_LOCK);
    }
    if (!read_admission_request(eval)) return false;
    /* The command holds no locks yet, so it can wait for any time. */
    if (job_admission_is_search(eval) &&
        !job_admission_request(eval, JOB_POOL_DISTRIBUTED_SEARCHES))
        return false;
    if (!job_admission_request(eval, JOB_POOL_COORDINATORS)) return false;
    return !distributed_is_paused(shard, restart->uses.databases) ||
           eval_defer(eval, WAIT_MIGRATION);
}

bool distributed_is_paused(const struct shard *shard, uint32_t databases)
{
    return ownership_is_paused(shard) && ((databases >> shard->ownership->held.database & 1) != 0 ||
                                          ownership_is_last_range(shard, shard->ownership->held));
}

bool distributed_uses_slots(const struct head_uses *uses, uint32_t database, uint32_t first,
                            uint32_t last)
{
    if ((uses->whole_databases >> database & 1) != 0) return true;
    if ((uses->databases >> database & 1) == 0) return false;
    for (uint32_t group = first / GROUP_SLOTS; group <= last / GROUP_SLOTS; group++) {
        if ((uses->groups[group / 64] >> group % 64 & 1) != 0) return true;
    }
    return false;
}

static void abort_if_paused(const struct eval *eval)
{
    struct shard *shard = eval->shard;
    if (shard->jobs.running != NULL && ownership_is_paused(shard) &&
        ownership_cutover_restarts(shard, shard->jobs.running, shard->ownership->held))
        job_abort(shard->jobs.running);
}

void distributed_use(const struct eval *eval, uint32_t databases)
{
    struct head_uses *uses = &eval->session->head.task.restart->uses;
    uses->databases |= (uint16_t)databases;
    uses->whole_databases |= (uint16_t)databases;
    abort_if_paused(eval);
}

void distributed_use_slot(const struct eval *eval, uint32_t database, uint32_t slot)
{
    if (!distributed_is_promoted(&eval->session->head)) return;
    struct head_uses *uses = &eval->session->head.task.restart->uses;
    const uint32_t group = slot / GROUP_SLOTS;
    STATIC_CHECK(8 * sizeof uses->groups * GROUP_SLOTS == SLOT_COUNT, "each slot has a group");
    uses->databases |= (uint16_t)(1u << database);
    uses->groups[group / 64] |= UINT64_C(1) << group % 64;
    abort_if_paused(eval);
}

void distributed_use_key(const struct eval *eval, uint32_t stored, struct slice key)
{
    if (!distributed_is_promoted(&eval->session->head) || reserved_key(key)) return;
    distributed_use_slot(eval, ownership_of_stored(eval->shard, stored)->database,
                         ownership_slot_of(eval->shard, stored, key));
}

/* Returns the migration in which @id takes part, or 0. */
static uint64_t migration_of_shard(const struct shard *shard, uint8_t id)
{
    const struct shard_map *map = shard->core->sharding->map;
    return map != NULL && (id == map->migration.source || id == map->migration.target)
               ? map->migration.id
               : 0;
}

/* A long command may go through many cutovers, which are not one outage. */
static bool is_new_outage(const struct shard *shard, const struct head_restart *restart,
                          uint64_t migration_id)
{
    const uint64_t gap_ms = 2 * shard->config->election_timeout_ms + RESOLUTION_MS;
    if (restart->last_failure_ms == 0 || shard->core->now_ms - restart->last_failure_ms > gap_ms)
        return true;
    return restart->failed_migration_id != 0 && migration_id > restart->failed_migration_id;
}

void distributed_back_off(struct shard *shard, struct session *session, uint8_t failed_shard)
{
    struct head_restart *restart = session->head.task.restart;
    const uint64_t now_ms = shard->core->now_ms;
    const uint64_t migration_id = migration_of_shard(shard, failed_shard);
    if (is_new_outage(shard, restart, migration_id)) restart->first_failure_ms = now_ms;
    restart->failed_migration_id = migration_id;
    const uint64_t delay_ms = 1 + (now_ms - restart->first_failure_ms) / 8;
    restart->last_failure_ms = now_ms;
    restart->retry_ms = now_ms + (delay_ms < DELAY_MS_MAX ? delay_ms : DELAY_MS_MAX);
    restart->failed_shard = failed_shard;
    restart->timed_shards = 0; /* One of them may have been removed. */
}

/* The Misra-Gries algorithm: a count is never too high. */
void distributed_note_conflict(struct shard *shard, uint32_t database, struct slice key)
{
    struct distributed_hot_key *keys = shard->distributed.stats.hot_keys;
    struct distributed_hot_key *unused = NULL;
    const uint64_t now_ms = shard->core->now_ms;
    shard->distributed.stats.lock_wait_count++;
    if (reserved_key(key)) return;
    if (key.size > sizeof keys->name) key.size = sizeof keys->name;
    for (struct distributed_hot_key *hot = keys; hot < keys + DISTRIBUTED_HOT_KEYS; hot++) {
        if (hot->count == 0 || now_ms - hot->last_ms > HOT_KEY_MS) {
            hot->count = 0;
            unused = hot;
        } else if (hot->database == database && slice_equal(slice_of(hot->name, hot->size), key)) {
            hot->count++;
            hot->last_ms = now_ms;
            return;
        }
    }
    if (unused == NULL) {
        for (uint32_t i = 0; i < DISTRIBUTED_HOT_KEYS; i++) keys[i].count--;
        return;
    }
    *unused = (struct distributed_hot_key){
        .count = 1, .last_ms = now_ms, .database = (uint8_t)database, .size = (uint8_t)key.size};
    memcpy(unused->name, key.data, key.size);
}

/* ---- blocked clients of other shards --------------------------------------------------------- */

/* By hash of the key. A collision costs only a needless message. */
struct distributed_waiters {
    struct {
        uint64_t shards, until_ms;
    } buckets[WAITER_BUCKETS];
};

void distributed_add_waiter(struct shard *shard, struct slice key, uint8_t waiting_shard)
{
    struct distributed *distributed = &shard->distributed;
    const uint64_t at = hash64(key.data, key.size) % WAITER_BUCKETS;
    const uint64_t now_ms = shard->core->now_ms;
    if (distributed->waiters == NULL) distributed->waiters = mem_zero(sizeof *distributed->waiters);
    if (distributed->waiters->buckets[at].until_ms < now_ms)
        distributed->waiters->buckets[at].shards = 0;
    distributed->waiters->buckets[at].shards |= UINT64_C(1) << waiting_shard;
    distributed->waiters->buckets[at].until_ms = now_ms + WAITER_PERIOD_MS;
}

NOINLINE void distributed_signal(struct shard *shard, uint32_t database, struct slice key)
{
    struct distributed *distributed = &shard->distributed;
    const uint64_t at = hash64(key.data, key.size) % WAITER_BUCKETS;
    if (distributed->waiters->buckets[at].until_ms < shard->core->now_ms) return;
    if (shard->batches.arena != NULL) return; /* A write set signals again when it commits. */
    buf_u64(&distributed->wakeups, distributed->waiters->buckets[at].shards);
    buf_u8(&distributed->wakeups, (uint8_t)database);
    buf_sized(&distributed->wakeups, key);
}

/* ---- memory ---------------------------------------------------------------------------------- */

void *distributed_take_spare(struct buf *spares)
{
    void *spare = NULL;
    if (spares->size == 0) return NULL;
    spares->size -= sizeof spare;
    memcpy(&spare, spares->data + spares->size, sizeof spare);
    return spare;
}

void distributed_free_spares(struct distributed *distributed)
{
    while (distributed->spare_jobs.size > 0)
        job_free(distributed_take_spare(&distributed->spare_jobs));
    while (distributed->spare_machines.size > 0)
        script_destroy(distributed_take_spare(&distributed->spare_machines));
    buf_close(&distributed->spare_jobs);
    buf_close(&distributed->spare_machines);
}

void distributed_close(struct distributed *distributed)
{
    distributed_free_spares(distributed);
    buf_close(&distributed->wakeups);
    mem_free(distributed->waiters);
    distributed->waiters = NULL;
    mem_free(distributed->cuts);
    distributed->cuts = NULL;
}
