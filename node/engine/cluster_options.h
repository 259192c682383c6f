/* cluster_options.h - the options of CONFIG SET that are replicated, and so apply to the whole cluster.
 *
 * maxmemory and maxmemory-policy are stored as a budget (node/engine/memory/budget.h). Any other has a global key while
 * it differs from its default: RESERVED_PREFIX "option:" and its name, with the value as text. */
#ifndef KV_ENGINE_CLUSTER_OPTIONS_H
#define KV_ENGINE_CLUSTER_OPTIONS_H

#include "storage/base/bytes.h"

#define CLUSTER_OPTIONS_COUNT 3u

struct eval;
struct shard;

bool cluster_options_has(struct slice name);
/* Reads the applied value of the option hnsw. */
bool cluster_options_is_hnsw_approximate(const struct shard *shard);
/* Leader: requires WIRE_LEVEL_CHUNKS. */
void cluster_options_store_hnsw(struct eval *eval, bool is_approximate);

#endif
