#include "node/monitoring/stages.h"

#include "node/engine/blocking.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/probe.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "storage/base/hash.h"
#include "storage/store_disk.h"

#define SECOND_MS 1000u
#define INTERVAL_MAX (1u << 20)

void stages_init(struct stages *stages, uint64_t seed)
{
    const struct stages_sampler all = {.left = 1, .interval = 1};
    *stages = (struct stages){.reads = all, .entries = all, .random = seed};
}

static bool is_timed_by_store(enum stages_stage stage)
{
    return stage == STAGE_LOG_WRITE || stage == STAGE_SYNC;
}

void stages_reset(struct stages *stages)
{
    memset(stages->of, 0, sizeof stages->of);
    memset(stages->requests, 0, sizeof stages->requests);
    /* The store's histograms are not reset, so they must not be reported again. */
    for (enum stages_stage stage = 0; stage < STAGE_COUNT; stage++)
        if (!is_timed_by_store(stage)) stages->shard_stages[stage] = (struct latency){.count = 0};
    memset(stages->shard_requests, 0, sizeof stages->shard_requests);
}

uint64_t stages_now(const struct core *core)
{
    const struct net *net = core->net;
    return net->clock_ns != NULL ? net->clock_ns(net->context) : core->now_ms * 1000000;
}

static void add(struct latency *latency, uint64_t from_ns, uint64_t to_ns, uint32_t weight)
{
    latency_add_many(latency, (to_ns - from_ns + 500) / 1000, weight);
}

/* ---- sampling ---------------------------------------------------------------------------------------------- */

static void draw_countdown(struct stages *stages, struct stages_sampler *sampler)
{
    stages->random = hash64_seeded("pick", 4, stages->random);
    sampler->left = 1 + (uint32_t)(stages->random % (2 * sampler->interval - 1));
}

/* Call when the countdown reaches 0. Returns the weight of this sample. */
static uint32_t take_sample(struct stages *stages, struct stages_sampler *sampler)
{
    const uint32_t weight = sampler->interval;
    sampler->weight_sum += weight;
    /* Adapt to a burst before the second ends. */
    if (++sampler->sample_count >= 2 * STAGES_RATE && sampler->interval < INTERVAL_MAX) {
        sampler->interval *= 4;
        sampler->sample_count = STAGES_RATE;
    }
    draw_countdown(stages, sampler);
    return weight;
}

static void adapt(struct stages *stages, struct stages_sampler *sampler)
{
    const uint64_t interval = sampler->weight_sum / STAGES_RATE;
    *sampler = (struct stages_sampler){.interval = interval < INTERVAL_MAX ? (uint32_t)interval
                                                                           : INTERVAL_MAX};
    if (sampler->interval == 0) sampler->interval = 1;
    draw_countdown(stages, sampler);
}

static void drop_sample(struct stages *stages, struct stages_request *request)
{
    *request = stages->samples[--stages->sampled_request_count];
}

/* Sessions have no index by id. */
static void drop_closed_proxies(struct core *core)
{
    struct stages *stages = core->stages;
    for (uint32_t i = stages->sampled_request_count; i > 0; i--) {
        struct stages_request *request = &stages->samples[i - 1];
        bool exists = false;
        if (!request->is_proxy) continue;
        LIST_EACH(struct session, proxy, &core->proxies->all, all)
            exists |= proxy->id == request->session_id;
        if (!exists) drop_sample(stages, request);
    }
}

void stages_tick(struct core *core)
{
    struct stages *stages = core->stages;
    /* Skip under read-only load, or every iteration would do this check. */
    const uint64_t last = store_last_index(core->shard->store);
    stages->times_apply = last != stages->last_index;
    stages->last_index = last;
    if (core->now_ms < stages->second_ms) return;
    stages->second_ms = core->now_ms + SECOND_MS;
    adapt(stages, &stages->reads);
    adapt(stages, &stages->entries);
    drop_closed_proxies(core);
}

/* ---- requests ---------------------------------------------------------------------------------------------- */

static bool is_blocked_elsewhere(const struct session *session)
{
    return session_route_wait(session) != ROUTE_RUNS;
}

