#include "node/replication/membership/member_reconcile.h"

#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/membership/member_check_collect.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/replication/membership/member_shards.h"
#include "node/replication/reach.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/guard.h"

#define INTERVAL_MS 100u
#define MOVE_MS 10000u  /* timeout of an address change */
#define LEAVE_MS 10000u /* timeout for draining a leaving member's clients */

/* ---- the view -------------------------------------------------------------------------------------------- */

static void add_row(struct member_reconcile_view *view, const struct conf_change *row)
{
    struct member_check_view *member_check = &view->member_check;
    for (uint32_t i = 0; i < member_check->count; i++) {
        struct member_check_node *node = &member_check->nodes[i];
        if (node->id != row->id) continue;
        node->auto_promote = row->auto_promote;
        node->is_standby = row->is_standby;
        /* No handshake with the node has happened yet. */
        if (strcmp(node->name, row->address) == 0 || node->name[0] == 0) node->name = row->name;
    }
}

void member_reconcile_collect(const struct core *core, struct member_reconcile_view *view)
{
    member_check_collect(core, &view->members, &view->member_check);
    view->count = conf_change_list(core, view->rows);
    for (uint32_t i = 0; i < view->count; i++) add_row(view, &view->rows[i]);
}

bool member_reconcile_is_reachable(const struct member_reconcile_view *view, uint64_t id)
{
    for (uint32_t i = 0; i < view->member_check.count; i++) {
        const struct member_check_node *node = &view->member_check.nodes[i];
        if (node->id == id)
            return node->is_connected && node->silent_ms <= view->member_check.election_ms;
    }
    return false;
}

const char *member_reconcile_why(const struct core *core, uint64_t id)
{
    return core->member_reconcile->held == id ? core->member_reconcile->why : "";
}

/* ---- steps ----------------------------------------------------------------------------------------------- */

struct guard_member *member_reconcile_member(struct guard_configuration *members, uint64_t id)
{
    const struct guard_member *member = guard_find(members, id);
    return member != NULL ? &members->members[member - members->members] : NULL;
}

void member_reconcile_remove(struct guard_configuration *members, const struct guard_member *member)
{
    const uint32_t at = (uint32_t)(member - members->members);
    members->count--;
    memmove(&members->members[at], &members->members[at + 1],
            (members->count - at) * sizeof members->members[0]);
}

/* Computes the configuration after the next step for @row. Returns false if there is no next step. */
static bool next_step(const struct member_reconcile_view *view, const struct conf_change *row,
                      struct guard_configuration *next)
{
    *next = view->members;
    struct guard_member *member = member_reconcile_member(next, row->id);
    if (row->state == CONF_CHANGE_LEAVING && member != NULL) {
        member_reconcile_remove(next, member);
        return true;
    }
    if (row->state != CONF_CHANGE_MEMBER) return false;
    if (member == NULL) {
        next->members[next->count++] = (struct guard_member){
            .id = row->id, .address = row->address, .role = GUARD_STANDBY};
        return true;
    }
    const bool is_absent = row->is_standby && !member_reconcile_is_reachable(view, row->id);
    const uint8_t role = is_absent ? GUARD_STANDBY : GUARD_VOTER;
    if (member->role == role || !row->auto_promote) return false;
    member->role = role;
    return true;
}

void member_reconcile_add_joiner(struct member_reconcile_view *view, const struct conf_change *row)
{
    struct member_check_view *member_check = &view->member_check;
    if (member_reconcile_member(&view->members, row->id) != NULL ||
        member_check->count > GUARD_MEMBERS_MAX)
        return;
    member_check->nodes[member_check->count++] = (struct member_check_node){
        .id = row->id,
        .name = row->name,
        .why = "",
        .silent_ms = UINT64_MAX,
        .level = row->level,
        .replaces = row->replaces,
        .auto_promote = row->auto_promote};
}

/* Returns true if the change was submitted. @gate is NULL unless it is a promotion. */
static bool submit_step(struct core *core, struct member_reconcile_view *view, uint64_t id,
                        const char *name, const struct guard_configuration *next,
                        member_reconcile_gate *gate)
{
    struct buf text = {0};
    const enum member_check_answer answer = member_check_decide(&view->member_check, &view->members,
                                                                next, &text);
    const bool is_submitted = answer == MEMBER_CHECK_OK &&
                              (gate == NULL || gate(core, view, id, &text)) &&
                              replica_submit_change(core->shard->replica, next, core->now_ms) == OK;
    if (is_submitted) {
        core->member_reconcile->held = 0;
        core->member_reconcile->zone_ms = 0;
        logger_write(core, CONFIG_INFO, "members_change", "membership change: %s%s%.*s", name,
                     text.size > 0 ? "; " : "", (int)text.size, (const char *)text.data);
    } else if (answer != MEMBER_CHECK_OK && answer != MEMBER_CHECK_BUSY) {
        core->member_reconcile->held = id;
        (void)snprintf(core->member_reconcile->why, sizeof core->member_reconcile->why, "%.*s",
                       (int)text.size, (const char *)text.data);
    }
    buf_close(&text);
    return is_submitted;
}

