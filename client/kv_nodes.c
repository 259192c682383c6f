/* The nodes that a client knows, and what it says to one that it meets. */
#include "client/kv_inner.h"

#include <stdio.h>

#define PATIENCE_MIN_MS 100
#define BACKOFF_FIRST_MS 10
#define BACKOFF_MAX_MS 200

static bool is_at(const struct kv_nodes *nodes, uint32_t at, const char *address, size_t size)
{
    return strlen(nodes->list[at]) == size && memcmp(nodes->list[at], address, size) == 0;
}

static void forget(struct kv_nodes *nodes, uint32_t at)
{
    const uint32_t behind = nodes->count - at - 1;
    memmove(nodes->list[at], nodes->list[at + 1], behind * sizeof nodes->list[0]);
    memmove(&nodes->turns[at], &nodes->turns[at + 1], behind * sizeof nodes->turns[0]);
    memmove(&nodes->has_failed[at], &nodes->has_failed[at + 1],
            behind * sizeof nodes->has_failed[0]);
    nodes->next %= nodes->count--;
    if (nodes->next > at) nodes->next--;
}

void kv_nodes_add(struct kv_nodes *nodes, const char *address, size_t size)
{
    if (size == 0 || size >= KV_ADDRESS_SIZE) return;
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (is_at(nodes, i, address, size)) return;
    }
    /* A full list evicts the oldest discovered address; configured addresses stay. */
    if (nodes->count == KV_NODES_MAX) forget(nodes, nodes->given_count);
    const uint32_t at = nodes->count++;
    memcpy(nodes->list[at], address, size);
    nodes->list[at][size] = 0;
    nodes->turns[at] = 0;
    nodes->has_failed[at] = false;
}

static uint32_t find(const struct kv_nodes *nodes, const char *address)
{
    uint32_t at = 0;
    while (at < nodes->count && strcmp(nodes->list[at], address) != 0) at++;
    return at;
}

uint32_t kv_nodes_turn(const struct kv_nodes *nodes, const char *address)
{
    const uint32_t at = find(nodes, address);
    return at < nodes->count ? nodes->turns[at] : 0;
}

void kv_nodes_missed(struct kv_nodes *nodes, const char *address)
{
    const uint32_t at = find(nodes, address);
    if (at < nodes->count) nodes->turns[at]++;
}

/* The node to ask when it is the turn of *@next, which is moved on over those that failed while there are others. */
static const char *kv_nodes_choose(const struct kv_nodes *nodes, uint32_t *next)
{
    *next %= nodes->count;
    for (uint32_t i = 0; i < nodes->count; i++) {
        const uint32_t at = (*next + i) % nodes->count;
        if (nodes->has_failed[at]) continue;
        *next = at;
        break;
    }
    return nodes->list[*next];
}

void kv_nodes_failed(struct kv_nodes *nodes, const char *address)
{
    const uint32_t at = find(nodes, address);
    if (at < nodes->count) nodes->has_failed[at] = true;
}

void kv_nodes_met(struct kv_nodes *nodes, const char *address)
{
    const uint32_t at = find(nodes, address);
    if (at < nodes->count) nodes->has_failed[at] = false;
}

int64_t kv_nodes_patience(const struct kv_nodes *nodes, int64_t connect_timeout_ms, int64_t left_ms)
{
    int64_t patience_ms = nodes->count > 1 ? left_ms / 2 : left_ms;
    if (patience_ms < PATIENCE_MIN_MS) patience_ms = PATIENCE_MIN_MS;
    if (patience_ms > left_ms) patience_ms = left_ms;
    return patience_ms < connect_timeout_ms ? patience_ms : connect_timeout_ms;
}

bool kv_nodes_distrusted(const struct kv_nodes *nodes, struct kv_distrust *distrust,
                         enum kv_socket_status status, const char *why)
{
    if (status == KV_SOCKET_DISTRUST) {
        (void)snprintf(distrust->why, sizeof distrust->why, "%s", why);
    } else if (distrust->try_count == 0) {
        return false;
    }
    /* Two rounds: in the first one kv_nodes_choose() passes over nodes that failed some time ago. */
    if (++distrust->try_count < 2 * nodes->count - 1) return false;
    distrust->try_count = 0;
    return true;
}

const char *kv_round_choose(const struct kv_round *round, const struct kv_nodes *nodes,
                            uint32_t *next)
{
    (void)kv_nodes_choose(nodes, next);
    for (uint32_t i = 0; round->rejection[0] != 0 && i < nodes->count; i++) {
        if (!round->was_tried[*next]) break;
        *next = (*next + 1) % nodes->count;
    }
    return nodes->list[*next];
}

bool kv_round_failed(struct kv_round *round, const struct kv_nodes *nodes, const char *address,
                     const char *rejection)
{
    const uint32_t at = find(nodes, address);
    if (at < nodes->count) round->was_tried[at] = true;
    if (rejection != NULL && round->rejection[0] == 0) {
        (void)snprintf(round->rejection, sizeof round->rejection, "%s", rejection);
    }
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (!round->was_tried[i]) return false;
    }
    memset(round->was_tried, 0, sizeof round->was_tried);
    return round->rejection[0] != 0;
}

