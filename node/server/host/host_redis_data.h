/* host_redis_data.h - chooses the data directory in redis-server mode.
 *
 * As in Redis, `dir` and dbfilename select the data, and a server without persistence leaves it unchanged. But several
 * servers can also use them at the same time. Each therefore has an instance directory, which it locks:
 *
 *     flashkv-data/DBFILENAME@PORT/
 *         data/        the permanent data directory
 *         temporary/   that of a server without persistence, or one that is being loaded
 *         keep         temporary/ is to replace data/
 *         generation   a number; the highest one above 0 marks the main data, and the others are outdated
 *         saved        its modification time is the last start or stop; release 0.5 copies the newest instance
 *     flashkv-data/replaced/   what was set aside
 *
 * A persistent server moves the main data into its own instance, which is where release 0.5 finds it after a rollback.
 * A server that starts while another one has the main data gets no generation, and such data stays with its port. So
 * does that of release 0.5, unless it is the first to be opened or is a copy of that.
 *
 * temporary/ is deleted when its server stops, or after a crash by the next server in that `dir`. Instance directories
 * are only created, locked and removed under a lock on flashkv-data/. */
#ifndef KV_SERVER_HOST_HOST_REDIS_DATA_H
#define KV_SERVER_HOST_HOST_REDIS_DATA_H

#include "node/config/redis_conf.h"

#define HOST_REDIS_DATA_ROOT "flashkv-data"
#define HOST_REDIS_DATA_TEMPORARY "temporary"
#define HOST_REDIS_DATA_ROOT_SIZE 512u
#define HOST_REDIS_DATA_INSTANCE_SIZE 800u

struct host_redis_data {
    char root[HOST_REDIS_DATA_ROOT_SIZE];
    char instance[HOST_REDIS_DATA_INSTANCE_SIZE];
    /* For a temporary server: the data that it would start from, or empty. The root is locked meanwhile. */
    char source[CONFIG_PATH_MAX];
    int root_lock;
    uint64_t generation; /* That which temporary data gets if it is kept; 0: none. */
    int lock;
    bool is_open; /* False if the option `data` names the directory. */
    bool is_temporary;
    bool is_kept;    /* host_redis_data_keep() has succeeded. */
    bool is_copy;    /* The temporary data began as that of the same instance. */
    bool is_outside; /* `dir` is read-only, so the root is in TMPDIR. */
    bool is_unused;  /* This start has created data/. Clear it before the first client is served. */
};

/* Sets conf->config->data, unless it was given. `dir` is the working directory. Errors have a @message. */
enum err host_redis_data_open(struct host_redis_data *data, const struct redis_conf *conf,
                              char *message);
/* The kept data that the server would start from, or NULL. */
const char *host_redis_data_existing(const struct host_redis_data *data,
                                     const struct config *config);
/* Call before the node starts. Gives a temporary server its copy of that data, if @is_wanted. */
enum err host_redis_data_copy(struct host_redis_data *data, bool is_wanted, char *message);
/* Makes temporary data permanent, including later writes. For other data, it only updates `saved`. */
enum err host_redis_data_keep(struct host_redis_data *data, char *message);
/* Call when the node no longer uses the data directory. */
void host_redis_data_close(struct host_redis_data *data);

/* Creates and locks flashkv-data/. Returns a descriptor for the caller to close, or -1 with errno. */
int host_redis_data_lock(void);
/* Moves @path into flashkv-data/replaced/, and logs that with the @reason. False: see errno. */
bool host_redis_data_set_aside(const char *path, const char *reason);

#endif
