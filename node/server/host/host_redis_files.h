/* host_redis_files.h - the rules for Redis' files in `dir`: which one a start loads, and how a save replaces the RDB
 * file. No file that FlashKV did not write is ever deleted, and no data is replaced without being set aside.
 *
 * All functions block. They return false with the cause in errno. */
#ifndef KV_SERVER_HOST_HOST_REDIS_FILES_H
#define KV_SERVER_HOST_HOST_REDIS_FILES_H

#include <sys/types.h>

#include "node/config/redis_conf.h"

enum host_redis_load { HOST_REDIS_LOAD_NOTHING, HOST_REDIS_LOAD_RDB, HOST_REDIS_LOAD_AOF };

/* The RDB file. The data includes a known one. */
enum host_redis_dump { HOST_REDIS_DUMP_MISSING, HOST_REDIS_DUMP_KNOWN, HOST_REDIS_DUMP_FOREIGN };

/* Decides what Redis would load and the data lacks. Errors have a @message. */
enum err host_redis_files_choose(const struct redis_conf *conf, bool has_data,
                                 enum host_redis_load *load, char *message);
/* Call once the data that this decision gave is permanent. Records the files that must not be loaded over it, or moves
 * them away. *@is_current: the RDB file has all of the data. *@is_removed: an outdated one was moved away. */
bool host_redis_files_adopt(const struct redis_conf *conf, enum host_redis_load load, bool had_data,
                            bool *is_current, bool *is_removed);

/* The name under which a save writes the next RDB file. */
void host_redis_files_temporary(const struct redis_conf *conf, char path[CONFIG_PATH_MAX]);
/* Deletes those of servers that were killed. */
void host_redis_files_clean(void);
/* Makes that file, which is fsynced, the RDB file with the permissions @mode. */
bool host_redis_files_publish(const struct redis_conf *conf, mode_t mode);
enum host_redis_dump host_redis_files_find(const struct redis_conf *conf);
/* Renames a known file to DBFILENAME.stale, because it is outdated and cannot be refreshed. */
bool host_redis_files_retire(const struct redis_conf *conf);
/* At a clean stop: records that the RDB file has all writes. With `appendonly yes`, Redis would ignore that file and
 * start empty, so a copy becomes the append-only file until the next start. */
bool host_redis_files_finish(const struct redis_conf *conf, mode_t mode);

#endif
