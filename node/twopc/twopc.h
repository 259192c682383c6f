/* twopc.h - distributed transactions. */
#ifndef KV_TWOPC_TWOPC_H
#define KV_TWOPC_TWOPC_H

/* Takes a database, and replies with three integers for each shard that owns slots of it: the shard, its newest stored
 * revision and its ownership version. The revisions form a consistent snapshot. */
#define TWOPC_SNAPSHOT_COMMAND "\r\nsnapshot"

#endif
