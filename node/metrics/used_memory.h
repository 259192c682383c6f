/* used_memory.h - INFO's used_memory, which alerts and backpressure divide by maxmemory to predict OOM.
 *
 * maxmemory limits the stored bytes of each shard, and a budget those of a database in all shards. While either
 * applies, used_memory is therefore not the memory of the process, but the highest of these:
 *
 *   - the bytes that count against the limit that INFO reports (budget_reported());
 *   - if that is a budget, the same share of it that the fullest shard has of maxmemory;
 *   - a share of it that rises from nothing to all while the key index goes from half full to full.
 *
 * So it reaches the reported limit when any of the three causes of OOM does. */
#ifndef KV_METRICS_USED_MEMORY_H
#define KV_METRICS_USED_MEMORY_H

#include "node/metrics/metrics.h"

/* Sets the last group of fields in @memory from the others, for a client of the database @name or BUDGET_CLUSTER. */
void used_memory_collect(struct core *core, uint32_t name, struct metrics_memory *memory);
/* Updates trends.peaks from eviction's last measurement. */
void used_memory_raise_peaks(struct core *core);

#endif