void stages_arrived(struct core *core, struct session *session, uint64_t size)
{
    struct stages *stages = core->stages;
    for (uint32_t i = 0; session->is_followed && i < stages->sampled_request_count; i++) {
        struct stages_request *request = &stages->samples[i];
        if (request->session_id == session->id && request->phase == STAGES_QUEUED)
            request->mark += size;
    }
    if (stages->reads.left != 0) return;
    const uint32_t weight = take_sample(stages, &stages->reads);
    if (stages->sampled_request_count == STAGES_SAMPLES_MAX || blocking_is_blocked(session) ||
        is_blocked_elsewhere(session))
        return;
    stages->samples[stages->sampled_request_count++] = (struct stages_request){
        .session_id = session->id,
        .weight = weight,
        .arrived_ns = stages_now(core),
        .has_socket = session_has_socket(session)};
    session->is_followed = true;
}

void stages_input_left(struct core *core, const struct session *session)
{
    struct stages *stages = core->stages;
    for (uint32_t i = stages->sampled_request_count; i > 0; i--) {
        struct stages_request *request = &stages->samples[i - 1];
        if (request->session_id == session->id && request->phase == STAGES_QUEUED)
            drop_sample(stages, request);
    }
}

void stages_input_moved(struct core *core, struct session *session, uint64_t size)
{
    if (size > 0 && --core->stages->reads.left == 0) stages_arrived(core, session, size);
}

static uint64_t accepted_count(const struct session *session)
{
    return session->command_count - session->returned_count;
}

/* Returns the number of commands whose replies other nodes or shards owe. */
static uint64_t remote_count(const struct session *session)
{
    return session->forward.queue.count + session->local_replies.count +
           (session->route != NULL ? session->route->pending_count : 0);
}

static bool is_remote_write(const struct session *session)
{
    if (session_is_forwarding(session)) return pending_last(&session->forward.queue)->is_write;
    if (session->route->queue.count > 0) return pending_last(&session->route->queue)->is_write;
    /* It goes to several shards. */
    return session->guess != NULL && (session->guess->flags & CMD_WRITE) != 0;
}

/* The sampled request is the last command that @session has run. */
static void leave_queue(struct stages *stages, struct stages_request *request,
                        struct session *session, uint64_t begun_ns, uint64_t now_ns)
{
    if (request->phase_ns != 0) begun_ns = request->phase_ns;
    /* The input may have come back from a shard while the session was being served. */
    if (begun_ns < request->arrived_ns) begun_ns = request->arrived_ns;
    add(&stages->of[STAGE_QUEUE], request->arrived_ns, begun_ns, request->weight);
    if (session_awaits_replies(session)) {
        request->phase = STAGES_FORWARDED;
        request->mark = accepted_count(session);
        request->kind = is_remote_write(session) ? STAGES_WRITE : STAGES_READ;
        return;
    }
    add(&stages->of[STAGE_EVALUATE], begun_ns, now_ns, request->weight);
    const bool wrote = session->wait_count > 0 && session_last_wait(session)->wrote;
    request->phase = STAGES_HELD;
    request->mark = session_end(session);
    request->kind = wrote ? STAGES_WRITE : STAGES_READ;
}

static bool is_blocked(struct session *session)
{
    return blocking_is_blocked(session) || is_blocked_elsewhere(session) ||
           (session_is_forwarding(session) && pending_last(&session->forward.queue)->may_block);
}

/* The session's first command runs over several event loop iterations. */
static bool is_time_sliced(const struct session *session)
{
    const struct head *head = &session->head;
    return head->task.is_long || head->task.job != NULL || head->query != NULL ||
           head->scan != NULL || head->fetch != NULL || head->prepare != NULL ||
           head->estimate != NULL;
}

