/* cmd_member.c - membership changes: KV.MEMBER for operators, KV.JOIN for a joining node.
 *
 * A command validates the change (member_check.h) and writes the intent to the log. The reconciler then performs it
 * (member_reconcile.h). */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "node/cluster/member_reconcile_view.h"
#include "node/core_inner.h"
#include "node/monitoring/metrics/status.h"
#include "node/setup/admission.h"
#include "node/shard/cluster_version.h"
#include "node/shard/eval.h"
#include "raft/guard.h"

#define DAY_SIZE 11u

struct wish {
    struct eval *eval;
    struct core *core;
    struct member_reconcile_view view;
    struct guard_configuration next; /* the members if it were fulfilled */
    struct buf text;                 /* what people are told */
    bool is_dry;                     /* It is only asked for. */
    bool is_learner;
    uint64_t leaver; /* Who is to go; 0: nobody. */
    char intent[NAME_SIZE_MAX + 32];
    char removed[DAY_SIZE];
};

/* ---- arguments ------------------------------------------------------------------------------------------- */

/* LEARNER and DRYRUN, from argument @at on. */
static bool read_options(struct wish *wish, uint32_t at, bool may_learn)
{
    struct eval *eval = wish->eval;
    for (; at < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "dryrun")) {
            wish->is_dry = true;
        } else if (may_learn && slice_equal_fold(eval->args[at], "learner")) {
            wish->is_learner = true;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* So much of what somebody typed is repeated. */
static int shown(struct slice text)
{
    return text.size < NAME_SIZE_MAX ? (int)text.size : (int)NAME_SIZE_MAX;
}

/* @name and @address as one that may be written in the option cluster. */
static bool read_member(struct eval *eval, struct slice name, struct slice address,
                        struct config_member *member)
{
    struct buf text = {0};
    buf_append(&text, name.data, name.size);
    buf_u8(&text, '=');
    buf_append(&text, address.data, address.size);
    const char *wrong = config_parse_member(buf_slice(&text), member);
    buf_close(&text);
    return wrong == NULL || eval_errorf(eval, "REFUSED invalid %.*s at %.*s: %s", shown(name),
                                        name.data, shown(address), address.data, wrong);
}

/* ---- the wish -------------------------------------------------------------------------------------------- */

static void begin(struct wish *wish, struct eval *eval)
{
    struct core *core = eval->core;
    *wish = (struct wish){.eval = eval, .core = core};
    member_reconcile_look(core, &wish->view);
    wish->next = wish->view.members;
    /* What all members understand now is logged with the first wish. */
    wish->view.member_check.level = peers_level(&core->peers, wish->view.member_check.level, 0);
}

static void end(struct wish *wish)
{
    buf_close(&wish->text);
}

/* One member leaves at a time. */
static void note_intent(struct wish *wish, uint64_t but)
{
    for (uint32_t i = 0; i < wish->view.count; i++) {
        const struct member_intent *row = &wish->view.rows[i];
        if (row->state != MEMBER_INTENT_LEAVING || row->id == but) continue;
        (void)snprintf(wish->intent, sizeof wish->intent, "%s is being removed", row->name);
        wish->view.member_check.intent = wish->intent;
    }
}

static bool refuse(struct wish *wish, const char *code)
{
    return eval_errorf(wish->eval, "REFUSED %s %.*s", code, (int)wish->text.size,
                       (const char *)wish->text.data);
}

static void put(struct wish *wish, const struct member_intent *row)
{
    struct buf key = {0};
    struct buf value = {0};
    member_intent_encode(wish->core, row, &key, &value);
    const struct item before = eval_find(wish->eval, buf_slice(&key));
    eval_put(wish->eval, buf_slice(&key), buf_slice(&value), 0, &before);
    buf_close(&key);
    buf_close(&value);
}

static void drop(struct wish *wish, const struct member_intent *row)
{
    struct buf key = {0};
    struct buf value = {0};
    member_intent_encode(wish->core, row, &key, &value);
    const struct item before = eval_find(wish->eval, buf_slice(&key));
    if (before.exists) eval_delete(wish->eval, buf_slice(&key), &before);
    buf_close(&key);
    buf_close(&value);
}

/* The answer: a word for programs and a sentence for people. */
static void reply(struct wish *wish, enum member_check_answer answer)
{
    resp_put_array(wish->eval->out, 2);
    resp_put_text(wish->eval->out, member_check_code(answer));
    resp_put_bulk(wish->eval->out, buf_slice(&wish->text));
}

/* All members understand what now goes into the log. */
static bool is_for_real(struct wish *wish)
{
    return !wish->is_dry &&
           cluster_version_has_without(&wish->core->shard, WIRE_LEVEL_MEMBERS, wish->leaver);
}

/* A wish that goes into the log is for members that all understand it. True: one may not, and that was replied. */
static bool is_too_early(struct wish *wish)
{
    const char *name = "a member";
    if (wish->is_dry || is_for_real(wish)) return false;
    for (uint32_t i = 0; i < wish->view.member_check.count; i++) {
        const struct member_check_node *node = &wish->view.member_check.nodes[i];
        if (node->level < WIRE_LEVEL_MEMBERS && node->id != wish->leaver) name = node->name;
    }
    wish->text.size = 0;
    buf_printf(
        &wish->text,
        "%s has not yet reported whether it supports membership changes: start it, or upgrade it",
        name);
    (void)refuse(wish, member_check_code(MEMBER_CHECK_TOO_OLD));
    return true;
}

/* ---- who is who ------------------------------------------------------------------------------------------ */

/* The member of this name; NULL: there is none. Capitals make no difference, unless they are all that tells two members
 * apart. */
static const struct member_check_node *find_member(const struct wish *wish, struct slice name)
{
    const struct member_check_view *member_check = &wish->view.member_check;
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

static const struct guard_member *find_address(const struct wish *wish, struct slice address)
{
    const struct guard_configuration *members = &wish->view.members;
    for (uint32_t i = 0; i < members->count; i++) {
        if (slice_equal(address, slice_text(members->members[i].address))) {
            return &members->members[i];
        }
    }
    return NULL;
}

static const char *name_of(const struct wish *wish, uint64_t id)
{
    for (uint32_t i = 0; i < wish->view.member_check.count; i++) {
        if (wish->view.member_check.nodes[i].id == id) return wish->view.member_check.nodes[i].name;
    }
    return "another member";
}

/* The newest row of this name that is none of a member. */
static const struct member_intent *find_other(const struct wish *wish, struct slice name)
{
    const struct member_intent *found = NULL;
    for (uint32_t i = 0; i < wish->view.count; i++) {
        const struct member_intent *row = &wish->view.rows[i];
        if (guard_role(&wish->view.members, row->id) != GUARD_NO_MEMBER) continue;
        if (!slice_equal_fold(name, row->name)) continue;
        const bool is_better = found == NULL || row->state < found->state ||
                               (row->state == found->state && row->revision > found->revision);
        if (is_better) found = row;
    }
    return found;
}

/* Is to be a member, and is none yet. */
static bool is_coming(const struct wish *wish, const struct member_intent *row)
{
    return (row->state == MEMBER_INTENT_EXPECTED || row->state == MEMBER_INTENT_MEMBER) &&
           guard_role(&wish->view.members, row->id) == GUARD_NO_MEMBER;
}

/* What was agreed about a member; the first ones have no row yet. */
static struct member_intent row_of(const struct wish *wish, const struct member_check_node *node)
{
    struct member_intent row = {
        .id = node->id, .state = MEMBER_INTENT_MEMBER, .level = node->level};
    for (uint32_t i = 0; i < wish->view.count; i++) {
        if (wish->view.rows[i].id == node->id) return wish->view.rows[i];
    }
    (void)snprintf(row.name, sizeof row.name, "%s", node->name);
    for (uint32_t i = 0; i < wish->view.members.count; i++) {
        const struct guard_member *member = &wish->view.members.members[i];
        if (member->id != node->id) continue;
        (void)snprintf(row.address, sizeof row.address, "%s", member->address);
        row.shall_vote = member->role == GUARD_VOTER;
    }
    return row;
}

/* Its connection is open, but nothing has arrived on it for an election timeout, and for at least a second. */
static bool is_hung(const struct wish *wish, const struct member_check_node *node)
{
    return node->is_connected && node->silent_ms != UINT64_MAX && node->silent_ms >= 1000 &&
           node->silent_ms > wish->view.member_check.election_ms;
}

static bool refuse_unknown(struct wish *wish, struct slice name)
{
    const struct member_intent *row = find_other(wish, name);
    if (row != NULL && row->state == MEMBER_INTENT_GONE) {
        buf_printf(&wish->text, "%s was removed already", row->name);
    } else if (row != NULL && row->state == MEMBER_INTENT_EXPECTED) {
        buf_printf(
            &wish->text,
            "%s has not joined yet: run `kvctl member add` again to change its address or role",
            row->name);
    } else {
        buf_text(&wish->text, "no member has this name: `kvctl member list` shows them");
    }
    return refuse(wish, "not_found");
}

static uint64_t new_id(struct wish *wish)
{
    const uint64_t id = shard_random(&wish->core->shard) & INT64_MAX; /* fits every client */
    return id != 0 ? id : 1;
}

/* Who goes is remembered at the address that it has now. That is a part of the row's key, and stays what it was when a
 * member moves. */
static void put_leaving(struct wish *wish, struct member_intent *row)
{
    const struct guard_member *member = member_reconcile_member(&wish->view.members, row->id);
    if (strcmp(member->address, row->address) != 0) {
        drop(wish, row);
        (void)snprintf(row->address, sizeof row->address, "%s", member->address);
    }
    row->state = MEMBER_INTENT_LEAVING;
    put(wish, row);
}

static const char *day_of(struct wish *wish, uint64_t ms)
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm moment;
    if (gmtime_r(&seconds, &moment) == NULL ||
        strftime(wish->removed, sizeof wish->removed, "%Y-%m-%d", &moment) == 0) {
        (void)snprintf(wish->removed, sizeof wish->removed, "a day");
    }
    return wish->removed;
}

/* ---- KV.MEMBER ADD --------------------------------------------------------------------------------------- */

/* The others have to do with @row as with a member already. What is only too early now passes by itself. */
static bool is_lasting(enum member_check_answer answer)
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

static enum member_check_answer ask_to_add(struct wish *wish, const struct member_intent *row,
                                           const struct member_intent *before)
{
    member_reconcile_introduce(&wish->view, row);
    struct member_check_node *node =
        &wish->view.member_check.nodes[wish->view.member_check.count - 1];
    node->level = WIRE_LEVEL_MEMBERS; /* It tells when it comes. */
    if (before != NULL && before->state == MEMBER_INTENT_GONE) {
        node->removed = day_of(wish, before->removed_ms);
    }
    wish->next.members[wish->next.count++] = (struct guard_member){
        .id = row->id, .address = row->address, .role = GUARD_STANDBY};
    return member_check_ask(&wish->view.member_check, &wish->view.members, &wish->next,
                            &wish->text);
}

/* There is a row for each of them. */
static bool has_room(struct wish *wish)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < wish->view.count; i++) {
        count += wish->view.rows[i].state != MEMBER_INTENT_GONE;
    }
    if (count + MEMBER_INTENT_GONE_MAX + 2 <= MEMBER_INTENT_MAX) return true;
    wish->text.size = 0;
    buf_text(&wish->text, "too many nodes are waiting to join: remove one that will not join");
    return refuse(wish, member_check_code(MEMBER_CHECK_FULL));
}

