/* twopc_check.c - the invariants of coordinators, participants and decisions, and their agreement with the store. See
 * twopc.h. */
#include "node/engine/view.h"
#include "node/runtime/sharding.h"
#include "node/transactions/twopc/coordinator.h"
#include "node/transactions/twopc/participant_inner.h"
#include "node/transactions/twopc/protocol/decisions_inner.h"
#include "node/transactions/twopc/twopc.h"

static bool is_subset(uint64_t shards, uint64_t of)
{
    return (shards & ~of) == 0;
}

static void check_twopc_table(const struct twopc *twopc, const struct twopc_table *table)
{
    uint64_t count = 0;
    LIST_EACH(const struct twopc_entry, entry, &table->all, all) {
        /* Messages would never reach a second entry with the same id. */
        CHECK(twopc_find(table, &entry->id) == entry);
        count++;
    }
    CHECK(count == table->by_id.count);

    /* twopc_serve() would not advance the entries. */
    if (!twopc->is_active) CHECK(count == 0);
}

static void check_link(const struct twopc_link *link, const struct twopc_entry *owner)
{
    CHECK(link->id == &owner->id);
    CHECK(link->in_start <= link->in.size);
    CHECK(link->out_start <= link->out.size);

    /* The differences are the windows of the two streams, and must not wrap around. */
    CHECK(link->acknowledged <= link->sent);
    CHECK(link->reported <= link->received);
}

/* ---- coordinators ---------------------------------------------------------------------------- */

static void check_coordinator_links(const struct coordinator *coordinator)
{
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct twopc_link *link = coordinator->links[shard];
        const bool is_participant = is_subset(TWOPC_BIT(shard), coordinator->participants);
        if (is_participant) CHECK(link != NULL);
        if (link == NULL) continue;

        /* The transaction would commit without the vote of a shard that has executed operations. */
        if (shard != coordinator->twopc->shard->id) CHECK(is_participant);
        CHECK(link->peer.shard == shard);
        CHECK(link->type == TWOPC_REQUEST);
        check_link(link, &coordinator->entry);
    }
}

static void check_coordinator(const struct twopc *twopc, const struct coordinator *coordinator)
{
    const struct eval *job = coordinator->job;
    CHECK(job->session->head.task.job == job->job);
    CHECK(job_is_distributed(job->job));
    CHECK(intent_id_shard(&coordinator->entry.id) == twopc->shard->id);

    CHECK(is_subset(coordinator->asked, coordinator->participants));
    CHECK(is_subset(coordinator->voted, coordinator->asked));
    CHECK(is_subset(coordinator->prepared, coordinator->participants));
    CHECK(is_subset(coordinator->timed | coordinator->late, coordinator->participants));
    check_coordinator_links(coordinator);

    /* The job ends in the slice that decides. After a pause, it could be restarted and commit twice. */
    CHECK(!coordinator->is_decided);
    CHECK(twopc_find(&twopc->decisions, &coordinator->entry.id) == NULL);

    /* Only a message from a participant that has yet to vote wakes the job. */
    if (job_is_asleep(job->job)) {
        CHECK(coordinator->voted != coordinator->participants);
        CHECK(coordinator->error.size == 0);
    }
}

/* ---- participants ---------------------------------------------------------------------------- */

static void check_participant_vote(const struct participant *participant)
{
    const enum twopc_type vote = participant->link.last_type;
    if (vote == TWOPC_RESULTS) return;

    CHECK(participant->is_voting);
    CHECK(vote == (participant->record.size > 0 ? TWOPC_PREPARED : TWOPC_VALIDATED));
}

