/* host_unix.h - the file of a listening Unix socket. The node only ever removes a socket on which nobody listens, or
 * its own. */
#ifndef KV_SERVER_HOST_HOST_UNIX_H
#define KV_SERVER_HOST_HOST_UNIX_H

#include <stdint.h>

#include "storage/base/err.h"

struct host_unix {
    const char *path; /* NULL: there is no file to remove. */
    uint64_t inode;
};

/* Keeps @path, and gives the socket in *@file. ERR_INVALID: see @message. */
enum err host_unix_listen(struct host_unix *own, const char *path, uint32_t mode, int *file,
                          char *message);
/* Call before the socket is closed. */
void host_unix_remove(struct host_unix *own);

#endif
