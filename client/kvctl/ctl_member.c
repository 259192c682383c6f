/* kvctl's membership commands.
 *
 * A node records the requested change, and the leader executes it step by step
 * (node/replication/membership/member_reconcile.h). The reply therefore only means that the change was accepted; the
 * member list shows when it is complete. */
#include "client/kvctl/ctl_access.h"

#include <jansson.h>
#include <poll.h>
#include <stdio.h>
#include <strings.h>

#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_doctor.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/ctl_problems.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_util.h"
#include "node/replication/membership/member_successor.h"
#include "node/server/commands/cmd_member_parked.h"
#include "storage/base/input.h"

#define POLL_MS 200     /* polling interval for the member list */
#define HELD_POLLS 10u  /* until a promotion counts as unconfirmed */
#define BUSY_MS 5000    /* how long to retry a transient rejection */
#define CHANGE_MS 60000 /* default timeout of a change */
#define KEYLESS_MS 2500 /* longer than the note "unencrypted" outlives the rejected process */
#define PROBE_MS 1000   /* per node, when diagnosing a missing leader */
#define MEMBERS_MAX 80u /* including expected members */
#define MESSAGE_SIZE 768u
#define UNCONFIRMED "unconfirmed: " /* begins the note of a member whose vote needs confirmation */

struct member {
    char name[64];
    char id[20];
    char peer[300];
    char client[300];
    char role[16]; /* "voter", "learner", "expected" */
    bool is_connected;
    char note[MESSAGE_SIZE]; /* what the member is waiting for */
};

struct members {
    struct member list[MEMBERS_MAX];
    size_t count;
};

/* ---- the list ---------------------------------------------------------------------------------- */

/* Server text is untrusted: control bytes must not reach the terminal. */
static void copy_text(char *out, size_t capacity, const struct kv_reply *row, size_t at)
{
    const struct kv_reply *text = at < row->count ? &row->items[at] : NULL;
    (void)snprintf(out, capacity, "%s", text != NULL && text->type == KV_STRING ? text->data : "");
    for (; *out != 0; out++) {
        if ((unsigned char)*out < ' ' || *out == 127) *out = ' ';
    }
}

/* Parses a reply to KV.MEMBERS, or to KV.MEMBER LIST, whose rows also have a note. Returns false if it is malformed. */
static bool read_members(const struct kv_reply *reply, struct members *members)
{
    members->count = 0;
    if (reply == NULL || reply->type != KV_ARRAY) return false;
    for (size_t i = 0; i < reply->count && members->count < MEMBERS_MAX; i++) {
        const struct kv_reply *row = &reply->items[i];
        if (row->type != KV_ARRAY || row->count < 5) return false;
        struct member *member = &members->list[members->count++];
        copy_text(member->name, sizeof member->name, row, 0);
        copy_text(member->id, sizeof member->id, row, 1);
        copy_text(member->peer, sizeof member->peer, row, 2);
        copy_text(member->client, sizeof member->client, row, 3);
        copy_text(member->role, sizeof member->role, row, 4);
        member->is_connected = row->count > 5 && row->items[5].type == KV_INTEGER &&
                               row->items[5].integer != 0;
        copy_text(member->note, sizeof member->note, row, 6);
    }
    return true;
}

/* While a moved member is held, a node without a leader replies with its own list. */
static enum kv_err fetch_any_members(struct ctl *ctl, int64_t timeout_ms, struct members *members)
{
    const struct kv_reply *reply = NULL;
    kv_next_timeout(ctl->kv, timeout_ms);
    const enum kv_err err = ctl_query(ctl->kv, "KV.MEMBER", "LIST", &reply);
    return err == KV_OK && !read_members(reply, members) ? KV_ERR_FAILED : err;
}

static bool is_stale(const struct members *members)
{
    for (size_t i = 0; i < members->count; i++) {
        if (streq(members->list[i].note, CMD_MEMBER_PARKED_NOTE)) return true;
    }
    return false;
}

/* Fetches the leader's member list, including expected members. */
static enum kv_err fetch_members(struct ctl *ctl, int64_t timeout_ms, struct members *members)
{
    const int64_t start_ms = ctl_now_ms();
    do {
        const enum kv_err err = fetch_any_members(ctl, timeout_ms, members);
        if (err != KV_OK || !is_stale(members)) return err;
        (void)poll(NULL, 0, POLL_MS);
    } while (ctl_now_ms() - start_ms < timeout_ms);
    return KV_ERR_TIMEOUT;
}

