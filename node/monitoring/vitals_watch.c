/* vitals_watch.c - detects state changes of the members and of this node, and records them as events. */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/events.h"
#include "node/monitoring/vitals_inner.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/replication/repair/loss.h"
#include "node/replication/repair/repair_records.h"
#include "node/runtime/context.h"
#include "storage/base/hash.h"
#include "storage/store_reopen.h"

#define PAUSE_MS 2000u /* a longer gap between ticks means that this process was paused */

static bool is_leader(const struct core *core)
{
    return core->shard->replica != NULL && replica_role(core->shard->replica) == REPLICA_LEADER;
}

static struct event event_about(const struct core *core, enum event_kind kind, uint32_t slot)
{
    struct event event = {.kind = kind};
    memcpy(event.member, core->vitals->names[slot], sizeof event.member);
    return event;
}

/* ---- members -------------------------------------------------------------------------------------------- */

/* Only the leader reports membership changes, because a node that catches up replays old ones. */
static void report_membership(struct core *core, uint32_t slot, const char *text)
{
    struct event event = event_about(core, EVENT_MEMBER, slot);
    if (!is_leader(core) || !core->vitals->seen.is_started) return;
    (void)snprintf(event.text, sizeof event.text, "%s", text);
    events_record(core, &event);
}

static void update_slot(struct core *core, uint32_t slot, const struct peer_identity *identity,
                        uint8_t votes)
{
    struct vitals *vitals = core->vitals;
    struct vitals_member *member = &vitals->members[slot];
    const bool is_voter = (votes & PEER_VOTES_NEWEST) != 0;
    const bool is_replaced = member->id != identity->node_id;
    if (is_replaced && member->id != 0) report_membership(core, slot, "is no longer a member");
    memcpy(vitals->names[slot], identity->name, sizeof identity->name);
    if (is_replaced) {
        *member = (struct vitals_member){.id = identity->node_id,
                                         .identity = identity,
                                         .state_ms = core->now_ms,
                                         .lag_entries = VITALS_UNKNOWN,
                                         .lag_ms = VITALS_UNKNOWN,
                                         .round_trip_us = VITALS_UNKNOWN};
        vitals_report_clear(&member->report);
        if (slot != VITALS_SELF) vitals->sent[slot] = (struct vitals_sent){.link_count = 0};
        if (member->id != 0) {
            report_membership(core, slot, is_voter ? "joins as a voter" : "joins as a learner");
        }
    } else if (member->is_voter != is_voter) {
        report_membership(core, slot, is_voter ? "becomes a voter" : "is no longer a voter");
    }
    member->is_voter = is_voter;
}

static enum vitals_state state_of(const struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    const struct vitals_member *member = &core->vitals->members[slot];
    if (!peer->is_connected || !peering_linked(core, member->id)) return VITALS_UNREACHABLE;
    if (peer->level < WIRE_LEVEL_TYPES || core->peers->self_level < WIRE_LEVEL_TYPES) {
        /* Only the leader can detect that such an old member hangs. It reports that as a finding. */
        if (!is_leader(core)) {
            const struct finding *unreachable = findings_find(
                doctor_unfiltered(core), doctor_code(DOCTOR_UNREACHABLE), peer->identity.name);
            return unreachable != NULL ? VITALS_UNREACHABLE : VITALS_OLD;
        }
        const bool hangs = member->was_reached && core->outage->members[slot].since_ms != 0 &&
                           core->now_ms >= peer->heard_ms + VITALS_SILENT_MS;
        return hangs ? VITALS_UNREACHABLE : VITALS_OLD;
    }
    if (member->state != VITALS_UP) {
        const bool has_reported = member->heard_ms != 0 && member->heard_ms >= member->state_ms &&
                                  core->now_ms < member->heard_ms + VITALS_SILENT_MS;
        return has_reported ? VITALS_UP : VITALS_UNREACHABLE;
    }
    /* Vitals queue behind the peer's other frames, so any frame counts. */
    uint64_t since_ms = peer->heard_ms > member->heard_ms ? peer->heard_ms : member->heard_ms;
    if (core->vitals->awake_ms > since_ms) since_ms = core->vitals->awake_ms;
    return core->now_ms < since_ms + VITALS_SILENT_MS ? VITALS_UP : VITALS_UNREACHABLE;
}

