/* health.c - core 0 collects the measurements, exchanges reports, and acts on its verdict. */
#include "node/monitoring/health_inner.h"

#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/runtime/exit_history.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define REPORT_ROUNDS 4u
#define JITTER_MS 120u
#define STUCK_ROUNDS (HEALTH_IDLE_PROBE_MS / HEALTH_ROUND_MS + 3u)
/* An echo may wait for several iterations, and the kernel makes a busy thread wait longer than an idle one. */
#define WORK_ITERATIONS 4u
#define WORK_SHARE 20u
#define EXITS_WINDOW_MS 300000u
#define STABLE_MS 60000u /* A node that has run for this long has left its crash loop. */
#define CRASHES_MIN 2u
#define UNCLEAN_EXITS_MIN 3u

void health_open(struct core *core)
{
    core->health = mem_zero(sizeof *core->health);
}

void health_close(struct core *core)
{
    mem_free(core->health->node);
    mem_free(core->health);
}

const char *health_cause_text(enum health_cause cause)
{
    static const char *const texts[HEALTH_CAUSES] = {
        [HEALTH_NO_CAUSE] = "this node is healthy",
        [HEALTH_READS_HANG] = "disk reads hang or fail",
        [HEALTH_THREAD_STUCK] = "a thread is stuck",
        [HEALTH_CRASH_LOOP] = "this node has crashed repeatedly",
        [HEALTH_SHARD_UNREACHABLE] = "commands for a shard fail on this node",
        [HEALTH_LINK_DOWN] = "the link to another node is down",
        [HEALTH_CPU_STARVED] = "this node gets too little CPU time",
        [HEALTH_NETWORK_SLOW] = "this node's network is slow or loses packets",
        [HEALTH_LINK_SLOW] = "the link to another node is slow or loses packets",
        [HEALTH_READS_SLOW] = "disk reads are slow",
        [HEALTH_WRITES_SLOW] = "disk writes are slow"};
    return texts[cause];
}

/* ---- messages and measurements ---------------------------------------------------------------- */

struct health_peer *health_peer_of(struct core *core, const struct peer *peer)
{
    struct health_peer *state = &core->health->node->peers[peer - core->peers->list];
    if (state->node != peer->identity.node_id)
        *state = (struct health_peer){.node = peer->identity.node_id};
    return state;
}

bool health_is_known_to(const struct core *core, const struct peer *peer)
{
    return peer->level >= WIRE_LEVEL_FINALIZE && core->peers->self_level >= WIRE_LEVEL_FINALIZE;
}

void health_send(struct core *core, struct peer *peer, struct slice body)
{
    if (!peer->is_connected || !health_is_known_to(core, peer) ||
        peer_queued(peer) > CORE_FORWARD_SHARE_SIZE)
        return;
    (void)peer_send(core->peers, peer, WIRE_HEALTH, body); /* The next one follows soon. */
}

enum err health_receive(struct core *core, const struct wire_frame *frame)
{
    struct peer *peer = peers_find(core->peers, frame->from);
    struct reader reader = reader_of(frame->body);
    const uint8_t kind = reader_u8(&reader);
    if (reader.bad) return ERR_CORRUPT;
    if (peer == NULL || core->health->node == NULL) return OK;
    if (kind == HEALTH_ECHO_REQUEST || kind == HEALTH_ECHO_REPLY)
        return health_echo_receive(core, peer, frame->body);
    if (kind != HEALTH_REPORT) return OK;

    struct health_report report;
    if (!health_report_decode(&reader, &report)) return ERR_CORRUPT;
    struct health_peer *state = health_peer_of(core, peer);
    core->health->node->lost |= state->report.served & ~report.served;
    state->report = report;
    state->report.node = frame->from;
    state->report_ttl = REPORT_ROUNDS;
    return OK;
}

static void store_result(struct health_node *node, uint32_t shard, struct slice bytes)
{
    CHECK(bytes.size == sizeof node->results[shard]);
    memcpy(&node->results[shard], bytes.data, bytes.size);
    node->result_ages[shard] = 0;
    node->stats.transfer_count += node->results[shard].transfer_count;
}

