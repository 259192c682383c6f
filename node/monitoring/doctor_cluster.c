/* doctor_cluster.c - health checks of the other members and of the cluster as a whole. */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/replication/leader.h"
#include "node/replication/membership/conf_change.h"
#include "node/replication/membership/member_reconcile.h"
#include "node/replication/membership/member_shards.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/skew.h"
#include "node/runtime/context.h"

#define SILENT_MS 3000u
#define SILENT_HEARTBEATS 10u
#define RECONNECTS 4u
#define ELECTIONS 3u
#define SKEW_MS 2000u
#define SKEW_OPEN_MS 1000u
#define EVEN_MS 600000u      /* a member replacement should finish within this time */
#define UPGRADE_MS 86400000u /* an upgrade should finish within this time */

static bool is_voter(const struct peer *peer)
{
    return (peer->votes & PEER_VOTES_NEWEST) != 0;
}

static bool is_controlling_shards(const struct core *core)
{
    return core->shard->id == 0 && member_shards_exist(topology_map(core));
}

static bool is_linked(const struct core *core, const struct peer *peer)
{
    return peer->is_connected && peering_linked(core, peer->identity.node_id);
}

static uint64_t last_contact_ms(const struct core *core, uint32_t slot)
{
    const uint64_t report_ms = core->doctor->peers[slot].report_ms;
    const uint64_t heard_ms = core->peers->list[slot].heard_ms; /* not updated by vitals */
    return report_ms > heard_ms ? report_ms : heard_ms;
}

/* A hung process keeps its connections open. A member that sends no vitals talks only to the leader. */
static bool is_silent(const struct core *core, uint32_t slot)
{
    const uint64_t heartbeats_ms = SILENT_HEARTBEATS * (uint64_t)core->config->heartbeat_ms;
    uint64_t since_ms = last_contact_ms(core, slot);
    if (core->peers->list[slot].level < WIRE_LEVEL_TYPES ||
        core->peers->self_level < WIRE_LEVEL_TYPES) {
        if (core->shard->replica == NULL) return false;
        if (core->doctor->follower_ms > since_ms) since_ms = core->doctor->follower_ms;
    }
    return core->now_ms >= since_ms + (heartbeats_ms > SILENT_MS ? heartbeats_ms : SILENT_MS);
}

bool doctor_reaches(const struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    return peer_exists(peer) && is_linked(core, peer) && !is_silent(core, slot);
}

void doctor_check_members(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        struct doctor_peer *state = &core->doctor->peers[i];
        const bool is_reachable = doctor_reaches(core, i);
        const bool has_reconnected = is_reachable && (!state->is_reachable ||
                                                      state->link_count != peer->link_count);
        if (has_reconnected && state->was_reachable && !state->announced_shutdown)
            doctor_record_time(&state->reconnects, core->now_ms);
        if (has_reconnected) state->announced_shutdown = false;
        state->is_reachable = is_reachable;
        if (!is_reachable) continue;
        state->was_reachable = true;
        state->link_count = peer->link_count;
        state->reachable_ms = core->now_ms;
    }
}

/* Counts only elections that follow a silent leader. During a leadership transfer the old leader keeps responding. */
void doctor_watch_leader(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const uint64_t leader = replica_leader(core->shard->replica);
    const uint64_t term = replica_term(core->shard->replica);
    const struct peer *peer = peers_find(core->peers, leader);
    if (leader != core->identity->node_id) doctor->follower_ms = core->now_ms;
    if (leader == 0) return;
    if (doctor->term != 0 && term != doctor->term && peers_other_voters(core->peers) > 0 &&
        core->now_ms >= doctor->leader_contact_ms + core->config->election_timeout_ms * 3 / 4) {
        doctor_record_time(&doctor->elections, core->now_ms);
    }
    doctor->term = term;
    doctor->leader_contact_ms = peer != NULL ? peer->heard_ms : core->now_ms;
}

