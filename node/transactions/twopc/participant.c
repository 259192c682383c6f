#include "node/transactions/twopc/participant.h"

#include "node/acl/audit_log.h"
#include "node/acl/users.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/engine/blocking.h"
#include "node/engine/databases.h"
#include "node/engine/jobs/script_time.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/locks/lock_queue.h"
#include "node/engine/prefetch_window.h"
#include "node/engine/session_head.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/metrics/commandstats.h"
#include "node/monitoring/finding.h"
#include "node/runtime/context.h"
#include "node/session/session_unsaved.h"
#include "node/session/user.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/twopc/operation_run.h"
#include "node/transactions/twopc/participant_inner.h"
#include "node/transactions/twopc/protocol/operation.h"
#include "storage/base/mem.h"
#include "storage/store_poll.h"
#include "storage/store_value.h"
#include "node/engine/jobs/job_snapshot.h"

/* While its shard cannot serve it, a participant fails after this time, since it holds locks elsewhere. */
#define ADMISSION_MS 100u
#define CLOCK_LAG_MS 100u /* A coordinator whose priorities are further behind is corrected. */
/* Unless a command waits, a resolution waits this long for an entry that it can share. */
#define RESOLUTION_DELAY_MS 1u
#define STALL_MS 500u /* Longer than a round trip and a quorum check between distant nodes. */

/* The coordinator checks commands and their arguments. A participant's user decides which other keys they may see. */
static const struct user any_user = {.is_on = true, .is_unrestricted = true};

/* ---- life cycle ------------------------------------------------------------------------------ */

static struct participant *create(struct twopc *twopc, const struct intent_id *id,
                                  struct bus_address coordinator)
{
    struct participant *participant = mem_zero(sizeof *participant);
    struct session *session = session_create(SESSION_PARTICIPANT, 0, participant,
                                             twopc->core->now_ms);
    session->user = &any_user;
    session->is_unrestricted = true;
    session->unread.admitted = 1; /* The output limits of clients do not apply. */
    distributed_restart_of(session)->run_queue = &twopc->run_queue;
    list_append(&twopc->run_queue, &session->ready);
    participant->session = session;
    participant->twopc = twopc;
    twopc_insert(&twopc->participants, &participant->entry, id);
    twopc_link_init(&participant->link, twopc->core, &participant->entry.id, coordinator,
                    TWOPC_RESULTS);
    return participant;
}

static void destroy(struct participant *participant)
{
    session_destroy(participant->session);
    if (participant->user != NULL)
        user_cache_release(&participant->twopc->users, participant->user);
    twopc_remove(&participant->twopc->participants, &participant->entry);
    twopc_link_close(&participant->link);
    buf_close(&participant->record);
    buf_close(&participant->args);
    buf_close(&participant->script_keys);
    mem_free(participant);
}

static struct job *job_of(const struct participant *participant)
{
    return participant->session->head.task.job;
}

static void notify(const struct participant *participant, enum twopc_type type)
{
    twopc_link_notify(participant->twopc->core, participant->link.peer, type,
                      &participant->entry.id);
}

void participant_recover_all(struct twopc *twopc)
{
    struct intent_id id;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct intent_walk walk = intent_walk(twopc->shard->store, database, ELEMENT_INTENT);
        while (intent_next_id(&walk, &id))
            create(twopc, &id, (struct bus_address){0})->stage = STAGE_IN_DOUBT;
    }
}

void participant_close_all(struct twopc *twopc)
{
    LIST_EACH(struct participant, participant, &twopc->participants.all, entry.all) {
        if (participant->stage <= STAGE_RUNNING) notify(participant, TWOPC_FAILED);
        destroy(participant);
    }
}

static void decide(struct participant *participant, bool commits)
{
    CHECK(participant->stage != STAGE_QUEUED); /* It has no intent to resolve. */
    CHECK(participant->stage < STAGE_DECIDED); /* An outcome never changes. */

    distributed_unpark(participant->twopc->core, participant->session);
    participant->stage = STAGE_DECIDED;
    participant->commits = commits;
    participant->stall_ms = participant->twopc->core->now_ms + STALL_MS;
    participant->due_ms = participant->twopc->core->now_ms + RESOLUTION_DELAY_MS;
}