void health_receive_local(struct core *core, const struct bus_message *message)
{
    struct health_order order;
    if (message->from.node != bus_self(core).node) return;
    if (core->health->node != NULL) {
        store_result(core->health->node, message->from.shard, message->body);
    } else if (core->shard->id != 0) {
        CHECK(message->body.size == sizeof order);
        memcpy(&order, message->body.data, sizeof order);
        health_transfer(core, &order);
    }
}

void health_note_work(struct core *core, uint64_t us)
{
    struct health *health = core->health;
    health->work_us += us;
    if (us > health->longest_work_us) health->longest_work_us = us;
}

uint64_t health_take_work_us(struct health *health)
{
    const uint64_t us = WORK_ITERATIONS * health->longest_work_us + health->work_us / WORK_SHARE;
    health->work_us = health->longest_work_us = 0;
    return us;
}

bool health_take_io_probe(struct core *core)
{
    struct health_node *node = core->health->node;
    if (node == NULL || !node->is_io_probe_due) return false;
    node->is_io_probe_due = false;
    return true;
}

void health_note_io_delay(struct core *core, uint64_t us)
{
    struct health_node *node = core->health->node;
    if (node != NULL && us > node->io_delay_us) node->io_delay_us = us;
}

void health_note_cpu_wait(struct core *core, uint64_t us)
{
    struct health_node *node = core->health->node;
    if (node != NULL && us > node->longest_wait_us) node->longest_wait_us = us;
}

/* ---- a round ---------------------------------------------------------------------------------- */

void health_keep_slower(struct health_latency *slowest, struct health_latency latency)
{
    if (slowest->peak_us > latency.peak_us) latency.peak_us = slowest->peak_us;
    if (latency.sustained_us >= slowest->sustained_us) *slowest = latency;
    slowest->peak_us = latency.peak_us;
}

static void collect_replicas(struct core *core, struct health_evidence *evidence)
{
    struct health_node *node = core->health->node;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct health_result *result = &node->results[id];
        const uint64_t bit = UINT64_C(1) << id;
        /* The router sends no commands to a replica that is not up. */
        if (result->is_running && id != 0)
            result->is_running = shard_status_is_up(core, id, node->report.node);
        if (!result->is_running) continue;
        if (++node->result_ages[id] > STUCK_ROUNDS) {
            evidence->stuck |= bit;
            continue;
        }

        *(result->is_served ? &node->report.served : &evidence->failing) |= bit;
        if (result->is_idle_leader) evidence->led_idle |= bit;
        if (result->is_unreadable) evidence->unreadable |= bit;
        health_keep_slower(&node->report.reads, result->reads);
        health_keep_slower(&node->report.writes, result->writes);
    }
}

static void collect_main_thread(struct health *health)
{
    struct health_node *node = health->node;
    health_series_add(&node->work, health_take_work_us(health), 0);
    health_series_add(&node->cpu_waits, node->longest_wait_us, 0);
    node->longest_wait_us = 0;
    node->report.work_us = health_series_get(&node->work).peak_us;
    node->report.wait_us = health_series_get(&node->cpu_waits).peak_us;
    /* This is the reference for other nodes even if this one has no further threads. */
    node->report.threads.peak_us = node->report.wait_us;
}

static void collect_reports(struct core *core, struct health_evidence *evidence)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        struct health_peer *state = health_peer_of(core, peer);
        /* After a rollback, no further report would end the last verdict. */
        if (peer->is_connected && !health_is_known_to(core, peer))
            state->report.level = HEALTH_GOOD;
        state->report_ttl = peer->is_connected && state->report_ttl > 0 ? state->report_ttl - 1 : 0;
        if (state->report_ttl > 0) evidence->reports[evidence->count++] = &state->report;
    }
}

/* While a quorum comes and goes, the probes of one node may fail several times in a row by chance. Each sign of
 * that restarts the count, but does not end a verdict. */
