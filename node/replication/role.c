#include "node/replication/role.h"

#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/forwarding/workers.h"
#include "node/replication/leader.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

#define PROBE_NAME "\r\nPROBE"
#define PROBE_DELAY_MS 50u    /* Time for the client's connection to the leader to arrive. */
#define PROBE_WAIT_MS 200u    /* Time for a connection that has arrived to name its library. */
#define PROBE_WINDOW_MS 1000u /* An older connection belongs to another client. */
#define PROBE_SCAN_MAX 4096u  /* Connections that one probe examines. */

static bool follows_topology(const struct core *core, const struct session *session)
{
    return session != NULL && session->mode == CLIENT_MODE_CLUSTER && topology_map(core) != NULL;
}

uint64_t role_master(const struct core *core, const struct session *session)
{
    struct topology topology;
    if (!follows_topology(core, session)) return replica_leader(core->shard->replica);
    topology_get(core, &topology);
    return topology_master(core, &topology, core->peers->self.node_id);
}

bool role_is_replica(const struct core *core, const struct session *session)
{
    if (follows_topology(core, session))
        return role_master(core, session) != core->peers->self.node_id;
    if (session == NULL || replica_role(core->shard->replica) == REPLICA_LEADER) return false;
    return session->mode == CLIENT_MODE_CLUSTER || session->client.knows_leader;
}

static uint32_t fewest_followers(const struct core *core)
{
    const struct shard_map *map = core->shard->id == 0 ? core->sharding->map : NULL;
    uint32_t fewest = PEERS_MAX;
    for (uint32_t shard = 1; map != NULL && shard < SHARDS_MAX; shard++) {
        const struct shard_entry *entry = &map->shards[shard];
        uint32_t count = 0;
        if (entry->state == SHARD_ABSENT || entry->state == SHARD_CREATING) continue;
        /* Applications remember the number, so a replica that is being moved counts once. */
        for (uint32_t i = 0; i < entry->replica_count; i++) {
            count += entry->members[i].state == SHARD_REPLICA_VOTER &&
                     shard_status_is_up(core, shard, entry->replicas[i]);
        }
        if (count <= fewest) fewest = count > 0 ? count - 1 : 0;
    }
    return fewest;
}

uint32_t role_replicas(struct core *core, const struct session *session)
{
    if (role_is_replica(core, session) || !leader_in_reach(core)) return 0;
    uint32_t places = 0;
    uint32_t left = fewest_followers(core);
    for (uint32_t i = 0; i < core->peers->count && left > 0; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer->is_known || !peer->is_connected || peer->nospace || ping_is_overdue(core, peer))
            continue;
        places |= 1u << i;
        left--;
    }
    return places;
}

uint64_t role_replica_offset(const struct core *core, uint64_t node)
{
    const struct shard *shard = core->shard;
    return replica_role(shard->replica) == REPLICA_LEADER ? replica_match(shard->replica, node)
                                                          : store_applied_index(shard->store);
}

static bool is_glide(const struct session *session)
{
    return session->library != NULL && session->mode != CLIENT_MODE_CLUSTER &&
           strncmp(session->library, "Glide", 5) == 0;
}

bool role_needs_probe(struct core *core, const struct session *session)
{
    if (session->client.is_probed || !is_glide(session)) return false;
    const struct peer *leader = leader_peer(core);
    return leader != NULL && leader->level >= WIRE_LEVEL_LARGE;
}

static bool take_answer(struct core *core, struct session *session, struct slice request,
                        struct slice reply, struct buf *out)
{
    (void)core;
    (void)request;
    (void)out;
    session->client.knows_leader = slice_equal(reply, slice_text(":1\r\n"));
    return true;
}

void role_probe(struct core *core, struct session *session)
{
    if (session_is_forwarding(session) || session->wait_count > 0) return;
    struct buf request = {0};
    const struct slice args[] = {slice_text(PROBE_NAME), workers_host(session)};
    resp_put_command(&request, args, 2);
    struct pending_request *forward = forward_add(
        core, session, leader_peer(core)->identity.node_id, buf_slice(&request));
    forward->take = take_answer;
    forward->is_mute = true; /* The client must not see an error if the probe fails. */
    session->client.is_probed = true;
    buf_close(&request);
}

bool role_is_probe(const struct session *session, const struct slice *args, uint32_t count)
{
    return session_is_proxy(session) && count == 2 && slice_equal(args[0], slice_text(PROBE_NAME));
}

static bool is_connecting(const struct session *session)
{
    if (!is_glide(session) || session->is_eof || session->last_command == NULL) return false;
    return strcmp(session->last_command, "info") == 0 ||
           strcmp(session->last_command, "client") == 0;
}

static bool is_unidentified(const struct session *session)
{
    if (session->library != NULL || session->is_eof) return false;
    return session->last_command == NULL || strcmp(session->last_command, "hello") == 0 ||
           strcmp(session->last_command, "auth") == 0;
}

bool role_answer_probe(struct core *core, const struct list *sessions, struct session *proxy,
                       struct slice host)
{
    bool is_found = false;
    uint64_t wait_ms = PROBE_DELAY_MS;
    const struct list *at = sessions->prev;
    for (uint32_t i = 0; i < PROBE_SCAN_MAX && at != sessions && !is_found; i++, at = at->prev) {
        const struct session *session = LIST_ITEM(at, struct session, all);
        if (core->now_ms > session->opened_ms + PROBE_WINDOW_MS) break;
        if (!slice_equal(workers_host(session), host)) continue;
        is_found = is_connecting(session);
        if (is_unidentified(session)) wait_ms = PROBE_WAIT_MS;
    }
    /* The leader measures the wait: after a stall, it receives the probe and the client's connection together. */
    if (proxy->proxy.probe_ms == 0) proxy->proxy.probe_ms = core->now_ms;
    if (!is_found && core->now_ms < proxy->proxy.probe_ms + wait_ms) return false;
    resp_put_int(&proxy->out, is_found);
    session_add_wait(proxy, (struct session_wait){0});
    return true;
}
