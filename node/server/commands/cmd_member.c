/* cmd_member.c - membership changes: KV.MEMBER for operators, KV.JOIN for a joining node.
 *
 * A command validates the change (member_check.h) and writes the intent to the log. The reconciler then performs it
 * (member_reconcile.h). */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metrics/status.h"
#include "node/replication/membership/addresses.h"
#include "node/replication/membership/member_admission.h"
#include "node/replication/membership/member_reconcile.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/replication/membership/member_shards.h"
#include "node/replication/membership/member_successor.h"
#include "node/replication/plaintext_guard.h"
#include "node/runtime/context.h"
#include "node/sharding/control/control_verdict.h"
#include "raft/guard.h"
#include "node/replication/membership/member_check_collect.h"

#define DAY_SIZE 11u

enum write { PUT, DELETE };

struct request {
    struct eval *eval;
    struct core *core;
    struct member_reconcile_view view;
    struct guard_configuration next; /* The configuration after the change. */
    struct buf text;                 /* The human-readable message. */
    bool is_dry_run;                 /* DRYRUN: validate only. */
    bool is_learner;
    struct control_verdict_change change;
    bool is_admitted;    /* See admit(). */
    struct buf problems; /* Lines that follow the message. */
    char intent[NAME_SIZE_MAX + 32];
    char removed[DAY_SIZE];
};

/* ---- arguments ------------------------------------------------------------------------------------------- */

