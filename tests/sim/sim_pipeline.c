#include "tests/sim/sim_pipeline.h"

#include <inttypes.h>
#include <stdlib.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 1500u

static uint32_t below(struct sim *sim, uint64_t bound)
{
    return (uint32_t)prng_below(&sim->pipeline.prng, bound);
}

static bool is_handing_over(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        const struct migration_record *record = &sim->shards[i].owner.migration;
        if (record->range.database == 0 && !record->is_clean) return true;
    }
    return false;
}

static void reconnect(struct sim *sim, struct sim_session *session)
{
    struct sim_pipeline *pipeline = &sim->pipeline;
    if (pipeline->reply_count < pipeline->sent_count) {
        pipeline->generation++;
        pipeline->reply_count = pipeline->sent_count;
        memset(pipeline->keys, 0, sizeof pipeline->keys);
    }
    pipeline->progress_at = sim->now;
    (void)sim_session_connect(session, below(sim, sim->node_count)); /* The timer retries. */
}

static void send_next(struct sim *sim, struct sim_session *session)
{
    struct sim_pipeline *pipeline = &sim->pipeline;
    const bool is_idle = pipeline->sent_count == pipeline->reply_count;
    sim_session_wake_in(session, 1 + below(sim, is_handing_over(sim) ? 3 : 30));
    if (session->conn == NULL || (is_idle && below(sim, 30) == 0) ||
        sim->now > pipeline->progress_at + PATIENCE_MS * SIM_MS)
        reconnect(sim, session);
    if (session->conn == NULL || pipeline->sent_count - pipeline->reply_count == SIM_PIPELINE_DEPTH)
        return;
    struct sim_pipeline_request *request =
        &pipeline->requests[pipeline->sent_count++ % SIM_PIPELINE_DEPTH];
    request->key = (uint8_t)below(sim, SIM_PIPELINE_KEYS);
    request->is_read = below(sim, 10) == 0;
    if (request->is_read) {
        sim_session_send(session, "KV.GET p%" PRIu64 ".%u", pipeline->generation, request->key);
    } else {
        sim_session_send(session, "SET p%" PRIu64 ".%u %" PRIu64 " GET", pipeline->generation,
                         request->key, pipeline->sent_count);
    }
}

static void take_reply(struct sim *sim, const struct resp_node *reply)
{
    struct sim_pipeline *pipeline = &sim->pipeline;
    CHECK(pipeline->reply_count < pipeline->sent_count);
    const struct sim_pipeline_request request =
        pipeline->requests[pipeline->reply_count++ % SIM_PIPELINE_DEPTH];
    struct sim_pipeline_key *key = &pipeline->keys[request.key];
    const struct resp_node *text = reply + (reply->kind == RESP_ARRAY);
    pipeline->progress_at = sim->now;
    if (reply->kind == RESP_ERROR) return;
    const uint64_t value = text->kind == RESP_NULL
                               ? 0
                               : strtoull((const char *)text->text.data, NULL, 10);
    if (value != key->value && (value != 0 || sim->clients.flush_count == 0)) {
        sim_fail(sim,
                 "command %" PRIu64 " of a pipeline sees write %" PRIu64 " instead of %" PRIu64,
                 pipeline->reply_count, value, key->value);
    }
    sim->counts.pipelined++;
    if (!request.is_read) {
        key->value = pipeline->reply_count;
        key->revision_min++;
    } else if (value != 0) {
        const uint64_t revision = (uint64_t)reply[2].integer;
        if (revision < key->revision_min)
            sim_fail(sim, "a key has revision %" PRIu64 " instead of at least %" PRIu64, revision,
                     key->revision_min);
        key->revision_min = revision;
    }
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct sim *sim = session->sim;
    for (const char *reply; (reply = sim_session_receive(session, 0))[0] != 0;) {
        if (strncmp(reply, "-UNCERTAIN", strlen("-UNCERTAIN")) == 0) {
            sim_session_disconnect(session);
        } else {
            take_reply(sim, session->reply.nodes);
        }
    }
    if (is_timer && !sim->reshard.is_final) send_next(sim, session);
}

void sim_pipeline_start(struct sim *sim)
{
    struct sim_session *session = sim_session_create(sim);
    sim->pipeline.prng = prng_seed(hash64_seeded("pipeline", 8, sim->options.seed));
    session->wake = wake;
    sim_session_wake_in(session, 0);
}
