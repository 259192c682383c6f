#include "node/metadata/map/shard_store.h"

#include "storage/index/keydir.h"

#define FILE_SIZE_MAX (1u * MIB) /* Enough for a different owner of every other slot. */
/* Versions also serve as migration ids, and a shard may have seen later ones than the adopted map has. */
#define ADOPTION_VERSION_GAP 1000000u

bool shard_store_is_chunk(struct slice key)
{
    return key.size > SHARD_STORE_KEY_SIZE + 1 &&
           memcmp(key.data, SHARD_STORE_KEY, SHARD_STORE_KEY_SIZE) == 0;
}

enum err shard_store_read_keys(const struct keydir *keys, struct shard_map *map)
{
    struct buf bytes = {0};
    struct keydir_cursor cursor;
    const struct slice first = slice_of(SHARD_STORE_KEY, SHARD_STORE_KEY_SIZE + 1);
    for (const struct keydir_entry *entry = keydir_seek(keys, first, &cursor); entry != NULL;
         entry = keydir_next(&cursor)) {
        const struct slice key = keydir_info(entry).key;
        if (!shard_store_is_chunk(key)) break;
        buf_append(&bytes, key.data + first.size, key.size - first.size);
    }
    const enum err err = bytes.size > 0 ? shard_map_decode(buf_slice(&bytes), map) : ERR_NOT_FOUND;
    buf_close(&bytes);
    return err;
}

enum err shard_store_read_file(struct disk *disk, struct shard_map *map)
{
    struct buf bytes = {0};
    enum err err = disk_read_whole(disk, SHARD_STORE_FILE, FILE_SIZE_MAX, &bytes);
    if (err == OK) err = shard_map_decode(buf_slice(&bytes), map);
    buf_close(&bytes);
    return err;
}

enum err shard_store_write_file(struct disk *disk, const struct shard_map *map)
{
    struct buf bytes = {0};
    shard_map_encode(map, &bytes);
    const enum err err = disk->replace(disk->context, SHARD_STORE_FILE, buf_slice(&bytes));
    buf_close(&bytes);
    return err;
}

void shard_store_adopt(struct shard_map *map, const struct identity *identity)
{
    map->version += ADOPTION_VERSION_GAP;
    map->cluster_id = identity->cluster_id;
    map->operation = (struct shard_operation){0};
    map->node_count = identity->member_count;
    for (uint32_t i = 0; i < identity->member_count; i++) {
        const struct identity_member *member = &identity->members[i];
        map->nodes[i] = (struct shard_node){.id = member->id};
        memcpy(map->nodes[i].name, member->name, sizeof member->name);
        memcpy(map->nodes[i].address, member->address, sizeof member->address);
    }
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        struct shard_entry *entry = &map->shards[id];
        entry->replica_count = 0;
        if (entry->state != SHARD_ACTIVE) *entry = (struct shard_entry){0};
    }
    shard_store_adopt_shard(map, 0, identity);
}

void shard_store_adopt_shard(struct shard_map *map, uint32_t shard, const struct identity *identity)
{
    struct shard_entry *entry = &map->shards[shard];
    *entry = (struct shard_entry){
        .state = SHARD_ACTIVE, .generation = entry->generation, .cluster_id = identity->cluster_id};
    for (uint32_t i = 0; i < identity->member_count; i++) {
        uint32_t at = 0;
        while (at < map->node_count && strcmp(map->nodes[at].name, identity->members[i].name) != 0)
            at++;
        CHECK(at < map->node_count);
        entry->replicas[i] = map->nodes[at].id;
        entry->members[i].id = identity->members[i].id;
    }
    entry->replica_count = identity->member_count;
}
