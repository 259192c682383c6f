/* kvctl's commands about the cluster. */
#include "client/kvctl/ctl.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_upgrade.h"
#include "client/kvctl/ctl_util.h"
#include "raft/wire.h"
#include "storage/base/bytes.h"

#define LOOK_MS 20          /* between two looks whether the leadership has moved */
#define CONFIRM_MIN_MS 1000 /* for confirming a quorum, even if silent nodes used up the timeout */

bool ctl_is_member(const struct kv_cluster *cluster, size_t at, const char *wanted)
{
    if (streq(cluster->nodes[at].name, wanted)) return true;
    size_t alike = 0;
    for (size_t i = 0; i < cluster->node_count; i++) {
        alike += strcasecmp(cluster->nodes[i].name, wanted) == 0;
    }
    return alike == 1 && strcasecmp(cluster->nodes[at].name, wanted) == 0;
}

static bool has_answered(const struct kv_node *node)
{
    return node->version[0] != 0;
}

/* It runs, and rejected kvctl's connection or credentials. */
static bool has_rejected(const struct kv_node *node)
{
    return !has_answered(node) && !streq(node->role, "down");
}

static void put_size(struct ctl_table *table, size_t column, uint64_t bytes)
{
    char text[CTL_SIZE_TEXT];
    ctl_table_cell(table, column, CTL_PLAIN, "%s", ctl_size_text(bytes, text));
}

static void put_status_json(const struct ctl *ctl, const struct kv_cluster *cluster,
                            const struct ctl_version *version, const struct json_t *shards)
{
    ctl_json_begin();
    ctl_json_text("cluster", cluster->cluster);
    ctl_json_text("leader", cluster->leader);
    if (version->level > 0) ctl_json_uint("level", version->level);
    if (version->supported > 0) ctl_version_put_json(version);
    ctl_json_list_begin("nodes");
    for (size_t i = 0; i < cluster->node_count; i++) {
        const struct kv_node *node = &cluster->nodes[i];
        ctl_json_begin();
        ctl_json_text("name", node->name);
        ctl_json_text("id", node->id);
        ctl_json_text("client", node->client);
        ctl_json_text("peer", node->peer);
        ctl_json_text("role", node->role);
        ctl_json_uint("term", node->term);
        ctl_json_uint("committed", node->committed);
        ctl_json_uint("applied", node->applied);
        ctl_json_uint("lag", node->lag);
        ctl_json_uint("keys", node->keys);
        ctl_json_uint("disk_bytes", node->disk_bytes);
        ctl_json_text("version", node->version);
        ctl_json_text("health", node->health);
        ctl_json_list_begin("warnings");
        for (size_t at = 0; kv_status_warning(ctl->kv, i, at) != NULL; at++) {
            ctl_json_text(NULL, kv_status_warning(ctl->kv, i, at));
        }
        ctl_json_end();
        if (has_rejected(node)) ctl_json_bool("rejected", true);
        ctl_json_end();
    }
    ctl_json_end();
    ctl_shard_json_id(ctl);
    if (shards != NULL) ctl_shard_put(ctl, shards);
    ctl_json_end_line();
}

static void put_status_row(struct ctl_table *table, const struct kv_node *node)
{
    enum ctl_colour role = CTL_PLAIN;
    const bool down = streq(node->role, "down");
    if (streq(node->role, "leader")) role = CTL_GREEN;
    if (down) role = CTL_RED;
    ctl_table_row(table);
    ctl_table_cell(table, 0, CTL_PLAIN, "%s", node->name);
    ctl_table_cell(table, 1, role, "%s", node->role);
    ctl_table_cell(table, 2, CTL_PLAIN, "%s", node->client);
    ctl_table_cell(table, 10,
                   streq(node->health, "ok") ? CTL_GREEN
                   : down                    ? CTL_RED
                                             : CTL_YELLOW,
                   "%s%s%s", has_rejected(node) ? "running, but rejects kvctl: " : "", node->health,
                   ctl_access_hint(node->health));
    if (!has_answered(node)) return;
    ctl_table_cell(table, 3, CTL_PLAIN, "%" PRIu64, node->term);
    ctl_table_cell(table, 4, CTL_PLAIN, "%" PRIu64, node->committed);
    ctl_table_cell(table, 5, CTL_PLAIN, "%" PRIu64, node->applied);
    ctl_table_cell(table, 6, CTL_PLAIN, "%" PRIu64, node->lag);
    ctl_table_cell(table, 7, CTL_PLAIN, "%" PRIu64, node->keys);
    put_size(table, 8, node->disk_bytes);
    ctl_table_cell(table, 9, CTL_PLAIN, "%s", node->version);
}