/* Who is let in at the address of another one never becomes a member. The gate sees that only then, and knows nobody
 * who is expected. True: that was replied. */
static bool is_address_used(struct wish *wish, const struct config_member *member)
{
    const struct slice name = slice_text(member->name);
    const struct guard_member *owner = find_address(wish, slice_text(member->address));
    const char *other = owner != NULL ? name_of(wish, owner->id) : member->name;
    for (uint32_t i = 0; i < wish->view.count && slice_equal_fold(name, other); i++) {
        const struct member_intent *row = &wish->view.rows[i];
        if (is_coming(wish, row) && strcmp(row->address, member->address) == 0) other = row->name;
    }
    if (slice_equal_fold(name, other)) return false;
    wish->text.size = 0;
    buf_printf(&wish->text, "%s is the address of %s: name another one, or remove %s first",
               member->address, other, other);
    (void)refuse(wish, member_check_code(MEMBER_CHECK_ADDRESS_USED));
    return true;
}

static void expect(struct wish *wish, const struct member_intent *row)
{
    if (wish->text.size > 0) buf_text(&wish->text, ". ");
    buf_printf(&wish->text,
               wish->is_dry ? "%s would be expected at %s"
                            : "%s is expected at %s: start it there with --join",
               row->name, row->address);
    if (is_for_real(wish)) put(wish, row);
}