/* LEARNER, DRYRUN and CONFIRM, from argument @at on. */
static bool read_options(struct request *request, uint32_t at, bool allows_learner)
{
    struct eval *eval = request->eval;
    for (; at < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "dryrun")) {
            request->is_dry_run = true;
        } else if (slice_equal_fold(eval->args[at], "confirm")) {
            request->change.is_confirmed = true;
        } else if (allows_learner && slice_equal_fold(eval->args[at], "learner")) {
            request->is_learner = true;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* Returns how much of an argument an error message quotes. */
static int quoted_size(struct slice text)
{
    return text.size < NAME_SIZE_MAX ? (int)text.size : (int)NAME_SIZE_MAX;
}

/* Validates @name and @address like an entry of the cluster option. */
static bool read_member(struct eval *eval, struct slice name, struct slice address,
                        struct config_member *member)
{
    struct buf text = {0};
    buf_append(&text, name.data, name.size);
    buf_u8(&text, '=');
    buf_append(&text, address.data, address.size);
    const char *error = config_parse_member(buf_slice(&text), member);
    buf_close(&text);
    return error == NULL || eval_errorf(eval, "REFUSED invalid %.*s at %.*s: %s", quoted_size(name),
                                        name.data, quoted_size(address), address.data, error);
}

/* ---- the request ----------------------------------------------------------------------------------------- */

/* Runs @handler on a snapshot of the membership. */
static void run(struct eval *eval, void (*handler)(struct request *request))
{
    struct core *core = eval->core;
    struct request request = {.eval = eval, .core = core};
    if (!member_shards_allow(eval)) return;
    member_reconcile_collect(core, &request.view);
    request.next = request.view.members;
    /* The level that all members now support is logged with the first change. */
    request.view.member_check.level = peers_level(core->peers, request.view.member_check.level, 0);
    handler(&request);
    buf_close(&request.text);
    buf_close(&request.problems);
}

static enum member_check_answer check_change(struct request *request)
{
    return member_check_decide(&request->view.member_check, &request->view.members, &request->next,
                               &request->text);
}

/* Only one member may be removed at a time. */
static void note_intent(struct request *request, uint64_t except_id)
{
    for (uint32_t i = 0; i < request->view.count; i++) {
        const struct conf_change *row = &request->view.rows[i];
        if (row->state != CONF_CHANGE_LEAVING || row->id == except_id) continue;
        (void)snprintf(request->intent, sizeof request->intent, "%s is being removed", row->name);
        request->view.member_check.intent = request->intent;
    }
}

static bool reject(struct request *request, const char *code)
{
    return eval_errorf(request->eval, "REFUSED %s %.*s", code, (int)request->text.size,
                       (const char *)request->text.data);
}

static void write_intent(struct request *request, const struct conf_change *row, enum write kind)
{
    struct buf key = {0};
    struct buf value = {0};
    CHECK(request->is_admitted);
    conf_change_encode(request->core, row, &key, &value);
    const struct item before = eval_find(request->eval, buf_slice(&key));
    if (kind == PUT) eval_put(request->eval, buf_slice(&key), buf_slice(&value), 0, &before);
    if (kind == DELETE && before.exists) eval_delete(request->eval, buf_slice(&key), &before);
    buf_close(&key);
    buf_close(&value);
}

/* Replies with a machine-readable code and a human-readable message. */
static void reply(struct request *request, enum member_check_answer answer)
{
    buf_append(&request->text, request->problems.data, request->problems.size);
    resp_put_array(request->eval->out, 2);
    resp_put_text(request->eval->out, member_check_code(answer));
    resp_put_bulk(request->eval->out, buf_slice(&request->text));
}

/* Returns whether the change may be written: this is no dry run, and all members support membership changes. */
static bool may_write(struct request *request)
{
    struct shard *shard = request->core->shard;
    if (request->is_dry_run || !cluster_version_use(shard, WIRE_LEVEL_MEMBERS)) return false;
    cluster_version_keep_baseline(shard);
    return true;
}

/* Rejects the change and returns true if a member may not support membership changes. A dry run always passes. */
static bool reject_if_unsupported(struct request *request)
{
    if (request->is_dry_run || may_write(request)) return false;
    request->text.size = 0;
    buf_text(&request->text,
             "membership changes require cluster version 2: " CLUSTER_VERSION_ADVICE);
    (void)reject(request, member_check_code(MEMBER_CHECK_TOO_OLD));
    return true;
}

/* Every change passes here before it is written. Returns false after an error reply. */
static bool admit(struct request *request)
{
    request->change.is_confirmed |= request->is_dry_run;
    request->is_admitted = control_verdict_admit_members(request->eval, &request->view,
                                                         request->change, &request->problems) &&
                           !reject_if_unsupported(request);
    return request->is_admitted;
}

/* ---- member lookup --------------------------------------------------------------------------------------- */

/* Returns the member with this name, or NULL. Case is ignored unless it alone distinguishes two members. */
static const struct member_check_node *find_member(const struct request *request, struct slice name)
{
    const struct member_check_view *member_check = &request->view.member_check;
    const struct member_check_node *found = NULL;
    uint32_t count = 0;
    for (uint32_t i = 0; i < member_check->count; i++) {
        const struct member_check_node *node = &member_check->nodes[i];
        if (slice_equal(name, slice_text(node->name))) return node;
        if (!slice_equal_fold(name, node->name)) continue;
        found = node;
        count++;
    }
    return count == 1 ? found : NULL;
}

static const struct guard_member *find_address(const struct request *request, struct slice address)
{
    const struct guard_configuration *members = &request->view.members;
    for (uint32_t i = 0; i < members->count; i++) {
        if (slice_equal(address, slice_text(members->members[i].address))) {
            return &members->members[i];
        }
    }
    return NULL;
}

static const char *name_of(const struct request *request, uint64_t id)
{
    for (uint32_t i = 0; i < request->view.member_check.count; i++) {
        if (request->view.member_check.nodes[i].id == id)
            return request->view.member_check.nodes[i].name;
    }
    return "another member";
}

/* Returns the intent of a non-member with this name: the one in the earliest state, and of those the newest. */
static const struct conf_change *find_non_member(const struct request *request, struct slice name)
{
    const struct conf_change *found = NULL;
    for (uint32_t i = 0; i < request->view.count; i++) {
        const struct conf_change *row = &request->view.rows[i];
        if (guard_role(&request->view.members, row->id) != GUARD_NO_MEMBER) continue;
        if (!slice_equal_fold(name, row->name)) continue;
        const bool is_better = found == NULL || row->state < found->state ||
                               (row->state == found->state && row->revision > found->revision);
        if (is_better) found = row;
    }
    return found;
}

/* Returns whether @row describes a node that is to join but is not yet a member. */
static bool is_joining(const struct request *request, const struct conf_change *row)
{
    return (row->state == CONF_CHANGE_EXPECTED || row->state == CONF_CHANGE_MEMBER) &&
           guard_role(&request->view.members, row->id) == GUARD_NO_MEMBER;
}

/* Returns a member's intent. Founding members have no stored intent, so one is derived from the configuration. */
static struct conf_change row_of(const struct request *request,
                                 const struct member_check_node *node)
{
    struct conf_change row = {.id = node->id, .state = CONF_CHANGE_MEMBER, .level = node->level};
    for (uint32_t i = 0; i < request->view.count; i++) {
        if (request->view.rows[i].id == node->id) return request->view.rows[i];
    }
    (void)snprintf(row.name, sizeof row.name, "%s", node->name);
    for (uint32_t i = 0; i < request->view.members.count; i++) {
        const struct guard_member *member = &request->view.members.members[i];
        if (member->id != node->id) continue;
        (void)snprintf(row.address, sizeof row.address, "%s", member->address);
        row.auto_promote = member->role == GUARD_VOTER;
    }
    return row;
}

/* The node's connection is open, but has been silent for an election timeout and for at least a second. */
static bool is_hung(const struct request *request, const struct member_check_node *node)
{
    return node->is_connected && node->silent_ms != UINT64_MAX && node->silent_ms >= 1000 &&
           node->silent_ms > request->view.member_check.election_ms;
}

static bool reject_unknown(struct request *request, struct slice name)
{
    const struct conf_change *row = find_non_member(request, name);
    if (row != NULL && row->state == CONF_CHANGE_GONE) {
        buf_printf(&request->text, "%s was removed already", row->name);
    } else if (row != NULL && row->state == CONF_CHANGE_EXPECTED) {
        buf_printf(
            &request->text,
            "%s has not joined yet: run `kvctl member add` again to change its address or role",
            row->name);
    } else {
        buf_text(&request->text, "no member has this name: `kvctl member list` shows them");
    }
    return reject(request, "not_found");
}

static uint64_t new_id(struct request *request)
{
    const uint64_t id = shard_random(request->core->shard) & INT64_MAX; /* fits every client */
    return id != 0 ? id : 1;
}

/* Records a leaving member at its current address. The address is part of the intent's key, which is not updated
 * when a member moves. */
static void put_leaving(struct request *request, struct conf_change *row)
{
    const struct guard_member *member = member_reconcile_member(&request->view.members, row->id);
    if (strcmp(member->address, row->address) != 0) {
        write_intent(request, row, DELETE);
        (void)snprintf(row->address, sizeof row->address, "%s", member->address);
    }
    row->state = CONF_CHANGE_LEAVING;
    write_intent(request, row, PUT);
}

static const char *day_of(struct request *request, uint64_t ms)
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm moment;
    if (gmtime_r(&seconds, &moment) == NULL ||
        strftime(request->removed, sizeof request->removed, "%Y-%m-%d", &moment) == 0) {
        (void)snprintf(request->removed, sizeof request->removed, "a day");
    }
    return request->removed;
}

