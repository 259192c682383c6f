#include "node/sharding/control/gossip.h"

#include "node/metadata/bootstrap/sealed.h"

bool gossip_reaches(const struct gossip_node *node, uint64_t id)
{
    for (uint32_t i = 0; i < node->reached_count; i++)
        if (node->reached[i] == id) return true;
    return false;
}

bool gossip_replica_equal(const struct gossip_replica *a, const struct gossip_replica *b)
{
    return a->id == b->id && a->cluster_id == b->cluster_id && a->term == b->term &&
           a->flags == b->flags && a->promoted_id == b->promoted_id &&
           a->removed_id == b->removed_id;
}

void gossip_encode_replica(const struct gossip_replica *replica, struct buf *out)
{
    buf_u8(out, replica->flags);
    buf_u64(out, replica->id);
    buf_u64(out, replica->cluster_id);
    buf_u64(out, replica->term);
    if ((replica->flags & GOSSIP_LEADER) == 0) return;
    buf_u64(out, replica->promoted_id);
    buf_u64(out, replica->removed_id);
}

struct gossip_replica gossip_decode_replica(struct reader *reader)
{
    struct gossip_replica replica = {.flags = reader_u8(reader)};
    replica.id = reader_u64(reader);
    replica.cluster_id = reader_u64(reader);
    replica.term = reader_u64(reader);
    if ((replica.flags & GOSSIP_LEADER) == 0) return replica;
    replica.promoted_id = reader_u64(reader);
    replica.removed_id = reader_u64(reader);
    return replica;
}

static void encode_cluster_ids(const struct gossip_node *node, struct buf *out)
{
    const uint64_t count_offset = out->size;
    buf_u8(out, 0);
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if (node->cluster_ids[shard] == 0) continue;
        out->data[count_offset]++;
        buf_u8(out, (uint8_t)shard);
        buf_u64(out, node->cluster_ids[shard]);
    }
}

void gossip_encode_node(const struct gossip_node *node, struct buf *out)
{
    buf_u64(out, node->run_id);
    buf_u64(out, node->map_version);
    buf_sized(out, slice_text(node->zone));
    buf_sized(out, slice_text(node->progress.step));
    buf_u64(out, node->progress.copied_count);
    buf_u64(out, node->progress.total_count);
    const uint64_t count_offset = out->size;
    buf_u8(out, 0);
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if (node->replicas[shard].id == 0) continue;
        out->data[count_offset]++;
        buf_u8(out, (uint8_t)shard);
        gossip_encode_replica(&node->replicas[shard], out);
    }
    encode_cluster_ids(node, out);
    buf_u8(out, node->flags);
    buf_u8(out, node->reached_count);
    for (uint32_t i = 0; i < node->reached_count; i++) buf_u64(out, node->reached[i]);
}

bool gossip_decode_node(struct reader *reader, struct gossip_node *node)
{
    *node = (struct gossip_node){.run_id = reader_u64(reader)};
    node->map_version = reader_u64(reader);
    if (!sealed_text(reader, node->zone, sizeof node->zone)) return false;
    if (!sealed_text(reader, node->progress.step, sizeof node->progress.step)) return false;
    node->progress.copied_count = reader_u64(reader);
    node->progress.total_count = reader_u64(reader);
    for (uint32_t left = reader_u8(reader); left > 0; left--) {
        const uint8_t shard = reader_u8(reader);
        if (shard >= SHARDS_MAX) return false;
        node->replicas[shard] = gossip_decode_replica(reader);
        if (node->replicas[shard].id == 0) return false;
    }
    for (uint32_t left = reader_u8(reader); left > 0; left--) {
        const uint8_t shard = reader_u8(reader);
        if (shard >= SHARDS_MAX) return false;
        node->cluster_ids[shard] = reader_u64(reader);
    }
    if (reader->at == reader->end) return !reader->bad;
    node->flags = reader_u8(reader);
    node->reached_count = reader_u8(reader);
    if (node->reached_count > SHARD_NODES_MAX) return false;
    for (uint32_t i = 0; i < node->reached_count; i++) node->reached[i] = reader_u64(reader);
    return !reader->bad;
}
