#include "node/monitoring/vitals.h"

#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/events.h"
#include "node/monitoring/history.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/vitals_inner.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/membership/conf_change.h"
#include "node/runtime/context.h"
#include "storage/base/mem.h"
#include "storage/store_resync.h"

#define HISTORY_RETRY_MS 5000u
/* An idle shard other than shard 0 postpones each report by this much, because it wakes every replica. */
#define IDLE_DELAY_MS 1500u
#define IDLE_AFTER_MS 2500u /* The last reported rates are zero by then. */
#define STEPS_TOLERANCE 2u  /* histories that started together differ by fewer steps */

void vitals_open(struct core *core)
{
    core->vitals = mem_zero(sizeof *core->vitals);
    core->history = mem_zero(sizeof *core->history);
    core->events = mem_zero(sizeof *core->events);
    vitals_report_clear(&core->vitals->members[VITALS_SELF].report);
}

void vitals_close(struct core *core)
{
    mem_free(core->vitals);
    mem_free(core->history);
    mem_free(core->events);
}

/* ---- the cluster ---------------------------------------------------------------------------------------- */

uint32_t vitals_members(struct core *core, const struct vitals_member *list[VITALS_MEMBERS_MAX])
{
    uint32_t count = 0;
    vitals_watch(core);
    for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        if (member->id == 0) continue;
        uint32_t at = count++;
        for (; at > 0 && strverscmp(list[at - 1]->identity->name, member->identity->name) > 0;
             at--) {
            list[at] = list[at - 1];
        }
        list[at] = member;
    }
    return count;
}

const struct vitals_member *vitals_leader(struct core *core)
{
    const struct replica *replica = core->shard->replica;
    const struct vitals_member *leader = NULL;
    for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        const struct vitals_numbers *numbers = &member->report.numbers;
        if (member->id == 0 || member->state == VITALS_UNREACHABLE) continue;
        if (replica != NULL && member->id == replica_leader(replica)) return member;
        /* During log repair, a node has only the other members' reports. */
        if (replica != NULL || member->state != VITALS_UP || numbers->role != VITALS_LEADER)
            continue;
        if (leader == NULL || numbers->term > leader->report.numbers.term) leader = member;
    }
    return leader;
}

static uint64_t or_zero(uint64_t value)
{
    return value != VITALS_UNKNOWN ? value : 0;
}

static uint64_t max_known(uint64_t a, uint64_t b)
{
    return a == VITALS_UNKNOWN || (b != VITALS_UNKNOWN && b > a) ? b : a;
}

struct vitals_total vitals_total(const struct core *core)
{
    struct vitals_total total = {
        .keys = VITALS_UNKNOWN, .disk_size = VITALS_UNKNOWN, .memory_size = VITALS_UNKNOWN};
    uint64_t applied = 0;
    for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        const struct vitals_numbers *numbers = &member->report.numbers;
        if (member->state != VITALS_UP) continue;
        total.commands_s += or_zero(numbers->commands_s);
        total.reads_s += or_zero(numbers->reads_s);
        total.writes_s += or_zero(numbers->writes_s);
        total.errors_s += or_zero(numbers->errors_s);
        total.clients += or_zero(numbers->clients);
        total.disk_size = max_known(total.disk_size, numbers->disk_size);
        total.memory_size = max_known(total.memory_size, numbers->memory_size);
        histogram_add_window(&total.requests, &member->requests);
        if (numbers->applied == VITALS_UNKNOWN || numbers->applied < applied) continue;
        applied = numbers->applied;
        total.keys = numbers->keys;
    }
    return total;
}

/* ---- sending -------------------------------------------------------------------------------------------- */

static bool supports_vitals(const struct core *core, const struct peer *peer)
{
    return peer->is_connected && peer->level >= WIRE_LEVEL_TYPES &&
           core->peers->self_level >= WIRE_LEVEL_TYPES;
}

/* Returns the peer to request a longer history from, or VITALS_SELF if there is none. */
static uint32_t history_source(const struct core *core)
{
    const struct vitals *vitals = core->vitals;
    uint64_t most = core->history->count + STEPS_TOLERANCE;
    uint32_t slot = VITALS_SELF;
    if (vitals->requested_ms != 0 && core->now_ms < vitals->requested_ms + HISTORY_RETRY_MS)
        return slot;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const uint64_t steps = or_zero(vitals->members[i].report.numbers.history_steps);
        if (vitals->members[i].state != VITALS_UP || steps <= most) continue;
        if (most >= HISTORY_POINTS && slot == VITALS_SELF) break; /* The history is full. */
        most = steps;
        slot = i;
    }
    return slot;
}