/* ---- KV.MEMBER ADD --------------------------------------------------------------------------------------- */

/* Returns whether @answer is a permanent rejection. The others resolve by themselves. */
static bool is_permanent(enum member_check_answer answer)
{
    switch (answer) {
    case MEMBER_CHECK_TOO_OLD:
    case MEMBER_CHECK_FULL:
    case MEMBER_CHECK_ADDRESS_USED:
    case MEMBER_CHECK_NAME_USED:
    case MEMBER_CHECK_INVALID: return true;
    default: return false;
    }
}

static enum member_check_answer check_add(struct request *request, const struct conf_change *row,
                                          const struct conf_change *before)
{
    member_reconcile_add_joiner(&request->view, row);
    struct member_check_node *node =
        &request->view.member_check.nodes[request->view.member_check.count - 1];
    node->level = WIRE_LEVEL_MEMBERS; /* The node reports its real level when it joins. */
    if (before != NULL && before->state == CONF_CHANGE_GONE) {
        node->removed = day_of(request, before->removed_ms);
    } else if (before != NULL && before->state == CONF_CHANGE_LEAVING) {
        /* It has left the configuration, and its removal is about to be recorded. */
        node->removed = day_of(request, request->core->shard->now.wall_ms);
    }
    request->next.members[request->next.count++] = (struct guard_member){
        .id = row->id, .address = row->address, .role = GUARD_STANDBY};
    return check_change(request);
}

/* Checks that the intent table has room for another node. */
static bool has_room(struct request *request)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < request->view.count; i++) {
        count += request->view.rows[i].state != CONF_CHANGE_GONE;
    }
    if (count + CONF_CHANGE_GONE_MAX + 2 <= CONF_CHANGE_MAX) return true;
    request->text.size = 0;
    buf_text(&request->text, "too many nodes are waiting to join: remove one that will not join");
    return reject(request, member_check_code(MEMBER_CHECK_FULL));
}

/* A node admitted at another node's address can never become a member. member_check detects that only when the node
 * joins, and does not see expected nodes. Returns true after an error reply. */
static bool is_address_used(struct request *request, const struct config_member *member)
{
    const struct slice name = slice_text(member->name);
    const struct guard_member *owner = find_address(request, slice_text(member->address));
    const char *other = owner != NULL ? name_of(request, owner->id) : member->name;
    for (uint32_t i = 0; i < request->view.count && slice_equal_fold(name, other); i++) {
        const struct conf_change *row = &request->view.rows[i];
        if (is_joining(request, row) && strcmp(row->address, member->address) == 0)
            other = row->name;
    }
    if (slice_equal_fold(name, other)) return false;
    request->text.size = 0;
    buf_printf(&request->text, "%s is the address of %s: name another one, or remove %s first",
               member->address, other, other);
    (void)reject(request, member_check_code(MEMBER_CHECK_ADDRESS_USED));
    return true;
}

