/* purge.h - the part of the garbage collector (gc.h) that deletes the members under range tombstones. */
#ifndef KV_ENGINE_GC_PURGE_H
#define KV_ENGINE_GC_PURGE_H

#include "storage/format/element.h"

struct shard;

/* Adds about @effect_count effects for the PURGE task of the sorted set @id, or none while it waits for a read or a
 * job. True if it has added some, and more are needed. */
bool purge_some(struct shard *shard, uint16_t space, const struct element_id *id,
                uint32_t effect_count);
/* Frees the blocks that were read for a purge. */
void purge_end_reads(struct shard *shard);

#endif