static void proxy_served(struct stages *stages, struct session *proxy, uint64_t begun_ns,
                         uint64_t now_ns, bool has_run)
{
    if (proxy->is_followed) {
        if (!has_run && is_time_sliced(proxy)) return;
        proxy->is_followed = false;
        for (uint32_t i = 0; i < stages->sampled_request_count; i++) {
            struct stages_request *request = &stages->samples[i];
            if (request->session_id != proxy->id) continue;
            if (has_run)
                add(&stages->of[STAGE_EVALUATE], request->phase_ns, now_ns, request->weight);
            drop_sample(stages, request);
            return;
        }
        return;
    }
    const uint32_t weight = take_sample(stages, &stages->reads);
    if (probe_owns(proxy)) return;
    if (is_time_sliced(proxy) && stages->sampled_request_count < STAGES_SAMPLES_MAX) {
        stages->samples[stages->sampled_request_count++] = (struct stages_request){
            .session_id = proxy->id, .weight = weight, .phase_ns = begun_ns, .is_proxy = true};
        proxy->is_followed = true;
    } else if (has_run) {
        add(&stages->of[STAGE_EVALUATE], begun_ns, now_ns, weight);
    }
}

void stages_served(struct core *core, struct session *session, uint64_t begun_ns, bool has_run)
{
    struct stages *stages = core->stages;
    const uint64_t now_ns = stages_now(core);
    if (session_is_proxy(session)) {
        proxy_served(stages, session, begun_ns, now_ns, has_run);
        return;
    }
    const bool is_partial = session->begun_ms != 0 && list_empty(&session->ready);
    session->is_followed = false;
    for (uint32_t i = stages->sampled_request_count; i > 0; i--) {
        struct stages_request *request = &stages->samples[i - 1];
        if (request->session_id != session->id || request->phase != STAGES_QUEUED) continue;
        const bool is_consumed = session_input(session) <= request->mark || is_partial;
        if (is_blocked(session) || (is_consumed && !has_run)) {
            drop_sample(stages, request);
        } else if (is_consumed) {
            leave_queue(stages, request, session, begun_ns, now_ns);
        } else {
            if (request->phase_ns == 0 && is_time_sliced(session)) request->phase_ns = begun_ns;
            session->is_followed = true;
        }
    }
}

/* Returns true if the request's reply has been sent. */
static bool advance_request(struct core *core, struct stages_request *request,
                            const struct session *session)
{
    struct stages *stages = core->stages;
    /* A handoff counts as a pending command, but begins only when no reply is outstanding. */
    const bool is_handed_off = session->route != NULL && session->route->is_pipe;
    if (request->phase == STAGES_FORWARDED &&
        (is_handed_off || accepted_count(session) >= request->mark + remote_count(session))) {
        request->phase = STAGES_HELD;
        request->mark = session_end(session);
    }
    if (request->phase < STAGES_HELD) return false;
    /* An error that replaces a reply may be shorter. */
    if (request->mark > session_end(session)) request->mark = session_end(session);
    if (request->phase == STAGES_HELD && session->released >= request->mark) {
        request->phase = STAGES_RELEASED;
        request->phase_ns = stages_now(core);
    }
    if (session->sent < request->mark) return false;
    if (!request->has_socket) return true;
    const uint64_t now_ns = stages_now(core);
    add(&stages->of[STAGE_REPLY], request->phase_ns, now_ns, request->weight);
    add(&stages->requests[request->kind], request->arrived_ns, now_ns, request->weight);
    return true;
}

void stages_update(struct core *core)
{
    struct stages *stages = core->stages;
    for (uint32_t i = stages->sampled_request_count; i > 0; i--) {
        struct stages_request *request = &stages->samples[i - 1];
        if (request->is_proxy) continue;
        const struct session *session = sessions_find(core, request->session_id);
        if (session == NULL || advance_request(core, request, session))
            drop_sample(stages, request);
    }
}

/* ---- entries ----------------------------------------------------------------------------------------------- */

void stages_proposed(struct core *core)
{
    struct stages *stages = core->stages;
    stages->batch_count = core->shard->batch_count;
    if (--stages->entries.left != 0) return;
    const uint32_t weight = take_sample(stages, &stages->entries);
    if (stages->term != core->shard->term) stages->entry_count = 0;
    if (stages->entry_count == STAGES_SAMPLES_MAX) return;
    stages->term = core->shard->term;
    stages->entry_samples[stages->entry_count++] = (struct stages_entry){
        .index = store_last_index(core->shard->store),
        .proposed_ns = stages_now(core),
        .weight = weight,
        .is_replicated = peers_other_voters(core->peers) == 0};
}