static void expect_node(struct request *request, const struct conf_change *row)
{
    if (request->text.size > 0) buf_text(&request->text, ". ");
    buf_printf(&request->text,
               request->is_dry_run ? "%s would be expected at %s"
                                   : "%s is expected at %s: start it there with --join",
               row->name, row->address);
    if (may_write(request)) write_intent(request, row, PUT);
}

static void add(struct request *request)
{
    struct eval *eval = request->eval;
    struct config_member member;
    if (request->core->config->is_redis_server) {
        eval_error(eval, "ERR redis-server mode has no peer port: to add members, start kvnode "
                         "under its own name on this data directory");
        return;
    }
    if (!read_options(request, 4, true)) return;
    if (!read_member(eval, eval->args[2], eval->args[3], &member)) return;
    const struct conf_change *before = find_non_member(request, slice_text(member.name));
    const bool is_expected = before != NULL && before->state == CONF_CHANGE_EXPECTED;
    struct conf_change row = {.state = CONF_CHANGE_EXPECTED, .auto_promote = !request->is_learner};
    if (before != NULL && before->state == CONF_CHANGE_MEMBER) {
        buf_printf(&request->text, "%s has connected and is about to become a member",
                   before->name);
        reply(request, MEMBER_CHECK_OK);
        return;
    }
    if (!is_expected && !has_room(request)) return;
    row.id = is_expected ? before->id : new_id(request);
    row.replaces = is_expected ? before->replaces : 0;
    (void)snprintf(row.name, sizeof row.name, "%s", member.name);
    (void)snprintf(row.address, sizeof row.address, "%s", member.address);
    const enum member_check_answer answer = check_add(request, &row, before);
    if (is_permanent(answer)) {
        (void)reject(request, member_check_code(answer));
        return;
    }
    if (is_address_used(request, &member) || !admit(request)) return;
    /* A transient obstacle is not reported. */
    if (answer != MEMBER_CHECK_OK) request->text.size = 0;
    /* The address and the name's spelling are part of the intent's key, so a change needs a new key. */
    const bool is_corrected = is_expected && (strcmp(before->address, row.address) != 0 ||
                                              strcmp(before->name, row.name) != 0);
    if (is_corrected && !request->is_dry_run) write_intent(request, before, DELETE);
    expect_node(request, &row);
    reply(request, MEMBER_CHECK_OK);
}

void cmd_member_add(struct eval *eval)
{
    run(eval, add);
}

/* ---- KV.MEMBER REMOVE ------------------------------------------------------------------------------------ */

/* Cancels a pending join. A node that was admitted but is not yet a member learns that it was removed. */
static void cancel_join(struct request *request, const struct conf_change *row)
{
    struct conf_change leaving = *row;
    leaving.state = CONF_CHANGE_LEAVING;
    if (row->state == CONF_CHANGE_EXPECTED) write_intent(request, row, DELETE);
    if (row->state == CONF_CHANGE_MEMBER) write_intent(request, &leaving, PUT);
}

static void remove_expected(struct request *request, struct slice name)
{
    const struct conf_change *row = find_non_member(request, name);
    if (row == NULL || row->state == CONF_CHANGE_GONE) {
        (void)reject_unknown(request, name);
        return;
    }
    if (!admit(request)) return;
    if (!request->is_dry_run) buf_printf(&request->text, "%s is no longer expected", row->name);
    if (may_write(request)) cancel_join(request, row);
    reply(request, MEMBER_CHECK_OK);
}

static enum member_check_answer check_remove(struct request *request, uint64_t id)
{
    const struct core *core = request->core;
    request->view.member_check.level = peers_level(core->peers,
                                                   cluster_version_assumed(core->shard), id);
    note_intent(request, id);
    member_reconcile_remove(&request->next, member_reconcile_member(&request->next, id));
    const enum member_check_answer answer = check_change(request);
    if (answer != MEMBER_CHECK_OK && answer != MEMBER_CHECK_TRANSFER) return answer;
    return member_shards_may_drain(core, id, &request->text) ? answer : MEMBER_CHECK_WOULD_STOP;
}

