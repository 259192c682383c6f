#include "node/server/host/host_rescue_shards.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "node/engine/slots/slot_owners.h"
#include "node/metadata/map/shard_loss.h"
#include "node/metadata/map/shard_store.h"
#include "node/server/host/host_keys.h"
#include "node/server/host/host_process.h"
#include "storage/base/mem.h"
#include "storage/overlay_disk.h"

#define REPLICA_KEYRING "shards/%u/" KEYRING_FILE

/* A replica that was copied from another node needs a copy of that node's keyring in its directory. */
static enum err load_keys(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    struct host_disk *node = &shards->replicas[0]->disk;
    struct master_keys masters;
    char name[32];
    (void)snprintf(name, sizeof name, REPLICA_KEYRING, id);
    if (node->disk.keyring == NULL || !identity_has_file(&node->disk, name)) return OK;
    enum err err = host_keys_read(shards->key_file, &masters, message);
    if (err == OK) err = keyring_load(&node->keyring, &node->disk, name, &masters, message);
    master_key_wipe(&masters);
    shards->replicas[id]->has_keyring = true;
    return err;
}

/* Moves those keys into the node's keyring file. A rotation is left to the node, which audits it. */
static enum err save_keys(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    CHECK(shards->replicas[0] != NULL);
    struct host_disk *node = &shards->replicas[0]->disk;
    struct master_keys masters;
    char name[32];
    (void)snprintf(name, sizeof name, REPLICA_KEYRING, id);
    enum err err = host_keys_read(shards->key_file, &masters, message);
    if (err == OK) {
        err = keyring_rewrite(&node->keyring, &node->disk, &masters);
        if (err == OK) err = node->disk.remove(node->disk.context, name);
        if (err != OK)
            (void)err_say(err, message, "cannot import %s: %s", name,
                          err == ERR_INVALID ? "put the node's key back into encryption-key-file"
                                             : err_name(err));
    }
    master_key_wipe(&masters);
    return err;
}

static enum err open_disk(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    struct host_rescue_replica *replica = shards->replicas[id];
    if (id == 0)
        return host_disk_open_node(&replica->disk, shards->data, shards->key_file, message);
    const enum err err = load_keys(shards, id, message);
    if (err != OK) return err;
    return host_disk_open_replica(&replica->disk, replica->path,
                                  shards->replicas[0]->disk.disk.keyring, message);
}

enum err host_rescue_shards_lock(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    if (shards->replicas[id] != NULL) return OK;
    struct host_rescue_replica *replica = mem_zero(sizeof *replica);
    (void)snprintf(replica->path, sizeof replica->path, "%s/shards/%u", shards->data, id);
    /* A directory that appears after the confirmation is not part of the plan. */
    if (shards->is_confirmed || (id != 0 && access(replica->path, F_OK) != 0 && errno == ENOENT)) {
        mem_free(replica);
        return err_say(ERR_NOT_FOUND, message, "this node has no replica of shard %u", id);
    }
    shards->replicas[id] = replica;
    const enum err err = open_disk(shards, id, message);
    replica->has_disk = err == OK;
    return err;
}

enum err host_rescue_shards_open(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    const enum err err = host_rescue_shards_lock(shards, id, message);
    if (err != OK) return err;
    struct host_rescue_replica *replica = shards->replicas[id];
    struct disk *disk = &replica->disk.disk;
    if (!shards->is_confirmed) disk = replica->overlay = overlay_disk_create(disk);
    return rescue_open(&replica->rescue, disk, host_process_random(), message);
}

/* The recovery commits the whole log. */
static enum err apply_log(const struct rescue *rescue, char *message)
{
    const enum err err = store_apply(rescue->store, rescue->last_index);
    return err == OK ? OK : err_say(err, message, "cannot read the log: %s", err_name(err));
}

static enum err add_replica(struct host_rescue_shards *shards, uint8_t id,
                            struct slot_owners *owners, char *message)
{
    char reason[ERR_MESSAGE_SIZE] = "";
    enum err err = host_rescue_shards_open(shards, id, reason);
    if (shards->replicas[id] == NULL) return OK;
    const struct rescue *rescue = &shards->replicas[id]->rescue;
    if (err == OK && rescue->identity.storage_id != shards->replicas[0]->rescue.identity.storage_id)
        err = err_say(ERR_FOREIGN, reason, "it belongs to another cluster");
    if (err == OK) err = apply_log(rescue, reason);
    if (err == OK) err = slot_owners_add(owners, id, rescue->store, reason);
    if (err == OK) return OK;
    return err_say(
        err, message,
        "shards/%u: %s; move that directory away, or replace it with another surviving node's", id,
        reason);
}

