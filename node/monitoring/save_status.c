#include "node/monitoring/save_status.h"

#include "node/engine/shard.h"
#include "node/monitoring/backup_status.h"
#include "node/runtime/context.h"
#include "node/runtime/saves.h"

static struct save_status of_file(const struct core *core, const struct saves *saves)
{
    const struct shard *shard = core->shard;
    const bool is_running = saves->running != SAVES_NONE;
    const bool is_in_progress = is_running || saves->requested != SAVES_NONE;
    const uint64_t elapsed_ms = is_running ? core->now_ms - saves->begun_ms : 0;
    /* This core does not count the effects of other shards. */
    const bool has_unknown_changes = saves->lacks_earlier_writes || shard->is_sharded;
    return (struct save_status){
        .change_count = shard->effect_count - saves->saved_effect_count + has_unknown_changes,
        .saved_s = saves->saved_s,
        .save_count = saves->success_count,
        .key_count = is_running ? saves->key_count : 0,
        .last_duration_s = saves->ended_number > 0 ? (int64_t)(saves->duration_ms / 1000) : -1,
        .current_duration_s = is_in_progress ? (int64_t)(elapsed_ms / 1000) : -1,
        .is_in_progress = is_in_progress,
        .has_failed = saves->error[0] != 0};
}

struct save_status save_status_get(const struct core *core)
{
    if (core->net->saves != NULL) return of_file(core, core->net->saves);
    const uint64_t age_ms = backup_status_age_ms(core);
    const uint64_t now_ms = core->shard->now.wall_ms;
    const uint64_t saved_ms = age_ms <= now_ms ? now_ms - age_ms : core->started_wall_ms;
    return (struct save_status){
        .saved_s = saved_ms / 1000, .last_duration_s = -1, .current_duration_s = -1};
}
