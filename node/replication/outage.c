#include "node/replication/outage.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/leader.h"
#include "node/replication/peering.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "storage/base/check.h"

#define INTERVAL_MS 1000u
#define REFUSED_TEXT ": connection refused" /* as the host reports ECONNREFUSED */
#define SILENT_MS 3000u
#define SILENT_HEARTBEATS 10u
#define GRACE_MS 5000u /* longer than an election or a restart */
/* Intervals between log lines. Without a leader nothing is served; with a member missing, fault tolerance is lower. */
#define LEADER_FIRST_MS 5000u
#define LEADER_LAST_MS 60000u
#define MEMBER_FIRST_MS 60000u
#define MEMBER_LAST_MS 3600000u
#define BACKOFF_RESET_MS 60000u /* an outage that recurs later than this counts as new */

void outage_note(struct core *core, uint64_t node_id, const char *why)
{
    const struct peer *peer = peers_find(core->peers, node_id);
    if (peer == NULL) return;
    struct outage_member *member = &core->outage->members[peer - core->peers->list];
    (void)snprintf(member->why, sizeof member->why, "%s", why);
    /* Sanitize the peer's text, which ends up in JSON and HTML. */
    for (char *at = member->why; *at != 0; at++) {
        if (strchr("\"\\<>&", *at) != NULL) *at = '\'';
    }
}

/* A hung process keeps its connections open. The leader detects it from unanswered heartbeats, and every node
 * from missing vitals. Those queue behind other frames, so any frame counts. */
static bool is_silent(const struct core *core, const struct peer *peer)
{
    const uint64_t beats_ms = SILENT_HEARTBEATS * (uint64_t)core->config->heartbeat_ms;
    const uint64_t silent_ms = beats_ms > SILENT_MS ? beats_ms : SILENT_MS;
    const uint64_t followed_ms = core->outage->followed_ms;
    const uint64_t since_ms = peer->heard_ms > followed_ms ? peer->heard_ms : followed_ms;
    const uint64_t vitals_ms = core->outage->vitals_ms[peer - core->peers->list];
    if (vitals_ms != 0 && core->now_ms >= vitals_ms + silent_ms &&
        core->now_ms >= peer->heard_ms + silent_ms)
        return true;
    return replica_leader(core->shard->replica) == core->identity->node_id &&
           core->now_ms >= since_ms + silent_ms;
}

static bool is_reachable(const struct core *core, uint32_t slot)
{
    const struct peer *peer = &core->peers->list[slot];
    return peer->is_connected && peering_linked(core, peer->identity.node_id) &&
           !is_silent(core, peer);
}

static bool is_missing(const struct core *core, uint32_t slot)
{
    return peer_exists(&core->peers->list[slot]) && !is_reachable(core, slot);
}

bool outage_may_be_minority(const struct core *core)
{
    uint32_t voter_count = (core->peers->self_votes & PEER_VOTES_NEWEST) != 0;
    uint32_t silent_count = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct outage_member *member = &core->outage->members[i];
        if ((core->peers->list[i].votes & PEER_VOTES_NEWEST) == 0) continue;
        voter_count++;
        silent_count += member->since_ms != 0 && strstr(member->why, REFUSED_TEXT) == NULL;
    }
    return 2 * silent_count > voter_count;
}

uint32_t outage_in_reach(const struct core *core, uint32_t *needed)
{
    uint32_t count = 1;
    *needed = peers_voters(core->peers) / 2 + 1;
    for (uint32_t i = 0; i < core->peers->count; i++) count += is_reachable(core, i);
    return count;
}

/* ---- reporting ------------------------------------------------------------------------------------------ */

const char *outage_address_cause(const struct core *core, const struct peer *peer)
{
    const char *listed = core->peering->listed_address;
    if (claim_is_held(core, peer)) return "it runs, but is not admitted at an unlisted address";
    if (peer->is_connected && !peering_linked(core, peer->identity.node_id) && listed[0] != 0 &&
        strcmp(listed, core->peers->self.peer_address) != 0)
        return "it has not admitted this node at an unlisted address, which takes `kvctl member "
               "address` or --cluster";
    return NULL;
}

static void put_cause(const struct core *core, uint32_t slot, struct buf *text)
{
    const struct peer *peer = &core->peers->list[slot];
    const char *why = core->outage->members[slot].why;
    const char *unlisted = outage_address_cause(core, peer);
    if (unlisted != NULL) {
        buf_text(text, unlisted);
    } else if (peer->is_connected && peering_linked(core, peer->identity.node_id)) {
        buf_text(text, "it is connected, but does not answer: its process, machine or disk hangs");
    } else if (peer->is_connected) {
        buf_printf(text, "it answers, but does not connect to this node, which it knows at %s",
                   core->peers->self.peer_address);
    } else {
        buf_text(text, why[0] != 0 ? why : "it has not answered yet");
    }
}

