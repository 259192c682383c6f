/* host_reload.h - handles SIGHUP: reads the options and aclfile again, and reopens the audit log. The files are read
 * off the event loop, because their device may hang. */
#ifndef KV_SERVER_HOST_HOST_RELOAD_H
#define KV_SERVER_HOST_HOST_RELOAD_H

#include "node/server/host/host_auth.h"
#include "node/server/host/host_core.h"
#include "node/server/host/host_options.h"
#include "node/server/host/host_work.h"

struct host_reload {
    /* Set by the caller. */
    struct host_core *first;
    struct host_options options;
    struct config *given; /* The options as they were read at the start. */

    bool is_repeated; /* Another signal has arrived during the read. */
    struct host_work work;
    /* These belong to the reading thread while the work is pending. */
    struct config *fresh; /* NULL: the options stay as they are. */
    struct host_auth_file users;
};

void host_reload_request(struct host_reload *reload);

#endif