static void query(struct participant *participant)
{
    struct twopc *twopc = participant->twopc;
    const struct intent_id *id = &participant->entry.id;
    CHECK(participant->stage == STAGE_IN_DOUBT);

    if (twopc_is_removed(twopc, intent_id_shard(id), id)) {
        decide(participant, false);
        return;
    }
    twopc_link_notify(twopc->core, twopc_leader(twopc, intent_id_shard(id)), TWOPC_QUERY, id);
    participant->due_ms = twopc->core->now_ms + TWOPC_RETRY_MS;
}

/* Ends the job, and destroys @participant unless it has an intent. */
static void fail(struct participant *participant, enum twopc_failure failure)
{
    CHECK(participant->stage <= STAGE_RUNNING);

    const struct buf *error = &participant->session->out;
    struct twopc_message message = {.peer = participant->link.peer,
                                    .type = TWOPC_FAILED,
                                    .code = (uint8_t)failure,
                                    .id = participant->entry.id};
    if (failure == TWOPC_REJECTED)
        message.data = slice_of(error->data + 1, error->size - strlen("-\r\n"));
    twopc_link_send(participant->twopc->core, &message);
    job_drop(job_of(participant));
    if (participant->record.size == 0) {
        destroy(participant);
    } else if (participant->link.last_type != TWOPC_PREPARED) {
        decide(participant, false); /* The transaction cannot commit without this vote. */
    } else {
        /* If the transaction that has wounded this one gave up before the answer, both would restart forever. */
        if (failure != TWOPC_UNAVAILABLE)
            participant->stall_ms = participant->twopc->core->now_ms + STALL_MS;
        participant->stage = STAGE_IN_DOUBT;
        query(participant);
    }
}

static bool can_serve(const struct shard *shard)
{
    return shard_ready(shard) && shard->ownership != NULL;
}

static uint32_t running_count(const struct shard *shard)
{
    return shard->jobs.distributed_count - shard->distributed.coordinator_count;
}

static bool lacks_floor(const struct participant *participant)
{
    return participant->needs_floor && participant->due_round != 0 &&
           participant->due_round <= participant->twopc->shard->unsaved.missed_read;
}

/* True if the job waits for something that a full disk does not take. The session then has that error. */
static bool reports_stall(const struct participant *participant)
{
    const struct shard *shard = participant->twopc->shard;
    const struct job *job = job_of(participant);
    const char *error = NULL;
    if (job == NULL) return false;
    if (shard->jobs.roll_forward != NULL) error = lock_queue_stall_error(job);
    if (participant->is_voting && lacks_floor(participant)) error = SESSION_UNTIMED_TEXT;
    if (participant->is_voting && shard->unsaved.is_log_blocked &&
        participant->due_batch > shard->batches.retired_number)
        error = SESSION_UNLOGGED_TEXT;
    if (error != NULL) resp_put_error(&participant->session->out, error);
    return error != NULL;
}

void participant_tick_all(struct twopc *twopc, uint64_t lost_node)
{
    struct intents *intents = &twopc->shard->intents;
    intents->is_stalled = false;
    LIST_EACH(struct participant, participant, &twopc->participants.all, entry.all) {
        const bool is_due = twopc->core->now_ms >= participant->due_ms;
        if (participant->stage > STAGE_RUNNING) {
            intents->is_stalled |= participant->stage != STAGE_RESOLVED &&
                                   twopc->core->now_ms >= participant->stall_ms;
            if (participant->stage == STAGE_IN_DOUBT && is_due) query(participant);
        } else if (twopc_link_is_lost(&participant->link, lost_node) ||
                   (participant->stage == STAGE_QUEUED && is_due && !can_serve(twopc->shard))) {
            fail(participant, TWOPC_UNAVAILABLE);
        } else if (job_of(participant) != NULL && !participant->is_voting &&
                   lock_queue_is_overdue(job_of(participant))) {
            fail(participant, TWOPC_OVERDUE);
        } else if (reports_stall(participant)) {
            fail(participant, TWOPC_REJECTED);
        } else if (participant->release_ms != 0 && twopc->core->now_ms >= participant->release_ms) {
            fail(participant, TWOPC_CONFLICT);
        } else {
            participant->link.is_waiting = job_of(participant) != NULL
                                               ? wait_is_queued(job_wait(job_of(participant)))
                                               : participant->stage == STAGE_QUEUED;
            twopc_link_flush(&participant->link);
        }
    }
}

