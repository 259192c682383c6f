/* host_watchdog.h - a disk that answers nothing any more must not keep the process for ever.
 *
 * A thread of its own looks at what is under way: one mark for the calls that the loop's thread makes,
 * two for the log's lane. When one of them is not over after HOST_WATCHDOG_LIMIT_MS the disk counts
 * as gone: all connections are shut and the process ends with EXIT_DISK. The loop itself may be what
 * hangs, and a thread inside a hung call cannot even be killed: the kernel keeps the process, and its
 * open connections, until the call returns. So the connections are shut first, and peers and clients
 * see the end at once.
 *
 * Time counts in steps: a process that was stopped, or a machine that slept, is not blamed for it. */
#ifndef KV_SERVER_HOST_HOST_WATCHDOG_H
#define KV_SERVER_HOST_HOST_WATCHDOG_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#define HOST_WATCHDOG_LIMIT_MS 20000u

enum host_watchdog_place {
    HOST_WATCHDOG_LOOP, /* a synchronous call of the core */
    HOST_WATCHDOG_LOG,  /* an operation of the log's lane */
    HOST_WATCHDOG_COUNT,
};

struct host_watchdog_mark {
    _Atomic uint64_t sequence;  /* odd: something is under way */
    _Atomic(const char *) what; /* a constant text */
    uint64_t seen;              /* the watcher's: sequence at the last look */
    uint64_t age_ms;            /* the watcher's: how long it has been the same */
};

struct host_watchdog {
    struct host_watchdog_mark marks[HOST_WATCHDOG_COUNT];
    const char *path; /* of the data directory, for the message */
    uint64_t limit_ms;
    /* Set before the start to use that watchdog's thread, which must outlive this watchdog. */
    struct host_watchdog *parent;
    struct host_watchdog *next; /* in the list that begins at the parent */
    _Atomic bool has_held_loop; /* A call of the loop was seen twice; who asks clears it. */
    uv_thread_t thread;
    uv_mutex_t mutex; /* guards is_ending and the list */
    uv_cond_t ending;
    bool is_ending;
    bool is_running;
};

/* Keeps @path. False: no thread could be made. */
bool host_watchdog_start(struct host_watchdog *watch, const char *path);
void host_watchdog_stop(struct host_watchdog *watch);

/* Around each call, on the thread of that place. @what: "a read", "a write of the log". */
void host_watchdog_begin(struct host_watchdog *watch, enum host_watchdog_place place,
                         const char *what);
void host_watchdog_end(struct host_watchdog *watch, enum host_watchdog_place place);

/* Peers and clients see the end of this process now, whatever keeps it. */
void host_watchdog_shut_connections(void);

#endif