/* ---- unreachable members ------------------------------------------------------------------------------- */

static const char *unreachable_reason(const struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    const char *why = core->outage->members[slot].why;
    const char *unlisted = outage_address_cause(core, peer);
    if (unlisted != NULL) return unlisted;
    if (is_linked(core, peer)) return "it is connected but not responding; the process may be hung";
    if (peer->is_connected) return "it accepts connections but does not connect back";
    return why[0] != 0 ? why : "no answer so far";
}

static const struct doctor_contact *contact_of(const struct core *core, uint32_t slot, uint64_t id)
{
    const struct doctor_peer *reporter = &core->doctor->peers[slot];
    if (!reporter->is_reachable || !doctor_has_report(core, slot)) return NULL;
    for (uint32_t i = 0; i < reporter->contact_count; i++) {
        if (reporter->contacts[i].id == id) return &reporter->contacts[i];
    }
    return NULL;
}

/* Returns the name of a member that can reach the peer at @slot, or NULL if none is known to. */
static const char *witness_of(const struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    if (peer->level < WIRE_LEVEL_TYPES && is_linked(core, peer)) return NULL;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (contact_of(core, i, peer->identity.node_id) != NULL)
            return core->peers->list[i].identity.name;
    }
    return NULL;
}

/* True if this node has rejected the last handshake of the peer at @slot. */
static bool is_rejected(const struct core *core, uint32_t slot)
{
    char ours[2 * NAME_SIZE_MAX + 16];
    (void)snprintf(ours, sizeof ours, "%s refuses %s (", core->identity->name,
                   core->peers->list[slot].identity.name);
    return strstr(core->outage->members[slot].why, ours) != NULL;
}

static void report_unreachable(struct core *core, uint32_t slot, uint32_t spare)
{
    const struct peer *peer = &core->peers->list[slot];
    const struct doctor_peer *state = &core->doctor->peers[slot];
    const char *self = core->identity->name;
    const char *name = peer->identity.name;
    const char *witness = witness_of(core, slot);
    const uint64_t last_ms = is_linked(core, peer) ? last_contact_ms(core, slot)
                                                   : state->reachable_ms;
    const uint64_t age_ms = state->was_reachable && last_ms < core->now_ms ? core->now_ms - last_ms
                                                                           : 0;
    char advice[FINDING_TEXT_SIZE];
    if (witness != NULL) {
        if (is_rejected(core, slot)) return; /* The network works. */
        (void)snprintf(advice, sizeof advice,
                       "Check the network and firewalls between the two members. Each must be able "
                       "to reach the other's peer address (%.200s, %.200s).",
                       core->peers->self.peer_address, peer->identity.peer_address);
        /* Both ends detect the broken link and must attribute it to the same member. */
        doctor_observe(core, DOCTOR_LINK_DOWN, FINDING_WARNING,
                       strcmp(self, name) > 0 ? self : name, age_ms, advice,
                       "%s and %s cannot reach each other, but %s reaches both (%s).", self, name,
                       witness, unreachable_reason(core, slot));
        return;
    }
    (void)snprintf(advice, sizeof advice,
                   "If the node is down, check the end of its log and start it. If it is running, "
                   "check its host and the network path to %.200s.",
                   peer->identity.peer_address);
    if (leader_in_reach(core)) { /* Membership changes need a leader. */
        const size_t size = strlen(advice);
        (void)snprintf(advice + size, sizeof advice - size,
                       " If its disk is lost: `kvctl member replace %s`.%s", name,
                       is_controlling_shards(core)
                           ? " If it is gone for good, use `member remove` instead."
                           : "");
    }
    struct conf_change row = {0};
    (void)conf_change_find(core, peer->identity.node_id, &row); /* A founder may have none. */
    if (row.state >= CONF_CHANGE_LEAVING) return;
    /* Added, and not started yet. */
    const bool is_joining = !is_voter(peer) && !state->was_reachable && !row.is_standby;
    const char *risk = "";
    if (is_controlling_shards(core) && shard_view_fault_tolerance(core) == 0)
        risk = " If one more node fails, a shard may lose its quorum.";
    if (is_voter(peer) && spare == 0)
        risk = " If one more voter fails, the cluster loses its quorum.";
    doctor_observe(core, DOCTOR_UNREACHABLE, is_joining ? FINDING_NOTE : FINDING_WARNING, name,
                   age_ms, advice, "%s cannot reach this member: %s.%s", self,
                   unreachable_reason(core, slot), risk);
}