/* Together with this node, these voters form a quorum. */
static bool is_replicated(const struct core *core, uint64_t index)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer_exists(peer) || (peer->votes & PEER_VOTES_NEWEST) == 0) continue;
        count += replica_match(core->shard->replica, peer->identity.node_id) >= index;
    }
    return count >= peers_voters(core->peers) / 2;
}

struct stages_before stages_before_log(struct core *core)
{
    struct stages *stages = core->stages;
    const uint64_t applied = store_applied_index(core->shard->store);
    if (applied < store_last_index(core->shard->store)) {
        return (struct stages_before){.ns = stages_now(core), .applied = applied};
    }
    stages->entry_count = 0; /* The entries were truncated. */
    return (struct stages_before){.ns = 0};
}

void stages_after_log(struct core *core, const struct stages_before *before)
{
    struct stages *stages = core->stages;
    const struct shard *shard = core->shard;
    if (before->ns == 0 || shard->store == NULL || shard->replica == NULL) return;
    const uint64_t applied = store_applied_index(shard->store);
    if (applied > before->applied) {
        add(&stages->of[STAGE_APPLY], before->ns, stages_now(core), 1);
        stages->times_apply = false;
    }
    if (replica_term(shard->replica) != stages->term ||
        replica_role(shard->replica) != REPLICA_LEADER) {
        stages->entry_count = 0;
    }
    for (uint32_t i = stages->entry_count; i > 0; i--) {
        struct stages_entry *entry = &stages->entry_samples[i - 1];
        if (!entry->is_replicated && is_replicated(core, entry->index)) {
            entry->is_replicated = true;
            add(&stages->of[STAGE_REPLICATE], entry->proposed_ns, before->ns, entry->weight);
        }
        if (replica_committed(shard->replica) < entry->index) continue;
        if (store_placeable_index(shard->store) < entry->index) continue;
        add(&stages->of[STAGE_COMMIT], entry->proposed_ns, before->ns, entry->weight);
        *entry = stages->entry_samples[--stages->entry_count];
    }
}

/* ---- results ----------------------------------------------------------------------------------------------- */

const char *stages_name(enum stages_stage stage)
{
    static const char *const names[STAGE_COUNT] = {"queue",     "evaluate", "log_write", "sync",
                                                   "replicate", "commit",   "apply",     "reply"};
    return names[stage];
}

const struct latency *stages_of(const struct core *core, enum stages_stage stage)
{
    if (!is_timed_by_store(stage)) return &core->stages->of[stage];
    return store_write_part(core->shard->store, stage == STAGE_SYNC);
}

struct latency stages_node_stage(const struct core *core, enum stages_stage stage)
{
    struct latency total = *stages_of(core, stage);
    if (core->shard->id == 0) latency_merge(&total, &core->stages->shard_stages[stage]);
    return total;
}

struct latency stages_node_requests(const struct core *core, enum stages_kind kind)
{
    struct latency total = core->stages->requests[kind];
    if (core->shard->id == 0) latency_merge(&total, &core->stages->shard_requests[kind]);
    return total;
}

bool stages_drain(struct core *core, struct buf *out)
{
    struct stages *stages = core->stages;
    bool has_increases = false;
    for (enum stages_stage stage = 0; stage < STAGE_COUNT; stage++)
        has_increases |= latency_put_increase(stages_of(core, stage), &stages->shard_stages[stage],
                                              out);
    for (enum stages_kind kind = 0; kind < STAGES_KINDS; kind++)
        has_increases |= latency_put_increase(&stages->requests[kind],
                                              &stages->shard_requests[kind], out);
    return has_increases;
}

void stages_merge(struct core *core, struct reader *reader)
{
    for (enum stages_stage stage = 0; stage < STAGE_COUNT; stage++)
        latency_read_increase(reader, &core->stages->shard_stages[stage]);
    for (enum stages_kind kind = 0; kind < STAGES_KINDS; kind++)
        latency_read_increase(reader, &core->stages->shard_requests[kind]);
}
