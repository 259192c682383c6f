/* host_redis_files.h - the rules for Redis' files in `dir`: which one a start loads, and how a save replaces the RDB
 * file. The invariants:
 *
 * - A start that fails changes none of Redis' files: host_redis_files_adopt() is its last step.
 * - A file replaces data only if it was put there after that data was saved or handed over. For an append-only file,
 *   that needs a hand-over: a stop that has left one with all writes. In doubt, the start fails and names both choices.
 * - No file that FlashKV did not write is deleted, and no data is replaced without being set aside.
 * - Only the files that dbfilename and appendfilename name are touched, and none that another process appends to.
 * - With `appendonly yes`, there is a guard (host_redis_aof.h) from the start until the hand-over.
 * - A stop that fails to save or to hand over does not exit with 0.
 *
 * All functions block. They return false with the cause in errno. */
#ifndef KV_SERVER_HOST_HOST_REDIS_FILES_H
#define KV_SERVER_HOST_HOST_REDIS_FILES_H

#include <sys/types.h>

#include "node/config/redis_conf.h"

enum host_redis_load { HOST_REDIS_LOAD_NOTHING, HOST_REDIS_LOAD_RDB, HOST_REDIS_LOAD_AOF };

/* The RDB file. The data includes a known one. */
enum host_redis_dump { HOST_REDIS_DUMP_MISSING, HOST_REDIS_DUMP_KNOWN, HOST_REDIS_DUMP_FOREIGN };

/* Decides what Redis would load and the directory @data lacks. That is NULL without data. Errors have a @message. */
enum err host_redis_files_choose(const struct redis_conf *conf, const char *data,
                                 enum host_redis_load *load, char *message);
/* Fails if another process writes the append-only file. */
enum err host_redis_files_check_writers(const struct redis_conf *conf, char *message);
/* Call before the first loaded data is put in place. After a crash, it would otherwise count as that of release 0.5. */
bool host_redis_files_announce(const struct redis_conf *conf);
/* Call once the data that this decision gave is permanent. Records the files that must not be loaded over it, or moves
 * them away. *@is_current: the RDB file has all of the data. *@is_removed: an outdated one was moved away. */
bool host_redis_files_adopt(const struct redis_conf *conf, enum host_redis_load load, bool had_data,
                            mode_t mode, bool *is_current, bool *is_removed);
/* Where Redis would rewrite its append-only file: moves an outdated one away, and leaves the guard if @is_guarded. */
bool host_redis_files_supersede_aof(const struct redis_conf *conf, bool is_guarded, mode_t mode);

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
/* At a clean stop with NOSAVE. */
bool host_redis_files_note_discarded(const struct redis_conf *conf);

#endif
