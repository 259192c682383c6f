/* host_redis_aof.h - the files that appendfilename names: the single file of Redis 6, and the manifest and its parts
 * in appenddirname, which other servers may share. host_redis_files.h has the rules.
 *
 * The guard is a manifest that names a missing file. With `appendonly yes`, Redis then fails to start instead of
 * starting empty. It does not count as an append-only file.
 *
 * All functions block. They return false with the cause in errno. */
#ifndef KV_SERVER_HOST_HOST_REDIS_AOF_H
#define KV_SERVER_HOST_HOST_REDIS_AOF_H

#include <sys/types.h>

#include "node/config/redis_conf.h"
#include "node/server/host/host_redis_record.h"

struct host_redis_guard {
    char dbfilename[REDIS_CONF_NAME_SIZE]; /* Of the data that it protects. Empty: no guard. */
    bool is_held;                          /* By a server that runs. */
};

/* Identifies what Redis would load. The size is 0 if there is none. An unreadable file counts, so that loading it
 * reports the problem. */
struct host_redis_file host_redis_aof_identify(const struct redis_conf *conf);
/* Whether a process has one of the files open for writing, as far as the kernel tells this user. */
bool host_redis_aof_is_in_use(const struct redis_conf *conf);
bool host_redis_aof_set_aside(const struct redis_conf *conf);

struct host_redis_guard host_redis_aof_find_guard(const struct redis_conf *conf);
/* Writes the guard unless there is a manifest, and holds it. The caller has host_redis_data_lock(). */
bool host_redis_aof_guard(const struct redis_conf *conf, mode_t mode);
/* This process no longer holds it. */
void host_redis_aof_release_guard(void);
bool host_redis_aof_remove_guard(const struct redis_conf *conf);

#endif
