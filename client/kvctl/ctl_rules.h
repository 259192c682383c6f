/* ctl_rules.h - the placement rules in the reply to KV.SHARD LIST. */
#ifndef KV_KVCTL_CTL_RULES_H
#define KV_KVCTL_CTL_RULES_H

#include "client/kvctl/ctl.h"
#include "node/resp/slot_rules.h"

struct json_t;

/* Gives the rules in effect, by database. A database that is whole has none, nor has any if the request fails. */
struct slot_rules *ctl_rules_load(const struct ctl *ctl);
/* Prints the rules of @list, which may be NULL: a line for each, or a field of the open JSON object. */
void ctl_rules_put(const struct ctl *ctl, const struct json_t *list);

#endif