/* ---- lost shards ----------------------------------------------------------------------------- */

static bool is_lost(const struct host_rescue_shards *shards, uint32_t id)
{
    return (shards->lost >> id & 1) != 0;
}

static enum err check_lost(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    if (shard_loss_is_declared(shards->map, id)) shards->lost |= UINT64_C(1) << id;
    if (!is_lost(shards, id)) return OK;
    if (shards->map->shards[id].state == SHARD_ABSENT)
        return err_say(ERR_INVALID, message, "--lost-shard: there is no shard %u", id);
    if (shards->replicas[id] == NULL) return OK;
    return err_say(ERR_INVALID, message,
                   "this node has a replica of shard %u: to give up its data, move shards/%u away",
                   id, id);
}

/* Returns the migration between a lost and a surviving shard, if any. The controller completes it. */
static struct shard_migration interrupted_migration(const struct host_rescue_shards *shards,
                                                    const struct slot_owners *owners)
{
    const struct shard_migration migration = shards->map->migration;
    const bool is_source_lost = is_lost(shards, migration.source);
    const uint8_t survivor = is_source_lost ? migration.target : migration.source;
    const bool is_open = is_source_lost != is_lost(shards, migration.target) &&
                         shards->replicas[survivor] != NULL &&
                         owners->migrations[survivor].id <= migration.id;
    return is_open ? migration : (struct shard_migration){0};
}

/* Slots that no replica owns keep their owner in the map, if a lost shard explains that. */
static void add_lost(const struct host_rescue_shards *shards,
                     const struct shard_migration *migration, struct slot_owners *owners)
{
    const struct slot_range range = migration->range;
    owners->added |= UINT64_C(1) << migration->target;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            const uint8_t id = shards->map->owners[database][slot];
            const bool is_released = migration->id != 0 &&
                                     owners->migrations[id].id == migration->id &&
                                     database == range.database && slot >= range.first &&
                                     slot <= range.last;
            if (owners->ids[database][slot] != SHARD_NONE || (!is_lost(shards, id) && !is_released))
                continue;
            owners->ids[database][slot] = id;
            owners->is_split[database] |= shards->map->is_split[database];
        }
    }
}

static void begin_removal(struct shard_map *map, uint8_t id)
{
    shard_loss_declare(map, id);
    map->operation = (struct shard_operation){
        .id = 1, .kind = SHARD_OPERATION_REMOVE, .is_running = true, .shard = id};
}

/* ---- the recovery ---------------------------------------------------------------------------- */

static enum err check_slots(const struct host_rescue_shards *shards,
                            const struct slot_owners *owners, char *message)
{
    char problem[ERR_MESSAGE_SIZE];
    if (slot_owners_check_migrations(owners, problem) != OK)
        return err_say(ERR_NOT_FOUND, message,
                       "%s, so nothing was changed: copy that directory in shards/ from another "
                       "stopped node, restore a backup, or give it up with --lost-shard",
                       problem);
    if (slot_owners_check(owners, UINT32_MAX, problem) == OK) return OK;
    for (uint8_t id = 1; id < SHARDS_MAX; id++) {
        if (shards->replicas[id] != NULL || is_lost(shards, id) ||
            memchr(shards->map->owners, id, sizeof shards->map->owners) == NULL)
            continue;
        return err_say(
            ERR_NOT_FOUND, message,
            "this node has no replica of shard %u, so nothing was changed: copy the "
            "directory shards/%u from "
            "another stopped node, restore a backup, or give up its data with --lost-shard %u",
            id, id, id);
    }
    return err_say(ERR_NOT_FOUND, message,
                   "%s, because a replica missed a migration; nothing was changed: use a more "
                   "recent replica from "
                   "another stopped node, or restore a backup",
                   problem);
}

