/* autopilot.c - decides whether the autopilot may act, and takes the most urgent action. */
#include "node/sharding/control/autopilot.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "node/monitoring/autopilot_view.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/vitals.h"
#include "node/replication/membership/autopilot_state.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/logger.h"
#include "node/sharding/control/control_inner.h"
#include "node/sharding/control/control_verdict.h"

#define IDLE_MS 1000u
/* Balancing waits until no node has started, stopped or joined for this many election timeouts. */
#define SETTLE_TIMEOUTS 10u
/* A new controller's reports may be from before a partition. */
#define WARM_UP_TIMEOUTS 3u
#define TIMEOUT_MS_MAX 1000u
/* For this long after a restart, balancing waits for all replicas instead of working around those that lag. */
#define CATCH_UP_MS 120000u
#define BACKOFF_MS 10000u
#define BACKOFF_DOUBLINGS_MAX 8u
#define BACKOFF_RESET_MS 3600000u

struct pass {
    struct core *core;
    struct autopilot *autopilot;
    struct shard_map *map;
    struct member_reconcile_view view;
    struct placement placement;
    uint64_t changed_ms; /* When a node last started, stopped or joined. */
    struct buf obstacle; /* Why the first action that is needed cannot be taken. */
};

static uint64_t timeouts_ms(const struct core *core, uint32_t count)
{
    return count * control_earlier(core->config->election_timeout_ms, TIMEOUT_MS_MAX);
}

void autopilot_record(struct core *core, const char *format, ...)
{
    char text[SHARD_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    logger_write(core, CONFIG_INFO, "autopilot", "%s", text);
    autopilot_state_add_action(core, text);
}

/* Returns the term of the current leader of @shard if a replica reports @flag for it, otherwise 0. */
static uint64_t term_with(const struct core *core, uint32_t shard, enum gossip_flag flag)
{
    const struct control_root *root = core->sharding->control->root;
    const struct gossip_node *leader = control_status_of(core, shard_status_leader(core, shard));
    for (uint32_t i = 0; leader != NULL && i < SHARD_NODES_MAX; i++) {
        const struct gossip_replica *report = &root->nodes[i].report.replicas[shard];
        if ((report->flags & flag) != 0 && report->term == leader->replicas[shard].term &&
            report->cluster_id == leader->replicas[shard].cluster_id)
            return report->term;
    }
    return 0;
}

void autopilot_note_choices(struct core *core, const struct shard_map *map)
{
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const uint64_t term = map->shards[id].state == SHARD_ACTIVE
                                  ? term_with(core, id, GOSSIP_CHOSEN)
                                  : 0;
        if (term == 0) continue;
        struct autopilot_shard state = autopilot_state_shard(core, map, id);
        if (state.chosen_term == term) continue;
        state.chosen_term = term;
        state.is_released = false;
        autopilot_state_put_shard(core, map, id, state);
    }
}

static uint64_t leader_term(const struct core *core, uint32_t shard)
{
    const struct gossip_node *leader = control_status_of(core, shard_status_leader(core, shard));
    return leader != NULL ? leader->replicas[shard].term : 0;
}

void autopilot_release(struct core *core, const struct shard_map *map, uint32_t shard)
{
    autopilot_state_put_shard(core, map, shard,
                              (struct autopilot_shard){.is_managed = true,
                                                       .chosen_term = leader_term(core, shard),
                                                       .is_released = true});
}

/* ---- reasons to stay still: each function publishes the reason and returns true --------------- */

static bool is_upgrading(struct pass *pass)
{
    struct core *core = pass->core;
    for (uint32_t i = 0; i < pass->map->node_count; i++) {
        const struct shard_node *node = &pass->map->nodes[i];
        const struct gossip_node *report = control_status_of(core, node->id);
        const struct vitals_report *vitals = control_capacity_vitals(core, node->id);
        if (report == NULL) continue;
        if ((report->flags & GOSSIP_HAS_AUTOPILOT) != 0 &&
            (vitals == NULL || strcmp(vitals->version, KV_VERSION) == 0))
            continue;
        control_leader_progress(core, "wait for the upgrade to finish: %s runs another version",
                                node->name);
        return true;
    }
    return false;
}