/* ---- messages -------------------------------------------------------------------------------- */

static bool set_user(struct participant *participant, struct slice rules)
{
    struct twopc *twopc = participant->twopc;
    if (rules.size == 0) return true;
    participant->user = user_cache_acquire(&twopc->users, twopc->core->users->words, rules);
    if (participant->user == NULL) return false;
    participant->session->user = participant->user->user;
    return true;
}

/* Reads the first operation. False if it is malformed. */
static bool begin(struct participant *participant)
{
    struct session *session = participant->session;
    struct head_restart *restart = distributed_restart_of(session);
    struct operation operation;
    struct slice frame;
    if (!twopc_link_read(&participant->link, &frame) ||
        !operation_decode(frame, &participant->args, &operation) ||
        !set_user(participant, operation.data))
        return false;
    restart->priority = operation.number;
    restart->is_shared = (operation.flags & OPERATION_SHARED) != 0;
    session->head.task.pauses_expiry = (operation.flags & OPERATION_PAUSES_EXPIRY) != 0;
    restart->is_synchronized = (operation.flags & OPERATION_SYNCHRONIZED) != 0;
    restart->promoted_ms = participant->twopc->core->now_ms;
    participant->is_batch = (operation.flags & OPERATION_BATCH) != 0;
    session->no_touch = (operation.flags & OPERATION_NO_TOUCH) != 0;
    if ((operation.flags & OPERATION_CLUSTER_MODE) != 0) session->mode = CLIENT_MODE_CLUSTER;
    participant->twopc->busy_ms = participant->twopc->core->now_ms;
    participant->due_ms = participant->twopc->busy_ms + ADMISSION_MS;
    return operation.kind == OPERATION_BEGIN && operation.number != 0 &&
           intent_id_shard(&participant->entry.id) == participant->link.peer.shard;
}

static void synchronize_clocks(const struct participant *participant, uint64_t priority)
{
    const uint64_t seen_ms = priority >> DISTRIBUTED_PRIORITY_SHIFT;
    const struct twopc_message message = {
        .peer = participant->link.peer,
        .type = TWOPC_CLOCK,
        .offset = distributed_clock_ms(participant->twopc->shard, seen_ms)};
    if (message.offset > seen_ms + CLOCK_LAG_MS)
        twopc_link_send(participant->twopc->core, &message);
}

/* The place of a running participant is like a lock: its holder may wait for this transaction in another shard. */
static void await_admission(struct participant *participant)
{
    struct twopc *twopc = participant->twopc;
    const uint64_t priority = participant->session->head.task.restart->priority;
    CHECK(participant->stage == STAGE_QUEUED);
    CHECK(priority != 0); /* Its job would count as an ordinary one. */

    synchronize_clocks(participant, priority);
    distributed_park(&twopc->unadmitted, participant->session);
    if (running_count(twopc->shard) == DISTRIBUTED_PARTICIPANTS_MAX)
        jobs_wound_participant(&twopc->shard->jobs, priority);
}

void participant_receive(struct twopc *twopc, const struct twopc_message *request)
{
    struct participant *participant = twopc_find(&twopc->participants, &request->id);
    const bool is_new = participant == NULL;
    if (is_new) participant = create(twopc, &request->id, request->peer);
    if (participant->stage > STAGE_RUNNING) return;
    if (!twopc_link_accept(&participant->link, request) || (is_new && !begin(participant))) {
        fail(participant, TWOPC_UNAVAILABLE);
    } else if (is_new) {
        await_admission(participant);
    } else if (job_of(participant) != NULL && !participant->is_voting) {
        job_wake(job_of(participant));
    }
}