/* With shards, the lag of the row's node covers all its replicas. Adds how many of them lead to @leads. */
static void put_replication(struct ctl_table *table, const struct kv_node *node,
                            const struct kv_reply *members, struct buf *leads)
{
    for (size_t i = 0; has_answered(node) && i < ctl_count_of(members, SIZE_MAX); i++) {
        const struct kv_reply *member = &members->items[i];
        const uint64_t lag = ctl_field_number(member, "lag_entries");
        const uint64_t count = ctl_field_number(member, "leads");
        if (!streq(ctl_field_text(member, "name"), node->name) ||
            ctl_field(member, "leads")->type != KV_INTEGER)
            continue;
        buf_printf(leads, "%s%s leads %" PRIu64 "/%" PRIu64, leads->size > 0 ? ", " : "",
                   node->name, count, ctl_field_number(member, "replicas"));
        /* Entries that are merely in flight are no lag. */
        if (lag > node->lag && ctl_field_number(member, "lag_ms") > 0)
            ctl_table_cell(table, 6, CTL_PLAIN, "%" PRIu64, lag);
    }
}

static void put_warnings(const struct ctl *ctl, const struct kv_cluster *cluster)
{
    for (size_t i = 0; i < cluster->node_count; i++) {
        for (size_t at = 0; kv_status_warning(ctl->kv, i, at) != NULL; at++) {
            (void)fputs(ctl->colour ? "\033[33mwarning\033[0m: " : "warning: ", stdout);
            ctl_put_text(kv_text(cluster->nodes[i].name), true);
            (void)fputs(": ", stdout);
            ctl_put_text(kv_text(kv_status_warning(ctl->kv, i, at)), true);
            (void)fputc('\n', stdout);
        }
    }
}

static void put_status_text(const struct ctl *ctl, const struct kv_cluster *cluster,
                            const struct ctl_version *version, bool has_shards)
{
    struct buf leads = {0};
    const struct kv_reply *overview = NULL;
    const bool has_overview = has_shards &&
                              ctl_query(ctl->kv, "KV.OVERVIEW", NULL, &overview) == KV_OK;
    static const char *const names[] = {"NAME", "ROLE", "CLIENT", "TERM",    "COMMITTED", "APPLIED",
                                        "LAG",  "KEYS", "DISK",   "VERSION", "HEALTH"};
    static struct ctl_table table;
    ctl_table_head(&table, names, sizeof names / sizeof names[0]);
    table.right = 0x1f8; /* the numbers */
    for (size_t i = 0; i < cluster->node_count; i++) {
        put_status_row(&table, &cluster->nodes[i]);
        if (has_overview)
            put_replication(&table, &cluster->nodes[i], ctl_field(overview, "members"), &leads);
    }
    (void)printf("cluster %s, leader %s", cluster->cluster,
                 cluster->leader[0] != 0 ? cluster->leader : "none");
    if (version->level > 0) (void)printf(", level %" PRIu64, version->level);
    if (has_shards) (void)fputs(" (leader, term and indexes of shard 0)", stdout);
    if (version->can_roll_back)
        (void)printf(" (rollback to %s possible)", wire_level_release(version->active));
    (void)fputc('\n', stdout);
    ctl_table_print(&table, ctl->colour);
    put_warnings(ctl, cluster);

    /* This is not a column, because HEALTH has any number of words and must stay last. */
    if (leads.size > 0) (void)printf("\nshards: %.*s\n", (int)leads.size, (const char *)leads.data);
    buf_close(&leads);
}

