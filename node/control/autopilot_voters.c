/* autopilot_voters.c - keeps an odd number of healthy voters in shard 0.
 *
 * An even number tolerates no more failures than one voter fewer, and a dead voter only raises the quorum. Such members
 * become standbys: learners that are promoted when they are needed. The autopilot sets the intent, and
 * node/cluster/member_reconcile.h changes the Raft configuration once that is safe. */
#include <stdio.h>

#include "node/cluster/autopilot_state.h"
#include "node/cluster/member_reconcile_view.h"
#include "node/control/control_inner.h"

#define VOTERS_MIN 3u

struct candidate {
    struct conf_change row;
    const struct shard_node *node;
    bool is_dead;
};

struct candidates {
    struct candidate list[GUARD_MEMBERS_MAX];
    uint32_t count;
    uint32_t healthy_count, healthy_voter_count;
};

/* Learners that the operator has asked for are no candidates. A founding member has no row yet. */
static void collect(struct core *core, const struct member_reconcile_view *view,
                    const struct shard_map *map, struct candidates *candidates)
{
    for (uint32_t i = 0; i < view->members.count; i++) {
        const struct guard_member *member = &view->members.members[i];
        struct candidate candidate = {.node = shard_map_node(map, member->id),
                                      .is_dead = autopilot_state_is_dead(core, member->id)};
        struct conf_change *row = &candidate.row;
        if (candidate.node == NULL) continue;
        if (!conf_change_find(core, member->id, row)) {
            *row = (struct conf_change){.id = member->id,
                                        .state = CONF_CHANGE_MEMBER,
                                        .auto_promote = member->role == GUARD_VOTER,
                                        .level = WIRE_LEVEL_LARGE};
            memcpy(row->name, candidate.node->name, sizeof row->name);
            (void)snprintf(row->address, sizeof row->address, "%s", member->address);
        }
        if (!row->auto_promote || row->state != CONF_CHANGE_MEMBER) continue;
        candidates->list[candidates->count++] = candidate;
        candidates->healthy_count += !candidate.is_dead;
        candidates->healthy_voter_count += !candidate.is_dead && !row->is_standby;
    }
}

static int32_t voters_in_zone(const struct candidates *candidates, const char *zone)
{
    int32_t count = 0;
    for (uint32_t i = 0; i < candidates->count; i++) {
        const struct candidate *other = &candidates->list[i];
        count += !other->is_dead && !other->row.is_standby && strcmp(other->node->zone, zone) == 0;
    }
    return count;
}

/* Chooses a voter from the zone with the most voters, or a standby from the one with the fewest; the newest of them. */
static const struct candidate *choose(struct core *core, const struct candidates *candidates,
                                      bool is_standby)
{
    const struct candidate *best = NULL;
    int32_t best_score = INT32_MIN;
    for (uint32_t i = 0; i < candidates->count; i++) {
        const struct candidate *candidate = &candidates->list[i];
        const struct conf_change *row = &candidate->row;
        if (row->is_standby != is_standby || !control_status_is_up(core, row->id)) continue;
        if (!is_standby && (row->is_chosen || row->id == bus_self(core).node)) continue;
        const int32_t count = voters_in_zone(candidates, candidate->node->zone);
        const int32_t score = is_standby ? -count : count;
        if (score < best_score) continue;
        best = candidate;
        best_score = score;
    }
    return best;
}

static bool change(struct core *core, const struct candidate *candidate, const char *reason)
{
    if (candidate == NULL) return false;
    struct conf_change row = candidate->row;
    row.is_standby = !row.is_standby;
    conf_change_put(core, &row);
    autopilot_record(core, "make %s a %s of shard 0, because %s", row.name,
                     row.is_standby ? "standby" : "voter", reason);
    return true;
}

bool autopilot_voters_advance(struct core *core, const struct member_reconcile_view *view,
                              const struct shard_map *map, bool is_settled)
{
    struct candidates candidates = {0};
    bool is_pending = false;
    collect(core, view, map, &candidates);
    const uint32_t healthy = candidates.healthy_count;
    for (uint32_t i = 0; i < candidates.count; i++) {
        const struct candidate *candidate = &candidates.list[i];
        const struct conf_change *row = &candidate->row;
        const bool votes = guard_role(&view->members, row->id) == GUARD_VOTER;
        if (row->is_standby && row->id == bus_self(core).node)
            return change(core, candidate, "it has become the leader");
        /* A promotion needs all voters to be reachable, so the dead go first. */
        if (candidate->is_dead && !row->is_standby && healthy >= VOTERS_MIN)
            return change(core, candidate, "it is dead");
        is_pending |= votes == row->is_standby;
    }
    const uint32_t wanted = healthy < VOTERS_MIN || healthy % 2 != 0 ? healthy : healthy - 1;
    if (candidates.healthy_voter_count < wanted)
        return change(core, choose(core, &candidates, true), "that tolerates more failures");
    if (candidates.healthy_voter_count == wanted || is_pending || !is_settled) return false;
    return change(core, choose(core, &candidates, false),
                  "an even number of voters tolerates no more failures");
}
