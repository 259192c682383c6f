"""Mutants that make compaction drop what the retained log still needs. tests/mutants.py describes the fields."""

JOB = "storage/store_compact_job.c"

MUTANTS: list[tuple[str, str, str, str, list[str]]] = [
    (
        "history: compaction preserves only the present",
        "storage/store_history.c",
        "if (store_is_space_low(store)) store_history_release_all(store);",
        "advance(store, store->applied_index);",
        ["sim"],
    ),
    (
        "history: replaced values are not listed",
        "storage/file_catalog.c",
        "note_replaced(catalog, put, file, dead->offset, dead->size);",
        "",
        ["test_store_history survive"],
    ),
    (
        "history: an expiry change in the file of its put is dropped",
        "storage/file_catalog.c",
        "file->has_expiry_changes = true;",
        "",
        ["test_store_history survive"],
    ),
    (
        "history: flushed values are dropped",
        JOB,
        "    if (item->is_replaced) return true;\n",
        "    if (item->is_replaced) return false;\n",
        ["test_store_history survive"],
    ),
    (
        "history: a put after the horizon makes a delete unnecessary",
        JOB,
        "    if (job->is_oldest) return false;\n",
        "    if (job->is_oldest || found != NULL) return false;\n",
        ["test_store_history a_delete_stays"],
    ),
    (
        "history: repeated deletes pile up",
        JOB,
        "if (was_deleted && found != NULL) {",
        "if (was_deleted && job->is_oldest) {",
        ["test_store_history pile_up"],
    ),
    (
        "history: the reach includes a corrupt value",
        "storage/store_repair.c",
        "            store_history_release_all(store);\n",
        "",
        ["test_store_history a_corrupt"],
    ),
    (
        "history: a restart forgets the horizon",
        "storage/store_compact.c",
        "job->inputs[0].first_index, job->last_horizon);",
        "job->inputs[0].first_index, next->base_index);",
        ["test_store_history survive"],
    ),
    (
        "history: old values need a hint file",
        "storage/store_past.c",
        "if (err == OK || err == ERR_AGAIN) return err;",
        "if (err != ERR_MORE) return err;",
        ["test_store_history without_hints"],
    ),
    (
        "history: a scan reads a segment that has left the log",
        "storage/store_past.c",
        "file.is_log && scan->next >= store->log.first_index",
        "file.is_log",
        ["test_store_history outlasts"],
    ),
    (
        "history: a scan ignores cut records",
        "storage/hint_build.c",
        "index >= get_u64(item + 8)) return true;",
        "index >= get_u64(item + 8)) break;",
        ["test_store_history truncated"],
    ),
    (
        "history: a scan ignores a cut in the next segment",
        "storage/hint_build.c",
        "return index > stream->build.file.last_index;",
        "return false;",
        ["test_store_history truncated"],
    ),
]