static void remove_member(struct request *request)
{
    const struct slice name = request->eval->args[2];
    const struct member_check_node *node = find_member(request, name);
    if (!read_options(request, 3, false)) return;
    if (node == NULL) {
        remove_expected(request, name);
        return;
    }
    struct conf_change row = row_of(request, node);
    const enum member_check_answer answer = check_remove(request, node->id);
    if (answer != MEMBER_CHECK_OK && answer != MEMBER_CHECK_TRANSFER) {
        (void)reject(request, member_check_code(answer));
        return;
    }
    request->change.removed_id = row.id;
    if (!admit(request)) return;
    if (may_write(request)) put_leaving(request, &row);
    const struct conf_change *successor = find_non_member(request, name); /* After REPLACE. */
    if (successor != NULL && strcmp(successor->name, row.name) == 0 && may_write(request))
        cancel_join(request, successor);
    reply(request, answer);
}

void cmd_member_remove(struct eval *eval)
{
    run(eval, remove_member);
}

/* ---- KV.MEMBER REPLACE ----------------------------------------------------------------------------------- */

#define STARTUP_MS 5000u

static void reject_starting(struct request *request, const char *name)
{
    buf_printf(&request->text, "%s " MEMBER_SUCCESSOR_STARTING ": check `kvctl member list`", name);
    (void)reject(request, "alive");
}

/* Between KV.JOIN and its first acknowledgment, a running node looks like a dead one. Replies if it returns true. */
static bool is_starting(struct request *request, uint64_t id, const char *name)
{
    const struct core *core = request->core;
    const struct member_check_watch *watch = core->member_check;
    if (id != watch->joined_id || core->now_ms - watch->joined_ms >= STARTUP_MS ||
        replica_match(core->shard->replica, id) > 0)
        return false;
    reject_starting(request, name);
    return true;
}

/* The replaced member is removed immediately. It no longer votes, so removing it costs no availability. */
static bool remove_dead(struct request *request, const struct member_check_node *node,
                        struct conf_change *gone)
{
    if (is_hung(request, node)) {
        buf_printf(&request->text,
                   "%s has not answered for %" PRIu64 " s, but its connection is still open, so it "
                   "may be hung and resume: kill its process, or run `kvctl member remove %s`, "
                   "then replace it",
                   node->name, node->silent_ms / 1000, node->name);
        return reject(request, "alive");
    }
    if (node->is_connected) {
        buf_printf(&request->text,
                   "%s is still running: stop it first, or `kvctl member remove %s`", node->name,
                   node->name);
        return reject(request, "alive");
    }
    const enum member_check_answer answer = check_remove(request, node->id);
    if (answer != MEMBER_CHECK_OK) return reject(request, member_check_code(answer));
    *gone = row_of(request, node);
    return true;
}

/* Rejects the command and returns true if an earlier one has done its work. */
static bool is_replaced(struct request *request, const struct member_check_node *node,
                        struct slice address)
{
    const struct conf_change row = row_of(request, node);
    for (uint32_t i = 0; i < request->view.count; i++) {
        const struct conf_change *next = &request->view.rows[i];
        if (next->state == CONF_CHANGE_MEMBER && strcmp(next->name, row.name) == 0 &&
            is_starting(request, next->id, next->name))
            return true;
    }
    /* kvctl could not tell the two apart in the member list. */
    if (member_successor_overlaps(&request->view, row.name)) {
        reject_starting(request, row.name);
        return true;
    }
    if (!node->is_connected || is_hung(request, node) || !member_successor_matches(&row, address) ||
        !member_successor_is_recent(request->core, &request->view, &row))
        return false;

    buf_printf(&request->text,
               "%s " MEMBER_SUCCESSOR_JOINED "%s. To replace that too, stop it first", row.name,
               row.auto_promote ? "" : MEMBER_SUCCESSOR_LEARNER);
    (void)reject(request, "alive");
    return true;
}

