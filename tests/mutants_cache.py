"""Bugs in caches, and reads by aborted jobs. The format is that of mutants.py."""

CACHE = "node/engine/eval_cache.c"
SIZE = ["scenarios cache.run_does_not_depend"]
KEYS = ["scenarios cache.values_cardinalities"]
FEEDS = ["scenarios cache.feeds"]

MUTANTS = [
    ("cached: an aborted job still gets keys", "node/engine/eval.c",
     "if (!job_is_aborted(eval->shard->jobs.running)) return false;", "if (eval->task == NULL) return false;\n"
     "if (!job_is_aborted(eval->shard->jobs.running)) return false;",
     ["scenarios cache.reader_that_is_aborted"], "check_not_aborted"),
    ("cached: a run ends at the size in the metadata", CACHE,
     "run->size = (number + 1 - first) * chunk_size;", "run->size = chunks->metadata->string_size;",
     SIZE, "check_cached_run"),
    ("cached: a hole in a run ends at the size in the metadata", "node/engine/eval_chunks.c",
     "return next.size == key.size ?", "return string_chunk_offset(metadata, next, 0, &(uint64_t){0}) ?",
     SIZE, "check_cached_run"),
    ("cached: all values have one key", CACHE,
     "VALUE_CACHE_DECODED, keydir_info(entry).place)", "VALUE_CACHE_DECODED, (struct place){.file = entry->type})",
     KEYS, "check_cached_value"),
    ("cached: an overwritten value keeps its bytes", "storage/value_cache.c",
     "memcpy(item->bytes, value.data, value.size);", "", ["scenarios hot_values.survive"], "check_cached_stored"),
    ("cached: a cardinality ignores the revision", CACHE,
     "slot->revision == revision && ", "", KEYS, "check_cached_count"),
    ("cached: any script is a hit", "node/lua/script_cache.c",
     "added->reference = reference;", "added->reference = reference;\nadded->reference = cache->entries[0].reference;",
     KEYS, "__wrap_script_is_compiled"),
    ("cached: any idle user is a hit", "node/acl/user_cache.c",
     "slice_equal(buf_slice(&entry->rules), rules)", "entry->rules.size == rules.size",
     ["scenarios cache.participants"], "check_cached_user"),
    ("cached: a block of another list is a hit", "node/types/blocks.c",
     "if (slot == NULL || slot->revision == 0) return NULL;",
     "for (uint32_t i = 0; slot == NULL && cache->hints != NULL && i < BLOCK_CACHE_HINTS; i++) slot = cache->hints[i];\n"
     "if (slot == NULL || block_covers(&slot->block.key, name)) return slot;", KEYS, "__wrap_blocks_get_cached"),
    ("cached: the places of an evicted entry remain", "node/engine/batch/places.c",
     "found->count = 0;", "", FEEDS, "check_cached_places"),
    ("cached: the chains of an evicted entry remain", "node/pubsub/feeds/chains.c",
     "entry->index == index ? OK", "entry->index != 0 ? OK", FEEDS, "__wrap_chains_find"),
]