/* True if the member's clients have moved to another node, or it cannot serve any. */
static bool is_drained(struct core *core, const struct member_reconcile_view *view,
                       const struct conf_change *row)
{
    struct member_reconcile *member_reconcile = core->member_reconcile;
    if (member_shards_retain(core, row->id)) return false;
    if (row->id == core->identity->node_id) {
        /* A leaving leader transfers leadership, even if it was re-elected after draining its clients. */
        struct shard *shard = core->shard;
        if (core->is_leaving && !shard->transfer_wanted && !replica_transferring(shard->replica))
            shard_want_transfer(shard, 0, core->now_ms);
        return false;
    }
    if (member_reconcile->leaver != row->id) {
        member_reconcile->leaver = row->id;
        member_reconcile->leaver_ms = core->now_ms;
    }
    if (!member_reconcile_is_reachable(view, row->id)) return true;
    return reach_has_left(core, row->id) || core->now_ms - member_reconcile->leaver_ms >= LEAVE_MS;
}

/* Records the removal as final. The name stays reserved. */
static void record_removal(struct core *core, const struct conf_change *row)
{
    struct conf_change gone = *row;
    gone.state = CONF_CHANGE_GONE;
    gone.removed_ms = core->shard->now.wall_ms;
    conf_change_put(core, &gone);
    logger_write(core, CONFIG_INFO, "member_removed", "%s was removed", row->name);
}

/* Returns true after taking an action. The next pass finds the remaining work. */
static bool advance(struct core *core, struct member_reconcile_view *view,
                    const struct conf_change *row, member_reconcile_gate *may_promote)
{
    struct guard_configuration next;
    if (next_step(view, row, &next)) {
        core->member_reconcile->is_busy = true;
        if (row->state == CONF_CHANGE_LEAVING && !is_drained(core, view, row)) return false;
        member_reconcile_add_joiner(view, row);
        return submit_step(core, view, row->id, row->name, &next,
                           guard_role(&next, row->id) == GUARD_VOTER ? may_promote : NULL);
    }
    if (row->is_standby && guard_role(&view->members, row->id) == GUARD_VOTER)
        return conf_change_set_standby(core, row, false);

    const bool is_out = row->state == CONF_CHANGE_LEAVING && !view->member_check.is_changing;
    core->member_reconcile->is_busy |= is_out;
    if (is_out) record_removal(core, row);
    return is_out;
}

static bool advance_move(struct core *core, struct member_reconcile_view *view)
{
    struct member_reconcile *member_reconcile = core->member_reconcile;
    struct guard_configuration next = view->members;
    struct guard_member *member = member_reconcile_member(&next, member_reconcile->mover);
    if (member_reconcile->mover == 0) return false;
    const bool is_there = member == NULL || strcmp(member->address, member_reconcile->address) == 0;
    if (is_there || core->now_ms >= member_reconcile->mover_ms) {
        member_reconcile->mover = 0;
        return false;
    }
    member->address = member_reconcile->address;
    return submit_step(core, view, member_reconcile->mover, "another address", &next, NULL);
}

void member_reconcile_move(struct core *core, uint64_t id, const char *address)
{
    struct member_reconcile *member_reconcile = core->member_reconcile;
    member_reconcile->mover = id;
    member_reconcile->mover_ms = core->now_ms + MOVE_MS;
    (void)snprintf(member_reconcile->address, sizeof member_reconcile->address, "%s", address);
}

/* ---- the periodic pass ----------------------------------------------------------------------------------- */

/* Dropping one row per call is enough, because members are removed one at a time. */
static void prune_removed(struct core *core, const struct member_reconcile_view *view)
{
    const struct conf_change *oldest = NULL;
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->count; i++) {
        const struct conf_change *row = &view->rows[i];
        if (row->state != CONF_CHANGE_GONE) continue;
        count++;
        if (oldest == NULL || row->revision < oldest->revision) oldest = row;
    }
    if (count > CONF_CHANGE_GONE_MAX) conf_change_drop(core, oldest);
}

static void reconcile(struct core *core, member_reconcile_gate *may_promote)
{
    struct member_reconcile_view view;
    member_reconcile_collect(core, &view);
    prune_removed(core, &view);
    core->member_reconcile->unconfirmed = 0;
    core->member_reconcile->is_busy = view.member_check.is_changing ||
                                      core->member_reconcile->mover != 0;
    if (view.member_check.is_changing) return;
    if (advance_move(core, &view)) return;
    for (uint32_t i = 0; i < view.count; i++) {
        const struct conf_change row = view.rows[i];
        if (advance(core, &view, &row, may_promote)) return;
    }
}

void member_reconcile_turn(struct core *core, member_reconcile_gate *may_promote)
{
    struct member_reconcile *member_reconcile = core->member_reconcile;
    struct shard *shard = core->shard;
    struct conf_change own;
    if (core->now_ms < member_reconcile->look_ms) return;
    member_reconcile->look_ms = core->now_ms + INTERVAL_MS;
    const bool has_members = cluster_version_logged(shard) >= WIRE_LEVEL_MEMBERS;
    if (!has_members || loss_quarantined(shard)) return;
    if (conf_change_find(core, core->identity->node_id, &own)) {
        member_reconcile->is_leaving = (own.state == CONF_CHANGE_LEAVING &&
                                        !member_shards_retain(core, own.id)) ||
                                       own.state == CONF_CHANGE_GONE;
    }
    if (shard_ready(shard)) reconcile(core, may_promote);
}

uint64_t member_reconcile_deadline(const struct core *core)
{
    const struct member_reconcile *member_reconcile = core->member_reconcile;
    return member_reconcile->is_busy && shard_ready(core->shard) ? member_reconcile->look_ms
                                                                 : UINT64_MAX;
}