/* A member that a working cluster rejects cannot report the rejection: no member connects to it, and without the
 * cluster's users it also rejects kvctl. The same applies to a node of another cluster at a member's address. */
static void report_rejected(struct core *core, uint32_t slot)
{
    const char *name = core->peers->list[slot].identity.name;
    const char *why = core->outage->members[slot].why;
    const char *reason = strstr(why, "): ");
    char advice[FINDING_TEXT_SIZE];
    if (reason == NULL || core->peers->list[slot].is_connected || !leader_in_reach(core)) return;
    (void)finding_refusal_advice(name, reason, advice);
    if (is_rejected(core, slot)) {
        doctor_observe(core, DOCTOR_REFUSED, FINDING_CRITICAL, name, 0, advice,
                       "The member is refused by %s: %s.", core->identity->name, reason + 3);
    } else if (strstr(reason, "cluster-token") != NULL) {
        doctor_observe(core, DOCTOR_REFUSED, FINDING_CRITICAL, name, 0, advice,
                       "The node at this member's address belongs to another cluster, or its "
                       "cluster-token differs from that of %s and the leader.",
                       core->identity->name);
    }
}

static void report_held(struct core *core, const struct peer *peer)
{
    char cause[CLAIM_TEXT_SIZE];
    char remedy[CLAIM_TEXT_SIZE];
    claim_explain(core, peer, cause, remedy);
    doctor_observe(core, DOCTOR_HELD, leader_in_reach(core) ? FINDING_WARNING : FINDING_CRITICAL,
                   peer->identity.name, 0, remedy, "%s", cause);
}

static void report_no_quorum(struct core *core, uint32_t count, uint32_t needed)
{
    struct buf missing = {0};
    bool is_held = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer_exists(peer) || !is_voter(peer) || core->doctor->peers[i].is_reachable) continue;
        is_held |= outage_address_cause(core, peer) != NULL;
        buf_printf(&missing, "%s%s (%s)", missing.size > 0 ? ", " : "", peer->identity.name,
                   unreachable_reason(core, i));
    }
    buf_u8(&missing, 0);
    doctor_observe(
        core, DOCTOR_NO_MAJORITY, FINDING_CRITICAL, "", 0,
        is_held ? finding_advice_held
                : "Start the missing members, or restore the network "
                  "connection to them. `kvctl doctor` checks each one. If "
                  "they are permanently lost, see docs/operating/backup.md.",
        "%s has no quorum and cannot serve requests: it reaches %u of %u voters and needs %u. "
        "Missing: %s.",
        core->identity->name, count, peers_voters(core->peers), needed, (const char *)missing.data);
    buf_close(&missing);
}

static void check_reachability(struct core *core)
{
    const uint32_t needed = peers_voters(core->peers) / 2 + 1;
    uint32_t count = (core->peers->self_votes & PEER_VOTES_NEWEST) != 0;
    bool is_refused = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        count += core->doctor->peers[i].is_reachable && is_voter(&core->peers->list[i]);
    }
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        const bool refuses = peering_is_refused_by(core, peer);
        is_refused |= refuses;
        if (!peer_exists(peer) || core->doctor->peers[i].is_reachable || refuses) continue;
        report_rejected(core, i);
        if (claim_is_held(core, peer)) report_held(core, peer);
        if (outage_address_cause(core, peer) != NULL) continue;
        report_unreachable(core, i, count > needed ? count - needed : 0);
    }
    if (is_refused || leader_in_reach(core)) return; /* A refused node already reports that. */
    if (count < needed) {
        report_no_quorum(core, count, needed);
        return;
    }
    doctor_observe(
        core, DOCTOR_NO_LEADER, FINDING_CRITICAL, "", 0,
        "Resolve the other findings first: a member does not vote while its disk "
        "hangs or after it has lost data. Otherwise check the members' logs.",
        "%s has no leader and cannot serve requests, although it reaches %u of %u voters.",
        core->identity->name, count, peers_voters(core->peers));
}

