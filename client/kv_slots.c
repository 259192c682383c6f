#include "client/kv_slots.h"

#include <stdlib.h>
#include <strings.h>

#include "client/kv_engine_inner.h"
#include "node/resp/slot.h"

#define RETRY_MS 5000
#define WORDS_MAX 9u /* KV.ONCE and its two arguments, then the command up to its first key. */

/* Returns true if @row is [database, first slot, last slot, address] and concerns @database. */
static bool is_range_of(const struct kv_reply *row, int database)
{
    if (row->type != KV_ARRAY || row->count < 4) return false;
    const struct kv_reply *items = row->items;
    for (size_t i = 0; i < 3; i++)
        if (items[i].type != KV_INTEGER || items[i].integer < 0 || items[i].integer >= SLOT_COUNT)
            return false;
    return items[0].integer == database && items[1].integer <= items[2].integer &&
           items[3].type == KV_STRING && items[3].size < KV_ADDRESS_SIZE && items[3].data[0] != 0;
}

static uint8_t find_leader(const struct kv_slots *slots, const char *address)
{
    for (uint32_t at = 0; at < KV_SLOTS_LEADERS_MAX; at++)
        if (strcmp(slots->leaders[at].address, address) == 0) return (uint8_t)at;
    return KV_SLOTS_NO_LEADER;
}

void kv_slots_learn(struct kv_async *async, const struct kv_reply *reply)
{
    if (reply == NULL || reply->type != KV_ARRAY || reply->count < 3) return;
    const struct kv_reply *rows = &reply->items[2];
    if (rows->type != KV_ARRAY || async->shard[0] != 0) return;
    if (async->slots == NULL) {
        async->slots = async->allocator.resize(async->allocator.context, NULL,
                                               sizeof *async->slots);
        if (async->slots == NULL) return;
        memset(async->slots, 0, sizeof *async->slots);
    }
    struct kv_slots *slots = async->slots;
    bool is_used[KV_SLOTS_LEADERS_MAX] = {false};
    memset(slots->owners, KV_SLOTS_NO_LEADER, sizeof slots->owners);
    for (size_t i = 0; i < rows->count; i++) {
        if (!is_range_of(&rows->items[i], async->options.database)) continue;
        const struct kv_reply *row = rows->items[i].items;
        uint8_t at = find_leader(slots, row[3].data);
        if (at == KV_SLOTS_NO_LEADER) at = find_leader(slots, "");
        if (at == KV_SLOTS_NO_LEADER) continue;
        memcpy(slots->leaders[at].address, row[3].data, row[3].size + 1);
        memset(slots->owners + row[1].integer, at, (size_t)(row[2].integer - row[1].integer) + 1);
        is_used[at] = true;
    }
    for (uint32_t at = 0; at < KV_SLOTS_LEADERS_MAX; at++) {
        if (is_used[at]) continue;
        struct kv_conn *conn = slots->leaders[at].conn;
        slots->leaders[at] = (struct kv_slots_leader){.conn = NULL};
        if (conn != NULL) kv_conn_leave(conn);
    }
}

/* Returns the position of the first key of the command @name, or 0 if its reply may depend on the node. A wrong
 * position only costs a hop. */
static size_t key_position(struct slice name)
{
    /* The first prefix that matches counts. */
    static const struct {
        const char *prefix;
        uint8_t position;
    } commands[] = {
        {"KV.GET", 1}, {"SET", 1},     {"GET", 1},       {"INCR", 1},     {"DECR", 1},
        {"DEL", 1},    {"H", 1},       {"Z", 1},         {"LA", 0},       {"LO", 0},
        {"L", 1},      {"RP", 1},      {"BL", 1},        {"BR", 1},       {"BZ", 1},
        {"SADD", 1},   {"SREM", 1},    {"SCARD", 1},     {"SIS", 1},      {"SM", 1},
        {"SPOP", 1},   {"SRAND", 1},   {"SSCAN", 1},     {"STRLEN", 1},   {"XREAD", 0},
        {"XGROUP", 2}, {"XINFO", 2},   {"X", 1},         {"EXISTS", 1},   {"EXPIRE", 1},
        {"PE", 1},     {"PSETEX", 1},  {"PTTL", 1},      {"PF", 1},       {"TTL", 1},
        {"TYPE", 1},   {"APPEND", 1},  {"MGET", 1},      {"MSET", 1},     {"UNLINK", 1},
        {"GEO", 1},    {"BITOP", 2},   {"BIT", 1},       {"EVAL", 3},     {"FCALL", 3},
        {"KV.TXN", 4}, {"KV.LOCK", 1}, {"KV.UNLOCK", 1}, {"KV.RENEW", 1}, {"KV.HISTORY", 1}};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        const size_t size = strlen(commands[i].prefix);
        if (size <= name.size &&
            strncasecmp(commands[i].prefix, (const char *)name.data, size) == 0)
            return commands[i].position;
    }
    return 0;
}

/* Finds the first key in a command that kv_batch.c has encoded. */
static bool first_key(const struct kv_batch *batch, const struct kv_item *item, struct slice *key)
{
    struct slice words[WORDS_MAX] = {{0}};
    char *at = NULL;
    const size_t count = strtoul((const char *)batch->out.data + item->begin + 1, &at, 10);
    for (size_t i = 0; i < count && i < WORDS_MAX; i++) {
        const size_t size = strtoul(at + strlen("\r\n$"), &at, 10);
        words[i] = slice_of(at + 2, size);
        at += 2 + size;
    }
    const struct slice *command = item->stamp != 0 ? words + 3 : words;
    size_t position = key_position(command[0]);
    /* KV.TXN begins with IF count kind key, or with THEN count size command key. */
    if (position == 4 && command[1].size != strlen("IF")) position++;
    *key = command[position];
    return position > 0 && key->data != NULL;
}

struct kv_conn *kv_slots_choose(struct kv_async *async, const struct kv_op *op, int64_t now)
{
    struct slice key = {0};
    if (op->try > 0 || async->stays || async->shard[0] != 0) return async->main;
    /* A batch stays on one connection to keep its order. It follows its first command. */
    for (size_t i = op->end; i > op->first; i--)
        if (!first_key(&op->batch, &op->batch.items[i - 1], &key)) return async->main;
    const uint8_t owner = async->slots->owners[slot_of_key(key)];
    if (owner == KV_SLOTS_NO_LEADER) return async->main;
    struct kv_slots_leader *leader = &async->slots->leaders[owner];
    if (strcmp(leader->address, async->main->address) == 0) return async->main;
    struct kv_conn *conn = leader->conn;
    if (conn == NULL && now >= leader->retry_ms) {
        /* No deadline: a synchronous client advances the handshake only during its calls. */
        leader->conn = kv_conn_create(async, leader->address, KV_NEVER, NULL);
        if (leader->conn == NULL) return async->main;
        leader->conn->is_direct = true;
        kv_conn_begin(leader->conn);
    }
    if (conn == NULL || conn->state != KV_CONN_READY) return async->main;
    if (!conn->leaving && (conn->live_count > 0 || kv_socket_alive(conn->fd))) return conn;
    kv_conn_leave(conn);
    return async->main;
}

void kv_slots_drop(const struct kv_conn *conn)
{
    struct kv_async *async = conn->async;
    for (uint32_t at = 0; conn->is_direct && at < KV_SLOTS_LEADERS_MAX; at++) {
        struct kv_slots_leader *leader = &async->slots->leaders[at];
        if (leader->conn != conn) continue;
        leader->conn = NULL;
        leader->retry_ms = kv_now_ms() + RETRY_MS;
    }
}
