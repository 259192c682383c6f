/* mixed_slow_search.c - a client that does not search never waits for one that does.
 *
 * More searches than a shard has places begin, alone and in transactions. Each is stopped while it executes, which
 * makes it infinitely slow at a random point. Meanwhile the clients continue without searches, and must get all their
 * replies (mixed_client.c). Then the searches must end too. They only read, so the oracle never sees them. */
#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "tests/sim/mixed/mixed_inner.h"

#define SEARCHERS_MAX (JOBS_SNAPSHOT_MAX + 4u)
#define PATTERN_COUNT 60u
#define SHORT_SLICE_UNITS 8u /* Searches, and many commands of the clients, then need places. */
#define STOPPED_UNITS (INT64_MIN / 2)
#define SLICE_US 300u
#define STEP_US 100u
#define START_MS 150u
#define STALL_MS 200u

struct searchers {
    struct mixed *mixed;
    struct prng prng;
    struct sim_session *sessions[SEARCHERS_MAX];
    uint32_t reply_counts[SEARCHERS_MAX];
    uint32_t count;
};

/* ---- stopping searches ----------------------------------------------------------------------- */

/* A crowd is also stopped while it parses, because few searches of so few documents execute long enough to fill the
 * places. Until its snapshot is open, a search keeps its place in the queue of a lock. */
static bool may_stop(const struct searchers *searchers, const struct job *job)
{
    const struct lock_waiter *waiter = lock_waiter_find(job->eval.session);
    if (!job->is_search || !job->reads_snapshot) return false;
    return job->snapshot != NULL ||
           (searchers->count == SEARCHERS_MAX && (waiter == NULL || waiter->claims == NULL));
}

/* A stopped search gets no slice, but is dropped as usual if its snapshot is lost. */
static void stop_searches(struct searchers *searchers, struct sim_node *node)
{
    const struct jobs *jobs = &node->core->shard->jobs;
    for (uint32_t i = 0; i < jobs->count; i++) {
        struct job *job = jobs->list[i];
        if (!may_stop(searchers, job) || job->wait != WAIT_RUNNING ||
            job->credit_units < STOPPED_UNITS / 2 || prng_below(&searchers->prng, 6) != 0)
            continue;
        job->credit_units = STOPPED_UNITS;
        node->sim->counts.mixed_stopped_searches++;
    }
}

static void resume_searches(struct sim *sim)
{
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        const struct jobs *jobs = node->core != NULL ? &node->core->shard->jobs : NULL;
        for (uint32_t i = 0; jobs != NULL && i < jobs->count; i++) jobs->list[i]->credit_units = 0;
    }
}

/* A core with many searches rightly never sleeps. */
static void run_for(struct searchers *searchers, uint64_t ms)
{
    struct sim *sim = searchers->mixed->sim;
    for (const uint64_t end = sim->now + ms * SIM_MS; sim->now < end && !sim->has_failed;) {
        sim_run_until(sim, sim->now + STEP_US);
        for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
            if (node->core == NULL) continue;
            if (node->core->shard->jobs.count > 0) node->spin_count = 0;
            if (searchers->mixed->has_slow_searches) stop_searches(searchers, node);
        }
    }
}

static void pause_clients(struct searchers *searchers)
{
    struct mixed *mixed = searchers->mixed;
    mixed->is_stopping = true;
    while (!mixed_client_are_idle(mixed) && !mixed->sim->has_failed) run_for(searchers, 1);
}

/* ---- the searchers --------------------------------------------------------------------------- */

/* Returns the number of replies. A watched transaction takes locks even within one shard. */
static uint32_t send_search(struct searchers *searchers, struct sim_session *session)
{
    static const struct {
        const char *before, *after;
        uint32_t reply_count;
    } forms[] = {{"", "", 1},
                 {"", "", 1},
                 {"MULTI\r\n", "\r\nEXEC", 3},
                 {"WATCH unused\r\nMULTI\r\nGET unused\r\n", "\r\nEXEC", 5}};
    const uint64_t form = prng_below(&searchers->prng, sizeof forms / sizeof forms[0]);
    const bool is_of_vectors = prng_below(&searchers->prng, 2) == 0;
    struct buf query = {0};
    buf_text(&query, "(@tag:{a|b}");
    for (uint32_t i = 0; i < PATTERN_COUNT; i++) buf_printf(&query, "|*o%u*", i);
    buf_text(&query, is_of_vectors ? ")=>[KNN 2 @v $q]" : ")");
    sim_session_send(session, "%sFT.SEARCH docs '%.*s' TIMEOUT 0 PARAMS 2 q ab DIALECT 2%s",
                     forms[form].before, (int)query.size, (const char *)query.data,
                     forms[form].after);
    buf_close(&query);
    return forms[form].reply_count;
}

static void start_searchers(struct searchers *searchers)
{
    struct mixed *mixed = searchers->mixed;
    const uint32_t crowded = sim_leader(mixed->sim) % mixed->sim->node_count;
    searchers->count = prng_below(&searchers->prng, 2) == 0 ? SEARCHERS_MAX : 4;
    for (uint32_t i = 0; i < searchers->count; i++) {
        struct sim_session *session = searchers->sessions[i] = sim_session_create(mixed->sim);
        if (!sim_session_connect(session, i < 3 ? i % mixed->sim->node_count : crowded))
            sim_fail(mixed->sim, "a healthy node accepts no connection");
        sim_session_send(session, "SELECT %u", i < 4 ? i % mixed->features.database_count : 0);
        searchers->reply_counts[i] = 1 + send_search(searchers, session);
    }
}

static void finish_searchers(struct searchers *searchers)
{
    struct mixed *mixed = searchers->mixed;
    const uint64_t end_ms = mixed_now_ms(mixed) + 4 * mixed_client_patience_ms(mixed);
    for (uint32_t i = 0; i < searchers->count; i++) {
        while (searchers->reply_counts[i] > 0 && !mixed->sim->has_failed) {
            const char *reply = sim_session_receive(searchers->sessions[i], 0);
            if (strstr(reply, "-ERR") != NULL || (reply[0] == 0 && mixed_now_ms(mixed) > end_ms))
                sim_fail(mixed->sim, "a slow search fails: %s", reply[0] == 0 ? "no reply" : reply);
            if (reply[0] == 0) run_for(searchers, 1);
            searchers->reply_counts[i] -= reply[0] != 0;
        }
        sim_session_close(searchers->sessions[i]);
    }
}

static void set_slice_units(struct sim *sim, uint32_t units)
{
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.slice_units = units;
}

void mixed_slow_search_run(struct mixed *mixed)
{
    struct sim *sim = mixed->sim;
    struct searchers searchers = {.mixed = mixed, .prng = prng_seed(prng_next(&mixed->prng))};
    const uint32_t slice_units = sim->nodes[0].config.slice_units;
    const uint64_t slice_time = sim->slice_time;
    pause_clients(&searchers);
    sim->slice_time = SLICE_US;
    mixed->has_slow_searches = true;
    set_slice_units(sim, SHORT_SLICE_UNITS);
    start_searchers(&searchers);
    run_for(&searchers, START_MS);

    sim_note(sim, "the clients run beside stopped searches");
    mixed_client_resume_all(mixed);
    run_for(&searchers, STALL_MS);
    pause_clients(&searchers);

    sim_note(sim, "the searches continue");
    mixed->has_slow_searches = false;
    set_slice_units(sim, slice_units);
    resume_searches(sim);
    finish_searchers(&searchers);
    sim->slice_time = slice_time;
    mixed_client_resume_all(mixed);
}
