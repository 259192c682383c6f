/* disk_call.h - runs a function that blocks on the disk, such as the loading of a store, off the event loop.
 *
 * A call is an operation of DISK_LANE_BULK, so it keeps its place among the others of that lane. The simulator runs it
 * in one step, after a virtual delay. What the function submits runs and is reported on its own thread, when the
 * function waits for it, or at its end.
 *
 * The function must not touch what the event loop uses meanwhile. It may open, replace or rename files through
 * encrypted_disk.h only while the disk has no running store. */
#ifndef KV_STORAGE_DISK_CALL_H
#define KV_STORAGE_DISK_CALL_H

#include "storage/disk.h"

/* Zero-initialize it, and do not move it while it is pending. */
struct disk_call {
    struct disk_op op; /* Its result is that of the function. */
    struct disk *disk;
    enum err (*function)(void *argument);
    void *argument;
    bool is_pending;
};

/* Keeps @name, the file or folder that @function works on. That file is not re-encrypted meanwhile. */
void disk_call_begin(struct disk_call *call, struct disk *disk, const char *name,
                     enum err (*function)(void *argument), void *argument);
/* Blocks until @call is no longer pending. */
void disk_call_wait(struct disk_call *call);

#endif
