/* cmd_sentinel.c - SENTINEL: where the leader is, for clients that ask Redis Sentinel.
 *
 * There is one master, the leader, named by the option sentinel-master; the other nodes are its replicas, and every
 * node's listener for clients is a Sentinel. Questions that need a leader wait while there is none. */
#include <inttypes.h>
#include <stdio.h>

#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/pubsub/pubsub.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_discovery.h"

static bool place_of_leader(const struct core *core, struct advertise advertise,
                            struct cmd_node *place)
{
    for (uint32_t i = 0; i <= core->peers->count; i++) {
        if (cmd_node_at(core, i, advertise, place) && place->leads) return true;
    }
    return false;
}

static uint32_t count_others(const struct core *core)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) count += core->peers->list[i].is_known;
    return count;
}

/* ---- rows ------------------------------------------------------------------------------------------------ */

static void put_count(struct eval *eval, const char *name, uint64_t value)
{
    resp_put_text(eval->out, name);
    resp_put_decimal(eval->out, value);
}

/* The fields that all kinds begin with: 15. */
static void put_place(struct eval *eval, const char *name, const struct cmd_node *place,
                      const char *flags)
{
    eval_field(eval, "name", name);
    eval_field(eval, "ip", place->host);
    put_count(eval, "port", place->port);
    eval_field(eval, "runid", place->id);
    eval_field(eval, "flags", flags);
    eval_field(eval, "link-pending-commands", "0");
    eval_field(eval, "link-refcount", "1");
    eval_field(eval, "last-ping-sent", "0");
    eval_field(eval, "last-ok-ping-reply", "0");
    eval_field(eval, "last-ping-reply", "0");
    put_count(eval, "down-after-milliseconds", eval->core->config->election_timeout_ms);
    eval_field(eval, "info-refresh", "0");
    eval_field(eval, "role-reported", flags);
    eval_field(eval, "role-reported-time", "0");
    eval_field(eval, "failover-timeout", "60000");
}
#define PLACE_FIELDS 15u

static uint32_t quorum_of(const struct core *core)
{
    return peers_voters(core->peers) / 2 + 1;
}

void cmd_sentinel_master(struct eval *eval)
{
    struct core *core = eval->core;
    struct cmd_node leader;
    if (!place_of_leader(core, advertise_of(eval->session, false),
                         &leader)) { /* Asked for within a transaction, which cannot wait. */
        resp_put_map(eval->out, 0, eval->protocol);
        return;
    }
    resp_put_map(eval->out, PLACE_FIELDS + 5, eval->protocol);
    put_place(eval, core->config->sentinel_master, &leader, "master");
    put_count(eval, "config-epoch", replica_term(core->shard->replica));
    put_count(eval, "num-slaves", count_others(core));
    put_count(eval, "num-other-sentinels", count_others(core));
    put_count(eval, "quorum", quorum_of(core));
    eval_field(eval, "parallel-syncs", "1");
}

void cmd_sentinel_masters(struct eval *eval)
{
    resp_put_array(eval->out, 1);
    cmd_sentinel_master(eval);
}

void cmd_sentinel_address(struct eval *eval)
{
    struct cmd_node leader;
    if (!place_of_leader(eval->core, advertise_of(eval->session, false), &leader)) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    resp_put_array(eval->out, 2);
    resp_put_text(eval->out, leader.host);
    resp_put_decimal(eval->out, leader.port);
}

void cmd_sentinel_replicas(struct eval *eval)
{
    struct core *core = eval->core;
    struct cmd_node leader;
    const struct advertise advertise = advertise_of(eval->session, false);
    struct cmd_node place;
    uint32_t count = 0;
    const bool has_leader = place_of_leader(core, advertise_of(eval->session, false), &leader);
    for (uint32_t i = 0; i <= core->peers->count && has_leader; i++) {
        count += cmd_node_at(core, i, advertise, &place) && place.identity != leader.identity;
    }
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i <= core->peers->count && has_leader; i++) {
        char name[ADDRESS_SIZE_MAX + 16];
        if (!cmd_node_at(core, i, advertise, &place) || place.identity == leader.identity) continue;
        const bool is_v6 = strchr(place.host, ':') != NULL;
        (void)snprintf(name, sizeof name, is_v6 ? "[%s]:%u" : "%s:%u", place.host, place.port);
        resp_put_map(eval->out, PLACE_FIELDS + 6, eval->protocol);
        put_place(eval, name, &place, place.is_up ? "slave" : "s_down,slave,disconnected");
        eval_field(eval, "master-link-status", place.is_up ? "ok" : "err");
        eval_field(eval, "master-link-down-time", "0");
        eval_field(eval, "master-host", leader.host);
        put_count(eval, "master-port", leader.port);
        eval_field(eval, "slave-priority", "100");
        put_count(eval, "slave-repl-offset", store_applied_index(core->shard->store));
    }
}

