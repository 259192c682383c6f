/* control_leader.c - the controller's loop. Each pass edits a copy of the map, and logs it if it differs. */
#include <stdarg.h>
#include <stdio.h>

#include "node/sharding/control/control_inner.h"
#include "storage/base/mem.h"

#define IDLE_MS 250u
#define REVIEW_MS 3000u
#define MIGRATION_POLL_MS 20u

void control_leader_close(struct control_root *root)
{
    if (root->leader == NULL) return;
    rpc_close(&root->leader->rpc);
    mem_free(root->leader);
    root->leader = NULL;
    root->nodes[0].report.progress = (struct gossip_progress){0};
}

void control_leader_progress(struct core *core, const char *format, ...)
{
    struct control_root *root = control_of(core)->root;
    struct gossip_progress progress = {0};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(progress.step, sizeof progress.step, format, arguments);
    va_end(arguments);
    if (strcmp(progress.step, root->nodes[0].report.progress.step) == 0) return;
    root->nodes[0].report.progress = progress;
    root->has_own_change = true;
}

static void run_pass(struct core *core, struct control_leader *leader)
{
    struct shard_map *map = &leader->next;
    *map = *core->sharding->map;
    control_topology_advance(core, map);
    if (map->migration.id != 0) {
        control_migration_advance(core, leader);
    } else if (map->operation.is_running) {
        control_operation_advance(core, leader);
    } else {
        rpc_close(&leader->rpc);
        autopilot_advance(core, &leader->autopilot, map);
    }
    autopilot_note_choices(core, map);
    if (core->now_ms >= leader->review_ms) {
        leader->review_ms = core->now_ms + REVIEW_MS;
        control_capacity_review(core, map);
    }
    control_map_propose(core, map);
}

uint64_t control_leader_turn(struct core *core)
{
    struct control_root *root = control_of(core)->root;
    const struct shard *shard = core->shard;
    const struct shard_map *map = core->sharding->map;
    const uint64_t now_ms = core->now_ms;
    if (root->leader != NULL && (!shard->was_ready || root->leader->term != shard->term))
        control_leader_close(root);
    if (!shard_ready(shard)) return UINT64_MAX;
    if (root->leader == NULL) {
        root->leader = mem_zero(sizeof *root->leader);
        root->leader->term = shard->term;
    }
    struct control_leader *leader = root->leader;
    if (now_ms < leader->pass_ms) return leader->pass_ms;
    if (control_is_writing(shard) || !shard_may_delete(shard)) return now_ms + CONTROL_POLL_MS;
    run_pass(core, leader);
    const uint64_t pause_ms = map->operation.is_running ? CONTROL_POLL_MS : IDLE_MS;
    leader->pass_ms = now_ms + (map->migration.id != 0 ? MIGRATION_POLL_MS : pause_ms);
    return leader->pass_ms;
}
