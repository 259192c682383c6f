/* shard_map.c - the encoding of the map, in the framing of sealed.h. Texts have a u32 size.
 *
 *   u64 version, u64 cluster id
 *   u8 count of nodes, each {u64 id, u8 is draining, name, zone, address}
 *   64 shards, each u8 state, and unless it is absent: u64 generation, u64 cluster id, u8 count of replicas, each
 *       {u64 node, u8 state, u64 id, u64 run id, u64 replaced node, u64 successor}
 *   16 databases, each u8 is split, and runs {u16 last slot, u8 shard} up to slot 16383
 *   the migration: u64 id, u8 database, u16 first, u16 last, u8 source, u8 target, u8 is split
 *   the operation: u64 id, u8 kind, u8 is running, u8 shard, u8 database, u64 targets, 16 u64 nodes, error
 *
 * That is version 1. Once placement rules (node/resp/slot_rules.h) have been used, version 2 appends:
 *
 *   16 databases, each u64 rules version, rules
 *   u8 the operation has rules, and if so these */
#include "node/metadata/map/shard_map.h"

#include "node/metadata/bootstrap/sealed.h"

#define MAGIC 0x736472616853766Bu /* "kvShards" */
#define FORMAT_PLAIN 1u
#define FORMAT_RULES 2u

const struct shard_node *shard_map_node(const struct shard_map *map, uint64_t id)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id == id) return &map->nodes[i];
    return NULL;
}

uint32_t shard_map_replica(const struct shard_entry *entry, uint64_t node)
{
    uint32_t at = 0;
    while (at < entry->replica_count && entry->replicas[at] != node) at++;
    return at;
}

bool shard_map_is_replaced(const struct shard_entry *entry, uint64_t node)
{
    for (uint32_t i = 0; i < entry->replica_count; i++)
        if (entry->members[i].replaces == node) return true;
    return false;
}

uint32_t shard_map_load(const struct shard_map *map, uint64_t node)
{
    uint32_t count = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        for (uint32_t i = 0; i < entry->replica_count; i++)
            count += entry->replicas[i] == node || entry->members[i].successor == node;
    }
    return count;
}

uint32_t shard_map_run_end(const struct shard_map *map, uint32_t database, uint32_t first)
{
    const uint8_t *owners = map->owners[database];
    uint32_t last = first;
    while (last + 256 < SLOT_COUNT && memcmp(owners + last, owners + last + 1, 256) == 0)
        last += 256;
    while (last + 1 < SLOT_COUNT && owners[last + 1] == owners[first]) last++;
    return last;
}

/* ---- encoding -------------------------------------------------------------------------------------------- */

static void put_shard(const struct shard_entry *entry, struct buf *out)
{
    buf_u8(out, (uint8_t)entry->state);
    if (entry->state == SHARD_ABSENT) return;
    buf_u64(out, entry->generation);
    buf_u64(out, entry->cluster_id);
    buf_u8(out, (uint8_t)entry->replica_count);
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        const struct shard_replica *replica = &entry->members[i];
        buf_u64(out, entry->replicas[i]);
        buf_u8(out, (uint8_t)replica->state);
        buf_u64(out, replica->id);
        buf_u64(out, replica->run_id);
        buf_u64(out, replica->replaces);
        buf_u64(out, replica->successor);
    }
}

static void put_migration(const struct shard_migration *migration, struct buf *out)
{
    buf_u64(out, migration->id);
    buf_u8(out, migration->range.database);
    buf_u16(out, migration->range.first);
    buf_u16(out, migration->range.last);
    buf_u8(out, migration->source);
    buf_u8(out, migration->target);
    buf_u8(out, migration->is_split);
}

static void put_operation(const struct shard_operation *operation, struct buf *out)
{
    buf_u64(out, operation->id);
    buf_u8(out, (uint8_t)operation->kind);
    buf_u8(out, operation->is_running);
    buf_u8(out, operation->shard);
    buf_u8(out, operation->database);
    buf_u64(out, operation->targets);
    for (uint32_t i = 0; i < SHARD_NODES_MAX; i++) buf_u64(out, operation->nodes[i]);
    buf_sized(out, slice_text(operation->error));
}

static bool uses_rules(const struct shard_map *map)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        if (map->rules_versions[database] != 0 || map->rules[database].count > 0) return true;
    return map->operation.has_rules || map->operation.kind > SHARD_OPERATION_REBALANCE;
}

static void put_rules(const struct shard_map *map, struct buf *out)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        buf_u64(out, map->rules_versions[database]);
        slot_rules_encode(&map->rules[database], out);
    }
    buf_u8(out, map->operation.has_rules);
    if (map->operation.has_rules) slot_rules_encode(&map->operation.rules, out);
}

void shard_map_encode(const struct shard_map *map, struct buf *out)
{
    struct buf bytes = {0};
    sealed_begin(&bytes, MAGIC, uses_rules(map) ? FORMAT_RULES : FORMAT_PLAIN);
    buf_u64(&bytes, map->version);
    buf_u64(&bytes, map->cluster_id);
    buf_u8(&bytes, (uint8_t)map->node_count);
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct shard_node *node = &map->nodes[i];
        buf_u64(&bytes, node->id);
        buf_u8(&bytes, node->is_draining);
        buf_sized(&bytes, slice_text(node->name));
        buf_sized(&bytes, slice_text(node->zone));
        buf_sized(&bytes, slice_text(node->address));
    }
    for (uint32_t id = 0; id < SHARDS_MAX; id++) put_shard(&map->shards[id], &bytes);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        buf_u8(&bytes, map->is_split[database]);
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            slot = shard_map_run_end(map, database, slot);
            buf_u16(&bytes, (uint16_t)slot);
            buf_u8(&bytes, map->owners[database][slot]);
        }
    }
    put_migration(&map->migration, &bytes);
    put_operation(&map->operation, &bytes);
    if (uses_rules(map)) put_rules(map, &bytes);
    sealed_end(&bytes);
    buf_append(out, bytes.data, bytes.size);
    buf_close(&bytes);
}

