#include "node/server/commands/shard_backup.h"

#include "node/acl/helper_login.h"
#include "node/engine/eval.h"
#include "node/engine/run/backups.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/server/commands/cut_round.h"
#include "node/session/session.h"
#include "raft/peer.h"
#include "storage/base/mem.h"

#define CLIENTS_MAX (8u * SHARDS_MAX)
#define IDLE_MS 5000u
#define TIMEOUT_MS (BACKUPS_SEAL_MS + 5000u)

/* The state of one session's requests. If it expires during a request, that starts again. */
struct client {
    struct list node;
    uint64_t session_id;
    uint64_t command_count; /* Identifies the session's latest request. */
    uint64_t used_ms;
    struct rpc rpc;
    struct cut_round *round; /* NULL until the first cut. */
};

struct shard_backup {
    struct list clients; /* The least recently used one is first. */
    uint32_t count;
};

static void disconnect(struct client *client)
{
    rpc_close(&client->rpc);
    if (client->round != NULL) cut_round_close(client->round);
}

/* Returns when the next client expires. */
static uint64_t expire_clients(struct shard_backup *backup, uint64_t now_ms)
{
    if (backup == NULL) return UINT64_MAX;
    LIST_EACH(struct client, client, &backup->clients, node) {
        if (now_ms < client->used_ms + IDLE_MS) return client->used_ms + IDLE_MS;
        list_remove(&client->node);
        disconnect(client);
        mem_free(client->round);
        mem_free(client);
        backup->count--;
    }
    return UINT64_MAX;
}

uint64_t shard_backup_turn(struct core *core)
{
    const struct sharding *sharding = core->sharding;
    const uint64_t now_ms = core->now_ms;
    return now_ms < sharding->hold_until_ms ? sharding->hold_until_ms
                                            : expire_clients(sharding->backup, now_ms);
}

void shard_backup_close(struct core *core)
{
    struct sharding *sharding = core->sharding;
    (void)expire_clients(sharding->backup, UINT64_MAX); /* None is left. */
    mem_free(sharding->backup);
    sharding->backup = NULL;
}

static struct client *find_or_add(struct shard_backup *backup, uint64_t session_id)
{
    LIST_EACH(struct client, client, &backup->clients, node) {
        if (client->session_id == session_id) return client;
    }
    if (backup->count == CLIENTS_MAX) return NULL;
    struct client *client = mem_zero(sizeof *client);
    client->session_id = session_id;
    list_append(&backup->clients, &client->node);
    backup->count++;
    return client;
}

/* Returns NULL after replying with an error. */
static struct client *client_of(struct eval *eval)
{
    struct sharding *sharding = eval->core->sharding;
    if (sharding->backup == NULL) {
        sharding->backup = mem_zero(sizeof *sharding->backup);
        list_init(&sharding->backup->clients);
    }
    struct client *client = find_or_add(sharding->backup, eval->session->id);
    if (client == NULL) {
        eval_error(eval,
                   "NOBACKUP too many clients are reading backups from this node: retry later");
        return NULL;
    }
    /* A request can end before its reply arrives, for example when the user loses the permission. */
    const bool is_busy = client->rpc.pending_count > 0 ||
                         (client->round != NULL && client->round->phase != CUT_ROUND_IDLE);
    if (is_busy && client->command_count != eval->session->command_count) disconnect(client);
    client->command_count = eval->session->command_count;
    client->used_ms = eval->core->now_ms;
    list_remove(&client->node);
    list_append(&sharding->backup->clients, &client->node);
    return client;
}

void shard_backup_cut(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    struct buf bytes = {0};
    struct client *client = client_of(eval);
    if (client == NULL) return;
    if (client->round == NULL) client->round = mem_zero(sizeof *client->round);
    const enum err err = cut_round_step(eval->core, client->round, message);
    eval_defer_local(eval, err == ERR_MORE, WAIT_BACKUP);
    if (err == ERR_AGAIN) eval_errorf(eval, "NOBACKUP %s", message);
    if (err != OK) return;
    cut_encode(&client->round->cut, &bytes);
    resp_put_bulk(eval->out, buf_slice(&bytes));
    buf_close(&bytes);
}

/* Maps the name of each node with a replica that is up to its role. */
static void put_replicas(struct eval *eval, uint8_t id)
{
    const struct shard_map *map = eval->core->sharding->map;
    uint64_t nodes[SHARD_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; map != NULL && i < map->shards[id].replica_count; i++) {
        const uint64_t node = map->shards[id].replicas[i];
        if (shard_status_is_up(eval->core, id, node)) nodes[count++] = node;
    }
    resp_put_map(eval->out, count, eval->protocol);
    for (uint32_t i = 0; i < count; i++) {
        resp_put_text(eval->out, peers_name(eval->core->peers, nodes[i]));
        resp_put_text(eval->out,
                      nodes[i] == shard_status_leader(eval->core, id) ? "leader" : "follower");
    }
}

static void call(struct eval *eval, struct bus_address to, const struct slice *args, uint32_t count)
{
    struct client *client = client_of(eval);
    struct slice reply = {0};
    if (client == NULL) return;
    if (client->rpc.pending_count == 0 && to.node != 0)
        rpc_send(eval->core, &client->rpc, to, args, count);
    const enum rpc_result result = client->rpc.pending_count > 0
                                       ? rpc_poll(eval->core, &client->rpc, TIMEOUT_MS, &reply)
                                       : RPC_FAILED;
    eval_defer_local(eval, result == RPC_WAITING, WAIT_BACKUP);
    if (result == RPC_REPLY) buf_append(eval->out, reply.data, reply.size);
    if (result == RPC_FAILED)
        eval_errorf(eval, "NOBACKUP shard %u is unavailable on this node: see kvctl shard list",
                    to.shard);
}

/* kvctl connects to a node with a replica. The node's helper process cannot, so it is served by one that is up. */
static uint64_t serving_node(const struct eval *eval, uint8_t id)
{
    const struct shard_map *map = eval->core->sharding->map;
    const uint64_t self = bus_self(eval->core).node;
    if (!login_is_helper(eval->session) || map == NULL) return self;
    uint64_t chosen = 0;
    for (uint32_t i = 0; i < map->shards[id].replica_count; i++) {
        const uint64_t node = map->shards[id].replicas[i];
        if (shard_status_is_up(eval->core, id, node) && (chosen == 0 || node == self))
            chosen = node;
    }
    return chosen != 0 ? chosen : self;
}

void shard_backup_forward(struct eval *eval)
{
    const uint32_t count = eval->count - 2;
    uint64_t id = 0;
    if (!eval_uint(eval, count + 1, &id)) return;
    if (id >= SHARDS_MAX) {
        eval_errorf(eval, "ERR a shard id must be below %u", SHARDS_MAX);
    } else if (count == 2 && slice_equal_fold(eval->args[1], "replicas")) {
        put_replicas(eval, (uint8_t)id);
    } else if (count == 2 && slice_equal_fold(eval->args[1], "index")) {
        const struct slice name = slice_text("KV.INDEX");
        call(eval, shard_status_address(eval->core, (uint8_t)id), &name, 1);
    } else {
        call(eval, (struct bus_address){serving_node(eval, (uint8_t)id), (uint8_t)id}, eval->args,
             count);
    }
}
