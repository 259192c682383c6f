/* cmd_shard.h - what the subcommands of KV.SHARD share. */
#ifndef KV_CONTROL_CMD_SHARD_H
#define KV_CONTROL_CMD_SHARD_H

#include "node/setup/shard_map.h"
#include "storage/base/json.h"

struct eval;

/* Gives a copy of the applied map, or the map of a cluster with only shard 0. Returns NULL after an error reply. */
struct shard_map *cmd_shard_copy_map(struct eval *eval);
/* Returns false while the command has to wait for the current usage of the shards. */
bool cmd_shard_has_usage(struct eval *eval);
/* Closes the outermost map of @json, replies with the text, and frees it. */
void cmd_shard_reply(struct eval *eval, struct json *json);

#endif