static void excuse_unstable_shards(struct core *core, struct health_evidence *evidence)
{
    struct health_node *node = core->health->node;
    uint64_t unstable = node->lost;
    node->lost = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const uint64_t leader = id == 0 ? replica_leader(core->shard->replica)
                                        : shard_status_leader(core, id);
        if (leader == 0 || leader == node->leaders[id]) continue;
        node->leaders[id] = leader;
        unstable |= UINT64_C(1) << id;
    }
    if (node->state.verdict.cause != HEALTH_SHARD_UNREACHABLE) evidence->failing &= ~unstable;
}

/* Counts the recent exits since the last clean shutdown, until this run has proved stable. */
static uint32_t count_exits(const struct core *core, bool only_crashes)
{
    const struct exit_history *exits = core->net->exits;
    uint32_t count = 0;
    if (exits == NULL || core->now_ms - core->started_ms >= STABLE_MS) return 0;
    for (uint32_t i = 0; i < exits->count && i < exits->streak; i++) {
        count += exit_history_age_ms(&exits->list[i], core->wall_ms) <= EXITS_WINDOW_MS &&
                 (!only_crashes || exits->list[i].kind == EXIT_KIND_CRASH);
    }
    return count;
}

static void publish(struct core *core, const struct health_evidence *evidence)
{
    struct health_node *node = core->health->node;
    struct health_report *report = &node->report;
    report->level = node->state.verdict.level;
    report->cause = node->state.verdict.cause != HEALTH_NO_CAUSE ? node->state.verdict.cause
                                                                 : node->state.symptom;
    report->relieved = node->state.relieved;
    /* Some supervisors always stop a process with SIGKILL, so that does not affect readiness. */
    if (report->level == HEALTH_GOOD && count_exits(core, false) >= UNCLEAN_EXITS_MIN)
        report->level = HEALTH_PROBATION;

    node->stats.level = report->level;
    node->stats.read_us = report->reads.sustained_us;
    node->stats.cpu_wait_us = health_series_get(&node->cpu_waits).sustained_us;
    node->stats.failing_count = (uint64_t)__builtin_popcountll(
        evidence->failing | evidence->unreadable | evidence->stuck | report->unanswered);

    struct buf body = {0};
    buf_u8(&body, HEALTH_REPORT);
    health_report_encode(report, &body);
    for (uint32_t i = 0; i < core->peers->count; i++)
        health_send(core, &core->peers->list[i], buf_slice(&body));
    buf_close(&body);
}

/* Leadership moves only to a lower level, so it cannot circle among sick nodes. A node with the same symptom is
 * about to reach the same verdict. */
static void shed_leaderships(struct core *core, const struct health_evidence *evidence)
{
    const struct health_report *self = evidence->reports[0];
    struct health_order order = {.cause = self->cause};
    for (uint32_t i = 1; i < evidence->count; i++) {
        if (evidence->reports[i]->level >= self->level ||
            evidence->reports[i]->cause == self->cause)
            continue;
        order.nodes[order.count] = evidence->reports[i]->node;
        order.levels[order.count++] = evidence->reports[i]->level;
    }

    health_transfer(core, &order);
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (shard_status_leader(core, id) != self->node) continue;
        bus_send(core, (struct bus_address){.node = self->node, .shard = (uint8_t)id}, BUS_HEALTH,
                 slice_of(&order, sizeof order));
    }
}

