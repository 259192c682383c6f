#include "node/replication/membership/member_check.h"

#include <inttypes.h>

#include "node/engine/cluster_version.h"
#include "raft/wire.h"

/* The difference between the two configurations. */
enum step { STEP_NONE, STEP_ADD, STEP_REMOVE, STEP_PROMOTE, STEP_DEMOTE, STEP_MOVE, STEP_OTHER };

struct proposal {
    const struct member_check_view *view;
    const struct guard_configuration *from;
    const struct guard_configuration *to;
    enum step step;
    const struct guard_member *member; /* the affected member; NULL: no difference */
    struct buf *text;
};

enum health { HEALTH_OK, HEALTH_UNREACHABLE, HEALTH_DISK_FULL, HEALTH_LAGGING };

const char *member_check_code(enum member_check_answer answer)
{
    static const char *const codes[] = {
        [MEMBER_CHECK_OK] = "ok",
        [MEMBER_CHECK_TRANSFER] = "hand_over",
        [MEMBER_CHECK_NO_LEADER] = "no_leader",
        [MEMBER_CHECK_BUSY] = "busy",
        [MEMBER_CHECK_TOO_OLD] = "too_old",
        [MEMBER_CHECK_FULL] = "full",
        [MEMBER_CHECK_ADDRESS_USED] = "address_used",
        [MEMBER_CHECK_NAME_USED] = "name_used",
        [MEMBER_CHECK_INVALID] = "invalid",
        [MEMBER_CHECK_QUARANTINED] = "quarantined",
        [MEMBER_CHECK_WOULD_STOP] = "would_stop",
        [MEMBER_CHECK_UNREACHABLE] = "unreachable",
        [MEMBER_CHECK_LAGS] = "lags",
    };
    return codes[answer];
}

/* ---- the view -------------------------------------------------------------------------------------------- */

/* A node that is missing from the view is unknown, and fails every check. */
static const struct member_check_node *node_of(const struct member_check_view *view, uint64_t id)
{
    static const struct member_check_node unknown = {
        .name = "an unknown node", .why = "", .silent_ms = UINT64_MAX};
    for (uint32_t i = 0; i < view->count; i++) {
        if (view->nodes[i].id == id) return &view->nodes[i];
    }
    return &unknown;
}

static const char *name_of(const struct member_check_view *view, uint64_t id)
{
    return node_of(view, id)->name;
}

static bool reaches(const struct member_check_view *view, const struct member_check_node *from,
                    uint64_t id)
{
    for (uint32_t i = 0; i < view->count; i++) {
        if (view->nodes[i].id == id) return (from->reach >> i & 1u) != 0;
    }
    return false;
}

static bool is_voter(const struct guard_member *member)
{
    return member->role == GUARD_VOTER;
}

static uint32_t voters_of(const struct guard_configuration *configuration)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        count += is_voter(&configuration->members[i]);
    }
    return count;
}

/* Returns whether @node could acknowledge an entry now, or why not. */
static enum health health_of(const struct member_check_view *view,
                             const struct member_check_node *node)
{
    if (!node->is_connected || node->silent_ms > view->election_ms) return HEALTH_UNREACHABLE;
    if (node->nospace) return HEALTH_DISK_FULL;
    return node->match < view->last_before || node->ignores_appends ? HEALTH_LAGGING : HEALTH_OK;
}

/* ---- message text ---------------------------------------------------------------------------------------- */

/* Appends @number with thousands separators. */
static void put_number(struct buf *text, uint64_t number)
{
    uint64_t unit = 1;
    while (number / unit >= 1000) unit *= 1000;
    buf_printf(text, "%" PRIu64, number / unit);
    for (unit /= 1000; unit > 0; unit /= 1000)
        buf_printf(text, ",%03" PRIu64, number / unit % 1000);
}

static void put_lag(struct buf *text, uint64_t count)
{
    put_number(text, count);
    buf_text(text, count == 1 ? " entry behind" : " entries behind");
}

/* Appends the separator before item @at of @count. */
static void put_comma(struct buf *text, uint32_t at, uint32_t count)
{
    if (at > 0) buf_text(text, at + 1 == count ? " and " : ", ");
}