/* Fetches the connected node's local member list, which may be stale. */
static enum ctl_exit fetch_local_members(struct ctl *ctl, struct members *members)
{
    const struct kv_reply *reply = NULL;
    const enum kv_err err = ctl_query(ctl->kv, "KV.MEMBERS", NULL, &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (read_members(reply, members)) return CTL_DONE;
    return ctl_complain(ctl, CTL_REFUSED, "failed", "malformed reply to KV.MEMBERS");
}

static void put_json(const struct members *members, bool is_expected)
{
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (streq(member->role, "expected") != is_expected) continue;
        ctl_json_begin();
        ctl_json_text("name", member->name);
        ctl_json_text("id", member->id);
        ctl_json_text("peer", member->peer);
        if (!is_expected) {
            ctl_json_text("client", member->client);
            ctl_json_text("role", member->role);
            ctl_json_bool("connected", member->is_connected);
        }
        ctl_json_text("note", member->note);
        ctl_json_end();
    }
}

/* Expected nodes are not members, and scripts count the members. */
static void put_members_json(const struct members *members, bool is_stale)
{
    ctl_json_begin();
    ctl_json_list_begin("members");
    put_json(members, false);
    ctl_json_end();
    ctl_json_list_begin("expected");
    put_json(members, true);
    ctl_json_end();
    if (is_stale) ctl_json_bool("stale", true);
    ctl_json_end_line();
}

static void put_members_text(const struct ctl *ctl, const struct members *members,
                             const char *leader)
{
    static const char *const names[] = {"NAME", "ID", "ROLE", "CLIENT", "PEER", "CONNECTED"};
    static struct ctl_table table;
    ctl_table_head(&table, names, sizeof names / sizeof names[0]);
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        const bool leads = leader[0] != 0 && streq(leader, member->name);
        ctl_table_row(&table);
        ctl_table_cell(&table, 0, leads ? CTL_GREEN : CTL_PLAIN, "%s", member->name);
        ctl_table_cell(&table, 1, CTL_PLAIN, "%s", member->id);
        ctl_table_cell(&table, 2, CTL_PLAIN, "%s", member->role);
        ctl_table_cell(&table, 3, CTL_PLAIN, "%s", member->client);
        ctl_table_cell(&table, 4, CTL_PLAIN, "%s", member->peer);
        ctl_table_cell(&table, 5, member->is_connected ? CTL_PLAIN : CTL_YELLOW, "%s",
                       member->is_connected ? "yes" : "no");
    }
    ctl_table_print(&table, ctl->colour);
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (member->note[0] != 0) (void)printf("%s: %s\n", member->name, member->note);
    }
}

enum ctl_exit ctl_member_list(struct ctl *ctl, const struct ctl_args *args)
{
    static struct members members;
    char leader[sizeof members.list[0].name] = "";
    const char *name = NULL;
    const char *client = NULL;
    (void)args;
    enum kv_err err = fetch_members(ctl, ctl->timeout_ms, &members);
    const bool is_listed = err == KV_OK;
    /* Release 0.1 has no KV.MEMBER, not every user may run it, and CLIENT PAUSE WRITE blocks it. */
    if (err == KV_ERR_FAILED || (!is_listed && kv_leader(ctl->kv, &name, &client) == KV_OK)) {
        err = ctl_sync_barrier(ctl);
    }
    const enum ctl_exit exit = is_listed ? CTL_DONE : fetch_local_members(ctl, &members);
    if (exit != CTL_DONE) return exit;
    if (ctl->json) {
        put_members_json(&members, err != KV_OK);
    } else {
        if (err == KV_OK && kv_leader(ctl->kv, &name, &client) == KV_OK) {
            (void)snprintf(leader, sizeof leader, "%s", name);
        }
        put_members_text(ctl, &members, leader);
    }
    return err == KV_OK ? CTL_DONE : ctl_sync_report_stale(ctl, err, "member list");
}

/* ---- changes ----------------------------------------------------------------------------------- */

