/* overlay_disk.h - a view of a disk whose changes stay in memory, so that a store can be opened for inspection.
 *
 * It is meant for the few writes of startup, and for one thread. Every folder exists. Submitted operations complete
 * only in wait(). */
#ifndef KV_STORAGE_OVERLAY_DISK_H
#define KV_STORAGE_OVERLAY_DISK_H

#include "storage/disk.h"

/* Keeps @base, of which it uses only the synchronous calls that read. */
struct disk *overlay_disk_create(const struct disk *base);
/* Discards the changes. @disk may be NULL. */
void overlay_disk_destroy(struct disk *disk);

#endif