static void check_participant(const struct twopc *twopc, const struct participant *participant)
{
    const struct session *session = participant->session;
    const struct job *job = session->head.task.job;
    CHECK(session->connection == participant);
    CHECK(session->head.task.restart->run_queue == &twopc->run_queue);
    CHECK(participant->link.type == TWOPC_RESULTS);
    check_link(&participant->link, &participant->entry);
    check_participant_vote(participant);

    if (job != NULL) CHECK(job_is_distributed(job));
    if (participant->stage < STAGE_DECIDED) CHECK(!participant->commits);

    /* A parked participant is neither run nor resolved. Admission or its job must unpark it. */
    switch (participant->stage) {
    case STAGE_QUEUED:
        CHECK(session->is_parked);
        CHECK(job == NULL);
        CHECK(participant->record.size == 0);
        break;
    case STAGE_RUNNING:
        if (session->is_parked) CHECK(job != NULL);
        break;
    case STAGE_DECIDED: CHECK(!session->is_parked); break;
    case STAGE_IN_DOUBT:
    case STAGE_RESOLVED:
        CHECK(!session->is_parked);
        CHECK(job == NULL); /* Its locks would outlast the intent. */
        break;
    }
}

/* These limits keep the jobs within their list. @participant_count: the participants that have a job. */
static void check_admission(const struct twopc *twopc, uint64_t participant_count)
{
    const struct shard *shard = twopc->shard;
    const uint32_t coordinator_count = shard->distributed.coordinator_count;
    CHECK(participant_count + coordinator_count == shard->jobs.distributed_count);
    CHECK(participant_count <= DISTRIBUTED_PARTICIPANTS_MAX);
    CHECK(coordinator_count <= DISTRIBUTED_COORDINATORS_MAX);

    /* A job copies its arguments before it creates its coordinator. */
    CHECK(twopc->coordinators.by_id.count <= coordinator_count);
}

static void check_participant_queues(const struct twopc *twopc)
{
    uint64_t queued_count = 0;
    uint64_t runnable_count = 0;
    uint64_t job_count = 0;
    LIST_EACH(const struct participant, participant, &twopc->participants.all, entry.all) {
        queued_count += participant->stage == STAGE_QUEUED;
        runnable_count += !participant->session->is_parked;
        job_count += participant->session->head.task.job != NULL;
    }
    check_admission(twopc, job_count);

    uint64_t count = 0;
    uint64_t priority = 0;
    LIST_EACH(const struct session, session, &twopc->unadmitted, ready) {
        const struct participant *participant = session->connection;
        CHECK(participant->stage == STAGE_QUEUED);
        /* A younger transaction that is admitted first could deadlock with an older one. */
        CHECK(session->head.task.restart->priority >= priority);
        priority = session->head.task.restart->priority;
        count++;
    }
    CHECK(count == queued_count);

    count = 0;
    LIST_EACH(const struct session, session, &twopc->run_queue, ready) {
        CHECK(!session->is_parked);
        count++;
    }
    CHECK(count == runnable_count);
}

/* ---- the store ------------------------------------------------------------------------------- */

/* A key in the applied state, and once the effects in flight are applied. */
struct presence {
    bool is_applied, is_in_view;
};

/* view_find() would create the keydir of an unused space. */
static struct presence presence_of(const struct shard *shard, uint16_t space, struct slice key)
{
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space];
    const struct batch_hit hit = batches_find(&shard->batches, space, key);
    const bool is_applied = keys != NULL && keydir_find(keys, key) != NULL;
    if (hit.is_hidden) return (struct presence){.is_applied = is_applied};
    return (struct presence){.is_applied = is_applied,
                             .is_in_view = hit.is_in_flight ? hit.exists : is_applied};
}

static struct presence intent_presence(const struct shard *shard, const struct intent_id *id,
                                       struct buf *scratch)
{
    const struct slice key = intent_key(scratch, ELEMENT_INTENT, id);
    struct presence result = {0};
    TWOPC_EACH(database, shard->intents.databases) {
        const struct presence record = presence_of(shard, space_of_elements((uint32_t)database),
                                                   key);
        result.is_applied |= record.is_applied;
        result.is_in_view |= record.is_in_view;
    }
    return result;
}

static void check_participant_intent(const struct shard *shard,
                                     const struct participant *participant, struct buf *scratch)
{
    const struct presence intent = intent_presence(shard, &participant->entry.id, scratch);
    if (participant->stage == STAGE_RESOLVED) {
        CHECK(!intent.is_in_view);
        return;
    }

    /* The coordinator may commit on this vote, so the intent must survive the loss of this leader. */
    if (participant->link.last_type == TWOPC_PREPARED || participant->stage == STAGE_IN_DOUBT) {
        CHECK(intent.is_applied);
        CHECK(intent.is_in_view);
    }
    /* A participant without a record ends without resolving anything. */
    if (participant->stage <= STAGE_RUNNING && participant->record.size == 0)
        CHECK(!intent.is_in_view);
}

