/* cmd_cluster.c - the topology as Redis Cluster clients want it: one shard that owns every slot, the leader its
 * master. Only on the listener cluster-client; shapes are those of Redis 7. */
#include <inttypes.h>
#include <stdio.h>

#include "client/resp/slot.h"
#include "node/cluster/leader.h"
#include "node/commands/server/cmd_face.h"
#include "node/commands/subcommand.h"
#include "node/core.h"
#include "node/setup/identity.h"
#include "node/shard/eval.h"
#include "node/shard/shard.h"
#include "node/util/context.h"

struct topology {
    struct cmd_node nodes[PEERS_MAX + 1]; /* the leader first */
    uint32_t count;
};

void cmd_node_id(const struct core *core, uint64_t node_id, char *text)
{
    (void)snprintf(text, CMD_NODE_ID_SIZE, "%016" PRIx64 "%016" PRIx64 "%08x",
                   context_identity(core)->cluster_id, node_id, 0u);
}

bool cmd_node_at(const struct core *core, uint32_t at, struct advertise advertise,
                 struct cmd_node *node)
{
    struct config_address address;
    const struct peer *peer = at > 0 ? &context_peers(core)->list[at - 1] : NULL;
    const struct peer_identity *identity = peer != NULL ? &peer->identity
                                                        : &context_peers(core)->self;
    if (peer != NULL && !peer->is_known) return false;
    if (!advertise_find(core, advertise, identity, &address)) return false;
    *node = (struct cmd_node){.identity = identity,
                              .port = address.port,
                              .is_up = peer == NULL || peer->is_connected,
                              .leads = identity->node_id ==
                                       replica_leader(context_shard(core)->replica)};
    (void)snprintf(node->host, sizeof node->host, "%s", address.host);
    cmd_node_id(core, identity->node_id, node->id);
    return true;
}

/* The members that have a listener for cluster clients and that we can see. */
static struct topology look(const struct eval *eval)
{
    const struct core *core = eval->core;
    struct topology topology = {0};
    for (uint32_t i = 0; i <= context_peers(core)->count; i++) {
        struct cmd_node *node = &topology.nodes[topology.count];
        if (!cmd_node_at(core, i, advertise_of(eval->session, true), node)) continue;
        if (node->leads) {
            const struct cmd_node leader = *node;
            *node = topology.nodes[0];
            topology.nodes[0] = leader;
        }
        topology.count++;
    }
    return topology;
}

void cmd_cluster_slots(struct eval *eval)
{
    const struct topology topology = look(eval);
    uint32_t shown = 0;
    for (uint32_t i = 0; i < topology.count; i++) shown += topology.nodes[i].is_up;
    resp_put_array(eval->out, 1);
    resp_put_array(eval->out, 2 + shown);
    resp_put_int(eval->out, 0);
    resp_put_int(eval->out, SLOT_COUNT - 1);
    for (uint32_t i = 0; i < topology.count; i++) {
        const struct cmd_node *node = &topology.nodes[i];
        if (!node->is_up) continue; /* A client must not be sent to a node that is away. */
        resp_put_array(eval->out, 4);
        resp_put_text(eval->out, node->host);
        resp_put_int(eval->out, node->port);
        resp_put_text(eval->out, node->id);
        resp_put_array(eval->out, 0);
    }
}

void cmd_cluster_shards(struct eval *eval)
{
    const struct topology topology = look(eval);
    const uint64_t applied = store_applied_index(eval->shard->store);
    resp_put_array(eval->out, 1);
    resp_put_map(eval->out, 2, eval->protocol);
    resp_put_text(eval->out, "slots");
    resp_put_array(eval->out, 2);
    resp_put_int(eval->out, 0);
    resp_put_int(eval->out, SLOT_COUNT - 1);
    resp_put_text(eval->out, "nodes");
    resp_put_array(eval->out, topology.count);
    for (uint32_t i = 0; i < topology.count; i++) {
        const struct cmd_node *node = &topology.nodes[i];
        resp_put_map(eval->out, eval->session->is_tls ? 8 : 7, eval->protocol);
        eval_field(eval, "id", node->id);
        eval_field_int(eval, "port", node->port);
        /* Clients with TLS read the one or the other. */
        if (eval->session->is_tls) eval_field_int(eval, "tls-port", node->port);
        eval_field(eval, "ip", node->host);
        eval_field(eval, "endpoint", node->host);
        eval_field(eval, "role", node->leads ? "master" : "replica");
        eval_field_int(eval, "replication-offset", applied);
        eval_field(eval, "health", node->is_up ? "online" : "fail");
    }
}