/* ---- flapping, elections and lag ----------------------------------------------------------------------- */

static void check_flapping(struct core *core)
{
    const char *advice =
        "Check the member's log for repeated restarts and their cause. If it has not "
        "restarted, check its network and the load on its host.";
    const bool is_own_open = doctor_open_ms(core, DOCTOR_FLAPS, NULL) > 0;
    uint64_t ages_ms[PEERS_MAX] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const char *name = core->peers->list[i].identity.name;
        const bool is_open = is_own_open || doctor_open_ms(core, DOCTOR_FLAPS, name) > 0;
        ages_ms[i] = doctor_recurring_ms(&core->doctor->peers[i].reconnects, RECONNECTS, is_open,
                                         core->now_ms);
        count += ages_ms[i] > 0;
    }
    /* If all other members appear to flap, this node is the one that flaps. */
    const bool is_own = count > 1 && count == peers_others(core->peers);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (ages_ms[i] == 0) continue;
        doctor_observe(core, DOCTOR_FLAPS, FINDING_WARNING,
                       is_own ? NULL : core->peers->list[i].identity.name, ages_ms[i], advice,
                       "The member is flapping: it disconnected and reconnected at least %u times "
                       "within %u minutes.",
                       RECONNECTS, DOCTOR_WINDOW_MS / 60000);
    }
}

static void check_elections(struct core *core)
{
    const bool is_open = doctor_open_ms(core, DOCTOR_ELECTIONS, "") > 0;
    const uint64_t age_ms = doctor_recurring_ms(&core->doctor->elections, ELECTIONS, is_open,
                                                core->now_ms);
    if (age_ms == 0) return;
    doctor_observe(
        core, DOCTOR_ELECTIONS, FINDING_WARNING, "", age_ms,
        "Check the logs of the former leaders for disk, CPU or network stalls. If you "
        "cannot remove the cause, raise election-timeout on all members.",
        "An unresponsive leader was replaced at least %u times within %u minutes. During "
        "each election clients wait, and some writes return UNCERTAIN.",
        ELECTIONS, DOCTOR_WINDOW_MS / 60000);
}

static void report_lag(struct core *core, uint32_t slot, uint64_t match)
{
    const struct peer *peer = &core->peers->list[slot];
    const struct doctor *doctor = core->doctor;
    const bool is_open = doctor_open_ms(core, DOCTOR_LAGS, peer->identity.name) > 0;
    const uint32_t checks = is_open ? 2 : DOCTOR_LAG_CHECKS;
    if (!doctor->peers[slot].is_reachable || match >= doctor->committed[checks - 1]) return;
    doctor_observe(
        core, DOCTOR_LAGS, is_voter(peer) ? FINDING_WARNING : FINDING_NOTE, peer->identity.name,
        (uint64_t)checks * 1000,
        "A restarted member catches up automatically: watch LAG in `kvctl status`, and do not "
        "stop another member until then. Otherwise check its disk, CPU and network.",
        "The member is %" PRIu64 " entries and more than %u s behind the leader, and %s.",
        replica_committed(core->shard->replica) - match, checks,
        match > doctor->peers[slot].match ? "is making progress"
                                          : "made no progress in the last second");
}

