/* What the cluster says about itself. Each node is asked over a connection of its own, because a node answers
 * KV.STATUS about itself. */
#include "client/kv_handle.h"

#include <stdio.h>
#include <time.h>

#define NAME_SIZE 64u
#define SETTLE_MS 150 /* more than a heartbeat, by default */
#define ASK_MIN_MS 50 /* each node gets at least so long, if the deadline has it */

struct node_texts {
    char name[NAME_SIZE];
    char id[20];
    char peer[KV_ADDRESS_SIZE];
    char client[KV_ADDRESS_SIZE];
    char role[16];
    char version[40];
    char health[512];
    bool is_voter, is_connected; /* according to the member list */
    char warnings[2048];         /* texts with their zero bytes, one behind the other */
    size_t warning_count;
};

struct kv_overview {
    struct kv_node nodes[KV_NODES_MAX];
    struct node_texts texts[KV_NODES_MAX];
    char cluster[NAME_SIZE];
    char leader[NAME_SIZE];
    char leader_address[KV_ADDRESS_SIZE];
    size_t count;
    bool has_rejection; /* A node runs, and rejected the connection or the credentials. */
};

static struct kv_overview *overview_of(struct kv *kv)
{
    if (kv->overview == NULL) {
        kv->overview = kv->allocator.resize(kv->allocator.context, NULL, sizeof *kv->overview);
    }
    if (kv->overview == NULL) {
        (void)kv_say(kv, KV_ERR_NOMEM, "no memory for the status");
        return NULL;
    }
    memset(kv->overview, 0, sizeof *kv->overview);
    return kv->overview;
}

/* Longer texts than we have room for are cut: they are for people. */
static void copy_text(char *out, size_t room, const struct kv_reply *reply)
{
    size_t size = 0;
    if (reply->type == KV_STRING) size = reply->size < room ? reply->size : room - 1;
    if (size > 0) memcpy(out, reply->data, size);
    out[size] = 0;
}

static void point(struct kv_overview *overview, size_t at)
{
    const struct node_texts *texts = &overview->texts[at];
    struct kv_node *node = &overview->nodes[at];
    node->name = texts->name;
    node->id = texts->id;
    node->peer = texts->peer;
    node->client = texts->client;
    node->role = texts->role;
    node->version = texts->version;
    node->health = texts->health;
}

/* False: @reply is no member list. */
static bool read_members(struct kv_overview *overview, const struct kv_reply *reply)
{
    if (reply->type != KV_ARRAY) return false;
    for (size_t i = 0; i < reply->count && overview->count < KV_NODES_MAX; i++) {
        const struct kv_reply *member = &reply->items[i];
        if (member->type != KV_ARRAY || member->count < 5) return false;
        struct node_texts *texts = &overview->texts[overview->count];
        copy_text(texts->name, sizeof texts->name, &member->items[0]);
        copy_text(texts->id, sizeof texts->id, &member->items[1]);
        copy_text(texts->peer, sizeof texts->peer, &member->items[2]);
        copy_text(texts->client, sizeof texts->client, &member->items[3]);
        copy_text(texts->role, sizeof texts->role, &member->items[4]);
        texts->is_voter = strcmp(texts->role, "voter") == 0;
        texts->is_connected = member->count > 5 && member->items[5].integer != 0;
        point(overview, overview->count++);
    }
    return true;
}

static enum kv_err ask_members(struct kv *kv, struct kv_overview *overview)
{
    const struct kv_bytes args[] = {KV_TEXT("KV.MEMBERS")};
    const struct kv_reply *reply = NULL;
    const enum kv_err err = kv_call(kv, true, args, 1, &reply);
    if (err != KV_OK) return err;
    return read_members(overview, reply) ? KV_OK : kv_strange(kv, true);
}

/* The value of @field in KV.STATUS' reply, a map or the same as a flat array; a nil when it is missing. */
static const struct kv_reply *field_of(const struct kv_reply *reply, const char *field)
{
    static const struct kv_reply nil = {.type = KV_NIL};
    for (size_t i = 0; i + 1 < reply->count; i += 2) {
        const struct kv_reply *name = &reply->items[i];
        if (name->type == KV_STRING && strcmp(name->data, field) == 0) return name + 1;
    }
    return &nil;
}

static uint64_t number_of(const struct kv_reply *reply, const char *field)
{
    uint64_t value = 0;
    return kv_reply_uint(field_of(reply, field), &value) ? value : 0;
}

static void read_warnings(struct node_texts *texts, const struct kv_reply *list)
{
    size_t size = 0;
    texts->warning_count = 0;
    if (list->type != KV_ARRAY) return;
    for (size_t i = 0; i < list->count && size + 1 < sizeof texts->warnings; i++) {
        copy_text(texts->warnings + size, sizeof texts->warnings - size, &list->items[i]);
        size += strlen(texts->warnings + size) + 1;
        texts->warning_count++;
    }
}