/* Appends the voters' names, such as "node1, node2 and node4". */
static void put_voters(struct buf *text, const struct member_check_view *view,
                       const struct guard_configuration *configuration)
{
    const uint32_t count = voters_of(configuration);
    uint32_t at = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct guard_member *member = &configuration->members[i];
        if (!is_voter(member)) continue;
        put_comma(text, at++, count);
        buf_text(text, name_of(view, member->id));
    }
}

/* Appends the node's health, such as "node4 has not answered for 12 s". */
static void put_health(struct buf *text, const struct member_check_view *view,
                       const struct member_check_node *node)
{
    switch (health_of(view, node)) {
    case HEALTH_OK: buf_printf(text, "%s is healthy", node->name); return;
    case HEALTH_DISK_FULL: buf_printf(text, "the disk of %s is full", node->name); return;
    case HEALTH_LAGGING:
        buf_printf(text, "%s is ", node->name);
        put_lag(text, view->last - node->match);
        return;
    case HEALTH_UNREACHABLE: break;
    }
    if (node->silent_ms == UINT64_MAX) {
        buf_printf(text, "%s has not answered yet", node->name);
    } else if (node->silent_ms >= 1000) {
        buf_printf(text, "%s has not answered for %" PRIu64 " s", node->name,
                   node->silent_ms / 1000);
    } else {
        buf_printf(text, "%s is not connected", node->name);
    }
    if (node->why[0] != 0) buf_printf(text, " (%s)", node->why);
}

/* ---- the leader ------------------------------------------------------------------------------------------ */

static void put_quorum_lost(const struct proposal *proposal,
                            const struct member_check_node *const *down, uint32_t down_count,
                            const char *left)
{
    struct buf *text = proposal->text;
    const uint32_t count = voters_of(proposal->from);
    if (count == 2) {
        buf_text(text, "a quorum needs both voters, and ");
    } else {
        buf_printf(text, "of %" PRIu32 " voters a quorum needs %" PRIu32 ", and ", count,
                   count / 2 + 1);
    }
    for (uint32_t i = 0; i < down_count; i++) {
        put_comma(text, i, down_count);
        buf_text(text, down[i]->name);
    }
    buf_text(text, down_count == 1 ? " is unreachable. Start it" : " are unreachable. Start them");
    if (down_count == count) return;
    buf_printf(text, "; if %s lost: `kvnode recover --force` on %s",
               down_count == 1 ? "its disk is" : "their disks are",
               down_count + 1 == count ? left : "the voter whose log is the newest");
}

static enum member_check_answer reject_without_leader(const struct proposal *proposal)
{
    const struct member_check_view *view = proposal->view;
    const struct member_check_node *down[GUARD_MEMBERS_MAX];
    const char *left = "";
    uint32_t down_count = 0;
    const uint32_t count = voters_of(proposal->from);
    if (view->leader != 0) {
        buf_printf(proposal->text, "%s is the leader: only the leader can change the membership",
                   name_of(view, view->leader));
        return MEMBER_CHECK_NO_LEADER;
    }
    for (uint32_t i = 0; i < proposal->from->count; i++) {
        const struct guard_member *member = &proposal->from->members[i];
        const struct member_check_node *node = node_of(view, member->id);
        if (!is_voter(member)) continue;
        if (node->is_connected) {
            left = node->name;
        } else {
            down[down_count++] = node;
        }
    }
    if (count == 0) {
        buf_text(proposal->text, "this node does not know the members yet: ask another one");
    } else if (count - down_count > count / 2) {
        buf_text(proposal->text, "no leader is known yet: try again in a moment");
    } else {
        put_quorum_lost(proposal, down, down_count, left);
    }
    return MEMBER_CHECK_NO_LEADER;
}

