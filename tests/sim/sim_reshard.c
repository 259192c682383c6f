#include "tests/sim/sim_reshard.h"

#include <stdio.h>

#include "node/session/session.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 1500u
#define POLL_MS 60u
#define SETUP_MS 20000u
#define SHARDS_WANTED 3u

static uint32_t below(struct sim *sim, uint64_t bound)
{
    return (uint32_t)prng_below(&sim->reshard.prng, bound);
}

static uint32_t shard_count(const struct shard_map *map)
{
    uint32_t count = 1;
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++)
        count += map->shards[id].state == SHARD_ACTIVE;
    return count;
}

static uint32_t shard_other_than(struct sim *sim, const struct shard_map *map, uint32_t except)
{
    uint32_t chosen = 0;
    for (uint32_t id = 0, seen = 0; id < SHARDS_MAX; id++) {
        if (id != except && map->shards[id].state == SHARD_ACTIVE && below(sim, ++seen) == 0)
            chosen = id;
    }
    return chosen;
}

static void relocate(struct sim *sim, const struct shard_map *map, uint32_t database,
                     uint32_t target)
{
    sim_session_send(sim->reshard.session, "KV.SHARD %s %u %u CONFIRM",
                     map->is_split[database] ? "MERGE" : "MOVE", database, target);
}

/* The workloads of jobs and large transactions need one clock for expiry, so their databases are never split. */
static void migrate(struct sim *sim, const struct shard_map *map)
{
    uint32_t database = 0;
    bool may_split = true;
    if (sim->reshard.database_count > 0) {
        database = below(sim, sim->reshard.database_count);
    } else if (sim->large.is_on && below(sim, 3) == 0) {
        database = SIM_LARGE_DATABASE + (below(sim, 4) == 0);
        may_split = false;
    } else if (sim->jobs.is_on && below(sim, 3) == 0) {
        database = SIM_JOBS_DATABASE;
        may_split = false;
    } else if (sim->types.is_on && below(sim, 4) > 0) {
        database = sim->types.databases[below(sim, 3) == 0];
    }
    const uint32_t target = shard_other_than(sim, map,
                                             map->owners[database][below(sim, SLOT_COUNT)]);
    if (!may_split || below(sim, 2) == 0) {
        relocate(sim, map, database, target);
    } else if (below(sim, 2) == 0) {
        sim_session_send(sim->reshard.session, "KV.SHARD SPLIT %u", database);
    } else {
        sim_session_send(sim->reshard.session, "KV.SHARD SPLIT %u SHARDS %u,%u", database, target,
                         shard_other_than(sim, map, target));
    }
}

static void change_rules(struct sim *sim, const struct shard_map *map)
{
    static const char *const patterns[] = {"2 S*: H*:", "3 L Z X AS queue", "1 *:", "3 E G P",
                                           "2 *:m1 N AS low"};
    const uint32_t database = below(sim, sim->reshard.database_count);
    const struct slot_rules *rules = &map->rules[database];
    const char *pattern = rules->count > 0 ? rules->list[below(sim, rules->count)].pattern : "";
    sim->reshard.is_changing_rules = true;
    if (pattern[0] != 0 && below(sim, 3) == 0) {
        sim_session_send(sim->reshard.session, "KV.SHARD UNGROUP %u %s", database, pattern);
    } else if (below(sim, 5) == 0) {
        sim_session_send(sim->reshard.session, "KV.SHARD SPLIT %u ONLY 3 S H %c", database,
                         "LZX"[below(sim, 3)]);
    } else {
        sim_session_send(sim->reshard.session, "KV.SHARD GROUP %u %s", database,
                         patterns[below(sim, sizeof patterns / sizeof patterns[0])]);
    }
}

/* An uneven placement gives REBALANCE replicas to move. */
static void add(struct sim *sim)
{
    sim_session_send(sim->reshard.session, "KV.SHARD ADD%s",
                     sim->node_count > 3 && below(sim, 3) > 0 ? " REPLICAS n1,n2,n3" : "");
}

/* In half of the runs, the main workload crosses shards before the first fault. */
static bool has_first_split(const struct sim *sim)
{
    return !sim->reshard.splits_first || sim->counts.reshards[SHARD_OPERATION_SPLIT] > 0;
}

static void submit(struct sim *sim, const struct shard_map *map)
{
    const uint32_t count = shard_count(map);
    const uint32_t roll = below(sim, 100);
    sim->reshard.is_changing_rules = false;
    if (count == 1 || (count < SHARDS_WANTED && roll < 35) ||
        (count == SHARDS_WANTED && roll < 3)) {
        add(sim);
    } else if (sim->reshard.has_rules && below(sim, 2) == 0) {
        change_rules(sim, map);
    } else if (!has_first_split(sim)) {
        sim_session_send(sim->reshard.session, "KV.SHARD SPLIT %u", sim->types.databases[0]);
    } else if (sim->jobs.is_on && roll < 50 &&
               map->owners[SIM_JOBS_DATABASE][0] != map->owners[SIM_JOBS_DATABASE + 1][0]) {
        relocate(sim, map, SIM_JOBS_DATABASE + 1, map->owners[SIM_JOBS_DATABASE][0]);
    } else if (roll >= 92) {
        sim_session_send(sim->reshard.session, "KV.SHARD REMOVE %u CONFIRM",
                         shard_other_than(sim, map, 0));
    } else if (roll >= 84) {
        sim_session_send(sim->reshard.session, "KV.SHARD REBALANCE");
    } else {
        migrate(sim, map);
    }
}

