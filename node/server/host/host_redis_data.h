/* host_redis_data.h - chooses the data directory in redis-server mode.
 *
 * Several Redis servers can share `dir`. Each loads the last snapshot at startup, and one without persistence leaves it
 * unchanged. To behave alike, each pair of dbfilename and port has an instance directory, which its server locks:
 *
 *     flashkv-data/DBFILENAME@PORT/
 *         data/        the permanent data directory
 *         temporary/   that of a server without persistence, or a copy in progress
 *         keep         temporary/ is complete, and is to replace data/
 *         saved        its modification time is when Redis would last have written its files
 *         socket       the path of the Unix socket, if the server is persistent and has no port
 *
 * A server without data/ of its own, or without persistence, starts from a copy, so it never changes what another one
 * has kept. temporary/ is deleted when its server stops, or after a crash by the next server in that `dir`. Instance
 * directories are only created, locked and removed under a lock on flashkv-data/.
 *
 * Some programs put the socket in a new temporary directory at each start. Once that directory is gone, the next such
 * server moves data/, because a copy for each start would fill the disk. */
#ifndef KV_SERVER_HOST_HOST_REDIS_DATA_H
#define KV_SERVER_HOST_HOST_REDIS_DATA_H

#include "node/config/redis_conf.h"

#define HOST_REDIS_DATA_ROOT "flashkv-data"
#define HOST_REDIS_DATA_ROOT_SIZE 512u
#define HOST_REDIS_DATA_INSTANCE_SIZE 800u

struct host_redis_data {
    char root[HOST_REDIS_DATA_ROOT_SIZE];
    char instance[HOST_REDIS_DATA_INSTANCE_SIZE];
    const char *socket; /* For the file of that name; NULL: none. */
    int lock;
    bool is_open; /* False if the option `data` names the directory. */
    bool is_temporary;
    bool is_outside; /* `dir` is read-only, so the root is in TMPDIR. */
    bool is_unused;  /* This start has created data/. Clear it before the first client is served. */
};

/* Sets conf->config->data, unless it was given. `dir` is the working directory. Errors have a @message. */
enum err host_redis_data_open(struct host_redis_data *data, const struct redis_conf *conf,
                              char *message);
/* Makes the data permanent, including later writes, and the one that a server on a new port starts from. */
enum err host_redis_data_save(const struct host_redis_data *data, char *message);
/* Call when the node no longer uses the data directory. */
void host_redis_data_close(struct host_redis_data *data);

#endif