static bool is_partitioned(struct pass *pass)
{
    struct core *core = pass->core;
    const struct shard_map *map = pass->map;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct gossip_node *report = control_status_of(core, map->nodes[i].id);
        for (uint32_t at = 0; report != NULL && at < map->node_count; at++) {
            const uint64_t other = map->nodes[at].id;
            if (at == i || map->nodes[i].id == bus_self(core).node ||
                gossip_reaches(report, other) == control_status_is_up(core, other))
                continue;
            control_leader_progress(
                core, "wait for the network: %s and %s disagree on whether %s is reachable",
                map->nodes[i].name, core->config->name, map->nodes[at].name);
            return true;
        }
    }
    return false;
}

/* Nodes that fail together have a common cause, and usually return together. Those that died before do not count. */
static bool has_mass_failure(struct pass *pass)
{
    const struct shard_entry *members = &pass->map->shards[0];
    uint32_t count = 0;
    uint32_t down_count = 0;
    for (uint32_t i = 0; i < members->replica_count; i++) {
        const bool is_up = control_status_is_up(pass->core, members->replicas[i]);
        if (!is_up && autopilot_state_is_dead(pass->core, members->replicas[i])) continue;
        count++;
        down_count += !is_up;
    }
    if (down_count < 2 || 3 * down_count < count) return false;
    pass->autopilot->failure_ms = pass->core->now_ms;
    control_leader_progress(
        pass->core,
        "wait: %u of %u nodes have failed together. Start them, or run `kvctl member remove`",
        down_count, count);
    return true;
}

static bool is_changing(struct pass *pass)
{
    struct core *core = pass->core;
    const struct shard_map *map = pass->map;
    for (uint32_t i = 0; i < map->node_count; i++) {
        if (!map->nodes[i].is_draining) continue;
        control_leader_progress(core, "wait for the removal of %s", map->nodes[i].name);
        return true;
    }
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (map->shards[id].state == SHARD_ACTIVE &&
            (shard_status_leader(core, id) == 0 || control_topology_is_moving(core, map, id)))
            return control_operation_awaits(core, map, id);
    }
    if (pass->view.member_check.is_changing)
        control_leader_progress(core, "wait for a membership change");
    return pass->view.member_check.is_changing;
}

static bool is_unsettled(const struct pass *pass)
{
    return pass->core->now_ms - pass->changed_ms < timeouts_ms(pass->core, SETTLE_TIMEOUTS);
}

static bool awaits_node(struct pass *pass)
{
    struct core *core = pass->core;
    const struct shard_entry *members = &pass->map->shards[0];
    for (uint32_t i = 0; i < members->replica_count; i++) {
        const uint64_t node = members->replicas[i];
        if (control_status_is_up(core, node) || autopilot_state_is_dead(core, node)) continue;
        control_leader_progress(
            core,
            "wait for %s, which counts as dead once it has been unreachable for %" PRIu64 " s",
            peers_name(core->peers, node), core->config->dead_after_ms / 1000);
        return true;
    }
    if (is_unsettled(pass)) control_leader_progress(core, "wait for the nodes to settle");
    return is_unsettled(pass);
}

/* ---- actions: each function returns true if it has taken one ---------------------------------- */

/* After a mass failure, the last nodes get time to return. A new controller may have been elected after one. */
static bool may_be_recovering(const struct pass *pass)
{
    const struct autopilot *autopilot = pass->autopilot;
    const uint64_t now_ms = pass->core->now_ms;
    const uint64_t wait_ms = pass->core->config->dead_after_ms;
    return (autopilot->failure_ms != 0 && now_ms - autopilot->failure_ms < wait_ms) ||
           now_ms - autopilot->start_ms < control_earlier(wait_ms, CATCH_UP_MS);
}