/* Checks 1 and 2: the leader is sure of its log, and no other change is in progress. */
static enum member_check_answer check_leader(const struct proposal *proposal)
{
    const struct member_check_view *view = proposal->view;
    const char *self = name_of(view, view->self);
    struct buf *text = proposal->text;
    if (view->stalled_ms > 0) {
        buf_printf(text,
                   "the disk of %s, the leader, has hung for %" PRIu64
                   " s: try again when it works, or another node leads",
                   self, view->stalled_ms / 1000);
    } else if (view->is_transferring) {
        buf_printf(text, "%s is transferring leadership: try again in a moment", self);
    } else if (view->has_regressed) {
        buf_printf(text,
                   "%s depends on entries that another voter has lost: try again when another node "
                   "leads, in a moment",
                   self);
    } else if (!view->is_ready || (view->last_before == 0 && !view->is_empty)) {
        /* Rule A. A new leader must also measure the followers' progress again. */
        buf_printf(text, "%s has only just become the leader: try again in a moment", self);
    } else if (view->intent != NULL || view->is_changing) {
        buf_printf(text, "%s: one change at a time, `kvctl member list` shows it",
                   view->intent != NULL ? view->intent
                                        : "a membership change is not committed yet");
    } else {
        return MEMBER_CHECK_OK;
    }
    return MEMBER_CHECK_BUSY;
}

/* Check 3: all members support membership changes. */
static enum member_check_answer check_level(const struct proposal *proposal)
{
    for (uint32_t i = 0; i < proposal->to->count && i < GUARD_MEMBERS_MAX; i++) {
        const struct member_check_node *node = node_of(proposal->view, proposal->to->members[i].id);
        if (node->level >= WIRE_LEVEL_MEMBERS) continue;
        buf_printf(proposal->text,
                   node->silent_ms == UINT64_MAX
                       ? "%s has not yet reported whether it supports membership changes: start it"
                       : "%s runs a version that does not support membership changes: upgrade it",
                   node->name);
        return MEMBER_CHECK_TOO_OLD;
    }
    if (proposal->view->level >= WIRE_LEVEL_MEMBERS) return MEMBER_CHECK_OK;
    buf_text(proposal->text,
             "membership changes require cluster version 2: " CLUSTER_VERSION_ADVICE);
    return MEMBER_CHECK_TOO_OLD;
}

/* ---- the requested change -------------------------------------------------------------------------------- */

/* Finds the first difference. guard_one_change() checks that there is no other. */
static void find_step(struct proposal *proposal)
{
    for (uint32_t i = 0; i < proposal->to->count; i++) {
        const struct guard_member *after = &proposal->to->members[i];
        const struct guard_member *before = guard_find(proposal->from, after->id);
        proposal->member = after;
        if (before == NULL) {
            proposal->step = STEP_ADD;
        } else if (before->role != after->role) {
            const bool is_promoted = before->role == GUARD_STANDBY && is_voter(after);
            const bool is_demoted = after->role == GUARD_STANDBY &&
                                    node_of(proposal->view, after->id)->is_standby;
            proposal->step = is_promoted ? STEP_PROMOTE : is_demoted ? STEP_DEMOTE : STEP_OTHER;
        } else if (strcmp(before->address, after->address) != 0) {
            proposal->step = STEP_MOVE;
        }
        if (proposal->step != STEP_NONE) return;
    }
    for (uint32_t i = 0; i < proposal->from->count; i++) {
        proposal->member = &proposal->from->members[i];
        proposal->step = STEP_REMOVE;
        if (guard_find(proposal->to, proposal->member->id) == NULL) return;
    }
    proposal->member = NULL;
    proposal->step = STEP_NONE;
}

static enum member_check_answer check_address(const struct proposal *proposal)
{
    for (uint32_t i = 0; i < proposal->to->count; i++) {
        const struct guard_member *other = &proposal->to->members[i];
        if (other->id == proposal->member->id) continue;
        if (strcmp(other->address, proposal->member->address) != 0) continue;
        buf_printf(proposal->text, "%s is the address of %s: change that first", other->address,
                   name_of(proposal->view, other->id));
        return MEMBER_CHECK_ADDRESS_USED;
    }
    return MEMBER_CHECK_OK;
}