static void add(struct wish *wish, const struct config_member *member)
{
    const struct member_intent *before = find_other(wish, slice_text(member->name));
    const bool is_expected = before != NULL && before->state == MEMBER_INTENT_EXPECTED;
    struct member_intent row = {.state = MEMBER_INTENT_EXPECTED, .shall_vote = !wish->is_learner};
    if (before != NULL && before->state == MEMBER_INTENT_MEMBER) {
        buf_printf(&wish->text, "%s has connected and is about to become a member", before->name);
        reply(wish, MEMBER_CHECK_OPEN);
        return;
    }
    if (!is_expected && !has_room(wish)) return;
    row.id = is_expected ? before->id : new_id(wish);
    row.replaces = is_expected ? before->replaces : 0;
    (void)snprintf(row.name, sizeof row.name, "%s", member->name);
    (void)snprintf(row.address, sizeof row.address, "%s", member->address);
    const enum member_check_answer answer = ask_to_add(wish, &row, before);
    if (is_lasting(answer)) {
        (void)refuse(wish, member_check_code(answer));
        return;
    }
    if (is_address_used(wish, member) || is_too_early(wish)) return;
    if (answer != MEMBER_CHECK_OPEN) wish->text.size = 0; /* It passes until the node comes. */
    /* Another address or spelling than it was said to have: both are in the key of its row. */
    const bool is_corrected = is_expected && (strcmp(before->address, row.address) != 0 ||
                                              strcmp(before->name, row.name) != 0);
    if (is_corrected && !wish->is_dry) drop(wish, before);
    expect(wish, &row);
    reply(wish, MEMBER_CHECK_OPEN);
}