struct change {
    const char *verb;         /* of KV.MEMBER */
    const char *dry_run_text; /* "node4 can be added" */
    const char *pending_text; /* status text while the change is pending */
    const char *name;
    const char *address; /* empty: not applicable, or unchanged */
    bool is_dry_run;
    bool is_learner; /* add as a non-voter */
    bool is_awaited;
    bool is_quiet;
    bool is_confirmed;
    bool is_announced;   /* the members dial the new address even without a leader */
    bool is_resumed;     /* an earlier command has made the replacement, and the new node runs */
    bool is_removal;     /* the step of a replacement in which the old member is removed */
    int64_t until_ms;    /* deadline for waiting; INT64_MAX: none */
    uint32_t held_count; /* consecutive polls in which the promotion was unconfirmed */
    struct member before;
    char typed_name[64]; /* trimmed storage for name and address */
    char typed_address[300];
    char code[CTL_CODE_SIZE]; /* machine-readable code of the reply */
    char text[MESSAGE_SIZE];
    json_t *problems; /* of the reply; run() frees them */
};

/* Finds a member by name, ignoring case. An actual member takes precedence over an expected one. */
static const struct member *find_name(const struct members *members, const char *name)
{
    const struct member *found = NULL;
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (streq(member->name, name)) return member;
        if (found == NULL && strcasecmp(member->name, name) == 0) found = member;
    }
    return found;
}

static const struct member *find_id(const struct members *members, const char *id)
{
    for (size_t i = 0; i < members->count; i++) {
        if (streq(members->list[i].id, id)) return &members->list[i];
    }
    return NULL;
}

/* Finds the new node that has the change's name, as opposed to the previous member. */
static const struct member *find_new(const struct members *members, const struct change *change)
{
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (strcasecmp(member->name, change->name) != 0) continue;
        if (!streq(member->id, change->before.id)) return member;
    }
    return NULL;
}

/* Returns the member that the change affects, or NULL. */
static const struct member *subject(const struct members *members, const struct change *change)
{
    const bool adds_node = streq(change->verb, "ADD") || streq(change->verb, "REPLACE");
    return adds_node && !change->is_removal ? find_new(members, change)
                                            : find_id(members, change->before.id);
}

/* A standby is a learner by the autopilot's choice, not by the operator's. */
static bool is_standby(const struct member *member)
{
    return strncmp(member->note, "standby", strlen("standby")) == 0;
}

static bool is_unconfirmed(const struct member *member)
{
    return strncmp(member->note, UNCONFIRMED, strlen(UNCONFIRMED)) == 0;
}

static bool is_done(const struct members *members, const struct change *change)
{
    const struct member *member = subject(members, change);
    if (streq(change->verb, "REMOVE") || change->is_removal) return member == NULL;
    if (member == NULL) return false;
    if (streq(change->verb, "ADDRESS")) return streq(member->peer, change->address);
    /* Release 0.4 may keep a new member as a standby. */
    const bool may_follow = change->is_learner ||
                            (!streq(change->verb, "PROMOTE") && is_standby(member));
    return streq(member->role, "voter") || (may_follow && streq(member->role, "learner"));
}

const char *ctl_parse_rejection(const char *message, char code[CTL_CODE_SIZE])
{
    static const char begin[] = "REFUSED ";
    const char *at = message + sizeof begin - 1;
    if (strncmp(message, begin, sizeof begin - 1) != 0) return NULL;
    const size_t size = strspn(at, "abcdefghijklmnopqrstuvwxyz_");
    if (size == 0 || size >= CTL_CODE_SIZE || at[size] != ' ') return NULL;
    (void)snprintf(code, CTL_CODE_SIZE, "%.*s", (int)size, at);
    return at + size + 1;
}

/* The cluster may refuse the connected node, whose view is then wrong, so all nodes are queried. Returns CTL_DONE and
 * prints nothing if no node is refused. */
static enum ctl_exit report_refused(const struct ctl *ctl)
{
    static struct ctl_doctor doctor;
    struct ctl brief = *ctl;
    brief.has_timeout = true;
    brief.timeout_ms = PROBE_MS;
    memset(&doctor, 0, sizeof doctor);
    enum ctl_exit exit = ctl_doctor_ask(&brief, &doctor);
    if (exit == CTL_DONE) (void)ctl_doctor_judge(&doctor);
    if (doctor.recovery[0] != 0) {
        exit = ctl_complain(ctl, CTL_NO_ANSWER, "no_leader",
                            "there is no leader: an election needs a quorum of the voters. %s",
                            doctor.recovery);
    } else if (doctor.is_outside) {
        exit = ctl_complain(ctl, CTL_NO_ANSWER, "no_leader",
                            "the node that answers is refused by other members, which may have a "
                            "leader: add their addresses to --nodes");
    }
    ctl_doctor_close(&doctor);
    return exit;
}

