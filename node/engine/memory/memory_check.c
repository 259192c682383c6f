#include "node/engine/memory/memory_check.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/uploads.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/memory/memory_inner.h"
#include "node/engine/shard.h"
#include "node/runtime/net.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"

/* ---- promises of index memory ---------------------------------------------------------------- */

static uint64_t promise_count(const struct memory *memory)
{
    return memory->promises.size / sizeof(struct promise);
}

static const struct promise *promise_at(const struct memory *memory, uint64_t at)
{
    return (const struct promise *)(const void *)memory->promises.data + at;
}

/* Returns the promise that memory_release() would find, or NULL. */
static const struct promise *find_promise(const struct memory *memory, uint64_t id_hash)
{
    for (uint64_t i = 0; i < promise_count(memory); i++) {
        if (promise_at(memory, i)->id_hash == id_hash) return promise_at(memory, i);
    }
    return NULL;
}

static void check_promise_totals(const struct shard *shard)
{
    const struct memory *memory = &shard->memory;
    uint64_t sizes[PROMISE_KINDS] = {0};
    CHECK(memory->promises.size % sizeof(struct promise) == 0);

    for (uint64_t i = 0; i < promise_count(memory); i++) {
        const struct promise *promise = promise_at(memory, i);
        CHECK(promise->size > 0);
        /* A second promise for one id would never be released. */
        CHECK(find_promise(memory, promise->id_hash) == promise);
        if (promise_is_of_transaction(promise)) CHECK(shard->was_ready);
        sizes[promise->kind] += promise->size;
    }

    /* Too much rejects writes that fit, and too little admits writes that a voter cannot apply. */
    CHECK(memcmp(sizes, memory->promised_sizes, sizeof sizes) == 0);
}

static bool is_for_prewrite(const struct promise *promise, const struct prewrite *prewrite)
{
    return promise->id_hash == promise_hash(prewrite_name(prewrite));
}

static bool is_held_by_job(const struct jobs *jobs, const struct promise *promise)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct write_set *write_set = jobs->list[i]->write_set;
        if (write_set != NULL && write_set->holds_promise &&
            is_for_prewrite(promise, &write_set->prewrite))
            return true;
    }
    return false;
}

static bool is_held_by_applied_intent(const struct shard *shard, const struct promise *promise)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct intent_walk walk = intent_walk(shard->store, database, ELEMENT_INTENT);
        while (intent_next(&walk)) {
            if (promise->id_hash == promise_hash(walk.name)) return true;

            /* A record with a prewrite has neither locks nor effects, so it is always inline. */
            const struct keydir_info info = keydir_info(walk.entry);
            struct intent intent;
            if (info.is_inline && intent_decode(info.inline_value, &intent) &&
                is_for_prewrite(promise, &intent.prewrite))
                return true;
        }
    }
    return false;
}

/* A promise without a holder rejects writes until the shard is idle, which a busy one never is. */
static void check_promise_holders(const struct shard *shard)
{
    const struct memory *memory = &shard->memory;
    const struct roll_forward *roll_forward = shard->jobs.roll_forward;
    if (promise_count(memory) == 0) return;

    /* A deposed leader may apply its successor's resolutions before it forgets its promises. */
    if (!replica_ready(shard->replica) || replica_term(shard->replica) != shard->term) return;
    /* Intents can be listed only once they are applied. */
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (intents_are_in_flight(shard, database)) return;
    }

    for (uint64_t i = 0; i < promise_count(memory); i++) {
        const struct promise *promise = promise_at(memory, i);
        if (!promise_is_of_transaction(promise)) continue; /* See indexer_check(). */
        if (roll_forward != NULL && is_for_prewrite(promise, &roll_forward->record)) continue;
        if (!is_held_by_job(&shard->jobs, promise))
            CHECK(is_held_by_applied_intent(shard, promise));
    }
}

/* ---- transaction-memory-limit ---------------------------------------------------------------- */

/* Without its promise, other writers could take the memory that the roll forward needs. */
static void check_prewrite_promise(const struct memory *memory, const struct write_set *write_set)
{
    if (!write_set->holds_promise || write_set->growth.index_size <= 0) return;

    const struct promise *promise = find_promise(memory,
                                                 promise_hash(prewrite_name(&write_set->prewrite)));
    CHECK(promise != NULL);
    CHECK(promise->kind == PROMISE_TRANSACTION);
    CHECK(promise->size == (uint64_t)write_set->growth.index_size);
}

static void check_write_sets(const struct shard *shard)
{
    const struct jobs *jobs = &shard->jobs;
    uint64_t size = 0;
    uint32_t count = 0;
    uint32_t distributed_count = 0;
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct job *job = jobs->list[i];
        if (job->write_set == NULL) continue;
        CHECK(job->write_set->job == &job->eval);
        check_prewrite_promise(&shard->memory, job->write_set);

        size += job->write_set->memory_size;
        count++;
        distributed_count += job_is_distributed(job);
    }

    /* A leak would end with every large transaction rejected, or waiting for its turn. */
    CHECK(size == jobs->write_set_size);
    CHECK(count == jobs->write_set_count);
    CHECK(distributed_count == shard->distributed.write_set_count);
    CHECK(shard->distributed.script_count <= distributed_count);
    CHECK(shard->distributed.script_count <= jobs->script_count);
}

static void check_queued_commands(const struct shard *shard)
{
    const struct jobs *jobs = &shard->jobs;
    uint64_t size = shard->core->sessions->txn_size;
    for (const struct upload *upload = jobs->uploads; upload != NULL; upload = upload->next) {
        /* A second upload of a session would not be dropped with it. */
        CHECK(uploads_find(jobs, upload->session_id) == upload);
        CHECK(upload->bytes.size <= upload->size);
        if (upload->is_refused) CHECK(upload->bytes.size == 0);
        size += upload->bytes.size;
    }
    CHECK(size == jobs->queued_size);
}

/* ---- the shard ------------------------------------------------------------------------------- */

/* A replica that applies more than it was granted takes the memory of another one. */
static void check_ceiling(const struct shard *shard)
{
    const struct ceiling *ceiling = shard->core->net->ceiling;
    if (ceiling == NULL) return;

    const struct ceiling_replica *own = &ceiling->replicas[shard->id];
    CHECK(own->apply_size <= own->granted_size);
}

void memory_check(const struct shard *shard)
{
    check_promise_totals(shard);
    check_promise_holders(shard);
    check_write_sets(shard);
    check_queued_commands(shard);
    check_ceiling(shard);
}