static enum member_check_answer check_name(const struct proposal *proposal)
{
    const struct member_check_node *node = node_of(proposal->view, proposal->member->id);
    for (uint32_t i = 0; i < proposal->from->count; i++) {
        const struct member_check_node *other = node_of(proposal->view,
                                                        proposal->from->members[i].id);
        if (other->id == node->replaces || strcmp(other->name, node->name) != 0) continue;
        buf_printf(proposal->text,
                   "%s is a member: choose another name, or `kvctl member replace %s`", node->name,
                   node->name);
        return MEMBER_CHECK_NAME_USED;
    }
    if (node->removed == NULL || node->replaces != 0) return MEMBER_CHECK_OK;
    buf_printf(proposal->text,
               "%s was removed on %s: choose another name, or `kvctl member replace %s`",
               node->name, node->removed, node->name);
    return MEMBER_CHECK_NAME_USED;
}

/* True if the step is safe for the consensus library and the other members. Only a standby is demoted to
 * learner, which relies on GUARD_DEMOTION (raft/guard.h). The spare role is not used. */
static bool is_valid_step(const struct proposal *proposal)
{
    struct buf payload = {0};
    const bool is_encoded = guard_encode_wish(proposal->to, &payload) == OK;
    buf_close(&payload);
    if (!is_encoded || !guard_one_change(proposal->from, proposal->to)) return false;
    if (proposal->step != STEP_ADD) return proposal->step != STEP_OTHER;
    return proposal->member->role == GUARD_STANDBY &&
           proposal->member == &proposal->to->members[proposal->to->count - 1];
}

/* Check 4, except for the leader's own vote. */
static enum member_check_answer check_step(const struct proposal *proposal)
{
    enum member_check_answer answer = MEMBER_CHECK_OK;
    if (proposal->to->count > GUARD_MEMBERS_MAX) {
        buf_printf(proposal->text, "a cluster cannot exceed %u members: remove one first",
                   GUARD_MEMBERS_MAX);
        return MEMBER_CHECK_FULL;
    }
    if (proposal->member == NULL) {
        buf_text(proposal->text, "nothing would change: the membership is already as requested");
        return MEMBER_CHECK_INVALID;
    }
    if (proposal->step == STEP_REMOVE && voters_of(proposal->to) == 0) {
        buf_printf(proposal->text, "%s is the only voter: promote another member first",
                   name_of(proposal->view, proposal->member->id));
        return MEMBER_CHECK_WOULD_STOP;
    }
    if (proposal->step == STEP_ADD || proposal->step == STEP_MOVE) answer = check_address(proposal);
    if (answer == MEMBER_CHECK_OK && proposal->step == STEP_ADD) answer = check_name(proposal);
    if (answer != MEMBER_CHECK_OK || is_valid_step(proposal)) return answer;
    buf_text(proposal->text,
             "this is not a single change: add a learner, promote, move or remove one member");
    return MEMBER_CHECK_INVALID;
}

/* ---- the voters ------------------------------------------------------------------------------------------ */

/* Check 5: entries that a voter acknowledged before losing data may be gone but are still counted. Its recovery
 * needs a quorum of the other voters. */
static enum member_check_answer check_quarantine(const struct proposal *proposal)
{
    const struct member_check_view *view = proposal->view;
    const struct member_check_node *quarantined = NULL;
    const struct member_check_node *down = NULL;
    uint32_t healthy = 0;
    for (uint32_t i = 0; i < proposal->from->count; i++) {
        const struct guard_member *member = &proposal->from->members[i];
        const struct member_check_node *node = node_of(view, member->id);
        if (!is_voter(member)) continue;
        if (node->quarantined) {
            if (guard_find(proposal->to, member->id) != NULL) quarantined = node;
        } else if (health_of(view, node) == HEALTH_UNREACHABLE) {
            down = node;
        } else {
            healthy++;
        }
    }
    if (quarantined == NULL) return MEMBER_CHECK_OK;
    if (down == NULL || healthy > voters_of(proposal->from) / 2) {
        buf_printf(proposal->text, "%s is in quarantine: try again when `kvctl status` shows ok",
                   quarantined->name);
    } else {
        buf_printf(proposal->text,
                   "%s is in quarantine, and its recovery needs %s, which is unreachable. Start "
                   "it; if its disk is lost: `kvnode recover --force` on %s, which has all data",
                   quarantined->name, down->name, name_of(view, view->self));
    }
    return MEMBER_CHECK_QUARANTINED;
}

