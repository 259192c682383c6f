/* host_redis.h - redis-server mode: under the name redis-server or valkey-server, kvnode is a single node that takes
 * Redis' configuration (docs/using/development.md). The event loop calls the functions below in this order. */
#ifndef KV_SERVER_HOST_HOST_REDIS_H
#define KV_SERVER_HOST_HOST_REDIS_H

#include "node/engine/memory/budget.h"
#include "node/server/host/host_daemon.h"
#include "node/server/host/host_redis_data.h"

struct core;

struct host_redis {
    struct redis_conf conf;
    struct budget budget;
    struct host_daemon daemon;
    struct host_redis_data data;
    uint64_t first_turn_ms;
    bool is_past_save_point;
    bool is_nosave; /* A client has sent SHUTDOWN NOSAVE. */
};

bool host_redis_wanted(const char *program);
/* Replaces main(). */
int host_redis_run(int argc, char **argv);

/* The core has started, and serves no client yet. Errors have a @message. */
enum err host_redis_start(struct host_redis *redis, struct core *core, char *message);
void host_redis_ready(struct host_redis *redis);
void host_redis_turn(struct host_redis *redis, uint64_t now_ms);
/* After a clean stop. */
void host_redis_stop(struct host_redis *redis);
/* After a failed start, instead. */
void host_redis_fail(struct host_redis *redis, const char *message);

#endif