/* Sends to all peers if @is_due or @is_urgent, otherwise only on new connections and to request a history. */
static void send_vitals(struct core *core, bool is_due, bool is_urgent)
{
    struct vitals *vitals = core->vitals;
    const uint32_t source = history_source(core);
    struct buf body = {0};
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        struct vitals_sent *sent = &vitals->sent[i];
        const bool is_new = sent->link_count != peer->link_count;
        if (!supports_vitals(core, peer) || !(is_due || is_urgent || is_new || i == source))
            continue;
        /* Vitals must not fill the send queue of a peer that is not reading. */
        if (peer_queued(peer) > CORE_FORWARD_SHARE_SIZE) continue;
        body.size = 0;
        const struct vitals_extras extras = {.event_number = is_new ? 0 : sent->event_number,
                                             .has_requests = is_due,
                                             .wants_history = i == source};
        vitals_encode(core, extras, &body);
        if (!peer_send(core->peers, peer, WIRE_VITALS, buf_slice(&body))) continue;
        sent->link_count = peer->link_count;
        sent->event_number = core->events->own_count;
        if (i == source) vitals->requested_ms = core->now_ms;
    }
    buf_close(&body);
}

static void send_history(struct core *core, struct peer *peer)
{
    struct vitals_sent *sent = &core->vitals->sent[peer - core->peers->list];
    struct buf body = {0};
    if (!supports_vitals(core, peer) || peer_queued(peer) > CORE_FORWARD_SHARE_SIZE) return;
    if (sent->history_ms != 0 && core->now_ms < sent->history_ms + VITALS_EVERY_MS) return;
    sent->history_ms = core->now_ms;
    vitals_encode_history(core, &body);
    (void)peer_send(core->peers, peer, WIRE_HISTORY, buf_slice(&body)); /* The peer retries. */
    buf_close(&body);
}

static void update_history(struct core *core)
{
    const struct vitals_total total = vitals_total(core);
    const struct history_point now = {.values = {[HISTORY_COMMANDS] = total.commands_s,
                                                 [HISTORY_ERRORS] = total.errors_s,
                                                 [HISTORY_DISK] = total.disk_size,
                                                 [HISTORY_MEMORY] = total.memory_size}};
    history_add(core->history, &now);
    history_add_requests(core->history, &core->vitals->second);
}

/* Learners count too, since they would be stopped otherwise. A member that is down does not: its report
 * would reject writes even after keys were deleted. */
static void find_fullest_member(struct core *core, uint64_t index_size_max)
{
    struct memory *memory = &core->shard->memory;
    memory->other_size = memory->other_size_max = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        const uint64_t other = or_zero(member->report.numbers.other_index_size);
        if (member->id == 0 || member->state != VITALS_UP || other == 0) continue;
        const uint64_t limit = config_index_limit(or_zero(member->report.numbers.usable_size));
        if (other > memory->other_size_max) memory->other_size_max = other;
        if (other + index_size_max > limit + memory->other_size)
            memory->other_size = other + index_size_max - limit;
    }
}

/* In a sharded cluster, a learner of shard 0 may be a standby that votes again later. The limit of any other learner
 * has not passed the plan checks, and a standby that is too small already must not stop the writes. */
static bool may_vote(const struct core *core, const struct vitals_member *member)
{
    const struct shard *shard = core->shard;
    if (member->is_voter) return true;
    if (shard->id != 0 || !shard->is_sharded || shard->store == NULL) return false;
    struct conf_change row;
    if (!conf_change_find(core, member->id, &row) || !row.is_standby) return false;
    const uint64_t limit = config_index_limit(or_zero(member->report.numbers.usable_size));
    return memory_own_size(shard) <= limit + limit / 4;
}

/* Returns 0 if no member has reported its free disk space. */
static uint64_t least_disk_space(const struct core *core)
{
    uint64_t size = VITALS_UNKNOWN;
    for (uint32_t i = 0; i <= core->peers->count; i++) {
        const struct vitals_member *member =
            &core->vitals->members[i < core->peers->count ? i : VITALS_SELF];
        const uint64_t free_size = member->report.numbers.disk_free_size;
        if (member->id != 0 && member->heard_ms != 0 && free_size < size) size = free_size;
    }
    return size == 0 ? 1 : or_zero(size);
}

