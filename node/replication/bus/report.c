#include "node/replication/bus/report.h"

#include "node/metadata/map/shard_map.h"
#include "node/replication/bus/bus.h"
#include "node/replication/bus/channel.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"

uint64_t report_client_node(const struct core *core, const struct session *session)
{
    CHECK(session->mode == CLIENT_MODE_CLUSTER);
    return session_is_proxy(session) ? session->proxy.client_node : report_origin(core, session);
}

void report_send(struct core *core, uint64_t node, struct buf *body)
{
    bus_send(core, (struct bus_address){.node = node}, BUS_REPORT, buf_slice(body));
    buf_close(body);
}

uint64_t report_origin(const struct core *core, const struct session *session)
{
    const struct shard_map *map = core->sharding->map;
    const struct bus_address self = bus_self(core);
    if (!session_is_proxy(session)) {
        const uint64_t node = session_is_upstream(session) ? channel_peer_node(session->connection)
                                                           : 0;
        return node != 0 ? node : self.node;
    }
    for (uint32_t i = 0; map != NULL && i < map->shards[self.shard].replica_count; i++) {
        if (map->shards[self.shard].members[i].id == session->proxy.origin_node)
            return map->shards[self.shard].replicas[i];
    }
    return self.node;
}
