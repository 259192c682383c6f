#include "client/kvctl/backup/restore_node.h"

#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>

#include "client/kvctl/backup/replay.h"
#include "node/metadata/bootstrap/encryption.h"
#include "node/metadata/bootstrap/restore.h"
#include "node/metadata/map/shard_store.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define SHARDS_FOLDER "shards"
#define REPLICAS_MIN 3u
#define OPEN_FOLDERS_MAX 8

struct restorer {
    struct restore_node *node;
    struct source_set *set;
    struct restore *first; /* Of shard 0. */
    struct slot_owners *owners;
    struct shard_map map;
    uint32_t replica_counts[SHARDS_MAX]; /* In the old cluster. */
    uint32_t next_member;                /* Gets the next replica. */
    /* Of the current shard. */
    struct config config;
    struct identity identity;
};

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

/* Removes a file or folder that a restore has created in the data directory. */
static enum err remove_tree(const struct restore_node *node, const char *name, char *message)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", node->config->data, name);
    if (nftw(path, remove_entry, OPEN_FOLDERS_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) == 0 ||
        errno == ENOENT)
        return OK;
    return err_say(ERR_IO, message, "cannot remove %.300s: %s", path, strerror(errno));
}

/* Chooses the shard's members in turn. Returns true if this node is one; otherwise config.name is another's. */
static bool place_shard(struct restorer *restorer, uint8_t id)
{
    const struct config *all = restorer->node->config;
    struct config *config = &restorer->config;
    const uint32_t old_count = restorer->replica_counts[id];
    const uint32_t count = old_count > REPLICAS_MIN ? (old_count - 1) | 1 : REPLICAS_MIN;
    bool is_local = false;
    *config = *all;
    if (all->member_count <= count) return true;
    config->member_count = 0;
    for (uint32_t i = 0; i < all->member_count; i++) {
        if ((i + all->member_count - restorer->next_member) % all->member_count >= count) continue;
        config->members[config->member_count++] = all->members[i];
        is_local |= strcmp(all->members[i].name, all->name) == 0;
    }
    CHECK(all->member_count > 0);
    restorer->next_member = (restorer->next_member + count) % all->member_count;
    if (!is_local) memcpy(config->name, config->members[0].name, sizeof config->name);
    return is_local;
}

static enum err build_replica(struct restorer *restorer, uint32_t at, char *message)
{
    struct source_set *set = restorer->set;
    const uint8_t id = set->cut.shards[at].id;
    struct replay *replay = NULL;
    struct ctl_files files;
    bool is_restoring = false;
    bool is_empty = false;
    char name[sizeof SHARDS_FOLDER "/255"];
    char path[PATH_MAX];
    (void)snprintf(name, sizeof name, SHARDS_FOLDER "/%u", id);
    (void)snprintf(path, sizeof path, "%s/%s", restorer->node->config->data, name);
    enum err err = ctl_files_open(&files, path, &is_restoring, &is_empty, message);
    if (err == OK)
        err = encryption_open_replica(&files.disk, restorer->first->disk->keyring, message);
    if (err == OK)
        err = replay_open_directory(set->ctl, set->sources[at], source_set_point(set, at), &files,
                                    &restorer->config, &replay, message);
    if (err == OK) err = slot_owners_add(restorer->owners, id, replay_store(replay), message);
    if (err == OK) {
        struct restore *restore = replay_restore(replay);
        restore->identity.cluster_id = restorer->identity.cluster_id;
        restore->identity.is_sharded = true;
        err = restore_commit(restore, restorer->node->resumes_ttls, message);
    }
    replay_close(replay);
    ctl_files_close(&files);
    return err == ERR_NOT_FOUND && remove_tree(restorer->node, name, message) != OK ? ERR_IO : err;
}

static enum err read_slots(struct restorer *restorer, uint32_t at, char *message)
{
    struct source_set *set = restorer->set;
    struct replay *replay = NULL;
    enum err err = replay_open(set->ctl, set->sources[at], source_set_point(set, at), &replay,
                               message);
    if (err == OK)
        err = slot_owners_add(restorer->owners, set->cut.shards[at].id, replay_store(replay),
                              message);
    replay_close(replay);
    return err;
}

static enum err restore_shard(struct restorer *restorer, uint32_t at, char *message)
{
    struct source_set *set = restorer->set;
    const struct cut_shard *shard = &set->cut.shards[at];
    const bool is_local = place_shard(restorer, shard->id);
    enum err err = identity_make(&restorer->config, restore_origin(shard->cluster_id), 0,
                                 &restorer->identity, message);
    restorer->identity.cluster_id = hash64_seeded(&shard->id, 1, restorer->map.cluster_id) >> 1 | 1;
    if (err == OK) err = source_set_acquire(set, at, message);
    if (err == OK && is_local) err = build_replica(restorer, at, message);
    if (err == OK && !is_local && !set->is_consistent) err = read_slots(restorer, at, message);
    source_set_release(set, at);
    if (err != OK) return source_set_tolerate(set, at, err, message);
    shard_store_adopt_shard(&restorer->map, shard->id, &restorer->identity);
    restorer->node->shards |= UINT64_C(1) << shard->id;
    restorer->node->local_shards |= (uint64_t)is_local << shard->id;
    return OK;
}

