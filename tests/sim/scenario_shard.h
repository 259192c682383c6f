/* scenario_shard.h - helpers for scenarios with several shards. */
#ifndef KV_TESTS_SIM_SCENARIO_SHARD_H
#define KV_TESTS_SIM_SCENARIO_SHARD_H

#include "tests/sim/scenario.h"

#define SCENARIO_REPLY_MS 10000u
#define SCENARIO_OPERATION_MS 60000u

/* Submits "KV.SHARD @arguments" and returns the operation's id, or 0 if there is nothing to do. */
static inline uint64_t scenario_shard_submit(struct sim *sim, const char *arguments)
{
    char line[128];
    (void)snprintf(line, sizeof line, "KV.SHARD %s", arguments);
    const char *reply = scenario_ask(sim, NOBODY, line);
    if (reply[0] != '$') sim_fail(sim, "%s: %s", line, reply);
    scenario_healthy(sim);
    return sim_shard_number(reply, "operation");
}

/* Waits for the operation @id, which must succeed. */
static inline void scenario_shard_wait(struct sim *sim, uint64_t id)
{
    const uint64_t end = sim->now + SCENARIO_OPERATION_MS * SIM_MS;
    while (id != 0 && !sim->has_failed) {
        const char *reply = scenario_ask(sim, NOBODY, "KV.SHARD LIST");
        const char *operation = strstr(reply, "\"operation\"");
        const bool is_current = operation != NULL && sim_shard_number(operation, "id") >= id;
        if (is_current && strstr(operation, "\"done\"") != NULL) return;
        if (sim->now > end || (is_current && strstr(operation, "\"failed\"") != NULL))
            sim_fail(sim, "the operation did not succeed: %s",
                     operation != NULL ? operation : reply);
        sim_run_for(sim, 20);
    }
    scenario_healthy(sim);
}

static inline void scenario_shard_run(struct sim *sim, const char *arguments)
{
    scenario_shard_wait(sim, scenario_shard_submit(sim, arguments));
}

/* Starts a cluster with the shards 0 to @shards - 1. Shard 0 owns all slots. */
static inline struct sim *scenario_shard_begin(uint32_t nodes, uint32_t shards, uint64_t seed)
{
    struct sim *sim = scenario_begin(nodes, nodes, seed);
    for (uint32_t i = 1; i < shards; i++) scenario_shard_run(sim, "ADD");
    return sim;
}

static inline struct sim_session *scenario_connect(struct sim *sim, uint32_t node)
{
    struct sim_session *session = sim_session_create(sim);
    EXPECT_TRUE(sim_session_connect(session, node));
    return session;
}

/* Sends one command and returns its reply, without retries. */
static inline const char *scenario_call(struct sim_session *session, const char *line)
{
    sim_session_send(session, "%s", line);
    const char *reply = sim_session_receive(session, SCENARIO_REPLY_MS);
    scenario_healthy(session->sim);
    return reply;
}

#endif