static uint64_t missing_s(const struct core *core, uint32_t slot)
{
    const uint64_t since = core->outage->members[slot].since_ms;
    return since != 0 && since < core->now_ms ? (core->now_ms - since) / 1000 : 0;
}

void outage_describe(const struct core *core, struct buf *text)
{
    uint32_t needed = 0;
    const uint32_t count = outage_in_reach(core, &needed);
    const uint32_t all = peers_others(core->peers) + 1;
    const char *kind = needed == 1 ? " voter" : " voters";
    buf_printf(text, "%" PRIu32 " of %" PRIu32 " nodes reachable, %" PRIu32 "%s needed", count, all,
               needed, peers_voters(core->peers) < all ? kind : "");
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (!is_missing(core, i)) continue;
        buf_printf(text, "; %s is missing for %" PRIu64 " s: ", core->peers->list[i].identity.name,
                   missing_s(core, i));
        put_cause(core, i, text);
    }
}

void outage_json(const struct core *core, struct json *json)
{
    uint32_t needed = 0;
    json_number(json, "members", peers_others(core->peers) + 1);
    json_number(json, "in_reach", outage_in_reach(core, &needed));
    json_number(json, "needed", needed);
    json_list(json, "missing");
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (!is_missing(core, i)) continue;
        struct buf why = {0};
        put_cause(core, i, &why);
        json_map(json, NULL);
        json_text(json, "name", core->peers->list[i].identity.name);
        json_text(json, "peer", core->peers->list[i].identity.peer_address);
        json_number(json, "seconds", missing_s(core, i));
        json_bytes(json, "why", buf_slice(&why));
        json_end(json);
        buf_close(&why);
    }
    json_end(json);
}

/* ---- scheduling ----------------------------------------------------------------------------------------- */

static void log_recovery(struct core *core)
{
    const uint64_t seconds = (core->now_ms - core->outage->since_ms) / 1000;
    if (core->outage->state == OUTAGE_LEADER) {
        logger_write(core, CONFIG_WARN, "outage_over",
                     "there is a leader again after %" PRIu64 " s: %s", seconds,
                     peers_name(core->peers, replica_leader(core->shard->replica)));
    } else {
        logger_write(core, CONFIG_WARN, "outage_over",
                     "all nodes are reachable again after %" PRIu64 " s", seconds);
    }
}

static enum outage_state update_members(struct core *core)
{
    bool any_missing = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct outage_member *member = &core->outage->members[i];
        if (!is_missing(core, i)) {
            *member = (struct outage_member){0};
            continue;
        }
        any_missing = true;
        if (member->since_ms == 0) member->since_ms = core->now_ms;
    }
    if (!leader_in_reach(core)) return OUTAGE_LEADER;
    return any_missing ? OUTAGE_MEMBER : OUTAGE_NONE;
}

static void set_state(struct core *core, enum outage_state state)
{
    struct outage *outage = core->outage;
    if (outage->is_logged && state < outage->state) log_recovery(core);
    CHECK(outage->state <= OUTAGE_LEADER);
    outage->ended_ms[outage->state] = core->now_ms;
    if (core->now_ms - outage->ended_ms[state] >= BACKOFF_RESET_MS)
        outage->paces[state] = (struct log_backoff){0};
    outage->state = state;
    outage->since_ms = core->now_ms;
    outage->is_logged = false;
}

void outage_turn(struct core *core)
{
    struct outage *outage = core->outage;
    if (peers_others(core->peers) == 0 || core->now_ms < outage->look_ms) return;
    outage->look_ms = core->now_ms + INTERVAL_MS;
    if (core->stage != CORE_RUNNING || core->shard->replica == NULL) return;
    if (replica_leader(core->shard->replica) != core->identity->node_id)
        outage->followed_ms = core->now_ms;
    const enum outage_state state = update_members(core);
    if (state != outage->state) set_state(core, state);
    if (state == OUTAGE_NONE || core->now_ms < outage->since_ms + GRACE_MS) return;
    const bool is_leader = state == OUTAGE_LEADER;
    if (!log_backoff_due(&outage->paces[state], core->now_ms,
                         is_leader ? LEADER_FIRST_MS : MEMBER_FIRST_MS,
                         is_leader ? LEADER_LAST_MS : MEMBER_LAST_MS)) {
        return;
    }
    outage->is_logged = true;
    struct buf text = {0};
    outage_describe(core, &text);
    logger_write(core, CONFIG_WARN, "outage", "%s%.*s",
                 is_leader ? "no leader, nothing is served: " : "", (int)text.size,
                 (const char *)text.data);
    buf_close(&text);
}

uint64_t outage_deadline(const struct core *core)
{
    return peers_others(core->peers) == 0 ? UINT64_MAX : core->outage->look_ms;
}