void cmd_member_add(struct eval *eval)
{
    struct wish wish;
    struct config_member member;
    begin(&wish, eval);
    if (read_options(&wish, 4, true) && read_member(eval, eval->args[2], eval->args[3], &member)) {
        add(&wish, &member);
    }
    end(&wish);
}

/* ---- KV.MEMBER REMOVE ------------------------------------------------------------------------------------ */

/* Nobody comes under @row any more. Who was let in already, and is no member yet, hears that it was removed. */
static void call_off(struct wish *wish, const struct member_intent *row)
{
    struct member_intent leaving = *row;
    leaving.state = MEMBER_INTENT_LEAVING;
    if (row->state == MEMBER_INTENT_EXPECTED) drop(wish, row);
    if (row->state == MEMBER_INTENT_MEMBER) put(wish, &leaving);
}

static void remove_expected(struct wish *wish, struct slice name)
{
    const struct member_intent *row = find_other(wish, name);
    if (row == NULL || row->state == MEMBER_INTENT_GONE) {
        (void)refuse_unknown(wish, name);
        return;
    }
    if (is_too_early(wish)) return;
    if (!wish->is_dry) buf_printf(&wish->text, "%s is no longer expected", row->name);
    if (is_for_real(wish)) call_off(wish, row);
    reply(wish, MEMBER_CHECK_OPEN);
}

static enum member_check_answer ask_without(struct wish *wish, uint64_t id)
{
    const struct core *core = wish->core;
    wish->leaver = id;
    wish->view.member_check.level = peers_level(&core->peers, cluster_version_logged(&core->shard),
                                                id);
    note_intent(wish, id);
    member_reconcile_remove(&wish->next, member_reconcile_member(&wish->next, id));
    return member_check_ask(&wish->view.member_check, &wish->view.members, &wish->next,
                            &wish->text);
}

static void remove_one(struct wish *wish, const struct member_check_node *node)
{
    struct member_intent row = row_of(wish, node);
    const enum member_check_answer answer = ask_without(wish, node->id);
    if (answer != MEMBER_CHECK_OPEN && answer != MEMBER_CHECK_HAND_OVER) {
        (void)refuse(wish, member_check_code(answer));
        return;
    }
    if (is_too_early(wish)) return;
    if (is_for_real(wish)) put_leaving(wish, &row);
    reply(wish, answer);
}

void cmd_member_remove(struct eval *eval)
{
    struct wish wish;
    begin(&wish, eval);
    const struct member_check_node *node = find_member(&wish, eval->args[2]);
    if (!read_options(&wish, 3, false)) {
        end(&wish);
        return;
    }
    if (node != NULL) {
        remove_one(&wish, node);
    } else {
        remove_expected(&wish, eval->args[2]);
    }
    end(&wish);
}