/* The node with @id; NULL: any node. */
static bool is_down(const struct kv_cluster *cluster, const char *id)
{
    for (size_t i = 0; i < cluster->node_count; i++) {
        const struct kv_node *node = &cluster->nodes[i];
        if (streq(node->role, "down") && (id == NULL || streq(node->id, id))) return true;
    }
    return false;
}

/* Whether kvctl itself has seen a majority of the voters running. */
static bool has_seen_quorum(struct ctl *ctl, const struct kv_cluster *cluster)
{
    const struct kv_reply *rows = NULL;
    size_t voters = 0;
    size_t up = 0;
    if (!is_down(cluster, NULL)) return true;
    /* The status does not say whether a node that is down votes. */
    if (ctl_query(ctl->kv, "KV.MEMBERS", NULL, &rows) != KV_OK || rows->type != KV_ARRAY)
        return false;
    for (size_t i = 0; i < rows->count; i++) {
        const struct kv_reply *row = rows->items[i].items;
        if (rows->items[i].type != KV_ARRAY || rows->items[i].count < 5) return false;
        if (row[1].type != KV_STRING || row[4].type != KV_STRING) return false;
        if (!streq(row[4].data, "voter")) continue;
        voters++;
        up += !is_down(cluster, row[1].data);
    }
    return up > voters / 2;
}

/* Whether the leader reaches a quorum, which kvctl may be unable to see. KV.INDEX is answered only then. For a user
 * without that permission the evidence is a leader that does not step down until @until_ms. */
static bool confirms_quorum(struct ctl *ctl, int64_t until_ms)
{
    const char *name = NULL;
    const char *client = NULL;
    const int64_t left_ms = until_ms - ctl_now_ms();
    kv_next_timeout(ctl->kv, left_ms > CONFIRM_MIN_MS ? left_ms : CONFIRM_MIN_MS);
    const enum kv_err err = ctl_query(ctl->kv, "KV.INDEX", NULL, NULL);
    if (err != KV_ERR_FAILED) return err == KV_OK;
    while (kv_leader(ctl->kv, &name, &client) == KV_OK) {
        if (ctl_now_ms() >= until_ms) return true;
        ctl_sleep_ms(LOOK_MS);
    }
    return false;
}

enum ctl_exit ctl_status(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_cluster cluster;
    (void)args;
    const int64_t until_ms = ctl_now_ms() + ctl->timeout_ms;
    const enum kv_err err = kv_status(ctl->kv, &cluster);
    if (err != KV_OK) return ctl_failed(ctl, err);
    struct ctl_version version;
    (void)ctl_version_ask(ctl->kv, &version); /* After an error, the status omits it. */
    struct json_t *shards = ctl_shard_status(ctl, cluster.leader[0] != 0 ? until_ms : 0);
    if (ctl->json) {
        put_status_json(ctl, &cluster, &version, shards);
    } else {
        put_status_text(ctl, &cluster, &version, shards != NULL);
        if (shards != NULL) {
            (void)fputc('\n', stdout);
            ctl_shard_put(ctl, shards);
        }
    }
    const enum ctl_exit exit = ctl_shard_verdict(ctl, shards);
    if (exit != CTL_DONE) return exit;
    size_t answers = 0;
    size_t rejections = 0;
    for (size_t i = 0; i < cluster.node_count; i++) {
        answers += has_answered(&cluster.nodes[i]);
        rejections += has_rejected(&cluster.nodes[i]);
    }
    if (answers == 0 && rejections > 0) return CTL_REFUSED;
    if (cluster.leader[0] == 0) return CTL_NO_ANSWER;
    (void)fflush(stdout); /* The confirmation may take a while. */
    if (has_seen_quorum(ctl, &cluster) || confirms_quorum(ctl, until_ms)) return CTL_DONE;
    return ctl_complain(ctl, CTL_NO_ANSWER, "no_quorum",
                        "no majority of the voters is up, and the leader did not confirm a quorum: "
                        "start or resume the nodes that are down");
}

static enum ctl_exit no_leader(const struct ctl *ctl)
{
    return ctl_complain(ctl, CTL_NO_ANSWER, "no_leader", "there is no leader");
}