static void replace(struct request *request)
{
    const struct eval *eval = request->eval;
    const bool has_address = eval->count > 3 && !slice_equal_fold(eval->args[3], "dryrun") &&
                             !slice_equal_fold(eval->args[3], "confirm");
    if (!read_options(request, has_address ? 4 : 3, false)) return;
    const struct slice name = eval->args[2];
    struct slice address = has_address ? eval->args[3] : (struct slice){0};
    struct conf_change gone = {0};
    struct config_member member;
    const struct member_check_node *node = find_member(request, name);
    const struct conf_change *other = find_non_member(request, name);
    if (node != NULL) {
        if (is_replaced(request, node, address) || !remove_dead(request, node, &gone)) return;
    } else if (other == NULL) {
        (void)reject_unknown(request, name);
        return;
    } else {
        if (other->state == CONF_CHANGE_MEMBER && is_starting(request, other->id, other->name))
            return;
        gone = *other; /* The node was removed already, or is still expected. */
    }
    if (!admit(request) || !has_room(request)) return;
    if (address.size == 0) {
        const struct guard_member *old = member_reconcile_member(&request->view.members, gone.id);
        address = slice_text(old != NULL ? addresses_current(request->core, old) : gone.address);
    }
    if (!read_member(request->eval, slice_text(gone.name), address, &member)) return;
    if (is_address_used(request, &member)) return;
    struct conf_change row = {.id = new_id(request),
                              .state = CONF_CHANGE_EXPECTED,
                              .auto_promote = gone.auto_promote,
                              .replaces = gone.id};
    (void)snprintf(row.name, sizeof row.name, "%s", member.name);
    (void)snprintf(row.address, sizeof row.address, "%s", member.address);
    const bool writes = may_write(request);
    if (writes && node != NULL) put_leaving(request, &gone);
    /* Cancel any earlier request, so that only one node joins. */
    if (other != NULL && other->state == CONF_CHANGE_EXPECTED &&
        member_successor_matches(other, address)) {
        row = *other; /* The shard map may refer to its id. */
    } else if (writes && other != NULL) {
        cancel_join(request, other);
    }
    expect_node(request, &row);
    if (!request->is_dry_run) buf_text(&request->text, ", with an empty data directory");
    if (!row.auto_promote) buf_text(&request->text, MEMBER_SUCCESSOR_LEARNER);
    reply(request, MEMBER_CHECK_OK);
}

void cmd_member_replace(struct eval *eval)
{
    run(eval, replace);
}

/* ---- KV.MEMBER PROMOTE, ADDRESS -------------------------------------------------------------------------- */

static void promote(struct request *request)
{
    struct eval *eval = request->eval;
    const struct member_check_node *node = find_member(request, eval->args[2]);
    const bool only_judges = eval->count == 4 && slice_equal_fold(eval->args[3], "problems");
    if (!only_judges && !read_options(request, 3, false)) return;
    if (node == NULL) {
        (void)reject_unknown(request, eval->args[2]);
        return;
    }
    request->change.promoted_id = node->id;
    if (only_judges) {
        request->is_dry_run = true;
        if (admit(request)) reply(request, MEMBER_CHECK_OK);
        return;
    }

    struct conf_change row = row_of(request, node);
    if (row.state == CONF_CHANGE_LEAVING) {
        buf_printf(&request->text, "%s is being removed", row.name);
        (void)reject(request, member_check_code(MEMBER_CHECK_BUSY));
        return;
    }
    row.auto_promote = true;
    row.is_standby = false;
    for (uint32_t i = 0; i < request->view.member_check.count; i++) {
        if (request->view.member_check.nodes[i].id == row.id)
            request->view.member_check.nodes[i].auto_promote = true;
    }
    member_reconcile_member(&request->next, row.id)->role = GUARD_VOTER;
    const enum member_check_answer answer = check_change(request);
    if (is_permanent(answer)) {
        (void)reject(request, member_check_code(answer));
    } else if (admit(request)) {
        if (may_write(request)) write_intent(request, &row, PUT);
        if (may_write(request) && request->change.is_confirmed)
            request->core->member_reconcile->confirmed = row.id;
        reply(request, answer);
    }
}

void cmd_member_promote(struct eval *eval)
{
    run(eval, promote);
}

static void change_address(struct request *request)
{
    struct eval *eval = request->eval;
    struct config_member member;
    const struct member_check_node *node = find_member(request, eval->args[2]);
    if (node == NULL) {
        (void)reject_unknown(request, eval->args[2]);
    } else if (row_of(request, node).state == CONF_CHANGE_LEAVING) {
        buf_printf(&request->text, "%s is being removed or replaced: try again later", node->name);
        (void)reject(request, member_check_code(MEMBER_CHECK_BUSY));
    } else if (read_options(request, 4, false) &&
               read_member(eval, slice_text(node->name), eval->args[3], &member)) {
        member_reconcile_member(&request->next, node->id)->address = member.address;
        const enum member_check_answer answer = check_change(request);
        if (answer != MEMBER_CHECK_OK) {
            (void)reject(request, member_check_code(answer));
        } else if (admit(request)) {
            if (may_write(request)) member_reconcile_move(request->core, node->id, member.address);
            reply(request, answer);
        }
    }
}

void cmd_member_address(struct eval *eval)
{
    run(eval, change_address);
}

/* ---- KV.MEMBER LIST -------------------------------------------------------------------------------------- */

static void put_row(struct eval *eval, const struct conf_change *row, const char *client,
                    const char *role, bool is_connected, const char *note)
{
    char id[20];
    (void)snprintf(id, sizeof id, "%016" PRIx64, row->id);
    resp_put_array(eval->out, 7);
    resp_put_text(eval->out, row->name);
    resp_put_text(eval->out, id);
    resp_put_text(eval->out, row->address);
    resp_put_text(eval->out, client);
    resp_put_text(eval->out, role);
    resp_put_int(eval->out, is_connected ? 1 : 0);
    resp_put_text(eval->out, note);
}