/* The keys of an intent without a participant would stay locked until the next election. So would those of a lock
 * without a record, and for good. */
static void check_stored_intents(const struct twopc *twopc)
{
    struct store *store = twopc->shard->store;
    struct intent_id id;
    bool has_record = false;
    bool has_lock = false;
    TWOPC_EACH(database, twopc->shard->intents.databases) {
        struct intent_walk walk = intent_walk(store, (uint32_t)database, ELEMENT_INTENT);
        while (intent_next_id(&walk, &id)) {
            CHECK(twopc_find(&twopc->participants, &id) != NULL);
            has_record = true;
        }

        walk = intent_walk(store, (uint32_t)database, ELEMENT_WIDE_LOCK);
        while (intent_next_id(&walk, &id)) CHECK(twopc_find(&twopc->participants, &id) != NULL);

        walk = intent_walk(store, (uint32_t)database, ELEMENT_LOCK);
        has_lock |= intent_next(&walk);
    }
    if (has_lock) CHECK(has_record);
}

static void check_decision(const struct shard *shard, const struct decision *decision,
                           struct buf *scratch)
{
    const struct slice key = intent_decision_key(scratch, &decision->entry.id);
    const struct presence record = presence_of(shard, RESERVED_SPACE, key);

    /* The next leader would answer ABORT to the participants that have not heard COMMIT. */
    if (decision->is_checked) CHECK(record.is_in_view);
    if (decision->batch == 0) {
        CHECK(decision->is_checked);
        CHECK(record.is_applied);
    } else {
        CHECK(decision->waiting != 0); /* No participant can have acknowledged it yet. */
    }
}

/* The query for a committed transaction without an entry would be answered with ABORT. */
static void check_stored_decisions(const struct twopc *twopc)
{
    struct intent_walk walk = intent_walk_decisions(twopc->shard->store);
    struct intent_id id;
    while (intent_next_id(&walk, &id)) {
        if (presence_of(twopc->shard, RESERVED_SPACE, keydir_entry_key(walk.entry)).is_in_view)
            CHECK(twopc_find(&twopc->decisions, &id) != NULL);
    }
}

static void check_store(const struct twopc *twopc)
{
    struct buf scratch = {0};
    LIST_EACH(const struct participant, participant, &twopc->participants.all, entry.all)
        check_participant_intent(twopc->shard, participant, &scratch);
    LIST_EACH(const struct decision, decision, &twopc->decisions.all, entry.all)
        check_decision(twopc->shard, decision, &scratch);
    buf_close(&scratch);

    check_stored_intents(twopc);
    check_stored_decisions(twopc);
}

/* ---- the shard ------------------------------------------------------------------------------- */

/* A deposed leader may apply its successor's entries before it drops its state. */
static bool leads(const struct twopc *twopc)
{
    const struct shard *shard = twopc->shard;
    return shard->was_ready && replica_ready(shard->replica) &&
           replica_term(shard->replica) == twopc->term;
}

void twopc_check(const struct core *core)
{
    const struct twopc *twopc = core->sharding->twopc;
    if (twopc == NULL) return;

    check_twopc_table(twopc, &twopc->coordinators);
    check_twopc_table(twopc, &twopc->participants);
    check_twopc_table(twopc, &twopc->decisions);
    CHECK(twopc->answers.size % sizeof(struct twopc_queued_answer) == 0);
    if (!twopc->is_active) CHECK(twopc->answers.size == 0);

    LIST_EACH(const struct coordinator, coordinator, &twopc->coordinators.all, entry.all)
        check_coordinator(twopc, coordinator);
    LIST_EACH(const struct participant, participant, &twopc->participants.all, entry.all)
        check_participant(twopc, participant);
    check_participant_queues(twopc);
    read_admission_check(&twopc->shard->distributed.reads);

    if (leads(twopc)) check_store(twopc);
}
