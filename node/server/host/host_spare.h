/* host_spare.h - fills the log's next segment, the *spare*, with zeros while the log writes the current one.
 *
 * An fsync of blocks that were written before changes no extents, so it takes one device write instead of three. The
 * zeros double the log's bytes. That pays while a group is smaller than what the device transfers in those two extra
 * writes. Groups grow when bandwidth runs short, and the zeroing then stops.
 *
 * Zeros must never overwrite a group. Every change of a file therefore begins with host_spare_claim(), after which no
 * more zeros enter that file's page cache. That function is thread-safe; the others run on the event loop. */
#ifndef KV_SERVER_HOST_HOST_SPARE_H
#define KV_SERVER_HOST_HOST_SPARE_H

#include "node/server/host/host_files.h"
#include "node/server/host/host_lanes.h"

struct host_spare {
    struct host_files *files;
    struct host_lanes *lanes;

    pthread_mutex_t mutex;  /* Held while zeros are written, and to change the next three fields. */
    _Atomic uint64_t inode; /* 0: there is no spare. */
    _Atomic uint64_t zeros_end;
    _Atomic uint64_t end;
    _Atomic disk_file file; /* -1: it is closed. */
    _Atomic enum err error; /* Of a write of zeros. The log must fail with it. */

    struct disk_op probe;
    uint64_t probe_ns; /* When the next may begin. UINT64_MAX: one is running. */
    struct disk_op op;
    int handle; /* The operation's own descriptor, since the file may be closed meanwhile. -1: none is running. */
};

/* Keeps @files and @lanes. */
void host_spare_init(struct host_spare *spare, struct host_files *files, struct host_lanes *lanes);
void host_spare_close(struct host_spare *spare);

/* The file that @create has just made is the spare. Call on that operation's thread. */
void host_spare_adopt(struct host_spare *spare, const struct disk_op *create);
/* Continues the zeroing if it is due. The current segment has @unused bytes left, and groups average @group_size. */
void host_spare_advance(struct host_spare *spare, uint64_t unused, uint64_t group_size);
/* Ends the zeroing if @file is the spare, and returns the end of its zeros. Returns 0 for any other file. */
uint64_t host_spare_claim(struct host_spare *spare, disk_file file);
/* Call before @file is closed. Thread-safe. */
void host_spare_forget(struct host_spare *spare, disk_file file);

#endif