/* Membership changes need a leader, so the remedy is to bring back the missing voters. */
static enum ctl_exit report_leaderless(struct ctl *ctl)
{
    static struct members members;
    const struct kv_reply *reply = NULL;
    char unreachable[MESSAGE_SIZE] = "";
    size_t size = 0;
    const enum ctl_exit exit = report_refused(ctl);
    if (exit != CTL_DONE) return exit;
    const enum kv_err err = ctl_query(ctl->kv, "KV.MEMBERS", NULL, &reply);
    if (err != KV_OK || !read_members(reply, &members)) members.count = 0;
    for (size_t i = 0; i < members.count && size < sizeof unreachable; i++) {
        const struct member *member = &members.list[i];
        if (!streq(member->role, "voter") || member->is_connected) continue;
        size += (size_t)snprintf(unreachable + size, sizeof unreachable - size, "%s%s",
                                 size > 0 ? ", " : "", member->name);
    }
    return ctl_complain(ctl, CTL_NO_ANSWER, "no_leader",
                        "there is no leader: an election needs a quorum of the voters%s%s. Start "
                        "those that are down; if their data is lost, see docs/operating/backup.md",
                        size > 0 ? "; unreachable: " : "", unreachable);
}

static enum ctl_exit fail(struct ctl *ctl, enum kv_err err)
{
    const bool is_down = strncmp(kv_message(ctl->kv), "CLUSTERDOWN", 11) == 0;
    if (is_down || ctl_is_leaderless(ctl, err)) return report_leaderless(ctl);
    char code[CTL_CODE_SIZE];
    const char *message = kv_message(ctl->kv);
    const char *text = err == KV_ERR_FAILED ? ctl_parse_rejection(message, code) : NULL;
    if (text != NULL) {
        return ctl_complain(ctl, streq(code, "no_leader") ? CTL_NO_ANSWER : CTL_REFUSED, code, "%s",
                            text);
    }
    if (err == KV_ERR_FAILED && strstr(message, "unknown command") != NULL) {
        return ctl_complain(
            ctl, CTL_REFUSED, "too_old",
            "%s runs a version that does not support membership changes: upgrade it",
            kv_address(ctl->kv));
    }
    return ctl_failed(ctl, err);
}

/* Whether the error is transient: the leader may have just been elected, or be about to finish another change. */
static bool is_transient(const struct ctl *ctl, const struct change *change, enum kv_err err)
{
    char code[CTL_CODE_SIZE];
    if (err != KV_ERR_FAILED || ctl_parse_rejection(kv_message(ctl->kv), code) == NULL)
        return false;
    if (change->is_awaited && strstr(kv_message(ctl->kv), MEMBER_SUCCESSOR_STARTING) != NULL)
        return true;
    return streq(code, "busy") || streq(code, "no_leader");
}

/* Sends the change with one more @option, unless that is NULL. */
static enum kv_err send_change(struct ctl *ctl, const struct change *change, const char *option,
                               const struct kv_reply **reply)
{
    struct kv_bytes args[6] = {kv_text("KV.MEMBER"), kv_text(change->verb), kv_text(change->name)};
    size_t count = 3;
    const int64_t retry_ms = ctl->timeout_ms < BUSY_MS ? ctl->timeout_ms : BUSY_MS;
    const int64_t until_ms = ctl_now_ms() + retry_ms;
    if (change->address[0] != 0) args[count++] = kv_text(change->address);
    if (change->is_learner && streq(change->verb, "ADD")) args[count++] = kv_text("LEARNER");
    if (option != NULL) args[count++] = kv_text(option);
    enum kv_err err = kv_command(ctl->kv, KV_WRITE, args, count, reply);
    while (is_transient(ctl, change, err) && ctl_now_ms() < until_ms) {
        (void)poll(NULL, 0, POLL_MS);
        err = kv_command(ctl->kv, KV_WRITE, args, count, reply);
    }
    return err;
}