/* member_check describes the newest configuration, which lacks a member whose removal is not committed yet. */
static struct member_check_node node_of(const struct request *request,
                                        const struct guard_member *member)
{
    for (uint32_t i = 0; i < request->view.member_check.count; i++) {
        if (request->view.member_check.nodes[i].id == member->id)
            return request->view.member_check.nodes[i];
    }
    return (struct member_check_node){.id = member->id, .name = member->address};
}

static void put_member(struct request *request, const struct guard_member *member)
{
    struct core *core = request->core;
    const struct peer *peer = peers_find(core->peers, member->id);
    const bool is_self = member->id == core->identity->node_id;
    const struct member_check_node node = node_of(request, member);
    struct conf_change row = row_of(request, &node);
    const char *note = member_reconcile_why(core, row.id);
    const char *client = peer != NULL ? status_client(&peer->identity, false) : "";
    char text[128];
    char standby_note[sizeof "standby: " + sizeof core->member_reconcile->why];
    if (row.state == CONF_CHANGE_LEAVING && note[0] == 0)
        note = member_shards_note(core, row.id, text, sizeof text);
    if (note[0] == 0 && is_hung(request, &node)) {
        (void)snprintf(text, sizeof text,
                       "has not answered for %" PRIu64
                       " s, but its connection is still open: it may be hung",
                       node.silent_ms / 1000);
        note = text;
    }

    /* kvctl and the Helm chart recognize a standby by the first word. */
    if (row.is_standby && row.state == CONF_CHANGE_MEMBER && member->role != GUARD_VOTER) {
        (void)snprintf(standby_note, sizeof standby_note, "standby: %s",
                       note[0] != 0 ? note : "it votes again once it has caught up");
        note = node.is_connected ? standby_note
                                 : "standby, and unreachable: start, replace or remove it";
    }

    /* kvctl recognizes this by the first word too. */
    request->text.size = 0;
    buf_text(&request->text, "unconfirmed: ");
    if (control_verdict_is_unconfirmed(core, &request->view, row.id, &request->text)) {
        buf_printf(&request->text, ". To accept it, run `kvctl member promote %s --yes`%c",
                   row.name, 0);
        note = (const char *)request->text.data;
    }

    (void)snprintf(row.address, sizeof row.address, "%s", member->address);
    put_row(request->eval, &row, is_self ? status_client(&core->peers->self, false) : client,
            member->role == GUARD_VOTER ? "voter" : "learner", node.is_connected, note);
}

/* An uncommitted configuration may still be lost with its leader, so the list shows the one before it. */
static void use_committed_members(struct request *request)
{
    struct replica_change newest;
    struct replica_change committed;
    struct guard_configuration members;
    if (!request->view.member_check.is_changing) return;
    if (!replica_changes(request->core->shard->replica, &newest, &committed)) return;
    if (guard_decode_configuration(committed.payload, &members) == OK)
        request->view.members = members;
}

static void list_members(struct request *request)
{
    struct eval *eval = request->eval;
    use_committed_members(request);
    uint32_t count = request->view.members.count;
    for (uint32_t i = 0; i < request->view.count; i++)
        count += is_joining(request, &request->view.rows[i]);
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < request->view.members.count; i++) {
        put_member(request, &request->view.members.members[i]);
    }
    for (uint32_t i = 0; i < request->view.count; i++) {
        const struct conf_change *row = &request->view.rows[i];
        const char *note = member_reconcile_why(request->core, row->id);
        if (!is_joining(request, row)) continue;
        if (row->state == CONF_CHANGE_EXPECTED && note[0] == 0)
            note = plaintext_guard_note(request->core, row->id);
        if (note[0] == 0) note = "start it with --join";
        put_row(eval, row, "", "expected", false, note);
    }
}

void cmd_member_list(struct eval *eval)
{
    run(eval, list_members);
}

/* ---- KV.JOIN --------------------------------------------------------------------------------------------- */