static bool track_deaths(struct pass *pass)
{
    struct core *core = pass->core;
    const struct shard_entry *members = &pass->map->shards[0];
    for (uint32_t i = 0; i < members->replica_count; i++) {
        const uint64_t id = members->replicas[i];
        const struct control_node *node = control_status_node(core, id);
        const bool is_dead = autopilot_state_is_dead(core, id);
        if (node == NULL || node->is_up != is_dead) continue;
        if (!is_dead && may_be_recovering(pass)) continue;
        const uint64_t elapsed_ms = core->now_ms - (is_dead ? node->changed_ms : node->heard_ms);
        if (elapsed_ms <
            (is_dead ? timeouts_ms(core, SETTLE_TIMEOUTS) : core->config->dead_after_ms))
            continue;
        autopilot_state_put_dead(core, id, !is_dead);
        autopilot_record(core,
                         is_dead ? "use %s again, because it has been reachable for %" PRIu64 " s"
                                 : "count %s as dead, because it has been unreachable for %" PRIu64
                                   " s",
                         peers_name(core->peers, id), elapsed_ms / 1000);
        return true;
    }
    return false;
}

/* Nobody is there to confirm a harmful plan. Takes @after, the state that @action leads to. */
static bool may_act(struct pass *pass, struct placement *after, const char *action)
{
    struct placement_verdict verdict = {0};
    placement_judge(&pass->placement, after, &verdict);
    placement_close(after);
    if (!placement_verdict_has(&verdict, PLACEMENT_HARMFUL)) return true;
    if (pass->obstacle.size > 0) return false;
    buf_printf(&pass->obstacle, "wait: it is unsafe to %s: ", action);
    control_verdict_explain(pass->map, &verdict, &pass->obstacle);
    return false;
}

static bool demote_dead_voter(struct pass *pass)
{
    struct conf_change dead;
    struct placement after;
    if (!autopilot_voters_find_dead(pass->core, &pass->view, pass->map, &dead)) return false;
    placement_copy(&pass->placement, &after);
    after.nodes[control_plan_node(pass->map, dead.id)].is_standby = true;
    if (!may_act(pass, &after, "demote a dead voter") ||
        !conf_change_set_standby(pass->core, &dead, true))
        return false;
    autopilot_record(pass->core, "make %s a standby of shard 0, because it is dead", dead.name);
    return true;
}

static bool take_step(struct pass *pass, const struct placement_step *step, const char *reason)
{
    struct autopilot_backoff *backoff = &pass->autopilot->backoffs[step->shard];
    const uint64_t now_ms = pass->core->now_ms;
    struct placement after;
    struct buf text = {0};
    control_plan_describe(pass->map, step, &text);
    buf_u8(&text, 0);
    placement_copy(&pass->placement, &after);
    placement_apply(&after, step);
    const bool is_safe = may_act(pass, &after, (const char *)text.data);
    if (is_safe) autopilot_record(pass->core, "%s, because %s", (const char *)text.data, reason);
    buf_close(&text);
    if (!is_safe) return false;

    if (step->kind == PLACEMENT_MOVE_REPLICA) {
        control_topology_move(pass->map, step);
        *backoff = (struct autopilot_backoff){0};
        return true;
    }
    if (now_ms > backoff->until_ms + BACKOFF_RESET_MS) backoff->count = 0;
    backoff->until_ms = now_ms + ((uint64_t)BACKOFF_MS << backoff->count);
    backoff->count += backoff->count < BACKOFF_DOUBLINGS_MAX;
    control_operation_transfer(pass->core, step);
    return true;
}

/* Says why the replica that @step should have moved for @reason stays. */
static void note_obstacle(struct pass *pass, const struct placement_step *step, const char *reason)
{
    struct buf *obstacle = &pass->obstacle;
    if (obstacle->size > 0) return;
    if (placement_is_stalled(&pass->placement, step->shard)) {
        buf_printf(obstacle, "wait for disk space: shard %u cannot move replicas, because %s",
                   step->shard, reason);
        return;
    }
    buf_printf(obstacle, "wait for a node to take the replica of shard %u: %s", step->shard,
               reason);
    if (step->shortage.amount != 0) {
        buf_text(obstacle, ", and ");
        control_capacity_describe(pass->map, step->shortage, obstacle);
    } else if (step->to != PLACEMENT_NONE) {
        buf_printf(obstacle, ", and %s is in the zone of another replica",
                   pass->map->nodes[step->to].name);
    }
}