static enum ctl_exit read_outcome(struct ctl *ctl, struct change *change, enum kv_err err,
                                  const struct kv_reply *reply)
{
    if (err != KV_OK) return fail(ctl, err);
    if (reply->type != KV_ARRAY || reply->count < 2) {
        return ctl_complain(ctl, CTL_UNKNOWN, "unknown", "malformed reply to KV.MEMBER");
    }
    const char *message = reply->items[1].type == KV_STRING ? reply->items[1].data : "";
    const size_t line_size = strcspn(message, "\n");
    copy_text(change->code, sizeof change->code, reply, 0);
    copy_text(change->text, sizeof change->text, reply, 1);
    if (line_size < sizeof change->text) change->text[line_size] = 0;
    change->is_learner |= strstr(change->text, MEMBER_SUCCESSOR_LEARNER) != NULL;
    json_decref(change->problems);
    change->problems = ctl_problems_parse(message);
    return CTL_DONE;
}

/* Returns true if @err only says that an earlier command has made the replacement, so that the wait can continue. */
static bool resume(const struct ctl *ctl, struct change *change, enum kv_err err)
{
    const char *message = kv_message(ctl->kv);
    if (!change->is_awaited || err != KV_ERR_FAILED ||
        strstr(message, MEMBER_SUCCESSOR_JOINED) == NULL)
        return false;
    change->is_resumed = true;
    change->is_learner = strstr(message, MEMBER_SUCCESSOR_LEARNER) != NULL;
    change->before.id[0] = 0; /* The listed member is the new one. */
    change->problems = json_array();
    (void)snprintf(change->code, sizeof change->code, "ok");
    (void)snprintf(change->text, sizeof change->text, "%s " MEMBER_SUCCESSOR_JOINED, change->name);
    return true;
}

static enum ctl_exit submit(struct ctl *ctl, struct change *change)
{
    const struct kv_reply *reply = NULL;
    enum kv_err err = send_change(ctl, change, change->is_dry_run ? "DRYRUN" : NULL, &reply);
    if (resume(ctl, change, err)) return CTL_DONE;
    if (change->is_announced &&
        (err == KV_ERR_TIMEOUT || err == KV_ERR_REFUSED || err == KV_ERR_UNKNOWN))
        return ctl_complain(ctl, CTL_UNKNOWN, "no_leader",
                            "no leader has confirmed the change, but the members may have admitted "
                            "%s at %s. Repeat the command once there is a quorum: `kvctl doctor` "
                            "shows which voters are missing",
                            change->name, change->address);
    if (!ctl_problems_need_confirmation(ctl, err)) return read_outcome(ctl, change, err, reply);

    err = send_change(ctl, change, "DRYRUN", &reply);
    const int64_t asked_ms = ctl_now_ms();
    enum ctl_exit exit = read_outcome(ctl, change, err, reply);
    if (exit == CTL_DONE) exit = ctl_problems_confirm(ctl, change->is_confirmed, change->problems);
    if (exit != CTL_DONE) return exit;

    /* The operator's time to answer is not part of the timeout. */
    if (change->until_ms != INT64_MAX) change->until_ms += ctl_now_ms() - asked_ms;
    err = send_change(ctl, change, "CONFIRM", &reply);
    return read_outcome(ctl, change, err, reply);
}

/* The promotion of another new member may still make this one harmless, so the note has to last. */
static enum ctl_exit check_confirmation(struct ctl *ctl, struct change *change,
                                        const struct member *member, struct ctl_progress *progress)
{
    const bool is_held = member != NULL && is_unconfirmed(member);
    change->held_count = is_held ? change->held_count + 1 : 0;
    if (change->held_count < HELD_POLLS) return CTL_DONE;
    if (!change->is_confirmed) {
        ctl_progress_end(progress);
        return ctl_complain(ctl, CTL_REFUSED, "unconfirmed", "%s has joined, but does not vote: %s",
                            change->name, member->note + strlen(UNCONFIRMED));
    }

    const struct change promotion = {.verb = "PROMOTE", .name = change->name, .address = ""};
    const struct kv_reply *reply = NULL;
    const enum kv_err err = send_change(ctl, &promotion, "CONFIRM", &reply);
    return err == KV_OK ? CTL_DONE : fail(ctl, err);
}

/* The cluster learns the zone and the memory of a new member only when it joins. Release 0.4 rejects the question. */
static void warn_of_vote(struct ctl *ctl, struct change *change)
{
    const struct change promotion = {.verb = "PROMOTE", .name = change->name, .address = ""};
    const struct kv_reply *reply = NULL;
    if (send_change(ctl, &promotion, "PROBLEMS", &reply) != KV_OK || reply->type != KV_ARRAY ||
        reply->count < 2 || reply->items[1].type != KV_STRING)
        return;

    json_t *problems = ctl_problems_parse(reply->items[1].data);
    for (size_t i = json_array_size(problems); i-- > 0;) {
        const char *code = ctl_shard_text(json_array_get(problems, i), "code");
        if (!streq(code, "zone_tolerance") && !streq(code, "memory_limit"))
            (void)json_array_remove(problems, i); /* The first reply had the others. */
    }
    ctl_problems_warn(ctl, problems);
    (void)json_array_extend(change->problems, problems); /* Fails only without memory. */
    json_decref(problems);
}