enum err host_rescue_shards_plan(struct host_rescue_shards *shards, char *message)
{
    struct rescue *first = &shards->replicas[0]->rescue;
    enum err err = apply_log(first, message);
    if (err != OK) return err;
    /* A replica of another shard that was copied elsewhere owns slots, but has no map. */
    if (!first->identity.is_sharded && !slot_owners_is_sharded(first->store) &&
        keydir_find(store_keys(first->store), ownership_marker_key()) == NULL)
        return shards->lost == 0
                   ? OK
                   : err_say(ERR_INVALID, message, "--lost-shard: the cluster is not sharded");
    shards->map = mem_zero(sizeof *shards->map);
    err = shard_store_read_file(first->disk, shards->map);
    if (err != OK) err = shard_store_read_keys(store_keys(first->store), shards->map);
    if (err != OK)
        return err_say(
            err, message,
            "cannot read the shard map: %s; --data must be the node's whole data directory",
            err_name(err));
    struct slot_owners *owners = slot_owners_create();
    err = slot_owners_add(owners, 0, first->store, message);
    for (uint8_t id = 1; id < SHARDS_MAX && err == OK; id++) {
        err = add_replica(shards, id, owners, message);
        if (err == OK) err = check_lost(shards, id, message);
    }
    slot_owners_finish_cutovers(owners);
    const struct shard_migration migration = interrupted_migration(shards, owners);
    add_lost(shards, &migration, owners);
    if (err == OK) err = check_slots(shards, owners, message);
    if (err == OK) slot_owners_assign(owners, shards->map);
    shards->map->migration = migration;
    mem_free(owners);
    return err;
}

static void close_store(struct host_rescue_replica *replica)
{
    rescue_close(&replica->rescue);
    overlay_disk_destroy(replica->overlay);
    replica->overlay = NULL;
}

static enum err make_writable(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    struct host_rescue_replica *replica = shards->replicas[id];
    close_store(replica);
    if (host_disk_start(&replica->disk, shards->loop, false) != OK)
        return err_say(ERR_IO, message, "cannot start the disk's threads: %s", strerror(errno));
    return replica->has_keyring ? save_keys(shards, id, message) : OK;
}

enum err host_rescue_shards_confirm(struct host_rescue_shards *shards, uint8_t id, char *message)
{
    enum err err = OK;
    shards->is_confirmed = true;
    /* All keys are saved first, because opening a store writes files with the newest one. */
    for (uint8_t at = 0; at < SHARDS_MAX && err == OK; at++) {
        if (shards->replicas[at] != NULL) err = make_writable(shards, at, message);
    }
    mem_free(shards->map);
    shards->map = NULL;
    if (err == OK) err = host_rescue_shards_open(shards, id, message);
    return err == OK && id == 0 ? host_rescue_shards_plan(shards, message) : err;
}

enum err host_rescue_shards_run(struct host_rescue_shards *shards, char *message)
{
    struct rescue *first = &shards->replicas[0]->rescue;
    first->identity.is_sharded = true;
    enum err err = rescue_mark(first, host_process_random(), message);
    shard_store_adopt(shards->map, &first->identity);
    for (uint8_t id = 1; id < SHARDS_MAX && err == OK; id++) {
        if (shards->replicas[id] == NULL) {
            shards->map->shards[id] = (struct shard_entry){0};
            if (is_lost(shards, id)) begin_removal(shards->map, id);
            continue;
        }
        struct rescue *rescue = &shards->replicas[id]->rescue;
        rescue->self = first->self;
        rescue->self.id = rescue->identity.node_id;
        err = rescue_run(rescue, host_process_random(), message);
        shard_store_adopt_shard(shards->map, id, &rescue->identity);
    }
    if (err != OK) return err;
    err = shard_store_write_file(first->disk, shards->map);
    return err == OK ? OK
                     : err_say(err, message, "cannot write the shard map: %s; run it again",
                               err_name(err));
}

void host_rescue_shards_close(struct host_rescue_shards *shards)
{
    for (uint32_t id = SHARDS_MAX; id-- > 0;) {
        struct host_rescue_replica *replica = shards->replicas[id];
        if (replica == NULL) continue;
        close_store(replica);
        if (replica->has_disk) host_disk_close(&replica->disk);
    }
    (void)uv_run(shards->loop, UV_RUN_DEFAULT);
    for (uint32_t id = 0; id < SHARDS_MAX; id++) mem_free(shards->replicas[id]);
    mem_free(shards->map);
}
