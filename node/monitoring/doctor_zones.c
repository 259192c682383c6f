#include "node/monitoring/doctor_zones.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/doctor_inner.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/replication/membership/conf_change.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/context.h"

#define ZONES_NEEDED 3u /* Of two zones, one has at least half of the voters. */
#define ADVICE                                                                                     \
    "Add or remove members until every zone has fewer than half of the voters in `kvctl member "   \
    "list`."

const char *doctor_zones_name(enum zone_tolerance tolerance)
{
    static const char *const names[ZONE_TOLERANCES] = {"unknown", "unconfigured", "no", "yes"};
    return names[tolerance];
}

/* ---- judging a layout ------------------------------------------------------------------------ */

static bool has_zone(const struct zone_member *member)
{
    return member->zone != NULL && member->zone[0] != 0;
}

/* Returns the members in the zone of the member @at, or 0 unless that is the first of them. */
static uint32_t zone_begun_by(const struct zone_layout *layout, uint32_t at)
{
    uint32_t members = 0;
    for (uint32_t i = 0; has_zone(&layout->members[at]) && i < layout->member_count; i++) {
        const struct zone_member *member = &layout->members[i];
        if (!has_zone(member) || strcmp(member->zone, layout->members[at].zone) != 0) continue;
        if (i < at) return 0;
        members |= 1u << i;
    }
    return members;
}

static uint64_t shards_stopped_by(const struct zone_layout *layout, uint32_t lost)
{
    uint64_t shards = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct zone_shard *shard = &layout->shards[id];
        const uint32_t left = (uint32_t)__builtin_popcount(shard->up & ~lost);
        if (shard->voter_count > 0 && left <= shard->voter_count / 2) shards |= 1ull << id;
    }
    return shards;
}

void doctor_zones_judge(const struct zone_layout *layout, struct zone_verdict *verdict)
{
    uint32_t voting = 0;
    uint32_t zoneless = 0;
    uint32_t unreported = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) voting |= layout->shards[id].up;
    for (uint32_t i = 0; i < layout->member_count; i++) {
        if (!has_zone(&layout->members[i])) zoneless |= voting & 1u << i;
        if (layout->members[i].zone == NULL) unreported |= voting & 1u << i;
    }

    bool is_configured = false;
    bool is_doubtful = false;
    *verdict = (struct zone_verdict){.tolerance = ZONE_TOLERANCE_NO};
    for (uint32_t i = 0; i < layout->member_count; i++) {
        const uint32_t members = zone_begun_by(layout, i);
        if (members == 0) continue;
        is_configured = true;
        is_doubtful |= shards_stopped_by(layout, members | zoneless) != 0;
        const uint64_t shards = shards_stopped_by(layout, members);
        if (shards == 0) continue;
        struct zone_failure *failure = &verdict->failures[verdict->failure_count++];
        finding_copy(failure->zone, sizeof failure->zone, slice_text(layout->members[i].zone));
        failure->shards = shards;
    }
    if (verdict->failure_count > 0) return;

    if (is_configured ? !is_doubtful : unreported == 0) {
        verdict->tolerance = is_configured ? ZONE_TOLERANCE_YES : ZONE_TOLERANCE_UNCONFIGURED;
        return;
    }
    CHECK(zoneless != 0);
    const int first = __builtin_ctz(unreported != 0 ? unreported : zoneless);
    verdict->tolerance = ZONE_TOLERANCE_UNKNOWN;
    finding_copy(verdict->member, sizeof verdict->member, slice_text(layout->members[first].name));
}

void doctor_zones_describe(const struct zone_verdict *verdict, bool has_shards, struct buf *out)
{
    for (uint32_t i = 0; i < verdict->failure_count; i++) {
        const uint64_t shards = verdict->failures[i].shards;
        const char *subject = (shards & (shards - 1)) == 0 ? "shard" : "shards";
        buf_printf(out, "%slosing zone %s stops %s", i > 0 ? "; " : "", verdict->failures[i].zone,
                   has_shards ? subject : "the cluster");
        for (uint64_t left = has_shards ? shards : 0; left != 0; left &= left - 1)
            buf_printf(out, "%s %d", left != shards ? "," : "", __builtin_ctzll(left));
    }
}

/* ---- the cluster's layout -------------------------------------------------------------------- */

struct survey {
    struct zone_layout layout;
    bool assumes_up; /* Judge the placement alone, as if every voter were up. */
    uint64_t ids[SHARD_NODES_MAX];
    uint32_t up;         /* The members that can vote now, if they are voters. */
    uint32_t candidates; /* Those of them that vote, or may be made to. */
};

