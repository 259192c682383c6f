/* host_sync.h - implements net.export_read: passes the output of a helper process (host_helper.h) to a client's SYNC.
 *
 * A node serves one such client at a time, because each export needs a copy of the data. The others wait. */
#ifndef KV_SERVER_HOST_HOST_SYNC_H
#define KV_SERVER_HOST_HOST_SYNC_H

#include "node/server/host/host_helper.h"

#define HOST_SYNC_CHUNK_SIZE (64u * KIB)
#define HOST_SYNC_STALL_MS 60000u /* For a client that does not read; Redis' repl-timeout. */

struct host_sync {
    struct host_helper helper;
    uint64_t session_id; /* 0: no client is being served. */
    uint64_t ticket;
    uint64_t read_ms; /* When the client's SYNC last had room for output. */
    int pipe;         /* Open while a client is being served. */
    uv_poll_t poll;   /* Active only while the client waits for the pipe. */
    bool has_poll;    /* Until libuv has closed it. */
    uint8_t chunk[HOST_SYNC_CHUNK_SIZE];
};

enum err host_sync_read(struct host_sync *sync, struct host_net *net, uint64_t id, uint8_t options,
                        uint64_t *ticket, struct slice *bytes, char *message);
/* After each core_turn(): ends the export of a client that has left or stalls. */
void host_sync_turn(struct host_sync *sync, struct host_net *net);
/* Before the event loop is closed. */
void host_sync_close(struct host_sync *sync);

#endif