/* Waits until the member list reflects the change. */
static enum ctl_exit await(struct ctl *ctl, struct change *change, struct members *members)
{
    struct ctl_progress progress;
    char note[MESSAGE_SIZE];
    bool has_polled = false;
    const int64_t keyless_ms = ctl_now_ms() + KEYLESS_MS;
    (void)snprintf(note, sizeof note, "%s %s", change->name, change->pending_text);
    ctl_progress_begin(&progress, ctl, change->verb);
    while (true) {
        const int64_t left_ms = change->until_ms - ctl_now_ms();
        const enum kv_err err = fetch_members(
            ctl, left_ms < ctl->timeout_ms ? left_ms : ctl->timeout_ms, members);
        const bool needs_replicas = streq(change->verb, "REPLACE") && !change->is_removal;
        if (err == KV_OK && is_done(members, change) &&
            !(needs_replicas && ctl_shard_is_changing(ctl, change->name)))
            break;
        const struct member *member = err == KV_OK ? subject(members, change) : NULL;
        if (member != NULL && ctl_now_ms() >= keyless_ms &&
            strstr(member->note, "unencrypted: ") == member->note) {
            ctl_progress_end(&progress);
            return ctl_complain(ctl, CTL_REFUSED, "unencrypted",
                                "%s is expected, but cannot join%s", change->name,
                                strchr(member->note, ':'));
        }
        const enum ctl_exit exit = check_confirmation(ctl, change, member, &progress);
        if (exit != CTL_DONE) return exit;

        /* Moving a member's replicas takes as long as their data requires. */
        if (member != NULL && !ctl->has_timeout && strstr(member->note, "being drained") != NULL)
            change->until_ms = ctl_now_ms() + CHANGE_MS;
        /* A final poll that the deadline cuts short is less informative than the previous one. */
        const bool is_truncated = err != KV_OK && has_polled && ctl_now_ms() >= change->until_ms;
        has_polled |= err == KV_OK;
        if (member != NULL || (err != KV_OK && !is_truncated)) {
            const char *why = member != NULL ? member->note : kv_message(ctl->kv);
            (void)snprintf(note, sizeof note, "%s %s%s%.400s", change->name, change->pending_text,
                           why[0] != 0 ? ": " : "", why);
        }
        ctl_progress_say(&progress, note);
        if (ctl_now_ms() >= change->until_ms) {
            ctl_progress_end(&progress);
            return ctl_complain(ctl, CTL_UNKNOWN, "pending",
                                "%s. The change continues in the background: `kvctl member list` "
                                "shows its progress",
                                note);
        }
        (void)poll(NULL, 0, POLL_MS);
    }
    ctl_progress_end(&progress);
    return CTL_DONE;
}

/* The reply to KV.MEMBER REPLACE precedes the removal. Until that is committed the old member is listed as a voter
 * under the name, and a script would take it for the new one. */
static enum ctl_exit await_removal(struct ctl *ctl, const struct change *change, int64_t wait_ms,
                                   struct members *members)
{
    struct change removal = *change;
    if (!streq(change->verb, "REPLACE") || change->before.id[0] == 0) return CTL_DONE;
    removal.is_removal = true;
    removal.pending_text = "is still listed with its old id";
    removal.until_ms = ctl_now_ms() + wait_ms;
    return await(ctl, &removal, members);
}

static void await_followers(struct ctl *ctl)
{
    struct ctl_sync sync;
    ctl_sync_open(ctl, &sync);
    ctl_sync_wait(ctl, &sync);
    ctl_sync_close(&sync);
}

/* ---- output ---------------------------------------------------------------------------------- */

static void put_change_json(const struct change *change)
{
    ctl_json_begin();
    ctl_json_bool("ok", true);
    ctl_json_bool("dry_run", change->is_dry_run);
    ctl_json_text("code", change->code);
    ctl_json_text("message", change->text);
    ctl_problems_put_json(change->problems);
    ctl_json_end_line();
}