void participant_learn_outcome(struct twopc *twopc, const struct twopc_message *outcome)
{
    struct participant *participant = twopc_find(&twopc->participants, &outcome->id);
    const bool commits = outcome->type == TWOPC_COMMIT;
    if (outcome->peer.shard != intent_id_shard(&outcome->id)) return;
    if (participant == NULL) {
        if (commits) twopc_answer(twopc, outcome, TWOPC_COMMITTED);
    } else if (participant->stage <= STAGE_RUNNING && participant->record.size == 0) {
        destroy(participant);
    } else {
        participant->link.peer = outcome->peer;
        if (commits) participant->decided_ms = outcome->offset;
        if (participant->stage < STAGE_DECIDED) decide(participant, commits);
    }
}

/* ---- the job --------------------------------------------------------------------------------- */

static bool has_log_caught_up(const struct participant *participant)
{
    const struct shard *shard = participant->twopc->shard;
    return shard->batches.retired_number >= participant->due_batch &&
           shard->confirmed_seen >= participant->due_round && !lacks_floor(participant);
}

static struct operation next_operation(struct participant *participant, struct eval *job)
{
    struct twopc_link *link = &participant->link;
    struct operation operation;
    struct slice frame;
    /* Results that the coordinator has not taken must not pile up. */
    while (link->out.size > MIB || !twopc_link_read(link, &frame)) {
        const bool is_backed_up = link->out.size > MIB;
        link->is_corked = false;
        twopc_link_flush(link);
        if (!is_backed_up || link->out.size > 0) job_sleep(job->job, WAIT_SHARD);
    }
    link->is_corked = true;
    if (!operation_decode(frame, &participant->args, &operation))
        operation_give_up(job, job->shard->id);
    return operation;
}

static void add_waiter(const struct participant *participant, const struct operation *call)
{
    const struct command *command = command_find_trusted(call->args[0]);
    if (!command_arity_fits(command, call->count)) return;
    distributed_add_waiter(participant->twopc->shard,
                           getkeys_first(command, call->args, call->count),
                           participant->link.peer.shard);
}

static void note_flush(struct audit_log_flush *flush, const struct operation *operation)
{
    if (operation->count != 3) return;
    /* A SWAPDB locks its databases one at a time. */
    if (!slice_equal(operation->args[0], slice_text(flush->command))) flush->databases = 0;
    flush->databases |= (uint16_t)operation->number;
    finding_copy(flush->command, sizeof flush->command, operation->args[0]);
    finding_copy(flush->user, sizeof flush->user, operation->args[1]);
    finding_copy(flush->address, sizeof flush->address, operation->args[2]);
    flush->database = operation->database;
}

/* Locks exist only in the leader's memory. Either an intent makes them durable, or a read round shows that no other
 * leader can have changed the keys. */
static void vote(struct participant *participant, struct eval *job)
{
    CHECK(participant->stage == STAGE_RUNNING);
    CHECK(!participant->is_voting);

    const bool has_intent = participant->record.size > 0;
    participant->due_batch = has_intent ? job->shard->batches.open->number : job->batch;
    if (!has_intent) participant->due_round = replica_read_request(job->shard->replica);
    participant->is_voting = true;
    /* run() sends the vote. A prepared job stays, so that an older transaction can wound it. */
    for (;;) job_sleep(job->job, WAIT_SHARD);
}

static void await_cutover(struct eval *job, const struct operation *operation)
{
    const uint64_t due_ms = job->core->now_ms + ADMISSION_MS;
    const uint32_t whole = operation_whole_databases(operation);
    const uint32_t databases = whole |
                               (operation->kind < OPERATION_CONFIRM ? 1u << operation->database
                                                                    : 0);
    while (distributed_is_paused(job->shard, databases)) {
        if (job->core->now_ms >= due_ms) operation_give_up(job, job->shard->id);
        job_pause(job->job, WAIT_MIGRATION);
    }
    distributed_use(job, whole);
}

/* From here on, the job is ordered as if it ran the script itself. */
static void order_script(struct participant *participant, struct eval *job)
{
    struct buf reply = {0};
    job_prepare(job->job);
    job->session->head.task.restart->runs_script = true;
    job_fix_time(job->job);
    resp_put_int(&reply, (int64_t)script_time_latest(job->shard));
    operation_encode_result(&(struct operation_result){.reply = buf_slice(&reply)},
                            &participant->link.out);
    buf_close(&reply);
}