/* ---- KV.MEMBER REPLACE ----------------------------------------------------------------------------------- */

/* Who is replaced goes at once. Its vote is one that nobody gets any more, so there is nothing to lose by it. */
static bool remove_dead(struct wish *wish, const struct member_check_node *node,
                        struct member_intent *gone)
{
    if (is_hung(wish, node)) {
        buf_printf(&wish->text,
                   "%s has not answered for %" PRIu64 " s, but its connection is still open, so it "
                   "may be hung and resume: kill its process, or run `kvctl member remove %s`, "
                   "then replace it",
                   node->name, node->silent_ms / 1000, node->name);
        return refuse(wish, "alive");
    }
    if (node->is_connected) {
        buf_printf(&wish->text, "%s is still running: stop it first, or `kvctl member remove %s`",
                   node->name, node->name);
        return refuse(wish, "alive");
    }
    const enum member_check_answer answer = ask_without(wish, node->id);
    if (answer != MEMBER_CHECK_OPEN) return refuse(wish, member_check_code(answer));
    *gone = row_of(wish, node);
    return true;
}

static void replace(struct wish *wish, struct slice name, struct slice address)
{
    struct member_intent gone = {0};
    struct config_member member;
    const struct member_check_node *node = find_member(wish, name);
    const struct member_intent *other = find_other(wish, name);
    if (node != NULL) {
        if (!remove_dead(wish, node, &gone)) return;
    } else if (other != NULL && other->state == MEMBER_INTENT_GONE) {
        gone = *other;
    } else if (other == NULL) {
        (void)refuse_unknown(wish, name);
        return;
    } else {
        gone = *other; /* It is expected: so it stays, or gets another address. */
    }
    if (is_too_early(wish) || !has_room(wish)) return;
    if (address.size == 0) {
        const struct guard_member *old = member_reconcile_member(&wish->view.members, gone.id);
        address = slice_text(old != NULL ? old->address : gone.address);
    }
    if (!read_member(wish->eval, slice_text(gone.name), address, &member)) return;
    if (is_address_used(wish, &member)) return;
    struct member_intent row = {.id = new_id(wish),
                                .state = MEMBER_INTENT_EXPECTED,
                                .shall_vote = gone.shall_vote,
                                .replaces = gone.id};
    (void)snprintf(row.name, sizeof row.name, "%s", member.name);
    (void)snprintf(row.address, sizeof row.address, "%s", member.address);
    const bool is_real = is_for_real(wish);
    if (is_real && node != NULL) put_leaving(wish, &gone);
    /* Also when it was asked for before: one node comes, not two. */
    if (is_real && other != NULL) call_off(wish, other);
    expect(wish, &row);
    if (!wish->is_dry) buf_text(&wish->text, ", with an empty data directory");
    reply(wish, MEMBER_CHECK_OPEN);
}

void cmd_member_replace(struct eval *eval)
{
    struct wish wish;
    const bool has_address = eval->count > 3 && !slice_equal_fold(eval->args[3], "dryrun");
    begin(&wish, eval);
    if (read_options(&wish, has_address ? 4 : 3, false)) {
        replace(&wish, eval->args[2], has_address ? eval->args[3] : (struct slice){0});
    }
    end(&wish);
}

/* ---- KV.MEMBER PROMOTE, ADDRESS -------------------------------------------------------------------------- */

void cmd_member_promote(struct eval *eval)
{
    struct wish wish;
    begin(&wish, eval);
    const struct member_check_node *node = find_member(&wish, eval->args[2]);
    if (!read_options(&wish, 3, false)) {
        end(&wish);
        return;
    }
    if (node == NULL) {
        (void)refuse_unknown(&wish, eval->args[2]);
        end(&wish);
        return;
    }
    struct member_intent row = row_of(&wish, node);
    if (row.state == MEMBER_INTENT_LEAVING) {
        buf_printf(&wish.text, "%s is being removed", row.name);
        (void)refuse(&wish, member_check_code(MEMBER_CHECK_BUSY));
        end(&wish);
        return;
    }
    row.shall_vote = true;
    for (uint32_t i = 0; i < wish.view.member_check.count; i++) {
        if (wish.view.member_check.nodes[i].id == row.id)
            wish.view.member_check.nodes[i].shall_vote = true;
    }
    member_reconcile_member(&wish.next, row.id)->role = GUARD_VOTER;
    const enum member_check_answer answer = member_check_ask(
        &wish.view.member_check, &wish.view.members, &wish.next, &wish.text);
    if (is_lasting(answer)) {
        (void)refuse(&wish, member_check_code(answer));
    } else if (!is_too_early(&wish)) {
        if (is_for_real(&wish)) put(&wish, &row);
        reply(&wish, answer);
    }
    end(&wish);
}

