/* memory_guard.h - keeps an export within the free memory of the machine or cgroup. The OOM killer would
 * otherwise end it, and may end all processes of a container together. */
#ifndef KV_HELPER_MEMORY_GUARD_H
#define KV_HELPER_MEMORY_GUARD_H

#include <stdint.h>

/* From now on, an allocation that does not fit ends the process with a message, and deletes its temporary stores.
 * Returns how much of the node's index of @index_size bytes the export may load at a time, or 0 for all of it. The node
 * releases its @cache_size bytes of cached values. */
uint64_t memory_guard_start(uint64_t index_size, uint64_t cache_size);

#endif