static void check_lag(struct core *core)
{
    struct doctor *doctor = core->doctor;
    for (uint32_t i = 0; shard_ready(core->shard) && i < core->peers->count; i++) {
        if (!peer_exists(&core->peers->list[i])) continue;
        const uint64_t match = replica_match(core->shard->replica, doctor->peers[i].id);
        report_lag(core, i, match);
        doctor->peers[i].match = match;
    }
    memmove(&doctor->committed[1], &doctor->committed[0],
            sizeof doctor->committed - sizeof doctor->committed[0]);
    doctor->committed[0] = replica_committed(core->shard->replica);
}

/* ---- membership, versions and clocks ------------------------------------------------------------------- */

static void check_addresses(struct core *core)
{
    char advice[FINDING_TEXT_SIZE];
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        const char *name = peer->identity.name;
        const char *address = peer->identity.peer_address;
        if (!peer->is_connected || strcmp(address, peer->listed_address) == 0) continue;
        (void)snprintf(advice, sizeof advice,
                       "If the new address is permanent, run `kvctl member address %s %.200s`. "
                       "Update --cluster wherever it lists the old address. If that process is a "
                       "copy of the member, stop it instead.",
                       name, address);
        doctor_observe(
            core, DOCTOR_ADDRESS, FINDING_WARNING, name, 0, advice,
            "The member is at %.200s, but %s has it listed at %.200s. A restarting member "
            "may not find it.",
            address, core->identity->name, peer->listed_address);
    }
}

/* Returns true if a voter is expected to join. Only the leader reports expected members, because a follower's rows
 * may be stale. */
static bool check_expected(struct core *core)
{
    struct conf_change rows[CONF_CHANGE_MAX];
    const uint32_t count = conf_change_list(core, rows);
    char advice[FINDING_TEXT_SIZE];
    bool is_voter_expected = false;
    for (uint32_t i = 0; i < count; i++) {
        const struct conf_change *row = &rows[i];
        if (row->id == core->member_reconcile->unconfirmed && shard_ready(core->shard))
            doctor_observe(
                core, DOCTOR_EXPECTED, FINDING_WARNING, row->name, 0,
                "`kvctl member list` shows the problem, and how to accept it.",
                "The member has joined, but its vote would do harm and needs confirmation.");
        if (row->state != CONF_CHANGE_EXPECTED) continue;
        is_voter_expected |= row->auto_promote;
        if (!shard_ready(core->shard)) continue;
        const bool is_overdue = row->replaces != 0 ||
                                doctor_open_ms(core, DOCTOR_EXPECTED, row->name) > EVEN_MS;
        (void)snprintf(
            advice, sizeof advice,
            "Start the node with --join and an empty data directory "
            "(docs/operating/membership.md). To cancel, run `kvctl member remove %.64s`.",
            row->name);
        doctor_observe(
            core, DOCTOR_EXPECTED, is_overdue ? FINDING_WARNING : FINDING_NOTE, row->name, 0,
            advice, "The member is expected at %s but has not joined.%s", row->address,
            row->replaces != 0 ? " Until it joins, the cluster is one member short." : "");
    }
    return is_voter_expected;
}

static void check_voters(struct core *core)
{
    const uint32_t count = peers_voters(core->peers);
    char text[FINDING_TEXT_SIZE];
    /* With shards, the added ones limit the tolerance, and every node adds capacity. */
    if (count == 0 || count % 2 != 0 || (count > 2 && is_controlling_shards(core))) return;
    const bool has_lasted = doctor_open_ms(core, DOCTOR_EVEN_VOTERS, "") > EVEN_MS;
    doctor_observe(core, DOCTOR_EVEN_VOTERS, has_lasted ? FINDING_WARNING : FINDING_NOTE, "", 0,
                   "Add a member (`kvctl member add`), or remove one "
                   "(`kvctl member remove NAME`).",
                   "%s", finding_even_text(count, text));
}

