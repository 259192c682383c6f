/* host_redis_owner.h - the owner and the permissions of the data in redis-server mode.
 *
 * A node requires a data directory that belongs to its user and is closed to others (host_folder.h). Redis does not,
 * and its launchers rely on that: Kubernetes adds group access at each mount, and a container may run as root on a
 * volume that another user has filled. */
#ifndef KV_SERVER_HOST_HOST_REDIS_OWNER_H
#define KV_SERVER_HOST_HOST_REDIS_OWNER_H

#include "node/config/redis_conf.h"

/* If this process is root and the data in the working directory has another owner, it becomes that user. Files that
 * root created there would prevent the owner's next start. Without data, the same goes for the owner of `dir`,
 * unless the configuration needs root. Errors have a @message. */
enum err host_redis_owner_adopt(const struct redis_conf *conf, char *message);
/* Closes the data directory @path to other users. If that fails, opening it reports the problem. */
void host_redis_owner_restrict(const char *path);

#endif
