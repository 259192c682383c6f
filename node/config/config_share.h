/* config_share.h - the relative values of memory-limit, for nodes that share a machine.
 *
 * "30%" is a share of the machine's RAM, so a lower limit of the node's own cgroup applies in full. "auto/3" also
 * divides the cgroup's limit, for nodes in one cgroup. config.memory_limit encodes both as numbers below any size. */
#ifndef KV_CONFIG_CONFIG_SHARE_H
#define KV_CONFIG_CONFIG_SHARE_H

#include "node/config/config.h"

#define CONFIG_MEMORY_MIN (128ull * MIB)

/* True if the value @option of config.memory_limit is in bytes: neither auto nor a share. */
static inline bool config_share_is_size(uint64_t option)
{
    return option >= CONFIG_MEMORY_MIN;
}

/* Both return false, and write nothing, if the value is not a share. */
bool config_share_parse(struct slice text, uint64_t *option);
bool config_share_print(uint64_t option, struct buf *out);
/* The bytes that @option stands for, at most @machine_size and @cgroup_size. Within those, a share is at least
 * CONFIG_MEMORY_MIN. */
uint64_t config_share_resolve(uint64_t option, uint64_t machine_size, uint64_t cgroup_size);

#endif
