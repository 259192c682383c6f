#include "node/monitoring/autopilot_view.h"

#include "node/config/config.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/replication/membership/autopilot_state.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

enum autopilot_mode autopilot_view_mode(const struct core *core)
{
    const struct shard_view *view = core->sharding->view;
    if (core->config->autopilot == CONFIG_AUTOPILOT_OFF || (view != NULL && view->is_autopilot_off))
        return AUTOPILOT_OFF;
    return autopilot_state_is_paused(core) ? AUTOPILOT_PAUSED : AUTOPILOT_ON;
}

static const char *activity_of(const struct core *core, enum autopilot_mode mode)
{
    const struct shard_map *map = topology_map(core);
    const struct shard_view *view = core->sharding->view;
    if (mode == AUTOPILOT_OFF) return "turned off by the option autopilot of a node";
    if (mode == AUTOPILOT_PAUSED) return "paused: `kvctl autopilot resume` resumes it";
    if (!member_shards_exist(map)) return "nothing to do: the cluster has one shard";
    if (map->operation.is_running) return "wait for the operation in `kvctl shard list`";
    return view != NULL && view->controller_step[0] != 0
               ? view->controller_step
               : "wait for shard 0 to have a leader that has the autopilot";
}

void autopilot_view_json(const struct core *core, struct json *json)
{
    static const char *const modes[] = {"on", "paused", "off"};
    struct autopilot_action actions[AUTOPILOT_ACTIONS_MAX];
    const uint32_t count = autopilot_state_actions(core, actions);
    const enum autopilot_mode mode = autopilot_view_mode(core);
    json_map(json, "autopilot");
    json_text(json, "state", modes[mode]);
    json_text(json, "status", activity_of(core, mode));
    json_list(json, "actions");
    for (uint32_t i = 0; i < count; i++) {
        json_map(json, NULL);
        json_number(json, "time_ms", actions[i].time_ms);
        json_text(json, "text", actions[i].text);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}