static void check_versions(struct core *core)
{
    struct buf others = {0};
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        const char *version = core->doctor->peers[i].version;
        if (!peer_exists(peer) || !peer->is_known) continue;
        if (peer->level < core->peers->self_level) {
            version = "an older version";
        } else if (!doctor_has_report(core, i) || strcmp(version, KV_VERSION) == 0) {
            continue;
        }
        buf_printf(&others, ", %s %s", peer->identity.name, version);
    }
    if (others.size == 0) return;
    const bool has_lasted = doctor_open_ms(core, DOCTOR_VERSIONS, "") > UPGRADE_MS;
    doctor_observe(core, DOCTOR_VERSIONS, has_lasted ? FINDING_WARNING : FINDING_NOTE, "", 0,
                   "Finish the upgrade, one member at a time. Do not "
                   "use new features until it is complete.",
                   "The members run different versions: %s %s%.*s.", core->identity->name,
                   KV_VERSION, (int)others.size, (const char *)others.data);
    buf_close(&others);
}

static void check_finalized(struct core *core)
{
    const struct shard *shard = core->shard;
    /* A node that is catching up may not have the version yet. */
    if (!cluster_version_can_roll_back(shard) ||
        (!shard->was_ready && cluster_version_baseline(shard).source <= BASELINE_ASSUMED))
        return;
    doctor_observe(core, DOCTOR_UNFINALIZED, FINDING_NOTE, "", 0,
                   "When all nodes are upgraded and you no longer need a rollback, run `kvctl "
                   "upgrade finalize`.",
                   "The upgrade is not finalized: a rollback to release %s is possible, and newer "
                   "formats are off.",
                   wire_level_release(cluster_version_active(shard)));
}

/* A clock that differs from most others is reported as wrong. With two members, only one reports the skew. */
static void check_clock(struct core *core)
{
    const char *advice = "Find the wrong clock (`timedatectl`, `chronyc "
                         "tracking`) and synchronize it with NTP.";
    const uint64_t bound_ms = doctor_open_ms(core, DOCTOR_CLOCK, NULL) > 0 ? SKEW_OPEN_MS : SKEW_MS;
    uint32_t count = 0;
    uint32_t skewed_count = 0;
    uint64_t skew_ms = 0;
    bool is_behind = false;
    const char *other = "";
    char time[FINDING_SIZE_TEXT];
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct doctor_contact *own = contact_of(core, i, core->identity->node_id);
        const uint64_t behind_ms = core->doctor->peers[i].ahead_ms;
        if (own == NULL) continue;
        count++;
        if (own->ahead_ms < bound_ms && behind_ms < bound_ms) continue;
        skewed_count++;
        is_behind = behind_ms > own->ahead_ms;
        skew_ms = is_behind ? behind_ms : own->ahead_ms;
        other = core->peers->list[i].identity.name;
    }
    /* Older members send no clock in vitals; use the skew seen in the log. */
    if (count == 0 && core->skew->since_ms != 0) {
        is_behind = core->skew->is_behind;
        skew_ms = core->skew->apart_ms;
        other = "the leader";
    } else if (skewed_count * 2 <= count ||
               (count == 1 && strcmp(core->identity->name, other) < 0)) {
        return;
    }
    doctor_observe(core, DOCTOR_CLOCK, FINDING_WARNING, NULL, 0, advice,
                   "The member's clock is %s %s that of %s. If most clocks are wrong, keys "
                   "with an absolute expiry time (EXAT, EXPIREAT) expire too early or too late.",
                   finding_time_text(skew_ms + 500, time), is_behind ? "behind" : "ahead of",
                   skewed_count > 1 ? "the others" : other);
}

void doctor_check_cluster(struct core *core)
{
    check_reachability(core);
    check_flapping(core);
    check_elections(core);
    check_lag(core);
    check_addresses(core);
    if (!check_expected(core)) check_voters(core);
    check_versions(core);
    check_finalized(core);
    check_clock(core);
}