static void run_round(struct core *core, health_router *router)
{
    struct health_node *node = core->health->node;
    struct health_evidence evidence = {.reports = {&node->report},
                                       .count = 1,
                                       .is_crashing = count_exits(core, true) >= CRASHES_MIN};
    if (core->net->stuck_thread_count != NULL)
        evidence.has_stuck_thread = core->net->stuck_thread_count() > 0;

    /* At a fixed interval, all samples may fall into the bursts of a periodically throttled thread. */
    node->round_ms = core->now_ms + HEALTH_ROUND_MS - JITTER_MS / 2 +
                     hash64_seeded(&core->now_ms, sizeof core->now_ms, core->seed) % JITTER_MS;
    node->report = (struct health_report){.node = core->peers->self.node_id};
    health_echo_summarize(core, &node->report);
    collect_replicas(core, &evidence);
    collect_main_thread(core->health);
    collect_reports(core, &evidence);
    health_route_round(core, router, &evidence);
    health_command_round(core, &evidence);
    excuse_unstable_shards(core, &evidence);
    node->is_io_probe_due = true;

    const bool is_missed = (health_judge_served_elsewhere(&evidence) & ~node->report.served & 1) !=
                           0;
    node->missed_count = is_missed ? node->missed_count + 1 : 0;
    health_judge_advance(&node->state, &evidence);
    /* A node in a crash loop must not be ready while it waits for the first reports. */
    node->may_withdraw = health_judge_may_withdraw(&evidence, &node->state.verdict) ||
                         (evidence.count == 1 && node->work.count < REPORT_ROUNDS);
    publish(core, &evidence);
    if (node->report.level >= HEALTH_IMPAIRED && core->config->avoid_sick_nodes)
        shed_leaderships(core, &evidence);
}

void health_tick(struct core *core, health_router *router)
{
    struct health *health = core->health;
    struct health_result result;
    const struct slice bytes = {.data = (const uint8_t *)&result, .size = sizeof result};
    if (core->shard->id != 0) {
        if (health_probe_tick(core, &result))
            bus_send(core, (struct bus_address){.node = bus_self(core).node}, BUS_HEALTH, bytes);
        return;
    }

    /* A single node has none to compare itself with, and none to take over. */
    if (peers_others(core->peers) == 0) {
        mem_free(health->node);
        health->node = NULL;
        health->commands.enabled = 0;
        return;
    }
    if (health->node == NULL) health->node = mem_zero(sizeof *health->node);
    if (health_probe_tick(core, &result)) store_result(health->node, 0, bytes);
    if (core->now_ms >= health->node->round_ms) run_round(core, router);
    health_echo_tick(core);
    if (core->shard->is_sharded && health->node->round_ms < core->tick_ms)
        core->tick_ms = health->node->round_ms;
}

uint64_t health_deadline(const struct core *core)
{
    return core->health->node != NULL ? core->health->node->round_ms : UINT64_MAX;
}

/* ---- results ---------------------------------------------------------------------------------- */

struct health_verdict health_verdict(const struct core *core)
{
    const struct health_node *node = core->health->node;
    return node != NULL ? node->state.verdict : (struct health_verdict){0};
}

const char *health_unready_reason(const struct core *core)
{
    const struct health_node *node = core->health->node;
    if (node == NULL || !node->may_withdraw || !core->config->avoid_sick_nodes) return NULL;
    return node->report.level == HEALTH_SICK ? health_cause_text(node->report.cause) : NULL;
}

/* The reports from before the loss of a quorum must expire first. */
bool health_misses_shard_0(const struct core *core)
{
    return core->health->node != NULL && core->health->node->missed_count > REPORT_ROUNDS;
}

/* Returns NULL if @node has sent none, or verdicts have no consequences. */
static const struct health_report *report_of(const struct core *core, uint64_t node)
{
    const struct health_node *own = core->health->node;
    if (own == NULL || !core->config->avoid_sick_nodes) return NULL;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (own->peers[i].node == node) return &own->peers[i].report;
    }
    return node == own->report.node ? &own->report : NULL;
}

bool health_avoids(const struct core *core, uint64_t node)
{
    const struct health_report *report = report_of(core, node);
    return report != NULL && report->level != HEALTH_GOOD;
}

const char *health_unfit_reason(const struct core *core, uint64_t node)
{
    const struct health_report *report = report_of(core, node);
    if (report == NULL || report->level < HEALTH_IMPAIRED) return NULL;
    return report->cause != HEALTH_NO_CAUSE ? health_cause_text(report->cause)
                                            : "the cause is unknown";
}

struct health_stats health_stats(const struct core *core)
{
    return core->health->node != NULL ? core->health->node->stats : (struct health_stats){0};
}