/* A voter that is down keeps its last report, so the data still fits when it returns. */
static void find_least_memory(struct core *core)
{
    uint64_t id = core->identity->node_id;
    uint64_t size = config_usable_memory(core->config);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        const uint64_t limit = member->report.numbers.usable_size;
        memory_set_peer(core->shard, i, member->id != 0 ? limit : 0);
        if (member->id == 0 || limit == 0 || limit >= size || !may_vote(core, member)) continue;
        id = member->id;
        size = limit;
    }
    find_fullest_member(core, config_index_limit(size));
    memory_set_least(core->shard, id, size);
    core->shard->memory.conversions.disk_free_size = least_disk_space(core);
}

/* A member that is down keeps its last report, which tells what it has missed. */
static void report_progress(struct core *core)
{
    uint64_t indexes[PEERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct vitals_member *member = &core->vitals->members[i];
        const struct vitals_numbers *numbers = &member->report.numbers;
        /* Release 0.5 reports only what it has applied, which is less after a restart. */
        const uint64_t index = numbers->persisted != VITALS_UNKNOWN ? numbers->persisted
                                                                    : numbers->applied;
        if (member->id == 0) continue;
        indexes[count++] = member->heard_ms != 0 && index != VITALS_UNKNOWN ? index
                                                                            : RESYNC_UNKNOWN;
    }
    store_resync_set_members(core->shard->store, indexes, count);
}

/* Leaders on other nodes need the size of this node's other shards more often as the node fills up. */
static bool sample_other_shards(struct core *core, bool is_due)
{
    uint64_t *reported = &core->vitals->members[VITALS_SELF].report.numbers.other_index_size;
    const uint64_t size = core->config->other_index_size;
    if (!is_due) {
        if (size == *reported || core->shard->store == NULL) return false;
        const uint64_t limit = memory_index_limit(core->shard);
        const uint64_t used = size + store_memory(core->shard->store)->used_size;
        const uint64_t step = limit / 512 + (limit > used ? (limit - used) / 8 : 0);
        if (size < *reported + step && *reported < size + step) return false;
    }
    *reported = size;
    return true;
}

/* Returns true after a change, which other members need at once for their readiness and their choice of leaders. */
static bool sample_readiness(struct core *core)
{
    struct vitals_numbers *numbers = &core->vitals->members[VITALS_SELF].report.numbers;
    const uint64_t search = readiness_search(core);
    const uint64_t is_complete = readiness_is_complete(core);
    const bool has_changed = search != numbers->search || is_complete != numbers->is_complete;
    numbers->search = search;
    numbers->is_complete = is_complete;
    return has_changed;
}

void vitals_tick(struct core *core)
{
    struct vitals *vitals = core->vitals;
    const bool is_idle = core->shard->id != 0 &&
                         vitals->sample_ms >= core->active_ms + IDLE_AFTER_MS;
    const bool is_due = core->now_ms >= vitals->sample_ms + (is_idle ? IDLE_DELAY_MS : 0);
    history_advance(core->history, core->now_ms);
    vitals_watch(core);
    find_least_memory(core);
    if (core->shard->store != NULL) report_progress(core);
    if (is_due) {
        vitals->sample_ms = core->now_ms + VITALS_EVERY_MS;
        vitals_sample(core);
        update_history(core);
    }
    const bool has_changed = sample_readiness(core);
    send_vitals(core, is_due, sample_other_shards(core, is_due) || has_changed);
}

void vitals_announce_shutdown(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) core->vitals->sent[i].link_count = 0;
    (void)sample_readiness(core); /* It is sent anyway. */
    send_vitals(core, false, false);
}

enum err vitals_receive(struct core *core, const struct wire_frame *frame)
{
    struct peer *peer = peers_find(core->peers, frame->from);
    bool wants_history = false;
    if (peer == NULL) return OK;
    struct vitals_member *member = &core->vitals->members[peer - core->peers->list];
    if (member->id != frame->from) vitals_watch(core);
    history_advance(core->history, core->now_ms);
    if (frame->type == WIRE_HISTORY) return vitals_decode(core, NULL, frame->body, &wants_history);
    const enum err err = vitals_decode(core, member, frame->body, &wants_history);
    const uint64_t search = member->report.numbers.search;
    peer->search = (uint8_t)(search <= PEER_SEARCH_UNUSABLE ? search : PEER_SEARCH_UNKNOWN);
    if (err == OK && wants_history) send_history(core, peer);
    return err;
}