/* True if the replica of @shard at @at cannot run on its node for lack of room. */
static bool lacks_room(struct pass *pass, uint32_t shard, uint32_t at)
{
    const struct shard_entry *entry = &pass->map->shards[shard];
    const struct gossip_node *report = control_status_of(pass->core, entry->replicas[at]);
    if (report == NULL) return false;
    if (control_topology_is_stuck(pass->core, pass->map, shard, at)) return true;
    return report->replicas[shard].id == entry->members[at].id &&
           (report->replicas[shard].flags & GOSSIP_NO_ROOM) != 0;
}

static bool rebuild(struct pass *pass)
{
    const struct shard_map *map = pass->map;
    char reason[NAME_SIZE_MAX + 32];
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        for (uint32_t i = 0; entry->state == SHARD_ACTIVE && i < entry->replica_count; i++) {
            const uint64_t node = entry->replicas[i];
            const uint32_t from = control_plan_node(map, node);
            const bool is_dead = autopilot_state_is_dead(pass->core, node) &&
                                 !control_status_is_up(pass->core, node);
            /* The controller abandons a move whose target fails. */
            if (entry->members[i].replaces != 0 || shard_map_is_replaced(entry, node)) continue;
            if (from == PLACEMENT_NONE || !(is_dead || lacks_room(pass, id, i))) continue;
            struct placement_step step;
            const enum placement_result result = placement_replace(&pass->placement, id, from,
                                                                   &step);
            (void)snprintf(reason, sizeof reason, is_dead ? "%s is dead" : "%s has no room for it",
                           map->nodes[from].name);
            if (result != PLACEMENT_STEP) {
                note_obstacle(pass, &step, reason);
                continue;
            }
            /* A replica without room does not run, so its shard has nothing to lose by it. */
            struct placement_node *source = &pass->placement.nodes[from];
            const bool was_up = source->is_up;
            source->is_up = false;
            const bool has_moved = take_step(pass, &step, reason);
            source->is_up = was_up;
            if (has_moved) return true;
        }
    }
    return false;
}

/* A disk may fill sooner than the nodes settle, so this does not wait for them. */
static bool evacuate(struct pass *pass)
{
    char reason[NAME_SIZE_MAX + 32];
    struct placement_step step;
    const enum placement_result result = placement_next(
        &pass->placement, &(struct placement_goal){.kind = PLACEMENT_EVACUATE}, &step);
    if (result == PLACEMENT_DONE) return false;

    const struct placement_node *node = &pass->placement.nodes[step.from];
    (void)snprintf(reason, sizeof reason,
                   node->is_learner     ? "%s is a learner"
                   : node->is_disk_full ? "the disk of %s is full"
                                        : "the disk of %s is nearly full",
                   pass->map->nodes[step.from].name);
    if (result == PLACEMENT_STEP) return take_step(pass, &step, reason);
    note_obstacle(pass, &step, reason);
    return false;
}

/* True if all replicas of @shard that are on reachable nodes are up and in sync. */
static bool is_in_sync(const struct pass *pass, uint32_t shard)
{
    const struct shard_entry *entry = &pass->map->shards[shard];
    const struct shard_report *report = shard_view_leader(pass->core, shard);
    uint64_t count = 0;
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        if (!control_status_is_up(pass->core, entry->replicas[i])) continue;
        if (!shard_status_is_up(pass->core, shard, entry->replicas[i])) return false;
        count++;
    }
    return report != NULL && report->numbers[SHARD_VOTERS_IN_SYNC] >= count;
}

/* A transfer without a name only asks to leave one node, which holds until that node restarts. */
static bool has_chosen_leader(const struct pass *pass, uint32_t shard)
{
    const struct autopilot_shard state = autopilot_state_shard(pass->core, pass->map, shard);
    if (state.chosen_term == leader_term(pass->core, shard)) return !state.is_released;
    return term_with(pass->core, shard, GOSSIP_YIELDED) != 0;
}

