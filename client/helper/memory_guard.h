/* memory_guard.h - ends an export that would exhaust the memory of the machine or cgroup. The OOM killer would
 * otherwise end it, and may end all processes of a container together. */
#ifndef KV_HELPER_MEMORY_GUARD_H
#define KV_HELPER_MEMORY_GUARD_H

#include <stdint.h>

/* From now on, an allocation that does not fit ends the process with a message, and deletes its temporary stores. So
 * does this call, unless @expected_size bytes fit once the node has released its @cache_size bytes of cached values. */
void memory_guard_start(uint64_t expected_size, uint64_t cache_size);

#endif
