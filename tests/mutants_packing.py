"""Mutants of the packing of idle collections, for tests/mutants.py."""

UNIT = ["test_packing"]
ROOM = ["test_packable"]

MUTANTS = [
    ("packing: a write leaves the element live in its block", "node/types/collection_subkeys.c",
     "if (may_be_packed) mask_subkey(collection);",
     "if (may_be_packed && effect.kind == EFFECT_DELETE) mask_subkey(collection);", ["sim --mixed"]),
    ("packing: the marker outlives the last block", "node/types/collection_subkeys.c",
     "if (count > 1) return;", "if (count > 0) return;", UNIT),
    ("packing: a rank counts removed entries", "node/types/packed.c",
     "rank += !block_mask_has(&mask.removed, at);", "rank++;", UNIT),
    ("packing: a field loses its TTL", "node/engine/gc/packer_plan.c", "entry->has_expiry || ", "", UNIT),
    ("packing: a collection that was hot is never packed", "node/engine/gc/packer.c",
     "packer->has_deferred = true;", "", UNIT),
    ("packing: overwrites use up the reserve for consumers", "node/engine/memory/growth.c",
     "shard->memory.reserve_size / 2", "0", UNIT),
    ("packing: a block hides a write from KV.NEWER", "node/engine/gc/packer_rewrite.c",
     "if (revision > newest) newest = revision;", "if (newest == 0) newest = revision;", ["test_receipt"]),
    ("packing: hot collections stay loose while writes get OOM", "node/engine/gc/packer.c",
     "hash_of(&metadata.id)) && !packer_is_packing_all(shard))", "hash_of(&metadata.id)))", ROOM),
    ("packing: every write on a full index waits for a pass", "node/engine/memory/packable.c",
     "packable->baselines[i] = smaller(left_count, packable->subkey_count);",
     "packable->baselines[i] = smaller(left_count, 0);", ROOM),
    ("packing: a transaction waits for room without a deadline", "node/engine/jobs/write_set_commit.c",
     "job->core->now_ms + RECLAIM_LARGE_WAIT_MS", "UINT64_MAX", ROOM),
    ("packing: each shard keeps as much freed memory as a whole node", "node/engine/memory/memory.c",
     "DEFRAG_SHRUNK_SIZE / (shard->config->other_shard_count + 1)", "DEFRAG_SHRUNK_SIZE", UNIT),
    ("packing: its garbage ends the grace period of a flush", "storage/store_grace.c",
     "sizes->backlog = backlog;", "sizes->backlog = 0;", ["test_store_grace"]),
]
