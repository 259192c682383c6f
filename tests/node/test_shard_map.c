/* Tests of the shard map's encoding and adoption, and of status reports. */
#include "node/metadata/map/shard_store.h"
#include "node/sharding/control/gossip.h"
#include "storage/base/hash.h"
#include "tests/test.h"

static struct shard_map map, copy;

static void begin(void)
{
    memset(&map, 0, sizeof map);
    map.version = 7;
    map.node_count = 2;
    map.nodes[0] = (struct shard_node){.id = 10, .name = "a", .zone = "z", .address = "h:1"};
    map.nodes[1] = (struct shard_node){
        .id = 11, .is_draining = true, .name = "b", .address = "h:2"};
    map.shards[0].state = SHARD_ACTIVE;
    map.shards[2].state = SHARD_CREATING;
    map.shards[63] = (struct shard_entry){
        .state = SHARD_ACTIVE,
        .generation = 3,
        .replica_count = 2,
        .replicas = {10, 11},
        .members = {{.state = SHARD_REPLICA_JOINING, .id = 1, .run_id = 2, .replaces = 11},
                    {.state = SHARD_REPLICA_LEAVING, .id = 4, .successor = 12}}};
    map.migration = (struct shard_migration){
        .id = 7, .range = {15, 3, 16383}, .target = 63, .is_split = true};
    map.operation = (struct shard_operation){.id = 2,
                                             .kind = SHARD_OPERATION_SPLIT,
                                             .is_running = true,
                                             .targets = 1ull << 63,
                                             .error = "cancelled"};
}

static enum err round_trip(void)
{
    struct buf bytes = {0};
    shard_map_encode(&map, &bytes);
    const enum err err = shard_map_decode(buf_slice(&bytes), &copy);
    buf_close(&bytes);
    return err;
}

TEST(shard_map, survives_encoding_wherever_a_run_ends)
{
    static const uint32_t slots[] = {0, 1, 255, 256, 257, 16127, 16128, 16382, 16383};
    for (uint32_t i = 0; i < sizeof slots / sizeof slots[0]; i++) {
        begin();
        map.owners[15][slots[i]] = 63;
        EXPECT_EQ(round_trip(), OK);
        EXPECT_TRUE(memcmp(map.owners, copy.owners, sizeof map.owners) == 0);
    }
    EXPECT_TEXT(copy.nodes[0].zone, "z");
    EXPECT_TRUE(shard_map_node(&copy, 11)->is_draining);
    EXPECT_TRUE(shard_map_is_replaced(&copy.shards[63], 11));
    EXPECT_EQ(shard_map_load(&copy, 12), 1);
    EXPECT_EQ(copy.shards[63].members[0].run_id, 2);
    EXPECT_EQ(copy.migration.range.first, 3);
    EXPECT_TEXT(copy.operation.error, "cancelled");
}

TEST(shard_map, rejects_absent_shards_and_invalid_ranges)
{
    begin();
    map.owners[3][9] = 5;
    EXPECT_EQ(round_trip(), ERR_CORRUPT);
    begin();
    map.migration.target = SHARDS_MAX;
    EXPECT_EQ(round_trip(), ERR_CORRUPT);
    begin();
    map.migration.range.last = SLOT_COUNT;
    EXPECT_EQ(round_trip(), ERR_CORRUPT);
}

TEST(shard_map, distinguishes_a_newer_format_from_corruption)
{
    struct buf bytes = {0};
    begin();
    shard_map_encode(&map, &bytes);
    put_u32(bytes.data + 8, 3);
    EXPECT_EQ(shard_map_decode(buf_slice(&bytes), &copy), ERR_CORRUPT);
    put_u64(bytes.data + bytes.size - 8, hash64(bytes.data, bytes.size - 8));
    EXPECT_EQ(shard_map_decode(buf_slice(&bytes), &copy), ERR_NEWER);
    buf_close(&bytes);
}

TEST(shard_map, a_new_cluster_keeps_the_migration_and_matches_replicas_by_name)
{
    begin();
    shard_store_adopt(&map, &(struct identity){.cluster_id = 5,
                                               .member_count = 2,
                                               .members = {{20, "x", "h:3"}, {21, "y", "h:4"}}});
    shard_store_adopt_shard(
        &map, 63,
        &(struct identity){.cluster_id = 6, .member_count = 1, .members = {{30, "y", "h:4"}}});
    EXPECT_EQ(round_trip(), OK);
    EXPECT_EQ(copy.cluster_id, 5);
    EXPECT_EQ(copy.migration.id, 7);
    EXPECT_FALSE(copy.operation.is_running);
    EXPECT_EQ(copy.shards[2].state, SHARD_ABSENT);
    EXPECT_EQ(copy.shards[63].replicas[0], 21);
    EXPECT_EQ(copy.shards[63].members[0].id, 30);
    EXPECT_EQ(copy.shards[63].members[0].run_id, 0);
}

TEST(gossip, a_report_may_be_extended_but_not_truncated)
{
    struct gossip_node node = {.run_id = 1, .zone = "z", .progress.step = "step"};
    struct gossip_node decoded;
    struct buf bytes = {0};
    node.replicas[0] = (struct gossip_replica){.id = 1, .term = 2, .flags = GOSSIP_UP};
    node.replicas[63] = (struct gossip_replica){
        .id = 3, .promoted_id = 4, .removed_id = 5, .flags = GOSSIP_LEADER};
    node.reached[node.reached_count++] = 6;
    gossip_encode_node(&node, &bytes);
    const uint64_t size_0_3 = bytes.size - 10; /* Without flags and reached nodes. */
    buf_u8(&bytes, 9);
    for (uint64_t size = 0; size <= bytes.size; size++) {
        struct reader reader = reader_of(slice_of(bytes.data, size));
        EXPECT_EQ(gossip_decode_node(&reader, &decoded),
                  size == size_0_3 || size + 1 >= bytes.size);
    }
    EXPECT_TRUE(gossip_reaches(&decoded, 6));
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        EXPECT_TRUE(gossip_replica_equal(&node.replicas[id], &decoded.replicas[id]));
    buf_close(&bytes);
}
