/* fuzz_shard_map.c - any bytes as a shard map, and as a node's status report. */
#include <stddef.h>

#include "node/sharding/control/gossip.h"
#include "storage/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_map(struct slice bytes)
{
    static struct shard_map map;
    struct buf first = {0};
    struct buf second = {0};
    if (shard_map_decode(bytes, &map) != OK) return;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        for (uint32_t slot = 0; slot < SLOT_COUNT;
             slot = shard_map_run_end(&map, database, slot) + 1)
            CHECK(map.shards[map.owners[database][slot]].state != SHARD_ABSENT);
    shard_map_encode(&map, &first);
    CHECK(shard_map_decode(buf_slice(&first), &map) == OK);
    shard_map_encode(&map, &second);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_close(&first);
    buf_close(&second);
}

static void check_report(struct slice bytes)
{
    struct gossip_node first;
    struct gossip_node second;
    struct buf encoded = {0};
    struct reader reader = reader_of(bytes);
    if (!gossip_decode_node(&reader, &first)) return;
    gossip_encode_node(&first, &encoded);
    reader = reader_of(buf_slice(&encoded));
    CHECK(gossip_decode_node(&reader, &second));
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        CHECK(gossip_replica_equal(&first.replicas[id], &second.replicas[id]));
    buf_close(&encoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf sealed = {0};
    check_report(slice_of(data, size));
    if (size < 24) return 0;
    /* Corrects the size and the checksum, so that the body is parsed. */
    buf_append(&sealed, data, size);
    put_u32(sealed.data + 12, (uint32_t)size);
    put_u64(sealed.data + size - 8, hash64(sealed.data, size - 8));
    check_map(buf_slice(&sealed));
    buf_close(&sealed);
    return 0;
}
