/* ctl_redact.h - converts a node's replies to JSON that has no data, secrets, addresses, or names of clients, users or
 * indexes. Numbers are kept. A text is kept only if its field is known to be harmless, so that a field that a later
 * release adds reveals nothing. Each function gives a value. */
#ifndef KV_KVCTL_CTL_REDACT_H
#define KV_KVCTL_CTL_REDACT_H

#include <jansson.h>

#include "client/kv.h"

/* A map, whose values may be lists of maps. */
json_t *ctl_redact_map(const struct kv_reply *reply);
/* The replies of INFO, CONFIG GET, KV.CRASHES, KV.OVERVIEW and KV.SHARD LIST. */
json_t *ctl_redact_info(const struct kv_reply *reply);
json_t *ctl_redact_options(const struct kv_reply *reply);
json_t *ctl_redact_exits(const struct kv_reply *reply);
json_t *ctl_redact_events(const struct kv_reply *reply);
json_t *ctl_redact_shards(const struct kv_reply *reply);

#endif
