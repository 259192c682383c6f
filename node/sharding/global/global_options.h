/* global_options.h - applies CONFIG SET and CONFIG RESETSTAT to one core. */
#ifndef KV_SHARDING_GLOBAL_GLOBAL_OPTIONS_H
#define KV_SHARDING_GLOBAL_GLOBAL_OPTIONS_H

struct config;
struct core;

/* Copies the runtime-changeable options from @fresh. Most are read where they are used; cached copies are updated
 * too. */
void global_options_apply(struct core *core, const struct config *fresh);
/* CONFIG RESETSTAT for one core. */
void global_options_reset_stats(struct core *core);

#endif