/* Ends the job unless the script that has seen @time_ms can follow all that have used its keys. */
static void check_script_time(struct eval *job, uint64_t time_ms)
{
    struct head_restart *restart = job->session->head.task.restart;
    if (time_ms == 0 || restart->runs_script || time_ms >= script_time_latest(job->shard)) return;
    restart->stale_count++;
    task_exit(job, TASK_WAITS);
}

static void run_job(struct eval *job)
{
    struct session *session = job->session;
    struct participant *participant = session->connection;
    struct write_set *write_set = &eval_job_open(job)->write_set;
    const uint64_t relied_count = job->shard->unsaved.relied_count;
    write_set_begin(write_set);
    struct operation operation = next_operation(participant, job);
    for (; operation.kind < OPERATION_PREPARE; operation = next_operation(participant, job)) {
        session->is_unrestricted = (operation.flags & OPERATION_RESTRICTED) == 0;
        participant->operation = operation;
        if (operation.kind == OPERATION_CALL && operation.data.size > sizeof(uint64_t) &&
            participant->script_keys.size == 0)
            buf_append(&participant->script_keys, operation.data.data, operation.data.size);
        await_cutover(job, &operation);
        if (operation.kind == OPERATION_CONFIRM && operation.number == OPERATION_CONFIRM_SCRIPT) {
            order_script(participant, job);
        } else {
            operation_run(write_set, &operation, &participant->link.out);
        }
        participant->operation = (struct operation){0};
        session->command_count++;
        if (operation.kind == OPERATION_CALL && (operation.flags & OPERATION_WAITS) != 0)
            add_waiter(participant, &operation);
        if (operation.kind == OPERATION_LOCK || operation.kind == OPERATION_FLUSH)
            note_flush(&participant->flush, &operation);
        if (operation.kind == OPERATION_LOCK && operation.data.size == sizeof(uint64_t))
            participant->release_ms = job->core->now_ms + get_u64(operation.data.data);
        if (job_reads_snapshot(job->job)) participant->release_ms = 0;
    }
    check_script_time(job, operation.number);
    prefetch_window_close(session);
    job_snapshot_end(job->job);
    notices_release(write_set);
    if (operation.kind == OPERATION_PREPARE && !session->head.task.restart->is_shared) {
        write_set->growth.removes |= (operation.flags & OPERATION_REMOVES) != 0;
        write_set->growth.drains_full |= (operation.flags & OPERATION_DRAINS) != 0;
        write_set_put_intent(write_set, &participant->entry.id, &participant->record);
        flushes_begin_grace(job, eval_job_of(&write_set->whole)->flushes);
        /* Without an intent, the script has used no key here, and the log may have no room. */
        if (participant->record.size > 0) script_time_raise(job->shard, operation.number);
    }
    participant->needs_floor = job->shard->unsaved.relied_count != relied_count;
    vote(participant, job);
}

static struct eval eval_of(const struct participant *participant)
{
    static const struct slice name = {(const uint8_t *)"exec", sizeof "exec" - 1};
    return eval_begin(participant->twopc->shard, participant->session,
                      participant->is_batch ? &operation_batch_command : &operation_command, &name,
                      1);
}

static enum twopc_failure failure_of(const struct participant *participant)
{
    const struct head_task *head = &participant->session->head.task;
    if (participant->session->out.size > 0) return TWOPC_REJECTED;
    if (head->shortage_count > 0) return TWOPC_SHORTAGE;
    if (head->restart->long_wait_count > 0) return TWOPC_OVERDUE;
    if (head->restart->last_failure_ms != 0 || !shard_ready(participant->twopc->shard))
        return TWOPC_UNAVAILABLE;
    if (head->restart->stale_count > 0) return TWOPC_STALE;
    return head->pauses_expiry ? TWOPC_EXPIRED : TWOPC_CONFLICT;
}