/* ---- decoding: invalid input sets reader.bad ------------------------------------------------------------- */

static uint8_t read_up_to(struct reader *reader, uint32_t max)
{
    const uint8_t value = reader_u8(reader);
    if (value > max) reader->bad = true;
    return value > max ? 0 : value;
}

static uint8_t read_existing_shard(struct reader *reader, const struct shard_map *map)
{
    const uint8_t id = read_up_to(reader, SHARDS_MAX - 1);
    if (map->shards[id].state == SHARD_ABSENT) reader->bad = true;
    return id;
}

static void read_node(struct reader *reader, struct shard_node *node)
{
    node->id = reader_u64(reader);
    node->is_draining = read_up_to(reader, 1);
    if (!sealed_text(reader, node->name, sizeof node->name) ||
        !sealed_text(reader, node->zone, sizeof node->zone) ||
        !sealed_text(reader, node->address, sizeof node->address))
        reader->bad = true;
}

static void read_shard(struct reader *reader, struct shard_entry *entry)
{
    entry->state = read_up_to(reader, SHARD_REMOVING);
    if (entry->state == SHARD_ABSENT) return;
    entry->generation = reader_u64(reader);
    entry->cluster_id = reader_u64(reader);
    entry->replica_count = read_up_to(reader, SHARD_NODES_MAX);
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        struct shard_replica *replica = &entry->members[i];
        entry->replicas[i] = reader_u64(reader);
        replica->state = read_up_to(reader, SHARD_REPLICA_LEAVING);
        replica->id = reader_u64(reader);
        replica->run_id = reader_u64(reader);
        replica->replaces = reader_u64(reader);
        replica->successor = reader_u64(reader);
    }
}

static void read_database(struct reader *reader, struct shard_map *map, uint32_t database)
{
    map->is_split[database] = read_up_to(reader, 1);
    for (uint32_t first = 0; first < SLOT_COUNT && !reader->bad;) {
        const uint32_t last = reader_u16(reader);
        const uint8_t owner = read_existing_shard(reader, map);
        if (last < first || last >= SLOT_COUNT) reader->bad = true;
        if (!reader->bad) memset(map->owners[database] + first, owner, last - first + 1);
        first = last + 1;
    }
}

static void read_migration(struct reader *reader, struct shard_map *map)
{
    struct shard_migration *migration = &map->migration;
    migration->id = reader_u64(reader);
    migration->range.database = read_up_to(reader, SPACE_DATABASES - 1);
    migration->range.first = reader_u16(reader);
    migration->range.last = reader_u16(reader);
    migration->source = read_existing_shard(reader, map);
    migration->target = read_existing_shard(reader, map);
    migration->is_split = read_up_to(reader, 1);
    if (migration->range.first > migration->range.last || migration->range.last >= SLOT_COUNT)
        reader->bad = true;
}

static void read_operation(struct reader *reader, struct shard_operation *operation)
{
    operation->id = reader_u64(reader);
    operation->kind = read_up_to(reader, SHARD_OPERATION_UNGROUP);
    operation->is_running = read_up_to(reader, 1);
    operation->shard = read_up_to(reader, SHARDS_MAX - 1);
    operation->database = read_up_to(reader, SPACE_DATABASES - 1);
    operation->targets = reader_u64(reader);
    for (uint32_t i = 0; i < SHARD_NODES_MAX; i++) operation->nodes[i] = reader_u64(reader);
    if (!sealed_text(reader, operation->error, sizeof operation->error)) reader->bad = true;
}

static void read_rules(struct reader *reader, struct shard_map *map)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        map->rules_versions[database] = reader_u64(reader);
        slot_rules_read(reader, &map->rules[database]);
    }
    map->operation.has_rules = read_up_to(reader, 1);
    if (map->operation.has_rules) slot_rules_read(reader, &map->operation.rules);
}

enum err shard_map_decode(struct slice bytes, struct shard_map *map)
{
    uint32_t format = 0;
    struct slice body;
    const enum err err = sealed_open(bytes, MAGIC, FORMAT_RULES, &format, &body);
    if (err != OK) return err;
    struct reader reader = reader_of(body);
    memset(map, 0, sizeof *map);
    map->version = reader_u64(&reader);
    map->cluster_id = reader_u64(&reader);
    map->node_count = read_up_to(&reader, SHARD_MAP_NODES_MAX);
    for (uint32_t i = 0; i < map->node_count; i++) read_node(&reader, &map->nodes[i]);
    for (uint32_t id = 0; id < SHARDS_MAX; id++) read_shard(&reader, &map->shards[id]);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        read_database(&reader, map, database);
    read_migration(&reader, map);
    read_operation(&reader, &map->operation);
    if (format == FORMAT_RULES) read_rules(&reader, map);
    const bool is_valid = !reader.bad && reader.at == reader.end &&
                          map->shards[0].state == SHARD_ACTIVE;
    return is_valid ? OK : ERR_CORRUPT;
}
