/* global_options.h - applies CONFIG SET and CONFIG RESETSTAT to one core, and keeps the shared options
 * (node/engine/cluster_options.h) equal on all nodes.
 *
 * A node applies a value as soon as it learns it, from a client, a peer or the log. While it is newer than its log,
 * the leader stores it, and any other node sends it again periodically. The body of FANOUT_OPTIONS is a u8 that is 1 if
 * a committed option is about to change, and the result of cluster_options_encode(). It may also have other
 * parameters of Redis, which are sent only once and never stored. */
#ifndef KV_SHARDING_GLOBAL_GLOBAL_OPTIONS_H
#define KV_SHARDING_GLOBAL_GLOBAL_OPTIONS_H

#include "storage/base/bytes.h"

struct config;
struct core;

/* Copies the runtime-changeable options from @fresh. Most are read where they are used; cached copies are updated
 * too. */
void global_options_apply(struct core *core, const struct config *fresh);
/* CONFIG RESETSTAT for one core. */
void global_options_reset_stats(struct core *core);

/* Core 0: puts in force what redis_parameters_set() has made of a copy of the options. Call global_options_apply()
 * next. */
void global_options_commit_parameter(struct core *core, const struct config *changed,
                                     struct slice name, struct slice value);

/* ---- shared options, in core 0 ---- */

/* Records the configured values. Call before anything overrides them. */
void global_options_init(struct core *core);
/* Gives the option in row @at a new value, which the caller applies. */
void global_options_set(struct core *core, uint32_t at, const char *text);
/* SIGHUP: applies @fresh, except where the cluster has a value. If the configured value of such an option has changed,
 * the cluster's is removed instead (option_edits.h). */
void global_options_reload(struct core *core, const struct config *fresh);
/* Applies the values that the log has gained. */
void global_options_load(struct core *core);
/* Appends a body with the values that are not stored yet. */
void global_options_encode(const struct core *core, bool announces_commit, struct buf *body);
void global_options_receive(struct core *core, struct reader *body);
/* Appends the reply to FANOUT_GET_OPTIONS. */
void global_options_encode_all(struct core *core, struct buf *list);
/* Applies the newer values among any number of such replies. */
void global_options_merge(struct core *core, struct reader *list);
/* True if a leader is reachable that can store the values. */
bool global_options_can_store(struct core *core);
/* Call before commands run, while cluster_options.unstored or is_resetting is set. */
void global_options_turn(struct core *core);
/* The same while cluster_options.is_seeding is set. The configured search-default-dialect replaces the stored one on a
 * single node. The nodes of a cluster may disagree, so there it is only the first value. True if it has logged that. */
bool global_options_seed(struct core *core);

#endif