static void put_stop(const struct proposal *proposal)
{
    const struct member_check_view *view = proposal->view;
    struct buf *text = proposal->text;
    const struct member_check_node *worst = NULL;
    const uint32_t count = voters_of(proposal->to);
    const char *name = name_of(view, proposal->member->id);
    if (proposal->step == STEP_REMOVE) {
        buf_printf(text, "removing %s leaves ", name);
    } else if (proposal->step == STEP_PROMOTE) {
        buf_printf(text, "with %s the voters are ", name);
    } else {
        buf_text(text, "the voters are ");
    }
    put_voters(text, view, proposal->to);
    if (count > 2) buf_printf(text, ", of which a quorum needs %" PRIu32, count / 2 + 1);
    for (uint32_t i = 0; i < proposal->to->count; i++) {
        const struct guard_member *member = &proposal->to->members[i];
        const struct member_check_node *node = node_of(view, member->id);
        const enum health health = health_of(view, node);
        if (!is_voter(member) || health == HEALTH_OK) continue;
        buf_text(text, worst == NULL ? ", and " : " and ");
        put_health(text, view, node);
        if (worst == NULL || health < health_of(view, worst)) worst = node;
    }
    CHECK(worst != NULL);
    buf_text(text, ": writes would stop. ");
    switch (health_of(view, worst)) {
    case HEALTH_UNREACHABLE:
        buf_printf(text, "Bring %s back, or replace it first", worst->name);
        break;
    case HEALTH_DISK_FULL: buf_printf(text, "Free disk space on %s first", worst->name); break;
    default: buf_printf(text, "Try again when %s has caught up", worst->name);
    }
}

/* Check 6: the new voters decide as soon as the change is submitted, so a quorum of them must be available. */
static enum member_check_answer check_quorum(const struct proposal *proposal)
{
    uint32_t healthy = 0;
    for (uint32_t i = 0; i < proposal->to->count; i++) {
        const struct guard_member *member = &proposal->to->members[i];
        const struct member_check_node *node = node_of(proposal->view, member->id);
        healthy += is_voter(member) && health_of(proposal->view, node) == HEALTH_OK;
    }
    if (healthy > voters_of(proposal->to) / 2) return MEMBER_CHECK_OK;
    put_stop(proposal);
    return MEMBER_CHECK_WOULD_STOP;
}

/* ---- promotion ------------------------------------------------------------------------------------------- */

/* A learner that is promoted automatically needs no retry by the operator. */
static void put_retry_hint(const struct proposal *proposal, const struct member_check_node *node,
                           const char *when)
{
    buf_printf(proposal->text, ". %s %s",
               node->auto_promote ? "It is promoted automatically" : "Promote it", when);
}

static enum member_check_answer check_reach(const struct proposal *proposal,
                                            const struct member_check_node *node)
{
    const struct member_check_view *view = proposal->view;
    for (uint32_t i = 0; i < proposal->from->count; i++) {
        const struct guard_member *member = &proposal->from->members[i];
        const struct member_check_node *voter = node_of(view, member->id);
        const bool is_self = member->id == view->self;
        if (!is_voter(member)) continue;
        if (view->is_managed && health_of(view, voter) == HEALTH_UNREACHABLE) continue;
        if (is_self ? health_of(view, node) != HEALTH_UNREACHABLE : reaches(view, voter, node->id))
            continue;
        buf_printf(proposal->text, "%s is a learner; ", node->name);
        if (!is_self && health_of(view, voter) == HEALTH_UNREACHABLE) {
            put_health(proposal->text, view, voter);
        } else if (!is_self && !voter->has_reported_reach) {
            buf_printf(proposal->text, "%s has not yet reported whether it can reach it",
                       voter->name);
        } else {
            buf_printf(proposal->text, "%s cannot reach it at %s", voter->name,
                       proposal->member->address);
            if (is_self && node->why[0] != 0) buf_printf(proposal->text, " (%s)", node->why);
        }
        put_retry_hint(proposal, node, "once all voters reach it");
        return MEMBER_CHECK_UNREACHABLE;
    }
    return MEMBER_CHECK_OK;
}

