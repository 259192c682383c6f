/* overview.h - the whole cluster as this node knows it: /overview and KV.OVERVIEW (docs/reference/http-api.md).
 * Programs read them: fields are only added. */
#ifndef KV_MONITORING_OVERVIEW_H
#define KV_MONITORING_OVERVIEW_H

#include "node/monitoring/json.h"

struct core;
struct session;

/* Both append to @out, and need neither a leader nor a store. @session: who asks, and is told the addresses that it can
 * use; NULL: those that members advertise. */
void overview_put(struct core *core, const struct session *session, enum json_form form,
                  struct buf *out);
void overview_put_history(struct core *core, enum json_form form, struct buf *out);

#endif