static void read_status(struct kv_overview *overview, size_t at, const struct kv_reply *reply)
{
    struct kv_node *node = &overview->nodes[at];
    struct node_texts *texts = &overview->texts[at];
    const bool is_learner = strcmp(texts->role, "learner") == 0; /* as the members have it */
    copy_text(texts->role, sizeof texts->role, field_of(reply, "role"));
    if (is_learner && strcmp(texts->role, "follower") == 0) {
        (void)snprintf(texts->role, sizeof texts->role, "learner");
    }
    copy_text(texts->version, sizeof texts->version, field_of(reply, "version"));
    copy_text(texts->health, sizeof texts->health, field_of(reply, "health"));
    if (texts->name[0] == 0) copy_text(texts->name, sizeof texts->name, field_of(reply, "name"));
    if (texts->peer[0] == 0) copy_text(texts->peer, sizeof texts->peer, field_of(reply, "peer"));
    read_warnings(texts, field_of(reply, "warnings"));
    node->term = number_of(reply, "term");
    node->committed = number_of(reply, "committed");
    node->applied = number_of(reply, "applied");
    node->keys = number_of(reply, "keys");
    node->disk_bytes = number_of(reply, "disk_bytes");
    copy_text(overview->cluster, sizeof overview->cluster, field_of(reply, "cluster"));
}

static void set_down(struct kv_overview *overview, size_t at, const char *why)
{
    struct node_texts *texts = &overview->texts[at];
    (void)snprintf(texts->role, sizeof texts->role, "down");
    (void)snprintf(texts->health, sizeof texts->health, "%s", why);
}

/* Whether the failure @err of @node shows a running node: authentication, TLS, or its limit of clients. */
static bool is_rejection(const struct node_texts *texts, struct kv *node, enum kv_err err)
{
    const char *why = kv_message(node);
    if (strstr(why, "max number of clients") != NULL) return true;
    if (strstr(why, "TLS handshake broke off") != NULL) return texts->is_connected;
    if (strstr(why, "unknown command") != NULL || strstr(why, "HELLO 3") != NULL) return false;
    return err == KV_ERR_FAILED && strstr(why, "LOADING") == NULL;
}

/* Its role is what the other members know of it. */
static void set_rejecting(struct kv_overview *overview, size_t at, const char *why)
{
    struct node_texts *texts = &overview->texts[at];
    const char *role = texts->is_voter ? "follower" : "learner";
    (void)snprintf(texts->role, sizeof texts->role, "%s", texts->is_connected ? role : "unknown");
    (void)snprintf(texts->health, sizeof texts->health, "%s", why);
    overview->has_rejection = true;
}

/* Sends @command to @address, with one try. The caller closes *@node, which holds the reply. */
static enum kv_err ask_at(struct kv *kv, const char *address, const char *command,
                          int64_t deadline_ms, struct kv **node, const struct kv_reply **reply)
{
    const struct kv_bytes args[] = {kv_text(command)};
    struct kv_options options = kv->async->options;
    options.nodes = address;
    options.once = 0;
    options.database = 0;
    options.log = NULL;
    enum kv_err err = kv_handle_create(&options, kv->async->access, node);
    if (err == KV_OK) {
        (void)kv_stay(*node, address);
        (*node)->async->asks_once = true;
        memcpy((*node)->async->shard, kv->async->shard, sizeof kv->async->shard);
        (*node)->until_ms = deadline_ms;
        err = kv_ensure_connected(*node);
    }
    return err == KV_OK ? kv_call(*node, true, args, 1, reply) : err;
}

/* KV.ROUTE connects to another node's replica if the node's own is down. */
static bool is_from(const struct kv_reply *status, const char *name)
{
    const struct kv_reply *field = field_of(status, "name");
    return field->type == KV_STRING && strcmp(field->data, name) == 0;
}

static enum kv_err ask_node(struct kv *kv, struct kv_overview *overview, size_t at,
                            int64_t deadline_ms)
{
    const struct kv_reply *reply = NULL;
    const char *address = overview->texts[at].client;
    struct kv *node = NULL;
    enum kv_err err = ask_at(kv, address, "KV.STATUS", deadline_ms, &node, &reply);
    if (err == KV_OK && reply->type != KV_MAP && reply->type != KV_ARRAY) {
        err = kv_strange(kv, true);
    } else if (err == KV_OK && kv->async->shard[0] != 0 &&
               !is_from(reply, overview->texts[at].name)) {
        set_down(overview, at, "the node is up, but its replica of this shard is not");
    } else if (err == KV_OK) {
        read_status(overview, at, reply);
    } else if (err == KV_ERR_NOMEM) {
        (void)kv_say(kv, err, "no memory for the status");
    } else if (is_rejection(&overview->texts[at], node, err)) {
        set_rejecting(overview, at, kv_message(node));
        err = KV_OK;
    } else {
        set_down(overview, at,
                 address[0] != 0 ? kv_message(node)
                                 : "not seen yet: see the logs of the other members");
        err = KV_OK;
    }
    kv_close(node);
    return err;
}