/* Check 7: a new voter that cannot keep up would slow or stop the cluster. */
static enum member_check_answer check_promotion(const struct proposal *proposal)
{
    const struct member_check_view *view = proposal->view;
    const struct member_check_node *node = node_of(view, proposal->member->id);
    struct buf *text = proposal->text;
    const enum member_check_answer answer = check_reach(proposal, node);
    const uint64_t behind = node->match < view->last ? view->last - node->match : 0;
    const bool is_far = behind >= MEMBER_CHECK_NEAR_COUNT && node->near_ms == 0;
    const char *when = "then";
    if (answer != MEMBER_CHECK_OK) return answer;
    if (node->quarantined) {
        buf_printf(text, "%s is in quarantine", node->name);
        put_retry_hint(proposal, node, "when `kvctl status` shows ok");
        return MEMBER_CHECK_QUARANTINED;
    }
    if (node->nospace) {
        buf_printf(text, "the disk of %s is full: free some space", node->name);
    } else if (is_far || node->match < view->last_before) {
        buf_printf(text, "%s is ", node->name);
        put_lag(text, behind);
        if (node->left_ms > 0) buf_printf(text, ", about %" PRIu64 " s", node->left_ms / 1000 + 1);
    } else if (node->near_ms < MEMBER_CHECK_NEAR_MS && !view->is_empty) {
        buf_printf(text, "%s has only just caught up", node->name);
        when = "in a few seconds";
    } else {
        return MEMBER_CHECK_OK;
    }
    put_retry_hint(proposal, node, when);
    return MEMBER_CHECK_LAGS;
}

/* ---- the decision ---------------------------------------------------------------------------------------- */

/* Counts the voters and the learners that are promoted automatically. */
static uint32_t eventual_voters(const struct member_check_view *view,
                                const struct guard_configuration *configuration)
{
    uint32_t count = voters_of(configuration);
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct guard_member *member = &configuration->members[i];
        count += !is_voter(member) && node_of(view, member->id)->auto_promote;
    }
    return count;
}

enum member_check_answer member_check_decide(const struct member_check_view *view,
                                             const struct guard_configuration *from,
                                             const struct guard_configuration *to, struct buf *text)
{
    CHECK(from->count <= GUARD_MEMBERS_MAX);
    CHECK(to->count <= GUARD_MEMBERS_MAX + 1);
    struct proposal proposal = {.view = view, .from = from, .to = to, .text = text};
    find_step(&proposal);
    if (view->leader != view->self) return reject_without_leader(&proposal);
    /* Check permanent errors first: a request that is only too early is kept until it is safe. */
    enum member_check_answer answer = check_step(&proposal);
    if (answer == MEMBER_CHECK_OK) answer = check_leader(&proposal);
    if (answer == MEMBER_CHECK_OK) answer = check_level(&proposal);
    if (answer == MEMBER_CHECK_OK) answer = check_quarantine(&proposal);
    /* Before the quorum check, because the promotion check gives the more specific reason. */
    if (answer == MEMBER_CHECK_OK && proposal.step == STEP_PROMOTE)
        answer = check_promotion(&proposal);
    if (answer == MEMBER_CHECK_OK) answer = check_quorum(&proposal);
    if (answer != MEMBER_CHECK_OK) return answer;
    if (guard_role(to, view->self) != GUARD_VOTER) { /* W14 */
        answer = MEMBER_CHECK_TRANSFER;
        buf_printf(text, "%s is the leader: it transfers leadership first",
                   name_of(view, view->self));
    }
    if (!view->is_empty && eventual_voters(view, to) == 2 && eventual_voters(view, from) != 2) {
        if (answer != MEMBER_CHECK_OK) buf_text(text, ". ");
        buf_text(text, "two voters: if either stops, nothing is served until it is back. Add a "
                       "third node to tolerate a failure");
    }
    return answer;
}
