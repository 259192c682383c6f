/* option_overrides.h - lists the options of this node that CONFIG SET has made differ from its configuration.
 *
 * cluster_options.originals has the configured value of each option that a client has changed on this node since the
 * last reload: a u32 row of config_option(), and the sized text. */
#ifndef KV_SHARDING_GLOBAL_OPTION_OVERRIDES_H
#define KV_SHARDING_GLOBAL_OPTION_OVERRIDES_H

#include "storage/base/json.h"

struct core;

/* Call before CONFIG SET changes config_option(@at). */
void option_overrides_note(struct core *core, uint32_t at);
/* Writes a list of objects with the fields option, value, configured, scope and parameter. */
void option_overrides_put(const struct core *core, struct json *json);

#endif