static void put_start(const struct ctl *ctl, const struct change *change,
                      const struct members *members)
{
    const struct member *expected = find_new(members, change);
    const char *listed = expected != NULL ? expected->peer : change->before.peer;
    const char *address = change->address[0] != 0 ? change->address : listed;
    if (change->is_resumed) {
        (void)puts(change->text);
        return;
    }
    (void)printf("%s:\n\n  kvnode --name %s --peer %s --client HOST:PORT --data DIR --join %s\n",
                 change->text, change->name, address[0] != 0 ? address : "HOST:PORT",
                 kv_address(ctl->kv));
    if (ctl_encryption_is_on(ctl))
        (void)puts("\nThe cluster is encrypted, so the node also needs --encryption-key-file.");
    if (!ctl_access_is_used()) return;
    (void)puts(
        "\n"
        "Give it certificates like those of the other members and, if the cluster has users,\n"
        "the options join-user and join-password: docs/operating/security.md");
}

static void put_done(const struct change *change, const struct members *members)
{
    const struct member *member = subject(members, change);
    size_t voters = 0;
    for (size_t i = 0; i < members->count; i++) voters += streq(members->list[i].role, "voter");
    if (streq(change->verb, "ADDRESS")) {
        (void)printf("the other members now connect to %s at %s\n", change->name, change->address);
        return;
    }
    if (streq(change->before.role, "expected") && member == NULL) {
        (void)printf("%s\n", change->text);
        return;
    }
    if (member == NULL) {
        (void)printf("%s is no longer a member; %s it sets its data aside and exits\n",
                     change->name, change->before.is_connected ? "now" : "if it starts again,");
    } else {
        (void)printf("%s %s\n", change->name,
                     streq(member->role, "voter") ? "votes" : "follows as a learner");
    }
    if (voters != 2) return;
    (void)puts("there are two voters: if either stops, the cluster is unavailable until it is "
               "back. Add a third node");
}

/* ---- the commands ------------------------------------------------------------------------------ */

/* Trims whitespace from @word as a node does, so that the result can be found in the member list. */
static const char *trim(const struct kv_bytes *word, char *out, size_t capacity)
{
    const struct slice text = input_trim(slice_text(word->data));
    if (text.size >= capacity) return word->data; /* The node will reject this word. */
    (void)snprintf(out, capacity, "%.*s", (int)text.size, (const char *)text.data);
    return out;
}

static enum ctl_exit perform(struct ctl *ctl, const struct ctl_args *args, struct change *change)
{
    static struct members members;
    const bool adds_node = streq(change->verb, "ADD") || streq(change->verb, "REPLACE");
    const int64_t wait_ms = ctl->has_timeout ? ctl->timeout_ms : CHANGE_MS;
    change->name = trim(&args->words[0], change->typed_name, sizeof change->typed_name);
    change->address = args->count > 1 ? trim(&args->words[1], change->typed_address,
                                             sizeof change->typed_address)
                                      : "";
    change->is_dry_run = args->options[CTL_DRY_RUN].data != NULL;
    change->is_confirmed |= ctl_is_given(args, CTL_YES);
    change->is_awaited = !change->is_dry_run &&
                         (!adds_node || args->options[CTL_WAIT].data != NULL);
    /* Waiting for a node that the operator has to start has no default timeout. */
    change->until_ms = adds_node && !ctl->has_timeout ? INT64_MAX : ctl_now_ms() + wait_ms;
    const enum kv_err err = streq(change->verb, "ADDRESS")
                                ? fetch_any_members(ctl, ctl->timeout_ms, &members)
                                : fetch_members(ctl, ctl->timeout_ms, &members);
    if (err != KV_OK) return fail(ctl, err);
    change->is_announced = is_stale(&members) && !change->is_dry_run;
    const struct member *before = find_name(&members, change->name);
    if (before != NULL) {
        change->before = *before;
        /* Use the listed spelling, unless an ADD is correcting it. */
        const bool is_added_again = streq(change->verb, "ADD") && streq(before->role, "expected");
        if (!is_added_again) change->name = change->before.name;
    }
    /* A node that is already expected is not the one being removed. */
    if (adds_node && streq(change->before.role, "expected")) change->before.id[0] = 0;
    change->is_learner = args->options[CTL_LEARNER].data != NULL ||
                         (streq(change->verb, "REPLACE") && streq(change->before.role, "learner") &&
                          !is_standby(&change->before) && !is_unconfirmed(&change->before));
    enum ctl_exit exit = submit(ctl, change);
    if (exit == CTL_DONE && !change->is_quiet) ctl_problems_warn(ctl, change->problems);
    if (exit == CTL_DONE && !change->is_dry_run)
        exit = await_removal(ctl, change, wait_ms, &members);
    if (exit != CTL_DONE) return exit;
    if (!ctl->json && change->is_dry_run) {
        (void)printf("%s can %s%s; nothing was changed\n%s%s", change->name, change->dry_run_text,
                     ctl_problems_are_harmful(change->problems) ? " only with confirmation (--yes)"
                                                                : "",
                     change->text, change->text[0] != 0 ? "\n" : "");
    } else if (!ctl->json && adds_node) {
        put_start(ctl, change, &members);
        (void)fflush(stdout);
    }
    if (change->is_awaited) exit = await(ctl, change, &members);
    if (exit != CTL_DONE) return exit;
    if (!change->is_dry_run) await_followers(ctl);
    if (change->is_quiet) return CTL_DONE;
    if (adds_node && change->is_awaited && !change->is_learner) warn_of_vote(ctl, change);
    if (ctl->json) {
        put_change_json(change);
    } else if (change->is_awaited) {
        put_done(change, &members);
    }
    return CTL_DONE;
}