/* Two nodes may both take themselves for the leader for a moment: the one with the higher term is. */
static void find_leader(struct kv_overview *overview)
{
    const struct kv_node *leader = NULL;
    uint64_t committed = 0;
    for (size_t i = 0; i < overview->count; i++) {
        const struct kv_node *node = &overview->nodes[i];
        if (node->committed > committed) committed = node->committed;
        if (strcmp(node->role, "leader") != 0) continue;
        if (leader == NULL || node->term > leader->term) leader = node;
    }
    if (leader != NULL) {
        committed = leader->committed;
        (void)snprintf(overview->leader, sizeof overview->leader, "%s", leader->name);
    }
    for (size_t i = 0; i < overview->count; i++) {
        struct kv_node *node = &overview->nodes[i];
        if (node->version[0] == 0) continue;
        node->lag = committed > node->applied ? committed - node->applied : 0;
    }
}

static bool is_behind(const struct kv_node *node)
{
    return node->lag > 0 && strcmp(node->role, "down") != 0;
}

/* Followers hear what is committed with the next heartbeat, and were asked at other moments than the leader. So those
 * that seem to lag are asked once more, a little later, about what the leader had committed. */
static enum kv_err look_again(struct kv *kv, struct kv_overview *overview, int64_t deadline_ms)
{
    struct timespec settle = {.tv_nsec = SETTLE_MS * 1000000};
    enum kv_err err = KV_OK;
    bool any = false;
    for (size_t i = 0; i < overview->count; i++) any = any || is_behind(&overview->nodes[i]);
    if (!any || deadline_ms - kv_now_ms() < 2 * SETTLE_MS) return KV_OK;
    while (nanosleep(&settle, &settle) != 0) continue; /* a signal */
    for (size_t i = 0; err == KV_OK && i < overview->count; i++) {
        struct kv_node *node = &overview->nodes[i];
        const uint64_t goal = node->applied + node->lag;
        if (!is_behind(node)) continue;
        const int64_t now = kv_now_ms();
        const int64_t limit = kv_after(now, kv->async->options.connect_timeout_ms);
        err = ask_node(kv, overview, i, limit < deadline_ms ? limit : deadline_ms);
        const bool is_down = strcmp(node->role, "down") == 0;
        node->lag = !is_down && goal > node->applied ? goal - node->applied : 0;
    }
    return err;
}

static enum kv_err ask_nodes(struct kv *kv, struct kv_overview *overview, int64_t deadline_ms)
{
    enum kv_err err = KV_OK;
    for (size_t i = 0; err == KV_OK && i < overview->count; i++) {
        /* One silent node must not take the time of those behind it. */
        const int64_t now = kv_now_ms();
        int64_t share = (deadline_ms - now) / (int64_t)(overview->count - i);
        if (share > kv->async->options.connect_timeout_ms)
            share = kv->async->options.connect_timeout_ms;
        if (share < ASK_MIN_MS) share = ASK_MIN_MS;
        err = ask_node(kv, overview, i, kv_after(now, share));
    }
    if (err == KV_OK) find_leader(overview);
    return err;
}

static bool has_same_ids(const struct kv_overview *overview, const struct kv_reply *members)
{
    if (members->count != overview->count) return false;
    for (size_t i = 0; i < members->count; i++) {
        const struct kv_reply *row = &members->items[i];
        if (row->type != KV_ARRAY || row->count < 2 || row->items[1].type != KV_STRING)
            return false;
        if (strcmp(row->items[1].data, overview->texts[i].id) != 0) return false;
    }
    return true;
}

/* The list came from the connected node, which may have missed a membership change. If the leader has other members,
 * those are asked instead. */
static enum kv_err adopt_leader_members(struct kv *kv, struct kv_overview *overview,
                                        int64_t deadline_ms)
{
    const struct kv_reply *reply = NULL;
    const char *address = "";
    struct kv *node = NULL;
    for (size_t i = 0; i < overview->count && overview->leader[0] != 0; i++) {
        if (strcmp(overview->texts[i].name, overview->leader) == 0)
            address = overview->texts[i].client;
    }
    if (address[0] == 0 || strcmp(address, kv_address(kv)) == 0) return KV_OK;
    enum kv_err err = KV_OK;
    if (ask_at(kv, address, "KV.MEMBERS", deadline_ms, &node, &reply) == KV_OK &&
        reply->type == KV_ARRAY && reply->count > 0 && !has_same_ids(overview, reply)) {
        memset(overview, 0, sizeof *overview);
        err = read_members(overview, reply) ? ask_nodes(kv, overview, deadline_ms)
                                            : kv_strange(kv, true);
    }
    kv_close(node);
    return err;
}