static bool is_explained(const struct sim *sim, const char *error)
{
    return (sim->reshard.has_canceled && strstr(error, "cancel") != NULL) ||
           (sim->counts.disk_full > 0 && strstr(error, "NOSPACE") != NULL) ||
           (sim->nodes[0].config.max_index_memory != 0 && strstr(error, "OOM") != NULL) ||
           (sim->members.is_on && strstr(error, "node was removed") != NULL);
}

static void note_finished(struct sim *sim, const struct shard_operation *operation)
{
    struct sim_reshard *reshard = &sim->reshard;
    if (operation->is_running || operation->id <= reshard->finished_id) return;
    reshard->finished_id = operation->id;
    if (operation->error[0] == 0) {
        sim->counts.reshards[operation->kind]++;
    } else if (!is_explained(sim, operation->error)) {
        sim_fail(sim, "a resharding operation failed: %s", operation->error);
    }
}

static void step(struct sim *sim)
{
    struct sim_reshard *reshard = &sim->reshard;
    const struct shard_map *map = sim_shard_map(sim);
    const bool is_running = map != NULL && map->operation.is_running;
    if (map != NULL) note_finished(sim, &map->operation);
    sim_session_disconnect(reshard->session);
    sim_session_wake_in(reshard->session, 1 + below(sim, POLL_MS));
    if (reshard->stays_split && has_first_split(sim)) reshard->is_final = true;
    if (reshard->is_final || (is_running && below(sim, 200) > 0)) return;
    if (!sim_session_connect(reshard->session, below(sim, sim->node_count))) return;
    sim_session_wake_in(reshard->session, PATIENCE_MS);
    if (is_running) {
        reshard->has_canceled = true;
        sim_session_send(reshard->session, "KV.SHARD CANCEL");
    } else {
        submit(sim, map);
    }
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct sim *sim = session->sim;
    if (is_timer) {
        step(sim);
        return;
    }
    const char *reply = sim_session_receive(session, 0);
    if (reply[0] == 0 && session->conn != NULL) return;
    sim_note(sim, "resharding: %s", reply);
    /* A split that was canceled after its last step leaves nothing to do for the next one. */
    if (strstr(reply, "\"operation\":0,") != NULL && !sim->reshard.is_changing_rules)
        sim->reshard.splits_first = false;
    sim_session_wake_in(session, 1 + below(sim, POLL_MS));
}

static bool is_sharded(struct sim *sim)
{
    return shard_count(sim_shard_map(sim)) > 1 && has_first_split(sim);
}

void sim_reshard_start(struct sim *sim)
{
    struct sim_reshard *reshard = &sim->reshard;
    reshard->prng = prng_seed(hash64_seeded("reshard", 7, sim->options.seed));
    reshard->splits_first = below(sim, 2) == 0 || reshard->database_count > 0;
    reshard->session = sim_session_create(sim);
    reshard->session->wake = wake;
    sim_session_wake_in(reshard->session, 0);
    if ((reshard->is_calm || reshard->splits_first || below(sim, 4) > 0) &&
        !sim_run_until_true(sim, SETUP_MS, is_sharded))
        sim_fail(sim, "a healthy cluster could not be sharded");
}

bool sim_reshard_has_slow_reads(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->core_count; i++) {
        if (sim->nodes[i].disk.read_delay != 0) return true;
    }
    return false;
}

void sim_reshard_output(struct sim *sim, uint32_t client, struct slice bytes, bool has_left)
{
    static const char *const errors[] = {"-WRONGSHARD", "-CROSSSLOT", "-CLUSTERDOWN",
                                         "-TRYAGAIN",   "-UNCERTAIN", "-LOADING"};
    const struct sim_reshard *reshard = &sim->reshard;
    /* An error makes a Cluster client reload the topology. */
    if (reshard->session == NULL || sim_session_uses_cluster_port(sim, client) ||
        client == SIM_SESSIONS_FIRST + (uint32_t)(reshard->session - sim->sessions))
        return;
    for (uint32_t i = 0;
         i < (reshard->is_calm && sim->shard_count > 1 ? sizeof errors / sizeof errors[0] : 2);
         i++) {
        const uint8_t *error = memmem(bytes.data, bytes.size, errors[i], strlen(errors[i]));
        if (error == NULL || (has_left && strcmp(errors[i], "-UNCERTAIN") == 0)) continue;
        const struct slice text = slice_of(error, (uint64_t)(bytes.data + bytes.size - error));
        if (sim_reshard_has_slow_reads(sim) &&
            slice_has_prefix(text, slice_text("-UNCERTAIN the change is committed")))
            continue;
        sim_fail(sim, "client %u receives %.*s", client, (int)text.size, (const char *)text.data);
    }
}

bool sim_reshard_needs_token(const struct sim *sim, struct slice error)
{
    return sim->options.shards && memmem(error.data, error.size, "token", strlen("token")) != NULL;
}