uint64_t kv_random_next(uint64_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return *state;
}

/* A little longer at each try, with some chance in it so that clients do not come back in step. */
int64_t kv_backoff_ms(uint64_t *state, uint32_t try)
{
    int64_t wait = (int64_t)BACKOFF_FIRST_MS << (try < 5 ? try : 5);
    if (wait > BACKOFF_MAX_MS) wait = BACKOFF_MAX_MS;
    return wait / 2 + (int64_t)(kv_random_next(state) % (uint64_t)wait);
}

void kv_nodes_prefer(struct kv_nodes *nodes, const char *address, size_t size)
{
    kv_nodes_add(nodes, address, size);
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (!is_at(nodes, i, address, size)) continue;
        nodes->next = i;
        nodes->has_failed[i] = false;
    }
}

enum kv_err kv_nodes_parse(struct kv_nodes *nodes, const char *list, char *message)
{
    char host[KV_ADDRESS_SIZE];
    char port[8];
    const char *at = list != NULL ? list : "";
    while (*at != 0) {
        const size_t size = strcspn(at, ", ");
        const uint32_t before = nodes->count;
        if (size >= KV_ADDRESS_SIZE) {
            (void)snprintf(message, KV_MESSAGE_SIZE, "a node's address is too long");
            return KV_ERR_INVALID;
        }
        if (before < KV_NODES_GIVEN_MAX) kv_nodes_add(nodes, at, size);
        nodes->given_count = nodes->count;
        if (nodes->count > before && !kv_address_parse(nodes->list[before], host, port)) {
            (void)snprintf(message, KV_MESSAGE_SIZE, "%s is not host:port", nodes->list[before]);
            return KV_ERR_INVALID;
        }
        at += size;
        at += strspn(at, ", ");
    }
    if (nodes->count > 0) return KV_OK;
    (void)snprintf(message, KV_MESSAGE_SIZE, "no node address was given");
    return KV_ERR_INVALID;
}

/* Where the member in @row serves clients; empty: who answered has not met it yet. */
static struct kv_bytes client_of(const struct kv_reply *row)
{
    if (row->type != KV_ARRAY || row->count < 4 || row->items[3].type != KV_STRING) {
        return kv_text("");
    }
    return kv_bytes_of(row->items[3].data, row->items[3].size);
}

static bool is_named(const struct kv_reply *members, const struct kv_nodes *nodes, uint32_t at)
{
    for (size_t i = 0; i < members->count; i++) {
        const struct kv_bytes client = client_of(&members->items[i]);
        if (is_at(nodes, at, client.data, client.size)) return true;
    }
    return false;
}

void kv_nodes_members(struct kv_nodes *nodes, const struct kv_reply *reply, bool is_current)
{
    if (reply == NULL || reply->type != KV_ARRAY) return;
    bool is_whole = is_current && reply->count > 0;
    for (size_t i = 0; i < reply->count; i++) {
        is_whole = is_whole && client_of(&reply->items[i]).size > 0;
    }
    for (uint32_t at = nodes->count; is_whole && at > nodes->given_count; at--) {
        if (!is_named(reply, nodes, at - 1)) forget(nodes, at - 1);
    }
    for (size_t i = 0; i < reply->count; i++) {
        const struct kv_bytes client = client_of(&reply->items[i]);
        kv_nodes_add(nodes, client.data, client.size);
    }
}

bool kv_leader_address(const struct kv_reply *reply, char *address)
{
    address[0] = 0;
    if (reply == NULL || reply->type == KV_NIL) return true;
    if (reply->type != KV_ARRAY || reply->count < 2) return false;
    const struct kv_reply *client = &reply->items[1];
    if (client->type == KV_STRING && client->size < KV_ADDRESS_SIZE) {
        memcpy(address, client->data, client->size + 1);
    }
    return true;
}

static bool add_words(struct kv_batch *batch, const char *const *words, size_t count)
{
    struct kv_bytes args[4];
    for (size_t i = 0; i < count; i++) args[i] = kv_text(words[i]);
    return kv_batch_add(batch, true, args, count) == KV_OK;
}

bool kv_greeting_add(struct kv_batch *batch, const char *shard)
{
    static const char *const name[] = {"CLIENT", "SETINFO", "LIB-NAME", "kvclient"};
    static const char *const version[] = {"CLIENT", "SETINFO", "LIB-VER", KV_VERSION};
    const char *const route[] = {"KV.ROUTE", shard};
    return add_words(batch, name, 4) && add_words(batch, version, 4) &&
           (shard[0] == 0 || add_words(batch, route, 2));
}

bool kv_questions_add(struct kv_batch *batch)
{
    static const char *const leader[] = {"KV.LEADER"};
    static const char *const members[] = {"KV.MEMBERS"};
    return add_words(batch, leader, 1) && add_words(batch, members, 1);
}

bool kv_select_add(struct kv_batch *batch, int database)
{
    char digits[16];
    const char *const words[] = {"SELECT", digits};
    (void)snprintf(digits, sizeof digits, "%d", database);
    return database == 0 || add_words(batch, words, 2);
}
