/* host_reclaim.h - gives the blocks of a removed file back a few at a time.
 *
 * A file system that is mounted with `discard` tells the device of each block that becomes free. For a whole file of
 * the log that keeps some devices busy for a tenth of a second, and the syncs of the log wait behind it. */
#ifndef KV_HOST_HOST_RECLAIM_H
#define KV_HOST_HOST_RECLAIM_H

#include <stdbool.h>

#include "storage/base/limits.h"

#define HOST_RECLAIM_STEP_SIZE (2u * MIB)
#define HOST_RECLAIM_PAUSES_MS 250u /* for one file; what is left then goes at once */

/* Cuts the file of @handle, which is open for writing, step by step and with pauses, down to at most one step. It stays
 * whole if it has a name, a hard link for example, or if somebody else has it open. Ahead of each pause it
 * asks @is_urgent, and ends if that is so. The caller closes the file, which frees the rest. */
void host_reclaim(int handle, bool (*is_urgent)(void *context), void *context);

#endif
