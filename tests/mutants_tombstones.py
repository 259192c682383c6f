"""Mutants of range tombstones in packed sorted sets, and of the shortcuts to cached blocks, for tests/mutants.py."""

UNIT = ["test_packed_tombstones"]
MIXED = ["sim --mixed"]

MUTANTS = [
    ("packed tombstones: a budget counts the covered blocks", "node/engine/memory/budget_size.c",
     "{ELEMENT_SCORE, ELEMENT_SCORE_BLOCK};", "{ELEMENT_SCORE};", UNIT),
    ("packed budgets: removed entries count", "node/engine/memory/budget_size.c",
     "space_has_elements(space) ? keydir_removed_size(keys) : 0", "0", ["test_packing a_full_budget"]),
    ("packed budgets: a load separates masks from their blocks", "storage/index/keydir.c",
     "if (keydir_blocks_may_pair(key)) key =", "if (false) key =", ["test_keydir_blocks"]),
    ("packed budgets: a block keeps a few large removed entries", "node/engine/gc/packer_plan.c",
     "removed_share > KEYED_BLOCK_SHARES / REMOVED_SHARE", "removed_share == KEYED_BLOCK_SHARES", ["test_packing a_removal_frees"]),
    ("packed tombstones: the purge leaves a name in its block", "node/engine/gc/purge.c",
     "mask_entry(purge, name_place);", "if (is_long) mask_entry(purge, name_place);", MIXED),
    ("packed tombstones: the rank of a bound ignores the blocks", "node/types/collection_tombstones.c",
     "if (!packed_exists(zset)) return order_rank(", "if (!zset->is_fresh) return order_rank(", MIXED),
    ("packed tombstones: a scan returns removed members", "node/types/collection_tombstones.c",
     "return collection_tombstones_cover(zset);", "return collection_tombstones_cover(zset) && zset->is_fresh;", UNIT),
    ("packed tombstones: the purge moves the ranks of a job", "node/engine/gc/purge.c",
     "if (jobs_shadow(&shard->jobs, purge->id)) {", "if (shard->jobs.running != NULL) {", UNIT),
    ("packed tombstones: jobs starve the purge", "node/engine/gc/purge.c",
     "shard->gc.blocked_purge = *purge->id;", "", UNIT),
    ("packed tombstones: KV.GET returns the removed members of blocks", "node/commands/ranges/query_subkeys.c",
     "subkeys->block_at++) || subkeys->is_deleted)", "subkeys->block_at++))", UNIT),
    ("packed reads: a shortcut leads to a replaced block", "node/types/packed.c",
     "if (mask.revision != slot->mask_revision) return false;", "if (!mask.has_value) return false;", ["test_packing"]),
]
