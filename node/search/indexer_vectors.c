/* indexer_vectors.c - lends the free index memory of a node to the vector tables (search_vectors.h).
 *
 * The tables do not count toward the limit, so no write is rejected and no key is evicted because of them. Instead,
 * they are dropped when the data grows into their memory. Each replica decides for itself. */
#include <inttypes.h>

#include "node/engine/memory/ceiling.h"
#include "node/engine/shard.h"
#include "node/runtime/logger.h"
#include "node/search/indexer_inner.h"

#define FREE_BLOCKS 1024u
#define MARGIN_SHARE                                                                               \
    16u /* Of the limit. It stays free after a fill, so that the next write does not undo that. */

static uint64_t node_limit(const struct shard *shard)
{
    const uint64_t limit = config_index_limit(config_usable_memory(shard->config));
    const uint64_t option = shard->config->max_index_memory;
    return option != 0 && option < limit ? option : limit;
}

/* What the indexes of the node will take once the fills and drops that have begun are done. */
static uint64_t node_usage(const struct indexer *indexer)
{
    const struct shard *shard = indexer->core->shard;
    uint64_t size = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        const struct search_index *contents = &index->contents;
        uint64_t planned = search_index_size(contents);
        if (contents->vectors.state != SEARCH_VECTORS_COMPLETE)
            planned -= search_vectors_size(contents);
        if (contents->vectors.state == SEARCH_VECTORS_FILLING)
            planned += contents->vectors.needed_size + contents->vectors.excess_size;
        if (planned > index->measured_size) size += planned - index->measured_size;
    }
    return memory_own_size(shard) + ceiling_other_size(shard) + ceiling_note_uncounted(shard, size);
}

/* Returns the index with the largest tables, or NULL if there are none, or some are being freed already. */
static struct indexer_index *choose_victim(const struct indexer *indexer)
{
    struct indexer_index *victim = NULL;
    uint64_t victim_size = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        const uint64_t size = search_vectors_size(&index->contents);
        if (size > 0 && index->contents.vectors.state == SEARCH_VECTORS_DROPPED) return NULL;
        if (size <= victim_size) continue;
        victim = index;
        victim_size = size;
    }
    return victim;
}

static void drop_largest(const struct indexer *indexer)
{
    struct indexer_index *index = choose_victim(indexer);
    if (index == NULL) return;
    const struct slice name = schema_key_name(index->key);
    logger_write(indexer->core, CONFIG_WARN, "search_quantization_dropped",
                 "the search index '%.*s' has dropped %" PRIu64
                 " KiB of quantized vectors to make room for data, so "
                 "its vector searches are slower: delete keys or raise memory-limit",
                 ARGUMENTS_SHOW(name), search_vectors_size(&index->contents) / KIB);
    (void)search_vectors_drop(&index->contents, 0); /* advance() frees them. */
}

/* Without the excess, tables that take more than their estimate would be filled and dropped without end. */
static bool may_fill(const struct indexer *indexer, const struct indexer_index *index)
{
    const uint64_t limit = node_limit(indexer->core->shard);
    return !index->is_building && index->stall == INDEXER_RUNNING &&
           node_usage(indexer) + index->contents.vectors.needed_size +
                   index->contents.vectors.excess_size <=
               limit - limit / MARGIN_SHARE;
}

/* Continues a drop or a fill. False if there is nothing to do. */
static bool advance(const struct indexer *indexer, struct indexer_index *index)
{
    struct core *core = indexer->core;
    struct search_index *contents = &index->contents;
    if (contents->vectors.state == SEARCH_VECTORS_COMPLETE) return false;
    if (contents->vectors.state == SEARCH_VECTORS_DROPPED) {
        if (search_vectors_size(contents) > 0) {
            (void)search_vectors_drop(contents, FREE_BLOCKS); /* The rest follows. */
            core->more = true;
            return true;
        }
        if (!may_fill(indexer, index)) return false;
    }

    const struct slice name = schema_key_name(index->key);
    search_vectors_fill(contents, (int64_t)core->shard->config->slice_units);
    if (contents->vectors.state == SEARCH_VECTORS_COMPLETE)
        logger_write(core, CONFIG_INFO, "search_quantization_restored",
                     "the search index '%.*s' has its quantized vectors again",
                     ARGUMENTS_SHOW(name));
    core->more = true;
    return true;
}

bool indexer_fit_vectors(const struct indexer *indexer)
{
    const struct shard *shard = indexer->core->shard;
    /* Writes may exceed the limit a little, which must not cost a full node the tables that it has paid for. */
    const uint64_t margin = indexer->counts_all_from != 0 ? node_limit(shard) / 64 : 0;
    if (node_usage(indexer) > node_limit(shard) + margin) drop_largest(indexer);
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (advance(indexer, index)) return true;
    }
    return false;
}