static enum kv_err ask_leader(struct kv *kv, struct kv_overview *overview)
{
    const struct kv_bytes args[] = {KV_TEXT("KV.LEADER")};
    const struct kv_reply *reply = NULL;
    const enum kv_err err = kv_call(kv, true, args, 1, &reply);
    if (err != KV_OK) return err;
    if (reply->type == KV_NIL) return kv_say(kv, KV_ERR_NOT_FOUND, "there is no leader");
    if (reply->type != KV_ARRAY || reply->count < 2) return kv_strange(kv, true);
    copy_text(overview->leader, sizeof overview->leader, &reply->items[0]);
    copy_text(overview->leader_address, sizeof overview->leader_address, &reply->items[1]);
    return KV_OK;
}

/* No node said that it leads, and one rejected us: it is the leader if the connected node says so. */
static void find_rejecting_leader(struct kv *kv, struct kv_overview *overview, int64_t deadline_ms)
{
    kv->until_ms = deadline_ms;
    const enum kv_err err = ask_leader(kv, overview);
    kv->until_ms = 0;
    for (size_t i = 0; err == KV_OK && i < overview->count; i++) {
        struct node_texts *texts = &overview->texts[i];
        if (strcmp(texts->name, overview->leader) != 0) continue;
        if (texts->version[0] != 0 || strcmp(texts->role, "follower") != 0) break;
        (void)snprintf(texts->role, sizeof texts->role, "leader");
        return;
    }
    overview->leader[0] = 0;
}

static void give(const struct kv_overview *overview, struct kv_cluster *cluster)
{
    *cluster = (struct kv_cluster){.cluster = overview->cluster,
                                   .leader = overview->leader,
                                   .nodes = overview->nodes,
                                   .node_count = overview->count};
}

enum kv_err kv_status(struct kv *kv, struct kv_cluster *cluster)
{
    *cluster = (struct kv_cluster){.cluster = "", .leader = ""};
    struct kv_overview *overview = overview_of(kv);
    if (overview == NULL) return KV_ERR_NOMEM;
    const int64_t deadline_ms = kv_after(kv_now_ms(), kv_time_left(kv));
    kv->until_ms = deadline_ms;
    enum kv_err err = ask_members(kv, overview);
    kv->until_ms = 0;
    if (err == KV_OK) err = ask_nodes(kv, overview, deadline_ms);
    if (err == KV_OK) err = adopt_leader_members(kv, overview, deadline_ms);
    if (err != KV_OK) return err;
    if (overview->leader[0] == 0 && overview->has_rejection) {
        find_rejecting_leader(kv, overview, deadline_ms);
    }
    err = look_again(kv, overview, deadline_ms);
    if (err != KV_OK) return err;
    give(overview, cluster);
    return KV_OK;
}

const char *kv_status_warning(const struct kv *kv, size_t node, size_t at)
{
    if (kv->overview == NULL || node >= kv->overview->count) return NULL;
    const struct node_texts *texts = &kv->overview->texts[node];
    const char *text = texts->warnings;
    if (at >= texts->warning_count) return NULL;
    for (; at > 0; at--) text += strlen(text) + 1;
    return text;
}

enum kv_err kv_members(struct kv *kv, struct kv_cluster *cluster)
{
    *cluster = (struct kv_cluster){.cluster = "", .leader = ""};
    struct kv_overview *overview = overview_of(kv);
    if (overview == NULL) return KV_ERR_NOMEM;
    kv->until_ms = kv_after(kv_now_ms(), kv_time_left(kv));
    enum kv_err err = ask_members(kv, overview);
    if (err == KV_OK) err = ask_leader(kv, overview);
    kv->until_ms = 0;
    if (err != KV_OK && err != KV_ERR_NOT_FOUND) return err;
    give(overview, cluster);
    return KV_OK;
}

enum kv_err kv_leader(struct kv *kv, const char **name, const char **client)
{
    *name = "";
    *client = "";
    struct kv_overview *overview = overview_of(kv);
    if (overview == NULL) return KV_ERR_NOMEM;
    const enum kv_err err = ask_leader(kv, overview);
    if (err != KV_OK) return err;
    *name = overview->leader;
    *client = overview->leader_address;
    return KV_OK;
}

enum kv_err kv_leader_transfer(struct kv *kv, const char *name)
{
    const struct kv_bytes args[] = {KV_TEXT("KV.TRANSFER"), kv_text(name)};
    const enum kv_err err = kv_call(kv, false, args, 2, NULL);
    kv->async->leader_check_ms = 0; /* It moved, or is about to. */
    return err;
}
