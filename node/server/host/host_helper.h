/* host_helper.h - runs kvctl's import and export for this node, in a child process.
 *
 * That code blocks, and keeps an index of all keys, so it cannot run in the node. It is linked into kvnode
 * (client/helper/), which executes itself: a service manager may forbid other programs, and kvctl may be missing.
 *
 * The helper uses no listener. It sends one end of a socket pair over an inherited socket for each connection, and the
 * node admits that as the system user. No other process can obtain such a connection. The kernel kills the helper when
 * the node ends. Its temporary files are in the directory `helper` of the data directory. */
#ifndef KV_SERVER_HOST_HOST_HELPER_H
#define KV_SERVER_HOST_HOST_HELPER_H

#include "node/server/host/helper_main.h"
#include "node/server/host/host_net.h"

/* A pipe or socket from the helper. */
struct host_helper_channel {
    int file; /* -1: closed. */
    uv_poll_t poll;
};

struct host_helper {
    bool is_running; /* Until the process has ended, and the struct can be used again. */
    bool has_succeeded;
    char message[ERR_MESSAGE_SIZE]; /* Its first error, which is the reason for a failure. */
    uint64_t key_count;             /* What an export has written so far. */

    struct host_net *net;
    pid_t pid; /* 0: it has ended, and has_succeeded and message are set. */
    bool is_cancelled;
    struct host_helper_channel broker, errors;
    uint32_t closing_count; /* libuv handles */
    char line[ERR_MESSAGE_SIZE];
    uint32_t line_size;
};

/* Finds this program's file. Call before the working directory changes. */
void host_helper_locate(void);
/* Deletes the temporary files of helpers that were killed with an earlier run. */
void host_helper_clean(const struct config *config);

/* Starts the helper with @arguments (helper_main.h), which end with NULL. Its standard output is @output, which is
 * borrowed, or -1. After a failure, the helper has a message. Its end causes an event loop iteration. */
bool host_helper_start(struct host_helper *helper, struct host_net *net,
                       const char *const *arguments, int output);
uint32_t host_helper_count(void); /* Of running processes. */
/* The helper deletes its temporary files, and ends soon. */
void host_helper_cancel(struct host_helper *helper);
/* Before the event loop is closed: kills the helper, and waits for it. */
void host_helper_close(struct host_helper *helper);

#endif