/* Marks what balancing must leave alone. Returns false if it should wait. */
static bool pin_shards(struct pass *pass, bool *has_choices)
{
    struct core *core = pass->core;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        struct placement_shard *shard = &pass->placement.shards[id];
        if (!shard->exists) continue;
        const bool lags = !is_in_sync(pass, id);
        if (lags && core->now_ms - pass->changed_ms < CATCH_UP_MS) {
            control_leader_progress(core, "wait for the replicas of shard %u to catch up", id);
            return false;
        }
        const bool is_managed = autopilot_state_shard(core, pass->map, id).is_managed;
        const bool is_chosen = has_chosen_leader(pass, id);
        *has_choices |= is_chosen || !is_managed;
        /* Moving a replica may move the leader. */
        shard->are_replicas_pinned = lags || is_chosen || !is_managed;
        shard->is_leader_pinned = lags || is_chosen ||
                                  core->now_ms < pass->autopilot->backoffs[id].until_ms;
    }
    return true;
}

static const char *reason_for(const struct placement *placement, const struct placement_step *step)
{
    if (step->from == PLACEMENT_NONE) return "it has too few";
    if (step->kind == PLACEMENT_TRANSFER_LEADER)
        return placement->nodes[step->from].is_unhealthy ? "the leader's node has been unhealthy"
                                                         : "that spreads the leaders' load";
    return placement_is_nearly_full(placement, step->from)
               ? "its node is nearly full"
               : "that spreads the replicas over zones and nodes";
}

static bool balance(struct pass *pass)
{
    struct placement *placement = &pass->placement;
    struct placement_step step;
    bool has_choices = false;
    if (!pin_shards(pass, &has_choices)) return false;
    placement->is_optional = true;
    if (placement_next(placement, &(struct placement_goal){.kind = PLACEMENT_SPREAD}, &step) ==
            PLACEMENT_STEP &&
        take_step(pass, &step, reason_for(placement, &step)))
        return true;
    control_leader_progress(
        pass->core, "nothing to do%s",
        has_choices
            ? "; replicas and leaders that an operator may have chosen stay until `kvctl rebalance`"
            : "");
    return false;
}

static bool act(struct pass *pass)
{
    struct core *core = pass->core;
    struct buf *obstacle = &pass->obstacle;
    if (is_upgrading(pass) || is_partitioned(pass) || has_mass_failure(pass) || is_changing(pass))
        return false;
    if (track_deaths(pass)) return true;
    const bool is_settled = !awaits_node(pass);
    const bool has_acted = demote_dead_voter(pass) || rebuild(pass) || evacuate(pass) ||
                           (is_settled && balance(pass));
    if (!has_acted && obstacle->size > 0)
        control_leader_progress(core, "%.*s", (int)obstacle->size, (const char *)obstacle->data);
    buf_close(obstacle);
    return has_acted;
}

void autopilot_advance(struct core *core, struct autopilot *autopilot, struct shard_map *map)
{
    const struct control_root *root = control_of(core)->root;
    const uint64_t now_ms = core->now_ms;
    struct pass pass = {.core = core, .autopilot = autopilot, .map = map};
    if (autopilot->start_ms == 0) autopilot->start_ms = now_ms;
    if (now_ms < autopilot->pass_ms) return;
    autopilot->pass_ms = now_ms + IDLE_MS;
    if (!member_shards_exist(map) || autopilot_view_mode(core) != AUTOPILOT_ON ||
        now_ms - autopilot->start_ms < timeouts_ms(core, WARM_UP_TIMEOUTS)) {
        control_leader_progress(core, "wait for the reports of the nodes");
        return;
    }
    for (uint32_t i = 0; i < SHARD_NODES_MAX; i++)
        if (root->nodes[i].changed_ms > pass.changed_ms)
            pass.changed_ms = root->nodes[i].changed_ms;
    if (pass.changed_ms != autopilot->backoff_ms)
        memset(autopilot->backoffs, 0, sizeof autopilot->backoffs);
    autopilot->backoff_ms = pass.changed_ms;
    autopilot_state_prune(core, map);
    member_reconcile_collect(core, &pass.view);
    control_plan_init(core, map, 0, &pass.placement);
    /* A node that has only just returned may fail again. */
    for (uint32_t i = 0; i < map->node_count; i++)
        pass.placement.nodes[i].is_up &= !autopilot_state_is_dead(core, map->nodes[i].id);
    if (act(&pass)) {
        control_leader_progress(core, "wait for the last action");
        autopilot->pass_ms = now_ms;
    }
    placement_close(&pass.placement);
}