static bool cannot_vote(const struct core *core, const char *name)
{
    static const enum doctor_kind kinds[] = {DOCTOR_QUARANTINED, DOCTOR_REPAIRING, DOCTOR_REFUSED,
                                             DOCTOR_DISK_HANGS};
    for (uint32_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
        if (findings_find(doctor_unfiltered(core), doctor_code(kinds[i]), name) != NULL)
            return true;
    return false;
}

/* The shard map also has the zones of members that are down or run release 0.4. */
static void add_member(const struct core *core, struct survey *survey, uint64_t id,
                       struct zone_member member, bool is_voter, bool is_up)
{
    const struct shard_map *map = topology_map(core);
    const struct shard_node *node = map != NULL ? shard_map_node(map, id) : NULL;
    struct conf_change row = {0};
    (void)conf_change_find(core, id, &row); /* A founder may have none. */
    if (member.zone == NULL && node != NULL) member.zone = node->zone;

    const uint32_t at = survey->layout.member_count++;
    CHECK(at < SHARD_NODES_MAX);
    survey->layout.members[at] = member;
    survey->ids[at] = id;
    if (is_up && !cannot_vote(core, member.name)) survey->up |= 1u << at;
    if ((is_voter || row.is_standby) && row.state < CONF_CHANGE_LEAVING)
        survey->candidates |= survey->up & 1u << at;
    if (!is_voter) return;
    survey->layout.shards[0].voter_count++;
    survey->layout.shards[0].up |= survey->assumes_up ? 1u << at : survey->up & 1u << at;
}

static void add_shard(const struct core *core, struct survey *survey, uint32_t id)
{
    const struct shard_entry *entry = &topology_map(core)->shards[id];
    struct zone_shard *shard = &survey->layout.shards[id];
    for (uint32_t i = 0; entry->state == SHARD_ACTIVE && i < entry->replica_count; i++) {
        if (entry->members[i].state != SHARD_REPLICA_VOTER) continue;
        shard->voter_count++;
        for (uint32_t at = 0; at < survey->layout.member_count; at++) {
            if (survey->ids[at] != entry->replicas[i]) continue;
            if (survey->assumes_up ||
                ((survey->up >> at & 1) != 0 && shard_status_is_up(core, id, entry->replicas[i])))
                shard->up |= 1u << at;
        }
    }
}

static void take_survey(const struct core *core, struct survey *survey)
{
    const struct peers *peers = core->peers;
    add_member(core, survey, core->identity->node_id,
               (struct zone_member){core->identity->name, core->config->zone},
               (peers->self_votes & PEER_VOTES_NEWEST) != 0, true);
    for (uint32_t slot = 0; slot < peers->count; slot++) {
        const struct peer *peer = &peers->list[slot];
        if (!peer_exists(peer)) continue;
        const char *zone = doctor_zones_of_peer(core, peer->identity.node_id);
        add_member(core, survey, peer->identity.node_id,
                   (struct zone_member){peer->identity.name, zone},
                   (peer->votes & PEER_VOTES_NEWEST) != 0, doctor_reaches(core, slot));
    }
    for (uint32_t id = 1; topology_map(core) != NULL && id < SHARDS_MAX; id++)
        add_shard(core, survey, id);
}

const char *doctor_zones_of_peer(const struct core *core, uint64_t id)
{
    for (uint32_t slot = 0; slot < core->peers->count; slot++) {
        const struct doctor_peer *state = &core->doctor->peers[slot];
        if (state->id == id && state->has_details) return state->zone;
    }
    return NULL;
}

void doctor_zones_get(const struct core *core, struct zone_verdict *verdict)
{
    struct survey survey = {0};
    take_survey(core, &survey);
    doctor_zones_judge(&survey.layout, verdict);

    /* A member that has been down since this node started may have a zone. */
    for (uint32_t i = 0; i < survey.layout.member_count; i++)
        if (verdict->tolerance == ZONE_TOLERANCE_UNCONFIGURED &&
            survey.layout.members[i].zone == NULL)
            verdict->tolerance = ZONE_TOLERANCE_UNKNOWN;
}

/* ---- the finding ----------------------------------------------------------------------------- */

void doctor_check_zones(struct core *core)
{
    const struct shard_map *map = topology_map(core);
    if (core->shard->id != 0 || !doctor_speaks_for_shard(core)) return;
    if (map != NULL && map->operation.is_running) return;

    struct survey survey = {.assumes_up = true};
    struct zone_verdict verdict;
    uint32_t zone_count = 0;
    take_survey(core, &survey);
    doctor_zones_judge(&survey.layout, &verdict);
    for (uint32_t i = 0; i < survey.layout.member_count; i++)
        zone_count += (zone_begun_by(&survey.layout, i) & survey.candidates) != 0;
    if (verdict.tolerance != ZONE_TOLERANCE_NO || zone_count < ZONES_NEEDED) return;

    struct buf text = {0};
    doctor_zones_describe(&verdict, member_shards_exist(map), &text);
    doctor_observe(core, DOCTOR_ZONE_QUORUM, FINDING_WARNING, "", 0,
                   member_shards_exist(map) ? ADVICE
                       " For shards other than shard 0, run `kvctl rebalance`."
                                            : ADVICE,
                   "The members are in %u zones, but %.*s.", zone_count, (int)text.size,
                   (const char *)text.data);
    buf_close(&text);
}