/* Replies with WAIT and the reason. The joining node retries until it is admitted. */
static void reply_wait(struct request *request, struct slice name, struct slice address,
                       const struct conf_change *row)
{
    struct eval *eval = request->eval;
    const struct member_check_node *node = find_member(request, name);
    const struct guard_member *neighbour = find_address(request, address);
    if (node != NULL || (row != NULL && row->state == CONF_CHANGE_MEMBER)) {
        eval_errorf(eval,
                    "WAIT %.*s is a member with another data directory: if that is lost, run "
                    "`kvctl member replace %.*s`",
                    (int)name.size, (const char *)name.data, (int)name.size,
                    (const char *)name.data);
    } else if (row != NULL && row->state == CONF_CHANGE_GONE) {
        eval_errorf(eval,
                    "WAIT %s was removed on %s: run `kvctl member replace %s`, or give this node "
                    "another name",
                    row->name, day_of(request, row->removed_ms), row->name);
    } else if (neighbour != NULL) {
        eval_errorf(eval, "WAIT %s is the address of %s: start this node with another peer address",
                    neighbour->address, name_of(request, neighbour->id));
    } else {
        eval_errorf(eval, "WAIT this node is not expected yet: run `kvctl member add %.*s %.*s`",
                    (int)name.size, (const char *)name.data, (int)address.size,
                    (const char *)address.data);
    }
}

/* A new node dials the addresses in the log. If the cluster has moved, nothing is there, or the originals of which it
 * is a copy. Logs the next current address, and returns true when none is left. Whatever delays that would also delay
 * the step that adds the node. */
static bool log_addresses(struct request *request)
{
    struct core *core = request->core;
    const struct guard_configuration *members = &request->view.members;
    if (!addresses_have_moved(core)) return true;

    for (uint32_t i = 0; i < members->count; i++) {
        const char *address = addresses_current(core, &members->members[i]);
        /* It is logged already, or two members have swapped addresses. */
        if (find_address(request, slice_text(address)) != NULL) continue;
        if (core->member_reconcile->mover == 0)
            member_reconcile_move(core, members->members[i].id, address);
        return false;
    }
    return !request->view.member_check.is_changing; /* The node gets the committed members. */
}

static void join(struct request *request)
{
    struct eval *eval = request->eval;
    struct config_member member;
    uint64_t directory_id = 0;
    uint64_t level = 0;
    const struct slice name = eval->args[1];
    const struct slice address = eval->args[2];
    const bool lacks_key = eval->count == 6 &&
                           slice_equal_fold(eval->args[5], PLAINTEXT_GUARD_OPTION);
    if (eval->count > 5 && !lacks_key) {
        (void)eval_syntax_error(eval);
        return;
    }
    if (!eval_uint(eval, 3, &directory_id) || !eval_uint(eval, 4, &level)) return;
    if (!read_member(eval, name, address, &member)) return;
    if (level < WIRE_LEVEL_MEMBERS || level > WIRE_LEVEL_MAX || directory_id == 0) {
        (void)eval_error(eval, "REFUSED too_old this version does not support membership changes");
        return;
    }
    if (!member_shards_admit(eval, &request->view, directory_id, level)) return;
    const struct conf_change *row = NULL;
    for (uint32_t i = 0; i < request->view.count; i++) {
        const struct conf_change *one = &request->view.rows[i];
        const bool is_same_directory = one->state == CONF_CHANGE_MEMBER &&
                                       one->directory_id == directory_id;
        if (!slice_equal(name, slice_text(one->name))) continue;
        if (is_same_directory || one->state == CONF_CHANGE_EXPECTED) row = one;
    }
    const char *refusal = row != NULL ? plaintext_guard_check_join(request->core, row->id,
                                                                   (uint8_t)level, lacks_key)
                                      : NULL;
    if (row == NULL) {
        reply_wait(request, name, address, find_non_member(request, name));
    } else if (refusal != NULL) {
        eval_errorf(eval, "WAIT %s", refusal);
    } else if (row->state == CONF_CHANGE_EXPECTED && !may_write(request)) {
        /* A claim is valid only if it can be written to the log. */
        (void)eval_error(
            eval, "WAIT a member has not yet reported whether it supports membership changes");
    } else if (row->state == CONF_CHANGE_EXPECTED && !log_addresses(request)) {
        (void)eval_error(eval, "WAIT the members have moved, and their new addresses are being "
                               "listed: `kvctl member list` shows the progress");
    } else {
        struct conf_change claimed = *row;
        claimed.state = CONF_CHANGE_MEMBER;
        claimed.directory_id = directory_id;
        claimed.level = (uint8_t)level;
        request->is_admitted = true; /* By the command that made the node expected. */
        /* The claim admits only one of two nodes with the same name. */
        if (row->state == CONF_CHANGE_EXPECTED) write_intent(request, &claimed, PUT);
        request->core->member_check->joined_id = claimed.id;
        request->core->member_check->joined_ms = request->core->now_ms;
        member_admission_reply(eval, claimed.id);
    }
}

void cmd_join(struct eval *eval)
{
    run(eval, join);
}
