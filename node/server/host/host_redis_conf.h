/* host_redis_conf.h - reads the configuration of redis-server mode: the environment, redis.conf with its includes,
 * standard input, and the flags. Later ones win. */
#ifndef KV_SERVER_HOST_HOST_REDIS_CONF_H
#define KV_SERVER_HOST_HOST_REDIS_CONF_H

#include "node/config/redis_conf.h"
#include "node/server/host/host_options.h"

/* Initializes @conf and @config. As in Redis, `dir` changes the working directory. ERR_INVALID: @message
 * (HOST_OPTIONS_MESSAGE_SIZE) names the file and line. */
enum err host_redis_conf_load(const struct host_options *options, struct redis_conf *conf,
                              struct config *config, char *message);

#endif
