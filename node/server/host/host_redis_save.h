/* host_redis_save.h - writes the RDB file in redis-server mode: for the requests in struct saves, at save points,
 * and before a clean stop. A helper process (host_helper.h) writes it, and a thread then publishes it.
 *
 * An encrypted node writes the file only on request. Where it would be refreshed, it is renamed instead, so that no job
 * goes on copying an outdated one. So is a file that cannot be refreshed at a stop. */
#ifndef KV_SERVER_HOST_HOST_REDIS_SAVE_H
#define KV_SERVER_HOST_HOST_REDIS_SAVE_H

#include "node/config/redis_conf.h"
#include "node/runtime/saves.h"
#include "node/server/host/host_helper.h"
#include "node/server/host/host_work.h"

enum host_redis_save_stage {
    HOST_REDIS_SAVE_IDLE,
    HOST_REDIS_SAVE_WRITING,
    HOST_REDIS_SAVE_CANCELLED,
    HOST_REDIS_SAVE_FINISHING, /* The thread publishes, deletes or renames a file. */
    HOST_REDIS_SAVE_FINISHED,
};

struct host_redis_save {
    /* Set by the caller. */
    const struct redis_conf *conf;
    struct host_net *net;
    const char *format; /* As for kvctl export. */
    mode_t file_mode;
    bool is_temporary; /* The server has no persistence, so it saves only on request. */
    struct saves saves;

    enum host_redis_save_stage stage;
    struct host_helper helper;
    struct host_work work;
    char error[ERR_MESSAGE_SIZE]; /* Of the running save; empty: none so far. */
    uint64_t effect_count;        /* Of the shard, when it began. */
    uint64_t attempt_ms;          /* When the last save ended, or the node started. */
    uint64_t check_ms;            /* The next look at the save points. */
    bool was_appendonly;          /* At the last turn. */
    uint64_t drain_ms;            /* Until when a stop waits for the commands in progress. */
    bool has_last_save;           /* The stop has requested one. */
    bool is_complete; /* The file has all writes that were acknowledged before the stop. */
};

/* After each core_turn(). */
void host_redis_save_turn(struct host_redis_save *save);
/* Call it after that, until it returns true and the node may stop. */
bool host_redis_save_before_stop(struct host_redis_save *save, enum net_shutdown how);
/* Before the core is destroyed. Returns whether the file has all writes. */
bool host_redis_save_close(struct host_redis_save *save);
bool host_redis_save_has_stop_failed(const struct host_redis_save *save);

#endif