static enum ctl_exit put_leader(struct ctl *ctl, const struct ctl_args *args)
{
    const char *name = NULL;
    const char *client = NULL;
    (void)args;
    enum kv_err err = kv_leader(ctl->kv, &name, &client);
    /* A node names a dead leader until its election timeout. */
    if (err == KV_OK) {
        err = ctl_sync_barrier(ctl);
        if (err != KV_OK && err != KV_ERR_FAILED) return no_leader(ctl);
        err = kv_leader(ctl->kv, &name, &client);
    }
    if (err == KV_ERR_NOT_FOUND) return no_leader(ctl);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_text("leader", name);
        ctl_json_text("client", client);
        ctl_json_end_line();
    } else {
        (void)printf("%s %s\n", name, client);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_leader(struct ctl *ctl, const struct ctl_args *args)
{
    return ctl_shard_run(ctl, args, args->count > 0 ? args->words[0] : kv_text("0"), put_leader);
}

/* The leader replies before the transfer, which may fail. An operator about to stop it needs the outcome. */
static enum ctl_exit await_leader(struct ctl *ctl, const char *name)
{
    const char *leader = "";
    const char *client = "";
    for (int64_t waited_ms = 0; waited_ms <= ctl->timeout_ms; waited_ms += LOOK_MS) {
        const enum kv_err err = kv_leader(ctl->kv, &leader, &client);
        if (err != KV_OK && err != KV_ERR_NOT_FOUND) return ctl_failed(ctl, err);
        if (err == KV_OK && strcasecmp(leader, name) == 0) return CTL_DONE;
        ctl_sleep_ms(LOOK_MS);
    }
    if (leader[0] == 0) return no_leader(ctl);
    return ctl_complain(ctl, CTL_REFUSED, "not_transferred",
                        "%s did not take over, %s still leads: check in kvctl status that the "
                        "target is reachable and does not lag",
                        name, leader);
}

/* A connection to another shard than 0 reports no verdicts, so this opens its own. */
static void warn_if_unfit(const struct ctl *ctl, const char *name)
{
    struct ctl unrouted = *ctl;
    struct kv *kv = NULL;
    const struct kv_reply *reply = NULL;
    const char *address = kv_address(ctl->kv);
    unrouted.shard = NULL;
    if (ctl_access_connect(&unrouted, address[0] != 0 ? address : ctl_nodes(ctl), &kv) == KV_OK &&
        ctl_query(kv, "KV.DOCTOR", NULL, &reply) == KV_OK) {
        const struct kv_reply *unfit = ctl_field(reply, "unfit_leaders");
        const size_t count = unfit->type == KV_MAP ? unfit->count : ctl_count_of(unfit, SIZE_MAX);
        for (size_t i = 0; i + 1 < count; i += 2) {
            const struct kv_reply *member = &unfit->items[i];
            if (member->type != KV_STRING || strcasecmp(member->data, name) != 0) continue;
            const char *reason = ctl_field_text(unfit, member->data);
            ctl_note(ctl, &(struct ctl_progress){0},
                     "warning: %s will pass the leadership on to any healthier voter, because it "
                     "reports that %s: see `kvctl doctor`, or set avoid-sick-nodes to no",
                     name, reason);
        }
    }
    kv_close(kv);
}

enum ctl_exit ctl_leader_transfer(struct ctl *ctl, const struct ctl_args *args)
{
    const char *name = args->words[0].data;
    enum kv_err err = kv_leader_transfer(ctl->kv, name);
    if (err == KV_ERR_FAILED && strstr(kv_message(ctl->kv), "is a learner") != NULL) {
        const enum ctl_exit promotion = ctl_member_promote_standby(ctl, name);
        if (promotion != CTL_DONE) return promotion;
        err = kv_leader_transfer(ctl->kv, name);
    }
    if (err != KV_OK) return ctl_failed(ctl, err);
    const enum ctl_exit exit = await_leader(ctl, name);
    warn_if_unfit(ctl, name);
    if (exit != CTL_DONE) return exit;
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bool("ok", true);
        ctl_json_end_line();
    } else {
        (void)printf("%s leads\n", name);
    }
    return CTL_DONE;
}