void cmd_member_address(struct eval *eval)
{
    struct wish wish;
    struct config_member member;
    begin(&wish, eval);
    const struct member_check_node *node = find_member(&wish, eval->args[2]);
    if (node == NULL) {
        (void)refuse_unknown(&wish, eval->args[2]);
    } else if (read_options(&wish, 4, false) &&
               read_member(eval, slice_text(node->name), eval->args[3], &member)) {
        member_reconcile_member(&wish.next, node->id)->address = member.address;
        const enum member_check_answer answer = member_check_ask(
            &wish.view.member_check, &wish.view.members, &wish.next, &wish.text);
        if (answer != MEMBER_CHECK_OPEN) {
            (void)refuse(&wish, member_check_code(answer));
        } else {
            if (is_for_real(&wish)) member_reconcile_move(wish.core, node->id, member.address);
            reply(&wish, answer);
        }
    }
    end(&wish);
}

/* ---- KV.MEMBER LIST -------------------------------------------------------------------------------------- */

static void put_row(struct eval *eval, const struct member_intent *row, const char *client,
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

/* The gate describes the newest configuration, which lacks a member whose removal is not committed yet. */
static struct member_check_node node_of(const struct wish *wish, const struct guard_member *member)
{
    for (uint32_t i = 0; i < wish->view.member_check.count; i++) {
        if (wish->view.member_check.nodes[i].id == member->id)
            return wish->view.member_check.nodes[i];
    }
    return (struct member_check_node){.id = member->id, .name = member->address};
}

static void put_member(struct wish *wish, const struct guard_member *member)
{
    struct core *core = wish->core;
    const struct peer *peer = peers_find(&core->peers, member->id);
    const bool is_self = member->id == core->identity.node_id;
    const struct member_check_node node = node_of(wish, member);
    struct member_intent row = row_of(wish, &node);
    const char *note = member_reconcile_why(core, row.id);
    const char *client = peer != NULL ? status_client(&peer->identity, false) : "";
    if (row.state == MEMBER_INTENT_LEAVING && note[0] == 0) note = "is being removed";
    char silence[128];
    if (note[0] == 0 && is_hung(wish, &node)) {
        (void)snprintf(silence, sizeof silence,
                       "has not answered for %" PRIu64
                       " s, but its connection is still open: it may be hung",
                       node.silent_ms / 1000);
        note = silence;
    }
    (void)snprintf(row.address, sizeof row.address, "%s", member->address);
    put_row(wish->eval, &row, is_self ? status_client(&core->peers.self, false) : client,
            member->role == GUARD_VOTER ? "voter" : "learner", node.is_connected, note);
}

/* An uncommitted configuration may still be lost with its leader, so the list shows the one before it. */
static void use_committed_members(struct wish *wish)
{
    struct replica_change newest;
    struct replica_change committed;
    struct guard_configuration members;
    if (!wish->view.member_check.is_changing) return;
    if (!replica_changes(wish->core->shard.replica, &newest, &committed)) return;
    if (guard_decode_configuration(committed.payload, &members) == OK) wish->view.members = members;
}

void cmd_member_list(struct eval *eval)
{
    struct wish wish;
    begin(&wish, eval);
    use_committed_members(&wish);
    uint32_t count = wish.view.members.count;
    for (uint32_t i = 0; i < wish.view.count; i++) count += is_coming(&wish, &wish.view.rows[i]);
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < wish.view.members.count; i++) {
        put_member(&wish, &wish.view.members.members[i]);
    }
    for (uint32_t i = 0; i < wish.view.count; i++) {
        const struct member_intent *row = &wish.view.rows[i];
        const char *note = member_reconcile_why(wish.core, row->id);
        if (!is_coming(&wish, row)) continue;
        if (note[0] == 0) note = "start it with --join";
        put_row(eval, row, "", "expected", false, note);
    }
    end(&wish);
}

/* ---- KV.JOIN --------------------------------------------------------------------------------------------- */

