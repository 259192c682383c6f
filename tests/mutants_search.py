"""Bugs in the memory accounting, checkpoints, postings, backfills, scans and exports of search, as in mutants.py."""

ADMISSION = ["test_search_admission"]
CHECKPOINT = ["test_search_checkpoint"]
BACKFILL = ["test_search_backfill"]
MATCH = ["test_search_match"]
EXPORT = ["test_search_export"]
VECTORS = ["test_search_vectors"]

MUTANTS = [
    (
        "index: a swap gets no credit for the index that it replaces",
        "node/commands/index_admission.c",
        "report->replaced_size += held_size(core->shard, index);",
        "report->replaced_size += 0 * held_size(core->shard, index);",
        ["test_index_admission replaces"],
    ),
    (
        "index: an estimate misses the writes before its command",
        "node/commands/index_admission.c",
        "admission->batch = view_newest_batch(core->shard);",
        "admission->batch = 0;",
        ["test_index_admission pipeline"],
    ),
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
    (
        "index: a collected document is also taken from the history",
        "node/search/search_match.c",
        " && change->slot >= match->next_slot",
        "",
        MATCH,
    ),
    (
        "index: statistics include later postings",
        "node/search/search_match_score.c",
        "    undo_deltas(match, statistics);\n",
        "    if (false) undo_deltas(match, statistics);\n",
        MATCH,
    ),
    (
        "index: a delta after its term was counted is undone",
        "node/search/search_match_score.c",
        " && position < binding->delta_position",
        "",
        MATCH,
    ),
    (
        "index: a walk keeps its cursor across a change",
        "node/search/search_match_terms.c",
        "walk->version != match->index->table.version",
        "false",
        ["test_read_snapshot"],
    ),
    (
        "index: a scan keeps a neighbor that has been replaced",
        "node/search/search_nearest.c",
        "match->replaced->size == 0 ||",
        "true ||",
        MATCH,
    ),
    (
        "index: a scan ignores that its table was dropped",
        "node/search/search_nearest.c",
        "    if (match->index->vectors.drop_count != scan->drop_count) return false;\n",
        "",
        MATCH,
    ),
    (
        "index: a negation ignores expired fields",
        "node/search/search_match_plan.c",
        "match->index->field_ttl_count > 0",
        "false",
        MATCH,
    ),
    (
        "index: a search stops the indexer",
        "node/search/indexer_snapshots.c",
        "job_pin(job, hold);",
        "job_pin(job, index);",
        MATCH,
    ),
    (
        "index: a backfill frees the documents of a running search",
        "node/search/indexer_snapshots.c",
        "first_later < held ? first_later : held",
        "first_later + 0 * held",
        BACKFILL,
    ),
    (
        "index: a search of a new field does not wait",
        "node/search/search_access.c",
        "search->field_count > index->backfill.complete_count",
        "search->field_count > UINT8_MAX + index->backfill.complete_count",
        BACKFILL,
    ),
    (
        "index: a backfill costs running searches their snapshots",
        "node/search/indexer_backfill.c",
        "read_snapshots_are_large(indexer->core->shard)",
        "false",
        BACKFILL,
    ),
    (
        "index: a restart builds the fields of an unfinished backfill",
        "node/search/indexer_sizes.c",
        "count > 0 && count < declared ?",
        "false ?",
        BACKFILL,
    ),
    (
        "index: a restart backfills fields that were complete",
        "node/search/indexer_rebuild.c",
        "    if (!rebuild->has_caught_up) indexer_restore_fields(indexer);\n",
        "",
        BACKFILL,
    ),
    (
        "index: a backfill takes the memory of writes",
        "node/search/indexer_memory.c",
        "if (indexer->is_backfilling)",
        "if (false)",
        BACKFILL,
    ),
    (
        "export: a batch skips a key that no shard has answered for",
        "node/search/search_batch.c",
        "if (i == reply_count) break;",
        "if (i == reply_count) continue;",
        EXPORT,
    ),
    (
        "export: a deleted key keeps its row",
        "node/search/search_export_load.c",
        "if (is_current && !is_document(search, walk->row.key)) return;",
        "(void)is_document(search, walk->row.key);",
        EXPORT,
    ),
]
