"""Bugs in the memory accounting, checkpoints and vector scans of search. The format is that of mutants.py."""

ADMISSION = ["test_search_admission"]
CHECKPOINT = ["test_search_checkpoint"]
VECTORS = ["test_search_vectors"]

MUTANTS = [
    (
        "index: accepted writes reserve no memory",
        "node/engine/memory/growth.c",
        "if (rejection == NULL) memory_reserve_for_search(shard, shard->growth.search_size);",
        "",
        ADMISSION,
    ),
    (
        "index: a rebuild reserves no memory",
        "node/search/indexer_sizes.c",
        "return size - index->measured_size;",
        "return 0;",
        ADMISSION,
    ),
    (
        "index: an outdated document of a checkpoint is trusted",
        "node/search/checkpoint_load.c",
        " || stored->revision != indexer->draft.head->revision",
        "",
        CHECKPOINT,
    ),
    (
        "index: the bound of a distance ignores the quantization error",
        "node/search/quantize.c",
        "per_error = x + query->error",
        "per_error = 0",
        VECTORS,
    ),
    (
        "index: invisible documents count as neighbors",
        "node/search/search_nearest.c",
        " || !match->is_visible(match->owner, document)",
        "",
        VECTORS,
    ),
]
