#include "client/kvctl/backup/fetch_node.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kv_broker.h"
#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"

#define CUT_RETRY_MS 100
#define REPORT_TIMEOUT_MS 1000
/* A smaller lag does not affect the choice: snapshots are incremental only if they come from the same node. */
#define LAG_UNIT 1024u

static enum err translate(const struct kv *kv, const char *who, enum kv_err err, char *message)
{
    const char *text = kv_message(kv);
    enum err result = err == KV_ERR_FAILED ? ERR_INVALID : ERR_AGAIN;
    if (strncmp(text, "NOBACKUP", 8) == 0) result = ERR_AGAIN;
    if (strncmp(text, "SHARDED", 7) == 0) result = FETCH_NODE_SHARDED;
    if (strncmp(text, "COMPACTED", 9) == 0) result = ERR_NOT_FOUND;
    if (strncmp(text, "NOPERM", 6) == 0 || strncmp(text, "NOAUTH", 6) == 0) result = ERR_PERMISSION;
    return err_say(result, message, "%s: %s%s", who, text, ctl_access_hint(text));
}

static uint64_t cost_of(const struct kv_node *node, bool prefers_leader)
{
    uint64_t cost = (node->lag < UINT32_MAX ? node->lag : UINT32_MAX) / LAG_UNIT;
    if (streq(node->role, "leader") != prefers_leader) cost += UINT64_C(1) << 40;
    if (!streq(node->health, "ok")) cost += UINT64_C(1) << 50;
    return cost;
}

void fetch_node_select_shard(struct fetch_node *node, const struct cut_shard *shard)
{
    node->is_sharded = true;
    node->shard = shard->id;
    node->cluster_id = shard->cluster_id;
    (void)snprintf(node->shard_text, sizeof node->shard_text, "%u", node->shard);
}

size_t fetch_node_add_shard(const struct fetch_node *node, struct kv_bytes *args, size_t count)
{
    if (!node->is_sharded) return count;
    args[count++] = kv_text("SHARD");
    args[count++] = kv_text(node->shard_text);
    return count;
}

static enum kv_err query_shard(const struct fetch_node *node, const char *subcommand,
                               const struct kv_reply **reply)
{
    struct kv_bytes args[4] = {kv_text("KV.BACKUP"), kv_text(subcommand)};
    return kv_command(node->ctl->kv, KV_READ, args, fetch_node_add_shard(node, args, 2), reply);
}

static enum err list_members(struct fetch_node *node, const char *wanted, char *message)
{
    struct kv_cluster cluster;
    bool is_listed[FETCH_NODE_COUNT_MAX] = {false};
    const enum kv_err err = kv_status(node->ctl->kv, &cluster);
    if (err != KV_OK) return translate(node->ctl->kv, "cannot list the nodes", err, message);
    fetch_node_disconnect(node);
    node->current = 0;
    for (node->count = 0; node->count < FETCH_NODE_COUNT_MAX; node->count++) {
        const struct kv_node *best = NULL;
        for (size_t i = 0; i < cluster.node_count && i < FETCH_NODE_COUNT_MAX; i++) {
            const struct kv_node *other = &cluster.nodes[i];
            const bool has_answered = other->version[0] != 0;
            if (is_listed[i] || !has_answered) continue;
            if (wanted != NULL && !ctl_is_member(&cluster, i, wanted)) continue;
            if (best == NULL ||
                cost_of(other, node->prefers_leader) < cost_of(best, node->prefers_leader))
                best = other;
        }
        if (best == NULL) break;
        is_listed[best - cluster.nodes] = true;
        (void)snprintf(node->candidates[node->count].name, NAME_SIZE_MAX + 1, "%s", best->name);
        (void)snprintf(node->candidates[node->count].client, ADDRESS_SIZE_MAX + 1, "%s",
                       best->client);
    }
    if (node->count > 0) return OK;
    if (wanted == NULL) return err_say(ERR_NOT_FOUND, message, "no member can be reached");
    return err_say(ERR_NOT_FOUND, message,
                   "no member named %s can be reached: choose one that kvctl status shows as up",
                   wanted);
}

/* Like list_members(), but only those with a replica of the shard. */
static enum err list_replicas(struct fetch_node *node, const char *wanted, char *message)
{
    static const char *const roles[] = {"follower", "leader"};
    const struct kv_reply *replicas = NULL;
    const enum err err = list_members(node, wanted, message);
    if (err != OK) return err;
    const enum kv_err result = query_shard(node, "REPLICAS", &replicas);
    if (result != KV_OK)
        return translate(node->ctl->kv, "cannot list the replicas", result, message);
    struct fetch_node *all = memcpy(mem_alloc(sizeof *all), node, sizeof *all);
    node->count = 0;
    for (size_t role = 0; role < sizeof roles / sizeof roles[0]; role++) {
        for (uint32_t i = 0; i < all->count; i++) {
            if (streq(ctl_field_text(replicas, all->candidates[i].name),
                      roles[role ^ node->prefers_leader]))
                node->candidates[node->count++] = all->candidates[i];
        }
    }
    mem_free(all);
    if (node->count > 0) return OK;
    return err_say(ERR_AGAIN, message,
                   "no replica of shard %u can be reached: see kvctl shard list", node->shard);
}

/* A helper process reaches only its node, which forwards the requests for shards that it lacks. */
static enum err list_own_node(struct fetch_node *node)
{
    fetch_node_disconnect(node);
    node->current = 0;
    node->count = 1;
    (void)snprintf(node->candidates[0].name, NAME_SIZE_MAX + 1, "this node");
    (void)snprintf(node->candidates[0].client, ADDRESS_SIZE_MAX + 1, KV_BROKER_ADDRESS);
    return OK;
}

