/* shard_backup.h - the forms of KV.BACKUP that core 0 serves by calling other cores.
 *
 * Each request names its shard, so a client that reconnects cannot read from the wrong one, and the ACL rule for
 * KV.BACKUP covers all shards. */
#ifndef KV_SERVER_COMMANDS_SHARD_BACKUP_H
#define KV_SERVER_COMMANDS_SHARD_BACKUP_H

#include <stdint.h>

struct core;
struct eval;

/* KV.BACKUP CUT */
void shard_backup_cut(struct eval *eval);
/* KV.BACKUP ... SHARD id */
void shard_backup_forward(struct eval *eval);
/* Closes idle connections to other cores. Returns the next deadline. */
uint64_t shard_backup_turn(struct core *core);
void shard_backup_close(struct core *core);

#endif