static void describe_node(struct eval *eval, const struct topology *topology, uint32_t at,
                          struct buf *text)
{
    const struct cmd_node *node = &topology->nodes[at];
    buf_printf(text, "%s %s:%u@%u %s%s %s 0 0 %" PRIu64 " %s%s", node->id, node->host, node->port,
               node->port, node->identity == &context_peers(eval->core)->self ? "myself," : "",
               node->leads ? "master" : "slave", node->leads ? "-" : topology->nodes[0].id,
               replica_term(eval->shard->replica), node->is_up ? "connected" : "disconnected",
               node->leads ? " 0-16383" : "");
}

void cmd_cluster_nodes(struct eval *eval)
{
    const struct topology topology = look(eval);
    struct buf text = {0};
    for (uint32_t i = 0; i < topology.count; i++) {
        describe_node(eval, &topology, i, &text);
        buf_text(&text, "\n");
    }
    eval_page(eval, &text);
}

void cmd_cluster_replicas(struct eval *eval)
{
    const struct topology topology = look(eval);
    const struct slice id = eval->args[2];
    uint32_t found = topology.count;
    for (uint32_t i = 0; i < topology.count; i++) {
        if (slice_equal(id, slice_text(topology.nodes[i].id))) found = i;
    }
    if (found == topology.count) {
        eval_errorf(eval, "ERR Unknown node %.*s", id.size < 40 ? (int)id.size : 40,
                    (const char *)id.data);
        return;
    }
    if (!topology.nodes[found].leads) {
        eval_error(eval, "ERR The specified node is not a master");
        return;
    }
    resp_put_array(eval->out, topology.count - 1);
    for (uint32_t i = 0; i < topology.count; i++) {
        struct buf text = {0};
        if (i == found) continue;
        describe_node(eval, &topology, i, &text);
        resp_put_bulk(eval->out, buf_slice(&text));
        buf_close(&text);
    }
}

void cmd_cluster_info(struct eval *eval)
{
    const struct topology topology = look(eval);
    struct buf text = {0};
    const uint64_t term = replica_term(eval->shard->replica);
    const bool ok = leader_in_reach(eval->core);
    buf_printf(&text,
               "cluster_enabled:1\r\ncluster_state:%s\r\ncluster_slots_assigned:16384\r\n"
               "cluster_slots_ok:%u\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
               "cluster_known_nodes:%u\r\ncluster_size:1\r\ncluster_current_epoch:%" PRIu64
               "\r\ncluster_my_epoch:%" PRIu64 "\r\n",
               ok ? "ok" : "fail", ok ? SLOT_COUNT : 0u, topology.count, term, term);
    eval_page(eval, &text);
}

void cmd_cluster_keyslot(struct eval *eval)
{
    resp_put_int(eval->out, slot_of_key(eval->args[2]));
}

void cmd_cluster_myid(struct eval *eval)
{
    char id[CMD_NODE_ID_SIZE];
    cmd_node_id(eval->core, context_identity(eval->core)->node_id, id);
    resp_put_text(eval->out, id);
}

void cmd_cluster_myshardid(struct eval *eval)
{
    char id[CMD_NODE_ID_SIZE];
    (void)snprintf(id, sizeof id, "%016" PRIx64 "%024x", context_identity(eval->core)->cluster_id,
                   0u);
    resp_put_text(eval->out, id);
}

void cmd_cluster_links(struct eval *eval)
{
    resp_put_array(eval->out, 0); /* Nodes talk over connections of another kind: KV.MEMBERS. */
}

void cmd_cluster_no_failures(struct eval *eval)
{
    resp_put_int(eval->out, 0);
}

/* query.c executes this command, except in a transaction, which cannot wait. */
void cmd_cluster_walk(struct eval *eval)
{
    eval_error(eval, "ERR commands that scan all keys of a slot are not allowed in a transaction");
}

void cmd_cluster(struct eval *eval)
{
    if (eval->session->face == CORE_FACE_CLUSTER) {
        subcommand_run(eval);
    } else {
        eval_error(eval, "ERR This instance has cluster support disabled");
    }
}

/* Without READONLY a node that does not lead sends cluster clients to the leader, reads too. */
void cmd_readonly(struct eval *eval)
{
    eval->session->is_readonly = true;
    eval_ok(eval);
}

void cmd_readwrite(struct eval *eval)
{
    eval->session->is_readonly = false;
    eval_ok(eval);
}

/* Slots do not move here. */
void cmd_asking(struct eval *eval)
{
    eval_ok(eval);
}
