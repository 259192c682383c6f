#include "node/replication/reach.h"

#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "raft/wire.h"
#include "storage/base/hash.h"

#define INTERVAL_MS 50u
#define FLAG_LEFT 1u

static void send_report(struct core *core, struct peer *leader)
{
    struct reach *reach = core->reach;
    struct buf body = {0};
    uint32_t count = 0;
    buf_u32(&body, core->stage == CORE_LEFT ? FLAG_LEFT : 0);
    buf_u32(&body, 0);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer->is_connected) continue;
        buf_u64(&body, peer->identity.node_id);
        count++;
    }
    put_u32(body.data + 4, count);
    /* Report again after a term change, which clears the leader's state, or a reconnect, which may lose frames. */
    const uint64_t about[] = {leader->identity.node_id, replica_term(core->shard->replica),
                              leader->link_count, hash64(body.data, body.size)};
    const uint64_t told = hash64(about, sizeof about);
    const bool is_new = told != reach->told;
    if (is_new && peer_send(core->peers, leader, WIRE_REACH, buf_slice(&body))) reach->told = told;
    buf_close(&body);
}

void reach_turn(struct core *core)
{
    struct reach *reach = core->reach;
    const struct replica *replica = core->shard->replica;
    if (replica == NULL || core->now_ms < reach->look_ms) return;
    reach->look_ms = core->now_ms + INTERVAL_MS;
    if (replica_role(replica) == REPLICA_LEADER) return;
    memset(reach->rows, 0, sizeof reach->rows);
    struct peer *leader = peers_find(core->peers, replica_leader(replica));
    if (leader == NULL || !leader->is_connected || leader->level < WIRE_LEVEL_MEMBERS) return;
    send_report(core, leader);
}

enum err reach_receive(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    struct reach_row row = {.id = frame->from};
    row.has_left = (reader_u32(&reader) & FLAG_LEFT) != 0;
    row.count = reader_u32(&reader);
    if (reader.bad || row.count > PEERS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < row.count; i++) row.ids[i] = reader_u64(&reader);
    if (reader.bad || reader.at != reader.end) return ERR_CORRUPT;
    const struct peer *peer = peers_find(core->peers, frame->from);
    if (peer == NULL || replica_role(core->shard->replica) != REPLICA_LEADER) return OK;
    core->reach->rows[peer - core->peers->list] = row;
    return OK;
}

const struct reach_row *reach_report(const struct core *core, uint32_t slot)
{
    const struct reach_row *row = &core->reach->rows[slot];
    return row->id == core->peers->list[slot].identity.node_id ? row : NULL;
}

bool reach_has_left(const struct core *core, uint64_t id)
{
    for (uint32_t slot = 0; slot < core->peers->count; slot++) {
        const struct reach_row *row = reach_report(core, slot);
        if (row != NULL && row->id == id) return row->has_left;
    }
    return false;
}

bool reach_has(const struct reach_row *row, uint64_t id)
{
    for (uint32_t i = 0; i < row->count; i++) {
        if (row->ids[i] == id) return true;
    }
    return false;
}
