#include "node/engine/cluster_options.h"

#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"

#define HNSW_KEY slice_of(RESERVED_PREFIX "option:hnsw", sizeof RESERVED_PREFIX "option:hnsw" - 1)

bool cluster_options_has(struct slice name)
{
    return slice_equal_fold(name, "maxmemory") || slice_equal_fold(name, "maxmemory-policy") ||
           slice_equal_fold(name, "hnsw");
}

bool cluster_options_is_hnsw_approximate(const struct shard *shard)
{
    return shard->store != NULL && keydir_find(store_keys(shard->store), HNSW_KEY) != NULL;
}

void cluster_options_store_hnsw(struct eval *eval, bool is_approximate)
{
    const struct item before = eval_reserved_find(eval, HNSW_KEY);
    if (is_approximate) {
        eval_put(eval, HNSW_KEY, slice_text("approximate"), 0, &before);
    } else if (before.exists) {
        eval_delete(eval, HNSW_KEY, &before);
    }
}
