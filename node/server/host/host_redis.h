/* host_redis.h - redis-server mode: under the name redis-server or valkey-server, kvnode is a single node that takes
 * Redis' configuration (docs/using/development.md). The event loop calls the functions below in this order. */
#ifndef KV_SERVER_HOST_HOST_REDIS_H
#define KV_SERVER_HOST_HOST_REDIS_H

#include "node/engine/memory/budget.h"
#include "node/server/host/host_daemon.h"
#include "node/server/host/host_redis_load.h"
#include "node/server/host/host_redis_save.h"

struct core;

struct host_redis {
    struct redis_conf conf;
    struct budget budget;
    struct host_daemon daemon;
    struct host_redis_data data;
    struct host_redis_save save;
    struct host_redis_loader *loader; /* Set only in the child process that loads Redis' files. */
    enum host_redis_load load;        /* What this start has loaded. */
    bool had_data;                    /* There was kept data before that. */
    bool is_staged;                   /* What was loaded has not replaced the data yet. */
    bool is_stop_incomplete;          /* The last save or the hand-over has failed. */
    bool is_adopted;                  /* host_redis_files_adopt() has succeeded. */
    bool is_file_current;             /* At the stop, the RDB file has all writes. */
    enum net_shutdown stop;           /* As SHUTDOWN or the signal requests. */
};

bool host_redis_wanted(const char *program);
/* Replaces main(). */
int host_redis_run(int argc, char **argv);

/* The listeners are open, and the data directory is not yet. Errors have a @message. */
enum err host_redis_listening(struct host_redis *redis, char *message);
/* The core has started, and serves no client yet. Errors have a @message. */
enum err host_redis_start(struct host_redis *redis, struct host_net *net, struct core *core,
                          char *message);
void host_redis_ready(struct host_redis *redis);
/* Implements net.save. */
enum err host_redis_keep(struct host_redis *redis, char *message);
/* The node has received the signal @number, and is to stop. */
void host_redis_signal(struct host_redis *redis, int number);
/* After each core_turn(). Returns true when the node can begin to stop. */
bool host_redis_turn(struct host_redis *redis, bool wants_stop);
/* At a clean stop: before the core is destroyed, and after the data directory is closed. */
void host_redis_close(struct host_redis *redis);
void host_redis_stop(struct host_redis *redis);
/* After a failed start, instead. */
void host_redis_fail(struct host_redis *redis, const char *message);

#endif