/* The other nodes. */
void cmd_sentinel_sentinels(struct eval *eval)
{
    struct core *core = eval->core;
    const struct advertise advertise = advertise_of(eval->session, false);
    struct cmd_node place;
    uint32_t count = 0;
    for (uint32_t i = 1; i <= core->peers->count; i++)
        count += cmd_node_at(core, i, advertise, &place);
    resp_put_array(eval->out, count);
    for (uint32_t i = 1; i <= core->peers->count; i++) {
        if (!cmd_node_at(core, i, advertise, &place)) continue;
        resp_put_map(eval->out, PLACE_FIELDS, eval->protocol);
        put_place(eval, place.id, &place,
                  place.is_up ? "sentinel" : "s_down,sentinel,disconnected");
    }
}

void cmd_sentinel_ckquorum(struct eval *eval)
{
    struct core *core = eval->core;
    char text[160];
    uint32_t up = (core->peers->self_votes & PEER_VOTES_NEWEST) != 0 ? 1 : 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        up += peer->is_connected && (peer->votes & PEER_VOTES_NEWEST) != 0;
    }
    if (up >= quorum_of(core)) {
        (void)snprintf(text, sizeof text,
                       "OK %u usable Sentinels. Quorum and failover authorization can be reached",
                       up);
        resp_put_simple(eval->out, text);
        return;
    }
    eval_errorf(eval,
                "NOQUORUM %u usable Sentinels. Not enough available Sentinels to reach the "
                "majority and authorize a failover",
                up);
}

void cmd_sentinel_myid(struct eval *eval)
{
    char id[CMD_NODE_ID_SIZE];
    cmd_node_id(eval->core, eval->core->identity->node_id, id);
    resp_put_text(eval->out, id);
}

/* ---- the command -------------------------------------------------------------------------------------------- */

/* What has a third word names the master by it. */
void cmd_sentinel(struct eval *eval)
{
    const struct subcommand *part = subcommand_find(eval->command, eval->args[1]);
    if (eval->count == 2 || (part->flags & SUBCOMMAND_REFUSED) != 0 ||
        slice_equal(eval->args[2], slice_text(eval->core->config->sentinel_master))) {
        part->function(eval);
    } else if (part->function == cmd_sentinel_address) {
        resp_put_null_array(eval->out, eval->protocol);
    } else {
        eval_error(eval, "ERR No such master with that name");
    }
}

/* ---- +switch-master -------------------------------------------------------------------------------------- */

/* Publishes +switch-master to the clients that @advertise selects. Returns false if the leader's address is not yet
 * known. */
static bool publish_switch(struct core *core, struct advertise advertise)
{
    struct cmd_node old = {.identity = NULL};
    struct cmd_node new;
    char text[NAME_SIZE_MAX + 2 * ADDRESS_SIZE_MAX + 32];
    if (!place_of_leader(core, advertise, &new)) return false;
    for (uint32_t i = 0; i <= core->peers->count; i++) {
        const bool is_known = cmd_node_at(core, i, advertise, &old);
        if (is_known && old.identity->node_id == core->pubsub->announced_leader) break;
        old.identity = NULL;
    }
    if (old.identity == NULL) return true;
    (void)snprintf(text, sizeof text, "%s %s %u %s %u", core->config->sentinel_master, old.host,
                   old.port, new.host, new.port);
    pubsub_deliver_to(core, slice_text("+switch-master"), slice_text(text),
                      pubsub_audience_of(advertise.is_internal, advertise.is_tls));
    return true;
}

void cmd_sentinel_turn(struct core *core)
{
    const uint64_t leader = replica_leader(core->shard->replica);
    if (leader == 0 || leader == core->pubsub->announced_leader || !leader_in_reach(core)) return;
    bool is_known = publish_switch(core, (struct advertise){.is_internal = false});
    is_known |= publish_switch(core, (struct advertise){.is_internal = true});
    is_known |= publish_switch(core, (struct advertise){.is_internal = false, .is_tls = true});
    is_known |= publish_switch(core, (struct advertise){.is_internal = true, .is_tls = true});
    if (is_known) core->pubsub->announced_leader = leader;
}