static void meet(struct roster *roster, const struct peer_identity *identity)
{
    if (identity->node_id == 0) return;
    (void)roster_meet(roster, identity->node_id, identity->directory_id, identity->name);
}

/* Whose cluster it is in, who it is there, and who the others are. */
static void admit(struct wish *wish, const struct member_intent *row)
{
    const struct core *core = wish->core;
    const struct roster_change *change = roster_committed(&core->roster);
    struct roster roster = {.is_kept = true};
    struct buf members = {0};
    struct buf bytes = {0};
    (void)roster_hear(&roster, change->index, buf_slice(&change->payload));
    meet(&roster, &core->peers.self);
    for (uint32_t i = 0; i < core->peers.count; i++) {
        meet(&roster, &core->peers.list[i].identity);
    }
    roster_encode(core->identity.cluster_id, &roster, &members);
    admission_encode(&(struct admission){.cluster_id = core->identity.cluster_id,
                                         .storage_id = core->identity.storage_id,
                                         .node_id = row->id,
                                         .members = buf_slice(&members)},
                     &bytes);
    resp_put_bulk(wish->eval->out, buf_slice(&bytes));
    buf_close(&members);
    buf_close(&bytes);
    roster_close(&roster);
}

/* It is asked again and again until somebody has let it in. */
static void let_wait(struct wish *wish, struct slice name, struct slice address,
                     const struct member_intent *row)
{
    struct eval *eval = wish->eval;
    const struct member_check_node *node = find_member(wish, name);
    const struct guard_member *neighbour = find_address(wish, address);
    if (node != NULL || (row != NULL && row->state == MEMBER_INTENT_MEMBER)) {
        eval_errorf(eval,
                    "WAIT %.*s is a member with another data directory: if that is lost, run "
                    "`kvctl member replace %.*s`",
                    (int)name.size, (const char *)name.data, (int)name.size,
                    (const char *)name.data);
    } else if (row != NULL && row->state == MEMBER_INTENT_GONE) {
        eval_errorf(eval,
                    "WAIT %s was removed on %s: run `kvctl member replace %s`, or give this node "
                    "another name",
                    row->name, day_of(wish, row->removed_ms), row->name);
    } else if (neighbour != NULL) {
        eval_errorf(eval, "WAIT %s is the address of %s: start this node with another peer address",
                    neighbour->address, name_of(wish, neighbour->id));
    } else {
        eval_errorf(eval, "WAIT it is not expected yet: run `kvctl member add %.*s %.*s`",
                    (int)name.size, (const char *)name.data, (int)address.size,
                    (const char *)address.data);
    }
}

void cmd_join(struct eval *eval)
{
    struct wish wish;
    struct config_member member;
    uint64_t directory_id = 0;
    uint64_t level = 0;
    const struct slice name = eval->args[1];
    const struct slice address = eval->args[2];
    if (!eval_uint(eval, 3, &directory_id) || !eval_uint(eval, 4, &level)) return;
    if (!read_member(eval, name, address, &member)) return;
    if (level < WIRE_LEVEL_MEMBERS || level > WIRE_LEVEL_MAX || directory_id == 0) {
        (void)eval_error(eval, "REFUSED too_old this version does not support membership changes");
        return;
    }
    begin(&wish, eval);
    const struct member_intent *row = NULL;
    for (uint32_t i = 0; i < wish.view.count; i++) {
        const struct member_intent *one = &wish.view.rows[i];
        const bool is_its_own = one->state == MEMBER_INTENT_MEMBER &&
                                one->directory_id == directory_id;
        if (!slice_equal(name, slice_text(one->name))) continue;
        if (is_its_own || one->state == MEMBER_INTENT_EXPECTED) row = one;
    }
    if (row == NULL) {
        let_wait(&wish, name, address, find_other(&wish, name));
    } else if (row->state == MEMBER_INTENT_EXPECTED && !is_for_real(&wish)) {
        /* A claim that is not in the log would be nobody's. */
        (void)eval_error(
            eval, "WAIT a member has not yet reported whether it supports membership changes");
    } else {
        struct member_intent claimed = *row;
        claimed.state = MEMBER_INTENT_MEMBER;
        claimed.directory_id = directory_id;
        claimed.level = (uint8_t)level;
        /* Only one of two that have the same name. */
        if (row->state == MEMBER_INTENT_EXPECTED) put(&wish, &claimed);
        admit(&wish, &claimed);
    }
    end(&wish);
}