static enum ctl_exit run(struct ctl *ctl, const struct ctl_args *args, struct change *change)
{
    const enum ctl_exit exit = perform(ctl, args, change);
    json_decref(change->problems);
    return exit;
}

enum ctl_exit ctl_member_add(struct ctl *ctl, const struct ctl_args *args)
{
    struct change change = {
        .verb = "ADD", .dry_run_text = "be added", .pending_text = "does not vote yet"};
    if (args->options[CTL_LEARNER].data != NULL) change.pending_text = "does not follow yet";
    return run(ctl, args, &change);
}

static enum ctl_exit promote_member(struct ctl *ctl, const struct ctl_args *args, bool is_quiet)
{
    struct change change = {.verb = "PROMOTE",
                            .dry_run_text = "be promoted",
                            .pending_text = "does not vote yet",
                            .is_quiet = is_quiet};
    return run(ctl, args, &change);
}

enum ctl_exit ctl_member_promote(struct ctl *ctl, const struct ctl_args *args)
{
    return promote_member(ctl, args, false);
}

enum ctl_exit ctl_member_promote_standby(struct ctl *ctl, const char *name)
{
    static struct members members;
    if (fetch_members(ctl, ctl->timeout_ms, &members) != KV_OK) return CTL_DONE;
    const struct member *member = find_name(&members, name);
    if (member == NULL || !is_standby(member)) return CTL_DONE;
    if (!member->is_connected)
        return ctl_complain(ctl, CTL_REFUSED, "failed",
                            "%s is unreachable: start it, and try again", name);
    return promote_member(ctl, &(struct ctl_args){.words = {kv_text(name)}, .count = 1}, true);
}

static enum ctl_exit remove_member(struct ctl *ctl, const struct ctl_args *args, bool is_quiet,
                                   bool is_confirmed)
{
    struct change change = {.verb = "REMOVE",
                            .dry_run_text = "be removed",
                            .pending_text = "is still a member",
                            .is_quiet = is_quiet,
                            .is_confirmed = is_confirmed};
    return run(ctl, args, &change);
}

enum ctl_exit ctl_member_remove(struct ctl *ctl, const struct ctl_args *args)
{
    return remove_member(ctl, args, false, false);
}

enum ctl_exit ctl_member_remove_quietly(struct ctl *ctl, const char *name, bool is_confirmed)
{
    return remove_member(ctl, &(struct ctl_args){.words = {kv_text(name)}, .count = 1}, true,
                         is_confirmed);
}

enum ctl_exit ctl_member_replace(struct ctl *ctl, const struct ctl_args *args)
{
    struct change change = {
        .verb = "REPLACE", .dry_run_text = "be replaced", .pending_text = "is not replaced yet"};
    return run(ctl, args, &change);
}

enum ctl_exit ctl_member_address(struct ctl *ctl, const struct ctl_args *args)
{
    struct change change = {.verb = "ADDRESS",
                            .dry_run_text = "get this address",
                            .pending_text = "still has its old address"};
    return run(ctl, args, &change);
}