static void report_link(struct core *core, uint32_t slot, bool is_reachable)
{
    struct event event = event_about(core, EVENT_LINK, slot);
    if (core->stage != CORE_RUNNING) return; /* This node is the one that is leaving. */
    event.topic = core->vitals->members[slot].id;
    event.state = is_reachable;
    (void)snprintf(event.text, sizeof event.text, "is %s from %s",
                   is_reachable ? "reachable again" : "unreachable", core->peers->self.name);
    events_record(core, &event);
}

/* Uses only frames that arrived while this process was running, since earlier ones may have been delayed. */
static void watch_start(struct core *core, uint32_t slot)
{
    struct vitals *vitals = core->vitals;
    const struct vitals_member *member = &vitals->members[slot];
    const uint64_t uptime_s = member->report.numbers.uptime_s;
    if (member->heard_ms < vitals->awake_ms + PAUSE_MS || uptime_s > UINT32_MAX) return;
    if (member->state != VITALS_UP) return;
    vitals->starts[slot] = (struct vitals_start){
        member->identity->start_id, (int64_t)member->heard_ms - (int64_t)uptime_s * 1000};
}

/* Lets outage.c detect a hung member without heartbeats. Idle shards other than 0 send their vitals too rarely. */
static void watch_silence(struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    const uint64_t heard_ms = core->vitals->members[slot].heard_ms;
    uint64_t *since_ms = &core->outage->vitals_ms[slot];
    if (core->shard->id != 0 || peer->level < WIRE_LEVEL_TYPES ||
        core->peers->self_level < WIRE_LEVEL_TYPES) {
        *since_ms = 0;
        return;
    }

    if (*since_ms == 0 || !peer->is_connected || !peering_linked(core, peer->identity.node_id))
        *since_ms = core->now_ms;
    if (heard_ms > *since_ms) *since_ms = heard_ms;
    if (core->vitals->awake_ms > *since_ms) *since_ms = core->vitals->awake_ms;
}

static void watch_link(struct core *core, uint32_t slot)
{
    struct vitals_member *member = &core->vitals->members[slot];
    const enum vitals_state state = state_of(core, slot);
    const bool is_reached = state != VITALS_UNREACHABLE;
    const uint64_t round_trip_us = core->pings->rows[slot].round_trip_us;
    member->round_trip_us = state == VITALS_UP && round_trip_us != 0 ? round_trip_us
                                                                     : VITALS_UNKNOWN;
    if (state == member->state) return;
    /* The health text includes the number of reachable members. */
    if (core->outage->state == OUTAGE_LEADER) core->vitals->sample_ms = core->now_ms;
    if (is_reached != (member->state != VITALS_UNREACHABLE)) {
        member->state_ms = core->now_ms;
        if (member->was_reached) report_link(core, slot, is_reached);
    }
    if (state != VITALS_UP) member->requests = (struct histogram_window){.next = 0};
    if (state == VITALS_OLD) {
        vitals_report_clear(&member->report);
        member->heard_ms = 0;
    }
    member->was_reached = true;
    member->state = state;
}