/* Nodes that restore another point of any shard must reject each other. */
static enum err adopt_map(struct restorer *restorer, char *message)
{
    const struct source_set *set = restorer->set;
    struct identity *identity = &restorer->first->identity;
    const enum err err = shard_store_read_keys(store_keys(restorer->first->store), &restorer->map);
    if (err != OK) return err_say(err, message, "cannot read the shard map: %s", err_name(err));
    for (uint32_t at = 1; at < set->cut.count; at++) {
        const struct source_point point = source_set_point(set, at);
        const uint64_t parts[] = {set->cut.shards[at].cluster_id, point.revision, point.wall_ms};
        identity->cluster_id = hash64_seeded(parts, sizeof parts, identity->cluster_id) >> 1 | 1;
    }
    identity->is_sharded = true;
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        restorer->replica_counts[id] = restorer->map.shards[id].replica_count;
    shard_store_adopt(&restorer->map, identity);
    return OK;
}

static enum err write_map(struct restorer *restorer, char *message)
{
    struct shard_map *map = &restorer->map;
    if (!restorer->set->is_consistent) {
        slot_owners_finish_cutovers(restorer->owners);
        const enum err err = source_set_check(restorer->set, restorer->first->store,
                                              restorer->owners, UINT32_MAX, message);
        if (err != OK) return err;
        char problem[ERR_MESSAGE_SIZE];
        if (slot_owners_check_migrations(restorer->owners, problem) != OK)
            return err_say(
                ERR_NOT_FOUND, message,
                "cannot restore that point: %s there; choose another time, or use kvctl import",
                problem);
        slot_owners_assign(restorer->owners, map);
    }
    for (uint8_t id = 1; id < SHARDS_MAX; id++) {
        if ((restorer->node->shards >> id & 1) != 0) continue;
        if (memchr(map->owners, id, sizeof map->owners) != NULL)
            return err_say(ERR_CORRUPT, message, "the backup lacks shard %u, which owns slots", id);
        map->shards[id] = (struct shard_entry){0};
        if (map->migration.target == id) map->migration = (struct shard_migration){0};
    }
    const enum err err = shard_store_write_file(restorer->first->disk, map);
    return err == OK ? OK : err_say(err, message, "cannot write the shard map: %s", err_name(err));
}

static enum err restore_shards(struct restore_node *node, struct source_set *set,
                               struct restore *first, char *message)
{
    enum err err = first->disk->make_folder(first->disk->context, SHARDS_FOLDER);
    if (err != OK)
        return err_say(err, message, "cannot write the data directory: %s", err_name(err));
    struct restorer *restorer = mem_zero(sizeof *restorer);
    restorer->node = node;
    restorer->set = set;
    restorer->first = first;
    restorer->owners = slot_owners_create();
    node->shards = node->local_shards = 1;
    err = adopt_map(restorer, message);
    if (err == OK) err = slot_owners_add(restorer->owners, 0, first->store, message);
    for (uint32_t at = 1; at < set->cut.count && err == OK; at++)
        err = restore_shard(restorer, at, message);
    if (err == OK) err = write_map(restorer, message);
    mem_free(restorer->owners);
    mem_free(restorer);
    return err;
}

enum err restore_node_run(struct restore_node *node, struct source_set *set, char *message)
{
    struct replay *replay = NULL;
    enum err err = replay_open_directory(set->ctl, set->sources[0], source_set_point(set, 0),
                                         node->files, node->config, &replay, message);
    if (err != OK) return err;
    struct restore *restore = replay_restore(replay);
    node->revision = replay_revision(replay);
    node->wall_ms = set->is_consistent ? set->cut.wall_ms : store_moment(restore->store).wall_ms;
    node->state_hash = spaces_hash(store_spaces(restore->store));
    restore->identity.cluster_id = restore_cluster_id(restore, node->revision, node->resumes_ttls);
    err = remove_tree(node, SHARDS_FOLDER, message);
    if (err == OK) err = remove_tree(node, SHARD_STORE_FILE, message);
    if (err == OK && slot_owners_is_sharded(restore->store))
        err = restore_shards(node, set, restore, message);
    if (err == OK) err = restore_commit(restore, node->resumes_ttls, message);
    *node->identity = restore->identity;
    replay_close(replay);
    return err;
}
