/* host_core.h - runs one core on one libuv event loop: its disk, its connections, and one core_turn() per iteration.
 *
 * Core 0 runs on the main thread (host_loop.h), and every other core on a thread of its own (host_shard.h). */
#ifndef KV_SERVER_HOST_HOST_CORE_H
#define KV_SERVER_HOST_HOST_CORE_H

#include "node/server/host/host_audit_log.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_keys.h"
#include "node/server/host/host_net.h"
#include "node/server/host/host_poll.h"
#include "node/server/host/host_shared.h"

/* A wait at startup is logged at once, and then at growing intervals within these bounds. */
#define HOST_WAIT_LOG_MS 5000u
#define HOST_WAIT_LOG_MAX_MS 600000u
#define HOST_SPACE_RETRY_MS 2000u

struct host_core {
    struct host_net net; /* Must be the first field: it is the context of struct net. */
    struct config *config;
    struct host_shared *shared;
    struct host_mailbox *mailbox; /* NULL while core 0 is the only core. */
    struct host_usage usage;
    /* The owner's work after each core_turn(); may be NULL. */
    void (*after_turn)(struct host_core *host, uint64_t now_ms);
    uv_loop_t loop;
    struct host_disk disk;
    struct host_certs certs;
    struct host_keys keys; /* Only of core 0. */
    struct host_poll poll;
    struct host_audit_log_waiter audit;
    struct core *core;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t timer;
    uv_timer_t watchdog_timer;
    uv_idle_t idle;       /* Active while the next iteration is due at once. */
    uint64_t armed_ms;    /* When the timer fires; UINT64_MAX: it is stopped. */
    uint64_t due_ms;      /* The deadline of the next iteration. */
    uint64_t finish_ms;   /* Not 0: the core has stopped, and output is flushed until then. */
    uint64_t measured_ns; /* When busy_us was read. */
    uint64_t busy_us;     /* CPU time of the thread. */
    int exit_code;
};

/* Prepares the zeroed @host for shard @id, on the main thread. Keeps @config and @shared. Both functions return 0 or a
 * libuv error. */
int host_core_init(struct host_core *host, uint8_t id, struct config *config,
                   struct host_shared *shared);
int host_core_open_mailbox(struct host_core *host);

/* From now on, the wall clock of all cores is @ms behind that of the machine. */
void host_core_set_clock_back(uint64_t ms);

/* The rest runs on the core's thread. After an error, @message and *@exit_code say why the node cannot start. */
enum err host_core_open_disk(struct host_core *host, char *message, int *exit_code);
/* Creates and starts the core, or a new one after a failed attempt. @shard is NULL for core 0. */
enum err host_core_start(struct host_core *host, const struct net_shard *shard, char *message,
                         int *exit_code);
/* Returns when the core has stopped, or has failed with host.exit_code. Call host_net_start() first. */
void host_core_run(struct host_core *host);
/* Destroys the core, and closes its connections and mailbox. */
void host_core_stop(struct host_core *host);
/* Call after host_disk_close(), when the owner has closed its own libuv handles. Waits for name lookups. */
void host_core_close(struct host_core *host);

#endif