/* A blocked client may be waiting for what the transaction pushes. */
static bool is_awaited(const struct participant *participant)
{
    const struct twopc *twopc = participant->twopc;
    return twopc->shard->intents.has_waiters || twopc->had_waiters ||
           blocking_has_waiters(twopc->core);
}

static void run(struct participant *participant)
{
    struct shard *shard = participant->twopc->shard;
    struct job *job = job_of(participant);
    const bool starts = participant->stage == STAGE_QUEUED;
    struct twopc_link *link = &participant->link;
    CHECK(participant->stage <= STAGE_RUNNING);
    if (starts) CHECK(job == NULL);

    if (job != NULL && participant->is_voting && link->last_type == TWOPC_RESULTS &&
        has_log_caught_up(participant) && !job_is_aborted(job))
        twopc_link_finish(link, participant->record.size > 0 ? TWOPC_PREPARED : TWOPC_VALIDATED);
    if (link->last_type == TWOPC_PREPARED && !participant->has_reported_contention &&
        is_awaited(participant)) {
        participant->has_reported_contention = true;
        notify(participant, TWOPC_CONTENDED);
    }
    if (link->last_type == TWOPC_VALIDATED && link->out.size == 0) {
        destroy(participant);
        return;
    }
    if (job != NULL && participant->is_voting && job_is_idle(job)) return;
    if (starts || (job != NULL && shard_ready(shard))) {
        struct eval eval = eval_of(participant);
        participant->stage = STAGE_RUNNING;
        participant->session->head.task.restart->is_distributed = true;
        if (participant->is_batch) commandstats_slice_begin(shard->core);
        job_run(&eval, run_job);
        if (participant->is_batch) commandstats_slice_end(shard->core, participant->session);
        shard->jobs.is_hit = false;
        if (participant->is_voting) distributed_unpark(shard->core, participant->session);
        if (job_of(participant) != NULL && fetch_waits(participant->session->head.fetch))
            participant_prefetch(participant);
        if (job_of(participant) != NULL) return;
    }
    fail(participant, failure_of(participant));
}

void participant_run_all(struct twopc *twopc)
{
    LIST_EACH(struct session, session, &twopc->run_queue, ready) {
        struct participant *participant = session->connection;
        if (participant->stage == STAGE_RUNNING) run(participant);
    }
    LIST_EACH(struct session, session, &twopc->unadmitted, ready) {
        if (!can_serve(twopc->shard) || running_count(twopc->shard) == DISTRIBUTED_PARTICIPANTS_MAX)
            return;
        distributed_unpark(twopc->core, session);
        run(session->connection);
    }
}

/* ---- resolution ------------------------------------------------------------------------------ */

/* False while the record is being read, or is corrupt. It is then repaired from another replica. */
static bool load_intent(struct participant *participant, struct intent *intent)
{
    struct shard *shard = participant->twopc->shard;
    struct buf *record = &participant->record;
    struct slice value;
    for (uint32_t database = 0; database < SPACE_DATABASES && record->size == 0; database++) {
        if ((shard->intents.databases >> database & 1) == 0) continue;
        const struct keydir_entry *entry = view_entry(
            shard, space_of_elements(database),
            intent_key(&shard->intents.key, ELEMENT_INTENT, &participant->entry.id));
        if (entry != NULL && store_poll_value(shard->store, entry, &value) == OK)
            buf_append(record, value.data, value.size);
    }
    return record->size > 0 && intent_decode(buf_slice(record), intent);
}

/* A restore that includes the intent would complete the flush, so the revision before it is reported. */
static void report_flush(struct participant *participant, const struct intent *intent,
                         uint32_t ordinal)
{
    struct shard *shard = participant->twopc->shard;
    struct audit_log_flush *line = &participant->flush;
    const uint32_t first = (uint32_t)__builtin_ctz(intent->wide_databases |
                                                   intent->flushed_databases);
    const struct keydir_entry *lock = view_entry(
        shard, space_of_elements(first),
        intent_key(&shard->intents.key, ELEMENT_WIDE_LOCK, &participant->entry.id));
    if (line->command[0] == 0) {
        *line = (struct audit_log_flush){.command = "FLUSHDB", .user = "?", .address = "?"};
        if (intent->wide_databases != 1u << first)
            memcpy(line->command, "FLUSHALL", sizeof "FLUSHALL");
        while (databases_stored(shard, line->database) != first) line->database++;
        line->databases = (uint16_t)(intent->wide_databases != 1u << first ? UINT16_MAX
                                                                           : 1u << line->database);
    }
    if (lock != NULL) line->revision_before = keydir_info(lock).revision - 1;
    line->time_ms = participant->decided_ms;
    flushes_confirm_intent(shard->core, line, ordinal);
}

