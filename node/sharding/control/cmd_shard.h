/* cmd_shard.h - what the subcommands of KV.SHARD share. */
#ifndef KV_SHARDING_CONTROL_CMD_SHARD_H
#define KV_SHARDING_CONTROL_CMD_SHARD_H

#include "node/metadata/map/shard_map.h"
#include "storage/base/json.h"

struct eval;
struct placement;

/* Gives a copy of the applied map, or the map of a cluster with only shard 0. Returns NULL after an error reply. */
struct shard_map *cmd_shard_copy_map(struct eval *eval);
/* Returns false while the command has to wait for the current usage of the shards. */
bool cmd_shard_has_usage(struct eval *eval);
/* Finds a member. An exact match takes precedence over one that ignores case. */
const struct shard_node *cmd_shard_find_node(const struct shard_map *map, struct slice name,
                                             bool may_drain);
/* Applies the steps of @operation to @placement, up to the first that does not fit, and appends their texts, each with
 * a zero byte. */
void cmd_shard_simulate(const struct shard_map *map, struct placement *placement,
                        const struct shard_operation *operation, struct buf *steps,
                        struct buf *warnings);
/* cmd_shard_rules.c. These two change the rules of @operation, and return false after an error reply. The first reads a
 * count at *@at and as many patterns, and leaves *@at at the last one. */
bool cmd_shard_read_patterns(struct eval *eval, uint32_t *at, struct shard_operation *operation);
bool cmd_shard_read_ungroup(struct eval *eval, struct shard_operation *operation);
/* Returns a bit for each shard that @database keeps across a change of its rules, or 0 if it is whole. */
uint64_t cmd_shard_current_targets(const struct shard_map *map, uint32_t database);
/* If the rules of @operation are new, completes it, and does what cmd_shard_simulate() does up to their change. */
bool cmd_shard_plan_rules(struct eval *eval, const struct shard_map *map,
                          struct placement *placement, struct shard_operation *operation,
                          struct buf *steps, struct buf *warnings);
/* Checks that all members have the feature @level, which errors call @feature. */
bool cmd_shard_supports(struct eval *eval, uint8_t level, const char *feature);
/* Writes such @texts as a list. */
void cmd_shard_put_texts(struct json *json, const char *name, const struct buf *texts);
/* Closes the outermost map of @json, replies with the text, and frees it. */
void cmd_shard_reply(struct eval *eval, struct json *json);

#endif