/* Every node reports a new leader under the same event id, because the leader may run a release without events. */
static void watch_leader(struct core *core)
{
    struct vitals *vitals = core->vitals;
    const struct vitals_member *leader = vitals_leader(core);
    if (leader == NULL || core->now_ms >= vitals->lags_ms + VITALS_SILENT_MS) {
        for (uint32_t i = 0; i < VITALS_MEMBERS_MAX; i++) {
            vitals->members[i].lag_entries = vitals->members[i].lag_ms = VITALS_UNKNOWN;
        }
    }
    if (leader == NULL || core->shard->replica == NULL) return;
    const uint64_t term = replica_term(core->shard->replica);
    if (term == vitals->seen.leader_term) return;
    vitals->seen.leader_term = term;
    vitals->sample_ms = core->now_ms; /* The reported roles and health are now stale. */
    struct event event = event_about(core, EVENT_LEADER, (uint32_t)(leader - vitals->members));
    event.id = hash64_seeded("leader", 6, term);
    (void)snprintf(event.text, sizeof event.text, "leads in term %" PRIu64, term);
    events_record(core, &event);
}

/* ---- this node ------------------------------------------------------------------------------------------ */

static bool has_changed(bool *seen, bool value)
{
    const bool previous = *seen;
    *seen = value;
    return previous != value;
}

static void watch_repairs(struct core *core)
{
    struct vitals_seen *seen = &core->vitals->seen;
    const struct shard *shard = core->shard;
    if (has_changed(&seen->is_repairing, repair_records_active(shard))) {
        events_add(core, EVENT_REPAIR, "%s",
                   seen->is_repairing ? "is repairing its log from the other members"
                                      : "has finished repairing its log");
    }
    if (shard->store == NULL || shard->replica == NULL) return;
    if (has_changed(&seen->is_quarantined, loss_quarantined(shard))) {
        events_add(core, EVENT_REPAIR, "%s",
                   seen->is_quarantined ? "has lost data and is resyncing from the other members"
                                        : "has recovered the lost data");
    }
    const struct damage *damage = store_damage(shard->store);
    if (has_changed(&seen->is_damaged, damage->count > 0) && seen->is_damaged) {
        events_add(core, EVENT_REPAIR, "has found corruption in file %08u", damage->spots[0].file);
    }
    if (damage->repaired_count > seen->repaired) {
        events_add(core, EVENT_REPAIR, "has repaired corruption in its files");
    }
    seen->repaired = damage->repaired_count;
}

static void watch_self(struct core *core)
{
    struct vitals_seen *seen = &core->vitals->seen;
    const struct shard *shard = core->shard;
    if (has_changed(&seen->is_started, true)) {
        events_add(core, EVENT_START, "starts, version %s", KV_VERSION);
    }
    watch_repairs(core);
    if (shard->store == NULL || shard->replica == NULL || store_is_placeholder(shard->store))
        return;
    if (has_changed(&seen->is_installing, replica_installing(shard->replica)) &&
        seen->is_installing) {
        events_add(core, EVENT_SNAPSHOT, "is far behind and is receiving a snapshot");
    }
    const uint64_t installed = shard_stats(shard).snapshots_installed;
    if (installed > seen->installed) {
        events_add(core, EVENT_SNAPSHOT, "has installed a snapshot, up to index %" PRIu64,
                   store_base(shard->store).index);
    }
    seen->installed = installed;
    if (has_changed(&seen->is_full, store_nospace(shard->store))) {
        events_add(core, EVENT_DISK, "%s",
                   seen->is_full ? "has a full disk" : "has free disk space again");
    }
}

void vitals_watch(struct core *core)
{
    struct vitals *vitals = core->vitals;
    struct vitals_member *self = &vitals->members[VITALS_SELF];
    if (core->now_ms >= vitals->tick_ms + PAUSE_MS) vitals->awake_ms = core->now_ms;
    vitals->tick_ms = core->now_ms;
    update_slot(core, VITALS_SELF, &core->peers->self, core->peers->self_votes);
    self->state = VITALS_UP;
    self->was_reached = true;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        update_slot(core, i, &peer->identity, peer->votes);
        if (!peer_exists(peer)) continue;
        watch_link(core, i);
        watch_silence(core, i);
        watch_start(core, i);
    }
    watch_self(core);
    watch_leader(core);
}