/* A flush precedes intents_resolve(), so the intent record is deleted here, with the time of the decision. */
static void log_decision_time(const struct participant *participant)
{
    struct shard *shard = participant->twopc->shard;
    const struct slice key = intent_key(&shard->intents.key, ELEMENT_INTENT,
                                        &participant->entry.id);
    TWOPC_EACH(database, shard->intents.databases) {
        const uint16_t space = space_of_elements((uint32_t)database);
        const struct item record = view_find(shard, space, key, false);
        if (!record.exists) continue;
        batches_add(&shard->batches, &(struct effect){.kind = EFFECT_DELETE,
                                                      .space = space,
                                                      .expiry_ms = participant->decided_ms,
                                                      .previous_revision = record.previous,
                                                      .key = key});
    }
}

/* False if the flush must be tried again later. */
static bool flush(struct participant *participant, const struct intent *intent)
{
    struct session *session = participant->session;
    struct eval eval = eval_of(participant);
    struct shard *shard = eval.shard;
    const struct eval_mark mark = eval_here(&eval);
    if (shard->jobs.roll_forward != NULL || fetch_waits(session->head.fetch)) return false;
    shard->work.value_left = shard_value_size_max(shard);
    session->head.slots = (struct head_slots){0};
    log_decision_time(participant);
    const uint32_t ordinal = shard->batches.open->effect_count;
    const bool ok = eval_flush(&eval, intent->flushed_databases) &&
                    session->head.slots.verdict == 0;
    shard->jobs.is_hit = false; /* The flush restarts the jobs that hold reserved keys. */
    session->out.size = 0;
    if (ok) report_flush(participant, intent, ordinal);
    if (!ok) eval_rollback(&eval, &mark);
    return ok;
}

static void resolve(struct participant *participant)
{
    struct twopc *twopc = participant->twopc;
    struct shard *shard = twopc->shard;
    struct intent intent;
    CHECK(participant->stage == STAGE_DECIDED);

    const bool is_urgent = is_awaited(participant) || !batches_open_empty(&shard->batches);
    if (!shard_ready(shard) || (!is_urgent && !twopc_is_due(twopc, participant->due_ms))) return;
    if (!load_intent(participant, &intent) ||
        !intents_may_resolve(shard, &intent, participant->commits))
        return;
    job_drop(job_of(participant));
    if (participant->commits && intent.flushed_databases != 0 && !flush(participant, &intent))
        return;
    if (participant->commits && intent.flushed_databases == 0 &&
        participant->flush.command[0] != 0 && intent.wide_databases != 0)
        report_flush(participant, &intent, shard->batches.open->effect_count);
    intents_resolve(shard, &participant->entry.id, &intent, participant->commits,
                    participant->decided_ms);
    participant->due_batch = view_newest_batch(shard);
    participant->stage = STAGE_RESOLVED;
}

void participant_resolve_all(struct twopc *twopc)
{
    const struct shard *shard = twopc->shard;
    bool has_finished = false;
    LIST_EACH(struct session, session, &twopc->run_queue, ready) {
        struct participant *participant = session->connection;
        if (participant->stage == STAGE_DECIDED) resolve(participant);
        if (participant->stage != STAGE_RESOLVED || !has_log_caught_up(participant)) continue;
        if (participant->commits) notify(participant, TWOPC_COMMITTED);
        destroy(participant);
        has_finished = true;
    }
    if (!has_finished || twopc->participants.by_id.used > 0) return;
    /* Followers would otherwise keep the keys locked until the next heartbeat. */
    for (uint32_t i = 0; i < shard->peers->count; i++)
        replica_tell_committed(shard->replica, shard->peers->list[i].identity.node_id);
}
