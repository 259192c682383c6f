/* cmd_adopt.c - completes, in its target, the migration in the map if the source is lost
 * (node/metadata/map/shard_loss.h).
 *
 *   "\r\nadopt" id   -> the same reply as to "\r\nmigrate"
 *
 * The slots start empty unless the cutover was complete. Even a READY copy is discarded, because only COMMIT carries
 * the bound on its collection ids. */
#include "node/engine/cluster_version.h"
#include "node/engine/databases.h"
#include "node/metadata/map/shard_loss.h"
#include "node/runtime/sharding.h"
#include "node/sharding/migration/migration_inner.h"

static void own_slots(struct migration *migration, const struct shard_map *map)
{
    const struct shard_migration *wanted = &map->migration;
    struct shard *shard = migration->shard;
    const struct slot_range range = wanted->range;
    struct ownership_record ownership = migration_ownership_with(shard, range, true);
    ownership.is_split = wanted->is_split;
    /* A shard that owns slots has the rules already. */
    (void)migration_set_rules(shard, range.database, &map->rules[range.database], &ownership);
    ownership_put(shard, range.database, &ownership);
    (void)cluster_version_use(shard, WIRE_LEVEL_LARGE); /* Logs the level. */
    const struct migration_record record = {
        .state = MIGRATION_OWNED,
        .id = wanted->id,
        .range = range,
        .stored_database = databases_stored(shard, range.database),
        .peer = wanted->source,
        .is_split = wanted->is_split,
        .is_clean = true};
    migration_log(migration, &record);
}

/* Returns the state of migration @id. Sets @reason if it cannot proceed. */
static const char *advance(struct migration *migration, uint64_t id, const char **reason)
{
    const struct shard *shard = migration->shard;
    const struct shard_map *map = shard->core->sharding->map;
    struct migration_record record = migration_record_get(shard);
    if (id < record.id) return "aborted";
    if (id == record.id && record.state == MIGRATION_OWNED) return "done";
    if (map == NULL || map->migration.id != id || map->migration.target != shard->id ||
        !shard_loss_is_declared(map, map->migration.source))
        return "running"; /* This node's map is behind, or the request is. */
    migration_abort(migration, &record, MIGRATION_CANCELED);
    if (!record.is_clean) {
        if (migration_record_is_abort_stalled(&record))
            *reason = migration_reason_text(MIGRATION_TARGET_BLOCKED);
        if (!shard_may_delete_elements(shard))
            *reason = "NOSPACE the disk is too full to complete an earlier migration: free disk "
                      "space";
        return "running";
    }
    own_slots(migration, map);
    return "done";
}

void cmd_migrate_adopt(struct eval *eval)
{
    struct migration *migration = migration_of(eval->shard);
    uint64_t id = 0;
    if (!eval_uint(eval, 1, &id) || !migration_await_settled(migration, eval)) return;
    const char *reason = "";
    const char *state = advance(migration, id, &reason);
    migration_end_command(migration, eval);
    resp_put_array(eval->out, 4);
    resp_put_text(eval->out, state);
    resp_put_int(eval->out, 0);
    resp_put_int(eval->out, 0);
    resp_put_text(eval->out, reason);
}
