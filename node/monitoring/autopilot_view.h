/* autopilot_view.h - the state and the recent actions of the autopilot, as any node knows them. */
#ifndef KV_MONITORING_AUTOPILOT_VIEW_H
#define KV_MONITORING_AUTOPILOT_VIEW_H

#include "storage/base/json.h"

struct core;

enum autopilot_mode { AUTOPILOT_ON, AUTOPILOT_PAUSED, AUTOPILOT_OFF };

/* It is off if any reachable node has that option. */
enum autopilot_mode autopilot_view_mode(const struct core *core);
/* Writes the field "autopilot" of the open map. */
void autopilot_view_json(const struct core *core, struct json *json);

#endif