enum err fetch_node_list(struct fetch_node *node, char *message)
{
    if (node->ctl->is_helper) return list_own_node(node);
    if (node->shard == 0) return list_members(node, node->wanted, message);
    const enum err err = list_replicas(node, node->wanted, message);
    /* The wanted node need not have every shard. */
    return err == ERR_AGAIN && node->wanted != NULL ? list_replicas(node, NULL, message) : err;
}

const char *fetch_node_name(const struct fetch_node *node)
{
    return node->candidates[node->current].name;
}

void fetch_node_next(struct fetch_node *node)
{
    fetch_node_disconnect(node);
    if (++node->current >= node->count) node->current = 0;
}

void fetch_node_disconnect(struct fetch_node *node)
{
    kv_close(node->kv);
    node->kv = NULL;
}

enum err fetch_node_connect(struct fetch_node *node, int64_t timeout_ms, char *message)
{
    if (node->kv == NULL) {
        const char *address = node->candidates[node->current].client;
        struct ctl settings = *node->ctl;
        settings.timeout_ms = timeout_ms;
        enum kv_err err = ctl_access_connect(&settings, address, &node->kv);
        if (node->kv == NULL) return err_say(ERR_FULL, message, "out of memory");
        if (err == KV_OK) err = kv_stay(node->kv, address);
        if (err != KV_OK) {
            const enum err result = fetch_node_error(node, err, message);
            fetch_node_disconnect(node);
            return result;
        }
    }
    kv_set_timeout(node->kv, timeout_ms);
    return OK;
}

enum err fetch_node_error(const struct fetch_node *node, enum kv_err err, char *message)
{
    return translate(node->kv, fetch_node_name(node), err, message);
}

bool fetch_node_hex_field(const struct kv_reply *reply, const char *name, uint64_t *number)
{
    const char *text = ctl_field_text(reply, name);
    if (strspn(text, "0123456789abcdef") != 16 || text[16] != 0) return false;
    *number = strtoull(text, NULL, 16);
    return true;
}

enum err fetch_node_check_cluster(struct fetch_node *node, const struct kv_reply *reply,
                                  char *message)
{
    uint64_t id = 0;
    if (!fetch_node_hex_field(reply, "cluster_id", &id))
        return err_say(ERR_INVALID, message, "%s: unexpected reply to KV.BACKUP",
                       fetch_node_name(node));
    if (node->ctl->lacks_recipient && ctl_field_number(reply, "encrypted") != 0)
        return err_say(ERR_PERMISSION, message,
                       "%s is encrypted, and its backup would not be: pass --recipient with an age "
                       "public key, or --plaintext to store the data unencrypted",
                       fetch_node_name(node));
    if (ctl_field_number(reply, "encrypted") != 0) ctl_encryption_warn(node->ctl);
    if (node->cluster_id == 0) node->cluster_id = id;
    if (node->cluster_id == id) return OK;
    return err_say(ERR_FOREIGN, message,
                   "%s now belongs to cluster %016" PRIx64 ", not %016" PRIx64
                   ": run the command again to use the new cluster",
                   fetch_node_name(node), id, node->cluster_id);
}

enum err fetch_node_leader_index(const struct fetch_node *node, int64_t timeout_ms, uint64_t *index,
                                 char *message)
{
    struct kv *kv = node->ctl->kv;
    const struct kv_reply *reply = NULL;
    kv_set_timeout(kv, timeout_ms);
    const enum kv_err err = node->shard != 0 ? query_shard(node, "INDEX", &reply)
                                             : ctl_query(kv, "KV.INDEX", NULL, &reply);
    kv_set_timeout(kv, node->ctl->timeout_ms);
    if (err != KV_OK) return translate(kv, "the leader", err, message);
    if (reply->type != KV_INTEGER || reply->integer < 0)
        return err_say(ERR_INVALID, message, "unexpected reply to KV.INDEX from the leader");
    *index = (uint64_t)reply->integer;
    return OK;
}

enum err fetch_node_cut(struct ctl *ctl, int64_t patience_ms, struct cut *cut, char *message)
{
    const int64_t end_ms = ctl_now_ms() + patience_ms;
    const struct kv_reply *reply = NULL;
    for (enum kv_err result; (result = ctl_query(ctl->kv, "KV.BACKUP", "CUT", &reply)) != KV_OK;) {
        const enum err err = translate(ctl->kv, "cannot take a consistent cut of the shards",
                                       result, message);
        if (err != ERR_AGAIN || ctl_now_ms() >= end_ms) return err;
        ctl_sleep_ms(CUT_RETRY_MS);
    }
    struct reader reader = reader_of(reply->type == KV_STRING ? slice_of(reply->data, reply->size)
                                                              : slice_text(""));
    return cut_decode(&reader, cut)
               ? OK
               : err_say(ERR_INVALID, message, "unexpected reply to KV.BACKUP CUT");
}

void fetch_node_report(struct ctl *ctl, const char *kind, uint64_t index)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, index);
    const struct kv_bytes args[] = {kv_text("KV.BACKUPDONE"), kv_text(kind), kv_text(text)};
    if (streq(kind, "STREAM")) kv_set_timeout(ctl->kv, REPORT_TIMEOUT_MS);
    (void)kv_command(ctl->kv, KV_WRITE, args, 3, NULL);
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
}
