/* growth_blocks.h - the part of growth.h for elements in blocks.
 *
 * An overwrite of such an element adds a loose subkey, and the old copy stays until the packer rewrites its block. The
 * client's data has not grown, so a full budget accepts the write, and a full index does within half of its reserve. */
#ifndef KV_ENGINE_MEMORY_GROWTH_BLOCKS_H
#define KV_ENGINE_MEMORY_GROWTH_BLOCKS_H

#include "node/engine/memory/growth.h"

/* Counts @subkey of the stored @database as removed data that frees no index memory. */
void growth_discount(struct eval *eval, uint8_t database, struct slice subkey, uint64_t value_size);

#endif
