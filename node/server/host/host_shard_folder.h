/* host_shard_folder.h - the directories DATA/shards/ID of the replicas other than shard 0.
 *
 * A directory is deleted by renaming it to ID.deleted and then removing its files. The next start completes that. */
#ifndef KV_SERVER_HOST_HOST_SHARD_FOLDER_H
#define KV_SERVER_HOST_HOST_SHARD_FOLDER_H

#include "node/config/config.h"

/* Writes the path to @path (CONFIG_PATH_MAX). Returns false if it does not fit. */
bool host_shard_folder_path(const char *data, uint8_t id, char *path);
/* Sets a bit in *@ids for each shard that has a directory. These functions explain an error in @message. */
enum err host_shard_folder_scan(const char *data, uint64_t *ids, char *message);
/* Creates DATA/shards if it is missing. */
enum err host_shard_folder_prepare(const char *data, char *message);
/* Paces itself, so that the logs of other shards are not delayed. A missing directory is not an error. */
enum err host_shard_folder_delete(const char *data, uint8_t id, char *message);

#endif
